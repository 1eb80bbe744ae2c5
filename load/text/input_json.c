/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_json.c -- JSON objects as records; docs/reference/transfer.md has the mapping.
 *
 * One parser serves the survey, which has no record, and the conversion.  It names fields by their
 * index, because a nested object can add a field and move the table.
 */
#include <math.h>
#include <string.h>

#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/text/input_internal.h"

struct parser {
    struct ftk_json_scan json;
    struct input_chunk *chunk;
    const char *key;   /* of the member in hand: the place of an error that is not about syntax */
    uint32_t depth;    /* of groups */
    uint32_t nesting;  /* of objects and arrays */
    bool key_fitted;   /* no field can have the last key, so its field has another name */
    uint32_t previous; /* the last key, from 1 */
    bool in_cell;
};

enum object_kind { OBJECT_RECORD, OBJECT_GROUP, OBJECT_RUN };

/* A key of a nested object hides that it occurred in an outer one, until the object ends. */
struct shadowed {
    uint64_t object;
    uint32_t index;
};

static ftk_status object_read(struct parser *parser, enum object_kind kind);
static ftk_status elements_read(struct parser *parser, uint32_t index, bool marked);

static inline struct input_field *
field_at(const struct parser *parser, uint32_t index)
{
    return input__field(&parser->chunk->fields, index);
}

/* Place an error, if it is one, at the member's key. */
static inline ftk_status
at_key(struct parser *parser, ftk_status status)
{
    if (FTK_UNLIKELY(status != FTK_OK))
        parser->json.at = parser->key;
    return status;
}

/* The field has no type yet, or must be widened.  The caller's thread does either. */
static ftk_status
field_await(struct input_field *field)
{
    field->evidence.saw |= field->field != 0 ? INPUT_SAW_MISFIT : 0;
    return FTK_ANSWER(FTK_WOULDBLOCK, "the field is not bound");
}

static ftk_status
shape_refuse(struct parser *parser, struct input_field *field, const char *shape)
{
    const char *name = input__field_name(&parser->chunk->fields, field);

    if (field->field == 0 || field->widens)
        return field_await(field);
    return at_key(parser, FTK_FAIL(FTK_INVALID,
                                   "field '%.40s' is of type %s, which cannot hold %s; --type "
                                   "'%.40s:any' lets it hold every value",
                                   name, load_type_name(field->type), shape, name));
}

