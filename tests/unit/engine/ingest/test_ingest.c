/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/ingest/test_ingest.c -- kiln_ingest stores what kiln_record_add would. */
#include <sys/wait.h>
#include <unistd.h>

#include "engine/backup/backup.h"
#include "engine/changes/changes.h"
#include "engine/rescue/rescue.h"
#include "kiln_feed.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/ingest/ingest_testing.h"

#define PICK(random, ...)                                                                          \
    ((const uint32_t[]){__VA_ARGS__})[ftk_random_below(random, sizeof((uint32_t[]){__VA_ARGS__}) / \
                                                                   sizeof(uint32_t))]

/* Its records and the keys of BY_TEXT get prebuilt leaves. */
static const struct load large = {.batches = 6,
                                  .batch_rows = 1500,
                                  .threads = 2,
                                  .text_bytes = 400,
                                  .indexes = 1 << BY_KEY | 1 << BY_TEXT};

/* ---- random loads ---------------------------------------------------------------------------- */

static kiln_status
key_get(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 7, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static kiln_status
compression_change(struct load *load, kiln_txn *txn, uint64_t batches)
{
    const uint32_t mode =
        batches == 1 ? KILN_COMPRESS_ON : (uint32_t)ftk_random_at(load->seed, batches) % 12;

    return mode <= KILN_COMPRESS_RETRAIN ? kiln_container_compress(txn, TABLE, mode) : KILN_OK;
}

static kiln_status
random_change(struct load *load, kiln_txn *txn, uint64_t batches)
{
    const uint64_t draw = ftk_random_at(load->seed + 1, batches), kind = draw % 24;
    const uint32_t which = (uint32_t)(draw >> 8) % INDEXES;
    kiln_status rc = KILN_OK;
    kiln_record *record;
    uint32_t number;
    uint64_t id;

    CHECK_OK(kiln_record_new(&record));
    CHECK_OK(kiln_record_text(record, F_TAG, "extra", 5));
    CHECK_OK(kiln_container_id_last(txn, TABLE, &id));
    if (kind <= 1)
        rc = kiln_index_find(txn, (char[]){(char)('a' + which), 0}, &number) == KILN_OK
                 ? kiln_index_drop(txn, number)
                 : load_index(txn, which, kind == 0 ? KILN_BACKGROUND : 0);
    else if (kind <= 4)
        rc = kiln_record_add(txn, kind == 2 ? NEIGHBOUR : TABLE, record, NULL);
    else if (kind <= 6 && kiln_record_get(txn, TABLE, id, record) == KILN_OK)
        rc = kiln_record_delete(txn, TABLE, id);
    else if (kind == 7)
        rc = kiln_container_id_reserve(txn, TABLE, id + (load->ids == IDS_GENERATED ? 70000 : 1));
    else if (kind == 8)
        rc = kiln_container_feed(txn, TABLE, which % 2);
    else if (kind == 9 && which < 3)
        rc = kiln_container_set_defaults(txn, TABLE, record);
    else if (kind == 9 && which < 6)
        rc = kiln_container_field_define(txn, TABLE, "b", KILN_TEXT, KILN_FIELD_WIDEN, &number);
    else if (kind == 10)
        rc = kiln_container_compress(txn, TABLE, which % 3);
    kiln_record_free(record);
    return rc;
}

static struct load
load_draw(struct ftk_random *random)
{
    struct load load = {.seed = ftk_random_next(random)};
    const uint32_t changes = PICK(random, 0, 0, 1, 2, 2);

    load.threads = PICK(random, 1, 2, 16);
    load.batch_rows = PICK(random, 0, 1, 2, 7, 40, 40, 150, 150, 900, 900);
    load.batches = 2 + ftk_random_below(random, load.batch_rows > 150 ? 6 : 24);
    load.txn_batches = PICK(random, 0, 1, 1, 3, UINT32_MAX);
    load.text_bytes = load.batch_rows > 40 ? PICK(random, 10, 200, 300) : PICK(random, 0, 90, 2500);
    load.indexes = (uint32_t)(load.seed & load.seed >> INDEXES);
    load.ids = PICK(random, 0, 1) ? IDS_GENERATED : ftk_random_below(random, IDS_KINDS);
    load.shape = ftk_random_below(random, SHAPES);
    load.uneven = PICK(random, 0, 1);
    load.durability = PICK(random, KILN_FULL, KILN_OS);
    load.change = changes == 0 ? NULL : changes == 1 ? compression_change : random_change;
    return load;
}

static void
random_loads_equal_serial_ones(void)
{
    const kiln_secret secret = {.size = sizeof(secret), .callback = key_get};
    struct ftk_random random = test_random();
    uint64_t records = 0, prepared = 0;

    for (uint64_t round = 0; round < test_rounds(80); round++) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_options options = engine_options(KILN_CREATE);
        struct load load = load_draw(&random);

        options.page_bytes = PICK(&random, 4096, 4096, 4096, 8192, 65536);
        options.secret = round % 5 == 0 ? &secret : NULL;
        test_layers_choose(round, load.seed);
        load_define(&load, load_open(disk, "/db", &options, round % 3 == 0));
        OK(load_ingest(&load));
        struct simdisk *cut = simdisk_clone(disk, 1);
        const uint64_t sum = load_expected(&load, KILN_OK);

        /* Only the first batch has new columns. */
        if (load.change == NULL && load.shape == FLAT && load.ids <= IDS_ASCENDING && !load.uneven)
            CHECK(load.done.prepared + load.batch_rows >= load.done.records);
        records += load.done.records;
        prepared += load.done.prepared;
        load_close(load.db, sum);
        simdisk_crash_as(cut, load.durability == KILN_FULL ? SIMDISK_NONE : SIMDISK_ALL, 1);
        load_close(load_open(cut, "/db", &options, true), sum);
        simdisk_free(cut);
        simdisk_free(disk);
    }
    test_layers_reset();
    CHECK(prepared > records / 5);
}

