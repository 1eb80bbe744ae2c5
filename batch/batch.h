/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch.h -- a batch: operations on the records of one database that run as one
 * transaction.  The operations are listed in docs/reference/commands.md.  A batch runs on any
 * thread and on any database.
 */
#ifndef REPLICATION_BATCH_H
#define REPLICATION_BATCH_H

#include <stdatomic.h>

#include "batch/batch_journal.h"
#include "batch/row_locks.h"
#include "ftk/interrupt.h"
#include "kiln.h"
#include "protocol/operations.h"
#include "protocol/partitions/partition.h"
#include "protocol/resp/resp_write.h"

enum {
    BATCH_REPLY_MAX = 8 << 20,
    BATCH_SESSION_REPLY_MAX = 512 << 20, /* of a session's batch that returns one record */
    BATCH_KEPT_REPLY_MAX = 64 << 10,     /* of a batch with a request id */
    BATCH_CLIENTS_MAX = 16384,           /* whose last reply a database stores */
    BATCH_CLIENT_MAX = 64,               /* bytes of a client's name */
};

#define BATCH_NO_ROOM                                                                              \
    "cannot add data, because the disks are nearly full; delete data or add disk space"

/* What the thread that executes a run of batches shares with the thread that has started it. */
struct batch_turn {
    atomic_bool executes; /* the run holds the writer lock, and has not begun to commit */
    atomic_bool yields;   /* the starter sets it: the run is to begin no further batch */
};

/* A read of the change feed has found nothing new.  The caller may wait for a commit, and run the
 * batch again instead of delivering its reply. */
struct batch_idle {
    uint32_t wait_ms; /* that the batch allows; 0: deliver the reply */
    uint64_t seen_id; /* for kiln_commit_wait */
};

/* Memory that one batch can leave to the next.  All zero is empty. */
struct batch_scratch {
    kiln_record *records[3];
    struct ftk_buffer text;
};

void batch_scratch_release(struct batch_scratch *scratch);

/* What the batches in one transaction of a SQL session share (batch_sql_session.h). */
struct batch_session {
    struct kiln_sql *sql;     /* the session's connection */
    struct kiln_temp *upload; /* the pieces of a large value; may be NULL */
    bool checks_rows;         /* a ROWS has had BATCH_LOAD_CHECKS */
};

/* For the row locks of a partition (batch_row_locks.h).  A run uses its first batch's table. */
struct batch_rows {
    struct row_locks *table;         /* of the leader's term; may be NULL */
    const struct row_client *client; /* NULL: it has no right to lock */
    uint64_t now_ms, clock;          /* as in struct row_asker */
};

struct batch_step;

/* All spans are borrowed. */
struct batch {
    const struct ftk_span *arguments; /* each operation's name, then its arguments */
    size_t count;
    struct ftk_span client; /* with `sequence`, the request id; empty: none */
    uint64_t sequence;
    uint32_t partition, partition_count; /* of the database; 0 and 0 if it is not a partition */
    struct partition_share share;        /* all zero: {partition_count, partition} */
    bool is_successor;                   /* the partition results from a split */
    uint64_t schema_version; /* of a partition: partition_schema_state.version in the catalog */
    bool has_older_member;   /* of the cluster: it might not understand an inferred type */
    bool is_sql;             /* the arguments are those of KILN.SQL instead */
    bool writes;             /* set by batch_check */
    bool adds;               /* likewise: an operation may add data */
    uint64_t after;          /* likewise: the highest token of an AFTER */
    bool is_strict;          /* likewise: it has ACROSS, or names a record or key */
    bool prepares, decides;  /* likewise: it ends with PREPARE; with DECIDE */
    bool finishes;           /* likewise: it settles a prepared part, so nothing may delay it */
    bool may_wait;           /* likewise: its only operation is CHANGES */
    struct batch_idle *idle; /* such a batch sets it; may be NULL */

    /* For a partition, whose prepared parts hold locks. */
    bool stale;       /* it only reads, and ignores the locks */
    uint64_t wall_us; /* when it arrived; also the least serial of a part that it prepares */
    struct batch_rows rows;
    /* As in struct server_host.  With it a read waits for a lock, instead of failing at once. */
    void (*await)(kiln_db *db, uint64_t sequence, uint32_t timeout_ms);

    struct batch_journal *journal; /* may be NULL; the first batch's holds for a run */

    kiln_txn *snapshot; /* a reading batch runs in this transaction, and leaves it; may be NULL */
    /* See batch_cursor.h.  Each may be NULL.  `suspended` belongs to `snapshot`: it keeps a QUERY
     * after PAGE, so that the batch with the next page continues that query. */
    struct batch_cursor *cursor;
    struct batch_suspended *suspended;

    struct batch_session *session;   /* NULL: the batch is a transaction of its own */
    struct batch_sql_pool *sql_pool; /* its SQL runs on a connection of this pool; may be NULL */
    uint64_t user;                   /* as in struct batch_sql_client */

