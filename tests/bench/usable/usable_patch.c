/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_patch.c -- one field is changed in a record of 1 MiB.
 *
 *     usable_patch [--small] [--versions]
 *
 * The record is a number beside one large field, ten thousand occurrences of a field, or ten
 * thousand different fields.  Each change is a transaction, handed to the operating system.  A
 * patch takes turns with a get and an update of the whole record, and with a put of a page.
 * Pages are counted for the first change behind an open, with nothing of the record in the cache;
 * those that a cache with room reads around a missing one count if they are used.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln.h"

enum { RECORD_BYTES = 1 << 20, FIELDS = 10000, FIELD_BYTES = 100, PAGE = 4096, TURNS = 5 };
enum { RECORDS = 8 };
enum shape { ONE_LARGE, REPEATED, DIFFERENT, SHAPES };
enum way { PATCH, WHOLE, ONE_PAGE, WAYS };

static const char *const shape_names[] = {"a number beside 1 MiB", "one of 10,000 occurrences",
                                          "one of 10,000 fields"};
static const char *const way_names[] = {"patch", "get and update", "put of a page"};

static char bytes[RECORD_BYTES];
static kiln_db *db;
static kiln_coll pages;
static kiln_container containers[SHAPES];
static kiln_field number, fields[FIELDS];
static kiln_record *record;
static struct ftk_random chance;

static void
must(bool held, const char *words)
{
    if (held)
        return;
    fprintf(stderr, "usable_patch: %s\n", words);
    exit(1);
}

static void
kiln(kiln_status status)
{
    must(status == KILN_OK, kiln_error_last()->text);
}

static kiln_stat
stat_now(void)
{
    kiln_stat stat = {.size = sizeof(stat)};

    kiln(kiln_stat_get(db, &stat));
    return stat;
}

static void
database_open(void)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_NO_WARM | KILN_NO_COMPACT;
    options.durability = KILN_OS;
    kiln(kiln_open("kiln", &options, &db));
}

static void
fill(bool versions)
{
    char name[32];
    kiln_txn *txn;

    kiln(kiln_txn_begin(db, KILN_WRITE, &txn));
    kiln(kiln_coll_open(txn, "pages", KILN_COLL_CREATE, &pages));
    kiln(kiln_field_define(txn, "number", KILN_INT, &number));
    for (int i = 0; i < FIELDS; i++) {
        snprintf(name, sizeof(name), "field %d", i);
        kiln(kiln_field_define(txn, name, KILN_BYTES, &fields[i]));
    }
    for (int shape = 0; shape < SHAPES; shape++) {
        kiln(kiln_container_define(txn, shape_names[shape], &containers[shape]));
        if (versions)
            kiln(kiln_container_keep_versions(txn, containers[shape], 0));
        kiln_record_clear(record);
        kiln(kiln_record_int(record, number, 0));
        for (int i = 0; i < (shape == ONE_LARGE ? 1 : FIELDS); i++)
            kiln(kiln_record_bytes(record, fields[shape == DIFFERENT ? i : 0], bytes,
                                   shape == ONE_LARGE ? RECORD_BYTES : FIELD_BYTES + 3));
        for (int i = 0; i < RECORDS; i++)
            kiln(kiln_record_add(txn, containers[shape], record, NULL));
    }
    kiln(kiln_txn_commit(txn));
}

static void
change(enum shape shape, enum way way)
{
    uint64_t id = 1 + ftk_random_below(&chance, RECORDS);
    uint32_t which = (uint32_t)ftk_random_below(&chance, FIELDS);
    kiln_item value = {.type = KILN_BYTES, .data = {bytes, FIELD_BYTES + which % 7}};
    kiln_step step = {fields[shape == DIFFERENT ? which : 0], shape == REPEATED ? which : 0};
    kiln_edit edit = {KILN_EDIT_SET, 1, &step, &value, 1, NULL, {0, 0}};
    kiln_txn *txn;

    if (shape == ONE_LARGE) {
        step.field = number;
        value = (kiln_item){.type = KILN_INT, .integer = which};
    }
    kiln(kiln_txn_begin(db, KILN_WRITE, &txn));
    if (way == PATCH) {
        kiln(kiln_record_patch(txn, containers[shape], id, &edit, 1, NULL));
    } else if (way == WHOLE) {
        kiln(kiln_record_get(txn, containers[shape], id, record));
        kiln(kiln_record_edit(record, &edit, 1));
        kiln(kiln_record_update(txn, containers[shape], id, record));
    } else {
        kiln(kiln_put(txn, pages, &id, sizeof(id), bytes, PAGE - 64, KILN_PUT_REPLACE));
    }
    kiln(kiln_txn_commit(txn));
}

