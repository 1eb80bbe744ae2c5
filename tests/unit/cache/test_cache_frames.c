/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/cache/test_cache_frames.c -- frames go from page to page, and stay within the limit.
 */
#include "tests/support/simdisk.h"
#include "tests/unit/cache/test_cache_fixture.h"

#define PAGES 65536u /* 256 MiB */

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define SHADOWED 1
#else
#define SHADOWED 0
#endif

static uint64_t
backed_bytes(struct fixture *f)
{
    struct cache_stats stats;

    cache_stats(f->cache, &stats);
    return stats.backed_bytes;
}

static void
check_account(struct fixture *f)
{
    struct cache_stats stats;
    uint64_t bytes = 0;

    for (uint64_t id = 0; id < PAGES; id++)
        bytes += cache_is_absent(f->fast, id) ? 0 : PAGE_BYTES;
    cache_stats(f->cache, &stats);
    CHECK_EQ(stats.used_bytes, bytes);
    /* A block may be in the hands of the thread that populates. */
    CHECK(stats.backed_bytes >= bytes && stats.backed_bytes <= cache_limit() + 2 * MIB);
}

static void
small_databases_stay_small(void)
{
    struct fixture f;

    REQUIRE_OK(cache_limit_set(512 * MIB));
    fixture_open(&f, "data", PAGES);
    REQUIRE_OK(fixture_load(&f, 0, 1));
    REQUIRE_OK(fixture_load(&f, 20100, 300));
    CHECK_EQ(backed_bytes(&f), 301 * PAGE_BYTES);
    fixture_close(&f);
}

static void
copies_go_into_the_frames_of_dead_pages(void)
{
    enum { LIVE = 2000 };
    struct fixture f;

    REQUIRE_OK(cache_limit_set(512 * MIB));
    fixture_open(&f, "data", PAGES);
    for (uint64_t id = 0; id < 10 * LIVE; id++) {
        if (id % LIVE == 0)
            REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
        REQUIRE_OK(cache_reserve(f.cache, 1));
        fixture_make(&f, id, 1, 1);
        if (id >= LIVE)
            cache_dead(f.cache, id - LIVE, 1);
    }
    CHECK(backed_bytes(&f) < 2 * LIVE * PAGE_BYTES); /* with the blocks that are ready ahead */
    for (uint64_t id = 9 * LIVE; id < 10 * LIVE; id++)
        CHECK(!cache_is_absent(f.fast, id) && page_is(fixture_page(&f, id), id));
    fixture_close(&f);
}

static void
idle_frames_yield_to_other_caches_and_to_large_values(void)
{
    struct fixture a, b;

    REQUIRE_OK(cache_limit_set(32 * MIB));
    fixture_open(&a, "a", PAGES);
    fixture_open(&b, "b", PAGES);
    REQUIRE_OK(fixture_load(&a, 0, 9000));
    REQUIRE_OK(fixture_load(&b, 0, 9000));
    CHECK(backed_bytes(&a) + backed_bytes(&b) <= 32 * MIB);
    REQUIRE_OK(cache_reserve(b.cache, 4000));
    REQUIRE_OK(cache_new_run(b.cache, 20000, 4000));
    CHECK(backed_bytes(&a) + backed_bytes(&b) <= 32 * MIB);
    fixture_close(&a);
    fixture_close(&b);
}

static void
a_page_id_changes_its_kind_of_memory(void)
{
    struct fixture f;
    uint64_t at;

    REQUIRE_OK(cache_limit_set(32 * MIB));
    fixture_open(&f, "data", PAGES);
    REQUIRE_OK(cache_new_run(f.cache, 7, 1));
    const uint8_t *place = cache_run_address(f.fast, 7);
    cache_free(f.cache, 7);
    for (int life = 0; life < 3; life++) {
        fixture_make(&f, 7, 1, 1);
        const uint8_t *frame = cache_address(f.fast, 7);
        CHECK(cache_locate(f.cache, frame + 5, &at) && at == 7 * PAGE_BYTES + 5);
        CHECK(!cache_locate(f.cache, place, &at) && !cache_locate(f.cache, &f, &at));
        cache_free(f.cache, 7);
        REQUIRE_OK(cache_new_run(f.cache, 7, 1));
        CHECK(cache_locate(f.cache, place + 5, &at) && at == 7 * PAGE_BYTES + 5);
        CHECK(!cache_locate(f.cache, frame, &at));
        cache_free(f.cache, 7);
        CHECK_EQ(backed_bytes(&f), 2 * PAGE_BYTES);
    }
    check_account(&f);
    fixture_close(&f);
}

