/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/forced_compression.h -- compression in a share of a test's rounds. */
#ifndef TESTS_SUPPORT_FORCED_COMPRESSION_H
#define TESTS_SUPPORT_FORCED_COMPRESSION_H

#include <stdlib.h>

#include "tests/support/compress_testing.h"

/* The test turns compression on and off, steps the task, and writes values that shrink. */
extern bool test_compresses;

/* Call before a round opens its databases, and with false after the last.
 * KILN_TEST_COMPRESS=1 compresses in every round, and 0 in none. */
static inline void
test_compression_set(bool usually)
{
    const char *text = getenv("KILN_TEST_COMPRESS");

    test_compresses = text != NULL ? strtoull(text, NULL, 10) != 0 : usually;
}

/* Mostly on. */
static inline uint32_t
test_compression_mode(struct ftk_random *random)
{
    const uint64_t draw = ftk_random_below(random, 4);

    return draw == 0 ? KILN_COMPRESS_OFF : draw == 1 ? KILN_COMPRESS_RETRAIN : KILN_COMPRESS_ON;
}

#endif
