/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/index_cursor.c -- entries of a range of an index, one by one, in both
 * directions. Invariants: index_cursor.h.
 *
 * A key holds all values of its parts, except texts longer than the index's text_limit: of these
 * the record is read, for the values returned and for the comparison with the range.
 */
#include "engine/records/search/index_cursor.h"

#include "engine/records/codec/keycode.h"
#include "engine/records/search/records_search.h"
#include "ftk/mem.h"

/* A cursor that has passed so many bytes of keys in a row, some leaves, is a scan: it reads ahead,
 * and spares the cache.  So is one that sets out over a whole index. */
enum { SCAN_BYTES = 16 << 10 };

/* ---- open, aim, close ------------------------------------------------------------------------ */

ftk_status
index_cursor_resolve(kiln_index_cursor **cursor_inout)
{
    if (*cursor_inout == NULL)
        return FTK_FAIL(FTK_INVALID, "cursor is NULL");
    *cursor_inout = extension_cursor_owner((kiln_cursor *)*cursor_inout);
    if (*cursor_inout == NULL)
        return FTK_ANSWER(FTK_STATE, "the cursor's transaction has ended");
    return FTK_OK;
}

static void
ahead_forget(kiln_index_cursor *cursor)
{
    cursor->ahead = (struct index_ahead){.scout = cursor->ahead.scout};
}

void
index_cursor_place(kiln_index_cursor *cursor, enum place_side side, const void *key,
                   size_t key_size)
{
    FTK_ASSERT(side != PLACE_NONE || key_size == 0);
    cursor->place.side = side;
    index_key_set(&cursor->place.key, key, key_size);
    cursor->in_step = false;
    ahead_forget(cursor);
}

static struct index_range *
range_spare(kiln_index_cursor *cursor)
{
    return &cursor->ranges[cursor->range == &cursor->ranges[0]];
}

/* Make the spare range.  It is to be released whatever the status. */
static ftk_status
spare_make(kiln_index_cursor *cursor, const kiln_index_range *asked,
           const struct dict_index **index_out)
{
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(index_range_copy(range_spare(cursor), asked));
    FTK_TRY(index_enter(cursor->txn, cursor->index, &state, index_out));
    rc = index_range_bind(range_spare(cursor), *index_out);
out:
    return rc;
}

static ftk_status
aim(kiln_index_cursor *cursor, const kiln_index_range *asked, const struct dict_index **index_out)
{
    ftk_status rc = spare_make(cursor, asked, index_out);

    if (rc == FTK_OK) {
        cursor->range = range_spare(cursor);
        index_cursor_place(cursor, PLACE_NONE, "", 0);
    }
    index_range_release(range_spare(cursor));
    return rc;
}

static void
cursor_free(void *owner)
{
    kiln_index_cursor *cursor = owner;

    kiln_cursor_close(cursor->ahead.scout);
    index_whole_release(&cursor->whole);
    index_texts_free(cursor->texts);
    index_range_release(&cursor->ranges[0]);
    index_range_release(&cursor->ranges[1]);
    ftk_free(cursor);
}

ftk_status
index_cursor_open(kiln_txn *txn, kiln_index index, const kiln_index_range *range,
                  kiln_index_cursor **cursor_out)
{
    kiln_index_cursor *cursor = NULL;
    const struct dict_index *found;
    ftk_status rc;

    *cursor_out = NULL;
    FTK_TRY(ftk_alloc(sizeof(*cursor), (void **)&cursor));
    memset(cursor, 0, offsetof(kiln_index_cursor, place)); /* the rest is large, and set by aim */
    cursor->ranges[0].text_long = cursor->ranges[1].text_long = NULL;
    cursor->txn = txn;
    cursor->index = index;
    FTK_TRY(aim(cursor, range, &found));
    cursor->any_parts = dict_index_any_parts(found);
    FTK_TRY(kiln_cursor_open(txn, found->coll, 0, &cursor->below));
    extension_cursor_own(cursor->below, cursor, cursor_free);
    *cursor_out = cursor;
out:
    if (rc != FTK_OK && cursor != NULL)
        cursor_free(cursor);
    return rc;
}

