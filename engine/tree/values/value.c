/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/values/value.c -- large values: runs of pages outside the leaf.
 *
 * A value of up to LARGE_PIECE_BYTES is one run: its bytes, then a checksum for each page that
 * holds any.  A larger one is cut into pieces of so many bytes, each such a run, and one more run
 * lists their first pages: 258 pieces at most, 1,548 bytes.
 *
 * 1. Only a few pages of a run are held at a time, so that a value of any size is written, read and
 *    replayed in the smallest cache: VALUE_PART_BYTES while it is written, hold_pages while it is
 *    read.  The exception is value_pin, which lends a value as a whole, if it is small beside the
 *    cache.
 * 2. The pages from the first checksum on are the run's tail.  Its first page may hold data as
 *    well.  The tail is held as long as any page of the run is; a page of data is verified against
 *    it when it is read, before anyone can see it.
 * 3. The runs of a value that is given up half way are the last pages that the transaction made
 *    (value_runs_drop): nothing else makes any from the value's beginning until it is in its place.
 * 4. The seed of the checksums has the birth of the value in it: what another value left in these
 *    pages, checksums included, does not pass for this one.
 * 5. In an encrypted database a run is *framed*: each page has its own header and checksum
 *    (engine/page/value_page.h), and there is no tail.  A part is filled in one piece, and is
 *    spread over its pages when it is closed.
 * 6. A value that would waste much of its last page goes to slabs instead (slab.h).
 *    The calls of this file pass it on.
 * 7. A *long* value is one that cannot be held at once (rule 1).  Writing it, or reading it in
 *    order, does not displace the working set: those pages are the first to be evicted.
 */
#include <string.h>

#include "cache/cache_transient.h"
#include "engine/page/value_page.h"
#include "engine/tree/values/slab.h"
#include "engine/txn/txn_spill.h"
#include "ftk/area.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    HOLD_BYTES_MAX = 4 << 20, /* read at a time, */
    HOLD_PART = 16,           /* but no more than this part of the cache */
    POPULATE_BYTES_MIN = 8192,
    HISTORY_PAGES_MIN = 8,        /* see read_ahead */
    HISTORY_PIECES_MIN = 3,       /* the same, in multiples of the caller's piece */
    STREAM_BYTES_MIN = 128 << 10, /* a shorter read may be random, and is cached as usual */
    AHEAD_IO_BYTES = 256 << 10,   /* a multiple of every page size */
};

/* ---- a run ----------------------------------------------------------------------------------- */

static uint64_t
sums_offset(uint64_t bytes)
{
    return (bytes + 7) & ~UINT64_C(7);
}

static bool
is_framed(const kiln_db *db)
{
    return db->keys.data != NULL;
}

/* Of content, in each page. */
static uint64_t
content_bytes(const kiln_db *db)
{
    return is_framed(db) ? value_page_bytes(db->page_bytes) : db->page_bytes;
}

/* Data pages held at a time. */
static uint32_t
hold_pages(const kiln_txn *txn)
{
    uint64_t bytes = cache_limit() / HOLD_PART;
    uint64_t pages = (bytes < HOLD_BYTES_MAX ? bytes : HOLD_BYTES_MAX) / txn->db->page_bytes;

    return pages > 0 ? (uint32_t)pages : 1;
}

/* Rule 7. */
static bool
is_long(const kiln_txn *txn, uint64_t size)
{
    return size > (uint64_t)hold_pages(txn) * txn->db->page_bytes;
}

static struct value_run
run_of(const kiln_db *db, uint64_t first, uint64_t bytes, uint64_t birth)
{
    struct value_run run = {.first = first, .bytes = bytes, .birth = birth};
    uint64_t page = db->page_bytes;
    uint8_t seed[8];

    FTK_ASSERT(bytes > 0 && bytes <= LARGE_PIECE_BYTES);
    if (is_framed(db)) {
        run.data_pages = run.tail_at = run.pages = value_page_count(db->page_bytes, bytes);
        return run;
    }
    ftk_put_le64(seed, birth);
    run.seed = db->salt ^ ftk_checksum(seed, sizeof(seed), 0);
    run.data_pages = (uint32_t)((bytes + page - 1) / page);
    run.tail_at = (uint32_t)(sums_offset(bytes) / page);
    run.pages = (uint32_t)((sums_offset(bytes) + UINT64_C(8) * run.data_pages + page - 1) / page);
    return run;
}

static uint8_t *
run_memory(const kiln_txn *txn, const struct value_run *run)
{
    return cache_run_address(txn->fast, run->first);
}

