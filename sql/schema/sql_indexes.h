/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_indexes.h -- creates an index. */
#ifndef BINDINGS_SQL_INDEXES_H
#define BINDINGS_SQL_INDEXES_H

#include "internal/kiln_provisional.h"
#include "sql/catalog/sql_catalog.h"

/*
 * On a replicated database, a CREATE INDEX outside a transaction runs twice, so that no writer waits
 * for its build.  The first run only defines a provisional index, which SQL does not show.  Once
 * that is built, the second is an ordinary one, except that it renames that index.  So the
 * statement still takes effect in one commit, or not at all.
 *
 * If the index has computed keys, writers compute them from the first run on, and short
 * transactions between the runs compute those of the older rows.  No query uses them before the
 * second run.
 *
 * Inside a transaction, an index that can refuse no row is left to the background.
 */
struct sql_index_build {
    const char *name; /* the final one */
    bool begins;      /* this is the first run */
    bool computes;    /* the provisional index has fields of its own */
    bool is_filled;   /* every row has them */
    kiln_index index; /* the provisional one, or 0 */
    kiln_provisional provisional;
};

/* Run the statement by calling sql_atomically with `run`, which passes `build` to sql_index_create.
 * `build` starts with only its name. */
kiln_status sql_index_build_run(kiln_sql *sql, const char *table, struct sql_index_build *build,
                                kiln_status (*run)(void *context), void *context);
kiln_status sql_index_create(struct sql_table *table, const char *name, const char *text,
                             struct sql_index_build *build);

/* Defines the indexes of the constraints of a new table. */
kiln_status sql_constraints_define(const struct sql_table *table);
kiln_status sql_constraints_rename(const struct sql_table *table, const char *name);
kiln_status sql_index_name_free(kiln_sql *sql, const char *name);
kiln_status sql_index_drop(kiln_sql *sql, const kiln_index_info *index);

#endif
