/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/tree/test_engine_unsorted.c -- unsorted layers of an index, against a model. */
#include <stdlib.h>

#include "engine/db/extension.h"
#include "engine/maintain/merge_pool.h"
#include "engine/records/dict/dict.h"
#include "engine/rescue/rescue.h"
#include "engine/tree/layers/layers_testing.h"
#include "engine/tree/layers/layers_unsorted.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "kiln_backup.h"
#include "kiln_ranges.h"
#include "tests/unit/engine/engine_testing.h"

enum { IDS_MAX = 150000, SHORT_BYTES = 32, LONG_BYTES = 300 };

/* A record's field begins with its value, which no other record has.  Value 0: it is absent. */
static struct {
    uint64_t values[IDS_MAX], last_id, count;
    kiln_container container;
    kiln_field field;
    kiln_index index;
    kiln_coll coll; /* of the index */
    struct ftk_random random;
} model;

static uint32_t
draw(uint64_t bound)
{
    return (uint32_t)ftk_random_below(&model.random, bound);
}

/* The switch is read at the open. */
static kiln_db *
forced_open(struct simdisk *disk, uint64_t seed, uint32_t flags)
{
    const uint64_t before = layers_test_seed;
    kiln_db *db;

    layers_test_seed = seed;
    db = engine_open(disk, flags);
    layers_test_seed = before;
    return db;
}

static void
model_define(kiln_db *db, uint64_t seed)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "i", 0, &part, 1, 0};
    kiln_txn *txn;

    memset(&model, 0, sizeof(model));
    ftk_random_seed(&model.random, test_seed() + seed);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "f", KILN_BYTES, &model.field));
    OK(kiln_container_define(txn, "c", &model.container));
    part.field = model.field;
    options.container = model.container;
    OK(kiln_index_define(txn, &options, &model.index));
    REQUIRE_OK(dict_coll_open(txn, 'i', model.index, 0, &model.coll));
    OK(kiln_txn_commit(txn));
}

static kiln_db *
model_begin(struct simdisk **disk_out, uint64_t seed)
{
    kiln_db *db;

    *disk_out = simdisk_new(&(struct simdisk_options){.seed = test_seed(), .logs_apart = true});
    db = forced_open(*disk_out, seed, KILN_CREATE);
    model_define(db, seed);
    return db;
}

/* `kept`: the model gets them too. */
static void
model_add(kiln_txn *txn, uint32_t count, size_t size, bool kept)
{
    uint8_t bytes[LONG_BYTES];
    kiln_record *record;

    memset(bytes, 'x', sizeof(bytes));
    REQUIRE_OK(kiln_record_new(&record));
    for (; count > 0; count--) {
        const uint64_t value = ftk_random_next(&model.random) | 1;
        uint64_t id = ++model.last_id;

        REQUIRE(id < IDS_MAX);
        ftk_put_be64(bytes, value);
        kiln_record_clear(record);
        OK(kiln_record_bytes(record, model.field, bytes, size));
        OK(kiln_record_add(txn, model.container, record, &id));
        model.values[id] = kept ? value : 0;
        model.count += kept;
    }
    kiln_record_free(record);
}

/* Mostly a recent one, whose key may still be in a chunk. */
static void
record_delete(kiln_txn *txn)
{
    const uint64_t id = model.last_id - draw(model.last_id < 50 ? model.last_id : 50);

    STATUS(kiln_record_delete(txn, model.container, id),
           model.values[id] != 0 ? KILN_OK : KILN_NOTFOUND);
    model.count -= model.values[id] != 0;
    model.values[id] = 0;
}

/* Keys in the index's unsorted layers. */
static uint64_t
unsorted_keys(kiln_txn *txn)
{
    struct tree *tree;
    uint64_t keys = 0;

    REQUIRE_OK(txn_tree(txn, model.coll, &tree));
    for (uint32_t i = 0; tree->layers != NULL && i < tree->layers->count; i++)
        keys += tree->layers->items[i].unsorted;
    return keys;
}

static kiln_status
index_step(kiln_index_cursor *cursor, bool forward, uint64_t *id_out)
{
    return forward ? kiln_index_cursor_next(cursor, id_out, NULL, NULL, 0)
                   : kiln_index_cursor_prev(cursor, id_out, NULL, NULL, 0);
}

