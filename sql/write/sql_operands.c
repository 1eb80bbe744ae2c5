/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_operands.c -- decides where OLD.x and NEW.x need a COLLATE when they become
 * parameters.
 *
 * A column has an *implicit* collation.  A parameter can only have an *explicit* one, which differs
 * in two ways:
 * - It wins against a column on the left of a comparison.  So it is added only where the implicit
 *   one would have decided.
 * - It *leaks*: it becomes the collation of each function, CASE and operator around it.  A subquery
 *   stops that, so the expression that holds the comparison is put into one.
 *
 * For example, if a has NOCASE and b is a column,
 *
 *     b = NEW.a OR iif('x' = NEW.a, b, '') = 'y'
 *
 * becomes
 *
 *     b = ?1 OR iif(((SELECT 'x' = (?1 COLLATE NOCASE))), b, '') = 'y'
 *
 * SQLite has accepted the text, so parentheses and neighboring tokens are enough to find operands.
 */
#include "sql/sql_write_internal.h"

/* The tokens from `first` to `last`.  It is empty if first > last. */
struct range {
    uint32_t first, last;
};

/* In the order in which they take precedence. */
enum operand { PLAIN, ROW_VALUE, COLUMN, EXPLICIT };

static bool
is_word(const struct sql_operands *list, uint32_t at, const char *word)
{
    return sql_token_is(list->items[at].token, word) && list->items[at - 1].token.text[0] != '.';
}

static bool
is_among(const struct sql_operands *list, uint32_t at, const char *const *words)
{
    return sql_token_among(list->items[at].token, words) &&
           list->items[at - 1].token.text[0] != '.';
}

static char
sign_of(const struct sql_operands *list, uint32_t at)
{
    return list->items[at].token.kind == SQL_OTHER ? list->items[at].token.text[0] : ' ';
}

static kiln_status
item_add(kiln_sql *sql, struct sql_operands *list, struct sql_token token, uint32_t parent)
{
    kiln_status rc =
        sql_grow(sql, (void *)&list->items, sizeof(*list->items), list->count, &list->capacity);

    if (rc == KILN_OK)
        list->items[list->count] =
            (struct sql_operand){.token = token, .parent = parent, .partner = list->count};
    list->count += rc == KILN_OK;
    return rc;
}

kiln_status
sql_operands_read(kiln_sql *sql, struct sql_span span, struct sql_operands *list)
{
    const struct sql_token edge = {SQL_OTHER, ";", 1};
    uint32_t open = 0;
    kiln_status rc = item_add(sql, list, edge, 0);

    for (struct sql_token at = sql_token_at(span.text); at.text < span.end && rc == KILN_OK;
         at = sql_token_after(at)) {
        uint32_t number = list->count;
        SQL_TRY(item_add(sql, list, at, open));
        if (at.text[0] == '(' || is_word(list, number, "CASE")) {
            open = number;
        } else if (open != 0 && (sign_of(list, open) == '(' ? at.text[0] == ')'
                                                            : is_word(list, number, "END"))) {
            list->items[number].partner = open;
            list->items[open].partner = number;
            open = list->items[number].parent = list->items[open].parent;
        }
    }
    for (int i = 0; i < SQL_OPERANDS_PADDING && rc == KILN_OK; i++)
        rc = item_add(sql, list, edge, 0);
out:
    return rc;
}

/* ---- kinds of tokens ------------------------------------------------------------------------- */

static const char *const compounds[] = {"UNION", "EXCEPT", "INTERSECT", NULL};

/* Is it a name, a literal, or the keyword that begins or ends a CAST or a CASE? */
static bool
is_atom(const struct sql_operands *list, uint32_t at)
{
    static const char *const words[] = {
        "ALL",       "AND",    "AS",        "ASC",    "BETWEEN", "BY",      "CROSS",  "DESC",
        "DISTINCT",  "DO",     "ELSE",      "ESCAPE", "EXCEPT",  "FROM",    "FULL",   "GLOB",
        "GROUP",     "HAVING", "IN",        "INNER",  "IS",      "ISNULL",  "JOIN",   "LEFT",
        "LIKE",      "LIMIT",  "MATCH",     "NOT",    "NATURAL", "NOTNULL", "OFFSET", "ON",
        "OR",        "ORDER",  "REGEXP",    "RIGHT",  "SELECT",  "SET",     "THEN",   "UNION",
        "INTERSECT", "VALUES", "RETURNING", "WHEN",   "WHERE",   "WINDOW",  NULL};

    return list->items[at].token.kind != SQL_OTHER && !is_among(list, at, words);
}

