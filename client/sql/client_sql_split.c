/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_split.c -- divides a SELECT from one table between partitions and client.
 *
 *   SELECT city, avg(n) FROM t WHERE n > 5 GROUP BY city HAVING count(*) > 1
 *     partitions:  SELECT rowid, city, total(n), count(n), count(*) FROM t WHERE n > 5 GROUP BY city
 *     client:      SELECT city, total(p0) / sum(p1) FROM t GROUP BY city HAVING sum(p2) > 1
 *
 * SQLite has compiled the statement, so it is valid.  This file finds its clauses and calls in its
 * tree, and copies the expressions unchanged.  Whatever it does not recognize, or SQLite
 * does not compile after the division, leads to a simpler kind of split.
 */
#include <inttypes.h>

#include "client/sql/client_sql_internal.h"

enum { PARTIALS_MAX = 256, TOP_ROWS_MAX = 100000 };

struct select {
    struct client_sql *sql;
    struct split *split;
    struct remote_table *table;
    /* Its parameters have numbers, because the divided statements have only some of them. */
    struct sql_tree *tree;
    const struct sql_node *node, *results, *from;
    const struct sql_node *where, *group, *having, *order, *limit; /* NULL: absent */
    bool is_random; /* an expression may give another value in the client */
    bool has_aggregate;
    bool refused;                      /* only WHERE can move to the partitions */
    struct ftk_buffer keys;            /* arguments of DISTINCT aggregates, each after a comma */
    size_t partials[PARTIALS_MAX + 1]; /* offsets in split->partials */
};

/* ---- clauses ---- */

/* Without comments, and with single spaces. */
static void
span_write(struct sql_span span, struct ftk_buffer *text)
{
    const char *end = NULL;

    for (struct sql_token at = sql_token_at(span.text); at.text < span.end;
         at = sql_token_after(at)) {
        if (end != NULL && at.text != end)
            ftk_buffer_u8(text, ' ');
        ftk_buffer_add(text, at.text, at.size);
        end = at.text + at.size;
    }
}

/* From the first child of a clause to its end, which leaves out its keyword. */
static struct sql_span
content_of(const struct sql_node *clause)
{
    return (struct sql_span){clause->first->span.text, clause->span.end};
}

/* select->tree stays NULL if the statement cannot be divided. */
static ftk_status
tree_read(struct select *select)
{
    const struct client_sql *sql = select->sql;
    sqlite3_str *copy = sqlite3_str_new(NULL);
    const kiln_status rc = sql_parameters_number(
        sql->corrected != NULL ? sql->corrected : sql->text, copy, &(uint32_t){0});
    char *numbered = sqlite3_str_finish(copy);
    const bool failed = rc == KILN_NOMEM || (rc == KILN_OK && numbered == NULL);

    select->tree = rc == KILN_OK && !failed ? sql_tree_try(NULL, numbered) : NULL;
    sqlite3_free(numbered);
    return failed ? FTK_FAIL(FTK_NOMEM, "out of memory") : FTK_OK;
}

/* Returns false unless the statement is one SELECT from the table, without a subquery. */
static bool
clauses_find(struct select *select)
{
    const struct sql_node *root = select->tree->root;
    const struct sql_node *query = sql_node_child(
        sql_token_is(sql_token_at(root->span.text), "EXPLAIN") ? root->first : root, TREE_QUERY);
    const struct sql_node *node = query != NULL ? sql_query_select(query) : NULL;

    select->from = sql_node_child(node, TREE_FROM);
    if (node == NULL || select->from == NULL || select->tree->source_count != 1 ||
        sql_node_has(node, TREE_INDEXED) ||
        sql_node_find(query, query, TREE_BIT(TREE_QUERY)) != NULL ||
        sql_node_child(node, TREE_WINDOW) != NULL)
        return false;
    select->node = node;
    select->results = node->first;
    select->where = sql_node_child(node, TREE_WHERE);
    select->group = sql_node_child(node, TREE_GROUP);
    select->having = sql_node_child(node, TREE_HAVING);
    select->order = sql_node_child(query, TREE_ORDER);
    select->limit = sql_node_child(query, TREE_LIMIT);
    select->is_random = sql_tree_hazards(select->tree, SQL_HAZARD_RANDOM) != 0;
    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        select->split->uses_rowid |= sql_token_names_rowid(at->name);
    const struct sql_node *source = select->from->first;

    return source->qualifier.size == 0 && !sql_node_has(source, TREE_ROW) &&
           sql_token_names(source->name, select->table->name);
}

