/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/checksum.c -- XXH3, 64 bits. */
#include "ftk/checksum.h"

#include <xxhash.h>

/* The same sums with the widest vectors that the processor has; not every libxxhash has it. */
XXH64_hash_t XXH3_64bits_withSeed_dispatch(const void *memory, size_t size, XXH64_hash_t seed)
    __attribute__((weak, visibility("default")));

uint64_t
ftk_checksum(const void *memory, size_t size, uint64_t seed)
{
    if (XXH3_64bits_withSeed_dispatch != NULL)
        return XXH3_64bits_withSeed_dispatch(memory, size, seed);
    return XXH3_64bits_withSeed(memory, size, seed);
}
