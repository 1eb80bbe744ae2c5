/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/dict_sql.c -- see dict_sql.h.  docs/internals/format.md has the rows.
 *
 * It reads only the words of a statement.  So it may refuse a change that concerns no statement,
 * because a word is equal by chance.  The SQL statement that it recommends then works.
 */
#include "engine/records/schema/dict_sql.h"

#include <stdio.h>
#include <string.h>

#include "engine/records/schema/records_schema.h"
#include "engine/records/store/stored_sql.h"

#define DECLARATIONS "kiln.sql"
#define OBJECTS "kiln.schema"

/* ---- statements ------------------------------------------------------------------------------ */

static struct stored_sql
tokens_of(kiln_slice value)
{
    const char *text = value.size > 0 ? value.data : "";

    return (struct stored_sql){.at = text, .end = text + value.size};
}

static bool
mentions(struct stored_sql tokens, const char *name)
{
    while (stored_sql_next(&tokens))
        if (stored_sql_names_match(tokens.text, name))
            return true;
    return false;
}

static bool
refers_to(struct stored_sql tokens, const char *table)
{
    while (stored_sql_next(&tokens))
        if (stored_sql_is_keyword(&tokens, "REFERENCES") && stored_sql_next(&tokens) &&
            stored_sql_names_match(tokens.text, table))
            return true;
    return false;
}

static bool
begins_constraint(const struct stored_sql *tokens)
{
    static const char *const words[] = {"CONSTRAINT", "PRIMARY", "UNIQUE", "CHECK", "FOREIGN"};

    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++)
        if (stored_sql_is_keyword(tokens, words[i]))
            return true;
    return false;
}

/* A column's name is the first word of an item in the outermost parentheses. */
static bool
declares(struct stored_sql tokens, const char *column)
{
    for (int item = -1; stored_sql_next(&tokens);) {
        if (tokens.depth != 1 || tokens.commas == item)
            continue;
        item = tokens.commas;
        if (!begins_constraint(&tokens) && stored_sql_names_match(tokens.text, column))
            return true;
    }
    return false;
}

/* Does one item have both the column's name, and the word PRIMARY or UNIQUE? */
static bool
may_be_key(struct stored_sql tokens, const char *column)
{
    bool is_key = false, has_column = false;

    for (int item = 0; !(is_key && has_column) && stored_sql_next(&tokens); item = tokens.commas) {
        if (tokens.commas != item)
            is_key = has_column = false;
        is_key |=
            stored_sql_is_keyword(&tokens, "PRIMARY") || stored_sql_is_keyword(&tokens, "UNIQUE");
        has_column |= tokens.depth > 0 && stored_sql_names_match(tokens.text, column);
    }
    return is_key && has_column;
}

size_t
dict_sql_key(const char *kind, const char *name, char key_out[DICT_SQL_KEY_BYTES])
{
    (void)snprintf(key_out, DICT_SQL_KEY_BYTES, "%s/%s", kind, name);
    for (char *at = key_out; *at != '\0'; at++)
        if (*at >= 'A' && *at <= 'Z')
            *at = (char)(*at - 'A' + 'a');
    return strlen(key_out);
}

ftk_status
dict_sql_view_refuse(const char *name)
{
    return FTK_FAIL(FTK_EXISTS,
                    "a view is already named '%.80s'; choose another name, or use DROP VIEW", name);
}

ftk_status
dict_sql_child_check(kiln_slice child, kiln_slice declaration, const char *table)
{
    if (child.size == strlen(table) && memcmp(child.data, table, child.size) == 0)
        return FTK_OK;
    if (!refers_to(tokens_of(declaration), table))
        return FTK_OK;
    return FTK_FAIL(FTK_STATE,
                    "cannot drop '%.50s': a foreign key of table '%.*s' refers to it; use DROP "
                    "TABLE \"%.50s\"",
                    table, child.size < 50 ? (int)child.size : 50, (const char *)child.data, table);
}

