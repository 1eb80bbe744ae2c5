/* SPDX-License-Identifier: Apache-2.0 */
/* utils/formats/kiln_record_json.c -- see kiln_record_json.h. */
#include "utils/formats/kiln_record_json.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "ftk/json.h"
#include "utils/formats/kiln_value.h"

#define KEY_ITEMS "$items"
#define KEY_VERSION "$version"
/* Readers of JSON that keep numbers as doubles change those beyond it (RFC 7493, 2.2). */
#define INTEGER_SAFE INT64_C(9007199254740991)

/* An object with one of these as its only member is a value of the type, given as text. */
static const char *const tags[KILN_GROUP] = {
    [KILN_INT] = "$int",
    [KILN_DOUBLE] = "$double",
    [KILN_BYTES] = "$bytes",
    [KILN_DATETIME] = "$datetime",
};

static kiln_type
tag_type(const char *key)
{
    for (kiln_type type = KILN_TEXT; type < KILN_GROUP; type++)
        if (tags[type] != NULL && strcmp(key, tags[type]) == 0)
            return type;
    return 0;
}

/* Is it a key with a meaning, with any number of dollar signs before that? */
static bool
key_is_special(const char *key)
{
    if (key[0] != '$')
        return false;
    key += strspn(key, "$") - 1;
    return strcmp(key, UTILS_KEY_ID) == 0 || strcmp(key, KEY_VERSION) == 0 ||
           strcmp(key, KEY_ITEMS) == 0 || tag_type(key) != 0;
}

ftk_status
utils_field_key(kiln_txn *txn, kiln_field field, char *key)
{
    ftk_status rc = kiln_field_name(txn, field, key, KILN_NAME_MAX + 1);

    if (rc == FTK_OK && key_is_special(key))
        memmove(key + 1, key, strlen(key) + 1); /* it begins with a dollar sign, now with two */
    return rc;
}

const char *
utils_key_name(const char *key)
{
    if (!key_is_special(key))
        return key;
    return key[1] == '$' ? key + 1 : NULL;
}

static ftk_status
made(const json_t *value)
{
    return value != NULL ? FTK_OK : FTK_FAIL(FTK_NOMEM, "there is no memory for JSON");
}

/* ---- write ----------------------------------------------------------------------------------- */

static json_t *
tagged(const kiln_item *item)
{
    struct ftk_buffer text = {0};
    json_t *value = NULL;

    utils_value_write(&text, item);
    ftk_buffer_u8(&text, 0);
    if (!text.failed) {
        value = json_object();
        ftk_json_set(&value, tags[item->type], json_string_nocheck((const char *)text.bytes));
    }
    ftk_buffer_release(&text);
    return value;
}

json_t *
utils_item_to_json(const kiln_item *item)
{
    FTK_ASSERT(item->type < KILN_GROUP);
    if (item->type == 0)
        return json_null();
    if (item->type == KILN_TEXT)
        return json_stringn_nocheck(item->data.size > 0 ? item->data.data : "", item->data.size);
    if (item->type == KILN_BOOL)
        return json_boolean(item->integer);
    if (item->type == KILN_INT && item->integer >= -INTEGER_SAFE && item->integer <= INTEGER_SAFE)
        return json_integer(item->integer);
    if (item->type == KILN_DOUBLE && isfinite(item->real) &&
        (item->real != 0 || !signbit(item->real)))
        return json_real(item->real);
    return tagged(item);
}

/* The items of a group, while they become JSON.  A field that comes again behind another one begins
 * a further run, for an object has each key once. */
struct members {
    json_t *run;
    json_t *runs;    /* the runs before; NULL: there are none */
    kiln_field last; /* the field of the item before */
};

/* owner: value is moved. */
static ftk_status
member_add(struct members *members, kiln_field field, const char *key, json_t *value)
{
    json_t *before = json_object_get(members->run, key), *array;

    if (before != NULL && field != members->last) {
        if (members->runs == NULL)
            members->runs = json_array();
        ftk_json_append(&members->runs, members->run);
        members->run = members->runs != NULL ? json_object() : NULL;
    } else if (before != NULL) {
        array = json_is_array(before) ? json_incref(before) : json_pack("[O]", before);
        ftk_json_append(&array, value);
        value = array;
    }
    members->last = field;
    ftk_json_set(&members->run, key, value);
    return made(members->run);
}

json_t *
utils_id_to_json(uint64_t id)
{
    return id > INTEGER_SAFE ? json_sprintf("%" PRIu64, id) : json_integer((json_int_t)id);
}

