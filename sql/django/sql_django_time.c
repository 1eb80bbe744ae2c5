/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/django/sql_django_time.c -- Django's functions on dates, times and durations.
 *
 * Django stores a date as "YYYY-MM-DD", a time as "HH:MM:SS[.ffffff]", a timestamp as both with a
 * space, and a duration as microseconds.  Most of its functions take any other value for NULL.
 */
#include <math.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "sql/django/sql_django.h"

#define SECOND INT64_C(1000000)
#define MINUTE (60 * SECOND)
#define HOUR (60 * MINUTE)
#define DAY (24 * HOUR)
#define DIGITS "0123456789"

enum kind {
    NOTHING, /* the result is NULL, or an error has been set */
    DATE,
    TIME,
    TIMESTAMP,
    DURATION,
};

struct moment {
    enum kind kind;
    int64_t us; /* from 1970, or from midnight */
};

static int64_t
days_of(struct moment moment)
{
    return sql_floor_divide(moment.us, DAY);
}

static int64_t
time_of(struct moment moment)
{
    return moment.us - days_of(moment) * DAY;
}

static int
weekday_of(int64_t days) /* Monday is 0 */
{
    return (int)(days + 3 - sql_floor_divide(days + 3, 7) * 7);
}

static bool
is_in_range(struct moment moment)
{
    return days_of(moment) >= sql_days_of((struct sql_date){1, 1, 1}) &&
           days_of(moment) <= sql_days_of((struct sql_date){9999, 12, 31});
}

/* ---- reading --------------------------------------------------------------------------------- */

static const char *
text_of(sqlite3_value *value)
{
    const char *text =
        sqlite3_value_type(value) == SQLITE_TEXT ? (const char *)sqlite3_value_text(value) : NULL;

    return text != NULL ? text : "";
}

/* Read three numbers with a separator.  Returns what follows them, or NULL. */
static const char *
numbers_read(const char *at, char separator, int numbers[3])
{
    for (int i = 0; i < 3; i++) {
        const size_t size = strspn(at, DIGITS);

        if (size == 0 || size > 9 || (i < 2 && at[size] != separator))
            return NULL;
        numbers[i] = (int)strtol(at, NULL, 10);
        at += size + (i < 2);
    }
    return at;
}

static const char *
time_read(const char *at, int64_t *us_out)
{
    int parts[3];

    if ((at = numbers_read(at, ':', parts)) == NULL || parts[0] > 23 || parts[1] > 59 ||
        parts[2] > 59)
        return NULL;
    *us_out = parts[0] * HOUR + parts[1] * MINUTE + parts[2] * SECOND;
    if (*at != '.')
        return at;
    at++;
    for (int64_t unit = SECOND / 10; unit > 0; unit /= 10) {
        if (*at < '0' || *at > '9')
            return at;
        *us_out += (*at++ - '0') * unit;
    }
    return at + strcspn(at, " +-.:"); /* Django reads only six characters, so a "Z" may follow */
}

static struct moment
time_parse(sqlite3_value *value)
{
    struct moment moment = {TIME, 0};
    const char *end = time_read(text_of(value), &moment.us);

    return end != NULL && *end == 0 ? moment : (struct moment){0};
}

/* Django ignores the offset of a timestamp. */
static struct moment
stamp_parse(sqlite3_value *value)
{
    int parts[3];
    int64_t us = 0;
    const char *text = text_of(value), *at = numbers_read(text + strspn(text, " "), '-', parts);

    if (at == NULL || parts[0] < 1 || parts[0] > 9999 || parts[1] < 1 || parts[1] > 12 ||
        parts[2] < 1)
        return (struct moment){0};
    const int64_t days = sql_days_of((struct sql_date){parts[0], parts[1], parts[2]});

    if (days >= sql_days_of((struct sql_date){parts[0], parts[1] + 1, 1}))
        return (struct moment){0};
    if (*at == 0)
        return (struct moment){*text != ' ' ? DATE : NOTHING, days * DAY};
    if (*at != ' ' || (at = time_read(at + strspn(at, " "), &us)) == NULL ||
        (*at != '+' && *at != '-' && at[strspn(at, " ")] != 0))
        return (struct moment){0};
    return (struct moment){TIMESTAMP, days * DAY + us};
}

/* Django raises an error for such a value, and does not take it for NULL.  This sets that error. */
static bool
lacks_seconds(sqlite3_context *context, sqlite3_value *value)
{
    int parts[3];
    const char *at = numbers_read(text_of(value), '-', parts);
    const bool lacks = at != NULL && *at == ' ' && strchr(at, ':') == strrchr(at, ':');

    if (lacks)
        sql_django_fail(context, "the timestamp '%.40s' has no seconds", text_of(value));
    return lacks;
}

