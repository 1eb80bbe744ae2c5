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
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "ftk/number.h"
#include "internal/kiln_frontend.h"
#include "load/base/kiln_value.h"
#include "load/text/input_runs.h"

enum {
    CHUNK_BYTES = 512 << 10, /* about a millisecond of parsing */
    CHUNK_BYTES_MIN = 16 << 10,
    AHEAD_BYTES_MAX = 8 << 20, /* of text; only very long records reach it */
    SLOT_BYTES = 4 << 20,      /* about what a chunk and its records take */
    PREFETCH_ROWS = 8,
    PREFETCH_ROWS_FAR = 2 * PREFETCH_ROWS, /* for a record, before its contents */
    ROWS_MAX = 8192,                       /* records in memory for each chunk */
    KEPT_BYTES_MAX = 4 << 20,              /* a larger buffer is released after its chunk */
    KEPT_RECORD_MAX = 2 << 10,             /* and so is the record of a longer text */
    SAMPLE_BYTES = 16 << 20                /* of a stream, from which types are inferred */
};

/* ---- places and errors ----------------------------------------------------------------------- */

struct input_place
input__advance(struct input_place place, struct ftk_text text, char line_end)
{
    enum {
        COUNTED_BYTES = 240
    }; /* their count fits a byte, so the loop uses vector instructions */
    const char *at = text.bytes, *end = at + text.size;
    const char *last = text.size > 0 ? memrchr(at, line_end, text.size) : NULL;

    if (last != NULL) {
        for (; last - at >= COUNTED_BYTES; at += COUNTED_BYTES) {
            uint8_t count = 0;

            for (size_t i = 0; i < COUNTED_BYTES; i++)
                count = (uint8_t)(count + (at[i] == line_end));
            place.line += count;
        }
        for (; at <= last; at = (const char *)memchr(at, line_end, (size_t)(end - at)) + 1)
            place.line++;
        place.column = 1;
    }
    for (; at < end; at++)
        place.column += (*at & 0xc0) != 0x80;
    return place;
}

struct input_place
input__locate(struct load_input *input, size_t offset)
{
    const struct input_chunk *chunk = &input->chunks[input->current];
    struct ftk_text text;

    offset = offset < chunk->text.size ? offset : chunk->text.size;
    if (input->cursor_offset == 0 || offset < input->cursor_offset) {
        input->cursor = input->place;
        input->cursor_offset = 0;
    }
    if (offset > input->cursor_offset) {
        text = (struct ftk_text){(const char *)chunk->text.bytes + input->cursor_offset,
                                 offset - input->cursor_offset};
        input->cursor = input__advance(input->cursor, text, input->dialect.line_end);
        input->cursor_offset = offset;
    }
    if (input__counts_records(input))
        input->cursor.column = 0;
    return input->cursor;
}

ftk_status
input__fail_at(ftk_status status, struct input_place place)
{
    if (place.column == 0)
        return load_error_at(status, "record %" PRIu64, place.line);
    return load_error_at(status, "line %" PRIu64 ", column %" PRIu64, place.line, place.column);
}

ftk_status
input__not_utf8(const struct load_input *input, char byte)
{
    return FTK_FAIL(FTK_INVALID, "the text is not UTF-8 (byte 0x%02x); %s", (uint8_t)byte,
                    input->decoder.marked
                        ? "its byte order mark says that it is, so correct the input there"
                        : "name its --encoding, as iconv --list prints it, in a load without "
                          "UTF-8 files");
}

ftk_status
input__too_long(const struct load_input *input, ftk_status status)
{
    char limit[FTK_NUMBER_TEXT_MAX];

    ftk_bytes_text(limit, input->options.record_bytes_max);
    if (status == FTK_NOMEM)
        return FTK_FAIL(status, "out of memory for a record, whose limit is %s (--max-record)",
                        limit);
    return FTK_FAIL(status, "the record is longer than the limit of %s (--max-record)%s", limit,
                    input->format == INPUT_CSV ? "; a closing quotation mark may be missing"
                    : input->format == INPUT_JSON_SEQUENCE && !input->reshape.active
                        ? "; --member reads the records of an array inside it"
                        : "");
}

