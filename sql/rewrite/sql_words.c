/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_words.c -- see sql/sql_words.h. */
#include "sql/sql_words.h"

#include <errno.h>
#include <stdlib.h>

#include "sql/resolve/sql_origin.h"

/* What a place needs of its value.  A parameter has the needs of all its places. */
enum {
    EITHER = 0,   /* the place converts a text to the number */
    SPELLING = 1, /* it converts a number to a text, which must be the word */
    TEXT = 2,     /* it compares the value with a text, and converts nothing */
    NUMBER = 4,   /* likewise with a number */
    UNKNOWN = 8,
    USED = 16,
    SHOWN = 32, /* as in a result, it takes a number only if that prints as the word */
};

static const char *const text_results[] = {
    "substr",    "substring",  "replace", "ltrim",    "rtrim",    "hex",      "quote",
    "char",      "format",     "date",    "time",     "datetime", "strftime", "concat",
    "concat_ws", "string_agg", "typeof",  "timediff", "soundex",  NULL};
static const char *const number_results[] = {"instr",     "unicode",           "julianday",
                                             "unixepoch", "json_array_length", "row_number",
                                             "rank",      "dense_rank",        NULL};
static const char *const arithmetic[] = {
    "abs",   "round", "sum", "total", "avg",     "sign",    "floor", "ceil", "ceiling",
    "trunc", "sqrt",  "pow", "power", "exp",     "ln",      "log",   "log2", "log10",
    "mod",   "sin",   "cos", "tan",   "radians", "degrees", NULL};
static const char *const integer_takers[] = {"char", "zeroblob", "randomblob", "ntile", NULL};
static const char *const text_takers[] = {
    "lower",        "upper",      "trim",      "ltrim",      "rtrim",  "length",
    "replace",      "instr",      "like",      "glob",       "hex",    "unicode",
    "concat",       "concat_ws",  "substr",    "substring",  "printf", "format",
    "group_concat", "string_agg", "json",      "json_valid", "date",   "time",
    "datetime",     "julianday",  "unixepoch", "strftime",   NULL};

/* ---- what a place needs ---------------------------------------------------------------------- */

/* A sql_tracer.types_find, so it also applies inside views, subqueries and named results. */
static uint32_t
types_of_form(const struct sql_node *value)
{
    if (sql_node_calls(value, text_results))
        return 1 << KILN_TEXT;
    if (sql_node_calls(value, number_results) || sql_node_calls(value, arithmetic))
        return SQL_TYPES_NUMBER;
    if (value->kind == TREE_INFIX && sql_token_is(value->name, "->"))
        return 1 << KILN_TEXT;
    if (value->kind == TREE_PREFIX || (value->kind >= TREE_EXISTS && value->kind <= TREE_OR))
        return SQL_TYPES_NUMBER;
    return 0;
}

/* For a value that meets others of these types.  With `converts`, their affinity applies. */
static unsigned
need_of_types(uint32_t types, bool converts)
{
    const uint32_t numbers = SQL_TYPES_NUMBER | SQL_TYPES_NUMERIC | 1 << KILN_BOOL;

    if (types == SQL_TYPES_NULL)
        return EITHER;
    types &= ~(uint32_t)SQL_TYPES_NULL;
    if (types == 1 << KILN_TEXT)
        return converts ? SPELLING : TEXT;
    if (types != 0 && (types & ~numbers) == 0)
        return converts ? EITHER : NUMBER;
    return UNKNOWN;
}

/* A mirror of partitions has no records.  So a table that CREATE TABLE did not make has only some
 * of its columns there, but the dictionary has the fields of all.  0: the types are unknown. */
static uint32_t
types_of_field(const struct sql_source *source, struct sql_token token)
{
    const struct sql_table *table = source->table;
    char name[SQL_NAME_BYTES];
    kiln_type type;

    if (table == NULL || table->declaration != NULL || !sql_token_name(token, name))
        return 0;
    if (kiln_container_field_find(table->sql->txn, table->container, name, NULL, &type) != KILN_OK)
        return 0;
    return type != KILN_ANY ? 1U << type : 0;
}

/* For a name that is no known column. */
static unsigned
need_of_field(const struct sql_sources *sources, const struct sql_node *column, bool may_convert)
{
    const struct sql_node *scope = sql_scope_of(column);
    uint32_t types = 0;

    if (scope == NULL || sql_scope_alias(scope, column) != NULL)
        return UNKNOWN;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->scope == scope && sql_source_is_named(at, column->qualifier))
            types |= types_of_field(at, column->name);
    return need_of_types(types, may_convert);
}

