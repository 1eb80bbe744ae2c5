/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/cache/test_cache_excerpts.c -- excerpts: their validity, their memory, and threads. */
#include "cache/cache_excerpts.h"
#include "cache/cache_internal.h"
#include "ftk/random.h"
#include "tests/support/simdisk.h"
#include "tests/unit/cache/test_cache_fixture.h"

enum { PAGES = 6000, LIMIT_PAGES = 1024, KEYS_PER_PAGE = 32, VALUE_BYTES = 112, THREADS = 4 };

static struct fixture f;
static struct simdisk *disk;

static void
begin(bool forced, uint64_t pages)
{
    cache_test_excerpts_force(forced);
    REQUIRE_OK(cache_limit_set((uint64_t)LIMIT_PAGES * PAGE_BYTES));
    disk = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    fixture_open_on(&f, simdisk_disk(disk), "pages", pages);
    REQUIRE_OK(fixture_load(&f, 0, pages));
}

static void
end(void)
{
    cache__check(f.cache);
    fixture_close(&f);
    simdisk_free(disk);
    cache_test_excerpts_force(false);
}

static struct cache_excerpt
question(uint64_t page_id, const uint64_t *key)
{
    return (struct cache_excerpt){.page_id = page_id, .key = key, .key_size = sizeof(*key)};
}

static void
offer(uint64_t page_id, uint64_t key, size_t size, bool was_read)
{
    struct cache_excerpt excerpt = question(page_id, &key);
    uint8_t value[CACHE_EXCERPT_BYTES_MAX + 1];

    excerpt.value = memset(value, (int)(page_id * 7 + key), size);
    excerpt.value_size = size;
    cache_excerpt_offer(f.cache, &excerpt, was_read);
}

static bool
has(uint64_t page_id, uint64_t key, size_t size)
{
    struct cache_excerpt excerpt = question(page_id, &key);
    uint8_t value[CACHE_EXCERPT_BYTES_MAX];

    if (!cache_excerpt_find(f.cache, &excerpt, value))
        return false;
    REQUIRE(excerpt.value == value && excerpt.value_size == size);
    if (size > 0)
        REQUIRE(value[0] == (uint8_t)(page_id * 7 + key) && value[size - 1] == value[0]);
    return true;
}

/* As the engine's get.  Returns whether it read a page. */
static bool
get(uint64_t page_id, uint64_t key)
{
    const bool is_absent = cache_is_absent(f.fast, page_id);
    const bool is_warm = cache_is_warm(cache_entry(f.fast, page_id));

    if (!is_warm && has(page_id, key, VALUE_BYTES))
        return false;
    REQUIRE_OK(cache_fetch(f.cache, page_id, 0));
    cache_unpin(f.fast, page_id);
    if (!is_warm)
        offer(page_id, key, VALUE_BYTES, is_absent);
    return is_absent;
}

/* Gets among the first `keys` keys of each of `pages` pages.  Returns the reads. */
static uint64_t
gets_run(uint64_t count, uint64_t pages, uint64_t keys)
{
    static uint64_t draws;
    uint64_t reads = 0;

    for (uint64_t i = 0; i < count; i++) {
        const uint64_t draw = ftk_random_at(test_seed(), draws++);

        reads += get(draw % pages, (draw >> 32) % keys);
    }
    return reads;
}

static uint64_t
excerpt_pages(void)
{
    struct cache_excerpt_stats stats;

    cache_excerpt_stats(f.cache, &stats);
    return stats.bytes / PAGE_BYTES;
}

/* Two hot keys in each page: 1.6 MB as excerpts. */
static void
hot_keys_learn(void)
{
    begin(false, PAGES);
    (void)gets_run(60000, PAGES, 2);
    REQUIRE(excerpt_pages() > LIMIT_PAGES / 3);
}

static void
every_change_of_a_page_drops_its_excerpts(void)
{
    enum { NEW = 1, DIRTY, FREE, FORGOTTEN, UNTOUCHED };

    begin(true, 64);
    for (uint64_t page = NEW; page <= UNTOUCHED; page++) {
        offer(page, 1, 10, false);
        offer(page, 2, 0, false);
        REQUIRE(has(page, 1, 10) && has(page, 2, 0) && !has(page, 3, 10));
    }
    REQUIRE_OK(cache_reserve(f.cache, 1));
    fixture_make(&f, NEW, 2, 1);
    cache_dirty(f.cache, f.fast, DIRTY);
    offer(DIRTY, 1, 10, false); /* refused, because it may change again */
    cache_free(f.cache, FREE);
    CHECK((atomic_load(cache__word(&f.cache->excerpts.listed, 0)) >> FREE & 1) == 0);
    ftk_mutex_lock(cache__pool_mutex());
    cache__evict_these(f.cache, &(uint64_t){FORGOTTEN}, 1);
    ftk_mutex_unlock(cache__pool_mutex());
    CHECK(has(FORGOTTEN, 1, 10));
    REQUIRE_OK(cache_forget(f.cache, &(uint64_t){FORGOTTEN}, 1));
    REQUIRE_OK(cache_write_dirty(f.cache, 1, NULL));
    for (uint64_t page = NEW; page <= UNTOUCHED; page++) {
        offer(page, 3, 10, false);
        CHECK_EQ(has(page, 1, 10), page == UNTOUCHED);
        CHECK_EQ(has(page, 2, 0), page == UNTOUCHED);
    }
    end();
}

