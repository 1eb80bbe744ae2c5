/* SPDX-License-Identifier: Apache-2.0 */
/* replication/node/cluster_node.c -- a node's life, its turn, its jobs and requests, its status. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "ftk/checksum.h"
#include "replication/machine/request.h"
#include "replication/node/cluster_node_internal.h"

enum {
    COMPLAINT_MS = 30000,
    APPLY_BYTES_MAX = 4u << 20,
    STALL_ELECTIONS = 8,  /* a write of the log that takes so many election times is stuck */
    RETIRE_ELECTIONS = 8, /* the longest that a graceful stop waits */
    PAUSE_ELECTIONS = 2,  /* a node that runs has a turn in each election time */
    DAZED_ELECTIONS = 3,  /* a leader that nobody answers has stepped down after two */
};

void
node__clock(struct node *node)
{
    uint64_t now_ms = node->options.host.now_ms(node->options.host.context);

    FTK_ASSERT(now_ms >= node->now_ms);
    if (node->now_ms != 0 && now_ms - node->now_ms > PAUSE_ELECTIONS * node->options.election_ms)
        node->dazed_ms = now_ms + DAZED_ELECTIONS * node->options.election_ms;
    node->now_ms = now_ms;
}

bool
node__due(struct node *node, uint64_t at_ms)
{
    if (at_ms <= node->now_ms)
        return true;
    node->wake_ms = min_u64(node->wake_ms, at_ms);
    return false;
}

bool
node__check(struct node *node, ftk_status status)
{
    if (status != FTK_OK && !node->stopped) {
        node->stopped = true;
        ftk_error_copy(&node->failure, status);
    }
    return !node->stopped;
}

bool
node__lacks_room(const struct node *node)
{
    return node->log_full || node->apply_full || node->checkpoint_full || node->databases_full;
}

bool
node__is_stalled(const struct node *node)
{
    /* An apply may be long on every member alike, so it is stuck only when requests give up. */
    if (node->apply_busy && node->now_ms - node->apply_since_ms > REQUEST_WAIT_MS)
        return true;
    return node__lacks_room(node) ||
           (node->log_busy &&
            node->now_ms - node->log_since_ms > STALL_ELECTIONS * node->options.election_ms);
}

void
node__observe(struct group *group, struct node_event event)
{
    const struct node_host *host = &group->node->options.host;

    event.group = group->id;
    if (host->observe != NULL)
        host->observe(host->context, &event);
}

void
node__complain(struct node *node, const char *format, ...)
{
    char text[2 * FTK_ERROR_TEXT_MAX];
    va_list arguments;
    uint64_t hash;
    uint32_t place = node->complaint_next % COMPLAINTS_MAX;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    hash = ftk_checksum(text, strlen(text), 0);
    for (uint32_t i = 0; i < COMPLAINTS_MAX; i++) {
        if (node->complaints[i].hash == hash &&
            node->now_ms < node->complaints[i].at_ms + COMPLAINT_MS)
            return;
    }
    /* Nor can a flood of different ones fill the operator's log. */
    if (node->complaints[place].hash != 0 &&
        node->now_ms < node->complaints[place].at_ms + COMPLAINT_MS / 4)
        return;
    node->complaint_next++;
    node->complaints[place].hash = hash;
    node->complaints[place].at_ms = node->now_ms;
    ftk_log(node->options.log, FTK_LOG_WARNING, "%s", text);
}

/* ---- jobs ---- */

static void
job_free(struct job *job)
{
    *(job->before != NULL ? &job->before->after : &job->node->jobs) = job->after;
    if (job->after != NULL)
        job->after->before = job->before;
    if (job->group != NULL)
        job->group->jobs--;
    if (job->release != NULL)
        job->release(job);
    ftk_free(job);
}

static void
job_run(struct node_job *base)
{
    struct job *job = (struct job *)base;

    job->status = job->run(job);
    if (job->status != FTK_OK)
        ftk_error_copy(&job->error, job->status);
}

static void
job_done(struct node_job *base)
{
    struct job *job = (struct job *)base;

    node__clock(job->node);
    if (job->status != FTK_OK)
        ftk_error_set(&job->error);
    job->done(job);
    job_free(job);
}

void *
node__job_new(struct node *node, size_t size)
{
    struct job *job = NULL;

    ftk_status rc = ftk_zalloc(size, (void **)&job);

    if (rc != FTK_OK) {
        node__check(node, rc);
        return NULL;
    }
    job->base = (struct node_job){.run = job_run, .done = job_done};
    job->node = node;
    job->after = node->jobs;
    if (job->after != NULL)
        job->after->before = job;
    node->jobs = job;
    return job;
}

