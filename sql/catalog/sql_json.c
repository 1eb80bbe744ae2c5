/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_json.c -- groups and repeated fields as JSON text. */
#include "internal/kiln_inference.h"
#include "sql/catalog/sql_rows.h"

enum { JSON_BYTES_FIRST = 512 };

kiln_status
sql_items_get(kiln_sql *sql, const kiln_record *record, struct sql_items *list)
{
    size_t count = 0;
    kiln_status rc = kiln_record_items_marked(record, list->items, list->capacity, &count);

    list->count = 0;
    if (rc == KILN_TRUNCATED) {
        kiln_item *items = sqlite3_realloc64(list->items, (count + 16) * sizeof(*items));
        if (items == NULL)
            return sql_no_memory(sql);
        list->items = items;
        list->capacity = count + 16;
        rc = kiln_record_items_marked(record, list->items, list->capacity, &count);
    }
    list->count = rc == KILN_OK ? count : 0;
    return sql_kiln(sql, rc);
}

kiln_status
sql_items_put(kiln_sql *sql, const struct sql_items *list, kiln_record *record)
{
    kiln_record *built = NULL; /* the items may point into `record` */
    kiln_status rc = kiln_record_new(&built);

    rc = rc != KILN_OK ? rc : kiln_record_append(built, list->items, list->count);
    rc = sql_kiln(sql, rc != KILN_OK ? rc : kiln_record_copy(record, built));
    kiln_record_free(built);
    return rc;
}

/* How many fields of the path lead to an item, if `matched` led to the one before it? */
static uint32_t
path_follow(kiln_path path, uint32_t matched, const kiln_item *item)
{
    if (matched > item->depth)
        matched = item->depth;
    return matched +
           (matched == item->depth && matched < path.count && path.fields[matched] == item->field);
}

/* Does the group or record that contains the item at `at` have a member with this field? */
static bool
has_sibling(const struct sql_items *list, size_t at, kiln_field field)
{
    const uint32_t depth = list->items[at].depth;

    while (at > 0 && list->items[at - 1].depth >= depth)
        at--;
    for (; at < list->count && list->items[at].depth >= depth; at++)
        if (list->items[at].depth == depth && list->items[at].field == field)
            return true;
    return false;
}

/* A LITERAL after the key means that the key is no field's name. */
static bool
key_names(const struct sql_items *list, size_t at, const char *name)
{
    const kiln_item *key = &list->items[at];

    return key->data.size == strlen(name) && memcmp(key->data.data, name, key->data.size) == 0 &&
           at + 1 < list->count && key[1].integer != KILN_MARK_LITERAL;
}

kiln_status
sql_items_bind(kiln_sql *sql, struct sql_items *list, kiln_path path, bool *changed_out)
{
    enum { KEEP, BIND, REMOVE } action = KEEP; /* for the marks of the current member */
    const kiln_field field = path.count > 0 ? path.fields[path.count - 1] : 0;
    char name[KILN_NAME_MAX + 1] = "";
    uint32_t matched = 0;
    size_t kept = 0;
    kiln_status rc = KILN_OK;

    *changed_out = false;
    for (size_t i = 0; i < list->count && field != 0; i++) {
        kiln_item *item = &list->items[i];

        matched = path_follow(path, matched, item);
        if (item->field != 0 || item->depth != path.count - 1 || matched != item->depth) {
            action = KEEP;
        } else if (item->integer == KILN_MARK_KEY) {
            if (name[0] == '\0')
                SQL_KILN(sql, kiln_field_name(sql->txn, field, name, sizeof(name)));
            action = !key_names(list, i, name) ? KEEP : has_sibling(list, i, field) ? REMOVE : BIND;
        }
        if (action == KEEP)
            continue;
        SQL_TRY(SQL_CHECK(sql, item->type == KILN_MARK));
        if (action == BIND && item->integer != KILN_MARK_KEY)
            item->field = field;
        else
            item->type = 0;
        *changed_out = true;
    }
    if (!*changed_out)
        goto out;
    for (size_t i = 0; i < list->count; i++)
        if (list->items[i].type != 0)
            list->items[kept++] = list->items[i];
    list->count = kept;
out:
    return rc;
}

/* Keeps the items of a path.  With `marks`, that includes the field's own, except for its keys. */
static void
path_select(struct sql_items *list, kiln_path path, bool marks)
{
    const size_t count = list->count;
    bool after_key = false;
    uint32_t matched = 0;

    list->count = 0;
    for (size_t i = 0; i < count; i++) {
        kiln_item item = list->items[i];
        matched = path_follow(path, matched, &item);
        bool own_mark = item.type == KILN_MARK && item.depth == path.count - 1;
        bool is_key = own_mark && (item.integer == KILN_MARK_KEY ||
                                   (after_key && item.integer == KILN_MARK_LITERAL));
        after_key = is_key;
        if (matched == path.count && (!own_mark || (marks && !is_key))) {
            item.depth -= path.count - 1;
            list->items[list->count++] = item;
        }
    }
}

kiln_status
sql_occurrences(kiln_sql *sql, const kiln_record *record, kiln_path path, struct sql_items *found)
{
    kiln_status rc = sql_items_get(sql, record, found);

    path_select(found, path, false);
    return rc;
}

