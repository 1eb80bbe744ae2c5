/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_assignments.c -- evaluates the SET of a DO UPDATE or an UPDATE, row by row.
 *
 * The SET becomes a query on the table of one row (sql_one_row.c).  That query is not reset until
 * its statement ends: each step gives it the next row.  So SQLite evaluates a subquery once, or for
 * each row, exactly as it does for a native table.  For example,
 *
 *     SET n = n + excluded.n, (a, b) = (SELECT ...)
 *
 * becomes
 *
 *     SELECT (n + kiln$excluded(2, kiln$row)),
 *            (WITH kiln$values(c0, c1) AS (SELECT ...)
 *             SELECT kiln$keep(1, c0, c1) FROM kiln$values)
 */
#include "sql/resolve/sql_origin.h"
#include "sql/sql_write_internal.h"

/* ---- compiling ------------------------------------------------------------------------------- */

struct compiler {
    struct sql_write *write;
    const struct sql_node *statement;
    struct sql_token row_name;
    struct sql_assignment *assignment;
    sqlite3_str *query;
    uint32_t result_count;
};

enum { NOT_EXCLUDED = -2, EXCLUDED_ROWID = -1 };

static bool
has_excluded(const struct compiler *compiler)
{
    return compiler->write->verb == SQL_INSERT && !sql_token_names(compiler->row_name, "excluded");
}

static int
excluded_column(const struct compiler *compiler, const struct sql_node *node)
{
    char name[SQL_NAME_BYTES];

    if (!has_excluded(compiler) || !sql_token_names(node->qualifier, "excluded") ||
        !sql_token_name(node->name, name))
        return NOT_EXCLUDED;
    int column = sql_column_find(compiler->write->table, name);
    if (column < 0 && !sql_table_has_rowid_named(compiler->write->table, node->name))
        return NOT_EXCLUDED;
    return column;
}

/* With `has_row`, excluded.x is a value of the proposed row.  The column kiln$row then makes a
 * subquery depend on that row. */
static kiln_status
expression_append(const struct compiler *compiler, const struct sql_node *value, bool has_row)
{
    const struct sql_table *table = compiler->write->table;
    struct sql_edits edits = {0};
    char *text;
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (at, value, has_row ? TREE_BIT(TREE_COLUMN) : 0) {
        const int column = excluded_column(compiler, at);

        if (column == NOT_EXCLUDED)
            continue;
        SQL_TRY(sql_operand_name_check(table->sql, at));
        sqlite3_str *call = sqlite3_str_new(NULL);

        const bool noted = column >= 0 && sql_column_note(table, &table->columns[column], call);

        sqlite3_str_appendf(call, "kiln$excluded(%d, " SQL_ROW_COLUMN ")%s", column,
                            noted ? ")" : "");
        sql_edit_replace(&edits, at, sqlite3_str_finish(call));
    }
out:
    rc = sql_edits_print(table->sql, &edits, value, rc, &text);
    if (rc == KILN_OK)
        sqlite3_str_appendall(compiler->query, text);
    sqlite3_free(text);
    return rc;
}

static kiln_status
operand_append(const struct compiler *compiler, const struct sql_node *value)
{
    sqlite3_str_appendall(compiler->query, "(");
    const kiln_status rc = expression_append(compiler, value, true);

    sqlite3_str_appendall(compiler->query, ")");
    return rc;
}

static kiln_status
target_add(struct compiler *compiler, struct sql_token token, bool kept)
{
    struct sql_assignment *assignment = compiler->assignment;
    const struct sql_table *table = compiler->write->table;
    char name[SQL_NAME_BYTES];
    kiln_status rc;

    if (!sql_token_name(token, name))
        return sql_syntax_fail(table->sql, token);
    int column = sql_column_find(table, name);
    if (column < 0 && !sql_table_has_rowid_named(table, token))
        return sql_fail(table->sql, KILN_INVALID, "no such column: %s", name);
    SQL_TRY(sql_grow(table->sql, (void *)&assignment->targets, sizeof(*assignment->targets),
                     assignment->target_count, &assignment->target_capacity));
    assignment->targets[assignment->target_count++] =
        (struct sql_target){.column = column, .result = compiler->result_count, .is_kept = kept};
    if (column >= 0)
        assignment->given[column] = true;
out:
    return rc;
}

static void
result_begin(struct compiler *compiler)
{
    sqlite3_str_appendall(compiler->query, compiler->result_count > 0 ? ", " : "SELECT ");
}

static kiln_status
single_add(struct compiler *compiler, const struct sql_node *name, const struct sql_node *value)
{
    kiln_status rc = target_add(compiler, name->name, false);

    result_begin(compiler);
    compiler->result_count++;
    return rc == KILN_OK ? operand_append(compiler, value) : rc;
}