kiln_status
kiln_index_cursor_open_range(kiln_txn *txn, kiln_index index, const kiln_index_range *range,
                             kiln_index_cursor **cursor_out)
{
    kiln_index_cursor *cursor;
    ftk_status rc;

    if (cursor_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "cursor_out is NULL"));
    rc = index_cursor_open(txn, index, range, &cursor);
    *cursor_out = rc == FTK_OK ? (kiln_index_cursor *)cursor->below : NULL;
    return extension_answer(txn, rc);
}

kiln_status
kiln_index_cursor_open(kiln_txn *txn, kiln_index index, const kiln_item *values,
                       uint32_t value_count, kiln_index_cursor **cursor_out)
{
    kiln_index_range range = {.size = sizeof(range), .equal = values, .equal_count = value_count};

    return kiln_index_cursor_open_range(txn, index, &range, cursor_out);
}

kiln_status
kiln_index_cursor_aim(kiln_index_cursor *cursor, const kiln_index_range *range)
{
    const struct dict_index *index;
    ftk_status rc = index_cursor_resolve(&cursor);

    return rc != FTK_OK ? rc : extension_answer(cursor->txn, aim(cursor, range, &index));
}

kiln_status
kiln_index_cursor_seek(kiln_index_cursor *cursor, const kiln_item *values, uint32_t value_count,
                       uint32_t flags)
{
    kiln_index_range range = {.size = sizeof(range), .equal = values, .equal_count = value_count};
    const struct dict_index *index;
    const struct index_span *span;
    const kiln_key *key;
    ftk_status rc = index_cursor_resolve(&cursor);

    if (rc != FTK_OK)
        return rc;
    FTK_TRY(place_flags_check(flags));
    FTK_TRY(spare_make(cursor, &range, &index));
    span = &range_spare(cursor)->span;
    key = flags == KILN_SEEK_BEHIND ? &span->end : &span->start;
    index_cursor_place(cursor, PLACE_BEFORE, key->data, key->size);
out:
    index_range_release(range_spare(cursor));
    return extension_answer(cursor->txn, rc);
}

void
kiln_index_cursor_close(kiln_index_cursor *cursor)
{
    kiln_cursor_close((kiln_cursor *)cursor);
}

