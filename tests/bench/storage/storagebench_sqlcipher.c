/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/storage/storagebench_sqlcipher.c -- SQLCipher.  README.md explains the settings. */
#include <limits.h>
#include <sqlcipher/sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/bench/storage/storagebench.h"

#define RAW_KEY "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a"

struct store {
    sqlite3 *db;
    sqlite3_stmt *put, *get;
};

static void
must(const struct store *store, int code, int wanted)
{
    if (code != wanted)
        die("SQLCipher: %s (%d)", sqlite3_errmsg(store->db), code);
}

static void
run(const struct store *store, const char *sql)
{
    must(store, sqlite3_exec(store->db, sql, NULL, NULL, NULL), SQLITE_OK);
}

/* Plain SQLite would ignore the key, so this also proves that the right library is linked. */
const char *
sqlcipher_version(void)
{
    static char version[32];
    struct store store;
    sqlite3_stmt *query;

    if (sqlite3_open(":memory:", &store.db) != SQLITE_OK)
        die("SQLCipher: out of memory");
    must(&store, sqlite3_prepare_v2(store.db, "PRAGMA cipher_version", -1, &query, NULL),
         SQLITE_OK);
    if (sqlite3_step(query) != SQLITE_ROW)
        die("the SQLite library is not SQLCipher");
    (void)snprintf(version, sizeof(version), "%s", (const char *)sqlite3_column_text(query, 0));
    sqlite3_finalize(query);
    sqlite3_close(store.db);
    return version;
}

static void *
store_open(const struct opening *opening)
{
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
    struct store *store = must_allocate(NULL, sizeof(*store));
    char text[PATH_MAX];

    (void)snprintf(text, sizeof(text), "%s/data.db", opening->dir);
    if (sqlite3_open_v2(text, &store->db, flags, NULL) != SQLITE_OK)
        die("SQLCipher: cannot open %s", text);
    run(store, "PRAGMA key = \"x'" RAW_KEY "'\"; PRAGMA cipher_page_size = 4096");
    (void)snprintf(text, sizeof(text),
                   "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL;"
                   "PRAGMA synchronous = %s; PRAGMA cache_size = -%llu;"
                   "PRAGMA wal_autocheckpoint = 65536",
                   opening->durable ? "FULL" : "NORMAL",
                   (unsigned long long)opening->cache_bytes >> 10);
    run(store, text);
    run(store, "CREATE TABLE IF NOT EXISTS data (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID");
    must(store,
         sqlite3_prepare_v2(store->db, "REPLACE INTO data VALUES (?, ?)", -1, &store->put, NULL),
         SQLITE_OK);
    must(store,
         sqlite3_prepare_v2(store->db, "SELECT v FROM data WHERE k = ?", -1, &store->get, NULL),
         SQLITE_OK);
    return store;
}

static void
store_commit(void *context, const struct pair *pairs, size_t count)
{
    const struct store *store = context;

    run(store, "BEGIN");
    for (const struct pair *pair = pairs; pair < pairs + count; pair++) {
        sqlite3_bind_blob(store->put, 1, pair->key, (int)pair->key_size, SQLITE_STATIC);
        sqlite3_bind_blob(store->put, 2, pair->value, (int)pair->value_size, SQLITE_STATIC);
        must(store, sqlite3_step(store->put), SQLITE_DONE);
        sqlite3_reset(store->put);
    }
    run(store, "COMMIT");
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
    const struct store *store = context;
    const void *value;
    uint64_t hash;

    sqlite3_bind_blob(store->get, 1, key, (int)key_size, SQLITE_STATIC);
    must(store, sqlite3_step(store->get), SQLITE_ROW);
    value = sqlite3_column_blob(store->get, 0);
    hash = value_hash(value, (size_t)sqlite3_column_bytes(store->get, 0));
    sqlite3_reset(store->get);
    return hash;
}

static void
store_close(void *context)
{
    struct store *store = context;

    sqlite3_finalize(store->put);
    sqlite3_finalize(store->get);
    must(store, sqlite3_close(store->db), SQLITE_OK);
    free(store);
}

const struct engine engine_sqlcipher = {".db",         store_open,    store_commit, store_finish,
                                        store_compact, store_reading, store_get,    store_close};
