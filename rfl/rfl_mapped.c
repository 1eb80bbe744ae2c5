/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_mapped.c -- see rfl/rfl_mapped.h. */
#include "rfl/rfl_mapped.h"

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/park.h"
#include "ftk/shared_map.h"
#include "rfl/rfl_size.h"

enum {
    /* Creating the file costs as much as a few hundred writes.  So many short commits within
     * IDLE_NS are worth it, and it is removed after that time without an append. */
    COMMITS_MANY = 128,
    IDLE_NS = 1000000000,
    WRITE_NS = 100000000, /* the flusher writes the segment so often */
};

static size_t
offset_of(uint64_t lsn)
{
    return RFL_BLOCK + lsn % RFL_MAPPED_SPAN;
}

/* ---- writing --------------------------------------------------------------------------------- */

void
rfl__mapped_kept_update(struct rfl_log *log)
{
    const uint64_t written = log->lsn_written;
    const uint64_t kept = written >= log->mapped.lsn_omitted ? log->lsn_end : written;

    FTK_ASSERT(kept - written <= RFL_MAPPED_SPAN); /* invariant 1 */
    if (kept > log->lsn_kept)
        atomic_store_explicit(&log->lsn_kept, kept, memory_order_release);
}

void
rfl__mapped_put(struct rfl_log *log, const uint8_t *record, uint64_t size)
{
    const uint64_t end = log->lsn_end;

    if (log->mapped.memory == NULL || record == NULL || size > RFL_MAPPED_RECORD_MAX ||
        end - log->lsn_written > RFL_MAPPED_SPAN) {
        log->mapped.lsn_omitted = end;
        return;
    }
    memcpy(log->mapped.memory + offset_of(end - size), record, (size_t)size);
    if (ftk_file_is_leased(log->lock_file)) /* invariant 6 */
        rfl__mapped_kept_update(log);
    else
        log->mapped.lsn_omitted = end;
}

/* The file is not synced, because RFL_OS guarantees nothing after a power cut.  It gets its name
 * last, so that no reader finds it without its rights or its version. */
static ftk_status
file_create(const struct rfl_log *log, uint64_t number, void **memory_out)
{
    const unsigned flags =
        FTK_OPEN_CREATE | FTK_OPEN_EXCLUSIVE | (log->model != NULL ? FTK_OPEN_PRIVATE : 0);
    uint8_t header[RFL_SEGMENT_HEADER_USED] = RFL_MAGIC;
    uint64_t free_bytes, total_bytes;
    struct ftk_file *file = NULL;
    char *name = NULL;
    ftk_status rc;

    FTK_TRY(ftk_dir_space(log->home, &free_bytes, &total_bytes));
    if (free_bytes < RFL_SHRINK_FREE_BYTES || !ftk_file_overwrites_in_place(log->lock_file))
        goto out;
    FTK_TRY(rfl__name_path("", number, RFL_NEW_SUFFIX, &name));
    FTK_TRY(rfl__file_open(log, name, flags, NULL, &file));
    ftk_file_rights_take(file, log->model);
    ftk_put_le32(header + RFL_SEGMENT_VERSION, RFL_MAPPED_VERSION);
    ftk_put_le64(header + RFL_SEGMENT_CHECKSUM, ftk_checksum(header, RFL_SEGMENT_CHECKSUM, 0));
    FTK_TRY(ftk_file_write(file, header, sizeof(header), 0));
    FTK_TRY(ftk_file_allocate(file, 0, RFL_MAPPED_BYTES));
    FTK_TRY(ftk_shared_map(log->home, name, file, RFL_MAPPED_BYTES, true, memory_out));
    rc = ftk_dir_rename(log->home, name, RFL_MAPPED_NAME);
out:
    if (rc != FTK_OK && file != NULL) {
        ftk_shared_unmap(*memory_out, RFL_MAPPED_BYTES);
        *memory_out = NULL;
        (void)rfl__file_remove(log, name, &file->identity); /* or the next open does */
    }
    ftk_free(name);
    ftk_file_close(file);
    return rc;
}

