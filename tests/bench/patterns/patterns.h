/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/patterns/patterns.h -- what the workloads and their driver share.
 *
 * A *pattern* is a workload: a set-up, then a number of *steps* of about one transaction each.
 * A *run* executes a pattern on a fresh database.  Each pattern has two runs that must give the
 * same results: the *subject* and its *baseline*.
 */
#ifndef TESTS_BENCH_PATTERNS_H
#define TESTS_BENCH_PATTERNS_H

#include <stdint.h>

#include "ftk/random.h"
#include "kiln.h"

enum { KEYS_SMALL = 100000, VALUE_BYTES = 100, COLLECTIONS = 100, LOAD_BATCH = 1000 };

struct size {
    const char *name;
    uint64_t keys; /* or records, that the set-up loads */
    uint64_t cache_bytes;
    bool toy; /* for tests: layers are forced, and pauses are short */
};

/* What an earlier process does while the subject runs with KILN_SHARED. */
enum company {
    COMPANY_NONE,
    COMPANY_IDLE,     /* it has written once */
    COMPANY_OWNER,    /* it has opened without KILN_SHARED, so the subject stays a guest */
    COMPANY_HANDOVERS /* it commits every few milliseconds, and the ownership moves as often */
};

/* It lies in shared memory, so that it passes from one process of the run to the next. */
struct run {
    const struct pattern *pattern;
    const struct size *size;
    const char *path;
    bool baseline;
    enum company company; /* with one, the other run differs only in that it is alone */
    _Atomic enum { COMPANION_OPENING, COMPANION_OPEN, COMPANION_DISMISSED } companion;
    uint64_t steps, steps_done;
    uint64_t limit_ns; /* no step begins later than this after the open */
    struct ftk_random random;

    kiln_db *db;
    kiln_coll colls[COLLECTIONS];
    kiln_container container;
    kiln_field key_field, text_field;
    kiln_index index;

    uint64_t checksum; /* of all that was read, and of the final contents */
    uint64_t layers_max;
    double cpu_seconds, written_mib, wall_seconds;
};

enum pattern_kind {
    PATTERN_PLAIN,
    PATTERN_PACED,     /* the number of steps is the same at each size, and each step grows */
    PATTERN_PROCESSES, /* each step has its own process, which opens and closes the database */
    PATTERN_UNIQUE     /* the baseline has layers too, but its index is not unique */
};

struct pattern {
    const char *name;
    enum pattern_kind kind;
    uint64_t steps; /* for KEYS_SMALL keys */
    void (*set_up)(struct run *run);
    void (*step)(struct run *run);
    void (*read_all)(struct run *run); /* adds the final contents to the checksum */
};

/* Each list ends with a NULL name. */
extern const struct pattern patterns_of_keys[], patterns_of_records[];

/* Execute up to run->steps steps and fill in the results.  Removes the database afterwards.
 * Returns false if a process of the run failed. */
bool run_execute(struct run *run);

/* These three end the process with a message if a call fails. */
void must(kiln_status status);
bool found(kiln_status status); /* false for KILN_NOTFOUND */
kiln_txn *begin(const struct run *run, uint32_t kind);

void checksum_number(uint64_t *checksum, uint64_t number);
void checksum_bytes(uint64_t *checksum, kiln_slice bytes);

#endif
