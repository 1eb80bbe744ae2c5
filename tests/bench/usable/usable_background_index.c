/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_background_index.c -- an index on 5 million records is built beside a
 * writer.
 *
 *     usable_background_index [--small | RECORDS]
 *
 * The index is on a random integer.  The writer commits 100 changes at a time with KILN_OS, as fast
 * as it can, so it wants the turn all the time.  There are two of them.  One updates records that
 * it draws and leaves the indexed field as it is.  The other gives the field a new value in each
 * update and adds every tenth record, which any index makes dearer.  The rate during the build is
 * compared with the rate before it, without an index, and with that behind it, with the index.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln.h"

enum { TXN_CHANGES = 100, LOAD_RECORDS = 100000, ASKED_PERCENT = 70 };

static uint64_t records = 5000000;
static double rate_seconds = 3;
static kiln_db *db;
static kiln_container container;
static kiln_field key, counter, text;
static kiln_record *record;
static struct ftk_random random_numbers;

static void
kiln(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "usable_background_index: %s\n", kiln_error_last()->text);
    exit(1);
}

static double
seconds_since(uint64_t ns)
{
    return (double)(ftk_clock_ns() - ns) / 1e9;
}

static kiln_txn *
begin(uint32_t kind)
{
    kiln_txn *txn;

    kiln(kiln_txn_begin(db, kind, &txn));
    return txn;
}

static void
record_fill(uint64_t value)
{
    kiln_record_clear(record);
    kiln(kiln_record_int(record, key, (int64_t)(value * 0x9e3779b97f4a7c15u >> 24)));
    kiln(kiln_record_int(record, counter, 1000 + (int64_t)ftk_random_below(&random_numbers, 1000)));
    kiln(kiln_record_text(record, text, "thirty-two bytes of other things", 32));
}

static void
load(void)
{
    kiln_txn *txn = begin(KILN_WRITE);

    kiln(kiln_field_define(txn, "key", KILN_INT, &key));
    kiln(kiln_field_define(txn, "counter", KILN_INT, &counter));
    kiln(kiln_field_define(txn, "text", KILN_TEXT, &text));
    kiln(kiln_container_define(txn, "rows", &container));
    for (uint64_t id = 1; id <= records; id++) {
        record_fill(id);
        kiln(kiln_record_add(txn, container, record, NULL));
        if (id % LOAD_RECORDS == 0) {
            kiln(kiln_txn_commit(txn));
            txn = begin(KILN_WRITE);
        }
    }
    kiln(kiln_txn_commit(txn));
    kiln(kiln_checkpoint(db));
}

static kiln_index
define(uint32_t flags)
{
    kiln_index_part part = {.field = key};
    kiln_index_options options = {sizeof(options), "by_key", container, &part, 1, flags};
    kiln_txn *txn = begin(KILN_WRITE);
    kiln_index index;

    kiln(kiln_index_define(txn, &options, &index));
    kiln(kiln_txn_commit(txn));
    return index;
}

/* Returns the seconds until the commit. */
static double
drop(kiln_index index)
{
    uint64_t start_ns = ftk_clock_ns();
    kiln_txn *txn = begin(KILN_WRITE);
    double seconds;

    kiln(kiln_index_drop(txn, index));
    kiln(kiln_txn_commit(txn));
    seconds = seconds_since(start_ns);
    kiln(kiln_tasks_wait(db, UINT32_MAX));
    return seconds;
}

struct rate {
    double per_second, seconds, longest_ms;
    double cpu_us; /* of the writer's thread, for a change: other programs disturb it little */
};

