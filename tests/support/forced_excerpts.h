/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_excerpts.h -- makes the gets of a random test's rounds use excerpts. */
#ifndef TESTS_SUPPORT_FORCED_EXCERPTS_H
#define TESTS_SUPPORT_FORCED_EXCERPTS_H

#include <stdlib.h>

#include "cache/cache_testing.h"
#include "ftk/random.h"

/* Call after the last round, so that later cases do not depend on it. */
static inline void
test_excerpts_reset(void)
{
    const char *text = getenv("KILN_TEST_EXCERPTS");

    cache_test_excerpts_force(text != NULL && strtoul(text, NULL, 10) != 0);
}

/* Call before a round opens its databases.  A third of the rounds force excerpts.
 * KILN_TEST_EXCERPTS=1 does so in every round, and 0 in none. */
static inline void
test_excerpts_choose(uint64_t round, uint64_t seed)
{
    test_excerpts_reset();
    if (getenv("KILN_TEST_EXCERPTS") == NULL)
        cache_test_excerpts_force(ftk_random_at(seed ^ 0xe8ce, round) % 3 == 0);
}

#endif
