/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/compress_train.c -- when and how a collection gets a dictionary.
 *
 * The task trains a small collection again each time that its keys have grown fourfold.  The first
 * training on a complete sample is the last, unless the program asks for another.
 *
 * The task cannot see an open transaction, and a load outruns it.  So a writer that has put
 * LOAD_BYTES does a training that is due by itself, if it expects a complete sample.  Only the
 * values before that are compressed twice.  Small transactions never wait for a training.
 */
#include <string.h>

#include "engine/db/compress_internal.h"

enum {
    SAMPLE_BYTES = 16 * DICTIONARY_BYTES_MAX,
    SAMPLE_BYTES_COMPLETE = SAMPLE_BYTES / 4 * 3,
    SAMPLE_BYTES_MIN = 8 << 10,
    SAMPLE_VALUE_BYTES_MAX = 8 << 10, /* of a longer value only the beginning is taken */
    SAMPLE_VALUE_COST = 8,            /* added to each size, so that empty values end a sample */
    SMALL_DICTIONARY_PART = 32,       /* of a sample that is not complete */
    DICTIONARY_BYTES_MIN = 1024,
    GROWTH = 4,
    TRIAL_VALUES = 256,
    TRIAL_PERCENT_MAX = 85, /* the dictionary holds 6 % of the sample, so random bytes give 94 */
};

/* ---- samples --------------------------------------------------------------------------------- */

static uint64_t
samples_weight(const struct ftk_zstd_samples *samples)
{
    return samples->bytes.size + samples->sizes.size / sizeof(size_t) * SAMPLE_VALUE_COST;
}

/* Room for a sample of a value of *size_inout bytes.  NULL: there is no memory. */
static uint8_t *
sample_add(struct ftk_zstd_samples *samples, size_t *size_inout)
{
    uint8_t *to;

    if (*size_inout > SAMPLE_VALUE_BYTES_MAX)
        *size_inout = SAMPLE_VALUE_BYTES_MAX;
    to = ftk_buffer_reserve(&samples->bytes, *size_inout + 1);
    ftk_buffer_add(&samples->sizes, size_inout, sizeof(*size_inout));
    if (to == NULL || samples->sizes.failed)
        return NULL;
    samples->bytes.size += *size_inout;
    return to;
}

static ftk_status
sample_take(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct ftk_zstd_samples *samples = context;
    size_t size = (size_t)stored->size;
    uint8_t *to = sample_add(samples, &size);

    if (to == NULL)
        return FTK_FAIL(FTK_NOMEM, "no memory for the samples of a compression dictionary");
    *full_out = samples_weight(samples) >= (place + UINT64_C(1)) * (SAMPLE_BYTES / SAMPLE_PLACES);
    return stored_read(stored, 0, to, size);
}

/* ---- training -------------------------------------------------------------------------------- */

/* Compress some of the samples with the new dictionary, and discard it if it gains too little. */
static ftk_status
dictionary_try(struct ftk_zstd *zstd, const struct ftk_zstd_samples *samples,
               struct ftk_buffer *bytes)
{
    const size_t count = samples->sizes.size / sizeof(size_t), stride = count / TRIAL_VALUES + 1;
    struct ftk_span sample = {samples->bytes.bytes, 0}, block;
    struct ftk_zstd_dictionary *dictionary = NULL;
    uint64_t plain = 0, packed = 0;
    ftk_status rc;

    FTK_TRY(ftk_zstd_dictionary_new(ftk_buffer_span(bytes), &dictionary));
    FTK_TRY(ftk_zstd_dictionary_prepare(dictionary));
    for (size_t i = 0; i < count; i++) {
        sample.bytes += sample.size;
        memcpy(&sample.size, samples->sizes.bytes + i * sizeof(size_t), sizeof(size_t));
        if (i % stride != 0)
            continue;
        FTK_TRY(ftk_zstd_pack(zstd, dictionary, sample, &block));
        plain += sample.size;
        packed += block.size > 0 ? block.size : sample.size;
    }
    if (packed * 100 >= plain * TRIAL_PERCENT_MAX)
        bytes->size = 0;
out:
    ftk_zstd_dictionary_free(dictionary);
    return rc;
}