static ftk_status
mark_append(struct parser *parser, uint32_t index, int kind, struct ftk_text text)
{
    const kiln_item mark = {.field = field_at(parser, index)->field,
                            .type = KILN_MARK,
                            .integer = kind,
                            .data = {text.bytes, text.size}};

    return parser->chunk->record != NULL ? kiln_record_append(parser->chunk->record, &mark, 1)
                                         : FTK_OK;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Records mostly repeat their keys in one order, so try the successor of the last key first. */
static inline bool
key_predict(struct parser *parser, uint32_t *index_out)
{
    uint32_t successor = parser->previous != 0 ? field_at(parser, parser->previous - 1)->successor
                                               : input__field_count(&parser->chunk->fields) > 0;
    const char *at = parser->json.at + 1;
    struct ftk_text key;

    if (successor == 0 || !field_at(parser, successor - 1)->plain ||
        field_at(parser, successor - 1)->nested != (parser->depth > 0))
        return false;
    key = input__field_key(&parser->chunk->fields, field_at(parser, successor - 1));
    if ((size_t)(parser->json.end - at) <= key.size || at[key.size] != '"' ||
        memcmp(at, key.bytes, key.size) != 0)
        return false;
    parser->json.at = at + key.size + 1;
    *index_out = successor - 1;
    return true;
}

static void
key_place(struct parser *parser, uint32_t index)
{
    const struct input_chunk *chunk = parser->chunk;

    if (field_at(parser, index)->offset == 0)
        field_at(parser, index)->offset = (size_t)((parser->in_cell ? chunk->start : parser->key) -
                                                   (const char *)chunk->text.bytes);
}

/* Change the index of "$id" or "$version" to that of the ordinary field with this name. */
static ftk_status
key_demote(struct parser *parser, uint32_t *index)
{
    const char *key = field_at(parser, *index)->kind == INPUT_KEY_ID ? "$$id" : "$$version";
    ftk_status rc = input__key_add(&parser->chunk->fields, (struct ftk_text){key, strlen(key)},
                                   parser->depth > 0, index);

    if (rc == FTK_OK)
        key_place(parser, *index);
    return at_key(parser, rc);
}

static ftk_status
key_look_up(struct parser *parser, uint32_t *index_out)
{
    struct input_chunk *chunk = parser->chunk;
    char fitted[KILN_NAME_MAX + 1];
    struct ftk_text key, name;
    ftk_status rc;

    FTK_TRY(ftk_json_string(&parser->json, &chunk->unescaped, &key));
    if (!input__key_find(&chunk->fields, key, parser->depth > 0, index_out)) {
        name = ftk_json_key_fit(key, fitted);
        parser->key_fitted = name.bytes != key.bytes;
        if (parser->key_fitted)
            input__event(chunk, INPUT_EVENT_KEY_CHANGED, chunk->start);
        FTK_TRY(at_key(parser, input__key_add(&chunk->fields, name, parser->depth > 0, index_out)));
    }
    key_place(parser, *index_out);
    if (parser->previous != 0)
        field_at(parser, parser->previous - 1)->successor = *index_out + 1;
out:
    return rc;
}

/* A key and its colon. */
static inline ftk_status
key_read(struct parser *parser, uint32_t *index_out)
{
    ftk_status rc = FTK_OK;

    *index_out = 0;
    if (ftk_json_peek(&parser->json) != '"')
        return *parser->json.at == '}' ? FTK_FAIL(FTK_INVALID, INPUT_TRAILING_COMMA)
                                       : ftk_json_expected(&parser->json, "a key in double quotes");
    parser->key = parser->json.at;
    parser->key_fitted = false;
    if (!key_predict(parser, index_out))
        FTK_TRY(key_look_up(parser, index_out));
    parser->previous = *index_out + 1;
    if (ftk_json_peek(&parser->json) != ':')
        FTK_TRY(ftk_json_expected(&parser->json, "':'"));
    parser->json.at++;
out:
    return rc;
}

/* Keep the key of a member if its field will not show it.  The member's value is next. */
static ftk_status
key_mark(struct parser *parser, uint32_t index, bool verbatim)
{
    const char *name = input__field_name(&parser->chunk->fields, field_at(parser, index));
    struct ftk_json_scan key = {parser->key, parser->json.end};
    struct ftk_text text = {name, strlen(name)};
    ftk_status rc = FTK_OK;

    if (parser->key_fitted)
        FTK_TRY(ftk_json_string(&key, &parser->chunk->unescaped, &text));
    else if (!verbatim && ftk_json_has_value(parser->json))
        goto out;
    FTK_TRY(mark_append(parser, index, KILN_MARK_KEY, text));
    if (verbatim)
        rc = mark_append(parser, index, KILN_MARK_LITERAL, (struct ftk_text){0});
out:
    return rc;
}

/* ---- values ---------------------------------------------------------------------------------- */

static inline ftk_status
token_read(struct parser *parser, char first, struct ftk_text *text_out)
{
    return first == '"' ? ftk_json_string(&parser->json, &parser->chunk->unescaped, text_out)
                        : ftk_json_literal(&parser->json, text_out);
}

/* Of a literal. */
static inline bool
is_truth(struct ftk_text text)
{
    return text.bytes[0] == 't' || text.bytes[0] == 'f';
}

/* A string is never inferred to be a number, and in a dump, which has "$id", not a date either. */
static inline void
scalar_observe(struct input_chunk *chunk, struct input_field *field, struct ftk_text text,
               bool string)
{
    bool dates = chunk->id == 0;
    struct ftk_decimal number;

    field->evidence.saw |= INPUT_SAW_KIND(string           ? KILN_TEXT
                                          : is_truth(text) ? KILN_BOOL
                                                           : KILN_INT);
    if (string && text.size == 0 && dates) {
        field->evidence.saw |= INPUT_SAW_EMPTY;
        return;
    }
    field->evidence.saw |= string ? INPUT_SAW_TEXT : INPUT_SAW_LITERAL;
    if (string && text.size == 8 && chunk->input->dates.pattern == NULL &&
        ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number))
        dates = false; /* "20240229" may as well be a code */
    input__observe(chunk, field, text,
                   !string ? INPUT_AS_NUMBER(FTK_DECIMAL_PLAIN) | INPUT_AS_BOOL
                   : dates ? INPUT_AS_ANY_DATE
                           : 0);
}

