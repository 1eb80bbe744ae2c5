/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_fetch.c -- misses: direct reads into the page's own memory.
 *
 * 1. Memory is charged before a page is marked READING, so that nobody waits for memory while
 *    others wait for him.
 * 2. A page is verified before it becomes RESIDENT, a page of a large value by a function of who
 *    fetches it.  One that could not be read or verified is ABSENT again, its memory given back; so
 *    is one that was freed meanwhile.
 * 3. A single page is read on the caller's thread, and so is one short run of a reader.  Others go
 *    through the buffer manager, adjacent ones as one I/O.
 * 4. What is to be pinned becomes RESIDENT with its pin, where this thread reads it: nobody evicts
 *    it in between, and memory charged once is enough.
 */
#include <stdlib.h>

#include "cache/cache_internal.h"
#include "cache/cache_transient.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

enum { HERE_BYTES_MAX = 128 << 10, HERE_ALIGN = 4096 };

void
cache__read_init(struct cache__read *read, struct cache *cache, bool scan)
{
    scan = scan || cache__thread_yield() != NULL; /* cache_yield.c, rule 4 */
    *read = (struct cache__read){
        .cache = cache, .scan = scan, .verify = cache->verify, .context = cache->context};
}

/* Where a page that is READING goes. */
static uint8_t *
read_memory(const struct cache__read *read, uint64_t page_id)
{
    const struct cache_fast *fast = &read->cache->fast;

    return read->raw ? cache_run_address(fast, page_id) : cache_address(fast, page_id);
}

/* READING -> ABSENT, and the memory is given back, but not its charge. */
static void
read_undo(struct cache *cache, uint64_t page_id)
{
    cache__memory_give(cache, &page_id, 1);
    uint32_t state = cache__state_move(cache, page_id, ~(uint32_t)CACHE_FREE, CACHE_ABSENT);
    FTK_ASSERT((state & CACHE_STATE_MASK) == CACHE_READING);
    if ((state & CACHE_FREE) != 0)
        cache__freed_read_ended(cache);
}

static void
read_drop(struct cache *cache, uint64_t page_id)
{
    read_undo(cache, page_id);
    cache__uncharge(cache, 1);
}

static bool
is_ahead(const struct cache__read *read, uint64_t page_id)
{
    return read->ahead && (read->needed == NULL || *read->needed != page_id);
}

/* READING -> RESIDENT, or ABSENT if it could not be read or was freed meanwhile. */
static void
read_finish(const struct cache__read *read, uint64_t page_id, bool ok)
{
    struct cache *cache = read->cache;
    bool pins = read->pinned != NULL, ahead = is_ahead(read, page_id);
    uint32_t flags = (ahead ? 0u : CACHE_REF) | (read->scan ? CACHE_SCANNED : 0u) |
                     (read->raw ? CACHE_RAW : 0u) |
                     (pins ? CACHE_PIN_ONE : 0u); /* there was none: it was not resident */

    if (FTK_UNLIKELY(!ok)) {
        read_drop(cache, page_id);
        return;
    }
    cache__bits_set(&cache->resident, page_id);
    if (ahead)
        cache__unused_set(cache, page_id);
    ok = cache__state_move_unless(cache, page_id, CACHE_FREE, CACHE_STATE_MASK,
                                  CACHE_RESIDENT | flags);
    if (FTK_UNLIKELY(!ok)) {
        cache__bits_clear(&cache->resident, page_id);
        (void)cache__unused_end(cache, page_id);
        read_drop(cache, page_id);
        return;
    }
    if (read->scan)
        cache__ring_add(&cache->scanned, page_id);
    if (pins)
        read->pinned[page_id - read->pinned_first] = true;
}

static ftk_status
read_verify(const struct cache__read *read, uint64_t page_id)
{
    if (read->verify == NULL)
        return FTK_OK;
    return read->verify(read->context, page_id, read_memory(read, page_id));
}

/* What a failed read means: beyond the end of the file is a reference that cannot be. */
static ftk_status
read_failed(struct cache *cache, uint64_t page_id, ftk_status status)
{
    uint64_t end = (page_id + 1) << cache->fast.page_shift;
    uint64_t size;
    struct ftk_error first = *ftk_error_last();

    if (status != FTK_IO)
        return status;
    if (ftk_file_size(cache__file(cache, page_id), &size) != FTK_OK || size >= end) {
        ftk_error_set(&first);
        return status;
    }
    return FTK_FAIL(FTK_CORRUPT, "%s: page %llu lies past the end of the file (%llu bytes)",
                    cache->file->path, (unsigned long long)page_id, (unsigned long long)size);
}

