/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/cache/test_cache_yield.c -- background I/O goes in bursts while readers miss pages. */
#include "cache/cache_internal.h"
#include "tests/unit/cache/test_cache_fixture.h"

enum { COLD = 2048, WRITTEN = 2048, BURST_PAGES = CACHE__BURST_BYTES / PAGE_BYTES };

enum { ADJACENT = 2 * BURST_PAGES, SCATTERED = 4 * CACHE__BURST_IOS }; /* pages */

enum misser { NOBODY, READER, SCANNER, BACKGROUND };

static struct fixture fixture;
static enum misser misser;
static uint64_t missed;

static void
miss(void)
{
    const bool before = cache_thread_background(misser == BACKGROUND);

    if (misser != NOBODY) {
        REQUIRE_OK(cache_fetch(fixture.cache, missed, misser == SCANNER ? CACHE_SCAN : 0));
        cache_unpin(fixture.fast, missed++);
    }
    (void)cache_thread_background(before);
}

/* The misses come from inside the pass, so that they do not depend on timing. */
static bool
seal_and_miss(void *context, uint64_t page_id, void *memory, uint64_t limit)
{
    if (page_id % 64 == 0)
        miss();
    return fixture_seal(context, page_id, memory, limit);
}

static void
begin(enum misser who)
{
    REQUIRE_OK(cache_limit_set(64 * MIB));
    fixture_open(&fixture, "pages", COLD + WRITTEN);
    REQUIRE_OK(fixture_load(&fixture, 0, COLD));
    fixture_reopen(&fixture, "pages", COLD + WRITTEN);
    misser = who;
    missed = 0;
}

static uint64_t
writes_of_a_pass(enum misser who)
{
    struct cache_write_stats stats;

    begin(who);
    REQUIRE_OK(cache_reserve(fixture.cache, WRITTEN));
    for (uint64_t id = COLD; id < COLD + WRITTEN; id++)
        fixture_make(&fixture, id, 1, 1);
    fixture.cache->seal = seal_and_miss;
    REQUIRE_OK(cache_write_dirty(fixture.cache, 1, &stats));
    CHECK_EQ(stats.pages, WRITTEN);
    fixture_close(&fixture);
    return stats.ios;
}

static void
a_pass_yields_only_to_readers(void)
{
    const uint64_t alone = writes_of_a_pass(NOBODY);

    CHECK_EQ(alone, WRITTEN * PAGE_BYTES / CACHE__RUN_BYTES);
    CHECK_EQ(writes_of_a_pass(SCANNER), alone);
    CHECK_EQ(writes_of_a_pass(BACKGROUND), alone);
    CHECK_EQ(writes_of_a_pass(READER), WRITTEN / BURST_PAGES - 1); /* after one full run */
}

static void
background_read_ahead_waits_for_each_burst(void)
{
    uint64_t ids[ADJACENT];
    struct ftk_iobufs_stats stats;

    begin(READER);
    for (uint64_t i = 0; i < ADJACENT; i++)
        ids[i] = 1024 + i;
    miss();
    (void)cache_thread_background(true);
    cache_scan_begin(fixture.cache, ids, ADJACENT);
    (void)cache_thread_background(false);
    ftk_iobufs_stats(fixture.bufs, &stats);
    CHECK(stats.reads == 2 && stats.pending_max == 1 && stats.pending == 0);
    for (uint64_t i = 0; i < ADJACENT; i++)
        CHECK_EQ(fixture_state(&fixture, ids[i]) & CACHE_STATE_MASK, CACHE_RESIDENT);
    fixture_close(&fixture);
}

static void
scattered_background_reads_go_in_bursts(void)
{
    uint64_t ids[SCATTERED];
    struct ftk_iobufs_stats stats;

    begin(READER);
    for (uint64_t i = 0; i < SCATTERED; i++)
        ids[i] = 1024 + 2 * i;
    miss();
    miss(); /* so that the count differs from the one that this thread saw in another case */
    (void)cache_thread_background(true);
    REQUIRE_OK(cache_fetch_many(fixture.cache, ids, SCATTERED, 0));
    (void)cache_thread_background(false);
    ftk_iobufs_stats(fixture.bufs, &stats);
    CHECK(stats.reads == SCATTERED && stats.pending_max <= CACHE__BURST_IOS);
    fixture_close(&fixture);
}

TEST_MAIN("cache_yield", TEST(a_pass_yields_only_to_readers),
          TEST(background_read_ahead_waits_for_each_burst),
          TEST(scattered_background_reads_go_in_bursts))
