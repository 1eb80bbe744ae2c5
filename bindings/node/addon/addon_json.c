/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_json.c -- reads the records and rows that a client receives as JSON.
 *
 * kiln_json(3) has the mapping.  A client has no dictionary, so kiln_record_from_json is of no use.
 * The text becomes items whose `field` is the number of a name, and addon_decode.c packs them.
 * Every array gets marks.
 */
#include <assert.h>
#include <string.h>

#include "bindings/node/addon/addon_packed.h"

enum { EXACT_DIGITS_MAX = 15 }; /* a double holds any integer of so many digits */

struct parser {
    struct addon *addon;
    char *at;              /* in a copy that ends with zero.  A string is unescaped where it lies */
    size_t scratch_offset; /* from any part of the text to as many free bytes */
    uint32_t nesting;
    bool is_record;
    uint64_t id, version;
};

static bool
malformed(const struct parser *parser)
{
    return addon_fail(parser->addon, KILN_INVALID, "cannot read a reply: its JSON is malformed");
}

static bool
is_digit(char character)
{
    return character >= '0' && character <= '9';
}

/* Pass over this word, if it comes next. */
static inline bool
word_take(struct parser *parser, const char *word)
{
    while (*parser->at == ' ' || (*parser->at >= '\t' && *parser->at <= '\r'))
        parser->at++;
    if (parser->at[0] != word[0] || strncmp(parser->at, word, strlen(word)) != 0)
        return false;
    parser->at += strlen(word);
    return true;
}

static bool
is_word(kiln_slice text, const char *word)
{
    return text.size == strlen(word) && memcmp(text.data, word, text.size) == 0;
}

static bool
item_add(const struct parser *parser, kiln_item item, uint32_t name, uint32_t depth)
{
    kiln_item *place = addon_buffer_add(parser->addon, &parser->addon->items, sizeof(item));

    item.field = name;
    item.depth = depth;
    if (place != NULL)
        *place = item;
    return place != NULL;
}

static bool
mark_add(const struct parser *parser, int kind, uint32_t name, uint32_t depth)
{
    return item_add(parser, (kiln_item){.type = KILN_MARK, .integer = kind}, name, depth);
}

/* ---- scalars ---- */

/* `text` has `size` bytes in the parser's copy. */
static bool
text_convert(const struct parser *parser, kiln_type type, char *text, size_t size,
             kiln_item *item_out)
{
    return parser->addon->lib.kiln_item_from_text(type, text, size, text + parser->scratch_offset,
                                                  item_out) == KILN_OK;
}

/* After the backslash.  The library writes a code only for a control character. */
static bool
escape_read(struct parser *parser, char *character_out)
{
    static const char LETTERS[] = "\"\\/bfnrt", MEANINGS[] = "\"\\/\b\f\n\r\t";
    const char *letter = memchr(LETTERS, *parser->at, sizeof(LETTERS) - 1);
    kiln_item code;

    if (letter != NULL) {
        *character_out = MEANINGS[letter - LETTERS];
        parser->at++;
        return true;
    }
    if (strncmp(parser->at, "u00", 3) != 0 || strnlen(parser->at, 5) < 5)
        return false;
    if (!text_convert(parser, KILN_BYTES, parser->at + 3, 2, &code) || code.data.size != 1)
        return false;
    *character_out = *(const char *)code.data.data;
    parser->at += 5;
    return addon_is_ascii(code.data.data, 1);
}

/* After the opening quote. */
static bool
string_read(struct parser *parser, kiln_slice *text_out)
{
    char *const start = parser->at;

    parser->at += strcspn(start, "\"\\");
    char *end = parser->at;
    while (*parser->at != '"') {
        if (*parser->at == '\0')
            return malformed(parser);
        *end = *parser->at++;
        if (*end == '\\' && !escape_read(parser, end))
            return malformed(parser);
        end++;
    }
    parser->at++;
    *text_out = (kiln_slice){start, (size_t)(end - start)};
    return true;
}

