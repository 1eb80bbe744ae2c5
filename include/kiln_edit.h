/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_edit.h -- changes of single fields, in memory and in the database; versions of records,
 * upserts and defaults.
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
 * KILN_EDIT_INCREMENT adds one item of type KILN_INT to the occurrence, or sets one that is
 *   missing to it; it takes no record.  A sum beyond 64 bits is KILN_TOOBIG.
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

/* ---- versions -------------------------------------------------------------------------------- */

/*
 * A container may keep a version with each record, for those who read in one transaction and write
 * in a later one.  It costs two bytes a record, three from version 128 on.  A new record has
 * version 1, and each update, upsert and patch raises it by one, also when it changes no value.
 * No id has a version twice in what is committed: a record that is added with an id not above
 * kiln_container_id_last begins above all versions that deleted records of the container had.  So
 * the version of a deleted record never passes for that of its successor.  Versions of changes
 * that were rolled back or aborted are given again.
 *
 * The calls below take the version that the record must have, or 0 for any.
 * errors: KILN_CONFLICT (it has another one, which the words tell; nothing has changed),
 * KILN_NOTFOUND (there is no such record), KILN_STATE (the container keeps no versions).
 */

/* Keep versions from now on, for good.  The records that are there have version 1; none is
 * rewritten.  version_gone is 0, but in a copy of a container: there it is what
 * kiln_container_describe tells of the original. */
KILN_API kiln_status kiln_container_keep_versions(kiln_txn *txn, kiln_container container,
                                                  uint64_t version_gone);
/* The version that the record had when it was read into this one, whatever was edited since; 0
 * after kiln_record_clear, and when its container keeps none. */
KILN_API uint64_t kiln_record_version(const kiln_record *record);
/* As kiln_record_update.  version_inout may be NULL; on success it is the new version. */
KILN_API kiln_status kiln_record_update_if(kiln_txn *txn, kiln_container container, uint64_t id,
                                           const kiln_record *record, uint64_t *version_inout);
/* As kiln_record_delete. */
KILN_API kiln_status kiln_record_delete_if(kiln_txn *txn, kiln_container container, uint64_t id,
                                           uint64_t version);

/* ---- changes in the database ----------------------------------------------------------------- */

/*
 * Make edits in a stored record, all or none, as kiln_record_edit would between a get and an
 * update.  version_inout is as for kiln_record_update_if; no edits leave the version as it is.
 *
 * A record of more than 32 KiB and four pages is stored in parts of about a page, which are cut
 * between its top-level fields, and a patch reads and writes only the parts that it changes: a
 * small field costs a page however large its siblings are.  It also reads the record's directory,
 * about ten bytes for each part and up to two for each field number in it, and writes that when
 * fields come or go, or the container keeps versions.  A top-level field is never cut, so an edit
 * inside of a group costs the whole top-level group.  Where an edit changes a field of an index,
 * the parts with the fields of that index are read too.
 * errors: those of kiln_record_edit and of kiln_record_update_if; their words name the fields.
 */
KILN_API kiln_status kiln_record_patch(kiln_txn *txn, kiln_container container, uint64_t id,
                                       const kiln_edit *edits, size_t count,
                                       uint64_t *version_inout);
/* Update the record with this id, or add it when there is none.  added_out may be NULL. */
KILN_API kiln_status kiln_record_upsert(kiln_txn *txn, kiln_container container, uint64_t id,
                                        const kiln_record *record, bool *added_out);
/* Update the record that has the same values in a unique index, or add it, with an id that kiln
 * chooses, when there is none.  It reads the index, so what is gathered is applied first.  id_out
 * and added_out may be NULL.
 * errors: KILN_INVALID (the index is not unique, or not of this container), KILN_CONSTRAINT (the
 * record as it is given has not exactly one value for each part), KILN_EXISTS (a record of another
 * container has the values, or two records have them at present). */
KILN_API kiln_status kiln_record_upsert_by(kiln_txn *txn, kiln_container container,
                                           kiln_index index, const kiln_record *record,
                                           uint64_t *id_out, bool *added_out);
/* As count calls of kiln_record_add, with ids_inout[i] for records[i]; with NULL kiln chooses all
 * ids.  It stops at the first that fails: *done_out (may be NULL) counts those before it, which
 * stay; to undo them go back to a savepoint. */
KILN_API kiln_status kiln_record_add_many(kiln_txn *txn, kiln_container container,
                                          const kiln_record *const *records, size_t count,
                                          uint64_t *ids_inout, size_t *done_out);
/* Add a record to a copy of its container: with this id, without defaults, and with this version,
 * or with 0 the one that kiln_record_add would give.  That the id never had the version is the
 * caller's affair.
 * errors: those of kiln_record_add; KILN_STATE (a version, and the container keeps none). */
KILN_API kiln_status kiln_record_restore(kiln_txn *txn, kiln_container container, uint64_t id,
                                         const kiln_record *record, uint64_t version);

/* ---- defaults -------------------------------------------------------------------------------- */

/*
 * The defaults of a container are a record in the dictionary.  When a record is added
 * (kiln_record_add, kiln_record_add_many, an upsert that adds), each top-level field of the
 * defaults that it lacks is appended to what is stored, with all its occurrences, a group with all
 * in it; indexes and KILN_REQUIRED see them.  They apply at no other time: not to updates, patches
 * and reads, nor to the records that are there when they are set.
 */
#define KILN_DEFAULTS_BYTES_MAX 2048

/* Replace all defaults of the container; an empty record removes them.
 * errors: KILN_CONSTRAINT (a field that the dictionary does not know, or another type),
 * KILN_TOOBIG (stored, they take more than KILN_DEFAULTS_BYTES_MAX bytes). */
KILN_API kiln_status kiln_container_set_defaults(kiln_txn *txn, kiln_container container,
                                                 const kiln_record *defaults);
/* Read them into a record, which is empty when there are none. */
KILN_API kiln_status kiln_container_defaults(kiln_txn *txn, kiln_container container,
                                             kiln_record *record);

#ifdef __cplusplus
}
#endif

#endif
