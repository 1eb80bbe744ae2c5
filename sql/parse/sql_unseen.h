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
    uint32_t watches;         /* as bits, the conversions for which a table checks OLD or NEW */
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
/* May the source be a view of an attached database? */
bool sql_unseen_may_be_attached(kiln_sql *sql, const struct sql_source *source);
/* A subquery with the rows of each database's sqlite_master, and its `seq` and `db`.  Reading one takes
 * its lock, so an attached database needs a transaction, or `with_idle`.  Free it with sqlite3_free.
 * NULL: out of memory. */
char *sql_unseen_objects(kiln_sql *sql, bool with_idle);
/* May the connection have a trigger of its own? */
bool sql_unseen_has_trigger(kiln_sql *sql);
/* A statement, followed by the connection's views and triggers that it may use.  kiln's stored views
 * are among them only with `stored`.  Free it with sqlite3_free. */
kiln_status sql_unseen_script(kiln_sql *sql, const char *text, bool stored, char **script_out);

#endif
