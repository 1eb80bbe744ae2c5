/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/tree/layers/layers_testing.h -- the switches that force or forbid layers.  Not exported.
 */
#ifndef ENGINE_LAYERS_TESTING_H
#define ENGINE_LAYERS_TESTING_H

#include <stdint.h>

/* If this is not 0 at an open, layers start at once, fronts hold a few keys, and the policy draws
 * its decisions from this seed.  The test harness sets it from KILN_TEST_LAYERS. */
extern uint64_t layers_test_seed;

/* While this is set, no collection or index gets layers.  Existing layers are merged as usual.
 * Benchmarks set it before an open, to compare layers with one tree. */
extern bool layers_forbidden;

#endif