/* ---- compression and the feed ---------------------------------------------------------------- */

static kiln_status
modes_cycle(struct load *load, kiln_txn *txn, uint64_t batches)
{
    static const uint32_t modes[] = {KILN_COMPRESS_ON, KILN_COMPRESS_RETRAIN, KILN_COMPRESS_OFF};

    (void)load;
    return batches % 8 == 1 ? kiln_container_compress(txn, TABLE, modes[batches / 8 % 3]) : KILN_OK;
}

/* With one thread a fill runs between two transactions, and after its plan was made. */
static kiln_status
stepping_fill(void *context, kiln_ingest_batch *batch)
{
    const struct load *load = context;
    bool more;

    if (batch->number % 8 == 4)
        CHECK_OK(kiln_tasks_wait(load->db, UINT32_MAX));
    CHECK_OK(kiln_tasks_step(load->db, 100, &more));
    return load_fill(context, batch);
}

static void
compression_changes_between_preparing_and_linking(void)
{
    struct load load = {.batches = 40, .batch_rows = 150, .text_bytes = 200, .change = modes_cycle};
    const kiln_ingest_options options = {sizeof(options), stepping_fill, load_committing,
                                         load_committed,  &load,         .threads = 1};
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    struct simdisk *disk = simdisk_new(NULL);

    load_define(&load, engine_open(disk, KILN_CREATE));
    OK(kiln_ingest(load.db, TABLE, &options));
    CHECK(load.done.prepared > load.done.records / 2);
    kiln_txn *txn = engine_begin(load.db, KILN_READ);

    OK(kiln_container_compression(txn, TABLE, KILN_MEASURE_ALL, &info));
    CHECK(info.stored_bytes < info.plain_bytes / 2);
    kiln_txn_abort(txn);
    load.change = NULL;
    load_close(load.db, load_expected(&load, KILN_OK));
    simdisk_free(disk);
}

static kiln_status
feed_start(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)load;
    return batches == 5 ? kiln_container_feed(txn, TABLE, KILN_FEED_ON) : KILN_OK;
}