static uint8_t *
run_sum_at(const kiln_txn *txn, const struct value_run *run, uint32_t page)
{
    return run_memory(txn, run) + sums_offset(run->bytes) + UINT64_C(8) * page;
}

/* Of the data in one page. */
static uint64_t
run_sum(const kiln_txn *txn, const struct value_run *run, uint32_t page)
{
    uint64_t at = (uint64_t)page * txn->db->page_bytes;
    uint64_t left = run->bytes - at;
    size_t size = left < txn->db->page_bytes ? (size_t)left : txn->db->page_bytes;

    FTK_DEBUG_ASSERT(page < run->data_pages);
    return ftk_checksum(run_memory(txn, run) + at, size, (run->first + page) ^ run->seed);
}

struct value_run
value_run_make(const kiln_db *db, uint64_t first, uint64_t bytes, uint64_t birth)
{
    return run_of(db, first, bytes, birth);
}

bool
value_page_is_sealed(const kiln_db *db, const struct value_run *run, const uint8_t *memory,
                     uint32_t page)
{
    uint64_t at = (uint64_t)page * db->page_bytes, left = run->bytes - at;

    FTK_ASSERT(page < run->data_pages);
    if (is_framed(db))
        return value_page_belongs(memory + at, run->birth) &&
               ftk_get_le64(memory + at + PAGE_CHECKSUM) ==
                   page_checksum(memory + at, db->page_bytes, run->first + page, db->salt);
    return ftk_get_le64(memory + sums_offset(run->bytes) + UINT64_C(8) * page) ==
           ftk_checksum(memory + at, left < db->page_bytes ? (size_t)left : db->page_bytes,
                        (run->first + page) ^ run->seed);
}

/* Content of a run in memory, from byte `at` on.  `to` may be `memory`. */
static void
content_copy(const kiln_db *db, const uint8_t *memory, uint64_t at, uint8_t *to, size_t size)
{
    const uint64_t each = content_bytes(db);

    if (!is_framed(db)) {
        memcpy(to, memory + at, size);
        return;
    }
    for (size_t part; size > 0; at += part, to += part, size -= part) {
        part = each - at % each < size ? (size_t)(each - at % each) : size;
        memmove(to, memory + at / each * db->page_bytes + VALUE_PAGE_HEADER_BYTES + at % each,
                part);
    }
}

void
value_run_unframe(const kiln_db *db, const struct value_run *run, uint8_t *memory)
{
    if (is_framed(db))
        content_copy(db, memory, 0, memory, (size_t)run->bytes);
}

/* ---- write ----------------------------------------------------------------------------------- */

/* A value for slabs has one part, which is staged in memory until its end. */
static ftk_status
staging_begin(kiln_txn *txn, struct tree *tree, uint64_t size, struct value_writer *writer)
{
    *writer = (struct value_writer){.size = size, .slab_tree = tree};
    if (txn->slabs.staged != NULL)
        return FTK_OK;
    return ftk_alloc((size_t)SLAB_VALUE_PAGES * txn->db->page_bytes, (void **)&txn->slabs.staged);
}

ftk_status
value_writer_begin(kiln_txn *txn, struct tree *tree, uint64_t size, struct value_writer *writer)
{
    ftk_status rc;

    if (slab_takes(txn->db, tree, size))
        return staging_begin(txn, tree, size, writer);
    rc = in_place_end(txn); /* who returns leaves makes pages */
    if (rc != FTK_OK)
        return rc;
    *writer = (struct value_writer){.size = size,
                                    .birth = txn->writer.birth,
                                    .born = txn->writer.born.list.count,
                                    .lane = txn_lane(tree, 0)};
    if (size > KILN_VALUE_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a value of %llu bytes exceeds KILN_VALUE_MAX",
                        (unsigned long long)size);
    FTK_ASSERT(size > 0);
    tree->flags &= (uint8_t)~CATALOG_ALL_SMALL; /* the put of its reference makes the tree dirty */
    writer->list_count = (uint32_t)((size + LARGE_PIECE_BYTES - 1) / LARGE_PIECE_BYTES);
    return FTK_OK;
}

/* A run of so many bytes, with its tail. */
static ftk_status
run_open(kiln_txn *txn, struct value_writer *writer, uint64_t bytes)
{
    struct value_run run = run_of(txn->db, 0, bytes, writer->birth);
    ftk_status rc = txn_run_alloc(txn, writer->lane, run.pages, &run.first);

    if (rc == FTK_OK && run.tail_at < run.pages)
        rc = txn_run_pages(txn, run.first + run.tail_at, run.pages - run.tail_at);
    if (rc != FTK_OK)
        return rc;
    writer->run = run;
    writer->run_done = 0;
    writer->open = true;
    return FTK_OK;
}

