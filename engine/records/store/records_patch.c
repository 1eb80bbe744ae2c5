/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_patch.c -- edits of a stored record (README, rule 11).
 *
 * A record that is stored whole is read, edited and updated.  One in parts becomes a list of
 * pieces, each an entry of its directory until it is needed, and a small record from then on:
 *   1. The pieces with a field of an index that the edits touch are read.  Together they are the
 *      old record, as far as those indexes can tell.
 *   2. Each edit is made in the piece that has the first step of its path; the directory tells
 *      which that is, and which occurrence the step means there.
 *   3. All pieces that were read are the new record for those indexes.  Those that step 2 has read
 *      had none of their fields, so the two differ by the edits alone.
 *   4. Pieces that have changed are written, cut anew where they have outgrown their pages; the
 *      head is written only if its version or its directory is another one now.
 * Nothing is written before step 4, which is one put or a statement.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/records_state.h"
#include "ftk/mem.h"

/* ---- which indexes do edits touch? ----------------------------------------------------------- */

static kiln_field
part_step(const struct dict_part *part, uint32_t step)
{
    return step < part->path_count ? part->path[step] : part->field;
}

static bool
values_have(const kiln_edit *edit, kiln_field field)
{
    for (size_t i = 0; i < edit->item_count; i++)
        if (edit->items[i].depth == 0 && edit->items[i].field == field)
            return true;
    return edit->record != NULL && record_occurrences(edit->record, field) > 0;
}

/* Does the edit remove or bring the part's field, or a group on the way to it? */
static bool
edit_touches(const kiln_edit *edit, const struct dict_part *part)
{
    uint32_t steps = edit->path_count - (edit->kind == KILN_EDIT_INSERT), step = 0;

    for (; step < steps && step <= part->path_count; step++)
        if (edit->path[step].field != part_step(part, step))
            return false;
    if (step > part->path_count ||
        (edit->kind != KILN_EDIT_INSERT && edit->kind != KILN_EDIT_APPEND))
        return true;
    return values_have(edit, part_step(part, step));
}

/* A record may lack what an index requires until that is ready, and must not once it changes. */
bool
records_edits_touch(const struct records_edits *edits, const struct dict_index *index)
{
    for (uint32_t p = 0; p < index->part_count; p++) {
        if (index->state != DICT_INDEX_READY && (index->parts[p].flags & KILN_REQUIRED) != 0)
            return true;
        for (size_t e = 0; e < edits->count; e++)
            if (edit_touches(&edits->edits[e], &index->parts[p]))
                return true;
    }
    for (uint32_t t = 0; t < index->test_count; t++)
        for (size_t e = 0; e < edits->count; e++)
            if (edit_touches(&edits->edits[e], &(struct dict_part){.field = index->tests[t].field}))
                return true;
    return false;
}

/* ---- one edit -------------------------------------------------------------------------------- */

/* A record in memory knows no dictionary, so the errors of its edits say "field 7" and have no
 * names in them.  Here each such number becomes the field's name, if it has one. */
static ftk_status
edit_apply(const struct dict *dict, struct kiln_record *record, const kiln_edit *edit)
{
    ftk_status rc = record_edit_apply(record, edit);
    struct ftk_error error;
    size_t size = 0;

    if (rc == FTK_OK)
        return rc;
    ftk_error_copy(&error, rc);
    for (const char *at = ftk_error_last()->text; *at != 0 && size < sizeof(error.text);) {
        char *to = error.text + size, *end = NULL;
        const char *name = strncmp(at, "field ", 6) == 0
                               ? dict_field_name(dict, (uint32_t)strtoul(at + 6, &end, 10))
                               : NULL;

        size +=
            (size_t)(name != NULL ? snprintf(to, sizeof(error.text) - size, "field '%.80s'", name)
                                  : snprintf(to, sizeof(error.text) - size, "%c", *at));
        at = name != NULL ? end : at + 1;
    }
    ftk_error_set(&error);
    return rc;
}

/* ---- pieces ---------------------------------------------------------------------------------- */

enum { ENTRY_BYTES_MIN = 5 }; /* of a directory: four numbers and one run */

