/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_offer.c -- xBestIndex, and the cost of its choice; see sql/read/sql_offer.h. */
#include "sql/read/sql_offer.h"

#include "sql/catalog/sql_record_column.h"
#include "sql/read/sql_index_use.h"
#include "sql/read/sql_inspect.h"
#include "sql/read/sql_seek.h"
#include "sql/resolve/sql_outlines.h"

enum { FOLDED_ROWS = 10 };
enum { COST_BY_ID = 8 }; /* in the unit of kiln_plan.cost; no index is searched */

/* Sets the conditions of a plan for an estimate.  KILN_ANY stands for a value that is unknown. */
static void
literals_bind(const struct sql_offer *offer, struct sql_plan *plan)
{
    struct sql_binding binding = {.sql = offer->table->sql};

    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        plan->ops[i] = SQL_ALWAYS;
        if (condition->folded || i > plan->choice.condition_count - plan->choice.seek_count)
            continue;
        if ((offer->literals[i] != NULL || !sql_relation_has_value(condition->relation)) &&
            sql_condition_bind(&binding, sql_type_of(offer->table, condition->column),
                               condition->relation, offer->literals[i], &plan->ops[i],
                               &plan->values[i]) == KILN_OK)
            continue;
        plan->ops[i] = sql_op_of(condition->relation);
        plan->values[i] = (kiln_datum){.type = KILN_ANY};
    }
    for (uint32_t i = 0; i < offer->pattern_count; i++) {
        uint32_t at = plan->choice.condition_count;
        if (at == SQL_CONDITIONS_MAX)
            break;
        plan->choice.conditions[plan->choice.condition_count++] =
            (struct sql_condition){.column = offer->patterns[i].column, .collation = KILN_FOLD};
        plan->ops[at] = KILN_OP_CONTAINS;
        plan->values[at] = offer->patterns[i].text;
    }
}

kiln_status
sql_offer_estimate(struct sql_offer *offer)
{
    kiln_sql *sql = offer->table->sql;
    struct sql_plan plan = {.table = offer->table, .choice = offer->choice};
    kiln_query_args args = sql_plan_args(&plan);
    kiln_plan found = {.size = sizeof(found)};
    kiln_query *query;
    kiln_status rc;

    literals_bind(offer, &plan);
    args.limit = (plan.choice.flags & SQL_PLAN_SORTS) != 0 ? sql_rows_expected(&plan.choice, 0) : 0;
    SQL_TRY(sql_plan_columns_select(&plan));
    SQL_TRY(sql_plan_query(&plan, SQL_FOR_ROWS, &query));
    kiln_query_expect(query, sql_rows_expected(&plan.choice, 0));
    SQL_KILN(sql, kiln_query_plan(query, sql->txn, &args, &found));
    offer->rows = found.rows > 1 ? found.rows : 1;
    offer->cost = found.cost + offer->rows;
    for (uint32_t i = 0; i < plan.choice.condition_count; i++)
        if (plan.choice.conditions[i].folded && offer->rows > FOLDED_ROWS)
            offer->rows = FOLDED_ROWS;
    offer->sorts = (found.flags & KILN_PLAN_SORTS) != 0;
    sqlite3_free(offer->text);
    rc = sql_copy(sql, found.text, &offer->text);
out:
    sql_plan_clear(&plan);
    return rc;
}

/* A session over partitions holds only the rows that it has fetched. */
static void
planned_rows_note(struct sql_table *table)
{
    uint64_t rows;

    if (table->sql->remote == NULL &&
        kiln_container_count(table->sql->txn, table->container, &rows) == KILN_OK &&
        (table->planned_rows == 0 || rows < table->planned_rows))
        table->planned_rows = rows + 1;
}

static bool
finds_by_id(const struct sql_offer *offer)
{
    for (uint32_t i = 0; i < offer->choice.condition_count; i++) {
        const struct sql_condition *condition = &offer->choice.conditions[i];
        if (condition->relation == SQLITE_INDEX_CONSTRAINT_EQ &&
            (condition->column == SQL_ROWID || condition->column == offer->table->key_column))
            return true;
    }
    return false;
}

void
sql_conversions_note(const struct sql_table *table, uint64_t used)
{
    bool converts = false;

    for (uint32_t i = 0; i < table->column_count; i++)
        if ((used >> (i < SQL_LAST_USED_BIT ? i : SQL_LAST_USED_BIT) & 1) != 0)
            converts |= sql_column_converts(&table->columns[i]);
    table->sql->converting_plans += converts;
}

/* Only EXPLAIN shows the plan for a lookup by id, and its cost is known. */
static bool
needs_estimate(const struct sql_offer *offer)
{
    const char *text = sql_text_compiled(offer->table->sql);

    if (!finds_by_id(offer) || offer->choice.order_count > 0)
        return true;
    return text == NULL || sql_token_is(sql_token_at(text), "EXPLAIN");
}

