/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/cursor_handle.h -- the handles by which programs refer to cursors.
 *
 * A cursor is freed when its transaction ends, but the program may still call it or close it, even
 * after kiln_close.  So the program holds a handle instead of an address: the index of a slot in a
 * table of the process, and the slot's generation.  Closing a handle advances the generation, which
 * makes the handle stale.
 *
 *     bit 52: 1 | bits 24 to 51: generation | bits 0 to 23: index
 *
 * Bit 52 keeps a handle from looking like an address to a garbage collector, and the whole fits
 * into a JavaScript number.
 *
 * Invariants
 * 1. No handle is issued twice: a slot whose generations are used up is retired.
 * 2. Slots are never freed.  The table grows with the number of cursors that are open at one time,
 *    by 16 bytes for each.
 */
#ifndef ENGINE_CURSOR_HANDLE_H
#define ENGINE_CURSOR_HANDLE_H

#include "engine/tree/cursor.h"

enum {
    HANDLE_INDEX_BITS = 24,
    HANDLE_SLOTS_MAX = 1 << HANDLE_INDEX_BITS,
    HANDLE_CHUNK_SLOTS = 4096,
};

struct handle_slot {
    uint64_t state;      /* in use: its handle; free: its next generation and the next free slot */
    kiln_cursor *cursor; /* while it is in use */
};
extern struct handle_slot *cursor_handle_chunks[HANDLE_SLOTS_MAX / HANDLE_CHUNK_SLOTS];
/* The first chunk is static, so that resolving one of its handles takes a single dependent load. */
extern struct handle_slot cursor_handle_first[HANDLE_CHUNK_SLOTS]
    __attribute__((visibility("hidden")));
/* What a stale handle resolves to: a cursor without a transaction.  It is never written. */
extern kiln_cursor cursor_ended;

/* Give a cursor a handle, which cursor_handle_close takes back.  errors: FTK_NOMEM. */
ftk_status cursor_handle_open(kiln_cursor *cursor, kiln_cursor **handle_out);
/* Close the cursor, and its owner if it has one.  NULL and stale handles are ignored. */
void cursor_handle_close(kiln_cursor *handle);
/* The transaction ends: close its cursors that have a handle, and detach the others. */
void cursors_end(kiln_txn *txn);

static inline struct handle_slot *
cursor_handle_slot(uint64_t number)
{
    uint32_t index = (uint32_t)(number % HANDLE_SLOTS_MAX);

    return __atomic_load_n(&cursor_handle_chunks[index / HANDLE_CHUNK_SLOTS], __ATOMIC_ACQUIRE) +
           index % HANDLE_CHUNK_SLOTS;
}

static inline kiln_cursor *
cursor_resolve(const kiln_cursor *handle)
{
    uintptr_t number = (uintptr_t)handle;
    const struct handle_slot *slot = &cursor_handle_first[number % HANDLE_CHUNK_SLOTS];

    /* The state includes the whole index, so a handle of another chunk cannot match here. */
    if (FTK_LIKELY(__atomic_load_n(&slot->state, __ATOMIC_RELAXED) == number))
        return slot->cursor;
    slot = cursor_handle_slot(number);
    return __atomic_load_n(&slot->state, __ATOMIC_RELAXED) == number ? slot->cursor : &cursor_ended;
}

#endif
