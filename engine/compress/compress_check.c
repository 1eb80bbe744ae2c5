/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_check.c -- compressed collections in kiln_check. */
#include <string.h>

#include "engine/compress/compress_internal.h"

enum { FINDINGS_MAX = 16 }; /* about the values of one collection */

ftk_status
value_verify(kiln_cursor *cursor, bool *compressed_out)
{
    struct compressed *open;
    struct stored stored;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(compressed_open(cursor->txn, cursor->tree, &open));
    FTK_TRY(stored_at(cursor, open, &key, &stored));
    *compressed_out = stored.method != METHOD_PLAIN;
    for (uint64_t i = 0; stored.method != METHOD_PLAIN && i < pieces_of(stored.size); i++) {
        struct ftk_buffer *piece = &cursor->txn->compress->value;

        FTK_TRY(scratch_reserve(piece, piece_size(stored.size, i)));
        FTK_TRY(stored_read(&stored, i * PIECE_BYTES, piece->bytes, piece_size(stored.size, i)));
    }
out:
    return rc;
}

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
    if (expected &&
        (rows[0].size != rows[1].size || memcmp(rows[0].bytes, rows[1].bytes, rows[0].size) != 0))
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
    bool compressed;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(check->txn, tree, KILN_CURSOR_SCAN, &cursor));
    while (findings < FINDINGS_MAX && (rc = cursor_next(cursor)) == FTK_OK) {
        rc = value_verify(cursor, &compressed);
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

ftk_status
compress_check(kiln_txn *txn, const struct extension_check_calls *calls)
{
    struct check check = {.txn = txn, .calls = calls};
    ftk_status rc;

    FTK_TRY(coll_each(txn, coll_check, &check));
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        FTK_TRY(store_check(&check, store));
out:
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        ftk_buffer_release(&check.rows[store]);
    return finding(&check, rc);
}
