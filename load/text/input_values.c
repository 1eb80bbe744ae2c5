/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_values.c -- what a piece of text can be read as, and its conversion. */
#include <float.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

enum { MICROSECONDS = 1000000 };
#define DAY_MICROSECONDS (INT64_C(86400) * MICROSECONDS)
#define YEAR_0 (INT64_C(-62167219200) * MICROSECONDS)
#define YEAR_10000 (INT64_C(253402300800) * MICROSECONDS)

/* ---- numbers --------------------------------------------------------------------------------- */

static inline bool
is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static const double powers[INPUT_PLACES_MAX + 1] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                                    1e8,  1e9,  1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
                                                    1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};

/* One operation on two exact doubles rounds correctly (Clinger, 1990). */
static inline bool
is_exact(uint64_t digits)
{
    return sizeof(double_t) == sizeof(double) && digits <= INPUT_EXACT_MAX;
}

#ifdef __SIZEOF_INT128__
/* 10^places is 5^places * 2^places.  Dividing by the first gives 62 or 63 bits.  The lowest is set
 * if there is a remainder, so the conversion to a double rounds like the exact quotient. */
FTK_NOINLINE double
long_quotient(uint64_t digits, size_t places)
{
    FTK_ASSERT(places <= INPUT_PLACES_MAX);
    const uint64_t divisor = (uint64_t)(powers[places] / (double)(UINT64_C(1) << places));
    const int shift = 62 + __builtin_clzll(digits | 1) - __builtin_clzll(divisor);
    const __uint128_t dividend = (__uint128_t)digits << shift;
    const uint64_t quotient = (uint64_t)(dividend / divisor);
    const uint64_t scale_bits = (uint64_t)(1023 - shift - (int)places) << 52;
    double scale;

    memcpy(&scale, &scale_bits, sizeof(scale));
    return (double)(int64_t)(quotient | ((__uint128_t)quotient * divisor != dividend)) * scale;
}
#else
FTK_NOINLINE double
long_quotient(uint64_t digits, size_t places)
{
    char text[32];

    snprintf(text, sizeof(text), "%llue-%zu", (unsigned long long)digits, places);
    return strtod(text, NULL);
}
#endif

double
input__quotient(uint64_t digits, size_t places)
{
    FTK_DEBUG_ASSERT(places <= INPUT_PLACES_MAX);
    if (FTK_LIKELY(is_exact(digits)))
        return (double)(int64_t)digits / powers[places];
    return places > 0 ? long_quotient(digits, places) : (double)digits;
}

/* The double prints as the decimal if they differ by less than half of the last place. */
bool
input__long_may_round(uint64_t digits, int places)
{
    if (digits >= INPUT_DIGITS_18 || places < 0 || places > INPUT_PLACES_MAX)
        return true;
    const double real = input__quotient(digits, (size_t)places), high = (double)(int64_t)digits;
    const double low = (double)((int64_t)digits - (int64_t)high);

    return fabs(fma(real, powers[places], -high) - low) >= 0.5;
}

/* The nearest double. */
static double
number_to_double(const struct ftk_decimal *number, struct ftk_text value,
                 enum ftk_decimal_style style)
{
    char plain[FTK_DECIMAL_BYTES_MAX + 1];
    size_t size = 0;

    if (abs(number->exponent) <= INPUT_PLACES_MAX && !number->truncated &&
        (number->exponent <= 0 || is_exact(number->digits))) {
        double real = number->exponent <= 0
                          ? input__quotient(number->digits, (size_t)-number->exponent)
                          : (double)number->digits * powers[number->exponent];
        return number->negative ? -real : real;
    }
    for (size_t i = 0; i < value.size; i++) {
        char c = value.bytes[i];

        if (c == (style == FTK_DECIMAL_COMMA ? ',' : '.'))
            plain[size++] = '.';
        else if (is_digit(c) || c == '-' || c == '+' || c == 'e' || c == 'E')
            plain[size++] = c;
    }
    plain[size] = 0;
    return copysign(strtod(plain, NULL), number->negative ? -1 : 1);
}

/* An integer that a double would round, such as a long identifier. */
static bool
double_would_round(const struct ftk_decimal *number)
{
    return number->whole && number->digits > INPUT_EXACT_MAX &&
           (number->exponent != 0 || (uint64_t)(double)number->digits != number->digits);
}

static inline bool
is_long_decimal(const struct ftk_decimal *number)
{
    return !number->whole && input__may_round(number->digits, -number->exponent);
}

