/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_internal.h -- pieces of a page shared by the node*.c files. */
#ifndef ENGINE_NODE_INTERNAL_H
#define ENGINE_NODE_INTERNAL_H

#include "engine/page/node.h"

/* The first head_bytes of a suffix as a number that orders as the bytes do. */
static inline uint32_t
node_head_of(const uint8_t *suffix, uint32_t size, uint32_t head_bytes)
{
    uint32_t head = 0;

    if (FTK_LIKELY(size >= 4)) {
        head = ftk_get_be32(suffix);
    } else {
        for (uint32_t i = 0; i < size; i++)
            head |= (uint32_t)suffix[i] << (24 - 8 * i);
    }
    return head_bytes == 4 ? head : head >> 16;
}

static inline uint32_t
node_heads_at_for(uint32_t prefix_bytes)
{
    return PAGE_HEADER_BYTES + ((prefix_bytes + 3) & ~3u);
}

static inline uint32_t
node_head(const uint8_t *page, uint32_t pos)
{
    return page[PAGE_HEAD_BYTES] == 4 ? ftk_get_le32(page + node_heads_at(page) + 4 * pos)
                                      : ftk_get_le16(page + node_heads_at(page) + 2 * pos);
}

static inline void
node_head_set(uint8_t *page, uint32_t pos, uint32_t head)
{
    if (page[PAGE_HEAD_BYTES] == 4)
        ftk_put_le32(page + node_heads_at(page) + 4 * pos, head);
    else
        ftk_put_le16(page + node_heads_at(page) + 2 * pos, (uint16_t)head);
}

static inline void
node_head_bytes_of(uint32_t head, uint32_t head_bytes, uint8_t out[4])
{
    ftk_put_be32(out, head_bytes == 4 ? head : head << 16);
}

static inline uint8_t *
node_offsets(uint8_t *page)
{
    return page + node_heads_at(page) + node_capacity(page) * page[PAGE_HEAD_BYTES];
}

static inline uint32_t
node_heap_bytes(const uint8_t *page)
{
    return ftk_get_le16(page + PAGE_HEAP_BYTES);
}

static inline uint32_t
node_garbage_bytes(const uint8_t *page)
{
    return ftk_get_le16(page + PAGE_GARBAGE_BYTES);
}

/* Bytes of a body for a suffix and a value in a page of this type and flags. */
uint32_t node__body_bytes(const uint8_t *page, uint32_t suffix_size,
                          const struct node_value *value);
/* A body of another page, as it is. */
static inline void
node__body_copy(uint8_t *to, const uint8_t *body, uint32_t bytes)
{
    if (FTK_LIKELY(bytes - 8 <= 8)) { /* no call */
        memcpy(to, body, 8);
        memcpy(to + bytes - 8, body + bytes - 8, 8);
    } else {
        memcpy(to, body, bytes);
    }
}
/* Write a body at `to`. */
void node__body_write(const uint8_t *page, uint8_t *to, const uint8_t *rest, uint32_t suffix_size,
                      const struct node_value *value);

/* So many bytes two keys begin with alike. */
static inline uint32_t
node__common_bytes(const uint8_t *a, uint32_t a_size, const uint8_t *b, uint32_t b_size)
{
    uint32_t n = a_size < b_size ? a_size : b_size;
    uint32_t i = 0;

    for (; i + 8 <= n; i += 8) {
        uint64_t differ = ftk_get_le64(a + i) ^ ftk_get_le64(b + i);
        if (differ != 0)
            return i + (uint32_t)__builtin_ctzll(differ) / 8;
    }
    while (i < n && a[i] == b[i])
        i++;
    return i;
}

static inline void
node__entry_value(const struct node_entry *entry, struct node_value *value_out)
{
    value_out->data = entry->value;
    value_out->size = entry->value_size;
    value_out->large = entry->large;
    value_out->child = entry->child;
}

/* How bodies of a page begin: what does not change from one to the next. */
struct body_form {
    uint32_t head_bytes, fixed;
    bool valued;
};

/* Bytes of a body; 0: one that is not so simple. */
static inline uint32_t
simple_body_bytes(const struct body_form *form, const uint8_t *body)
{
    uint32_t key, value;

    if (!form->valued) {
        key = body[form->fixed];
        if (FTK_UNLIKELY(key >= KEY_LENGTH_ESCAPE))
            return 0;
        return form->fixed + 1 + (key > form->head_bytes ? key - form->head_bytes : 0);
    }
    key = *body & 7;
    value = *body >> 3;
    if (FTK_UNLIKELY(value >= BODY_VALUE_ESCAPE))
        return 0;
    if (key < BODY_KEY_ESCAPE)
        return 1 + (key > form->head_bytes ? key - form->head_bytes : 0) + value;
    return body[1] < 128 ? 2 + BODY_KEY_ESCAPE + body[1] - form->head_bytes + value : 0;
}

static inline struct body_form
node__body_form(const uint8_t *page)
{
    bool inner = page[PAGE_TYPE] == PAGE_INNER;

    return (struct body_form){.head_bytes = page[PAGE_HEAD_BYTES],
                              .fixed = inner ? PAGE_REF_BYTES : 0,
                              .valued = !inner && !(page[PAGE_FLAGS] & PAGE_KEYS_ONLY)};
}

