/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/db/coll.c -- the catalog: collections by number and by name.  Bytes:
 * engine/page/page_format.h.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/db/coll.h"
#include "engine/db/concurrent_hooks.h"
#include "engine/db/early_hooks.h"
#include "engine/db/layer_rows.h"
#include "engine/db/trees.h"
#include "engine/db/txn.h"
#include "engine/page/compress_format.h"
#include "engine/tree/cursor.h"
#include "engine/tree/values/slab.h"
#include "ftk/mem.h"

enum { CATALOG_ENTRY_MAX = CATALOG_NAME + KILN_COLLECTION_NAME_MAX, NAME_KEY_MAX = 256 };

static void
number_key(kiln_coll coll, uint8_t key[5])
{
    key[0] = 'c';
    ftk_put_be32(key + 1, coll);
}

/* Each store of dictionaries has its own side of the file.  Returns a value of tree.side. */
static uint8_t
side_of(const uint8_t *name, size_t name_size)
{
    static_assert((int)COMPRESS_STORES == (int)SPACE_SIDES, "a side for each store");
    if (name_size != sizeof(COMPRESS_STORE_NAME) ||
        memcmp(name, COMPRESS_STORE_NAME, name_size - 1) != 0)
        return 0;
    return name[name_size - 1] == '0' ? 1 : 2;
}

/* The caller releases tree->layers. */
static ftk_status
tree_decode(kiln_txn *txn, kiln_coll coll, const uint8_t *entry, uint32_t size, struct tree *tree)
{
    if (size <= CATALOG_NAME ||
        ((entry[CATALOG_FLAGS] & CATALOG_UNCOUNTED) != 0 && entry[CATALOG_HEIGHT] == 0) ||
        ((entry[CATALOG_FLAGS] & CATALOG_LAYERED) != 0 && entry[CATALOG_HEIGHT] != 0) ||
        entry[CATALOG_HEIGHT] > TREE_HEIGHT_MAX ||
        (entry[CATALOG_HEIGHT] == 0) != page_ref_is_none(page_ref_get(entry + CATALOG_ROOT)) ||
        (entry[CATALOG_HEIGHT] == 0 && ftk_get_le64(entry + CATALOG_KEYS) != 0) ||
        page_ref_id(page_ref_get(entry + CATALOG_ROOT)) >= txn->fast->pages_max)
        return FTK_FAIL(FTK_CORRUPT, "catalog entry of collection %u is malformed", coll);
    *tree = (struct tree){.id = coll,
                          .flags = entry[CATALOG_FLAGS] & (uint8_t)~CATALOG_LAYERED,
                          .reserved = entry[CATALOG_NAME] == COLL_RESERVED_NAME_BYTE,
                          .side = side_of(entry + CATALOG_NAME, size - CATALOG_NAME),
                          .height = entry[CATALOG_HEIGHT],
                          .root = page_ref_get(entry + CATALOG_ROOT),
                          .keys = ftk_get_le64(entry + CATALOG_KEYS)};
    return FTK_UNLIKELY(entry[CATALOG_FLAGS] & CATALOG_LAYERED) ? layer_rows_read(txn, tree)
                                                                : FTK_OK;
}

/* A get in the catalog; the value is copied out. */
static ftk_status
catalog_get(kiln_txn *txn, const void *key, size_t key_size, uint8_t *value, uint32_t *size_out)
{
    struct tree_look look = {.buffer = value, .buffer_size = CATALOG_ENTRY_MAX};
    ftk_status rc;

    FTK_ASSERT(key_size > 1 && key_size <= NAME_KEY_MAX && !txn_is_early(txn));
    rc = tree_look(txn, &txn->catalog, (kiln_slice){key, key_size}, &look);
    if (rc != FTK_OK)
        return rc;
    if (look.large || look.size > CATALOG_ENTRY_MAX)
        return FTK_FAIL(FTK_CORRUPT, "catalog entry has an invalid size of %llu bytes",
                        (unsigned long long)look.size);
    *size_out = (uint32_t)look.size;
    return FTK_OK;
}

