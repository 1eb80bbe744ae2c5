/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_paths.c -- hidden columns such as "doc.a.b" for the paths in a JSON column.
 *
 * The column holds the document's text, so SQLite's JSON functions read and change the paths.
 */
#include "sql/sql_write_internal.h"

enum { SAMPLE_RECORDS = 1000, SAMPLE_PATHS_MAX = 200 };

static bool
is_document(const struct sql_column *column)
{
    return column->type == KILN_ANY && column->declared != NULL &&
           sqlite3_strlike("JSON%", column->declared, 0) == 0;
}

int
sql_path_owner(const struct sql_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++) {
        const struct sql_column *column = &table->columns[i];
        int size = is_document(column) ? (int)strlen(column->name) : 0;
        if (size > 0 && sqlite3_strnicmp(name, column->name, size) == 0 && name[size] == '.' &&
            strpbrk(name, "\"\n") == NULL)
            return (int)i;
    }
    return -1;
}

char *
sql_path_text(const struct sql_table *table, uint32_t owner, const char *name)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendall(text, "$");
    name += strlen(table->columns[owner].name);
    for (size_t size; *name++ == '.'; name += size)
        sqlite3_str_appendf(text, ".\"%.*s\"", (int)(size = strcspn(name, ".")), name);
    return sqlite3_str_finish(text);
}

char *
sql_path_expression(const struct sql_table *table, uint32_t owner, const char *name)
{
    char *path = sql_path_text(table, owner, name), *expression = NULL;

    if (path != NULL)
        expression = sqlite3_mprintf("json_extract(\"%w\", %Q)", table->columns[owner].name, path);
    sqlite3_free(path);
    return expression;
}

kiln_status
sql_path_add(struct sql_table *table, const char *name, kiln_field field)
{
    int owner = sql_path_owner(table, name);
    struct sql_column *column;
    kiln_status rc;

    if (owner < 0 || sql_column_find(table, name) >= 0 ||
        table->column_count + 3 >= SQL_COLUMNS_MAX)
        return KILN_OK;
    SQL_TRY(sql_column_add(table, &column));
    *column = (struct sql_column){.type = KILN_ANY, .hidden = true, .json_of = (uint32_t)owner + 1};
    SQL_TRY(sql_copy(table->sql, name, &column->name));
    if (field != 0) {
        column->expression = sql_path_expression(table, (uint32_t)owner, name);
        column->path[column->path_count++] = field;
    } else {
        column->json_path = sql_path_text(table, (uint32_t)owner, name);
    }
    if (column->json_path == NULL && column->expression == NULL)
        rc = sql_no_memory(table->sql);
out:
    return rc;
}

static kiln_status
document_bind(const struct sql_table *table, const kiln_record *record, int column,
              sqlite3_stmt *statement)
{
    struct sql_arena arena = {0};
    kiln_datum document;
    kiln_status rc = sql_record_value(table, record, column, &arena, &document);

    if (rc == KILN_OK)
        rc = sql_sqlite(table->sql, sqlite3_db_handle(statement),
                        sql_bind(statement, 1, &document, SQLITE_TRANSIENT));
    sql_arena_free(&arena);
    return rc;
}

/* The statement is on the table's shadow, so it need not end before the session's connection. */
static kiln_status
path_statement(struct sql_table *table, const char *text, sqlite3_stmt **statement_inout)
{
    kiln_status rc = table->shadow != NULL ? KILN_OK : sql_shadow_open(table->sql, &table->shadow);

    sqlite3_reset(*statement_inout);
    if (rc == KILN_OK && *statement_inout == NULL)
        rc = sql_shadow_ask(table->sql, table->shadow, text, NULL, statement_inout);
    return rc;
}

/* A program's own connection does not report unknown names, so they must be known beforehand. */
static kiln_status
sample_add(struct sql_table *table, int owner)
{
    kiln_sql *sql = table->sql;
    kiln_record_cursor *cursor = NULL;
    sqlite3_stmt *paths = NULL;
    uint32_t end = table->column_count + SAMPLE_PATHS_MAX;
    uint64_t id;
    kiln_status rc;

    SQL_TRY(path_statement(table,
                           "SELECT ?2 || replace(substr(fullkey, 2), '\"', '') FROM "
                           "json_tree(iif(json_valid(?1), ?1, 0)) WHERE fullkey NOT LIKE '%[%'",
                           &paths));
    sqlite3_bind_text(paths, 2, table->columns[owner].name, -1, SQLITE_STATIC);
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, 0, &cursor));
    for (int n = 0;
         n < SAMPLE_RECORDS && kiln_record_cursor_next(cursor, &id, sql->record) == KILN_OK; n++) {
        SQL_TRY(document_bind(table, sql->record, owner, paths));
        while (table->column_count < end && sqlite3_step(paths) == SQLITE_ROW &&
               sqlite3_column_text(paths, 0) != NULL)
            SQL_TRY(sql_path_add(table, (const char *)sqlite3_column_text(paths, 0), 0));
        sqlite3_reset(paths);
    }
out:
    kiln_record_cursor_close(cursor);
    sqlite3_finalize(paths);
    return rc;
}

/* A statement that uses a view or a trigger does not name its paths. */
static kiln_status
objects_add(struct sql_table *table)
{
    const kiln_sql *sql = table->sql;
    bool has_documents = false;
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count; i++)
        has_documents |= is_document(&table->columns[i]);
    for (uint32_t i = 0; i < sql->object_count && has_documents; i++) {
        const char *text = sql->objects[i]->text;

        if (!sql_mentions(text, table->name))
            continue;
        for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
            if (at.text[0] != '\'' && sql_token_name(at, name))
                SQL_TRY(sql_path_add(table, name, 0));
    }
