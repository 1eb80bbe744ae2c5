/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_out_types.c -- exact conversions of stored values to a remembered type. */
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/arrow/arrow_out_internal.h"
#include "ftk/datetime.h"
#include "ftk/mem.h"

#define SECOND_NS INT64_C(1000000000)
#define DAY_NS (86400 * SECOND_NS)

enum { LIMB_COUNT = ARROW_DECIMAL_BYTES_MAX / sizeof(uint32_t), DOUBLE_DIGITS = 15 };

/* ---- formats --------------------------------------------------------------------------------- */

static int64_t
unit_ns_of(char letter)
{
    switch (letter) {
    case 's': return SECOND_NS;
    case 'm': return 1000000;
    case 'u': return 1000;
    case 'n': return 1;
    default: return 0;
    }
}

/* "d:PRECISION,SCALE" or "d:PRECISION,SCALE,BITS" */
static struct arrow_target
decimal_target(const char *format)
{
    char *end;
    long precision = strtol(format + 2, &end, 10), scale = 0, bits = 128;
    bool has_scale = *end == ',';

    if (has_scale)
        scale = strtol(end + 1, &end, 10);
    if (*end == ',')
        bits = strtol(end + 1, &end, 10);
    long precision_max = bits == 32 ? 9 : bits == 64 ? 18 : bits == 128 ? 38 : bits == 256 ? 76 : 0;
    if (*end != 0 || !has_scale || precision < 1 || precision > precision_max || scale < -1000 ||
        scale > 1000)
        return (struct arrow_target){0};
    return (struct arrow_target){ARROW_TO_DECIMAL, KILN_DOUBLE, (uint32_t)bits / 8,
                                 .precision = (int)precision, .scale = (int)scale};
}

static struct arrow_target
temporal_target(const char *format)
{
    const int64_t unit_ns = format[1] != 0 ? unit_ns_of(format[2]) : 0;
    struct arrow_target target = {.bytes = 8, .unit_ns = unit_ns, .multiple = 1};

    if (unit_ns == 0 || format[3] != (format[1] == 's' ? ':' : 0))
        return (struct arrow_target){0};
    if (format[1] == 's') {
        target.conversion = unit_ns == 1000 ? ARROW_TO_SAME : ARROW_TO_TIMESTAMP;
        target.kind = KILN_DATETIME;
    } else if (format[1] == 'D') {
        target.conversion = ARROW_TO_DURATION;
        target.kind = KILN_INT;
    } else if (format[1] == 't') {
        target.conversion = ARROW_TO_TIME;
        target.kind = KILN_TEXT;
        target.bytes = unit_ns > 1000 ? 4 : 8;
    }
    return target;
}

static struct arrow_target
target_of(const char *format)
{
    static const struct {
        const char *format;
        struct arrow_target target;
    } plain[] = {
        {"b", {ARROW_TO_BOOL, KILN_BOOL, .bytes = 1}},
        {"c", {ARROW_TO_SIGNED, KILN_INT, .bytes = 1}},
        {"s", {ARROW_TO_SIGNED, KILN_INT, .bytes = 2}},
        {"i", {ARROW_TO_SIGNED, KILN_INT, .bytes = 4}},
        {"l", {ARROW_TO_SAME, KILN_INT, .bytes = 8}},
        {"C", {ARROW_TO_UNSIGNED, KILN_INT, .bytes = 1}},
        {"S", {ARROW_TO_UNSIGNED, KILN_INT, .bytes = 2}},
        {"I", {ARROW_TO_UNSIGNED, KILN_INT, .bytes = 4}},
        {"L", {ARROW_TO_UNSIGNED, KILN_INT, .bytes = 8}},
        {"f", {ARROW_TO_FLOAT, KILN_DOUBLE, .bytes = 4}},
        {"g", {ARROW_TO_FLOAT, KILN_DOUBLE, .bytes = 8}},
        {"u", {ARROW_TO_OFFSETS, KILN_TEXT, .bytes = 4}},
        {"U", {ARROW_TO_SAME, KILN_TEXT, .bytes = 8}},
        {"z", {ARROW_TO_OFFSETS, KILN_BYTES, .bytes = 4}},
        {"Z", {ARROW_TO_SAME, KILN_BYTES, .bytes = 8}},
        {"+l", {ARROW_TO_OFFSETS, ARROW_KIND_LIST, .bytes = 4}},
        {"+L", {ARROW_TO_SAME, ARROW_KIND_LIST, .bytes = 8}},
        {"+m", {ARROW_TO_MAP, ARROW_KIND_LIST, .bytes = 4}},
        {"+s", {ARROW_TO_SAME, KILN_GROUP, .bytes = 0}},
        {"tdD", {ARROW_TO_TIMESTAMP, KILN_DATETIME, 4, .unit_ns = DAY_NS, .multiple = 1}},
        {"tdm", {ARROW_TO_TIMESTAMP, KILN_DATETIME, 8, .unit_ns = 1000000, .multiple = 86400000}},
    };
    char *end;

    for (size_t i = 0; i < sizeof(plain) / sizeof(*plain); i++)
        if (strcmp(format, plain[i].format) == 0)
            return plain[i].target;
    if (format[0] == 't')
        return temporal_target(format);
    if (strncmp(format, "d:", 2) == 0)
        return decimal_target(format);
    long bytes = strncmp(format, "w:", 2) == 0 ? strtol(format + 2, &end, 10) : 0;
    if (bytes > 0 && bytes <= UINT16_MAX && *end == 0)
        return (struct arrow_target){ARROW_TO_FIXED, KILN_BYTES, .bytes = (uint32_t)bytes};
    return (struct arrow_target){0};
}

