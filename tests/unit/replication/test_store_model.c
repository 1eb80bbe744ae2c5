/* SPDX-License-Identifier: Apache-2.0 */
/* Both backends of replication/store beside a model, under the same random calls. */
#include <stdlib.h>
#include <string.h>

#include "ftk/thread.h"
#include "kiln.h"
#include "replication/store/store.h"
#include "replication/store/store_format.h"
#include "tests/sim/cluster/store_memory.h"
#include "tests/support/test.h"

enum { KEYS = 120, COLLS = 7, READERS = 3, BATCH_MAX = 80, ON_KILN = 0, IN_MEMORY = 1 };

/* Keys in their order, the empty one first; values are pieces of `noise`. */
static uint8_t key_bytes[KEYS][STORE_KEY_MAX], noise[2 * STORE_VALUE_MAX];
static struct ftk_span keys[KEYS];
static const char *const names[COLLS] = {"a", "b", "c", "d", "e", "f", "g"};

struct model {
    uint64_t applied;
    struct {
        bool exists;
        struct ftk_span values[KEYS]; /* bytes NULL: absent */
    } colls[COLLS];
};

/* A transaction of each backend, and what both must show. */
struct view {
    struct store_txn *txns[2];
    struct model model;
};

struct world {
    struct ftk_random random;
    kiln_db *db;
    struct store *stores[2];
    struct model committed;
    struct view writer, readers[READERS];
};

static size_t
below(struct world *world, size_t bound)
{
    return (size_t)ftk_random_below(&world->random, bound);
}

static int
key_order(const void *a, const void *b)
{
    const struct ftk_span *x = a, *y = b;

    return ftk_bytes_compare(x->bytes, x->size, y->bytes, y->size);
}

static void
keys_make(struct world *world)
{
    for (size_t i = 0; i < sizeof(noise); i += 8)
        ftk_put_le64(noise + i, ftk_random_next(&world->random));
    for (size_t i = 0; i < KEYS; i++) {
        size_t size = i < 3 ? i : i % 4 == 3 ? STORE_KEY_MAX : 1 + below(world, 40);

        memset(key_bytes[i], i % 3 == 2 && i > 3 ? 0xff : 0, size);
        if (i > 3)
            key_bytes[i][size - 1] = (uint8_t)i;
        keys[i] = (struct ftk_span){size > 0 ? key_bytes[i] : NULL, size};
    }
    qsort(keys, KEYS, sizeof(keys[0]), key_order);
}

static size_t
key_draw(struct world *world)
{
    return below(world, 12) == 0 ? 0 : below(world, KEYS);
}

static struct ftk_span
value_draw(struct world *world)
{
    size_t kind = below(world, 200);
    size_t size = kind == 0 ? STORE_VALUE_MAX : kind < 20 ? 0 : below(world, kind < 40 ? 9000 : 60);

    return (struct ftk_span){noise + below(world, STORE_VALUE_MAX), size};
}

static void
db_open(struct world *world)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_EXTERNAL_LOG | KILN_NO_MONITOR; /* the heap is counted */
    options.cache_bytes = 32 << 20;
    REQUIRE_OK(kiln_open(test_path("db"), &options, &world->db));
    REQUIRE_OK(store_kiln_open(world->db, &world->stores[ON_KILN]));
}

static void
db_close(struct world *world)
{
    world->stores[ON_KILN]->ops->close(world->stores[ON_KILN]);
    REQUIRE_OK(kiln_close(world->db));
}

static struct world *
world_open(void)
{
    struct world *world;

    REQUIRE_OK(FTK_NEW(&world));
    world->random = test_random();
    keys_make(world);
    db_open(world);
    REQUIRE_OK(store_memory_open(&world->stores[IN_MEMORY]));
    return world;
}

static void
view_end(struct view *view)
{
    for (int b = 0; b < 2; b++) {
        if (view->txns[b] != NULL)
            view->txns[b]->ops->abort(view->txns[b]);
        view->txns[b] = NULL;
    }
}

static void
views_end(struct world *world)
{
    view_end(&world->writer);
    for (int i = 0; i < READERS; i++)
        view_end(&world->readers[i]);
}