struct cost {
    double log_bytes, us;
    uint64_t dirtied, read;
};

static void
pages_count(enum shape shape, enum way way, struct cost *cost)
{
    kiln_stat before, after;
    kiln_txn *txn;
    uint64_t count;

    kiln(kiln_close(db));
    database_open();
    kiln(kiln_txn_begin(db, KILN_READ, &txn));
    kiln(kiln_container_count(txn, containers[shape], &count)); /* it reads the dictionary */
    kiln_txn_abort(txn);
    before = stat_now();
    change(shape, way);
    after = stat_now();
    cost->dirtied = (after.cache_dirty_bytes - before.cache_dirty_bytes) / PAGE;
    cost->read =
        after.cache_misses - before.cache_misses + after.cache_ahead_used - before.cache_ahead_used;
}

static void
records_warm(enum shape shape)
{
    kiln_txn *txn;

    kiln(kiln_txn_begin(db, KILN_READ, &txn));
    for (uint64_t id = 1; id <= RECORDS; id++)
        kiln(kiln_record_get(txn, containers[shape], id, record));
    kiln_txn_abort(txn);
}

/* The time is that of the best turn. */
static void
turn(enum shape shape, enum way way, int count, struct cost *cost)
{
    uint64_t log_before = stat_now().rfl_bytes, began = ftk_clock_ns();
    double us;

    for (int i = 0; i < count; i++)
        change(shape, way);
    us = (double)(ftk_clock_ns() - began) / 1e3 / count;
    cost->us = cost->us == 0 || us < cost->us ? us : cost->us;
    cost->log_bytes = (double)(stat_now().rfl_bytes - log_before) / count;
    kiln(kiln_checkpoint(db));
}

static void
measure(enum shape shape, int count)
{
    struct cost costs[WAYS] = {{0, 0, 0, 0}};

    for (enum way way = 0; way < WAYS; way++)
        pages_count(shape, way, &costs[way]);
    records_warm(shape);
    for (int t = 0; t < TURNS; t++)
        for (enum way way = 0; way < WAYS; way++)
            turn(shape, way, way == WHOLE ? count / 50 : count, &costs[way]);
    printf("%s\n", shape_names[shape]);
    for (enum way way = 0; way < WAYS; way++)
        printf("  %-15s %8.0f bytes of log, %3llu pages dirtied, %3llu read, %7.1f us\n",
               way_names[way], costs[way].log_bytes, (unsigned long long)costs[way].dirtied,
               (unsigned long long)costs[way].read, costs[way].us);
    printf("  a patch takes %.1f x the time of a page, 1/%.0f of the record's; asked: of a page\n",
           costs[PATCH].us / costs[ONE_PAGE].us, costs[WHOLE].us / costs[PATCH].us);
}

int
main(int argc, char **argv)
{
    const char *temporary = getenv("TMPDIR");
    char directory[] = "usable_patch.XXXXXX";
    bool small = false, versions = false;

    for (int i = 1; i < argc; i++) {
        small |= strcmp(argv[i], "--small") == 0;
        versions |= strcmp(argv[i], "--versions") == 0;
    }
    must(argc - 1 == small + versions, "usage: usable_patch [--small] [--versions]");
    must(chdir(temporary != NULL ? temporary : "/tmp") == 0 && mkdtemp(directory) != NULL &&
             chdir(directory) == 0,
         "no temporary directory");
    ftk_random_seed(&chance, 1);
    kiln(kiln_record_new(&record));
    database_open();
    fill(versions);
    for (enum shape shape = 0; shape < SHAPES; shape++)
        measure(shape, small ? 500 : 5000);
    kiln_record_free(record);
    kiln(kiln_close(db));
    kiln(kiln_remove("kiln", NULL));
    must(rmdir("kiln/rfl") == 0 && rmdir("kiln") == 0 && chdir("..") == 0 && rmdir(directory) == 0,
         "the temporary directory stays");
    return 0;
}
