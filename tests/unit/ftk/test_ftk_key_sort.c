/* SPDX-License-Identifier: Apache-2.0 */
/* The sort of byte keys: order, stability and the work that it takes, for many shapes of keys. */
#include <string.h>

#include "ftk/buffer.h"
#include "ftk/key_sort.h"
#include "ftk/random.h"
#include "tests/support/test.h"

enum { COUNT_MAX = 5000 };

static uint64_t heads_loaded;

static void
heads_load(const void *context, struct ftk_sort_item *items, size_t count, size_t skip)
{
    const struct ftk_span *keys = context;

    heads_loaded += count;
    for (size_t i = 0; i < count; i++) {
        const struct ftk_span key = keys[items[i].index];

        REQUIRE(skip <= key.size);
        items[i].head = ftk_sort_head(key.bytes, key.size, skip);
    }
}

static void
sort_check(const struct ftk_span *keys, size_t count)
{
    static struct ftk_sort_item items[2 * COUNT_MAX];
    uint64_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        items[i].index = i;
        bytes += keys[i].size;
    }
    heads_loaded = 0;
    ftk_key_sort(items, count > FTK_SORT_INSERTED_MAX ? items + count : NULL, count, heads_load,
                 keys);
    CHECK(heads_loaded <= count + bytes / 3);
    for (size_t i = 1; i < count; i++) { /* a strict order also proves that no item is lost */
        const struct ftk_span a = keys[items[i - 1].index], b = keys[items[i].index];
        const int order = ftk_bytes_compare(a.bytes, a.size, b.bytes, b.size);

        REQUIRE(order <= 0);
        REQUIRE(order < 0 ||
                (items[i - 1].index < items[i].index && items[i - 1].head == items[i].head));
    }
}

/* Keys have a common prefix, and then few different bytes, so many are equal or end in zeros. */
static void
random_keys_are_sorted_and_equal_ones_keep_their_order(void)
{
    enum { ROUNDS = 600, KEY_MAX = 48 };
    static uint8_t bytes[COUNT_MAX][KEY_MAX];
    static struct ftk_span keys[COUNT_MAX];
    struct ftk_random random = test_random();

    for (int round = 0; round < ROUNDS; round++) {
        const size_t count = ftk_random_below(&random, round % 8 == 0 ? COUNT_MAX : 100);
        const size_t prefix = ftk_random_below(&random, 20), least = ftk_random_below(&random, 9);
        const size_t more = 1 + ftk_random_below(&random, 20);
        const uint64_t values = UINT64_C(1) << ftk_random_below(&random, 9);

        for (size_t i = 0; i < count; i++) {
            keys[i] = (struct ftk_span){bytes[i], prefix + least + ftk_random_below(&random, more)};
            memset(bytes[i], 0xee, KEY_MAX);
            for (size_t at = prefix; at < keys[i].size; at++)
                bytes[i][at] = (uint8_t)(ftk_random_below(&random, values) * 255);
        }
        sort_check(keys, count);
    }
}

/* A recursion for each head of these keys would overflow the stack. */
static void
very_long_keys_need_little_stack(void)
{
    enum { COUNT = 20, BYTES = 4 << 20 };
    static uint8_t bytes[BYTES];
    struct ftk_span keys[COUNT];

    for (size_t i = 0; i < COUNT; i++)
        keys[i] = (struct ftk_span){bytes, BYTES - i * 7 % 11 * 1000};
    sort_check(keys, COUNT);
}

TEST_MAIN("ftk_key_sort", TEST(random_keys_are_sorted_and_equal_ones_keep_their_order),
          TEST(very_long_keys_need_little_stack))
