/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/concurrent/concurrent_check.c -- compares the read set in two snapshots.
 *
 * The check goes through the read set in key order.  It skips each stretch of keys whose pages both
 * snapshots share (engine/tree/tree_shared.h).  For the other keys it compares the contents, as a
 * program would see them.  So a merge, a compaction or a change of a neighbour is no conflict, and
 * the two snapshots may belong to different views of a guest.
 */
#include "engine/concurrent/concurrent_internal.h"
#include "engine/db/compress_hooks.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/tree_shared.h"
#include "ftk/mem.h"

enum { SHORT_VALUE_BYTES = 4096 }; /* compared in one piece, on the stack */

struct check {
    kiln_txn *older, *newer;
    kiln_coll coll;              /* of the stretch; 0: there is none yet */
    struct tree_stretch stretch; /* it begins at or before the key that is checked */
};

static ftk_status
conflict(kiln_coll coll)
{
    if (coll == CATALOG_READS)
        return FTK_ANSWER(FTK_CONFLICT, "another transaction has created, renamed or dropped a "
                                        "collection that this one has looked up: run it again");
    return FTK_FAIL(FTK_CONFLICT,
                    "another transaction has changed what this one has read in collection %u: "
                    "run it again",
                    coll);
}

/* Two lookups must both succeed, or both find nothing.  The latter returns FTK_OK too. */
static ftk_status
presence_compare(kiln_coll coll, ftk_status older, ftk_status newer)
{
    if (newer != FTK_OK && newer != FTK_NOTFOUND)
        return newer;
    if (older != FTK_OK && older != FTK_NOTFOUND)
        return FTK_FAIL(older, "cannot check the reads of collection %u: %s", coll,
                        ftk_status_text(older));
    return older == newer ? FTK_OK : conflict(coll);
}

static bool
slices_equal(kiln_slice a, kiln_slice b)
{
    return ftk_bytes_compare(a.data, a.size, b.data, b.size) == 0;
}

/* Page ids mean the same in both snapshots.  A guest's deferred writer has no trees to ask. */
static bool
shares_pages(const struct check *check)
{
    return check->older->db == check->newer->db && !txn_is_early(check->newer);
}

/* ---- the catalog ----------------------------------------------------------------------------- */

static ftk_status
name_check(const struct check *check, kiln_slice name)
{
    kiln_coll older, newer;
    ftk_status rc;

    FTK_TRY(coll_find(check->older, name.data, name.size, &older));
    FTK_TRY(coll_find(check->newer, name.data, name.size, &newer));
    if (older != newer)
        rc = conflict(CATALOG_READS);
out:
    return rc;
}

static ftk_status
list_check(const struct check *check)
{
    char old_name[KILN_COLLECTION_NAME_MAX + 1], new_name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll older = 0, newer = 0;

    for (;;) {
        const ftk_status old_status =
            coll_name_next(check->older, older, 0, old_name, sizeof(old_name), &older);
        const ftk_status new_status =
            coll_name_next(check->newer, newer, 0, new_name, sizeof(new_name), &newer);
        const ftk_status rc = presence_compare(CATALOG_READS, old_status, new_status);

        if (rc != FTK_OK || old_status == FTK_NOTFOUND)
            return rc;
        if (older != newer || strcmp(old_name, new_name) != 0)
            return conflict(CATALOG_READS);
    }
}

static ftk_status
collection_check(const struct check *check, kiln_coll coll)
{
    struct tree *tree;
    const ftk_status older = txn_tree(check->older, coll, &tree);

    return presence_compare(coll, older, txn_tree(check->newer, coll, &tree));
}

/* ---- one key --------------------------------------------------------------------------------- */

/* Do both snapshots have the same large value in the same place?  An error counts as no. */
static bool
shares_large_value(const struct check *check, struct position position)
{
    kiln_txn *const txns[2] = {check->older, check->newer};
    struct tree_look looks[2] = {{0}, {0}};
    struct tree *tree;

    if (!shares_pages(check))
        return false;
    for (int i = 0; i < 2; i++) {
        if (txn_tree(txns[i], position.coll, &tree) != FTK_OK)
            return false;
        if (tree_look(txns[i], tree, position.key, &looks[i]) != FTK_OK || !looks[i].large)
            return false;
    }
    return memcmp(looks[0].ref, looks[1].ref, LARGE_REF_BYTES) == 0;
}

