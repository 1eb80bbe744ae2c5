/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_offer_order.c -- decides whether kiln provides an order or a grouping, and how. */
#include "sql/catalog/sql_null_tests.h"
#include "sql/read/sql_offer.h"
#include "sql/read/sql_shown_times.h"

static bool
column_is_comparable(const struct sql_table *table, int column)
{
    return column == SQL_ROWID ||
           (!sql_column_is_json(&table->columns[column]) &&
            table->columns[column].collation == NULL && sql_type_of(table, column) != SQL_INFERRED);
}

/* Does kiln's order of the column differ from that of the values which SQLite sees? */
static bool
may_sort_otherwise(struct sql_table *table, int column)
{
    return !table->sql->owns_sqlite && sql_type_of(table, column) == KILN_DATETIME &&
           !sql_far_times_exclude(table, column);
}

/* SQLite applies both itself.  They are only hints, because it may offer them although it filters
 * the rows further. */
static void
limit_choose(struct sql_offer *offer)
{
    sqlite3_index_info *info = offer->info;
    int argument = (int)offer->choice.condition_count;

    for (uint32_t flag = SQL_PLAN_LIMIT; flag <= SQL_PLAN_OFFSET; flag *= 2) {
        int op =
            flag == SQL_PLAN_LIMIT ? SQLITE_INDEX_CONSTRAINT_LIMIT : SQLITE_INDEX_CONSTRAINT_OFFSET;
        for (int i = 0; i < info->nConstraint && (offer->choice.flags & flag) == 0; i++) {
            if (info->aConstraint[i].usable && info->aConstraint[i].op == op) {
                info->aConstraintUsage[i].argvIndex = ++argument;
                offer->choice.flags |= flag;
            }
        }
    }
}

/* Does a LIMIT take the first groups in the order of this column, which an index may give? */
static bool
takes_first_groups(const struct sql_offer *offer, int column)
{
    if (offer->tree == NULL || column < 0 || column >= (int)offer->table->column_count ||
        !sql_column_has_index(offer->table, column) || offer->table->sql->remote != NULL)
        return false;
    SQL_EACH_NODE (group, offer->tree->root, TREE_BIT(TREE_GROUP)) {
        const struct sql_node *query = group->parent->parent;
        const struct sql_node *order = sql_node_child(query, TREE_ORDER);

        if (sql_node_child(query, TREE_LIMIT) == NULL ||
            (order != NULL && !sql_values_alike(order->first->first, group->first)))
            return false;
    }
    return sql_node_has(offer->tree->root, TREE_GROUP);
}

static void
order_choose(struct sql_offer *offer)
{
    const sqlite3_index_info *info = offer->info;
    struct sql_choice *choice = &offer->choice;
    uint32_t i = 0;

    if (info->nOrderBy == 0 || info->nOrderBy > SQL_ORDER_MAX)
        return;
    offer->is_plain_order = sqlite3_vtab_distinct(offer->info) == 0 ||
                            (sqlite3_vtab_distinct(offer->info) == 1 &&
                             takes_first_groups(offer, info->aOrderBy[0].iColumn));
    for (const struct sqlite3_index_orderby *key = info->aOrderBy, *end = key + info->nOrderBy;
         key < end; key++, i++) {
        const int tested = sql_null_tested(offer->table, key->iColumn);

        if (tested >= 0 && (++key == end || key->iColumn != tested || key->desc != key[-1].desc ||
                            sqlite3_vtab_distinct(offer->info) != 0))
            return;
        choice->null_high |= (uint32_t)(tested >= 0) << i;
        choice->order[i] = key->iColumn < 0 ? SQL_ROWID : key->iColumn;
        choice->descending |= (uint32_t)(key->desc != 0) << i;
        if (!column_is_comparable(offer->table, choice->order[i])) {
            const struct sql_column *column = &offer->table->columns[choice->order[i]];

            /* Groups are hashed by their bytes, so a collation serves only a plain order. */
            if (column->transform == 0 || sql_column_is_json(column) || !offer->is_plain_order)
                return;
        }
        if (may_sort_otherwise(offer->table, choice->order[i]))
            return;
    }
    choice->order_count = i;
}

/* SQLite offers no LIMIT in a join, or with a condition that it does not offer. */
static void
limit_guess(struct sql_offer *offer)
{
    const struct sql_node *query = offer->tree != NULL ? offer->tree->root->first : NULL;
    const struct sql_node *limit = sql_node_child(query, TREE_LIMIT);
    int64_t rows;

    if (limit != NULL && limit->count == 1 && sql_query_select(query) != NULL &&
        !sql_node_has(sql_query_select(query), TREE_ORDER) && offer->table->sql->remote == NULL &&
        sql_node_integer(limit->first, &rows) && rows < SQL_ORDERED_ROWS)
        offer->choice.limit = (uint32_t)rows;
}

void
sql_offer_order_choose(struct sql_offer *offer)
{
    kiln_sql *sql = offer->table->sql;

    limit_choose(offer);
    if (offer->info->nOrderBy > 0 && sql_text_compiled(sql) != NULL)
        offer->tree = sql_tree_try(sql, sql_text_compiled(sql));
    order_choose(offer);
    limit_guess(offer);
}

/* After an equality, an index usually has the order of the INTEGER PRIMARY KEY.  Estimates do not
 * show that, and the average value may have few rows although some have many. */
