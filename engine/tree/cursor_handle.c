/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/cursor_handle.c -- see engine/tree/cursor_handle.h.
 *
 * Free slots are kept in lock-free stacks, so readers take no lock and a fork leaves none held.
 * The transaction's address selects the stack, which keeps threads off each other's cache lines.
 *
 * The table outlives every database, so it bypasses two test facilities: its memory is not counted
 * by ftk/mem.h, and its atomic operations are compiler built-ins, which are not scheduling points.
 */
#include "engine/tree/cursor_handle.h"

#include <stdlib.h>

enum {
    LINE_BYTES = 64,
    LINE_SLOTS = LINE_BYTES / sizeof(struct handle_slot),
    STACK_BITS = 5,
};
#define HANDLE_TAG (UINT64_C(1) << 52)
#define INDEX_MASK ((uint64_t)HANDLE_SLOTS_MAX - 1)
#define GENERATION_MASK (HANDLE_TAG - 1 - INDEX_MASK)

/* The low bits of `top` are the index of a free slot, or 0.  The others count changes, so that a
 * pop fails if the same slot was popped and pushed meanwhile. */
struct free_stack {
    alignas(LINE_BYTES) uint64_t top;
};

alignas(LINE_BYTES) struct handle_slot cursor_handle_first[HANDLE_CHUNK_SLOTS];
struct handle_slot *cursor_handle_chunks[HANDLE_SLOTS_MAX / HANDLE_CHUNK_SLOTS] = {
    cursor_handle_first};
kiln_cursor cursor_ended = {.renewed = true};

static struct free_stack stacks[1 << STACK_BITS];
static uint64_t slots_used = LINE_SLOTS; /* index 0 ends a stack */

static struct free_stack *
stack_of(const kiln_txn *txn)
{
    return &stacks[(uintptr_t)txn * UINT64_C(0x9e3779b97f4a7c15) >> (64 - STACK_BITS)];
}

static bool
top_replace(struct free_stack *stack, uint64_t top, uint64_t index)
{
    return __atomic_compare_exchange_n(&stack->top, &top, (top | INDEX_MASK) + 1 + index, true,
                                       __ATOMIC_ACQ_REL, __ATOMIC_RELAXED);
}

static void
stack_push(struct free_stack *stack, uint64_t index, uint64_t generation)
{
    uint64_t top;

    do {
        top = __atomic_load_n(&stack->top, __ATOMIC_RELAXED);
        __atomic_store_n(&cursor_handle_slot(index)->state, generation | (top & INDEX_MASK),
                         __ATOMIC_RELAXED);
    } while (!top_replace(stack, top, index));
}

/* Returns the handle for the slot, or 0 if the stack is empty. */
static uint64_t
stack_pop(struct free_stack *stack)
{
    uint64_t top, state;

    do {
        top = __atomic_load_n(&stack->top, __ATOMIC_ACQUIRE);
        if ((top & INDEX_MASK) == 0)
            return 0;
        state = __atomic_load_n(&cursor_handle_slot(top)->state, __ATOMIC_RELAXED);
    } while (!top_replace(stack, top, state & INDEX_MASK));
    return HANDLE_TAG | (state & GENERATION_MASK) | (top & INDEX_MASK);
}

/* Add one cache line of unused slots. */
static ftk_status
stack_refill(struct free_stack *stack)
{
    const size_t bytes = HANDLE_CHUNK_SLOTS * sizeof(struct handle_slot);
    uint64_t first = __atomic_fetch_add(&slots_used, LINE_SLOTS, __ATOMIC_RELAXED);
    struct handle_slot **place, *chunk, *none = NULL;

    if (first >= HANDLE_SLOTS_MAX)
        return FTK_FAIL(FTK_NOMEM, "cannot open a cursor: the limit is %d in one process",
                        HANDLE_SLOTS_MAX);
    place = &cursor_handle_chunks[first / HANDLE_CHUNK_SLOTS];
    if (__atomic_load_n(place, __ATOMIC_ACQUIRE) == NULL) {
        chunk = aligned_alloc(LINE_BYTES, bytes);
        if (chunk == NULL)
            return FTK_FAIL(FTK_NOMEM, "cannot open a cursor: out of memory");
        if (!__atomic_compare_exchange_n(place, &none, chunk, false, __ATOMIC_ACQ_REL,
                                         __ATOMIC_ACQUIRE))
            free(chunk);
    }
    for (uint64_t index = first; index < first + LINE_SLOTS; index++)
        stack_push(stack, index, 0);
    return FTK_OK;
}

ftk_status
cursor_handle_open(kiln_cursor *cursor, kiln_cursor **handle_out)
{
    struct free_stack *stack = stack_of(cursor->txn);
    struct handle_slot *slot;
    uint64_t number;

    *handle_out = NULL;
    while ((number = stack_pop(stack)) == 0) {
        ftk_status rc = stack_refill(stack);
        if (rc != FTK_OK)
            return rc;
    }
    slot = cursor_handle_slot(number);
    slot->cursor = cursor;
    __atomic_store_n(&slot->state, number, __ATOMIC_RELAXED);
    cursor->handle = (kiln_cursor *)(uintptr_t)number; /* NOLINT(performance-no-int-to-ptr) */
    *handle_out = cursor->handle;
    return FTK_OK;
}

void
cursor_handle_close(kiln_cursor *handle)
{
    uint64_t number = (uintptr_t)handle;
    uint64_t generation = (number + HANDLE_SLOTS_MAX) & GENERATION_MASK;
    void (*owner_free)(void *owner);
    kiln_cursor *cursor;
    void *owner;

    if (handle == NULL)
        return;
    FTK_ASSERT((number & ~(HANDLE_TAG - 1)) == HANDLE_TAG); /* not the address of a cursor */
    cursor = cursor_resolve(handle);
    if (cursor == &cursor_ended)
        return;
    if (generation != 0)
        stack_push(stack_of(cursor->txn), number & INDEX_MASK, generation);
    else
        __atomic_store_n(&cursor_handle_slot(number)->state, 0, __ATOMIC_RELAXED);
    owner = cursor->owner;
    owner_free = cursor->owner_free;
    cursor_close(cursor);
    if (owner != NULL)
        owner_free(owner);
}

void
cursors_end(kiln_txn *txn)
{
    while (txn->cursors != NULL) {
        if (txn->cursors->handle != NULL)
            cursor_handle_close(txn->cursors->handle);
        else
            cursor_detach(txn->cursors);
    }
}
