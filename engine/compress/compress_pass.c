/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_pass.c -- converting the values that a collection has.
 *
 * Neighbouring values are converted as a batch.  Replacing each by a shorter one would leave its
 * leaf mostly empty.  So the range is deleted and put again, which fills the leaves, also on
 * replicas and in a replay.  Layers need none of that, because their merges fill the leaves.
 */
#include <string.h>

#include "engine/compress/compress_internal.h"
#include "ftk/mem.h"

enum { BATCH_BYTES = 1 << 20 }; /* a batch ends with the value that passes this */

struct pass {
    struct compressed *open;
    struct tree *tree;
    kiln_cursor *cursor;
    bool forward;
    bool ended;   /* the range has no further key */
    bool changed; /* a value of the batch differs from what is stored */
    uint32_t count, count_max;
    kiln_slice *keys, *values; /* of the batch, in the order of the scan */
    uint8_t *memory, *plain;   /* for their bytes; PIECE_BYTES */
    size_t used;
    uint64_t plain_bytes;
    struct bound last; /* the last key that was converted */
    struct compress_state state;
};

static bool
is_converted(const struct pass *pass, const struct stored *stored)
{
    return pass->state.on && stored->method == pass->state.method;
}

static enum form
form_wanted(const struct pass *pass)
{
    return pass->state.on ? FORM_COMPRESSED : FORM_BARE;
}

static ftk_status
batch_add(struct pass *pass, kiln_slice key, const struct stored *stored)
{
    uint8_t *to = pass->memory + pass->used + key.size;
    size_t size = (size_t)stored->stored_size;
    ftk_status rc = FTK_OK;

    if (is_converted(pass, stored)) {
        struct ftk_span piece;

        FTK_TRY(stored_piece(stored, 0, &piece));
        size = (size_t)(ftk_varint_put(to, stored->size << METHOD_BITS | stored->method) - to);
        memcpy(to + size, piece.bytes, piece.size);
        size += piece.size;
    } else {
        FTK_TRY(stored_read(stored, 0, pass->plain, (size_t)stored->size));
        FTK_TRY(pack_short(pass->open, form_wanted(pass),
                           (kiln_slice){pass->plain, (size_t)stored->size}, to, &size));
        pass->changed |= !pass->state.on || stored->tag_bytes == 0 ||
                         stored->method != METHOD_PLAIN || to[0] != METHOD_PLAIN;
    }
    pass->keys[pass->count] = (kiln_slice){memcpy(to - key.size, key.data, key.size), key.size};
    pass->values[pass->count++] = (kiln_slice){to, size};
    pass->used += key.size + size;
out:
    return rc;
}

static void
slices_reverse(kiln_slice *slices, uint32_t count)
{
    for (uint32_t i = 0; i < count / 2; i++) {
        const kiln_slice first = slices[i];

        slices[i] = slices[count - 1 - i];
        slices[count - 1 - i] = first;
    }
}

static ftk_status
batch_store(struct pass *pass)
{
    const struct logged_batch batch = {pass->keys, pass->values, pass->count, KILN_PUT_REPLACE};
    kiln_txn *txn = pass->open->txn;
    struct bound high;
    uint64_t deleted;
    size_t done;
    ftk_status rc = FTK_OK;

    if (!pass->forward) {
        slices_reverse(pass->keys, pass->count);
        slices_reverse(pass->values, pass->count);
    }
    if (pass->tree->layers == NULL) {
        bound_set_after(&high, pass->keys[pass->count - 1]);
        FTK_TRY(logged_delete_range(txn, pass->tree, pass->keys[0],
                                    bound_is_open(&high) ? (kiln_slice){NULL, 0} : bound_key(&high),
                                    &deleted));
        if (deleted != pass->count)
            FTK_TRY(
                FTK_FAIL(FTK_CORRUPT, "collection %u: its keys are out of order", pass->tree->id));
    }
    rc = logged_put_many(txn, pass->tree, &batch, &done);
out:
    return rc;
}

/* A value of several pieces is a batch of its own. */
static ftk_status
pieces_convert(struct pass *pass)
{
    struct pack_target target = {pass->tree, bound_key(&pass->last), .form = form_wanted(pass),
                                 .converts = true};
    struct stored old;
    ftk_status rc;

    FTK_TRY(stored_find(pass->open->txn, pass->tree, target.key, &old));
    if (!is_converted(pass, &old))
        rc = pack_store(old.open, &(struct plain){.size = old.size, .old = &old}, &target, NULL);
out:
    return rc;
}