/* Pages of the part in hand that are not in the tail: [*from, *to). */
static void
part_pages(const kiln_txn *txn, const struct value_writer *writer, uint32_t *from, uint32_t *to)
{
    uint64_t page = content_bytes(txn->db);
    uint64_t end = (writer->run_done + writer->part + page - 1) / page;

    *from = (uint32_t)(writer->run_done / page);
    *to = end < writer->run.tail_at ? (uint32_t)end : writer->run.tail_at;
    if (*from > *to)
        *from = *to;
}

/* The next part of the open run. */
static ftk_status
part_open(kiln_txn *txn, struct value_writer *writer)
{
    uint64_t left = writer->run.bytes - writer->run_done;
    uint64_t most = VALUE_PART_BYTES / txn->db->page_bytes * content_bytes(txn->db);
    uint32_t from, to;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(writer->open && writer->part == 0 && left > 0);
    writer->part = (uint32_t)(left < most ? left : most);
    part_pages(txn, writer, &from, &to);
    if (from < to)
        rc = txn_run_pages(txn, writer->run.first + from, to - from);
    if (rc != FTK_OK)
        writer->part = 0;
    return rc;
}

/* What is between the last byte and the first checksum, and behind the last checksum. */
static void
gaps_clear(const kiln_txn *txn, const struct value_run *run)
{
    uint64_t page = txn->db->page_bytes;
    uint8_t *sums_end = run_sum_at(txn, run, run->data_pages);
    uint8_t *end = run_memory(txn, run) + (uint64_t)run->pages * page;

    FTK_ASSERT(cache_is_fresh(txn->fast, run->first + run->data_pages - 1));
    FTK_ASSERT(cache_is_fresh(txn->fast, run->first + run->pages - 1));
    memset(run_memory(txn, run) + run->bytes, 0, sums_offset(run->bytes) - run->bytes);
    memset(sums_end, 0, (size_t)(end - sums_end));
}

/* Rule 5: part_close of a framed run.  The last page moves first, so nothing is overwritten. */
static void
framed_part_close(kiln_txn *txn, struct value_writer *writer)
{
    const kiln_db *db = txn->db;
    const struct value_run *run = &writer->run;
    const size_t each = (size_t)content_bytes(db);
    uint32_t from, to;

    part_pages(txn, writer, &from, &to);
    uint8_t *memory = run_memory(txn, run) + (size_t)from * db->page_bytes;
    for (size_t i = to - from, end = writer->part; i-- > 0; end = i * each) {
        const uint64_t id = run->first + from + i;
        uint8_t *page = memory + i * db->page_bytes;

        FTK_ASSERT(cache_is_fresh(txn->fast, id));
        memmove(page + VALUE_PAGE_HEADER_BYTES, memory + i * each, end - i * each);
        value_page_frame(page, db->page_bytes, end - i * each, run->birth);
        ftk_put_le64(page + PAGE_CHECKSUM, page_checksum(page, db->page_bytes, id, db->salt));
    }
    writer->run_done += writer->part;
    writer->part = 0;
    writer->open = writer->run_done < run->bytes;
    cache_dirty_run(txn->cache, run->first + from, to - from);
}

/* The part is filled: sealed and dirty; with the last one the tail, too.  Nothing is stored behind
 * that: from when it is dirty a page of a value may be written by any checkpoint, and evicted by
 * anyone. */
static void
part_close(kiln_txn *txn, struct value_writer *writer)
{
    const struct value_run *run = &writer->run;
    uint64_t page = txn->db->page_bytes;
    uint32_t first = (uint32_t)(writer->run_done / page), behind, from, to;

    if (is_framed(txn->db)) {
        framed_part_close(txn, writer);
        return;
    }
    part_pages(txn, writer, &from, &to);
    writer->run_done += writer->part;
    writer->part = 0;
    writer->open = writer->run_done < run->bytes;
    FTK_ASSERT(writer->run_done % page == 0 || !writer->open);
    behind = writer->open ? (uint32_t)(writer->run_done / page) : run->data_pages;
    for (uint32_t i = first; i < behind; i++) {
        FTK_ASSERT(cache_is_fresh(txn->fast, run->first + i));
        ftk_put_le64(run_sum_at(txn, run, i), run_sum(txn, run, i));
    }
    if (!writer->open)
        gaps_clear(txn, run);
    if (from < to)
        cache_dirty_run(txn->cache, run->first + from, to - from);
    if (!writer->open)
        cache_dirty_run(txn->cache, run->first + run->tail_at, run->pages - run->tail_at);
}

