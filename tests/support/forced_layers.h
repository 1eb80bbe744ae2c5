/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_layers.h -- gives a share of a random test's rounds forced layers. */
#ifndef TESTS_SUPPORT_FORCED_LAYERS_H
#define TESTS_SUPPORT_FORCED_LAYERS_H

#include <stdlib.h>

#include "engine/tree/layers/layers_testing.h"
#include "ftk/random.h"
#include "tests/support/forced_detach.h"
#include "tests/support/forced_excerpts.h"

/*
 * Call before a round opens its databases.  The second of every four rounds gets tiny fronts and a
 * merge policy drawn from `seed`.  KILN_TEST_LAYERS=N gives them to every round, or to none if N is
 * 0.  Returns whether this round has them.  It also calls test_detach_choose and
 * test_excerpts_choose.
 */
static inline bool
test_layers_choose(uint64_t round, uint64_t seed)
{
    const char *text = getenv("KILN_TEST_LAYERS");
    const uint64_t forced = text != NULL ? strtoull(text, NULL, 10) : round % 4 == 1;

    layers_test_seed = forced == 0 ? 0 : 1 + ftk_random_at(seed + forced, round) / 2;
    test_detach_choose(round, seed);
    test_excerpts_choose(round, seed);
    return forced != 0;
}

/* Call after the last round, so that later cases do not depend on it. */
static inline void
test_layers_reset(void)
{
    const char *text = getenv("KILN_TEST_LAYERS");

    layers_test_seed = text != NULL ? strtoull(text, NULL, 10) : 0;
    test_detach_reset();
    test_excerpts_reset();
}

#endif
