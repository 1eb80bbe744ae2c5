/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/streams_index.c -- what is known of streams without a read: ranges, states, places.
 *
 * 1. An entry has a mark of 8 bytes.  Entries of one term within 4 GiB of the log share a run.
 * 2. A change is prepared (which may fail), appended to the log, planned, and when it is durable
 *    taken (which cannot fail).  Replay goes the same way, so that both give the same streams.
 * 3. Only the writer changes anything.  So it copies a row that has to grow without the mutex.
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/mem.h"
#include "rfl/streams_internal.h"

#define ROW_SLACK 64u    /* items that a row gets beyond half as many again as it needs */
#define ROW_WASTED 4096u /* items beyond four times its need that make it shrink */

struct mark {
    uint32_t offset; /* from the run's LSN */
    uint32_t size : 24, type : 8;
};
static_assert(sizeof(struct mark) == 8 && RFL_ENTRY_MAX < 1u << 24, "rule 1");

struct run {
    uint64_t index, term, lsn; /* of the entry that began it, which may be released */
};

static struct mark *
marks_of(const struct rfl__stream *stream)
{
    return (struct mark *)stream->marks.items + stream->marks.head;
}

static struct run *
runs_of(const struct rfl__stream *stream)
{
    return (struct run *)stream->runs.items + stream->runs.head;
}

/* The lowest index that has a mark; last + 1 when none has. */
static uint64_t
marked_first(const struct rfl__stream *stream)
{
    return stream->range.last + 1 - stream->marks.count;
}

/* Room for `more` items at the row's end. */
static ftk_status
row_reserve(struct rfl__index *index, struct rfl__row *row, size_t item_size, size_t more)
{
    size_t need = row->count + more;
    struct rfl__row old = *row;
    struct rfl__row fresh = {.count = row->count, .capacity = need + need / 2 + ROW_SLACK};
    bool fits = row->head + need <= row->capacity;
    ftk_status rc;

    if (fits && row->capacity <= 4 * need + ROW_WASTED)
        return FTK_OK;
    rc = ftk_alloc(fresh.capacity * item_size, &fresh.items);
    if (rc != FTK_OK)
        return fits ? FTK_OK : rc;
    if (old.count > 0)
        memcpy(fresh.items, (uint8_t *)old.items + old.head * item_size, old.count * item_size);
    ftk_mutex_lock(&index->mutex);
    *row = fresh;
    ftk_mutex_unlock(&index->mutex);
    ftk_free(old.items);
    return FTK_OK;
}

void
rfl__index_init(struct rfl__index *index)
{
    memset(index, 0, sizeof(*index));
    ftk_mutex_init(&index->mutex);
}

void
rfl__index_release(struct rfl__index *index)
{
    for (uint32_t i = 0; i < index->stream_end; i++) {
        struct rfl__stream *stream = index->streams[i];

        if (stream == NULL)
            continue;
        ftk_free(stream->marks.items);
        ftk_free(stream->runs.items);
        ftk_free(stream->state);
        ftk_free(stream);
    }
    ftk_mutex_release(&index->mutex);
}

static ftk_status
stream_add(struct rfl__index *index, uint32_t number, uint64_t last)
{
    struct rfl__stream *stream;
    ftk_status rc = FTK_NEW(&stream);

    if (rc != FTK_OK)
        return rc;
    stream->range = (struct rfl__range){1, last};
    stream->planned = stream->range;
    ftk_mutex_lock(&index->mutex);
    index->streams[number] = stream;
    if (number >= index->stream_end)
        index->stream_end = number + 1;
    ftk_mutex_unlock(&index->mutex);
    return FTK_OK;
}

static struct rfl__range
range_after(struct rfl__range range, const struct rfl_change *change)
{
    if (change->kind == RFL_APPEND)
        return (struct rfl__range){range.first, change->entry.index};
    return (struct rfl__range){change->first,
                               change->kind == RFL_STATE ? range.last : change->first - 1};
}

static struct rfl__range
range_planned(const struct rfl__index *index, uint32_t number)
{
    if (number >= RFL_STREAMS_MAX || index->streams[number] == NULL)
        return (struct rfl__range){1, 0};
    return index->streams[number]->planned;
}

struct rfl__range
rfl__index_after(const struct rfl__index *index, const struct rfl_change *change)
{
    return range_after(range_planned(index, change->stream), change);
}

static bool
change_follows(struct rfl__range range, const struct rfl_change *change)
{
    uint64_t named = change->kind == RFL_APPEND ? change->entry.index : change->first;

    return rfl__change_is_sane(change, range_after(range, change).last) &&
           (change->kind == RFL_RESET || (named >= range.first && named <= range.last + 1));
}

ftk_status
rfl__index_prepare(struct rfl__index *index, const struct rfl_change *change,
                   struct rfl__step *step_out)
{
    struct rfl__range range = range_planned(index, change->stream);
    struct rfl__stream *stream;
    ftk_status rc;

    *step_out = (struct rfl__step){0};
    if (!change_follows(range, change))
        return FTK_FAIL(FTK_INVALID,
                        "stream %u has entries %" PRIu64 " to %" PRIu64 ": a change at "
                        "%" PRIu64 " is out of sequence or too large",
                        change->stream, range.first, range.last,
                        change->kind == RFL_APPEND ? change->entry.index : change->first);
    if (index->streams[change->stream] == NULL)
        FTK_TRY(stream_add(index, change->stream, 0));
    stream = index->streams[change->stream];
    if (change->kind == RFL_APPEND) {
        FTK_TRY(
            row_reserve(index, &stream->marks, sizeof(struct mark), stream->entries_planned + 1));
        FTK_TRY(row_reserve(index, &stream->runs, sizeof(struct run), stream->entries_planned + 1));
    } else {
        FTK_TRY(ftk_alloc(change->state.size + 1, (void **)&step_out->state));
        if (change->state.size > 0)
            memcpy(step_out->state, change->state.bytes, change->state.size);
    }
out:
    return rc;
}

