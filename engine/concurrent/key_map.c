/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/key_map.c -- see engine/concurrent/key_map.h. */
#include "engine/concurrent/key_map.h"

#include "ftk/mem.h"

enum {
    CHUNK_BYTES_MIN = 1000, /* enough for a few keys, and still a fast allocation */
    CHUNK_BYTES_MAX = 256 << 10,
    ALIGNMENT = sizeof(void *),
};

struct arena_chunk {
    struct arena_chunk *older;
    uint8_t bytes[];
};

/* Each chunk doubles the arena, up to a limit.  A large request gets a chunk of its own. */
ftk_status
arena_alloc(struct arena *arena, size_t size, void **memory_out)
{
    size = (size / ALIGNMENT + 1) * ALIGNMENT;
    *memory_out = NULL;
    if (size <= arena->free_bytes) {
        *memory_out = arena->free;
        arena->free += size;
        arena->free_bytes -= size;
        return FTK_OK;
    }
    size_t capacity = arena->bytes < CHUNK_BYTES_MAX ? arena->bytes : CHUNK_BYTES_MAX;
    struct arena_chunk *chunk;

    if (capacity < CHUNK_BYTES_MIN)
        capacity = CHUNK_BYTES_MIN;
    if (size > capacity / 4)
        capacity = size;
    const ftk_status rc = ftk_alloc(sizeof(*chunk) + capacity, (void **)&chunk);

    if (rc != FTK_OK)
        return rc;
    chunk->older = arena->chunks;
    arena->chunks = chunk;
    arena->bytes += capacity;
    if (capacity > size) {
        arena->free = chunk->bytes + size;
        arena->free_bytes = capacity - size;
    }
    *memory_out = chunk->bytes;
    return FTK_OK;
}

void
arena_release(struct arena *arena)
{
    for (struct arena_chunk *chunk = arena->chunks, *older; chunk != NULL; chunk = older) {
        older = chunk->older;
        ftk_free(chunk);
    }
    *arena = (struct arena){0};
}

void
key_map_init(struct key_map *map)
{
    *map = (struct key_map){.head.next = map->first, .height = 1};
}

/* Find the last node before a position on each level.  Returns the node at it, or NULL. */
static struct key_node *
search(struct key_map *map, struct position position, struct key_node *before[KEY_MAP_HEIGHT])
{
    struct key_node *node = &map->head;
    int order = 1;

    FTK_ASSERT(map->height > 0);
    for (uint32_t level = map->height; level-- > 0;) {
        for (;; node = node->next[level]) {
            const struct key_node *next = node->next[level];

            order = next == NULL ? 1 : position_compare(next->position, position);
            if (order >= 0)
                break;
        }
        before[level] = node;
    }
    return order == 0 ? node->next[0] : NULL;
}

struct key_node *
key_map_floor(struct key_map *map, struct position position, bool *exact_out)
{
    struct key_node *before[KEY_MAP_HEIGHT];
    struct key_node *node = search(map, position, before);

    *exact_out = node != NULL;
    return node != NULL ? node : before[0];
}

static struct key_marks
marks_in_gap(const struct key_node *node)
{
    return (struct key_marks){.at = node->marks.gap, .gap = node->marks.gap};
}

struct key_marks
key_map_get(struct key_map *map, struct position position)
{
    bool exact;
    const struct key_node *node = key_map_floor(map, position, &exact);

    return exact ? node->marks : marks_in_gap(node);
}

/* A quarter of the nodes of each level reach the next.  The keys have no influence on that. */
static uint32_t
height_draw(struct key_map *map)
{
    uint64_t bits = ++map->insertions * UINT64_C(0x9e3779b97f4a7c15);
    uint32_t height = 1;

    bits = (bits ^ bits >> 32) * UINT64_C(0xd6e8feb86659fd93) >> 32;
    for (; bits % 4 == 0 && height < KEY_MAP_HEIGHT; bits /= 4)
        height++;
    return height;
}

ftk_status
key_map_insert(struct key_map *map, struct arena *arena, struct position position,
               struct key_node **node_out, bool *is_new_out)
{
    struct key_node *before[KEY_MAP_HEIGHT];
    struct key_node *node = search(map, position, before);

    *node_out = node;
    *is_new_out = false;
    if (node != NULL)
        return FTK_OK;
    const uint32_t height = height_draw(map);
    const size_t bytes = sizeof(*node) + height * sizeof(struct key_node *) + position.key.size;
    const ftk_status rc = arena_alloc(arena, bytes, (void **)&node);

    if (rc != FTK_OK)
        return rc;
    while (map->height < height)
        before[map->height++] = &map->head;
    node->next = (struct key_node **)(node + 1);
    position.key.data = memcpy(node->next + height, position.key.data, position.key.size);
    node->position = position;
    node->marks = marks_in_gap(before[0]);
    node->prev = before[0];
    if (before[0]->next[0] != NULL)
        before[0]->next[0]->prev = node;
    for (uint32_t level = 0; level < height; level++) {
        node->next[level] = before[level]->next[level];
        before[level]->next[level] = node;
    }
    *node_out = node;
    *is_new_out = true;
    return FTK_OK;
}

void
key_map_remove(struct key_map *map, struct key_node *node)
{
    struct key_node *before[KEY_MAP_HEIGHT];
    const struct key_node *found = search(map, node->position, before);

    FTK_ASSERT(found == node);
    if (node->next[0] != NULL)
        node->next[0]->prev = node->prev;
    for (uint32_t level = 0; level < map->height && before[level]->next[level] == node; level++)
        before[level]->next[level] = node->next[level];
}
