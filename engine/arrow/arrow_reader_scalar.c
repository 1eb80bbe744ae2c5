/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_reader_scalar.c -- one Arrow scalar as a value of kiln, without loss. */
#include <inttypes.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/arrow/arrow_out.h"
#include "engine/arrow/arrow_reader_internal.h"
#include "ftk/datetime.h"

#define NS_PER_SECOND INT64_C(1000000000)
#define DOUBLE_INTEGER_MAX (INT64_C(1) << 53) /* a double holds every integer up to here */

enum { DOUBLE_DIGITS = 15, VIEW_INLINE_BYTES = 12, DAY_SECONDS = 86400 };

static kiln_datum
text_of(const char *text, size_t size)
{
    FTK_ASSERT(size < ARROW_TEXT_BYTES);
    return (kiln_datum){KILN_TEXT, (uint32_t)size, .data = text};
}

static bool
wants_text(const struct arrow_node *node)
{
    return node->field->type == KILN_TEXT && node->field->is_declared;
}

static bool
may_round(const struct arrow_node *node)
{
    return node->field->type == KILN_DOUBLE && node->field->may_round;
}

/* ---- numbers --------------------------------------------------------------------------------- */

static double
float_read(const void *buffer, int64_t at, int32_t width)
{
    const uint8_t *bytes = (const uint8_t *)buffer + at * width;
    unsigned half, exponent, fraction;
    double real;
    float single;

    if (width == 8) {
        memcpy(&real, bytes, sizeof(real));
        return real;
    }
    if (width == 4) {
        memcpy(&single, bytes, sizeof(single));
        return single;
    }
    half = (unsigned)arrow__integer(buffer, at, 2, true);
    exponent = half >> 10 & 31;
    fraction = half & 1023;
    if (exponent == 31)
        real = fraction == 0 ? INFINITY : NAN;
    else
        real = (double)(exponent == 0 ? fraction : (uint64_t)(1024 + fraction) << (exponent - 1)) /
               (1 << 24);
    return half >> 15 != 0 ? -real : real;
}

/* The digits of a decimal's magnitude, without its scale.  They end at `end`. */
static char *
digits_write(const uint8_t *bytes, int32_t width, char *end)
{
    const bool is_negative = bytes[width - 1] >> 7 != 0;
    uint32_t limbs[8];
    uint64_t carry = is_negative;
    int32_t count = width / 4;
    char *at = end;

    for (int32_t i = 0; i < count; i++, carry >>= 32) {
        carry += ftk_get_le32(bytes + 4 * (size_t)i) ^ (is_negative ? UINT32_MAX : 0);
        limbs[i] = (uint32_t)carry;
    }
    while (count > 0) {
        uint64_t rest = 0;

        for (int32_t i = count; i-- > 0; rest %= 1000000000) {
            rest = rest << 32 | limbs[i];
            limbs[i] = (uint32_t)(rest / 1000000000);
        }
        while (count > 0 && limbs[count - 1] == 0)
            count--;
        for (int i = 0; i < 9; i++, rest /= 10)
            *--at = (char)('0' + rest % 10);
    }
    while (at < end - 1 && *at == '0')
        at++;
    return at;
}

/* As "-12.30": with as many decimals as the scale says. */
static size_t
decimal_write(char *text, bool is_negative, const char *digits, int32_t scale)
{
    const int32_t count = (int32_t)strlen(digits), whole = count - scale;
    const int32_t end = scale < 0 && digits[0] != '0' ? whole : count;
    char *at = text;

    if (is_negative)
        *at++ = '-';
    for (int32_t i = whole > 0 ? 0 : whole - 1; i < end; i++) {
        if (i == whole)
            *at++ = '.';
        *at++ = (char)(i >= 0 && i < count ? digits[i] : '0');
    }
    *at = 0;
    return (size_t)(at - text);
}

/* The common case: the unscaled value and its divisor are exact doubles, so their quotient is the
 * double that is nearest to the decimal. */