ftk_status
arrow__format_set(struct arrow_node *node, struct ftk_text format)
{
    ftk_status rc;

    FTK_TRY(ftk_realloc((void **)&node->format, format.size + 1));
    memcpy(node->format, format.bytes, format.size);
    node->format[format.size] = 0;
    node->target = target_of(node->format);
out:
    return rc;
}

ftk_status
arrow__written_format_set(struct arrow_node *node, const char *declared)
{
    const bool is_day = strcasecmp(declared, "DATE") == 0;
    const bool is_time =
        strncasecmp(declared, "DATETIME", 8) == 0 || strncasecmp(declared, "TIMESTAMP", 9) == 0;
    const bool has_zone =
        strcasestr(declared, "TZ") != NULL || strcasestr(declared, "WITH TIME") != NULL;
    const char *format = "tdD";
    ftk_status rc;

    if (!is_day && !is_time)
        return FTK_OK;
    if (is_time)
        format = has_zone ? "tsu:UTC" : "tsu:";
    FTK_TRY(arrow__format_set(node, (struct ftk_text){format, strlen(format)}));
    node->target.conversion = ARROW_TO_WRITTEN;
    node->target.kind = KILN_TEXT;
    node->target.has_zone = has_zone;
out:
    return rc;
}

/* ---- decimals -------------------------------------------------------------------------------- */

/* An integer of 256 bits, with its lowest limb first, and its count of decimal digits. */
struct wide {
    uint32_t limbs[LIMB_COUNT];
    int digit_count;
};

static void
wide_append(struct wide *wide, uint32_t digit)
{
    uint64_t carry = digit;

    wide->digit_count += wide->digit_count > 0 || digit != 0;
    for (size_t i = 0; i < LIMB_COUNT; i++, carry >>= 32) {
        carry += (uint64_t)wide->limbs[i] * 10;
        wide->limbs[i] = (uint32_t)carry;
    }
}

/* Convert the digits of a text, times 10^exponent.  Other characters are skipped. */
static bool
wide_convert(const struct arrow_target *target, struct ftk_text text, int exponent,
             uint8_t *value_out)
{
    const bool is_negative = text.size > 0 && text.bytes[0] == '-';
    int left = exponent + target->scale; /* the digits that remain before the decimal point */
    struct wide wide = {0};

    for (size_t i = 0; i < text.size; i++)
        left += text.bytes[i] >= '0' && text.bytes[i] <= '9';
    for (size_t i = 0; i < text.size; i++) {
        const uint32_t digit = (uint32_t)(text.bytes[i] - '0');
        if (digit <= 9 && left-- > 0)
            wide_append(&wide, digit);
        else if (digit <= 9 && digit != 0)
            return false;
    }
    for (; left > 0; left--)
        wide_append(&wide, 0);
    if (target->conversion == ARROW_TO_DECIMAL
            ? wide.digit_count > target->precision
            : wide.digit_count > 20 || wide.limbs[2] != 0 || is_negative)
        return false;
    uint64_t carry = 1;
    for (size_t i = 0; is_negative && i < LIMB_COUNT; i++, carry >>= 32) {
        carry += (uint32_t)~wide.limbs[i];
        wide.limbs[i] = (uint32_t)carry;
    }
    memcpy(value_out, wide.limbs, target->bytes);
    return true;
}

