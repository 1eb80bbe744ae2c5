/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_record.c -- builds a row's record from a statement's values, keys and defaults. */
#include "internal/kiln_shapes.h"
#include "sql/catalog/sql_shapes.h"
#include "sql/sql_write_internal.h"

/* Reading the highest key costs about as much as so many checks of a given one. */
enum { KEYS_CHECKED_MAX = 8 };

unsigned
sql_row_subtype(const struct sql_row *row, int column)
{
    if (row->is_json != NULL && row->is_json[column])
        return SQL_JSON_SUBTYPE;
    if (row->values == NULL || (row->given != NULL && !row->given[column]))
        return 0;
    const unsigned subtype = sqlite3_value_subtype(row->values[column]);

    if (subtype != SQL_JSON_SUBTYPE) /* a tag describes the source, and not the stored value */
        return 0;
    /* For a native table, such rows pass through a temporary table, which drops subtypes. */
    if (row->verb != SQL_UPDATE && row->write != NULL && row->write->copies_rows)
        return 0;
    return subtype;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Reads the highest INTEGER PRIMARY KEY, which is 0 in an empty table. */
static kiln_status
key_max_read(struct sql_table *table, bool *any_out)
{
    kiln_query **query = &table->rules->key_query;
    kiln_sql *sql = table->sql;
    kiln_path path = {.fields = table->columns[table->key_column].path, .count = 1};
    kiln_term exists = {.op = KILN_OP_EXISTS, .path = path};
    kiln_column key = {.path = path}, order = {.flags = KILN_DESCENDING, .path = path};
    kiln_query_options options = {.size = sizeof(options),
                                  .container = table->container,
                                  .where = &exists,
                                  .where_count = 1,
                                  .columns = &key,
                                  .column_count = 1,
                                  .order = &order,
                                  .order_count = 1};
    kiln_query_args args = {.size = sizeof(args), .limit = 1};
    kiln_rows rows;
    kiln_status rc;

    if (*query == NULL)
        SQL_KILN(sql, kiln_query_new(sql->txn, &options, query));
    SQL_KILN(sql, kiln_query_start(*query, sql->txn, &args));
    rc = kiln_query_next(*query, sql->txn, 1, &rows);
    *any_out = rc == KILN_OK;
    table->key_max = rc == KILN_OK ? rows.values[0].integer : 0;
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
    kiln_query_stop(*query);
out:
    return rc;
}

/* Keys usually ascend, and one above all others needs no search. */
kiln_status
sql_key_may_exist(const struct sql_row *row, bool *may_out)
{
    struct sql_rules *rules = row->rules;
    bool any;

    *may_out = true;
    if (rules->bound_epoch != row->sql->epoch)
        rules->keys_checked = 0;
    rules->bound_epoch = row->sql->epoch;
    if (rules->keys_checked < KEYS_CHECKED_MAX) {
        if (++rules->keys_checked < KEYS_CHECKED_MAX)
            return KILN_OK;
        kiln_status rc = key_max_read(row->table, &any);
        rules->key_bound = rc == KILN_OK ? row->table->key_max : INT64_MAX;
        if (rc != KILN_OK)
            return rc;
    }
    *may_out = row->key <= rules->key_bound;
    return KILN_OK;
}

/* Reads the highest record id, which is 0 in an empty table. */
static kiln_status
id_max_read(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_record_cursor *cursor = NULL;
    uint64_t id, count;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &id));
    SQL_KILN(sql, kiln_container_count(sql->txn, table->container, &count));
    if (count == 0) {
        id = 0;
    } else if (count != id) {
        SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, 0, &cursor));
        SQL_KILN(sql, kiln_record_cursor_last(cursor, &id, sql->record));
    }
    table->key_max = id < INT64_MAX ? (int64_t)id : INT64_MAX;
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* The number that a new key or id must exceed. */
static kiln_status
key_last(struct sql_table *table, bool unused, int64_t *last_out)
{
    kiln_sql *sql = table->sql;
    int64_t sequence = INT64_MIN;
    uint64_t id = 0;
    kiln_status rc = KILN_OK;

    if (unused) {
        SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &id));
        *last_out = id < INT64_MAX ? (int64_t)id : INT64_MAX;
        goto out;
    }
    if (table->key_epoch != sql->epoch) {
        bool any = true;
        SQL_TRY(table->key_column >= 0 ? key_max_read(table, &any) : id_max_read(table));
        table->key_epoch = any ? sql->epoch : 0;
    }
    if (table->autoincrement)
        SQL_TRY(sql_sequence_get(table, &sequence));
    *last_out = sequence > table->key_max ? sequence : table->key_max;
