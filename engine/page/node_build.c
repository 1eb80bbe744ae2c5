/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/node_build.c -- whole pages: rebuild, split, merge.  See engine/page/node.h. */
#include <string.h>

#include "engine/page/node.h"
#include "engine/page/node_internal.h"
#include "ftk/invariant.h"

/* Of splits: a key for the parent is short when it exceeds the page's prefix by no more than this
 * part of a page; a shorter one is worth so many bytes of imbalance for each of its own. */
enum { SHORT_PART = 64, AWAY_PART = 8 };

uint32_t
node_source_count(const struct node_source *source)
{
    bool adds = source->extra_pos != UINT32_MAX && !source->replace;

    return node_count(source->node.page) + (adds ? 1 : 0);
}

/* Position in the page of sequence element `index`; UINT32_MAX: the extra entry. */
static uint32_t
source_pos(const struct node_source *source, uint32_t index)
{
    if (source->extra_pos == UINT32_MAX || index < source->extra_pos)
        return index;
    if (index == source->extra_pos)
        return UINT32_MAX;
    return source->replace ? index : index - 1;
}

uint32_t
node_source_key(const struct node_source *source, uint32_t index, uint8_t *buffer)
{
    uint32_t pos = source_pos(source, index);

    if (pos != UINT32_MAX)
        return node_key(source->node, pos, buffer);
    memcpy(buffer, source->extra_key, source->extra_key_size);
    return source->extra_key_size;
}

/* The prefix for elements [from, to): into buffer, size returned. */
static uint32_t
best_prefix(const struct node_source *source, uint32_t from, uint32_t to, uint8_t *buffer)
{
    bool inner = source->node.page[PAGE_TYPE] == PAGE_INNER;
    uint8_t last[NODE_KEY_MAX];
    uint32_t first_size, last_size;

    if (to - from == 1) { /* alone: its neighbours will come from the whole range */
        from = 0;
        to = node_source_count(source);
    }
    if (inner)
        from++; /* element `from` becomes entry 0 */
    if (to <= from)
        return 0;
    first_size = node_source_key(source, from, buffer);
    last_size = node_source_key(source, to - 1, last);
    return node__common_bytes(buffer, first_size, last, last_size);
}

/* Writes entries one behind the other into a fresh page of known capacity. */
struct builder {
    struct node dst;
    uint32_t count;
    uint32_t capacity;
    uint32_t heap;
};

static uint8_t *
builder_body(struct builder *builder, uint32_t head, uint32_t body_bytes)
{
    uint8_t *page = builder->dst.page;
    uint32_t arrays = node_heads_at(page) + builder->capacity * (page[PAGE_HEAD_BYTES] + 2u);

    FTK_ASSERT(builder->count < builder->capacity);
    if (arrays + builder->heap + body_bytes > builder->dst.bytes)
        return NULL;
    builder->heap += body_bytes;
    node_head_set(page, builder->count, head);
    ftk_put_le16(page + node_heads_at(page) + (size_t)builder->capacity * page[PAGE_HEAD_BYTES] +
                     builder->count * sizeof(uint16_t),
                 (uint16_t)(builder->dst.bytes - builder->heap));
    builder->count++;
    return page + builder->dst.bytes - builder->heap;
}

static bool
builder_add(struct builder *builder, const uint8_t *suffix, uint32_t suffix_size,
            const struct node_value *value)
{
    uint8_t *page = builder->dst.page;
    uint32_t head_bytes = page[PAGE_HEAD_BYTES];
    uint8_t *body = builder_body(builder, node_head_of(suffix, suffix_size, head_bytes),
                                 node__body_bytes(page, suffix_size, value));

    if (body == NULL)
        return false;
    node__body_write(page, body, suffix_size > head_bytes ? suffix + head_bytes : suffix,
                     suffix_size, value);
    return true;
}

