/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/decimal.c -- see decimal.h. */
#include "ftk/decimal.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "ftk/status.h"

#define MINUS_SIGN "\u2212"

static inline bool
is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline const char *
digits_take(const char *at, const char *end, int scale, struct ftk_decimal *number)
{
    uint64_t digits = number->digits;
    int exponent = number->exponent;

    for (; at < end && is_digit(*at); at++) {
        if (FTK_LIKELY(digits < UINT64_C(1000000000000000000))) {
            digits = digits * 10 + (uint64_t)(*at - '0');
            exponent += scale;
        } else {
            exponent += scale + 1;
            number->truncated |= *at != '0';
        }
    }
    number->digits = digits;
    number->exponent = exponent;
    return at;
}

/* The size of the mark between groups of digits at `at`, or 0. */
static size_t
group_mark_size(const char *at, const char *end, enum ftk_decimal_style style)
{
    static const char *const marks[] = {" ", "'", "\u00a0", "\u202f", "\u2019"};

    if (at < end && *at == (style == FTK_DECIMAL_COMMA ? '.' : ','))
        return 1;
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++)
        if ((size_t)(end - at) >= strlen(marks[i]) && memcmp(at, marks[i], strlen(marks[i])) == 0)
            return strlen(marks[i]);
    return 0;
}

/* The rest of a number after "e"; NULL if it is malformed. */
static const char *
exponent_take(const char *at, const char *end, struct ftk_decimal *number)
{
    bool negative = at < end && *at == '-';
    int exponent = 0;

    at += at < end && (*at == '-' || *at == '+');
    if (at == end)
        return NULL;
    for (; at < end && is_digit(*at); at++)
        exponent = exponent < 100000 ? exponent * 10 + (*at - '0') : exponent;
    number->exponent += negative ? -exponent : exponent;
    number->whole = false;
    return at;
}

bool
ftk_decimal_scan(struct ftk_text value, enum ftk_decimal_style style, struct ftk_decimal *number)
{
    const char *at = value.bytes, *end = at + value.size, *start;
    size_t count, mark;

    if (value.size == 0 || value.size > FTK_DECIMAL_BYTES_MAX)
        return false;
    *number = (struct ftk_decimal){.negative = *at == '-', .whole = true};
    start = at + (*at == '-' || *at == '+');
    if (FTK_UNLIKELY(*at == MINUS_SIGN[0]) && value.size > 3 && memcmp(at, MINUS_SIGN, 3) == 0) {
        number->negative = true;
        start += 3;
    }
    at = digits_take(start, end, 0, number);
    count = (size_t)(at - start);
    number->padded = count > 1 && *start == '0';
    if (at == end)
        return count > 0;
    while (style != FTK_DECIMAL_PLAIN && count >= 1 && count <= 3 && *start != '0' &&
           (mark = group_mark_size(at, end, style)) > 0) {
        const char *group = at + mark;

        at = digits_take(group, end, 0, number);
        if (at - group != 3)
            return false;
    }
    if (at < end && *at == (style == FTK_DECIMAL_COMMA ? ',' : '.')) {
        start = at + 1;
        at = digits_take(start, end, -1, number);
        count += (size_t)(at - start);
        number->whole = false;
    }
    if (at < end && (*at == 'e' || *at == 'E'))
        at = exponent_take(at + 1, end, number);
    return count > 0 && at == end;
}

bool
ftk_decimal_to_int(const struct ftk_decimal *number, int shift, int64_t *integer_out)
{
    uint64_t digits = number->digits;
    int exponent = digits == 0 ? 0 : number->exponent + shift;

    for (; exponent < 0 && digits % 10 == 0; exponent++)
        digits /= 10;
    for (; exponent > 0 && digits <= UINT64_MAX / 10; exponent--)
        digits *= 10;
    *integer_out = (int64_t)(number->negative ? 0 - digits : digits);
    return exponent == 0 && !number->truncated && digits <= (uint64_t)INT64_MAX + number->negative;
}

bool
ftk_decimal_is_double(struct ftk_text whole, double real)
{
    enum { DIGITS_MAX = 309 }; /* of a finite double */
    char digits[DIGITS_MAX], printed[DIGITS_MAX + 16];
    const char *at = printed;
    size_t count = 0;

    for (size_t i = 0; i < whole.size; i++) {
        if (!is_digit(whole.bytes[i]) || (count == 0 && whole.bytes[i] == '0'))
            continue;
        if (count == DIGITS_MAX)
            return false;
        digits[count++] = whole.bytes[i];
    }
    while (count > 0 && digits[count - 1] == '0')
        count--;
    if (count == 0 || !isfinite(real))
        return real == 0;
    snprintf(printed, sizeof(printed), "%.*e", (int)count - 1, fabs(real));
    for (size_t i = 0; i < count; i++, at++) {
        at += strcspn(at, "0123456789"); /* the locale's decimal mark */
        if (*at != digits[i])
            return false;
    }
    return true;
}
