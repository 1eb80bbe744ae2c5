/* SPDX-License-Identifier: Apache-2.0 */
/* cache/cache_testing.h -- the switch that forces excerpts in tests.  Not exported. */
#ifndef CACHE_TESTING_H
#define CACHE_TESTING_H

#include <stdint.h>

/*
 * While excerpts are forced, no page is warm, so every get of a clean page makes or uses one.
 * Their table grows and shrinks all the time.  Versions are ignored, as if every birth had the same
 * 24 bits.  Call this while no database is open.  The test harness does so for KILN_TEST_EXCERPTS.
 */
void cache_test_excerpts_force(bool forced);

extern bool cache_test_excerpts_forced;
extern uint32_t cache_test_warm_state; /* for cache_is_warm, which so needs no further branch */

#endif
