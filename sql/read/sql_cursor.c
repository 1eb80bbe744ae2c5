/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_cursor.c -- the module of a table, and its cursor.
 *
 * A cursor serves SQLite from a batch of rows, which has one of four sources:
 *   QUERY   a running kiln_query
 *   BLANK   a count.  If SQLite reads nothing from the first rows, as for count(*), the others are
 *           only counted.  Should it read one after all, the query catches up
 *   GROUPS  all rows, hashed by the keys of a GROUP BY
 *   JOIN    one bucket of a hash join
 */
#include <math.h>

#include "sql/catalog/sql_record_column.h"
#include "sql/catalog/sql_shapes.h"
#include "sql/read/sql_foreign.h"
#include "sql/read/sql_index_use.h"
#include "sql/read/sql_inspect.h"
#include "sql/read/sql_seek.h"
#include "sql/read/sql_unconverted.h"
#include "sql/sql_assert.h"
#include "sql/sql_for_update.h"
#include "sql/sql_write_internal.h"

enum source { DONE, QUERY, BLANK, GROUPS, JOIN };
enum {
    BLANK_AFTER_ROWS = 64,
    FIRST_BATCH_ROWS_MAX = 1024,
    INNER_LIST_MAX = 64,
    SHORT_RUN_READS = 256,
    SQLITE_TERMINATES = 3043000, /* from this version on, that needs no allocation */
    PROBE_ROWS = 2,              /* a driver that wants one row may read one ahead */
    PORTION_SPARE_ROWS = 4,      /* SQLite drops those before the bound of a row value */
    PORTION_GROWTH_MAX = 32,
    PORTION_ROWS_MAX = 1 << 17
};

struct cursor {
    sqlite3_vtab_cursor base;
    uint64_t left; /* rows of the batch, with the current one; 0: the end */
    const kiln_datum *row;
    const uint64_t *id;
    uint32_t width;
    bool touched;       /* SQLite has read from a row of this run */
    bool terminates;    /* SQLite would allocate again to add a zero to a text */
    bool is_long;       /* a run has needed a second batch */
    bool may_keep;      /* the statement may be an UPDATE of this table */
    bool measures;      /* SQL_PLAN_MEASURES */
    bool tags;          /* its values need sql_value_tag */
    bool has_checks;    /* `checks` has been found for this plan */
    uint32_t key_count; /* so many slots are in `key` instead of the row */
    const kiln_datum *key;
    const int *slots;
    int column_count; /* of the table, without its null tests */
    enum source source;
    kiln_sql *sql;
    struct sql_plan *plan;
    const char *code;
    struct sql_inspection inspection;
    struct sql_checks checks;
    kiln_query *query;  /* of the current run; NULL: it uses none */
    bool last;          /* the query has no further batch */
    uint64_t delivered; /* rows that the query has returned since its start */
    uint64_t wanted;    /* LIMIT plus OFFSET; 0: unknown */
    uint64_t portion;   /* the limit of a query that sorts; 0: none */
    uint64_t passed;    /* rows of its earlier portions */
    uint64_t blank_count;
    struct sql_chunk *chunk; /* the next one */
    uint32_t chunk_row;
    size_t bucket; /* the next one */
    int64_t time;  /* the last instant that SQLite has read, and its text; empty: none */
    char time_text[SQL_TIME_BYTES];
};

static void
batch_set(struct cursor *cursor, const kiln_datum *values, const uint64_t *ids, uint64_t count)
{
    cursor->row = values;
    cursor->id = ids;
    cursor->left = count;
}

/* ---- QUERY and BLANK ------------------------------------------------------------------------- */

static kiln_status
query_start(struct cursor *cursor, enum sql_purpose purpose, kiln_slice after,
            kiln_query **query_out)
{
    struct sql_plan *plan = cursor->plan;
    kiln_query_args args = sql_plan_args(plan);
    kiln_status rc = sql_plan_query(plan, purpose, query_out);

    args.limit = cursor->portion;
    args.after = after;
    if (rc != KILN_OK)
        return rc;
    kiln_query_expect(
        *query_out, purpose == SQL_FOR_ROWS ? sql_rows_expected(&plan->choice, cursor->wanted) : 0);
    return sql_query_status(cursor->sql, kiln_query_start(*query_out, cursor->sql->txn, &args));
}

