/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_file_pragmas.c -- page_count, integrity_check and their like, for kiln's files.
 *
 * They are answered only after PRAGMA sqlite_defaults.  They describe what has been committed.
 */
#include "kiln_monitor.h"
#include "sql/schema/sql_ddl.h"
#include "sql/sql_schema_internal.h"

enum { FINDINGS_MAX = 100 }; /* as in SQLite */

static kiln_status
defaults_check(kiln_sql *sql)
{
    return sql_has_file_defaults(sql)
               ? KILN_OK
               : sql_fail(sql, KILN_INVALID, "names that begin with kiln$ are reserved");
}

/* The file begins with four headers of 4 KiB, spread over 64 KiB (docs/internals/format.md).  The
 * pages between them never hold anything. */
static int64_t
blank_pages(uint32_t page_bytes)
{
    enum { HEADERS = 4, HEADER_REGION_BYTES = 65536 };
    const int64_t pages = HEADER_REGION_BYTES / page_bytes;

    return pages > HEADERS ? pages - HEADERS : 0;
}

kiln_status
sql_pages_fill(struct sql_scan *scan)
{
    kiln_stat stat = {.size = sizeof(stat)};
    kiln_sql *sql = scan->sql;
    kiln_status rc;

    SQL_TRY(defaults_check(sql));
    SQL_KILN(sql, kiln_stat_get(sql->db, &stat));
    /* A program that has asked for auto_vacuum deletes rows until page_count falls. */
    const int64_t pages = (int64_t)(stat.file_bytes / stat.page_bytes);
    const int64_t unused = (int64_t)(stat.file_pages_free + stat.pages_pending);
    const int64_t used = pages - unused - blank_pages(stat.page_bytes);
    const kiln_datum row[] = {sql_integer_datum(sql->settings.omits_free_pages ? used : pages),
                              sql_integer_datum(sql->settings.omits_free_pages ? 0 : unused)};

    rc = sql_rows_add(sql, scan->rows, row, 2);
out:
    return rc;
}

struct check {
    struct sql_scan *scan;
    kiln_status status;
};

static void
finding_add(void *context, const char *text)
{
    struct check *check = context;
    const kiln_datum finding = sql_text_datum(text);

    if (check->status == KILN_OK && check->scan->rows->count < FINDINGS_MAX)
        check->status = sql_rows_add(check->scan->sql, check->scan->rows, &finding, 1);
}

static int
check_progress(void *context, uint64_t done, uint64_t total)
{
    struct check *check = context;

    if (check->status == KILN_OK)
        check->status = sql_poll(check->scan->sql, done, total);
    return check->status != KILN_OK;
}

kiln_status
sql_findings_fill(struct sql_scan *scan)
{
    struct check check = {scan, defaults_check(scan->sql)};
    const kiln_check_options options = {.size = sizeof(options),
                                        .finding = finding_add,
                                        .context = &check,
                                        .progress = check_progress,
                                        .progress_context = &check};
    const kiln_status rc = check.status == KILN_OK ? kiln_check(scan->sql->db, &options) : KILN_OK;

    if (rc == KILN_OK && scan->rows->count == 0)
        finding_add(&check, "ok");
    return check.status != KILN_OK || scan->rows->count > 0 ? check.status
                                                            : sql_kiln(scan->sql, rc);
}

const char *
sql_file_pragma_query(const char *name)
{
    static const char *const queries[][2] = {
        {"page_count", "SELECT page_count FROM kiln$pages"},
        {"freelist_count", "SELECT freelist_count FROM kiln$pages"},
        /* kiln's own use of the schema temp does not count. */
        {"database_list",
         "SELECT * FROM pragma_database_list WHERE name <> 'temp' OR EXISTS "
         "(SELECT 1 FROM pragma_table_list WHERE schema = 'temp' AND "
         "name <> 'sqlite_temp_schema') OR EXISTS (SELECT 1 FROM sqlite_temp_master)"},
        {"integrity_check", "SELECT finding AS integrity_check FROM kiln$findings"},
        {"quick_check", "SELECT finding AS quick_check FROM kiln$findings"}};

    for (size_t i = 0; i < sizeof(queries) / sizeof(*queries); i++)
        if (sqlite3_stricmp(name, queries[i][0]) == 0)
            return queries[i][1];
    return NULL;
}
