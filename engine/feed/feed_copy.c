/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_copy.c -- copies a feed into another database, for the split of a partition. */
#include "engine/feed/feed_internal.h"

/* Empty the copy, and give it the floor that `rows` is at. */
static ftk_status
copy_restart(kiln_txn *to, const struct feed_rows *rows, kiln_coll *coll_out)
{
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(coll_open_internal(to, FEED_COLLECTION, sizeof(FEED_COLLECTION) - 1,
                               KILN_COLL_CREATE | COLL_U64_KEYS, coll_out));
    FTK_TRY(txn_tree(to, *coll_out, &tree));
    FTK_TRY(logged_clear(to, tree));
    rc = feed_floor_put(to, *coll_out, &rows->row);
out:
    return rc;
}

kiln_status
feed_copy(kiln_txn *from, kiln_txn *to, size_t bytes_max, bool *done_out)
{
    struct feed_rows rows = {0};
    struct feed_row last = {0};
    kiln_coll original, coll;
    ftk_status rc;

    *done_out = false;
    FTK_TRY(txn_check_write(to));
    FTK_TRY(feed_locate(from, &original, NULL));
    FTK_TRY(feed_locate(to, &coll, NULL));
    *done_out = original == 0;
    if (original == 0)
        goto out;
    FTK_ASSERT(!to->writer.feed.now.open);
    if (coll != 0)
        FTK_TRY(feed_tail_read(to, coll, &last));
    FTK_TRY(feed_rows_open(from, original, &rows));
    rc = feed_rows_seek(&rows, last.end);
    if (rc == FTK_NOTFOUND ||
        (rc == FTK_OK && (rows.row.end != last.end || rows.row.nonce != last.nonce))) {
        FTK_TRY(feed_rows_seek(&rows, 0));
        rc = copy_restart(to, &rows, &coll);
    }
    for (size_t bytes = 0; rc == FTK_OK && bytes <= bytes_max; bytes += rows.size) {
        rc = feed_rows_next(&rows);
        *done_out = rc == FTK_NOTFOUND;
        if (rc == FTK_OK)
            rc = feed_row_put(to, coll, rows.row.end,
                              (kiln_slice){rows.left.bytes - FEED_ROW_HEADER_BYTES, rows.size},
                              false);
    }
out:
    feed_rows_close(&rows);
    return txn_answer(to, *done_out ? FTK_OK : rc);
}

/* The collection of a container has its number in its name. */
static ftk_status
source_adopt(void *context, kiln_coll original, const struct tree *listed, const uint8_t *name,
             size_t name_size)
{
    kiln_txn *to = context;
    struct tree *tree;
    kiln_coll coll;
    ftk_status rc = FTK_OK;

    (void)original;
    if (!tree_is_source(listed))
        return rc;
    FTK_TRY(
        coll_open_internal(to, name, name_size, listed->reserved ? 0 : KILN_COLL_CREATE, &coll));
    FTK_TRY(txn_tree(to, coll, &tree));
    rc = coll_feed_set(to, tree, listed->flags & (CATALOG_FEED | CATALOG_FEED_OLD));
out:
    return rc;
}

kiln_status
feed_adopt(kiln_txn *from, kiln_txn *to)
{
    struct feed_settings settings;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(feed_locate(from, &coll, &settings));
    if (coll == 0)
        goto out;
    FTK_TRY(feed_locate(to, &coll, NULL));
    FTK_ASSERT(coll != 0);
    FTK_TRY(feed_settings_write(to, coll, &settings));
    FTK_TRY(coll_each(from, source_adopt, to));
    rc = extension_tasks_wake(to);
out:
    return txn_answer(to, rc);
}