    /* For a caller that is not a server.  With a deadline, in ftk_clock_ns() / 1000000, the batch
     * times out, and its commit is durable whatever the database's default. */
    uint64_t deadline_ms;
    bool unreplicated;             /* the database has one copy, whose readers see every commit */
    struct batch_scratch *scratch; /* for batch_run of a reading batch; may be NULL */
    struct arrow_out *arrow;       /* takes the rows of QUERY, which replies nulls; may be NULL */
    /* A batch that the node itself makes may have this instead of arguments. */
    ftk_status (*run)(struct batch_step *step);

    /* Another thread may set these flags, to stop the batch.  Each may be NULL. */
    const atomic_bool *canceled; /* no client waits for the reply; a short write still commits */
    const atomic_bool *revoked;  /* it must have no effect */
    const atomic_bool *full;     /* adding data fails with OOM; the first batch's holds for a run */

    /* For batch_run_together. */
    struct batch *next;
    struct resp_out out; /* an empty buffer */
    bool failed;
    struct batch_turn *turn; /* may be NULL; the first batch's holds for the run */
    /* Called with the writer lock held, before each attempt at this batch.  May be NULL. */
    void (*starts)(struct batch *batch);
};

/* A token is a commit's sequence plus this base.  A successor counts its commits from the start,
 * so its base must exceed every token of its source. */
#define BATCH_TOKEN_STEP (UINT64_C(1) << 40)
static inline uint64_t
batch_token_base(const struct batch *batch)
{
    return batch->is_successor ? batch->share.modulus * BATCH_TOKEN_STEP : 0;
}

/* Check names and argument counts.  Returns false after writing the error reply. */
bool batch_check(struct batch *batch, struct resp_out out);
/* Does the text of a KILN.SQL need a write transaction? */
bool batch_sql_writes(struct ftk_span text);
uint32_t batch_ms_left(const struct batch *batch); /* until its deadline; below UINT32_MAX */
/* Begin its reader.  A program's replica waits for a quorum, but only until the batch must stop. */
ftk_status batch_reader_begin(const struct batch *batch, kiln_db *db, kiln_txn **txn_out);
/* Run a checked batch, and write its one reply to an empty buffer.  It waits for the commit. */
void batch_run(const struct batch *batch, kiln_db *db, struct resp_out out);
/*
 * Run a list of checked, writing batches in one transaction, in order.  Each gets the reply that it
 * would get alone, and one that fails has no effect.  No further batch runs once the run yields,
 * or the replies exceed BATCH_REPLY_MAX.  Returns the first that has not run, which may be `first`,
 * or NULL.
 */
struct batch *batch_run_together(struct batch *first, kiln_db *db);

/* A prepared part of a transaction across partitions (README.md). */
struct batch_pending {
    uint64_t serial;
    uint32_t home;
};

/* Is this checked batch a `FINISH ... SOON`, which may be acknowledged before it has run? */
bool batch_may_finish_later(const struct batch *batch, struct batch_pending *part_out);
/* Is this checked batch a RENEW?  It needs no transaction.  `votes_out` borrows its argument. */
bool batch_renews(const struct batch *batch, struct ftk_span *votes_out);
/* As batch_run_together, but first commit `parts`, an array of struct batch_pending, in the
 * partition of `place`.  A part that fails stays prepared.  `first` may be NULL. */
struct batch *batch_run_after(struct ftk_span parts, const struct batch *place, struct batch *first,
                              kiln_db *db);
/* Run FINISH or RESOLVE for one part, in a transaction of its own.  For RESOLVE, part.home is the
 * partition that asks. */
enum batch_part_step { BATCH_PART_COMMIT, BATCH_PART_ABORT, BATCH_PART_RESOLVE };
void batch_part_run(enum batch_part_step step, struct batch_pending part, const struct batch *place,
                    kiln_db *db, struct ftk_buffer *reply);

/* Set the key of the claim on one value for each part of a global index.  `collations` are those of
 * the parts.  errors: FTK_INVALID, FTK_UNSUPPORTED (a collation), FTK_NOMEM. */
struct partition_claim;
ftk_status batch_claim_key_set(kiln_index index, const kiln_datum *values,
                               const uint32_t *collations, uint32_t count,
                               struct partition_claim *claim);

/* Those of a partition, as an array by ascending serial. */
ftk_status batch_pending_list(kiln_txn *txn, struct ftk_buffer *parts_out);
/* A sealed partition counts as having one, because it may not be current. */
ftk_status batch_pending_any(kiln_txn *txn, bool *any_out);
/* Whether a split has filled this successor. */
ftk_status batch_is_filled(kiln_txn *txn, bool *is_filled_out);

/* ---- for the operations ---- */

struct partition_schema;

/* What a partition enforces (batch_partition.c).  All zero: the database is not a partition. */
struct batch_rules {
    uint32_t partition, count;
    struct partition_share share;
    uint64_t version;             /* of the schema that the partition has applied */
    kiln_field field_last;        /* of that schema */
    struct ftk_buffer containers; /* the stored rules */
    kiln_field key;               /* the partition key of batch_step.container; 0: none */
    bool has_global;              /* that container has a global index */
    bool lacks_fields;            /* the batch has defined fields, and must be rolled back */
    bool is_guarded;              /* the batch has run SQLGUARD */
    struct ftk_buffer notes;      /* of those fields (batch_fields.c) */
    uint32_t retypings;           /* among the notes */
};

