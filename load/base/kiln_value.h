/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/base/kiln_value.h -- the value of a field as text, without loss: for cells of CSV,
 * strings of JSON and arguments.  docs/reference/transfer.md has the forms.
 */
#ifndef LOAD_KILN_VALUE_H
#define LOAD_KILN_VALUE_H

#include <stdbool.h>
#include <stddef.h>

#include "ftk/buffer.h"
#include "ftk/text.h"
#include "kiln.h"

/* "text", "int", "double", "bool", "bytes", "datetime", "group", "any". */
const char *load_type_name(kiln_type type);
/* 0: no type has this name. */
kiln_type load_type_find(const char *name, size_t name_size);

/* Add the text of an item that is no group. */
void load_value_write(struct ftk_buffer *out, const kiln_item *item);
/* The same as JSON; an item of type 0 is null. */
void load_value_json(struct ftk_buffer *out, const kiln_item *item);
/*
 * The item of this type, which is no group, that text[0, size) stands for; its field is 0.
 * owner:  item_out->data is borrowed from text or from scratch.
 * errors: FTK_INVALID, FTK_NOMEM.
 */
ftk_status load_value_read(kiln_type type, const char *text, size_t size,
                           struct ftk_buffer *scratch, kiln_item *item_out);
/* Append an item to a record; a group gets no members.  errors: those of kiln_record_text. */
ftk_status load_value_append(kiln_record *record, kiln_field field, const kiln_item *item);

/* Append what kiln_record_to_json writes. */
ftk_status load_record_json(struct ftk_buffer *out, kiln_txn *txn, const kiln_record *record,
                            uint64_t id);

/*
 * Whether a text needs a guard in CSV: an apostrophe that keeps a spreadsheet from running it as a
 * formula.  A guarded text needs one too, so that removing one guard always restores the text.
 */
bool load_is_formula(struct ftk_text text);

/* Decimal digits of a record's id, 1 to 2^64-1.  errors: FTK_INVALID. */
ftk_status load_id_read(const char *text, size_t size, uint64_t *id_out);

/* Put words before those of the error that has just happened; returns status. */
ftk_status load_error_at(ftk_status status, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