/* ---- time zones ------------------------------------------------------------------------------ */

/* A fixed offset has a name such as "UTC+05:30" or "+05".  Copies the name without it. */
static int64_t
offset_split(const char *text, char *name, int size)
{
    const char *sign = strrchr(text, '+') != NULL ? strrchr(text, '+') : strrchr(text, '-');
    const size_t digits = sign != NULL ? strspn(sign + 1, DIGITS) : 0;
    const char *rest = digits > 0 ? sign + 1 + digits : "";
    const size_t more = *rest == ':' ? strspn(rest + 1, DIGITS) : 0;
    const bool is_offset =
        digits > 0 && digits <= 2 &&
        (*rest == 0 ? digits == 2 : more > 0 && more <= 2 && rest[1 + more] == 0);
    const int64_t hours = is_offset ? strtol(sign + 1, NULL, 10) : 0;
    const int64_t minutes = is_offset && more > 0 ? strtol(rest + 1, NULL, 10) : 0;

    if (!is_offset || hours > 23 || minutes > 59) {
        sqlite3_snprintf(size, name, "%s", text);
        return 0;
    }
    sqlite3_snprintf(size, name, "%.*s", (int)(sign - text), text);
    return (*sign == '+' ? 1 : -1) * (hours * HOUR + minutes * MINUTE);
}

/* SQLite keeps the zone while argument `place` stays the same.  NULL: an error has been set. */
static const struct sql_zone *
zone_get(sqlite3_context *context, int place, const char *name)
{
    struct sql_zone *zone = sqlite3_get_auxdata(context, place);

    if (zone != NULL)
        return zone;
    if (sql_zone_load(name, &zone) == KILN_NOTFOUND) {
        sql_django_fail(context, "there is no time zone '%.80s' in the node's tzdata", name);
        return NULL;
    }
    if (zone != NULL)
        sqlite3_set_auxdata(context, place, zone, sqlite3_free);
    if ((zone = sqlite3_get_auxdata(context, place)) == NULL)
        sqlite3_result_error_nomem(context);
    return zone;
}

/* The arguments from `first` on are a value, the wanted zone, and the database's zone.  Both zones
 * may be NULL or absent.  Returns false after an error. */
static bool
local_read(sqlite3_context *context, int argc, sqlite3_value **argv, int first,
           struct moment *moment_out)
{
    const char *wanted = argc > first + 1 ? text_of(argv[first + 1]) : "";
    const char *stored = argc > first + 2 ? text_of(argv[first + 2]) : "";
    const struct sql_zone *from, *to;
    char name[128];