static kiln_status
query_next(struct cursor *cursor, uint32_t row_max)
{
    kiln_rows rows;
    kiln_status rc = cursor->last
                         ? KILN_NOTFOUND
                         : kiln_query_next(cursor->query, cursor->sql->txn, row_max, &rows);

    cursor->left = 0;
    cursor->last = rc != KILN_OK || rows.last != 0;
    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? KILN_OK : sql_query_status(cursor->sql, rc);
    batch_set(cursor, rows.values, rows.ids, rows.count);
    cursor->delivered += rows.count;
    return KILN_OK;
}

static kiln_status
blank_begin(struct cursor *cursor)
{
    kiln_query *counter;
    kiln_rows rows;
    kiln_status rc;

    SQL_TRY(query_start(cursor, SQL_FOR_COUNT, (kiln_slice){0}, &counter));
    SQL_TRY(sql_query_status(cursor->sql, kiln_query_next(counter, cursor->sql->txn, 1, &rows)));
    uint64_t total = (uint64_t)rows.values[0].integer;
    cursor->blank_count = total > cursor->delivered ? total - cursor->delivered : 0;
    cursor->source = BLANK;
    cursor->left = cursor->blank_count;
out:
    return rc;
}

/* Moves the query to the current row.  cursor->left is 0 if that has been deleted meanwhile. */
static kiln_status
blank_end(struct cursor *cursor)
{
    uint64_t skipped = cursor->blank_count - cursor->left;
    kiln_status rc = sql_read(cursor->sql);

    SQL_REQUIRE(cursor->sql, cursor->left <= cursor->blank_count && !cursor->touched);
    cursor->source = QUERY;
    while (rc == KILN_OK && (rc = query_next(cursor, 0)) == KILN_OK && cursor->left > 0 &&
           cursor->left <= skipped)
        skipped -= cursor->left;
    if (rc == KILN_OK && cursor->left > 0)
        batch_set(cursor, cursor->row + skipped * cursor->width, cursor->id + skipped,
                  cursor->left - skipped);
    return rc;
}

/* A portion costs as much as it reads, so the next may have that many rows.  0: all the rest. */
static uint64_t
portion_next(const struct cursor *cursor)
{
    kiln_query_stat stat = {.size = sizeof(stat)};
    uint64_t rows = cursor->portion * PORTION_GROWTH_MAX;

    if (cursor->portion >= PORTION_ROWS_MAX / PORTION_GROWTH_MAX)
        return 0;
    if (cursor->sql->remote == NULL && kiln_query_stat_get(cursor->query, &stat) == KILN_OK &&
        cursor->portion + stat.entries_read + stat.records_read < rows)
        rows = cursor->portion + stat.entries_read + stat.records_read;
    return rows;
}

static kiln_status
query_refill(struct cursor *cursor)
{
    const struct sql_choice *choice = &cursor->plan->choice;
    bool past_limit = cursor->portion != 0 && cursor->delivered == cursor->portion;
    kiln_slice position;
    kiln_status rc = KILN_OK;

    cursor->left = 0;
    if (cursor->last && !past_limit)
        return KILN_OK;
    SQL_TRY(sql_read(cursor->sql));
    if (!cursor->is_long)
        SQL_TRY(sql_growth_check(cursor->plan->table));
    cursor->is_long = true;
    if (past_limit) {
        cursor->portion = portion_next(cursor);
        cursor->passed += cursor->delivered;
        if (cursor->sql->remote != NULL)
            SQL_TRY(sql_remote_fetch_run(
                cursor->plan, cursor->portion != 0 ? cursor->passed + cursor->portion : 0));
        SQL_KILN(cursor->sql, kiln_query_position(cursor->query, &position));
        SQL_TRY(query_start(cursor, SQL_FOR_ROWS, position, &cursor->query));
        cursor->delivered = 0;
        cursor->last = false;
    }
    if (!cursor->touched && cursor->delivered >= BLANK_AFTER_ROWS && cursor->wanted == 0 &&
        choice->order_count == 0)
        rc = blank_begin(cursor);
    else
        rc = query_next(cursor, 0);
out:
    return rc;
}

