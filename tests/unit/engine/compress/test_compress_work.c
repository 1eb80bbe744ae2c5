/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/compress/test_compress_work.c -- compression repeats no work, and blocks no
 * other.
 */
#include <stdlib.h>

#include "engine/compress/compress_internal.h"
#include "tests/unit/engine/compress/compress_fixture.h"

enum { SOME = 3000, LONG = LONG_VALUE_BYTES };

static struct compress_state
texts_state(kiln_txn *txn)
{
    struct compress_state state;

    REQUIRE_OK(state_read(txn, texts_coll(txn), &state));
    return state;
}

static void
mode_finish(kiln_db *db, uint32_t mode)
{
    texts_commit(db, mode, 0, 0);
    OK(kiln_tasks_wait(db, UINT32_MAX));
}

/* ---- trainings ---- */

/* Values that make the collection look 30 times as large as it is. */
static void
longer_texts_put(kiln_txn *txn)
{
    uint8_t key[8], text[8192];

    for (uint64_t i = 0; i < 10; i++) {
        engine_key(i, key);
        compress_text(i, text, sizeof(text));
        OK(kiln_put(txn, texts_coll(txn), key, sizeof(key), text, sizeof(text), 0));
    }
}

static void
a_writer_trains_only_after_the_keys_have_grown(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t generation;
    kiln_txn *txn;

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = engine_begin(db, KILN_WRITE);
    generation = texts_state(txn).generation;
    longer_texts_put(txn);
    CHECK_EQ(texts_state(txn).generation, generation);
    texts_put(txn, SOME, UINT64_C(8) * SOME);
    CHECK(texts_state(txn).drift.mature);
    CHECK(texts_state(txn).generation <= generation + 2);
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

static void
a_training_that_is_rolled_back_is_left_to_the_task(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t trainings = 0;
    kiln_txn *txn;

    texts_commit(db, KILN_COMPRESS_ON, 0, UINT64_C(5) * SOME);
    txn = engine_begin(db, KILN_WRITE);
    for (unsigned round = 0; round < 3; round++) {
        OK(kiln_savepoint(txn));
        longer_texts_put(txn);
        trainings += texts_state(txn).method != METHOD_ZSTD;
        OK(kiln_savepoint_rollback(txn));
    }
    CHECK_EQ(trainings, 1);
    OK(kiln_txn_commit(txn));
    OK(kiln_tasks_wait(db, UINT32_MAX));
    texts_expect_compressed(db, UINT64_C(5) * SOME);
    engine_end(disk, db);
}

/* ---- loaded dictionaries ---- */

static uint64_t
dictionaries_count(const kiln_db *db)
{
    uint64_t count = 0;

    for (const struct compress_dictionary *at = db->compression.dictionaries; at; at = at->next)
        count++;
    return count;
}

static void
collections_that_are_used_in_turn_keep_their_dictionaries(void)
{
    enum { COLLECTIONS = 70, VALUES = 300 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint8_t key[8], text[TEXT_BYTES];
    char name[16];

    for (unsigned n = 0; n < 2 * COLLECTIONS; n++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        (void)snprintf(name, sizeof(name), "c%u", n % COLLECTIONS);
        OK(kiln_coll_compress(txn, engine_coll(txn, name), KILN_COMPRESS_ON));
        for (uint64_t i = 0; i < (n < COLLECTIONS ? VALUES : 1); i++) {
            engine_key(i, key);
            compress_text((uint64_t)n * VALUES + i, text, sizeof(text));
            OK(kiln_put(txn, engine_coll(txn, name), key, sizeof(key), text, sizeof(text), 0));
        }
        OK(kiln_txn_commit(txn));
        OK(kiln_tasks_wait(db, UINT32_MAX));
    }
    CHECK_EQ(dictionaries_count(db), COLLECTIONS);
    engine_end(disk, db);
}

static void
idle_dictionaries_are_freed_in_order_of_last_use(void)
{
    enum { ADDED = 300 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    struct compress_dictionary *held = NULL, *dictionary;
    struct dictionary_id id = {DICTIONARY_BYTES_MAX, 0}; /* the budget counts this size */

    for (; id.hash < ADDED; id.hash++) {
        REQUIRE_OK(dictionary_add(db, id, (struct ftk_span){(const uint8_t *)"some bytes", 10},
                                  id.hash == 0 ? &held : &dictionary));
        if (id.hash == 0)
            continue;
        dictionary_release(db, dictionary);
        dictionary = dictionary_find(db, (struct dictionary_id){id.size, 1});
        REQUIRE(dictionary != NULL);
        dictionary_release(db, dictionary);
    }
    CHECK(dictionaries_count(db) > 64 && dictionaries_count(db) < 128);
    CHECK(dictionary_find(db, (struct dictionary_id){id.size, 2}) == NULL);
    CHECK_EQ(held->references, 1);
    dictionary_release(db, held);
    engine_end(disk, db);
}

static void
a_replaced_dictionary_is_freed(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);

    for (uint64_t i = 0; i < 8; i++) {
        texts_commit(db, KILN_COMPRESS_RETRAIN, i * 300, (i + 1) * 300);
        OK(kiln_tasks_wait(db, UINT32_MAX));
    }
    CHECK(dictionaries_count(db) <= 3);
    engine_end(disk, db);
}

/* ---- many collections ---- */

static void
customers_compress(kiln_db *db, unsigned from, unsigned to)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    char name[16];

    for (unsigned n = from; n < to; n++) {
        (void)snprintf(name, sizeof(name), "c%u", n);
        OK(engine_series(txn, engine_coll(txn, name), 0, 3, 100));
        OK(kiln_coll_compress(txn, engine_coll(txn, name), KILN_COMPRESS_ON));
        OK(engine_series(txn, engine_coll(txn, name), 3, 5, 100));
    }
    OK(kiln_txn_commit(txn));
}

/* The pages that the conversion of so many collections visits. */
static uint64_t
conversion_work(uint32_t flags, unsigned count)
{
    const kiln_options options = engine_options(KILN_CREATE | KILN_MEMORY | flags);
    uint64_t work;
    kiln_db *db;

    OK(kiln_open(NULL, &options, &db));
    customers_compress(db, 0, count);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    work = engine_stat(db).cache_hits;
    engine_check(db);
    OK(kiln_close(db));
    return work;
}

static void
the_work_grows_with_the_number_of_collections(void)
{
    for (uint32_t flags = 0; flags <= KILN_MANUAL_TASKS; flags += KILN_MANUAL_TASKS) {
        const uint64_t few = conversion_work(flags, 100), many = conversion_work(flags, 400);

        CHECK_MSG(few > 0 && many < 7 * few, "%llu and %llu pages", (unsigned long long)few,
                  (unsigned long long)many);
    }
}

static void
a_step_reads_only_the_collection_that_has_work(void)
{
    enum { FINISHED = 300 };
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint64_t work;
    bool more;

    customers_compress(db, 0, FINISHED);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    for (more = true; more;)
        OK(kiln_tasks_step(db, 0, &more));
    customers_compress(db, FINISHED, FINISHED + 1);
    work = engine_stat(db).cache_hits;
    OK(kiln_tasks_step(db, 0, &more));
    CHECK(more && engine_stat(db).cache_hits - work < FINISHED);
    engine_end(disk, db);
}

/* ---- long values ---- */

/* The first page of the value "k". */
static uint64_t
long_page(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    struct tree_look look = {0};
    struct tree *tree;

    REQUIRE_OK(txn_tree(txn, texts_coll(txn), &tree));
    REQUIRE_OK(tree_look(txn, tree, (kiln_slice){"k", 1}, &look));
    REQUIRE(look.large);
    kiln_txn_abort(txn);
    return page_get_le48(look.ref + LARGE_REF_PAGE);
}

static void
long_write(kiln_db *db, const uint8_t *value, size_t size, bool streamed)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    if (streamed)
        OK(kiln_value_write(txn, texts_coll(txn), "k", 1, size, compress_stream_read,
                            (void *)&value));
    else
        OK(kiln_put(txn, texts_coll(txn), "k", 1, value, size, 0));
    OK(kiln_txn_commit(txn));
}

