/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_scopes.c -- the dictionary that a rollback brings back.
 *
 * A dictionary never changes, so to remember one costs a reference.  Scopes ascend by depth, and a
 * savepoint has the dictionary of the last scope that is not deeper than it.  Nobody tells of a
 * released savepoint, so scopes as deep as the next one are dropped before that is set.
 */
#include "engine/records/store/records_state.h"
#include "ftk/mem.h"

static void
scopes_drop(struct records_txn *state, uint32_t depth)
{
    while (state->scope_count > 0 && state->scopes[state->scope_count - 1].depth >= depth)
        dict_release(state->scopes[--state->scope_count].dict);
}

/* With so many savepoints open, before any later change. */
static struct dict *
scope_dict(const struct records_txn *state)
{
    return state->scope_count == 0 ? state->dict_first : state->scopes[state->scope_count - 1].dict;
}

ftk_status
records_scope_begin(struct records_txn *state)
{
    uint32_t depth = extension_txn_depth(state->txn);
    uint32_t capacity = state->scope_capacity == 0 ? 4 : 2 * state->scope_capacity;
    void *memory = state->scopes;
    ftk_status rc = FTK_OK;

    scopes_drop(state, depth); /* of savepoints that were released */
    if (scope_dict(state) == state->dict)
        goto out;
    if (state->scope_count == state->scope_capacity) {
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*state->scopes)));
        state->scopes = memory;
        state->scope_capacity = capacity;
    }
    state->scopes[state->scope_count++] = (struct records_scope){depth, state->dict};
    if (state->dict != NULL)
        dict_retain(state->dict);
out:
    return rc;
}

void
records_scope_rollback(struct records_txn *state, uint32_t depth)
{
    struct dict *dict;

    scopes_drop(state, depth + 1);
    dict = scope_dict(state);
    if (dict != NULL)
        dict_retain(dict);
    scopes_drop(state, depth);
    records_dict_restore(state, dict);
}

void
records_scopes_end(struct records_txn *state)
{
    scopes_drop(state, 0);
    dict_release(state->dict_first);
    state->dict_first = NULL;
}