void
index_cursor_close(kiln_index_cursor *cursor)
{
    if (cursor != NULL)
        kiln_cursor_close(cursor->below);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static inline void
scans_set(kiln_index_cursor *cursor, bool scans)
{
    if (FTK_UNLIKELY(cursor->scans != scans))
        extension_cursor_scans(cursor->below, scans);
    cursor->scans = scans;
}

/* Has a cursor at this key yet to come to the span? */
static bool
key_is_short_of(const struct index_span *span, const kiln_key *key, bool backward)
{
    return backward ? index_key_compare(key, &span->end) >= 0
                    : index_key_compare(key, &span->start) < 0;
}

/* True if cursor->few has all keys of the span. */
static bool
few_find(kiln_index_cursor *cursor, const struct index_move *move)
{
    const struct index_span *span = &cursor->range->span;

    cursor->few_snapshot = 0;
    if (cursor->range->asked.equal_count == 0)
        return false;
    if (cursor->range->cut) /* the whole text may differ, and the move then steps past its key */
        return false;
    if (!extension_cursor_few(cursor->below, move->index->coll,
                              (kiln_slice){span->start.data, span->start.size},
                              (kiln_slice){span->end.data, span->end.size}, &cursor->few))
        return false;
    cursor->few_snapshot = kiln_txn_id(cursor->txn);
    return true;
}

static bool
few_is_current(const kiln_index_cursor *cursor)
{
    return cursor->few_snapshot != 0 && cursor->few_snapshot == kiln_txn_id(cursor->txn);
}

/* A move from this side of `from` reaches the key. */
static bool
key_is_ahead(kiln_slice key, const kiln_key *from, enum place_side side, bool backward)
{
    const int order = ftk_bytes_compare(key.data, key.size, from->data, from->size);

    if (order == 0)
        return place_has_ahead(side, backward);
    return (order < 0) == backward;
}

/* In the move's direction, to the nearest key beyond the place and not before the range. */
static ftk_status
key_search(kiln_index_cursor *cursor, const struct index_move *move, kiln_slice *key_out)
{
    const struct index_span *span = &cursor->range->span;
    const kiln_key *from = &cursor->place.key;
    bool whole_index = span->start.size == 0 && span->end.size == KILN_KEY_MAX;
    enum place_side side = move->from_end ? PLACE_NONE : cursor->place.side;
    ftk_status rc;

    cursor->passed_bytes = 0;
    scans_set(cursor, side == PLACE_NONE && whole_index);
    if (side == PLACE_NONE || key_is_short_of(span, from, move->backward)) {
        from = move->backward ? &span->end : &span->start;
        side = PLACE_BEFORE;
    }
    if (few_find(cursor, move)) {
        do
            rc = extension_few_step(cursor->below, &cursor->few, move->backward, key_out);
        while (rc == FTK_OK && !key_is_ahead(*key_out, from, side, move->backward));
        return rc;
    }
    FTK_TRY(move->backward ? kiln_cursor_seek_before(cursor->below, from->data, from->size)
                           : kiln_cursor_seek(cursor->below, from->data, from->size));
    FTK_TRY(kiln_cursor_item(cursor->below, key_out, NULL));
    if (!place_has_ahead(side, move->backward) &&
        ftk_bytes_compare(key_out->data, key_out->size, from->data, from->size) == 0)
        rc = extension_cursor_step(cursor->below, move->backward, key_out);
out:
    return rc;
}

/* The key has just been put together from pieces, and the wide loads of memcmp would wait until
 * these are stored.  Loads of single bytes do not, and the first few mostly decide. */
static inline bool
key_is_below(kiln_slice key, const kiln_key *bound)
{
    const uint8_t *bytes = key.data;
    size_t both = key.size < bound->size ? key.size : bound->size;

    for (size_t i = 0; i < both && i < 8; i++) {
        if (bytes[i] != bound->data[i])
            return bytes[i] < bound->data[i];
    }
    return ftk_bytes_compare(key.data, key.size, bound->data, bound->size) < 0;
}

static inline bool
key_is_beyond(const struct index_span *span, kiln_slice key, bool backward)
{
    return backward ? key_is_below(key, &span->start) : !key_is_below(key, &span->end);
}

void
index_blank_span(const struct dict_index *index, struct index_span *span_out)
{
    uint8_t *to = span_out->start.data;

    for (uint32_t p = 0; p < index->part_count; p++)
        to = index_value_put(to, NULL, index, p, INDEX_NO_ITEM);
    span_out->start.size = (size_t)(to - span_out->start.data);
    index_key_set(&span_out->end, span_out->start.data, span_out->start.size);
    index_key_pass(&span_out->end);
}

/* If the key is that of a record which lacks all parts, move past all such keys. */
static ftk_status
blanks_skip(kiln_index_cursor *cursor, const struct index_move *move, kiln_slice *key_inout)
{
    struct index_span blank;
    ftk_status rc = FTK_OK;

    index_blank_span(move->index, &blank);
    if (key_is_below(*key_inout, &blank.start) || !key_is_below(*key_inout, &blank.end))
        return rc;
    cursor->few_snapshot = 0;
    FTK_TRY(move->backward
                ? kiln_cursor_seek_before(cursor->below, blank.start.data, blank.start.size)
                : kiln_cursor_seek(cursor->below, blank.end.data, blank.end.size));
    rc = kiln_cursor_item(cursor->below, key_inout, NULL);
out:
    return rc;
}

/* ---- entries --------------------------------------------------------------------------------- */

/* The whole values of the entry, from its record.  FTK_NOTFOUND: they are not in the range. */
static ftk_status
whole_read(kiln_index_cursor *cursor, struct index_move *move, kiln_slice key)
{
    const struct index_scan *scan = &cursor->whole.scan;
    const struct dict_index *index = move->index;
    kiln_item values[KILN_INDEX_PARTS_MAX];
    struct index_combination combination;
    bool more, met;
    ftk_status rc;

    rc = index_whole_read(&cursor->whole, move->state, index, move->container, move->id);
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    met = more = rc == FTK_OK && index_whole_first(&cursor->whole, index, key, &combination);
    for (; more; more = index_whole_next(&cursor->whole, index, key, &combination)) {
        for (uint32_t i = 0; i < index->part_count; i++) {
            values[i] = (kiln_item){.depth = index->parts[i].path_count};
            if (combination.items[i] != INDEX_NO_ITEM)
                record_item_value(scan->record, &scan->record->items[combination.items[i]],
                                  &values[i]);
            values[i].field = index->parts[i].field;
        }
        if (!index_range_has(cursor->range, index, values))
            continue;
        for (uint32_t i = 0; i < move->value_count; i++)
            move->values[i] = values[i];
        move->whole = true;
        return FTK_OK;
    }
    return met ? FTK_ANSWER(FTK_NOTFOUND, "no such entry")
               : FTK_FAIL(FTK_CORRUPT, "index '%s': record %llu has no such entry", index->name,
                          (unsigned long long)move->id);
}

/* The entry of a key of the span.  FTK_NOTFOUND: it is not in the range. */
static inline ftk_status
entry_read(kiln_index_cursor *cursor, struct index_move *move, kiln_slice key)
{
    const struct dict_index *index = move->index;
    const uint8_t *first = key.data, *from = first, *end = first + key.size;
    uint8_t *text = move->text;
    bool truncated = false;
    struct keycode_part part;
    ftk_status rc;

    if (FTK_UNLIKELY(key.size > KILN_KEY_MAX))
        return FTK_FAIL(FTK_CORRUPT, "index '%s': invalid key of %zu bytes", index->name, key.size);
    for (uint32_t i = 0; i < index->part_count; i++) {
        const struct dict_part *defined = &index->parts[i];
        from = keycode_part_get(from, end, (kiln_type)defined->type,
                                (defined->flags & KILN_DESCENDING) != 0, text, &part);
        if (FTK_UNLIKELY(from == NULL))
            return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->name);
        truncated |= part.truncated;
        if (i >= move->value_count)
            continue;
        move->values[i] = (kiln_item){.field = defined->field,
                                      .type = part.type,
                                      .depth = defined->path_count,
                                      .integer = part.integer,
                                      .real = part.real,
                                      .data = {part.text, part.text_bytes}};
        text += part.text_bytes; /* no more than the key has had so far */
    }
    move->text_bytes = (size_t)(text - move->text);
    move->whole = false;
    rc = index_suffix_get(index, from, end, &move->container, &move->id);
    if (FTK_UNLIKELY(truncated) && rc == FTK_OK)
        rc = whole_read(cursor, move, (kiln_slice){first, (size_t)(from - first)});
    for (uint32_t i = 0; FTK_UNLIKELY(index->transformed) && i < move->value_count; i++)
        if (text_has_sort_keys(index->parts[i].transform) && move->values[i].type == KILN_TEXT)
            move->values[i].type = KILN_BYTES;
    return rc;
}

