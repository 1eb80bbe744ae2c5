/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/compress/compress_mend.c -- compressed collections after a rescue has copied them.
 *
 * The newest copy of a state wins.  If the catalog was damaged, values and the stores'
 * rows may lie in *unplaced* collections, whose names are lost.  A collection without a state then
 * *adopts* the first state that is found anywhere, and with which all its values can be unpacked.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/compress/compress_internal.h"

/* A state row, in a store or in an unplaced collection. */
struct candidate {
    kiln_coll source, coll;
    uint64_t sequence;
    bool in_store;
};

struct repair {
    kiln_txn *txn;
    const struct extension_mend_calls *calls;
    struct tree *tree;
    char name[KILN_COLLECTION_NAME_MAX + 1];
    const char *unplaced_prefix;
    struct ftk_buffer candidates;
    struct candidate tried;
};

static bool
is_unplaced(const struct repair *repair, const void *name, size_t name_size)
{
    const size_t size = strlen(repair->unplaced_prefix);

    return name_size > size && memcmp(name, repair->unplaced_prefix, size) == 0;
}

static void
loss_report(const struct repair *repair, uint64_t count, const char *text)
{
    const kiln_loss loss = {.kind = KILN_LOSS_KEYS,
                            .coll = repair->tree->id,
                            .name = repair->name,
                            .count = count,
                            .text = text};

    if (count > 0)
        repair->calls->loss(repair->calls->context, &loss);
}