static ftk_status
catalog_put(kiln_txn *txn, const void *key, size_t key_size, const void *data, uint32_t size)
{
    struct node_value value = {.data = data, .size = size};

    FTK_ASSERT(txn->write && size > 0 && size <= CATALOG_ENTRY_MAX);
    return tree_put(txn, &txn->catalog, key, key_size, &value, KILN_PUT_REPLACE);
}

/* Read a tree's entry.  FTK_NOTFOUND: there is none. */
static ftk_status
tree_read(kiln_txn *txn, kiln_coll coll, struct tree *tree)
{
    uint8_t key[5], entry[CATALOG_ENTRY_MAX];
    uint32_t size = 0;
    ftk_status rc;

    number_key(coll, key);
    rc = catalog_get(txn, key, sizeof(key), entry, &size);
    if (rc == FTK_OK)
        rc = tree_decode(txn, coll, entry, size, tree);
    if (rc == FTK_OK)
        tree->renewal = txn->reader.renewals;
    return rc;
}

/* The transaction was renewed since the tree was read: it is read again. */
static ftk_status
tree_renew(kiln_txn *txn, struct tree *tree)
{
    FTK_ASSERT(!txn->write && !tree->dirty);
    uint64_t changes = tree->changes + 1;
    struct tree fresh = {.id = tree->id, .dropped = true, .renewal = txn->reader.renewals};
    ftk_status rc = tree_read(txn, tree->id, &fresh);

    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    layers_release(txn, tree->layers);
    *tree = fresh;
    tree->changes = changes;
    return FTK_OK;
}

/* An open tree is about to be used: by this scope, in this snapshot. */
static ftk_status
tree_ready(kiln_txn *txn, struct tree *tree)
{
    ftk_status rc = FTK_OK;

    if (tree->renewal != txn->reader.renewals)
        rc = tree_renew(txn, tree);
    if (rc == FTK_OK && tree->dropped)
        rc = FTK_FAIL(FTK_NOTFOUND, "collection %u was dropped", tree->id);
    return rc == FTK_OK ? trees_use(txn, tree) : rc;
}

ftk_status
txn_tree_slow(kiln_txn *txn, kiln_coll coll, struct tree **tree_out)
{
    struct tree tree, *open;
    /* Before anything else is done, with any tree.  Catching up may open trees. */
    ftk_status rc = txn_is_early(txn) ? txn_catch_up(txn) : tree_gather_apply(txn);

    if (rc != FTK_OK)
        return rc;
    open = trees_find(txn, coll);
    if (open != NULL) {
        rc = tree_ready(txn, open);
    } else if ((rc = trees_reserve(txn)) == FTK_OK && (open = trees_recall(txn, coll)) == NULL) {
        rc = tree_read(txn, coll, &tree);
        if (rc == FTK_OK)
            open = trees_add(txn, &tree, &tree); /* not changed since before this scope */
        else if (rc == FTK_NOTFOUND)
            rc = FTK_FAIL(FTK_NOTFOUND, "there is no collection %u", coll);
    }
    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(open->id == coll && !open->dropped);
    *tree_out = txn->tree_last = open;
    return FTK_OK;
}

ftk_status
coll_cursor_ready(kiln_cursor *cursor)
{
    ftk_status rc = FTK_OK;

    if (cursor->txn == NULL)
        return FTK_ANSWER(FTK_STATE, "the cursor's transaction has ended");
    FTK_ASSERT(cursor->pinned == 0);
    if (cursor->tree->renewal != cursor->txn->reader.renewals)
        rc = tree_renew(cursor->txn, cursor->tree);
    cursor->renewed = rc != FTK_OK;
    return rc;
}

static uint32_t
entry_encode(const struct tree *tree, const void *name, size_t name_size, uint8_t *entry)
{
    FTK_ASSERT(page_ref_is_none(tree->root) == (tree->height == 0));
    FTK_ASSERT(tree->height > 0 || tree->keys == 0);
    FTK_ASSERT(name_size <= KILN_COLLECTION_NAME_MAX && !tree->dropped);
    page_ref_put(entry + CATALOG_ROOT, tree->root);
    entry[CATALOG_HEIGHT] = tree->height;
    entry[CATALOG_FLAGS] = tree->flags | (tree->layers != NULL ? CATALOG_LAYERED : 0);
    ftk_put_le64(entry + CATALOG_KEYS, tree->keys);
    memcpy(entry + CATALOG_NAME, name, name_size);
    return CATALOG_NAME + (uint32_t)name_size;
}