/* The caller is about to wait for this read. */
static void
read_announce(const struct cache__read *read)
{
    if (!read->scan && !read->writer)
        cache__reader_waits(read->cache);
}

/* The page is READING and ours. */
static ftk_status
read_one(const struct cache__read *read, uint64_t page_id)
{
    struct cache *cache = read->cache;
    uint8_t *page = read_memory(read, page_id);
    uint64_t since_ns = ftk_clock_ns();
    ftk_status rc;

    read_announce(read);
    rc = ftk_file_read(cache__file(cache, page_id), page, cache->page_bytes,
                       page_id << cache->fast.page_shift);
    ftk_stall_end(cache->stalls, FTK_STALL_READ, since_ns);
    if (rc != FTK_OK)
        rc = read_failed(cache, page_id, rc);
    else
        rc = read_verify(read, page_id);
    read_finish(read, page_id, rc == FTK_OK);
    return rc;
}

static ftk_status
check_range(struct cache *cache, uint64_t first, uint64_t count)
{
    if (FTK_LIKELY(first < cache->fast.pages_max && count <= cache->fast.pages_max - first))
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "%s: page %llu (%llu pages): no such page; page ids end at %llu",
                    cache->file->path, (unsigned long long)first, (unsigned long long)count,
                    (unsigned long long)cache->fast.pages_max);
}

/* Nobody has a reference to such a page that is not damaged; FTK_OK: it may be what is wanted. */
static ftk_status
check_kind(struct cache *cache, uint64_t page_id, uint32_t state, bool raw)
{
    uint32_t kind = state & CACHE_STATE_MASK;
    bool there = kind == CACHE_RESIDENT || kind == CACHE_EVICTING || kind == CACHE_FRESH;

    if (FTK_UNLIKELY((state & CACHE_FREE) != 0))
        return FTK_FAIL(FTK_CORRUPT, "%s: page %llu is free but still referenced",
                        cache->file->path, (unsigned long long)page_id);
    if (FTK_UNLIKELY(there && ((state & CACHE_RAW) != 0) != raw))
        return FTK_FAIL(FTK_CORRUPT, "%s: page %llu is %spart of a large value", cache->file->path,
                        (unsigned long long)page_id, raw ? "not " : "");
    return FTK_OK;
}

/* Resident and pinned in one step: true.  False: not resident, or not what is wanted (*state_out
 * says what instead). */
static bool
try_pin(const struct cache__read *read, uint64_t page_id, uint32_t *state_out)
{
    struct cache *cache = read->cache;
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word);

    for (;;) {
        uint32_t kind = state & CACHE_STATE_MASK;
        *state_out = state;
        if (kind != CACHE_RESIDENT && kind != CACHE_EVICTING && kind != CACHE_FRESH)
            return false;
        if (FTK_UNLIKELY((state & (CACHE_RAW | CACHE_FREE)) != (read->raw ? CACHE_RAW : 0u)))
            return false;
        uint32_t wanted = (state | (read->scan ? 0u : CACHE_REF)) + CACHE_PIN_ONE;
        if (!read->scan && !read->raw) /* a stream fetches each page that it has read ahead */
            wanted &= ~(uint32_t)CACHE_SCANNED;
        if (kind == CACHE_EVICTING)
            wanted = (wanted & ~(uint32_t)CACHE_STATE_MASK) | CACHE_RESIDENT;
        FTK_ASSERT(CACHE__PINS(wanted) != 0);
        if (cache__move(word, &state, wanted)) {
            if (kind == CACHE_EVICTING)
                atomic_fetch_add_explicit(&cache->rescues, 1, memory_order_relaxed);
            if ((state & CACHE_REF) == 0)
                cache__unused_count(cache, page_id);
            return true;
        }
    }
}

/* ABSENT -> READING, for a page that is charged; false: it is not ABSENT any more, or FREE. */
static bool
mark_reading(struct cache *cache, uint64_t page_id, bool raw)
{
    _Atomic uint32_t *word = cache_state(&cache->fast, page_id);
    uint32_t state = atomic_load(word);

    if (state != CACHE_ABSENT)
        return false;
    while (!cache__move(word, &state, CACHE_READING))
        if (state != CACHE_ABSENT)
            return false;
    cache__memory_take(cache, page_id, raw);
    cache__page_missed(cache, page_id);
    return true;
}

/* ---- the room that a read was given ---- */

/* Up to so many pages of it; they are charged. */
static uint64_t
room_use(const struct cache__read *read, uint64_t pages)
{
    struct cache_room *room = read->room;

    if (FTK_LIKELY(room == NULL))
        return 0;
    if (pages > room->pages)
        pages = room->pages;
    room->pages -= pages;
    return pages;
}

