/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_expiry.c -- the SQL form of kiln_container_expire:
 *
 *     ALTER TABLE name EXPIRE column [AFTER number [SECONDS | MINUTES | HOURS | DAYS]]
 *     ALTER TABLE name EXPIRE OFF
 *
 * In a table's definition, the first action is the name of a clause (sql_settings.c):
 *
 *     CONSTRAINT "EXPIRE column AFTER 60 SECONDS" CHECK (1)
 *
 * A dump or a migration creates the table before its indexes, but expiry needs an index.  So the
 * clause defines an *implicit index*, which SQL does not list, and which lasts until another fits.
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

struct action {
    char column[SQL_NAME_BYTES];
    uint64_t seconds;
};

static bool
action_read(struct sql_token verb, struct action *action_out)
{
    const struct sql_token at = sql_token_after(verb);

    return sql_token_is(verb, "EXPIRE") && sql_token_name(at, action_out->column) &&
           delay_read(sql_token_after(at), &action_out->seconds);
}

/* The name may be too long for sql_token_name, because it contains that of a column. */
static bool
name_read(struct sql_token name, struct action *action_out)
{
    char text[2 * SQL_NAME_BYTES + 64];

    if (name.kind != SQL_QUOTED || name.size < 2 || name.size > sizeof(text))
        return false;
    sql_token_unquote(name, text);
    return action_read(sql_token_at(text), action_out);
}

bool
sql_expiry_is_named(struct sql_token name)
{
    struct action action;

    return name_read(name, &action);
}

kiln_status
sql_expiry_indexes_release(kiln_sql *sql, kiln_container container)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    char name[KILN_NAME_MAX + 1];
    uint32_t count;
    kiln_status rc;

    SQL_KILN(sql, kiln_index_numbers(sql->txn, container, NULL, numbers, &count));
    for (uint32_t i = 0; i < count; i++) {
        rc = kiln_index_name(sql->txn, numbers[i], name, sizeof(name));
        if (rc == KILN_OK && strncmp(name, SQL_EXPIRY_INDEX, strlen(SQL_EXPIRY_INDEX)) == 0)
            rc = kiln_index_drop(sql->txn, numbers[i]);
        SQL_KILN(sql, rc == KILN_STATE ? KILN_OK : rc); /* expiry needs it */
    }
out:
    return rc;
}

static kiln_status
index_define(const struct sql_table *table, kiln_field field)
{
    char name[sizeof(SQL_EXPIRY_INDEX) + 10];
    const kiln_index_options options = {.size = sizeof(options),
                                        .name = name,
                                        .container = table->container,
                                        .parts = &(kiln_index_part){.field = field},
                                        .part_count = 1};
    uint32_t number = 0;
    kiln_index index;

    do
        sqlite3_snprintf(sizeof(name), name, SQL_EXPIRY_INDEX "%u", ++number);
    while (kiln_index_find(table->sql->txn, name, &index) == KILN_OK);
    return kiln_index_define(table->sql->txn, &options, &index);
}

/* `action` NULL turns expiry off. */
static kiln_status
expiry_set(const struct sql_table *table, const struct action *action, bool may_index)
{
    const uint64_t seconds = action != NULL ? action->seconds : 0;
    kiln_sql *sql = table->sql;
    kiln_field field = 0;

    for (uint32_t i = 0; action != NULL && i < table->column_count; i++)
        if (table->columns[i].path_count == 1 &&
            sqlite3_stricmp(table->columns[i].name, action->column) == 0)
            field = table->columns[i].path[0];
    if (action != NULL && field == 0)
        return sql_fail(sql, KILN_INVALID, "cannot set the expiry of %s: no such column: %s",
                        table->name, action->column);
    kiln_status rc = kiln_container_expire(sql->txn, table->container, field, seconds);
    if (rc == KILN_STATE && may_index && (rc = index_define(table, field)) == KILN_OK)
        rc = kiln_container_expire(sql->txn, table->container, field, seconds);
    return rc == KILN_OK ? sql_expiry_indexes_release(sql, table->container) : sql_kiln(sql, rc);
}

