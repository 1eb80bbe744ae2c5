/* SPDX-License-Identifier: Apache-2.0 */
/* sql/attach/sql_attached.h -- a SQLite database file that other copies of SQLite may have open. */
#ifndef SQL_ATTACHED_H
#define SQL_ATTACHED_H

#include "sql/catalog/sql_catalog.h"

/* The size of the sqlite3_file that sql_attached_open fills. */
enum { SQL_ATTACHED_BYTES = 64 };

/* As xOpen of a VFS, for a file with a name and the flag SQLITE_OPEN_MAIN_DB. */
int sql_attached_open(const char *path, sqlite3_file *base, int flags, int *flags_out);

#endif
