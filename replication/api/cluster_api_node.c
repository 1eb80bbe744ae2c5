/* SPDX-License-Identifier: Apache-2.0 */
/* replication/api/cluster_api_node.c -- kiln_cluster.h: a node on a thread of its own. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/api/api_replica.h"
#include "engine/db/extension.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "replication/api/cluster_api_internal.h"
#include "replication/host/kilnd_address.h"
#include "replication/node/node_partitions.h"

enum {
    TIMEOUT_MS_DEFAULT = 30000,
    HEARTBEAT_MS_DEFAULT = 50,
    ELECTION_MS_DEFAULT = 300,
    READ_THREADS = 6,
    LINGERING_MAX = 64,
    POLL_MS = 10, /* between steps of a waiting call, if nothing happens */
};

static_assert(KILN_ADDRESS_BYTES == MEMBERS_ADDRESS_MAX && KILN_MEMBERS_MAX == MEMBERS_MAX &&
                  KILN_DB_NAME_MAX == CATALOG_NAME_MAX,
              "kiln_cluster.h states the limits");

/* ---- calls ---- */

static void
call_finish(kiln_node *owner, struct call *call, ftk_status status)
{
    bool is_left;

    if (status != FTK_OK)
        ftk_error_copy(&call->error, status);
    if (owner->identifying == call)
        owner->identifying = NULL;
    ftk_mutex_lock(&owner->mutex);
    call->done = true;
    is_left = call->is_left;
    ftk_cond_signal(&call->finished);
    ftk_mutex_unlock(&owner->mutex);
    if (is_left) {
        ftk_cond_release(&call->finished);
        ftk_free(call);
    }
}

static void
calls_take(kiln_node *owner)
{
    ftk_mutex_lock(&owner->mutex);
    for (struct call *call; (call = owner->submitted) != NULL;) {
        owner->submitted = call->next;
        call->next = owner->running;
        owner->running = call;
    }
    ftk_mutex_unlock(&owner->mutex);
}

static ftk_status
call_timeout(void)
{
    struct ftk_error cause = *ftk_error_last();

    return FTK_FAIL(FTK_TIMEOUT, "timed out: %.240s", cause.text);
}

static void
calls_step(kiln_node *owner)
{
    uint64_t now_ms = owner->running != NULL ? host_now_ms(NULL) : 0;

    for (struct call **place = &owner->running, *call; (call = *place) != NULL;) {
        ftk_status rc;

        call->now_ms = now_ms;
        rc = call->step(call, owner->host.node);
        if (rc == FTK_WOULDBLOCK && now_ms < call->deadline_ms) {
            place = &call->next;
            continue;
        }
        *place = call->next;
        call_finish(owner, call, rc == FTK_WOULDBLOCK ? call_timeout() : rc);
    }
}

static void
call_submit(kiln_node *owner, struct call *call, uint32_t timeout_ms)
{
    call->owner = owner;
    call->begun_ms = host_now_ms(NULL);
    call->deadline_ms = timeout_ms == UINT32_MAX ? UINT64_MAX : call->begun_ms + timeout_ms;
    ftk_cond_init(&call->finished);
    ftk_mutex_lock(&owner->mutex);
    call->error = owner->stopped;
    call->done = call->error.status != FTK_OK;
    if (!call->done) {
        call->next = owner->submitted;
        owner->submitted = call;
    }
    ftk_mutex_unlock(&owner->mutex);
    eventfd_write(owner->bell, 1);
}

static ftk_status
call_await(kiln_node *owner, struct call *call)
{
    ftk_mutex_lock(&owner->mutex);
    while (!call->done)
        ftk_cond_wait(&call->finished, &owner->mutex);
    ftk_mutex_unlock(&owner->mutex);
    ftk_cond_release(&call->finished);
    if (call->error.status != FTK_OK)
        ftk_error_set(&call->error);
    return call_answer(owner, call->error.status);
}

ftk_status
call_run(kiln_node *owner, struct call *call, uint32_t timeout_ms)
{
    call_submit(owner, call, timeout_ms);
    return call_await(owner, call);
}

