/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_marks.h -- keeps a column widened (sql/parse/sql_widened.h) in a declaration.
 *
 * A *mark* is a comment directly after the column's name.  A name of a type would not do: in SQLite
 * or in an earlier release, each one converts or refuses some values.
 */
#ifndef SQL_MARKS_H
#define SQL_MARKS_H

#include <string.h>

#include "sql/sql_common.h"

#define SQL_MARK " /* widened */"

/* kiln_column_info.lacks of a column that may have every type.  Doubles count as integers. */
enum { SQL_LACKS_NOTHING = 1 << KILN_DOUBLE };

/* The types that a column lacks, whose name begins `item`.  0: it has no mark. */
static inline uint8_t
sql_mark_read(const char *item)
{
    const struct sql_token name = sql_token_at(item);

    return strncmp(name.text + name.size, SQL_MARK, strlen(SQL_MARK)) == 0 ? SQL_LACKS_NOTHING : 0;
}

#endif
