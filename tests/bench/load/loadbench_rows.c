/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/load/loadbench_rows.c -- see loadbench_rows.h. */
#include "tests/bench/load/loadbench_rows.h"

#include <math.h>
#include <string.h>
#include <xxhash.h>

#include "ftk/datetime.h"
#include "internal/kiln_frontend.h"

enum { ID, CUSTOMER, CREATED, NAME, CITY, QUANTITY, PRICE, LATITUDE, PAID, NOTE };
enum { YEAR_2025 = 1735689600, ROWS_PER_SECOND = 8, MICROSECONDS = 1000000 };

const char *const loadbench_names[LOADBENCH_COLUMNS] = {
    "id", "customer", "created", "name", "city", "quantity", "price", "latitude", "paid", "note"};

/* ---- values ---------------------------------------------------------------------------------- */

/* The finalizer of SplitMix64. */
static uint64_t
mix(uint64_t bits)
{
    bits = (bits ^ bits >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    bits = (bits ^ bits >> 27) * UINT64_C(0x94d049bb133111eb);
    return bits ^ bits >> 31;
}

static uint64_t
draw(uint64_t *state)
{
    return mix(*state += UINT64_C(0x9e3779b97f4a7c15));
}

static kiln_item
text_item(const char *start, const char *end)
{
    return (kiln_item){.type = KILN_TEXT, .data = {start, (size_t)(end - start)}};
}

/* Three to six syllables. */
static kiln_item
name_make(uint64_t bits, char *name)
{
    const size_t size = 2 * (3 + bits % 4);

    bits /= 4;
    for (size_t i = 0; i < 12; i += 2, bits >>= 6) {
        name[i] = "bcdfghklmnprstvz"[bits % 16];
        name[i + 1] = "aeio"[bits / 16 % 4];
    }
    name[0] = (char)(name[0] - 'a' + 'A');
    return text_item(name, name + size);
}

/* A quarter of the notes are missing.  One in eight has a comma, and one in 64 quotation marks. */
static kiln_item
note_make(uint64_t bits, char *note)
{
    static const char *const words[16] = {
        "please", "deliver", "after",   "noon", "ring", "twice",  "leave", "with",
        "the",    "porter",  "fragile", "gift", "back", "parcel", "call",  "first"};
    const uint64_t count = 2 + bits / 4 % 4, form = bits / 16 % 64;
    char *to = note;

    if (bits % 4 == 0)
        return (kiln_item){.type = 0};
    bits >>= 10;
    for (uint64_t i = 0; i < count; i++, bits >>= 4) {
        to = stpcpy(to, words[bits % 16]);
        if (i == 0 && form % 8 == 0)
            *to++ = ',';
        *to++ = ' ';
    }
    return text_item(note, form == 1 ? stpcpy(to, "\"soon\"") : to - 1);
}

void
loadbench_row_make(uint64_t seed, uint64_t number, struct loadbench_row *row_out)
{
    static const char *const cities[16] = {
        "Amsterdam", "Berlin", "Buenos Aires", "Cairo",  "Chicago", "Delhi", "Lagos",   "Lima",
        "London",    "Mumbai", "New York",     "Sydney", "Oslo",    "Tokyo", "Toronto", "Zürich"};
    uint64_t state = mix(mix(seed) + number);
    const uint64_t small = draw(&state), place = draw(&state);
    const char *city = cities[small % 16];
    kiln_item *values = row_out->values;

    values[ID] = (kiln_item){.type = KILN_INT, .integer = (int64_t)number + 1};
    values[CUSTOMER] = (kiln_item){.type = KILN_INT, .integer = (int64_t)(draw(&state) >> 28)};
    values[CREATED] =
        (kiln_item){.type = KILN_DATETIME,
                    .integer = (int64_t)(YEAR_2025 + number / ROWS_PER_SECOND) * MICROSECONDS};
    values[NAME] = name_make(draw(&state), row_out->name);
    values[CITY] = text_item(city, city + strlen(city));
    values[QUANTITY] = (kiln_item){.type = KILN_INT, .integer = (int64_t)(1 + (small >> 5) % 200)};
    values[PRICE] = (kiln_item){.type = KILN_DOUBLE, .real = (double)((small >> 24) % 50000) / 100};
    values[LATITUDE] = (kiln_item){.type = KILN_DOUBLE,
                                   .real = (double)((int64_t)(place % 180000000) - 90000000) / 1e6};
    values[PAID] = (kiln_item){.type = KILN_BOOL, .integer = (int64_t)(small >> 4 & 1)};
    values[NOTE] = note_make(draw(&state), row_out->note);
}

/* ---- CSV ------------------------------------------------------------------------------------- */

static inline char *
digits_write(char *to, uint64_t number, int count)
{
    for (int i = count; i-- > 0; number /= 10)
        to[i] = (char)('0' + number % 10);
    return to + count;
}

static char *
whole_write(char *to, uint64_t number)
{
    int count = 1;

    for (uint64_t limit = 10; count < 19 && number >= limit; limit *= 10)
        count++;
    return digits_write(to, number, count);
}

static inline char *
decimal_write(char *to, double real, int places, uint64_t unit)
{
    const uint64_t digits = (uint64_t)llrint(fabs(real) * (double)unit);

    *to = '-';
    to = whole_write(to + (real < 0), digits / unit);
    *to = '.';
    return digits_write(to + 1, digits % unit, places);
}

static char *
datetime_write(char *to, int64_t microseconds)
{
    struct tm civil;

    ftk_utc_civil(microseconds / MICROSECONDS, &civil);
    memcpy(to, "0000-00-00 00:00:00", 20);
    digits_write(to, (uint64_t)civil.tm_year + 1900, 4);
    digits_write(to + 5, (uint64_t)civil.tm_mon + 1, 2);
    digits_write(to + 8, (uint64_t)civil.tm_mday, 2);
    digits_write(to + 11, (uint64_t)civil.tm_hour, 2);
    digits_write(to + 14, (uint64_t)civil.tm_min, 2);
    return digits_write(to + 17, (uint64_t)civil.tm_sec, 2);
}

static char *
quoted_write(char *to, kiln_slice text)
{
    const char *from = text.data;

    if (memchr(from, ',', text.size) == NULL && memchr(from, '"', text.size) == NULL)
        return mempcpy(to, from, text.size);
    *to++ = '"';
    for (size_t i = 0; i < text.size; i++) {
        if (from[i] == '"')
            *to++ = '"';
        *to++ = from[i];
    }
    *to = '"';
    return to + 1;
}

char *
loadbench_row_write(const struct loadbench_row *row, char *to)
{
    for (size_t i = 0; i < LOADBENCH_COLUMNS; i++) {
        const kiln_item *value = &row->values[i];

        if (value->type == KILN_INT)
            to = whole_write(to, (uint64_t)value->integer);
        else if (value->type == KILN_DATETIME)
            to = datetime_write(to, value->integer);
        else if (value->type == KILN_BOOL)
            to = stpcpy(to, value->integer != 0 ? "true" : "false");
        else if (i == PRICE)
            to = decimal_write(to, value->real, 2, 100);
        else if (i == LATITUDE)
            to = decimal_write(to, value->real, 6, 1000000);
        else if (value->type == KILN_TEXT)
            to = i == NOTE ? quoted_write(to, value->data)
                           : mempcpy(to, value->data.data, value->data.size);
        *to++ = i + 1 < LOADBENCH_COLUMNS ? ',' : '\n';
    }
    return to;
}

/* ---- checksum -------------------------------------------------------------------------------- */

static uint64_t
value_hash(size_t column, const kiln_item *value)
{
    uint64_t bits;

    if (value->type == KILN_TEXT)
        bits = XXH3_64bits(value->data.data, value->data.size);
    else if (value->type == KILN_DOUBLE)
        memcpy(&bits, &value->real, sizeof(bits));
    else
        bits = (uint64_t)value->integer;
    return mix(bits + mix(column << 8 | value->type));
}

uint64_t
loadbench_row_hash(const struct loadbench_row *row)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < LOADBENCH_COLUMNS; i++)
        sum += row->values[i].type != 0 ? value_hash(i, &row->values[i]) : 0;
    return mix(sum);
}

uint64_t
loadbench_record_hash(const kiln_record *record, const kiln_field fields[LOADBENCH_COLUMNS])
{
    uint64_t sum = 0;
    kiln_item item;
    kiln_walk walk;

    kiln_walk_begin(&walk, record);
    while (kiln_walk_next(&walk, &item) == KILN_OK) {
        size_t column = 0;

        while (column < LOADBENCH_COLUMNS && fields[column] != item.field)
            column++;
        sum += item.type != KILN_MARK ? value_hash(column, &item) : 0;
    }
    return mix(sum);
}