/* One evaluation of the subquery must give all its columns, so a function keeps them. */
static kiln_status
subquery_add(struct compiler *compiler, const struct sql_node *names, const struct sql_node *query)
{
    uint32_t first = compiler->assignment->target_count, count = 0;
    kiln_status rc = KILN_OK;

    result_begin(compiler);
    sqlite3_str_appendall(compiler->query, "(WITH kiln$values");
    SQL_EACH_CHILD (name, names) {
        SQL_TRY(target_add(compiler, name->name, true));
        sqlite3_str_appendf(compiler->query, "%sc%u", count > 0 ? ", " : "(", count);
        count++;
    }
    compiler->result_count++;
    sqlite3_str_appendall(compiler->query, ") AS ");
    SQL_TRY(expression_append(compiler, query, true));
    sqlite3_str_appendf(compiler->query, " SELECT kiln$keep(%u", first);
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendf(compiler->query, ", c%u", i);
    sqlite3_str_appendall(compiler->query, ") FROM kiln$values)");
out:
    return rc;
}

static kiln_status
assignment_add(struct compiler *compiler, const struct sql_node *assignment)
{
    const struct sql_node *names = assignment->first, *value = sql_node_bare(assignment->last);
    kiln_status rc = KILN_OK;

    if (names->kind == TREE_NAME)
        return single_add(compiler, names, assignment->last);
    if (names->count == 1)
        return single_add(compiler, names->first, assignment->last);
    if (value->kind == TREE_QUERY)
        return subquery_add(compiler, names, value);
    if (value->kind != TREE_ROW || value->count != names->count)
        return sql_fail(compiler->write->sql, KILN_INVALID,
                        "the numbers of assigned columns and values differ");
    value = value->first;
    SQL_EACH_CHILD (name, names) {
        SQL_TRY(single_add(compiler, name, value));
        value = value->next;
    }
out:
    return rc;
}

/* `part` is a SET or a WHERE. */
static kiln_status
query_write(struct compiler *compiler, const struct sql_node *part, char **text_out)
{
    const struct sql_node *with = sql_node_child(compiler->statement, TREE_WITH);
    char row[SQL_ROW_NAME_BYTES];
    kiln_status rc;

    compiler->query = sqlite3_str_new(NULL);
    SQL_TRY(sql_one_row_register(compiler->write->table));
    if (with != NULL)
        SQL_TRY(expression_append(compiler, with,
                                  !sql_node_names_source(with, sql_token_at("excluded"))));
    sqlite3_str_appendall(compiler->query, " ");
    if (part->kind == TREE_SET) {
        SQL_EACH_CHILD (assignment, part)
            SQL_TRY(assignment_add(compiler, assignment));
    } else { /* as in a WHERE, an AND in a WHEN ends at its first false term */
        sqlite3_str_appendall(compiler->query, "SELECT CASE WHEN ");
        SQL_TRY(operand_append(compiler, part->first));
        sqlite3_str_appendall(compiler->query, " THEN 1 END");
    }
    sqlite3_str_appendf(compiler->query, " FROM %s AS %.*s",
                        sql_row_name(compiler->write->table, row), (int)compiler->row_name.size,
                        compiler->row_name.text);
    rc = sql_shared_with_keep(compiler->write, with, part, compiler->query);
out:
    return sql_text_finish(compiler->write->sql, compiler->query, rc, text_out);
}

kiln_status
sql_assignment_compile(struct sql_write *write, const struct sql_node *set,
                       struct sql_assignment *assignment)
{
    const bool is_upsert = set->parent->kind == TREE_UPSERT;
    const struct sql_node *statement = is_upsert ? set->parent->parent : set->parent;
    struct compiler compiler = {.write = write,
                                .statement = statement,
                                .row_name = sql_source_name(sql_node_child(statement, TREE_SOURCE)),
                                .assignment = assignment};
    uint32_t count = write->table->column_count;
    char *condition = NULL;
    kiln_status rc;

    assignment->given = sql_alloc(count * sizeof(bool));
    assignment->values = (sqlite3_value **)sql_alloc(count * sizeof(void *));
    if (assignment->given == NULL || assignment->values == NULL)
        return sql_no_memory(write->sql);
    if (has_excluded(&compiler) && sql_node_names_source(set->parent, sql_token_at("excluded")))
        return sql_fail(write->sql, KILN_INVALID,
                        "a table in DO UPDATE cannot be called excluded; give it another alias");
    SQL_TRY(query_write(&compiler, set, &assignment->text));
    if (is_upsert && set->next != NULL) {
        SQL_TRY(query_write(&compiler, set->next, &condition));
        SQL_TRY(sql_one_row_prepare(write->sql, condition, &assignment->condition));
    }
    if (is_upsert || write->again_always)
        rc = sql_one_row_prepare(write->sql, assignment->text, &assignment->statement);
out:
    sqlite3_free(condition);
    return rc;
}