static inline uint32_t
node__body_bytes_at(const struct body_form *form, struct node node, uint32_t pos)
{
    const uint8_t *body = node_body(node.page, pos);
    uint32_t bytes = simple_body_bytes(form, body);
    struct node_entry entry;

    if (FTK_LIKELY(bytes != 0))
        return bytes;
    if (form->valued && body[0] == (BODY_VALUE_ESCAPE << 3 | BODY_KEY_ESCAPE) &&
        (body[1] | body[2]) < 128) /* each length in a byte of its own */
        return 3 + BODY_KEY_ESCAPE + body[1] - form->head_bytes + BODY_VALUE_ESCAPE + body[2];
    node_entry(node, pos, &entry);
    return entry.body_bytes;
}

/*
 * A short key without a value, as indexes have them, goes to a page whose prefix is as long or
 * differs by up to four bytes.  Its last bytes stay as they are, so it need not be put together.
 */
enum { KEY_MOVE_ROOM = 32 }; /* free bytes that it wants: more are written to than it takes */
struct key_move {
    bool possible;
    int32_t longer;      /* the new prefix, by so many bytes */
    uint64_t prefix_end; /* the last four bytes of the old one, in the upper half */
};

static inline struct key_move
node__key_move_begin(const uint8_t *from, const uint8_t *to)
{
    int32_t longer = (int32_t)node_prefix_bytes(to) - (int32_t)node_prefix_bytes(from);

    return (struct key_move){
        .possible =
            from[PAGE_TYPE] == PAGE_LEAF && (from[PAGE_FLAGS] & to[PAGE_FLAGS] & PAGE_KEYS_ONLY) &&
            from[PAGE_HEAD_BYTES] == 4 && to[PAGE_HEAD_BYTES] == 4 && longer >= -4 && longer <= 4,
        .longer = longer,
        .prefix_end = (uint64_t)ftk_get_be32(from + PAGE_HEADER_BYTES + node_prefix_bytes(from) - 4)
                      << 32};
}

/* The new body ends at `end`; its bytes.  0: the key is not of 8 to 20 bytes behind the prefix. */
static inline uint32_t
node__key_move(struct key_move move, const uint8_t *body, uint32_t *head_inout, uint8_t *end)
{
    uint32_t rest = *body - 4u, bytes = 1 + rest - (uint32_t)move.longer;
    uint64_t head = *head_inout;

    if (FTK_UNLIKELY(rest - 4 > 12))
        return 0;
    memcpy(end - 16, body + 1 + rest - 16, 16);
    if (move.longer < 0) {
        ftk_put_be32(end - rest - 4, (uint32_t)head);
        *head_inout = (uint32_t)((move.prefix_end | head) >> (8 * -move.longer));
    } else {
        *head_inout = (uint32_t)((head << 32 | ftk_get_be32(body + 1)) >> (32 - 8 * move.longer));
    }
    *(end - bytes) = (uint8_t)(bytes + 3);
    return bytes;
}

/* Where the next slots and bodies of a page that is being written go. */
struct key_sink {
    uint8_t *page, *heads, *offsets;
    uint32_t heap_at;    /* the lowest body */
    uint32_t arrays_end; /* with the slots that there are; it grows by `slot` with each */
    uint32_t slot;
};

/* Of entries [pos, end) as many as can be moved so; their number. */
static inline uint32_t
node__keys_move(const uint8_t *from, uint32_t pos, uint32_t end, struct key_sink *sink)
{
    const struct key_move move = node__key_move_begin(from, sink->page);
    const uint8_t *heads = from + node_heads_at(from) + (size_t)pos * 4;
    const uint8_t *offsets = from + node_heads_at(from) + node_capacity(from) * 4 + (size_t)pos * 2;
    struct key_sink to = *sink;
    size_t n = 0;

    for (; move.possible && n < end - pos && to.arrays_end + KEY_MOVE_ROOM <= to.heap_at; n++) {
        uint32_t head = ftk_get_le32(heads + n * 4);
        uint32_t bytes =
            node__key_move(move, from + ftk_get_le16(offsets + n * 2), &head, to.page + to.heap_at);
        if (bytes == 0)
            break;
        to.heap_at -= bytes;
        to.arrays_end += to.slot;
        ftk_put_le32(to.heads + n * 4, head);
        ftk_put_le16(to.offsets + n * 2, (uint16_t)to.heap_at);
    }
    sink->heap_at = to.heap_at;
    return (uint32_t)n;
}

/* Without garbage, and under a prefix of that length, which the keys have.  False: there is no room
 * for that, and nothing happened. */
bool node__rebuild(struct node node, uint32_t prefix_bytes, uint8_t *scratch);
/* Room for so many more slots, and bodies of so many bytes; false: there is none even without
 * garbage. */
bool node__make_room(struct node node, uint32_t slots, uint32_t body_bytes, uint8_t *scratch);
/* node_lower_bound of a suffix that is not below entry `first`, and most likely near it. */
uint32_t node__lower_bound_near(const uint8_t *page, uint32_t first, const uint8_t *suffix,
                                uint32_t suffix_size, bool *exact_out);

#endif