static void
long_expect(kiln_db *db, const uint8_t *value, size_t size)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint8_t *got = malloc(size + 1);
    size_t read;

    OK(kiln_value_read(txn, texts_coll(txn), "k", 1, 0, got, size + 1, &read));
    CHECK_MSG(read == size && memcmp(got, value, size) == 0, "%zu of %zu bytes", read, size);
    kiln_txn_abort(txn);
    free(got);
}

static void
a_long_value_gives_the_task_no_work(void)
{
    static const uint32_t modes[] = {KILN_COMPRESS_RETRAIN, KILN_COMPRESS_OFF, KILN_COMPRESS_ON};
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint8_t *value = calloc(1, LONG + 1);

    texts_commit(db, KILN_COMPRESS_ON, 0, SOME);
    OK(kiln_tasks_wait(db, UINT32_MAX));
    for (unsigned streamed = 0; streamed < 2; streamed++) {
        uint64_t page;

        long_write(db, value, LONG + streamed, streamed);
        CHECK(!texts_info(db, KILN_MEASURE_NONE).pending); /* so it rewinds no pass either */
        page = long_page(db);
        for (size_t i = 0; i < sizeof(modes) / sizeof(modes[0]); i++) {
            mode_finish(db, modes[i]);
            CHECK_EQ(long_page(db), page);
            long_expect(db, value, LONG + streamed);
        }
    }
    free(value);
    engine_end(disk, db);
}