kiln_status
sql_expiry_alter(struct sql_table *table, struct sql_token verb)
{
    const struct sql_token at = sql_token_after(verb);
    struct action action;

    if (sql_token_is(at, "OFF") && sql_token_after(at).kind == SQL_END)
        return expiry_set(table, NULL, false);
    if (!action_read(verb, &action))
        return sql_fail(table->sql, KILN_INVALID,
                        "syntax error: write EXPIRE OFF, or EXPIRE column [AFTER whole number "
                        "[SECONDS | MINUTES | HOURS | DAYS]]");
    const kiln_status rc = sql_table_load(table);
    return rc == KILN_OK ? expiry_set(table, &action, false) : rc;
}

kiln_status
sql_expiry_set_named(const struct sql_table *table, struct sql_token name, bool is_on)
{
    struct action action;
    const bool is_read = name_read(name, &action);

    SQL_REQUIRE(table->sql, is_read);
    return expiry_set(table, is_on && is_read ? &action : NULL, is_on);
}

/* The column is in backquotes, because SQLAlchemy does not undo doubled quotes in a name. */
kiln_status
sql_expiry_name(const struct sql_table *table, char **name_out)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    char column[KILN_NAME_MAX + 1];
    kiln_sql *sql = table->sql;
    kiln_status rc;

    *name_out = NULL;
    SQL_KILN(sql, kiln_container_expiry(sql->txn, table->container, &info));
    if (info.field == 0)
        goto out;
    SQL_KILN(sql, kiln_field_name(sql->txn, info.field, column, sizeof(column)));
    sqlite3_str *name = sqlite3_str_new(NULL);
    sqlite3_str_appendall(name, "\"EXPIRE `");
    for (const char *at = column; *at != '\0'; at++)
        sqlite3_str_appendchar(name, 1 + (*at == '`' || *at == '"'), *at);
    sqlite3_str_appendf(name, "` AFTER %llu SECONDS\"", (unsigned long long)info.after_seconds);
    if ((*name_out = sqlite3_str_finish(name)) == NULL)
        rc = sql_no_memory(sql);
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

/* kiln_expiry_count(table, column, seconds).  It reads the dictionary, because the session's tables
 * must not be replaced inside a statement. */
static void
count_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    const char *table = (const char *)sqlite3_value_text(argv[0]);
    const char *column = (const char *)sqlite3_value_text(argv[1]);
    uint64_t due = 0, unreadable = 0;
    kiln_container container;
    kiln_field field;
    char text[80];
    kiln_status rc;

    (void)argc;
    if (table == NULL || column == NULL || sqlite3_value_type(argv[2]) != SQLITE_INTEGER ||
        sqlite3_value_int64(argv[2]) < 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID,
                         "kiln_expiry_count needs a table, a column and whole seconds, as in "
                         "kiln_expiry_count('sessions', 'seen', 3600)"));
    if (sql->partition != NULL || sql->remote != NULL)
        SQL_TRY(sql_fail(sql, KILN_UNSUPPORTED,
                         "kiln_expiry_count cannot run on partitions, or in a concurrent "
                         "transaction; use the operation EXPIRYCOUNT, or kiln expire"));
    SQL_TRY(sql_read(sql));
    SQL_KILN(sql, kiln_container_find(sql->txn, table, &container));
    SQL_KILN(sql, kiln_container_field_find(sql->txn, container, column, &field, NULL));
    SQL_TRY(sql_read_note(sql, container));
    SQL_KILN(sql, kiln_expiry_count(sql->txn, container, field,
                                    (uint64_t)sqlite3_value_int64(argv[2]), &due, &unreadable));
    sqlite3_snprintf(sizeof(text), text, "{\"due\":%llu,\"unreadable\":%llu}",
                     (unsigned long long)due, (unsigned long long)unreadable);
    sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
out:
    sql_idle(sql);
    sql_function_end(context, sql, rc);
}

kiln_status
sql_expiry_register(kiln_sql *sql)
{
    return sql_function_register(sql, "kiln_expiry_count", 3, SQLITE_DIRECTONLY, count_function);
}