/* Charged, and not needed any more. */
static void
room_return(const struct cache__read *read, uint64_t pages)
{
    if (read->room != NULL)
        read->room->pages += pages;
    else
        cache__uncharge(read->cache, pages);
}

static ftk_status
charge_one(const struct cache__read *read)
{
    return room_use(read, 1) > 0 ? FTK_OK : cache__charge(read->cache, 1, read->writer);
}

/* Some of so many pages, without waiting; 0: there is no memory. */
static uint64_t
charge_some(const struct cache__read *read, uint64_t pages)
{
    uint64_t some = 0;

    if (read->room == NULL || read->room->pages < pages)
        some = cache__charge_some(read->cache, pages);
    return some > 0 ? some : room_use(read, pages);
}

static bool
charge_all(const struct cache__read *read, uint64_t pages)
{
    if (read->room != NULL && read->room->pages >= pages)
        return room_use(read, pages) == pages;
    return cache__charge_now(read->cache, pages);
}

static ftk_status
fetch_one(struct cache__read *read, uint64_t page_id)
{
    struct cache *cache = read->cache;
    bool charged = false, pinned = false;
    ftk_status rc = FTK_OK;
    uint32_t state;

    read->pinned = &pinned;
    read->pinned_first = page_id;
    while (!pinned && !try_pin(read, page_id, &state)) {
        FTK_TRY(check_kind(cache, page_id, state, read->raw));
        if ((state & CACHE_STATE_MASK) != CACHE_ABSENT) {
            cache__wait_page(cache, page_id);
            continue;
        }
        if (!charged) {
            FTK_TRY(charge_one(read));
            charged = true;
            continue;
        }
        if (!mark_reading(cache, page_id, read->raw))
            continue;
        charged = false; /* the page has it now */
        atomic_fetch_add_explicit(&cache->misses, 1, memory_order_relaxed);
        if (!read->scan && !read->raw)
            cache__fill_around(cache, page_id);
        FTK_TRY(read_one(read, page_id));
    }
out:
    read->pinned = NULL;
    FTK_ASSERT(rc == FTK_OK || !pinned);
    if (charged)
        room_return(read, 1);
    return rc;
}

ftk_status
cache_fetch_in(struct cache *cache, uint64_t page_id, unsigned flags, struct cache_room *room)
{
    struct cache__read read;
    ftk_status rc = check_range(cache, page_id, 1);

    if (rc != FTK_OK)
        return rc;
    cache__read_init(&read, cache, (flags & CACHE_SCAN) != 0);
    read.room = room;
    read.writer = room != NULL;
    return fetch_one(&read, page_id);
}

ftk_status
cache_fetch(struct cache *cache, uint64_t page_id, unsigned flags)
{
    return cache_fetch_in(cache, page_id, flags, NULL);
}

/* ---- several at a time ----------------------------------------------------------------------- */

static void
first_error(struct cache__read *read)
{
    if (atomic_exchange(&read->failed, 1) == 0)
        read->error = *ftk_error_last();
}

/* Completion of one I/O; on the buffer manager's thread. */
static void
read_done(void *context, const struct ftk_io *io)
{
    struct cache__read *read = context;
    struct cache *cache = read->cache;
    ftk_status status = io->status;
    uint64_t first = io->offset >> cache->fast.page_shift;
    uint64_t count = io->size >> cache->fast.page_shift;
    FTK_ASSERT(count << cache->fast.page_shift == io->size &&
               first + count <= cache->fast.pages_max);
    bool loose = read->loose;

    if (status != FTK_OK) {
        (void)read_failed(cache, first + count - 1, status);
        first_error(read);
    }
    for (uint64_t id = first; id < first + count; id++) {
        bool ok = status == FTK_OK;
        if (ok && read_verify(read, id) != FTK_OK) {
            first_error(read);
            ok = false;
        }
        read_finish(read, id, ok);
    }
    if (loose)
        atomic_fetch_sub(&cache->loose_pending, 1);
}

/* The run is READING; buf holds bytes for it. */
static void
submit_run(struct cache *cache, struct ftk_iobuf *buf, uint64_t first, size_t count,
           struct ftk_iogroup *group, struct cache__read *read)
{
    FTK_ASSERT(count > 0 && count <= cache->run_pages);
    if (read->loose)
        atomic_fetch_add(&cache->loose_pending, 1);
    for (size_t i = 0; i < count; i++)
        ftk_iobuf_add(buf, read_memory(read, first + i), cache->page_bytes);
    ftk_iobuf_submit(buf, cache__file(cache, first), FTK_IO_READ, NULL,
                     count << cache->fast.page_shift, first << cache->fast.page_shift, group,
                     read_done, read);
}

