/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_values.c -- what a piece of text can be read as, and its conversion. */
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "utils/base/kiln_text.h"
#include "utils/formats/kiln_value.h"
#include "utils/input/input_internal.h"

enum { NUMBER_BYTES_MAX = 1100, EXACT_POWER_MAX = 22, MICROSECONDS = 1000000 };
#define MINUS_SIGN "\u2212"
#define EXACT_MAX (UINT64_C(1) << 53)
#define DIGITS_18 UINT64_C(100000000000000000) /* 17 digits identify any double */
#define DAY_MICROSECONDS (INT64_C(86400) * MICROSECONDS)
#define YEAR_0 (INT64_C(-62167219200) * MICROSECONDS)
#define YEAR_10000 (INT64_C(253402300800) * MICROSECONDS)

/* ---- numbers --------------------------------------------------------------------------------- */

/* digits * 10^exponent */
struct number {
    uint64_t digits;
    int exponent;
    bool negative;
    bool padded;    /* it starts with a needless zero, as a postal code may */
    bool whole;     /* it has no decimal mark and no exponent */
    bool truncated; /* `digits` lacks a digit other than zero */
};

static inline bool
is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline const char *
digits_take(const char *at, const char *end, int scale, struct number *number)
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
group_mark_size(const char *at, const char *end, enum input_style style)
{
    static const char *const marks[] = {" ", "'", "\u00a0", "\u202f", "\u2019"};

    if (at < end && *at == (style == INPUT_COMMA ? '.' : ','))
        return 1;
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++)
        if ((size_t)(end - at) >= strlen(marks[i]) && memcmp(at, marks[i], strlen(marks[i])) == 0)
            return strlen(marks[i]);
    return 0;
}

/* The rest of a number after "e"; NULL if it is malformed. */
static const char *
exponent_take(const char *at, const char *end, struct number *number)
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

static bool
number_scan(struct input_text value, enum input_style style, struct number *number)
{
    const char *at = value.bytes, *end = at + value.size, *start;
    size_t count, mark;

    if (value.size == 0 || value.size > NUMBER_BYTES_MAX)
        return false;
    *number = (struct number){.negative = *at == '-', .whole = true};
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
    while (style != INPUT_PLAIN && count >= 1 && count <= 3 && *start != '0' &&
           (mark = group_mark_size(at, end, style)) > 0) {
        const char *group = at + mark;

        at = digits_take(group, end, 0, number);
        if (at - group != 3)
            return false;
    }
    if (at < end && *at == (style == INPUT_COMMA ? ',' : '.')) {
        start = at + 1;
        at = digits_take(start, end, -1, number);
        count += (size_t)(at - start);
        number->whole = false;
    }
    if (at < end && (*at == 'e' || *at == 'E'))
        at = exponent_take(at + 1, end, number);
    return count > 0 && at == end;
}

/* The number times 10^shift, if that is exactly an integer of 64 bits. */
static bool
number_to_int(const struct number *number, int shift, int64_t *integer_out)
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

