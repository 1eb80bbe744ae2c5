/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/json/json_value.c -- the lossless text form of a value, and the reserved keys. */
#include <errno.h>
#include <inttypes.h>
#include <locale.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/records/json/json_internal.h"
#include "ftk/datetime.h"
#include "ftk/decimal.h"

#define DIGITS "0123456789"
#define HEX_DIGITS DIGITS "abcdef"
#define NAN_PLAIN UINT64_C(0x7ff8000000000000) /* every other NaN is written with its bits */
#define MICROSECONDS 1000000
/* 0000-01-01 and 10000-01-01, in seconds: RFC 3339 has years of four digits. */
#define SECONDS_FIRST INT64_C(-62167219200)
#define SECONDS_END INT64_C(253402300800)

/* ---- names ----------------------------------------------------------------------------------- */

static const char *const tags[KILN_ANY + 1] = {[KILN_INT] = "$int",
                                               [KILN_DOUBLE] = "$double",
                                               [KILN_BYTES] = "$bytes",
                                               [KILN_DATETIME] = "$datetime"};

const char *
json__type_name(kiln_type type)
{
    static const char *const names[] = {"none",  "text",     "int",   "double", "bool",
                                        "bytes", "datetime", "group", "any"};

    return names[type <= KILN_ANY ? type : 0];
}

const char *
json__tag_of(kiln_type type)
{
    return tags[type];
}

kiln_type
json__tag_type(const char *key)
{
    for (kiln_type type = KILN_TEXT; type < KILN_GROUP && key[0] == '$'; type++)
        if (tags[type] != NULL && strcmp(key, tags[type]) == 0)
            return type;
    return 0;
}

bool
json__key_is_special(const char *key)
{
    if (key[0] != '$')
        return false;
    key += strspn(key, "$") - 1;
    return strcmp(key, JSON_KEY_ID) == 0 || strcmp(key, JSON_KEY_VERSION) == 0 ||
           strcmp(key, JSON_KEY_ITEMS) == 0 || json__tag_type(key) != 0;
}

/* ---- the locale ------------------------------------------------------------------------------ */

/* The program's locale may have a decimal comma.  Returns what locale_restore needs. */
static locale_t
locale_use_c(void)
{
    locale_t c = newlocale(LC_ALL_MASK, "C", (locale_t)0); /* static in glibc and musl */

    FTK_ASSERT(c != (locale_t)0);
    return uselocale(c);
}

static void
locale_restore(locale_t before)
{
    freelocale(uselocale(before));
}

/* ---- write ----------------------------------------------------------------------------------- */

ftk_status
json__out_begin(struct json_out *out, char *buffer, size_t capacity, size_t *size_out)
{
    *out = (struct json_out){.capacity = capacity};
    out->buffer = buffer;
    if (size_out == NULL || (buffer == NULL && capacity > 0))
        return FTK_FAIL(FTK_INVALID, "buffer or size_out is NULL");
    *size_out = 0;
    return FTK_OK;
}

ftk_status
json__out_end(const struct json_out *out, size_t *size_out)
{
    *size_out = out->size;
    if (out->capacity > 0)
        out->buffer[out->size < out->capacity ? out->size : 0] = 0;
    if (out->size >= out->capacity)
        return FTK_FAIL(FTK_TRUNCATED, "the text needs a buffer of %zu bytes", out->size + 1);
    return FTK_OK;
}

void
json__unsigned_put(struct json_out *out, uint64_t number)
{
    char text[20];
    size_t at = sizeof(text);

    do
        text[--at] = DIGITS[number % 10];
    while ((number /= 10) != 0);
    json__put(out, text + at, sizeof(text) - at);
}

static void
int_put(struct json_out *out, int64_t number)
{
    json__put(out, "-", number < 0);
    json__unsigned_put(out, number < 0 ? 0 - (uint64_t)number : (uint64_t)number);
}

size_t
json__double_format(char text[JSON_DOUBLE_BYTES], double number)
{
    /* 15 digits reproduce every decimal that has no more (DBL_DIG), such as whole millionths below
     * a billion.  17 digits distinguish all doubles. */
    bool is_short = fabs(number) < 1e9 && (double)llrint(number * 1e6) / 1e6 == number;
    locale_t before = locale_use_c();
    int digits = 15, size;

    do
        size = snprintf(text, JSON_DOUBLE_BYTES, "%.*g", digits, number);
    while (!is_short && digits++ < 17 && strtod(text, NULL) != number);
    locale_restore(before);
    return (size_t)size;
}

