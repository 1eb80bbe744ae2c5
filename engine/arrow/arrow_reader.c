/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_reader.c -- reads a stream, and converts its rows on several threads.
 *
 * Each batch is cut into *runs* of rows, which wait in a ring.  The caller and the reader's
 * *helper* threads convert them, and the caller takes them in order:
 *
 *     stream -> ahead -> cutting -> [ tail ... head ] -> the caller
 *
 * A conversion may stop before the end of its run: at an error, at a field that is too narrow, or
 * when the records are large.  The caller then continues from that row on its own thread.  So an
 * error occurs again on the thread that reports it, after all earlier rows.
 */
#include <errno.h>

#include "engine/arrow/arrow_out.h"
#include "engine/arrow/arrow_reader_internal.h"
#include "engine/arrow/arrow_reader_json.h"
#include "engine/records/store/records_block.h"
#include "ftk/cpus.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "ftk/thread.h"

enum {
    RUN_ROWS_MAX = 512,
    BLOCK_ROWS_MAX = 2048,
    RUN_BYTES_MAX = 256 << 10,
    RECORD_KEPT_BYTES_MAX = 4 << 10, /* a larger record is freed before its run is used again */
    RING_RUNS = 8,
    BLOCKS_PAUSE_RUNS = 1024, /* after a run that has stopped early */
    HELPERS_MAX = 5,          /* the one writer cannot keep up with more */
};

struct batch {
    struct ArrowArray array;
    uint64_t first; /* rows of the stream before it */
    int64_t cut;    /* its rows that are in runs */
};

enum run_state { RUN_WAITING, RUN_BUSY, RUN_CONVERTED };

struct run {
    enum run_state state;
    struct batch *batch;
    bool owns_batch; /* it is the last run of the batch */
    int64_t row;     /* in the batch */
    size_t count, converted, bytes;
    kiln_arrow_field *narrow;
    struct run_records {
        struct kiln_record records[RUN_ROWS_MAX];
        const kiln_record *pointers[RUN_ROWS_MAX];
        uint64_t ids[RUN_ROWS_MAX];
    } * memory;
    size_t used;                /* records that the last conversion has written */
    struct records_block block; /* if it has records, `memory` has none */
};

struct kiln_arrow_reader {
    struct arrow_layout layout; /* changes only while no run is busy */
    kiln_arrow_input input;
    /* These belong to the thread that has set is_pulling. */
    struct ArrowArrayStream stream;
    struct ArrowArray single; /* the batch of an input without a stream */
    uint64_t rows_pulled;
    /* These belong to the caller. */
    kiln_container container;
    bool is_bound, has_failed, has_started, prepares;
    struct records_blocks blocks;
    uint64_t blocks_from; /* the first run that may get a block */
    size_t returned;      /* rows of the head run that the caller has */
    struct arrow_values values;
    struct ftk_thread helpers[HELPERS_MAX];
    size_t helper_count;

    struct ftk_mutex mutex; /* guards the rest, and the state of each run */
    struct ftk_cond work, progress;
    struct batch *cutting, *ahead;
    bool is_pulling, has_ended, is_paused, is_closing;
    struct ftk_error failure; /* that has ended the stream */
    size_t run_rows, busy;
    uint64_t head, tail;
    struct run ring[RING_RUNS];
};

/* ---- batches --------------------------------------------------------------------------------- */

static void
batch_free(struct batch *batch)
{
    if (batch != NULL && batch->array.release != NULL)
        batch->array.release(&batch->array);
    ftk_free(batch);
}

static ftk_status
stream_status(struct ArrowArrayStream *stream, int code)
{
    const char *message =
        code != 0 && stream->get_last_error != NULL ? stream->get_last_error(stream) : NULL;

    if (code == 0)
        return FTK_OK;
    return FTK_FAIL(code == ENOMEM ? FTK_NOMEM : FTK_IO, "cannot read the Arrow data: %s",
                    message != NULL ? message : strerror(code));
}

