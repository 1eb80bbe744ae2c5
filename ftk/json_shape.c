/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/json_shape.c -- see json_shape.h. */
#include "ftk/json_shape.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "ftk/checksum.h"
#include "ftk/decimal.h"

bool
ftk_json_array_is_plain(struct ftk_json_scan json)
{
    bool several = false, starts = true; /* an element starts here */
    size_t depth = 1;

    for (json.at++; json.at < json.end; json.at++) {
        char next = ftk_json_peek(&json);

        if (starts && (next == 'n' || next == '['))
            return false;
        starts = depth == 1 && next == ',';
        several |= starts;
        depth += next == '[' || next == '{';
        if ((next == ']' || next == '}') && --depth == 0)
            break;
        if (next != '"')
            continue;
        json.at = ftk_json_string_stop(json.at + 1);
        while (*json.at == '\\' && json.end - json.at > 1)
            json.at = ftk_json_string_stop(json.at + 2);
    }
    return several;
}

bool
ftk_json_has_value(struct ftk_json_scan json)
{
    size_t depth = 0;

    do {
        char next = ftk_json_peek(&json);

        if (next == '[' || (depth > 0 && (next == ']' || next == ',')))
            json.at++;
        else if (memcmp(json.at, "null", 4) == 0) /* the padding bounds this */
            json.at += 4;
        else
            return true;
        depth = depth + (next == '[') - (next == ']');
    } while (depth > 0);
    return false;
}

bool
ftk_json_number_overflows(struct ftk_text number)
{
    struct ftk_decimal decimal;
    size_t at = number.size;

    while (at > 0 && number.bytes[at - 1] >= '0' && number.bytes[at - 1] <= '9')
        at--;
    /* It needs an exponent of three digits, or very many digits. */
    if (number.size < DBL_MAX_10_EXP - 99 &&
        (at == 0 || number.size - at < 3 || number.bytes[at - 1] == '.' ||
         number.bytes[at - 1] == '-'))
        return false;
    return ftk_decimal_scan(number, FTK_DECIMAL_PLAIN, &decimal) && decimal.digits != 0 &&
           isinf((double)((long double)decimal.digits * powl(10, decimal.exponent)));
}

bool
ftk_json_number_needs_literal(struct ftk_text number)
{
    static const char safe[] = "9007199254740991";
    const bool negative = number.size > 0 && number.bytes[0] == '-';
    const char *digits = number.bytes + negative;
    const size_t size = number.size - negative;
    size_t at = 0;

    while (negative && at < size && (digits[at] == '0' || digits[at] == '.'))
        at++;
    if (at > 0 && size > 1 && (at == size || (digits[at] | 0x20) == 'e'))
        return true;
    if (size > 4 && ftk_json_number_overflows(number))
        return true;
    if (size < sizeof(safe) - 1)
        return false;
    for (at = 0; at < size; at++)
        if (digits[at] < '0' || digits[at] > '9')
            return false;
    return size >= sizeof(safe) || memcmp(digits, safe, size) > 0;
}

struct ftk_text
ftk_json_key_fit(struct ftk_text name, char fitted[FTK_JSON_NAME_MAX + 1])
{
    enum { START_BYTES = 150, END_BYTES = 80 }; /* questions of a survey differ at either end */
    size_t start = name.size, end = 0;
    bool good = name.size > 0 && name.size <= FTK_JSON_NAME_MAX;
    int size;

    for (size_t i = 0; good && i < name.size; i++)
        good = (uint8_t)name.bytes[i] >= ' ' && name.bytes[i] != 0x7f;
    if (good)
        return name;
    if (name.size == 0)
        return (struct ftk_text){"(empty)", 7};
    if (name.size > START_BYTES + END_BYTES) {
        for (start = START_BYTES; start > 0 && (name.bytes[start] & 0xc0) == 0x80;)
            start--;
        for (end = END_BYTES; end > 0 && (name.bytes[name.size - end] & 0xc0) == 0x80;)
            end--;
    }
    size = snprintf(fitted, FTK_JSON_NAME_MAX + 1, "%.*s%s%.*s ~%08" PRIx32, (int)start, name.bytes,
                    start < name.size ? "..." : "", (int)end, name.bytes + name.size - end,
                    (uint32_t)ftk_checksum(name.bytes, name.size, 0));
    FTK_ASSERT(size > 0 && size <= FTK_JSON_NAME_MAX);
    for (int i = 0; i < size; i++)
        if ((uint8_t)fitted[i] < ' ' || fitted[i] == 0x7f)
            fitted[i] = ' ';
    return (struct ftk_text){fitted, (size_t)size};
}
