/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_state.c -- the state rows and dictionaries, in their two stores. */
#include <string.h>

#include "engine/compress/compress_internal.h"
#include "ftk/checksum.h"

enum { STORE_NAME_BYTES = sizeof(COMPRESS_STORE_NAME) }; /* with its digit */
enum { GENERATION_MASK = (1 << 8 * (STATE_DRIFT - STATE_GENERATION)) - 1 };

/* ---- bounds ---------------------------------------------------------------------------------- */

void
bound_set(struct bound *bound, kiln_slice key)
{
    FTK_ASSERT(key.size <= sizeof(bound->bytes));
    memmove(bound->bytes, key.data, key.size);
    bound->size = key.size;
}

void
bound_set_open(struct bound *bound)
{
    memset(bound->bytes, 0xff, sizeof(bound->bytes));
    bound->size = sizeof(bound->bytes);
}

void
bound_set_after(struct bound *bound, kiln_slice key)
{
    if (key.size < KILN_KEY_MAX) {
        bound_set(bound, key);
        bound->bytes[bound->size++] = 0;
        return;
    }
    bound->size = ftk_bytes_prefix_end(key.data, key.size, bound->bytes);
    if (bound->size == 0)
        bound_set_open(bound);
}

ftk_status
bound_set_after_last(kiln_txn *txn, struct tree *tree, struct bound *bound)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key;
    ftk_status rc;

    bound->size = 0;
    FTK_TRY(cursor_open_tree(txn, tree, 0, &cursor));
    FTK_TRY(cursor_last(cursor));
    FTK_TRY(cursor_item(cursor, &key, NULL));
    bound_set_after(bound, key);
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the state ------------------------------------------------------------------------------- */

/* Numbers are used in turn, so that a stale page is unlikely to name a later dictionary. */
uint8_t
state_free_method(const struct compress_state *state)
{
    for (unsigned i = 1; i < METHODS; i++) {
        const uint8_t method = (state->method + i) % METHODS;

        if (method >= METHOD_DICTIONARY && state->dictionaries[method].size == 0)
            return method;
    }
    return 0;
}

bool
state_trains(const struct compress_state *state, const struct tree *tree)
{
    const uint64_t keys = state->drift.mature ? 0 : tree_keys_estimate(tree);

    return state->on && (keys >= state->train_keys || drift_is_due(&state->drift)) &&
           state_free_method(state) != 0;
}

bool
state_is_pending(const struct compress_state *state, const struct tree *tree)
{
    return !state->on || state->pass_end.size > 0 || state_trains(state, tree);
}

void
state_pass_widen(struct compress_state *state, kiln_slice low, const struct bound *high)
{
    FTK_ASSERT(state->on && bound_is_above(high, low));
    if (state->pass_end.size == 0 || bound_is_above(&state->pass_next, low))
        bound_set(&state->pass_next, low);
    if (bound_is_above(high, bound_key(&state->pass_end)))
        state->pass_end = *high;
}

static bool
range_is_sound(const struct bound *low, const struct bound *high)
{
    return high->size == 0 ? low->size == 0 : bound_is_above(high, bound_key(low));
}

static bool
state_is_sound(const struct compress_state *state)
{
    const bool has_bare = state->bare_high.size > 0;

    for (unsigned method = 0; method < METHODS; method++)
        if (state->dictionaries[method].size > DICTIONARY_BYTES_MAX)
            return false;
    if (state->method >= METHODS ||
        (state->method != METHOD_ZSTD && state->dictionaries[state->method].size == 0) ||
        !range_is_sound(&state->bare_low, &state->bare_high) ||
        !range_is_sound(&state->pass_next, &state->pass_end))
        return false;
    if (!state->on)
        return state->pass_end.size == 0;
    return !has_bare || (!bound_is_above(&state->pass_next, bound_key(&state->bare_low)) &&
                         !bound_is_above(&state->bare_high, bound_key(&state->pass_end)));
}

static void
bound_encode(struct ftk_buffer *row, const struct bound *bound)
{
    uint8_t size[2];

    ftk_put_le16(size, bound_is_open(bound) ? BOUND_OPEN : (uint16_t)bound->size);
    ftk_buffer_add(row, size, sizeof(size));
    if (!bound_is_open(bound))
        ftk_buffer_add(row, bound->bytes, bound->size);
}

