/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_workspace.h -- SQL that writes in a workspace.  README.md
 * has the design.
 */
#ifndef CLIENT_SQL_WORKSPACE_H
#define CLIENT_SQL_WORKSPACE_H

#include "batch/batch_sql_concurrent.h"
#include "batch/batch_sql_connection.h"
#include "client/client_internal.h"
#include "client/client_query.h"
#include "client/sql/client_sql_internal.h"
#include "sql/sql_base.h"

/* The words of a batch.  All zero is empty. */
struct words {
    struct ftk_buffer bytes, spans;
};

enum { WORKSPACE_BOOKMARK_BYTES = 16 };

/* What one partition has returned for one filter. */
struct workspace_read {
    kiln_container container;
    uint32_t partition;
    struct partition_share share;        /* of that partition at the time */
    uint32_t filter_offset, filter_size; /* in workspace.filters */
    uint32_t row_first, row_count;       /* in workspace.rows */
    bool is_implied; /* it found no duplicate of a unique key, which storing the row checks too */
    bool is_claim;   /* its filter is the key of a claim that has no holder */
    bool is_paged;   /* its records are from several instants */
    bool is_pinned, is_confirmed; /* see client_sql_pins.c */
    bool has_bookmark;
    uint8_t bookmark[WORKSPACE_BOOKMARK_BYTES]; /* of a large read (batch/batch_sql_reads.c) */
};

/* One record of a read.  After a split, its id says which successor must still have it. */
struct workspace_row {
    uint64_t id, digest;
};

/* The first letter of a key in workspace.marks.  The container follows. */
enum {
    MARK_CHANGED = 'c', /* then an id: a statement has written this record */
    MARK_COUNTER = 'k', /* then id 0: what the commit does to the counter of AUTOINCREMENT */
    MARK_FILTER = 'f',  /* then a filter: all its records have been fetched */
    MARK_JOURNAL = 'j', /* with container 0, then a number: a change, in the order of the writes */
    MARK_ROWS = 'r',    /* then a lookup that has been prefetched (client_sql_prefetch.c) */
    MARK_UNIQUE = 'u',  /* likewise, but only for SQL_NEED_UNIQUE */
    MARK_SEEN = 's',    /* then an id; the value is the digest of the fetched record */
    MARK_BYTES = 13,    /* with an id */
};

/* From here on, an id in a container with a partition key stands for one that the commit chooses. */
#define WORKSPACE_PROVISIONAL_ID (UINT64_C(3) << 61)

enum {
    WORKSPACE_COLLISIONS_MAX = 4,
    WORKSPACE_RECORD_BYTES = 64, /* that a limit counts for each record, besides its size */
    WORKSPACE_RESULT_BYTES_MAX = 256 << 20,
};

/* What a replay takes along to its workspace. */
struct workspace_kept {
    uint64_t cluster; /* with `generation`, the database of the sequences */
    uint32_t generation;
    uint32_t collisions; /* consecutive commits that may have failed because of a new key */
    uint64_t eager_ms;   /* until then, even its first query takes a snapshot */
    uint64_t statement;  /* it counts the runs of statements, from 1 */
    struct ftk_buffer sequences;
    struct ftk_buffer keys;     /* that the transaction has generated; it gets them again */
    struct client_locks *locks; /* of its transaction (client_sql_locks.h); borrowed */
};

/* On a leader, a session's connection takes the place of the partitions (sql/sql_base.h). */
struct workspace_base {
    struct batch_sql_connection *connection;
    struct batch_step step; /* its `txn` is the snapshot, and later the writer */
    uint64_t bytes;         /* of memory that the transaction has been charged */
    uint64_t result_bytes;  /* of those, for the rows of the last statement */
    uint64_t shown;         /* bit (container % 64): the program has had values of it */

    /* These count memory against the limits of the transaction and the node.  errors: FTK_TOOBIG. */
    ftk_status (*charge)(struct workspace_base *base, uint64_t bytes);
    void (*refund)(struct workspace_base *base, uint64_t bytes);
    /* sql_remote.changed: add the change to the journal. */
    kiln_status (*change_note)(void *workspace, kiln_container container, uint64_t id,
                               const kiln_record *record, bool existed);
};

/* The running statement (client_sql_prefetch.c). */
struct workspace_trial {
    struct ftk_span text;
    bool is_allowed;
    uint32_t trips;          /* lookups that have needed a request */
    struct ftk_buffer noted; /* the lookups after those; if there are any, the run is a trial */
    struct ftk_buffer lookup;
};