/* `names` is a NAME, a COLUMN, NAMES, or NULL for all columns that an INSERT can give. */
static unsigned
need_of_target(struct sql_tracer *tracer, const struct sql_node *write,
               const struct sql_node *names, uint32_t place, bool may_convert)
{
    const struct sql_node *target = sql_node_child(write, TREE_SOURCE);
    const struct sql_source *source = &tracer->sources.items[target->number];
    struct sql_origins origins;

    if (sql_origins_of_source(tracer, source, &origins) != KILN_OK)
        return UNKNOWN;
    if (names != NULL && names->kind == TREE_NAMES) {
        for (names = names->first; names != NULL && place > 0; place--)
            names = names->next;
        if (names == NULL)
            return UNKNOWN;
    }
    for (const struct sql_origin *at = origins.items; at != SQL_ITEMS_END(&origins); at++) {
        const bool is_generated = at->column != NULL && at->column->expression != NULL;
        bool is_meant = false;

        if (names != NULL)
            is_meant = at->name != NULL && sql_token_names(names->name, at->name);
        else if (!is_generated || source->table == NULL)
            is_meant = place-- == 0;
        if (is_meant)
            return need_of_types(at->types, may_convert && source->table != NULL);
    }
    return names != NULL ? need_of_types(types_of_field(source, names->name), may_convert)
                         : UNKNOWN;
}

/* The INSERT whose upsert has `column` as a column of `excluded`.  NULL: it is no such column. */
static const struct sql_node *
upsert_of(const struct sql_node *column)
{
    const struct sql_node *at = column;

    if (column->kind != TREE_COLUMN || !sql_token_names(column->qualifier, "excluded"))
        return NULL;
    while (at != NULL && at->kind != TREE_UPSERT)
        at = at->parent;
    return at != NULL ? at->parent : NULL;
}

/* An error leaves the need unknown.  If it lasts, the statement itself reports it. */
static unsigned
need_beside(struct sql_tracer *tracer, const struct sql_node *other, bool may_convert)
{
    struct sql_origin origin;

    other = sql_node_bare(other);
    if (upsert_of(other) != NULL)
        return need_of_target(tracer, upsert_of(other), other, 0, false);
    if (sql_origin_find(tracer, other, &origin) != KILN_OK)
        return UNKNOWN;
    if (other->kind == TREE_COLUMN && origin.source == NULL && origin.types == 0)
        return need_of_field(&tracer->sources, other, may_convert);
    return need_of_types(origin.types, may_convert && origin.direct && other->kind == TREE_COLUMN);
}

/* `other` is an operand of a comparison, or a row or a query with it at `place`. */
static unsigned
need_at(struct sql_tracer *tracer, const struct sql_node *other, uint32_t place, bool may_convert)
{
    struct sql_origins origins;

    other = sql_node_bare(other);
    if (other->kind == TREE_QUERY) {
        if (sql_origins_of_query(tracer, other, &origins) != KILN_OK || place >= origins.count)
            return UNKNOWN;
        return need_of_types(origins.items[place].types, false);
    }
    if (other->kind == TREE_ROW)
        for (other = other->first; other != NULL && place > 0; place--)
            other = other->next;
    return sql_node_is_value(other) ? need_beside(tracer, other, may_convert) : UNKNOWN;
}

/* No form of a number equals a literal such as '' or 'all', which a statement tests for a default. */
static bool
never_equals(const struct sql_node *other)
{
    static const char *const ordering[] = {"min", "max", NULL};

    if (sql_node_orders(other->parent) || sql_node_calls(other->parent, ordering))
        return false;
    return other->kind == TREE_STRING && strchr("0123456789+-.", other->name.text[1]) == NULL;
}

/* For an operand that is compared with each of its siblings.  Other parameters decide nothing. */
static unsigned
need_of_siblings(struct sql_tracer *tracer, const struct sql_node *first,
                 const struct sql_node *operand, uint32_t place, bool may_convert)
{
    unsigned need = EITHER;

    for (const struct sql_node *at = first; sql_node_is_value(at); at = at->next)
        if (at != operand && at->kind != TREE_PARAMETER && !never_equals(at))
            need |= need_at(tracer, at, place, may_convert);
    return need;
}

