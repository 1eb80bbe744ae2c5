/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_suspects.c -- unique indexes: whose values are suspect.
 *
 * Uniqueness is a promise about what is committed.  So it is judged at the commit, and does not
 * depend on how changes were gathered on the way: a transaction may move a million records through
 * each other's values as long as its end is unique.
 *
 * 1. Values are suspect when an entry was put beside another entry with the same values.  If two
 *    records have the same values at the commit, their values are suspect: what the transaction
 *    began from is unique, so it put one of the two entries while the other was there.
 * 2. Suspects are kept by number of index and by values, not by position in the dictionary.  One
 *    too many does no harm: the judgement looks again.
 * 3. They are kept by the savepoint that they were noted behind (a scope).  Its rollback takes them
 *    away, for it takes the entries away.  Those of the scopes around it that were acquitted behind
 *    it are suspect again then: the rollback may bring the state back in which two records had
 *    these values.  What was acquitted in its own scope is forgotten.
 * 4. Nobody tells of a released savepoint.  So scopes are compared with the number of open
 *    savepoints (scopes_settle) before the next one is set, and before they are used.
 * 5. Suspects of a scope that are none any more are dropped when their memory passes
 *    SUSPECT_BYTES_MAX.  If that does not help, `all` takes their place: the judgement walks the
 *    whole index.
 */
#include <string.h>

#include "engine/records/store/records_state.h"
#include "ftk/mem.h"

enum { SUSPECT_BYTES_MAX = 4 << 20 };

/* ---- scopes ---------------------------------------------------------------------------------- */

static uint32_t
scope_end(const struct index_suspects *suspects, uint32_t scope)
{
    return scope + 1 < suspects->scope_count ? suspects->scopes[scope + 1].first
                                             : suspects->values.count;
}

static size_t
key_offset(const struct index_batch *values, uint32_t number)
{
    return number < values->count ? values->changes[number].offset : values->keys_bytes;
}

static void
values_remove(struct index_batch *values, uint32_t first, uint32_t end)
{
    size_t to = key_offset(values, first), from = key_offset(values, end);

    FTK_ASSERT(first <= end && end <= values->count && to <= from);
    if (first == end)
        return;
    memmove(values->keys + to, values->keys + from, values->keys_bytes - from);
    values->keys_bytes -= from - to;
    for (uint32_t i = end; i < values->count; i++) {
        values->changes[first + i - end] = values->changes[i];
        values->changes[first + i - end].offset -= (uint32_t)(from - to);
    }
    values->count -= end - first;
}

static void
scope_values_remove(struct index_suspects *suspects, uint32_t scope)
{
    uint32_t first = suspects->scopes[scope].first, end = scope_end(suspects, scope);

    values_remove(&suspects->values, first, end);
    for (uint32_t i = scope + 1; i < suspects->scope_count; i++)
        suspects->scopes[i].first -= end - first;
}

/* Its values become those of the scope before it, unless they were removed. */
static void
scope_remove(struct index_suspects *suspects, uint32_t scope)
{
    FTK_ASSERT(scope < suspects->scope_count);
    suspects->scope_count--;
    memmove(suspects->scopes + scope, suspects->scopes + scope + 1,
            (suspects->scope_count - scope) * sizeof(*suspects->scopes));
}

/* Rule 4: `depth` savepoints are open. */
static void
scopes_settle(struct index_suspects *suspects, uint32_t depth)
{
    struct suspects_scope *scope;

    for (uint32_t i = suspects->scope_count; i-- > 0;) {
        scope = &suspects->scopes[i];
        if (scope->depth > depth)
            scope->depth = depth;
        if (scope->acquitted != SCOPE_SUSPECT && scope->acquitted > depth)
            scope->acquitted = depth;
        if (scope->acquitted == scope->depth) {
            scope_values_remove(suspects, i);
            scope_remove(suspects, i);
        }
    }
    for (uint32_t i = suspects->scope_count; i-- > 1;) {
        scope = &suspects->scopes[i];
        if (scope->depth == scope[-1].depth) {
            FTK_ASSERT(scope->acquitted == scope[-1].acquitted);
            scope[-1].all |= scope->all;
            scope_remove(suspects, i);
        }
    }
}

/* The scope of the newest savepoint, made when it is missing. */
static ftk_status
scope_of(struct index_suspects *suspects, uint32_t depth, struct suspects_scope **scope_out)
{
    uint32_t capacity = suspects->scope_capacity + 4;
    void *memory = suspects->scopes;
    struct suspects_scope *last;
    ftk_status rc = FTK_OK;

    scopes_settle(suspects, depth);
    last = suspects->scope_count > 0 ? &suspects->scopes[suspects->scope_count - 1] : NULL;
    if (last != NULL && last->depth == depth) {
        *scope_out = last;
        goto out;
    }
    if (suspects->scope_count == suspects->scope_capacity) {
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*suspects->scopes)));
        suspects->scopes = memory;
        suspects->scope_capacity = capacity;
    }
    *scope_out = &suspects->scopes[suspects->scope_count++];
    **scope_out = (struct suspects_scope){
        .depth = depth, .acquitted = SCOPE_SUSPECT, .first = suspects->values.count};
