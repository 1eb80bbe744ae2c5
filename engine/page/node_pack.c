/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/node_pack.c -- see engine/page/node_pack.h.
 *
 * A walk through an index rewrites many old entries for each new one, so what counts is the time
 * for one entry.  Short keys without values are copied in pieces of a fixed size; what is copied
 * beyond a key's end is overwritten by the next one.
 */
#include "engine/page/node_pack.h"

#include "engine/page/node_internal.h"
#include "ftk/bytes_short.h"
#include "ftk/invariant.h"

enum {
    PIECE = 16,
    VARINT_TWO = 128,  /* the least number that takes two bytes */
    SLACK = 4 * PIECE, /* bytes behind the last entry that may be read and written */
    LARGE = 0x8000,    /* in `sizes` */
    /* A pack has room for so many entries, or for one for every two bytes of a larger page. */
    ENTRIES_MIN = 4096,
    ENTRY_BYTES = 32, /* on average, with the whole key */
    ENTRY_EXTRA = 3,  /* beside key and value an entry takes at least its offset and a length */
    LACK_PART = 4,   /* a page lacks no more than this part of its entries for a short separator, */
    SHORT_PART = 64, /* which is one that exceeds the prefix by this part of a page at most */
};

static uint32_t
entries_max(uint32_t page_bytes)
{
    return page_bytes / 2 > ENTRIES_MIN ? page_bytes / 2 : ENTRIES_MIN;
}

size_t
node_pack_memory(uint32_t page_bytes)
{
    return entries_max(page_bytes) * (sizeof(uint32_t) + sizeof(uint16_t) + ENTRY_BYTES);
}

void
node_pack_init(struct node_pack *pack, void *memory, struct node like)
{
    uint32_t most = entries_max(like.bytes);

    *pack = (struct node_pack){.at = memory,
                               .count_max = most - 1,
                               .bytes_max = most * ENTRY_BYTES - SLACK,
                               .page_bytes = like.bytes};
    pack->sizes = (uint16_t *)(pack->at + most);
    pack->bytes = (uint8_t *)(pack->sizes + most);
    pack->at[0] = 0;
    pack->like[PAGE_TYPE] = PAGE_LEAF;
    pack->like[PAGE_FLAGS] = like.page[PAGE_FLAGS];
    pack->like[PAGE_HEAD_BYTES] = like.page[PAGE_HEAD_BYTES];
}

static inline const uint8_t *
key_at(const struct node_pack *pack, uint32_t i)
{
    return pack->bytes + pack->at[i];
}

static inline uint32_t
key_size_at(const struct node_pack *pack, uint32_t i)
{
    if (pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY)
        return pack->at[i + 1] - pack->at[i];
    return pack->sizes[i] & (LARGE - 1u);
}

static inline struct node_value
value_at(const struct node_pack *pack, uint32_t i)
{
    if (pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY)
        return (struct node_value){0};
    return (struct node_value){.data = key_at(pack, i) + key_size_at(pack, i),
                               .size = pack->at[i + 1] - pack->at[i] - key_size_at(pack, i),
                               .large = (pack->sizes[i] & LARGE) != 0};
}

static inline bool
is_index(const struct node_pack *pack)
{
    return (pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY) && pack->like[PAGE_HEAD_BYTES] == 4;
}

/* ---- taking entries in ----------------------------------------------------------------------- */

/* The key of the next entry is in its place. */
static inline void
entry_end(struct node_pack *pack, uint32_t key_size, const struct node_value *value)
{
    uint32_t end = pack->at[pack->count] + key_size;

    if (value->size > 0)
        memcpy(pack->bytes + end, value->data, value->size);
    pack->sizes[pack->count] = (uint16_t)(key_size | (value->large ? LARGE : 0));
    pack->at[++pack->count] = end + value->size;
}

/* `room` bytes may be read and written. */
static inline void
copy(uint8_t *to, const uint8_t *from, size_t size, size_t room)
{
    if (size <= (size_t)2 * PIECE && room >= (size_t)2 * PIECE)
        memcpy(to, from, (size_t)2 * PIECE);
    else
        memcpy(to, from, size);
}

