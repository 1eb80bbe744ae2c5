/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_expiry.c -- the SQL form of kiln_container_expire:
 *
 *     ALTER TABLE name EXPIRE column [AFTER number [SECONDS | MINUTES | HOURS | DAYS]]
 *     ALTER TABLE name EXPIRE OFF
 */
#include "kiln_expiry.h"
#include "sql/sql_schema_internal.h"

/* `at` is the token after the column.  False: the rest of the statement is malformed. */
static bool
delay_read(struct sql_token at, uint64_t *seconds_out)
{
    static const struct {
        const char *one, *many;
        uint64_t seconds;
    } units[] = {{"SECOND", "SECONDS", 1},
                 {"MINUTE", "MINUTES", 60},
                 {"HOUR", "HOURS", 3600},
                 {"DAY", "DAYS", 86400}};

    *seconds_out = 0;
    if (!sql_token_is(at, "AFTER"))
        return at.kind == SQL_END;
    at = sql_token_after(at);
    if (at.kind == SQL_END || at.size > 14) /* so that no product overflows */
        return false;
    for (const char *digit = at.text; digit < at.text + at.size; digit++) {
        if (*digit < '0' || *digit > '9')
            return false;
        *seconds_out = *seconds_out * 10 + (uint64_t)(*digit - '0');
    }
    at = sql_token_after(at);
    for (size_t i = 0; i < sizeof(units) / sizeof(*units); i++) {
        if (sql_token_is(at, units[i].one) || sql_token_is(at, units[i].many)) {
            *seconds_out *= units[i].seconds;
            return sql_token_after(at).kind == SQL_END;
        }
    }
    return at.kind == SQL_END;
}

kiln_status
sql_expiry_alter(struct sql_table *table, struct sql_token action)
{
    const struct sql_token at = sql_token_after(action);
    kiln_sql *sql = table->sql;
    char name[SQL_NAME_BYTES];
    kiln_field field = 0;
    uint64_t seconds = 0;
    kiln_status rc;

    if (sql_token_is(at, "OFF") && sql_token_after(at).kind == SQL_END)
        return sql_kiln(sql, kiln_container_expire(sql->txn, table->container, 0, 0));
    if (!sql_token_name(at, name) || !delay_read(sql_token_after(at), &seconds))
        return sql_fail(sql, KILN_INVALID,
                        "syntax error: write EXPIRE OFF, or EXPIRE column [AFTER whole number "
                        "[SECONDS | MINUTES | HOURS | DAYS]]");
    SQL_TRY(sql_table_load(table));
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].path_count == 1 && sqlite3_stricmp(table->columns[i].name, name) == 0)
            field = table->columns[i].path[0];
    if (field == 0)
        return sql_fail(sql, KILN_INVALID, "no such column: %s", name);
    SQL_KILN(sql, kiln_container_expire(sql->txn, table->container, field, seconds));
out:
    return rc;
}

/* Setting the same expiry again changes nothing, but repeats its checks. */
kiln_status
sql_expiry_check(kiln_sql *sql)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_expiry(sql->txn, 0, &info));
    for (size_t i = 0; i < sql->table_count && info.containers > 0 && sql->partition == NULL; i++) {
        const kiln_container container = sql->tables[i]->container;

        rc = kiln_container_expiry(sql->txn, container, &info);
        if (rc == KILN_OK && info.field != 0)
            rc = kiln_container_expire(sql->txn, container, info.field, info.after_seconds);
        SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    }
out:
    return rc;
}
