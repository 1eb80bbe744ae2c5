/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/parse/sql_compare.c -- makes a comparison convert a value as storing it would.
 *
 * A column of one of kiln's own types stores another value than it is given: 1 for 'true', UTC for
 * a time with a zone, and JSON without its spaces.  SQLite does not know that, so the text of each
 * comparison whose operand has such an origin (sql_origin.h) is corrected:
 *
 *     keep <> 'true'              keep <> 1
 *     tags = ?                    tags = kiln$stored(?, ...)
 *     keep IN (SELECT a FROM t)   keep IN (WITH kiln$in(c0) AS (SELECT a FROM t)
 *                                          SELECT kiln$stored(c0, ...) FROM kiln$in)
 *     ? < max(at)                 ? < max(at) COLLATE kiln_time
 *     ORDER BY max(at)            ORDER BY max(at) COLLATE kiln_time
 *
 * If a converted operand would also be compared with other values, as in `? IN (keep, name)`, it is
 * only *checked*: the statement fails if the conversion would change it.  A program's own
 * connection compiles its statements without kiln, so all their constants are checked.
 */
#include <stdlib.h>

#include "sql/parse/sql_origin.h"
#include "sql/sql_assert.h"

/* Text that is inserted, or that replaces a span. */
struct edit {
    struct sql_span span;
    char *text;
    uint32_t number;
    bool opens; /* it precedes an operand */
};

struct corrector {
    kiln_sql *sql;
    struct sql_tracer tracer;
    struct edit *edits;
    uint32_t edit_count, edit_capacity;
    bool only_checks;
    uint32_t parameter_count; /* with only_checks: those that would be converted */
};

/* One side of a comparison: a value, a row value, or the rows of a query. */
struct side {
    struct sql_span span;
    struct sql_token list;      /* of a row value, the "(" or "," before the next part */
    struct sql_origins origins; /* of a query */
    sqlite3_str *results;       /* of the query that converts a query; NULL: it is none */
    bool changes;               /* that query is needed */
    bool is_table;
};

/* One value of a side. */
struct part {
    struct side *side;
    struct sql_span span; /* empty in a query */
    struct sql_origin origin;
    char *before, *after; /* in a query, the texts around its name */
};

/* ---- edits ----------------------------------------------------------------------------------- */

/* Takes over `text`, which is from sqlite3_mprintf. */
static kiln_status
edit_add(struct corrector *corrector, struct sql_span span, bool opens, char *text)
{
    kiln_sql *sql = corrector->sql;
    kiln_status rc = text != NULL ? sql_grow(sql, (void *)&corrector->edits, sizeof(struct edit),
                                             corrector->edit_count, &corrector->edit_capacity)
                                  : sql_no_memory(sql);

    if (rc != KILN_OK) {
        sqlite3_free(text);
        return rc;
    }
    corrector->edits[corrector->edit_count] =
        (struct edit){span, text, corrector->edit_count, opens};
    corrector->edit_count++;
    return KILN_OK;
}

static kiln_status
span_enclose(struct corrector *corrector, struct sql_span span, char *before, char *after)
{
    kiln_status rc = edit_add(corrector, (struct sql_span){span.text, span.text}, true, before);

    if (rc == KILN_OK)
        return edit_add(corrector, (struct sql_span){span.end, span.end}, false, after);
    sqlite3_free(after);
    return rc;
}

/* A later edit encloses an earlier one at the same place. */
static int
edit_order(const void *left, const void *right)
{
    const struct edit *a = left, *b = right;

    if (a->span.text != b->span.text)
        return a->span.text < b->span.text ? -1 : 1;
    if (a->opens != b->opens)
        return a->opens ? 1 : -1;
    return (a->number < b->number) == a->opens ? 1 : -1;
}

