/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_spelling.c -- how the values of a column are written.
 *
 * That decides whether a later load can turn them into their texts again, and whether they may be
 * codes that become equal as numbers, such as the versions 1.1 and 1.10.  The cells cannot be
 * compared in bounded memory, so 1.50 and 2.5 get that note too.
 */
#include <string.h>
#include <strings.h>

#include "load/text/input_internal.h"

enum {
    PLACES = 0xffff, /* bit n: a number has n decimal places; bit 15 stands for more too */
    WHOLE = 1 << 0,
    ONE_ZERO = 1 << 16,      /* 2.0 */
    TRAILING_ZERO = 1 << 17, /* 2.50 */
    MINUS_ZERO = 1 << 18,
    BARE_EXPONENT = 1 << 19, /* 12E3; programs print a sign or a fraction */
};
enum { OTHER_SHAPE = 1 };

static inline const char *
digits_skip(const char *at, const char *end)
{
    while (at < end && *at >= '0' && *at <= '9')
        at++;
    return at;
}

/* One or more digits lie between the decimal mark and the end. */
static inline uint32_t
fraction_spelling(const char *point, const char *end)
{
    size_t places = (size_t)(end - point) - 1;

    return 1u << (places < 15 ? places : 15) |
           (end[-1] == '0') * (places == 1 ? ONE_ZERO : TRAILING_ZERO);
}

static uint32_t
number_spelling(struct ftk_text value, char mark)
{
    const char *point = memchr(value.bytes, mark, value.size), *end = value.bytes + value.size;

    for (const char *at = value.bytes; at + 1 < end; at++)
        if ((*at | 0x20) == 'e')
            return point == NULL && at[1] >= '0' ? BARE_EXPONENT : 0;
    if (point != NULL)
        return point + 1 < end ? fraction_spelling(point, end) : 0;
    return value.size == 2 && memcmp(value.bytes, "-0", 2) == 0 ? WHOLE | MINUS_ZERO : WHOLE;
}

static inline bool
is_sign(uint8_t c)
{
    return c == '+' || c == '-';
}

/* A number other than 0 that is the same for dates in one form of ISO 8601 without an offset. */
static uint64_t
date_shape(struct ftk_text value)
{
    enum { DAY_BYTES = 10, MINUTE_BYTES = 16 };
    const uint8_t *bytes = (const uint8_t *)value.bytes, *end = bytes + value.size;

    if (value.size < DAY_BYTES || bytes[4] != '-' || bytes[7] != '-')
        return OTHER_SHAPE;
    if (value.size > MINUTE_BYTES && (is_sign(end[-3]) || is_sign(end[-5]) || is_sign(end[-6])))
        return OTHER_SHAPE;
    return value.size << 8 | (value.size > DAY_BYTES ? bytes[DAY_BYTES] : 0);
}

/* INPUT_SAW_TIME and INPUT_SAW_ZONE of a date.  A zone is Z, UTC, GMT or an offset. */
static uint32_t
date_parts(struct ftk_text value)
{
    enum { BASIC_DAY_BYTES = 8 }; /* of 20240229T130500 */
    const char *at = memchr(value.bytes, ':', value.size), *end = value.bytes + value.size;

    if (at == NULL && digits_skip(value.bytes, end) - value.bytes >= BASIC_DAY_BYTES)
        at = value.bytes + BASIC_DAY_BYTES;
    if (at == NULL)
        at = memchr(value.bytes, 'T', value.size);
    if (at == NULL || at == end || (*at == 'T' && (at + 1 == end || at[1] < '0' || at[1] > '9')))
        return 0;
    for (at++; at < end; at++)
        if (is_sign((uint8_t)*at) || (*at | 0x20) == 'z' || (*at | 0x20) == 't')
            return INPUT_SAW_TIME | INPUT_SAW_ZONE;
    return INPUT_SAW_TIME;
}