/* How many pages to charge at once: all of a batch, but no great part of a small cache. */
size_t
cache__batch_pages(struct cache *cache)
{
    uint64_t part = (cache_limit() >> cache->fast.page_shift) / 16;
    return part >= CACHE__BATCH_PAGES ? CACHE__BATCH_PAGES : part < 8 ? 8 : (size_t)part;
}

/* Reads under way that one caller waits for. */
struct reads {
    struct cache__read read;
    struct ftk_iogroup group;
    bool alone;         /* no other batch follows before the wait */
    size_t started;     /* pages, since the last wait */
    uint64_t submit_ns; /* spent since then to submit them, which may wait for buffers; 0: none */
};

static void
reads_init(struct reads *reads, struct cache *cache, bool scan)
{
    cache__read_init(&reads->read, cache, scan);
    ftk_iogroup_init(&reads->group, cache->bufs);
    reads->alone = true;
    reads->started = 0;
    reads->submit_ns = 0;
}

/* The next wait is counted, and this time with it. */
static void
reads_submitted(struct reads *reads, uint64_t since_ns)
{
    reads->submit_ns += ftk_clock_ns() - since_ns;
}

static ftk_status
reads_wait(struct reads *reads)
{
    uint64_t since_ns = reads->submit_ns > 0 ? ftk_clock_ns() - reads->submit_ns : 0;
    ftk_status rc;

    if (reads->submit_ns > 0)
        read_announce(&reads->read);
    rc = ftk_iogroup_wait(&reads->group);
    if (reads->submit_ns > 0)
        ftk_stall_end(reads->read.cache->stalls, FTK_STALL_READ, since_ns);
    reads->submit_ns = 0;
    reads->started = 0;
    if (atomic_load(&reads->read.failed) != 0) { /* its text is better than that of the I/O alone */
        ftk_error_set(&reads->read.error);
        rc = reads->read.error.status;
    }
    return rc;
}

/* Mark READING what is still ABSENT of pages that are charged; what is not is dropped from the
 * list.  Their number. */
size_t
cache__claim(const struct cache__read *read, uint64_t *picked, size_t count)
{
    struct cache *cache = read->cache;
    size_t kept = 0, ahead = 0;

    for (size_t i = 0; i < count; i++) {
        if (!mark_reading(cache, picked[i], read->raw))
            continue;
        ahead += is_ahead(read, picked[i]);
        picked[kept++] = picked[i];
    }
    room_return(read, count - kept);
    if (ahead > 0)
        atomic_fetch_add_explicit(&cache->prefetches, ahead, memory_order_relaxed);
    if (kept > ahead)
        atomic_fetch_add_explicit(&cache->misses, kept - ahead, memory_order_relaxed);
    return kept;
}

/* A buffer for one more I/O of the batch. */
static struct ftk_iobuf *
batch_buffer(struct cache *cache, struct ftk_iobatch *batch, uint64_t pages)
{
    uint64_t bytes = pages << cache->fast.page_shift;
    struct ftk_iobuf *buf = ftk_iobuf_try_acquire(cache->bufs, bytes);

    if (buf == NULL) { /* it may be one of ours that is waited for */
        ftk_iobatch_push(batch);
        ftk_iobuf_acquire_for(cache->bufs, bytes, &buf);
    }
    ftk_iobuf_join(buf, batch);
    return buf;
}

void
cache__submit_claimed(struct cache *cache, const uint64_t *picked, size_t claimed,
                      struct ftk_iogroup *group, struct cache__read *read)
{
    struct ftk_iobatch batch;

    batch.count = 0;
    for (size_t i = 0; i < claimed;) {
        size_t n = cache__run_length(cache, &picked[i], claimed - i);
        struct ftk_iobuf *buf = batch_buffer(cache, &batch, n);
        submit_run(cache, buf, picked[i], n, group, read);
        i += n;
    }
    ftk_iobatch_push(&batch);
}

/*
 * Read a run that is READING on the caller's thread, which saves two switches of threads.  Frames
 * are not adjacent, so the pages are copied from a buffer.  False: there is no memory for that.
 */
static bool
read_here(struct cache__read *read, uint64_t first, size_t count)
{
    struct cache *cache = read->cache;
    struct ftk_io io = {.offset = first << cache->fast.page_shift,
                        .size = count << cache->fast.page_shift};
    uint64_t since_ns = ftk_clock_ns();
    uint8_t *buffer = read->raw ? read_memory(read, first) : NULL;

    FTK_ASSERT(!read->loose && count <= cache->run_pages);
    if (!read->raw && ftk_alloc_aligned(HERE_ALIGN, io.size, (void **)&buffer) != FTK_OK)
        return false;
    read_announce(read);
    io.status = ftk_file_read(cache__file(cache, first), buffer, io.size, io.offset);
    ftk_stall_end(cache->stalls, FTK_STALL_READ, since_ns);
    for (size_t i = 0; i < count && !read->raw && io.status == FTK_OK; i++)
        memcpy(read_memory(read, first + i), buffer + i * cache->page_bytes, cache->page_bytes);
    if (!read->raw)
        ftk_free(buffer);
    read_done(read, &io);
    return true;
}

