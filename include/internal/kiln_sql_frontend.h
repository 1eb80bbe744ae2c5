/* SPDX-License-Identifier: Apache-2.0 */
/* kiln_sql_frontend.h -- calls of libkiln-sql for kiln's own layers. */
#ifndef KILN_SQL_FRONTEND_H
#define KILN_SQL_FRONTEND_H

#include "kiln_sql.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* The address of a struct sql_load_calls (sql/sql_load.h) of this library. */
KILN_API const void *kiln_sql_load_calls(void);

/* For results in Arrow.  While `keeps` is set, a column of type INSTANT or DATETIME TEXT
 * may have a KILN_DATETIME instead of its text.  One that passes through SQLite is a text. */
KILN_API void kiln_sql_keep_instants(kiln_sql_statement *statement, bool keeps);

#ifdef __cplusplus
}
#endif

#endif
