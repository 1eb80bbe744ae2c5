/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_columns.h -- ALTER TABLE in a partitioned database: the actions of SQLSCHEMA that
 * rename, drop and fill, and a reader's check for them.  README.md has the design. */
#ifndef BATCH_SCHEMA_COLUMNS_H
#define BATCH_SCHEMA_COLUMNS_H

#include "batch/batch.h"
#include "protocol/partitions/partition_columns.h"

/* That an action takes from `storage`, besides a name. */
enum { SCHEMA_COLUMNS_BYTES_MAX = PARTITION_COLUMNS_KEY_BYTES + 8 };

struct schema_columns_edit {
    struct partition_schema *schema;
    const struct partition_schema *current; /* before the change */
    uint64_t revision;                      /* of the state that will have the change */
    struct ftk_buffer *storage;             /* of names and texts; it never grows */
};

/* Copy bytes into `storage`.  And give a table the revision of this change. */
struct ftk_span schema_columns_stored(const struct schema_columns_edit *edit,
                                      struct ftk_span bytes);
ftk_status schema_columns_revise(const struct schema_columns_edit *edit, uint32_t container);

bool schema_columns_is_action(struct ftk_span word);
/* Apply the four arguments of SQLSCHEMA.  The schema then borrows from them, and from `storage`. */
ftk_status schema_columns_run(const struct schema_columns_edit *edit,
                              const struct ftk_span *arguments);
/* Check the schema after the last operation of a change.  errors: FTK_EXISTS, FTK_UNSUPPORTED. */
ftk_status schema_columns_check(const struct partition_schema *current,
                                const struct partition_schema *pending);
/* Does the change rename a table, or rename or drop a column? */
bool schema_columns_differ(const struct partition_schema *from, const struct partition_schema *to);

/* Fail if the text ends with PARTITION_REVISION_COMMENT, and the partition's table has another
 * revision.  The names in the statement could then mean other columns. */
ftk_status schema_columns_guard(struct batch_step *step, struct ftk_span text);

#endif