struct piece {
    struct record_part part;    /* number 0: the patch has made it */
    struct kiln_record *record; /* NULL: not read */
    uint32_t bytes;             /* as it is stored, once it is read */
    bool changed;
};

/* A part to be put, or with no bytes to be deleted. */
struct part_write {
    uint64_t number;
    kiln_slice bytes;
};

struct patch {
    struct records_txn *state;
    const struct dict_container *container;
    uint64_t id;
    struct records_edits edits;
    struct ftk_buffer pieces; /* of struct piece */
    struct ftk_buffer writes; /* of struct part_write */
    uint64_t number_last;     /* the highest of a part */
    bool head_changed;
};

static size_t
pieces_count(const struct patch *patch)
{
    return patch->pieces.size / sizeof(struct piece);
}

static struct piece *
piece_at(const struct patch *patch, size_t at)
{
    FTK_ASSERT(at < pieces_count(patch));
    return (struct piece *)(void *)patch->pieces.bytes + at;
}

static ftk_status
pieces_list(struct patch *patch, struct ftk_span directory)
{
    size_t count_max = directory.size / ENTRY_BYTES_MIN + 1;
    struct piece *piece = (void *)ftk_buffer_reserve(&patch->pieces, count_max * sizeof(*piece));
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&patch->pieces));
    for (; directory.size > 0; piece++) {
        FTK_TRY(records_part_next(patch->container, patch->id, &directory, &piece->part));
        if (patch->number_last < piece->part.number)
            patch->number_last = piece->part.number;
        piece->record = NULL;
        piece->changed = false;
        patch->pieces.size += sizeof(*piece);
    }
out:
    return rc;
}

static ftk_status
piece_read(struct patch *patch, struct piece *piece)
{
    size_t bytes = 0;
    ftk_status rc;

    if (piece->record != NULL)
        return FTK_OK;
    FTK_TRY(kiln_record_new(&piece->record));
    FTK_TRY(records_part_read(patch->state, patch->container, patch->id, &piece->part,
                              piece->record, &bytes));
    FTK_TRY(records_body_decode(patch->state, patch->container, patch->id,
                                (kiln_slice){piece->record->body, bytes}, piece->record));
    piece->bytes = (uint32_t)bytes;
out:
    return rc;
}

/* An empty one, before the one that is at this place. */
static ftk_status
piece_insert(struct patch *patch, size_t at)
{
    struct piece piece = {.record = NULL};
    size_t behind = pieces_count(patch) - at;
    ftk_status rc;

    ftk_buffer_add(&patch->pieces, &piece, sizeof(piece));
    FTK_TRY(ftk_buffer_status(&patch->pieces));
    memmove(piece_at(patch, at) + 1, piece_at(patch, at), behind * sizeof(piece));
    *piece_at(patch, at) = piece;
    rc = kiln_record_new(&piece_at(patch, at)->record);
out:
    return rc;
}

static uint32_t
piece_occurrences(const struct piece *piece, kiln_field field)
{
    return piece->record != NULL ? record_occurrences(piece->record, field)
                                 : record_part_occurrences(&piece->part, field);
}

/* Is it one large item, which is not to be read and written for a neighbour? */
static bool
piece_is_large(const struct patch *patch, const struct piece *piece)
{
    return !piece->changed && (size_t)piece->part.units * RECORD_PART_UNIT >
                                  RECORD_PART_PAGES_MAX * extension_page_bytes(patch->state->txn);
}

/* All that were read, as one record, and its values for the indexes. */
static ftk_status
pieces_scan(const struct patch *patch, struct kiln_record *view, struct index_scan *scan)
{
    const struct dict *dict = patch->state->dict;
    ftk_status rc = FTK_OK;

    kiln_record_clear(view);
    for (size_t at = 0; at < pieces_count(patch); at++) {
        const struct kiln_record *record = piece_at(patch, at)->record;
        if (record != NULL)
            FTK_TRY(record_append_range(view, record, 0, record->item_count));
    }
    rc = index_scan_values(scan, dict, dict_plan_of(dict, patch->container), view);
out:
    return rc;
}

