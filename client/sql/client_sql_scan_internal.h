/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_scan_internal.h -- the state of a scan (client_sql_scan.c). */
#ifndef CLIENT_SQL_SCAN_INTERNAL_H
#define CLIENT_SQL_SCAN_INTERNAL_H

#include "client/sql/client_sql_internal.h"
#include "sql/catalog/sql_tags.h"
#include "sql/read/sql_forms.h"

enum {
    CONDITIONS_MAX = 16,
    REQUEST_ROWS = 200, /* the cost of a request, in rows */
    LAST_USED_BIT = 63,
    EACH_ARGUMENTS = 3, /* the first hidden column of kiln_each; its conditions 0 and 1 */
    ROWID = -1,
};

struct condition {
    int column;
    int op;          /* SQLITE_INDEX_CONSTRAINT_* */
    bool list;       /* IN */
    bool literal;    /* its operand is a literal, and so has no affinity */
    bool exact;      /* SQLite does not check it again */
    int hint;        /* not 0: the equality stands for this hint of sql/read/sql_forms.h */
    char *collation; /* NULL: the column's own */
};

struct scan {
    struct remote_table *table;
    uint64_t used; /* sqlite3_index_info.colUsed */
    uint32_t count;
    struct condition conditions[CONDITIONS_MAX];

    /* Masks have a bit for each condition. */
    uint64_t runs, cost;
    uint64_t first[CONDITIONS_MAX]; /* a checksum of the operand in the first run */
    uint32_t varying;               /* a later run had another operand */
    uint32_t cache;                 /* the number of its temporary table; 0: none */
    sqlite3_stmt *lookup;           /* in that table, by the conditions of lookup_mask */
    uint32_t lookup_mask;
};

struct operand {
    size_t offset, size; /* in cursor.operands */
    uint32_t count;      /* of values */
};

struct vtab {
    sqlite3_vtab base;
    struct remote_table *table;
};

struct cursor {
    sqlite3_vtab_cursor base;
    struct client_sql *sql;
    struct scan *scan;
    struct ftk_buffer operands;
    struct operand at[CONDITIONS_MAX];
    uint32_t usable; /* the conditions whose operands compare in the partitions as they do here */
    struct ftk_buffer surveys, before, condition, after, values;
    struct client_stream *stream; /* NULL: the rows come from scan->lookup */
    struct client_row row;
    int64_t key;
    kiln_datum columns[]; /* then the partial aggregates, or else a tag for each column */
};

/* The texts for SQLPAGE, which puts `condition` and a range of ids between the other two. */
struct request {
    struct ftk_buffer *before, *condition, *after;
    bool aggregates; /* so a page covers a range of ids */
};

static inline int
report(struct client_sql *sql, ftk_status status)
{
    if (status != FTK_OK && sql->failure.status == FTK_OK)
        ftk_error_copy(&sql->failure, status);
    return status == FTK_OK ? SQLITE_OK : SQLITE_ERROR;
}

static inline bool
is_used(const struct scan *scan, uint32_t column)
{
    return scan->table->kind == REMOTE_EACH ||
           (scan->used >> (column < LAST_USED_BIT ? column : LAST_USED_BIT) & 1) != 0;
}

/* Does a row end with the tag of this column?  A statement that needs tags is not split. */
static inline bool
is_tagged(const struct scan *scan, uint32_t column)
{
    return scan->table->columns[column].is_widened && is_used(scan, column) &&
           sql_tags_are_needed(scan->table->sql->session);
}

static inline uint32_t
type_of(const struct scan *scan, int column)
{
    return column == ROWID ? KILN_INT : scan->table->columns[column].type;
}

static inline bool
has_texts(uint32_t type)
{
    return type == 0 || type == KILN_TEXT || type == KILN_DATETIME;
}

static inline bool
converts(const struct scan *scan, int column)
{
    return column != ROWID && scan->table->columns[column].converts;
}

static inline bool
names_partition(const struct scan *scan, const struct condition *condition)
{
    const struct remote_table *table = scan->table;

    return condition->op == SQLITE_INDEX_CONSTRAINT_EQ && condition->collation == NULL &&
           (table->kind == REMOTE_RECORDS
                ? condition->column == ROWID || condition->column == table->key_column ||
                      condition->column == table->id_column
                : table->kind == REMOTE_EACH && condition->column == 0);
}

/* NULL: the operation is not sent. */
static inline const char *
operator_text(int op)
{
    switch (op) {
    case SQLITE_INDEX_CONSTRAINT_EQ: return "=";
    case SQLITE_INDEX_CONSTRAINT_IS: return "IS";
    case SQLITE_INDEX_CONSTRAINT_LT: return "<";
    case SQLITE_INDEX_CONSTRAINT_LE: return "<=";
    case SQLITE_INDEX_CONSTRAINT_GT: return ">";
    case SQLITE_INDEX_CONSTRAINT_GE: return ">=";
    case SQLITE_INDEX_CONSTRAINT_ISNULL: return "IS NULL";
    case SQLITE_INDEX_CONSTRAINT_ISNOTNULL: return "IS NOT NULL";
    case SQLITE_INDEX_CONSTRAINT_LIKE: return "LIKE";
    case SQLITE_INDEX_CONSTRAINT_GLOB: return "GLOB";
    case SQLITE_INDEX_CONSTRAINT_MATCH: return "MATCH";
    default: return NULL;
    }
}

static inline bool
has_operand(int op)
{
    return op != SQLITE_INDEX_CONSTRAINT_ISNULL && op != SQLITE_INDEX_CONSTRAINT_ISNOTNULL;
}

static inline bool
is_search(int op)
{
    return op == SQLITE_INDEX_CONSTRAINT_LIKE || op == SQLITE_INDEX_CONSTRAINT_GLOB ||
           op == SQLITE_INDEX_CONSTRAINT_MATCH;
}

/* ---- client_sql_request.c ---- */

/* Write the column of condition n.  With `cached`, it is that of the scan's temporary table. */
void client_scan_subject_write(const struct scan *scan, uint32_t n, bool cached,
                               struct ftk_buffer *text);
/* Write the conditions of `mask`, and append their operands to cursor->values. */
void client_scan_where_write(const struct scan *scan, struct cursor *cursor, uint32_t mask,
                             bool cached, struct ftk_buffer *text);
/* Without a cursor, the statement is the one that EXPLAIN QUERY PLAN shows. */
void client_scan_request_write(const struct scan *scan, struct cursor *cursor, uint32_t mask,
                               struct request *request);

/* ---- client_sql_plan.c ---- */

int client_scan_plan(sqlite3_vtab *vtab, sqlite3_index_info *info); /* xBestIndex */

#endif