static bool
is_short_run(const struct cache__read *read, const uint64_t *picked, size_t count)
{
    return count > 0 && count << read->cache->fast.page_shift <= HERE_BYTES_MAX &&
           cache__run_length(read->cache, picked, count) == count;
}

static void
reads_submit(struct reads *reads, const uint64_t *picked, size_t claimed)
{
    uint64_t since_ns = ftk_clock_ns();

    cache__submit_claimed(reads->read.cache, picked, claimed, &reads->group, &reads->read);
    reads_submitted(reads, since_ns);
}

/* Start to read what is absent of one batch.  Where memory is short the reads are waited for in
 * between, since their pages cannot make room before, and it goes on page by page. */
static ftk_status
reads_start(struct reads *reads, const uint64_t *ids, size_t count)
{
    struct cache *cache = reads->read.cache;
    uint64_t picked[CACHE__BATCH_PAGES];
    size_t wanted = cache__pick_absent(cache, ids, count, picked);
    ftk_status rc = FTK_OK;

    FTK_ASSERT(count <= CACHE__BATCH_PAGES);
    for (size_t at = 0, n; at < wanted; at += n) {
        n = charge_some(&reads->read, wanted - at);
        if (n == 0) {
            n = 1;
            FTK_TRY(reads_wait(reads));
            FTK_TRY(cache__charge(cache, n, reads->read.writer));
        }
        size_t claimed = cache__claim(&reads->read, picked + at, n);
        reads->started += claimed;
        if (reads->started == 1 && claimed == 1 && wanted == 1) /* alone, as far as can be seen */
            rc = read_one(&reads->read, picked[at]);
        else if (claimed > 0 && !(reads->alone && claimed == wanted &&
                                  is_short_run(&reads->read, picked, claimed) &&
                                  read_here(&reads->read, picked[0], claimed)))
            reads_submit(reads, picked + at, claimed);
        if (rc != FTK_OK)
            goto out;
    }
out:
    return rc;
}

/* Read pages that are charged and may be needed, and wait for them.  Errors are left to a fetch. */
void
cache__read_now(struct cache *cache, uint64_t *picked, size_t count, const uint64_t *needed,
                bool scan)
{
    struct reads reads;

    reads_init(&reads, cache, scan);
    reads.read.ahead = true;
    reads.read.needed = needed;
    count = cache__claim(&reads.read, picked, count);
    if (count == 0 ||
        (is_short_run(&reads.read, picked, count) && read_here(&reads.read, picked[0], count)))
        return;
    reads_submit(&reads, picked, count);
    (void)reads_wait(&reads);
}

/* Batches follow each other without a wait, up to a part of the cache: those that are read cannot
 * make room. */
ftk_status
cache_fetch_many_in(struct cache *cache, const uint64_t *ids, size_t count, unsigned flags,
                    struct cache_room *room)
{
    /* The writer does not pause, because it holds the writer lock. */
    struct cache__yield *yield = room == NULL ? cache__thread_yield() : NULL;
    size_t batch = cache__batch_pages(cache);
    uint64_t most = (cache_limit() >> cache->fast.page_shift) / 16;
    struct reads reads;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count; i++)
        if (FTK_UNLIKELY(ids[i] >= cache->fast.pages_max))
            return check_range(cache, ids[i], 1);
    reads_init(&reads, cache, (flags & CACHE_SCAN) != 0);
    reads.read.room = room;
    reads.read.writer = room != NULL;
    reads.alone = count <= batch;
    for (size_t i = 0, some; i < count && rc == FTK_OK; i += some) {
        const bool bursts = yield != NULL && cache__burst_begin(cache, yield);

        some = bursts && batch > CACHE__BURST_IOS ? CACHE__BURST_IOS : batch;
        some = count - i < some ? count - i : some;
        if (reads.started + batch > most)
            rc = reads_wait(&reads);
        if (rc == FTK_OK)
            rc = reads_start(&reads, ids + i, some);
        if (bursts) {
            FTK_KEEP_FIRST(reads_wait(&reads));
            cache__burst_end(cache, yield);
        }
    }
    FTK_KEEP_FIRST(reads_wait(&reads));
    for (size_t i = 0; i < count && rc == FTK_OK; i++) { /* those that others are reading */
        cache__wait_page(cache, ids[i]);
        rc = check_kind(cache, ids[i], atomic_load(cache_state(&cache->fast, ids[i])), false);
    }
    return rc;
}