static ftk_status
index_pieces_read(struct patch *patch, const struct dict_index *index)
{
    ftk_status rc = FTK_OK;

    for (size_t at = 0; at < pieces_count(patch); at++) {
        struct piece *piece = piece_at(patch, at);
        for (uint32_t p = 0; p < index->part_count && piece->record == NULL; p++)
            if (piece_occurrences(piece, part_step(&index->parts[p], 0)) > 0)
                FTK_TRY(piece_read(patch, piece));
        for (uint32_t t = 0; t < index->test_count && piece->record == NULL; t++)
            if (piece_occurrences(piece, index->tests[t].field) > 0)
                FTK_TRY(piece_read(patch, piece));
    }
out:
    return rc;
}

/* ---- edits ----------------------------------------------------------------------------------- */

/* Make the edit in one piece, where its first step means this occurrence. */
static ftk_status
piece_edit(struct patch *patch, size_t at, const kiln_edit *edit, uint32_t nth)
{
    struct piece *piece = piece_at(patch, at);
    kiln_step path[KILN_RECORD_DEPTH_MAX + 1];
    kiln_edit local = *edit;
    ftk_status rc;

    if (edit->path_count > 0) {
        local.path = memcpy(path, edit->path, edit->path_count * sizeof(*path));
        path[0].nth = nth;
    }
    FTK_TRY(piece_read(patch, piece));
    FTK_TRY(edit_apply(patch->state->dict, piece->record, &local));
    piece->changed = true;
out:
    return rc;
}

/* The edit appends to the record, or fails as it would in the whole of it. */
static ftk_status
tail_edit(struct patch *patch, const kiln_edit *edit, bool just_behind)
{
    size_t at = pieces_count(patch) - 1;
    uint32_t nth = 0;
    ftk_status rc = FTK_OK;

    if (piece_is_large(patch, piece_at(patch, at)))
        FTK_TRY(piece_insert(patch, ++at));
    FTK_TRY(piece_read(patch, piece_at(patch, at)));
    if (edit->path_count > 0)
        nth = piece_occurrences(piece_at(patch, at), edit->path[0].field) + !just_behind;
    rc = piece_edit(patch, at, edit, nth);
out:
    return rc;
}

/* A set or a removal of all occurrences of a top-level field. */
static ftk_status
every_edit(struct patch *patch, const kiln_edit *edit)
{
    const kiln_edit removal = {.kind = KILN_EDIT_REMOVE, .path = edit->path, .path_count = 1};
    bool met = false;
    ftk_status rc = FTK_OK;

    for (size_t at = 0; at < pieces_count(patch); at++) {
        if (piece_occurrences(piece_at(patch, at), edit->path[0].field) == 0)
            continue;
        FTK_TRY(piece_edit(patch, at, met ? &removal : edit, KILN_EVERY));
        met = true;
    }
    if (!met && edit->kind == KILN_EDIT_SET)
        rc = tail_edit(patch, edit, true);
out:
    return rc;
}

/* Values before a large item go to the end of the piece before it, or to one of their own. */
static ftk_status
insert_before(struct patch *patch, size_t at, const kiln_edit *edit)
{
    kiln_edit append = *edit;
    ftk_status rc = FTK_OK;

    append.kind = KILN_EDIT_APPEND;
    append.path_count = 0;
    if (at == 0 || piece_is_large(patch, piece_at(patch, at - 1)))
        FTK_TRY(piece_insert(patch, at++));
    rc = piece_edit(patch, at - 1, &append, 0);
out:
    return rc;
}

