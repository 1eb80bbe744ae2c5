/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_partial.c -- translates the WHERE of a partial index for the engine.
 *
 * A *term* compares a column with constants, or tests its truth.  Terms, AND and OR become the
 * tests of kiln_index_restrict.  A conjunct of any other form is left out, so the index then has
 * more rows than SQLite's.
 *
 * No result depends on the translation.  The engine maintains the tests, and uses the index only
 * for a filter that implies them.  A unique index also keeps every row with its computed last key,
 * which decides the conflicts.
 *
 * SQLite offers a virtual table `done = 0`, but not `NOT done`.  So statements get the first
 * spelling of a term once the schema has a partial index.
 */
#include "sql/rewrite/sql_partial.h"

#include <math.h>

#include "sql/sql_read_internal.h"
#include "sql/sql_schema_internal.h"

enum { DEPTH_MAX = 32 };
enum { IS_TRUE = 1000, IS_FALSE, NOT_IN, BETWEEN }; /* in addition to sql_condition.relation */

/* Each is next to its negation. */
static const struct {
    const char *spelling;
    int relation, mirrored;
} comparisons[] = {
    {"<>", SQLITE_INDEX_CONSTRAINT_NE, SQLITE_INDEX_CONSTRAINT_NE},
    {"=", SQLITE_INDEX_CONSTRAINT_EQ, SQLITE_INDEX_CONSTRAINT_EQ},
    {"<=", SQLITE_INDEX_CONSTRAINT_LE, SQLITE_INDEX_CONSTRAINT_GE},
    {">", SQLITE_INDEX_CONSTRAINT_GT, SQLITE_INDEX_CONSTRAINT_LT},
    {">=", SQLITE_INDEX_CONSTRAINT_GE, SQLITE_INDEX_CONSTRAINT_LE},
    {"<", SQLITE_INDEX_CONSTRAINT_LT, SQLITE_INDEX_CONSTRAINT_GT},
    {"IS NULL", SQLITE_INDEX_CONSTRAINT_ISNULL, 0},
    {"IS NOT NULL", SQLITE_INDEX_CONSTRAINT_ISNOTNULL, 0},
    {"", IS_TRUE, 0},
    {"", IS_FALSE, 0},
    {"", SQL_IN, 0},
    {"", NOT_IN, 0},
};
enum { COMPARISONS = sizeof(comparisons) / sizeof(*comparisons) };

/* ---- terms ----------------------------------------------------------------------------------- */

struct term {
    const struct sql_node *column;
    int relation;
    const struct sql_node *operand; /* the first constant; those of a BETWEEN or a list follow it */
    bool offered;                   /* SQLite offers it to a virtual table as it is spelled */
};

static int
comparison_find(int relation)
{
    int at = 0;

    while (at < COMPARISONS && comparisons[at].relation != relation)
        at++;
    return at;
}

static bool
is_word(const struct sql_node *node, const char *word)
{
    return node->kind == TREE_COLUMN && node->qualifier.size == 0 && sql_token_is(node->name, word);
}

/* A literal with an optional sign, or a parameter. */
static bool
is_constant(const struct sql_node *node)
{
    node = node->kind == TREE_PREFIX && node->name.text[0] != '~' ? node->first : node;
    return node->kind == TREE_NUMBER || node->kind == TREE_STRING || node->kind == TREE_PARAMETER ||
           is_word(node, "TRUE") || is_word(node, "FALSE");
}

static bool
are_constants(const struct sql_node *first)
{
    const struct sql_node *at = first;

    while (at != NULL && is_constant(at))
        at = at->next;
    return first != NULL && at == NULL;
}

/* A term with IS is false for null, so it has no negation here. */
static bool
comparison_read(const struct sql_node *node, bool negated, struct term *term)
{
    term->relation = node->op;
    if (node->op == SQLITE_INDEX_CONSTRAINT_IS || node->op == SQLITE_INDEX_CONSTRAINT_ISNOT) {
        if (is_word(node->last, "TRUE") || is_word(node->last, "FALSE"))
            term->relation = is_word(node->last, "TRUE") ? IS_TRUE : IS_FALSE;
        return node->op == SQLITE_INDEX_CONSTRAINT_IS && !negated && is_constant(node->last);
    }
    if (is_constant(node->first))
        *term = (struct term){node->last, comparisons[comparison_find(node->op)].mirrored,
                              node->first, false};
    return is_constant(term->operand);
}

