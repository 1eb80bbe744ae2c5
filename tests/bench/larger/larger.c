/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/larger/larger.c -- collections beside the size of the cache.
 *
 *     larger walks DIR CACHE_MIB KEYS WALKS PUTS    each walk puts keys between those of the last
 *     larger batches DIR CACHE_MIB KEYS WALKS PUTS  the same with kiln_put_many
 *     larger gets DIR CACHE_MIB KEYS SECONDS        random gets behind an open, in half seconds
 *     larger scan DIR CACHE_MIB KEYS SCANS          all keys in order, the first time from the file
 *     larger warm DIR CACHE_MIB KEYS SECONDS        as gets, after kiln_warm
 *     larger puts DIR CACHE_MIB KEYS PUTS           random keys one by one, PUTS a transaction, and
 *                                                   the time of each million
 *     larger recover DIR CACHE_MIB KEYS PUTS        the same in a process that is killed then; the
 *                                                   open behind that, and the first get
 *     larger tails DIR CACHE_MIB KEYS SECONDS       how long transactions of 10 random puts take, a
 *                                                   checkpoint begun in each second
 *
 * DIR must not have a database, but for `gets`, `scan` and `warm`, which make one if there is none.
 * `gets` finds in the cache what was there at the last close, as far as it is read by then; `scan`
 * and `warm` do not.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "kiln.h"

enum { BATCH = 10000, GETS_KEY = 8, SCAN_KEY = 16, GETS_VALUE = 100, PUTS_VALUE = 200 };

static kiln_db *db;
static uint32_t checkpoint_ms; /* 0: kiln's own */
static const uint8_t value[PUTS_VALUE];

static void
must(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "larger: %s\n", kiln_error_last()->text);
    exit(1);
}

static kiln_txn *
begin(uint32_t kind, kiln_coll *coll_out)
{
    kiln_txn *txn;

    must(kiln_txn_begin(db, kind, &txn));
    must(kiln_coll_open(txn, "c", kind == KILN_WRITE ? KILN_COLL_CREATE : 0, coll_out));
    return txn;
}

static void
open_db(const char *path, uint32_t flags)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = flags;
    options.durability = KILN_OS;
    options.checkpoint_ms = checkpoint_ms;
    must(kiln_open(path, &options, &db));
}

static double
seconds_since(uint64_t begin_ns)
{
    return (double)(ftk_clock_ns() - begin_ns) / 1e9;
}

/* Keys that lie anywhere, each number another one. */
static void
scattered_key(uint64_t n, uint8_t key[8])
{
    ftk_put_be64(key, n * UINT64_C(0x9e3779b97f4a7c15));
}

/* Keys [from, to) of a walk, each between those of the walks before. */
static void
put_between(kiln_txn *txn, kiln_coll coll, uint64_t walk, uint64_t from, uint64_t to, bool batch)
{
    static uint8_t bytes[BATCH][16];
    static kiln_slice keys[BATCH], values[BATCH];

    for (uint64_t n = from, i = 0; n < to; n++) {
        ftk_put_be64(bytes[i], n);
        ftk_put_be64(bytes[i] + 8, walk);
        keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
        if (!batch) {
            must(kiln_put(txn, coll, bytes[i], sizeof(bytes[i]), "", 0, KILN_PUT_INSERT));
        } else if (++i == BATCH || n + 1 == to) {
            must(kiln_put_many(txn, coll, keys, values, i, KILN_PUT_REPLACE, NULL));
            i = 0;
        }
    }
}

