/* SPDX-License-Identifier: Apache-2.0 */
/* sql/sql_sources.c -- see sql/sql_sources.h. */
#include "sql/sql_sources.h"

static kiln_status
source_add(struct sql_sources *sources, struct sql_token at, const char *scope)
{
    static const char *const joins[] = {"LEFT",  "RIGHT",   "FULL",    "CROSS",
                                        "INNER", "NATURAL", "INDEXED", NULL};
    struct sql_source source = {.name = at, .scope = {scope, NULL}};
    kiln_status rc = sql_grow(sources->sql, (void *)&sources->items, sizeof(source), sources->count,
                              &sources->capacity);

    if (sql_token_is(sql_token_after(at), ".")) {
        source.schema = at;
        source.name = sql_token_after(sql_token_after(at));
    }
    source.table = sql_table_of_token(sources->sql, source.name);
    at = sql_token_after(source.name);
    if (sql_token_is(at, "AS"))
        source.alias = sql_token_after(at);
    else if (at.kind == SQL_QUOTED || (at.kind == SQL_WORD && !sql_token_among(at, joins) &&
                                       !sqlite3_keyword_check(at.text, (int)at.size)))
        source.alias = at;
    source.rest = source.alias.size > 0 ? sql_token_after(source.alias) : at;
    if (rc == KILN_OK)
        sources->items[sources->count++] = source;
    return rc;
}

static void
scope_end(struct sql_sources *sources, const char *scope, const char *end)
{
    for (uint32_t i = sources->count; i-- > 0 && sources->items[i].scope.text >= scope;)
        if (sources->items[i].scope.end == NULL)
            sources->items[i].scope.end = end;
}

/* One level of parentheses. */
struct level {
    const char *scope;
    bool in_from, is_join;
};

/* Does a table follow this word?  It updates the level. */
static bool
word_read(struct sql_sources *sources, struct sql_token previous, struct sql_token at,
          struct level *level)
{
    static const char *const compounds[] = {"UNION", "EXCEPT", "INTERSECT", NULL};
    static const char *const ends[] = {"WHERE", "GROUP",  "ORDER",     "LIMIT",  "HAVING", "WINDOW",
                                       "SET",   "SELECT", "RETURNING", "VALUES", "WITH",   NULL};
    static const char *const others[] = {"JOIN", "INTO", "IN", "UPDATE", NULL};

    if (sql_token_among(at, compounds)) {
        scope_end(sources, level->scope, at.text);
        level->scope = at.text;
    }
    if (sql_token_is(at, "FROM") && !sql_token_is(previous, "DISTINCT"))
        return level->in_from = true;
    level->in_from = level->in_from && !sql_token_among(at, ends);
    return sql_token_among(at, others);
}

/* Is it `name AS (` or `name(columns) AS (`, as in a WITH clause? */
static bool
defines_table(struct sql_token previous, struct sql_token at)
{
    if (previous.text[0] != ',' && !sql_token_is(previous, "WITH") &&
        !sql_token_is(previous, "RECURSIVE"))
        return false;
    at = sql_token_after(at);
    if (at.text[0] == '(') {
        do
            at = sql_token_after(sql_token_after(at));
        while (at.text[0] == ',');
        at = at.text[0] == ')' ? sql_token_after(at) : at;
    }
    struct sql_token next = sql_token_after(at);
    return sql_token_is(at, "AS") &&
           (next.text[0] == '(' || sql_token_is(next, "NOT") || sql_token_is(next, "MATERIALIZED"));
}

/* A name that a WITH clause defines is no table of kiln, unless it has a schema. */
static void
common_tables_exclude(struct sql_sources *sources, const char *text)
{
    struct sql_token at = sql_token_at(text), previous = at;

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        struct sql_table *table = at.kind != SQL_OTHER && defines_table(previous, at)
                                      ? sql_table_of_token(sources->sql, at)
                                      : NULL;
        if (table != NULL)
            table->is_common = true;
    }
    for (struct sql_source *it = sources->items; it < sources->items + sources->count; it++)
        if (it->table != NULL && it->table->is_common && it->schema.size == 0)
            it->table = NULL;
    for (size_t i = 0; i < sources->sql->table_count; i++)
        sources->sql->tables[i]->is_common = false;
}

kiln_status
sql_sources_find(kiln_sql *sql, const char *text, struct sql_sources *sources)
{
    static const char *const queries[] = {"SELECT", "WITH", "VALUES", "SET", NULL};
    struct level levels[SQL_NESTING_MAX] = {{.scope = text}}, *level = levels;
    struct sql_token at = sql_token_at(text), previous = at;
    bool expected = false;
    kiln_status rc = KILN_OK;

    *sources = (struct sql_sources){.sql = sql};
    for (; at.kind != SQL_END && rc == KILN_OK; previous = at, at = sql_token_after(at)) {
        if (at.text[0] == '(' && level + 1 == levels + SQL_NESTING_MAX) {
            at = (struct sql_token){SQL_OTHER, sql_token_skip(at).text - 1, 1};
            expected = false;
        } else if (at.text[0] == '(') {
            bool is_source = expected && level->in_from && !sql_token_is(previous, "IN");
            expected = is_source && !sql_token_among(sql_token_after(at), queries);
            if (is_source && !expected)
                rc = source_add(sources, at, level->scope);
            level[1] = (struct level){expected ? level->scope : at.text, expected, expected};
            level++;
        } else if (at.text[0] == ')' && level > levels) {
            if (!level->is_join)
                scope_end(sources, level->scope, at.text);
            level--;
        } else if (expected && sql_token_is(at, "OR")) { /* UPDATE OR IGNORE */
            at = sql_token_after(at);
        } else if (expected && at.kind != SQL_OTHER && !sql_token_among(at, queries)) {
            rc = source_add(sources, at, level->scope);
            expected = false;
        } else {
            expected = at.kind == SQL_WORD ? word_read(sources, previous, at, level)
                                           : at.text[0] == ',' && level->in_from;
        }
    }
    scope_end(sources, text, at.text);
    if (strcasestr(text, "WITH") != NULL)
        common_tables_exclude(sources, text);
    return rc;
}

static bool
is_in_scope(const struct sql_source *source, const char *at)
{
    return source->scope.text <= at && at < source->scope.end;
}

const struct sql_column *
sql_sources_resolve(const struct sql_sources *sources, struct sql_token qualifier,
                    struct sql_token column, const struct sql_source **source_out)
{
    const struct sql_column *found = NULL;
    char name[SQL_NAME_BYTES], table[SQL_NAME_BYTES];

    if (column.text[0] == '\'' || !sql_token_name(column, name))
        return NULL;
    (void)sql_token_name(qualifier, table);
    for (const struct sql_source *at = sources->items; at < sources->items + sources->count; at++) {
        if (at->table == NULL || !is_in_scope(at, column.text) ||
            (found != NULL && at->scope.text <= (*source_out)->scope.text) ||
            (qualifier.size > 0 &&
             !sql_token_names(at->alias.size > 0 ? at->alias : at->name, table)))
            continue;
        int number = sql_column_find(at->table, name);
        if (number >= 0) {
            found = &at->table->columns[number];
            *source_out = at;
        }
    }
    return found;
}

uint32_t
sql_sources_joined(const struct sql_sources *sources, const char *place)
{
    uint32_t count = 0;

    for (const struct sql_source *at = sources->items; at < sources->items + sources->count; at++) {
        if (!is_in_scope(at, place))
            continue;
        if (at->table == NULL)
            return 0;
        count++;
    }
    return count;
}
