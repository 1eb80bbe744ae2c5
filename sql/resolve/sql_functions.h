/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_functions.h -- the functions that a program has registered with a connection. */
#ifndef SQL_FUNCTIONS_H
#define SQL_FUNCTIONS_H

#include "sql/syntax/sql_tree.h"

enum {
    SQL_FUNCTION_AGGREGATES = 1,
    SQL_FUNCTION_VARIES = 2, /* it is scalar, and lacks SQLITE_DETERMINISTIC */
    SQL_FUNCTION_ADDED = 16, /* it is not built into SQLite */
    SQL_FUNCTION_UNKNOWN = SQL_FUNCTION_AGGREGATES | SQL_FUNCTION_VARIES | SQL_FUNCTION_ADDED
};

/* The traits of the program's functions with the name of this CALL; 0 if only SQLite has that
 * name.  An unknown name has all traits, because a view may precede its functions. */
uint32_t sql_function_traits(kiln_sql *sql, const struct sql_node *call);
/* The same by a name. */
uint32_t sql_function_name_traits(kiln_sql *sql, const char *name);
/* sql_draws_probe, in which each function that varies counts as random.  It is in sql_draws.c. */
int sql_varying_probe(kiln_sql *sql, sqlite3_stmt *statement, bool *found_out);
/* Is it a CALL of a common function that is certainly scalar and deterministic? */
bool sql_call_is_plain(kiln_sql *sql, const struct sql_node *call);
/* Is it a CALL of an aggregate of SQLite or of the program?  An unknown function may be one. */
bool sql_call_aggregates(kiln_sql *sql, const struct sql_node *call);
/* Does it call an aggregate or a window function, outside its subqueries? */
bool sql_node_aggregates(kiln_sql *sql, const struct sql_node *top);
/* Call it before the connection is closed. */
void sql_functions_forget(kiln_sql *sql);

#endif
