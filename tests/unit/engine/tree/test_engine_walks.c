/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_walks.c -- writers that go through a tree in order, again and
 * again: the leaves stay full, and those that have left the cache come back before they are needed.
 */
#include "cache/cache_internal.h"
#include "engine/tree/tree.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static kiln_db *db;

struct walk {
    uint32_t names;
    uint32_t txn_keys;
    bool together; /* kiln_put_many */
};

/* Behind all that a name has so far comes one more. */
static void
walk_once(const struct walk *walk, uint32_t round)
{
    static uint8_t bytes[1000][16];
    kiln_slice keys[1000], values[1000];

    for (uint32_t at = 0, n; at < walk->names; at += n) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = engine_coll(txn, "c");
        n = walk->names - at < walk->txn_keys ? walk->names - at : walk->txn_keys;
        for (uint32_t i = 0; i < n; i++) {
            engine_key(at + i, bytes[i]);
            engine_key(round, bytes[i] + 8);
            keys[i] = (kiln_slice){bytes[i], 16};
            values[i] = (kiln_slice){"", 0};
            if (!walk->together)
                OK(kiln_put(txn, coll, bytes[i], 16, "", 0, KILN_PUT_INSERT));
        }
        if (walk->together)
            OK(kiln_put_many(txn, coll, keys, values, n, KILN_PUT_INSERT, NULL));
        OK(kiln_txn_commit(txn));
    }
}

static void
leaves_stay_full(void)
{
    static const struct walk walks[] = {
        {8000, 1000, false}, {8000, 1000, true}, {8000, 7, true}, {5000, 1, false}};

    for (unsigned i = 0; i < sizeof walks / sizeof *walks; i++) {
        disk = simdisk_new(NULL);
        db = engine_open(disk, KILN_CREATE);
        for (uint32_t round = 1; round <= 20; round++) {
            walk_once(&walks[i], round);
            kiln_coll_stat stat = engine_coll_stat(db, "c");
            uint64_t room = (stat.leaf_pages + stat.inner_pages) * 4096;
            CHECK_EQ(stat.keys, (uint64_t)round * walks[i].names);
            CHECK_MSG(stat.used_bytes * 100 >= room * 80, "way %u, walk %u: %llu of %llu bytes", i,
                      round, (unsigned long long)stat.used_bytes, (unsigned long long)room);
        }
        engine_check(db);
        engine_end(disk, db);
    }
}

/* Full leaves get a few keys with each walk, so that batches and single puts take turns in them. */
static void
leaves_stay_full_behind_sparse_walks(void)
{
    enum { NAMES = 20000, BATCH_MAX = 300 };
    static const uint32_t batches[] = {8, 30, BATCH_MAX};
    uint8_t bytes[BATCH_MAX][16];
    kiln_slice keys[BATCH_MAX], values[BATCH_MAX];

    for (uint32_t stride = 5; stride < 120; stride += 2) {
        disk = simdisk_new(NULL);
        db = engine_open(disk, KILN_CREATE);
        walk_once(&(struct walk){NAMES, 1000, true}, 0);
        for (uint32_t round = 1; round <= 20; round++) {
            kiln_txn *txn = engine_begin(db, KILN_WRITE);
            for (uint32_t name = round, n; name < NAMES;) {
                for (n = 0; n < batches[stride % 3] && name < NAMES; n++, name += stride) {
                    engine_key(name, bytes[n]);
                    engine_key(round, bytes[n] + 8);
                    keys[n] = (kiln_slice){bytes[n], 16};
                    values[n] = (kiln_slice){"", 0};
                }
                OK(kiln_put_many(txn, 1, keys, values, n, KILN_PUT_INSERT, NULL));
            }
            OK(kiln_txn_commit(txn));
        }
        kiln_coll_stat stat = engine_coll_stat(db, "c");
        uint64_t fill = stat.used_bytes * 100 / ((stat.leaf_pages + stat.inner_pages) * 4096);
        CHECK_MSG(fill >= 80, "every %u names: %u %% full", stride, (unsigned)fill);
        engine_end(disk, db);
    }
}

