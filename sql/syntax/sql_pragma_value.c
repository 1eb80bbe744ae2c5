/* SPDX-License-Identifier: Apache-2.0 */
/* sql/syntax/sql_pragma_value.c -- see sql/syntax/sql_pragma_value.h. */
#include "sql/syntax/sql_pragma_value.h"

#include <stdlib.h>

/* The lexer ends a word at a point, and at the sign of an exponent. */
static const char *
number_end(const char *at)
{
    while (sql_is_word_byte(*at) || *at == '.') {
        const bool is_exponent = (*at | 0x20) == 'e';

        at++;
        if (is_exponent && (*at == '+' || *at == '-'))
            at++;
    }
    return at;
}

bool
sql_pragma_value_read(struct sql_token opening, char value_out[SQL_NAME_BYTES],
                      struct sql_span *span_out)
{
    const bool is_doubled = strncmp(opening.text, "==", 2) == 0;
    const struct sql_token sign = sql_token_at(opening.text + 1 + is_doubled);
    const bool is_negative = sql_token_is(sign, "-");
    struct sql_token value = is_negative || sql_token_is(sign, "+") ? sql_token_after(sign) : sign;
    char word[SQL_NAME_BYTES];

    if (sql_is_digit(value.text[value.text[0] == '.']))
        value =
            (struct sql_token){SQL_WORD, value.text, (size_t)(number_end(value.text) - value.text)};
    const bool has_value = sql_token_name(value, word);

    sqlite3_snprintf(SQL_NAME_BYTES, value_out, "%s%s", is_negative ? "-" : "", word);
    *span_out = (struct sql_span){sign.text, value.text + value.size};
    return has_value;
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