static ftk_status
pieces_edit(struct patch *patch, const kiln_edit *edit)
{
    size_t found = SIZE_MAX;
    uint64_t met = 0, before = 0; /* occurrences up to the piece found, with it and without */
    uint32_t nth;

    if (edit->path_count == 0)
        return tail_edit(patch, edit, true);
    nth = edit->path[0].nth;
    if (nth == KILN_EVERY)
        return every_edit(patch, edit);
    if (record_field_is_dropped(&patch->state->dict->types, edit->path[0].field))
        return tail_edit(patch, edit, nth == 0 || nth == KILN_LAST); /* the directory may list it */
    for (size_t at = 0; at < pieces_count(patch) && met <= nth; at++) {
        uint32_t count = piece_occurrences(piece_at(patch, at), edit->path[0].field);
        if (count > 0) {
            found = at;
            before = met;
            met += count;
        }
    }
    if (nth == KILN_LAST ? met == 0 : met <= nth)
        return tail_edit(patch, edit, nth == KILN_LAST || met == nth);
    if (edit->kind == KILN_EDIT_INSERT && edit->path_count == 1 &&
        piece_is_large(patch, piece_at(patch, found)))
        return insert_before(patch, found, edit);
    return piece_edit(patch, found, edit, nth == KILN_LAST ? nth : (uint32_t)(nth - before));
}

/* ---- writing --------------------------------------------------------------------------------- */

/* The parts that a changed piece becomes: entries for the head, and bytes to be written. */
static ftk_status
piece_cut(struct patch *patch, const struct piece *piece, bool last)
{
    const struct kiln_record *record = piece->record;
    size_t page_bytes = extension_page_bytes(patch->state->txn), spare = RECORD_PART_SPARE_MIN;
    struct part_write write = {piece->part.number, {NULL, 0}};
    ftk_status rc = FTK_OK;

    if (record->item_count == 0 && write.number != 0)
        ftk_buffer_add(&patch->writes, &write, sizeof(write));
    /* One in the middle that has to be cut will grow again; the last one grows at its end. */
    if (record->item_count > 0 &&
        record_part_end(record, 0, page_bytes, spare) < record->item_count)
        spare = last ? RECORD_PART_SPARE_FIRST : page_bytes / 3;
    for (uint32_t first = 0, end; first < record->item_count; first = end, write.number = 0) {
        end = record_part_end(record, first, page_bytes, spare);
        if (write.number == 0)
            write.number = ++patch->number_last;
        write.bytes = record_range_bytes(record, first, end);
        ftk_buffer_add(&patch->writes, &write, sizeof(write));
        FTK_TRY(record_part_put(&patch->state->value, write.number, record, first, end));
    }
out:
    return rc;
}

/* The record must stay one that can be read.  Of parts that do not change only the units are
 * known, so a record near the limit may be refused what would just fit. */
static ftk_status
limits_check(const struct patch *patch)
{
    uint64_t bytes = 0, items = 0;
    int64_t growth = 0;

    for (size_t at = 0; at < pieces_count(patch); at++) {
        const struct piece *piece = piece_at(patch, at);
        if (piece->changed) {
            growth += (int64_t)piece->record->body_bytes - piece->bytes;
            bytes += piece->record->body_bytes;
            items += piece->record->item_count;
        } else {
            bytes += (uint64_t)piece->part.units * RECORD_PART_UNIT;
            items += piece->part.items;
        }
    }
    if (items > RECORD_ITEMS_MAX || (growth > 0 && bytes > RECORD_BYTES_MAX))
        return FTK_FAIL(FTK_TOOBIG, "record %llu would have more than %u bytes or %u fields",
                        (unsigned long long)patch->id, RECORD_BYTES_MAX, RECORD_ITEMS_MAX);
    return FTK_OK;
}

/* The new head into state->value, and the list of writes. */
static ftk_status
head_build(struct patch *patch, struct ftk_span directory, uint64_t version)
{
    struct ftk_buffer *head = &patch->state->value;
    struct ftk_span kept = {directory.bytes, 0}; /* entries in a row that stay as they are */
    size_t count = pieces_count(patch), marks_bytes;
    ftk_status rc;

    FTK_TRY(limits_check(patch));
    record_marks_begin(head, records_marks_of(patch->container, patch->id, version, true));
    marks_bytes = head->size;
    for (size_t at = 0; at < count; at++) {
        const struct piece *piece = piece_at(patch, at);
        if (!piece->changed) {
            kept.size += piece->part.entry.size;
            continue;
        }
        ftk_buffer_add(head, kept.bytes, kept.size);
        kept = (struct ftk_span){kept.bytes + kept.size + piece->part.entry.size, 0};
        FTK_TRY(piece_cut(patch, piece, at == count - 1));
    }
    ftk_buffer_add(head, kept.bytes, kept.size);
    FTK_ASSERT(kept.bytes + kept.size == directory.bytes + directory.size);
    FTK_TRY(ftk_buffer_status(head));
    FTK_TRY(ftk_buffer_status(&patch->writes));
    patch->head_changed = version != 0 || head->size - marks_bytes != directory.size ||
                          memcmp(head->bytes + marks_bytes, directory.bytes, directory.size) != 0;
    if (head->size == marks_bytes) /* nothing is left, and that is stored whole */
        record_marks_begin(head, records_marks_of(patch->container, patch->id, version, false));
out:
    return rc;
}

