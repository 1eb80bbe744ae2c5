/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/partitions/partition_columns.h -- what a partitioned database's schema remembers of
 * ALTER TABLE and of loads.  Bytes: docs/internals/wire.md.
 *
 * - A column's *fill* is the value that it got in the rows which existed when it was added.
 * - A table's *revision* is that of the last schema change which renamed the table, or renamed,
 *   dropped or widened one of its columns.  That of container 0 is that of the last undo
 *   (batch/schema_undo.h).
 *
 * - A container's *list* has the columns that loads have set (kiln_columns.h).  The list of
 *   container 0 has the fields that are inferred or were widened, with their base types.
 *
 * All are texts of the schema, of a kind that SQL ignores.  So a client that does not know them
 * still reads the schema, and sees from its stamp that it has changed.
 */
#ifndef PROTOCOL_PARTITION_COLUMNS_H
#define PROTOCOL_PARTITION_COLUMNS_H

#include "protocol/partitions/partition_schema.h"

enum { PARTITION_COLUMNS_KEY_BYTES = 32 };
enum partition_columns_kind { PARTITION_FILL, PARTITION_REVISION, PARTITION_LIST };

/* It ends a statement of SQLPAGE, with a container's id and the revision that the client knows. */
#define PARTITION_REVISION_COMMENT "/*table "

/* The key of a fill, by the field's number; or of a revision or a list, by the container's id. */
struct ftk_span partition_columns_key(enum partition_columns_kind kind, uint32_t number,
                                      char key[PARTITION_COLUMNS_KEY_BYTES]);
/* Is it that of a fill, a revision or a setting (partition_settings.h)?  No client sets those. */
bool partition_columns_is_key(struct ftk_span key);
/* Has the schema any such text other than a list? */
bool partition_columns_any(const struct partition_schema *schema);

/* A record, as SQLREAD returns one.  It is empty if the field has no fill. */
struct ftk_span partition_fill_of(const struct partition_schema *schema, uint32_t field);
/* An entry of a list, as kiln_column_info has it. */
struct partition_column {
    uint8_t field[2]; /* little-endian */
    uint8_t type;     /* plus 16 times its origin */
    uint8_t flags;
};

/* The entries are borrowed from the schema. */
const struct partition_column *partition_list_of(const struct partition_schema *schema,
                                                 uint32_t container, size_t *count_out);
/* NULL: the list lacks the field. */
const struct partition_column *partition_column_of(const struct partition_schema *schema,
                                                   uint32_t container, uint32_t field);
bool partition_is_list_key(struct ftk_span key);
bool partition_is_revision_key(struct ftk_span key);

/* 0: the table has none. */
uint64_t partition_revision_of(const struct partition_schema *schema, uint32_t container);

#endif
