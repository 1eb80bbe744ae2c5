/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_reindex.c -- ANALYZE and REINDEX, whose names SQLite cannot find among kiln's.
 *
 * kiln plans without statistics, so ANALYZE only checks its name, except with sqlite_defaults
 * (sql_statistics.h).
 *
 * An index can differ from its rows only if its key calls a function of the program that has
 * changed.  So REINDEX computes the keys of expression indexes again.  It also gives an index the
 * rows that CREATE INDEX would give it now (sql_partial_read).  One from an import or an earlier
 * release has others.  And it marks a table that has no foreign value (sql/read/sql_foreign.h).
 */
#include "sql/read/sql_foreign.h"
#include "sql/rewrite/sql_partial.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_statistics.h"
#include "sql/sql_write_internal.h"

struct request {
    kiln_sql *sql;
    const char *name;         /* for ANALYZE; NULL: all */
    kiln_container container; /* 0: all, or none for a name */
    bool writes;              /* false: only set has_work */
    bool has_work;
};

static bool
has_computed_key(const struct sql_table *table)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].hidden && table->columns[i].expression != NULL)
            return true;
    return false;
}

static kiln_status
index_restrict(void *context, const kiln_index_info *index)
{
    struct request *request = context;
    kiln_sql *sql = request->sql;
    const struct sql_table *table = sql_table_of_container(sql, index->container);
    const kiln_index_options options = {
        .parts = index->parts, .part_count = index->part_count, .flags = index->flags};
    struct sql_partial partial;
    kiln_status rc;

    if (table->declaration == NULL && sql_index_stored(table, index->name) == NULL)
        return KILN_OK; /* a program has defined it */
    SQL_TRY(sql_partial_read(table, sql_index_stored(table, index->name), &options, &partial));
    request->has_work |= partial.total;
    if (request->writes && partial.total)
        SQL_KILN(sql, kiln_index_restrict(sql->txn, index->index, partial.tests, partial.count));
out:
    return rc;
}

static kiln_status
table_mark(struct request *request, const struct sql_table *table)
{
    bool may_mark;
    kiln_status rc;

    SQL_TRY(sql_foreign_survey(table, &may_mark));
    request->has_work |= may_mark;
    if (request->writes && may_mark)
        rc = sql_foreign_mark(table);
out:
    return rc;
}

static kiln_status
keys_compute(void *context)
{
    struct request *request = context;
    kiln_sql *sql = request->sql;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    const uint64_t stamp = sql->stamp, object_writes = sql->object_writes;

    for (size_t i = 0; i < sql->table_count; i++) {
        struct sql_table *table = sql->tables[i];
        if (request->container != 0 && table->container != request->container)
            continue;
        SQL_TRY(sql_table_load(table));
        request->has_work |= has_computed_key(table);
        if (request->writes && has_computed_key(table))
            SQL_TRY(sql_keys_rewrite(table, true, NULL));
        SQL_TRY(table_mark(request, table));
    }
    for (size_t i = 0; i < sql->table_count; i++) /* this makes the tables stale, so it is last */
        if (request->container == 0 || sql->tables[i]->container == request->container)
            SQL_TRY(sql_indexes_visit(sql, sql->tables[i], index_restrict, request));
    if (request->writes && sql->object_writes != object_writes)
        rc = sql_dictionary_touch(sql, stamp);
out:
    return rc;
}

/* The table of kiln that has this name, or an index of this name; NULL: none has. */
static kiln_status
table_find(kiln_sql *sql, char *name, struct sql_table **table_out)
{
    kiln_index_info index;

    *table_out = sql_table_find(sql, name);
    if (*table_out != NULL)
        return KILN_OK;
    const kiln_status rc = sql_index_resolve(sql, name, &index);

    if (rc == KILN_OK && index.index != 0)
        *table_out = sql_table_of_container(sql, index.container);
    return rc;
}