static ftk_status
writes_make(kiln_txn *txn, void *context)
{
    const struct patch *patch = context;
    const struct part_write *writes = (const void *)patch->writes.bytes;
    const struct ftk_buffer *head = &patch->state->value;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(patch->state->txn == txn);
    for (size_t i = 0; i < patch->writes.size / sizeof(*writes); i++)
        FTK_TRY(records_part_write(patch->state, patch->container, patch->id, writes[i].number,
                                   writes[i].bytes));
    if (patch->head_changed)
        rc = records_value_write(patch->state, patch->container, patch->id,
                                 (kiln_slice){head->bytes, head->size}, KILN_PUT_UPDATE);
out:
    return rc;
}

/* Read the pieces that have a top-level field of the changed piece, unless the list of columns
 * already says that it repeats.  So a new repetition shows among the pieces that were read. */
static ftk_status
namesakes_read(struct patch *patch, const struct kiln_record *changed)
{
    const struct column_list *list = patch->container->columns;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; list != NULL && i < changed->item_count; i++) {
        const kiln_field field = changed->items[i].field;

        if (field == 0 || changed->items[i].depth > 0 ||
            (list->paths[column_list_find(list, 0, field)].flags & KILN_COLUMN_REPEATED) != 0)
            continue;
        for (size_t at = 0; at < pieces_count(patch); at++) {
            struct piece *piece = piece_at(patch, at);

            if (piece->record == NULL && piece_occurrences(piece, field) > 0)
                FTK_TRY(piece_read(patch, piece));
        }
    }
out:
    return rc;
}

/* Steps 1 to 3. */
static ftk_status
pieces_change(struct patch *patch, struct kiln_record *view_old)
{
    struct records_txn *state = patch->state;
    const struct index_plan *plan = dict_plan_of(state->dict, patch->container);
    ftk_status rc = FTK_OK;

    for (uint32_t u = 0; u < plan->use_count; u++)
        if (records_edits_touch(&patch->edits, plan->uses[u].index))
            FTK_TRY(index_pieces_read(patch, plan->uses[u].index));
    FTK_TRY(pieces_scan(patch, view_old, &state->scan_old));
    for (size_t e = 0; e < patch->edits.count; e++)
        FTK_TRY(pieces_edit(patch, &patch->edits.edits[e]));
    for (size_t at = 0; at < pieces_count(patch); at++)
        if (piece_at(patch, at)->changed)
            FTK_TRY(namesakes_read(patch, piece_at(patch, at)->record));
    FTK_TRY(pieces_scan(patch, &state->record_new, &state->scan));
    for (uint32_t u = 0; u < plan->use_count; u++)
        if (records_edits_touch(&patch->edits, plan->uses[u].index))
            FTK_TRY(index_required_check(&state->scan, state->dict, &plan->uses[u]));
    rc = records_columns_cover(state, patch->container, patch->id, &state->record_new);
out:
    return rc;
}

/* state->record_old has the head. */
static ftk_status
parts_patch(struct patch *patch, uint64_t version)
{
    struct records_txn *state = patch->state;
    struct ftk_span directory = record_directory(&state->record_old);
    struct kiln_record view_old;
    ftk_status rc;

    record_init(&view_old);
    FTK_TRY(pieces_list(patch, directory));
    FTK_TRY(pieces_change(patch, &view_old));
    FTK_TRY(head_build(patch, directory, version));
    rc = records_indexes_begin(state, patch->container, patch->id, &patch->edits);
    if (rc == FTK_OK && patch->writes.size / sizeof(struct part_write) + patch->head_changed > 1)
        rc = records_statement(state, writes_make, patch);
    else if (rc == FTK_OK)
        rc = writes_make(state->txn, patch);
    rc = records_indexes_end(state, patch->container, rc);
out:
    for (size_t at = 0; at < pieces_count(patch); at++)
        kiln_record_free(piece_at(patch, at)->record);
    ftk_buffer_release(&patch->pieces);
    ftk_buffer_release(&patch->writes);
    record_release(&view_old);
    return rc;
}