/* Entries with values, as long as each of their lengths is in one byte.  Where it came. */
FTK_NOINLINE uint32_t
take_valued(struct node_pack *pack, struct node leaf, uint32_t pos, uint32_t end)
{
    const uint8_t *page = leaf.page, *offsets = node_offsets(leaf.page);
    const size_t prefix = node_prefix_bytes(page), head_bytes = page[PAGE_HEAD_BYTES];
    /* Four bytes that end with a head have it in their highest ones. */
    const uint8_t *heads = page + node_heads_at(page) + head_bytes - 4;
    uint32_t *at = pack->at + pack->count;
    uint16_t *sizes = pack->sizes + pack->count;
    uint8_t *to = pack->bytes + *at;

    for (; pos < end; pos++, at++) {
        const uint8_t *body = page + ftk_get_le16(offsets + (size_t)pos * 2);
        size_t key = *body & 7, value = *body++ >> 3;
        if (value == BODY_VALUE_LARGE)
            break;
        if (key == BODY_KEY_ESCAPE && (key += *body++) >= BODY_KEY_ESCAPE + VARINT_TWO)
            break;
        if (value == BODY_VALUE_ESCAPE && (value += *body++) >= BODY_VALUE_ESCAPE + VARINT_TWO)
            break;
        size_t head = key < head_bytes ? key : head_bytes;
        copy(to, page + PAGE_HEADER_BYTES, prefix, SLACK);
        ftk_put_be32(to + prefix, ftk_get_le32(heads + pos * head_bytes));
        copy(to + prefix + head, body, key - head + value, (size_t)(page + leaf.bytes - body));
        *sizes++ = (uint16_t)(prefix + key);
        at[1] = at[0] + (uint32_t)(prefix + key + value);
        to += prefix + key + value;
    }
    pack->count = (uint32_t)(at - pack->at);
    return pos;
}

static void
take_old(struct node_pack *pack, struct node leaf, uint32_t pos, uint32_t end)
{
    const bool valued = !(pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY);
    uint32_t prefix = node_prefix_bytes(leaf.page);
    struct node_entry entry;
    struct node_value value;

    for (; pos < end; pos++) {
        if (valued && (pos = take_valued(pack, leaf, pos, end)) == end)
            break;
        uint8_t *key = pack->bytes + pack->at[pack->count];
        node_entry(leaf, pos, &entry);
        node__entry_value(&entry, &value);
        memcpy(key, leaf.page + PAGE_HEADER_BYTES, prefix);
        entry_end(pack, node_entry_key(&entry, prefix, key), &value);
    }
}

/* The first twelve bytes of a suffix, filled with zeros, as numbers.  Of two suffixes the one with
 * the lower rank is the lower one; equal ranks say nothing. */
struct rank {
    uint64_t head, next;
};

static const struct rank RANK_END = {UINT64_MAX, 0};

/* Of a key of at least eight bytes that has the prefix. */
static inline struct rank
rank_of(const struct node_new *put, size_t prefix)
{
    uint32_t size = put->key_size - (uint32_t)prefix;
    const uint8_t *suffix = put->key + prefix;
    struct rank rank = {node_head_of(suffix, size, 4), 0};
    uint32_t end = size < 12 ? size : 12;

    if (end > 4)
        rank.next = ftk_get_be64(suffix + end - 8) << (8 * (12 - end));
    return rank;
}

/* A key of 8 to 32 bytes, without a call. */
static inline void
short_copy(uint8_t *to, const uint8_t *key, uint32_t size)
{
    if (size >= PIECE) {
        memcpy(to, key, PIECE);
        memcpy(to + size - PIECE, key + size - PIECE, PIECE);
    } else {
        memcpy(to, key, 8);
        memcpy(to + size - 8, key + size - 8, 8);
    }
}

/* What is still to be taken of a leaf, and of new entries that have its prefix. */
struct source {
    struct node leaf;
    uint32_t pos;
    const struct node_new *put, *put_end;
};