/* The nearest double.  One operation on two exact doubles rounds correctly (Clinger, 1990). */
static double
number_to_double(const struct number *number, struct input_text value, enum input_style style)
{
    static const double powers[EXACT_POWER_MAX + 1] = {
        1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,  1e8,  1e9,  1e10, 1e11,
        1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    char plain[NUMBER_BYTES_MAX + 1];
    size_t size = 0;

    if (sizeof(double_t) == sizeof(double) && number->digits <= EXACT_MAX &&
        abs(number->exponent) <= EXACT_POWER_MAX) {
        double real = number->exponent < 0 ? (double)number->digits / powers[-number->exponent]
                                           : (double)number->digits * powers[number->exponent];
        return number->negative ? -real : real;
    }
    for (size_t i = 0; i < value.size; i++) {
        char c = value.bytes[i];

        if (c == (style == INPUT_COMMA ? ',' : '.'))
            plain[size++] = '.';
        else if (is_digit(c) || c == '-' || c == '+' || c == 'e' || c == 'E')
            plain[size++] = c;
    }
    plain[size] = 0;
    return copysign(strtod(plain, NULL), number->negative ? -1 : 1);
}

/* An integer that a double would round, such as a long identifier. */
static bool
double_would_round(const struct number *number)
{
    return number->whole && number->digits > EXACT_MAX &&
           (number->exponent != 0 || (uint64_t)(double)number->digits != number->digits);
}

static bool
is_word(struct input_text value, const char *word)
{
    return value.size == strlen(word) && strncasecmp(value.bytes, word, value.size) == 0;
}

static bool
is_nan_or_infinity(struct input_text value)
{
    size_t sign = value.size > 0 && (*value.bytes == '-' || *value.bytes == '+');
    const struct input_text word = {value.bytes + sign, value.size - sign};

    return is_word(value, "nan") || is_word(word, "inf") || is_word(word, "infinity");
}

static uint32_t
number_readings(struct input_text value, uint32_t wanted, uint32_t *saw)
{
    uint32_t readings = 0;
    struct number number;
    int64_t integer;

    for (enum input_style style = INPUT_PLAIN; style < INPUT_STYLE_COUNT; style++) {
        uint32_t found = 0;
        bool fits;

        if ((wanted & ~readings & INPUT_AS_NUMBER(style)) == 0 ||
            !number_scan(value, style, &number) || number.padded)
            continue;
        if (number.whole && *value.bytes == '+') /* it may be a telephone number */
            return 0;
        fits = number_to_int(&number, 0, &integer);
        if (fits && number.whole)
            found = INPUT_AS_INT(INPUT_PLAIN);
        if (abs(number.exponent) > 280 && number.digits != 0) {
            double real = number_to_double(&number, value, style);

            found |= isfinite(real) && real != 0 ? INPUT_AS_DOUBLE(INPUT_PLAIN) : 0;
        } else if (!double_would_round(&number)) {
            found |= INPUT_AS_DOUBLE(INPUT_PLAIN);
        }
        *saw |= INPUT_SAW_DIGITS | (fits ? 0 : INPUT_SAW_FRACTION);
        if (number.digits >= DIGITS_18 && !number.whole &&
            (number.truncated || number.digits % (number.digits >= 10 * DIGITS_18 ? 100 : 10) != 0))
            *saw |= INPUT_SAW_LONG_DECIMAL;
        readings |= found << 2 * style;
        if (style == INPUT_PLAIN) /* every style reads bare digits alike */
            readings |= found << 2 * INPUT_POINT | (number.whole ? found << 2 * INPUT_COMMA : 0);
    }
    if (readings == 0 && is_nan_or_infinity(value))
        return INPUT_AS_DOUBLE(INPUT_PLAIN) | INPUT_AS_DOUBLE(INPUT_POINT) |
               INPUT_AS_DOUBLE(INPUT_COMMA);
    return readings;
}

/* ---- dates ----------------------------------------------------------------------------------- */

ftk_status
input__dates_choose(const char *format, struct input_dates *dates_out)
{
    static const struct {
        const char *name;
        struct input_dates dates;
    } formats[] = {{"dmy", {.order = FTK_DATE_DAY_FIRST}},
                   {"mdy", {.order = FTK_DATE_MONTH_FIRST}},
                   {"excel", {.serial = true}},
                   {"unix", {.unit_digits = 7}},
                   {"unix-ms", {.unit_digits = 4}},
                   {"unix-us", {.unit_digits = 1}}};

    *dates_out = (struct input_dates){.pattern = format};
    for (size_t i = 0; format != NULL && i < sizeof(formats) / sizeof(formats[0]); i++)
        if (strcmp(format, formats[i].name) == 0)
            *dates_out = formats[i].dates;
    if (dates_out->pattern != NULL && strchr(dates_out->pattern, '%') == NULL)
        return FTK_FAIL(FTK_INVALID, "--date-format is dmy, mdy, excel, unix, unix-ms, unix-us, or "
                                     "a strptime pattern such as %%d.%%m.%%y");
    return FTK_OK;
}

static bool
pattern_read(const char *pattern, struct input_text value, int64_t *microseconds_out)
{
    struct tm civil = {.tm_year = INT_MIN, .tm_mday = 1};
    char text[128];

    if (value.size >= sizeof(text))
        return false;
    memcpy(text, value.bytes, value.size);
    text[value.size] = 0;
    if (strptime(text, pattern, &civil) != text + value.size || civil.tm_year < -1900 ||
        civil.tm_year >= 10000 - 1900 || civil.tm_sec > 59 || !ftk_date_exists(&civil))
        return false;
    *microseconds_out = (ftk_utc_seconds(&civil) - civil.tm_gmtoff) * MICROSECONDS;
    return true;
}

/* Spreadsheets count days from 1899-12-30, and disagree about those before 1900-03-01. */
static bool
serial_read(double days, int64_t *microseconds_out)
{
    enum { SERIAL_MIN = 61, SERIAL_1970 = 25569, SERIAL_END = 2958466 };

    if (!(days >= SERIAL_MIN && days < SERIAL_END))
        return false;
    *microseconds_out = llround((days - SERIAL_1970) * 86400e3) * 1000;
    return true;
}

/* A bare integer counts microseconds only where no other unit is plausible: it is more than a year
 * from 1970, which rules out serial numbers, Unix seconds and Unix milliseconds. */
static bool
date_read(const struct input_dates *dates, const struct input_field *field, struct input_text value,
          int64_t *microseconds_out)
{
    struct number number;

    if (dates->pattern != NULL && pattern_read(dates->pattern, value, microseconds_out))
        return true;
    if ((dates->serial || dates->unit_digits != 0) && number_scan(value, field->style, &number)) {
        if (dates->serial)
            return serial_read(number_to_double(&number, value, field->style), microseconds_out);
        return number_to_int(&number, dates->unit_digits - 1, microseconds_out) &&
               *microseconds_out >= YEAR_0 && *microseconds_out < YEAR_10000;
    }
    if (ftk_datetime_parse(value.bytes, value.size, field->order, microseconds_out))
        return true;
    return dates->pattern == NULL && number_scan(value, INPUT_PLAIN, &number) && number.whole &&
           number_to_int(&number, 0, microseconds_out) &&
           (number.digits == 0 || number.digits > 366 * DAY_MICROSECONDS) &&
           /* 20240229130500 is a date and a time */
           (value.size != 14 || number.negative);
}

static uint32_t
date_readings(const struct input_dates *dates, struct input_text value)
{
    uint32_t readings = 0;
    int64_t time;

    if (dates->pattern != NULL)
        return pattern_read(dates->pattern, value, &time) ? INPUT_AS_ANY_DATE : 0;
    if (value.size < 8)
        return 0;
    if (ftk_datetime_parse(value.bytes, value.size, dates->order, &time))
        return INPUT_AS_ANY_DATE;
    if (dates->order != FTK_DATE_UNAMBIGUOUS || !is_digit(*value.bytes))
        return 0;
    if (ftk_datetime_parse(value.bytes, value.size, FTK_DATE_DAY_FIRST, &time))
        readings |= INPUT_AS_DAY_FIRST;
    if (ftk_datetime_parse(value.bytes, value.size, FTK_DATE_MONTH_FIRST, &time))
        readings |= INPUT_AS_MONTH_FIRST;
    return readings;
}

/* ---- any value ------------------------------------------------------------------------------- */

bool
input__is_null(const struct utils_input *input, struct input_text value)
{
    for (const char *word = input->options.nulls; word != NULL;) {
        const char *end = strchrnul(word, ',');

        if ((size_t)(end - word) == value.size && memcmp(word, value.bytes, value.size) == 0)
            return true;
        word = *end != 0 ? end + 1 : NULL;
    }
    return false;
}

uint32_t
input__readings(const struct utils_input *input, struct input_text value, uint32_t wanted,
                uint32_t *saw)
{
    uint32_t readings = 0;

    if ((wanted & INPUT_AS_ANY_NUMBER) != 0)
        readings |= number_readings(value, wanted, saw);
    if ((wanted & INPUT_AS_BOOL) != 0 && (is_word(value, "true") || is_word(value, "false")))
        readings |= INPUT_AS_BOOL;
    if ((wanted & INPUT_AS_ANY_DATE) != 0)
        readings |= date_readings(&input->dates, value);
    return readings & wanted;
}

/* Unless the user has declared the type, no conversion may drop a leading zero or round an
 * integer.  CSV on standard input has always dropped the zeros, so there it is only noted. */
static bool
is_strict(const struct utils_input *input, const struct input_field *field)
{
    return !field->declared && (input->options.infer || input->format != INPUT_CSV);
}

/* Does the double print as the same digits?  JavaScript writes a large double as its shortest
 * digits, followed by zeros. */
static bool
double_keeps_digits(const struct number *number, double real)
{
    char digits[24], printed[40];
    int count = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)number->digits);

    while (count > 1 && digits[count - 1] == '0')
        count--;
    snprintf(printed, sizeof(printed), "%#.*e", count - 1, fabs(real));
    return !number->truncated && printed[0] == digits[0] &&
           memcmp(printed + 2, digits + 1, (size_t)count - 1) == 0;
}

