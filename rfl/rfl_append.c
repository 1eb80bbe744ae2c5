/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_append.c -- records into the buffers.  Rules: rfl/README.md. */
#include <inttypes.h>
#include <string.h>

#include "ftk/bytes.h"
#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/park.h"
#include "ftk/random.h"
#include "ftk/spin.h"
#include "rfl/rfl_cipher.h"
#include "rfl/rfl_mapped.h"

#define EPOCH_BYTES RFL_ALIGN_UP(RFL_RECORD_HEADER + RFL_EPOCH_BODY, 8u)

/* Encode a record at the end of the active buffer, where there is room. */
FTK_INLINE uint64_t
record_put(struct rfl_log *log, struct rfl__record_header *header, const struct rfl_part *parts,
           size_t part_count)
{
    struct rfl__buffer *buffer = &log->buffers[log->active];
    uint8_t *p = buffer->memory + buffer->used;
    uint8_t *body = p + RFL_RECORD_HEADER;
    uint64_t size = rfl__record_bytes(header->body_size);

    FTK_ASSERT(buffer->used + (header->flags & RFL_FLAG_FILLER ? RFL_RECORD_HEADER : size) <=
               log->buffer_bytes + RFL_BLOCK);
    header->lsn = buffer->lsn_end;
    header->lsn_durable = atomic_load_explicit(&log->lsn_durable, memory_order_relaxed);
    header->salt = log->salt;
    for (size_t i = 0; i < part_count; i++) {
        if (parts[i].size > 0)
            memcpy(body, parts[i].memory, parts[i].size);
        body += parts[i].size;
    }
    if (header->flags == RFL_FLAG_ENCRYPTED)
        rfl__body_encrypt(log->cipher, log->seed, header,
                          log->lsn_owned != 0 ? log->lsn_owned : log->link_start,
                          p + RFL_RECORD_HEADER);
    rfl__record_seal(header, log->seed, p);
    if (header->flags & RFL_FLAG_FILLER) {
        buffer->used += RFL_RECORD_HEADER;
        buffer->lsn_end = buffer->segment->lsn_end;
    } else {
        buffer->used += size;
        buffer->lsn_end += size;
    }
    atomic_store_explicit(&log->lsn_end, buffer->lsn_end, memory_order_release);
    rfl__mapped_put(log, header->kind != 0 ? p : NULL, size);
    return header->lsn;
}

/* The first record of an open: from here on its own salt (README.md, invariant 3). */
FTK_NOINLINE void
epoch_put(struct rfl_log *log)
{
    struct rfl__record_header header = {.body_size = RFL_EPOCH_BODY, .flags = RFL_FLAG_EPOCH};
    uint64_t wall = ftk_clock_wall_ns();
    uint8_t body[RFL_EPOCH_BODY];
    struct rfl_part part = {body, sizeof(body)};
    uint64_t mix[5] = {0, wall, ftk_clock_ns(), log->buffers[log->active].lsn_end, log->salt};
    uint32_t before = log->salt;

    FTK_ASSERT(!log->epoch_begun);
    ftk_random_system(&mix[0], sizeof(mix[0]));
    log->salt = (uint32_t)ftk_checksum(mix, sizeof(mix), 0);
    while (log->salt == before || log->salt == 0)
        log->salt++;
    ftk_put_le32(body + RFL_EPOCH_SALT_BEFORE, before);
    ftk_put_le32(body + RFL_EPOCH_RESERVED, 0);
    ftk_put_le64(body + RFL_EPOCH_OPENED, wall);
    log->inherited = (struct rfl__salt_end){record_put(log, &header, &part, 1), before};
    log->epoch_begun = true;
}

/*
 * The open segment is full: go on in the next one.  Drops the mutex, so that the caller must look
 * again.  errors: FTK_NOSPACE, FTK_NOMEM: nothing has changed.
 */
