/* SPDX-License-Identifier: Apache-2.0 */
/* sql/parse/sql_varying.c -- see sql/parse/sql_varying.h. */
#include "sql/parse/sql_varying.h"

#include "sql/parse/sql_edits.h"
#include "sql/parse/sql_functions.h"
#include "sql/parse/sql_unseen.h"

#define COMPARING                                                                                  \
    (TREE_BIT(TREE_COMPARE) | TREE_BIT(TREE_BETWEEN) | TREE_BIT(TREE_IN) | TREE_BIT(TREE_PATTERN))

/* sql_origin.draws */
enum {
    DRAWS = 1,
    DRAWS_BY_ROW = 2, /* it may depend on the columns of a row */
    DRAWS_WITH_AFFINITY = 4
};

enum form { AS_WRITTEN, IN_SUBQUERY, WITH_COLLATION, FOR_EACH_ROW };

/* ---- operands -------------------------------------------------------------------------------- */

/* Does it name a column of a table that it does not contain? */
static bool
is_correlated(const struct sql_sources *sources, const struct sql_node *query)
{
    const struct sql_source *source;

    SQL_EACH_NODE (at, query, TREE_BIT(TREE_COLUMN))
        if (sql_sources_resolve(sources, at, &source) != NULL &&
            (source->node->span.text < query->span.text ||
             source->node->span.end > query->span.end))
            return true;
    return sql_query_names_outer(query);
}

/* SQLite's most usual functions are not looked up, so that most sessions never list them. */
bool
sql_call_varies(kiln_sql *sql, const struct sql_node *node)
{
    static const char *const usual[] = {"lower",    "upper",     "count",     "coalesce", "date",
                                        "datetime", "julianday", "unixepoch", "strftime", "max",
                                        "min",      "substr",    "length",    NULL};

    return node->kind == TREE_CALL && !sql_node_calls(node, usual) &&
           !sql_node_calls_random(node) &&
           (sql_function_traits(sql, node) & SQL_FUNCTION_VARIES) != 0;
}

/* The next node below `top` that is evaluated whenever `top` is.  SQLite runs a subquery that is
 * not correlated only once. */
static const struct sql_node *
evaluated_next(const struct sql_sources *sources, const struct sql_node *top,
               const struct sql_node *at)
{
    const bool enters = at->first != NULL && (at->kind != TREE_QUERY || is_correlated(sources, at));

    return enters ? at->first : sql_node_skip(top, at);
}

static bool
may_have_affinity(const struct sql_node *value)
{
    value = sql_affinity_source(value);
    return value->kind == TREE_COLUMN || value->kind == TREE_QUERY || value->kind == TREE_CAST ||
           value->kind == TREE_ROW || value->kind == TREE_SOURCE;
}

/* A sql_tracer.draws_find.  SQLite may put the expression of an alias or a view in its place. */
static kiln_status
draws_find(struct sql_tracer *tracer, const struct sql_node *value, uint8_t *draws_out)
{
    struct sql_origin origin = {0};
    kiln_status rc = KILN_OK;

    *draws_out = 0;
    for (const struct sql_node *at = value; at != NULL;
         at = evaluated_next(&tracer->sources, value, at)) {
        if (at->kind == TREE_COLUMN)
            SQL_TRY(sql_origin_find(tracer, at, &origin));
        if (at->kind == TREE_COLUMN && origin.draws != 0)
            *draws_out |= DRAWS | DRAWS_BY_ROW;
        else if (sql_call_varies(tracer->sources.sql, at))
            *draws_out |= DRAWS | (sql_node_has(value, TREE_COLUMN) ? DRAWS_BY_ROW : 0);
    }
    if (*draws_out != 0 && sql_node_bare(value)->kind == TREE_COLUMN)
        *draws_out |= origin.draws;
    else if (*draws_out != 0 && (may_have_affinity(value) || sql_node_has(value, TREE_COLLATE)))
        *draws_out |= DRAWS_WITH_AFFINITY;
out:
    return rc;
}

/* The COLUMN that an operand is, or that its row value begins with; NULL: there is none. */
static const struct sql_node *
column_of(const struct sql_node *operand)
{
    while (operand != NULL && (operand->kind == TREE_PARENS || operand->kind == TREE_COLLATE ||
                               operand->kind == TREE_ROW))
        operand = operand->first;
    return operand != NULL && operand->kind == TREE_COLUMN ? operand : NULL;
}