static void
a_question_has_a_version_and_a_topic(void)
{
    const uint64_t key = 0;
    uint8_t value[CACHE_EXCERPT_BYTES_MAX];
    struct cache_excerpt other;
    uint64_t page = 0;

    hot_keys_learn();
    while (!has(page, key, VALUE_BYTES))
        REQUIRE(++page < PAGES);
    other = question(page, &key);
    other.version = 1;
    CHECK(!cache_excerpt_find(f.cache, &other, value));
    other = question(page, &key);
    other.topic = 1;
    CHECK(!cache_excerpt_find(f.cache, &other, value));
    end();
}

/* All excerpts of a page share a shelf. */
static void
a_hit_excerpt_outlasts_those_without_hits(void)
{
    const size_t most = CACHE_EXCERPT_BYTES_MAX - sizeof(uint64_t);

    begin(true, 64);
    offer(1, 0, most + 1, false);
    CHECK(!has(1, 0, most + 1));
    offer(1, 0, most, false);
    offer(1, 1, 100, false);
    for (uint64_t key = 2; key < 5000; key++) {
        if (key % 100 == 2)
            REQUIRE(has(1, 0, most));
        offer(1, key, key % 300, false);
    }
    CHECK(!has(1, 1, 100) && has(1, 4999, 4999 % 300));
    end();
}

static void
data_that_fits_gets_none(void)
{
    begin(false, LIMIT_PAGES / 2);
    CHECK_EQ(gets_run(10000, LIMIT_PAGES / 2, 1), 0);
    CHECK(!cache_excerpts_are_active(f.cache) && excerpt_pages() == 0);
    end();
}

static void
the_division_follows_the_workload(void)
{
    hot_keys_learn();
    CHECK(gets_run(10000, PAGES, 2) < 1500); /* pages alone would need 8,300 reads */
    CHECK(excerpt_pages() <= (uint64_t)LIMIT_PAGES / 4 * 3);
    CHECK(cache__process_bytes() <= cache_limit());

    /* These keys fit the cache as pages, and not as excerpts. */
    (void)gets_run(60000, LIMIT_PAGES * 9 / 10, KEYS_PER_PAGE);
    CHECK(excerpt_pages() < LIMIT_PAGES / 8);
    CHECK(gets_run(10000, LIMIT_PAGES * 9 / 10, KEYS_PER_PAGE) < 300);
    end();
}

static void
unused_excerpts_lose_their_memory(void)
{
    hot_keys_learn();
    for (uint64_t page = 0; page < PAGES; page++) { /* no page returns, so none is a ghost */
        REQUIRE_OK(cache_fetch(f.cache, page, 0));
        cache_unpin(f.fast, page);
    }
    CHECK(excerpt_pages() < LIMIT_PAGES / 32);
    end();
}

static void
they_yield_to_a_writer_and_to_a_lower_limit(void)
{
    struct cache_stats stats;

    hot_keys_learn();
    REQUIRE(cache_try_reserve(f.cache, LIMIT_PAGES * 9 / 10, false));
    CHECK(excerpt_pages() < LIMIT_PAGES / 10);
    cache_unreserve(f.cache);

    REQUIRE_OK(cache_limit_set((uint64_t)3 * LIMIT_PAGES * PAGE_BYTES));
    (void)gets_run(150000, PAGES, 8);
    REQUIRE(excerpt_pages() > LIMIT_PAGES);
    REQUIRE_OK(cache_limit_set((uint64_t)LIMIT_PAGES * PAGE_BYTES));
    cache_stats(f.cache, &stats);
    CHECK(stats.used_bytes <= cache_limit() && stats.backed_bytes <= cache_limit());
    CHECK(excerpt_pages() > 0 && excerpt_pages() <= (uint64_t)LIMIT_PAGES / 4 * 3);
    cache__excerpts_check(f.cache);

    cache_excerpts_clear(f.cache);
    CHECK_EQ(excerpt_pages(), 0);
    for (uint64_t page = 0; page < PAGES; page++)
        REQUIRE(!has(page, 0, VALUE_BYTES));
    end();
}

static void
reader_run(void *context)
{
    uint64_t *hits = context;
    const uint64_t seed = *hits;

    *hits = 0;
    for (uint64_t i = 0; i < 20000; i++) {
        const uint64_t draw = ftk_random_at(seed, i), page = draw % 256, key = (draw >> 32) % 24;

        if (has(page, key, key * 10))
            ++*hits;
        else
            offer(page, key, key * 10, true);
        if (i % 5000 == 4999)
            cache_excerpts_clear(f.cache);
    }
}

static void
threads_share_a_table_that_grows_and_shrinks(void)
{
    struct ftk_thread threads[THREADS] = {0};
    uint64_t hits[THREADS], sum = 0;
    struct cache_excerpt_stats stats;

    begin(true, 256);
    for (uint64_t i = 0; i < THREADS; i++) {
        hits[i] = test_seed() + i;
        REQUIRE_OK(ftk_thread_start(&threads[i], "reader", reader_run, &hits[i]));
    }
    for (uint64_t i = 0; i < THREADS; i++) {
        ftk_thread_join(&threads[i]);
        sum += hits[i];
    }
    cache_excerpt_stats(f.cache, &stats);
    CHECK(sum > 5000 && stats.hits == sum);
    end();
}

TEST_MAIN("cache_excerpts", TEST(every_change_of_a_page_drops_its_excerpts),
          TEST(a_question_has_a_version_and_a_topic),
          TEST(a_hit_excerpt_outlasts_those_without_hits), TEST(data_that_fits_gets_none),
          TEST(the_division_follows_the_workload), TEST(unused_excerpts_lose_their_memory),
          TEST(they_yield_to_a_writer_and_to_a_lower_limit),
          TEST(threads_share_a_table_that_grows_and_shrinks))
