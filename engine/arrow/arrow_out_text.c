/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_text.c -- values that no Arrow type holds, as JSON text.
 *
 * The parts of a prepared batch have every value, whatever its kind.  So the text is written from
 * them once the final types are known, and the rows need not be read again.
 */
#include <inttypes.h>

#include "engine/arrow/arrow_out_internal.h"

struct writer {
    const struct arrow_batch *batch;
    struct ftk_buffer *out;
};

static void
item_write(const kiln_item *item, bool is_json, struct ftk_buffer *out)
{
    enum { FIXED_BYTES_MAX = 64, ESCAPE_BYTES = 6 };
    const size_t capacity = FIXED_BYTES_MAX + ESCAPE_BYTES * item->data.size;
    char *to = (char *)ftk_buffer_reserve(out, capacity);
    size_t size = 0;

    if (to == NULL)
        return;
    const kiln_status rc =
        (is_json ? kiln_item_to_json : kiln_item_to_text)(item, to, capacity, &size);

    out->failed |= rc != KILN_OK;
    out->size += rc == KILN_OK ? size : 0;
}

/* A string of RFC 3339, or else 2024-02-29 13:05:00 as in SQL. */
static void
time_write(const kiln_item *time, bool is_bare, struct ftk_buffer *out)
{
    enum { DAY_BYTES = 10 };
    const size_t start = out->size;

    ftk_buffer_add(out, "\"", !is_bare);
    item_write(time, false, out);
    ftk_buffer_add(out, "\"", !is_bare);
    if (is_bare && out->size > start + DAY_BYTES && out->bytes[start + DAY_BYTES] == 'T') {
        out->bytes[start + DAY_BYTES] = ' ';
        out->size--;
    }
}

static void
scalar_write(const struct arrow_part *part, size_t index, bool is_bare, struct ftk_buffer *out)
{
    const int64_t start = part->words[index], word = part->words[index + 1];
    const uint8_t kind = part->kinds[index];
    kiln_item item = {.type = kind, .integer = word};

    if (arrow__has_data(kind) && word > start)
        item.data = (kiln_slice){part->data.bytes + start, (size_t)(word - start)};
    switch (kind) {
    case 0: ftk_buffer_printf(out, "null"); break;
    case KILN_INT: ftk_buffer_printf(out, "%" PRId64, word); break;
    case ARROW_KIND_LITERAL: ftk_buffer_add(out, item.data.data, item.data.size); break;
    case KILN_DOUBLE:
        item_write(&(kiln_item){.type = KILN_DOUBLE, .real = arrow__word_double(word)}, true, out);
        break;
    case KILN_DATETIME: time_write(&item, is_bare, out); break;
    case KILN_BOOL:
        item.type = is_bare ? KILN_INT : KILN_BOOL;
        item_write(&item, true, out);
        break;
    case KILN_TEXT: item_write(&item, !is_bare, out); break;
    default: item_write(&item, true, out); break;
    }
}

/* NOLINTBEGIN(*recursion) */
static void value_write(const struct writer *writer, const struct arrow_node *node, size_t index,
                        bool is_bare);

static bool
is_null(const struct writer *writer, const struct arrow_node *node, size_t index)
{
    return writer->batch->parts[node->number].kinds[index] == 0;
}

/* `start` is the size of the text after the object's opening brace. */
static void
comma_write(const struct writer *writer, size_t start)
{
    if (writer->out->size > start)
        ftk_buffer_u8(writer->out, ',');
}

/* The entries of a rest, as members of the object that starts at `start`. */
static void
rest_write(const struct writer *writer, const struct arrow_node *rest, size_t index, size_t start)
{
    const int64_t *ends = writer->batch->parts[rest->number].words;
    const struct arrow_node *key = rest->element->members[0], *value = rest->element->members[1];

    for (size_t i = (size_t)ends[index]; i < (size_t)ends[index + 1]; i++) {
        if (is_null(writer, value, i))
            continue;
        comma_write(writer, start);
        value_write(writer, key, i, false);
        ftk_buffer_u8(writer->out, ':');
        value_write(writer, value, i, false);
    }
}

