/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/manual_host.h -- the host of a server in a test: its sockets are buffers,
 * and its clock moves when the test says so.  It asserts that no closed socket is used.
 */
#ifndef TESTS_MANUAL_HOST_H
#define TESTS_MANUAL_HOST_H

#include "replication/server/server.h"

struct manual_host {
    struct server *server;
    uint64_t now_ms;
    bool shutdown;
    uint64_t calls; /* of the functions that are about a socket */
    /* Called between turns; true: it has done something, and another turn is needed. */
    bool (*work)(void *context);
    void *context;
};

struct manual_client {
    struct manual_host *host;
    struct session *session; /* NULL: the server has closed it */
    bool flushed, paused;
    bool deaf; /* what is sent stays queued */
    size_t queued, sends;
    struct ftk_buffer heard, text;
};

/* Fills in options.host, and opens host->server. */
ftk_status manual_host_open(struct manual_host *host, struct server_options options);
void manual_host_settle(struct manual_host *host); /* turns, until there is nothing to do now */
void manual_host_pass(struct manual_host *host, uint64_t ms);

/* The client must stay where it is until the server has closed its session. */
void manual_connect(struct manual_host *host, struct manual_client *client);
void manual_release(struct manual_client *client);
void manual_send(struct manual_client *client, const char *text); /* without a turn */
/* `size` bytes of a pattern, as a socket gives them: in parts, with turns, and not while paused.
 * Returns how many were taken. */
size_t manual_send_value(struct manual_client *client, size_t offset, size_t size);
uint8_t manual_value_byte(size_t offset);
void manual_drain(struct manual_client *client); /* it takes what was queued */
/* Settles.  What it has heard since it was last asked, with "|" for each "\r\n"; borrowed. */
const char *manual_hear(struct manual_client *client);
const char *manual_ask(struct manual_client *client, const char *text); /* send and hear */

#endif