static kiln_status
statistics_gather(void *context)
{
    const struct request *request = context;

    return sql_statistics_gather(request->sql, request->name, request->container);
}

static kiln_status
attached_analyze(kiln_sql *sql)
{
    sqlite3_stmt *row = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_ask(sql, sql->sqlite,
                           "SELECT group_concat(format('ANALYZE \"%w\"', name), ';') "
                           "FROM pragma_database_list WHERE seq > 1",
                           NULL, &row));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_step(row)));
    char *text = sqlite3_mprintf("%s", sqlite3_column_text(row, 0));
    sqlite3_reset(row);
    rc = sql_run_owned(sql, sql->sqlite, text);
out:
    sqlite3_finalize(row);
    return rc;
}

/* Is it a view, sqlite_master or a table-valued function?  ANALYZE accepts those. */
static bool
is_without_rows(kiln_sql *sql, const char *name)
{
    char *text = sqlite3_mprintf("SELECT 1 FROM main.pragma_table_xinfo(%Q, 'main')", name);
    const bool is_known = sql_object_find(sql, SQL_VIEW, name) != NULL || sql_ask(sql, text) > 0;

    sqlite3_free(text);
    return is_known;
}

/* Has the statement a name that may be one of kiln's? */
static bool
name_find(const struct sql_head *head, char name_out[SQL_NAME_BYTES])
{
    const bool may_be_main = head->schema.size == 0 || sql_token_names(head->schema, "main");

    return head->is_whole && may_be_main && sql_token_name(head->name, name_out);
}

/* SQLite must not analyze its own main database: its sqlite_stat1 there would hide kiln's. */
static kiln_status
analyze(kiln_sql *sql, const struct sql_head *head)
{
    const bool in_main = head->schema.size > 0;
    struct request request = {.sql = sql};
    struct sql_table *table = NULL;
    char name[SQL_NAME_BYTES];
    bool is_own = head->is_whole && head->name.size == 0;
    kiln_status rc =
        is_own && sql_has_seen(sql, SQL_SEEN_ATTACHED) ? attached_analyze(sql) : KILN_OK;

    if (rc == KILN_OK && name_find(head, name)) {
        is_own = !in_main && sqlite3_stricmp(name, "main") == 0;
        if (!is_own && (in_main || !sql_schema_has(sql, "temp", name))) {
            SQL_TRY(table_find(sql, name, &table));
            request.name = name;
            request.container = table != NULL ? table->container : 0;
            is_own = table != NULL || is_without_rows(sql, name);
        }
    }
    SQL_TRY(rc);
    if (!is_own) {
        sql->seen |= SQL_SEEN_STATISTICS;
        rc = sql_run(sql, sql->sqlite, head->first.text);
    } else if (sql_has_file_defaults(sql)) {
        rc = sql_atomically(sql, statistics_gather, &request);
    }
out:
    return rc;
}

kiln_status
sql_reindex_or_analyze(kiln_sql *sql, const struct sql_head *head)
{
    const bool all = head->is_whole && head->name.size == 0;
    struct request request = {.sql = sql};
    struct sql_table *table = NULL;
    char name[SQL_NAME_BYTES];
    uint32_t transform = 0;
    kiln_status rc;

    SQL_TRY(sql_refresh(sql));
    if (head->verb == HEAD_ANALYZE)
        return analyze(sql, head);
    if (name_find(head, name)) {
        SQL_TRY(table_find(sql, name, &table));
        if (table == NULL)
            SQL_TRY(sql_transform_find(sql, name, &transform));
    }
    if (table == NULL && (sql_has_native_names(sql) || (!all && transform == 0)))
        SQL_TRY(sql_run(sql, sql->sqlite, head->first.text));
    if ((table == NULL && !all) || sql->remote != NULL)
        goto out;
    request.container = table != NULL ? table->container : 0;
    SQL_TRY(keys_compute(&request));
    request.writes = true;
    if (request.has_work)
        rc = sql_atomically(sql, keys_compute, &request);
out:
    return rc;
}
