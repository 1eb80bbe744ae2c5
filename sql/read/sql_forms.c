/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_forms.c -- see sql/read/sql_forms.h. */
#include "sql/read/sql_forms.h"

#include "sql/sql_read_internal.h"

enum { YEAR_MAX = 9999, EPOCH_YEAR = 1970 };

struct forms {
    kiln_datum values[SQL_FORMS]; /* null where the value has no such form */
    char number[SQL_TIME_BYTES], instant[SQL_TIME_BYTES];
};

static bool
is_number(const kiln_datum *value)
{
    return value->type == KILN_INT || value->type == KILN_DOUBLE;
}

/* Most words fail at their first byte. */
static bool
time_parse(const kiln_datum *text, int64_t *time_out)
{
    return text->size > 0 && *(const uint8_t *)text->data <= '9' &&
           sql_time_parse(text->data, text->size, time_out);
}

/* It converts a copy, because SQLite may use the value again.  False if memory is short. */
static bool
number_write(sqlite3_value *value, char text_out[SQL_TIME_BYTES])
{
    sqlite3_value *copy = sqlite3_value_dup(value);
    const unsigned char *text = copy != NULL ? sqlite3_value_text(copy) : NULL;

    sqlite3_snprintf(SQL_TIME_BYTES, text_out, "%s", text);
    sqlite3_value_free(copy);
    return text != NULL;
}

/* Returns false if memory is short. */
static bool
forms_find(sqlite3_value *value, struct forms *forms)
{
    kiln_datum *values = memset(forms->values, 0, sizeof(forms->values));
    const kiln_datum *text = &values[SQL_FORM_SAME];
    kiln_datum number;
    int64_t parsed;

    if (!sql_datum_of_value(value, &values[SQL_FORM_SAME]) || !sql_number_of_value(value, &number))
        return false;
    if (is_number(&values[SQL_FORM_SAME])) {
        if (!number_write(value, forms->number))
            return false;
        values[SQL_FORM_AFFINITY] =
            (kiln_datum){KILN_TEXT, (uint32_t)strlen(forms->number), .data = forms->number};
        text = &values[SQL_FORM_AFFINITY];
    } else if (is_number(&number)) {
        values[SQL_FORM_AFFINITY] = number;
    }
    if (text->type != KILN_TEXT)
        return true;
    if (sql_boolean_parse(text->data, text->size, &parsed))
        values[SQL_FORM_BOOLEAN] = (kiln_datum){.type = KILN_INT, .integer = parsed};
    if (time_parse(text, &parsed))
        values[SQL_FORM_INSTANT] = (kiln_datum){
            KILN_TEXT, (uint32_t)sql_time_format(parsed, forms->instant), .data = forms->instant};
    return true;
}

bool
sql_shown_twin(const kiln_datum *value, kiln_datum *twin_out)
{
    *twin_out = (kiln_datum){.type = KILN_BOOL};
    switch (value->type) {
    case KILN_TEXT:
        twin_out->type = KILN_DATETIME;
        return value->size > 10 && time_parse(value, &twin_out->integer);
    case KILN_DOUBLE:
        twin_out->integer = value->real == 1;
        return value->real == 0 || value->real == 1;
    case KILN_INT:
        twin_out->integer = value->integer;
        return value->integer == 0 || value->integer == 1;
    default: return false;
    }
}

bool
sql_has_one_form(const kiln_datum *value)
{
    return value->type == KILN_TEXT && !sql_may_be_number(value) && !sql_may_be_json(value) &&
           !sql_boolean_parse(value->data, value->size, &(int64_t){0});
}

bool
sql_converts_no_text(const kiln_datum *value)
{
    return !is_number(value) && !sql_may_be_json(value) && !sql_shown_twin(value, &(kiln_datum){0});
}

/* ---- functions ------------------------------------------------------------------------------- */

static void
form_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    const int form = sqlite3_value_int(argv[1]);
    struct forms forms;

    (void)argc;
    if (!forms_find(argv[0], &forms))
        sqlite3_result_error_nomem(context);
    else if (form >= 0 && form < SQL_FORMS)
        sql_result(context, &forms.values[form]);
}

static void
hint_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc, (void)argv;
    sqlite3_result_int(context, 1);
}

int
sql_forms_register(sqlite3 *sqlite)
{
    static const struct {
        const char *name;
        void (*run)(sqlite3_context *, int, sqlite3_value **);
    } functions[] = {{SQL_CONVERTS_FUNCTION, hint_function},
                     {SQL_CONVERTED_FUNCTION, hint_function},
                     {SQL_FORM_FUNCTION, form_function}};
    int code = SQLITE_OK;

    for (size_t i = 0; i < sizeof(functions) / sizeof(*functions) && code == SQLITE_OK; i++)
        code = sqlite3_create_function(sqlite, functions[i].name, 2, SQLITE_UTF8 | SQL_STORED_FLAGS,
                                       NULL, functions[i].run, NULL, NULL);
    return code;
}

