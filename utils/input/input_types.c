/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_types.c -- from the evidence of the survey to fields of the dictionary. */
#include <string.h>

#include "engine/records/store/records_loader.h"
#include "kiln_frontend.h"
#include "utils/formats/kiln_value.h"
#include "utils/input/input_internal.h"
#include "utils/input/input_source.h"

enum {
    SAW_SCALAR = INPUT_SAW_TEXT | INPUT_SAW_LITERAL,
    SAW_VALUE = SAW_SCALAR | INPUT_SAW_GROUP | INPUT_SAW_EMPTY,
};

/* ---- declarations ---------------------------------------------------------------------------- */

/* One NAME:TYPE of --type. */
static ftk_status
type_declare(void *context, struct ftk_text name, struct ftk_text type_name)
{
    struct utils_input *input = context;
    bool json = type_name.size == 4 && memcmp(type_name.bytes, "json", 4) == 0;
    kiln_type type = json ? KILN_TEXT : utils_type_find(type_name.bytes, type_name.size);
    char shown[INPUT_SHOWN_MAX], fitted[KILN_NAME_MAX + 1];
    struct input_field *field;
    uint32_t index;
    ftk_status rc;

    if (type == 0)
        return FTK_FAIL(FTK_INVALID,
                        "\"%s\" is not text, int, double, bool, bytes, datetime, "
                        "group, any or json",
                        input__show(shown, type_name));
    if (name.size == 1 && name.bytes[0] == '*') {
        input->default_type = type;
        return FTK_OK;
    }
    name = ftk_json_key_fit(name, fitted);
    if (input->format == INPUT_CSV && !input__field_find(&input->fields, name, &index))
        return input->options.several
                   ? FTK_OK
                   : FTK_FAIL(FTK_INVALID, "there is no column \"%s\"", input__show(shown, name));
    FTK_TRY(input__field_add(&input->fields, name, &index));
    field = input__field(&input->fields, index);
    if (field->kind != INPUT_KEY_FIELD)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "%s is not a field", input__show(shown, name)));
    field->type = type;
    field->declared = true;
    field->required = field->column;
    field->json = json;
out:
    return rc;
}

/* A name may contain commas and colons, so an entry ends at the first comma after a colon and a
 * word without spaces. */
ftk_status
input__types_each(const char *list,
                  ftk_status (*each)(void *context, struct ftk_text name,
                                     struct ftk_text type_name),
                  void *context)
{
    const char *at = list, *colon, *end;
    ftk_status rc = FTK_OK;

    for (; at != NULL; at = *end != 0 ? end + 1 : NULL) {
        colon = strchr(at, ':');
        if (colon == NULL)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the list has the form NAME:TYPE,..."));
        while (colon[strcspn(colon + 1, " ,:") + 1] == ' ' && strchr(colon + 1, ':') != NULL)
            colon = strchr(colon + 1, ':');
        end = strchrnul(colon, ',');
        colon = memrchr(at, ':', (size_t)(end - at));
        FTK_TRY(each(context, (struct ftk_text){at, (size_t)(colon - at)},
                     (struct ftk_text){colon + 1, (size_t)(end - colon) - 1}));
    }
out:
    return utils_error_at(rc, "--type");
}

ftk_status
input__types_declare(struct utils_input *input)
{
    return input__types_each(input->options.types, type_declare, input);
}

/* ---- inference ------------------------------------------------------------------------------- */

/* The style that reads all numbers of a field, or FTK_DECIMAL_STYLE_COUNT if none or several do.
 * Without --decimal, a grouping mark alone proves nothing: 192.168.100.200 is no number. */
