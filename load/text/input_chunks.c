/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_chunks.c -- cut the input into chunks, parse them on threads, and return their
 * results in order.
 *
 * The chunks are the tasks of a pipeline (ftk/pipeline.h).  Its first stage reads, unpacks and cuts,
 * one chunk at a time, and then surveys or converts.  The second one finishes the chunk's block.
 * The caller's thread prepares each chunk, so the result does not depend on which thread runs a
 * stage, or when.
 */
#include "load/text/input_chunks.h"

#include <string.h>

#include "internal/kiln_frontend.h"

enum {
    AHEAD_BYTES_MAX = 8 << 20, /* of text; only very long records reach it */
    SLOT_BYTES = 4 << 20,      /* about what a chunk and its records take */
    KEPT_BYTES_MAX = 4 << 20,  /* a larger buffer is released after its chunk */
    KEPT_RECORD_MAX = 2 << 10  /* and so is the record of a longer text */
};

/* Prepare a chunk for its next text.  It keeps its memory, except what long records have grown. */
static void
chunk_reset(struct input_chunk *chunk)
{
    struct ftk_buffer *buffers[] = {&chunk->text,  &chunk->scratch, &chunk->unescaped,
                                    &chunk->group, &chunk->offsets, &chunk->prepared};

    for (size_t i = 0; i < chunk->row_count; i++) {
        struct input_row *row = input__row_at(chunk, i);
        size_t end = i + 1 < chunk->row_count ? row[1].offset : chunk->text.size;

        if (end - row->offset > KEPT_RECORD_MAX) {
            kiln_record_free(row->record);
            row->record = NULL;
        }
    }
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++) {
        if (buffers[i]->capacity > KEPT_BYTES_MAX)
            ftk_buffer_release(buffers[i]);
        ftk_buffer_clear(buffers[i]);
    }
    chunk->at = chunk->end = chunk->start = chunk->fault = chunk->bad_end = NULL;
    chunk->row_count = chunk->rows_given = 0;
    chunk->records = 0;
    chunk->cause = INPUT_CAUSE_NONE;
    memset(chunk->events, 0, sizeof(chunk->events));
    chunk->span = (struct input_place){1, 1};
    chunk->error.status = chunk->failure.status = FTK_OK;
}

/* Move pending text to an empty buffer with space for it.  If a rewind must read the input again
 * anyway, the buffers are exchanged, and only the rest of the pending text is copied. */
static void
pending_move(struct load_input *input, size_t size, struct ftk_buffer *to)
{
    const struct ftk_buffer pending = input->pending;

    if (input->keeps || input->taken > 0 || input->dropped <= input->body_offset ||
        pending.size - size >= size || pending.failed) {
        ftk_buffer_add(to, input__pending(input).bytes, size);
        input->taken += size;
        return;
    }
    FTK_ASSERT(pending.capacity >= pending.size + INPUT_PADDING);
    ftk_buffer_add(to, pending.bytes + size, pending.size - size + INPUT_PADDING);
    to->size -= INPUT_PADDING;
    input->pending = *to;
    input->dropped += size;
    *to = pending;
    to->size = size;
}

/* Give a chunk the next records.  After the last ones chunk->end stays NULL. */
static void
chunk_read(struct load_input *input, struct input_chunk *chunk)
{
    size_t size = 0;
    ftk_status rc;

    if (input->fed_all)
        chunk->failure.status = FTK_OK;
    input->fed_all |= chunk->failure.status != FTK_OK;
    chunk->bytes_read = input->decoder.bytes_read;
    if (input->fed_all)
        return;
    chunk->first = !input->fed_any;
    chunk->after_array = input->array_closed;
    rc = input__records_read(input, chunk->window, &size, &chunk->last);
    if (rc != FTK_OK)
        ftk_error_copy(&chunk->failure, rc);
    chunk->bytes_read = input->decoder.bytes_read;
    input->fed_any = true;
    input->fed_all = chunk->last || rc != FTK_OK;
    if (ftk_buffer_reserve(&chunk->text, size + INPUT_PADDING) == NULL) {
        ftk_error_copy(&chunk->failure, input__too_long(input, FTK_NOMEM));
        input->fed_all = true;
        return;
    }
    pending_move(input, size, &chunk->text);
    memset(chunk->text.bytes + size, 0, INPUT_PADDING);
    chunk->at = (const char *)chunk->text.bytes;
    chunk->end = chunk->at + size;
}

