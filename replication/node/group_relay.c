/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_relay.c -- read barriers on a follower.
 *
 * The follower asks the leader for a read index (the thesis, 6.4).  The leader makes a read of its
 * own, which begins after the question has arrived, and returns its index.  The follower's reads
 * proceed when it has applied that index.  One question serves all reads that came before it.
 */
#include "replication/node/cluster_node_internal.h"

void
relay_receive(struct group *group, uint32_t peer, const struct frame *frame)
{
    struct group_relay *relay = &group->relay;
    struct feed *feed = feed_find(group, peer);

    if (frame->kind == FRAME_ASK_INDEX && feed != NULL) {
        feed->index_asked = max_u64(feed->index_asked, frame->number);
        if (group_is_database(group))
            feed->borrows_ms = group->node->now_ms + group->node->options.election_ms;
    }
    if (frame->kind != FRAME_INDEX || frame->number != relay->number)
        return;
    for (struct node_request *request = relay->asking.head; request; request = request->next)
        request->index = frame->index;
    queue_move(&group->reads_confirmed, &relay->asking);
}

/* ---- the leader ---- */

/* The index leaves out the entries of an unfinished transaction.  They contain no commit, and its
 * borrower cannot apply them before it ends. */
static void
barrier_done(struct node_request *barrier)
{
    struct group *group = (struct group *)((char *)barrier - offsetof(struct group, relay.barrier));
    const uint64_t index = group->applied.index - group->applied.unfinished;

    group->relay.submitted = false;
    group->jobs--;
    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        if (feed->index_served != 0 && barrier->outcome == NODE_DONE)
            group_send(
                group, feed->id,
                (struct frame){.kind = FRAME_INDEX, .number = feed->index_served, .index = index});
        feed->index_served = 0;
    }
}

static void
questions_serve(struct group *group)
{
    struct group_relay *relay = &group->relay;
    bool asked = false;

    if (relay->submitted)
        return;
    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        asked |= feed->index_asked != 0;
        feed->index_served = feed->index_asked;
        feed->index_asked = 0;
    }
    if (!asked)
        return;
    relay->barrier =
        (struct node_request){.kind = NODE_READ, .group = group->id, .done = barrier_done};
    relay->submitted = node_submit(group->node, &relay->barrier);
    group->jobs += relay->submitted; /* a dropped group must outlive the request */
}

/* ---- a follower ---- */

/* Take the reads that this node would otherwise refuse. */
static void
reads_take(struct group *group)
{
    struct node_request *request;
    struct queue all = {0};

    queue_move(&all, &group->reads);
    while ((request = queue_take(&all)) != NULL) {
        if (request->relays && request->deadline_ms == 0)
            request->deadline_ms = group->node->now_ms + REQUEST_WAIT_MS;
        queue_add(request->relays ? &group->relay.waiting : &group->reads, request);
    }
}

static void
question_ask(struct group *group)
{
    struct group_relay *relay = &group->relay;
    struct node *node = group->node;
    const uint32_t id = group_leader(group);
    const struct peer *leader = id != 0 ? peer_find(node, id) : NULL;

    node__finish_late(node, &relay->asking, NODE_NOT_LEADER);
    node__finish_late(node, &relay->waiting, NODE_NOT_LEADER);
    if (relay->asking.head == NULL && relay->waiting.head != NULL) {
        queue_move(&relay->asking, &relay->waiting);
        relay->number = max_u64(relay->number, node__first_number(node)) + 1;
        relay->ask_ms = 0;
    }
    if (relay->asking.head == NULL || leader == NULL || !link_is_ready(leader->link))
        return;
    if (node__due(node, relay->ask_ms)) {
        group_send(group, id, (struct frame){.kind = FRAME_ASK_INDEX, .number = relay->number});
        relay->ask_ms = node->now_ms + node->options.heartbeat_ms;
        (void)node__due(node, relay->ask_ms);
    }
}

void
relay_turn(struct group *group)
{
    if (group->node->stopped)
        return;
    if (group->lead_term != 0) {
        queue_move(&group->reads, &group->relay.asking);
        queue_move(&group->reads, &group->relay.waiting);
        questions_serve(group);
    } else if (group->reads.head != NULL || group->relay.asking.head != NULL ||
               group->relay.waiting.head != NULL) {
        reads_take(group);
        question_ask(group);
    }
}
