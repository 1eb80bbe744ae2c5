/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/concurrent/key_map.h -- gives a mark to every possible key of every collection.
 *
 * A *position* is a collection and a key.  The empty key is the start of its collection, so
 * (c + 1, "") is the open end of collection c.  The map is a skip list of positions.  A node has a
 * mark for its own position, and one for the *gap* up to the next node.  0 means unmarked.
 *
 *     node        b         f         k         p
 *     at          1         2         0         2         [b, k) has mark 1, except f; p has 2
 *     gap           1 1 1     1 1 1     0 0 0     0 0 0
 *
 * A new node takes both marks from the gap that it splits, so an insertion changes no mark.
 */
#ifndef ENGINE_KEY_MAP_H
#define ENGINE_KEY_MAP_H

#include "ftk/bytes.h"
#include "ftk/status.h"
#include "kiln.h"

enum { KEY_MAP_HEIGHT = 12 }; /* for 4^12 nodes */

struct position {
    kiln_coll coll;
    kiln_slice key;
};

/* A value that the transaction has put.  It is in memory, or in the spool. */
struct own_value {
    uint8_t *bytes;  /* NULL: in the spool */
    uint64_t offset; /* in the spool */
    uint32_t size, capacity;
};

struct key_marks {
    uint8_t at, gap;
    struct own_value value; /* only the write set has values */
};

struct key_node {
    struct position position;
    struct key_marks marks;
    struct key_node *prev;  /* NULL: this is the head, which precedes every position */
    struct key_node **next; /* one for each of its levels */
};

/* Memory that is freed all at once.  All zero is an empty arena. */
struct arena {
    struct arena_chunk *chunks;
    uint8_t *free;
    size_t free_bytes;
    size_t bytes; /* of all chunks */
};

struct key_map {
    struct key_node head;
    struct key_node *first[KEY_MAP_HEIGHT]; /* head.next */
    uint32_t height;
    uint32_t insertions;
};

ftk_status arena_alloc(struct arena *arena, size_t size, void **memory_out);
void arena_release(struct arena *arena);

static inline int
position_compare(struct position a, struct position b)
{
    if (a.coll != b.coll)
        return a.coll < b.coll ? -1 : 1;
    return ftk_bytes_compare(a.key.data, a.key.size, b.key.data, b.key.size);
}

/* The position of an upper bound, which is open if its data is NULL. */
static inline struct position
position_of_end(kiln_coll coll, kiln_slice high)
{
    return high.data != NULL ? (struct position){coll, high} : (struct position){coll + 1, {"", 0}};
}

/* The upper bound of the gap after a node, within the node's collection. */
static inline kiln_slice
key_node_gap_end(const struct key_node *node)
{
    const struct position next = node->next[0]->position;

    return next.coll == node->position.coll ? next.key : (kiln_slice){NULL, 0};
}

void key_map_init(struct key_map *map);
/* The last node at or before a position, or the head. */
struct key_node *key_map_floor(struct key_map *map, struct position position, bool *exact_out);
/* The marks that a node at this position has, or would have. */
struct key_marks key_map_get(struct key_map *map, struct position position);
/* Find or insert a node.  The key is copied.  errors: FTK_NOMEM. */
ftk_status key_map_insert(struct key_map *map, struct arena *arena, struct position position,
                          struct key_node **node_out, bool *is_new_out);
void key_map_remove(struct key_map *map, struct key_node *node);

#endif