static bool
number_convert(const struct utils_input *input, struct input_field *field, struct input_text value,
               const struct number *number, kiln_item *item_out)
{
    if (FTK_UNLIKELY(number->padded) && !field->declared) {
        if (is_strict(input, field))
            return false;
        field->evidence.saw |= INPUT_SAW_ZEROS_DROPPED;
    }
    if (*value.bytes == '+' && number->whole && field->defined && !field->declared)
        return false; /* the survey would have made it text */
    if (field->type == KILN_INT)
        return number_to_int(number, 0, &item_out->integer);
    item_out->real = number_to_double(number, value, field->style);
    return isfinite(item_out->real) && (!double_would_round(number) || !is_strict(input, field) ||
                                        double_keeps_digits(number, item_out->real));
}

bool
input__convert(const struct utils_input *input, struct input_field *field, struct input_text value,
               struct ftk_buffer *scratch, kiln_item *item_out)
{
    struct number number;

    item_out->type = field->type;
    if (field->type == KILN_DATETIME)
        return date_read(&input->dates, field, value, &item_out->integer);
    if (field->type == KILN_INT || field->type == KILN_DOUBLE) {
        if (number_scan(value, field->style, &number))
            return number_convert(input, field, value, &number, item_out);
        if (field->type == KILN_INT || number_scan(value, INPUT_PLAIN, &number))
            return false;
    }
    return utils_value_read(field->type, value.bytes, value.size, scratch, item_out) == FTK_OK;
}