/* Convert a value for a field that keeps the types of JSON.  False: the field must be widened. */
static bool
exact_convert(struct parser *parser, const struct input_field *field, struct ftk_text text,
              bool string, kiln_item *item_out)
{
    struct input_chunk *chunk = parser->chunk;
    const bool any = field->type == KILN_ANY, dates = field->type == KILN_DATETIME;
    struct input_field own = {.type = field->type, .order = field->order};
    struct ftk_decimal number;

    if (string) {
        own.type = KILN_DATETIME;
        if (dates && input__convert(chunk->input, &own, text, &chunk->scratch, item_out))
            return true;
        *item_out = (kiln_item){.type = KILN_TEXT, .data = {text.bytes, text.size}};
        return any || field->type == KILN_TEXT;
    }
    if (is_truth(text)) {
        *item_out = (kiln_item){.type = KILN_BOOL, .integer = text.size == 4};
        return any || field->type == KILN_BOOL;
    }
    if (any)
        own.type = ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number) && number.whole &&
                           ftk_decimal_to_int(&number, 0, &item_out->integer)
                       ? KILN_INT
                       : KILN_DOUBLE;
    if (own.type == KILN_DOUBLE && FTK_UNLIKELY(ftk_json_number_overflows(text))) {
        *item_out =
            (kiln_item){.type = own.type, .real = *text.bytes == '-' ? -HUGE_VAL : HUGE_VAL};
        return true;
    }
    if (any && own.type == KILN_DOUBLE) /* it may round an integer, whose literal is kept */
        return load_value_read(own.type, text.bytes, text.size, &chunk->scratch, item_out) ==
               FTK_OK;
    return (own.type == KILN_INT || own.type == KILN_DOUBLE) &&
           input__convert(chunk->input, &own, text, &chunk->scratch, item_out);
}

/* A document keeps its integers, so a column of doubles that becomes any has them again. */
static inline bool
is_kept_integer(const kiln_item *item, struct ftk_text text)
{
    struct ftk_decimal number;

    return item->type == KILN_DOUBLE && fabs(item->real) < 0x1p63 &&
           item->real == (double)(int64_t)item->real &&
           ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number) && number.whole;
}

static ftk_status
exact_append(struct parser *parser, uint32_t index, struct ftk_text text, bool string)
{
    struct input_field *field = field_at(parser, index);
    kiln_item item = {.type = 0};
    bool literal = false;
    ftk_status rc;

    if (string && text.size == 0 && field->type == KILN_DATETIME) { /* no value, but kept */
        FTK_TRY(mark_append(parser, index, KILN_MARK_NULL, text));
        literal = true;
    } else if (exact_convert(parser, field, text, string, &item)) {
        FTK_TRY(load_value_append(parser->chunk->record, field->field, &item));
        literal = string ? item.type == KILN_DATETIME
                         : ftk_json_number_needs_literal(text) ||
                               (field->base == KILN_INT && is_kept_integer(&item, text));
    } else if (field->type == KILN_ANY) {
        FTK_TRY(at_key(parser, load_error_at(FTK_INVALID, "field '%.40s'",
                                             input__field_name(&parser->chunk->fields, field))));
    } else {
        FTK_TRY(field_await(field));
    }
    if (literal)
        rc = mark_append(parser, index, KILN_MARK_LITERAL, text);
out:
    return rc;
}