/* Of an index: old and new entries, as long as they are short and their ranks tell their order. */
FTK_NOINLINE void
take_short(struct node_pack *pack, struct source *source)
{
    const uint8_t *page = source->leaf.page;
    const size_t prefix = node_prefix_bytes(page), last = source->leaf.bytes - 1 - PIECE;
    const uint32_t count = node_count(page);
    const uint8_t *heads = page + node_heads_at(page) + (size_t)count * 4; /* their ends */
    const uint8_t *offsets = node_offsets(source->leaf.page) + (size_t)count * 2;
    ptrdiff_t i = (ptrdiff_t)source->pos - count;
    uint32_t *at = pack->at + pack->count, base = (uint32_t)(uintptr_t)pack->bytes;
    uint8_t *to = pack->bytes + *at, begin[(size_t)2 * PIECE];

    memcpy(begin, page + PAGE_HEADER_BYTES, sizeof(begin));
    for (;;) {
        const struct node_new *put = source->put < source->put_end ? source->put : NULL;
        if (put != NULL && put->key_size - 8 > (size_t)2 * PIECE - 8)
            break;
        const struct rank rank = put != NULL ? rank_of(put, prefix) : RANK_END;
        for (; i < 0; i++) {
            size_t head = ftk_get_le32(heads + i * 4), offset = ftk_get_le16(offsets + i * 2);
            size_t size = page[offset];
            if (FTK_UNLIKELY(size > 4 + PIECE || offset > last))
                goto out;
            /* Bytes behind the key's end can only make it look higher than it is. */
            uint64_t next = ftk_get_be64(page + offset + 1);
            if (head + (next >= rank.next) > rank.head) {
                size_t same = (size_t)__builtin_clzll((next ^ rank.next) | 1) / 8;
                if ((head > rank.head) | ((next != rank.next) & (4 + same < size)))
                    break;
                goto out;
            }
            memcpy(to, begin, sizeof(begin));
            to += prefix;
            ftk_put_be32(to, (uint32_t)head);
            memcpy(to + 4, page + offset + 1, PIECE);
            to += size;
            *++at = (uint32_t)(uintptr_t)to - base;
        }
        if (put == NULL)
            break;
        short_copy(to, put->key, put->key_size);
        to += put->key_size;
        *++at = (uint32_t)(uintptr_t)to - base;
        pack->passed = (uint32_t)(at - pack->at);
        source->put = put + 1;
    }
out:
    source->pos = (uint32_t)(count + i);
    pack->count = (uint32_t)(at - pack->at);
}

static void
take_new(struct node_pack *pack, const struct node_new *put)
{
    static const struct node_value none;

    memcpy(pack->bytes + pack->at[pack->count], put->key, put->key_size);
    entry_end(pack, put->key_size, pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY ? &none : &put->value);
    pack->passed = pack->count;
}

static bool
is_large(struct node leaf, uint32_t pos)
{
    struct node_entry entry;

    node_entry(leaf, pos, &entry);
    return entry.large;
}

/* The next new entry, and the old ones in front of it.  False: it is left out. */
static bool
take_next(struct node_pack *pack, struct source *source, bool replace)
{
    const struct node_new *put = source->put;
    uint32_t prefix = node_prefix_bytes(source->leaf.page), from = source->pos;
    bool exact;

    source->pos = node__lower_bound_near(source->leaf.page, from, put->key + prefix,
                                         put->key_size - prefix, &exact);
    take_old(pack, source->leaf, from, source->pos);
    if (exact && (!replace || is_large(source->leaf, source->pos)))
        return false;
    source->pos += exact;
    take_new(pack, source->put++);
    return true;
}

/* The number of new entries that are in.  Those without the leaf's prefix are at the two ends. */
static uint32_t
take_all(struct node_pack *pack, struct node leaf, const struct node_new *puts, uint32_t count,
         bool replace)
{
    const bool is_short = is_index(pack) && node_prefix_bytes(leaf.page) <= (size_t)2 * PIECE;
    const struct node_new *end = count > 0 ? puts + count : puts; /* which may be NULL then */
    struct source from = {leaf, 0, puts, end};

    while (from.put < end && node_compare(leaf, 0, from.put->key, from.put->key_size) > 0)
        take_new(pack, from.put++);
    while (from.put_end > from.put &&
           !node_prefix_matches(leaf, from.put_end[-1].key, from.put_end[-1].key_size))
        from.put_end--;
    for (;;) {
        if (is_short)
            take_short(pack, &from);
        if (from.put < from.put_end) {
            if (!take_next(pack, &from, replace))
                end = from.put_end = from.put;
        } else if (from.pos < node_count(leaf.page)) {
            uint32_t pos = from.pos;
            from.pos = is_short ? pos + 1 : node_count(leaf.page);
            take_old(pack, leaf, pos, from.pos);
        } else {
            break;
        }
    }
    while (from.put < end)
        take_new(pack, from.put++);
    return (uint32_t)(end - puts);
}