out:
    return rc;
}

kiln_status
sql_key_next(struct sql_table *table, bool unused, int64_t *key_out, bool *any_out)
{
    kiln_sql *sql = table->sql, *base = sql_base_of(sql);
    int64_t last, stored;
    kiln_status rc;

    SQL_TRY(key_last(table, unused, &last));
    if (base != NULL) {
        struct sql_table *whole = sql_table_of_container(base, table->container);
        if (sql_writing_begin(base) != KILN_OK || sql_table_load(whole) != KILN_OK ||
            sql_rules_load(whole) != KILN_OK || key_last(whole, unused, &stored) != KILN_OK ||
            (last = stored > last ? stored : last) >= (int64_t)SQL_KEYS_END / 2)
            SQL_TRY(sql_base_refuse(sql));
    }
    *any_out = last < INT64_MAX;
    *key_out = *any_out ? last + 1 : 0;
    if (sql->key_choose == NULL || !sql_key_is_id(*key_out))
        goto out;
    *key_out = sql->key_choose(sql->key_context, table->container, *key_out);
    if (*key_out <= last && kiln_record_get(sql->txn, table->container, (uint64_t)*key_out,
                                            sql->record) != KILN_NOTFOUND)
        rc = sql_fail(sql, KILN_CONFLICT, "another transaction has used a generated key");
out:
    return rc;
}

kiln_status
sql_key_choose(struct sql_row *row)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    int64_t key = 0;
    bool any = false;
    kiln_status rc;

    if (sql->remote != NULL && sql->remote->base == NULL)
        return sql_remote_key_choose(row);
    SQL_TRY(sql_key_next(table, false, &key, &any));
    if (table->key_column < 0) {
        row->id = (uint64_t)key;
        goto out;
    }
    if (!any)
        SQL_TRY(sql_fail(sql, KILN_TOOBIG, "table %s: the INTEGER PRIMARY KEY has no next value",
                         table->name));
    row->key = key;
    row->key_is_new = true;
    row->lacks_key = false;
    SQL_KILN(sql,
             kiln_record_int(row->record, table->columns[table->key_column].path[0], row->key));
out:
    return rc;
}

/* ---- setting a column ------------------------------------------------------------------------ */

kiln_status
sql_item_append(kiln_record *record, const kiln_item *item)
{
    switch (item->type) {
    case KILN_INT: return kiln_record_int(record, item->field, item->integer);
    case KILN_DOUBLE: return kiln_record_double(record, item->field, item->real);
    case KILN_TEXT: return kiln_record_text(record, item->field, item->data.data, item->data.size);
    default: return kiln_record_append(record, item, 1);
    }
}

bool
sql_items_are_identical(const kiln_item *a, const kiln_item *b)
{
    if (a->type != b->type)
        return false;
    if (a->type != KILN_TEXT && a->type != KILN_BYTES)
        return a->type == KILN_DOUBLE ? a->real == b->real : a->integer == b->integer;
    return a->data.size == b->data.size &&
           (a->data.size == 0 || memcmp(a->data.data, b->data.data, a->data.size) == 0);
}

/* An edit finds members by their field, so it would leave an unbound one in the record. */
static kiln_status
column_bind(struct sql_row *row, const struct sql_column *column)
{
    kiln_path path = {.fields = column->path, .count = column->path_count};
    kiln_sql *sql = row->sql;
    bool changed;
    kiln_status rc;

    SQL_TRY(sql_items_get(sql, row->record, &sql->found));
    SQL_TRY(sql_items_bind(sql, &sql->found, path, &changed));
    if (changed)
        rc = sql_items_put(sql, &sql->found, row->record);
out:
    return rc;
}

/* Replaces all occurrences of the column with an item or with the fields of `values`.  With
 * neither, it removes them. */
static kiln_status
column_replace(struct sql_row *row, const struct sql_column *column, const kiln_item *item,
               const kiln_record *values)
{
    kiln_step steps[SQL_PATH_MAX];
    kiln_edit edit = {.kind = item != NULL || values != NULL ? KILN_EDIT_SET : KILN_EDIT_REMOVE,
                      .path = steps,
                      .path_count = column->path_count,
                      .items = item,
                      .item_count = item != NULL,
                      .record = values};
    kiln_status rc =
        sql_column_is_json(column) && !row->appends ? column_bind(row, column) : KILN_OK;

    if (rc != KILN_OK)
        return rc;
    for (uint32_t i = 0; i < column->path_count; i++)
        steps[i] = (kiln_step){column->path[i], i + 1 == column->path_count ? KILN_EVERY : 0};
    rc = kiln_record_edit(row->record, &edit, 1);
    return rc == KILN_NOTFOUND && edit.kind == KILN_EDIT_REMOVE ? KILN_OK : sql_kiln(row->sql, rc);
}