/* The column that a value is; NULL if it is none. */
static const struct remote_column *
column_of(const struct select *select, const struct sql_node *value)
{
    for (uint32_t i = 0; value->kind == TREE_COLUMN && i < select->table->column_count; i++)
        if (sql_token_names(value->name, select->table->columns[i].name))
            return &select->table->columns[i];
    return NULL;
}

/* ---- terms of GROUP BY and ORDER BY ---- */

/* Could SQLite take it for the number of a result? */
static bool
is_numeric(const struct sql_node *value)
{
    return (value->kinds & ~(TREE_BIT(TREE_NUMBER) | TREE_BIT(TREE_PREFIX) | TREE_BIT(TREE_PARENS) |
                             TREE_BIT(TREE_COLLATE))) == 0;
}

/* How many results each * stands for. */
static int
star_width(const struct select *select)
{
    int stars = 0, others = 0;

    SQL_EACH_CHILD (result, select->results)
        *(result->first->kind == TREE_STAR ? &stars : &others) += 1;
    return stars > 0 ? (sqlite3_column_count(select->sql->original) - others) / stars : 0;
}

/* Write the expression of the result that a term gives the number or the alias of.  Returns false
 * if there is none. */
static bool
result_write(struct select *select, const struct sql_node *term, struct ftk_buffer *text)
{
    int64_t number;
    const bool is_number = sql_node_integer(term, &number);
    int index = 0, width = star_width(select);

    SQL_EACH_CHILD (result, select->results) {
        for (int i = 0; i < width && result->first->kind == TREE_STAR; i++) {
            const char *name = sqlite3_column_name(select->sql->original, index++);

            if (is_number ? number == index : sql_token_names(term->name, name)) {
                client_sql_name_write(text, name);
                return true;
            }
        }
        if (result->first->kind == TREE_STAR)
            continue;
        index++;
        if (is_number ? number != index : !sql_tokens_name_alike(result->name, term->name))
            continue;
        select->refused |= is_numeric(result->first);
        ftk_buffer_u8(text, '(');
        span_write(result->first->span, text);
        ftk_buffer_u8(text, ')');
        return true;
    }
    return false;
}

/* The partitions' statement has other results, so their numbers and aliases are replaced.  An alias
 * hides a column in ORDER BY, and a column or the rowid hides an alias in GROUP BY. */
static void
term_write(struct select *select, const struct sql_node *term, bool orders, struct ftk_buffer *text)
{
    const struct sql_node *core = term, *collate = NULL;

    for (; core->kind == TREE_PARENS || core->kind == TREE_COLLATE; core = core->first)
        collate = collate == NULL && core->kind == TREE_COLLATE ? core : collate;
    const bool may_be_alias =
        core->kind == TREE_COLUMN && core->qualifier.size == 0 &&
        (orders || (column_of(select, core) == NULL && !sql_token_names_rowid(core->name)));

    if (!(may_be_alias || core->kind == TREE_NUMBER) || !result_write(select, core, text)) {
        select->refused |= is_numeric(core);
        span_write(term->span, text);
    } else if (collate != NULL) {
        ftk_buffer_printf(text, " COLLATE %.*s", (int)collate->name.size, collate->name.text);
    }
}

/* `clause` is the GROUP or the ORDER. */
static void
terms_write(struct select *select, const struct sql_node *clause, struct ftk_buffer *text)
{
    const bool orders = clause->kind == TREE_ORDER;

    SQL_EACH_CHILD (term, clause) {
        ftk_buffer_printf(text, term != clause->first ? ", "
                                : orders              ? " ORDER BY "
                                                      : " GROUP BY ");
        term_write(select, orders ? term->first : term, orders, text);
        if (orders && term->first->span.end < term->span.end) {
            ftk_buffer_u8(text, ' ');
            span_write((struct sql_span){term->first->span.end, term->span.end}, text);
        }
    }
}

/* ---- aggregates ---- */

/* Have the partitions compute a call with another function, and write the name of its hidden
 * column. */
static void
partial_write(struct select *select, const char *function, const struct sql_node *call,
              struct ftk_buffer *text)
{
    struct split *split = select->split;
    struct ftk_buffer *all = &split->partials;
    size_t begin = all->size;
    const struct remote_column *column =
        call->first != NULL ? column_of(select, sql_node_bare(call->first)) : NULL;
    uint32_t n = 0;

