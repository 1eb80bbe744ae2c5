/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_loans.c -- carries the messages of write transactions on followers.
 *
 * The protocol is in engine/changes/changes_loan.h.  This file gives it links, time and leaders.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    SILENCE_ELECTIONS = 4, /* after which the leader takes its writer lock back */
    RUN_NUMBER_BITS = 40,  /* 10,000 numbers a second last for three years */
};

uint64_t
node__first_number(const struct node *node)
{
    return node->identity.starts << RUN_NUMBER_BITS;
}

bool
feed_borrows(const struct group *group, const struct feed *feed)
{
    return group->node->now_ms < feed->borrows_ms;
}

static struct changes *
loans_of(const struct group *group)
{
    const struct node_machine *machine = &group->machine;

    if (!group_is_database(group) || group_is_partition(group) || machine->ops == NULL ||
        machine->ops->loans == NULL)
        return NULL;
    return machine->ops->loans(machine->state);
}

static bool
message_send(void *context, const struct loan_message *message)
{
    struct group *group = context;
    const struct peer *peer = peer_find(group->node, message->peer);

    if (peer == NULL || !link_is_ready(peer->link))
        return true; /* it is lost */
    if ((message->step == LOAN_RECORD || message->step == LOAN_COMMIT) &&
        (!link_takes_data(peer->link, group->id) || !group_may_send(group)))
        return false;
    group_send(group, message->peer,
               (struct frame){.kind = FRAME_LOAN,
                              .flags = (message->grows ? FRAME_GROWS : 0) |
                                       (message->has_task ? FRAME_HAS_TASK : 0),
                              .reason = message->step,
                              .term = message->term,
                              .number = message->loan,
                              .commit = message->sequence,
                              .index = message->count,
                              .bytes = message->bytes});
    return true;
}

/* A replica that cannot apply entries would only hold up the others with a loan. */
static struct loan_view
view_of(struct group *group)
{
    struct node *node = group->node;
    const uint32_t id = group->lead_term == 0 ? group_leader(group) : 0;
    const struct peer *leader = id != 0 ? peer_find(node, id) : NULL;
    const bool linked = leader != NULL && link_is_ready(leader->link);

    return (struct loan_view){.now_ms = node->now_ms,
                              .renew_ms = node->options.heartbeat_ms,
                              .silence_ms = SILENCE_ELECTIONS * node->options.election_ms,
                              .first_loan = node__first_number(node),
                              .term = consensus_term(group->consensus),
                              .leader = linked && !node__lacks_room(node) ? id : 0,
                              .retiring = node->retiring,
                              .context = group,
                              .send = message_send};
}

/* A loan blocks all other writers while its borrower catches up. */
static bool
feed_may_borrow(const struct group *group, const struct feed *feed)
{
    return feed != NULL && !feed->lacks_base && !feed->behind && !feed->full &&
           group_log_weight(&group->log, feed->match, group->commit) <= BEHIND_BYTES;
}

ftk_status
loans_receive(struct group *group, uint32_t peer, const struct frame *frame)
{
    struct changes *changes = loans_of(group);
    struct feed *feed = feed_find(group, peer);
    struct loan_view view;

    if (frame->reason < LOAN_ASK || frame->reason >= LOAN_STEP_END || frame->number == 0)
        return FTK_ANSWER(FTK_CORRUPT, "a frame about a follower's transaction is malformed");
    if (changes == NULL || (frame->reason == LOAN_ASK && !feed_may_borrow(group, feed)))
        return FTK_OK;
    if (feed != NULL)
        feed->borrows_ms = group->node->now_ms + group->node->options.election_ms;
    view = view_of(group);
    changes_loans_receive(changes, &view,
                          &(struct loan_message){.step = (enum loan_step)frame->reason,
                                                 .peer = peer,
                                                 .grows = (frame->flags & FRAME_GROWS) != 0,
                                                 .has_task = (frame->flags & FRAME_HAS_TASK) != 0,
                                                 .term = frame->term,
                                                 .loan = frame->number,
                                                 .sequence = frame->commit,
                                                 .count = frame->index,
                                                 .bytes = frame->bytes});
    return FTK_OK;
}

void
loans_disconnect(struct group *group, uint32_t peer)
{
    struct changes *changes = loans_of(group);

    if (changes != NULL)
        changes_loans_disconnect(changes, peer);
}

void
loans_turn(struct group *group)
{
    struct group_database *database = &group->database;
    struct changes *changes = loans_of(group);
    struct loan_view view;

    database->loans = (struct loan_report){.wake_ms = NEVER};
    if (changes == NULL)
        return;
    view = view_of(group);
    database->loans = changes_loans_turn(changes, &view);
    database->spent_term = max_u64(database->spent_term, database->loans.spent_term);
    (void)node__due(group->node, max_u64(database->loans.wake_ms, view.now_ms + 1));
}
