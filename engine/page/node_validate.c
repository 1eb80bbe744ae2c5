/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_validate.c -- are these bytes a page of a tree?  See engine/page/node.h. */
#include <string.h>

#include "engine/page/node.h"
#include "engine/page/node_internal.h"
#include "ftk/invariant.h"

static ftk_status
bad(uint64_t page_id, const char *what)
{
    return FTK_FAIL(FTK_CORRUPT, "page %llu: %s", (unsigned long long)page_id, what);
}

/* A bounded varint below 2^31. */
static const uint8_t *
varint_bounded(const uint8_t *at, const uint8_t *end, uint32_t *value_out)
{
    const uint8_t *from = at;
    uint64_t value;

    at = ftk_varint_get(at, end, &value);
    if (at == NULL || value > PAGE_BYTES_MAX || at - from > 3) /* no more than it needs */
        return NULL;
    *value_out = (uint32_t)value;
    return at;
}

/* The key of an entry, behind the page's prefix. */
struct suffix {
    uint32_t head, size;
    const uint8_t *rest;
};

/* End of the body at `at`, which must not pass `end`; NULL: malformed. */
FTK_INLINE const uint8_t *
body_end(struct body_form form, const uint8_t *at, const uint8_t *end, struct suffix *suffix_out)
{
    uint32_t head_bytes = form.head_bytes;
    uint32_t k, v = 0;

    if (form.fixed != 0) {
        if (end - at < PAGE_REF_BYTES)
            return NULL;
        at += PAGE_REF_BYTES;
    }
    if (at == end)
        return NULL;
    if (!form.valued) {
        k = *at++;
        if (k == KEY_LENGTH_ESCAPE) {
            at = varint_bounded(at, end, &k);
            k += KEY_LENGTH_ESCAPE;
        }
    } else {
        k = *at & 7;
        v = *at++ >> 3;
        if (k == BODY_KEY_ESCAPE) {
            at = varint_bounded(at, end, &k);
            k += BODY_KEY_ESCAPE;
        }
        if (at != NULL && v == BODY_VALUE_ESCAPE) {
            at = varint_bounded(at, end, &v);
            v += BODY_VALUE_ESCAPE;
        } else if (v == BODY_VALUE_LARGE) {
            v = LARGE_REF_BYTES;
        }
    }
    if (at == NULL)
        return NULL;
    suffix_out->size = k;
    suffix_out->rest = at;
    v += k > head_bytes ? k - head_bytes : 0;
    return (size_t)(end - at) < v ? NULL : at + v;
}

static ftk_status
validate_header(const uint8_t *page, uint32_t bytes, uint64_t id)
{
    uint32_t type = page[PAGE_TYPE];
    uint32_t count = node_count(page);

    if (type != PAGE_LEAF && type != PAGE_INNER)
        return bad(id, "neither a leaf nor an inner page");
    if ((page[PAGE_FLAGS] & ~PAGE_FLAGS_KNOWN) != 0)
        return bad(id, "unknown flags");
    if ((type == PAGE_LEAF) != (page[PAGE_LEVEL] == 0))
        return bad(id, "level does not match the page type");
    if (page[PAGE_HEAD_BYTES] != 4 && page[PAGE_HEAD_BYTES] != 2)
        return bad(id, "head size is neither 2 nor 4");
    if (count > node_capacity(page) || (type == PAGE_INNER && count == 0))
        return bad(id, "invalid number of entries");
    if (node_prefix_bytes(page) > NODE_KEY_MAX ||
        node_heads_at(page) != node_heads_at_for(node_prefix_bytes(page)))
        return bad(id, "invalid prefix");
    if (node_arrays_end(page) + node_heap_bytes(page) > bytes)
        return bad(id, "slots and heap overlap");
    return FTK_OK;
}

