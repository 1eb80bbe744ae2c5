/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/feed/feed_append.c -- a writer buffers its changes, and appends them to the feed as rows.
 *
 *     | room for a header | in rows | not yet in rows | staged |
 *                                   written           size
 *
 * A savepoint only remembers struct feed_mark.  Rows that are written in its scope vanish with a
 * rollback, so the buffer keeps the bytes that were in no row when each open savepoint was set.
 */
#include "engine/feed/feed_internal.h"
#include "ftk/bytes_short.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    HEAD_BYTES_MAX = 1 + 2 * FTK_VARINT_MAX + KILN_COLLECTION_NAME_MAX, /* without the key */
    VALUE_HEAD_BYTES_MAX = 2 * FTK_VARINT_MAX,
    BUFFER_BYTES_MIN = 4096,
};

/* ---- rows ------------------------------------------------------------------------------------ */

/* Find the end of the feed, and give the commit its stamp. */
static ftk_status
tail_load(kiln_txn *txn)
{
    struct feed_mark *now = &txn->writer.feed.now;
    struct feed_settings settings;
    struct feed_row last;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(feed_locate(txn, &coll, NULL));
    if (coll == 0)
        FTK_TRY(feed_ensure(txn, &coll, &settings));
    FTK_TRY(feed_tail_read(txn, coll, &last));
    if (last.flags != FEED_ROW_LAST)
        FTK_TRY(feed_damaged(last.end));
    now->coll = coll;
    now->start = now->end = last.end;
    now->changes = last.changes;
    now->shift = last.shift;
    now->nonce = feed_nonce(txn);
    now->time_ns = ftk_clock_wall_ns();
    now->trims |= now->time_ns / 1000000000 != last.time_ns / 1000000000;
out:
    return rc;
}

/* Write `size` buffered bytes as a row.  Its header borrows the bytes before them. */
static ftk_status
row_append(kiln_txn *txn, size_t size, uint8_t flags)
{
    struct txn_feed *feed = &txn->writer.feed;
    struct feed_mark *now = &feed->now;
    const uint64_t count = flags == FEED_ROW_CONTINUED ? 0 : now->count;
    const struct feed_row row = {now->end + FEED_ROW_HEADER_BYTES + size,
                                 flags,
                                 now->shift,
                                 now->nonce,
                                 now->time_ns,
                                 now->changes + count};
    uint8_t *header = feed->bytes + now->written - FEED_ROW_HEADER_BYTES;
    uint8_t borrowed[FEED_ROW_HEADER_BYTES];
    ftk_status rc;

    FTK_ASSERT(now->written >= FEED_ROW_HEADER_BYTES && size <= now->size - now->written);
    memcpy(borrowed, header, sizeof(borrowed));
    feed_header_put(header, &row);
    rc = feed_row_put(txn, now->coll, row.end, (kiln_slice){header, sizeof(borrowed) + size},
                      !now->adds);
    memcpy(header, borrowed, sizeof(borrowed));
    if (rc != FTK_OK)
        return rc;
    now->end = row.end;
    now->changes = row.changes;
    now->count -= count;
    now->written += size;
    now->continued = flags == FEED_ROW_CONTINUED;
    return FTK_OK;
}

/* Move the bytes that a rollback needs to the front of the buffer, and return their end.  The
 * ranges of the savepoints ascend, and may overlap. */
static size_t
buffer_compact(struct txn_writer *writer)
{
    size_t end = FEED_ROW_HEADER_BYTES, dropped = 0; /* `end` counts the dropped bytes too */

    for (size_t i = 0; i < writer->savepoint_count; i++) {
        struct feed_mark *mark = &writer->savepoints[i].feed;
        const size_t start = mark->written > end ? mark->written : end;

        if (!mark->open)
            continue;
        FTK_ASSERT(start <= mark->size && mark->size <= writer->feed.now.size);
        dropped += start - end;
        end = mark->size;
        if (dropped > 0)
            memmove(writer->feed.bytes + start - dropped, writer->feed.bytes + start, end - start);
        mark->written -= dropped;
        mark->size -= dropped;
    }
    return end - dropped;
}

