/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/page/test_node_weave.c -- many new entries among those of a leaf, against a
 * sorted list.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/page/node_pack.h"
#include "tests/support/test.h"

enum { ENTRIES_MAX = 20000, KEY_MAX = 340, VALUE_MAX = 600 };

enum place { NOWHERE, LEFT, OLD, NEW };

struct entry {
    uint8_t key[KEY_MAX];
    uint32_t key_size, value_size;
    enum place place;
};

struct shape {
    uint32_t bytes;
    uint8_t head_bytes;
    bool keys_only;
    uint32_t key_size_max, value_max;
};

static struct ftk_random ran;
static const struct shape *shape;
static struct entry entries[ENTRIES_MAX]; /* ascending */
static uint32_t count;
static struct node_new fresh[ENTRIES_MAX];
static uint32_t sequence[ENTRIES_MAX]; /* entries of the leaf and new ones */
static uint8_t scratch[PAGE_BYTES_MAX], value[VALUE_MAX];

static uint32_t
below(uint32_t bound)
{
    return (uint32_t)ftk_random_below(&ran, bound);
}

static int
compare(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;

    return ftk_bytes_compare(x->key, x->key_size, y->key, y->key_size);
}

/* Keys of few different bytes, so that they are near each other, all with the same beginning. */
static void
entries_make(uint32_t wanted)
{
    uint32_t shared = below(shape->bytes == 4096 && below(3) == 0 ? 40 : 12), n = 0,
             lowest = below(2) * 'a';
    uint32_t least = below(2) * below(shape->key_size_max);

    count = 0;
    for (uint32_t i = 0; i < wanted; i++) {
        struct entry *entry = &entries[i];
        uint32_t rest = 1 + least + below(shape->key_size_max - least);
        memset(entry->key, 'k', shared);
        for (uint32_t b = 0; b < rest; b++)
            entry->key[shared + b] = (uint8_t)(below(8) == 0 ? below(256) : lowest + below(2));
        entry->key_size = shared + rest;
        entry->value_size = shape->keys_only ? 0 : below(shape->value_max + 1);
        entry->place = NOWHERE;
    }
    qsort(entries, wanted, sizeof *entries, compare);
    for (uint32_t i = 0; i < wanted; i++)
        if (n == 0 || compare(&entries[n - 1], &entries[i]) != 0)
            entries[n++] = entries[i];
    count = n;
}

static struct node_value
value_of(const struct entry *entry)
{
    return (struct node_value){.data = value, .size = entry->value_size};
}

static struct node
node_make(void)
{
    struct node node = {aligned_alloc(4096, shape->bytes), shape->bytes};

    memset(node.page, 0xee, shape->bytes);
    node_init(node, PAGE_LEAF, shape->keys_only ? PAGE_KEYS_ONLY : 0, 0, shape->head_bytes, 42,
              NULL, 0);
    return node;
}

/* Some of the entries [from, to), in any order, until one has no room; under their best prefix. */
static struct node
node_filled(uint32_t from, uint32_t to, enum place place)
{
    struct node node = node_make(), best = {scratch, shape->bytes};
    struct node_source source = {.node = node, .extra_pos = UINT32_MAX};

    for (uint32_t i = below(to - from), n = 0; n < to - from; n++, i = (i + 7919) % (to - from)) {
        struct entry *entry = &entries[from + i];
        struct node_value its = value_of(entry);
        bool exact;
        uint32_t pos = node_lower_bound(node, entry->key, entry->key_size, &exact);
        if (exact || below(3) == 0)
            continue;
        if (!node_insert(node, pos, entry->key, entry->key_size, &its, scratch))
            break;
        entry->place = place;
    }
    if (node_count(node.page) > 0 && below(4) > 0 &&
        node_build(&source, 0, node_count(node.page), best, 42, NODE_PREFIX_BEST))
        node_take(node, best.page);
    return node;
}