static const struct sql_node *
write_of(const struct sql_node *node)
{
    while (node->kind != TREE_INSERT && node->kind != TREE_UPDATE)
        node = node->parent;
    return node;
}

static unsigned
need_of_cast(struct sql_tracer *tracer, const struct sql_node *cast)
{
    struct sql_origin origin;

    if (sql_origin_find(tracer, cast, &origin) != KILN_OK || origin.types == 0)
        return SPELLING;
    return need_of_types(origin.types, true);
}

/* The operand of `CASE x WHEN y` is compared with each y.  Without it, a WHEN is a condition. */
static unsigned
need_of_case(struct sql_tracer *tracer, const struct sql_node *choice, const struct sql_node *value)
{
    unsigned need = EITHER;

    if (value != choice->first)
        return sql_node_is_value(choice->first) ? need_beside(tracer, choice->first, true) : EITHER;
    SQL_EACH_CHILD (when, choice)
        if (when->kind == TREE_WHEN)
            need |= need_beside(tracer, when->first, true);
    return need;
}

/* The rest of a SELECT may use a result by its name. */
static unsigned
need_of_alias(const struct sql_node *result)
{
    SQL_EACH_NODE (at, result->parent->parent, TREE_BIT(TREE_COLUMN))
        if (sql_tokens_name_alike(at->name, result->name))
            return UNKNOWN;
    return EITHER;
}

/* NOLINTBEGIN(misc-no-recursion): each call moves up the tree, whose height is limited */
static unsigned need_of(struct sql_tracer *tracer, const struct sql_node *value, uint32_t place);

static unsigned
need_of_argument(struct sql_tracer *tracer, const struct sql_node *value)
{
    static const char *const comparing[] = {"min", "max", "nullif", NULL};
    static const char *const choosing[] = {"coalesce", "ifnull", "iif", NULL};
    const struct sql_node *call = value->parent;

    if (sql_node_calls(call, comparing))
        return need_of_siblings(tracer, call->first, value, 0, false) | need_of(tracer, call, 0);
    if (sql_node_calls(call, choosing))
        return need_of(tracer, call, 0);
    if (sql_node_calls(call, arithmetic) || sql_node_calls(call, integer_takers))
        return EITHER;
    return sql_node_calls(call, text_takers) ? SPELLING : UNKNOWN;
}

/* For column `place` of a query. */
static unsigned
need_of_result(struct sql_tracer *tracer, const struct sql_node *query, uint32_t place)
{
    const struct sql_node *up = query->parent;

    if (up->kind == TREE_INSERT)
        return need_of_target(tracer, up, sql_node_child(up, TREE_NAMES), place, true);
    if (up->kind == TREE_SCRIPT)
        return SHOWN;
    return need_of(tracer, query, place);
}

/* A ROW is a row value, a row of VALUES, the list of an IN, or the arguments of a table. */
static unsigned
need_of_item(struct sql_tracer *tracer, const struct sql_node *item, uint32_t place)
{
    const struct sql_node *row = item->parent, *up = row->parent;

    if (up->kind == TREE_VALUES)
        return need_of_result(tracer, up->parent, sql_node_place(item));
    if (up->kind == TREE_SOURCE)
        return SPELLING;
    if (up->kind == TREE_IN && row == up->last)
        return need_at(tracer, up->first, place, true);
    return need_of(tracer, row, sql_node_place(item));
}

static unsigned
need_of_in(struct sql_tracer *tracer, const struct sql_node *operand, uint32_t place)
{
    const struct sql_node *in = operand->parent;

    if (operand != in->first)
        return need_at(tracer, in->first, place, true);
    if (in->last->kind == TREE_ROW)
        return need_of_siblings(tracer, in->last->first, operand, place, false);
    return need_at(tracer, in->last, place, false);
}