/* ---- the form of a comparison ---------------------------------------------------------------- */

/* Must SQLite search again for each row of another table, whatever the order of the tables? */
static bool
is_repeated(const struct sql_sources *sources, const struct sql_node *comparison,
            const struct sql_node *searched)
{
    if (sql_node_clause(comparison)->kind == TREE_ON &&
        (sources->tree->joins & (TREE_LEFT | TREE_RIGHT)) != 0)
        return true;
    SQL_EACH_CHILD (operand, comparison)
        if (operand != searched && sql_node_has(operand, TREE_COLUMN))
            return true;
    for (const struct sql_node *up = comparison; up != NULL; up = up->parent)
        if (up->kind == TREE_QUERY && is_correlated(sources, up))
            return true;
    return false;
}

/* SQLite copies the parts of a row value, and makes an IN from an OR on one column.  Each copy of a
 * subquery would have its own value. */
static bool
may_be_copied(const struct sql_node *comparison, const struct sql_node *name)
{
    const struct sql_node *all = comparison;

    while (all->parent->kind == TREE_PARENS || all->parent->kind == TREE_OR)
        all = all->parent;
    SQL_EACH_NODE (at, all, TREE_BIT(TREE_COLUMN))
        if (at != name && sql_tokens_name_alike(at->name, name->name))
            return true;
    return sql_node_bare(comparison->first)->kind == TREE_ROW;
}

/* A comparison of the column `origin` with operands that draw. */
struct drawn {
    const struct sql_node *comparison, *searched;
    struct sql_origin origin;
    uint8_t draws;
};

static enum form
form_choose(const struct sql_sources *sources, const struct drawn *drawn)
{
    const struct sql_node *comparison = drawn->comparison;
    const struct sql_table *table = drawn->origin.table;
    const struct sql_column *column = drawn->origin.column;
    const kiln_type type =
        column != NULL ? sql_type_of(table, (int)(column - table->columns)) : KILN_INT;
    const bool has_index = column == NULL || column->alias || column->in_index ||
                           column - table->columns == table->key_column;
    const bool by_row = (drawn->draws & DRAWS_BY_ROW) != 0;
    const bool compares = comparison->kind == TREE_COMPARE;
    /* SQLite would make an automatic index for such a key. */
    const bool joins = by_row && compares &&
                       (comparison->op == SQLITE_INDEX_CONSTRAINT_EQ ||
                        comparison->op == SQLITE_INDEX_CONSTRAINT_IS);

    if (!(has_index || joins) || drawn->origin.of_each || comparison->negated ||
        comparison->op == SQLITE_INDEX_CONSTRAINT_NE ||
        comparison->op == SQLITE_INDEX_CONSTRAINT_ISNOT ||
        may_be_copied(comparison, column_of(drawn->searched)))
        return FOR_EACH_ROW;
    if (!sql_type_has_texts(type) && (compares || comparison->kind == TREE_BETWEEN) &&
        (type != KILN_DATETIME || !sql_node_has(sources->tree->root, TREE_CAST)))
        return AS_WRITTEN;
    if (!by_row && !is_repeated(sources, comparison, drawn->searched))
        return IN_SUBQUERY;
    return compares && sql_type_has_texts(type) && column->collation == NULL &&
                   !drawn->origin.collated && (drawn->draws & DRAWS_WITH_AFFINITY) == 0
               ? WITH_COLLATION
               : FOR_EACH_ROW;
}

/* Moves to the next comparison of a column with an operand that draws.  Zero *drawn to begin.
 * drawn->comparison is NULL after the last. */
static kiln_status
drawn_next(struct sql_tracer *tracer, struct drawn *drawn)
{
    const struct sql_node *root = tracer->sources.tree->root, *at = drawn->comparison;
    kiln_status rc = KILN_OK;

    tracer->draws_find = draws_find;
    while ((drawn->comparison = at = sql_node_find_inner(root, at, COMPARING)) != NULL) {
        for (const struct sql_node *side = sql_node_clause(at) != NULL ? at->first : NULL;
             side != NULL; side = at->kind == TREE_COMPARE ? side->next : NULL) {
            *drawn = (struct drawn){.comparison = at, .searched = side};
            if (column_of(side) == NULL)
                continue;
            SQL_EACH_CHILD (operand, at) {
                uint8_t draws = 0;

                SQL_TRY(operand != side ? draws_find(tracer, operand, &draws) : KILN_OK);
                drawn->draws |= draws;
            }
            if (drawn->draws != 0)
                SQL_TRY(sql_origin_find(tracer, column_of(side), &drawn->origin));
            if (drawn->origin.column != NULL || drawn->origin.of_each ||
                (drawn->draws != 0 && sql_token_names_rowid(column_of(side)->name)))
                goto out;
        }
    }
out:
    return rc;
}