ftk_status
dict_sql_unique_check(kiln_slice declaration, const char *index, const char *column)
{
    if (!may_be_key(tokens_of(declaration), column))
        return FTK_OK;
    return FTK_FAIL(FTK_STATE,
                    "cannot drop or rename index '%.50s': a PRIMARY KEY or UNIQUE of its table may "
                    "need it; DROP INDEX \"%.50s\" drops it if none does",
                    index, index);
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* A stored statement.  All of it is borrowed until the transaction changes. */
struct row {
    kiln_coll coll;
    kiln_slice key, value;
    const char *kind, *name, *table; /* "table", "index", "trigger" or "view" */
    struct stored_sql tokens;
};

struct change {
    kiln_txn *txn;
    const struct dict *dict;
    const char *table, *column, *name;
};

typedef ftk_status row_visitor(const struct change *change, const struct row *row);

/* value_out->data is NULL if there is no such row. */
static ftk_status
row_get(kiln_txn *txn, const char *collection, const char *key, kiln_slice *value_out)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, collection, 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_get(txn, coll, key, strlen(key), value_out);
    if (rc != FTK_OK)
        *value_out = (kiln_slice){0};
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
object_exists(kiln_txn *txn, const char *kind, const char *name, bool *exists_out)
{
    char key[DICT_SQL_KEY_BYTES];
    kiln_slice value;

    (void)dict_sql_key(kind, name, key);
    const ftk_status rc = row_get(txn, OBJECTS, key, &value);

    *exists_out = value.data != NULL;
    return rc;
}

static ftk_status
row_delete(kiln_txn *txn, const char *collection, const char *key, size_t size)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, collection, 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_delete(txn, coll, key, size);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* False: the row has no statement.  `text` receives the table's name, or the object's kind. */
static bool
row_read(struct row *row, bool is_declaration, char text[DICT_SQL_KEY_BYTES])
{
    const int size = row->key.size < DICT_SQL_KEY_BYTES ? (int)row->key.size : DICT_SQL_KEY_BYTES;

    (void)snprintf(text, DICT_SQL_KEY_BYTES, "%.*s", size, (const char *)row->key.data);
    row->tokens = tokens_of(row->value);
    if (is_declaration) {
        row->kind = "table";
        row->name = row->table = text;
        return strlen(text) == row->key.size;
    }
    text[strcspn(text, "/")] = '\0';
    row->kind = text;
    return stored_sql_object(&row->tokens, &row->name, &row->table);
}

static ftk_status
rows_visit(const struct change *change, const char *collection, row_visitor *visit)
{
    char text[DICT_SQL_KEY_BYTES];
    kiln_cursor *cursor = NULL;
    struct row row;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(change->txn, collection, 0, &row.coll));
    FTK_TRY(kiln_cursor_open(change->txn, row.coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &row.key, &row.value));
        if (row_read(&row, strcmp(collection, DECLARATIONS) == 0, text))
            FTK_TRY(visit(change, &row));
    }
out:
    kiln_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
statements_visit(const struct change *change, row_visitor *visit)
{
    const ftk_status rc = rows_visit(change, DECLARATIONS, visit);

    return rc != FTK_OK ? rc : rows_visit(change, OBJECTS, visit);
}

/* ---- containers ------------------------------------------------------------------------------ */

/* SQL ignores case, and gives a name to the oldest container that has it. */
static bool
has_own_name(const struct dict *dict, const struct dict_container *container)
{
    struct dict_walk walk = dict_walk_begin(&dict->containers);

    for (const struct dict_container *other; (other = dict_walk_next(&walk)) != NULL;)
        if (other->number < container->number &&
            stored_sql_names_match(other->name, container->name))
            return false;
    return true;
}

ftk_status
dict_sql_name_check(struct records_txn *state, const char *name)
{
    bool is_view = false;
    const ftk_status rc =
        state->rules.is_exempt ? FTK_OK : object_exists(state->txn, "view", name, &is_view);

    return is_view ? dict_sql_view_refuse(name) : rc;
}

static ftk_status
child_check(const struct change *change, const struct row *row)
{
    return dict_sql_child_check(row->key, row->value, change->table);
}

static ftk_status
mention_find(const struct change *change, const struct row *row)
{
    const bool has_query = strcmp(row->kind, "view") == 0 || strcmp(row->kind, "trigger") == 0;

    if (has_query && mentions(row->tokens, change->table))
        return FTK_ANSWER(FTK_EXISTS, "a definition names the table");
    return FTK_OK;
}

