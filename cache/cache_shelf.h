/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_shelf.h -- one bucket of the hash table of excerpts.  The caller locks it.
 *
 *     | count | label 0 | label 1 | ... ->      free      <- ... | body 1 | body 0 |
 *
 * A *label* has what a search and an eviction need.  A *body* is a page's name, a key and a value.
 * Both are in the order of their arrival, without gaps.  Zeroed memory is an empty shelf.
 */
#ifndef CACHE_SHELF_H
#define CACHE_SHELF_H

#include "cache/cache_excerpts.h"

enum { SHELF_HEAT_GAIN = 32 }; /* of a hit: so many evictions in its shelf spare the excerpt */

struct shelf {
    struct cache *cache; /* is told about evictions */
    struct shelf_head *head;
    uint32_t bytes;
};

/* The low bits choose the shelf. */
static inline uint64_t
shelf_page_hash(uint64_t page_id)
{
    const uint64_t mixed = page_id * UINT64_C(0x9e3779b97f4a7c15);

    return (mixed ^ mixed >> 32) * UINT64_C(0xd6e8feb86659fd93) >> 16;
}

uint64_t shelf_hash(const struct cache_excerpt *excerpt); /* of its question */
size_t shelf_size(const struct cache_excerpt *excerpt);   /* the bytes that it takes */

/* Point *excerpt_inout at the answer in the shelf, and add to its heat.  False: it is not there. */
bool shelf_find(struct shelf shelf, uint64_t hash, struct cache_excerpt *excerpt_inout);
/* Add an excerpt that is not there.  If the shelf is full, the coldest eighth of it is evicted. */
void shelf_put(struct shelf shelf, uint64_t hash, const struct cache_excerpt *excerpt,
               uint8_t heat);
void shelf_drop(struct shelf shelf, uint64_t page_id); /* all excerpts of that page */
/* Move the excerpts whose page hash has `bits` under `mask`. */
void shelf_move(struct shelf from, struct shelf to, uint64_t mask, uint64_t bits);
/* Assert its layout, and call `each` for every excerpt. */
void shelf_check(struct shelf shelf, void (*each)(struct shelf shelf, uint64_t page_id));

#endif
