/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_crash.c -- see kilnd_crash.h. */
#include "utils/kilnd/kilnd_crash.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "replication/server/server_crash.h"

enum { REPORT_SECONDS = 2, END_SECONDS = 30, CRASHES_MAX = 16, STACK_BYTES = 128 << 10 };

static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};
enum { FAULTS = sizeof(faults) / sizeof(faults[0]) };

/* A signal handler has no context. */
static struct {
    struct server *server;
    pthread_t loop;
    int bell;
    struct sigaction before[FAULTS];
    atomic_uint count; /* of threads that have crashed in a client's work */
    const void *_Atomic works[CRASHES_MAX];
    atomic_bool is_reported;
} crash;

/* On the loop's thread.  The log has a thread of its own, which may get no more time. */
static void
report(void)
{
    for (size_t i = 0; i < CRASHES_MAX; i++) {
        const void *work = atomic_exchange(&crash.works[i], NULL);
        const char *address = work != NULL ? server_crash_report(crash.server, work) : NULL;

        if (address != NULL)
            dprintf(STDERR_FILENO, "kilnd: bug: a request of client %s has crashed\n", address);
    }
    crash.is_reported = true;
}

static void
report_await(const void *work)
{
    const unsigned place = crash.count++;

    if (place == 0)
        alarm(REPORT_SECONDS + 1); /* ends the process if the loop is stuck in this handler */
    crash.works[place % CRASHES_MAX] = work;
    if (pthread_equal(pthread_self(), crash.loop)) {
        report();
        return;
    }
    eventfd_write(crash.bell, 1);
    for (int ms = 0; ms < REPORT_SECONDS * 1000 && !crash.is_reported; ms++)
        poll(NULL, 0, 1);
}

static void
on_fault(int number, siginfo_t *info, void *context)
{
    const bool is_sent = info->si_code <= 0; /* by kill or raise, not by an instruction */
    const void *work = server_work();

    (void)context;
    if (work != NULL && (!is_sent || info->si_pid == getpid()))
        report_await(work);
    /* A fault need not recur, and the loop may have stopped.  A core dump ignores the alarm. */
    alarm(END_SECONDS);
    for (size_t i = 0; i < FAULTS; i++)
        sigaction(faults[i], &crash.before[i], NULL);
    if (is_sent) /* otherwise the instruction runs again */
        (void)raise(number);
}

void
kilnd_crash_begin(struct server *server, int bell)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_ONSTACK};

    crash.server = server;
    crash.loop = pthread_self();
    crash.bell = bell;
    for (size_t i = 0; i < FAULTS; i++)
        sigaction(faults[i], &action, &crash.before[i]);
}

void
kilnd_crash_turn(void)
{
    bool has_crashed = false;

    for (size_t i = 0; i < CRASHES_MAX && crash.count > 0; i++)
        has_crashed |= crash.works[i] != NULL;
    if (!has_crashed)
        return;
    report();
    for (;;)
        pause();
}

/* A sanitizer gives each thread such a stack itself. */
void *
kilnd_crash_stack_begin(void)
{
    stack_t stack = {.ss_size = STACK_BYTES}, before;

    if (sigaltstack(NULL, &before) != 0 || !(before.ss_flags & SS_DISABLE))
        return NULL;
    if ((stack.ss_sp = malloc(STACK_BYTES)) != NULL)
        sigaltstack(&stack, NULL);
    return stack.ss_sp;
}

void
kilnd_crash_stack_end(void *stack)
{
    if (stack != NULL)
        sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    free(stack);
}