static void
bound_decode(struct ftk_reader *reader, struct bound *bound)
{
    uint8_t size[2];

    ftk_reader_copy(reader, size, sizeof(size));
    bound->size = ftk_get_le16(size);
    if (bound->size == BOUND_OPEN) {
        bound_set_open(bound);
    } else if (bound->size <= KILN_KEY_MAX) {
        ftk_reader_copy(reader, bound->bytes, bound->size);
    } else {
        bound->size = 0;
        reader->failed = true;
    }
}

static void
generation_decode(struct ftk_reader *reader, struct compress_state *state)
{
    uint8_t bytes[STATE_TRAIN_KEYS - STATE_GENERATION] = {0};
    const uint8_t *drift = bytes + (STATE_DRIFT - STATE_GENERATION);

    ftk_reader_copy(reader, bytes, sizeof(bytes));
    state->generation = ftk_get_le32(bytes) & GENERATION_MASK;
    state->drift = (struct drift){.share = drift[0],
                                  .mean = drift[1],
                                  .ticks = drift[2],
                                  .loss = drift[3],
                                  .haste = drift[4] & 3,
                                  .idle = drift[4] >> 2 & 7,
                                  .mature = (drift[4] >> 5 & 1) != 0};
}

static void
generation_encode(struct ftk_buffer *row, const struct compress_state *state)
{
    const struct drift *drift = &state->drift;
    const uint8_t bytes[] = {drift->share, drift->mean, drift->ticks, drift->loss,
                             (uint8_t)(drift->haste | drift->idle << 2 | drift->mature << 5)};
    uint8_t generation[4];

    ftk_put_le32(generation, (uint32_t)state->generation);
    ftk_buffer_add(row, generation, STATE_DRIFT - STATE_GENERATION);
    ftk_buffer_add(row, bytes, sizeof(bytes));
}

ftk_status
state_decode(struct ftk_span row, kiln_coll coll, struct compress_state *state)
{
    struct ftk_reader reader = {.left = row};
    const uint64_t head = ftk_reader_u64(&reader);

    state->coll = coll;
    state->on = (head & 1) != 0;
    state->method = (uint8_t)(head >> 8 * STATE_METHOD);
    state->sequence = head >> 8 * STATE_SEQUENCE;
    generation_decode(&reader, state);
    state->train_keys = ftk_reader_u64(&reader);
    state->drift.mature |= state->train_keys == TRAIN_NEVER;
    memset(state->dictionaries, 0, sizeof(state->dictionaries));
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++) {
        state->dictionaries[method].size = ftk_reader_u32(&reader);
        state->dictionaries[method].hash = ftk_reader_u64(&reader);
    }
    bound_decode(&reader, &state->bare_low);
    bound_decode(&reader, &state->bare_high);
    bound_decode(&reader, &state->pass_next);
    bound_decode(&reader, &state->pass_end);
    if (ftk_reader_ended(&reader) && (head & 0xfe) == 0 && state_is_sound(state))
        return FTK_OK;
    return FTK_FAIL(FTK_CORRUPT, "collection %u: the state of its compression is malformed", coll);
}

static void
state_encode(const struct compress_state *state, struct ftk_buffer *row)
{
    FTK_ASSERT(state_is_sound(state));
    ftk_buffer_u64(row, (uint64_t)state->on | (uint64_t)state->method << 8 * STATE_METHOD |
                            (state->sequence + 1) << 8 * STATE_SEQUENCE);
    generation_encode(row, state);
    ftk_buffer_u64(row, state->train_keys);
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++) {
        ftk_buffer_u32(row, state->dictionaries[method].size);
        ftk_buffer_u64(row, state->dictionaries[method].hash);
    }
    bound_encode(row, &state->bare_low);
    bound_encode(row, &state->bare_high);
    bound_encode(row, &state->pass_next);
    bound_encode(row, &state->pass_end);
}

/* ---- reading --------------------------------------------------------------------------------- */

static kiln_slice
row_key(uint8_t key[ROW_KEY_BYTES], kiln_coll coll, uint8_t row)
{
    ftk_put_be32(key, coll);
    key[4] = row;
    return (kiln_slice){key, ROW_KEY_BYTES};
}