/* The next batch that has a row to convert; NULL at the end. */
static ftk_status
batch_pull(kiln_arrow_reader *reader, struct batch **batch_out)
{
    struct batch *batch = NULL;
    ftk_status rc;

    *batch_out = NULL;
    do {
        struct ArrowArray array = reader->single;

        batch_free(batch);
        FTK_TRY(FTK_NEW(&batch));
        reader->single.release = NULL;
        if (reader->stream.release != NULL)
            FTK_TRY(
                stream_status(&reader->stream, reader->stream.get_next(&reader->stream, &array)));
        if (array.release == NULL)
            goto out;
        batch->array = array;
        FTK_TRY(arrow__array_check(&reader->layout.root, &batch->array));
        batch->first = reader->rows_pulled;
        reader->rows_pulled += (uint64_t)array.length;
    } while (batch->array.length == 0);
    *batch_out = batch;
    batch = NULL;
out:
    batch_free(batch);
    return rc != FTK_OK ? arrow__at_row(rc, reader->rows_pulled) : FTK_OK;
}

/* ---- runs ------------------------------------------------------------------------------------ */

static size_t
record_memory(const struct kiln_record *record)
{
    return record->body_capacity + record->item_capacity * sizeof(*record->items);
}

/* Returns the error that has stopped it, if any. */
static ftk_status
run_convert(const kiln_arrow_reader *reader, struct run *run)
{
    const uint64_t first = run->batch->first + (uint64_t)run->row;
    struct arrow_target target = {0};
    size_t done = 0, bytes = 0;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(run->count > 0 && run->count <= BLOCK_ROWS_MAX);
    run->block.count = 0;
    records_block_place(&run->block, &reader->blocks, first);
    if (run->memory == NULL)
        FTK_TRY(FTK_NEW(&run->memory));
    for (size_t i = 0; i < run->used; i++)
        if (record_memory(&run->memory->records[i]) > RECORD_KEPT_BYTES_MAX)
            record_release(&run->memory->records[i]);
    for (; done < run->count &&
           (run->block.is_open || (done < RUN_ROWS_MAX && bytes < RUN_BYTES_MAX));
         done++) {
        const size_t slot = run->block.is_open ? 0 : done;

        target.record = &run->memory->records[slot];
        run->used = slot + 1;
        FTK_TRY(arrow__row(&reader->layout, &run->batch->array, run->row + (int64_t)done, &target));
        if (run->block.is_open && !records_block_add(&run->block, target.record, target.id) &&
            done > 0)
            break;
        run->memory->pointers[slot] = target.record;
        run->memory->ids[slot] = target.id;
        bytes += target.record->body_bytes + target.record->item_count * sizeof(struct record_item);
    }
out:
    FTK_ASSERT(run->block.count == 0 || run->block.count == done);
    records_block_finish(&run->block, &reader->blocks, first);
    run->converted = done;
    run->bytes = bytes;
    run->narrow = target.narrow;
    return rc;
}

/* With the mutex held, as are the functions down to head_await. */
static void
runs_cut(kiln_arrow_reader *reader)
{
    for (;;) {
        struct run *run = &reader->ring[reader->tail % RING_RUNS];
        struct batch *batch;
        size_t left;

        if (reader->cutting == NULL) {
            reader->cutting = reader->ahead;
            reader->ahead = NULL;
        }
        if ((batch = reader->cutting) == NULL || reader->tail - reader->head == RING_RUNS)
            return;
        left = (size_t)(batch->array.length - batch->cut);
        run->state = RUN_WAITING;
        run->batch = batch;
        run->row = batch->cut;
        run->count = reader->run_rows * (run->block.is_open ? BLOCK_ROWS_MAX / RUN_ROWS_MAX : 1);
        run->count = left < run->count ? left : run->count;
        run->owns_batch = run->count == left;
        batch->cut += (int64_t)run->count;
        reader->tail++;
        if (run->owns_batch)
            reader->cutting = NULL;
    }
}

static bool
pull_try(kiln_arrow_reader *reader)
{
    struct batch *batch;
    ftk_status rc;

    if (reader->is_pulling || reader->has_ended || reader->ahead != NULL)
        return false;
    reader->is_pulling = true;
    ftk_mutex_unlock(&reader->mutex);
    rc = batch_pull(reader, &batch);
    ftk_mutex_lock(&reader->mutex);
    reader->is_pulling = false;
    reader->ahead = batch;
    reader->has_ended = batch == NULL;
    if (rc != FTK_OK)
        ftk_error_copy(&reader->failure, rc);
    runs_cut(reader);
    ftk_cond_signal(&reader->progress);
    ftk_cond_broadcast(&reader->work);
    return true;
}

