/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_values.c -- converts types and values between kiln and SQLite. */
#include <errno.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "sql/catalog/sql_definition.h"
#include "sql/sql_assert.h"
#include "sql/sql_read_internal.h"

enum { SHOWN_CHARACTERS_MAX = 40 };

const char *
sql_type_name(kiln_type type)
{
    switch (type) {
    case KILN_TEXT: return "TEXT";
    case KILN_INT: return "INTEGER";
    case KILN_DOUBLE: return "REAL";
    case KILN_BOOL: return "BOOLEAN";
    case KILN_BYTES: return "BLOB";
    case KILN_DATETIME: return "DATETIME";
    case KILN_ANY: return "";
    default: return "JSON";
    }
}

/* The first pattern that matches decides, as with SQLite's affinities. */
kiln_type
sql_type_fixed(const char *declared)
{
    static const struct {
        const char *pattern;
        kiln_type type;
    } types[] = {
        {"DATE%", KILN_DATETIME}, {"TIMESTAMP%", KILN_DATETIME}, {"BOOL%", KILN_BOOL},
        {"JSON%", KILN_GROUP},    {"%INT%", KILN_INT},           {"%CHAR%", KILN_TEXT},
        {"%CLOB%", KILN_TEXT},    {"%TEXT%", KILN_TEXT},         {"%BLOB%", KILN_BYTES},
        {"%BINARY%", KILN_BYTES}, {"BYTE%", KILN_BYTES},         {"%REAL%", KILN_DOUBLE},
        {"%FLOA%", KILN_DOUBLE},  {"%DOUB%", KILN_DOUBLE},       {"NUM%", KILN_DOUBLE},
        {"DEC%", KILN_DOUBLE},    {"INSTANT%", KILN_DATETIME},   {"DOCUMENT%", KILN_GROUP}};

    if (sqlite3_stricmp(declared, "ANY BLOB" SQL_MAYBE_ARRAY) == 0)
        return KILN_ANY;
    for (size_t i = 0; i < sizeof(types) / sizeof(*types); i++)
        if (sqlite3_strlike(types[i].pattern, declared, 0) == 0)
            return types[i].type;
    return 0;
}

/* The names that have NUMERIC affinity in SQLite get a field of any type. */
void
sql_type_choose(struct sql_column *column, bool strict)
{
    static const struct {
        const char *pattern;
        kiln_type type;
    } types[] = {{"%INT%", KILN_INT},     {"%CHAR%", KILN_TEXT},      {"%CLOB%", KILN_TEXT},
                 {"%TEXT%", KILN_TEXT},   {"%BLOB%", KILN_BYTES},     {"%REAL%", KILN_DOUBLE},
                 {"%FLOA%", KILN_DOUBLE}, {"%DOUB%", KILN_DOUBLE},    {"BOOL%", KILN_BOOL},
                 {"BYTEA", KILN_BYTES},   {"INSTANT", KILN_DATETIME}, {"DOCUMENT", KILN_GROUP}};
    char *declared = column->declared;

    column->type = sql_type_fixed(declared);
    column->may_repeat =
        column->type != 0 && sqlite3_strlike("%" SQL_MAYBE_ARRAY, declared, 0) == 0;
    if (column->may_repeat)
        return;
    column->repeated = column->type != 0 && (sqlite3_strlike("% ARRAY", declared, 0) == 0 ||
                                             sqlite3_strlike("%[]", declared, 0) == 0);
    if (column->repeated)
        return;
    for (size_t i = 0; i < sizeof(types) / sizeof(*types); i++) {
        column->type = types[i].type;
        if (sqlite3_strlike(types[i].pattern, declared, 0) == 0)
            return;
    }
    column->type = KILN_ANY;
    if (strict) /* its type is ANY, which converts nothing there */
        declared[0] = '\0';
    column->affinity = declared[0] != '\0' ? SQL_AFFINITY_NUMERIC : SQL_AFFINITY_NONE;
}