ftk_status
dict_sql_is_mentioned(struct records_txn *state, uint32_t number, bool *is_out)
{
    const struct change change = {state->txn, state->dict,
                                  .table = dict_container_of(state->dict, number)->name};
    const ftk_status rc = rows_visit(&change, OBJECTS, mention_find);

    *is_out = rc == FTK_EXISTS;
    return *is_out ? FTK_OK : rc;
}

static ftk_status
rename_check(const struct change *change, const struct row *row)
{
    const bool is_table = strcmp(row->kind, "table") == 0;
    const bool is_own = stored_sql_names_match(row->table, change->table);

    if (is_own && strcmp(row->kind, "view") == 0)
        return FTK_OK; /* the container hides this view, and the rename repairs that */
    if (is_own || (is_table ? refers_to : mentions)(row->tokens, change->table))
        return FTK_FAIL(FTK_STATE,
                        "cannot rename '%.40s': the definition of %s '%.40s' names it; use ALTER "
                        "TABLE \"%.40s\" RENAME TO \"%.40s\"",
                        change->table, row->kind, row->name, change->table, change->name);
    if (is_table && stored_sql_names_match(row->name, change->name) &&
        dict_find(change->dict, DICT_KIND_CONTAINER, row->name, strlen(row->name)) != 0)
        return FTK_FAIL(FTK_EXISTS, "a table is already named '%.80s', and SQL ignores case",
                        row->name);
    return FTK_OK;
}

ftk_status
dict_sql_container_check(struct records_txn *state, uint32_t number, const char *name)
{
    const struct dict_container *container = dict_container_of(state->dict, number);
    struct change change = {state->txn, state->dict, .table = container->name, .name = name};
    ftk_status rc;

    if (state->rules.is_exempt)
        return FTK_OK;
    if (!has_own_name(state->dict, container))
        change.table = ""; /* no statement means it */
    if (name == NULL)
        return rows_visit(&change, DECLARATIONS, child_check);
    FTK_TRY(dict_sql_name_check(state, name));
    rc = statements_visit(&change, rename_check);
out:
    return rc;
}

static ftk_status
own_object_delete(const struct change *change, const struct row *row)
{
    char key[DICT_SQL_KEY_BYTES];

    if (!stored_sql_names_match(row->table, change->table))
        return FTK_OK;
    return row_delete(change->txn, OBJECTS, key, dict_sql_key(row->kind, row->name, key));
}

ftk_status
dict_sql_container_forget(struct records_txn *state, uint32_t number)
{
    const struct dict_container *container = dict_container_of(state->dict, number);
    const struct change change = {state->txn, .table = container->name};
    const size_t size = strlen(change.table);
    char key[DICT_SQL_KEY_BYTES];
    bool hides_view;
    ftk_status rc;

    if (state->rules.is_exempt || !has_own_name(state->dict, container))
        return FTK_OK;
    FTK_TRY(row_delete(state->txn, DECLARATIONS, change.table, size));
    FTK_TRY(row_delete(state->txn, OBJECTS, key, dict_sql_key("sequence", change.table, key)));
    FTK_TRY(object_exists(state->txn, "view", change.table, &hides_view));
    if (!hides_view)
        rc = rows_visit(&change, OBJECTS, own_object_delete);
out:
    return rc;
}

/* ---- fields ---------------------------------------------------------------------------------- */

static ftk_status
column_refuse(const struct change *change, const char *kind, const char *owner)
{
    if (change->name == NULL)
        return FTK_FAIL(FTK_STATE,
                        "cannot drop the field: the definition of %s '%.40s' names it; use ALTER "
                        "TABLE \"%.40s\" DROP COLUMN \"%.40s\"",
                        kind, owner, change->table, change->column);
    return FTK_FAIL(FTK_STATE,
                    "cannot rename the field: the definition of %s '%.32s' names it; use ALTER "
                    "TABLE \"%.32s\" RENAME COLUMN \"%.32s\" TO \"%.32s\"",
                    kind, owner, change->table, change->column, change->name);
}

