/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/sink_internal.h -- what the sinks share. */
#ifndef LOAD_SINK_INTERNAL_H
#define LOAD_SINK_INTERNAL_H

#include "batch/schema_lists.h"
#include "load/sink/load_sender.h"
#include "load/sink/load_sink.h"

#define SINK_DECLARATIONS "kiln.sql" /* the collection with each table's CREATE TABLE */

/* ---- load_sink.c ---- */

/* Open an empty mirror, and begin its transaction.  Fill it, and commit that with the next call. */
ftk_status sink__mirror_open(struct load_sink *sink, const struct load_sink_ops *ops, void *state);
ftk_status sink__mirror_filled(struct load_sink *sink);
/* Store a record in sink->txn. */
ftk_status sink__store_here(struct load_sink *sink, const kiln_record *record, uint64_t id,
                            bool replaces);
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
};

bool sink__has_changes(const struct sink_known *known, const struct load_sink *sink);
/* Visit each field that the container sees, its top-level columns first and in order.  They are
 * known afterwards.  `visit` may be NULL. */
ftk_status sink__changes_take(struct sink_known *known, struct load_sink *sink,
                              ftk_status (*visit)(void *context, const struct sink_change *change),
                              void *context);

/* The error of a declared conversion while a node is too old for lists. */
ftk_status sink__conversion_refuse(const char *name);
/* load_target.is_filled */
bool sink__is_filled(void *sink, const char *name);

/* Read a key of the database.  `value` may hold the key.  errors: FTK_NOTFOUND. */
ftk_status sink__key_fetch(const struct load_sink *sink, const char *collection,
                           struct ftk_span key, struct ftk_buffer *value);

/* Move the Arrow types that the last file has left in the mirror to `types`. */
ftk_status sink__arrow_take(struct load_sink *sink, struct ftk_buffer *types);
/* Give the mirror those that the database has. */
ftk_status sink__arrow_fetch(struct load_sink *sink);

/* Give the mirror a mark that the database has or, with NULL bytes, lacks. */
ftk_status sink__mark_keep(kiln_txn *txn, struct ftk_span key, struct ftk_span value);
/* The mark that the database has.  It is borrowed from the transaction, or has NULL bytes. */
ftk_status sink__mark_known(kiln_txn *txn, struct ftk_span key, struct ftk_span *value_out);
/* Write the changes of marks since the last call, as struct load_change. */
ftk_status sink__marks_changes(kiln_txn *txn, struct ftk_buffer *changes);

/* ---- partitions: sink_partitions.c, sink_schema.c, sink_progress.c ---- */

struct sink_partitions {
    struct load_sender to;
    struct load_sink *sink;
    struct sink_known known;
    bool knows_users; /* of the shared fields */
    bool is_settled;
    kiln_record *row; /* of a table */
    struct sql_load_runner runner;
    kiln_client_session *session; /* it stores the rows of a table that needs the partitions' SQL */

    uint32_t tag;                             /* the container's id; 0: not known yet */
    struct ftk_buffer head_open, heads_ended; /* keys and values; the next commit deletes those */
    struct ftk_buffer heads;                  /* when the load began */
};

/* Fill the mirror. */
ftk_status sink__schema_fetch(struct sink_partitions *partitions);
ftk_status sink__users_learn(void *sink);
/* Send what the loader has defined or changed since the last call. */
ftk_status sink__schema_send(struct sink_partitions *partitions);

ftk_status sink__count_fetch(struct sink_partitions *partitions);
ftk_status sink__progress_fetch(struct sink_partitions *partitions);
ftk_status sink__progress_place(struct sink_partitions *partitions, const struct load_place *place);
/* Call it once all queued rows have committed. */
ftk_status sink__progress_send(struct sink_partitions *partitions);
ftk_status sink__progress_move(struct load_sink *sink, kiln_slice key, kiln_slice to);
ftk_status sink__progress_claim(struct load_sink *sink, kiln_slice key, bool *begun_inout);
ftk_status sink__progress_witnesses(struct load_sink *sink, kiln_slice key,
                                    struct ftk_buffer *values);

#endif
