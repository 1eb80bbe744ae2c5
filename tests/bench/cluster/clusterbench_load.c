/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/clusterbench_load.c -- the client of kiln and of Redis in clusterbench.py.
 *
 *     clusterbench_load ADDRESS set|set-wait|get|fill|record CONNECTIONS PIPELINE KEYS
 *
 * One thread.  Each connection sends PIPELINE requests, and the next ones when all are answered.
 * Keys are drawn by chance; `fill` writes each once and ends, the others run until they are killed.
 * `record` stores one record in the container "item" of the database "bench".
 * Twenty times a second it prints the monotonic clock, in seconds, and the requests that have
 * succeeded.  Every answer is looked at, and the first that is no success ends it with status 1.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "tests/cluster/support/redis_client.h"

enum { VALUE_BYTES = 128, KEYS_OF_A_TAG = 1024, EVENTS_MAX = 256, REPORT_MS = 50 };

enum mode { SET, SET_WAIT, GET, FILL, RECORD, MODES };
static const char *const mode_names[MODES] = {"set", "set-wait", "get", "fill", "record"};

struct connection {
    redisContext *redis;
    uint64_t replies_due;
};

struct load {
    enum mode mode;
    uint64_t pipeline, keys, sent, succeeded;
    struct ftk_random random;
};

static void
die(const char *words)
{
    fprintf(stderr, "clusterbench_load: %s\n", words);
    exit(1);
}

/* Neighbours have one hash tag, so that a fill goes through the slots one after the other. */
static void
request_add(struct load *load, struct connection *connection, uint64_t number)
{
    static const char wait[] = "*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$1\r\n0\r\n";
    char bytes[80 + VALUE_BYTES];
    int size = sprintf(bytes, "%s\r\n$20\r\n{%07" PRIu64 "}:%010" PRIu64 "\r\n",
                       load->mode == GET ? "*2\r\n$3\r\nGET" : "*3\r\n$3\r\nSET",
                       number / KEYS_OF_A_TAG, number);

    if (load->mode != GET) {
        size += sprintf(bytes + size, "$%d\r\n", VALUE_BYTES);
        for (int i = 0; i < VALUE_BYTES; i += 8, size += 8) {
            uint64_t word = ftk_random_next(&load->random);

            memcpy(bytes + size, &word, sizeof(word));
        }
        size += sprintf(bytes + size, "\r\n");
    }
    redisAppendFormattedCommand(connection->redis, bytes, (size_t)size);
    if (load->mode == SET_WAIT)
        redisAppendFormattedCommand(connection->redis, wait, sizeof(wait) - 1);
    connection->replies_due += load->mode == SET_WAIT ? 2 : 1;
}

static void
record_add(struct load *load, struct connection *connection, uint64_t number)
{
    char id[24], value[VALUE_BYTES], bytes[160 + VALUE_BYTES];
    int id_size = sprintf(id, "%" PRIu64, number + 1), size;

    for (int i = 0; i < VALUE_BYTES; i += 8) {
        uint64_t letters = (ftk_random_next(&load->random) & UINT64_C(0x0f0f0f0f0f0f0f0f)) +
                           UINT64_C(0x6161616161616161);

        memcpy(value + i, &letters, sizeof(letters));
    }
    size = sprintf(bytes,
                   "*6\r\n$8\r\nKILN.TXN\r\n$5\r\nbench\r\n$3\r\nPUT\r\n$4\r\nitem\r\n"
                   "$%d\r\n%s\r\n$%d\r\n{\"value\":\"%.*s\"}\r\n",
                   id_size, id, VALUE_BYTES + 12, VALUE_BYTES, value);
    redisAppendFormattedCommand(connection->redis, bytes, (size_t)size);
    connection->replies_due++;
}