/* What its parent needs of a value, or of column `place` of a row or a query. */
static unsigned
need_of(struct sql_tracer *tracer, const struct sql_node *value, uint32_t place)
{
    const struct sql_node *up = value->parent;

    switch (up->kind) {
    case TREE_PARENS:
    case TREE_COLLATE: return need_of(tracer, up, place);
    case TREE_PREFIX: return sql_token_is(up->name, "+") ? need_of(tracer, up, 0) : EITHER;
    case TREE_INFIX:
        if (strncmp(up->name.text, "->", 2) == 0)
            return UNKNOWN;
        return sql_token_is(up->name, "||") ? SPELLING : EITHER;
    case TREE_PATTERN: return SPELLING;
    case TREE_CAST: return need_of_cast(tracer, up);
    case TREE_CALL: return need_of_argument(tracer, value);
    case TREE_COMPARE:
    case TREE_BETWEEN: return need_of_siblings(tracer, up->first, value, place, true);
    case TREE_IN: return need_of_in(tracer, value, place);
    case TREE_ROW: return need_of_item(tracer, value, place);
    case TREE_CASE: return need_of_case(tracer, up, value);
    case TREE_WHEN:
    case TREE_ELSE:
        if (value == up->last)
            return need_of(tracer, up->parent, 0);
        return need_of_case(tracer, up->parent, value);
    case TREE_ASSIGNMENT: return need_of_target(tracer, write_of(up), up->first, place, true);
    case TREE_RESULT:
        if (up->parent->parent->kind != TREE_SELECT)
            return SHOWN; /* RETURNING */
        if (sql_node_has(up->parent, TREE_STAR))
            return UNKNOWN; /* the places of the results are not those of the columns */
        return need_of_result(tracer, up->parent->parent->parent, sql_node_place(up)) |
               need_of_alias(up);
    case TREE_ISNULL:
    case TREE_NOT:
    case TREE_AND:
    case TREE_OR:
    case TREE_WHERE:
    case TREE_ON:
    case TREE_HAVING:
    case TREE_FILTER:
    case TREE_LIMIT: return EITHER;
    default: return UNKNOWN;
    }
}
/* NOLINTEND(misc-no-recursion) */

/* ---- words ----------------------------------------------------------------------------------- */

static const char *
digits_skip(const char *at)
{
    return at + strspn(at, "0123456789");
}

static const char *
sign_skip(const char *at)
{
    return at + (*at == '+' || *at == '-');
}

/* Is all of the word a decimal number? */
static bool
is_number(const char *word)
{
    const char *first = sign_skip(word), *end = digits_skip(first);
    const bool has_point = *end == '.';

    if (has_point)
        end = digits_skip(end + 1);
    if (end - first == has_point)
        return false;
    if ((*end == 'e' || *end == 'E') && sql_is_digit(*sign_skip(end + 1)))
        end = digits_skip(sign_skip(end + 1));
    return *end == '\0';
}

/* As the literal would be: an integer that does not fit is a real.  Returns true if SQLite prints
 * the number as the word. */
static bool
number_read(const char *word, kiln_datum *number_out)
{
    char printed[32], *end;

    errno = 0;
    *number_out = (kiln_datum){KILN_INT, .integer = strtoll(word, &end, 10)};
    if (*end == '\0' && errno == 0) {
        sqlite3_snprintf(sizeof(printed), printed, "%lld", (long long)number_out->integer);
    } else {
        *number_out = (kiln_datum){KILN_DOUBLE, .real = strtod(word, NULL)};
        sqlite3_snprintf(sizeof(printed), printed, "%!.15g", number_out->real);
    }
    return strcmp(printed, word) == 0;
}

static kiln_status
word_type(kiln_sql *sql, unsigned needs, kiln_datum *word)
{
    kiln_datum number;
    const bool is_exact = number_read(word->data, &number);
    const bool needs_number = (needs & (NUMBER | UNKNOWN)) != 0;
    const bool needs_text = (needs & (is_exact ? TEXT : TEXT | SPELLING | UNKNOWN)) != 0;
    const unsigned spelled = is_exact ? TEXT | SPELLING : TEXT | SPELLING | SHOWN;

    if (needs_number && needs_text)
        return sql_fail(
            sql, KILN_INVALID,
            "the value %.64s may mean a number or a text here; write CAST(? AS NUMERIC) "
            "or CAST(? AS TEXT), or give the values as JSON with --parameters",
            (const char *)word->data);
    if (needs_number || (needs & spelled) == 0)
        *word = number;
    return KILN_OK;
}

/* The value that a parameter is tested against by =, <>, IS or an IN list.  NULL: there is none. */
static const struct sql_node *
equated_find(const struct sql_node *parameter)
{
    const struct sql_node *up = parameter->parent;

    if (up->kind == TREE_COMPARE && !sql_node_orders(up))
        return parameter == up->first ? up->last : up->first;
    if (up->kind == TREE_ROW && up->parent->kind == TREE_IN && up == up->parent->last)
        return up->parent->first;
    return NULL;
}

