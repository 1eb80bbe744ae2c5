/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/partitions/partition_record.c -- see partition_record.h. */
#include "protocol/partitions/partition_record.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <string.h>

#include "ftk/decimal.h"
#include "ftk/json_scan.h"

struct route {
    const struct partition_field *key;
    const struct partition_map *map;
    bool gives_id; /* the key is an INTEGER PRIMARY KEY, which a record may omit */
    uint64_t id;
    uint32_t values;    /* of the key */
    uint32_t partition; /* of the last value */
};

static ftk_status
route_end(const struct route *route, uint32_t *partition_out)
{
    uint32_t of_id = route->id != 0 ? partition_map_of_id(route->map, route->id) : PARTITION_NONE;

    if (route->gives_id) { /* the partition refuses a key that contradicts the id */
        *partition_out = route->id == 0 && route->values > 0 ? route->partition : of_id;
        return FTK_OK;
    }
    *partition_out = route->values > 0 ? route->partition : of_id;
    if (route->key != NULL && route->values != 1)
        return FTK_FAIL(FTK_CONSTRAINT, "a record needs one value for the partition key '%.80s'",
                        route->key->name);
    if (route->id != 0 && of_id != *partition_out)
        return FTK_FAIL(FTK_INVALID,
                        "id %" PRIu64 " belongs to partition %u, but the record's partition key to "
                        "partition %u; leave the id out, and kiln chooses one",
                        route->id, of_id, *partition_out);
    FTK_ASSERT(*partition_out < route->map->partition_count ||
               (route->key == NULL && route->id == 0));
    return FTK_OK;
}

static ftk_status
wrong_type(const struct route *route)
{
    return FTK_FAIL(FTK_INVALID, "the partition key '%.80s' needs a value of type %s",
                    route->key->name, partition_type_name(route->key->type));
}

static uint32_t
integer_route(const struct route *route, int64_t key)
{
    return route->gives_id ? partition_map_of_id(route->map, partition_id_of_key(key))
                           : partition_map_of_integer(route->map, key);
}

/* ---- binary records ---- */

enum { MARK = 9, MARK_WITH_TEXT = 4 }; /* KILN_MARK, and the first of its kinds that has a text */

static void
mark_skip(struct ftk_reader *records)
{
    if (ftk_reader_u8(records) >= MARK_WITH_TEXT)
        (void)ftk_reader_span(records, ftk_reader_varint(records));
}

ftk_status
partition_of_binary(struct ftk_reader *records, const struct partition_field *key, bool gives_id,
                    const struct partition_map *map, uint32_t *partition_out)
{
    struct route route = {
        .key = key, .map = map, .gives_id = gives_id, .id = ftk_reader_varint(records)};

    *partition_out = PARTITION_NONE;
    for (uint64_t items = ftk_reader_varint(records); items > 0 && !records->failed; items--) {
        uint64_t field = ftk_reader_varint(records);
        uint8_t type = ftk_reader_u8(records), depth = ftk_reader_u8(records);

        if (type == MARK) {
            mark_skip(records);
            continue;
        }
        bool sized = type == PARTITION_TEXT || type == PARTITION_BYTES;
        uint64_t size = type == PARTITION_GROUP ? 0 : type == PARTITION_BOOL ? 1 : 8;
        struct ftk_span value = ftk_reader_span(records, sized ? ftk_reader_varint(records) : size);

        records->failed |= type == 0 || type > PARTITION_GROUP;
        if (key == NULL || field != key->number || depth != 0 || records->failed)
            continue;
        if (type != key->type || (!sized && type != PARTITION_INT))
            return wrong_type(&route);
        route.values++;
        route.partition = sized ? partition_map_of_key(map, value)
                                : integer_route(&route, (int64_t)ftk_get_le64(value.bytes));
    }
    if (records->failed)
        return FTK_FAIL(FTK_INVALID, "a binary record is truncated, or has a bad type");
    return route_end(&route, partition_out);
}

/* ---- JSON, in the mapping of kiln_json(3) ---- */

struct json_route {
    struct route route;
    struct ftk_json_scan scan;
    struct ftk_buffer unescaped, bytes;
};

static bool
mark_accept(struct ftk_json_scan *scan, char mark)
{
    bool found = ftk_json_peek(scan) == mark;

    scan->at += found;
    return found;
}