static enum ftk_decimal_style
style_infer(const struct utils_input *input, const struct input_field *field)
{
    uint32_t numbers = field->evidence.readings & INPUT_AS_ANY_NUMBER;

    if (input->options.decimal != 0 && (field->evidence.saw & INPUT_SAW_TEXT) != 0)
        return input->options.decimal == ',' ? FTK_DECIMAL_COMMA : FTK_DECIMAL_POINT;
    if ((numbers & INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN)) != 0)
        return FTK_DECIMAL_PLAIN;
    if (numbers == INPUT_AS_DOUBLE(FTK_DECIMAL_POINT))
        return FTK_DECIMAL_POINT;
    if (numbers == INPUT_AS_DOUBLE(FTK_DECIMAL_COMMA) && input->dialect.separator == ';')
        return FTK_DECIMAL_COMMA;
    return FTK_DECIMAL_STYLE_COUNT;
}

bool
input__point_is_doubtful(const struct utils_input *input, const struct input_field *field)
{
    uint32_t readings = field->evidence.readings;

    return input->dialect.separator == ';' && input->options.decimal == 0 && !input->dumped &&
           (readings & INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN)) == INPUT_AS_DOUBLE(FTK_DECIMAL_PLAIN) &&
           (readings & INPUT_AS_INT(FTK_DECIMAL_COMMA)) != 0;
}

/* The order of day and month is taken only if some value rules out the other one. */
static enum ftk_date_order
order_infer(const struct utils_input *input, const struct input_field *field)
{
    switch (field->evidence.readings & INPUT_AS_ANY_DATE) {
    case INPUT_AS_DAY_FIRST: return FTK_DATE_DAY_FIRST;
    case INPUT_AS_MONTH_FIRST: return FTK_DATE_MONTH_FIRST;
    default: return input->dates.order;
    }
}

kiln_type
input__type_infer(const struct utils_input *input, const struct input_field *field)
{
    const struct input_evidence *evidence = &field->evidence;
    enum ftk_decimal_style style = style_infer(input, field);
    uint32_t readings = evidence->readings, kinds = evidence->saw & INPUT_SAW_KINDS;

    if (field->json || (input->first_format && (evidence->saw & INPUT_SAW_NESTED_ARRAY) != 0))
        return KILN_TEXT;
    if ((kinds & (kinds - 1)) != 0)
        return input->first_format ? KILN_TEXT : KILN_ANY;
    if ((evidence->saw & INPUT_SAW_GROUP) != 0)
        return KILN_GROUP;
    if (evidence->tag != 0)
        return evidence->tag;
    if (evidence->judged == 0 ||
        ((evidence->saw & INPUT_SAW_EMPTY) != 0 && (evidence->saw & INPUT_SAW_LITERAL) != 0))
        return KILN_TEXT;
    if ((readings & INPUT_AS_DATE) != 0 && input->dates.pattern != NULL)
        return KILN_DATETIME;
    if (style != FTK_DECIMAL_STYLE_COUNT && (readings & INPUT_AS_INT(style)) != 0)
        return KILN_INT;
    if (style != FTK_DECIMAL_STYLE_COUNT && (readings & INPUT_AS_DOUBLE(style)) != 0 &&
        (evidence->saw & (INPUT_SAW_DIGITS | INPUT_SAW_LITERAL)) != 0 &&
        !input__point_is_doubtful(input, field))
        return KILN_DOUBLE;
    if ((readings & INPUT_AS_BOOL) != 0)
        return KILN_BOOL;
    if ((readings & INPUT_AS_DATE) != 0 ||
        ((readings & INPUT_AS_ANY_DATE) != 0 && order_infer(input, field) != FTK_DATE_UNAMBIGUOUS))
        return KILN_DATETIME;
    if (kinds == INPUT_SAW_KIND(KILN_INT) && !input->first_format) /* no one type is exact */
        return KILN_ANY;
    return KILN_TEXT;
}

/* ---- several files --------------------------------------------------------------------------- */

static bool
has_values(const struct input_field *field)
{
    return (field->evidence.saw & (field->column ? SAW_VALUE & ~INPUT_SAW_EMPTY : SAW_VALUE)) != 0;
}