bool
node_pack_add(struct node_pack *pack, struct node leaf, const struct node_new *puts,
              uint32_t *count_inout, bool replace)
{
    const struct node_pack before = *pack;
    uint32_t first = pack->count, entries = node_count(leaf.page);
    uint64_t bytes = (uint64_t)entries * node_prefix_bytes(leaf.page) + node_entry_bytes(leaf);

    FTK_ASSERT(leaf.page[PAGE_TYPE] == PAGE_LEAF && leaf.bytes == pack->page_bytes);
    for (uint32_t i = 0; i < *count_inout; i++)
        bytes += puts[i].key_size + puts[i].value.size;
    if (entries == 0 || leaf.page[PAGE_FLAGS] != pack->like[PAGE_FLAGS] ||
        leaf.page[PAGE_HEAD_BYTES] != pack->like[PAGE_HEAD_BYTES] ||
        first + entries + *count_inout > pack->count_max ||
        pack->at[first] + bytes > pack->bytes_max)
        return false;
    *count_inout = take_all(pack, leaf, puts, *count_inout, replace);
    pack->added += pack->count - first - entries;
    FTK_ASSERT(pack->at[pack->count] <= pack->at[first] + bytes);
    if (first == 0 || ftk_bytes_compare(key_at(pack, first - 1), key_size_at(pack, first - 1),
                                        key_at(pack, first), key_size_at(pack, first)) < 0)
        return true;
    *pack = before;
    return false;
}

bool
node_pack_put(struct node_pack *pack, const void *key, uint32_t key_size,
              const struct node_value *value)
{
    static const struct node_value none;
    const uint32_t at = pack->at[pack->count];

    if (pack->count == pack->count_max || at + key_size + value->size > pack->bytes_max)
        return false;
    ftk_short_copy(pack->bytes + at, key, key_size);
    entry_end(pack, key_size, pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY ? &none : value);
    return true;
}

void
node_pack_drop(struct node_pack *pack, uint32_t count)
{
    const uint32_t dropped = pack->at[count];

    memmove(pack->bytes, pack->bytes + dropped, pack->at[pack->count] - dropped);
    pack->count -= count;
    memmove(pack->sizes, pack->sizes + count, pack->count * sizeof(*pack->sizes));
    for (uint32_t i = 0; i <= pack->count; i++)
        pack->at[i] = pack->at[count + i] - dropped;
}

/* ---- cutting it into pages ------------------------------------------------------------------- */

static inline uint32_t
common_bytes(const struct node_pack *pack, uint32_t a, uint32_t b)
{
    return node__common_bytes(key_at(pack, a), key_size_at(pack, a), key_at(pack, b),
                              key_size_at(pack, b));
}

const uint8_t *
node_pack_separator(const struct node_pack *pack, uint32_t at, uint32_t *size_out)
{
    FTK_ASSERT(at > 0 && at < pack->count);
    *size_out = common_bytes(pack, at - 1, at) + 1;
    FTK_ASSERT(*size_out <= key_size_at(pack, at));
    return key_at(pack, at);
}

/* A page of the entries [from, to) takes no fewer bytes; one of an index mostly just so many. */
static inline uint32_t
bytes_least(const struct node_pack *pack, uint32_t from, uint32_t to)
{
    uint32_t prefix = common_bytes(pack, from, to - 1);

    return node_heads_at_for(prefix) + pack->at[to] - pack->at[from] + (to - from) * ENTRY_EXTRA -
           (to - from) * prefix;
}

/* Of keys alone: the bytes of their bodies.  Plain: each fills its head, and its rest is less than
 * a piece; else the sum is of no use. */
static void
keys_measure(const struct node_pack *pack, struct node_part *part)
{
    uint32_t rests = 0, count = part->to - part->from;

    for (size_t i = part->from; i < part->to; i++)
        rests |= pack->at[i + 1] - pack->at[i] - (part->prefix_bytes + 4);
    part->plain = rests < PIECE && is_index(pack);
    part->heap_bytes =
        pack->at[part->to] - pack->at[part->from] - count * (part->prefix_bytes + 4 - 1);
}