static void
the_feed_has_every_record_from_its_start(void)
{
    struct load load = {.batches = 10, .batch_rows = 20, .threads = 16, .change = feed_start};
    const kiln_feed_options options = {sizeof(options), .containers = (const char *[]){"table"},
                                       .container_count = 1};
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    const kiln_change *change;
    kiln_feed *feed;

    load_define(&load, records_open());
    OK(load_ingest(&load));
    kiln_txn *txn = engine_begin(load.db, KILN_READ);

    OK(kiln_feed_describe(txn, TABLE, 0, &info));
    CHECK_EQ(info.changes, 100);
    kiln_txn_abort(txn);
    OK(kiln_feed_open(load.db, &options, &feed));
    OK(load_ingest(&load));
    for (uint64_t id = 201; id <= 400; id++) {
        OK(kiln_feed_next(feed, 0, &change));
        CHECK(change->id == id && (change->flags == KILN_CHANGE_LAST) == (id % 20 == 0));
    }
    kiln_feed_close(feed);
    records_close(load.db);
}

/* ---- other kinds of databases ---------------------------------------------------------------- */

static uint64_t
large_load(struct load *load, kiln_db *db)
{
    *load = large;
    load_define(load, db);
    OK(load_ingest(load));
    CHECK(load->done.prepared + load->batch_rows >= load->done.records);
    return load_expected(load, KILN_OK);
}

static void
in_memory(void)
{
    const kiln_options options = engine_options(KILN_MEMORY);
    struct load load;
    kiln_db *db;

    OK(kiln_open("memory", &options, &db));
    load_close(db, large_load(&load, db));
}

static void
a_backup_and_a_rescue_have_the_prebuilt_leaves(void)
{
    const char *path = "/backup";
    struct simdisk *disk = simdisk_new(NULL);
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    const kiln_backup_options backup = {.size = sizeof(backup), .descriptor = -1, .path = path};
    const kiln_restore_options restore = {.size = sizeof(restore), .paths = &path, .count = 1};
    const kiln_rescue_options rescue = KILN_RESCUE_OPTIONS_INIT;
    const kiln_options options = engine_options(0);
    kiln_restore_report report;
    kiln_rescue_result result;
    struct load load;
    const uint64_t sum = large_load(&load, engine_open(disk, KILN_CREATE));

    OK(kiln_backup(load.db, &backup, NULL));
    db_abandon(load.db);
    OK(backup_restore("/restored", &restore, &environment, &report));
    OK(rescue_run("/db", "/rescued", &rescue, &environment, &result));
    CHECK_EQ(result.losses, 0);
    load_close(load_open(disk, "/rescued", &options, true), sum);
    load.db = load_open(disk, "/restored", &options, true);
    CHECK_EQ(load_sum(load.db), sum);
    load.first_row = load.done.records;
    load.batches = 2;
    OK(load_ingest(&load));
    CHECK_EQ(load.done.last_id, load.first_row + load.done.prepared);
    engine_end(disk, load.db);
}

static struct changes *replicas[2];
static struct changes_cursor cursors[2];

static void
nothing(void *context)
{
    (void)context;
}

static void
entry_commit(struct ftk_span entry)
{
    for (int n = 0; n < 2; n++) {
        CHECK_OK(changes_apply(replicas[n], &cursors[n], 1, entry));
        CHECK_OK(changes_apply_end(replicas[n]));
    }
}

/* Play the consensus group while a commit waits. */
static bool
pump(void *context)
{
    struct ftk_buffer entry = {0};
    const bool taken = changes_take(replicas[0], &entry);

    (void)context;
    if (taken)
        entry_commit(ftk_buffer_span(&entry));
    ftk_buffer_release(&entry);
    return taken;
}

static void
a_follower_gets_the_same_records(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    struct changes_options options = {.place = {simdisk_disk(disk), .manual = true},
                                      .database = {sizeof(kiln_options), KILN_CREATE},
                                      .wake = nothing,
                                      .release = nothing,
                                      .pump = pump};
    struct load load;

    for (int n = 0; n < 2; n++) {
        OK(changes_open(n == 0 ? "/a" : "/b", &options, &replicas[n]));
        changes_follow(replicas[n], "not the leader");
    }
    entry_commit((struct ftk_span){0});
    changes_lead(replicas[0], 1);
    const uint64_t sum = large_load(&load, changes_db(replicas[0]));

    load.db = changes_db(replicas[1]);
    STATUS(load_ingest(&load), KILN_NOT_LEADER);
    for (int n = 0; n < 2; n++) {
        CHECK_EQ(load_sum(changes_db(replicas[n])), sum);
        OK(kiln_check(changes_db(replicas[n]), NULL));
        OK(changes_close(replicas[n], true));
    }
    simdisk_free(disk);
}

