/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_passes.c -- the survey and the conversion, on the caller's thread. */
#include "load/text/input_chunks.h"

enum {
    PREFETCH_ROWS_FAR = 2 * PREFETCH_ROWS, /* for a record, before its contents */
    SAMPLE_BYTES = 16 << 20                /* of a stream, from which types are inferred */
};

static ftk_status
progress_report(const struct load_input *input)
{
    if (input->options.progress == NULL)
        return FTK_OK;
    return input->options.progress(input->options.context, input->chunks[input->current].bytes_read,
                                   input->source.fd_bytes);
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
        chunk = input__chunk_next(input, true);
        rc = input__evidence_merge(input, chunk);
        if (rc != FTK_OK) {
            input__chunks_stop(input);
            return rc;
        }
        input->surveyed += chunk->records;
        rc = input__chunk_status(input, chunk);
        if (rc == FTK_OK && !input->keeps)
            rc = progress_report(input);
        if (input->keeps && (input->taken > SAMPLE_BYTES ||
                             (options->batch != 0 && input->surveyed >= options->batch)))
            input->fed_all = true;
    } while (rc == FTK_OK && chunk->end != NULL && !chunk->last);
    input__chunks_stop(input);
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

    input__chunks_stop(input);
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
    input__records_parse(chunk, true);
    if (chunk->records == records)
        FTK_TRY(input__chunk_status(input, chunk));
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
        input__records_parse(chunk, false);
        if (unbound && chunk->error.status == FTK_WOULDBLOCK && chunk->at == at &&
            !has_misfit(&chunk->fields))
            rc = input__chunk_status(input, chunk);
        goto out;
    }
    if (input->consuming) {
        FTK_TRY(input__chunk_status(input, chunk));
        FTK_TRY(input__evidence_merge(input, chunk));
    }
    chunk = input__chunk_next(input, false);
    input->consuming = true;
    if (chunk->retypes != input->retypes && chunk->end != NULL) { /* its values have former types */
        FTK_TRY(input__fields_copy(&chunk->fields, &input->fields));
        chunk->at = (const char *)chunk->text.bytes;
        chunk->row_count = chunk->rows_given = chunk->records = chunk->block.count = 0;
        input__records_parse(chunk, false);
    }
    if (input__takes_blocks(input) && txn != NULL)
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
            input__chunks_stop(input);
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
    row = input__row_at(chunk, chunk->rows_given++);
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
        return input__offset_of(chunk, chunk->start);
    if (input->is_in_block)
        return offsets[chunk->block.taken - 1];
    FTK_ASSERT(chunk->rows_given > 0);
    return input__row_at(chunk, chunk->rows_given - 1)->offset;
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
