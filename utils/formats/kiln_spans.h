/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_spans.h -- all records of a container turned into bytes, on several threads.
 *
 * The ids are cut into spans that give about a megabyte each.  A thread is started for a span,
 * reads it in a transaction of its own on the caller's snapshot, and is joined before its bytes are
 * given out, in the order of the ids.  So a span belongs to one thread at a time, and there is
 * neither a lock nor a word that two threads change.
 *
 * A thread reports nothing.  Whatever it leaves undone (an error, a span that gives too much, no
 * thread to be had) the caller's thread does.  So the bytes, and an error with all bytes before it,
 * are those of one thread, and each thread holds some megabytes and one record at most.
 */
#ifndef UTILS_KILN_SPANS_H
#define UTILS_KILN_SPANS_H

#include "ftk/buffer.h"
#include "kiln.h"

enum { UTILS_SPAN_THREADS_MAX = 8 };

/* A record, in the thread that has read it. */
struct utils_met {
    size_t thread; /* 0: the caller's; up to UTILS_SPAN_THREADS_MAX */
    kiln_txn *txn;
    const kiln_record *record;
    uint64_t id, id_before; /* that of the record before it, or 0 */
};

struct utils_spans {
    /* With one thread, and in a write transaction, the caller's does all.  With one,
     * db may be NULL. */
    kiln_db *db;
    size_t threads;
    /* Add the bytes of a record.  Called in any thread, and again where it has failed. */
    ftk_status (*write)(void *context, const struct utils_met *met, struct ftk_buffer *out);
    /* The bytes of the next so many records, in the caller's thread. */
    ftk_status (*take)(void *context, struct ftk_span bytes, uint64_t count);
    void *context;
};

/* errors: those of a cursor, of `write` and of `take`. */
ftk_status utils_spans_run(const struct utils_spans *spans, kiln_txn *txn,
                           kiln_container container);

#endif