/* A short number without an exponent is the exact quotient of two doubles, correctly rounded. */
static bool
short_number_convert(const char *text, size_t size, kiln_item *item_out)
{
    const bool is_negative = text[0] == '-';
    int64_t digits = 0, divisor = 0; /* that is 0 before the point */

    if (size <= is_negative || size > EXACT_DIGITS_MAX)
        return false;
    for (size_t i = is_negative; i < size; i++) {
        if (is_digit(text[i])) {
            digits = 10 * digits + (text[i] - '0');
            divisor *= 10;
        } else if (text[i] == '.' && divisor == 0) {
            divisor = 1;
        } else {
            return false;
        }
    }
    if (divisor == 0) {
        *item_out = (kiln_item){.type = KILN_INT, .integer = is_negative ? -digits : digits};
    } else {
        const double real = (double)digits / (double)divisor;

        *item_out = (kiln_item){.type = KILN_DOUBLE, .real = is_negative ? -real : real};
    }
    return true;
}

/* Any other integer becomes a double with its literal, which takes its place. */
static bool
number_add(struct parser *parser, uint32_t name, uint32_t depth)
{
    char *text = parser->at;
    const size_t size = strcspn(text, ",]} \t\r\n");
    kiln_item item;

    parser->at += size;
    if (short_number_convert(text, size, &item))
        return item_add(parser, item, name, depth);
    if (!text_convert(parser, KILN_DOUBLE, text, size, &item))
        return malformed(parser);
    const kiln_item literal = {
        .type = KILN_MARK, .integer = KILN_MARK_LITERAL, .data = {text, size}};
    return item_add(parser, item, name, depth) && item_add(parser, literal, name, depth);
}

/* After a brace: read the rest of an object such as {"$int":"1"}, if it is one. */
static bool
tagged_take(struct parser *parser, kiln_item *item_out)
{
    static const struct {
        const char *start;
        kiln_type type;
    } TAGS[] = {{"\"$int\":\"", KILN_INT},
                {"\"$double\":\"", KILN_DOUBLE},
                {"\"$bytes\":\"", KILN_BYTES},
                {"\"$datetime\":\"", KILN_DATETIME}};

    if (parser->at[0] != '"' || parser->at[1] != '$')
        return false;
    for (size_t i = 0; i < sizeof(TAGS) / sizeof(TAGS[0]); i++) {
        if (strncmp(parser->at, TAGS[i].start, strlen(TAGS[i].start)) != 0)
            continue;
        char *text = parser->at + strlen(TAGS[i].start);
        const size_t size = strcspn(text, "\"");

        if (strncmp(text + size, "\"}", 2) != 0 ||
            !text_convert(parser, TAGS[i].type, text, size, item_out))
            return false;
        parser->at = text + size + 2;
        return true;
    }
    return false;
}

/* An id or a version: digits, perhaps in quotes. */
static bool
count_read(struct parser *parser, uint64_t *count_out)
{
    const bool is_quoted = word_take(parser, "\"");

    if (!is_digit(*parser->at))
        return malformed(parser);
    for (*count_out = 0; is_digit(*parser->at); parser->at++)
        *count_out = 10 * *count_out + (uint64_t)(*parser->at - '0');
    return !is_quoted || word_take(parser, "\"") || malformed(parser);
}

/* ---- arrays and objects ---- */

/* A field that is named like a special key has been written with one more dollar sign. */
static kiln_slice
key_unescape(kiln_slice key)
{
    static const char *const SPECIAL[] = {"id",    "version",  "int",  "double",
                                          "bytes", "datetime", "items"};
    const char *text = key.data;
    size_t dollars = 0;

    while (dollars < key.size && text[dollars] == '$')
        dollars++;
    for (size_t i = 0; dollars >= 2 && i < sizeof(SPECIAL) / sizeof(SPECIAL[0]); i++)
        if (is_word((kiln_slice){text + dollars, key.size - dollars}, SPECIAL[i]))
            return (kiln_slice){text + 1, key.size - 1};
    return key;
}

static bool value_add(struct parser *parser, uint32_t name, uint32_t depth);
static bool members_add(struct parser *parser, uint32_t depth, bool is_piece);

/* NOLINTBEGIN(misc-no-recursion): value_add limits the depth, and a piece has no pieces */

/* After the first brace of "$items".  Its objects are the *pieces* of one group. */
static bool
pieces_add(struct parser *parser, uint32_t depth)
{
    while (members_add(parser, depth, true)) {
        if (word_take(parser, "]"))
            return true;
        if (!word_take(parser, ",") || !word_take(parser, "{"))
            return malformed(parser);
    }
    return false;
}

