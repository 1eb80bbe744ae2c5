/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_fork.h -- keeps SQLite usable in the child of a fork. */
#ifndef KILN_SQL_FORK_H
#define KILN_SQL_FORK_H

/* From now on, a fork waits until no thread holds one of SQLite's global mutexes.  SQLite must be
 * initialized.  Later calls do nothing. */
void sql_fork_watch(void);

#endif