void
sql_assignment_free(struct sql_assignment *assignment)
{
    sqlite3_finalize(assignment->statement);
    sqlite3_finalize(assignment->condition);
    for (uint32_t i = 0; i < assignment->target_count; i++)
        sqlite3_value_free(assignment->targets[i].kept);
    sqlite3_free(assignment->targets);
    sqlite3_free(assignment->text);
    sqlite3_free(assignment->given);
    sqlite3_free((void *)assignment->values);
}

/* ---- running --------------------------------------------------------------------------------- */

void
sql_assignment_end(struct sql_assignment *assignment)
{
    if (!assignment->running)
        return;
    sqlite3_reset(assignment->statement);
    sqlite3_reset(assignment->condition);
    assignment->running = false;
}

static kiln_status
assignment_begin(const struct sql_write *write, struct sql_assignment *assignment)
{
    kiln_status rc = KILN_OK;

    if (assignment->statement == NULL)
        SQL_TRY(sql_one_row_prepare(write->sql, assignment->text, &assignment->statement));
    SQL_TRY(sql_write_bind(write, assignment->statement));
    SQL_TRY(sql_write_bind(write, assignment->condition));
    assignment->running = true;
out:
    return rc;
}

kiln_status
sql_assignment_evaluate(struct sql_assignment *assignment, const struct sql_row *proposed,
                        struct sql_row *row, sqlite3_value **rowid_out)
{
    struct sql_writing *writing = row->sql->writing;

    *rowid_out = NULL;
    row->given = assignment->given;
    /* A scalar forgets that a value of `excluded` is JSON, which a function could notice. */
    if (assignment->terms.count > 0 &&
        (row->write->returning == NULL || row->write->returned != NULL) &&
        sql_terms_evaluate(row->write, &assignment->terms, row->old, proposed->record)) {
        row->items = assignment->terms.items;
        return KILN_OK;
    }
    kiln_status rc = assignment->running ? KILN_OK : assignment_begin(row->write, assignment);
    writing->assignment = assignment;
    writing->proposed = proposed;
    SQL_TRY(rc);
    if (assignment->condition != NULL) {
        SQL_TRY(sql_one_row_step(row->sql, assignment->condition, row->old, row->old_id, NULL));
        row->skipped = sqlite3_column_int(assignment->condition, 0) == 0;
        if (row->skipped)
            goto out;
    }
    SQL_TRY(sql_one_row_step(row->sql, assignment->statement, row->old, row->old_id, NULL));
    SQL_TRY(SQL_CHECK(row->sql,
                      sqlite3_data_count(assignment->statement) > 0 && writing->shown == NULL));
    for (uint32_t i = 0; i < assignment->target_count; i++) {
        const struct sql_target *target = &assignment->targets[i];
        sqlite3_value *value = sqlite3_column_value(assignment->statement, (int)target->result);
        if (target->is_kept && sqlite3_value_type(value) != SQLITE_NULL)
            value = target->kept;
        *(target->column >= 0 ? &assignment->values[target->column] : rowid_out) = value;
    }
    row->values = assignment->values;
out:
    writing->assignment = NULL;
    writing->proposed = NULL;
    return rc;
}

static void
excluded_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    const struct sql_row *row = sql->writing != NULL ? sql->writing->proposed : NULL;
    uint32_t column = (uint32_t)sqlite3_value_int(argv[0]);
    struct sql_arena arena = {0};
    kiln_datum value;

    (void)argc;
    if (row != NULL && row->id != 0 && column == (uint32_t)EXCLUDED_ROWID)
        sqlite3_result_int64(context, (int64_t)row->id);
    if (row == NULL || row->record == NULL || column >= row->table->column_count)
        return;
    kiln_status rc =
        sql_record_result(row->table, row->record, (int)column, &arena, context, &value);
    if (sql_row_subtype(row, (int)column) == SQL_JSON_SUBTYPE)
        sqlite3_result_subtype(context, SQL_JSON_SUBTYPE);
    sql_arena_free(&arena);
    sql_function_end(context, sql, rc);
}

static void
keep_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    struct sql_assignment *assignment = sql->writing != NULL ? sql->writing->assignment : NULL;
    uint64_t first = argc > 0 ? (uint32_t)sqlite3_value_int(argv[0]) : UINT32_MAX;

    if (assignment == NULL || first + (uint64_t)argc > assignment->target_count + 1)
        return;
    sqlite3_result_int(context, 1);
    for (int i = 1; i < argc; i++) {
        struct sql_target *target = &assignment->targets[first + (uint64_t)i - 1];
        sqlite3_value_free(target->kept);
        if ((target->kept = sqlite3_value_dup(argv[i])) == NULL)
            sqlite3_result_error_nomem(context);
    }
}

kiln_status
sql_assignments_register(kiln_sql *sql)
{
    kiln_status rc =
        sql_function_register(sql, "kiln$excluded", 2, SQL_SETS_SUBTYPE, excluded_function);

    return rc == KILN_OK ? sql_function_register(sql, "kiln$keep", -1, 0, keep_function) : rc;
}
