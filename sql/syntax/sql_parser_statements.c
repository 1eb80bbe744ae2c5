/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_parser_statements.c -- parses queries and writes. */
#include "sql/syntax/sql_parser.h"

static const char *const query_words[] = {"SELECT", "VALUES", "WITH", NULL};
static const char *const join_words[] = {"LEFT",  "RIGHT", "FULL",    "INNER",
                                         "OUTER", "CROSS", "NATURAL", NULL};

/* ---- names ----------------------------------------------------------------------------------- */

static struct sql_node *
name_read(struct sql_parser *parser, enum sql_kind kind)
{
    struct sql_node *node = sql_parser_begin(parser, kind);

    node->name = sql_parser_name(parser);
    return sql_parser_end(parser, node);
}

struct sql_node *
sql_parse_names(struct sql_parser *parser, enum sql_kind kind)
{
    struct sql_node *names = sql_parser_begin(parser, kind);

    do
        sql_parser_add(parser, names, name_read(parser, TREE_NAME));
    while (sql_parser_take(parser, ","));
    return sql_parser_end(parser, names);
}

/* Its span has its parentheses. */
static struct sql_node *
names_read(struct sql_parser *parser, enum sql_kind kind)
{
    const char *start = parser->at.text;

    sql_parser_expect(parser, "(");
    struct sql_node *names = sql_parse_names(parser, kind);

    names->span.text = start;
    sql_parser_close(parser, false);
    return sql_parser_end(parser, names);
}

static bool
at_window(const struct sql_parser *parser)
{
    if (!sql_token_is(parser->at, "WINDOW"))
        return false;
    const struct sql_token name = sql_token_after(parser->at);
    return sql_token_is_name(name) && sql_token_is(sql_token_after(name), "AS");
}

/* Takes an AS.  True if an alias follows. */
static bool
alias_begin(struct sql_parser *parser)
{
    return sql_parser_take(parser, "AS") ||
           (sql_token_is_name(parser->at) && !sql_token_among(parser->at, join_words) &&
            !sql_token_is(parser->at, "INDEXED") && !at_window(parser));
}

static bool
at_upsert(const struct sql_parser *parser)
{
    if (!sql_token_is(parser->at, "ON") || !sql_token_is(sql_token_after(parser->at), "CONFLICT"))
        return false;
    const struct sql_token next = sql_token_after(sql_token_after(parser->at));
    return next.text[0] == '(' || sql_token_is(next, "DO");
}

/* NOLINTBEGIN(misc-no-recursion): sql_parser_enter limits the depth */
static void
clause_add(struct sql_parser *parser, struct sql_node *parent, const char *word, enum sql_kind kind)
{
    if (sql_token_is(parser->at, word))
        sql_parser_add(parser, parent, sql_parse_clause(parser, kind));
}

/* ---- sources --------------------------------------------------------------------------------- */

static struct sql_node *
source_begin(struct sql_parser *parser)
{
    struct sql_node *source = sql_parser_begin(parser, TREE_SOURCE);

    source->number = parser->tree->source_count++;
    return source;
}

struct sql_node *
sql_parse_table(struct sql_parser *parser, bool has_arguments)
{
    struct sql_node *source = source_begin(parser);

    source->name = sql_parser_name(parser);
    if (sql_parser_take(parser, ".")) {
        source->qualifier = source->name;
        source->name = sql_parser_name(parser);
    }
    if (has_arguments && parser->at.text[0] == '(')
        sql_parser_add(parser, source, sql_parse_row(parser));
    return source;
}

static struct sql_node *
indexed_read(struct sql_parser *parser)
{
    struct sql_node *indexed = sql_parser_begin(parser, TREE_INDEXED);

    indexed->negated = sql_parser_take(parser, "NOT");
    sql_parser_expect(parser, "INDEXED");
    if (!indexed->negated) {
        sql_parser_expect(parser, "BY");
        indexed->name = sql_parser_name(parser);
    } else if (strncmp(indexed->span.text, SQL_INDEXED_BY, strlen(SQL_INDEXED_BY)) == 0) {
        indexed->name = sql_token_at(indexed->span.text + strlen(SQL_INDEXED_BY));
    }
    return sql_parser_end(parser, indexed);
}

