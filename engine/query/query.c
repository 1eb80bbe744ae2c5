/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query.c -- kiln_query.h: the life of a query and of its runs.
 *
 *     access -> filter -> [groups] -> [sorter] -> batch -> kiln_query_next
 *
 * Groups and the sorter take in all their input during the first kiln_query_next.  Without them,
 * each call reads only as much as fills a batch.
 */
#include <stdckdint.h>

#include "engine/query/query_internal.h"
#include "engine/query/query_partial.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"

enum {
    BATCH_ROWS_FIRST = 32,
    BATCH_ROWS_GROWN = 1024, /* unless the caller asks for more */
    BATCH_VALUES_MAX = 1 << 16,
    KEPT_BYTES = 64 << 10, /* of a buffer, after a run */
    SHORT_RUN_ENTRIES = 16,
};

ftk_status
query_poll(struct kiln_query *query)
{
    const kiln_query_options *options = &query->options;

    query->work = 0;
    if (atomic_load_explicit(&query->canceled, memory_order_relaxed) ||
        (options->progress != NULL && options->progress(options->progress_context, &query->stat)))
        return FTK_ANSWER(FTK_CANCELED, "the query was canceled");
    return ftk_interrupt_check();
}

/* ---- ending a run ---------------------------------------------------------------------------- */

static void
buffer_trim(struct ftk_buffer *buffer)
{
    if (FTK_UNLIKELY(buffer->capacity > KEPT_BYTES || buffer->failed))
        ftk_buffer_release(buffer);
}

/* Release what only the computation of rows needs.  The batch stays. */
static void
work_end(struct kiln_query *query)
{
    if (query->plan.loaded != NULL)
        query_streams_release(&query->plan);
    if (query->plan.spools) {
        query_sorter_reset(&query->sorter);
        query_arena_reset(&query->scratch);
        buffer_trim(&query->row);
    }
    if (query->grouped)
        query_groups_reset(&query->groups);
    if (FTK_UNLIKELY(query->large.body_capacity > KEPT_BYTES)) {
        record_release(&query->large);
        record_init(&query->large);
    }
    buffer_trim(&query->key);
    buffer_trim(&query->folded);
    buffer_trim(&query->fetch.values);
}

static void
run_end(struct kiln_query *query)
{
    if (query->phase != RUN_NONE && query->phase != RUN_DONE)
        work_end(query);
    query->phase = RUN_NONE;
    query->batch.count = query->batch.next = 0;
}

void
kiln_query_stop(kiln_query *query)
{
    if (query == NULL)
        return;
    run_end(query);
    query_cursors_close(query);
    query_arena_reset(&query->run);
    query_arena_reset(&query->batch.arena);
}

void
kiln_query_cancel(kiln_query *query)
{
    if (query != NULL)
        atomic_store_explicit(&query->canceled, true, memory_order_relaxed);
}

/* ---- new and free ---------------------------------------------------------------------------- */

void
kiln_query_free(kiln_query *query)
{
    if (query == NULL)
        return;
    run_end(query);
    query_context_release(query);
    query_batch_release(&query->batch);
    query_sorter_release(&query->sorter);
    query_groups_release(&query->groups);
    query_arena_release(&query->compiled);
    query_arena_release(&query->run);
    query_arena_release(&query->scratch);
    query_arena_release(&query->twins);
    ftk_buffer_release(&query->after);
    ftk_buffer_release(&query->position);
    ftk_buffer_release(&query->key);
    ftk_buffer_release(&query->row);
    ftk_buffer_release(&query->boundary);
    ftk_buffer_release(&query->folded);
    ftk_buffer_release(&query->fetch.values);
    ftk_buffer_release(&query->plan_text);
    record_release(&query->large);
    ftk_free(query);
}

