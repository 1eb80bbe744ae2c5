/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_write.c -- writes on their way into the log.
 *
 * A write is a *proposal* until it is put into an entry, and can be refused so long.  Then it is a
 * *waiter* until that entry is applied, or one of a later term is, which proves that it never will
 * be (node_apply.c); when neither happens in time its outcome is unknown.  Blind writes need not
 * wait for the state machine: they are answered when their entry is committed.
 */
#include "replication/machine/request.h"
#include "replication/node/cluster_node_internal.h"

enum {
    ENTRY_AIM = 256u << 10,   /* bytes of requests in an entry, unless one alone has more */
    REQUEST_WEIGHT = 8,       /* bytes that a request takes in an entry besides its own, at most */
    PROPOSALS_MAX = 4u << 20, /* bytes */
    UNAPPLIED_MAX = 8u << 20, /* bytes of entries; beyond it proposals wait */
    ANSWERED_MAX = 64u << 10, /* bytes of entries that are answered and not applied */
    DOUBT_ELECTIONS = 4,      /* how long a former leader waits to hear what became of its writes */
    TICK_MS = 100,            /* between entries that only bring the clock forward */
    TICK_URGENT_MS = 10,      /* ... when a read waits for one, or due keys are left over */
};

static uint64_t
weight_of(const struct node_request *request)
{
    return request->bytes.size + REQUEST_WEIGHT;
}

bool
writes_submit(struct group *group, struct node_request *request)
{
    FTK_ASSERT(request->bytes.size <= REQUEST_BYTES_MAX);
    if (group->proposal_bytes >= PROPOSALS_MAX)
        return false;
    group->proposal_bytes += weight_of(request);
    queue_add(&group->proposals, request);
    return true;
}

static struct node_request *
proposal_take(struct group *group)
{
    group->proposal_bytes -= weight_of(group->proposals.head);
    return queue_take(&group->proposals);
}

/* A leader that has committed in its term has heard the clocks of a majority. */
static bool
may_propose(const struct group *group)
{
    return group_is_current(group) && group->transfer.to == 0 && !group->node->stopped &&
           consensus_may_submit(group->consensus) &&
           group_log_weight(&group->log, group->applied.index, group->log.last) < UNAPPLIED_MAX;
}

bool
writes_may_propose(const struct group *group)
{
    return may_propose(group);
}

static bool
entry_takes(uint64_t weight, uint64_t work, const struct node_request *request)
{
    return weight == 0 ||
           (weight + weight_of(request) <= ENTRY_AIM && work + request->work <= REQUEST_WORK_MAX);
}

static void
entry_propose(struct group *group)
{
    struct node *node = group->node;
    struct ftk_buffer *entry = &node->scratch;
    uint64_t weight = 0, work = 0;

    ftk_buffer_clear(entry);
    request_entry_begin(entry);
    while (group->proposals.head != NULL && entry_takes(weight, work, group->proposals.head)) {
        struct node_request *request = proposal_take(group);

        weight += weight_of(request);
        work += request->work;
        request_entry_add(entry, request->bytes);
        request->term = group->lead_term;
        request->index = group->log.last + 1;
        request->deadline_ms = node->now_ms + REQUEST_WAIT_MS;
        queue_add(&group->waiters, request);
        node->counts.writes++;
    }
    if (!node__check(node, ftk_buffer_status(entry)))
        return;
    request_entry_seal(entry, feeds_wall_ms(group), ftk_random_next(&node->random));
    request_entry_keep_clients(entry, group->applied.clients_retired,
                               peers_have_version(node, FRAME_VERSION_KEEPS));
    group->entry_ms = node->now_ms;
    group_propose(group, MACHINE_REQUESTS, ftk_buffer_span(entry), NULL);
}

/* The applied state does not know the times to live of writes that were answered ahead of it. */
static bool
keys_may_be_due(struct group *group)
{
    const struct machine_position *at = &group->applied;

    if (group->answered > at->index && group->node->now_ms >= group->answered_ms + TICK_URGENT_MS)
        return true;
    return at->due_ms > at->clock_ms && at->due_ms <= feeds_wall_ms(group);
}

