/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_join.c -- turns the inner loop of a join into a hash join, once that pays.
 *
 * SQLite builds no automatic index on a virtual table, and does not say how often a loop will run.
 * So a plan adds up the cost of its runs.  It reads its table into a hash table, keyed by the
 * columns of its equalities, in two cases:
 * - The runs have discarded as many records as the table has.  The hash table is then *required*.
 * - The runs have cost more than building it would.  It is then given up if it is too large, or if
 *   its buckets are so full that the index is faster.
 * A join therefore costs a bounded multiple of the better way.
 *
 * Any other condition is *fixed* while all runs have had the same value for it.  The hash table has
 * only the rows that satisfy the fixed conditions, and is built again if one of them changes.
 *
 * A text column may equal a number in several ways: '1', '1.0' and ' 1' can all equal 1.  After
 * such a comparison, and for the collations NOCASE and RTRIM, the keys are *loose*: all texts that
 * might be equal have one key, and SQLite checks the rows that are found.
 */
#include <locale.h>
#include <math.h>
#include <stdlib.h>

#include "sql/sql_read_internal.h"

enum { READS_PER_ROW = 2, READS_PER_RUN = 8, WASTED_MIN = 64, NUMBER_TEXT_MAX = 512 };
/* In the unit of kiln_plan.cost. */
enum { COST_RUN = 12, COST_FETCH = 7, COST_HASHED_ROW = 3, SPENT_MIN = 512 };
/* A larger hash table exceeds the processor's cache, and each further row costs so much more. */
enum { CACHED_ROWS = 1 << 14, COST_UNCACHED_ROW = 5 };

static void
runs_forget(struct sql_plan *plan)
{
    plan->runs = plan->wasted = plan->spent = 0;
    /* An estimate is costly, and the last one hardly ever is this much too high. */
    plan->due = plan->due_last / 8 > SPENT_MIN ? plan->due_last / 8 : SPENT_MIN;
    plan->record_count = UINT64_MAX;
}

static void
hash_drop(struct sql_plan *plan)
{
    if (plan->hashed) {
        struct sql_plan **link = &plan->table->sql->joins;
        for (; *link != plan; link = &(*link)->next_join)
            SQL_ASSERT(*link != NULL);
        *link = plan->next_join;
    }
    sql_buckets_free(&plan->buckets);
    plan->hashed = plan->loose = false;
}

void
sql_join_forget(struct sql_plan *plan)
{
    hash_drop(plan);
    runs_forget(plan);
}

void
sql_joins_free(kiln_sql *sql)
{
    while (sql->joins != NULL)
        sql_join_forget(sql->joins);
}

void
sql_join_validate(struct sql_plan *plan)
{
    const kiln_sql *sql = plan->table->sql;

    if (plan->statement_epoch == sql->statement_epoch && plan->epoch == sql->epoch &&
        plan->changes == plan->table->changes)
        return;
    if (plan->hashed)
        hash_drop(plan);
    runs_forget(plan);
    plan->statement_epoch = sql->statement_epoch;
    plan->epoch = sql->epoch;
    plan->changes = plan->table->changes;
}

/* Has the run an equality that kiln cannot evaluate? */
static bool
needs_loose_keys(const struct sql_plan *plan)
{
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];

        if (!sql_condition_is_key(condition))
            continue;
        if (plan->ops[i] == SQL_ALWAYS || plan->ops[i] >= SQL_OR_DIGITS)
            return true;
        if (plan->ops[i] == KILN_OP_IN && condition->hint == 0) /* sql_foreign_numbers_add */
            return true;
    }
    return false;
}

uint64_t
sql_join_account(struct sql_plan *plan, const kiln_query *query)
{
    kiln_query_stat stat = {.size = sizeof(stat)};

    if (kiln_query_stat_get(query, &stat) != KILN_OK)
        return 0;
    uint64_t reads = stat.entries_read + stat.records_read;
    uint64_t useful =
        READS_PER_RUN + (needs_loose_keys(plan) ? 0 : READS_PER_ROW * stat.rows_returned);
    plan->wasted += reads > useful ? reads - useful : 0;
    plan->spent +=
        COST_RUN + reads + (stat.entries_read > 0 ? (COST_FETCH - 1) * stat.records_read : 0);
    return reads;
}

bool
sql_text_is_number(const kiln_datum *text, double *real_out)
{
    char copy[NUMBER_TEXT_MAX], *end;

    if (text->size == 0 || text->size >= sizeof(copy) || *(const uint8_t *)text->data > '9')
        return false;
    memcpy(copy, text->data, text->size);
    copy[text->size] = '\0';
    locale_t locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    *real_out = locale != (locale_t)0 ? strtod_l(copy, &end, locale) : strtod(copy, &end);
    if (locale != (locale_t)0)
        freelocale(locale);
    return end != copy && end[strspn(end, " \t\n\v\f\r")] == '\0';
}

/* A loose key is a hash (FNV-1a) that ignores case and trailing spaces.  A number, or a text that
 * looks like one, is first written with 15 digits.  All JSON in an inferred column has one key. */
