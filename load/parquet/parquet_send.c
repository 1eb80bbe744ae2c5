/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/parquet/parquet_send.c -- the sending half of parquet_wire.h.
 *
 * A file may hold a batch of gigabytes, so a batch is sent in *pieces*.  A piece is a range of rows
 * with only the bytes that they use: bitmaps are shifted, and offsets start at zero.  Dictionaries,
 * and the children of list views, dense unions and runs, have no such range and are sent entirely.
 */
#include <stdlib.h>
#include <string.h>

#include "load/parquet/parquet_wire.h"

enum { PIECE_BYTES = 4 << 20, PIECE_ROWS = 1 << 16, VIEW_BYTES = 16, VIEW_INLINE_MAX = 12 };

struct piece {
    struct ftk_buffer *out;
    size_t budget; /* bytes; SIZE_MAX: no limit */
    bool exceeded;
};

/* Rows of an array.  `first` includes the array's offset. */
struct range {
    int64_t first, count;
};

static void
number_add(struct ftk_buffer *out, int64_t number)
{
    ftk_buffer_add(out, &number, sizeof(number));
}

/* Add a buffer and return its bytes, which are copied from `from` unless that is NULL.  The result
 * is NULL if the piece has failed. */
static uint8_t *
bytes_add(struct piece *piece, const void *from, size_t size)
{
    const size_t padded = (size + PARQUET_ALIGNMENT - 1) & ~(size_t)(PARQUET_ALIGNMENT - 1);
    uint8_t *to;

    piece->exceeded |= piece->out->size + padded > piece->budget;
    if (piece->exceeded)
        return NULL;
    number_add(piece->out, (int64_t)size);
    if ((to = ftk_buffer_reserve(piece->out, padded + 1)) == NULL)
        return NULL;
    piece->out->size += padded;
    memset(to + size, 0, padded - size);
    return from != NULL ? memcpy(to, from, size) : memset(to, 0, size);
}

static uint8_t *
values_add(struct piece *piece, const uint8_t *values, struct range range, size_t width)
{
    return bytes_add(piece, values != NULL ? values + range.first * width : NULL,
                     range.count * width);
}

static bool
bit_at(const uint8_t *bits, int64_t index)
{
    return bits == NULL || (bits[index / 8] >> index % 8 & 1) != 0;
}

static void
bits_add(struct piece *piece, const uint8_t *bits, struct range range)
{
    const bool aligned = range.first % 8 == 0;
    uint8_t *to;

    if (bits == NULL) {
        number_add(piece->out, (int64_t)PARQUET_ABSENT);
        return;
    }
    to = bytes_add(piece, aligned ? bits + range.first / 8 : NULL, (size_t)(range.count + 7) / 8);
    for (int64_t i = 0; to != NULL && !aligned && i < range.count; i++)
        to[i / 8] |= (uint8_t)(bit_at(bits, range.first + i) << i % 8);
}

/* Returns the range that the offsets cover. */
static struct range
offsets_add(struct piece *piece, const void *offsets, struct range range, bool large)
{
    const int32_t *narrow = offsets;
    const int64_t *wide = offsets;
    const int64_t last = range.first + range.count;
    void *to = values_add(piece, range.count > 0 ? offsets : NULL,
                          (struct range){range.first, range.count + 1}, large ? 8 : 4);
    int64_t base;

    if (to == NULL || range.count == 0)
        return (struct range){0, 0};
    base = large ? wide[range.first] : narrow[range.first];
    for (int64_t i = 0; base != 0 && i <= range.count; i++) {
        if (large)
            ((int64_t *)to)[i] -= base;
        else
            ((int32_t *)to)[i] -= (int32_t)base;
    }
    return (struct range){base, (large ? wide[last] : narrow[last]) - base};
}

/* The long values are copied into one data buffer.  The view of a null may hold anything. */
static void
views_add(struct piece *piece, const struct ArrowArray *array, struct range range)
{
    struct view {
        int32_t size, prefix, buffer, offset;
    } *views = (void *)values_add(piece, array->buffers[1], range, VIEW_BYTES);
    const size_t views_offset = views != NULL ? (size_t)((uint8_t *)views - piece->out->bytes) : 0;
    int64_t size = 0;
    uint8_t *data;

    for (int64_t i = 0; views != NULL && i < range.count; i++) {
        if (!bit_at(array->buffers[0], range.first + i))
            views[i] = (struct view){0};
        size += views[i].size > VIEW_INLINE_MAX ? views[i].size : 0;
    }
    piece->exceeded |= size > INT32_MAX;
    if (views == NULL || (data = bytes_add(piece, NULL, (size_t)size)) == NULL)
        return;
    views = (void *)(piece->out->bytes + views_offset);
    for (int64_t i = 0, offset = 0; i < range.count; i++) {
        struct view *view = &views[i];

        if (view->size <= VIEW_INLINE_MAX)
            continue;
        memcpy(data + offset, (const uint8_t *)array->buffers[2 + view->buffer] + view->offset,
               (size_t)view->size);
        view->buffer = 0;
        view->offset = (int32_t)offset;
        offset += view->size;
    }
    (void)bytes_add(piece, &size, sizeof(size));
}