static bool
term_read(const struct sql_node *node, struct term *term_out)
{
    node = sql_node_bare(node);
    const bool negated = node->kind == TREE_NOT;
    bool good = true;

    node = negated ? sql_node_bare(node->first) : node;
    *term_out = (struct term){.column = node->first, .operand = node->last};
    if (node->kind == TREE_COMPARE) {
        good = comparison_read(node, negated, term_out);
    } else if (node->kind == TREE_ISNULL) {
        term_out->relation =
            node->negated ? SQLITE_INDEX_CONSTRAINT_ISNOTNULL : SQLITE_INDEX_CONSTRAINT_ISNULL;
        term_out->operand = NULL;
    } else if (node->kind == TREE_BETWEEN) {
        *term_out = (struct term){node->first, BETWEEN, node->first->next, false};
        good = !negated && !node->negated && are_constants(term_out->operand);
    } else if (node->kind == TREE_IN) {
        *term_out =
            (struct term){node->first, node->negated ? NOT_IN : SQL_IN, node->last->first, false};
        good = node->last->kind == TREE_ROW && are_constants(term_out->operand);
    } else {
        *term_out = (struct term){.column = node, .relation = IS_TRUE};
    }
    if (!good || term_out->column->kind != TREE_COLUMN)
        return false;
    if (negated) {
        if (SQL_CHECK(NULL, comparison_find(term_out->relation) < COMPARISONS) != KILN_OK)
            return false;
        term_out->relation = comparisons[comparison_find(term_out->relation) ^ 1].relation;
    }
    term_out->offered = !negated && (term_out->relation < IS_TRUE || term_out->relation == BETWEEN);
    return true;
}

/* Is a value of the column true exactly if it differs from 0? */
static bool
holds_only_numbers(const struct sql_column *column)
{
    if (sql_column_is_json(column))
        return false;
    return column->type == KILN_INT || column->type == KILN_DOUBLE || column->type == KILN_BOOL;
}

/* In a column of type any, a text may be false too.  But a true value is not 0, and a false one is
 * not 1. */
static bool
has_truth_terms(const struct sql_column *column)
{
    return holds_only_numbers(column) || (!sql_column_is_json(column) && column->type == KILN_ANY);
}

/* ---- the condition of an index --------------------------------------------------------------- */

/* While a clause is built, all of its tests have `or_next`. */
struct translation {
    const struct sql_table *table;
    struct sql_partial *partial;
    kiln_field marker;  /* the computed last key of a unique index; else 0 */
    sqlite3 *evaluator; /* of constants */
    kiln_status status;
};

static bool
test_add(struct sql_partial *partial, kiln_field field, uint8_t op, kiln_datum value)
{
    const bool is_text = value.type == KILN_TEXT || value.type == KILN_BYTES;

    if (partial->count == KILN_INDEX_TESTS_MAX ||
        (is_text && value.size > sizeof(partial->texts) - partial->text_bytes))
        return false;
    if (is_text && value.size > 0) {
        value.data = memcpy(partial->texts + partial->text_bytes, value.data, value.size);
        partial->text_bytes += value.size;
    } else if (is_text) {
        value.data = "";
    }
    partial->tests[partial->count++] = (kiln_index_test){field, op, 1, value};
    return true;
}