/* Take [from, to) of a bitmap; false: some of it was taken. */
static bool
range_take(uint64_t *taken, uint32_t from, uint32_t to)
{
    while (from < to) {
        uint32_t end = (from | 63) + 1 < to ? (from | 63) + 1 : to;
        uint64_t mask = (~UINT64_C(0) >> (64 - (end - from))) << (from % 64);
        if (taken[from / 64] & mask)
            return false;
        taken[from / 64] |= mask;
        from = end;
    }
    return true;
}

/* Both rests lie in a page that ends at `end`. */
FTK_INLINE bool
is_above(const struct suffix *low, const struct suffix *high, uint32_t head_bytes,
         const uint8_t *end)
{
    uint32_t size = low->size < high->size ? low->size : high->size;

    if (low->head != high->head)
        return low->head < high->head;
    if (size <= head_bytes)
        return low->size < high->size;                   /* heads are padded with zeros */
    if (end - low->rest >= 8 && end - high->rest >= 8) { /* mostly without a call */
        uint64_t a = ftk_get_be64(low->rest), b = ftk_get_be64(high->rest);
        if (a != b && head_bytes + (uint32_t)__builtin_clzll(a ^ b) / 8 < size)
            return a < b;
    }
    return ftk_bytes_compare(low->rest, low->size - head_bytes, high->rest,
                             high->size - head_bytes) < 0;
}

/* What is wrong with the entries of a page whose header is sound; NULL: nothing. */
FTK_INLINE const char *
entries_fault(const uint8_t *page, uint32_t bytes, struct body_form form, bool ordered,
              uint64_t *taken)
{
    const uint32_t count = node_count(page), prefix = node_prefix_bytes(page);
    const uint32_t first = form.fixed != 0; /* the first entry with a key */
    const uint32_t heap = bytes - node_heap_bytes(page), head_bytes = form.head_bytes;
    const uint8_t *heads = page + node_heads_at(page);
    const uint8_t *offsets = heads + (size_t)node_capacity(page) * head_bytes;
    uint32_t bodies = 0, low = 0, high = 0; /* bodies side by side, which are not yet taken */
    struct suffix key = {0}, before = {0};

    for (size_t i = 0; i < count; i++, before = key) {
        uint32_t from = ftk_get_le16(offsets + i * 2), to;
        if (from < heap || from >= bytes)
            return "entry outside the heap";
        const uint8_t *end = body_end(form, page + from, page + bytes, &key);
        if (end == NULL)
            return "entry is malformed";
        key.head = head_bytes == 4 ? ftk_get_le32(heads + i * 4) : ftk_get_le16(heads + i * 2);
        if (prefix + key.size > NODE_KEY_MAX)
            return "key too long";
        if (key.size < head_bytes &&
            (key.head & ((UINT64_C(1) << 8 * (head_bytes - key.size)) - 1)) != 0)
            return "head of a short key is not padded with zeros";
        if (i < first && key.size != 0)
            return "first entry of an inner page has a key";
        to = (uint32_t)(end - page);
        if (from == high) {
            high = to;
        } else if (to == low) {
            low = from;
        } else {
            if ((from < high && low < to) || !range_take(taken, low, high))
                return "entries overlap";
            low = from;
            high = to;
        }
        bodies += to - from;
        if (i >= first && prefix + key.size == 0)
            return "empty key";
        if (form.fixed != 0 && page_ref_is_none(page_ref_get(page + from)))
            return "invalid child page reference";
        if (ordered && i > first && !is_above(&before, &key, head_bytes, page + bytes))
            return "keys are not in ascending order";
    }
    if (!range_take(taken, low, high))
        return "entries overlap";
    if (bodies + node_garbage_bytes(page) != node_heap_bytes(page))
        return "entries do not add up to the heap";
    return NULL;
}

/*
 * A walk through an index reads many entries for each that it adds, so the usual leaf of an index
 * has a loop with no branch that depends on its keys: every key fills its head, neighbours differ
 * within REST bytes behind it, and the bodies lie side by side in the order of the keys (`up`), or
 * in the reverse.  True: entries_fault would find nothing.  False says nothing.
 */