/* The bytes of a value of fixed size, or -1. */
static int64_t
width_of(const char *format)
{
    static const struct {
        const char *prefix;
        int width;
    } widths[] = {{"c", 1},   {"C", 1},   {"s", 2},   {"S", 2},    {"e", 2}, {"i", 4},
                  {"I", 4},   {"f", 4},   {"l", 8},   {"L", 8},    {"g", 8}, {"tdD", 4},
                  {"tts", 4}, {"ttm", 4}, {"tiM", 4}, {"tin", 16}, {"t", 8}};
    const char *comma = strchr(format, ',');

    if (format[0] == 'w')
        return strtol(format + 2, NULL, 10);
    if (format[0] == 'd' && comma != NULL) /* d:PRECISION,SCALE[,BITS] */
        return (comma = strchr(comma + 1, ',')) != NULL ? strtol(comma + 1, NULL, 10) / 8 : 16;
    for (size_t i = 0; i < sizeof(widths) / sizeof(*widths); i++)
        if (strncmp(format, widths[i].prefix, strlen(widths[i].prefix)) == 0)
            return widths[i].width;
    return -1;
}

/* Add the buffers after the validity bitmap.  *children_inout is the array's range, and becomes
 * that of its children; a negative count stands for all their rows. */
static ftk_status
buffers_add(struct piece *piece, const char *format, const struct ArrowArray *array,
            struct range *children_inout)
{
    const struct range range = *children_inout, all = {0, -1};
    const void **buffers = array->buffers;
    const int64_t width = width_of(format);

    if (width >= 0) {
        (void)values_add(piece, buffers[1], range, (size_t)width);
    } else if (format[0] == 'b') {
        bits_add(piece, buffers[1], range);
    } else if (strchr("uUzZ", format[0]) != NULL) {
        const struct range data = offsets_add(piece, buffers[1], range, format[0] < 'a');

        (void)values_add(piece, buffers[2], data, 1);
    } else if (format[0] == 'v') {
        views_add(piece, array, range);
    } else if (format[0] == '+' && strchr("lLm", format[1]) != NULL) {
        *children_inout = offsets_add(piece, buffers[1], range, format[1] == 'L');
    } else if (strncmp(format, "+w:", 3) == 0) {
        const int64_t size = strtol(format + 3, NULL, 10);

        *children_inout = (struct range){range.first * size, range.count * size};
    } else if (strncmp(format, "+v", 2) == 0) {
        (void)values_add(piece, buffers[1], range, format[2] == 'L' ? 8 : 4);
        (void)values_add(piece, buffers[2], range, format[2] == 'L' ? 8 : 4);
        *children_inout = all;
    } else if (strncmp(format, "+u", 2) == 0) {
        (void)values_add(piece, buffers[0], range, 1);
        if (format[2] == 'd') {
            (void)values_add(piece, buffers[1], range, 4);
            *children_inout = all;
        }
    } else if (strcmp(format, "+r") == 0) {
        *children_inout = all;
    } else if (strcmp(format, "+s") != 0 && strcmp(format, "n") != 0) {
        return FTK_FAIL(FTK_UNSUPPORTED, "the Arrow type \"%s\" is unknown", format);
    }
    return FTK_OK;
}

static ftk_status array_add(struct piece *piece, const struct ArrowSchema *schema,
                            const struct ArrowArray *array, struct range range);

/* A smaller piece would not shrink these bytes.  So they raise the budget, by enough that they are
 * not most of each piece. */
static ftk_status
entire_add(struct piece *piece, const struct ArrowSchema *schema, const struct ArrowArray *array)
{
    const size_t budget = piece->budget, before = piece->out->size;
    ftk_status rc;

    piece->budget = SIZE_MAX;
    rc = array_add(piece, schema, array, (struct range){array->offset, array->length});
    if (budget != SIZE_MAX)
        piece->budget = budget + 2 * (piece->out->size - before);
    return rc;
}

static ftk_status
array_add(struct piece *piece, const struct ArrowSchema *schema, const struct ArrowArray *array,
          struct range range)
{
    const char *format = schema->format;
    const bool has_validity = array->n_buffers > 0 && strncmp(format, "+u", 2) != 0;
    struct range inner = range;
    ftk_status rc;