static void
requests_send(struct load *load, struct connection *connection)
{
    int done = 0;

    for (uint64_t i = 0; i < load->pipeline; i++, load->sent++) {
        if (load->mode == RECORD)
            record_add(load, connection, ftk_random_below(&load->random, load->keys));
        else if (load->mode != FILL)
            request_add(load, connection, ftk_random_below(&load->random, load->keys));
        else if (load->sent < load->keys)
            request_add(load, connection, load->sent);
    }
    while (!done) {
        if (redisBufferWrite(connection->redis, &done) != REDIS_OK)
            die(connection->redis->errstr);
    }
}

static void
reply_count(struct load *load, const redisReply *reply)
{
    if (reply->type == REDIS_REPLY_ERROR)
        die(reply->str);
    if (load->mode == GET && (reply->type != REDIS_REPLY_STRING || reply->len != VALUE_BYTES))
        die("GET has not found its value");
    if (reply->type == REDIS_REPLY_INTEGER && reply->integer < 2)
        die("WAIT has not reached two replicas");
    load->succeeded += load->mode != SET_WAIT || reply->type == REDIS_REPLY_INTEGER;
}

static void
replies_take(struct load *load, struct connection *connection)
{
    void *reply;

    if (redisBufferRead(connection->redis) != REDIS_OK)
        die(connection->redis->errstr);
    while (connection->replies_due > 0) {
        if (redisGetReplyFromReader(connection->redis, &reply) != REDIS_OK)
            die(connection->redis->errstr);
        if (reply == NULL)
            return;
        reply_count(load, reply);
        freeReplyObject(reply);
        connection->replies_due--;
    }
    requests_send(load, connection);
}

static void
load_run(struct load *load, int poller)
{
    uint64_t report_ns = 0;
    bool ended = false;

    while (!ended) {
        struct epoll_event events[EVENTS_MAX];
        int count = epoll_wait(poller, events, EVENTS_MAX, REPORT_MS);
        uint64_t now_ns;

        for (int i = 0; i < count; i++)
            replies_take(load, events[i].data.ptr);
        now_ns = ftk_clock_ns();
        ended = load->mode == FILL && load->succeeded == load->keys;
        if (now_ns < report_ns && !ended)
            continue;
        printf("%.6f %" PRIu64 "\n", (double)now_ns / 1e9, load->succeeded);
        if (fflush(stdout) != 0)
            die("nobody reads its output");
        report_ns = now_ns + REPORT_MS * 1000000ull;
    }
}

int
main(int argc, char **argv)
{
    const uint64_t wait_ms = 60000;
    struct connection *connections;
    struct load load = {.mode = SET};
    int poller = epoll_create1(0);
    uint64_t count;

    if (argc != 6)
        die("usage: clusterbench_load ADDRESS set|set-wait|get|fill|record CONNECTIONS PIPELINE "
            "KEYS");
    while (load.mode < MODES && strcmp(argv[2], mode_names[load.mode]) != 0)
        load.mode++;
    count = strtoull(argv[3], NULL, 10);
    load.pipeline = strtoull(argv[4], NULL, 10);
    load.keys = strtoull(argv[5], NULL, 10);
    if (load.mode == MODES || !count || !load.pipeline || !load.keys || load.keys > 9999999999)
        die("a mode and three numbers above 0 are needed, and fewer than 10 billion keys");
    signal(SIGPIPE, SIG_IGN);
    ftk_random_seed(&load.random, ftk_clock_ns());
    if (FTK_NEW_ARRAY(&connections, count) != FTK_OK)
        die(ftk_error_last()->text);
    for (uint64_t i = 0; i < count; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &connections[i]};

        if (redis_connect(wait_ms, argv[1], &connections[i].redis) != FTK_OK)
            die(ftk_error_last()->text);
        if (epoll_ctl(poller, EPOLL_CTL_ADD, connections[i].redis->fd, &event) != 0)
            die("a connection cannot be polled");
    }
    for (uint64_t i = 0; i < count; i++)
        requests_send(&load, &connections[i]);
    load_run(&load, poller);
    for (uint64_t i = 0; i < count; i++)
        redisFree(connections[i].redis);
    ftk_free(connections);
    return 0;
}
