/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_clear.c -- a DELETE without a condition, which need not visit the rows.
 *
 * Such a statement gets the condition `WHERE kiln$clear()`.  The function counts as deterministic,
 * so SQLite calls it once, after xBegin and before the scan.  If nothing needs the rows, it empties
 * the container and returns 0, so that there is no scan.  Otherwise it returns 1.
 */
#include "sql/sql_write_internal.h"

/* Does a trigger, a foreign key or a partition need each row?  An empty child table does not. */
static kiln_status
rows_are_needed(struct sql_table *table, bool *needed_out)
{
    kiln_sql *sql = table->sql;
    const struct sql_rules *rules = table->rules;
    kiln_status rc = KILN_OK;

    *needed_out = sql->remote != NULL || table->refusal != NULL || table->declaration == NULL;
    for (const struct sql_routine *at = rules->triggers; at != NULL; at = at->next)
        *needed_out |= at->verb == SQL_DELETE;
    if (*needed_out || !sql_enforces_references(sql))
        return KILN_OK;
    SQL_TRY(sql_children_load(table));
    for (uint32_t i = 0; i < rules->child_count && !*needed_out; i++) {
        uint64_t count;
        SQL_KILN(sql, kiln_container_count(sql->txn, rules->children[i]->child->container, &count));
        *needed_out = count > 0 || rules->children[i]->mismatched;
    }
out:
    return rc;
}

static void
clear_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_sql *sql = sqlite3_user_data(context);
    struct sql_write *write = sql_is_writing(sql) ? sql->writing->running : NULL;
    bool needed = true;
    uint64_t count = 0;
    kiln_status rc = KILN_OK;

    (void)argc;
    (void)argv;
    if (write == NULL || !write->clears)
        goto out;
    if (sql->cursor_count == 0) /* as the scan would; xBegin comes only once in a transaction */
        SQL_TRY(sql_sync(sql, NULL));
    sql->recompiles = write->generation != sql->generation;
    if (sql->recompiles)
        SQL_TRY(sql_fail(sql, KILN_STATE, "the schema has changed"));
    SQL_TRY(rows_are_needed(write->table, &needed));
    if (needed)
        goto out;
    SQL_TRY(sql_before_write(sql));
    const bool was_exempt = kiln_txn_exempt(sql->txn, true);
    rc = kiln_container_clear(sql->txn, write->table->container, &count);
    (void)kiln_txn_exempt(sql->txn, was_exempt);
    needed = rc == KILN_UNSUPPORTED || rc == KILN_READONLY;
    SQL_KILN(sql, needed ? KILN_OK : rc);
    write->table->key_epoch = 0;
    sql_rows_count(write->table, write, count);
out:
    sqlite3_result_int(context, needed);
    sql_function_end(context, sql, rc);
}

kiln_status
sql_clear_register(kiln_sql *sql)
{
    return sql_function_register(sql, SQL_CLEAR_FUNCTION, 0,
                                 SQLITE_DETERMINISTIC | SQLITE_DIRECTONLY, clear_function);
}
