/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_streams.c -- any bytes as a slot of the anchor, and as the records of streams.
 *
 * The first byte chooses.  Bit 0 clear: a slot, whose checksum is put right if bit 1 is set.  Bit 0
 * set: records that are replayed, from a moved start if bit 1 is set; each is a byte for its kind,
 * two for its stream, one for the size of its body, and the body.
 */
#include <stdlib.h>
#include <string.h>

#include "ftk/checksum.h"
#include "rfl/streams_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void
must(bool held)
{
    if (!held)
        abort();
}

static void
fuzz_slot(struct ftk_span input, bool mend)
{
    uint8_t bytes[RFL_ANCHOR_SLOT_USED] = {0}, again[RFL_ANCHOR_SLOT_USED];
    struct rfl__slot slot;

    memcpy(bytes, input.bytes, input.size < sizeof(bytes) ? input.size : sizeof(bytes));
    if (mend)
        ftk_put_le64(bytes + RFL_ANCHOR_CHECKSUM, ftk_checksum(bytes, RFL_ANCHOR_CHECKSUM, 0));
    if (rfl__slot_decode(bytes, "fuzz", &slot) != FTK_OK)
        return;
    rfl__slot_encode(&slot, again); /* what is accepted is what a writer makes */
    must(memcmp(bytes, again, sizeof(bytes)) == 0);
}

/* A record that replay has taken is one that a writer makes, and the index has what it says. */
static void
record_check(const struct rfl__index *index, const struct rfl_record *record)
{
    const struct rfl__stream *stream = index->streams[record->stream];
    uint8_t head[RFL_CHANGE_HEAD_MAX];
    struct rfl_change change;
    struct rfl_part parts[2];
    uint64_t last;

    must(rfl__change_decode(record, &change, &last));
    must(rfl__change_encode(&change, last, head, parts) == record->kind);
    must(parts[0].size + parts[1].size == record->body_size);
    must(memcmp(head, record->body, parts[0].size) == 0);
    must(stream->range.last == last && stream->range.first - 1 <= last);
    if (change.kind == RFL_APPEND) {
        struct rfl__place place = rfl__stream_place(stream, last);

        must(place.lsn == record->lsn && place.term == change.entry.term);
        must(place.size == parts[1].size && place.type == change.entry.type);
    } else {
        must(stream->range.first == change.first && stream->state_size == parts[1].size);
    }
}

static void
places_check(const struct rfl__stream *stream)
{
    for (uint64_t i = stream->range.first; i < stream->range.last; i++)
        must(rfl__stream_place(stream, i).lsn < rfl__stream_place(stream, i + 1).lsn);
}

static void
fuzz_records(struct ftk_span input, bool partial)
{
    struct ftk_reader reader = {.left = input};
    struct rfl_record record = {0};
    struct rfl__index index;

    rfl__index_init(&index);
    for (;;) {
        struct ftk_span body;
        ftk_status rc;

        record.kind = ftk_reader_u8(&reader);
        record.stream = ftk_reader_u8(&reader);
        record.stream |= (uint32_t)ftk_reader_u8(&reader) << 8;
        body = ftk_reader_span(&reader, ftk_reader_u8(&reader));
        if (reader.failed)
            break;
        record.body = body.bytes;
        record.body_size = (uint32_t)body.size;
        record.lsn += (uint64_t)(body.size + 1) << 26; /* far apart, so that runs end */
        rc = rfl__index_replay(&index, &record, partial, "fuzz");
        must(rc == FTK_OK || rc == FTK_CORRUPT);
        if (rc == FTK_OK)
            record_check(&index, &record);
    }
    if (rfl__index_replayed(&index, "fuzz") == FTK_OK)
        for (uint32_t i = 0; i < index.stream_end; i++)
            if (index.streams[i] != NULL)
                places_check(index.streams[i]);
    rfl__index_release(&index);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    if (data[0] & 1)
        fuzz_records((struct ftk_span){data + 1, size - 1}, data[0] & 2);
    else
        fuzz_slot((struct ftk_span){data + 1, size - 1}, data[0] & 2);
    return 0;
}
