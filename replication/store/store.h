/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/store/store.h -- where a state machine keeps its state: named collections of ordered
 * keys, changed in transactions that are durable from the next checkpoint on.  The words and limits
 * are those of kiln.h.  The backend is a kiln database; tests have one in memory.
 *
 * Threads: one write transaction at a time.  Read transactions, any number, and one checkpoint go
 * on beside it; each transaction is used by one thread at a time.  After a crash the store is as
 * some commit left it, no earlier than the last one before the last checkpoint began.
 */
#ifndef REPLICATION_STORE_H
#define REPLICATION_STORE_H

#include "ftk/buffer.h"

#define STORE_KEY_MAX 1024u          /* bytes; a key may be empty */
#define STORE_VALUE_MAX (256u << 10) /* bytes */
#define STORE_NAME_MAX 255u          /* bytes of a collection's name */

struct store {
    const struct store_ops *ops;
};

/* Base of every transaction; backends embed it first. */
struct store_txn {
    const struct store_ops *ops;
};

/* Keys in [low, high); bytes == NULL leaves that end open.  A bound is no longer than a key. */
struct store_range {
    struct ftk_span low, high;
    bool descending;
    bool keys_only; /* values are not read, and are given as empty */
    bool long_scan; /* read ahead, and keep the working set in the cache */
};

/* Key and value are borrowed for the call, which may read the transaction but not change it.
 * false: no more. */
typedef bool (*store_each)(void *context, struct ftk_span key, struct ftk_span value);
/* Likewise, for the key of this index in a batch. */
typedef bool (*store_found)(void *context, size_t index, struct ftk_span value);

/* After any error of a write transaction but FTK_NOTFOUND it is to be aborted.  A key, bound or
 * value beyond its limit is FTK_TOOBIG, also in a call that reads. */
struct store_ops {
    ftk_status (*begin)(struct store *store, bool write, struct store_txn **txn_out);
    /* A reader that never waits for a device: this and each of its calls may be FTK_WOULDBLOCK. */
    ftk_status (*begin_nowait)(struct store *store, struct store_txn **txn_out);
    /* Of a writer; `applied` never goes down.  The transaction is gone whatever the status; with an
     * error other than FTK_FAILED nothing is committed, and the next may succeed. */
    ftk_status (*commit)(struct store_txn *txn, uint64_t applied);
    void (*abort)(struct store_txn *txn);
    uint64_t (*applied)(struct store_txn *txn); /* of the commit it began with; 0: none */
    ftk_status (*checkpoint)(struct store *store);
    void (*close)(struct store *store);
    /* Of a writer, one at a time, and ended before the commit.  Without `keep` all that was done
     * since is undone, and collections that were made since are gone. */
    ftk_status (*savepoint)(struct store_txn *txn);
    ftk_status (*savepoint_end)(struct store_txn *txn, bool keep);

    /* A number, not 0, that is good in each transaction that sees the collection.  FTK_NOTFOUND. */
    ftk_status (*open)(struct store_txn *txn, const char *name, bool create, uint32_t *coll_out);
    ftk_status (*drop)(struct store_txn *txn, uint32_t coll);
    ftk_status (*clear)(struct store_txn *txn, uint32_t coll);
    ftk_status (*count)(struct store_txn *txn, uint32_t coll, uint64_t *count_out);

    /* The value is borrowed until the next call on the transaction, which must not be given it.
     * FTK_NOTFOUND. */
    ftk_status (*get)(struct store_txn *txn, uint32_t coll, struct ftk_span key,
                      struct ftk_span *value_out);
    ftk_status (*put)(struct store_txn *txn, uint32_t coll, struct ftk_span key,
                      struct ftk_span value);
    ftk_status (*remove)(struct store_txn *txn, uint32_t coll, struct ftk_span key); /* NOTFOUND */
    ftk_status (*scan)(struct store_txn *txn, uint32_t coll, const struct store_range *range,
                       store_each each, void *context);
    /* Batches, in any order of keys: what is not in memory is read together.  get_many calls
     * `each` once for each key, in an order of its own, with value.bytes NULL for an absent one.
     * Of equal keys in put_many the last wins.  remove_many passes over absent keys. */
    ftk_status (*get_many)(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
                           size_t count, store_found each, void *context);
    ftk_status (*put_many)(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
                           const struct ftk_span *values, size_t count);
    ftk_status (*remove_many)(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
                              size_t count);
};

/* On a database opened with KILN_EXTERNAL_LOG, which stays the caller's and outlives the store. */
struct kiln_db;
ftk_status store_kiln_open(struct kiln_db *db, struct store **store_out);

#endif
