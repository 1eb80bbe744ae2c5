/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_kilnd_heap.c -- the users' parts of SQLite's heap. */
#include <sqlite3.h>

#include "tests/support/test.h"
#include "utils/kilnd/kilnd_heap.h"

enum { BLOCK_BYTES = 15 << 20, BLOCKS_MAX = KILND_HEAP_BYTES_MAX / BLOCK_BYTES + 1 };

static void *blocks[BLOCKS_MAX];
static size_t count;

/* Returns the number of blocks that the user gets.  They are never touched. */
static size_t
take_all(uint64_t user)
{
    size_t before = count;

    kilnd_heap_charge(user);
    while (count < BLOCKS_MAX && (blocks[count] = sqlite3_malloc(BLOCK_BYTES)) != NULL)
        count++;
    return count - before;
}

static void
one_user_leaves_a_part_for_others(void)
{
    REQUIRE(kilnd_heap_init() == FTK_OK);
    for (int round = 0; round < 2; round++) { /* another user frees the blocks */
        CU_ASSERT(take_all(1) == KILND_HEAP_BYTES / BLOCK_BYTES);
        CU_ASSERT(take_all(2) == KILND_HEAP_USER_BYTES / BLOCK_BYTES);
        CU_ASSERT(sqlite3_realloc(blocks[0], BLOCK_BYTES + 4096) == NULL);
        blocks[count - 1] = sqlite3_realloc(blocks[count - 1], 4096);
        CU_ASSERT(sqlite3_msize(blocks[count - 1]) >= 4096 && take_all(2) == 1);
        sqlite3_free(blocks[count - 2]);
        blocks[count - 2] = blocks[count - 1];
        count--;
        for (uint64_t user = 3; user < 10; user++)
            (void)take_all(user);
        CU_ASSERT(count == KILND_HEAP_BYTES_MAX / BLOCK_BYTES);
        while (count > 0)
            sqlite3_free(blocks[--count]);
    }
}

TEST_MAIN("kilnd_heap", TEST(one_user_leaves_a_part_for_others))
