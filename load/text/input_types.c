/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_types.c -- from the evidence of the survey to fields of the dictionary. */
#include <string.h>

#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

enum {
    SAW_SCALAR = INPUT_SAW_TEXT | INPUT_SAW_LITERAL,
    SAW_VALUE = SAW_SCALAR | INPUT_SAW_GROUP | INPUT_SAW_EMPTY,
};

/* ---- declarations ---------------------------------------------------------------------------- */

/* *name_inout gets the spelling of the header. */
static bool
column_find(const struct load_input *input, struct ftk_text *name_inout)
{
    uint32_t index;

    if (input__field_find(&input->fields, *name_inout, &index))
        return true;
    for (index = 0; index < input__field_count(&input->fields); index++) {
        const struct ftk_text key =
            input__field_key(&input->fields, input__field(&input->fields, index));

        if (input__texts_match(key, *name_inout)) {
            *name_inout = key;
            return true;
        }
    }
    return false;
}

/* One NAME:TYPE of --type. */
static ftk_status
type_declare(void *context, struct ftk_text name, struct ftk_text type_name)
{
    struct load_input *input = context;
    bool json = type_name.size == 4 && memcmp(type_name.bytes, "json", 4) == 0;
    kiln_type type = json ? KILN_TEXT : load_type_find(type_name.bytes, type_name.size);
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
    if (input->format == INPUT_CSV && !column_find(input, &name))
        return input->options.several || input->options.has_folders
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
    field->in_header = false;
out:
    return rc;
}

ftk_status
input__types_declare(struct load_input *input)
{
    char name[KILN_NAME_MAX + 1];
    kiln_type type;
    ftk_status rc = FTK_OK;

    for (const char *list = input->options.chosen;
         rc == FTK_OK && load_fields_next(&list, name, &type);)
        if (type != 0)
            rc =
                type_declare(input, (struct ftk_text){name, strlen(name)},
                             (struct ftk_text){load_type_name(type), strlen(load_type_name(type))});
    return rc == FTK_OK ? input__types_each(input->options.types, type_declare, input) : rc;
}

/* ---- inference ------------------------------------------------------------------------------- */

/* The style that reads all numbers of a field, or FTK_DECIMAL_STYLE_COUNT if none or several do.
 * Without --decimal, a grouping mark alone proves nothing: 192.168.100.200 is no number. */
static enum ftk_decimal_style
style_infer(const struct load_input *input, const struct input_field *field)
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

void
input__marks_observe(struct load_input *input)
{
    input->has_decimal_comma = input->dialect.separator == ';';
    for (uint32_t i = 0; input->format == INPUT_CSV && i < input__field_count(&input->fields);
         i++) {
        const uint32_t readings = input__field(&input->fields, i)->evidence.readings;

        input->has_decimal_comma |= readings == INPUT_AS_DOUBLE(FTK_DECIMAL_COMMA);
    }
}

/* Whether numbers such as 1.234 could also have a point that groups digits. */
static bool
point_is_doubtful(const struct load_input *input, const struct input_field *field)
{
    uint32_t readings = field->evidence.readings;

    return input->has_decimal_comma && input->options.decimal == 0 && !input->dumped &&
           (readings & INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN)) == INPUT_AS_DOUBLE(FTK_DECIMAL_PLAIN) &&
           (readings & INPUT_AS_INT(FTK_DECIMAL_COMMA)) != 0;
}

/* The order of day and month is taken only if some value rules out the other one. */
static enum ftk_date_order
order_infer(const struct load_input *input, const struct input_field *field)
{
    switch (field->evidence.readings & INPUT_AS_ANY_DATE) {
    case INPUT_AS_DAY_FIRST: return FTK_DATE_DAY_FIRST;
    case INPUT_AS_MONTH_FIRST: return FTK_DATE_MONTH_FIRST;
    default: return input->dates.order;
    }
}

