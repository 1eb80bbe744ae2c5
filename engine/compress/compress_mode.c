/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_mode.c -- turning compression on and off. */
#include "engine/compress/compress_internal.h"
#include "engine/txn/db_sink.h"

/* `end` is above every key. */
static void
state_turn_on(struct compress_state *state, const struct bound *end)
{
    state->on = true;
    if (bound_is_above(&state->bare_high, bound_key(end))) /* new keys are tagged at once */
        state->bare_high = *end;
    if (!bound_is_above(&state->bare_high, bound_key(&state->bare_low)))
        state->bare_low.size = state->bare_high.size = 0;
    if (state->method == METHOD_ZSTD) {
        state->train_keys = end->size > 0 ? 0 : TRAIN_KEYS_MIN;
        state->drift = (struct drift){0};
    }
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
    if (change->mode == KILN_COMPRESS_RETRAIN) {
        state.train_keys = 0;
        state.drift = (struct drift){0};
    }
    state.generation++;
    FTK_TRY(state_write(txn, &state));
    if (state_is_pending(&state, tree) && !txn->db->unnamed)
        rc = task_wake(txn, change->coll);
out:
    return rc;
}

ftk_status
extension_compress(kiln_txn *txn, kiln_coll coll, uint32_t mode)
{
    struct tree *tree;
    ftk_status rc;

    if (mode > KILN_COMPRESS_RETRAIN)
        return FTK_FAIL(FTK_INVALID, "unknown compression mode %u", mode);
    FTK_TRY(txn_check_write(txn));
    FTK_TRY(txn_tree(txn, coll, &tree));
    if (mode == KILN_COMPRESS_OFF && !tree_is_compressed(tree))
        goto out;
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

const struct compress_hooks compress_hooks = {compress_get_many, compress_peek, compress_put,
                                              compress_put_many, compress_drop, compress_txn_free};