static kiln_status
query_begin(struct cursor *cursor, enum sql_purpose purpose)
{
    const struct sql_choice *choice = &cursor->plan->choice;
    uint64_t first_rows = cursor->wanted != 0 ? cursor->wanted : cursor->plan->first_rows;
    bool sorts = (choice->flags & SQL_PLAN_SORTS) != 0;

    cursor->portion = sorts ? sql_rows_expected(choice, cursor->wanted) : 0;
    if (sorts && choice->condition_count > 0 && cursor->sql->remote == NULL)
        cursor->portion += PORTION_SPARE_ROWS;
    cursor->passed = 0;
    kiln_status rc =
        cursor->sql->remote != NULL ? sql_remote_fetch_run(cursor->plan, cursor->portion) : KILN_OK;
    if (rc == KILN_OK)
        rc = query_start(cursor, purpose, (kiln_slice){0}, &cursor->query);
    cursor->source = QUERY;
    cursor->last = false;
    cursor->delivered = 0;
    if (rc != KILN_OK)
        return rc;
    return query_next(cursor, first_rows <= FIRST_BATCH_ROWS_MAX ? (uint32_t)first_rows : 0);
}

/* Passes on the result of a read.  After the last row of a seek's step, it begins the next. */
static kiln_status
ties_leave(struct cursor *cursor, kiln_status rc)
{
    while (rc == KILN_OK && cursor->left == 0 && cursor->plan->ties > 0) {
        rc = sql_seek_select(cursor->plan, cursor->plan->ties - 1);
        rc = rc == KILN_OK ? sql_read(cursor->sql) : rc;
        rc = rc == KILN_OK ? query_begin(cursor, SQL_FOR_ROWS) : rc;
    }
    return rc;
}

/* ---- GROUPS and JOIN ------------------------------------------------------------------------- */

static void
groups_refill(struct cursor *cursor)
{
    const struct sql_buckets *buckets = &cursor->plan->buckets;

    if (cursor->chunk == NULL && cursor->bucket < buckets->count) {
        cursor->key = buckets->slots[cursor->bucket]->key;
        cursor->chunk = buckets->slots[cursor->bucket++]->first;
    }
    cursor->left = 0;
    if (cursor->chunk != NULL) {
        batch_set(cursor, sql_chunk_values(cursor->chunk), cursor->chunk->ids,
                  cursor->chunk->count);
        cursor->chunk = cursor->chunk->next;
    }
}

/* Beyond the memory limit it starts again with kiln's sort, which spills. */
static kiln_status
groups_begin(struct cursor *cursor)
{
    struct sql_plan *plan = cursor->plan;
    struct sql_buckets *buckets = &plan->buckets;
    uint64_t bytes_max = cursor->sql->options.memory_bytes_max;
    uint32_t key_count = plan->choice.order_count;
    kiln_status rc;

    sql_buckets_free(buckets);
    buckets->key_count = key_count;
    buckets->width = plan->width - key_count;
    SQL_TRY(query_begin(cursor, SQL_FOR_ROWS));
    while (cursor->left > 0) {
        const kiln_datum *row = cursor->row;
        bool fits =
            sql_buckets_bytes(buckets) <= (bytes_max != 0 ? bytes_max : SQL_BUCKETS_BYTES_DEFAULT);
        for (uint32_t i = 0, run; i < cursor->left && fits; i += run) {
            const kiln_datum *first = row;
            for (run = 1, row += plan->width;
                 i + run < cursor->left && sql_keys_same(first, row, key_count); run++)
                row += plan->width;
            fits = sql_buckets_load(buckets, first, cursor->id + i, first + key_count, run,
                                    plan->width);
        }
        if (!fits) {
            sql_buckets_free(buckets);
            rc = query_begin(cursor, SQL_FOR_ORDERED);
            goto out;
        }
        SQL_TRY(query_next(cursor, 0));
    }
    if (!sql_buckets_sort(buckets, plan->choice.descending))
        SQL_TRY(sql_no_memory(cursor->sql));
    cursor->source = GROUPS;
    cursor->key_count = key_count;
    cursor->width = buckets->width;
    cursor->chunk = NULL;
    cursor->bucket = 0;
    groups_refill(cursor);
out:
    return rc;
}

/* A batch is one row that satisfies the other conditions. */
static void
join_refill(struct cursor *cursor)
{
    cursor->left = 0;
    for (; cursor->chunk != NULL; cursor->chunk = cursor->chunk->next, cursor->chunk_row = 0) {
        while (cursor->chunk_row < cursor->chunk->count) {
            size_t number = cursor->chunk_row++;
            const kiln_datum *row = sql_chunk_values(cursor->chunk) + number * cursor->width;
            if (sql_join_accepts(cursor->plan, cursor->chunk->ids[number], row)) {
                batch_set(cursor, row, &cursor->chunk->ids[number], 1);
                return;
            }
        }
    }
}

