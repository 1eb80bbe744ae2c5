/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/django/sql_django_zone.c -- the calendar, and the zones of the system's tzdata.
 *
 * libc converts only in the zone of the whole process, so this reads the files (TZif, RFC 8536).
 * They are those that Python's zoneinfo reads.  A file lists changes of the offset, and ends with
 * a rule for all later years, such as "CET-1CEST,M3.5.0,M10.5.0/3".
 */
#include <stdio.h>
#include <stdlib.h>

#include "sql/django/sql_django.h"

enum { HEADER_BYTES = 44, TYPE_BYTES = 6, FILE_BYTES_MAX = 16 << 10, NAME_BYTES_MAX = 64 };
enum { HOUR = 3600, OFFSET_MAX = 25 * HOUR };

/* ---- the calendar ---------------------------------------------------------------------------- */

/* The years here begin in March, so that a leap day is their last. */
int64_t
sql_days_of(struct sql_date date)
{
    const int64_t year = date.year - (date.month <= 2), month = (date.month + 9) % 12;

    return 365 * year + sql_floor_divide(year, 4) - sql_floor_divide(year, 100) +
           sql_floor_divide(year, 400) + (153 * month + 2) / 5 + date.day - 719469;
}

/* ---- the rule -------------------------------------------------------------------------------- */

struct change {
    char kind; /* M: a weekday of a month.  J: a day from 1, without leap days.  0: from 0 */
    int month, week, day;
    int32_t seconds; /* of local time */
};

struct sql_zone {
    size_t change_count;
    const uint8_t *times, *choices, *types; /* in `bytes` */
    bool has_rule, has_summer;
    int32_t standard, summer;
    struct change start, end;
    uint8_t bytes[];
};

/* These advance *at, and return false if the text is malformed. */
static bool
name_skip(const char **at)
{
    size_t size = **at == '<' ? strcspn(*at, ">") : strcspn(*at, "0123456789+-,\n");

    size += **at == '<' && (*at)[size] == '>';
    *at += size;
    return size > 0;
}

static bool
number_take(const char **at, char before, int max, int *number_out)
{
    if (before != 0 && **at != before)
        return false;
    const char *digits = *at + (before != 0);
    size_t size = strspn(digits, "0123456789");

    *at = digits + size;
    *number_out = size > 0 && size <= 3 ? (int)strtol(digits, NULL, 10) : max + 1;
    return *number_out <= max;
}

static bool
seconds_take(const char **at, int32_t *seconds_out)
{
    const int sign = **at == '-' ? -1 : 1;
    int hours = 0, minutes = 0, seconds = 0;

    *at += **at == '-' || **at == '+';
    bool is_valid = number_take(at, 0, 167, &hours) &&
                    (**at != ':' || number_take(at, ':', 59, &minutes)) &&
                    (**at != ':' || number_take(at, ':', 59, &seconds));

    *seconds_out = sign * (hours * HOUR + minutes * 60 + seconds);
    return is_valid;
}

static bool
change_take(const char **at, struct change *change)
{
    if (**at != ',')
        return false;
    (*at)++;
    *change =
        (struct change){.kind = (char)(**at == 'M' || **at == 'J' ? **at : 0), .seconds = 2 * HOUR};
    bool is_valid = change->kind == 'M'
                        ? number_take(at, 'M', 12, &change->month) && change->month > 0 &&
                              number_take(at, '.', 5, &change->week) &&
                              number_take(at, '.', 6, &change->day)
                        : number_take(at, change->kind, 365, &change->day);

    if (!is_valid || **at != '/')
        return is_valid;
    (*at)++;
    return seconds_take(at, &change->seconds);
}

/* A rule counts its offsets to the west. */
static bool
rule_read(const char *at, struct sql_zone *zone)
{
    if (!(zone->has_rule = *at != '\n'))
        return true;
    if (!name_skip(&at) || !seconds_take(&at, &zone->standard))
        return false;
    zone->standard = -zone->standard;
    if (!(zone->has_summer = *at != '\n'))
        return true;
    zone->summer = -(zone->standard + HOUR);
    if (!name_skip(&at) || (*at != ',' && !seconds_take(&at, &zone->summer)))
        return false;
    zone->summer = -zone->summer;
    return change_take(&at, &zone->start) && change_take(&at, &zone->end) && *at == '\n';
}

static int64_t
change_local(const struct change *change, int year)
{
    int64_t days;

    if (change->kind == 'M') {
        const int64_t first = sql_days_of((struct sql_date){year, change->month, 1});
        const int64_t sunday = sql_floor_divide(first - 3, 7) * 7 + 3; /* at or before it */

        days = sunday + change->day;
        days += 7 * (int64_t)(change->week - (days >= first));
        if (days >= sql_days_of((struct sql_date){year, change->month + 1, 1}))
            days -= 7;
    } else if (change->kind == 'J' && change->day >= 60) {
        days = sql_days_of((struct sql_date){year, 3, change->day - 59});
    } else {
        days = sql_days_of((struct sql_date){year, 1, change->day + (change->kind == 0)});
    }
    return days * SQL_DAY_SECONDS + change->seconds;
}