ftk_status
call_run_interruptible(kiln_node *owner, struct call *call)
{
    ftk_status rc = FTK_OK;
    bool is_left;

    call_submit(owner, call, UINT32_MAX);
    ftk_mutex_lock(&owner->mutex);
    while (!call->done && rc == FTK_OK && ftk_interrupt_is_set()) {
        if (ftk_cond_wait_until(&call->finished, &owner->mutex,
                                ftk_clock_ns() + FTK_INTERRUPT_POLL_NS))
            continue;
        ftk_mutex_unlock(&owner->mutex);
        rc = ftk_interrupt_check();
        ftk_mutex_lock(&owner->mutex);
    }
    is_left = call->is_left = rc != FTK_OK && !call->done;
    ftk_mutex_unlock(&owner->mutex);
    if (is_left)
        return rc;
    const ftk_status outcome = call_await(owner, call);

    ftk_free(call);
    return rc != FTK_OK ? FTK_FAIL(rc, "the call was interrupted") : outcome;
}

ftk_status
call_answer(kiln_node *owner, ftk_status status)
{
    if (status != FTK_OK) {
        ftk_mutex_lock(&owner->mutex);
        ftk_error_copy(&owner->call_error, status);
        ftk_mutex_unlock(&owner->mutex);
    }
    return status;
}

const kiln_error *
kiln_node_error(kiln_node *owner)
{
    static thread_local struct ftk_error last; /* another thread may fail while it is read */
    static thread_local kiln_error shown;

    ftk_mutex_lock(&owner->mutex);
    last = owner->call_error;
    ftk_mutex_unlock(&owner->mutex);
    shown = (kiln_error){.status = (kiln_status)last.status,
                         .os_errno = last.os_errno,
                         .file = last.file,
                         .line = last.line,
                         .text = last.text};
    return &shown;
}

ftk_status
call_continue(void)
{
    struct ftk_error cause = *ftk_error_last();

    return FTK_FAIL(FTK_WOULDBLOCK, "%s", cause.text);
}

bool
call_may_ask(struct call *call)
{
    if (call->now_ms < call->again_ms)
        return false;
    call->again_ms = call->now_ms + call->owner->options.heartbeat_ms;
    return true;
}

ftk_status
call_not_leader(struct node *node, uint32_t group)
{
    const char *what = group == 1 ? "cluster" : "database";
    struct node_group_status status;
    const struct member *leader;

    node_group_status(node, group, &status);
    leader = members_find(status.members, status.leader);
    if (leader == NULL)
        return FTK_FAIL(FTK_NOT_LEADER, "the %s has no leader at the moment", what);
    return FTK_FAIL(FTK_NOT_LEADER, "the leader of the %s is node %" PRIu32 " at %s", what,
                    leader->id, leader->client_address);
}

/* A follower is sure when it has applied what the leader had committed after the call began. */
ftk_status
call_find(struct call *call, const char *name, struct catalog_database *entry)
{
    struct node *node = call->owner->host.node;
    struct node_group_status first;

    *entry = (struct catalog_database){.id = 1};
    if (name == NULL || catalog_find(node_catalog(node), name, entry))
        return FTK_OK;
    if (layout_find(node_layout(node), name) != NULL)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "database %s is partitioned: use kiln_client.h or the kiln command", name);
    node_group_status(node, 1, &first);
    if (first.members->count == 0)
        return FTK_ANSWER(FTK_WOULDBLOCK, "this node has not been added to a cluster");
    if (!node_catalog_is_current(node) ||
        (first.role != NODE_LEADER &&
         (first.stale_ms == UINT64_MAX ||
          call->begun_ms + call->owner->options.heartbeat_ms + first.stale_ms > call->now_ms)))
        return FTK_ANSWER(FTK_WOULDBLOCK, "this node has not heard from the cluster's leader");
    return FTK_FAIL(FTK_NOTFOUND, "there is no database %s", name);
}

/* ---- the loop ---- */

static uint64_t
owner_turn(void *context)
{
    kiln_node *owner = context;
    uint64_t due_ms, poll_ms;

    calls_take(owner);
    calls_step(owner);
    due_ms = node_turn(owner->host.node);
    calls_step(owner);
    poll_ms = owner->running != NULL ? host_now_ms(NULL) + POLL_MS : UINT64_MAX;
    return poll_ms < due_ms ? poll_ms : due_ms;
}

static const char *
owner_stop_reason(void *context)
{
    return atomic_load(&((kiln_node *)context)->closing) ? "the application is closing the node"
                                                         : NULL;
}