/* Rule 7, for the part that was closed last. */
static ftk_status
last_part_spill(kiln_txn *txn, const struct value_writer *writer)
{
    const uint64_t part = VALUE_PART_BYTES / txn->db->page_bytes;
    const uint64_t end = (writer->run_done - 1) / content_bytes(txn->db) + 1;
    const uint64_t from = (end - 1) / part * part;

    FTK_ASSERT(writer->run_done > 0 && writer->part == 0);
    return txn_spill_upload(txn, writer->run.first + from, end - from);
}

ftk_status
value_writer_next(kiln_txn *txn, struct value_writer *writer, uint8_t **memory_out,
                  size_t *size_out)
{
    uint64_t left = writer->size - writer->done;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(left > 0);
    if (writer->slab_tree != NULL) {
        *memory_out = txn->slabs.staged;
        *size_out = writer->part = (uint32_t)left;
        return FTK_OK;
    }
    if (writer->done > 0 && is_long(txn, writer->size))
        rc = last_part_spill(txn, writer);
    if (rc == FTK_OK && !writer->open)
        rc = run_open(txn, writer, left < LARGE_PIECE_BYTES ? left : LARGE_PIECE_BYTES);
    if (rc == FTK_OK)
        rc = part_open(txn, writer);
    if (rc != FTK_OK)
        return rc;
    *memory_out = run_memory(txn, &writer->run) +
                  writer->run_done / content_bytes(txn->db) * txn->db->page_bytes;
    *size_out = writer->part;
    if (writer->part >= POPULATE_BYTES_MIN)
        ftk_area_populate(*memory_out, writer->part);
    return FTK_OK;
}

void
value_writer_filled(kiln_txn *txn, struct value_writer *writer)
{
    writer->done += writer->part;
    if (writer->slab_tree != NULL)
        return;
    part_close(txn, writer);
    if (writer->open)
        return;
    FTK_ASSERT(writer->listed < writer->list_count);
    page_put_le48(writer->list + (size_t)writer->listed * LARGE_ID_BYTES, writer->run.first);
    writer->listed++;
}

static void
ref_put(uint8_t *ref, uint64_t page, uint64_t size, uint64_t birth)
{
    page_put_le48(ref + LARGE_REF_PAGE, page);
    ftk_put_le64(ref + LARGE_REF_SIZE, size);
    ftk_put_le64(ref + LARGE_REF_BIRTH, birth);
}

ftk_status
value_writer_end(kiln_txn *txn, struct value_writer *writer, kiln_slice key, uint8_t *ref)
{
    uint32_t bytes = writer->list_count * LARGE_ID_BYTES;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(writer->done == writer->size && writer->listed == writer->list_count);
    if (writer->slab_tree != NULL) {
        FTK_TRY(slab_write(txn, writer->slab_tree, key,
                           (kiln_slice){txn->slabs.staged, writer->size}, writer->slab_ref));
        memcpy(ref, writer->slab_ref, LARGE_REF_BYTES);
        goto out;
    }
    if (writer->list_count > 1) {
        FTK_TRY(run_open(txn, writer, bytes));
        FTK_TRY(part_open(txn, writer));
        memcpy(run_memory(txn, &writer->run), writer->list, bytes);
        part_close(txn, writer);
    }
    ref_put(ref, writer->run.first, writer->size, writer->birth);
out:
    return rc;
}

void
value_runs_drop(kiln_txn *txn, const struct value_writer *writer)
{
    struct txn_born *born = &txn->writer.born;

    if (writer->slab_tree != NULL) {
        if (slab_ref_is(writer->slab_ref))
            slab_release(txn, writer->slab_ref);
        return;
    }
    FTK_ASSERT(writer->born <= born->list.count);
    txn_pages_give_back(txn, &born->list, writer->born);
    txn_born_cut(born, writer->born);
}

/* ---- hold and verify ------------------------------------------------------------------------- */

static ftk_status
run_verify(const kiln_txn *txn, const struct value_run *run, uint32_t page)
{
    if (page >= run->data_pages) /* checksums alone: the pages that they are of will tell */
        return FTK_OK;
    if (value_page_is_sealed(txn->db, run, run_memory(txn, run), page))
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "large value: page %llu fails its checksum",
                    (unsigned long long)run->first + page);
}

