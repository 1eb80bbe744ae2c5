/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_scan.c -- the virtual table whose rows come from the partitions.
 *
 * A *scan* is one use of a table in SQLite's plan, and a *run* is one xFilter of it.  A run sends a
 * SELECT to the partitions and merges their rows by record id.  SQLite checks every condition
 * again, so a run may omit any of them.  The exception is an *exact* one, whose operand may be
 * random (sql_random.c).
 *
 * An inner loop would cost a round trip for each run.  So once its runs have cost as much as
 * reading the table, the scan copies the table into a temporary database, and indexes it there.
 */
#include <inttypes.h>

#include "client/sql/client_sql_unique.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    CONDITIONS_MAX = 16,
    LIST_VALUES_MAX = 2000,
    OPERAND_BYTES_MAX = 64 << 10,
    REQUEST_ROWS = 200, /* the cost of a request, in rows */
    FIRST_ROWS = 1024,  /* of a run that may stop early */
    LAST_USED_BIT = 63,
    EACH_ARGUMENTS = 3, /* the first hidden column of kiln_each; its conditions 0 and 1 */
    ROWID = -1,
};
#define SCRATCH_SETUP                                                                              \
    "PRAGMA journal_mode = OFF; PRAGMA page_size = 4096; PRAGMA max_page_count = 262144; BEGIN"

struct condition {
    int column;
    int op;          /* SQLITE_INDEX_CONSTRAINT_* */
    bool list;       /* IN */
    bool literal;    /* its operand is a literal, and so has no affinity */
    bool exact;      /* SQLite does not check it again */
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
    kiln_datum columns[]; /* then the partial aggregates */
};

static int
report(struct client_sql *sql, ftk_status status)
{
    if (status != FTK_OK && sql->failure.status == FTK_OK)
        ftk_error_copy(&sql->failure, status);
    return status == FTK_OK ? SQLITE_OK : SQLITE_ERROR;
}

static bool
is_used(const struct scan *scan, uint32_t column)
{
    return scan->table->kind == REMOTE_EACH ||
           (scan->used >> (column < LAST_USED_BIT ? column : LAST_USED_BIT) & 1) != 0;
}

static uint32_t
type_of(const struct scan *scan, int column)
{
    return column == ROWID ? KILN_INT : scan->table->columns[column].type;
}

static bool
has_texts(uint32_t type)
{
    return type == 0 || type == KILN_TEXT || type == KILN_DATETIME;
}

static bool
converts(const struct scan *scan, int column)
{
    return column != ROWID && scan->table->columns[column].converts;
}

static bool
names_partition(const struct scan *scan, const struct condition *condition)
{
    const struct remote_table *table = scan->table;

    return condition->op == SQLITE_INDEX_CONSTRAINT_EQ && condition->collation == NULL &&
           (table->kind == REMOTE_RECORDS
                ? condition->column == ROWID || condition->column == table->key_column ||
                      condition->column == table->id_column
                : table->kind == REMOTE_EACH && condition->column == 0);
}

/* ---- the partitions' statement ---- */

void
client_sql_name_write(struct ftk_buffer *text, const char *name)
{
    ftk_buffer_u8(text, '"');
    for (; *name != '\0'; name++)
        ftk_buffer_add(text, *name == '"' ? "\"\"" : name, *name == '"' ? 2 : 1);
    ftk_buffer_u8(text, '"');
}

/* NULL: the operation is not sent. */
static const char *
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

static bool
has_operand(int op)
{
    return op != SQLITE_INDEX_CONSTRAINT_ISNULL && op != SQLITE_INDEX_CONSTRAINT_ISNOTNULL;
}

static bool
is_search(int op)
{
    return op == SQLITE_INDEX_CONSTRAINT_LIKE || op == SQLITE_INDEX_CONSTRAINT_GLOB ||
           op == SQLITE_INDEX_CONSTRAINT_MATCH;
}

/* A temporary table names the column of condition n "vn", and it has no collations. */
static void
subject_write(const struct scan *scan, uint32_t n, bool cached, struct ftk_buffer *text)
{
    const struct condition *condition = &scan->conditions[n];
    const char *collation = condition->collation;

    if (cached)
        ftk_buffer_printf(text, "v%u", n);
    else if (condition->column == ROWID)
        ftk_buffer_printf(text, "%s", scan->table->rowid);
    else
        client_sql_name_write(text, scan->table->columns[condition->column].name);
    if (cached && collation == NULL && type_of(scan, condition->column) == KILN_DATETIME)
        collation = SQL_TIME_COLLATION;
    if (collation != NULL) {
        ftk_buffer_printf(text, " COLLATE ");
        client_sql_name_write(text, collation);
    }
}

