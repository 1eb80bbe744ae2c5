/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/partitionbench_probe.c -- what a client sees while nodes fail.
 *
 *     partitionbench_probe URL CONTAINER
 *
 * One thread for each partition writes records, and another thread reads stale data.  The program
 * prints a line once every partition has a record.  At SIGTERM it reads all acknowledged records
 * back, and prints its counts as JSON.
 */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "kiln_client.h"

enum { PARTITIONS_MAX = 1024, WRITE_PAUSE_US = 25000, READ_PAUSE_US = 2000, LINE_BYTES = 64 };

struct writer {
    pthread_t thread;
    uint32_t partition;
    uint64_t written, errors; /* the records 1 to `written` are acknowledged */
    uint64_t pause_ms;        /* the longest time between two acknowledgements */
};

static kiln_client *client;
static const char *container;
static uint32_t partitions;
static struct writer writers[PARTITIONS_MAX];
static uint64_t reads, read_errors;
static _Atomic bool ending;

static void
require(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "partitionbench_probe: %s\n", kiln_client_error()->text);
    exit(1);
}

static uint64_t
now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static kiln_status
record_put(uint32_t partition, uint64_t number)
{
    kiln_client_batch *batch;
    char json[LINE_BYTES];
    kiln_status status;

    snprintf(json, sizeof(json), "{\"number\":%" PRIu64 "}", number);
    require(kiln_client_batch_new(&batch));
    (void)kiln_client_batch_put(batch, container, number * partitions + partition, json);
    status = kiln_client_transact(client, batch, NULL, NULL);
    kiln_client_batch_free(batch);
    return status;
}

/* errors: also KILN_NOTFOUND (the record is missing or wrong). */
static kiln_status
record_check(uint32_t partition, uint64_t number, uint32_t flags)
{
    kiln_client_call call = {.size = sizeof(call), .flags = flags};
    kiln_reply *reply = NULL;
    kiln_client_batch *batch;
    char field[LINE_BYTES];
    kiln_status status;

    snprintf(field, sizeof(field), "\"number\":%" PRIu64 "}", number);
    require(kiln_client_batch_new(&batch));
    (void)kiln_client_batch_get(batch, container, number * partitions + partition);
    status = kiln_client_transact(client, batch, &call, &reply);
    if (status == KILN_OK && strstr(reply->elements[0].data, field) == NULL)
        status = KILN_NOTFOUND;
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    return status;
}

static void *
writer_run(void *context)
{
    struct writer *writer = context;
    uint64_t last_ms = now_ms();

    for (bool failed = false; failed || !atomic_load(&ending); usleep(WRITE_PAUSE_US)) {
        failed = record_put(writer->partition, writer->written + 1) != KILN_OK;
        writer->errors += failed;
        writer->written += !failed;
        if (now_ms() - last_ms > writer->pause_ms)
            writer->pause_ms = now_ms() - last_ms;
        last_ms = failed ? last_ms : now_ms();
        failed &= writer->errors < 3;
    }
    return NULL;
}

static void *
reader_run(void *context)
{
    for (; !atomic_load(&ending); usleep(READ_PAUSE_US))
        read_errors +=
            record_check((uint32_t)(reads++ % partitions), 1, KILN_CLIENT_STALE) != KILN_OK;
    return context;
}

static void
first_records_write(void)
{
    const char *words[] = {"FIELD", "number", "int", "CONTAINER", container};
    kiln_client_batch *batch;

    require(kiln_client_partitions(client, &partitions));
    require(kiln_client_batch_new(&batch));
    (void)kiln_client_batch_words(batch, sizeof(words) / sizeof(words[0]), words, NULL);
    require(kiln_client_transact(client, batch, NULL, NULL));
    kiln_client_batch_free(batch);
    for (uint32_t n = 0; n < partitions; n++) {
        require(record_put(n, 1));
        writers[n] = (struct writer){.partition = n, .written = 1};
    }
    usleep(300000); /* until every copy has them */
}

static void
results_print(void)
{
    uint64_t written = 0, errors = 0, lost = 0, pause_ms = 0;

    for (const struct writer *writer = writers; writer < writers + partitions; writer++) {
        for (uint64_t number = 1; number <= writer->written; number++) {
            kiln_status status = record_check(writer->partition, number, 0);

            lost += status == KILN_NOTFOUND;
            require(status == KILN_NOTFOUND ? KILN_OK : status);
        }
        written += writer->written;
        errors += writer->errors;
        pause_ms = writer->pause_ms > pause_ms ? writer->pause_ms : pause_ms;
    }
    printf("{\"written\":%" PRIu64 ",\"lost\":%" PRIu64 ",\"writes\":%" PRIu64
           ",\"write_errors\":%" PRIu64 ",\"reads\":%" PRIu64 ",\"read_errors\":%" PRIu64
           ",\"pause_ms\":%" PRIu64 "}\n",
           written, lost, written + errors, errors, reads, read_errors, pause_ms);
}

int
main(int argc, char **argv)
{
    pthread_t reader;
    sigset_t stop;
    int failed;

    if (argc != 3) {
        fprintf(stderr, "usage: partitionbench_probe URL CONTAINER\n");
        return 2;
    }
    container = argv[2];
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &stop, NULL);
    require(kiln_client_open(argv[1], NULL, &client));
    first_records_write();
    failed = partitions == 0 || pthread_create(&reader, NULL, reader_run, NULL) != 0;
    for (uint32_t n = 0; !failed && n < partitions; n++)
        failed = pthread_create(&writers[n].thread, NULL, writer_run, &writers[n]) != 0;
    if (failed)
        return 1;
    puts("running");
    fflush(stdout);
    sigwait(&stop, &(int){0});
    atomic_store(&ending, true);
    pthread_join(reader, NULL);
    for (uint32_t n = 0; n < partitions; n++)
        pthread_join(writers[n].thread, NULL);
    results_print();
    kiln_client_close(client);
    return 0;
}
