/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/damages_history.h -- the second case of test_damages.c.  A database with layers gets a
 * random history of writes, conversions and trainings, and then loses a few pages.
 *
 * Every rescued value is one that its key has had, also after the tasks have finished.
 */
#ifndef TESTS_SIM_DAMAGES_HISTORY_H
#define TESTS_SIM_DAMAGES_HISTORY_H

#include "tests/unit/engine/rescue/rescue_testing.h"

enum { HISTORY_KEYS = 900, HISTORY_BYTES = 120, GROWING_KEYS = 4, GROWING_BYTES = 1500 };
enum { DAMAGES_OF_A_HISTORY = 10 };
enum shape { TEXT, ZERO_AND_TEXT, ZERO_AND_NOISE, NOISE, SHAPES };

struct history {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *reader;
    uint32_t shape; /* of all values; SHAPES: it depends on the key */
    uint32_t keys;  /* below this one may exist */
    uint32_t versions[HISTORY_KEYS];
    uint32_t appends[GROWING_KEYS];
    kiln_container container;
    kiln_field field;
    uint64_t pages_end, live[64]; /* of the last checkpoint */
    uint64_t upper[64];           /* its pages that hide older entries */
};

/* A value that begins with a zero byte can be read both with and without a tag. */
static void
history_value(const struct history *history, uint32_t key, uint32_t version,
              uint8_t value[HISTORY_BYTES])
{
    const uint32_t shape = history->shape < SHAPES ? history->shape : key % SHAPES;

    (shape <= ZERO_AND_TEXT ? compress_text : compress_noise)((uint64_t)version << 32 | key, value,
                                                              HISTORY_BYTES);
    if (shape == ZERO_AND_TEXT || shape == ZERO_AND_NOISE)
        value[0] = value[1] = 0;
}

/* The collection and the container get the same changes. */
static void
history_change(struct history *history, kiln_txn *txn, uint32_t key, bool deletes)
{
    uint8_t bytes[8], value[HISTORY_BYTES];
    uint64_t id = key + 1;
    kiln_record *record;

    engine_key(key, bytes);
    (void)kiln_record_delete(txn, history->container, id);
    if (deletes) {
        (void)kiln_delete(txn, engine_coll(txn, "pairs"), bytes, sizeof(bytes));
        return;
    }
    history_value(history, key, ++history->versions[key], value);
    OK(kiln_put(txn, engine_coll(txn, "pairs"), bytes, sizeof(bytes), value, sizeof(value), 0));
    OK(kiln_record_new(&record));
    OK(kiln_record_bytes(record, history->field, value, sizeof(value)));
    OK(kiln_record_add(txn, history->container, record, &id));
    kiln_record_free(record);
}

/* A value is replaced by one of another byte, and then gets two more pieces of that byte. */
static void
history_grow(struct history *history, kiln_txn *txn)
{
    const uint8_t key = (uint8_t)ftk_random_below(&history->random, GROWING_KEYS);
    const kiln_coll coll = engine_coll(txn, "growing");
    uint8_t value[GROWING_BYTES];
    uint32_t *count = &history->appends[key];
    uint64_t size;

    *count = *count % 3 + 1;
    memset(value, (int)ftk_random_below(&history->random, 256), sizeof(value));
    if (*count == 1) {
        OK(kiln_put(txn, coll, &key, 1, value, GROWING_BYTES, 0));
        return;
    }
    OK(kiln_value_read(txn, coll, &key, 1, 0, value, GROWING_BYTES, &(size_t){0}));
    OK(kiln_value_append(txn, coll, &key, 1, &(kiln_slice){value, GROWING_BYTES}, &size));
}

static void
history_write(struct history *history, kiln_txn *txn, uint32_t count)
{
    const uint64_t kind = ftk_random_below(&history->random, 4);

    for (uint32_t i = 0; i < count; i++) {
        if (kind == 0 && history->keys < HISTORY_KEYS)
            history_change(history, txn, history->keys++, false);
        else
            history_change(history, txn,
                           (uint32_t)ftk_random_below(&history->random, history->keys), kind == 1);
    }
    for (uint32_t i = 0; i < 4; i++)
        history_grow(history, txn);
}

