/* SPDX-License-Identifier: Apache-2.0 */
/* engine/maintain/warm_file.c -- which pages were in the cache: data.kdb.warm. */
#include "engine/maintain/warm.h"

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

enum {
    PAGES_MIN = 256,          /* fewer are read soon enough when they are missed */
    BYTES_MAX = 256 << 20,    /* of a file that is read: runs of a cache of a terabyte */
    DISK_SHARE = 64,          /* the file is at most this part of what is free, */
    BLOCK_BYTES = 4096,       /* in whole blocks */
    INTERVAL_MS = 300 * 1000, /* between two checkpoints that write it */
};

/* ---- read ------------------------------------------------------------------------------------ */

static ftk_status
file_load(kiln_db *db, struct ftk_file *file, struct warm_pages *pages)
{
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(file, &size));
    if (size <= WARM_RUNS || size > BYTES_MAX)
        goto out;
    FTK_TRY(ftk_alloc((size_t)size, (void **)&pages->bytes));
    FTK_TRY(ftk_file_read(file, pages->bytes, (size_t)size, 0));
    if (memcmp(pages->bytes + WARM_MAGIC_AT, WARM_MAGIC, sizeof(WARM_MAGIC) - 1) != 0 ||
        ftk_get_le64(pages->bytes + WARM_CHECKSUM) !=
            ftk_checksum(pages->bytes + WARM_RUNS, (size_t)size - WARM_RUNS, db->salt))
        goto out;
    pages->at = pages->bytes + WARM_RUNS;
    pages->end = pages->bytes + size;
out:
    return rc;
}

void
warm_file_read(kiln_db *db, struct warm_pages *pages)
{
    struct ftk_file *file = NULL;
    struct space_stats space;

    space_stats(db->space, &space);
    *pages = (struct warm_pages){.whole = UINT64_MAX};
    pages->wide = space.pages_live * db->page_bytes <= cache_limit() / 4 * 3;
    if (ftk_file_open_in(db->dir, WARM_FILE, FTK_OPEN_READ_ONLY, &file) == FTK_OK &&
        file_load(db, file, pages) != FTK_OK)
        ftk_log(&db->log_to, FTK_LOG_INFO, "%s: ignored: %s", file->path, ftk_error_last()->text);
    ftk_file_close(file);
}

/* The next run of those that lie in the file's address space; false: there is none. */
static bool
run_next(const kiln_db *db, struct warm_pages *pages)
{
    uint64_t gap = 0, count = 0;

    if (pages->at == pages->end)
        return false;
    pages->at = ftk_varint_get(pages->at, pages->end, &gap);
    if (pages->at != NULL)
        pages->at = ftk_varint_get(pages->at, pages->end, &count);
    if (pages->at == NULL || gap >= db->fast->pages_max - pages->next ||
        count > db->fast->pages_max - pages->next - gap) {
        pages->at = pages->end; /* written so, or forged: the rest says nothing */
        return false;
    }
    pages->next += gap;
    pages->left = count;
    return true;
}

size_t
warm_pages_next(kiln_db *db, struct warm_pages *pages, uint64_t *ids, size_t most)
{
    uint64_t live = 0, of = UINT64_MAX;
    size_t n = 0;

    FTK_ASSERT(most >= 64);
    while (n + 64 <= most && (pages->left > 0 || run_next(db, pages))) {
        uint64_t word = pages->next / 64, step = 64 - pages->next % 64;
        if (pages->left == 0)
            continue;
        if (word != of) {
            of = word;
            live = word == pages->whole ? 0 : space_live_bits(db->space, word * 64);
        }
        if (live != 0 && !pages->wide)
            step = 1;
        if ((live >> (pages->next % 64) & 1) != 0 && !pages->wide)
            ids[n++] = pages->next;
        for (; live != 0 && pages->wide; live &= live - 1)
            ids[n++] = word * 64 + (uint64_t)__builtin_ctzll(live);
        if (pages->wide)
            pages->whole = word;
        step = step < pages->left ? step : pages->left;
        pages->next += step;
        pages->left -= step;
    }
    return n;
}

void
warm_pages_release(struct warm_pages *pages)
{
    ftk_free(pages->bytes);
    *pages = (struct warm_pages){0};
}