out:
    return rc;
}

kiln_status
sql_paths_add(struct sql_table *table)
{
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (const char *at = table->paths; at != NULL && *at != '\0'; at = strchr(at, '\n') + 1)
        SQL_TRY(sql_path_add(
            table, sqlite3_snprintf(sizeof(name), name, "%.*s", (int)strcspn(at, "\n"), at), 0));
    SQL_TRY(objects_add(table));
    for (uint32_t i = 0; i < table->column_count && !table->sql->owns_sqlite; i++)
        if (is_document(&table->columns[i]))
            SQL_TRY(sample_add(table, (int)i));
out:
    return rc;
}

enum { PATH_VALUE, PATH_TYPE, PATH_TAGS, PATH_TAG_COUNT = 4 };

/* A document's text has an object such as {"$bytes": "00ff"} for a value that JSON lacks.  Returns
 * that value, if the path's row has one.  *scratch_out then has its bytes. */
static kiln_status
member_unwrap(kiln_sql *sql, sqlite3_stmt *row, kiln_datum *value_inout, void **scratch_out)
{
    static const kiln_type types[PATH_TAG_COUNT] = {KILN_DATETIME, KILN_BYTES, KILN_INT,
                                                    KILN_DOUBLE};
    int tag = 0;

    while (tag + 1 < PATH_TAG_COUNT && sqlite3_column_type(row, PATH_TAGS + tag) == SQLITE_NULL)
        tag++;
    const char *text = (const char *)sqlite3_column_text(row, PATH_TAGS + tag);
    const size_t size = (size_t)sqlite3_column_bytes(row, PATH_TAGS + tag);
    kiln_item item;

    if (text == NULL)
        return KILN_OK;
    if ((*scratch_out = sql_alloc(size + 1)) == NULL)
        return sql_no_memory(sql);
    if (kiln_item_from_text(types[tag], text, size, *scratch_out, &item) == KILN_OK)
        *value_inout = sql_datum_of_item(&item);
    return KILN_OK;
}

kiln_status
sql_path_result(struct sql_table *table, int number, const kiln_record *record,
                sqlite3_context *context, kiln_datum *value_out)
{
    static const char query[] = "SELECT json_extract(?1, ?2), json_type(?1, ?2), "
                                "iif(?3, json_extract(?1, ?2 || '.\"$datetime\"'), NULL), "
                                "iif(?3, json_extract(?1, ?2 || '.\"$bytes\"'), NULL), "
                                "iif(?3, json_extract(?1, ?2 || '.\"$int\"'), NULL), "
                                "iif(?3, json_extract(?1, ?2 || '.\"$double\"'), NULL)";
    struct sql_column *column = &table->columns[number];
    kiln_sql *sql = table->sql;
    void *scratch = NULL;
    kiln_status rc;

    SQL_TRY(path_statement(table, query, &column->default_value));
    sqlite3_stmt *row = column->default_value;

    SQL_TRY(document_bind(table, record, (int)column->json_of - 1, row));
    sqlite3_bind_text(row, 2, column->json_path, -1, SQLITE_STATIC);
    sqlite3_bind_int(row, 3, sql_column_is_widened(column)); /* so it is in a DOCUMENT */
    SQL_TRY(sql_sqlite(sql, table->shadow, sqlite3_step(row)));
    sqlite3_value *value = sqlite3_column_value(row, PATH_VALUE);
    const char *type = (const char *)sqlite3_column_text(row, PATH_TYPE);

    sqlite3_result_value(context, value);
    SQL_TRY(sql_datum_of_value(value, value_out) ? KILN_OK : sql_no_memory(sql));
    if (type == NULL)
        goto out;
    if (strcmp(type, "true") == 0 || strcmp(type, "false") == 0)
        value_out->type = KILN_BOOL;
    SQL_TRY(member_unwrap(sql, row, value_out, &scratch));
    if (scratch != NULL)
        sql_result(context, value_out);
    const bool is_json = value_out->type == KILN_TEXT && strcmp(type, "text") != 0;

    /* JSON keeps SQLite's subtype, so that it stays JSON in a function. */
    rc = sql_value_tag(sql, column, value_out, is_json, is_json ? NULL : context);
    if (value_out->type == KILN_BYTES)
        *value_out = (kiln_datum){.type = KILN_BYTES};
out:
    sqlite3_free(scratch);
    return rc;
}

kiln_status
sql_path_assign(struct sql_table *table, int number, const kiln_record *record,
                sqlite3_value *value, sqlite3_value **document_out)
{
    const struct sql_column *column = &table->columns[number];
    char *path = sql_path_text(table, column->json_of - 1, column->name);
    sqlite3_stmt *statement = NULL;
    kiln_status rc = path != NULL ? KILN_OK : sql_no_memory(table->sql);

    SQL_TRY(rc);
    SQL_TRY(
        path_statement(table,
                       "SELECT iif(?3 IS NULL, json_remove(?1, ?2), json_set(coalesce(?1, '{}'), "
                       "?2, iif(json_type(?1, ?2) IN ('object', 'array'), json(?3), ?3)))",
                       &statement));
    SQL_TRY(document_bind(table, record, (int)column->json_of - 1, statement));
    sqlite3_bind_text(statement, 2, path, -1, SQLITE_STATIC);
    SQL_TRY(sql_sqlite(table->sql, table->shadow, sqlite3_bind_value(statement, 3, value)));
    SQL_TRY(sql_sqlite(table->sql, table->shadow, sqlite3_step(statement)));
    *document_out = sqlite3_value_dup(sqlite3_column_value(statement, 0));
    if (*document_out == NULL)
        rc = sql_no_memory(table->sql);
out:
    sqlite3_finalize(statement);
    sqlite3_free(path);
    return rc;
}