/* Whether a literal is long, or has an exponent such as that of 1e-400. */
static inline bool
may_round(struct ftk_text text)
{
    enum { EXACT_BYTES_MAX = 16 };

    return text.size > EXACT_BYTES_MAX || (text.size > 4 && text.bytes[text.size - 4] == '-');
}

/* Whether the number would lose digits, though the user has not chosen its type.  A record of a
 * dump, which has an id, was stored in this way before. */
static bool
would_round(const struct input_chunk *chunk, const struct input_field *field, struct ftk_text text)
{
    if (chunk->id != 0)
        return false;
    if (field->declared || (field->type != KILN_DOUBLE && field->type != KILN_ANY))
        return false;
    return input__loses_digits(text, FTK_DECIMAL_PLAIN);
}

static ftk_status
rounding_refuse(struct parser *parser, const struct input_field *field, struct ftk_text text)
{
    const char *name = input__field_name(&parser->chunk->fields, field);
    char shown[INPUT_SHOWN_MAX];

    return at_key(parser, FTK_FAIL(FTK_INVALID,
                                   "%s has more digits than a double holds; --type '%.40s:double' "
                                   "rounds it, and --type '%.40s:text' keeps it",
                                   input__show(shown, text), name, name));
}

/* Whether a value is converted to what SQL's type of its column says.  A dump needs no conversion. */
static bool
is_meant(const struct input_chunk *chunk, const struct input_field *field, char first)
{
    const struct input_dates *dates = &chunk->input->dates;

    if (chunk->id != 0 || first == 't' || first == 'f')
        return false;
    if (first == '"')
        return true;
    return field->meant == KILN_DATETIME && (dates->serial || dates->unit_digits != 0);
}

static inline ftk_status
scalar_read(struct parser *parser, uint32_t index, char first)
{
    struct input_chunk *chunk = parser->chunk;
    struct input_field *field = field_at(parser, index), plain;
    struct ftk_text text = {"", 0};
    ftk_status rc = token_read(parser, first, &text);

    if (rc != FTK_OK)
        return rc;
    if (first == 'n') {
        field->evidence.saw |= INPUT_SAW_NULL;
        return mark_append(parser, index, KILN_MARK_NULL, text);
    }
    if (chunk->input->options.nulls != NULL && input__is_null(chunk->input, text))
        return FTK_OK;
    if (chunk->record == NULL) {
        scalar_observe(chunk, field, text, first == '"');
        return FTK_OK;
    }
    if (first == '"' && field->type == KILN_TEXT && field->field != 0)
        return kiln_record_text(chunk->record, field->field, text.bytes, text.size);
    if (first != '"' && FTK_UNLIKELY(may_round(text)) && would_round(chunk, field, text))
        return rounding_refuse(parser, field, text);
    if (FTK_UNLIKELY(field->meant != 0) && is_meant(chunk, field, first))
        return at_key(parser, input__append(chunk, field, text));
    if (field->widens || (field->type == KILN_ANY && field->field != 0))
        return exact_append(parser, index, text, first == '"');
    if (text.size == 0 && field->type == KILN_DATETIME)
        return FTK_OK;
    if (first != '"' && FTK_UNLIKELY(field->type == KILN_BYTES))
        return shape_refuse(parser, field, "this value");
    if (first != '"' &&
        FTK_UNLIKELY(field->style != FTK_DECIMAL_PLAIN)) { /* --decimal is for strings */
        plain = *field;
        plain.style = FTK_DECIMAL_PLAIN;
        field = &plain;
    }
    rc = at_key(parser, input__append(chunk, field, text));
    if (rc == FTK_OK && first != '"' && (field->type == KILN_INT || field->type == KILN_DOUBLE) &&
        ftk_json_number_needs_literal(text))
        rc = mark_append(parser, index, KILN_MARK_LITERAL, text);
    return rc;
}