static void
walks(uint64_t keys, uint64_t count, uint64_t puts, bool batch)
{
    kiln_coll_stat stat = {.size = sizeof(stat)};
    kiln_coll coll;
    kiln_txn *txn;

    for (uint64_t walk = 1; walk <= count; walk++) {
        uint64_t begin_ns = ftk_clock_ns();
        for (uint64_t at = 0; at < keys; at += puts) {
            txn = begin(KILN_WRITE, &coll);
            put_between(txn, coll, walk, at, at + puts < keys ? at + puts : keys, batch);
            must(kiln_txn_commit(txn));
        }
        double seconds = seconds_since(begin_ns);
        txn = begin(KILN_READ, &coll);
        must(kiln_coll_stat_get(txn, coll, &stat));
        kiln_txn_abort(txn);
        printf("walk %" PRIu64 ": %.0f puts/s, pages %.2f full\n", walk, (double)keys / seconds,
               (double)stat.used_bytes / 4096 / (double)(stat.leaf_pages + stat.inner_pages));
    }
}

static void
load(uint64_t keys, size_t key_size)
{
    static uint8_t bytes[BATCH][SCAN_KEY];
    static kiln_slice slices[BATCH], values[BATCH];
    kiln_coll coll;

    for (uint64_t at = 0; at < keys; at += BATCH) {
        kiln_txn *txn = begin(KILN_WRITE, &coll);
        for (uint64_t i = 0; i < BATCH; i++) {
            scattered_key(at + i, bytes[i]);
            slices[i] = (kiln_slice){bytes[i], key_size};
            values[i] = (kiln_slice){value, GETS_VALUE};
        }
        must(kiln_put_many(txn, coll, slices, values, BATCH, 0, NULL));
        must(kiln_txn_commit(txn));
    }
    must(kiln_close(db));
}

static void
gets(uint64_t keys, uint64_t seconds)
{
    uint64_t state = 1, done = 0, begin_ns = ftk_clock_ns();
    uint8_t key[8];
    kiln_slice found;
    kiln_coll coll;
    kiln_txn *txn = begin(KILN_READ, &coll);

    for (uint64_t half = 1; half <= 2 * seconds;) {
        state = state * UINT64_C(6364136223846793005) + 1442695040888963407u;
        scattered_key((state >> 20) % keys, key);
        must(kiln_get(txn, coll, key, sizeof(key), &found));
        done++;
        if (done % 64 != 0 || seconds_since(begin_ns) < 0.5 * (double)half)
            continue;
        printf("%.1f s: %.0f gets/s\n", 0.5 * (double)half++, (double)done * 2);
        done = 0;
    }
    kiln_txn_abort(txn);
}

