/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/watchbench.c -- the rate at which readers get the changes of keys.
 *
 *     watchbench kiln|etcd ADDRESS live|backlog READERS WRITERS PUTS SECONDS
 *
 * The writers commit PUTS keys at a time for SECONDS.  The readers run meanwhile, or with `backlog`
 * afterwards.  The program prints the changes a second that all readers together have received.  It
 * fails unless each reader has counted exactly the changes that were written.
 */
#include "tests/bench/cluster/watchbench.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "kiln_client.h"
#include "kiln_feed.h"

enum { THREADS_MAX = 64, KEYS = 100000 };

struct worker {
    pthread_t thread;
    void *handle;
    uint64_t changes;
};

static const struct watch_system *subject;
static char last_key[1][WATCH_KEY_BYTES + 1] = {"k-----------"}, value[WATCH_VALUE_BYTES];
static size_t puts_count;
static uint64_t until_ns;
static atomic_uint next_key;

void
watch_fail(const char *what, const char *cause)
{
    fprintf(stderr, "%s: %s\n", what, cause);
    exit(1);
}

#define MUST(call) ((call) == KILN_OK ? (void)0 : watch_fail(#call, kiln_client_error()->text))

static void *
kiln_writer_open(const char *address)
{
    kiln_client *client;

    MUST(kiln_client_open(address, NULL, &client));
    return client;
}

static void
kiln_writer_commit(void *client, char (*keys)[WATCH_KEY_BYTES + 1], size_t count, const char *bytes)
{
    kiln_client_batch *batch;

    MUST(kiln_client_batch_new(&batch));
    for (size_t i = 0; i < count; i++)
        MUST(kiln_client_batch_key_put(batch, "keys", keys[i], WATCH_KEY_BYTES, bytes,
                                       WATCH_VALUE_BYTES));
    MUST(kiln_client_transact(client, batch, NULL, NULL));
    kiln_client_batch_free(batch);
}

static void *
kiln_reader_open(const char *address, bool pauses)
{
    const char *const name = "keys";
    const kiln_feed_options options = {
        .size = sizeof(options), .collections = &name, .collection_count = 1};
    kiln_client_feed *feed;

    (void)pauses;
    MUST(kiln_client_feed_open(kiln_writer_open(address), &options, NULL, &feed));
    return feed;
}

static uint64_t
kiln_reader_read(void *feed, const char *last, bool *ends)
{
    const kiln_change *change;

    MUST(kiln_client_feed_next(feed, 60000, &change));
    if (change->key.size != WATCH_KEY_BYTES || change->value.size != WATCH_VALUE_BYTES)
        watch_fail("kiln", "a change is incomplete");
    *ends = memcmp(change->key.data, last, WATCH_KEY_BYTES) == 0;
    return 1;
}

static const struct watch_system watch_kiln = {kiln_writer_open, kiln_writer_commit,
                                               kiln_reader_open, kiln_reader_read};

static void *
writer_run(void *context)
{
    struct worker *writer = context;
    char keys[WATCH_PUTS_MAX][WATCH_KEY_BYTES + 1];

    while (ftk_clock_ns() < until_ns) {
        const unsigned first = atomic_fetch_add(&next_key, (unsigned)puts_count);

        for (unsigned i = 0; i < puts_count; i++)
            snprintf(keys[i], sizeof(keys[i]), "k%011u", (first + i) % KEYS);
        subject->commit(writer->handle, keys, puts_count, value);
        writer->changes += puts_count;
    }
    return NULL;
}

static void *
reader_run(void *context)
{
    struct worker *reader = context;
    uint64_t changes = 0;

    for (bool ends = false; !ends;)
        changes += subject->read(reader->handle, last_key[0], &ends);
    reader->changes = changes;
    return NULL;
}

static void
workers_start(struct worker *workers, size_t count, void *(*run)(void *))
{
    for (size_t i = 0; i < count; i++)
        if (pthread_create(&workers[i].thread, NULL, run, &workers[i]) != 0)
            watch_fail("pthread_create", "it has failed");
}

static size_t
count_parse(const char *text, size_t max)
{
    const size_t count = strtoul(text, NULL, 10);

    if (count < 1 || count > max)
        watch_fail(text, "the number is out of range");
    return count;
}

int
main(int argc, char **argv)
{
    static struct worker readers[THREADS_MAX], writers[THREADS_MAX];
    size_t reader_count, writer_count;
    uint64_t start_ns, written = 1;
    bool is_backlog;

    if (argc != 8)
        watch_fail("usage", "kiln|etcd ADDRESS live|backlog READERS WRITERS PUTS SECONDS");
    subject = strcmp(argv[1], "etcd") == 0 ? &watch_etcd : &watch_kiln;
    is_backlog = strcmp(argv[3], "backlog") == 0;
    reader_count = count_parse(argv[4], THREADS_MAX);
    writer_count = count_parse(argv[5], THREADS_MAX);
    puts_count = count_parse(argv[6], WATCH_PUTS_MAX);
    memset(value, 'x', sizeof(value));
    for (size_t i = 0; i < reader_count; i++)
        readers[i].handle = subject->reader_open(argv[2], is_backlog);
    for (size_t i = 0; i < writer_count; i++)
        writers[i].handle = subject->writer_open(argv[2]);
    start_ns = ftk_clock_ns();
    until_ns = start_ns + (uint64_t)(strtod(argv[7], NULL) * 1e9);
    workers_start(readers, is_backlog ? 0 : reader_count, reader_run);
    workers_start(writers, writer_count, writer_run);
    for (size_t i = 0; i < writer_count; i++) {
        pthread_join(writers[i].thread, NULL);
        written += writers[i].changes;
    }
    subject->commit(writers[0].handle, last_key, 1, value);
    start_ns = is_backlog ? ftk_clock_ns() : start_ns;
    workers_start(readers, is_backlog ? reader_count : 0, reader_run);
    for (size_t i = 0; i < reader_count; i++) {
        pthread_join(readers[i].thread, NULL);
        if (readers[i].changes != written)
            watch_fail(argv[1], "a reader's count differs from the writers'");
    }
    printf("%.0f\n", 1e9 * (double)(written * reader_count) / (double)(ftk_clock_ns() - start_ns));
    return 0;
}