kiln_type
input__type_infer(const struct load_input *input, const struct input_field *field)
{
    const struct input_evidence *evidence = &field->evidence;
    enum ftk_decimal_style style = style_infer(input, field);
    uint32_t readings = evidence->readings, kinds = evidence->saw & INPUT_SAW_KINDS;

    if (field->json)
        return KILN_TEXT;
    if ((kinds & (kinds - 1)) != 0)
        return KILN_ANY;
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
        !point_is_doubtful(input, field))
        return KILN_DOUBLE;
    if ((readings & INPUT_AS_BOOL) != 0)
        return KILN_BOOL;
    if ((readings & INPUT_AS_DATE) != 0 ||
        ((readings & INPUT_AS_ANY_DATE) != 0 && order_infer(input, field) != FTK_DATE_UNAMBIGUOUS))
        return KILN_DATETIME;
    if (kinds == INPUT_SAW_KIND(KILN_INT)) /* no one type is exact */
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
alternatives_add(const struct load_input *input, const struct input_field *field,
                 struct input_column *column)
{
    const enum ftk_decimal_style style = style_infer(input, field);
    const uint32_t readings = field->evidence.readings;
    /* A mark that may group digits is settled only by a file with the same convention. */
    const bool has_commas = input->dialect.separator == ';' || point_is_doubtful(input, field);
    const uint32_t usual = INPUT_AS_NUMBER(has_commas ? FTK_DECIMAL_COMMA : FTK_DECIMAL_POINT);

    if (field->evidence.first.size == 3 && memcmp(field->evidence.first.text, "Nan", 3) == 0)
        return; /* without any number, that is a name */
    if (style != FTK_DECIMAL_STYLE_COUNT && (readings & INPUT_AS_DOUBLE(style)) != 0 &&
        !point_is_doubtful(input, field)) {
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

static uint8_t
origin_infer(const struct load_input *input, const struct input_field *field, kiln_type type)
{
    if (type == KILN_TEXT || type == KILN_GROUP || type == KILN_ANY ||
        (field->evidence.saw & INPUT_SAW_LITERAL) != 0 || field->evidence.tag != 0)
        return KILN_ORIGIN_TYPED;
    if (!field->column)
        return KILN_ORIGIN_LITERAL;
    return input->sampled || input->dates.pattern != NULL ? KILN_ORIGIN_VARIOUS
                                                          : input__origin(&field->evidence, type);
}

/* `lists_keys`: the keys of JSON records are listed.  Otherwise the records show their order. */
static struct input_column
field_describe(const struct load_input *input, const struct input_field *field, bool lists_keys)
{
    const struct input_evidence *evidence = &field->evidence;
    const kiln_type own = input__type_infer(input, field);
    struct input_column column = {.name = input__field_name(&input->fields, field),
                                  .holds = INPUT_HOLDS(own),
                                  .origin = origin_infer(input, field, own),
                                  .excluded = INPUT_AS_ANYTHING & ~evidence->readings};

    if (field->column)
        column.flags = INPUT_COLUMN_TOP | INPUT_COLUMN_TABULAR;
    else if ((evidence->saw & INPUT_SAW_TOP) != 0)
        column.flags = INPUT_COLUMN_KEY | (lists_keys ? INPUT_COLUMN_TOP : 0);
    column.declared = field->declared || (input->default_type != 0 && own != KILN_GROUP);
    if (column.declared) {
        column.holds = INPUT_HOLDS(field->declared ? field->type : input->default_type);
        if (field->in_header)
            column.flags |= INPUT_COLUMN_HEADER;
    } else if (!has_values(field) && !(field->column && input->sampled)) {
        column.holds = INPUT_HOLDS_ALL;
        column.origin = KILN_ORIGIN_NONE;
        if ((evidence->saw & INPUT_SAW_EMPTY) != 0) {
            column.origin = KILN_ORIGIN_EMPTY;
            column.flags |= INPUT_COLUMN_CELLS;
        }
    } else if (own != KILN_GROUP && own != KILN_ANY && evidence->tag == 0) {
        if ((evidence->saw & INPUT_SAW_LITERAL) == 0) /* cells and strings are text already */
            column.holds |= INPUT_HOLDS(KILN_TEXT);
        if ((own == KILN_INT || own == KILN_TEXT) && evidence->judged > 0)
            alternatives_add(input, field, &column);
        if (own == KILN_TEXT && (column.holds & ~column.doubtful) != INPUT_HOLDS(own) &&
            field->column)
            column.origin = KILN_ORIGIN_VARIOUS; /* only NaN */
        if (field->column && column.origin != KILN_ORIGIN_TYPED)
            column.flags |= INPUT_COLUMN_CELLS;
    }
    return column;
}

/* Has a top-level key another type than the nested key of its name? */
static bool
has_other_namesake(const struct load_input *input, const struct input_field *field)
{
    uint32_t index;

    return (field->evidence.saw & INPUT_SAW_TOP) != 0 &&
           input__key_find(&input->fields, input__field_key(&input->fields, field), true, &index) &&
           input__type_infer(input, field) !=
               input__type_infer(input, input__field(&input->fields, index));
}

/* A namesake needs a listed column to leave alone.  A null has no field of its own, so a record does not show where its column belongs.  And
 * a record would insert a new column among those that the container has.  An export
 * would put a column with a remembered type before those that are not listed. */
static bool
lists_keys(const struct load_input *input)
{
    const uint32_t top_null = INPUT_SAW_TOP | INPUT_SAW_NULL;
    size_t count = 0;
    bool needs_list = input->target != NULL && !input->target->is_empty && !input->target->is_table;

    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const uint32_t saw = input__field(&input->fields, i)->evidence.saw;

        count += (saw & INPUT_SAW_TOP) != 0;
        needs_list |= (saw & top_null) == top_null ||
                      has_other_namesake(input, input__field(&input->fields, i)) ||
                      input__is_zoneless(input, input__field(&input->fields, i));
    }
    return needs_list && count < KILN_COLUMNS_TOP_MAX;
}

bool
input__is_omitted(const struct load_input *input, const struct input_fields *fields,
                  struct input_field *field)
{
    if (!field->is_looked_up)
        field->is_omitted = input->options.chosen != NULL && field->kind == INPUT_KEY_FIELD &&
                            !load_fields_have(input->options.chosen,
                                              input__field_name(fields, field), &(kiln_type){0});
    field->is_looked_up = true;
    return field->is_omitted;
}

static bool
is_described(const struct load_input *input, struct input_field *field, bool lists)
{
    if (field->kind != INPUT_KEY_FIELD ||
        (field->column && input__is_omitted(input, &input->fields, field)))
        return false;
    return field->required || has_values(field) ||
           (lists && (field->evidence.saw & INPUT_SAW_TOP) != 0);
}

ftk_status
input__fields_describe(const struct load_input *input, struct input_columns *columns)
{
    const bool lists = lists_keys(input);
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < input__field_count(&input->fields) && rc == FTK_OK; i++) {
        struct input_field *field = input__field(&input->fields, i);

        if (is_described(input, field, lists) || (field->declared && !field->column)) {
            const struct input_column column = field_describe(input, field, lists);

            rc = input_columns_add(columns, &column);
        }
    }
    return rc;
}