void
rfl__index_plan(struct rfl__index *index, const struct rfl_change *change)
{
    struct rfl__stream *stream = index->streams[change->stream];

    stream->planned = range_after(stream->planned, change);
    stream->entries_planned += change->kind == RFL_APPEND;
}

/* Marks from this index on go. */
static void
marks_cut(struct rfl__stream *stream, uint64_t from)
{
    uint64_t lowest = marked_first(stream);

    FTK_ASSERT(from <= stream->range.last + 1);
    stream->marks.count = from > lowest ? (size_t)(from - lowest) : 0;
    if (stream->marks.count == 0)
        stream->runs.count = 0;
    while (stream->runs.count > 0 && runs_of(stream)[stream->runs.count - 1].index >= from)
        stream->runs.count--;
}

/* Marks below this index go. */
static void
marks_release(struct rfl__stream *stream, uint64_t first)
{
    uint64_t lowest = marked_first(stream);
    size_t gone = first > lowest ? (size_t)(first - lowest) : 0;

    FTK_ASSERT(gone <= stream->marks.count);
    stream->marks.head += gone;
    stream->marks.count -= gone;
    while (stream->runs.count > 1 && runs_of(stream)[1].index <= first) {
        stream->runs.head++;
        stream->runs.count--;
    }
}

static void
mark_add(struct rfl__stream *stream, const struct rfl_entry *entry, uint64_t lsn)
{
    struct run *runs = runs_of(stream);
    size_t count = stream->runs.count;

    FTK_ASSERT(stream->marks.head + stream->marks.count < stream->marks.capacity);
    FTK_ASSERT(stream->runs.head + count < stream->runs.capacity);
    if (count == 0 || runs[count - 1].term != entry->term || lsn - runs[count - 1].lsn > UINT32_MAX)
        runs[count++] = (struct run){entry->index, entry->term, lsn};
    stream->runs.count = count;
    marks_of(stream)[stream->marks.count++] = (struct mark){
        .offset = (uint32_t)(lsn - runs[count - 1].lsn),
        .size = entry->bytes.size & 0xffffff,
        .type = entry->type,
    };
}

void
rfl__index_take(struct rfl__index *index, const struct rfl_change *change,
                const struct rfl__step *step)
{
    struct rfl__stream *stream = index->streams[change->stream];

    if (change->kind == RFL_APPEND) {
        FTK_ASSERT(stream->entries_planned > 0);
        stream->entries_planned--;
        marks_cut(stream, change->entry.index);
        mark_add(stream, &change->entry, step->lsn);
    } else {
        if (change->kind == RFL_RESET)
            marks_cut(stream, 0);
        else
            marks_release(stream, change->first);
        ftk_free(stream->state);
        stream->state = step->state;
        stream->state_size = change->state.size;
        stream->lsn_state = step->lsn;
    }
    stream->range = range_after(stream->range, change);
    FTK_ASSERT(stream->marks.count <= stream->range.last + 1 - stream->range.first);
}

ftk_status
rfl__index_replay(struct rfl__index *index, const struct rfl_record *record, bool partial,
                  const char *dir)
{
    struct rfl_change change;
    struct rfl__step step;
    uint64_t last;
    ftk_status rc;

    if (!rfl__change_decode(record, &change, &last))
        return FTK_FAIL(FTK_CORRUPT, "%s: the record at LSN %" PRIu64 " is not a stream record",
                        dir, record->lsn);
    /* README.md, rule S5: the first record of a stream says how far the stream had come. */
    if (partial && index->streams[change.stream] == NULL)
        FTK_TRY(stream_add(index, change.stream, last));
    if (!change_follows(range_planned(index, change.stream), &change) ||
        rfl__index_after(index, &change).last != last)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "%s: the record at LSN %" PRIu64 " is out of sequence for stream %u", dir,
                         record->lsn, change.stream));
    FTK_TRY(rfl__index_prepare(index, &change, &step));
    step.lsn = record->lsn;
    rfl__index_plan(index, &change);
    rfl__index_take(index, &change, &step);
out:
    return rc;
}

ftk_status
rfl__index_replayed(const struct rfl__index *index, const char *dir)
{
    for (uint32_t i = 0; i < index->stream_end; i++) {
        const struct rfl__stream *stream = index->streams[i];

        if (stream != NULL && marked_first(stream) != stream->range.first)
            return FTK_FAIL(FTK_CORRUPT,
                            "%s: the entries %" PRIu64 " to %" PRIu64 " of stream %u are missing",
                            dir, stream->range.first, marked_first(stream) - 1, i);
    }
    return FTK_OK;
}

struct rfl__place
rfl__stream_place(const struct rfl__stream *stream, uint64_t entry_index)
{
    const struct run *runs;
    struct mark mark;
    size_t low = 0, high = stream->runs.count;

    FTK_ASSERT(entry_index >= marked_first(stream) && entry_index <= stream->range.last);
    runs = runs_of(stream);
    mark = marks_of(stream)[entry_index - marked_first(stream)];
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;

        if (runs[middle].index <= entry_index)
            low = middle;
        else
            high = middle;
    }
    FTK_ASSERT(low < stream->runs.count && runs[low].index <= entry_index);
    return (struct rfl__place){runs[low].lsn + mark.offset, runs[low].term, mark.size, mark.type};
}