struct verify {
    const kiln_txn *txn;
    const struct value_run *run;
};

static ftk_status
page_verify(void *context, uint64_t page_id, const void *page)
{
    const struct verify *verify = context;

    (void)page; /* where it always is */
    return run_verify(verify->txn, verify->run, (uint32_t)(page_id - verify->run->first));
}

/* Bring in and pin pages [from, to), the last `tail` of them first.  None: the tail is held. */
static ftk_status
span_hold(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to, uint32_t tail)
{
    struct verify verify = {txn, run};
    struct cache_run span = {.first = run->first + from,
                             .count = to - from,
                             .tail = tail,
                             .verify = page_verify,
                             .context = &verify};

    return from < to ? txn_fetch_run(txn, &span) : FTK_OK;
}

static void
span_release(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to)
{
    if (from < to)
        cache_unpin_run(txn->cache, run->first + from, to - from);
}

/* Of a reference from disk. */
static ftk_status
run_check(const kiln_txn *txn, const struct value_run *run)
{
    if (run->first == 0 || !cache_run_fits(txn->fast, run->first, run->pages))
        return FTK_FAIL(FTK_CORRUPT, "invalid reference to a large value at page %llu",
                        (unsigned long long)run->first);
    return FTK_OK;
}

/* Data pages [from, to), and the tail. */
static ftk_status
run_hold(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to)
{
    uint32_t tail = run->pages - run->tail_at;
    ftk_status rc = run_check(txn, run);

    if (rc != FTK_OK)
        return rc;
    if (cache_is_absent(txn->fast, run->first + from)) {
        txn->misses++;
        txn->values_missed = true;
    }
    if (to > run->tail_at)
        to = run->tail_at;
    if (from == 0 && to == run->tail_at) /* the whole of it: with one I/O, if it can be */
        return span_hold(txn, run, 0, run->pages, tail);
    rc = span_hold(txn, run, run->tail_at, run->pages, tail);
    if (rc != FTK_OK)
        return rc;
    rc = span_hold(txn, run, from, to, 0);
    if (rc != FTK_OK)
        span_release(txn, run, run->tail_at, run->pages);
    return rc;
}

static void
run_release(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to)
{
    span_release(txn, run, from, to < run->tail_at ? to : run->tail_at);
    span_release(txn, run, run->tail_at, run->pages);
}

/* Data pages from `from` up to *to_inout, or fewer.  The limit may fall while they are fetched. */
static ftk_status
part_hold(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t *to_inout)
{
    uint32_t most = hold_pages(txn);
    ftk_status rc;

    do {
        if (*to_inout - from > most)
            *to_inout = from + most;
        rc = run_hold(txn, run, from, *to_inout);
    } while (rc == FTK_NOMEM && (most = hold_pages(txn)) < *to_inout - from);
    return rc;
}

/* ---- find ------------------------------------------------------------------------------------ */

static uint64_t
ref_birth(const uint8_t *ref)
{
    return ftk_get_le64(ref + LARGE_REF_BIRTH);
}

static uint64_t
list_count(uint64_t size)
{
    return (size + LARGE_PIECE_BYTES - 1) / LARGE_PIECE_BYTES;
}

static struct value_run
list_run(const kiln_txn *txn, const uint8_t *ref)
{
    return run_of(txn->db, page_get_le48(ref + LARGE_REF_PAGE),
                  list_count(value_ref_size(ref)) * LARGE_ID_BYTES, ref_birth(ref));
}

/* The run that holds the value's byte at `offset`. */
static ftk_status
run_find(kiln_txn *txn, const uint8_t *ref, uint64_t offset, struct value_run *run_out)
{
    uint64_t size = value_ref_size(ref), page = page_get_le48(ref + LARGE_REF_PAGE);
    uint64_t i = offset / LARGE_PIECE_BYTES;
    uint64_t left = size - i * LARGE_PIECE_BYTES;
    ftk_status rc;

    if (size > KILN_VALUE_MAX || size == 0)
        return FTK_FAIL(FTK_CORRUPT, "large value of %llu bytes", (unsigned long long)size);
    FTK_ASSERT(offset < size && !slab_ref_is(ref));
    if (list_count(size) > 1) {
        struct value_run list = list_run(txn, ref);
        uint8_t id[LARGE_ID_BYTES];
        rc = run_hold(txn, &list, 0, list.data_pages);
        if (rc != FTK_OK)
            return rc;
        content_copy(txn->db, run_memory(txn, &list), i * LARGE_ID_BYTES, id, sizeof(id));
        page = page_get_le48(id);
        run_release(txn, &list, 0, list.data_pages);
    }
    *run_out =
        run_of(txn->db, page, left < LARGE_PIECE_BYTES ? left : LARGE_PIECE_BYTES, ref_birth(ref));
    return run_check(txn, run_out);
}

