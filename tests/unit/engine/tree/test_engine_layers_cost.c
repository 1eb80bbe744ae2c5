/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_layers_cost.c -- layers cost little more than one tree, in
 * pages visited, read and written, and in space.  The real policy decides, in a small cache.
 */
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "engine/maintain/merge_pool.h"
#include "engine/maintain/merger.h"
#include "engine/tree/layers/layers_sample.h"
#include "engine/tree/layers/layers_testing.h"
#include "engine/tree/layers/layers_usage.h"
#include "ftk/random.h"
#include "kiln_ranges.h"
#include "tests/unit/engine/engine_testing.h"

enum { CACHE = 4 << 20, KEYS = 80000, VALUE_BYTES = 100, STRIDE = 1024 };

static struct {
    struct simdisk *disk; /* NULL: real files */
    kiln_db *db;
    kiln_coll coll;
    uint64_t limit, seed; /* to restore */
    struct ftk_random random;
} world;

static uint64_t
draw(uint64_t bound)
{
    return ftk_random_below(&world.random, bound);
}

static kiln_status
key_put(kiln_txn *txn, kiln_coll coll, uint64_t i)
{
    static const uint8_t value[VALUE_BYTES];
    uint8_t key[8];

    engine_key(i, key);
    return kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE);
}

/* Ascending keys, STRIDE apart, which start no layers. */
static kiln_coll
collection_fill(const char *name, uint64_t keys)
{
    kiln_coll coll = 0;

    for (uint64_t i = 0; i < keys;) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        coll = engine_coll(txn, name);
        for (const uint64_t end = i + 2000; i < end && i < keys; i++)
            OK(key_put(txn, coll, i * STRIDE));
        OK(kiln_txn_commit(txn));
    }
    return coll;
}

static void
world_open(const char *path, uint64_t keys)
{
    kiln_options options = engine_options(KILN_CREATE);

    world.limit = cache_limit();
    world.seed = layers_test_seed;
    layers_test_seed = 0;
    ftk_random_seed(&world.random, test_seed());
    OK(kiln_cache_limit(CACHE));
    options.durability = KILN_LAZY;
    world.disk = path == NULL ? simdisk_new(NULL) : NULL;
    if (path == NULL)
        REQUIRE_OK(engine_try_open(world.disk, &options, &world.db));
    else
        REQUIRE_OK(db_open(test_path(path), &options, &(struct db_environment){.manual = true},
                           &world.db));
    world.coll = collection_fill("c", keys);
    OK(kiln_checkpoint(world.db));
}

/* On a simulated disk. */
static void
world_begin(uint64_t keys)
{
    world_open(NULL, keys);
}

static void
world_end(void)
{
    if (world.disk != NULL)
        engine_end(world.disk, world.db);
    else
        OK(kiln_close(world.db));
    layers_test_seed = world.seed;
    OK(kiln_cache_limit(world.limit));
}

static uint64_t
layers_now(void)
{
    return engine_stat(world.db).layers;
}

static uint64_t
visits_now(void)
{
    const kiln_stat stat = engine_stat(world.db);

    return stat.cache_hits + stat.cache_misses;
}

/* One transaction of scattered puts.  If `adds`, every second key is new. */
static kiln_status
scatter(uint32_t puts, bool adds)
{
    kiln_txn *txn = engine_begin(world.db, KILN_WRITE);
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < puts && rc == KILN_OK; i++)
        rc = key_put(txn, world.coll,
                     draw(KEYS) * STRIDE + (adds && i % 2 == 1 ? 1 + draw(999) : 0));
    if (rc == KILN_OK)
        return kiln_txn_commit(txn);
    kiln_txn_abort(txn);
    return rc;
}

static kiln_status
overwrite(uint32_t puts)
{
    return scatter(puts, false);
}

static void
layers_reach(uint64_t count)
{
    for (uint32_t round = 0; layers_now() < count; round++) {
        REQUIRE(round < 500);
        OK(overwrite(100));
    }
}

static uint64_t
count_of(kiln_txn *txn)
{
    uint64_t count;

    OK(kiln_coll_count(txn, world.coll, &count));
    return count;
}

/* ---- reads that lose more than the writes gain ----------------------------------------------- */