/* Add the other types that hold the values of a field whose own type is int or text. */
static void
alternatives_add(const struct utils_input *input, const struct input_field *field,
                 struct input_column *column)
{
    const enum ftk_decimal_style style = style_infer(input, field);
    const uint32_t readings = field->evidence.readings;
    /* A mark that may group digits is settled only by a file with the same convention. */
    const uint32_t usual =
        INPUT_AS_NUMBER(input->dialect.separator == ';' ? FTK_DECIMAL_COMMA : FTK_DECIMAL_POINT);

    if (style != FTK_DECIMAL_STYLE_COUNT && (readings & INPUT_AS_DOUBLE(style)) != 0 &&
        !input__point_is_doubtful(input, field)) {
        column->holds |= INPUT_HOLDS(KILN_DOUBLE);
    } else if ((column->holds & INPUT_HOLDS(KILN_INT)) == 0 && (readings & usual) != 0) {
        column->doubtful |= INPUT_HOLDS(KILN_DOUBLE);
        column->excluded |= INPUT_AS_ANY_NUMBER & ~usual;
    }
    if ((readings & INPUT_AS_DATE) != 0)
        column->holds |= INPUT_HOLDS(KILN_DATETIME);
    else if ((readings & INPUT_AS_ANY_DATE) != 0)
        column->doubtful |= INPUT_HOLDS(KILN_DATETIME);
    column->holds |= column->doubtful;
}

static struct input_column
field_describe(const struct utils_input *input, const struct input_field *field)
{
    const struct input_evidence *evidence = &field->evidence;
    const kiln_type own = input__type_infer(input, field);
    struct input_column column = {.name = input__field_name(&input->fields, field),
                                  .holds = INPUT_HOLDS(own),
                                  .excluded = INPUT_AS_ANYTHING & ~evidence->readings};

    column.declared = field->declared || (input->default_type != 0 && own != KILN_GROUP);
    if (column.declared) {
        column.holds = INPUT_HOLDS(field->declared ? field->type : input->default_type);
    } else if (!has_values(field)) {
        column.holds = INPUT_HOLDS_ALL;
    } else if (own != KILN_GROUP && own != KILN_ANY && evidence->tag == 0) {
        if ((evidence->saw & INPUT_SAW_LITERAL) == 0) /* cells and strings are text already */
            column.holds |= INPUT_HOLDS(KILN_TEXT);
        if ((own == KILN_INT || own == KILN_TEXT) && evidence->judged > 0)
            alternatives_add(input, field, &column);
    }
    return column;
}

ftk_status
input__fields_describe(const struct utils_input *input, struct input_columns *columns)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < input__field_count(&input->fields) && rc == FTK_OK; i++) {
        const struct input_field *field = input__field(&input->fields, i);

        if (field->kind == INPUT_KEY_FIELD &&
            (field->declared || field->required || has_values(field))) {
            const struct input_column column = field_describe(input, field);

            rc = input_columns_add(columns, &column);
        }
    }
    return rc;
}

/* The type that all files of the load give a field, or 0.  The field adopts their declaration, and
 * their readings if its own leave a doubt. */
static kiln_type
merged_adopt(const struct utils_input *input, struct input_field *field)
{
    struct input_column merged;
    const kiln_type type =
        input_columns_type(input->merged, input__field_name(&input->fields, field), &merged);

    if (type != 0 && type != KILN_ANY && type != KILN_TEXT &&
        (field->evidence.readings & ~merged.excluded) != 0 &&
        input__type_infer(input, field) == KILN_TEXT)
        field->evidence.readings &= ~merged.excluded;
    if (merged.declared && !field->declared) {
        field->declared = true;
        field->type = type;
    }
    return type == KILN_ANY && input->first_format ? KILN_TEXT : type;
}

/* ---- binding --------------------------------------------------------------------------------- */