static void
huge_pages_stay_within_the_limit(void)
{
    struct fixture f;
    struct ftk_random random = test_random();
    struct cache_stats stats;

    REQUIRE_OK(cache_limit_set(128 * MIB));
    uint64_t before = resident_bytes(), most = 0;
    fixture_open(&f, "data", PAGES);
    REQUIRE_OK(fixture_load(&f, 0, 20000));
    check_account(&f);
    for (uint64_t id = 20000; id < 60000; id += 4000) {
        REQUIRE_OK(fixture_load(&f, id, 4000));
        uint64_t now = resident_bytes();
        most = now > most ? now : most;
        cache_stats(f.cache, &stats);
        CHECK(stats.process_bytes <= 128 * MIB);
    }
    for (unsigned i = 0; i < 40000; i++) {
        uint64_t id = ftk_random_below(&random, 60000);
        REQUIRE_OK(cache_fetch(f.cache, id, 0));
        CHECK(page_is(fixture_page(&f, id), id));
        cache_unpin(f.fast, id);
    }
    uint64_t now = resident_bytes();
    most = now > most ? now : most;
    CHECK_MSG(SHADOWED || most < before + 160 * MIB, "resident %llu MiB, before %llu MiB",
              (unsigned long long)(most / MIB), (unsigned long long)(before / MIB));
    check_account(&f);
    REQUIRE_OK(cache_limit_set(8 * MIB));
    CHECK(SHADOWED || resident_bytes() < before + 24 * MIB);
    check_account(&f);
    fixture_close(&f);
}

static void
pages_far_apart_do_not_exceed_the_limit(void)
{
    struct fixture f;
    struct cache_stats stats;

    REQUIRE_OK(cache_limit_set(128 * MIB));
    uint64_t before = resident_bytes();
    fixture_open(&f, "data", PAGES);
    REQUIRE_OK(cache_reserve(f.cache, PAGES / 300 + 1)); /* as a writer inside an epoch would */
    for (uint64_t id = 0; id < PAGES; id += 300)
        fixture_make(&f, id, 1, 1);
    cache_unreserve(f.cache);
    cache_stats(f.cache, &stats);
    CHECK(stats.process_bytes <= 128 * MIB);
    CHECK(SHADOWED || resident_bytes() < before + 140 * MIB);
    check_account(&f);
    REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
    REQUIRE_OK(cache_limit_set(4 * MIB));
    check_account(&f);
    CHECK(SHADOWED || resident_bytes() < before + 16 * MIB);
    for (uint64_t id = 0; id < PAGES; id += 300) {
        REQUIRE_OK(cache_fetch(f.cache, id, 0));
        CHECK(page_is(fixture_page(&f, id), id));
        cache_unpin(f.fast, id);
    }
    fixture_close(&f);
}

struct shared {
    struct fixture *f;
    _Atomic uint64_t wrong;
    uint64_t seed;
};

static void
fetch_run(void *context)
{
    struct shared *s = context;
    struct ftk_random random;

    ftk_random_seed(&random, s->seed);
    for (unsigned i = 0; i < 30000; i++) {
        uint64_t id = ftk_random_below(&random, 48000);
        if (cache_fetch(s->f->cache, id, 0) != FTK_OK) {
            atomic_fetch_add(&s->wrong, 1);
            continue;
        }
        if (!page_is(fixture_page(s->f, id), id))
            atomic_fetch_add(&s->wrong, 1);
        cache_unpin(s->f->fast, id);
    }
}

static void
blocks_break_beside_readers(void)
{
    struct fixture f;
    struct ftk_thread threads[3];
    struct shared shared = {.f = &f, .seed = test_seed()};

    REQUIRE_OK(cache_limit_set(256 * MIB));
    fixture_open(&f, "data", PAGES);
    REQUIRE_OK(fixture_load(&f, 0, 48000));
    fixture_reopen(&f, "data", PAGES); /* 188 MiB: it fits */
    for (size_t i = 0; i < 3; i++)
        REQUIRE_OK(ftk_thread_start(&threads[i], "fetch", fetch_run, &shared));
    for (uint64_t mib = 240; mib > 40; mib -= 8) {
        ftk_clock_sleep_ns(3000000);
        CHECK_OK(cache_limit_set(mib * MIB));
    }
    for (size_t i = 0; i < 3; i++)
        ftk_thread_join(&threads[i]);
    CHECK_EQ(shared.wrong, 0);
    check_account(&f);
    fixture_close(&f);
}