/* A batch repacks the last leaf, which appends have known without a descent. */
static void
appends_go_on_behind_a_walk(void)
{
    enum { NAMES = 900 };
    static uint8_t bytes[NAMES][8];
    kiln_slice keys[NAMES];
    kiln_txn *txn;

    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    for (uint32_t i = 0; i < 20 * NAMES; i++) {
        OK(engine_series(txn, engine_coll(txn, "c"), 2 * i + 1, 2 * i + 2, 8));
        engine_key(2 * i, bytes[i % NAMES]);
        keys[i % NAMES] = (kiln_slice){bytes[i % NAMES], 8};
        if (i % NAMES < NAMES - 1)
            continue;
        OK(kiln_put_many(txn, 1, keys, keys, NAMES, KILN_PUT_INSERT, NULL));
        const struct tree *tree = txn->tree_last;
        struct tree_path path;
        REQUIRE_OK(tree_descend_edge(txn, tree, true, 0, &path));
        CHECK(tree->append_leaf == 0 || tree->append_leaf == path.page[path.depth - 1]);
        txn_leave(txn);
    }
    OK(kiln_txn_commit(txn));
    CHECK_EQ(engine_coll_stat(db, "c").keys, 40 * NAMES);
    engine_check(db);
    engine_end(disk, db);
}

/* The writer uses them without a lock, so a reader that has a leaf returned must not. */
static void
readers_leave_the_walks_alone(void)
{
    kiln_options options = engine_options(KILN_CREATE);
    struct tree_walk walks[DB_WALKS];
    kiln_txn *writer, *reader;
    kiln_slice value;

    options.durability = KILN_OS;
    disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    writer = engine_begin(db, KILN_WRITE);
    OK(engine_put(writer, engine_coll(writer, "c"), "b", ""));
    OK(kiln_txn_commit(writer));
    writer = engine_begin(db, KILN_WRITE);
    OK(engine_put(writer, 1, "a", ""));
    memcpy(walks, db->walks, sizeof(walks));
    reader = engine_begin(db, KILN_READ);
    CHECK_STATUS(kiln_get(reader, 1, "a", 1, &value), KILN_NOTFOUND);
    REQUIRE_MEM(walks, db->walks, sizeof(walks));
    kiln_txn_abort(reader);
    OK(kiln_txn_commit(writer));
    engine_end(disk, db);
}

static void
missing_leaves_come_first(void)
{
    static const struct walk walks[] = {{200000, 1000, false}, {200000, 1000, true}};

    for (unsigned i = 0; i < sizeof walks / sizeof *walks; i++) {
        struct cache_stats before, after;
        OK(kiln_cache_limit(4u << 20));
        disk = simdisk_new(NULL);
        db = engine_open(disk, KILN_CREATE);
        walk_once(&walks[i], 1);
        db = engine_reopen(disk, db);
        cache_stats(db->cache, &before);
        walk_once(&walks[i], 2);
        cache_stats(db->cache, &after);
        CHECK_MSG(after.prefetches - before.prefetches >
                      (walks[i].together ? 60 : 10) * (after.misses - before.misses),
                  "way %u: %llu leaves came before they were missed, %llu did not", i,
                  (unsigned long long)(after.prefetches - before.prefetches),
                  (unsigned long long)(after.misses - before.misses));
        engine_end(disk, db);
    }
}

enum way { PUTS, DELETES, SCAN, STEPS_AND_PUTS, WAYS };
enum { KEYS = 60000 };

static void
go_through(enum way way, bool down)
{
    static const uint8_t value[100]; /* with empty ones, merges would start the read-ahead */
    kiln_txn *txn = engine_begin(db, way == SCAN ? KILN_READ : KILN_WRITE);
    kiln_cursor *cursor;
    uint8_t key[8];

    REQUIRE_OK(kiln_cursor_open(txn, 1, way == SCAN ? KILN_CURSOR_SCAN : 0, &cursor));
    for (uint64_t i = 0; i < KEYS; i++) {
        engine_key(down ? KEYS - 1 - i : i, key);
        if (way == SCAN || way == STEPS_AND_PUTS)
            OK(down ? kiln_cursor_prev(cursor) : kiln_cursor_next(cursor));
        if (way == STEPS_AND_PUTS)
            OK(kiln_put(txn, 1, key, sizeof(key), value, sizeof(value), KILN_PUT_UPDATE));
        else if (way == PUTS)
            OK(kiln_put(txn, 1, key, sizeof(key), "", 0, KILN_PUT_UPDATE));
        else if (way == DELETES)
            OK(kiln_delete(txn, 1, key, sizeof(key)));
    }
    kiln_cursor_close(cursor);
    OK(kiln_txn_commit(txn));
}

