/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/extension.h -- the door for what is built on collections: it hears what becomes of a
 * transaction, and keeps state of its own in transactions and in the database.
 *
 * An extension reads collections through kiln.h like any program, and changes its own through this
 * header, for a program that guesses their numbers may not; it sees no other part of the engine.
 * There is one, the records part: it defines db_extension_records.
 */
#ifndef ENGINE_EXTENSION_H
#define ENGINE_EXTENSION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ftk/status.h"
#include "kiln.h"

struct extension_check_calls {
    void (*finding)(void *context, const char *text); /* each fault */
    /* So much is done since the last call; an error ends the check. */
    ftk_status (*step)(void *context, uint64_t count);
    /* There is more to be done than was counted. */
    void (*more)(void *context, uint64_t count);
    void *context;
};

struct extension_step; /* of a task: engine/maintain/worker.h */

struct extension_mend_calls {
    void (*loss)(void *context, const kiln_loss *loss); /* its size need not be set */
    ftk_status (*step)(void *context, uint64_t bytes);  /* so much is read; an error ends it */
    void *context;
    bool lost; /* something may be missing; false: the indexes alone are */
};

/* The calls of a transaction are made only for one that has state, db_end only for a database that
 * has. */
struct db_extension {
    /* Apply what is gathered.  A status other than FTK_OK: nothing is committed. */
    ftk_status (*before_commit)(kiln_txn *txn);
    /* The same before a savepoint is set.  A status other than FTK_OK: no savepoint. */
    ftk_status (*savepoint)(kiln_txn *txn);
    /* After a rollback to a savepoint: forget what was gathered and read. */
    void (*rollback)(kiln_txn *txn);
    void (*txn_end)(kiln_txn *txn); /* free the state: after the commit, or at the abort */
    void (*db_end)(void *state);    /* the database closes */
    /* Under the writer lock: forget what was cached by commits that may never have taken effect.
     * The state may be NULL. */
    void (*db_forget)(void *state);
    /* Is everything what it says?  errors: FTK_CORRUPT when there was a fault; others end it. */
    ftk_status (*check)(kiln_txn *read_txn, const struct extension_check_calls *calls);
    /* How many steps a check takes. */
    ftk_status (*count)(kiln_txn *read_txn, uint64_t *count_out);
    /* false: there is no task.  It costs one look into the catalog. */
    bool (*may_have_tasks)(kiln_txn *read_txn);
    /* So many tasks have data to remove: of drops, of dropped fields and of failed indexes. */
    ftk_status (*removals_count)(kiln_txn *read_txn, uint64_t *count_out);
    /* Do a step of a task, over about `work` items; *more_out false: there is none.  *job is what
     * it keeps from step to step: NULL at first, and set only inside the writer's turn. */
    ftk_status (*step)(kiln_db *db, struct extension_step *step, uint32_t work, void **job,
                       bool *more_out);
    void (*job_end)(void *job);
    /* A rescue has put into its collections what could be read, and nothing into those with
     * COLL_KEYS_ONLY: make them pass the check, and tell what that costs. */
    ftk_status (*mend)(kiln_txn *txn, const struct extension_mend_calls *calls);
    /* Compute the lists of columns from the records, and store them.  With `differs_out`, it only
     * sets that if some list would change, and a reader suffices.  An error of `poll` ends it. */
    ftk_status (*relist)(kiln_txn *txn, bool *differs_out,
                         kiln_status (*poll)(void *context, uint64_t done, uint64_t total),
                         void *context);
    /* A loss in one of its collections: say what it means to a program. */
    void (*loss_explain)(kiln_loss *loss);
};
extern const struct db_extension db_extension_records;

/* What an extension asks at the door of each of its calls. */
struct extension_txn {
    void **state;         /* its state in the transaction, NULL at first */
    uint64_t snapshot_id; /* changes when the transaction is renewed */
};
struct extension_txn extension_txn(kiln_txn *txn);
/*
 * Before it gets a state: it has its snapshot (engine/recovery/early.h).  errors: those of the
 * replay.
 */
ftk_status extension_catch_up(kiln_txn *txn);
bool extension_txn_writes(const kiln_txn *txn);
/* A second reader of the same snapshot, for another thread; it ends (kiln_txn_abort) before the
 * first.  errors: FTK_NOMEM; FTK_UNSUPPORTED (all work is done on the caller's thread). */