static kiln_status
json_set(struct sql_row *row, const struct sql_column *column, sqlite3_value *value)
{
    size_t count = 0;
    kiln_item first;
    kiln_status rc = sql_json_read(row->table, column, value, 0);

    if (rc == KILN_NOTFOUND) {
        SQL_TRY(sql_row_guard(row));
        rc = sql_json_read(row->table, column, value, KILN_JSON_DEFINE);
    }
    SQL_TRY(rc);
    rc = kiln_record_find(row->sql->part, column->path[column->path_count - 1], 0, &first);
    row->has_null |= rc != KILN_OK;
    (void)kiln_record_items_marked(row->sql->part, NULL, 0, &count); /* [] has only marks */
    rc = column_replace(row, column, NULL, count > 0 ? row->sql->part : NULL);
out:
    return rc;
}

/* An UPDATE that stores a key again cannot make it conflict.  Programs often set all columns. */
static bool
keeps_value(const struct sql_row *row, const struct sql_column *column, const kiln_item *item)
{
    kiln_item old;

    return row->old != NULL && item != NULL && column->path_count == 1 &&
           kiln_record_find(row->record, column->path[0], 0, &old) == KILN_OK &&
           sql_items_are_identical(&old, item);
}

/* `item` NULL is null.  `appends`: the record does not have the column yet. */
static kiln_status
item_set(struct sql_row *row, const struct sql_column *column, const kiln_item *item, bool appends)
{
    struct sql_table *table = row->table;
    bool is_key = column - table->columns == table->key_column;

    if (is_key && row->verb == SQL_INSERT && row->sql->remote == NULL)
        row->checks_key = true;
    else if (column->in_unique && (item != NULL || !appends) && !keeps_value(row, column, item))
        row->checks_unique = true;
    if (item == NULL && is_key)
        return sql_violation(row->sql, SQLITE_MISMATCH, 0, "NOT NULL constraint failed: %s.%s",
                             table->name, column->name);
    if (item == NULL) {
        row->has_null |= column->not_null;
        return appends ? KILN_OK : column_replace(row, column, NULL, NULL);
    }
    if (is_key)
        row->key = item->integer;
    return appends ? sql_kiln(row->sql, sql_item_append(row->record, item))
                   : column_replace(row, column, item, NULL);
}

/* Is the column's shape left to each row? */
static bool
takes_arrays(const struct sql_table *table, const struct sql_column *column)
{
    if (column->expression != NULL)
        return false;
    return table->declaration == NULL || column->may_repeat || column->path_count > 1;
}

/* Does the value mean an array?  A column that can hold the text takes only an array that reads as
 * the same text, so SQL always reads what it has written. */
static kiln_status
value_is_array(struct sql_row *row, const struct sql_column *column, sqlite3_value *value,
               bool *is_array_out)
{
    const char *text = (const char *)sqlite3_value_text(value);
    kiln_sql *sql = row->sql;
    char *json = NULL;
    unsigned shapes;
    kiln_status rc = KILN_OK;

    *is_array_out = text != NULL && text[0] == '[';
    if (!*is_array_out || (column->type != KILN_TEXT && column->type != KILN_ANY))
        return rc;
    SQL_TRY(sql_copy_shapes(row, column, value, &shapes));
    if (shapes == KILN_SHAPES_SCALAR) {
        *is_array_out = false;
        return rc;
    }
    rc = sql_json_read(row->table, column, value, 0);
    if (rc == KILN_NOTFOUND) { /* its objects have new keys */
        SQL_TRY(sql_row_guard(row));
        rc = sql_json_read(row->table, column, value, KILN_JSON_DEFINE);
    }
    if (rc == KILN_OK)
        SQL_TRY(sql_items_get(sql, sql->part, &sql->found));
    if (rc == KILN_OK)
        SQL_TRY(sql_json_write(sql, sql->found.items, sql->found.count, true, &json));
    if (rc == KILN_CONSTRAINT || rc == KILN_TOOBIG)
        rc = sql->status = KILN_OK;
    *is_array_out = json != NULL && strcmp(json, text) == 0;
    if (*is_array_out && shapes == KILN_SHAPES_BOTH)
        rc = sql_fail(sql, KILN_CONSTRAINT,
                      "cannot copy %.40s to column \"%.40s\": the statement reads it both as an "
                      "array and as a text, which are equal in SQL; copy those rows separately, or "
                      "write json(...) for an array",
                      text, column->name);
out:
    sqlite3_free(json);
    return rc;
}

