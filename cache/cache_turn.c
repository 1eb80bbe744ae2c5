/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cache/cache_turn.c -- whose turn it is to keep pages while he waits for memory for more.
 *
 * Some need several pages at once: a walk through a tree the pages from its root to a leaf, a
 * reader of a large value all of its run.  In a cache that is nearly full of what is pinned, such
 * pages push each other out for ever when nobody keeps what he has fetched; and when all do, all
 * wait for memory that the others keep.
 *
 * 1. So one at a time may do both, keep pages and wait: who has the turn.  Everybody else has given
 *    back what he fetched for the call at hand before he waits (what is lent to a program stays).
 * 2. The turn is asked for only after the usual way has failed, outside epochs, and with no page
 *    fetched for the call at hand.
 * 3. Its holder gives it back as soon as he has what he needs, or after the wait for memory has
 *    failed (cache_pool.c, 4).  Then all who need as much and were waiting before him fail too.
 */
#include "cache/cache_internal.h"
#include "ftk/clock.h"
#include "ftk/fork.h"

#define WAIT_NS 60000000000u /* nobody has ended his turn: longer than any wait for memory */

static struct {
    struct ftk_mutex mutex;
    struct ftk_cond cond;
    bool ready; /* the condition */
    bool taken;
    uint64_t taken_ns;
    uint64_t ended_ns;    /* when a turn ended last */
    uint64_t failed_ns;   /* when the last one that failed was taken */
    uint64_t failed_need; /* pages that he needed */
} turn = {.mutex = FTK_MUTEX_INIT};

/* In the child of a fork nobody else is left. */
static void
begin_anew(void)
{
    ftk_mutex_init(&turn.mutex);
    turn.ready = turn.taken = false;
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(begin_anew);
}

ftk_status
cache_turn_take(struct cache *cache, uint64_t need)
{
    uint64_t since = ftk_clock_ns();
    ftk_status rc = FTK_OK;

    ftk_mutex_lock(&turn.mutex);
    if (!turn.ready) {
        ftk_cond_init(&turn.cond);
        turn.ready = true;
    }
    while (turn.taken && rc == FTK_OK) {
        uint64_t from = since > turn.ended_ns ? since : turn.ended_ns;
        bool passed = !ftk_cond_wait_until(&turn.cond, &turn.mutex, from + WAIT_NS);
        if (passed ? turn.taken && from >= turn.ended_ns
                   : turn.failed_ns > since && turn.failed_need <= need)
            rc = FTK_FAIL(FTK_NOMEM,
                          "the cache is full (limit %llu bytes): its pages are pinned by readers",
                          (unsigned long long)cache_limit());
    }
    if (rc == FTK_OK) {
        turn.taken = true;
        turn.taken_ns = ftk_clock_ns();
    }
    ftk_mutex_unlock(&turn.mutex);
    ftk_stall_end(cache->stalls, FTK_STALL_MEMORY, since);
    return rc;
}

void
cache_turn_give(uint64_t need, bool failed)
{
    ftk_mutex_lock(&turn.mutex);
    FTK_ASSERT(turn.taken);
    turn.taken = false;
    turn.ended_ns = ftk_clock_ns();
    if (failed) {
        turn.failed_ns = turn.taken_ns;
        turn.failed_need = need;
    }
    ftk_cond_broadcast(&turn.cond);
    ftk_mutex_unlock(&turn.mutex);
}
