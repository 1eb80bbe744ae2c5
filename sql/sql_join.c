/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_join.c -- a hash join for inner loops that no index serves well.
 *
 * SQLite builds no automatic index on a virtual table.  So a plan counts the records that its runs
 * discard.  Once that is as many as the table has, it reads the table into a hash table, keyed
 * by the columns of its equalities.  A join therefore costs a bounded multiple of the better way.
 *
 * A text column may equal a number in several ways: '1', '1.0' and ' 1' can all equal 1.  After
 * such a comparison, and for the collations NOCASE and RTRIM, the keys are *loose*: all texts that
 * might be equal have one key, and SQLite checks the rows that are found.
 */
#include <locale.h>
#include <stdlib.h>

#include "sql/sql_read_internal.h"

enum { READS_PER_ROW = 2, READS_PER_RUN = 8, WASTED_MIN = 64, NUMBER_TEXT_MAX = 512 };

void
sql_join_forget(struct sql_plan *plan)
{
    if (plan->hashed) {
        struct sql_plan **link = &plan->table->sql->joins;
        while (*link != plan)
            link = &(*link)->next_join;
        *link = plan->next_join;
    }
    sql_buckets_free(&plan->buckets);
    plan->hashed = plan->loose = false;
    plan->runs = plan->wasted = 0;
    plan->record_count = UINT64_MAX;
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
        sql_join_forget(plan);
    plan->runs = plan->wasted = 0;
    plan->record_count = UINT64_MAX;
    plan->statement_epoch = sql->statement_epoch;
    plan->epoch = sql->epoch;
    plan->changes = plan->table->changes;
}

/* Has the run an equality that kiln cannot evaluate? */
static bool
needs_loose_keys(const struct sql_plan *plan)
{
    for (uint32_t i = 0; i < plan->choice.condition_count; i++)
        if (sql_condition_is_key(&plan->choice.conditions[i]) && plan->ops[i] == SQL_ALWAYS)
            return true;
    return false;
}

void
sql_join_account(struct sql_plan *plan, const kiln_query *query)
{
    kiln_query_stat stat = {.size = sizeof(stat)};

    if (kiln_query_stat_get(query, &stat) != KILN_OK)
        return;
    uint64_t reads = stat.entries_read + stat.records_read;
    uint64_t useful =
        READS_PER_RUN + (needs_loose_keys(plan) ? 0 : READS_PER_ROW * stat.rows_returned);
    plan->wasted += reads > useful ? reads - useful : 0;
}

static bool
text_is_number(const kiln_datum *text, double *real_out)
{
    char copy[NUMBER_TEXT_MAX], *end;

    if (text->size == 0 || text->size >= sizeof(copy))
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
 * looks like one, is first written with 15 digits. */
static void
key_loosen(kiln_datum *key)
{
    double real = key->type == KILN_INT ? (double)key->integer : key->real;
    const unsigned char *bytes = key->data;
    uint64_t hash = 0xcbf29ce484222325u;
    size_t size = key->size;
    char number[32];

    if (key->type == KILN_DATUM_NULL)
        return;
    while (size > 0 && bytes[size - 1] == ' ')
        key->size = (uint32_t)--size;
    if (key->type != KILN_TEXT || text_is_number(key, &real)) {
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
        if (plan->loose && !condition->exact)
            key_loosen(&key[count]);
        count++;
    }
}

static kiln_status
rows_hash(struct sql_plan *plan, const kiln_rows *rows)
{
    static const kiln_datum no_values[1];
    kiln_sql *sql = plan->table->sql;
    uint64_t bytes_max = sql->options.memory_bytes_max;
    kiln_datum key[SQL_CONDITIONS_MAX];

    for (size_t i = 0; i < rows->count; i++) {
        const kiln_datum *row = plan->width > 0 ? rows->values + i * plan->width : no_values;
        key_make(plan, rows->ids[i], row, key);
        if (!sql_buckets_add(&plan->buckets, key, rows->ids[i], row))
            return sql_no_memory(sql);
    }
    if (bytes_max != 0 && sql_buckets_bytes(&plan->buckets) > bytes_max)
        return sql_fail(sql, KILN_TOOBIG,
                        "a join with table %s needs more than the memory limit of %llu bytes; "
                        "create an index on the columns of the join",
                        plan->table->name, (unsigned long long)bytes_max);
    return KILN_OK;
}

/* The rows are added in the plan's order, so each bucket has that order. */
static kiln_status
table_hash(struct sql_plan *plan, bool loose)
{
    kiln_sql *sql = plan->table->sql;
    uint8_t ops[SQL_CONDITIONS_MAX];
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc;

    sql_join_forget(plan);
    plan->loose = loose;
    plan->buckets.width = plan->width;
    for (uint32_t i = 0; i < plan->choice.condition_count; i++)
        plan->buckets.key_count += sql_condition_is_key(&plan->choice.conditions[i]);
    memcpy(ops, plan->ops, sizeof(ops));
    memset(plan->ops, SQL_ALWAYS, sizeof(plan->ops));
    rc = sql_plan_query(plan, SQL_FOR_ORDERED, &query);
    memcpy(plan->ops, ops, sizeof(ops));
    SQL_TRY(rc);
    SQL_TRY(sql_query_status(sql, kiln_query_start(query, sql->txn, NULL)));
    while ((rc = kiln_query_next(query, sql->txn, 0, &rows)) == KILN_OK)
        SQL_TRY(rows_hash(plan, &rows));
    SQL_TRY(rc == KILN_NOTFOUND ? KILN_OK : sql_query_status(sql, rc));
    plan->hashed = true;
    plan->next_join = sql->joins;
    sql->joins = plan;
out:
    if (rc != KILN_OK)
        sql_join_forget(plan);
    return rc;
}

kiln_status
sql_join_prepare(struct sql_plan *plan)
{
    kiln_sql *sql = plan->table->sql;

    plan->runs++;
    if (!plan->hashed && plan->wasted < WASTED_MIN)
        return KILN_OK;
    bool loose = needs_loose_keys(plan);
    if (plan->hashed)
        return loose && !plan->loose ? table_hash(plan, true) : KILN_OK;
    if (plan->record_count == UINT64_MAX) {
        kiln_status rc = sql_kiln(
            sql, kiln_container_count(sql->txn, plan->table->container, &plan->record_count));
        if (rc != KILN_OK)
            return rc;
    }
    return plan->wasted >= plan->record_count ? table_hash(plan, loose) : KILN_OK;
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
        if (!condition->exact || sql_condition_is_key(condition))
            continue;
        kiln_datum value = value_of(plan, condition->column, id, row);
        if (!sql_condition_holds(plan->ops[i], &value, &plan->values[i]))
            return false;
    }
    return true;
}
