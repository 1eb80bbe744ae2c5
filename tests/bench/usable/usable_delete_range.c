/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_delete_range.c -- the middle half of 20 million keys is deleted.
 *
 *     usable_delete_range [--small] [--large-value] [VALUE_BYTES]
 *
 * Keys have 8 bytes and values 32 if not said.  The call is timed with all pages in the cache
 * (in turns with a cursor that deletes a hundredth of them one by one; both are aborted), and
 * behind an open with none there.  Then it is committed, and as many keys are put again.  With
 * --large-value the collection has had a large value, so that every entry is looked at.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "kiln.h"

enum { TURNS = 5, SINGLE_PART = 100, TXN_KEYS = 500000, VALUE_MAX = 1000, ASKED_MS = 100 };

static uint64_t keys = 20000000;
static size_t value_bytes = 32;
static kiln_db *db;
static kiln_coll coll;

static void
must(bool held, const char *words)
{
    if (held)
        return;
    fprintf(stderr, "usable_delete_range: %s\n", words);
    exit(1);
}

static void
kiln(kiln_status status)
{
    must(status == KILN_OK, kiln_error_last()->text);
}

static double
ms_since(uint64_t ns)
{
    return (double)(ftk_clock_ns() - ns) / 1e6;
}

static void
database_open(void)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_NO_WARM | KILN_NO_COMPACT;
    options.cache_bytes = (256u << 20) + 2 * keys * (value_bytes + 16);
    kiln(kiln_open("kiln", &options, &db));
}

static kiln_txn *
begin(void)
{
    kiln_txn *txn;

    kiln(kiln_txn_begin(db, KILN_WRITE, &txn));
    kiln(kiln_coll_open(txn, "events", KILN_COLL_CREATE, &coll));
    return txn;
}

/* Returns the MiB of the file's pages that are not free, and *file_out those of all. */
static double
fill(uint64_t from, uint64_t to, double *file_out)
{
    static const uint8_t value[VALUE_MAX];
    kiln_stat stat = {.size = sizeof(stat)};
    uint8_t key[8];

    while (from < to) {
        kiln_txn *txn = begin();
        for (uint64_t end = from + TXN_KEYS; from < to && from < end; from++) {
            ftk_put_be64(key, from);
            kiln(kiln_put(txn, coll, key, sizeof(key), value, value_bytes, KILN_PUT_REPLACE));
        }
        kiln(kiln_txn_commit(txn));
    }
    kiln(kiln_checkpoint(db));
    kiln(kiln_stat_get(db, &stat));
    *file_out = (double)stat.file_bytes / (1 << 20);
    return (double)(stat.file_bytes - stat.file_pages_free * stat.page_bytes) / (1 << 20);
}

static double
range_ms(kiln_txn *txn)
{
    uint64_t since = ftk_clock_ns(), deleted;
    uint8_t low[8], high[8];

    ftk_put_be64(low, keys / 4);
    ftk_put_be64(high, keys / 4 + keys / 2);
    kiln(kiln_delete_range(txn, coll, &(kiln_slice){low, 8}, &(kiln_slice){high, 8}, &deleted));
    must(deleted == keys / 2, "the count is wrong");
    return ms_since(since);
}

/* What all of the range would take. */
static double
single_ms(kiln_txn *txn)
{
    uint64_t since = ftk_clock_ns();
    kiln_cursor *cursor;
    uint8_t low[8];

    ftk_put_be64(low, keys / 4);
    kiln(kiln_cursor_open(txn, coll, 0, &cursor));
    kiln(kiln_cursor_seek(cursor, low, sizeof(low)));
    for (uint64_t i = 0; i < keys / 2 / SINGLE_PART; i++) {
        kiln(kiln_cursor_delete(cursor));
        kiln(kiln_cursor_next(cursor));
    }
    kiln_cursor_close(cursor);
    return ms_since(since) * SINGLE_PART;
}

static int
double_compare(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void
warm_run(void)
{
    double ms[2][TURNS];

    for (unsigned i = 0; i < 2 * TURNS; i++) {
        kiln_txn *txn = begin();
        ms[i % 2][i / 2] = i % 2 ? single_ms(txn) : range_ms(txn);
        kiln_txn_abort(txn);
    }
    qsort(ms[0], TURNS, sizeof(double), double_compare);
    qsort(ms[1], TURNS, sizeof(double), double_compare);
    printf("in the cache     %8.1f ms   asked: below %d ms for 10,000,000\n", ms[0][TURNS / 2],
           ASKED_MS);
    printf("one by one       %8.1f ms   %.0f times that; from a hundredth of the keys\n",
           ms[1][TURNS / 2], ms[1][TURNS / 2] / ms[0][TURNS / 2]);
}

static void
cold_run(void)
{
    kiln_txn *txn;
    uint64_t since;

    kiln(kiln_close(db));
    database_open();
    txn = begin();
    printf("from the device  %8.1f ms   each leaf of the range is read\n", range_ms(txn));
    since = ftk_clock_ns();
    kiln(kiln_txn_commit(txn));
    printf("its commit       %8.1f ms   with a sync\n", ms_since(since));
    kiln(kiln_checkpoint(db));
}

int
main(int argc, char **argv)
{
    static const uint8_t large[2 * VALUE_MAX];
    const char *temporary = getenv("TMPDIR");
    char directory[] = "usable_delete_range.XXXXXX";
    double used[2], file[2];
    bool has_large = false;

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--small") == 0)
            keys /= 10;
        else if (strcmp(argv[i], "--large-value") == 0)
            has_large = true;
        else
            value_bytes = strtoul(argv[i], NULL, 10);
    }
    must(value_bytes > 0 && value_bytes <= VALUE_MAX,
         "usage: usable_delete_range [--small] [--large-value] [VALUE_BYTES]");
    must(chdir(temporary != NULL ? temporary : "/tmp") == 0 && mkdtemp(directory) != NULL &&
             chdir(directory) == 0,
         "no temporary directory");
    database_open();
    if (has_large) {
        kiln_txn *txn = begin();
        kiln(kiln_put(txn, coll, "", 1, large, sizeof(large), KILN_PUT_REPLACE));
        kiln(kiln_txn_commit(txn));
    }
    used[0] = fill(0, keys, &file[0]);
    printf("delete_range of %llu of %llu keys, values of %zu bytes\n", (unsigned long long)keys / 2,
           (unsigned long long)keys, value_bytes);
    warm_run();
    cold_run();
    used[1] = fill(keys, keys + keys / 2, &file[1]);
    printf("as many put again: the file has %.0f MiB (%.0f in use), before %.0f (%.0f)\n", file[1],
           used[1], file[0], used[0]);
    kiln(kiln_close(db));
    kiln(kiln_remove("kiln", NULL));
    must(rmdir("kiln/rfl") == 0 && rmdir("kiln") == 0 && chdir("..") == 0 && rmdir(directory) == 0,
         "the temporary directory stays");
    return 0;
}
