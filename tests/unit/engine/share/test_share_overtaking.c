/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_overtaking.c -- a running writer passes a new waiter. */
#include "tests/unit/engine/share/share_testing.h"

enum { ROUNDS_MAX = 500, IN_A_ROW = 5 };

static kiln_db *owner, *holder, *waiter;

struct attempt {
    unsigned delay_us;
    bool made, overtook;
};

/* It runs as the waiter's preparation, so the waiter is in the queue and cannot take the lock. */
static void
attempt_make(void *context)
{
    struct ring *ring = &holder->guest->ring;
    struct attempt *attempt = context;
    uint64_t tickets;

    if (attempt->made)
        return;
    attempt->made = true;
    if (attempt->delay_us > 0)
        usleep(attempt->delay_us);
    ring_unlock(ring);
    tickets = ring->shared->tickets;
    if (ring_lock(ring, holder, 0, NULL, NULL) != FTK_OK)
        return;
    attempt->overtook = ring->shared->tickets == tickets; /* it has not queued */
    ring_unlock(ring);
}

/* A thread that gets no CPU for a while changes the outcome of a round. */
static void
outcome_check(unsigned delay_us, const _Atomic bool *ending, bool overtakes)
{
    unsigned in_a_row = 0;

    case_begin();
    owner = open_owner();
    holder = open_guest(0);
    waiter = open_guest(0);
    both_write(holder, waiter);
    for (unsigned round = 0; round < ROUNDS_MAX && in_a_row < IN_A_ROW; round++) {
        struct attempt attempt = {.delay_us = delay_us};
        const struct ring_preparation preparation = {attempt_make, &attempt};

        MUST(ring_lock(&holder->guest->ring, holder, PATIENCE_MS, NULL, NULL));
        MUST(ring_lock(&waiter->guest->ring, waiter, PATIENCE_MS, ending, &preparation));
        ring_unlock(&waiter->guest->ring);
        REQUIRE(attempt.made);
        in_a_row = attempt.overtook == overtakes ? in_a_row + 1 : 0;
    }
    CHECK_EQ(in_a_row, IN_A_ROW);
    MUST(kiln_close(waiter));
    MUST(kiln_close(holder));
    MUST(kiln_close(owner));
}

static void
a_new_waiter_is_overtaken(void)
{
    outcome_check(0, NULL, true);
}

static void
a_waiter_is_due_after_a_millisecond(void)
{
    outcome_check(1100, NULL, false);
}

static void
a_task_is_due_at_once(void)
{
    static const _Atomic bool ending;

    outcome_check(0, &ending, false);
}

TEST_MAIN("share_overtaking", TEST(a_new_waiter_is_overtaken),
          TEST(a_waiter_is_due_after_a_millisecond), TEST(a_task_is_due_at_once))