static void
world_close(struct world *world)
{
    views_end(world);
    db_close(world);
    world->stores[IN_MEMORY]->ops->close(world->stores[IN_MEMORY]);
    ftk_free(world);
}

static void
view_begin(struct world *world, struct view *view)
{
    view_end(view);
    view->model = world->committed;
    for (int b = 0; b < 2; b++) {
        REQUIRE_OK(
            world->stores[b]->ops->begin(world->stores[b], view == &world->writer, &view->txns[b]));
        REQUIRE_EQ(view->txns[b]->ops->applied(view->txns[b]), view->model.applied);
    }
}

/* ---- looking ---- */

struct look {
    struct store_txn *txn;
    uint32_t coll;
    const struct ftk_span *values;
    size_t wanted[KEYS], wanted_count, seen; /* indexes of keys */
    bool keys_only, limited, answered[BATCH_MAX];
    struct ftk_random random;
};

static void
require_same(struct ftk_span got, struct ftk_span wanted)
{
    REQUIRE_EQ(got.size, wanted.size);
    REQUIRE(got.size == 0 || memcmp(got.bytes, wanted.bytes, got.size) == 0);
}

static void
require_value(struct ftk_span got, struct ftk_span wanted)
{
    REQUIRE_EQ(got.bytes != NULL, wanted.bytes != NULL);
    require_same(got, wanted);
}

static void
look_get(struct look *look)
{
    size_t k = ftk_random_below(&look->random, KEYS);
    struct ftk_span value;

    REQUIRE_STATUS(look->txn->ops->get(look->txn, look->coll, keys[k], &value),
                   look->values[k].bytes != NULL ? FTK_OK : FTK_NOTFOUND);
    require_value(value, look->values[k]);
}

/* At times more gets than the engine lends values at once: what a callback was given must stay. */
static void
look_aside(struct look *look)
{
    uint64_t kind = ftk_random_below(&look->random, 100);

    for (int i = kind == 0 ? 200 : kind<30; i> 0; i--)
        look_get(look);
}

static bool
scan_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct look *look = context;
    size_t k;

    REQUIRE(look->seen < look->wanted_count);
    k = look->wanted[look->seen++];
    look_aside(look);
    require_same(key, keys[k]);
    require_value(value, look->keys_only ? (struct ftk_span){noise, 0} : look->values[k]);
    return !look->limited || look->seen < look->wanted_count;
}

static void
look_scan(struct look *look)
{
    uint64_t bits = ftk_random_next(&look->random);
    size_t low = bits & 3 ? ftk_random_below(&look->random, bits & 256 ? KEYS : 3) : 0;
    size_t high = bits & 12 ? ftk_random_below(&look->random, bits & 1536 ? KEYS : 3) : KEYS;
    size_t limit = 1 + ftk_random_below(&look->random, bits & 16 ? 4 : 2 * KEYS);
    struct store_range range = {
        .descending = bits & 32, .keys_only = bits & 64, .long_scan = bits & 128};

    if (bits & 3)
        range.low = low == 0 ? (struct ftk_span){noise, 0} : keys[low];
    if (high < KEYS)
        range.high = high == 0 ? (struct ftk_span){noise, 0} : keys[high];
    for (size_t i = low; i < high && look->wanted_count < limit; i++) {
        size_t k = range.descending ? high - 1 - (i - low) : i;

        if (look->values[k].bytes != NULL)
            look->wanted[look->wanted_count++] = k;
    }
    look->limited = look->wanted_count == limit;
    look->keys_only = range.keys_only;
    REQUIRE_OK(look->txn->ops->scan(look->txn, look->coll, &range, scan_each, look));
    REQUIRE_EQ(look->seen, look->wanted_count);
}

static bool
batch_each(void *context, size_t index, struct ftk_span value)
{
    struct look *look = context;

    REQUIRE(index < look->wanted_count && !look->answered[index]);
    look->answered[index] = true;
    look->seen++;
    look_aside(look);
    require_value(value, look->values[look->wanted[index]]);
    return look->seen != BATCH_MAX / 2;
}

