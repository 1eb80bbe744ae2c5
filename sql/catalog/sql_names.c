/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_names.c -- improves errors about unknown names and duplicate values. */
#include <stdlib.h>

#include "sql/catalog/sql_named.h"

enum { NAME_BYTES_MAX = 128 }; /* longer names get no suggestion */
enum { PATHS_BYTES_MAX = 4096 };

struct nearest {
    const char *unknown;
    char name[NAME_BYTES_MAX + 1]; /* empty: none is near enough */
    size_t distance;
};

static size_t
smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* The Levenshtein distance, ignoring the case of ASCII letters. */
static size_t
distance(const char *a, const char *b)
{
    size_t row[NAME_BYTES_MAX + 1], b_size = strlen(b);

    for (size_t j = 0; j <= b_size; j++)
        row[j] = j;
    for (; *a != '\0'; a++) {
        size_t diagonal = row[0]++;
        for (size_t j = 1; j <= b_size; j++) {
            size_t replaced = diagonal + (sqlite3_strnicmp(a, b + j - 1, 1) != 0);
            diagonal = row[j];
            row[j] = smaller(replaced, smaller(row[j], row[j - 1]) + 1);
        }
    }
    return row[b_size];
}

static void
consider(struct nearest *nearest, const char *name)
{
    size_t size = strlen(name);

    if (size > NAME_BYTES_MAX || strlen(nearest->unknown) > NAME_BYTES_MAX)
        return;
    size_t found = distance(nearest->unknown, name);
    if (found < nearest->distance) {
        nearest->distance = found;
        memcpy(nearest->name, name, size + 1);
    }
}

static int
index_consider(void *nearest, const kiln_index_info *info)
{
    consider(nearest, info->name);
    return 0;
}

static const char *
text_after(const char *message, const char *marker)
{
    const char *found = strstr(message, marker);

    return found != NULL ? found + strlen(marker) : NULL;
}

static const char *
last_component(const char *name)
{
    const char *dot = strrchr(name, '.');

    return dot != NULL ? dot + 1 : name;
}

/* Returns true if a table may have more fields than columns. */
static bool
columns_consider(kiln_sql *sql, const char *text, const char *unknown, struct nearest *nearest)
{
    const struct sql_table *previous = NULL;
    bool is_full = false;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        const struct sql_table *table = sql_table_of_token(sql, at);
        if (table == NULL || table == previous)
            continue;
        previous = table;
        for (uint32_t i = 0; i < table->column_count; i++) {
            nearest->unknown = table->columns[i].hidden ? unknown : last_component(unknown);
            consider(nearest, table->columns[i].name);
        }
        is_full |= table->inferred && table->column_count >= SQL_COLUMNS_MAX;
    }
    return is_full;
}

static bool
is_double_quoted(const char *text, const char *name)
{
    char unquoted[SQL_NAME_BYTES];

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (at.text[0] == '"' && sql_token_name(at, unquoted) && strcmp(unquoted, name) == 0)
            return true;
    return false;
}

/* A newer SQLite quotes the name and adds a hint, which would count as a part of the name. */
static void
hint_remove(kiln_sql *sql)
{
    const char *name = text_after(sql->message, "no such column: \"");
    const char *end = name != NULL ? strstr(name, "\" - should this be a string literal") : NULL;

    if (end != NULL)
        sql_message(sql, "%.*s%.*s", (int)(name - 1 - sql->message), sql->message,
                    (int)(end - name), name);
}

const char *
sql_unknown_column(kiln_sql *sql)
{
    hint_remove(sql);
    const char *name = text_after(sql->message, "no such column: ");

    return name != NULL ? name : text_after(sql->message, " has no column named ");
}

void
sql_suggest(kiln_sql *sql, const char *text)
{
    const char *column = sql_unknown_column(sql);
    const char *table = text_after(sql->message, "no such table: ");
    const char *index = text_after(sql->message, "no such index: ");
    struct nearest nearest = {.distance = SIZE_MAX};

    /* A program that was written for SQLite may compare the whole message. */
    if (sql->settings.sqlite_defaults || strstr(sql->message, "; the nearest name is ") != NULL)
        return;
    if (table != NULL) {
        nearest.unknown = strncmp(table, "main.", 5) == 0 ? table + 5 : table;
        for (size_t i = 0; i < sql->table_count; i++)
            consider(&nearest, sql->tables[i]->name);
    } else if (column != NULL) {
        if (columns_consider(sql, text, column, &nearest) && strchr(column, ';') == NULL) {
            sql_message(
                sql,
                "%s; the table is at the limit of %d columns; read further keys with ->> or kiln record dump",
                sql->message, SQL_COLUMNS_MAX);
            return;
        }
        if (nearest.distance > strlen(column) / 2 && is_double_quoted(text, column)) {
            sql_message(sql, "%s; if it is a text, write it in single quotes", sql->message);
            return;
        }
    } else if (index != NULL && sql->txn != NULL) {
        nearest.unknown = index;
        (void)kiln_index_each(sql->txn, index_consider, &nearest);
    }
    if (nearest.name[0] != '\0' && strcmp(nearest.name, nearest.unknown) != 0)
        sql_message(sql, "%s; the nearest name is \"%s\"", sql->message, nearest.name);
    else if (nearest.name[0] != '\0' && column != NULL && strchr(nearest.name, '.') != NULL)
        sql_message(sql, "%s; a nested field needs quotes: \"%s\"", sql->message, nearest.name);
}