struct creation {
    kiln_coll coll;
    uint8_t flags;
    const void *name;
    size_t name_size;
};

/* Two entries of the catalog, and the tree is open. */
static ftk_status
create(kiln_txn *txn, void *context)
{
    const struct creation *wanted = context;
    uint8_t key[5], entry[CATALOG_ENTRY_MAX], name_key[NAME_KEY_MAX], number[4];
    struct tree tree = {.id = wanted->coll,
                        .flags = wanted->flags | CATALOG_ALL_SMALL,
                        .reserved = *(const uint8_t *)wanted->name == COLL_RESERVED_NAME_BYTE,
                        .side = side_of(wanted->name, wanted->name_size),
                        .renewal = txn->reader.renewals};
    struct tree none = {.id = wanted->coll, .dropped = true, .renewal = txn->reader.renewals};
    size_t entry_size = entry_encode(&tree, wanted->name, wanted->name_size, entry);
    ftk_status rc;

    number_key(wanted->coll, key);
    name_key[0] = 'n';
    memcpy(name_key + 1, wanted->name, wanted->name_size);
    ftk_put_le32(number, wanted->coll);
    txn->writer.grows |= !txn->writer.removes;
    if (tree.side != 0) {
        space_sides_use(txn->db->space);
        txn->writer.prepared = 0; /* the next pages are ensured with room for the sides */
    }
    FTK_TRY(txn_log_reserve(txn, log_op_bytes(OP_COLL_CREATE, wanted->name_size, 0)));
    FTK_TRY(trees_reserve(txn));
    FTK_TRY(catalog_put(txn, key, sizeof(key), entry, (uint32_t)entry_size));
    FTK_TRY(catalog_put(txn, name_key, wanted->name_size + 1, number, sizeof(number)));
    if (wanted->coll >= txn->db->coll_next) /* a replay says the number */
        txn->db->coll_next = wanted->coll + 1;
    txn_log_coll_create(txn, wanted->coll, wanted->flags, wanted->name, wanted->name_size);
    (void)trees_add(txn, &tree, &none);
out:
    return rc;
}

/* Earlier releases must refuse the database before its log has an operation that they do not know.
 * So a database with a log of its own writes the flag into its header at once. */
static ftk_status
header_mark_compressed(kiln_txn *txn)
{
    kiln_db *db = txn->db;
    ftk_status rc = FTK_OK;

    atomic_store(&db->compression.used, true);
    if (db->compression.stored || db->read_only || db->unnamed || txn->writer.reserve)
        return FTK_OK;
    if (db->log != NULL) {
        FTK_TRY(in_place_end(txn));
        FTK_TRY(checkpointer_run(db->checkpointer, true));
    }
    db->compression.stored = true;
out:
    return rc;
}

ftk_status
coll_compressed_set(kiln_txn *txn, struct tree *tree, bool compressed)
{
    const uint8_t flag = compressed ? CATALOG_COMPRESSED : 0;
    ftk_status rc;

    FTK_ASSERT(txn->write && (tree->flags & CATALOG_KEYS_ONLY) == 0);
    FTK_TRY(in_place_end(txn));
    FTK_TRY(header_mark_compressed(txn));
    FTK_TRY(txn_log_reserve(txn, log_op_bytes(OP_COLL_COMPRESS, 0, 0)));
    tree->flags = (tree->flags & (uint8_t)~CATALOG_COMPRESSED) | flag;
    tree->dirty = true;
    txn_log_coll_flags(txn, OP_COLL_COMPRESS, tree->id, flag);
out:
    return rc;
}

/* A release without feeds would write without recording, so a feed raises the data format. */
static ftk_status
header_mark_feed(kiln_txn *txn)
{
    kiln_db *db = txn->db;
    ftk_status rc;

    atomic_store(&db->slabs.used, true);
    if (db->log == NULL || db->read_only || db->unnamed || txn->writer.reserve)
        return FTK_OK;
    rc = in_place_end(txn);
    return rc != FTK_OK ? rc : checkpointer_run(db->checkpointer, true);
}