static void
join_begin(struct cursor *cursor)
{
    struct sql_bucket *bucket = sql_join_find(cursor->plan);

    cursor->source = JOIN;
    cursor->chunk = bucket != NULL ? bucket->first : NULL;
    cursor->chunk_row = 0;
    join_refill(cursor);
}

/* ---- starting a run -------------------------------------------------------------------------- */

/* If SQLite has left a lookup at its first row, as for EXISTS, the next one begins with one row.
 * Returns whether the run was short. */
static bool
run_end(struct cursor *cursor)
{
    struct sql_plan *plan = cursor->plan;
    bool is_short = cursor->source == QUERY && cursor->last && cursor->delivered < BLANK_AFTER_ROWS;

    if (cursor->query != NULL && (plan->choice.flags & SQL_PLAN_JOINS) != 0) {
        bool few =
            sql_join_account(plan, cursor->query) < SHORT_RUN_READS && cursor->source == QUERY;
        plan->first_rows = few && cursor->left > 0 && cursor->delivered == cursor->left;
        is_short |= few;
    } else if (cursor->source == QUERY && (plan->choice.flags & SQL_PLAN_SORTS) == 0) {
        bool abandoned = cursor->left > 0 && cursor->delivered - cursor->left < PROBE_ROWS;
        plan->first_rows = abandoned ? PROBE_ROWS : 0;
    }
    is_short |= cursor->source == JOIN;
    cursor->query = NULL;
    cursor->source = DONE;
    cursor->left = 0;
    return is_short;
}

/* The values are copied, because a later query of the run needs them too. */
static kiln_status
conditions_bind(struct sql_plan *plan, sqlite3_value **argv, struct sql_inspection inspection,
                bool *never_out)
{
    struct sql_binding binding = {.sql = plan->table->sql, .arena = &plan->lists};
    kiln_status rc = KILN_OK;

    *never_out = false;
    sql_arena_reset(&plan->lists);
    for (uint32_t i = 0; i < plan->choice.condition_count - plan->choice.seek_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        kiln_datum *value = &plan->values[i];
        binding.list_max =
            plan->runs > 0 ? INNER_LIST_MAX : KILN_QUERY_LIST_MAX / plan->choice.condition_count;
        SQL_TRY(sql_operand_bind(&binding, plan->table, condition, argv[i], &plan->ops[i], value));
        if ((inspection.in_row >> i & 1) != 0 && sqlite3_value_type(argv[i]) <= SQLITE_FLOAT &&
            !sqlite3_value_frombind(argv[i]))
            SQL_TRY(sql_row_number_refuse(plan->table, condition->column));
        if (!sql_arena_keep(&plan->lists, value))
            SQL_TRY(sql_no_memory(binding.sql));
        if ((condition->folded && plan->ops[i] == KILN_OP_EQ) || (inspection.ignored >> i & 1) != 0)
            plan->ops[i] = SQL_ALWAYS;
        if (!condition->exact && (plan->ops[i] == KILN_OP_EQ || plan->ops[i] == KILN_OP_IN))
            SQL_TRY(sql_foreign_numbers_add(&binding, plan->table, condition->column, &plan->ops[i],
                                            value));
        /* Invariant 5: SQLite checks each condition that a run ignores or widens. */
        SQL_TRY(SQL_CHECK(plan->table->sql, !condition->exact || (plan->ops[i] != SQL_ALWAYS &&
                                                                  plan->ops[i] < SQL_OR_DIGITS)));
        /* An id from 2^63 on appears in SQL as a negative rowid. */
        if (condition->column == SQL_ROWID && plan->ops[i] == KILN_OP_EQ &&
            value->type == KILN_INT && value->integer < 0)
            value->type = KILN_DATUM_ID;
        *never_out |= plan->ops[i] == SQL_NEVER;
    }
out:
    return rc;
}

static uint64_t
rows_wanted(const struct sql_choice *choice, sqlite3_value **argv)
{
    if ((choice->flags & SQL_PLAN_LIMIT) == 0)
        return 0;
    int64_t limit = sqlite3_value_int64(argv[choice->condition_count]), offset = 0;
    if ((choice->flags & SQL_PLAN_OFFSET) != 0)
        offset = sqlite3_value_int64(argv[choice->condition_count + 1]);
    return limit > 0 ? (uint64_t)limit + (uint64_t)(offset > 0 ? offset : 0) : 0;
}