static ftk_status
mark_need(struct ftk_json_scan *scan, char mark)
{
    return mark_accept(scan, mark) ? FTK_OK
                                   : ftk_json_expected(scan, (char[]){'\'', mark, '\'', 0});
}

static bool
text_is(struct ftk_text text, const char *word)
{
    return text.size == strlen(word) && memcmp(text.bytes, word, text.size) == 0;
}

static ftk_status
scalar_read(struct json_route *json, struct ftk_text *text_out)
{
    *text_out = (struct ftk_text){"", 0};
    return ftk_json_peek(&json->scan) == '"'
               ? ftk_json_string(&json->scan, &json->unescaped, text_out)
               : ftk_json_literal(&json->scan, text_out);
}

/* Read a member's name and its colon. */
static ftk_status
name_read(struct json_route *json, struct ftk_text *name_out)
{
    ftk_status rc;

    *name_out = (struct ftk_text){"", 0};
    if (ftk_json_peek(&json->scan) != '"')
        return ftk_json_expected(&json->scan, "a key in double quotes");
    rc = scalar_read(json, name_out);
    return rc != FTK_OK ? rc : mark_need(&json->scan, ':');
}

static ftk_status
value_skip(struct json_route *json)
{
    struct ftk_text text;
    size_t depth = 0;
    ftk_status rc = FTK_OK;

    do {
        char next = ftk_json_peek(&json->scan);
        bool opens = next == '{' || next == '[', closes = next == '}' || next == ']';

        if (opens || (depth > 0 && (closes || next == ',' || next == ':'))) {
            depth = depth + opens - closes;
            json->scan.at++;
        } else {
            rc = scalar_read(json, &text);
        }
    } while (rc == FTK_OK && depth > 0);
    return rc;
}

static int
hex_digit(char digit)
{
    const char *digits = "0123456789abcdef";
    const char *at = digit >= '0' ? strchr(digits, digit | 0x20) : NULL;

    return at != NULL ? (int)(at - digits) : -1;
}

static ftk_status
key_convert(struct json_route *json, struct ftk_text text, bool is_string)
{
    struct route *route = &json->route;
    struct ftk_span value = {(const uint8_t *)text.bytes, text.size};
    struct ftk_decimal number;
    int64_t integer;

    route->values++;
    if (route->key->type == PARTITION_INT) {
        if (!ftk_decimal_scan(text, FTK_DECIMAL_PLAIN, &number) ||
            !ftk_decimal_to_int(&number, 0, &integer))
            return wrong_type(route);
        route->partition = integer_route(route, integer);
        return FTK_OK;
    }
    if (!is_string)
        return wrong_type(route);
    if (route->key->type == PARTITION_BYTES) {
        ftk_buffer_clear(&json->bytes);
        for (size_t i = 0; i < text.size; i += 2) {
            if (i + 1 == text.size || hex_digit(text.bytes[i]) < 0 ||
                hex_digit(text.bytes[i + 1]) < 0)
                return wrong_type(route);
            ftk_buffer_u8(&json->bytes,
                          (uint8_t)(16 * hex_digit(text.bytes[i]) + hex_digit(text.bytes[i + 1])));
        }
        value = ftk_buffer_span(&json->bytes);
    }
    route->partition = partition_map_of_key(route->map, value);
    return ftk_buffer_status(&json->bytes);
}

/* One value of the key: null, a scalar, or a tagged value such as {"$bytes": "00ff"}. */
static ftk_status
key_read(struct json_route *json)
{
    bool tagged = mark_accept(&json->scan, '{');
    struct ftk_text text;
    ftk_status rc;
    char first;

    if (tagged) {
        FTK_TRY(name_read(json, &text));
        if (!text_is(text, json->route.key->type == PARTITION_INT ? "$int" : "$bytes"))
            FTK_TRY(wrong_type(&json->route));
    }
    first = ftk_json_peek(&json->scan);
    FTK_TRY(scalar_read(json, &text));
    if (first == '"' && !tagged && json->route.key->type != PARTITION_TEXT)
        FTK_TRY(wrong_type(&json->route));
    if (first != 'n')
        FTK_TRY(key_convert(json, text, first == '"'));
    if (tagged)
        rc = mark_need(&json->scan, '}');
out:
    return rc;
}