static void
scan_check(kiln_txn *txn, bool forward)
{
    uint64_t id, seen = 0, last = forward ? 0 : UINT64_MAX;
    kiln_index_cursor *cursor;

    REQUIRE_OK(kiln_index_cursor_open(txn, model.index, NULL, 0, &cursor));
    while (index_step(cursor, forward, &id) == KILN_OK) {
        REQUIRE(id <= model.last_id && model.values[id] != 0 && model.values[id] != last &&
                (model.values[id] > last) == forward);
        last = model.values[id];
        seen++;
    }
    kiln_index_cursor_close(cursor);
    REQUIRE_EQ(seen, model.count);
}

/* Gets, and seeks in both directions, find each key of the index's collection. */
static void
keys_check(kiln_txn *txn)
{
    kiln_cursor *cursor, *seeker;
    kiln_slice key, found;

    REQUIRE_OK(kiln_cursor_open(txn, model.coll, 0, &cursor));
    REQUIRE_OK(kiln_cursor_open(txn, model.coll, 0, &seeker));
    while (kiln_cursor_next(cursor) == KILN_OK) {
        OK(kiln_cursor_item(cursor, &key, NULL));
        if (draw(8) != 0)
            continue;
        REQUIRE_OK(kiln_get(txn, model.coll, key.data, key.size, &found));
        CHECK_EQ(found.size, 0);
        STATUS(kiln_get(txn, model.coll, key.data, key.size - 1, &found), KILN_NOTFOUND);
        REQUIRE_OK(draw(2) == 0 ? kiln_cursor_seek(seeker, key.data, key.size)
                                : kiln_cursor_seek_before(seeker, key.data, key.size));
        OK(kiln_cursor_item(seeker, &found, NULL));
        REQUIRE(found.size == key.size && memcmp(found.data, key.data, key.size) == 0);
    }
    kiln_cursor_close(seeker);
    kiln_cursor_close(cursor);
}

/* Returns the keys that were read from unsorted layers. */
static uint64_t
model_check(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const uint64_t unsorted = unsorted_keys(txn);
    uint64_t count;

    scan_check(txn, draw(2) == 0);
    keys_check(txn);
    OK(kiln_index_count(txn, model.index, &count));
    CHECK_EQ(count, model.count);
    kiln_txn_abort(txn);
    return unsorted;
}

/* A cursor that stays open sees the keys that later batches append. */
static void
open_cursor_check(kiln_txn *txn)
{
    kiln_cursor *cursor;
    uint64_t seen = 0;

    OK(kiln_records_flush(txn));
    REQUIRE_OK(kiln_cursor_open(txn, model.coll, 0, &cursor));
    (void)kiln_cursor_first(cursor);
    model_add(txn, 3, SHORT_BYTES, true);
    OK(kiln_records_flush(txn));
    for (kiln_status rc = kiln_cursor_first(cursor); rc == KILN_OK; rc = kiln_cursor_next(cursor))
        seen++;
    CHECK_EQ(seen, model.count);
    kiln_cursor_close(cursor);
}

/* Read keys that are then rolled back, and replace them with as many others. */
static void
rollback_check(kiln_txn *txn)
{
    uint64_t count;

    OK(kiln_savepoint(txn));
    model_add(txn, 4, SHORT_BYTES, false);
    OK(kiln_index_count(txn, model.index, &count));
    CHECK_EQ(count, model.count + 4);
    OK(kiln_savepoint_rollback(txn));
    model_add(txn, 4, SHORT_BYTES, true);
    scan_check(txn, true);
}

static void
transaction_run(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const uint32_t kind = draw(16);

    model_add(txn, 1 + draw(kind == 0 ? 80 : 6), kind == 1 ? LONG_BYTES : SHORT_BYTES, true);
    if (kind == 2 || kind == 3)
        record_delete(txn);
    if (kind == 4)
        rollback_check(txn);
    if (kind == 5)
        open_cursor_check(txn);
    OK(kiln_txn_commit(txn));
}

