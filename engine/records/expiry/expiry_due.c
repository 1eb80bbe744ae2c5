/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/expiry/expiry_due.c -- finds the records that are due.
 *
 * A value is due if it is a time at or before the *cutoff*, which is now minus the delay.  Each
 * form of a time has its own range of the index, and every entry in a range is checked.  The
 * ranges leave out the implausible times, so that a search does not read them each second.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/records/expiry/expiry_internal.h"
#include "ftk/datetime.h"

/* A smaller number than SECONDS_MIN is more likely a date such as 20991231, or 0 for "never". */
#define SECONDS_MIN INT64_C(100000000)    /* 1973-03-03 */
#define SECONDS_MAX INT64_C(253402300800) /* the end of the year 9999 */
/* A number in a smaller unit counts only from 2008 to 2099.  That leaves out the usual numbers for
 * "never", such as 10^12, 2^60 and 9999999999999. */
#define FINE_SECONDS_MIN INT64_C(1200000000)
#define FINE_SECONDS_MAX INT64_C(4100000000)
#define DAY_SECONDS INT64_C(86400)
#define JULIAN_1970 2440587.5
#define JULIAN_OF(seconds) (JULIAN_1970 + (double)(seconds) / DAY_SECONDS)
/* Programs write "no date" as one in the year 1, 1753, 1899 or 1900. */
#define DATE_MIN_TEXT "1901"
#define DATE_MIN_US (INT64_C(-2177452800) * EXPIRY_SECOND)
/* A date between these is a number that a program has converted by mistake: a 0 or a -1 in any
 * zone, or seconds or milliseconds that it took for a smaller unit. */
#define MISTAKE_LOW_US (-2 * DAY_SECONDS * EXPIRY_SECOND)
#define MISTAKE_HIGH_US (59 * DAY_SECONDS * EXPIRY_SECOND) /* 1970-03-01 */

/* Texts with different zones are not in the order of their times.  So a scan ends only after this
 * many that are not due. */
enum { EARLY_MAX = 1024 };

/* The units of a number since 1970, with their plausible times in seconds.  They do not overlap. */
static const struct unit {
    int64_t per_second, seconds_min, seconds_max;
} units[] = {{1, SECONDS_MIN, SECONDS_MAX},
             {1000, FINE_SECONDS_MIN, FINE_SECONDS_MAX},
             {1000000, FINE_SECONDS_MIN, FINE_SECONDS_MAX},
             {1000000000, FINE_SECONDS_MIN, FINE_SECONDS_MAX}};

enum { UNIT_COUNT = sizeof(units) / sizeof(*units), SECONDS_DIGITS = 10 };

struct scan {
    kiln_txn *txn;
    const struct dict_index *index;
    int64_t cutoff_us;
    struct expiry_list *list;
};

enum verdict { NO_VALUE, NO_TIME, EARLY, DUE }; /* of several values, the last in this list holds */

static int64_t
seconds_of(int64_t us)
{
    return us / EXPIRY_SECOND - (us % EXPIRY_SECOND < 0);
}

/* The digits of a fraction after the sixth are ignored, because the parser refuses them. */
static bool
text_time(kiln_slice text, int64_t *us_out)
{
    const char *at = text.data;
    char kept[64];
    size_t size = 0, digits = 0;

    if (text.size < 10 || text.size > sizeof(kept) || at[0] < '0' || at[0] > '9' || at[4] != '-' ||
        at[7] != '-')
        return false;
    for (size_t i = 0; i < text.size; i++) {
        const bool is_in_fraction =
            at[i] >= '0' && at[i] <= '9' && i > 0 && (digits > 0 || at[i - 1] == '.');

        digits = is_in_fraction ? digits + 1 : 0;
        if (digits <= 6)
            kept[size++] = at[i];
    }
    return ftk_datetime_parse(kept, size, FTK_DATE_UNAMBIGUOUS, us_out);
}

static enum verdict
number_verdict(double number, uint8_t field_type, int64_t cutoff_us)
{
    const double cutoff = (double)cutoff_us / EXPIRY_SECOND;
    const bool is_julian = number >= JULIAN_OF(SECONDS_MIN) && number <= JULIAN_OF(SECONDS_MAX);

    for (const struct unit *unit = units; unit < units + UNIT_COUNT; unit++) {
        const double seconds = number / (double)unit->per_second;

        if (seconds >= (double)unit->seconds_min && seconds <= (double)unit->seconds_max)
            return seconds <= cutoff ? DUE : EARLY;
    }
    if (is_julian && field_type != KILN_INT)
        return number <= JULIAN_OF(cutoff) ? DUE : EARLY;
    return NO_TIME;
}