static bool
decimal_is_short(const struct arrow_cell *cell, kiln_datum *value_out)
{
    static const double powers[] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                    1e8,  1e9,  1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
                                    1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    const int32_t width = cell->node->width, scale = cell->node->scale;
    const uint8_t *bytes = (const uint8_t *)cell->array->buffers[1] + cell->at * width;
    const int64_t low = arrow__integer(bytes, 0, width < 8 ? width : 8, false);

    for (int32_t i = 1; i < width / 8; i++)
        if (arrow__integer(bytes, i, 8, false) != (low < 0 ? -1 : 0))
            return false;
    if (scale == 0)
        *value_out = (kiln_datum){KILN_INT, .integer = low};
    else if (scale > 0 && scale <= 22 && fabs((double)low) < powers[DOUBLE_DIGITS])
        *value_out = (kiln_datum){KILN_DOUBLE, .real = (double)low / powers[scale]};
    else
        return false;
    return true;
}

FTK_NOINLINE kiln_datum
decimal_read(const struct arrow_cell *cell, char *text)
{
    const struct arrow_node *node = cell->node;
    const uint8_t *bytes = (const uint8_t *)cell->array->buffers[1] + cell->at * node->width;
    const bool is_negative = bytes[node->width - 1] >> 7 != 0;
    char buffer[9 * 9 + 1] = "", scientific[ARROW_TEXT_BYTES];
    const char *digits = digits_write(bytes, node->width, buffer + sizeof(buffer) - 1);
    const size_t size = decimal_write(text, is_negative, digits, node->scale);
    size_t significant = strlen(digits);
    kiln_item item;

    while (significant > 1 && digits[significant - 1] == '0')
        significant--;
    if (wants_text(node))
        return text_of(text, size);
    if (node->scale <= 0 && kiln_item_from_text(KILN_INT, text, size, scientific, &item) == KILN_OK)
        return (kiln_datum){KILN_INT, .integer = item.integer};
    if ((node->scale <= 0 || significant > DOUBLE_DIGITS) && !may_round(node))
        return text_of(text, size);
    /* Without a decimal mark, the locale does not matter. */
    snprintf(scientific, sizeof(scientific), "%s%se%d", is_negative ? "-" : "", digits,
             -(int)node->scale);
    return (kiln_datum){KILN_DOUBLE, .real = strtod(scientific, NULL)};
}

/* A number that neither an int nor a double holds arrives as its digits.  In a field with numbers,
 * such a text would compare and sort wrongly, so only a field that is declared as text takes it. */
FTK_NOINLINE ftk_status
digits_check(const struct arrow_node *node, const char *digits)
{
    if (wants_text(node))
        return FTK_OK;
    return arrow__refuse(node, FTK_CONSTRAINT,
                         "%s has more digits than %s holds; cast the column to text or double, or "
                         "give the command --type NAME:text or NAME:double",
                         digits, node->type == KILN_INT ? "an int" : "a double");
}

FTK_NOINLINE ftk_status
large_unsigned_read(const struct arrow_node *node, uint64_t number, char *text,
                    kiln_datum *value_out)
{
    if (may_round(node)) {
        *value_out = (kiln_datum){KILN_DOUBLE, .real = (double)number};
        return FTK_OK;
    }
    *value_out = text_of(text, (size_t)snprintf(text, ARROW_TEXT_BYTES, "%" PRIu64, number));
    return digits_check(node, text);
}

/* ---- times ----------------------------------------------------------------------------------- */

static size_t
digits_put(char *text, char before, int64_t number, size_t count)
{
    text[0] = before;
    for (size_t i = count; i > 0; i--, number /= 10)
        text[i] = (char)('0' + number % 10);
    return count + 1;
}

/* "T13:05:00.250" */
static size_t
clock_write(char *text, int64_t seconds, int64_t ns)
{
    size_t size = digits_put(text, 'T', seconds / 3600, 2), decimals = 9;

    size += digits_put(text + size, ':', seconds / 60 % 60, 2);
    size += digits_put(text + size, ':', seconds % 60, 2);
    if (ns == 0)
        return size;
    for (; ns % 1000 == 0; ns /= 1000)
        decimals -= 3;
    return size + digits_put(text + size, '.', ns, decimals);
}

static ftk_status
time_read(const struct arrow_node *node, int64_t ticks, char *text, kiln_datum *value_out)
{
    const int64_t per_second = NS_PER_SECOND / node->unit_ns;

    /* SQL has the time 24:00:00. */
    if (ticks < 0 || ticks > DAY_SECONDS * per_second)
        return arrow__refuse(node, FTK_INVALID, "%" PRId64 " is not a time of day", ticks);
    *value_out = text_of(
        text + 1, clock_write(text, ticks / per_second, ticks % per_second * node->unit_ns) - 1);
    return FTK_OK;
}