ftk_status
cache_fetch_many(struct cache *cache, const uint64_t *ids, size_t count, unsigned flags)
{
    return cache_fetch_many_in(cache, ids, count, flags, NULL);
}

static void
unpin_those(struct cache *cache, uint64_t first, size_t count, const bool *pinned)
{
    for (size_t i = 0; i < count; i++)
        if (pinned[i])
            cache_unpin(&cache->fast, first + i);
}

/* Up to CACHE__BATCH_PAGES of them are read, as far as they are absent, and pinned. */
static ftk_status
fetch_run_part(struct reads *reads, uint64_t first, size_t count)
{
    uint64_t ids[CACHE__BATCH_PAGES];
    bool pinned[CACHE__BATCH_PAGES] = {false};
    ftk_status rc;

    FTK_ASSERT(count > 0 && count <= CACHE__BATCH_PAGES);
    for (size_t i = 0; i < count; i++)
        ids[i] = first + i;
    reads->read.pinned = pinned;
    reads->read.pinned_first = first;
    rc = reads_start(reads, ids, count);
    FTK_KEEP_FIRST(reads_wait(reads));
    reads->read.pinned = NULL;
    for (size_t i = 0; i < count && rc == FTK_OK; i++) { /* those that were there */
        if (pinned[i])
            continue;
        rc = fetch_one(&reads->read, first + i);
        pinned[i] = rc == FTK_OK;
    }
    if (rc != FTK_OK)
        unpin_those(reads->read.cache, first, count, pinned);
    return rc;
}

/* Mark READING all pages of a run that is charged, or none. */
static bool
claim_whole(struct cache *cache, uint64_t first, uint64_t count)
{
    uint64_t claimed = 0;

    while (claimed < count && mark_reading(cache, first + claimed, true))
        claimed++;
    if (claimed == count)
        return true;
    while (claimed > 0) /* others see to the rest; without it these cannot be verified */
        read_undo(cache, first + --claimed);
    return false;
}

/* Read the whole run with one I/O if it fits and nothing of it is there: then each page can be
 * verified whatever others it takes.  Else nothing happens, and it is not *pinned_out. */
static ftk_status
read_whole(struct reads *reads, uint64_t first, uint64_t count, bool *pinned_out)
{
    struct cache *cache = reads->read.cache;
    bool pinned[CACHE__BATCH_PAGES] = {false};
    struct ftk_iobuf *buf;
    uint64_t since_ns;
    ftk_status rc;

    *pinned_out = false;
    if (count < 2 || count > cache->run_pages || count > cache__batch_pages(cache) ||
        atomic_load(cache_state(&cache->fast, first)) != CACHE_ABSENT ||
        !charge_all(&reads->read, count))
        return FTK_OK;
    if (!claim_whole(cache, first, count)) {
        room_return(&reads->read, count);
        return FTK_OK;
    }
    atomic_fetch_add_explicit(&cache->misses, count, memory_order_relaxed);
    reads->read.pinned = pinned;
    reads->read.pinned_first = first;
    if (count << cache->fast.page_shift > HERE_BYTES_MAX ||
        !read_here(&reads->read, first, count)) {
        since_ns = ftk_clock_ns();
        ftk_iobuf_acquire_for(cache->bufs, count << cache->fast.page_shift, &buf);
        submit_run(cache, buf, first, count, &reads->group, &reads->read);
        reads_submitted(reads, since_ns);
    }
    rc = reads_wait(reads);
    reads->read.pinned = NULL;
    if (rc != FTK_OK)
        unpin_those(cache, first, count, pinned);
    *pinned_out = rc == FTK_OK;
    return rc;
}

/* Bring in and pin what is absent, a batch at a time. */
static ftk_status
fetch_span(struct reads *reads, uint64_t first, uint64_t count)
{
    struct cache *cache = reads->read.cache;
    size_t batch = cache__batch_pages(cache);
    uint64_t done = 0;
    ftk_status rc = FTK_OK;

    while (done < count) {
        size_t part = count - done < batch ? (size_t)(count - done) : batch;
        FTK_TRY(fetch_run_part(reads, first + done, part));
        done += part;
    }
out:
    if (rc != FTK_OK)
        cache_unpin_run(cache, first, done);
    return rc;
}

