/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_out.c -- bytes become frames, which threads may compress side by side.
 *
 * Frames are numbered, and frame n has slot n % slot_count.  written <= taken <= filled:
 *   the caller  fills slot `filled`, and counts it; writes slot `written` once it is packed
 *   a worker    takes slot `taken`, packs it without the mutex, and marks it
 * The mutex guards `filled`, `taken`, `ending` and the marks.  Workers wait for the caller alone
 * and cannot fail, for all their memory is there before they start.
 */
#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/backup/backup_zlib.h"

enum { DIRECT_BYTES_MIN = 64 << 10 }; /* without compression so much is not copied */

struct slot {
    uint8_t *plain, *stored;
    uint32_t plain_bytes, stored_bytes; /* equal: it is stored as it is */
    bool packed;
};

struct worker {
    struct backup_out *out;
    struct ftk_thread thread;
    z_stream stream;
    bool has_stream;
};

struct backup_out {
    struct backup_out_options options;
    uint64_t checksum; /* of the last frame */
    uint8_t *message;  /* an encrypted frame; NULL if the backup is not encrypted */
    struct slot *slots;
    struct worker *workers;
    uint32_t slot_count, worker_count;
    struct ftk_mutex mutex;
    struct ftk_cond has_work, has_packed;
    uint64_t filled, taken, written;
    bool ending;
};

/* What does not get smaller is stored as it is. */
static void
pack(z_stream *stream, struct slot *slot)
{
    int result = deflateReset(stream);

    FTK_ASSERT(result == Z_OK && slot->plain_bytes > 0);
    stream->next_in = slot->plain;
    stream->avail_in = slot->plain_bytes;
    stream->next_out = slot->stored;
    stream->avail_out = slot->plain_bytes - 1;
    result = deflate(stream, Z_FINISH);
    slot->stored_bytes = result == Z_STREAM_END ? (uint32_t)stream->total_out : slot->plain_bytes;
}

static void
worker_run(void *context)
{
    struct worker *worker = context;
    struct backup_out *out = worker->out;

    ftk_mutex_lock(&out->mutex);
    while (!out->ending) {
        if (out->taken == out->filled) {
            ftk_cond_wait(&out->has_work, &out->mutex);
            continue;
        }
        struct slot *slot = &out->slots[out->taken++ % out->slot_count];
        ftk_mutex_unlock(&out->mutex);
        pack(&worker->stream, slot);
        ftk_mutex_lock(&out->mutex);
        slot->packed = true;
        ftk_cond_signal(&out->has_packed);
    }
    ftk_mutex_unlock(&out->mutex);
}

