/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_for_update.h -- finds the rows that a query with FOR UPDATE must lock.
 *
 * SQLite has no such clause, so it is written as comments after its SELECT (see sql-clusters.md).
 * The *probe* is that SELECT alone, with the rowids of its tables as its last columns:
 *
 *     UPDATE jobs SET n = 1 WHERE id IN (SELECT id FROM jobs j ORDER BY at LIMIT 2 [FOR UPDATE])
 *     SELECT id, j._rowid_ FROM jobs j ORDER BY at LIMIT 2
 *
 * With SKIP LOCKED the probe has spare rows.  The caller locks enough of them, and then runs the
 * statement *restricted* to those: `... FROM jobs j WHERE j._rowid_ IN (4, 7) ORDER BY ...`.
 */
#ifndef KILN_SQL_FOR_UPDATE_H
#define KILN_SQL_FOR_UPDATE_H

#include "sql/sql_partitions.h"

#define SQL_FOR_UPDATE "/* kiln: FOR UPDATE */"

enum { SQL_LOCKED_TABLES_MAX = 64 }; /* as many as a join can have */

struct sql_for_update {
    enum { SQL_LOCK_WAITS, SQL_LOCK_NOWAIT, SQL_LOCK_SKIPS } mode;
    uint32_t count; /* of the tables to lock; 0: the statement has no probe */
    kiln_container containers[SQL_LOCKED_TABLES_MAX];

    /* The rest is private. */
    kiln_sql *sql;
    struct sql_tree *tree;
    const struct sql_node *query, *sources[SQL_LOCKED_TABLES_MAX];
    const char *rowids[SQL_LOCKED_TABLES_MAX];
};

/* Is a comment meant as a clause, but spelled or placed so that it would lock nothing? */
bool sql_for_update_is_mistaken(const char *text);

/* `text` has SQL_FOR_UPDATE.  Release the plan before the session runs another text of the
 * program.  A view, a compound query, an aggregate or a random value prevents a probe. */
void sql_for_update_plan(kiln_sql *sql, const char *text, struct sql_for_update *plan_out);
void sql_for_update_release(struct sql_for_update *plan);

/* These two return a text to be freed with sqlite3_free, or NULL if memory is short.
 * With SKIP LOCKED, the column before the rowids has the number of rows to lock, or -1 for all. */
char *sql_for_update_probe(const struct sql_for_update *plan, uint64_t spare_rows);
/* `rowids` has plan->count values for each row.  That of a table may be null. */
char *sql_for_update_restrict(const struct sql_for_update *plan, const kiln_datum *rowids,
                              size_t row_count);

/* The id of the record that has a rowid of the probe, in `txn`.  The record is scratch. */
kiln_status sql_for_update_id(const struct sql_for_update *plan, uint32_t table, int64_t rowid,
                              kiln_txn *txn, kiln_record *scratch, uint64_t *id_out);

/* `watch` gets this thread's lookups of a unique key that find no row, until it returns false.
 * `mask` has a bit for each match that belongs to the key.  NULL ends that. */
typedef bool sql_miss_watcher(void *context, kiln_container container,
                              const struct sql_filter *filter, uint32_t mask);
void sql_misses_watch(sql_miss_watcher *watch, void *context);

/* For this folder: a run has found no row; its conditions, and with a limit its order. */
struct sql_plan;
bool sql_misses_are_watched(void);
void sql_miss_report(const struct sql_plan *plan);
struct sql_filter sql_filter_of(const struct sql_plan *plan, uint64_t limit);

#endif
