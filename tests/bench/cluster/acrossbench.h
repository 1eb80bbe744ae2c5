/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/acrossbench.h -- what the workload in acrossbench_work.c needs from a system.
 *
 * acrossbench.c implements it for kiln, and acrossbench_postgres.c for PostgreSQL.  Any failure
 * ends the program.
 */
#ifndef TESTS_BENCH_ACROSSBENCH_H
#define TESTS_BENCH_ACROSSBENCH_H

#include <stdint.h>

enum { ACROSS_PARTITIONS = 8, ACROSS_RECORDS = 16384 };

/* Where the two records of a transaction are.  With ACROSS_HOT, other threads change them too. */
enum across_row { ACROSS_ONE, ACROSS_TWO, ACROSS_HOT };

/* Store the records 1 to ACROSS_RECORDS. */
void across_fill(const char *target);

/* Return the state of one thread.  The main thread calls it. */
void *across_open(const char *target, uint64_t thread);

/* Store `value` in two records, atomically and durably. */
void across_commit(void *writer, enum across_row row, const uint64_t ids[2], uint64_t value);

void across_close(void *writer);

[[noreturn]] void across_die(const char *why);

#endif