static struct sql_node *
source_end(struct sql_parser *parser, struct sql_node *source, bool has_alias)
{
    if (has_alias)
        sql_parser_add(parser, source, name_read(parser, TREE_NAME));
    if (sql_token_is(parser->at, "INDEXED") || sql_token_is(parser->at, "NOT"))
        sql_parser_add(parser, source, indexed_read(parser));
    return sql_parser_end(parser, source);
}

static struct sql_node *from_read(struct sql_parser *parser);

static struct sql_node *
source_read(struct sql_parser *parser)
{
    const bool is_named = parser->at.text[0] != '(' && !sql_parser_at_hole(parser);
    struct sql_node *source = is_named ? sql_parse_table(parser, true) : source_begin(parser);

    if (source->name.size == 0 && sql_parser_at_query(parser)) {
        sql_parser_add(parser, source, sql_parse_subquery(parser));
    } else if (source->name.size == 0 && sql_parser_take(parser, "(")) {
        sql_parser_enter(parser);
        sql_parser_add(parser, source, from_read(parser));
        sql_parser_close(parser, false);
        (void)sql_parser_leave(parser, source);
    }
    return source_end(parser, source, alias_begin(parser));
}

/* False if no further source follows. */
static bool
join_read(struct sql_parser *parser, uint8_t *join_out)
{
    *join_out = 0;
    if (sql_parser_take(parser, ","))
        return true;
    if (!sql_token_among(parser->at, join_words))
        return sql_parser_take(parser, "JOIN");
    while (sql_token_among(parser->at, join_words)) {
        const struct sql_token word = sql_parser_advance(parser);

        *join_out |= sql_token_is(word, "LEFT")      ? TREE_LEFT
                     : sql_token_is(word, "RIGHT")   ? TREE_RIGHT
                     : sql_token_is(word, "FULL")    ? TREE_LEFT | TREE_RIGHT
                     : sql_token_is(word, "NATURAL") ? TREE_NATURAL
                                                     : 0;
    }
    parser->tree->joins |= *join_out;
    sql_parser_expect(parser, "JOIN");
    return true;
}

static struct sql_node *
from_read(struct sql_parser *parser)
{
    struct sql_node *from = sql_parser_begin(parser, TREE_FROM);
    uint8_t join = 0;

    do {
        struct sql_node *source = source_read(parser);

        source->op = join;
        sql_parser_add(parser, from, source);
        if (!at_upsert(parser))
            clause_add(parser, from, "ON", TREE_ON);
        if (sql_parser_take(parser, "USING"))
            sql_parser_add(parser, from, names_read(parser, TREE_USING));
    } while (join_read(parser, &join));
    return sql_parser_end(parser, from);
}

/* ---- queries --------------------------------------------------------------------------------- */

static struct sql_node *
results_read(struct sql_parser *parser)
{
    struct sql_node *results = sql_parser_begin(parser, TREE_RESULTS);

    do {
        struct sql_node *result = sql_parser_begin(parser, TREE_RESULT);

        sql_parser_add(parser, result, sql_parse_value(parser));
        if (alias_begin(parser))
            result->name = sql_parser_name(parser);
        sql_parser_add(parser, results, sql_parser_end(parser, result));
    } while (sql_parser_take(parser, ","));
    return sql_parser_end(parser, results);
}

static struct sql_node *
select_read(struct sql_parser *parser)
{
    struct sql_node *select = sql_parser_begin(parser, TREE_SELECT);

    sql_parser_expect(parser, "SELECT");
    select->is_distinct = !sql_parser_take(parser, "ALL") && sql_parser_take(parser, "DISTINCT");
    sql_parser_add(parser, select, results_read(parser));
    if (sql_parser_take(parser, "FROM"))
        sql_parser_add(parser, select, from_read(parser));
    clause_add(parser, select, "WHERE", TREE_WHERE);
    if (sql_parser_take(parser, "GROUP")) {
        sql_parser_expect(parser, "BY");
        struct sql_node *group = sql_parser_begin(parser, TREE_GROUP);

        sql_parse_values(parser, group);
        sql_parser_add(parser, select, sql_parser_end(parser, group));
    }
    clause_add(parser, select, "HAVING", TREE_HAVING);
    for (bool more = sql_parser_take(parser, "WINDOW"); more; more = sql_parser_take(parser, ",")) {
        const struct sql_token name = sql_parser_name(parser);

        sql_parser_expect(parser, "AS");
        sql_parser_add(parser, select, sql_parse_window(parser));
        select->last->qualifier = name;
    }
    return sql_parser_end(parser, select);
}

