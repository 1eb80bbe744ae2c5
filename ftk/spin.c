/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/spin.c -- one turn of a loop that waits for another thread. */
#include "ftk/spin.h"

#include <sched.h>

#include "ftk/clock.h"
#include "ftk/thread.h"

void
ftk_spin_turn(unsigned *turns)
{
    if (*turns >= FTK_SPIN_YIELDED) {
        ftk_clock_sleep_ns(FTK_SPIN_NAP_NS);
        return;
    }
    if (++*turns <= FTK_SPIN_RELAXED)
        ftk_cpu_relax();
    else
        ftk_thread_yield();
}

void
ftk_spin_lock(struct ftk_mutex *mutex)
{
#ifndef FTK_SCHEDULE /* there the attempts would only lengthen each schedule */
    for (unsigned turn = 0; turn < FTK_SPIN_RELAXED; turn++) {
        if (FTK_LIKELY(ftk_mutex_try_lock(mutex)))
            return;
        ftk_cpu_relax();
    }
#endif
    ftk_mutex_lock(mutex);
}

int
ftk_spin_processor(void)
{
#if defined(__linux__) && !defined(FTK_SCHEDULE)
    return sched_getcpu();
#else
    return -1;
#endif
}