ftk_status extension_twin(kiln_txn *read_txn, kiln_txn **twin_out);
/* Before a change is gathered.  errors: those of every change (txn_check_write). */
ftk_status extension_check_write(kiln_txn *txn);
uint32_t extension_txn_depth(const kiln_txn *txn); /* so many savepoints are open */
/* The number that a write transaction will have when it commits. */
uint64_t extension_txn_birth(const kiln_txn *txn);
/*
 * Its state in the database, NULL at first; shared by all threads: install it by
 * compare-and-swap.
 */
void **extension_db(kiln_txn *txn);
/* Make `owner` part of the cursor: owner_free is called after the cursor has been closed, by
 * kiln_cursor_close or by the end of its transaction. */
void extension_cursor_own(kiln_cursor *cursor, void *owner, void (*owner_free)(void *owner));
/* NULL if the cursor's transaction has ended. */
void *extension_cursor_owner(const kiln_cursor *cursor);
/* Is it at a leaf?  Not behind a rollback, a renewal, a failed move or the collection's end. */
bool extension_cursor_placed(const kiln_cursor *cursor);
/* Of one that has: kiln_cursor_next or kiln_cursor_prev, and the key of the item, in one call. */
ftk_status extension_cursor_step(kiln_cursor *cursor, bool backward, kiln_slice *key_out);
/* Give it KILN_CURSOR_SCAN, or take that away. */
void extension_cursor_scans(kiln_cursor *cursor, bool scans);
/* A call of the extension begins: calls of kiln.h that fail until its answer are the extension's
 * own, and kiln_txn_error does not tell of them. */
void extension_enter(kiln_txn *txn);
/* Every call on a transaction returns through this: kiln_txn_error tells the words of one that
 * fails.  txn may be NULL. */
ftk_status extension_answer(kiln_txn *txn, ftk_status status);
/* The same where FTK_NOTFOUND refuses a change, and is not a read's miss: engine/db/confirm.h. */
ftk_status extension_change_answer(kiln_txn *txn, ftk_status status);

/* This transaction makes a task: it is taken up behind its end.  errors: FTK_NOMEM (no thread). */
ftk_status extension_tasks_wake(kiln_txn *txn);
/* Wait until the pages of dropped collections are free, if this process frees them.  The time that
 * it took is subtracted.  errors: FTK_TIMEOUT, and those of detached_free_all. */
ftk_status extension_drops_await(kiln_db *db, uint32_t *timeout_ms_inout);
/* As kiln_tasks_step. */
ftk_status extension_tasks_step(kiln_db *db, uint32_t work, bool *more_out);
/* As kiln_tasks_wait, until `look` says that it is done, or fails. */
ftk_status extension_tasks_await(kiln_db *db, uint32_t timeout_ms,
                                 ftk_status (*look)(kiln_db *db, void *context, bool *done_out),
                                 void *context);
/* The one write transaction of a step: lazy, or as durable as the database's are.
 * errors: FTK_CANCELED too. */
ftk_status extension_step_write(struct extension_step *step, bool durable, kiln_txn **txn_out);
/* In that transaction: commits have been applied from log records since the last call.  They have
 * not passed through the extension, so its job has not heard of their changes. */
bool extension_step_missed_commits(struct extension_step *step);
/* The commit takes place on a leader, and this replica applies it later like any other. */
bool extension_commit_is_forwarded(const kiln_txn *txn);
/* May another replica of the database belong to an earlier release? */
bool extension_may_have_older_replica(const kiln_txn *txn);
/* How many items the step may do next in its turn, `piece` at most; 0: it is to commit.  The first
 * answer is not 0.  The thread goes by the clock, a caller's step by its work. */
uint32_t extension_step_more(struct extension_step *step, uint32_t piece);
/* The database is being closed, so the step must not leave a long run to the next one. */
bool extension_step_is_closing(const struct extension_step *step);
/* May the step add data?  errors: FTK_NOSPACE (a replica's disk is down to its reserve). */
ftk_status extension_step_may_add(const struct extension_step *step);
/* False if the database is read-only, or a replica that does not lead. */
bool extension_tasks_run_here(kiln_db *db);
/* True for the leader of a replicated database, if it has a thread for tasks. */
bool extension_leads_replicas(const kiln_txn *txn);
/* Have that thread look for work. */
void extension_tasks_rescan(kiln_db *db);
/* The job of the steps, for any holder of the writer's turn. */
void **extension_job(kiln_txn *txn);

/* Options of a program, of an earlier or a later header: as struct_options_read. */
ftk_status extension_options_read(const void *options, const char *name, void *known,
                                  size_t known_size);

/* Make a change of several calls: when one fails, none was made (txn_statement).  The extension's
 * state is its own: what it has learnt inside is wrong then. */
ftk_status extension_statement(kiln_txn *txn, ftk_status (*change)(kiln_txn *txn, void *context),
                               void *context);