int
sql_forms_find(const char *name, void (**function_out)(sqlite3_context *, int, sqlite3_value **))
{
    *function_out = hint_function;
    if (strcmp(name, SQL_CONVERTS_FUNCTION) == 0)
        return SQL_HINT_CONVERTS;
    return strcmp(name, SQL_CONVERTED_FUNCTION) == 0 ? SQL_HINT_CONVERTED : 0;
}

/* ---- searching ------------------------------------------------------------------------------- */

/* The list begins with the value itself, which a hash join uses. */
static kiln_status
list_bind(const struct sql_binding *binding, sqlite3_value *value, int form_count,
          kiln_datum *list_out)
{
    kiln_datum *values = sql_arena_take(binding->arena, sizeof(*values) * 2 * SQL_FORMS);
    struct forms forms;
    uint32_t count = 0;

    if (values == NULL || !forms_find(value, &forms))
        return sql_no_memory(binding->sql);
    for (kiln_datum *form = forms.values; form < forms.values + form_count; form++) {
        if (form->type == KILN_DATUM_NULL)
            continue;
        if (!sql_arena_keep(binding->arena, form))
            return sql_no_memory(binding->sql);
        values[count++] = *form;
        count += sql_shown_twin(form, &values[count]);
    }
    *list_out = (kiln_datum){.type = KILN_DATUM_LIST, .size = count, .list = values};
    return KILN_OK;
}

kiln_status
sql_forms_bind(const struct sql_binding *binding, const struct sql_column *column,
               const struct sql_condition *condition, sqlite3_value *value, uint8_t *op_out,
               kiln_datum *datum_out)
{
    const int hint = condition->hint;

    if (!sql_datum_of_value(value, datum_out))
        return sql_no_memory(binding->sql);
    *op_out = datum_out->type == KILN_DATUM_NULL ? SQL_NEVER : SQL_ALWAYS;
    if (*op_out == SQL_NEVER || sql_may_be_json(datum_out) || column->collation != NULL)
        return KILN_OK;
    if (!sql_column_is_widened(column)) {
        if (datum_out->type == KILN_TEXT && sql_converts_no_text(datum_out))
            *op_out = KILN_OP_EQ;
        return KILN_OK;
    }
    if (hint == SQL_HINT_CONVERTED && sql_shown_twin(datum_out, &(kiln_datum){0}))
        return KILN_OK; /* texts have many spellings for it */
    *op_out = KILN_OP_IN;
    const bool lacks_affinity =
        !binding->sql->owns_sqlite && sqlite3_value_frombind(value) && !condition->casts;

    if (hint == SQL_HINT_CONVERTED && is_number(datum_out) && !lacks_affinity)
        *op_out |= SQL_OR_DIGITS;
    return list_bind(binding, value, condition->exact ? SQL_FORM_AFFINITY + 1 : SQL_FORMS,
                     datum_out);
}

/* ---- hashing --------------------------------------------------------------------------------- */

/* An instant equals its count of microseconds, and the first of a year also equals that year.  So
 * a year has the key of that count.  The count for 1970 is 0, which is a year itself. */
static double
year_resolve(double number)
{
    char text[sizeof("0000")];
    int64_t year, time = 0;

    if (!sql_double_is_integer(number, &year) || year < 0 || year > YEAR_MAX)
        return number;
    sqlite3_snprintf(sizeof(text), text, "%04d", year == EPOCH_YEAR ? 0 : (int)year);
    (void)sql_time_parse(text, strlen(text), &time);
    return (double)time;
}

void
sql_forms_key(kiln_datum *key)
{
    const char *text = key->data;
    double number = key->type == KILN_DOUBLE ? key->real : (double)key->integer;
    int64_t parsed;

    if (key->type == KILN_DATUM_NULL || key->type == KILN_BYTES)
        return;
    if (key->type == KILN_GROUP || sql_may_be_json(key)) {
        *key = (kiln_datum){.type = KILN_INT};
        return;
    }
    while (key->type == KILN_TEXT && key->size > 0 && text[key->size - 1] == ' ')
        key->size--;
    if (key->type == KILN_TEXT && !sql_text_is_number(key, &number)) {
        if (!sql_boolean_parse(text, key->size, &parsed) && !time_parse(key, &parsed)) {
            sql_key_loosen(key, false);
            return;
        }
        number = (double)parsed;
    }
    *key = (kiln_datum){.type = KILN_DOUBLE, .real = year_resolve(number)};
    sql_key_loosen(key, false);
}
