/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_members.c -- members of a document whose keys are also names of columns.
 *
 * A name means one field in a container, at any depth.  So in a table with `id INTEGER`, the member
 * {"id": 7} of a document uses the column's field, which cannot hold {"id": "seven"}.  Such a value
 * goes into a *substitute*: a local field of any type, named "$key:id".  A key mark precedes it, so
 * every reader of JSON returns the original key.
 *
 * The values of a path such as "doc.id" may then lie in two fields.  So once a table has the
 * substitute, SQL extracts that path from the document's text.
 */
#include "sql/catalog/sql_marks.h"
#include "sql/sql_write_internal.h"

#define PREFIX "$key:"

/* ---- finding the members --------------------------------------------------------------------- */

/* The end of the string that begins at `at`, or of a text that lacks it. */
static const char *
string_end(const char *at)
{
    for (;;) {
        const char *quote = strchr(at + 1, '"'), *escapes = quote;
        if (quote == NULL)
            return strchr(at, '\0');
        while (escapes[-1] == '\\')
            escapes--;
        if ((quote - escapes) % 2 == 0)
            return quote + 1;
        at = quote;
    }
}

static const char *
blanks_skip(const char *at)
{
    while (*at == ' ' || *at == '\t' || *at == '\n' || *at == '\r')
        at++;
    return at;
}

static bool
scalar_fits(const char *at, kiln_type type)
{
    enum { EXACT_DIGITS = 15, INTEGER_DIGITS = 18 };

    if (*at == '"' || *at == 't' || *at == 'f')
        return type == (*at == '"' ? KILN_TEXT : KILN_BOOL);
    if (*at == '{') /* a tag such as "$date" begins a value of one of kiln's types */
        return type == KILN_GROUP ||
               ((type == KILN_DATETIME || type == KILN_BYTES) &&
                strncmp(blanks_skip(at + 1), type == KILN_BYTES ? "\"$bytes" : "\"$date", 6) == 0);
    size_t size = strspn(at, "+-.0123456789eE");
    bool whole = strspn(at, "-0123456789") == size;
    return size == 0 || (type == KILN_INT && whole && size <= INTEGER_DIGITS) ||
           (type == KILN_DOUBLE && (!whole || size <= EXACT_DIGITS));
}

/* Can the field hold the value at `at`, or all elements of that array? */
static bool
value_fits(const char *at, kiln_type type)
{
    uint32_t arrays = 0, objects = 0;

    if (*at != '[')
        return scalar_fits(at, type);
    do {
        at = blanks_skip(at);
        if (objects == 0 && strchr("[],", *at) == NULL && !scalar_fits(at, type))
            return false;
        arrays += (uint32_t)((*at == '[') - (*at == ']'));
        objects += (uint32_t)((*at == '{') - (*at == '}'));
        if (*at == '"')
            at = string_end(at);
        else
            at += strchr("[]{},:", *at) != NULL ? *at != '\0' : strcspn(at, "[]{},:\"");
    } while (arrays > 0 && *at != '\0');
    return true;
}

/* Is the key, which is in quotes, this name?  SQLite decodes a key with escapes. */
static bool
key_is(kiln_sql *sql, struct sql_span key, const char *name)
{
    size_t size = (size_t)(key.end - key.text) - 2;

    if (memchr(key.text, '\\', size + 1) == NULL)
        return strlen(name) == size && memcmp(key.text + 1, name, size) == 0;
    char *text = sqlite3_mprintf("SELECT json_extract('%.*q', '$') = %Q", SQL_SPAN(key), name);
    bool same = sql_ask(sql, text) > 0;
    sqlite3_free(text);
    return same;
}

/* The column whose field cannot hold this member; NULL: there is none. */
static const struct sql_column *
column_opposed(const struct sql_table *table, struct sql_span key, const char *value)
{
    for (uint32_t i = 0; i < table->column_count && !table->columns[i].hidden; i++) {
        const struct sql_column *column = &table->columns[i];
        if ((key.text[1] != column->name[0] && key.text[1] != '\\') ||
            (column->type == KILN_ANY && column->expression == NULL))
            continue;
        if (key_is(table->sql, key, column->name))
            return column->expression != NULL || !value_fits(value, column->type) ? column : NULL;
    }
    return NULL;
}

/* A field of texts or groups refuses what it cannot hold.  The others may convert a string. */
bool
sql_members_may_differ(const struct sql_table *table, const struct sql_items *list)
{
    for (uint32_t i = 0; i < table->column_count && !table->columns[i].hidden; i++) {
        const struct sql_column *column = &table->columns[i];
        if (column->expression == NULL &&
            (column->type == KILN_TEXT || column->type == KILN_GROUP || column->type == KILN_ANY))
            continue;
        for (size_t at = 0; at < list->count; at++)
            if (list->items[at].field == column->path[0] && list->items[at].depth > 0)
                return true;
    }
    return false;
}

