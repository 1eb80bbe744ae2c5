/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_run.c -- many entries of a leaf, decoded in one loop. */
#include "engine/page/node_run.h"

#include "engine/page/node_internal.h"

enum { KEY_BYTES = 8, HEAD_BYTES = 2 };

uint32_t
node_run(struct node node, uint32_t pos, uint32_t most, uint64_t *keys_out,
         struct ftk_span *values_out)
{
    const uint8_t *page = node.page;
    const uint8_t *heads = page + node_heads_at(page), *offsets = node_offsets(node.page);
    uint32_t prefix = node_prefix_bytes(page), suffix = KEY_BYTES - prefix, count = 0;
    uint32_t rest = suffix > HEAD_BYTES ? suffix - HEAD_BYTES : 0;
    uint64_t base = 0;

    if (page[PAGE_HEAD_BYTES] != HEAD_BYTES || (page[PAGE_FLAGS] & PAGE_KEYS_ONLY) != 0 ||
        prefix >= KEY_BYTES || suffix >= BODY_KEY_ESCAPE || pos >= node_count(page))
        return 0;
    for (uint32_t i = 0; i < prefix; i++)
        base |= (uint64_t)page[PAGE_HEADER_BYTES + i] << (56 - 8 * i);
    most = node_count(page) - pos < most ? node_count(page) - pos : most;
    for (; count < most; count++, pos++) {
        const uint8_t *at = page + ftk_get_le16(offsets + 2 * (size_t)pos);
        uint64_t key = base | (uint64_t)ftk_get_le16(heads + 2 * (size_t)pos) << 48 >> 8 * prefix;
        uint32_t size = *at >> 3;

        if (FTK_UNLIKELY((*at++ & 7) != suffix || size == BODY_VALUE_LARGE))
            break;
        if (size == BODY_VALUE_ESCAPE) {
            unsigned shift = 0;
            for (; *at >= 0x80; shift += 7)
                size += (uint32_t)(*at++ & 0x7f) << shift;
            size += (uint32_t)*at++ << shift;
        }
        for (uint32_t left = rest; FTK_UNLIKELY(left > 0); left--)
            key |= (uint64_t)*at++ << 8 * (left - 1);
        keys_out[count] = key;
        values_out[count] = (struct ftk_span){at, size};
    }
    return count;
}

uint32_t
node_run_tails(struct node node, uint32_t pos, uint32_t most, uint32_t key_size,
               struct ftk_span end, uint32_t *tails_out)
{
    const uint8_t *page = node.page, *offsets = node_offsets(node.page);
    uint32_t prefix = node_prefix_bytes(page), suffix = key_size - prefix, count = 0;
    uint32_t head_bytes = page[PAGE_HEAD_BYTES],
             in_head = suffix < head_bytes ? suffix : head_bytes;
    uint32_t rest = suffix - in_head, skipped = rest > 4 ? rest - 4 : 0, stop;
    uint64_t base = 0;
    bool exact;

    if ((page[PAGE_FLAGS] & PAGE_KEYS_ONLY) == 0 || prefix >= key_size ||
        suffix >= KEY_LENGTH_ESCAPE)
        return 0;
    stop = node_lower_bound(node, end.bytes, (uint32_t)end.size, &exact);
    for (uint32_t i = prefix > 4 ? prefix - 4 : 0; i < prefix; i++)
        base = base << 8 | page[PAGE_HEADER_BYTES + i];
    base <<= 8 * in_head;
    for (; count < most && pos < stop; count++, pos++) {
        const uint8_t *body = page + ftk_get_le16(offsets + (size_t)2 * pos);
        uint32_t tail = (uint32_t)(base | node_head(page, pos) >> 8 * (head_bytes - in_head));

        if (FTK_UNLIKELY(body[0] != suffix))
            break;
        for (uint32_t i = skipped; i < rest; i++)
            tail = tail << 8 | body[1 + i];
        tails_out[count] = tail;
    }
    return count;
}
