/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/monitor/monitor_serve.c -- the clients of the control socket.  A connection has one
 * request and one answer:
 *
 *     ASKING --whole request--> WAITING --its job is done--> ANSWERED --all is sent--> closed
 *        +--a report, or an error--------------------------------^
 */
#include <string.h>

#include "engine/monitor/monitor_internal.h"
#include "engine/txn/db_share.h"
#include "ftk/clock.h"
#include "ftk/mem.h"

#define CLIENT_NS UINT64_C(10000000000) /* for a request to come, and for an answer to be taken */
#define ACCEPT_PAUSE_NS 100000000u
#define UNWATCHED_NS 20000000u /* between checks of a socket that cannot wake the server */
enum { ACCEPTS_IN_A_TURN = 4 };

enum client_state { CLIENT_ASKING, CLIENT_WAITING, CLIENT_ANSWERED };

struct monitor_client {
    struct ftk_socket *socket; /* NULL: it has gone while its job runs */
    enum client_state state;
    uint64_t since_ns; /* in this state */
    size_t received, sent;
    struct monitor_job job;
    uint8_t request[CONTROL_REQUEST_MAX];
};

static void
client_free(struct monitor_client **place)
{
    struct monitor_client *client = *place;

    FTK_ASSERT(!client->job.thread.running);
    ftk_socket_close(client->socket);
    ftk_buffer_release(&client->job.answer);
    ftk_free(client);
    *place = NULL;
}

static void
state_set(struct monitor_client *client, enum client_state state)
{
    FTK_ASSERT(state > client->state);
    client->state = state;
    client->since_ns = ftk_clock_ns();
}

static void
report_add(kiln_db *db, struct ftk_buffer *answer)
{
    uint8_t *room = ftk_buffer_reserve(answer, STATUS_BYTES);
    struct monitor_page page;
    uint64_t since_ns;

    if (room == NULL)
        return;
    monitor__page_make(db, &page, &since_ns);
    monitor__page_encode(&page, room);
    answer->size += STATUS_BYTES;
}

static bool
is_displaced(struct monitor *monitor)
{
    bool (*is_unchanged)(kiln_db *db) = atomic_load(&monitor->is_unchanged);

    return is_unchanged != NULL && !is_unchanged(monitor->db);
}

/* This and the next ones: false when the connection is over. */
static bool
request_take(struct monitor *monitor, struct monitor_client *client)
{
    struct monitor_job *job = &client->job;
    size_t count;
    ftk_status rc;

    if (ftk_socket_receive(client->socket, client->request + client->received,
                           sizeof(client->request) - client->received, &count) != FTK_OK)
        return false;
    client->received += count;
    rc = monitor__request_decode(client->request, client->received, &job->request);
    if (rc == FTK_OK && job->request.code == 0)
        return true;
    monitor__listener_withdraw(monitor);
    if (rc == FTK_OK && is_displaced(monitor))
        rc = FTK_ANSWER(FTK_WOULDBLOCK, "the owner is changing");
    if (rc == FTK_OK && job->request.code == CONTROL_SHARE && db_has_host(monitor->db) &&
        atomic_load(&monitor->jobs.pauses) == 0)
        rc = db_host.invite(monitor->db); /* it does not wait then, and every guest asks */
    else if (rc == FTK_OK && job->request.code != CONTROL_REPORT)
        rc = monitor__job_start(&monitor->jobs, job);
    if (job->thread.running) {
        state_set(client, CLIENT_WAITING);
        return true;
    }
    monitor__answer_begin(&job->answer);
    if (rc == FTK_OK && job->request.code == CONTROL_REPORT)
        report_add(monitor->db, &job->answer);
    monitor__answer_end(&job->answer, rc);
    state_set(client, CLIENT_ANSWERED);
    return true;
}

static bool
answer_send(struct monitor_client *client)
{
    const struct ftk_buffer *answer = &client->job.answer;
    size_t count;

    if (client->socket == NULL || answer->failed ||
        ftk_socket_send(client->socket, answer->bytes + client->sent, answer->size - client->sent,
                        &count) != FTK_OK)
        return false;
    client->sent += count;
    return client->sent < answer->size;
}

/* A client that has no room for the message only misses it. */
static bool
progress_send(struct monitor_client *client)
{
    struct monitor_job *job = &client->job;
    uint8_t message[CONTROL_BODY + PROGRESS_BYTES];
    size_t count;

    if (!atomic_exchange(&job->progress_due, false) || client->socket == NULL)
        return true;
    monitor__head_encode(message, CONTROL_PROGRESS, PROGRESS_BYTES);
    ftk_put_le64(message + CONTROL_BODY + PROGRESS_DONE, atomic_load(&job->progress_done));
    ftk_put_le64(message + CONTROL_BODY + PROGRESS_TOTAL, atomic_load(&job->progress_total));
    return ftk_socket_send(client->socket, message, sizeof(message), &count) == FTK_OK &&
           (count == 0 || count == sizeof(message));
}

static bool
may_cancel(const struct monitor_client *client)
{
    return client->state == CLIENT_WAITING && client->job.request.code == CONTROL_JOB &&
           !atomic_load(&client->job.canceled);
}