static void
look_batch(struct look *look)
{
    struct ftk_span batch[BATCH_MAX];

    look->wanted_count = ftk_random_below(&look->random, BATCH_MAX + 1);
    for (size_t i = 0; i < look->wanted_count; i++) {
        look->wanted[i] = ftk_random_below(&look->random, KEYS);
        batch[i] = keys[look->wanted[i]];
    }
    REQUIRE_OK(look->txn->ops->get_many(look->txn, look->coll, batch, look->wanted_count,
                                        batch_each, look));
    REQUIRE_EQ(look->seen, look->wanted_count < BATCH_MAX / 2 ? look->wanted_count : BATCH_MAX / 2);
}

static void
look_count(struct look *look)
{
    uint64_t count, wanted = 0;

    for (size_t k = 0; k < KEYS; k++)
        wanted += look->values[k].bytes != NULL;
    REQUIRE_OK(look->txn->ops->count(look->txn, look->coll, &count));
    REQUIRE_EQ(count, wanted);
}

static void
step_look(struct world *world, struct view *view)
{
    static void (*const looks[])(struct look *) = {look_get, look_scan, look_batch, look_count};
    size_t c = below(world, COLLS), kind = below(world, 4);
    uint64_t seed = ftk_random_next(&world->random);

    for (int b = 0; b < 2; b++) {
        struct look look = {.txn = view->txns[b], .values = view->model.colls[c].values};

        ftk_random_seed(&look.random, seed);
        REQUIRE_STATUS(look.txn->ops->open(look.txn, names[c], false, &look.coll),
                       view->model.colls[c].exists ? FTK_OK : FTK_NOTFOUND);
        if (view->model.colls[c].exists)
            looks[kind](&look);
    }
}

/* ---- changing ---- */

static void
step_change(struct world *world)
{
    size_t c = below(world, COLLS), kind = below(world, 100), ks[BATCH_MAX];
    size_t count = kind < 10 || kind == 45 ? below(world, BATCH_MAX + 1) : 1;
    struct ftk_span *model = world->writer.model.colls[c].values;
    struct ftk_span batch[BATCH_MAX], values[BATCH_MAX];

    for (size_t i = 0; i < count; i++) {
        ks[i] = key_draw(world);
        batch[i] = keys[ks[i]];
        values[i] = value_draw(world);
        if (values[i].size == 0)
            values[i].bytes = NULL;
    }
    for (int b = 0; b < 2; b++) {
        struct store_txn *txn = world->writer.txns[b];
        uint32_t coll;

        REQUIRE_OK(txn->ops->open(txn, names[c], true, &coll));
        if (kind < 10)
            REQUIRE_OK(txn->ops->put_many(txn, coll, batch, values, count));
        else if (kind < 45)
            REQUIRE_OK(txn->ops->put(txn, coll, batch[0], values[0]));
        else if (kind == 45)
            REQUIRE_OK(txn->ops->remove_many(txn, coll, batch, count));
        else if (kind < 98)
            REQUIRE_STATUS(txn->ops->remove(txn, coll, batch[0]),
                           model[ks[0]].bytes != NULL ? FTK_OK : FTK_NOTFOUND);
        else
            REQUIRE_OK(kind == 98 ? txn->ops->clear(txn, coll) : txn->ops->drop(txn, coll));
        if (kind == 99)
            REQUIRE_STATUS(txn->ops->get(txn, coll, batch[0], &(struct ftk_span){0}), FTK_NOTFOUND);
    }
    world->writer.model.colls[c].exists = kind != 99;
    for (size_t i = 0; i < count && kind < 45; i++)
        model[ks[i]] = values[i].size > 0 ? values[i] : (struct ftk_span){noise, 0};
    for (size_t i = 0; i < count && kind >= 45; i++)
        model[ks[i]] = (struct ftk_span){NULL, 0};
    if (kind >= 98)
        memset(model, 0, KEYS * sizeof(*model));
}

static void
step_savepoint(struct world *world)
{
    struct view *writer = &world->writer;
    struct model before = writer->model;
    bool keep = below(world, 2);

    for (int b = 0; b < 2; b++)
        REQUIRE_OK(writer->txns[b]->ops->savepoint(writer->txns[b]));
    for (size_t n = below(world, 8); n > 0; n--)
        step_change(world);
    for (int b = 0; b < 2; b++)
        REQUIRE_OK(writer->txns[b]->ops->savepoint_end(writer->txns[b], keep));
    if (!keep)
        writer->model = before;
}