/* Most statements have no such call, and need no tracer. */
static bool
may_draw(kiln_sql *sql, const char *text)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    bool may = false;

    if (tree == NULL || (tree->root->kinds & (TREE_BIT(TREE_WHERE) | TREE_BIT(TREE_ON))) == 0)
        goto out;
    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL)) {
        const struct sql_node *up = call;

        while (sql_node_is_value(up) && up->kind != TREE_QUERY)
            up = up->parent;
        /* No condition sees a result of the outermost query that has no alias. */
        may = may || (!(up->kind == TREE_RESULT && up->name.size == 0 &&
                        up->parent->parent->span.text == tree->root->span.text) &&
                      sql_call_varies(sql, call));
    }
    may = may || (sql->owns_sqlite && sql_names_view(sql, text));
out:
    sql_tree_release(tree);
    return may;
}

/* ---- correcting a text ----------------------------------------------------------------------- */

/* SQLite copies the bounds of a BETWEEN too, so that becomes two comparisons. */
static void
between_split(const struct sql_node *between, struct sql_edits *edits)
{
    const struct sql_node *column = between->first, *low = column->next, *high = low->next;

    sql_edit_replace(edits, (struct sql_span){column->span.end, low->span.text},
                     sqlite3_mprintf(" >= ("));
    sql_edit_replace(edits, (struct sql_span){low->span.end, high->span.text},
                     sqlite3_mprintf(") AND %.*s <= (", SQL_SPAN(column->span)));
    sql_edit_enclose(edits, between->span, sqlite3_mprintf(" ("), sqlite3_mprintf(")) "));
}

static void
comparison_correct(const struct sql_sources *sources, const struct drawn *drawn,
                   struct sql_edits *edits)
{
    const struct sql_node *comparison = drawn->comparison;
    const struct sql_node *other =
        drawn->searched == comparison->first ? comparison->last : comparison->first;
    const enum form form = form_choose(sources, drawn);

    if (form == FOR_EACH_ROW)
        sql_edit_enclose(edits, comparison->span, sqlite3_mprintf(" +("), sqlite3_mprintf(") "));
    if (form == WITH_COLLATION)
        sql_edit_enclose(edits, other->span, sqlite3_mprintf(" ("),
                         sqlite3_mprintf(") COLLATE " SQL_DRAWN_COLLATION " "));
    for (const struct sql_node *at = comparison; form == IN_SUBQUERY && at != NULL;) {
        const bool varies = sql_call_varies(sources->sql, at);

        if (varies)
            sql_edit_enclose(edits, at->span, sqlite3_mprintf(" (SELECT "), sqlite3_mprintf(") "));
        at = varies ? sql_node_skip(comparison, at) : evaluated_next(sources, comparison, at);
    }
    if (form == IN_SUBQUERY && comparison->kind == TREE_BETWEEN)
        between_split(comparison, edits);
}

kiln_status
sql_varying_correct(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_tracer tracer = {0};
    struct sql_edits edits = {0};
    struct drawn drawn = {0};
    kiln_status rc;

    *text_out = NULL;
    if (!may_draw(sql, text))
        return KILN_OK;
    SQL_TRY(sql_read(sql));
    SQL_TRY(sql_tracer_begin(sql, text, &tracer));
    while ((rc = drawn_next(&tracer, &drawn)) == KILN_OK && drawn.comparison != NULL)
        comparison_correct(&tracer.sources, &drawn, &edits);
out:
    rc = sql_edits_finish(sql, &edits, tracer.sources.tree, rc, text_out);
    sql_tracer_end(&tracer);
    return rc;
}

/* ---- notes ----------------------------------------------------------------------------------- */

