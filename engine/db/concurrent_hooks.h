/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/concurrent_hooks.h -- calls from the entry points of kiln.h to engine/concurrent.
 *
 * An entry point that supports KILN_CONCURRENT asks txn_is_concurrent first.  Any other one fails
 * in txn_catch_up, before it sees a tree.
 */
#ifndef ENGINE_CONCURRENT_HOOKS_H
#define ENGINE_CONCURRENT_HOOKS_H

#include "engine/tree/cursor.h"
#include "engine/tree/values/value.h"

enum cursor_move { MOVE_FIRST, MOVE_LAST, MOVE_NEXT, MOVE_PREV, MOVE_SEEK, MOVE_SEEK_BEFORE };

/* Begins the reader and the writer below a concurrent transaction, as for a program. */
typedef ftk_status txn_beginner(kiln_db *db, uint32_t kind, kiln_durability durability,
                                uint32_t timeout_ms, kiln_txn **txn_out);

/* Unless a comment says otherwise, each is the call of kiln.h or of tree.h with that name.  The
 * caller passes the status to txn_answer. */
struct concurrent_hooks {
    ftk_status (*begin)(txn_beginner *, kiln_db *, kiln_durability, uint32_t timeout_ms,
                        kiln_txn **);
    /*
     * The first half of a commit: take the writer lock, check the reads and apply the writes.
     * *txn_inout becomes an ordinary writer, which the caller commits.  It becomes NULL if nothing
     * was written, and after an error, which is noted (db_answer).  As in kiln_txn_commit, the
     * transaction stays after FTK_STATE from inside a callback, or in the child of a fork.
     */
    ftk_status (*apply)(kiln_txn **txn_inout);
    ftk_status (*abort)(kiln_txn *);         /* errors: FTK_STATE, as above */
    kiln_txn *(*snapshot)(const kiln_txn *); /* the reader below it; its reads are not checked */
    ftk_status (*savepoint)(kiln_txn *);
    ftk_status (*savepoint_end)(kiln_txn *, bool keeps);

    ftk_status (*coll_find)(kiln_txn *, kiln_slice name, kiln_coll *);
    ftk_status (*colls_read)(kiln_txn *); /* record a read of the list of collections */

    ftk_status (*get)(kiln_txn *, kiln_coll, kiln_slice key, kiln_slice *);
    ftk_status (*get_many)(kiln_txn *, kiln_coll, const struct tree_gets *);
    ftk_status (*value_read)(kiln_txn *, kiln_coll, kiln_slice key, struct tree_look *);
    ftk_status (*count)(kiln_txn *, kiln_coll, kiln_slice low, kiln_slice high, uint64_t *);

    /* The caller has checked the keys, values, flags and bounds of these. */
    ftk_status (*put_many)(kiln_txn *, kiln_coll, const struct logged_batch *, size_t *);
    ftk_status (*value_write)(kiln_txn *, kiln_coll, kiln_slice key, uint64_t size,
                              const struct value_source *);
    /* With a NULL count, these two are blind. */
    ftk_status (*delete_many)(kiln_txn *, kiln_coll, const kiln_slice *, size_t, uint64_t *);
    ftk_status (*delete_range)(kiln_txn *, kiln_coll, kiln_slice low, kiln_slice high, uint64_t *);
    ftk_status (*splice)(kiln_txn *, kiln_coll, struct value_splice, uint64_t *);
    ftk_status (*swap)(kiln_txn *, kiln_coll, kiln_slice key, kiln_slice expected, kiln_slice);
    ftk_status (*merge)(kiln_txn *, kiln_coll, kiln_slice key, const struct value_merger *);

    /* cursor_open returns a handle.  The others take the cursor that it resolves to. */
    ftk_status (*cursor_open)(kiln_txn *, kiln_coll, uint32_t flags, kiln_cursor **);
    ftk_status (*cursor_move)(kiln_cursor *, enum cursor_move, kiln_slice key);
    ftk_status (*cursor_item)(kiln_cursor *, kiln_slice *, kiln_slice *);
    ftk_status (*cursor_many)(kiln_cursor *, bool forward, kiln_entries *);
};
extern const struct concurrent_hooks concurrent_hooks;

/* Such a cursor is always `renewed`, which keeps it off the fast paths. */
static inline bool
cursor_is_concurrent(const kiln_cursor *cursor)
{
    return FTK_UNLIKELY(cursor->renewed) && cursor->txn != NULL && txn_is_concurrent(cursor->txn);
}

/* The transaction to ask for what need not be serializable, such as an estimate. */
static inline kiln_txn *
txn_for_hints(kiln_txn *txn)
{
    return txn_is_concurrent(txn) ? concurrent_hooks.snapshot(txn) : txn;
}

#endif
