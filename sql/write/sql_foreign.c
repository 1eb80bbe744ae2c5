/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_foreign.c -- what a write of a program's own connection does not tell xUpdate.
 *
 * SQLite has compiled such a *foreign* statement before kiln sees it.  Its text shows which columns
 * it names.  Where kiln cannot give the result of a native table, the statement is refused.
 */
#include "sql/sql_write_internal.h"

sqlite3_stmt *
sql_writer_next(sqlite3 *sqlite, sqlite3_stmt *at)
{
    do
        at = sqlite3_next_stmt(sqlite, at);
    while (at != NULL && (!sqlite3_stmt_busy(at) || sqlite3_stmt_readonly(at)));
    return at;
}

/* The running statement that writes to the row's table; NULL if a native trigger does. */
static sqlite3_stmt *
statement_find(const struct sql_row *row, struct sql_head *head_out)
{
    sqlite3_stmt *at = NULL;

    while ((at = sql_writer_next(row->sql->sqlite, at)) != NULL)
        if (sqlite3_data_count(at) == 0 && sqlite3_sql(at) != NULL &&
            sql_head_read(sqlite3_sql(at), head_out) &&
            sql_token_names(head_out->table, row->table->name))
            break;
    return at;
}

/* ---- the columns that it names --------------------------------------------------------------- */

/* SQLite passes null for a column that an INSERT omits, so only the statement's text shows the
 * difference. */
bool
sql_row_names(const struct sql_row *row, int column)
{
    struct sql_head head;

    if (row->given != NULL)
        return row->given[column];
    if (statement_find(row, &head) != NULL)
        return sql_head_names(&head, row->table, column);
    return row->old_id != 0 && !sqlite3_value_nochange(row->values[column]);
}

/* Counts the statements that may have written a row, by their answers to a question. */
struct census {
    const struct sql_row *row;
    int column;
    void (*count)(struct census *census, const struct sql_head *head);
    uint32_t yes, no;
};

static void
trigger_count(struct census *census, const char *trigger)
{
    struct sql_head head;

    for (struct sql_token at = sql_token_at(trigger); at.kind != SQL_END; at = sql_token_after(at))
        if ((at.text[0] == ';' || sql_token_is(at, "BEGIN")) &&
            sql_head_read(at.text + at.size, &head) &&
            sql_token_names(head.table, census->row->table->name))
            census->count(census, &head);
}

/* Counts the statements of the connection's native triggers that write to the row's table. */
static kiln_status
triggers_count(struct census *census)
{
    kiln_sql *sql = census->row->sql;
    sqlite3_stmt *triggers = NULL;
    int code = sqlite3_prepare_v2(sql->sqlite,
                                  "SELECT sql FROM main.sqlite_master WHERE type = 'trigger' UNION "
                                  "ALL SELECT sql FROM sqlite_temp_master WHERE type = 'trigger'",
                                  -1, &triggers, NULL);

    while (triggers != NULL && (code = sqlite3_step(triggers)) == SQLITE_ROW &&
           sqlite3_column_text(triggers, 0) != NULL)
        trigger_count(census, (const char *)sqlite3_column_text(triggers, 0));
    kiln_status rc = sql_sqlite(sql, sql->sqlite, code);
    sqlite3_finalize(triggers);
    return rc;
}

/* Does an INSERT name the column? */
static void
naming_count(struct census *census, const struct sql_head *head)
{
    if (head->verb != SQL_INSERT)
        return;
    if (sql_head_names(head, census->row->table, census->column))
        census->yes++;
    else
        census->no++;
}

