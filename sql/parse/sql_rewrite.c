/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_rewrite.c -- corrects a statement where SQLite treats kiln's tables unlike its own.
 *
 * - SQLite looks for a kiln table last, and finds it in any schema.  So a name that an attached
 *   table hides gets "main." in front, and a name in another schema is refused.
 * - sqlite_master and SQLite's other built-in tables describe its own, empty database.  So the first
 *   is redirected, and the others are refused.
 * - SQLite refuses INDEXED BY.  It is removed if the index exists, because kiln chooses by itself.
 * - SQLite asks for all columns in EXISTS (SELECT * ...), though it reads none.  The * becomes 1.
 * - SQLite offers a virtual table no equality that only follows from others, so some join orders
 *   cannot use an index.  Those between integer columns are added.
 * - Conditions that a partial index may serve get a spelling that SQLite offers (sql_partial.c).
 * - Comparisons with kiln's own types convert the other operand (sql_compare.c).
 * - Comparisons of indexed expressions get hints (sql_index_use.h).
 */
#include "sql/api/sql_allowed.h"
#include "sql/parse/sql_index_use.h"
#include "sql/schema/sql_partial.h"

enum { EQUAL_COLUMNS_MAX = 32 };
enum { TUNED_BYTES_MAX = 16 << 10 }; /* a longer text gets no correction that only adds speed */

struct rewrite {
    kiln_sql *sql;
    const char *text;
    struct sql_sources sources;
    sqlite3_str *copy;  /* NULL: no change so far */
    const char *copied; /* the end of the text in `copy` */
};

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

static kiln_status
source_correct(struct rewrite *rewrite, const struct sql_source *source)
{
    kiln_sql *sql = rewrite->sql;
    const char *name = source->table->name;
    char other[SQL_NAME_BYTES];
    kiln_index_info index;

    if (!sql_token_names(source->name, name)) /* the table of one row */
        return KILN_OK;
    if (source->schema.size > 0 && !sql_token_names(source->schema, "main")) {
        (void)sql_token_name(source->schema, other);
        if (sql_schema_has(sql, other, name))
            return KILN_OK;
        return sql_fail(sql, KILN_INVALID, "no such table: %s.%s", other, name);
    }
    if (source->schema.size == 0 && sql_name_is_native(sql, name))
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

/* Overwrites each * that only EXISTS reads.  The size of the text stays. */
static void
stars_drop(char *text)
{
    static const char *const needing[] = {"UNION", "EXCEPT", "INTERSECT", "ORDER", "GROUP", NULL};

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!sql_token_is(at, "EXISTS") || sql_token_after(at).text[0] != '(')
            continue;
        struct sql_token verb = sql_token_after(sql_token_after(at)), star = sql_token_after(verb);
        struct sql_token rest = sql_token_after(star);
        if (!sql_token_is(verb, "SELECT") || star.text[0] != '*' || !sql_token_is(rest, "FROM") ||
            star.text == verb.text + verb.size || rest.text == star.text + 1)
            continue;
        while (rest.kind != SQL_END && rest.text[0] != ')' && !sql_token_among(rest, needing))
            rest = sql_token_skip(rest);
        if (rest.text[0] == ')')
            text[star.text - text] = '1';
    }
}

/* ---- equalities that follow from others ------------------------------------------------------ */

/* The integer columns in the equalities of one WHERE. */
struct equals {
    struct equal {
        const struct sql_source *source;
        const struct sql_column *column;
        struct sql_span text;
        uint32_t stated, implied; /* a bit for each column that it equals */
    } items[EQUAL_COLUMNS_MAX];
    uint32_t count;
};

/* Reads a column at *at_inout.  Returns its number in `equals`, or -1. */
static int
equal_read(const struct rewrite *rewrite, struct sql_token *at_inout, struct equals *equals)
{
    struct sql_token qualifier = {SQL_END, "", 0}, at = *at_inout;
    struct equal found = {.text = {at.text, NULL}};
    uint32_t number = 0;

    if (sql_token_after(at).text[0] == '.') {
        qualifier = at;
        at = sql_token_after(sql_token_after(at));
    }
    found.text.end = at.text + at.size;
    found.column = sql_sources_resolve(&rewrite->sources, qualifier, at, &found.source);
    if (found.column == NULL || found.column->type != KILN_INT || found.column->repeated)
        return -1;
    *at_inout = sql_token_after(at);
    while (number < equals->count && (equals->items[number].source != found.source ||
                                      equals->items[number].column != found.column))
        number++;
    if (number == equals->count && number < EQUAL_COLUMNS_MAX)
        equals->items[equals->count++] = found;
    return number < equals->count ? (int)number : -1;
}

