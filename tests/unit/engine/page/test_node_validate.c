/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/page/test_node_validate.c -- the quick way for usual leaves of an index gives
 * the answer of the long one, whatever is changed in them.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/page/node_pack.h"
#include "tests/support/test.h"

enum { PAGE = 4096, KEY_MAX = 24, KEYS = 12 };

static struct ftk_random ran;

static uint32_t
below(uint32_t bound)
{
    return (uint32_t)ftk_random_below(&ran, bound);
}

/* Neighbours that differ late, by little, or in their lengths alone. */
static void
leaf_make(struct node leaf)
{
    static const uint8_t bytes[] = {0, 1, 0xff, 0xff};
    static uint8_t scratch[PAGE];
    uint8_t key[KEY_MAX];

    memset(leaf.page, (int)below(256), PAGE);
    memset(key, bytes[below(4)], sizeof key);
    key[0] = 1;
    node_init(leaf, PAGE_LEAF, PAGE_KEYS_ONLY, 0, 4, 1, "", 0);
    REQUIRE(node_insert(leaf, 0, key, 4 + below(17), &(struct node_value){0}, scratch));
    key[0] = 2;
    for (uint32_t i = 0; i < 10 * KEYS && node_count(leaf.page) < KEYS; i++) {
        key[1 + below(KEY_MAX - 1)] = bytes[below(4)];
        (void)node_append(leaf, key, 4 + below(KEY_MAX - 3), &(struct node_value){0}, scratch);
    }
}

/* Its bodies lie the other way round then. */
static void
leaf_repack(struct node leaf, void *memory)
{
    struct node_pack pack;
    struct node_part part;

    node_pack_init(&pack, memory, leaf);
    REQUIRE(node_pack_add(&pack, leaf, &(struct node_new){0}, &(uint32_t){0}, false));
    REQUIRE(node_pack_part(&pack, 0, pack.count, &part));
    node_pack_write(&pack, &part, leaf, 1);
}

/* Where the order is not asked for there is no quick way. */
static bool
is_sound(struct node leaf)
{
    uint8_t keys[2][NODE_KEY_MAX];
    uint32_t sizes[2];

    if (node_validate(leaf.page, PAGE, 0, false) != FTK_OK)
        return false;
    for (uint32_t i = 0, k = 0; i < node_count(leaf.page); i++, k ^= 1) {
        sizes[k] = node_key(leaf, i, keys[k]);
        if (i > 0 && ftk_bytes_compare(keys[!k], sizes[!k], keys[k], sizes[k]) >= 0)
            return false;
    }
    return true;
}

static void
each_byte_change(struct node leaf, uint32_t from, uint32_t to)
{
    for (uint32_t at = from; at < to; at++) {
        const int was = leaf.page[at], others[] = {was + 1, was - 1, 0, 0xff, (int)below(256), was};
        for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
            leaf.page[at] = (uint8_t)others[i];
            REQUIRE_EQ(node_validate(leaf.page, PAGE, 0, true) == FTK_OK, is_sound(leaf));
        }
    }
}

static void
both_ways_agree(void)
{
    struct node leaf = {malloc(PAGE), PAGE};
    void *memory = malloc(node_pack_memory(PAGE));

    ran = test_random();
    for (uint32_t round = 0; round < 2000; round++) {
        leaf_make(leaf);
        if (round % 2 == 0)
            leaf_repack(leaf, memory);
        REQUIRE(is_sound(leaf));
        each_byte_change(leaf, PAGE_TYPE, node_arrays_end(leaf.page));
        each_byte_change(leaf, PAGE - ftk_get_le16(leaf.page + PAGE_HEAP_BYTES), PAGE);
    }
    free(memory);
    free(leaf.page);
}

TEST_MAIN("node_validate", TEST(both_ways_agree))