/* A program may print a double with more digits than it needs.  Those are not lost. */
bool
input__loses_digits(struct ftk_text value, enum ftk_decimal_style style)
{
    struct ftk_text mantissa = {value.bytes, 0};
    struct ftk_decimal number, bare;

    if (!ftk_decimal_scan(value, style, &number))
        return false;
    if (number.whole)
        return !ftk_decimal_to_int(&number, 0, &(int64_t){0}) &&
               !ftk_decimal_is_double(value, number_to_double(&number, value, style));
    if (number.exponent < -DBL_MAX_10_EXP && number_to_double(&number, value, style) == 0)
        return number.digits != 0;
    if (!is_long_decimal(&number))
        return false;
    for (bare = number; bare.digits % 10 == 0; bare.exponent++) /* drop the trailing zeros */
        bare.digits /= 10;
    if (!number.truncated && !is_long_decimal(&bare))
        return false;
    const double real = number_to_double(&number, value, style);

    /* The shortest text of a power of two need not be the nearest of its length. */
    if (bare.digits <= INPUT_EXACT_MAX && !number.truncated && frexp(fabs(real), &(int){0}) == 0.5)
        return false;
    while (mantissa.size < value.size && (value.bytes[mantissa.size] | 0x20) != 'e')
        mantissa.size++;
    return !ftk_decimal_is_double(mantissa, real);
}

/* Whether to infer a double.  A JSON number follows the rules of kiln_json(3).  A cell that would
 * be rounded to zero, or that has too many digits, is more likely a code. */
static inline bool
double_holds(const struct ftk_decimal *number, struct ftk_text value, enum ftk_decimal_style style,
             bool json)
{
    bool rounds = double_would_round(number);
    double real;

    if (FTK_UNLIKELY(is_long_decimal(number)) && !json && input__loses_digits(value, style))
        return false;
    if (FTK_LIKELY(!rounds && (abs(number->exponent) <= 280 || number->digits == 0)))
        return true;
    if (rounds && !json)
        return false;
    real = number_to_double(number, value, style);
    return isfinite(real) && (rounds ? ftk_decimal_is_double(value, real) : json || real != 0);
}

static bool
is_word(struct ftk_text value, const char *word)
{
    return value.size == strlen(word) && strncasecmp(value.bytes, word, value.size) == 0;
}

static bool
is_nan_or_infinity(struct ftk_text value)
{
    size_t sign = value.size > 0 && (*value.bytes == '-' || *value.bytes == '+');
    const struct ftk_text word = {value.bytes + sign, value.size - sign};

    return is_word(value, "nan") || is_word(word, "inf") || is_word(word, "infinity");
}

static uint32_t
number_readings(struct ftk_text value, bool json, uint32_t wanted, uint32_t *saw)
{
    uint32_t readings = 0;
    struct ftk_decimal number;
    int64_t integer;

    for (enum ftk_decimal_style style = FTK_DECIMAL_PLAIN; style < FTK_DECIMAL_STYLE_COUNT;
         style++) {
        uint32_t found = 0;
        bool fits;

        if ((wanted & ~readings & INPUT_AS_NUMBER(style)) == 0 ||
            !ftk_decimal_scan(value, style, &number))
            continue;
        if (number.padded || (number.whole && *value.bytes == '+')) { /* a telephone number */
            *saw |= INPUT_SAW_CODE;
            return 0;
        }
        fits = ftk_decimal_to_int(&number, 0, &integer);
        if (fits && number.whole)
            found = INPUT_AS_INT(FTK_DECIMAL_PLAIN);
        if ((wanted & INPUT_AS_ANY_DOUBLE) != 0 && double_holds(&number, value, style, json))
            found |= INPUT_AS_DOUBLE(FTK_DECIMAL_PLAIN);
        *saw |= INPUT_SAW_DIGITS | (fits ? 0 : INPUT_SAW_FRACTION);
        *saw |= found == 0 ? INPUT_SAW_CODE : 0;
        readings |= found << 2 * style;
        if (style == FTK_DECIMAL_PLAIN) /* every style reads bare digits alike */
            readings |= found << 2 * FTK_DECIMAL_POINT |
                        (number.whole ? found << 2 * FTK_DECIMAL_COMMA : 0);
    }
    if (readings != 0 || !is_nan_or_infinity(value))
        return readings;
    *saw |= INPUT_SAW_FRACTION;
    return INPUT_AS_ANY_DOUBLE;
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
pattern_read(const char *pattern, struct ftk_text value, int64_t *microseconds_out)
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

/* A date-time with more than six decimals, to the nearest microsecond. */
FTK_NOINLINE bool
rounded_read(struct ftk_text value, enum ftk_date_order order, int64_t *microseconds_out)
{
    char text[128];
    size_t run = 0; /* a decimal mark and the digits after it */
    bool carries = false;

    if (value.size > sizeof(text))
        return false;
    for (size_t i = 0; i < value.size; i++) {
        const char c = value.bytes[i];

        run = run > 0 && is_digit(c) ? run + 1 : c == '.' || c == ',';
        carries |= run == 8 && c >= '5';
        text[i] = (char)(run >= 8 ? '0' : c);
    }
    if (!ftk_datetime_parse(text, value.size, order, microseconds_out))
        return false;
    *microseconds_out += carries;
    return true;
}

/* A bare integer counts microseconds only where no other unit is plausible: it is more than a year
 * from 1970, which rules out serial numbers, Unix seconds and Unix milliseconds. */
static bool
date_read(const struct input_dates *dates, const struct input_field *field, struct ftk_text value,
          int64_t *microseconds_out)
{
    struct ftk_decimal number;

    if (dates->pattern != NULL && pattern_read(dates->pattern, value, microseconds_out))
        return true;
    if ((dates->serial || dates->unit_digits != 0) &&
        ftk_decimal_scan(value, field->style, &number)) {
        if (dates->serial)
            return serial_read(number_to_double(&number, value, field->style), microseconds_out);
        return ftk_decimal_to_int(&number, dates->unit_digits - 1, microseconds_out) &&
               *microseconds_out >= YEAR_0 && *microseconds_out < YEAR_10000;
    }
    if (ftk_datetime_parse(value.bytes, value.size, field->order, microseconds_out) ||
        (field->declared && rounded_read(value, field->order, microseconds_out)))
        return true;
    if (field->defined && !field->declared) /* the survey would have made it text */
        return false;
    return dates->pattern == NULL && ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number) &&
           number.whole && ftk_decimal_to_int(&number, 0, microseconds_out) &&
           (number.digits == 0 || number.digits > 366 * DAY_MICROSECONDS) &&
           /* 20240229130500 is a date and a time */
           (value.size != 14 || number.negative);
}