/* An INSERT may have millions of rows, so it reuses the nodes of those that no reader needs. */
static struct sql_node *
values_read(struct sql_parser *parser, bool is_inserted)
{
    const uint64_t constants =
        (TREE_BIT(TREE_PARAMETER) - 1) | TREE_BIT(TREE_PREFIX) | TREE_BIT(TREE_ROW);
    struct sql_node *values = sql_parser_begin(parser, TREE_VALUES);

    (void)sql_parser_advance(parser);
    do {
        const struct sql_slab *slab = parser->tree->slabs;
        struct sql_node *free = parser->tree->free, *row = sql_parse_row(parser);

        if (!is_inserted || values->count == 0 || (row->kinds & ~constants) != 0)
            sql_parser_add(parser, values, row);
        else if (slab == parser->tree->slabs)
            parser->tree->free = free;
    } while (sql_parser_take(parser, ","));
    return sql_parser_end(parser, values);
}

static void
with_add(struct sql_parser *parser, struct sql_node *parent)
{
    if (!sql_token_is(parser->at, "WITH"))
        return;
    struct sql_node *with = sql_parser_begin(parser, TREE_WITH);

    (void)sql_parser_advance(parser);
    (void)sql_parser_take(parser, "RECURSIVE");
    do {
        struct sql_node *common = name_read(parser, TREE_COMMON);

        if (parser->at.text[0] == '(')
            sql_parser_add(parser, common, names_read(parser, TREE_NAMES));
        sql_parser_expect(parser, "AS");
        const bool is_negated = sql_parser_take(parser, "NOT");

        if (sql_parser_take(parser, "MATERIALIZED"))
            common->op = is_negated ? TREE_NOT_MATERIALIZED : TREE_MATERIALIZED;
        sql_parser_add(parser, common, sql_parse_subquery(parser));
        sql_parser_add(parser, with, sql_parser_end(parser, common));
    } while (sql_parser_take(parser, ","));
    sql_parser_add(parser, parent, sql_parser_end(parser, with));
}

static void
order_and_limit_add(struct sql_parser *parser, struct sql_node *parent)
{
    sql_parse_order(parser, parent);
    if (!sql_token_is(parser->at, "LIMIT"))
        return;
    struct sql_node *limit = sql_parse_clause(parser, TREE_LIMIT);

    limit->negated = sql_parser_take(parser, ",");
    if (limit->negated || sql_parser_take(parser, "OFFSET"))
        sql_parser_add(parser, limit, sql_parse_value(parser));
    sql_parser_add(parser, parent, sql_parser_end(parser, limit));
}

static struct sql_node *
arm_read(struct sql_parser *parser, bool is_inserted)
{
    if (sql_parser_at_hole(parser))
        return sql_parse_leaf(parser, TREE_PARAMETER);
    return sql_token_is(parser->at, "VALUES") ? values_read(parser, is_inserted)
                                              : select_read(parser);
}

/* What follows the WITH of a query. */
static void
query_fill(struct sql_parser *parser, struct sql_node *query, bool is_inserted)
{
    static const char *const compounds[] = {"UNION", "EXCEPT", "INTERSECT", NULL};

    for (struct sql_token merging = {SQL_END, "", 0};; is_inserted = false) {
        struct sql_node *arm = arm_read(parser, is_inserted);

        if (arm->kind != TREE_PARAMETER)
            arm->name = merging;
        arm->op = merging.size > 0 ? TREE_MERGES : 0;
        sql_parser_add(parser, query, arm);
        if (!sql_token_among(parser->at, compounds))
            break;
        merging = sql_parser_advance(parser);
        if (sql_parser_take(parser, "ALL"))
            merging = (struct sql_token){SQL_END, "", 0};
    }
    order_and_limit_add(parser, query);
}

static struct sql_node *
query_read(struct sql_parser *parser, bool is_inserted)
{
    struct sql_node *query = sql_parser_begin(parser, TREE_QUERY);

    with_add(parser, query);
    query_fill(parser, query, is_inserted);
    return sql_parser_end(parser, query);
}