ftk_status
coll_feed_set(kiln_txn *txn, struct tree *tree, uint8_t flags)
{
    const uint8_t both = CATALOG_FEED | CATALOG_FEED_OLD;
    ftk_status rc;

    if ((flags != 0 && flags != CATALOG_FEED && flags != both) || (tree->flags & CATALOG_KEYS_ONLY))
        return FTK_FAIL(FTK_CORRUPT, "invalid change feed mode %#x for collection %u", flags,
                        tree->id);
    FTK_TRY(in_place_end(txn));
    FTK_TRY(txn_log_reserve(txn, log_op_bytes(OP_COLL_FEED, 0, 0)));
    tree->flags = (tree->flags & (uint8_t)~both) | flags;
    tree->dirty = true;
    txn_log_coll_flags(txn, OP_COLL_FEED, tree->id, flags);
out:
    return rc;
}

ftk_status
coll_name_read(kiln_txn *txn, kiln_coll coll, char name_out[KILN_COLLECTION_NAME_MAX],
               size_t *size_out)
{
    uint8_t key[5], entry[CATALOG_ENTRY_MAX];
    uint32_t size = 0;
    ftk_status rc;

    *size_out = 0;
    number_key(coll, key);
    FTK_TRY(catalog_get(txn, key, sizeof(key), entry, &size));
    if (size <= CATALOG_NAME)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "catalog entry of collection %u has no name", coll));
    *size_out = size - CATALOG_NAME;
    memcpy(name_out, entry + CATALOG_NAME, *size_out);
out:
    return rc;
}

ftk_status
coll_create_numbered(kiln_txn *txn, kiln_coll coll, uint8_t flags, const void *name,
                     size_t name_size)
{
    struct creation wanted = {coll, flags & CATALOG_FLAGS_KNOWN, name, name_size};

    FTK_ASSERT(coll > 0 && name_size > 0 && name_size <= KILN_COLLECTION_NAME_MAX);
    if (flags & CATALOG_COMPRESSED) /* a copy, whose header is written with its contents */
        atomic_store(&txn->db->compression.used, true);
    const ftk_status rc = coll_name_is_feed(name, name_size) ? header_mark_feed(txn) : FTK_OK;

    return rc != FTK_OK ? rc : txn_statement(txn, create, &wanted);
}

ftk_status
coll_find(kiln_txn *txn, const void *name, size_t name_size, kiln_coll *coll_out)
{
    uint8_t name_key[NAME_KEY_MAX], value[CATALOG_ENTRY_MAX];
    uint32_t size = 0;
    ftk_status rc;

    if (txn_is_concurrent(txn))
        return concurrent_hooks.coll_find(txn, (kiln_slice){name, name_size}, coll_out);
    if (txn->early.catalog != NULL)
        txn = txn->early.catalog;
    if (txn_is_early(txn) && early_coll(txn, (kiln_slice){name, name_size}, coll_out))
        return FTK_OK;
    *coll_out = 0;
    rc = txn_catch_up(txn);
    if (rc != FTK_OK)
        return rc;
    name_key[0] = 'n';
    memcpy(name_key + 1, name, name_size);
    rc = catalog_get(txn, name_key, name_size + 1, value, &size);
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    if (size != 4)
        return FTK_FAIL(FTK_CORRUPT, "catalog name entry has an invalid size of %u bytes", size);
    *coll_out = ftk_get_le32(value);
    if (*coll_out == 0)
        return FTK_FAIL(FTK_CORRUPT, "catalog name entry of \"%.*s\" has number 0", (int)name_size,
                        (const char *)name);
    return FTK_OK;
}