/* SQLite does not say which native trigger is running, so all of them must agree. */
kiln_status
sql_row_omits(const struct sql_row *row, int column, bool *omits_out)
{
    struct census census = {.row = row, .column = column, .count = naming_count};
    struct sql_head head;

    if (row->given != NULL || statement_find(row, &head) != NULL) {
        *omits_out =
            row->given != NULL ? !row->given[column] : !sql_head_names(&head, row->table, column);
        return KILN_OK;
    }
    kiln_status rc = triggers_count(&census);
    *omits_out = census.yes == 0;
    if (rc == KILN_OK && census.yes > 0 && census.no > 0)
        rc = sql_fail(row->sql, KILN_INVALID,
                      "cannot tell NULL from the DEFAULT of %s.%s, because only some of SQLite's "
                      "own triggers name that column; name it in all of them",
                      row->table->name, row->table->columns[column].name);
    return rc;
}

/* ---- an aggregate over no rows --------------------------------------------------------------- */

static bool
sets_from_call(const struct sql_head *head)
{
    struct sql_tree *tree = NULL;
    const struct sql_span text = {head->start, sql_statement_end(head->start)};
    bool may = true;

    if (sql_tree_parse(text, &tree) == KILN_OK && tree->is_whole) {
        const struct sql_node *update = tree->root->first;

        may = sql_node_child(update, TREE_FROM) != NULL &&
              sql_node_has(sql_node_child(update, TREE_SET), TREE_CALL);
    }
    sql_tree_release(tree);
    return may;
}

/* Is it an UPDATE that can give this row for no match?  Its other columns are null then. */
static void
empty_group_count(struct census *census, const struct sql_head *head)
{
    const struct sql_row *row = census->row;

    census->no += head->verb == SQL_INSERT;
    if (head->verb != SQL_UPDATE)
        return;
    for (int i = 0; i < (int)row->table->column_count; i++)
        if (sqlite3_value_type(row->values[i]) != SQLITE_NULL &&
            !sql_head_names(head, row->table, i))
            return;
    census->yes += sets_from_call(head);
}

kiln_status
sql_foreign_is_empty_group(const struct sql_row *row, bool *is_empty_out)
{
    struct census census = {.row = row, .count = empty_group_count};
    struct sql_foreign *foreign = &row->sql->foreign;
    struct sql_head head;

    *is_empty_out = false;
    if (foreign->target == row->table)
        return KILN_OK;
    if (statement_find(row, &head) != NULL) {
        *is_empty_out = head.verb == SQL_UPDATE;
        if (foreign->is_open && head.verb == SQL_INSERT) /* a long WITH is read only once */
            foreign->target = row->table;
        return KILN_OK;
    }
    kiln_status rc = triggers_count(&census);
    *is_empty_out = census.yes > 0;
    if (rc == KILN_OK && census.yes > 0 && census.no > 0)
        rc = sql_fail(row->sql, KILN_INVALID,
                      "cannot tell an INSERT into %s from an UPDATE with FROM that has no match, "
                      "because SQLite's own triggers have both; use a subquery in the SET instead",
                      row->table->name);
    return rc;
}

/* ---- refusals -------------------------------------------------------------------------------- */

/* On a virtual table, SQLite's own RETURNING gives the values as the statement has them. */
kiln_status
sql_foreign_returning_check(const struct sql_row *row, const char *name)
{
    struct sql_head head;
    sqlite3_stmt *statement =
        row->is_foreign && row->verb == SQL_INSERT && row->sql->foreign.returns
            ? statement_find(row, &head)
            : NULL;

    if (statement == NULL || sqlite3_column_count(statement) == 0)
        return KILN_OK;
    const char *list = sql_keyword_find(head.rest, "RETURNING").text;
    bool names_rowid = sql_mentions(list, "rowid") || sql_mentions(list, "_rowid_") ||
                       sql_mentions(list, "oid") || sql_mentions(list, "last_insert_rowid");
    int column = name != NULL ? sql_column_find(row->table, name) : -1;
    bool is_rowid = column < 0 || column == row->table->key_column;
    if (name != NULL && !(is_rowid && names_rowid) &&
        (column < 0 || (!sql_has_keyword(list, "*") && !sql_mentions(list, name))))
        return KILN_OK;
    return sql_fail(row->sql, KILN_INVALID,
                    "in the extension, RETURNING cannot report generated values, converted ones or "
                    "skipped rows; use last_insert_rowid(), or libkiln-sql");
}

