/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/dict_numbers.h -- gives a definition the same number in many databases. */
#ifndef ENGINE_DICT_NUMBERS_H
#define ENGINE_DICT_NUMBERS_H

#include "ftk/buffer.h"
#include "kiln.h"

enum dict_numbered { DICT_NUMBERED_FIELD, DICT_NUMBERED_CONTAINER, DICT_NUMBERED_INDEX };

/*
 * The next new definition of this kind gets `number`, even if an aborted transaction has had it.
 * The caller must therefore keep no numbers from aborted transactions.  The caller also checks the
 * result: the number is not given if the dictionary has had that or a higher one, or if it would
 * leave more than 65,536 field numbers unused.
 */
kiln_status dict_number_next_set(kiln_txn *txn, enum dict_numbered kind, uint32_t number);

/* Set whether a field's type is inferred, as KILN_FIELD_INFERRED does for a new one. */
kiln_status dict_field_inferred_mark(kiln_txn *txn, kiln_field field, bool is_inferred);

/* Each includes the previous one. */
enum dict_rows {
    DICT_ROWS_FIELDS,  /* with the containers */
    DICT_ROWS_INDEXES, /* with the progress of their builds */
    DICT_ROWS_ALL,     /* with the settings of expiry */
};

/* Append the stored rows of the dictionary, for dict_rows_store. */
kiln_status dict_rows_write(kiln_txn *txn, enum dict_rows rows, struct ftk_buffer *bytes);
/* Give a new database that dictionary.  Commit the transaction before it uses records.
 * errors: KILN_INVALID (the bytes are malformed), and those of a write. */
kiln_status dict_rows_store(kiln_txn *txn, struct ftk_span bytes);
/* Both, with DICT_ROWS_INDEXES. */
kiln_status dict_rows_copy(kiln_txn *from, kiln_txn *to);

/* The stored form of a record that was read from a database.  It is borrowed from the record. */
struct ftk_span dict_record_body(const kiln_record *record);
/* Read that form in a database with a copy of the dictionary.  The record has no version.
 * errors: KILN_CORRUPT (the body is malformed, or does not fit the dictionary), KILN_NOMEM. */
kiln_status dict_record_read(kiln_txn *txn, struct ftk_span body, kiln_record *record);

#endif