/* ---- written --------------------------------------------------------------------------------- */

struct runs { /* as they are written */
    uint8_t *bytes;
    size_t size, capacity;
    uint64_t end, first, count, pages; /* of the last run, of the open one; of all */
};

static ftk_status
run_close(struct runs *runs)
{
    uint8_t *at;

    if (runs->count == 0)
        return FTK_OK;
    if (runs->capacity - runs->size < (size_t)2 * FTK_VARINT_MAX) {
        ftk_status rc = ftk_realloc((void **)&runs->bytes, runs->capacity * 2 + 4096);
        if (rc != FTK_OK)
            return rc;
        runs->capacity = runs->capacity * 2 + 4096;
    }
    at = ftk_varint_put(runs->bytes + runs->size, runs->first - runs->end);
    at = ftk_varint_put(at, runs->count);
    runs->size = (size_t)(at - runs->bytes);
    runs->end = runs->first + runs->count;
    runs->pages += runs->count;
    runs->count = 0;
    return FTK_OK;
}

static ftk_status
runs_collect(const kiln_db *db, struct runs *runs)
{
    uint64_t first = 0, bits;
    ftk_status rc = FTK_OK;

    runs->capacity = 4096;
    runs->size = WARM_RUNS;
    FTK_TRY(ftk_alloc(runs->capacity, (void **)&runs->bytes));
    for (; cache_kept_next(db->cache, &first, &bits); first += 64) {
        for (; bits != 0; bits &= bits - 1) {
            uint64_t page = first + (uint64_t)__builtin_ctzll(bits);
            if (runs->count == 0 || page != runs->first + runs->count) {
                FTK_TRY(run_close(runs));
                runs->first = page;
            }
            runs->count++;
        }
    }
    rc = run_close(runs);
out:
    return rc;
}

/* What a crash cuts does not fit its checksum: no sync, no other name. */
static ftk_status
file_store(kiln_db *db, const struct runs *runs)
{
    uint64_t free_bytes = 0, total_bytes = 0;
    struct ftk_file *file = NULL;
    ftk_status rc;

    FTK_TRY(ftk_dir_space(db->dir, &free_bytes, &total_bytes));
    if (free_bytes / DISK_SHARE < runs->size + BLOCK_BYTES) {
        rc = FTK_FAIL(FTK_NOSPACE, "disk space is low");
        goto out;
    }
    FTK_TRY(ftk_file_open_in(db->dir, WARM_FILE, FTK_OPEN_CREATE, &file));
    FTK_TRY(ftk_file_write(file, runs->bytes, runs->size, 0));
    rc = ftk_file_truncate(file, runs->size);
out:
    ftk_file_close(file);
    return rc;
}

void
warm_file_write(kiln_db *db)
{
    struct ftk_error before = *ftk_error_last();
    struct runs runs = {0};
    ftk_status rc;

    if (!atomic_load(&db->warm.whole))
        return;
    rc = runs_collect(db, &runs);
    if (rc == FTK_OK && runs.pages >= PAGES_MIN) {
        memcpy(runs.bytes + WARM_MAGIC_AT, WARM_MAGIC, sizeof(WARM_MAGIC) - 1);
        ftk_put_le64(runs.bytes + WARM_CHECKSUM,
                     ftk_checksum(runs.bytes + WARM_RUNS, runs.size - WARM_RUNS, db->salt));
        rc = file_store(db, &runs);
    }
    ftk_free(runs.bytes);
    if (rc != FTK_OK) {
        ftk_log(&db->log_to, FTK_LOG_INFO, "%s: cannot write %s: %s", db->path, WARM_FILE,
                ftk_error_last()->text);
        (void)ftk_dir_remove(db->dir, WARM_FILE); /* on a full disk its space is of more use */
    }
    ftk_error_set(&before);
}

void
warm_file_write_soon(kiln_db *db)
{
    uint64_t now = ftk_clock_ns();

    if (db->manual ||
        (db->warm.written_ns != 0 && now < db->warm.written_ns + INTERVAL_MS * UINT64_C(1000000)))
        return;
    if (db->warm.written_ns != 0) /* the first one begins the time */
        warm_file_write(db);
    db->warm.written_ns = now;
}
