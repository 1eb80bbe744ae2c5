/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/db_detached.h -- what a database knows of its detached trees (tree/detached.h), and of
 * the counts that they have left unknown (tree/tree_count.h). */
#ifndef ENGINE_DB_DETACHED_H
#define ENGINE_DB_DETACHED_H

#include <stdatomic.h>
#include <stdint.h>

#include "kiln.h"

/* A transaction has counted a collection whose entry has an estimate. */
struct db_count {
    kiln_coll coll;
    uint64_t snapshot;
    int64_t error; /* the count minus the estimate */
};

struct db_detached {
    /* changed under the writer lock */
    uint64_t birth;             /* of the last row, whether it was committed or not */
    _Atomic uint64_t estimated; /* the last birth at which the error of any estimate changed */

    _Atomic bool used;       /* headers get HEADER_DETACHED */
    _Atomic uint64_t newest; /* the last snapshot that has added a row */
    _Atomic uint64_t freed;  /* the last snapshot in which a step has found none */
    _Atomic bool owed;       /* a commit is to call detached_free_owed */
    _Atomic bool refused;    /* then: the file could not grow */
    _Atomic bool counted;    /* `count` waits to be stored; changed under db_merger.mutex */
    struct db_count count;   /* guarded by that mutex */
};

#endif
