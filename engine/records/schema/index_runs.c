/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/index_runs.c -- see index_runs.h. */
#include "engine/records/schema/index_runs.h"

#include "engine/db/extension_prepared.h"
#include "ftk/bytes_short.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "ftk/pipeline.h"

/* A sample stands for at most SAMPLE_BYTES of its run.  So a piece has about 1.5 MiB of them, and
 * skewed values add at most SAMPLE_BYTES for each run. */
enum { SAMPLE_BYTES = 4096, PIECE_SAMPLES = 384, TASK_BYTES = 8 << 20 };

struct piece {
    struct ftk_task task;
    const struct prepared_form *form;
    kiln_slice low, high; /* [low, high); no high.data: to the end */
    struct index_batch keys;
    struct index_sorter sorter;
    struct ftk_buffer slices;
    struct prepared_scratch *scratch;
    struct prepared_puts *puts;
    bool may_conflict;
    struct ftk_error error;
};

static kiln_slice
key_at(const struct index_batch *batch, uint64_t at)
{
    return (kiln_slice){batch->keys + batch->changes[at].offset, batch->changes[at].key_bytes};
}

/* NULL past the last one. */
static struct index_batch *
run_at(const struct index_runs *runs, size_t at)
{
    struct index_batch *list = (void *)runs->list.bytes;

    return at < runs->list.size / sizeof(*list) ? list + at : NULL;
}

/* Append a key, for which `to` has space. */
static inline void
key_append(struct index_batch *to, const struct index_batch *from, uint64_t at)
{
    struct index_change change = from->changes[at];

    ftk_short_copy(to->keys + to->keys_bytes, from->keys + change.offset, change.key_bytes);
    change.offset = (uint32_t)to->keys_bytes;
    to->changes[to->count++] = change;
    to->keys_bytes += change.key_bytes;
}

ftk_status
index_run_make(const struct index_batch *keys, struct index_sorter *sorter,
               struct index_batch *run_out)
{
    const struct ftk_sort_item *order;
    ftk_status rc = FTK_OK;

    *run_out = (struct index_batch){.keys_capacity = keys->keys_bytes, .traits = keys->traits};
    if (keys->count == 0)
        return rc;
    FTK_TRY(index_sort(sorter, keys, &order, &run_out->capacity));
    FTK_TRY(ftk_alloc(keys->keys_bytes, (void **)&run_out->keys));
    FTK_TRY(ftk_alloc(run_out->capacity * sizeof(*keys->changes), (void **)&run_out->changes));
    for (uint32_t i = 0; i < run_out->capacity; i++)
        key_append(run_out, keys, order[i].index);
out:
    return rc;
}

uint32_t
index_runs_window(const struct index_runs *runs, uint32_t threads)
{
    const uint32_t most = 1 + (uint32_t)((runs->bytes_max - 1) / TASK_BYTES);

    FTK_ASSERT(most <= INDEX_BUILD_TASKS_MAX);
    return 4 * threads - 3 < most ? 4 * threads - 3 : most;
}

/* ---- any thread ------------------------------------------------------------------------------ */

static uint32_t
count_below(const struct index_batch *run, kiln_slice bound)
{
    uint32_t low = 0, high = run->count;

    while (low < high && bound.data != NULL) {
        /* The ends come first, because with ordered values they decide. */
        const uint32_t middle = low == 0 ? 0 : high == run->count ? high - 1 : (low + high) / 2;
        const kiln_slice key = key_at(run, middle);

        if (ftk_short_below(key.data, key.size, bound.data, bound.size))
            low = middle + 1;
        else
            high = middle;
    }
    return high;
}

static bool
checks_unique(const struct index_runs *runs)
{
    return runs->flags == 0 && (runs->index->flags & KILN_UNIQUE) != 0;
}

/* Does this key follow `before`, with values that conflict with no key up to that one? */
static bool
follows(const struct index_batch *keys, uint64_t at, kiln_slice before)
{
    const struct index_change *change = &keys->changes[at];
    const bool is_missing = (change->flags & INDEX_CHANGE_MISSING) != 0;

    return ftk_short_below(before.data, before.size, keys->keys + change->offset,
                           is_missing ? change->key_bytes : change->values_bytes);
}

static ftk_status
piece_make(const struct index_runs *runs, struct piece *piece)
{
    struct index_batch *keys = &piece->keys;
    const struct index_batch *run;
    kiln_slice *slices;
    ftk_status rc;

    for (size_t r = 0; (run = run_at(runs, r)) != NULL; r++)
        for (uint32_t i = count_below(run, piece->low), end = count_below(run, piece->high);
             i < end; i++)
            if (keys->count < keys->capacity &&
                keys->keys_bytes + KILN_KEY_MAX <= keys->keys_capacity)
                key_append(keys, run, i);
            else
                FTK_TRY(index_batch_copy(keys, run, &run->changes[i], 0));
    FTK_TRY(index_sort(&piece->sorter, keys, &keys->order, &keys->order_count));
    FTK_ASSERT(keys->count > 0); /* `low` is a key */
    if (runs->flags != 0)
        goto out;
    slices = (void *)ftk_buffer_reserve(&piece->slices, keys->count * sizeof(*slices));
    FTK_TRY(ftk_buffer_status(&piece->slices));
    FTK_ASSERT(keys->order_count == keys->count); /* invariant 1 */
    for (uint32_t i = 0; i < keys->count; i++)
        slices[i] = key_at(keys, keys->order[i].index);
    for (uint32_t i = 1; checks_unique(runs) && i < keys->count && !piece->may_conflict; i++)
        piece->may_conflict = !follows(keys, keys->order[i].index, slices[i - 1]);
    FTK_TRY(prepared_puts_make(piece->form, &(struct extension_batch){slices, .count = keys->count},
                               &piece->scratch, &piece->puts));
    keys->puts = piece->puts;
out:
    return rc;
}