static void
owner_lead(void *context, const char *name, const struct node_leadership *now)
{
    const kiln_node_options *options = &((kiln_node *)context)->options;
    const kiln_options *database = &((kiln_node *)context)->host.options.database;
    bool starting = now->self && now->term == 0; /* elected, and not accepting writers yet */
    const char *leader = now->leader != NULL && !starting ? now->leader->client_address : NULL;

    if (options->role != NULL)
        options->role(options->context, name, now->term != 0 ? KILN_LEADER : KILN_FOLLOWER, leader);
    if (database->event != NULL)
        database->event(database->event_context,
                        &(kiln_event){.size = sizeof(kiln_event),
                                      .kind = KILN_EVENT_LEADER,
                                      .status = now->term != 0 ? KILN_OK : KILN_NOT_LEADER,
                                      .text = leader != NULL ? leader : "",
                                      .name = name});
}

/* A node that has failed closes its connections at once; its replicas allow stale reads. */
static void
loop_run(void *context)
{
    kiln_node *owner = context;
    const struct ftk_error *failure;
    struct ftk_error error;

    host_run(&owner->host);
    failure = node_failure(owner->host.node);
    ftk_error_copy(&error, FTK_FAIL(FTK_FAILED, "the node has stopped: %.200s",
                                    failure != NULL ? failure->text : "it was closed"));
    if (failure != NULL)
        ftk_log(&owner->log, FTK_LOG_ERROR, "%s", error.text);
    host_stop(&owner->host, error.text);
    ftk_mutex_lock(&owner->mutex);
    owner->stopped = error;
    ftk_mutex_unlock(&owner->mutex);
    calls_take(owner);
    ftk_error_set(&error);
    for (struct call *call; (call = owner->running) != NULL;) {
        owner->running = call->next;
        call_finish(owner, call, FTK_FAILED);
    }
}

/* ---- open and close ---- */

static void
log_write(void *context, enum ftk_log_level level, const char *text)
{
    const kiln_node_options *options = context;

    if (options->log != NULL)
        options->log(options->context, (kiln_log_level)level, text);
}

static ftk_status
options_take(kiln_node_options *options, const kiln_node_options *given)
{
    struct kilnd_address address;
    ftk_status rc;

    kiln_node_options_init(options);
    if (given == NULL)
        return FTK_ANSWER(FTK_INVALID, "options is NULL: a node needs an address to listen on");
    rc = extension_options_read(given, "kiln_node_options", options, sizeof(*options));
    if (rc != FTK_OK)
        return rc;
    if ((options->flags & ~(uint32_t)(KILN_NODE_FOUND | KILN_NODE_INSECURE)) != 0)
        return FTK_FAIL(FTK_INVALID, "unknown flags %#x", options->flags);
    if (options->listen == NULL)
        return FTK_ANSWER(FTK_INVALID, "options.listen is NULL: a node needs an address");
    if (options->announce == NULL)
        options->announce = options->listen;
    if (options->client_address == NULL)
        options->client_address = options->announce;
    if (!kilnd_address_parse(options->announce, &address))
        return FTK_FAIL(FTK_INVALID, "\"%.150s\" is not HOST:PORT", options->announce);
    if (kilnd_address_is_wildcard(&address))
        return FTK_FAIL(FTK_INVALID, "other nodes cannot connect to %s: set options.announce",
                        options->announce);
    options->timeout_ms = options->timeout_ms != 0 ? options->timeout_ms : TIMEOUT_MS_DEFAULT;
    options->election_ms = options->election_ms != 0 ? options->election_ms : ELECTION_MS_DEFAULT;
    if (options->heartbeat_ms == 0)
        options->heartbeat_ms = HEARTBEAT_MS_DEFAULT;
    return FTK_OK;
}

static ftk_status
peers_listen(kiln_node *owner)
{
    const kiln_node_options *given = &owner->options;
    bool may_expose = owner->host.peers.tls || (given->flags & KILN_NODE_INSECURE) != 0;
    bool exposed;
    ftk_status rc = host_listen(&owner->host, &exposed);

    if (rc == FTK_OK && exposed && !may_expose)
        return FTK_FAIL(FTK_INVALID,
                        "cannot listen on %.60s without TLS, because it is not loopback: run "
                        "\"kiln cluster certs tls HOST ...\" and set tls_ca, tls_cert and tls_key, "
                        "or admit anyone with the option insecure (KILN_NODE_INSECURE)",
                        given->listen);
    return rc;
}