static void
step_commit(struct world *world)
{
    struct view *writer = &world->writer;

    writer->model.applied += below(world, 3);
    for (int b = 0; b < 2; b++) {
        REQUIRE_OK(writer->txns[b]->ops->commit(writer->txns[b], writer->model.applied));
        writer->txns[b] = NULL;
    }
    world->committed = writer->model;
}

static void
step_reopen(struct world *world)
{
    views_end(world);
    for (int b = 0; b < 2; b++)
        REQUIRE_OK(world->stores[b]->ops->checkpoint(world->stores[b]));
    store_memory_crash(world->stores[IN_MEMORY], false);
    db_close(world);
    db_open(world);
}

static void
both_backends_answer_as_the_model_does(void)
{
    struct world *world = world_open();

    for (uint64_t step = test_rounds(20000); step > 0; step--) {
        struct view *reader = &world->readers[below(world, READERS)];
        size_t kind = below(world, 100);

        if (world->writer.txns[0] == NULL)
            view_begin(world, &world->writer);
        if (step % 5000 == 2500)
            step_reopen(world);
        else if (kind < 3)
            step_savepoint(world);
        else if (kind < 50)
            step_change(world);
        else if (kind < 70)
            step_look(world, &world->writer);
        else if (kind < 78)
            step_commit(world);
        else if (kind < 80)
            view_end(&world->writer);
        else if (kind < 82 || reader->txns[0] == NULL)
            view_begin(world, reader);
        else
            step_look(world, reader);
    }
    world_close(world);
}

static void
both_backends_refuse_the_same(void)
{
    const struct ftk_span long_key = {noise, STORE_KEY_MAX + 1};
    const struct ftk_span long_value = {noise, STORE_VALUE_MAX + 1};
    struct world *world = world_open();

    for (int b = 0; b < 2; b++) {
        const struct store_ops *ops = world->stores[b]->ops;
        struct store_txn *txn;
        struct ftk_span value;
        uint32_t coll, other;

        REQUIRE_OK(ops->begin(world->stores[b], true, &txn));
        REQUIRE_OK(ops->open(txn, "a", true, &coll));
        CHECK_STATUS(ops->open(txn, "", true, &other), FTK_INVALID);
        CHECK_STATUS(ops->open(txn, STORE_EMPTY_KEYS, true, &other), FTK_INVALID);
        CHECK_STATUS(ops->get(txn, coll, long_key, &value), FTK_TOOBIG);
        CHECK_STATUS(ops->remove(txn, coll, long_key), FTK_TOOBIG);
        CHECK_STATUS(ops->put(txn, coll, keys[1], long_value), FTK_TOOBIG);
        CHECK_STATUS(ops->put_many(txn, coll, &long_key, keys, 1), FTK_TOOBIG);
        CHECK_STATUS(ops->scan(txn, coll, &(struct store_range){.high = long_key}, NULL, NULL),
                     FTK_TOOBIG);
        CHECK_STATUS(ops->put(txn, coll + 100, keys[0], keys[1]), FTK_NOTFOUND);
        REQUIRE_OK(ops->commit(txn, 5));
        REQUIRE_OK(ops->begin(world->stores[b], true, &txn));
        CHECK_STATUS(ops->commit(txn, 4), FTK_INVALID);
        REQUIRE_OK(ops->begin(world->stores[b], false, &txn));
        CHECK_EQ(ops->applied(txn), 5);
        CHECK_STATUS(ops->put(txn, coll, keys[1], keys[1]), FTK_READONLY);
        CHECK_STATUS(ops->open(txn, "b", true, &other), FTK_READONLY);
        ops->abort(txn);
    }
    world_close(world);
}

/* ---- the memory backend alone ---- */

/* Commit `number` gives all of 20 keys this value, after one has been removed. */
static ftk_status
generation_write(struct store *store, uint64_t number)
{
    const struct store_ops *ops = store->ops;
    struct store_txn *txn = NULL;
    uint32_t coll;
    ftk_status rc;

    FTK_TRY(ops->begin(store, true, &txn));
    FTK_TRY(ops->open(txn, "a", true, &coll));
    if (ops->applied(txn) > 0)
        FTK_TRY(ops->remove(txn, coll, (struct ftk_span){&(uint8_t){(uint8_t)(number % 20)}, 1}));
    for (uint8_t k = 0; k < 20; k++)
        FTK_TRY(ops->put(txn, coll, (struct ftk_span){&k, 1},
                         (struct ftk_span){(const uint8_t *)&number, sizeof(number)}));
    rc = ops->commit(txn, number);
    txn = NULL;
out:
    if (txn != NULL)
        ops->abort(txn);
    return rc;
}