struct workspace_txn {
    kiln_txn *handle;                 /* NULL: there is no transaction */
    struct client_snapshot *snapshot; /* see client_sql_pins.c; or NULL */
    const struct client_rider *rider; /* of its commit; or NULL */
    uint64_t begin_ms;
    uint64_t fetched_bytes, changes, provisional_ids;
    uint64_t journaled;     /* the last number of a MARK_JOURNAL */
    uint64_t unique_tables; /* bit (container % 64): a unique key has been checked or omitted */
    bool is_repeatable;     /* the program has had no result of it, so a conflict repeats it */
    bool is_ending;
    bool is_blind;    /* reads with SQL_NEED_UNIQUE are omitted ... */
    bool has_omitted; /* ... and one has been */
    bool has_undone;  /* the commit may not meet a duplicate, so no read is implied */
    bool has_new_keys;
    bool has_counters, replaces_counter; /* it may have a MARK_COUNTER; from sqlite_sequence */
    bool defines;                        /* the running statement may change the schema */
    bool drops;                          /* it is a DROP */
    bool has_defined;                    /* one has changed the schema */
    bool queries;                        /* the running statement only reads */
    bool has_prefetched;
    bool has_old_schema;  /* a partition has a newer one than the map */
    uint32_t changed[64]; /* by container % 64: at least the number of its changed records */
    size_t keys_used;     /* bytes of kept.keys */
};

/* A private database in memory, with the schema of a partitioned one and the records that one
 * transaction has needed. */
struct client_workspace {
    struct client_workspace *next; /* while it is idle */
    struct client_reading reading; /* it has the current call */
    struct workspace_base *base;   /* NULL: the records are in partitions */
    bool may_write;
    bool skips_checks;            /* its call is a stale read, or has borrowed a snapshot */
    uint32_t settings, applied;   /* as in sql_switches.h: those wanted, and those of `sql` */
    struct sql_counters counters; /* with which the next transaction begins */
    struct workspace_kept kept;

    /* These are replaced when the schema changes. */
    kiln_db *db;
    struct batch_sql_connection *connection;
    kiln_sql *sql; /* of that */
    struct sql_remote remote;
    kiln_coll marks; /* they are rolled back with the records */
    struct ftk_buffer state;
    struct partition_schema schema;
    uint64_t cluster, version, stamp;
    uint32_t generation;
    uint64_t survey_ms; /* when a table first got its columns from records; 0: none has */
    bool is_stale;

    struct workspace_txn txn;
    struct workspace_trial trial;
    struct ftk_buffer reads, filters, rows; /* a rollback to a savepoint keeps them */
    struct ftk_buffer emptied; /* the containers that its definitions need to be empty */

    kiln_record *records[2]; /* scratch, like the rest */
    struct ftk_buffer items, bytes, nodes;
};

/* ---- client_sql_workspace.c ---- */

void client_words_add(struct words *words, struct ftk_span word);
void client_words_texts(struct words *words, const char *first, const char *second);
void client_words_number(struct words *words, uint64_t number);
/* The words are borrowed until the release, and no more can be added.  errors: FTK_NOMEM. */
ftk_status client_words_end(struct words *words, const struct ftk_span **spans_out,
                            size_t *count_out);
void client_words_release(struct words *words);

ftk_status client_workspace_new(bool may_write, struct client_workspace **workspace_out);
/* Begin a transaction, on the schema of a map that is at most `age_ms` old. */
ftk_status client_workspace_begin(struct client_workspace *workspace, uint64_t age_ms);
/* The same on the snapshot of its base. */
ftk_status client_workspace_begin_on_base(struct client_workspace *workspace);
/* Discard the transaction, if there is one.  It keeps the thread's last error. */
void client_workspace_end(struct client_workspace *workspace);
/* Give the call a map.  errors: FTK_CONFLICT (it is that of another database). */
ftk_status client_workspace_map(struct client_workspace *workspace, uint64_t age_ms);
/* Run a batch as one transaction, in the workspace's own database.  `may_stage`: upload it first if
 * it is too large.  errors: also FTK_CONFLICT, if another database now has that name. */
ftk_status client_workspace_send(struct client_workspace *workspace, const struct ftk_span *words,
                                 size_t count, bool may_stage);
/* Call it after attempt `round` of a request, from 0, has returned *status_inout.  Returns true if
 * a partition was split, and the call has a newer map for another attempt. */
bool client_workspace_follow(struct client_workspace *workspace, uint32_t round,
                             ftk_status *status_inout);
/* Ask the cluster.  errors: FTK_CONFLICT (the schema has changed; with `fields`, in any way). */
ftk_status client_workspace_schema_check(struct client_workspace *workspace, bool fields);
/* A request with SQLGUARD has returned `status`.  Returns FTK_CONFLICT instead if that is due to an
 * outdated schema. */
