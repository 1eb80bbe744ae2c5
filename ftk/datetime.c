/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/datetime.c -- see datetime.h. */
#include "ftk/datetime.h"

#include <string.h>
#include <strings.h>

#include "ftk/bytes.h"

enum { DAY_SECONDS = 86400, MICROSECONDS = 1000000, CYCLE_YEARS = 400, CYCLE_DAYS = 146097 };

/* ---- calendar -------------------------------------------------------------------------------- */

static int64_t
floor_divide(int64_t number, int64_t divisor)
{
    return number / divisor - (number % divisor < 0);
}

/* Days from 1970-01-01 to the first day of a month, 0 to 12, where 12 is the next January. */
static inline int64_t
month_start(int64_t year, int month)
{
    static const int before[] = {0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365};
    enum { LEAP_DAYS_BEFORE_1970 = 477 };
    int64_t last = month > 1 ? year : year - 1; /* the last year whose February is over */

    if ((uint64_t)last <= UINT16_MAX) { /* unsigned division is much cheaper */
        const uint32_t leap_days = (uint32_t)last / 4 - (uint32_t)last / 100 + (uint32_t)last / 400;

        return 365 * (year - 1970) + before[month] + leap_days - LEAP_DAYS_BEFORE_1970;
    }
    return 365 * (year - 1970) + before[month] + floor_divide(last, 4) - floor_divide(last, 100) +
           floor_divide(last, 400) - LEAP_DAYS_BEFORE_1970;
}

int64_t
ftk_utc_seconds(const struct tm *civil)
{
    int64_t days = month_start((int64_t)civil->tm_year + 1900, civil->tm_mon) + civil->tm_mday - 1;

    return ((days * 24 + civil->tm_hour) * 60 + civil->tm_min) * 60 + civil->tm_sec;
}

/* Here a year begins in March, so its leap day is its last, and five months have 153 days. */
void
ftk_utc_civil(int64_t seconds, struct tm *civil_out)
{
    enum { DAYS_TO_1970 = 719468 }; /* from 0000-03-01 */
    const int64_t days = floor_divide(seconds, DAY_SECONDS);
    const int64_t cycle = floor_divide(days + DAYS_TO_1970, CYCLE_DAYS);
    const uint32_t in_cycle = (uint32_t)(days + DAYS_TO_1970 - cycle * CYCLE_DAYS);
    const uint32_t year = (in_cycle - in_cycle / 1460 + in_cycle / 36524 - in_cycle / 146096) / 365;
    const uint32_t in_year = in_cycle - (365 * year + year / 4 - year / 100);
    const uint32_t month = (5 * in_year + 2) / 153;
    const int rest = (int)(seconds - days * DAY_SECONDS);

    *civil_out = (struct tm){.tm_year = (int)(cycle * CYCLE_YEARS + year + (month >= 10) - 1900),
                             .tm_mon = (int)(month + 2) % 12,
                             .tm_mday = (int)(in_year - (153 * month + 2) / 5) + 1,
                             .tm_hour = rest / 3600,
                             .tm_min = rest / 60 % 60,
                             .tm_sec = rest % 60};
}

bool
ftk_date_exists(const struct tm *civil)
{
    int64_t year = (int64_t)civil->tm_year + 1900;

    return civil->tm_mon >= 0 && civil->tm_mon < 12 && civil->tm_mday >= 1 &&
           (civil->tm_mday <= 28 || civil->tm_mday <= month_start(year, civil->tm_mon + 1) -
                                                          month_start(year, civil->tm_mon));
}

/* ---- parse ----------------------------------------------------------------------------------- */

struct scan {
    const char *at, *end;
    int *nanoseconds; /* gets the three digits after the microseconds; NULL: they must be zeros */
};

static size_t
digits_ahead(const struct scan *scan)
{
    const char *at = scan->at;

    while (at < scan->end && *at >= '0' && *at <= '9')
        at++;
    return (size_t)(at - scan->at);
}

static inline bool
number_take(struct scan *scan, int digits_min, int digits_max, int *number_out)
{
    const char *at = scan->at;
    int digits = 0, number = 0;

    for (; digits < digits_max && at < scan->end && *at >= '0' && *at <= '9'; digits++)
        number = number * 10 + (*at++ - '0');
    scan->at = at;
    *number_out = number;
    return digits >= digits_min;
}

/* Take one character if it is in `set`. */
static inline bool
mark_take(struct scan *scan, const char *set)
{
    for (; scan->at < scan->end && *set != 0; set++) {
        if (*scan->at == *set) {
            scan->at++;
            return true;
        }
    }
    return false;
}

/* Take a word of the list, in full or as its first three or more letters.  Returns its position
 * from 1, or 0. */
static int
word_take(struct scan *scan, const char *const *words)
{
    size_t size = 0;

    while (scan->at + size < scan->end && (scan->at[size] | 0x20) >= 'a' &&
           (scan->at[size] | 0x20) <= 'z')
        size++;
    for (int i = 0; size > 0 && words[i] != NULL; i++) {
        if ((*scan->at | 0x20) == words[i][0] && strncasecmp(scan->at, words[i], size) == 0 &&
            (size >= 3 || words[i][size] == 0)) {
            scan->at += size;
            return i + 1;
        }
    }
    return 0;
}