static void
double_put(struct json_out *out, double number)
{
    char text[JSON_DOUBLE_BYTES];
    uint64_t bits;

    memcpy(&bits, &number, sizeof(bits));
    if (bits == NAN_PLAIN)
        json__puts(out, "NaN");
    else if (isnan(number))
        json__put(out, text, (size_t)snprintf(text, sizeof(text), "NaN:%016" PRIx64, bits));
    else if (isinf(number))
        json__puts(out, number < 0 ? "-Infinity" : "Infinity");
    else
        json__put(out, text, json__double_format(text, number));
}

/* snprintf would take a third of the time of a scan in SQL that returns one date-time a row. */
static inline void
digits_write(int number, int count, char *text_out)
{
    for (unsigned rest = (unsigned)number; count-- > 0; rest /= 10)
        text_out[count] = (char)('0' + rest % 10);
}

static void
datetime_put(struct json_out *out, int64_t microseconds)
{
    int64_t fraction = microseconds % MICROSECONDS;
    int64_t seconds = microseconds / MICROSECONDS - (fraction < 0);
    char text[] = "0000-00-00T00:00:00.000000Z";
    struct tm civil;

    if (seconds < SECONDS_FIRST || seconds >= SECONDS_END) {
        int_put(out, microseconds);
        return;
    }
    ftk_utc_civil(seconds, &civil);
    digits_write(civil.tm_year + 1900, 4, text);
    digits_write(civil.tm_mon + 1, 2, text + 5);
    digits_write(civil.tm_mday, 2, text + 8);
    digits_write(civil.tm_hour, 2, text + 11);
    digits_write(civil.tm_min, 2, text + 14);
    digits_write(civil.tm_sec, 2, text + 17);
    if (fraction != 0)
        digits_write((int)(fraction < 0 ? fraction + MICROSECONDS : fraction), 6, text + 20);
    else
        text[19] = 'Z';
    json__put(out, text, fraction != 0 ? sizeof(text) - 1 : 20);
}

void
json__text_put(struct json_out *out, const kiln_item *item)
{
    const uint8_t *bytes = item->data.data;

    switch (item->type) {
    case KILN_TEXT: json__put(out, bytes, item->data.size); break;
    case KILN_INT: int_put(out, item->integer); break;
    case KILN_DOUBLE: double_put(out, item->real); break;
    case KILN_BOOL: json__puts(out, item->integer != 0 ? "true" : "false"); break;
    case KILN_DATETIME: datetime_put(out, item->integer); break;
    default:
        FTK_ASSERT(item->type == KILN_BYTES);
        for (size_t i = 0; i < item->data.size; i++)
            json__put(out, (char[2]){HEX_DIGITS[bytes[i] >> 4], HEX_DIGITS[bytes[i] & 15]}, 2);
    }
}

kiln_status
kiln_item_to_text(const kiln_item *item, char *buffer, size_t buffer_size, size_t *size_out)
{
    struct json_out out;
    ftk_status rc = json__out_begin(&out, buffer, buffer_size, size_out);

    if (rc != FTK_OK)
        return rc;
    if (item == NULL || item->type < KILN_TEXT || item->type >= KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "the item is NULL, a group, or of an unknown type");
    json__text_put(&out, item);
    return json__out_end(&out, size_out);
}

/* ---- read: texts are terminated here, and hold no other zero byte ---------------------------- */

static bool
int_read(const char *text, int64_t *number_out)
{
    const char *digits = text + (*text == '-' || *text == '+');

    if (*digits == 0 || digits[strspn(digits, DIGITS)] != 0)
        return false;
    errno = 0;
    *number_out = strtoll(text, NULL, 10);
    return errno == 0;
}

static bool
double_read(const char *text, double *number_out)
{
    const char *word = text + (*text == '-' || *text == '+');
    uint64_t bits = NAN_PLAIN;
    char *end;

    if (strncasecmp(text, "nan", 3) == 0) {
        if (text[3] == ':' && strlen(text) == 20 && strspn(text + 4, HEX_DIGITS) == 16)
            bits = strtoull(text + 4, NULL, 16);
        else if (text[3] != 0)
            return false;
        memcpy(number_out, &bits, sizeof(bits));
        return isnan(*number_out);
    }
    *number_out = strtod(text, &end);
    if (strcasecmp(word, "infinity") == 0 || strcasecmp(word, "inf") == 0)
        return true;
    return end != text && *end == 0 && text[strspn(text, DIGITS "+-.eE")] == 0 &&
           isfinite(*number_out);
}

static bool
bool_read(const char *text, int64_t *truth_out)
{
    *truth_out = strcasecmp(text, "true") == 0 || strcmp(text, "1") == 0;
    return *truth_out || strcasecmp(text, "false") == 0 || strcmp(text, "0") == 0;
}

/* A number counts microseconds.  One within a year of the epoch is refused: it is far more likely
 * to be Unix seconds or milliseconds, or the serial number of a spreadsheet. */