static bool
client_step(struct monitor *monitor, struct monitor_client *client, unsigned ready)
{
    if (may_cancel(client) && (ready & FTK_SOCKET_READ))
        atomic_store(&client->job.canceled, true);
    if (client->state == CLIENT_ASKING && ready != 0 && !request_take(monitor, client))
        return false;
    if (client->state == CLIENT_WAITING) {
        if ((ready & FTK_SOCKET_CLOSED) || !progress_send(client)) {
            atomic_store(&client->job.canceled, true);
            ftk_socket_close(client->socket);
            client->socket = NULL;
        }
        if (!atomic_load(&client->job.done))
            return true;
        ftk_thread_join(&client->job.thread);
        state_set(client, CLIENT_ANSWERED);
        ready = FTK_SOCKET_WRITE;
    }
    if (client->state == CLIENT_ANSWERED && ready != 0 && !answer_send(client))
        return false;
    return ftk_clock_ns() - client->since_ns < CLIENT_NS;
}

/* A free place.  When there is none, the client goes that has kept the owner waiting longest. */
static struct monitor_client **
place_make(struct monitor *monitor)
{
    struct monitor_client **slowest = NULL;

    for (size_t i = 0; i < MONITOR_CLIENTS; i++) {
        struct monitor_client **place = &monitor->clients[i];

        if (*place == NULL)
            return place;
        if ((*place)->state != CLIENT_WAITING &&
            (slowest == NULL || (*place)->since_ns < (*slowest)->since_ns))
            slowest = place;
    }
    FTK_ASSERT(slowest != NULL); /* has_room */
    client_free(slowest);
    return slowest;
}

static ftk_status
client_accept(struct monitor *monitor)
{
    struct monitor_client *client = NULL;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&client));
    FTK_TRY(ftk_socket_accept(monitor->listener, &client->socket));
    client->since_ns = ftk_clock_ns();
    if (client_step(monitor, client, FTK_SOCKET_READ)) {
        *place_make(monitor) = client;
        client = NULL;
    }
out:
    if (client != NULL)
        client_free(&client);
    return rc;
}

static bool
has_room(const struct monitor *monitor)
{
    for (size_t i = 0; i < MONITOR_CLIENTS; i++)
        if (monitor->clients[i] == NULL || monitor->clients[i]->state != CLIENT_WAITING)
            return true;
    return false;
}

/* A few at a time, so that a flood of them keeps nobody from being served who is there. */
static void
clients_accept(struct monitor *monitor)
{
    ftk_status rc = FTK_OK;

    for (unsigned i = 0; i < ACCEPTS_IN_A_TURN && rc == FTK_OK && has_room(monitor); i++)
        rc = client_accept(monitor);
    if (rc != FTK_OK && rc != FTK_WOULDBLOCK) /* a shortage: the listener stays readable */
        monitor->accept_ns = ftk_clock_ns() + ACCEPT_PAUSE_NS;
}

enum { LISTENER = MONITOR_CLIENTS, WAKEUP, WATCHES };

static void
watches_fill(const struct monitor *monitor, struct ftk_socket_watch watches_out[WATCHES])
{
    static const unsigned wanted[] = {
        [CLIENT_ASKING] = FTK_SOCKET_READ, [CLIENT_ANSWERED] = FTK_SOCKET_WRITE};

    memset(watches_out, 0, WATCHES * sizeof(*watches_out));
    for (size_t i = 0; i < MONITOR_CLIENTS; i++) {
        const struct monitor_client *client = monitor->clients[i];

        if (client != NULL)
            watches_out[i] = (struct ftk_socket_watch){client->socket, wanted[client->state], 0};
        if (client != NULL && may_cancel(client))
            watches_out[i].wanted = FTK_SOCKET_READ;
    }
    if (monitor->accept_ns != 0)
        return;
    watches_out[LISTENER] = (struct ftk_socket_watch){monitor->listener, FTK_SOCKET_READ, 0};
    watches_out[WAKEUP] = (struct ftk_socket_watch){monitor->wakeup, FTK_SOCKET_READ, 0};
}

uint64_t
monitor__serve(struct monitor *monitor)
{
    struct ftk_socket_watch watches[WATCHES];
    uint64_t next_ns;

    if (ftk_clock_ns() >= monitor->accept_ns)
        monitor->accept_ns = 0;
    watches_fill(monitor, watches);
    ftk_socket_wait(watches, WATCHES, 0);
    if (!monitor->listener_named && watches[LISTENER].socket != NULL &&
        watches[LISTENER].ready == 0) { /* its last client has been accepted */
        ftk_socket_close(monitor->listener);
        monitor->listener = NULL;
    }
    for (size_t i = 0; i < MONITOR_CLIENTS; i++)
        if (monitor->clients[i] != NULL &&
            !client_step(monitor, monitor->clients[i], watches[i].ready))
            client_free(&monitor->clients[i]);
    if (watches[LISTENER].ready != 0)
        clients_accept(monitor);
    if (!monitor__listener_offer(monitor, watches[WAKEUP].ready != 0))
        monitor->accept_ns = ftk_clock_ns() + ACCEPT_PAUSE_NS;

    next_ns = monitor->accept_ns != 0 ? monitor->accept_ns : UINT64_MAX;
    watches_fill(monitor, watches);
    for (size_t i = 0; i < WATCHES; i++)
        if (watches[i].socket != NULL &&
            !ftk_socket_notify(watches[i].socket, watches[i].wanted, &monitor->server))
            next_ns = ftk_clock_ns() + UNWATCHED_NS;
    return next_ns;
}

void
monitor__serve_end(struct monitor *monitor)
{
    for (size_t i = 0; i < MONITOR_CLIENTS; i++) {
        struct monitor_client *client = monitor->clients[i];

        if (client == NULL)
            continue;
        ftk_thread_join(&client->job.thread);
        if (client->state != CLIENT_ASKING)
            (void)answer_send(client);
        client_free(&monitor->clients[i]);
    }
}