/* Is it part of an operator that binds more tightly than a comparison? */
static bool
binds(const struct sql_operands *list, uint32_t at)
{
    const char *text = list->items[at].token.text;
    char sign = sign_of(list, at);

    if (sign == '<' || sign == '>')
        return text[1] == sign || text[-1] == sign || (sign == '>' && text[-1] == '-');
    return strchr("|+-*/%&~.", sign) != NULL || is_word(list, at, "COLLATE");
}

static bool
is_comparing_sign(const struct sql_operands *list, uint32_t at)
{
    return strchr("=<>!", sign_of(list, at)) != NULL && !binds(list, at);
}

static bool
is_query(const struct sql_operands *list, uint32_t open)
{
    static const char *const words[] = {"SELECT", "WITH", "VALUES", NULL};

    return open == 0 || (sign_of(list, open) == '(' && is_among(list, open + 1, words));
}

/* Does a name, which may be CAST, come before this parenthesis? */
static bool
is_call(const struct sql_operands *list, uint32_t open)
{
    return sign_of(list, open) == '(' && is_atom(list, open - 1) &&
           !is_word(list, open - 1, "CASE");
}

/* Is it a parenthesis around one value or a row value? */
static bool
is_grouping(const struct sql_operands *list, uint32_t open)
{
    return sign_of(list, open) == '(' && !is_call(list, open) && !is_query(list, open) &&
           !is_word(list, open - 1, "IN") && !is_word(list, open - 1, "VALUES");
}

static bool
chooses_collation(const struct sql_operands *list, uint32_t open)
{
    static const char *const functions[] = {"min", "max", "nullif", NULL};

    return sign_of(list, open) == '(' && is_among(list, open - 1, functions);
}

/* ---- operands -------------------------------------------------------------------------------- */

static struct range
operand_from(const struct sql_operands *list, uint32_t first)
{
    uint32_t at = first;

    while (list->items[at].partner >= at &&
           (binds(list, at) || is_atom(list, at) || sign_of(list, at) == '('))
        at = list->items[at].partner + 1;
    return (struct range){first, at - 1};
}

static struct range
operand_up_to(const struct sql_operands *list, uint32_t last)
{
    uint32_t at = last;

    while (list->items[at].partner < at ||
           (list->items[at].partner == at && (binds(list, at) || is_atom(list, at))))
        at = list->items[at].partner - 1;
    return (struct range){at + 1, last};
}

/* Item `number` of the list or the query in a parenthesis; it is empty if there is none. */
static struct range
item_of(const struct sql_operands *list, uint32_t open, uint32_t number)
{
    static const char *const starts[] = {"SELECT", "DISTINCT", "ALL", NULL};
    uint32_t at = open + 1, end = list->items[open].partner;

    if (is_word(list, at, "VALUES"))
        end = list->items[++at].partner, at++;
    while (is_word(list, open + 1, "WITH") && at < end && !is_word(list, at, "SELECT"))
        at = list->items[at].partner + 1;
    while (is_among(list, at, starts))
        at++;
    for (; at < end && number > 0; at = list->items[at].partner + 1)
        number -= sign_of(list, at) == ',';
    return at < end ? operand_from(list, at) : (struct range){1, 0};
}

/* The number of the item that begins at `first`, in its list. */
static uint32_t
item_number(const struct sql_operands *list, uint32_t first)
{
    uint32_t number = 0;

    for (uint32_t at = list->items[first].parent + 1; at < first; at = list->items[at].partner + 1)
        number += sign_of(list, at) == ',';
    return number;
}

static bool
is_single(const struct sql_operands *list, uint32_t open)
{
    struct range second = item_of(list, open, 1);

    return second.first > second.last;
}

/* Removes what passes a column's collation on: parentheses, a unary plus, and CAST. */
static struct range
operand_core(const struct sql_operands *list, struct range range)
{
    while (range.first < range.last) {
        uint32_t open = range.first + is_word(list, range.first, "CAST");
        if (sign_of(list, range.first) == '+')
            range.first++;
        else if (sign_of(list, open) != '(' || list->items[open].partner != range.last ||
                 is_query(list, open))
            break;
        else
            range = operand_from(list, open + 1);
    }
    return range;
}

/* The first COLLATE that leaks out of a range; 0: none.  Of a row value, only the first part leaks. */
static uint32_t
collate_find(const struct sql_operands *list, struct range range)
{
    for (uint32_t at = range.first; at <= range.last; at++) {
        uint32_t open = list->items[at].parent;
        if (is_word(list, at, "COLLATE"))
            return at;
        if (is_query(list, at))
            at = list->items[at].partner;
        else if (sign_of(list, at) == ',' && is_grouping(list, open) &&
                 list->items[open].partner > at)
            at = list->items[open].partner;
    }
    return 0;
}

