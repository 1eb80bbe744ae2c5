/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_json.c -- JSON as the values of an outgoing result.
 *
 * SQL returns groups and repeated fields as JSON, and a client gets whole records so.  The mapping
 * is that of kiln_json(3).  The functions recurse once for each level of nesting.  A NULL node
 * discards its value.
 */
#include <stdlib.h>

#include "engine/arrow/arrow_out_internal.h"
#include "ftk/json_scan.h"

struct parser {
    struct arrow_out *result;
    struct ftk_json_scan scan;
    uint32_t depth;
};

/* NOLINTBEGIN(*recursion) */
static ftk_status value_read(struct parser *parser, struct arrow_node *node);

static bool
text_is(struct ftk_text text, const char *word)
{
    return text.size == strlen(word) && memcmp(text.bytes, word, text.size) == 0;
}

static bool
accept(struct parser *parser, char wanted)
{
    const bool found = ftk_json_peek(&parser->scan) == wanted;

    parser->scan.at += found;
    return found;
}

static ftk_status
expect(struct parser *parser, char wanted)
{
    return accept(parser, wanted) ? FTK_OK : ftk_json_expected(&parser->scan, (char[]){wanted, 0});
}

/* The text is borrowed until the next string. */
static ftk_status
string_read(struct parser *parser, struct ftk_text *text_out)
{
    if (ftk_json_peek(&parser->scan) != '"')
        return ftk_json_expected(&parser->scan, "a string");
    return ftk_json_string(&parser->scan, &parser->result->string, text_out);
}

static ftk_status
key_read(struct parser *parser, struct ftk_text *key_out)
{
    ftk_status rc = string_read(parser, key_out);

    return rc == FTK_OK ? expect(parser, ':') : rc;
}

static ftk_status
datum_add(struct parser *parser, struct arrow_node *node, const kiln_datum *value)
{
    ftk_status rc = node != NULL ? arrow__occurrence(parser->result, node, &node) : FTK_OK;

    return rc == FTK_OK && node != NULL ? arrow__push(parser->result, node, value) : rc;
}

static kiln_type
tag_type(struct ftk_text key)
{
    return text_is(key, "$int")        ? KILN_INT
           : text_is(key, "$double")   ? KILN_DOUBLE
           : text_is(key, "$bytes")    ? KILN_BYTES
           : text_is(key, "$datetime") ? KILN_DATETIME
                                       : 0;
}

/* After the key of a value such as {"$bytes": "00ff"}. */
static ftk_status
tagged_read(struct parser *parser, struct arrow_node *node, kiln_type type)
{
    struct ftk_buffer *scratch = &parser->result->scratch;
    kiln_datum value = {.type = type};
    struct ftk_text text = {0};
    kiln_item item;
    ftk_status rc;

    FTK_TRY(string_read(parser, &text));
    (void)ftk_buffer_reserve(scratch, text.size + 1);
    FTK_TRY(ftk_buffer_status(scratch));
    FTK_TRY(kiln_item_from_text(type, text.bytes, text.size, scratch->bytes, &item));
    if (type == KILN_BYTES)
        value = (kiln_datum){type, (uint32_t)item.data.size, .data = item.data.data};
    else if (type == KILN_DOUBLE)
        value.real = item.real;
    else
        value.integer = item.integer;
    FTK_TRY(datum_add(parser, node, &value));
    rc = expect(parser, '}');
out:
    return rc;
}

/* A field that is named like a special key has one more dollar sign. */
static struct ftk_text
key_unescape(struct ftk_text key)
{
    struct ftk_text word = key;

    while (word.size > 1 && word.bytes[0] == '$' && word.bytes[1] == '$')
        word = (struct ftk_text){word.bytes + 1, word.size - 1};
    const bool is_special = tag_type(word) != 0 || text_is(word, "$items") ||
                            text_is(word, "$id") || text_is(word, "$version");
    return is_special && word.size < key.size ? (struct ftk_text){key.bytes + 1, key.size - 1}
                                              : key;
}

/* The members of an object, after its opening brace.  They go into the last value of `group`. */
static ftk_status
members_read(struct parser *parser, struct arrow_node *group)
{
    struct ftk_text key = {0};
    ftk_status rc;

    if (accept(parser, '}'))
        return FTK_OK;
    do {
        struct arrow_node *member = NULL;

        FTK_TRY(key_read(parser, &key));
        if (text_is(key, "$items") && parser->depth++ < KILN_JSON_DEPTH_MAX) {
            FTK_TRY(expect(parser, '['));
            do {
                FTK_TRY(expect(parser, '{'));
                FTK_TRY(members_read(parser, group));
            } while (accept(parser, ','));
            FTK_TRY(expect(parser, ']'));
            parser->depth--;
            continue;
        }
        if (group != NULL &&
            !(group == parser->result->root && (text_is(key, "$id") || text_is(key, "$version"))))
            FTK_TRY(arrow__member_get(parser->result, group, key_unescape(key), &member));
        FTK_TRY(value_read(parser, member));
    } while (accept(parser, ','));
    rc = expect(parser, '}');
out:
    return rc;
}

static ftk_status
object_read(struct parser *parser, struct arrow_node *node)
{
    const struct ftk_json_scan start = parser->scan;
    struct ftk_text key = {0};
    ftk_status rc = FTK_OK;

    if (ftk_json_peek(&parser->scan) == '"' && parser->scan.at[1] == '$')
        FTK_TRY(key_read(parser, &key));
    if (tag_type(key) != 0) {
        rc = tagged_read(parser, node, tag_type(key));
        goto out;
    }
    parser->scan = start;
    if (node != NULL) {
        FTK_TRY(arrow__occurrence(parser->result, node, &node));
        FTK_TRY(arrow__push(parser->result, node, &(kiln_datum){.type = KILN_GROUP}));
        node = arrow__holder(node);
    }
    rc = members_read(parser, node);
out:
    return rc;
}