    ftk_buffer_printf(all, ", %s", function);
    span_write((struct sql_span){call->name.text + call->name.size, call->span.end}, all);
    while (n < split->partial_count && !all->failed &&
           ftk_bytes_compare(all->bytes + begin, all->size - begin,
                             all->bytes + select->partials[n],
                             select->partials[n + 1] - select->partials[n]) != 0)
        n++;
    select->refused |= n == PARTIALS_MAX;
    if (n < split->partial_count || n == PARTIALS_MAX) {
        all->size = begin;
    } else {
        select->partials[++split->partial_count] = all->size;
        ftk_buffer_printf(
            &split->declarations, ", \"kiln:%u\" BLOB HIDDEN%s", n,
            column != NULL && column->type == KILN_DATETIME ? " COLLATE " SQL_TIME_COLLATION : "");
    }
    ftk_buffer_printf(text, "\"kiln:%u\"", n);
}

static void
extreme_write(struct select *select, const char *function, const struct sql_node *call,
              struct ftk_buffer *text)
{
    uint32_t collations = 0;

    ftk_buffer_printf(text, " %s(", function);
    partial_write(select, function, call, text);
    SQL_EACH_NODE (at, call->first, TREE_BIT(TREE_COLLATE)) {
        select->refused |= ++collations > 1;
        ftk_buffer_printf(text, " COLLATE %.*s", (int)at->name.size, at->name.text);
    }
    ftk_buffer_u8(text, ')');
}

/* Write what combines the partial results.  For DISTINCT, the partitions group by the argument as
 * well, and the call stays as it is. */
static void
aggregate_write(struct select *select, const struct sql_node *call, struct ftk_buffer *text)
{
    const char *function = sql_token_names(call->name, "sum") ? "sum" : "total";
    const bool is_min = sql_token_names(call->name, "min");

    if (call->is_distinct) {
        select->refused |= call->count != 1;
        ftk_buffer_printf(&select->keys, ", ");
        span_write(call->first->span, &select->keys);
        ftk_buffer_u8(text, ' ');
        span_write(call->span, text);
    } else if (is_min || sql_token_names(call->name, "max")) {
        extreme_write(select, is_min ? "min" : "max", call, text);
    } else if (sql_token_names(call->name, "count")) {
        ftk_buffer_printf(text, " coalesce(sum(");
        partial_write(select, "count", call, text);
        ftk_buffer_printf(text, "), 0)");
    } else {
        /* Opposite infinities make a partial sum null, and so must be the result. */
        ftk_buffer_printf(text, " CASE count(*) WHEN count(");
        partial_write(select, "total", call, text);
        ftk_buffer_printf(text, ") THEN %s(", function);
        partial_write(select, function, call, text);
        if (sql_token_names(call->name, "avg")) {
            ftk_buffer_printf(text, ") / sum(");
            partial_write(select, "count", call, text);
        }
        ftk_buffer_printf(text, ") END");
    }
}

static bool
compiles(struct client_sql *sql, struct ftk_buffer *text)
{
    sqlite3_stmt *statement = client_sql_try(sql, text);

    sqlite3_finalize(statement);
    ftk_buffer_release(text);
    return statement != NULL;
}

/* SQLite allows no aggregate in WHERE. */
static bool
is_scalar(const struct select *select, struct sql_token name, uint32_t arguments)
{
    struct ftk_buffer text = {0};

    ftk_buffer_printf(&text, "SELECT 1 WHERE %.*s(", (int)name.size, name.text);
    for (uint32_t i = 0; i < arguments; i++)
        ftk_buffer_printf(&text, i > 0 ? ", NULL" : "NULL");
    ftk_buffer_u8(&text, ')');
    return compiles(select->sql, &text);
}

/* Is it an aggregate that can be divided?  Any other aggregate sets select->refused. */
static bool
is_divisible(struct select *select, const struct sql_node *call)
{
    static const char *const divisible[] = {"count", "sum", "total", "avg", "min", "max", NULL};
    uint32_t count = 0;

    SQL_EACH_CHILD (at, call)
        count += sql_node_is_value(at);
    if (count <= 1 && sql_node_calls(call, divisible))
        return count == 1 || (!call->is_distinct && sql_token_names(call->name, "count"));
    select->refused = select->refused || !is_scalar(select, call->name, count);
    return false;
}

