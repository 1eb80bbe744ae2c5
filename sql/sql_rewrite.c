/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_rewrite.c -- corrects a statement where SQLite treats kiln's tables unlike its own.
 *
 * - SQLite looks for a kiln table last, and finds it in any schema.  So a name that an attached
 *   table hides gets "main." in front, and a name in another schema is refused.
 * - SQLite refuses INDEXED BY.  It is removed if the index exists, because kiln chooses by itself.
 * - Instants compare through a collation, which SQLite takes from the left operand and drops in
 *   functions.  So such an operand gets the collation explicitly.
 */
#include "sql/sql_internal.h"

enum { NESTING_MAX = 64, OPERAND_DEPTH_MAX = 8 };

/* A table that a statement names. */
struct source {
    struct sql_token schema, name, alias; /* size 0: absent */
    struct sql_token rest;                /* the next token */
    struct sql_table *table;              /* NULL: it is not kiln's */
    struct sql_span scope;                /* its SELECT */
};

struct rewrite {
    kiln_sql *sql;
    const char *text;
    struct source *sources;
    uint32_t count, capacity;
    sqlite3_str *copy;  /* NULL: no change so far */
    const char *copied; /* the end of the text in `copy` */
};

static bool
is_among(struct sql_token token, const char *const *words)
{
    while (token.kind == SQL_WORD && *words != NULL && !sql_token_is(token, *words))
        words++;
    return token.kind == SQL_WORD && *words != NULL;
}

/* The changes must come in the order of the text. */
static void
replace(struct rewrite *rewrite, const char *start, const char *end, const char *text)
{
    if (rewrite->copy == NULL) {
        rewrite->copy = sqlite3_str_new(NULL);
        rewrite->copied = rewrite->text;
    }
    sqlite3_str_appendf(rewrite->copy, "%.*s%s", (int)(start - rewrite->copied), rewrite->copied,
                        text);
    rewrite->copied = end;
}

/* ---- the tables of a statement --------------------------------------------------------------- */

/* Does a WITH clause define this name? */
static bool
is_common_table(const char *text, const char *name)
{
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!sql_token_is(at, "WITH"))
            continue;
        struct sql_token item = sql_token_after(at);
        const char *end = sql_token_verb(at.text).text;
        item = sql_token_is(item, "RECURSIVE") ? sql_token_after(item) : item;
        for (bool first = true; item.text < end; item = sql_token_skip(item)) {
            if (first && sql_token_names(item, name))
                return true;
            first = item.text[0] == ',';
        }
    }
    return false;
}

static kiln_status
source_add(struct rewrite *rewrite, struct sql_token at, const char *scope)
{
    static const char *const joins[] = {"LEFT",  "RIGHT",   "FULL",    "CROSS",
                                        "INNER", "NATURAL", "INDEXED", NULL};
    struct source source = {.name = at, .scope = {scope, NULL}};
    kiln_status rc = sql_grow(rewrite->sql, (void *)&rewrite->sources, sizeof(source),
                              rewrite->count, &rewrite->capacity);

    if (sql_token_is(sql_token_after(at), ".")) {
        source.schema = at;
        source.name = sql_token_after(sql_token_after(at));
    }
    source.table = sql_table_of_token(rewrite->sql, source.name);
    at = sql_token_after(source.name);
    if (sql_token_is(at, "AS"))
        source.alias = sql_token_after(at);
    else if (at.kind == SQL_QUOTED || (at.kind == SQL_WORD && !is_among(at, joins) &&
                                       !sqlite3_keyword_check(at.text, (int)at.size)))
        source.alias = at;
    source.rest = source.alias.size > 0 ? sql_token_after(source.alias) : at;
    if (rc == KILN_OK)
        rewrite->sources[rewrite->count++] = source;
    return rc;
}

static void
scope_end(struct rewrite *rewrite, const char *scope, const char *end)
{
    for (uint32_t i = rewrite->count; i-- > 0 && rewrite->sources[i].scope.text >= scope;)
        if (rewrite->sources[i].scope.end == NULL)
            rewrite->sources[i].scope.end = end;
}

/* One level of parentheses. */
struct level {
    const char *scope;
    bool in_from, is_join;
};