/* Does the edit's path or one of its values have the field at this depth? */
static bool
edit_names(const kiln_edit *edit, kiln_field field, uint32_t depth)
{
    const uint32_t steps = edit->path_count - (edit->kind == KILN_EDIT_INSERT);

    if (depth < steps)
        return edit->path[depth].field == field;
    if (edit->kind != KILN_EDIT_APPEND && edit->kind != KILN_EDIT_INSERT)
        return false;
    return depth == steps && values_have(edit, field);
}

/* Give the stale members that the edit names to their successors, so that it applies to them.
 * Others stay stale, because they would turn the successor's column into an array. */
static void
marks_bind(const struct patch *patch, const kiln_edit *edit, struct kiln_record *record)
{
    for (uint32_t first = 0, end; record->marked && first < record->item_count; first = end) {
        const kiln_field field =
            records_marks_successor(patch->state->dict, patch->container->number, record, first);

        end = record_marks_end(record, first);
        if (field == 0 || !edit_names(edit, field, record->items[first].depth))
            continue;
        for (uint32_t i = first; i < end; i++)
            ftk_put_le32(record->body + record->items[i].offset + 1, field);
    }
}

/* state->record_old has the record, or its head. */
static ftk_status
whole_patch(const struct patch *patch, uint64_t version)
{
    struct records_txn *state = patch->state;
    ftk_status rc;

    if (state->record_old.stored.in_parts)
        FTK_TRY(records_parts_read(state, patch->container, patch->id, &state->record_old));
    FTK_TRY(kiln_record_copy(&state->record_new, &state->record_old));
    for (size_t e = 0; e < patch->edits.count; e++) {
        marks_bind(patch, &patch->edits.edits[e], &state->record_new);
        FTK_TRY(edit_apply(state->dict, &state->record_new, &patch->edits.edits[e]));
    }
    rc = records_replace(state, patch->container, patch->id, &state->record_new, version);
out:
    return rc;
}

/* May the edits bring marks, or values that need a box?  Pieces cannot take these. */
static bool
edits_are_unusual(const struct patch *patch)
{
    const struct record_types *types = &patch->state->dict->types;
    bool unusual = false;

    for (const kiln_edit *edit = patch->edits.edits; edit < patch->edits.edits + patch->edits.count;
         edit++) {
        const struct kiln_record *record = edit->record;

        for (size_t i = 0; i < edit->item_count; i++) {
            const kiln_item *given = &edit->items[i];
            struct record_item item = {.field = given->field, .type = (uint8_t)given->type};

            if (item.field == 0 && edit->path_count > 0)
                item.field = edit->path[edit->path_count - 1].field;
            unusual |= item.type == KILN_MARK || item.field >= types->count ||
                       !record_item_is_storable(types, &item);
        }
        for (uint32_t i = 0; record != NULL && i < record->item_count; i++)
            unusual |= record->items[i].field == 0 || record->items[i].field >= types->count ||
                       !record_item_is_storable(types, &record->items[i]);
    }
    return unusual;
}

/* The change feed and most rules of a table need the whole record. */
static bool
parts_suffice(const struct patch *patch)
{
    struct records_txn *state = patch->state;

    if (edits_are_unusual(patch) || records_feeds(state, patch->container))
        return false;
    return records_computed_check(state, patch->container->number) == FTK_OK &&
           records_admit_edits(state, patch->container, patch->edits.edits, patch->edits.count);
}

/* ---- the call -------------------------------------------------------------------------------- */

static size_t
data_bytes(const kiln_item *item)
{
    return record_type_has_data(item->type) && item->data.data != NULL ? item->data.size : 0;
}

