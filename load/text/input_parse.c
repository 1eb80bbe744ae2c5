/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_parse.c -- survey or convert the records of one chunk, on any thread. */
#include "load/text/input_chunks.h"
#include "load/text/input_runs.h"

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
        struct input_row *row = input__row_at(chunk, i);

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
        const struct input_row *row = input__row_at(chunk, chunk->rows_given);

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
            input__run_convert(run, input__row_at(chunk, chunk->row_count));
        if (run->row_count == 0)
            break;
        for (size_t i = 0; !surveys && i < run->row_count; i++) {
            struct input_row *row = input__row_at(chunk, chunk->row_count++);

            row->id = 0;
            row->offset = input__offset_of(chunk, input__run_row(run, i));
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
        struct input_row *row = input__row_at(chunk, i);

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
            chunk->record = input__row_at(chunk, chunk->row_count)->record;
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
            *input__row_at(chunk, chunk->row_count++) =
                (struct input_row){.record = chunk->record,
                                   .id = chunk->id,
                                   .offset = input__offset_of(chunk, chunk->start)};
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

void
input__records_parse(struct input_chunk *chunk, bool surveys)
{
    chunk->bad_end = NULL;
    if (!chunk->input->options.refuses) {
        rows_parse(chunk, surveys);
        return;
    }
    for (bool is_first = true;; is_first = false) {
        if (is_first || input__has_bad_bytes(chunk, chunk->at))
            chunk->valid_size = input__offset_of(chunk, chunk->at) +
                                ftk_utf8_prefix(chunk->at, (size_t)(chunk->end - chunk->at));
        rows_parse(chunk, surveys);
        chunk->bad_end = input__bad_row_end(chunk);
        if (chunk->bad_end == NULL || !surveys)
            return;
        FTK_ASSERT(chunk->bad_end > chunk->at);
        chunk->at = chunk->bad_end;
    }
}

void
input__chunk_parse(struct input_chunk *chunk)
{
    const struct ftk_text text = {chunk->at, chunk->text.size};

    chunk->is_parsed = true;
    if (chunk->end == NULL)
        return;
    chunk->valid_size = ftk_utf8_prefix(text.bytes, text.size);
    chunk->span = input__advance((struct input_place){1, 1}, text, chunk->input->dialect.line_end);
    input__escapes_observe(chunk, text);
    input__records_parse(chunk, chunk->surveys);
}
