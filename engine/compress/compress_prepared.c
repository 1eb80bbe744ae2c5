/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_prepared.c -- see engine/db/extension_prepared.h. */
#include "engine/compress/compress_internal.h"
#include "engine/db/coll_write.h"
#include "engine/db/extension_prepared.h"
#include "engine/tree/tree_prepared.h"
#include "ftk/mem.h"

/* The stored form of a new value.  All zero: it is bare. */
struct coding {
    enum form form;
    uint8_t method;
    struct dictionary_id dictionary;
};

struct prepared_form {
    struct tree_form tree;
    struct coding coding;
    /* A private copy, because a guest closes its view, with that view's dictionaries. */
    struct ftk_zstd_dictionary *dictionary;
};

struct prepared_scratch {
    struct ftk_zstd zstd;
    struct ftk_buffer stored, pack;
};

struct prepared_puts {
    struct tree_prepared tree;
    struct coding coding;
    struct written written;
    uint32_t flags;
};

uint32_t
prepared_threads(const kiln_txn *txn)
{
    return txn->db->manual ? 1 : 0;
}

/* For keys past the bare range.  *open_out is NULL unless the collection is compressed. */
static ftk_status
coding_read(kiln_txn *txn, const struct tree *tree, struct compressed **open_out,
            struct coding *coding_out)
{
    ftk_status rc = FTK_OK;

    *open_out = NULL;
    *coding_out = (struct coding){.form = FORM_BARE};
    if (!tree_is_compressed(tree))
        return rc;
    FTK_TRY(compressed_open(txn, tree, open_out));
    const struct compress_state *state = &(*open_out)->state;

    coding_out->form = FORM_PLAIN;
    if (state->on)
        *coding_out =
            (struct coding){FORM_COMPRESSED, state->method, state->dictionaries[state->method]};
out:
    return rc;
}

ftk_status
prepared_form_read(kiln_txn *txn, kiln_coll coll, struct prepared_form **form_out)
{
    struct prepared_form *form = NULL;
    struct ftk_buffer bytes = {0};
    struct compressed *open;
    struct tree *tree;
    ftk_status rc;

    *form_out = NULL;
    FTK_TRY(txn_tree(txn, coll, &tree));
    FTK_TRY(FTK_NEW(&form));
    form->tree = (struct tree_form){coll, txn->db->page_bytes, txn->db->node_bytes,
                                    txn->db->inline_max, tree->flags};
    FTK_TRY(coding_read(txn, tree, &open, &form->coding));
    if (form->coding.method >= METHOD_DICTIONARY) {
        FTK_TRY(dictionary_read(txn, &open->state, form->coding.method, &bytes));
        FTK_TRY(ftk_zstd_dictionary_new(ftk_buffer_span(&bytes), &form->dictionary));
        FTK_TRY(ftk_zstd_dictionary_prepare(form->dictionary));
    }
    *form_out = form;
    form = NULL;
out:
    prepared_form_free(form);
    ftk_buffer_release(&bytes);
    return rc;
}

void
prepared_form_free(struct prepared_form *form)
{
    if (form != NULL)
        ftk_zstd_dictionary_free(form->dictionary);
    ftk_free(form);
}

void
prepared_scratch_free(struct prepared_scratch *scratch)
{
    if (scratch == NULL)
        return;
    ftk_zstd_release(&scratch->zstd);
    ftk_buffer_release(&scratch->stored);
    ftk_buffer_release(&scratch->pack);
    ftk_free(scratch);
}

void
prepared_puts_free(struct prepared_puts *puts)
{
    if (puts == NULL)
        return;
    ftk_buffer_release(&puts->tree.ops);
    ftk_buffer_release(&puts->tree.puts);
    ftk_buffer_release(&puts->tree.leaves);
    ftk_free(puts);
}

/* Replace the batch's values by their stored forms. */
static ftk_status
values_pack(const struct prepared_form *form, struct prepared_scratch *scratch,
            struct logged_batch *batch, struct written *written)
{
    const struct packing packing = {&scratch->zstd, form->dictionary, form->coding.form,
                                    form->coding.method, false};
    ftk_status rc;

    *written = (struct written){.values = batch->count};
    for (size_t i = 0; i < batch->count; i++)
        written->plain_bytes += batch->values[i].size;
    FTK_TRY(scratch_reserve(&scratch->stored,
                            batch->count * (sizeof(kiln_slice) + 1) + written->plain_bytes));
    kiln_slice *const stored = (void *)scratch->stored.bytes;

    for (size_t i = 0; i < batch->count; i++) {
        uint8_t *to = (uint8_t *)(stored + batch->count) + written->stored_bytes;

        FTK_TRY(pack_value(packing, batch->values[i], to, &stored[i].size));
        stored[i].data = to;
        written->stored_bytes += stored[i].size;
    }
    batch->values = stored;
out:
    return rc;
}

ftk_status
prepared_puts_make(const struct prepared_form *form, const struct extension_batch *batch,
                   struct prepared_scratch **scratch_inout, struct prepared_puts **puts_inout)
{
    struct logged_batch stored = {batch->keys, batch->values, batch->count, batch->flags};
    ftk_status rc;

    if (*scratch_inout == NULL)
        FTK_TRY(FTK_NEW(scratch_inout));
    if (*puts_inout == NULL)
        FTK_TRY(FTK_NEW(puts_inout));
    struct prepared_puts *const puts = *puts_inout;

    puts->coding = form->coding;
    puts->flags = batch->flags;
    if (form->coding.form != FORM_BARE)
        FTK_TRY(values_pack(form, *scratch_inout, &stored, &puts->written));
    rc = tree_prepare(&form->tree, &stored, &(*scratch_inout)->pack, &puts->tree);
out:
    return rc;
}

static bool
codings_equal(struct coding a, struct coding b)
{
    return a.form == b.form && a.method == b.method && a.dictionary.size == b.dictionary.size &&
           a.dictionary.hash == b.dictionary.hash;
}

ftk_status
prepared_puts_link(kiln_txn *txn, const struct prepared_puts *puts, bool *linked_out)
{
    const struct node_new *first = tree_prepared_puts(&puts->tree);
    struct compressed *open;
    struct coding coding;
    struct tree *tree;
    ftk_status rc;

    *linked_out = false;
    FTK_TRY(write_begin(txn, puts->tree.coll, EXTENSION, &tree));
    FTK_ASSERT(tree->reserved); /* so the feed is the caller's business */
    FTK_TRY(coding_read(txn, tree, &open, &coding));
    if (!codings_equal(coding, puts->coding) ||
        (open != NULL &&
         bound_is_above(&open->state.bare_high, (kiln_slice){first->key, first->key_size})))
        goto out;
    FTK_TRY(tree_prepared_link(txn, tree, &puts->tree, puts->flags));
    *linked_out = true;
    if (open != NULL)
        train_note(open, tree, puts->written);
out:
    return write_answer(txn, rc);
}