/* Read the chunks up to `last`, unless the earlier ones have too much text. */
static void
chunks_read(struct load_input *input, const struct input_chunk *last)
{
    ftk_mutex_lock(&input->mutex);
    while (input->chunks_read <= last->number && input->ahead_bytes < AHEAD_BYTES_MAX) {
        struct input_chunk *chunk = &input->chunks[input->chunks_read % input->chunk_count];

        if (input->is_reading) {
            ftk_cond_wait(&input->changed, &input->mutex);
            continue;
        }
        input->is_reading = true;
        ftk_mutex_unlock(&input->mutex);
        chunk_read(input, chunk);
        ftk_mutex_lock(&input->mutex);
        input->is_reading = false;
        input->ahead_bytes += chunk->text.size;
        input->chunks_read++;
        ftk_cond_broadcast(&input->changed);
    }
    ftk_mutex_unlock(&input->mutex);
}

/* A chunk that cannot be read yet is left to chunk_take. */
static void
chunk_fill(void *context, struct ftk_task *task, uint32_t thread)
{
    struct input_chunk *chunk = (void *)task;
    struct load_input *input = context;

    (void)thread;
    chunks_read(input, chunk);
    if (input->chunks_read > chunk->number)
        input__chunk_parse(chunk);
    task->items = chunk->records;
}

static void
chunk_finish(void *input, struct ftk_task *task, uint32_t thread)
{
    (void)thread;
    records_block_finish(&((struct input_chunk *)(void *)task)->block,
                         &((struct load_input *)input)->blocks, task->first_item);
}

static struct input_chunk *
chunk_take(struct load_input *input)
{
    input->current = (size_t)(input->submitted % input->chunk_count);
    struct input_chunk *chunk = &input->chunks[input->current];

    if (input->pipeline != NULL)
        (void)ftk_pipeline_take(input->pipeline);
    chunks_read(input, chunk);
    FTK_ASSERT(input->chunks_read > chunk->number && !chunk->block.is_open);
    if (!chunk->is_parsed)
        input__chunk_parse(chunk);
    input->ahead_bytes -= chunk->text.size;
    return chunk;
}

static struct load_preparer *
preparer_open(const struct load_target *target)
{
    if (target == NULL || target->preparer_open == NULL)
        return NULL;
    return target->preparer_open(target->context);
}

static void
chunk_submit(struct load_input *input, struct input_chunk *chunk, bool surveys)
{
    const bool prepares = !surveys && input->pipeline != NULL && input__takes_blocks(input);

    chunk_reset(chunk);
    records_block_reset(&chunk->block, prepares ? &input->blocks : NULL,
                        chunk->task.first_item + chunk->task.items);
    if (!surveys && chunk->preparer == NULL)
        chunk->preparer = preparer_open(input->target);
    chunk->number = input->submitted++;
    chunk->is_parsed = false;
    chunk->input = input;
    chunk->surveys = surveys;
    chunk->window = input->chunk_bytes;
    chunk->retypes = input->retypes;
    if (input__fields_copy(&chunk->fields, &input->fields) != FTK_OK) {
        ftk_error_copy(&chunk->failure, input__too_long(input, FTK_NOMEM));
        input__fields_release(&chunk->fields);
    }
    if (chunk->number == 0)
        chunks_read(input, chunk);
    if (input->pipeline != NULL)
        ftk_pipeline_submit(input->pipeline, &chunk->task);
}

/* A stream is not read ahead, because its writer may send no more for a while. */
static void
chunks_start(struct load_input *input, bool surveys)
{
    const size_t threads = input->options.batch == 0 ? input->options.threads : 1;
    const size_t slots = kiln_buffer_limit(INPUT_CHUNKS_MAX * (size_t)SLOT_BYTES) / SLOT_BYTES;
    struct ftk_pipeline_options options = {"kiln-parse", chunk_fill, .context = input};

    input->chunk_count = threads < 2 ? 1 : slots > 2 ? slots : 2;
    FTK_ASSERT(input->source.fd_start >= 0 || input->chunk_count == 1);
    options.finish = surveys ? NULL : chunk_finish;
    input->submitted = 0;
    input->chunks_read = 0;
    input->ahead_bytes = 0;
    /* The writer often waits for the disk, so it does not count as one of the threads. */
    options.threads = (uint32_t)(threads < input->chunk_count ? threads + 1 : input->chunk_count);
    input->chunk_bytes =
        input->options.chunk_bytes != 0 ? input->options.chunk_bytes : 4 * (size_t)CHUNK_BYTES_MIN;
    ftk_mutex_init(&input->mutex);
    ftk_cond_init(&input->changed);
    chunk_submit(input, input->chunks, surveys); /* a short input needs no threads */
    if (!input->fed_all && ftk_pipeline_new(&options, &input->pipeline) == FTK_OK)
        ftk_pipeline_submit(input->pipeline, &input->chunks->task);
    for (size_t i = 1; i < input->chunk_count; i++)
        chunk_submit(input, &input->chunks[i], surveys);
}