static enum operand
operand_kind(const struct sql_operands *list, struct range range)
{
    static const char *const literals[] = {
        "NULL", "TRUE", "FALSE", "CURRENT_TIME", "CURRENT_DATE", "CURRENT_TIMESTAMP", NULL};

    if (collate_find(list, range) != 0)
        return EXPLICIT;
    range = operand_core(list, range);
    if (range.first > range.last || is_among(list, range.first, literals) ||
        strchr("'0123456789", list->items[range.first].token.text[0]) != NULL)
        return sign_of(list, range.first) == '*' ? COLUMN : PLAIN;
    for (uint32_t at = range.first; at <= range.last; at++)
        if ((at - range.first) % 2 == 0 ? !is_atom(list, at) : sign_of(list, at) != '.')
            return range.first == range.last && sign_of(list, at) == '*' ? COLUMN : PLAIN;
    return range.last > range.first && sql_token_names_row(list->items[range.first].token)
               ? ROW_VALUE
               : COLUMN;
}

/* `part` is the place in a row value, or -1. */
static enum operand
part_kind(const struct sql_operands *list, struct range range, int part)
{
    if (part >= 0 && sign_of(list, range.first) == '(')
        range = item_of(list, range.first, (uint32_t)part);
    return operand_kind(list, range);
}

/* Adds the parentheses, unary plus and CAST around an operand. */
static struct range
operand_widen(const struct sql_operands *list, struct range range)
{
    for (;;) {
        uint32_t before = range.first - 1, after = range.last + 1;
        if (sign_of(list, before) == '+' && sign_of(list, before - 1) != ')' &&
            (!is_atom(list, before - 1) || is_word(list, before - 1, "CASE")))
            range.first--;
        else if (is_grouping(list, before) && sign_of(list, after) == ')')
            range = (struct range){before, after};
        else if (sign_of(list, before) == '(' && is_word(list, before - 1, "CAST") &&
                 is_word(list, after, "AS"))
            range = (struct range){before - 1, list->items[before].partner};
        else
            return range;
    }
}

/* ---- comparisons ----------------------------------------------------------------------------- */

/* The BETWEEN to which an AND belongs; 0: none. */
static uint32_t
between_of(const struct sql_operands *list, uint32_t conjunction)
{
    uint32_t before = operand_up_to(list, conjunction - 1).first - 1;

    return is_word(list, before, "BETWEEN") ? before : 0;
}

/* The last token of the operand that is compared with the one after `at`; 0: there is none. */
static uint32_t
left_find(const struct sql_operands *list, uint32_t at)
{
    static const char *const words[] = {"NOT", "DISTINCT", "FROM", NULL};
    uint32_t parent = list->items[at].parent;

    if (is_word(list, at, "WHEN"))
        return is_word(list, parent + 1, "WHEN") ? 0 : operand_from(list, parent + 1).last;
    if (is_word(list, at, "AND"))
        at = between_of(list, at);
    if (is_word(list, at, "BETWEEN"))
        return at - 1 - is_word(list, at - 1, "NOT");
    if (is_comparing_sign(list, at))
        return at - 1 - is_comparing_sign(list, at - 1);
    while (is_among(list, at, words))
        at--;
    return is_word(list, at, "IS") ? at - 1 : 0;
}

static enum operand
higher(enum operand a, enum operand b)
{
    return a > b ? a : b;
}

/* What the operand before `at` is compared with.  False if it is not the left of a comparison. */
static bool
right_find(const struct sql_operands *list, uint32_t at, int part, enum operand *kind_out)
{
    static const char *const words[] = {"IS", "NOT", "DISTINCT", "FROM", NULL};

    at += is_word(list, at, "NOT");
    if (is_word(list, at, "IN")) {
        *kind_out = sign_of(list, at + 1) != '(' ? COLUMN : PLAIN;
        if (*kind_out == PLAIN && (is_query(list, at + 1) || is_single(list, at + 1)))
            *kind_out = operand_kind(list, item_of(list, at + 1, part > 0 ? (uint32_t)part : 0));
        return true;
    }
    if (is_word(list, at, "BETWEEN")) {
        struct range low = operand_from(list, at + 1);
        *kind_out = higher(part_kind(list, low, part),
                           part_kind(list, operand_from(list, low.last + 2), part));
        return true;
    }
    if (!is_comparing_sign(list, at) && !is_word(list, at, "IS"))
        return false;
    while (is_comparing_sign(list, at) || is_among(list, at, words))
        at++;
    *kind_out = part_kind(list, operand_from(list, at), part);
    return true;
}

