/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/acrossbench.c -- transactions in one partition, and across two.
 *
 * usage: acrossbench URL SECONDS ROW...
 *
 * It creates the database with 8 partitions.  16 threads each change two records in a transaction.
 * In the rows "one" and "two" each thread has records of its own, in one or in two partitions.  In
 * "hot" all threads choose among 100 records.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/random.h"
#include "kiln_client.h"

enum { PARTITIONS = 8, THREADS = 16, HOT = 100, OWN = 64, RECORDS = THREADS * OWN };

struct worker {
    pthread_t thread;
    kiln_client *client;
    const char *row;
    uint64_t number, end_ns, commits, slowest_ns;
};

static void
check(kiln_status status)
{
    if (status != KILN_OK) {
        fprintf(stderr, "acrossbench: %s\n", kiln_client_error()->text);
        exit(1);
    }
}

static void *
work(void *context)
{
    struct worker *worker = context;
    const bool is_hot = strcmp(worker->row, "hot") == 0, is_one = strcmp(worker->row, "one") == 0;
    struct ftk_random random;
    kiln_client_batch *batch;

    ftk_random_seed(&random, worker->number);
    check(kiln_client_batch_new(&batch));
    for (uint64_t now_ns = ftk_clock_ns(); now_ns < worker->end_ns; worker->commits++) {
        uint64_t a = 1 + worker->number * OWN + ftk_random_below(&random, OWN / 2);
        uint64_t b = a + (is_one ? PARTITIONS : 1 + ftk_random_below(&random, PARTITIONS - 1));
        uint64_t start_ns = now_ns;

        kiln_client_batch_clear(batch);
        for (int i = 0; i < 2; i++)
            kiln_client_batch_put(batch, "records",
                                  is_hot   ? 1 + ftk_random_below(&random, HOT)
                                  : i == 0 ? a
                                           : b,
                                  "{\"n\":1}");
        if (!is_one)
            kiln_client_batch_words(batch, 1, (const char *[]){"ACROSS"}, NULL);
        check(kiln_client_transact(worker->client, batch, NULL, NULL));
        now_ns = ftk_clock_ns();
        if (now_ns - start_ns > worker->slowest_ns)
            worker->slowest_ns = now_ns - start_ns;
    }
    kiln_client_batch_free(batch);
    return NULL;
}

static void
row_run(kiln_client *client, const char *row, double seconds)
{
    uint64_t start_ns = ftk_clock_ns(), total = 0, fewest = UINT64_MAX, slowest_ns = 0;
    struct worker workers[THREADS];

    for (uint64_t i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){.client = client,
                                     .row = row,
                                     .number = i,
                                     .end_ns = start_ns + (uint64_t)(seconds * 1e9)};
        if (pthread_create(&workers[i].thread, NULL, work, &workers[i]) != 0)
            abort();
    }
    for (const struct worker *at = workers; at < workers + THREADS; at++) {
        pthread_join(at->thread, NULL);
        total += at->commits;
        fewest = at->commits < fewest ? at->commits : fewest;
        slowest_ns = at->slowest_ns > slowest_ns ? at->slowest_ns : slowest_ns;
    }
    printf("%-4s %7.0f commits/s; the slowest thread has %.2f of the mean; the longest took %.0f "
           "ms\n",
           row, (double)total * 1e9 / (double)(ftk_clock_ns() - start_ns),
           (double)fewest * THREADS / (double)total, (double)slowest_ns / 1e6);
}

int
main(int count, char **arguments)
{
    kiln_client_batch *batch;
    kiln_client *client;

    if (count < 4) {
        fprintf(stderr, "usage: acrossbench URL SECONDS one|two|hot...\n");
        return 2;
    }
    check(kiln_client_open(arguments[1], NULL, &client));
    check(kiln_client_create(client, PARTITIONS, 0));
    check(kiln_client_batch_new(&batch));
    kiln_client_batch_words(batch, 5, (const char *[]){"CONTAINER", "records", "FIELD", "n", "int"},
                            NULL);
    check(kiln_client_transact(client, batch, NULL, NULL));
    kiln_client_batch_clear(batch);
    for (uint64_t id = 1; id <= RECORDS; id++)
        kiln_client_batch_put(batch, "records", id, "{\"n\":0}");
    check(kiln_client_split(client, batch, NULL, NULL));
    kiln_client_batch_free(batch);
    for (int i = 3; i < count; i++)
        row_run(client, arguments[i], strtod(arguments[2], NULL));
    kiln_client_close(client);
    return 0;
}