static bool
builder_init(struct builder *builder, struct node dst, const uint8_t *like, uint64_t birth,
             const uint8_t *prefix, uint32_t prefix_bytes, uint32_t count)
{
    uint32_t head_bytes = like[PAGE_HEAD_BYTES];

    *builder = (struct builder){.dst = dst, .capacity = count};
    if (node_heads_at_for(prefix_bytes) + count * (head_bytes + 2) > dst.bytes)
        return false;
    node_init(dst, like[PAGE_TYPE], like[PAGE_FLAGS], like[PAGE_LEVEL], (uint8_t)head_bytes, birth,
              prefix, prefix_bytes);
    ftk_put_le16(dst.page + PAGE_CAPACITY, (uint16_t)count);
    return true;
}

static void
builder_finish(struct builder *builder)
{
    FTK_ASSERT(builder->count == builder->capacity);
    ftk_put_le16(builder->dst.page + PAGE_COUNT, (uint16_t)builder->count);
    ftk_put_le16(builder->dst.page + PAGE_HEAP_BYTES, (uint16_t)builder->heap);
    FTK_DEBUG_ASSERT_SOUND(builder->count == 0 ? NULL : node_check(builder->dst));
}

/* Add entries of a page whose prefix is as long as the destination's: the bodies as they are.  As
 * many as fit; their number. */
static uint32_t
copy_verbatim(struct builder *builder, struct node from, uint32_t pos, uint32_t count)
{
    const struct body_form form = node__body_form(from.page);
    uint8_t *page = builder->dst.page;
    uint32_t heads_at = node_heads_at(page), heap = builder->heap;
    uint32_t offsets_at = heads_at + builder->capacity * form.head_bytes;
    uint32_t room = builder->dst.bytes - offsets_at - builder->capacity * 2;
    uint8_t *offset = page + offsets_at + (size_t)builder->count * 2;
    uint32_t done = 0;

    if (count > builder->capacity - builder->count)
        count = builder->capacity - builder->count;
    memcpy(page + heads_at + (size_t)builder->count * form.head_bytes,
           from.page + node_heads_at(from.page) + (size_t)pos * form.head_bytes,
           (size_t)count * form.head_bytes);
    for (; done < count; done++) {
        const uint8_t *body = node_body(from.page, pos + done);
        uint32_t bytes = node__body_bytes_at(&form, from, pos + done);
        if (heap + bytes > room)
            break;
        heap += bytes;
        uint8_t *to = page + builder->dst.bytes - heap;
        node__body_copy(to, body, bytes);
        ftk_put_le16(offset + (size_t)done * 2, (uint16_t)(builder->dst.bytes - heap));
    }
    builder->heap = heap;
    builder->count += done;
    return done;
}

/* As far as they are short keys without values. */
static uint32_t
copy_moved(struct builder *builder, struct node from, uint32_t pos, uint32_t count)
{
    uint8_t *page = builder->dst.page;
    struct key_sink sink = {.page = page,
                            .heads = page + node_heads_at(page) +
                                     (size_t)builder->count * page[PAGE_HEAD_BYTES],
                            .offsets = node_offsets(page) + (size_t)builder->count * 2,
                            .heap_at = builder->dst.bytes - builder->heap,
                            .arrays_end = node_arrays_end(page)};

    count = node__keys_move(from.page, pos, pos + count, &sink);
    builder->count += count;
    builder->heap = builder->dst.bytes - sink.heap_at;
    return count;
}

/* As copy_verbatim, under another prefix length. */
static uint32_t
copy_rekeyed(struct builder *builder, struct node from, uint32_t pos, uint32_t count,
             uint32_t prefix_bytes)
{
    uint32_t old_prefix = node_prefix_bytes(from.page);
    uint8_t key[NODE_KEY_BUFFER];
    struct node_entry entry;
    struct node_value value;
    uint32_t done = 0;

    if (count > builder->capacity - builder->count)
        count = builder->capacity - builder->count;
    memcpy(key, from.page + PAGE_HEADER_BYTES, old_prefix);
    for (; done < count; done++) {
        if (from.page[PAGE_FLAGS] & PAGE_KEYS_ONLY)
            done += copy_moved(builder, from, pos + done, count - done);
        if (done == count)
            break;
        node_entry(from, pos + done, &entry);
        uint32_t key_size = node_entry_key(&entry, old_prefix, key);
        node__entry_value(&entry, &value);
        if (!builder_add(builder, key + prefix_bytes, key_size - prefix_bytes, &value))
            break;
    }
    return done;
}