/* Take the first or the last key, and add one anywhere else. */
static void
queue_turn(bool last)
{
    kiln_txn *txn = engine_begin(world.db, KILN_WRITE);
    kiln_cursor *cursor;

    OK(kiln_cursor_open(txn, world.coll, 0, &cursor));
    OK(last ? kiln_cursor_last(cursor) : kiln_cursor_first(cursor));
    OK(kiln_cursor_delete(cursor));
    OK(key_put(txn, world.coll, (KEYS / 4 + draw(KEYS / 2)) * STRIDE + 1 + draw(STRIDE - 1)));
    OK(kiln_txn_commit(txn));
}

static uint64_t
deleted_keys(void)
{
    kiln_txn *txn = engine_begin(world.db, KILN_READ);
    struct tree *tree;
    uint64_t keys = 0;

    REQUIRE_OK(txn_tree(txn, world.coll, &tree));
    for (uint32_t i = 0; tree->layers != NULL && i < tree->layers->count; i++)
        keys += tree->layers->items[i].trees[LAYER_DELETES].keys;
    kiln_txn_abort(txn);
    return keys;
}

static void
deleted_keys_do_not_pile_up_in_a_queue(void)
{
    for (int last = 0; last < 2; last++) {
        uint64_t visits;

        world_begin(KEYS);
        layers_reach(4);
        visits = visits_now();
        for (int turn = 0; turn < 2000; turn++) {
            queue_turn(last);
            REQUIRE(deleted_keys() < 64);
        }
        CHECK(visits_now() - visits < UINT64_C(2000) * 100);
        world_end();
    }
}

/* A few keys are read a hundred times for each scattered put. */
static void
read_mostly(void)
{
    kiln_txn *txn;
    kiln_slice value;
    uint8_t key[8];

    OK(overwrite(20));
    txn = engine_begin(world.db, KILN_READ);
    for (uint64_t i = 0; i < 2000; i++) {
        engine_key(i % 50 * STRIDE, key);
        OK(kiln_get(txn, world.coll, key, sizeof(key), &value));
    }
    kiln_txn_abort(txn);
}

static void
a_collection_that_is_mostly_read_returns_to_one_tree(void)
{
    enum { ROUNDS = 600 };
    uint64_t merges;
    uint32_t layered = 0;

    world_begin(KEYS);
    layers_reach(8);
    for (uint32_t round = 0; layers_now() > 0; round++) {
        REQUIRE(round < 50);
        read_mostly();
    }
    merges = engine_stat(world.db).merges;
    for (uint32_t round = 0; round < ROUNDS; round++) {
        read_mostly();
        layered += layers_now() > 0;
    }
    merges = engine_stat(world.db).merges - merges;
    CHECK_MSG(layered < ROUNDS / 8 && merges < 10, "it had layers in %u rounds, and %llu merges",
              layered, (unsigned long long)merges);
    for (uint32_t round = 0; layers_now() < 8; round++) { /* a load gets them again */
        REQUIRE(round < 200);
        OK(overwrite(1000));
    }
    world_end();
}

static void
a_transaction_reads_all_keys_for_one_count_at_most(void)
{
    uint8_t key[8];
    uint64_t count, visits;
    kiln_txn *txn;

    world_begin(KEYS);
    layers_reach(8);
    txn = engine_begin(world.db, KILN_WRITE);
    count = count_of(txn);
    CHECK_EQ(count, KEYS);
    account_reset(&usage_of(txn, world.coll)->settling, 0); /* so that the layers stay */
    for (uint64_t i = 0; i < 30; i++) {
        const kiln_slice slice = {key, sizeof(key)};

        atomic_store(&usage_of(txn, world.coll)->counted_due, 0); /* as after many writes */
        engine_key(i * STRIDE + (i % 3 < 2), key);
        if (i % 3 == 0)
            OK(key_put(txn, world.coll, i * STRIDE + 1));
        else if (i % 3 == 1)
            OK(kiln_put_many(txn, world.coll, &slice, &slice, 1, KILN_PUT_REPLACE, NULL));
        else
            OK(kiln_delete_blind(txn, world.coll, &slice, 1));
        count = i % 3 < 2 ? count + 1 : count - 1;
        visits = visits_now();
        CHECK_EQ(count_of(txn), count);
        CHECK(visits_now() - visits < 10);
    }
    OK(kiln_txn_commit(txn));
    CHECK(layers_now() > 0);
    world_end();
}