/* Whether a field that exists with another type than the inferred one suits the values. */
static bool
type_suits(const struct utils_input *input, const struct input_field *field, kiln_type type,
           kiln_type inferred)
{
    const struct input_example *examples[] = {&field->evidence.first, &field->evidence.odd};
    uint32_t saw = field->evidence.saw;
    struct input_field trial = *field;
    struct ftk_buffer scratch = {0};
    bool suits = true;
    kiln_item item;

    if (inferred != input__type_infer(input, field) && input->merged != NULL)
        return false; /* another file needs the wider type */
    if (type == KILN_ANY || inferred == KILN_ANY)
        return type == KILN_ANY && input->format != INPUT_CSV;
    if (type == KILN_GROUP)
        return input->format == INPUT_CSV && field->evidence.readings != INPUT_AS_ANYTHING
                   ? examples[0]->text[0] == '{'
                   : (saw & SAW_SCALAR) == 0 && !field->json;
    if (inferred == KILN_GROUP || field->json || field->evidence.tag != 0)
        return false;
    if (field->evidence.judged == 0)
        return true;
    if ((type == KILN_TEXT && (saw & INPUT_SAW_TEXT) == 0) ||
        (type == KILN_INT && (saw & INPUT_SAW_FRACTION) != 0))
        return false;
    /* Inference overrides another container's type, unless the values need it or are its dump. */
    if (input->options.infer && !input->dumped && type != KILN_BYTES && type != KILN_DATETIME &&
        !(type == KILN_DOUBLE && inferred == KILN_INT))
        return false;
    trial.type = type;
    for (size_t i = 0; i < 2 && suits; i++) {
        const struct ftk_text value = {examples[i]->text, examples[i]->size};

        suits = value.size == 0 || input__convert(input, &trial, value, &scratch, &item);
    }
    ftk_buffer_release(&scratch);
    return suits;
}

/*
 * A field that the container already uses, or that the user has defined, keeps its type.  If only
 * other containers use it and its type does not suit, this container gets a local field.
 */
static ftk_status
field_resolve(struct utils_input *input, kiln_txn *txn, struct input_field *field, kiln_type wanted)
{
    const char *name = input__field_name(&input->fields, field);
    bool create = input->options.create, unsuited = false;
    kiln_field found = 0;
    kiln_type type = 0;
    ftk_status rc = kiln_container_field_find(txn, input->container, name, &found, &type);

    if (rc == FTK_NOTFOUND && !create)
        return FTK_FAIL(rc, "there is no field '%s'; --create defines what is missing", name);
    if (rc == FTK_OK && type != wanted && create)
        unsuited = field->declared || !type_suits(input, field, type, wanted);
    if (rc == FTK_NOTFOUND || unsuited) {
        uint32_t flags = !field->declared     ? KILN_FIELD_INFERRED
                         : wanted == KILN_ANY ? KILN_FIELD_WIDEN
                                              : 0;

        rc = kiln_container_field_define(txn, input->container, name, wanted, flags, &field->field);
        field->defined = rc == FTK_OK;
        rc = rc == FTK_EXISTS && found != 0 ? FTK_OK : rc;
    }
    if (rc != FTK_OK)
        return rc;
    if (field->declared && !field->defined && type != wanted)
        return FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, not %s", name,
                        utils_type_name(type), utils_type_name(wanted));
    field->field = field->defined ? field->field : found;
    field->type = field->defined ? wanted : type;
    field->json &= field->type == KILN_TEXT;
    return FTK_OK;
}

static bool
is_scalar(kiln_type type)
{
    return type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL || type == KILN_DATETIME;
}

/* Decide how a bound field takes values that do not fit.  A text field that cannot be widened takes
 * objects and nested arrays as their JSON text. */
static ftk_status
field_adapt(const struct utils_input *input, kiln_txn *txn, struct input_field *field)
{
    const uint32_t saw = field->evidence.saw;
    kiln_field_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_field_describe(txn, field->field, &info);
    const bool inferred = (info.flags & KILN_FIELD_INFERRED) != 0 && !field->declared;

    field->widens = inferred && input->options.create && !input->first_format &&
                    (field->type != KILN_DATETIME || input->options.date_format == NULL) &&
                    (field->column ? is_scalar(field->type) : input->options.decimal == 0);
    if (field->column && field->type == KILN_ANY && !field->declared) {
        field->base = records_loader_base(txn, field->field);
        field->widened = is_scalar(field->base);
        if (!field->widened && input_columns_type(input->merged, info.name, NULL) == KILN_ANY) {
            field->widened = true;
            field->base = input__type_infer(input, field);
        }
    }
    field->text_cells = field->type == KILN_ANY && info.container != 0 && !field->declared;
    field->json |= field->type == KILN_TEXT && !field->widens && input->options.infer &&
                   ((saw & INPUT_SAW_NESTED_ARRAY) != 0 ||
                    ((saw & INPUT_SAW_GROUP) != 0 && (saw & (SAW_SCALAR | INPUT_SAW_EMPTY)) != 0));
    return rc;
}