static kiln_status
edits_apply(struct corrector *corrector, const char *text, char **text_out)
{
    sqlite3_str *copy = sqlite3_str_new(NULL);

    qsort(corrector->edits, corrector->edit_count, sizeof(struct edit), edit_order);
    for (uint32_t i = 0; i < corrector->edit_count; i++) {
        const struct edit *edit = &corrector->edits[i];
        SQL_ASSERT(edit->span.text >= text);
        sqlite3_str_append(copy, text, (int)(edit->span.text - text));
        sqlite3_str_appendall(copy, edit->text);
        text = edit->span.end;
    }
    sqlite3_str_appendall(copy, text);
    *text_out = sqlite3_str_finish(copy);
    return *text_out != NULL ? KILN_OK : sql_no_memory(corrector->sql);
}

/* ---- one pair of values ---------------------------------------------------------------------- */

static kiln_status
part_enclose(struct corrector *corrector, struct part *part, char *before, char *after)
{
    if (part->side->results == NULL)
        return span_enclose(corrector, part->span, before, after);
    SQL_ASSERT(part->before == NULL && part->after == NULL);
    part->before = before;
    part->after = after;
    part->side->changes = true;
    return before != NULL && after != NULL ? KILN_OK : sql_no_memory(corrector->sql);
}

/* The only token of a part; else its kind is SQL_END.  A parameter such as ?1 counts as one. */
static struct sql_token
only_token(const struct part *part)
{
    struct sql_token at = sql_token_at(part->span.text != NULL ? part->span.text : "");
    struct sql_token last =
        at.text[0] == '?' && at.text + 1 < part->span.end ? sql_token_after(at) : at;

    return last.text + last.size == part->span.end ? at : sql_token_at("");
}

static bool
is_parameter(struct sql_token token)
{
    return token.kind != SQL_END && strchr("?:@$", token.text[0]) != NULL;
}

static kiln_status
constant_check(struct corrector *corrector, const struct part *part, const char *arguments)
{
    struct sql_token token = only_token(part);

    corrector->parameter_count += is_parameter(token);
    if (token.text[0] != '\'')
        return KILN_OK;
    return sql_run_owned(corrector->sql, corrector->sql->sqlite,
                         sqlite3_mprintf("SELECT " SQL_STORED_FUNCTION "(%.*s%s", (int)token.size,
                                         token.text, arguments));
}

/* Converts a part for the column of `to`.  flags: of sql_stored_arguments. */
static kiln_status
part_convert(struct corrector *corrector, struct part *part, const struct sql_origin *to,
             uint32_t flags)
{
    bool booleans = sql_conversion_of(to->column) == SQL_CONVERTS_BOOLEANS;
    struct sql_token token = only_token(part);
    char word[SQL_NAME_BYTES];
    int64_t value;

    if (part->origin.settled || (booleans && part->origin.no_text))
        return KILN_OK;
    if (booleans && corrector->sql->has_plain_parameters && is_parameter(token)) {
        corrector->sql->unconverted_parameters++;
        return KILN_OK;
    }
    if (booleans && token.text[0] == '\'') {
        bool named = sql_token_name(token, word);
        bool parsed = named && sql_boolean_parse(word, strlen(word), &value);
        /* The other side is converted too, which makes a number of its '0' or '1'. */
        if (!parsed && !(named && to->mixed && strlen(word) == 1))
            return KILN_OK;
        if (parsed && (flags & SQL_STORED_CHECKS) == 0 && !corrector->only_checks)
            return edit_add(corrector, part->span, true, sqlite3_mprintf(" %d ", (int)value));
    }
    char *arguments = sql_stored_arguments(
        to->table, to->column, flags | (corrector->only_checks ? SQL_STORED_CHECKS : 0));
    if (!corrector->only_checks)
        return part_enclose(corrector, part, sqlite3_mprintf(" " SQL_STORED_FUNCTION "("),
                            arguments);
    kiln_status rc = arguments != NULL ? constant_check(corrector, part, arguments)
                                       : sql_no_memory(corrector->sql);
    sqlite3_free(arguments);
    return rc;
}