static ftk_status
train(const struct compressed *open, const struct ftk_zstd_samples *samples,
      struct training *training)
{
    size_t capacity = samples->bytes.size / SMALL_DICTIONARY_PART;
    ftk_status rc;

    training->coll = open->state.coll;
    training->generation = open->state.generation;
    training->last = samples_weight(samples) >= SAMPLE_BYTES_COMPLETE;
    if (samples->bytes.size < SAMPLE_BYTES_MIN)
        return FTK_OK;
    if (training->last)
        capacity = samples_weight(samples) / (SAMPLE_BYTES / DICTIONARY_BYTES_MAX);
    capacity = capacity < DICTIONARY_BYTES_MIN ? DICTIONARY_BYTES_MIN : capacity;
    capacity = capacity > DICTIONARY_BYTES_MAX ? DICTIONARY_BYTES_MAX : capacity;
    FTK_TRY(ftk_zstd_train(samples, capacity, &training->dictionary));
    if (training->dictionary.size > 0)
        rc = dictionary_try(&open->txn->compress->zstd, samples, &training->dictionary);
out:
    return rc;
}

ftk_status
train_on_tree(kiln_txn *txn, struct tree *tree, struct training *training_out)
{
    struct ftk_zstd_samples samples = {0};
    struct compressed *open;
    bool all;
    ftk_status rc;

    *training_out = (struct training){.keys = tree_keys_estimate(tree)};
    FTK_TRY(tree_gather_apply(txn));
    FTK_TRY(sample_each(txn, tree, sample_take, &samples, &all));
    FTK_TRY(compressed_open(txn, tree, &open));
    rc = train(open, &samples, training_out);
out:
    samples_release(&samples);
    return rc;
}

struct installation {
    struct compress_state state;
    const struct training *training;
    struct bound end; /* above every key that has a value with an earlier method */
};

static ftk_status
install(kiln_txn *txn, void *context)
{
    struct installation *installation = context;
    struct compress_state *state = &installation->state;
    const struct training *training = installation->training;
    const uint8_t before = state->method;
    ftk_status rc = FTK_OK;

    if (training->dictionary.size > 0) {
        state->method = state_free_method(state);
        FTK_TRY(
            dictionary_write(txn, state, state->method, ftk_buffer_span(&training->dictionary)));
    } else if (state->train_keys == 0) { /* the program wants to be rid of the old one */
        state->method = METHOD_ZSTD;
    }
    state->generation++;
    state->train_keys = training->last || training->keys > TRAIN_NEVER / GROWTH
                            ? TRAIN_NEVER
                            : training->keys * GROWTH;
    if (state->train_keys < TRAIN_KEYS_MIN)
        state->train_keys = TRAIN_KEYS_MIN;
    if (installation->end.size == 0) /* a pass must run, because its end drops old dictionaries */
        bound_set_after(&installation->end, (kiln_slice){"", 0});
    if (state->method != before || before == METHOD_ZSTD) /* a load may have left values plain */
        state_pass_widen(state, (kiln_slice){"", 0}, &installation->end);
    FTK_TRY(state_write(txn, state));
    rc = compress_worker.tasks_wake(txn);
out:
    return rc;
}