/* Is it the operand after CASE?  Then each WHEN is compared with it. */
static bool
whens_find(const struct sql_operands *list, struct range range, int part, enum operand *kind_out)
{
    uint32_t open = range.first - 1;

    *kind_out = PLAIN;
    if (!is_word(list, open, "CASE") || !is_word(list, range.last + 1, "WHEN"))
        return false;
    for (uint32_t at = range.last + 1; at < list->items[open].partner;
         at = list->items[at].partner + 1)
        if (is_word(list, at, "WHEN"))
            *kind_out = higher(*kind_out, part_kind(list, operand_from(list, at + 1), part));
    return true;
}

/* < and > bind more tightly than = and the other comparisons. */
static bool
orders(const struct sql_operands *list, uint32_t first)
{
    return strchr("<>", sign_of(list, first)) != NULL && sign_of(list, first + 1) != '>';
}

/* ---- leaks ----------------------------------------------------------------------------------- */

static bool
leaks(const struct sql_operands *list, uint32_t at)
{
    for (uint32_t open = list->items[at].parent; !is_query(list, open);
         open = list->items[open].parent)
        if (sign_of(list, open) != '(' || is_call(list, open) || binds(list, open - 1) ||
            binds(list, list->items[open].partner + 1))
            return true;
    return false;
}

/* A subquery would take over count(*) or a window, and would call random() only once. */
static void
enclose(struct sql_operands *list, struct range range)
{
    static const char *const words[] = {"count", "OVER", NULL};

    for (uint32_t at = range.first; at <= range.last; at++) {
        list->is_refused |= (is_among(list, at, words) && sign_of(list, at + 1) == '(') ||
                            sql_token_calls_random(list->items[at].token);
        at = is_query(list, at) ? list->items[at].partner : at;
    }
    if (list->items[range.first].enclosed_to == range.last)
        return;
    list->items[range.first].enclosed_to = range.last;
    list->items[range.first].opens++;
    list->items[range.last].closes++;
}

static bool
limits_comparison(const struct sql_operands *list, uint32_t at)
{
    static const char *const words[] = {"WHEN", "THEN",  "ELSE", "AS",    "BY",       "OR",
                                        "ASC",  "WHERE", "DESC", "ORDER", "DISTINCT", NULL};

    if (is_word(list, at, "DISTINCT") && is_word(list, at + 1, "FROM"))
        return false;
    return sign_of(list, at) == ',' || is_among(list, at, words) ||
           (is_word(list, at, "AND") && between_of(list, at) == 0);
}

/* Encloses the comparison that has this operand, if its collation would leak. */
static void
comparison_enclose(struct sql_operands *list, struct range range)
{
    uint32_t open = list->items[range.first].parent, close = list->items[open].partner;

    if (!leaks(list, range.first))
        return;
    if (sign_of(list, open) != '(' && !is_word(list, open + 1, "WHEN")) {
        enclose(list, (struct range){open, close});
        return;
    }
    while (range.first - 1 > open && !limits_comparison(list, range.first - 1))
        range.first = list->items[range.first - 1].partner;
    while (range.last + 1 < close && !limits_comparison(list, range.last + 1))
        range.last = list->items[range.last + 1].partner;
    enclose(list, range);
}

void
sql_enclosures_begin(const struct sql_operands *list, uint32_t at, sqlite3_str *text)
{
    for (uint32_t i = 0; i < list->items[at].opens; i++)
        sqlite3_str_appendall(text, "((SELECT ");
}

/* A COLLATE of the trigger's own text must still leak, so it is repeated after the subquery. */
void
sql_enclosures_end(const struct sql_operands *list, uint32_t at, sqlite3_str *text)
{
    uint32_t first = at + 1;
    int64_t opened =
        list->items[at].closes; /* those that begin from `first` on, less those that end */

    for (uint32_t ended = 1; ended <= list->items[at].closes; ended++) {
        while (opened < ended || first > at) {
            SQL_ASSERT(first > 1);
            first--;
            opened += (int64_t)list->items[first].opens - list->items[first].closes;
        }
        uint32_t own = collate_find(list, (struct range){first, at});
        if (own != 0)
            sqlite3_str_appendf(text, ") COLLATE %.*s)", (int)list->items[own + 1].token.size,
                                list->items[own + 1].token.text);
        else
            sqlite3_str_appendall(text, "))");
    }
}

/* ---- the decision ---------------------------------------------------------------------------- */