/* A copy keeps the type of a widened column's value, for which SQL has only a twin.
 * item_out->type is 0 if the value has its own type in SQL. */
static kiln_status
copy_type_find(const struct sql_row *row, const struct sql_column *column, sqlite3_value *value,
               kiln_item *item_out)
{
    enum sql_tag tag = SQL_TAG_OBJECT;
    kiln_datum datum, twin = {.type = KILN_GROUP};
    char shown[SQL_TIME_BYTES];
    bool has_type = false;
    struct sql_copy copy;
    kiln_status rc = sql_copy_find(row, column, &copy);

    *item_out = (kiln_item){0};
    if (rc != KILN_OK || !copy.is_widened)
        return rc;
    if (!sql_datum_of_value(value, &datum))
        return sql_no_memory(row->sql);
    bool is_shown = datum.type == KILN_TEXT && *(const char *)datum.data == '{' &&
                    ((const char *)datum.data)[datum.size - 1] == '}';

    if (!is_shown && datum.type != KILN_DOUBLE && sql_shown_twin(&datum, &twin)) {
        tag = twin.type == KILN_BOOL ? SQL_TAG_BOOLEAN : SQL_TAG_INSTANT;
        is_shown = twin.type == KILN_BOOL || (sql_time_format(twin.integer, shown) == datum.size &&
                                              memcmp(shown, datum.data, datum.size) == 0);
    }
    if (is_shown)
        rc = sql_tag_resolve(row->sql, value, tag, copy.others, column->name, &has_type);
    *item_out = (kiln_item){.field = column->path[column->path_count - 1], .integer = twin.integer};
    item_out->type = has_type ? (kiln_type)twin.type : 0;
    return rc;
}

/* Has the run read a boolean, an instant or an object that the column could hold? */
static bool
may_get_type(const struct sql_row *row, const struct sql_column *column)
{
    const unsigned typed = 1 << SQL_TAG_BOOLEAN | 1 << SQL_TAG_INSTANT | 1 << SQL_TAG_OBJECT;

    return (row->sql->tags.read & typed) != 0 && !sql_column_stores_json(column) &&
           sql_type_of(row->table, (int)(column - row->table->columns)) == SQL_INFERRED;
}

/* A path through an array has no single place for a value. */
static kiln_status
writable_check(const struct sql_row *row, const struct sql_column *column)
{
    bool is_fixed = column->path_count == 0 || (column->hidden && column->repeated);
    kiln_status rc = KILN_OK;

    if (!is_fixed && column->path_count > 1)
        rc = sql_path_has_array(
            row->sql, row->record,
            (kiln_path){.fields = column->path, .count = column->path_count - 1}, &is_fixed);
    if (is_fixed)
        rc = sql_fail(row->sql, KILN_INVALID, "column %s.%s is read-only", row->table->name,
                      column->name);
    return rc;
}

static kiln_status
value_set(struct sql_row *row, const struct sql_column *column, sqlite3_value *value, bool appends)
{
    struct sql_table *table = row->table;
    int type = sqlite3_value_type(value); /* the conversion may change it */
    bool is_json = sql_column_stores_json(column);
    kiln_item item = {0};
    kiln_status rc;

    if (column->path_count != 1)
        SQL_TRY(writable_check(row, column));
    if (type == SQLITE_NULL)
        return item_set(row, column, NULL, appends);
    if (type == SQLITE_TEXT && !is_json && takes_arrays(table, column))
        SQL_TRY(value_is_array(row, column, value, &is_json));
    if (may_get_type(row, column))
        SQL_TRY(copy_type_find(row, column, value, &item));
    if (is_json || item.type == KILN_GROUP) {
        row->checks_unique |= column->in_unique;
        return json_set(row, column, value);
    }
    if (item.type == 0)
        SQL_TRY(sql_item_of_value(table, column, value, &item));
    rc = item_set(row, column, &item, appends);
out:
    return rc;
}

kiln_status
sql_column_set(struct sql_row *row, const struct sql_column *column, sqlite3_value *value)
{
    return value_set(row, column, value, false);
}