/* ---- read ahead ------------------------------------------------------------------------------ */

/* The first page in [from, to) that is absent, or else that is not.  `to` if there is none. */
static uint32_t
page_find(const kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to, bool absent)
{
    while (from < to && cache_is_absent(txn->fast, run->first + from) != absent)
        from++;
    return from;
}

/* The number of cached pages directly before `page`, up to `most`. */
static uint32_t
history_pages(const kiln_txn *txn, const struct value_run *run, uint32_t page, uint32_t most)
{
    uint32_t count = 0;

    while (count < most && count < page &&
           !cache_is_absent(txn->fast, run->first + page - count - 1))
        count++;
    return count;
}

/* The same for page 0 of the run that begins at `offset`. */
static uint32_t
history_of_previous_run(kiln_txn *txn, const uint8_t *ref, uint64_t offset, uint32_t most)
{
    struct value_run previous;

    if (offset == 0 || run_find(txn, ref, offset - 1, &previous) != FTK_OK)
        return 0;
    return history_pages(txn, &previous, previous.tail_at, most);
}

/* Read pages [from, to), which lie before the tail, with several I/Os in flight.  Best effort. */
static void
span_read(kiln_txn *txn, const struct value_run *run, uint32_t from, uint32_t to, bool transient)
{
    const uint32_t each = AHEAD_IO_BYTES / txn->db->page_bytes;
    struct cache_run spans[HOLD_BYTES_MAX / AHEAD_IO_BYTES];
    struct verify verify = {txn, run};
    size_t count = 0;

    FTK_ASSERT(to <= run->tail_at && to - from <= HOLD_BYTES_MAX / txn->db->page_bytes);
    for (uint32_t at = from; at < to; at += each)
        spans[count++] = (struct cache_run){.first = run->first + at,
                                            .count = to - at < each ? to - at : each,
                                            .verify = page_verify,
                                            .context = &verify};
    if (span_hold(txn, run, run->tail_at, run->pages, run->pages - run->tail_at) != FTK_OK)
        return;
    const bool was_transient = cache_thread_transient(transient);
    cache_read_runs(txn->cache, spans, count);
    (void)cache_thread_transient(was_transient);
    span_release(txn, run, run->tail_at, run->pages);
}

/*
 * The caller is about to hold data pages [from, to).  If one is absent, read it together with those
 * that the caller is likely to want next.
 *
 * The cached pages directly before the miss are its *history*.  A sequential reader leaves a long
 * one, and a random reader does not.  The read covers twice the history, so it grows as long as the
 * reader continues:
 *
 *     | history | miss, and read ahead  |
 *     |#########|..|....................|.......
 *
 * No state is kept.  So this works for any number of readers, and if each piece has a transaction
 * of its own.  If pages are evicted before their use, so is their history, and the reads shrink.
 * Errors are left to the hold, so a damaged page fails only the piece that needs it.
 */
static void
read_ahead(kiln_txn *txn, const uint8_t *ref, uint64_t run_offset, const struct value_run *run,
           uint32_t from, uint32_t to)
{
    const uint32_t needed_end = to < run->tail_at ? to : run->tail_at;
    const uint32_t miss = page_find(txn, run, from, needed_end, true);

    if (miss >= needed_end || txn->reader.nowait)
        return;
    const uint32_t most = hold_pages(txn);
    const uint32_t history = miss > 0 ? history_pages(txn, run, miss, most)
                                      : history_of_previous_run(txn, ref, run_offset, most);
    const uint32_t block = FTK_AREA_UNIT / txn->db->page_bytes;
    const bool sequential =
        history >= HISTORY_PAGES_MIN && history >= HISTORY_PIECES_MIN * (to - from);
    uint32_t count = sequential ? 2 * history : needed_end - miss;

    if (count > most)
        count = most;
    if (sequential && count >= block) /* so that later reads get huge pages (cache_zones.c) */
        count -= (uint32_t)((run->first + miss + count) % block);
    if (count > run->tail_at - miss)
        count = run->tail_at - miss;
    count = page_find(txn, run, miss, miss + count, false) - miss;
    const bool transient =
        is_long(txn, value_ref_size(ref)) && count * txn->db->page_bytes >= STREAM_BYTES_MIN;
    if (sequential || transient)
        span_read(txn, run, miss, miss + count, transient);
}