static void
history_step(struct history *history, bool switches)
{
    kiln_txn *txn = engine_begin(history->db, KILN_WRITE);
    const uint32_t mode = (uint32_t)ftk_random_below(&history->random, 3);
    bool more = true;

    if (switches) {
        OK(kiln_coll_compress(txn, engine_coll(txn, "pairs"), mode));
        OK(kiln_container_compress(txn, history->container, mode));
    }
    if (ftk_random_below(&history->random, 2) == 0)
        history_write(history, txn, (uint32_t)ftk_random_below(&history->random, 40));
    OK(kiln_txn_commit(txn));
    for (uint64_t steps = ftk_random_below(&history->random, 8); steps > 0 && more; steps--)
        OK(kiln_tasks_step(history->db, 150, &more));
}

static ftk_status
upper_pages_note(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
                 size_t name_size)
{
    struct history *history = context;
    kiln_txn *txn = history->reader;

    (void)coll, (void)name, (void)name_size;
    for (uint32_t part = LAYER_TREES; listed->layers != NULL && tree_part(listed, part); part++) {
        struct tree tree = *tree_part(listed, part);
        kiln_cursor *cursor;

        REQUIRE_OK(cursor_open_tree(txn, &tree, 0, &cursor));
        while (part % LAYER_TREES != LAYER_FILTER && cursor_next(cursor) == FTK_OK)
            for (uint32_t depth = 0; depth < cursor->path.depth; depth++)
                history->upper[cursor->path.page[depth] / 64] |= UINT64_C(1)
                                                                 << cursor->path.page[depth] % 64;
        cursor_close(cursor);
    }
    return FTK_OK;
}

static void
history_make(struct history *history, uint64_t seed)
{
    struct space_stats space;
    kiln_txn *txn;

    *history = (struct history){.disk = simdisk_new(NULL), .keys = HISTORY_KEYS * 2 / 3};
    ftk_random_seed(&history->random, seed);
    history->shape = (uint32_t)ftk_random_below(&history->random, SHAPES + 1);
    history->db = engine_open(history->disk, KILN_CREATE | KILN_NO_WARM);
    txn = engine_begin(history->db, KILN_WRITE);
    OK(kiln_container_define(txn, "records", &history->container));
    OK(kiln_field_define(txn, "bytes", KILN_BYTES, &history->field));
    for (uint32_t key = 0; key < history->keys; key++)
        history_change(history, txn, key * 7 % history->keys, false);
    OK(kiln_txn_commit(txn));
    for (uint64_t i = 0, steps = 2 + ftk_random_below(&history->random, 14); i < steps; i++) {
        history_step(history, i == 0 || ftk_random_below(&history->random, 4) == 0);
        if (ftk_random_below(&history->random, 4) == 0)
            OK(kiln_checkpoint(history->db));
    }
    OK(kiln_checkpoint(history->db));
    space_stats(history->db->space, &space);
    history->pages_end = space.pages_end;
    REQUIRE(space.pages_end <= 8 * sizeof(history->live));
    for (uint64_t page = 0; page < space.pages_end; page += 64)
        history->live[page / 64] = space_live_bits(history->db->space, page);
    history->reader = engine_begin(history->db, KILN_READ);
    REQUIRE_OK(coll_each(history->reader, upper_pages_note, history));
    kiln_txn_abort(history->reader);
    for (uint64_t steps = ftk_random_below(&history->random, 3); steps > 0; steps--)
        history_step(history, ftk_random_below(&history->random, 4) == 0);
    db_abandon(history->db);
    simdisk_crash_as(history->disk, SIMDISK_ALL, 0);
    file_cut(history->disk, DATA_PATH, (space.pages_end + 8) * 4096);
}

static bool
history_has(const struct history *history, uint64_t key, kiln_slice value)
{
    uint8_t written[HISTORY_BYTES];

    for (uint32_t version = 1; key < HISTORY_KEYS && version <= history->versions[key]; version++) {
        history_value(history, (uint32_t)key, version, written);
        if (value.size == sizeof(written) && memcmp(value.data, written, sizeof(written)) == 0)
            return true;
    }
    return false;
}

