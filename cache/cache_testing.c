/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_testing.c -- a file of its own, so that the harness links no other. */
#include "cache/cache_testing.h"

#include "cache/cache.h"

bool cache_test_excerpts_forced;
uint32_t cache_test_warm_state = CACHE_RESIDENT | CACHE_REF;

void
cache_test_excerpts_force(bool forced)
{
    cache_test_excerpts_forced = forced;
    cache_test_warm_state = forced ? UINT32_MAX : CACHE_RESIDENT | CACHE_REF;
}
