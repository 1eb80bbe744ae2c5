/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_reuse.c -- see sql_reuse.h. */
#include "sql/sql_reuse.h"

#include "sql/sql_schema_internal.h"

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