static bool
ignores_key(const struct cursor *cursor)
{
    for (uint32_t i = 0; cursor->inspection.ignored >> i != 0; i++)
        if ((cursor->inspection.ignored >> i & 1) != 0 &&
            sql_condition_is_key(&cursor->plan->choice.conditions[i]))
            return true;
    return false;
}

static kiln_status
run_begin(struct cursor *cursor, sqlite3_value **argv)
{
    struct sql_plan *plan = cursor->plan;
    /* A hash join would use an ignored equality as its key. */
    const bool joins = (plan->choice.flags & SQL_PLAN_JOINS) != 0 && cursor->sql->remote == NULL &&
                       !ignores_key(cursor);
    bool never;
    uint32_t ties = 0;
    kiln_status rc;

    cursor->slots = plan->slots;
    cursor->column_count = (int)plan->table->column_count;
    cursor->width = plan->width;
    cursor->key_count = 0;
    cursor->touched = false;
    plan->ties = 0;
    cursor->may_keep = plan->choice.used == UINT64_MAX && !sql_write_may_aggregate(cursor->sql);
    cursor->measures = (plan->choice.flags & SQL_PLAN_MEASURES) != 0;
    cursor->wanted = rows_wanted(&plan->choice, argv);
    if ((plan->choice.flags & SQL_PLAN_REFUSED) != 0)
        SQL_TRY(sql_fail(cursor->sql, KILN_UNSUPPORTED,
                         "cannot compare a text with a date-time column of table %s in this join; "
                         "write the date-time column on the left",
                         plan->table->name));
    SQL_TRY(sql_read(cursor->sql));
    if (joins)
        sql_join_validate(plan);
    SQL_TRY(conditions_bind(plan, argv, cursor->inspection, &never));
    if (never)
        goto out;
    if (cursor->inspection.has_checks && !cursor->has_checks)
        SQL_TRY(sql_checks_find(plan, &cursor->checks));
    cursor->has_checks = cursor->inspection.has_checks;
    if (plan->choice.seek_count > 0)
        SQL_TRY(sql_seek_bind(plan, argv, &ties));
    if (joins)
        SQL_TRY(sql_join_prepare(plan));
    if (joins && plan->hashed) { /* the hash table has the data that this run must see */
        SQL_TRY(SQL_CHECK(cursor->sql, plan->epoch == cursor->sql->epoch &&
                                           plan->changes == plan->table->changes));
        join_begin(cursor);
    } else if ((plan->choice.flags & SQL_PLAN_GROUPS) != 0) {
        rc = groups_begin(cursor);
    } else {
        if (ties > 0)
            SQL_TRY(sql_seek_select(plan, ties));
        rc = ties_leave(cursor, query_begin(cursor, SQL_FOR_ROWS));
        if (rc == KILN_OK && cursor->left == 0)
            sql_miss_report(plan);
    }
out:
    return rc;
}

/* ---- the methods ----------------------------------------------------------------------------- */

static int
table_connect(sqlite3 *sqlite, void *registered, int argc, const char *const *argv,
              sqlite3_vtab **vtab_out, char **error_out)
{
    struct sql_table *table = registered;
    kiln_status rc = sql_table_load(table);

    (void)sqlite;
    (void)argc;
    (void)argv;
    sql_idle(table->sql);
    if (rc != KILN_OK) {
        table->sql->reported = true;
        *error_out = sqlite3_mprintf("%s", table->sql->message);
        return sql_code(rc);
    }
    char *text = sql_table_text(table, SQL_FORM_VIRTUAL);
    for (int i = (int)table->column_count; text != NULL && sql_null_tested(table, i) >= 0; i++)
        text =
            sqlite3_mprintf("%.*z, \"" SQL_NULL_TEST_PREFIX "%w\" HIDDEN)", (int)strlen(text) - 1,
                            text, table->columns[sql_null_tested(table, i)].name);
    if (text != NULL && sql_record_column(table) >= 0)
        text = sqlite3_mprintf("%.*z, " SQL_RECORD_COLUMN " INT HIDDEN PRIMARY KEY) WITHOUT ROWID",
                               (int)strlen(text) - 1, text);
    int code = sql_vtab_new(table->sql, table, text, vtab_out);
    sqlite3_free(text);
    return code;
}