static enum verdict
date_verdict(int64_t us, int64_t cutoff_us)
{
    const bool is_mistake = us > MISTAKE_LOW_US && us < MISTAKE_HIGH_US;

    if (us < DATE_MIN_US || is_mistake)
        return NO_TIME;
    return us <= cutoff_us ? DUE : EARLY;
}

/* A TEXT column of SQL stores a number as its digits.  Those count from 2008 to 2099, so the first
 * ten are the seconds.  The rest is a smaller unit, or a fraction. */
static enum verdict
digits_verdict(kiln_slice text, int64_t cutoff_us)
{
    const char *at = text.data;
    size_t whole = 0;
    int64_t seconds = 0;

    for (; whole < text.size && at[whole] >= '0' && at[whole] <= '9'; whole++)
        seconds = whole < SECONDS_DIGITS ? seconds * 10 + (at[whole] - '0') : seconds;
    if (seconds < FINE_SECONDS_MIN || seconds > FINE_SECONDS_MAX)
        return NO_TIME;
    if ((whole - SECONDS_DIGITS) % 3 != 0 || (whole - SECONDS_DIGITS) / 3 >= UNIT_COUNT)
        return NO_TIME;
    for (size_t i = whole; i < text.size; i++)
        if (i == whole ? at[i] != '.' : at[i] < '0' || at[i] > '9')
            return NO_TIME;
    return seconds < seconds_of(cutoff_us) ? DUE : EARLY;
}

static enum verdict
verdict_of(const kiln_item *value, uint8_t field_type, int64_t cutoff_us)
{
    int64_t us;

    switch (value->type) {
    case KILN_INT: return number_verdict((double)value->integer, field_type, cutoff_us);
    case KILN_DOUBLE: return number_verdict(value->real, field_type, cutoff_us);
    case KILN_DATETIME: return date_verdict(value->integer, cutoff_us);
    case KILN_TEXT:
        if (text_time(value->data, &us))
            return date_verdict(us, cutoff_us);
        return digits_verdict(value->data, cutoff_us);
    default: return NO_TIME;
    }
}

