/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/node_pack.h -- the entries of neighbouring leaves and new ones, packed into new
 * pages.
 *
 * A pack holds entries in ascending order, each with its whole key and a copy of its value.  So it
 * can be cut anywhere, and each page gets the prefix that suits its own entries.  The leaves are
 * only read: a pack that turns out to be of no use is forgotten, and nothing has to be taken back.
 */
#ifndef ENGINE_NODE_PACK_H
#define ENGINE_NODE_PACK_H

#include "engine/page/node.h"

struct node_pack {
    uint8_t *bytes;  /* entry i, its key and then its value, is [at[i], at[i + 1]) */
    uint32_t *at;    /* count + 1 of them */
    uint16_t *sizes; /* of keys that have values; the highest bit: the value is a large_ref */
    uint32_t count, count_max, bytes_max;
    uint32_t added;  /* new entries that did not take the place of an old one */
    uint32_t passed; /* entries up to the last new one, that included */
    uint32_t page_bytes;
    uint8_t like[PAGE_HEADER_BYTES]; /* type, flags and head size of all the leaves */
};

/* One page's part of a pack: the entries [from, to). */
struct node_part {
    uint32_t from, to;
    uint32_t prefix_bytes, heap_bytes;
    bool plain; /* every entry is short, and written by a loop without calls */
};

/* Bytes of memory for a pack of pages of this size; a multiple of 8. */
size_t node_pack_memory(uint32_t page_bytes);
/* An empty pack for leaves of the kind of `like`.  The memory is borrowed while the pack is
 * used. */
void node_pack_init(struct node_pack *pack, void *memory, struct node like);

/*
 * Add all entries of a leaf, and among them the first *count_inout new ones, which ascend strictly.
 * A new entry whose key is there takes the place of the old one if `replace` is set and the old
 * value is not a large one; otherwise it is left out, and so are those behind it.  *count_inout is
 * then the number of those that are in.
 * False, and the pack is as before: it has no room; or the leaf is empty, of another kind, or does
 * not follow what the pack has, which only damage can cause.
 */
bool node_pack_add(struct node_pack *pack, struct node leaf, const struct node_new *puts,
                   uint32_t *count_inout, bool replace);

/* Add an entry after all others.  False: the pack is full.  An empty one has space for any. */
bool node_pack_put(struct node_pack *pack, const void *key, uint32_t key_size,
                   const struct node_value *value);

enum { NODE_PACK_SHORT_BYTES = 32 };

/* A faster node_pack_put for a pack without values.  The caller writes a key to these
 * NODE_PACK_SHORT_BYTES, and calls node_pack_short_end.  NULL: the pack is full. */
static inline uint8_t *
node_pack_short_begin(const struct node_pack *pack)
{
    const uint32_t at = pack->at[pack->count];

    if (pack->count == pack->count_max || at + NODE_PACK_SHORT_BYTES > pack->bytes_max)
        return NULL;
    return pack->bytes + at;
}

static inline void
node_pack_short_end(struct node_pack *pack, uint32_t key_size)
{
    pack->at[pack->count + 1] = pack->at[pack->count] + key_size;
    pack->count++;
}

/* Remove the first `count` entries. */
void node_pack_drop(struct node_pack *pack, uint32_t count);

/* As many of the entries [from, most) as fill a page, or up to a quarter fewer where that gives the
 * parent a short separator.  False: not even one has room. */
bool node_pack_part(const struct node_pack *pack, uint32_t from, uint32_t most,
                    struct node_part *part_out);
/* Write that part as a leaf. */
void node_pack_write(const struct node_pack *pack, const struct node_part *part, struct node dst,
                     uint64_t birth);
/* The shortest key between the entries at - 1 and at; borrowed from the pack. */
const uint8_t *node_pack_separator(const struct node_pack *pack, uint32_t at, uint32_t *size_out);

#endif