void
node__job_submit(struct job *job, enum node_lane lane)
{
    job->node->options.host.submit(job->node->options.host.context, lane, &job->base);
}

void
group__job_submit(struct group *group, struct job *job, enum node_lane lane)
{
    job->group = group;
    group->jobs++;
    group_stir(group);
    node__job_submit(job, lane);
}

/* ---- requests ---- */

void
queue_add(struct queue *queue, struct node_request *request)
{
    request->next = NULL;
    *(queue->head != NULL ? &queue->tail->next : &queue->head) = request;
    queue->tail = request;
}

struct node_request *
queue_take(struct queue *queue)
{
    struct node_request *request = queue->head;

    if (request != NULL)
        queue->head = request->next;
    return request;
}

void
queue_move(struct queue *to, struct queue *from)
{
    if (from->head == NULL)
        return;
    *(to->head != NULL ? &to->tail->next : &to->head) = from->head;
    to->tail = from->tail;
    from->head = NULL;
}

void
node__finish(struct node *node, struct node_request *request, enum node_outcome outcome)
{
    request->outcome = outcome;
    queue_add(&node->finished, request);
}

void
node__finish_all(struct node *node, struct queue *queue, enum node_outcome outcome)
{
    while (queue->head != NULL)
        node__finish(node, queue_take(queue), outcome);
}

void
node__finish_late(struct node *node, struct queue *queue, enum node_outcome outcome)
{
    while (queue->head != NULL && node__due(node, queue->head->deadline_ms))
        node__finish(node, queue_take(queue), outcome);
}

bool
node_submit(struct node *node, struct node_request *request)
{
    bool taken;

    FTK_ASSERT(request->kind == NODE_READ_MORE || node_has_group(node, request->group));
    FTK_ASSERT(request->kind != NODE_WRITE || request->group <= node->options.groups);
    request->deadline_ms = 0; /* the next turn sets it: the clock is not read for each request */
    request->index = request->term = 0;
    taken = request->kind == NODE_WRITE ? writes_submit(&node->groups[request->group - 1], request)
                                        : reads_submit(node, request);
    node->request_count += taken;
    return taken;
}

uint32_t
node_group_of_slot(const struct node *node, uint32_t slot)
{
    FTK_ASSERT(slot < REQUEST_SLOTS);
    return slot * node->options.groups / REQUEST_SLOTS + 1;
}

/* ---- the turn ---- */

void
group_abandon(struct group *group)
{
    struct node *node = group->node;

    node__finish_all(node, &group->waiters, NODE_UNKNOWN);
    node__finish_all(node, &group->proposals, NODE_NOT_LEADER);
    node__finish_all(node, &group->reads_confirmed, NODE_NOT_LEADER);
    node__finish_all(node, &group->reads_asking, NODE_NOT_LEADER);
    node__finish_all(node, &group->reads, NODE_NOT_LEADER);
    node__finish_all(node, &group->relay.asking, NODE_NOT_LEADER);
    node__finish_all(node, &group->relay.waiting, NODE_NOT_LEADER);
    node__finish_all(node, &group->reads_local, NODE_STALE);
    group->proposal_bytes = 0;
    if (group_is_database(group))
        database_role_turn(group);
    if (group->database.dropped)
        quiet_forget(group);
}

static void
requests_abandon(struct node *node)
{
    EACH_GROUP (node, group)
        group_abandon(group);
    node__finish_all(node, &node->reads_more, NODE_FAILED);
}

static void
requests_answer(struct node *node)
{
    struct node_request *request;

    while ((request = queue_take(&node->finished)) != NULL) {
        node->request_count--;
        if (request->kind == NODE_READ || request->kind == NODE_READ_LOCAL)
            node->read_bytes -= request->bytes.size + sizeof(*request);
        request->done(request);
    }
}

static void
work(struct node *node)
{
    room_turn(node);
    links_turn(node);
    groups_turn(node);
    if (node->stopped)
        return;
    identity_turn(node);
    reads_more_turn(node);
    servings_turn(node);
    apply_turn(node);
    checkpoint_turn(node);
    catalog_turn(node);
}

uint64_t
node_turn(struct node *node)
{
    node__clock(node);
    node->loop_read_tries = 0;
    do {
        node->wake_ms = node->now_ms + node->options.election_ms;
        requests_answer(node);
        if (!node->stopped)
            work(node);
        if (node->stopped) {
            requests_abandon(node);
            links_end(node);
        }
        links_flush(node);
        log_turn(node);
    } while (node->finished.head != NULL);
    return node->wake_ms;
}