static int
cursor_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    kiln_sql *sql = ((struct sql_vtab *)vtab)->sql;
    int code = sql_cursor_begin(vtab);

    if (code != SQLITE_OK)
        return code;
    struct cursor *cursor = sql->spare_cursor;
    if (cursor == NULL)
        cursor = sqlite3_malloc(sizeof(*cursor));
    if (cursor == NULL) {
        sql_cursor_end(sql);
        return SQLITE_NOMEM;
    }
    sql->spare_cursor = NULL;
    *cursor =
        (struct cursor){.sql = sql, .terminates = sqlite3_libversion_number() < SQLITE_TERMINATES};
    *cursor_out = &cursor->base;
    return SQLITE_OK;
}

static void
plan_leave(struct cursor *cursor)
{
    if (cursor->plan != NULL) {
        /* Inside BEGIN or a subquery, a short lookup is likely to be repeated on this snapshot. */
        const kiln_sql *sql = cursor->sql;
        bool again =
            run_end(cursor) && !sql_has_own_writer(sql) && cursor->plan->choice.order_count == 0 &&
            (sql->txn_state == SQL_TXN_PINNED || (sql->cursor_count > 1 && !sql_is_external(sql)));
        sql_plan_return(cursor->plan, !again);
    }
    if (cursor->has_checks || cursor->checks.items != NULL)
        sql_checks_free(&cursor->checks);
    cursor->has_checks = false;
    cursor->plan = NULL;
    cursor->code = NULL;
}

static int
cursor_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;
    kiln_sql *sql = cursor->sql;

    plan_leave(cursor);
    sqlite3_free(sql->spare_cursor);
    sql->spare_cursor = cursor;
    sql_cursor_end(sql);
    return SQLITE_OK;
}

enum { PLAN_INSPECTED = SQL_PLAN_DOUBTS | SQL_PLAN_MAY_DRAW | SQL_PLAN_DRAWS };

static int
cursor_filter(sqlite3_vtab_cursor *base, int code_offset, const char *text, int argc,
              sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    const char *code = text + code_offset;
    kiln_status rc = KILN_OK;

    if (cursor->code == code) {
        (void)run_end(cursor);
    } else {
        plan_leave(cursor);
        SQL_TRY(sql_plan_take(((struct sql_vtab *)base->pVtab)->table, code, &cursor->plan));
        cursor->inspection = (struct sql_inspection){0};
        if (!cursor->sql->owns_sqlite || (cursor->plan->choice.flags & PLAN_INSPECTED) != 0)
            SQL_TRY(sql_inspect(cursor->plan, code, &cursor->inspection));
        cursor->tags =
            cursor->sql->copies.copier != SQL_COPIER_NONE || sql_plan_reads_widened(cursor->plan);
        cursor->code = code;
    }
    SQL_TRY(SQL_CHECK(cursor->sql, cursor->sql->cursor_count > 0));
    SQL_TRY(SQL_CHECK(cursor->sql, argc >= (int)cursor->plan->choice.condition_count));
    rc = run_begin(cursor, argv);
out:
    return sql_report(base->pVtab, rc);
}

__attribute__((noinline)) static int
cursor_refill(struct cursor *cursor)
{
    if (cursor->source == QUERY)
        return sql_report(cursor->base.pVtab, ties_leave(cursor, query_refill(cursor)));
    if (cursor->source == GROUPS)
        groups_refill(cursor);
    else if (cursor->source == JOIN)
        join_refill(cursor);
    else
        cursor->left = 0;
    return SQLITE_OK;
}

static int
cursor_next(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    if (cursor->left <= 1)
        return cursor_refill(cursor);
    cursor->left--;
    if (cursor->source != BLANK) {
        cursor->row += cursor->width;
        cursor->id++;
    }
    return SQLITE_OK;
}

static int
cursor_eof(sqlite3_vtab_cursor *base)
{
    return ((struct cursor *)base)->left == 0;
}

__attribute__((noinline)) static int
first_touch(struct cursor *cursor)
{
    kiln_status rc = cursor->source == BLANK ? blank_end(cursor) : KILN_OK;

    if (rc == KILN_OK && cursor->left == 0)
        rc = sql_fail(cursor->sql, KILN_STATE, "the current row has been deleted");
    cursor->touched = rc == KILN_OK;
    return sql_report(cursor->base.pVtab, rc);
}

