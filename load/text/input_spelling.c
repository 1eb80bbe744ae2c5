/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_spelling.c -- whether different cells of a column may become the same value.
 *
 * The cells cannot be compared in bounded memory.  So the survey records which spellings a column
 * uses, and a note is printed if two of them can mean the same.  1.50 and 2.25 cannot, because
 * they have the same number of places.  1.50 and 2.5 get the note, as 1.5 may occur as well.
 */
#include <string.h>
#include <strings.h>

#include "load/text/input_internal.h"

enum {
    PLACES = 0xffff, /* bit n: a number has n decimal places; bit 15 stands for more too */
    WHOLE = 1 << 0,
    ONE_ZERO = 1 << 16,      /* 2.0 */
    TRAILING_ZERO = 1 << 17, /* 2.50 */
    BARE_MARK = 1 << 20,     /* .5 */
    ZERO_MARK = 1 << 21,     /* 0.5 */
    GROUPED = 1 << 22,       /* 1,000 */
    UNGROUPED = 1 << 23,     /* 1000 */
    UNUSUAL = 1 << 24,       /* 12E3, +1.5, 1. or -0 */
};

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
    const char *first = value.bytes + (*value.bytes == '-'), *end = value.bytes + value.size;
    const char *at = digits_skip(first, end), *point;
    uint32_t spelling = at - first > 3 ? UNGROUPED : 0;

    if (at == first && *at != mark) /* another sign, NaN or infinity */
        return (*at | 0x20) == 'n' || (*at | 0x20) == 'i' ? 0 : UNUSUAL;
    for (; at < end && *at != mark && (*at | 0x20) != 'e'; at++)
        spelling = GROUPED;
    if (at == end)
        return spelling | WHOLE | (first > value.bytes && *first == '0' ? UNUSUAL : 0);
    point = at;
    at = *at == mark ? digits_skip(at + 1, end) : at;
    if (at < end) /* programs print an exponent with a sign, and a code such as 12E3 has none */
        return at[1] == '-' || at[1] == '+' ? 0 : UNUSUAL;
    if (at == point + 1)
        return UNUSUAL;
    spelling |= fraction_spelling(point, end);
    if (point == first || *first == '0')
        spelling |= point == first ? BARE_MARK : ZERO_MARK;
    return spelling;
}

static inline bool
is_sign(uint8_t c)
{
    return c == '+' || c == '-';
}

/* A number other than 0 that is the same for dates in one format and time zone. */
static uint64_t
date_shape(struct ftk_text value)
{
    enum { DAY_BYTES = 10, MINUTE_BYTES = 16, ZONE_BYTES = 6 };
    const uint8_t *bytes = (const uint8_t *)value.bytes, *end = bytes + value.size;
    bool zone = false, timed = false;
    uint64_t shape = 1;
    size_t at = 0;

    if (value.size >= DAY_BYTES && bytes[4] == '-' && bytes[7] == '-') { /* most are ISO 8601 */
        shape = value.size << 8 | (value.size > DAY_BYTES ? bytes[DAY_BYTES] : 0);
        if (value.size <= MINUTE_BYTES ||
            (!is_sign(end[-3]) && !is_sign(end[-5]) && !is_sign(end[-6])))
            return shape;
        at = value.size - ZONE_BYTES;
        timed = true;
    }
    for (; at < value.size; at++) {
        timed |= bytes[at] == ':';
        zone |= timed && is_sign(bytes[at]);
        if (zone || bytes[at] < '0' || bytes[at] == ':')
            shape = shape * 131 + bytes[at];
    }
    return shape | UINT64_C(1) << 63;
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
        const bool is_known = shape == evidence->shape && shape >> 63 == 0;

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
    const uint32_t spelling = (numeral->whole > 3) * UNGROUPED;
    const bool small = *numeral->first == '0';

    if (numeral->places == 0)
        return spelling | WHOLE | (numeral->negative & small) * UNUSUAL;
    return spelling | fraction_spelling(point, point + 1 + numeral->places) | small * ZERO_MARK;
}

uint32_t
input__numeral_spelling(const struct input_numeral *numeral)
{
    return numeral_spelling(numeral);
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
    static const uint32_t conflicts[] = {UNUSUAL, ONE_ZERO | WHOLE, BARE_MARK | ZERO_MARK,
                                         GROUPED | UNGROUPED};
    uint32_t spellings = field->evidence.spellings[field->style == FTK_DECIMAL_COMMA];

    if (field->type == KILN_BOOL || field->type == KILN_DATETIME)
        return (field->evidence.saw & INPUT_SAW_SHAPES) != 0;
    if (field->type != KILN_INT && field->type != KILN_DOUBLE)
        return false;
    for (size_t i = 0; i < sizeof(conflicts) / sizeof(conflicts[0]); i++)
        if ((spellings & conflicts[i]) == conflicts[i])
            return true;
    return (spellings & TRAILING_ZERO) != 0 && __builtin_popcount(spellings & PLACES) > 1;
}

uint8_t
input__origin(const struct input_evidence *evidence, kiln_type type)
{
    const char *first = evidence->first.text;
    const size_t size = evidence->first.size;

    if ((evidence->saw & (INPUT_SAW_TRIMMED | INPUT_SAW_SHAPES | INPUT_SAW_EMPTY)) != 0)
        return KILN_ORIGIN_VARIOUS;
    if (type == KILN_INT && (evidence->spellings[0] & ~(uint32_t)(WHOLE | UNGROUPED)) == 0 &&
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
