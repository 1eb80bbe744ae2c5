/* SPDX-License-Identifier: Apache-2.0 */
/* Databases share one cache.  No open lowers its limit, and no limit fails a read. */
#include "engine/api/api_unbound.h"
#include "kiln_encryption.h"
#include "tests/unit/engine/engine_testing.h"

#define MIB (UINT64_C(1) << 20)
enum { KEYS = 60000, VALUE = 300, LARGE_BYTES = 6 << 20 };

static kiln_db *
open_with(const char *name, uint32_t flags, uint64_t cache_bytes)
{
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_NO_WARM | flags,
                                  .durability = KILN_LAZY,
                                  .cache_bytes = cache_bytes};
    kiln_db *db;

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    return db;
}

static kiln_stat
stat_of(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat;
}

static uint64_t
limit_of(kiln_db *db)
{
    return stat_of(db).cache_limit_bytes;
}

/* About 20 MiB of small values, and a large one. */
static void
fill(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll coll = engine_coll(txn, "c");
    static uint8_t large[LARGE_BYTES];

    for (size_t i = 0; i < LARGE_BYTES; i++)
        large[i] = (uint8_t)(i % 251);
    OK(engine_series(txn, coll, 0, KEYS, VALUE));
    OK(kiln_put(txn, coll, "large", 5, large, LARGE_BYTES, 0));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
}

static void
large_check(kiln_slice value)
{
    REQUIRE_EQ(value.size, LARGE_BYTES);
    for (size_t i = 0; i < LARGE_BYTES; i += 1021)
        REQUIRE(((const uint8_t *)value.data)[i] == i % 251);
}

static void
small_values_read(kiln_txn *txn)
{
    const kiln_coll coll = engine_coll(txn, "c");
    kiln_slice value;
    uint8_t key[8];

    for (uint64_t i = 0; i < KEYS; i += 5) {
        engine_key(i, key);
        REQUIRE_OK(kiln_get(txn, coll, key, sizeof(key), &value));
    }
}

static void
all_read(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const kiln_coll coll = engine_coll(txn, "c");
    kiln_slice key, value;
    kiln_cursor *cursor;

    small_values_read(txn);
    REQUIRE_OK(kiln_get(txn, coll, "large", 5, &value));
    large_check(value);
    REQUIRE_OK(kiln_cursor_open(txn, coll, 0, &cursor));
    REQUIRE_OK(kiln_cursor_last(cursor));
    REQUIRE_OK(kiln_cursor_item(cursor, &key, &value));
    large_check(value);
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
}

static void
the_limit_is_the_largest_request_in_any_order(void)
{
    static const uint32_t kinds[] = {0, KILN_SHARED, KILN_MEMORY};
    const uint64_t by_default = cache_limit();

    for (unsigned i = 0; i < 12; i++) {
        const bool side_is_first = i % 2 != 0;
        const uint64_t named = i / 2 % 2 != 0 ? 32 * MIB : 0, expected = named ? named : by_default;
        kiln_db *side = side_is_first ? open_with("side", kinds[i / 4], 8 * MIB) : NULL, *db;

        if (side_is_first)
            CHECK_EQ(limit_of(side), 8 * MIB);
        db = open_with("db", kinds[i / 4], named);
        if (!side_is_first)
            side = open_with("side", kinds[i / 4], 8 * MIB);
        CHECK_EQ(limit_of(db), expected);
        OK(kiln_close(side));
        CHECK_EQ(limit_of(db), expected);
        OK(kiln_close(db));
    }
}

static void
requests_do_not_add_up_and_end_with_their_databases(void)
{
    const kiln_options missing = {.size = sizeof(missing), .cache_bytes = 64 * MIB};
    kiln_db *all[8], *large;

    for (size_t i = 0; i < 8; i++)
        all[i] = open_with("memory", KILN_MEMORY, 16 * MIB);
    CHECK_EQ(limit_of(all[0]), 16 * MIB);
    CHECK_STATUS(kiln_open(test_path("missing"), &missing, &large), KILN_NOTFOUND);
    CHECK_EQ(limit_of(all[0]), 16 * MIB);
    large = open_with("large", 0, 64 * MIB);
    CHECK_EQ(limit_of(all[0]), 64 * MIB);
    OK(kiln_close(large));
    CHECK_EQ(limit_of(all[0]), 16 * MIB);
    for (size_t i = 0; i < 8; i++)
        OK(kiln_close(all[i]));
}

static void
the_views_of_a_guest_ask_for_nothing(void)
{
    kiln_db *owner = open_with("db", 0, 16 * MIB), *guest = open_with("db", KILN_SHARED, 16 * MIB);

    fill(owner);
    all_read(guest);
    CHECK_EQ(limit_of(guest), 16 * MIB);
    OK(kiln_close(owner));
    fill(guest);
    CHECK_EQ(limit_of(guest), 16 * MIB);
    OK(kiln_close(guest));
}

static void
a_further_open_of_a_directory_inherits_its_request(void)
{
    const uint64_t by_default = cache_limit();
    const kiln_options secondary = {.size = sizeof(secondary), .flags = KILN_SECONDARY};
    kiln_db *db = open_with("db", KILN_SHARED, 16 * MIB), *other;
    kiln_db *again = open_with("db/.", KILN_SHARED, 0);

    REQUIRE_OK(kiln_open(test_path("db"), &secondary, &other));
    CHECK_EQ(limit_of(db), 16 * MIB);
    OK(kiln_close(other));
    other = open_with("other", 0, 0);
    CHECK_EQ(limit_of(db), by_default);
    OK(kiln_close(other));
    OK(kiln_close(db));
    CHECK_EQ(limit_of(again), 16 * MIB);
    OK(kiln_close(again));
    db = open_with("db", 0, 0);
    CHECK_EQ(limit_of(db), by_default);
    OK(kiln_close(db));
}