static ftk_status
node_start(kiln_node *owner, const char *path)
{
    const kiln_node_options *given = &owner->options;
    struct host_options options = {
        .owner = {owner, owner_turn, owner_stop_reason, owner_lead, NULL},
        .log = &owner->log,
        .bell = owner->bell,
        .dir = path,
        .peer_listen = given->listen,
        .tls = {given->tls_ca, given->tls_cert, given->tls_key},
        .read_threads = READ_THREADS,
        .lingering_max = LINGERING_MAX,
        .node = {.found = (given->flags & KILN_NODE_FOUND) != 0,
                 .embedded = true,
                 .peer_address = given->announce,
                 .client_address = given->client_address,
                 .heartbeat_ms = given->heartbeat_ms,
                 .election_ms = given->election_ms,
                 .log_bytes_max = given->log_bytes_max,
                 .snapshot_bytes_per_s = given->snapshot_bytes_per_second},
        .database = KILN_OPTIONS_INIT};
    ftk_status rc;

    if (given->database != NULL)
        FTK_TRY(extension_options_read(given->database, "kiln_options", &options.database,
                                       sizeof(options.database)));
    ftk_thread_expect_callbacks(); /* `role` and `log` run on the node's threads */
    FTK_TRY(host_open(&owner->host, &options));
    FTK_TRY(peers_listen(owner));
    FTK_TRY(host_start(&owner->host));
    rc = ftk_thread_start(&owner->thread, "kiln-node", loop_run, owner);
out:
    return rc;
}

/* Memory that a stuck lookup or an open transaction still uses is not freed. */
static ftk_status
node_free(kiln_node *owner)
{
    ftk_status rc;
    bool stuck;

    host_stop(&owner->host, "the node is closed");
    rc = host_close(&owner->host, &stuck);
    if (stuck || rc == FTK_STATE)
        return rc == FTK_STATE ? FTK_ANSWER(FTK_FAILED, "a transaction was left open") : rc;
    if (owner->bell >= 0)
        close(owner->bell);
    ftk_mutex_release(&owner->mutex);
    ftk_free(owner);
    return rc;
}

kiln_status
kiln_node_open(const char *path, const kiln_node_options *options, kiln_node **node_out)
{
    static const struct api_replica_readers readers = {kiln_txn_begin_after};
    kiln_node *owner = NULL;
    struct ftk_error error;
    ftk_status rc;

    *node_out = NULL;
    api_replica_readers_set(&readers);
    if (path == NULL || *path == '\0')
        return FTK_ANSWER(FTK_INVALID, "no path");
    FTK_TRY(FTK_NEW(&owner));
    owner->bell = -1;
    ftk_mutex_init(&owner->mutex);
    FTK_TRY(options_take(&owner->options, options));
    owner->log =
        (struct ftk_log){log_write, &owner->options, (enum ftk_log_level)owner->options.log_level};
    if (kiln_status_text(KILN_OK) != ftk_status_text(FTK_OK)) { /* two copies of the engine */
        rc = FTK_ANSWER(FTK_STATE, "the program contains a second copy of the engine: link all of "
                                   "kiln's libraries statically, or all dynamically");
        ftk_log(&owner->log, FTK_LOG_ERROR, "%s", ftk_error_last()->text);
        goto out;
    }
    owner->bell = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (owner->bell < 0)
        FTK_TRY(FTK_FAIL_OS(FTK_NOMEM, errno, "cannot create an eventfd: %s", strerror(errno)));
    FTK_TRY(node_start(owner, path));
    *node_out = owner;
    owner = NULL;
out:
    if (owner != NULL) {
        ftk_error_copy(&error, rc);
        (void)node_free(owner);
        ftk_error_set(&error);
    }
    return rc;
}

kiln_status
kiln_node_reload(kiln_node *owner)
{
    return call_answer(owner, host_tls_reload(&owner->host));
}

kiln_status
kiln_node_close(kiln_node *owner)
{
    size_t handles;

    if (owner == NULL)
        return KILN_OK;
    handles = databases_handles(owner->host.databases);
    if (handles > 0)
        return FTK_FAIL(FTK_STATE, "the node cannot be closed: %zu database handles are open",
                        handles);
    atomic_store(&owner->closing, true);
    eventfd_write(owner->bell, 1);
    ftk_thread_join(&owner->thread);
    return node_free(owner);
}