static ftk_status
id_read(struct json_route *json)
{
    uint64_t *id = &json->route.id;
    struct ftk_text text;
    ftk_status rc = scalar_read(json, &text);
    bool valid = true;

    *id = 0;
    for (size_t i = 0; i < text.size && valid; i++)
        valid = text.bytes[i] >= '0' && text.bytes[i] <= '9' && !ckd_mul(id, *id, 10) &&
                !ckd_add(id, *id, text.bytes[i] - '0');
    if (rc == FTK_OK && (!valid || *id == 0))
        rc = FTK_FAIL(FTK_INVALID, "$id must be an integer from 1 to 2^64-1");
    return rc;
}

/* A field with the name of a reserved key is written with one more dollar sign. */
static bool
names_field(struct ftk_text name, const char *field)
{
    static const char *const reserved[] = {"id",     "version", "items",   "int",
                                           "double", "bytes",   "datetime"};

    for (size_t i = 0; field[0] == '$' && i < sizeof(reserved) / sizeof(reserved[0]); i++)
        if (strcmp(field + strspn(field, "$"), reserved[i]) == 0)
            return name.size > 0 && name.bytes[0] == '$' &&
                   text_is((struct ftk_text){name.bytes + 1, name.size - 1}, field);
    return text_is(name, field);
}

/* Read one element, or an array of them. */
static ftk_status
elements_read(struct json_route *json, ftk_status (*element_read)(struct json_route *json))
{
    ftk_status rc;

    if (!mark_accept(&json->scan, '['))
        return element_read(json);
    if (mark_accept(&json->scan, ']'))
        return FTK_OK;
    do
        rc = element_read(json);
    while (rc == FTK_OK && mark_accept(&json->scan, ','));
    return rc != FTK_OK ? rc : mark_need(&json->scan, ']');
}

/* `item_read` reads the objects of "$items"; NULL: this object is one of them. */
static ftk_status
object_read(struct json_route *json, ftk_status (*item_read)(struct json_route *json))
{
    struct ftk_text name;
    ftk_status rc;

    FTK_TRY(mark_need(&json->scan, '{'));
    if (mark_accept(&json->scan, '}'))
        goto out;
    do {
        FTK_TRY(name_read(json, &name));
        if (item_read != NULL && text_is(name, "$id"))
            FTK_TRY(id_read(json));
        else if (item_read != NULL && text_is(name, "$items"))
            FTK_TRY(elements_read(json, item_read));
        else if (json->route.key != NULL && names_field(name, json->route.key->name))
            FTK_TRY(elements_read(json, key_read));
        else
            FTK_TRY(value_skip(json));
    } while (mark_accept(&json->scan, ','));
    rc = mark_need(&json->scan, '}');
out:
    return rc;
}

static ftk_status
items_object_read(struct json_route *json)
{
    return object_read(json, NULL);
}

static ftk_status
json_route(struct ftk_span json, struct route route, struct ftk_buffer *scratch,
           uint32_t *partition_out)
{
    static const char padding[FTK_JSON_PADDING];
    struct json_route reader = {.route = route};
    ftk_status rc;

    *partition_out = PARTITION_NONE;
    ftk_buffer_clear(scratch);
    ftk_buffer_add(scratch, json.bytes, json.size);
    ftk_buffer_add(scratch, padding, sizeof(padding));
    FTK_TRY(ftk_buffer_status(scratch));
    reader.scan.at = (const char *)scratch->bytes;
    reader.scan.end = reader.scan.at + json.size;
    FTK_TRY(object_read(&reader, items_object_read));
    rc = route_end(&reader.route, partition_out);
out:
    ftk_buffer_release(&reader.unescaped);
    ftk_buffer_release(&reader.bytes);
    return rc;
}

ftk_status
partition_of_json(struct ftk_span json, const struct partition_field *key,
                  const struct partition_map *map, struct ftk_buffer *scratch,
                  uint32_t *partition_out)
{
    return json_route(json, (struct route){.key = key, .map = map}, scratch, partition_out);
}

ftk_status
partition_of_row(struct ftk_span json, const struct partition_field *id_field,
                 const struct partition_map *map, struct ftk_buffer *scratch,
                 uint32_t *partition_out)
{
    return json_route(json, (struct route){.key = id_field, .map = map, .gives_id = true}, scratch,
                      partition_out);
}
