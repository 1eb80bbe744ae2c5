/* SPDX-License-Identifier: Apache-2.0 */
/* sql/base/sql_errors.h -- errors and memory, for every floor. */
#ifndef SQL_ERRORS_H
#define SQL_ERRORS_H

#include "sql/sql_internal.h"

__attribute__((format(printf, 2, 3))) void sql_message(kiln_sql *sql, const char *format, ...);
#define sql_fail(sql, code, ...) (sql_message((sql), __VA_ARGS__), (sql)->status = (code))
/* A violated constraint, with its extended code and the conflict action. */
#define sql_violation(sql, extended, act, ...)                                                     \
    (sql_message((sql), __VA_ARGS__), (sql)->code = (extended), (sql)->action = (act),             \
     (sql)->status = sql_status_of_violation(extended))
#define sql_no_memory(sql) sql_fail((sql), KILN_NOMEM, "out of memory")

static inline kiln_status
sql_kiln(kiln_sql *sql, kiln_status status)
{
    return status == KILN_OK ? KILN_OK : sql_fail(sql, status, "%s", kiln_error_last()->text);
}

kiln_status sql_status_of_violation(int code);
/* The first value of a query on the session's connection; 0 if it has no row, -1 if it fails. */
int sql_ask(kiln_sql *sql, const char *text);
kiln_status sql_run(kiln_sql *sql, sqlite3 *sqlite, const char *text);
/* The same with a text from sqlite3_mprintf, which is freed; NULL is KILN_NOMEM. */
kiln_status sql_run_owned(kiln_sql *sql, sqlite3 *sqlite, char *text);
int sql_code(kiln_status status);
/* Zeroed; free it with sqlite3_free. */
void *sql_alloc(size_t size);
/* Makes room for count + 1 elements in the array at *array_inout.  `sql` may be NULL. */
kiln_status sql_grow(kiln_sql *sql, void *array_inout, size_t element_size, uint32_t count,
                     uint32_t *capacity_inout);
/* `rc` is the status so far.  Free *text_out with sqlite3_free, also after an error. */
kiln_status sql_text_finish(kiln_sql *sql, sqlite3_str *text, kiln_status rc, char **text_out);
kiln_status sql_copy(kiln_sql *sql, const char *text, char **copy_out);

#endif