static uint32_t
copy_entries(struct builder *builder, struct node from, uint32_t pos, uint32_t count,
             uint32_t prefix_bytes)
{
    return node_prefix_bytes(from.page) == prefix_bytes
               ? copy_verbatim(builder, from, pos, count)
               : copy_rekeyed(builder, from, pos, count, prefix_bytes);
}

/* The first element of an inner page: only its child counts. */
static bool
copy_first_child(struct builder *builder, const struct node_source *source, uint32_t index)
{
    uint32_t pos = source_pos(source, index);
    struct node_value value = {0};

    value.child =
        pos == UINT32_MAX ? source->extra_value->child : node_child(source->node.page, pos);
    return builder_add(builder, (const uint8_t *)"", 0, &value);
}

static bool
build(const struct node_source *source, uint32_t from, uint32_t to, struct node dst, uint64_t birth,
      enum node_prefix prefix)
{
    const uint8_t *page = source->node.page;
    bool inner = page[PAGE_TYPE] == PAGE_INNER;
    const uint8_t *prefix_at = page + PAGE_HEADER_BYTES;
    uint32_t prefix_bytes = node_prefix_bytes(page);
    uint8_t buffer[NODE_KEY_MAX];
    struct builder builder;

    FTK_ASSERT(from <= to && to <= node_source_count(source));
    FTK_ASSERT(dst.page != page && dst.bytes == source->node.bytes);
    if (prefix == NODE_PREFIX_BEST) {
        prefix_bytes = best_prefix(source, from, to, buffer);
        prefix_at = buffer;
    }
    if (!builder_init(&builder, dst, page, birth, prefix_at, prefix_bytes, to - from))
        return false;
    if (inner && from < to && !copy_first_child(&builder, source, from++))
        return false;
    while (from < to) {
        uint32_t pos = source_pos(source, from), end = to;
        bool ok;
        if (pos == UINT32_MAX) {
            end = from + 1;
            ok = builder_add(&builder, source->extra_key + prefix_bytes,
                             source->extra_key_size - prefix_bytes, source->extra_value);
        } else {
            if (from < source->extra_pos && source->extra_pos < to)
                end = source->extra_pos;
            ok = copy_entries(&builder, source->node, pos, end - from, prefix_bytes) == end - from;
        }
        if (!ok)
            return false;
        from = end;
    }
    builder_finish(&builder);
    return true;
}

bool
node_build(const struct node_source *source, uint32_t from, uint32_t to, struct node dst,
           uint64_t birth, enum node_prefix prefix)
{
    if (build(source, from, to, dst, birth, prefix))
        return true;
    /* A longer prefix takes room, and gives none where heads hold what is behind it. */
    return prefix == NODE_PREFIX_BEST &&
           (source->extra_pos < from || source->extra_pos >= to ||
            node_prefix_matches(source->node, source->extra_key, source->extra_key_size)) &&
           build(source, from, to, dst, birth, NODE_PREFIX_KEEP);
}

/* Bytes of a sequence element under the page's own prefix. */
static uint32_t
source_cost(const struct node_source *source, uint32_t index)
{
    uint32_t pos = source_pos(source, index);
    uint32_t prefix = node_prefix_bytes(source->node.page);
    struct node_entry entry;

    if (pos == UINT32_MAX) {
        uint32_t size = source->extra_key_size;
        return node_cost(source->node.page, size > prefix ? size - prefix : 0, source->extra_value);
    }
    node_entry(source->node, pos, &entry);
    return entry.body_bytes + source->node.page[PAGE_HEAD_BYTES] + 2u;
}