static void
downwards_and_for_deletes_too(void)
{
    OK(kiln_cache_limit(4u << 20));
    for (unsigned i = 0; i < 2 * WAYS; i++) {
        struct cache_stats stats;
        kiln_txn *txn;
        disk = simdisk_new(NULL);
        db = engine_open(disk, KILN_CREATE);
        txn = engine_begin(db, KILN_WRITE);
        OK(engine_series(txn, engine_coll(txn, "c"), 0, KEYS, 100));
        OK(kiln_txn_commit(txn));
        db = engine_reopen(disk, db);
        go_through((enum way)(i / 2), i % 2 == 1);
        cache_stats(db->cache, &stats);
        CHECK_MSG(stats.prefetches > 10 * stats.misses, "way %u: %llu came in time, %llu did not",
                  i, (unsigned long long)stats.prefetches, (unsigned long long)stats.misses);
        engine_check(db);
        engine_end(disk, db);
    }
}

static void
cold_make(uint32_t page_bytes, uint32_t value_bytes)
{
    kiln_options options = engine_options(KILN_CREATE);
    kiln_txn *txn;

    options.page_bytes = page_bytes;
    options.cache_bytes = 8 << 20;
    disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(engine_series(txn, engine_coll(txn, "c"), 0, KEYS, value_bytes));
    OK(kiln_txn_commit(txn));
    db = engine_reopen(disk, db);
    OK(kiln_cache_limit(options.cache_bytes));
}

/* Workers with a range each, by turns; `stray`: behind so many keys comes one anywhere. */
static void
go_through_in_turns(uint32_t walks, enum way way, uint32_t stray)
{
    static const uint8_t value[100]; /* an empty one would merge leaves, which reads neighbours */
    const uint64_t length = KEYS / walks;
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint8_t key[8];

    for (uint64_t i = 0; i < length * walks; i++) {
        uint64_t walk = i % walks, at = i / walks;
        engine_key(walk * length + (walk % 2 == 0 ? at : length - 1 - at), key);
        if (way == DELETES)
            OK(kiln_delete(txn, 1, key, sizeof(key)));
        else
            OK(kiln_put(txn, 1, key, sizeof(key), value, sizeof(value), KILN_PUT_UPDATE));
        if (stray == 0 || i % stray != 0)
            continue;
        engine_key(ftk_random_at(1, i) % KEYS, key);
        OK(kiln_put(txn, 1, key, sizeof(key), "", 0, KILN_PUT_UPDATE));
    }
    OK(kiln_txn_commit(txn));
}

static void
walks_that_take_turns_are_all_read_ahead(void)
{
    static const struct {
        uint32_t walks;
        enum way way;
        uint32_t stray;
    } all[] = {{2, PUTS, 0},    {5, PUTS, 0},  {16, PUTS, 0}, {2, DELETES, 0},
               {5, DELETES, 0}, {1, PUTS, 30}, {4, PUTS, 30}};

    for (unsigned i = 0; i < sizeof(all) / sizeof(*all); i++) {
        uint64_t strays = all[i].stray > 0 ? KEYS / all[i].stray : 0;
        kiln_stat stat;
        cold_make(4096, 300);
        OK(kiln_cache_limit(4 << 20));
        go_through_in_turns(all[i].walks, all[i].way, all[i].stray);
        stat = engine_stat(db);
        /* In a tree of this size, one more miss confirms each of several walks. */
        CHECK_MSG(stat.cache_ahead_used > 2000 &&
                      stat.cache_misses < 400 + all[i].walks + strays * 3 / 2,
                  "way %u: %llu came in time, %llu did not", i,
                  (unsigned long long)stat.cache_ahead_used, (unsigned long long)stat.cache_misses);
        engine_end(disk, db);
    }
}