bool
arrow__digits_convert(const struct arrow_target *target, struct ftk_text text,
                      uint8_t value_out[ARROW_DECIMAL_BYTES_MAX])
{
    if (target->conversion != ARROW_TO_DECIMAL &&
        (target->conversion != ARROW_TO_UNSIGNED || target->bytes != sizeof(uint64_t)))
        return false;
    size_t first = text.size > 0 && text.bytes[0] == '-', point = text.size;
    if (text.size == first || text.size > 2048)
        return false;
    for (size_t i = first; i < text.size; i++) {
        if (text.bytes[i] == '.' && point == text.size && i > first && i + 1 < text.size)
            point = i;
        else if (text.bytes[i] < '0' || text.bytes[i] > '9')
            return false;
    }
    if (text.bytes[first] == '0' && point > first + 1)
        return false;
    return wide_convert(target, text, point < text.size ? -(int)(text.size - point - 1) : 0,
                        value_out);
}

static void
signed_write(int64_t number, uint32_t bytes, uint8_t *value_out)
{
    if (bytes == 1)
        *value_out = (uint8_t)number;
    else if (bytes == 2)
        memcpy(value_out, &(int16_t){(int16_t)number}, 2);
    else if (bytes == 4)
        memcpy(value_out, &(int32_t){(int32_t)number}, 4);
    else
        memcpy(value_out, &number, sizeof(number));
    for (uint32_t at = sizeof(number); at < bytes; at += sizeof(number))
        memcpy(value_out + at, &(int64_t){number < 0 ? -1 : 0}, sizeof(number));
}

/* A double stands for the decimal of up to 15 digits that it is nearest to. */
static bool
decimal_convert(const struct arrow_target *target, uint8_t kind, int64_t word, uint8_t *value_out)
{
    static const double powers[] = {1e0, 1e1, 1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                    1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15};
    const double real = kind == KILN_INT ? (double)word : arrow__word_double(word);
    char text[48];

    if (kind != KILN_INT && (kind != KILN_DOUBLE || !isfinite(real)))
        return false;
    if (target->scale >= 0 && target->scale <= DOUBLE_DIGITS) {
        const double scaled = real * powers[target->scale];
        const int digits = target->precision < DOUBLE_DIGITS ? target->precision : DOUBLE_DIGITS;
        if (fabs(scaled) < powers[digits] - 0.5) {
            const int64_t number = (int64_t)(scaled + (scaled < 0 ? -0.5 : 0.5));
            signed_write(number, target->bytes, value_out);
            if ((double)number / powers[target->scale] == real)
                return true;
        }
    }
    if (kind == KILN_INT) {
        int size = snprintf(text, sizeof(text), "%lld", (long long)word);
        return wide_convert(target, (struct ftk_text){text, (size_t)size}, 0, value_out);
    }
    (void)snprintf(text, sizeof(text), "%.*e", DOUBLE_DIGITS - 1, real);
    const char *mark = strchr(text, 'e');
    return strtod(text, NULL) == real &&
           wide_convert(target, (struct ftk_text){text, (size_t)(mark - text)},
                        (int)strtol(mark + 1, NULL, 10) - (DOUBLE_DIGITS - 1), value_out);
}

/* ---- other values ---------------------------------------------------------------------------- */

static bool
integer_convert(const struct arrow_target *target, int64_t number, uint8_t *value_out)
{
    const int bits = 8 * (int)target->bytes;

    signed_write(number, target->bytes, value_out);
    if (target->conversion == ARROW_TO_UNSIGNED)
        return number >= 0 && (bits == 64 || number >> bits == 0);
    return number >> (bits - 1) == 0 || number >> (bits - 1) == -1;
}

static bool
microseconds_convert(const struct arrow_target *target, int64_t time, uint8_t *value_out)
{
    if (target->unit_ns == 1)
        return !ckd_mul(&time, time, 1000) && integer_convert(target, time, value_out);
    const int64_t unit = target->unit_ns / 1000;
    return time % (unit * target->multiple) == 0 && integer_convert(target, time / unit, value_out);
}

/* "HH:MM:SS", with up to nine digits of a fraction. */
static bool
time_convert(const struct arrow_target *target, struct ftk_span text, uint8_t *value_out)
{
    static const char highest[] = "29:59:59.999999999";
    static const int64_t weights[] = {36000, 3600, 0, 600, 60, 0, 10, 1};
    int64_t time_ns = 0, weight_ns = SECOND_NS;

    if (text.size < 8 || text.size == 9 || text.size >= sizeof(highest))
        return false;
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t high = (uint8_t)highest[i], byte = text.bytes[i];
        if (high == ':' || high == '.' ? byte != high : byte < '0' || byte > high)
            return false;
        if (i < 8)
            time_ns += (byte - '0') * weights[i] * SECOND_NS;
        else if (i > 8)
            time_ns += (byte - '0') * (weight_ns /= 10);
    }
    return time_ns < DAY_NS && time_ns % target->unit_ns == 0 &&
           integer_convert(target, time_ns / target->unit_ns, value_out);
}

