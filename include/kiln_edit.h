/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_edit.h -- changes of single fields, in memory and in the database.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_EDIT_H
#define KILN_EDIT_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* ---- whole records in memory ----------------------------------------------------------------- */

/* All items of a record, as a walk gives them; their data is borrowed from the record until that
 * changes.  *count_out is their number, also with KILN_TRUNCATED, which says that capacity is less
 * and gives no item. */
KILN_API kiln_status kiln_record_items(const kiln_record *record, kiln_item *items_out,
                                       size_t capacity, size_t *count_out);
/* Append items to the innermost open group, all or none.  They are a list as kiln_record_items
 * gives it: the first has depth 0, what is in a group follows the group and is one deeper, and a
 * group ends before the next item that is not deeper, or with the list.  Their data may lie in the
 * record itself.
 * errors: KILN_INVALID (field 0, no such type, a depth out of order, no UTF-8), KILN_TOOBIG. */
KILN_API kiln_status kiln_record_append(kiln_record *record, const kiln_item *items, size_t count);
/* Make one record equal to another, with its open groups and its version. */
KILN_API kiln_status kiln_record_copy(kiln_record *to, const kiln_record *from);

/* ---- single fields in memory ----------------------------------------------------------------- */

/*
 * A path leads from the top of a record through groups to a field: each step names a field and
 * which of its occurrences in the group before is meant, 0 for the first.  The path {order, 2},
 * {price, 0} is the first price in the third order.  KILN_LAST is the last occurrence, and
 * KILN_EVERY, in the last step of a set or a removal, all of them.
 * errors of all calls with a path: KILN_NOTFOUND (the record has no such occurrence), KILN_INVALID
 * (a step before the last names no group), KILN_STATE (a group of the record is open).
 */
#define KILN_LAST 0xffffffffu
#define KILN_EVERY 0xfffffffeu
typedef struct kiln_step {
    kiln_field field;
    uint32_t nth;
} kiln_step;

/*
 * An edit has a path and, unless it removes, values: a list of items as for kiln_record_append, or
 * all fields of a record.  Where the path ends in the field of the values (a set, an increment), an
 * item of depth 0 may leave its field 0.
 *
 * KILN_EDIT_SET puts the values, which must be of the path's last field, in the place of that
 *   occurrence.  Of the occurrence one behind the last (the first of a field that is not there) it
 *   appends them to the group; groups on the way that are missing in this sense are made.
 * KILN_EDIT_REMOVE removes the occurrence, a group with all in it.  With KILN_EVERY the field need
 *   not be there.
 * KILN_EDIT_INSERT puts the values, of any fields, before the occurrence.
 * KILN_EDIT_APPEND puts them at the end of the group that the path names, which is made as by a
 *   set; with no path, at the end of the record.
 * KILN_EDIT_INCREMENT adds one value of type KILN_INT to the occurrence, or sets one that is
 *   missing to it.  A sum beyond 64 bits is KILN_TOOBIG.
 */
enum {
    KILN_EDIT_SET = 1,
    KILN_EDIT_REMOVE = 2,
    KILN_EDIT_INSERT = 3,
    KILN_EDIT_APPEND = 4,
    KILN_EDIT_INCREMENT = 5
};
typedef struct kiln_edit {
    uint32_t kind;             /* KILN_EDIT_* */
    uint32_t path_count;
    const kiln_step *path;
    const kiln_item *items;
    size_t item_count;
    const kiln_record *record; /* in place of items; may be NULL */
    uint64_t reserved[2];      /* zero: KILN_INVALID otherwise */
} kiln_edit;

/* Make edits one after the other, all or none; each path is followed in what the edits before it
 * have left.  Values may lie in the record itself, and are what they were before the call. */
KILN_API kiln_status kiln_record_edit(kiln_record *record, const kiln_edit *edits, size_t count);
/* One KILN_EDIT_SET with one value. */
KILN_API kiln_status kiln_record_set(kiln_record *record, const kiln_step *path,
                                     uint32_t path_count, const kiln_item *value);
/* One KILN_EDIT_INSERT with one value. */
KILN_API kiln_status kiln_record_insert(kiln_record *record, const kiln_step *path,
                                        uint32_t path_count, const kiln_item *value);
/* One KILN_EDIT_REMOVE. */
KILN_API kiln_status kiln_record_remove(kiln_record *record, const kiln_step *path,
                                        uint32_t path_count);
/* The item at the end of a path; its data is borrowed from the record until that changes. */
KILN_API kiln_status kiln_record_at(const kiln_record *record, const kiln_step *path,
                                    uint32_t path_count, kiln_item *item_out);
/* Append a copy of the field at the end of a path, a group with all in it, to the innermost open
 * group of a record, which may be the same one. */
KILN_API kiln_status kiln_record_copy_field(kiln_record *to, const kiln_record *from,
                                            const kiln_step *path, uint32_t path_count);

#ifdef __cplusplus
}
#endif

#endif