/* Does a table follow this word?  It updates the level. */
static bool
word_read(struct rewrite *rewrite, struct sql_token previous, struct sql_token at,
          struct level *level)
{
    static const char *const compounds[] = {"UNION", "EXCEPT", "INTERSECT", NULL};
    static const char *const ends[] = {"WHERE", "GROUP",  "ORDER",     "LIMIT",  "HAVING", "WINDOW",
                                       "SET",   "SELECT", "RETURNING", "VALUES", "WITH",   NULL};
    static const char *const others[] = {"JOIN", "INTO", "IN", "UPDATE", NULL};

    if (is_among(at, compounds)) {
        scope_end(rewrite, level->scope, at.text);
        level->scope = at.text;
    }
    if (sql_token_is(at, "FROM") && !sql_token_is(previous, "DISTINCT"))
        return level->in_from = true;
    level->in_from = level->in_from && !is_among(at, ends);
    return is_among(at, others);
}

static kiln_status
sources_find(struct rewrite *rewrite)
{
    static const char *const queries[] = {"SELECT", "WITH", "VALUES", "SET", NULL};
    struct level levels[NESTING_MAX] = {{.scope = rewrite->text}}, *level = levels;
    struct sql_token at = sql_token_at(rewrite->text), previous = at;
    bool expected = false;
    kiln_status rc = KILN_OK;

    for (; at.kind != SQL_END && rc == KILN_OK; previous = at, at = sql_token_after(at)) {
        if (at.text[0] == '(' && level + 1 == levels + NESTING_MAX) {
            at = (struct sql_token){SQL_OTHER, sql_token_skip(at).text - 1, 1};
            expected = false;
        } else if (at.text[0] == '(') {
            expected = expected && level->in_from && !sql_token_is(previous, "IN") &&
                       !is_among(sql_token_after(at), queries);
            level[1] = (struct level){expected ? level->scope : at.text, expected, expected};
            level++;
        } else if (at.text[0] == ')' && level > levels) {
            if (!level->is_join)
                scope_end(rewrite, level->scope, at.text);
            level--;
        } else if (expected && sql_token_is(at, "OR")) { /* UPDATE OR IGNORE */
            at = sql_token_after(at);
        } else if (expected && at.kind != SQL_OTHER && !is_among(at, queries)) {
            rc = source_add(rewrite, at, level->scope);
            expected = false;
        } else {
            expected = at.kind == SQL_WORD ? word_read(rewrite, previous, at, level)
                                           : at.text[0] == ',' && level->in_from;
        }
    }
    scope_end(rewrite, rewrite->text, at.text);
    return rc;
}

static kiln_status
source_correct(struct rewrite *rewrite, const struct source *source)
{
    kiln_sql *sql = rewrite->sql;
    const char *name = source->table->name;
    char other[SQL_NAME_BYTES];
    kiln_index_info index;

    if (source->schema.size > 0 && !sql_token_names(source->schema, "main")) {
        (void)sql_token_name(source->schema, other);
        if (sql_schema_has(sql, other, name))
            return KILN_OK;
        return sql_fail(sql, KILN_INVALID, "no such table: %s.%s", other, name);
    }
    if (source->schema.size == 0 &&
        (sql_name_is_native(sql, name) || is_common_table(rewrite->text, name)))
        return KILN_OK;
    if (source->schema.size == 0 && sql->has_attached)
        replace(rewrite, source->name.text, source->name.text, " main.");
    if (!sql_token_is(source->rest, "INDEXED"))
        return KILN_OK;
    struct sql_token last = sql_token_after(sql_token_after(source->rest));
    (void)sql_token_name(last, other);
    kiln_status rc = sql_read(sql);
    rc = rc == KILN_OK ? sql_index_find(sql, other, &index) : rc;
    if (rc == KILN_OK && index.index != 0 && index.container == source->table->container)
        replace(rewrite, source->rest.text, last.text + last.size, " ");
    return rc;
}

/* ---- instants -------------------------------------------------------------------------------- */

/* 1 for a column of instants, 0 for another, and -1 if the source has no such column. */
static int
column_ask(const struct source *source, const char *name)
{
    int column = source->table != NULL ? sql_column_find(source->table, name) : -1;

    return column < 0 ? -1 : sql_column_is_instant(&source->table->columns[column]);
}

static bool
is_result_name(const char *text, const char *name)
{
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (sql_token_is(at, "AS") && sql_token_names(sql_token_after(at), name))
            return true;
    return false;
}

