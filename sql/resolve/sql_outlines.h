/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/resolve/sql_outlines.h -- finds the columns whose contents a statement never sees.
 *
 * SQLite asks a virtual table for a whole value, also to test it for null or to take its length.
 * If a statement does nothing else with a column, its cursors *outline* that column: they leave a
 * large value unread (KILN_SELECT_OUTLINE), and give SQLite an empty one.  For length() or typeof()
 * of bytes, they give it a zeroblob of the stored size.
 *
 * SQLite also says only whether a statement uses any column after the 63rd.  Those that it does not
 * name are left out.  If that guess is wrong, a cursor reads the value from its record.
 */
#ifndef SQL_OUTLINES_H
#define SQL_OUTLINES_H

#include "sql/sql_read_internal.h"

/* For xBestIndex.  Sets choice->unnamed, choice->outlined and SQL_PLAN_MEASURES, from choice->used. */
void sql_outlines_choose(const struct sql_table *table, struct sql_choice *choice);

#endif
