/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_sample.c -- values from all over a collection, to train or to measure. */
#include "engine/db/compress_internal.h"
#include "ftk/mem.h"

struct sampling {
    kiln_cursor *cursor;
    struct compressed *open;
    sample_visitor *each;
    void *context;
    bool all;
    size_t count; /* of the keys between the ranges */
    size_t offsets[2 * SAMPLE_PLACES - 1];
    uint8_t keys[(SAMPLE_PLACES - 1) * KILN_KEY_MAX];
};

static ftk_status
range_visit(struct sampling *sampling, kiln_slice low, kiln_slice high, uint32_t place)
{
    struct stored stored;
    bool full = false;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_bounds(sampling->cursor, low, high));
    while ((rc = cursor_next(sampling->cursor)) == FTK_OK && !full) {
        FTK_TRY(stored_at(sampling->cursor, sampling->open, &key, &stored));
        FTK_TRY(sampling->each(sampling->context, &stored, place, &full));
    }
    sampling->all &= rc == FTK_NOTFOUND;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
sampling_open(kiln_txn *txn, struct tree *tree, struct sampling **sampling_out)
{
    kiln_entries points = KILN_ENTRIES_INIT;
    struct sampling *sampling = NULL;
    ftk_status rc;

    *sampling_out = NULL;
    FTK_TRY(FTK_NEW(&sampling));
    points.bytes = sampling->keys;
    points.bytes_capacity = sizeof(sampling->keys);
    points.offsets = sampling->offsets;
    points.capacity = SAMPLE_PLACES - 1;
    FTK_TRY(txn_tree(txn, tree->id, &tree)); /* it applies buffered puts */
    if (tree_is_compressed(tree))
        FTK_TRY(compressed_open(txn, tree, &sampling->open));
    FTK_TRY(tree_points(txn, tree, (kiln_slice){"", 0}, (kiln_slice){NULL, 0}, &points));
    FTK_TRY(cursor_open_tree(txn, tree, 0, &sampling->cursor));
    sampling->count = points.count;
    *sampling_out = sampling;
    sampling = NULL;
out:
    ftk_free(sampling);
    return rc;
}

void
sampling_close(struct sampling *sampling)
{
    if (sampling != NULL)
        cursor_close(sampling->cursor);
    ftk_free(sampling);
}

kiln_cursor *
sampling_cursor(const struct sampling *sampling)
{
    return sampling->cursor;
}

ftk_status
sampling_visit(struct sampling *sampling, sample_visitor *each, void *context, bool *all_out)
{
    const kiln_slice open_end = {NULL, 0};
    kiln_slice low = open_end;
    ftk_status rc = FTK_OK;

    sampling->each = each;
    sampling->context = context;
    sampling->all = true;
    for (size_t i = 0; i <= sampling->count; i++) {
        const size_t *at = sampling->offsets + 2 * i;
        const kiln_slice high =
            i < sampling->count ? (kiln_slice){sampling->keys + at[0], at[1] - at[0]} : open_end;

        FTK_TRY(range_visit(sampling, low, high,
                            (uint32_t)((i + 1) * SAMPLE_PLACES / (sampling->count + 1) - 1)));
        low = high;
    }
out:
    *all_out = sampling->all;
    return rc;
}

/* ---- for a training -------------------------------------------------------------------------- */

/*
 * A survey of a few sizes in each range comes first.  Each range then contributes in proportion to
 * its bytes, so that a few long values count as much as many short ones.
 *
 * Neighbouring values are often alike, so a trial on the neighbours of the training's values would
 * overrate a new dictionary.  Therefore every second range begins with values for the trial, and
 * the training uses that range only if the others are too short.
 */
enum {
    SURVEYED_PER_PLACE = 4,
    TRIAL_PER_PLACE_MAX = 8,
    TRIAL_PLACE_BYTES = 8 << 10,
    TRIAL_PART = 8, /* of a small collection */
};