/* Write all buffered bytes.  After an error the rest stays buffered. */
static ftk_status
flush(kiln_txn *txn, uint8_t flags)
{
    struct txn_writer *writer = &txn->writer;
    struct feed_mark *now = &writer->feed.now;
    /* Only values that fit a leaf may use the last pages of a full disk. */
    const size_t most =
        (now->adds ? FEED_ROW_BYTES_MAX : txn->db->inline_max - 8) - FEED_ROW_HEADER_BYTES;
    ftk_status rc = FTK_OK;

    if (now->coll == 0)
        FTK_TRY(tail_load(txn));
    while (now->size - now->written > most)
        FTK_TRY(row_append(txn, most, FEED_ROW_CONTINUED));
    FTK_TRY(row_append(txn, now->size - now->written, flags));
    FTK_ASSERT(now->written == now->size);
    now->written = now->size = buffer_compact(writer);
    if (flags != FEED_ROW_CONTINUED)
        now->source = 0;
out:
    return rc;
}

ftk_status
feed_commit(kiln_txn *txn)
{
    struct feed_mark *now = &txn->writer.feed.now;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(now->open && txn->writer.savepoint_count == 0);
    if (now->coll == 0)
        FTK_TRY(tail_load(txn));
    const uint64_t end = now->end + FEED_ROW_HEADER_BYTES + now->size - now->written;

    if (now->trims || now->start >> now->shift != end >> now->shift)
        rc = feed_trim(txn, now->start, end, &now->shift);
    FTK_TRY(rc == FTK_NOSPACE ? FTK_OK : rc); /* a later commit trims */
    FTK_TRY(flush(txn, FEED_ROW_LAST));
    FTK_ASSERT(now->count == 0);
    now->open = false;
out:
    return rc;
}

/* ---- the buffer ------------------------------------------------------------------------------ */

FTK_NOINLINE ftk_status
buffer_grow(struct txn_feed *feed, size_t needed)
{
    const size_t capacity = needed < BUFFER_BYTES_MIN ? BUFFER_BYTES_MIN : needed + needed / 2;
    ftk_status rc = ftk_realloc((void **)&feed->bytes, capacity);

    if (rc == FTK_OK)
        feed->capacity = capacity;
    return rc;
}

ftk_status
feed_room(kiln_txn *txn, size_t size, bool flushes, uint8_t **room_out)
{
    struct txn_feed *feed = &txn->writer.feed;
    struct feed_mark *now = &feed->now;
    ftk_status rc = FTK_OK;

    if (!now->open)
        now->written = now->size = FEED_ROW_HEADER_BYTES;
    if (flushes && now->size - now->written >= FEED_BLOCK_BYTES)
        FTK_TRY(flush(txn, FEED_ROW_CONTINUED));
    if (FTK_UNLIKELY(now->size + size > feed->capacity))
        FTK_TRY(buffer_grow(feed, now->size + size));
    *room_out = feed->bytes + now->size;
out:
    return rc;
}

ftk_status
feed_touch(kiln_txn *txn)
{
    uint8_t *room;
    ftk_status rc = feed_room(txn, 0, false, &room);

    if (rc == FTK_OK)
        txn->writer.feed.now.open = txn->writer.feed.now.trims = true;
    return rc;
}

/* ---- changes --------------------------------------------------------------------------------- */

static uint8_t *
bytes_put(uint8_t *to, kiln_slice bytes)
{
    return bytes.size == 0 ? to : ftk_short_copy(to, bytes.data, bytes.size);
}

FTK_NOINLINE ftk_status
source_put(kiln_txn *txn, struct feed_source source, uint8_t **to_inout)
{
    char name[KILN_COLLECTION_NAME_MAX];
    size_t size = 0;
    ftk_status rc = source.coll == 0 ? FTK_OK : coll_name_read(txn, source.coll, name, &size);

    *to_inout = ftk_varint_put(*to_inout, source.coll == 0 ? source.container : size);
    *to_inout = bytes_put(*to_inout, (kiln_slice){name, size});
    return rc;
}

