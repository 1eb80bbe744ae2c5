/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/feed/feedbench.c -- what a change feed costs a writer, and how soon a reader wakes.
 *
 *     feedbench DIRECTORY [PART OF A ROW'S TITLE [ROUNDS]]
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "kiln_feed.h"
#include "kiln_sql.h"

#define MUST(call) must((call), #call)

enum { SAMPLES = 1000, VALUE_BYTES_MAX = 1100 };

enum kind { KEYS, RECORDS, SQL };

struct load {
    enum kind kind;
    bool scatters; /* its keys */
    size_t value_bytes;
    uint64_t rows, rows_per_commit;
    kiln_durability durability;
};

struct loader {
    const struct load *load;
    kiln_coll coll;
    kiln_container container;
    kiln_field number, text;
    kiln_record *record;
    kiln_sql *sql;
    kiln_sql_statement *insert;
};

static char path[4096], text[2 * VALUE_BYTES_MAX];

static void
must(kiln_status status, const char *call)
{
    if (status == KILN_OK)
        return;
    (void)fprintf(stderr, "%s: %s\n", call, kiln_status_text(status));
    exit(1);
}

static double
seconds_now(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static kiln_db *
database_open(uint32_t flags, kiln_durability durability)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = flags;
    options.durability = durability;
    MUST(kiln_open(path, &options, &db));
    return db;
}

/* ---- loads ----------------------------------------------------------------------------------- */

/* Records have an index on a number that arrives in random order. */
static void
loader_begin(struct loader *loader, kiln_db *db, uint32_t mode)
{
    static const char insert[] = "INSERT INTO t(n, v) VALUES(?, ?)";
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_index index;
    kiln_txn *txn;

    if (loader->load->kind == SQL) {
        MUST(kiln_sql_open(db, NULL, &loader->sql));
        MUST(kiln_sql_exec(loader->sql, "CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER, v TEXT);"
                                        "CREATE INDEX t_n ON t(n)"));
        MUST(kiln_sql_prepare(loader->sql, insert, strlen(insert), NULL, &loader->insert));
    }
    MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
    if (loader->load->kind == KEYS) {
        MUST(kiln_coll_open(txn, "t", KILN_COLL_CREATE, &loader->coll));
        MUST(kiln_coll_feed(txn, loader->coll, mode));
    } else if (loader->load->kind == RECORDS) {
        MUST(kiln_field_define(txn, "n", KILN_INT, &loader->number));
        MUST(kiln_field_define(txn, "v", KILN_TEXT, &loader->text));
        MUST(kiln_container_define(txn, "t", &options.container));
        options.name = "t_n";
        options.parts = &(kiln_index_part){.field = loader->number};
        options.part_count = 1;
        MUST(kiln_index_define(txn, &options, &index));
    }
    if (loader->load->kind != KEYS) {
        MUST(kiln_container_find(txn, "t", &loader->container));
        MUST(kiln_container_feed(txn, loader->container, mode));
    }
    MUST(kiln_txn_commit(txn));
    MUST(kiln_record_new(&loader->record));
}

static void
row_write(const struct loader *loader, kiln_txn *txn, uint64_t row)
{
    const uint64_t scattered = row * UINT64_C(0x9e3779b97f4a7c15) >> 1;
    const kiln_slice value = {text + row % VALUE_BYTES_MAX, loader->load->value_bytes};
    const kiln_datum *result;

    if (loader->load->kind == KEYS) {
        const uint64_t key = __builtin_bswap64(loader->load->scatters ? scattered : row);

        MUST(kiln_put(txn, loader->coll, &key, sizeof(key), value.data, value.size, 0));
    } else if (loader->load->kind == RECORDS) {
        kiln_record_clear(loader->record);
        MUST(kiln_record_int(loader->record, loader->number, (int64_t)scattered));
        MUST(kiln_record_text(loader->record, loader->text, value.data, value.size));
        MUST(kiln_record_add(txn, loader->container, loader->record, NULL));
    } else {
        const kiln_datum values[] = {
            {.type = KILN_INT, .integer = (int64_t)scattered},
            {.type = KILN_TEXT, .size = (uint32_t)value.size, .data = value.data}};

        MUST(kiln_sql_start(loader->insert, values, 2));
        const kiln_status status = kiln_sql_step(loader->insert, &result);

        MUST(status == KILN_NOTFOUND ? KILN_OK : status);
    }
}

/* Rows a second.  The time includes a checkpoint at the end. */
static double
load_run(const struct load *load, uint32_t mode)
{
    kiln_db *db = database_open(KILN_CREATE, load->durability);
    kiln_feed_info info = KILN_FEED_INFO_INIT;
    struct loader loader = {.load = load};
    kiln_txn *txn = NULL;

    loader_begin(&loader, db, mode);
    const bool batches = load->rows_per_commit > 1;
    const double start = seconds_now();

    for (uint64_t row = 0; row < load->rows;) {
        if (load->kind != SQL || batches)
            MUST(load->kind == SQL ? kiln_sql_exec(loader.sql, "BEGIN")
                                   : kiln_txn_begin(db, KILN_WRITE, &txn));
        for (uint64_t i = 0; i < load->rows_per_commit; i++)
            row_write(&loader, txn, row++);
        if (load->kind != SQL || batches)
            MUST(load->kind == SQL ? kiln_sql_exec(loader.sql, "COMMIT") : kiln_txn_commit(txn));
    }
    MUST(kiln_checkpoint(db));
    const double seconds = seconds_now() - start;

    MUST(kiln_txn_begin(db, KILN_READ, &txn));
    MUST(kiln_feed_describe(txn, 0, 0, &info));
    MUST(info.changes == (mode == KILN_FEED_OFF ? 0 : load->rows) ? KILN_OK : KILN_CORRUPT);
    kiln_txn_abort(txn);
    kiln_record_free(loader.record);
    kiln_sql_finalize(loader.insert);
    kiln_sql_close(loader.sql);
    MUST(kiln_close(db));
    MUST(kiln_remove(path, NULL));
    return (double)load->rows / seconds;
}

static void
load_report(const struct load *load, const char *title, int rounds)
{
    double with = 0, without = 1;

    for (int round = 0; round < rounds; round++) {
        const double off = load_run(load, KILN_FEED_OFF), on = load_run(load, KILN_FEED_ON);

        if (round == 0 || on / off < with / without) {
            with = on;
            without = off;
        }
    }
    (void)printf("%-60s %9.0f /s  without a feed %9.0f /s  ratio %.2f\n", title, with, without,
                 with / without);
    (void)fflush(stdout);
}

/* ---- a reader in another process ------------------------------------------------------------- */

static int
seconds_compare(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Each value is the time at which its writer called kiln_txn_commit. */
static void
reader_run(const char *title, int wake, int ready)
{
    static double delays[SAMPLES];
    kiln_feed_options options = KILN_FEED_OPTIONS_INIT;
    const kiln_change *change;
    kiln_feed *feed;
    char byte;

    MUST(read(wake, &byte, 1) == 1 ? KILN_OK : KILN_IO);
    kiln_db *db = database_open(KILN_SHARED, KILN_OS);

    options.collections = (const char *[]){"t"};
    options.collection_count = 1;
    MUST(kiln_feed_open(db, &options, &feed));
    MUST(write(ready, "", 1) == 1 ? KILN_OK : KILN_IO);
    for (int i = 0; i < SAMPLES; i++) {
        MUST(kiln_feed_next(feed, 10000, &change));
        memcpy(&delays[i], change->value.data, sizeof(delays[i]));
        delays[i] = seconds_now() - delays[i];
    }
    qsort(delays, SAMPLES, sizeof(delays[0]), seconds_compare);
    (void)printf("%-60s median %.0f us  p99 %.0f us\n", title, delays[SAMPLES / 2] * 1e6,
                 delays[SAMPLES * 99 / 100] * 1e6);
    kiln_feed_close(feed);
    MUST(kiln_close(db));
    exit(0);
}

static void
delay_report(const char *title, kiln_durability durability)
{
    int wake[2], ready[2], status;
    kiln_coll coll;
    kiln_txn *txn;
    char byte;

    MUST(pipe(wake) == 0 && pipe(ready) == 0 ? KILN_OK : KILN_IO);
    const pid_t reader = fork();

    MUST(reader >= 0 ? KILN_OK : KILN_IO);
    if (reader == 0)
        reader_run(title, wake[0], ready[1]);
    (void)close(ready[1]);
    kiln_db *db = database_open(KILN_CREATE | KILN_SHARED, durability);

    MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
    MUST(kiln_coll_open(txn, "t", KILN_COLL_CREATE, &coll));
    MUST(kiln_coll_feed(txn, coll, KILN_FEED_ON));
    MUST(kiln_txn_commit(txn));
    MUST(write(wake[1], "", 1) == 1 && read(ready[0], &byte, 1) == 1 ? KILN_OK : KILN_IO);
    for (int i = 0; i < SAMPLES; i++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL); /* the reader sleeps */
        MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
        const double now = seconds_now();

        MUST(kiln_put(txn, coll, &i, sizeof(i), &now, sizeof(now), 0));
        MUST(kiln_txn_commit(txn));
    }
    MUST(waitpid(reader, &status, 0) == reader && status == 0 ? KILN_OK : KILN_IO);
    MUST(kiln_close(db));
    MUST(kiln_remove(path, NULL));
}

int
main(int argc, char **argv)
{
    static const char *const kinds[] = {"ascending keys", "random keys", "records", "SQL"};
    static const struct {
        const char *title;
        uint64_t rows[2], rows_per_commit;
        kiln_durability durability;
    } styles[] = {{"commits of 1000 rows", {500000, 80000}, 1000, KILN_FULL},
                  {"single commits", {1500, 1500}, 1, KILN_FULL},
                  {"single commits without a sync", {60000, 30000}, 1, KILN_OS}};
    const char *part = argc > 2 ? argv[2] : "";
    const int rounds = argc > 3 ? (int)strtol(argv[3], NULL, 10) : 3;
    char title[100];

    if (argc < 2 || rounds < 1) {
        (void)fprintf(stderr, "usage: feedbench DIRECTORY [PART OF A ROW'S TITLE [ROUNDS]]\n");
        return 2;
    }
    (void)snprintf(path, sizeof(path), "%s/feedbench.db", argv[1]);
    for (uint64_t i = 0, bits = 1; i < sizeof(text); i++) {
        bits = bits * UINT64_C(6364136223846793005) + 1;
        text[i] = (char)('a' + (bits >> 33) % 26);
    }
    for (size_t i = 0; i < sizeof(styles) / sizeof(styles[0]) * 8; i++) {
        const size_t style = i / 8, kind = i / 2 % 4, size = i % 2;
        const struct load load = {kind < 2    ? KEYS
                                  : kind == 2 ? RECORDS
                                              : SQL,
                                  kind == 1,
                                  size == 0 ? 100 : VALUE_BYTES_MAX,
                                  styles[style].rows[size],
                                  styles[style].rows_per_commit,
                                  styles[style].durability};

        (void)snprintf(title, sizeof(title), "%s, %zu bytes, %s:", kinds[kind], load.value_bytes,
                       styles[style].title);
        if (strstr(title, part) != NULL)
            load_report(&load, title, rounds);
    }
    for (int syncs = 0; syncs < 2; syncs++) {
        (void)snprintf(title, sizeof(title), "commit to a reader in another process, %s a sync:",
                       syncs ? "with" : "without");
        if (strstr(title, part) != NULL)
            delay_report(title, syncs ? KILN_FULL : KILN_OS);
    }
    return 0;
}