/* "2024-02-29" or "2024-02-29 13:05:00".  Only a target with a zone takes a text with one. */
static bool
written_convert(const struct arrow_target *target, struct ftk_text text, uint8_t *value_out)
{
    enum { DAY_BYTES = 10 };
    int64_t time;

    if (text.size < DAY_BYTES || text.bytes[4] != '-')
        return false;
    for (size_t i = DAY_BYTES; i < text.size && !target->has_zone; i++)
        if (strchr(" T:.0123456789", text.bytes[i]) == NULL)
            return false;
    if (!ftk_datetime_parse(text.bytes, text.size, FTK_DATE_UNAMBIGUOUS, &time))
        return false;
    if (target->unit_ns == DAY_NS)
        return microseconds_convert(target, time, value_out);
    signed_write(time, sizeof(time), value_out);
    return true;
}

static bool
float_convert(const struct arrow_target *target, uint8_t kind, int64_t word, uint8_t *value_out)
{
    const double real = kind == KILN_INT ? (double)word : arrow__word_double(word);

    if (kind == KILN_INT ? !arrow__is_exact_double(word) : kind != KILN_DOUBLE)
        return false;
    if (target->bytes == sizeof(real)) {
        memcpy(value_out, &real, sizeof(real));
        return true;
    }
    const float narrow = (float)real;
    memcpy(value_out, &narrow, sizeof(narrow));
    return (double)narrow == real || isnan(real);
}

/* The value is not null. */
FTK_INLINE bool
value_convert(const struct arrow_target *target, const struct arrow_part *part, size_t index,
              uint8_t *value_out)
{
    const uint8_t kind = part->kinds[index];
    const int64_t word = part->words[index + 1], start = part->words[index];

    if (kind == ARROW_KIND_DIGITS)
        return memcpy(value_out, part->data.bytes + word, target->bytes) != NULL;
    switch (target->conversion) {
    case ARROW_TO_BOOL:
        *value_out = (uint8_t)word;
        return (kind == KILN_BOOL || kind == KILN_INT) && (word == 0 || word == 1);
    case ARROW_TO_SIGNED:
    case ARROW_TO_UNSIGNED: return kind == KILN_INT && integer_convert(target, word, value_out);
    case ARROW_TO_FLOAT: return float_convert(target, kind, word, value_out);
    case ARROW_TO_DECIMAL: return decimal_convert(target, kind, word, value_out);
    case ARROW_TO_TIMESTAMP:
    case ARROW_TO_DURATION:
        return kind == target->kind && microseconds_convert(target, word, value_out);
    case ARROW_TO_WRITTEN:
        return kind == KILN_TEXT && word > start &&
               written_convert(target,
                               (struct ftk_text){(const char *)part->data.bytes + start,
                                                 (size_t)(word - start)},
                               value_out);
    case ARROW_TO_TIME:
        return kind == KILN_TEXT && word > start &&
               time_convert(target,
                            (struct ftk_span){part->data.bytes + start, (size_t)(word - start)},
                            value_out);
    default: return false;
    }
}

bool
arrow__part_fits(const struct arrow_target *target, const struct arrow_part *part)
{
    const enum arrow_conversion conversion = target->conversion;
    uint8_t scratch[ARROW_DECIMAL_BYTES_MAX];
    bool fits = conversion != ARROW_TO_NOTHING;

    if (conversion == ARROW_TO_SAME || conversion == ARROW_TO_OFFSETS ||
        conversion == ARROW_TO_MAP) {
        const uint8_t twin = target->kind == ARROW_KIND_LIST ? ARROW_KIND_SINGLE : 0;

        for (size_t i = 0; i < part->count; i++)
            fits &= part->kinds[i] == 0 || part->kinds[i] == target->kind || part->kinds[i] == twin;
        return fits && (conversion == ARROW_TO_SAME || part->count == 0 ||
                        part->words[part->count] <= INT32_MAX);
    }
    for (size_t i = 0; fits && i < part->count; i++) {
        if (part->kinds[i] != 0 && conversion == ARROW_TO_FIXED)
            fits = part->kinds[i] == KILN_BYTES &&
                   part->words[i + 1] - part->words[i] == target->bytes;
        else if (part->kinds[i] != 0)
            fits = value_convert(target, part, i, scratch);
    }
    return fits;
}

void
arrow__part_convert(const struct arrow_target *target, const struct arrow_part *part,
                    uint8_t *values_out)
{
    bool fits = true;

    for (size_t i = 0; i < part->count; i++, values_out += target->bytes) {
        if (part->kinds[i] == 0)
            memset(values_out, 0, target->bytes);
        else if (target->conversion == ARROW_TO_FIXED)
            memcpy(values_out, part->data.bytes + part->words[i], target->bytes);
        else
            fits &= value_convert(target, part, i, values_out);
    }
    FTK_ASSERT(fits);
}