/* The constant is converted as it is in a query, so that the same term there implies the test. */
static bool
comparison_add(struct translation *translation, int column, int relation, struct sql_span constant)
{
    const struct sql_table *table = translation->table;
    const kiln_field field = table->columns[column].path[0];
    const kiln_type type = sql_type_of(table, column);
    char *query = sqlite3_mprintf("SELECT %.*s", SQL_SPAN(constant));
    sqlite3_stmt *row = NULL;
    uint8_t op = SQL_ALWAYS;
    kiln_datum value = {0};
    kiln_status rc = query != NULL ? KILN_OK : sql_no_memory(table->sql);

    SQL_TRY(rc);
    SQL_TRY(sql_shadow_ask(table->sql, translation->evaluator, query, NULL, &row));
    SQL_TRY(sql_sqlite(table->sql, translation->evaluator, sqlite3_step(row)));
    if (type != KILN_BOOL || sqlite3_column_type(row, 0) != SQLITE_TEXT)
        rc = sql_condition_bind(&(struct sql_binding){.sql = table->sql}, type, relation,
                                sqlite3_column_value(row, 0), &op, &value);
out:
    translation->status = rc != KILN_OK ? rc : translation->status;
    bool added = rc == KILN_OK && (op <= KILN_OP_GE || op == KILN_OP_EXISTS) &&
                 test_add(translation->partial, field, op, value);
    if (added && type >= SQL_UNTYPED && (value.type == KILN_INT || value.type == KILN_DOUBLE))
        added = test_add(translation->partial, field, KILN_OP_GE, /* see SQL_OR_DIGITS */
                         (kiln_datum){.type = KILN_TEXT});
    sqlite3_finalize(row);
    sqlite3_free(query);
    return added;
}

/* The column of a term that queries push down bytewise; else -1. */
static int
term_column(const struct sql_table *table, const struct term *term)
{
    char name[SQL_NAME_BYTES];
    const int number = sql_token_name(term->column->name, name) ? sql_column_find(table, name) : -1;
    const struct sql_column *column = &table->columns[number >= 0 ? number : 0];

    if (number < 0 || column->path_count != 1 || sql_column_is_json(column))
        return -1;
    if (term->relation == SQLITE_INDEX_CONSTRAINT_ISNULL ||
        term->relation == SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return number;
    if (sql_type_of(table, number) == SQL_INFERRED ||
        (sql_type_has_texts(sql_type_of(table, number)) && column->collation != NULL &&
         sqlite3_stricmp(column->collation, "BINARY") != 0))
        return -1;
    if (term->relation == IS_TRUE || term->relation == IS_FALSE)
        return has_truth_terms(column) ? number : -1;
    return number;
}

/* A term as a part of one clause.  Of a term that needs several clauses, it is the first. */
static bool
term_add(struct translation *translation, const struct term *term)
{
    const struct sql_span zero = {"0", &"0"[1]}, one = {"1", &"1"[1]};
    const int column = term_column(translation->table, term);

    if (column < 0)
        return false;
    const kiln_field field = translation->table->columns[column].path[0];
    const kiln_type type = translation->table->columns[column].type;

    switch (term->relation) {
    case SQLITE_INDEX_CONSTRAINT_ISNULL: /* a NaN reads as null */
        if (!test_add(translation->partial, field, KILN_OP_NOT, (kiln_datum){0}))
            return false;
        if (type != KILN_DOUBLE && type != KILN_ANY)
            return true;
        return test_add(translation->partial, field, KILN_OP_EQ,
                        (kiln_datum){.type = KILN_DOUBLE, .real = NAN});
    case SQLITE_INDEX_CONSTRAINT_ISNOTNULL:
        return test_add(translation->partial, field, KILN_OP_EXISTS, (kiln_datum){0});
    case IS_TRUE: return comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_NE, zero);
    case IS_FALSE:
        if (holds_only_numbers(&translation->table->columns[column]))
            return comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_EQ, zero);
        return comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_NE, one);
    case BETWEEN:
        return comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_GE, term->operand->span);
    case NOT_IN:
        return comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_NE, term->operand->span);
    case SQL_IN:
        for (const struct sql_node *at = term->operand; at != NULL; at = at->next)
            if (!comparison_add(translation, column, SQLITE_INDEX_CONSTRAINT_EQ, at->span))
                return false;
        return true;
    default: return comparison_add(translation, column, term->relation, term->operand->span);
    }
}