static void
a_count_after_each_commit_reads_no_keys(void)
{
    uint32_t layered = 0;

    world_begin(KEYS);
    for (uint32_t round = 0; round < 100; round++) {
        kiln_txn *txn = engine_begin(world.db, KILN_READ);
        const uint64_t visits = visits_now();

        CHECK_EQ(count_of(txn), KEYS);
        CHECK(visits_now() - visits < 20);
        kiln_txn_abort(txn);
        OK(overwrite(50));
        layered += layers_now() > 0;
    }
    CHECK(layered > 10);
    world_end();
}

/* Each cursor is in another leaf of every layer, and together these exceed the cache. */
static void
cursors_on_layers_pin_about_one_page_each(void)
{
    enum { READERS = 700 };
    static kiln_txn *txns[READERS];
    static kiln_cursor *cursors[READERS];
    uint8_t key[8];
    kiln_slice found;

    world_begin(0);
    for (uint64_t i = 0; i < (uint64_t)3 * KEYS;) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        world.coll = engine_coll(txn, "c");
        for (const uint64_t end = i + 1000; i < end; i++)
            OK(key_put(txn, world.coll, i * 7919 % ((uint64_t)3 * KEYS)));
        OK(kiln_txn_commit(txn));
    }
    /* With more layers, each transaction's own limit would already keep its cursor from pinning. */
    for (uint32_t round = 0; layers_now() < 10 || layers_now() > 28; round++) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        REQUIRE(round < 2000);
        for (int i = 0; i < 300; i++)
            OK(key_put(txn, world.coll, draw((uint64_t)3 * KEYS)));
        OK(kiln_txn_commit(txn));
    }
    for (uint64_t i = 0; i < READERS; i++) {
        txns[i] = engine_begin(world.db, KILN_READ);
        OK(kiln_cursor_open(txns[i], world.coll, 0, &cursors[i]));
        engine_key(i * 340, key);
        OK(kiln_cursor_seek(cursors[i], key, sizeof(key)));
    }
    for (uint64_t step = 0; step < 50; step++) {
        for (uint64_t i = 0; i < READERS; i++) {
            OK(kiln_cursor_item(cursors[i], &found, NULL));
            REQUIRE_EQ(ftk_get_be64(found.data), i * 340 + step);
            OK(kiln_cursor_next(cursors[i]));
        }
    }
    for (uint64_t i = 0; i < READERS; i++)
        kiln_txn_abort(txns[i]);
    world_end();
}

/* Every key, or every fourth, is overwritten in key order, again and again. */
static void
passes_in_key_order_do_not_pile_up(void)
{
    for (uint64_t step = 1; step <= 4; step += 3) {
        struct space_stats space;
        uint64_t settled, peak = 0;

        world_begin(KEYS);
        space_stats(world.db->space, &space);
        settled = space.pages_live;
        layers_reach(4);
        for (uint64_t i = 0; i < step * 3 * KEYS;) {
            kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

            for (const uint64_t end = i + 2000; i < end; i += step)
                OK(key_put(txn, world.coll, i % KEYS * STRIDE));
            OK(kiln_txn_commit(txn));
            space_stats(world.db->space, &space);
            peak = space.pages_live > peak ? space.pages_live : peak;
        }
        CHECK_MSG(peak < 2 * settled, "step %d: %llu pages for %llu", (int)step,
                  (unsigned long long)peak, (unsigned long long)settled);
        CHECK(step > 1 || layers_now() == 0);
        world_end();
    }
}

static void
a_replaced_large_value_is_freed_at_once(void)
{
    static const uint8_t value[64 << 10];
    struct space_stats before, after;

    world_begin(KEYS);
    layers_reach(4);
    space_stats(world.db->space, &before);
    for (int round = 0; round < 24; round++) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        OK(kiln_put(txn, world.coll, round % 2 == 0 ? "a" : "b", 1, value, sizeof(value), 0));
        OK(kiln_txn_commit(txn));
        space_stats(world.db->space, &after);
        CHECK(after.pages_live < before.pages_live + 5 * sizeof(value) / world.db->page_bytes);
    }
    CHECK(layers_now() > 0);
    world_end();
}