/* Is there an occurrence or an array?  Nulls alone are SQL's NULL. */
static bool
has_value(const struct sql_items *list)
{
    for (size_t i = 0; i < list->count; i++)
        if (list->items[i].type != KILN_MARK || list->items[i].integer == KILN_MARK_OPEN)
            return true;
    return false;
}

/* The items are written as a record, {"name":VALUE}, from which the value is then cut. */
kiln_status
sql_json_write(kiln_sql *sql, const kiln_item *items, size_t count, bool as_array, char **json_out)
{
    size_t size = JSON_BYTES_FIRST, start = 2;
    char *json = NULL;
    kiln_status rc = KILN_OK;

    *json_out = NULL;
    if (count == 0)
        return KILN_OK;
    kiln_record_clear(sql->part);
    SQL_KILN(sql, kiln_record_append(sql->part, items, count));
    do {
        sqlite3_free(json);
        json = sqlite3_malloc64(size + 1);
        if (json == NULL)
            SQL_TRY(sql_no_memory(sql));
        rc = kiln_record_to_json(sql->txn, sql->part, 0, json, size + 1, &size);
    } while (rc == KILN_TRUNCATED);
    SQL_KILN(sql, rc);
    while (json[start] != '"')
        start += json[start] == '\\' ? 2 : 1;
    start += 2;
    size--;
    if (as_array && json[start] != '[') {
        json[--start] = '[';
        json[size++] = ']';
    }
    memmove(json, json + start, size - start);
    json[size - start] = '\0';
    *json_out = json;
    json = NULL;
out:
    sqlite3_free(json);
    return rc;
}

/* The column for the fields that exceed the limit has field 0 (sql_infer.c). */
static kiln_status
overflow_check(kiln_sql *sql, const struct sql_column *column)
{
    if (column->path_count == 0 || column->path[0] != 0)
        return KILN_OK;
    return sql_fail(sql, KILN_TOOBIG,
                    "the container has more fields than SQL's limit of %d columns; name the "
                    "columns, or use kiln record dump",
                    SQL_COLUMNS_MAX);
}

/* Has some field of the path brackets, or several occurrences? */
static bool
has_array(const struct sql_items *list, kiln_path path)
{
    uint32_t matched = 0, deepest = 0;

    for (const kiln_item *item = list->items; item != SQL_ITEMS_END(list); item++) {
        matched = path_follow(path, matched, item);
        if (matched != item->depth + 1)
            continue;
        if (item->type == KILN_MARK ? item->integer == KILN_MARK_OPEN : matched <= deepest)
            return true;
        if (item->type != KILN_MARK)
            deepest = matched;
    }
    return false;
}

kiln_status
sql_path_has_array(kiln_sql *sql, const kiln_record *record, kiln_path path, bool *has_out)
{
    const kiln_status rc = sql_items_get(sql, record, &sql->found);

    *has_out = has_array(&sql->found, path);
    return rc;
}

kiln_status
sql_value_of_column(kiln_sql *sql, const struct sql_column *column, const kiln_record *record,
                    kiln_datum *value_out, char **json_out)
{
    kiln_path path = {.fields = column->path, .count = column->path_count};
    struct sql_items *list = &sql->found;
    bool changed;
    kiln_status rc;

    *value_out = (kiln_datum){0};
    *json_out = NULL;
    SQL_TRY(overflow_check(sql, column));
    SQL_TRY(sql_items_get(sql, record, list));
    SQL_TRY(sql_items_bind(sql, list, path, &changed));
    const bool is_single =
        column->declared != NULL && !column->may_repeat; /* as a query reads it */
    const bool is_array = column->repeated || (!is_single && has_array(list, path));
    path_select(list, path, true);
    if (!has_value(list))
        goto out;
    const kiln_item *first = list->items;
    while (first->type == KILN_MARK && first + 1 != SQL_ITEMS_END(list))
        first++;
    if (is_array || first->type == KILN_GROUP) {
        rc = sql_json_write(sql, list->items, list->count, is_array, json_out);
        *value_out = sql_text_datum(*json_out);
    } else if (first->type != KILN_MARK) {
        *value_out = sql_datum_of_item(first);
    }
out:
    return rc;
}

kiln_status
sql_json_of_column(kiln_sql *sql, const struct sql_column *column, const kiln_record *record,
                   char **json_out)
{
    return sql_value_of_column(sql, column, record, &(kiln_datum){0}, json_out);
}

/*
 * Check that sql->part has only the field: a text such as `1, "other": 2` would otherwise write
 * another one.  A declared array needs no brackets, and cannot hold a null or an array.
 */