ftk_status client_workspace_failure_check(struct client_workspace *workspace, ftk_status status);
/* The key of a mark with an id. */
const uint8_t *client_mark(uint8_t kind, kiln_container container, uint64_t id,
                           uint8_t key[MARK_BYTES]);
/* digest_out may be NULL. */
ftk_status client_mark_find(struct client_workspace *workspace, const uint8_t key[MARK_BYTES],
                            bool *found_out, uint64_t *digest_out);
ftk_status client_workspace_conflict(const char *cause); /* returns FTK_CONFLICT */

/* ---- client_sql_fetch.c ---- */

kiln_status client_sql_fetch(void *context, kiln_container container,
                             const struct sql_filter *filter, enum sql_need need);
/* Add SQLGUARD for a partition of the call's map. */
void client_sql_guard_add(const struct client_workspace *workspace, uint32_t partition,
                          struct words *words);
/* Add the operations that check a read in the call's map. */
void client_sql_check_add(const struct client_workspace *workspace,
                          const struct workspace_read *read, struct words *words);
/* The same for the transaction's reads; with `all`, also for the implied ones. */
void client_sql_checks_add(const struct client_workspace *workspace, bool all, struct words *words);
/* Repeat the reads in the base.  errors: FTK_CONFLICT. */
ftk_status client_sql_checks_run(struct client_workspace *workspace);
/* Has the schema all the fields of the items in workspace->items? */
bool client_sql_items_are_known(const struct client_workspace *workspace);

/* ---- client_sql_pins.c ---- */

/* A fetch is about to read these partitions; NULL means all.  If it is a query's, and `spans`
 * several or the transaction has a snapshot, the call reads that.  Leave also after an error. */
ftk_status client_sql_pins_enter(struct client_workspace *workspace,
                                 const struct client_partitions *needed, bool spans);
/* Returns `status`, or the error of taking the current map again. */
ftk_status client_sql_pins_leave(struct client_workspace *workspace, ftk_status status);
void client_sql_pins_drop(struct client_workspace *workspace);
/* Make sure that the reads are one state, which the database had during the transaction.
 * errors: FTK_CONFLICT (they may not be). */
ftk_status client_sql_reads_confirm(struct client_workspace *workspace, bool has_implied);

/* ---- client_sql_prefetch.c ---- */

/* As client_sql_fetch, unless the lookup has been prefetched, or a trial notes it. */
kiln_status client_sql_lookup(void *context, kiln_container container,
                              const struct sql_filter *filter, enum sql_need need);
/* Call `run`, which runs a writing statement.  It is rolled back and called again after a trial. */
ftk_status client_sql_prefetching(struct client_workspace *workspace, struct ftk_span text,
                                  struct workspace_result *result, ftk_status (*run)(void *context),
                                  void *context);

/* ---- client_sql_keys.c ---- */

/* Call it when a transaction or a replay begins. */
void client_sql_keys_begin(struct client_workspace *workspace);
kiln_status client_sql_key_next(void *context, kiln_container container, kiln_field field,
                                int64_t *key_out);
kiln_status client_sql_place(void *context, struct sql_placing *placing, kiln_field key);
kiln_status client_sql_counter_get(void *context, kiln_container container, int64_t *last_out);
kiln_status client_sql_counter_set(void *context, kiln_container container, int64_t last,
                                   bool replaces);
/* Before a commit: move the counters of AUTOINCREMENT past its keys.  `writes` gets the operations
 * for its changes of sqlite_sequence. */
ftk_status client_sql_counters_settle(struct client_workspace *workspace, struct words *writes);
/* A sql_key_chooser for a workspace with a base.  It repeats the keys of an earlier run. */
int64_t client_sql_key_choose(void *context, kiln_container container, int64_t proposed);
/* A new key was in use.  The next ones will be above all that the partitions have. */
void client_sql_keys_discard(struct client_workspace *workspace);
/* The partition of a value of a partition key. */
uint32_t client_sql_partition_of(const struct partition_map *map, const kiln_item *key);

/* ---- client_sql_commit.c, client_sql_define.c ---- */

/* Returns FTK_UNSUPPORTED. */
ftk_status client_sql_mixture_refuse(const struct client_workspace *workspace);
kiln_status client_sql_change(void *context, kiln_container container, uint64_t id);
/* errors: FTK_UNSUPPORTED (the transaction has changed rows, so it cannot change the schema). */
ftk_status client_sql_may_define(struct client_workspace *workspace);
/* As client_sql_reads_confirm.  Without reads, it checks the schema. */
ftk_status client_sql_reads_check(struct client_workspace *workspace);
/* errors: FTK_CONFLICT, FTK_IN_DOUBT, and others, after which nothing has changed. */
ftk_status client_sql_commit(struct client_workspace *workspace);
/* Visit the changed records of a container, or with 0 of all, until `visit` fails. */
ftk_status client_sql_changes_each(struct client_workspace *workspace, kiln_container container,
                                   ftk_status (*visit)(void *context, kiln_container container,
                                                       uint64_t id),
                                   void *context);
