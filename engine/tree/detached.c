/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/detached.c -- the rows of detached trees: detached.h.  Bytes: page_format.h. */
#include "engine/tree/detached.h"

#include "engine/tree/cursor.h"

enum { TREE_FLAGS = CATALOG_KEYS_ONLY | CATALOG_U64_KEYS | CATALOG_ALL_SMALL };

static void
row_key(uint64_t number, uint8_t key[DETACHED_KEY_BYTES])
{
    key[0] = DETACHED_KEY;
    ftk_put_be64(key + 1, number);
}

void
detached_scope_begin(kiln_txn *txn, struct detached_scope *scope_out)
{
    scope_out->catalog = txn->catalog;
    txn_scope_begin(txn, &scope_out->pages);
}

void
detached_scope_end(kiln_txn *txn, const struct detached_scope *scope, ftk_status status)
{
    if (status == FTK_OK) {
        txn_scope_keep(txn, &scope->pages);
    } else {
        txn_scope_take_back(txn, &scope->pages);
        tree_restore(&txn->catalog, &scope->catalog);
    }
}

ftk_status
detached_store(kiln_txn *txn, const struct detached *row)
{
    uint8_t key[DETACHED_KEY_BYTES], bytes[DETACHED_ROW_BYTES] = {0};
    const struct node_value value = {.data = bytes, .size = sizeof(bytes)};
    const bool removes = txn->writer.removes;
    ftk_status rc;

    FTK_ASSERT(txn->window == NULL && row->birth <= txn->writer.birth);
    row_key(row->number, key);
    if (row->tree.height == 0)
        return tree_delete(txn, &txn->catalog, key, sizeof(key));
    page_ref_put(bytes + CATALOG_ROOT, row->tree.root);
    bytes[CATALOG_HEIGHT] = row->tree.height;
    bytes[CATALOG_FLAGS] = row->tree.flags & TREE_FLAGS;
    ftk_put_le64(bytes + CATALOG_KEYS, row->estimate);
    ftk_put_le64(bytes + DETACHED_BIRTH, row->birth);
    ftk_put_le32(bytes + DETACHED_OWNER, row->owner);
    txn->writer.removes = true; /* so the put may use the reserve */
    rc = tree_put(txn, &txn->catalog, key, sizeof(key), &value, KILN_PUT_REPLACE);
    txn->writer.removes = removes;
    return rc;
}

ftk_status
detached_add(kiln_txn *txn, const struct tree *from, kiln_coll owner, struct page_ref root,
             uint32_t height)
{
    kiln_db *db = txn->db;
    const struct detached row = {
        .number = db_birth_take(db),
        .birth = txn->writer.birth,
        .owner = owner,
        .tree = {.flags = from->flags, .height = (uint8_t)height, .root = root}};

    FTK_ASSERT(height > 0 && height <= from->height && from->id != DETACHED_COLL);
    atomic_store(&db->detached.used, true);
    db->detached.birth = row.birth;
    return detached_store(txn, &row);
}

static bool
row_decode(const kiln_txn *txn, kiln_slice value, struct detached *row)
{
    const uint64_t birth_max = txn->write ? txn->writer.birth : txn->snapshot.id;
    const uint8_t *bytes = value.data;
    struct tree *tree = &row->tree;

    if (value.size != DETACHED_ROW_BYTES)
        return false;
    row->birth = ftk_get_le64(bytes + DETACHED_BIRTH);
    row->owner = ftk_get_le32(bytes + DETACHED_OWNER);
    row->estimate = ftk_get_le64(bytes + CATALOG_KEYS);
    if (row->owner == 0 && row->estimate != 0)
        return false;
    *tree = (struct tree){.id = DETACHED_COLL,
                          .flags = bytes[CATALOG_FLAGS] | CATALOG_UNCOUNTED,
                          .reserved = true,
                          .height = bytes[CATALOG_HEIGHT],
                          .root = page_ref_get(bytes + CATALOG_ROOT),
                          .keys = 1};
    if ((bytes[CATALOG_FLAGS] & ~TREE_FLAGS) != 0 || row->birth > birth_max)
        return false;
    if (tree->height == 0 || tree->height > TREE_HEIGHT_MAX)
        return false;
    return !page_ref_is_none(tree->root) && page_ref_id(tree->root) < txn->fast->pages_max;
}

ftk_status
detached_next(kiln_txn *txn, uint64_t after, struct detached *row_out)
{
    uint8_t from[DETACHED_KEY_BYTES + 1] = {0}; /* the next key after that row's */
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    *row_out = (struct detached){0};
    row_key(after, from);
    FTK_TRY(cursor_open_tree(txn, &txn->catalog, 0, &cursor));
    FTK_TRY(cursor_seek(cursor, from, sizeof(from)));
    FTK_TRY(cursor_item(cursor, &key, &value));
    if (key.size == 0 || *(const uint8_t *)key.data != DETACHED_KEY)
        FTK_TRY(FTK_ANSWER(FTK_NOTFOUND, "no further tree is detached"));
    if (key.size != DETACHED_KEY_BYTES || ftk_get_be64((const uint8_t *)key.data + 1) <= after)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the catalog has a stray key among its detached trees"));
    row_out->number = ftk_get_be64((const uint8_t *)key.data + 1);
    if (!row_decode(txn, value, row_out))
        rc = FTK_FAIL(FTK_CORRUPT, "the catalog entry of detached tree %llu is malformed",
                      (unsigned long long)row_out->number);
out:
    cursor_close(cursor);
    return rc;
}

ftk_status
detached_next_of(kiln_txn *txn, kiln_coll owner, uint64_t after, struct detached *row_out)
{
    ftk_status rc;

    while ((rc = detached_next(txn, after, row_out)) == FTK_OK && row_out->owner != owner)
        after = row_out->number;
    return rc;
}

static ftk_status
rows_disown(kiln_txn *txn, struct detached *row)
{
    const kiln_coll owner = row->owner;
    ftk_status rc;

    do {
        row->owner = 0;
        row->estimate = 0;
        FTK_TRY(detached_store(txn, row));
    } while ((rc = detached_next_of(txn, owner, row->number, row)) == FTK_OK);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
detached_disown(kiln_txn *txn, kiln_coll owner)
{
    struct detached_scope scope;
    struct detached row;
    ftk_status rc;

    if (!atomic_load(&txn->db->detached.used))
        return FTK_OK;
    FTK_TRY(detached_next_of(txn, owner, 0, &row));
    detached_scope_begin(txn, &scope);
    rc = rows_disown(txn, &row);
    detached_scope_end(txn, &scope, rc);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

void
detached_commit(kiln_txn *txn)
{
    kiln_db *db = txn->db;
    const bool detaches = db->detached.birth >= txn->writer.birth_first;

    if (detaches) {
        atomic_store(&db->detached.newest, txn->snapshot.id);
        db->merger.wake(db);
    }
    if (db->upkeep || !detached_is_due(db))
        return;
    if (detaches || db->manual) {
        atomic_store(&db->detached.owed, true);
        atomic_store(&db->detached.refused, space_room(db->space) != UINT64_MAX);
        db->merger.indebted = true;
    }
}