static void
forced_unsorted_layers_match_the_model_across_crashes(void)
{
    for (uint64_t seed = test_seed() + 1; seed <= test_seed() + test_rounds(4); seed++) {
        struct simdisk *disk;
        kiln_db *db = model_begin(&disk, seed);
        uint64_t unsorted = 0;

        for (uint32_t round = 1; round <= 200; round++) {
            transaction_run(db);
            if (round % 4 == 0)
                unsorted += model_check(db);
            if (round % 15 == 0)
                OK(kiln_checkpoint(db));
            if (round % 40 != 0)
                continue;
            engine_check(db);
            db_abandon(db);
            db = forced_open(disk, seed, 0);
        }
        CHECK(unsorted > 0);
        OK(kiln_compact(db, NULL, NULL));
        CHECK_EQ(engine_stat(db).layers, 0);
        model_check(db);
        engine_end(disk, db);
    }
}

static uint64_t
db_unsorted_keys(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const uint64_t keys = unsorted_keys(txn);

    kiln_txn_abort(txn);
    return keys;
}

/* Write until unsorted layers have at least ten keys. */
static void
unsorted_await(kiln_db *db)
{
    for (uint32_t round = 0; round < 20 || db_unsorted_keys(db) < 10; round++) {
        REQUIRE(round < 5000);
        transaction_run(db);
    }
}

static kiln_db *
unsorted_begin(struct simdisk **disk_out)
{
    kiln_db *db = model_begin(disk_out, test_seed() + 1);

    unsorted_await(db);
    return db;
}

static void
other_check(struct simdisk *disk, const char *path)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = engine_options(0);
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE_OK(db_open(path, &options, &environment, &db));
    OK(kiln_tasks_wait(db, 100000));
    txn = engine_begin(db, KILN_READ);
    scan_check(txn, true);
    kiln_txn_abort(txn);
    engine_check(db);
    OK(kiln_close(db));
}

static void
a_copy_a_rescue_and_a_read_only_open_have_all_keys(void)
{
    kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result;
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);

    OK(kiln_copy(db, "/copy", NULL));
    OK(kiln_close(db));
    other_check(disk, "/copy");
    REQUIRE_OK(rescue_run("/db", "/rescued", &options,
                          &(struct db_environment){.disk = simdisk_disk(disk), .manual = true},
                          &result));
    CHECK_EQ(result.losses, 0);
    other_check(disk, "/rescued");
    db = forced_open(disk, 0, KILN_OPEN_READONLY);
    CHECK(model_check(db) >= 10);
    OK(kiln_close(db));
    simdisk_free(disk);
}

static void
a_range_delete_and_a_drop_remove_unsorted_keys(void)
{
    const kiln_slice low = {"\x80", 1}, high = {"\xff", 1};
    uint64_t inside, deleted, count, estimate;
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, model.coll, &tree));
    OK(layers_count(txn, tree, low, high, &inside));
    OK(layers_estimate(txn, tree, low, high, &estimate));
    CHECK(inside > 0 && inside < model.count && estimate > inside / 2 && estimate < 2 * inside);
    OK(extension_delete_range(txn, model.coll, &low, &high, &deleted));
    OK(layers_count(txn, tree, (kiln_slice){"", 0}, (kiln_slice){"\xff\xff", 2}, &count));
    CHECK(deleted == inside && count == model.count - inside);
    kiln_txn_abort(txn);
    CHECK(model_check(db) >= 10);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_index_drop(txn, model.index));
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, 100000));
    engine_end(disk, db);
}

/* One delete in eight acts as on a full disk.  The seed decides which. */
static void
a_delete_on_a_full_disk_removes_a_key_from_its_chunk(void)
{
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);

    for (uint64_t seed = 1; seed <= 8; seed++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        uint64_t count, deleted = 0;

        db->merger.test_seed = seed;
        db->merger.tick_bytes = UINT64_MAX; /* no merge sorts the layer meanwhile */
        for (uint64_t id = model.last_id; id > 0 && deleted < 30; id--)
            deleted += kiln_record_delete(txn, model.container, id) == KILN_OK;
        OK(kiln_index_count(txn, model.index, &count));
        CHECK_EQ(count, model.count - deleted);
        kiln_txn_abort(txn);
    }
    engine_end(disk, db);
}