/* ---- read ------------------------------------------------------------------------------------ */

ftk_status
value_read(kiln_txn *txn, const uint8_t *ref, uint64_t offset, void *buffer, size_t size)
{
    uint64_t page = content_bytes(txn->db);
    uint8_t *to = buffer;

    if (slab_ref_is(ref))
        return slab_read(txn, ref, offset, buffer, size);
    while (size > 0) {
        struct value_run run;
        uint64_t at = offset % LARGE_PIECE_BYTES, most;
        uint32_t first = (uint32_t)(at / page), end;
        ftk_status rc = run_find(txn, ref, offset, &run);
        if (rc != FTK_OK)
            return rc;
        most = run.bytes - at < size ? run.bytes - at : size;
        end = (uint32_t)((at + most + page - 1) / page);
        read_ahead(txn, ref, offset - at, &run, first, end);
        rc = part_hold(txn, &run, first, &end);
        if (rc != FTK_OK)
            return rc;
        if (most > end * page - at)
            most = end * page - at;
        content_copy(txn->db, run_memory(txn, &run), at, to, (size_t)most);
        run_release(txn, &run, first, end);
        to += most;
        offset += most;
        size -= (size_t)most;
    }
    return FTK_OK;
}

ftk_status
value_pin(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out, kiln_slice *value_out)
{
    uint64_t size = value_ref_size(ref);
    struct value_run run;
    ftk_status rc;

    if (slab_ref_is(ref))
        return slab_value_pin(txn, ref, run_out, value_out);
    FTK_ASSERT(size <= LARGE_PIECE_BYTES);
    rc = run_find(txn, ref, 0, &run);
    if (rc == FTK_OK)
        rc = run_hold(txn, &run, 0, run.data_pages);
    if (rc != FTK_OK)
        return rc;
    *run_out = (struct lent_run){run.first, run.pages, NULL};
    FTK_ASSERT(value_is_contiguous(txn->db, ref));
    *value_out = (kiln_slice){
        run_memory(txn, &run) + (is_framed(txn->db) ? VALUE_PAGE_HEADER_BYTES : 0), (size_t)size};
    return FTK_OK;
}

/* ---- many together --------------------------------------------------------------------------- */

/* Of a value that has only one. */
static struct value_run
only_run(const kiln_txn *txn, const uint8_t *ref)
{
    return run_of(txn->db, page_get_le48(ref + LARGE_REF_PAGE), value_ref_size(ref),
                  ref_birth(ref));
}

/* The pages that a value adds to a batch; 0: its reference is invalid. */
static uint32_t
batch_pages(const kiln_txn *txn, const uint8_t *ref)
{
    struct slab_value value;
    struct value_run run;

    if (slab_ref_is(ref))
        return slab_locate(txn->db, ref, &value) == FTK_OK ? value.count : 0;
    run = only_run(txn, ref);
    return run_check(txn, &run) == FTK_OK ? run.pages : 0;
}

void
value_batch_init(const kiln_txn *txn, struct value_batch *batch, uint64_t pages_max)
{
    uint32_t most = hold_pages(txn);

    batch->count = 0;
    batch->pages = 0;
    batch->pages_max = pages_max < most ? pages_max : most;
}

bool
value_batch_add(const kiln_txn *txn, struct value_batch *batch, const uint8_t *ref)
{
    uint64_t size = value_ref_size(ref);
    uint32_t pages;

    if (size == 0 || size >= CACHE_RUN_SHORT_BYTES || !value_is_absent(txn, ref))
        return true;
    pages = batch_pages(txn, ref);
    if (pages == 0 || pages > batch->pages_max)
        return true;
    if (batch->count == CACHE_RUNS_MAX || batch->pages + pages > batch->pages_max)
        return false;
    memcpy(batch->refs[batch->count++], ref, LARGE_REF_BYTES);
    batch->pages += pages;
    return true;
}

void
value_batch_read(kiln_txn *txn, const struct value_batch *batch)
{
    struct value_run runs[CACHE_RUNS_MAX];
    struct verify verifies[CACHE_RUNS_MAX];
    struct cache_run spans[CACHE_RUNS_MAX];
    uint32_t i = 0;

    if (batch->count == 0 || txn->reader.nowait)
        return;
    slab_batch_read(txn, batch);
    for (uint32_t at = 0; at < batch->count; at++) {
        if (slab_ref_is(batch->refs[at]))
            continue;
        runs[i] = only_run(txn, batch->refs[at]);
        verifies[i] = (struct verify){txn, &runs[i]};
        spans[i] = (struct cache_run){.first = runs[i].first,
                                      .count = runs[i].pages,
                                      .verify = page_verify,
                                      .context = &verifies[i]};
        i++;
    }
    if (i > 0)
        cache_read_runs(txn->cache, spans, i);
}