static bool
may_take_first_keys(const struct sql_offer *offer)
{
    static const char *const extremes[] = {"min", "max", NULL};

    if (offer->choice.order[0] != offer->table->key_column || offer->tree == NULL ||
        (offer->choice.flags & SQL_PLAN_JOINS) == 0 ||
        (offer->info->idxFlags & SQLITE_INDEX_SCAN_UNIQUE) != 0)
        return false;
    SQL_EACH_NODE (call, offer->tree->root, TREE_BIT(TREE_CALL))
        if (sql_node_calls(call, extremes))
            return true;
    return sql_node_has(offer->tree->root, TREE_LIMIT);
}

/* Keeps an order that needs a sort only if its first rows cost much less than all rows unsorted.
 * The rows of a range are a guess, so with a LIMIT an index for the first key is enough. */
static kiln_status
portions_try(struct sql_offer *offer)
{
    struct sql_offer sorted = *offer;
    bool is_led = may_take_first_keys(offer);
    kiln_status rc;

    sorted.text = NULL;
    sorted.choice.flags |= SQL_PLAN_SORTS;
    if (!is_led && offer->choice.order_count > 1 && offer->tree != NULL &&
        sql_node_has(offer->tree->root, TREE_LIMIT)) {
        offer->choice.order_count = 1;
        SQL_TRY(sql_offer_estimate(offer));
        is_led = !offer->sorts;
    }
    offer->choice.order_count = 0;
    SQL_TRY(sql_offer_estimate(offer));
    if (!is_led && offer->rows <= 2 * SQL_ORDERED_ROWS)
        goto out;
    SQL_TRY(sql_offer_estimate(&sorted));
    if (is_led || sorted.cost - sorted.rows < (offer->cost - offer->rows) / 2) {
        char *unsorted = offer->text;
        offer->choice = sorted.choice;
        offer->text = sorted.text;
        sorted.text = unsorted;
    }
out:
    sqlite3_free(sorted.text);
    return rc;
}

/* Does a GROUP BY begin with this column, or with the number of a result? */
static bool
groups_by(const struct sql_node *root, const char *column)
{
    SQL_EACH_NODE (group, root, TREE_BIT(TREE_GROUP))
        if (group->first->kind == TREE_NUMBER ||
            (group->first->kind == TREE_COLUMN && sql_token_names(group->first->name, column)))
            return true;
    return false;
}

/* SQLite presents a GROUP BY as a plain order if the ORDER BY has the same keys.  Hashing serves
 * both, because the groups are sorted. */
static bool
order_is_grouping(const struct sql_offer *offer)
{
    const struct sql_choice *choice = &offer->choice;
    int distinct = sqlite3_vtab_distinct(offer->info);

    if (distinct != 0 || choice->order_count == 0 || offer->tree == NULL ||
        choice->order[0] == SQL_ROWID)
        return distinct == 1 && !offer->is_plain_order;
    if (choice->null_high != 0)
        return false;
    for (uint32_t i = 0; i < choice->order_count; i++)
        if (!column_is_comparable(offer->table, choice->order[i]))
            return false;
    return !sql_node_has(offer->tree->root, TREE_LIMIT) &&
           groups_by(offer->tree->root, offer->table->columns[choice->order[0]].name);
}

/* In a join, hashing the groups is wasted in an inner loop.  In the outer loop, it makes SQLite
 * prefer that table early in its search, and lose the orders that begin with a better filter. */
static bool
may_be_joined(const struct sql_offer *offer)
{
    for (int i = 0; i < offer->info->nConstraint; i++)
        if (!offer->info->aConstraint[i].usable &&
            offer->info->aConstraint[i].op == SQLITE_INDEX_CONSTRAINT_EQ)
            return true;
    return (offer->choice.flags & SQL_PLAN_JOINS) != 0 && offer->tree != NULL &&
           offer->tree->source_count > 1;
}

/* SQLite offers no LIMIT if it filters the rows further. */
static bool
may_stop_early(const struct sql_offer *offer)
{
    return (offer->tree != NULL && sql_node_has(offer->tree->root, TREE_LIMIT)) ||
           (offer->choice.flags & SQL_PLAN_LIMIT) != 0;
}

/*
 * The order is consumed in these cases:
 * - An index gives it, or gives its leading keys, so that the first rows are cheap.
 * - It is that of a GROUP BY, outside of a join.
 * - There is a LIMIT.
 * SQLite does any other sort, because in a join it sorts only once.
 */
kiln_status
sql_offer_order_decide(struct sql_offer *offer)
{
    struct sql_choice *choice = &offer->choice;
    bool groups = order_is_grouping(offer);
    kiln_status rc;

    choice->flags |= groups ? SQL_PLAN_GROUP_BY : 0;
    SQL_TRY(sql_offer_estimate(offer));
    if (offer->table->sql->remote != NULL && choice->order_count > 0 && !groups &&
        may_stop_early(offer)) {
        choice->flags |= SQL_PLAN_SORTS; /* so the rows are fetched in portions */
        goto out;
    }
    if (choice->order_count == 0 || (!offer->sorts && !groups))
        goto out;
    if (groups && may_be_joined(offer)) {
        if (!offer->sorts)
            goto out;
        choice->order_count = 0;
    } else if (groups) {
        double ordered_cost = offer->sorts ? -1 : offer->cost;
        choice->flags |= SQL_PLAN_GROUPS;
        SQL_TRY(sql_offer_estimate(offer));
        if (ordered_cost < 0 || offer->cost + offer->rows < ordered_cost)
            goto out;
        choice->flags &= ~(uint32_t)SQL_PLAN_GROUPS;
    } else if ((choice->flags & SQL_PLAN_LIMIT) != 0) {
        choice->flags |= SQL_PLAN_SORTS;
        goto out;
    } else {
        rc = portions_try(offer);
        goto out;
    }
    rc = sql_offer_estimate(offer);
out:
    return rc;
}
