/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_memory.c -- loaded dictionaries, and a transaction's memory. */
#include "engine/compress/compress_internal.h"
#include "ftk/mem.h"

enum { IDLE_BYTES_MAX = 128 << 20 };

struct compress_dictionary *
dictionary_find(kiln_db *db, struct dictionary_id id)
{
    struct compress_dictionary *found;

    ftk_mutex_lock(&db->compression.mutex);
    found = db->compression.dictionaries;
    while (found != NULL && (found->id.hash != id.hash || found->id.size != id.size))
        found = found->next;
    if (found != NULL)
        found->references++;
    ftk_mutex_unlock(&db->compression.mutex);
    return found;
}

/* Two threads may add the same dictionary.  Both copies work, and later opens share the newer. */
ftk_status
dictionary_add(kiln_db *db, struct dictionary_id id, struct ftk_span bytes,
               struct compress_dictionary **dictionary_out)
{
    struct compress_dictionary *added = NULL;
    ftk_status rc;

    *dictionary_out = NULL;
    FTK_TRY(FTK_NEW(&added));
    FTK_TRY(ftk_zstd_dictionary_new(bytes, &added->zstd));
    added->id = id;
    added->references = 1;
    ftk_mutex_lock(&db->compression.mutex);
    added->next = db->compression.dictionaries;
    db->compression.dictionaries = added;
    ftk_mutex_unlock(&db->compression.mutex);
    *dictionary_out = added;
    added = NULL;
out:
    ftk_free(added);
    return rc;
}

static void
dictionaries_free(struct compress_dictionary *list)
{
    while (list != NULL) {
        struct compress_dictionary *first = list;

        FTK_ASSERT(first->references == 0);
        list = first->next;
        ftk_zstd_dictionary_free(first->zstd);
        ftk_free(first);
    }
}

/* An upper bound, fitted to measurements of dictionaries that are prepared for writing. */
static uint64_t
memory_of(struct dictionary_id id)
{
    const uint64_t if_small = UINT64_C(28) * id.size + (48 << 10);
    const uint64_t if_large = UINT64_C(5) * id.size + (400 << 10);

    return if_small < if_large ? if_small : if_large;
}

/* Unlink the idle dictionaries that exceed the budget, and return them.  The mutex is held. */
static struct compress_dictionary *
excess_take(struct compress_dictionary **link)
{
    struct compress_dictionary *excess = NULL;
    uint64_t bytes = 0;

    while (*link != NULL) {
        struct compress_dictionary *at = *link;

        if (at->references == 0)
            bytes += memory_of(at->id);
        if (at->references > 0 || bytes <= IDLE_BYTES_MAX) {
            link = &at->next;
        } else {
            *link = at->next;
            at->next = excess;
            excess = at;
        }
    }
    return excess;
}

static void
reference_drop(kiln_db *db, struct compress_dictionary *dictionary, bool keep)
{
    struct compress_dictionary **list = &db->compression.dictionaries, **link = list;
    struct compress_dictionary *unwanted = NULL;

    if (dictionary == NULL)
        return;
    ftk_mutex_lock(&db->compression.mutex);
    FTK_ASSERT(dictionary->references > 0);
    if (--dictionary->references == 0) {
        while (*link != dictionary)
            link = &(*link)->next;
        *link = dictionary->next;
        dictionary->next = keep ? *list : NULL;
        if (keep)
            *list = dictionary;
        unwanted = keep ? excess_take(list) : dictionary;
    }
    ftk_mutex_unlock(&db->compression.mutex);
    dictionaries_free(unwanted);
}

void
dictionary_release(kiln_db *db, struct compress_dictionary *dictionary)
{
    reference_drop(db, dictionary, true);
}

void
dictionary_discard(kiln_db *db, struct compress_dictionary *dictionary)
{
    reference_drop(db, dictionary, false);
}

void
compress_db_free(kiln_db *db)
{
    dictionaries_free(db->compression.dictionaries);
    ftk_mutex_release(&db->compression.mutex);
}

void
samples_release(struct ftk_zstd_samples *samples)
{
    ftk_buffer_release(&samples->bytes);
    ftk_buffer_release(&samples->sizes);
}

void
compressed_free(struct compressed *open)
{
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++)
        dictionary_release(open->txn->db, open->dictionaries[method]);
    samples_release(&open->load.samples);
    ftk_free(open);
}

struct compressed *
compressed_find(const struct compress_txn *memory, kiln_coll coll)
{
    struct compressed *open = NULL;

    if (memory != NULL && memory->bucket_count > 0)
        open = memory->buckets[coll % memory->bucket_count];
    while (open != NULL && open->state.coll != coll)
        open = open->next;
    return open;
}

void
compressed_forget(kiln_txn *txn, kiln_coll coll)
{
    struct compressed *open = compressed_find(txn->compress, coll);

    if (open != NULL)
        open->stamp.id = 0;
}

void
compress_txn_free(kiln_txn *txn)
{
    struct compress_txn *memory = txn->compress;

    if (memory == NULL)
        return;
    for (uint32_t i = 0; i < memory->bucket_count; i++) {
        for (struct compressed *open = memory->buckets[i], *next; open != NULL; open = next) {
            next = open->next;
            compressed_free(open);
        }
    }
    ftk_free(memory->buckets);
    ftk_zstd_release(&memory->zstd);
    for (size_t i = 0; i < PACK_THREADS_MAX - 1; i++)
        ftk_zstd_release(&memory->helpers[i]);
    ftk_buffer_release(&memory->entry);
    ftk_buffer_release(&memory->block);
    ftk_buffer_release(&memory->kept.block);
    ftk_buffer_release(&memory->kept.plain);
    ftk_buffer_release(&memory->value);
    ftk_free(memory);
    txn->compress = NULL;
}