void
input__chunks_stop(struct load_input *input)
{
    if (input->chunk_count == 0)
        return;
    (void)ftk_pipeline_end(input->pipeline);
    ftk_cond_release(&input->changed);
    ftk_mutex_release(&input->mutex);
    input->pipeline = NULL;
    input->chunk_count = 0;
}

struct input_chunk *
input__chunk_next(struct load_input *input, bool surveys)
{
    struct input_chunk *chunk = &input->chunks[input->current];

    if (input->chunk_count == 0) {
        chunks_start(input, surveys);
    } else {
        if (chunk->span.line > 1)
            input->place.column = 1;
        input->place.line += chunk->span.line - 1;
        input->place.column += chunk->span.column - 1;
        if (input->options.chunk_bytes == 0 && chunk->records > 0) { /* aim at ROWS_MAX / 2 */
            uint64_t bytes = chunk->text.size / chunk->records * (ROWS_MAX / 2);

            bytes = bytes > CHUNK_BYTES_MIN ? bytes : CHUNK_BYTES_MIN;
            input->chunk_bytes = bytes < CHUNK_BYTES ? (size_t)bytes : CHUNK_BYTES;
        }
        chunk_submit(input, chunk, surveys);
    }
    input->cursor_offset = 0;
    return chunk_take(input);
}

ftk_status
input__chunk_status(struct load_input *input, const struct input_chunk *chunk)
{
    const struct ftk_error *error = chunk->error.status != FTK_OK ? &chunk->error : &chunk->failure;
    const struct ftk_text text = {(const char *)chunk->text.bytes, chunk->text.size};
    const char *row = error == &chunk->error ? chunk->start : NULL;
    enum input_cause cause = chunk->cause;
    size_t offset;
    ftk_status rc = error->status;

    if (rc == FTK_OK)
        return FTK_OK;
    offset = error == &chunk->error ? input__offset_of(chunk, chunk->fault) : text.size;
    if (error == &chunk->failure)
        cause = rc == FTK_INVALID            ? INPUT_CAUSE_DECODER
                : input->format == INPUT_CSV ? INPUT_CAUSE_UNCLOSED
                                             : INPUT_CAUSE_NONE;
    input__failure_keep(input, cause,
                        (struct ftk_text){row, row != NULL ? (size_t)(chunk->end - row) : 0},
                        input__locate(input, offset).line);
    ftk_error_set(error);
    if (rc == FTK_CORRUPT) {
        input->failure.cause = INPUT_CAUSE_DECODER;
        rc = input__not_utf8(input, text.bytes[offset]);
    }
    return input__fail_at(rc, input__locate(input, offset));
}

void
input__chunks_release(struct load_input *input)
{
    input__chunks_stop(input);
    for (struct input_chunk *chunk = input->chunks; chunk < input->chunks + INPUT_CHUNKS_MAX;
         chunk++) {
        struct ftk_buffer *buffers[] = {&chunk->text,  &chunk->scratch, &chunk->unescaped,
                                        &chunk->group, &chunk->cells,   &chunk->shadowed,
                                        &chunk->rows,  &chunk->offsets, &chunk->prepared};

        for (size_t i = 0; i < chunk->rows.size / sizeof(struct input_row); i++)
            kiln_record_free(input__row_at(chunk, i)->record);
        for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
            ftk_buffer_release(buffers[i]);
        input__fields_release(&chunk->fields);
        records_block_release(&chunk->block);
        if (chunk->preparer != NULL)
            chunk->preparer->close(chunk->preparer);
    }
    records_plan_release(input->blocks.plan);
}