bool
sql_parser_at_query(const struct sql_parser *parser)
{
    if (sql_parser_at_hole(parser))
        return true;
    return parser->at.text[0] == '(' && sql_token_among(sql_token_after(parser->at), query_words);
}

struct sql_node *
sql_parse_subquery(struct sql_parser *parser)
{
    const char *start = parser->at.text;

    if (sql_parser_at_hole(parser))
        return sql_parse_leaf(parser, TREE_PARAMETER);
    sql_parser_enter(parser);
    sql_parser_expect(parser, "(");
    struct sql_node *query = query_read(parser, false);

    query->span.text = start;
    sql_parser_close(parser, false);
    return sql_parser_leave(parser, query);
}
/* NOLINTEND(misc-no-recursion) */

/* ---- writes ---------------------------------------------------------------------------------- */

static struct sql_node *
set_read(struct sql_parser *parser)
{
    struct sql_node *set = sql_parser_begin(parser, TREE_SET);

    sql_parser_expect(parser, "SET");
    do {
        struct sql_node *assignment = sql_parser_begin(parser, TREE_ASSIGNMENT);

        sql_parser_add(parser, assignment,
                       parser->at.text[0] == '(' ? names_read(parser, TREE_NAMES)
                                                 : name_read(parser, TREE_NAME));
        if (!sql_parser_take(parser, "=="))
            sql_parser_expect(parser, "=");
        sql_parser_add(parser, assignment, sql_parse_value(parser));
        sql_parser_add(parser, set, sql_parser_end(parser, assignment));
    } while (sql_parser_take(parser, ","));
    return sql_parser_end(parser, set);
}

static struct sql_node *
upsert_read(struct sql_parser *parser)
{
    struct sql_node *upsert = sql_parser_begin(parser, TREE_UPSERT);

    (void)sql_parser_advance(parser);
    (void)sql_parser_advance(parser);
    if (sql_parser_take(parser, "(")) {
        sql_parser_add(parser, upsert, sql_parse_keys(parser));
        sql_parser_close(parser, false);
        clause_add(parser, upsert, "WHERE", TREE_WHERE);
    }
    sql_parser_expect(parser, "DO");
    if (!sql_parser_take(parser, "NOTHING")) {
        sql_parser_expect(parser, "UPDATE");
        sql_parser_add(parser, upsert, set_read(parser));
        clause_add(parser, upsert, "WHERE", TREE_WHERE);
    }
    return sql_parser_end(parser, upsert);
}

uint8_t
sql_parse_conflict(struct sql_parser *parser)
{
    const struct sql_token word = sql_parser_name(parser);
    const int action = sql_conflict_of(word);

    if (action == 0)
        sql_parser_reject(parser, word);
    return (uint8_t)action;
}

static void
insert_fill(struct sql_parser *parser, struct sql_node *insert)
{
    if (parser->at.text[0] == '(')
        sql_parser_add(parser, insert, names_read(parser, TREE_NAMES));
    if (sql_token_is(parser->at, "DEFAULT")) {
        struct sql_node *defaults = sql_parse_leaf(parser, TREE_DEFAULTS);

        sql_parser_expect(parser, "VALUES");
        sql_parser_add(parser, insert, sql_parser_end(parser, defaults));
    } else {
        sql_parser_add(parser, insert, query_read(parser, true));
    }
    while (at_upsert(parser))
        sql_parser_add(parser, insert, upsert_read(parser));
}

/* The current token is the verb. */
static void
write_fill(struct sql_parser *parser, struct sql_node *write)
{
    write->name = sql_parser_advance(parser);
    write->op = sql_token_is(write->name, "REPLACE") ? SQLITE_REPLACE : 0;
    if (write->kind != TREE_DELETE && sql_parser_take(parser, "OR"))
        write->op = sql_parse_conflict(parser);
    if (write->kind != TREE_UPDATE)
        sql_parser_expect(parser, write->kind == TREE_INSERT ? "INTO" : "FROM");
    struct sql_node *target = sql_parse_table(parser, false);

    sql_parser_add(parser, write, source_end(parser, target, sql_parser_take(parser, "AS")));
    if (write->kind == TREE_UPDATE) {
        sql_parser_add(parser, write, set_read(parser));
        if (sql_parser_take(parser, "FROM"))
            sql_parser_add(parser, write, from_read(parser));
    }
    if (write->kind == TREE_INSERT)
        insert_fill(parser, write);
    else
        clause_add(parser, write, "WHERE", TREE_WHERE);
    if (sql_token_is(parser->at, "RETURNING")) {
        const struct sql_token word = sql_parser_advance(parser);
        struct sql_node *results = results_read(parser);

        results->name = word;
        sql_parser_add(parser, write, results);
    }
    if (write->kind != TREE_INSERT)
        order_and_limit_add(parser, write);
}