/* A flush that fails is repeated, and a read that fails leaves nothing wrong in the cache. */
static void
any_allocation_may_fail(void)
{
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);
    uint64_t failures = 0, unsorted = 0, count;

    for (uint64_t round = 0; round < 120; round++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_status rc;

        model_add(txn, round % 10 == 0 ? 60 : 2, SHORT_BYTES, true);
        ftk_fault_arm(FTK_FAULT_ALLOC, 1 + draw(12), 1);
        rc = kiln_index_count(txn, model.index, &count);
        ftk_fault_arm(FTK_FAULT_ALLOC, 0, 0);
        CHECK(rc == KILN_NOMEM || (rc == KILN_OK && count == model.count));
        failures += rc != KILN_OK;
        unsorted += unsorted_keys(txn);
        scan_check(txn, true);
        OK(kiln_txn_commit(txn));
    }
    CHECK(failures > 0 && unsorted > 0);
    engine_end(disk, db);
}

static void
a_damaged_chunk_is_reported_and_rescued(void)
{
    kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_rescue_result result;
    uint64_t page = 0, count;
    struct ftk_file *file;
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, model.coll, &tree));
    for (uint32_t i = 0; i < tree->layers->count; i++)
        if (tree->layers->items[i].unsorted > 0)
            page = page_ref_id(tree->layers->items[i].trees[LAYER_CHUNKS].root);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    REQUIRE_OK(ftk_file_open(simdisk_disk(disk), "/db/data.kdb", 0, &file));
    REQUIRE_OK(ftk_file_write(file, "damage", 6, page * PAGE_BYTES_DEFAULT));
    ftk_file_close(file);
    db = forced_open(disk, 0, KILN_OPEN_READONLY);
    txn = engine_begin(db, KILN_READ);
    STATUS(kiln_range_count(txn, model.coll, &(kiln_slice){"\1", 1}, NULL, &count), KILN_CORRUPT);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    REQUIRE_OK(rescue_run("/db", "/rescued", &options,
                          &(struct db_environment){.disk = simdisk_disk(disk), .manual = true},
                          &result));
    CHECK_EQ(result.keys_unplaced, 0);
    other_check(disk, "/rescued");
    simdisk_free(disk);
}

static void
a_secondary_and_a_restore_have_all_keys(void)
{
    const struct db_environment environment = {.manual = true};
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_options options = engine_options(KILN_CREATE), follow = engine_options(KILN_SECONDARY);
    kiln_db *db, *secondary;
    char path[512];

    options.durability = KILN_OS;
    REQUIRE_OK(db_open(test_path("db"), &options, &environment, &db));
    db->merger.test_seed = test_seed() + 1;
    db->merger.tick_bytes = 0;
    model_define(db, test_seed());
    OK(kiln_checkpoint(db));
    REQUIRE_OK(kiln_open(test_path("db"), &follow, &secondary));
    for (int refreshes = 0; refreshes < 3; refreshes++) {
        unsorted_await(db);
        OK(kiln_checkpoint(db));
        OK(kiln_refresh(secondary));
        CHECK(model_check(secondary) >= 10);
    }
    OK(kiln_close(secondary));
    snprintf(path, sizeof(path), "%s", test_path("backup"));
    backup.path = path;
    OK(kiln_backup(db, &backup, NULL));
    OK(kiln_close(db));
    restore.paths = &backup.path;
    restore.count = 1;
    REQUIRE_OK(kiln_restore(test_path("restored"), &restore, NULL));
    REQUIRE_OK(db_open(test_path("restored"), &options, &environment, &db));
    model_check(db);
    engine_check(db);
    OK(kiln_close(db));
}

/* Each of these chunks contradicts the layer's row or itself. */
static void
a_malformed_chunk_is_reported(void)
{
    static const kiln_slice chunks[] = {{"\xff\0\0\0", 4},
                                        {"\xff\0\0\0\0a", 6},
                                        {"\xff\0\0\0\2a", 6},
                                        {"\xff\0\0\0\1a", 6},
                                        {"\xff\0\0\0\1a\1b", 8}};
    struct simdisk *disk;
    kiln_db *db = unsorted_begin(&disk);

    for (size_t i = 0; i < sizeof(chunks) / sizeof(*chunks); i++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        struct tree *tree, *part;
        uint32_t position = 0;

        REQUIRE_OK(txn_tree(txn, model.coll, &tree));
        while (tree->layers->items[position].unsorted == 0)
            position++;
        REQUIRE_OK(tree_part_own(txn, tree, position * LAYER_TREES + LAYER_CHUNKS, &part));
        OK(tree_put(txn, part, chunks[i].data, chunks[i].size,
                    &(struct node_value){.data = (const uint8_t *)""}, KILN_PUT_REPLACE));
        tree->layers->items[position].unsorted++;
        tree->layers->items[position].bytes += i == 3 ? 3 : chunks[i].size - CHUNK_NUMBER_BYTES;
        STATUS(layers_check(txn, tree), FTK_CORRUPT);
        kiln_txn_abort(txn);
    }
    engine_end(disk, db);
}