/* Without a cursor, it writes one parameter for each operand. */
static void
where_write(const struct scan *scan, struct cursor *cursor, uint32_t mask, bool cached,
            struct ftk_buffer *text)
{
    for (uint32_t n = 0; n < scan->count; n++) {
        const struct condition *condition = &scan->conditions[n];
        uint32_t count = cursor != NULL ? cursor->at[n].count : has_operand(condition->op);

        if ((mask >> n & 1) == 0)
            continue;
        ftk_buffer_printf(text, (mask & ((1U << n) - 1)) == 0 ? " WHERE " : " AND ");
        subject_write(scan, n, cached, text);
        ftk_buffer_printf(text, " %s", condition->list ? "IN (" : operator_text(condition->op));
        for (uint32_t i = 0; i < count; i++)
            ftk_buffer_printf(text, i > 0 ? ", ?" : condition->list ? "?" : " ?");
        if (condition->list)
            ftk_buffer_u8(text, ')');
        if (cursor != NULL && cursor->at[n].size > 0)
            ftk_buffer_add(&cursor->values, cursor->operands.bytes + cursor->at[n].offset,
                           cursor->at[n].size);
    }
}

/* Each column follows a comma, except that the first follows `start`. */
static void
columns_write(const struct scan *scan, const char *start, struct ftk_buffer *text)
{
    for (uint32_t i = 0; i < scan->table->column_count; i++) {
        if (!is_used(scan, i))
            continue;
        ftk_buffer_printf(text, "%s", start);
        client_sql_name_write(text, scan->table->columns[i].name);
        start = ", ";
    }
}

static bool
uses_columns(const struct scan *scan)
{
    uint32_t count = scan->table->column_count;

    return (count > LAST_USED_BIT ? scan->used : scan->used & ((UINT64_C(1) << count) - 1)) != 0;
}

/* The texts for SQLPAGE, which puts `condition` and a range of ids between the other two. */
struct request {
    struct ftk_buffer *before, *condition, *after;
    bool aggregates; /* so a page covers a range of ids */
};

/* A partition may sort a stored NaN above infinity, but sends it as NULL.  So the rows of an ORDER
 * BY with LIMIT get a further value for each key that may be one: 1 if it is.  kiln's own
 * filter IS NULL does not select a NaN. */
static void
nan_tests_write(const struct scan *scan, struct ftk_buffer *text)
{
    const struct remote_table *table = scan->table;

    for (uint32_t i = 0; i < table->column_count; i++) {
        if (!is_used(scan, i) || !table->columns[i].may_sort_nan)
            continue;
        ftk_buffer_printf(text, ", CASE WHEN ");
        client_sql_name_write(text, table->columns[i].name);
        ftk_buffer_printf(text, " IS NULL THEN NOT EXISTS (SELECT 1 FROM ");
        client_sql_name_write(text, table->name);
        ftk_buffer_printf(text, " WHERE %s = \"kiln:id\" AND ", table->rowid);
        client_sql_name_write(text, table->columns[i].name);
        ftk_buffer_printf(text, " IS NULL) END");
    }
}

/*
 * The row of a group has the id and the columns of one of its records.  So the client can evaluate
 * GROUP BY, and any expression outside of an aggregate, as the statement has them.
 */
static void
split_write(const struct scan *scan, bool is_sent, struct request *request)
{
    const struct split *split = &scan->table->sql->split;
    const char *rowid = scan->table->rowid;
    bool has_record = split->kind != SPLIT_GROUPS || split->uses_rowid || uses_columns(scan);
    bool checks_version = is_sent && split->versioned;

    if (is_sent && split->has_dates)
        ftk_buffer_printf(request->before, BATCH_SQL_NOW "%" PRId64 "*/", scan->table->sql->now_ms);
    if (split->kind == SPLIT_TOP) {
        ftk_buffer_printf(request->before, "SELECT *");
        if (is_sent)
            nan_tests_write(scan, request->before);
        ftk_buffer_printf(request->before, " FROM (SELECT %s AS \"kiln:id\"", rowid);
    } else {
        ftk_buffer_printf(request->before, "SELECT %s", has_record ? rowid : "0");
    }
    columns_write(scan, ", ", request->before);
    client_sql_append(request->before, &split->partials);
    if (is_sent && scan->table->is_flexible)
        ftk_buffer_printf(request->before, ", " CLIENT_SQL_FLEXIBLE_CHECK);
    client_sql_append(request->before, &split->source);
    if (checks_version) {
        ftk_buffer_printf(request->before, split->has_where ? " AND " : " WHERE ");
        client_sql_version_check_write(scan->table->sql, request->before);
    }
    client_sql_append(split->kind == SPLIT_TOP ? request->before : request->after, &split->tail);
    if (split->kind == SPLIT_TOP) {
        ftk_buffer_u8(request->before, ')');
        ftk_buffer_printf(request->condition, " WHERE \"kiln:id\"");
    } else {
        ftk_buffer_printf(request->condition, " %s %s",
                          split->has_where || checks_version ? "AND" : "WHERE", rowid);
    }
    request->aggregates =
        split->kind == SPLIT_GROUPS || (split->kind == SPLIT_DISTINCT && uses_columns(scan));
    if (split->kind == SPLIT_DISTINCT)
        columns_write(scan, " GROUP BY ", request->after);
    ftk_buffer_printf(request->after, " ORDER BY 1");
}

static void
request_write(const struct scan *scan, struct cursor *cursor, uint32_t mask,
              struct request *request)
{
    const struct remote_table *table = scan->table;

