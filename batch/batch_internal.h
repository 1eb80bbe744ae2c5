/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_internal.h -- what the files with a batch's operations share. */
#ifndef REPLICATION_BATCH_INTERNAL_H
#define REPLICATION_BATCH_INTERNAL_H

#include "batch/batch_sql.h"
#include "protocol/request_id.h"
#include "protocol/resp/resp_parse.h"

/* Store a reply under the request id of `id`.  errors: FTK_STATE (it or a later one is used),
 * FTK_GAP (it is forgotten). */
ftk_status batch__remember_first(const struct batch *id, kiln_txn *txn, struct ftk_buffer *reply);
/* Run a checked batch in its session's transaction.  After an error, the reply is incomplete, and
 * the transaction may have a part of the batch's changes. */
ftk_status batch__run_inside(const struct batch *batch, kiln_db *db, kiln_txn *txn,
                             struct resp_out out);

#define BATCH_RULES "kiln.partition" /* the collection with a partition's schema and rules */

#define BATCH_HOME_PREFIX "home"   /* there: of the keys of a home's decisions */
#define BATCH_CLAIMS "kiln.claims" /* the collection with the claims that a partition owns */

enum { BATCH_LIMIT_MAX = 100000 };

/* The code of each operation is in one of these, or in batch_operations.c. */
typedef ftk_status (*batch_runner)(struct batch_step *step);
extern const batch_runner batch__key_runners[BATCH_OPS], batch__schema_runners[BATCH_OPS],
    batch__find_runners[BATCH_OPS], batch__commit_runners[BATCH_OPS];

bool batch__is_word(struct ftk_span text, const char *word); /* in any case */
ftk_status batch__name(struct ftk_span text, char name[KILN_NAME_MAX + 1]);
ftk_status batch__number(struct ftk_span text, const char *what, int64_t max, uint64_t *number_out);
ftk_status batch__field(struct batch_step *step, struct ftk_span text, kiln_field *field_out);
ftk_status batch__index(struct batch_step *step, kiln_index *index_out); /* the first argument */

/* The parts of an index, from text such as "home.city,-age". */
struct batch_parts {
    uint32_t count;
    kiln_index_part at[KILN_INDEX_PARTS_MAX];
    kiln_field paths[KILN_INDEX_PARTS_MAX][KILN_RECORD_DEPTH_MAX];
};

ftk_status batch__parts(struct batch_step *step, struct ftk_span text, struct batch_parts *parts);
bool batch__is_reserved(const struct batch_step *step, const char *collection);
/* errors: FTK_INVALID (it is reserved). */
ftk_status batch__collection_check(const struct batch_step *step, const char *collection);
/* The same for a write, which the collections with SQL's definitions also refuse. */
ftk_status batch__collection_write_check(const struct batch_step *step, const char *collection);

/* batch_compress.c */
ftk_status batch__compress_run(struct batch_step *step);
ftk_status batch__key_compress_run(struct batch_step *step);
/* Open a collection of a partition, or create it with the compression that the schema gives it. */
ftk_status batch__partition_collection(kiln_txn *txn, const char *name, kiln_coll *coll_out);

/* ---- batch_partition.c; call these only for a partition ---- */

/* The row BATCH_RULES_KEY is a head, and a rule for each container that has a key or a flag. */
#define BATCH_RULES_KEY "rules"
enum { BATCH_RULE_FROZEN = 1, BATCH_RULE_GLOBAL = 2 /* it has a global index */ };
void batch__rules_head_add(struct ftk_buffer *row, uint64_t version, kiln_field field_last);
void batch__rule_add(struct ftk_buffer *row, kiln_container container, kiln_field key,
                     uint8_t flags);

ftk_status batch__rules_load(const struct batch *batch, struct batch_step *step);
/* Does this key of a collection belong to the step's partition? */
static inline bool
batch__owns(const struct batch_step *step, struct ftk_span key)
{
    return partition_share_has_key(step->rules.share, key);
}