FTK_INLINE bool
keys_are_usual(const uint8_t *page, size_t bytes, bool up)
{
    enum { REST = 16 };
    static const uint64_t ones[4] = {UINT64_MAX, UINT64_MAX, 0, 0};
    const uint8_t *heads = page + node_heads_at(page),
                  *offsets = heads + (size_t)node_capacity(page) * 4;
    const size_t count = node_count(page), heap = bytes - node_heap_bytes(page);
    uint8_t tail[2 * REST] = {0};         /* of the page, and room to read beyond it */
    uint64_t head = 0, high = 0, low = 0; /* the key before, filled with zeros */
    size_t edge = up ? heap : bytes;

    memcpy(tail, page + bytes - REST, REST);
    for (size_t i = 0; i < count; i++) {
        size_t from = ftk_get_le16(offsets + i * 2);
        if (FTK_UNLIKELY(from >= bytes))
            return false;
        const uint8_t *body =
            FTK_LIKELY(from < bytes - REST) ? page + from : tail + (from - (bytes - REST));
        size_t rest = body[0] - (size_t)4, to = from + 1 + rest;
        if (FTK_UNLIKELY(rest >= KEY_LENGTH_ESCAPE - 4 || (up ? from : to) != edge))
            return false;
        edge = up ? to : from;
        const uint8_t *mask = (const uint8_t *)ones + REST - (rest < REST ? rest : REST);
        uint64_t next_head = ftk_get_le32(heads + i * 4);
        uint64_t next_high = __builtin_bswap64(ftk_get_le64(body + 1) & ftk_get_le64(mask));
        uint64_t next_low = __builtin_bswap64(ftk_get_le64(body + 9) & ftk_get_le64(mask + 8));
        /* As a subtraction borrows.  A sum that wraps makes the key look lower than it is. */
        if (FTK_UNLIKELY(next_head + (next_high + (next_low > low) > high) <= head))
            return false;
        head = next_head;
        high = next_high;
        low = next_low;
    }
    return edge == (up ? bytes : heap);
}

/* Of a leaf of an index whose header is sound. */
FTK_NOINLINE bool
is_usual(const uint8_t *page, uint32_t bytes)
{
    const uint8_t *offsets = page + node_heads_at(page) + (size_t)node_capacity(page) * 4;

    if (node_count(page) == 0 || node_garbage_bytes(page) != 0 ||
        node_prefix_bytes(page) + KEY_LENGTH_ESCAPE > NODE_KEY_MAX)
        return false;
    return ftk_get_le16(offsets) == bytes - node_heap_bytes(page)
               ? keys_are_usual(page, bytes, true)
               : keys_are_usual(page, bytes, false);
}

ftk_status
node_validate(const uint8_t *page, uint32_t bytes, uint64_t id, bool ordered)
{
    uint64_t taken[PAGE_BYTES_MAX / 64]; /* bytes of the page that belong to a body */
    const struct body_form form = node__body_form(page);
    ftk_status rc = validate_header(page, bytes, id);
    const bool index = form.head_bytes == 4 && form.fixed == 0 && !form.valued;
    const char *fault;

    if (rc != FTK_OK || (index && ordered && is_usual(page, bytes)))
        return rc;
    memset(taken, 0, bytes / 8);
    /* Leaves of indexes and of records have the most entries, and get loops of their own. */
    if (index)
        fault = entries_fault(page, bytes, (struct body_form){.head_bytes = 4}, ordered, taken);
    else if (form.head_bytes == 2 && form.fixed == 0 && form.valued)
        fault = entries_fault(page, bytes, (struct body_form){.head_bytes = 2, .valued = true},
                              ordered, taken);
    else
        fault = entries_fault(page, bytes, form, ordered, taken);
    return fault == NULL ? FTK_OK : bad(id, fault);
}

const char *
node_check(struct node node)
{
    FTK_INVARIANT_COUNT("page");
    return node_validate(node.page, node.bytes, 0, false) == FTK_OK ? NULL : ftk_error_last()->text;
}