static json_t *
object_begin(const kiln_walk *walk, uint64_t id)
{
    json_t *object = json_object();

    if (id != 0)
        ftk_json_set(&object, UTILS_KEY_ID, utils_id_to_json(id));
    if (id != 0 && kiln_record_version(walk->record) != 0)
        ftk_json_set(&object, KEY_VERSION, utils_id_to_json(kiln_record_version(walk->record)));
    return object;
}

/* The items at this depth that the walk gives next.  It stays before the first that is not. */
static ftk_status
members_write(kiln_txn *txn, kiln_walk *walk, uint32_t depth, uint64_t id, json_t **object_out)
{
    struct members members = {.run = object_begin(walk, id)};
    char key[KILN_NAME_MAX + 2];
    kiln_walk ahead = *walk;
    json_t *value;
    kiln_item item;
    ftk_status rc;

    *object_out = NULL;
    FTK_TRY(made(members.run));
    while ((rc = kiln_walk_next(&ahead, &item)) == FTK_OK && item.depth == depth) {
        FTK_TRY(utils_field_key(txn, item.field, key));
        if (item.type == KILN_GROUP)
            FTK_TRY(members_write(txn, &ahead, depth + 1, 0, &value));
        else
            value = utils_item_to_json(&item);
        FTK_TRY(member_add(&members, item.field, key, value));
        *walk = ahead;
    }
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        goto out;
    if (members.runs != NULL) {
        json_object_del(json_array_get(members.runs, 0), UTILS_KEY_ID);
        json_object_del(json_array_get(members.runs, 0), KEY_VERSION);
        ftk_json_append(&members.runs, members.run);
        members.run = object_begin(walk, id);
        ftk_json_set(&members.run, KEY_ITEMS, json_incref(members.runs));
    }
    FTK_TRY(made(members.run));
    *object_out = json_incref(members.run);
out:
    json_decref(members.run);
    json_decref(members.runs);
    return rc;
}

ftk_status
utils_record_to_json(kiln_txn *txn, const kiln_record *record, uint64_t id, json_t **object_out)
{
    kiln_walk walk;

    kiln_walk_begin(&walk, record);
    return members_write(txn, &walk, 0, id, object_out);
}

ftk_status
utils_group_to_json(kiln_txn *txn, kiln_walk *walk, const kiln_item *group, json_t **object_out)
{
    FTK_ASSERT(group->type == KILN_GROUP);
    return members_write(txn, walk, group->depth + 1, 0, object_out);
}

/* jansson writes all reals of a value with one precision: does this one do for all of them? */
static bool
reals_fit(const json_t *value, int digits)
{
    const json_t *inner;
    const char *key;
    size_t index;

    if (json_is_real(value))
        return utils_double_fits(json_real_value(value), digits);
    json_array_foreach (value, index, inner)
        if (!reals_fit(inner, digits))
            return false;
    json_object_foreach ((json_t *)(uintptr_t)value, key, inner)
        if (!reals_fit(inner, digits))
            return false;
    return true;
}

static int
text_add(const char *text, size_t size, void *context)
{
    ftk_buffer_add(context, text, size);
    return 0;
}

ftk_status
utils_json_write(struct ftk_buffer *out, const json_t *value, size_t flags)
{
    int digits = 15;

    while (!reals_fit(value, digits))
        digits++;
    if (json_dump_callback(value, text_add, out,
                           flags | JSON_ENCODE_ANY | JSON_REAL_PRECISION((size_t)digits)) != 0)
        return made(NULL);
    return ftk_buffer_status(out);
}

ftk_status
utils_record_line(struct ftk_buffer *out, kiln_txn *txn, const kiln_record *record, uint64_t id)
{
    json_t *object = NULL;
    ftk_status rc;

    FTK_TRY(utils_record_to_json(txn, record, id, &object));
    FTK_TRY(utils_json_write(out, object, JSON_COMPACT));
    ftk_buffer_u8(out, '\n');
    FTK_TRY(ftk_buffer_status(out));
out:
    json_decref(object);
    return rc;
}

/* ---- read ------------------------------------------------------------------------------------ */

/* jansson keeps the order of members but not their places.  Every key is counted when it is met, so
 * the key at which an error is found can be looked for in the text. */
struct parse {
    struct utils_reader *reader;
    uint64_t keys;
};

void
utils_reader_release(struct utils_reader *reader)
{
    ftk_buffer_release(&reader->scratch);
}

