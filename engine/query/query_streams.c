/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_streams.c -- id streams: ascending record ids, with a seek.
 *
 * A stream keeps ids, not a cursor position, so several streams can share the cursor of an index,
 * and writes between calls do not disturb them.
 */
#include <stdlib.h>

#include "engine/db/extension_run.h"
#include "engine/query/query_internal.h"
#include "ftk/mem.h"

enum { BLOCK_MIN = 4, BLOCK_FIRST = 32, BLOCK_MAX = 1024, RADIX_COUNT_MIN = 64 };

void
query_streams_release(struct query_plan *plan)
{
    for (; plan->loaded != NULL; plan->loaded = plan->loaded->next_loaded)
        ftk_buffer_release(&plan->loaded->memory);
    plan->set_bytes = 0;
}

static void
memory_register(struct kiln_query *query, struct query_stream *stream)
{
    FTK_ASSERT(stream->memory.capacity == 0 && stream->id == 0); /* it is opened once */
    stream->next_loaded = query->plan.loaded;
    query->plan.loaded = stream;
}

/* ---- ids in memory --------------------------------------------------------------------------- */

/* A galloping search, because most seeks go a short way.  False: all ids are lower. */
static inline bool
memory_seek(struct query_stream *stream, uint64_t id)
{
    const uint64_t *ids = stream->ids;
    size_t low = stream->at, high = low;

    FTK_DEBUG_ASSERT(id > stream->id && low <= stream->count);
    for (size_t step = 1; high < stream->count && ids[high] < id; step *= 2) {
        low = high + 1;
        high += step;
    }
    high = high < stream->count ? high : stream->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (ids[middle] < id)
            low = middle + 1;
        else
            high = middle;
    }
    stream->at = low;
    if (low < stream->count)
        stream->id = ids[stream->at++];
    return low < stream->count;
}

static ftk_status
list_open(struct kiln_query *query, struct query_stream *stream)
{
    (void)query;
    (void)stream;
    return FTK_OK;
}

static ftk_status
list_seek(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    (void)query;
    stream->ended = !memory_seek(stream, id);
    return FTK_OK;
}

/* ---- collected ids --------------------------------------------------------------------------- */

/* All streams together get half the budget, and a sort needs each id twice. */
static ftk_status
id_collect(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    query->plan.set_bytes += sizeof(id);
    if (query->plan.set_bytes > query->options.memory_bytes / 4)
        return FTK_ANSWER(FTK_TOOBIG, "the ids exceed the memory budget");
    if (stream->memory.capacity - stream->memory.size < sizeof(id) &&
        ftk_buffer_reserve(&stream->memory, sizeof(id)) == NULL)
        return ftk_buffer_status(&stream->memory);
    memcpy(stream->memory.bytes + stream->memory.size, &id, sizeof(id));
    stream->memory.size += sizeof(id);
    return FTK_OK;
}

/* A least-significant-digit radix sort over the bytes in which the ids differ. */
static ftk_status
ids_sort(uint64_t *ids, size_t count)
{
    uint64_t differing = 0, *spare = NULL, *from = ids, *to;
    ftk_status rc = FTK_OK;

    if (count < RADIX_COUNT_MIN) {
        qsort(ids, count, sizeof(*ids), ftk_u64_order);
        return rc;
    }
    FTK_TRY(ftk_alloc(count * sizeof(*ids), (void **)&spare));
    for (size_t i = 1; i < count; i++)
        differing |= ids[i] ^ ids[0];
    for (unsigned shift = 0; shift < 64; shift += 8) {
        size_t starts[257] = {0};
        if ((differing >> shift & 255) == 0)
            continue;
        for (size_t i = 0; i < count; i++)
            starts[(from[i] >> shift & 255) + 1]++;
        for (unsigned digit = 1; digit < 256; digit++)
            starts[digit] += starts[digit - 1];
        to = from == ids ? spare : ids;
        for (size_t i = 0; i < count; i++)
            to[starts[from[i] >> shift & 255]++] = from[i];
        from = to;
    }
    if (from != ids)
        memcpy(ids, from, count * sizeof(*ids));
    for (size_t i = 1; i < count; i++)
        FTK_DEBUG_ASSERT(ids[i - 1] <= ids[i]);
out:
    ftk_free(spare);
    return rc;
}