/* ---- many collections ------------------------------------------------------------------------ */

/* Pages read for each of the scattered puts into 100 small collections. */
static double
reads_per_put(void)
{
    enum { COLLS = 100, COLL_KEYS = 1500, ROUNDS = 30, PUTS = 1000 };
    kiln_coll colls[COLLS];
    kiln_stat before, after;

    for (int c = 0; c < COLLS; c++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "c%d", c);
        colls[c] = collection_fill(name, COLL_KEYS);
    }
    OK(kiln_checkpoint(world.db));
    before = engine_stat(world.db);
    for (int round = 0; round < ROUNDS; round++) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        for (int i = 0; i < PUTS; i++)
            OK(key_put(txn, colls[draw(COLLS)], draw(COLL_KEYS) * STRIDE));
        OK(kiln_txn_commit(txn));
    }
    after = engine_stat(world.db);
    return (double)(after.cache_misses + after.cache_ahead - before.cache_misses -
                    before.cache_ahead) /
           (ROUNDS * PUTS);
}

static void
many_small_collections_get_layers(void)
{
    double reads;

    world_begin(0);
    reads = reads_per_put();
    CHECK_MSG(layers_now() > 100 && reads < 0.5, "a put reads %.2f pages", reads);
    world_end();
}

static void
scattered_puts_into_small_trees_are_not_read_ahead(void)
{
    uint64_t ahead;

    world_begin(0);
    for (int c = 0; c < 10; c++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "c%d", c);
        world.coll = collection_fill(name, 12000);
    }
    layers_forbidden = true;
    ahead = engine_stat(world.db).cache_ahead;
    for (int round = 0; round < 5; round++) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);

        for (int i = 0; i < 1000; i++)
            OK(key_put(txn, world.coll - (kiln_coll)draw(10), draw(12000) * STRIDE));
        OK(kiln_txn_commit(txn));
    }
    layers_forbidden = false;
    ahead = engine_stat(world.db).cache_ahead - ahead;
    CHECK_MSG(ahead < 300, "%llu pages were read ahead", (unsigned long long)ahead);
    world_end();
}

/* ---- merges make progress -------------------------------------------------------------------- */

static void
layers_force(void)
{
    kiln_txn *txn = engine_begin(world.db, KILN_WRITE);
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, world.coll, &tree));
    if (tree->layers == NULL)
        REQUIRE_OK(layers_start(txn, tree, sample_tree_bytes(txn, tree)));
    OK(kiln_txn_commit(txn));
}

/* What the threads do in ten seconds without a write. */
static void
pause_run(void)
{
    for (int second = 0; second < 10; second++) {
        struct merge_step step = {.worked = true};

        (void)merger_review(world.db);
        while (step.worked)
            REQUIRE_OK(merge_pool_step(world.db, &step));
    }
}

/* The data file may grow by 1 MiB.  The writer keeps its layers until it is
 * refused, and there is no thread to merge them. */
static void
full_disk_settle(bool by_pause)
{
    void (*handler)(int) = signal(SIGXFSZ, SIG_IGN);
    struct rlimit before, limit;
    struct stat file;
    kiln_txn *txn;

    world_open(by_pause ? "paused" : "full", KEYS);
    REQUIRE(getrlimit(RLIMIT_FSIZE, &before) == 0);
    REQUIRE(stat(test_path(by_pause ? "paused/data.kdb" : "full/data.kdb"), &file) == 0);
    limit = before;
    limit.rlim_cur = (rlim_t)file.st_size + (1 << 20);
    REQUIRE(setrlimit(RLIMIT_FSIZE, &limit) == 0);
    for (int refusals = 0; refusals < 2; refusals++) {
        kiln_status rc = KILN_OK;

        layers_force();
        world.db->merger.tick_bytes = UINT64_MAX; /* the writer does not merge either */
        for (uint32_t round = 0, puts = 100; puts > 0; round++) {
            REQUIRE(round < 5000);
            rc = scatter(puts, refusals == 1);
            puts = rc == KILN_OK ? puts : puts / 10;
        }
        STATUS(rc, KILN_NOSPACE);
        CHECK(layers_now() > 2);
        if (by_pause)
            pause_run();
        else
            OK(kiln_settle(world.db, NULL, NULL));
        CHECK_EQ(layers_now(), 0);
        OK(overwrite(100));
    }
    txn = engine_begin(world.db, KILN_READ);
    CHECK(count_of(txn) > KEYS);
    kiln_txn_abort(txn);
    engine_check(world.db);
    world_end();
    REQUIRE(setrlimit(RLIMIT_FSIZE, &before) == 0);
    (void)signal(SIGXFSZ, handler);
}