static bool
reads_column(const struct sql_row *row, const char *query)
{
    for (uint32_t i = 0; i < row->table->column_count; i++)
        if (row->given[i] && sql_mentions(query, row->table->columns[i].name))
            return true;
    return row->rules->computed_count > 0 || sql_has_keyword(query, "*");
}

/* For a native table with triggers, SQLite reads all rows of an INSERT ... SELECT first.  Here it
 * does so only if the query reads the table that the INSERT writes to. */
void
sql_foreign_source_note(const struct sql_row *row)
{
    struct sql_foreign *foreign = &row->sql->foreign;
    const char *text = foreign->insert;
    struct sql_head head;

    if (foreign->changed_source != NULL || !sql_head_read(text, &head) ||
        sql_token_names(head.table, row->table->name))
        return;
    struct sql_span all = {text, strchr(text, 0)};
    if (sql_may_read(row->table, all) &&
        (row->verb != SQL_UPDATE || row->given == NULL || reads_column(row, text)))
        foreign->changed_source = row->table;
}

kiln_status
sql_foreign_source_check(struct sql_row *row)
{
    struct sql_foreign *foreign = &row->sql->foreign;
    struct sql_head head;

    if (foreign->changed_source != NULL)
        return sql_fail(row->sql, KILN_INVALID,
                        "in the extension, an INSERT cannot read %s while a trigger changes it; "
                        "read it in WITH ... AS MATERIALIZED, or use libkiln-sql",
                        foreign->changed_source->name);
    if (!foreign->is_open || foreign->row_count > 0 || row->sql->cursor_count == 0 ||
        row->verb != SQL_INSERT || !row->rules->has_insert_trigger)
        return KILN_OK;
    sqlite3_stmt *statement = statement_find(row, &head);
    if (statement == NULL || sql_has_keyword(sqlite3_sql(statement), "MATERIALIZED"))
        return KILN_OK;
    struct sql_tree *tree = sql_tree_try(row->sql, sqlite3_sql(statement));
    const struct sql_node *query =
        tree != NULL ? sql_node_child(sql_node_child(tree->root, TREE_INSERT), TREE_QUERY) : NULL;

    if (query == NULL || !sql_node_names_source(query, head.table))
        foreign->insert = sqlite3_sql(statement);
    sql_tree_release(tree);
    return KILN_OK;
}

bool
sql_foreign_copies_rows(const struct sql_row *row)
{
    struct sql_head head;

    return row->rules->has_insert_trigger && statement_find(row, &head) != NULL &&
           !sql_head_is_single(&head);
}

/* Is all of the expression at `at` a call of a function that returns JSON? */
static bool
is_json_call(struct sql_token at)
{
    static const char *const functions[] = {
        "json",       "json_array",  "json_insert", "json_object",  "json_patch",
        "json_quote", "json_remove", "json_set",    "json_replace", NULL};
    struct sql_token open = sql_token_after(at), after = sql_token_skip(open);

    return sql_token_among(at, functions) && open.text[0] == '(' &&
           (after.kind != SQL_OTHER || strchr(",;", after.text[0]) != NULL);
}

/* An UPDATE of several rows passes its values through a temporary table, which drops subtypes. */
bool
sql_foreign_assigns_json(const struct sql_row *row, int column)
{
    struct sql_head head;
    bool is_json = false;

    if (!row->rules->has_json || statement_find(row, &head) == NULL)
        return false;
    struct sql_token at = sql_keyword_find(head.rest, "SET");
    for (; at.kind != SQL_END && !sql_token_is(at, "WHERE"); at = sql_token_skip(at)) {
        struct sql_token name = sql_token_after(at), sign = sql_token_after(name);
        if ((at.text[0] == ',' || sql_token_is(at, "SET")) && sign.text[0] == '=' &&
            sql_token_names(name, row->table->columns[column].name))
            is_json = is_json_call(sql_token_after(sign));
    }
    return is_json;
}
