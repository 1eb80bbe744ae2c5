/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/sink_internal.h -- what the files of the sink share. */
#ifndef LOAD_SINK_INTERNAL_H
#define LOAD_SINK_INTERNAL_H

#include "batch/batch_sql.h"
#include "batch/schema_lists.h"
#include "load/sink/load_sender.h"
#include "load/sink/load_sink.h"
#include "load/sink/load_spool.h"

#define SINK_DECLARATIONS "kiln.sql" /* the collection with each table's CREATE TABLE */
#define SINK_OBJECTS "kiln.schema"   /* with the rest of SQL's schema */

/* ---- load_sink.c ---- */

/* Open an empty mirror, and begin its transaction.  Fill it, and commit that with the next call. */
ftk_status sink__mirror_open(struct load_sink *sink);
ftk_status sink__mirror_filled(struct load_sink *sink);
/* Store a record in sink->txn. */
ftk_status sink__store_here(struct load_sink *sink, const kiln_record *record, uint64_t id,
                            bool replaces);
/* The row that the table's rules make of a record; see sql_load_calls.build. */
ftk_status sink__row_build(struct load_sink *sink, const kiln_record *record, uint64_t id,
                           const kiln_record **row_out);
ftk_status sink__table_open(struct load_sink *sink);
ftk_status sink__table_close(struct load_sink *sink);

/* ---- sink_mirror.c: what the loader has changed in a mirror ---- */

/* The columns that the database is known to have. */
struct sink_known {
    struct ftk_buffer columns; /* kiln_column_info, by field; with field 0 it lacks that one */
    uint64_t stamp, fits;      /* of the mirror's dictionary, and of the target */
};

struct sink_change {
    struct schema_named named; /* its type is 0 if only its place in the list is new */
    kiln_type type;            /* in the container */
    const kiln_field_info *field;
    bool is_new, is_retyped, is_listed; /* is_listed: the database must be told of `named` */
    bool is_widened; /* the field is, for its members, and the column keeps its type */
    bool was_used;   /* the container had the field before */
};

bool sink__has_changes(const struct sink_known *known, const struct load_sink *sink);
/* Visit each field that the container sees, its top-level columns first and in order.  They are
 * known afterwards.  `visit` may be NULL. */
ftk_status sink__changes_take(struct sink_known *known, struct load_sink *sink,
                              ftk_status (*visit)(void *context, const struct sink_change *change),
                              void *context);

/* load_target.is_filled */
bool sink__is_filled(void *sink, const char *name);

/* Run one operation that reads.  Free *reply_out also after an error. */
ftk_status sink__read(const struct load_sink *sink, const struct ftk_span *words, size_t count,
                      kiln_reply **reply_out);
#define SINK_READ(sink, reply_out, ...)                                                            \
    sink__read(sink, (const struct ftk_span[]){__VA_ARGS__},                                       \
               sizeof((const struct ftk_span[]){__VA_ARGS__}) / sizeof(struct ftk_span),           \
               reply_out)
/* Give the mirror the value of a key, if the database has one. */
ftk_status sink__key_copy(struct load_sink *sink, const char *collection, const char *key);

/* Move the Arrow types that the last file has left in the mirror to `types`. */
ftk_status sink__arrow_take(struct load_sink *sink, struct ftk_buffer *types);

/* Give the mirror a mark that the database has or, with NULL bytes, lacks. */
ftk_status sink__mark_keep(kiln_txn *txn, struct ftk_span key, struct ftk_span value);
/* The mark that the database has.  It is borrowed from the transaction, or has NULL bytes. */
ftk_status sink__mark_known(kiln_txn *txn, struct ftk_span key, struct ftk_span *value_out);

/* The change of a mark.  A value with NULL bytes means that the mark is absent. */
struct load_change {
    struct ftk_span key, old, value;
};

struct load_change load_change_read(struct ftk_reader *reader);
/* Write the changes of marks since the last call, for load_change_read. */
ftk_status sink__marks_changes(kiln_txn *txn, struct ftk_buffer *changes);

/* ---- the sink of a cluster ---- */

/* The operation ROWS that is being written (sink_rows.c). */
struct sink_rows {
    bool is_open, replaces;
    bool has_container; /* an earlier operation of this commit has defined it */
    struct ftk_buffer entries;
    size_t full_bytes;               /* at which it ends */
    struct ftk_buffer types;         /* of the fields that it has named */
    struct ftk_buffer fields, named; /* scratch */
    const char *file;                /* load_place.name */
    bool has_file;                   /* the entries have that name */
    uint64_t line_next;              /* as the leader counts */
};

