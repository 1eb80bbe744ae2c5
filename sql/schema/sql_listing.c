/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_listing.c -- the module of the tables that list the schema. */
#include "sql/catalog/sql_rows.h"
#include "sql/resolve/sql_running.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_statistics.h"
#include "sql/sql_write_internal.h"

enum { USED_BITS = 8 }; /* of idxNum; the arguments follow */

/* The rows of one scan.  Several cursors may read them. */
struct result {
    struct sql_rows rows;
    uint32_t references;
    uint64_t generation, used;
    bool has_statistics;
};

struct vtab {
    struct sql_vtab own;
    const struct sql_listing *listing;
    bool anchors;        /* its end is that of the connection */
    struct result *last; /* of sqlite_master, or a listing that can be changed; may be NULL */
};

struct cursor {
    sqlite3_vtab_cursor base;
    struct result *result; /* NULL: no scan has succeeded */
    uint32_t row;
    sqlite3_value *arguments[2];
};

static const struct sql_listing *const lists[] = {sql_schema_listings, sql_sequence_listings,
                                                  sql_pragma_listings};

const struct sql_listing *
sql_listing_find(const char *name)
{
    for (size_t i = 0; i < sizeof(lists) / sizeof(void *); i++)
        for (const struct sql_listing *at = lists[i]; at->name != NULL; at++)
            if (sqlite3_stricmp(at->name, name) == 0)
                return at;
    return NULL;
}

/* `result` may be NULL. */
static void
result_set(struct result **place, struct result *result)
{
    if (result != NULL)
        result->references++;
    if (*place != NULL && --(*place)->references == 0) {
        sql_rows_free(&(*place)->rows);
        sqlite3_free(*place);
    }
    *place = result;
}

static int
listing_connect(sqlite3 *sqlite, void *session, int argc, const char *const *argv,
                sqlite3_vtab **vtab_out, char **error_out)
{
    const struct sql_listing *listing = sql_listing_find(argv[0]);
    char *text = sqlite3_mprintf("CREATE TABLE x(%s%s)", listing->columns,
                                 listing->has_arguments ? ", arg HIDDEN, schema HIDDEN" : "");
    int code = text != NULL ? sqlite3_declare_vtab(sqlite, text) : SQLITE_NOMEM;
    struct vtab *vtab = code == SQLITE_OK ? sql_alloc(sizeof(*vtab)) : NULL;

    (void)argc;
    (void)error_out;
    sqlite3_free(text);
    if (vtab == NULL)
        return code != SQLITE_OK ? code : SQLITE_NOMEM;
    vtab->own.sql = session;
    if (vtab->own.sql->owns_sqlite) /* as in sql_vtab_new */
        sqlite3_vtab_config(sqlite, SQLITE_VTAB_INNOCUOUS);
    vtab->own.sql->references++;
    vtab->listing = listing;
    vtab->anchors = strcmp(argv[2], "kiln$anchor") == 0;
    *vtab_out = &vtab->own.base;
    return SQLITE_OK;
}

/* sqlite3_close fails while a statement exists, and says nothing earlier than this. */
static int
listing_disconnect(sqlite3_vtab *base)
{
    struct vtab *vtab = (struct vtab *)base;

    if (vtab->anchors)
        sql_rules_drop(vtab->own.sql);
    result_set(&vtab->last, NULL);
    return sql_vtab_free(base);
}

static int
listing_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    int width = (int)((struct vtab *)vtab)->listing->width, count = 0;

    info->idxNum = (int)(info->colUsed & ((1 << USED_BITS) - 1));
    info->estimatedRows = 20;
    info->estimatedCost = 1000;
    for (int argument = 0; argument < 2; argument++) {
        int found = -1;
        for (int i = 0; i < info->nConstraint; i++)
            if (info->aConstraint[i].iColumn == width + argument &&
                info->aConstraint[i].op == SQLITE_INDEX_CONSTRAINT_EQ &&
                (found < 0 || info->aConstraint[i].usable))
                found = i;
        if (found < 0)
            continue;
        if (!info->aConstraint[found].usable)
            return SQLITE_CONSTRAINT;
        info->aConstraintUsage[found].argvIndex = ++count;
        info->aConstraintUsage[found].omit = 1;
        info->idxNum |= 1 << (USED_BITS + argument);
    }
    return SQLITE_OK;
}

static int
listing_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    struct cursor *cursor = sql_alloc(sizeof(*cursor));
    int code = cursor != NULL ? sql_cursor_begin(vtab) : SQLITE_NOMEM;

    if (code != SQLITE_OK) {
        sqlite3_free(cursor);
        return code;
    }
    *cursor_out = &cursor->base;
    return SQLITE_OK;
}

static int
listing_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    sql_cursor_end(((struct sql_vtab *)base->pVtab)->sql);
    result_set(&cursor->result, NULL);
    sqlite3_value_free(cursor->arguments[0]);
    sqlite3_value_free(cursor->arguments[1]);
    sqlite3_free(cursor);
    return SQLITE_OK;
}