static ftk_status
file_remove(const struct rfl_log *log)
{
    ftk_status rc = rfl__home_check(log);

    if (rc == FTK_OK)
        rc = ftk_dir_remove(log->home, RFL_MAPPED_NAME);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static void
changing_end(struct rfl_log *log)
{
    FTK_ASSERT(log->mapped.changing);
    log->mapped.changing = false;
    ftk_cond_broadcast(&log->prepared);
}

void
rfl__mapped_consider(struct rfl_log *log, uint64_t bytes)
{
    struct rfl__mapped *mapped = &log->mapped;
    void *memory = NULL;

    if (!mapped->allowed || mapped->exists || mapped->changing || log->stop ||
        bytes > RFL_MAPPED_RECORD_MAX)
        return;
    const uint64_t now_ns = ftk_clock_coarse_ns();

    if (now_ns - mapped->since_ns > IDLE_NS) {
        mapped->since_ns = now_ns;
        mapped->commits = 0;
    }
    if (++mapped->commits != COMMITS_MANY)
        return;
    const struct ftk_error before = *ftk_error_last();
    const uint64_t number = log->file_number_next++;

    mapped->changing = true;
    ftk_mutex_unlock(&log->mutex);
    if (file_create(log, number, &memory) != FTK_OK) /* commits continue to write */
        ftk_error_set(&before);
    ftk_mutex_lock(&log->mutex);
    changing_end(log);
    if (memory == NULL)
        return;
    mapped->memory = memory;
    mapped->exists = true;
    mapped->due_ns = ftk_clock_ns() + WRITE_NS;
    rfl__flusher_wake(log);
}

/* A parked segment that cannot be opened now must not fail the log. */
static ftk_status
segment_write(struct rfl_log *log)
{
    const ftk_status rc = ftk_file_unpark(log->buffers[log->active].segment->file);

    return rc == FTK_OK ? rfl__write(log) : rc;
}

ftk_status
rfl__mapped_remove(struct rfl_log *log)
{
    struct rfl__mapped *mapped = &log->mapped;
    ftk_status rc;

    while (mapped->changing)
        ftk_cond_wait(&log->prepared, &log->mutex);
    if (!mapped->exists)
        return FTK_OK;
    uint8_t *const memory = mapped->memory;

    mapped->changing = true;
    mapped->memory = NULL;
    rc = segment_write(log);
    FTK_ASSERT(rc != FTK_OK || log->lsn_kept == log->lsn_written); /* invariant 4 */
    ftk_mutex_unlock(&log->mutex);
    ftk_shared_unmap(memory, RFL_MAPPED_BYTES);
    if (rc == FTK_OK)
        rc = file_remove(log);
    ftk_mutex_lock(&log->mutex);
    mapped->exists = rc != FTK_OK;
    mapped->commits = 0;
    changing_end(log);
    return rc;
}

/* A failed write is in log->error.  Any other step is tried again. */
void
rfl__mapped_tend(struct rfl_log *log)
{
    struct rfl__mapped *mapped = &log->mapped;
    const uint64_t now_ns = ftk_clock_coarse_ns();

    if (mapped->lsn_tended != log->lsn_end) {
        mapped->lsn_tended = log->lsn_end;
        mapped->since_ns = now_ns;
    }
    if (now_ns - mapped->since_ns > IDLE_NS || mapped->memory == NULL)
        (void)rfl__mapped_remove(log);
    else
        (void)segment_write(log);
    mapped->due_ns = mapped->exists ? ftk_clock_ns() + WRITE_NS : 0;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* A power cut may leave any part of the file, so a damaged header is no error. */
ftk_status
rfl__mapped_load(const struct ftk_dir *dir, uint8_t **image_out)
{
    struct ftk_file *file = NULL;
    uint64_t size;
    ftk_status rc;

    *image_out = NULL;
    FTK_TRY(ftk_file_open_in(dir, RFL_MAPPED_NAME, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(ftk_file_size(file, &size));
    FTK_TRY(FTK_NEW_ARRAY(image_out, RFL_MAPPED_BYTES));
    uint8_t *const image = *image_out;

    size = size < RFL_MAPPED_BYTES ? size : RFL_MAPPED_BYTES;
    if (size > 0 && (rc = ftk_file_read(file, image, (size_t)size, 0)) != FTK_OK)
        (void)ftk_file_read_around(file, image, (size_t)size, 0);
    const uint32_t version = ftk_get_le32(image + RFL_SEGMENT_VERSION);

    if (version > RFL_MAPPED_VERSION &&
        ftk_get_le64(image + RFL_SEGMENT_CHECKSUM) == ftk_checksum(image, RFL_SEGMENT_CHECKSUM, 0))
        rc = FTK_FAIL(FTK_VERSION, "%s: log format %u is not supported; the newest supported is %u",
                      file->path, version, RFL_MAPPED_VERSION);
out:
    ftk_file_close(file);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

uint8_t *
rfl__mapped_find(uint8_t *image, struct rfl__mapped_wanted wanted,
                 struct rfl__record_header *header_out, uint64_t *size_out)
{
    struct rfl__record_header header;
    uint64_t size;

    if (image == NULL ||
        rfl__record_check(image + offset_of(wanted.lsn), RFL_MAPPED_RECORD_MAX, wanted.lsn,
                          wanted.lsn_segment_end, wanted.seed, &header, &size) != RFL__GOOD ||
        header.kind == 0 || (wanted.salt != 0 && header.salt != wanted.salt))
        return NULL;
    *header_out = header;
    *size_out = size;
    return image + offset_of(wanted.lsn);
}

uint64_t
rfl__mapped_next(const uint8_t *image, uint64_t lsn)
{
    uint64_t next = UINT64_MAX;

    for (uint64_t at = lsn + 8; image != NULL && at <= lsn + RFL_MAPPED_SPAN && at < next;
         at += 8) {
        const uint64_t named = ftk_get_le64(image + offset_of(at) + RFL_RECORD_LSN);

        if (named > lsn && named < next && offset_of(named) == offset_of(at))
            next = named;
    }
    return next;
}

ftk_status
rfl__mapped_recover(struct rfl_log *log, const struct ftk_buffer *lsns)
{
    const uint64_t *lsn = (const void *)lsns->bytes;
    size_t left = lsns->size / sizeof(*lsn);
    struct ftk_file *file = NULL;
    ftk_status rc;

    if (log->mapped.image == NULL)
        return FTK_OK;
    FTK_TRY(ftk_buffer_status(lsns));
    for (const struct rfl__segment *s = log->oldest; left > 0; s = s->next) {
        if (*lsn >= s->lsn_end)
            continue;
        FTK_TRY(rfl__file_open(log, s->path, 0, &s->identity, &file));
        for (; left > 0 && *lsn < s->lsn_end; left--, lsn++) {
            const uint8_t *record = log->mapped.image + offset_of(*lsn);
            const uint64_t size = rfl__record_bytes(ftk_get_le32(record + RFL_RECORD_BODY_SIZE));

            FTK_TRY(ftk_file_write(file, record, (size_t)size, rfl__offset(s, *lsn)));
        }
        FTK_TRY(ftk_file_sync(file));
        ftk_file_close(file);
        file = NULL;
    }
    ftk_free(log->mapped.image);
    log->mapped.image = NULL;
    FTK_TRY(file_remove(log));
    rc = ftk_dir_sync(log->home);
out:
    ftk_file_close(file);
    return rc;
}