/* ISO 8601, with all digits of the fraction. */
static kiln_datum
instant_write(const struct arrow_node *node, int64_t microseconds, int64_t ns, char *text)
{
    const int64_t day_us = DAY_SECONDS * INT64_C(1000000);
    const int64_t days = microseconds / day_us - (microseconds % day_us < 0);
    const int64_t of_day = (microseconds % day_us + day_us) % day_us;
    struct tm civil;
    size_t size;

    ftk_utc_civil(days * DAY_SECONDS, &civil);
    size = (size_t)snprintf(text, ARROW_TEXT_BYTES, "%0*d-%02d-%02d", 4 + (civil.tm_year < -1900),
                            civil.tm_year + 1900, civil.tm_mon + 1, civil.tm_mday);
    if (node->kind == ARROW_IN_TIMESTAMP || of_day != 0) {
        size += clock_write(text + size, of_day / 1000000, of_day % 1000000 * 1000 + ns);
        text[size++] = 'Z';
    }
    return text_of(text, size);
}

/* A date, a timestamp or a duration. */
static ftk_status
microseconds_read(const struct arrow_node *node, int64_t ticks, char *text, kiln_datum *value_out)
{
    int64_t microseconds, ns = 0;

    if (node->unit_ns == 1) {
        ns = (ticks % 1000 + 1000) % 1000;
        microseconds = ticks / 1000 - (ticks % 1000 < 0);
    } else if (ckd_mul(&microseconds, ticks, node->unit_ns / 1000)) {
        return arrow__refuse(node, FTK_CONSTRAINT,
                             "%" PRId64 " is beyond the limit of 292,000 years", ticks);
    }
    if (node->type == KILN_DATETIME && wants_text(node))
        *value_out = instant_write(node, microseconds, ns, text);
    else if (ns == 0)
        *value_out = (kiln_datum){node->type, .integer = microseconds};
    else if (node->field->may_round && node->field->type == node->type)
        *value_out = (kiln_datum){node->type, .integer = microseconds + (ns >= 500)};
    else
        return arrow__refuse(node, FTK_CONSTRAINT,
                             "%" PRId64 " would lose its nanoseconds, because kiln keeps "
                             "microseconds; round the column, or give the command --type NAME:%s",
                             ticks, node->type == KILN_INT ? "int" : "datetime or NAME:text");
    return FTK_OK;
}

/* ---- texts and bytes ------------------------------------------------------------------------- */

static inline ftk_status
bytes_take(const struct arrow_node *node, const void *buffer, int64_t start, int64_t size,
           kiln_datum *value_out)
{
    if (size > RECORD_BYTES_MAX)
        return arrow__refuse(node, FTK_TOOBIG, "a value has %" PRId64 " bytes; the limit is %u",
                             size, RECORD_BYTES_MAX);
    if (size > 0 && buffer == NULL)
        return arrow__refuse(node, FTK_INVALID, "the array lacks its data");
    *value_out = (kiln_datum){node->type, (uint32_t)size,
                              .data = size > 0 ? (const char *)buffer + start : ""};
    return FTK_OK;
}

static inline ftk_status
string_read(const struct arrow_cell *cell, kiln_datum *value_out)
{
    const struct ArrowArray *array = cell->array;
    int64_t start, end;

    if (!arrow__string_range(array, cell->at, cell->node->width, &start, &end))
        return arrow__refuse(cell->node, FTK_INVALID, "the offsets are out of order");
    return bytes_take(cell->node, array->buffers[2], start, end - start, value_out);
}

/* A view is a size, and then either the data, or a prefix, a buffer's number and an offset. */
static ftk_status
view_read(const struct arrow_cell *cell, kiln_datum *value_out)
{
    const struct ArrowArray *array = cell->array;
    const uint8_t *view = (const uint8_t *)array->buffers[1] + cell->at * 16;
    const void *sizes = array->buffers[array->n_buffers - 1];
    const int64_t size = arrow__integer(view, 0, 4, false);
    const int64_t number = arrow__integer(view, 2, 4, false);
    const int64_t start = arrow__integer(view, 3, 4, false);

    if (size >= 0 && size <= VIEW_INLINE_BYTES)
        return bytes_take(cell->node, view, 4, size, value_out);
    if (size < 0 || start < 0 || number < 0 || number >= array->n_buffers - 3 || sizes == NULL ||
        start + size > arrow__integer(sizes, number, 8, false))
        return arrow__refuse(cell->node, FTK_INVALID, "a view lies outside its buffers");
    return bytes_take(cell->node, array->buffers[2 + number], start, size, value_out);
}