/* The older snapshot has the key. */
static ftk_status
long_value_check(const struct check *check, struct position position)
{
    const kiln_coll coll = position.coll;
    const kiln_slice key = position.key;
    uint64_t old_size, new_size;
    uint8_t *pieces = NULL;
    size_t size;
    ftk_status rc;

    if (shares_large_value(check, position))
        return FTK_OK;
    FTK_TRY(kiln_value_size(check->older, coll, key.data, key.size, &old_size));
    rc = kiln_value_size(check->newer, coll, key.data, key.size, &new_size);
    FTK_TRY(presence_compare(coll, FTK_OK, rc));
    if (old_size != new_size)
        FTK_TRY(conflict(coll));
    FTK_TRY(ftk_alloc((size_t)2 * PIECE_BYTES, (void **)&pieces));
    for (uint64_t at = 0; at < old_size; at += PIECE_BYTES) {
        FTK_TRY(kiln_value_read(check->older, coll, key.data, key.size, at, pieces, PIECE_BYTES,
                                &size));
        FTK_TRY(kiln_value_read(check->newer, coll, key.data, key.size, at, pieces + PIECE_BYTES,
                                PIECE_BYTES, &size));
        if (memcmp(pieces, pieces + PIECE_BYTES, size) != 0)
            FTK_TRY(conflict(coll));
    }
out:
    ftk_free(pieces);
    return rc;
}

/* A short value is read with kiln_get, which a guest's deferred writer does without catching up. */
static ftk_status
key_compare(const struct check *check, struct position position, enum read_mark mark)
{
    const kiln_coll coll = position.coll;
    const kiln_slice key = position.key;
    uint8_t bytes[SHORT_VALUE_BYTES];
    kiln_slice old_value = {bytes, 0}, new_value;
    const ftk_status older = kiln_value_read(check->older, coll, key.data, key.size, 0, bytes,
                                             sizeof(bytes), &old_value.size);
    uint64_t size;

    if (older != FTK_OK && older != FTK_NOTFOUND)
        return older;
    if (old_value.size == sizeof(bytes) && mark == READ_VALUE)
        return long_value_check(check, position);
    if (old_value.size == sizeof(bytes))
        return presence_compare(coll, older,
                                kiln_value_size(check->newer, coll, key.data, key.size, &size));
    const ftk_status newer = kiln_get(check->newer, coll, key.data, key.size, &new_value);
    const ftk_status rc = presence_compare(coll, older, newer == FTK_TOOBIG ? FTK_OK : newer);

    if (rc != FTK_OK || mark == READ_PRESENCE)
        return rc;
    return newer != FTK_TOOBIG && slices_equal(old_value, new_value) ? FTK_OK : conflict(coll);
}

/* ---- a range --------------------------------------------------------------------------------- */

static bool
item_is_large(const kiln_cursor *handle)
{
    struct node_entry entry;

    cursor_entry(cursor_resolve(handle), &entry);
    return entry.large;
}

static ftk_status
item_values_compare(const struct check *check, kiln_cursor *older, kiln_cursor *newer,
                    kiln_slice key)
{
    kiln_slice old_value, new_value;
    ftk_status rc;

    if (item_is_large(older) || item_is_large(newer))
        return long_value_check(check, (struct position){check->coll, key});
    FTK_TRY(kiln_cursor_item(older, NULL, &old_value));
    FTK_TRY(kiln_cursor_item(newer, NULL, &new_value));
    if (!slices_equal(old_value, new_value))
        rc = conflict(check->coll);
out:
    return rc;
}

