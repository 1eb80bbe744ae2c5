/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/stall.c -- see ftk/stall.h. */
#include "ftk/stall.h"

#include <stdbool.h>
#include <stddef.h>
#include <string.h>

#include "ftk/status.h"

static _Thread_local bool thread_is_own;
static _Thread_local uint64_t thread_waited_ns[FTK_STALL_COUNT];

const char *
ftk_stall_text(unsigned cause)
{
#define STALL_TEXT(name, number, text)                                                             \
    case number: return text;
    switch (cause) {
        FTK_STALL_MAP(STALL_TEXT)
    default: return NULL;
    }
#undef STALL_TEXT
}

const char *
ftk_stall_name(unsigned cause)
{
#define STALL_NAME(name, number, text)                                                             \
    case number: return #name;
    switch (cause) {
        FTK_STALL_MAP(STALL_NAME)
    default: return NULL;
    }
#undef STALL_NAME
}

static void
add(_Atomic uint64_t *sum, uint64_t more)
{
    atomic_fetch_add_explicit(sum, more, memory_order_relaxed);
}

void
ftk_stall_add(struct ftk_stalls *stalls, enum ftk_stall cause, uint64_t ns)
{
    struct ftk_stall_counts *counts;
    uint64_t most;

    FTK_ASSERT((unsigned)cause < FTK_STALL_COUNT);
    if (stalls == NULL || thread_is_own)
        return;
    thread_waited_ns[cause] += ns;
    counts = &stalls->causes[cause];
    add(&counts->waits, 1);
    add(&counts->wait_ns, ns);
    if (FTK_LIKELY(ns < FTK_STALL_NS))
        return;
    add(&counts->stalls, 1);
    add(&counts->stall_ns, ns);
    most = atomic_load_explicit(&counts->stall_max, memory_order_relaxed);
    while (most < ns &&
           !atomic_compare_exchange_weak_explicit(&counts->stall_max, &most, ns,
                                                  memory_order_relaxed, memory_order_relaxed))
        ;
    if (ns >= FTK_STALL_LOG_NS)
        ftk_log(stalls->log, FTK_LOG_DEBUG, "waited %.1f ms: %s", (double)ns / 1e6,
                ftk_stall_text(cause));
}

void
ftk_stall_end_coarse(struct ftk_stalls *stalls, enum ftk_stall cause, uint64_t since_ns)
{
    uint64_t now_ns = ftk_clock_coarse_ns();

    if (FTK_UNLIKELY(now_ns != since_ns) &&
        now_ns - since_ns >= 2 * ftk_clock_coarse_step_ns()) /* at least one of them is whole */
        ftk_stall_add(stalls, cause, now_ns - since_ns);
}

void
ftk_stall_of_thread(uint64_t waited_ns_out[FTK_STALL_COUNT])
{
    memcpy(waited_ns_out, thread_waited_ns, sizeof(thread_waited_ns));
}

void
ftk_stall_thread_is_own(void)
{
    thread_is_own = true;
}

bool
ftk_stall_is_own_thread(void)
{
    return thread_is_own;
}