static int32_t
rule_offset(const struct sql_zone *zone, int64_t utc)
{
    if (!zone->has_summer)
        return zone->standard;
    const int year = sql_date_of(sql_floor_divide(utc, SQL_DAY_SECONDS)).year;
    const int64_t start = change_local(&zone->start, year) - zone->standard;
    const int64_t end = change_local(&zone->end, year) - zone->summer;
    const bool is_summer = start < end ? utc >= start && utc < end : utc >= start || utc < end;

    return is_summer ? zone->summer : zone->standard;
}

/* ---- the file -------------------------------------------------------------------------------- */

static int64_t
signed_read(const uint8_t *bytes, size_t size)
{
    uint64_t number = bytes[0] >= 0x80 ? UINT64_MAX : 0;

    for (size_t i = 0; i < size; i++)
        number = number << 8 | bytes[i];
    return (int64_t)number;
}

/* Read a header and its block, whose times have `width` bytes.  Returns the offset after it, or 0. */
static size_t
block_read(struct sql_zone *zone, size_t at, size_t size, size_t width)
{
    enum { UNIVERSAL, STANDARD, LEAPS, CHANGES, TYPES, LETTERS, COUNTS };
    const uint8_t *header = zone->bytes + at;
    size_t counts[COUNTS];

    if (size - at < HEADER_BYTES || memcmp(header, "TZif", 4) != 0 || header[4] < '2')
        return 0;
    for (size_t i = 0; i < COUNTS; i++)
        if ((counts[i] = (size_t)signed_read(header + 20 + 4 * i, 4)) > size)
            return 0;
    at += HEADER_BYTES + counts[CHANGES] * (width + 1) + counts[TYPES] * TYPE_BYTES +
          counts[LETTERS] + counts[LEAPS] * (width + 4) + counts[STANDARD] + counts[UNIVERSAL];
    if (at >= size || counts[TYPES] == 0)
        return 0;
    zone->change_count = counts[CHANGES];
    zone->times = header + HEADER_BYTES;
    zone->choices = zone->times + counts[CHANGES] * width;
    zone->types = zone->choices + counts[CHANGES];
    for (size_t i = 0; i < counts[CHANGES]; i++)
        if (zone->choices[i] >= counts[TYPES])
            return 0;
    return at;
}

/* The name cannot leave the folder, because it has no dot. */
static FILE *
file_open(const char *name)
{
    static const char *const folders[] = {"/usr/share/zoneinfo", "/usr/lib/zoneinfo",
                                          "/usr/share/lib/zoneinfo", "/etc/zoneinfo"};
    const size_t size =
        strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_+-/");
    char path[32 + NAME_BYTES_MAX];
    FILE *file = NULL;

    if (name[size] != 0 || size > NAME_BYTES_MAX || name[0] == '/')
        return NULL;
    for (size_t i = 0; file == NULL && i < sizeof(folders) / sizeof(folders[0]); i++)
        file = fopen(sqlite3_snprintf(sizeof(path), path, "%s/%s", folders[i], name), "rbe");
    return file;
}

kiln_status
sql_zone_load(const char *name, struct sql_zone **zone_out)
{
    const bool is_utc = strcmp(name, "UTC") == 0; /* it needs no tzdata */
    struct sql_zone *zone = sqlite3_malloc64(sizeof(*zone) + (is_utc ? 0 : FILE_BYTES_MAX + 1));
    FILE *file;
    size_t size, at;

    if ((*zone_out = zone) == NULL)
        return KILN_NOMEM;
    *zone = (struct sql_zone){.has_rule = true};
    if (is_utc)
        return KILN_OK;
    if ((file = file_open(name)) != NULL) {
        size = fread(zone->bytes, 1, FILE_BYTES_MAX, file);
        zone->bytes[size] = 0;
        (void)fclose(file);
        if ((at = block_read(zone, 0, size, 4)) != 0 && (at = block_read(zone, at, size, 8)) != 0 &&
            zone->bytes[at] == '\n' && rule_read((const char *)zone->bytes + at + 1, zone))
            return KILN_OK;
    }
    sqlite3_free(zone);
    *zone_out = NULL;
    return KILN_NOTFOUND;
}

/* ---- conversions ----------------------------------------------------------------------------- */

int32_t
sql_zone_offset(const struct sql_zone *zone, int64_t utc)
{
    size_t passed = 0;

    for (size_t high = zone->change_count; passed < high;) {
        const size_t middle = passed + (high - passed) / 2;

        if (signed_read(zone->times + 8 * middle, 8) <= utc)
            passed = middle + 1;
        else
            high = middle;
    }
    if (passed == zone->change_count && zone->has_rule)
        return rule_offset(zone, utc);
    return (int32_t)signed_read(
        zone->types + (size_t)TYPE_BYTES * (passed > 0 ? zone->choices[passed - 1] : 0), 4);
}

int64_t
sql_zone_utc(const struct sql_zone *zone, int64_t local)
{
    const int32_t before = sql_zone_offset(zone, local - OFFSET_MAX);
    const int32_t after = sql_zone_offset(zone, local - before);

    return local - (sql_zone_offset(zone, local - after) == after ? after : before);
}
