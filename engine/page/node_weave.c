/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/node_weave.c -- many new entries among those of a leaf: see engine/page/node.h.
 *
 * Both are in order, so one pass along the leaf finds all places, and one more puts the entries in.
 */
#include <string.h>

#include "engine/page/node.h"
#include "engine/page/node_internal.h"
#include "ftk/invariant.h"

enum { SLOTS_FEW = 8 }; /* are moved one by one */

/* ---- places ---------------------------------------------------------------------------------- */

static uint32_t
put_body_bytes(struct node node, const struct node_new *put)
{
    return node__body_bytes(node.page, put->key_size - node_prefix_bytes(node.page), &put->value);
}

uint32_t
node_places(struct node node, struct node_new *puts, uint32_t count)
{
    uint32_t prefix = node_prefix_bytes(node.page), used = node_used_bytes(node), pos = 0;
    bool exact;

    for (uint32_t i = 0; i < count; i++) {
        struct node_new *put = &puts[i];
        if (!node_prefix_matches(node, put->key, put->key_size))
            return i;
        used += node.page[PAGE_HEAD_BYTES] + 2u + put_body_bytes(node, put);
        if (used > node.bytes)
            return i;
        pos = node__lower_bound_near(node.page, pos, put->key + prefix, put->key_size - prefix,
                                     &exact);
        if (exact)
            return i;
        put->pos = pos;
    }
    return count;
}

/* ---- into the leaf --------------------------------------------------------------------------- */

/* Entries [from, to) go up by so many places. */
static inline void
slots_up(uint8_t *heads, uint8_t *offsets, uint32_t head_bytes, uint32_t from, uint32_t to,
         uint32_t by)
{
    if (to - from > SLOTS_FEW) {
        memmove(heads + (size_t)(from + by) * head_bytes, heads + (size_t)from * head_bytes,
                (size_t)(to - from) * head_bytes);
        memmove(offsets + (size_t)(from + by) * 2, offsets + (size_t)from * 2,
                (size_t)(to - from) * 2);
        return;
    }
    while (to-- > from) {
        if (head_bytes == 4)
            memcpy(heads + (size_t)(to + by) * 4, heads + (size_t)to * 4, 4);
        else
            memcpy(heads + (size_t)(to + by) * 2, heads + (size_t)to * 2, 2);
        memcpy(offsets + (size_t)(to + by) * 2, offsets + (size_t)to * 2, 2);
    }
}

void
node_weave(const struct node_woven *woven, uint8_t *scratch)
{
    struct node node = woven->node;
    uint8_t *page = node.page, *heads = page + node_heads_at(page), *offsets;
    uint32_t prefix = node_prefix_bytes(page), head_bytes = page[PAGE_HEAD_BYTES];
    uint32_t count = node_count(page), end = count, bytes = 0, heap;
    bool ok;

    for (uint32_t i = 0; i < woven->count; i++)
        bytes += put_body_bytes(node, &woven->puts[i]);
    ok = node__make_room(node, woven->count, bytes, scratch);
    FTK_ASSERT(ok);
    offsets = node_offsets(page);
    heap = node_heap_bytes(page) + bytes; /* the last key's body is the newest: node_run_length */
    ftk_put_le16(page + PAGE_HEAP_BYTES, (uint16_t)heap);
    for (uint32_t i = woven->count; i-- > 0;) {
        const struct node_new *put = &woven->puts[i];
        const uint8_t *suffix = put->key + prefix;
        uint32_t suffix_size = put->key_size - prefix;
        FTK_ASSERT(put->pos <= end);
        slots_up(heads, offsets, head_bytes, put->pos, end, i + 1);
        end = put->pos;
        node_head_set(page, end + i, node_head_of(suffix, suffix_size, head_bytes));
        ftk_put_le16(offsets + (size_t)(end + i) * 2, (uint16_t)(node.bytes - heap));
        node__body_write(page, page + node.bytes - heap,
                         suffix_size > head_bytes ? suffix + head_bytes : suffix, suffix_size,
                         &put->value);
        heap -= node__body_bytes(page, suffix_size, &put->value);
    }
    ftk_put_le16(page + PAGE_COUNT, (uint16_t)(count + woven->count));
    FTK_DEBUG_ASSERT_SOUND(node_check(node));
}

/* ---- into another page ----------------------------------------------------------------------- */

/* Writes entries behind those of a page.  The offsets, which follow the heads, are kept elsewhere
 * until their number is known. */
struct writer {
    struct node dst;
    uint8_t *offsets;
    uint32_t count, heap;
    uint32_t room; /* bytes for slots and bodies */
};

static void
writer_begin(struct writer *writer, struct node dst, uint8_t *scratch)
{
    const uint8_t *page = dst.page;

    *writer = (struct writer){.dst = dst,
                              .offsets = scratch,
                              .count = node_count(page),
                              .heap = node_heap_bytes(page),
                              .room = dst.bytes - node_heads_at(page)};
    memcpy(scratch, node_offsets(dst.page), (size_t)writer->count * 2);
}

static void
writer_end(const struct writer *writer)
{
    uint8_t *page = writer->dst.page;

    ftk_put_le16(page + PAGE_COUNT, (uint16_t)writer->count);
    ftk_put_le16(page + PAGE_CAPACITY, (uint16_t)writer->count);
    ftk_put_le16(page + PAGE_HEAP_BYTES, (uint16_t)writer->heap);
    memcpy(node_offsets(page), writer->offsets, (size_t)writer->count * 2);
    FTK_DEBUG_ASSERT_SOUND(node_check(writer->dst));
}

