/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_append.c -- appends a run of ascending keys to a leaf in one pass. */
#include "engine/page/node_internal.h"
#include "ftk/bytes_short.h"
#include "ftk/invariant.h"

/* What is the same for all entries of a leaf. */
struct form {
    uint32_t prefix, head_bytes;
    bool valued;
};

/* The lengths of such an entry take one byte. */
static inline bool
is_short(struct form form, size_t suffix_size, size_t value_size)
{
    return form.valued ? suffix_size < BODY_KEY_ESCAPE && value_size < BODY_VALUE_ESCAPE
                       : suffix_size < KEY_LENGTH_ESCAPE;
}

/* Each length of such an entry takes at most one more byte. */
static inline bool
is_medium(struct form form, size_t suffix_size, size_t value_size)
{
    return form.valued && suffix_size < BODY_KEY_ESCAPE + 128 &&
           value_size < BODY_VALUE_ESCAPE + 128;
}

static inline uint8_t *
medium_lengths_put(uint8_t *to, uint32_t suffix_size, uint32_t value_size)
{
    const bool long_key = suffix_size >= BODY_KEY_ESCAPE;
    const bool long_value = value_size >= BODY_VALUE_ESCAPE;

    *to++ = (uint8_t)((long_key ? BODY_KEY_ESCAPE : suffix_size) |
                      (long_value ? BODY_VALUE_ESCAPE : value_size) << 3);
    if (long_key)
        *to++ = (uint8_t)(suffix_size - BODY_KEY_ESCAPE);
    if (long_value)
        *to++ = (uint8_t)(value_size - BODY_VALUE_ESCAPE);
    return to;
}

static inline uint32_t
body_bytes(const uint8_t *page, struct form form, uint32_t suffix_size, uint32_t value_size)
{
    const uint32_t rest = suffix_size > form.head_bytes ? suffix_size - form.head_bytes : 0;

    if (FTK_LIKELY(is_short(form, suffix_size, value_size)))
        return 1 + rest + (form.valued ? value_size : 0);
    if (is_medium(form, suffix_size, value_size))
        return 1u + (suffix_size >= BODY_KEY_ESCAPE) + (value_size >= BODY_VALUE_ESCAPE) + rest +
               value_size;
    return node__body_bytes(page, suffix_size, &(struct node_value){.size = value_size});
}

/* The keys ascend from one that has the leaf's prefix, so those that have it come first. */
static uint32_t
prefixed_count(struct node node, const struct node_new *puts, uint32_t count)
{
    uint32_t low = 0;

    for (uint32_t at = count - 1; low < count; at = (low + count) / 2) {
        if (node_prefix_matches(node, puts[at].key, puts[at].key_size))
            low = at + 1;
        else
            count = at;
    }
    return count;
}

/* As node_head_of.  A short suffix is read together with the end of its prefix. */
static inline uint32_t
head_of(struct form form, const uint8_t *suffix, uint32_t size)
{
    if (size >= 4 || form.prefix < 4)
        return node_head_of(suffix, size, form.head_bytes);
    return (uint32_t)((uint64_t)ftk_get_be32(suffix + size - 4) << (32 - 8 * size)) >>
           (32 - 8 * form.head_bytes);
}

/* The rests of an index's keys differ in size, mostly within the range of a quad. */
static inline uint8_t *
rest_copy(uint8_t *to, const uint8_t *rest, size_t size)
{
    if (size - 4 <= 12)
        ftk_quad_put(to, ftk_quad_get(rest, size), size);
    else if (size > 0)
        ftk_short_copy(to, rest, size);
    return to + size;
}

/* The leaf has slots and space for them. */
FTK_INLINE void
entries_write(struct node node, struct form form, const struct node_new *puts, uint32_t count)
{
    uint8_t *page = node.page, *body = page + node_heap_at(node);
    const size_t first = node_count(page);
    uint8_t *heads = page + node_heads_at(page) + first * form.head_bytes;
    uint8_t *offsets = node_offsets(page) + first * 2;

    for (size_t i = 0; i < count; i++) {
        const uint8_t *suffix = puts[i].key + form.prefix;
        const uint32_t size = puts[i].key_size - form.prefix;
        const uint32_t skip = size < form.head_bytes ? size : form.head_bytes;
        const uint32_t head = head_of(form, suffix, size);
        const uint32_t value_size = form.valued ? puts[i].value.size : 0;

        body -= body_bytes(page, form, size, value_size);
        if (form.head_bytes == 4)
            ftk_put_le32(heads + i * 4, head);
        else
            ftk_put_le16(heads + i * 2, (uint16_t)head);
        ftk_put_le16(offsets + i * 2, (uint16_t)(body - page));
        if (FTK_LIKELY(is_short(form, size, value_size))) {
            *body = (uint8_t)(size | value_size << 3);
            ftk_short_copy(rest_copy(body + 1, suffix + skip, size - skip), puts[i].value.data,
                           value_size);
        } else if (is_medium(form, size, value_size)) {
            /* New frames ascend, so the next leaf is likely to follow this one. */
            FTK_PREFETCH(body + node.bytes, 1, 2);
            FTK_PREFETCH(body + node.bytes + 64, 1, 2);
            ftk_short_copy(
                rest_copy(medium_lengths_put(body, size, value_size), suffix + skip, size - skip),
                puts[i].value.data, value_size);
        } else {
            node__body_write(page, body, suffix + skip, size, &puts[i].value);
        }
    }
    ftk_put_le16(page + PAGE_COUNT, (uint16_t)(first + count));
    ftk_put_le16(page + PAGE_HEAP_BYTES, (uint16_t)(page + node.bytes - body));
    FTK_ASSERT(page + node_arrays_end(page) <= body);
    FTK_DEBUG_ASSERT_SOUND(node_check(node));
}

FTK_INLINE uint32_t
entries_append(struct node node, struct form form, const struct node_new *puts, uint32_t count,
               uint8_t *scratch)
{
    const uint32_t slot = form.head_bytes + 2, space = node.bytes - node_used_bytes(node);
    uint32_t fit = 0, bodies = 0;

    count = count < space / (slot + 1) ? count : space / (slot + 1);
    count = count > 0 ? prefixed_count(node, puts, count) : 0;
    for (; fit < count; fit++) {
        const uint32_t bytes =
            body_bytes(node.page, form, puts[fit].key_size - form.prefix, puts[fit].value.size);

        if (bodies + bytes + (fit + 1) * slot > space)
            break;
        bodies += bytes;
    }
    if (fit == 0 || !node__make_room(node, fit, bodies, scratch))
        return 0;
    entries_write(node, form, puts, fit);
    return fit;
}

/* Containers and indexes get loops in which their form is constant. */
uint32_t
node_append_many(struct node node, const struct node_new *puts, uint32_t count, uint8_t *scratch)
{
    const struct form form = {node_prefix_bytes(node.page), node.page[PAGE_HEAD_BYTES],
                              !(node.page[PAGE_FLAGS] & PAGE_KEYS_ONLY)};

    if (form.head_bytes == 2 && form.valued)
        return entries_append(node, (struct form){form.prefix, 2, true}, puts, count, scratch);
    if (form.head_bytes == 4 && !form.valued)
        return entries_append(node, (struct form){form.prefix, 4, false}, puts, count, scratch);
    return entries_append(node, form, puts, count, scratch);
}