static bool
gap_take(struct scan *scan)
{
    const char *start = scan->at;

    mark_take(scan, ",.-/");
    while (mark_take(scan, " "))
        continue;
    return scan->at > start;
}

/* A date with the name of its month, before or after the day. */
static bool
named_date_take(struct scan *scan, int *year, int *month, int *day)
{
    static const char *const months[] = {"january",  "february", "march",  "april",     "may",
                                         "june",     "july",     "august", "september", "october",
                                         "november", "december", NULL};
    static const char *const weekdays[] = {"monday", "tuesday",  "wednesday", "thursday",
                                           "friday", "saturday", "sunday",    NULL};
    static const char *const ordinals[] = {"st", "nd", "rd", "th", NULL};

    if (word_take(scan, weekdays) != 0 && !gap_take(scan))
        return false;
    *month = word_take(scan, months);
    if ((*month != 0 && !gap_take(scan)) || !number_take(scan, 1, 2, day))
        return false;
    word_take(scan, ordinals);
    if (*month == 0 && (!gap_take(scan) || (*month = word_take(scan, months)) == 0))
        return false;
    return gap_take(scan) && number_take(scan, 4, 4, year);
}

/* The rest of a numeric date: a mark, a number, and the same mark again. */
static bool
middle_take(struct scan *scan, int *number_out)
{
    const char *first = scan->at;

    return mark_take(scan, "-/.") && number_take(scan, 1, 2, number_out) &&
           mark_take(scan, "-/.") && scan->at[-1] == *first;
}

static bool
date_take(struct scan *scan, enum ftk_date_order order, struct tm *civil)
{
    const struct scan start = *scan;
    size_t digits = digits_ahead(scan);
    int year = 0, month = 0, day = 0;
    bool day_first = order == FTK_DATE_DAY_FIRST, good;

    if (digits == 8) {
        good = number_take(scan, 4, 4, &year) && number_take(scan, 2, 2, &month) &&
               number_take(scan, 2, 2, &day) && year >= 1000 && year < 3000;
    } else if (digits == 4) {
        good = number_take(scan, 4, 4, &year) && middle_take(scan, &month) &&
               number_take(scan, 1, 2, &day);
    } else if (number_take(scan, 1, 2, day_first ? &day : &month) &&
               middle_take(scan, day_first ? &month : &day)) {
        good = order != FTK_DATE_UNAMBIGUOUS && number_take(scan, 4, 4, &year);
    } else {
        *scan = start;
        good = named_date_take(scan, &year, &month, &day);
    }
    *civil = (struct tm){.tm_year = year - 1900, .tm_mon = month - 1, .tm_mday = day};
    return good && ftk_date_exists(civil);
}

static bool
fraction_take(struct scan *scan, int64_t *microseconds_out)
{
    size_t digits = digits_ahead(scan);
    int unit = MICROSECONDS;

    for (size_t i = 0; i < digits; i++, scan->at++) {
        unit /= 10;
        if (i == 6 && scan->nanoseconds != NULL)
            *scan->nanoseconds = 0;
        if (i >= 6 && i < 9 && scan->nanoseconds != NULL)
            *scan->nanoseconds += (*scan->at - '0') * (i == 6 ? 100 : i == 7 ? 10 : 1);
        else if (unit == 0 && *scan->at != '0')
            return false;
        *microseconds_out += (int64_t)(*scan->at - '0') * unit;
    }
    return digits > 0;
}

static bool
time_take(struct scan *scan, struct tm *civil, int64_t *microseconds_out)
{
    static const char *const halves[] = {"am", "pm", NULL};
    bool compact = scan->at[-1] == 'T' && digits_ahead(scan) >= 4;
    int half;

    if (!number_take(scan, 1, 2, &civil->tm_hour) || (!compact && !mark_take(scan, ":")) ||
        !number_take(scan, 2, 2, &civil->tm_min))
        return false;
    if ((compact ? digits_ahead(scan) > 0 : mark_take(scan, ":")) &&
        (!number_take(scan, 2, 2, &civil->tm_sec) ||
         (mark_take(scan, ".,") && !fraction_take(scan, microseconds_out))))
        return false;
    mark_take(scan, " ");
    half = word_take(scan, halves);
    if (half != 0) {
        if (civil->tm_hour < 1 || civil->tm_hour > 12)
            return false;
        civil->tm_hour = civil->tm_hour % 12 + 12 * (half - 1);
        mark_take(scan, " ");
    }
    return civil->tm_hour < 24 && civil->tm_min < 60 && civil->tm_sec < 60;
}

