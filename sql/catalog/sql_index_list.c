/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_index_list.c -- the indexes of a table, and the columns that they add. */
#include "internal/kiln_provisional.h"
#include "sql/sql_schema_internal.h"

kiln_status
sql_index_find(kiln_sql *sql, const char *name, kiln_index_info *info_out)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    uint32_t count;
    kiln_status rc;

    info_out->index = 0;
    SQL_KILN(sql, kiln_index_numbers(sql->txn, 0, name, numbers, &count));
    for (uint32_t i = 0; i < count && (i == 0 || strcmp(name, info_out->name) != 0); i++) {
        info_out->size = sizeof(*info_out);
        SQL_KILN(sql, kiln_index_describe(sql->txn, numbers[i], info_out));
    }
out:
    return rc;
}

struct visiting {
    kiln_status (*visit)(void *context, const kiln_index_info *index);
    void *context;
    kiln_status status;
};

static int
any_visit(void *context, const kiln_index_info *index)
{
    struct visiting *visiting = context;

    if (strncmp(index->name, SQL_EXPIRY_INDEX, strlen(SQL_EXPIRY_INDEX)) == 0)
        return 0;
    if (kiln_index_is_provisional(index->name))
        return 0;
    visiting->status = visiting->visit(visiting->context, index);
    return visiting->status != KILN_OK;
}

kiln_status
sql_indexes_each(const struct sql_table *table,
                 int (*each)(void *context, const kiln_index_info *index), void *context)
{
    kiln_index numbers[KILN_CONTAINER_INDEXES_MAX];
    kiln_index_info index = {.size = sizeof(index)};
    uint32_t count;
    kiln_status rc = kiln_index_numbers(table->sql->txn, table->container, NULL, numbers, &count);

    for (uint32_t i = 0; i < count && rc == KILN_OK; i++) {
        rc = kiln_index_describe(table->sql->txn, numbers[i], &index);
        if (rc == KILN_OK && each(context, &index) != 0)
            rc = KILN_CANCELED;
    }
    return rc;
}

static int
own_visit(void *context, const kiln_index_info *index)
{
    return index->container != 0 && any_visit(context, index);
}

kiln_status
sql_indexes_visit(kiln_sql *sql, const struct sql_table *table,
                  kiln_status (*visit)(void *context, const kiln_index_info *index), void *context)
{
    struct visiting visiting = {visit, context, KILN_OK};
    kiln_status rc = table != NULL ? sql_indexes_each(table, own_visit, &visiting)
                                   : kiln_index_each(sql->txn, any_visit, &visiting);

    return visiting.status != KILN_OK ? visiting.status : sql_kiln(sql, rc);
}

const char *
sql_index_stored(const struct sql_table *table, const char *name)
{
    const struct sql_object *object = sql_object_find(table->sql, SQL_INDEX, name);

    return object != NULL && strcmp(object->table, table->name) == 0 ? object->text : NULL;
}

kiln_status
sql_index_text(const struct sql_table *table, const kiln_index_info *index, char **text_out)
{
    kiln_sql *sql = table->sql;
    const char *stored = sql_index_stored(table, index->name);
    char name[KILN_NAME_MAX + 1];
    kiln_status rc = KILN_OK;

    if (stored != NULL)
        return sql_copy(sql, stored, text_out);
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_str_appendf(text, "CREATE %sINDEX \"%w\" ON \"%w\"(",
                        (index->flags & KILN_UNIQUE) != 0 ? "UNIQUE " : "", index->name,
                        table->name);
    for (uint32_t p = 0; p < index->part_count; p++) {
        const kiln_index_part *part = &index->parts[p];
        sqlite3_str_appendall(text, p > 0 ? ", \"" : "\"");
        for (uint32_t i = 0; i <= part->path_count; i++) {
            kiln_field field = i < part->path_count ? part->path[i] : part->field;
            SQL_KILN(sql, kiln_field_name(sql->txn, field, name, sizeof(name)));
            sqlite3_str_appendf(text, "%s%w", i > 0 ? "." : "", name);
        }
        if ((part->flags & KILN_TRANSFORM_MASK) != 0)
            sqlite3_str_appendf(text, "\" COLLATE \"%w",
                                kiln_transform_name(part->flags & KILN_TRANSFORM_MASK));
        sqlite3_str_appendall(text, (part->flags & KILN_DESCENDING) != 0 ? "\" DESC" : "\"");
    }
    sqlite3_str_appendall(text, ")");
out:
    *text_out = sqlite3_str_finish(text);
    return rc == KILN_OK && *text_out == NULL ? sql_no_memory(sql) : rc;
}

