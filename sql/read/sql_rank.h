/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_rank.h -- the table-valued function kiln_search. */
#ifndef BINDINGS_SQL_RANK_H
#define BINDINGS_SQL_RANK_H

#include "sql/sql_common.h"

#define SQL_SEARCH_NAME "kiln_search"
/* The key identifies a row, which SQLite needs to combine the branches of an OR. */
#define SQL_SEARCH_DECLARATION                                                                     \
    "CREATE TABLE x(record INTEGER, score REAL, table_name HIDDEN, column_list HIDDEN, "           \
    "pattern HIDDEN, PRIMARY KEY(record, table_name, column_list, pattern)) WITHOUT ROWID"

extern const sqlite3_module sql_search_module;

#endif