/* Convert the next values within the cursor's bounds. */
static ftk_status
batch_convert(struct pass *pass)
{
    bool has_pieces = false;
    struct stored stored;
    kiln_slice key;
    ftk_status rc = FTK_OK;

    while (!has_pieces && pass->count < pass->count_max && pass->used < BATCH_BYTES) {
        rc = pass->forward ? cursor_next(pass->cursor) : cursor_prev(pass->cursor);
        pass->ended = rc == FTK_NOTFOUND;
        if (pass->ended)
            break;
        FTK_TRY(rc);
        FTK_TRY(stored_at(pass->cursor, pass->open, &key, &stored));
        if (stored.size > PIECE_BYTES && pass->count > 0)
            break;
        bound_set(&pass->last, key);
        pass->plain_bytes += key.size + stored.size;
        has_pieces = stored.size > PIECE_BYTES;
        if (!has_pieces)
            FTK_TRY(batch_add(pass, key, &stored));
    }
    cursor_unposition(pass->cursor);
    rc = has_pieces ? pieces_convert(pass) : pass->changed ? batch_store(pass) : FTK_OK;
out:
    return rc;
}

static ftk_status
range_convert(struct pass *pass, kiln_slice low, const struct bound *high, bool forward)
{
    ftk_status rc;

    pass->forward = forward;
    FTK_TRY(cursor_bounds(pass->cursor, low,
                          bound_is_open(high) ? (kiln_slice){NULL, 0} : bound_key(high)));
    rc = batch_convert(pass);
out:
    return rc;
}

static ftk_status
advance_on(struct pass *pass, bool *done_out)
{
    struct compress_state *state = &pass->state;
    kiln_txn *txn = pass->open->txn;
    ftk_status rc;

    FTK_TRY(range_convert(pass, bound_key(&state->pass_next), &state->pass_end, true));
    if (!pass->ended)
        bound_set_after(&state->pass_next, bound_key(&pass->last));
    *done_out = pass->ended || !bound_is_above(&state->pass_end, bound_key(&state->pass_next));
    if (*done_out || !bound_is_above(&state->bare_high, bound_key(&state->pass_next)))
        state->bare_low.size = state->bare_high.size = 0;
    else if (bound_is_above(&state->pass_next, bound_key(&state->bare_low)))
        state->bare_low = state->pass_next;
    if (*done_out)
        state->pass_next.size = state->pass_end.size = 0;
    for (unsigned method = METHOD_DICTIONARY; *done_out && method < METHODS; method++)
        if (method != state->method && state->dictionaries[method].size > 0)
            FTK_TRY(dictionary_delete(txn, state, (uint8_t)method));
    rc = state_write(txn, state);
out:
    return rc;
}

/* The bare range first grows up to the open end, and then down to the first key. */
static ftk_status
advance_off(struct pass *pass, bool *done_out)
{
    struct compress_state *state = &pass->state;
    kiln_txn *txn = pass->open->txn;
    struct bound top;
    ftk_status rc;

    bound_set_open(&top);
    if (state->bare_high.size > 0 && !bound_is_open(&state->bare_high)) {
        FTK_TRY(range_convert(pass, bound_key(&state->bare_high), &top, true));
        state->bare_high = top;
        if (!pass->ended)
            bound_set_after(&state->bare_high, bound_key(&pass->last));
    } else {
        FTK_TRY(range_convert(pass, (kiln_slice){NULL, 0},
                              state->bare_high.size > 0 ? &state->bare_low : &top, false));
        state->bare_low = pass->last;
        state->bare_high = top;
        *done_out = pass->ended;
    }
    if (*done_out) {
        FTK_TRY(rows_delete(txn, state->coll));
        rc = coll_compressed_set(txn, pass->tree, false);
    } else {
        rc = state_write(txn, state);
    }
out:
    return rc;
}

ftk_status
pass_advance(kiln_txn *txn, struct tree *tree, uint32_t count, uint64_t *bytes_inout,
             bool *done_out)
{
    enum { MEMORY_BYTES = BATCH_BYTES + KILN_KEY_MAX + PIECE_BYTES + 1 };
    struct pass pass = {.tree = tree, .count_max = count};
    ftk_status rc;

    FTK_ASSERT(count > 0);
    *done_out = false;
    FTK_TRY(compressed_open(txn, tree, &pass.open));
    pass.state = pass.open->state;
    FTK_TRY(ftk_alloc(sizeof(kiln_slice) * 2 * count + MEMORY_BYTES + PIECE_BYTES,
                      (void **)&pass.keys));
    pass.values = pass.keys + count;
    pass.memory = (uint8_t *)(pass.values + count);
    pass.plain = pass.memory + MEMORY_BYTES;
    FTK_TRY(cursor_open_tree(txn, tree, KILN_CURSOR_SCAN, &pass.cursor));
    rc = pass.state.on ? advance_on(&pass, done_out) : advance_off(&pass, done_out);
    *bytes_inout += pass.plain_bytes;
out:
    cursor_close(pass.cursor);
    ftk_free(pass.keys);
    return rc;
}