static uint32_t
date_readings(const struct input_dates *dates, struct ftk_text value)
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
input__is_listed(const char *list, struct ftk_text value)
{
    for (const char *word = list; word != NULL;) {
        const char *end = strchrnul(word, ',');

        if ((size_t)(end - word) == value.size && memcmp(word, value.bytes, value.size) == 0)
            return true;
        word = *end != 0 ? end + 1 : NULL;
    }
    return false;
}

bool
input__is_null(const struct load_input *input, struct ftk_text value)
{
    return input__is_listed(input->options.nulls, value);
}

uint32_t
input__readings(const struct load_input *input, struct ftk_text value, uint32_t wanted,
                uint32_t *saw)
{
    uint32_t readings = 0;

    if ((wanted & INPUT_AS_ANY_NUMBER) != 0)
        readings |= number_readings(value, input->format != INPUT_CSV, wanted, saw);
    if ((wanted & INPUT_AS_BOOL) != 0 && input__is_bool(value))
        readings |= INPUT_AS_BOOL;
    if ((wanted & INPUT_AS_ANY_DATE) != 0)
        readings |= date_readings(&input->dates, value);
    return readings & wanted;
}

uint32_t
input__dump_readings(struct ftk_text value, uint32_t wanted, struct ftk_buffer *scratch)
{
    static const struct {
        kiln_type type;
        uint32_t reading;
    } types[] = {{KILN_INT, INPUT_AS_INT(FTK_DECIMAL_PLAIN)},
                 {KILN_DOUBLE, INPUT_AS_DOUBLE(FTK_DECIMAL_PLAIN)},
                 {KILN_BOOL, INPUT_AS_BOOL},
                 {KILN_DATETIME, INPUT_AS_ANY_DATE}};
    enum { EXACT_DIGITS = 15 }; /* a shorter int is written like its double */
    uint32_t readings = 0;
    char written[INPUT_EXAMPLE_MAX];
    kiln_item item;
    size_t size;

    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]) && value.size < sizeof(written); i++) {
        if ((wanted & types[i].reading) == 0 ||
            load_value_read(types[i].type, value.bytes, value.size, scratch, &item) != FTK_OK ||
            kiln_item_to_text(&item, written, sizeof(written), &size) != KILN_OK ||
            size != value.size || memcmp(written, value.bytes, size) != 0)
            continue;
        readings |= types[i].reading;
        if (types[i].type != KILN_INT)
            break;
        if (size <= EXACT_DIGITS)
            return INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN);
    }
    return readings;
}

/* ---- columns of SQL that take any value ------------------------------------------------------ */