static ftk_status
fetch_spans(struct reads *reads, const struct cache_run *run)
{
    struct cache *cache = reads->read.cache;
    uint64_t tail = run->first + run->count - run->tail; /* its first page */
    uint64_t end = run->first + run->count;
    bool whole;
    ftk_status rc;

    if (run->tail == 0)
        return fetch_span(reads, run->first, run->count);
    rc = read_whole(reads, run->first, run->count, &whole);
    if (rc != FTK_OK || whole)
        return rc;
    /* Each page finds pinned what it takes to verify it: the tail but for its first page, that one,
     * the others.  Nobody holds a page READING while he waits for one. */
    rc = fetch_span(reads, tail + 1, end - tail - 1);
    if (rc != FTK_OK)
        return rc;
    rc = fetch_span(reads, tail, 1);
    if (rc == FTK_OK) {
        rc = fetch_span(reads, run->first, tail - run->first);
        if (rc != FTK_OK)
            cache_unpin(&cache->fast, tail);
    }
    if (rc != FTK_OK)
        cache_unpin_run(cache, tail + 1, end - tail - 1);
    return rc;
}

/* Memory for all that is absent of the run, before any of it is pinned.  Pages that are evicted
 * after this look are few: what they need is waited for with pages pinned, but at one's turn. */
static ftk_status
run_room(struct cache *cache, const struct cache_run *run, struct cache_room *room, bool *turn_out)
{
    uint64_t absent = 0;
    ftk_status rc;

    *turn_out = false;
    for (uint64_t i = 0; i < run->count; i++)
        absent +=
            (atomic_load_explicit(cache_state(&cache->fast, run->first + i), memory_order_relaxed) &
             CACHE_STATE_MASK) == CACHE_ABSENT;
    if (absent <= room->pages)
        return FTK_OK;
    absent -= room->pages;
    if (!cache__charge_now(cache, absent)) {
        FTK_TRY(cache_turn_take(cache, absent));
        *turn_out = true;
        FTK_TRY(cache__charge(cache, absent, run->room != NULL));
    }
    room->pages += absent;
    rc = FTK_OK;
out:
    return rc;
}

ftk_status
cache_fetch_run(struct cache *cache, const struct cache_run *run)
{
    struct cache_room own = {0}, *room = run->room != NULL ? run->room : &own;
    struct reads reads;
    bool turn;
    ftk_status rc = check_range(cache, run->first, run->count);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(run->count > 0 && run->tail <= run->count);
    if (run->count << cache->fast.page_shift > cache_limit())
        return FTK_FAIL(FTK_NOMEM, "cannot load %llu pages at once: the cache limit is %llu bytes",
                        (unsigned long long)run->count, (unsigned long long)cache_limit());
    if (!cache_run_fits(&cache->fast, run->first, run->count))
        return FTK_FAIL(FTK_CORRUPT, "%s: the large value at page %llu overlaps the space map",
                        cache->file->path, (unsigned long long)run->first);
    if (cache_pin_resident(cache, run->first, run->count, true))
        return FTK_OK;
    rc = cache__zone_hold(cache, run->first + run->count - 1);
    if (rc != FTK_OK)
        return rc;
    reads_init(&reads, cache, false);
    reads.read.raw = true;
    reads.read.room = room;
    reads.read.writer = run->room != NULL;
    reads.read.verify = run->verify;
    reads.read.context = run->context;
    rc = run_room(cache, run, room, &turn);
    if (rc == FTK_OK)
        rc = fetch_spans(&reads, run);
    if (turn)
        cache_turn_give(run->count, rc == FTK_NOMEM);
    cache_room_give(cache, &own);
    cache__zone_release(cache, run->first);
    return rc;
}

bool
cache_pin_resident(struct cache *cache, uint64_t first, uint64_t count, bool raw)
{
    const struct cache__read read = {.cache = cache, .raw = raw};
    uint64_t pinned = 0;
    uint32_t state;

    if (check_range(cache, first, count) != FTK_OK) /* who fetches them gets the error */
        return false;
    while (pinned < count && try_pin(&read, first + pinned, &state))
        pinned++;
    if (pinned < count)
        cache_unpin_run(cache, first, pinned);
    return pinned == count;
}

/* ---- many short runs ------------------------------------------------------------------------- */

struct claimed_runs { /* READING, so none overlaps another; ascending */
    const struct cache_run *runs[CACHE_RUNS_MAX];
    size_t count;
};

static int
run_order(const void *left, const void *right)
{
    const struct cache_run *const *a = left, *const *b = right;

    return ftk_u64_order(&(*a)->first, &(*b)->first);
}

static ftk_status
runs_verify(void *context, uint64_t page_id, const void *page)
{
    const struct claimed_runs *claimed = context;
    const struct cache_run *run;
    size_t low = 0, high = claimed->count;

    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        if (claimed->runs[middle]->first <= page_id)
            low = middle;
        else
            high = middle;
    }
    run = claimed->runs[low];
    FTK_ASSERT(page_id - run->first < run->count);
    return run->verify(run->context, page_id, page);
}