/* SQLite's rules, in their order.  INTEGER affinity stores what NUMERIC affinity does. */
static enum sql_affinity
affinity_of(const char *declared)
{
    static const struct {
        const char *pattern;
        enum sql_affinity affinity;
    } rules[] = {{"%INT%", SQL_AFFINITY_NUMERIC}, {"%CHAR%", SQL_AFFINITY_TEXT},
                 {"%CLOB%", SQL_AFFINITY_TEXT},   {"%TEXT%", SQL_AFFINITY_TEXT},
                 {"%BLOB%", SQL_AFFINITY_NONE},   {"", SQL_AFFINITY_NONE},
                 {"%REAL%", SQL_AFFINITY_REAL},   {"%FLOA%", SQL_AFFINITY_REAL},
                 {"%DOUB%", SQL_AFFINITY_REAL}};

    for (size_t i = 0; i < sizeof(rules) / sizeof(*rules); i++)
        if (sqlite3_strlike(rules[i].pattern, declared, 0) == 0)
            return rules[i].affinity;
    return SQL_AFFINITY_NUMERIC;
}

bool
sql_type_adopt(const struct sql_table *table, struct sql_column *column, kiln_type type)
{
    bool loosens = type == KILN_ANY && column->type != KILN_ANY;

    if (loosens ? !table->flexible
                : type != column->type && type != sql_type_fixed(column->declared))
        return false;
    column->type = type;
    column->repeated &= !loosens;
    if (loosens || type != KILN_ANY)
        column->affinity = loosens ? affinity_of(column->declared) : SQL_AFFINITY_NONE;
    if (type != KILN_ANY && type != KILN_TEXT) {
        sqlite3_free(column->collation);
        column->collation = NULL;
        column->transform = 0;
    }
    return true;
}

/* As in SQLite, an INTEGER PRIMARY KEY is never flexible.  Neither is a partition key, which is
 * hashed by its type. */
void
sql_type_settle(struct sql_table *table, struct sql_column *column)
{
    const ptrdiff_t number = column - table->columns;

    if (!table->flexible || number == table->key_column ||
        table->definition->columns[number].is_partition_key)
        return;
    const bool adopted = sql_type_adopt(table, column, KILN_ANY);
    SQL_ASSERT(adopted);
}

/* ---- date-times ------------------------------------------------------------------------------ */

/* A year with a sign or over four digits, as in -0001-12-31 and 10000-01-01.  The calendar repeats
 * after 400 years, so the text is read with a year near 2000.  Returns false for another text. */
static bool
far_time_parse(const char *text, size_t size, int64_t *time_out)
{
    char copy[SQL_TIME_BYTES + 1] = "", *rest;
    kiln_item item;

    const long year = strtol(memcpy(copy, text, size), &rest, 10);
    const size_t digits = strspn(copy + (text[0] == '+' || text[0] == '-'), "0123456789");
    if (digits < 4 || digits > 6 || *rest != '-')
        return false;
    sqlite3_snprintf(5, rest - 4, "%d", (int)(2000 + year % 400));
    *rest = '-';
    if (kiln_item_from_text(KILN_DATETIME, rest - 4, size - (size_t)(rest - 4 - copy),
                            (char[sizeof(copy)]){0}, &item) != KILN_OK)
        return false;
    __extension__ const __int128 time =
        item.integer + (__int128)(year / 400 - 5) * SQL_CYCLE_DAYS * SQL_DAY_SECONDS * 1000000;
    return !ckd_add(time_out, time, 0);
}

/* A year or a month alone stands for its first day. */
bool
sql_time_parse(const char *text, size_t size, int64_t *time_out)
{
    char day[] = "0000-01-01", scratch[SQL_TIME_BYTES + 1];
    kiln_item item;

    if (size == 4 || size == 7) {
        text = memcpy(day, text, size);
        size = sizeof(day) - 1;
    }
    if (size == 0 || size > SQL_TIME_BYTES)
        return false;
    if (kiln_item_from_text(KILN_DATETIME, text, size, scratch, &item) != KILN_OK)
        return far_time_parse(text, size, time_out);
    *time_out = item.integer;
    return true;
}