    if (table->sql->split.kind != SPLIT_NONE) {
        split_write(scan, cursor != NULL, request);
        return;
    }
    ftk_buffer_printf(request->before, "SELECT %s", table->rowid);
    columns_write(scan, ", ", request->before);
    if (cursor != NULL && table->is_flexible)
        ftk_buffer_printf(request->before, ", " CLIENT_SQL_FLEXIBLE_CHECK);
    ftk_buffer_printf(request->before, " FROM ");
    client_sql_name_write(request->before, table->name);
    where_write(scan, cursor, mask, false, request->before);
    ftk_buffer_printf(request->condition, " %s %s", mask != 0 ? "AND" : "WHERE", table->rowid);
    request->aggregates = table->kind == REMOTE_EACH; /* a record has several rows */
    ftk_buffer_printf(request->after, request->aggregates ? " ORDER BY 1, 3" : " ORDER BY 1");
}

/* ---- planning ---- */

static ftk_status
condition_add(struct scan *scan, sqlite3_index_info *info, int number)
{
    const struct sqlite3_index_constraint *offered = &info->aConstraint[number];
    struct condition *condition = &scan->conditions[scan->count++];
    const char *collation = sqlite3_vtab_collation(info, number);
    sqlite3_value *value;
    uint32_t type;

    condition->literal = sqlite3_vtab_rhs_value(info, number, &value) == SQLITE_OK;
    condition->column = offered->iColumn < 0 ? ROWID : offered->iColumn;
    condition->op = offered->op;
    condition->list = offered->op == SQLITE_INDEX_CONSTRAINT_EQ &&
                      (scan->table->kind != REMOTE_EACH || offered->iColumn < EACH_ARGUMENTS) &&
                      sqlite3_vtab_in(info, number, 1);
    info->aConstraintUsage[number].argvIndex = (int)scan->count;
    type = type_of(scan, condition->column);
    if (!has_texts(type) || !has_operand(offered->op) || is_search(offered->op) ||
        (!scan->table->collated &&
         sqlite3_stricmp(collation, type == KILN_DATETIME ? SQL_TIME_COLLATION : "BINARY") == 0))
        return FTK_OK;
    return ftk_strdup(collation, &condition->collation);
}

/* As sql/read/sql_each.c does.  Returns a code of SQLite. */
static int
each_arguments_take(struct scan *scan, sqlite3_index_info *info)
{
    unsigned mentioned = 0;

    for (uint32_t n = 0; n < 2; n++) {
        for (int i = 0; i < info->nConstraint; i++) {
            const struct sqlite3_index_constraint *offered = &info->aConstraint[i];

            if (offered->iColumn != EACH_ARGUMENTS + (int)n ||
                offered->op != SQLITE_INDEX_CONSTRAINT_EQ)
                continue;
            mentioned |= 1U << n;
            if (offered->usable && scan->count == n) {
                info->aConstraintUsage[i].omit = 1;
                info->aConstraintUsage[i].argvIndex = (int)n + 1;
                scan->conditions[scan->count++] =
                    (struct condition){.column = offered->iColumn, .op = offered->op};
            }
        }
    }
    if (scan->count == 2)
        return SQLITE_OK;
    if (mentioned == 3 || (mentioned == 0 && info->nConstraint > 0))
        return SQLITE_CONSTRAINT;
    return report(scan->table->sql,
                  FTK_FAIL(FTK_INVALID, "kiln_each needs a table and a path, as in "
                                        "kiln_each('films', 'cast.name')"));
}

/* Take a condition of a statement that calls a random function, by the rules of sql_random.c. */
static ftk_status
random_condition_add(struct scan *scan, sqlite3_index_info *info, int number)
{
    const struct remote_table *table = scan->table;
    const int op = info->aConstraint[number].op;
    const int column = info->aConstraint[number].iColumn;
    const char *name = column < 0 ? table->rowid : table->columns[column].name;
    const uint32_t type = type_of(scan, column < 0 ? ROWID : column);
    const bool is_key = column < 0 || column == table->id_column;
    const bool knows_indexes = table->sql->reading->call->map->partitioned;
    const bool is_list = sqlite3_vtab_in(info, number, -1);
    const bool is_exact = (type == KILN_INT || type == KILN_DOUBLE) && !is_search(op) && !is_list &&
                          (is_key || knows_indexes);
    sqlite3_value *value;

    if (!has_operand(op) || sqlite3_vtab_rhs_value(info, number, &value) == SQLITE_OK)
        return condition_add(scan, info, number);
    if (client_sql_draws_for(table->sql, name, is_list)) {
        if (!is_key && knows_indexes && !client_sql_has_index(table, (uint32_t)column))
            return FTK_OK;
        if (!is_exact)
            return FTK_FAIL(FTK_UNSUPPORTED, SQL_DRAW_REFUSAL, name);
    }
    info->aConstraintUsage[number].omit = scan->conditions[scan->count].exact = is_exact;
    return condition_add(scan, info, number);
}

static ftk_status
conditions_choose(struct scan *scan, sqlite3_index_info *info)
{
    ftk_status rc = FTK_OK;

    for (int i = 0; i < info->nConstraint && scan->count < CONDITIONS_MAX && rc == FTK_OK; i++) {
        const struct sqlite3_index_constraint *offered = &info->aConstraint[i];
        uint32_t type = type_of(scan, offered->iColumn < 0 ? ROWID : offered->iColumn);

        if (offered->usable && operator_text(offered->op) != NULL && type != KILN_GROUP &&
            (scan->table->kind != REMOTE_EACH || offered->iColumn < EACH_ARGUMENTS) &&
            client_sql_constraint_is_plain(scan->table->sql, info, i, has_texts(type)))
            rc = scan->table->sql->has_random ? random_condition_add(scan, info, i)
                                              : condition_add(scan, info, i);
    }
    return rc;
}

