/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_extension.c -- the entry point of the loadable extension, kiln_sqlite.so.
 *
 * It adds kiln_attach(path [, mode [, kind, secret]...]), which opens a database for reading.  All
 * connections of a process to one directory share a kiln_db, and with it the cached pages.  They see
 * the commits of the writers through KILN_SHARED.
 */
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef KILN_SQL_EXTENSION
#define KILN_SQL_EXTENSION
#endif
#include "sql/api/sql_connection.h"

SQLITE_EXTENSION_INIT1

enum { SECRETS_MAX = 8, ATTACH_ARGUMENTS_MAX = 2 + 2 * SECRETS_MAX };

struct shared {
    struct shared *next;
    kiln_db *db;
    pid_t process; /* the child of a fork cannot use its parent's databases */
    dev_t device;
    ino_t inode;
    uint32_t flags; /* of its open */
    uint32_t references;
};

static pthread_mutex_t shared_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct shared *shared_list;

static void
shared_release(kiln_db *db)
{
    pthread_mutex_lock(&shared_mutex);
    struct shared **link = &shared_list;
    while ((*link)->db != db)
        link = &(*link)->next;
    struct shared *shared = *link;
    if (--shared->references == 0) {
        *link = shared->next;
        (void)kiln_close(db); /* after an error the log still has every commit */
        free(shared);
    }
    pthread_mutex_unlock(&shared_mutex);
}

/* A secondary shares nothing: it follows the owner's checkpoints. */
static kiln_status
database_open(const char *path, uint32_t flags, const kiln_secret *secret, kiln_db **db_out)
{
    kiln_options options = {.size = sizeof(options), .flags = flags, .secret = secret};

    if ((flags & KILN_SECONDARY) == 0)
        options.flags |= KILN_SHARED;
    return kiln_open(path, &options, db_out);
}

/* A connection needs the right secret even if another one has the database open. */
static kiln_status
secret_check(const char *path, const kiln_secret *secret)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_SECONDARY, .secret = secret};
    kiln_db *db;
    kiln_status rc = kiln_open(path, &options, &db);

    if (rc == KILN_OK)
        rc = kiln_close(db);
    return rc == KILN_OK ? rc : sql_open_fail(rc, kiln_error_last()->text);
}

static bool
shared_serves(const struct shared *shared, const struct stat *dir, uint32_t flags)
{
    return shared->process == getpid() && shared->device == dir->st_dev &&
           shared->inode == dir->st_ino && shared->flags == flags;
}

/* The caller holds shared_mutex. */
static kiln_status
shared_open(const char *path, uint32_t flags, const kiln_secret *secret, kiln_db **db_out)
{
    struct stat found = {0};
    struct shared *shared = stat(path, &found) == 0 ? shared_list : NULL;

    while (shared != NULL && !shared_serves(shared, &found, flags))
        shared = shared->next;
    if (shared == NULL) {
        shared = calloc(1, sizeof(*shared));
        if (shared == NULL)
            return sql_open_fail(KILN_NOMEM, "out of memory");
        kiln_status rc = database_open(path, flags, secret, &shared->db);
        if (rc != KILN_OK) {
            free(shared);
            return sql_open_fail(rc, kiln_error_last()->text);
        }
        (void)stat(path, &found);
        *shared = (struct shared){shared_list,  shared->db, getpid(), found.st_dev,
                                  found.st_ino, flags,      0};
        shared_list = shared;
    } else if (secret != NULL || kiln_db_is_encrypted(shared->db)) {
        kiln_status rc = secret_check(path, secret);
        if (rc != KILN_OK)
            return rc;
    }
    shared->references++;
    *db_out = shared->db;
    return KILN_OK;
}

static bool
has_database(sqlite3 *sqlite)
{
    sqlite3_stmt *statement = NULL;
    const int code = sqlite3_prepare_v2(sqlite, "SELECT 1 FROM kiln_schema", -1, &statement, NULL);

    sqlite3_finalize(statement);
    return code == SQLITE_OK;
}