static void
shape_add(struct input_evidence *evidence, uint64_t shape)
{
    if (evidence->shape == 0)
        evidence->shape = shape;
    else if (shape != 0 && shape != evidence->shape)
        evidence->saw |= INPUT_SAW_SHAPES;
}

void
input__spelling_observe(struct input_evidence *evidence, struct ftk_text value, uint32_t readings)
{
    if ((readings & INPUT_AS_ANY_NUMBER) != 0) {
        if ((readings & INPUT_AS_ANY_NUMBER & ~INPUT_AS_NUMBER(FTK_DECIMAL_COMMA)) != 0)
            evidence->spellings[0] |= number_spelling(value, '.');
        if ((readings & INPUT_AS_NUMBER(FTK_DECIMAL_COMMA)) != 0)
            evidence->spellings[1] |= number_spelling(value, ',');
    } else if ((readings & INPUT_AS_BOOL) != 0) { /* the case of the first two letters */
        shape_add(evidence, 1u | (value.bytes[0] & 0x20u) | (value.bytes[1] & 0x20u) << 1);
    } else {
        const uint64_t shape = date_shape(value);
        const bool is_known = shape == evidence->shape && shape != OTHER_SHAPE;

        if ((evidence->saw & INPUT_SAW_ZONE) == 0 &&
            (!is_known || value.bytes[value.size - 1] > '9'))
            evidence->saw |= date_parts(value);
        shape_add(evidence, shape);
    }
}

FTK_INLINE uint32_t
numeral_spelling(const struct input_numeral *numeral)
{
    const char *point = numeral->first + numeral->whole;

    if (numeral->places == 0)
        return WHOLE | (numeral->negative & (*numeral->first == '0')) * MINUS_ZERO;
    return fraction_spelling(point, point + 1 + numeral->places);
}

/* Whether a numeral keeps the readings, and has no more digits than a double. */
FTK_NOINLINE bool
long_numeral_fits(struct input_numeral numeral, uint32_t readings)
{
    const uint64_t digits = input__numeral_digits(&numeral);

    if (numeral.places > 0)
        return !input__may_round(digits, (int)numeral.places);
    return digits <= ((readings & INPUT_AS_ANY_DOUBLE) != 0 ? INPUT_EXACT_MAX : INT64_MAX);
}

/* `mark` is 0 if a fraction would change the readings. */
FTK_INLINE size_t
numerals_observe(struct input_evidence *evidence, const struct ftk_text *values, size_t count,
                 char mark)
{
    enum { EXACT_DIGITS = 15 };
    const uint32_t harmless = (evidence->saw & INPUT_SAW_FRACTION) != 0 ? PLACES : WHOLE | ONE_ZERO;
    uint32_t spellings = 0;
    size_t taken = 0, empty = 0;

    for (struct input_numeral numeral; taken < count; taken++) {
        uint32_t spelling;

        if (!input__numeral_scan(values[taken], mark, &numeral)) {
            if (values[taken].size > 0)
                break;
            empty++;
            continue;
        }
        spelling = numeral_spelling(&numeral);
        if (FTK_UNLIKELY(numeral.whole + numeral.places > EXACT_DIGITS) &&
            !long_numeral_fits(numeral, evidence->readings))
            break;
        if (mark != 0 && (spelling & harmless) == 0)
            break;
        spellings |= spelling;
    }
    evidence->spellings[mark == ','] |= spellings;
    if (mark == 0)
        evidence->spellings[1] |= spellings;
    evidence->judged += taken - empty;
    evidence->typed += taken - empty;
    return taken;
}