static int
bytes_compare(const void *a, size_t a_size, const void *b, size_t b_size)
{
    size_t common = a_size < b_size ? a_size : b_size;
    int order = common > 0 ? memcmp(a, b, common) : 0;

    return order != 0 ? order : (a_size > b_size) - (a_size < b_size);
}

int
sql_bytes_collate(void *unused, int a_size, const void *a, int b_size, const void *b)
{
    (void)unused;
    return bytes_compare(a, (size_t)a_size, b, (size_t)b_size);
}

/* For a text that is no date-time, such as '2024-02-31'. */
static bool
time_is_before(int64_t time, const void *text, size_t size)
{
    char own[SQL_TIME_BYTES];

    if (time < SQL_TIME_FIRST || time >= SQL_TIME_END)
        return time < SQL_TIME_FIRST;
    return bytes_compare(own, sql_time_format(time, own), text, size) < 0;
}

int64_t
sql_time_after(const char *text, size_t size)
{
    int64_t low = SQL_TIME_FIRST, high = SQL_TIME_END;

    while (low < high) {
        int64_t middle = low + (high - low) / 2;
        if (time_is_before(middle, text, size))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Has the text the shape that sql_time_format gives a year of four digits?  Then it is either that
 * text of its instant or no date-time, so its bytes decide its order. */
static bool
is_plain_time(const char *text, int size)
{
    int fraction = 0;

    for (int i = 20; size == 26 && i < size; i++)
        fraction |= text[i] >= '0' && text[i] <= '9' ? text[i] - '0' : -1;
    return (size == 19 || (fraction > 0 && text[19] == '.')) && text[4] == '-' && text[7] == '-' &&
           text[10] == ' ' && text[13] == ':' && text[16] == ':';
}

/* Date-times compare by their instants.  Any other text compares with their SQL form. */
int
sql_time_collate(void *unused, int a_size, const void *a, int b_size, const void *b)
{
    int64_t a_time = 0, b_time = 0;

    (void)unused;
    if (is_plain_time(a, a_size) && is_plain_time(b, b_size))
        return bytes_compare(a, (size_t)a_size, b, (size_t)b_size);
    bool a_valid = sql_time_parse(a, (size_t)a_size, &a_time);
    bool b_valid = sql_time_parse(b, (size_t)b_size, &b_time);
    if (a_valid && b_valid)
        return (a_time > b_time) - (a_time < b_time);
    if (a_valid)
        return time_is_before(a_time, b, (size_t)b_size) ? -1 : 1;
    if (b_valid)
        return time_is_before(b_time, a, (size_t)a_size) ? 1 : -1;
    return bytes_compare(a, (size_t)a_size, b, (size_t)b_size);
}

/* ---- from SQLite ----------------------------------------------------------------------------- */

bool
sql_datum_of_value(sqlite3_value *value, kiln_datum *datum_out)
{
    switch (sqlite3_value_type(value)) {
    case SQLITE_INTEGER:
        *datum_out = (kiln_datum){.type = KILN_INT, .integer = sqlite3_value_int64(value)};
        return true;
    case SQLITE_FLOAT:
        *datum_out = (kiln_datum){.type = KILN_DOUBLE, .real = sqlite3_value_double(value)};
        return true;
    case SQLITE_TEXT:
        datum_out->type = KILN_TEXT;
        datum_out->data = sqlite3_value_text(value);
        datum_out->size = (uint32_t)sqlite3_value_bytes(value);
        return datum_out->data != NULL;
    case SQLITE_BLOB:
        datum_out->type = KILN_BYTES;
        datum_out->data = sqlite3_value_blob(value);
        datum_out->size = (uint32_t)sqlite3_value_bytes(value);
        if (datum_out->size == 0)
            datum_out->data = "";
        return datum_out->data != NULL;
    default: *datum_out = (kiln_datum){0}; return true;
    }
}

/* Returns the type that numeric affinity gives a text: KILN_INT, KILN_DOUBLE or KILN_TEXT. */
static kiln_type
number_type(const char *text, size_t size)
{
    static const char blanks[] = " \t\n\v\f\r", digits[] = "0123456789";
    const char *at = text + strspn(text, blanks);

    at += *at == '+' || *at == '-';
    size_t count = strspn(at, digits);
    const char *integer_end = at += count;
    if (*at == '.') {
        count += strspn(++at, digits);
        at += strspn(at, digits);
    }
    if (*at == 'e' || *at == 'E') {
        at += 1 + (at[1] == '+' || at[1] == '-');
        count = strspn(at, digits) > 0 ? count : 0;
        at += strspn(at, digits);
    }
    if (count == 0 || at + strspn(at, blanks) != text + size)
        return KILN_TEXT;
    errno = 0;
    (void)strtoll(text, NULL, 10);
    return at == integer_end && errno == 0 ? KILN_INT : KILN_DOUBLE;
}

/* sqlite3_value_numeric_type would change the value, which SQLite may use again.  Current versions
 * crash if it is given a copy. */
bool
sql_number_of_value(sqlite3_value *value, kiln_datum *datum_out)
{
    if (!sql_datum_of_value(value, datum_out))
        return false;
    if (datum_out->type != KILN_TEXT)
        return true;
    kiln_type type = number_type(datum_out->data, datum_out->size);
    if (type == KILN_INT)
        *datum_out = (kiln_datum){.type = KILN_INT, .integer = sqlite3_value_int64(value)};
    else if (type == KILN_DOUBLE)
        *datum_out = (kiln_datum){.type = KILN_DOUBLE, .real = sqlite3_value_double(value)};
    return true;
}

bool
sql_double_is_integer(double real, int64_t *integer_out)
{
    if (!(real >= -0x1p63 && real < 0x1p63) || (double)(int64_t)real != real)
        return false;
    *integer_out = (int64_t)real;
    return true;
}

static kiln_status
mismatch_fail(const struct sql_table *table, const struct sql_column *column, sqlite3_value *value,
              kiln_type type)
{
    char shown[4 * SHOWN_CHARACTERS_MAX + 16] = "";

    if (type != KILN_BYTES)
        sqlite3_snprintf(sizeof(shown), shown, type == KILN_TEXT ? " '%!.*s'" : " %!.*s",
                         SHOWN_CHARACTERS_MAX, sqlite3_value_text(value));
    const bool is_key = column - table->columns == table->key_column;
    const bool is_always_strict = is_key || table->strict || table->flexible;
    const char *remedy =
        is_always_strict || table->declaration == NULL
            ? ""
            : "; a table that is created after PRAGMA sqlite_defaults = ON takes any value";

    return sql_violation(table->sql, is_key ? SQLITE_MISMATCH : SQLITE_CONSTRAINT_DATATYPE, 0,
                         "cannot store %s value%s in %s column %s.%s%s", sql_type_name(type), shown,
                         sql_type_name(column->type), table->name, column->name, remedy);
}

bool
sql_boolean_parse(const char *text, size_t size, int64_t *value_out)
{
    *value_out = size == strlen("true");
    return (size == strlen("true") || size == strlen("false")) &&
           sqlite3_strnicmp(text, *value_out != 0 ? "true" : "false", (int)size) == 0;
}

static bool
number_convert(kiln_type type, const kiln_datum *datum, kiln_item *item)
{
    if (type == KILN_BOOL && datum->type == KILN_TEXT)
        return sql_boolean_parse(datum->data, datum->size, &item->integer);
    if (datum->type != KILN_INT && datum->type != KILN_DOUBLE)
        return false;
    if (type == KILN_DOUBLE) {
        item->real = datum->type == KILN_INT ? (double)datum->integer : datum->real;
        return true;
    }
    item->integer = datum->integer;
    if (datum->type == KILN_DOUBLE &&
        (!sql_double_is_integer(datum->real, &item->integer) || item->integer == INT64_MIN))
        return false;
    return type == KILN_INT || item->integer == 0 || item->integer == 1;
}

static void
any_convert(const struct sql_column *column, const kiln_datum *datum, kiln_item *item)
{
    item->type = (kiln_type)datum->type;
    if (datum->type == KILN_INT && column->affinity == SQL_AFFINITY_REAL) {
        item->type = KILN_DOUBLE;
        item->real = (double)datum->integer;
    } else if (datum->type == KILN_INT) {
        item->integer = datum->integer;
    } else if (datum->type != KILN_DOUBLE) {
        item->data = (kiln_slice){datum->data, datum->size};
    } else if (column->affinity == SQL_AFFINITY_NUMERIC &&
               sql_double_is_integer(datum->real, &item->integer) && item->integer != INT64_MIN) {
        item->type = KILN_INT;
    } else {
        item->real = datum->real;
    }
}

/* It converts a copy, because SQLite may use the value again. */
static bool
number_write(kiln_sql *sql, sqlite3_value *value, kiln_datum *text_out)
{
    sqlite3_value *copy = sqlite3_value_dup(value);
    const unsigned char *text = copy != NULL ? sqlite3_value_text(copy) : NULL;

    sqlite3_snprintf(sizeof(sql->number), sql->number, "%s", text);
    *text_out =
        (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(sql->number), .data = sql->number};
    sqlite3_value_free(copy);
    return text != NULL;
}

static bool
needs_writing(const struct sql_column *column, const kiln_datum *datum)
{
    return (datum->type == KILN_INT || datum->type == KILN_DOUBLE) && sql_column_is_textual(column);
}

/* The conversions are those of SQLite's STRICT tables.  False: the value does not fit. */
static bool
item_convert(const struct sql_column *column, const kiln_datum *datum, kiln_item *item)
{
    kiln_type type = column->type;

    item->field = column->path[column->path_count - 1];
    item->type = type;
    item->depth = 0;
    if (type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL)
        return number_convert(type, datum, item);
    if (type == KILN_ANY) {
        any_convert(column, datum, item);
        return true;
    }
    if (type == KILN_DATETIME)
        return datum->type == KILN_TEXT && sql_time_parse(datum->data, datum->size, &item->integer);
    item->data = (kiln_slice){datum->data, datum->size};
    return datum->type == type;
}

bool
sql_item_of_datum(const struct sql_column *column, const kiln_datum *datum, kiln_item *item_out)
{
    if (datum->type == KILN_TEXT && sql_column_is_numeric(column) && sql_may_be_number(datum))
        return false;
    return !needs_writing(column, datum) && item_convert(column, datum, item_out);
}

kiln_status
sql_item_of_value(const struct sql_table *table, const struct sql_column *column,
                  sqlite3_value *value, kiln_item *item_out)
{
    kiln_datum datum;

    if (!(sql_column_is_numeric(column) ? sql_number_of_value(value, &datum)
                                        : sql_datum_of_value(value, &datum)))
        return sql_no_memory(table->sql);
    if (needs_writing(column, &datum) && !number_write(table->sql, value, &datum))
        return sql_no_memory(table->sql);
    if (item_convert(column, &datum, item_out))
        return KILN_OK;
    return mismatch_fail(table, column, value, (kiln_type)datum.type);
}

/* ---- from kiln ------------------------------------------------------------------------------- */

kiln_datum
sql_datum_of_item(const kiln_item *item)
{
    kiln_datum datum = {.type = item->type, .integer = item->integer};

    if (item->type == KILN_DOUBLE)
        datum.real = item->real;
    if (item->type == KILN_TEXT || item->type == KILN_BYTES) {
        datum.data = item->data.data;
        datum.size = (uint32_t)item->data.size;
    }
    return datum;
}

static int
doubles_compare(double a, double b)
{
    if (isnan(a) || isnan(b))
        return (isnan(a) != 0) - (isnan(b) != 0);
    return (a > b) - (a < b);
}

static int
integer_double_compare(int64_t a, double b)
{
    int64_t exact;

    if (sql_double_is_integer(b, &exact))
        return (a > exact) - (a < exact);
    return b >= 0x1p63 ? -1 : doubles_compare((double)a, b);
}

int
sql_datum_compare(const kiln_datum *a, const kiln_datum *b)
{
    if (a->type == KILN_DATUM_NULL || b->type == KILN_DATUM_NULL)
        return (a->type != KILN_DATUM_NULL) - (b->type != KILN_DATUM_NULL);
    if (a->type == KILN_TEXT || a->type == KILN_BYTES)
        return bytes_compare(a->data, a->size, b->data, b->size);
    if (a->type == KILN_DOUBLE)
        return b->type == KILN_DOUBLE ? doubles_compare(a->real, b->real)
                                      : -integer_double_compare(b->integer, a->real);
    if (b->type == KILN_DOUBLE)
        return integer_double_compare(a->integer, b->real);
    return (a->integer > b->integer) - (a->integer < b->integer);
}

static const char *
bytes_of(const kiln_datum *datum)
{
    return datum->size > 0 ? datum->data : "";
}

void
sql_result(sqlite3_context *context, const kiln_datum *datum)
{
    char time[SQL_TIME_BYTES];

    switch (datum->type) {
    case KILN_INT:
    case KILN_BOOL: sqlite3_result_int64(context, datum->integer); break;
    case KILN_DOUBLE: sqlite3_result_double(context, datum->real); break;
    case KILN_TEXT:
        sqlite3_result_text64(context, bytes_of(datum), datum->size, SQLITE_TRANSIENT, SQLITE_UTF8);
        break;
    case KILN_BYTES:
        sqlite3_result_blob64(context, bytes_of(datum), datum->size, SQLITE_TRANSIENT);
        break;
    case KILN_DATETIME:
        sqlite3_result_text(context, time, (int)sql_time_format(datum->integer, time),
                            SQLITE_TRANSIENT);
        break;
    default: break; /* the result is null */
    }
}

int
sql_bind(sqlite3_stmt *statement, int number, const kiln_datum *datum,
         sqlite3_destructor_type lifetime)
{
    char text[SQL_TIME_BYTES];

    switch (datum->type) {
    case KILN_DATUM_NULL: return sqlite3_bind_null(statement, number);
    case KILN_INT: return sqlite3_bind_int64(statement, number, datum->integer);
    case KILN_BOOL: return sqlite3_bind_int(statement, number, datum->integer != 0);
    case KILN_DOUBLE: return sqlite3_bind_double(statement, number, datum->real);
    case KILN_TEXT:
        return sqlite3_bind_text64(statement, number, bytes_of(datum), datum->size, lifetime,
                                   SQLITE_UTF8);
    case KILN_BYTES:
        return sqlite3_bind_blob64(statement, number, bytes_of(datum), datum->size, lifetime);
    case KILN_DATETIME:
        return sqlite3_bind_text(statement, number, text,
                                 (int)sql_time_format(datum->integer, text), SQLITE_TRANSIENT);
    default: return SQLITE_MISUSE;
    }
}

bool
sql_may_be_number(const kiln_datum *text)
{
    const char *bytes = text->data;

    return text->size > 0 && (uint8_t)bytes[0] < SQL_DIGITS_END[0] &&
           !(text->size > 4 && bytes[4] == '-' && bytes[3] >= '0' && bytes[3] <= '9');
}
