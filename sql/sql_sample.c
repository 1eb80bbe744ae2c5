/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_sample.c -- keeps inferred columns current when documents define new fields.
 *
 * The dictionary does not say which records have a new field.  It is usually in a record that was
 * just added, so each sample is extended by the records after the last one that it has considered.
 *
 * - A new column at the top level replaces the table at once.
 * - A new nested column does so when a statement names it.
 * - A field that no new record has is *doubted*: an update may have put it in any record.  The
 *   container is sampled again when a statement names the field, or asks for all columns.
 */
#include <stdlib.h>

#include "sql/sql_schema_internal.h"

enum { NEWEST_RECORDS = 64 };

bool
sql_table_has_field(const struct sql_table *table, kiln_field field)
{
    for (uint32_t i = 1; table->sample != NULL && i < table->sample->count; i++)
        if (table->sample->nodes[i].field == field)
            return true;
    for (uint32_t i = 0; i < table->column_count; i++)
        for (uint32_t depth = 0; depth < table->columns[i].path_count; depth++)
            if (table->columns[i].path[depth] == field)
                return true;
    return false;
}

/* ---- new fields ------------------------------------------------------------------------------ */

/* The first field that the container may have, and that no record was seen to have; 0: none. */
static kiln_field
first_missing(const struct sql_new_fields *fields, kiln_container container)
{
    for (const struct sql_new_field *at = fields->items; at < fields->items + fields->count; at++)
        if (!at->is_found && (at->container == 0 || at->container == container))
            return at->field;
    return 0;
}

static kiln_status
sample_follow(struct sql_sample *sample, struct sql_new_fields *fields)
{
    struct sql_table *table = sample->table;
    uint64_t repeated_count = sample->repeated_count;
    uint32_t top_count = sample->top_count;

    sample->sought = fields;
    kiln_status rc =
        sql_sample_extend(sample, table->thorough ? SQL_SURVEY_ALL : SQL_SURVEY_SAMPLE);
    sample->sought = NULL;
    table->outdated |= sample->top_count != top_count || sample->repeated_count != repeated_count;
    for (uint32_t i = 0; i < fields->count; i++) /* it may be a substitute (sql_members.c) */
        table->outdated |= fields->items[i].container == table->container;
    return rc;
}

static kiln_status
newest_read(const struct sql_table *table, struct sql_new_fields *fields)
{
    kiln_sql *sql = table->sql;
    kiln_record_cursor *cursor = NULL;
    uint64_t id;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &id));
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, 0, &cursor));
    if (id > NEWEST_RECORDS)
        SQL_KILN(sql, kiln_record_cursor_seek(cursor, id - NEWEST_RECORDS + 1, KILN_SEEK_BEFORE));
    while ((rc = kiln_record_cursor_next(cursor, &id, sql->record)) == KILN_OK) {
        SQL_TRY(sql_items_get(sql, sql->record, &sql->found));
        for (size_t i = 0; i < sql->found.count; i++)
            sql_new_field_note(fields, sql->found.items[i].field);
    }
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

/* Looks for the missing fields in the containers of documents that have no sample. */
static kiln_status
others_read(kiln_sql *sql, struct sql_new_fields *fields)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sql->table_count && first_missing(fields, 0) != 0; i++) {
        const char *declaration;
        SQL_TRY(sql_declaration_peek(sql->tables[i], &declaration));
        if (sql->tables[i]->sample == NULL &&
            (declaration == NULL || sql_contains(declaration, "DOCUMENT")))
            SQL_TRY(newest_read(sql->tables[i], fields));
    }
out:
    return rc;
}

static int
field_order(const void *left, const void *right)
{
    const struct sql_new_field *a = left, *b = right;

    return (a->field > b->field) - (a->field < b->field);
}

kiln_status
sql_samples_follow(kiln_sql *sql, struct sql_new_fields *fields)
{
    kiln_status rc = KILN_OK;

    if (fields->count == 0 || sql->samples == NULL)
        return KILN_OK;
    qsort(fields->items, fields->count, sizeof(*fields->items), field_order);
    for (struct sql_sample *sample = sql->samples; sample != NULL; sample = sample->next)
        SQL_TRY(sample_follow(sample, fields));
    SQL_TRY(others_read(sql, fields));
    for (struct sql_sample *sample = sql->samples; sample != NULL; sample = sample->next) {
        kiln_field missing = first_missing(fields, sample->table->container);
        if (missing != 0 && (sample->doubted == 0 || missing < sample->doubted))
            sample->doubted = missing;
    }
out:
    return rc;
}

