/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_encode.c -- turns packed objects into items, and defines their fields.
 *
 * An array of two or more values, without a null or an inner array, is a repeated field.  Any other
 * array, a null, and a key that cannot be a name get marks (kiln_frontend.h).
 */
#include <assert.h>
#include <math.h>

#include "bindings/node/addon/addon_packed.h"

/* The field of every key that cannot be a name. */
static const struct {
    struct cell cell;
    char bytes[8];
} OTHER = {{.type = CELL_TEXT, .size = 7}, "(other)"};

/* ---- single values ---- */

#define DATE_MS_MAX 8.64e15 /* the range of a Date */

/* The type that a new field gets from this value, or 0 if no field can have it. */
static kiln_type
type_of(const struct cell *value)
{
    if (value->type == CELL_HUGE)
        return KILN_INT;
    return value->type <= CELL_GROUP ? (kiln_type)value->type : 0;
}

static bool
is_safe_integer(const struct cell *value)
{
    return value->type == CELL_DOUBLE && fabs(value->real) <= (double)ADDON_SAFE_INTEGER_MAX &&
           value->real == (double)(int64_t)value->real;
}

static bool
type_refuse(const struct addon *addon, const struct cell *value, const char *kind, const char *name)
{
    const char *type = value->type == CELL_NULL ? "[object Null]" : "[object Array]";

    return addon_fail(addon, ADDON_TYPE_ERROR, "%s %s has an unsupported type: %s", kind, name,
                      value->type == CELL_OTHER ? cell_bytes(value) : type);
}

static bool
integer_convert(const struct addon *addon, const struct cell *value, const char *kind,
                const char *name, int64_t *integer_out)
{
    if (value->type == CELL_HUGE)
        return addon_fail(addon, ADDON_RANGE_ERROR, "%s %s is out of range: %s", kind, name,
                          cell_bytes(value));
    if (value->type != CELL_INT && !is_safe_integer(value))
        return addon_fail(addon, ADDON_TYPE_ERROR, "%s %s must be a safe integer or a BigInt", kind,
                          name);
    *integer_out = value->type == CELL_INT ? value->integer : (int64_t)value->real;
    return true;
}

bool
addon_item_convert(const struct addon *addon, const struct cell *value, kiln_type type,
                   const char *kind, const char *name, kiln_item *item_out)
{
    static const char *const TYPE_NAMES[] = {"",     "text",  "int",      "double",
                                             "bool", "bytes", "datetime", "group"};
    const kiln_type given = type_of(value);

    assert(type >= KILN_TEXT && type <= KILN_ANY);
    if (given == 0)
        return type_refuse(addon, value, kind, name);
    if (type == KILN_ANY)
        type = given;
    *item_out = (kiln_item){.type = type};
    if (type == KILN_INT && (given == KILN_INT || given == KILN_DOUBLE))
        return integer_convert(addon, value, kind, name, &item_out->integer);
    if (type == KILN_DATETIME && given == KILN_INT)
        return integer_convert(addon, value, kind, name, &item_out->integer);
    if (type != given)
        return addon_fail(addon, KILN_CONSTRAINT, "%s %s is %s, not %s", kind, name,
                          TYPE_NAMES[type], TYPE_NAMES[given]);
    switch (type) {
    case KILN_DOUBLE: item_out->real = value->real; break;
    case KILN_BOOL: item_out->integer = value->size; break;
    case KILN_GROUP: break;
    case KILN_DATETIME:
        if (!(fabs(value->real) <= DATE_MS_MAX)) /* NaN is outside the range too */
            return addon_fail(addon, ADDON_RANGE_ERROR, "%s %s is an invalid Date", kind, name);
        item_out->integer = (int64_t)value->real * 1000;
        break;
    default: item_out->data = cell_slice(value);
    }
    return true;
}

/* ---- fields ---- */

static bool
stamp_read(struct encoder *encoder)
{
    const struct addon *addon = encoder->addon;

    return addon_check(addon, addon->lib.kiln_dictionary_stamp(encoder->txn, &encoder->stamp));
}

/* The name's entry has its field, which is 0 if there is none.  Returns NULL after an error. */
static struct name *
field_find(const struct encoder *encoder, const struct cell *key)
{
    struct addon *addon = encoder->addon;
    const uint32_t number = addon_name_number(addon, cell_slice(key));

    if (number == 0)
        return NULL;
    struct name *name = addon_name(addon, number);
    if (name->stamp != 0 && name->stamp == encoder->stamp && name->container == encoder->container)
        return name;
    name->stamp = 0;
    name->field = 0;
    name->is_own = false;
    if (!name->is_valid)
        return name;
    const kiln_status status = addon->lib.kiln_container_field_find(
        encoder->txn, encoder->container, cell_bytes(key), &name->field, &name->type);
    if (status != KILN_NOTFOUND && !addon_check(addon, status))
        return NULL;
    name->stamp = encoder->stamp;
    name->container = encoder->container;
    return name;
}

