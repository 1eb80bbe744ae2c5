/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/compress_mend.c -- compressed collections after a rescue has copied their stored bytes.
 *
 * The newest copy of a state wins.  If the catalog was damaged, values and the stores'
 * rows may lie in *unplaced* collections, whose names are lost.  A collection without a state then
 * *adopts* the first state that is found anywhere, and with which all its values can be unpacked.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/db/compress_internal.h"

/* A state row, in a store or in an unplaced collection. */
struct candidate {
    kiln_coll source, coll;
    uint64_t sequence;
    bool in_store;
};

struct mend {
    kiln_txn *txn;
    const struct extension_mend_calls *calls;
    struct tree *tree;
    char name[KILN_COLLECTION_NAME_MAX + 1];
    const char *unplaced_prefix;
    struct ftk_buffer candidates;
    struct candidate tried;
};

static bool
is_unplaced(const struct mend *mend, const void *name, size_t name_size)
{
    const size_t size = strlen(mend->unplaced_prefix);

    return name_size > size && memcmp(name, mend->unplaced_prefix, size) == 0;
}

static void
loss_report(const struct mend *mend, uint64_t count, const char *text)
{
    const kiln_loss loss = {.kind = KILN_LOSS_KEYS,
                            .coll = mend->tree->id,
                            .name = mend->name,
                            .count = count,
                            .text = text};

    if (count > 0)
        mend->calls->loss(mend->calls->context, &loss);
}

