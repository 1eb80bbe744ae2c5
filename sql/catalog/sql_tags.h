/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_tags.h -- tells apart the values of records for which SQL has one value.
 *
 * SQL shows a boolean as an integer, and an instant, an object or an array as a text.  The integer
 * or text that looks the same is that value's *twin*.  A table gives each such value a *tag*, as
 * SQLite's subtype, and the run notes which tags it has read.
 *
 * A sorter, a temporary table or a trigger's parameter drops the subtype.  The value was still read
 * before it is used, so the run's tags decide, unless they have both the type and its twin.  Only
 * then is the value *ambiguous*, which is an error.  sql/write/sql_copies.h does this for arrays.
 *
 *     kiln$is(n, tag, others, name [, x])   has n that tag?  `others` is the set of tags of the values
 *                                           that no table tags.  x is what n is compared with
 *     kiln$meets(x, tags, name)             x, in a compound query with the column `name`.  It fails
 *                                           if the run reads a value that would convert x
 *     kiln$tag(n)                           the tag of n, for a client
 */
#ifndef SQL_TAGS_H
#define SQL_TAGS_H

#include "sql/sql_common.h"

#define SQL_IS_FUNCTION "kiln$is"
#define SQL_MEETS_FUNCTION "kiln$meets"
#define SQL_TAG_FUNCTION "kiln$tag"

/* The tag of a twin is one more.  A set of tags has the bit 1 << tag for each. */
enum sql_tag {
    SQL_TAG_BOOLEAN = 0,
    SQL_TAG_INSTANT = 2,
    SQL_TAG_OBJECT = 4,
    SQL_TAG_ARRAY = 6,
    SQL_TAG_NONE = 8
};

/* What a run has seen. */
struct sql_tags {
    uint8_t read; /* the tags of widened columns' values */
    uint8_t met;  /* the tags that would convert an argument of kiln$meets */
};

struct sql_column;

/* Registers the functions for a session without a database.  Returns a code of SQLite. */
int sql_tags_register_bare(kiln_sql *sql);
kiln_status sql_tags_register(kiln_sql *sql);
/* Has the session corrected a text that needs the tags of its values? */
bool sql_tags_are_needed(const kiln_sql *sql);

/* The tags that values of these types may have.  `types` has the bit 1 << type for each. */
uint8_t sql_tags_of_types(uint32_t types);
/* The tag that a value still has, or SQL_TAG_NONE. */
enum sql_tag sql_tag_of_value(sqlite3_value *value);
/* Sets *is_out to whether a value, which has the shape of the tag's type, has that type.
 * `others` is as for kiln$is.  errors: KILN_UNSUPPORTED (it is ambiguous). */
kiln_status sql_tag_resolve(kiln_sql *sql, sqlite3_value *value, enum sql_tag tag, unsigned others,
                            const char *name, bool *is_out);

/* Notes a value that SQL reads, and tags the result of `context`, which may be NULL.  `is_json`:
 * the text stands for an object or an array.  errors: KILN_UNSUPPORTED (see kiln$meets), KILN_NOMEM. */
kiln_status sql_value_tag(kiln_sql *sql, const struct sql_column *column, const kiln_datum *value,
                          bool is_json, sqlite3_context *context);
/* The same for a value of the column `name`, whose tag is known. */
kiln_status sql_tag_note(kiln_sql *sql, const char *name, enum sql_tag tag,
                         sqlite3_context *context);

#endif