static int
slice_compare(const void *left, const void *right)
{
    const kiln_slice *a = left, *b = right;

    return ftk_bytes_compare(a->data, a->size, b->data, b->size);
}

/* Few different bytes, mostly zeros, give repeated keys and keys that differ only in size. */
static void
chunks_are_sorted_as_by_comparison(void)
{
    enum { KEYS = 3000, BYTES = KEYS * (1 + CHUNK_KEY_MAX) + CHUNK_SORT_SLACK };
    static alignas(struct chunk_item) uint8_t bytes[BYTES], out[BYTES];
    static struct chunk_item items[KEYS];
    static kiln_slice keys[KEYS];
    struct sorted_keys *sorted;

    REQUIRE_OK(ftk_alloc(sizeof(*sorted) + KEYS * sizeof(*sorted->offsets), (void **)&sorted));
    model.random = test_random();
    for (uint32_t round = 0; round < 40; round++) {
        const uint32_t count = draw(KEYS), longest = 1 + draw(round % 2 == 0 ? 30 : CHUNK_KEY_MAX);
        uint32_t rank = 0;

        for (uint32_t i = 0, at = 0; i < count; at += 1u + bytes[at], i++) {
            bytes[at] = (uint8_t)(1 + draw(longest));
            for (uint32_t k = 1; k <= bytes[at]; k++)
                bytes[at + k] = (uint8_t)(draw(1 + 3 * round) == 0 ? 1u << draw(8) : 0);
            keys[i] = (kiln_slice){bytes + at + 1, bytes[at]};
            items[i].low = at;
        }
        *sorted = (struct sorted_keys){.bytes = out};
        chunk_sort(bytes, items, count, sorted);
        qsort(keys, count, sizeof(*keys), slice_compare);
        for (uint32_t i = 0; i < count; i++) {
            if (i > 0 && slice_compare(&keys[i - 1], &keys[i]) == 0)
                continue;
            REQUIRE(rank < sorted->count);
            REQUIRE(slice_compare(&keys[i], (kiln_slice[]){sorted_key(sorted, rank++)}) == 0);
        }
        CHECK_EQ(sorted->count, rank);
    }
    ftk_free(sorted);
}

/* Returns the most keys that unsorted layers had. */
static uint64_t
load(kiln_db *db, uint32_t records)
{
    uint64_t most = 0;

    for (; records > 0; records -= 100) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        model_add(txn, 100, SHORT_BYTES, true);
        most = unsorted_keys(txn) > most ? unsorted_keys(txn) : most;
        OK(kiln_txn_commit(txn));
    }
    return most;
}

static void
an_index_is_unsorted_only_until_it_is_read(void)
{
    const uint64_t limit = cache_limit();
    struct simdisk *disk;
    kiln_db *db;

    OK(kiln_cache_limit(8 << 20));
    db = model_begin(&disk, 0);
    CHECK(load(db, 60000) > 1000);
    CHECK(model_check(db) > 0);
    (void)load(db, 15000);
    CHECK_EQ(load(db, 5000), 0);
    OK(kiln_settle(db, NULL, NULL));
    model_check(db);
    engine_end(disk, db);
    OK(kiln_cache_limit(limit));
}

/* Add `count` records whose values ascend by `step`.  Returns true if the index then has layers. */
static bool
pass_add(kiln_db *db, uint64_t step, uint64_t count)
{
    kiln_record *record;
    bool layered = false;

    REQUIRE_OK(kiln_record_new(&record));
    for (uint64_t i = 0; i < count;) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        uint8_t bytes[SHORT_BYTES] = {0};
        struct tree *tree;

        for (const uint64_t end = i + 100; i < end; i++) {
            ftk_put_be64(bytes, i * step);
            kiln_record_clear(record);
            OK(kiln_record_bytes(record, model.field, bytes, 12));
            OK(kiln_record_add(txn, model.container, record, NULL));
        }
        OK(kiln_records_flush(txn));
        REQUIRE_OK(txn_tree(txn, model.coll, &tree));
        layered |= tree->layers != NULL;
        OK(kiln_txn_commit(txn));
    }
    kiln_record_free(record);
    return layered;
}