    *moment_out = stamp_parse(argv[first]);
    if (moment_out->kind == NOTHING)
        return !lacks_seconds(context, argv[first]);
    if (*wanted == 0 && *stored == 0)
        return true;
    if (moment_out->kind != TIMESTAMP || *stored == 0) {
        sql_django_fail(context, "a conversion needs a date with a time, and two time zones");
        return false;
    }
    if (*wanted == 0 || strcmp(wanted, stored) == 0)
        return true;
    moment_out->us += offset_split(wanted, name, sizeof(name));
    if (name[0] != 0 && strcmp(name, stored) != 0) {
        const int64_t local = sql_floor_divide(moment_out->us, SECOND);

        if ((from = zone_get(context, first + 2, stored)) == NULL ||
            (to = zone_get(context, first + 1, name)) == NULL)
            return false;
        const int64_t utc = sql_zone_utc(from, local);

        moment_out->us += (utc + sql_zone_offset(to, utc) - local) * SECOND;
    }
    if (!is_in_range(*moment_out))
        sql_django_fail(context, "the converted time is outside of the years 1 to 9999");
    return is_in_range(*moment_out);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* As Python's str() writes it. */
static void
moment_return(sqlite3_context *context, struct moment moment)
{
    const int64_t days = days_of(moment), us = time_of(moment);
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (moment.kind == DATE || moment.kind == TIMESTAMP) {
        const struct sql_date date = sql_date_of(days);

        sqlite3_str_appendf(text, "%04d-%02d-%02d%s", date.year, date.month, date.day,
                            moment.kind == DATE ? "" : " ");
    } else if (moment.kind == DURATION && days != 0) {
        sqlite3_str_appendf(text, "%lld day%s, ", (long long)days, llabs(days) != 1 ? "s" : "");
    }
    if (moment.kind != DATE)
        sqlite3_str_appendf(text, "%0*d:%02d:%02d", moment.kind == DURATION ? 1 : 2,
                            (int)(us / HOUR), (int)(us / MINUTE % 60), (int)(us / SECOND % 60));
    if (moment.kind != DATE && us % SECOND != 0)
        sqlite3_str_appendf(text, ".%06d", (int)(us % SECOND));
    char *result = sqlite3_str_finish(text);

    if (result != NULL)
        sqlite3_result_text(context, result, -1, sqlite3_free);
    else
        sqlite3_result_error_nomem(context);
}

static void
part_refuse(sqlite3_context *context, const char *part)
{
    sql_django_fail(context, "the value has no part '%.40s' that this function can use", part);
}

/* ---- parts ----------------------------------------------------------------------------------- */

/* The length of a part of the time; 0 for any other part. */
static int64_t
unit_of(const char *part)
{
    return strcmp(part, "hour") == 0     ? HOUR
           : strcmp(part, "minute") == 0 ? MINUTE
           : strcmp(part, "second") == 0 ? SECOND
                                         : 0;
}

/* -1: a date has no such part.  The Thursday of an ISO week decides its year. */
static int64_t
date_part(const char *part, int64_t days)
{
    const int weekday = weekday_of(days);
    const struct sql_date date = sql_date_of(days), thursday = sql_date_of(days - weekday + 3);
    const struct {
        const char *name;
        int64_t value;
    } parts[] = {
        {"year", date.year},
        {"quarter", (date.month + 2) / 3},
        {"month", date.month},
        {"day", date.day},
        {"week_day", (weekday + 1) % 7 + 1},
        {"iso_week_day", weekday + 1},
        {"iso_year", thursday.year},
        {"week",
         (days - weekday + 3 - sql_days_of((struct sql_date){thursday.year, 1, 1})) / 7 + 1},
    };

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        if (strcmp(part, parts[i].name) == 0)
            return parts[i].value;
    return -1;
}

static void
part_return(sqlite3_context *context, const char *part, struct moment moment)
{
    const int64_t unit = unit_of(part);
    int64_t value = -1;

    if (moment.kind == NOTHING)
        return;
    if (moment.kind != DATE && unit != 0)
        value = time_of(moment) / unit % 60;
    else if (moment.kind != DATE && strcmp(part, "microsecond") == 0)
        value = time_of(moment) % SECOND;
    else if (moment.kind != TIME)
        value = date_part(part, days_of(moment));
    if (value >= 0)
        sqlite3_result_int64(context, value);
    else
        part_refuse(context, part);
}

void
sql_django_extract(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    struct moment moment;

    if (local_read(context, argc, argv, 1, &moment))
        part_return(context, text_of(argv[0]), moment);
}

void
sql_django_time_extract(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    part_return(context, text_of(argv[0]), time_parse(argv[1]));
}

/* ---- truncations and casts ------------------------------------------------------------------- */

/* Returns false if the part is none of a date. */
static bool
date_truncate(const char *part, struct moment *moment)
{
    int64_t days = days_of(*moment);
    const struct sql_date date = sql_date_of(days);

    if (strcmp(part, "year") == 0)
        days = sql_days_of((struct sql_date){date.year, 1, 1});
    else if (strcmp(part, "quarter") == 0)
        days = sql_days_of((struct sql_date){date.year, date.month - (date.month - 1) % 3, 1});
    else if (strcmp(part, "month") == 0)
        days -= date.day - 1;
    else if (strcmp(part, "week") == 0)
        days -= weekday_of(days);
    else if (strcmp(part, "day") != 0)
        return false;
    moment->us = days * DAY;
    return true;
}

static void
truncation_return(sqlite3_context *context, int argc, sqlite3_value **argv, enum kind kind)
{
    const char *part = text_of(argv[0]);
    const int64_t unit = unit_of(part);
    struct moment moment;

    if (!local_read(context, argc, argv, 1, &moment))
        return;
    if (moment.kind == NOTHING && kind == TIME)
        moment = time_parse(argv[1]);
    if (moment.kind == NOTHING)
        return;
    if (kind != DATE && moment.kind != DATE && unit != 0) {
        moment.us -= time_of(moment) % unit;
    } else if (kind == TIME || !date_truncate(part, &moment)) {
        part_refuse(context, part);
        return;
    }
    moment_return(context, (struct moment){kind, moment.us});
}

void
sql_django_date_trunc(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    truncation_return(context, argc, argv, DATE);
}

void
sql_django_datetime_trunc(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    truncation_return(context, argc, argv, TIMESTAMP);
}

void
sql_django_time_trunc(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    truncation_return(context, argc, argv, TIME);
}

static void
cast_return(sqlite3_context *context, int argc, sqlite3_value **argv, enum kind kind)
{
    struct moment moment;

    if (!local_read(context, argc, argv, 0, &moment) || moment.kind == NOTHING)
        return;
    if (moment.kind == TIMESTAMP)
        moment_return(context, (struct moment){kind, moment.us});
    else
        sql_django_fail(context, "the cast needs a date with a time");
}

void
sql_django_cast_date(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    cast_return(context, argc, argv, DATE);
}

void
sql_django_cast_time(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    cast_return(context, argc, argv, TIME);
}

/* ---- durations ------------------------------------------------------------------------------- */

static void
difference_return(sqlite3_context *context, sqlite3_value **argv,
                  struct moment (*parse)(sqlite3_value *value))
{
    const struct moment left = parse(argv[0]), right = parse(argv[1]);

