/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_sqlite_schema.h -- interprets the definitions of a SQLite file.
 *
 * A *model* is a private SQLite database in memory with the file's schema and no rows.  It shows
 * whether a definition compiles in SQLite, and which of its double-quoted tokens are texts.
 */
#ifndef UTILS_KILN_SQLITE_SCHEMA_H
#define UTILS_KILN_SQLITE_SCHEMA_H

#include <sqlite3.h>

#include "ftk/buffer.h"

/* A row of sqlite_schema. */
struct utils_sqlite_object {
    const char *type, *name, *table, *text;
};

/* Close *model_out with sqlite3_close, also after an error.  errors: FTK_NOMEM. */
ftk_status utils_sqlite_model_open(sqlite3 **model_out);

/* Announce a view or trigger, which others of its type may need.  Announce all views before the
 * first is converted, and likewise all triggers.  errors: FTK_NOMEM. */
ftk_status utils_sqlite_model_add(sqlite3 *model, const struct utils_sqlite_object *object);

/*
 * Write the object's definition for kiln, with a terminating zero.  Convert all tables, then
 * the indexes, then the views, and then the triggers.
 *
 * A text in double quotes gets single quotes.  A line in `notes` reports the conversion, or that
 * the definition does not compile in SQLite.  Then it is unchanged, and *works_out is false.
 *
 * errors: FTK_UNSUPPORTED (no conversion keeps its meaning), FTK_NOMEM.
 */
ftk_status utils_sqlite_model_convert(sqlite3 *model, const struct utils_sqlite_object *object,
                                      struct ftk_buffer *text, struct ftk_buffer *notes,
                                      bool *works_out);

#endif