ftk_status
utils_reader_field(struct utils_reader *reader, const char *name, kiln_type type,
                   kiln_field *field_out, kiln_type *type_out)
{
    ftk_status rc = kiln_field_find(reader->txn, name, field_out, type_out);

    if (rc != FTK_NOTFOUND)
        return rc;
    if (!reader->learn)
        return FTK_FAIL(FTK_NOTFOUND, "there is no field '%s'; --create defines what is missing",
                        name);
    *type_out = type;
    return kiln_field_define(reader->txn, name, type, field_out);
}

/* The type that a value says of itself.  *plain_out: the value without its tag. */
static kiln_type
type_shown(json_t *value, json_t **plain_out)
{
    void *only = json_object_size(value) == 1 ? json_object_iter(value) : NULL;
    kiln_type type = only != NULL ? tag_type(json_object_iter_key(only)) : 0;

    *plain_out = type != 0 ? json_object_iter_value(only) : value;
    if (type != 0)
        return type;
    switch (json_typeof(value)) {
    case JSON_STRING: return KILN_TEXT;
    case JSON_INTEGER: return KILN_INT;
    case JSON_REAL: return KILN_DOUBLE;
    case JSON_OBJECT: return KILN_GROUP;
    default: FTK_ASSERT(json_is_boolean(value)); return KILN_BOOL;
    }
}

/* A number or a truth as a value of the type; false: that would change it. */
static bool
number_read(const json_t *value, kiln_type type, kiln_item *item_out)
{
    double real = json_number_value(value);

    *item_out = (kiln_item){.type = type, .integer = json_integer_value(value), .real = real};
    if (type == KILN_BOOL) {
        item_out->integer = json_is_true(value);
        return json_is_boolean(value);
    }
    if (json_is_integer(value) && type == KILN_DOUBLE)
        return real < 0x1p63 && (int64_t)real == item_out->integer;
    if (json_is_integer(value))
        return type == KILN_INT || type == KILN_DATETIME;
    if (!json_is_real(value) || type != KILN_INT)
        return json_is_real(value) && type == KILN_DOUBLE;
    if (fabs(real) > (double)INTEGER_SAFE)
        return false;
    item_out->integer = (int64_t)real;
    return (double)item_out->integer == real;
}

static ftk_status members_read(struct parse *parse, json_t *object, bool in_runs);

/* One occurrence of a field. */
static ftk_status
value_read(struct parse *parse, const char *name, json_t *value)
{
    struct utils_reader *reader = parse->reader;
    kiln_type shown, type;
    kiln_field field;
    kiln_item item;
    json_t *plain;
    ftk_status rc;

    if (json_is_null(value))
        return FTK_OK;
    if (json_is_array(value))
        return FTK_FAIL(FTK_INVALID, "an array in an array has no place in a record");
    shown = type_shown(value, &plain);
    parse->keys += plain != value;
    FTK_TRY(utils_reader_field(reader, name, shown, &field, &type));
    if (shown == KILN_GROUP && type == KILN_GROUP) {
        FTK_TRY(kiln_record_group_begin(reader->record, field));
        FTK_TRY(members_read(parse, value, false));
        FTK_TRY(kiln_record_group_end(reader->record));
        goto out;
    }
    if (type == KILN_GROUP || (plain != value && shown != type) ||
        (!json_is_string(plain) && !number_read(plain, type, &item)))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, which cannot hold this %s", name,
                         utils_type_name(type), plain != value ? "value" : utils_type_name(shown)));
    if (json_is_string(plain))
        rc = utils_value_read(type, json_string_value(plain), json_string_length(plain),
                              &reader->scratch, &item);
    if (rc == FTK_OK)
        rc = utils_value_append(reader->record, field, &item);
    rc = utils_error_at(rc, "field '%s'", name);
out:
    return rc;
}

static ftk_status
runs_read(struct parse *parse, const json_t *runs)
{
    ftk_status rc = FTK_OK;
    bool good = json_is_array(runs);

    for (size_t i = 0; good && rc == FTK_OK && i < json_array_size(runs); i++) {
        good = json_is_object(json_array_get(runs, i));
        if (good)
            rc = members_read(parse, json_array_get(runs, i), true);
    }
    return good ? rc : FTK_FAIL(FTK_INVALID, KEY_ITEMS " is an array of objects");
}

