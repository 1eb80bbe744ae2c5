/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/preload/short_waits.c -- preloaded to let kilnd's idle limit expire in a second.
 *
 * It acts on the waits that begin while the file "waits-short" exists in the working directory.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <time.h>
#include <unistd.h>

enum { LONG_S_MIN = 50, LONG_S_MAX = 61 };

int
pthread_cond_timedwait(pthread_cond_t *cond, /* NOLINT(readability-inconsistent-*) */
                       pthread_mutex_t *mutex, const struct timespec *until)
{
    int (*next)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);
    struct timespec soon;

    *(void **)&next = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
    clock_gettime(CLOCK_MONOTONIC, &soon);
    if (until->tv_sec < soon.tv_sec + LONG_S_MIN || until->tv_sec > soon.tv_sec + LONG_S_MAX ||
        access("waits-short", F_OK) != 0)
        return next(cond, mutex, until);
    soon.tv_sec++;
    return next(cond, mutex, &soon);
}
