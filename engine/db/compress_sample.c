/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_sample.c -- values from all over a collection, to train or to measure. */
#include "engine/db/compress_internal.h"
#include "ftk/mem.h"

struct sampling {
    kiln_cursor *cursor;
    struct compressed *open;
    sample_visitor *each;
    void *context;
    bool all;
    size_t offsets[2 * SAMPLE_PLACES - 1];
    uint8_t keys[(SAMPLE_PLACES - 1) * KILN_KEY_MAX];
};

static ftk_status
range_visit(struct sampling *sampling, kiln_slice low, kiln_slice high, uint32_t place)
{
    struct stored stored;
    bool full = false;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_bounds(sampling->cursor, low, high));
    while ((rc = cursor_next(sampling->cursor)) == FTK_OK && !full) {
        FTK_TRY(stored_at(sampling->cursor, sampling->open, &key, &stored));
        FTK_TRY(sampling->each(sampling->context, &stored, place, &full));
    }
    sampling->all &= rc == FTK_NOTFOUND;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
sample_each(kiln_txn *txn, struct tree *tree, sample_visitor *each, void *context, bool *all_out)
{
    const kiln_slice open_end = {NULL, 0};
    kiln_entries points = KILN_ENTRIES_INIT;
    struct sampling *sampling = NULL;
    kiln_slice low = open_end;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&sampling));
    sampling->each = each;
    sampling->context = context;
    sampling->all = true;
    points.bytes = sampling->keys;
    points.bytes_capacity = sizeof(sampling->keys);
    points.offsets = sampling->offsets;
    points.capacity = SAMPLE_PLACES - 1;
    if (tree_is_compressed(tree))
        FTK_TRY(compressed_open(txn, tree, &sampling->open));
    FTK_TRY(extension_keys_sample(txn, tree->id, &points));
    FTK_TRY(cursor_open_tree(txn, tree, 0, &sampling->cursor));
    for (size_t i = 0; i <= points.count; i++) {
        const size_t *at = points.offsets + 2 * i;
        const kiln_slice high =
            i < points.count ? (kiln_slice){sampling->keys + at[0], at[1] - at[0]} : open_end;

        FTK_TRY(range_visit(sampling, low, high,
                            (uint32_t)((i + 1) * SAMPLE_PLACES / (points.count + 1) - 1)));
        low = high;
    }
    *all_out = sampling->all;
out:
    if (sampling != NULL)
        cursor_close(sampling->cursor);
    ftk_free(sampling);
    return rc;
}
