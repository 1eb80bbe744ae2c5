/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_compact.c -- kiln_compact beside a writer, after nine keys in ten were
 * deleted, here and there or in one stretch: the file against a fresh load of what is left, and the
 * writer's commits against those before and behind the compaction.
 *
 *     usable_compact [--small] [--size SIZE] [--os] [--scattered | --contiguous]
 *
 * SIZE (10G) is that of keys and values before the deletes.  Commits are KILN_FULL; --os: KILN_OS.
 * The disk needs room for one and a half times as much.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/number.h"
#include "ftk/random.h"
#include "ftk/thread.h"
#include "kiln.h"

enum {
    VALUE_BYTES = 392,
    BATCH = 50000,
    WRITER_KEYS = 10000,
    WRITER_PUTS = 4,
    TIMES_MAX = 1 << 25
};

#define MUST(call) must((call), #call)

static char home[4096];
static uint64_t keys;
static bool scattered;
static kiln_durability durability = KILN_FULL;

static void
must(kiln_status status, const char *call)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "%s: %s\n", call, kiln_error_last()->text);
    exit(1);
}

static bool
stays(uint64_t i)
{
    return scattered ? ftk_random_at(1, i) % 10 == 0 : i >= keys - keys / 10;
}

static kiln_txn *
begin(kiln_db *db, kiln_durability how, const char *name, kiln_coll *coll_out)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *txn;

    options.kind = KILN_WRITE;
    options.durability = how;
    MUST(kiln_txn_begin_with(db, &options, &txn));
    MUST(kiln_coll_open(txn, name, KILN_COLL_CREATE, coll_out));
    return txn;
}

/* With `all` every key is put, else those that stay. */
static void
load(kiln_db *db, const char *name, uint64_t count, bool all)
{
    uint8_t key[8], value[VALUE_BYTES] = {0};
    kiln_coll coll;

    for (uint64_t i = 0; i < count;) {
        kiln_txn *txn = begin(db, KILN_OS, name, &coll);
        for (uint64_t end = i + BATCH < count ? i + BATCH : count; i < end; i++) {
            ftk_put_be64(key, i);
            if (all || stays(i))
                MUST(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        }
        MUST(kiln_txn_commit(txn));
    }
}

static kiln_db *
make(bool all)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE | KILN_NO_COMPACT | KILN_NO_WARM;
    MUST(kiln_open(home, &options, &db));
    load(db, "writer", WRITER_KEYS, true);
    load(db, "data", keys, all);
    return db;
}

/* It is closed and removed; the bytes that its file had. */
static uint64_t
end(kiln_db *db)
{
    char path[sizeof(home) + 16];
    struct stat file;

    MUST(kiln_close(db));
    snprintf(path, sizeof(path), "%s/data.kdb", home);
    if (stat(path, &file) != 0)
        exit(1);
    MUST(kiln_remove(home, NULL));
    snprintf(path, sizeof(path), "%s/rfl", home);
    (void)rmdir(path);
    return (uint64_t)file.st_size;
}

static void
thin_out(kiln_db *db)
{
    static uint8_t bytes[BATCH][8];
    static kiln_slice batch[BATCH];
    uint64_t deleted;
    kiln_coll coll;

    for (uint64_t i = 0; i < keys;) {
        kiln_txn *txn = begin(db, KILN_OS, "data", &coll);
        size_t count = 0;
        for (; scattered && i < keys && count < BATCH; i++) {
            ftk_put_be64(bytes[count], i);
            batch[count] = (kiln_slice){bytes[count], 8};
            count += !stays(i);
        }
        MUST(kiln_delete_many(txn, coll, batch, count, &deleted));
        if (!scattered) {
            ftk_put_be64(bytes[0], keys - keys / 10);
            MUST(kiln_delete_range(txn, coll, NULL, &(kiln_slice){bytes[0], 8}, &deleted));
            i = keys;
        }
        MUST(kiln_txn_commit(txn));
    }
    MUST(kiln_checkpoint(db));
}

/* ---- the writer ------------------------------------------------------------------------------ */

struct writer {
    kiln_db *db;
    struct ftk_thread thread;
    _Atomic bool stop;
    uint64_t *times_ns; /* from the begin to the end of the commit */
    size_t count;
};