static void
expect(struct node node, const uint32_t *wanted, uint32_t n)
{
    uint8_t key[NODE_KEY_BUFFER];
    struct node_entry entry;

    REQUIRE_OK(node_validate(node.page, node.bytes, 7, true));
    REQUIRE_EQ(node_count(node.page), n);
    for (uint32_t i = 0; i < n; i++) {
        const struct entry *its = &entries[wanted[i]];
        node_entry(node, i, &entry);
        REQUIRE_EQ(node_key(node, i, key), its->key_size);
        REQUIRE_MEM(key, its->key, its->key_size);
        REQUIRE_EQ(entry.value_size, its->value_size);
        REQUIRE_MEM(entry.value, value, its->value_size);
    }
}

/* Of the entries [from, count) that are nowhere some are to be put in, and now and then one that is
 * there already.  What node_places says of them is right; the sequence is known then. */
static struct node_woven
woven_make(struct node node, uint32_t from)
{
    struct node_woven woven = {.node = node, .puts = fresh};
    uint32_t n = 0, old = 0, part = 1 + below(8), wanted, placed;
    uint32_t used = node_used_bytes(node);
    bool repeats = below(4) == 0;

    for (uint32_t i = from; i < count; i++) {
        const struct entry *entry = &entries[i];
        if (entry->place == OLD ? !repeats || below(50) > 0 : below(part) > 0)
            continue;
        fresh[n++] = (struct node_new){
            .key = entry->key, .key_size = entry->key_size, .value = value_of(entry)};
    }
    wanted = n;
    placed = node_places(node, fresh, wanted);
    for (uint32_t i = 0; i <= placed && i < wanted; i++) /* with the first that is left out */
        used +=
            node_cost(node.page, fresh[i].key_size - node_prefix_bytes(node.page), &fresh[i].value);
    n = 0;
    for (uint32_t i = from; i < count; i++) {
        bool put = woven.count < placed && fresh[woven.count].key == entries[i].key;
        if (put) {
            REQUIRE(entries[i].place != OLD);
            REQUIRE_EQ(fresh[woven.count].pos, old);
            woven.count++;
        }
        old += entries[i].place == OLD;
        if (put || entries[i].place == OLD)
            sequence[n++] = i;
        if (woven.count == placed && placed < wanted && fresh[placed].key == entries[i].key)
            REQUIRE(entries[i].place == OLD || used > node.bytes ||
                    !node_prefix_matches(node, entries[i].key, entries[i].key_size));
    }
    return woven;
}

static void
into_the_leaf(struct node left, struct node leaf, uint32_t from)
{
    struct node_woven woven = woven_make(leaf, from);
    uint32_t total = node_count(leaf.page) + woven.count;

    (void)left;
    node_weave(&woven, scratch);
    expect(leaf, sequence, total);
}

/* The sequence: all entries that have a place; their number. */
static uint32_t
sequence_make(void)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < count; i++)
        if (entries[i].place != NOWHERE)
            sequence[n++] = i;
    return n;
}

static void
into_the_page_before(struct node left, struct node leaf, uint32_t from)
{
    uint32_t before = node_count(left.page), most = 1 + below(node_count(leaf.page));
    uint32_t moved = node_fill(left, leaf, most, scratch);

    (void)from;
    REQUIRE(moved <= most && before + moved <= sequence_make());
    expect(left, sequence, before + moved);
    if (moved > 0 && moved < most) { /* the next one has no room */
        const struct entry *next = &entries[sequence[before + moved]];
        struct node_value its = value_of(next);
        uint32_t suffix = next->key_size - node_prefix_bytes(left.page);
        REQUIRE(node_used_bytes(left) + node_cost(left.page, suffix, &its) > left.bytes);
    }
}

/* A leaf, and some of the entries [from, to), a few of which it has already. */
static void
pack_some(struct node_pack *pack, struct node leaf, uint32_t from, uint32_t to)
{
    uint32_t n = 0, part = 1 + below(8), wanted = UINT32_MAX, added = pack->added;
    bool replace = below(2) == 0;

    for (uint32_t i = from, bytes = 0; i < to && bytes < 4 * leaf.bytes; i++) { /* they have room */
        struct entry *entry = &entries[i];
        struct node_value its = {.data = value, .size = below(shape->value_max + 1)};
        if (below(entry->place == NOWHERE ? part : 50) > 0)
            continue;
        if (entry->place != NOWHERE && !replace && wanted > n)
            wanted = n;
        fresh[n++] =
            (struct node_new){.key = entry->key, .key_size = entry->key_size, .value = its};
        bytes += entry->key_size + its.size;
        if (wanted < n)
            continue;
        added += entry->place == NOWHERE;
        entry->place = NEW;
        entry->value_size = its.size;
    }
    wanted = wanted < n ? wanted : n;
    REQUIRE(node_pack_add(pack, leaf, fresh, &n, replace));
    REQUIRE_EQ(n, wanted);
    REQUIRE_EQ(pack->added, added);
}