static ftk_status
column_user_check(const struct change *change, const struct row *row)
{
    const bool is_table = strcmp(row->kind, "table") == 0;

    if (is_table && strcmp(row->name, change->table) == 0)
        return FTK_OK;
    if ((is_table ? refers_to : mentions)(row->tokens, change->table) &&
        mentions(row->tokens, change->column))
        return column_refuse(change, row->kind, row->name);
    return FTK_OK;
}

/* The field is what the column's name means in this container. */
static ftk_status
column_check(struct records_txn *state, const struct dict_container *container, uint32_t field,
             struct change change)
{
    kiln_column_info column = {.flags = KILN_COLUMN_USED};
    kiln_slice declaration;
    ftk_status rc;

    change.table = container->name;
    FTK_TRY(row_get(state->txn, DECLARATIONS, container->name, &declaration));
    if (declares(tokens_of(declaration), change.column))
        FTK_TRY(column_refuse(&change, "table", container->name));
    if (container->columns != NULL && dict_field_container(state->dict, field) == 0)
        FTK_TRY(columns_describe(state, container->number, field, &column));
    if ((column.flags & KILN_COLUMN_USED) != 0)
        rc = statements_visit(&change, column_user_check);
out:
    return rc;
}

ftk_status
dict_sql_field_check(struct records_txn *state, uint32_t number, const char *name)
{
    struct dict *dict = state->dict;
    const char *column = ((const struct dict_name *)dict_map_get(&dict->fields, number))->name;
    const struct change change = {state->txn, .column = column, .name = name};
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container;
    ftk_status rc = FTK_OK;

    if (state->rules.is_exempt)
        return FTK_OK;
    if (name != NULL && dict_field_is_computed(dict, number))
        return FTK_FAIL(FTK_STATE,
                        "cannot rename field '%.80s': SQL computes it; for a generated column, use "
                        "ALTER TABLE ... RENAME COLUMN",
                        column);
    dict_retain(dict);
    while (rc == FTK_OK && (container = dict_walk_next(&walk)) != NULL)
        if (dict_field_resolve(dict, container->number, column, strlen(column)) == number)
            rc = column_check(state, container, number, change);
    dict_release(dict);
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

ftk_status
dict_sql_index_check(struct records_txn *state, uint32_t number, const char *name)
{
    const struct dict *dict = state->dict;
    const struct dict_index *index = dict_map_get(&dict->index_map, number);
    bool has_statement, is_computed = false;
    kiln_slice declaration;
    ftk_status rc;

    if (state->rules.is_exempt || index->container == 0)
        return FTK_OK;
    if ((index->flags & KILN_UNIQUE) != 0) {
        const struct dict_name *first = dict_map_get(&dict->fields, index->parts[0].field);

        FTK_TRY(row_get(state->txn, DECLARATIONS, dict_container_of(dict, index->container)->name,
                        &declaration));
        FTK_TRY(dict_sql_unique_check(declaration, index->name, first->name));
    }
    FTK_TRY(object_exists(state->txn, "index", index->name, &has_statement));
    for (uint32_t i = 0; i < index->part_count; i++)
        is_computed |= dict_field_is_computed(dict, index->parts[i].field);
    if (name != NULL && has_statement)
        rc = FTK_FAIL(FTK_STATE,
                      "cannot rename index '%.60s': CREATE INDEX has defined it; use DROP INDEX "
                      "\"%.60s\", and create it again",
                      index->name, index->name);
    else if (name == NULL && is_computed)
        rc = FTK_FAIL(FTK_STATE,
                      "cannot drop index '%.60s': SQL computes its keys; use DROP INDEX \"%.60s\"",
                      index->name, index->name);
out:
    return rc;
}

ftk_status
dict_sql_index_forget(struct records_txn *state, uint32_t number)
{
    const struct dict_index *index = dict_map_get(&state->dict->index_map, number);
    char key[DICT_SQL_KEY_BYTES];

    if (state->rules.is_exempt || index->container == 0)
        return FTK_OK;
    return row_delete(state->txn, OBJECTS, key, dict_sql_key("index", index->name, key));
}