/* Adds tests of which every row that satisfies the expression passes one. */
static bool
alternatives_add(struct translation *translation, const struct sql_node *node, uint32_t depth)
{
    const uint32_t first = translation->partial->count;
    struct term term;

    node = sql_node_bare(node);
    if (depth == DEPTH_MAX)
        return false;
    if (node->kind != TREE_OR && node->kind != TREE_AND)
        return term_read(node, &term) && term_add(translation, &term);
    SQL_EACH_CHILD (operand, node) {
        const bool added = alternatives_add(translation, operand, depth + 1);

        if (added == (node->kind == TREE_AND))
            return added;
        translation->partial->count = added ? translation->partial->count : first;
    }
    return node->kind == TREE_OR;
}

/* Ends the clause that begins at test `first`, or removes it if it is incomplete. */
static void
clause_end(struct translation *translation, uint32_t first, bool complete)
{
    struct sql_partial *partial = translation->partial;

    if (complete && translation->marker != 0)
        complete = test_add(partial, translation->marker, KILN_OP_EXISTS, (kiln_datum){0});
    if (complete && SQL_CHECK(NULL, partial->count > first) == KILN_OK)
        partial->tests[partial->count - 1].or_next = 0;
    else
        partial->count = first;
}

static void
term_clause_add(struct translation *translation, struct term term, int relation,
                const struct sql_node *operand)
{
    const uint32_t first = translation->partial->count;

    term.relation = relation;
    term.operand = operand;
    clause_end(translation, first, term_add(translation, &term));
}

static void
conjuncts_add(struct translation *translation, const struct sql_node *node, uint32_t depth)
{
    const uint32_t first = translation->partial->count;
    struct term term = {0};

    node = sql_node_bare(node);
    if (depth < DEPTH_MAX && node->kind == TREE_AND) {
        SQL_EACH_CHILD (operand, node)
            conjuncts_add(translation, operand, depth + 1);
    } else if (!term_read(node, &term) || (term.relation != BETWEEN && term.relation != NOT_IN)) {
        clause_end(translation, first, alternatives_add(translation, node, depth));
    } else if (term.relation == BETWEEN) {
        term_clause_add(translation, term, SQLITE_INDEX_CONSTRAINT_GE, term.operand);
        term_clause_add(translation, term, SQLITE_INDEX_CONSTRAINT_LE, term.operand->next);
    } else {
        for (const struct sql_node *at = term.operand; at != NULL; at = at->next)
            term_clause_add(translation, term, SQLITE_INDEX_CONSTRAINT_NE, at);
    }
}

static bool
may_be_null(const struct sql_table *table, const kiln_index_part *part)
{
    for (uint32_t i = 0; i < table->column_count && part->path_count == 0; i++)
        if (table->columns[i].path_count == 1 && table->columns[i].path[0] == part->field)
            return !table->columns[i].not_null && (int)i != table->key_column;
    return true;
}

/* The schema of partitions has no total indexes, and a member of a cluster may not read them. */
kiln_status
sql_partial_read(const struct sql_table *table, const char *text, const kiln_index_options *index,
                 struct sql_partial *partial_out)
{
    struct translation translation = {.table = table, .partial = partial_out};
    kiln_sql *sql = table->sql;
    struct sql_tree *tree = NULL;
    struct sql_index_spans spans;
    bool nullable = true;
    kiln_status rc = KILN_OK;