static bool
member_add(struct parser *parser, uint32_t depth, bool is_piece)
{
    const bool has_counts = parser->is_record && depth == 0;
    kiln_slice key = {0};

    if (!word_take(parser, "\""))
        return malformed(parser);
    if (!string_read(parser, &key))
        return false;
    if (!word_take(parser, ":"))
        return malformed(parser);
    if (has_counts && is_word(key, "$id"))
        return count_read(parser, &parser->id);
    if (has_counts && is_word(key, "$version"))
        return count_read(parser, &parser->version);
    if (!is_piece && is_word(key, "$items") && word_take(parser, "[{"))
        return pieces_add(parser, depth);
    const uint32_t name = addon_name_number(parser->addon, key_unescape(key));
    return name != 0 && value_add(parser, name, depth);
}

/* After the opening brace. */
static bool
members_add(struct parser *parser, uint32_t depth, bool is_piece)
{
    if (word_take(parser, "}"))
        return true;
    do {
        if (!member_add(parser, depth, is_piece))
            return false;
    } while (word_take(parser, ","));
    return word_take(parser, "}") || malformed(parser);
}

/* After the opening bracket. */
static bool
elements_add(struct parser *parser, uint32_t name, uint32_t depth)
{
    if (word_take(parser, "]"))
        return true;
    do {
        if (!value_add(parser, name, depth))
            return false;
    } while (word_take(parser, ","));
    return word_take(parser, "]") || malformed(parser);
}

static bool
object_add(struct parser *parser, uint32_t name, uint32_t depth)
{
    kiln_item item;

    if (tagged_take(parser, &item))
        return item_add(parser, item, name, depth);
    return item_add(parser, (kiln_item){.type = KILN_GROUP}, name, depth) &&
           members_add(parser, depth + 1, false);
}

static bool
value_add(struct parser *parser, uint32_t name, uint32_t depth)
{
    kiln_item text = {.type = KILN_TEXT};
    bool ok;

    if (parser->nesting > KILN_JSON_DEPTH_MAX)
        return malformed(parser);
    parser->nesting++;
    if (word_take(parser, "\""))
        ok = string_read(parser, &text.data) && item_add(parser, text, name, depth);
    else if (word_take(parser, "{"))
        ok = object_add(parser, name, depth);
    else if (word_take(parser, "["))
        ok = mark_add(parser, KILN_MARK_OPEN, name, depth) && elements_add(parser, name, depth) &&
             mark_add(parser, KILN_MARK_CLOSE, name, depth);
    else if (word_take(parser, "true"))
        ok = item_add(parser, (kiln_item){.type = KILN_BOOL, .integer = 1}, name, depth);
    else if (word_take(parser, "false"))
        ok = item_add(parser, (kiln_item){.type = KILN_BOOL}, name, depth);
    else if (word_take(parser, "null"))
        ok = mark_add(parser, KILN_MARK_NULL, name, depth);
    else
        ok = number_add(parser, name, depth);
    parser->nesting--;
    return ok;
}
/* NOLINTEND(misc-no-recursion) */

static bool
text_add(struct parser *parser)
{
    if (parser->is_record)
        return word_take(parser, "{") ? members_add(parser, 0, false) : malformed(parser);
    const uint32_t name = addon_name_number(parser->addon, (kiln_slice){"row", 3});
    return name != 0 && value_add(parser, name, 0);
}

/* fromJson(bytes, isRecord): the output has an id, a version and an object.  That is the record, or
 * else its member `row` has the value. */
static napi_value
js_from_json(napi_env env, napi_callback_info info)
{
    napi_value argv[2];
    struct addon *addon = addon_enter(env, info, 2, argv);
    struct parser parser = {.addon = addon};
    void *bytes = NULL;
    size_t size = 0;

    napi_get_typedarray_info(env, argv[0], NULL, &size, &bytes, NULL, NULL);
    napi_get_value_bool(env, argv[1], &parser.is_record);
    parser.scratch_offset = size + 1;
    parser.at = addon_buffer_renew(addon, &addon->json, 2 * parser.scratch_offset);
    if (parser.at == NULL || !addon_output_begin(addon))
        return NULL;
    if (size > 0)
        memcpy(parser.at, bytes, size);
    parser.at[size] = '\0';
    addon->items.size = 0;
    const bool ok = text_add(&parser) && addon_output_count(addon, parser.id) &&
                    addon_output_count(addon, parser.version) && addon_decode_named(addon);
    assert(parser.nesting == 0);
    return addon_output_end(addon, ok);
}

const struct addon_export addon_json_exports[] = {{"fromJson", js_from_json}, {0}};
