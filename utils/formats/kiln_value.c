/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_value.c -- see kiln_value.h. */
#include "utils/formats/kiln_value.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "ftk/datetime.h"
#include "utils/base/kiln_text.h"

#define NAN_PLAIN UINT64_C(0x7ff8000000000000) /* every other NaN is written with its bits */
#define MICROSECONDS 1000000
/* 0000-01-01 and 10000-01-01, in seconds: RFC 3339 has years of four digits. */
#define SECONDS_FIRST INT64_C(-62167219200)
#define SECONDS_END INT64_C(253402300800)

static const char *const type_names[] = {
    [KILN_TEXT] = "text",   [KILN_INT] = "int",     [KILN_DOUBLE] = "double",
    [KILN_BOOL] = "bool",   [KILN_BYTES] = "bytes", [KILN_DATETIME] = "datetime",
    [KILN_GROUP] = "group",
};

const char *
utils_type_name(kiln_type type)
{
    FTK_ASSERT(type >= KILN_TEXT && type <= KILN_GROUP);
    return type_names[type];
}

kiln_type
utils_type_find(const char *name, size_t name_size)
{
    for (kiln_type type = KILN_TEXT; type <= KILN_GROUP; type++)
        if (strlen(type_names[type]) == name_size && memcmp(type_names[type], name, name_size) == 0)
            return type;
    return 0;
}

ftk_status
utils_error_at(ftk_status status, const char *format, ...)
{
    char place[FTK_ERROR_TEXT_MAX];
    struct ftk_error error;
    va_list args;

    if (status == FTK_OK)
        return status;
    ftk_error_copy(&error, status);
    va_start(args, format);
    vsnprintf(place, sizeof(place), format, args);
    va_end(args);
    return FTK_FAIL(status, "%s: %s", place, error.text);
}

/* ---- write ----------------------------------------------------------------------------------- */

bool
utils_double_fits(double number, int digits)
{
    char text[32];

    /* 17 digits tell all doubles apart.  15 give back every decimal that has no more (DBL_DIG),
     * such as whole millionths below a billion, whose double is what this division gives. */
    if (digits >= 17 ||
        (digits == 15 && fabs(number) < 1e9 && (double)llrint(number * 1e6) / 1e6 == number))
        return true;
    snprintf(text, sizeof(text), "%.*g", digits, number);
    return strtod(text, NULL) == number;
}

/* ftk_buffer_printf would format it twice, for it asks for the size first. */
static void
finite_write(struct ftk_buffer *out, double number)
{
    char text[32];
    int digits = 15;

    while (!utils_double_fits(number, digits))
        digits++;
    ftk_buffer_add(out, text, (size_t)snprintf(text, sizeof(text), "%.*g", digits, number));
}

static void
double_write(struct ftk_buffer *out, double number)
{
    uint64_t bits;

    memcpy(&bits, &number, sizeof(bits));
    if (bits == NAN_PLAIN)
        ftk_buffer_printf(out, "NaN");
    else if (isnan(number))
        ftk_buffer_printf(out, "NaN:%016" PRIx64, bits);
    else if (isinf(number))
        ftk_buffer_printf(out, "%sInfinity", number < 0 ? "-" : "");
    else
        finite_write(out, number);
}

static void
datetime_write(struct ftk_buffer *out, int64_t microseconds)
{
    int64_t fraction = microseconds % MICROSECONDS;
    int64_t seconds = microseconds / MICROSECONDS - (fraction < 0);
    struct tm civil;

    if (seconds < SECONDS_FIRST || seconds >= SECONDS_END) {
        ftk_buffer_printf(out, "%" PRId64, microseconds);
        return;
    }
    ftk_utc_civil(seconds, &civil);
    ftk_buffer_printf(out, "%04d-%02d-%02dT%02d:%02d:%02d", civil.tm_year + 1900, civil.tm_mon + 1,
                      civil.tm_mday, civil.tm_hour, civil.tm_min, civil.tm_sec);
    if (fraction != 0)
        ftk_buffer_printf(out, ".%06d", (int)(fraction < 0 ? fraction + MICROSECONDS : fraction));
    ftk_buffer_u8(out, 'Z');
}

static void
bytes_write(struct ftk_buffer *out, kiln_slice data)
{
    char *to = data.size == 0 ? NULL : (char *)ftk_buffer_reserve(out, 2 * data.size);

    if (to != NULL)
        out->size += utils_put_hex(to, data.data, data.size);
}

