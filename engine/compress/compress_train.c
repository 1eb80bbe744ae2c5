/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_train.c -- when and how a collection gets a dictionary.
 *
 * The task trains a small collection again each time that its keys have grown fourfold.  After the
 * first training on a complete sample the collection is *mature*.  From then on a training is a
 * review (compress_drift.c): its dictionary must save an eighth on values that it has not seen.
 *
 * The task cannot see an open transaction, and a load outruns it.  So a writer that has put
 * LOAD_BYTES does a training that is due by itself, if it expects a complete sample.  Only the
 * values before that are compressed twice.  Small transactions never wait for a training.
 */
#include <string.h>

#include "engine/compress/compress_internal.h"

enum {
    SAMPLE_BYTES_COMPLETE = SAMPLE_BYTES / 4 * 3,
    SAMPLE_BYTES_MIN = 8 << 10,
    SMALL_DICTIONARY_PART = 32, /* of a sample that is not complete */
    DICTIONARY_BYTES_MIN = 1024,
    GROWTH = 4,
    TRIED_VALUES = 256,     /* of the training's own */
    TRIED_PERCENT_MAX = 85, /* the dictionary holds up to 8 % of the sample, so noise gives 92 */
    REVIEW_GAIN_PART = 8,
    USELESS_PERCENT = 97,
};

/* ---- training -------------------------------------------------------------------------------- */

/* Compress every value of `samples` whose number is a multiple of `stride`.  `bytes` is a
 * dictionary, or empty for none.  The result includes VALUE_OVERHEAD_BYTES in both sizes. */
static ftk_status
samples_pack(struct ftk_zstd *zstd, const struct ftk_zstd_samples *samples, size_t stride,
             const struct ftk_buffer *bytes, struct written *result_out)
{
    struct ftk_span sample = {samples->bytes.bytes, 0}, block;
    struct ftk_zstd_dictionary *dictionary = NULL;
    ftk_status rc = FTK_OK;

    *result_out = (struct written){0};
    if (bytes->size > 0) {
        FTK_TRY(ftk_zstd_dictionary_new(ftk_buffer_span(bytes), &dictionary));
        FTK_TRY(ftk_zstd_dictionary_prepare(dictionary));
    }
    for (size_t i = 0; i < samples_count(samples); i++) {
        sample.bytes += sample.size;
        memcpy(&sample.size, samples->sizes.bytes + i * sizeof(size_t), sizeof(size_t));
        if (i % stride != 0)
            continue;
        FTK_TRY(ftk_zstd_pack(zstd, dictionary, sample, &block));
        result_out->values++;
        result_out->plain_bytes += sample.size + VALUE_OVERHEAD_BYTES;
        result_out->stored_bytes +=
            (block.size > 0 ? block.size : sample.size) + VALUE_OVERHEAD_BYTES;
    }
out:
    ftk_zstd_dictionary_free(dictionary);
    return rc;
}

static void
outcome_set(struct training *training, enum outcome outcome, const struct written *sizes)
{
    training->outcome = outcome;
    training->plain_bytes = sizes->plain_bytes;
    training->stored_bytes = sizes->stored_bytes;
}

/* Make a dictionary.  It is discarded if it gains too little on the values that it was made of. */
static ftk_status
train(const struct compressed *open, const struct ftk_zstd_samples *samples,
      struct training *training)
{
    size_t capacity = samples->bytes.size / SMALL_DICTIONARY_PART;
    struct written tried;
    uint64_t overhead;
    ftk_status rc;