out:
    return rc;
}

/* ---- by index -------------------------------------------------------------------------------- */

static struct index_suspects *
suspects_find(const struct records_txn *state, kiln_index number)
{
    for (uint32_t i = 0; i < state->suspect_count; i++)
        if (state->suspects[i].number == number)
            return &state->suspects[i];
    return NULL;
}

static ftk_status
suspects_of(struct records_txn *state, kiln_index number, struct index_suspects **suspects_out)
{
    void *memory = state->suspects;
    uint32_t capacity = state->suspect_capacity + 4;
    ftk_status rc = FTK_OK;

    *suspects_out = suspects_find(state, number);
    if (*suspects_out != NULL)
        return FTK_OK;
    if (state->suspect_count == state->suspect_capacity) {
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->suspects)));
        state->suspects = memory;
        state->suspect_capacity = capacity;
    }
    *suspects_out = &state->suspects[state->suspect_count++];
    **suspects_out = (struct index_suspects){.number = number};
out:
    return rc;
}

static void
suspects_drop(struct records_txn *state, struct index_suspects *suspects)
{
    index_batch_release(&suspects->values);
    ftk_free(suspects->scopes);
    *suspects = state->suspects[--state->suspect_count];
}

void
index_suspects_release(struct records_txn *state)
{
    while (state->suspect_count > 0)
        suspects_drop(state, &state->suspects[0]);
    ftk_free(state->suspects);
    state->suspects = NULL;
    state->suspect_capacity = 0;
}

void
index_suspects_settle(struct records_txn *state)
{
    for (uint32_t i = 0; i < state->suspect_count; i++)
        scopes_settle(&state->suspects[i], extension_txn_depth(state->txn));
}

void
index_suspects_rollback(struct records_txn *state, uint32_t depth)
{
    for (uint32_t i = 0; i < state->suspect_count; i++) {
        struct index_suspects *suspects = &state->suspects[i];
        uint32_t count = suspects->scope_count;
        while (count > 0 && suspects->scopes[count - 1].depth > depth) {
            scope_values_remove(suspects, --count);
            scope_remove(suspects, count);
        }
        while (count-- > 0)
            if (suspects->scopes[count].acquitted > depth)
                suspects->scopes[count].acquitted = SCOPE_SUSPECT;
    }
}

/* ---- note ------------------------------------------------------------------------------------ */

static size_t
batch_bytes(const struct index_batch *batch)
{
    return batch->keys_bytes + batch->count * sizeof(struct index_change);
}

/* A part of a batch, borrowed. */
static struct index_batch
scope_values(const struct index_suspects *suspects, uint32_t scope)
{
    uint32_t first = suspects->scopes[scope].first, end = scope_end(suspects, scope);

    return (struct index_batch){.keys = suspects->values.keys,
                                .keys_bytes = key_offset(&suspects->values, end) -
                                              key_offset(&suspects->values, first),
                                .changes = end > first ? suspects->values.changes + first : NULL,
                                .count = end - first};
}

struct conflict {
    struct records_txn *state;
    const struct dict_index *index;
};

static ftk_status
conflict_fail(void *context, const uint64_t ids[2])
{
    const struct conflict *conflict = context;

    conflict->state->duplicate_id = ids[0] > ids[1] ? ids[0] : ids[1];
    conflict->state->duplicate_container = conflict->index->container;
    return index_conflict_fail(conflict->index, ids);
}