/* Set the estimates, and the text that EXPLAIN QUERY PLAN shows. */
static void
plan_describe(const struct scan *scan, sqlite3_index_info *info)
{
    const struct client_sql *sql = scan->table->sql;
    uint32_t all = sql->reading->call->map->partition_count, asked = all;
    struct ftk_buffer text = {0}, condition = {0}, after = {0};
    struct request request = {&text, &condition, &after, false};
    double rows = (double)scan->table->records + 1;

    for (uint32_t n = 0; n < scan->count; n++) {
        const struct condition *at = &scan->conditions[n];

        asked = names_partition(scan, at) ? 1 : asked;
        rows /= at->op != SQLITE_INDEX_CONSTRAINT_EQ ? 2 : at->column == ROWID ? 1e6 : 20;
    }
    info->estimatedRows = (int64_t)rows + 1;
    info->estimatedCost = sql->probe != NULL && asked == 1 ? 1 : REQUEST_ROWS * asked + rows;
    for (uint32_t i = 0; i < all && sql->split.kind != SPLIT_NONE; i++)
        asked -= !client_partitions_have(&sql->split.partitions, i);
    ftk_buffer_printf(&text, "in %u of %u partitions: ", asked, all);
    request_write(scan, NULL, (1U << scan->count) - 1, &request);
    client_sql_append(&text, &after);
    if (!text.failed)
        info->idxStr = sqlite3_mprintf("%.*s", (int)text.size, text.bytes);
    info->needToFreeIdxStr = 1;
    ftk_buffer_release(&text);
    ftk_buffer_release(&condition);
    ftk_buffer_release(&after);
}

static int
scan_plan(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    struct remote_table *table = ((struct vtab *)vtab)->table;
    struct client_sql *sql = table->sql;
    struct scan *scan;
    int code = SQLITE_OK;
    ftk_status rc;

    (void)ftk_buffer_reserve(&sql->scans, sizeof(void *));
    FTK_TRY(ftk_buffer_status(&sql->scans));
    FTK_TRY(FTK_NEW(&scan));
    info->idxNum = (int)(sql->scans.size / sizeof(void *));
    ftk_buffer_add(&sql->scans, (const void *)&scan, sizeof(void *));
    scan->table = table;
    scan->used = info->colUsed;
    if (table->kind == REMOTE_EACH && (code = each_arguments_take(scan, info)) != SQLITE_OK)
        goto out;
    if (sql->split.kind == SPLIT_NONE && table->kind != REMOTE_SCHEMA)
        FTK_TRY(conditions_choose(scan, info));
    info->orderByConsumed = table->kind == REMOTE_RECORDS && info->nOrderBy == 1 &&
                            info->aOrderBy[0].iColumn < 0 && !info->aOrderBy[0].desc;
    plan_describe(scan, info);
out:
    return rc != FTK_OK ? report(sql, rc) : code;
}

/* ---- operands ---- */

/* Does the statement read a column with numeric affinity that can hold a text? */
static bool
reads_numeric_texts(const struct client_sql *sql)
{
    for (size_t n = 0; n < sql->scans.size / sizeof(void *); n++) {
        const struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[n];

        for (uint32_t i = 0; i < scan->table->column_count; i++)
            if (converts(scan, (int)i) && is_used(scan, i))
                return true;
    }
    return false;
}

/* A text from a column with numeric affinity makes SQLite compare '5' as 5, which is below any
 * text.  All texts that look like numbers sort below ':', so a greater bound has them anyway. */
static bool
may_miss_numbers(const struct cursor *cursor, const struct condition *condition,
                 sqlite3_value *value, const kiln_datum *text)
{
    return (condition->op == SQLITE_INDEX_CONSTRAINT_LT ||
            condition->op == SQLITE_INDEX_CONSTRAINT_LE) &&
           !condition->literal && !sqlite3_value_frombind(value) &&
           !converts(cursor->scan, condition->column) &&
           (condition->collation != NULL || text->size == 0 ||
            *(const uint8_t *)text->data < ':') &&
           reads_numeric_texts(cursor->sql);
}

/* A parameter has no affinity, so only a value of the column's own class is sure to compare alike.
 * An untyped column may have texts that the other side converts to numbers. */