/* ---- binding --------------------------------------------------------------------------------- */

/* The type that all files of the load give the field, or 0. */
static kiln_type
merged_type(const struct load_input *input, const struct input_field *field)
{
    const struct input_column *merged = input_columns_find(
        input->target->merged, input__field_name(&input->fields, field), field->column);
    const bool applies = merged != NULL && !(field->nested && input_column_is_top(merged));

    return applies && !field->late ? input_column_type(merged) : 0;
}

/* Whether a field that exists with another type than the inferred one suits the values. */
static bool
type_suits(const struct load_input *input, const struct input_field *field, kiln_type type,
           kiln_type inferred)
{
    const struct input_example *examples[] = {&field->evidence.first, &field->evidence.odd};
    uint32_t saw = field->evidence.saw;
    struct input_field trial = *field;
    struct ftk_buffer scratch = {0};
    bool suits = true;
    kiln_item item;

    if (type == KILN_ANY || inferred == KILN_ANY)
        return type == KILN_ANY && input->format != INPUT_CSV;
    if (type == KILN_GROUP)
        return input->format == INPUT_CSV && field->evidence.readings != INPUT_AS_ANYTHING
                   ? examples[0]->text[0] == '{'
                   : (saw & SAW_SCALAR) == 0 && !field->json;
    if (inferred == KILN_GROUP || field->json || field->evidence.tag != 0)
        return false;
    if (field->evidence.judged == 0) /* strings that are all empty are text in one load too */
        return type != KILN_DATETIME || !has_values(field) || field->column ||
               input->options.date_format != NULL;
    if ((type == KILN_TEXT && (saw & INPUT_SAW_TEXT) == 0) ||
        (type == KILN_INT && (saw & INPUT_SAW_FRACTION) != 0))
        return false;
    if (!input->dumped && type != KILN_BYTES && type != KILN_DATETIME &&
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

/* What load_fit needs to know about a field. */
static struct input_column
field_offer(const struct load_input *input, struct input_field *field, bool lists)
{
    const kiln_type merged = merged_type(input, field), own = input__type_infer(input, field);
    const enum ftk_decimal_style style = style_infer(input, field);
    struct input_column column = field_describe(input, field, lists);

    if (!field->late) {
        field->style = style != FTK_DECIMAL_STYLE_COUNT ? style : FTK_DECIMAL_PLAIN;
        field->order = order_infer(input, field);
    }
    column.has_literals = !field->column;
    column.has_date_format = input->options.date_format != NULL;
    column.word = input__example_text(&field->evidence.odd);
    if (field->late)
        column.flags |= INPUT_COLUMN_LATE;
    for (kiln_type type = KILN_TEXT; type <= KILN_ANY && (merged == 0 || merged == own); type++)
        if (type_suits(input, field, type, own))
            column.adopts |= INPUT_HOLDS(type);
    column.borrows = input->dumped ? column.adopts : 0;
    if (own == KILN_INT) /* a dump writes neither of these as an integer */
        column.borrows &= ~(INPUT_HOLDS(KILN_DOUBLE) | INPUT_HOLDS(KILN_DATETIME));
    if (input->options.date_format != NULL && field->column) /* a misfit is then an error */
        column.adopts |= INPUT_HOLDS(KILN_DATETIME) * (own != KILN_TEXT);
    return column;
}

static bool
is_scalar(kiln_type type)
{
    return type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL || type == KILN_DATETIME;
}

/* What SQL's name of a type says about the values of a column that takes any.  The first match
 * decides.  A dump has the values as they were stored, so it needs no conversion. */
static void
meaning_bind(const struct load_input *input, struct input_field *field)
{
    static const struct {
        const char *word;
        kiln_type meant;
    } words[] = {{"ARRAY", 0},
                 {"[]", 0},
                 {"CHAR", 0},
                 {"TEXT", 0},
                 {"POINT", 0},
                 {"INTERVAL", 0},
                 {"RANGE", 0},
                 {"ENUM", 0},
                 {"DATE", KILN_DATETIME},
                 {"TIMESTAMP", KILN_DATETIME},
                 {"DEC", KILN_DOUBLE},
                 {"NUM", KILN_DOUBLE},
                 {"MONEY", KILN_DOUBLE},
                 {"INT", KILN_DOUBLE},
                 {"REAL", KILN_DOUBLE},
                 {"FLOA", KILN_DOUBLE},
                 {"DOUB", KILN_DOUBLE}};
    const char *declared = input->target->declared(input->target->context, field->field);

    for (size_t i = 0; !input->dumped && i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcasestr(declared, words[i].word) != NULL) {
            field->meant = words[i].meant;
            field->means_day = strcasecmp(declared, "DATE") == 0;
            return;
        }
    }
}

/* Decide how a field takes values that do not fit.  A text field that cannot be widened takes
 * objects and nested arrays as their JSON text. */
static void
field_bind(const struct load_input *input, struct input_field *field,
           const struct input_binding *binding)
{
    const uint32_t saw = field->evidence.saw;

    field->listed = true;
    if (!field->column && !has_values(field) && !(input->target->is_table && binding->is_local))
        return;
    field->field = binding->field;
    field->type = binding->field != 0 ? binding->type : field->type;
    field->declared |= binding->is_declared;
    field->defined |= binding->is_new;
    field->is_converted |= binding->is_converted;
    field->widens = !binding->is_fixed && field->type != KILN_ANY &&
                    (field->type != KILN_DATETIME || input->options.date_format == NULL) &&
                    (field->column ? is_scalar(field->type) : input->options.decimal == 0);

    /* In a column that a load has widened, cells have the type that their file gives them. */
    field->widened = field->column && binding->is_widened;
    if (field->widened && !field->late) {
        field->base = input__type_infer(input, field);
        if (!is_scalar(field->base) &&
            (binding->base == KILN_ANY || input->sampled || !has_values(field)))
            field->base = KILN_INT;
    }
    if (!field->column && !field->late && field->type == KILN_DOUBLE)
        field->base = !input->target->has_old_digest ? KILN_INT : binding->base;
    field->text_cells =
        field->type == KILN_ANY && binding->is_local && input->target->is_table && !field->declared;
    if (field->text_cells)
        meaning_bind(input, field);
    field->json &= field->type == KILN_TEXT;
    field->json |= field->type == KILN_TEXT && !field->widens &&
                   ((saw & INPUT_SAW_NESTED_ARRAY) != 0 ||
                    ((saw & INPUT_SAW_GROUP) != 0 && (saw & (SAW_SCALAR | INPUT_SAW_EMPTY)) != 0));
}

static ftk_status
point_check(const struct load_input *input, const struct input_field *field)
{
    const bool is_number =
        field->type == KILN_INT || field->type == KILN_DOUBLE || field->meant == KILN_DOUBLE;

    if (!is_number || !point_is_doubtful(input, field))
        return FTK_OK;
    return input__fail_at(FTK_FAIL(FTK_INVALID,
                                   "the point in '%.40s' may start decimals or group thousands; "
                                   "use --decimal point or --decimal comma",
                                   input__field_name(&input->fields, field)),
                          field->place);
}

static ftk_status
fit_fail(const struct load_input *input, const struct input_field *field, ftk_status status)
{
    char shown[INPUT_SHOWN_MAX];

    if (status == FTK_INVALID && !field->declared)
        status = load_error_at(status, "\"%s\"",
                               input__show(shown, input__field_key(&input->fields, field)));
    return input__fail_at(status, field->place);
}

/* The keys that an option names are the first fields, wherever the file has them. */
static void
keys_sort(const struct input_fields *fields, uint32_t *indexes, size_t count)
{
    for (size_t i = count, at; i-- > 0;) {
        const uint32_t index = indexes[i];
        const struct input_field *field = input__field(fields, index);

        for (at = i; field->declared && !field->column && at + 1 < count; at++) {
            const struct input_place next = input__field(fields, indexes[at + 1])->place;

            if (next.line != field->place.line ? next.line > field->place.line
                                               : next.column > field->place.column)
                break;
            indexes[at] = indexes[at + 1];
        }
        indexes[at] = index;
    }
}

ftk_status
input__fields_bind(struct load_input *input, kiln_txn *txn)
{
    const uint32_t field_count = input__field_count(&input->fields);
    const bool lists = !input->consuming && lists_keys(input);
    struct input_binding *bindings = NULL;
    struct input_column *columns = NULL;
    uint32_t *indexes = NULL;
    size_t count = 0, failed;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&columns, field_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&bindings, field_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&indexes, field_count + 1));
    for (uint32_t i = 0; i < field_count; i++) {
        struct input_field *field = input__field(&input->fields, i);

        if (field->field == 0 && (!field->listed || has_values(field)) &&
            is_described(input, field, lists))
            indexes[count++] = i;
    }
    if (lists)
        keys_sort(&input->fields, indexes, count);
    for (size_t i = 0; i < count; i++)
        columns[i] = field_offer(input, input__field(&input->fields, indexes[i]), lists);
    rc = load_fit(input->target, txn, columns, count, bindings, &failed);
    if (rc != FTK_OK && failed < count)
        rc = fit_fail(input, input__field(&input->fields, indexes[failed]), rc);
    for (size_t i = 0; i < count && rc == FTK_OK; i++) {
        struct input_field *field = input__field(&input->fields, indexes[i]);

        field_bind(input, field, &bindings[i]);
        input->retypes += field->late && field->type != KILN_ANY;
        field->late = false;
        FTK_TRY(point_check(input, field));
        if (bindings[i].type == KILN_DATETIME && !input->target->is_table)
            rc = input__dates_remember(input, field, &bindings[i], txn);
    }
out:
    ftk_free(columns);
    ftk_free(bindings);
    ftk_free(indexes);
    return rc;
}

void
input__misfits_unbind(struct load_input *input)
{
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        struct input_field *field = input__field(&input->fields, i);

        if (!field->widens || (field->evidence.saw & INPUT_SAW_MISFIT) == 0)
            continue;
        field->base = field->type;
        field->field = 0;
        field->type = 0;
        field->widens = false;
        field->late = field->was_widened = true;
        field->evidence = (struct input_evidence){.readings = INPUT_AS_ANYTHING};
    }
}

ftk_status
load_input_bind(void *reader, kiln_txn *txn, struct load_target *target)
{
    struct load_input *input = reader;
    ftk_status rc;

    input->target = target;
    target->is_lenient = input->format == INPUT_CSV && !input__is_copy(&input->dialect);
    FTK_TRY(input__stored_check(input, txn));
    FTK_TRY(input__fields_bind(input, txn));
    if (input->format == INPUT_CSV)
        rc = input__order_choose(input);
out:
    return rc;
}