uint32_t
node_split_point(const struct node_source *source)
{
    const uint8_t *page = source->node.page;
    uint32_t count = node_source_count(source);
    uint32_t left = 0, total;

    FTK_ASSERT(count >= 2);
    total = node_heap_bytes(page) - node_garbage_bytes(page) +
            node_count(page) * (page[PAGE_HEAD_BYTES] + 2u);
    if (source->extra_pos != UINT32_MAX)
        total += source_cost(source, source->extra_pos);
    for (uint32_t i = 0; i + 1 < count; i++) {
        left += source_cost(source, i);
        if (left >= total / 2)
            return i + 1;
    }
    return count - 1;
}

/* Bytes of the key that a split in front of element `at` gives the parent; keys: those of at - 1
 * (leaf) and at. */
static uint32_t
separator_bytes(const struct node_source *source, const uint8_t *left, uint32_t left_size,
                const uint8_t *right, uint32_t right_size)
{
    if (source->node.page[PAGE_TYPE] == PAGE_INNER)
        return right_size;
    return node__common_bytes(left, left_size, right, right_size) + 1;
}

uint32_t
node_split_short(const struct node_source *source, uint32_t point)
{
    uint8_t keys[2][NODE_KEY_MAX];
    uint32_t sizes[2], count = node_source_count(source), best = point;
    uint32_t enough = node_prefix_bytes(source->node.page) + source->node.bytes / SHORT_PART;
    uint32_t left = 0, middle = 0, best_score;

    FTK_ASSERT(point > 0 && point < count);
    sizes[0] = node_source_key(source, point - 1, keys[0]);
    sizes[1] = node_source_key(source, point, keys[1]);
    best_score = separator_bytes(source, keys[0], sizes[0], keys[1], sizes[1]);
    if (FTK_LIKELY(best_score <= enough))
        return point;
    for (uint32_t i = 0; i < point; i++)
        middle += source_cost(source, i);
    sizes[0] = node_source_key(source, 0, keys[0]);
    for (uint32_t at = 1; at < count; at++) {
        uint32_t away, score, b = at % 2, a = 1 - b;
        left += source_cost(source, at - 1);
        away = left > middle ? left - middle : middle - left;
        sizes[b] = node_source_key(source, at, keys[b]);
        score = separator_bytes(source, keys[a], sizes[a], keys[b], sizes[b]) + away / AWAY_PART;
        if (score < best_score) {
            best_score = score;
            best = at;
        }
    }
    return best;
}

uint32_t
node_run_length(struct node leaf, uint32_t pos, bool up)
{
    const struct body_form form = node__body_form(leaf.page);
    const uint8_t *next = leaf.page + node_heap_at(leaf);
    uint32_t most = up ? pos : node_count(leaf.page) - pos, length = 0;

    for (; length < most; length++) {
        uint32_t at = up ? pos - 1 - length : pos + length;
        if (node_body(leaf.page, at) != next)
            break;
        next += node__body_bytes_at(&form, leaf, at);
    }
    return length;
}

uint32_t
node_run_length_loose(struct node leaf, uint32_t pos, bool up)
{
    const uint8_t *end = leaf.page + node_heap_at(leaf) + node_heap_bytes(leaf.page) / 3;
    uint32_t most = up ? pos : node_count(leaf.page) - pos, length = 0;

    FTK_ASSERT(most < node_count(leaf.page));
    if (node_body(leaf.page, up ? pos : pos - 1) < end)
        end = node_body(leaf.page, up ? pos : pos - 1);
    while (length < most && node_body(leaf.page, up ? pos - 1 - length : pos + length) < end)
        length++;
    return length;
}

/* Are the left keys below the right ones, and the separator (inner) between them?  So it is in
 * every tree that is whole; pages of one whose separators lie are not put together. */
