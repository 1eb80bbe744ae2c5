/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_shadow.c -- private SQLite databases that interpret definitions.
 *
 * A *shadow* is an in-memory database with one empty native table.  DDL runs there first, and
 * pragmas then reveal what it meant.  A shadow also evaluates DEFAULT and CHECK, which SQLite
 * ignores for virtual tables.
 */
#include "sql/sql_internal.h"

enum { PROGRESS_STEPS = 4096 };

static int
shadow_progress(void *sql)
{
    return sql_poll(sql, 0, 0) != KILN_OK;
}

kiln_status
sql_shadow_open(kiln_sql *sql, sqlite3 **shadow_out)
{
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;

    if (sqlite3_open_v2(":memory:", shadow_out, flags, NULL) != SQLITE_OK) {
        sqlite3_close(*shadow_out);
        *shadow_out = NULL;
        return sql_no_memory(sql);
    }
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_ATTACHED, 0);
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_LENGTH,
                  sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LENGTH, -1));
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_LIKE_PATTERN_LENGTH,
                  sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LIKE_PATTERN_LENGTH, -1));
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, 0, NULL);
    sql_collations_offer(*shadow_out, SQL_COLLATIONS_SHADOW);
    sqlite3_progress_handler(*shadow_out, PROGRESS_STEPS, shadow_progress, sql);
    return KILN_OK;
}

/* The text may come from a database file, so only definitions are run. */
static bool
is_definition(const char *text)
{
    struct sql_token first = sql_token_at(text), second = sql_token_after(first);

    if (sql_token_is(first, "ALTER"))
        return true;
    return sql_token_is(first, "CREATE") && !sql_has_keyword(text, "SELECT") &&
           !sql_has_keyword(text, "VALUES") &&
           (sql_token_is(second, "TABLE") || sql_token_is(second, "INDEX") ||
            sql_token_is(second, "UNIQUE"));
}

kiln_status
sql_shadow_run(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    sqlite3_stmt *statement = NULL;
    kiln_status rc;

    SQL_TRY(sql_sqlite(sql, shadow, sqlite3_prepare_v2(shadow, text, -1, &statement, NULL)));
    if (!is_definition(text))
        SQL_TRY(sql_fail(sql, KILN_INVALID, "a definition cannot contain a query"));
    rc = sql_sqlite(sql, shadow, sqlite3_step(statement));
out:
    sqlite3_finalize(statement);
    return rc;
}

kiln_status
sql_shadow_ask(kiln_sql *sql, sqlite3 *shadow, const char *query, const char *name,
               sqlite3_stmt **rows_out)
{
    int code = sqlite3_prepare_v2(shadow, query, -1, rows_out, NULL);

    if (code == SQLITE_OK && name != NULL)
        code = sqlite3_bind_text(*rows_out, 1, name, -1, SQLITE_STATIC);
    return sql_sqlite(sql, shadow, code);
}

/* ---- describing a table ---------------------------------------------------------------------- */

enum { INFO_NAME, INFO_TYPE, INFO_NOT_NULL, INFO_DEFAULT, INFO_IS_KEY, INFO_GENERATED };

static const char *
text_at(sqlite3_stmt *row, int column)
{
    return (const char *)sqlite3_column_text(row, column);
}

static kiln_status
column_describe(sqlite3 *shadow, const char *name, sqlite3_stmt *row, struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    const char *type = text_at(row, INFO_TYPE), *collation = NULL;
    struct sql_column *column;
    int autoincrement = 0;
    kiln_status rc;

    SQL_TRY(sql_column_add(table, &column));
    SQL_TRY(sql_copy(sql, text_at(row, INFO_NAME), &column->name));
    if (type == NULL)
        SQL_TRY(sql_no_memory(sql));
    if (!sql_type_parse(type, &column->type, &column->repeated))
        SQL_TRY(sql_fail(sql, KILN_INVALID,
                         "column %s.%s needs one of the types INTEGER, REAL, TEXT, BLOB, BOOLEAN, "
                         "DATETIME or JSON%s%s",
                         name, column->name, type[0] != '\0' ? ", not " : "", type));
    if (sqlite3_column_int(row, INFO_GENERATED) != 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "column %s.%s: generated columns are not supported",
                         name, column->name));
    column->not_null = sqlite3_column_int(row, INFO_NOT_NULL) != 0;
    if (sqlite3_column_type(row, INFO_DEFAULT) != SQLITE_NULL)
        SQL_TRY(sql_copy(sql, text_at(row, INFO_DEFAULT), &column->default_text));
    if (sqlite3_column_int(row, INFO_IS_KEY) != 0)
        table->key_column = (int)table->column_count - 1;
    SQL_TRY(sql_sqlite(sql, shadow,
                       sqlite3_table_column_metadata(shadow, NULL, name, column->name, NULL,
                                                     &collation, NULL, NULL, &autoincrement)));
    table->autoincrement |= autoincrement != 0;
    if (column->type == KILN_TEXT && sqlite3_stricmp(collation, "BINARY") != 0) {
        SQL_TRY(sql_transform_find(sql, collation, &column->transform));
        rc = sql_copy(sql, collation, &column->collation);
    }
out:
    return rc;
}