bool
input__counts_records(const struct load_input *input)
{
    return input->reshape.active && input->reshape.orient > LOAD_INPUT_ORIENT_RECORDS;
}

const char *
load_input_line_unit(const struct load_input *input)
{
    return input__counts_records(input) ? "record" : "line";
}

/* ---- reading --------------------------------------------------------------------------------- */

bool
input__ended(const struct load_input *input)
{
    return input->reshape.active ? input->reshape.ended : input->decoder.ended;
}

struct ftk_text
input__pending(const struct load_input *input)
{
    return (struct ftk_text){(const char *)input->pending.bytes + input->taken,
                             input->pending.size - input->taken};
}

ftk_status
input__pad(struct ftk_buffer *buffer)
{
    uint8_t *padding = ftk_buffer_reserve(buffer, INPUT_PADDING);

    if (padding != NULL)
        memset(padding, 0, INPUT_PADDING);
    return ftk_buffer_status(buffer);
}

ftk_status
input__fill(struct load_input *input, size_t size, bool once)
{
    struct ftk_buffer *pending = &input->pending;
    ftk_status rc = FTK_OK;

    if (!input->keeps && pending->size - input->taken < size && !input__ended(input)) {
        ftk_buffer_consume(pending, input->taken);
        input->dropped += input->taken;
        input->taken = 0;
    }
    while (rc == FTK_OK && pending->size - input->taken < size && !input__ended(input)) {
        size_t missing = size - (pending->size - input->taken);

        ftk_buffer_reserve(pending, missing + INPUT_PADDING);
        missing = missing > 4096 ? missing : 4096;
        rc = input->reshape.active ? input__reshape_read(input, missing)
                                   : ftk_decoder_read(&input->decoder, pending, missing);
        if (once)
            break;
    }
    if (input__pad(pending) != FTK_OK || rc == FTK_NOMEM)
        return input__too_long(input, FTK_NOMEM);
    return rc;
}

void
input__skip(struct load_input *input, size_t size)
{
    struct ftk_text text = {input__pending(input).bytes, size};

    input->body_place = input__advance(input->body_place, text, input->dialect.line_end);
    if (input->keeps_preamble)
        ftk_buffer_add(&input->preamble, text.bytes, size);
    input->body_offset += size;
    input->taken += size;
}

/* Read at least one whole record.  *size_out is the size of the whole records, also after an
 * error, which comes after them. */
static ftk_status
records_read(struct load_input *input, size_t window, size_t *size_out, bool *last_out)
{
    size_t limit = (size_t)input->options.record_bytes_max;
    bool prompt = input->options.batch != 0;
    ftk_status rc = prompt ? FTK_OK : input__fill(input, window, false);

    for (;;) {
        struct ftk_text text = input__pending(input);
        bool all = text.size <= window;

        *size_out = input->pending.failed ? 0 : text.size;
        *last_out = all && input__ended(input) && rc == FTK_OK;
        if (*last_out || input->pending.failed || (rc != FTK_OK && input->reshape.active))
            return rc; /* rewritten text has only whole records, and ends at its error */
        text.size = all ? text.size : window;
        if (input->format != INPUT_CSV)
            *size_out = input__json_cut(input, text);
        else if (rc == FTK_OK)
            *size_out = input__cut_above_totals(input, text);
        else
            *size_out = input__csv_cut(&input->dialect, text);
        if (*size_out > 0 || (rc != FTK_OK && all))
            return rc;
        if (text.size > limit + CHUNK_BYTES_MIN)
            return input__too_long(input, FTK_TOOBIG);
        if (text.size == window)
            window = window < limit / 2 ? 2 * window : limit + 2 * (size_t)CHUNK_BYTES_MIN;
        if (rc == FTK_OK)
            rc = input__fill(input, window, prompt && window <= CHUNK_BYTES);
    }
}

/* ---- parsing, on any thread ------------------------------------------------------------------ */

static struct input_row *
row_at(const struct input_chunk *chunk, size_t index)
{
    return (struct input_row *)(void *)chunk->rows.bytes + index;
}