/* Compare the keys in [low, high).  The older snapshot has the collection. */
static ftk_status
range_compare(const struct check *check, kiln_slice low, kiln_slice high, enum read_mark mark)
{
    kiln_cursor *older = NULL, *newer = NULL;
    kiln_slice old_key, new_key;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(check->older, check->coll, 0, &older));
    rc = kiln_cursor_open(check->newer, check->coll, 0, &newer);
    FTK_TRY(presence_compare(check->coll, FTK_OK, rc));
    FTK_TRY(kiln_cursor_bounds(older, low, high));
    FTK_TRY(kiln_cursor_bounds(newer, low, high));
    for (;;) {
        const ftk_status old_status = kiln_cursor_next(older);

        FTK_TRY(presence_compare(check->coll, old_status, kiln_cursor_next(newer)));
        if (old_status == FTK_NOTFOUND)
            break;
        FTK_TRY(kiln_cursor_item(older, &old_key, NULL));
        FTK_TRY(kiln_cursor_item(newer, &new_key, NULL));
        if (!slices_equal(old_key, new_key))
            FTK_TRY(conflict(check->coll));
        if (mark == READ_VALUE)
            FTK_TRY(item_values_compare(check, older, newer, old_key));
    }
out:
    kiln_cursor_close(older);
    kiln_cursor_close(newer);
    return rc;
}

/* ---- the read set ---------------------------------------------------------------------------- */

static struct position
stretch_end(const struct check *check)
{
    const struct tree_stretch *stretch = &check->stretch;

    return position_of_end(
        check->coll, (kiln_slice){stretch->end_size > 0 ? stretch->end : NULL, stretch->end_size});
}

/* Make the stretch the one that has this position.  Positions come in ascending order. */
static ftk_status
stretch_advance(struct check *check, struct position position)
{
    struct tree *older, *newer;
    ftk_status rc;

    if (position.coll == check->coll && position_compare(position, stretch_end(check)) < 0)
        return FTK_OK;
    check->coll = position.coll;
    check->stretch.is_shared = false;
    check->stretch.end_size = 0;
    if (!shares_pages(check))
        return FTK_OK;
    FTK_TRY(txn_tree(check->older, position.coll, &older));
    rc = txn_tree(check->newer, position.coll, &newer);
    FTK_TRY(presence_compare(position.coll, FTK_OK, rc));
    rc = tree_stretch_find((struct tree_version){check->older, older},
                           (struct tree_version){check->newer, newer}, position.key,
                           &check->stretch);
out:
    return rc;
}

static ftk_status
key_check(struct check *check, struct position position, enum read_mark mark)
{
    if (position.coll == CATALOG_READS)
        return position.key.size > 0 ? name_check(check, position.key) : list_check(check);
    if (position.key.size == 0)
        return collection_check(check, position.coll);
    const ftk_status rc = stretch_advance(check, position);

    return rc != FTK_OK || check->stretch.is_shared ? rc : key_compare(check, position, mark);
}

/* The node's own key is included, because its mark is at least that of the gap. */
static ftk_status
gap_check(struct check *check, const struct key_node *node)
{
    uint8_t low_bytes[NODE_KEY_MAX];
    struct position low = node->position;
    ftk_status rc;

    for (;;) {
        FTK_TRY(stretch_advance(check, low));
        const struct position end = stretch_end(check);
        const bool is_last = position_compare(node->next[0]->position, end) <= 0;

        if (!check->stretch.is_shared)
            FTK_TRY(range_compare(check, low.key, is_last ? key_node_gap_end(node) : end.key,
                                  node->marks.gap));
        if (is_last)
            break;
        low.key = (kiln_slice){memcpy(low_bytes, end.key.data, end.key.size), end.key.size};
    }
out:
    return rc;
}

ftk_status
reads_check(struct concurrent *self, kiln_txn *later)
{
    struct check check;
    ftk_status rc = FTK_OK;

    check.older = self->reader;
    check.newer = later;
    check.coll = 0;
    check.stretch.end_size = 0;
    for (const struct key_node *node = self->reads.first[0]; node != NULL; node = node->next[0]) {
        FTK_ASSERT(node->marks.at >= node->marks.gap);
        if (node->marks.at > node->marks.gap)
            FTK_TRY(key_check(&check, node->position, node->marks.at));
        if (node->marks.gap != UNREAD)
            FTK_TRY(gap_check(&check, node));
    }
out:
    return rc;
}