ftk_status
index_cursor_move(kiln_index_cursor *cursor, struct index_move *move)
{
    const bool continues = cursor->in_step && !move->from_end;
    bool steps = continues && extension_cursor_placed(cursor->below);
    kiln_slice key;
    ftk_status rc;

    cursor->in_step = false;
    for (;; steps = true) {
        if (steps)
            rc = extension_cursor_step(cursor->below, move->backward, &key);
        else if (continues && few_is_current(cursor))
            rc = extension_few_step(cursor->below, &cursor->few, move->backward, &key);
        else
            rc = key_search(cursor, move, &key);
        if (rc == FTK_OK && move->index->total && key.size > 0 &&
            (uint8_t)(*(const uint8_t *)key.data + 1) <= 1) /* a missing part begins 00 or ff */
            rc = blanks_skip(cursor, move, &key);
        if (rc == FTK_OK && key_is_beyond(&cursor->range->span, key, move->backward))
            rc = FTK_ANSWER(FTK_NOTFOUND, "no further entry");
        if (rc != FTK_OK)
            break;
        cursor->passed_bytes += key.size;
        if (cursor->passed_bytes > SCAN_BYTES)
            scans_set(cursor, true);
        rc = entry_read(cursor, move, key);
        if (FTK_LIKELY(rc != FTK_NOTFOUND))
            break;
    }
    if (FTK_LIKELY(rc == FTK_OK)) {
        cursor->place.side = PLACE_AT;
        index_key_set(&cursor->place.key, key.data, key.size);
        cursor->in_step = true;
    } else if (cursor->any_parts != dict_index_any_parts(move->index)) { /* its entries are gone */
        rc = FTK_FAIL(FTK_STATE, "index '%.80s' was rebuilt for a widened field; open a new cursor",
                      move->index->name);
    } else if (rc == FTK_NOTFOUND && move->from_end) {
        index_cursor_place(cursor, PLACE_NONE, "", 0);
    } else if (rc == FTK_NOTFOUND) {
        cursor->place.side = place_at_end(cursor->place.side, move->backward);
    }
    return rc;
}

