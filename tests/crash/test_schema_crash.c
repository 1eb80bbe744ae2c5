/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_schema_crash.c -- tasks beside a writer, against a model
 * (tests/support/schema_model.h): in any order, with memory and reads refused, under power cuts on
 * the simulated disk, and in real processes that are killed.  KILN_TEST_SCALE makes it longer.
 */
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/open/open.h"
#include "ftk/clock.h"
#include "tests/support/forced_layers.h"
#include "tests/support/schema_model.h"
#include "tests/support/simdisk.h"
#include "tests/support/test.h"

static struct schema_model model, after;

static kiln_db *
sim_open(struct simdisk *disk)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = true};
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = NULL;

    options.flags = KILN_CREATE;
    options.rfl_segment_bytes = 2 << 20;
    options.rfl_bytes_max = 200000;
    REQUIRE_OK(db_open("db", &options, &environment, &db));
    return db;
}

/* A commit, perhaps an abort, and some steps. */
static void
round_play(kiln_db *db, struct ftk_random *random, uint32_t work_max)
{
    bool more;

    if (ftk_random_below(random, 3) == 0)
        REQUIRE_OK(schema_model_write(&model, db, false));
    REQUIRE_OK(schema_model_write(&model, db, true));
    for (uint64_t i = ftk_random_below(random, 6); i > 0; i--)
        REQUIRE_OK(kiln_tasks_step(db, 1 + (uint32_t)ftk_random_below(random, work_max), &more));
}

static void
steps_and_commits_in_any_order_give_the_model(void)
{
    struct ftk_random random = test_random();

    for (uint64_t round = test_rounds(12); round > 0; round--) {
        struct simdisk *disk = simdisk_new(NULL);
        uint32_t ids = 20 + (uint32_t)ftk_random_below(&random, 700);
        kiln_db *db;

        (void)test_layers_choose(round - 1, test_seed());
        db = sim_open(disk);
        schema_model_init(&model, ftk_random_next(&random), ids, 60);
        while (model.commits < 2 * SCHEMA_ROUND) {
            round_play(db, &random, 2 * ids);
            if (ftk_random_below(&random, 4) == 0)
                REQUIRE_OK(schema_model_compare(&model, db));
            if (model.commits % SCHEMA_ROUND == 20)
                REQUIRE_OK(schema_model_finish(&model, db));
            if (ftk_random_below(&random, 20) == 0) {
                REQUIRE_OK(kiln_close(db));
                db = sim_open(disk);
            }
        }
        REQUIRE_OK(kiln_close(db));
        simdisk_free(disk);
    }
}

/* ---- shortages ------------------------------------------------------------------------------- */

/* A call that met the fault is made again, and must succeed then. */
static ftk_status
history_with_a_fault(void *context)
{
    struct simdisk *disk = simdisk_clone(context, 1);
    ftk_status first = FTK_OK, rc;
    kiln_db *db = NULL;
    bool more;

    first = db_open("db", NULL, &(struct db_environment){simdisk_disk(disk), .manual = true}, &db);
    schema_model_init(&after, model.seed, model.ids, model.changes);
    if (first == FTK_OK)
        first = schema_model_follow(&after, db);
    for (int i = 0; first == FTK_OK && i < 9 * 3; i++)
        first = i % 3 == 0 ? schema_model_write(&after, db, true)
                           : (ftk_status)kiln_tasks_step(db, 40, &more);
    if (first == FTK_OK)
        first = kiln_tasks_wait(db, UINT32_MAX);
    ftk_fault_disarm();
    CHECK_MSG(first == FTK_OK || first == FTK_NOMEM || first == FTK_IO, "%s",
              ftk_error_last()->text);
    if (db != NULL && after.commits > 0) {
        rc = schema_model_finish(&after, db);
        CHECK_MSG(rc == FTK_OK, "%s", ftk_error_last()->text);
    }
    db_abandon(db);
    simdisk_free(disk);
    return first;
}