/* The locks of a partition, and how the running batch treats them (batch_locks.c). */
struct batch_locks {
    uint64_t serial;         /* of the last part that was prepared */
    bool drains;             /* a schema change waits for the parts, so no more are prepared */
    struct ftk_buffer parts; /* as they are stored */
    /* The state of a split is stored with the locks, so that it costs a batch no lookup. */
    enum batch_split {
        BATCH_UNSPLIT,
        BATCH_NOTING,
        BATCH_SEALING, /* it also waits for its parts, so no more are prepared */
        BATCH_SEALED,
    } split;
    bool is_filled;          /* it is a complete successor */
    struct ftk_buffer notes; /* of the running batch */

    enum {
        BATCH_OBEYS,
        BATCH_IGNORES,
        BATCH_PREPARES, /* it obeys, and collects `wanted` and `chosen` */
        BATCH_REPLAYS,  /* it commits a part, whose locks have kept others away */
    } mode;
    uint64_t horizon; /* parts with higher serials are ignored; 0: none are */
    bool blocked;     /* it has failed because of a lock */
    bool rehearses;   /* its changes are inside a savepoint that will be rolled back */
    struct ftk_buffer wanted;
    struct ftk_buffer chosen;   /* the container (4) and id (8) of each new record without an id */
    struct ftk_reader replayed; /* what is left of those */
    struct ftk_buffer operations; /* that the part will store (batch_table.c) */
    struct ftk_buffer rewritten;  /* not empty: it replaces the running one's last argument */
    uint64_t *enforced;           /* counts the running one's writes that SQL has made */
};

/* What the running batch does to the claims of global indexes (batch_claims.c). */
struct batch_claims {
    bool has_globals; /* the next two are loaded */
    struct ftk_buffer globals;
    uint32_t id_last;                /* of the stored schemas */
    struct ftk_buffer own, received; /* changes: of its records; of its CLAIM operations */
    struct ftk_buffer digests;       /* scratch */
};

/* The arguments of the batch's last PAGE.  All zero: lists are not paged. */
struct batch_page {
    uint64_t rows, bytes;
    struct ftk_span continuation;
};

/* Whether and why a batch stops early (batch_stop.c). */
struct batch_stop {
    const atomic_bool *canceled, *revoked, *full;
    bool adds;       /* the running operation or statement may add data */
    uint32_t checks; /* since it was canceled */
    enum { BATCH_RUNS, BATCH_CANCELED, BATCH_FULL, BATCH_LATE, BATCH_INTERRUPTED } cause;
    uint64_t deadline_ms;       /* 0: none */
    struct ftk_interrupt outer; /* the thread's callback before the batch */
    uint64_t poll_ms;           /* with a deadline, its next call; 0: not set; UINT64_MAX: never */
};

/* The INTEGER PRIMARY KEY of the container that was last written (schema_sql.c). */
struct batch_sql_key {
    kiln_container container; /* 0: none */
    uint64_t stamp;           /* of the dictionary at that time */
    kiln_field field;         /* 0: it has no such key */
    bool gives_id;            /* false if the table has a partition key instead */
};

/* What a transaction does with row locks (batch_row_locks.c). */
struct batch_step_rows {
    struct row_locks *table; /* may be NULL */
    struct row_writer writer;
    uint64_t owner;                 /* whose commit the running batch is; or 0 */
    struct ftk_buffer leaving;      /* the owners whose batches have succeeded */
    uint64_t found_count, found_id; /* of the last SQLREAD or HOLDER */
};

struct batch_step {
    kiln_db *db;
    kiln_txn *txn;
    const struct batch *batch;
    const struct ftk_span *arguments; /* of the operation, without its name */
    kiln_container container;         /* with BATCH_CONTAINER */
    uint64_t id;                      /* with BATCH_ID */
    kiln_record *records[3];          /* scratch */
    struct ftk_buffer items, text;    /* scratch */
    struct resp_out out;
    struct batch_rules rules;
    struct batch_locks locks;
    struct batch_step_rows rows;
    struct batch_claims claims;
    struct batch_sql_key sql_key;
    struct ftk_buffer notes; /* for a split, of the batches that have succeeded in `txn` */
    /* For the journal: the records that those batches and the running one have written. */
    struct batch_journal *journal;
    struct ftk_buffer writes;
    const struct partition_schema *schema; /* if set, fields are looked up here, not in `txn` */
    const char *code;                      /* of the error reply; NULL: the name of the status */
    struct batch_page page;
    uint64_t deadline_ns; /* of the batch's queries; 0: none has begun */
    struct batch_stop stop;
    const struct batch *spoiler; /* it has ended the first attempt of the run, with this error: */
    struct ftk_error spoiled;
    bool writer, unreplicated;
    bool changed; /* the batch has begun an operation that writes */
};

ftk_status batch_operation_run(const struct batch_operation *operation, struct batch_step *step);

#endif