void
utils_value_write(struct ftk_buffer *out, const kiln_item *item)
{
    switch (item->type) {
    case KILN_TEXT: ftk_buffer_add(out, item->data.data, item->data.size); break;
    case KILN_INT: ftk_buffer_printf(out, "%" PRId64, item->integer); break;
    case KILN_DOUBLE: double_write(out, item->real); break;
    case KILN_BOOL: ftk_buffer_printf(out, "%s", item->integer != 0 ? "true" : "false"); break;
    case KILN_BYTES: bytes_write(out, item->data); break;
    default: FTK_ASSERT(item->type == KILN_DATETIME); datetime_write(out, item->integer);
    }
}

/* ---- read: texts are terminated here, and hold no other zero byte ---------------------------- */

#define DIGITS "0123456789"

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
        if (text[3] == ':' && strlen(text) == 20 && strspn(text + 4, DIGITS "abcdef") == 16)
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

/* A count of microseconds that falls within a year of 1970 is far more likely to be Unix seconds
 * or a spreadsheet's serial number, so it is refused. */
static bool
datetime_read(const char *text, int64_t *microseconds_out)
{
    const int64_t year = INT64_C(366) * 86400 * MICROSECONDS;

    return ftk_datetime_parse(text, strlen(text), FTK_DATE_UNAMBIGUOUS, microseconds_out) ||
           (int_read(text, microseconds_out) &&
            (*microseconds_out == 0 || *microseconds_out > year || *microseconds_out < -year));
}

/* The beginning of a text, for a message of one line. */
static ftk_status
value_refuse(const char *text, size_t size, const char *wanted)
{
    enum { SHOWN = 32 };
    char shown[UTILS_ESCAPED_MAX * SHOWN];
    size_t shown_size = utils_put_escaped(shown, text, size < SHOWN ? size : SHOWN);

    return FTK_FAIL(FTK_INVALID, "\"%.*s%s\" is not %s", (int)shown_size, shown,
                    size > SHOWN ? "..." : "", wanted);
}

ftk_status
utils_value_read(kiln_type type, const char *text, size_t size, struct ftk_buffer *scratch,
                 kiln_item *item_out)
{
    static const char *const wanted[] = {
        [KILN_INT] = "a whole number of 64 bits",
        [KILN_DOUBLE] = "a number such as 1.5e-3, NaN or -Infinity",
        [KILN_BOOL] = "true or false",
        [KILN_BYTES] = "pairs of hexadecimal digits",
        [KILN_DATETIME] = "a date-time such as 2024-02-29T13:05:00.25Z",
    };
    char *own;
    bool good;

    FTK_ASSERT(type >= KILN_TEXT && type < KILN_GROUP);
    *item_out = (kiln_item){.type = type};
    if (type == KILN_TEXT) {
        item_out->data = (kiln_slice){text, size};
        return FTK_OK;
    }
    ftk_buffer_clear(scratch);
    ftk_buffer_add(scratch, text, size);
    ftk_buffer_u8(scratch, 0);
    if (scratch->failed)
        return ftk_buffer_status(scratch);
    own = (char *)scratch->bytes;
    if (strlen(own) != size)
        return value_refuse(text, size, wanted[type]);
    switch (type) {
    case KILN_INT: good = int_read(own, &item_out->integer); break;
    case KILN_DOUBLE: good = double_read(own, &item_out->real); break;
    case KILN_BOOL: good = bool_read(own, &item_out->integer); break;
    case KILN_DATETIME: good = datetime_read(own, &item_out->integer); break;
    default: item_out->data.data = own; good = utils_read_hex(own, size, &item_out->data.size);
    }
    return good ? FTK_OK : value_refuse(text, size, wanted[type]);
}

ftk_status
utils_id_read(const char *text, size_t size, uint64_t *id_out)
{
    bool good = true;

    *id_out = 0;
    for (size_t i = 0; i < size && good; i++)
        good = text[i] >= '0' && text[i] <= '9' && !__builtin_mul_overflow(*id_out, 10, id_out) &&
               !__builtin_add_overflow(*id_out, text[i] - '0', id_out);
    return good && *id_out != 0 ? FTK_OK : value_refuse(text, size, "an id from 1 to 2^64-1");
}

ftk_status
utils_value_append(kiln_record *record, kiln_field field, const kiln_item *item)
{
    switch (item->type) {
    case KILN_TEXT: return kiln_record_text(record, field, item->data.data, item->data.size);
    case KILN_INT: return kiln_record_int(record, field, item->integer);
    case KILN_DOUBLE: return kiln_record_double(record, field, item->real);
    case KILN_BOOL: return kiln_record_bool(record, field, item->integer != 0);
    case KILN_BYTES: return kiln_record_bytes(record, field, item->data.data, item->data.size);
    default:
        FTK_ASSERT(item->type == KILN_DATETIME);
        return kiln_record_datetime(record, field, item->integer);
    }
}
