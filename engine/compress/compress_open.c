/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_open.c -- a transaction's view of a collection's state and dictionaries.
 *
 * They stay with the transaction object.  The next reader of the same snapshot reads no row, and
 * any other transaction reads only the state row, unless it names a new dictionary.
 */
#include "engine/compress/compress_internal.h"
#include "ftk/mem.h"

enum { STALE_MAX = 64 }; /* collections that stay open from earlier transactions */
enum { BUCKETS_MIN = 7 };

static struct compress_stamp
stamp_of(const kiln_txn *txn)
{
    return (struct compress_stamp){txn->write ? txn->writer.birth_first : txn->snapshot.id,
                                   txn->catalog.changes, txn->write};
}

static bool
is_current(const struct compressed *open, struct compress_stamp stamp)
{
    return open->stamp.id == stamp.id && open->stamp.catalog_changes == stamp.catalog_changes &&
           open->stamp.write == stamp.write && stamp.id != 0;
}

static void
bucket_add(struct compress_txn *memory, struct compressed *open)
{
    struct compressed **bucket = &memory->buckets[open->state.coll % memory->bucket_count];

    open->next = *bucket;
    *bucket = open;
    memory->open_count++;
}

/* A call whose callback is running uses only a current one. */
static bool
stays_open(const struct compressed *open)
{
    return is_current(open, stamp_of(open->txn)) ||
           open->txn->compress->switches - open->used < STALE_MAX;
}

/* Close the stale collections, and make a table that has room for as many again as stay. */
static ftk_status
stale_close(kiln_txn *txn)
{
    struct compress_txn *memory = txn->compress;
    struct compressed **old = memory->buckets, **buckets;
    const uint32_t old_count = memory->bucket_count;
    uint32_t count = BUCKETS_MIN;
    ftk_status rc;

    for (uint32_t i = 0; i < old_count; i++)
        for (const struct compressed *open = old[i]; open != NULL; open = open->next)
            count += stays_open(open) ? 2 : 0;
    FTK_TRY(FTK_NEW_ARRAY(&buckets, count));
    memory->buckets = buckets;
    memory->bucket_count = count;
    memory->open_count = 0;
    memory->swept_id = stamp_of(txn).id;
    for (uint32_t i = 0; i < old_count; i++) {
        for (struct compressed *open = old[i], *next; open != NULL; open = next) {
            next = open->next;
            if (stays_open(open))
                bucket_add(memory, open);
            else
                compressed_free(open);
        }
    }
    ftk_free(old);
out:
    return rc;
}

/* Find or add the collection, and make it the last one used. */
static ftk_status
open_switch(kiln_txn *txn, kiln_coll coll)
{
    struct compress_txn *memory;
    struct compressed *open;
    ftk_status rc = FTK_OK;

    if (txn->compress == NULL)
        FTK_TRY(FTK_NEW(&txn->compress));
    memory = txn->compress;
    open = compressed_find(memory, coll);
    if (open == NULL) {
        if (memory->open_count == memory->bucket_count || memory->swept_id != stamp_of(txn).id)
            FTK_TRY(stale_close(txn));
        FTK_TRY(FTK_NEW(&open));
        open->txn = txn;
        open->state.coll = coll;
        bucket_add(memory, open);
    }
    open->used = ++memory->switches;
    memory->open = open;
out:
    return rc;
}

static ftk_status
dictionary_load(struct compressed *open, uint8_t method)
{
    const struct dictionary_id id = open->state.dictionaries[method];
    struct compress_dictionary **loaded = &open->dictionaries[method];
    struct ftk_buffer bytes = {0};
    kiln_db *db = open->txn->db;
    ftk_status rc;

    if (*loaded != NULL && (*loaded)->id.size == id.size && (*loaded)->id.hash == id.hash)
        return FTK_OK;
    dictionary_discard(db, *loaded); /* the collection has dropped it */
    *loaded = id.size > 0 ? dictionary_find(db, id) : NULL;
    if (id.size == 0 || *loaded != NULL)
        return FTK_OK;
    FTK_TRY(dictionary_read(open->txn, &open->state, method, &bytes));
    rc = dictionary_add(db, id, ftk_buffer_span(&bytes), loaded);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status
refresh(struct compressed *open)
{
    kiln_txn *txn = open->txn;
    ftk_status rc;

    open->stamp.id = 0;
    if (!txn->write || open->load.birth != txn->writer.birth_first) {
        samples_release(&open->load.samples);
        open->load = (struct compress_load){.birth = txn->write ? txn->writer.birth_first : 0};
    }
    FTK_TRY(state_read(txn, open->state.coll, &open->state));
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++)
        FTK_TRY(dictionary_load(open, (uint8_t)method));
    if (txn->write && open->state.on &&
        open->state.method != METHOD_ZSTD) /* by one writer at a time */
        FTK_TRY(ftk_zstd_dictionary_prepare(method_dictionary(open, open->state.method)));
    open->stamp = stamp_of(txn);
out:
    return rc;
}

ftk_status
compressed_open(kiln_txn *txn, const struct tree *tree, struct compressed **open_out)
{
    const struct compress_txn *memory = txn->compress;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(tree_is_compressed(tree));
    *open_out = NULL;
    if (memory == NULL || memory->open == NULL || memory->open->state.coll != tree->id)
        FTK_TRY(open_switch(txn, tree->id));
    if (!is_current(txn->compress->open, stamp_of(txn)))
        FTK_TRY(refresh(txn->compress->open));
    *open_out = txn->compress->open;
out:
    return rc;
}