struct sink_cluster {
    struct load_sender to; /* without partitions, only its counts and buffers are used */
    struct load_sink *sink;
    struct sink_known known;
    bool is_settled;
    uint8_t guard[BATCH_COPY_GUARD_BYTES]; /* of `to` */

    /* Without partitions. */
    struct load_spool spool;
    struct sink_rows rows;
    bool is_compressed; /* the container, once the spool has committed */

    /* With partitions. */
    struct ftk_buffer added; /* numbers (4) of the fields that the load has given the container */
    bool has_defined;        /* it has sent a schema change */
    bool knows_users;        /* of the shared fields */
    const struct partition_container
        *table;            /* in `to.schema`; NULL: it is none from CREATE TABLE */
    kiln_field needed_key; /* an INTEGER PRIMARY KEY that only a session can generate, or 0 */
    char counted[KILN_NAME_MAX + 1]; /* the table's INTEGER PRIMARY KEY, or empty */
    bool has_path;                   /* it is decided whether there is a session */
    struct sink_session *session; /* it stores the rows of a table that needs the partitions' SQL */
    uint32_t tag;                 /* the container's id; 0: not known yet */
    struct ftk_buffer head_open, heads_ended; /* keys and values; the next commit deletes those */
    struct ftk_buffer heads;                  /* when the load began */
};

/* sink_cluster.c; see the functions of load_sink.h. */
ftk_status sink__cluster_start(struct sink_cluster *cluster);
ftk_status sink__cluster_store(struct sink_cluster *cluster, const kiln_record *record, uint64_t id,
                               bool replaces);
ftk_status sink__cluster_pass(struct sink_cluster *cluster);
ftk_status sink__cluster_send(struct sink_cluster *cluster); /* before the mirror commits */
uint64_t sink__cluster_settle(struct sink_cluster *cluster, uint64_t *committed_out);
void sink__cluster_close(struct sink_cluster *cluster);

/* sink_counter.c.  Call it once the rows are stored. */
ftk_status sink__counter_advance(struct sink_cluster *cluster);

/* sink_rows.c.  The second ends the commit's records.  `witness` is the key under which the last of
 * them is noted, or empty. */
ftk_status sink__rows_add(struct sink_cluster *cluster, const kiln_record *record, uint64_t id,
                          bool replaces);
ftk_status sink__rows_end(struct sink_cluster *cluster, struct ftk_span witness);
void sink__rows_release(struct sink_rows *rows);

/* sink_routes.c.  The first is load_target.preparer_open.  The second queues a prepared row. */
struct load_preparer *sink__router_open(void *sink);
ftk_status sink__routed_add(struct sink_cluster *cluster, struct ftk_span prepared);

/* sink_session.c.  The rows that are stored wait in a queue, which a flush commits. */
struct sink_file;
ftk_status sink__session_open(struct sink_cluster *cluster);
/* A NULL record is only counted. */
ftk_status sink__session_store(struct sink_cluster *cluster, const kiln_record *record, uint64_t id,
                               bool replaces);
ftk_status sink__session_flush(struct sink_session *session);
/* As sink__rounds_file (sink_tallies.h). */
ftk_status sink__session_file(struct sink_session *session, const struct sink_file *file,
                              struct ftk_buffer *head);
void sink__session_close(struct sink_session *session); /* NULL is fine */

/* sink_schema.c.  The first fills the mirror. */
ftk_status sink__schema_fetch(struct sink_cluster *cluster, bool has_marks);
ftk_status sink__users_learn(void *sink);
/* Send partitions what the loader has defined or changed since the last call. */
ftk_status sink__schema_send(struct sink_cluster *cluster);

/* sink_progress.c */
ftk_status sink__count_fetch(struct sink_cluster *cluster);
ftk_status sink__progress_fetch(struct sink_cluster *cluster);
ftk_status sink__progress_place(struct sink_cluster *cluster, const struct load_place *place);
/* Send the changes of marks.  Call it once the rows that they count are stored or spooled. */
ftk_status sink__progress_send(struct sink_cluster *cluster, struct ftk_span changes);
/* Without partitions: write the key of the witnesses of the file that the changes leave unfinished,
 * if there is one. */
void sink__witness_key_find(const struct sink_cluster *cluster, struct ftk_span changes,
                            struct ftk_buffer *key);

#endif
