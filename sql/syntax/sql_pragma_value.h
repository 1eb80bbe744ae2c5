/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_pragma_value.h -- reads the value of a PRAGMA as SQLite does. */
#ifndef SQL_PRAGMA_VALUE_H
#define SQL_PRAGMA_VALUE_H

#include "sql/syntax/sql_tree.h"

/* The value without quotes or a plus sign.  It is empty if the PRAGMA has none. */
void sql_pragma_value(const struct sql_head *head, char value_out[SQL_NAME_BYTES]);
/* The decimal or hexadecimal integer that begins a value.  0 if it has none that fits. */
int32_t sql_pragma_integer(const char *value);
/* ON, YES, TRUE, or an unsigned number whose lowest byte is not 0. */
bool sql_pragma_is_on(const char *value);

#endif