static void
writer_run(void *context)
{
    struct writer *writer = context;
    uint8_t key[8], value[VALUE_BYTES] = {0};
    kiln_coll coll;

    while (!atomic_load(&writer->stop) && writer->count < TIMES_MAX) {
        uint64_t start = ftk_clock_ns();
        kiln_txn *txn = begin(writer->db, durability, "writer", &coll);
        for (uint64_t i = 0; i < WRITER_PUTS; i++) {
            ftk_put_be64(key, ftk_random_at(start, i) % WRITER_KEYS);
            MUST(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        }
        MUST(kiln_txn_commit(txn));
        writer->times_ns[writer->count++] = ftk_clock_ns() - start;
    }
}

/* It commits for so long, or with 0 as long as a compaction takes; the seconds that it was. */
static double
writer_time(struct writer *writer, double seconds)
{
    uint64_t start = ftk_clock_ns();

    atomic_store(&writer->stop, false);
    MUST((kiln_status)ftk_thread_start(&writer->thread, "writer", writer_run, writer));
    if (seconds == 0)
        MUST(kiln_compact(writer->db, NULL, NULL));
    else
        ftk_clock_sleep_ns((uint64_t)(seconds * 1e9));
    atomic_store(&writer->stop, true);
    ftk_thread_join(&writer->thread);
    return (double)(ftk_clock_ns() - start) / 1e9;
}

static double
writer_tail_us(struct writer *writer, double part)
{
    qsort(writer->times_ns, writer->count, sizeof(uint64_t), ftk_u64_order);
    return (double)writer->times_ns[(size_t)((double)writer->count * part)] / 1e3;
}

static void
measure(double calm_seconds)
{
    kiln_db *db = make(true);
    struct writer calm = {db, .times_ns = calloc(TIMES_MAX + 1, sizeof(uint64_t))};
    struct writer beside = {db, .times_ns = calloc(TIMES_MAX + 1, sizeof(uint64_t))};
    kiln_stat before = {.size = sizeof(before)};
    uint64_t compacted, fresh;
    double seconds;

    thin_out(db);
    MUST(kiln_stat_get(db, &before));
    (void)writer_time(&calm, calm_seconds);
    seconds = writer_time(&beside, 0);
    (void)writer_time(&calm, calm_seconds);
    compacted = end(db);
    fresh = end(make(false));
    printf("%s: %.0f MB to %.0f MB in %.1f s; a fresh load has %.0f MB: %.2f x (asked: 1.2 x)\n",
           scattered ? "scattered" : "contiguous", (double)before.file_bytes / 1e6,
           (double)compacted / 1e6, seconds, (double)fresh / 1e6,
           (double)compacted / (double)fresh);
    printf(
        "  commits beside it: %zu, median %.0f us, p99.9 %.0f us; without: %zu, %.0f us, %.0f us: "
        "%.2f x (asked: 3 x)\n",
        beside.count, writer_tail_us(&beside, 0.5), writer_tail_us(&beside, 0.999), calm.count,
        writer_tail_us(&calm, 0.5), writer_tail_us(&calm, 0.999),
        writer_tail_us(&beside, 0.999) / writer_tail_us(&calm, 0.999));
    free(calm.times_ns);
    free(beside.times_ns);
}

int
main(int argc, char **argv)
{
    const struct ftk_number_rule sizes = {FTK_NUMBER_SIZE, 1 << 20, UINT64_C(1) << 50};
    const char *temporary = getenv("TMPDIR");
    char error[FTK_NUMBER_ERROR_MAX];
    uint64_t bytes = UINT64_C(10) << 30;
    bool ways[2] = {true, true};

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--small") == 0)
            bytes = 256 << 20;
        else if (strcmp(argv[i], "--os") == 0)
            durability = KILN_OS;
        else if (strcmp(argv[i], "--scattered") == 0 || strcmp(argv[i], "--contiguous") == 0)
            ways[argv[i][2] == 's'] = false;
        else if (strcmp(argv[i], "--size") != 0 || ++i == argc ||
                 !ftk_number_parse(&sizes, argv[i], &bytes, error)) {
            fputs(
                "usage: usable_compact [--small] [--size SIZE] [--os] "
                  "[--scattered | --contiguous]\n",
                stderr);
            return 2;
        }
    }
    snprintf(home, sizeof(home), "%s/kiln-compact-XXXXXX", temporary != NULL ? temporary : "/tmp");
    if (mkdtemp(home) == NULL) {
        perror(home);
        return 1;
    }
    keys = bytes / (8 + VALUE_BYTES);
    for (int way = 0; way < 2; way++) {
        scattered = way == 0;
        if (ways[way])
            measure(bytes < UINT64_C(1) << 30 ? 0.5 : 3);
    }
    return rmdir(home) != 0;
}
