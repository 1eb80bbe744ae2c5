/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/schema_change.h -- schema changes of a partitioned database.
 *
 * The catalog stores the wanted schema, not a list of operations (partition_schema.h).  Each
 * partition stores the state that it has applied, and applies the difference.  It may therefore
 * skip states, and repeating a step is harmless.
 *
 *                     cannot fail in a partition
 *     current A ----------------------------------------------> current B
 *         |                                                       ^
 *         '--> current A, pending B --- all partitions prepared --'
 *                      '--- one has failed, or has no leader --> current A
 *
 * To *prepare*, a partition does everything that can fail, and nothing that cannot be undone: it
 * builds indexes, checks its records, and freezes the containers whose records must not change.
 */
#ifndef REPLICATION_SCHEMA_CHANGE_H
#define REPLICATION_SCHEMA_CHANGE_H

#include "batch/batch.h"
#include "protocol/partitions/partition_schema.h"

#define BATCH_STATE_KEY "state" /* of the row with the state that a partition has applied */

/* ---- schema_change.c: no I/O ---- */

/*
 * Validate a checked batch of schema operations against the current schema.  Write the state that
 * follows, or nothing if the schema stays the same.  `request` identifies the change, and is not 0.
 *
 * errors: FTK_INUSE (another change is pending), and those of the operations.
 */
ftk_status schema_change_begin(const struct partition_schema_state *state,
                               const struct batch *batch, uint64_t request,
                               struct ftk_buffer *next);
/* Write the state that commits the pending change, or with an error undoes it. */
ftk_status schema_change_end(const struct partition_schema_state *state, ftk_status status,
                             const char *message, struct ftk_buffer *next);
/* NULL: the change is pending, or not among the last PARTITION_SCHEMA_OUTCOMES_MAX. */
const struct partition_outcome *schema_change_outcome(const struct partition_schema_state *state,
                                                      uint64_t request);
/* A checksum that changes when a container or index is dropped or undone, a partition key is set,
 * or a table gets a revision.  Other definitions leave it as it is.  0: it cannot be computed. */
uint64_t schema_change_losses(const struct partition_schema_state *state);
/* Write the reply of a committed change, as KILN.TXN would. */
ftk_status schema_change_reply(const struct partition_schema_state *state,
                               const struct batch *batch, struct resp_out out);

/* Does the change from `current` to `pending` freeze this container of `current`? */
bool schema_change_freezes(const struct partition_schema *current,
                           const struct partition_schema *pending,
                           const struct partition_container *container);
/* Does preparing build this index of `pending`?  The others are defined by the commit. */
bool schema_change_builds(const struct partition_schema *current,
                          const struct partition_index *index);

/* Check a name, and copy it to `names`, which has room.  errors: FTK_INVALID. */
ftk_status schema_name_take(struct ftk_buffer *names, struct ftk_span text, const char **name_out);
bool schema_index_uses(const struct partition_index *index, uint32_t field);

/* ---- schema_sql.c ---- */

/* The schema then borrows the text's key and value.  An empty value deletes the text. */
ftk_status schema_text_set(struct partition_schema *schema, struct partition_text text);
/* schema_statements.c.  Refuse a change that would make one of SQL's statements untrue, and delete
 * those of dropped indexes.  With `is_from_sql`, the client has done that for its drops. */
ftk_status schema_statements_follow(const struct partition_schema *current,
                                    struct partition_schema *next, bool is_from_sql);

/* Apply the four arguments of SQLSCHEMA to `schema`, which then borrows from them.  `current` is
 * the encoded schema before the change.  errors: FTK_CONFLICT (the client expects another). */
ftk_status schema_change_sql(struct ftk_span current, const struct ftk_span *arguments,
                             struct partition_schema *schema);
/* Replace the texts of `from` by those of `to`, in a partition's collection BATCH_RULES. */
ftk_status schema_texts_apply(kiln_txn *txn, kiln_coll coll, const struct partition_schema *from,
                              const struct partition_schema *to);
/* Is it also global, so that preparing includes the claims of the existing records? */
bool schema_change_backfills(const struct partition_schema *current,
                             const struct partition_schema *pending,
                             const struct partition_index *index);

/* ---- batch_compress.c ---- */

/* Apply the last argument of COMPRESS to a container's `compression`.  errors: FTK_INVALID. */
ftk_status schema_compression_set(struct ftk_span word, uint32_t *compression_inout);
/* The same for KEYCOMPRESS.  The schema then borrows `name`.  errors: FTK_NOMEM too. */
ftk_status schema_collection_compress(struct partition_schema *schema, const char *name,
                                      struct ftk_span word);
/* Does the change turn compression on for anything?  That can fail, so it is prepared. */
bool schema_compression_begins(const struct partition_schema *from,
                               const struct partition_schema *to);
/* Give a partition, which has the containers of `to`, its settings. */
ftk_status schema_compression_apply(kiln_txn *txn, const struct partition_schema *from,
                                    const struct partition_schema *to);

/* ---- schema_apply.c ---- */

/* Bring a partition to an encoded state, and prepare its pending change, in one transaction.  It
 * waits for the commit.  A partition that has this state or a later one stays as it is.  A fill
 * takes further transactions.  errors: FTK_INUSE (it has not finished; call it again). */
ftk_status schema_apply(kiln_db *db, struct ftk_span state);

#endif
