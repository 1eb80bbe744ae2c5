/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_tree_shape.c -- how high trees become and how full their pages
 * are, whatever the keys and their order.
 */
#include "engine/tree/tree.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static kiln_db *db;
static kiln_txn *txn;
static kiln_coll coll;

static void
begin(uint32_t page_bytes)
{
    kiln_options options = engine_options(KILN_CREATE);

    disk = simdisk_new(NULL);
    options.page_bytes = page_bytes;
    REQUIRE_OK(engine_try_open(disk, &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
}

static void
end(void)
{
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

static kiln_coll_stat
shape(void)
{
    kiln_coll_stat stat = {.size = sizeof stat};

    OK(kiln_coll_stat_get(txn, coll, &stat));
    return stat;
}

static uint32_t
fill_percent(void)
{
    kiln_coll_stat stat = shape();

    return (uint32_t)(stat.used_bytes * 100 / ((stat.leaf_pages + stat.inner_pages) * 4096));
}

enum order { UP, DOWN, AT_RANDOM };

/* The n-th of `count` numbers in that order. */
static uint32_t
nth(enum order order, uint32_t n, uint32_t count)
{
    if (order == AT_RANDOM)
        return (uint32_t)((uint64_t)n * 7919 % count); /* count has no factor 7919 */
    return order == UP ? n : count - 1 - n;
}

/* Longest keys, so many of them alike but for the last byte: a separator between two of these is as
 * long as they are. */
static void
long_keys(uint32_t alike, enum order order)
{
    enum { COUNT = 6000 };
    uint8_t key[KILN_KEY_MAX];
    kiln_coll_stat stat;

    begin(4096);
    for (uint32_t n = 0; n < COUNT; n++) {
        uint32_t i = nth(order, n, COUNT);
        memset(key, 0x55, sizeof key);
        ftk_put_be32(key, i / alike * 2654435761u);
        if (order != AT_RANDOM)
            ftk_put_be32(key, i / alike);
        key[sizeof key - 1] = (uint8_t)(i % alike);
        OK(kiln_put(txn, coll, key, sizeof key, "", 0, KILN_PUT_INSERT));
    }
    stat = shape();
    CHECK_MSG(stat.height <= 4, "%u alike, order %d: height %u, %llu leaves, %llu inner pages",
              alike, order, stat.height, (unsigned long long)stat.leaf_pages,
              (unsigned long long)stat.inner_pages);
    CHECK_MSG(stat.inner_pages * 3 <= stat.leaf_pages + 3,
              "%u alike, order %d: height %u, %llu leaves, %llu inner pages", alike, order,
              stat.height, (unsigned long long)stat.leaf_pages,
              (unsigned long long)stat.inner_pages);
    end();
}

static void
long_keys_alike_do_not_make_a_tree_high(void)
{
    static const uint32_t alike[] = {1, 2, 3, 4, 7, 30};

    for (unsigned i = 0; i < sizeof alike / sizeof alike[0]; i++)
        for (enum order order = UP; order <= AT_RANDOM; order++)
            long_keys(alike[i], order);
}

static uint64_t
leaves_of(enum order order, uint32_t value_size)
{
    enum { COUNT = 40000 };
    uint8_t key[8], value[512] = {0};
    kiln_coll_stat stat;

    begin(4096);
    for (uint32_t n = 0; n < COUNT; n++) {
        engine_key(nth(order, n, COUNT), key);
        OK(kiln_put(txn, coll, key, sizeof key, value, value_size, KILN_PUT_INSERT));
    }
    stat = shape();
    CHECK_EQ(stat.keys, COUNT);
    end();
    return stat.leaf_pages + stat.inner_pages;
}

static void
descending_keys_fill_pages_as_ascending_ones_do(void)
{
    static const uint32_t sizes[] = {0, 8, 100, 500};

    for (unsigned i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        uint64_t up = leaves_of(UP, sizes[i]), down = leaves_of(DOWN, sizes[i]);
        CHECK_MSG(down <= up + up / 50 + 2, "values of %u: %llu pages upwards, %llu downwards",
                  sizes[i], (unsigned long long)up, (unsigned long long)down);
    }
}

/* Runs that go up or down in many places of a tree, one after the other. */
static void
runs_in_the_middle_of_a_tree_fill_its_pages(void)
{
    enum { RUNS = 40, LENGTH = 1000 };

    for (enum order order = UP; order <= DOWN; order++) {
        uint8_t key[8], value[60] = {0};
        begin(4096);
        for (uint32_t n = 0; n < RUNS; n++) { /* something on both sides of each run */
            engine_key((uint64_t)n << 32, key);
            OK(kiln_put(txn, coll, key, sizeof key, value, sizeof value, 0));
        }
        for (uint32_t run = 0; run < RUNS; run++) {
            for (uint32_t n = 0; n < LENGTH; n++) {
                engine_key(((uint64_t)nth(AT_RANDOM, run, RUNS) << 32) + 1 + nth(order, n, LENGTH),
                           key);
                OK(kiln_put(txn, coll, key, sizeof key, value, sizeof value, 0));
            }
        }
        CHECK_MSG(fill_percent() >= 85, "order %d: %u %% full", order, fill_percent());
        end();
    }
}

/* Of each run `turn` keys, by one call, and then of the next: series of many sources. */
static uint32_t
fill_of_runs_in_turns(enum order order, uint32_t value_size, uint32_t turn)
{
    enum { RUNS = 20, TURN_MAX = 10 };
    static const uint8_t value[400];
    const uint32_t length = value_size == 0 ? 12000 : 1000;
    kiln_slice keys[TURN_MAX], values[TURN_MAX];
    uint8_t bytes[TURN_MAX][16];
    uint32_t fill;

    begin(4096);
    for (uint32_t at = 0; at < length; at += turn) {
        for (uint32_t run = 0; run < RUNS; run++) {
            for (uint32_t i = 0; i < turn; i++) {
                engine_key(nth(AT_RANDOM, run * 3, RUNS), bytes[i]);
                engine_key(nth(order, at + i, length), bytes[i] + 8);
                keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
                values[i] = (kiln_slice){value, value_size};
            }
            OK(kiln_put_many(txn, coll, keys, values, turn, KILN_PUT_INSERT, NULL));
        }
    }
    fill = fill_percent();
    end();
    return fill;
}

static void
runs_that_take_turns_fill_their_pages(void)
{
    static const uint32_t sizes[] = {0, 20, 100, 400};

    for (unsigned i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        uint32_t up = fill_of_runs_in_turns(UP, sizes[i], 1);
        uint32_t down = fill_of_runs_in_turns(DOWN, sizes[i], 1);
        uint32_t batches = fill_of_runs_in_turns(UP, sizes[i], 10);
        CHECK_MSG(up >= 80 && down >= 80 && batches >= 80,
                  "values of %u: %u %% full upwards, %u %% downwards, %u %% in batches", sizes[i],
                  up, down, batches);
    }
}

/* Each key is up to four places late. */
static void
runs_that_are_nearly_in_order_fill_their_pages(void)
{
    uint8_t key[16];

    begin(4096);
    for (uint64_t n = 0; n < 100000; n++) {
        engine_key(n % 8, key);
        engine_key((n / 8 + ftk_random_at(1, n) % 4) << 20 | n / 8, key + 8);
        OK(kiln_put(txn, coll, key, sizeof(key), "8 bytes.", 8, KILN_PUT_INSERT));
    }
    CHECK_MSG(fill_percent() >= 65, "%u %% full", fill_percent());
    end();
}

/* As the columns of a row: a few keys in order, and the next few anywhere. */
static void
few_keys_together_are_no_run(void)
{
    for (uint32_t few = 2; few <= 5; few++) {
        uint8_t key[9];
        begin(4096);
        for (uint32_t n = 0; n < 60000; n++) {
            engine_key(ftk_random_at(1, n / few), key);
            key[8] = (uint8_t)(n % few);
            OK(kiln_put(txn, coll, key, sizeof(key), "some value", 10, KILN_PUT_INSERT));
        }
        CHECK_MSG(fill_percent() >= 62, "%u together: %u %% full", few, fill_percent());
        end();
    }
}

/* Behind older rows come new ones, the newest first, each of two keys in order.  Taken for a run,
 * each pair would split the same full leaf and leave the one before it in a page of its own. */
static void
pairs_that_go_down_get_no_page_each(void)
{
    static const uint8_t value[200];
    uint8_t key[9] = {0};

    for (uint32_t older = 0; older < 140; older++) {
        begin(4096);
        for (uint32_t n = 0; n < older + 2000; n++) {
            uint32_t part = n < older ? 0 : (n - older) % 2;
            engine_key(n < older ? n : UINT32_MAX - (n - older) / 2, key);
            key[8] = (uint8_t)part;
            OK(kiln_put(txn, coll, key, sizeof(key), value, n < older ? 50 : 8 + part * 100, 0));
        }
        CHECK_MSG(fill_percent() >= 40, "behind %u rows: %u %% full", older, fill_percent());
        end();
    }
}

/* Of a full tree a few keys stay: a queue, or what was kept for some time. */
static uint64_t
pages_after_deletes(enum order order, bool many)
{
    enum { COUNT = 60000, KEPT = 150 };
    static kiln_slice keys[COUNT];
    static uint8_t bytes[COUNT][8];
    uint8_t value[12] = {0};
    size_t count = 0, done = 0;
    kiln_coll_stat stat;

    begin(4096);
    for (uint32_t n = 0; n < COUNT; n++) {
        engine_key(n, bytes[n]);
        OK(kiln_put(txn, coll, bytes[n], 8, value, sizeof value, KILN_PUT_INSERT));
    }
    for (uint32_t n = 0; n < COUNT; n++) {
        uint32_t i = nth(order, n, COUNT);
        if (i % KEPT == 0)
            continue;
        keys[count++] = (kiln_slice){bytes[i], 8};
        if (!many)
            OK(kiln_delete(txn, coll, bytes[i], 8));
    }
    if (many)
        OK(kiln_delete_many(txn, coll, keys, count, &done));
    stat = shape();
    CHECK_EQ(stat.keys, COUNT / KEPT);
    end();
    return stat.leaf_pages + stat.inner_pages;
}

static void
sparse_pages_merge_whatever_the_order_of_deletes(void)
{
    for (enum order order = UP; order <= AT_RANDOM; order++)
        for (int many = 0; many < 2; many++) {
            uint64_t pages = pages_after_deletes(order, many != 0);
            CHECK_MSG(pages <= 16, "order %d, %s: %llu pages", order, many ? "a batch" : "singly",
                      (unsigned long long)pages);
        }
}

/* Keys that share a kilobyte: what they share is no reason to keep a page for one of them. */
static void
sparse_pages_of_long_keys_merge(void)
{
    enum { COUNT = 20000, KEPT = 100 };
    uint8_t key[KILN_KEY_MAX];
    kiln_coll_stat stat;

    begin(4096);
    memset(key, 'p', sizeof key);
    for (uint32_t n = 0; n < COUNT; n++) {
        ftk_put_be32(key + 1000, n);
        OK(kiln_put(txn, coll, key, 1004, "v", 1, KILN_PUT_INSERT));
    }
    for (uint32_t n = COUNT; n-- > 0;) {
        ftk_put_be32(key + 1000, n);
        if (n % KEPT != 0)
            OK(kiln_delete(txn, coll, key, 1004));
    }
    stat = shape();
    CHECK_MSG(stat.leaf_pages <= 12, "%llu keys in %llu leaves", (unsigned long long)stat.keys,
              (unsigned long long)stat.leaf_pages);
    end();
}

/* A value that is no longer than a reference to it. */
static void
short_values_of_long_keys_stay_in_their_leaves(void)
{
    enum { COUNT = 3000 };
    uint8_t key[KILN_KEY_MAX], value[23];
    kiln_slice got;

    for (uint32_t size = 22; size <= 23; size++) {
        begin(4096);
        memset(key, 'p', sizeof key);
        memset(value, 7, sizeof value);
        for (uint32_t n = 0; n < COUNT; n++) {
            ftk_put_be32(key + sizeof key - 4, n);
            OK(kiln_put(txn, coll, key, sizeof key, value, size, KILN_PUT_INSERT));
        }
        OK(kiln_get(txn, coll, key, sizeof key, &got));
        CHECK(got.size == size && memcmp(got.data, value, size) == 0);
        CHECK_EQ(shape().large_pages, size == 22 ? 0 : COUNT * size / 4072 + 1);
        end();
    }
}

/* Of a table that grows at its end the newest rows, of others any range: near enough to plan by. */
static void
estimates_of_ranges_are_near(void)
{
    enum { COUNT = 250000 };
    static const uint32_t lengths[] = {1, 10, 100, 1000, 10000, 100000};
    const kiln_slice open = {NULL, 0};
    uint8_t low[8], high[8];
    uint64_t got;

    for (enum order order = UP; order <= AT_RANDOM; order++) {
        begin(4096);
        for (uint32_t n = 0; n < COUNT; n++) {
            engine_key(nth(order, n, COUNT), low);
            OK(kiln_put(txn, coll, low, 8, "v", 1, KILN_PUT_INSERT));
        }
        for (unsigned i = 0; i < sizeof lengths / sizeof lengths[0]; i++)
            for (unsigned part = 0; part <= 3; part++) { /* the last: up to the end */
                uint32_t from = (COUNT - lengths[i]) / 3 * part;
                from = part == 3 ? COUNT - lengths[i] : from;
                engine_key(from, low);
                engine_key(from + lengths[i], high);
                OK(kiln_range_estimate(txn, coll, (kiln_slice){low, 8},
                                       part == 3 ? open : (kiln_slice){high, 8}, &got));
                CHECK_MSG(got >= lengths[i] / 2 && got <= lengths[i] * 2,
                          "order %d, %u keys from %u: %llu", order, lengths[i], from,
                          (unsigned long long)got);
            }
        end();
    }
}

/* The bound behind the last key, in trees of very many shapes: what is below it is all of them. */
static void
an_estimate_is_never_more_than_there_is(void)
{
    enum { COUNT = 530000, EACH = 9 };
    const kiln_slice end_key = {"z", 1}, open = {NULL, 0};
    char key[16];
    uint64_t behind, below;

    begin(4096);
    for (uint32_t n = 0; n < COUNT; n++) {
        snprintf(key, sizeof key, "%08u", n);
        OK(kiln_put(txn, coll, key, 8, "v", 1, KILN_PUT_INSERT));
        if (n % EACH != 0)
            continue;
        OK(kiln_range_estimate(txn, coll, end_key, open, &behind));
        OK(kiln_range_estimate(txn, coll, open, end_key, &below));
        REQUIRE(behind == 0 && below == n + 1);
    }
    end();
}

/* Keys of every length whose common beginnings are of every length, put and deleted at random. */
static void
keys_of_any_length_and_likeness_are_all_there(void)
{
    enum { COUNT = 3000 };
    struct ftk_random random = test_random();
    static uint8_t keys[COUNT][KILN_KEY_MAX];
    static uint32_t sizes[COUNT];
    static bool there[COUNT];
    kiln_slice value;

    begin(4096);
    memset(there, 0, sizeof there);
    for (unsigned i = 0; i < COUNT; i++) {
        uint32_t likeness = (uint32_t)ftk_random_below(&random, KILN_KEY_MAX - 8);
        uint32_t from = i == 0 ? 0 : (uint32_t)ftk_random_below(&random, i);
        sizes[i] = likeness + 4 + (uint32_t)ftk_random_below(&random, KILN_KEY_MAX - likeness - 4);
        memset(keys[i], 'a', KILN_KEY_MAX);
        memcpy(keys[i], keys[from], likeness);
        ftk_put_be32(keys[i] + likeness, i + 1); /* different keys */
    }
    for (unsigned n = 0; n < 4 * COUNT; n++) {
        unsigned i = (unsigned)ftk_random_below(&random, COUNT);
        uint8_t data[900] = {(uint8_t)i};
        uint32_t size = 1 + (uint32_t)ftk_random_below(&random, 900);
        if (there[i] && ftk_random_below(&random, 2) == 0) {
            OK(kiln_delete(txn, coll, keys[i], sizes[i]));
            there[i] = false;
        } else {
            OK(kiln_put(txn, coll, keys[i], sizes[i], data, size, KILN_PUT_REPLACE));
            there[i] = true;
        }
    }
    for (unsigned i = 0; i < COUNT; i++) {
        kiln_status rc = kiln_get(txn, coll, keys[i], sizes[i], &value);
        REQUIRE(rc == (there[i] ? KILN_OK : KILN_NOTFOUND));
    }
    end();
}

/* A tree as high as may be whose root is full, put together by hand: it refuses to grow, and
 * nothing of it has changed. */
static void
tree_of_the_greatest_height_refuses_to_grow(void)
{
    uint8_t key[NODE_KEY_MAX];
    struct tree *tree;
    struct page_ref below = {0};
    kiln_slice keys[1] = {{"new", 3}}, values[1] = {{"", 0}};
    size_t done = 0;

    begin(4096);
    OK(engine_put(txn, coll, "there", "value"));
    OK(txn_tree(txn, coll, &tree));
    for (uint32_t level = tree->height; level < TREE_HEIGHT_MAX; level++) {
        struct node_value value = {.child = tree->root};
        uint64_t page;
        struct node node;
        OK(txn_prepare(txn, 1, false));
        page = txn_page_new(txn, 0);
        node = tree_node(txn, page);
        node_init(node, PAGE_INNER, 0, (uint8_t)level, 4, txn->writer.birth, NULL, 0);
        below = tree->root;
        REQUIRE(node_insert(node, 0, "", 0, &value, txn->writer.page_scratch));
        txn_page_born(txn, page);
        tree->root = tree_ref(txn, page);
        tree->height++;
    }
    struct node root = tree_node(txn, page_ref_id(tree->root));
    CHECK_OK(tree_limit(txn, tree, page_ref_id(tree->root))); /* there is room */
    OK(engine_put(txn, coll, "also", "value"));
    root = tree_node(txn, page_ref_id(tree->root));
    memset(key, 0xff, sizeof key);
    for (uint32_t n = 1;; n++) { /* never reached by what is looked for here */
        struct node_value value = {.child = below};
        key[1] = (uint8_t)n;
        if (!node_insert(root, n, key, sizeof key, &value, txn->writer.page_scratch))
            break;
    }
    uint64_t changes = tree->changes;
    STATUS(engine_put(txn, coll, "new", "value"), KILN_TOOBIG);
    CHECK_HAS(ftk_error_last()->text, "24 levels");
    STATUS(kiln_put_many(txn, coll, keys, values, 1, 0, &done), KILN_TOOBIG);
    CHECK_EQ(done, 0);
    CHECK_EQ(tree->changes, changes);
    CHECK_VALUE(txn, coll, "there", "value");
    CHECK_VALUE(txn, coll, "also", "value");
    CHECK_VALUE(txn, coll, "new", NULL);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

static kiln_status
change_long_key(kiln_txn *writer, unsigned high, unsigned low, bool put)
{
    uint8_t key[103];

    memset(key, 'm', sizeof(key));
    key[100] = (uint8_t)high;
    key[102] = (uint8_t)low;
    return put ? kiln_put(writer, 1, key, sizeof(key), key, 10, 0)
               : kiln_delete(writer, 1, key, sizeof(key));
}

/* A full leaf's keys share more than its prefix, but those bytes lie in their heads: a longer
 * prefix takes room and gives none. */
static void
full_leaf_is_split_though_its_best_prefix_has_no_room(void)
{
    struct simdisk *its_disk = simdisk_new(NULL);
    kiln_db *its = engine_open(its_disk, KILN_CREATE);
    kiln_txn *writer = engine_begin(its, KILN_WRITE);

    REQUIRE_EQ(engine_coll(writer, "c"), 1);
    for (unsigned i = 0; i < 400; i++)
        OK(change_long_key(writer, i / 4, i % 4, true));
    for (unsigned i = 399; i > 3; i--)
        OK(change_long_key(writer, i / 4, i % 4, false));
    for (unsigned i = 4; i < 256; i++) { /* at each fill */
        OK(change_long_key(writer, 0, i, true));
        OK(kiln_savepoint(writer));
        OK(engine_put(writer, 1, "a", "in front"));
        OK(kiln_savepoint_rollback(writer));
    }
    OK(kiln_txn_commit(writer));
    engine_check(its);
    engine_end(its_disk, its);
}

TEST_MAIN("engine_tree_shape", TEST(full_leaf_is_split_though_its_best_prefix_has_no_room),
          TEST(long_keys_alike_do_not_make_a_tree_high),
          TEST(descending_keys_fill_pages_as_ascending_ones_do),
          TEST(runs_that_take_turns_fill_their_pages), TEST(few_keys_together_are_no_run),
          TEST(runs_that_are_nearly_in_order_fill_their_pages),
          TEST(pairs_that_go_down_get_no_page_each),
          TEST(runs_in_the_middle_of_a_tree_fill_its_pages),
          TEST(sparse_pages_merge_whatever_the_order_of_deletes),
          TEST(sparse_pages_of_long_keys_merge),
          TEST(short_values_of_long_keys_stay_in_their_leaves), TEST(estimates_of_ranges_are_near),
          TEST(an_estimate_is_never_more_than_there_is),
          TEST(keys_of_any_length_and_likeness_are_all_there),
          TEST(tree_of_the_greatest_height_refuses_to_grow))