static void
a_miss_elsewhere_is_not_the_walk_that_deletes(void)
{
    uint8_t key[8];
    kiln_stat stat;
    kiln_txn *txn;

    cold_make(4096, 300);
    txn = engine_begin(db, KILN_WRITE);
    for (uint64_t i = 0; i < KEYS / 2; i++) {
        engine_key(i, key);
        OK(kiln_delete(txn, 1, key, sizeof(key)));
        engine_key(KEYS / 2 + ftk_random_at(1, i) % (KEYS / 2), key);
        if (i % 50 == 49)
            OK(kiln_put(txn, 1, key, sizeof(key), "", 0, KILN_PUT_UPDATE));
    }
    OK(kiln_txn_commit(txn));
    stat = engine_stat(db);
    CHECK_MSG(stat.cache_ahead_used > 2000 && stat.cache_ahead < stat.cache_ahead_used / 3 * 4,
              "%llu of %llu used", (unsigned long long)stat.cache_ahead_used,
              (unsigned long long)stat.cache_ahead);
    engine_end(disk, db);
}

static void
two_collections_of_one_place_keep_their_walks(void)
{
    static struct tree_walk walks[DB_WALKS];

    for (kiln_coll coll = 0; coll < 3 * DB_WALKS; coll++) {
        for (int round = 0; round < 2; round++) {
            tree_walk_at(walks, coll)->leaf = 1;
            tree_walk_at(walks, coll + DB_WALKS)->leaf = 2;
        }
        CHECK_EQ(tree_walk_at(walks, coll)->leaf, 1);
        CHECK_EQ(tree_walk_at(walks, coll + DB_WALKS)->leaf, 2);
    }
}

/* The scan has no need of the root until it has done all leaves under their parent. */
static void
a_scan_reads_ahead_though_its_root_was_evicted(void)
{
    kiln_cursor *cursor;
    kiln_txn *txn;
    uint64_t misses;
    bool wrapped;

    cold_make(4096, 300);
    txn = engine_begin(db, KILN_READ);
    REQUIRE_OK(kiln_cursor_open(txn, 1, KILN_CURSOR_SCAN, &cursor));
    OK(kiln_cursor_first(cursor));
    for (int i = 0; i < 8; i++)
        (void)cache__evict(db->cache, CACHE__EVICT_PAGES, &wrapped);
    misses = engine_stat(db).cache_misses;
    for (int i = 0; i < 3000; i++)
        OK(kiln_cursor_next(cursor));
    CHECK(engine_stat(db).cache_misses - misses < 10);
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

static void
a_cache_of_few_pages_keeps_what_was_read_ahead(void)
{
    kiln_stat stat;

    cold_make(65536, 400);
    go_through(SCAN, false);
    engine_check(db);
    stat = engine_stat(db);
    CHECK_MSG(stat.cache_ahead_used * 10 > stat.cache_ahead * 9 &&
                  stat.cache_ahead > stat.cache_misses,
              "%llu of %llu used", (unsigned long long)stat.cache_ahead_used,
              (unsigned long long)stat.cache_ahead);
    engine_end(disk, db);
}

/* A page that was read too early is evicted before its turn, and read again while all waits. */
static void
a_check_in_a_full_cache_waits_for_no_page(void)
{
    kiln_options options = engine_options(KILN_CREATE);
    kiln_coll_stat shape;
    uint64_t read;

    options.cache_bytes = 96 << 20;
    disk = simdisk_new(NULL);
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    for (uint64_t at = 0; at < 200000; at += 10000) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        OK(engine_series(txn, engine_coll(txn, "c"), at, at + 10000, 900));
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
    }
    shape = engine_coll_stat(db, "c");
    read = engine_stat(db).cache_misses;
    engine_check(db);
    read = engine_stat(db).cache_misses - read;
    CHECK_MSG(read < shape.inner_pages / 4, "%llu pages were missed, with %llu inner pages",
              (unsigned long long)read, (unsigned long long)shape.inner_pages);
    engine_end(disk, db);
}

TEST_MAIN("engine_walks", TEST(leaves_stay_full),
          TEST(a_scan_reads_ahead_though_its_root_was_evicted),
          TEST(a_cache_of_few_pages_keeps_what_was_read_ahead),
          TEST(a_check_in_a_full_cache_waits_for_no_page),
          TEST(leaves_stay_full_behind_sparse_walks), TEST(readers_leave_the_walks_alone),
          TEST(appends_go_on_behind_a_walk), TEST(missing_leaves_come_first),
          TEST(a_miss_elsewhere_is_not_the_walk_that_deletes),
          TEST(two_collections_of_one_place_keep_their_walks),
          TEST(walks_that_take_turns_are_all_read_ahead), TEST(downwards_and_for_deletes_too))