static size_t
offset_of(const struct input_chunk *chunk, const char *at)
{
    return (size_t)(at - (const char *)chunk->text.bytes);
}

/* Give the next rows empty records to fill. */
static ftk_status
rows_prepare(struct input_chunk *chunk, size_t count)
{
    const struct input_row empty = {.record = NULL};
    ftk_status rc = FTK_OK;

    while (chunk->rows.size / sizeof(empty) < chunk->row_count + count) {
        ftk_buffer_add(&chunk->rows, &empty, sizeof(empty));
        FTK_TRY(ftk_buffer_status(&chunk->rows));
    }
    for (size_t i = chunk->row_count; i < chunk->row_count + count; i++) {
        struct input_row *row = row_at(chunk, i);

        if (i + PREFETCH_ROWS < chunk->rows.size / sizeof(empty))
            FTK_PREFETCH(row[PREFETCH_ROWS].record);
        if (row->record == NULL)
            FTK_TRY(kiln_record_new(&row->record));
        kiln_record_clear(row->record);
    }
out:
    return rc;
}

/* Move the rows to the block while that takes them, so that the next rows reuse their records. */
static void
rows_move(struct input_chunk *chunk)
{
    if (!chunk->block.is_open)
        return;
    size_t *offsets =
        (void *)ftk_buffer_reserve(&chunk->offsets, chunk->row_count * sizeof(size_t));

    FTK_ASSERT(chunk->rows_given == 0 && !chunk->surveys);
    chunk->block.is_open = offsets != NULL;
    for (; chunk->rows_given < chunk->row_count; chunk->rows_given++) {
        const struct input_row *row = row_at(chunk, chunk->rows_given);

        if (offsets == NULL || !records_block_add(&chunk->block, row->record, row->id))
            return;
        *offsets++ = row->offset;
        chunk->offsets.size += sizeof(size_t);
    }
    chunk->row_count = chunk->rows_given = 0;
}

/* Parse runs until a row is not plain, or the chunk is full.  Afterwards `singles` rows should be
 * parsed one by one: several if the attempt has failed. */
static ftk_status
runs_parse(struct input_chunk *chunk, struct input_run *run, bool surveys, size_t *singles_out)
{
    enum { SINGLES_AFTER_MISS = 16 };
    ftk_status rc = FTK_OK;

    *singles_out = run->width > 0 ? SINGLES_AFTER_MISS : SIZE_MAX;
    while (run->width > 0) {
        const size_t left = surveys ? SIZE_MAX : ROWS_MAX - chunk->row_count;

        if (input__run_split(run, left < INPUT_RUN_ROWS_MAX ? left : INPUT_RUN_ROWS_MAX) == 0)
            break;
        FTK_TRY(surveys ? input__run_survey(run) : rows_prepare(chunk, run->row_count));
        if (!surveys)
            input__run_convert(run, row_at(chunk, chunk->row_count));
        if (run->row_count == 0)
            break;
        for (size_t i = 0; !surveys && i < run->row_count; i++) {
            struct input_row *row = row_at(chunk, chunk->row_count++);

            row->id = 0;
            row->offset = offset_of(chunk, input__run_row(run, i));
        }
        rows_move(chunk);
        chunk->records += run->row_count;
        chunk->at = input__run_row(run, run->row_count);
        *singles_out = 1;
    }
out:
    return rc;
}

/* Without memory, the sink does that work itself. */
static void
rows_hand_over(struct input_chunk *chunk)
{
    struct ftk_buffer *bytes = &chunk->prepared;

    ftk_buffer_clear(bytes);
    for (size_t i = 0; i < chunk->row_count; i++) {
        struct input_row *row = row_at(chunk, i);

        row->prepared_offset = bytes->size;
        if (row->id == 0)
            chunk->preparer->prepare(chunk->preparer, row->record, bytes);
        row->prepared_size = bytes->failed ? 0 : bytes->size - row->prepared_offset;
    }
}