/* ---- life ---- */

static ftk_status
options_take(struct node *node, const struct node_options *given)
{
    struct node_options *o = &node->options;

    *o = *given;
    o->groups = o->groups != 0 ? o->groups : 1;
    o->heartbeat_ms = o->heartbeat_ms != 0 ? o->heartbeat_ms : 50;
    o->election_ms = o->election_ms != 0 ? o->election_ms : 300;
    o->log_bytes_max = o->log_bytes_max != 0 ? o->log_bytes_max : UINT64_C(1) << 30;
    o->log_cache_bytes = o->log_cache_bytes != 0 ? o->log_cache_bytes : 16 << 20;
    o->snapshot_bytes_per_s = o->snapshot_bytes_per_s != 0 ? o->snapshot_bytes_per_s : 64 << 20;
    o->snapshot_chunk_bytes = o->snapshot_chunk_bytes != 0 ? o->snapshot_chunk_bytes : 256 << 10;
    o->apply_bytes =
        o->apply_bytes != 0 ? min_u64(o->apply_bytes, APPLY_BYTES_MAX) : APPLY_BYTES_MAX;
    if (o->groups > NODE_GROUPS_MAX)
        return FTK_FAIL(FTK_INVALID, "a node has at most %d groups", NODE_GROUPS_MAX);
    if (o->election_ms / 2 < o->heartbeat_ms || o->election_ms > 600000)
        return FTK_FAIL(FTK_INVALID,
                        "the election timeout must be between two heartbeats and ten minutes");
    if (!members_address_is_sound(o->peer_address) || !members_address_is_sound(o->client_address))
        return FTK_FAIL(FTK_INVALID, "\"%s\" or \"%s\" is not HOST:PORT", o->peer_address,
                        o->client_address);
    o->peer_address = memcpy(node->peer_address, o->peer_address, strlen(o->peer_address) + 1);
    o->client_address =
        memcpy(node->client_address, o->client_address, strlen(o->client_address) + 1);
    return FTK_OK;
}

ftk_status
node_open(const struct node_options *options, struct node **node_out)
{
    struct node *node = NULL;
    struct ftk_error error;
    ftk_status rc;

    *node_out = NULL;
    FTK_TRY(FTK_NEW(&node));
    FTK_TRY(options_take(node, options));
    FTK_TRY(FTK_NEW_ARRAY(&node->groups, node->options.groups));
    ftk_random_seed(&node->random, options->seed);
    node__clock(node);
    node->log_budget = node->options.log_bytes_max;
    node->checkpoint_ms = node->now_ms;
    node->remember_ms = NEVER;
    EACH_SHARD (node, group) {
        group->node = node;
        group->id = group->stream = (uint32_t)(group - node->groups) + 1;
        group->next = group->id < node->options.groups ? group + 1 : NULL;
        group->machine = (struct node_machine){&node_redis_machine, node->options.machine};
        group_stir(group);
    }
    FTK_TRY(identity_open(node));
    EACH_SHARD (node, group)
        FTK_TRY(group_open(group));
    FTK_TRY(catalog_open(node));
    if (node->stopped) {
        ftk_error_set(&node->failure);
        FTK_TRY(node->failure.status);
    }
    *node_out = node;
    node = NULL;
out:
    if (node != NULL) {
        ftk_error_copy(&error, rc);
        node_close(node);
        ftk_error_set(&error);
    }
    return rc;
}

void
group_release(struct group *group)
{
    quiet_forget(group);
    feeds_close(group);
    fetch_close(group);
    consensus_close(group->consensus);
    group_log_release(&group->log);
}

void
node_close(struct node *node)
{
    if (node == NULL)
        return;
    node->stopped = true;
    links_end(node);
    links_flush(node);
    while (node->jobs != NULL)
        job_free(node->jobs);
    servings_close(node);
    log_close(node);
    catalog_close(node);
    ftk_free(node->tail_reports);
    for (uint32_t i = 0; node->groups != NULL && i < node->options.groups; i++)
        group_release(&node->groups[i]);
    ftk_buffer_release(&node->scratch);
    ftk_free(node->groups);
    ftk_free(node);
}

const struct ftk_error *
node_failure(const struct node *node)
{
    /* A node first stores its ban, or its next start would try again. */
    if (node->identity.ban != BAN_NONE && node->writes_done < node->identity_write &&
        !node->log_full)
        return NULL;
    return node->stopped ? &node->failure : NULL;
}

