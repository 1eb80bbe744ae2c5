/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_pacing.c -- keeps bulk data from delaying the other frames of a link.
 *
 * Nothing overtakes bytes that are in a socket, a proxy or a router.  So a link has at most a
 * *window* of data in flight, and *holds* the rest here.  *Data* are the frames that have bytes,
 * and those of loans, which must stay in order.  A held frame leaves in PIECEs, and the peer
 * acknowledges each with a RECEIPT.  An empty PIECE asks for the receipt of whole frames.
 *
 * 1. A frame that is not data is never held.
 * 2. The data of one group stay in order.
 * 3. Between two pieces, up to a piece of other groups' data overtakes the held frames.
 * 4. The window is WINDOW_MIN, plus what was acknowledged in one *period*: a heartbeat and one and
 *    a half round trips.  So it grows until a frame queues for about a heartbeat.
 * 5. The round trip is the shortest of the *epoch*.  All links of a node begin an epoch together,
 *    with the smallest window, so that none takes another's queue for distance.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    WINDOW_MIN = 32u << 10, /* 13 ms at 20 Mbit/s */
    WINDOW_PIECES = 4,
    PIECE_BYTES_MAX = 512u << 10,
    EPOCH_MS = 30000,
};

struct held_frame {
    struct held_frame *next;
    uint32_t group;
    size_t size, sent;
    uint8_t bytes[];
};

static uint64_t
window_renew(struct node_link *link)
{
    struct link_pacing *pacing = &link->pacing;
    const uint64_t now_ms = link->node->now_ms, age_ms = now_ms - pacing->period_start_ms;
    const uint64_t period_ms = link->node->options.heartbeat_ms + pacing->round_trip_ms * 3 / 2;
    const bool same_epoch = now_ms / EPOCH_MS == pacing->period_start_ms / EPOCH_MS;

    FTK_ASSERT(pacing->acknowledged <= pacing->asked && pacing->asked <= pacing->sent);
    FTK_ASSERT((pacing->held == NULL) == (pacing->held_bytes == 0));
    if (age_ms >= period_ms || !same_epoch) {
        pacing->last_period_bytes = same_epoch && age_ms < 2 * period_ms ? pacing->period_bytes : 0;
        pacing->period_bytes = 0;
        pacing->period_start_ms = now_ms;
        pacing->measured &= same_epoch;
    }
    return WINDOW_MIN + max_u64(pacing->period_bytes, pacing->last_period_bytes);
}

struct held_frame *
pacing_last_held(const struct node_link *link, uint32_t group)
{
    struct held_frame *last = NULL;

    for (struct held_frame *held = link->pacing.held; held != NULL; held = held->next)
        last = held->group == group ? held : last;
    return last;
}

void
pacing_admit(struct node_link *link, uint32_t group, size_t place)
{
    struct link_pacing *pacing = &link->pacing;
    struct held_frame *before = pacing_last_held(link, group), *held, **at = &pacing->held;
    const size_t size = link->out.size - place;
    const uint64_t window = window_renew(link);
    const bool fits = pacing->sent + size <= pacing->acknowledged + window;
    const bool may_pass = before == NULL && pacing->passed + size <= window / WINDOW_PIECES;

    if (link->out.failed)
        return;
    if (pacing->held == NULL ? fits : may_pass) {
        pacing->sent += size;
        pacing->passed += size;
        return;
    }
    link->out.size = place;
    if (ftk_alloc(sizeof(*held) + size, (void **)&held) != FTK_OK)
        return; /* it is lost, as any frame may be */
    /* A group's frames are adjacent, or a trickle of them would keep it held for ever. */
    while (*at != (before != NULL ? before->next : NULL))
        at = &(*at)->next;
    *held = (struct held_frame){.next = *at, .group = group, .size = size};
    memcpy(held->bytes, link->out.bytes + place, size);
    *at = held;
    pacing->held_bytes += size;
}

static void
piece_send(struct node_link *link, struct frame piece)
{
    struct link_pacing *pacing = &link->pacing;

    piece.kind = FRAME_PIECE;
    piece.group = 1;
    piece.data_bytes = pacing->asked = pacing->sent += piece.bytes.size;
    piece.wall_ms = pacing->asked_ms = link->node->now_ms;
    link_add(link, &piece);
}

static void
held_drop(struct link_pacing *pacing)
{
    struct held_frame *held = pacing->held;

    pacing->held = held->next;
    pacing->held_bytes -= held->size;
    pacing->sending++;
    ftk_free(held);
}

void
pacing_send(struct node_link *link)
{
    struct link_pacing *pacing = &link->pacing;
    const uint64_t window = window_renew(link), share = window / WINDOW_PIECES;
    struct held_frame *held;

    while ((held = pacing->held) != NULL && pacing->sent < pacing->acknowledged + window) {
        const size_t size = min_u64(held->size - held->sent, min_u64(share, PIECE_BYTES_MAX));

        piece_send(link, (struct frame){.flags = held->sent + size == held->size ? FRAME_LAST : 0,
                                        .number = pacing->sending,
                                        .index = held->sent,
                                        .bytes = {held->bytes + held->sent, size}});
        pacing->passed = 0;
        if ((held->sent += size) == held->size)
            held_drop(pacing);
    }
    /* It asks again after a heartbeat, because a receipt may be lost. */
    if (pacing->sent - pacing->asked > (held != NULL ? 0 : share) ||
        (held != NULL &&
         node__due(link->node, pacing->asked_ms + link->node->options.heartbeat_ms)))
        piece_send(link, (struct frame){0});
}

void
pacing_receipt_receive(struct node_link *link, const struct frame *receipt)
{
    struct link_pacing *pacing = &link->pacing;
    const uint64_t now_ms = link->node->now_ms;

    if (receipt->data_bytes <= pacing->acknowledged || receipt->data_bytes > pacing->asked)
        return;
    (void)window_renew(link);
    if (receipt->wall_ms <= now_ms && receipt->wall_ms / EPOCH_MS == now_ms / EPOCH_MS) {
        pacing->round_trip_ms =
            min_u64(now_ms - receipt->wall_ms, pacing->measured ? pacing->round_trip_ms : NEVER);
        pacing->measured = true;
        pacing->period_bytes += receipt->data_bytes - pacing->acknowledged;
    }
    pacing->acknowledged = receipt->data_bytes;
    pacing_send(link); /* now, so that the groups find the link free in their turn */
}

bool
pacing_piece_receive(struct node_link *link, const struct frame *piece)
{
    struct link_pacing *pacing = &link->pacing;

    link_send(link, (struct frame){.kind = FRAME_RECEIPT,
                                   .group = 1,
                                   .data_bytes = piece->data_bytes,
                                   .wall_ms = piece->wall_ms});
    if (piece->index == 0 && piece->bytes.size > 0) {
        ftk_buffer_release(&pacing->pieces);
        pacing->receiving = piece->number;
    }
    if (piece->number != pacing->receiving || piece->index != pacing->pieces.size ||
        piece->index + piece->bytes.size > FRAME_BYTES_MAX)
        return false; /* a lost piece loses its frame */
    ftk_buffer_add(&pacing->pieces, piece->bytes.bytes, piece->bytes.size);
    return (piece->flags & FRAME_LAST) && !pacing->pieces.failed;
}

void
pacing_release(struct node_link *link)
{
    while (link->pacing.held != NULL)
        held_drop(&link->pacing);
    ftk_buffer_release(&link->pacing.pieces);
}
