/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_pragma_value.c -- see sql/syntax/sql_pragma_value.h. */
#include "sql/syntax/sql_pragma_value.h"

#include <stdlib.h>

void
sql_pragma_value(const struct sql_head *head, char value_out[SQL_NAME_BYTES])
{
    char word[SQL_NAME_BYTES];

    (void)sql_token_name(head->value, word);
    sqlite3_snprintf(SQL_NAME_BYTES, value_out, "%s%s", sql_token_is(head->sign, "-") ? "-" : "",
                     word);
}

int32_t
sql_pragma_integer(const char *value)
{
    const bool has_sign = value[0] == '-' || value[0] == '+';
    const bool is_hexadecimal = sqlite3_strnicmp(value, "0x", 2) == 0;

    if (!sql_is_digit(value[has_sign]))
        return 0;
    const int64_t number = strtoll(value, NULL, is_hexadecimal ? 16 : 10);

    return number >= INT32_MIN && number <= INT32_MAX ? (int32_t)number : 0;
}

bool
sql_pragma_is_on(const char *value)
{
    static const char *const truths[] = {"on", "yes", "true", NULL};

    if (sql_is_digit(value[0]))
        return (uint8_t)sql_pragma_integer(value) != 0;
    return sql_is_among(value, truths);
}