static bool
generation_each(void *context, struct ftk_span key, struct ftk_span value)
{
    uint64_t *number_and_count = context;

    (void)key;
    number_and_count[1] += memcmp(value.bytes, number_and_count, sizeof(uint64_t)) == 0;
    return true;
}

/* 0: the store does not show one whole commit. */
static uint64_t
generation_read(struct store *store)
{
    uint64_t number_and_count[2] = {0, 0};
    struct store_txn *txn;
    uint32_t coll;

    if (store->ops->begin(store, false, &txn) != FTK_OK)
        return 0;
    number_and_count[0] = store->ops->applied(txn);
    if (store->ops->open(txn, "a", false, &coll) == FTK_OK)
        store->ops->scan(txn, coll, &(struct store_range){0}, generation_each, number_and_count);
    store->ops->abort(txn);
    return number_and_count[1] == 20 ? number_and_count[0] : 0;
}

static void
a_crash_goes_back_to_the_checkpoint_unless_it_is_lucky(void)
{
    struct store *store;

    REQUIRE_OK(store_memory_open(&store));
    REQUIRE_OK(generation_write(store, 1));
    REQUIRE_OK(store->ops->checkpoint(store));
    REQUIRE_OK(generation_write(store, 2));
    store_memory_crash(store, false);
    CHECK_EQ(generation_read(store), 1);
    REQUIRE_OK(generation_write(store, 3));
    store_memory_crash(store, true);
    store_memory_crash(store, false);
    CHECK_EQ(generation_read(store), 3);
    store->ops->close(store);
}

static ftk_status
write_short_of_memory(void *context)
{
    ftk_status rc = generation_write(context, 2);

    ftk_fault_disarm();
    CHECK_EQ(generation_read(context), rc == FTK_OK ? 2 : 1);
    return rc;
}

static void
a_shortage_of_memory_changes_nothing_and_leaks_nothing(void)
{
    uint64_t bytes = ftk_mem_bytes();
    struct store *store;

    REQUIRE_OK(store_memory_open(&store));
    REQUIRE_OK(generation_write(store, 1));
    test_each_fault(FTK_FAULT_ALLOC, write_short_of_memory, store);
    store->ops->close(store);
    CHECK_EQ(ftk_mem_bytes(), bytes);
}

struct race {
    struct store *store;
    _Atomic uint64_t reads, faults;
    atomic_bool ended;
};

static void
race_read(void *context)
{
    struct race *race = context;

    while (!race->ended) {
        race->faults += generation_read(race->store) == 0;
        race->faults += race->store->ops->checkpoint(race->store) != FTK_OK;
        race->reads++;
    }
}

static void
readers_beside_a_writer_see_whole_commits(void)
{
    struct race race = {0};
    struct ftk_thread threads[2];

    REQUIRE_OK(store_memory_open(&race.store));
    REQUIRE_OK(generation_write(race.store, 1));
    for (int i = 0; i < 2; i++)
        REQUIRE_OK(ftk_thread_start(&threads[i], "reader", race_read, &race));
    for (uint64_t number = 2; number < 5000 || race.reads < 5000; number++)
        race.faults += generation_write(race.store, number) != FTK_OK;
    race.ended = true;
    for (int i = 0; i < 2; i++)
        ftk_thread_join(&threads[i]);
    CHECK_EQ(race.faults, 0);
    race.store->ops->close(race.store);
}

TEST_MAIN("store_model", TEST(both_backends_answer_as_the_model_does),
          TEST(both_backends_refuse_the_same),
          TEST(a_crash_goes_back_to_the_checkpoint_unless_it_is_lucky),
          TEST(a_shortage_of_memory_changes_nothing_and_leaks_nothing),
          TEST(readers_beside_a_writer_see_whole_commits))