static bool
datetime_read(const char *text, int64_t *microseconds_out)
{
    const int64_t year = INT64_C(366) * 86400 * MICROSECONDS;

    return ftk_datetime_parse(text, strlen(text), FTK_DATE_UNAMBIGUOUS, microseconds_out) ||
           (int_read(text, microseconds_out) &&
            (*microseconds_out == 0 || *microseconds_out > year || *microseconds_out < -year));
}

/* In place. */
static bool
bytes_read(char *text, size_t size, kiln_slice *bytes_out)
{
    if (size % 2 != 0 || strspn(text, HEX_DIGITS "ABCDEF") != size)
        return false;
    for (size_t i = 0; i < size; i++) {
        int digit = text[i] <= '9' ? text[i] - '0' : (text[i] | 0x20) - 'a' + 10;

        text[i / 2] = (char)(i % 2 == 0 ? digit << 4 : text[i / 2] | digit);
    }
    *bytes_out = (kiln_slice){text, size / 2};
    return true;
}

/* The message shows the start of the text, on one line. */
static ftk_status
value_refuse(kiln_type type, const char *text, size_t size)
{
    static const char *const wanted[] = {
        [KILN_INT] = "a 64-bit integer",
        [KILN_DOUBLE] = "a number up to 1.8e308, such as 1.5e-3, NaN or -Infinity",
        [KILN_BOOL] = "true or false",
        [KILN_BYTES] = "pairs of hexadecimal digits",
        [KILN_DATETIME] = "a date-time such as 2024-02-29T13:05:00.25Z",
    };
    enum { SHOWN = 32 };
    char shown[4 * SHOWN + 1] = "";

    for (size_t i = 0, at = 0; i < size && i < SHOWN; i++) {
        uint8_t byte = (uint8_t)text[i];

        if (byte < ' ' || byte == 0x7f)
            at += (size_t)snprintf(shown + at, sizeof(shown) - at, "\\x%02x", byte);
        else
            shown[at++] = text[i];
    }
    return FTK_FAIL(FTK_INVALID, "\"%s%s\" is not %s", shown, size > SHOWN ? "..." : "",
                    wanted[type]);
}

/* The type that the text form of a KILN_ANY value stands for.  Only JSON's spellings count, so 007
 * and +1 stay texts. */
static kiln_type
any_type(const char *text, size_t size)
{
    struct ftk_decimal number;
    int64_t integer;

    if ((size == 4 && memcmp(text, "true", 4) == 0) || (size == 5 && memcmp(text, "false", 5) == 0))
        return KILN_BOOL;
    if (size == 0 || text[0] == '+' ||
        !ftk_decimal_scan((struct ftk_text){text, size}, FTK_DECIMAL_PLAIN, &number) ||
        number.padded)
        return KILN_TEXT;
    return number.whole && ftk_decimal_to_int(&number, 0, &integer) ? KILN_INT : KILN_DOUBLE;
}

kiln_status
kiln_item_from_text(kiln_type type, const char *text, size_t text_size, void *scratch,
                    kiln_item *item_out)
{
    char *own = scratch;
    locale_t before;
    bool good;

    if (type == KILN_ANY && text != NULL && text_size > 1 && text[0] == '"' &&
        text[text_size - 1] == '"')
        return kiln_item_from_text(KILN_TEXT, text + 1, text_size - 2, scratch, item_out);
    if (type == KILN_ANY)
        type = any_type(text, text != NULL ? text_size : 0);
    if (type < KILN_TEXT || type >= KILN_GROUP)
        return FTK_FAIL(FTK_INVALID, "type %d has no text form", (int)type);
    if (item_out == NULL || (text == NULL && text_size > 0) || (own == NULL && type != KILN_TEXT))
        return FTK_FAIL(FTK_INVALID, "text, scratch or item_out is NULL");
    *item_out = (kiln_item){.type = type};
    if (type == KILN_TEXT) {
        item_out->data = (kiln_slice){text, text_size};
        return KILN_OK;
    }
    if (text_size > 0)
        memcpy(own, text, text_size);
    own[text_size] = 0;
    if (strlen(own) != text_size)
        return value_refuse(type, text, text_size);
    if (type == KILN_INT)
        return int_read(own, &item_out->integer) ? FTK_OK : value_refuse(type, text, text_size);
    before = locale_use_c();
    switch (type) {
    case KILN_DOUBLE: good = double_read(own, &item_out->real); break;
    case KILN_BOOL: good = bool_read(own, &item_out->integer); break;
    case KILN_DATETIME: good = datetime_read(own, &item_out->integer); break;
    default: good = bytes_read(own, text_size, &item_out->data);
    }
    locale_restore(before);
    return good ? FTK_OK : value_refuse(type, text, text_size);
}
