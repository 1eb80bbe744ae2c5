/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/expiry/expirybench.c -- a writer's rate while records expire in its container.
 *
 *     expirybench DIR [RECORDS [WORKLOAD]]
 *
 * Each workload loads a million sessions whose times are past, in an order unrelated to their ids.
 * A writer adds sessions that are not due, as fast as it can.  Its rate from the start of expiry to
 * the last delete is compared with its mean rate just before and just after.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "kiln_expiry.h"

#define SECOND UINT64_C(1000000000)
#define MUST(call) must((call), #call)

static const struct workload {
    const char *name;
    kiln_durability durability;
    uint32_t batch; /* records in a commit; 0: there is no writer */
} workloads[] = {{"no writer", KILN_FULL, 0},
                 {"durable commits of one record", KILN_FULL, 1},
                 {"lazy commits of one record", KILN_LAZY, 1},
                 {"durable commits of 100 records", KILN_FULL, 100}};

struct bench {
    const struct workload *workload;
    kiln_db *db;
    kiln_container container;
    kiln_field at, text;
    kiln_record *record;
    uint64_t added; /* by the writer */
};

static void
must(kiln_status status, const char *call)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "expirybench: %s: %s\n", call, kiln_status_name(status));
    exit(1);
}

static void
session_add(const struct bench *bench, kiln_txn *txn, uint64_t at_us)
{
    char text[100];
    uint64_t id = 0;

    memset(text, 'a' + (int)(at_us % 26), sizeof(text));
    kiln_record_clear(bench->record);
    MUST(kiln_record_datetime(bench->record, bench->at, (int64_t)at_us));
    MUST(kiln_record_text(bench->record, bench->text, text, sizeof(text)));
    MUST(kiln_record_add(txn, bench->container, bench->record, &id));
}

static void
load(struct bench *bench, uint64_t records)
{
    kiln_index_part part = {0};
    kiln_index_options index = {sizeof(index), "by_at", 0, &part, 1, 0};
    kiln_txn *txn;

    MUST(kiln_txn_begin(bench->db, KILN_WRITE, &txn));
    MUST(kiln_container_define(txn, "sessions", &bench->container));
    MUST(kiln_field_define(txn, "at", KILN_DATETIME, &bench->at));
    MUST(kiln_field_define(txn, "text", KILN_TEXT, &bench->text));
    part.field = bench->at;
    index.container = bench->container;
    MUST(kiln_index_define(txn, &index, &(kiln_index){0}));
    for (uint64_t i = 0; i < records; i++)
        session_add(bench, txn, i * UINT64_C(0x9e3779b97f4a7c15) >> 24);
    MUST(kiln_txn_commit(txn));
    MUST(kiln_checkpoint(bench->db));
}

static void
write_for(struct bench *bench, uint64_t ns)
{
    const uint64_t end_ns = ftk_clock_ns() + ns;
    kiln_txn *txn;

    if (bench->workload->batch == 0)
        ftk_clock_sleep_ns(ns);
    while (ftk_clock_ns() < end_ns) {
        MUST(kiln_txn_begin(bench->db, KILN_WRITE, &txn));
        for (uint32_t i = 0; i < bench->workload->batch; i++, bench->added++)
            session_add(bench, txn, (ftk_clock_wall_ns() + 86400 * SECOND) / 1000);
        MUST(kiln_txn_commit(txn));
    }
}

static double
rate_alone(struct bench *bench)
{
    const uint64_t before = bench->added, begun_ns = ftk_clock_ns();

    if (bench->workload->batch > 0)
        write_for(bench, 2 * SECOND);
    return (double)(bench->added - before) * 1e9 / (double)(ftk_clock_ns() + 1 - begun_ns);
}

static bool
is_done(const struct bench *bench)
{
    uint64_t count;
    kiln_txn *txn;

    MUST(kiln_txn_begin(bench->db, KILN_READ, &txn));
    MUST(kiln_container_count(txn, bench->container, &count));
    kiln_txn_abort(txn);
    MUST(count >= bench->added ? KILN_OK : KILN_CORRUPT);
    return count == bench->added;
}

static void
measure(const char *path, uint64_t records, const struct workload *workload)
{
    kiln_options options = KILN_OPTIONS_INIT;
    struct bench bench = {.workload = workload};
    kiln_txn *txn;

    options.flags = KILN_CREATE;
    options.durability = workload->durability;
    MUST(kiln_open(path, &options, &bench.db));
    MUST(kiln_record_new(&bench.record));
    load(&bench, records);

    const double before = rate_alone(&bench);
    const uint64_t added = bench.added, begun_ns = ftk_clock_ns();

    MUST(kiln_txn_begin(bench.db, KILN_WRITE, &txn));
    MUST(kiln_container_expire(txn, bench.container, bench.at, 0));
    MUST(kiln_txn_commit(txn));
    while (!is_done(&bench))
        write_for(&bench, SECOND / 10);

    const double seconds = (double)(ftk_clock_ns() - begun_ns) / 1e9;
    const double during = (double)(bench.added - added) / seconds;
    const double alone = (before + rate_alone(&bench)) / 2;

    printf("%-32s expiry takes %5.1f s", workload->name, seconds);
    if (workload->batch > 0)
        printf("  writer %9.0f/s  alone %9.0f/s  ratio %.2f  >= 0.8  %s", during, alone,
               during / alone, during >= 0.8 * alone ? "met" : "MISSED");
    putchar('\n');
    fflush(stdout);
    kiln_record_free(bench.record);
    MUST(kiln_close(bench.db));
    MUST(kiln_remove(path, NULL));
}

int
main(int argc, char **argv)
{
    const uint64_t records = argc > 2 ? strtoull(argv[2], NULL, 10) : 1000000;
    char path[4096];

    if (argc < 2) {
        fputs("usage: expirybench DIR [RECORDS [WORKLOAD]]\n", stderr);
        return 2;
    }
    snprintf(path, sizeof(path), "%s/expirybench.db", argv[1]);
    for (size_t i = 0; i < sizeof(workloads) / sizeof(*workloads); i++)
        if (argc < 4 || strtoul(argv[3], NULL, 10) == i)
            measure(path, records, &workloads[i]);
    return 0;
}
