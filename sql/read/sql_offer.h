/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_offer.h -- the steps of xBestIndex.
 *
 * An *offer* is one call: SQLite's constraints and order, and the choice that kiln makes of them.
 * The choice reaches xFilter as text.  kiln chooses the index only when the values are bound.
 */
#ifndef SQL_OFFER_H
#define SQL_OFFER_H

#include "sql/sql_read_internal.h"

enum { SQL_LAST_USED_BIT = 63, SQL_PATTERNS_MAX = 4 }; /* that bit stands for all further columns */

struct sql_offer {
    struct sql_table *table;
    sqlite3_index_info *info;
    struct sql_tree *tree; /* of the statement, if it has an order; NULL: unknown */
    struct sql_choice choice;
    sqlite3_value *literals[SQL_CONDITIONS_MAX]; /* NULL: the value is not known yet */
    int constraints[SQL_CONDITIONS_MAX];
    double share; /* of the rows that pass the constraints that only SQLite evaluates */
    struct {
        int column;
        kiln_datum text;
    } patterns[SQL_PATTERNS_MAX]; /* of such constraints: the column contains the text */
    uint32_t pattern_count;
    double rows, cost;
    bool sorts;
    bool is_plain_order; /* no hashing may provide it */
    char *text;
};

static inline bool
sql_column_has_index(const struct sql_table *table, int column)
{
    return column == SQL_ROWID || column == table->key_column || table->columns[column].alias ||
           table->columns[column].in_index;
}

static inline bool
sql_relation_has_value(int relation)
{
    return relation != SQLITE_INDEX_CONSTRAINT_ISNULL &&
           relation != SQLITE_INDEX_CONSTRAINT_ISNOTNULL;
}

/* ---- sql_offer_conditions.c ------------------------------------------------------------------ */

/* Chooses the constraints that kiln evaluates, and those that SQLite need not check again. */
kiln_status sql_offer_conditions(struct sql_offer *offer);
/* Refuses a random operand that the text shows, and has xFilter look for any other. */
kiln_status sql_offer_draws_check(struct sql_offer *offer);

/* ---- sql_offer_index.c ----------------------------------------------------------------------- */

/* Applies the statement's NOT INDEXED or INDEXED BY.  It needs the conditions, and a transaction. */
kiln_status sql_offer_index_choose(struct sql_offer *offer);

/* ---- sql_offer_order.c ----------------------------------------------------------------------- */

/* Notes the LIMIT, and the order if kiln can compare its keys. */
void sql_offer_order_choose(struct sql_offer *offer);
/* Decides what provides that order, and estimates the final choice. */
kiln_status sql_offer_order_decide(struct sql_offer *offer);

/* ---- sql_offer.c ----------------------------------------------------------------------------- */

/* Asks kiln's planner for the rows, cost and text of the present choice. */
kiln_status sql_offer_estimate(struct sql_offer *offer);

/* ---- sql_plan.c ------------------------------------------------------------------------------ */

/* Appends the choice as the code that sql_plan_take reads. */
void sql_choice_write(const struct sql_choice *choice, sqlite3_str *text);
/* Sets the columns of a plan that has its table and choice. */
kiln_status sql_plan_columns_select(struct sql_plan *plan);
/* Frees what the plan owns. */
void sql_plan_clear(struct sql_plan *plan);

#endif