    if (sql_django_has_null(2, argv))
        return;
    if (left.kind != NOTHING && left.kind == right.kind)
        sqlite3_result_int64(context, left.us - right.us);
    else
        sql_django_fail(context, "a difference needs two dates, two times or two timestamps");
}

void
sql_django_time_diff(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    difference_return(context, argv, time_parse);
}

void
sql_django_timestamp_diff(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    difference_return(context, argv, stamp_parse);
}

static struct moment
operand_parse(sqlite3_value *value)
{
    return sqlite3_value_type(value) == SQLITE_INTEGER
               ? (struct moment){DURATION, sqlite3_value_int64(value)}
               : stamp_parse(value);
}

/* As in Python, a date moves by the whole days of a duration.  Returns false if there is no result. */
static bool
sum_return(sqlite3_context *context, bool adds, sqlite3_value **operands)
{
    const bool swaps = adds && sqlite3_value_type(operands[0]) == SQLITE_INTEGER;
    const struct moment left = operand_parse(operands[swaps]);
    struct moment right = operand_parse(operands[!swaps]), sum = {left.kind, 0};

    if (left.kind == NOTHING || right.kind == NOTHING) {
        (void)lacks_seconds(context, operands[left.kind == NOTHING ? swaps : !swaps]);
        return true;
    }
    if (right.kind != DURATION && (adds || left.kind != right.kind))
        return false;
    if (right.kind != DURATION)
        sum.kind = DURATION;
    else if (left.kind == DATE && ckd_mul(&right.us, days_of(right), DAY))
        return false;
    if ((adds ? ckd_add(&sum.us, left.us, right.us) : ckd_sub(&sum.us, left.us, right.us)) ||
        (sum.kind != DURATION ? !is_in_range(sum) : sum.us < INT64_MIN + DAY))
        return false;
    moment_return(context, sum);
    return true;
}

static bool
product_return(sqlite3_context *context, bool multiplies, sqlite3_value **operands)
{
    const int types[] = {sqlite3_value_type(operands[0]), sqlite3_value_type(operands[1])};
    const bool are_integers = types[0] == SQLITE_INTEGER && types[1] == SQLITE_INTEGER;
    const double left = sqlite3_value_double(operands[0]),
                 right = sqlite3_value_double(operands[1]);
    const int64_t whole[] = {sqlite3_value_int64(operands[0]), sqlite3_value_int64(operands[1])};
    int64_t product;

    for (int i = 0; i < 2; i++)
        if (types[i] != SQLITE_INTEGER && types[i] != SQLITE_FLOAT)
            return false;
    if (multiplies && are_integers) {
        if (ckd_mul(&product, whole[0], whole[1]))
            return false;
        sqlite3_result_int64(context, product);
    } else if (multiplies) {
        sqlite3_result_double(context, left * right);
    } else if (right == 0) {
        return false;
    } else if (are_integers && (fabs(left) >= 0x1p53 || fabs(right) >= 0x1p53)) {
        sqlite3_result_double(context, (double)((long double)whole[0] / (long double)whole[1]));
    } else {
        sqlite3_result_double(context, left / right);
    }
    return true;
}

void
sql_django_duration(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const char *text = text_of(argv[0]);
    const char sign = text[strspn(text, " ")];

    if (sql_django_has_null(argc, argv))
        return;
    if (sign == '+' || sign == '-' ? !sum_return(context, sign == '+', argv + 1)
                                   : !product_return(context, sign == '*', argv + 1))
        sql_django_fail(context, "a duration has an invalid operand or result");
}