/* A scan of sqlite_master also gets the columns of the earlier ones, which may be repeated. */
static kiln_status
result_take(struct vtab *vtab, struct sql_scan *scan, struct result **result_out)
{
    bool is_master = vtab->listing->fill == sql_master_fill;
    kiln_status rc = is_master ? sql_statistics_exist(scan->sql, &scan->has_statistics) : KILN_OK;
    bool is_current = is_master && vtab->last != NULL &&
                      vtab->last->generation == scan->sql->generation &&
                      vtab->last->has_statistics == scan->has_statistics;

    if (rc != KILN_OK)
        return rc;
    if (!is_master && sql_base_of(scan->sql) != NULL)
        return sql_base_refuse(scan->sql);
    if (is_current && (scan->used & ~vtab->last->used) == 0) {
        result_set(result_out, vtab->last);
        return KILN_OK;
    }
    result_set(result_out, sql_alloc(sizeof(**result_out)));
    if (*result_out == NULL)
        return sql_no_memory(scan->sql);
    scan->used |= is_current ? vtab->last->used : 0;
    scan->rows = &(*result_out)->rows;
    (*result_out)->used = scan->used;
    (*result_out)->generation = scan->sql->generation;
    (*result_out)->has_statistics = scan->has_statistics;
    rc = vtab->listing->fill(scan);
    if (rc == KILN_OK && (is_master || vtab->listing->change != NULL))
        result_set(&vtab->last, *result_out);
    return rc;
}

/* As sql_inspect does for a table.  It is repeated for each cursor, because listings are rare. */
static kiln_status
schemas_check(kiln_sql *sql)
{
    struct sql_running running;

    sql_running_read(sql, false, &running);
    const kiln_status rc = sql_running_schemas_check(&running);

    sql_running_free(&running);
    return rc;
}

static int
listing_filter(sqlite3_vtab_cursor *base, int number, const char *unused, int argc,
               sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    struct vtab *vtab = (struct vtab *)base->pVtab;
    struct sql_scan scan = {
        .sql = vtab->own.sql, .listing = vtab->listing, .used = (uint64_t)number};
    kiln_status rc;

    (void)unused;
    (void)argc;
    if (!scan.sql->owns_sqlite && !scan.listing->has_arguments && cursor->result == NULL)
        SQL_TRY(schemas_check(scan.sql));
    result_set(&cursor->result, NULL);
    cursor->row = 0;
    for (int i = 0; i < 2; i++) {
        if ((number >> (USED_BITS + i) & 1) == 0)
            continue;
        sqlite3_value_free(cursor->arguments[i]);
        cursor->arguments[i] = sqlite3_value_dup(*argv);
        *(i == 0 ? &scan.argument : &scan.schema) = (const char *)sqlite3_value_text(*argv++);
    }
    SQL_TRY(sql_read(scan.sql));
    rc = result_take(vtab, &scan, &cursor->result);
out:
    return sql_report(base->pVtab, rc);
}

static int
listing_next(sqlite3_vtab_cursor *base)
{
    ((struct cursor *)base)->row++;
    return SQLITE_OK;
}

static int
listing_eof(sqlite3_vtab_cursor *base)
{
    const struct cursor *cursor = (struct cursor *)base;

    return cursor->result == NULL ||
           cursor->row * ((struct vtab *)base->pVtab)->listing->width >= cursor->result->rows.count;
}

static int
listing_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    const struct cursor *cursor = (struct cursor *)base;
    const struct vtab *vtab = (struct vtab *)base->pVtab;
    uint32_t width = vtab->listing->width, at = (uint32_t)column;
    const kiln_datum *row = cursor->result->rows.values + (size_t)cursor->row * width;

    if (at + 1 == width && vtab->listing->fill == sql_master_fill)
        return sql_report(base->pVtab, sql_master_text(vtab->own.sql, row, context));
    if (at < width)
        sql_result(context, &row[at]);
    else if (cursor->arguments[at - width] != NULL)
        sqlite3_result_value(context, cursor->arguments[at - width]);
    return SQLITE_OK;
}

static int
listing_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = (int64_t)((struct cursor *)base)->row + 1;
    return SQLITE_OK;
}

static int
listing_update(sqlite3_vtab *base, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    struct vtab *vtab = (struct vtab *)base;
    const struct sql_listing *listing = vtab->listing;
    kiln_sql *sql = vtab->own.sql;
    uint64_t end = (uint64_t)sqlite3_value_int64(argv[0]) * listing->width;
    kiln_status rc;

    *rowid_out = 0;
    if (listing->change == NULL || end > (vtab->last != NULL ? vtab->last->rows.count : 0))
        SQL_TRY(sql_fail(sql, KILN_INVALID, "table %s may not be modified", listing->name));
    SQL_TRY(sql_base_of(sql) != NULL ? sql_base_refuse(sql) : sql_before_write(sql));
    rc = listing->change(sql, end > 0 ? vtab->last->rows.values + end - listing->width : NULL,
                         argc > 1 ? argv + 2 : NULL);
out:
    return sql_report(base, rc);
}

#define LISTING_METHODS                                                                            \
    SQL_METHODS_AFTER_BEGIN,                                                                       \
        .xConnect = listing_connect, .xBestIndex = listing_best_index,                             \
        .xDisconnect = listing_disconnect, .xOpen = listing_open, .xClose = listing_close,         \
        .xFilter = listing_filter, .xNext = listing_next, .xEof = listing_eof,                     \
        .xColumn = listing_column, .xRowid = listing_rowid, .xUpdate = listing_update

/* A write to a read-only listing that changes no row joins SQLite's transaction (sql_join). */
static const sqlite3_module reading_module = {LISTING_METHODS, .xBegin = sql_vtab_begin};
static const sqlite3_module writing_module = {LISTING_METHODS, .xBegin = sql_vtab_begin_writer};

kiln_status
sql_listings_register(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sizeof(lists) / sizeof(void *); i++)
        for (const struct sql_listing *at = lists[i]; at->name != NULL && rc == KILN_OK; at++)
            rc = sql_module_register(sql, at->name,
                                     at->change != NULL ? &writing_module : &reading_module);
    return rc;
}