/* All memory is charged before the first page is marked (1); the first runs get what there is. */
static void
runs_claim(struct cache *cache, const struct cache_run *runs, size_t count,
           struct claimed_runs *claimed)
{
    uint64_t most = (cache_limit() >> cache->fast.page_shift) / 16, wanted = 0, charged, room;

    for (size_t i = 0; i < count; i++)
        wanted += runs[i].count;
    room = charged = cache__charge_some(cache, wanted < most ? wanted : most);
    claimed->count = 0;
    for (const struct cache_run *run = runs; run < runs + count; run++) {
        FTK_ASSERT(run->count > 0 && run->verify != NULL);
        if (run->count > room || run->count > cache->run_pages ||
            !cache_run_fits(&cache->fast, run->first, run->count) ||
            !cache__zone_try_hold(cache, run->first + run->count - 1))
            continue;
        bool whole = claim_whole(cache, run->first, run->count);
        cache__zone_release(cache, run->first);
        if (!whole)
            continue;
        room -= run->count;
        claimed->runs[claimed->count++] = run;
    }
    cache__uncharge(cache, room);
    atomic_fetch_add_explicit(&cache->prefetches, charged - room, memory_order_relaxed);
    qsort(claimed->runs, claimed->count, sizeof(claimed->runs[0]), run_order);
}

/* Neighbours share an I/O, but no run is cut in two.  read_done ends pages in ascending order, so
 * the tail needs no pin: it is still READING while the pages before it are verified. */
void
cache_read_runs(struct cache *cache, const struct cache_run *runs, size_t count)
{
    struct claimed_runs claimed;
    struct ftk_iobatch batch;
    struct reads reads;
    uint64_t since_ns;

    FTK_ASSERT(count <= CACHE_RUNS_MAX);
    runs_claim(cache, runs, count, &claimed);
    if (claimed.count == 0)
        return;
    reads_init(&reads, cache, cache_thread_is_transient());
    reads.read.raw = reads.read.ahead = true;
    reads.read.verify = runs_verify;
    reads.read.context = &claimed;
    if (reads.read.scan)
        cache__zone_populate(cache, claimed.runs, claimed.count);
    batch.count = 0;
    since_ns = ftk_clock_ns();
    for (size_t i = 0; i < claimed.count;) {
        uint64_t first = claimed.runs[i]->first, pages = 0;
        while (i < claimed.count && claimed.runs[i]->first == first + pages &&
               pages + claimed.runs[i]->count <= cache->run_pages)
            pages += claimed.runs[i++]->count;
        submit_run(cache, batch_buffer(cache, &batch, pages), first, pages, &reads.group,
                   &reads.read);
    }
    ftk_iobatch_push(&batch);
    reads_submitted(&reads, since_ns);
    (void)reads_wait(&reads);
}

/* ---- reads that nobody waits for ------------------------------------------------------------- */

/* Start one read that nobody waits for; false: no buffer to be had. */
static bool
prefetch_run(struct cache *cache, const uint64_t *ids, size_t count, bool scan)
{
    struct ftk_iobuf *buf =
        ftk_iobuf_try_acquire(cache->bufs, (uint64_t)count << cache->fast.page_shift);
    size_t claimed = 0;

    if (buf == NULL)
        return false;
    if (!cache__charge_try(cache, count)) {
        ftk_iobuf_release(buf);
        return false;
    }
    while (claimed < count && mark_reading(cache, ids[claimed], false))
        claimed++;
    cache__uncharge(cache, count - claimed);
    if (claimed == 0) {
        ftk_iobuf_release(buf);
        return true;
    }
    atomic_fetch_add_explicit(&cache->prefetches, claimed, memory_order_relaxed);
    submit_run(cache, buf, ids[0], claimed, &cache->loose, &cache->loose_read[scan]);
    return true;
}

void
cache_prefetch(struct cache *cache, const uint64_t *ids, size_t count, unsigned flags)
{
    uint64_t picked[CACHE__BATCH_PAGES];
    size_t batch = cache__batch_pages(cache);
    const bool scan = (flags & CACHE_SCAN) != 0 || cache__thread_yield() != NULL;

    for (size_t i = 0; i < count; i += batch) {
        size_t n =
            cache__pick_absent(cache, ids + i, count - i < batch ? count - i : batch, picked);
        for (size_t k = 0; k < n;) {
            size_t run = cache__run_length(cache, &picked[k], n - k);
            if (!prefetch_run(cache, &picked[k], run, scan))
                return;
            k += run;
        }
    }
}
