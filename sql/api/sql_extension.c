/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_extension.c -- the entry point of the loadable extension, kiln_sqlite.so.
 *
 * It adds kiln_attach(path [, mode [, kind, secret]...]).  All connections of a process to one
 * directory share a kiln_db, and with it the cached pages.  Other processes join through
 * KILN_SHARED.
 */
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef KILN_SQL_EXTENSION
#define KILN_SQL_EXTENSION
#endif
#include "sql/sql_internal.h"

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
    if (shared->process != getpid() || shared->device != dir->st_dev ||
        shared->inode != dir->st_ino)
        return false;
    if ((shared->flags & KILN_SECONDARY) != (flags & KILN_SECONDARY))
        return false;
    return (shared->flags & KILN_OPEN_READONLY) == 0 || (flags & KILN_OPEN_READONLY) != 0;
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

/* The first column of a statement's first row; -1 if it cannot be compiled. */
static int
integer_ask(sqlite3 *sqlite, const char *text)
{
    sqlite3_stmt *statement = NULL;
    int value = -1;

    if (sqlite3_prepare_v2(sqlite, text, -1, &statement, NULL) == SQLITE_OK)
        value = sqlite3_step(statement) == SQLITE_ROW ? sqlite3_column_int(statement, 0) : 0;
    sqlite3_finalize(statement);
    return value;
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
    kiln_sql *sql = sqlite3_user_data(context);
    kiln_secret secret;
    kiln_status rc = secret_read(argv[0], argv[1], &secret);

    (void)argc;
    if (rc != KILN_OK)
        SQL_TRY(sql_fail(sql, rc, "%s", sql_open_message()));
    if ((sql->options.flags & KILN_SQL_READONLY) != 0)
        SQL_TRY(sql_fail(sql, KILN_READONLY, "the database is attached read-only"));
    if (sql->txn != NULL || !sqlite3_get_autocommit(sql->sqlite))
        SQL_TRY(sql_fail(sql, KILN_STATE, "the secret cannot be changed inside a transaction"));
    rc = sql_kiln(sql, kiln_secret_change(sql->db, &secret));
out:
    sql_function_end(context, sql, rc);
}

static bool
mode_parse(const char *mode, uint32_t *flags_out)
{
    *flags_out = 0;
    if (strcmp(mode, "rwc") == 0)
        *flags_out = KILN_CREATE;
    else if (strcmp(mode, "ro") == 0)
        *flags_out = KILN_OPEN_READONLY;
    else if (strcmp(mode, "stale") == 0)
        *flags_out = KILN_OPEN_READONLY | KILN_SECONDARY;
    return *flags_out != 0 || strcmp(mode, "rw") == 0;
}

static kiln_status
attach(sqlite3 *sqlite, const char *path, const char *mode, const kiln_secret *secret,
       kiln_sql **sql_out)
{
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    int wait_ms = integer_ask(sqlite, "PRAGMA busy_timeout");
    uint32_t flags;
    kiln_db *db = NULL;

    if (path == NULL || mode == NULL || !mode_parse(mode, &flags))
        return sql_open_fail(KILN_INVALID,
                             "kiln_attach takes a path, and 'rwc', 'rw', 'ro' or 'stale'");
    if (integer_ask(sqlite, "SELECT 1 FROM kiln_schema WHERE 0") >= 0)
        return sql_open_fail(KILN_STATE, "the connection already has a kiln database");
    options.flags = KILN_SQL_SQLITE_TYPES | (flags & KILN_OPEN_READONLY ? KILN_SQL_READONLY : 0);
    options.wait_ms = wait_ms > 0 ? (uint32_t)wait_ms : 0;
    pthread_mutex_lock(&shared_mutex);
    kiln_status rc = shared_open(path, flags, secret, &db);
    pthread_mutex_unlock(&shared_mutex);
    if (rc != KILN_OK)
        return rc;
    rc = sql_connect(sqlite, false, db, &options, sql_out);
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
    const char *mode = argc > 1 ? (const char *)sqlite3_value_text(argv[1]) : "rwc";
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
