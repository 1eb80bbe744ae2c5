/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_settings.c -- the pragmas that last for a client's session.
 *
 * On a cluster, each transaction of a client may run in another session of libkiln-sql.  So the
 * client's session keeps its settings, and each of those gets them.
 */
#include <stdio.h>
#include <string.h>

#include "batch/batch_sql.h"
#include "sql/sql_partitions.h"

enum { TEXT_BYTES = 64 };

/* Bit n is the value of pragma n.  Nodes send the bits to clients, so only append to this list. */
static const char *const pragmas[] = {"foreign_keys",    "recursive_triggers", "legacy_alter_table",
                                      "sqlite_defaults", "read_uncommitted",   "writable_schema"};
enum { PRAGMA_COUNT = sizeof(pragmas) / sizeof(pragmas[0]) };

/* The number of the setting that a statement names, or PRAGMA_COUNT.  Sets the token after it. */
static uint32_t
pragma_find(const char *statement, struct sql_token *next_out)
{
    struct sql_token at = sql_token_at(statement);
    uint32_t number = 0;

    while (sql_token_is(at, ";"))
        at = sql_token_after(at);
    *next_out = at;
    if (!sql_token_is(at, "PRAGMA"))
        return PRAGMA_COUNT;
    at = sql_token_after(at);
    if (sql_token_is(sql_token_after(at), "."))
        at = sql_token_after(sql_token_after(at));
    *next_out = sql_token_after(at);
    if (sql_token_names(at, "flexible_types")) /* its second name */
        at = sql_token_at("sqlite_defaults");
    while (number < PRAGMA_COUNT && !sql_token_names(at, pragmas[number]))
        number++;
    return number;
}

uint32_t
batch_sql_setting_of(const char *statement)
{
    static const char *const values[] = {"ON", "OFF", "1", "0", "TRUE", "FALSE", "YES", "NO", NULL};
    struct sql_token sign;
    uint32_t number = pragma_find(statement, &sign);
    struct sql_token value = sql_token_after(sign), end = sql_token_after(value);

    if (number == PRAGMA_COUNT || !sql_token_is(sign, "=") || !sql_token_among(value, values) ||
        (end.kind != SQL_END && !sql_token_is(end, ";")))
        return 0;
    return UINT32_C(1) << number;
}

kiln_status
batch_sql_settings_apply(kiln_sql *sql, uint32_t present, uint32_t wanted)
{
    kiln_status status = KILN_OK;
    char text[TEXT_BYTES];

    for (uint32_t i = 0; i < PRAGMA_COUNT && status == KILN_OK; i++) {
        if (((present ^ wanted) >> i & 1) == 0)
            continue;
        (void)snprintf(text, sizeof(text), "PRAGMA %s = %u", pragmas[i], wanted >> i & 1);
        status = kiln_sql_exec(sql, text);
    }
    return status;
}

kiln_status
batch_sql_settings_read(kiln_sql *sql, const char *statement, uint32_t *settings_inout)
{
    struct sql_token next;
    uint32_t number = pragma_find(statement, &next);
    kiln_sql_statement *query = NULL;
    char text[TEXT_BYTES];
    const kiln_datum *row;
    kiln_status status;

    if (number == PRAGMA_COUNT)
        return KILN_OK;
    (void)snprintf(text, sizeof(text), "PRAGMA %s", pragmas[number]);
    status = kiln_sql_prepare(sql, text, strlen(text), NULL, &query);
    if (status == KILN_OK && (status = kiln_sql_step(query, &row)) == KILN_OK)
        *settings_inout =
            (*settings_inout & ~(UINT32_C(1) << number)) | (uint32_t)(row->integer != 0) << number;
    kiln_sql_finalize(query);
    return status;
}