/* The bounds are inclusive. */
static ftk_status
range_scan(const struct scan *scan, kiln_item low, kiln_item high)
{
    const kiln_index_range range = {
        .size = sizeof(range), .low = &low, .high = &high, .low_count = 1, .high_count = 1};
    const struct dict_part *part = &scan->index->parts[0];
    struct expiry_list *list = scan->list;
    kiln_index_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(kiln_index_cursor_open_range(scan->txn, scan->index->number, &range, &cursor));
    for (uint32_t early = 0; list->count < list->capacity && early < EARLY_MAX;) {
        kiln_item value;
        uint64_t id;

        FTK_TRY((part->flags & KILN_DESCENDING) != 0
                    ? kiln_index_cursor_prev(cursor, &id, NULL, &value, 1)
                    : kiln_index_cursor_next(cursor, &id, NULL, &value, 1));

        const enum verdict verdict = verdict_of(&value, part->type, scan->cutoff_us);

        early += verdict == EARLY;
        if (verdict == DUE)
            list->ids[list->count++] = id;
    }
out:
    kiln_index_cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
integers_scan(const struct scan *scan, kiln_type type, int64_t low, int64_t high)
{
    return range_scan(scan, (kiln_item){.type = type, .integer = low},
                      (kiln_item){.type = type, .integer = high});
}

static ftk_status
dates_scan(const struct scan *scan)
{
    const ftk_status rc = integers_scan(scan, KILN_DATETIME, DATE_MIN_US, MISTAKE_LOW_US);

    if (rc != FTK_OK)
        return rc;
    return integers_scan(scan, KILN_DATETIME, MISTAKE_HIGH_US, scan->cutoff_us);
}

static ftk_status
reals_scan(const struct scan *scan, double low, double high)
{
    return range_scan(scan, (kiln_item){.type = KILN_DOUBLE, .real = low},
                      (kiln_item){.type = KILN_DOUBLE, .real = high});
}

static ftk_status
unit_scan(const struct scan *scan, const struct unit *unit)
{
    const int64_t last_us = unit->seconds_max * EXPIRY_SECOND;
    const int64_t cutoff_us = scan->cutoff_us < last_us ? scan->cutoff_us : last_us;
    const double seconds = (double)cutoff_us / EXPIRY_SECOND;
    const double high = seconds * (double)unit->per_second;
    const int64_t low = unit->seconds_min * unit->per_second;

    if (seconds < (double)unit->seconds_min)
        return FTK_OK;
    if (scan->index->parts[0].type == KILN_INT)
        return integers_scan(scan, KILN_INT, low, (int64_t)high);
    return reals_scan(scan, (double)low, high);
}

static ftk_status
numbers_scan(const struct scan *scan)
{
    ftk_status rc = FTK_OK;

    if (scan->index->parts[0].type != KILN_INT)
        rc = reals_scan(scan, JULIAN_OF(SECONDS_MIN),
                        JULIAN_OF((double)scan->cutoff_us / EXPIRY_SECOND));
    for (size_t i = 0; i < UNIT_COUNT && rc == FTK_OK; i++)
        rc = unit_scan(scan, &units[i]);
    return rc;
}

static ftk_status
digits_scan(const struct scan *scan)
{
    const int64_t seconds = seconds_of(scan->cutoff_us);
    char low[24], high[24];

    if (seconds <= FINE_SECONDS_MIN)
        return FTK_OK;
    snprintf(low, sizeof(low), "%lld", (long long)FINE_SECONDS_MIN);
    snprintf(high, sizeof(high), "%lld", (long long)seconds);
    return range_scan(scan, (kiln_item){.type = KILN_TEXT, .data = {low, strlen(low)}},
                      (kiln_item){.type = KILN_TEXT, .data = {high, strlen(high)}});
}

static kiln_item
day_text(int64_t seconds, const char *suffix, char text_out[48])
{
    struct tm day;

    ftk_utc_civil(seconds, &day);
    const int size = snprintf(text_out, 48, "%04d-%02d-%02d%s", day.tm_year + 1900, day.tm_mon + 1,
                              day.tm_mday, suffix);
    return (kiln_item){.type = KILN_TEXT, .data = {text_out, (size_t)size}};
}

/* Within a day, the texts with a space before the time precede those with a T.  A zone can put a
 * due time on the next day. */
static ftk_status
texts_scan(const struct scan *scan)
{
    const int64_t seconds = seconds_of(scan->cutoff_us);
    char texts[4][48];
    const kiln_item middle = day_text(seconds, "T", texts[0]);
    const kiln_item first = {.type = KILN_TEXT, .data = {DATE_MIN_TEXT, strlen(DATE_MIN_TEXT)}};
    ftk_status rc;

    FTK_TRY(range_scan(scan, first, day_text(-DAY_SECONDS, "", texts[1])));
    FTK_TRY(range_scan(scan, day_text(MISTAKE_HIGH_US / EXPIRY_SECOND - DAY_SECONDS, "", texts[2]),
                       middle));
    FTK_TRY(range_scan(scan, middle, day_text(seconds + 2 * DAY_SECONDS, "", texts[3])));
    rc = digits_scan(scan);
out:
    return rc;
}

static int
id_order(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

static int64_t
cutoff_of(const struct expiry_setting *setting, int64_t now_us)
{
    FTK_ASSERT(now_us >= 0 && setting->after_seconds <= KILN_EXPIRY_SECONDS_MAX);
    return now_us - (int64_t)setting->after_seconds * EXPIRY_SECOND;
}

ftk_status
expiry__list(kiln_txn *txn, const struct expiry_setting *setting, int64_t now_us,
             struct expiry_list *list)
{
    struct scan scan = {.txn = txn, .cutoff_us = cutoff_of(setting, now_us), .list = list};
    struct records_txn *state;
    size_t kept = 0;
    ftk_status rc;

    list->count = 0;
    FTK_TRY(records_enter(txn, &state));
    if ((scan.index = expiry_index(state->dict, setting)) == NULL)
        goto out;

    const uint8_t type = scan.index->parts[0].type;

    if (type == KILN_DATETIME || type == KILN_ANY)
        FTK_TRY(dates_scan(&scan));
    if (type == KILN_INT || type == KILN_DOUBLE || type == KILN_ANY)
        FTK_TRY(numbers_scan(&scan));
    if (type == KILN_TEXT || type == KILN_ANY)
        FTK_TRY(texts_scan(&scan));
    list->was_full = list->count == list->capacity;
    qsort(list->ids, list->count, sizeof(*list->ids), id_order);
    for (size_t i = 0; i < list->count; i++)
        if (kept == 0 || list->ids[i] != list->ids[kept - 1])
            list->ids[kept++] = list->ids[i];
out:
    list->count = kept;
    return rc;
}

static enum verdict
record_verdict(const struct dict *dict, const kiln_record *record, kiln_field field,
               int64_t cutoff_us)
{
    enum verdict verdict = NO_VALUE;
    kiln_item value;

    for (uint32_t nth = 0;
         verdict != DUE && kiln_record_find(record, field, nth, &value) == KILN_OK; nth++) {
        const enum verdict own = verdict_of(&value, dict->types.types[value.field], cutoff_us);

        verdict = own > verdict ? own : verdict;
    }
    return verdict;
}

ftk_status
expiry__is_due(kiln_txn *txn, const struct expiry_setting *setting, int64_t now_us, uint64_t id,
               kiln_record *scratch, bool *due_out)
{
    struct records_txn *state;
    ftk_status rc;

    *due_out = false;
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(kiln_record_get_fields(txn, setting->container, id, &setting->field, 1, scratch));
    *due_out =
        record_verdict(state->dict, scratch, setting->field, cutoff_of(setting, now_us)) == DUE;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

kiln_status
kiln_expiry_count(kiln_txn *txn, kiln_container container, kiln_field field, uint64_t after_seconds,
                  uint64_t *due_out, uint64_t *unreadable_out)
{
    const struct expiry_setting setting = {container, field, after_seconds, false};
    kiln_record_cursor *cursor = NULL;
    uint64_t counts[DUE + 1] = {0}, id;
    struct expiry_clock clock;
    struct records_txn *state;
    struct kiln_record record;
    ftk_status rc;

    record_init(&record);
    FTK_TRY(records_enter(txn, &state));
    if (after_seconds > KILN_EXPIRY_SECONDS_MAX || due_out == NULL || unreadable_out == NULL)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "cannot count due records: the delay exceeds 1,000 years, or "
                                      "a pointer is NULL"));
    FTK_TRY(expiry__clock_read(txn, &clock));
    FTK_TRY(kiln_record_cursor_open(txn, container, 0, &cursor));
    const int64_t cutoff_us = cutoff_of(&setting, expiry__now_us(&clock));

    while ((rc = kiln_record_cursor_next(cursor, &id, &record)) == FTK_OK)
        counts[record_verdict(state->dict, &record, field, cutoff_us)]++;
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
    *due_out = counts[DUE];
    *unreadable_out = counts[NO_TIME];
out:
    kiln_record_cursor_close(cursor);
    record_release(&record);
    return extension_answer(txn, rc);
}

/* ---- for a caller that deletes ---- */

ftk_status
expiry_due_list(kiln_txn *txn, kiln_container container, uint64_t *ids_out, size_t capacity,
                size_t *count_out)
{
    struct expiry_list list = {.ids = ids_out, .capacity = capacity};
    struct expiry_setting setting;
    struct expiry_clock clock;
    ftk_status rc;

    FTK_TRY(expiry_setting_get(txn, container, &setting));
    FTK_TRY(expiry__clock_read(txn, &clock));
    rc = expiry__list(txn, &setting, expiry__now_us(&clock), &list);
out:
    *count_out = list.count;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
expiry_is_due(kiln_txn *txn, kiln_container container, uint64_t id, bool *due_out)
{
    struct expiry_setting setting;
    struct expiry_clock clock;
    struct kiln_record record;
    ftk_status rc;

    *due_out = false;
    record_init(&record);
    FTK_TRY(expiry_setting_get(txn, container, &setting));
    FTK_TRY(expiry__clock_read(txn, &clock));
    rc = expiry__is_due(txn, &setting, expiry__now_us(&clock), id, &record, due_out);
out:
    record_release(&record);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}