ftk_status
coll_open_internal(kiln_txn *txn, const void *name, size_t name_size, uint32_t flags,
                   kiln_coll *coll_out)
{
    uint8_t tree_flags = 0;
    kiln_coll found;
    ftk_status rc;

    *coll_out = 0;
    if (name_size == 0 || name_size > KILN_COLLECTION_NAME_MAX)
        return FTK_FAIL(FTK_INVALID, "a collection name must have 1 to %d bytes",
                        KILN_COLLECTION_NAME_MAX);
    rc = coll_find(txn, name, name_size, &found);
    if (rc != FTK_OK)
        return rc;
    if (found != 0 && (flags & KILN_COLL_EXCLUSIVE))
        return FTK_FAIL(FTK_EXISTS, "collection \"%.*s\" already exists", (int)name_size,
                        (const char *)name);
    *coll_out = found;
    if (found != 0)
        return FTK_OK;
    if (!(flags & KILN_COLL_CREATE))
        return FTK_FAIL(FTK_NOTFOUND, "there is no collection \"%.*s\"", (int)name_size,
                        (const char *)name);
    rc = txn_check_write(txn);
    if (rc != FTK_OK)
        return rc;
    if (flags & COLL_KEYS_ONLY)
        tree_flags |= CATALOG_KEYS_ONLY;
    if (flags & COLL_U64_KEYS)
        tree_flags |= CATALOG_U64_KEYS;
    uint32_t number = txn->db->coll_next;
    if (number == UINT32_MAX)
        return FTK_FAIL(FTK_NOSPACE, "cannot create a collection: all collection numbers are used");
    txn->db->coll_next++; /* for good, whatever becomes of the transaction */
    rc = coll_create_numbered(txn, number, tree_flags, name, name_size);
    if (rc == FTK_OK)
        *coll_out = number;
    return rc;
}

bool
coll_entries_due(const kiln_txn *txn)
{
    for (size_t i = 0; i < txn->tree_count; i++) {
        const struct tree *tree = txn->trees[i];
        if ((tree->dirty && !tree->dropped) ||
            (tree->layers != NULL && layer_rows_due(tree->layers)))
            return true;
    }
    return slab_table_is_due(txn);
}

/* The first dirty tree from *at on, clean now; its entry up to the name.  NULL: none is left. */
static struct tree *
dirty_next(kiln_txn *txn, size_t *at, uint8_t head[CATALOG_NAME])
{
    struct tree *tree = NULL;

    if (*at >= txn->tree_count)
        return NULL;
    txn_window_hold(txn); /* who gives a window back changes root and dirty */
    while (*at < txn->tree_count && (!txn->trees[*at]->dirty || txn->trees[*at]->dropped))
        (*at)++;
    if (*at < txn->tree_count) {
        tree = txn->trees[*at];
        tree->dirty = false;
        entry_encode(tree, "", 0, head);
        if (!txn_is_prepared(txn, tree_pages_needed(&txn->catalog), false) ||
            txn->catalog.height == 0)
            txn_window_let(txn); /* otherwise the descent takes it over */
    }
    return tree;
}

/* In the order of opening, because a dropped collection's number may have been used again. */
static ftk_status
layers_write(kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < txn->tree_count && rc == FTK_OK; i++) {
        struct tree *tree = txn->trees[i];
        bool due = tree->layer_rows > 0;

        if (tree->layers != NULL) {
            txn_window_hold(txn);
            due = tree->dirty || layer_rows_due(tree->layers);
            txn_window_let(txn);
        }
        if (due)
            rc = layer_rows_write(txn, tree);
    }
    return rc;
}

ftk_status
coll_write_entries(kiln_txn *txn)
{
    uint8_t key[5], head[CATALOG_NAME];
    struct tree *tree;
    ftk_status rc;

    FTK_ASSERT(txn->write && txn->writer.savepoint_count == 0); /* no rollback takes `dirty` back */
    rc = slab_table_write(txn);
    if (rc == FTK_OK)
        rc = layers_write(txn);
    if (rc != FTK_OK)
        return rc;
    for (size_t i = 0; (tree = dirty_next(txn, &i, head)) != NULL; i++) {
        number_key(tree->id, key);
        rc = tree_overwrite(txn, &txn->catalog, key, sizeof(key), head, sizeof(head));
        if (rc == FTK_NOTFOUND)
            rc = FTK_FAIL(FTK_CORRUPT, "collection %u is missing from the catalog", tree->id);
        if (rc != FTK_OK)
            return rc;
    }
    return FTK_OK;
}