static kiln_status
part_settle(const struct sql_table *table, kiln_field field, bool declared, bool renamed)
{
    kiln_sql *sql = table->sql;
    struct sql_items *list = &sql->found;
    uint32_t arrays = 0;
    size_t kept = 0;
    kiln_status rc;

    SQL_TRY(sql_items_get(sql, sql->part, list));
    for (size_t i = 0; i < list->count; i++) {
        const kiln_item *item = &list->items[i];
        bool own_mark = item->depth == 0 && item->type == KILN_MARK;

        if (item->depth == 0 && item->field != field)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "it is not one JSON value"));
        if (own_mark && declared && arrays > 0 && item->integer == KILN_MARK_NULL)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "an array cannot hold null"));
        if (own_mark && item->integer == KILN_MARK_OPEN && arrays++ > 0 && declared)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "an array cannot hold an array"));
        if (!own_mark || (!declared && arrays > 0))
            list->items[kept++] = *item;
    }
    if (kept < list->count || renamed) {
        list->count = kept;
        if (renamed)
            SQL_TRY(sql_members_mark(table, list));
        rc = sql_items_put(sql, list, sql->part);
    }
out:
    return rc;
}

/* A statement may widen the members of a column of groups, but not the column. */
static kiln_status
groups_check(kiln_sql *sql)
{
    const struct sql_items *list = &sql->found;
    kiln_status rc;

    SQL_TRY(sql_items_get(sql, sql->part, &sql->found));
    for (const kiln_item *item = list->items; item != SQL_ITEMS_END(list); item++)
        if (item->depth == 0 && item->type < KILN_GROUP)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "it has a value that is no object"));
out:
    return rc;
}

/* A workspace's list of columns lacks those of the records that it has not fetched. */
static kiln_status
field_is_in_column(void *context, kiln_field field, bool *is_own_out)
{
    const struct sql_table *table = context;

    *is_own_out = false;
    for (uint32_t i = 0; i < table->column_count; i++)
        for (uint32_t depth = 0; depth < table->columns[i].path_count; depth++)
            *is_own_out |= table->columns[i].path[depth] == field;
    return KILN_OK;
}

/* Parses a text into sql->part.  `renamed`: it is from sql_members_rename. */
static kiln_status
part_parse(const struct sql_table *table, const struct sql_column *column, const char *text,
           uint32_t flags, bool renamed)
{
    kiln_sql *sql = table->sql;
    kiln_json_reading reading = {
        .size = sizeof(reading), .container = table->container, .flags = flags};
    const kiln_adoption adoption = {.is_own = field_is_in_column,
                                    .context = (void *)(uintptr_t)table};
    kiln_field field = column->path[column->path_count - 1];
    char name[KILN_NAME_MAX + 1], key[6 * KILN_NAME_MAX + 3];
    char *json = NULL;
    size_t size;
    kiln_status rc;

    SQL_KILN(sql, kiln_field_name(sql->txn, field, name, sizeof(name)));
    SQL_KILN(sql, kiln_item_to_json(&(kiln_item){.type = KILN_TEXT, .data = {name, strlen(name)}},
                                    key, sizeof(key), &size));
    json = sqlite3_mprintf("{%s:%s}", key, text);
    if (json == NULL)
        SQL_TRY(sql_no_memory(sql));
    kiln_record_clear(sql->part);
    SQL_KILN(sql, kiln_record_from_json_adopting(sql->txn, json, strlen(json), &reading, &adoption,
                                                 sql->part));
    if (reading.id != 0)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "it is not one JSON value"));
    if (flags != 0 && column->type == KILN_GROUP)
        SQL_TRY(groups_check(sql));
    const bool is_declared = table->declaration != NULL && !column->hidden && !column->may_repeat;
    rc = part_settle(table, field, is_declared, renamed);
out:
    sqlite3_free(json);
    return rc;
}

static bool
has_members(const struct sql_column *column, const char *text)
{
    return column->type >= KILN_GROUP && text != NULL && strchr(text, '{') != NULL;
}

kiln_status
sql_json_read(const struct sql_table *table, const struct sql_column *column, sqlite3_value *value,
              uint32_t flags)
{
    kiln_sql *sql = table->sql;
    const char *text = (const char *)sqlite3_value_text(value);
    bool is_whole = text != NULL && strlen(text) == (size_t)sqlite3_value_bytes(value);
    char *renamed = NULL;
    kiln_status rc;

    SQL_TRY(overflow_check(sql, column));
    rc = is_whole ? part_parse(table, column, text, flags, false)
                  : sql_fail(sql, KILN_INVALID, "it is not one JSON value");
    if (is_whole && table->declaration != NULL &&
        (rc == KILN_OK ? sql_members_may_differ(table, &sql->found) : rc == KILN_INVALID)) {
        kiln_status renaming = sql_members_rename(table, text, flags != 0, &renamed);
        if (renaming != KILN_OK || renamed != NULL)
            rc = renaming == KILN_OK ? part_parse(table, column, renamed, flags, true) : renaming;
    }
    if (rc == KILN_INVALID && flags == 0 && has_members(column, text))
        rc = KILN_NOTFOUND; /* a member's field may need widening */
    if (rc == KILN_INVALID || rc == KILN_EXISTS)
        rc = sql_fail(sql, KILN_CONSTRAINT, "cannot store this JSON in %s%s column %s.%s: %s",
                      sql_type_name(column->type), column->repeated ? " ARRAY" : "", table->name,
                      column->name, sql->message);
out:
    sqlite3_free(renamed);
    return rc;
}
