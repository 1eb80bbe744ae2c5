/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_parameters.h -- where a text has parameters.  sql/sql_common.h has their names. */
#ifndef SQL_PARAMETERS_H
#define SQL_PARAMETERS_H

#include "sql/sql_common.h"

/* Visit each use of a parameter.  Its number counts from 1, and continues from one statement to the
 * next.  If SQLite will refuse a parameter, it and later ones may be left out.
 *  errors: KILN_NOMEM. */
kiln_status sql_parameters_each(const char *text,
                                void (*visit)(void *context, struct sql_token name, size_t number),
                                void *context);

#endif