/* The innermost table with the column decides.  Without one, a subquery or view passes it on. */
static bool
names_instant(const struct rewrite *rewrite, struct sql_token qualifier, struct sql_token column)
{
    const struct source *best = NULL;
    char name[SQL_NAME_BYTES], table[SQL_NAME_BYTES];
    bool elsewhere = false;

    if (column.text[0] == '\'' || !sql_token_name(column, name))
        return false;
    (void)sql_token_name(qualifier, table);
    for (const struct source *at = rewrite->sources; at < rewrite->sources + rewrite->count; at++) {
        bool visible = at->scope.text <= column.text && column.text < at->scope.end;
        int kind = column_ask(at, name);
        elsewhere |= !visible && kind > 0;
        if (visible && kind >= 0 && (best == NULL || at->scope.text > best->scope.text) &&
            (qualifier.size == 0 ||
             sql_token_names(at->alias.size > 0 ? at->alias : at->name, table)))
            best = at;
    }
    return best != NULL ? column_ask(best, name) > 0
                        : elsewhere && !is_result_name(rewrite->text, name);
}

static bool
binds_tightly(struct sql_token token)
{
    return (token.kind == SQL_OTHER && strchr("|+-*/%&~.", token.text[0]) != NULL) ||
           sql_token_is(token, "COLLATE") || sql_token_is(token, "OVER") ||
           sql_token_is(token, "FILTER");
}

/* The token after an operand that passes on the instants of a column.  Otherwise its text is
 * NULL. */
static struct sql_token
operand_end(const struct rewrite *rewrite, struct sql_token at, /* NOLINT(misc-no-recursion) */
            int depth)
{
    static const char *const functions[] = {"min", "max", "coalesce", "ifnull", NULL};
    const struct sql_token none = {SQL_END, NULL, 0};
    struct sql_token next = sql_token_after(at), qualifier = {SQL_END, "", 0};
    bool is_call = next.text[0] == '(' && is_among(at, functions);

    at = is_call ? next : at;
    if (at.text[0] == '(') {
        struct sql_token first = sql_token_after(at);
        while (sql_token_is(first, "SELECT") || sql_token_is(first, "DISTINCT"))
            first = sql_token_after(first);
        next = depth < OPERAND_DEPTH_MAX ? operand_end(rewrite, first, depth + 1) : none;
        if (next.text == NULL || !(next.text[0] == ')' || sql_token_is(next, "FROM") ||
                                   sql_token_is(next, "AS") || (is_call && next.text[0] == ',')))
            return none;
        next = sql_token_skip(at);
        return binds_tightly(next) ? none : next;
    }
    if (next.text[0] == '.') {
        qualifier = at;
        at = sql_token_after(next);
        next = sql_token_after(at);
    }
    return next.text[0] != '(' && !binds_tightly(next) && names_instant(rewrite, qualifier, at)
               ? next
               : none;
}

static bool
compares(struct sql_token token)
{
    static const char *const words[] = {"IS", "NOT", "IN", "BETWEEN", "WHEN", NULL};

    return (token.kind == SQL_OTHER && strchr("=<>!", token.text[0]) != NULL) ||
           is_among(token, words);
}

/* `before` has the three previous tokens.  Returns where the collation goes, or NULL. */
static const char *
collation_place(const struct rewrite *rewrite, struct sql_token at, const struct sql_token *before)
{
    bool opens = at.text[0] == '(';
    struct sql_token next = sql_token_after(at);

    if (binds_tightly(before[0]) || sql_token_is(before[0], "IN") ||
        (opens && before[0].kind != SQL_OTHER &&
         !sqlite3_keyword_check(before[0].text, (int)before[0].size)))
        return NULL;
    struct sql_token end = operand_end(rewrite, at, 0);
    if (end.text == NULL)
        return NULL;
    if (compares(end)) /* a column on the left has its collation */
        return next.text[0] == '(' || (opens && sql_token_is(next, "SELECT")) ? end.text : NULL;
    bool listed = sql_token_is(before[0], "SELECT") && sql_token_is(before[2], "IN");
    return listed || compares(before[0]) || sql_token_is(before[0], "AND") ? end.text : NULL;
}

static void
instants_collate(struct rewrite *rewrite)
{
    struct sql_token at = sql_token_at(rewrite->text), before[3] = {at, at, at};
    const char *places[NESTING_MAX]; /* of the operands around `at`; the innermost is the last */
    size_t count = 0;

    for (;; at = sql_token_after(at)) {
        for (; count > 0 && places[count - 1] <= at.text; count--)
            replace(rewrite, at.text, at.text, " COLLATE " SQL_TIME_COLLATION " ");
        if (at.kind == SQL_END)
            return;
        if (sql_token_is(at, "DISTINCT"))
            continue;
        if (count < NESTING_MAX && (places[count] = collation_place(rewrite, at, before)) != NULL)
            count++;
        memmove(before + 1, before, 2 * sizeof(*before));
        before[0] = at;
    }
}