/* The rest of {"$bytes": "00ff"}, after the colon. */
static ftk_status
tagged_read(struct parser *parser, uint32_t index, kiln_type tag)
{
    struct input_chunk *chunk = parser->chunk;
    struct input_field *field = field_at(parser, index);
    struct ftk_text text = {"", 0};
    kiln_item item;
    ftk_status rc;

    FTK_TRY(token_read(parser, ftk_json_peek(&parser->json), &text));
    if (ftk_json_peek(&parser->json) != '}')
        FTK_TRY(ftk_json_expected(&parser->json, "'}' after a typed value"));
    parser->json.at++;
    if (chunk->record == NULL) {
        field->evidence.saw |= INPUT_SAW_LITERAL | INPUT_SAW_KIND(tag);
        field->evidence.tag = field->evidence.tag != 0 ? field->evidence.tag : tag;
        goto out;
    }
    if (field->field == 0 || (field->type != tag && field->type != KILN_ANY))
        FTK_TRY(shape_refuse(parser, field, "this value"));
    if (field->type == KILN_DATETIME) { /* --date-format applies */
        struct input_field tagged = *field;

        tagged.defined = false; /* the tag gives the type, also to the microseconds of a dump */
        rc = at_key(parser, input__append(chunk, &tagged, text));
        goto out;
    }
    rc = load_value_read(tag, text.bytes, text.size, &chunk->scratch, &item);
    if (rc == FTK_OK)
        rc = load_value_append(chunk->record, field->field, &item);
    rc = at_key(parser, load_error_at(rc, "field '%s'", input__field_name(&chunk->fields, field)));
out:
    return rc;
}

static ftk_status
group_read(struct parser *parser, uint32_t index)
{
    struct input_field *field = field_at(parser, index);
    kiln_record *record = parser->chunk->record;
    ftk_status rc;

    if (parser->depth == KILN_RECORD_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG,
                        "objects nest deeper than the limit of %d; --type NAME:json "
                        "stores an outer one as text",
                        KILN_RECORD_DEPTH_MAX);
    if (record != NULL && (field->field == 0 || field->type < KILN_GROUP))
        return shape_refuse(parser, field, "an object");
    field->evidence.saw |= INPUT_SAW_GROUP | INPUT_SAW_KIND(KILN_GROUP);
    if (record != NULL)
        FTK_TRY(kiln_record_group_begin(record, field->field));
    parser->depth++;
    parser->nesting++;
    FTK_TRY(object_read(parser, OBJECT_GROUP));
    parser->nesting--;
    parser->depth--;
    if (record != NULL)
        FTK_TRY(kiln_record_group_end(record));
out:
    return rc;
}

/* An object is a group, unless its first key is a tag. */
static ftk_status
braces_read(struct parser *parser, uint32_t index)
{
    struct parser ahead = *parser;
    uint32_t first;

    ahead.json.at++;
    if (ftk_json_peek(&ahead.json) != '"' || ahead.json.at[1] != '$' ||
        key_read(&ahead, &first) != FTK_OK || field_at(parser, first)->kind != INPUT_KEY_TAG)
        return group_read(parser, index);
    parser->json = ahead.json;
    return tagged_read(parser, index, field_at(parser, first)->type);
}

/* An array or an object as its JSON text. */
static ftk_status
text_read(struct parser *parser, uint32_t index)
{
    struct input_chunk *chunk = parser->chunk;
    struct ftk_text text = {parser->json.at, 0};
    ftk_status rc;

    FTK_TRY(input__json_skip(&parser->json, &chunk->unescaped));
    field_at(parser, index)->evidence.saw |= INPUT_SAW_TEXT;
    if (chunk->record == NULL)
        goto out;
    text.size = (size_t)(parser->json.at - text.bytes);
    text = input__json_compact(text, &chunk->unescaped);
    FTK_TRY(ftk_buffer_status(&chunk->unescaped));
    rc = at_key(parser, input__append(chunk, field_at(parser, index), text));
out:
    return rc;
}

