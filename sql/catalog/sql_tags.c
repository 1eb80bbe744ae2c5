/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_tags.c -- see sql/catalog/sql_tags.h. */
#include "sql/catalog/sql_tags.h"

#include "sql/sql_assert.h"
#include "sql/sql_read_internal.h"
#include "sql/sql_write_internal.h"

enum { SUBTYPE_FIRST = 0xa0 }; /* SQLite's own subtypes are letters */
enum { TIME_SIZE = 19, FINE_TIME_SIZE = 26, FAR_TIME_SIZE_MIN = 18 };

static const char *const type_names[] = {"booleans", "instants", "objects"};
static const char *const twin_names[] = {"the integers 0 or 1", "texts that spell instants",
                                         "texts that spell objects"};

/* ---- tagging --------------------------------------------------------------------------------- */

uint8_t
sql_tags_of_types(uint32_t types)
{
    uint32_t tags = 0;

    if ((types & 1 << KILN_BOOL) != 0)
        tags |= 1 << SQL_TAG_BOOLEAN;
    if ((types & 1 << KILN_INT) != 0)
        tags |= 2 << SQL_TAG_BOOLEAN;
    if ((types & 1 << KILN_DATETIME) != 0)
        tags |= 1 << SQL_TAG_INSTANT;
    if ((types & 1 << KILN_GROUP) != 0)
        tags |= 1 << SQL_TAG_OBJECT;
    if ((types & 1 << KILN_TEXT) != 0)
        tags |= 2 << SQL_TAG_INSTANT | 2 << SQL_TAG_OBJECT;
    return (uint8_t)tags;
}

/* It accepts each text that the tests of sql_widened.c take for an instant, and a few others. */
static bool
spells_instant(const char *text, size_t size)
{
    size_t end = text[0] == '-';

    while (end < size && text[end] >= '0' && text[end] <= '9')
        end++;
    if (end == size)
        return size >= FAR_TIME_SIZE_MIN;
    return (size == TIME_SIZE || size == FINE_TIME_SIZE) && text[4] == '-' && text[10] == ' ';
}

static enum sql_tag
tag_of_text(const char *text, size_t size, bool is_json)
{
    const int twin = is_json ? 0 : 1;

    if (size == 0)
        return SQL_TAG_NONE;
    if (text[0] == '[' && text[size - 1] == ']')
        return SQL_TAG_ARRAY + twin;
    if (text[0] == '{' && text[size - 1] == '}')
        return SQL_TAG_OBJECT + twin;
    return spells_instant(text, size) ? SQL_TAG_INSTANT + 1 : SQL_TAG_NONE;
}

static enum sql_tag
tag_of_datum(const kiln_datum *value, bool is_json)
{
    switch (value->type) {
    case KILN_BOOL: return SQL_TAG_BOOLEAN;
    case KILN_INT: return (uint64_t)value->integer <= 1 ? SQL_TAG_BOOLEAN + 1 : SQL_TAG_NONE;
    case KILN_DATETIME: return SQL_TAG_INSTANT;
    case KILN_TEXT: return tag_of_text(value->data, value->size, is_json);
    default: return SQL_TAG_NONE;
    }
}

enum sql_tag
sql_tag_of_value(sqlite3_value *value)
{
    const unsigned tag = sqlite3_value_subtype(value) - SUBTYPE_FIRST;

    return tag < SQL_TAG_NONE ? (enum sql_tag)tag : SQL_TAG_NONE;
}

static kiln_status
meeting_check(kiln_sql *sql, const char *name)
{
    const unsigned both = sql->tags.read & sql->tags.met;

    if (both == 0)
        return KILN_OK;
    return sql_fail(sql, KILN_UNSUPPORTED,
                    "cannot compare the %s of column %s with a text in UNION, INTERSECT or EXCEPT, "
                    "because it has had values of several types; use IN, or CAST the column",
                    type_names[__builtin_ctz(both) / 2], name);
}

kiln_status
sql_tag_note(kiln_sql *sql, const char *name, enum sql_tag tag, sqlite3_context *context)
{
    if ((unsigned)tag >= SQL_TAG_NONE)
        return KILN_OK;
    if (context != NULL)
        sqlite3_result_subtype(context, SUBTYPE_FIRST + tag);
    sql->tags.read |= (uint8_t)(1 << tag);
    return meeting_check(sql, name);
}

kiln_status
sql_value_tag(kiln_sql *sql, const struct sql_column *column, const kiln_datum *value, bool is_json,
              sqlite3_context *context)
{
    const bool is_widened = sql_column_is_widened(column);

    if (!is_widened && sql->copies.copier == SQL_COPIER_NONE)
        return KILN_OK;
    const enum sql_tag tag = tag_of_datum(value, is_json);
    const bool spells_array = tag == SQL_TAG_ARRAY || tag == SQL_TAG_ARRAY + 1;

    if (!is_widened && !spells_array)
        return KILN_OK;
    if (spells_array && sql->copies.copier != SQL_COPIER_NONE &&
        !sql_copies_note(&sql->copies, value, is_json))
        return sql_no_memory(sql);
    return sql_tag_note(sql, column->name, tag, context);
}

/* ---- reading tags ---------------------------------------------------------------------------- */

/* `tags`: those that the value may have if it has lost its own.  False: it is ambiguous. */
static bool
tag_decide(sqlite3_value *value, enum sql_tag tag, unsigned tags, bool *is_out)
{
    const enum sql_tag own = sql_tag_of_value(value);

    SQL_ASSERT(tag % 2 == 0 && tag < SQL_TAG_ARRAY);
    if (own != SQL_TAG_NONE)
        tags = 1U << own;
    else if (tag == SQL_TAG_OBJECT && sqlite3_value_subtype(value) == SQL_JSON_SUBTYPE)
        tags = 1U << tag; /* it is from a path in a document */
    *is_out = (tags >> tag & 3) == 1;
    return (tags >> tag & 3) != 3;
}