void
sql_key_loosen(kiln_datum *key, bool inferred)
{
    double real = key->type == KILN_DOUBLE ? key->real : (double)key->integer;
    uint64_t hash = 0xcbf29ce484222325u;
    char number[SQL_TIME_BYTES];

    if (key->type == KILN_DATUM_NULL || key->type == KILN_BYTES || isnan(real))
        return;
    if (key->type == KILN_DATETIME)
        *key = (kiln_datum){
            KILN_TEXT, (uint32_t)sql_time_format(key->integer, number), {.data = number}};
    if (key->type == KILN_GROUP || (inferred && key->type == KILN_TEXT && key->size > 0 &&
                                    strchr("{[", *(const char *)key->data) != NULL))
        *key = (kiln_datum){KILN_TEXT, 1, {.data = "{"}};
    const unsigned char *bytes = key->data;
    size_t size = key->size;
    while (size > 0 && bytes[size - 1] == ' ')
        key->size = (uint32_t)--size;
    if (key->type != KILN_TEXT || sql_text_is_number(key, &real)) {
        bytes = (unsigned char *)sqlite3_snprintf(sizeof(number), number, "%.15g", real + 0.0);
        size = strlen(number);
    }
    for (size_t i = 0; i < size && bytes[i] != 0; i++)
        hash = (hash ^ (bytes[i] | 0x20u)) * 0x100000001b3u;
    *key = (kiln_datum){.type = KILN_INT, .integer = (int64_t)hash};
}

static kiln_datum
value_of(const struct sql_plan *plan, int column, uint64_t id, const kiln_datum *row)
{
    return column != SQL_ROWID ? row[plan->slots[column]]
                               : (kiln_datum){.type = KILN_INT, .integer = (int64_t)id};
}

/* The key of a row; with NULL, the key that the current run looks for. */
static void
key_make(const struct sql_plan *plan, uint64_t id, const kiln_datum *row, kiln_datum *key)
{
    for (uint32_t i = 0, count = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        if (!sql_condition_is_key(condition))
            continue;
        key[count] = row != NULL ? value_of(plan, condition->column, id, row) : plan->values[i];
        if (key[count].type == KILN_DATUM_LIST)
            key[count] = key[count].list[0];
        if (condition->hint != 0)
            sql_forms_key(&key[count]);
        else if (plan->loose && !condition->exact)
            sql_key_loosen(&key[count],
                           sql_type_of(plan->table, condition->column) == SQL_INFERRED);
        count++;
    }
}

/* KILN_TOOBIG, without a message: the hash table exceeds bytes_max. */
static kiln_status
rows_hash(struct sql_plan *plan, const kiln_rows *rows, uint64_t bytes_max)
{
    static const kiln_datum no_values[1];
    const uint32_t width = plan->width;
    kiln_datum key[SQL_CONDITIONS_MAX] = {{0}}, next[SQL_CONDITIONS_MAX];

    for (uint32_t i = 0, run; i < rows->count; i += run) {
        const kiln_datum *row = width > 0 ? rows->values + (size_t)i * width : no_values;
        key_make(plan, rows->ids[i], row, key);
        for (run = 1; i + run < rows->count && key[0].type == KILN_INT && !plan->loose; run++) {
            key_make(plan, rows->ids[i + run], row + (size_t)run * width, next);
            if (!sql_keys_same(key, next, plan->buckets.key_count))
                break;
        }
        if (!sql_buckets_load(&plan->buckets, key, rows->ids + i, row, run, width))
            return sql_no_memory(plan->table->sql);
    }
    if (bytes_max != 0 && sql_buckets_bytes(&plan->buckets) > bytes_max)
        return KILN_TOOBIG;
    return KILN_OK;
}

/* The query for the rows of the hash table. */
static kiln_status
fixed_query(struct sql_plan *plan, kiln_query **query_out)
{
    uint8_t ops[SQL_CONDITIONS_MAX];

    memcpy(ops, plan->ops, sizeof(ops));
    for (uint32_t i = 0; i < SQL_CONDITIONS_MAX; i++)
        plan->ops[i] = (plan->fixed >> i & 1) != 0 ? ops[i] : SQL_ALWAYS;
    kiln_status rc = sql_plan_query(plan, SQL_FOR_ORDERED, query_out);
    memcpy(plan->ops, ops, sizeof(ops));
    return rc;
}