/* SQLite takes the collation from the left operand, and a function or a subquery drops it. */
static kiln_status
instants_collate(struct corrector *corrector, struct part *left, struct part *right, bool listed)
{
    struct part *part =
        sql_conversion_of(left->origin.column) == SQL_CONVERTS_INSTANTS ? left : right;

    if (corrector->only_checks || part->origin.collated || (part == left && left->origin.direct))
        return KILN_OK;
    if (listed || part->side->results != NULL) /* IN looks only at the left operand */
        part = part == right || listed ? left : right;
    if (part->origin.collated)
        return KILN_OK;
    part->origin.collated = true;
    return part_enclose(corrector, part, sqlite3_mprintf(" "),
                        sqlite3_mprintf(" COLLATE " SQL_TIME_COLLATION " "));
}

static bool
is_column(const struct part *part)
{
    struct sql_token at = sql_token_at(part->span.text != NULL ? part->span.text : "");

    while (at.text < part->span.end &&
           (sql_token_is_name(at) || at.text[0] == '.' || sql_token_is(at, "COLLATE")))
        at = sql_token_after(at);
    return part->span.text != NULL && part->origin.column != NULL && at.text >= part->span.end;
}

/* A call would remove the left column's collation and affinity from its other comparisons.  So a
 * subquery around the right column checks it, which keeps that column's affinity. */
static kiln_status
column_check(struct corrector *corrector, const struct part *left, struct part *right,
             uint32_t flags)
{
    char *arguments =
        sql_stored_arguments(right->origin.table, right->origin.column, flags | SQL_STORED_CHECKS);

    if (arguments == NULL)
        return sql_no_memory(corrector->sql);
    return part_enclose(corrector, right, sqlite3_mprintf(" (SELECT "),
                        sqlite3_mprintf(" WHERE typeof(" SQL_STORED_FUNCTION "(%.*s%z) <> '') ",
                                        SQL_SPAN(left->span), arguments));
}

/* An empty array is stored as NULL, so `a = '[]'` misses it, unless `OR a IS NULL` goes with it. */
static bool
may_miss_null(const struct sql_comparison *comparison, const struct part *column)
{
    if (!comparison->finds || column->origin.mixed)
        return false;
    return sql_conversion_of(column->origin.column) != SQL_CONVERTS_JSON ||
           comparison->kind != SQL_COMPARES_PAIR || !is_column(column) ||
           !sql_contains(comparison->chain, "NULL") ||
           !sql_chain_accepts_null(comparison->chain, column->span);
}

/* `shared`: the left part is compared with others too, so it may be edited only once. */
static kiln_status
pair_correct(struct corrector *corrector, struct part *left, struct part *right,
             const struct sql_comparison *comparison, bool shared)
{
    enum sql_conversion own = sql_conversion_of(left->origin.column);
    enum sql_conversion others = sql_conversion_of(right->origin.column);
    bool listed = shared && comparison->kind == SQL_COMPARES_IN;
    kiln_status rc = KILN_OK;

    if (own == SQL_CONVERTS_INSTANTS || others == SQL_CONVERTS_INSTANTS)
        return instants_collate(corrector, left, right, listed);
    if (own == SQL_CONVERTS_NOTHING && others == SQL_CONVERTS_NOTHING)
        return KILN_OK;
    const struct part *column = own != SQL_CONVERTS_NOTHING ? left : right;
    const struct sql_origin to = column->origin;
    uint32_t flags = may_miss_null(comparison, column) ? SQL_STORED_FINDS : 0;
    if (others == SQL_CONVERTS_NOTHING || right->origin.mixed)
        rc = part_convert(corrector, right, &to, flags);
    if (rc != KILN_OK || (own != SQL_CONVERTS_NOTHING && !left->origin.mixed))
        return rc;
    bool checks = shared && own == SQL_CONVERTS_NOTHING;
    if (checks && !corrector->only_checks && !to.mixed && !left->origin.no_text &&
        !left->origin.settled && is_column(left) && is_column(right) &&
        (!right->origin.collated || others == SQL_CONVERTS_BOOLEANS))
        return column_check(corrector, left, right, flags);
    rc = part_convert(corrector, left, &to, flags | (checks ? SQL_STORED_CHECKS : 0));
    left->origin.settled = true;
    return rc;
}

