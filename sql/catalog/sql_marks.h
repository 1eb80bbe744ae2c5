/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_marks.h -- keeps a column widened (sql/resolve/sql_widened.h) in a declaration.
 *
 * A *mark* is a comment directly after the column's name.  A name of a type would not do: in SQLite
 * or in an earlier release, each one converts or refuses some values.
 */
#ifndef SQL_MARKS_H
#define SQL_MARKS_H

#include <string.h>

#include "sql/sql_common.h"

#define SQL_MARK " /* widened */"
/* The column converts nothing, but its records may have booleans, instants and objects. */
#define SQL_ANY_MARK " /* any */"

/* kiln_column_info.lacks of a column that may have every type.  Doubles count as integers. */
enum { SQL_LACKS_NOTHING = 1 << KILN_DOUBLE };

/* Has the column whose name begins `item` this mark? */
static inline bool
sql_has_mark(const char *item, const char *mark)
{
    const struct sql_token name = sql_token_at(item);

    return strncmp(name.text + name.size, mark, strlen(mark)) == 0;
}

/* The types that a column lacks, whose name begins `item`.  0: it has no mark. */
static inline uint8_t
sql_mark_read(const char *item)
{
    return sql_has_mark(item, SQL_MARK) ? SQL_LACKS_NOTHING : 0;
}

#endif
