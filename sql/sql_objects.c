/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_objects.c -- views, triggers, index texts and numbers in kiln.schema (docs/format.md). */
#include <stdlib.h>

#include "sql/sql_internal.h"

enum { KEY_BYTES = SQL_NAME_BYTES + 24, NUMBER_BYTES = 24 };

static const char *const kinds[] = {
    [SQL_INDEX] = "index", [SQL_TABLE] = "table", [SQL_TRIGGER] = "trigger", [SQL_VIEW] = "view"};

static const char *
collection_of(const kiln_sql *sql)
{
    return sql->partition != NULL ? sql->partition : SQL_OBJECTS;
}

static size_t
key_make(const kiln_sql *sql, const char *kind, const char *name, char key_out[KEY_BYTES])
{
    const char *prefix = sql->partition != NULL ? SQL_TEXT_PREFIX SQL_TEXT_OBJECT : "";
    size_t size = strlen(sqlite3_snprintf(KEY_BYTES, key_out, "%s%s/%s", prefix, kind, name));

    for (size_t i = 0; i < size; i++)
        if (key_out[i] >= 'A' && key_out[i] <= 'Z')
            key_out[i] = (char)(key_out[i] - 'A' + 'a');
    return size;
}

/* A value of NULL deletes the row. */
static kiln_status
row_put(kiln_sql *sql, const char *kind, const char *name, const char *value, size_t size)
{
    char key[KEY_BYTES];
    size_t key_size = key_make(sql, kind, name, key);
    kiln_coll coll;
    kiln_status rc =
        kiln_coll_open(sql->txn, SQL_OBJECTS, value != NULL ? KILN_COLL_CREATE : 0, &coll);

    if (rc == KILN_OK && value != NULL)
        rc = kiln_put(sql->txn, coll, key, key_size, value, size, KILN_PUT_REPLACE);
    else if (rc == KILN_OK)
        rc = kiln_delete(sql->txn, coll, key, key_size);
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

/* ---- objects --------------------------------------------------------------------------------- */

void
sql_objects_free(kiln_sql *sql)
{
    while (sql->object_count > 0)
        sqlite3_free(sql->objects[--sql->object_count]);
    sqlite3_free((void *)sql->objects);
    sql->objects = NULL;
    sql->object_capacity = 0;
}

/* The value has four texts, separated by zero bytes.  Any that are missing are empty. */
static kiln_status
object_add(kiln_sql *sql, enum sql_object_type type, kiln_slice value)
{
    kiln_status rc = sql_grow(sql, (void *)&sql->objects, sizeof(void *), sql->object_count,
                              &sql->object_capacity);

    if (rc != KILN_OK)
        return rc;
    struct sql_object *object = sql_alloc(sizeof(*object) + value.size + 4);
    if (object == NULL)
        return sql_no_memory(sql);
    const char *texts = memcpy(object + 1, value.data, value.size);
    object->type = type;
    object->order = strtoull(texts, NULL, 10);
    object->name = texts + strlen(texts) + 1;
    object->table = object->name + strlen(object->name) + 1;
    object->text = object->table + strlen(object->table) + 1;
    sql->objects[sql->object_count++] = object;
    sql->has_views |= type == SQL_VIEW;
    sql->has_row_in_views |= type == SQL_VIEW && sql_has_row_in(object->text, NULL);
    sql->view_hazards |= type == SQL_VIEW ? sql_text_hazards(object->text, SQL_HAZARDS) : 0;
    return KILN_OK;
}

static int
object_order(const void *left, const void *right)
{
    const struct sql_object *a = *(struct sql_object *const *)left;
    const struct sql_object *b = *(struct sql_object *const *)right;

    return a->order != b->order ? (a->order > b->order) - (a->order < b->order)
                                : strcmp(a->name, b->name);
}

kiln_status
sql_objects_load(kiln_sql *sql)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    char prefix[KEY_BYTES];
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(sql->txn, collection_of(sql), 0, &coll);

    sql_objects_free(sql);
    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
    SQL_KILN(sql, kiln_cursor_open(sql->txn, coll, 0, &cursor));
    for (enum sql_object_type type = SQL_INDEX; type <= SQL_VIEW; type++) {
        SQL_KILN(sql, kiln_cursor_prefix(cursor, prefix, key_make(sql, kinds[type], "", prefix)));
        for (rc = kiln_cursor_first(cursor); rc == KILN_OK; rc = kiln_cursor_next(cursor)) {
            SQL_KILN(sql, kiln_cursor_item(cursor, &key, &value));
            SQL_TRY(object_add(sql, type, value));
        }
        SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    }
    if (sql->object_count > 1)
        qsort((void *)sql->objects, sql->object_count, sizeof(void *), object_order);
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* A program without SQL may have dropped a trigger's table, or defined one that hides a view. */
const struct sql_object *
sql_object_find(const kiln_sql *sql, enum sql_object_type type, const char *name)
{
    if (type == SQL_VIEW && sql_table_find(sql, name) != NULL)
        return NULL;
    for (uint32_t i = 0; i < sql->object_count; i++)
        if (sql->objects[i]->type == type && sqlite3_stricmp(sql->objects[i]->name, name) == 0)
            return sql->objects[i];
    return NULL;
}

kiln_status
sql_object_put(kiln_sql *sql, struct sql_object object)
{
    sqlite3_str *value = sqlite3_str_new(NULL);
    const char *const texts[] = {object.name, object.table, object.text};
    kiln_status rc;

    if (object.order == 0)
        object.order = sql->object_count > 0 ? sql->objects[sql->object_count - 1]->order + 1 : 1;
    sqlite3_str_appendf(value, "%llu", (unsigned long long)object.order);
    for (size_t i = 0; i < 3; i++) {
        sqlite3_str_appendchar(value, 1, '\0');
        sqlite3_str_appendall(value, texts[i]);
    }
    sql->redefined = true;
    rc = sqlite3_str_errcode(value) != SQLITE_OK
             ? sql_no_memory(sql)
             : row_put(sql, kinds[object.type], object.name, sqlite3_str_value(value),
                       (size_t)sqlite3_str_length(value));
    sqlite3_free(sqlite3_str_finish(value));
    return rc;
}

kiln_status
sql_object_delete(kiln_sql *sql, enum sql_object_type type, const char *name)
{
    sql->redefined = true;
    return row_put(sql, kinds[type], name, NULL, 0);
}

kiln_status
sql_objects_purge(kiln_sql *sql, const char *table)
{
    kiln_status rc = sql_number_put(sql, "sequence", table, NULL);

    for (uint32_t i = 0; i < sql->object_count && rc == KILN_OK; i++)
        if (sqlite3_stricmp(sql->objects[i]->table, table) == 0)
            rc = sql_object_delete(sql, sql->objects[i]->type, sql->objects[i]->name);
    return rc;
}

/* ---- numbers --------------------------------------------------------------------------------- */

kiln_status
sql_number_get(kiln_sql *sql, const char *kind, const char *name, int64_t *number_out,
               bool *found_out)
{
    char key[KEY_BYTES], text[NUMBER_BYTES] = "";
    kiln_slice value;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(sql->txn, collection_of(sql), 0, &coll);

    if (rc == KILN_OK)
        rc = kiln_get(sql->txn, coll, key, key_make(sql, kind, name, key), &value);
    if (rc == KILN_OK && value.size < sizeof(text))
        memcpy(text, value.data, value.size);
    *number_out = strtoll(text, NULL, 10);
    if (found_out != NULL)
        *found_out = rc == KILN_OK;
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

kiln_status
sql_number_put(kiln_sql *sql, const char *kind, const char *name, const int64_t *number)
{
    char text[NUMBER_BYTES];

    if (number == NULL)
        return row_put(sql, kind, name, NULL, 0);
    sqlite3_snprintf(sizeof(text), text, "%lld", (long long)*number);
    return row_put(sql, kind, name, text, strlen(text));
}