/* Parse until the end of the text, an error, or ROWS_MAX converted records.  After an error
 * chunk->at is still before the record that has it.  FTK_CORRUPT stands for invalid UTF-8. */
static void
rows_parse(struct input_chunk *chunk, bool surveys)
{
    const struct load_input *input = chunk->input;
    const char *before, *valid = (const char *)chunk->text.bytes + chunk->valid_size;
    struct input_run run;
    size_t singles = 0;
    ftk_status rc = FTK_OK;

    chunk->record = NULL;
    chunk->error.status = FTK_OK;
    input__run_init(&run, chunk);
    for (;; singles--) {
        if (singles == 0)
            rc = runs_parse(chunk, &run, surveys, &singles);
        before = chunk->fault = chunk->at;
        if (rc != FTK_OK || (!surveys && chunk->row_count == ROWS_MAX))
            break;
        chunk->id = 0;
        if (!surveys) {
            FTK_TRY(rows_prepare(chunk, 1));
            chunk->record = row_at(chunk, chunk->row_count)->record;
        }
        rc = input->format == INPUT_CSV ? input__csv_record(chunk) : input__json_record(chunk);
        if (FTK_UNLIKELY(valid < chunk->end) && (chunk->at > valid || chunk->fault >= valid)) {
            chunk->fault = valid;
            rc = FTK_ANSWER(FTK_CORRUPT, "the text is not UTF-8");
        }
        if (rc != FTK_OK || chunk->start == NULL)
            break;
        if ((size_t)(chunk->at - chunk->start) > input->options.record_bytes_max) {
            chunk->fault = chunk->start;
            FTK_TRY(input__too_long(input, FTK_TOOBIG));
        }
        chunk->records++;
        if (!surveys)
            *row_at(chunk, chunk->row_count++) = (struct input_row){
                .record = chunk->record, .id = chunk->id, .offset = offset_of(chunk, chunk->start)};
        rows_move(chunk);
    }
out:
    if (rc != FTK_OK) {
        ftk_error_copy(&chunk->error, rc == FTK_NOMEM ? input__too_long(input, rc) : rc);
        chunk->at = before;
    }
    if (chunk->preparer != NULL)
        rows_hand_over(chunk);
}

/* The same, but with options.refuses a survey passes over bad rows.  A conversion stops at one, and
 * sets chunk->bad_end. */
static void
records_parse(struct input_chunk *chunk, bool surveys)
{
    chunk->bad_end = NULL;
    if (!chunk->input->options.refuses) {
        rows_parse(chunk, surveys);
        return;
    }
    for (bool is_first = true;; is_first = false) {
        if (is_first || input__has_bad_bytes(chunk, chunk->at))
            chunk->valid_size = offset_of(chunk, chunk->at) +
                                ftk_utf8_prefix(chunk->at, (size_t)(chunk->end - chunk->at));
        rows_parse(chunk, surveys);
        chunk->bad_end = input__bad_row_end(chunk);
        if (chunk->bad_end == NULL || !surveys)
            return;
        FTK_ASSERT(chunk->bad_end > chunk->at);
        chunk->at = chunk->bad_end;
    }
}

static void
chunk_parse(struct input_chunk *chunk)
{
    const struct ftk_text text = {chunk->at, chunk->text.size};

    chunk->is_parsed = true;
    if (chunk->end == NULL)
        return;
    chunk->valid_size = ftk_utf8_prefix(text.bytes, text.size);
    chunk->span = input__advance((struct input_place){1, 1}, text, chunk->input->dialect.line_end);
    input__escapes_observe(chunk, text);
    records_parse(chunk, chunk->surveys);
}

/* ---- the pipeline of chunks ------------------------------------------------------------------ */

