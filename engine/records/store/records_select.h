/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_select.h -- reads some fields of a large record. */
#ifndef ENGINE_RECORDS_SELECT_H
#define ENGINE_RECORDS_SELECT_H

#include "engine/records/store/records_state.h"

/* A stored value of up to so many bytes is read whole.  Skipping would save few of its pages. */
enum { RECORDS_SELECT_BYTES = 16 << 10 };
/* The header of an item, and what follows it up to the field of a mark or the type of a box. */
enum { RECORDS_ITEM_HEAD_BYTES = 1 + 2 * FTK_VARINT_MAX + RECORD_MARK_HEAD_BYTES };

struct records_selection {
    bool (*wants)(const void *context, kiln_field field); /* a top-level field */
    /* Its large texts and bytes become empty values; may be NULL. */
    bool (*outlines)(const void *context, kiln_field field);
    const void *context;
    kiln_slice head; /* the stored value of a split record, if the caller has it; else empty */
    /* Not NULL: only the first kept item is outlined, and this gets its type and size. */
    kiln_datum *measure;
    bool skipped; /* set when something is left out */
};

/* As records_read, but the record may lack the fields that are not wanted, and their marks.  It
 * must not be stored again. */
ftk_status records_select(struct records_txn *state, const struct dict_container *container,
                          uint64_t id, struct records_selection *selection,
                          struct kiln_record *record);
/* Should an item of this field and size, which is no group, be left empty?  That is a skip. */
bool records_outline_empties(const struct records_txn *state, struct records_selection *selection,
                             kiln_field field, uint64_t bytes, bool is_first);
/* Set selection->measure from the first RECORDS_ITEM_HEAD_BYTES of such an item. */
void records_outline_measure(const struct records_txn *state, struct records_selection *selection,
                             struct ftk_span item);
/* Append an item without a payload to the first *bytes_inout of record->body. */
ftk_status records_outline_put(struct kiln_record *record, kiln_field field, size_t *bytes_inout);
/* records_parts.c: records_parts_read for the parts that have a wanted field; NULL: for all. */
ftk_status records_parts_select(struct records_txn *state, const struct dict_container *container,
                                uint64_t id, struct records_selection *selection,
                                struct kiln_record *record);

#endif