static bool
ends_where(struct sql_token at)
{
    static const char *const words[] = {"GROUP",  "ORDER",     "LIMIT",     "WINDOW", "UNION",
                                        "EXCEPT", "INTERSECT", "RETURNING", "HAVING", NULL};

    return at.kind == SQL_END || at.text[0] == ')' || sql_token_among(at, words);
}

/* `at` is the WHERE.  False if it is not a plain list of conditions with AND. */
static bool
equals_read(const struct rewrite *rewrite, struct sql_token at, struct equals *equals)
{
    static const char *const others[] = {"OR", "CASE", "ON", "DO", NULL};
    bool between = false;

    while (!ends_where(at)) {
        bool starts = sql_token_is(at, "WHERE") || (sql_token_is(at, "AND") && !between);
        if (sql_token_among(at, others))
            return false;
        between = sql_token_is(at, "BETWEEN") || (between && !sql_token_is(at, "AND"));
        at = sql_token_skip(at);
        int left = starts ? equal_read(rewrite, &at, equals) : -1;
        if (left < 0 || at.text[0] != '=')
            continue;
        at = sql_token_after(at);
        int right = equal_read(rewrite, &at, equals);
        if (right >= 0 && (ends_where(at) || sql_token_is(at, "AND"))) {
            equals->items[left].stated |= UINT32_C(1) << right;
            equals->items[right].stated |= UINT32_C(1) << left;
        }
    }
    return true;
}

/* The new conditions repeat the names as they are written, so they mean the same columns. */
static void
equalities_add(struct rewrite *rewrite, struct sql_token where)
{
    struct equals equals = {.count = 0};
    struct equal *items = equals.items;

    if (!equals_read(rewrite, where, &equals))
        return;
    for (uint32_t i = 0; i < equals.count; i++)
        items[i].implied = items[i].stated;
    for (uint32_t middle = 0; middle < equals.count; middle++)
        for (uint32_t i = 0; i < equals.count; i++)
            items[i].implied |= (items[i].implied >> middle & 1) != 0 ? items[middle].implied : 0;
    for (uint32_t i = 0; i < equals.count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            if (((items[i].implied & ~items[i].stated) >> k & 1) == 0 ||
                items[i].source == items[k].source)
                continue;
            replace(rewrite, where.text + where.size, where.text + where.size, " ");
            sqlite3_str_appendf(rewrite->copy, "%.*s = %.*s AND ", SQL_SPAN(items[i].text),
                                SQL_SPAN(items[k].text));
        }
    }
}

static void
equalities_complete(struct rewrite *rewrite)
{
    struct sql_token at = sql_token_at(rewrite->text);

    for (; at.kind != SQL_END; at = sql_token_after(at))
        if (sql_token_is(at, "WHERE") && sql_sources_joined(&rewrite->sources, at.text) >= 3)
            equalities_add(rewrite, at);
}

/* ---- compiling ------------------------------------------------------------------------------- */

static kiln_status
rewrite_finish(struct rewrite *rewrite, kiln_status rc, char **text_out)
{
    sqlite3_free(rewrite->sources.items);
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
    bool may_need = sql->has_native_names || sql_contains(text, "INDEXED") ||
                    sql_contains(text, "temp") || sql_allowed_needs_check(text) ||
                    (strchr(text, '.') != NULL && !sql_token_is(sql_token_at(text), "SELECT"));
    kiln_status rc =
        may_need && sql->owns_sqlite ? sql_sources_find(sql, text, &rewrite.sources) : KILN_OK;

    for (uint32_t i = 0; i < rewrite.sources.count && rc == KILN_OK; i++)
        rc = rewrite.sources.items[i].table != NULL
                 ? source_correct(&rewrite, &rewrite.sources.items[i])
                 : sql_allowed_source(sql, &rewrite.sources.items[i]);
    return rewrite_finish(&rewrite, rc, text_out);
}