static ftk_status
operand_add(struct cursor *cursor, uint32_t n, sqlite3_value *value)
{
    const struct condition *condition = &cursor->scan->conditions[n];
    uint32_t type = type_of(cursor->scan, condition->column);
    bool numeric = type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL;
    kiln_datum datum;
    bool fits;

    if (!(numeric ? sql_number_of_value(value, &datum) : sql_datum_of_value(value, &datum)))
        return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
    fits = numeric              ? datum.type == KILN_INT || datum.type == KILN_DOUBLE
           : type == KILN_BYTES ? datum.type == KILN_BYTES
                                : datum.type == KILN_TEXT;
    if (type == KILN_DATETIME && (datum.type == KILN_INT || datum.type == KILN_DOUBLE) &&
        !condition->literal && !condition->list && !sqlite3_value_frombind(value) &&
        cursor->sql->cursor_count > 1) /* as sql/read/sql_conditions.c does */
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "cannot compare date-time column %.64s.%.64s with a number that may come "
                        "from a column; use CAST(... AS TEXT)",
                        cursor->scan->table->name,
                        cursor->scan->table->columns[condition->column].name);
    if (condition->exact && !fits && datum.type != KILN_DATUM_NULL) {
        datum = (kiln_datum){KILN_TEXT, 1, .data = "x"}; /* each text and blob exceeds a number */
        fits = true;
    } else if (fits && datum.type == KILN_TEXT && type != KILN_DATETIME) {
        fits = !may_miss_numbers(cursor, condition, value, &datum);
    }
    if ((!fits && datum.type != KILN_DATUM_NULL) ||
        (is_search(condition->op) && type != KILN_TEXT) ||
        ++cursor->at[n].count > LIST_VALUES_MAX ||
        cursor->operands.size - cursor->at[n].offset + datum.size > OPERAND_BYTES_MAX)
        cursor->usable &= ~(1U << n);
    else
        partition_datum_put(&cursor->operands, &datum);
    return ftk_buffer_status(&cursor->operands);
}

static ftk_status
operands_read(struct cursor *cursor, sqlite3_value **argv)
{
    const struct scan *scan = cursor->scan;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&cursor->operands);
    cursor->usable = (1U << scan->count) - 1;
    for (uint32_t n = 0; n < scan->count; n++) {
        const struct condition *condition = &scan->conditions[n];
        sqlite3_value *value = argv[n];
        int code = condition->list ? sqlite3_vtab_in_first(argv[n], &value) : SQLITE_OK;

        cursor->at[n] = (struct operand){.offset = cursor->operands.size};
        while (code == SQLITE_OK && has_operand(condition->op) && (cursor->usable >> n & 1) != 0) {
            FTK_TRY(operand_add(cursor, n, value));
            code = condition->list ? sqlite3_vtab_in_next(argv[n], &value) : SQLITE_DONE;
        }
        if (code != SQLITE_OK && code != SQLITE_DONE)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the values of IN"));
        cursor->at[n].size = cursor->operands.size - cursor->at[n].offset;
        FTK_ASSERT(!condition->exact || (cursor->usable >> n & 1) != 0);
    }
    if (scan->table->kind == REMOTE_EACH && (cursor->usable & 3) != 3)
        rc = FTK_FAIL(FTK_INVALID, "the arguments of kiln_each must be texts");
out:
    return rc;
}

static struct ftk_reader
operand_reader(const struct cursor *cursor, uint32_t n)
{
    if (cursor->at[n].size == 0)
        return (struct ftk_reader){0};
    return (struct ftk_reader){
        .left = {cursor->operands.bytes + cursor->at[n].offset, cursor->at[n].size}};
}

/* Add the partitions of a condition's values.  Returns false if one of them could be anywhere. */
static bool
operand_route(const struct cursor *cursor, uint32_t n, struct client_partitions *set)
{
    const struct partition_map *map = cursor->sql->reading->call->map;
    bool is_id =
        cursor->scan->conditions[n].column == ROWID || cursor->scan->table->kind == REMOTE_EACH;
    bool gives_id = !is_id && cursor->scan->conditions[n].column == cursor->scan->table->id_column;
    struct ftk_reader values = operand_reader(cursor, n);

    while (values.left.size > 0) {
        kiln_datum value = partition_datum_get(&values);

        if (value.type == KILN_DOUBLE || (gives_id && value.type != KILN_INT))
            return false;
        if (gives_id)
            client_partitions_add(set,
                                  partition_map_of_id(map, partition_id_of_key(value.integer)));
        else if (value.type == KILN_INT)
            client_partitions_add(set, is_id ? partition_map_of_id(map, (uint64_t)value.integer)
                                             : partition_map_of_integer(map, value.integer));
        else if (value.type != KILN_DATUM_NULL)
            client_partitions_add(
                set, partition_map_of_key(map, (struct ftk_span){value.data, value.size}));
    }
    return true;
}

/* Add the partitions that can have rows which satisfy these conditions. */
static ftk_status
route_find(const struct cursor *cursor, uint32_t mask, struct client_partitions *set)
{
    const struct scan *scan = cursor->scan;
    bool routed = false;
    ftk_status rc = FTK_OK;

    if (scan->table->kind == REMOTE_SCHEMA) {
        client_partitions_add(set, 0);
        return rc;
    }
    for (uint32_t n = 0; n < scan->count; n++)
        if ((mask >> n & 1) != 0 && names_partition(scan, &scan->conditions[n]) &&
            operand_route(cursor, n, set))
            return rc;
    if (scan->table->kind == REMOTE_RECORDS) {
        struct client_sql_equality equalities[CONDITIONS_MAX];
        uint32_t count = 0;

        for (uint32_t n = 0; n < scan->count; n++) {
            const struct condition *at = &scan->conditions[n];

            if ((mask >> n & 1) != 0 && at->op == SQLITE_INDEX_CONSTRAINT_EQ && at->column != ROWID)
                equalities[count++] = (struct client_sql_equality){
                    (uint32_t)at->column, at->collation, operand_reader(cursor, n).left};
        }
        rc = client_sql_unique_route(scan->table, equalities, count, set, &routed);
    }
    if (!routed)
        memset(set, UINT8_MAX, sizeof(*set));
    return rc;
}