/* The rows are added in the plan's order, so each bucket has that order. */
static kiln_status
table_hash(struct sql_plan *plan, bool required)
{
    kiln_sql *sql = plan->table->sql;
    kiln_query_args args = sql_plan_args(plan);
    uint64_t bytes_max = sql->options.memory_bytes_max, count = 0;
    bool loose = plan->loose || needs_loose_keys(plan), fits = true;
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc;

    hash_drop(plan);
    plan->loose = loose;
    plan->buckets.width = plan->width;
    for (uint32_t i = 0; i < plan->choice.condition_count; i++)
        plan->buckets.key_count += sql_condition_is_key(&plan->choice.conditions[i]);
    if (!required)
        bytes_max = bytes_max != 0 ? bytes_max / 4 : SQL_BUCKETS_BYTES_DEFAULT;
    SQL_TRY(fixed_query(plan, &query));
    SQL_TRY(sql_query_status(sql, kiln_query_start(query, sql->txn, &args)));
    while (fits && (rc = kiln_query_next(query, sql->txn, 0, &rows)) == KILN_OK) {
        rc = rows_hash(plan, &rows, bytes_max);
        fits = rc != KILN_TOOBIG;
        SQL_TRY(fits ? rc : KILN_OK);
        count += rows.count;
    }
    SQL_TRY(rc == KILN_NOTFOUND ? KILN_OK : sql_query_status(sql, rc));
    if (!fits && required)
        SQL_TRY(sql_fail(sql, KILN_TOOBIG,
                         "a join with table %s needs more than the memory limit of %llu bytes; "
                         "create an index on the columns of the join",
                         plan->table->name, (unsigned long long)bytes_max));
    plan->due = UINT64_MAX;
    fits = fits && (required || count / (plan->buckets.count + 1) <= plan->spent / plan->runs);
    if (fits && !sql_buckets_hash(&plan->buckets))
        SQL_TRY(sql_no_memory(sql));
    plan->hashed = fits;
    if (plan->hashed) {
        plan->next_join = sql->joins;
        sql->joins = plan;
    }
out:
    kiln_query_stop(query);
    if (!plan->hashed)
        hash_drop(plan);
    return rc;
}

/* Updates plan->fixed.  The first run has no part in it, so that a single lookup copies nothing.
 * Literals may change too: loops that differ only in them share a plan, as the branches of an OR. */
static kiln_status
values_compare(struct sql_plan *plan)
{
    if (plan->runs == 2) {
        plan->fixed = 0;
        sql_arena_reset(&plan->firsts);
    }
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        const bool has_list = condition->relation == SQL_IN || condition->hint != 0 ||
                              plan->values[i].type == KILN_DATUM_LIST;

        if (plan->runs == 2 && !has_list && !sql_condition_is_key(condition)) {
            plan->fixed |= 1u << i;
            plan->first_ops[i] = plan->ops[i];
            plan->first_values[i] = plan->values[i];
            if (!sql_arena_keep(&plan->firsts, &plan->first_values[i]))
                return sql_no_memory(plan->table->sql);
        } else if ((plan->fixed >> i & 1) != 0 &&
                   (plan->ops[i] != plan->first_ops[i] ||
                    sql_value_order(&plan->values[i], &plan->first_values[i]) != 0)) {
            plan->fixed &= ~(1u << i);
        }
    }
    return KILN_OK;
}

/* Sets plan->due to a multiple of what a hash table would cost now. */
static kiln_status
due_estimate(struct sql_plan *plan)
{
    kiln_sql *sql = plan->table->sql;
    kiln_query_args args = sql_plan_args(plan);
    kiln_plan found = {.size = sizeof(found)};
    kiln_query *query;
    kiln_status rc;

    SQL_TRY(fixed_query(plan, &query));
    SQL_KILN(sql, kiln_query_plan(query, sql->txn, &args, &found));
    double uncached = found.rows > CACHED_ROWS ? found.rows - CACHED_ROWS : 0;
    plan->due = (uint64_t)(1.5 * (found.cost + COST_HASHED_ROW * found.rows +
                                  COST_UNCACHED_ROW * uncached));
    plan->due_last = plan->due;
out:
    return rc;
}

kiln_status
sql_join_prepare(struct sql_plan *plan)
{
    kiln_sql *sql = plan->table->sql;
    uint32_t fixed = plan->fixed;
    kiln_status rc = KILN_OK;

    if (++plan->runs == 1)
        goto out;
    SQL_TRY(values_compare(plan));
    if (plan->hashed && plan->fixed == fixed && (plan->loose || !needs_loose_keys(plan)))
        goto out;
    if (plan->wasted >= WASTED_MIN && plan->record_count == UINT64_MAX)
        SQL_KILN(sql, kiln_container_count(sql->txn, plan->table->container, &plan->record_count));
    bool required = plan->wasted >= plan->record_count;
    bool due = plan->spent >= plan->due && plan->choice.order_count == 0;
    if (due && !required)
        SQL_TRY(due_estimate(plan));
    if (plan->hashed || required || (due && plan->spent >= plan->due))
        rc = table_hash(plan, required);
out:
    return rc;
}

struct sql_bucket *
sql_join_find(struct sql_plan *plan)
{
    kiln_datum key[SQL_CONDITIONS_MAX];

    key_make(plan, 0, NULL, key);
    return sql_buckets_find(&plan->buckets, key);
}

bool
sql_join_accepts(const struct sql_plan *plan, uint64_t id, const kiln_datum *row)
{
    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        if (!condition->exact || (plan->fixed >> i & 1) != 0 || sql_condition_is_key(condition))
            continue;
        kiln_datum value = value_of(plan, condition->column, id, row);
        if (!sql_condition_holds(plan->ops[i], &value, &plan->values[i]))
            return false;
    }
    return true;
}
