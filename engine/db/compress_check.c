/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_check.c -- compressed collections in kiln_check and in kiln_rescue. */
#include <stdio.h>
#include <string.h>

#include "engine/db/compress_internal.h"

enum { FINDINGS_MAX = 16 }; /* about the values of one collection */

/* The cursor's value unpacks.  errors: FTK_CORRUPT, and those of a read. */
static ftk_status
value_verify(kiln_cursor *cursor, kiln_slice *key_out)
{
    struct compressed *open;
    struct stored stored;
    ftk_status rc;

    FTK_TRY(compressed_open(cursor->txn, cursor->tree, &open));
    FTK_TRY(stored_at(cursor, open, key_out, &stored));
    for (uint64_t i = 0; stored.method != METHOD_PLAIN && i < pieces_of(stored.size); i++) {
        struct ftk_buffer *piece = &cursor->txn->compress->value;

        FTK_TRY(scratch_reserve(piece, piece_size(stored.size, i)));
        FTK_TRY(stored_read(&stored, i * PIECE_BYTES, piece->bytes, piece_size(stored.size, i)));
    }
out:
    return rc;
}

/* ---- check ----------------------------------------------------------------------------------- */

struct check {
    kiln_txn *txn;
    const struct extension_check_calls *calls;
    struct ftk_buffer rows[COMPRESS_STORES];
};

static ftk_status
finding(const struct check *check, ftk_status rc)
{
    if (rc != FTK_CORRUPT)
        return rc;
    check->calls->finding(check->calls->context, ftk_error_last()->text);
    return FTK_OK;
}

/* Both stores have the same bytes for the row, or neither has it. */
static ftk_status
row_check(struct check *check, kiln_coll coll, uint8_t row, bool expected)
{
    const struct ftk_buffer *rows = check->rows;
    ftk_status rc = FTK_OK;

    for (uint32_t store = 0; store < COMPRESS_STORES; store++) {
        rc = store_row_read(check->txn, store, coll, row, &check->rows[store]);
        if (rc == (expected ? FTK_NOTFOUND : FTK_OK))
            rc = FTK_FAIL(FTK_CORRUPT, "collection %u: copy %u of compression row %u is %s", coll,
                          store, row, expected ? "missing" : "not in use");
        FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    }
    if (expected && (rows[0].size != rows[1].size ||
                     memcmp(rows[0].bytes, rows[1].bytes, rows[0].size) != 0))
        rc = FTK_FAIL(FTK_CORRUPT, "collection %u: the copies of compression row %u differ", coll,
                      row);
out:
    return rc;
}

static ftk_status
values_check(const struct check *check, struct tree *tree)
{
    kiln_cursor *cursor = NULL;
    uint32_t findings = 0;
    uint64_t count = 0;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(check->txn, tree, KILN_CURSOR_SCAN, &cursor));
    while (findings < FINDINGS_MAX && (rc = cursor_next(cursor)) == FTK_OK) {
        rc = value_verify(cursor, &key);
        findings += rc == FTK_CORRUPT;
        FTK_TRY(finding(check, rc));
        if (++count % 4096 == 0) /* so that the program can cancel */
            FTK_TRY(check->calls->step(check->calls->context, 0));
    }
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
coll_check(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
           size_t name_size)
{
    struct check *check = context;
    struct compressed *open;
    struct tree *tree;
    ftk_status rc;

    (void)name, (void)name_size;
    if (!tree_is_compressed(listed))
        return FTK_OK;
    FTK_TRY(txn_tree(check->txn, coll, &tree));
    FTK_TRY(compressed_open(check->txn, tree, &open));
    for (unsigned row = 0; row < METHODS; row++)
        FTK_TRY(finding(check, row_check(check, coll, (uint8_t)row,
                                         row == ROW_STATE || open->dictionaries[row] != NULL)));
    rc = values_check(check, tree);
out:
    return finding(check, rc);
}

/* Each collection with a row is compressed. */
static ftk_status
store_check(const struct check *check, uint32_t store)
{
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    while ((rc = store_coll_next(check->txn, store, &coll)) == FTK_OK) {
        rc = txn_tree(check->txn, coll, &tree);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && !tree_is_compressed(tree)))
            rc = FTK_FAIL(FTK_CORRUPT, "collection %u is not compressed, but has such rows", coll);
        FTK_TRY(finding(check, rc));
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : finding(check, rc);
}

static ftk_status
flag_note(void *context, kiln_coll coll, const struct tree *tree, const uint8_t *name,
          size_t name_size)
{
    (void)coll;
    *(bool *)context |= tree_is_compressed(tree) || extension_name_is_engines(name, name_size);
    return FTK_OK;
}

ftk_status
compress_check(kiln_txn *txn, const struct extension_check_calls *calls)
{
    struct check check = {.txn = txn, .calls = calls};
    bool used = false;
    ftk_status rc;

    FTK_TRY(coll_each(txn, flag_note, &used));
    if (used)
        FTK_TRY(coll_each(txn, coll_check, &check));
    for (uint32_t store = 0; used && store < COMPRESS_STORES; store++)
        FTK_TRY(store_check(&check, store));
out:
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        ftk_buffer_release(&check.rows[store]);
    return finding(&check, rc);
}

/* ---- rescue ---------------------------------------------------------------------------------- */

struct mend {
    kiln_txn *txn;
    const struct extension_mend_calls *calls;
    struct tree *tree;
    char name[KILN_COLLECTION_NAME_MAX + 1];
};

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
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(mend->txn, mend->tree, KILN_CURSOR_SCAN, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        rc = value_verify(cursor, &key);
        if (rc == FTK_CORRUPT) {
            FTK_TRY(cursor_item(cursor, &key, NULL));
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

/* Without the state, no value can be told from a bare one. */
static ftk_status
coll_abandon(const struct mend *mend)
{
    uint64_t keys;
    ftk_status rc;

    FTK_TRY(tree_keys(mend->txn, mend->tree, &keys));
    FTK_TRY(logged_clear(mend->txn, mend->tree));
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
compress_mend(kiln_txn *txn, const struct extension_mend_calls *calls)
{
    struct mend mend = {.txn = txn, .calls = calls};
    bool used = false;
    ftk_status rc;

    FTK_TRY(coll_each(txn, flag_note, &used));
    if (used)
        FTK_TRY(coll_each(txn, coll_mend, &mend));
    for (uint32_t store = 0; used && store < COMPRESS_STORES; store++)
        FTK_TRY(store_mend(txn, store));
out:
    return rc;
}