static int
index_nests(void *field, const kiln_index_info *index)
{
    for (const kiln_index_part *part = index->parts; part < index->parts + index->part_count;
         part++)
        for (uint32_t depth = 1; depth <= part->path_count; depth++)
            if (*(kiln_field *)field ==
                (depth < part->path_count ? part->path[depth] : part->field))
                return 1;
    return 0;
}

/* errors: KILN_NOTFOUND, without a message, if it does not exist and `defines` is false. */
static kiln_status
substitute_require(const struct sql_table *table, const struct sql_column *column, bool defines)
{
    kiln_sql *sql = table->sql;
    kiln_field field = column->path[0];
    char name[SQL_NAME_BYTES];

    if (sql_base_of(sql) != NULL)
        return sql_base_refuse(sql);
    if (sql->remote != NULL || kiln_index_each(sql->txn, index_nests, &field) == KILN_CANCELED)
        return sql_fail(sql, KILN_INVALID,
                        "%s the key \"%s\" must have a value of the type of the column %s; "
                        "declare the document as JSON instead",
                        sql->remote != NULL ? "on partitions," : "because of an index,",
                        column->name, column->name);
    sqlite3_snprintf(sizeof(name), name, PREFIX "%s", column->name);
    if (!defines)
        return kiln_container_field_find(sql->txn, table->container, name, NULL, NULL);
    return sql_kiln(sql, kiln_container_field_define(sql->txn, table->container, name, KILN_ANY,
                                                     KILN_FIELD_LOCAL, &field));
}

kiln_status
sql_members_rename(const struct sql_table *table, const char *json, bool defines, char **json_out)
{
    sqlite3_str *copy = NULL;
    kiln_status rc = KILN_OK;

    *json_out = NULL;
    for (const char *at = json; rc == KILN_OK && (at = strchr(at, '"')) != NULL;) {
        struct sql_span key = {at, string_end(at)};
        at = blanks_skip(key.end);
        const struct sql_column *column =
            *at == ':' ? column_opposed(table, key, blanks_skip(at + 1)) : NULL;
        if (column == NULL)
            continue;
        rc = substitute_require(table, column, defines);
        copy = copy != NULL ? copy : sqlite3_str_new(NULL);
        sqlite3_str_appendf(copy, "%.*s" PREFIX, (int)(key.text + 1 - json), json);
        json = key.text + 1;
    }
    if (copy == NULL)
        return rc;
    sqlite3_str_appendall(copy, json);
    return sql_text_finish(table->sql, copy, rc, json_out);
}

/* ---- marking them ---------------------------------------------------------------------------- */

static kiln_status
mark_insert(kiln_sql *sql, struct sql_items *list, size_t at, kiln_item mark)
{
    if (list->count == list->capacity) {
        kiln_item *items = sqlite3_realloc64(list->items, 2 * list->capacity * sizeof(*items));
        if (items == NULL)
            return sql_no_memory(sql);
        list->items = items;
        list->capacity *= 2;
    }
    memmove(list->items + at + 1, list->items + at, (list->count++ - at) * sizeof(mark));
    list->items[at] = mark;
    return KILN_OK;
}

static bool
begins_member(const struct sql_items *list, size_t at)
{
    const kiln_item *item = &list->items[at];

    while (at > 0 && list->items[at - 1].depth > item->depth)
        at--;
    return at == 0 || list->items[at - 1].depth < item->depth ||
           list->items[at - 1].field != item->field;
}

/* A key mark covers one value or one marked array, so a plain array gets its brackets. */
static kiln_status
member_mark(kiln_sql *sql, struct sql_items *list, size_t first, kiln_slice key)
{
    const kiln_item item = list->items[first];
    kiln_item mark = {.type = KILN_MARK, .field = item.field, .depth = item.depth};
    size_t end = first, values = 0;
    kiln_status rc = KILN_OK;

    for (; end < list->count && list->items[end].depth >= item.depth; end++) {
        if (list->items[end].depth == item.depth && list->items[end].field != item.field)
            break;
        values += list->items[end].depth == item.depth && list->items[end].type != KILN_MARK;
    }
    if (values > 1 && item.type != KILN_MARK) {
        mark.integer = KILN_MARK_CLOSE;
        SQL_TRY(mark_insert(sql, list, end, mark));
        mark.integer = KILN_MARK_OPEN;
        SQL_TRY(mark_insert(sql, list, first, mark));
    }
    mark.integer = KILN_MARK_KEY;
    mark.data = key;
    rc = mark_insert(sql, list, first, mark);
out:
    return rc;
}