/* Send the transaction's changes of the schema.  errors: the same. */
ftk_status client_sql_define(struct client_workspace *workspace);

/* ---- client_sql_write.c ---- */

/* Adapt the call for a text outside a transaction.  The workspace reads a snapshot that the call
 * has borrowed, or else from leaders. */
void client_workspace_prepare(struct client_workspace *workspace, bool only_reads);
/* Run one statement in the transaction.  With `repeats`, it runs again while values remain. */
ftk_status client_sql_execute(struct client_workspace *workspace, struct ftk_span text,
                              struct ftk_reader *values, bool repeats,
                              struct workspace_result *result);
/* Run a statement of a session.  Only one `in_txn` may have several sets of values. */
ftk_status client_sql_statement_run(struct client_workspace *workspace, const char *text,
                                    struct ftk_span values, bool in_txn,
                                    struct workspace_result *result);
/* Fill an empty result from a query in the client.  It stops after the row that reaches `bytes`. */
ftk_status client_sql_result_read(struct client_sql *sql, size_t bytes,
                                  struct workspace_result *result, bool *more_out);
/* Write the map of one statement of KILN.SQL.  errors: FTK_TOOBIG (the reply), FTK_NOMEM. */
ftk_status client_sql_result_write(const struct workspace_result *result, int64_t last_id,
                                   struct resp_out out);
/* Check the deferred foreign keys. */
ftk_status client_sql_settle(struct client_workspace *workspace, struct workspace_result *result);
/* A statement has failed with `status`.  Returns FTK_CONFLICT instead if that may be due to
 * outdated reads or an outdated schema. */
ftk_status client_sql_failure_check(struct client_workspace *workspace, ftk_status status);
/* Begin a transaction and call `run`, and do so again after each conflict.  After any other
 * outcome, the caller ends the transaction. */
ftk_status client_sql_attempts(struct client_workspace *workspace, bool commits,
                               ftk_status (*run)(void *context), void *context);

/* ---- client_sql_replay.c ---- */

/* The statements of a session's transaction, and a digest of each one's outcome. */
struct client_sql_history {
    struct ftk_buffer statements;
    struct sql_counters counters; /* at the beginning */
    uint32_t settings;            /* likewise */
    bool is_broken;               /* it cannot be replayed */
    struct client_workspace *spare;
    bool is_resp2;
    /* A replay will find the rows that the workspace has fetched.  So only another plan can change
     * the order of a result that came from them, and that is no conflict. */
    bool has_same_rows;

    /* What the last statement has got besides its parameters and the rows. */
    int64_t now_ms, last_id;
    struct ftk_buffer draws; /* the bytes of its random values */
};

/* Call it before the workspace begins the transaction. */
void client_sql_history_begin(struct client_sql_history *history,
                              const struct client_workspace *workspace);
/* Run a statement that may be added next. */
ftk_status client_sql_history_run(struct client_sql_history *history,
                                  struct client_workspace *workspace, const char *text,
                                  struct ftk_span values, int64_t now_ms,
                                  struct workspace_result *result);
/* Run the statements again: on `direct` those that ran on a base, and the others on `own`,
 * unless that is NULL.  errors: FTK_CONFLICT (try again), FTK_STATE (an outcome differs). */
ftk_status client_sql_history_repeat(const struct client_sql_history *history,
                                     struct client_workspace *own, struct client_workspace *direct);
/* Does an outcome with this status depend only on the statement and the data? */
bool client_sql_is_repeatable(ftk_status status);
void client_sql_history_add(struct client_sql_history *history, struct client_workspace *workspace,
                            const char *text, struct ftk_span values, ftk_status status,
                            const struct workspace_result *result);
void client_sql_history_release(struct client_sql_history *history);
/*
 * Replay the history on current rows, and then call `run`.  Both are repeated after each conflict.
 * *workspace_inout is the workspace of the replay meanwhile.
 *
 * Returns true if the replay has replaced the transaction, and *status_out is the result of `run`.
 * Otherwise the workspace, *status_out and the thread's last error are as before.
 */
bool client_sql_replay(struct client_sql_history *history,
                       struct client_workspace **workspace_inout, ftk_status (*run)(void *context),
                       void *context, ftk_status *status_out);

#endif