/* Duplicates may stay, because a seek always goes beyond the current id. */
static ftk_status
collection_end(struct query_stream *stream)
{
    uint64_t *ids = (uint64_t *)(void *)stream->memory.bytes;

    FTK_ASSERT(stream->memory.size % sizeof(*ids) == 0 && stream->at == 0);
    stream->ids = ids;
    stream->count = stream->memory.size / sizeof(*ids);
    return stream->count > 1 ? ids_sort(ids, stream->count) : FTK_OK;
}

static ftk_status
collected_open(struct kiln_query *query, struct query_stream *stream)
{
    struct query_walk walk = {.range = stream->range};
    struct ftk_span key;
    uint64_t id;
    ftk_status rc;

    memory_register(query, stream);
    FTK_TRY(query_walk_begin(query, &walk));
    while ((rc = query_walk_next(query, &walk, &key, &id)) == FTK_OK)
        if (id >= query->plan.id_low && id <= query->plan.id_high)
            FTK_TRY(id_collect(query, stream, id));
    FTK_ASSERT(query->plan.set_bytes <= query->options.memory_bytes / 4); /* invariant 7 */
    if (rc == FTK_NOTFOUND)
        rc = collection_end(stream);
out:
    return rc;
}

static ftk_status
collected_union_open(struct kiln_query *query, struct query_stream *stream)
{
    ftk_status rc = FTK_OK;

    memory_register(query, stream);
    for (struct query_stream *child = stream->child; child != NULL; child = child->next) {
        FTK_TRY(child->kind->open(query, child));
        FTK_TRY(query_stream_seek(query, child, query->plan.id_low));
        while (!child->ended && child->id <= query->plan.id_high) {
            FTK_TRY(id_collect(query, stream, child->id));
            if (child->id == UINT64_MAX)
                break;
            FTK_TRY(query_stream_seek(query, child, child->id + 1));
        }
        FTK_ASSERT(query->plan.set_bytes >= child->memory.size + stream->memory.size);
        query->plan.set_bytes -= child->memory.size;
        ftk_buffer_release(&child->memory);
    }
    rc = collection_end(stream);
out:
    return rc;
}

/* ---- one value of an index ------------------------------------------------------------------- */

static ftk_status
keyed_open(struct kiln_query *query, struct query_stream *stream)
{
    memory_register(query, stream);
    FTK_ASSERT(stream->range->span_count == 1 &&
               stream->range->fixed ==
                   stream->range->index->index->part_count); /* so its ids ascend */
    stream->block = BLOCK_FIRST;
    return FTK_OK;
}

/* The stream's last id is that of `key`.  Append the ids that follow it in its leaf and are encoded
 * in as many bytes: their keys differ from it as the ids do. */
static uint32_t
leaf_ids_read(struct query_stream *stream, struct ftk_span key, uint64_t *ids)
{
    uint64_t id = ids[stream->count - 1];
    uint32_t width = id < KEYCODE_BASE_2 ? 2 : id < KEYCODE_BASE_3 ? 3 : 4;
    uint32_t tails[BLOCK_MAX], first, count;
    uint8_t end[KILN_KEY_MAX];

    if (id < KEYCODE_BASE_1 || id >= KEYCODE_BASE_4 || key.size <= 4 || key.size > sizeof(end))
        return 0;
    first = ftk_get_be32(key.bytes + key.size - 4);
    memcpy(end, key.bytes, key.size - width);
    end[key.size - width] = width == 2 ? 0x20 : width == 3 ? 0xc0 : 0xf8; /* records_format.h, 4 */
    count = extension_cursor_tails(stream->range->index->cursor.handle,
                                   stream->block - (uint32_t)stream->count, (uint32_t)key.size,
                                   (struct ftk_span){end, key.size - width + 1}, tails);
    for (uint32_t i = 0; i < count; i++)
        ids[stream->count + i] = id + (tails[i] - first);
    stream->count += count;
    return count;
}