ftk_status
store_open(kiln_txn *txn, uint32_t store, bool create, struct tree **tree_out)
{
    char name[STORE_NAME_BYTES] = COMPRESS_STORE_NAME;
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(store < COMPRESS_STORES);
    name[STORE_NAME_BYTES - 1] = (char)('0' + store);
    FTK_TRY(coll_open_internal(txn, name, sizeof(name), create ? KILN_COLL_CREATE : 0, &coll));
    FTK_TRY(txn_tree(txn, coll, tree_out));
    if ((*tree_out)->flags & (CATALOG_KEYS_ONLY | CATALOG_U64_KEYS | CATALOG_COMPRESSED))
        rc = FTK_FAIL(FTK_CORRUPT, "collection %u, of dictionaries, has wrong flags", coll);
out:
    return rc;
}

ftk_status
row_read(kiln_txn *txn, const struct tree *tree, kiln_coll coll, uint8_t row,
         struct ftk_buffer *out)
{
    enum { USUAL_BYTES = 256 };
    struct tree_look look = {.size = USUAL_BYTES};
    uint8_t key[ROW_KEY_BYTES];
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(out);
    while (look.copied < look.size) {
        if (look.size > DICTIONARY_BYTES_MAX)
            FTK_TRY(
                FTK_FAIL(FTK_CORRUPT, "collection %u: a row of its compression is too long", coll));
        FTK_TRY(scratch_reserve(out, (size_t)look.size));
        look = (struct tree_look){.buffer = out->bytes, .buffer_size = out->capacity};
        FTK_TRY(tree_value_read(txn, tree, row_key(key, coll, row), &look));
    }
    out->size = look.copied;
out:
    return rc;
}

ftk_status
store_row_read(kiln_txn *txn, uint32_t store, kiln_coll coll, uint8_t row, struct ftk_buffer *out)
{
    struct tree *tree;
    const ftk_status rc = store_open(txn, store, false, &tree);

    return rc != FTK_OK ? rc : row_read(txn, tree, coll, row, out);
}

ftk_status
store_coll_next(kiln_txn *txn, uint32_t store, kiln_coll *coll_inout)
{
    kiln_cursor *cursor = NULL;
    uint8_t from[ROW_KEY_BYTES + 1] = {0};
    struct tree *tree;
    kiln_slice key;
    ftk_status rc;

    (void)row_key(from, *coll_inout, UINT8_MAX);
    FTK_TRY(store_open(txn, store, false, &tree));
    FTK_TRY(cursor_open_tree(txn, tree, 0, &cursor));
    FTK_TRY(cursor_seek(cursor, from, sizeof(from)));
    FTK_TRY(cursor_item(cursor, &key, NULL));
    if (key.size != ROW_KEY_BYTES || ftk_get_be32(key.data) <= *coll_inout)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "collection %u, of dictionaries, has a stray key", tree->id));
    *coll_inout = ftk_get_be32(key.data);
out:
    cursor_close(cursor);
    return rc;
}

static bool
is_damage(ftk_status rc)
{
    return rc == FTK_CORRUPT || rc == FTK_NOTFOUND;
}

ftk_status
state_read(kiln_txn *txn, kiln_coll coll, struct compress_state *state_out)
{
    struct ftk_buffer row = {0};
    ftk_status rc = FTK_OK;

    for (uint32_t store = 0; store == 0 || (store < COMPRESS_STORES && is_damage(rc)); store++) {
        rc = store_row_read(txn, store, coll, ROW_STATE, &row);
        if (rc == FTK_OK)
            rc = state_decode(ftk_buffer_span(&row), coll, state_out);
    }
    ftk_buffer_release(&row);
    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_CORRUPT, "collection %u: the state of its compression is missing", coll);
    return rc;
}

bool
dictionary_is(struct dictionary_id id, struct ftk_span bytes)
{
    return bytes.size == id.size && ftk_checksum(bytes.bytes, bytes.size, 0) == id.hash;
}

ftk_status
dictionary_read(kiln_txn *txn, const struct compress_state *state, uint8_t method,
                struct ftk_buffer *out)
{
    const struct dictionary_id id = state->dictionaries[method];
    ftk_status rc = FTK_OK;

    for (uint32_t store = 0; store == 0 || (store < COMPRESS_STORES && is_damage(rc)); store++) {
        rc = store_row_read(txn, store, state->coll, method, out);
        if (rc == FTK_OK && !dictionary_is(id, ftk_buffer_span(out)))
            rc = FTK_ANSWER(FTK_NOTFOUND, "the row is another dictionary");
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_CORRUPT, "collection %u: compression dictionary %u is missing or damaged",
                      state->coll, method);
    return rc;
}

