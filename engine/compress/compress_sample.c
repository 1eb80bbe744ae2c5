/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_sample.c -- samples of a collection, to train or to measure. */
#include "engine/compress/compress_internal.h"
#include "engine/tree/tree_points.h"
#include "ftk/mem.h"

struct sampling {
    kiln_cursor *cursor;
    struct compressed *open;
    sample_visitor *each;
    sample_range_end *end;
    void *context;
    size_t count; /* of the keys between the ranges */
    size_t offsets[2 * SAMPLE_PLACES - 1];
    uint8_t keys[(SAMPLE_PLACES - 1) * KILN_KEY_MAX];
};

static ftk_status
range_visit(struct sampling *sampling, kiln_slice low, kiln_slice high, uint32_t place)
{
    const kiln_slice first = low.data != NULL ? low : (kiln_slice){"", 0};
    uint64_t visited = 0, keys = 0;
    struct stored stored;
    bool full = false;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_bounds(sampling->cursor, low, high));
    while ((rc = cursor_next(sampling->cursor)) == FTK_OK && !full) {
        FTK_TRY(stored_at(sampling->cursor, sampling->open, &key, &stored));
        FTK_TRY(sampling->each(sampling->context, &stored, place, &full));
        visited++;
    }
    if (rc == FTK_OK && sampling->end != NULL)
        rc = tree_range_estimate(sampling->cursor->txn, sampling->cursor->tree, first, high, &keys);
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (sampling->end != NULL && visited > 0)
        sampling->end(sampling->context, place, visited, keys > visited ? keys : visited);
out:
    return rc;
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
    FTK_TRY(tree_points_rough(txn, tree, &points));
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
sampling_visit(struct sampling *sampling, sample_visitor *each, sample_range_end *end,
               void *context)
{
    const kiln_slice open_end = {NULL, 0};
    kiln_slice low = open_end;
    ftk_status rc = FTK_OK;

    sampling->each = each;
    sampling->context = context;
    sampling->end = end;
    for (size_t i = 0; i <= sampling->count; i++) {
        const size_t *at = sampling->offsets + 2 * i;
        const kiln_slice high =
            i < sampling->count ? (kiln_slice){sampling->keys + at[0], at[1] - at[0]} : open_end;

        FTK_TRY(range_visit(sampling, low, high,
                            (uint32_t)((i + 1) * SAMPLE_PLACES / (sampling->count + 1) - 1)));
        low = high;
    }
out:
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
    TRIAL_BYTES = 256 << 10,
    TRIAL_PART = 8, /* of a small collection */
};

struct taking {
    struct training_sample *sample;
    /* The survey. */
    uint64_t surveyed, range_weight, range_bytes; /* of the values seen in the present range */
    uint64_t keys, bytes;                         /* estimates for the collection */
    uint64_t weight[SAMPLE_PLACES];               /* of each range; then the sum up to that range */
    /* The sample. */
    uint32_t place, ranges;            /* the present range; the ranges that have been begun */
    uint64_t trial_weight, trial_goal; /* a goal of 0: there is no trial */
    uint64_t train_quota, trial_quota; /* for the weights so far */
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

static uint64_t
weight_of(const struct stored *stored)
{
    return size_at_most(stored, SAMPLE_VALUE_BYTES_MAX) + VALUE_OVERHEAD_BYTES;
}

static ftk_status
value_survey(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct taking *taking = context;

    (void)place;
    taking->range_weight += weight_of(stored);
    taking->range_bytes +=
        (stored->size < LONG_VALUE_BYTES ? stored->size : 0) + VALUE_OVERHEAD_BYTES;
    *full_out = ++taking->surveyed == SURVEYED_PER_PLACE;
    return FTK_OK;
}

static void
range_survey(void *context, uint32_t place, uint64_t visited, uint64_t keys)
{
    struct taking *taking = context;

    taking->weight[place] = taking->range_weight * keys / visited;
    taking->bytes += taking->range_bytes * keys / visited;
    taking->keys += keys;
    taking->surveyed = taking->range_weight = taking->range_bytes = 0;
}

static bool
range_has_trial(const struct taking *taking)
{
    return taking->trial_goal > 0 && taking->ranges % 2 == 0;
}

static void
range_begin(struct taking *taking, uint32_t place)
{
    const double part = (double)taking->weight[place] / (double)taking->weight[SAMPLE_PLACES - 1];

    taking->ranges++;
    taking->place = place;
    if (range_has_trial(taking))
        taking->trial_quota = (uint64_t)(part * (double)taking->trial_goal);
    else
        taking->train_quota = (uint64_t)(part * SAMPLE_BYTES);
}

static ftk_status
value_take(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct taking *taking = context;
    struct training_sample *sample = taking->sample;
    bool for_trial;
    size_t size;
    uint8_t *to;

    if (taking->ranges == 0 || place != taking->place)
        range_begin(taking, place);
    for_trial = range_has_trial(taking) && taking->trial_weight < taking->trial_quota;
    taking->trial_weight += for_trial ? weight_of(stored) : 0;
    *full_out = !for_trial && samples_weight(&sample->train) >= taking->train_quota;
    if (*full_out || (for_trial && stored->size >= LONG_VALUE_BYTES))
        return FTK_OK;
    size = size_at_most(stored, for_trial ? PIECE_BYTES : SAMPLE_VALUE_BYTES_MAX);
    to = samples_add(for_trial ? &sample->trial : &sample->train, size);
    if (to == NULL)
        return FTK_FAIL(FTK_NOMEM, "no memory for the samples of a compression dictionary");
    return stored_read(stored, 0, to, size);
}

ftk_status
sample_take(kiln_txn *txn, struct tree *tree, bool with_trial, struct training_sample *sample)
{
    struct taking taking = {.sample = sample};
    struct sampling *sampling = NULL;
    uint64_t part;
    ftk_status rc;

    FTK_TRY(sampling_open(txn, tree, &sampling));
    FTK_TRY(sampling_visit(sampling, value_survey, range_survey, &taking));
    if (taking.keys == 0)
        goto out;
    sample->mean_bytes = taking.bytes / taking.keys;
    for (uint32_t place = 1; place < SAMPLE_PLACES; place++)
        taking.weight[place] += taking.weight[place - 1];
    part = taking.weight[SAMPLE_PLACES - 1] / TRIAL_PART;
    if (with_trial)
        taking.trial_goal = part < TRIAL_BYTES ? part : TRIAL_BYTES;
    rc = sampling_visit(sampling, value_take, NULL, &taking);
out:
    sampling_close(sampling);
    return rc;
}