/* ---- sides ----------------------------------------------------------------------------------- */

static bool
is_row_value(struct sql_span span)
{
    struct sql_token at = sql_token_at(span.text);

    return at.text[0] == '(' && !sql_opens_query(at) && sql_token_skip(at).text >= span.end &&
           sql_token_at(sql_expression_at(sql_token_after(at)).end).text[0] == ',';
}

static kiln_status
table_side_open(struct corrector *corrector, struct side *side)
{
    const struct sql_sources *sources = &corrector->tracer.sources;

    side->is_table = true;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->follows_in && at->name.text >= side->span.text && at->name.text < side->span.end)
            return sql_origins_of_source(&corrector->tracer, at, &side->origins);
    return KILN_OK;
}

/* `rows`: it follows IN.  Otherwise a subquery with one column is a value. */
static kiln_status
side_open(struct corrector *corrector, struct sql_span span, bool rows, struct side *side)
{
    struct sql_span bare = rows ? span : sql_expression_bare(span);
    struct sql_token at = sql_token_at(span.text);
    kiln_status rc = KILN_OK;

    *side = (struct side){.span = span};
    if (rows && at.text[0] != '(')
        rc = table_side_open(corrector, side);
    else if (sql_opens_query(at) && sql_token_skip(at).text >= span.end)
        rc = sql_origins_of_query(&corrector->tracer, at, &side->origins);
    else if (is_row_value(bare))
        side->list = sql_token_at(bare.text);
    if (rows || side->origins.count > 1)
        side->results = sqlite3_str_new(NULL);
    return rc;
}

/* *found_out is false after the last part. */
static kiln_status
part_take(struct corrector *corrector, struct side *side, uint32_t number, struct part *part,
          bool *found_out)
{
    *part = (struct part){.side = side};
    if (side->results != NULL) {
        *found_out = number < side->origins.count;
        part->origin = *found_out ? side->origins.items[number] : part->origin;
        part->origin.collated &= !side->is_table;
        return KILN_OK;
    }
    *found_out = side->list.text != NULL
                     ? strchr("(,", side->list.text[0]) != NULL && side->list.kind != SQL_END
                     : number == 0;
    if (!*found_out)
        return KILN_OK;
    part->span =
        side->list.text != NULL ? sql_expression_at(sql_token_after(side->list)) : side->span;
    if (side->list.text != NULL)
        side->list = sql_token_at(part->span.end);
    return sql_origin_find(&corrector->tracer, part->span, &part->origin);
}

static void
part_end(struct part *part, uint32_t number, bool compared)
{
    if (compared && part->side->results != NULL)
        sqlite3_str_appendf(part->side->results, "%s%sc%u%s", number > 0 ? ", " : "", part->before,
                            number, part->after);
    sqlite3_free(part->before);
    sqlite3_free(part->after);
}

static kiln_status
side_close(struct corrector *corrector, struct side *side, kiln_status rc)
{
    char *results = side->results != NULL ? sqlite3_str_finish(side->results) : NULL;

    /* Its COLLATE would no longer take precedence. */
    for (struct sql_token at = sql_token_at(side->changes ? side->span.text : "");
         rc == KILN_OK && side->origins.count > 1 && at.kind != SQL_END && at.text < side->span.end;
         at = sql_token_after(at))
        if (sql_token_is(at, "COLLATE") && !sql_token_is(sql_token_after(at), SQL_TIME_COLLATION))
            rc = sql_fail(corrector->sql, KILN_UNSUPPORTED,
                          "cannot compare a row value that has one of kiln's own types with a "
                          "subquery that has COLLATE; use EXISTS");
    if (rc == KILN_OK && side->changes) {
        sqlite3_str *before = sqlite3_str_new(NULL);
        for (uint32_t i = 0; i < side->origins.count; i++)
            sqlite3_str_appendf(before, "%sc%u", i > 0 ? ", " : " (WITH kiln$in(", i);
        sqlite3_str_appendall(before, side->is_table ? ") AS (SELECT * FROM " : ") AS ");
        rc = span_enclose(corrector, side->span, sqlite3_str_finish(before),
                          results != NULL ? sqlite3_mprintf("%s SELECT %s FROM kiln$in) ",
                                                            side->is_table ? ")" : "", results)
                                          : NULL);
    }
    sqlite3_free(results);
    return rc;
}

