/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_feed_shares.c -- see client_feed_shares.h.
 *
 * The reader has one exchange for its whole life, with at most one job for each share.  With few
 * shares, each request waits on its node.  With many, that would take too many connections, so an
 * idle share pauses between requests.
 *
 * A position is "P", and for each share a comma, "modulus.remainder", a mark and the cursor's
 * position.  The mark is '+' while the share's snapshot is incomplete, and otherwise '='.
 */
#include "client/client_feed_shares.h"

#include <inttypes.h>
#include <stdlib.h>

#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "protocol/feed_wire.h"

enum {
    WAITING_MAX = 8,       /* shares; an exchange may send as many requests to one node */
    PAGES_BYTES = 8 << 20, /* of all shares together */
    PAGE_BYTES_MAX = 256 << 10,
    PAUSE_MS_PER_SHARE = 2, /* so an idle reader sends at most 500 requests a second */
    PAUSE_MS_MIN = 16,      /* of the longest pause */
    SLEEP_MS_MAX = 50,      /* between checks for an interrupt */
};

struct share {
    struct client_feed_cursor cursor;
    struct client_job job;
    bool copies;                         /* its snapshot is incomplete */
    bool asks;                           /* `job` is in the exchange, or has a reply */
    bool waits;                          /* on the node, with client_feed_wait_begin */
    uint64_t asked_round, current_round; /* of `job`; of the last request that found no more */
    uint64_t until_ms;                   /* the end of its wait or pause */
    uint32_t pause_ms;
};

struct client_shares {
    const struct client_feed_query *query;
    struct client_call call; /* of the exchange */
    struct client_exchange exchange;
    struct share *at[PARTITIONS_MAX];
    uint32_t count;
    uint32_t turn;       /* the share that is read next */
    uint64_t round;      /* counts the calls that may send requests */
    uint64_t timeout_ms; /* of each request in this round */
    uint32_t bytes;      /* of each page in this round; 0: only check or fix the position */
    struct ftk_buffer position;
};

static ftk_status
share_add(struct client_shares *shares, struct partition_share part, bool copies)
{
    struct share *share;
    ftk_status rc = shares->count < PARTITIONS_MAX
                        ? FTK_NEW(&share)
                        : FTK_FAIL(FTK_INVALID, "the position has too many partitions");

    if (rc != FTK_OK)
        return rc;
    share->cursor.share = part;
    share->copies = copies;
    shares->at[shares->count++] = share;
    return rc;
}

/* ---- positions ---- */

static ftk_status
position_parse(struct client_shares *shares, const char *text)
{
    struct partition_share parts[PARTITIONS_MAX];
    uint16_t owners[PARTITION_SLOTS_MAX];
    ftk_status rc = FTK_OK;

    for (text++; *text == ',';) {
        char *mark;
        const unsigned long modulus = strtoul(text + 1, &mark, 10);
        const unsigned long remainder = *mark == '.' ? strtoul(mark + 1, &mark, 10) : modulus;
        const size_t size = strcspn(mark, ",");

        if (remainder >= modulus || modulus > PARTITION_SLOTS_MAX || size < 2 ||
            (*mark != '=' && *mark != '+'))
            break;
        FTK_TRY(share_add(shares, (struct partition_share){(uint32_t)modulus, (uint32_t)remainder},
                          *mark == '+'));
        parts[shares->count - 1] = shares->at[shares->count - 1]->cursor.share;
        FTK_TRY(client_feed_cursor_set(&shares->at[shares->count - 1]->cursor,
                                       (struct ftk_span){(const uint8_t *)mark + 1, size - 1}));
        text = mark + size;
    }
    if (*text != 0 || shares->count == 0 || partition_owners(parts, shares->count, owners) == 0)
        rc = FTK_FAIL(FTK_INVALID, "the position is malformed");
out:
    return rc;
}

const char *
client_shares_position(struct client_shares *shares)
{
    struct ftk_buffer *text = &shares->position;

    if (text->failed)
        ftk_buffer_release(text);
    ftk_buffer_clear(text);
    ftk_buffer_u8(text, 'P');
    for (uint32_t i = 0; i < shares->count; i++) {
        const struct share *share = shares->at[i];

        ftk_buffer_printf(text, ",%" PRIu32 ".%" PRIu32 "%c%s", share->cursor.share.modulus,
                          share->cursor.share.remainder, share->copies ? '+' : '=',
                          (const char *)share->cursor.position.bytes);
    }
    return text->failed ? "P(out of memory)" : (const char *)text->bytes;
}