    training->coll = open->state.coll;
    training->generation = open->state.generation;
    training->drift = open->state.drift;
    training->complete = samples_weight(samples) >= SAMPLE_BYTES_COMPLETE;
    if (open->state.train_keys == 0) /* the program wants to be rid of the old one */
        training->outcome = OUTCOME_DROP;
    if (samples->bytes.size < SAMPLE_BYTES_MIN)
        return FTK_OK;
    if (training->complete) /* with a little less, zstd chooses parameters that lose 2 % */
        capacity = DICTIONARY_BYTES_MAX;
    capacity = capacity < DICTIONARY_BYTES_MIN ? DICTIONARY_BYTES_MIN : capacity;
    FTK_TRY(ftk_zstd_train(samples, capacity, &training->dictionary));
    FTK_TRY(samples_pack(&open->txn->compress->zstd, samples,
                         samples_count(samples) / TRIED_VALUES + 1, &training->dictionary, &tried));
    overhead = tried.values * VALUE_OVERHEAD_BYTES;
    if ((tried.stored_bytes - overhead) * 100 >= (tried.plain_bytes - overhead) * TRIED_PERCENT_MAX)
        training->dictionary.size = 0;
    outcome_set(training, training->dictionary.size > 0 ? OUTCOME_REPLACE : training->outcome,
                &tried);
out:
    return rc;
}

/* Decide between the present dictionary and the new one.  The loaded copy of the present one
 * cannot be used, because only a writer may prepare it. */
static ftk_status
review(const struct compressed *open, const struct ftk_zstd_samples *trial,
       struct training *training)
{
    struct ftk_zstd *zstd = &open->txn->compress->zstd;
    struct ftk_buffer bytes = {0};
    struct written present, fresh;
    ftk_status rc;

