/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/linearizable.h -- is the history of one key linearizable?
 *
 * The key holds an integer or is absent.  A history is linearizable when its operations can be put
 * in a row that gives each the result it had, and in which an operation that ended before another
 * began stands before it (Herlihy and Wing, 1990).  A store is so when each of its keys is.
 */
#ifndef TESTS_SIM_CLUSTER_LINEARIZABLE_H
#define TESTS_SIM_CLUSTER_LINEARIZABLE_H

#include "ftk/buffer.h"

#define LINEARIZABLE_ABSENT INT64_MIN   /* as a value: the key does not exist */
#define LINEARIZABLE_UNKNOWN UINT64_MAX /* as an end: it took effect at any later time, or never */
/* A step is a look at one operation.  So many take a few seconds; a history with few operations
 * under way at a time needs some ten steps for each. */
#define LINEARIZABLE_STEPS 200000000

enum linearizable_kind {
    LINEARIZABLE_READ,      /* result: the value */
    LINEARIZABLE_WRITE,     /* of `value`, which may be absent */
    LINEARIZABLE_DELETE,    /* result: 1 if the key existed, else 0 */
    LINEARIZABLE_INCREMENT, /* by `value`, where absent is 0; result: the sum */
    LINEARIZABLE_SWAP,      /* to `value` if it is `expected`; both may be absent; result: 1, 0 */
};

/* An operation that is known to have had no effect is left out of the history. */
struct linearizable_op {
    enum linearizable_kind kind;
    uint32_t client;     /* only for the report */
    uint64_t begin, end; /* by one clock; operations that share an instant overlap */
    int64_t value, expected;
    int64_t result; /* not looked at when the end is unknown */
};

enum linearizable_verdict {
    LINEARIZABLE_YES,
    LINEARIZABLE_NO,
    LINEARIZABLE_UNDECIDED, /* the bound was exceeded, or memory was refused */
};

/*
 * The key is absent at first.  ops: in any order; no sum of their values overflows.  steps_max: the
 * bound; 0 is LINEARIZABLE_STEPS.  Unless the verdict is yes, lines are added to `report` (may be
 * NULL; a zero follows them) that show how far the longest row got and what could not follow it.
 */
enum linearizable_verdict linearizable_check(const struct linearizable_op *ops, size_t count,
                                             uint64_t steps_max, struct ftk_buffer *report);

#endif
