/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/thread.c -- POSIX threads; a failure of a primitive is a bug, hence an assertion. */
#include "ftk/thread.h"

#include <errno.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <time.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/stall.h"
#include "ftk/thread_internal.h"

void
ftk_mutex_init(struct ftk_mutex *mutex)
{
    int err = pthread_mutex_init(&mutex->os, NULL);
    FTK_ASSERT(err == 0);
}

void
ftk_mutex_release(struct ftk_mutex *mutex)
{
    int err = pthread_mutex_destroy(&mutex->os);
    FTK_ASSERT(err == 0);
}

void
ftk_mutex_lock(struct ftk_mutex *mutex)
{
    int err = pthread_mutex_lock(&mutex->os);
    FTK_ASSERT(err == 0);
}

bool
ftk_mutex_try_lock(struct ftk_mutex *mutex)
{
    int err = pthread_mutex_trylock(&mutex->os);
    FTK_ASSERT(err == 0 || err == EBUSY);
    return err == 0;
}

void
ftk_mutex_unlock(struct ftk_mutex *mutex)
{
    int err = pthread_mutex_unlock(&mutex->os);
    FTK_ASSERT(err == 0);
}

void
ftk_cond_init(struct ftk_cond *cond)
{
    pthread_condattr_t attributes;
    int err = pthread_condattr_init(&attributes);
    FTK_ASSERT(err == 0);
    err = pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    FTK_ASSERT(err == 0);
    err = pthread_cond_init(&cond->os, &attributes);
    FTK_ASSERT(err == 0);
    pthread_condattr_destroy(&attributes);
}

void
ftk_cond_release(struct ftk_cond *cond)
{
    int err = pthread_cond_destroy(&cond->os);
    FTK_ASSERT(err == 0);
}

void
ftk_cond_wait(struct ftk_cond *cond, struct ftk_mutex *mutex)
{
    int err = pthread_cond_wait(&cond->os, &mutex->os);
    FTK_ASSERT(err == 0);
}

bool
ftk_cond_wait_until(struct ftk_cond *cond, struct ftk_mutex *mutex, uint64_t deadline_ns)
{
    /* A test's clock may tell another time than the system: wait for the difference. */
    uint64_t now_ns = ftk_clock_ns();
    uint64_t left_ns = deadline_ns > now_ns ? deadline_ns - now_ns : 0;
    struct timespec until;
    int err = clock_gettime(CLOCK_MONOTONIC, &until);
    FTK_ASSERT(err == 0);

    uint64_t ns = (uint64_t)until.tv_nsec + left_ns % 1000000000u;
    uint64_t seconds = left_ns / 1000000000u + ns / 1000000000u;
    if (seconds > 4000000000u) /* UINT64_MAX means for ever; keep time_t in range */
        seconds = 4000000000u;
    until.tv_sec += (time_t)seconds;
    until.tv_nsec = (long)(ns % 1000000000u);

    err = pthread_cond_timedwait(&cond->os, &mutex->os, &until);
    FTK_ASSERT(err == 0 || err == ETIMEDOUT);
    return err == 0;
}

void
ftk_cond_signal(struct ftk_cond *cond)
{
    int err = pthread_cond_signal(&cond->os);
    FTK_ASSERT(err == 0);
}

void
ftk_cond_broadcast(struct ftk_cond *cond)
{
    int err = pthread_cond_broadcast(&cond->os);
    FTK_ASSERT(err == 0);
}

void
ftk__thread_rename(const char *name)
{
#ifdef __linux__
    (void)pthread_setname_np(pthread_self(), name);
#endif
}

/* The join frees the argument: a thread's first free would make the allocator map an arena. */
static void *
thread_main(void *argument)
{
    const struct ftk__thread_start start = *(struct ftk__thread_start *)argument;

    ftk__thread_rename(start.name);
    ftk_stall_thread_is_own();
    start.run(start.context);
    return start.allocated ? argument : NULL;
}

static atomic_bool callbacks_expected;

void
ftk_thread_expect_callbacks(void)
{
    atomic_store(&callbacks_expected, true);
}

bool
ftk__thread_expects_callbacks(void)
{
    return atomic_load(&callbacks_expected);
}

