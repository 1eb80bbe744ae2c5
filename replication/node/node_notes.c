/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_notes.c -- notes between the leaders of partitions (node_partitions.h).
 *
 * The sender does not know who leads, so it sends to every copy.  In a large cluster it may have no
 * link to some of them, and then asks the voters, which have all links, to pass the note on.
 */
#include "replication/node/cluster_node_internal.h"

static bool
frame_send(struct node *node, uint32_t id, const struct node_note *note, uint32_t flags)
{
    const struct peer *peer = peer_find(node, id);

    if (peer == NULL || !link_is_ready(peer->link))
        return false;
    group_send(node->groups, id,
               (struct frame){.kind = FRAME_NOTE,
                              .flags = flags,
                              .reason = note->kind,
                              .number = note->to,
                              .term = note->from,
                              .index = note->serial});
    return true;
}

static void
note_keep(struct node *node, const struct node_note *note)
{
    if (node->note_count < NODE_NOTES_MAX)
        node->notes[node->note_count++] = *note;
}

/* Returns false if some copy cannot be reached. */
static bool
copies_tell(struct node *node, const struct node_note *note)
{
    const struct layout_database *database = layout_find_group(&node->layout, note->to);
    bool reaches = true;

    for (uint32_t i = 0; database != NULL && i <= database->copies; i++) {
        const struct layout_partition *partition =
            layout_entry(database, layout_entry_of(database, note->to));
        uint32_t id = i < database->copies ? partition->nodes[i] : partition->move.to;

        if (id == node->identity.id)
            note_keep(node, note);
        else if (id != 0)
            reaches &= frame_send(node, id, note, 0);
    }
    return reaches;
}

void
node_note_send(struct node *node, struct node_note note)
{
    const struct members *members = group_members(node->groups);

    node__clock(node);
    if (copies_tell(node, &note))
        return;
    for (const struct member *at = members->at; at < members->at + members->count; at++)
        if (at->voter && at->id != node->identity.id)
            (void)frame_send(node, at->id, &note, FRAME_PASS_ON);
}

bool
node_note_take(struct node *node, struct node_note *note_out)
{
    if (node->note_count == 0)
        return false;
    *note_out = node->notes[--node->note_count];
    return true;
}

void
notes_receive(struct node *node, const struct frame *frame)
{
    const struct node_note note = {(enum node_note_kind)frame->reason, (uint32_t)frame->number,
                                   (uint32_t)frame->term, frame->index};

    if (frame->reason > NODE_NOTE_ABORT || frame->number > UINT32_MAX || frame->term > UINT32_MAX)
        return;
    if (frame->flags & FRAME_PASS_ON)
        (void)copies_tell(node, &note);
    else
        note_keep(node, &note);
}