static int
best_index(sqlite3_vtab *vtab, sqlite3_index_info *info, uint64_t used)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    struct sql_offer offer = {.table = table, .info = info, .share = 1, .choice = {.used = used}};
    sqlite3_str *text;
    kiln_status rc;

    SQL_ASSERT(table->loaded && table->references > 0);
    table->sql->flexible_plans += table->flexible;
    sql_conversions_note(table, info->colUsed);
    sql_outlines_choose(table, &offer.choice);
    SQL_TRY(sql_offer_conditions(&offer));
    SQL_TRY(sql_offer_draws_check(&offer));
    sql_seek_choose(info, &offer.choice);
    for (uint32_t i = 0; i < offer.choice.seek_count; i++)
        offer.literals[offer.choice.condition_count - 1 - i] = NULL;
    sql_offer_order_choose(&offer);
    SQL_TRY(sql_read(table->sql));
    SQL_TRY(sql_offer_index_choose(&offer));
    planned_rows_note(table);
    if (needs_estimate(&offer))
        rc = sql_offer_order_decide(&offer);
    /* The dictionary has changed, and xOpen will have the statement compiled again. */
    if ((rc == KILN_NOTFOUND || rc == KILN_CONSTRAINT) && offer.text == NULL) {
        offer.rows = offer.cost = 1e6;
        rc = KILN_OK;
    }
    SQL_TRY(rc);
    if (table->sql->remote != NULL)
        offer.rows = offer.cost = sql_remote_rows(table, &offer.choice);
    else if (finds_by_id(&offer))
        offer.cost = COST_BY_ID;
    offer.rows *= offer.share;
    if ((info->idxFlags & SQLITE_INDEX_SCAN_UNIQUE) != 0 || offer.rows < 1)
        offer.rows = 1;
    if ((offer.choice.flags & SQL_PLAN_REFUSED) != 0) /* any other order of the tables is better */
        offer.cost = 1e30;
    info->orderByConsumed = offer.choice.order_count > 0;
    info->estimatedRows = offer.rows < 1e18 ? (int64_t)offer.rows : INT64_MAX;
    /* A join on equality becomes a hash join at worst, so it must beat the plain scan. */
    info->estimatedCost =
        (offer.choice.flags & SQL_PLAN_JOINS) != 0 ? offer.cost * 0.75 : offer.cost;
    text = sqlite3_str_new(NULL);
    sqlite3_str_appendf(text, "%s%s ", offer.text != NULL ? offer.text : "",
                        (offer.choice.flags & SQL_PLAN_GROUPS) != 0 ? ", hash groups" : "");
    info->idxNum = sqlite3_str_length(text); /* where the code begins */
    sql_choice_write(&offer.choice, text);
    sql_inspection_reserve(text);
    info->idxStr = sqlite3_str_finish(text);
    info->needToFreeIdxStr = 1;
    if (info->idxStr == NULL)
        rc = sql_no_memory(table->sql);
out:
    sql_tree_release(offer.tree);
    sqlite3_free(offer.text);
    sql_idle(table->sql);
    return sql_report(vtab, rc);
}

/* The choice is made on a copy of the constraints, in which hints are conditions on keys. */
static int
hinted_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info, uint64_t used)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    struct sqlite3_index_constraint *given = info->aConstraint, *copy = NULL;
    const size_t bytes = (size_t)info->nConstraint * sizeof(*given);

    sql_templates_note(table);
    for (int i = 0; i < info->nConstraint; i++) {
        if (given[i].op < SQLITE_INDEX_CONSTRAINT_FUNCTION || sql_seek_has_code(given[i].op) ||
            sql_is_forms_hint(given[i].op) || given[i].iColumn >= (int)table->column_count)
            continue;
        if (copy == NULL) {
            if ((copy = sqlite3_malloc64(bytes)) == NULL)
                return SQLITE_NOMEM;
            info->aConstraint = memcpy(copy, given, bytes);
        }
        if (sql_hint_resolve(table, &copy[i]))
            used |= UINT64_C(1) << (copy[i].iColumn < SQL_LAST_USED_BIT ? copy[i].iColumn
                                                                        : SQL_LAST_USED_BIT);
    }
    int code = best_index(vtab, info, used);
    info->aConstraint = given;
    sqlite3_free(copy);
    return code;
}

/* Returns whether a constraint or the order has the column. */
static bool
column_renumber(sqlite3_index_info *info, int from, int to)
{
    bool found = false;

    for (int i = 0; i < info->nConstraint; i++) {
        if (info->aConstraint[i].iColumn == from) {
            info->aConstraint[i].iColumn = to;
            found = true;
        }
    }
    for (int i = 0; i < info->nOrderBy; i++) {
        if (info->aOrderBy[i].iColumn == from) {
            info->aOrderBy[i].iColumn = to;
            found = true;
        }
    }
    return found;
}

/* The record column is planned as a rowid, which SQLite numbers -1.  A rowid that is the key is
 * planned as that column, also in SQLite's later offers. */
int
sql_vtab_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    const struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    const int record = sql_record_column(table), key = table->key_column;
    uint64_t used = info->colUsed;

    if (sql_rowid_is_key(table) && column_renumber(info, -1, key))
        used |= UINT64_C(1) << (key < SQL_LAST_USED_BIT ? key : SQL_LAST_USED_BIT);
    (void)column_renumber(info, record, -1);
    const int code = hinted_best_index(vtab, info, used);
    (void)column_renumber(info, -1, record);
    return code;
}