/* The index exceeds the cache, so each later pass reads ahead. */
static void
only_a_sparse_pass_in_key_order_starts_layers(void)
{
    enum { RECORDS = 300000 };
    const uint64_t limit = cache_limit();
    struct simdisk *disk;
    kiln_db *db;

    OK(kiln_cache_limit(8 << 20));
    db = model_begin(&disk, 0);
    CHECK(!pass_add(db, 1, RECORDS));
    CHECK(!pass_add(db, 1, RECORDS));
    CHECK(pass_add(db, 5, RECORDS / 5));
    engine_end(disk, db);
    OK(kiln_cache_limit(limit));
}

/* Under the real policy, the index gets layers at once.  They are full at 4 MiB. */
static kiln_db *
large_begin(struct simdisk **disk_out, uint32_t records)
{
    kiln_db *db = model_begin(disk_out, 0);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, model.coll, &tree));
    REQUIRE_OK(layers_start(txn, tree, 0));
    OK(kiln_txn_commit(txn));
    (void)load(db, records);
    REQUIRE(db_unsorted_keys(db) == records);
    return db;
}

/* The log has a disk of its own, so it is the data file that cannot grow. */
static void
disk_fill(struct simdisk *disk, kiln_db *db)
{
    static const uint8_t value[900];
    kiln_status rc = KILN_OK;

    OK(kiln_checkpoint(db));
    simdisk_capacity(disk, simdisk_used(disk) + (8 << 20));
    for (uint64_t i = 0; rc == KILN_OK;) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        const kiln_coll coll = engine_coll(txn, "filler");
        uint8_t key[8];

        REQUIRE(i < 100000);
        for (const uint64_t end = i + 200; i < end && rc == KILN_OK; i++) {
            engine_key(i, key);
            rc = kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0);
        }
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
        OK(kiln_checkpoint(db));
    }
    REQUIRE(rc == KILN_NOSPACE && space_is_full(db->space));
}

/* Sorted, the keys would need less than the reserve of a full disk, and then more. */
static void
an_unsorted_index_is_dropped_on_a_full_disk(void)
{
    for (uint32_t records = 20000; records <= 90000; records += 70000) {
        struct simdisk *disk;
        kiln_db *db = large_begin(&disk, records);
        kiln_txn *txn;

        disk_fill(disk, db);
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_index_drop(txn, model.index));
        OK(kiln_txn_commit(txn));
        OK(kiln_tasks_wait(db, 100000));
        CHECK_EQ(engine_stat(db).layers, 0);
        db_abandon(db);
        db = forced_open(disk, 0, 0);
        OK(kiln_tasks_wait(db, 100000));
        engine_end(disk, db);
    }
}

/* The crash makes a replay repeat the deletes, also on the full disk. */
static void
records_with_unsorted_keys_are_deleted_on_a_full_disk(void)
{
    struct simdisk *disk;
    kiln_db *db = large_begin(&disk, 6000);

    disk_fill(disk, db);
    for (uint64_t id = 1; id <= model.last_id;) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        for (const uint64_t end = id + 2000; id < end; id += 2) {
            REQUIRE_OK(kiln_record_delete(txn, model.container, id));
            model.values[id] = 0;
            model.count--;
        }
        REQUIRE_OK(kiln_txn_commit(txn));
    }
    CHECK_EQ(model_check(db), model.count);
    db_abandon(db);
    db = forced_open(disk, 0, 0);
    model_check(db);
    engine_end(disk, db);
}

struct reader {
    struct ftk_thread thread;
    kiln_txn *txn;
    struct tree *tree;
    struct sorted_keys *sorted;
};

static void
reader_run(void *context)
{
    struct reader *reader = context;

    (void)sorted_borrow(reader->txn, reader->tree->layers, 1, &reader->sorted);
}