static bool
convert_try(kiln_arrow_reader *reader)
{
    for (uint64_t n = reader->head; n < reader->tail && !reader->is_paused; n++) {
        struct run *run = &reader->ring[n % RING_RUNS];

        if (run->state != RUN_WAITING)
            continue;
        run->state = RUN_BUSY;
        reader->busy++;
        ftk_mutex_unlock(&reader->mutex);
        (void)run_convert(reader, run); /* the caller meets the error again */
        ftk_mutex_lock(&reader->mutex);
        run->state = RUN_CONVERTED;
        reader->busy--;
        ftk_cond_signal(&reader->progress);
        return true;
    }
    return false;
}

static void
helper_run(void *context)
{
    kiln_arrow_reader *reader = context;
    const bool pulls = (reader->input.flags & KILN_ARROW_PREFETCH) != 0;

    ftk_mutex_lock(&reader->mutex);
    while (!reader->is_closing)
        if (!(pulls && pull_try(reader)) && !convert_try(reader))
            ftk_cond_wait(&reader->work, &reader->mutex);
    ftk_mutex_unlock(&reader->mutex);
}

/* A small input needs no thread.  If none can be started, the caller does all the work. */
static void
helpers_start(kiln_arrow_reader *reader)
{
    const uint32_t threads = reader->input.threads != 0 ? reader->input.threads : ftk_cpus();

    reader->has_started = true;
    while (reader->helper_count < HELPERS_MAX && reader->helper_count + 1 < threads &&
           ftk_thread_start(&reader->helpers[reader->helper_count], "kiln-arrow", helper_run,
                            reader) == FTK_OK)
        reader->helper_count++;
}

/* Drop the rows that the caller has had.  Returns a batch to free, or NULL. */
static struct batch *
head_advance(kiln_arrow_reader *reader)
{
    struct run *run = &reader->ring[reader->head % RING_RUNS];
    struct batch *spent = run->owns_batch ? run->batch : NULL;
    size_t fitting, waiting = 0;

    if (reader->returned == 0)
        return NULL;
    FTK_ASSERT(reader->head < reader->tail && run->converted == reader->returned);
    fitting = run->converted * RUN_BYTES_MAX * 3 / 4 / (run->bytes + 1) + 1;
    reader->run_rows = fitting < RUN_ROWS_MAX ? fitting : RUN_ROWS_MAX;
    run->row += (int64_t)run->converted;
    run->count -= run->converted;
    run->converted = reader->returned = 0;
    if (run->count > 0) { /* the caller converts the rest alone, which must stay rare */
        reader->blocks_from = reader->head + BLOCKS_PAUSE_RUNS;
        return NULL;
    }
    records_block_reset(
        &run->block,
        reader->prepares && reader->head >= reader->blocks_from ? &reader->blocks : NULL, 0);
    reader->head++;
    runs_cut(reader);
    for (uint64_t n = reader->head; n < reader->tail; n++)
        waiting += reader->ring[n % RING_RUNS].state == RUN_WAITING;
    if (waiting >= RING_RUNS / 2 || reader->ahead == NULL) /* a wake-up for each run costs more */
        ftk_cond_broadcast(&reader->work);
    return spent;
}

/* Work or wait until the head run is converted.  Returns NULL at the end of the stream. */
static struct run *
head_await(kiln_arrow_reader *reader)
{
    struct run *run = &reader->ring[reader->head % RING_RUNS];

    for (;;) {
        const bool is_empty = reader->head == reader->tail;

        if (!reader->has_started && reader->tail >= RING_RUNS / 2)
            helpers_start(reader);
        if (!is_empty && run->state == RUN_CONVERTED)
            return run;
        if (is_empty && reader->has_ended)
            return NULL;
        if (!(is_empty ? pull_try(reader) : convert_try(reader)))
            ftk_cond_wait(&reader->progress, &reader->mutex);
    }
}

/* Widening may give the field another number, so the later runs are converted again. */
static ftk_status
field_widen(kiln_arrow_reader *reader, kiln_txn *txn, const kiln_arrow_field *field)
{
    ftk_status rc;

    ftk_mutex_lock(&reader->mutex);
    reader->is_paused = true;
    while (reader->busy > 0)
        ftk_cond_wait(&reader->progress, &reader->mutex);
    for (uint64_t n = reader->head + 1; n < reader->tail; n++)
        reader->ring[n % RING_RUNS].state = RUN_WAITING;
    ftk_mutex_unlock(&reader->mutex);
    rc = arrow__widen(&reader->layout, txn, reader->container, field);
    ftk_mutex_lock(&reader->mutex);
    reader->is_paused = false;
    ftk_cond_broadcast(&reader->work);
    ftk_mutex_unlock(&reader->mutex);
    return rc;
}

