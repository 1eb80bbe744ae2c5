/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_stream.c -- a finished result as an ArrowArrayStream.
 *
 * A consumer may move any child out of a schema or an array, and release it at any time.  So each
 * one owns its memory, and each array has a reference to its batch.
 */
#include <errno.h>

#include "engine/arrow/arrow_out_internal.h"
#include "ftk/mem.h"

struct stream {
    struct arrow_out *result;
    size_t next; /* batch */
    struct ftk_error error;
};

static uint8_t
final_kind(const struct arrow_node *node)
{
    return node->is_json ? KILN_TEXT : node->kind;
}

static uint32_t
child_count(const struct arrow_node *node)
{
    const uint8_t kind = final_kind(node);

    return kind == KILN_GROUP ? node->member_count : kind == ARROW_KIND_LIST;
}

static const struct arrow_node *
child_at(const struct arrow_node *node, uint32_t index)
{
    return node->kind == KILN_GROUP ? node->members[index] : node->element;
}

/* ---- schemas --------------------------------------------------------------------------------- */

struct schema_memory {
    char *format, *name;
    struct ArrowSchema *children, **pointers;
};

static void
schema_release(struct ArrowSchema *schema)
{
    struct schema_memory *memory = schema->private_data;

    for (int64_t i = 0; i < schema->n_children; i++)
        if (memory->children[i].release != NULL)
            memory->children[i].release(&memory->children[i]);
    ftk_free(memory->format);
    ftk_free(memory->name);
    ftk_free(memory->children);
    ftk_free((void *)memory->pointers);
    ftk_free(memory);
    schema->release = NULL;
}

/* After an error the schema must be released if it has that callback. */
static ftk_status
schema_fill(const struct arrow_node *node, struct ArrowSchema *schema) /* NOLINT(*recursion) */
{
    const uint32_t count = child_count(node);
    struct schema_memory *memory;
    ftk_status rc;

    *schema = (struct ArrowSchema){0};
    FTK_TRY(FTK_NEW(&memory));
    schema->private_data = memory;
    schema->release = schema_release;
    FTK_TRY(ftk_strdup(node->format, &memory->format));
    FTK_TRY(ftk_strdup(node->name, &memory->name));
    FTK_TRY(FTK_NEW_ARRAY(&memory->children, count + 1));
    FTK_TRY(ftk_zalloc_array(sizeof(void *), count + 1, (void **)&memory->pointers));
    schema->format = memory->format;
    schema->name = memory->name;
    schema->flags = node->depth > 0 ? ARROW_FLAG_NULLABLE : 0;
    schema->children = memory->pointers;
    schema->n_children = count;
    for (uint32_t i = 0; i < count; i++) {
        memory->pointers[i] = &memory->children[i];
        FTK_TRY(schema_fill(child_at(node, i), &memory->children[i]));
    }
    if (node->target.conversion == ARROW_TO_MAP) {
        memory->children[0].name = "entries";
        memory->children[0].flags = memory->children[0].children[0]->flags = 0;
    }
out:
    return rc;
}

/* ---- arrays ---------------------------------------------------------------------------------- */

struct array_memory {
    struct arrow_batch *batch;
    uint8_t *validity, *values; /* may be NULL */
    const void *buffers[3];
    struct ArrowArray *children, **pointers;
};

static void
array_release(struct ArrowArray *array)
{
    struct array_memory *memory = array->private_data;

    for (int64_t i = 0; i < array->n_children; i++)
        if (memory->children[i].release != NULL)
            memory->children[i].release(&memory->children[i]);
    arrow__batch_release(memory->batch);
    ftk_free(memory->validity);
    ftk_free(memory->values);
    ftk_free(memory->children);
    ftk_free((void *)memory->pointers);
    ftk_free(memory);
    array->release = NULL;
}

/* Write one bit for each byte, which is set unless the byte is 0.  It may work in place. */
static void
bits_pack(const uint8_t *bytes, size_t count, uint8_t *bits_out)
{
    for (size_t at = 0; at < count; at += 8) {
        unsigned bits = 0;
        for (size_t i = 0; i < 8 && at + i < count; i++)
            bits |= (unsigned)(bytes[at + i] != 0) << i;
        bits_out[at / 8] = (uint8_t)bits;
    }
}

/* The buffer of values or of offsets.  Words that have their final form are not copied. */
static ftk_status
values_fill(const struct arrow_node *node, const struct arrow_part *part,
            struct array_memory *memory, bool has_offsets)
{
    const struct arrow_target *target = &node->target;
    ftk_status rc;

    memory->buffers[1] = has_offsets ? part->words : part->words + 1;
    if (target->conversion == ARROW_TO_SAME ||
        (target->conversion == ARROW_TO_FLOAT && target->bytes == sizeof(double) &&
         (node->kinds_seen & 1U << KILN_INT) == 0))
        return FTK_OK;
    FTK_TRY(ftk_alloc((part->count + 1) * target->bytes, (void **)&memory->values));
    memory->buffers[1] = memory->values;
    for (size_t i = 0; has_offsets && i <= part->count; i++)
        memcpy(memory->values + i * sizeof(int32_t), &(int32_t){(int32_t)part->words[i]},
               sizeof(int32_t));
    if (!has_offsets)
        arrow__part_convert(target, part, memory->values);
    if (target->conversion == ARROW_TO_BOOL)
        bits_pack(memory->values, part->count, memory->values);
out:
    return rc;
}