void
node_retire(struct node *node)
{
    if (node->retiring)
        return;
    node__clock(node);
    node->retiring = true;
    node->retire_ms = node->now_ms + RETIRE_ELECTIONS * node->options.election_ms;
    if (node->remember_ms != NEVER)
        node->remember_ms = node->now_ms;
}

bool
node_is_idle(const struct node *node)
{
    if (node->retiring && node->now_ms >= node->retire_ms)
        return true;
    if (node->request_count > 0 || node->log_busy || (node->gathering.count > 0 && !node->stopped))
        return false;
    EACH_GROUP (node, group) {
        if (!node->stopped && group_is_handing_over(group))
            return false;
    }
    return true;
}

/* ---- status ---- */

void
node_status(const struct node *node, struct node_status *status)
{
    struct rfl_streams_stats stats = rfl_streams_stats(node->options.streams);

    *status = node->counts;
    status->id = node->identity.id;
    memcpy(status->uuid, node->identity.uuid, MEMBERS_UUID_BYTES);
    memcpy(status->cluster, node->identity.cluster, MEMBERS_UUID_BYTES);
    status->peer_address = node->peer_address;
    status->client_address = node->client_address;
    status->groups = node->options.groups;
    status->version = node->identity.version;
    status->encrypted = secret_sample(node).size > 0;
    status->starts = node->identity.starts;
    status->log_disk_bytes = stats.disk_bytes;
    status->log_syncs = stats.syncs;
    status->log_sync_ns = stats.sync_ns;
    status->stalled = node__is_stalled(node);
    status->disk = node->disk;
    EACH_GROUP (node, group) {
        status->log_bytes += group_log_weight(&group->log, 0, group->log.last);
        status->log_cache_bytes +=
            group_log_weight(&group->log, group->log.evicted, group->log.last);
    }
    for (const struct node_link *link = node->links; link != NULL; link = link->next)
        status->links += link->state == LINK_UP;
}

static uint32_t
slot_first(const struct node *node, uint32_t group)
{
    return ((group - 1) * REQUEST_SLOTS + node->options.groups - 1) / node->options.groups;
}

static void
progress_fill(struct group *group, struct node_group_status *status)
{
    for (uint32_t i = 0; i < status->members->count; i++) {
        uint32_t id = status->members->at[i].id;
        const struct peer *peer = peer_find(group->node, id);
        const struct feed *feed = feed_find(group, id);
        bool self = id == group->node->identity.id;

        status->progress[i].connected = self || (peer != NULL && link_is_ready(peer->link));
        status->progress[i].unneeded = members_are_large(group_members(group->node->groups)) &&
                                       !self && (peer == NULL || !peer->wanted);
        status->progress[i].lags = feed != NULL && feed_lags(group, feed);
        status->progress[i].match = self ? group->durable : feed != NULL ? feed->match : 0;
    }
}

void
node_group_status(const struct node *node, uint32_t id, struct node_group_status *status)
{
    uint64_t now_ms = node->options.host.now_ms(node->options.host.context);
    struct group *group = group_find(node, id);

    FTK_ASSERT(group != NULL);
    memset(status, 0, offsetof(struct node_group_status, progress));
    status->leader = group_leader(group);
    status->writable = group->database.writer_term != 0;
    status->slot_first = group_is_database(group) ? 0 : slot_first(node, id);
    status->slot_last = group_is_database(group) ? 0 : slot_first(node, id + 1) - 1;
    status->first = group->log.base + 1;
    status->last = group->log.last;
    status->last_term = group_log_term(&group->log, group->log.last);
    status->durable = group->durable;
    status->commit = group->commit;
    status->checkpointed = group->checkpointed;
    status->applied = group->applied;
    status->stale_ms = reads_stale_ms(group, now_ms);
    status->state = group_replica_state(group, now_ms);
    status->yielding = members_heir(group) != 0;
    status->fetching = group->fetch.state != FETCH_NONE;
    status->lacks_bytes = group->shortage.lacks_bytes;
    status->members = group_members(group);
    status->members_committed = group_members_committed(group);
    if (group->consensus != NULL) {
        status->term = consensus_term(group->consensus);
        if (!node->stopped && group->lead_term != 0)
            status->role = NODE_LEADER;
        else if (!node->stopped && consensus_role(group->consensus) == CONSENSUS_CANDIDATE)
            status->role = NODE_CANDIDATE;
    }
    progress_fill(group, status);
}

uint32_t
node_leader(const struct node *node, uint32_t group)
{
    FTK_ASSERT(node_has_group(node, group));
    return group_leader(group_find(node, group));
}

bool
node_has_group(const struct node *node, uint32_t group)
{
    return group_find(node, group) != NULL;
}