static void
scan(uint64_t scans)
{
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_slice key, found;
    kiln_cursor *cursor;
    kiln_coll coll;

    must(kiln_stat_get(db, &stat));
    uint64_t used = stat.file_bytes - stat.file_pages_free * stat.page_bytes;
    for (uint64_t n = 0; n < scans; n++) {
        uint64_t begin_ns = ftk_clock_ns(), count = 0, bytes = 0;
        kiln_txn *txn = begin(KILN_READ, &coll);
        kiln_status status;
        must(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
        for (status = kiln_cursor_first(cursor); status == KILN_OK;
             status = kiln_cursor_next(cursor)) {
            must(kiln_cursor_item(cursor, &key, &found));
            bytes += key.size + found.size;
            count++;
        }
        kiln_cursor_close(cursor);
        kiln_txn_abort(txn);
        double seconds = seconds_since(begin_ns);
        printf("scan: %" PRIu64 " keys, %" PRIu64 " bytes in %.2f s, %.0f MB/s of pages in use\n",
               count, bytes, seconds, (double)used / seconds / 1e6);
    }
}

static void
warm(void)
{
    uint64_t begin_ns = ftk_clock_ns();
    kiln_stat stat = {.size = sizeof(stat)};

    must(kiln_warm(db, 0, NULL, NULL));
    must(kiln_stat_get(db, &stat));
    printf("warm: %.2f s, %.0f MB/s\n", seconds_since(begin_ns),
           (double)stat.cache_used_bytes / seconds_since(begin_ns) / 1e6);
}

static void
puts_one_by_one(uint64_t keys, uint64_t puts)
{
    enum { MILLION = 1000000 };
    uint64_t begin_ns = ftk_clock_ns(), part_ns = begin_ns;
    uint8_t key[8];
    kiln_coll coll;

    for (uint64_t at = 0; at < keys; at += puts) {
        kiln_txn *txn = begin(KILN_WRITE, &coll);
        for (uint64_t n = at; n < at + puts && n < keys; n++) {
            scattered_key(n, key);
            must(kiln_put(txn, coll, key, sizeof(key), value, PUTS_VALUE, 0));
        }
        must(kiln_txn_commit(txn));
        if (at / MILLION < (at + puts) / MILLION) {
            printf("%" PRIu64 " M: %.1f s\n", (at + puts) / MILLION, seconds_since(part_ns));
            part_ns = ftk_clock_ns();
        }
    }
    printf("%.0f puts/s\n", (double)keys / seconds_since(begin_ns));
}

static void
stalls_print(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    must(kiln_stat_get(db, &stat));
    for (unsigned cause = 0; kiln_stall_text(cause) != NULL; cause++)
        if (stat.stalls[cause].stalls > 0)
            printf("    %s: %" PRIu64 " stalls, %.1f ms, longest %.1f\n", kiln_stall_text(cause),
                   stat.stalls[cause].stalls, (double)stat.stalls[cause].stall_ns / 1e6,
                   (double)stat.stalls[cause].stall_max_ns / 1e6);
}

static int
time_order(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? -1 : x > y;
}

/* From begin to the end of the commit. */
static void
tails(uint64_t keys, uint64_t seconds)
{
    enum { PUTS = 10, TXNS_MAX = 10000000 };
    uint64_t *times = calloc(TXNS_MAX, sizeof(*times)), begin_ns = ftk_clock_ns(), state = 1;
    size_t count = 0, stalls = 0;
    uint8_t key[8];
    kiln_coll coll;

    while (times != NULL && count < TXNS_MAX && seconds_since(begin_ns) < (double)seconds) {
        uint64_t txn_ns = ftk_clock_ns();
        kiln_txn *txn = begin(KILN_WRITE, &coll);
        for (int i = 0; i < PUTS; i++) {
            state = state * UINT64_C(6364136223846793005) + 1442695040888963407u;
            scattered_key((state >> 20) % keys, key);
            must(kiln_put(txn, coll, key, sizeof(key), value, GETS_VALUE, 0));
        }
        must(kiln_txn_commit(txn));
        times[count] = ftk_clock_ns() - txn_ns;
        stalls += times[count++] > 1000000;
    }
    if (count > 0) {
        qsort(times, count, sizeof(*times), time_order);
        printf(
            "%.0f transactions/s; us: p50 %.0f, p99 %.0f, p99.9 %.0f, p99.99 %.0f, longest %.0f; "
            "%zu above 1 ms\n",
            (double)count / (double)seconds, (double)times[count / 2] / 1e3,
            (double)times[count - 1 - count / 100] / 1e3,
            (double)times[count - 1 - count / 1000] / 1e3,
            (double)times[count - 1 - count / 10000] / 1e3, (double)times[count - 1] / 1e3, stalls);
    }
    free(times);
    stalls_print();
}

/* The process is killed with all its puts committed. */
static void
puts_and_death(const char *path, uint64_t keys, uint64_t puts)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        kiln_stat stat = {.size = sizeof(stat)};
        open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
        puts_one_by_one(keys, puts);
        must(kiln_stat_get(db, &stat));
        printf("estimate of the replay: %.2f s\n", (double)stat.recovery_estimate_ns / 1e9);
        fflush(stdout);
        kill(getpid(), SIGKILL);
    }
    if (child < 0 || waitpid(child, &status, 0) != child || !WIFSIGNALED(status)) {
        fprintf(stderr, "larger: the process that puts has failed\n");
        exit(1);
    }
}