/* Where the next body goes; NULL: no room. */
static inline uint8_t *
writer_next(struct writer *writer, uint32_t head, uint32_t body_bytes)
{
    uint8_t *page = writer->dst.page;
    uint32_t slots = (writer->count + 1) * (page[PAGE_HEAD_BYTES] + 2u);

    if (slots + writer->heap + body_bytes > writer->room)
        return NULL;
    writer->heap += body_bytes;
    node_head_set(page, writer->count, head);
    ftk_put_le16(writer->offsets + (size_t)writer->count * 2,
                 (uint16_t)(writer->dst.bytes - writer->heap));
    writer->count++;
    return page + writer->dst.bytes - writer->heap;
}

static bool
write_key(struct writer *writer, const uint8_t *key, uint32_t key_size,
          const struct node_value *value)
{
    uint8_t *page = writer->dst.page;
    uint32_t head_bytes = page[PAGE_HEAD_BYTES], prefix = node_prefix_bytes(page);
    const uint8_t *suffix = key + prefix;
    uint32_t suffix_size = key_size - prefix;
    uint8_t *body = writer_next(writer, node_head_of(suffix, suffix_size, head_bytes),
                                node__body_bytes(page, suffix_size, value));

    if (body == NULL)
        return false;
    node__body_write(page, body, suffix_size > head_bytes ? suffix + head_bytes : suffix,
                     suffix_size, value);
    return true;
}

/* Entries [pos, end) of a page with a prefix as long as the destination's: as they are.  How far it
 * came. */
static uint32_t
write_verbatim(struct writer *writer, struct node from, uint32_t pos, uint32_t end)
{
    const struct body_form form = node__body_form(from.page);

    for (; pos < end; pos++) {
        const uint8_t *body = node_body(from.page, pos);
        uint32_t bytes = node__body_bytes_at(&form, from, pos);
        uint8_t *to = writer_next(writer, node_head(from.page, pos), bytes);
        if (to == NULL)
            break;
        node__body_copy(to, body, bytes);
    }
    return pos;
}

/* As far as they are short keys without values. */
static uint32_t
write_moved(struct writer *writer, struct node from, uint32_t pos, uint32_t end)
{
    uint8_t *page = writer->dst.page;
    struct key_sink sink = {.page = page,
                            .heads = page + node_heads_at(page) +
                                     (size_t)writer->count * page[PAGE_HEAD_BYTES],
                            .offsets = writer->offsets + (size_t)writer->count * 2,
                            .heap_at = writer->dst.bytes - writer->heap,
                            .slot = page[PAGE_HEAD_BYTES] + 2u};
    uint32_t count;

    sink.arrays_end = node_heads_at(page) + writer->count * sink.slot;
    count = node__keys_move(from.page, pos, end, &sink);
    writer->count += count;
    writer->heap = writer->dst.bytes - sink.heap_at;
    return pos + count;
}

static uint32_t
write_entries(struct writer *writer, struct node from, uint32_t pos, uint32_t end)
{
    uint32_t prefix = node_prefix_bytes(from.page);
    uint8_t key[NODE_KEY_BUFFER];
    struct node_entry entry;
    struct node_value value;

    pos = write_moved(writer, from, pos, end);
    if (pos == end)
        return pos;
    if (prefix == node_prefix_bytes(writer->dst.page))
        return write_verbatim(writer, from, pos, end);
    memcpy(key, from.page + PAGE_HEADER_BYTES, prefix);
    for (; pos < end; pos++) {
        node_entry(from, pos, &entry);
        uint32_t key_size = node_entry_key(&entry, prefix, key);
        node__entry_value(&entry, &value);
        if (!write_key(writer, key, key_size, &value))
            break;
    }
    return pos;
}

uint32_t
node_fill(struct node left, struct node right, uint32_t most, uint8_t *scratch)
{
    uint8_t low[NODE_KEY_MAX], high[NODE_KEY_MAX];
    uint32_t low_size, high_size, prefix, done;
    struct writer writer;

    FTK_ASSERT(left.page[PAGE_TYPE] == PAGE_LEAF && right.page[PAGE_TYPE] == PAGE_LEAF);
    FTK_ASSERT(most <= node_count(right.page));
    if (left.page[PAGE_HEAD_BYTES] != right.page[PAGE_HEAD_BYTES] ||
        left.page[PAGE_FLAGS] != right.page[PAGE_FLAGS] || node_count(left.page) == 0 || most == 0)
        return 0; /* one of them is damaged: they are of one tree */
    low_size = node_key(right, 0, low);
    if (node_compare(left, node_count(left.page) - 1, low, low_size) >= 0)
        return 0;
    low_size = node_key(left, 0, low);
    high_size = node_key(right, most - 1, high);
    prefix = node__common_bytes(low, low_size, high, high_size);
    if (prefix > node_prefix_bytes(left.page))
        prefix = node_prefix_bytes(left.page);
    if ((prefix < node_prefix_bytes(left.page) || node_garbage_bytes(left.page) > 0) &&
        !node__rebuild(left, prefix, scratch))
        return 0;
    writer_begin(&writer, left, scratch);
    done = write_entries(&writer, right, 0, most);
    if (done > 0)
        writer_end(&writer);
    return done;
}