/* ---- requests ---- */

/* Fork the share as often as its partition was split.  A cursor that is inside a commit first reads
 * the rest of it from one successor, so that the reader gets the commit whole. */
static ftk_status
share_place(struct client_shares *shares, struct share *share, uint32_t *partition_out)
{
    const struct partition_map *map = shares->call.map;
    struct partition_share *part = &share->cursor.share, owned;
    ftk_status rc = FTK_OK;

    *partition_out = partition_map_of_id(map, part->remainder);
    owned = partition_map_share(map, *partition_out);
    if (partition_slots(owned.modulus) != partition_slots(part->modulus))
        return FTK_FAIL(FTK_GAP, "the position is that of a database with other partitions");
    while (part->modulus < owned.modulus && !share->cursor.is_inside) {
        struct share *half;

        FTK_TRY(share_add(shares, *part, share->copies));
        half = shares->at[shares->count - 1];
        if ((rc = client_feed_cursor_copy(&half->cursor, &share->cursor)) != FTK_OK) {
            client_feed_cursor_release(&half->cursor);
            ftk_free(shares->at[--shares->count]);
            break;
        }
        half->cursor.share = partition_share_half(*part, 1);
        *part = partition_share_half(*part, 0);
    }
out:
    return rc;
}

static ftk_status
share_ask(struct client_shares *shares, struct share *share, const struct client_call *call,
          uint64_t end_ms)
{
    const uint32_t waiting_max = call->client->connections_max / 2 / shares->call.map->node_count;
    const uint64_t now_ms = client__now_ms();
    struct ftk_span words[CLIENT_FEED_WORDS];
    uint32_t partition, wait_ms;
    ftk_status rc = share_place(shares, share, &partition);

    if (rc != FTK_OK)
        return rc;
    share->waits = now_ms < end_ms && !share->cursor.has_more && shares->count <= WAITING_MAX &&
                   shares->count <= waiting_max && client_feed_wait_begin(call->client);
    wait_ms = share->waits ? (uint32_t)(end_ms - now_ms) : 0;
    share->until_ms = now_ms + wait_ms;
    share->asked_round = shares->round;
    share->asks = true;
    share->job = (struct client_job){.command = CLIENT_TXN,
                                     .partition = partition,
                                     .deadline_ms = now_ms + shares->timeout_ms,
                                     .patience_ms = wait_ms};
    shares->call.stale = call->stale && !share->cursor.needs_leader;
    client_feed_cursor_ask(shares->query, &share->cursor, shares->call.stale, shares->bytes,
                           wait_ms, words);
    share->cursor.needs_leader = false; /* if there is no leader, the copy may catch up instead */
    client__part_words(&share->job.part, words, CLIENT_FEED_WORDS);
    client__exchange_add(&shares->exchange, &share->job);
    return FTK_OK;
}

/* The job is done, and no longer in the exchange. */
static void
request_release(struct client_shares *shares, struct share *share)
{
    if (share->waits)
        client_feed_wait_end(shares->call.client);
    client__job_release(&share->job);
    share->asks = share->waits = false;
}

static void
requests_abandon(struct client_shares *shares)
{
    client__exchange_release(&shares->exchange);
    shares->exchange = (struct client_exchange){.call = &shares->call};
    for (uint32_t i = 0; i < shares->count; i++)
        request_release(shares, shares->at[i]);
}

/* The jobs in flight name partitions of the old map, which a newer one of the database also has. */
static ftk_status
map_renew(struct client_shares *shares, const struct client_call *call)
{
    struct client_call fresh = {.client = call->client, .deadline_ms = call->deadline_ms};
    const struct partition_map *old = shares->call.map;
    ftk_status rc = client__map_take(&fresh, UINT64_MAX);

    if (rc == FTK_OK &&
        client__view(&fresh)->serial != client__view(old != NULL ? &shares->call : call)->serial)
        rc = FTK_FAIL(FTK_NOTFOUND, "database %s was dropped", call->client->database);
    if (rc == FTK_OK) {
        shares->call.map = fresh.map;
        fresh.map = old;
    }
    client__map_release(&fresh);
    return rc;
}