static ftk_status
buffers_fill(const struct arrow_node *node, const struct arrow_part *part, struct ArrowArray *array)
{
    static const int64_t no_data;
    const uint8_t kind = final_kind(node);
    const bool has_data = strchr("uUzZ", node->format[0]) != NULL;
    struct array_memory *memory = array->private_data;
    ftk_status rc = FTK_OK;

    array->buffers = memory->buffers;
    array->n_buffers = kind == 0 ? 0 : kind == KILN_GROUP ? 1 : 2 + has_data;
    if (array->n_buffers > 0 && part->null_count > 0) {
        FTK_TRY(ftk_zalloc(part->count / 8 + sizeof(uint64_t), (void **)&memory->validity));
        bits_pack(part->kinds, part->count, memory->validity);
        memory->buffers[0] = memory->validity;
    }
    memory->buffers[2] = part->data.bytes != NULL ? (const void *)part->data.bytes : &no_data;
    if (array->n_buffers > 1)
        rc = values_fill(node, part, memory, has_data || kind == ARROW_KIND_LIST);
out:
    return rc;
}

/* After an error the array must be released if it has that callback. */
static ftk_status /* NOLINTNEXTLINE(*recursion) */
array_fill(const struct arrow_node *node, struct arrow_batch *batch, struct ArrowArray *array)
{
    const struct arrow_part *part = &batch->parts[node->number];
    const uint32_t count = child_count(node);
    struct array_memory *memory;
    ftk_status rc;

    *array = (struct ArrowArray){.length = (int64_t)part->count,
                                 .null_count = (int64_t)part->null_count};
    FTK_TRY(FTK_NEW(&memory));
    array->private_data = memory;
    array->release = array_release;
    memory->batch = batch;
    atomic_fetch_add(&batch->references, 1);
    FTK_TRY(buffers_fill(node, part, array));
    FTK_TRY(FTK_NEW_ARRAY(&memory->children, count + 1));
    FTK_TRY(ftk_zalloc_array(sizeof(void *), count + 1, (void **)&memory->pointers));
    array->children = memory->pointers;
    array->n_children = count;
    for (uint32_t i = 0; i < count; i++) {
        memory->pointers[i] = &memory->children[i];
        FTK_TRY(array_fill(child_at(node, i), batch, &memory->children[i]));
    }
out:
    return rc;
}

/* ---- the stream ------------------------------------------------------------------------------ */

static int
stream_answer(struct stream *stream, ftk_status status)
{
    if (status == FTK_OK)
        return 0;
    ftk_error_copy(&stream->error, status);
    return status == FTK_NOMEM ? ENOMEM : EIO;
}

static int
stream_get_schema(struct ArrowArrayStream *base, struct ArrowSchema *schema_out)
{
    struct stream *stream = base->private_data;
    ftk_status rc = schema_fill(stream->result->root, schema_out);

    if (rc != FTK_OK && schema_out->release != NULL)
        schema_out->release(schema_out);
    return stream_answer(stream, rc);
}

static int
stream_get_next(struct ArrowArrayStream *base, struct ArrowArray *array_out)
{
    struct stream *stream = base->private_data;
    struct arrow_batch *loaded = NULL;
    ftk_status rc;

    *array_out = (struct ArrowArray){0};
    if (stream->next == stream->result->batch_count)
        return 0;
    struct arrow_batch *batch = stream->result->batches[stream->next];
    if (batch->size > 0)
        FTK_TRY(arrow__batch_load(stream->result, batch, &loaded));
    FTK_TRY(array_fill(stream->result->root, loaded != NULL ? loaded : batch, array_out));
    stream->next++;
out:
    if (rc != FTK_OK && array_out->release != NULL)
        array_out->release(array_out);
    arrow__batch_release(loaded);
    return stream_answer(stream, rc);
}

static const char *
stream_get_last_error(struct ArrowArrayStream *base)
{
    const struct stream *stream = base->private_data;

    return stream->error.status != FTK_OK ? stream->error.text : NULL;
}

static void
stream_release(struct ArrowArrayStream *base)
{
    struct stream *stream = base->private_data;

    arrow_out_release(stream->result);
    ftk_free(stream);
    base->release = NULL;
}

ftk_status
arrow_out_stream(struct arrow_out *result, struct ArrowArrayStream *stream_out)
{
    struct stream *stream;
    ftk_status rc;

    FTK_ASSERT(result->is_finished);
    *stream_out = (struct ArrowArrayStream){0};
    FTK_TRY(FTK_NEW(&stream));
    stream->result = result;
    atomic_fetch_add(&result->references, 1);
    *stream_out = (struct ArrowArrayStream){stream_get_schema, stream_get_next,
                                            stream_get_last_error, stream_release, stream};
out:
    return rc;
}