/* ---- rows ---- */

/* The cost of all requests of the statement so far, in rows. */
static uint64_t
cost_so_far(const struct client_sql *sql)
{
    return sql->reading->requests * REQUEST_ROWS + sql->reading->rows;
}

static ftk_status
stream_open(struct cursor *cursor, uint32_t mask, uint64_t rows_expected)
{
    const struct remote_table *table = cursor->scan->table;
    const struct split *split = &cursor->sql->split;
    struct request request = {&cursor->before, &cursor->condition, &cursor->after, false};
    struct ftk_buffer *buffers[] = {&cursor->surveys, &cursor->before, &cursor->condition,
                                    &cursor->after, &cursor->values};
    struct client_partitions partitions = split->partitions;
    struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {client__text("SQLPAGE")};
    struct client_stream_options options = {.words = words,
                                            .count = CLIENT_STREAM_WORDS_MAX,
                                            .partitions = &partitions,
                                            .guard = &table->guard,
                                            .rows_expected = rows_expected};
    ftk_status rc;

    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        ftk_buffer_clear(buffers[i]);
    client_sql_surveys_write(cursor->sql, table->kind == REMOTE_SCHEMA ? NULL : table,
                             &cursor->surveys);
    request_write(cursor->scan, cursor, mask, &request);
    client_sql_revision_write(table, request.after);
    if (split->kind != SPLIT_NONE)
        client_sql_append(&cursor->values, &cursor->sql->values);
    else
        FTK_TRY(route_find(cursor, mask, &partitions));
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++) {
        FTK_TRY(ftk_buffer_status(buffers[i]));
        words[i == 0 ? 1 : i + 2] = ftk_buffer_span(buffers[i]);
    }
    words[2] = client__text(request.aggregates ? table->name : "");
    if (table->kind == REMOTE_RECORDS && split->kind != SPLIT_TOP) {
        options.table = client__text(table->name);
        options.records = table->records;
    }
    if (table->kind == REMOTE_EACH) {
        struct ftk_reader argument = operand_reader(cursor, 0);
        kiln_datum name = partition_datum_get(&argument);

        words[2] = (struct ftk_span){name.data, name.size};
    }
    rc = client_stream_open(cursor->sql->reading, &options, &cursor->stream);
out:
    return rc;
}

static ftk_status
scratch_status(const struct client_sql *sql, int code)
{
    if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE)
        return FTK_OK;
    if (code == SQLITE_FULL)
        return FTK_FAIL(FTK_TOOBIG, "the inner tables of the statement exceed 1 GiB or the space "
                                    "for temporary files; filter them further");
    return FTK_FAIL(code == SQLITE_NOMEM ? FTK_NOMEM : FTK_IO, "a temporary table: %s",
                    sqlite3_errmsg(sql->scratch));
}

static ftk_status
row_next(struct cursor *cursor)
{
    const struct scan *scan = cursor->scan;
    uint32_t count = scan->table->column_count;
    struct ftk_reader row;
    ftk_status rc;

    if (cursor->stream != NULL) {
        FTK_TRY(client_stream_next(cursor->stream, &cursor->row));
        cursor->key = (int64_t)partition_key_id(cursor->row.key);
    } else {
        int code = sqlite3_step(scan->lookup);

        cursor->row.ended = code != SQLITE_ROW;
        FTK_TRY(scratch_status(cursor->sql, code));
        cursor->key = sqlite3_column_int64(scan->lookup, 0);
        cursor->row.bytes.bytes = sqlite3_column_blob(scan->lookup, 1);
        cursor->row.bytes.size = (size_t)sqlite3_column_bytes(scan->lookup, 1);
    }
    row = (struct ftk_reader){.left = cursor->row.bytes};
    for (uint32_t i = 0; i < count + cursor->sql->split.partial_count && !cursor->row.ended; i++)
        if (i >= count || is_used(scan, i))
            cursor->columns[i] = partition_datum_get(&row);
    while (cursor->sql->split.kind == SPLIT_TOP && !cursor->row.ended && row.left.size > 0 &&
           !row.failed)
        if (partition_datum_get(&row).integer != 0) /* see nan_tests_write */
            return client_sql_decline(cursor->sql, "a stored NaN among its sort keys");
    if (row.failed)
        rc = client_answer_malformed();
out:
    return rc;
}

static void
stream_close(struct cursor *cursor)
{
    client_stream_close(cursor->stream);
    cursor->stream = NULL;
}

/* ---- inner loops ---- */

/* The text is cleared.  With `statement_out` it is only compiled. */
static ftk_status
scratch_run(struct client_sql *sql, struct ftk_buffer *text, sqlite3_stmt **statement_out)
{
    ftk_status rc;

    ftk_buffer_u8(text, 0);
    FTK_TRY(ftk_buffer_status(text));
    if (sql->scratch == NULL) {
        FTK_TRY(scratch_status(sql, sql_bare_connect("", &sql->scratch) == KILN_OK ? SQLITE_OK
                                                                                   : SQLITE_NOMEM));
        FTK_TRY(scratch_status(sql, sqlite3_exec(sql->scratch, SCRATCH_SETUP, NULL, NULL, NULL)));
    }
    rc = scratch_status(
        sql, statement_out != NULL
                 ? sqlite3_prepare_v2(sql->scratch, (char *)text->bytes, -1, statement_out, NULL)
                 : sqlite3_exec(sql->scratch, (char *)text->bytes, NULL, NULL, NULL));
out:
    ftk_buffer_release(text);
    return rc;
}