/* ---- concurrency ----------------------------------------------------------------------------- */

/* The child's last load continues while the owner closes. */
static void
two_processes_load_one_container(void)
{
    const kiln_options options = engine_options(KILN_CREATE | KILN_SHARED);
    const uint64_t rows = large.batches * large.batch_rows;
    const char *path = test_path("db");
    struct load load = large;
    int ready[2] = {-1, -1}, loaded[2] = {-1, -1}, status;
    char byte;

    REQUIRE(pipe(ready) == 0 && pipe(loaded) == 0);
    const pid_t child = fork();

    REQUIRE(child >= 0);
    if (child == 0) {
        close(ready[1]);
        bool ok = read(ready[0], &byte, 1) == 1 && kiln_open(path, &options, &load.db) == KILN_OK;

        for (load.first_row = rows; ok && load.first_row <= 2 * rows; load.first_row += rows)
            ok = load_ingest(&load) == KILN_OK &&
                 (load.done.prepared > 0 || load.first_row > rows) && write(loaded[1], "", 1) == 1;
        _exit(ok && kiln_close(load.db) == KILN_OK ? 0 : 1);
    }
    close(loaded[1]);
    OK(kiln_open(path, &options, &load.db));
    load_define(&load, load.db);
    CHECK(write(ready[1], "", 1) == 1);
    CHECK_OK(load_ingest(&load));
    CHECK(read(loaded[0], &byte, 1) == 1 && load.done.prepared > 0);
    OK(kiln_close(load.db));
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    close(ready[0]);
    close(ready[1]);
    close(loaded[0]);
    OK(kiln_open(path, &options, &load.db));
    CHECK_EQ(load_count(load.db), 3 * rows);
    records_close(load.db);
}

static void
writer_run(void *context)
{
    (void)load_serially(context);
}

static kiln_status
reading_fill(void *context, kiln_ingest_batch *batch)
{
    const struct load *load = context;

    return load_count(load->db) % 100 == 0 ? load_fill(context, batch) : KILN_CORRUPT;
}

static void
readers_and_a_writer_run_concurrently(void)
{
    for (kiln_durability durability = KILN_FULL; durability <= KILN_LAZY; durability++) {
        struct load load = {.batches = 120, .batch_rows = 50, .txn_batches = 2, .indexes = 15};
        const kiln_ingest_options options = {
            sizeof(options), reading_fill, NULL, load_committed, &load, 2, 16, durability};
        const kiln_options creation = engine_options(KILN_CREATE);
        struct simdisk *disk = simdisk_new(NULL);
        struct ftk_thread writer;

        load_define(&load, load_open(disk, "/db", &creation, false));
        struct load other = load;

        other.first_row = 6000;
        OK(ftk_thread_start(&writer, "writer", writer_run, &other));
        CHECK_OK(kiln_ingest(load.db, TABLE, &options));
        ftk_thread_join(&writer);
        CHECK(load.done.prepared >= 5950);
        CHECK(load.done.last_id == 12000 || other.done.last_id == 12000);
        CHECK_EQ(load_count(load.db), 12000);
        records_close(load.db);
        simdisk_free(disk);
    }
}

TEST_MAIN("ingest", TEST(two_processes_load_one_container), TEST(random_loads_equal_serial_ones),
          TEST(compression_changes_between_preparing_and_linking),
          TEST(the_feed_has_every_record_from_its_start), TEST(in_memory),
          TEST(a_backup_and_a_rescue_have_the_prebuilt_leaves),
          TEST(a_follower_gets_the_same_records), TEST(readers_and_a_writer_run_concurrently))