kiln_status
kiln_query_new(kiln_txn *txn, const kiln_query_options *options, kiln_query **query_out)
{
    kiln_query_options known = KILN_QUERY_OPTIONS_INIT;
    struct kiln_query *query = NULL;
    ftk_status rc;

    if (options == NULL || query_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "options or query_out is NULL"));
    *query_out = NULL;
    FTK_TRY(extension_options_read(options, "kiln_query_options", &known, sizeof(known)));
    FTK_TRY(FTK_NEW(&query));
    record_init(&query->large);
    FTK_TRY(records_enter(txn, &query->state));
    FTK_TRY(records_container(query->state, known.container, &query->container));
    query->dict = query->state->dict;
    dict_retain(query->dict);
    FTK_TRY(query_compile(query, &known));
    query->stat.size = sizeof(query->stat);
    *query_out = query;
    query = NULL;
out:
    kiln_query_free(query);
    return extension_answer(txn, rc);
}

/* ---- starting -------------------------------------------------------------------------------- */

static ftk_status
args_read(const kiln_query_args *args, kiln_query_args *known_out)
{
    ftk_status rc = FTK_OK;

    kiln_query_args_init(known_out);
    if (args != NULL && args->size == sizeof(*args))
        *known_out = *args;
    else if (args != NULL)
        rc = extension_options_read(args, "kiln_query_args", known_out, sizeof(*known_out));
    if (rc == FTK_OK && known_out->reserved != 0)
        rc = FTK_FAIL(FTK_INVALID, "kiln_query_args: reserved is not zero");
    return rc;
}

/* `after` may lie in query->position. */
static ftk_status
after_take(struct kiln_query *query, kiln_slice after)
{
    ftk_status rc = FTK_OK;

    query->after.size = 0;
    if (after.size > 0) {
        FTK_TRY(query_position_check(query, after));
        ftk_buffer_clear(&query->after);
        ftk_buffer_add(&query->after, after.data, after.size);
        FTK_TRY(ftk_buffer_status(&query->after));
        ftk_buffer_clear(&query->position);
        ftk_buffer_add(&query->position, query->after.bytes, query->after.size);
        FTK_TRY(ftk_buffer_status(&query->position));
    }
    query->position.size = query->after.size;
    query->position.failed = false;
out:
    return rc;
}

/* The arguments are copied before the transaction is used, because it may have lent them. */
static ftk_status
run_plan(struct kiln_query *query, kiln_txn *txn, const kiln_query_args *args, bool explains)
{
    kiln_query_args known;
    ftk_status rc;

    run_end(query);
    ftk_buffer_clear(&query->folded);
    query->twin_status = FTK_OK;
    query_arena_reset(&query->run);
    FTK_TRY(args_read(args, &known));
    FTK_TRY(query_bind(query, &known, explains));
    FTK_TRY(after_take(query, known.after));
    query->wary = false;
    query->skip = known.offset;
    query->left = known.limit == 0 ? UINT64_MAX : known.limit;
    if (ckd_add(&query->wanted, query->left, query->skip))
        query->wanted = UINT64_MAX;
    FTK_TRY(query_enter(query, txn, true));
    if (query->partial_count > 0)
        query_partial_sift(query);
    FTK_TRY(query_plan_choose(query, explains));
    FTK_ASSERT(explains || !query->plan.unproven); /* invariant 3 */
    FTK_DEBUG_ASSERT((query_invariants_check(query), true));
out:
    return rc;
}

void
kiln_query_expect(kiln_query *query, uint64_t rows)
{
    query->expected = rows;
}