/* Judge each.  left NULL: the first conflict is an error; else it gets those that are conflicts. */
static ftk_status
values_judge(struct records_txn *state, const struct dict_index *index,
             const struct index_batch *values, struct index_batch *left)
{
    const struct ftk_sort_item *order;
    kiln_cursor *cursor = NULL;
    uint64_t ids[2];
    uint32_t count;
    bool conflict;
    ftk_status rc;

    FTK_TRY(index_sort(&state->sorter, values, &order, &count));
    FTK_TRY(kiln_cursor_open(state->txn, index->coll, 0, &cursor));
    for (uint32_t i = 0; i < count; i++) {
        const struct index_change *change = &values->changes[order[i].index];
        kiln_slice of = {values->keys + change->offset, change->values_bytes};
        FTK_TRY(index_unique_judge(state, index, cursor, of,
                                   (change->flags & INDEX_CHANGE_TRUNCATED) != 0, ids, &conflict));
        if (conflict && left == NULL)
            FTK_TRY(conflict_fail(&(struct conflict){state, index}, ids));
        if (conflict)
            FTK_TRY(index_batch_copy(left, values, change, 0));
    }
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* Rule 5, of the last scope. */
static ftk_status
suspects_bound(struct records_txn *state, const struct dict_index *index,
               struct index_suspects *suspects)
{
    uint32_t last = suspects->scope_count - 1;
    struct index_batch values = scope_values(suspects, last);
    struct index_batch left = {0};
    ftk_status rc = FTK_OK;

    if (batch_bytes(&values) < SUSPECT_BYTES_MAX)
        return FTK_OK;
    FTK_TRY(values_judge(state, index, &values, &left));
    suspects->scopes[last].all = true; /* until they are in place again */
    scope_values_remove(suspects, last);
    if (batch_bytes(&left) < SUSPECT_BYTES_MAX / 2) {
        for (uint32_t i = 0; i < left.count; i++)
            FTK_TRY(index_batch_copy(&suspects->values, &left, &left.changes[i], 0));
        suspects->scopes[last].all = false;
    }
out:
    index_batch_release(&left);
    return rc;
}

ftk_status
index_unique_note(struct records_txn *state, const struct dict_index *index,
                  const struct index_batch *batch, const struct ftk_sort_item *order,
                  uint32_t count)
{
    struct index_suspects *suspects = suspects_find(state, index->number);
    struct suspects_scope *scope = NULL;
    const struct index_change *last = NULL;
    kiln_cursor *cursor = NULL;
    bool other;
    ftk_status rc = FTK_OK;

    FTK_ASSERT((index->flags & KILN_UNIQUE) != 0 && count <= batch->count);
    if (suspects != NULL)
        FTK_TRY(scope_of(suspects, extension_txn_depth(state->txn), &scope));
    if (scope != NULL && scope->all)
        goto out;
    for (uint32_t i = 0; i < count; i++) {
        const struct index_change *change = &batch->changes[order[i].index];
        kiln_slice values = {batch->keys + change->offset, change->values_bytes};
        if ((change->flags & (INDEX_CHANGE_DELETE | INDEX_CHANGE_MISSING)) != 0)
            continue;
        if ((change->flags & INDEX_CHANGE_FRESH) != 0)
            continue;
        if (last != NULL && last->values_bytes == values.size &&
            memcmp(batch->keys + last->offset, values.data, values.size) == 0)
            continue;
        last = change;
        if (cursor == NULL)
            FTK_TRY(kiln_cursor_open(state->txn, index->coll, 0, &cursor));
        FTK_TRY(index_unique_shared(state, index, cursor, values, &other));
        if (other && scope == NULL) { /* every savepoint visits the indexes that are listed */
            FTK_TRY(suspects_of(state, index->number, &suspects));
            FTK_TRY(scope_of(suspects, extension_txn_depth(state->txn), &scope));
        }
        if (other)
            FTK_TRY(index_batch_values(&suspects->values, batch, change));
    }
    if (scope != NULL)
        rc = suspects_bound(state, index, suspects);
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* ---- judge ----------------------------------------------------------------------------------- */

static ftk_status
scope_judge(struct records_txn *state, const struct dict_index *index,
            const struct index_suspects *suspects, uint32_t scope)
{
    struct index_batch values = scope_values(suspects, scope);

    if (suspects->scopes[scope].all)
        return index_unique_walk(state, index, conflict_fail, &(struct conflict){state, index});
    return values.count == 0 ? FTK_OK : values_judge(state, index, &values, NULL);
}

/* index NULL: it was dropped, and a rollback may bring it back.  The last scope comes first: there
 * is the conflict of a program that tries record after record, each behind a savepoint. */
static ftk_status
suspects_judge(struct records_txn *state, const struct dict_index *index,
               struct index_suspects *suspects)
{
    uint32_t depth = extension_txn_depth(state->txn);
    ftk_status rc = FTK_OK;

    scopes_settle(suspects, depth);
    for (uint32_t i = suspects->scope_count; i-- > 0;) {
        if (suspects->scopes[i].acquitted != SCOPE_SUSPECT)
            continue;
        if (index != NULL)
            FTK_TRY(scope_judge(state, index, suspects, i));
        suspects->scopes[i].acquitted = depth;
    }
    scopes_settle(suspects, depth);
    if (suspects->scope_count == 0)
        suspects_drop(state, suspects);
out:
    return rc;
}

ftk_status
index_suspects_judge(struct records_txn *state, const struct dict_index *index)
{
    struct index_suspects *suspects = suspects_find(state, index->number);

    return suspects == NULL ? FTK_OK : suspects_judge(state, index, suspects);
}

ftk_status
records_unique_judge(struct records_txn *state)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(state->pending_bytes == 0); /* what is gathered may be a conflict too */
    /* From the last on: what is dropped gets the last one's place. */
    for (uint32_t i = state->suspect_count; i-- > 0;)
        FTK_TRY(suspects_judge(state, dict_index_of(state->dict, state->suspects[i].number),
                               &state->suspects[i]));
out:
    return rc;
}
