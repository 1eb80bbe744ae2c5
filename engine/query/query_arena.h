/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_arena.h -- allocations that never move and are freed together. */
#ifndef ENGINE_QUERY_ARENA_H
#define ENGINE_QUERY_ARENA_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "ftk/status.h"

struct query_chunk;

/* All zero is an empty arena. */
struct query_arena {
    struct query_chunk *chunks; /* the newest is first */
    uint8_t *free;
    size_t left; /* bytes at `free` */
    size_t used; /* bytes handed out */
};

ftk_status query_arena_grow(struct query_arena *arena, size_t size);
/* Free all allocations, but keep one small chunk for reuse. */
void query_arena_reset(struct query_arena *arena);
void query_arena_release(struct query_arena *arena);

/* Uninitialised memory, aligned to 8 bytes and never NULL.  errors: FTK_NOMEM. */
static inline ftk_status
query_arena_alloc(struct query_arena *arena, size_t size, void **memory_out)
{
    size = (size + 7) & ~(size_t)7;
    if (FTK_UNLIKELY(size >= arena->left)) {
        ftk_status rc = query_arena_grow(arena, size);
        if (rc != FTK_OK)
            return rc;
    }
    *memory_out = arena->free;
    arena->free += size;
    arena->left -= size;
    arena->used += size;
    return FTK_OK;
}

/* The same, zeroed. */
ftk_status query_arena_zalloc(struct query_arena *arena, size_t size, void **memory_out);

/* Replace *bytes_inout with a copy in the arena. */
static inline ftk_status
query_arena_copy(struct query_arena *arena, size_t size, const void **bytes_inout)
{
    void *copy;
    ftk_status rc = query_arena_alloc(arena, size, &copy);

    if (rc != FTK_OK)
        return rc;
    if (size > 0)
        memcpy(copy, *bytes_inout, size);
    *bytes_inout = copy;
    return FTK_OK;
}

#define QUERY_NEW(arena, pp, n) query_arena_zalloc((arena), sizeof(**(pp)) * (n), (void **)(pp))

#endif
