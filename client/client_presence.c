/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_presence.c -- see client_presence.h. */
#include "client/client_presence.h"

#include <inttypes.h>
#include <stdio.h>

#include "ftk/clock.h"
#include "ftk/fork.h"

enum { HEARTBEAT_NS = 1000000000 };

static struct {
    struct ftk_mutex life; /* taken first, to add a session or to start or join the thread */
    struct ftk_thread thread;
    atomic_bool has_thread;
    _Atomic uint64_t sequence;
    struct ftk_mutex mutex; /* guards the rest; taken before a session's */
    struct ftk_cond emptied;
    struct client_presence *first;
    char id[2 * CLIENT_ID_BYTES + 1];
} process;

static void
process_reset(void)
{
    memset(&process, 0, sizeof(process));
    ftk_mutex_init(&process.life);
    ftk_mutex_init(&process.mutex);
    ftk_cond_init(&process.emptied);
}

FTK_AT_LOAD
process_load(void)
{
    process_reset();
    ftk_fork_in_child(process_reset);
}

/* MORE has no effect between two statements, and unlike PING it passes a relay.  The session's next
 * request finds out if the connection has failed. */
static void
heartbeat_send(kiln_client *client, struct client_connection *connection)
{
    kiln_reply *farewell = NULL;

    FTK_ASSERT(connection->greetings == 0 && connection->message.size == 0);
    if (client__connection_step(client, connection, &farewell) == FTK_OK &&
        connection->preamble.size == 0) {
        connection->preamble = client__text("KILN.SHELL MORE\r\n");
        connection->skips++;
        (void)net_stream_write(&connection->stream, &connection->preamble);
    }
    kiln_client_reply_free(farewell);
}

static void
heartbeats_run(void *context)
{
    (void)context;
    ftk_mutex_lock(&process.mutex);
    while (process.first != NULL) {
        for (struct client_presence *at = process.first; at != NULL; at = at->next) {
            ftk_mutex_lock(&at->mutex);
            if (at->connection != NULL && at->is_idle)
                heartbeat_send(at->client, at->connection);
            at->is_idle = true;
            ftk_mutex_unlock(&at->mutex);
        }
        (void)ftk_cond_wait_until(&process.emptied, &process.mutex, ftk_clock_ns() + HEARTBEAT_NS);
    }
    ftk_mutex_unlock(&process.mutex);
}

void
client_presence_open(struct client_presence *presence, kiln_client *client)
{
    struct client_presence **link = &process.first;

    *presence = (struct client_presence){.client = client};
    ftk_mutex_init(&presence->mutex);
    ftk_mutex_lock(&process.life);
    ftk_mutex_lock(&process.mutex);
    if (process.id[0] == 0)
        memcpy(process.id, client->id, sizeof(process.id));
    for (; *link != NULL && (*link)->slot == presence->slot; link = &(*link)->next)
        presence->slot++;
    FTK_ASSERT(*link == NULL || (*link)->slot > presence->slot);
    presence->next = *link;
    *link = presence;
    snprintf(presence->name, sizeof(presence->name), REQUEST_ID_TIMED "%s-s%" PRIu32, process.id,
             presence->slot);
    ftk_mutex_unlock(&process.mutex);
    ftk_mutex_unlock(&process.life);
}

void
client_presence_close(struct client_presence *presence)
{
    struct client_presence **link = &process.first;

    ftk_mutex_lock(&process.life);
    ftk_mutex_lock(&process.mutex);
    for (; *link != presence; link = &(*link)->next)
        FTK_ASSERT(*link != NULL);
    *link = presence->next;
    ftk_mutex_unlock(&process.mutex);
    if (process.first == NULL) {
        ftk_cond_signal(&process.emptied);
        ftk_thread_join(&process.thread);
        process.has_thread = false;
    }
    ftk_mutex_unlock(&process.life);
    ftk_mutex_release(&presence->mutex);
}

uint64_t
client_presence_sequence(const struct client_presence *presence)
{
    const uint64_t own = client__sequence_take(presence->client);
    uint64_t last = process.sequence, next;

    do
        next = own > last ? own : last + 1;
    while (!atomic_compare_exchange_weak(&process.sequence, &last, next));
    return next;
}

static void
connection_set(struct client_presence *presence, struct client_connection *connection)
{
    ftk_mutex_lock(&presence->mutex);
    presence->connection = connection;
    presence->is_idle = false;
    ftk_mutex_unlock(&presence->mutex);
}

ftk_status
client_presence_pause(struct client_presence *presence, struct client_connection *connection)
{
    ftk_status rc = FTK_OK;

    if (!process.has_thread) {
        ftk_mutex_lock(&process.life);
        if (!process.has_thread)
            rc = ftk_thread_start(&process.thread, "kiln-heartbeat", heartbeats_run, NULL);
        process.has_thread = rc == FTK_OK;
        ftk_mutex_unlock(&process.life);
    }
    connection_set(presence, rc == FTK_OK ? connection : NULL);
    return rc;
}

void
client_presence_resume(struct client_presence *presence)
{
    connection_set(presence, NULL);
}