static ftk_status
member_read(struct parse *parse, const char *key, json_t *value, bool in_runs)
{
    const char *name = utils_key_name(key);
    ftk_status rc = FTK_OK;

    if (name == NULL && !in_runs && strcmp(key, KEY_ITEMS) == 0)
        return runs_read(parse, value);
    if (name == NULL)
        return FTK_FAIL(FTK_INVALID, "%s has no place here; a field of that name is written $%s",
                        key, key);
    if (!json_is_array(value))
        return value_read(parse, name, value);
    for (size_t i = 0; i < json_array_size(value) && rc == FTK_OK; i++)
        rc = value_read(parse, name, json_array_get(value, i));
    return rc;
}

static ftk_status
members_read(struct parse *parse, json_t *object, bool in_runs)
{
    const char *key;
    json_t *value;
    ftk_status rc = FTK_OK;

    json_object_foreach (object, key, value) {
        parse->keys++;
        FTK_TRY(member_read(parse, key, value, in_runs));
    }
out:
    return rc;
}

/* An id or a version. */
static ftk_status
id_read(const char *key, const json_t *value, uint64_t *id_out)
{
    if (json_is_string(value))
        return utils_id_read(json_string_value(value), json_string_length(value), id_out);
    if (json_integer_value(value) < 1)
        return FTK_FAIL(FTK_INVALID, "%s is a whole number from 1 on", key);
    *id_out = (uint64_t)json_integer_value(value);
    return FTK_OK;
}

static ftk_status
record_members_read(struct parse *parse, json_t *object)
{
    const char *key;
    json_t *value;
    ftk_status rc = FTK_OK;

    json_object_foreach (object, key, value) {
        parse->keys++;
        if (strcmp(key, UTILS_KEY_ID) == 0)
            FTK_TRY(id_read(key, value, &parse->reader->id));
        else if (strcmp(key, KEY_VERSION) == 0)
            FTK_TRY(id_read(key, value, &parse->reader->version));
        else
            FTK_TRY(member_read(parse, key, value, false));
    }
out:
    return rc;
}

/* Where the nth key of a well-formed text begins: the last string before the nth colon. */
static void
key_locate(struct utils_reader *reader, const char *text, size_t size, uint64_t nth)
{
    uint64_t line = 1, column = 0;
    bool inside = false, escaped = false;

    for (size_t i = 0; i < size && nth > 0; i++) {
        line += text[i] == '\n';
        column = text[i] == '\n' ? 0 : column + ((text[i] & 0xc0) != 0x80);
        if (inside) {
            inside = escaped || text[i] != '"';
            escaped = !escaped && text[i] == '\\';
        } else if (text[i] == '"') {
            inside = true;
            reader->line = line;
            reader->column = column;
        } else if (text[i] == ':') {
            nth--;
        }
    }
}

json_t *
utils_json_parse(const char *text, size_t size, json_error_t *error)
{
    return json_loadb(size > 0 ? text : "", size,
                      JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_ANY, error);
}

static ftk_status
text_read(struct utils_reader *reader, json_t *parsed, const char *text, size_t size, bool whole)
{
    struct parse parse = {reader, 0};
    json_error_t error = {.line = 0};
    json_t *object = parsed != NULL ? json_incref(parsed) : utils_json_parse(text, size, &error);
    ftk_status rc;

    reader->line = object == NULL && error.line > 0 ? (uint64_t)error.line : 1;
    reader->column = object == NULL && error.column > 0 ? (uint64_t)error.column : 1;
    if (object == NULL &&
        (error.text[0] == 0 || json_error_code(&error) == json_error_out_of_memory))
        return made(NULL);
    if (object == NULL)
        return FTK_FAIL(FTK_INVALID, "this is not JSON: %.*s", (int)strcspn(error.text, "\r\n"),
                        error.text);
    if (!json_is_object(object))
        rc = FTK_FAIL(FTK_INVALID, "a %s is a JSON object", whole ? "record" : "group");
    else
        rc = whole ? record_members_read(&parse, object) : members_read(&parse, object, false);
    if (rc != FTK_OK)
        key_locate(reader, text, size, parse.keys);
    json_decref(object);
    return rc;
}

ftk_status
utils_record_from_parsed(struct utils_reader *reader, json_t *parsed, const char *text, size_t size)
{
    kiln_record_clear(reader->record);
    reader->id = reader->version = 0;
    return text_read(reader, parsed, text, size, true);
}

ftk_status
utils_record_from_json(struct utils_reader *reader, const char *text, size_t size)
{
    return utils_record_from_parsed(reader, NULL, text, size);
}

ftk_status
utils_group_from_json(struct utils_reader *reader, const char *text, size_t size)
{
    return text_read(reader, NULL, text, size, false);
}
