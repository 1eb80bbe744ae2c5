/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/dict_map.h -- a map from numbers to entries that versions of the dictionary
 * share.
 *
 * A copy costs nothing, and a change of it copies the nodes on one path: so what a definition costs
 * does not grow with what is defined already.  A tree over the bits of the numbers, the lowest
 * first; an entry lies as high as it is alone (Bagwell, Ideal Hash Trees, 2001).
 *
 * Entries and nodes are counted by who refers to them, in any thread.  Only the thread that makes a
 * version changes its maps.
 */
#ifndef ENGINE_DICT_MAP_H
#define ENGINE_DICT_MAP_H

#include <stdatomic.h>
#include <stdint.h>

#include "ftk/status.h"

/* The first member of what is shared. */
struct dict_entry {
    _Atomic uint32_t references;
    void (*end)(struct dict_entry *entry); /* releases what it refers to; NULL: nothing */
};
void dict_entry_retain(struct dict_entry *entry);
void dict_entry_release(struct dict_entry *entry); /* NULL is fine */

struct dict_node;
struct dict_map {
    struct dict_node *root;
    uint32_t count;
};
void dict_map_copy(struct dict_map *to, const struct dict_map *from);
void dict_map_release(struct dict_map *map);
/* NULL: none.  owner: borrowed from the map. */
void *dict_map_get(const struct dict_map *map, uint32_t key);
/* In place of another, if there is one.  owner: the caller's reference is moved.
 * errors: FTK_NOMEM, the map says what it said. */
ftk_status dict_map_put(struct dict_map *map, uint32_t key, struct dict_entry *entry);
ftk_status dict_map_remove(struct dict_map *map, uint32_t key);

/* Visit each key for which the maps do not share an entry.  A missing entry is NULL.  The cost
 * depends only on the nodes that they do not share. */
void dict_map_compare(const struct dict_map *before, const struct dict_map *after,
                      void (*visit)(void *context, uint32_t key, const void *before,
                                    const void *after),
                      void *context);

/* All entries, in no particular order.  The map does not change meanwhile. */
enum { DICT_MAP_LEVELS = 8 };
struct dict_walk {
    const struct dict_node *nodes[DICT_MAP_LEVELS];
    uint32_t next[DICT_MAP_LEVELS]; /* slot of each */
    uint32_t depth;
};
struct dict_walk dict_walk_begin(const struct dict_map *map);
void *dict_walk_next(struct dict_walk *walk); /* NULL: no further one */

#endif