/* ---- any scalar ------------------------------------------------------------------------------ */

/* Give the value its field's type, if that is exact.  A field with a guessed type is widened
 * instead, except that a double takes an integer. */
FTK_NOINLINE void
value_convert(const struct arrow_node *node, char *text, kiln_datum *value)
{
    const kiln_type to = node->field->type, from = value->type;
    const kiln_item item = {.type = from, .integer = value->integer, .real = value->real};
    kiln_item read;
    size_t size;

    if (from == KILN_INT && to == KILN_DOUBLE &&
        (may_round(node) || arrow__is_exact_double(item.integer)))
        *value = (kiln_datum){to, .real = (double)item.integer};
    if (!node->field->is_declared)
        return;
    if (from == KILN_DOUBLE && to == KILN_INT && fabs(item.real) <= (double)DOUBLE_INTEGER_MAX &&
        (double)(int64_t)item.real == item.real)
        *value = (kiln_datum){to, .integer = (int64_t)item.real};
    else if ((from == KILN_BOOL && to == KILN_INT) ||
             (from == KILN_INT && to == KILN_BOOL && (uint64_t)item.integer <= 1) ||
             (from == KILN_BYTES && to == KILN_TEXT) || (from == KILN_TEXT && to == KILN_BYTES))
        value->type = to;
    else if (to == KILN_TEXT && kiln_item_to_text(&item, text, ARROW_TEXT_BYTES, &size) == KILN_OK)
        *value = text_of(text, size);
    else if (from == KILN_TEXT && node->field->may_round && node->kind != ARROW_IN_TIME &&
             to != KILN_GROUP && value->size < ARROW_TEXT_BYTES &&
             kiln_item_from_text(to, value->data, value->size, text, &read) == KILN_OK)
        *value = to == KILN_DOUBLE ? (kiln_datum){to, .real = read.real}
                                   : (kiln_datum){to, .integer = read.integer};
}

ftk_status
arrow__scalar(const struct arrow_cell *cell, char text[ARROW_TEXT_BYTES], kiln_datum *value_out)
{
    const struct arrow_node *node = cell->node;
    const void *values = cell->array->buffers[1];
    int64_t integer;
    ftk_status rc = FTK_OK;

    switch (node->kind) {
    case ARROW_IN_BOOL:
        *value_out = (kiln_datum){KILN_BOOL, .integer = arrow__bit(values, cell->at)};
        break;
    case ARROW_IN_FLOAT:
        *value_out = (kiln_datum){KILN_DOUBLE, .real = float_read(values, cell->at, node->width)};
        break;
    case ARROW_IN_DECIMAL:
        if (wants_text(node) || !decimal_is_short(cell, value_out))
            *value_out = decimal_read(cell, text);
        if (value_out->type == KILN_TEXT)
            rc = digits_check(node, text);
        break;
    case ARROW_IN_STRING: rc = string_read(cell, value_out); break;
    case ARROW_IN_VIEW: rc = view_read(cell, value_out); break;
    case ARROW_IN_FIXED:
        rc = bytes_take(node, values, cell->at * node->width, node->width, value_out);
        break;
    default:
        integer = arrow__integer(values, cell->at, node->width, node->is_unsigned);
        if (node->kind == ARROW_IN_TIME)
            rc = time_read(node, integer, text, value_out);
        else if (node->unit_ns != 0)
            rc = microseconds_read(node, integer, text, value_out);
        else if (node->is_unsigned && integer < 0)
            rc = large_unsigned_read(node, (uint64_t)integer, text, value_out);
        else
            *value_out = (kiln_datum){node->type,
                                      .integer = node->type == KILN_BOOL ? integer != 0 : integer};
    }
    if (rc == FTK_OK && value_out->type != node->field->type && node->field->type != KILN_ANY)
        value_convert(node, text, value_out);
    return rc;
}