/* The slot of a value of a partition key. */
uint32_t batch__slot_of(const kiln_item *key, uint32_t slots);
kiln_field batch__key_of(const struct batch_step *step, kiln_container container);
/* Before an operation runs.  It sets rules.key. */
ftk_status batch__rules_check(const struct batch_operation *operation, struct batch_step *step);
/* Check a new record, and choose its id if *id_inout is 0.  `last` is the container's highest. */
ftk_status batch__record_place(struct batch_step *step, const kiln_item *items, size_t count,
                               uint64_t last, uint64_t *id_inout);
/* Fail if these items, of a PUT or PATCH, give the stored record step->id another key. */
ftk_status batch__key_keep(struct batch_step *step, const kiln_item *items, size_t count);
ftk_status batch__key_change_refuse(struct batch_step *step);
/* batch_fields.c.  Call the first before a trial defines or widens fields, and the second with the
 * items that it has read.  The batch then fails with NOFIELD. */
ftk_status batch__fields_try(struct batch_step *step);
ftk_status batch__fields_note(struct batch_step *step, const kiln_item *items, size_t count);
/* Write those notes to step->text, as the error NOFIELD. */
ftk_status batch__fields_lacking(struct batch_step *step);

ftk_status batch__routed_run(struct batch_step *step); /* also for any other database */
ftk_status batch__sql_run(const struct batch *batch, struct batch_step *step);
struct batch_sql_connection;
/* Get a connection in the step's transaction.  Disconnect it also after an error. */
ftk_status batch__sql_open(struct batch_step *step, struct batch_sql_connection **connection_out);
/* Make the result of a call on that session the thread's last error. */
ftk_status batch__sql_status(struct batch_step *step, const kiln_sql *sql, kiln_status status);

ftk_status batch__too_big(void);
/* These return `status`.  After an error the caller discards the whole reply. */
ftk_status batch__number_reply(struct batch_step *step, ftk_status status, const uint64_t *number);
ftk_status batch__ok_reply(struct batch_step *step, ftk_status status);
/* End a list whose elements are in `found`.  `status` is that of the cursor's last move. */
ftk_status batch__list_reply(struct batch_step *step, ftk_status status, struct ftk_buffer *found,
                             uint64_t count);
/* Write step->records[0] as JSON to `out`, which is the reply or a future part of it. */
ftk_status batch__record_reply(struct batch_step *step, uint64_t id, struct resp_out out);

/* ---- batch_locks.c, batch_prepare.c ---- */

enum { BATCH_LOCK_WRITES = 1, BATCH_LOCK_RANGE = 2 /* it covers the whole space */ };

struct batch_lock {
    uint32_t space; /* a container, or the hash of a collection; 0: all */
    uint32_t item;  /* the hash of an id, a key or the value of a partition key */
    uint8_t flags;
};

/* `coll` is BATCH_RULES.  `locks` is all zero before the load; release it also after an error. */
ftk_status batch__locks_load(kiln_txn *txn, kiln_coll coll, struct batch_locks *locks);
ftk_status batch__locks_store(kiln_txn *txn, kiln_coll coll, const struct batch_locks *locks);
void batch__locks_release(struct batch_locks *locks);
/* Read the next part of batch_locks.parts.  Returns false at the end. */
bool batch__pending_next(struct ftk_reader *parts, struct batch_pending *part_out,
                         struct ftk_span *locks_out);
/* These two change only `locks`.  The first gives the part the wanted locks. */
ftk_status batch__locks_grant(struct batch_locks *locks, struct batch_pending part);
bool batch__locks_remove(struct batch_locks *locks, struct batch_pending wanted);
/* *waits_out: it is `wanted` that there are no parts, and there are some; or the partition is
 * sealed.  Until a call finds otherwise, no further part is prepared. */
ftk_status batch__locks_drain(kiln_txn *txn, kiln_coll coll, bool wanted, bool *waits_out);