static void
into_new_pages(struct node left, struct node leaf, uint32_t from)
{
    void *memory = malloc(node_pack_memory(shape->bytes));
    struct node page = node_make();
    struct node_pack pack;
    struct node_part part;
    uint32_t none = 0, size;

    node_pack_init(&pack, memory, leaf);
    if (node_count(left.page) > 0)
        pack_some(&pack, left, 0, from);
    pack_some(&pack, leaf, from, count);
    REQUIRE(!node_pack_add(&pack, left, fresh, &none, true)); /* empty, or out of order */
    REQUIRE(!node_pack_add(&pack, leaf, fresh, &none, true));
    REQUIRE_EQ(pack.count, sequence_make());
    for (uint32_t i = pack.passed > 0 ? pack.passed - 1 : 0; i < pack.count; i++)
        REQUIRE_EQ(entries[sequence[i]].place == NEW, i < pack.passed);
    for (uint32_t at = 0; at < pack.count; at = part.to) {
        REQUIRE(node_pack_part(&pack, at, pack.count, &part));
        node_pack_write(&pack, &part, page, 43);
        expect(page, sequence + at, part.to - at);
        if (part.to == pack.count)
            break;
        const struct entry *next = &entries[sequence[part.to]];
        const uint8_t *separator = node_pack_separator(&pack, part.to, &size);
        REQUIRE(node_compare(page, part.to - at - 1, separator, size) < 0);
        REQUIRE(ftk_bytes_compare(separator, size, next->key, next->key_size) <= 0);
        /* It is full: the next one has no room, under the prefix that it would leave. */
        REQUIRE(!node_prefix_matches(page, next->key, next->key_size) ||
                node_used_bytes(page) + next->key_size + next->value_size + 12 > page.bytes);
    }
    free(page.page);
    free(memory);
}

static void
each_shape(void (*each)(struct node left, struct node leaf, uint32_t from))
{
    static const struct shape shapes[] = {
        {4096, 4, false, 20, 40},   {4096, 4, true, 9, 0},       {4096, 2, true, 5, 0},
        {4096, 2, false, 8, 30},    {4096, 4, false, 300, 600},  {8192, 4, true, 300, 0},
        {16384, 2, false, 30, 200}, {32768, 4, false, 300, 600}, {65536, 4, true, 12, 0},
        {65536, 2, true, 6, 0},     {4096, 4, true, 18, 0},      {4096, 4, true, 26, 0}};

    ran = test_random();
    for (uint32_t i = 0; i < sizeof value; i++)
        value[i] = (uint8_t)below(256);
    for (uint64_t round = 0; round < test_rounds(600); round++) {
        shape = &shapes[round % (sizeof shapes / sizeof *shapes)];
        entries_make(20 + below(shape->bytes / (4 + shape->key_size_max / 8)));
        uint32_t from = below(count);
        struct node left = from == 0 || below(3) == 0 ? node_make() : node_filled(0, from, LEFT);
        struct node leaf = node_filled(from, count, OLD);
        if (node_count(leaf.page) > 0)
            each(left, leaf, from);
        free(left.page);
        free(leaf.page);
    }
}

static void
new_entries_go_between_those_of_a_leaf(void)
{
    each_shape(into_the_leaf);
}

static void
front_of_a_leaf_goes_to_the_page_before(void)
{
    each_shape(into_the_page_before);
}

static void
leaves_and_new_entries_are_packed_into_full_pages(void)
{
    each_shape(into_new_pages);
}

TEST_MAIN("node_weave", TEST(new_entries_go_between_those_of_a_leaf),
          TEST(front_of_a_leaf_goes_to_the_page_before),
          TEST(leaves_and_new_entries_are_packed_into_full_pages))