/* The node is a struct, or the rest of the root. */
static void
object_write(const struct writer *writer, const struct arrow_node *node, size_t index)
{
    const struct arrow_node *rest = node->is_rest ? node : node->rest;
    const size_t start = writer->out->size + 1;

    ftk_buffer_u8(writer->out, '{');
    for (uint32_t i = 0; i < node->member_count; i++) {
        const struct arrow_node *member = node->members[i];

        if (member == rest || is_null(writer, member, index))
            continue;
        comma_write(writer, start);
        item_write(&(kiln_item){.type = KILN_TEXT, .data = {member->name, strlen(member->name)}},
                   true, writer->out);
        ftk_buffer_u8(writer->out, ':');
        value_write(writer, member, index, false);
    }
    if (rest != NULL)
        rest_write(writer, rest, index, start);
    ftk_buffer_u8(writer->out, '}');
}

static void
array_write(const struct writer *writer, const struct arrow_node *element, size_t start, size_t end)
{
    ftk_buffer_u8(writer->out, '[');
    for (size_t i = start; i < end; i++) {
        if (i > start)
            ftk_buffer_u8(writer->out, ',');
        value_write(writer, element, i, false);
    }
    ftk_buffer_u8(writer->out, ']');
}

/* With `is_bare`, a scalar is written as SQL shows it. */
static void
value_write(const struct writer *writer, const struct arrow_node *node, size_t index, bool is_bare)
{
    const struct arrow_part *part = &writer->batch->parts[node->number];

    FTK_ASSERT(index < part->count && part->kinds[index] != ARROW_KIND_DIGITS);
    const size_t start = (size_t)part->words[index], end = (size_t)part->words[index + 1];
    const uint8_t kind = part->kinds[index];

    if (kind == ARROW_KIND_OTHER)
        value_write(writer, node->other, index, is_bare);
    else if (kind == KILN_GROUP || node->is_rest)
        object_write(writer, node, index);
    else if (kind == ARROW_KIND_SINGLE && end == start + 1)
        value_write(writer, node->element, start, is_bare);
    else if (kind == ARROW_KIND_SINGLE || kind == ARROW_KIND_LIST)
        array_write(writer, node->element, start, end);
    else
        scalar_write(part, index, is_bare, writer->out);
}

/* Release the parts of a node and of those below it. */
static void
parts_release(const struct arrow_node *node, struct arrow_batch *batch)
{
    if (node == NULL)
        return;
    arrow__part_release(&batch->parts[node->number]);
    for (uint32_t i = 0; i < node->member_count; i++)
        parts_release(node->members[i], batch);
    parts_release(node->element, batch);
    parts_release(node->other, batch);
}
/* NOLINTEND(*recursion) */

/* SQL returns an object as its JSON text already, so the texts of its columns get no quotes. */
static ftk_status
part_rewrite(const struct arrow_out *result, const struct arrow_node *node,
             struct arrow_batch *batch)
{
    struct arrow_part *part = &batch->parts[node->number], text = {0};
    const struct writer writer = {batch, &text.data};
    ftk_status rc;

    FTK_TRY(arrow__part_reserve(&text, part->count));
    for (size_t i = 0; i < part->count; i++) {
        text.kinds[i] = part->kinds[i] != 0 ? KILN_TEXT : 0;
        if (text.kinds[i] != 0)
            value_write(&writer, node, i, result->is_sql && node->depth == 1);
        text.words[i + 1] = (int64_t)text.data.size;
    }
    FTK_TRY(ftk_buffer_status(&text.data));
    text.count = part->count;
    text.null_count = part->null_count;
    parts_release(node, batch);
    *part = text;
    text = (struct arrow_part){0};
out:
    arrow__part_release(&text);
    return rc;
}

ftk_status /* NOLINTNEXTLINE(*recursion) */
arrow__texts_write(const struct arrow_out *result, const struct arrow_node *node,
                   struct arrow_batch *batch)
{
    ftk_status rc = FTK_OK;

    if (node->is_json)
        return part_rewrite(result, node, batch);
    for (uint32_t i = 0; node->kind == KILN_GROUP && i < node->member_count; i++)
        FTK_TRY(arrow__texts_write(result, node->members[i], batch));
    if (node->kind == ARROW_KIND_LIST)
        rc = arrow__texts_write(result, node->element, batch);
out:
    return rc;
}