static ftk_status
element_read(struct parser *parser, uint32_t index)
{
    char first = ftk_json_peek(&parser->json);

    if (first == ']')
        return FTK_FAIL(FTK_INVALID, INPUT_TRAILING_COMMA);
    if (first == '[') {
        field_at(parser, index)->evidence.saw |= INPUT_SAW_NESTED_ARRAY;
        return elements_read(parser, index, true);
    }
    if (first != '{')
        return scalar_read(parser, index, first);
    return braces_read(parser, index);
}

static ftk_status
run_read(struct parser *parser, uint32_t index)
{
    (void)index;
    if (ftk_json_peek(&parser->json) != '{')
        return FTK_FAIL(FTK_INVALID, "$items is an array of objects");
    return object_read(parser, OBJECT_RUN);
}

static ftk_status
array_read(struct parser *parser, uint32_t index, ftk_status (*read)(struct parser *, uint32_t))
{
    struct ftk_json_scan *json = &parser->json;
    ftk_status rc = FTK_OK;

    json->at++;
    for (bool more = ftk_json_peek(json) != ']'; more; json->at += more) {
        FTK_TRY(read(parser, index));
        more = ftk_json_peek(json) == ',';
    }
    if (*json->at != ']')
        FTK_TRY(ftk_json_expected(json, "',' or ']'"));
    json->at++;
out:
    return rc;
}

static ftk_status
elements_read(struct parser *parser, uint32_t index, bool marked)
{
    ftk_status rc = FTK_OK;

    if (parser->nesting + 1 >= KILN_JSON_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG,
                        "arrays and objects nest deeper than the limit of %d; --type NAME:json "
                        "stores an outer one as text",
                        KILN_JSON_DEPTH_MAX);
    parser->nesting++;
    if (marked)
        FTK_TRY(mark_append(parser, index, KILN_MARK_OPEN, (struct ftk_text){0}));
    FTK_TRY(array_read(parser, index, element_read));
    if (marked)
        FTK_TRY(mark_append(parser, index, KILN_MARK_CLOSE, (struct ftk_text){0}));
    parser->nesting--;
out:
    return rc;
}

/* The value of a member whose key is no reserved one.  `verbatim`: it is "$id" or "$version". */
static inline ftk_status
value_read(struct parser *parser, uint32_t index, char first, bool verbatim)
{
    const bool converts = parser->chunk->record != NULL, keyed = parser->key_fitted || verbatim;

    if (FTK_UNLIKELY(converts && (keyed || field_at(parser, index)->field == 0))) {
        ftk_status rc = key_mark(parser, index, verbatim);

        if (rc != FTK_OK)
            return rc;
    }
    if (first != '{' && first != '[')
        return scalar_read(parser, index, first);
    if (field_at(parser, index)->json)
        return text_read(parser, index);
    if (first == '{')
        return braces_read(parser, index);
    return elements_read(parser, index,
                         converts && (keyed || !ftk_json_array_is_plain(parser->json)));
}