static double
cpu_us(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static bool
is_building(uint64_t commits)
{
    return commits % 64 != 0 || kiln_tasks_wait(db, 0) == KILN_TIMEOUT;
}

/* For rate_seconds, or until the build has ended. */
static struct rate
write_on(bool moves, bool beside_build)
{
    uint64_t start_ns = ftk_clock_ns(), commits = 0;
    struct rate rate = {.cpu_us = cpu_us()};

    while (beside_build ? is_building(commits) : rate.seconds < rate_seconds) {
        kiln_txn *txn = begin(KILN_WRITE);
        double before = rate.seconds;

        for (int i = 0; i < TXN_CHANGES; i++) {
            uint64_t id = 1 + ftk_random_below(&random_numbers, records);

            record_fill(moves ? ftk_random_next(&random_numbers) : id);
            kiln(moves && i % 10 == 0 ? kiln_record_add(txn, container, record, NULL)
                                      : kiln_record_update(txn, container, id, record));
        }
        kiln(kiln_txn_commit(txn));
        commits++;
        rate.seconds = seconds_since(start_ns);
        if (rate.longest_ms < (rate.seconds - before) * 1000)
            rate.longest_ms = (rate.seconds - before) * 1000;
    }
    rate.per_second = (double)(commits * TXN_CHANGES) / rate.seconds;
    rate.cpu_us = (cpu_us() - rate.cpu_us) / (double)(commits * TXN_CHANGES);
    return rate;
}

static void
beside_writer(bool moves)
{
    struct rate before, during, behind;
    kiln_index index;

    (void)write_on(moves, false); /* it has its pages, and checkpoints have their pace */
    before = write_on(moves, false);
    index = define(KILN_BACKGROUND);
    during = write_on(moves, true);
    kiln(kiln_index_wait(db, index, 0, NULL, NULL));
    behind = write_on(moves, false);
    printf("a writer that %s the indexed field: the build takes %.1f s\n",
           moves ? "changes" : "keeps", during.seconds);
    printf("  changes/s: %.0f without the index, %.0f beside the build, %.0f with the index\n",
           before.per_second, during.per_second, behind.per_second);
    printf("  longest transaction: %.1f, %.1f, %.1f ms\n", before.longest_ms, during.longest_ms,
           behind.longest_ms);
    printf("  its CPU time a change: %.2f, %.2f, %.2f us\n", before.cpu_us, during.cpu_us,
           behind.cpu_us);
    printf("  it keeps %.0f %% of its rate with the index (asked: %d), %.0f %% of that without\n",
           100 * during.per_second / behind.per_second, ASKED_PERCENT,
           100 * during.per_second / before.per_second);
    if (moves)
        kiln(kiln_check(db, NULL));
    (void)drop(index);
}

static void
alone(void)
{
    double seconds[2] = {0, 0}, drop_seconds = 0;

    for (int turn = 0; turn < 4; turn++) {
        uint64_t start_ns = ftk_clock_ns();
        kiln_index index = define(turn % 2 == 0 ? 0 : KILN_BACKGROUND);

        kiln(kiln_index_wait(db, index, UINT32_MAX, NULL, NULL));
        seconds[turn % 2] += seconds_since(start_ns) / 2;
        drop_seconds += drop(index) / 4;
    }
    printf("%llu records, no writer: %.2f s in the background, %.2f s in a transaction (%.2f x); "
           "a drop commits in %.2f ms\n",
           (unsigned long long)records, seconds[1], seconds[0], seconds[1] / seconds[0],
           drop_seconds * 1000);
}

int
main(int argc, char **argv)
{
    const char *parent = getenv("TMPDIR");
    kiln_options options = KILN_OPTIONS_INIT;
    char dir[4096], log_dir[sizeof(dir) + 4];

    if (argc > 1) {
        records = strcmp(argv[1], "--small") == 0 ? 300000 : strtoull(argv[1], NULL, 10);
        rate_seconds = 0.3 + (double)records / 2e6;
    }
    snprintf(dir, sizeof(dir), "%s/kiln-index-XXXXXX", parent != NULL ? parent : "/tmp");
    if (argc > 2 || records == 0 || mkdtemp(dir) == NULL) {
        fputs("usage: usable_background_index [--small | RECORDS]; TMPDIR must be there\n", stderr);
        return 2;
    }
    options.flags = KILN_CREATE | KILN_NO_WARM | KILN_NO_COMPACT;
    options.durability = KILN_OS;
    options.cache_bytes = (256u << 20) + 300 * records;
    kiln(kiln_open(dir, &options, &db));
    kiln(kiln_record_new(&record));
    ftk_random_seed(&random_numbers, 1);
    load();
    alone();
    beside_writer(false);
    beside_writer(true);
    kiln_record_free(record);
    kiln(kiln_close(db));
    kiln(kiln_remove(dir, NULL));
    snprintf(log_dir, sizeof(log_dir), "%s/rfl", dir);
    (void)rmdir(log_dir);
    (void)rmdir(dir);
    return 0;
}