static ftk_status
cache_insert(struct cursor *cursor, sqlite3_stmt *insert)
{
    const struct scan *scan = cursor->scan;
    kiln_datum id = {KILN_INT, .integer = cursor->key};
    kiln_datum row = {KILN_BYTES, (uint32_t)cursor->row.bytes.size,
                      .data = cursor->row.bytes.bytes};
    int code = sql_bind(insert, 1, &id, SQLITE_STATIC) | sql_bind(insert, 2, &row, SQLITE_STATIC);
    ftk_status rc;

    for (uint32_t n = 0; n < scan->count; n++) {
        int column = scan->conditions[n].column;

        if ((scan->varying >> n & 1) != 0)
            code |= sql_bind(insert, 3 + (int)n, column == ROWID ? &id : &cursor->columns[column],
                             SQLITE_STATIC);
    }
    rc = scratch_status(cursor->sql, code != SQLITE_OK ? code : sqlite3_step(insert));
    sqlite3_reset(insert);
    return rc;
}

/* Copy the rows that satisfy the conditions which have been the same in all runs. */
static ftk_status
cache_fill(struct cursor *cursor)
{
    struct client_sql *sql = cursor->sql;
    struct scan *scan = cursor->scan;
    uint32_t number = ++sql->cache_count;
    struct ftk_buffer text = {0};
    sqlite3_stmt *insert = NULL;
    ftk_status rc;

    ftk_buffer_printf(&text, "CREATE TABLE t%u(id, bytes", number);
    for (uint32_t n = 0; n < scan->count; n++)
        ftk_buffer_printf(&text, ", v%u%s", n,
                          converts(scan, scan->conditions[n].column) ? " NUMERIC" : "");
    ftk_buffer_u8(&text, ')');
    FTK_TRY(scratch_run(sql, &text, NULL));
    ftk_buffer_printf(&text, "INSERT INTO t%u VALUES (?, ?", number);
    for (uint32_t n = 0; n < scan->count; n++)
        ftk_buffer_printf(&text, ", ?");
    ftk_buffer_u8(&text, ')');
    FTK_TRY(scratch_run(sql, &text, &insert));
    FTK_TRY(stream_open(cursor, cursor->usable & ~scan->varying, 0));
    while ((rc = row_next(cursor)) == FTK_OK && !cursor->row.ended)
        FTK_TRY(cache_insert(cursor, insert));
    FTK_TRY(rc);
    for (uint32_t n = 0; n < scan->count; n++) {
        if ((scan->varying >> n & 1) == 0 || is_search(scan->conditions[n].op))
            continue;
        ftk_buffer_printf(&text, "CREATE INDEX i%u_%u ON t%u(", number, n, number);
        subject_write(scan, n, true, &text);
        ftk_buffer_u8(&text, ')');
        FTK_TRY(scratch_run(sql, &text, NULL));
    }
    scan->cache = number;
    scan->lookup_mask = UINT32_MAX;
out:
    sqlite3_finalize(insert);
    stream_close(cursor);
    return rc;
}

static ftk_status
cache_open(struct cursor *cursor)
{
    struct scan *scan = cursor->scan;
    uint32_t mask = cursor->usable & scan->varying;
    struct ftk_buffer text = {0};
    bool lists = false;
    ftk_status rc;

    for (uint32_t n = 0; n < scan->count; n++) {
        mask &= ~((uint32_t)is_search(scan->conditions[n].op) << n);
        lists |= scan->conditions[n].list && (mask >> n & 1) != 0;
    }
    ftk_buffer_clear(&cursor->values);
    ftk_buffer_printf(&text, "SELECT id, bytes FROM t%u", scan->cache);
    where_write(scan, cursor, mask, true, &text);
    ftk_buffer_printf(&text, " ORDER BY rowid");
    FTK_TRY(ftk_buffer_status(&cursor->values));
    if (lists || mask != scan->lookup_mask) {
        sqlite3_finalize(scan->lookup);
        scan->lookup = NULL;
        scan->lookup_mask = mask;
        FTK_TRY(scratch_run(cursor->sql, &text, &scan->lookup));
    }
    sqlite3_reset(scan->lookup);
    rc = scratch_status(cursor->sql,
                        client_sql_bind(scan->lookup, ftk_buffer_span(&cursor->values)));
out:
    ftk_buffer_release(&text);
    return rc;
}

