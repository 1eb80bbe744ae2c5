/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/acrossbench_work.c -- transactions in one partition, and across two.
 *
 * usage: acrossbench TARGET fill
 *        acrossbench TARGET one|two|hot THREADS SECONDS
 *
 * Each thread changes two records in a transaction.  In the rows "one" and "two" it has records of
 * its own, in one or in two partitions.  In "hot" all threads choose among 100 records.
 *
 * It prints the commits per second, the commits of the slowest thread as a share of the mean, and
 * the milliseconds of the longest commit.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/random.h"
#include "tests/bench/cluster/acrossbench.h"

enum { HOT = 100, OWN = 64, THREADS_MAX = ACROSS_RECORDS / OWN };

struct worker {
    pthread_t thread;
    void *writer;
    enum across_row row;
    uint64_t number, end_ns, commits, slowest_ns;
};

void
across_die(const char *why)
{
    fprintf(stderr, "acrossbench: %s\n", why);
    exit(1);
}

static void
ids_choose(const struct worker *worker, struct ftk_random *random, uint64_t ids[2])
{
    if (worker->row == ACROSS_HOT) {
        ids[0] = 1 + ftk_random_below(random, HOT);
        ids[1] = 1 + ftk_random_below(random, HOT);
        return;
    }
    ids[0] = 1 + worker->number * OWN + ftk_random_below(random, OWN / 2);
    ids[1] = ids[0] + ACROSS_PARTITIONS;
    if (worker->row == ACROSS_TWO)
        ids[1] -= 1 + ftk_random_below(random, ACROSS_PARTITIONS - 1);
}

static void *
work(void *context)
{
    struct worker *worker = context;
    struct ftk_random random;

    ftk_random_seed(&random, worker->number);
    for (uint64_t now_ns = ftk_clock_ns(); now_ns < worker->end_ns; worker->commits++) {
        const uint64_t start_ns = now_ns;
        uint64_t ids[2];

        ids_choose(worker, &random, ids);
        across_commit(worker->writer, worker->row, ids, worker->commits);
        now_ns = ftk_clock_ns();
        if (now_ns - start_ns > worker->slowest_ns)
            worker->slowest_ns = now_ns - start_ns;
    }
    return NULL;
}

static void
row_run(const char *target, enum across_row row, uint64_t threads, double seconds)
{
    static struct worker workers[THREADS_MAX];
    uint64_t start_ns, total = 0, fewest = UINT64_MAX, slowest_ns = 0;

    for (uint64_t i = 0; i < threads; i++)
        workers[i] = (struct worker){.writer = across_open(target, i), .row = row, .number = i};
    start_ns = ftk_clock_ns();
    for (struct worker *at = workers; at < workers + threads; at++) {
        at->end_ns = start_ns + (uint64_t)(seconds * 1e9);
        if (pthread_create(&at->thread, NULL, work, at) != 0)
            across_die("cannot start a thread");
    }
    for (const struct worker *at = workers; at < workers + threads; at++) {
        pthread_join(at->thread, NULL);
        total += at->commits;
        fewest = at->commits < fewest ? at->commits : fewest;
        slowest_ns = at->slowest_ns > slowest_ns ? at->slowest_ns : slowest_ns;
    }
    printf("%.0f %.2f %.0f\n", (double)total * 1e9 / (double)(ftk_clock_ns() - start_ns),
           (double)(fewest * threads) / (double)total, (double)slowest_ns / 1e6);
    for (uint64_t i = 0; i < threads; i++)
        across_close(workers[i].writer);
}

int
main(int count, char **arguments)
{
    static const char *const rows[] = {"one", "two", "hot"};
    const uint64_t threads = count == 5 ? strtoull(arguments[3], NULL, 10) : 0;

    if (count == 3 && strcmp(arguments[2], "fill") == 0) {
        across_fill(arguments[1]);
        return 0;
    }
    for (enum across_row row = ACROSS_ONE; row <= ACROSS_HOT; row++) {
        if (threads >= 1 && threads <= THREADS_MAX && strcmp(arguments[2], rows[row]) == 0) {
            row_run(arguments[1], row, threads, strtod(arguments[4], NULL));
            return 0;
        }
    }
    fprintf(stderr, "usage: acrossbench TARGET fill\n"
                    "       acrossbench TARGET one|two|hot THREADS SECONDS   (1 to 256 threads)\n");
    return 2;
}
