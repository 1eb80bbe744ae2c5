/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kilnd/kilnd_gateway.c -- see kilnd_gateway.h. */
#include "utils/kilnd/kilnd_gateway.h"

#include <openssl/crypto.h>
#include <stdio.h>

#include "batch/batch.h"
#include "client/client.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "protocol/net/net_credentials.h"
#include "replication/server/server_crash.h"

enum {
    CLIENTS_MAX = 256,
    IDLE_CLIENTS_MAX = 16,
    IDLE_MS = 60000,       /* until an unused client is closed */
    CONNECTIONS_MAX = 128, /* of one client, so each thread can have one to the same node */
    BATCH_MS = 10000,      /* with the wait for a thread */
    LONG_MS = 60000,       /* for SQL and for a change of the schema */
    STALLED_AIM = 32,      /* with so many stalled requests, further ones may be deferred */
    DEFER_MS = 100,        /* between rounds that resume deferred requests */
    DEFER_ROUNDS = 16,     /* in which all get a turn */
};

struct gateway_client {
    struct gateway_client *next;
    struct kilnd_gateway *gateway;
    struct ftk_buffer url, login;
    uint32_t generation; /* an unpartitioned map of the name would send requests back here */
    SSL_CTX *tls;        /* the client holds a reference, so the address identifies it */
    kiln_client *client;
    atomic_bool interrupted;
    size_t requests;
    uint64_t used_ms;
};

static uint64_t
now_ms(void)
{
    return ftk_clock_ns() / 1000000;
}

/* ---- on a gateway thread ---- */

static bool
is_long(const struct gateway_request *request)
{
    const struct batch_operation *first = batch_operation_find(request->arguments[0]);

    return request->is_sql || (first != NULL && first->scope == BATCH_BY_SCHEMA);
}

struct gateway_call {
    struct client_call call; /* first */
    struct kilnd_workers *workers;
};

static void
call_stall(struct client_call *call)
{
    kilnd_workers_stall(((struct gateway_call *)(void *)call)->workers, true);
}

/* A timeout before the call's own end is a partition's, such as that of a slow query. */
static void
reply_write(const struct gateway_request *request, const struct client_call *call,
            ftk_status status, const kiln_reply *reply)
{
    const struct gateway_client *owner = request->owner;
    bool is_over =
        now_ms() >= call->deadline_ms || client_call_is_canceled(call) || owner->interrupted;

    if (status == FTK_OK)
        client_reply_write(reply, request->out);
    else if (status == FTK_TIMEOUT && request->task.revoked) /* a client retries CLUSTERDOWN */
        resp_error(request->out, "CANCELED an operator has canceled the request");
    else if (status == FTK_TIMEOUT && is_over)
        resp_error(request->out, "CLUSTERDOWN %s", ftk_error_last()->text);
    else
        client_error_write(status, request->out);
}

static void
request_run(struct node_job *job)
{
    struct gateway_request *request = (struct gateway_request *)(void *)job;
    const struct gateway_client *owner = request->owner;
    struct kilnd_workers *workers = &owner->gateway->workers;
    struct gateway_call own = {
        {.client = owner->client,
         .deadline_ms = request->start_ms + (is_long(request) ? LONG_MS : BATCH_MS),
         .stale = request->stale,
         .wants_snapshot = request->snapshot,
         .id_client = request->client,
         .id_sequence = request->sequence,
         .reply_bytes_max = BATCH_REPLY_MAX,
         .canceled = &request->task.canceled,
         .stalls = call_stall,
         .may_defer = workers->stalled >= STALLED_AIM},
        workers};
    kiln_reply *reply = NULL;
    ftk_status rc;

    server_work_set(request->task.run);
    rc = client_run(&own.call, request->is_sql ? CLIENT_RUN_SQL : CLIENT_RUN_GATEWAY,
                    PARTITION_NONE, request->arguments, request->count, &reply);
    request->deferred = own.call.deferred && rc != FTK_OK && rc != FTK_IN_DOUBT &&
                        !request->task.canceled && now_ms() < own.call.deadline_ms;
    if (!request->deferred)
        reply_write(request, &own.call, rc, reply);
    if (own.call.stalled)
        kilnd_workers_stall(workers, false);
    kiln_client_reply_free(reply);
}

/* ---- on the loop ---- */

static void
request_done(struct node_job *job)
{
    struct gateway_request *request = (struct gateway_request *)(void *)job;
    struct gateway_client *owner = request->owner;
    struct kilnd_gateway *gateway = owner->gateway;

    if (request->deferred) {
        if (gateway->deferred == NULL)
            gateway->resume_ms = now_ms() + DEFER_MS;
        *(gateway->deferred != NULL ? &gateway->deferred_last->next : &gateway->deferred) = job;
        gateway->deferred_last = job;
        gateway->deferred_count++;
        job->next = NULL;
        return;
    }
    owner->requests--;
    owner->used_ms = now_ms();
    request->end(request);
}

static void
entry_free(struct gateway_client *entry)
{
    kiln_client_close(entry->client);
    if (entry->login.size > 0)
        OPENSSL_cleanse(entry->login.bytes, entry->login.size);
    ftk_buffer_release(&entry->login);
    ftk_buffer_release(&entry->url);
    ftk_free(entry);
}