/* Read a block of ids, from `id` on.  Blocks grow while the seeks use them well. */
static ftk_status
block_read(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    struct query_range range = *stream->range;
    struct query_span span = range.spans[0];
    struct query_walk walk = {.range = &range};
    uint8_t start[KILN_KEY_MAX + 8], *end;
    struct ftk_span key;
    uint64_t *ids;
    ftk_status rc;

    if (stream->count > 0 && stream->hits >= (stream->stepped + stream->count / 16) / 8 + 1)
        stream->block = stream->block < BLOCK_MAX ? 2 * stream->block : BLOCK_MAX;
    else if (stream->count > 0)
        stream->block = stream->block > BLOCK_MIN ? stream->block / 2 : BLOCK_MIN;
    FTK_ASSERT(stream->block >= BLOCK_MIN && stream->block <= BLOCK_MAX && !stream->last_block);
    stream->count = stream->at = stream->hits = stream->stepped = 0;
    memcpy(start, span.start.bytes, span.start.size);
    end =
        index_suffix_put(start + span.start.size, range.index->index, query->options.container, id);
    span.start = (struct ftk_span){start, (size_t)(end - start)};
    range.spans = &span;
    ids = (uint64_t *)(void *)ftk_buffer_reserve(&stream->memory, stream->block * sizeof(*ids));
    FTK_TRY(ftk_buffer_status(&stream->memory));
    stream->ids = ids;
    FTK_TRY(query_walk_begin(query, &walk));
    while (stream->count < stream->block &&
           (rc = query_walk_next(query, &walk, &key, &ids[stream->count])) == FTK_OK) {
        uint32_t more;

        stream->count++;
        stream->stepped++;
        more = leaf_ids_read(stream, key, ids);
        query->stat.entries_read += more;
        query->work += more;
    }
    FTK_ASSERT(stream->count <= stream->block);
    stream->last_block = rc == FTK_NOTFOUND;
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

static ftk_status
keyed_seek(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    ftk_status rc = FTK_OK;

    if (FTK_LIKELY(memory_seek(stream, id))) {
        stream->hits++;
        return rc;
    }
    if (!stream->last_block)
        FTK_TRY(block_read(query, stream, id));
    stream->ended = !memory_seek(stream, id);
out:
    return rc;
}

/* ---- intersection and union ------------------------------------------------------------------ */

static ftk_status
children_open(struct kiln_query *query, struct query_stream *stream)
{
    ftk_status rc = FTK_OK;

    for (struct query_stream *child = stream->child; child != NULL && rc == FTK_OK;
         child = child->next)
        rc = child->kind->open(query, child);
    return rc;
}

/* Whenever a child overshoots, its id is the new target for all. */
static ftk_status
intersection_seek(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    struct query_stream *child = stream->child;
    ftk_status rc = FTK_OK;

    while (child != NULL && !stream->ended) {
        FTK_TRY(query_stream_seek(query, child, id));
        FTK_DEBUG_ASSERT(child->ended || child->id >= id);
        stream->ended = child->ended;
        if (child->id > id && child != stream->child) {
            id = child->id;
            child = stream->child;
        } else {
            id = child->id;
            child = child->next;
        }
    }
    stream->id = id;
out:
    return rc;
}

static ftk_status
union_seek(struct kiln_query *query, struct query_stream *stream, uint64_t id)
{
    ftk_status rc = FTK_OK;

    stream->ended = true;
    for (struct query_stream *child = stream->child; child != NULL; child = child->next) {
        FTK_TRY(query_stream_seek(query, child, id));
        if (!child->ended && (stream->ended || child->id < stream->id)) {
            stream->id = child->id;
            stream->ended = false;
        }
    }
out:
    return rc;
}

const struct query_stream_kind query_stream_list = {"ids", list_open, list_seek};
const struct query_stream_kind query_stream_absent = {"gap of index", query_absent_open, list_seek};
const struct query_stream_kind query_stream_keyed = {"index", keyed_open, keyed_seek};
const struct query_stream_kind query_stream_collected = {"sorted ids of index", collected_open,
                                                         list_seek};
const struct query_stream_kind query_stream_intersection = {"intersection", children_open,
                                                            intersection_seek};
const struct query_stream_kind query_stream_union = {"union", children_open, union_seek};
const struct query_stream_kind query_stream_collected_union = {"sorted union", collected_union_open,
                                                               list_seek};
