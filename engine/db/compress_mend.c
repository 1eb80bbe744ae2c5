/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/compress_mend.c -- compressed collections after a rescue has copied their stored bytes.
 *
 * A lost row is restored from the other store.  If the catalog was damaged, values and the stores'
 * rows may lie in *unplaced* collections, whose names are lost.  A collection without a state then
 * *adopts* the first state that is found anywhere, and with which all its values can be unpacked.
 */
#include <stdio.h>
#include <string.h>

#include "engine/db/compress_internal.h"

/* A state row, in a store or in an unplaced collection. */
struct candidate {
    kiln_coll source, coll;
    uint32_t logged; /* 1: the source has the log's writes, which are newer than any page */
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

/* Write the state and each dictionary that one store has intact to both.  Forget the others. */
static ftk_status
rows_mend(kiln_txn *txn, struct compress_state *state)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc = FTK_OK;

    for (unsigned i = METHOD_DICTIONARY; i < METHODS; i++) {
        const uint8_t method = (uint8_t)i;

        rc = state->dictionaries[method].size > 0 ? dictionary_read(txn, state, method, &bytes)
                                                  : FTK_CORRUPT;
        if (rc == FTK_CORRUPT && method == state->method) {
            state->method = METHOD_ZSTD;
            state->train_keys = 0;
        }
        if (rc == FTK_CORRUPT)
            rc = dictionary_delete(txn, state, method);
        else if (rc == FTK_OK)
            rc = dictionary_write(txn, state, method, ftk_buffer_span(&bytes));
        FTK_TRY(rc);
    }
    rc = state_write(txn, state);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status
candidates_add(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
               size_t name_size)
{
    struct mend *mend = context;
    const size_t prefix = strlen(mend->unplaced_prefix);
    const bool logged = name_size > prefix + 4 && memcmp(name + prefix, "log.", 4) == 0;
    struct tree tree = *listed;
    kiln_cursor *cursor = NULL;
    struct node_entry entry;
    kiln_slice key;
    ftk_status rc;

    if (!extension_name_is_engines(name, name_size) && !is_unplaced(mend, name, name_size))
        return FTK_OK;
    FTK_TRY(cursor_open_tree(mend->txn, &tree, 0, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(cursor_item(cursor, &key, NULL));
        cursor_entry(cursor, &entry);
        if (key.size != ROW_KEY_BYTES || ((const uint8_t *)key.data)[4] >= METHODS)
            break;
        if (((const uint8_t *)key.data)[4] == ROW_STATE &&
            (entry.large || entry.value_size > STATE_BOUNDS))
            ftk_buffer_add(&mend->candidates,
                           &(struct candidate){coll, ftk_get_be32(key.data), logged},
                           sizeof(struct candidate));
    }
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND || rc == FTK_OK ? ftk_buffer_status(&mend->candidates) : rc;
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
rows_copy(const struct mend *mend, struct candidate from)
{
    struct ftk_buffer bytes = {0};
    struct tree *source;
    ftk_status rc;

    FTK_TRY(txn_tree(mend->txn, from.source, &source));
    for (unsigned row = 0; row < METHODS; row++) {
        rc = row_read(mend->txn, source, from.coll, (uint8_t)row, &bytes);
        if (rc == FTK_OK)
            rc = row_write(mend->txn, mend->tree->id, (uint8_t)row, ftk_buffer_span(&bytes));
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
out:
    ftk_buffer_release(&bytes);
    return rc;
}

/* FTK_CORRUPT: the candidate does not fit.  Its dictionaries may lie in other sources. */
static ftk_status
candidate_try(kiln_txn *txn, void *context)
{
    struct mend *mend = context;
    bool fits = mend->tried.coll == mend->tree->id && tree_is_compressed(mend->tree), compressed;
    kiln_cursor *cursor = NULL;
    struct compressed *open;
    ftk_status rc;

    for (size_t i = 0; i < candidates_count(mend); i++)
        if (candidate_at(mend, i).coll == mend->tried.coll)
            FTK_TRY(rows_copy(mend, candidate_at(mend, i)));
    FTK_TRY(rows_copy(mend, mend->tried));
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

/* A collection with a name tries only its own states.  Its flag may be from an older catalog, so
 * it tries them without the flag too.  FTK_CORRUPT: none fits. */
static ftk_status
state_adopt(struct mend *mend)
{
    const bool unplaced = is_unplaced(mend, mend->name, strlen(mend->name));
    const size_t count = candidates_count(mend);
    ftk_status rc = FTK_CORRUPT;

    for (size_t i = 0; i < 2 * count && rc == FTK_CORRUPT; i++) {
        mend->tried = candidate_at(mend, i % count);
        if (mend->tried.logged == (i < count) && mend->tried.source != mend->tree->id &&
            (unplaced || mend->tried.coll == mend->tree->id))
            rc = txn_statement(mend->txn, candidate_try, mend);
    }
    return rc;
}

/* Without the state, no value can be told from a bare one.  Unplaced ones keep their stored bytes. */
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

static ftk_status
coll_mend(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
          size_t name_size)
{
    struct mend *mend = context;
    struct compress_state state;
    ftk_status rc;

    if ((listed->flags & CATALOG_KEYS_ONLY) || extension_name_is_engines(name, name_size))
        return FTK_OK;
    (void)snprintf(mend->name, sizeof(mend->name), "%.*s", (int)name_size, (const char *)name);
    FTK_TRY(txn_tree(mend->txn, coll, &mend->tree));
    rc = state_read(mend->txn, coll, &state);
    if (rc == FTK_CORRUPT && (rc = state_adopt(mend)) == FTK_OK)
        rc = state_read(mend->txn, coll, &state);
    if (rc == FTK_CORRUPT) {
        rc = tree_is_compressed(mend->tree) ? coll_abandon(mend) : FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    /* A collection that was made again from the log lacks the flag. */
    FTK_TRY(coll_compressed_set(mend->txn, mend->tree, true));
    FTK_TRY(rows_mend(mend->txn, &state));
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
    if (mend.candidates.size > 0 || atomic_load(&txn->db->compression.used))
        FTK_TRY(coll_each(txn, coll_mend, &mend));
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        FTK_TRY(store_mend(txn, store));
out:
    ftk_buffer_release(&mend.candidates);
    return rc;
}