static ftk_status
rows_next(kiln_arrow_reader *reader, kiln_txn *txn, kiln_arrow_rows *rows_out)
{
    struct batch *spent;
    struct run *run;
    uint64_t first;
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&reader->mutex);
    spent = head_advance(reader);
    ftk_mutex_unlock(&reader->mutex);
    batch_free(spent);
    ftk_mutex_lock(&reader->mutex);
    run = head_await(reader);
    ftk_mutex_unlock(&reader->mutex);
    if (run == NULL) {
        rows_out->first = reader->rows_pulled;
        if (reader->failure.status != FTK_OK)
            ftk_error_set(&reader->failure);
        return reader->failure.status;
    }
    first = run->batch->first + (uint64_t)run->row;
    while (run->converted == 0 && rc == FTK_OK) {
        rc = run_convert(reader, run);
        if (run->converted == 0 && run->narrow != NULL)
            rc = field_widen(reader, txn, run->narrow);
    }
    if (run->converted == 0)
        return arrow__at_row(rc, first);
    reader->returned = run->converted;
    *rows_out = (kiln_arrow_rows){first, run->converted, run->memory->pointers, run->memory->ids};
    if (run->block.count > 0)
        *rows_out = (kiln_arrow_rows){first, .count = run->converted};
    return reader->prepares ? records_blocks_renew(&reader->blocks, txn, reader->container, first)
                            : FTK_OK;
}

/* ---- the interface --------------------------------------------------------------------------- */

/* Move the structs of the input to the reader. */
static void
input_move(const kiln_arrow_input *input, kiln_arrow_reader *reader)
{
    if (input->stream != NULL) {
        reader->stream = *input->stream;
        input->stream->release = NULL;
    }
    if (input->schema != NULL && input->stream == NULL) {
        reader->layout.schema = *input->schema;
        input->schema->release = NULL;
    }
    if (input->array != NULL && input->stream == NULL) {
        reader->single = *input->array;
        input->array->release = NULL;
    }
}

static void
input_release(kiln_arrow_reader *reader)
{
    ftk_free(reader->layout.keeps_integers);
    arrow__layout_release(&reader->layout);
    if (reader->single.release != NULL)
        reader->single.release(&reader->single);
    if (reader->stream.release != NULL)
        reader->stream.release(&reader->stream);
}

kiln_status
kiln_arrow_open(const kiln_arrow_input *input, kiln_arrow_reader **reader_out)
{
    kiln_arrow_reader own = {.input = *input, .rows_pulled = input->first_row};
    kiln_arrow_reader *reader;
    struct ArrowSchema schema = {0};
    struct ftk_error error;
    ftk_status rc = FTK_OK;

    *reader_out = NULL;
    input_move(input, &own);
    if (own.stream.release != NULL) {
        FTK_TRY(stream_status(&own.stream, own.stream.get_schema(&own.stream, &schema)));
        own.layout.schema = schema;
    }
    if (own.layout.schema.release == NULL || (input->stream == NULL && own.single.release == NULL))
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the Arrow data has already been read"));
    FTK_TRY(arrow__layout_build(&own.layout));
    FTK_TRY(FTK_NEW(&reader));
    *reader = own;
    reader->run_rows = RUN_ROWS_MAX;
    ftk_mutex_init(&reader->mutex);
    ftk_cond_init(&reader->work);
    ftk_cond_init(&reader->progress);
    *reader_out = reader;
out:
    if (rc != FTK_OK) {
        ftk_error_copy(&error, rc); /* the producer may be kiln too */
        input_release(&own);
        ftk_error_set(&error);
    }
    return rc;
}

void
kiln_arrow_close(kiln_arrow_reader *reader)
{
    if (reader == NULL)
        return;
    ftk_mutex_lock(&reader->mutex);
    reader->is_closing = true;
    ftk_cond_broadcast(&reader->work);
    ftk_mutex_unlock(&reader->mutex);
    for (size_t i = 0; i < reader->helper_count; i++)
        ftk_thread_join(&reader->helpers[i]);
    FTK_ASSERT(reader->busy == 0 && !reader->is_pulling);
    for (uint64_t n = reader->head; n < reader->tail; n++)
        if (reader->ring[n % RING_RUNS].owns_batch)
            batch_free(reader->ring[n % RING_RUNS].batch);
    batch_free(reader->cutting);
    batch_free(reader->ahead);
    for (struct run *run = reader->ring; run < reader->ring + RING_RUNS; run++) {
        for (size_t i = 0; run->memory != NULL && i < RUN_ROWS_MAX; i++)
            record_release(&run->memory->records[i]);
        ftk_free(run->memory);
        records_block_release(&run->block);
    }
    records_plan_release(reader->blocks.plan);
    arrow__values_release(&reader->values);
    input_release(reader);
    ftk_cond_release(&reader->progress);
    ftk_cond_release(&reader->work);
    ftk_mutex_release(&reader->mutex);
    ftk_free(reader);
}

