/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_savepoints.c -- the names of the savepoints in a transaction that SAVEPOINT has begun.
 *
 * Releasing the first one commits.  Deferred keys must be checked before SQLite runs that, because
 * a failure within its commit would end the transaction.  SQLite tells a table no names.
 *
 * The names are also kept during kiln_sql_use, where no RELEASE commits.  SQLite reports a savepoint
 * only once a statement writes, but PRAGMA foreign_keys must know of it earlier.
 */
#include "sql/api/sql_statement.h"

static struct sql_token
name_of(const char *text)
{
    struct sql_token name = sql_token_at(text);

    while (sql_token_after(name).kind != SQL_END)
        name = sql_token_after(name);
    return name;
}

/* How many savepoints there are up to the newest one that the statement names; 0: none. */
static uint32_t
depth_of(const kiln_sql *sql, const char *text)
{
    const struct sql_token name = name_of(text);
    uint32_t depth = sql->savepoint_count;

    while (depth > 0 && !sql_token_names(name, sql->savepoints[depth - 1]))
        depth--;
    return depth;
}

static bool
keeps_names(const kiln_sql *sql, bool is_outermost)
{
    return is_outermost || sql->savepoint_count > 0 || sql_is_external(sql);
}

kiln_status
sql_savepoint_prepare(kiln_sql *sql, const char *text, bool is_outermost, bool *commits_out)
{
    const struct sql_token verb = sql_token_at(text);

    if (is_outermost)
        sql->savepoint_count = 0;
    *commits_out =
        !sql_is_external(sql) && sql_token_is(verb, "RELEASE") && depth_of(sql, text) == 1;
    if (!sql_token_is(verb, "SAVEPOINT") || !keeps_names(sql, is_outermost))
        return KILN_OK;
    return sql_grow(sql, &sql->savepoints, sizeof(*sql->savepoints), sql->savepoint_count,
                    &sql->savepoint_capacity);
}

void
sql_savepoint_note(kiln_sql *sql, const char *text, bool is_outermost)
{
    const struct sql_token verb = sql_token_at(text);

    if (!sql_token_is(verb, "SAVEPOINT")) {
        const uint32_t depth = depth_of(sql, text);

        if (depth > 0)
            sql->savepoint_count = depth - sql_token_is(verb, "RELEASE");
    } else if (keeps_names(sql, is_outermost)) {
        SQL_ASSERT(sql->savepoint_count < sql->savepoint_capacity);
        char *name = sql->savepoints[sql->savepoint_count++];

        if (!sql_token_name(name_of(text), name)) /* too long: the commit checks the keys */
            name[0] = '\0';
    }
}