static void
settling_frees_a_full_disk(void)
{
    full_disk_settle(false);
}

static void
a_pause_frees_a_full_disk(void)
{
    full_disk_settle(true);
}

/* Between any two steps of the merge, a range delete takes keys from its next piece. */
static int
next_piece_spoil(void *context, uint64_t done, uint64_t total)
{
    kiln_txn *txn = engine_begin(world.db, KILN_WRITE);
    uint64_t *steps = context, deleted;
    uint8_t bounds[2][8];

    (void)done;
    (void)total;
    for (uint64_t i = *steps; i < KEYS; i += 500) {
        engine_key(i * STRIDE, bounds[0]);
        engine_key((i + 1) * STRIDE, bounds[1]);
        OK(kiln_delete_range(txn, world.coll, &(kiln_slice){bounds[0], 8},
                             &(kiln_slice){bounds[1], 8}, &deleted));
        CHECK_EQ(deleted, 1);
    }
    OK(kiln_txn_commit(txn));
    return ++*steps == 250;
}

static void
range_deletes_do_not_starve_a_merge(void)
{
    uint64_t steps = 0;

    world_begin(KEYS);
    layers_reach(14);
    OK(kiln_settle(world.db, next_piece_spoil, &steps));
    CHECK_EQ(layers_now(), 0);
    CHECK(steps > 2);
    world_end();
}

/* ---- pauses ---------------------------------------------------------------------------------- */

static void
keys_get(kiln_db *db, uint64_t count)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_slice value;
    uint8_t key[8];

    for (uint64_t i = 0; i < count; i++) {
        engine_key(draw(KEYS) * STRIDE, key);
        OK(kiln_get(txn, world.coll, key, sizeof(key), &value));
    }
    kiln_txn_abort(txn);
}

static void
a_pause_settles_a_collection_only_when_its_reads_have_paid(void)
{
    for (int reopens = 0; reopens < 2; reopens++) {
        kiln_options options = engine_options(0);

        world_begin(KEYS);
        layers_reach(8);
        if (reopens) {
            OK(kiln_close(world.db));
            REQUIRE_OK(engine_try_open(world.disk, &options, &world.db));
        }
        const uint64_t merged_bytes = engine_stat(world.db).merged_bytes;

        keys_get(world.db, 100);
        pause_run();
        CHECK_EQ(engine_stat(world.db).merged_bytes, merged_bytes);
        keys_get(world.db, KEYS / 2);
        pause_run();
        CHECK_EQ(layers_now(), 0);
        world_end();
    }
}

static void
the_reads_of_a_secondary_pay_too(void)
{
    kiln_options options = engine_options(KILN_SECONDARY);
    kiln_db *secondary;

    world_begin(KEYS);
    layers_reach(8);
    OK(kiln_checkpoint(world.db));
    REQUIRE_OK(engine_try_open(world.disk, &options, &secondary));
    keys_get(secondary, 100);
    pause_run();
    CHECK(layers_now() >= 8);
    keys_get(secondary, KEYS / 2);
    pause_run();
    CHECK_EQ(layers_now(), 0);
    layers_reach(8); /* the request does not outlast these layers */
    pause_run();
    CHECK(layers_now() >= 8);
    OK(kiln_close(secondary));
    world_end();
}

/* ---- deletes --------------------------------------------------------------------------------- */