/* The limit falls while a writer makes pages at the end of a file and another thread makes memory
 * ready ahead of him: whatever is broken then, each block is charged once and given back once. */
static void
blocks_made_ready_ahead_break(void)
{
    struct ftk_random random = test_random();
    struct fixture f;
    struct cache_stats stats;

    for (unsigned round = 0; round < 4; round++) {
        uint64_t low = ftk_random_below(&random, 16000), end = low + 1 + low / 4; /* pages */
        REQUIRE_OK(cache_limit_set(256 * MIB));
        fixture_open(&f, "data", PAGES);
        for (uint64_t id = 4096; id < 4096 + end; id += 64) {
            REQUIRE_OK(cache_reserve(f.cache, 64));
            for (uint64_t i = 0; i < 64; i++)
                fixture_make(&f, id + i, 1, 1);
            if (id / 64 == (4096 + low) / 64 && round != 0) {
                REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
                REQUIRE_OK(cache_limit_set((32 + ftk_random_below(&random, 64)) * MIB));
                REQUIRE_OK(cache_limit_set(256 * MIB));
            }
        }
        cache_unreserve(f.cache);
        REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
        if (round == 1) {
            REQUIRE_OK(cache_limit_set(8 * MIB));
            cache_stats(f.cache, &stats);
            CHECK(stats.used_bytes <= 8 * MIB);
        }
        fixture_close(&f); /* a debug build checks the account */
    }
}

static void
commits_short(void *context, struct simdisk *disk, uint64_t step)
{
    (void)disk;
    (void)step;
    cache_short_txn(context);
}

/* The I/Os of a pass over 16 MiB beside short transactions. */
static uint64_t
pass_writes(uint64_t limit_bytes)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct cache_write_stats stats;
    struct fixture f;

    REQUIRE_OK(cache_limit_set(limit_bytes));
    fixture_open_on(&f, simdisk_disk(disk), "data", PAGES);
    for (uint64_t id = 0; id < 4096; id++)
        fixture_make(&f, id, 1, 1);
    cache_device_wanted(f.cache); /* so that the disk takes steps while the pass goes on */
    simdisk_hook(disk, commits_short, f.cache);
    REQUIRE_OK(cache_write_dirty(f.cache, 1, &stats));
    simdisk_hook(disk, NULL, NULL);
    fixture_close(&f);
    simdisk_free(disk);
    return stats.ios;
}

static void
a_pass_is_gentle_beside_short_transactions_while_memory_lasts(void)
{
    CHECK(pass_writes(128 * MIB) >= 28);
    CHECK(pass_writes(20 * MIB) < 28);
}

/* The most I/Os that a pass over 16 MiB has under way. */
static uint32_t
pass_depth(bool wanted)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_iobufs_stats stats;
    struct fixture f;

    REQUIRE_OK(cache_limit_set(128 * MIB));
    fixture_open_on(&f, simdisk_disk(disk), "data", PAGES);
    for (uint64_t id = 4096; id-- > 0;) /* no two neighbours in frames that follow each other */
        fixture_make(&f, id, 1, 1);
    if (wanted)
        cache_device_wanted(f.cache);
    REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
    ftk_iobufs_stats(f.bufs, &stats);
    CHECK_EQ(stats.writes, 16);
    fixture_close(&f);
    simdisk_free(disk);
    return stats.pending_max;
}

static void
a_pass_writes_long_runs_and_leaves_the_device_to_others(void)
{
    CHECK_EQ(pass_depth(false), 16);
    CHECK_EQ(pass_depth(true), 2);
}

TEST_MAIN("cache_frames", TEST(a_pass_writes_long_runs_and_leaves_the_device_to_others),
          TEST(a_pass_is_gentle_beside_short_transactions_while_memory_lasts),
          TEST(small_databases_stay_small), TEST(copies_go_into_the_frames_of_dead_pages),
          TEST(idle_frames_yield_to_other_caches_and_to_large_values),
          TEST(a_page_id_changes_its_kind_of_memory), TEST(huge_pages_stay_within_the_limit),
          TEST(pages_far_apart_do_not_exceed_the_limit), TEST(blocks_break_beside_readers),
          TEST(blocks_made_ready_ahead_break))
