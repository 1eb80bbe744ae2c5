/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/writer_mode.h -- whether the writer lock should move between running threads.
 *
 * If the lock moves after each transaction, one thread's reads and log write overlap with the
 * other's changes.  But each holder must then fetch what the last one wrote.  Between processors
 * that share a cache this gains throughput, and between others it can halve it.  Threads and
 * virtual processors migrate, so the lock measures both modes while it is contended.
 *
 * Time is divided into periods.  Most use the mode with the higher rate of transactions, and a
 * trial period now and then uses the other.  Trials become rarer while they change nothing.
 */
#ifndef ENGINE_WRITER_MODE_H
#define ENGINE_WRITER_MODE_H

#include <stdint.h>

enum {
    WRITER_PERIOD_NS = 4000000,
    WRITER_TRIAL_PERIODS_MAX = 32, /* between two trials */
};

/* All zero at first. */
struct writer_mode {
    bool stays; /* the lock stays with one thread until a waiter is due */
    bool trial;
    uint32_t periods, periods_max; /* since the last trial; until the next */
    uint32_t grants;               /* at the start of the period */
    uint64_t since_ns;
    uint64_t rate; /* grants per second in the better mode, as a moving mean */
};

/* A thread waits for the lock, which has been acquired `grants` times, modulo 2^32. */
void writer_mode_update(struct writer_mode *mode, uint32_t grants, uint64_t now_ns);

#endif
