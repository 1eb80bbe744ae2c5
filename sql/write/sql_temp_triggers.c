/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_temp_triggers.c -- rows that a temporary trigger writes to one of kiln's tables.
 *
 * SQLite compiles and runs such a trigger itself, so its rows reach xUpdate without a sql_write.
 * Only the triggers' texts show which columns they name.  If those disagree, the row is refused.
 */
#include "sql/sql_write_internal.h"
#include "sql/write/sql_copies.h"

/* ---- the columns that it names --------------------------------------------------------------- */

/* SQLite passes null for a column that an INSERT omits, so only the statement's text shows the
 * difference. */
bool
sql_row_names(const struct sql_row *row, int column)
{
    if (row->given != NULL)
        return row->given[column];
    return row->old_id != 0 && !sqlite3_value_nochange(row->values[column]);
}

/* Counts the statements that may have written a row, by their answers to a question. */
struct census {
    const struct sql_row *row;
    int column;
    void (*count)(struct census *census, const struct sql_node *step);
    uint32_t yes, no;
    struct sql_copy copy; /* of those that count as `no` in keeping_count */
    kiln_status status;
};

void
sql_temp_triggers_forget(kiln_sql *sql)
{
    struct sql_writing *writing = sql->writing;

    if (writing == NULL || !writing->has_temp_triggers)
        return;
    sql_routines_free(writing->temp_triggers);
    writing->temp_triggers = NULL;
    writing->has_temp_triggers = false;
}

static kiln_status
triggers_load(kiln_sql *sql)
{
    struct sql_writing *writing = sql->writing;
    sqlite3_stmt *triggers = NULL;
    kiln_status rc = KILN_OK;
    int code =
        sqlite3_prepare_v2(sql->sqlite, "SELECT sql FROM sqlite_temp_master WHERE type = 'trigger'",
                           -1, &triggers, NULL);

    writing->has_temp_triggers = true;
    while (triggers != NULL && (code = sqlite3_step(triggers)) == SQLITE_ROW) {
        struct sql_routine *trigger;

        SQL_TRY(
            sql_routine_new(sql, NULL, (const char *)sqlite3_column_text(triggers, 0), &trigger));
        trigger->next = writing->temp_triggers;
        writing->temp_triggers = trigger;
    }
    rc = sql_sqlite(sql, sql->sqlite, code);
out:
    sqlite3_finalize(triggers);
    if (rc != KILN_OK)
        sql_temp_triggers_forget(sql);
    return rc;
}

/* Counts the statements of the temporary triggers that write to the row's table. */
static kiln_status
triggers_count(struct census *census)
{
    kiln_sql *sql = census->row->sql;
    kiln_status rc = KILN_OK;

    if (sql->copies.copier == SQL_COPIER_CREATE_TABLE) /* the row is one of CREATE TABLE AS */
        return rc;
    if (!sql->writing->has_temp_triggers)
        SQL_TRY(triggers_load(sql));
    for (const struct sql_routine *at = sql->writing->temp_triggers; at != NULL; at = at->next)
        for (const struct sql_node *step = at->steps; step != NULL; step = step->next)
            if (sql_node_writes(step) &&
                sql_token_names(sql_node_child(step, TREE_SOURCE)->name, census->row->table->name))
                census->count(census, step);
out:
    return rc;
}

/* Does an INSERT name the column? */
static void
naming_count(struct census *census, const struct sql_node *step)
{
    if (sql_node_verb(step) != SQL_INSERT)
        return;
    if (sql_write_names(step, census->row->table, census->column))
        census->yes++;
    else
        census->no++;
}

/* SQLite does not say which trigger is running, so all of them must agree. */
kiln_status
sql_row_omits(const struct sql_row *row, int column, bool *omits_out)
{
    struct census census = {.row = row, .column = column, .count = naming_count};

    if (row->given != NULL) {
        *omits_out = !row->given[column];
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

/* ---- the type of a value --------------------------------------------------------------------- */

/* Has the statement NEW.name or OLD.name? */
static bool
names_trigger_row(const struct sql_node *step, const char *name)
{
    SQL_EACH_NODE (at, step, TREE_BIT(TREE_COLUMN))
        if (sql_token_names_row(at->qualifier) && sql_token_names(at->name, name))
            return true;
    return false;
}

/* Does the statement pass on the column's stored value?  UPDATE ... FROM does for all that it omits. */
static void
keeping_count(struct census *census, const struct sql_node *step)
{
    const struct sql_row *row = census->row;
    struct sql_copy copy;

    if (sql_node_verb(step) != row->verb || census->status != KILN_OK)
        return;
    if (!sql_write_names(step, row->table, census->column)) {
        census->yes += sql_node_child(step, TREE_FROM) != NULL;
        return;
    }
    census->status = sql_copy_of_text(row->table, census->column, step->span, &copy);
    const bool is_unknown = copy.is_copy && !copy.is_widened;
    const bool keeps =
        copy.is_own || copy.is_typed ||
        (is_unknown && names_trigger_row(step, row->table->columns[census->column].name));

    census->yes += keeps;
    census->no += !keeps;
    census->copy.is_widened |= copy.is_widened;
    census->copy.others |= copy.others;
}

kiln_status
sql_copy_of_triggers(const struct sql_row *row, int column, struct sql_copy *copy_out)
{
    struct census census = {.row = row, .column = column, .count = keeping_count};
    const kiln_status rc = triggers_count(&census);

    *copy_out = census.copy;
    copy_out->is_own = census.no == 0;
    copy_out->is_mixed = census.yes > 0 && census.no > 0;
    return rc != KILN_OK ? rc : census.status;
}

/* ---- an aggregate over no rows --------------------------------------------------------------- */

/* Is it an UPDATE that can give this row for no match?  Its other columns are null then. */
static void
empty_group_count(struct census *census, const struct sql_node *step)
{
    const struct sql_row *row = census->row;

    census->no += sql_node_verb(step) == SQL_INSERT;
    if (sql_node_verb(step) != SQL_UPDATE)
        return;
    for (int i = 0; i < (int)row->table->column_count; i++)
        if (sqlite3_value_type(row->values[i]) != SQLITE_NULL &&
            !sql_write_names(step, row->table, i))
            return;
    census->yes += sql_node_child(step, TREE_FROM) != NULL &&
                   sql_node_has(sql_node_child(step, TREE_SET), TREE_CALL);
}

kiln_status
sql_row_is_empty_group(const struct sql_row *row, bool *is_empty_out)
{
    struct census census = {.row = row, .count = empty_group_count};
    kiln_status rc = triggers_count(&census);

    *is_empty_out = census.yes > 0;
    if (rc == KILN_OK && census.yes > 0 && census.no > 0)
        rc = sql_fail(row->sql, KILN_INVALID,
                      "cannot tell an INSERT into %s from an UPDATE with FROM that has no match, "
                      "because SQLite's own triggers have both; use a subquery in the SET instead",
                      row->table->name);
    return rc;
}
