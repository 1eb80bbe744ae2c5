/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_index_build.c -- the steps of CREATE INDEX in the background; see sql_indexes.h. */
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_indexes.h"
#include "sql/sql_write_internal.h"

static int
is_stopped(void *sql, uint64_t done, uint64_t total)
{
    return sql_poll(sql, done, total) != KILN_OK;
}

struct filling {
    kiln_sql *sql;
    struct sql_index_build *build;
    struct sql_id_slice slice;
    bool is_gone; /* the index was dropped */
};

static kiln_status
slice_fill(void *context)
{
    struct filling *filling = context;
    kiln_sql *sql = filling->sql;
    kiln_index_info index;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    SQL_TRY(sql_index_find(sql, filling->build->provisional.name, &index));
    filling->is_gone = index.index == 0;
    if (filling->is_gone)
        goto out;
    struct sql_table *table = sql_table_of_container(sql, index.container);

    SQL_TRY(SQL_CHECK(sql, table != NULL));
    SQL_TRY(sql_table_load(table));
    rc = sql_keys_rewrite(table, false, &filling->slice);
out:
    return rc;
}

/* Compute the keys of the rows that are older than the index.  Writers compute those of others. */
static kiln_status
keys_fill(kiln_sql *sql, struct sql_index_build *build)
{
    enum { SLICE_RECORDS = 1024 }; /* they hold the writer lock for a few milliseconds */
    struct filling filling = {sql, build, .slice.count_max = SLICE_RECORDS};
    kiln_status rc = KILN_OK;

    while (rc == KILN_OK && !filling.slice.is_last && !filling.is_gone) {
        rc = sql_atomically(sql, slice_fill, &filling);
        sql_idle(sql);
    }
    build->is_filled = rc == KILN_OK && !filling.is_gone;
    if (rc == KILN_EXISTS)
        return sql_violation(sql, SQLITE_CONSTRAINT_UNIQUE, 0,
                             "UNIQUE constraint failed: index '%s'", build->name);
    return rc;
}

/* The second run reports a failed build, and builds an index that has been dropped meanwhile. */
static kiln_status
provisional_complete(kiln_sql *sql, struct sql_index_build *build)
{
    const kiln_status rc = kiln_index_wait(sql->db, build->index, UINT32_MAX, is_stopped, sql);

    switch (rc) {
    case KILN_OK: return build->computes ? keys_fill(sql, build) : KILN_OK;
    case KILN_EXISTS:
    case KILN_CONSTRAINT:
    case KILN_TOOBIG:
    case KILN_NOTFOUND: return KILN_OK;
    default: return sql->status != KILN_OK ? sql->status : sql_kiln(sql, rc);
    }
}

static bool
may_build_apart(kiln_sql *sql, const char *name)
{
    if (!sqlite3_get_autocommit(sql->sqlite) || sql_is_external(sql) || sql->cursor_count > 0)
        return false;
    if (sql_refresh(sql) != KILN_OK) {
        sql->status = KILN_OK; /* the statement meets it again */
        return false;
    }
    const struct sql_table *table = sql_table_find(sql, name);

    return table != NULL && kiln_index_wants_background(sql->txn, table->container);
}

kiln_status
sql_index_build_run(kiln_sql *sql, const char *table, struct sql_index_build *build,
                    kiln_status (*run)(void *context), void *context)
{
    kiln_status (*const commit)(void *context, kiln_txn *txn) = sql->commit;
    const bool is_apart = may_build_apart(sql, table);
    kiln_status rc;

    sql_idle(sql);
    if (!is_apart)
        return sql_atomically(sql, run, context);
    kiln_provisional_hold(&build->provisional);
    build->begins = true;
    sql->commit = NULL; /* a request id belongs to the last commit */
    rc = sql_atomically(sql, run, context);
    build->begins = false;
    sql_idle(sql);
    if (rc == KILN_OK && build->index != 0)
        rc = provisional_complete(sql, build);
    sql->commit = commit;
    if (rc == KILN_OK)
        rc = sql_atomically(sql, run, context);
    kiln_provisional_release(sql->db, &build->provisional);
    return rc;
}
