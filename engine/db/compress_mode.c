/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_mode.c -- turning compression on and off, and reporting on it. */
#include <string.h>

#include "engine/db/compress_internal.h"
#include "engine/txn/db_sink.h"

enum { MEASURED_PER_PLACE = 16 };

/* ---- the mode -------------------------------------------------------------------------------- */

/* `end` is above every key. */
static void
state_turn_on(struct compress_state *state, const struct bound *end)
{
    state->on = true;
    if (bound_is_above(&state->bare_high, bound_key(end))) /* new keys are tagged at once */
        state->bare_high = *end;
    if (!bound_is_above(&state->bare_high, bound_key(&state->bare_low)))
        state->bare_low.size = state->bare_high.size = 0;
    if (state->method == METHOD_ZSTD)
        state->train_keys = end->size > 0 ? 0 : TRAIN_KEYS_MIN;
    if (end->size > 0)
        state_pass_widen(state, (kiln_slice){"", 0}, end);
}

static void
state_turn_off(struct compress_state *state, const struct bound *end)
{
    state->on = false;
    state->pass_next.size = state->pass_end.size = 0;
    if (state->bare_high.size == 0 && !bound_is_open(end)) { /* new keys are bare at once */
        state->bare_low = *end;
        bound_set_open(&state->bare_high);
    }
}

struct mode_change {
    kiln_coll coll;
    uint32_t mode;
};

static ftk_status
mode_change(kiln_txn *txn, void *context)
{
    const struct mode_change *change = context;
    struct compress_state state = {.coll = change->coll, .method = METHOD_ZSTD};
    struct tree *tree;
    struct bound end;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, change->coll, &tree));
    bound_set_open(&state.bare_high); /* the state of a collection that is not compressed */
    if (tree_is_compressed(tree))
        FTK_TRY(state_read(txn, change->coll, &state));
    if (change->mode == (state.on ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF))
        goto out;
    FTK_TRY(bound_set_after_last(txn, tree, &end));
    if (change->mode == KILN_COMPRESS_OFF && end.size == 0) {
        FTK_TRY(rows_delete(txn, change->coll));
        rc = coll_compressed_set(txn, tree, false);
        goto out;
    }
    if (!tree_is_compressed(tree))
        FTK_TRY(coll_compressed_set(txn, tree, true));
    if (change->mode == KILN_COMPRESS_OFF)
        state_turn_off(&state, &end);
    else if (!state.on)
        state_turn_on(&state, &end);
    if (change->mode == KILN_COMPRESS_RETRAIN)
        state.train_keys = 0;
    state.generation++;
    FTK_TRY(state_write(txn, &state));
    if (state_is_pending(&state, tree) && !txn->db->unnamed)
        rc = compress_worker.tasks_wake(txn);
out:
    return rc;
}

ftk_status
extension_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode)
{
    const uint32_t older = txn->db->sink != NULL ? atomic_load(&txn->db->sink->older_member) : 0;
    struct tree *tree;
    ftk_status rc;

    if (mode > KILN_COMPRESS_RETRAIN)
        return FTK_FAIL(FTK_INVALID, "unknown compression mode %u", mode);
    FTK_TRY(txn_check_write(txn));
    FTK_TRY(txn_tree(txn, coll, &tree));
    if (mode == KILN_COMPRESS_OFF && !tree_is_compressed(tree))
        goto out;
    if (older != 0 && !tree_is_compressed(tree))
        FTK_TRY(FTK_FAIL(FTK_VERSION,
                         "node %u of the cluster cannot read compressed values; upgrade that node",
                         older));
    FTK_TRY(ftk_zstd_load());
    rc = txn_statement(txn, mode_change, &(struct mode_change){coll, mode});
out:
    return rc;
}

static ftk_status
drop(kiln_txn *txn, void *context)
{
    const kiln_coll coll = *(const kiln_coll *)context;
    const ftk_status rc = rows_delete(txn, coll);

    return rc != FTK_OK ? rc : coll_drop(txn, coll);
}

ftk_status
compress_drop(kiln_txn *txn, kiln_coll coll)
{
    return txn_statement(txn, drop, &coll);
}

/* ---- reports --------------------------------------------------------------------------------- */

static ftk_status
task_count(void *context, struct tree *tree, const struct compress_state *state)
{
    *(uint64_t *)context += state_is_pending(state, tree);
    return FTK_OK;
}

ftk_status
extension_compress_tasks(kiln_txn *txn, uint64_t *count_out)
{
    *count_out = 0;
    return states_each(txn, task_count, count_out);
}

struct measure {
    kiln_txn *txn;
    uint32_t how; /* KILN_MEASURE_* */
    kiln_compression_info sum;
    uint64_t values, plain_bytes, stored_bytes; /* seen in the present collection */
};

static ftk_status
value_measure(void *context, const struct stored *stored, uint32_t place, bool *full_out)
{
    struct measure *measure = context;

    measure->values++;
    measure->plain_bytes += stored->size;
    measure->stored_bytes += stored->stored_size;
    *full_out = measure->how == KILN_MEASURE_SAMPLE &&
                measure->values >= (place + UINT64_C(1)) * MEASURED_PER_PLACE;
    return FTK_OK;
}

/* `state` is NULL if the collection is not compressed. */
static ftk_status
coll_measure(void *context, struct tree *tree, const struct compress_state *state)
{
    struct measure *measure = context;
    double scale = 1;
    bool all = true;
    ftk_status rc = FTK_OK;

    if (state != NULL) {
        measure->sum.enabled |= state->on;
        measure->sum.pending |= state_is_pending(state, tree);
        for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++)
            measure->sum.dictionary_bytes += state->dictionaries[method].size;
    }
    measure->values = measure->plain_bytes = measure->stored_bytes = 0;
    if (measure->how != KILN_MEASURE_NONE && (tree->flags & CATALOG_KEYS_ONLY) == 0)
        FTK_TRY(sample_each(measure->txn, tree, value_measure, measure, &all));
    if (!all && tree_keys_estimate(tree) > measure->values)
        scale = (double)tree_keys_estimate(tree) / (double)measure->values;
    measure->sum.plain_bytes += (uint64_t)((double)measure->plain_bytes * scale);
    measure->sum.stored_bytes += (uint64_t)((double)measure->stored_bytes * scale);
out:
    return rc;
}

ftk_status
extension_compression(kiln_txn *txn, const kiln_coll *colls, size_t count, uint32_t measure,
                      kiln_compression_info *info_inout)
{
    const size_t size = info_inout->size;
    struct measure result = {.txn = txn, .how = measure, .sum.size = size};
    struct compress_state state;
    struct tree *tree;
    ftk_status rc = FTK_OK;

    if (!struct_size_is_set(size))
        return FTK_FAIL(FTK_INVALID,
                        "kiln_compression_info: size is not set; call kiln_compression_info_init");
    memset((uint8_t *)info_inout + sizeof(size), 0, size - sizeof(size));
    if (measure > KILN_MEASURE_ALL)
        return FTK_FAIL(FTK_INVALID, "unknown way %u to measure compression", measure);
    if (count == 0)
        FTK_TRY(states_each(txn, coll_measure, &result));
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(txn_tree(txn, colls[i], &tree));
        if (tree_is_compressed(tree))
            FTK_TRY(state_read(txn, colls[i], &state));
        FTK_TRY(coll_measure(&result, tree, tree_is_compressed(tree) ? &state : NULL));
    }
    memcpy(info_inout, &result.sum, size < sizeof(result.sum) ? size : sizeof(result.sum));
out:
    return rc;
}