/* All bytes of a growing value are equal. */
static bool
is_uniform(kiln_slice value)
{
    return value.size % GROWING_BYTES == 0 &&
           memcmp(value.data, (const uint8_t *)value.data + 1, value.size - 1) == 0;
}

/* The values of the rescued database that were never written.  *saved_out counts its pairs. */
static uint64_t
history_inventions(const struct history *history, kiln_db *db, uint64_t *saved_out)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint64_t invented = 0;
    kiln_coll pairs = 0, growing = 0;
    kiln_record *record;
    kiln_slice value;
    kiln_item item;
    uint8_t key[8];

    *saved_out = 0;
    OK(kiln_record_new(&record));
    (void)kiln_coll_open(txn, "pairs", 0, &pairs);
    (void)kiln_coll_open(txn, "growing", 0, &growing);
    for (uint32_t i = 0; i < HISTORY_KEYS; i++) {
        engine_key(i, key);
        if (pairs != 0 && kiln_get(txn, pairs, key, sizeof(key), &value) == KILN_OK) {
            invented += !history_has(history, i, value);
            ++*saved_out;
        }
        if (growing != 0 && i < GROWING_KEYS &&
            kiln_get(txn, growing, key + 7, 1, &value) == KILN_OK)
            invented += !is_uniform(value);
        if (kiln_record_get(txn, history->container, i + 1, record) == KILN_OK)
            invented += kiln_record_find(record, history->field, 0, &item) != KILN_OK ||
                        !history_has(history, i, item.data);
    }
    kiln_record_free(record);
    kiln_txn_abort(txn);
    return invented;
}

/* A live page after the space map.  Most are of layers above a base, if there are any. */
static uint64_t
page_draw(const struct history *history, struct ftk_random *random)
{
    enum { FIRST = HEADER_REGION_BYTES / 4096 + 2, TRIES = 1000 };

    for (uint32_t tries = ftk_random_below(random, 4) == 0 ? TRIES : 0;; tries++) {
        const uint64_t page = FIRST + ftk_random_below(random, history->pages_end - FIRST);

        if ((tries < TRIES ? history->upper : history->live)[page / 64] >> page % 64 & 1)
            return page;
    }
}

static void
loss_print(void *context, const kiln_loss *loss)
{
    (void)context;
    printf("loss of kind %d, collection %u, %llu keys: %s\n", (int)loss->kind, loss->coll,
           (unsigned long long)loss->count, loss->text);
}

/* Returns the number of pairs that the rescue has saved. */
static uint64_t
history_damage(struct history *history, uint64_t number, bool tell)
{
    const kiln_rescue_options options = {sizeof(options), .loss = tell ? loss_print : NULL};
    struct simdisk *disk = simdisk_clone(history->disk, number);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_rescue_result result;
    struct ftk_random random;
    uint64_t saved;
    kiln_db *db;

    ftk_random_seed(&random, test_seed() + number);
    for (uint64_t pages = 1 + ftk_random_below(&random, 5); pages > 0; pages--)
        REQUIRE(
            simdisk_poke(disk, DATA_PATH, page_draw(history, &random) * 4096 + 100, "damage", 6));
    REQUIRE_MSG(rescue_run("/db", "/new", &options, &environment, &result) == FTK_OK,
                "KILN_DAMAGE=%llu: %s", (unsigned long long)number, ftk_error_last()->text);
    REQUIRE_OK(new_try_open(disk, 0, &db));
    for (uint32_t round = 0; round < 2; round++) {
        const uint64_t invented = history_inventions(history, db, &saved);

        CHECK_MSG(invented == 0, "KILN_DAMAGE=%llu: %llu values were never written",
                  (unsigned long long)number, (unsigned long long)invented);
        engine_check(db);
        OK(kiln_tasks_wait(db, UINT32_MAX));
    }
    OK(kiln_close(db));
    simdisk_free(disk);
    return saved;
}

#endif
