/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_copies.c -- see sql/write/sql_copies.h. */
#include "sql/write/sql_copies.h"

#include "internal/kiln_shapes.h"
#include "sql/resolve/sql_origin.h"
#include "sql/sql_assert.h"
#include "sql/sql_write_internal.h"

enum { TWIN_TAGS = 2 << SQL_TAG_BOOLEAN | 2 << SQL_TAG_INSTANT | 2 << SQL_TAG_OBJECT };

/* ---- the columns that get copies ------------------------------------------------------------- */

static bool
may_have_twins(const struct sql_column *column)
{
    return column->type == KILN_ANY || sql_conversion_of(column) != SQL_CONVERTS_NOTHING;
}

/* In a trigger, a parameter stands for a column of NEW or OLD. */
static void
target_note(struct sql_write *write, int column, const struct sql_origin *origin)
{
    const bool is_copy = (origin->passes & SQL_PASSES_COLUMN) != 0 || origin->of_each ||
                         ((origin->passes & SQL_PASSES_PARAMETER) != 0 && write->is_step);

    if (column < 0)
        return;
    struct sql_copy *copy = &write->copied[column];
    const struct sql_column *widened = origin->widened.column;

    copy->is_copy |= is_copy;
    copy->is_widened |= widened != NULL;
    copy->is_typed |= widened == NULL && origin->column != NULL && may_have_twins(origin->column);
    copy->others |= widened != NULL ? sql_tags_of_types(origin->widened.other_types) : TWIN_TAGS;
    copy->is_own = widened == &write->table->columns[column] && !origin->widened.has_several &&
                   copy->others == 0;
}

/* `names` is NAMES, one NAME, or NULL for all columns that an INSERT gives. */
static void
targets_note(struct sql_write *write, const struct sql_node *names, struct sql_origins origins)
{
    const struct sql_table *table = write->table;
    const struct sql_node *name = names != NULL && names->kind == TREE_NAMES ? names->first : names;
    char word[SQL_NAME_BYTES];
    uint32_t next = 0;

    for (uint32_t i = 0; name != NULL && i < origins.count; i++, name = name->next)
        if (sql_token_name(name->name, word))
            target_note(write, sql_column_find(table, word), &origins.items[i]);
    for (uint32_t i = 0; names == NULL && i < table->column_count && next < origins.count; i++)
        if (!table->columns[i].hidden && table->columns[i].expression == NULL)
            target_note(write, (int)i, &origins.items[next++]);
}

static kiln_status
copied_find(struct sql_write *write)
{
    const uint64_t storing = TREE_BIT(TREE_INSERT) | TREE_BIT(TREE_ASSIGNMENT);
    struct sql_tracer tracer = {0};
    kiln_status rc;

    write->copied = sql_alloc(write->table->column_count * sizeof(*write->copied));
    if (write->copied == NULL)
        return sql_no_memory(write->sql);
    SQL_TRY(sql_tracer_begin(write->sql, write->text, &tracer));
    SQL_EACH_NODE (at, tracer.sources.tree->root, storing) {
        const bool inserts = at->kind == TREE_INSERT;
        const struct sql_node *value = inserts ? sql_node_child(at, TREE_QUERY) : at->last;
        struct sql_origin origin;
        struct sql_origins origins = {&origin, 1};

        if (value == NULL)
            continue;
        if (value->kind == TREE_QUERY)
            SQL_TRY(sql_origins_of_query(&tracer, value, &origins));
        else if (value->kind == TREE_ROW)
            SQL_TRY(sql_origins_of_row(&tracer, value, &origins));
        else
            SQL_TRY(sql_origin_find(&tracer, value, &origin));
        targets_note(write, inserts ? sql_node_child(at, TREE_NAMES) : at->first, origins);
    }
    for (uint32_t i = 0; i < write->table->column_count; i++) /* it may read another row */
        write->copied[i].is_own &=
            !write->is_step && !sql_node_has(tracer.sources.tree->root, TREE_FROM);
out:
    sql_tracer_end(&tracer);
    if (rc != KILN_OK) {
        sqlite3_free(write->copied);
        write->copied = NULL;
    }
    return rc;
}

kiln_status
sql_copy_of_text(struct sql_table *table, int column, struct sql_span text,
                 struct sql_copy *copy_out)
{
    struct sql_write write = {
        .sql = table->sql, .table = table, .text = sqlite3_mprintf("%.*s", SQL_SPAN(text))};
    const kiln_status rc = write.text != NULL ? copied_find(&write) : sql_no_memory(table->sql);

    *copy_out = rc == KILN_OK ? write.copied[column] : (struct sql_copy){0};
    sqlite3_free(write.copied);
    sqlite3_free(write.text);
    return rc;
}

kiln_status
sql_copy_find(const struct sql_row *row, const struct sql_column *column, struct sql_copy *copy_out)
{
    struct sql_write *write = row->write;
    const bool copies_table = row->sql->copies.copier == SQL_COPIER_CREATE_TABLE;
    kiln_status rc = KILN_OK;

    *copy_out = (struct sql_copy){.is_copy = copies_table,
                                  .is_widened = copies_table && sql_column_is_widened(column)};
    if (!copies_table && row->given == NULL && row->values != NULL)
        return sql_copy_of_triggers(row, (int)(column - row->table->columns), copy_out);
    if (copies_table || write == NULL || write->table != row->table)
        return rc;
    SQL_TRY(write->copied != NULL ? KILN_OK : copied_find(write));
    *copy_out = write->copied[column - row->table->columns];
out:
    return rc;
}

kiln_status
sql_copy_shapes(const struct sql_row *row, const struct sql_column *column, sqlite3_value *value,
                unsigned *shapes_out)
{
    const struct sql_copies *copies = &row->sql->copies;
    const enum sql_tag tag = sql_tag_of_value(value);
    struct sql_copy copy;
    kiln_datum text;
    kiln_status rc = KILN_OK;

    *shapes_out = KILN_SHAPES_NONE;
    if (copies->count == 0)
        return rc;
    SQL_TRY(sql_copy_find(row, column, &copy));
    if (!copy.is_copy || sqlite3_value_subtype(value) == SQL_JSON_SUBTYPE)
        goto out;
    if (tag != SQL_TAG_NONE)
        *shapes_out = tag == SQL_TAG_ARRAY ? KILN_SHAPES_ARRAY : KILN_SHAPES_SCALAR;
    else if (sql_datum_of_value(value, &text))
        *shapes_out = sql_copies_find(copies, &text);
    else
        rc = sql_no_memory(row->sql);
out:
    return rc;
}
