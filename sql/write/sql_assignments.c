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
#include "sql/sql_write_internal.h"

/* ---- compiling ------------------------------------------------------------------------------- */

struct compiler {
    struct sql_write *write;
    const char *text; /* of the whole statement */
    const struct sql_head *head;
    struct sql_assignment *assignment;
    sqlite3_str *query;
    uint32_t result_count;
};

static struct sql_token
row_name(const struct sql_head *head)
{
    return head->alias.size > 0 ? head->alias : head->table;
}

enum { NOT_EXCLUDED = -2, EXCLUDED_ROWID = -1 };

static int
excluded_column(const struct compiler *compiler, struct sql_token at)
{
    struct sql_token dot = sql_token_after(at);
    char name[SQL_NAME_BYTES];

    if (compiler->write->verb != SQL_INSERT || dot.text[0] != '.' ||
        !sql_token_names(at, "excluded") || sql_token_names(row_name(compiler->head), "excluded") ||
        !sql_token_name(sql_token_after(dot), name))
        return NOT_EXCLUDED;
    int column = sql_column_find(compiler->write->table, name);
    if (column < 0 && !sql_table_has_rowid_named(compiler->write->table, sql_token_after(dot)))
        return NOT_EXCLUDED;
    return column;
}

/* The column kiln$row makes a subquery with excluded.x depend on the row. */
static void
expression_append(const struct compiler *compiler, struct sql_span span)
{
    sqlite3_str_appendall(compiler->query, "(");
    for (struct sql_token at = sql_token_at(span.text); at.text < span.end;
         at = sql_token_after(at)) {
        int column = excluded_column(compiler, at);
        if (column == NOT_EXCLUDED)
            continue;
        const struct sql_table *table = compiler->write->table;
        sqlite3_str_appendf(compiler->query, "%.*s ", (int)(at.text - span.text), span.text);
        bool noted =
            column >= 0 && sql_column_note(table, &table->columns[column], compiler->query);
        sqlite3_str_appendf(compiler->query, "kiln$excluded(%d, " SQL_ROW_COLUMN ")%s", column,
                            noted ? ")" : "");
        at = sql_token_after(sql_token_after(at));
        span.text = at.text + at.size;
    }
    sql_span_append(compiler->query, span);
    sqlite3_str_appendall(compiler->query, ")");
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
single_add(struct compiler *compiler, struct sql_token name, struct sql_span value)
{
    kiln_status rc = target_add(compiler, name, false);

    result_begin(compiler);
    compiler->result_count++;
    expression_append(compiler, value);
    return rc;
}

/* One evaluation of the subquery must give all its columns, so a function keeps them. */
static kiln_status
subquery_add(struct compiler *compiler, struct sql_token names, struct sql_span query)
{
    uint32_t first = compiler->assignment->target_count, count = 0;
    struct sql_span name;
    kiln_status rc = KILN_OK;

    result_begin(compiler);
    sqlite3_str_appendall(compiler->query, "(WITH kiln$values");
    for (; sql_list_next(&names, &name); count++) {
        SQL_TRY(target_add(compiler, sql_token_at(name.text), true));
        sqlite3_str_appendf(compiler->query, "%sc%u", count > 0 ? ", " : "(", count);
    }
    compiler->result_count++;
    sqlite3_str_appendall(compiler->query, ") AS ");
    expression_append(compiler, query);
    sqlite3_str_appendf(compiler->query, " SELECT kiln$keep(%u", first);
    for (uint32_t i = 0; i < count; i++)
        sqlite3_str_appendf(compiler->query, ", c%u", i);
    sqlite3_str_appendall(compiler->query, ") FROM kiln$values)");
out:
    return rc;
}

static kiln_status
row_value_add(struct compiler *compiler, struct sql_token names, struct sql_span value)
{
    struct sql_token values = sql_token_at(value.text), first = sql_token_after(values);
    struct sql_token second = sql_token_after(sql_token_after(names));
    struct sql_span name, item;
    kiln_status rc = KILN_OK;

    if (second.text[0] == ')')
        return single_add(compiler, sql_token_after(names), value);
    bool enclosed = values.text[0] == '(' && sql_token_skip(values).text >= value.end;
    if (enclosed && (sql_token_is(first, "SELECT") || sql_token_is(first, "WITH") ||
                     sql_token_is(first, "VALUES"))) {
        while (sql_list_next(&values, &item))
            continue;
        return subquery_add(compiler, names, (struct sql_span){first.text, values.text});
    }
    while (rc == KILN_OK && enclosed && names.text[0] != ')' && values.text[0] != ')' &&
           sql_list_next(&names, &name) && sql_list_next(&values, &item))
        rc = single_add(compiler, sql_token_at(name.text), item);
    if (rc == KILN_OK && (names.text[0] != ')' || values.text[0] != ')'))
        rc = sql_fail(compiler->write->sql, KILN_INVALID,
                      "the numbers of assigned columns and values differ");
    return rc;
}

/* `set` is from SET to the end of its list. */
static kiln_status
results_add(struct compiler *compiler, struct sql_span set)
{
    kiln_status rc = KILN_OK;

    for (struct sql_token at = sql_token_at(set.text); at.text < set.end && rc == KILN_OK;) {
        struct sql_token name = sql_token_after(at), sign = sql_token_skip(name);
        if (sign.text[0] != '=')
            return sql_syntax_fail(compiler->write->sql, sign);
        struct sql_span value = {sign.text + strspn(sign.text, "="), NULL};
        for (at = sql_token_at(value.text); at.text < set.end && at.text[0] != ',';)
            at = sql_token_skip(at);
        value.end = at.text;
        rc = name.text[0] == '(' ? row_value_add(compiler, name, value)
                                 : single_add(compiler, name, value);
    }
    return rc;
}

static kiln_status
query_write(struct compiler *compiler, struct sql_span part, bool is_set, char **text_out)
{
    struct sql_token name = row_name(compiler->head);
    char row[SQL_ROW_NAME_BYTES];
    kiln_status rc;

    compiler->query = sqlite3_str_new(NULL);
    SQL_TRY(sql_part_begin(compiler->write, compiler->text, compiler->head, compiler->query));
    sqlite3_str_appendall(compiler->query, is_set ? "" : "SELECT NOT NOT ");
    if (is_set)
        SQL_TRY(results_add(compiler, part));
    else
        expression_append(compiler, part);
    sqlite3_str_appendf(compiler->query, " FROM %s AS %.*s",
                        sql_row_name(compiler->write->table, row), (int)name.size, name.text);
out:
    return sql_text_finish(compiler->write->sql, compiler->query, rc, text_out);
}

static kiln_status
excluded_check(kiln_sql *sql, const char *text)
{
    struct sql_tree *tree;
    kiln_status rc;

    SQL_TRY(sql_tree_take(sql, text, &tree));
    SQL_EACH_NODE (upsert, tree->root, TREE_BIT(TREE_UPSERT))
        if (sql_node_names_source(upsert, sql_token_at("excluded")))
            SQL_TRY(
                sql_fail(sql, KILN_INVALID,
                         "a table in DO UPDATE cannot be called excluded; give it another alias"));
out:
    sql_tree_release(tree);
    return rc;
}

kiln_status
sql_assignment_compile(struct sql_write *write, const char *text, const struct sql_head *head,
                       struct sql_span set, struct sql_span where,
                       struct sql_assignment *assignment)
{
    struct compiler compiler = {write, text, head, assignment, NULL, 0};
    uint32_t count = write->table->column_count;
    char *condition = NULL;
    kiln_status rc;

    assignment->given = sql_alloc(count * sizeof(bool));
    assignment->values = (sqlite3_value **)sql_alloc(count * sizeof(void *));
    if (assignment->given == NULL || assignment->values == NULL)
        return sql_no_memory(write->sql);
    if (write->verb == SQL_INSERT && !sql_token_names(row_name(head), "excluded"))
        SQL_TRY(excluded_check(write->sql, text));
    SQL_TRY(query_write(&compiler, set, true, &assignment->text));
    if (where.text != NULL) {
        SQL_TRY(query_write(&compiler, where, false, &condition));
        SQL_TRY(sql_one_row_prepare(write->sql, condition, &assignment->condition));
    }
    if (write->verb == SQL_INSERT || write->again_always)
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