/* Random bytes grow across the limit, and then get and lose the escape as their beginning. */
static void
values_at_the_limit_and_with_the_escape_keep_their_bytes(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    uint8_t *value = malloc(LONG);
    kiln_txn *txn;

    compress_noise(1, value, LONG);
    mode_finish(db, KILN_COMPRESS_ON);
    long_write(db, value, LONG - 2, true);
    for (size_t size = LONG - 2; size < LONG; size++) {
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_value_append(txn, texts_coll(txn), "k", 1, &(kiln_slice){value + size, 1}, NULL));
        OK(kiln_txn_commit(txn));
        long_expect(db, value, size + 1);
    }
    memcpy(value, LONG_ESCAPE, LONG_ESCAPE_BYTES);
    for (unsigned round = 0; round < 2; round++, value[3] ^= 1) {
        txn = engine_begin(db, KILN_WRITE);
        OK(kiln_value_overwrite(txn, texts_coll(txn), "k", 1, 0, &(kiln_slice){value, 99}));
        OK(kiln_txn_commit(txn));
        long_expect(db, value, LONG);
    }
    long_write(db, value, LONG, true);
    for (unsigned round = 0; round < 2; round++) {
        long_expect(db, value, LONG);
        mode_finish(db, round == 0 ? KILN_COMPRESS_OFF : KILN_COMPRESS_ON);
    }
    long_expect(db, value, LONG);
    CHECK_EQ(engine_coll_stat(db, "texts").value_bytes, LONG + LONG_ESCAPE_BYTES);
    free(value);
    engine_end(disk, db);
}

/* ---- a collection that cannot be converted ---- */

/* The first collection fails in its training, the second in its pass, the third at its state. */
static void
damaged_collections_add(kiln_db *db)
{
    static const char *const names[] = {"trains", "converts", "stateless"};
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    struct tree *tree = NULL;

    for (unsigned i = 0; i < 3; i++) {
        OK(kiln_coll_compress(txn, engine_coll(txn, names[i]), KILN_COMPRESS_RETRAIN));
        REQUIRE_OK(txn_tree(txn, engine_coll(txn, names[i]), &tree));
        REQUIRE_OK(logged_put(txn, tree, (kiln_slice){"k", 1}, (kiln_slice){"\x79", 1}, 0));
    }
    REQUIRE_OK(row_write(txn, tree->id, ROW_STATE, (struct ftk_span){(const uint8_t *)"?", 1}));
    OK(kiln_coll_compress(txn, engine_coll(txn, "converts"), KILN_COMPRESS_OFF));
    OK(kiln_txn_commit(txn));
}

static void
a_damaged_collection_does_not_block_later_ones(void)
{
    const kiln_options options = engine_options(KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS);
    kiln_status status = KILN_OK;
    bool more = true;
    kiln_db *db;

    OK(kiln_open(NULL, &options, &db));
    damaged_collections_add(db);
    texts_commit(db, KILN_COMPRESS_OFF, 0, SOME);
    texts_commit(db, KILN_COMPRESS_ON, 0, 0);
    for (unsigned steps = 0; steps < SOME / 100 + 4 && status == KILN_OK; steps++)
        status = kiln_tasks_step(db, 100, &more);
    CHECK_EQ(status, KILN_CORRUPT);
    texts_expect_compressed(db, SOME);
    OK(kiln_close(db));
}

static void
the_thread_reports_damage_after_it_has_converted_the_rest(void)
{
    const kiln_options options = engine_options(KILN_CREATE | KILN_MEMORY);
    kiln_txn *txn;
    kiln_db *db;

    OK(kiln_open(NULL, &options, &db));
    damaged_collections_add(db);
    txn = engine_begin(db, KILN_WRITE);
    REQUIRE_OK(compress_drop(txn, engine_coll(txn, "stateless"))); /* a wait would fail at once */
    OK(kiln_txn_commit(txn));
    texts_commit(db, KILN_COMPRESS_OFF, 0, SOME);
    texts_commit(db, KILN_COMPRESS_ON, 0, 0);
    for (unsigned round = 0; round < 2; round++) /* the first error may be an earlier step's */
        STATUS(kiln_tasks_wait(db, UINT32_MAX), KILN_CORRUPT);
    texts_expect_compressed(db, SOME);
    OK(kiln_close(db));
}

TEST_MAIN("compress_work", TEST(a_writer_trains_only_after_the_keys_have_grown),
          TEST(a_training_that_is_rolled_back_is_left_to_the_task),
          TEST(collections_that_are_used_in_turn_keep_their_dictionaries),
          TEST(idle_dictionaries_are_freed_in_order_of_last_use),
          TEST(the_work_grows_with_the_number_of_collections),
          TEST(a_step_reads_only_the_collection_that_has_work),
          TEST(a_replaced_dictionary_is_freed), TEST(a_long_value_gives_the_task_no_work),
          TEST(values_at_the_limit_and_with_the_escape_keep_their_bytes),
          TEST(a_damaged_collection_does_not_block_later_ones),
          TEST(the_thread_reports_damage_after_it_has_converted_the_rest))