kiln_status
sql_column_supply(struct sql_row *row, const struct sql_column *column, sqlite3_value *value)
{
    size_t number = (size_t)(column - row->table->columns);

    SQL_REQUIRE(row->sql, number < row->table->column_count);
    bool is_json = sqlite3_value_subtype(value) == SQL_JSON_SUBTYPE;
    if (is_json && row->is_json == NULL &&
        (row->is_json = sql_alloc(row->table->column_count * sizeof(bool))) == NULL)
        return sql_no_memory(row->sql);
    if (row->is_json != NULL)
        row->is_json[number] = is_json;
    return value_set(row, column, value, row->appends);
}

static kiln_status
path_set(struct sql_row *row, int column, sqlite3_value *value)
{
    struct sql_table *table = row->table;
    sqlite3_value *document = NULL;
    kiln_status rc = sql_path_assign(table, column, row->record, value, &document);

    if (document != NULL)
        rc = sql_column_set(row, &table->columns[table->columns[column].json_of - 1], document);
    sqlite3_value_free(document);
    return rc;
}

/* ---- building the record --------------------------------------------------------------------- */

/* An INSERT may give the INTEGER PRIMARY KEY under a name of the rowid. */
static sqlite3_value *
key_value(const struct sql_row *row)
{
    const struct sql_table *table = row->table;
    sqlite3_value *value = row->values[table->key_column];

    for (uint32_t i = table->column_count - 1; table->columns[i].alias; i--)
        if (row->given != NULL ? row->given[i] : sqlite3_value_type(value) == SQLITE_NULL)
            value = row->values[i];
    return value;
}

/* row->values is NULL only for a column whose item is null. */
static kiln_status
column_insert(struct sql_row *row, int number)
{
    struct sql_table *table = row->table;
    struct sql_column *column = &table->columns[number];
    sqlite3_value *value = row->values != NULL ? row->values[number] : NULL;
    kiln_status rc;

    bool is_null = value == NULL || sqlite3_value_type(value) == SQLITE_NULL;
    if (column->alias || (is_null && (column->hidden || column->path_count == 0)))
        return KILN_OK;
    if (column->json_of != 0)
        return path_set(row, number, value);
    if (column->expression != NULL && is_null && !sql_row_names(row, number))
        return KILN_OK;
    if (column->expression != NULL)
        return sql_fail(row->sql, KILN_INVALID, "cannot INSERT into generated column \"%s\"",
                        column->name);
    if (number == table->key_column) {
        value = value != NULL ? key_value(row) : NULL;
        is_null = value == NULL || sqlite3_value_type(value) == SQLITE_NULL;
        row->lacks_key = is_null;
        if (is_null) /* a BEFORE trigger may add rows first */
            return sql_triggers_exist(row, SQL_BEFORE) ? KILN_OK : sql_key_choose(row);
    }
    bool omitted = is_null && column->default_text != NULL;
    if (omitted)
        SQL_TRY(sql_row_omits(row, number, &omitted));
    if (!omitted)
        return is_null ? item_set(row, column, NULL, true)
                       : value_set(row, column, value, !column->hidden);
    rc = sql_default_set(row, column);
out:
    return rc;
}

/* The value is equal in SQL to the stored one.  Has it that type too?  `stored` is 0 for a type of
 * SQL's own. */
static kiln_status
type_is_old(const struct sql_row *row, const struct sql_column *column, sqlite3_value *value,
            kiln_type stored, bool *old_out)
{
    struct sql_copy copy;
    kiln_item item = {0};
    kiln_status rc = KILN_OK;

    if (stored == 0 && !may_get_type(row, column))
        return rc;
    SQL_TRY(sql_copy_find(row, column, &copy));
    const bool is_unread = sql_column_is_widened(column) && !may_get_type(row, column);

    if (row->given == NULL && is_unread) { /* a temporary trigger cannot have passed it on */
        *old_out = false;
        goto out;
    }
    if (copy.is_mixed && stored != 0)
        SQL_TRY(sql_fail(row->sql, KILN_UNSUPPORTED,
                         "cannot tell whether %s.%s keeps its type, because only some temporary "
                         "triggers pass its value on; use one statement for that column",
                         row->table->name, column->name));
    if (copy.is_own || copy.is_typed)
        goto out;
    if (may_get_type(row, column))
        SQL_TRY(copy_type_find(row, column, value, &item));
    *old_out = item.type == stored;
out:
    return rc;
}