int
sql_index_constraint(const struct sql_table *table, const kiln_index_info *index)
{
    size_t size = strlen(index->name);

    if (table->declaration == NULL || (index->flags & KILN_UNIQUE) == 0 ||
        sql_index_stored(table, index->name) != NULL)
        return 0;
    while (size > 0 && index->name[size - 1] >= '0' && index->name[size - 1] <= '9')
        size--;
    if (size > 5 && memcmp(index->name + size - 5, "_pkey", 5) == 0)
        return sql_has_keyword(table->declaration, "PRIMARY") ? 'p' : 0;
    if (size > 4 && memcmp(index->name + size - 4, "_key", 4) == 0)
        return sql_has_keyword(table->declaration, "UNIQUE") ? 'u' : 0;
    return 0;
}

/* The expression of a key; NULL without memory. */
static char *
key_expression(const struct sql_table *table, const char *text, uint32_t number)
{
    static const char one[] = "1";
    struct sql_index_spans spans;
    char name[SQL_NAME_BYTES];

    if (sql_index_spans_find(table->sql, text, &spans) != KILN_OK)
        return NULL;
    const struct sql_span key = number < spans.count ? spans.keys[number] : sql_span_of(one);
    const struct sql_token first = sql_token_at(key.text);
    const bool is_name = first.text + first.size == key.end && sql_token_name(first, name);
    const int owner = is_name ? sql_path_owner(table, name) : -1;

    if (owner >= 0)
        return sql_path_expression(table, (uint32_t)owner, name);
    if (spans.condition.text != NULL)
        return sqlite3_mprintf("CASE WHEN (%.*s\n) THEN (%.*s) END", SQL_SPAN(spans.condition),
                               SQL_SPAN(key));
    return sqlite3_mprintf("%.*s", SQL_SPAN(key));
}

static kiln_status
key_column_add(struct sql_table *table, const char *text, uint32_t number, const char *name,
               kiln_field field)
{
    struct sql_column *column;
    kiln_status rc;

    SQL_TRY(sql_column_add(table, &column));
    column->type = KILN_ANY;
    column->hidden = true;
    column->is_unfilled = kiln_field_is_provisional(name);
    column->path[column->path_count++] = field;
    SQL_TRY(sql_copy(table->sql, name, &column->name));
    column->expression = key_expression(table, text, number);
    if (column->expression == NULL)
        rc = sql_no_memory(table->sql);
out:
    return rc;
}

static kiln_status
columns_add(void *context, const kiln_index_info *index)
{
    struct sql_table *table = context;
    const char *text = sql_index_stored(table, index->name);
    kiln_field_info field = {.size = sizeof(field)};
    kiln_status rc = KILN_OK;

    bool orders = table->without_rowid && sql_index_constraint(table, index) == 'p';
    for (uint32_t p = 0; p < index->part_count; p++) {
        kiln_field number = index->parts[p].field;
        for (uint32_t i = 0; i < table->column_count && orders; i++)
            if (table->columns[i].primary != 0 && table->columns[i].path[0] == number)
                table->columns[i].primary_flags = index->parts[p].flags;
        SQL_KILN(table->sql, kiln_field_describe(table->sql->txn, number, &field));
        if ((field.flags & KILN_FIELD_COMPUTED) == 0 || sql_column_find(table, field.name) >= 0)
            continue;
        if (sql_path_owner(table, field.name) >= 0)
            SQL_TRY(sql_path_add(table, field.name, number));
        else if (text != NULL)
            SQL_TRY(key_column_add(table, text, p, field.name, number));
        else
            SQL_TRY(sql_expression_lost(table, index));
    }
out:
    return rc;
}