static void
each_allocation_and_read_is_refused_in_turn(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = sim_open(disk);

    schema_model_init(&model, test_seed(), 40, 3);
    REQUIRE_OK(schema_model_write(&model, db, true));
    REQUIRE_OK(kiln_close(db));
    printf("    %llu allocations, ",
           (unsigned long long)test_each_fault(FTK_FAULT_ALLOC, history_with_a_fault, disk));
    printf("%llu reads\n",
           (unsigned long long)test_each_fault(FTK_FAULT_READ, history_with_a_fault, disk));
    simdisk_free(disk);
}

/* So many records are added, unless that fails. */
static ftk_status
rows_add(kiln_db *db, uint32_t count)
{
    kiln_record *record = NULL;
    kiln_container container;
    kiln_txn *txn = NULL;
    kiln_field field;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_container_define(txn, "rows", &container));
    FTK_TRY(kiln_field_define(txn, "text", KILN_TEXT, &field));
    FTK_TRY(kiln_record_text(record, field, "some forty bytes that fill the disk, soon", 40));
    while (count-- > 0)
        FTK_TRY(kiln_record_add(txn, container, record, NULL));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    kiln_record_free(record);
    return rc;
}

/* Its task is a row in a new collection, for which the last pages are good too. */
static void
a_large_drop_commits_on_a_disk_that_others_have_filled(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = sim_open(disk);
    kiln_container container;
    kiln_txn *txn;

    REQUIRE_OK(rows_add(db, 70000));
    REQUIRE_OK(kiln_close(db));
    db = sim_open(disk);
    simdisk_capacity(disk, simdisk_used(disk));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_find(txn, "rows", &container));
    REQUIRE_OK(kiln_container_drop(txn, container));
    CHECK_OK(kiln_txn_commit(txn));
    CHECK_OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_OK(kiln_check(db, NULL));
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
}

static void
a_large_drop_makes_room_on_a_full_disk(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = sim_open(disk);
    kiln_container container;
    kiln_txn *txn;

    REQUIRE_OK(rows_add(db, 70000));
    simdisk_capacity(disk, simdisk_used(disk) + (1 << 20));
    for (uint32_t count = 4096; count > 0; count /= 8) {
        ftk_status rc;
        while ((rc = rows_add(db, count)) == FTK_OK)
            ;
        REQUIRE_STATUS(rc, FTK_NOSPACE);
    }
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_find(txn, "rows", &container));
    REQUIRE_OK(kiln_container_drop(txn, container));
    REQUIRE_OK(kiln_txn_commit(txn));
    REQUIRE_OK(kiln_tasks_wait(db, UINT32_MAX));
    REQUIRE_OK(kiln_checkpoint(db));
    CHECK_OK(rows_add(db, 10000));
    CHECK_OK(kiln_check(db, NULL));
    REQUIRE_OK(kiln_close(db));
    simdisk_free(disk);
}

/* ---- power cuts ------------------------------------------------------------------------------ */

struct cuts {
    struct ftk_random random;
    uint64_t count;
};

static void
cut_hook(void *context, struct simdisk *disk, uint64_t step)
{
    struct cuts *cuts = context;
    uint64_t seed = ftk_random_next(&cuts->random);
    struct simdisk *clone;
    kiln_db *db;

    if ((seed + step) % 3 != 0)
        return;
    clone = simdisk_clone(disk, seed);
    if (seed % 4 == 0)
        simdisk_kill(clone, seed);
    else
        simdisk_crash(clone, seed);
    db = sim_open(clone);
    after = model; /* all commits that have returned are durable */
    REQUIRE_OK(schema_model_follow(&after, db));
    REQUIRE_OK(schema_model_compare(&after, db));
    REQUIRE_OK(schema_model_finish(&after, db));
    db_abandon(db);
    simdisk_free(clone);
    cuts->count++;
}