/* Otherwise the memory would grow with the number of readers. */
static void
concurrent_readers_share_one_sort(void)
{
    enum { READERS = 6 };
    struct reader readers[READERS] = {0};
    struct simdisk *disk;
    kiln_db *db = large_begin(&disk, 80000);

    for (int i = 0; i < READERS; i++) {
        readers[i].txn = engine_begin(db, KILN_READ);
        REQUIRE_OK(txn_tree(readers[i].txn, model.coll, &readers[i].tree));
    }
    for (int i = 0; i < READERS; i++)
        REQUIRE_OK(ftk_thread_start(&readers[i].thread, "reader", reader_run, &readers[i]));
    for (int i = 0; i < READERS; i++) {
        ftk_thread_join(&readers[i].thread);
        CHECK(readers[i].sorted != NULL && readers[i].sorted == readers[0].sorted);
    }
    for (int i = 0; i < READERS; i++)
        kiln_txn_abort(readers[i].txn);
    engine_end(disk, db);
}

/* An index with three unsorted layers, in a cache of 8 MiB.  Nothing has merged them. */
static kiln_db *
three_layers_begin(struct simdisk **disk_out)
{
    kiln_db *db;

    OK(kiln_cache_limit(8 << 20));
    db = large_begin(disk_out, 0);
    db->merger.tick_bytes = UINT64_MAX;
    (void)load(db, 18000);
    REQUIRE_EQ(db_unsorted_keys(db), 18000);
    return db;
}

/* Otherwise the memory would grow with the numbers of threads and indexes. */
static void
the_merge_threads_sort_one_layer_at_a_time(void)
{
    const uint64_t limit = cache_limit();
    struct merge_step step = {.background = false};
    struct simdisk *disk;
    kiln_db *db = three_layers_begin(&disk);
    uint32_t steps = 0;
    struct tree *tree;
    kiln_txn *txn;

    REQUIRE_OK(merge_write_begin(db, false, model.coll, &txn, &tree));
    OK(merge_write_end(txn, layers_settle(txn, tree)));
    db->options.merge_threads = 8;
    db->merger.test_seed = 1; /* the steps build ahead, as threads would */
    for (; !step.installed; steps++)
        REQUIRE(steps < 10 && merge_pool_step(db, &step) == FTK_OK);
    CHECK_EQ(steps, 2);
    db->merger.test_seed = 0;
    OK(kiln_settle(db, NULL, NULL));
    CHECK_EQ(model_check(db), 0);
    engine_end(disk, db);
    OK(kiln_cache_limit(limit));
}

/* It may use the reserve of a full disk, which a sort would exhaust. */
static void
a_replay_sorts_no_layer(void)
{
    const uint64_t limit = cache_limit();
    struct simdisk *disk;
    kiln_db *db = three_layers_begin(&disk);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    struct layer *fourth;
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, model.coll, &tree));
    REQUIRE_OK(layers_reshape(txn, tree));
    fourth = layers_insert(txn, tree, tree->layers->count - 1);
    fourth->flags = LAYER_UNSORTED;
    txn->writer.reserve = true;
    unsorted_help(txn, tree);
    txn->writer.reserve = false;
    CHECK_EQ(unsorted_keys(txn), model.count);
    unsorted_help(txn, tree);
    CHECK(unsorted_keys(txn) < model.count);
    kiln_txn_abort(txn);
    engine_end(disk, db);
    OK(kiln_cache_limit(limit));
}

TEST_MAIN("engine_unsorted", TEST(forced_unsorted_layers_match_the_model_across_crashes),
          TEST(a_copy_a_rescue_and_a_read_only_open_have_all_keys),
          TEST(a_range_delete_and_a_drop_remove_unsorted_keys),
          TEST(a_delete_on_a_full_disk_removes_a_key_from_its_chunk), TEST(any_allocation_may_fail),
          TEST(a_damaged_chunk_is_reported_and_rescued),
          TEST(a_secondary_and_a_restore_have_all_keys), TEST(a_malformed_chunk_is_reported),
          TEST(chunks_are_sorted_as_by_comparison),
          TEST(an_index_is_unsorted_only_until_it_is_read),
          TEST(only_a_sparse_pass_in_key_order_starts_layers),
          TEST(an_unsorted_index_is_dropped_on_a_full_disk),
          TEST(records_with_unsorted_keys_are_deleted_on_a_full_disk),
          TEST(concurrent_readers_share_one_sort), TEST(the_merge_threads_sort_one_layer_at_a_time),
          TEST(a_replay_sorts_no_layer))