/* The engine calls it in the middle of the open. */
static kiln_status
limit_note(void *limit_out, uint8_t *key_out)
{
    *(uint64_t *)limit_out = cache_limit();
    memset(key_out, 1, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static void
an_auxiliary_database_never_raises_the_limit(void)
{
    uint64_t limit = 0;
    const kiln_secret secret = {.size = sizeof(secret), .callback = limit_note, .context = &limit};
    const kiln_options options = {.size = sizeof(options), .flags = KILN_MEMORY, .secret = &secret};
    kiln_db *db = open_with("db", 0, 16 * MIB), *workspace;

    REQUIRE_OK(api_open_auxiliary(NULL, &options, &workspace));
    CHECK_EQ(limit, 16 * MIB);
    CHECK_EQ(limit_of(db), 16 * MIB);
    OK(kiln_close(workspace));
    OK(kiln_close(db));
}

static void
a_small_database_evicts_its_own_pages_first(void)
{
    kiln_db *db = open_with("db", 0, 36 * MIB), *side = open_with("side", 0, 4 * MIB);
    kiln_txn *txn;

    fill(side);
    fill(db);
    txn = engine_begin(db, KILN_READ);
    small_values_read(txn);
    kiln_txn_abort(txn);

    const uint64_t evictions = stat_of(db).cache_evictions;
    for (int pass = 0; pass < 4; pass++)
        all_read(side);
    CHECK(stat_of(side).cache_evictions > 0);
    CHECK_EQ(stat_of(db).cache_evictions, evictions);
    OK(kiln_close(side));
    OK(kiln_close(db));
}

/* The cases from here on replace the default. */
static void
the_explicit_limit_applies_to_every_open_database(void)
{
    kiln_db *db = open_with("db", 0, 64 * MIB), *side;

    OK(kiln_cache_limit(16 * MIB));
    CHECK_EQ(limit_of(db), 16 * MIB);
    side = open_with("side", 0, 0);
    CHECK_EQ(limit_of(db), 16 * MIB);
    OK(kiln_close(side));
    side = open_with("side", 0, 4 * MIB);
    CHECK_EQ(limit_of(db), 16 * MIB);
    OK(kiln_close(side));
    OK(kiln_close(db));
}

static void
a_value_that_exceeds_the_cache_is_read(void)
{
    kiln_db *db = open_with("db", 0, 64 * MIB);

    fill(db);
    OK(kiln_cache_limit(4 * MIB));
    all_read(db);
    CHECK(stat_of(db).cache_used_bytes <= 4 * MIB);
    OK(kiln_close(db));
}

static void
a_borrowed_value_that_fills_a_lower_limit_fails_no_read(void)
{
    kiln_db *db = open_with("db", 0, 64 * MIB);
    kiln_slice value;
    kiln_txn *txn;

    fill(db);
    txn = engine_begin(db, KILN_READ);
    REQUIRE_OK(kiln_get(txn, engine_coll(txn, "c"), "large", 5, &value));
    OK(kiln_cache_limit(4 * MIB));
    small_values_read(txn);
    all_read(db);
    large_check(value);
    CHECK(stat_of(db).cache_used_bytes <= LARGE_BYTES + 2 * MIB);
    kiln_txn_abort(txn);
    all_read(db);
    CHECK(stat_of(db).cache_used_bytes <= 4 * MIB);
    OK(kiln_close(db));
}

static void
an_idle_writer_that_fills_a_lower_limit_fails_no_read(void)
{
    kiln_db *db = open_with("db", 0, 128 * MIB);
    kiln_txn *txn;

    fill(db);
    txn = engine_begin(db, KILN_WRITE);
    OK(engine_series(txn, engine_coll(txn, "d"), 0, KEYS / 2, VALUE));
    OK(kiln_cache_limit(4 * MIB));
    CHECK(stat_of(db).cache_used_bytes > 8 * MIB);
    all_read(db);
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    all_read(db);
    CHECK(stat_of(db).cache_used_bytes <= 4 * MIB);
    OK(kiln_close(db));
}

/* No database with such pages could be opened under that limit. */
static void
a_guest_with_large_pages_reads_under_the_lowest_limit(void)
{
    const kiln_options options = {.size = sizeof(options),
                                  .flags = KILN_CREATE | KILN_SHARED,
                                  .page_bytes = 65536,
                                  .cache_bytes = 64 * MIB};
    kiln_db *guest;

    REQUIRE_OK(kiln_open(test_path("db"), &options, &guest));
    OK(kiln_close(guest));
    REQUIRE_OK(kiln_open(test_path("db"), &options, &guest));
    OK(kiln_cache_limit(4 * MIB));
    fill(guest);
    all_read(guest);
    OK(kiln_close(guest));
}

TEST_MAIN("engine_neighbours", TEST(the_limit_is_the_largest_request_in_any_order),
          TEST(requests_do_not_add_up_and_end_with_their_databases),
          TEST(the_views_of_a_guest_ask_for_nothing),
          TEST(a_further_open_of_a_directory_inherits_its_request),
          TEST(an_auxiliary_database_never_raises_the_limit),
          TEST(a_small_database_evicts_its_own_pages_first),
          TEST(the_explicit_limit_applies_to_every_open_database),
          TEST(a_value_that_exceeds_the_cache_is_read),
          TEST(a_borrowed_value_that_fills_a_lower_limit_fails_no_read),
          TEST(an_idle_writer_that_fills_a_lower_limit_fails_no_read),
          TEST(a_guest_with_large_pages_reads_under_the_lowest_limit))
