/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension.c -- where an extension keeps its state. */
#include "engine/db/extension.h"
#include "cache/cache_portion.h"
#include "engine/db/api_lent.h"
#include "engine/db/compress_hooks.h"
#include "engine/db/confirm.h"
#include "engine/db/extension_owner.h"
#include "engine/db/txn.h"
#include "engine/page/compress_format.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/cursor_step.h"
#include "engine/tree/layers/layers_scan.h"
#include "engine/txn/db_sink.h"
#include "engine/txn/txn_state.h"
#include "internal/kiln_frontend.h"

struct extension_txn
extension_txn(kiln_txn *txn)
{
    return (struct extension_txn){&txn->extension, txn->snapshot.id};
}

ftk_status
extension_catch_up(kiln_txn *txn)
{
    return txn_catch_up(txn);
}

bool
extension_txn_writes(const kiln_txn *txn)
{
    return txn->write;
}

ftk_status
extension_twin(kiln_txn *read_txn, kiln_txn **twin_out)
{
    *twin_out = NULL;
    if (ftk_iobufs_polled(read_txn->db->bufs))
        return FTK_ANSWER(FTK_UNSUPPORTED, "helper threads are not available with polled I/O");
    return txn_begin_twin(read_txn, twin_out);
}

size_t
extension_fetch_max(const kiln_txn *txn)
{
    return tree_fetch_max(txn);
}

size_t
kiln_buffer_limit(size_t wanted)
{
    return cache_buffer_bytes(wanted);
}

size_t
extension_page_bytes(const kiln_txn *txn)
{
    return txn->db->page_bytes;
}

uint64_t
extension_misses(const kiln_txn *txn)
{
    return txn->misses;
}

ftk_status
extension_check_write(kiln_txn *txn)
{
    return txn_check_write(txn);
}

uint32_t
extension_txn_depth(const kiln_txn *txn)
{
    return (uint32_t)txn->writer.savepoint_count;
}

uint64_t
extension_txn_birth(const kiln_txn *txn)
{
    FTK_ASSERT(txn->write && txn->writer.birth > txn->snapshot.id);
    return txn->writer.birth;
}

void
extension_enter(kiln_txn *txn)
{
    txn->inside = true;
}

ftk_status
extension_answer(kiln_txn *txn, ftk_status status)
{
    if (txn == NULL)
        return status;
    txn->inside = false;
    return status == FTK_NOTFOUND ? txn_answer(txn, status) : txn_change_answer(txn, status);
}

ftk_status
extension_change_answer(kiln_txn *txn, ftk_status status)
{
    if (txn == NULL)
        return status;
    txn->inside = false;
    return txn_change_answer(txn, status);
}

void **
extension_db(kiln_txn *txn)
{
    return &txn->db->extension;
}

kiln_db *
extension_owner(const kiln_txn *txn)
{
    return txn->db;
}

ftk_status
extension_statement(kiln_txn *txn, ftk_status (*change)(kiln_txn *txn, void *context),
                    void *context)
{
    ftk_status rc = txn_check_write(txn);

    return rc != FTK_OK ? rc : txn_statement(txn, change, context);
}

void
extension_cursor_own(kiln_cursor *cursor, void *owner, void (*owner_free)(void *owner))
{
    cursor = cursor_resolve(cursor);
    FTK_ASSERT(cursor->txn != NULL && cursor->owner == NULL);
    cursor->owner = owner;
    cursor->owner_free = owner_free;
}

void *
extension_cursor_owner(const kiln_cursor *cursor)
{
    return cursor_resolve(cursor)->owner;
}

bool
extension_cursor_placed(const kiln_cursor *cursor)
{
    cursor = cursor_resolve(cursor);
    return cursor->positioned &&
           (cursor->pinned != 0 || (cursor->scan != NULL && cursor->scan->placed));
}

