/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_forms.h -- lets indexes and hash joins serve an equality on a widened column.
 *
 * Each value of such a column converts the operand in its own way (sql/resolve/sql_widened.h).  The
 * results are the operand's *forms*: '2024' has the forms '2024', 2024 and '2024-01-01 00:00:00'.
 * SQLite offers a table no condition that is inside a CASE, so the equality also gets a *hint*.  A
 * hint is always true.  The table takes it as an equality that must find at least the equal rows.
 *
 *     kiln$converts(n, x)    n is widened, and x has no numeric affinity
 *     kiln$converted(c, x)   x may convert the values of c, as the value of a widened column does
 *     kiln$form(x, k)        form k of x, or NULL; it is no hint, and serves IN
 */
#ifndef SQL_FORMS_H
#define SQL_FORMS_H

#include "sql/sql_common.h"

#define SQL_CONVERTS_FUNCTION "kiln$converts"
#define SQL_CONVERTED_FUNCTION "kiln$converted"
#define SQL_FORM_FUNCTION "kiln$form"

enum { SQL_HINT_CONVERTS = 246, SQL_HINT_CONVERTED }; /* the codes of their constraints */
enum { SQL_FORM_SAME, SQL_FORM_AFFINITY, SQL_FORM_BOOLEAN, SQL_FORM_INSTANT, SQL_FORMS };

static inline bool
sql_is_forms_hint(int op)
{
    return op == SQL_HINT_CONVERTS || op == SQL_HINT_CONVERTED;
}

/* Registers the three functions.  Returns a code of SQLite. */
int sql_forms_register(sqlite3 *sqlite);
/* xFindFunction for the hints. */
int sql_forms_find(const char *name,
                   void (**function_out)(sqlite3_context *, int, sqlite3_value **));
/* May it be the text of an object or an array? */
bool sql_may_be_json(const kiln_datum *value);
/* Is it a text that no type converts? */
bool sql_has_one_form(const kiln_datum *value);
/* Does a column of texts equal this value of a widened column only where it has the same value? */
bool sql_converts_no_text(const kiln_datum *value);
/* Replaces a value with a key for a hash table.  Values have one key if a conversion, NOCASE or
 * RTRIM can make them equal. */
void sql_forms_key(kiln_datum *key_inout);

#endif
