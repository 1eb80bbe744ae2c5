/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/compress_memory.c -- loaded dictionaries, and the memory of a transaction object. */
#include "engine/db/compress_internal.h"
#include "ftk/mem.h"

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

void
dictionary_release(kiln_db *db, struct compress_dictionary *dictionary)
{
    struct compress_dictionary **link = &db->compression.dictionaries;
    bool last;

    if (dictionary == NULL)
        return;
    ftk_mutex_lock(&db->compression.mutex);
    FTK_ASSERT(dictionary->references > 0);
    last = --dictionary->references == 0;
    while (last && *link != dictionary)
        link = &(*link)->next;
    if (last)
        *link = dictionary->next;
    ftk_mutex_unlock(&db->compression.mutex);
    if (!last)
        return;
    ftk_zstd_dictionary_free(dictionary->zstd);
    ftk_free(dictionary);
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

void
compressed_forget(kiln_txn *txn, kiln_coll coll)
{
    struct compressed *open = txn->compress != NULL ? txn->compress->open : NULL;

    for (; open != NULL; open = open->next)
        if (open->state.coll == coll)
            open->stamp.id = 0;
}

void
compress_txn_free(kiln_txn *txn)
{
    struct compress_txn *memory = txn->compress;

    if (memory == NULL)
        return;
    while (memory->open != NULL) {
        struct compressed *open = memory->open;

        memory->open = open->next;
        compressed_free(open);
    }
    ftk_zstd_release(&memory->zstd);
    for (size_t i = 0; i < PACK_THREADS_MAX - 1; i++)
        ftk_zstd_release(&memory->helpers[i]);
    ftk_buffer_release(&memory->entry);
    ftk_buffer_release(&memory->block);
    ftk_buffer_release(&memory->piece);
    ftk_buffer_release(&memory->value);
    ftk_free(memory);
    txn->compress = NULL;
}
