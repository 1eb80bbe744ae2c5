/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/sql/sql_testing.h -- runs SQL and returns its result as text. */
#ifndef TESTS_SQL_TESTING_H
#define TESTS_SQL_TESTING_H

#include <sqlite3.h>
#include <stdio.h>

#include "kiln_sql.h"
#include "tests/support/test.h"

static inline void
datum_print(sqlite3_str *text, const kiln_datum *value)
{
    const unsigned char *bytes = value->data;

    if (value->type == KILN_INT)
        sqlite3_str_appendf(text, "%lld", (long long)value->integer);
    else if (value->type == KILN_DOUBLE)
        sqlite3_str_appendf(text, "%!.17g", value->real + 0.0);
    else if (value->type == KILN_TEXT)
        sqlite3_str_append(text, value->data, (int)value->size);
    else
        sqlite3_str_appendall(text, value->type == KILN_BYTES ? "x" : "NULL");
    for (uint32_t i = 0; value->type == KILN_BYTES && i < value->size; i++)
        sqlite3_str_appendf(text, "%02x", bytes[i]);
}

/* The rows of all statements as "a|b;c|d", or "STATUS: message".  Valid until the next call. */
static inline const char *
ask(kiln_sql *sql, const char *script)
{
    static char answer[1 << 16];
    sqlite3_str *text = sqlite3_str_new(NULL);
    kiln_status rc = KILN_NOTFOUND;

    for (size_t used = 0; *script != '\0' && rc == KILN_NOTFOUND; script += used) {
        kiln_sql_statement *statement;
        const kiln_datum *row;
        rc = kiln_sql_prepare(sql, script, strlen(script), &used, &statement);
        while (statement != NULL && (rc = kiln_sql_step(statement, &row)) == KILN_OK) {
            for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++) {
                sqlite3_str_appendall(text, i > 0 ? "|" : sqlite3_str_length(text) > 0 ? ";" : "");
                datum_print(text, &row[i]);
            }
        }
        kiln_sql_finalize(statement);
    }
    if (rc != KILN_NOTFOUND && rc != KILN_OK)
        (void)snprintf(answer, sizeof(answer), "%s: %s", kiln_status_name(rc), kiln_sql_error(sql));
    else
        sqlite3_snprintf(sizeof(answer), answer, "%s", sqlite3_str_value(text));
    sqlite3_free(sqlite3_str_finish(text));
    return answer;
}

#endif