/* UPDATE ... FROM passes the old values instead of marking columns as unchanged.  Writing them back
 * would drop further occurrences of a field, and let a nested column undo a change of its group. */
static kiln_status
value_is_old(struct sql_row *row, const struct sql_column *column, sqlite3_value *value,
             bool *old_out)
{
    kiln_sql *sql = row->sql;
    kiln_datum old = {0}, now;
    char *json = NULL;
    kiln_status rc = KILN_OK;

    *old_out = column->path_count == 0;
    if (*old_out)
        return KILN_OK;
    if (!sql_datum_of_value(value, &now))
        return sql_no_memory(sql);
    SQL_TRY(sql_value_of_column(sql, column, row->old, &old, &json));
    kiln_type stored = json != NULL && json[0] == '{' ? KILN_GROUP : 0;

    if (old.type == KILN_BOOL || old.type == KILN_DATETIME)
        stored = (kiln_type)old.type;
    if (old.type == KILN_BOOL)
        old.type = KILN_INT;
    if (old.type == KILN_DATETIME && now.type == KILN_TEXT &&
        sql_time_parse(now.data, now.size, &now.integer))
        now.type = KILN_DATETIME;
    *old_out = old.type == now.type && sql_datum_compare(&old, &now) == 0 &&
               (now.type != KILN_DATUM_NULL || !column->not_null);
    if (*old_out && now.type == KILN_TEXT && *(const char *)now.data == '[') {
        unsigned shapes; /* a copy may have the same text in another shape */

        SQL_TRY(sql_copy_shapes(row, column, value, &shapes));
        *old_out = shapes != (json != NULL ? KILN_SHAPES_SCALAR : KILN_SHAPES_ARRAY);
    }
    if (*old_out && column->type == KILN_ANY)
        rc = type_is_old(row, column, value, stored, old_out);
out:
    sqlite3_free(json);
    return rc;
}

static kiln_status
column_update(struct sql_row *row, int number)
{
    struct sql_table *table = row->table;
    const struct sql_column *column = &table->columns[number];
    sqlite3_value *value = row->values[number];
    bool old = row->given != NULL ? !row->given[number] : sqlite3_value_nochange(value);
    kiln_status rc = KILN_OK;

    if (!old && row->given == NULL && (column->hidden || column->expression != NULL))
        old = !sql_row_names(row, number);
    if (!old && table->inferred && column->json_of == 0)
        rc = value_is_old(row, column, value, &old);
    if (old || rc != KILN_OK)
        return rc;
    if (column->json_of != 0)
        return path_set(row, number, value);
    if (column->expression != NULL)
        return sql_fail(row->sql, KILN_INVALID, "cannot UPDATE generated column \"%s\"",
                        column->name);
    return sql_column_set(row, column->alias ? &table->columns[table->key_column] : column, value);
}

static kiln_status
items_apply(struct sql_row *row)
{
    const struct sql_table *table = row->table;
    const bool appends = row->appends;
    kiln_status rc = KILN_OK;

    for (int i = 0; i < (int)table->column_count && rc == KILN_OK; i++) {
        const struct sql_column *column = &table->columns[i];
        const kiln_item *item = row->items[i].type != 0 ? &row->items[i] : NULL;

        if (appends && item != NULL && !column->in_unique && i != table->key_column)
            rc = sql_kiln(row->sql, sql_item_append(row->record, item));
        else if (appends ? item != NULL : row->given[i])
            rc = item_set(row, column, item, appends);
        else if (appends && !column->hidden)
            rc = column_insert(row, i);
    }
    return rc;
}

kiln_status
sql_record_build(struct sql_row *row)
{
    struct sql_table *table = row->table;
    kiln_item key;
    kiln_status rc = KILN_OK;

    SQL_REQUIRE(table->sql, (row->values != NULL) != (row->items != NULL));
    row->checks_unique = table->inferred;
    row->appends = row->verb == SQL_INSERT;
    if (row->appends) {
        kiln_record_clear(row->record);
    } else if (table->key_column >= 0 &&
               kiln_record_find(row->record, table->columns[table->key_column].path[0], 0, &key) ==
                   KILN_OK) {
        row->key = row->old_key = key.integer;
    }
    if (row->items != NULL)
        rc = items_apply(row);
    for (int i = 0; row->items == NULL && i < (int)table->column_count && rc == KILN_OK; i++)
        rc = row->appends ? column_insert(row, i) : column_update(row, i);
    row->appends = false;
    return rc;
}
