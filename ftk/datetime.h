/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/datetime.h -- date-times as text, in the proleptic Gregorian calendar.
 *
 * A date-time counts microseconds since 1970-01-01 UTC without leap seconds.  The arithmetic is
 * done here because gmtime and timegm count leap seconds when TZ names a "right/" zone.
 */
#ifndef FTK_DATETIME_H
#define FTK_DATETIME_H

#include <stddef.h>
#include <stdint.h>
#include <time.h>

/* Like timegm and gmtime_r, whatever TZ says.  Only the date and the time of day are used. */
int64_t ftk_utc_seconds(const struct tm *civil);
void ftk_utc_civil(int64_t seconds, struct tm *civil_out);
/* Whether the month has this day. */
bool ftk_date_exists(const struct tm *civil);

/* How to read a date such as 01/02/2024. */
enum ftk_date_order {
    FTK_DATE_UNAMBIGUOUS, /* refuse it */
    FTK_DATE_DAY_FIRST,
    FTK_DATE_MONTH_FIRST,
};

/*
 * Parse a date, optionally followed by a time and then by a zone.  Without a zone it is UTC.
 *
 *   date   2024-02-29   2024/2/29   20240229   29 Feb 2024   Thu, February 29, 2024
 *          29.02.2024 and 2/29/2024, as `order` says
 *   time   13:05   13:05:00.25   1:05 PM   T130500
 *   zone   Z   UTC   GMT   +01   +0100   +01:00
 *
 * Returns false for other text, a two-digit year, a leap second, and a fraction finer than a
 * microsecond.
 */
bool ftk_datetime_parse(const char *text, size_t size, enum ftk_date_order order,
                        int64_t *microseconds_out);

/*
 * Parse a date with a time and a zone, which must be there, into nanoseconds since 1970-01-01 UTC.
 * The fraction may have nine digits.  With up to six, the result is the last nanosecond of that
 * microsecond.  Returns false also for a time before 1970 or past INT64_MAX.
 */
bool ftk_instant_parse(const char *text, size_t size, uint64_t *ns_out);

#endif