/* The same of entries with values.  Plain: none is large, and each length is in one byte. */
static void
valued_measure(const struct node_pack *pack, struct node_part *part)
{
    const int32_t prefix = (int32_t)part->prefix_bytes, head = pack->like[PAGE_HEAD_BYTES];
    int32_t heap = 0, all = 0;

    for (size_t i = part->from; i < part->to; i++) {
        int32_t key = pack->sizes[i] - prefix;
        int32_t value = (int32_t)(pack->at[i + 1] - pack->at[i]) - pack->sizes[i];
        heap += 1 + (key >= BODY_KEY_ESCAPE) + (value >= BODY_VALUE_ESCAPE) +
                (key > head ? key - head : 0) + value;
        all |= key | value;
    }
    part->plain = (uint32_t)all < VARINT_TWO;
    part->heap_bytes = (uint32_t)heap;
}

static uint32_t
body_bytes(const struct node_pack *pack, const struct node_part *part, uint32_t i)
{
    struct node_value value = value_at(pack, i);

    return node__body_bytes(pack->like, key_size_at(pack, i) - part->prefix_bytes, &value);
}

/* The part ends where the page is full, if that is earlier, and knows its heap. */
static void
part_fit(const struct node_pack *pack, struct node_part *part)
{
    uint32_t slot = pack->like[PAGE_HEAD_BYTES] + 2u;
    uint32_t room = pack->page_bytes - node_heads_at_for(part->prefix_bytes);

    (pack->like[PAGE_FLAGS] & PAGE_KEYS_ONLY ? keys_measure : valued_measure)(pack, part);
    if (!part->plain) {
        part->heap_bytes = 0;
        for (uint32_t i = part->from; i < part->to; i++)
            part->heap_bytes += body_bytes(pack, part, i);
    }
    while ((part->to - part->from) * slot + part->heap_bytes > room)
        part->heap_bytes -= body_bytes(pack, part, --part->to);
}

/* Where the part is to end, there or shortly before, so that the parent gets a short key. */
static uint32_t
end_short(const struct node_pack *pack, const struct node_part *part)
{
    uint32_t enough = part->prefix_bytes + pack->page_bytes / SHORT_PART;
    uint32_t least = part->to - (part->to - part->from + LACK_PART - 2) / LACK_PART;
    uint32_t best = part->to, best_size = UINT32_MAX;

    for (uint32_t at = part->to; at >= least && best_size > enough; at--) {
        uint32_t size = common_bytes(pack, at - 1, at) + 1;
        if (size < best_size) {
            best = at;
            best_size = size;
        }
    }
    return best;
}

bool
node_pack_part(const struct node_pack *pack, uint32_t from, uint32_t most, struct node_part *part)
{
    uint32_t to = from + 1;

    FTK_ASSERT(from < most && most <= pack->count);
    if (bytes_least(pack, from, most) <= pack->page_bytes)
        to = most;
    for (uint32_t n = most - to; n > 1; n -= n / 2)
        to += bytes_least(pack, from, to + n / 2) <= pack->page_bytes ? n / 2 : 0;
    *part = (struct node_part){from, to, common_bytes(pack, from, to - 1), 0, false};
    part_fit(pack, part);
    if (part->to == from)
        return false;
    to = part->to < pack->count ? end_short(pack, part) : part->to;
    if (to < part->to) {
        part->to = to;
        part_fit(pack, part);
    }
    return true;
}

/* Keys of a plain part, as long as a whole piece has room in the page.  Their number. */
FTK_NOINLINE uint32_t
write_keys(const struct node_pack *pack, const struct node_part *part, struct node dst,
           uint32_t *body_inout)
{
    const uint32_t *at = pack->at + part->from;
    const size_t prefix = part->prefix_bytes;
    const uint8_t *suffixes = pack->bytes + prefix;
    uint8_t *heads = dst.page + node_heads_at(dst.page), *offsets = node_offsets(dst.page);
    size_t i = 0, body = *body_inout;

    for (size_t from = at[0], to; body < dst.bytes - PIECE; i++, from = to) {
        to = at[i + 1];
        ftk_put_le16(offsets + i * 2, (uint16_t)body);
        ftk_put_le32(heads + i * 4, ftk_get_be32(suffixes + from));
        dst.page[body] = (uint8_t)(to - from - prefix);
        memcpy(dst.page + body + 1, suffixes + from + 4, PIECE);
        body += 1 + (to - from - prefix) - 4;
    }
    *body_inout = (uint32_t)body;
    return (uint32_t)i;
}

