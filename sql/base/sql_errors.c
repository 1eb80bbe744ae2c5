/* SPDX-License-Identifier: Apache-2.0 */
/* sql/base/sql_errors.c -- converts errors between kiln and SQLite; allocation. */
#include <stdarg.h>
#include <stdio.h>

#include "sql/base/sql_errors.h"

void
sql_message(kiln_sql *sql, const char *format, ...)
{
    char text[SQL_MESSAGE_BYTES]; /* an argument may be the previous message */
    va_list arguments;

    va_start(arguments, format);
    int size = vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (size >= (int)sizeof(text)) { /* do not end inside a character */
        size = (int)sizeof(text) - 1;
        while (size > 0 && (text[size - 1] & 0xc0) == 0x80)
            size--;
        text[size > 0 ? size - 1 : 0] = '\0';
    }
    memcpy(sql->message, text, strlen(text) + 1);
    sql->reported = false;
    sql->code = sql->action = 0;
}

void
sql_check_failed(kiln_sql *sql, const char *condition, const char *file, int line)
{
    (void)fprintf(stderr, "kiln: bug: %s:%d: check failed: %s\n", file, line, condition);
    if (sql != NULL)
        (void)sql_fail(sql, KILN_INTERNAL, "internal error at %s:%d; please report this bug", file,
                       line);
}

kiln_status
sql_status_of_violation(int code)
{
    return code == SQLITE_CONSTRAINT_UNIQUE || code == SQLITE_CONSTRAINT_PRIMARYKEY ||
                   code == SQLITE_CONSTRAINT_ROWID
               ? KILN_EXISTS
               : KILN_CONSTRAINT;
}

/* SQLite reports its limits on a statement as plain SQLITE_ERROR, with no extended code or
 * callback.  So this is the one place where the text of an error selects a status. */
static bool
is_about_limit(const char *message)
{
    static const char *const beginnings[] = {
        "too many ", "Expression tree is too large",    "parser stack overflow", "Recursion limit",
        "at most ",  "LIKE or GLOB pattern too complex"};

    for (size_t i = 0; i < sizeof(beginnings) / sizeof(*beginnings); i++)
        if (strncmp(message, beginnings[i], strlen(beginnings[i])) == 0)
            return true;
    return false;
}

static kiln_status
status_of_code(int code, const char *message)
{
    switch (code & 0xff) {
    case SQLITE_NOMEM: return KILN_NOMEM;
    case SQLITE_CONSTRAINT:
    case SQLITE_MISMATCH: return KILN_CONSTRAINT;
    case SQLITE_TOOBIG: return KILN_TOOBIG;
    case SQLITE_READONLY: return KILN_READONLY;
    case SQLITE_INTERRUPT: return KILN_CANCELED;
    case SQLITE_FULL: return KILN_NOSPACE;
    case SQLITE_IOERR:
    case SQLITE_CANTOPEN: return KILN_IO;
    case SQLITE_BUSY:
    case SQLITE_LOCKED: return KILN_STATE;
    default: return is_about_limit(message) ? KILN_TOOBIG : KILN_INVALID;
    }
}

kiln_status
sql_sqlite(kiln_sql *sql, sqlite3 *sqlite, int code)
{
    if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE)
        return KILN_OK;
    const char *message =
        sqlite3_errcode(sqlite) == SQLITE_OK ? sqlite3_errstr(code) : sqlite3_errmsg(sqlite);
    /* An error of a callback keeps its status. */
    bool stopped = sql->status == KILN_CANCELED || sql->status == KILN_TIMEOUT;
    bool reported = sql->reported && sqlite == sql->sqlite;
    sql->reported = false;
    if (sql->status != KILN_OK && (reported || (code == SQLITE_INTERRUPT && stopped)))
        return sql->status;
    if ((code & 0xff) == SQLITE_FULL)
        return sql_fail(sql, KILN_NOSPACE, "%s: the statement's temporary files do not fit",
                        message);
    (void)sql_fail(sql, status_of_code(code, message), "%s", message);
    sql->code = code;
    return sql->status;
}

int
sql_ask(kiln_sql *sql, const char *text)
{
    sqlite3_stmt *statement = NULL;
    bool internal = sql->internal;
    int value = -1;

    sql->internal = true;
    if (text != NULL && sqlite3_prepare_v2(sql->sqlite, text, -1, &statement, NULL) == SQLITE_OK)
        value = sqlite3_step(statement) == SQLITE_ROW ? sqlite3_column_int(statement, 0) : 0;
    sqlite3_finalize(statement);
    sql->internal = internal;
    return value;
}

kiln_status
sql_run(kiln_sql *sql, sqlite3 *sqlite, const char *text)
{
    return sql_sqlite(sql, sqlite, sqlite3_exec(sqlite, text, NULL, NULL, NULL));
}

kiln_status
sql_run_owned(kiln_sql *sql, sqlite3 *sqlite, char *text)
{
    kiln_status rc = text != NULL ? sql_run(sql, sqlite, text) : sql_no_memory(sql);

    sqlite3_free(text);
    return rc;
}

/* Never SQLITE_NOMEM, SQLITE_FULL or SQLITE_IOERR: with these SQLite rolls back the whole
 * transaction, whereas a failed call of kiln has changed nothing. */
int
sql_code(kiln_status status)
{
    switch (status) {
    case KILN_OK: return SQLITE_OK;
    case KILN_EXISTS: return SQLITE_CONSTRAINT_UNIQUE;
    case KILN_CONSTRAINT: return SQLITE_CONSTRAINT;
    case KILN_READONLY: return SQLITE_READONLY;
    case KILN_TOOBIG: return SQLITE_TOOBIG;
    case KILN_CORRUPT: return SQLITE_CORRUPT_VTAB;
    case KILN_CONFLICT: return SQLITE_BUSY_SNAPSHOT;
    default: return SQLITE_ERROR;
    }
}

void *
sql_alloc(size_t size)
{
    void *memory = sqlite3_malloc64(size > 0 ? size : 1);

    return memory != NULL ? memset(memory, 0, size) : NULL;
}

kiln_status
sql_grow(kiln_sql *sql, void *array_inout, size_t element_size, uint32_t count,
         uint32_t *capacity_inout)
{
    uint64_t capacity = 2 * (uint64_t)count + 8;
    void *array;

    if (count < *capacity_inout)
        return KILN_OK;
    memcpy(&array, array_inout, sizeof(array));
    array = capacity <= UINT32_MAX ? sqlite3_realloc64(array, capacity * element_size) : NULL;
    if (array == NULL)
        return sql != NULL ? sql_no_memory(sql) : KILN_NOMEM;
    memcpy(array_inout, &array, sizeof(array));
    *capacity_inout = (uint32_t)capacity;
    return KILN_OK;
}

kiln_status
sql_copy(kiln_sql *sql, const char *text, char **copy_out)
{
    size_t size = text != NULL ? strlen(text) + 1 : 0;
    char *copy = text != NULL ? sqlite3_malloc64(size) : NULL;

    *copy_out = copy != NULL ? memcpy(copy, text, size) : NULL;
    return copy != NULL ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_text_finish(kiln_sql *sql, sqlite3_str *text, kiln_status rc, char **text_out)
{
    bool failed = sqlite3_str_errcode(text) != SQLITE_OK;

    *text_out = sqlite3_str_finish(text);
    if (rc == KILN_TOOBIG)
        return sql_fail(sql, rc, "too many SQL variables");
    return rc == KILN_NOMEM || (rc == KILN_OK && failed) ? sql_no_memory(sql) : rc;
}