static kiln_status
joins_correct(kiln_sql *sql, const char *text, char **text_out)
{
    struct rewrite rewrite = {.sql = sql, .text = text};
    kiln_status rc = sql_sources_find(sql, text, &rewrite.sources);

    if (rc == KILN_OK && rewrite.sources.count >= 3 && !sql->has_attached && !sql->has_temp_names &&
        sql->owns_sqlite)
        equalities_complete(&rewrite);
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

/* Replaces *text_inout, which is from sqlite3_mprintf, if the correction changes it. */
static kiln_status
correct(kiln_sql *sql, kiln_status (*correction)(kiln_sql *sql, const char *text, char **text_out),
        const char *text, char **text_inout)
{
    char *changed = NULL;
    kiln_status rc = correction(sql, *text_inout != NULL ? *text_inout : text, &changed);

    if (changed != NULL) {
        sqlite3_free(*text_inout);
        *text_inout = changed;
    }
    return rc;
}

/* Replaces the statement if hints apply.  They only add speed, so any failure leaves it. */
static bool
hinted_compile(kiln_sql *sql, const char *text, bool keeps_names, sqlite3_stmt **statement_inout)
{
    sqlite3_stmt *statement = NULL;
    char *hinted = NULL;

    bool replaces = !sql_token_defines(sql_token_at(text)) &&
                    sql_hints_add(sql, text, &hinted) == KILN_OK && hinted != NULL &&
                    text_compile(sql, hinted, &statement) == KILN_OK &&
                    !(keeps_names && sql_names_have_hints(statement));
    sqlite3_finalize(replaces ? *statement_inout : statement);
    *statement_inout = replaces ? statement : *statement_inout;
    sqlite3_free(hinted);
    sql->status = KILN_OK;
    sql->reported = false;
    return replaces;
}

/* The first compilation loads the tables, and shows which corrections may apply. */
static kiln_status
prepare(kiln_sql *sql, const char *text, bool keeps_names, sqlite3_stmt **statement_out)
{
    uint64_t converting_plans = sql->converting_plans, join_keys = sql->join_keys;
    uint64_t keyed_plans = sql->keyed_plans;
    char *first = NULL, *second = NULL;
    kiln_status rc;

    *statement_out = NULL;
    SQL_TRY(correct(sql, sources_correct, text, &first));
    if (sql->owns_sqlite)
        SQL_TRY(correct(sql, sql_master_redirect, text, &first));
    bool is_short = strnlen(text, TUNED_BYTES_MAX) < TUNED_BYTES_MAX;
    if (is_short && strchr(text, '*') != NULL && sql_contains(text, "EXISTS")) {
        SQL_TRY(first != NULL ? KILN_OK : sql_copy(sql, text, &first));
        stars_drop(first);
    }
    text = first != NULL ? first : text;
    SQL_TRY(text_compile(sql, text, statement_out));
    if (is_short && sql->join_keys - join_keys >= 2)
        rc = correct(sql, joins_correct, text, &second);
    if (rc == KILN_OK && is_short)
        rc = correct(sql, sql_partial_correct, text, &second);
    if (rc == KILN_OK && (sql->converting_plans != converting_plans || sql_has_origin_note(text) ||
                          sql_token_defines(sql_token_at(text))))
        rc = correct(sql, sql_comparisons_correct, text, &second);
    if (rc == KILN_OK && is_short && sql->keyed_plans != keyed_plans &&
        hinted_compile(sql, second != NULL ? second : text, keeps_names, statement_out))
        goto out;
    if (rc != KILN_OK || second != NULL) {
        sqlite3_finalize(*statement_out);
        *statement_out = NULL;
        rc = rc == KILN_OK ? text_compile(sql, second, statement_out) : rc;
    }
out:
    sqlite3_free(first);
    sqlite3_free(second);
    return rc;
}

kiln_status
sql_prepare(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    return prepare(sql, text, true, statement_out);
}

kiln_status
sql_prepare_unnamed(kiln_sql *sql, const char *text, sqlite3_stmt **statement_out)
{
    return prepare(sql, text, false, statement_out);
}

kiln_status
sql_prepare_owned(kiln_sql *sql, char *text, sqlite3_stmt **statement_out)
{
    kiln_status rc = text != NULL ? sql_prepare(sql, text, statement_out) : sql_no_memory(sql);

    sqlite3_free(text);
    return rc;
}