/* All entries of a plain part with values. */
FTK_NOINLINE uint32_t
write_valued(const struct node_pack *pack, const struct node_part *part, struct node dst,
             uint32_t *body_inout)
{
    const size_t prefix = part->prefix_bytes, head_bytes = pack->like[PAGE_HEAD_BYTES];
    const uint32_t *at = pack->at + part->from, count = part->to - part->from;
    const uint16_t *sizes = pack->sizes + part->from;
    const uint8_t *suffixes = pack->bytes + prefix;
    uint8_t *heads = dst.page + node_heads_at(dst.page), *offsets = node_offsets(dst.page);
    uint8_t *body = dst.page + *body_inout;

    for (size_t i = 0; i < count; i++) {
        const uint8_t *suffix = suffixes + at[i];
        size_t key = sizes[i] - prefix, value = at[i + 1] - at[i] - sizes[i];
        size_t skip = key < head_bytes ? key : head_bytes;
        uint32_t head = ftk_get_be32(suffix) & (uint32_t)(UINT64_MAX << 32 >> 8 * skip);
        ftk_put_le16(offsets + i * 2, (uint16_t)(body - dst.page));
        if (head_bytes == 4)
            ftk_put_le32(heads + i * 4, head);
        else
            ftk_put_le16(heads + i * 2, (uint16_t)(head >> 16));
        *body++ = (uint8_t)((key < BODY_KEY_ESCAPE ? key : BODY_KEY_ESCAPE) |
                            (value < BODY_VALUE_ESCAPE ? value : BODY_VALUE_ESCAPE) << 3);
        if (key >= BODY_KEY_ESCAPE)
            *body++ = (uint8_t)(key - BODY_KEY_ESCAPE);
        if (value >= BODY_VALUE_ESCAPE)
            *body++ = (uint8_t)(value - BODY_VALUE_ESCAPE);
        copy(body, suffix + skip, key - skip + value, (size_t)(dst.page + dst.bytes - body));
        body += key - skip + value;
    }
    *body_inout = (uint32_t)(body - dst.page);
    return count;
}

void
node_pack_write(const struct node_pack *pack, const struct node_part *part, struct node dst,
                uint64_t birth)
{
    const uint32_t head_bytes = pack->like[PAGE_HEAD_BYTES], prefix = part->prefix_bytes;
    const uint32_t count = part->to - part->from;
    uint32_t body = dst.bytes - part->heap_bytes, i = 0;
    uint8_t *page = dst.page;

    node_init(dst, PAGE_LEAF, pack->like[PAGE_FLAGS], 0, (uint8_t)head_bytes, birth,
              key_at(pack, part->from), prefix);
    ftk_put_le16(page + PAGE_COUNT, (uint16_t)count);
    ftk_put_le16(page + PAGE_CAPACITY, (uint16_t)count);
    ftk_put_le16(page + PAGE_HEAP_BYTES, (uint16_t)part->heap_bytes);
    FTK_ASSERT(dst.bytes == pack->page_bytes && node_arrays_end(page) <= body);
    if (part->plain)
        i = (is_index(pack) ? write_keys : write_valued)(pack, part, dst, &body);
    for (; i < count; i++) {
        const uint8_t *suffix = key_at(pack, part->from + i) + prefix;
        uint32_t size = key_size_at(pack, part->from + i) - prefix;
        struct node_value value = value_at(pack, part->from + i);
        ftk_put_le16(node_offsets(page) + (size_t)i * 2, (uint16_t)body);
        node_head_set(page, i, node_head_of(suffix, size, head_bytes));
        node__body_write(page, page + body, suffix + head_bytes, size, &value);
        body += node__body_bytes(page, size, &value);
    }
    FTK_ASSERT(body == dst.bytes);
    FTK_DEBUG_ASSERT_SOUND(node_check(dst));
}