/* It borrows the value.  A message must not have either argument, because they may be swapped. */
static kiln_status
secret_read(sqlite3_value *kind_value, sqlite3_value *value, kiln_secret *secret_out)
{
    const char *kind = (const char *)sqlite3_value_text(kind_value);
    bool is_key = sqlite3_stricmp(kind, "key") == 0;

    kiln_secret_init(secret_out);
    if (is_key && (sqlite3_value_type(value) != SQLITE_BLOB ||
                   sqlite3_value_bytes(value) != KILN_SECRET_KEY_BYTES))
        return sql_open_fail(KILN_INVALID, "a key must be a blob of 32 bytes");
    if (is_key) {
        secret_out->callback = kiln_secret_key_copy;
        secret_out->context = (void *)(uintptr_t)sqlite3_value_blob(value);
        return secret_out->context != NULL ? KILN_OK : sql_open_fail(KILN_NOMEM, "out of memory");
    }
    const char *text = (const char *)sqlite3_value_text(value);
    if (sqlite3_stricmp(kind, "key_file") == 0)
        secret_out->key_file = text;
    else if (sqlite3_stricmp(kind, "passphrase") == 0)
        secret_out->passphrase = text;
    else
        return sql_open_fail(KILN_INVALID,
                             "a secret begins with 'key_file', 'key' or 'passphrase'");
    if (text == NULL || strlen(text) != (size_t)sqlite3_value_bytes(value))
        return sql_open_fail(KILN_INVALID, "a secret must not be NULL, or contain a zero byte");
    return KILN_OK;
}

static void
secret_change_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_error(
        context, "cannot change the secret: the extension only reads; use kiln key change", -1);
}

/* SQLite's modes for writing are accepted too, so that a write gets the message with the remedy. */
static bool
mode_parse(const char *mode, uint32_t *flags_out)
{
    const bool is_stale = strcmp(mode, "stale") == 0;

    *flags_out = KILN_OPEN_READONLY | (is_stale ? KILN_SECONDARY : 0);
    return is_stale || strcmp(mode, "ro") == 0 || strcmp(mode, "rw") == 0 ||
           strcmp(mode, "rwc") == 0;
}

static kiln_status
attach(sqlite3 *sqlite, const char *path, const char *mode, const kiln_secret *secret,
       kiln_sql **sql_out)
{
    uint32_t flags;
    kiln_db *db = NULL;

    if (path == NULL || mode == NULL || !mode_parse(mode, &flags))
        return sql_open_fail(KILN_INVALID,
                             "kiln_attach takes a path, and the mode 'ro' or 'stale'");
    if (has_database(sqlite))
        return sql_open_fail(KILN_STATE, "the connection already has a kiln database");
    pthread_mutex_lock(&shared_mutex);
    kiln_status rc = shared_open(path, flags, secret, &db);
    pthread_mutex_unlock(&shared_mutex);
    if (rc != KILN_OK)
        return rc;
    rc = sql_connect(sqlite, false, db, NULL, sql_out);
    if (*sql_out != NULL)
        (*sql_out)->db_release = shared_release;
    else
        shared_release(db);
    if (rc == KILN_OK && sql_function_register(*sql_out, "kiln_secret_change", 2, SQLITE_DIRECTONLY,
                                               secret_change_function) != KILN_OK)
        rc = sql_open_fail(KILN_NOMEM, "out of memory");
    return rc;
}

static void
attach_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const char *mode = argc > 1 ? (const char *)sqlite3_value_text(argv[1]) : "ro";
    kiln_secret secrets[SECRETS_MAX];
    kiln_sql *sql = NULL;
    kiln_status rc = KILN_OK;

    for (int i = 0; 3 + 2 * i < argc && rc == KILN_OK; i++) {
        rc = secret_read(argv[2 + 2 * i], argv[3 + 2 * i], &secrets[i]);
        if (i > 0)
            secrets[i - 1].fallback = &secrets[i];
    }
    if (rc == KILN_OK)
        rc = attach(sqlite3_context_db_handle(context), (const char *)sqlite3_value_text(argv[0]),
                    mode, argc > 2 ? secrets : NULL, &sql);
    if (rc == KILN_OK && sql != NULL)
        sqlite3_result_int64(context, (int64_t)sql->table_count);
    else
        sqlite3_result_error(context, sql_open_message(), -1);
}

KILN_API int sqlite3_extension_init(sqlite3 *sqlite, char **error_out,
                                    const sqlite3_api_routines *routines);

int
sqlite3_extension_init(sqlite3 *sqlite, char **error_out, const sqlite3_api_routines *routines)
{
    int code = SQLITE_OK;

    (void)error_out;
    SQLITE_EXTENSION_INIT2(routines)
    for (int argc = 1; argc <= ATTACH_ARGUMENTS_MAX && code == SQLITE_OK; argc += argc > 1 ? 2 : 1)
        code = sqlite3_create_function(sqlite, "kiln_attach", argc, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                       NULL, attach_function, NULL, NULL);
    return code;
}