enum { COLL_KEYS_ONLY = 1 << 8, COLL_U64_KEYS = 1 << 9 }; /* beside KILN_COLL_CREATE, _EXCLUSIVE */
/* As kiln_coll_open, for any name. */
ftk_status coll_open_internal(kiln_txn *txn, const void *name, size_t name_size, uint32_t flags,
                              kiln_coll *coll_out);
/* Calls each for its own collections, by their numbers; each may make and drop some. */
ftk_status extension_colls_each(kiln_txn *txn,
                                ftk_status (*each)(void *context, kiln_coll coll, const char *name),
                                void *context);
/*
 * A small value where it stands, until extension_peek_end, which follows before the next call; what
 * the program has been lent stays lent, as it would not with kiln_get.  FTK_TOOBIG: the value is
 * large, to be read with kiln_value_read.
 */
struct extension_peek {
    kiln_slice value;
    uint64_t page;          /* pinned for it; 0: none */
    struct lent_copy *copy; /* that has it; NULL: none */
};
ftk_status extension_peek(kiln_txn *txn, kiln_coll coll, kiln_slice key,
                          struct extension_peek *peek_out);
void extension_peek_end(kiln_txn *txn, const struct extension_peek *peek);
/* May the transaction have lent these bytes?  Then its next calls may take them away. */
bool extension_lends(const kiln_txn *txn, const void *data);
/* As kiln_coll_count, but it reads no keys.  With layers the count may be an estimate. */
ftk_status extension_count_estimate(kiln_txn *txn, kiln_coll coll, uint64_t *count_out,
                                    bool *exact_out);
/* The writer knows the exact count, although it has written keys without a lookup.
 * errors: FTK_NOMEM. */
ftk_status extension_count_set(kiln_txn *txn, kiln_coll coll, uint64_t count);
/* As kiln_range_split of the whole collection, but it never scans.  With layers the keys are those
 * of the largest one, and may have been deleted. */
ftk_status extension_keys_sample(kiln_txn *txn, kiln_coll coll, kiln_entries *keys_inout);
size_t extension_page_bytes(const kiln_txn *txn);
/* As kiln_coll_compress.  The extension makes it a part of a statement. */
ftk_status extension_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode);
/* As kiln_coll_compression, for the sum of several collections. */
ftk_status extension_compression(kiln_txn *txn, const kiln_coll *colls, size_t count,
                                 uint32_t measure, kiln_compression_info *info_inout);
/* The number of collections whose compression has a task. */
ftk_status extension_compress_tasks(kiln_txn *txn, uint64_t *count_out);
/* true: that number is not 0.  false proves nothing.  Unlike a count, it reads few rows. */
bool extension_compress_is_busy(kiln_txn *txn);
/* Is this the name of one of the engine's own collections?  extension_colls_each skips those. */
bool extension_name_is_engines(const void *name, size_t name_size);
/* Grows when a read of a key waits for a page that comes alone. */
uint64_t extension_misses(const kiln_txn *txn);
/* For keys that are going to be read or changed: as tree_fetch_max, tree_fetch_with_values. */
size_t extension_fetch_max(const kiln_txn *txn);
ftk_status extension_fetch(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                           size_t *fetched_out);
/* As the calls of kiln.h, for a collection that is the extension's own (engine/api/api_coll.c). */
kiln_status extension_put(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value,
                          uint32_t flags);
kiln_status extension_delete(kiln_txn *txn, kiln_coll coll, kiln_slice key);
/* Puts of small values and new collections between two calls of this serve a removal: as deletes
 * they may use the last pages of a full disk, and what it has left of the log. */
void extension_removes(kiln_txn *txn, bool removes);
struct extension_batch {
    const kiln_slice *keys, *values;
    size_t count;
    uint32_t flags; /* KILN_PUT_* */
    size_t done;    /* out: so many of them in ascending order, also when the call fails */
};
kiln_status extension_put_many(kiln_txn *txn, kiln_coll coll, struct extension_batch *batch);
/* A batch of puts to this index would probably be stored unsorted. */
bool extension_takes_unsorted(kiln_txn *txn, kiln_coll coll);
/* Merge the layers of an index now, if they have at most so many keys and fit the cache. */
void extension_settle(kiln_txn *txn, kiln_coll coll, uint64_t keys_max);
kiln_status extension_delete_many(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys,
                                  size_t count);
kiln_status extension_delete_range(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                   const kiln_slice *high, uint64_t *deleted_out);
kiln_status extension_coll_drop(kiln_txn *txn, kiln_coll coll);

#endif