/* A request may have timed out while the caller was away.  The share then asks again. */
static ftk_status
reply_take(struct client_shares *shares, struct share *share, const struct client_call *call)
{
    const uint32_t pause_ms_max = PAUSE_MS_MIN + PAUSE_MS_PER_SHARE * shares->count;
    const kiln_reply *reply = share->job.reply;
    ftk_status rc = FTK_OK;

    share->until_ms = 0;
    if (client__job_is_retired(&share->job)) {
        rc = map_renew(shares, call);
    } else if (share->asked_round == shares->round || !client__reply_is(reply, "TIMEOUT")) {
        FTK_TRY(client_feed_cursor_take(shares->query, &share->cursor, reply));
        if (shares->bytes > 0 ? !share->cursor.has_more : !share->cursor.needs_leader)
            share->current_round = share->asked_round;
        else
            share->current_round = 0;
        share->pause_ms = !share->cursor.is_idle || share->waits ? 0 : 2 * share->pause_ms + 1;
        share->pause_ms = share->pause_ms < pause_ms_max ? share->pause_ms : pause_ms_max;
        share->until_ms = client__now_ms() + share->pause_ms;
    }
out:
    request_release(shares, share);
    return rc;
}

/* ---- reading ---- */

/* Only the last share to complete its snapshot reports that.  If the next change of another is
 * KILN_CHANGE_READY, drop it and return true. */
static bool
early_ready_drop(const struct client_shares *shares, struct share *share)
{
    struct ftk_reader changes = share->cursor.changes;
    struct feed_wire_change next;
    bool others_copy = false;
    kiln_change dropped;

    if (!share->copies || !feed_wire_change_next(&changes, &next) || next.type != KILN_CHANGE_READY)
        return false;
    for (uint32_t i = 0; i < shares->count; i++)
        others_copy |= shares->at[i] != share && shares->at[i]->copies;
    if (!others_copy)
        return false;
    share->copies = false;
    return client_feed_cursor_next(shares->query, &share->cursor, &dropped);
}

bool
client_shares_is_buffered(const struct client_shares *shares)
{
    return shares->at[shares->turn]->cursor.changes.left.size > 0;
}

bool
client_shares_ready(struct client_shares *shares, kiln_change *change_out)
{
    struct share *share = shares->at[shares->turn];

    (void)early_ready_drop(shares, share);
    if (!client_feed_cursor_next(shares->query, &share->cursor, change_out))
        return false;
    if (change_out->type == KILN_CHANGE_READY)
        share->copies = false;
    if (early_ready_drop(shares, share)) /* the position has moved past this change */
        change_out->flags |= KILN_CHANGE_LAST;
    return true;
}

/* Give each share a turn, starting after the last that had one.  A share that is inside a commit
 * keeps the turn.  So only the share whose turn it is has a page with unread changes. */
static ftk_status
replies_take(struct client_shares *shares, const struct client_call *call, kiln_change *change_out,
             bool *found_out)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < shares->count && rc == FTK_OK && !*found_out; i++) {
        if (!shares->at[shares->turn]->cursor.is_inside)
            shares->turn = (shares->turn + 1) % shares->count;
        if (shares->at[shares->turn]->asks && shares->at[shares->turn]->job.done) {
            rc = reply_take(shares, shares->at[shares->turn], call);
            *found_out = rc == FTK_OK && client_shares_ready(shares, change_out);
        }
    }
    return rc;
}

/* Send the requests that are due.  *due_ms_out is the time of the next, or UINT64_MAX if every
 * share has asked; or 0 if the wait is over and every share was current in this round. */