size_t
input__numerals_observe(struct input_evidence *evidence, const struct ftk_text *values,
                        size_t count)
{
    const uint32_t points = INPUT_AS_DOUBLE(FTK_DECIMAL_PLAIN) | INPUT_AS_DOUBLE(FTK_DECIMAL_POINT);

    FTK_DEBUG_ASSERT(input__is_numeric(evidence, INPUT_AS_ANYTHING));
    if ((evidence->saw & INPUT_SAW_DIGITS) == 0)
        return 0;
    if ((evidence->readings & ~points) == 0)
        return numerals_observe(evidence, values, count, '.');
    if (evidence->readings == INPUT_AS_DOUBLE(FTK_DECIMAL_COMMA))
        return numerals_observe(evidence, values, count, ',');
    return numerals_observe(evidence, values, count, 0);
}

bool
input__plain_number_observe(struct input_evidence *evidence, struct ftk_text value)
{
    uint8_t padded[INPUT_NUMERAL_DIGITS_MAX + 2 + INPUT_NUMERAL_PADDING] = {0};

    if (value.size == 0 || value.size > sizeof(padded) - INPUT_NUMERAL_PADDING)
        return false;
    memcpy(padded, value.bytes, value.size);
    value.bytes = (const char *)padded;
    return input__numerals_observe(evidence, &value, 1) == 1;
}

void
input__spelling_merge(struct input_evidence *to, const struct input_evidence *from)
{
    to->spellings[0] |= from->spellings[0];
    to->spellings[1] |= from->spellings[1];
    shape_add(to, from->shape);
}

bool
input__spellings_collide(const struct input_field *field)
{
    const uint32_t spellings = field->evidence.spellings[field->style == FTK_DECIMAL_COMMA];

    if (field->type != KILN_DOUBLE)
        return false;
    if ((spellings & BARE_EXPONENT) != 0)
        return true;
    return (spellings & TRAILING_ZERO) != 0 && __builtin_popcount(spellings & PLACES & ~WHOLE) > 1;
}

uint8_t
input__origin(const struct input_evidence *evidence, kiln_type type)
{
    const char *first = evidence->first.text;
    const size_t size = evidence->first.size;

    if ((evidence->saw & (INPUT_SAW_TRIMMED | INPUT_SAW_SHAPES | INPUT_SAW_EMPTY)) != 0)
        return KILN_ORIGIN_VARIOUS;
    if (type == KILN_INT && (evidence->spellings[0] & ~(uint32_t)WHOLE) == 0 &&
        (evidence->readings & INPUT_AS_INT(FTK_DECIMAL_PLAIN)) != 0)
        return KILN_ORIGIN_STANDARD;
    if (type == KILN_BOOL && first[0] >= 'a')
        return KILN_ORIGIN_STANDARD;
    if (type != KILN_DATETIME || size < 10 || first[4] != '-' || first[7] != '-')
        return KILN_ORIGIN_VARIOUS;
    if (size == 10)
        return KILN_ORIGIN_DATE;
    if (size < 19 || first[16] != ':')
        return KILN_ORIGIN_VARIOUS;
    if (size == 19 && (first[10] == ' ' || first[10] == 'T'))
        return first[10] == ' ' ? KILN_ORIGIN_STANDARD : KILN_ORIGIN_ISO;
    return size == 20 && first[10] == 'T' && first[19] == 'Z' ? KILN_ORIGIN_ISO_UTC
                                                              : KILN_ORIGIN_VARIOUS;
}

bool
input__is_marker(struct ftk_text value)
{
    static const char *const markers[] = {
        "NA",  "N/A", "NULL",   "None",    "\\N",     "#N/A",  "<NA>",  "n.a.",
        "nil", "NaT", "?",      "missing", "-",       "--",    "---",   ".",
        "..",  "...", "\u2013", "\u2014",  "#DIV/0!", "#NUM!", "#REF!", "#VALUE!"};

    for (size_t i = 0; value.size > 0 && i < sizeof(markers) / sizeof(markers[0]); i++)
        if ((*value.bytes | 0x20) == (*markers[i] | 0x20) && strlen(markers[i]) == value.size &&
            strncasecmp(markers[i], value.bytes, value.size) == 0)
            return true;
    return false;
}
