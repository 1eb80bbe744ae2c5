/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_table.c -- the columns of a table, from its declaration or its records. */
#include "sql/sql_internal.h"

kiln_status
sql_column_add(struct sql_table *table, struct sql_column **column_out)
{
    kiln_status rc = sql_grow(table->sql, (void *)&table->columns, sizeof(*table->columns),
                              table->column_count, &table->column_capacity);

    if (rc == KILN_OK)
        *column_out = memset(&table->columns[table->column_count++], 0, sizeof(**column_out));
    return rc;
}

int
sql_column_find(const struct sql_table *table, const char *name)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].name != NULL && sqlite3_stricmp(table->columns[i].name, name) == 0)
            return (int)i;
    return -1;
}

void
sql_table_unload(struct sql_table *table)
{
    sql_plans_free(table);
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        sqlite3_free(column->name);
        sqlite3_free(column->declared);
        sqlite3_free(column->expression);
        sqlite3_free(column->json_path);
        sqlite3_free(column->collation);
        sqlite3_free(column->default_text);
        sqlite3_finalize(column->default_value);
    }
    sqlite3_free(table->columns);
    sqlite3_free(table->declaration);
    sqlite3_free(table->refusal);
    sqlite3_close(table->shadow);
    *table = (struct sql_table){.sql = table->sql,
                                .references = table->references,
                                .container = table->container,
                                .name = table->name,
                                .registered = table->registered,
                                .thorough = table->thorough,
                                .paths = table->paths,
                                .key_column = -1};
}

void
sql_table_release(void *released)
{
    struct sql_table *table = released;

    SQL_ASSERT(table->references > 0); /* invariant 7 */
    if (--table->references > 0)
        return;
    sql_table_unload(table);
    sql_release(table->sql);
    sqlite3_free(table->paths);
    sqlite3_free(table->name);
    sqlite3_free(table);
}

char *
sql_table_text(const struct sql_table *table, enum sql_form form)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    bool is_virtual = form == SQL_FORM_VIRTUAL;

    sqlite3_str_appendf(text, "CREATE TABLE \"%w\"(", is_virtual ? "x" : table->name);
    for (uint32_t i = 0; i < table->column_count; i++) {
        const struct sql_column *column = &table->columns[i];
        bool time = is_virtual && sql_column_is_instant(column);
        if (column->hidden && form == SQL_FORM_VISIBLE)
            continue;
        sqlite3_str_appendf(text, "%s\"%w\"", i > 0 ? ", " : "", column->name);
        const char *hidden = is_virtual && column->hidden ? " HIDDEN" : "";
        if (column->declared != NULL && column->declared[0] != '\0')
            sqlite3_str_appendf(text, " \"%w%s\"", column->declared, hidden);
        else /* the word TEXT gives a date-time the affinity of a text */
            sqlite3_str_appendf(text, " %s%s%s%s",
                                column->type == KILN_ANY && hidden[0] != '\0'
                                    ? "BLOB" /* HIDDEN alone would have numeric affinity */
                                    : sql_type_name(column->type),
                                time ? " TEXT" : "", column->repeated ? " ARRAY" : "", hidden);
        if (time || column->collation != NULL)
            sqlite3_str_appendf(text, " COLLATE \"%w\"",
                                time ? SQL_TIME_COLLATION : column->collation);
    }
    sqlite3_str_appendall(text, ")");
    return sqlite3_str_finish(text);
}

/* ---- declarations ---------------------------------------------------------------------------- */