kiln_arrow_field *
kiln_arrow_fields(kiln_arrow_reader *reader, size_t *count_out)
{
    *count_out = reader->layout.field_count;
    return reader->layout.fields;
}

void
arrow_reader_append(kiln_arrow_reader *reader)
{
    reader->layout.has_records = true;
}

kiln_status
arrow_reader_keep_integers(kiln_arrow_reader *reader, bool **keeps_out)
{
    struct arrow_layout *layout = &reader->layout;

    FTK_ASSERT(!reader->is_bound);
    ftk_free(layout->keeps_integers); /* of a bind that has failed */
    const ftk_status rc = FTK_NEW_ARRAY(&layout->keeps_integers, layout->field_count + 1);

    *keeps_out = layout->keeps_integers;
    return rc;
}

void
arrow_reader_prepare(kiln_arrow_reader *reader, bool prepares)
{
    reader->prepares = prepares;
}

struct records_block *
arrow_reader_block(kiln_arrow_reader *reader)
{
    return &reader->ring[reader->head % RING_RUNS].block;
}

kiln_status
arrow_reader_json(kiln_arrow_reader *reader, struct ftk_text name)
{
    FTK_ASSERT(!reader->is_bound);
    return arrow__layout_json(&reader->layout, name);
}

void
arrow_reader_peek(kiln_arrow_reader *reader, uint8_t *fillings_out)
{
    const struct arrow_node *root = &reader->layout.root;

    FTK_ASSERT(!reader->is_bound);
    for (size_t i = 0; i < root->child_count; i++) {
        if (root->children[i].field == NULL)
            continue;
        ftk_mutex_lock(&reader->mutex);
        if (reader->tail == 0)
            (void)pull_try(reader);
        const struct ArrowArray *first = reader->tail > 0 ? &reader->ring[0].batch->array : NULL;
        const uint64_t rows = first != NULL ? (uint64_t)first->length : 0;
        const bool has_values =
            first != NULL && first->children[i]->null_count != first->children[i]->length;

        if (!has_values && reader->rows_pulled == rows)
            (void)pull_try(reader);
        *fillings_out++ = has_values          ? ARROW_FILLING_VALUES
                          : reader->has_ended ? ARROW_FILLING_NULLS
                                              : ARROW_FILLING_UNKNOWN;
        ftk_mutex_unlock(&reader->mutex);
    }
}

kiln_status
kiln_arrow_bind(kiln_arrow_reader *reader, kiln_txn *txn, kiln_container container)
{
    ftk_status rc;

    if (reader->is_bound)
        return FTK_FAIL(FTK_STATE, "the Arrow reader is already bound");
    reader->container = container;
    rc = arrow__bind(&reader->layout, txn, container,
                     (reader->input.flags & KILN_ARROW_EXISTING) == 0);
    reader->is_bound = rc == FTK_OK;
    return rc;
}

kiln_status
kiln_arrow_next(kiln_arrow_reader *reader, kiln_txn *txn, kiln_arrow_rows *rows_out)
{
    ftk_status rc;

    *rows_out = (kiln_arrow_rows){0};
    if (!reader->is_bound || reader->has_failed)
        return FTK_FAIL(FTK_STATE, "the Arrow reader is not bound, or has failed");
    rc = ftk_interrupt_check();
    if (rc == FTK_OK)
        rc = rows_next(reader, txn, rows_out);
    reader->has_failed = rc != FTK_OK;
    return rc;
}

kiln_status
kiln_arrow_values(kiln_arrow_reader *reader, kiln_txn *txn, const kiln_arrow_rows *rows,
                  const kiln_item **values_out)
{
    const ftk_status rc = arrow__values_fill(&reader->values, &reader->layout, txn, rows);

    *values_out = rc == FTK_OK ? (const void *)reader->values.values.bytes : NULL;
    return rc;
}