    if (open->state.method != METHOD_ZSTD)
        FTK_TRY(dictionary_read(open->txn, &open->state, open->state.method, &bytes));
    FTK_TRY(samples_pack(zstd, trial, 1, &bytes, &present));
    fresh = present;
    if (training->dictionary.size > 0)
        FTK_TRY(samples_pack(zstd, trial, 1, &training->dictionary, &fresh));
    if (fresh.stored_bytes < present.stored_bytes - present.stored_bytes / REVIEW_GAIN_PART)
        outcome_set(training, OUTCOME_REPLACE, &fresh);
    else if (bytes.size > 0 && present.stored_bytes * 100 > present.plain_bytes * USELESS_PERCENT)
        outcome_set(training, OUTCOME_DROP, &present);
    else
        outcome_set(training, OUTCOME_KEEP, &present);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

ftk_status
train_on_tree(kiln_txn *txn, struct tree *tree, struct training *training_out)
{
    const uint64_t keys = tree_keys_estimate(tree);
    struct training_sample sample = {0};
    struct compressed *open;
    ftk_status rc;

    *training_out = (struct training){.keys = keys};
    FTK_TRY(tree_gather_apply(txn));
    FTK_TRY(compressed_open(txn, tree, &open));
    training_out->reviews =
        open->state.train_keys != 0 && (open->state.drift.mature || keys < open->state.train_keys);
    FTK_TRY(sample_take(txn, tree, training_out->reviews, &sample));
    training_out->mean_bytes = sample.mean_bytes;
    FTK_TRY(train(open, &sample.train, training_out));
    if (training_out->reviews)
        rc = review(open, &sample.trial, training_out);
out:
    samples_release(&sample.train);
    samples_release(&sample.trial);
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
    const bool left_plain = before == METHOD_ZSTD && !state->drift.mature; /* see train_is_near */
    ftk_status rc = FTK_OK;

    if (training->outcome == OUTCOME_REPLACE) {
        state->method = state_free_method(state);
        FTK_TRY(
            dictionary_write(txn, state, state->method, ftk_buffer_span(&training->dictionary)));
    } else if (training->outcome == OUTCOME_DROP) {
        state->method = METHOD_ZSTD;
    }
    state->generation++;
    drift_restart(&state->drift, training);
    state->train_keys =
        training->keys > TRAIN_NEVER / GROWTH ? TRAIN_NEVER : training->keys * GROWTH;
    if (state->train_keys < TRAIN_KEYS_MIN)
        state->train_keys = TRAIN_KEYS_MIN;
    if (installation->end.size == 0) /* a pass must run, because its end drops old dictionaries */
        bound_set_after(&installation->end, (kiln_slice){"", 0});
    if (state->method != before || left_plain)
        state_pass_widen(state, (kiln_slice){"", 0}, &installation->end);
    FTK_TRY(state_write(txn, state));
    rc = task_wake(txn, state->coll);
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
    return open->state.on && !open->txn->db->unnamed && !open->txn->writer.removes;
}

/* After an error the next write tries again. */
static void
load_wake(struct compressed *open)
{
    if (!open->load.woke)
        open->load.woke = task_wake(open->txn, open->state.coll) == FTK_OK;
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
static void
load_train(struct compressed *open, struct tree *tree)
{
    struct training training;

    /* If the other values are shorter than this transaction's, the sample is not complete. */
    if (train_on_tree(open->txn, tree, &training) == FTK_OK &&
        train_install(open->txn, &training) == FTK_OK && training.complete &&
        training.outcome == OUTCOME_REPLACE)
        (void)txn_statement(open->txn, first_values_convert, &training.coll);
    ftk_buffer_release(&training.dictionary);
}

/* Count a write to a collection that is not mature.  true: the writer is to train now. */
static bool
load_note(struct compressed *open, const struct tree *tree, const struct written *written)
{
    struct compress_load *load = &open->load;
    const uint64_t most = written->values * SAMPLE_VALUE_BYTES_MAX, keys = tree_keys_estimate(tree);

    load->values += written->values;
    load->bytes += (written->plain_bytes < most ? written->plain_bytes : most) +
                   written->values * VALUE_OVERHEAD_BYTES;
    if (keys >= open->state.train_keys || open->txn->writer.gathered != NULL)
        load_wake(open);
    if (load->bytes < LOAD_BYTES || !state_trains(&open->state, tree) ||
        keys / GROWTH < load->trained_keys || keys < SAMPLE_BYTES / (load->bytes / load->values))
        return false;
    load->trained_keys = keys;
    return true;
}

/* No dictionary affects a long value. */
static bool
is_long(const struct written *written)
{
    return written->values == 1 && written->plain_bytes >= LONG_VALUE_BYTES;
}

void
train_note(struct compressed *open, struct tree *tree, struct written written)
{
    if (!writer_may_train(open))
        return;
    if (FTK_UNLIKELY(!open->state.drift.mature) && load_note(open, tree, &written))
        load_train(open, tree);
    else if (!is_long(&written))
        drift_note(open, tree_keys_estimate(tree), &written);
}

/* A builder's values cannot be read, so the first ones are kept for its training. */
static void
bulk_sample(struct compressed *open, kiln_slice key, kiln_slice value)
{
    const size_t size = value.size < SAMPLE_VALUE_BYTES_MAX ? value.size : SAMPLE_VALUE_BYTES_MAX;
    struct compress_load *load = &open->load;
    struct training training = {0};
    uint8_t *to;

    load_wake(open);
    if (load->failed || state_free_method(&open->state) == 0)
        return;
    to = samples_add(&load->samples, size);
    if (to != NULL && size > 0)
        memcpy(to, value.data, size);
    load->bytes += size + VALUE_OVERHEAD_BYTES;
    if (to != NULL && samples_weight(&load->samples) < SAMPLE_BYTES)
        return;
    training.keys = load->values;
    training.mean_bytes = load->bytes / load->values;
    load->failed = to == NULL || train(open, &load->samples, &training) != FTK_OK ||
                   install_up_to(open->txn, &training, key) != FTK_OK;
    samples_release(&load->samples);
    ftk_buffer_release(&training.dictionary);
}

void
train_note_bulk(struct compressed *open, kiln_slice key, kiln_slice value, uint64_t stored_size)
{
    const struct written written = {1, value.size, stored_size};

    if (!writer_may_train(open))
        return;
    open->load.values++;
    if (!open->state.drift.mature)
        bulk_sample(open, key, value);
    else if (!is_long(&written))
        drift_note(open, open->load.values, &written);
}
