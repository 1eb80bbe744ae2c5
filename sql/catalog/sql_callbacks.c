/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_callbacks.c -- what the functions and modules that SQLite calls have in common. */
#include <time.h>

#include "sql/catalog/sql_catalog.h"

uint64_t
sql_now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

kiln_status
sql_poll(kiln_sql *sql, uint64_t done, uint64_t total)
{
    const kiln_sql_options *options = &sql->options;

    if (!sql->running)
        return KILN_OK;
    if (atomic_load_explicit(&sql->interrupted, memory_order_relaxed) ||
        (options->progress != NULL && options->progress(options->progress_context, done, total)))
        return sql_fail(sql, KILN_CANCELED, "the statement was interrupted");
    if (sql->deadline_ns != 0 && sql_now_ns() > sql->deadline_ns)
        return sql_fail(sql, KILN_TIMEOUT, "the statement exceeded the time limit of %u ms",
                        options->time_ms_max);
    return KILN_OK;
}

int
sql_report(sqlite3_vtab *vtab, kiln_status status)
{
    kiln_sql *sql = ((struct sql_vtab *)vtab)->sql;

    if (status == KILN_OK)
        return SQLITE_OK;
    if (!sql->owns_sqlite) /* SQLite passes it straight to the program */
        status = sql_confirm(sql, status);
    sql->reported = true;
    sqlite3_free(vtab->zErrMsg);
    vtab->zErrMsg = sqlite3_mprintf("%s", sql->message);
    return sql_code(status);
}

void
sql_function_end(sqlite3_context *context, kiln_sql *sql, kiln_status rc)
{
    if (rc != KILN_OK) {
        rc = sql->owns_sqlite ? rc : sql_confirm(sql, rc);
        sql->reported = true;
        sqlite3_result_error(context, sql->message, -1);
        sqlite3_result_error_code(context, sql->code != 0 ? sql->code : sql_code(rc));
    }
}

void
sql_release(void *session)
{
    kiln_sql *sql = session;

    SQL_ASSERT(sql->references > 0);
    if (--sql->references == 0)
        sql->upcalls->session_free(sql);
}

/* SQLite also releases the reference when the call fails. */
kiln_status
sql_module_register(kiln_sql *sql, const char *name, const sqlite3_module *module)
{
    sql->references++;
    return sql_sqlite(sql, sql->sqlite,
                      sqlite3_create_module_v2(sql->sqlite, name, module, sql, sql_release));
}

kiln_status
sql_function_register(kiln_sql *sql, const char *name, int argc, int flags,
                      void (*function)(sqlite3_context *, int, sqlite3_value **))
{
    sql->references++;
    return sql_sqlite(sql, sql->sqlite,
                      sqlite3_create_function_v2(sql->sqlite, name, argc, SQLITE_UTF8 | flags, sql,
                                                 function, NULL, NULL, sql_release));
}