kiln_status
sql_declaration_put(kiln_sql *sql, const char *name, const char *text, bool flexible)
{
    char *value =
        text != NULL ? sqlite3_mprintf("%s%s", text, flexible ? SQL_FLEXIBLE_MARK : "") : NULL;
    kiln_coll coll;

    if (text != NULL && value == NULL)
        return sql_no_memory(sql);
    kiln_status rc =
        kiln_coll_open(sql->txn, SQL_DECLARATIONS, text != NULL ? KILN_COLL_CREATE : 0, &coll);
    if (rc == KILN_OK && text != NULL)
        rc = kiln_put(sql->txn, coll, name, strlen(name), value, strlen(value), KILN_PUT_REPLACE);
    else if (rc == KILN_OK)
        rc = kiln_delete(sql->txn, coll, name, strlen(name));
    sqlite3_free(value);
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

static kiln_status
declaration_read(const struct sql_table *table, char **text_out, bool *flexible_out)
{
    const size_t mark_size = strlen(SQL_FLEXIBLE_MARK);
    kiln_sql *sql = table->sql;
    kiln_slice value;
    kiln_coll coll;
    char key[SQL_NAME_BYTES + sizeof(SQL_TEXT_PREFIX SQL_TEXT_DECLARATION)];
    kiln_status rc = kiln_coll_open(
        sql->txn, sql->partition != NULL ? sql->partition : SQL_DECLARATIONS, 0, &coll);

    *text_out = NULL;
    *flexible_out = false;
    sqlite3_snprintf(sizeof(key), key, "%s%s",
                     sql->partition != NULL ? SQL_TEXT_PREFIX SQL_TEXT_DECLARATION : "",
                     table->name);
    if (rc == KILN_OK)
        rc = kiln_get(sql->txn, coll, key, strlen(key), &value);
    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
    const char *text = value.data;
    *flexible_out = sql_declaration_is_flexible(text, value.size);
    *text_out = sqlite3_mprintf("%.*s", (int)(value.size - (*flexible_out ? mark_size : 0)), text);
    return *text_out != NULL ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_declaration_get(const struct sql_table *table, char **text_out)
{
    bool flexible;

    return declaration_read(table, text_out, &flexible);
}

static kiln_status
fields_find(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        kiln_type type;
        SQL_KILN(sql, kiln_container_field_find(sql->txn, table->container, column->name,
                                                &column->path[0], &type));
        if (!sql_type_adopt(table, column, type))
            SQL_TRY(sql_fail(sql, KILN_NOTFOUND, "field '%s' has another type", column->name));
        column->path_count = 1;
        if (type != KILN_ANY &&
            (!table->exact_rowid || type == KILN_DATETIME || sql_column_is_json(column))) {
            sqlite3_free(column->declared);
            column->declared = NULL;
        }
    }
out:
    return rc;
}

/* A declaration that the dictionary no longer matches is ignored.  One that this SQLite cannot
 * compile makes the table read-only. */
static kiln_status
declared_load(struct sql_table *table)
{
    sqlite3 *shadow = NULL;
    char *text = NULL;
    kiln_status rc;

    SQL_TRY(declaration_read(table, &text, &table->flexible));
    if (text == NULL)
        goto out;
    SQL_TRY(sql_shadow_open(table->sql, &shadow));
    sql_collations_offer(shadow, SQL_COLLATIONS_STORED);
    rc = sql_shadow_run(table->sql, shadow, text);
    if (rc == KILN_OK)
        rc = sql_shadow_describe(shadow, table);
    table->exact_rowid = sql_object_find(table->sql, SQL_TABLE, table->name) != NULL;
    if (rc == KILN_OK)
        rc = fields_find(table);
    if (rc == KILN_INVALID || rc == KILN_NOTFOUND) {
        sql_table_unload(table);
        rc = rc == KILN_INVALID ? sql_copy(table->sql, table->sql->message, &table->refusal)
                                : KILN_OK;
    }
out:
    sqlite3_close(shadow);
    sqlite3_free(text);
    return rc;
}

/* A key of 0 or below is no record id, so these names must be columns.  A client that reads in
 * pages needs one name for the record id. */
static kiln_status
aliases_add(struct sql_table *table, bool paged)
{
    static const char *const names[] = {"rowid", "_rowid_", "oid"};
    struct sql_column *column;
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sizeof(names) / sizeof(*names) - paged; i++) {
        if (sql_column_find(table, names[i]) >= 0 || table->column_count >= SQL_COLUMNS_MAX)
            continue;
        SQL_TRY(sql_column_add(table, &column));
        column->type = KILN_INT;
        column->hidden = column->alias = true;
        column->path[column->path_count++] = table->columns[table->key_column].path[0];
        SQL_TRY(sql_copy(table->sql, names[i], &column->name));
    }
out:
    return rc;
}

static void
transform_note(struct sql_table *table, const kiln_index_part *part)
{
    uint32_t transform = part->flags & KILN_TRANSFORM_MASK;

    for (uint32_t i = 0; i < table->column_count && transform != 0; i++) {
        struct sql_column *column = &table->columns[i];
        size_t at = 0;

        if (column->path_count != part->path_count + 1 ||
            column->path[part->path_count] != part->field ||
            memcmp(column->path, part->path, part->path_count * sizeof(*part->path)) != 0)
            continue;
        while (at + 1 < SQL_TRANSFORMS_MAX && column->indexed[at] != 0 &&
               column->indexed[at] != transform)
            at++;
        column->indexed[at] = transform;
    }
}

static int
index_note(void *context, const kiln_index_info *index)
{
    struct sql_table *table = context;
    const kiln_index_part *part = &index->parts[0];

    if ((index->container != 0 && index->container != table->container) ||
        index->state != KILN_INDEX_READY)
        return 0;
    for (uint32_t p = 0; p < index->part_count; p++)
        transform_note(table, &index->parts[p]);
    if ((index->flags & KILN_UNIQUE) == 0)
        return 0;
    table->has_unique = true;
    for (uint32_t i = 0; i < table->column_count; i++) {
        struct sql_column *column = &table->columns[i];
        column->unique |= index->part_count == 1 && part->path_count == 0 &&
                          column->path_count == 1 && column->path[0] == part->field;
        for (const kiln_index_part *at = part; at < part + index->part_count; at++)
            column->in_unique |= column->path[0] == (at->path_count > 0 ? at->path[0] : at->field);
    }
    return 0;
}

kiln_status
sql_table_load(struct sql_table *table)
{
    return sql_table_load_from(table, NULL);
}

kiln_status
sql_table_load_from(struct sql_table *table, const struct sql_survey *survey)
{
    kiln_sql *sql = table->sql;
    kiln_status rc;

    if (table->loaded)
        return KILN_OK;
    table->key_column = -1;
    SQL_TRY(sql_read(sql));
    if (survey == NULL || survey->declared || sql->partition != NULL)
        SQL_TRY(declared_load(table));
    table->inferred = table->declaration == NULL;
    for (uint32_t i = 0; i < table->column_count; i++)
        table->inferred |= table->columns[i].type == KILN_GROUP;
    if (table->inferred)
        SQL_TRY(sql_infer(table, survey));
    if (table->inferred && table->declaration != NULL)
        SQL_TRY(sql_members_resolve(table));
    table->inferred &= survey == NULL;
    if (table->declaration != NULL) {
        SQL_TRY(sql_indexes_visit(sql, table, sql_index_columns_add, table));
        SQL_TRY(sql_paths_add(table));
    }
    if (table->exact_rowid && table->key_column >= 0)
        SQL_TRY(aliases_add(table, survey != NULL));
    SQL_KILN(sql, kiln_index_each(sql->txn, index_note, table));
    SQL_ASSERT(table->column_count > 0 && table->key_column < (int)table->column_count);
    table->loaded = true;
out:
    if (rc != KILN_OK)
        sql_table_unload(table);
    return rc;
}