static ftk_status
values_mend(const struct repair *repair)
{
    kiln_cursor *cursor = NULL;
    uint64_t lost = 0;
    bool compressed;
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(cursor_open_tree(repair->txn, repair->tree, KILN_CURSOR_SCAN, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(cursor_item(cursor, &key, NULL));
        rc = value_verify(cursor, &compressed);
        if (rc == FTK_CORRUPT) {
            rc = logged_delete(repair->txn, repair->tree, key);
            lost++;
        }
        FTK_TRY(rc);
        FTK_TRY(repair->calls->step(repair->calls->context, key.size));
    }
    loss_report(repair, lost, "compressed values are damaged, or their dictionary is lost");
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
candidate_add(struct repair *repair, const struct tree *source, kiln_coll coll)
{
    struct ftk_buffer row = {0};
    struct compress_state state;
    ftk_status rc;

    FTK_TRY(row_read(repair->txn, source, coll, ROW_STATE, &row));
    FTK_TRY(state_decode(ftk_buffer_span(&row), coll, &state));
    ftk_buffer_add(&repair->candidates,
                   &(struct candidate){source->id, coll, state.sequence, source->reserved},
                   sizeof(struct candidate));
    rc = ftk_buffer_status(&repair->candidates);
out:
    ftk_buffer_release(&row);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}

static ftk_status
candidates_add(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
               size_t name_size)
{
    struct repair *repair = context;
    kiln_cursor *cursor = NULL;
    struct tree *tree;
    kiln_slice key;
    ftk_status rc;

    (void)listed;
    if (!extension_name_is_engines(name, name_size) && !is_unplaced(repair, name, name_size))
        return FTK_OK;
    FTK_TRY(txn_tree(repair->txn, coll, &tree));
    FTK_TRY(cursor_open_tree(repair->txn, tree, 0, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(cursor_item(cursor, &key, NULL));
        if (key.size != ROW_KEY_BYTES || ((const uint8_t *)key.data)[4] >= METHODS)
            break;
        if (((const uint8_t *)key.data)[4] == ROW_STATE)
            FTK_TRY(candidate_add(repair, tree, ftk_get_be32(key.data)));
    }
out:
    cursor_close(cursor);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static int
newest_first(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;

    if (a->sequence != b->sequence)
        return a->sequence > b->sequence ? -1 : 1;
    return (a->source > b->source) - (a->source < b->source);
}

static struct candidate
candidate_at(const struct repair *repair, size_t index)
{
    struct candidate candidate;

    memcpy(&candidate, repair->candidates.bytes + index * sizeof(candidate), sizeof(candidate));
    return candidate;
}

static size_t
candidates_count(const struct repair *repair)
{
    return repair->candidates.size / sizeof(struct candidate);
}

static ftk_status
candidate_read(const struct repair *repair, struct candidate from, uint8_t row,
               struct ftk_buffer *out)
{
    struct tree *source;
    const ftk_status rc = txn_tree(repair->txn, from.source, &source);

    return rc != FTK_OK ? rc : row_read(repair->txn, source, from.coll, row, out);
}

/*
 * Make `copy` the dictionary, if it and `other` are damaged in different places.  Each region in
 * which they differ is right in one of them, and the hash shows the right choice.
 */
static bool
copies_join(struct dictionary_id id, uint8_t *copy, uint8_t *other)
{
    enum { BLOCK_BYTES = 256, REGIONS_MAX = 14 }; /* there are 2^regions choices */
    struct {
        size_t from, to;
    } regions[REGIONS_MAX];
    uint32_t count = 0;

    for (size_t at = 0, end; at < id.size; at = end) {
        end = at + BLOCK_BYTES < id.size ? at + BLOCK_BYTES : id.size;
        if (memcmp(copy + at, other + at, end - at) == 0)
            continue;
        if (count == 0 || regions[count - 1].to != at) {
            if (count == REGIONS_MAX)
                return false;
            regions[count++].from = at;
        }
        regions[count - 1].to = end;
    }
    for (uint32_t choice = 1; choice < 1U << count; choice++) { /* a Gray code: one swap each */
        const int region = __builtin_ctz(choice);

        for (size_t at = regions[region].from; at < regions[region].to; at++) {
            const uint8_t byte = copy[at];

            copy[at] = other[at];
            other[at] = byte;
        }
        if (dictionary_is(id, (struct ftk_span){copy, id.size}))
            return true;
    }
    return false;
}

/* Read a dictionary that any source has intact, or two have between them.  errors: FTK_NOTFOUND. */
static ftk_status
dictionary_salvage(const struct repair *repair, struct dictionary_id id, uint8_t method,
                   struct ftk_buffer *bytes)
{
    struct ftk_buffer damaged = {0};
    ftk_status rc;

    for (size_t i = 0; i < candidates_count(repair) && id.size > 0; i++) {
        const struct candidate from = candidate_at(repair, i);

        if (from.coll != repair->tried.coll)
            continue;
        rc = candidate_read(repair, from, method, bytes);
        if (rc == FTK_NOTFOUND || rc == FTK_CORRUPT || (rc == FTK_OK && bytes->size != id.size))
            continue;
        FTK_TRY(rc);
        if (dictionary_is(id, ftk_buffer_span(bytes)) ||
            (damaged.size > 0 && copies_join(id, bytes->bytes, damaged.bytes)))
            goto out;
        ftk_buffer_clear(&damaged);
        ftk_buffer_add(&damaged, bytes->bytes, bytes->size);
        FTK_TRY(ftk_buffer_status(&damaged));
    }
    rc = FTK_ANSWER(FTK_NOTFOUND, "the dictionary is lost");
out:
    ftk_buffer_release(&damaged);
    return rc;
}

/* Store the dictionary in both stores.  If it is lost, the state forgets it. */
static ftk_status
dictionary_restore(const struct repair *repair, struct compress_state *state, uint8_t method,
                   struct ftk_buffer *bytes)
{
    const ftk_status rc = dictionary_salvage(repair, state->dictionaries[method], method, bytes);

    if (rc == FTK_OK)
        return dictionary_write(repair->txn, state, method, ftk_buffer_span(bytes));
    if (rc != FTK_NOTFOUND)
        return rc;
    if (method == state->method) {
        state->method = METHOD_ZSTD;
        state->train_keys = 0;
    }
    return dictionary_delete(repair->txn, state, method);
}

/* Give the collection the state and the dictionaries of repair->tried, in both stores. */
static ftk_status
rows_restore(const struct repair *repair)
{
    struct ftk_buffer row = {0}, bytes = {0};
    struct compress_state state;
    ftk_status rc;

    FTK_TRY(candidate_read(repair, repair->tried, ROW_STATE, &row));
    FTK_TRY(state_decode(ftk_buffer_span(&row), repair->tree->id, &state));
    for (unsigned method = METHOD_DICTIONARY; method < METHODS; method++)
        FTK_TRY(dictionary_restore(repair, &state, (uint8_t)method, &bytes));
    state.sequence--; /* so that an intact row stays as it is */
    rc = state_write(repair->txn, &state);
out:
    ftk_buffer_release(&row);
    ftk_buffer_release(&bytes);
    return rc;
}

/* FTK_CORRUPT: the candidate does not fit. */
static ftk_status
candidate_try(kiln_txn *txn, void *context)
{
    struct repair *repair = context;
    bool fits = repair->tried.coll == repair->tree->id && tree_is_compressed(repair->tree),
         compressed;
    kiln_cursor *cursor = NULL;
    struct compressed *open;
    ftk_status rc;

    FTK_TRY(rows_restore(repair));
    FTK_TRY(txn_tree(txn, repair->tree->id, &repair->tree));
    repair->tree->flags |= CATALOG_COMPRESSED; /* the header is marked only if it fits */
    FTK_TRY(compressed_open(txn, repair->tree, &open));
    FTK_TRY(cursor_open_tree(txn, repair->tree, KILN_CURSOR_SCAN, &cursor));
    while ((rc = cursor_next(cursor)) == FTK_OK) {
        FTK_TRY(value_verify(cursor, &compressed));
        fits |= compressed;
    }
    if (rc == FTK_NOTFOUND)
        rc = fits ? FTK_OK : FTK_ANSWER(FTK_CORRUPT, "nothing shows that the state fits");
out:
    cursor_close(cursor);
    return rc;
}

/* A collection with a name tries only its own states.  FTK_CORRUPT: none fits. */
static ftk_status
state_adopt(struct repair *repair)
{
    const bool unplaced = is_unplaced(repair, repair->name, strlen(repair->name));
    ftk_status rc = FTK_ANSWER(FTK_CORRUPT, "no state of compression fits");

    for (size_t i = 0; i < candidates_count(repair) && rc == FTK_CORRUPT; i++) {
        repair->tried = candidate_at(repair, i);
        if (repair->tried.source != repair->tree->id &&
            (unplaced || repair->tried.coll == repair->tree->id))
            rc = txn_statement(repair->txn, candidate_try, repair);
    }
    return rc;
}

/* Without the state, no value can be told from a bare one.  Unplaced ones stay as stored. */
static ftk_status
coll_abandon(const struct repair *repair)
{
    uint64_t keys = 0;
    ftk_status rc;

    if (!is_unplaced(repair, repair->name, strlen(repair->name))) {
        FTK_TRY(tree_keys(repair->txn, repair->tree, &keys));
        FTK_TRY(logged_clear(repair->txn, repair->tree));
    }
    FTK_TRY(coll_compressed_set(repair->txn, repair->tree, false));
    loss_report(repair, keys, "both copies of the state of its compression are lost");
out:
    return rc;
}

/* Restore the newest state of the collection, if it is certain that it applies.  Otherwise leave it
 * to state_adopt: an older catalog may lack the flag, and a lost layer may revive a deleted row. */
static ftk_status
state_restore(struct repair *repair)
{
    uint32_t in_stores = 0;
    bool found = false;

    for (size_t i = candidates_count(repair); i-- > 0;) {
        if (candidate_at(repair, i).coll == repair->tree->id) {
            repair->tried = candidate_at(repair, i);
            in_stores += repair->tried.in_store;
            found = true;
        }
    }
    if (!found || (in_stores < COMPRESS_STORES && !tree_is_compressed(repair->tree)))
        return FTK_ANSWER(FTK_CORRUPT, "the collection has no certain state");
    return rows_restore(repair);
}

/* Older values may have come back where the pass has been.  Its end would drop their dictionary. */
static ftk_status
pass_restart(const struct repair *repair)
{
    struct compress_state state;
    struct bound end;
    ftk_status rc;

    FTK_TRY(state_read(repair->txn, repair->tree->id, &state));
    if (state.pass_end.size == 0)
        goto out;
    FTK_TRY(bound_set_after_last(repair->txn, repair->tree, &end));
    state_pass_widen(&state, (kiln_slice){"", 0}, end.size > 0 ? &end : &state.pass_end);
    rc = state_write(repair->txn, &state);
out:
    return rc;
}

static ftk_status
coll_mend(void *context, kiln_coll coll, const struct tree *listed, const uint8_t *name,
          size_t name_size)
{
    struct repair *repair = context;
    ftk_status rc;

    if ((listed->flags & CATALOG_KEYS_ONLY) || extension_name_is_engines(name, name_size))
        return FTK_OK;
    (void)snprintf(repair->name, sizeof(repair->name), "%.*s", (int)name_size, (const char *)name);
    FTK_TRY(txn_tree(repair->txn, coll, &repair->tree));
    rc = state_restore(repair);
    if (rc == FTK_CORRUPT)
        rc = state_adopt(repair);
    if (rc == FTK_CORRUPT) {
        rc = tree_is_compressed(repair->tree) ? coll_abandon(repair) : FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    FTK_TRY(coll_compressed_set(repair->txn, repair->tree, true));
    FTK_TRY(values_mend(repair));
    rc = pass_restart(repair);
out:
    return rc;
}

/* Delete the rows of collections that are lost. */
static ftk_status
store_mend(kiln_txn *txn, uint32_t store)
{
    kiln_coll coll = 0;
    struct tree *tree;
    ftk_status rc;

    while ((rc = store_coll_next(txn, store, &coll)) == FTK_OK) {
        rc = txn_tree(txn, coll, &tree);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && !tree_is_compressed(tree)))
            rc = rows_delete(txn, coll);
        FTK_TRY(rc);
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
compress_mend(kiln_txn *txn, const char *unplaced_prefix, const struct extension_mend_calls *calls)
{
    struct repair repair = {.txn = txn, .calls = calls, .unplaced_prefix = unplaced_prefix};
    ftk_status rc;

    FTK_TRY(coll_each(txn, candidates_add, &repair));
    if (repair.candidates.size > 0)
        qsort(repair.candidates.bytes, candidates_count(&repair), sizeof(struct candidate),
              newest_first);
    if (repair.candidates.size > 0 || atomic_load(&txn->db->compression.used))
        FTK_TRY(coll_each(txn, coll_mend, &repair));
    for (uint32_t store = 0; store < COMPRESS_STORES; store++)
        FTK_TRY(store_mend(txn, store));
out:
    ftk_buffer_release(&repair.candidates);
    return rc;
}