ftk_status
feed_stage(kiln_txn *txn, uint8_t kind, struct feed_source source, kiln_slice key,
           size_t value_bytes, uint8_t **values_out)
{
    struct txn_feed *feed = &txn->writer.feed;
    uint8_t *head, *to;
    ftk_status rc;

    FTK_ASSERT(source.coll == 0 || source.container == 0);
    /* A block ends with its first change that spans rows, so that pages stay small. */
    if (FTK_UNLIKELY(feed->now.size - feed->now.written >= FEED_BLOCK_BYTES || feed->now.continued))
        FTK_TRY(flush(txn, 0));
    FTK_TRY(feed_room(txn, HEAD_BYTES_MAX + key.size + value_bytes, false, &head));
    *head = kind | (source.coll == 0 ? FEED_CONTAINER : 0);
    to = head + 1;
    feed->staged_source = source.coll != 0 ? source.coll : ~(uint64_t)source.container;
    if (feed->staged_source != feed->now.source) {
        *head |= FEED_NAMED;
        FTK_TRY(source_put(txn, source, &to));
    }
    if (key.size > 0)
        to = bytes_put(ftk_varint_put(to, key.size), key);
    *values_out = to;
out:
    return rc;
}

void
feed_staged(kiln_txn *txn, const uint8_t *end)
{
    struct txn_feed *feed = &txn->writer.feed;

    FTK_ASSERT(end > feed->bytes + feed->now.size && end <= feed->bytes + feed->capacity);
    feed->staged = (size_t)(end - feed->bytes) - feed->now.size;
}

void
feed_keep(kiln_txn *txn)
{
    struct txn_feed *feed = &txn->writer.feed;

    FTK_ASSERT(feed->staged > 0);
    feed->now.size += feed->staged;
    feed->now.source = feed->staged_source;
    feed->now.count++;
    feed->now.open = true;
    feed->staged = 0;
}

ftk_status
feed_note(kiln_txn *txn, uint8_t kind, struct feed_source source)
{
    uint8_t *end;
    ftk_status rc;

    txn->writer.feed.now.source = 0; /* a collection may have another name by now */
    FTK_TRY(feed_stage(txn, kind, source, (kiln_slice){NULL, 0}, 0, &end));
    feed_staged(txn, end);
    feed_keep(txn);
    txn->writer.feed.now.count--;
out:
    return rc;
}

static uint8_t *
body_put(uint8_t *to, kiln_slice body, uint64_t version)
{
    if (body.data == NULL)
        return ftk_varint_put(to, 0);
    return bytes_put(ftk_varint_put(ftk_varint_put(to, body.size + 1), version), body);
}

ftk_status
feed_record_stage(kiln_txn *txn, const struct feed_record *record)
{
    const bool has_old = record->old_body.data != NULL;
    const uint8_t kind = record->type == KILN_CHANGE_INSERT ? FEED_INSERT : FEED_WRITE;
    uint8_t *to;
    ftk_status rc;

    FTK_ASSERT(record->id != 0 &&
               (record->body.data == NULL) == (record->type == KILN_CHANGE_DELETE));
    FTK_TRY(feed_stage(txn, kind | (has_old ? FEED_WITH_OLD : 0),
                       (struct feed_source){0, record->container}, (kiln_slice){NULL, 0},
                       FTK_VARINT_MAX + (size_t)2 * VALUE_HEAD_BYTES_MAX + record->body.size +
                           record->old_body.size,
                       &to));
    to = ftk_varint_put(to, record->id);
    if (has_old)
        to = body_put(to, record->old_body, record->old_version);
    feed_staged(txn, body_put(to, record->body, record->version));
    txn->writer.feed.now.adds |= record->body.data != NULL;
out:
    return rc;
}