kiln_status
kiln_query_start(kiln_query *query, kiln_txn *txn, const kiln_query_args *args)
{
    ftk_status rc;

    if (query == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "query is NULL"));
    atomic_store_explicit(&query->canceled, false, memory_order_relaxed);
    FTK_TRY(run_plan(query, txn, args, false));
    query->stat = (kiln_query_stat){.size = sizeof(query->stat),
                                    .reads_expected = (uint64_t)query->plan.reads};
    query->phase = RUN_PLANNED;
    query->source_done = false;
    query->spooled = 0;
    query->work = 0;
    query->batch.target = 0;
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_query_plan(kiln_query *query, kiln_txn *txn, const kiln_query_args *args,
                kiln_plan *plan_inout)
{
    kiln_plan plan;
    ftk_status rc;

    if (query == NULL || plan_inout == NULL || plan_inout->size < sizeof(plan))
        return extension_answer(
            txn, FTK_FAIL(FTK_INVALID, "query or plan_inout is NULL, or its size is not set"));
    FTK_TRY(run_plan(query, txn, args, true));
    FTK_TRY(query_plan_describe(query, &plan));
    *plan_inout = plan;
out:
    return extension_answer(txn, rc);
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* Read all records, into the groups or the sorter. */
static ftk_status
input_consume(struct kiln_query *query)
{
    size_t budget = (size_t)query->options.memory_bytes;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(query->phase == RUN_DRAINING && !query->plan.opened && query->spooled == 0);
    if (query->grouped)
        FTK_TRY(query_groups_begin(query));
    if (query->plan.spools) /* groups or streams may use the other half */
        query_sorter_begin(&query->sorter, query,
                           query->grouped || query->plan.stream != NULL ? budget / 2 : budget,
                           query->wanted);
    while (!query->source_done)
        FTK_TRY(query_access_step(query));
    query_streams_release(&query->plan);
    if (query->grouped)
        FTK_TRY(query_groups_finish(query));
    if (query->grouped && query->plan.spools) {
        while ((rc = query_groups_next(query)) == FTK_OK)
            FTK_TRY(query_row_add(query));
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
        query_groups_reset(&query->groups);
    }
    if (query->plan.spools)
        FTK_TRY(query_sorter_finish(&query->sorter));
    query->source_done = false;
out:
    return rc;
}

/* Add a row to the batch from the sorter or the groups, or set source_done. */
static ftk_status
drain_step(struct kiln_query *query)
{
    ftk_status rc = query->plan.spools ? query_row_unspool(query) : query_groups_next(query);

    if (rc == FTK_OK && !query->plan.spools)
        rc = query_row_add(query);
    query->source_done |= rc == FTK_NOTFOUND;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static uint32_t
batch_target(const struct kiln_query *query, uint32_t row_max)
{
    uint32_t most = BATCH_VALUES_MAX / (query->columns.count + 1);
    uint32_t target = 4 * query->batch.target;

    if (target == 0)
        target = row_max == 0 ? BATCH_ROWS_FIRST : row_max;
    else if (target < BATCH_ROWS_FIRST && row_max == 0)
        target = BATCH_ROWS_FIRST;
    else if (target > BATCH_ROWS_GROWN)
        target = BATCH_ROWS_GROWN;
    target = row_max > target ? row_max : target;
    return target < most ? target : most;
}

/* An index whose search was short is taken again at the next start, without an estimate. */
static void
favourite_note(struct kiln_query *query)
{
    uint64_t entries = query->stat.entries_read;

    if (query->mirror == 0)
        query->plain_reads = entries + query->stat.records_read;
    query->favourite = NULL;
    if (query->plan.access == ACCESS_INDEX &&
        (entries <= SHORT_RUN_ENTRIES || entries <= query->record_count / 32))
        query->favourite = query->plan.walk.range->index;
}

static ftk_status
batch_read(struct kiln_query *query)
{
    ftk_status rc = FTK_OK;

    if (query->phase == RUN_PLANNED) {
        query->phase = query->grouped || query->plan.spools ? RUN_DRAINING : RUN_READING;
        if (query->phase == RUN_DRAINING)
            FTK_TRY(input_consume(query));
    }
    while (!query->source_done && !query_batch_is_full(query))
        FTK_TRY(query->phase == RUN_READING ? query_access_step(query) : drain_step(query));
out:
    return rc;
}

/* Drop the rows of a lost bet (query_plan.c), and read the first batch with another plan. */
FTK_NOINLINE ftk_status
batch_retry(struct kiln_query *query)
{
    ftk_status rc;

    FTK_ASSERT(query->stat.rows_returned == 0 && !query->wary); /* invariant 16 */
    work_end(query);
    query->wary = true;
    FTK_TRY(query_plan_choose(query, false));
    FTK_ASSERT(query->plan.patience == 0 && !query->plan.lost);
    FTK_DEBUG_ASSERT((query_invariants_check(query), true));
    query->phase = RUN_PLANNED;
    query->source_done = false;
    query->spooled = 0;
    FTK_TRY(query_batch_begin(query, query->batch.target));
    rc = batch_read(query);
out:
    return rc;
}

static ftk_status
batch_fill(struct kiln_query *query, kiln_txn *txn, uint32_t row_max)
{
    const uint64_t skip = query->skip, left = query->left, wanted = query->wanted;
    ftk_status rc;

    FTK_ASSERT(query->phase != RUN_NONE && query->phase != RUN_DONE && query->left > 0);
    FTK_TRY(query_batch_begin(query, batch_target(query, row_max)));
    if (query->phase != RUN_DRAINING)
        FTK_TRY(query_enter(query, txn, false));
    if (query->phase == RUN_PLANNED && query->dict != query->state->dict)
        query->plan.patience = 0; /* the indexes of another plan may be gone */
    FTK_TRY(batch_read(query));
    if (FTK_UNLIKELY(query->plan.lost)) {
        query->skip = skip;
        query->left = left;
        query->wanted = wanted;
        FTK_TRY(batch_retry(query));
    }
    query->plan.patience = 0;
    FTK_ASSERT(query->batch.count > 0 || query->source_done); /* an empty batch means the end */
    favourite_note(query);
    if (query->source_done) {
        work_end(query);
        query->phase = RUN_DONE;
    }
out:
    return rc;
}

kiln_status
kiln_query_next(kiln_query *query, kiln_txn *txn, uint32_t row_max, kiln_rows *rows_out)
{
    struct query_batch *batch;
    uint32_t count;
    ftk_status rc = FTK_OK;

    if (query == NULL || rows_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "query or rows_out is NULL"));
    *rows_out = (kiln_rows){0};
    batch = &query->batch;
    if (query->phase == RUN_NONE)
        FTK_TRY(FTK_FAIL(FTK_STATE, "query: no run is active; call kiln_query_start"));
    if (atomic_load_explicit(&query->canceled, memory_order_relaxed))
        FTK_TRY(query_poll(query));
    if (batch->next == batch->count && query->phase != RUN_DONE)
        FTK_TRY(batch_fill(query, txn, row_max));
    FTK_ASSERT(batch->next <= batch->count && batch->count <= batch->capacity);
    count = batch->count - batch->next;
    if (count == 0)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further row"));
    count = row_max != 0 && row_max < count ? row_max : count;
    if ((query->options.flags & KILN_QUERY_PAGED) != 0)
        FTK_TRY(query_position_set(query, batch->keys[batch->next + count - 1], &query->position));
    rows_out->values = batch->values + (size_t)batch->next * query->columns.count;
    rows_out->ids = batch->ids + batch->next;
    rows_out->count = count;
    batch->next += count;
    rows_out->last = batch->next == batch->count && query->phase == RUN_DONE;
    query->stat.rows_returned += count;
out:
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        run_end(query);
    return extension_answer(txn, rc);
}

kiln_status
kiln_query_position(kiln_query *query, kiln_slice *position_out)
{
    if (query == NULL || position_out == NULL)
        return FTK_FAIL(FTK_INVALID, "query or position_out is NULL");
    *position_out = (kiln_slice){0};
    if ((query->options.flags & KILN_QUERY_PAGED) == 0)
        return FTK_FAIL(FTK_STATE, "query: a position needs the flag KILN_QUERY_PAGED");
    if (query->position.failed)
        return ftk_buffer_status(&query->position);
    *position_out = (kiln_slice){query->position.bytes, query->position.size};
    return KILN_OK;
}

kiln_status
kiln_query_stat_get(const kiln_query *query, kiln_query_stat *stat_inout)
{
    if (query == NULL || stat_inout == NULL || stat_inout->size < sizeof(*stat_inout))
        return FTK_FAIL(FTK_INVALID, "query or stat_inout is NULL, or its size is not set");
    *stat_inout = query->stat;
    return KILN_OK;
}