uint32_t
value_batch_leaf(kiln_txn *txn, struct node leaf, uint32_t from, uint32_t last, uint32_t most)
{
    uint32_t count = (from < last ? last - from : from - last) + 1, done = 0;
    struct value_batch batch;

    FTK_ASSERT(from < node_count(leaf.page) && last < node_count(leaf.page));
    value_batch_init(txn, &batch, UINT64_MAX);
    for (uint32_t i = 0; i < count && done < most; i++) {
        struct node_entry entry;
        node_entry(leaf, from < last ? from + i : from - i, &entry);
        if (entry.large && !value_batch_add(txn, &batch, entry.value))
            break;
        done += entry.large;
    }
    if (batch.count > 1) /* one alone is read sooner by who wants it */
        value_batch_read(txn, &batch);
    return done;
}

/* ---- retire, walk ---------------------------------------------------------------------------- */

ftk_status
value_each_run(kiln_txn *txn, const uint8_t *ref,
               ftk_status (*each)(void *context, const struct value_run *run), void *context)
{
    uint64_t size = value_ref_size(ref);
    struct value_run run;
    ftk_status rc = run_find(txn, ref, 0, &run);

    if (rc == FTK_OK)
        rc = each(context, &run);
    for (uint64_t at = LARGE_PIECE_BYTES; at < size && rc == FTK_OK; at += LARGE_PIECE_BYTES) {
        rc = run_find(txn, ref, at, &run);
        if (rc == FTK_OK)
            rc = each(context, &run);
    }
    if (rc == FTK_OK && list_count(size) > 1) {
        run = list_run(txn, ref);
        rc = each(context, &run);
    }
    return rc;
}

ftk_status
value_check_run(kiln_txn *txn, const struct value_run *run)
{
    ftk_status rc = FTK_OK;

    for (uint32_t from = 0, to; from < run->data_pages && rc == FTK_OK; from = to) {
        to = run->data_pages;
        rc = part_hold(txn, run, from, &to);
        if (rc != FTK_OK)
            break;
        /* In memory, too: damaged checksums may have come in after the data. */
        for (uint32_t i = from; i < to && rc == FTK_OK; i++)
            rc = run_verify(txn, run, i);
        run_release(txn, run, from, to);
    }
    return rc;
}

static ftk_status
going_add(void *context, const struct value_run *run)
{
    kiln_txn *txn = context;
    struct space_extents *going = &txn->writer.going;
    ftk_status rc;

    if (!space_has(txn->db->space, run->first, run->pages))
        return FTK_FAIL(FTK_CORRUPT, "invalid reference to a large value at page %llu",
                        (unsigned long long)run->first);
    rc = space_extents_ensure(going, 1);
    if (rc == FTK_OK)
        space_extents_push(going, space_extent(run->first, run->pages, run->birth));
    return rc;
}

ftk_status
value_retire_prepare(kiln_txn *txn, const uint8_t *ref, uint32_t pages, bool reserve)
{
    ftk_status rc;

    txn->writer.going.count = 0;
    memcpy(txn->slabs.going, ref, LARGE_REF_BYTES);
    if (slab_ref_is(ref)) {
        rc = slab_release_prepare(txn, ref);
        return rc != FTK_OK ? rc : txn_prepare(txn, pages, reserve);
    }
    FTK_TRY(in_place_end(txn));
    FTK_TRY(value_each_run(txn, ref, going_add, txn));
    FTK_TRY(txn_prepare(txn, pages, reserve));
    rc = txn_retire_reserve(txn, txn->writer.going.count);
out:
    return rc;
}

void
value_retire(kiln_txn *txn)
{
    struct space_extents *going = &txn->writer.going;

    if (slab_ref_is(txn->slabs.going)) {
        slab_release(txn, txn->slabs.going);
        return;
    }
    FTK_ASSERT(going->count > 0);
    for (size_t i = 0; i < going->count; i++)
        txn_page_retire(txn, space_extent_page(going->items[i]),
                        space_extent_count(going->items[i]), going->items[i].birth);
    going->count = 0;
}