kiln_status
sql_members_mark(const struct sql_table *table, struct sql_items *list)
{
    kiln_sql *sql = table->sql;
    char name[SQL_NAME_BYTES];
    kiln_field field;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count && !table->columns[i].hidden; i++) {
        const char *key = table->columns[i].name;
        sqlite3_snprintf(sizeof(name), name, PREFIX "%s", key);
        if (kiln_container_field_find(sql->txn, table->container, name, &field, NULL) != KILN_OK)
            continue;
        for (size_t at = list->count; at-- > 0;)
            if (list->items[at].field == field && begins_member(list, at))
                SQL_TRY(member_mark(sql, list, at, (kiln_slice){key, strlen(key)}));
    }
out:
    return rc;
}

/* ---- their paths ----------------------------------------------------------------------------- */

/* Appends the keys of a nested column.  Sets *splits_out if one of them has a substitute. */
static kiln_status
path_read(const struct sql_table *table, const struct sql_column *column, sqlite3_str *name,
          bool *splits_out)
{
    kiln_sql *sql = table->sql;
    char own[SQL_NAME_BYTES] = PREFIX, *key = own + strlen(PREFIX);
    kiln_status rc = KILN_OK;

    *splits_out = false;
    for (uint32_t depth = 0; depth < column->path_count; depth++) {
        SQL_KILN(sql, kiln_field_name(sql->txn, column->path[depth], key, KILN_NAME_MAX + 1));
        bool substitutes = strncmp(key, PREFIX, strlen(PREFIX)) == 0;
        *splits_out |=
            depth > 0 && (substitutes || kiln_container_field_find(sql->txn, table->container, own,
                                                                   NULL, NULL) == KILN_OK);
        sqlite3_str_appendf(name, "%s%s", depth > 0 ? "." : "",
                            key + (substitutes ? strlen(PREFIX) : 0));
    }
out:
    return rc;
}

kiln_status
sql_members_path_check(const struct sql_table *table, kiln_path path)
{
    struct sql_column column = {.path_count = path.count};
    sqlite3_str *name = sqlite3_str_new(NULL);
    bool splits;

    memcpy(column.path, path.fields, path.count * sizeof(*path.fields));
    kiln_status rc = path_read(table, &column, name, &splits);
    if (rc == KILN_OK && splits)
        rc = sql_fail(table->sql, KILN_UNSUPPORTED,
                      "kiln_each cannot read %s, because a key of that path is also the name of a "
                      "column of %s; use json_each",
                      sqlite3_str_value(name), table->name);
    sqlite3_free(sqlite3_str_finish(name));
    return rc;
}

/* A path with a substitute is widened, so its values compare as before.  One through an array gets
 * no column, so naming it is an error. */
kiln_status
sql_members_resolve(struct sql_table *table)
{
    uint32_t count = table->column_count, kept = 0;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < count; i++) {
        struct sql_column column = table->columns[i];
        sqlite3_str *text = sqlite3_str_new(NULL);
        bool splits = false;
        char *name;
        rc = rc == KILN_OK && column.hidden ? path_read(table, &column, text, &splits) : rc;
        rc = sql_text_finish(table->sql, text, rc, &name);
        table->column_count = kept;
        if (rc != KILN_OK || !splits) {
            sqlite3_free(name);
            table->columns[kept++] = column;
            continue;
        }
        sqlite3_free(column.name);
        uint32_t owner = 0;
        while (table->columns[owner].path[0] != column.path[0])
            owner++;
        rc = SQL_CHECK(table->sql, owner < kept && !table->columns[owner].hidden);
        if (rc != KILN_OK) {
            sqlite3_free(name);
            continue;
        }
        const bool is_in_array = column.repeated || column.may_repeat;
        if (is_in_array || strchr(name, '"') != NULL || sql_column_find(table, name) >= 0) {
            sqlite3_free(name);
            continue;
        }
        table->columns[kept++] =
            (struct sql_column){.name = name,
                                .type = KILN_ANY,
                                .hidden = true,
                                .lacks = SQL_LACKS_NOTHING,
                                .is_marked = true,
                                .json_of = owner + 1,
                                .json_path = sql_path_text(table, owner, name)};
        rc = table->columns[kept - 1].json_path != NULL ? KILN_OK : sql_no_memory(table->sql);
    }
    table->column_count = kept;
    return rc;
}