    partial_out->total = false;
    partial_out->count = partial_out->text_bytes = 0;
    for (uint32_t p = 0; p < index->part_count; p++) {
        uint32_t transform = index->parts[p].flags & KILN_TRANSFORM_MASK;
        if (transform == KILN_WORDS || transform == KILN_TRIGRAMS)
            return rc;
        nullable = nullable && may_be_null(table, &index->parts[p]);
    }
    if (sql->remote != NULL || sql->partition != NULL)
        goto out;
    SQL_TRY(sql_index_spans_find(sql, text, &spans));
    if (spans.condition.text == NULL) {
        partial_out->total = nullable;
        goto out;
    }
    if ((index->flags & KILN_UNIQUE) != 0)
        translation.marker = index->parts[index->part_count - 1].field;
    SQL_TRY(sql_shadow_open(sql, &translation.evaluator));
    SQL_TRY(sql_tree_status(sql, sql_tree_parse_value(spans.condition, &tree)));
    if (tree->is_whole)
        conjuncts_add(&translation, tree->root->first, 0);
    partial_out->total = partial_out->count > 0;
    rc = translation.status;
out:
    sql_tree_release(tree);
    sqlite3_close(translation.evaluator);
    return rc;
}

/* ---- the conditions of statements ------------------------------------------------------------ */

/* TRUE and FALSE mean a column or an alias of that name, if there is one. */
static bool
may_name_column(const struct sql_sources *sources, const struct sql_node *word)
{
    const struct sql_node *scope = sql_scope_of(word);
    const struct sql_source *source;

    return sql_sources_resolve(sources, word, &source) != NULL ||
           (scope != NULL && sql_scope_alias(scope, word) != NULL);
}

/* A table takes only so many conditions, and each one adds to the depth of the expression. */
static void
term_respell(const struct sql_sources *sources, const struct sql_node *node,
             const struct term *term, struct sql_edits *edits)
{
    const struct sql_source *source;
    const struct sql_column *column = sql_sources_resolve(sources, term->column, &source);
    const bool tests_truth = term->relation == IS_TRUE || term->relation == IS_FALSE;
    const struct sql_span name = term->column->span;

    if (column == NULL || term->relation == SQL_IN || (tests_truth && !has_truth_terms(column)) ||
        (term->relation == NOT_IN && term->operand->parent->count > SQL_CONDITIONS_MAX))
        return;
    if (tests_truth && term->operand != NULL && may_name_column(sources, term->operand))
        return;
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (tests_truth && !holds_only_numbers(column)) {
        sqlite3_str_appendf(text, "@0 AND %.*s <> %d", SQL_SPAN(name), term->relation == IS_FALSE);
    } else if (tests_truth) {
        sqlite3_str_appendf(text, "%.*s %s 0", SQL_SPAN(name),
                            term->relation == IS_TRUE ? "<>" : "=");
    } else if (term->relation == NOT_IN) {
        for (const struct sql_node *at = term->operand; at != NULL; at = at->next)
            sqlite3_str_appendf(text, "%.*s <> @%u%s", SQL_SPAN(name), sql_hole(edits, at),
                                at->next != NULL ? " AND " : "");
    } else {
        sqlite3_str_appendf(text, "%.*s %s ", SQL_SPAN(name),
                            comparisons[comparison_find(term->relation)].spelling);
        if (term->operand != NULL)
            sqlite3_str_appendf(text, "@%u", sql_hole(edits, term->operand));
    }
    sql_edit_replace(edits, node, sqlite3_str_finish(text));
}

/* Of all definitions only a stored view is corrected, because it is installed again when its
 * corrections change.  Its compilation loads no table. */
kiln_status
sql_partial_correct(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_tree *tree = sources->tree;
    const bool is_view = strncmp(tree->text, "CREATE VIEW ", strlen("CREATE VIEW ")) == 0;
    const uint64_t kinds =
        TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_NOT) | TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_IN);
    struct sql_edits edits = {0};
    struct term term;
    kiln_status rc = KILN_OK;

    if (!sql_objects_have_partial_index(sources->sql) || (!is_view && sql_tree_defines(tree)))
        return rc;
    for (uint32_t i = 0; is_view && i < sources->count; i++)
        if (sources->items[i].table != NULL)
            SQL_TRY(sql_table_load(sources->items[i].table));
    SQL_EACH_NODE (at, tree->root, tree->is_whole ? kinds : 0)
        if (sql_node_clause(at) != NULL && term_read(at, &term) && !term.offered)
            term_respell(sources, at, &term, &edits);
out:
    return sql_tracer_edit(tracer, &edits, rc);
}