/* Delete `count` keys that are `step` apart, 100 in each commit. */
static void
keys_delete(uint64_t count, uint64_t step, bool batches)
{
    for (uint64_t done = 0; done < count;) {
        kiln_txn *txn = engine_begin(world.db, KILN_WRITE);
        uint8_t keys[100][8];
        kiln_slice slices[100];

        for (int i = 0; i < 100; i++, done++) {
            engine_key(done * step % KEYS * STRIDE, keys[i]);
            slices[i] = (kiln_slice){keys[i], 8};
            if (!batches)
                OK(kiln_delete(txn, world.coll, keys[i], 8));
        }
        if (batches)
            OK(kiln_delete_many(txn, world.coll, slices, 100, NULL));
        OK(kiln_txn_commit(txn));
    }
}

static void
scattered_deletes_start_layers_and_ordered_ones_do_not(void)
{
    for (int kind = 0; kind < 4; kind++) {
        const bool scatters = kind >= 2;
        kiln_txn *txn;

        world_begin(KEYS);
        keys_delete(KEYS / 20, scatters ? 7919 : 1, kind % 2 == 1);
        CHECK_EQ(layers_now() > 0, scatters);
        txn = engine_begin(world.db, KILN_READ);
        CHECK_EQ(count_of(txn), KEYS - KEYS / 20);
        kiln_txn_abort(txn);
        world_end();
    }
}

/* The deletes fit one front, so no seal starts a merge. */
static void
a_pause_frees_many_hidden_entries(void)
{
    static const uint8_t value[2000];
    struct space_stats before, after;
    kiln_txn *txn;
    uint8_t key[8];

    world_begin(0);
    txn = engine_begin(world.db, KILN_WRITE);
    world.coll = engine_coll(txn, "c");
    for (uint64_t i = 0; i < 1000; i++) {
        engine_key(i * STRIDE, key);
        OK(kiln_put(txn, world.coll, key, sizeof(key), value, sizeof(value), 0));
    }
    OK(kiln_txn_commit(txn));
    layers_force();
    world.db->merger.tick_bytes = UINT64_MAX;
    keys_delete(600, 1, false);
    account_reset(&world.db->merger.usage[world.coll].settling, 0);
    REQUIRE(layers_now() > 0);
    space_stats(world.db->space, &before);
    pause_run();
    space_stats(world.db->space, &after);
    CHECK(after.pages_live < before.pages_live * 2 / 3);
    world_end();
}

static void
a_deleted_large_value_is_freed_at_once(void)
{
    static const uint8_t value[1 << 20];
    struct space_stats before, after;
    kiln_txn *txn;

    world_begin(KEYS);
    txn = engine_begin(world.db, KILN_WRITE);
    OK(kiln_put(txn, world.coll, "a", 1, value, sizeof(value), 0));
    OK(kiln_txn_commit(txn));
    layers_force();
    space_stats(world.db->space, &before);
    txn = engine_begin(world.db, KILN_WRITE);
    OK(kiln_delete(txn, world.coll, "a", 1));
    OK(kiln_txn_commit(txn));
    space_stats(world.db->space, &after);
    CHECK(after.pages_live + sizeof(value) / 2 / world.db->page_bytes < before.pages_live);
    CHECK(layers_now() > 0);
    world_end();
}

enum removal { DELETE, DELETE_BLIND, PUT_SMALL, PUT_MANY_SMALL, REMOVALS };

static void
key_remove(kiln_txn *txn, enum removal removal, kiln_slice key)
{
    const kiln_slice small = {"x", 1};

    if (removal == DELETE)
        OK(kiln_delete(txn, world.coll, key.data, key.size));
    else if (removal == DELETE_BLIND)
        OK(kiln_delete_blind(txn, world.coll, &key, 1));
    else if (removal == PUT_SMALL)
        OK(kiln_put(txn, world.coll, key.data, key.size, small.data, small.size, 0));
    else
        OK(kiln_put_many(txn, world.coll, &key, &small, 1, 0, NULL));
}