/* `last_key` is a bulk builder's, or has NULL data. */
static ftk_status
install_up_to(kiln_txn *txn, const struct training *training, kiln_slice last_key)
{
    struct installation installation = {.training = training};
    struct tree *tree;
    ftk_status rc = txn_tree(txn, training->coll, &tree);

    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !tree_is_compressed(tree)))
        return FTK_OK;
    FTK_TRY(rc);
    FTK_TRY(state_read(txn, training->coll, &installation.state));
    if (installation.state.generation != training->generation || !installation.state.on ||
        state_free_method(&installation.state) == 0)
        goto out;
    if (last_key.data != NULL)
        bound_set_after(&installation.end, last_key);
    else
        FTK_TRY(bound_set_after_last(txn, tree, &installation.end));
    rc = txn_statement(txn, install, &installation);
out:
    return rc;
}

ftk_status
train_install(kiln_txn *txn, const struct training *training)
{
    return install_up_to(txn, training, (kiln_slice){NULL, 0});
}

/* ---- by the writer --------------------------------------------------------------------------- */

/* A rescue's new database, and a put that serves a removal, start nothing. */
static bool
writer_may_train(const struct compressed *open)
{
    return open->state.train_keys != TRAIN_NEVER && open->state.on && !open->txn->db->unnamed &&
           !open->txn->writer.removes;
}

/* After an error the next write tries again. */
static void
task_wake(struct compressed *open)
{
    if (!open->load.woke)
        open->load.woke = compress_worker.tasks_wake(open->txn) == FTK_OK;
}

/* Recompress the first values of a load, so that the rest of it reuses their pages. */
static ftk_status
first_values_convert(kiln_txn *txn, void *context)
{
    uint64_t bytes = 0;
    bool done = false;
    struct tree *tree;
    ftk_status rc = txn_tree(txn, *(const kiln_coll *)context, &tree);

    while (rc == FTK_OK && !done && bytes < UINT64_C(2) * SAMPLE_BYTES)
        rc = pass_advance(txn, tree, PASS_VALUES, &bytes, &done);
    return rc;
}

/* An error is not the put's: the task trains after the commit, and reports its own. */
void
train_note(struct compressed *open, struct tree *tree, uint64_t values, uint64_t bytes)
{
    struct compress_load *load = &open->load;
    const uint64_t most = values * SAMPLE_VALUE_BYTES_MAX, keys = tree_keys_estimate(tree);
    struct training training;

    if (FTK_LIKELY(!writer_may_train(open)))
        return;
    load->values += values;
    load->bytes += (bytes < most ? bytes : most) + values * SAMPLE_VALUE_COST;
    if (keys >= open->state.train_keys || open->txn->writer.gathered != NULL)
        task_wake(open);
    if (load->bytes < LOAD_BYTES || !state_trains(&open->state, tree) ||
        keys / GROWTH < load->trained_keys || keys < SAMPLE_BYTES / (load->bytes / load->values))
        return;
    load->trained_keys = keys;
    /* If the other values are shorter than this transaction's, the sample is not complete. */
    if (train_on_tree(open->txn, tree, &training) == FTK_OK &&
        train_install(open->txn, &training) == FTK_OK && training.last &&
        training.dictionary.size > 0)
        (void)txn_statement(open->txn, first_values_convert, &training.coll);
    ftk_buffer_release(&training.dictionary);
}

void
train_note_bulk(struct compressed *open, kiln_slice key, kiln_slice value)
{
    struct compress_load *load = &open->load;
    struct training training = {0};
    size_t size = value.size;
    uint8_t *to;

    if (FTK_LIKELY(!writer_may_train(open)))
        return;
    task_wake(open);
    if (load->failed || state_free_method(&open->state) == 0)
        return;
    to = sample_add(&load->samples, &size);
    if (to != NULL && size > 0)
        memcpy(to, value.data, size);
    load->values++;
    load->bytes += size + SAMPLE_VALUE_COST;
    if (to != NULL && samples_weight(&load->samples) < SAMPLE_BYTES)
        return;
    load->failed = to == NULL || train(open, &load->samples, &training) != FTK_OK ||
                   install_up_to(open->txn, &training, key) != FTK_OK;
    samples_release(&load->samples);
    ftk_buffer_release(&training.dictionary);
}