/* Records that wait in other chunks have this field, so it is widened and never replaced. */
static ftk_status
field_widen(kiln_txn *txn, struct input_field *field)
{
    kiln_field_info info = {.size = sizeof(info)};
    ftk_status rc = kiln_field_describe(txn, field->field, &info);

    if (rc == FTK_OK)
        rc = kiln_container_field_define(txn, info.container, info.name, KILN_ANY, KILN_FIELD_WIDEN,
                                         &info.field);
    FTK_ASSERT(rc != FTK_OK || info.field == field->field);
    field->dates = field->type == KILN_DATETIME;
    field->widened = field->column;
    field->base = field->type;
    field->type = KILN_ANY;
    field->widens = false;
    return input__fail_at(rc, field->place);
}

/* On standard input the first JSON value sets the type if it holds the others: 1 and 2.0. */
static bool
starts_as_int(const struct utils_input *input, const struct input_field *field)
{
    const struct ftk_text first = {field->evidence.first.text, field->evidence.first.size};
    uint32_t saw = field->evidence.saw;

    return field->evidence.tag == 0 && (saw & INPUT_SAW_FRACTION) == 0 &&
           input__readings(input, first, INPUT_AS_INT(FTK_DECIMAL_PLAIN), &saw) != 0;
}

static ftk_status
field_bind(struct utils_input *input, kiln_txn *txn, struct input_field *field)
{
    const kiln_type merged = merged_adopt(input, field);
    enum ftk_decimal_style style = style_infer(input, field);
    kiln_type wanted = merged != 0 ? merged : input__type_infer(input, field);
    char shown[INPUT_SHOWN_MAX];
    ftk_status rc;

    field->style = style != FTK_DECIMAL_STYLE_COUNT ? style : FTK_DECIMAL_PLAIN;
    field->order = order_infer(input, field);
    if (!field->declared && input->default_type != 0 && wanted != KILN_GROUP) {
        field->declared = true;
        field->type = input->default_type;
    }
    if (field->declared)
        wanted = field->type;
    else if (field->column && !input->options.infer)
        wanted = KILN_TEXT;
    else if (wanted == KILN_DOUBLE && !input->options.infer && starts_as_int(input, field))
        wanted = KILN_INT;
    rc = field_resolve(input, txn, field, wanted);
    if (rc == FTK_OK)
        rc = field_adapt(input, txn, field);
    if (rc == FTK_INVALID && !field->declared)
        rc = utils_error_at(rc, "\"%s\"",
                            input__show(shown, input__field_key(&input->fields, field)));
    return input__fail_at(rc, field->place);
}

ftk_status
input__fields_bind(struct utils_input *input, kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < input__field_count(&input->fields) && rc == FTK_OK; i++) {
        struct input_field *field = input__field(&input->fields, i);

        if (field->field == 0 && field->kind == INPUT_KEY_FIELD &&
            (field->required || has_values(field)))
            rc = field_bind(input, txn, field);
        else if (field->widens && (field->evidence.saw & INPUT_SAW_MISFIT) != 0)
            rc = field_widen(txn, field);
    }
    return rc;
}

ftk_status
utils_input_bind(struct utils_input *input, kiln_txn *txn, kiln_container container)
{
    uint32_t format_max;
    ftk_status rc = kiln_dictionary_format(txn, NULL, &format_max);

    input->container = container;
    input->first_format = format_max == 1;
    return rc == FTK_OK ? input__fields_bind(input, txn) : rc;
}
