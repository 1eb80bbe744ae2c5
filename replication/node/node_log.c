/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_log.c -- the log's lane: one write is under way, and all that the groups
 * change meanwhile is gathered for the next, so that one sync commits for all of it.
 *
 * Writes are numbered from 1.  A change is durable when writes_done has reached its write.
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

enum { BATCH_CAPACITY_MIN = 16 };

struct write_job {
    struct job job;
    size_t done;
    uint64_t position;
};

static void
batch_clear(struct batch *batch)
{
    for (size_t i = 0; i < batch->count; i++)
        payload_drop(batch->payloads[i]);
    batch->count = batch->done = batch->deferred = 0;
    batch->has_groups = batch->awaited = false;
}

static ftk_status
batch_grow(struct batch *batch)
{
    size_t capacity = batch->capacity == 0 ? BATCH_CAPACITY_MIN : 2 * batch->capacity;
    ftk_status rc;

    FTK_TRY(ftk_realloc((void **)&batch->changes, capacity * sizeof(*batch->changes)));
    FTK_TRY(ftk_realloc((void **)&batch->payloads, capacity * sizeof(struct payload *)));
    batch->capacity = capacity;
out:
    return rc;
}

uint64_t
log_queue(struct node *node, struct rfl_change change, struct payload *payload)
{
    struct batch *batch = &node->gathering;

    /* Once a change is lost no later one may follow it, so a node that has stopped takes none. */
    if (!node->stopped &&
        (batch->count < batch->capacity || node__check(node, batch_grow(batch)))) {
        batch->changes[batch->count] = change;
        batch->payloads[batch->count++] = payload_share(payload);
        batch->has_groups |= change.stream != 0;
    }
    return node->writes_begun + 1;
}

uint64_t
log_queue_state(struct node *node, struct rfl_change change)
{
    struct payload *payload = NULL;
    uint64_t write = node->writes_begun + 1;

    if (node__check(node, ftk_buffer_status(&node->scratch)) &&
        node__check(node, payload_new(ftk_buffer_span(&node->scratch), &payload))) {
        change.state = payload_span(payload);
        write = log_queue(node, change, payload);
    }
    payload_drop(payload);
    return write;
}

void
log_defer(struct node *node, size_t count)
{
    struct batch *batch = &node->gathering;

    if (batch->deferred != count)
        return;
    if (count == 0)
        batch->due_ms = node->now_ms + node->options.heartbeat_ms;
    batch->deferred = batch->count;
}

static bool
write_is_due(struct node *node)
{
    const struct batch *batch = &node->gathering;

    if (node->log_full)
        return node__due(node, node->log_retry_ms);
    return batch->awaited || batch->count > batch->deferred ||
           (batch->count > 0 && node__due(node, batch->due_ms));
}

/* What the queued changes of one stream amount to. */
struct stream_plan {
    struct rfl_change state; /* the newest one; a reset if any is */
    struct payload *payload; /* of `state`; NULL: there is none */
    size_t resets;
};

static void
plan_add(struct stream_plan *plan, const struct batch *batch, uint32_t stream)
{
    for (size_t i = batch->done; i < batch->count; i++) {
        if (batch->changes[i].stream != stream || batch->changes[i].kind == RFL_APPEND)
            continue;
        plan->resets += batch->changes[i].kind == RFL_RESET;
        plan->state = batch->changes[i];
        plan->state.kind = plan->resets > 0 ? RFL_RESET : RFL_STATE;
        plan->payload = batch->payloads[i];
    }
}

/* Remove the stream's states, and the entries that a later reset would discard. */
static void
plan_remove(struct stream_plan *plan, struct batch *batch)
{
    size_t kept = batch->done;

    for (size_t i = batch->done; i < batch->count; i++) {
        struct rfl_change change = batch->changes[i];

        if (change.stream != plan->state.stream || (change.kind == RFL_APPEND && !plan->resets)) {
            batch->changes[kept] = change;
            batch->payloads[kept++] = batch->payloads[i];
            continue;
        }
        plan->resets -= change.kind == RFL_RESET;
        payload_drop(batch->payloads[i]);
        batch->awaited = true;
        batch->deferred = 0;
    }
    batch->count = kept;
}

/*
 * Only a state or a reset can free space, and the log has a reserve for them.  So one that releases
 * entries overtakes the entries that wait for space.  It replaces the older states of its stream; a
 * term or a vote that is durable early does no harm.  Other states wait, to spare the reserve.
 */