/* Note which operands vary, and decide whether this run should read a copy. */
static bool
run_is_cached(struct cursor *cursor)
{
    struct scan *scan = cursor->scan;
    uint32_t varying = scan->varying;

    for (uint32_t n = 0; n < scan->count; n++) {
        struct ftk_span operand = operand_reader(cursor, n).left;
        uint64_t checksum = ftk_checksum(operand.bytes, operand.size, cursor->usable >> n & 1);

        scan->first[n] = scan->runs == 0 ? checksum : scan->first[n];
        scan->varying |= (uint32_t)(checksum != scan->first[n]) << n;
    }
    if (scan->varying != varying)
        scan->cache = 0;
    if (scan->runs++ == 0 || (scan->table->kind == REMOTE_EACH && (scan->varying & 3) != 0))
        return false;
    return scan->varying == 0 || scan->cost > scan->table->records;
}

/* ---- the module ---- */

static int
scan_filter(sqlite3_vtab_cursor *base, int number, const char *text, int argc, sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    struct client_sql *sql = cursor->sql;
    struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[number];
    uint64_t cost = cost_so_far(sql);
    ftk_status rc;

    (void)text, (void)argc;
    stream_close(cursor);
    cursor->scan = scan;
    cursor->row.ended = true;
    FTK_TRY(operands_read(cursor, argv));
    if (sql->probe != NULL) {
        rc = route_find(cursor, cursor->usable, sql->probe);
        goto out;
    }
    if (run_is_cached(cursor)) {
        FTK_TRY(scan->cache == 0 ? cache_fill(cursor) : FTK_OK);
        FTK_TRY(cache_open(cursor));
    } else {
        FTK_TRY(stream_open(cursor, cursor->usable,
                            sql->split.kind != SPLIT_NONE ? sql->split.rows_expected : FIRST_ROWS));
        scan->cost += cost_so_far(sql) - cost;
    }
    rc = row_next(cursor);
out:
    return report(sql, rc);
}

static int
scan_next(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;
    uint64_t cost = cost_so_far(cursor->sql);
    ftk_status rc = row_next(cursor);

    cursor->scan->cost += cost_so_far(cursor->sql) - cost;
    return report(cursor->sql, rc);
}

static int
scan_eof(sqlite3_vtab_cursor *base)
{
    return ((struct cursor *)base)->row.ended;
}

static int
scan_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    sql_result(context, &((struct cursor *)base)->columns[column]);
    return SQLITE_OK;
}

static int
scan_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = ((struct cursor *)base)->key;
    return SQLITE_OK;
}

static int
scan_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    const struct remote_table *table = ((struct vtab *)vtab)->table;
    size_t width = table->column_count + table->sql->split.partial_count;
    struct cursor *cursor;
    ftk_status rc = ftk_zalloc(sizeof(*cursor) + width * sizeof(kiln_datum), (void **)&cursor);

    if (rc == FTK_OK) {
        cursor->sql = table->sql;
        cursor->sql->cursor_count++;
        *cursor_out = &cursor->base;
    }
    return report(table->sql, rc);
}

static int
scan_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    FTK_ASSERT(cursor->sql->cursor_count > 0);
    cursor->sql->cursor_count--;
    stream_close(cursor);
    ftk_buffer_release(&cursor->operands);
    ftk_buffer_release(&cursor->surveys);
    ftk_buffer_release(&cursor->before);
    ftk_buffer_release(&cursor->condition);
    ftk_buffer_release(&cursor->after);
    ftk_buffer_release(&cursor->values);
    ftk_free(cursor);
    return SQLITE_OK;
}

static int
scan_connect(sqlite3 *sqlite, void *context, int argc, const char *const *argv,
             sqlite3_vtab **vtab_out, char **error_out)
{
    struct remote_table *table = context;
    const struct ftk_buffer *hidden = &table->sql->split.declarations;
    struct ftk_buffer text = {0};
    struct vtab *vtab;
    int code;

    (void)argc, (void)argv, (void)error_out;
    ftk_buffer_printf(&text, "%s", table->declaration);
    if (hidden->size > 0 && text.size > 0) {
        text.size--;
        client_sql_append(&text, hidden);
        ftk_buffer_printf(&text, ")");
    }
    code = text.failed ? SQLITE_NOMEM : sqlite3_declare_vtab(sqlite, (char *)text.bytes);
    ftk_buffer_release(&text);
    if (code != SQLITE_OK || FTK_NEW(&vtab) != FTK_OK)
        return code != SQLITE_OK ? code : SQLITE_NOMEM;
    vtab->table = table;
    *vtab_out = &vtab->base;
    return SQLITE_OK;
}

static int
scan_disconnect(sqlite3_vtab *vtab)
{
    ftk_free(vtab);
    return SQLITE_OK;
}

const sqlite3_module client_sql_module = {
    .xConnect = scan_connect,
    .xBestIndex = scan_plan,
    .xDisconnect = scan_disconnect,
    .xOpen = scan_open,
    .xClose = scan_close,
    .xFilter = scan_filter,
    .xNext = scan_next,
    .xEof = scan_eof,
    .xColumn = scan_column,
    .xRowid = scan_rowid,
    .xFindFunction = sql_vtab_find_function,
};

void
client_sql_scans_free(struct client_sql *sql)
{
    for (size_t i = 0; i < sql->scans.size / sizeof(void *); i++) {
        struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[i];

        for (uint32_t n = 0; n < scan->count; n++)
            ftk_free(scan->conditions[n].collation);
        sqlite3_finalize(scan->lookup);
        ftk_free(scan);
    }
    ftk_buffer_release(&sql->scans);
    sqlite3_close(sql->scratch);
}