static int
provisional_visit(void *context, const kiln_index_info *index)
{
    struct visiting *visiting = context;

    if (kiln_index_is_provisional(index->name) && index->container != 0)
        visiting->status = visiting->visit(visiting->context, index);
    return visiting->status != KILN_OK;
}

kiln_status
sql_index_columns_add(struct sql_table *table)
{
    struct visiting visiting = {columns_add, table, KILN_OK};
    kiln_status rc = sql_indexes_visit(table->sql, table, columns_add, table);

    if (rc != KILN_OK)
        return rc;
    rc = sql_indexes_each(table, provisional_visit, &visiting);
    return visiting.status != KILN_OK ? visiting.status : sql_kiln(table->sql, rc);
}

uint32_t
sql_update_order(const struct sql_table *table, kiln_column order_out[KILN_INDEX_PARTS_MAX])
{
    uint32_t count = 0;

    order_out[0] = (kiln_column){0};
    for (uint32_t i = 0; i < table->column_count && table->without_rowid; i++) {
        const struct sql_column *column = &table->columns[i];
        if (column->primary == 0)
            continue;
        SQL_ASSERT(column->primary <= KILN_INDEX_PARTS_MAX);
        order_out[column->primary - 1] =
            (kiln_column){.flags = column->primary_flags & KILN_DESCENDING,
                          .path = {.fields = column->path,
                                   .count = 1,
                                   .collation = column->primary_flags & KILN_TRANSFORM_MASK}};
        count++;
    }
    return count > 0 ? count : 1;
}

int
sql_column_of_part(const struct sql_table *table, const kiln_index_part *part)
{
    for (uint32_t i = 0; i < table->column_count && part->path_count == 0; i++) {
        const struct sql_column *column = &table->columns[i];
        if (column->path_count == 1 && column->path[0] == part->field && !column->repeated)
            return (int)i;
    }
    return -1;
}

struct automatic {
    const struct sql_table *table;
    const struct sql_key *key;
    kiln_index_info *found;
};

static kiln_status
automatic_match(void *context, const kiln_index_info *index)
{
    const struct automatic *sought = context;
    const struct sql_key *key = sought->key;
    bool matches = index->part_count == key->count && sql_index_constraint(sought->table, index);

    for (uint32_t i = 0; i < key->count && matches; i++)
        matches = sql_column_of_part(sought->table, &index->parts[i]) == key->parts[i].column;
    if (matches)
        *sought->found = *index;
    return KILN_OK;
}

kiln_status
sql_index_resolve(kiln_sql *sql, const char *name, kiln_index_info *info_out)
{
    static const char prefix[] = "sqlite_autoindex_";
    const char *number = strrchr(name, '_');
    char owner[SQL_NAME_BYTES];
    kiln_status rc = sql_index_find(sql, name, info_out);

    if (rc != KILN_OK || sqlite3_strnicmp(name, prefix, (int)strlen(prefix)) != 0)
        return rc;
    const char *first = name + strlen(prefix);

    sqlite3_snprintf(sizeof(owner), owner, "%.*s", number > first ? (int)(number - first) : 0,
                     first);
    struct sql_table *table = sql_table_find(sql, owner);

    if (table != NULL)
        rc = sql_table_load(table);
    if (rc != KILN_OK || table == NULL || table->definition == NULL)
        return rc;
    for (const struct sql_key *key = table->definition->keys; key != NULL; key = key->next)
        if (sqlite3_stricmp(key->name, name) == 0)
            return sql_indexes_visit(sql, table, automatic_match,
                                     &(struct automatic){table, key, info_out});
    return KILN_OK;
}