static inline bool
batch__locks_matter(const struct batch_step *step)
{
    return step->locks.mode == BATCH_PREPARES ||
           (step->locks.mode == BATCH_OBEYS && step->locks.parts.size > 0);
}

/* errors: FTK_NOT_LEADER (a part holds a conflicting lock), FTK_TOOBIG, FTK_NOMEM. */
ftk_status batch__lock(struct batch_step *step, struct batch_lock lock);
ftk_status batch__record_lock(struct batch_step *step, uint64_t id, bool writes);
/* The lock on what the operation names.  A new record is locked when it has its id. */
ftk_status batch__operation_lock(const struct batch_operation *operation, struct batch_step *step);

/* Before the operations of a batch that prepares; and if they fail while locks.rehearses. */
ftk_status batch__prepare_begin(struct batch_step *step);
ftk_status batch__prepare_cancel(struct batch_step *step, ftk_status status);

/* ---- batch_table.c ---- */

/* Run an operation that writes records, under the rules of their table. */
ftk_status batch__table_run(const struct batch_operation *operation, struct batch_step *step,
                            ftk_status (*run)(const struct batch_operation *, struct batch_step *));
/* Inside that, after each record of an ADD or PUT, a PATCH and a LOAD.  They may change
 * step->records.  `given_id` is the "$id" of the JSON, and `has_key` says that it has the INTEGER
 * PRIMARY KEY.  `given` is the record's bytes. */
ftk_status batch__part_record(struct batch_step *step, uint64_t id, uint64_t given_id,
                              bool has_key);
ftk_status batch__part_patch(struct batch_step *step);
ftk_status batch__part_loaded(struct batch_step *step, uint64_t id, struct ftk_span given);
/* A part that is being prepared has run this write. */
ftk_status batch__part_add(const struct batch_operation *operation, struct batch_step *step);

/* ---- split_source.c ---- */

struct batch_note {
    enum batch_note_kind {
        BATCH_NOTE_RECORD,
        BATCH_NOTE_KEY,
        BATCH_NOTE_RANGE, /* the keys from `key` to `end` were deleted; an empty bound is open */
        BATCH_NOTE_DROP,
    } kind;
    kiln_container container;
    uint64_t id;
    struct ftk_span collection, key, end;
};

/* Every change of a partition's records or keys needs a note, for splits and the journal. */
void batch__note(struct batch_step *step, struct batch_note note);
ftk_status batch__notes_store(struct batch_step *step); /* step->notes, before the commit */

/* ---- batch_claims.c, batch_backfill.c ---- */

/* Call it before a record of step->container changes, and with `takes` afterwards. */
ftk_status batch__claims_note(struct batch_step *step, uint64_t id, bool takes);
/* Add the record's claims in one index to step->claims.own.  A missing record has none. */
ftk_status batch__claims_gather(struct batch_step *step, kiln_index index, uint64_t id, bool takes);
/* At the end of a batch in any database: check its unique indexes, and apply its claims.
 * errors: FTK_EXISTS, FTK_NOT_LEADER (a lock), FTK_INVALID with the code UNCLAIMED. */
ftk_status batch__claims_settle(struct batch_step *step);
/* errors: FTK_NOT_LEADER, until the partition has seen the change that defines the index. */
ftk_status batch__claims_await(struct batch_step *step, kiln_index index);
ftk_status batch__claims_drop(kiln_txn *txn, kiln_index index);
void batch__claims_release(struct batch_claims *claims);
ftk_status batch__claims_run(struct batch_step *step);
ftk_status batch__claim_run(struct batch_step *step);
ftk_status batch__holder_run(struct batch_step *step);

/* With each new schema state: note the indexes that wait for a backfill. */
ftk_status batch__backfill_begin(kiln_txn *txn, const struct partition_schema *current,
                                 const struct partition_schema *pending);