static kiln_status
ambiguity_refuse(kiln_sql *sql, enum sql_tag tag, const char *name)
{
    return sql_fail(sql, KILN_UNSUPPORTED,
                    "cannot tell the %s of column %s from %s after a sort, a group, a subquery or "
                    "in a trigger, because the statement reads both; use the column where its "
                    "table is read, or CAST it",
                    type_names[tag / 2], name, twin_names[tag / 2]);
}

kiln_status
sql_tag_resolve(kiln_sql *sql, sqlite3_value *value, enum sql_tag tag, unsigned others,
                const char *name, bool *is_out)
{
    return tag_decide(value, tag, sql->tags.read | others, is_out)
               ? KILN_OK
               : ambiguity_refuse(sql, tag, name);
}

/* The tags whose types may compare with this operand in another way than their twins do. */
static unsigned
tags_converting(sqlite3_value *operand)
{
    const char *text =
        sqlite3_value_type(operand) == SQLITE_TEXT ? (const char *)sqlite3_value_text(operand) : "";
    const kiln_datum datum = sql_text_datum(text);
    char shown[SQL_TIME_BYTES];
    int64_t parsed;

    if (datum.size == 0)
        return 0;
    if (sql_boolean_parse(text, datum.size, &parsed))
        return 1 << SQL_TAG_BOOLEAN;
    if (sql_may_be_json(&datum))
        return text[0] != '[' ? 1 << SQL_TAG_OBJECT : 0;
    if (!sql_time_parse(text, datum.size, &parsed))
        return 0;
    const bool is_shown =
        sql_time_format(parsed, shown) == datum.size && memcmp(shown, text, datum.size) == 0;

    return is_shown ? 0 : 1 << SQL_TAG_INSTANT;
}

/* An instant also takes a number for a year, and a far one does not sort as its text. */
static bool
may_differ(enum sql_tag tag, sqlite3_value *value, sqlite3_value *operand)
{
    if (tag == SQL_TAG_INSTANT) {
        const int size = sqlite3_value_bytes(value);
        const unsigned char *text = sqlite3_value_text(value);
        const bool is_far = text == NULL || size < TIME_SIZE || text[4] != '-';

        if (is_far || sqlite3_value_type(operand) <= SQLITE_FLOAT)
            return true;
    }
    return (tags_converting(operand) >> tag & 1) != 0;
}

static void
is_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    enum { VALUE, TAG, OTHERS, NAME, OPERAND };
    kiln_sql *sql = sqlite3_user_data(context);
    const enum sql_tag tag = (enum sql_tag)sqlite3_value_int(argv[TAG]);
    const unsigned tags = sql->tags.read | (unsigned)sqlite3_value_int(argv[OTHERS]);
    bool is = false;

    if (tag % 2 != 0 || (unsigned)tag >= SQL_TAG_ARRAY)
        return;
    if (tag_decide(argv[VALUE], tag, tags, &is) ||
        (argc > OPERAND && !may_differ(tag, argv[VALUE], argv[OPERAND]))) {
        sqlite3_result_int(context, is);
        return;
    }
    sql_function_end(context, sql,
                     ambiguity_refuse(sql, tag, (const char *)sqlite3_value_text(argv[NAME])));
}

static void
meets_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    enum { VALUE, TAGS, NAME };
    kiln_sql *sql = sqlite3_user_data(context);

    (void)argc;
    sqlite3_result_value(context, argv[VALUE]);
    sql->tags.met |=
        (uint8_t)(tags_converting(argv[VALUE]) & (unsigned)sqlite3_value_int(argv[TAGS]));
    sql_function_end(context, sql,
                     meeting_check(sql, (const char *)sqlite3_value_text(argv[NAME])));
}

static void
tag_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    sqlite3_result_int(context, (int)sql_tag_of_value(argv[0]));
}

/* ---- registering ----------------------------------------------------------------------------- */

static const struct {
    const char *name;
    int argc;
    void (*run)(sqlite3_context *, int, sqlite3_value **);
} functions[] = {{SQL_IS_FUNCTION, 4, is_function},
                 {SQL_IS_FUNCTION, 5, is_function},
                 {SQL_MEETS_FUNCTION, 3, meets_function},
                 {SQL_TAG_FUNCTION, 1, tag_function}};
enum { FUNCTION_COUNT = sizeof(functions) / sizeof(*functions) };
enum { FUNCTION_FLAGS = SQL_STORED_FLAGS | SQLITE_SUBTYPE };

kiln_status
sql_tags_register(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < FUNCTION_COUNT && rc == KILN_OK; i++)
        rc = sql_function_register(sql, functions[i].name, functions[i].argc, FUNCTION_FLAGS,
                                   functions[i].run);
    return rc;
}

int
sql_tags_register_bare(kiln_sql *sql)
{
    int code = SQLITE_OK;

    for (size_t i = 0; i < FUNCTION_COUNT && code == SQLITE_OK; i++)
        code = sqlite3_create_function(sql->sqlite, functions[i].name, functions[i].argc,
                                       SQLITE_UTF8 | FUNCTION_FLAGS, sql, functions[i].run, NULL,
                                       NULL);
    return code;
}

bool
sql_tags_are_needed(const kiln_sql *sql)
{
    return sql_has_seen(sql, SQL_SEEN_TAGS);
}

bool
sql_may_be_json(const kiln_datum *value)
{
    const char *text = value->data;

    for (uint32_t i = 0; value->type == KILN_TEXT && i < value->size; i++)
        if ((uint8_t)text[i] > ' ')
            return text[i] == '{' || text[i] == '[';
    return false;
}