/* Append a clause to the client's statement.  It may be NULL. */
static void
clause_write(struct select *select, const char *keyword, const struct sql_node *clause,
             bool combines)
{
    struct ftk_buffer *text = &select->split->final;

    if (clause == NULL)
        return;
    struct sql_span rest = content_of(clause);

    ftk_buffer_printf(text, "%s", keyword);
    SQL_EACH_NODE (call, clause, combines ? TREE_BIT(TREE_CALL) : 0) {
        if (select->refused || call->span.text < rest.text || !is_divisible(select, call))
            continue;
        select->has_aggregate = true;
        span_write((struct sql_span){rest.text, call->span.text}, text);
        aggregate_write(select, call, text);
        ftk_buffer_u8(text, ' ');
        rest.text = call->span.end;
    }
    span_write(rest, text);
}

/* ---- the division ---- */

/* LIMIT plus OFFSET; 0 if there is no limit. */
static uint64_t
limit_find(const struct select *select)
{
    struct ftk_buffer text = {0};
    sqlite3_stmt *statement;
    int64_t limit = 0, offset = 0;

    if (select->limit == NULL || select->is_random)
        return 0;
    ftk_buffer_printf(&text, "SELECT ");
    SQL_EACH_CHILD (value, select->limit) {
        span_write(value->span, &text);
        ftk_buffer_printf(&text, ", ");
    }
    ftk_buffer_u8(&text, '0');
    statement = client_sql_try(select->sql, &text);
    if (statement != NULL && client_sql_statement_step(select->sql, statement) == SQLITE_ROW &&
        sqlite3_column_type(statement, 0) == SQLITE_INTEGER &&
        sqlite3_column_type(statement, 1) == SQLITE_INTEGER) {
        limit = sqlite3_column_int64(statement, select->limit->negated);
        offset = sqlite3_column_int64(statement, !select->limit->negated);
    }
    sqlite3_finalize(statement);
    ftk_buffer_release(&text);
    return limit > 0 ? (uint64_t)limit + (offset > 0 ? (uint64_t)offset : 0) : 0;
}

/* Only the partitions correct the comparisons of a widened column in WHERE.  From `n = '7' AND
 * n < 10`, this SQLite would derive `'7' < 10`, and ask no partition.  A plus sign prevents that. */
static void
probed_where_write(const struct select *select, struct ftk_buffer *text)
{
    struct sql_span rest = content_of(select->where);

    ftk_buffer_printf(text, " WHERE ");
    SQL_EACH_NODE (at, select->where, TREE_BIT(TREE_COLUMN)) {
        const struct remote_column *column = column_of(select, at);

        if (column == NULL || !column->is_widened)
            continue;
        span_write((struct sql_span){rest.text, at->span.text}, text);
        ftk_buffer_printf(text, " +");
        rest.text = at->span.text;
    }
    span_write(rest, text);
}

/* SQLite plans WHERE, and the scans note the partitions that they would ask.  Returns false if
 * WHERE depends on the rest of the statement, as on an alias. */
static bool
source_write(struct select *select)
{
    struct split *split = select->split;
    struct ftk_buffer text = {0};
    sqlite3_stmt *statement;
    bool valid;

    split->has_where = select->where != NULL;
    ftk_buffer_printf(&split->source, " FROM ");
    span_write(select->from->span, &split->source);
    ftk_buffer_printf(&text, "SELECT 1");
    client_sql_append(&text, &split->source);
    if (select->where != NULL) {
        ftk_buffer_printf(&split->source, " WHERE (");
        span_write(content_of(select->where), &split->source);
        ftk_buffer_u8(&split->source, ')');
        probed_where_write(select, &text);
    }
    select->sql->probe = &split->partitions;
    statement = client_sql_try(select->sql, &text);
    valid = statement != NULL && client_sql_statement_step(select->sql, statement) == SQLITE_DONE;
    select->sql->probe = NULL;
    if (select->is_random)
        memset(&split->partitions, UINT8_MAX, sizeof(split->partitions));
    sqlite3_finalize(statement);
    ftk_buffer_release(&text);
    return valid;
}

/* The partitions take 1 and 1.0 in an untyped column for duplicates.  Has a result of DISTINCT an
 * expression of such a column, as in typeof(x)? */
static bool
may_tell_equals_apart(const struct select *select)
{
    SQL_EACH_NODE (at, select->results, TREE_BIT(TREE_COLUMN)) {
        const struct remote_column *column = column_of(select, at);

        if (column != NULL && column->type == 0 && at->parent->kind != TREE_RESULT)
            return true;
    }
    return false;
}