/* A field whose type is declared refuses to widen, and stays as it is. */
static struct name *
field_define(struct encoder *encoder, const struct cell *key, kiln_type type, uint32_t flags)
{
    const struct addon *addon = encoder->addon;
    kiln_field field;
    kiln_status status =
        addon->lib.kiln_container_field_define(encoder->txn, encoder->container, cell_bytes(key),
                                               type, KILN_FIELD_INFERRED | flags, &field);

    if (status == KILN_EXISTS && flags == KILN_FIELD_WIDEN)
        status = KILN_OK;
    return addon_check(addon, status) && stamp_read(encoder) ? field_find(encoder, key) : NULL;
}

bool
addon_encode_field(struct encoder *encoder, const struct cell *name, kiln_type type,
                   kiln_item *field_out)
{
    const struct name *found = field_find(encoder, name);

    if (found != NULL && found->field == 0 && type != 0)
        found = field_define(encoder, name, type, 0);
    if (found != NULL)
        *field_out = (kiln_item){.field = found->field, .type = found->type};
    return found != NULL;
}

static size_t
items_count(const struct encoder *encoder)
{
    return encoder->addon->items.size / sizeof(kiln_item);
}

/* Does an item that is yet to be stored have a value of this field? */
static bool
is_used(const struct encoder *encoder, kiln_field field)
{
    const kiln_item *items = encoder->addon->items.data;

    for (size_t i = items_count(encoder); i > 0; i--)
        if (items[i - 1].field == field && items[i - 1].type != KILN_MARK)
            return true;
    return false;
}

/* Only a type of the container's own converts a value (kiln_inference.h). */
static struct name *
field_adopt(struct encoder *encoder, const struct cell *key, struct name *name, kiln_type type)
{
    const struct addon *addon = encoder->addon;
    kiln_type own;

    if (name->is_own || is_used(encoder, name->field))
        return name;
    const kiln_status status =
        addon->lib.kiln_column_adopt(encoder->txn, encoder->container, name->field, type, &own);
    if (!addon_check(addon, status) || !stamp_read(encoder))
        return NULL;
    name = field_find(encoder, key);
    if (name != NULL)
        name->is_own = true;
    return name;
}

/* Is this how the program has read a time, so that it may be writing that back? */
static bool
may_be_time(const struct encoder *encoder, const struct cell *value)
{
    if (value->type != CELL_INT)
        return false;
    return encoder->has_microseconds || fabs((double)value->integer) > DATE_MS_MAX * 1000;
}

/* The field for a value.  One that the value does not fit is widened if its type is inferred, or
 * replaced with a local one if it belongs to other containers. */
static struct name *
field_fit(struct encoder *encoder, const struct cell *key, struct name *name,
          const struct cell *value)
{
    const kiln_type type = type_of(value);
    const kiln_field before = name->field;

    if (before == 0)
        return field_define(encoder, key, type, 0);
    if (name->type == type || name->type == KILN_ANY)
        return name;
    if (name->type == KILN_DATETIME && may_be_time(encoder, value))
        return field_adopt(encoder, key, name, type);
    if (name->type == KILN_INT && is_safe_integer(value))
        return field_adopt(encoder, key, name, type);
    name = field_define(encoder, key, is_used(encoder, before) ? KILN_ANY : type, KILN_FIELD_WIDEN);
    if (name != NULL && name->field != before)
        encoder->has_hidden = true;
    return name;
}

/* An integer beyond 64 bits is a double with its literal, unless the field's type is declared. */
static bool
literal_decide(const struct encoder *encoder, const struct name *name, const struct cell *value,
               bool *is_literal_out)
{
    const struct addon *addon = encoder->addon;
    kiln_field_info info = {.size = sizeof(info)};

    *is_literal_out = isfinite(value->real);
    if (!*is_literal_out || name->field == 0 || name->type == KILN_ANY)
        return true;
    const kiln_status status = addon->lib.kiln_field_describe(encoder->txn, name->field, &info);
    *is_literal_out = (info.flags & KILN_FIELD_INFERRED) != 0;
    return addon_check(addon, status);
}

/* ---- members ---- */

static bool
mark_add(const struct encoder *encoder, int kind, kiln_field field, uint32_t depth,
         const struct cell *text)
{
    kiln_item *item = addon_buffer_add(encoder->addon, &encoder->addon->items, sizeof(*item));

    if (item == NULL)
        return false;
    *item = (kiln_item){.field = field, .type = KILN_MARK, .depth = depth, .integer = kind};
    if (text != NULL)
        item->data = cell_slice(text);
    return true;
}

static bool
is_repeated_field(const struct cell *array)
{
    const struct cell *each = array + 1;

    for (uint32_t i = 0; i < array->size; i++, each = cell_next(each))
        if (each->type == CELL_NULL || each->type == CELL_ARRAY)
            return false;
    return array->size > 1;
}

/* NOLINTBEGIN(misc-no-recursion): kiln_packed.js limits the depth */
bool
addon_has_value(const struct cell *value)
{
    const struct cell *each = value + 1;

    if (value->type != CELL_ARRAY)
        return value->type != CELL_NULL;
    for (uint32_t i = 0; i < value->size; i++, each = cell_next(each))
        if (addon_has_value(each))
            return true;
    return false;
}

