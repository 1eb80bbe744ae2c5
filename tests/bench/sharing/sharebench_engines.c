/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/sharing/sharebench_engines.c -- kiln, SQLite and LMDB, with the settings of peers. */
#include <lmdb.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/bench/harness/bench_sqlite.h"
#include "tests/bench/sharing/sharebench.h"

void
bench_check(int status, const char *call)
{
    if (status == 0)
        return;
    (void)fprintf(stderr, "sharebench: %s returned %d (kiln's last error: %s)\n", call, status,
                  kiln_error_last()->text);
    _exit(1);
}

/* ---- kiln ---- */

uint32_t bench_flags = KILN_SHARED;
kiln_db *bench_db;
kiln_coll bench_coll;
static kiln_txn *kiln_writer;

static void
open_kiln(const char *path, bool durable)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | bench_flags;
    options.durability = durable ? KILN_FULL : KILN_OS;
    options.cache_bytes = CACHE_BYTES;
    MUST(kiln_open(path, &options, &bench_db));
}

static void
begin_kiln(void)
{
    MUST(kiln_txn_begin(bench_db, KILN_WRITE, &kiln_writer));
    if (bench_coll == 0)
        MUST(kiln_coll_open(kiln_writer, "t", KILN_COLL_CREATE, &bench_coll));
}

static void
get_kiln(const uint8_t *key)
{
    kiln_slice value;

    MUST(kiln_get(kiln_writer, bench_coll, key, KEY_BYTES, &value));
}

static void
put_kiln(const uint8_t *key, const uint8_t *value)
{
    MUST(kiln_put(kiln_writer, bench_coll, key, KEY_BYTES, value, VALUE_BYTES, 0));
}

static void
commit_kiln(void)
{
    MUST(kiln_txn_commit(kiln_writer));
}

static void
close_kiln(void)
{
    MUST(kiln_close(bench_db));
}

const struct engine engine_kiln = {"kiln",   open_kiln,   begin_kiln, get_kiln,
                                   put_kiln, commit_kiln, close_kiln};

/* ---- SQLite ---- */

static struct lite_store store;
static sqlite3_stmt *sql_begin, *sql_commit;

static void
open_sqlite(const char *path, bool durable)
{
#define SETTINGS                                                                                   \
    "PRAGMA busy_timeout=60000; PRAGMA journal_mode=WAL; PRAGMA cache_size=-65536;"                \
    "PRAGMA mmap_size=2147483648;" LITE_STORE_SCHEMA "PRAGMA synchronous="
    store = lite_store_open(path, 0, durable ? SETTINGS "FULL" : SETTINGS "OFF");
    sql_begin = lite_prepare(store.connection, "BEGIN IMMEDIATE");
    sql_commit = lite_prepare(store.connection, "COMMIT");
}

static void
begin_sqlite(void)
{
    lite_run(sql_begin);
}

static void
get_sqlite(const uint8_t *key)
{
    MUST(sqlite3_reset(lite_store_get(&store, key, KEY_BYTES)));
}

static void
put_sqlite(const uint8_t *key, const uint8_t *value)
{
    lite_store_put(&store, key, KEY_BYTES, value, VALUE_BYTES);
}

static void
commit_sqlite(void)
{
    lite_run(sql_commit);
}

static void
close_sqlite(void)
{
    MUST(sqlite3_finalize(sql_begin) | sqlite3_finalize(sql_commit));
    lite_store_close(&store);
}

const struct engine engine_sqlite = {"SQLite",   open_sqlite,   begin_sqlite, get_sqlite,
                                     put_sqlite, commit_sqlite, close_sqlite};

/* ---- LMDB ---- */

static MDB_env *lmdb;
static MDB_txn *lmdb_writer;
static MDB_dbi lmdb_table;

static void
open_lmdb(const char *path, bool durable)
{
    (void)mkdir(path, 0777);
    MUST(mdb_env_create(&lmdb));
    MUST(mdb_env_set_mapsize(lmdb, (size_t)1 << 30));
    MUST(mdb_env_open(lmdb, path, durable ? 0 : MDB_NOSYNC | MDB_WRITEMAP, 0666));
}

static void
begin_lmdb(void)
{
    MUST(mdb_txn_begin(lmdb, NULL, 0, &lmdb_writer));
    MUST(mdb_dbi_open(lmdb_writer, NULL, 0, &lmdb_table));
}

static void
get_lmdb(const uint8_t *key)
{
    MDB_val k = {KEY_BYTES, (void *)(uintptr_t)key}, v;

    MUST(mdb_get(lmdb_writer, lmdb_table, &k, &v));
}

static void
put_lmdb(const uint8_t *key, const uint8_t *value)
{
    MDB_val k = {KEY_BYTES, (void *)(uintptr_t)key}, v = {VALUE_BYTES, (void *)(uintptr_t)value};

    MUST(mdb_put(lmdb_writer, lmdb_table, &k, &v, 0));
}

static void
commit_lmdb(void)
{
    MUST(mdb_txn_commit(lmdb_writer));
}

static void
close_lmdb(void)
{
    MUST(mdb_env_sync(lmdb, 1)); /* or its write-back would slow the next engine */
    mdb_env_close(lmdb);
}

const struct engine engine_lmdb = {"LMDB",   open_lmdb,   begin_lmdb, get_lmdb,
                                   put_lmdb, commit_lmdb, close_lmdb};