/* Returns the kind; it is valid unless select->refused is set. */
static enum split_kind
statements_write(struct select *select, uint64_t rows, bool fully)
{
    struct split *split = select->split;
    enum split_kind kind = SPLIT_FILTER;

    span_write((struct sql_span){select->tree->text, select->results->span.text}, &split->final);
    clause_write(select, " ", select->results, fully);
    clause_write(select, " FROM ", select->from, false);
    clause_write(select, " GROUP BY ", select->group, false);
    clause_write(select, " HAVING ", select->having, fully);
    clause_write(select, " ORDER BY ", select->order, fully);
    if (fully && (select->has_aggregate || select->group != NULL)) {
        kind = SPLIT_GROUPS;
        if (select->group != NULL)
            terms_write(select, select->group, &split->tail);
        else if (select->keys.size > 0)
            ftk_buffer_printf(&split->tail, " GROUP BY NULL");
        client_sql_append(&split->tail, &select->keys);
    } else if (fully && select->node->is_distinct) {
        kind = split->uses_rowid || may_tell_equals_apart(select) ? SPLIT_FILTER : SPLIT_DISTINCT;
    } else if (fully && select->order != NULL && rows > 0 && rows <= TOP_ROWS_MAX) {
        const char *direction = (select->order->last->op & TREE_DESCENDING) != 0 ? " DESC" : "";

        kind = SPLIT_TOP; /* both sides break ties alike; "+" rules out an alias */
        terms_write(select, select->order, &split->tail);
        ftk_buffer_printf(&split->tail, ", %s%s LIMIT %" PRIu64, select->table->rowid, direction,
                          rows);
        ftk_buffer_printf(&split->final, ", +%s%s", select->table->rowid, direction);
    } else if (select->order == NULL) {
        split->rows_expected = rows;
    }
    clause_write(select, " LIMIT ", select->limit, false);
    return kind;
}

static bool
partitions_can_run(const struct select *select)
{
    struct ftk_buffer text = {0};

    if (!client_sql_calls_can_move(select->sql, &select->split->partials) ||
        !client_sql_calls_can_move(select->sql, &select->split->tail))
        return false;
    ftk_buffer_printf(&text, "SELECT 0");
    client_sql_append(&text, &select->split->partials);
    client_sql_append(&text, &select->split->source);
    client_sql_append(&text, &select->split->tail);
    return compiles(select->sql, &text);
}

static void
statements_clear(struct split *split)
{
    ftk_buffer_release(&split->partials);
    ftk_buffer_release(&split->declarations);
    ftk_buffer_release(&split->tail);
    ftk_buffer_release(&split->final);
    split->partial_count = 0;
}

void
client_sql_split_clear(struct split *split)
{
    statements_clear(split);
    ftk_buffer_release(&split->source);
    *split = (struct split){0};
}

ftk_status
client_sql_split(struct client_sql *sql, bool fully)
{
    struct select select = {.sql = sql, .split = &sql->split, .table = sql->tables};
    enum split_kind kind = SPLIT_NONE;
    uint64_t rows;
    ftk_status rc;

    if (sql->tables == NULL || sql->tables->next != NULL || sql->tables->kind != REMOTE_RECORDS ||
        sql->tables->hides_id)
        return FTK_OK;
    if (client_sql_draws_for(sql, NULL, false)) /* each partition would seek another value */
        return FTK_OK;
    FTK_TRY(tree_read(&select));
    if (select.tree == NULL || !clauses_find(&select) || !source_write(&select) ||
        !client_sql_calls_can_move(sql, &sql->split.source))
        goto out;
    rows = limit_find(&select);
    kind = statements_write(
        &select, rows, fully && !select.is_random && !sql_node_has(select.tree->root, TREE_WINDOW));
    if (select.refused || !partitions_can_run(&select)) {
        statements_clear(&sql->split);
        kind = statements_write(&select, rows, false);
    }
    sql->split.versioned = client_sql_depends_on_version(sql);
    kind = sql->split.versioned && sql->mixed ? SPLIT_NONE : kind;
out:
    if (kind == SPLIT_NONE)
        client_sql_split_clear(&sql->split);
    sql->split.kind = kind;
    ftk_buffer_release(&select.keys);
    sql_tree_release(select.tree);
    return rc;
}