bool
input__is_marked_number(struct ftk_text value)
{
    struct ftk_decimal number;

    return ftk_decimal_scan(value, FTK_DECIMAL_COMMA, &number) ||
           ftk_decimal_scan(value, FTK_DECIMAL_POINT, &number);
}

bool
input__is_ordered_date(struct ftk_text value)
{
    int64_t time;

    return ftk_datetime_parse(value.bytes, value.size, FTK_DATE_DAY_FIRST, &time) ||
           ftk_datetime_parse(value.bytes, value.size, FTK_DATE_MONTH_FIRST, &time);
}

/* A plain number stays as it is written, because the column's affinity converts that. */
static bool
meant_number_convert(const struct input_field *field, struct ftk_text value, kiln_item *item)
{
    struct ftk_decimal number;

    if (!ftk_decimal_scan(value, field->style, &number))
        return !input__is_marked_number(value);
    if ((number.digits >= INPUT_EXACT_MAX / 2 || number.exponent < -DBL_MAX_10_EXP) &&
        input__loses_digits(value, field->style))
        return false;
    if (field->style == FTK_DECIMAL_PLAIN)
        return true;
    *item = (kiln_item){.type = KILN_INT};
    if (ftk_decimal_to_int(&number, 0, &item->integer))
        return true;
    *item =
        (kiln_item){.type = KILN_DOUBLE, .real = number_to_double(&number, value, field->style)};
    return isfinite(item->real);
}

/* Whether the conversion would give the same text.  Keeping it saves building the row again. */
static bool
has_sql_form(const struct input_field *field, struct ftk_text value)
{
    enum { DAY_BYTES = 10, TIME_BYTES = 19 };
    const char *at = value.bytes;

    if (value.size < DAY_BYTES || at[4] != '-' || at[7] != '-')
        return false;
    if (value.size != TIME_BYTES || field->means_day)
        return value.size == DAY_BYTES;
    const bool has_hour = is_digit(at[11]) && memcmp(at + 11, "24", 2) < 0;

    return at[10] == ' ' && has_hour && at[13] == ':' && at[16] == ':';
}

/* SQL writes a date-time as 2024-02-29 13:05:00.  A date is only the first part of that. */
static bool
meant_date_convert(const struct input_dates *dates, const struct input_field *field,
                   struct ftk_text value, struct ftk_buffer *scratch, kiln_item *item)
{
    enum { DAY_BYTES = 10, WRITTEN_BYTES_MAX = 40 };
    const bool counts = dates->serial || dates->unit_digits != 0;
    kiln_item time = {.type = KILN_DATETIME};
    struct ftk_decimal number;
    char *written;

    if (dates->pattern == NULL && has_sql_form(field, value))
        return true;
    if (!counts && dates->pattern == NULL && ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number))
        return true; /* 20240229 is a number in a new column too */
    if (!date_read(dates, field, value, &time.integer))
        return !input__is_ordered_date(value);
    if (time.integer < YEAR_0 || time.integer >= YEAR_10000)
        return true;
    const bool has_time = dates->unit_digits != 0 || memchr(value.bytes, ':', value.size) != NULL;

    *item = time;
    if (time.integer % DAY_MICROSECONDS != 0 || (has_time && !field->means_day))
        return true;
    ftk_buffer_clear(scratch);
    written = (char *)ftk_buffer_reserve(scratch, WRITTEN_BYTES_MAX);
    *item = (kiln_item){.type = KILN_TEXT, .data = {written, DAY_BYTES}};
    return written != NULL &&
           kiln_item_to_text(&time, written, WRITTEN_BYTES_MAX, &(size_t){0}) == KILN_OK;
}

/* The value is converted as in a new column, and a word stays as it is.  Returns false for a number
 * or a date that has two readings, and for a number that would be rounded. */
static bool
meant_convert(const struct load_input *input, const struct input_field *field,
              struct ftk_text value, struct ftk_buffer *scratch, kiln_item *item_out)
{
    FTK_DEBUG_ASSERT(field->type == KILN_ANY && !field->declared);
    *item_out = (kiln_item){.type = KILN_TEXT, .data = {value.bytes, value.size}};
    if (field->meant == KILN_DOUBLE)
        return meant_number_convert(field, value, item_out);
    return meant_date_convert(&input->dates, field, value, scratch, item_out);
}

/* ---- the conversion -------------------------------------------------------------------------- */