/* Values that the transaction has lent are copied, with their items and edits, before it is asked
 * for anything.  owner: *memory_out is the caller's. */
static ftk_status
lent_copy(const kiln_txn *txn, struct records_edits *edits, void **memory_out)
{
    size_t item_count = 0, bytes = 0;
    kiln_edit *edit;
    kiln_item *item;
    uint8_t *data;
    ftk_status rc;

    for (size_t e = 0; e < edits->count; e++) {
        const kiln_edit *given = &edits->edits[e];
        item_count += given->item_count;
        for (size_t i = 0; i < given->item_count; i++)
            if (data_bytes(&given->items[i]) > 0 && extension_lends(txn, given->items[i].data.data))
                bytes += given->items[i].data.size;
    }
    if (bytes == 0)
        return FTK_OK;
    FTK_TRY(
        ftk_alloc(edits->count * sizeof(*edit) + item_count * sizeof(*item) + bytes, memory_out));
    edit = memcpy(*memory_out, edits->edits, edits->count * sizeof(*edit));
    item = (kiln_item *)(void *)(edit + edits->count);
    data = (uint8_t *)(item + item_count);
    for (edits->edits = edit; edit < edits->edits + edits->count; edit++) {
        const kiln_item *given = edit->items;
        edit->items = item;
        for (size_t i = 0; i < edit->item_count; i++, item++) {
            *item = given[i];
            if (data_bytes(item) == 0 || !extension_lends(txn, item->data.data))
                continue;
            item->data.data = memcpy(data, item->data.data, item->data.size);
            data += item->data.size;
        }
    }
out:
    return rc;
}

/* The edits add only fields that the container sees. */
static ftk_status
edits_scope_check(const struct patch *patch)
{
    const struct dict *dict = patch->state->dict;
    uint32_t container = patch->container->number;
    ftk_status rc = FTK_OK;

    for (size_t e = 0; e < patch->edits.count && dict->local_count > 0; e++) {
        const kiln_edit *edit = &patch->edits.edits[e];

        for (uint32_t i = 0; i < edit->path_count; i++)
            FTK_TRY(dict_field_scope_check(dict, container, edit->path[i].field));
        for (size_t i = 0; i < edit->item_count; i++)
            FTK_TRY(dict_field_scope_check(dict, container, edit->items[i].field));
        if (edit->record != NULL)
            FTK_TRY(dict_record_scope_check(dict, container, edit->record));
    }
out:
    return rc;
}

/* Each attempt has its own copy of the patch. */
static ftk_status
patch_run(struct records_txn *state, const struct dict_container *container,
          const struct records_attempt *attempt)
{
    struct patch patch = *(const struct patch *)attempt->context;
    const struct record_stored *old = &state->record_old.stored;
    uint64_t version;
    ftk_status rc;

    patch.container = container;
    FTK_TRY(edits_scope_check(&patch));
    FTK_TRY(records_old_read(patch.state, patch.container, patch.id, *attempt->version_inout));
    version = old->version;
    if (patch.edits.count > 0) {
        FTK_TRY(records_version_next(patch.container, old->version, &version));
        FTK_TRY(old->in_parts && parts_suffice(&patch) ? parts_patch(&patch, version)
                                                       : whole_patch(&patch, version));
    }
    *attempt->version_inout = version;
out:
    return rc;
}

kiln_status
kiln_record_patch(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_edit *edits,
                  size_t count, uint64_t *version_inout)
{
    struct patch patch = {.id = id, .edits = {edits, count}};
    uint64_t version = version_inout != NULL ? *version_inout : 0;
    void *copies = NULL;
    ftk_status rc;

    FTK_TRY(record_edits_check(edits, count));
    if (txn != NULL)
        FTK_TRY(lent_copy(txn, &patch.edits, &copies));
    FTK_TRY(records_enter_write(txn, &patch.state));
    rc = records_attempt(
        patch.state, container,
        (struct records_attempt){patch_run, .version_inout = &version, .context = &patch});
    if (rc == FTK_OK && version_inout != NULL)
        *version_inout = version;
out:
    ftk_free(copies);
    return extension_change_answer(txn, rc);
}
