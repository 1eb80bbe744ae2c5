/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_time.h -- the calendar, and the text that an instant has in SQL.
 *
 * An instant counts microseconds from 1970 in UTC.  The functions are inline because the Python
 * binding, which is not linked with this library, prints instants too.
 */
#ifndef KILN_SQL_TIME_H
#define KILN_SQL_TIME_H

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SQL_TIME_BYTES = 48, SQL_DAY_SECONDS = 86400, SQL_CYCLE_DAYS = 146097 /* of 400 years */ };

/* The instants with a year of four digits.  Their texts are in the same order as they are. */
#define SQL_TIME_FIRST INT64_C(-62167219200000000)
#define SQL_TIME_END INT64_C(253402300800000000)

struct sql_date {
    int year, month, day;
};

static inline int64_t
sql_floor_divide(int64_t number, int64_t unit)
{
    return number / unit - (number % unit < 0);
}

/* `days` counts from 1970.  Here a year begins in March, so its leap day is its last, and five
 * months have 153 days. */
static inline struct sql_date
sql_date_of(int64_t days)
{
    const int64_t shifted = days + 719468, cycle = sql_floor_divide(shifted, SQL_CYCLE_DAYS);
    const uint32_t quarters = 4 * (uint32_t)(shifted - cycle * SQL_CYCLE_DAYS) + 3;
    const uint32_t in_century = quarters % SQL_CYCLE_DAYS | 3, in_year = in_century % 1461 / 4;
    const uint32_t year = quarters / SQL_CYCLE_DAYS * 100 + in_century / 1461;
    const uint32_t month = (5 * in_year + 2) / 153;

    return (struct sql_date){(int)(400 * cycle + year + (month >= 10)),
                             (int)(month < 10 ? month + 3 : month - 9),
                             (int)(in_year - (153 * month + 2) / 5) + 1};
}

/* Write eight bytes of `form`, and add the two digits of each number in `pairs`.  A number is below
 * 100, in the byte of its first digit.  The reader of a text would stall after narrower stores. */
static inline void
sql_digits_write(const char *form, uint64_t pairs, uint64_t first_bytes, char *at)
{
    const uint64_t tens = pairs * 103 >> 10 & first_bytes * 0xf;
    uint64_t word;

    memcpy(&word, form, sizeof(word));
    word = htole64(le64toh(word) + tens + ((pairs - 10 * tens) << 8));
    memcpy(at, &word, sizeof(word));
}

/* Write the form of SQLite's datetime(), with microseconds if there are any, and return its size.
 * An instant without a year of four digits is its count of microseconds, as in kiln_json(3). */
static inline size_t
sql_time_format(int64_t time, char text_out[SQL_TIME_BYTES])
{
    if (time < SQL_TIME_FIRST || time >= SQL_TIME_END)
        return (size_t)snprintf(text_out, SQL_TIME_BYTES, "%" PRId64, time);
    const uint64_t elapsed = (uint64_t)(time - SQL_TIME_FIRST), fraction = elapsed % 1000000;
    const uint64_t days = elapsed / 86400000000, in_day = elapsed / 1000000 - days * 86400;
    const struct sql_date date = sql_date_of((int64_t)days + SQL_TIME_FIRST / 86400000000);
    const uint64_t year = (uint32_t)date.year, month = (uint32_t)date.month;

    sql_digits_write("0000-00-", year / 100 | year % 100 << 16 | month << 40, 0x10000010001,
                     text_out);
    sql_digits_write("00 00:00", (uint32_t)date.day | in_day / 3600 << 24 | in_day / 60 % 60 << 48,
                     0x1000001000001, text_out + 8);
    sql_digits_write(":00.0000",
                     in_day % 60 << 8 | fraction / 10000 << 32 | fraction / 100 % 100 << 48,
                     0x1000100000100, text_out + 16);
    if (fraction == 0)
        return 19;
    sql_digits_write("00000000", fraction % 100, 1, text_out + 24);
    return 26;
}

#endif