/* Unless the user has declared the type, no conversion may drop a leading zero or digits. */
static bool
number_convert(const struct input_field *field, struct ftk_text value,
               const struct ftk_decimal *number, kiln_item *item_out)
{
    if (FTK_UNLIKELY(number->padded) && !field->declared)
        return false;
    if (*value.bytes == '+' && number->whole && field->defined && !field->declared)
        return false; /* the survey would have made it text */
    if (field->type == KILN_INT)
        return ftk_decimal_to_int(number, 0, &item_out->integer);
    item_out->real = number_to_double(number, value, field->style);
    if (!isfinite(item_out->real))
        return false;
    if (field->declared)
        return true;
    if (FTK_UNLIKELY(is_long_decimal(number)))
        return !input__loses_digits(value, field->style);
    return !double_would_round(number) || ftk_decimal_is_double(value, item_out->real);
}

bool
input__convert(const struct load_input *input, struct input_field *field, struct ftk_text value,
               struct ftk_buffer *scratch, kiln_item *item_out)
{
    struct ftk_decimal number;

    item_out->type = field->type;
    if (FTK_UNLIKELY(field->meant != 0))
        return meant_convert(input, field, value, scratch, item_out);
    if (field->type == KILN_ANY) { /* a cell: a number, or else a text as it is */
        if (!field->text_cells && ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number) &&
            load_value_read(KILN_ANY, value.bytes, value.size, scratch, item_out) == FTK_OK &&
            (item_out->type != KILN_DOUBLE ||
             !(double_would_round(&number) || input__loses_digits(value, FTK_DECIMAL_PLAIN))))
            return true;
        *item_out = (kiln_item){.type = KILN_TEXT, .data = {value.bytes, value.size}};
        return true;
    }
    if (field->type == KILN_DATETIME)
        return date_read(&input->dates, field, value, &item_out->integer);
    if (field->type == KILN_BOOL && input__is_bool(value)) {
        item_out->integer = value.size == 4;
        return true;
    }
    if (field->type == KILN_INT || field->type == KILN_DOUBLE) {
        if (ftk_decimal_scan(value, field->style, &number))
            return number_convert(field, value, &number, item_out);
        if (field->type == KILN_INT || ftk_decimal_scan(value, FTK_DECIMAL_PLAIN, &number))
            return false;
    }
    return load_value_read(field->type, value.bytes, value.size, scratch, item_out) == FTK_OK;
}

static const char *
misfit_reason(const struct load_input *input, const struct input_field *field,
              struct ftk_text value)
{
    struct ftk_decimal number;
    bool numeric = ftk_decimal_scan(value, field->style, &number);
    int64_t time;

    if (field->type == KILN_BOOL || field->type == KILN_BYTES)
        return field->type == KILN_BOOL ? "is not true or false"
                                        : "is not pairs of hexadecimal digits";
    if (field->meant == KILN_DOUBLE && numeric)
        return "has more digits than a double holds; --type NAME:double rounds it, and a TEXT "
               "column keeps it";
    if (field->type == KILN_DATETIME || field->meant == KILN_DATETIME) {
        if (input->options.date_format != NULL)
            return "is not a date-time in this --date-format";
        if (rounded_read(value, field->order, &time))
            return "would lose its nanoseconds; --type NAME:datetime rounds them";
        if (numeric)
            return "is not a date-time without a unit: --date-format excel, unix, unix-ms "
                   "or unix-us";
        if (input__is_ordered_date(value))
            return "needs the order of day and month: --date-format dmy or mdy";
        return "is not a date-time such as 2024-02-29T13:05:00Z; see --date-format and --null";
    }
    if (numeric && number.padded && !field->declared)
        return "would lose its leading zero; --type allows that";
    if (numeric)
        return field->type == KILN_INT ? "is not a whole number of 64 bits"
                                       : "would change as a double; --type allows that";
    if (input__is_marked_number(value))
        return "needs its decimal mark named: --decimal comma or --decimal point";
    return field->type == KILN_INT ? "is not a whole number; --null names words for no value"
                                   : "is not a number; --null names words for no value";
}

ftk_status
input__misfit(const struct load_input *input, const struct input_field *field, const char *name,
              struct ftk_text value)
{
    char shown[INPUT_SHOWN_MAX];

    if (field->defined && !field->declared && input->sampled)
        return FTK_FAIL(
            FTK_INVALID,
            "field '%.40s' is of type %s, inferred from the start of a pipe, and cannot "
            "hold \"%s\"; use --type, or load from a file",
            name, load_type_name(field->type), input__show(shown, value));
    return FTK_FAIL(FTK_INVALID, "field '%.40s' is of type %s: \"%s\" %s", name,
                    load_type_name(field->meant != 0 ? field->meant : field->type),
                    input__show(shown, value), misfit_reason(input, field, value));
}