struct taking {
    struct training_sample *sample;
    uint32_t place, seen;           /* the present range, and its values so far */
    uint32_t ranges;                /* that have been begun */
    uint32_t trial_per_place;       /* 0: there is no trial */
    uint64_t quota;                 /* for the weight of the training's values, so far */
    uint64_t values, bytes;         /* of the survey */
    uint64_t weight[SAMPLE_PLACES]; /* of a value in each range; then the sum up to that range */
};

uint8_t *
samples_add(struct ftk_zstd_samples *samples, size_t size)
{
    uint8_t *to = ftk_buffer_reserve(&samples->bytes, size + 1);

    ftk_buffer_add(&samples->sizes, &size, sizeof(size));
    if (to == NULL || samples->sizes.failed)
        return NULL;
    samples->bytes.size += size;
    return to;
}

static size_t
size_at_most(const struct stored *stored, size_t size_max)
{
    return stored->size < size_max ? (size_t)stored->size : size_max;
}

static void
taking_advance(struct taking *taking, uint32_t place)
{
    if (taking->ranges == 0 || place != taking->place) {
        taking->ranges++;
        taking->place = place;
        taking->seen = 0;
    }
    taking->seen++;
}

static ftk_status
value_survey(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct taking *taking = context;

    taking_advance(taking, place);
    taking->weight[place] += size_at_most(stored, SAMPLE_VALUE_BYTES_MAX) + VALUE_OVERHEAD_BYTES;
    if (stored->size < LONG_VALUE_BYTES) {
        taking->values++;
        taking->bytes += stored->size + VALUE_OVERHEAD_BYTES;
    }
    *full_out = taking->seen == SURVEYED_PER_PLACE;
    return FTK_OK;
}

static ftk_status
value_take(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct taking *taking = context;
    struct training_sample *sample = taking->sample;
    bool has_trial, for_trial;
    size_t size;
    uint8_t *to;

    taking_advance(taking, place);
    has_trial = taking->trial_per_place > 0 && taking->ranges % 2 == 0;
    for_trial = has_trial && taking->seen <= taking->trial_per_place;
    if (!has_trial)
        taking->quota = SAMPLE_BYTES * taking->weight[place] / taking->weight[SAMPLE_PLACES - 1];
    *full_out = !for_trial && samples_weight(&sample->train) >= taking->quota;
    if (*full_out || (for_trial && stored->size >= LONG_VALUE_BYTES))
        return FTK_OK;
    size = size_at_most(stored, for_trial ? PIECE_BYTES : SAMPLE_VALUE_BYTES_MAX);
    to = samples_add(for_trial ? &sample->trial : &sample->train, size);
    if (to == NULL)
        return FTK_FAIL(FTK_NOMEM, "no memory for the samples of a compression dictionary");
    return stored_read(stored, 0, to, size);
}

static uint32_t
trial_per_place(uint64_t keys, uint64_t mean_bytes)
{
    uint64_t count = keys / (SAMPLE_PLACES / 2) / TRIAL_PART;

    if (count * mean_bytes > TRIAL_PLACE_BYTES)
        count = TRIAL_PLACE_BYTES / mean_bytes;
    return count < 1 ? 1 : count < TRIAL_PER_PLACE_MAX ? (uint32_t)count : TRIAL_PER_PLACE_MAX;
}

ftk_status
sample_take(kiln_txn *txn, struct tree *tree, bool with_trial, struct training_sample *sample)
{
    struct taking taking = {.sample = sample};
    struct sampling *sampling = NULL;
    bool all;
    ftk_status rc;

    FTK_TRY(sampling_open(txn, tree, &sampling));
    FTK_TRY(sampling_visit(sampling, value_survey, &taking, &all));
    if (taking.values == 0)
        goto out;
    sample->mean_bytes = taking.bytes / taking.values;
    for (uint32_t place = 1; place < SAMPLE_PLACES; place++)
        taking.weight[place] += taking.weight[place - 1];
    taking.ranges = 0;
    if (with_trial)
        taking.trial_per_place = trial_per_place(tree_keys_estimate(tree), sample->mean_bytes);
    rc = sampling_visit(sampling, value_take, &taking, &all);
out:
    sampling_close(sampling);
    return rc;
}