static ftk_status
requests_send(struct client_shares *shares, const struct client_call *call, uint64_t end_ms,
              uint64_t *due_ms_out)
{
    const uint64_t now_ms = client__now_ms();
    bool is_over = true;
    ftk_status rc = FTK_OK;

    *due_ms_out = UINT64_MAX;
    for (uint32_t i = 0; i < shares->count && rc == FTK_OK; i++) {
        struct share *share = shares->at[i];
        const uint64_t due_ms = share->until_ms < end_ms ? share->until_ms : end_ms;

        if (now_ms >= end_ms && share->current_round == shares->round)
            continue;
        is_over = false;
        if (!share->asks && now_ms >= due_ms)
            rc = share_ask(shares, share, call, end_ms);
        else if (!share->asks && due_ms < *due_ms_out)
            *due_ms_out = due_ms;
    }
    *due_ms_out = is_over ? 0 : *due_ms_out;
    return rc;
}

static ftk_status
round_run(struct client_shares *shares, struct client_call *call, uint32_t bytes, uint32_t wait_ms,
          kiln_change *change_out, bool *found_out)
{
    const uint64_t start_ms = client__now_ms(), end_ms = start_ms + wait_ms;
    uint64_t due_ms = UINT64_MAX;
    ftk_status rc = FTK_OK;

    shares->round++;
    shares->call.node = call->node;
    shares->bytes = bytes;
    shares->timeout_ms = call->deadline_ms > start_ms ? call->deadline_ms - start_ms : 1;
    for (uint32_t i = 0; i < shares->count; i++) /* an earlier call's wait may outlast this call */
        if (shares->at[i]->waits && !shares->at[i]->job.done && shares->at[i]->until_ms > end_ms)
            requests_abandon(shares);
    for (bool waits = false; due_ms != 0; waits = true) {
        const uint64_t now_ms = client__now_ms();

        FTK_TRY(ftk_interrupt_check());
        if (waits && shares->exchange.pending == 0 && due_ms > now_ms && due_ms != UINT64_MAX)
            ftk_clock_sleep_ns((due_ms - now_ms < SLEEP_MS_MAX ? due_ms - now_ms : SLEEP_MS_MAX) *
                               1000000);
        client__exchange_turn(&shares->exchange, waits && shares->exchange.pending > 0);
        FTK_TRY(replies_take(shares, call, change_out, found_out));
        if (*found_out)
            break;
        FTK_TRY(requests_send(shares, call, end_ms, &due_ms));
    }
out:
    if (shares->exchange.canceled)
        requests_abandon(shares);
    return rc;
}

ftk_status
client_shares_next(struct client_shares *shares, struct client_call *call, uint32_t wait_ms,
                   kiln_change *change_out, bool *found_out)
{
    const uint32_t bytes = PAGES_BYTES / shares->count;

    if ((*found_out = client_shares_ready(shares, change_out)))
        return FTK_OK;
    return round_run(shares, call, bytes < PAGE_BYTES_MAX ? bytes : PAGE_BYTES_MAX, wait_ms,
                     change_out, found_out);
}

ftk_status
client_shares_open(const struct client_feed_query *query, struct client_call *call,
                   const char *position, struct client_shares **shares_out)
{
    struct client_shares *shares = NULL;
    kiln_change unused;
    bool found = false;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&shares));
    shares->query = query;
    shares->call.client = call->client;
    shares->exchange.call = &shares->call;
    FTK_TRY(map_renew(shares, call));
    if (position[0] == 'P')
        FTK_TRY(position_parse(shares, position));
    /* A partition can tell whether any other text is malformed, or from another database. */
    for (uint32_t n = 0; position[0] != 'P' && n < call->map->partition_count; n++) {
        FTK_TRY(share_add(shares, partition_map_share(call->map, n),
                          (query->flags & KILN_FEED_SNAPSHOT) != 0));
        FTK_TRY(client_feed_cursor_set(&shares->at[n]->cursor, client__text(position)));
    }
    rc = round_run(shares, call, 0, 0, &unused, &found);
    FTK_ASSERT(!found);
out:
    if (rc != FTK_OK)
        client_shares_close(shares);
    *shares_out = rc == FTK_OK ? shares : NULL;
    return rc;
}

void
client_shares_close(struct client_shares *shares)
{
    if (shares == NULL)
        return;
    requests_abandon(shares);
    for (uint32_t i = 0; i < shares->count; i++) {
        client_feed_cursor_release(&shares->at[i]->cursor);
        ftk_free(shares->at[i]);
    }
    client__map_release(&shares->call);
    ftk_buffer_release(&shares->position);
    ftk_free(shares);
}