/* ---- what a statement needs ------------------------------------------------------------------ */

enum need { NEEDS_NOTHING, NEEDS_NODES, NEEDS_RECORDS };

static enum need
full_need(const struct sql_sample *sample)
{
    return sample->doubted != 0                  ? NEEDS_RECORDS
           : sample->count > sample->shown_count ? NEEDS_NODES
                                                 : NEEDS_NOTHING;
}

/* Does the token stand for all visible columns?  A product is taken for that too. */
static bool
means_all_columns(struct sql_token previous, struct sql_token at)
{
    static const char *const words[] = {"NATURAL", "INTO", NULL};

    return (at.text[0] == '*' && previous.text[0] != '(') || sql_token_among(at, words) ||
           (sql_token_is(previous, "IN") && at.text[0] != '(');
}

static enum need
name_need(const struct sql_sample *sample, const char *name)
{
    const struct sql_table *table = sample->table;
    const char *dot = strrchr(name, '.');
    kiln_field field;

    if (sql_column_find(table, name) >= 0)
        return NEEDS_NOTHING;
    if (sample->doubted != 0 &&
        kiln_container_field_find(table->sql->txn, table->container, dot != NULL ? dot + 1 : name,
                                  &field, NULL) == KILN_OK &&
        field >= sample->doubted)
        return NEEDS_RECORDS;
    return dot != NULL && sample->count > sample->shown_count ? NEEDS_NODES : NEEDS_NOTHING;
}

/* Listings and table-valued functions take the names of tables and columns as values. */
static enum need
text_need(const struct sql_sample *sample, const char *text)
{
    struct sql_token at = sql_token_at(text), previous = at;
    char name[SQL_NAME_BYTES];
    enum need need = NEEDS_NOTHING;

    if (sql_contains(text, "pragma_") || sql_contains(text, "kiln_") ||
        sql_contains(text, "sqlite"))
        return full_need(sample);
    if (!sql_mentions(text, sample->table->name))
        return NEEDS_NOTHING;
    for (; at.kind != SQL_END && need != NEEDS_RECORDS; previous = at, at = sql_token_after(at)) {
        enum need own = at.text[0] != '\'' && sql_token_name(at, name) ? name_need(sample, name)
                                                                       : NEEDS_NOTHING;
        if (sample->doubted != 0 && sample->table->stored.text == NULL &&
            means_all_columns(previous, at))
            own = NEEDS_RECORDS;
        need = own > need ? own : need;
    }
    return need;
}

/* SQLite compiles these by itself.  A view passes on all columns that it has. */
static enum need
session_need(const struct sql_sample *sample)
{
    const kiln_sql *sql = sample->table->sql;
    enum need need = NEEDS_NOTHING;

    if (!sql->owns_sqlite || sql->has_temp_names)
        return full_need(sample);
    for (uint32_t i = 0; i < sql->object_count; i++) {
        enum need own = text_need(sample, sql->objects[i]->text);
        need = own > need ? own : need;
    }
    for (sqlite3_stmt *at = NULL; (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL;) {
        const char *text = sqlite3_sql(at);
        enum need own = text != NULL ? text_need(sample, text) : NEEDS_NOTHING;
        need = own > need ? own : need;
    }
    return need;
}

bool
sql_samples_require(kiln_sql *sql, const char *text)
{
    bool found = false;

    for (struct sql_sample *sample = sql->samples, *next; sample != NULL; sample = next) {
        struct sql_table *table = sample->table;
        next = sample->next;
        if (full_need(sample) == NEEDS_NOTHING)
            continue;
        enum need need = text != NULL ? text_need(sample, text) : session_need(sample);
        if (need == NEEDS_RECORDS)
            sql_table_outdate(table);
        table->outdated |= need == NEEDS_NODES && table->loaded;
        found |= table->outdated;
    }
    return found;
}