/* Prepare a chunk for its next text.  It keeps its memory, except what long records have grown. */
static void
chunk_reset(struct input_chunk *chunk)
{
    struct ftk_buffer *buffers[] = {&chunk->text,  &chunk->scratch, &chunk->unescaped,
                                    &chunk->group, &chunk->offsets, &chunk->prepared};

    for (size_t i = 0; i < chunk->row_count; i++) {
        struct input_row *row = row_at(chunk, i);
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
    rc = records_read(input, chunk->window, &size, &chunk->last);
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
        chunk_parse(chunk);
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
        chunk_parse(chunk);
    input->ahead_bytes -= chunk->text.size;
    return chunk;
}

static bool
takes_blocks(const struct load_input *input)
{
    return input->target != NULL && input->target->takes_blocks;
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
    const bool prepares = !surveys && input->pipeline != NULL && takes_blocks(input);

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

static void
chunks_stop(struct load_input *input)
{
    if (input->chunk_count == 0)
        return;
    (void)ftk_pipeline_end(input->pipeline);
    ftk_cond_release(&input->changed);
    ftk_mutex_release(&input->mutex);
    input->pipeline = NULL;
    input->chunk_count = 0;
}

static ftk_status
progress_report(const struct load_input *input)
{
    if (input->options.progress == NULL)
        return FTK_OK;
    return input->options.progress(input->options.context, input->chunks[input->current].bytes_read,
                                   input->source.fd_bytes);
}

/* Finish with the current chunk and wait for the next one. */
static struct input_chunk *
chunk_next(struct load_input *input, bool surveys)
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

/* The error that follows the records of the current chunk, with its place. */
static ftk_status
chunk_status(struct load_input *input, const struct input_chunk *chunk)
{
    const struct ftk_error *error = chunk->error.status != FTK_OK ? &chunk->error : &chunk->failure;
    const struct ftk_text text = {(const char *)chunk->text.bytes, chunk->text.size};
    const char *row = error == &chunk->error ? chunk->start : NULL;
    enum input_cause cause = chunk->cause;
    size_t offset;
    ftk_status rc = error->status;

    if (rc == FTK_OK)
        return FTK_OK;
    offset = error == &chunk->error ? offset_of(chunk, chunk->fault) : text.size;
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
    chunks_stop(input);
    for (struct input_chunk *chunk = input->chunks; chunk < input->chunks + INPUT_CHUNKS_MAX;
         chunk++) {
        struct ftk_buffer *buffers[] = {&chunk->text,  &chunk->scratch, &chunk->unescaped,
                                        &chunk->group, &chunk->cells,   &chunk->shadowed,
                                        &chunk->rows,  &chunk->offsets, &chunk->prepared};

        for (size_t i = 0; i < chunk->rows.size / sizeof(struct input_row); i++)
            kiln_record_free(row_at(chunk, i)->record);
        for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
            ftk_buffer_release(buffers[i]);
        input__fields_release(&chunk->fields);
        records_block_release(&chunk->block);
        if (chunk->preparer != NULL)
            chunk->preparer->close(chunk->preparer);
    }
    records_plan_release(input->blocks.plan);
}

/* ---- the survey ------------------------------------------------------------------------------ */

ftk_status
input__survey(struct load_input *input)
{
    const struct load_input_options *options = &input->options;
    struct input_chunk *chunk;
    ftk_status rc;

    input->keeps = input->source.fd_start < 0;
    input->place = input->body_place;
    input->surveyed = 0;
    do {
        chunk = chunk_next(input, true);
        rc = input__evidence_merge(input, chunk);
        if (rc != FTK_OK) {
            chunks_stop(input);
            return rc;
        }
        input->surveyed += chunk->records;
        rc = chunk_status(input, chunk);
        if (rc == FTK_OK && !input->keeps)
            rc = progress_report(input);
        if (input->keeps && (input->taken > SAMPLE_BYTES ||
                             (options->batch != 0 && input->surveyed >= options->batch)))
            input->fed_all = true;
    } while (rc == FTK_OK && chunk->end != NULL && !chunk->last);
    chunks_stop(input);
    input->sampled = input->source.fd_start < 0 && !(chunk->end != NULL && chunk->last);
    return rc;
}

/* Decode a regular file again, until the text at `offset` is the start of the pending text. */
static ftk_status
file_reread(struct load_input *input, uint64_t offset)
{
    ftk_status rc;

    FTK_TRY(input__decoder_open(input));
    ftk_buffer_clear(&input->pending);
    input->dropped = input->taken = 0;
    while (input->dropped + input->pending.size < offset) {
        if (input->decoder.ended)
            FTK_TRY(FTK_FAIL(FTK_IO, "the input has changed while it was read"));
        input->taken = input->pending.size;
        FTK_TRY(input__fill(input, CHUNK_BYTES_MIN, false));
    }
    input->taken = (size_t)(offset - input->dropped);
    rc = input__fill(input, 0, false);
out:
    return rc;
}

ftk_status
input__rewind(struct load_input *input)
{
    ftk_status rc = FTK_OK;

    chunks_stop(input);
    input->consuming = input->is_at_bad_row = false;
    input->fed_any = input->fed_all = input->array_closed = false;
    input->current = 0;
    input->place = input->body_place;
    if (input->dropped > input->body_offset && input->reshape.active) {
        input->reshape.active = false;
        FTK_TRY(file_reread(input, input->reshape.offset));
        FTK_TRY(input__reshape_begin(input));
    } else if (input->dropped > input->body_offset) {
        FTK_TRY(file_reread(input, input->body_offset));
    }
    input->taken = (size_t)(input->body_offset - input->dropped);
    input->keeps = false;
out:
    return rc;
}

/* ---- the conversion -------------------------------------------------------------------------- */

/* The chunk has stopped at a field that is not bound: survey the rest of it, and bind.  A record
 * that the survey cannot finish ends the conversion with the survey's error. */
static ftk_status
chunk_bind(struct load_input *input, struct input_chunk *chunk, kiln_txn *txn)
{
    const char *at = chunk->at;
    uint64_t records = chunk->records;
    ftk_status rc;

    input__misfits_unbind(input);
    FTK_TRY(input__fields_copy(&chunk->fields, &input->fields));
    records_parse(chunk, true);
    if (chunk->records == records)
        FTK_TRY(chunk_status(input, chunk));
    chunk->records = records;
    FTK_TRY(input__evidence_merge(input, chunk));
    FTK_TRY(input__fields_bind(input, txn));
    FTK_TRY(input__fields_copy(&chunk->fields, &input->fields));
    chunk->at = at;
out:
    return rc;
}

static bool
has_misfit(const struct input_fields *fields)
{
    for (uint32_t i = 0; i < input__field_count(fields); i++)
        if ((input__field(fields, i)->evidence.saw & INPUT_SAW_MISFIT) != 0)
            return true;
    return false;
}

/* The error of the bad row at which the chunk has stopped.  The caller knows its line. */
static ftk_status
bad_row_return(struct load_input *input, const struct input_chunk *chunk)
{
    input->is_at_bad_row = input->target->has_bad_row = true;
    if (chunk->error.status == FTK_CORRUPT)
        return input__not_utf8(input, *chunk->fault);
    ftk_error_set(&chunk->error);
    return chunk->error.status;
}

/* Make more rows available, after all of the current ones were returned.  `txn` may be NULL unless
 * a field is unbound. */
static ftk_status
rows_advance(struct load_input *input, kiln_txn *txn)
{
    struct input_chunk *chunk = &input->chunks[input->current];
    bool unbound = input->consuming && chunk->error.status == FTK_WOULDBLOCK;
    ftk_status rc = FTK_OK;
    const bool has_bad_row = input->consuming && chunk->bad_end != NULL;

    if (has_bad_row && !input->is_at_bad_row)
        return bad_row_return(input, chunk);
    if (has_bad_row)
        chunk->at = chunk->bad_end;
    input->is_at_bad_row = false;
    if (unbound || has_bad_row || (input->consuming && chunk->row_count == ROWS_MAX)) {
        const char *at = chunk->at;

        FTK_TRY(input__evidence_merge(input, chunk));
        if (unbound)
            FTK_TRY(chunk_bind(input, chunk, txn));
        chunk->row_count = chunk->rows_given = 0;
        records_parse(chunk, false);
        if (unbound && chunk->error.status == FTK_WOULDBLOCK && chunk->at == at &&
            !has_misfit(&chunk->fields))
            rc = chunk_status(input, chunk);
        goto out;
    }
    if (input->consuming) {
        FTK_TRY(chunk_status(input, chunk));
        FTK_TRY(input__evidence_merge(input, chunk));
    }
    chunk = chunk_next(input, false);
    input->consuming = true;
    if (chunk->retypes != input->retypes && chunk->end != NULL) { /* its values have former types */
        FTK_TRY(input__fields_copy(&chunk->fields, &input->fields));
        chunk->at = (const char *)chunk->text.bytes;
        chunk->row_count = chunk->rows_given = chunk->records = chunk->block.count = 0;
        records_parse(chunk, false);
    }
    if (takes_blocks(input) && txn != NULL)
        FTK_TRY(records_blocks_renew(&input->blocks, txn, input->target->container,
                                     chunk->task.first_item));
    rc = progress_report(input);
out:
    return rc;
}

static bool
has_rows(const struct input_chunk *chunk)
{
    return chunk->rows_given != chunk->row_count || chunk->block.taken != chunk->block.count;
}

/* Whether what follows the rows of the current chunk is neither an error nor the end. */
static bool
may_continue(const struct load_input *input)
{
    const struct input_chunk *chunk = &input->chunks[input->current];

    return input->is_at_bad_row ||
           (chunk->end != NULL && chunk->error.status == FTK_OK && chunk->failure.status == FTK_OK);
}

ftk_status
load_input_await(void *reader)
{
    struct load_input *input = reader;
    ftk_status rc = FTK_OK;

    if (input->source.fd_start >= 0 || !input->consuming)
        return FTK_OK;
    while (rc == FTK_OK && !has_rows(&input->chunks[input->current]) && may_continue(input))
        rc = rows_advance(input, NULL);
    return rc;
}

ftk_status
load_input_next(void *reader, kiln_txn *txn, const kiln_record **record_out, uint64_t *id_out)
{
    struct load_input *input = reader;
    struct input_chunk *chunk = &input->chunks[input->current];
    const struct input_row *row;
    ftk_status rc = FTK_OK;

    *record_out = NULL;
    *id_out = 0;
    while (!input->consuming || !has_rows(chunk)) {
        if (input->consuming && chunk->end == NULL && chunk->failure.status == FTK_OK) {
            chunks_stop(input);
            goto out;
        }
        FTK_TRY(rows_advance(input, txn));
        chunk = &input->chunks[input->current];
    }
    input->is_in_block = chunk->block.taken < chunk->block.count;
    if (input->is_in_block) {
        input->target->block = &chunk->block;
        rc = records_block_next(&chunk->block, record_out);
        goto out;
    }
    row = row_at(chunk, chunk->rows_given++);
    if (chunk->row_count - chunk->rows_given > PREFETCH_ROWS_FAR) { /* another thread wrote them */
        kiln_walk ahead;

        FTK_PREFETCH(row[PREFETCH_ROWS_FAR].record);
        kiln_walk_begin(&ahead, row[PREFETCH_ROWS].record); /* prefetches its contents */
    }
    if (chunk->preparer != NULL && row->prepared_size > 0) {
        input->target->prepared_record = row->record;
        input->target->prepared =
            (struct ftk_span){chunk->prepared.bytes + row->prepared_offset, row->prepared_size};
    }
    *record_out = row->record;
    *id_out = row->id;
out:
    return rc;
}

/* Of the last record, in the current chunk. */
static size_t
record_offset(const struct load_input *input)
{
    const struct input_chunk *chunk = &input->chunks[input->current];
    const size_t *offsets = (const void *)chunk->offsets.bytes;

    if (input->is_at_bad_row)
        return offset_of(chunk, chunk->start);
    if (input->is_in_block)
        return offsets[chunk->block.taken - 1];
    FTK_ASSERT(chunk->rows_given > 0);
    return row_at(chunk, chunk->rows_given - 1)->offset;
}

uint64_t
load_input_line(struct load_input *input)
{
    return input__locate(input, record_offset(input)).line;
}

void
load_input_row_get(void *reader, struct load_input_row *row_out)
{
    input__row_show(reader, record_offset(reader), row_out);
}