static void
release_hasten(struct node *node, uint32_t stream)
{
    struct rfl_stream_info stored = rfl_stream_info(node->options.streams, stream);
    struct batch *writing = &node->writing;
    struct stream_plan plan = {0};
    size_t at = writing->done;

    if (stored.first > stored.last)
        return;
    plan_add(&plan, writing, stream);
    plan_add(&plan, &node->gathering, stream);
    if (plan.payload == NULL || (plan.resets == 0 && plan.state.first <= stored.first) ||
        (writing->count == writing->capacity && !node__check(node, batch_grow(writing))))
        return;
    FTK_ASSERT(plan.resets > 0 || plan.state.first <= stored.last + 1);
    plan.payload = payload_share(plan.payload);
    plan_remove(&plan, writing);
    plan_remove(&plan, &node->gathering);
    FTK_ASSERT(plan.resets == 0);
    memmove(writing->changes + at + 1, writing->changes + at,
            (writing->count - at) * sizeof(plan.state));
    memmove(writing->payloads + at + 1, writing->payloads + at,
            (writing->count - at) * sizeof(struct payload *));
    writing->changes[at] = plan.state;
    writing->payloads[at] = plan.payload;
    writing->count++;
    writing->has_groups = true;
}

static void
releases_hasten(struct node *node)
{
    const struct batch *batches[] = {&node->writing, &node->gathering};
    bool has_state[RFL_STREAMS_MAX] = {false};

    FTK_ASSERT(node->log_full && !node->log_busy);
    for (size_t n = 0; n < 2; n++) {
        for (size_t i = batches[n]->done; i < batches[n]->count; i++)
            has_state[batches[n]->changes[i].stream] |= batches[n]->changes[i].kind != RFL_APPEND;
    }
    for (uint32_t stream = 0; stream < RFL_STREAMS_MAX && !node->stopped; stream++) {
        if (has_state[stream])
            release_hasten(node, stream);
    }
}

static void
write_begin(struct node *node)
{
    struct batch empty = node->writing;

    FTK_ASSERT(empty.count == 0 && node->writes_begun == node->writes_done);
    node->writing = node->gathering;
    node->gathering = empty;
    node->writes_begun++;
    EACH_ACTIVE (node, group)
        group->writing_last = group->log.last;
}

static void
write_end(struct node *node, uint64_t position)
{
    if (node->writing.has_groups)
        *identity_position(node) = position;
    batch_clear(&node->writing);
    node->writes_done = node->writes_begun;
}

static ftk_status
write_run(struct job *job)
{
    struct write_job *write = (struct write_job *)job;
    struct rfl_streams *streams = job->node->options.streams;
    const struct batch *batch = &job->node->writing;
    ftk_status rc = rfl_streams_write(streams, batch->changes + batch->done,
                                      batch->count - batch->done, &write->done);

    write->position = rfl_streams_stats(streams).position;
    return rc;
}

static void
write_done(struct job *job)
{
    struct write_job *write = (struct write_job *)job;
    struct node *node = job->node;

    node->log_busy = false;
    if (job->status != FTK_OK) {
        bool passes = job->status == FTK_NOSPACE || job->status == FTK_NOMEM;

        if (!passes)
            node__check(node, job->status);
        else if (!node->log_full) /* each try names another file */
            node__complain(node, "cannot write the log, will retry: %s", job->error.text);
        node->log_full = true;
        node->writing.done += write->done;
        node->log_retry_ms = passes ? node->now_ms + RETRY_MS : NEVER;
        return;
    }
    if (node->log_full)
        ftk_log(node->options.log, FTK_LOG_INFO, "the log is writable again");
    node->log_full = false;
    write_end(node, write->position);
    EACH_ACTIVE (node, group) {
        if (!node->stopped && group->consensus != NULL)
            group_written(group);
    }
}

void
log_turn(struct node *node)
{
    struct write_job *write;

    if (node->log_busy || (node->stopped && node->identity.ban == BAN_NONE))
        return;
    if (!write_is_due(node))
        return;
    write = node__job_new(node, sizeof(*write));
    if (write == NULL)
        return;
    if (node->log_full)
        releases_hasten(node);
    else
        write_begin(node);
    write->job.run = write_run;
    write->job.done = write_done;
    node->log_busy = true;
    node->log_since_ms = node->now_ms;
    node__job_submit(&write->job, NODE_LANE_LOG);
}

ftk_status
log_write_now(struct node *node)
{
    struct write_job write = {.job.node = node};
    ftk_status rc;

    if (node->stopped) {
        ftk_error_set(&node->failure);
        return node->failure.status;
    }
    write_begin(node);
    rc = write_run(&write.job);
    if (rc == FTK_OK)
        write_end(node, write.position);
    return rc;
}

void
log_close(struct node *node)
{
    struct batch *batches[] = {&node->gathering, &node->writing};

    for (size_t i = 0; i < 2; i++) {
        batch_clear(batches[i]);
        ftk_free(batches[i]->changes);
        ftk_free(batches[i]->payloads);
    }
}

struct load {
    uint64_t first;
    struct payload **payloads;
};

static ftk_status
load_each(void *context, const struct rfl_entry *entry)
{
    struct load *load = context;
    struct payload **place = &load->payloads[entry->index - load->first];

    FTK_ASSERT(*place == NULL);
    return payload_new(entry->bytes, place);
}

ftk_status
log_load(struct node *node, uint32_t stream, uint64_t first, size_t count,
         struct payload **payloads)
{
    struct load load = {first, payloads};

    FTK_ASSERT(count > 0);
    return rfl_stream_read(node->options.streams, stream, first, first + count - 1, load_each,
                           &load);
}