/* Column 0 of container 0 stands for the rowid of every table. */
static struct sql_note
note_of(const struct sql_table *table, const struct sql_column *column)
{
    return column != NULL
               ? (struct sql_note){table->container, (uint32_t)(column - table->columns), 0}
               : (struct sql_note){0};
}

static uint32_t
note_find(const kiln_sql *sql, struct sql_note note)
{
    uint32_t at = 0;

    while (at < sql->notes.count && (sql->notes.items[at].container != note.container ||
                                     sql->notes.items[at].column != note.column))
        at++;
    return at;
}

enum sql_drawing
sql_varying_drawing(const struct sql_table *table, const struct sql_condition *condition,
                    const char *collation)
{
    const kiln_sql *sql = table->sql;
    const kiln_type type = sql_type_of(table, condition->column);
    const bool is_seen = sql_text_compiled(sql) != NULL;
    const uint32_t at = note_find(
        sql,
        note_of(table, condition->column != SQL_ROWID ? &table->columns[condition->column] : NULL));
    enum sql_drawing drawing = !is_seen && at < sql->notes.count
                                   ? (enum sql_drawing)sql->notes.items[at].drawing
                                   : SQL_DRAWS_NOTHING;

    if (strcmp(collation, SQL_DRAWN_COLLATION) == 0)
        drawing = SQL_DRAWS_ONCE;
    if (drawing == SQL_DRAWS_NOTHING || condition->literal ||
        condition->relation == SQLITE_INDEX_CONSTRAINT_ISNULL ||
        condition->relation == SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return SQL_DRAWS_NOTHING;
    return condition->relation == SQL_IN || condition->folded || condition->collation != 0 ||
                   type == SQL_INFERRED || (!is_seen && sql_condition_hazards(type, condition) != 0)
               ? SQL_DRAWS_EACH_ROW
               : drawing;
}

static uint32_t
digest_of(const kiln_sql *sql)
{
    uint32_t digest = 0;

    for (const struct sql_note *at = sql->notes.items; at < sql->notes.items + sql->notes.count;
         at++)
        digest = ((digest * 65599 + at->container) * 65599 + at->column) * 4 + at->drawing;
    return digest;
}

/* A note applies to all conditions on its column.  Has none of them an operand with an affinity? */
static kiln_status
is_plainly_compared(struct sql_tracer *tracer, const struct sql_column *column, bool *is_out)
{
    const struct sql_tree *tree = tracer->sources.tree;
    struct sql_origin origin;
    kiln_status rc = KILN_OK;

    *is_out = !sql_node_has(tree->root, TREE_USING) && (tree->joins & TREE_NATURAL) == 0;
    SQL_EACH_NODE (name, tree->root, TREE_BIT(TREE_COLUMN)) {
        const struct sql_node *side = name;

        while (side->parent->kind == TREE_ROW || sql_affinity_source(side->parent) != side->parent)
            side = side->parent;
        if ((TREE_BIT(side->parent->kind) & COMPARING) == 0)
            continue;
        SQL_TRY(sql_origin_find(tracer, name, &origin));
        SQL_EACH_CHILD (operand, side->parent) {
            uint8_t draws;

            if (operand == side || origin.column != column || !may_have_affinity(operand))
                continue;
            SQL_TRY(draws_find(tracer, operand, &draws));
            *is_out &= draws != 0 && (draws & DRAWS_WITH_AFFINITY) == 0;
        }
    }
out:
    return rc;
}

static kiln_status
note_add(struct sql_tracer *tracer, const struct drawn *drawn, bool is_alone)
{
    kiln_sql *sql = tracer->sources.sql;
    const enum form form = form_choose(&tracer->sources, drawn);
    struct sql_note note = note_of(drawn->origin.table, drawn->origin.column);
    const uint32_t at = note_find(sql, note);
    bool is_exact = false;
    kiln_status rc = KILN_OK;

    sql->notes.has_each |= drawn->origin.of_each;
    if (drawn->origin.of_each && drawn->origin.column == NULL)
        return rc;
    if (form == AS_WRITTEN &&
        (drawn->origin.column == NULL || !sql_column_is_instant(drawn->origin.column)))
        return rc;
    if (form != FOR_EACH_ROW && is_alone && drawn->comparison->kind == TREE_COMPARE)
        SQL_TRY(is_plainly_compared(tracer, drawn->origin.column, &is_exact));
    if (at == SQL_NOTES_MAX)
        SQL_TRY(sql_fail(sql, KILN_TOOBIG,
                         "the extension can compare at most %d columns with functions that are not "
                         "deterministic",
                         SQL_NOTES_MAX));
    is_exact &= at == sql->notes.count || sql->notes.items[at].drawing == SQL_DRAWS_ONCE;
    note.drawing = is_exact ? SQL_DRAWS_ONCE : SQL_DRAWS_EACH_ROW;
    sql->notes.items[at] = note;
    sql->notes.count += at == sql->notes.count;
out:
    return rc;
}

static kiln_status
notes_make(kiln_sql *sql, sqlite3_stmt *statement, bool is_alone)
{
    struct sql_tracer tracer = {0};
    struct drawn drawn = {0};
    char *script = NULL;
    kiln_status rc;

    SQL_TRY(sql_unseen_script(sql, sqlite3_sql(statement), true, &script));
    if (!may_draw(sql, script))
        goto out;
    SQL_TRY(sql_read(sql));
    SQL_TRY(sql_tracer_begin(sql, script, &tracer));
    while ((rc = drawn_next(&tracer, &drawn)) == KILN_OK && drawn.comparison != NULL)
        SQL_TRY(note_add(&tracer, &drawn, is_alone));
out:
    sql_tracer_end(&tracer);
    sqlite3_free(script);
    return rc;
}

/* A statement that has a current row waits for the program, or in newer versions of SQLite may be
 * looking for its next one. */
static bool
may_be_running(sqlite3_stmt *statement, bool with_row)
{
    return sqlite3_stmt_busy(statement) && sqlite3_sql(statement) != NULL &&
           (with_row || sqlite3_data_count(statement) == 0);
}

kiln_status
sql_varying_each_check(kiln_sql *sql, bool *draws_out)
{
    kiln_status rc = KILN_OK;

    sql->notes.has_each = false;
    for (sqlite3_stmt *at = NULL;
         rc == KILN_OK && (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL;)
        if (may_be_running(at, true))
            rc = notes_make(sql, at, false);
    sql->notes.count = 0;
    *draws_out = sql->notes.has_each;
    return rc;
}

/* SQLite adds to a statement's count of instructions only when a step ends. */
static uint64_t
steps_of(sqlite3_stmt *statement)
{
    return (uint32_t)sqlite3_stmt_status(statement, SQLITE_STMTSTATUS_VM_STEP, 0);
}

uint32_t
sql_varying_compile(kiln_sql *sql)
{
    sql->notes.is_due = sql->notes.count == 0;
    sql->notes.idle_steps = 0;
    for (sqlite3_stmt *at = NULL; (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL;)
        sql->notes.idle_steps += sqlite3_stmt_busy(at) ? 0 : steps_of(at);
    return digest_of(sql);
}

/* A statement has returned no row if it has never ended a step, or if none has since it was idle.
 * SQLite undoes a write that fails, and returns its rows only at the end. */
kiln_status
sql_varying_check(kiln_sql *sql, const uint32_t *digest, bool *restarts_out)
{
    uint64_t steps = 0;
    uint32_t count = 0;
    bool is_fresh = true;
    sqlite3_stmt *at = NULL;
    kiln_status rc = KILN_OK;

    while ((at = sqlite3_next_stmt(sql->sqlite, at)) != NULL) {
        const bool runs = may_be_running(at, false);

        count += runs;
        steps += runs || !sqlite3_stmt_busy(at) ? steps_of(at) : 0;
        is_fresh &= !runs || steps_of(at) == 0 || !sqlite3_stmt_readonly(at);
    }
    sql->notes.count = 0;
    while (rc == KILN_OK && (at = sqlite3_next_stmt(sql->sqlite, at)) != NULL)
        if (may_be_running(at, count == 0))
            rc = notes_make(sql, at, count <= 1);
    const bool differs = rc == KILN_OK && digest_of(sql) != (digest != NULL ? *digest : 0);

    *restarts_out = differs && count > 0 && (is_fresh || steps == sql->notes.idle_steps);
    if (!*restarts_out)
        sql->notes.count = 0;
    if (differs && !*restarts_out && digest != NULL)
        rc = sql_fail(sql, KILN_UNSUPPORTED,
                      "the extension cannot compare a column here with a function that is not "
                      "deterministic; register the function as deterministic, or use libkiln-sql");
    return rc;
}
