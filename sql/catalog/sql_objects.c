/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_objects.c -- views, triggers, index texts and numbers in kiln.schema
 * (docs/internals/format.md). */
#include <stdlib.h>

#include "sql/sql_schema_internal.h"

#define SQL_STRICT_MARK " strict" /* it follows the order of creation */

enum { KEY_BYTES = SQL_NAME_BYTES + 24, NUMBER_BYTES = 24 };

/* The session's copy of a row.  Its value and its key follow, each with zeros after it. */
struct copy {
    struct sql_object object;
    const char *key; /* the part after the slash */
    size_t size;     /* of the value */
    uint64_t table_hash;
};

struct sql_object_index {
    struct copy **copies; /* in the order of the collection: by type, then by key */
    uint32_t count, capacity;
    uint64_t order_max;
    bool has_partial_index;
    struct note {
        enum sql_object_type type;
        char name[SQL_NAME_BYTES];
    } * notes; /* the rows that the session has written since the last sync */
    uint32_t note_count, note_capacity;
};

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
    struct sql_object_index *index = sql->object_index;

    if (index == NULL)
        return;
    while (index->count > 0)
        sqlite3_free(index->copies[--index->count]);
    sqlite3_free((void *)index->copies);
    sqlite3_free(index->notes);
    sqlite3_free(index);
    sqlite3_free((void *)sql->objects);
}

/* The keys are in lower case, so this is their order in the collection. */
static int
copy_compare(const struct copy *copy, enum sql_object_type type, const char *name)
{
    if (copy->object.type != type)
        return copy->object.type < type ? -1 : 1;
    return sqlite3_stricmp(copy->key, name);
}

/* Sets *at_out to the place that the copy has, or would have. */
static bool
copy_find(const struct sql_object_index *index, enum sql_object_type type, const char *name,
          uint32_t *at_out)
{
    uint32_t low = 0, high = index->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        int order = copy_compare(index->copies[middle], type, name);
        if (order == 0) {
            *at_out = middle;
            return true;
        }
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    *at_out = low;
    return false;
}

/* Rules point to the texts of objects, and a table depends on those of its indexes. */
static void
users_outdate(kiln_sql *sql, const struct sql_object *object)
{
    struct sql_table *table =
        object->type < SQL_TRIGGER ? sql_table_find(sql, object->table) : NULL;

    sql->upcalls->rules_drop(sql);
    if (table != NULL)
        sql_table_outdate(table);
    if (object->type >= SQL_TRIGGER) {
        sql->upcalls->views_note_object(sql, object);
        (void)sql_paths_note(sql, object->text);
    }
}

static void
copy_remove(kiln_sql *sql, uint32_t at)
{
    struct sql_object_index *index = sql->object_index;
    struct copy *copy = index->copies[at];

    users_outdate(sql, &copy->object);
    memmove((void *)(index->copies + at), (void *)(index->copies + at + 1),
            (--index->count - at) * sizeof(void *));
    if (copy->object.type >= SQL_TRIGGER) {
        for (at = 0; sql->objects[at] != &copy->object;)
            at++;
        SQL_ASSERT(at < sql->object_count);
        memmove((void *)(sql->objects + at), (void *)(sql->objects + at + 1),
                (--sql->object_count - at) * sizeof(void *));
    }
    sqlite3_free(copy);
}

static bool
is_later(const struct sql_object *a, const struct sql_object *b)
{
    return a->order != b->order ? a->order > b->order : strcmp(a->name, b->name) > 0;
}

/* Lists a view or a trigger.  The array has room for it. */
static void
object_list(kiln_sql *sql, struct sql_object *object)
{
    uint32_t at = sql->object_count++;

    for (; at > 0 && is_later(sql->objects[at - 1], object); at--)
        sql->objects[at] = sql->objects[at - 1];
    sql->objects[at] = object;
    if (object->type == SQL_VIEW) {
        sql->seen |= SQL_SEEN_VIEW;
        sql->view_hazards |= sql->upcalls->text_hazards(object->text, UINT32_MAX);
    }
}