FTK_NOINLINE ftk_status
segment_switch(struct rfl_log *log, bool reserved)
{
    struct rfl__buffer *buffer = &log->buffers[log->active];
    struct rfl__segment *segment = buffer->segment;
    uint32_t ready = reserved ? 1 : 1 + RFL_RESERVE_SEGMENTS;
    uint64_t room = segment->lsn_end - buffer->lsn_end;

    if (segment->next == NULL || rfl__segments_ready(log) < ready) {
        log->hurry |= segment->next == NULL;
        /* With a keeper at work the reserve may be made behind our back. */
        if (!log->background || log->no_space)
            return rfl__segments_prepare(log, ready);
        if (segment->next == NULL)
            return rfl__segments_prepare(log, 1);
    }
    FTK_ASSERT(segment->next != NULL && segment == log->buffers[log->active].segment);
    if (room > 0) /* otherwise another thread may have ended it already */
        rfl__pace_note(log, buffer->lsn_end - segment->lsn_begin);
    if (!log->epoch_begun && room >= EPOCH_BYTES + (log->archiving ? 0 : log->filler_bytes)) {
        epoch_put(log); /* so that the filler has the salt of this open: README.md, invariant 17 */
        room -= EPOCH_BYTES;
    }
    if (room >= RFL_RECORD_HEADER) {
        struct rfl__record_header filler = {
            .body_size = (uint32_t)(room - RFL_RECORD_HEADER),
            .flags = RFL_FLAG_FILLER,
        };
        record_put(log, &filler, NULL, 0);
    } else if (room > 0) {
        memset(buffer->memory + buffer->used, 0, (size_t)room);
        buffer->used += room;
        buffer->lsn_end = segment->lsn_end;
        atomic_store_explicit(&log->lsn_end, buffer->lsn_end, memory_order_release);
        rfl__mapped_put(log, NULL, room);
    }
    return rfl__write(log);
}

/* Return with room for size bytes in buffer and segment; may drop the mutex meanwhile. */
static ftk_status
room_make(struct rfl_log *log, uint64_t size, bool reserved)
{
    for (;;) {
        struct rfl__buffer *buffer = &log->buffers[log->active];
        uint64_t need = size + (log->epoch_begun ? 0 : EPOCH_BYTES), since_ns;
        bool last = FTK_UNLIKELY(log->no_space) && !reserved && buffer->segment->next == NULL;
        bool full = need + log->filler_bytes > buffer->segment->lsn_end - buffer->lsn_end;
        ftk_status rc;

        if (FTK_UNLIKELY(log->failed))
            return rfl__failed(log);
        if (FTK_UNLIKELY((rc = ftk_file_unpark(buffer->segment->file)) != FTK_OK))
            return rc; /* rfl_unpark.h */
        if (FTK_LIKELY(!last && !full && buffer->used + need <= log->buffer_bytes))
            return FTK_OK;
        since_ns = ftk_clock_ns();
        if (last)
            rc = rfl__segments_prepare(log, 1);
        else
            rc = full ? segment_switch(log, reserved) : rfl__write(log);
        ftk_stall_end(log->stalls, FTK_STALL_LOG_ROOM, since_ns);
        if (rc != FTK_OK)
            return rc;
    }
}

static ftk_status
append(struct rfl_log *log, struct rfl__record_header *header, const struct rfl_part *parts,
       size_t part_count, bool reserved, uint64_t *lsn_out)
{
    ftk_status rc = room_make(log, rfl__record_bytes(header->body_size), reserved);
    struct rfl__buffer *buffer;

    if (FTK_UNLIKELY(rc != FTK_OK))
        return rc;
    if (FTK_UNLIKELY(!log->epoch_begun))
        epoch_put(log);
    *lsn_out = record_put(log, header, parts, part_count);
    log->stats.appends++;
    buffer = &log->buffers[log->active];
    log->stats.append_bytes += buffer->lsn_end - *lsn_out;
    if (log->background) {
        if (buffer->used >= log->stream_bytes && !log->stream_wanted && !log->writing) {
            log->stream_wanted = true;
            rfl__flusher_wake(log);
        }
        if (buffer->lsn_end >= log->lsn_prepare)
            rfl__prepare_wake(log);
    }
    return FTK_OK;
}

