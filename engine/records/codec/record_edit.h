/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/record_edit.h -- edits of a record in memory, for those who patch stored
 * ones.
 */
#ifndef ENGINE_RECORD_EDIT_H
#define ENGINE_RECORD_EDIT_H

#include "engine/records/codec/record.h"

/* errors: FTK_INVALID (it is NULL), FTK_STATE (a group is open). */
static inline ftk_status
record_closed_check(const struct kiln_record *record)
{
    if (record == NULL)
        return FTK_FAIL(FTK_INVALID, "record is NULL");
    if (record->depth != 0)
        return FTK_FAIL(FTK_STATE, "%u groups of the record are still open", record->depth);
    return FTK_OK;
}

/* Does a kiln_item of this type use its `data`? */
static inline bool
record_type_has_data(kiln_type type)
{
    return type == KILN_TEXT || type == KILN_BYTES || type == KILN_MARK;
}

/* Are the edits well-formed, as far as no record is needed to tell?  errors: FTK_INVALID,
 * FTK_STATE. */
ftk_status record_edits_check(const kiln_edit *edits, size_t count);
/* Make one edit that was checked, or change nothing.  errors: as kiln_record_edit. */
ftk_status record_edit_apply(struct kiln_record *record, const kiln_edit *edit);
/* The end of one member's adjacent marks, from item `first` on.  For a value it is first + 1. */
uint32_t record_marks_end(const struct kiln_record *record, uint32_t first);
/* Remove items [first, end), which are whole neighbours in one group. */
void record_range_remove(struct kiln_record *record, uint32_t first, uint32_t end);

/* The item behind this one and all that is in it. */
uint32_t record_item_after(const struct kiln_record *record, uint32_t item);
/* Where the item's header begins in the body; of item_count, the end of the body. */
size_t record_item_start(const struct kiln_record *record, uint32_t item);
/* The bytes of items [first, end), which are whole neighbours in one group. */
kiln_slice record_range_bytes(const struct kiln_record *record, uint32_t first, uint32_t end);
/* How often the field occurs at the top level. */
uint32_t record_occurrences(const struct kiln_record *record, kiln_field field);
/* Append items [first, end) of `from`, which are whole neighbours in one group, to the innermost
 * open group of `to`, which may be the same record.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status record_append_range(struct kiln_record *to, const struct kiln_record *from,
                               uint32_t first, uint32_t end);

#endif
