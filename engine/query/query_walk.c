/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_walk.c -- the entries of a range, in either direction. */
#include "engine/query/query_internal.h"
#include "engine/records/search/index_range.h"

enum { SCAN_STEPS = 512 }; /* entries in a row, after which the cursor reads ahead */

static struct query_span *
span_current(const struct query_walk *walk)
{
    uint32_t count = walk->range->span_count;

    FTK_DEBUG_ASSERT(walk->spans_done < count);
    return &walk->range->spans[walk->backward ? count - 1 - walk->spans_done : walk->spans_done];
}

ftk_status
query_walk_begin(struct kiln_query *query, struct query_walk *walk)
{
    struct query_index *index = walk->range->index;
    ftk_status rc = query_cursor_open(query, &index->cursor, index->index->coll);

    FTK_ASSERT(walk->range->spans != NULL);                        /* it was planned with values */
    FTK_ASSERT(index->used && index->flush_epoch == query->epoch); /* invariant 4 */
    index->cursor.stepping = rc == FTK_OK && walk->steps > 0 && index->cursor.stepping &&
                             extension_cursor_placed(index->cursor.handle);
    return rc;
}

/* True if index->few has all keys of the span. */
static bool
few_find(const struct query_range *range, const struct query_span *span)
{
    struct query_index *index = range->index;

    if (range->fixed == 0)
        return false;
    return extension_cursor_few(index->cursor.handle, index->index->coll,
                                (kiln_slice){span->start.bytes, span->start.size},
                                (kiln_slice){span->end.bytes, span->end.size}, &index->few);
}

/* To the first key of a span in the walk's direction, or to one beyond the span. */
static ftk_status
span_enter(struct query_walk *walk, kiln_cursor *cursor, const struct query_span *span,
           kiln_slice *key_out)
{
    struct query_index *index = walk->range->index;
    ftk_status rc;

    if (ftk_bytes_compare(span->start.bytes, span->start.size, span->end.bytes, span->end.size) >=
        0)
        return FTK_ANSWER(FTK_NOTFOUND, "the span is empty");
    walk->steps = 0;
    index->has_few = few_find(walk->range, span);
    if (index->has_few)
        return extension_few_step(cursor, &index->few, walk->backward, key_out);
    extension_cursor_scans(cursor, false);
    if (walk->backward)
        FTK_TRY(kiln_cursor_seek_before(cursor, span->end.bytes, span->end.size));
    else
        FTK_TRY(kiln_cursor_seek(cursor, span->start.bytes, span->start.size));
    FTK_TRY(kiln_cursor_item(cursor, key_out, NULL));
    if (walk->range->fixed > 0)
        extension_cursor_expect_few(cursor);
    if (walk->backward &&
        ftk_bytes_compare(key_out->data, key_out->size, span->end.bytes, span->end.size) == 0)
        rc = extension_cursor_step(cursor, true, key_out);
out:
    return rc;
}

/* Skip the parts that are not fixed, and read what follows them. */
static ftk_status
key_id(const struct query_range *range, const struct query_span *span, kiln_slice key,
       kiln_container *container_out, uint64_t *id_out)
{
    const struct dict_index *index = range->index->index;
    const uint8_t *at = key.data, *end = at + key.size;
    uint8_t text[KILN_KEY_MAX];
    struct keycode_part part;

    at = span->fixed_bytes < key.size ? at + span->fixed_bytes : NULL;
    for (uint32_t p = range->fixed; p < index->part_count && at != NULL; p++)
        at = keycode_part_get(at, end, (kiln_type)index->parts[p].type,
                              (index->parts[p].flags & KILN_DESCENDING) != 0, text, &part);
    if (at == NULL)
        return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->name);
    return index_suffix_get(index, at, end, container_out, id_out);
}

static bool
is_inside(const struct query_walk *walk, const struct query_span *span, kiln_slice key)
{
    if (walk->backward)
        return ftk_bytes_compare(key.data, key.size, span->start.bytes, span->start.size) >= 0;
    return ftk_bytes_compare(key.data, key.size, span->end.bytes, span->end.size) < 0;
}

ftk_status
query_walk_next(struct kiln_query *query, struct query_walk *walk, struct ftk_span *key_out,
                uint64_t *id_out)
{
    struct query_index *index = walk->range->index;
    struct query_cursor *cursor = &index->cursor;
    kiln_container container = 0;
    kiln_slice key = {0};
    ftk_status rc = FTK_OK;

    while (container != query->options.container) {
        const struct query_span *span;

        if (walk->spans_done + walk->spans_deferred == walk->range->span_count)
            FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further entry"));
        FTK_TRY(query_tick(query, 1));
        span = span_current(walk);
        if (!cursor->stepping)
            rc = span_enter(walk, cursor->handle, span, &key);
        else if (index->has_few)
            rc = extension_few_step(cursor->handle, &index->few, walk->backward, &key);
        else
            rc = extension_cursor_step(cursor->handle, walk->backward, &key);
        cursor->stepping = rc == FTK_OK && is_inside(walk, span, key);
        if (!cursor->stepping) {
            FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
            walk->spans_done++;
            continue;
        }
        if (FTK_UNLIKELY(++walk->steps == SCAN_STEPS))
            extension_cursor_scans(cursor->handle, true);
        query->stat.entries_read++;
        FTK_TRY(key_id(walk->range, span, key, &container, id_out));
    }
    *key_out = (struct ftk_span){key.data, key.size};
out:
    return rc;
}

ftk_status
query_walk_pause(struct kiln_query *query, struct query_walk *walk, struct ftk_span key)
{
    struct query_span *span = span_current(walk);
    ftk_status rc = FTK_OK;

    FTK_ASSERT(walk->range->index->cursor.stepping); /* invariant 5: `key` is its place */
    if (walk->edge == NULL)
        FTK_TRY(query_arena_alloc(&query->run, sizeof(*walk->edge), (void **)&walk->edge));
    index_key_set(walk->edge, key.bytes, key.size);
    if (!walk->backward)
        index_key_pass(walk->edge);
    *(walk->backward ? &span->end : &span->start) =
        (struct ftk_span){walk->edge->data, walk->edge->size};
out:
    return rc;
}
