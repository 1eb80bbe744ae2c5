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
    batch->has_groups = false;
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
    return batch->count > batch->deferred || (batch->count > 0 && node__due(node, batch->due_ms));
}

static void
states_replace(struct batch *batch, struct rfl_change state, struct payload *payload)
{
    for (size_t i = batch->done; i < batch->count; i++) {
        if (batch->changes[i].stream != state.stream)
            continue;
        FTK_ASSERT(batch->changes[i].kind != RFL_RESET);
        if (batch->changes[i].kind == RFL_STATE && batch->payloads[i] != payload) {
            payload_drop(batch->payloads[i]);
            batch->changes[i] = state;
            batch->payloads[i] = payload_share(payload);
        }
    }
}

/*
 * Only a state can make room, and the log has a reserve for it.  The older states that it overtakes
 * become copies of it, so none undoes it; a term or a vote that is durable early does no harm.  No
 * reset waits, for behind one nothing is durable that could be let go.
 */
void
log_hasten_state(struct node *node)
{
    struct batch *writing = &node->writing, *gathering = &node->gathering;
    size_t at = writing->done, behind = writing->count - at;
    struct rfl_change state;
    struct payload *payload;

    FTK_ASSERT(node->log_full && !node->log_busy);
    if (node->stopped ||
        (writing->count == writing->capacity && !node__check(node, batch_grow(writing))))
        return;
    state = gathering->changes[gathering->count - 1];
    payload = gathering->payloads[gathering->count - 1];
    FTK_ASSERT(state.kind == RFL_STATE);
    states_replace(writing, state, payload);
    states_replace(gathering, state, payload);
    memmove(writing->changes + at + 1, writing->changes + at, behind * sizeof(state));
    memmove(writing->payloads + at + 1, writing->payloads + at, behind * sizeof(struct payload *));
    writing->changes[at] = state;
    writing->payloads[at] = payload_share(payload);
    writing->count++;
    node->log_retry_ms = node->now_ms;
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

    if (node->log_busy || (node->stopped && !node->identity.old_copy))
        return;
    if (!write_is_due(node))
        return;
    write = node__job_new(node, sizeof(*write));
    if (write == NULL)
        return;
    if (!node->log_full)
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