ftk_status
extension_cursor_step(kiln_cursor *cursor, bool backward, kiln_slice *key_out)
{
    ftk_status rc;

    cursor = cursor_resolve(cursor);
    FTK_ASSERT(cursor->positioned && !cursor->renewed);
    if (FTK_LIKELY(!backward && cursor_next_in_leaf(cursor)))
        return cursor_item(cursor, key_out, NULL);
    rc = backward ? cursor_prev(cursor) : cursor_next(cursor);
    return rc == FTK_OK ? cursor_item(cursor, key_out, NULL) : rc;
}

void
extension_cursor_scans(kiln_cursor *cursor, bool scans)
{
    cursor_resolve(cursor)->flags = scans ? KILN_CURSOR_SCAN : 0;
}

ftk_status
extension_options_read(const void *options, const char *name, void *known, size_t known_size)
{
    return struct_options_read(options, name, known, known_size);
}

void
extension_removes(kiln_txn *txn, bool removes)
{
    FTK_ASSERT(txn->write && txn->writer.removes != removes);
    txn->writer.removes = removes;
}

struct colls_walk {
    ftk_status (*each)(void *context, kiln_coll coll, const char *name);
    void *context;
};

static ftk_status
coll_offer(void *context, kiln_coll coll, const struct tree *tree, const uint8_t *name,
           size_t name_size)
{
    const struct colls_walk *walk = context;
    char copy[KILN_COLLECTION_NAME_MAX + 1] = "";

    if (!tree->reserved || name_size > KILN_COLLECTION_NAME_MAX ||
        extension_name_is_engines(name, name_size) || coll_name_is_feed(name, name_size))
        return FTK_OK;
    memcpy(copy, name, name_size);
    return walk->each(walk->context, coll, copy);
}

ftk_status
extension_colls_each(kiln_txn *txn,
                     ftk_status (*each)(void *context, kiln_coll coll, const char *name),
                     void *context)
{
    struct colls_walk walk = {each, context};

    return coll_each(txn, coll_offer, &walk);
}

ftk_status
extension_peek(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct extension_peek *peek)
{
    struct lent_run run = {0};
    struct tree *tree;
    ftk_status rc = txn_tree(txn, coll, &tree);

    if (FTK_UNLIKELY(rc != FTK_OK))
        return rc;
    FTK_ASSERT(key.size > 0 && key.size <= KILN_KEY_MAX);
    if (tree_is_compressed(tree))
        rc = compress_hooks.peek(txn, tree, key, &peek->value);
    else
        rc = tree_peek(txn, tree, key, &peek->value, &run);
    peek->page = run.first;
    peek->copy = run.copy;
    return rc;
}

bool
extension_lends(const kiln_txn *txn, const void *data)
{
    return api_is_lent(txn, data);
}

void
extension_peek_end(kiln_txn *txn, const struct extension_peek *peek)
{
    if (peek->page != 0)
        cache_unpin(txn->fast, peek->page);
    else
        lent_copy_drop(&txn->copies, peek->copy);
}

ftk_status
extension_fetch(kiln_txn *txn, kiln_coll coll, const kiln_slice *keys, size_t count,
                size_t *fetched_out)
{
    struct tree *tree;
    ftk_status rc = txn_tree(txn, coll, &tree);

    *fetched_out = 0;
    return rc == FTK_OK ? tree_fetch_with_values(txn, tree, keys, count, fetched_out) : rc;
}

ftk_status
extension_count_estimate(kiln_txn *txn, kiln_coll coll, uint64_t *count_out, bool *exact_out)
{
    struct tree *tree;
    ftk_status rc = txn_tree(txn, coll, &tree);

    *count_out = 0;
    *exact_out = false;
    if (rc != FTK_OK)
        return rc;
    if (tree->layers == NULL) {
        *exact_out = tree_is_counted(tree);
        return tree_count_about(txn, tree, count_out);
    }
    *count_out = tree->layers->keys;
    *exact_out = tree->layers->exact;
    return FTK_OK;
}

bool
extension_name_is_engines(const void *name, size_t name_size)
{
    return name_size == sizeof(COMPRESS_STORE_NAME) && /* the digit takes the place of the NUL */
           memcmp(name, COMPRESS_STORE_NAME, name_size - 1) == 0;
}
