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

/* How many savepoints there are up to the newest one with this name; 0: none. */
static uint32_t
depth_of(const kiln_sql *sql, struct sql_token name)
{
    uint32_t depth = sql->savepoint_count;

    while (depth > 0 && !sql_token_names(name, sql->savepoints[depth - 1]))
        depth--;
    return depth;
}

static bool
keeps_names(const kiln_sql_statement *statement)
{
    const kiln_sql *sql = statement->sql;

    return statement->is_outermost || sql->savepoint_count > 0 || sql_is_external(sql);
}

kiln_status
sql_savepoint_prepare(kiln_sql_statement *statement, bool *commits_out)
{
    const struct sql_head *head = &statement->head;
    kiln_sql *sql = statement->sql;

    statement->is_outermost = sqlite3_get_autocommit(sql->sqlite) != 0;
    if (statement->is_outermost)
        sql->savepoint_count = 0;
    *commits_out =
        !sql_is_external(sql) && head->verb == HEAD_RELEASE && depth_of(sql, head->name) == 1;
    if (head->verb != HEAD_SAVEPOINT || !keeps_names(statement))
        return KILN_OK;
    return sql_grow(sql, &sql->savepoints, sizeof(*sql->savepoints), sql->savepoint_count,
                    &sql->savepoint_capacity);
}

void
sql_savepoint_note(const kiln_sql_statement *statement)
{
    const struct sql_head *head = &statement->head;
    kiln_sql *sql = statement->sql;

    if (head->verb != HEAD_SAVEPOINT) {
        const uint32_t depth = depth_of(sql, head->name);

        if (depth > 0)
            sql->savepoint_count = depth - (head->verb == HEAD_RELEASE);
    } else if (keeps_names(statement)) {
        SQL_ASSERT(sql->savepoint_count < sql->savepoint_capacity);
        char *name = sql->savepoints[sql->savepoint_count++];

        if (!sql_token_name(head->name, name)) /* too long: the commit checks the keys */
            name[0] = '\0';
    }
}