/* Compares the parts of two sides in turn. */
static kiln_status
sides_correct(struct corrector *corrector, const struct sql_comparison *comparison,
              struct sql_span other, bool rows)
{
    bool shared = comparison->kind != SQL_COMPARES_PAIR && !rows, more = true;
    struct side left = {0}, right = {0};
    kiln_status rc = side_open(corrector, comparison->left, false, &left);

    rc = rc == KILN_OK ? side_open(corrector, other, rows, &right) : rc;
    for (uint32_t i = 0; rc == KILN_OK && more; i++) {
        struct part own, others = {.side = &right};

        rc = part_take(corrector, &left, i, &own, &more);
        if (rc == KILN_OK && more)
            rc = part_take(corrector, &right, i, &others, &more);
        if (rc == KILN_OK && more)
            rc = pair_correct(corrector, &own, &others, comparison, shared);
        part_end(&own, i, more);
        part_end(&others, i, more);
    }
    return side_close(corrector, &left, side_close(corrector, &right, rc));
}

/* A single value on the left is traced once, however long the list is. */
static kiln_status
list_correct(struct corrector *corrector, const struct sql_comparison *comparison)
{
    struct side side = {0};
    struct part left = {.side = &side, .span = comparison->left}, right = {.side = &side};
    struct sql_token at = sql_token_at(comparison->right.text);
    bool rows = is_row_value(sql_expression_bare(left.span));
    kiln_status rc = sql_origin_find(&corrector->tracer, left.span, &left.origin);

    while (rc == KILN_OK && at.kind != SQL_END && strchr("(,", at.text[0]) != NULL) {
        right.span = sql_expression_at(sql_token_after(at));
        at = sql_token_at(right.span.end);
        if (rows)
            rc = sides_correct(corrector, comparison, right.span, false);
        else if ((rc = sql_origin_find(&corrector->tracer, right.span, &right.origin)) == KILN_OK)
            rc = pair_correct(corrector, &left, &right, comparison, true);
    }
    return rc;
}

/* ---- USING and NATURAL ----------------------------------------------------------------------- */

static bool
join_names(struct sql_token at, const char *name)
{
    struct sql_span item;

    while (sql_list_next(&at, &item))
        if (sql_token_names(sql_token_at(item.text), name))
            return true;
    return sql_token_is(at, "NATURAL");
}

static kiln_status
join_pair_check(kiln_sql *sql, struct sql_token at, struct sql_origins own,
                struct sql_origins others)
{
    for (const struct sql_origin *it = own.items; it != SQL_ITEMS_END(&own); it++) {
        enum sql_conversion conversion = sql_conversion_of(it->column);
        if (conversion == SQL_CONVERTS_NOTHING || conversion == SQL_CONVERTS_INSTANTS ||
            it->name == NULL || !join_names(at, it->name))
            continue;
        const struct sql_origin *other = sql_origins_named(others, it->name);
        if (other != NULL && other->column != NULL && !other->column->repeated &&
            sql_column_is_textual(other->column))
            return sql_fail(sql, KILN_UNSUPPORTED,
                            "USING and NATURAL cannot compare %s column %s.%s with a text; use ON",
                            sql_type_name(it->column->repeated ? KILN_GROUP : it->column->type),
                            it->table->name, it->column->name);
    }
    return KILN_OK;
}