/* A member such as "$id". */
static ftk_status
special_read(struct parser *parser, uint32_t index, enum object_kind kind, char first)
{
    const struct input_field *field = field_at(parser, index);
    const char *key = input__field_key(&parser->chunk->fields, field).bytes;
    struct ftk_text text = {"", 0};
    uint64_t version;
    uint64_t *number = field->kind == INPUT_KEY_ID ? &parser->chunk->id : &version;
    ftk_status rc;

    if (field->kind == INPUT_KEY_ITEMS && kind != OBJECT_RUN)
        return first == '[' ? array_read(parser, index, run_read)
                            : FTK_FAIL(FTK_INVALID, "$items is an array of objects");
    if (kind != OBJECT_RECORD || field->kind == INPUT_KEY_TAG)
        return at_key(parser, FTK_FAIL(FTK_INVALID,
                                       "%s is not allowed here; write a field of that name as $%s",
                                       key, key));
    rc = token_read(parser, first, &text);
    if (rc == FTK_OK)
        rc = load_id_read(text.bytes, text.size, number);
    /* A dump writes a string only where a double would round the number.  .NET writes "1". */
    if (rc == FTK_OK && first == '"' && *number < INPUT_EXACT_MAX)
        rc = FTK_FAIL(FTK_INVALID, "an id below 2^53 is a number, not a string");
    if (rc == FTK_INVALID && (first == '"' || first == '{'))
        parser->chunk->cause = INPUT_CAUSE_ID;
    return at_key(parser, load_error_at(rc, "%s (a field of that name is written $%s)", key, key));
}

/* ---- objects --------------------------------------------------------------------------------- */

static inline ftk_status
member_read(struct parser *parser, uint64_t object, enum object_kind kind)
{
    struct input_field *field;
    uint32_t index;
    ftk_status rc = key_read(parser, &index);
    bool verbatim = false;
    char first;

    if (rc != FTK_OK)
        return rc;
    field = field_at(parser, index);
    /* A nested object has no id of its own.  MongoDB writes a reference with the key "$id". */
    if (FTK_UNLIKELY(field->kind == INPUT_KEY_ID || field->kind == INPUT_KEY_VERSION) &&
        (parser->depth > 0 || parser->chunk->input->plain_ids)) {
        verbatim = parser->depth > 0;
        rc = key_demote(parser, &index);
        if (rc != FTK_OK)
            return rc;
        field = field_at(parser, index);
    }
    if (FTK_UNLIKELY(field->object == object))
        return at_key(parser, FTK_FAIL(FTK_INVALID, "duplicate object key '%.60s'",
                                       input__field_name(&parser->chunk->fields, field)));
    if (kind != OBJECT_RECORD) {
        const struct shadowed shadowed = {field->object, index};

        ftk_buffer_add(&parser->chunk->shadowed, &shadowed, sizeof(shadowed));
    }
    field->object = object;
    first = ftk_json_peek(&parser->json);
    if (FTK_UNLIKELY(field->kind != INPUT_KEY_FIELD))
        return special_read(parser, index, kind, first);
    if (FTK_UNLIKELY(parser->chunk->input->options.chosen != NULL) && parser->depth == 0 &&
        input__is_omitted(parser->chunk->input, &parser->chunk->fields, field))
        return input__json_skip(&parser->json, &parser->chunk->unescaped);
    if (parser->chunk->record == NULL && parser->depth == 0)
        field->evidence.saw |= INPUT_SAW_TOP;
    return value_read(parser, index, first, verbatim);
}

static ftk_status
object_read(struct parser *parser, enum object_kind kind)
{
    struct ftk_buffer *stack = &parser->chunk->shadowed;
    struct ftk_json_scan *json = &parser->json;
    uint64_t object = ++parser->chunk->objects;
    size_t stack_size = stack->size;
    struct shadowed shadowed;
    ftk_status rc = FTK_OK;

    json->at++;
    for (bool more = ftk_json_peek(json) != '}'; more; json->at += more) {
        FTK_TRY(member_read(parser, object, kind));
        more = ftk_json_peek(json) == ',';
    }
    if (*json->at != '}')
        FTK_TRY(ftk_json_expected(json, "',' or '}'"));
    json->at++;
    rc = stack->failed ? ftk_buffer_status(stack) : FTK_OK;
out:
    while (stack->size > stack_size) {
        stack->size -= sizeof(shadowed);
        memcpy(&shadowed, stack->bytes + stack->size, sizeof(shadowed));
        field_at(parser, shadowed.index)->object = shadowed.object;
    }
    return rc;
}