/* Call it after setting the result.  `is_json`: the text stands for an object or an array. */
__attribute__((noinline)) static kiln_status
result_tag(const struct cursor *cursor, sqlite3_context *context, int column,
           const kiln_datum *value, bool is_json)
{
    const struct sql_table *table = cursor->plan->table;
    const kiln_status rc = sql_checks_apply(&cursor->checks, table, column, value);

    if (rc != KILN_OK)
        return rc;
    return sql_value_tag(cursor->sql, &table->columns[column], value, is_json, context);
}

/* A value that the query does not have: JSON, or the text of a MATCH. */
__attribute__((noinline)) static int
record_column(struct cursor *cursor, sqlite3_context *context, int column)
{
    struct sql_table *table = cursor->plan->table;
    kiln_sql *sql = cursor->sql;
    const struct sql_column *owner = &table->columns[column];
    kiln_datum value;
    char *json;
    kiln_status rc;

    owner = owner->json_path != NULL ? &table->columns[owner->json_of - 1] : owner;
    SQL_TRY(sql_read(sql));
    rc = kiln_record_get_fields(sql->txn, table->container, *cursor->id, owner->path, 1,
                                sql->record);
    if (rc == KILN_NOTFOUND)
        return SQLITE_OK; /* it was deleted while the statement was open */
    SQL_KILN(sql, rc);
    if (table->columns[column].json_path != NULL) {
        SQL_TRY(sql_path_result(table, column, sql->record, context, &value));
        rc = sql_checks_apply(&cursor->checks, table, column, &value);
        goto out;
    }
    SQL_TRY(sql_value_of_column(sql, &table->columns[column], sql->record, &value, &json));
    sql_shape_note(sql, &table->columns[column], &value, json != NULL);
    if (json != NULL)
        sqlite3_result_text(context, json, -1, SQLITE_TRANSIENT);
    else
        sql_result(context, &value);
    rc = result_tag(cursor, context, column, &value, json != NULL);
    sqlite3_free(json);
out:
    return sql_report(cursor->base.pVtab, rc);
}

/* SQLite reads a column again for each use, as for both the key and the row of a GROUP BY.
 * Given a size instead of the zero, it would grow its copy for a function that reads the text. */
static void
time_column(struct cursor *cursor, sqlite3_context *context, int64_t time)
{
    if (cursor->time_text[0] == '\0' || cursor->time != time) {
        cursor->time = time;
        cursor->time_text[sql_time_format(time, cursor->time_text)] = '\0';
    }
    sqlite3_result_text(context, cursor->time_text, -1, SQLITE_TRANSIENT);
}

static inline const kiln_datum *
slot_value(const struct cursor *cursor, int slot)
{
    return (uint32_t)slot < cursor->key_count ? &cursor->key[slot]
                                              : &cursor->row[(uint32_t)slot - cursor->key_count];
}

/* The record column, or a null test.  A corrected statement uses the tested column too, so that has
 * a slot. */
__attribute__((noinline)) static int
added_column(const struct cursor *cursor, sqlite3_context *context, int column)
{
    const int tested = sql_null_tested(cursor->plan->table, column);

    if (tested < 0) {
        sqlite3_result_int64(context, (int64_t)*cursor->id);
        return SQLITE_OK;
    }
    const int slot = cursor->slots[tested];
    const kiln_datum *value = slot >= 0 ? slot_value(cursor, slot) : NULL;

    if (value != NULL)
        sqlite3_result_int(context, value->type == KILN_DATUM_NULL ||
                                        (value->type == KILN_DOUBLE && isnan(value->real)));
    return SQLITE_OK;
}

/* An empty value may stand for a large one (sql/resolve/sql_outlines.h). */
__attribute__((noinline)) static int
empty_column(struct cursor *cursor, sqlite3_context *context, int column, kiln_datum value)
{
    const struct sql_table *table = cursor->plan->table;
    const struct sql_column *own = &table->columns[column];
    kiln_sql *sql = cursor->sql;
    kiln_status rc = KILN_OK;

    if ((cursor->plan->columns[cursor->slots[column]].flags & KILN_SELECT_OUTLINE) == 0 ||
        sql_column_is_textual(own)) {
        sql_result(context, &value);
        return SQLITE_OK;
    }
    SQL_TRY(sql_read(sql));
    rc = kiln_record_measure(sql->txn, table->container, *cursor->id, own->path[0], &value);
    if (rc == KILN_OK && value.type == KILN_BYTES)
        return sqlite3_result_zeroblob64(context, value.size);
    if (rc == KILN_OK || rc == KILN_NOTFOUND)
        return record_column(cursor, context, column);
    rc = sql_kiln(sql, rc);
out:
    return sql_report(cursor->base.pVtab, rc);
}