static ftk_status
array_read(struct parser *parser, struct arrow_node *node)
{
    ftk_status rc = FTK_OK;

    if (node != NULL)
        FTK_TRY(arrow__array_begin(parser->result, node, &node));
    if (accept(parser, ']'))
        goto out;
    do
        FTK_TRY(value_read(parser, node));
    while (accept(parser, ','));
    rc = expect(parser, ']');
out:
    return rc;
}

static ftk_status
literal_read(struct parser *parser, struct arrow_node *node)
{
    struct ftk_text text;
    ftk_status rc = ftk_json_literal(&parser->scan, &text);

    if (rc != FTK_OK || node == NULL)
        return rc;
    if (text_is(text, "null"))
        return node->is_element ? arrow__push(parser->result, node, &(kiln_datum){0}) : FTK_OK;
    if (text_is(text, "true") || text_is(text, "false"))
        return datum_add(parser, node, &(kiln_datum){KILN_BOOL, .integer = text.bytes[0] == 't'});
    rc = arrow__occurrence(parser->result, node, &node);
    return rc == FTK_OK ? arrow__push_number(parser->result, node, text) : rc;
}

static ftk_status
value_read(struct parser *parser, struct arrow_node *node)
{
    struct ftk_text text = {0};
    ftk_status rc;

    if (parser->depth >= KILN_JSON_DEPTH_MAX)
        return FTK_FAIL(FTK_INVALID, "it is nested more than %d deep", KILN_JSON_DEPTH_MAX);
    parser->depth++;
    if (accept(parser, '{'))
        rc = object_read(parser, node);
    else if (accept(parser, '['))
        rc = array_read(parser, node);
    else if (*parser->scan.at != '"')
        rc = literal_read(parser, node);
    else if ((rc = string_read(parser, &text)) == FTK_OK)
        rc = datum_add(parser, node,
                       &(kiln_datum){KILN_TEXT, (uint32_t)text.size, .data = text.bytes});
    parser->depth--;
    return rc;
}
/* NOLINTEND(*recursion) */

static ftk_status
parser_begin(struct parser *parser, struct arrow_out *result, kiln_slice text)
{
    static const char padding[FTK_JSON_PADDING];

    *parser = (struct parser){.result = result};
    ftk_buffer_clear(&result->json);
    ftk_buffer_add(&result->json, text.data, text.size);
    ftk_buffer_add(&result->json, padding, sizeof(padding));
    if (result->json.failed)
        return ftk_failed(ftk_buffer_status(&result->json));
    parser->scan.at = (const char *)result->json.bytes;
    parser->scan.end = parser->scan.at + text.size;
    return FTK_OK;
}

static ftk_status
parser_end(struct parser *parser)
{
    (void)ftk_json_peek(&parser->scan);
    return parser->scan.at == parser->scan.end ? FTK_OK
                                               : ftk_json_expected(&parser->scan, "the end");
}

ftk_status
arrow__push_json(struct arrow_out *result, struct arrow_node *node, const kiln_datum *text)
{
    struct parser parser;
    ftk_status rc;

    FTK_TRY(parser_begin(&parser, result, (kiln_slice){text->data, text->size}));
    if (ftk_json_peek(&parser.scan) != '{' && *parser.scan.at != '[') {
        rc = datum_add(&parser, node, text);
        goto out;
    }
    FTK_TRY(value_read(&parser, node));
    rc = parser_end(&parser);
out:
    if (rc == FTK_INVALID)
        rc = arrow__column_refuse(node, "row %llu is not valid JSON; use CAST(... AS TEXT) in SQL",
                                  (unsigned long long)result->row_count + 1);
    return rc;
}

bool
arrow__json_is_array(struct arrow_out *result, const kiln_datum *text, bool has_texts)
{
    struct parser parser;

    if (!ftk_json_is_written_array((struct ftk_text){text->data, text->size}, has_texts))
        return false;
    return parser_begin(&parser, result, (kiln_slice){text->data, text->size}) == FTK_OK &&
           value_read(&parser, NULL) == FTK_OK && parser_end(&parser) == FTK_OK;
}

/* A record begins with its id, which is a string from 2^53 on. */
static uint64_t
id_peek(const char *at)
{
    if (strncmp(at, "\"$id\":", 6) != 0)
        return 0;
    return strtoull(at + 6 + strspn(at + 6, " \""), NULL, 10);
}

ftk_status
arrow_out_json(struct arrow_out *result, kiln_slice text)
{
    struct arrow_node *root = result->root;
    struct parser parser;
    ftk_status rc;

    FTK_ASSERT(!result->is_sql);
    FTK_TRY(parser_begin(&parser, result, text));
    if (result->is_fixed && accept(&parser, '[')) {
        result->id_column = NULL; /* the array has the id */
        FTK_TRY(arrow__row_begin(result, 0));
        for (uint32_t i = 0; i < root->member_count; i++) {
            FTK_TRY(i > 0 ? expect(&parser, ',') : FTK_OK);
            FTK_TRY(value_read(&parser, root->members[i]));
        }
        FTK_TRY(expect(&parser, ']'));
    } else {
        FTK_TRY(expect(&parser, '{'));
        FTK_TRY(arrow__row_begin(result, id_peek(parser.scan.at)));
        FTK_TRY(members_read(&parser, root));
    }
    FTK_TRY(parser_end(&parser));
    rc = arrow__row_end(result);
out:
    return rc;
}