static bool
merge_in_order(struct node left, struct node right, const void *separator, uint32_t separator_size)
{
    uint32_t left_count = node_count(left.page), right_count = node_count(right.page);
    uint8_t key[NODE_KEY_MAX];
    uint32_t size;

    if (left.page[PAGE_TYPE] == PAGE_INNER)
        return (left_count < 2 ||
                node_compare(left, left_count - 1, separator, separator_size) < 0) &&
               (right_count < 2 || node_compare(right, 1, separator, separator_size) > 0);
    if (left_count == 0 || right_count == 0)
        return true;
    size = node_key(left, left_count - 1, key);
    return node_compare(right, 0, key, size) > 0;
}

bool
node_merge(struct node left, struct node right, const void *separator, uint32_t separator_size,
           struct node dst, uint64_t birth)
{
    bool inner = left.page[PAGE_TYPE] == PAGE_INNER;
    uint32_t left_count = node_count(left.page), right_count = node_count(right.page);
    uint32_t first = inner ? 1 : 0; /* the first entry with a key */
    uint8_t prefix[NODE_KEY_MAX], last[NODE_KEY_MAX];
    uint32_t first_size, last_size, prefix_bytes;
    struct node_value value = {0};
    struct builder builder;

    FTK_ASSERT(node_level(left.page) == node_level(right.page));
    FTK_ASSERT(left.page[PAGE_HEAD_BYTES] == right.page[PAGE_HEAD_BYTES]);
    FTK_ASSERT(!inner || separator_size <= NODE_KEY_MAX);
    /* The lowest and the highest key of the result. */
    if (first < left_count) {
        first_size = node_key(left, first, prefix);
    } else if (inner) {
        memcpy(prefix, separator, separator_size);
        first_size = separator_size;
    } else {
        first_size = node_key(right, 0, prefix);
    }
    if (right_count > first) {
        last_size = node_key(right, right_count - 1, last);
    } else if (inner) {
        memcpy(last, separator, separator_size);
        last_size = separator_size;
    } else {
        last_size = node_key(left, left_count - 1, last);
    }
    if (!merge_in_order(left, right, separator, separator_size))
        return false;
    prefix_bytes = node__common_bytes(prefix, first_size, last, last_size);
    if (!builder_init(&builder, dst, left.page, birth, prefix, prefix_bytes,
                      left_count + right_count))
        return false;
    if (inner) {
        value.child = node_child(left.page, 0);
        if (!builder_add(&builder, (const uint8_t *)"", 0, &value))
            return false;
    }
    if (copy_entries(&builder, left, first, left_count - first, prefix_bytes) < left_count - first)
        return false;
    if (inner) {
        value.child = node_child(right.page, 0);
        if (!builder_add(&builder, (const uint8_t *)separator + prefix_bytes,
                         separator_size - prefix_bytes, &value))
            return false;
    }
    if (copy_entries(&builder, right, first, right_count - first, prefix_bytes) <
        right_count - first)
        return false;
    builder_finish(&builder);
    return true;
}

bool
node__rebuild(struct node node, uint32_t prefix_bytes, uint8_t *scratch)
{
    uint32_t count = node_count(node.page);
    uint8_t prefix[NODE_KEY_MAX];
    struct builder builder;

    (void)node_key(node, 0, prefix);
    if (!builder_init(&builder, (struct node){scratch, node.bytes}, node.page,
                      node_birth(node.page), prefix, prefix_bytes, count) ||
        copy_entries(&builder, node, 0, count, prefix_bytes) < count)
        return false;
    builder_finish(&builder);
    node_take(node, scratch);
    return true;
}

void
node_cut(struct node node, uint32_t count)
{
    while (node_count(node.page) > count)
        node_remove(node, node_count(node.page) - 1);
}

uint32_t
node_separator(const uint8_t *left, uint32_t left_size, const uint8_t *right, uint32_t right_size,
               uint8_t *buffer)
{
    uint32_t size = node__common_bytes(left, left_size, right, right_size) + 1;

    FTK_ASSERT(size <= right_size); /* left is below right */
    memcpy(buffer, right, size);
    return size;
}
