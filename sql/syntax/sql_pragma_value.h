/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_pragma_value.h -- reads the value of a PRAGMA as SQLite does. */
#ifndef SQL_PRAGMA_VALUE_H
#define SQL_PRAGMA_VALUE_H

#include "sql/sql_common.h"

/* Read the value that follows `opening`, which is "=" or "(".  `value_out` gets it without quotes or
 * a plus sign, and `span_out` as it is written.  False if no number, name or text follows. */
bool sql_pragma_value_read(struct sql_token opening, char value_out[SQL_NAME_BYTES],
                           struct sql_span *span_out);
/* The decimal or hexadecimal integer that begins a value.  0 if it has none that fits. */
int32_t sql_pragma_integer(const char *value);
/* ON, YES, TRUE, or an unsigned number whose lowest byte is not 0. */
bool sql_pragma_is_on(const char *value);

#endif
