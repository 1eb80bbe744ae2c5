/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_provisional.h -- index builds that stop no writer, and leave nothing if they are given up.
 * For kiln's own layers.
 *
 * A *provisional* index has a reserved name, and exists only while its process holds that name.
 * The caller defines it with KILN_BACKGROUND, waits for it, and then gives it its final name.
 * The thread for tasks drops every other provisional index.  That covers a failed build, a canceled
 * one, a crash and a change of leader.
 *
 * If SQL computes keys of such an index, their fields have names that start with the index's name.
 * They are dropped with it, and so is the statement that SQL has stored for it.
 */
#ifndef KILN_PROVISIONAL_H
#define KILN_PROVISIONAL_H

#include <string.h>

#include "kiln.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Sixteen hexadecimal digits follow it. */
#define KILN_PROVISIONAL_PREFIX "kiln$build$"

typedef struct kiln_provisional {
    struct kiln_provisional *next;
    char name[sizeof(KILN_PROVISIONAL_PREFIX) + 16];
} kiln_provisional;

static inline bool
kiln_index_is_provisional(const char *name)
{
    const size_t size = sizeof(KILN_PROVISIONAL_PREFIX) - 1;

    return strncmp(name, KILN_PROVISIONAL_PREFIX, size) == 0 && strlen(name + size) == 16;
}

static inline bool
kiln_field_is_provisional(const char *name)
{
    return strncmp(name, KILN_PROVISIONAL_PREFIX, sizeof(KILN_PROVISIONAL_PREFIX) - 1) == 0;
}

/* Should a new index of the container be built in the background?  That is so for a large one on
 * the leader of a replicated database, once all its members are upgraded. */
KILN_API bool kiln_index_wants_background(kiln_txn *txn, kiln_container container);

/* Choose a new name, and hold it.  The struct must stay in place until it is released. */
KILN_API void kiln_provisional_hold(kiln_provisional *provisional);
/* An index that still has the name is dropped soon. */
KILN_API void kiln_provisional_release(kiln_db *db, kiln_provisional *provisional);
/* Drop those provisional indexes of a container that have computed keys, even if they are held. */
KILN_API kiln_status kiln_provisional_keys_drop(kiln_txn *txn, kiln_container container,
                                                bool *has_dropped_out);

#ifdef __cplusplus
}
#endif

#endif
