/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/load_sink.h -- stores the loader's records in one container, wherever that is.
 *
 * The loader always works in a transaction, `txn`.  It has the dictionary and the marks.  For a
 * cluster it is that of a *mirror*, a private database with a copy of both.  The records then never
 * enter it, and a commit first sends them, with the new definitions and marks.
 */
#ifndef LOAD_SINK_H
#define LOAD_SINK_H

#include "kiln_client.h"
#include "load/base/load_fit.h"
#include "load/sink/load_refusals.h"
#include "sql/sql_load.h"

#define LOAD_MARKS "kiln.loads" /* the collection with the progress of loads */
/* Without partitions, it precedes the key of a mark in that of its witnesses (batch_witness.h). */
enum { LOAD_WITNESS_PREFIX = 0xff };

/* Where the next records of a resumable load come from. */
struct load_place {
    kiln_slice key;      /* of the file's mark */
    kiln_slice identity; /* it changes with the file's contents, and with the options */
    uint64_t row;        /* the rows before the next one, all of which are committed */
    const char *name;    /* for messages, or NULL; borrowed until the load ends */
    bool may_differ;     /* with another identity it is another file, and no error */
};

/* Supplies the transactions of a database in this process. */
struct load_host {
    ftk_status (*begin)(void *context, kiln_db **db_out, kiln_txn **txn_out);
    /* It ends the transaction also after an error.  The load has now stored `count` records. */
    ftk_status (*commit)(void *context, uint64_t count);
    void (*abort)(void *context);
    void *context;
};

/* Zero it, and set the first members.  Then set `host`, or call load_sink_connect. */
struct load_sink {
    const char *name; /* of the container */
    FILE *messages;   /* may be NULL */
    bool is_dry_run;
    bool is_atomic;               /* partitions too should commit the records together */
    bool replaces;                /* the loader sets it before load_sink_start */
    kiln_sql_options sql_options; /* for a table from CREATE TABLE */
    const char *sql_settings;     /* its pragmas, or NULL */
    bool ignores_references;      /* they only turn foreign keys off */
    /* The caller's own session, which already uses the transaction; or NULL. */
    kiln_sql *sql;
    const struct sql_load_calls *sql_calls;
    uint32_t needs; /* SQL_LOAD_*, once the sink has opened a table */
    struct load_host host;
    bool is_absent;    /* the host would have to create its database */
    bool spills_early; /* that is closed after the load */

    kiln_client *client; /* of a cluster */
    kiln_client_call call;
    kiln_client_session *outer; /* the load joins its open transaction; may be NULL */
    /* The loader sets it.  Is this the mark of a file that has some of its records stored? */
    bool (*is_unfinished)(struct ftk_span mark);

    /* With these, a cluster continues after a row that it refuses.  The loader sets them before
     * load_sink_start, and `label` before each record. */
    const struct load_refusals *refusals;
    struct ftk_span label;
    bool defers_unique; /* the records go into a container in this process with a unique index */
    bool checks_unique; /* the loader wants each record checked against it at once */

    struct sink_cluster *cluster; /* NULL: the records are stored in `txn` */
    bool stores_early;            /* records may take effect before the commit, as in partitions */
    kiln_container number;        /* of the container on replicas; 0: it is not known */
    const bool *failed;           /* a request has failed; may be NULL */
    bool wants_lines;             /* the loader then sets `line` and `unit` before every record */
    uint64_t line;
    const char *unit;   /* such as "line" or "row" */
    uint64_t digest;    /* the loader's, of the records before this one; it is set with `line` */
    bool is_full;       /* the loader must call load_sink_drain before the next record */
    bool should_commit; /* a larger transaction would keep other writers of replicas waiting */
    uint64_t count;     /* in a cluster: the container's records, at the start or the last claim */
    struct ftk_buffer retyped; /* the columns whose type partitions have changed: " 'a' 'b'" */

    kiln_db *db;   /* NULL until the first transaction */
    kiln_txn *txn; /* NULL between two */
    struct load_target target;
    bool owns_sql;
    const struct sql_load_runner *runner;
    struct sql_load *table; /* open from the first row of a transaction to its end */
    uint64_t given_fits;    /* target.fits, when the table has got its columns */
};

/* Make it the sink of sink->client's database, and fill its mirror.  `has_marks`: the load may
 * continue another.  Release the sink also after an error. */
ftk_status load_sink_connect(struct load_sink *sink, bool has_marks);

/* ---- the loader's calls ---- */

void load_sink_release(struct load_sink *sink); /* it aborts an open transaction */

ftk_status load_sink_begin(struct load_sink *sink);
ftk_status load_sink_commit(struct load_sink *sink, uint64_t count);
void load_sink_abort(struct load_sink *sink);

/* Find or define the container, and set up the target. */
ftk_status load_sink_start(struct load_sink *sink, bool creates);

/* Set sink->number, which is not known if this load has created the container. */
ftk_status load_sink_number_learn(struct load_sink *sink);

/* With an id of 0 the database chooses one.  A taken id or INTEGER PRIMARY KEY is FTK_EXISTS,
 * unless the record `replaces`. */
ftk_status load_sink_store(struct load_sink *sink, const kiln_record *record, uint64_t id,
                           bool replaces);

/* After an error of load_sink_store: has it left no trace of the record? */
bool load_sink_can_pass(const struct load_sink *sink);
/* Count a row that is refused, as if it were stored. */
ftk_status load_sink_pass(struct load_sink *sink);

/* The last `count` records are not stored, because the first of them is bad. */
struct load_rewind {
    uint64_t count;
    uint64_t digest; /* of that record */
    uint64_t passed; /* so many of them were given to load_sink_pass */
};
/* Store the rows that wait for a SQL session.  Call it before a mark counts them. */
ftk_status load_sink_drain(struct load_sink *sink, struct load_rewind *rewind_out);

/* True if a request has failed.  The last error then concerns some earlier record. */
static inline bool
load_sink_has_failed(const struct load_sink *sink)
{
    return sink->failed != NULL && *sink->failed;
}

/* After an error, commit the queued records if partitions may have some, and abort the transaction.
 * *committed_inout becomes the number of first records that have taken effect.  Returns the number
 * of further ones, any of which may have.  It keeps the last error.  Later commits send only marks. */
uint64_t load_sink_settle(struct load_sink *sink, uint64_t *committed_inout);
/* Then try to take back the container, fields and columns that the load has given to partitions.
 * They stay if some record has one of them.  It keeps the last error. */
void load_sink_undo(struct load_sink *sink);

/* Partitions then skip the file's rows that an earlier run has stored.  With NULL, or with the next
 * file, the earlier one has ended, and its mark must say so at the next commit. */
ftk_status load_sink_place(struct load_sink *sink, const struct load_place *place);
/* Move what partitions know of a file's rows to another key or, with NULL data, forget it.  Call it
 * before the commit that moves or resets the file's mark. */
ftk_status load_sink_move(struct load_sink *sink, kiln_slice key, kiln_slice to);
/* Keep an earlier run's requests for this file from taking effect, and update sink->count.  It sets
 * *begun_inout if a partition has stored rows of the file. */
ftk_status load_sink_claim(struct load_sink *sink, kiln_slice key, bool *begun_inout);

/* What has become of the records that a cluster has noted as those of an unfinished file. */
struct load_witnesses {
    uint64_t same, changed, gone;
};
ftk_status load_sink_witnesses(struct load_sink *sink, kiln_slice key,
                               struct load_witnesses *witnesses_out);

#endif
