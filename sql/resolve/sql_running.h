/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_running.h -- the texts that a connection is running.
 *
 * SQLite does not show a statement to xBestIndex, and does not tell xFilter which one is calling.
 * So a table that has not seen its statement reads all busy statements of the connection, with the
 * views and triggers that they may use.
 */
#ifndef SQL_RUNNING_H
#define SQL_RUNNING_H

#include "sql/catalog/sql_catalog.h"

struct sql_running {
    kiln_sql *sql;
    char **texts; /* the statements, then the definitions of their views and triggers */
    uint32_t count, capacity;
    bool writes;     /* one of the statements does, so triggers may run */
    bool has_view;   /* so a column may have another name in another text */
    bool has_schema; /* a text names the schema of a table */
    bool is_partial; /* a definition is missing, as when an authorizer hides it */
};

/* Call sql_running_free afterwards.  An error sets is_partial.  With `expands`, the values of the
 * parameters take their places, where that keeps the syntax. */
void sql_running_read(kiln_sql *sql, bool expands, struct sql_running *running_out);
void sql_running_free(struct sql_running *running);
/* Apply sql_source_schema_check to all texts.  A program's own connection has compiled them without
 * that, because SQLite does not tell a virtual table which schema a statement has named. */
kiln_status sql_running_schemas_check(const struct sql_running *running);
/* Those of the hazards `sought` that the texts may have.  In a program's own connection, a call of
 * any function that is not deterministic counts as SQL_HAZARD_RANDOM. */
uint32_t sql_running_hazards(const struct sql_running *running, uint32_t sought);

#endif