/* errors: FTK_EXISTS (a duplicate), FTK_STATE (no client takes part). */
ftk_status batch__backfill_check(kiln_txn *txn, bool *waits_out);
/* At the end of a split: the successor waits for the backfills that its source waits for. */
ftk_status batch__backfill_inherit(kiln_txn *source, kiln_txn *successor);
ftk_status batch__backfill_run(struct batch_step *step);

/* ---- batch_stop.c ---- */

/* Between these two, the engine's long calls on this thread also stop for the batch's flags.  The
 * second returns `status`, or the cause of the stop instead of the error that it has led to. */
void batch__stop_begin(struct batch_step *step, const struct batch *batch);
ftk_status batch__stop_end(struct batch_step *step, ftk_status status);
/* errors: FTK_CANCELED, FTK_NOSPACE. */
ftk_status batch__stop_check(struct batch_step *step);

/* ---- batch_list.c ---- */

/* The rows of one operation.  An all-zero list can be closed. */
struct batch_list {
    struct batch_step *step;
    struct resp_out out; /* to `rows` */
    uint64_t count, limit;
    bool paged;   /* it is a page with a continuation: for a merge, or else of a cursor */
    bool merges;  /* the batch has PAGE */
    bool resumes; /* the page begins after the sort key `after` */
    struct ftk_span after;
    struct ftk_buffer rows, index, next, head; /* the parts of a page */
    struct ftk_buffer done;                    /* of a cursor: the rows before the current one */
    size_t indexed_bytes;                      /* of `rows`, up to the last row that was added */
};

ftk_status batch__page_run(struct batch_step *step);
/* After PAGE, its limits replace `limit`. */
void batch__list_open(struct batch_step *step, uint64_t limit, struct batch_list *list);
bool batch__list_is_full(const struct batch_list *list);
/*
 * A list with a position ends before a row that the reply cannot hold.  While the first function
 * returns true, the operation stores its position in list->next before it reads a row.  The second
 * takes the status of writing that row.  If it returns true, it has removed the row, and the list
 * ends with the stored position.
 */
bool batch__list_is_long(const struct batch_list *list);
bool batch__list_overflows(struct batch_list *list, ftk_status status);
/* Count the row that has just been written to list->out. */
void batch__list_add(struct batch_list *list, struct ftk_span key);
void batch__list_clear(struct batch_list *list); /* removes the rows */
/* Write the reply.  `status` is that of the cursor's last move. */
ftk_status batch__list_end(struct batch_list *list, ftk_status status);
void batch__list_close(struct batch_list *list);

/* ---- batch_cursor.c ---- */

ftk_status batch__cursor_open_run(struct batch_step *step);
ftk_status batch__cursor_next_run(struct batch_step *step);
ftk_status batch__cursor_keep_run(struct batch_step *step);
ftk_status batch__cursor_close_run(struct batch_step *step);
/* The batch's last action.  If more rows follow its first page, the cursor takes step->txn. */
void batch__cursor_page_end(struct batch_step *step, bool has_more);
/* Write the next page of the cursor's statement (batch_sql.c). */
ftk_status batch__sql_resume(struct batch_step *step);

/* ---- batch_query.c, batch_sql_pages.c ---- */

/* The statements of a batch, and the queries of a writer, share a time limit, which the first call
 * starts.  errors: FTK_TIMEOUT, and those of batch__stop_check. */
ftk_status batch__time_check(struct batch_step *step);
ftk_status batch__query_run(struct batch_step *step);
ftk_status batch__sql_table_run(struct batch_step *step);
ftk_status batch__sql_page_run(struct batch_step *step);

static inline struct ftk_span
batch__text(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

static inline bool
batch__integer(struct ftk_span word, int64_t *number_out)
{
    return word.size > 0 && resp_number(word, number_out);
}

/* Begin a write of the node itself, which handles missing keys and duplicates.  They do not make it
 * wait for a quorum while it has the writer lock.  Its commit or rollback confirms what it read. */
ftk_status batch__writer_begin(kiln_db *db, kiln_txn **txn_out);

#endif
