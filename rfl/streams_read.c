/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/streams_read.c -- the calls that only look.  Rule S7 of README.md.
 *
 * Entries are read a stretch at a time: their LSNs are copied from the index with its mutex, and
 * one read without it fetches the bytes from the first to the last.
 */
#include <inttypes.h>

#include "ftk/mem.h"
#include "rfl/rfl_cipher.h"
#include "rfl/rfl_internal.h"
#include "rfl/streams_internal.h"

#define STRETCH_ENTRIES 1024u
#define STRETCH_BYTES (1u << 20)
#define STRETCH_GAP_BYTES (32u << 10) /* of other records: more takes longer than another read */
static_assert(RFL_RECORD_HEADER + RFL_ENTRY_HEAD + RFL_ENTRY_MAX + RFL_CIPHER_BYTES + 8 <=
                  STRETCH_BYTES,
              "a stretch holds any entry");

struct stretch {
    uint64_t lsn;
    size_t size;
    size_t count;
    uint32_t offsets[STRETCH_ENTRIES]; /* of each entry's record, from lsn */
};

struct reading {
    struct rfl_streams *streams;
    uint32_t stream;
    uint64_t next, last; /* indexes */
    ftk_status (*each)(void *context, const struct rfl_entry *entry);
    void *context;
    struct ftk_buffer bytes;
};

struct rfl_stream_info
rfl_stream_info(struct rfl_streams *streams, uint32_t stream)
{
    struct rfl_stream_info info = {.first = 1};
    const struct rfl__stream *found;

    FTK_ASSERT(stream < RFL_STREAMS_MAX);
    ftk_mutex_lock(&streams->index.mutex);
    found = streams->index.streams[stream];
    if (found != NULL)
        info = (struct rfl_stream_info){
            found->range.first, found->range.last, {found->state, found->state_size}};
    ftk_mutex_unlock(&streams->index.mutex);
    return info;
}

struct rfl_entry
rfl_stream_describe(struct rfl_streams *streams, uint32_t stream, uint64_t index)
{
    struct rfl__place place;

    FTK_ASSERT(stream < RFL_STREAMS_MAX);
    ftk_mutex_lock(&streams->index.mutex);
    FTK_ASSERT(streams->index.streams[stream] != NULL);
    place = rfl__stream_place(streams->index.streams[stream], index);
    ftk_mutex_unlock(&streams->index.mutex);
    return (struct rfl_entry){index, place.term, place.type, {NULL, place.size}};
}

/* From the reading's next entry on; without any when the stream does not have that one. */
static void
stretch_find(const struct reading *reading, struct stretch *stretch)
{
    struct rfl__index *index = &reading->streams->index;
    const struct rfl__stream *stream;

    stretch->lsn = 0;
    stretch->count = 0;
    stretch->size = 0;
    ftk_mutex_lock(&index->mutex);
    stream = index->streams[reading->stream];
    for (uint64_t i = reading->next; stream != NULL && i >= stream->range.first &&
                                     i <= stream->range.last && i <= reading->last;
         i++) {
        struct rfl__place place = rfl__stream_place(stream, i);
        uint64_t offset, end;

        if (stretch->count == 0)
            stretch->lsn = place.lsn;
        offset = place.lsn - stretch->lsn;
        end = offset + rfl__record_bytes(
                           rfl__body_bytes(reading->streams->log, RFL_ENTRY_HEAD + place.size));
        FTK_ASSERT(offset >= stretch->size);
        if (stretch->count == STRETCH_ENTRIES || end > STRETCH_BYTES ||
            offset - stretch->size > STRETCH_GAP_BYTES)
            break;
        stretch->offsets[stretch->count++] = (uint32_t)offset;
        stretch->size = (size_t)end;
    }
    ftk_mutex_unlock(&index->mutex);
}

/* The next entry, whose record is at lsn and lies within bytes[0, size). */
static ftk_status
entry_show(struct reading *reading, uint64_t lsn, uint8_t *bytes, size_t size)
{
    const struct rfl_log *log = reading->streams->log;
    struct rfl__record_header header;
    struct rfl_change change;
    uint64_t record_size, last, link;

    if (rfl__record_check(bytes, size, lsn, lsn + size, log->seed, &header, &record_size) ==
            RFL__GOOD &&
        (log->cipher == NULL ||
         rfl__body_decrypt(log->cipher, log->seed, &header, bytes + RFL_RECORD_HEADER, &link))) {
        struct rfl_record record = {.stream = header.stream,
                                    .kind = header.kind,
                                    .body = bytes + RFL_RECORD_HEADER,
                                    .body_size = header.body_size};

        if (rfl__change_decode(&record, &change, &last) && change.kind == RFL_APPEND &&
            change.stream == reading->stream && change.entry.index == reading->next) {
            reading->next++;
            return reading->each(reading->context, &change.entry);
        }
    }
    return FTK_FAIL(FTK_CORRUPT,
                    "%s: damaged log record at LSN %" PRIu64 ", entry %" PRIu64 " of stream %u",
                    log->dir, lsn, reading->next, reading->stream);
}

/* Shows nothing when the segment has left since the stretch was found: the index knows why. */
static ftk_status
stretch_show(struct reading *reading, const struct stretch *stretch)
{
    uint8_t *bytes = ftk_buffer_reserve(&reading->bytes, stretch->size);
    size_t size;
    ftk_status rc;

    if (bytes == NULL)
        return ftk_buffer_status(&reading->bytes);
    rc = rfl__bytes_read(reading->streams->log, stretch->lsn, bytes, stretch->size, &size);
    for (size_t i = 0; rc == FTK_OK && i < stretch->count && stretch->offsets[i] < size; i++) {
        uint32_t offset = stretch->offsets[i];

        rc = entry_show(reading, stretch->lsn + offset, bytes + offset, size - offset);
    }
    return rc;
}

ftk_status
rfl_stream_read(struct rfl_streams *streams, uint32_t stream, uint64_t first, uint64_t last,
                ftk_status (*each)(void *context, const struct rfl_entry *entry), void *context)
{
    struct reading reading = {streams, stream, first, last, each, context, {0}};
    struct stretch stretch;
    uint64_t lsn_tried = UINT64_MAX;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(stream < RFL_STREAMS_MAX);
    while (rc == FTK_OK && reading.next <= last) {
        stretch_find(&reading, &stretch);
        if (stretch.count == 0) {
            rc = FTK_FAIL(FTK_NOTFOUND, "stream %u has no entry %" PRIu64, stream, reading.next);
        } else {
            FTK_ASSERT(stretch.lsn != lsn_tried); /* no segment leaves that the index leads to */
            lsn_tried = stretch.lsn;
            rc = stretch_show(&reading, &stretch);
        }
    }
    ftk_buffer_release(&reading.bytes);
    return rc;
}