/* A program's callbacks get at least the default stack. */
static size_t
stack_bytes(const struct ftk__thread_start *start)
{
    pthread_attr_t attributes;
    size_t bytes = 0;

    if (start->for_callbacks && pthread_attr_init(&attributes) == 0) {
        (void)pthread_attr_getstacksize(&attributes, &bytes);
        pthread_attr_destroy(&attributes);
    }
    return bytes > FTK_STACK_BYTES ? bytes : FTK_STACK_BYTES;
}

static int
thread_create(pthread_t *thread, void *(*run)(void *), struct ftk__thread_start *start)
{
    pthread_attr_t attributes;
    int err = pthread_attr_init(&attributes);

    if (err != 0)
        return err;
    err = pthread_attr_setstacksize(&attributes, stack_bytes(start));
    if (err == 0)
        err = pthread_create(thread, &attributes, run, start);
    pthread_attr_destroy(&attributes);
    /* EINVAL: the program's thread-local variables do not fit. */
    return err == EINVAL ? pthread_create(thread, NULL, run, start) : err;
}

/*
 * A thread's first allocation may create an arena, and jemalloc crashes if it cannot map one.  So
 * under a limit of address space, a thread starts only if there is room for that, and allocates
 * before its starter continues.
 */
struct limited_start {
    struct ftk__thread_start start; /* a copy, for thread_create */
    struct ftk__thread_start *own;
    sem_t allocated;
};

static void *
limited_main(void *argument)
{
    struct limited_start *limited = argument;
    struct ftk__thread_start *own = limited->own;
    void *volatile memory = malloc(1);

    free(memory);
    sem_post(&limited->allocated);
    return thread_main(own);
}

static bool
is_limited(int resource)
{
    struct rlimit limit;

    return getrlimit(resource, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

static int
limited_create(pthread_t *thread, struct ftk__thread_start *start)
{
    enum { ARENA_BYTES = 8 << 20 };
    struct limited_start limited = {.start = *start, .own = start};
    const size_t bytes = ARENA_BYTES + stack_bytes(start);
    void *room = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (room == MAP_FAILED)
        return ENOMEM;
    munmap(room, bytes);
    sem_init(&limited.allocated, 0, 0);
    const int err = thread_create(thread, limited_main, &limited.start);

    while (err == 0 && sem_wait(&limited.allocated) != 0)
        continue;
    sem_destroy(&limited.allocated);
    return err;
}

ftk_status
ftk__thread_start(struct ftk_thread *thread, struct ftk__thread_start *start)
{
    sigset_t all, before;

    /* Signals are the application's: our threads take none but those they cause themselves. */
    static const int own[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGABRT, SIGSYS, SIGPROF};
    sigfillset(&all);
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        sigdelset(&all, own[i]);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int err = ftk_fault_due(FTK_FAULT_THREAD) ? EAGAIN
              : is_limited(RLIMIT_AS) || is_limited(RLIMIT_DATA)
                  ? limited_create(&thread->os, start)
                  : thread_create(&thread->os, thread_main, start);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    thread->running = err == 0;
    if (err != 0)
        return FTK_FAIL_OS(FTK_NOMEM, err, "cannot start thread %s: %s", start->name,
                           strerror(err));
    return FTK_OK;
}

ftk_status
ftk_thread_start(struct ftk_thread *thread, const char *name, void (*run)(void *), void *context)
{
    struct ftk__thread_start *start = NULL;
    ftk_status rc = FTK_NEW(&start);

    thread->running = false;
    if (rc != FTK_OK)
        return rc;
    *start = (struct ftk__thread_start){.run = run,
                                        .context = context,
                                        .for_callbacks = ftk__thread_expects_callbacks(),
                                        .allocated = true};
    strncpy(start->name, name, sizeof(start->name) - 1);
    rc = ftk__thread_start(thread, start);
    if (rc != FTK_OK)
        ftk_free(start);
    return rc;
}

void
ftk_thread_join(struct ftk_thread *thread)
{
    void *start;

    if (!thread->running)
        return;
    int err = pthread_join(thread->os, &start);
    FTK_ASSERT(err == 0);
    ftk_free(start);
    thread->running = false;
}

void
ftk_thread_yield(void)
{
    (void)sched_yield();
}
