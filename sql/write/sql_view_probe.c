/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_view_probe.c -- finds the collation of a view's column, for its triggers. */
#include "sql/sql_write_internal.h"

/* SQLite reveals a collation only to a virtual table whose column is compared.  So a query with
 * this table is compiled, and never run. */
static int
probe_connect(sqlite3 *sqlite, void *sql, int argc, const char *const *argv,
              sqlite3_vtab **vtab_out, char **error_out)
{
    (void)sqlite, (void)argc, (void)argv, (void)error_out;
    return sql_vtab_new(sql, NULL, "CREATE TABLE x(other)", vtab_out);
}

static int
probe_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_writing *writing = ((struct sql_vtab *)vtab)->sql->writing;

    if (writing != NULL && info->nConstraint > 0)
        sqlite3_snprintf(sizeof(writing->probed), writing->probed, "%s",
                         sqlite3_vtab_collation(info, 0));
    return SQLITE_OK;
}

static int
probe_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    (void)vtab, (void)cursor_out;
    return SQLITE_ERROR;
}

kiln_status
sql_collation_probe_register(kiln_sql *sql)
{
    static const sqlite3_module module = {.xConnect = probe_connect,
                                          .xBestIndex = probe_best_index,
                                          .xDisconnect = sql_vtab_free,
                                          .xOpen = probe_open};

    return sql_module_register(sql, "kiln$probe", &module);
}

kiln_status
sql_view_collation(kiln_sql *sql, const char *view, struct sql_token column, char **collation_out)
{
    char *probed = sql->writing->probed;
    sqlite3_stmt *statement = NULL;
    char *text = sqlite3_mprintf("SELECT 1 FROM (SELECT v.%.*s AS own FROM %s.\"%w\" v LIMIT 1) "
                                 "CROSS JOIN kiln$probe WHERE own < other",
                                 (int)column.size, column.text, sql_views_schema(sql), view);
    kiln_status rc = text != NULL ? KILN_OK : sql_no_memory(sql);

    *collation_out = NULL;
    probed[0] = '\0';
    SQL_TRY(rc);
    SQL_TRY(
        sql_sqlite(sql, sql->sqlite, sqlite3_prepare_v2(sql->sqlite, text, -1, &statement, NULL)));
    if (probed[0] == '\0')
        rc = sql_fail(sql, KILN_INVALID, "cannot find the collation of %s.%.*s", view,
                      (int)column.size, column.text);
    else if (sqlite3_stricmp(probed, "BINARY") != 0)
        rc = sql_copy(sql, probed, collation_out);
out:
    sqlite3_finalize(statement);
    sqlite3_free(text);
    return rc;
}