/* The value has four texts, separated by zero bytes.  Any that are missing are empty. */
static kiln_status
copy_insert(kiln_sql *sql, uint32_t at, enum sql_object_type type, const char *key,
            kiln_slice value)
{
    struct sql_object_index *index = sql->object_index;
    size_t key_size = strlen(key) + 1;
    kiln_status rc;

    SQL_TRY(sql_grow(sql, (void *)&index->copies, sizeof(void *), index->count, &index->capacity));
    SQL_TRY(sql_grow(sql, (void *)&sql->objects, sizeof(void *), sql->object_count,
                     &sql->object_capacity));
    struct copy *copy = sql_alloc(sizeof(*copy) + value.size + 4 + key_size);
    if (copy == NULL)
        return sql_no_memory(sql);
    char *texts = memcpy(copy + 1, value.data, value.size);
    struct sql_object *object = &copy->object;
    copy->key = memcpy(texts + value.size + 4, key, key_size);
    copy->size = value.size;
    object->type = type;
    char *mark;
    object->order = strtoull(texts, &mark, 10);
    object->is_strict = strcmp(mark, SQL_STRICT_MARK) == 0;
    object->name = texts + strlen(texts) + 1;
    object->table = object->name + strlen(object->name) + 1;
    object->text = object->table + strlen(object->table) + 1;
    copy->table_hash = sql_name_hash(object->table);
    memmove((void *)(index->copies + at + 1), (void *)(index->copies + at),
            (index->count++ - at) * sizeof(void *));
    index->copies[at] = copy;
    index->order_max = object->order > index->order_max ? object->order : index->order_max;
    index->has_partial_index |= type == SQL_INDEX && sql_contains(object->text, "WHERE");
    if (type >= SQL_TRIGGER)
        object_list(sql, object);
    users_outdate(sql, object);
out:
    return rc;
}

/* Makes the copy at this place that of a row.  With `exists`, it has the row's key already. */
static kiln_status
copy_set(kiln_sql *sql, uint32_t at, bool exists, enum sql_object_type type, const char *key,
         kiln_slice value)
{
    const struct copy *old = exists ? sql->object_index->copies[at] : NULL;

    if (exists && old->size == value.size && memcmp(old + 1, value.data, value.size) == 0)
        return KILN_OK;
    if (exists)
        copy_remove(sql, at);
    return copy_insert(sql, at, type, key, value);
}

/* Merges the rows of one type with the copies from *at_inout on. */
static kiln_status
rows_merge(kiln_sql *sql, kiln_cursor *cursor, enum sql_object_type type, uint32_t *at_inout)
{
    const struct sql_object_index *index = sql->object_index;
    char prefix[KEY_BYTES], name[KEY_BYTES];
    size_t skipped = key_make(sql, kinds[type], "", prefix);
    kiln_slice key, value;
    kiln_status rc;

    SQL_KILN(sql, kiln_cursor_prefix(cursor, prefix, skipped));
    for (rc = kiln_cursor_first(cursor); rc == KILN_OK; rc = kiln_cursor_next(cursor)) {
        int order = 1;
        SQL_KILN(sql, kiln_cursor_item(cursor, &key, &value));
        size_t size = key.size - skipped < KEY_BYTES ? key.size - skipped : KEY_BYTES - 1;
        memcpy(name, (const char *)key.data + skipped, size);
        name[size] = '\0';
        while (*at_inout < index->count &&
               (order = copy_compare(index->copies[*at_inout], type, name)) < 0)
            copy_remove(sql, *at_inout);
        SQL_TRY(copy_set(sql, (*at_inout)++, order == 0, type, name, value));
    }
    rc = sql_kiln(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
out:
    return rc;
}

static kiln_status
rows_compare(kiln_sql *sql)
{
    kiln_cursor *cursor = NULL;
    uint32_t at = 0;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(sql->txn, collection_of(sql), 0, &coll);

    if (rc == KILN_OK)
        rc = kiln_cursor_open(sql->txn, coll, 0, &cursor);
    SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    for (enum sql_object_type type = SQL_INDEX; type <= SQL_VIEW && cursor != NULL; type++)
        SQL_TRY(rows_merge(sql, cursor, type, &at));
    while (sql->object_index->count > at)
        copy_remove(sql, sql->object_index->count - 1);
out:
    kiln_cursor_close(cursor);
    return rc;
}

static kiln_status
note_follow(kiln_sql *sql, const struct note *note)
{
    char key[KEY_BYTES];
    kiln_slice value;
    kiln_coll coll;
    uint32_t at;
    bool exists = copy_find(sql->object_index, note->type, note->name, &at);
    kiln_status rc = kiln_coll_open(sql->txn, collection_of(sql), 0, &coll);

    if (rc == KILN_OK)
        rc = kiln_get(sql->txn, coll, key, key_make(sql, kinds[note->type], note->name, key),
                      &value);
    if (rc == KILN_OK)
        return copy_set(sql, at, exists, note->type, note->name, value);
    if (rc == KILN_NOTFOUND && exists)
        copy_remove(sql, at);
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

kiln_status
sql_objects_sync(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    if (sql->object_index == NULL)
        sql->object_index = sql_alloc(sizeof(*sql->object_index));
    struct sql_object_index *index = sql->object_index;
    if (index == NULL)
        return sql_no_memory(sql);
    if (!sql->defines)
        SQL_TRY(rows_compare(sql));
    for (uint32_t i = 0; i < index->note_count && sql->defines; i++)
        SQL_TRY(note_follow(sql, &index->notes[i]));
    index->note_count = 0;
out:
    return rc;
}

kiln_status
sql_objects_visit(kiln_sql *sql,
                  kiln_status (*visit)(void *context, const struct sql_object *object),
                  void *context)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < sql->object_index->count && rc == KILN_OK; i++)
        rc = visit(context, &sql->object_index->copies[i]->object);
    return rc;
}