kiln_status
sql_shadow_describe(sqlite3 *shadow, struct sql_table *table)
{
    /* An INTEGER PRIMARY KEY is the primary key without an index. */
    static const char columns_query[] =
        "SELECT name, type, \"notnull\", dflt_value, pk AND NOT EXISTS (SELECT 1 FROM "
        "pragma_index_list(?1) WHERE origin = 'pk'), hidden FROM pragma_table_xinfo(?1)";
    kiln_sql *sql = table->sql;
    sqlite3_stmt *tables = NULL, *columns = NULL;
    kiln_status rc;
    int code;

    table->key_column = -1;
    SQL_TRY(sql_shadow_ask(sql, shadow,
                           "SELECT name, sql FROM sqlite_master "
                           "WHERE type = 'table' AND name <> 'sqlite_sequence'",
                           NULL, &tables));
    SQL_TRY(sql_sqlite(sql, shadow, code = sqlite3_step(tables)));
    if (code != SQLITE_ROW)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "the statement creates no table"));
    if (table->name == NULL)
        SQL_TRY(sql_copy(sql, text_at(tables, 0), &table->name));
    SQL_TRY(sql_copy(sql, text_at(tables, 1), &table->declaration));
    table->has_check = sql_has_keyword(table->declaration, "CHECK");
    SQL_TRY(sql_shadow_ask(sql, shadow, columns_query, table->name, &columns));
    while ((code = sqlite3_step(columns)) == SQLITE_ROW)
        SQL_TRY(column_describe(shadow, table->name, columns, table));
    SQL_TRY(sql_sqlite(sql, shadow, code));
    if (table->column_count == 0)
        rc = sql_fail(sql, KILN_INVALID, "the statement creates another table");
out:
    sqlite3_finalize(columns);
    sqlite3_finalize(tables);
    return rc;
}

/* ---- DEFAULT and CHECK ----------------------------------------------------------------------- */

/* Takes over `text`, which is from sqlite3_mprintf. */
static kiln_status
rule_prepare(struct sql_table *table, char *text, sqlite3_stmt **statement_out)
{
    kiln_sql *sql = table->sql;
    sqlite3 *shadow = NULL;
    kiln_status rc = text != NULL ? KILN_OK : sql_no_memory(sql);

    if (rc == KILN_OK && table->shadow == NULL) {
        SQL_TRY(sql_shadow_open(sql, &shadow));
        SQL_TRY(sql_shadow_run(sql, shadow, table->declaration));
        table->shadow = shadow;
        shadow = NULL;
    }
    if (rc == KILN_OK)
        rc = sql_shadow_ask(sql, table->shadow, text, NULL, statement_out);
out:
    sqlite3_close(shadow);
    sqlite3_free(text);
    return rc;
}

kiln_status
sql_default_value(struct sql_table *table, struct sql_column *column, sqlite3_value **value_out)
{
    kiln_status rc = KILN_OK;

    if (column->default_value == NULL) {
        const char *text = column->default_text;
        rc = rule_prepare(table, sqlite3_mprintf("SELECT (%s\n)", text), &column->default_value);
        if (rc == KILN_INVALID && sql_token_at(text).size == strlen(text)) /* DEFAULT word */
            rc = rule_prepare(table, sqlite3_mprintf("SELECT %Q", text), &column->default_value);
    }
    if (rc != KILN_OK)
        return rc;
    sqlite3_reset(column->default_value);
    rc = sql_sqlite(table->sql, table->shadow, sqlite3_step(column->default_value));
    *value_out = sqlite3_column_value(column->default_value, 0);
    return rc;
}

static kiln_status
check_bind(struct sql_table *table, uint32_t number, const kiln_record *record)
{
    const struct sql_column *column = &table->columns[number];
    kiln_datum datum = {0};
    char *json = NULL;
    kiln_item item;
    kiln_status rc = KILN_OK;

    if (sql_column_is_json(column))
        SQL_TRY(sql_json_of_column(table->sql, column, record, &json));
    else if (kiln_record_find(record, column->path[0], 0, &item) == KILN_OK)
        datum = sql_datum_of_item(&item);
    if (json != NULL)
        datum = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(json), .data = json};
    rc = sql_sqlite(table->sql, table->shadow,
                    sql_bind(table->check_insert, (int)number + 1, &datum, SQLITE_TRANSIENT));
out:
    sqlite3_free(json);
    return rc;
}

/* The row is inserted into the shadow table, and the insert is rolled back. */
kiln_status
sql_check(struct sql_table *table, const kiln_record *record)
{
    uint32_t count = 0;
    kiln_status rc = KILN_OK;

    while (count < table->column_count && !table->columns[count].hidden)
        count++;
    if (table->check_insert == NULL) {
        sqlite3_str *text = sqlite3_str_new(NULL);
        sqlite3_str_appendf(text, "INSERT INTO \"%w\" VALUES(?", table->name);
        for (uint32_t i = 1; i < count; i++)
            sqlite3_str_appendall(text, ",?");
        sqlite3_str_appendall(text, ")");
        SQL_TRY(rule_prepare(table, sqlite3_str_finish(text), &table->check_insert));
    }
    for (uint32_t i = 0; i < count; i++)
        SQL_TRY(check_bind(table, i, record));
    if (!sqlite3_get_autocommit(table->shadow)) /* the last rollback has failed */
        SQL_TRY(sql_run(table->sql, table->shadow, "ROLLBACK"));
    SQL_TRY(sql_run(table->sql, table->shadow, "BEGIN"));
    rc = sql_sqlite(table->sql, table->shadow, sqlite3_step(table->check_insert));
    sqlite3_reset(table->check_insert);
    (void)sqlite3_exec(table->shadow, "ROLLBACK", NULL, NULL, NULL);
out:
    return rc;
}