/* Move to the next element of a top-level array.  *more_out is false if the chunk has none. */
static ftk_status
element_seek(struct input_chunk *chunk, struct ftk_json_scan *json, bool *more_out)
{
    bool at_start = json->at == (const char *)chunk->text.bytes;
    bool first = chunk->first && at_start, closed = chunk->after_array && at_start;
    char next;

    *more_out = false;
    for (; (next = ftk_json_peek(json)) == (closed ? '[' : ']'); json->at++) {
        closed = !closed;
        first = true;
    }
    if (json->at == json->end && (closed || !chunk->last))
        return FTK_OK;
    if (closed)
        return ftk_json_expected(json, "nothing after the array");
    if (!first && next != ',')
        return ftk_json_expected(json, "',' or ']'");
    json->at += !first;
    *more_out = true;
    return FTK_OK;
}

/* A malformed record that the load passes over must add no field and no evidence. */
static ftk_status
screened_read(struct parser *parser)
{
    const char *start = parser->json.at;
    const ftk_status rc = input__json_skip(&parser->json, &parser->chunk->unescaped);

    if (rc != FTK_OK || input__has_bad_bytes(parser->chunk, parser->json.at))
        return rc;
    parser->json.at = start;
    return object_read(parser, OBJECT_RECORD);
}

ftk_status
input__json_record(struct input_chunk *chunk)
{
    struct parser parser = {.json = {chunk->at, chunk->end}, .chunk = chunk};
    bool array = chunk->input->format == INPUT_JSON_ARRAY, more = true;
    ftk_status rc = FTK_OK;
    char first;

    chunk->start = NULL;
    if (array)
        FTK_TRY(element_seek(chunk, &parser.json, &more));
    while ((first = ftk_json_peek(&parser.json)) == '\xef' && !array &&
           memcmp(parser.json.at, "\xef\xbb\xbf", 3) == 0)
        parser.json.at += 3; /* the byte order mark of a joined file */
    if (!more || (!array && parser.json.at == chunk->end))
        goto out;
    chunk->start = parser.json.at;
    if (first == '{' && FTK_UNLIKELY(chunk->input->options.refuses))
        rc = screened_read(&parser);
    else if (first == '{')
        rc = object_read(&parser, OBJECT_RECORD);
    else if (chunk->first && chunk->records == 0 && !array)
        rc = FTK_FAIL(FTK_INVALID,
                      "a record is a JSON object; use --csv for CSV, or --skip for a comment");
    else if (first == ']' && array)
        rc = FTK_FAIL(FTK_INVALID, INPUT_TRAILING_COMMA);
    else if (array && chunk->first && chunk->records == 0 && first != 0)
        rc = FTK_FAIL(FTK_INVALID, "a record is a JSON object, and this array holds other values; "
                                   "--orient values loads them");
    else
        rc = ftk_json_expected(&parser.json, "'{', because a record is a JSON object,");
out:
    chunk->at = chunk->fault = parser.json.at;
    return rc;
}

ftk_status
input__json_group(struct input_chunk *chunk, uint32_t index, struct ftk_text text)
{
    struct parser parser = {.chunk = chunk, .in_cell = true};
    const bool any = field_at(&parser, index)->type == KILN_ANY;
    ftk_status rc;

    ftk_buffer_clear(&chunk->group);
    ftk_buffer_add(&chunk->group, text.bytes, text.size);
    FTK_TRY(input__pad(&chunk->group));
    parser.key = (const char *)chunk->group.bytes;
    parser.json = (struct ftk_json_scan){parser.key, parser.key + text.size};
    if (ftk_json_peek(&parser.json) != '{' && !any)
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "field '%.60s' is of type group, and a group is a JSON object",
                         input__field_name(&chunk->fields, field_at(&parser, index))));
    FTK_TRY(any ? element_read(&parser, index) : group_read(&parser, index));
    ftk_json_peek(&parser.json);
    if (parser.json.at != parser.json.end)
        rc = ftk_json_expected(&parser.json, "the end of the cell");
out:
    return rc;
}
