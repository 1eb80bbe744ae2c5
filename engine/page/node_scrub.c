/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_scrub.c -- the bytes of a node that belong to no entry: node_scrub.h. */
#include "engine/page/node_scrub.h"

#include "engine/page/node_internal.h"

enum { UNUSED_RANGES = 3 };

struct range {
    uint32_t from, to;
};

static void
unused_find(struct node node, struct range ranges_out[UNUSED_RANGES])
{
    const uint32_t heads_at = node_heads_at(node.page), count = node_count(node.page);
    const uint32_t head_bytes = node.page[PAGE_HEAD_BYTES];
    const uint32_t offsets_at = heads_at + node_capacity(node.page) * head_bytes;

    ranges_out[0] = (struct range){PAGE_HEADER_BYTES + node_prefix_bytes(node.page), heads_at};
    ranges_out[1] = (struct range){heads_at + count * head_bytes, offsets_at};
    ranges_out[2] = (struct range){offsets_at + count * 2, node_heap_at(node)};
    for (size_t i = 0; i < UNUSED_RANGES; i++)
        FTK_ASSERT(ranges_out[i].from <= ranges_out[i].to && ranges_out[i].to <= node.bytes);
}

#ifdef __SANITIZE_THREAD__
void AnnotateIgnoreReadsBegin(const char *file, int line); /* of writes, too */
void AnnotateIgnoreReadsEnd(const char *file, int line);
#endif

void
node_unused_clear(struct node node)
{
    struct range ranges[UNUSED_RANGES];

    unused_find(node, ranges);
#ifdef __SANITIZE_THREAD__ /* searches and copies read whole words and arrays */
    AnnotateIgnoreReadsBegin(__FILE__, __LINE__);
#endif
    for (size_t i = 0; i < UNUSED_RANGES; i++)
        if (ranges[i].from < ranges[i].to)
            memset(node.page + ranges[i].from, 0, ranges[i].to - ranges[i].from);
#ifdef __SANITIZE_THREAD__
    AnnotateIgnoreReadsEnd(__FILE__, __LINE__);
#endif
}

bool
node_unused_is_clear(struct node node)
{
    struct range ranges[UNUSED_RANGES];
    uint8_t bits = 0;

    unused_find(node, ranges);
    for (size_t i = 0; i < UNUSED_RANGES; i++)
        for (uint32_t at = ranges[i].from; at < ranges[i].to; at++)
            bits |= node.page[at];
    return bits == 0;
}

bool
node_has_remains(struct node node)
{
    if (node_garbage_bytes(node.page) > 0)
        return true;
    if (node.page[PAGE_TYPE] != PAGE_INNER)
        return false;
    /* Entry 0 has no key. */
    return node_head(node.page, 0) != 0 ||
           (node_count(node.page) == 1 && node_prefix_bytes(node.page) > 0);
}

void
node_remains_drop(struct node node, uint8_t *scratch)
{
    const struct node_source source = {.node = node, .extra_pos = UINT32_MAX};
    const bool fits =
        node_build(&source, 0, node_count(node.page), (struct node){scratch, node.bytes},
                   node_birth(node.page), NODE_PREFIX_BEST);

    FTK_ASSERT(fits); /* under its own prefix, at least */
    node_take(node, scratch);
    FTK_ASSERT(!node_has_remains(node));
}