static bool
offset_take(struct scan *scan, int *offset_minutes_out)
{
    int hours, minutes = 0, sign;

    if (!mark_take(scan, "+-"))
        return true;
    sign = scan->at[-1] == '-' ? -1 : 1;
    if (!number_take(scan, 2, 2, &hours) ||
        ((mark_take(scan, ":") || scan->at < scan->end) && !number_take(scan, 2, 2, &minutes)))
        return false;
    *offset_minutes_out = sign * (hours * 60 + minutes);
    return hours < 24 && minutes < 60;
}

static bool
zone_take(struct scan *scan, int *offset_minutes_out)
{
    static const char *const utc[] = {"z", "utc", "gmt", NULL};

    word_take(scan, utc);
    return offset_take(scan, offset_minutes_out);
}

static __attribute__((noinline)) bool
datetime_take(struct scan *scan, enum ftk_date_order order, int64_t *microseconds_out,
              bool *zoned_out)
{
    int64_t fraction = 0;
    int offset_minutes = 0;
    struct tm civil;

    *zoned_out = false;
    if (!date_take(scan, order, &civil))
        return false;
    if (scan->at < scan->end) {
        mark_take(scan, ",");
        if (!mark_take(scan, "Tt ") || !time_take(scan, &civil, &fraction))
            return false;
        *zoned_out = scan->at < scan->end;
        if (!zone_take(scan, &offset_minutes) || scan->at != scan->end)
            return false;
    }
    *microseconds_out =
        (ftk_utc_seconds(&civil) - (int64_t)offset_minutes * 60) * MICROSECONDS + fraction;
    return true;
}

/* The three numbers of eight bytes such as "13:05:00".  Returns whether they have this form. */
static inline bool
triple_read(const char *text, char mark, int *first, int *second, int *third)
{
    const uint64_t ones = UINT64_C(0x0101010101010101), marks = UINT64_C(0x0000010000010000);
    const uint64_t word =
        ftk_get_le64((const uint8_t *)text) ^ ((ones - marks) * '0' + marks * (uint8_t)mark);
    const uint64_t pairs = word * 10 + (word >> 8);

    *first = (int)(pairs & 0xff);
    *second = (int)(pairs >> 24 & 0xff);
    *third = (int)(pairs >> 48 & 0xff);
    return (((word + (ones - marks) * (0x80 - 10) + marks * 0x7f) | word) & ones * 0x80) == 0;
}

/* A shortcut for the forms that programs write, from 2024-02-29 to 2024-02-29T13:05:00.25+01:00.
 * If it returns false, the text may have another form. */
static inline bool
iso_read(const char *text, size_t size, int64_t *microseconds_out)
{
    enum { DAY_BYTES = 10, SECOND_BYTES = 19 };
    struct tm civil;
    int64_t fraction = 0;
    int offset_minutes = 0;

    if (size < DAY_BYTES || (uint8_t)(text[0] - '0') > 9 || (uint8_t)(text[1] - '0') > 9 ||
        !triple_read(text + 2, '-', &civil.tm_year, &civil.tm_mon, &civil.tm_mday))
        return false;
    civil.tm_year += (text[0] - '0') * 1000 + (text[1] - '0') * 100 - 1900;
    civil.tm_mon--;
    civil.tm_hour = civil.tm_min = civil.tm_sec = 0;
    if (size > DAY_BYTES &&
        (size < SECOND_BYTES || (text[DAY_BYTES] != ' ' && text[DAY_BYTES] != 'T') ||
         !triple_read(text + DAY_BYTES + 1, ':', &civil.tm_hour, &civil.tm_min, &civil.tm_sec) ||
         civil.tm_hour >= 24 || civil.tm_min >= 60 || civil.tm_sec >= 60))
        return false;
    if (size > SECOND_BYTES) {
        struct scan scan = {text + SECOND_BYTES, text + size, NULL};

        if ((mark_take(&scan, ".") && !fraction_take(&scan, &fraction)) ||
            (scan.at < scan.end && !mark_take(&scan, "Z") &&
             !offset_take(&scan, &offset_minutes)) ||
            scan.at != scan.end)
            return false;
    }
    if (!ftk_date_exists(&civil))
        return false;
    *microseconds_out =
        (ftk_utc_seconds(&civil) - (int64_t)offset_minutes * 60) * MICROSECONDS + fraction;
    return true;
}

__attribute__((flatten)) bool
ftk_datetime_parse(const char *text, size_t size, enum ftk_date_order order,
                   int64_t *microseconds_out)
{
    struct scan scan = {text, text + size, NULL};
    bool zoned;

    return iso_read(text, size, microseconds_out) ||
           datetime_take(&scan, order, microseconds_out, &zoned);
}

bool
ftk_instant_parse(const char *text, size_t size, uint64_t *ns_out)
{
    int nanoseconds = 999;
    struct scan scan = {text, text + size, &nanoseconds};
    int64_t microseconds;
    bool zoned;

    if (!datetime_take(&scan, FTK_DATE_UNAMBIGUOUS, &microseconds, &zoned) || !zoned ||
        microseconds < 0 || microseconds >= INT64_MAX / 1000)
        return false;
    *ns_out = (uint64_t)microseconds * 1000 + (uint64_t)nanoseconds;
    return true;
}
