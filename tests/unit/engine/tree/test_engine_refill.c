/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/tree/test_engine_refill.c -- a compaction fills sparse leaves. */
#include <stdlib.h>

#include "engine/page/node_pack.h"
#include "engine/tree/tree_move.h"
#include "tests/unit/engine/maintain/compact_testing.h"

struct shape {
    uint32_t keys, prefix_bytes, value_bytes;
};

static bool
is_kept(uint64_t i)
{
    return (i * UINT64_C(0x9e3779b97f4a7c15) ^ test_seed()) * UINT64_C(0xd6e8feb86659fd93) >> 32 <
           UINT32_MAX / 10;
}

/* The beginnings of long keys change now and then, and with them the prefixes of pages. */
static size_t
key_make(const struct shape *shape, uint64_t i, uint8_t key[KILN_KEY_MAX])
{
    engine_key(i / 700, key);
    memset(key + 8, (int)(i / 700), shape->prefix_bytes);
    engine_key(i, key + 8 + shape->prefix_bytes);
    return 16 + shape->prefix_bytes;
}

/* sparse: all keys are put and nine in ten deleted; else only those that stay are put. */
static kiln_db *
load(struct simdisk *disk, const struct shape *shape, bool sparse)
{
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll = engine_coll(txn, "kept");
    uint8_t key[KILN_KEY_MAX], value[2048] = {0};

    for (uint64_t i = 0; i < shape->keys; i++) {
        ftk_put_be64(value, i);
        if (sparse || is_kept(i))
            OK(kiln_put(txn, coll, key, key_make(shape, i, key), value, shape->value_bytes, 0));
    }
    for (uint64_t i = 0; sparse && i < shape->keys; i++)
        if (!is_kept(i * 7919 % shape->keys))
            OK(kiln_delete(txn, coll, key, key_make(shape, i * 7919 % shape->keys, key)));
    OK(kiln_txn_commit(txn));
    return db;
}

static void
check_content(kiln_txn *txn, const struct shape *shape)
{
    uint8_t key[KILN_KEY_MAX];
    kiln_slice found, value;
    kiln_cursor *cursor;

    OK(kiln_cursor_open(txn, engine_coll(txn, "kept"), 0, &cursor));
    for (uint64_t i = 0; i < shape->keys; i++) {
        if (!is_kept(i))
            continue;
        OK(kiln_cursor_next(cursor));
        OK(kiln_cursor_item(cursor, &found, &value));
        REQUIRE(found.size == key_make(shape, i, key) && memcmp(found.data, key, found.size) == 0);
        REQUIRE(value.size == shape->value_bytes && ftk_get_be64(value.data) == i);
    }
    STATUS(kiln_cursor_next(cursor), KILN_NOTFOUND);
    kiln_cursor_close(cursor);
    kiln_txn_abort(txn);
}

static void
sparse_trees_become_as_small_as_a_fresh_load(void)
{
    static const struct shape shapes[] = {
        {150000, 0, 8}, {100000, 0, 100}, {20000, 600, 300}, {5000, 0, 1500}};

    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        struct simdisk *disk = simdisk_new(NULL), *other = simdisk_new(NULL);
        kiln_db *db = load(disk, &shapes[i], true), *fresh = load(other, &shapes[i], false);
        kiln_coll_stat before = engine_coll_stat(db, "kept"), after;
        kiln_coll_stat least = engine_coll_stat(fresh, "kept");
        kiln_txn *reader = engine_begin(db, KILN_READ);
        uint64_t lsn = db->newest.lsn, commits;

        OK(kiln_compact(db, NULL, NULL));
        check_content(reader, &shapes[i]);
        OK(kiln_compact(db, NULL, NULL));
        after = engine_coll_stat(db, "kept");
        CHECK(before.leaf_pages > least.leaf_pages * 5 / 4);
        CHECK_MSG(after.leaf_pages + after.inner_pages <=
                      (least.leaf_pages + least.inner_pages) * 11 / 10 + 2,
                  "shape %zu: %llu + %llu pages, a fresh load has %llu + %llu", i,
                  (unsigned long long)after.leaf_pages, (unsigned long long)after.inner_pages,
                  (unsigned long long)least.leaf_pages, (unsigned long long)least.inner_pages);
        CHECK_EQ(db->newest.lsn, lsn);
        check_small(db);
        check_content(engine_begin(db, KILN_READ), &shapes[i]);
        commits = db->commits;
        OK(kiln_compact(fresh, NULL, NULL)); /* full leaves are not written anew */
        CHECK_EQ(engine_coll_stat(fresh, "kept").leaf_pages, least.leaf_pages);
        OK(kiln_compact(db, NULL, NULL));
        CHECK(db->commits - commits < 8);
        engine_end(disk, db);
        engine_end(other, fresh);
    }
}

