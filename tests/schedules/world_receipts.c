/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/schedules/world_receipts.c -- awaited commits against a reader, a power cut and a close.
 *
 * Two writers increment a counter, and wait for, poll or drop their receipts.  Whatever a receipt
 * has reported, or a reader has seen, survives the power cut.
 */
#include <string.h>

#include "engine/open/open.h"
#include "tests/schedules/schedule_world.h"

enum { WRITERS = 2, COMMITS = 4, STAND_STEPS = 300 };

static struct scene {
    kiln_db *db;
    kiln_coll coll;
    uint64_t promised;
} scene;

struct writer {
    struct ftk_random random;
    struct ftk_thread thread;
    kiln_receipt *last;
};

static void
db_start(struct simdisk *disk)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk)};
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_NO_WARM;
    options.cache_bytes = 64u << 20;
    options.rfl_segment_bytes = 2u << 20;
    options.io_depth = 4;
    options.checkpoint_ms = UINT32_MAX;
    MUST_OK(db_open("/db", &options, &environment, &scene.db));
}

static void
prepare(struct simdisk *disk)
{
    kiln_txn *txn;

    db_start(disk);
    MUST_OK(kiln_txn_begin(scene.db, KILN_WRITE, &txn));
    MUST_OK(kiln_coll_open(txn, "counter", KILN_COLL_CREATE, &scene.coll));
    MUST_OK(kiln_put(txn, scene.coll, "n", 1, &(uint64_t){0}, sizeof(uint64_t), 0));
    MUST_OK(kiln_txn_commit(txn));
    MUST_OK(kiln_close(scene.db));
}

static uint64_t
counter_get(kiln_txn *txn)
{
    kiln_slice value;
    uint64_t count;

    MUST_OK(kiln_get(txn, scene.coll, "n", 1, &value));
    memcpy(&count, value.data, sizeof(count));
    return count;
}

static uint64_t
counter_read(void)
{
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(scene.db, KILN_READ, &txn));
    const uint64_t count = counter_get(txn);

    kiln_txn_abort(txn);
    return count;
}

static void
promise(uint64_t count)
{
    if (count > scene.promised)
        scene.promised = count;
}

static void
write_some(void *context)
{
    static const uint32_t timeouts_ms[] = {0, 0, 1, UINT32_MAX};
    struct writer *writer = context;

    for (unsigned i = 0; i < COMMITS; i++) {
        const uint32_t timeout_ms = timeouts_ms[ftk_random_below(&writer->random, 4)];
        kiln_txn *txn;

        kiln_receipt_free(writer->last);
        MUST_OK(kiln_txn_begin(scene.db, KILN_WRITE, &txn));
        const uint64_t count = counter_get(txn) + 1;

        MUST_OK(kiln_put(txn, scene.coll, "n", 1, &count, sizeof(count), 0));
        MUST_OK(kiln_txn_commit_async(txn, &writer->last));
        schedule_stand(&writer->random, STAND_STEPS);
        const kiln_status status = kiln_receipt_wait(writer->last, timeout_ms);

        if (status == KILN_WOULDBLOCK && timeout_ms != UINT32_MAX)
            continue;
        MUST_OK(status);
        promise(count);
        MUST(counter_read() >= count, "a reported commit is not visible");
    }
}

static void
last_await(void *context)
{
    struct writer *writer = context;

    MUST_OK(kiln_receipt_wait(writer->last, UINT32_MAX));
    kiln_receipt_free(writer->last);
}

static void
scenario(struct simdisk *disk, struct ftk_random *random)
{
    struct writer writers[WRITERS] = {0};

    scene.promised = 0;
    db_start(disk);
    ftk_schedule_explore(true);
    for (unsigned i = 0; i < WRITERS; i++) {
        ftk_random_seed(&writers[i].random, ftk_random_next(random));
        MUST_OK(ftk_thread_start(&writers[i].thread, "writer", write_some, &writers[i]));
    }
    schedule_stand(random, COMMITS * STAND_STEPS);
    promise(counter_read());
    const uint64_t promised = scene.promised;
    struct simdisk *cut = simdisk_clone(disk, 1);

    for (unsigned i = 0; i < WRITERS; i++)
        ftk_thread_join(&writers[i].thread);
    for (unsigned i = 0; i < WRITERS; i++)
        MUST_OK(ftk_thread_start(&writers[i].thread, "waiter", last_await, &writers[i]));
    MUST_OK(kiln_close(scene.db));
    for (unsigned i = 0; i < WRITERS; i++)
        ftk_thread_join(&writers[i].thread);
    ftk_schedule_explore(false);

    simdisk_crash_as(cut, SIMDISK_NONE, 1);
    db_start(cut);
    MUST(counter_read() >= promised, "a commit was reported or seen before its sync");
    db_abandon(scene.db);
    simdisk_free(cut);
}

SCHEDULE_WORLD(.name = "receipts", .prepare = prepare, .scenario = scenario, .patient = true)