bool
sql_view_is_hidden(const kiln_sql *sql, const char *name)
{
    uint32_t at;

    return sql->object_count > 0 && copy_find(sql->object_index, SQL_VIEW, name, &at) &&
           sql_table_find(sql, name) != NULL;
}

const struct sql_object *
sql_object_find(const kiln_sql *sql, enum sql_object_type type, const char *name)
{
    uint32_t at;

    if (sql->object_index == NULL || (type >= SQL_TRIGGER && sql->object_count == 0) ||
        !copy_find(sql->object_index, type, name, &at) ||
        (type == SQL_VIEW && sql_table_find(sql, name) != NULL))
        return NULL;
    return &sql->object_index->copies[at]->object;
}

bool
sql_objects_have_partial_index(const kiln_sql *sql)
{
    return sql->object_index != NULL && sql->object_index->has_partial_index;
}

/* A value of NULL deletes it. */
static kiln_status
object_write(kiln_sql *sql, enum sql_object_type type, const char *name, const char *value,
             size_t size)
{
    struct sql_object_index *index = sql->object_index;
    kiln_status rc = sql_grow(sql, (void *)&index->notes, sizeof(*index->notes), index->note_count,
                              &index->note_capacity);

    if (rc != KILN_OK)
        return rc;
    struct note *note = &index->notes[index->note_count++];
    note->type = type;
    sqlite3_snprintf(sizeof(note->name), note->name, "%s", name);
    sql->object_writes++;
    return row_put(sql, kinds[type], name, value, size);
}

kiln_status
sql_object_put(kiln_sql *sql, struct sql_object object)
{
    sqlite3_str *value = sqlite3_str_new(NULL);
    const char *const texts[] = {object.name, object.table, object.text};
    kiln_status rc;

    if (object.order == 0)
        object.order = sql->object_index->order_max + 1;
    sqlite3_str_appendf(value, "%llu%s", (unsigned long long)object.order,
                        object.is_strict ? SQL_STRICT_MARK : "");
    for (size_t i = 0; i < 3; i++) {
        sqlite3_str_appendchar(value, 1, '\0');
        sqlite3_str_appendall(value, texts[i]);
    }
    rc = sqlite3_str_errcode(value) != SQLITE_OK
             ? sql_no_memory(sql)
             : object_write(sql, object.type, object.name, sqlite3_str_value(value),
                            (size_t)sqlite3_str_length(value));
    sqlite3_free(sqlite3_str_finish(value));
    return rc;
}

kiln_status
sql_object_delete(kiln_sql *sql, enum sql_object_type type, const char *name)
{
    return object_write(sql, type, name, NULL, 0);
}

kiln_status
sql_objects_purge(kiln_sql *sql, const char *table)
{
    const struct sql_object_index *index = sql->object_index;
    uint64_t hash = sql_name_hash(table);
    kiln_status rc = sql_number_put(sql, "sequence", table, NULL);

    for (uint32_t i = 0; i < index->count && rc == KILN_OK; i++) {
        const struct copy *copy = index->copies[i];
        if (copy->table_hash == hash && sqlite3_stricmp(copy->object.table, table) == 0)
            rc = sql_object_delete(sql, copy->object.type, copy->object.name);
    }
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