static void
tasks_end_rightly_after_a_power_cut(void)
{
    struct cuts cuts = {.random = test_random()};

    for (uint64_t round = test_rounds(3); round > 0; round--) {
        struct simdisk *disk = simdisk_new(NULL);
        kiln_db *db;

        (void)test_layers_choose(round - 1, test_seed());
        db = sim_open(disk);
        schema_model_init(&model, ftk_random_next(&cuts.random), 400, 30);
        REQUIRE_OK(schema_model_write(&model, db, true));
        simdisk_hook(disk, cut_hook, &cuts);
        while (model.commits < SCHEMA_ROUND)
            round_play(db, &cuts.random, 500);
        REQUIRE_OK(kiln_close(db));
        simdisk_free(disk);
    }
    printf("    %llu crash states\n", (unsigned long long)cuts.count);
}

/* ---- real processes -------------------------------------------------------------------------- */

static ftk_status
native_open(kiln_db **db_out)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_NO_DIRECT_IO;
    options.durability = KILN_OS;
    options.rfl_segment_bytes = 4 << 20;
    options.rfl_bytes_max = 2 << 20;
    return kiln_open(test_path("db"), &options, db_out);
}

/* It writes a byte for each commit, and goes on until it is killed. */
static void
child_run(int told)
{
    kiln_db *db;
    ftk_status rc = native_open(&db);

    while (rc == FTK_OK && (rc = schema_model_write(&model, db, true)) == FTK_OK &&
           write(told, "", 1) == 1) {
        /* The tasks get time, and once in a round all that they need. */
        rc = kiln_tasks_wait(db, model.commits % SCHEMA_ROUND == 20 ? UINT32_MAX : 3);
        rc = rc == FTK_TIMEOUT ? FTK_OK : rc;
    }
    fprintf(stderr, "child: %s\n", ftk_error_last()->text);
    _exit(1);
}

static void
tasks_end_rightly_after_kills(void)
{
    struct ftk_random random = test_random();
    uint64_t unfinished = 0, kills = test_rounds(12);
    int ends[2], status;
    kiln_db *db;
    pid_t child = -1;
    char byte;

    schema_model_init(&model, ftk_random_next(&random), 10000, 200);
    (void)test_dir();
    for (uint64_t i = 0; i < kills; i++) {
        uint64_t commits = 1 + ftk_random_below(&random, 4), least = model.commits + commits;

        REQUIRE(pipe(ends) == 0 && (child = fork()) >= 0);
        if (child == 0)
            child_run(ends[1]);
        close(ends[1]);
        while (commits > 0 && read(ends[0], &byte, 1) == 1)
            commits--;
        ftk_clock_sleep_ns(ftk_random_below(&random, 4000000)); /* any moment will do */
        kill(child, SIGKILL);
        REQUIRE(waitpid(child, &status, 0) == child && WIFSIGNALED(status));
        REQUIRE_EQ(WTERMSIG(status), SIGKILL);
        close(ends[0]);
        REQUIRE_OK(native_open(&db));
        unfinished += kiln_tasks_wait(db, 0) == KILN_TIMEOUT;
        REQUIRE_OK(schema_model_follow(&model, db));
        CHECK(model.commits >= least);
        REQUIRE_OK(i % 4 == 3 ? schema_model_finish(&model, db) : schema_model_compare(&model, db));
        REQUIRE_OK(kiln_close(db));
    }
    printf("    %llu kills, %llu in a task\n", (unsigned long long)kills,
           (unsigned long long)unfinished);
}

TEST_MAIN("schema_crash", TEST(steps_and_commits_in_any_order_give_the_model),
          TEST(each_allocation_and_read_is_refused_in_turn),
          TEST(a_large_drop_commits_on_a_disk_that_others_have_filled),
          TEST(a_large_drop_makes_room_on_a_full_disk), TEST(tasks_end_rightly_after_a_power_cut),
          TEST(tasks_end_rightly_after_kills))
