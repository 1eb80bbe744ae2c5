/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_reuse.c -- see sql_reuse.h. */
#include "sql/sql_reuse.h"

#include "sql/sql_write_internal.h"

bool
sql_is_reusable(const kiln_sql *sql)
{
    for (size_t i = 0; i < sql->table_count; i++)
        if (sql->tables[i]->loaded && sql->tables[i]->inferred && !sql->tables[i]->is_listed)
            return false;
    return true;
}

bool
sql_is_idle(const kiln_sql *sql)
{
    return sql->txn == NULL && sqlite3_get_autocommit(sql->sqlite) && !sql->doomed;
}

void
sql_reuse(kiln_sql *sql, const kiln_sql_options *options)
{
    SQL_ASSERT(sql_is_idle(sql));
    SQL_ASSERT(((sql->options.flags ^ options->flags) & ~(uint32_t)KILN_SQL_READONLY) == 0);
    SQL_ASSERT(sql->options.memory_bytes_max == options->memory_bytes_max);
    sql->options = *options;
    sql->changes = sql->total_changes = 0;
    sqlite3_set_last_insert_rowid(sql->sqlite, 0);
}

kiln_status
sql_reuse_refresh(kiln_sql *sql)
{
    kiln_status rc = sql_refresh(sql);

    if (rc != KILN_OK)
        sql_idle(sql);
    return rc;
}

void
sql_commit_divert(kiln_sql *sql, kiln_status (*commit)(void *context, kiln_txn *txn), void *context)
{
    sql->commit = commit;
    sql->commit_context = context;
}

kiln_status
sql_txn_borrow(kiln_sql *sql, bool writes, kiln_txn **txn_out)
{
    kiln_status rc;

    *txn_out = NULL;
    if (!kiln_sql_in_transaction(sql) || sql->doomed)
        return sql_fail(sql, KILN_STATE, "no transaction is open");
    SQL_TRY(sql_join(sql));
    SQL_TRY(writes ? sql_writer_begin(sql) : sql_read(sql));
    sql_pin(sql, true);
    SQL_TRY(sql_read_note(sql, 0));
    if (writes)
        SQL_TRY(sql_before_write(sql));
    SQL_TRY(sql_sequence_save(sql));
    *txn_out = sql->txn;
out:
    return rc;
}

kiln_status
sql_txn_return(kiln_sql *sql, bool has_written, kiln_status status)
{
    if (!kiln_sql_in_transaction(sql)) { /* a statement of the caller has rolled it back */
        SQL_ASSERT(status != KILN_OK);
        return status;
    }
    SQL_ASSERT(sql->txn != NULL && sql_is_joined(sql));
    if (has_written) { /* the caller may have changed anything */
        sql->join_state = SQL_JOIN_DEFINED;
        sql->epoch++;
    }
    return has_written && status == KILN_OK ? status : sql_confirm(sql, status);
}
