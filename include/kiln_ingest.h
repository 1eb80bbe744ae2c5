/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_ingest.h -- adds many records to a container, on all CPUs.
 * The conventions are those of kiln.h.  The guide is docs/reference/ingest.md.
 *
 * The program divides its records into numbered batches.  Several threads fill and prepare those.
 * The calling thread stores them in the order of their numbers, in ordinary write transactions.
 * The result is that of kiln_record_add for each record in turn.
 */
#ifndef KILN_INGEST_H
#define KILN_INGEST_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

#define KILN_INGEST_THREADS_MAX 64

/* A batch that is being filled.  kiln owns it, and may add members at its end. */
typedef struct kiln_ingest_batch {
    uint64_t number;     /* 0, 1, 2 and so on */
    kiln_record *record; /* an empty record that the callback may use */
    bool is_last;        /* the callback sets it to end the load after this batch */
} kiln_ingest_batch;

/* How far a load has come.  kiln owns it, and may add members at its end. */
typedef struct kiln_ingest_progress {
    uint64_t batches, records; /* of this call, up to the end of this transaction */
    uint64_t prepared;         /* of those records.  The others took the serial path */
    uint64_t last_id;          /* of those records; 0: there is none */
    uint64_t commit_ns;        /* for `committed`: from the start of the commit until now */
    /* The calling thread's time so far: filling batches or waiting for them; in transactions; and
     * waiting for the syncs of earlier transactions. */
    uint64_t prepare_ns, write_ns, sync_ns;
} kiln_ingest_progress;

typedef struct kiln_ingest_options {
    size_t size;
    /* Add the batch's records with kiln_ingest_add.  It runs on several threads at once, of which
     * the caller's is one, and must not write to the database.  It may wait for a call with a lower
     * number, but not for a commit of this load.  It may be called for numbers past the last batch;
     * those results are ignored. */
    kiln_status (*fill)(void *context, kiln_ingest_batch *batch);
    /* Optional.  It runs on the calling thread before each commit, and may make further changes,
     * such as a position to resume from.  It must not end the transaction. */
    kiln_status (*committing)(void *context, kiln_txn *txn, const kiln_ingest_progress *progress);
    /* Optional.  It runs on the calling thread for each transaction that has its durability, in
     * order.  It must not write to the database. */
    void (*committed)(void *context, const kiln_ingest_progress *progress);
    void *context;
    uint64_t txn_batches;       /* in each transaction; 0: one; UINT64_MAX: all */
    uint32_t threads;           /* with the caller's; 0: one for each CPU that it may use */
    kiln_durability durability; /* of the commits; 0: the database's */
} kiln_ingest_options;
#define KILN_INGEST_OPTIONS_INIT {.size = sizeof(kiln_ingest_options)}
static inline void kiln_ingest_options_init(kiln_ingest_options *options) { KILN_SIZED(options); }

/*
 * Load batches until one is the last.  The calling thread must have no write transaction.
 *
 * The first error that a serial load would get ends the load.  Nothing of its transaction is
 * stored, and all earlier transactions are.  The message names the row, counted from 1.  Only if a
 * commit's outcome is unknown can more be stored than `committed` has reported.
 *
 * Returns those of kiln_txn_begin, kiln_record_add, kiln_txn_commit and the callbacks, and:
 *   KILN_INVALID  there is no `fill`, or an option is out of range
 */
KILN_API kiln_status kiln_ingest(kiln_db *db, kiln_container container,
                                 const kiln_ingest_options *options);

/*
 * Inside `fill`: copy a record into its batch.  With id 0, kiln generates the id.
 * The record is not changed, so clear it before building the next one.
 *
 * An error ends the load, even if the callback ignores it.  A record that the container refuses is
 * reported by kiln_ingest.
 *
 * Returns:
 *   KILN_INVALID  the batch or the record is NULL
 *   KILN_STATE    a group of the record is open
 *   KILN_NOMEM    there is no memory for the copy
 */
KILN_API kiln_status kiln_ingest_add(kiln_ingest_batch *batch, const kiln_record *record,
                                     uint64_t id);

#ifdef __cplusplus
}
#endif

#endif