/* Is it a whole item of a list? */
static bool
is_item(const struct sql_operands *list, struct range range)
{
    return strchr("(,", sign_of(list, range.first - 1)) != NULL &&
           strchr("),", sign_of(list, range.last + 1)) != NULL;
}

/* Is it a whole result of a SELECT, or a value of a VALUES in parentheses?  Sets that query. */
static bool
is_result(const struct sql_operands *list, struct range range, uint32_t *query_out)
{
    static const char *const clauses[] = {"SELECT", "VALUES", "FROM", "BY", "SET", "LIMIT", NULL};
    static const char *const ends[] = {"AS", "FROM", "WHERE", "ORDER", "GROUP", "LIMIT", NULL};
    uint32_t at = range.first - 1, after = range.last + 1;

    *query_out = list->items[range.first].parent;
    if (!is_query(list, *query_out)) {
        *query_out = list->items[*query_out].parent;
        return is_item(list, range) && *query_out != 0 && is_word(list, *query_out + 1, "VALUES");
    }
    if (strchr(",);", sign_of(list, after)) == NULL && !is_atom(list, after) &&
        !is_among(list, after, ends) && !is_among(list, after, compounds))
        return false;
    if (sign_of(list, at) != ',')
        return is_word(list, at - (is_word(list, at, "DISTINCT") || is_word(list, at, "ALL")),
                       "SELECT");
    while (at > *query_out && !is_among(list, at, clauses))
        at = list->items[at].partner - 1;
    return is_word(list, at, "SELECT");
}

static bool
is_compound(const struct sql_operands *list, uint32_t query)
{
    for (uint32_t at = query + 1; at < list->count && list->items[at].parent == query;
         at = list->items[at].partner + 1)
        if (is_among(list, at, compounds))
            return true;
    return false;
}

static bool
result_collates(const struct sql_operands *list, struct range range, uint32_t query, bool binary)
{
    if (query == 0 || !is_word(list, query - 1, "IN"))
        return !binary || is_compound(list, query);
    struct range left = operand_up_to(list, query - 2 - is_word(list, query - 2, "NOT"));
    bool is_row = is_grouping(list, left.first) && !is_single(list, left.first);
    return !binary &&
           part_kind(list, left, is_row ? (int)item_number(list, range.first) : -1) == PLAIN;
}

/* The first argument that has a collation decides. */
static bool
argument_collates(struct sql_operands *list, struct range range, bool binary)
{
    uint32_t open = list->items[range.first].parent, close = list->items[open].partner;
    bool collates = !binary;

    for (uint32_t at = range.last + 1; at < close; at = list->items[at].partner + 1)
        collates |=
            sign_of(list, at) == ',' && operand_kind(list, operand_from(list, at + 1)) != PLAIN;
    if (!collates || is_single(list, open))
        return false;
    enclose(list, (struct range){open - 1, close});
    return true;
}

bool
sql_operand_collates(struct sql_operands *list, uint32_t use, bool binary)
{
    struct range range = operand_widen(list, (struct range){use, use + 2});
    uint32_t open = list->items[range.first].parent, query;
    enum operand other;
    int part = -1;

    SQL_ASSERT(use > 0 && use + 2 + SQL_OPERANDS_PADDING < list->count);
    if (is_result(list, range, &query))
        return result_collates(list, range, query, binary);
    if (is_item(list, range) && chooses_collation(list, open))
        return argument_collates(list, range, binary);
    if (is_item(list, range) && is_grouping(list, open)) {
        part = (int)item_number(list, range.first);
        range = (struct range){open, list->items[open].partner};
    }
    if (binds(list, range.first - 1) || binds(list, range.last + 1))
        return false;
    uint32_t left = left_find(list, range.first - 1);
    bool yields = is_word(list, range.first - 1, "WHEN") ||
                  (left != 0 && orders(list, range.last + 1) && !orders(list, left + 1));
    bool collates;
    if ((left == 0 || yields) &&
        (right_find(list, range.last + 1, part, &other) || whens_find(list, range, part, &other)))
        collates = other != EXPLICIT && (!binary || other == COLUMN);
    else
        collates =
            left != 0 && !binary && part_kind(list, operand_up_to(list, left), part) == PLAIN;
    if (collates)
        comparison_enclose(list, range);
    return collates;
}

bool
sql_operand_names_column(const struct sql_operands *list, uint32_t use)
{
    static const char *const sources[] = {"FROM", "JOIN", "AS", "MATERIALIZED", NULL};
    uint32_t query;

    return is_result(list, (struct range){use, use + 2}, &query) && query != 0 &&
           query == list->items[use].parent && !is_atom(list, use + 3) &&
           !is_word(list, use + 3, "AS") && is_among(list, query - 1, sources);
}