/* Loading a table is costly, and the declaration of a new one shows whether it has instants. */
static kiln_status
instants_find(struct sql_table *table, bool *found_inout)
{
    char *declaration = NULL;
    kiln_status rc = KILN_OK;

    if (!table->loaded && sql_object_find(table->sql, SQL_TABLE, table->name) != NULL)
        rc = sql_declaration_get(table, &declaration);
    if (rc == KILN_OK && (declaration == NULL || sql_mentions(declaration, "INSTANT")))
        rc = sql_table_load(table);
    for (uint32_t i = 0; i < table->column_count; i++)
        *found_inout |= sql_column_is_instant(&table->columns[i]);
    sqlite3_free(declaration);
    return rc;
}

/* ---- compiling ------------------------------------------------------------------------------- */

static kiln_status
rewrite_finish(struct rewrite *rewrite, kiln_status rc, char **text_out)
{
    sqlite3_free(rewrite->sources);
    *text_out = NULL;
    if (rewrite->copy == NULL)
        return rc;
    sqlite3_str_appendall(rewrite->copy, rewrite->copied);
    *text_out = sqlite3_str_finish(rewrite->copy);
    return rc == KILN_OK && *text_out == NULL ? sql_no_memory(rewrite->sql) : rc;
}

/* *text_out is NULL if nothing changes. */
static kiln_status
sources_correct(kiln_sql *sql, const char *text, char **text_out)
{
    struct rewrite rewrite = {.sql = sql, .text = text};
    bool may_need = sql->has_native_names || strcasestr(text, "INDEXED") != NULL ||
                    (strchr(text, '.') != NULL && !sql_token_is(sql_token_at(text), "SELECT"));
    kiln_status rc = may_need && sql->owns_sqlite ? sources_find(&rewrite) : KILN_OK;

    for (uint32_t i = 0; i < rewrite.count && rc == KILN_OK; i++)
        if (rewrite.sources[i].table != NULL)
            rc = source_correct(&rewrite, &rewrite.sources[i]);
    return rewrite_finish(&rewrite, rc, text_out);
}

kiln_status
sql_instants_correct(kiln_sql *sql, const char *text, char **text_out)
{
    struct rewrite rewrite = {.sql = sql, .text = text};
    kiln_status rc = sources_find(&rewrite);
    bool any = false;

    SQL_TRY(rc == KILN_OK ? sql_read(sql) : rc);
    for (uint32_t i = 0; i < rewrite.count; i++)
        if (rewrite.sources[i].table != NULL)
            SQL_TRY(instants_find(rewrite.sources[i].table, &any));
    for (uint32_t i = 0; i < rewrite.count && any; i++)
        if (rewrite.sources[i].table != NULL)
            SQL_TRY(sql_table_load(rewrite.sources[i].table));
    if (any)
        instants_collate(&rewrite);
out:
    return rewrite_finish(&rewrite, rc, text_out);
}

static kiln_status
text_compile(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    const char *outer = sql->compiling;

    sql->compiling = text;
    int code = sqlite3_prepare_v2(sql->sqlite, text, -1, statement_out, NULL);
    sql->compiling = outer;
    return sql_sqlite(sql, sql->sqlite, code);
}

kiln_status
sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    uint64_t instant_plans = sql->instant_plans;
    char *located = NULL, *collated = NULL;
    kiln_status rc;

    *statement_out = NULL;
    SQL_TRY(sources_correct(sql, text, &located));
    text = located != NULL ? located : text;
    SQL_TRY(text_compile(sql, text, statement_out));
    if (sql->instant_plans != instant_plans)
        rc = sql_instants_correct(sql, text, &collated);
    if (rc != KILN_OK || collated != NULL) {
        sqlite3_finalize(*statement_out);
        *statement_out = NULL;
        rc = rc == KILN_OK ? text_compile(sql, collated, statement_out) : rc;
    }
out:
    sqlite3_free(located);
    sqlite3_free(collated);
    return rc;
}

kiln_status
sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out)
{
    kiln_status rc = text != NULL ? sql_prepare(sql, text, statement_out) : sql_no_memory(sql);

    sqlite3_free(text);
    return rc;
}