    FTK_ASSERT(array->n_children == schema->n_children);
    FTK_ASSERT(range.first + range.count <= array->offset + array->length);
    number_add(piece->out, range.count);
    number_add(piece->out, range.count == array->length || array->null_count == 0
                               ? array->null_count
                           : format[0] == 'n' ? range.count
                                              : -1);
    number_add(piece->out, strcmp(format, "+r") == 0 ? range.first : 0);
    number_add(piece->out, format[0] == 'v' ? 4 : array->n_buffers);
    number_add(piece->out, array->n_children);
    number_add(piece->out, array->dictionary != NULL);
    if (has_validity)
        bits_add(piece, array->null_count != 0 ? array->buffers[0] : NULL, range);
    FTK_TRY(buffers_add(piece, format, array, &inner));
    for (int64_t i = 0; i < array->n_children && !piece->exceeded; i++) {
        const struct ArrowArray *child = array->children[i];

        if (inner.count < 0)
            FTK_TRY(entire_add(piece, schema->children[i], child));
        else
            FTK_TRY(array_add(piece, schema->children[i], child,
                              (struct range){child->offset + inner.first, inner.count}));
    }
    if (array->dictionary != NULL && !piece->exceeded)
        rc = entire_add(piece, schema->dictionary, array->dictionary);
out:
    return rc;
}

static size_t
metadata_size(const char *metadata)
{
    size_t size = sizeof(int32_t);
    int32_t pairs, length;

    memcpy(&pairs, metadata, sizeof(pairs));
    for (int64_t i = 0; i < 2 * (int64_t)pairs; i++) {
        memcpy(&length, metadata + size, sizeof(length));
        size += sizeof(length) + (size_t)length;
    }
    return size;
}

static ftk_status
schema_add(struct piece *piece, const struct ArrowSchema *schema, int depth)
{
    const char *name = schema->name != NULL ? schema->name : "";
    ftk_status rc = FTK_OK;

    if (depth == PARQUET_DEPTH_MAX)
        return FTK_FAIL(FTK_TOOBIG, "a type has more than %d levels", PARQUET_DEPTH_MAX);
    number_add(piece->out, schema->flags);
    number_add(piece->out, schema->n_children);
    number_add(piece->out, schema->dictionary != NULL);
    (void)bytes_add(piece, schema->format, strlen(schema->format) + 1);
    (void)bytes_add(piece, name, strlen(name) + 1);
    if (schema->metadata != NULL)
        (void)bytes_add(piece, schema->metadata, metadata_size(schema->metadata));
    else
        number_add(piece->out, (int64_t)PARQUET_ABSENT);
    for (int64_t i = 0; i < schema->n_children; i++)
        FTK_TRY(schema_add(piece, schema->children[i], depth + 1));
    if (schema->dictionary != NULL)
        rc = schema_add(piece, schema->dictionary, depth + 1);
out:
    return rc;
}

/* ---- messages -------------------------------------------------------------------------------- */

static struct piece
message_begin(struct parquet_sender *sender, enum parquet_kind kind, size_t budget)
{
    const struct parquet_header header = {PARQUET_MAGIC, kind, 0};

    ftk_buffer_clear(&sender->buffer);
    ftk_buffer_add(&sender->buffer, &header, sizeof(header));
    return (struct piece){&sender->buffer, budget, false};
}

static ftk_status
message_end(struct parquet_sender *sender)
{
    struct ftk_buffer *buffer = &sender->buffer;
    const ftk_status rc = ftk_buffer_status(buffer);

    if (rc != FTK_OK)
        return rc;
    ((struct parquet_header *)(void *)buffer->bytes)->size =
        buffer->size - sizeof(struct parquet_header);
    return sender->put(sender->context, ftk_buffer_span(buffer));
}

ftk_status
parquet_message_send(struct parquet_sender *sender, enum parquet_kind kind, struct ftk_span body)
{
    (void)message_begin(sender, kind, SIZE_MAX);
    ftk_buffer_add(&sender->buffer, body.bytes, body.size);
    return message_end(sender);
}

ftk_status
parquet_schema_send(struct parquet_sender *sender, const struct ArrowSchema *schema, uint64_t rows)
{
    struct piece piece = message_begin(sender, PARQUET_SCHEMA, SIZE_MAX);
    ftk_status rc;

    number_add(piece.out, (int64_t)rows);
    rc = schema_add(&piece, schema, 0);
    return rc == FTK_OK ? message_end(sender) : rc;
}

ftk_status
parquet_batch_send(struct parquet_sender *sender, const struct ArrowSchema *schema,
                   const struct ArrowArray *batch, int64_t first)
{
    ftk_status rc = FTK_OK;

    for (int64_t rows = PIECE_ROWS; first < batch->length;) {
        const int64_t count = batch->length - first < rows ? batch->length - first : rows;
        struct piece piece =
            message_begin(sender, PARQUET_BATCH, count > 1 ? PIECE_BYTES : SIZE_MAX);

        FTK_TRY(array_add(&piece, schema, batch, (struct range){batch->offset + first, count}));
        if (piece.exceeded && count == 1)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG, "a row has more than 2 GiB of text in one column"));
        if (piece.exceeded) {
            rows = count / 2;
            continue;
        }
        FTK_TRY(message_end(sender));
        first += count;
        sender->sent += (uint64_t)count;
        if (sender->buffer.size < PIECE_BYTES / 4 && rows <= PIECE_ROWS / 2)
            rows *= 2;
    }
out:
    return rc;
}
