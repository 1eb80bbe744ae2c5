/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_vacuum.c -- VACUUM returns the free space and erases deleted data, as in SQLite. */
#include "sql/schema/sql_vacuum.h"

#include "sql/sql_assert.h"

static bool
is_of_main(const struct sql_head *head)
{
    return head->schema.size == 0 || sql_token_names(head->schema, "main");
}

bool
sql_vacuum_is(const struct sql_head *head)
{
    return head->verb == HEAD_VACUUM && head->is_whole && is_of_main(head);
}

kiln_status
sql_vacuum_check(kiln_sql *sql, const struct sql_head *head)
{
    SQL_REQUIRE(sql, head->verb == HEAD_VACUUM);
    if (is_of_main(head) && sql_token_is(head->rest, "INTO")) /* SQLite's own database is empty */
        return sql_fail(sql, KILN_INVALID, "VACUUM INTO is not allowed; use kiln backup or copy");
    if ((sql->options.flags & KILN_SQL_UNTRUSTED) != 0 || sql->remote != NULL ||
        sql->partition != NULL)
        return sql_fail(sql, KILN_INVALID,
                        "VACUUM is not allowed in untrusted SQL, which includes that of clients; "
                        "for a directory use kiln compact --erase; a cluster reuses free space, "
                        "but cannot erase deleted data");
    return KILN_OK;
}

static int
progress(void *sql, uint64_t done, uint64_t total)
{
    return done < total && sql_poll(sql, done, total) != KILN_OK;
}

kiln_status
sql_vacuum(kiln_sql *sql)
{
    kiln_status rc;

    SQL_REQUIRE(sql, sql->remote == NULL && (sql->options.flags & KILN_SQL_UNTRUSTED) == 0);
    if (sql_is_external(sql) || !sqlite3_get_autocommit(sql->sqlite))
        return sql_fail(sql, KILN_INVALID, "cannot VACUUM from within a transaction%s",
                        sql_is_external(sql) ? "; run it alone, outside of one" : "");
    sql_idle(sql);
    if (sql->txn != NULL)
        return sql_fail(sql, KILN_INVALID, "cannot VACUUM - SQL statements in progress");
    if (sql_ask(sql, "PRAGMA query_only") > 0)
        return sql_fail(sql, KILN_READONLY, "cannot VACUUM: PRAGMA query_only is on");
    /* As any write, it is refused in a read-only session, and obeys the busy timeout. */
    SQL_TRY(sql_writer_begin(sql));
    sql_idle(sql);
    SQL_TRY(SQL_CHECK(sql, sql->txn == NULL)); /* kiln_vacuum would wait for it */
    rc = kiln_vacuum(sql->db, progress, sql);
    if (rc == KILN_CANCELED && sql->status != KILN_OK) /* sql_poll has the cause */
        return sql->status;
    rc = sql_kiln(sql, rc);
out:
    return rc;
}