/* These comparisons have no text that could be corrected. */
static kiln_status
join_check(struct corrector *corrector, struct sql_token at)
{
    const struct sql_sources *sources = &corrector->tracer.sources;
    const struct sql_source *end = SQL_ITEMS_END(sources);
    const char *scope = NULL;
    struct sql_origins own, others;
    kiln_status rc = KILN_OK;

    for (const struct sql_source *it = sources->items; it != end; it++)
        if (sql_source_is_visible(it, at.text) && (scope == NULL || it->scope.text > scope))
            scope = it->scope.text;
    for (const struct sql_source *a = sources->items; a != end; a++) {
        if (a->scope.text != scope || a->follows_in || a->follows_into)
            continue;
        SQL_TRY(sql_origins_of_source(&corrector->tracer, a, &own));
        for (const struct sql_source *b = sources->items; b != end; b++) {
            if (b == a || b->scope.text != scope || b->follows_in || b->follows_into)
                continue;
            SQL_TRY(sql_origins_of_source(&corrector->tracer, b, &others));
            SQL_TRY(join_pair_check(corrector->sql, at, own, others));
        }
    }
out:
    return rc;
}

/* ---- sorting --------------------------------------------------------------------------------- */

/*
 * A function, a CASE or a subquery drops the collation of instants, and the text of one before the
 * year 0 or after 9999 does not sort by its bytes.  Two kinds of result are left alone:
 *   - a subquery that returns a column, because COLLATE would remove its declared type;
 *   - with `merges`, one that may have other texts, because two of them could become equal.
 */
static kiln_status
value_collate(struct corrector *corrector, struct sql_span span, bool is_result, bool merges)
{
    struct part part = {.span = sql_expression_bare(span)};
    kiln_status rc = sql_origin_find(&corrector->tracer, span, &part.origin);

    for (struct sql_token at; is_result && sql_opens_query(at = sql_token_at(part.span.text));)
        part.span = sql_expression_bare(sql_expression_at(sql_token_after(sql_token_after(at))));
    if (rc != KILN_OK || sql_conversion_of(part.origin.column) != SQL_CONVERTS_INSTANTS ||
        part.origin.collated || is_column(&part) || (is_result && merges && part.origin.mixed))
        return rc;
    return span_enclose(corrector, span, sqlite3_mprintf(" "),
                        sqlite3_mprintf(" COLLATE " SQL_TIME_COLLATION " "));
}

/* Corrects the keys of ORDER BY, the first argument of min and max, and each result that a key or
 * an outer query may name. */
static kiln_status
sorts_correct(struct corrector *corrector, const char *text)
{
    static const char *const skipped[] = {"DISTINCT", "ALL", "BY", NULL};
    static const char *const merging[] = {"DISTINCT",  "GROUP",  "UNION",
                                          "INTERSECT", "EXCEPT", NULL};
    static const char *const ends[] = {"ASC", "DESC", "NULLS", "FIRST", "LAST", NULL};
    const struct sql_token first = sql_token_at(text);
    bool merges = false;
    kiln_status rc = KILN_OK;

    for (struct sql_token at = first; at.kind != SQL_END; at = sql_token_after(at))
        merges |= sql_token_among(at, merging);
    for (struct sql_token at = first; at.kind != SQL_END; at = sql_token_after(at)) {
        struct sql_token next = sql_token_after(at), alias;
        const bool selects = sql_token_is(at, "SELECT");
        const bool is_list = selects ? at.text != first.text || sql_contains(text, "ORDER")
                                     : sql_token_is(at, "ORDER");
        struct sql_span value;

        if (!is_list &&
            !((sql_token_is(at, "min") || sql_token_is(at, "max")) && next.text[0] == '('))
            continue;
        next = is_list ? at : next;
        do {
            next = sql_token_after(next);
            next = sql_token_among(next, skipped) ? sql_token_after(next) : next;
            next = sql_result_read(next, &value, &alias);
            SQL_TRY(value_collate(corrector, value, selects, merges));
            while (next.text[0] == '*' || sql_token_among(next, ends))
                next = sql_token_after(next);
        } while (is_list && next.text[0] == ',');
    }
out:
    return rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

static kiln_status
comparison_correct(void *context, const struct sql_comparison *comparison)
{
    struct sql_token right = sql_token_at(comparison->right.text);

    if (comparison->kind == SQL_COMPARES_USING)
        return join_check(context, right);
    if (comparison->kind == SQL_COMPARES_IN && right.text[0] == '(' && !sql_opens_query(right))
        return list_correct(context, comparison);
    return sides_correct(context, comparison, comparison->right,
                         comparison->kind == SQL_COMPARES_IN);
}

/* The first `count` edits are in order.  Is one of them in the span? */
static bool
is_edited(const struct corrector *corrector, uint32_t count, struct sql_span span)
{
    uint32_t low = 0;

    for (uint32_t high = count; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        if (corrector->edits[middle].span.text < span.text)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count && corrector->edits[low].span.text < span.end;
}

/* SQLite names a result column after its text, so an edited one gets its old text as an alias. */
static kiln_status
names_keep(struct corrector *corrector, const char *text)
{
    static const char *const quantifiers[] = {"DISTINCT", "ALL", NULL};
    const uint32_t count = corrector->edit_count;
    kiln_status rc = KILN_OK;

    qsort(corrector->edits, count, sizeof(struct edit), edit_order);
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!sql_token_is(at, "SELECT"))
            continue;
        struct sql_token next =
            sql_token_among(sql_token_after(at), quantifiers) ? sql_token_after(at) : at;
        do {
            struct sql_token alias;
            struct sql_span result;

            next = sql_result_read(sql_token_after(next), &result, &alias);
            next = next.text[0] == '*' ? sql_token_after(next) : next;
            if (alias.size > 0 || !is_edited(corrector, count, result))
                continue;
            char *name = sqlite3_mprintf("%.*s", SQL_SPAN(result));
            char *clause = name != NULL ? sqlite3_mprintf(" AS \"%w\" ", name) : NULL;
            sqlite3_free(name);
            SQL_TRY(edit_add(corrector, (struct sql_span){result.end, result.end}, false, clause));
        } while (next.text[0] == ',');
    }
out:
    return rc;
}

