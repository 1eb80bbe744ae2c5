/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_files.c -- the size of all files under updates, against their rate.
 *
 *     usable_files [--small] [KEYS VALUE_BYTES BATCH RATE LOG_MIB SECONDS]
 *
 * Each row loads random keys into a new database, updates random ones for SECONDS / 2, and then
 * measures while it continues.  Commits have KILN_OS.  RATE limits the updates per second, and
 * LOG_MIB sets rfl_bytes_max; 0 leaves either out.  The target is 3 times the data and 32 MiB.
 */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln.h"

enum { KEY_BYTES = 24, VALUE_BYTES_MAX = 1 << 16, SAMPLE_NS = 50000000, MIB = 1 << 20 };

struct row {
    uint64_t keys, value_bytes, batch, rate, log_mib;
    double seconds;
};

struct result {
    double rate, slowest_ms;
    uint64_t peak_bytes;
};

static uint64_t bytes_found;

static void
check(kiln_status rc, const char *call)
{
    if (rc == KILN_OK)
        return;
    fprintf(stderr, "%s: %s\n", call, kiln_status_text(rc));
    exit(1);
}

static int
bytes_add(const char *path, const struct stat *status, int kind)
{
    (void)path;
    bytes_found += kind == FTW_F ? (uint64_t)status->st_blocks * 512 : 0;
    return 0;
}

static uint64_t
bytes_in(const char *path)
{
    bytes_found = 0;
    (void)ftw(path, bytes_add, 4);
    return bytes_found;
}

/* One transaction: keys from `first` on, or random ones. */
static void
batch_put(kiln_db *db, const struct row *row, uint64_t first, struct ftk_random *random)
{
    static uint8_t value[VALUE_BYTES_MAX];
    uint8_t key[KEY_BYTES] = {0};
    kiln_coll coll;
    kiln_txn *txn;

    check(kiln_txn_begin(db, KILN_WRITE, &txn), "kiln_txn_begin");
    check(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll), "kiln_coll_open");
    for (uint64_t i = first; i < first + row->batch; i++) {
        const uint64_t number = random != NULL ? ftk_random_below(random, row->keys) : i;

        ftk_put_be64(key, ftk_random_at(1, number));
        ftk_put_be64(value, i);
        check(kiln_put(txn, coll, key, sizeof(key), value, row->value_bytes, 0), "kiln_put");
    }
    check(kiln_txn_commit(txn), "kiln_txn_commit");
}

static struct result
updates_run(kiln_db *db, const char *path, const struct row *row, double seconds)
{
    const uint64_t start_ns = ftk_clock_ns();
    uint64_t count = 0, now_ns = start_ns, sample_ns = start_ns;
    struct result result = {0};
    struct ftk_random random;

    ftk_random_seed(&random, start_ns);

    while ((double)(now_ns - start_ns) < seconds * 1e9) {
        const uint64_t due_ns = row->rate != 0 ? start_ns + count * 1000000000 / row->rate : 0;

        if (now_ns >= sample_ns) {
            const uint64_t bytes = bytes_in(path);

            result.peak_bytes = bytes > result.peak_bytes ? bytes : result.peak_bytes;
            sample_ns = now_ns + SAMPLE_NS;
            now_ns = ftk_clock_ns();
        }
        if (due_ns > now_ns) {
            ftk_clock_sleep_ns(due_ns - now_ns + 1000000);
            now_ns = ftk_clock_ns();
        }
        batch_put(db, row, count, &random);
        count += row->batch;

        const double ms = (double)(ftk_clock_ns() - now_ns) / 1e6;
        result.slowest_ms = ms > result.slowest_ms ? ms : result.slowest_ms;
        now_ns += (uint64_t)(ms * 1e6);
    }
    result.rate = (double)count * 1e9 / (double)(now_ns - start_ns);
    return result;
}

static void
row_run(const char *path, const struct row *row)
{
    const double data = (double)(row->keys * (KEY_BYTES + row->value_bytes));
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_stat before = {.size = sizeof(before)}, after = before;
    kiln_db *db;

    options.flags = KILN_CREATE | KILN_EXCLUSIVE;
    options.durability = KILN_OS;
    options.cache_bytes = UINT64_C(2) << 30;
    options.rfl_bytes_max = row->log_mib * MIB;
    check(kiln_open(path, &options, &db), "kiln_open");
    for (uint64_t first = 0; first < row->keys; first += row->batch)
        batch_put(db, row, first, NULL);
    (void)updates_run(db, path, row, row->seconds / 2);
    check(kiln_stat_get(db, &before), "kiln_stat_get");

    const struct result result = updates_run(db, path, row, row->seconds);
    check(kiln_stat_get(db, &after), "kiln_stat_get");
    check(kiln_close(db), "kiln_close");
    printf("%8.0f %6llu %6llu %8llu %10.0f %9.0f %7.2f %12llu %11.1f %7.2f\n", data / MIB,
           (unsigned long long)row->value_bytes, (unsigned long long)row->batch,
           (unsigned long long)row->log_mib, result.rate, (double)result.peak_bytes / MIB,
           (double)result.peak_bytes / (3 * data + 32 * MIB),
           (unsigned long long)(after.checkpoints - before.checkpoints), result.slowest_ms,
           (double)bytes_in(path) / data);
    check(kiln_remove(path, NULL), "kiln_remove");
}

int
main(int argc, char **argv)
{
    static const uint64_t settings[][2] = {{5000, 0}, {20000, 0}, {50000, 0}, {0, 0}, {0, 32}};
    const char *top = getenv("TMPDIR");
    const bool small = argc == 2 && strcmp(argv[1], "--small") == 0;
    char path[4096];

    (void)snprintf(path, sizeof(path), "%s/usable_files.%llu", top != NULL ? top : "/tmp",
                   (unsigned long long)ftk_clock_ns());
    printf("data MiB  value  batch  log MiB  updates/s  peak MiB  target  checkpoints  slowest ms"
           "  closed\n");
    if (argc == 7) {
        const struct row row = {strtoull(argv[1], NULL, 10), strtoull(argv[2], NULL, 10),
                                strtoull(argv[3], NULL, 10), strtoull(argv[4], NULL, 10),
                                strtoull(argv[5], NULL, 10), strtod(argv[6], NULL)};

        if (row.keys == 0 || row.batch == 0 || row.value_bytes > VALUE_BYTES_MAX)
            check(KILN_INVALID, "arguments");
        row_run(path, &row);
        return 0;
    }
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++)
        row_run(path, &(struct row){small ? 50000 : 500000, 100, 1, settings[i][0], settings[i][1],
                                    small ? 0.2 : 6});
    return 0;
}