static const struct shape SMALL = {6000, 0, 100};

static void
crash_try(void *context, struct simdisk *disk, uint64_t step)
{
    struct simdisk **states = context;

    if (step % 2 == 0 || states[step % 24] == NULL) {
        simdisk_free(states[step % 24]);
        states[step % 24] = simdisk_clone(disk, step);
    }
}

static void
a_crash_at_any_moment_loses_nothing(void)
{
    struct simdisk *disk = simdisk_new(NULL), *states[24] = {NULL};
    kiln_db *db = load(disk, &SMALL, true);

    simdisk_hook(disk, crash_try, states);
    OK(kiln_compact(db, NULL, NULL));
    simdisk_hook(disk, NULL, NULL);
    engine_end(disk, db);
    for (size_t i = 0; i < 24 && states[i] != NULL; i++) {
        simdisk_crash(states[i], test_seed() + i);
        db = engine_open(states[i], 0);
        check_content(engine_begin(db, KILN_READ), &SMALL);
        engine_end(states[i], db);
    }
}

static void
a_shortage_at_any_moment_changes_no_content(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_random random = test_random();

    OK(kiln_close(load(disk, &SMALL, true)));
    for (enum ftk_fault kind = FTK_FAULT_ALLOC; kind <= FTK_FAULT_READ; kind++) {
        for (uint64_t nth = 1, hits = 1; hits > 0; nth += test_step(&random, 2)) {
            struct simdisk *clone = simdisk_clone(disk, nth);
            kiln_db *db = engine_open(clone, KILN_NO_WARM);
            ftk_fault_arm(kind, nth, 1);
            (void)kiln_compact(db, NULL, NULL);
            hits = ftk_fault_hits(kind);
            ftk_fault_disarm();
            OK(kiln_compact(db, NULL, NULL));
            check_content(engine_begin(db, KILN_READ), &SMALL);
            engine_end(clone, db);
        }
    }
    simdisk_free(disk);
}

struct intruder {
    kiln_db *db;
    uint64_t bytes;
    bool came;
};

/* Behind the first piece that is cut off, a transaction makes the file grow. */
static void
intruder_try(void *context, struct simdisk *disk, uint64_t step)
{
    struct intruder *intruder = context;
    kiln_txn *txn;

    (void)step;
    if (intruder->came || data_bytes(disk) >= intruder->bytes)
        return;
    intruder->came = true;
    txn = engine_begin(intruder->db, KILN_WRITE);
    OK(engine_series(txn, engine_coll(txn, "late"), 0, 8000, 990));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(intruder->db));
}

static void
a_writer_goes_on_while_the_file_is_cut_and_keeps_what_it_grows_into(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    struct space_extents ballast = ballast_take(db, 2 * GROUP_PAGES);
    struct intruder intruder = {db, data_bytes(disk), false};

    ballast_give(db, &ballast);
    simdisk_hook(disk, intruder_try, &intruder);
    OK(kiln_compact(db, NULL, NULL));
    simdisk_hook(disk, NULL, NULL);
    CHECK(intruder.came && data_bytes(disk) > 8 * MIB && data_bytes(disk) < 24 * MIB);
    engine_end(disk, engine_reopen(disk, db));
}

/* A waiter that is no thread: it is in the queue, and leaves before it could be given the turn. */
static void
a_step_ends_when_a_writer_waits(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = load(disk, &(struct shape){20000, 0, 100}, true);
    struct tree_move *move = calloc(1, sizeof(*move));
    struct writer_wait wait = {0};
    uint64_t seen[2];

    move->pack_memory = malloc(node_pack_memory(db->page_bytes));
    for (int waits = 0; waits < 2; waits++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        struct tree *tree;
        REQUIRE_OK(in_place_end(txn));
        REQUIRE_OK(txn_tree(txn, engine_coll(txn, "kept"), &tree));
        move->seen = move->next.size = 0;
        db->queue_first = waits ? &wait : NULL;
        REQUIRE_OK(tree_refill_apply(txn, tree, move));
        db->queue_first = NULL;
        seen[waits] = move->seen;
        kiln_txn_abort(txn);
    }
    CHECK(seen[0] > TREE_REFILL_LEAVES && seen[1] > 0 && seen[1] <= TREE_REFILL_LEAVES);
    free(move->pack_memory);
    free(move);
    engine_end(disk, db);
}

TEST_MAIN("engine_refill", TEST(sparse_trees_become_as_small_as_a_fresh_load),
          TEST(a_crash_at_any_moment_loses_nothing),
          TEST(a_shortage_at_any_moment_changes_no_content),
          TEST(a_writer_goes_on_while_the_file_is_cut_and_keeps_what_it_grows_into),
          TEST(a_step_ends_when_a_writer_waits))
