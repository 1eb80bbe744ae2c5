/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/client/visitbench.c -- the CPU time of a *visit*: open, read or write one key, close.
 *
 *     visitbench kiln|sqlite3 PATH VISITS [write] [shared] [unmonitored]
 *
 * The path ":memory:" gives each visit a new database in memory.  Otherwise both engines have their
 * default options.  It prints the microseconds of a visit, for tests/bench/python/startbench.py.
 */
#include <kiln.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static const char *path;
static uint32_t flags = KILN_CREATE;

static void
require(bool holds, const char *problem)
{
    if (holds)
        return;
    fprintf(stderr, "visitbench: %s\n", problem);
    exit(1);
}

static void
check(kiln_status status)
{
    require(status == KILN_OK, kiln_error_last()->text);
}

static void
kiln_visit(bool writes, long number)
{
    const kiln_options options = {.size = sizeof(options), .flags = flags};
    kiln_db *db;
    kiln_txn *txn;
    kiln_coll coll;
    kiln_slice value;

    check(kiln_open(path, &options, &db));
    check(kiln_txn_begin(db, writes ? KILN_WRITE : KILN_READ, &txn));
    check(kiln_coll_open(txn, "c", writes ? KILN_COLL_CREATE : 0, &coll));
    if (writes)
        check(kiln_put(txn, coll, "k", 1, &number, sizeof(number), KILN_PUT_REPLACE));
    else
        check(kiln_get(txn, coll, "k", 1, &value));
    check(kiln_txn_commit(txn));
    check(kiln_close(db));
}

static void
sqlite_visit(bool writes, long number)
{
    char text[128] = "SELECT v FROM c WHERE k = 'k'";
    sqlite3 *db;

    if (writes)
        snprintf(text, sizeof(text),
                 "CREATE TABLE IF NOT EXISTS c(k PRIMARY KEY, v) WITHOUT ROWID;"
                 "REPLACE INTO c VALUES ('k', %ld)",
                 number);
    require(sqlite3_open(path, &db) == SQLITE_OK, "SQLite cannot open the file");
    require(sqlite3_exec(db, text, NULL, NULL, NULL) == SQLITE_OK, "a statement has failed");
    require(sqlite3_close(db) == SQLITE_OK, "SQLite cannot close the file");
}

static double
cpu_microseconds(void)
{
    struct timespec now;

    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

int
main(int argc, char **argv)
{
    const long visits = argc >= 4 ? strtol(argv[3], NULL, 10) : 0;
    bool writes = false;

    require(visits > 0, "expected kiln or sqlite3, a path, and the number of visits");
    void (*visit)(bool, long) = strcmp(argv[1], "kiln") == 0 ? kiln_visit : sqlite_visit;

    path = argv[2];
    if (strcmp(path, ":memory:") == 0)
        flags |= KILN_MEMORY;
    for (int i = 4; i < argc; i++) {
        if (strcmp(argv[i], "write") == 0)
            writes = true;
        else if (strcmp(argv[i], "shared") == 0)
            flags |= KILN_SHARED;
        else if (strcmp(argv[i], "unmonitored") == 0)
            flags |= KILN_NO_MONITOR;
        else
            require(false, "expected write, shared or unmonitored");
    }
    visit(true, -1);
    const double start = cpu_microseconds();

    for (long number = 0; number < visits; number++)
        visit(writes, number);
    printf("%.1f\n", (cpu_microseconds() - start) / (double)visits);
    return 0;
}