static void
piece_fill(void *runs, struct ftk_task *task, uint32_t thread)
{
    struct piece *piece = (struct piece *)task;
    const ftk_status rc = piece_make(runs, piece);

    (void)thread;
    if (rc != FTK_OK)
        ftk_error_copy(&piece->error, rc);
}

/* ---- the writer ------------------------------------------------------------------------------ */

static ftk_status
piece_apply(struct index_runs *runs, struct piece *piece)
{
    struct index_batch *keys = &piece->keys;
    struct dict_index index = *runs->index;
    ftk_status rc;

    if (piece->error.status != FTK_OK) {
        ftk_error_set(&piece->error);
        return piece->error.status;
    }
    if (runs->flags == 0)
        FTK_TRY(ftk_interrupt_check());
    if (checks_unique(runs)) {
        const kiln_slice before = {runs->last, runs->last_bytes};
        const kiln_slice last = key_at(keys, keys->order[keys->count - 1].index);

        runs->may_conflict |= piece->may_conflict || !follows(keys, keys->order[0].index, before);
        memcpy(runs->last, last.data, last.size);
        runs->last_bytes = (uint32_t)last.size;
        index.flags &= (uint8_t)~KILN_UNIQUE; /* one scan costs less than a search for each key */
    }
    rc = index_flush_tallied(runs->state, &index, keys);
out:
    return rc;
}

/* The samples include the first key of each run, and so the lowest of all. */
static ftk_status
samples_take(const struct index_runs *runs, struct index_batch *samples,
             struct index_sorter *sorter)
{
    const struct index_batch *run;
    ftk_status rc;

    for (size_t r = 0; (run = run_at(runs, r)) != NULL; r++)
        for (size_t i = 0, due = 0; i < run->count; i++)
            if (run->changes[i].offset + i * sizeof(*run->changes) >= due) {
                FTK_TRY(index_batch_copy(samples, run, &run->changes[i], 0));
                due += SAMPLE_BYTES;
            }
    rc = index_sort(sorter, samples, &samples->order, &samples->order_count);
out:
    return rc;
}

static kiln_slice
sample_at(const struct index_batch *samples, uint32_t at)
{
    return at < samples->order_count ? key_at(samples, samples->order[at].index) : (kiln_slice){0};
}

static ftk_status
runs_apply(struct index_runs *runs)
{
    const struct ftk_pipeline_options options = {"kiln-index", piece_fill, .context = runs,
                                                 .threads = prepared_threads(runs->state->txn)};
    struct piece pieces[INDEX_BUILD_TASKS_MAX] = {0}, *piece;
    struct ftk_pipeline *pipeline = NULL;
    struct prepared_form *form = NULL;
    struct index_sorter sorter = {0};
    struct index_batch samples = {0};
    ftk_status rc;

    FTK_TRY(samples_take(runs, &samples, &sorter));
    FTK_TRY(prepared_form_read(runs->state->txn, runs->index->coll, &form));
    FTK_TRY(ftk_pipeline_new(&options, &pipeline));
    const uint32_t window = index_runs_window(runs, ftk_pipeline_threads(pipeline));

    for (uint32_t n = 0; n * PIECE_SAMPLES < samples.order_count; n++) {
        piece = n < window ? &pieces[n] : (struct piece *)ftk_pipeline_take(pipeline);
        if (n >= window)
            FTK_TRY(piece_apply(runs, piece));
        piece->form = form;
        piece->low = sample_at(&samples, n * PIECE_SAMPLES);
        piece->high = sample_at(&samples, (n + 1) * PIECE_SAMPLES);
        ftk_pipeline_submit(pipeline, &piece->task);
    }
    while ((piece = (struct piece *)ftk_pipeline_take(pipeline)) != NULL)
        FTK_TRY(piece_apply(runs, piece));
out:
    (void)ftk_pipeline_end(pipeline);
    for (piece = pieces; piece < pieces + INDEX_BUILD_TASKS_MAX; piece++) {
        index_batch_release(&piece->keys);
        index_sorter_release(&piece->sorter);
        ftk_buffer_release(&piece->slices);
        prepared_scratch_free(piece->scratch);
        prepared_puts_free(piece->puts);
    }
    prepared_form_free(form);
    index_sorter_release(&sorter);
    index_batch_release(&samples);
    index_runs_release(runs);
    return rc;
}

ftk_status
index_runs_add(struct index_runs *runs, struct index_batch *run)
{
    ftk_status rc = FTK_OK;

    if (run->count == 0)
        return rc;
    FTK_TRY(index_traits_add(runs->state, runs->index->number, &run->traits, &run->traits_stored));
    ftk_buffer_add(&runs->list, run, sizeof(*run));
    FTK_TRY(ftk_buffer_status(&runs->list));
    /* The constant limits the number of tiny runs, because each piece searches them all. */
    runs->bytes += SAMPLE_BYTES + run->keys_capacity + run->capacity * sizeof(*run->changes);
    *run = (struct index_batch){0};
    if (runs->bytes >= runs->bytes_max)
        rc = runs_apply(runs);
out:
    return rc;
}

ftk_status
index_runs_finish(struct index_runs *runs)
{
    const ftk_status rc = runs->bytes > 0 ? runs_apply(runs) : FTK_OK;

    if (rc != FTK_OK || !runs->may_conflict)
        return rc;
    return index_unique_walk(runs->state, runs->index, NULL, NULL);
}

void
index_runs_release(struct index_runs *runs)
{
    for (size_t r = 0; run_at(runs, r) != NULL; r++)
        index_batch_release(run_at(runs, r));
    ftk_buffer_release(&runs->list);
    runs->bytes = 0;
}