uint64_t
writes_tick_for_reads(struct group *group)
{
    if (group->node->now_ms < group->entry_ms + TICK_URGENT_MS || !keys_may_be_due(group) ||
        !may_propose(group) || node__is_stalled(group->node))
        return 0;
    entry_propose(group);
    return group->log.last;
}

static void
tick_turn(struct group *group)
{
    struct node *node = group->node;
    const struct machine_position *at = &group->applied;
    uint64_t wall_ms;

    if (at->due_ms == 0 || at->index < group->log.last || !may_propose(group))
        return;
    if (at->due_ms <= at->clock_ms) {
        if (node__due(node, group->entry_ms + TICK_URGENT_MS))
            entry_propose(group);
        return;
    }
    wall_ms = feeds_wall_ms(group);
    if (at->due_ms > wall_ms)
        node__due(node, node->now_ms + min_u64(at->due_ms - wall_ms, TICK_MS));
    else if (node__due(node, group->entry_ms + TICK_MS))
        entry_propose(group);
}

void
writes_lead_ended(struct group *group)
{
    uint64_t deadline = group->node->now_ms + DOUBT_ELECTIONS * group->node->options.election_ms;

    for (struct node_request *request = group->waiters.head; request; request = request->next)
        request->deadline_ms = min_u64(request->deadline_ms, deadline);
}

/* Whether the first waiters are all those of a committed entry, and are blind writes. */
static bool
may_answer(const struct group *group)
{
    const struct node_request *first = group->waiters.head;

    if (first->index > group->commit || first->index <= group->applied.index ||
        first->term != group_log_term(&group->log, first->index) ||
        group_log_weight(&group->log, group->applied.index, first->index) > ANSWERED_MAX)
        return false;
    for (const struct node_request *request = first;
         request != NULL && request->index == first->index && request->term == first->term;
         request = request->next) {
        if (!request_is_blind(request->bytes))
            return false;
    }
    return true;
}

/*
 * That saves a client who is alone two hand-overs between threads.  Not while an apply job has
 * waiters of its own, for writes are answered in their order; nor far ahead of the state machine,
 * for which reads wait.
 */
static void
blind_answer(struct group *group)
{
    struct node *node = group->node;
    struct queue *waiters = &group->waiters;

    while (!node->apply_busy && !node->apply_full && !node->stopped && waiters->head != NULL &&
           may_answer(group)) {
        uint64_t term = waiters->head->term;

        group->answered = waiters->head->index;
        group->answered_ms = node->now_ms;
        while (waiters->head != NULL && waiters->head->index == group->answered &&
               waiters->head->term == term) {
            struct node_request *request = queue_take(waiters);

            ftk_buffer_add(&request->reply.bytes, REQUEST_BLIND_REPLY, strlen(REQUEST_BLIND_REPLY));
            node__finish(node, request, request->reply.bytes.failed ? NODE_UNKNOWN : NODE_DONE);
            node->counts.writes_at_commit++;
        }
    }
}

void
writes_turn(struct group *group)
{
    struct node *node = group->node;
    struct node_request *head;

    blind_answer(group);
    node__finish_late(node, &group->waiters, NODE_UNKNOWN);
    /* What comes while the log is being written goes into one entry, for the next write. */
    while (group->proposals.head != NULL && may_propose(group) && !node->log_full &&
           (!node->log_busy || group->proposal_bytes >= ENTRY_AIM))
        entry_propose(group);
    if (group->lead_term != 0)
        tick_turn(group);
    head = group->proposals.head;
    if (head == NULL)
        return;
    if (head->deadline_ms == 0)
        head->deadline_ms = node->now_ms + REQUEST_WAIT_MS;
    /* All or none, so that no write overtakes one that was refused. */
    if (!group_takes_requests(group) || node__due(node, head->deadline_ms)) {
        while (group->proposals.head != NULL)
            node__finish(node, proposal_take(group), NODE_NOT_LEADER);
    }
}
