/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/support/alone.c -- under TSan, skips the checks while the main thread is the only one.
 *
 * Such an access cannot race: it precedes the start of each later thread, and follows the join of
 * each earlier one.  Tests on the simulated disk have one thread, and would otherwise take most of
 * the time of `make tsan`.  The program replaces pthread_create and pthread_join, so it also sees
 * the threads of libraries.  A detached thread is never joined, so the checks then stay on.
 */
#include "tests/support/alone.h"

#ifdef __SANITIZE_THREAD__
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

/* TSan's runtime has no header for these. */
int __interceptor_pthread_create(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *);
int __interceptor_pthread_join(pthread_t, void **);
void AnnotateIgnoreWritesBegin(const char *, int); /* it ignores reads too */
void AnnotateIgnoreWritesEnd(const char *, int);

static atomic_uint unjoined; /* only relaxed accesses, which add no order that could hide a race */
static thread_local bool may_skip, skips;

static void
skip_set(bool wanted)
{
    if (wanted != skips)
        (wanted ? AnnotateIgnoreWritesBegin : AnnotateIgnoreWritesEnd)(__FILE__, __LINE__);
    skips = wanted;
}

/* TSan fails a process that ends while it skips. */
static void
skip_never(void)
{
    may_skip = false;
    skip_set(false);
}

__attribute__((visibility("default"))) int
pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*start)(void *),
               void *argument)
{
    int error;

    skip_set(false);
    atomic_fetch_add_explicit(&unjoined, 1, memory_order_relaxed);
    error = __interceptor_pthread_create(thread, attributes, start, argument);
    if (error != 0)
        atomic_fetch_sub_explicit(&unjoined, 1, memory_order_relaxed);
    return error;
}

__attribute__((visibility("default"))) int
pthread_join(pthread_t thread, void **result)
{
    int error = __interceptor_pthread_join(thread, result);

    if (error == 0 && atomic_fetch_sub_explicit(&unjoined, 1, memory_order_relaxed) == 1)
        skip_set(may_skip);
    return error;
}

void
alone_begin(void)
{
    may_skip = atexit(skip_never) == 0 && pthread_atfork(NULL, NULL, skip_never) == 0;
    skip_set(may_skip && atomic_load_explicit(&unjoined, memory_order_relaxed) == 0);
}
#else
void
alone_begin(void)
{
}
#endif