static ftk_status
append_public(struct rfl_log *log, uint32_t stream, uint8_t kind, const struct rfl_part *parts,
              size_t part_count, bool reserved, uint64_t *lsn_out, uint64_t *lsn_end_out)
{
    struct rfl__record_header header = {.stream = stream, .kind = kind};
    uint64_t size = 0;
    ftk_status rc;

    *lsn_out = 0;
    *lsn_end_out = 0;
    for (size_t i = 0; i < part_count && size <= RFL_BODY_MAX; i++) {
        if (parts[i].size > RFL_BODY_MAX)
            size = RFL_BODY_MAX;
        size += parts[i].size;
    }
    if (size > RFL_BODY_MAX)
        return FTK_FAIL(FTK_TOOBIG, "log record too large: the limit is %u bytes", RFL_BODY_MAX);
    if (size == 0 || kind == 0)
        return FTK_FAIL(FTK_INVALID, "a log record needs a body and a kind");
    if (log->read_only)
        return FTK_FAIL(FTK_READONLY, "%s: the log is open read-only", log->dir);
    size = rfl__body_bytes(log, size);
    header.body_size = (uint32_t)size;
    header.flags = log->cipher != NULL ? RFL_FLAG_ENCRYPTED : 0;
    ftk_spin_lock(&log->mutex);
    rc = append(log, &header, parts, part_count, reserved, lsn_out);
    if (rc == FTK_OK)
        log->lsn_owned = *lsn_end_out = *lsn_out + rfl__record_bytes(size);
    FTK_DEBUG_ASSERT(rfl__check(log));
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl_append(struct rfl_log *log, uint32_t stream, uint8_t kind, const struct rfl_part *parts,
           size_t part_count, uint64_t *lsn_out, uint64_t *lsn_end_out)
{
    return append_public(log, stream, kind, parts, part_count, false, lsn_out, lsn_end_out);
}

ftk_status
rfl_append_reserved(struct rfl_log *log, uint32_t stream, uint8_t kind,
                    const struct rfl_part *parts, size_t part_count, uint64_t *lsn_out,
                    uint64_t *lsn_end_out)
{
    return append_public(log, stream, kind, parts, part_count, true, lsn_out, lsn_end_out);
}

ftk_status
rfl_segment_end(struct rfl_log *log, uint64_t *lsn_end_out)
{
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&log->mutex);
    FTK_ASSERT(log->epoch_begun); /* a filler has the salt of this open */
    *lsn_end_out = log->buffers[log->active].segment->lsn_end;
    while (rc == FTK_OK && log->buffers[log->active].segment->lsn_end == *lsn_end_out)
        rc = log->failed ? rfl__failed(log) : segment_switch(log, false);
    FTK_DEBUG_ASSERT(rfl__check(log));
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl__append_close(struct rfl_log *log)
{
    struct rfl__record_header header = {.flags = RFL_FLAG_CLOSE};
    uint64_t lsn;
    ftk_status rc;

    ftk_mutex_lock(&log->mutex);
    rc = append(log, &header, NULL, 0, true, &lsn);
    ftk_mutex_unlock(&log->mutex);
    return rc;
}

ftk_status
rfl__append_skip_to(struct rfl_log *log, const struct rfl__segment *segment)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(segment != NULL);
    while (rc == FTK_OK && log->buffers[log->active].segment != segment)
        rc = log->failed ? rfl__failed(log) : segment_switch(log, true);
    return rc;
}

ftk_status
rfl__append_close_in_next(struct rfl_log *log)
{
    const struct rfl__segment *next = log->buffers[log->active].segment->next;
    ftk_status rc = rfl__append_close(log); /* a filler has the salt of this open */

    ftk_mutex_lock(&log->mutex);
    if (rc == FTK_OK)
        rc = rfl__append_skip_to(log, next);
    ftk_mutex_unlock(&log->mutex);
    return rc != FTK_OK ? rc : rfl__append_close(log);
}

uint64_t
rfl_lsn_end(struct rfl_log *log)
{
    return atomic_load_explicit(&log->lsn_end, memory_order_acquire);
}
