/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_seek.h -- lets a page of an order begin at a key of several columns.
 *
 * SQLite offers a virtual table at most `a >= x` for these conditions:
 *
 *     (a, b) > (x, y)                     a > x OR (a = x AND b > y)
 *
 * So they get a hint (sql/read/sql_index_use.h) for each column.  Those together are a *seek*:
 *
 *     ... AND kiln$key_seek_0(a, x) AND kiln$key_seek_2(b, y)
 *
 * A seek lets the table leave out the rows that precede its key.  A null ends the key.
 * If its order begins with `a`, a run first reads the *ties*, with `a = x AND b >= y`, and then the
 * rows with `a > x`.  Each further column adds such a step.  Any other run uses only `a >= x`.
 * SQLite still checks the condition.
 */
#ifndef SQL_SEEK_H
#define SQL_SEEK_H

#include "sql/resolve/sql_sources.h"
#include "sql/sql_read_internal.h"
#include "sql/syntax/sql_edits.h"

/* The leading keys of an order. */
struct sql_seek_order {
    const struct sql_source *source;
    const struct sql_column *columns[SQL_SEEK_COLUMNS_MAX];
    uint32_t count, descending; /* a bit for each */
};

/* Can a seek compare this column of the source? */
bool sql_seek_takes(const struct sql_source *source, const struct sql_column *column);
/* Writes a hint up to its value.  With `descends`, greater values precede the key. */
void sql_seek_call_write(kiln_sql *sql, uint32_t place, bool descends, struct sql_span column,
                         sqlite3_str *text);
/* Adds the hints for the first conjunct of a WHERE that begins a page of the order. */
void sql_seek_hint(const struct sql_sources *sources, const struct sql_seek_order *order,
                   const struct sql_node *where, struct sql_edits *edits);

/* xFindFunction for these hints. */
int sql_seek_find(const char *name,
                  void (**function_out)(sqlite3_context *, int, sqlite3_value **));
/* Is it the code of such a hint's constraint? */
bool sql_seek_has_code(int op);
/* Makes a seek among the constraints into the last choice->seek_count conditions. */
void sql_seek_choose(sqlite3_index_info *info, struct sql_choice *choice);
/* Binds those for `a >= x`, from the arguments of xFilter.  *ties_out: the run can begin with the
 * rows that tie in so many columns. */
kiln_status sql_seek_bind(struct sql_plan *plan, sqlite3_value **argv, uint32_t *ties_out);
/* Makes them select the rows that tie in so many columns, and that no earlier step has had. */
kiln_status sql_seek_select(struct sql_plan *plan, uint32_t ties);

#endif