/* ---- statements ------------------------------------------------------------------------------ */

/* MISSING: it begins neither a query nor a write. */
static enum sql_kind
verb_kind(struct sql_token verb)
{
    if (sql_token_is(verb, "INSERT") || sql_token_is(verb, "REPLACE"))
        return TREE_INSERT;
    if (sql_token_is(verb, "UPDATE") || sql_token_is(verb, "DELETE"))
        return sql_token_is(verb, "UPDATE") ? TREE_UPDATE : TREE_DELETE;
    return sql_token_among(verb, query_words) ? TREE_QUERY : TREE_MISSING;
}

struct sql_node *
sql_parse_query_or_write(struct sql_parser *parser)
{
    struct sql_node *statement = sql_parser_begin(parser, TREE_QUERY);

    with_add(parser, statement);
    const enum sql_kind kind = verb_kind(parser->at);

    if (kind == TREE_MISSING || kind == TREE_QUERY) {
        query_fill(parser, statement, false);
    } else {
        statement->kind = (uint8_t)kind;
        statement->kinds =
            TREE_BIT(kind) | (statement->first != NULL ? statement->first->kinds : 0);
        write_fill(parser, statement);
    }
    return sql_parser_end(parser, statement);
}

void
sql_parser_statement_end(struct sql_parser *parser)
{
    if (!sql_parser_at_end(parser))
        sql_parser_reject(parser, parser->at);
    while (!sql_parser_at_end(parser))
        (void)sql_parser_advance(parser);
}

static struct sql_node *
other_read(struct sql_parser *parser)
{
    struct sql_node *statement = sql_parser_begin(parser, TREE_OTHER);
    bool is_read = false;

    if (sql_parser_take(parser, "EXPLAIN") && sql_parser_take(parser, "QUERY"))
        sql_parser_expect(parser, "PLAN");
    if (sql_token_defines(parser->at)) {
        is_read = sql_parse_definition(parser, statement);
    } else if (verb_kind(parser->at) != TREE_MISSING) {
        sql_parser_add(parser, statement, sql_parse_query_or_write(parser));
        is_read = true;
    }
    while (!is_read && !sql_parser_at_end(parser))
        (void)sql_parser_advance(parser);
    return statement;
}

void
sql_parse_script(struct sql_parser *parser, struct sql_node *script)
{
    while (parser->at.kind != SQL_END) {
        if (sql_parser_take(parser, ";"))
            continue;
        struct sql_node *statement = verb_kind(parser->at) == TREE_MISSING
                                         ? other_read(parser)
                                         : sql_parse_query_or_write(parser);

        sql_parser_statement_end(parser);
        sql_parser_add(parser, script, sql_parser_end(parser, statement));
        parser->parameters.count = 0;
    }
}

/* ---- templates ------------------------------------------------------------------------------- */

static struct sql_node *
part_read(struct sql_parser *parser, enum sql_kind kind)
{
    switch (kind) {
    case TREE_WHERE:
    case TREE_ON: return sql_parse_clause(parser, kind);
    case TREE_SET: return set_read(parser);
    case TREE_NAMES: return names_read(parser, kind);
    case TREE_NAME: return name_read(parser, kind);
    case TREE_INDEXED: return indexed_read(parser);
    default: return sql_parse_value(parser);
    }
}

struct sql_node *
sql_parse_list(struct sql_parser *parser, enum sql_kind kind)
{
    switch (kind) {
    case TREE_RESULT: return results_read(parser);
    case TREE_KEY: return sql_parse_keys(parser);
    case TREE_SOURCE: return from_read(parser);
    case TREE_SELECT:
    case TREE_VALUES: return query_read(parser, false);
    default: break;
    }
    struct sql_node *list = sql_parser_begin(parser, TREE_SCRIPT);

    sql_parser_add(parser, list, part_read(parser, kind));
    return sql_parser_end(parser, list);
}
