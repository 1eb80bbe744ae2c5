/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_rows.h -- rows in memory, and the virtual tables that list the schema. */
#ifndef BINDINGS_SQL_ROWS_H
#define BINDINGS_SQL_ROWS_H

#include "sql/sql_read_internal.h"

struct sql_rows {
    struct sql_arena arena;
    kiln_datum *values;
    uint32_t count, capacity; /* of values */
    uint64_t bytes;           /* as for kiln_sql_options.result_bytes_max */
};

static inline kiln_datum
sql_text_datum(const char *text)
{
    if (text == NULL)
        return (kiln_datum){0};
    return (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(text), .data = text};
}

static inline kiln_datum
sql_integer_datum(int64_t integer)
{
    return (kiln_datum){.type = KILN_INT, .integer = integer};
}

/* Copies the values. */
kiln_status sql_rows_add(kiln_sql *sql, struct sql_rows *rows, const kiln_datum *values,
                         uint32_t count);
/* Adds all rows of a statement, and resets it. */
kiln_status sql_rows_collect(kiln_sql *sql, struct sql_rows *rows, sqlite3_stmt *statement);
void sql_rows_clear(struct sql_rows *rows);
void sql_rows_free(struct sql_rows *rows);

/* One scan of a listing. */
struct sql_scan {
    kiln_sql *sql;
    const struct sql_listing *listing;
    const char *argument, *schema; /* of a pragma; NULL: not given */
    uint64_t used;                 /* a bit for each column */
    bool has_statistics;           /* sqlite_master is to list sqlite_stat1 */
    struct sql_rows *rows;
};

/* A virtual table whose rows are collected at the start of each scan. */
struct sql_listing {
    const char *name;
    const char *columns;
    uint32_t width;
    bool has_arguments; /* the hidden columns arg and schema follow */
    kiln_status (*fill)(struct sql_scan *scan);
    /* NULL: it is read-only.  Each row has `width` values, or is NULL. */
    kiln_status (*change)(kiln_sql *sql, const kiln_datum *old, sqlite3_value **values);
};

/* The rows of sqlite_master depend only on the schema, so they serve until that changes.  The
 * exceptions are has_statistics, and a table's settings, which sql_master_text adds to the last value of a row. */
kiln_status sql_master_fill(struct sql_scan *scan);
kiln_status sql_master_text(kiln_sql *sql, const kiln_datum *row, sqlite3_context *context);

/* Each ends with a listing without a name. */
extern const struct sql_listing sql_schema_listings[], sql_sequence_listings[],
    sql_pragma_listings[];
const struct sql_listing *sql_listing_find(const char *name);

/* Adds the rows of PRAGMA foreign_key_check for a table. */
kiln_status sql_orphans_list(struct sql_table *table, struct sql_rows *rows);

#endif