static ftk_status
worker_start(struct backup_out *out, struct worker *worker)
{
    worker->out = out;
    worker->stream = BACKUP_ZLIB_STREAM;
    if (deflateInit2(&worker->stream, (int)out->options.level, Z_DEFLATED, BACKUP_ZLIB_WINDOW, 8,
                     Z_DEFAULT_STRATEGY) != Z_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory to compress the backup");
    worker->has_stream = true;
    if (out->options.threads == 0)
        return FTK_OK;
    return ftk_thread_start(&worker->thread, "kiln-compress", worker_run, worker);
}

ftk_status
backup__out_open(const struct backup_out_options *options, struct backup_out **out_out)
{
    const uint32_t workers = options->level == 0 ? 0 : options->threads > 0 ? options->threads : 1;
    const uint32_t slots = options->threads > 0 ? options->threads + 2 : 1;
    struct backup_out *out = NULL;
    ftk_status rc;

    *out_out = NULL;
    FTK_ASSERT(options->level <= 9 && (options->level > 0 || options->threads == 0));
    FTK_ASSERT(options->frame_bytes > 0 && options->frame_bytes <= FRAME_PLAIN_MAX);
    FTK_TRY(FTK_NEW(&out));
    ftk_mutex_init(&out->mutex);
    ftk_cond_init(&out->has_work);
    ftk_cond_init(&out->has_packed);
    out->options = *options;
    out->checksum = options->checksum;
    if (options->cipher.key != NULL)
        FTK_TRY(ftk_alloc(options->frame_bytes + FTK_CIPHER_TRAILER_BYTES, (void **)&out->message));
    FTK_TRY(FTK_NEW_ARRAY(&out->slots, slots));
    out->slot_count = slots;
    for (uint32_t i = 0; i < slots; i++) {
        FTK_TRY(ftk_alloc((size_t)options->frame_bytes * (workers > 0 ? 2 : 1),
                          (void **)&out->slots[i].plain));
        out->slots[i].stored = out->slots[i].plain + options->frame_bytes;
    }
    if (workers > 0)
        FTK_TRY(FTK_NEW_ARRAY(&out->workers, workers));
    out->worker_count = workers;
    for (uint32_t i = 0; i < workers; i++)
        FTK_TRY(worker_start(out, &out->workers[i]));
    *out_out = out;
    out = NULL;
out:
    backup__out_close(out);
    return rc;
}

void
backup__out_close(struct backup_out *out)
{
    if (out == NULL)
        return;
    ftk_mutex_lock(&out->mutex);
    out->ending = true;
    ftk_cond_broadcast(&out->has_work);
    ftk_mutex_unlock(&out->mutex);
    for (uint32_t i = 0; i < out->worker_count; i++) {
        ftk_thread_join(&out->workers[i].thread);
        if (out->workers[i].has_stream)
            (void)deflateEnd(&out->workers[i].stream);
    }
    for (uint32_t i = 0; i < out->slot_count; i++)
        ftk_free(out->slots[i].plain);
    ftk_free(out->message);
    ftk_free(out->workers);
    ftk_free(out->slots);
    ftk_cond_release(&out->has_packed);
    ftk_cond_release(&out->has_work);
    ftk_mutex_release(&out->mutex);
    ftk_free(out);
}

static ftk_status
frame_write(struct backup_out *out, const void *stored, uint32_t stored_bytes, uint32_t plain_bytes)
{
    uint8_t head[FRAME_HEAD_BYTES];
    ftk_status rc;

    FTK_ASSERT(0 < stored_bytes && stored_bytes <= plain_bytes && plain_bytes <= FRAME_PLAIN_MAX);
    ftk_put_le32(head + FRAME_STORED_BYTES, stored_bytes);
    ftk_put_le32(head + FRAME_PLAIN_BYTES, plain_bytes);
    if (out->message != NULL) {
        backup__frame_encrypt(&out->options.cipher, head, stored, out->message);
        stored = out->message;
        stored_bytes += FTK_CIPHER_TRAILER_BYTES;
    }
    out->checksum = backup__frame_checksum(head, stored, out->checksum);
    ftk_put_le64(head + FRAME_CHECKSUM, out->checksum);
    rc = out->options.write(out->options.context, head, sizeof(head));
    return rc != FTK_OK ? rc : out->options.write(out->options.context, stored, stored_bytes);
}

static ftk_status
oldest_write(struct backup_out *out)
{
    struct slot *slot = &out->slots[out->written++ % out->slot_count];
    uint32_t plain_bytes = slot->plain_bytes;

    ftk_mutex_lock(&out->mutex);
    FTK_ASSERT(out->written <= out->filled);
    while (!slot->packed)
        ftk_cond_wait(&out->has_packed, &out->mutex);
    slot->packed = false;
    ftk_mutex_unlock(&out->mutex);
    slot->plain_bytes = 0;
    return frame_write(out, slot->stored_bytes < plain_bytes ? slot->stored : slot->plain,
                       slot->stored_bytes, plain_bytes);
}

/* The slot that is being filled becomes a frame, if it has anything; the next one is free then. */
static ftk_status
slot_end(struct backup_out *out)
{
    struct slot *slot = &out->slots[out->filled % out->slot_count];

    if (slot->plain_bytes == 0)
        return FTK_OK;
    slot->stored_bytes = slot->plain_bytes;
    if (out->options.threads == 0 && out->options.level > 0)
        pack(&out->workers[0].stream, slot);
    ftk_mutex_lock(&out->mutex);
    slot->packed = out->options.threads == 0;
    out->filled++;
    ftk_cond_signal(&out->has_work);
    ftk_mutex_unlock(&out->mutex);
    return out->filled - out->written == out->slot_count ? oldest_write(out) : FTK_OK;
}

ftk_status
backup__out_put(struct backup_out *out, const void *bytes, size_t size)
{
    const uint32_t most = out->options.frame_bytes;
    const uint8_t *at = bytes;
    ftk_status rc = FTK_OK;

    for (uint32_t part; size > 0; at += part, size -= part) {
        struct slot *slot = &out->slots[out->filled % out->slot_count];
        part = size < most ? (uint32_t)size : most;
        if (out->options.level == 0 && part >= DIRECT_BYTES_MIN) {
            FTK_TRY(slot_end(out));
            FTK_TRY(frame_write(out, at, part, part));
            continue;
        }
        if (part > most - slot->plain_bytes)
            part = most - slot->plain_bytes;
        memcpy(slot->plain + slot->plain_bytes, at, part);
        slot->plain_bytes += part;
        if (slot->plain_bytes == most)
            FTK_TRY(slot_end(out));
    }
out:
    return rc;
}

ftk_status
backup__out_flush(struct backup_out *out)
{
    ftk_status rc = slot_end(out);

    while (rc == FTK_OK && out->written < out->filled)
        rc = oldest_write(out);
    return rc;
}
