/* SPDX-License-Identifier: Apache-2.0 */
/* batch/schema_lists.h -- the columns that loads and records set in a partitioned database: the
 * action LIST of SQLSCHEMA, and its effect on a partition.  partition_columns.h has the lists. */
#ifndef BATCH_SCHEMA_LISTS_H
#define BATCH_SCHEMA_LISTS_H

#include "batch/schema_columns.h"
#include "internal/kiln_columns.h"

/* That a change may take from schema_columns_edit.storage for its lists. */
enum { SCHEMA_LISTS_BYTES_MAX = 16 * PARTITION_SCHEMA_BYTES_MAX };

/* A *named column* is kiln_column_info as it is sent (docs/internals/wire.md).  Three more flags
 * say that a record has brought the column, that the type of its field is inferred, or that the
 * user has just defined that. */
enum { SCHEMA_NAMED_BROUGHT = 32, SCHEMA_NAMED_INFERRED = 64, SCHEMA_NAMED_DEFINED = 128 };

struct schema_named {
    kiln_column_info column;
    const char *name;
    /* What the sender took the column to be.  With type 0, the change does not depend on that. */
    uint8_t former_type, former_origin;
};

void schema_named_write(struct ftk_buffer *bytes, struct schema_named named);

/* The name is borrowed.  Returns false at the end, and after a failure of the reader. */
bool schema_named_read(struct ftk_reader *reader, struct schema_named *named_out);

/* Combine a change with what other writers have made of the column since the sender read it.
 * Returns FTK_CONFLICT if the sender must choose the type again. */
ftk_status schema_named_merge(struct schema_named *named, kiln_column_info stored);

/* The stored values cannot be converted.  Ask for the type any, or return FTK_CONSTRAINT. */
ftk_status schema_named_widen(struct schema_named *named);

/* A cache of the types of one container's columns.  Zero the slots if they may have changed. */
struct schema_types {
    bool fits_all;        /* also the fields that no container has widened */
    uint32_t slots[1024]; /* a field's number times 256, plus its type or 0 */
};

/* Give the items of a record the types of their columns, or return FTK_CONSTRAINT.  A writer that
 * has missed a conversion would otherwise widen the column to any. */
ftk_status schema_items_fit(kiln_txn *txn, kiln_container container, struct schema_types *types,
                            kiln_item *items, size_t count);

/* Set named columns.  Without a container, they can only be defined. */
ftk_status schema_lists_edit(const struct schema_columns_edit *edit, struct ftk_span container,
                             struct ftk_span named);

/* Remove from a list the entries of dropped fields, and those of `fields` (4 bytes each). */
ftk_status schema_lists_remove(const struct schema_columns_edit *edit, uint32_t container,
                               struct ftk_span fields);

/* May a value of another type widen this field in a container? */
bool schema_lists_is_inferred(const struct partition_schema *schema, uint32_t container,
                              const struct partition_field *field);
/* The type of a field in a container. */
kiln_type schema_lists_type(const struct partition_schema *schema, uint32_t container,
                            const struct partition_field *field);
/* Give a column the type any.  Returns FTK_INVALID if SQL has declared it, or if it decides a
 * record's partition or claims; the schema is unchanged then. */
ftk_status schema_lists_widen(const struct schema_columns_edit *edit,
                              const struct partition_container *container,
                              const struct partition_field *field);

/* Give the type any to the field alone, so that each container keeps its type.  Returns FTK_INVALID
 * if the field decides a record's partition or claims. */
ftk_status schema_field_widen(const struct schema_columns_edit *edit, uint32_t container,
                              const struct partition_field *field);

/* The type of a field in the containers that have not widened it. */
kiln_type schema_lists_base(const struct partition_schema *schema,
                            const struct partition_field *field);

/* Set the columns whose lists differ.  In a trial, a value that cannot be converted is an error. */
ftk_status schema_lists_apply(kiln_txn *txn, const struct partition_schema *from,
                              const struct partition_schema *to, bool is_trial);

#endif