static int
field_match(void *name, const kiln_field_info *info)
{
    return sqlite3_stricmp(*(const char **)name, info->name) == 0;
}

static bool
may_be_missed(void *context, const char *column, const char *field)
{
    const struct sql_table *table = context;
    const bool is_unlisted = (table->inferred && !table->is_listed) || table->imposed;

    if (!is_unlisted && !table->is_full)
        return false;
    return sql_column_find(table, column) < 0 &&
           kiln_field_each(table->sql->txn, field_match, (void *)&field) == KILN_CANCELED;
}

bool
sql_table_may_gain(const struct sql_table *table, const char *name)
{
    return sql_path_owner(table, name) >= 0 ||
           may_be_missed((void *)(uintptr_t)table, name, last_component(name));
}

bool
sql_path_note(struct sql_table *table, const char *name)
{
    const size_t size = strlen(name);

    for (const char *at = table->paths; at != NULL && *at != '\0'; at = strchr(at, '\n') + 1)
        if (strncmp(at, name, size) == 0 && at[size] == '\n')
            return false;
    if (strchr(name, '\n') != NULL)
        return false;
    table->paths = sqlite3_mprintf("%z%s\n", table->paths, name);
    return table->paths != NULL;
}

/* Has the table's next version get all paths in JSON columns that a text names. */
static bool
paths_note(struct sql_table *table, const char *text)
{
    char name[SQL_NAME_BYTES];
    bool found = false;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (at.text[0] == '\'' || !sql_token_name(at, name) || sql_path_owner(table, name) < 0 ||
            sql_column_find(table, name) >= 0)
            continue;
        if (table->paths != NULL && strlen(table->paths) > PATHS_BYTES_MAX && !found)
            table->paths[0] = '\0';
        table->paths = sqlite3_mprintf("%z%s\n", table->paths, name);
        found = true;
    }
    return found;
}

bool
sql_paths_note(kiln_sql *sql, const char *text)
{
    const struct sql_table *previous = NULL;
    bool found = false;

    if (!sql_text_may_name_path(text))
        return false;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        struct sql_table *table = sql_table_of_token(sql, at);
        if (table == NULL || !table->loaded || table == previous)
            continue;
        previous = table;
        if (paths_note(table, text))
            found = table->outdated = true;
    }
    return found;
}

kiln_status
sql_paths_expect(kiln_sql *sql, const char *text)
{
    kiln_status rc = KILN_OK;

    if (!sql_text_may_name_path(text))
        return KILN_OK;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        struct sql_table *table = sql_table_of_token(sql, at);
        if (table != NULL)
            SQL_TRY(sql_table_load(table));
    }
    if (sql_paths_note(sql, text)) {
        sql->stamp_known = false;
        rc = sql_refresh(sql);
    }
out:
    return rc;
}

bool
sql_look_harder(kiln_sql *sql, const char *text, int offset)
{
    const struct sql_table *previous = NULL;
    bool again = false;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && sql->txn != NULL;
         at = sql_token_after(at)) {
        struct sql_table *table = sql_table_of_token(sql, at);
        if (table == NULL || !table->loaded || table == previous)
            continue;
        previous = table;
        if (sql_blamed_each(text, offset, may_be_missed, table)) {
            again = true;
            sql_table_outdate(table);
        }
    }
    if (sql->txn != NULL && sql_paths_note(sql, text))
        again = true;
    sql->stamp_known &= !again;
    return again;
}

/* kiln's message names two records with equal values, and the first of them has the values. */
void
sql_duplicate_explain(const struct sql_table *table, const kiln_index_options *index)
{
    kiln_sql *sql = table->sql;
    const char *records = text_after(sql->message, "unique: records ");
    kiln_field fields[SQL_PATH_MAX];

    if (records == NULL || kiln_record_get(sql->txn, table->container, strtoull(records, NULL, 10),
                                           sql->record) != KILN_OK)
        return;
    for (uint32_t p = 0; p < index->part_count; p++) {
        const kiln_index_part *part = &index->parts[p];
        kiln_path path = {.fields = fields, .count = part->path_count + 1};
        char *json = NULL;
        memcpy(fields, part->path, part->path_count * sizeof(*fields));
        fields[part->path_count] = part->field;
        if (sql_occurrences(sql, sql->record, path, &sql->found) == KILN_OK &&
            sql_json_write(sql, sql->found.items, sql->found.count, false, &json) == KILN_OK)
            sql_message(sql, "%s%s %s", sql->message, p == 0 ? ":" : ",",
                        json != NULL ? json : "null");
        sqlite3_free(json);
    }
    sql->status = KILN_EXISTS;
}