/* ---- one by one ------------------------------------------------------------------------------ */

/* The records of the next entries are wanted, as it seems. */
static ftk_status
look_ahead(kiln_index_cursor *cursor, const struct index_move *move)
{
    const struct index_span *span = &cursor->range->span;
    ftk_status rc;

    if (cursor->ahead.scout == NULL)
        FTK_TRY(kiln_cursor_open(cursor->txn, move->index->coll, 0, &cursor->ahead.scout));
    FTK_TRY(kiln_cursor_bounds(cursor->ahead.scout,
                               (kiln_slice){span->start.data, span->start.size},
                               (kiln_slice){span->end.data, span->end.size}));
    index_ahead_look(&cursor->ahead, move->state, move->index,
                     (kiln_slice){cursor->place.key.data, cursor->place.key.size}, move->backward);
out:
    return rc;
}

FTK_INLINE ftk_status
move_one(kiln_index_cursor *cursor, struct index_move *move)
{
    ftk_status rc;

    FTK_TRY(index_enter(cursor->txn, cursor->index, &move->state, &move->index));
    if (move->value_count > move->index->part_count)
        move->value_count = move->index->part_count;
    move->text = cursor->text;
    if (move->from_end)
        ahead_forget(cursor);
    else if (FTK_UNLIKELY(index_ahead_due(&cursor->ahead, move->state)))
        FTK_TRY(look_ahead(cursor, move));
    cursor->ahead.misses = extension_misses(cursor->txn); /* those of whole_read count, too */
    rc = index_cursor_move(cursor, move);
    if (FTK_LIKELY(rc == FTK_OK))
        cursor->ahead.given = move->id;
    else /* it has not come to the entry that the window has counted */
        ahead_forget(cursor);
out:
    return rc;
}

static inline struct index_move
move_of(enum place_move way, kiln_item *values_out, uint32_t value_max)
{
    uint32_t room = values_out == NULL                 ? 0
                    : value_max < KILN_INDEX_PARTS_MAX ? value_max
                                                       : KILN_INDEX_PARTS_MAX;

    return (struct index_move){.backward = way == PLACE_PREV || way == PLACE_LAST,
                               .from_end = way == PLACE_FIRST || way == PLACE_LAST,
                               .values = values_out,
                               .value_count = room};
}

static kiln_status
give(kiln_index_cursor *cursor, enum place_move way, uint64_t *id_out,
     kiln_container *container_out, kiln_item *values_out, uint32_t value_max)
{
    struct index_move move = move_of(way, values_out, value_max);
    const uint32_t room = move.value_count;
    ftk_status rc = index_cursor_resolve(&cursor);

    if (FTK_LIKELY(rc == FTK_OK))
        rc = extension_answer(cursor->txn, move_one(cursor, &move));
    if (id_out != NULL)
        *id_out = rc == FTK_OK ? move.id : 0;
    if (container_out != NULL)
        *container_out = rc == FTK_OK ? move.container : 0;
    for (uint32_t i = rc == FTK_OK ? move.value_count : 0; i < room; i++)
        values_out[i] = (kiln_item){0};
    return rc;
}

kiln_status
kiln_index_cursor_next(kiln_index_cursor *cursor, uint64_t *id_out, kiln_container *container_out,
                       kiln_item *values_out, uint32_t value_max)
{
    return give(cursor, PLACE_NEXT, id_out, container_out, values_out, value_max);
}

kiln_status
kiln_index_cursor_prev(kiln_index_cursor *cursor, uint64_t *id_out, kiln_container *container_out,
                       kiln_item *values_out, uint32_t value_max)
{
    return give(cursor, PLACE_PREV, id_out, container_out, values_out, value_max);
}

kiln_status
kiln_index_cursor_first(kiln_index_cursor *cursor, uint64_t *id_out, kiln_container *container_out,
                        kiln_item *values_out, uint32_t value_max)
{
    return give(cursor, PLACE_FIRST, id_out, container_out, values_out, value_max);
}

kiln_status
kiln_index_cursor_last(kiln_index_cursor *cursor, uint64_t *id_out, kiln_container *container_out,
                       kiln_item *values_out, uint32_t value_max)
{
    return give(cursor, PLACE_LAST, id_out, container_out, values_out, value_max);
}
