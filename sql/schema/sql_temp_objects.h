/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_temp_objects.h -- keeps temporary views and triggers right when columns change.
 *
 * SQLite stores such an object with its comparisons corrected (sql/rewrite/sql_compare.c), and those
 * corrections depend on the types of the columns.  So a corrected object has a *note* after its
 * name: a comment with a hash of the corrections and, in hexadecimal, the rest of the statement as
 * it was written.  A rollback restores the note together with the object.
 *
 * An object whose corrections have changed is created again.  If it cannot be corrected any more,
 * it becomes one that fails with the reason, until the columns change again.
 */
#ifndef SQL_TEMP_OBJECTS_H
#define SQL_TEMP_OBJECTS_H

#include "sql/sql_common.h"

/* Runs a CREATE VIEW or CREATE TRIGGER that SQLite stores.  `rest` is what follows the name. */
kiln_status sql_temp_object_create(kiln_sql *sql, const char *text, const char *rest);
/* Makes the next sql_views_install call sql_temp_objects_renew, also after a rollback. */
void sql_temp_objects_doubt(kiln_sql *sql);
kiln_status sql_temp_objects_renew(kiln_sql *sql);
/* Removes the corrections until the next renewal, because ALTER TABLE would not edit the notes. */
kiln_status sql_temp_objects_restore(kiln_sql *sql);

#endif
