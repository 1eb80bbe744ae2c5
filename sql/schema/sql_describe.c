/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_describe.c -- the pragmas that describe a table, from its definition. */
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

#define WIDTH_OF(row) (uint32_t)(sizeof(row) / sizeof(*(row)))

kiln_status
sql_table_list(struct sql_table *table, struct sql_rows *rows)
{
    kiln_status rc = sql_table_load(table);
    uint32_t count = 0;

    while (count < table->column_count && !table->columns[count].hidden)
        count++;
    const kiln_datum row[] = {sql_text_datum("main"),
                              sql_text_datum(table->name),
                              sql_text_datum("table"),
                              sql_integer_datum(count),
                              sql_integer_datum(table->without_rowid),
                              sql_integer_datum(table->strict)};
    return rc == KILN_OK ? sql_rows_add(table->sql, rows, row, WIDTH_OF(row)) : rc;
}

/* Only table_xinfo, which has one more column, shows generated columns. */
kiln_status
sql_columns_list(const struct sql_table *table, uint32_t width, struct sql_rows *rows)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0, number = 0; i < table->definition->column_count && rc == KILN_OK; i++) {
        const struct sql_defined_column *column = &table->definition->columns[i];
        const kiln_datum row[] = {sql_integer_datum(number),
                                  sql_text_datum(column->name),
                                  sql_text_datum(column->type),
                                  sql_integer_datum(column->not_null),
                                  sql_text_datum(column->default_text),
                                  sql_integer_datum(column->primary),
                                  sql_integer_datum(column->generated)};
        if (column->generated != 0 && width < WIDTH_OF(row))
            continue;
        rc = sql_rows_add(table->sql, rows, row, width);
        number++;
    }
    return rc;
}

kiln_status
sql_foreign_keys_list(const struct sql_table *table, struct sql_rows *rows)
{
    static const char *const actions[] = {[SQL_NO_ACTION] = "NO ACTION",
                                          [SQL_RESTRICT] = "RESTRICT",
                                          [SQL_SET_NULL] = "SET NULL",
                                          [SQL_SET_DEFAULT] = "SET DEFAULT",
                                          [SQL_CASCADE] = "CASCADE"};
    const struct sql_foreign_key *key =
        table->definition != NULL ? table->definition->foreign_keys : NULL;
    kiln_status rc = KILN_OK;

    for (uint32_t number = 0; key != NULL; key = key->next, number++) {
        for (uint32_t i = 0; i < key->count && rc == KILN_OK; i++) {
            const kiln_datum row[] = {sql_integer_datum(number),
                                      sql_integer_datum(i),
                                      sql_text_datum(key->parent),
                                      sql_text_datum(table->columns[key->parts[i].from].name),
                                      sql_text_datum(key->parts[i].to),
                                      sql_text_datum(actions[key->on_update]),
                                      sql_text_datum(actions[key->on_delete]),
                                      sql_text_datum("NONE")};
            rc = sql_rows_add(table->sql, rows, row, WIDTH_OF(row));
        }
    }
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

struct keys {
    const struct sql_table *table;
    struct sql_arena arena;
    struct sql_key *first; /* the newest */
    bool needs_shadow;
};

static kiln_status
key_add(void *context, const kiln_index_info *index)
{
    struct keys *keys = context;
    const char *text = sql_index_stored(keys->table, index->name);
    struct sql_key *key;

    if (text == NULL) {
        keys->needs_shadow |= sql_index_constraint(keys->table, index) == 0;
        return KILN_OK;
    }
    const kiln_status rc =
        sql_key_read(keys->table, text, SQL_TEXT_STORED, &keys->arena, &key, &text);

    if (rc != KILN_OK)
        return rc;
    key->next = keys->first;
    keys->first = key;
    return KILN_OK;
}

kiln_status
sql_indexes_list(const struct sql_table *table, struct sql_rows *rows, bool *is_done_out)
{
    struct keys keys = {.table = table, .needs_shadow = table->definition == NULL};
    uint32_t number = 0;
    kiln_status rc;

    keys.first = table->definition != NULL ? table->definition->keys : NULL;
    SQL_TRY(sql_indexes_visit(table->sql, table, key_add, &keys));
    *is_done_out = !keys.needs_shadow;
    for (const struct sql_key *key = keys.first; key != NULL && *is_done_out; key = key->next) {
        const char *origin = key->origin == 'c' ? "c" : key->origin == 'u' ? "u" : "pk";
        const kiln_datum row[] = {sql_integer_datum(number++), sql_text_datum(key->name),
                                  sql_integer_datum(key->unique), sql_text_datum(origin),
                                  sql_integer_datum(key->partial)};
        SQL_TRY(sql_rows_add(table->sql, rows, row, WIDTH_OF(row)));
    }
out:
    sql_arena_free(&keys.arena);
    return rc;
}

/* index_xinfo, which has more columns, also lists the rowid. */
static kiln_status
parts_list(const struct sql_table *table, const struct sql_key *key, uint32_t width,
           struct sql_rows *rows)
{
    const struct sql_key_part rowid = {-1, false, "BINARY"};
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i <= key->count && rc == KILN_OK; i++) {
        const struct sql_key_part *part = i < key->count ? &key->parts[i] : &rowid;
        const kiln_datum row[] = {
            sql_integer_datum(i),
            sql_integer_datum(part->column),
            sql_text_datum(part->column >= 0 ? table->columns[part->column].name : NULL),
            sql_integer_datum(part->descending),
            sql_text_datum(part->collation != NULL
                               ? part->collation
                               : table->definition->columns[part->column].collation),
            sql_integer_datum(i < key->count)};
        if (i < key->count || width == WIDTH_OF(row))
            rc = sql_rows_add(table->sql, rows, row, width);
    }
    return rc;
}

kiln_status
sql_index_parts_list(const struct sql_table *table, const char *name, uint32_t width,
                     struct sql_rows *rows, bool *is_done_out)
{
    const char *text = sql_index_stored(table, name);
    struct sql_arena arena = {0};
    kiln_status rc = KILN_OK;

    if (table->definition == NULL || table->without_rowid)
        return KILN_OK;
    struct sql_key *key = table->definition->keys;
    while (key != NULL && sqlite3_stricmp(key->name, name) != 0)
        key = key->next;
    if (key == NULL && text != NULL)
        SQL_TRY(sql_key_read(table, text, SQL_TEXT_STORED, &arena, &key, &text));
    *is_done_out = key != NULL;
    for (uint32_t i = 0; *is_done_out && i < key->count; i++)
        *is_done_out = (uint32_t)key->parts[i].column < table->definition->column_count;
    if (*is_done_out)
        rc = parts_list(table, key, width, rows);
out:
    sql_arena_free(&arena);
    return rc;
}