static bool
members_add(struct encoder *encoder, const struct cell *group, uint32_t depth)
{
    const struct cell *key = group + 1;

    assert(group->type == CELL_GROUP && depth <= KILN_RECORD_DEPTH_MAX);
    for (uint32_t i = 0; i < group->size; i++) {
        const struct cell *value = cell_next(key);

        if (!addon_encode_member(encoder, key, value, depth))
            return false;
        key = cell_next(value);
    }
    return true;
}

/* `name` is the result of field_find for the key. */
static bool
value_add(struct encoder *encoder, const struct cell *key, struct name *name,
          const struct cell *given, uint32_t depth)
{
    struct addon *addon = encoder->addon;
    const struct cell nearest = {.type = CELL_DOUBLE, .real = given->real};
    bool is_literal = false;

    if (name == NULL)
        return false;
    if (type_of(given) == 0)
        return type_refuse(addon, given, "field", cell_bytes(key));
    if (given->type == CELL_HUGE && !literal_decide(encoder, name, given, &is_literal))
        return false;
    const struct cell *value = is_literal ? &nearest : given;
    name = field_fit(encoder, key, name, value);
    kiln_item *item = name != NULL ? addon_buffer_add(addon, &addon->items, sizeof(*item)) : NULL;
    if (item == NULL ||
        !addon_item_convert(addon, value, name->type, "field", cell_bytes(key), item))
        return false;
    item->field = name->field;
    item->depth = depth;
    if (is_literal)
        return mark_add(encoder, KILN_MARK_LITERAL, name->field, depth, given);
    return item->type != KILN_GROUP || members_add(encoder, given, depth + 1);
}

bool
addon_encode_occurrences(struct encoder *encoder, const struct cell *name,
                         const struct cell *values, uint32_t depth)
{
    const bool is_array = values->type == CELL_ARRAY;
    const uint32_t count = is_array ? values->size : 1;
    const struct cell *each = is_array ? values + 1 : values;

    for (uint32_t i = 0; i < count; i++, each = cell_next(each))
        if (!value_add(encoder, name, field_find(encoder, name), each, depth))
            return false;
    return true;
}

static bool
marked_add(struct encoder *encoder, const struct cell *name, const struct cell *given,
           uint32_t depth)
{
    const struct cell *each = given + 1;

    if (given->type == CELL_NULL)
        return mark_add(encoder, KILN_MARK_NULL, 0, depth, NULL);
    if (given->type != CELL_ARRAY)
        return value_add(encoder, name, field_find(encoder, name), given, depth);
    if (!mark_add(encoder, KILN_MARK_OPEN, 0, depth, NULL))
        return false;
    for (uint32_t i = 0; i < given->size; i++, each = cell_next(each))
        if (!marked_add(encoder, name, each, depth))
            return false;
    return mark_add(encoder, KILN_MARK_CLOSE, 0, depth, NULL);
}

/* The marks get the member's field, once it has one. */
static bool
marked_member_add(struct encoder *encoder, const struct cell *key, const struct name *found,
                  const struct cell *given, uint32_t depth)
{
    const struct cell *name = found->is_valid ? key : &OTHER.cell;
    const bool has_field = found->field != 0 || addon_has_value(given);
    const bool needs_key = !found->is_valid || !has_field;
    const size_t first = items_count(encoder);

    if (needs_key && !mark_add(encoder, KILN_MARK_KEY, 0, depth, key))
        return false;
    if (!marked_add(encoder, name, given, depth))
        return false;
    if (!has_field)
        return true;
    found = field_find(encoder, name);
    kiln_item *items = encoder->addon->items.data;
    for (size_t i = first; found != NULL && i < items_count(encoder); i++)
        if (items[i].type == KILN_MARK && items[i].depth == depth)
            items[i].field = found->field;
    return found != NULL;
}

bool
addon_encode_member(struct encoder *encoder, const struct cell *key, const struct cell *value,
                    uint32_t depth)
{
    struct name *name = field_find(encoder, key);

    if (name == NULL)
        return false;
    if (!name->is_valid || value->type == CELL_NULL)
        return marked_member_add(encoder, key, name, value, depth);
    if (value->type != CELL_ARRAY)
        return value_add(encoder, key, name, value, depth);
    if (is_repeated_field(value))
        return addon_encode_occurrences(encoder, key, value, depth);
    return marked_member_add(encoder, key, name, value, depth);
}
/* NOLINTEND(misc-no-recursion) */

bool
addon_encode_begin(struct encoder *encoder)
{
    addon_names_limit(encoder->addon);
    encoder->addon->items.size = 0;
    encoder->has_hidden = false;
    return stamp_read(encoder);
}

bool
addon_encode_record(struct encoder *encoder, const struct cell *record)
{
    if (record->type != CELL_GROUP)
        return addon_fail(encoder->addon, ADDON_TYPE_ERROR, "a record must be an object");
    return members_add(encoder, record, 0);
}