static ftk_status
entry_open(struct gateway_client *entry)
{
    const kiln_client_options options = {.connections_max = CONNECTIONS_MAX};
    struct net_credentials credentials = {.tls = entry->tls};
    kiln_reply *words = NULL;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(&entry->url));
    FTK_TRY(ftk_buffer_status(&entry->login));
    if (entry->login.size > 0) {
        FTK_TRY(client_reply_parse(ftk_buffer_span(&entry->login), &words));
        credentials.user = words->elements[1].data;
        credentials.has_password = true;
        snprintf(credentials.password, sizeof(credentials.password), "%s", words->elements[2].data);
    }
    FTK_TRY(client_open((const char *)entry->url.bytes, &options, &credentials, &entry->client));
    if (entry->gateway->listening != NULL)
        client_seed_redirect(entry->client, entry->gateway->listening);
out:
    OPENSSL_cleanse(&credentials, sizeof(credentials));
    kiln_client_reply_free(words);
    return rc;
}

static bool
is_same(const struct ftk_buffer *a, const struct ftk_buffer *b)
{
    return a->size == b->size && (a->size == 0 || CRYPTO_memcmp(a->bytes, b->bytes, a->size) == 0);
}

/* Move the request's client to the front of the list, or open it there. */
static ftk_status
entry_find(struct kilnd_gateway *gateway, const struct gateway_request *request, SSL_CTX *tls)
{
    struct gateway_client *wanted, *found, **at = &gateway->clients;
    ftk_status rc = FTK_NEW(&wanted);

    if (rc != FTK_OK)
        return rc;
    wanted->gateway = gateway;
    wanted->generation = request->generation;
    wanted->tls = tls;
    ftk_buffer_add(&wanted->login, request->login.bytes, request->login.size);
    ftk_buffer_printf(&wanted->url, "kiln://%.*s/%.*s", (int)request->address.size,
                      (const char *)request->address.bytes, (int)request->database.size,
                      (const char *)request->database.bytes);
    FTK_TRY(ftk_buffer_status(&wanted->login));
    while ((found = *at) != NULL &&
           !(found->tls == tls && found->generation == wanted->generation &&
             is_same(&found->url, &wanted->url) && is_same(&found->login, &wanted->login)))
        at = &found->next;
    if (found != NULL) {
        *at = found->next;
    } else {
        if (gateway->count == CLIENTS_MAX)
            FTK_TRY(FTK_FAIL(FTK_INUSE, "Too many users and databases have batches waiting"));
        FTK_TRY(entry_open(wanted));
        found = wanted;
        wanted = NULL;
        gateway->count++;
    }
    found->next = gateway->clients;
    gateway->clients = found;
out:
    if (wanted != NULL)
        entry_free(wanted);
    return rc;
}

void
kilnd_gateway_init(struct kilnd_gateway *gateway, int bell)
{
    *gateway = (struct kilnd_gateway){0};
    kilnd_workers_init(&gateway->workers, bell);
}

ftk_status
kilnd_gateway_submit(struct kilnd_gateway *gateway, struct gateway_request *request, SSL_CTX *tls)
{
    ftk_status rc;

    FTK_TRY(entry_find(gateway, request, tls));
    request->job = (struct node_job){.run = request_run, .done = request_done};
    request->owner = gateway->clients;
    request->start_ms = now_ms();
    FTK_TRY(kilnd_workers_submit(&gateway->workers, &request->job, request->task.owner));
    gateway->clients->requests++;
out:
    return rc;
}

/* While the requests would only be deferred again, few run at a time, because each costs CPU. */
static void
deferred_resume(struct kilnd_gateway *gateway)
{
    size_t count = gateway->deferred_count;

    if (gateway->workers.stalled >= STALLED_AIM)
        count = 1 + count / DEFER_ROUNDS;
    for (; count > 0 && gateway->deferred != NULL; count--) {
        struct node_job *job = gateway->deferred;

        gateway->deferred = job->next;
        gateway->deferred_count--;
        /* A thread has run it, so one exists. */
        (void)kilnd_workers_submit(&gateway->workers, job,
                                   ((struct gateway_request *)(void *)job)->task.owner);
    }
    gateway->resume_ms = now_ms() + DEFER_MS;
}

uint64_t
kilnd_gateway_turn(struct kilnd_gateway *gateway)
{
    size_t idle = 0;

    kilnd_workers_finish(&gateway->workers);
    if (gateway->deferred != NULL && now_ms() >= gateway->resume_ms)
        deferred_resume(gateway);
    for (struct gateway_client **at = &gateway->clients, *entry; (entry = *at) != NULL;) {
        if (entry->requests == 0 &&
            (++idle > IDLE_CLIENTS_MAX || now_ms() - entry->used_ms > IDLE_MS)) {
            *at = entry->next;
            gateway->count--;
            entry_free(entry);
        } else {
            at = &entry->next;
        }
    }
    return gateway->deferred != NULL ? gateway->resume_ms : UINT64_MAX;
}

void
kilnd_gateway_close(struct kilnd_gateway *gateway)
{
    for (struct gateway_client *entry = gateway->clients; entry != NULL; entry = entry->next) {
        entry->interrupted = true;
        client_interrupt(entry->client);
    }
    kilnd_workers_close(&gateway->workers);
    for (struct gateway_client *next; gateway->clients != NULL; gateway->clients = next) {
        next = gateway->clients->next;
        entry_free(gateway->clients);
    }
}