const char *
input__show(char shown[INPUT_SHOWN_MAX], struct input_text value)
{
    size_t size = ftk_utf8_prefix(value.bytes, value.size < 32 ? value.size : 32);
    char *end = shown + utils_put_escaped(shown, value.bytes, size);

    memcpy(end, "...", 4);
    if (size == value.size)
        *end = 0;
    return shown;
}

static const char *
misfit_reason(const struct utils_input *input, const struct input_field *field,
              struct input_text value)
{
    struct number number;
    bool numeric = number_scan(value, field->style, &number);
    int64_t time;

    if (field->type == KILN_BOOL || field->type == KILN_BYTES)
        return field->type == KILN_BOOL ? "is not true or false"
                                        : "is not pairs of hexadecimal digits";
    if (field->type == KILN_DATETIME) {
        if (input->options.date_format != NULL)
            return "is not a date-time in this --date-format";
        if (numeric)
            return "is not a date-time without a unit: --date-format excel, unix or unix-ms";
        if (ftk_datetime_parse(value.bytes, value.size, FTK_DATE_DAY_FIRST, &time) ||
            ftk_datetime_parse(value.bytes, value.size, FTK_DATE_MONTH_FIRST, &time))
            return "needs the order of day and month: --date-format dmy or mdy";
        return "is not a date-time such as 2024-02-29T13:05:00Z; see --date-format and --null";
    }
    if (numeric && number.padded && is_strict(input, field))
        return "would lose its leading zero; --type allows that";
    if (numeric)
        return field->type == KILN_INT ? "is not a whole number of 64 bits"
                                       : "would change as a double";
    if (number_scan(value, INPUT_COMMA, &number) || number_scan(value, INPUT_POINT, &number))
        return "needs its decimal mark named: --decimal comma or --decimal point";
    return field->type == KILN_INT ? "is not a whole number; --null names words for no value"
                                   : "is not a number; --null names words for no value";
}

ftk_status
input__misfit(const struct utils_input *input, const struct input_field *field, const char *name,
              struct input_text value)
{
    char shown[INPUT_SHOWN_MAX];

    if (field->defined && !field->declared && input->sampled)
        return FTK_FAIL(
            FTK_INVALID,
            "field '%.40s' is of type %s, inferred from the start of a pipe, and cannot "
            "hold \"%s\"; use --type, or load from a file",
            name, utils_type_name(field->type), input__show(shown, value));
    return FTK_FAIL(FTK_INVALID, "field '%.40s' is of type %s: \"%s\" %s", name,
                    utils_type_name(field->type), input__show(shown, value),
                    misfit_reason(input, field, value));
}