ftk_status
state_next(kiln_txn *txn, kiln_coll *coll_inout, struct tree **tree_out,
           struct compress_state *state_out)
{
    ftk_status rc = store_coll_next(txn, 0, coll_inout);

    *tree_out = NULL;
    for (uint32_t store = 1; store < COMPRESS_STORES && rc == FTK_CORRUPT; store++)
        rc = store_coll_next(txn, store, coll_inout);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_TRY(state_read(txn, *coll_inout, state_out));
    rc = txn_tree(txn, *coll_inout, tree_out);
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !tree_is_compressed(*tree_out)))
        rc = FTK_FAIL(FTK_CORRUPT, "collection %u is not compressed, but has such rows",
                      *coll_inout);
out:
    return rc;
}

ftk_status
states_each(kiln_txn *txn, state_visitor *each, void *context)
{
    struct compress_state state;
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    while ((rc = state_next(txn, &coll, &tree, &state)) == FTK_OK && tree != NULL)
        FTK_TRY(each(context, tree, &state));
out:
    return rc;
}

/* ---- writing --------------------------------------------------------------------------------- */

ftk_status
row_write(kiln_txn *txn, kiln_coll coll, uint8_t row, struct ftk_span bytes)
{
    uint8_t key[ROW_KEY_BYTES];
    struct tree *tree;
    ftk_status rc = FTK_OK;

    compressed_forget(txn, coll);
    for (uint32_t store = 0; store < COMPRESS_STORES; store++) {
        FTK_TRY(store_open(txn, store, true, &tree));
        if (bytes.bytes != NULL)
            rc = logged_put(txn, tree, row_key(key, coll, row),
                            (kiln_slice){bytes.bytes, bytes.size}, KILN_PUT_REPLACE);
        else
            rc = logged_delete(txn, tree, row_key(key, coll, row));
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
out:
    return rc;
}

ftk_status
state_write(kiln_txn *txn, const struct compress_state *state)
{
    struct ftk_buffer row = {0};
    ftk_status rc;

    state_encode(state, &row);
    FTK_TRY(ftk_buffer_status(&row));
    rc = row_write(txn, state->coll, ROW_STATE, ftk_buffer_span(&row));
out:
    ftk_buffer_release(&row);
    return rc;
}

ftk_status
dictionary_write(kiln_txn *txn, struct compress_state *state, uint8_t method, struct ftk_span bytes)
{
    FTK_ASSERT(method >= METHOD_DICTIONARY && bytes.size > 0 && bytes.size <= DICTIONARY_BYTES_MAX);
    state->dictionaries[method] =
        (struct dictionary_id){(uint32_t)bytes.size, ftk_checksum(bytes.bytes, bytes.size, 0)};
    return row_write(txn, state->coll, method, bytes);
}

ftk_status
dictionary_delete(kiln_txn *txn, struct compress_state *state, uint8_t method)
{
    FTK_ASSERT(method >= METHOD_DICTIONARY && method != state->method);
    state->dictionaries[method] = (struct dictionary_id){0};
    return row_write(txn, state->coll, method, (struct ftk_span){NULL, 0});
}

ftk_status
rows_delete(kiln_txn *txn, kiln_coll coll)
{
    uint8_t low[ROW_KEY_BYTES], high[ROW_KEY_BYTES + 1] = {0};
    uint64_t deleted, keys;
    struct tree *tree;
    ftk_status rc = FTK_OK;

    compressed_forget(txn, coll);
    (void)row_key(high, coll, UINT8_MAX);
    for (uint32_t store = 0; store < COMPRESS_STORES; store++) {
        rc = store_open(txn, store, false, &tree);
        if (rc == FTK_NOTFOUND)
            continue;
        FTK_TRY(rc);
        FTK_TRY(logged_delete_range(txn, tree, row_key(low, coll, ROW_STATE),
                                    (kiln_slice){high, sizeof(high)}, &deleted));
        FTK_TRY(tree_keys(txn, tree, &keys));
        if (keys == 0)
            FTK_TRY(coll_drop(txn, tree->id));
    }
    rc = FTK_OK;
out:
    return rc;
}
