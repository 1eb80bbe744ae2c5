/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_connection.h -- opens and sets up a session's SQLite connection. */
#ifndef SQL_CONNECTION_H
#define SQL_CONNECTION_H

#include "sql/catalog/sql_catalog.h"

extern const struct sql_upcalls sql_upcalls;
/* Registers everything with the connection, which then owns the session.  After an error
 * *sql_out is not NULL if the connection still refers to the database. */
kiln_status sql_connect(sqlite3 *sqlite, bool owned, kiln_db *db, const kiln_sql_options *options,
                        kiln_sql **sql_out);
/* For each new connection: a forked child must not repeat its parent's random() values. */
void sql_random_reseed(void);
kiln_status sql_open_fail(kiln_status status, const char *message);
const char *sql_open_message(void);
/* sqlite3_open_v2, with the temporary files of kiln_temp_open. */
int sql_sqlite_open(const char *path, bool encrypts, sqlite3 **sqlite_out);
kiln_status sql_guard(kiln_sql *sql);

#endif
