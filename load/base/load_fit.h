/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/base/load_fit.h -- gives the columns of a file their fields in a container.
 *
 * The stored column counts as one more file, so the result does not depend on how the files are
 * divided among loads.  Where the stored values cannot become what one load would have made of
 * them, the load is refused.  README.md has the rules.
 */
#ifndef LOAD_FIT_H
#define LOAD_FIT_H

#include <stdio.h>

#include "load/base/load_columns.h"

/* Does the part of a sink's work on a record that needs no transaction.  It belongs to one thread
 * at a time, and may outlive the sink. */
struct load_preparer {
    /* It appends nothing if it leaves the record to the sink. */
    void (*prepare)(struct load_preparer *preparer, const kiln_record *record,
                    struct ftk_buffer *bytes);
    void (*close)(struct load_preparer *preparer);
};

/* The container that a load fills.  The loader sets it up, and the sources pass it on. */
struct load_target {
    kiln_container container;
    bool creates;  /* the fields that the dictionary lacks */
    bool is_empty; /* it has no records */
    bool is_table; /* from CREATE TABLE */
    bool is_partitioned;
    bool has_old_digest;                /* of 0.3.0: values in file order, integers unmarked */
    bool is_strict;                     /* a table refuses what SQL would store as another type */
    const struct input_columns *merged; /* of all files of the load, or NULL */

    bool takes_blocks;           /* so a reader should prepare them (records_block.h) */
    struct records_block *block; /* the reader sets it when it returns a record of one */
    /* Likewise, a reader sets these when it returns a record that a preparer has taken. */
    const kiln_record *prepared_record;
    struct ftk_span prepared;
    bool has_bad_row; /* the reader sets it with an error after which it can return the next row */

    /* These may be NULL. */
    void *context;
    /* A preparer for records without an id.  NULL: there is none at present. */
    struct load_preparer *(*preparer_open)(void *context);
    /* The type of a table's column as CREATE TABLE has spelled it, or "". */
    const char *(*declared)(void *context, kiln_field field);
    /* Make the transaction know which fields the other containers use. */
    ftk_status (*users_learn)(void *context);
    /* Whether a column has a value, for a transaction that lacks the records. */
    bool (*is_filled)(void *context, const char *name);

    struct ftk_buffer listed;  /* kiln_field: the top-level columns of the file, in order */
    struct ftk_buffer given;   /* kiln_field: those of them that every row has */
    struct ftk_buffer widened; /* kiln_field: those that were widened only for their members */
    struct ftk_buffer members; /* kiln_field: those that a mirror lists, but that are only nested */
    bool has_arrow_types;      /* the reader has stored them, for exports */
    bool is_lenient;           /* a missing value may as well be an empty text */
    uint64_t fits;             /* counts the changes of these three */
    struct ftk_buffer notes;   /* lines of text */
};

/* Begin another file. */
void load_target_restart(struct load_target *target);
/* The place of a field in a buffer of kiln_field; NULL: it lacks the field. */
kiln_field *load_field_among(const struct ftk_buffer *fields, kiln_field field);

void load_target_release(struct load_target *target);

/* Find, define or change a field for each column, and list the columns.  Returns FTK_NOTFOUND for a
 * missing field unless the target creates them, and FTK_INVALID if a column is refused.
 * *failed_out is then its index. */
ftk_status load_fit(struct load_target *target, kiln_txn *txn, const struct input_column *columns,
                    size_t count, struct input_binding *bindings_out, size_t *failed_out);

#endif