static void
recover(const char *path, uint64_t keys)
{
    uint64_t begin_ns = ftk_clock_ns();
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_slice found;
    uint8_t key[8];
    kiln_coll coll;
    kiln_txn *txn;

    open_db(path, 0);
    txn = begin(KILN_READ, &coll);
    scattered_key(keys - 1, key);
    must(kiln_get(txn, coll, key, sizeof(key), &found));
    printf("open and first get: %.2f s\n", seconds_since(begin_ns));
    must(kiln_stat_get(db, &stat));
    printf("%" PRIu64 " operations recovered, %.0f/s\n", stat.recovered_ops,
           (double)stat.recovered_ops * 1e9 / (double)stat.recovery_ns);
    kiln_txn_abort(txn);
}

/* ---- what can be asked for: number[0] is KEYS ------------------------------------------------ */

static void
run_walks(const char *path, const uint64_t *number)
{
    open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
    walks(number[0], number[1], number[2], false);
}

static void
run_batches(const char *path, const uint64_t *number)
{
    open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
    walks(number[0], number[1], number[2], true);
}

/* A database that is there, or a new one, is opened anew. */
static void
open_loaded(const char *path, uint64_t keys, size_t key_size, uint32_t flags)
{
    kiln_options look = KILN_OPTIONS_INIT;

    look.flags = KILN_NO_WARM;
    if (kiln_open(path, &look, &db) == KILN_OK) {
        must(kiln_close(db));
    } else {
        open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
        load(keys, key_size);
    }
    open_db(path, flags);
}

static void
run_gets(const char *path, const uint64_t *number)
{
    open_loaded(path, number[0], GETS_KEY, 0);
    gets(number[0], number[1]);
}

static void
run_scan(const char *path, const uint64_t *number)
{
    open_loaded(path, number[0], SCAN_KEY, KILN_NO_WARM);
    scan(number[1]);
}

static void
run_warm(const char *path, const uint64_t *number)
{
    open_loaded(path, number[0], GETS_KEY, KILN_NO_WARM);
    warm();
    gets(number[0], number[1]);
}

static void
run_puts(const char *path, const uint64_t *number)
{
    open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
    puts_one_by_one(number[0], number[1]);
}

static void
run_tails(const char *path, const uint64_t *number)
{
    open_db(path, KILN_CREATE | KILN_EXCLUSIVE);
    load(number[0], GETS_KEY);
    checkpoint_ms = 1000;
    open_db(path, 0);
    tails(number[0], number[1]);
}

static void
run_recover(const char *path, const uint64_t *number)
{
    puts_and_death(path, number[0], number[1]);
    recover(path, number[0]);
}

static const struct {
    const char *name;
    int numbers; /* behind CACHE_MIB */
    void (*run)(const char *path, const uint64_t *number);
} commands[] = {
    {"walks", 3, run_walks},     {"batches", 3, run_batches}, {"gets", 2, run_gets},
    {"scan", 2, run_scan},       {"warm", 2, run_warm},       {"puts", 2, run_puts},
    {"recover", 2, run_recover}, {"tails", 2, run_tails},
};

int
main(int argc, char **argv)
{
    uint64_t number[4] = {0};

    for (size_t i = 0; argc > 3 && i < sizeof(commands) / sizeof(*commands); i++) {
        if (strcmp(argv[1], commands[i].name) != 0 || argc != 4 + commands[i].numbers)
            continue;
        for (int n = 3; n < argc; n++)
            number[n - 3] = strtoull(argv[n], NULL, 10);
        must(kiln_cache_limit(number[0] << 20));
        commands[i].run(argv[2], number + 1);
        must(kiln_close(db));
        return 0;
    }
    fprintf(stderr, "usage: larger walks|batches|gets|scan|warm|puts|recover|tails "
                    "DIR CACHE_MIB KEYS ...\n");
    return 2;
}
