/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_state.h -- how a session follows its kiln_sql_state (kiln_sql_frontend.h). */
#ifndef KILN_SQL_STATE_H
#define KILN_SQL_STATE_H

#include "kiln_sql.h"
#include "sql/syntax/sql_tree.h"

/* Call these only for a session that has a state. */

/* Before a statement is compiled or run: apply the settings that the session lacks. */
kiln_status sql_state_apply(kiln_sql *sql);
/* May the statement change the state? */
bool sql_state_concerns(const struct sql_head *head);
/* After such a statement has succeeded: record its effect. */
kiln_status sql_state_note(kiln_sql *sql, const struct sql_head *head);
/* Before the session leaves the program's transaction: record its names, if they may be new. */
void sql_state_leave(kiln_sql *sql);

#endif