static int
cursor_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    struct cursor *cursor = (struct cursor *)base;

    if (!cursor->touched) {
        int code = first_touch(cursor);
        if (code != SQLITE_OK)
            return code;
    }
    if (column >= cursor->column_count)
        return added_column(cursor, context, column);
    if (cursor->may_keep && sqlite3_vtab_nochange(context))
        return SQLITE_OK; /* an UPDATE keeps the column */
    const int slot = cursor->slots[column];
    if (slot < 0)
        return record_column(cursor, context, column);
    const kiln_datum *value = slot_value(cursor, slot);
    if (value->type == KILN_INT)
        sqlite3_result_int64(context, value->integer);
    else if (value->type == KILN_DATETIME)
        time_column(cursor, context, value->integer);
    else if (value->type == KILN_GROUP)
        return record_column(cursor, context, column);
    else if (cursor->measures && value->size == 0 &&
             (value->type == KILN_TEXT || value->type == KILN_BYTES))
        return empty_column(cursor, context, column, *value);
    else if (value->type == KILN_TEXT && cursor->terminates && strlen(value->data) == value->size)
        sqlite3_result_text(context, value->data, -1, SQLITE_TRANSIENT);
    else
        sql_result(context, value);
    if (cursor->tags)
        return sql_report(base->pVtab, result_tag(cursor, context, column, value, false));
    return SQLITE_OK;
}

/* Replaces the record id by the INTEGER PRIMARY KEY, if the record has one. */
static kiln_status
key_read(struct cursor *cursor, sqlite3_int64 *rowid_inout)
{
    const struct sql_table *table = cursor->plan->table;
    const kiln_field *field = table->columns[table->key_column].path;
    const int slot = cursor->slots[table->key_column];
    kiln_sql *sql = cursor->sql;
    kiln_item key;

    if (slot >= 0) {
        if (slot_value(cursor, slot)->type == KILN_INT)
            *rowid_inout = slot_value(cursor, slot)->integer;
        return KILN_OK;
    }
    kiln_status rc = sql_read(sql);

    if (rc == KILN_OK)
        rc = kiln_record_get_fields(sql->txn, table->container, *cursor->id, field, 1, sql->record);
    if (rc == KILN_OK && (rc = kiln_record_find(sql->record, *field, 0, &key)) == KILN_OK)
        *rowid_inout = key.integer;
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}

static int
cursor_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    struct cursor *cursor = (struct cursor *)base;
    int code = cursor->touched ? SQLITE_OK : first_touch(cursor);

    *rowid_out = code == SQLITE_OK ? (int64_t)*cursor->id : 0;
    if (code == SQLITE_OK && sql_rowid_is_key(cursor->plan->table))
        code = sql_report(base->pVtab, key_read(cursor, rowid_out));
    return code;
}

/* The client's tables share sql_vtab_find_function, but they are not a struct sql_vtab. */
static int
function_find(sqlite3_vtab *vtab, int argc, const char *name,
              void (**function_out)(sqlite3_context *, int, sqlite3_value **), void **context_out)
{
    int code = sql_vtab_find_function(vtab, argc, name, function_out, context_out);

    if (code != 0 || argc != 2)
        return code;
    code = sql_seek_find(name, function_out);
    return code != 0 ? code : sql_hint_find(((struct sql_vtab *)vtab)->table, name, function_out);
}

static int
table_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    return ((struct sql_vtab *)vtab)->sql->upcalls->vtab_update(vtab, argc, argv, rowid_out);
}

const sqlite3_module sql_table_module = {
    SQL_TRANSACTION_METHODS,        .xConnect = table_connect, .xBestIndex = sql_vtab_best_index,
    .xDisconnect = sql_vtab_free,   .xOpen = cursor_open,      .xClose = cursor_close,
    .xFilter = cursor_filter,       .xNext = cursor_next,      .xEof = cursor_eof,
    .xColumn = cursor_column,       .xRowid = cursor_rowid,    .xUpdate = table_update,
    .xFindFunction = function_find,
};