/* They are few of the entries, but most of the pages. */
static void
hidden_values_check(enum removal removal, uint64_t count, size_t size)
{
    static const uint8_t value[1 << 20];
    struct space_stats before, after;
    kiln_txn *txn;
    uint8_t key[8];

    world_begin(KEYS / 4);
    txn = engine_begin(world.db, KILN_WRITE);
    for (uint64_t i = 0; i < count; i++) {
        engine_key((KEYS + i) * STRIDE, key);
        OK(kiln_put(txn, world.coll, key, sizeof(key), value, size, 0));
    }
    OK(kiln_txn_commit(txn));
    layers_force();
    OK(key_put(txn = engine_begin(world.db, KILN_WRITE), world.coll, 1));
    OK(kiln_txn_commit(txn));
    pause_run();
    space_stats(world.db->space, &before);
    txn = engine_begin(world.db, KILN_WRITE);
    for (uint64_t i = 0; i < count; i++) {
        engine_key((KEYS + i) * STRIDE, key);
        key_remove(txn, removal, (kiln_slice){key, sizeof(key)});
    }
    OK(kiln_txn_commit(txn));
    pause_run();
    space_stats(world.db->space, &after);
    CHECK_MSG(after.pages_live < before.pages_live / 2, "removal %d of %zu bytes", removal, size);
    world_end();
}

static void
a_pause_frees_hidden_large_values_among_small_ones(void)
{
    for (enum removal removal = DELETE; removal < REMOVALS; removal++) {
        hidden_values_check(removal, 8, 1 << 20);
        hidden_values_check(removal, 800, 9000);
    }
}

/* ---- the cache ------------------------------------------------------------------------------- */

static uint64_t
misses_of_a_scan(kiln_coll coll, uint64_t keys)
{
    const kiln_stat before = engine_stat(world.db);
    kiln_txn *txn = engine_begin(world.db, KILN_READ);
    kiln_slice value;
    uint8_t key[8];

    for (uint64_t i = 0; i < keys; i++) {
        engine_key(i * STRIDE, key);
        OK(kiln_get(txn, coll, key, sizeof(key), &value));
    }
    kiln_txn_abort(txn);

    const kiln_stat after = engine_stat(world.db);
    return after.cache_misses + after.cache_ahead - before.cache_misses - before.cache_ahead;
}

static void
a_compaction_does_not_evict_the_working_set(void)
{
    enum { HOT_KEYS = 8000 };

    world_begin(HOT_KEYS);

    const kiln_coll cold = collection_fill("cold", UINT64_C(3) * KEYS);
    kiln_txn *txn;
    uint8_t end[8];

    OK(kiln_compact(world.db, NULL, NULL));
    world.db = engine_reopen(world.disk, world.db); /* the load's pages leave the cache */
    txn = engine_begin(world.db, KILN_WRITE);
    engine_key((uint64_t)KEYS * STRIDE, end);
    OK(kiln_delete_range(txn, cold, NULL, &(kiln_slice){end, sizeof(end)}, NULL));
    OK(kiln_txn_commit(txn));

    const uint64_t pages = misses_of_a_scan(world.coll, HOT_KEYS);

    (void)misses_of_a_scan(world.coll, HOT_KEYS);
    OK(kiln_compact(world.db, NULL, NULL));

    const uint64_t evicted = misses_of_a_scan(world.coll, HOT_KEYS);
    CHECK_MSG(evicted < 20, "%llu pages were evicted, and %llu had been read",
              (unsigned long long)evicted, (unsigned long long)pages);
    world_end();
}

TEST_MAIN("engine_layers_cost", TEST(deleted_keys_do_not_pile_up_in_a_queue),
          TEST(a_collection_that_is_mostly_read_returns_to_one_tree),
          TEST(a_transaction_reads_all_keys_for_one_count_at_most),
          TEST(a_count_after_each_commit_reads_no_keys),
          TEST(cursors_on_layers_pin_about_one_page_each), TEST(passes_in_key_order_do_not_pile_up),
          TEST(a_replaced_large_value_is_freed_at_once), TEST(many_small_collections_get_layers),
          TEST(scattered_puts_into_small_trees_are_not_read_ahead),
          TEST(settling_frees_a_full_disk), TEST(a_pause_frees_a_full_disk),
          TEST(range_deletes_do_not_starve_a_merge),
          TEST(a_pause_settles_a_collection_only_when_its_reads_have_paid),
          TEST(the_reads_of_a_secondary_pay_too),
          TEST(scattered_deletes_start_layers_and_ordered_ones_do_not),
          TEST(a_pause_frees_many_hidden_entries), TEST(a_deleted_large_value_is_freed_at_once),
          TEST(a_pause_frees_hidden_large_values_among_small_ones),
          TEST(a_compaction_does_not_evict_the_working_set))
