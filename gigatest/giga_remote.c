/* SPDX-License-Identifier: Apache-2.0 */
/* gigatest/giga_remote.c -- see giga_remote.h. */
#include "gigatest/giga_remote.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"

enum { RETRY_MS = 5, CONNECT_MS = 2000, REPLY_S = 10, MS = 1000000 };

struct net_credentials giga_credentials;

static int
port_of(const char *address)
{
    const char *colon = strrchr(address, ':');
    char *end = NULL;
    long port = colon != NULL && colon > address ? strtol(colon + 1, &end, 10) : 0;

    return port > 0 && port <= 65535 && *end == 0 ? (int)port : 0;
}

bool
giga_members_parse(const char *list, struct giga_members *members)
{
    for (members->count = 0; members->count < GIGA_MEMBERS_MAX; list++) {
        size_t size = strcspn(list, ",");
        char *address = members->at[members->count++];

        snprintf(address, GIGA_ADDRESS_BYTES, "%.*s", (int)size, list);
        if (size >= GIGA_ADDRESS_BYTES || port_of(address) == 0)
            return false;
        list += size;
        if (*list == 0)
            return true;
    }
    return false;
}

void
giga_remote_close(struct giga_remote *remote)
{
    freeReplyObject(remote->reply);
    redisFree(remote->connection);
    remote->reply = NULL;
    remote->connection = NULL;
}

bool
giga_remote_error_is(const struct giga_remote *remote, const char *code)
{
    return strncmp(remote->error, code, strlen(code)) == 0 && remote->error[strlen(code)] == ' ';
}

static ftk_status
connection_open(struct giga_remote *remote)
{
    ftk_status rc;

    if (port_of(remote->address) == 0)
        memcpy(remote->address, remote->members->at[remote->next++ % remote->members->count],
               GIGA_ADDRESS_BYTES);
    rc = net_connect(&giga_credentials, remote->address, CONNECT_MS, &remote->connection);
    if (rc != FTK_OK)
        return rc;
    redisSetTimeout(remote->connection, (struct timeval){REPLY_S, 0});
    /* After either, a follower names the leader instead of forwarding to it. */
    freeReplyObject(redisCommand(remote->connection, remote->local ? "READONLY" : "READWRITE"));
    return FTK_OK;
}

/* Returns false if the command is to be sent again. */
static bool
attempt(struct giga_remote *remote, const char *format, va_list arguments)
{
    bool moved;

    freeReplyObject(remote->reply);
    remote->reply = NULL;
    if (remote->connection == NULL && connection_open(remote) == FTK_INVALID) {
        snprintf(remote->error, sizeof(remote->error), "%.399s", ftk_error_last()->text);
        return true; /* a wrong certificate or password: a retry would fail too */
    }
    if (remote->connection != NULL && remote->connection->err == 0) {
        remote->reply = redisvCommand(remote->connection, format, arguments);
        remote->repeated |= remote->reply == NULL;
    }
    remote->error[0] = 0;
    if (remote->connection == NULL)
        snprintf(remote->error, sizeof(remote->error), "%.399s", ftk_error_last()->text);
    else if (remote->reply == NULL)
        snprintf(remote->error, sizeof(remote->error), "%s: %s", remote->address,
                 remote->connection->errstr);
    else if (remote->reply->type == REDIS_REPLY_ERROR)
        snprintf(remote->error, sizeof(remote->error), "%s", remote->reply->str);
    moved = giga_remote_error_is(remote, "NOTLEADER");
    remote->repeated |= giga_remote_error_is(remote, "UNKNOWN");
    if (remote->reply != NULL && !moved && !giga_remote_error_is(remote, "TRYAGAIN") &&
        !giga_remote_error_is(remote, "CLUSTERDOWN") && !giga_remote_error_is(remote, "UNKNOWN"))
        return true;
    giga_remote_close(remote);
    snprintf(remote->address, sizeof(remote->address), "%.127s",
             moved && !remote->local ? remote->error + strlen("NOTLEADER ") : "");
    return false;
}

const redisReply *
giga_remote_ask(struct giga_remote *remote, const char *format, ...)
{
    uint64_t deadline_ns = ftk_clock_ns() + (uint64_t)GIGA_PATIENCE_MS * MS;
    bool served;

    remote->repeated = false;
    do {
        va_list arguments;

        va_start(arguments, format);
        served = attempt(remote, format, arguments);
        va_end(arguments);
        if (!served)
            ftk_clock_sleep_ns((uint64_t)RETRY_MS * MS);
    } while (!served && ftk_clock_ns() < deadline_ns);
    return served && remote->reply != NULL && remote->reply->type != REDIS_REPLY_ERROR
               ? remote->reply
               : NULL;
}