static kiln_status
corrector_run(struct corrector *corrector, const char *text, char **text_out)
{
    kiln_sql *sql = corrector->sql;
    kiln_status rc;

    *text_out = NULL;
    SQL_TRY(sql->db != NULL ? sql_read(sql) : KILN_OK);
    SQL_TRY(sql_tracer_begin(sql, text, &corrector->tracer));
    SQL_TRY(sql_comparisons_visit(sql, text, comparison_correct, corrector));
    SQL_TRY(corrector->only_checks ? KILN_OK : sorts_correct(corrector, text));
    SQL_ASSERT(!corrector->only_checks || corrector->edit_count == 0);
    if (corrector->edit_count > 0) {
        SQL_TRY(names_keep(corrector, text));
        rc = edits_apply(corrector, text, text_out);
    }
out:
    while (corrector->edit_count > 0)
        sqlite3_free(corrector->edits[--corrector->edit_count].text);
    sqlite3_free(corrector->edits);
    sql_tracer_end(&corrector->tracer);
    return rc;
}

kiln_status
sql_comparisons_correct(kiln_sql *sql, const char *text, char **text_out)
{
    return corrector_run(&(struct corrector){.sql = sql}, text, text_out);
}

kiln_status
sql_comparisons_check(kiln_sql *sql, uint32_t *parameter_count_out)
{
    kiln_status rc = KILN_OK;

    *parameter_count_out = 0;
    for (sqlite3_stmt *at = sqlite3_next_stmt(sql->sqlite, NULL); at != NULL && rc == KILN_OK;
         at = sqlite3_next_stmt(sql->sqlite, at)) {
        struct corrector written = {.sql = sql, .only_checks = true}, bound = written;
        char *none, *expanded;

        if (!sqlite3_stmt_busy(at) || sqlite3_sql(at) == NULL)
            continue;
        rc = corrector_run(&written, sqlite3_sql(at), &none);
        *parameter_count_out += written.parameter_count;
        if (rc != KILN_OK || written.parameter_count == 0)
            continue;
        expanded = sqlite3_expanded_sql(at);
        rc = expanded != NULL ? corrector_run(&bound, expanded, &none) : sql_no_memory(sql);
        sqlite3_free(expanded);
    }
    return rc;
}