static ftk_status
values_mend(const struct mend *mend)
{
    kiln_cursor *cursor = NULL;
    uint64_t lost = 0;
    bool compressed;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(mend->txn, mend->tree, KILN_CURSOR_SCAN, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(cursor_item(cursor, &key, NULL));
        rc = value_verify(cursor, &compressed);
        if (rc == FTK_CORRUPT) {
            rc = logged_delete(mend->txn, mend->tree, key);
            lost++;
        }
        FTK_TRY(rc);
        FTK_TRY(mend->calls->step(mend->calls->context, key.size));
    }
    loss_report(mend, lost, "compressed values are damaged, or their dictionary is lost");
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
candidate_add(struct mend *mend, const struct tree *source, kiln_coll coll)
{
    struct ftk_buffer row = {0};
    struct compress_state state;
    ftk_status rc;

    FTK_TRY(row_read(mend->txn, source, coll, ROW_STATE, &row));
    FTK_TRY(state_decode(ftk_buffer_span(&row), coll, &state));
    ftk_buffer_add(&mend->candidates,
                   &(struct candidate){source->id, coll, state.sequence, source->reserved},
                   sizeof(struct candidate));
    rc = ftk_buffer_status(&mend->candidates);
out:
    ftk_buffer_release(&row);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}

static ftk_status
candidates_add(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
               size_t name_size)
{
    struct mend *mend = context;
    kiln_cursor *cursor = NULL;
    struct tree *tree;
    kiln_slice key;
    ftk_status rc;

    (void)listed;
    if (!extension_name_is_engines(name, name_size) && !is_unplaced(mend, name, name_size))
        return FTK_OK;
    FTK_TRY(txn_tree(mend->txn, coll, &tree));
    FTK_TRY(cursor_open_tree(mend->txn, tree, 0, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(cursor_item(cursor, &key, NULL));
        if (key.size != ROW_KEY_BYTES || ((const uint8_t *)key.data)[4] >= METHODS)
            break;
        if (((const uint8_t *)key.data)[4] == ROW_STATE)
            FTK_TRY(candidate_add(mend, tree, ftk_get_be32(key.data)));
    }
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static int
newest_first(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;

    if (a->sequence != b->sequence)
        return a->sequence > b->sequence ? -1 : 1;
    return (a->source > b->source) - (a->source < b->source);
}

static struct candidate
candidate_at(const struct mend *mend, size_t index)
{
    struct candidate candidate;

    memcpy(&candidate, mend->candidates.bytes + index * sizeof(candidate), sizeof(candidate));
    return candidate;
}

static size_t
candidates_count(const struct mend *mend)
{
    return mend->candidates.size / sizeof(struct candidate);
}

static ftk_status
candidate_read(const struct mend *mend, struct candidate from, uint8_t row, struct ftk_buffer *out)
{
    struct tree *source;
    const ftk_status rc = txn_tree(mend->txn, from.source, &source);

    return rc != FTK_OK ? rc : row_read(mend->txn, source, from.coll, row, out);
}

/* Store a dictionary that any source has intact.  If there is none, the state forgets it. */
static ftk_status
dictionary_restore(const struct mend *mend, struct compress_state *state, uint8_t method,
                   struct ftk_buffer *bytes)
{
    const struct dictionary_id id = state->dictionaries[method];

    for (size_t i = 0; i < candidates_count(mend) && id.size > 0; i++) {
        const struct candidate from = candidate_at(mend, i);
        ftk_status rc;

        if (from.coll != mend->tried.coll)
            continue;
        rc = candidate_read(mend, from, method, bytes);
        if (rc == FTK_OK && dictionary_is(id, ftk_buffer_span(bytes)))
            return dictionary_write(mend->txn, state, method, ftk_buffer_span(bytes));
        if (rc != FTK_OK && rc != FTK_NOTFOUND && rc != FTK_CORRUPT)
            return rc;
    }
    if (method == state->method) {
        state->method = METHOD_ZSTD;
        state->train_keys = 0;
    }
    return dictionary_delete(mend->txn, state, method);
}

/* Give the collection the state and the dictionaries of mend->tried, in both stores. */
static ftk_status
rows_restore(const struct mend *mend)
{
    struct ftk_buffer row = {0}, bytes = {0};
    struct compress_state state;
    ftk_status rc;

    FTK_TRY(candidate_read(mend, mend->tried, ROW_STATE, &row));
    FTK_TRY(state_decode(ftk_buffer_span(&row), mend->tree->id, &state));
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++)
        FTK_TRY(dictionary_restore(mend, &state, (uint8_t)method, &bytes));
    state.sequence--; /* so that an intact row stays as it is */
    rc = state_write(mend->txn, &state);
out:
    ftk_buffer_release(&row);
    ftk_buffer_release(&bytes);
    return rc;
}

/* FTK_CORRUPT: the candidate does not fit. */
static ftk_status
candidate_try(kiln_txn *txn, void *context)
{
    struct mend *mend = context;
    bool fits = mend->tried.coll == mend->tree->id && tree_is_compressed(mend->tree), compressed;
    kiln_cursor *cursor = NULL;
    struct compressed *open;
    ftk_status rc;

    FTK_TRY(rows_restore(mend));
    FTK_TRY(txn_tree(txn, mend->tree->id, &mend->tree));
    mend->tree->flags |= CATALOG_COMPRESSED; /* the header is marked only if it fits */
    FTK_TRY(compressed_open(txn, mend->tree, &open));
    FTK_TRY(cursor_open_tree(txn, mend->tree, KILN_CURSOR_SCAN, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(value_verify(cursor, &compressed));
        fits |= compressed;
    }
    if (rc == FTK_NOTFOUND)
        rc = fits ? FTK_OK : FTK_ANSWER(FTK_CORRUPT, "nothing shows that the state fits");
out:
    cursor_close(cursor);
    return rc;
}

/* A collection with a name tries only its own states.  FTK_CORRUPT: none fits. */
static ftk_status
state_adopt(struct mend *mend)
{
    const bool unplaced = is_unplaced(mend, mend->name, strlen(mend->name));
    ftk_status rc = FTK_ANSWER(FTK_CORRUPT, "no state of compression fits");

    for (size_t i = 0; i < candidates_count(mend) && rc == FTK_CORRUPT; i++) {
        mend->tried = candidate_at(mend, i);
        if (mend->tried.source != mend->tree->id &&
            (unplaced || mend->tried.coll == mend->tree->id))
            rc = txn_statement(mend->txn, candidate_try, mend);
    }
    return rc;
}

/* Without the state, no value can be told from a bare one.  Unplaced ones stay as stored. */
static ftk_status
coll_abandon(const struct mend *mend)
{
    uint64_t keys = 0;
    ftk_status rc;

    if (!is_unplaced(mend, mend->name, strlen(mend->name))) {
        FTK_TRY(tree_keys(mend->txn, mend->tree, &keys));
        FTK_TRY(logged_clear(mend->txn, mend->tree));
    }
    FTK_TRY(coll_compressed_set(mend->txn, mend->tree, false));
    loss_report(mend, keys, "both copies of the state of its compression are lost");
out:
    return rc;
}

/* Restore the newest state of the collection, if it is certain that it applies.  Otherwise leave it
 * to state_adopt: an older catalog may lack the flag, and a lost layer may revive a deleted row. */
static ftk_status
state_restore(struct mend *mend)
{
    uint32_t in_stores = 0;
    bool found = false;

    for (size_t i = candidates_count(mend); i-- > 0;) {
        if (candidate_at(mend, i).coll == mend->tree->id) {
            mend->tried = candidate_at(mend, i);
            in_stores += mend->tried.in_store;
            found = true;
        }
    }
    if (!found || (in_stores < COMPRESS_STORES && !tree_is_compressed(mend->tree)))
        return FTK_ANSWER(FTK_CORRUPT, "the collection has no certain state");
    return rows_restore(mend);
}

static ftk_status
coll_mend(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
          size_t name_size)
{
    struct mend *mend = context;
    ftk_status rc;

    if ((listed->flags & CATALOG_KEYS_ONLY) || extension_name_is_engines(name, name_size))
        return FTK_OK;
    (void)snprintf(mend->name, sizeof(mend->name), "%.*s", (int)name_size, (const char *)name);
    FTK_TRY(txn_tree(mend->txn, coll, &mend->tree));
    rc = state_restore(mend);
    if (rc == FTK_CORRUPT)
        rc = state_adopt(mend);
    if (rc == FTK_CORRUPT) {
        rc = tree_is_compressed(mend->tree) ? coll_abandon(mend) : FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    FTK_TRY(coll_compressed_set(mend->txn, mend->tree, true));
    rc = values_mend(mend);
out:
    return rc;
}

/* Delete the rows of collections that are lost. */
static ftk_status
store_mend(kiln_txn *txn, uint32_t store)
{
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    while ((rc = store_coll_next(txn, store, &coll)) == FTK_OK) {
        rc = txn_tree(txn, coll, &tree);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && !tree_is_compressed(tree)))
            rc = rows_delete(txn, coll);
        FTK_TRY(rc);
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
compress_mend(kiln_txn *txn, const char *unplaced_prefix, const struct extension_mend_calls *calls)
{
    struct mend mend = {.txn = txn, .calls = calls, .unplaced_prefix = unplaced_prefix};
    ftk_status rc;

    FTK_TRY(coll_each(txn, candidates_add, &mend));
    if (mend.candidates.size > 0)
        qsort(mend.candidates.bytes, candidates_count(&mend), sizeof(struct candidate),
              newest_first);
    if (mend.candidates.size > 0 || atomic_load(&txn->db->compression.used))
        FTK_TRY(coll_each(txn, coll_mend, &mend));
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        FTK_TRY(store_mend(txn, store));
out:
    ftk_buffer_release(&mend.candidates);
    return rc;
}