ftk_status
coll_each(kiln_txn *txn,
          ftk_status (*each)(void *context, kiln_coll coll, const struct tree *tree,
                             const uint8_t *name, size_t name_size),
          void *context)
{
    struct kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(txn_catch_up(txn));
    FTK_TRY(cursor_open_tree(txn, &txn->catalog, KILN_CURSOR_SCAN, &cursor));
    rc = cursor_seek(cursor, "c", 1);
    while (rc == FTK_OK) {
        struct tree tree, *open = NULL;
        FTK_TRY(cursor_item(cursor, &key, &value));
        if (key.size != 5 || *(const uint8_t *)key.data != 'c')
            break;
        kiln_coll coll = ftk_get_be32((const uint8_t *)key.data + 1);
        open = trees_find(txn, coll);
        if (open != NULL && open->renewal != txn->reader.renewals)
            FTK_TRY(tree_renew(txn, open));
        FTK_TRY(tree_decode(txn, coll, value.data, (uint32_t)value.size, &tree));
        if (open == NULL || !open->dropped)
            rc = each(context, coll, open != NULL ? open : &tree,
                      (const uint8_t *)value.data + CATALOG_NAME, value.size - CATALOG_NAME);
        layers_release(txn, tree.layers);
        FTK_TRY(rc);
        rc = cursor_next(cursor);
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    cursor_close(cursor);
    return rc;
}

ftk_status
coll_before(kiln_txn *txn, kiln_coll coll, kiln_coll *coll_out)
{
    struct kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    uint8_t last[5];
    ftk_status rc;

    FTK_ASSERT(coll > 0);
    *coll_out = 0;
    number_key(coll - 1, last);
    FTK_TRY(txn_catch_up(txn));
    FTK_TRY(cursor_open_tree(txn, &txn->catalog, 0, &cursor));
    FTK_TRY(cursor_seek_before(cursor, last, sizeof(last)));
    FTK_TRY(cursor_item(cursor, &key, &value));
    if (key.size == sizeof(last) && ftk_get_be32((const uint8_t *)key.data + 1) < coll)
        *coll_out = ftk_get_be32((const uint8_t *)key.data + 1);
    else
        rc = FTK_FAIL(FTK_CORRUPT, "the catalog has a stray key before collection %u", coll);
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The cursor is at a catalog entry of a collection that programs see: its name and number. */
static ftk_status
name_take(kiln_slice key, kiln_slice value, char *buffer, size_t buffer_size, kiln_coll *coll_out)
{
    size_t name_size = value.size - CATALOG_NAME;

    if (name_size + 1 > buffer_size)
        return FTK_FAIL(FTK_TRUNCATED, "the name needs a buffer of %zu bytes", name_size + 1);
    memcpy(buffer, (const char *)value.data + CATALOG_NAME, name_size);
    buffer[name_size] = 0;
    *coll_out = ftk_get_be32((const uint8_t *)key.data + 1);
    return FTK_OK;
}

ftk_status
coll_name_next(kiln_txn *txn, kiln_coll after, uint64_t skip, char *buffer, size_t buffer_size,
               kiln_coll *coll_out)
{
    struct kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    uint8_t from[5];
    ftk_status rc;

    FTK_TRY(txn_catch_up(txn));
    FTK_TRY(cursor_open_tree(txn, &txn->catalog, KILN_CURSOR_SCAN, &cursor));
    number_key(after, from);
    rc = cursor_seek(cursor, from, sizeof(from));
    for (; rc == FTK_OK; rc = cursor_next(cursor)) {
        FTK_TRY(cursor_item(cursor, &key, &value));
        if (key.size != 5 || *(const uint8_t *)key.data != 'c') {
            rc = FTK_ANSWER(FTK_NOTFOUND, "there are no more collections");
            goto out;
        }
        if (value.size <= CATALOG_NAME || value.size > CATALOG_ENTRY_MAX) {
            rc =
                FTK_FAIL(FTK_CORRUPT, "catalog entry has an invalid size of %zu bytes", value.size);
            goto out;
        }
        if (ftk_get_be32((const uint8_t *)key.data + 1) < after) {
            rc = FTK_FAIL(FTK_CORRUPT, "the catalog is out of order after collection %u", after);
            goto out;
        }
        if (ftk_get_be32((const uint8_t *)key.data + 1) == after ||
            ((const uint8_t *)value.data)[CATALOG_NAME] == COLL_RESERVED_NAME_BYTE || skip-- > 0)
            continue;
        rc = name_take(key, value, buffer, buffer_size, coll_out);
        goto out;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_ANSWER(FTK_NOTFOUND, "there are no more collections");
out:
    cursor_close(cursor);
    return rc;
}

/* The tree's pages and two entries of the catalog. */
static ftk_status
drop(kiln_txn *txn, void *context)
{
    kiln_coll coll = *(const kiln_coll *)context;
    uint8_t key[5], entry[CATALOG_ENTRY_MAX], name_key[NAME_KEY_MAX];
    uint32_t size = 0;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_tree(txn, coll, &tree));
    number_key(coll, key);
    FTK_TRY(txn_log_reserve(txn, log_op_bytes(OP_COLL_DROP, 0, 0)));
    FTK_TRY(catalog_get(txn, key, sizeof(key), entry, &size));
    if (size <= CATALOG_NAME) {
        rc = FTK_FAIL(FTK_CORRUPT, "catalog entry of collection %u has no name", coll);
        goto out;
    }
    name_key[0] = 'n';
    memcpy(name_key + 1, entry + CATALOG_NAME, size - CATALOG_NAME);
    FTK_TRY(tree_clear(txn, tree));
    FTK_TRY(tree_delete(txn, &txn->catalog, name_key, size - CATALOG_NAME + 1));
    FTK_TRY(tree_delete(txn, &txn->catalog, key, sizeof(key)));
    tree->dropped = true;
    tree->dirty = false;
    txn_log_coll(txn, OP_COLL_DROP, coll);
out:
    return rc;
}

ftk_status
coll_drop(kiln_txn *txn, kiln_coll coll)
{
    return txn_statement(txn, drop, &coll);
}

/* The entry by number gets the name, and the one by name moves. */
static ftk_status
rename_entries(kiln_txn *txn, void *context)
{
    const struct creation *wanted = context;
    uint8_t key[5], entry[CATALOG_ENTRY_MAX], name_key[NAME_KEY_MAX] = {'n'}, number[4];
    uint32_t size = 0;
    ftk_status rc;

    number_key(wanted->coll, key);
    ftk_put_le32(number, wanted->coll);
    txn->writer.grows = true;
    FTK_TRY(txn_log_reserve(txn, log_op_bytes(OP_COLL_RENAME, wanted->name_size, 0)));
    rc = catalog_get(txn, key, sizeof(key), entry, &size);
    if (rc == FTK_OK && size > CATALOG_NAME) {
        memcpy(name_key + 1, entry + CATALOG_NAME, size - CATALOG_NAME);
        rc = tree_delete(txn, &txn->catalog, name_key, size - CATALOG_NAME + 1);
    }
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && size <= CATALOG_NAME))
        rc = FTK_FAIL(FTK_CORRUPT, "the name of collection %u is missing from the catalog",
                      wanted->coll);
    FTK_TRY(rc);
    memcpy(name_key + 1, wanted->name, wanted->name_size);
    memcpy(entry + CATALOG_NAME, wanted->name, wanted->name_size);
    FTK_TRY(catalog_put(txn, name_key, wanted->name_size + 1, number, sizeof(number)));
    FTK_TRY(catalog_put(txn, key, sizeof(key), entry, CATALOG_NAME + (uint32_t)wanted->name_size));
    txn_log_coll_rename(txn, wanted->coll, wanted->name, wanted->name_size);
out:
    return rc;
}

ftk_status
coll_rename(kiln_txn *txn, kiln_coll coll, const void *name, size_t name_size)
{
    struct creation wanted = {.coll = coll, .name = name, .name_size = name_size};
    kiln_coll found;
    ftk_status rc;

    FTK_ASSERT(name_size > 0 && name_size <= KILN_COLLECTION_NAME_MAX);
    FTK_TRY(coll_find(txn, name, name_size, &found));
    if (found == 0)
        rc = txn_statement(txn, rename_entries, &wanted);
    else if (found != coll)
        rc = FTK_FAIL(FTK_EXISTS, "collection \"%.*s\" already exists", (int)name_size,
                      (const char *)name);
out:
    return rc;
}
