/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench_sqlcipher.c -- SQLCipher.  README.md explains the settings. */
#include <limits.h>
#include <sqlcipher/sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/bench/harness/bench_sqlite.h"
#include "tests/bench/storage/storagebench.h"

#define RAW_KEY "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a"

static void
run(const struct lite_store *store, const char *sql)
{
    lite_execute(store->connection, sql);
}

/* Plain SQLite would ignore the key, so this also proves that the right library is linked. */
const char *
sqlcipher_version(void)
{
    static char version[32];
    sqlite3 *connection = lite_open(":memory:", 0, "");
    sqlite3_stmt *query = lite_prepare(connection, "PRAGMA cipher_version");

    if (!lite_step(query))
        die("the SQLite library is not SQLCipher");
    (void)snprintf(version, sizeof(version), "%s", (const char *)sqlite3_column_text(query, 0));
    sqlite3_finalize(query);
    lite_close(connection);
    return version;
}

static void *
store_open(const struct opening *opening)
{
    struct lite_store *store = must_allocate(NULL, sizeof(*store));
    char path[PATH_MAX], settings[512];

    (void)snprintf(path, sizeof(path), "%s/data.db", opening->dir);
    (void)snprintf(settings, sizeof(settings),
                   "PRAGMA key = \"x'" RAW_KEY "'\"; PRAGMA cipher_page_size = 4096;"
                   "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL;"
                   "PRAGMA synchronous = %s; PRAGMA cache_size = -%llu;"
                   "PRAGMA wal_autocheckpoint = 65536;" LITE_STORE_SCHEMA,
                   opening->durable ? "FULL" : "NORMAL",
                   (unsigned long long)opening->cache_bytes >> 10);
    *store = lite_store_open(path, SQLITE_OPEN_NOMUTEX, settings);
    return store;
}

static void
store_commit(void *context, const struct pair *pairs, size_t count)
{
    run(context, "BEGIN");
    for (const struct pair *pair = pairs; pair < pairs + count; pair++)
        lite_store_put(context, pair->key, pair->key_size, pair->value, pair->value_size);
    run(context, "COMMIT");
}

static void
store_finish(void *context)
{
    run(context, "PRAGMA wal_checkpoint(TRUNCATE)");
}

static void
store_compact(void *context)
{
    run(context, "VACUUM; PRAGMA wal_checkpoint(TRUNCATE)");
}

static void
store_reading(void *context, bool begins)
{
    run(context, begins ? "BEGIN" : "COMMIT");
}

static uint64_t
store_get(void *context, const char *key, size_t key_size)
{
    sqlite3_stmt *row = lite_store_get(context, key, key_size);
    const void *value = sqlite3_column_blob(row, 0);
    uint64_t hash = value_hash(value, (size_t)sqlite3_column_bytes(row, 0));

    sqlite3_reset(row);
    return hash;
}

static void
store_close(void *context)
{
    lite_store_close(context);
    free(context);
}

const struct engine engine_sqlcipher = {".db",         store_open,    store_commit, store_finish,
                                        store_compact, store_reading, store_get,    store_close};