enum { HAS_ROWS = 1, HAS_TEXT = 2, HAS_NUMBER = 4 };

/* In which forms does a table hold the word as this value?  0: it lacks the value's columns. */
static int
forms_find(kiln_sql *sql, const struct sql_source *source, struct sql_span value, const char *word)
{
    char *query =
        sqlite3_mprintf("WITH kiln$all AS NOT MATERIALIZED (SELECT %.*s AS v FROM %.*s) "
                        "SELECT EXISTS (SELECT 1 FROM kiln$all) + "
                        "2 * EXISTS (SELECT 1 FROM kiln$all WHERE v = %Q AND typeof(v) = 'text') + "
                        "4 * EXISTS (SELECT 1 FROM kiln$all WHERE v = %s AND typeof(v) <> 'text')",
                        SQL_SPAN(value), SQL_SPAN(source->node->span), word, word);
    const int forms = sql_ask(sql, query);

    sqlite3_free(query);
    return forms > 0 ? forms : 0;
}

/* The word is tested for equality with a value of unknown type, so the stored values decide. */
static unsigned
need_of_stored(const struct sql_sources *sources, const struct sql_node *value, const char *word)
{
    const struct sql_node *scope = sql_scope_of(value);
    int forms = 0;

    if (sources->sql->remote != NULL) /* it would fetch whole tables from the partitions */
        return UNKNOWN;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->scope == scope && at->query == NULL)
            forms |= forms_find(sources->sql, at, value->span, word);
    switch (forms) {
    case HAS_ROWS: return SHOWN; /* neither form matches */
    case HAS_ROWS | HAS_TEXT: return TEXT;
    case HAS_ROWS | HAS_TEXT | HAS_NUMBER: return TEXT | NUMBER;
    default: return UNKNOWN; /* 007 need not mean a stored 7 */
    }
}

static unsigned
need_of_parameter(struct sql_tracer *tracer, const struct sql_node *parameter, const char *word)
{
    if (!tracer->sources.tree->is_whole)
        return UNKNOWN;
    const unsigned need = need_of(tracer, parameter, 0);
    const struct sql_node *other = equated_find(parameter);

    if (need != UNKNOWN || other == NULL || sql_node_has(other, TREE_PARAMETER))
        return need;
    return need_of_stored(&tracer->sources, other, word);
}

static void
needs_find(struct sql_tracer *tracer, const kiln_datum *words, unsigned *needs, size_t count)
{
    const struct sql_tree *tree = tracer->sources.tree;

    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_PARAMETER)) {
        if (at->number == 0 || at->number > count || !is_number(words[at->number - 1].data))
            continue;
        needs[at->number - 1] |= USED | need_of_parameter(tracer, at, words[at->number - 1].data);
    }
}

kiln_status
sql_words_type(kiln_sql *sql, kiln_slice text, kiln_datum *words, size_t count)
{
    struct sql_tracer tracer = {.types_find = types_of_form};
    char *copy = sqlite3_mprintf("%.*s", (int)text.size, (const char *)text.data);
    unsigned *needs = sql_alloc((count + 1) * sizeof(*needs));
    kiln_status rc;

    sql->status = KILN_OK;
    sql->cursor_count++; /* all tables are of one snapshot */
    SQL_TRY(copy != NULL && needs != NULL ? sql_refresh(sql) : sql_no_memory(sql));
    SQL_TRY(sql_read(sql));
    SQL_TRY(sql_tracer_begin(sql, copy, &tracer));
    needs_find(&tracer, words, needs, count);
    sql->status = KILN_OK;
    for (size_t i = 0; i < count; i++)
        if ((needs[i] & USED) != 0)
            SQL_TRY(word_type(sql, needs[i], &words[i]));
out:
    sql_tracer_end(&tracer);
    sql_tree_forget(sql);
    sql_cursor_end(sql);
    sqlite3_free(needs);
    sqlite3_free(copy);
    return rc;
}

kiln_status
sql_word_type_for(kiln_sql *sql, const char *table, const char *column, kiln_datum *word)
{
    char *text = sqlite3_mprintf("SELECT 1 FROM \"%w\" WHERE \"%w\" < ?", table, column);

    if (text == NULL)
        return sql_no_memory(sql);
    const kiln_status rc = sql_words_type(sql, (kiln_slice){text, strlen(text)}, word, 1);

    sqlite3_free(text);
    return rc;
}
