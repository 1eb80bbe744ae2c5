/* SPDX-License-Identifier: Apache-2.0 */
/* sql/parse/sql_unseen.h -- checks the operands of a statement that kiln could not correct. */
#ifndef SQL_UNSEEN_H
#define SQL_UNSEEN_H

#include "sql/parse/sql_origin.h"

/* A statement is checked as it is written, and then with its parameters' values if that is needed. */
struct sql_unseen {
    bool is_bound;            /* this is the second pass */
    bool skips_rows;          /* this run's rows have passed already */
    bool needs_rows;          /* the first pass has left a value of the rows to the second */
    bool watches;             /* a table must check a value of OLD or NEW, as it receives it */
    uint32_t parameter_count; /* likewise for values with a parameter */
};

/*
 * Refuse a value if the column of `to` may store it as another one.
 *
 * `value` may be NULL for a column of a query.  `flags` are those of sql_stored_arguments.
 *
 * errors: KILN_UNSUPPORTED; those of sql_origin_find, and of reading the rows.
 */
kiln_status sql_unseen_check(struct sql_tracer *tracer, const struct sql_node *value,
                             const struct sql_origin *origin, const struct sql_origin *to,
                             uint32_t flags, struct sql_unseen *pass);
/* Check an operand that xFilter has received for a column.  `relation` is that of a sql_condition. */
kiln_status sql_unseen_operand_check(const struct sql_table *table, int column, int relation,
                                     sqlite3_value *operand);
/* A subquery with the rows of sqlite_master of all databases, and the `seq` and `db` of each.  Free
 * it with sqlite3_free.  NULL: an error. */
char *sql_unseen_objects(kiln_sql *sql);
/* May the connection have a trigger of its own? */
bool sql_unseen_has_trigger(kiln_sql *sql);
/* A statement, followed by the connection's views and triggers that it may use.  kiln's stored views
 * are among them only with `stored`.  Free it with sqlite3_free. */
kiln_status sql_unseen_script(kiln_sql *sql, const char *text, bool stored, char **script_out);

#endif
