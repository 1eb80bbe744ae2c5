/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_rounds.c -- the commands that pin a snapshot.
 * replication/server/server_snapshot.h explains them.
 *
 * 1. A round begins only after every node has answered the previous one.
 * 2. A snapshot counts only if every RELEASE has succeeded, or for a joiner every ADOPT.
 * 3. A hold does not delay a schema change, which the partitions apply one by one.  So pins that
 *    are read by name count only if all have the containers and indexes of the map.
 */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_snapshot_internal.h"
#include "ftk/checksum.h"

/* FTK_NOMEM also means that other threads have all connections to the node. */
static ftk_status
outcome_note(struct client_snapshot *snapshot, const struct client_channel *channel,
             ftk_status status)
{
    snapshot->may_retry =
        status == FTK_TIMEOUT || status == FTK_NOMEM || client_channel_may_retry(channel);
    return status;
}

/* Begin a command of `count` words, which the caller writes. */
static struct resp_out
command_begin(struct client_channel *channel, size_t count)
{
    struct resp_out out = {&channel->output, false};

    channel->in_flight++;
    resp_array(out, count);
    return out;
}

static void
number_write(struct resp_out out, uint64_t number)
{
    char text[24];

    (void)snprintf(text, sizeof(text), "%" PRIu64, number);
    resp_text(out, text);
}

static bool
is_led_by(const struct client_snapshot *snapshot, uint32_t partition, uint32_t index)
{
    return client_partitions_have(&snapshot->scope, partition) &&
           snapshot->parts[partition].leader == index;
}

static bool
is_served_by(const struct client_snapshot *snapshot, uint32_t partition, uint32_t index)
{
    return client_partitions_have(&snapshot->scope, partition) &&
           snapshot->parts[partition].source == index;
}

static void
led_write(const struct client_snapshot *snapshot, uint32_t index, struct resp_out out)
{
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (is_led_by(snapshot, n, index))
            resp_text(out, snapshot->parts[n].name);
}

/* ---- a drain: each of these queues one node's commands ---- */

/* It opens the connection before any writer waits. */
static void
help_write(struct client_snapshot *snapshot, uint32_t index)
{
    client_channel_add(&snapshot->nodes[index].channel, CLIENT_WORDS("KILN.SNAPSHOT", "HELP"));
}

static void
hold_write(struct client_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    struct resp_out out;

    if (node->leads == 0)
        return;
    out = command_begin(&node->channel, 3 + (size_t)node->leads);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "HOLD");
    number_write(out, snapshot->hold_ms);
    led_write(snapshot, index, out);
}

static bool
needs_token(const struct client_snapshot *snapshot, uint32_t partition, uint32_t leader)
{
    return is_led_by(snapshot, partition, leader) && !is_served_by(snapshot, partition, leader);
}

static void
tokens_write(struct client_snapshot *snapshot, uint32_t index)
{
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (needs_token(snapshot, n, index))
            client_channel_add(&snapshot->nodes[index].channel,
                               CLIENT_WORDS("KILN.TXN", snapshot->parts[n].name, "TOKEN"));
}

static void
pin_write(struct client_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    struct resp_out out;

    if (node->serves == 0)
        return;
    out = command_begin(&node->channel, 4 + 2 * (size_t)node->serves);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "PIN");
    resp_text(out, snapshot->use == CLIENT_SNAPSHOT_BACKUP ? "BACKUP" : "READ");
    number_write(out, snapshot->hold_ms);
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++) {
        if (!is_served_by(snapshot, n, index))
            continue;
        resp_text(out, snapshot->parts[n].name);
        number_write(out, snapshot->parts[n].sequence);
    }
}

static void
release_write(struct client_snapshot *snapshot, uint32_t index)
{
    if (snapshot->nodes[index].leads > 0)
        client_channel_add(&snapshot->nodes[index].channel,
                           CLIENT_WORDS("KILN.SNAPSHOT", "RELEASE"));
}

static void
guards_write(struct client_snapshot *snapshot, uint32_t index)
{
    static const uint8_t place[8]; /* a node ignores it */

    for (uint32_t n = 0; n < snapshot->map->partition_count; n++) {
        struct resp_out out;

        if (!is_served_by(snapshot, n, index))
            continue;
        out = command_begin(&snapshot->nodes[index].channel, 5);
        resp_text(out, "KILN.TXN");
        resp_text(out, snapshot->parts[n].name);
        resp_text(out, "SQLGUARD");
        resp_bulk(out, snapshot->guard, sizeof(snapshot->guard));
        resp_bulk(out, place, sizeof(place));
    }
}

/* ---- and each of these receives the replies of a node that has any ---- */

static ftk_status
status_read(struct client_snapshot *snapshot, uint32_t index)
{
    return client_channel_receive(&snapshot->nodes[index].channel, KILN_REPLY_STATUS);
}

static ftk_status
tokens_read(struct client_snapshot *snapshot, uint32_t index)
{
    struct client_channel *channel = &snapshot->nodes[index].channel;
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < snapshot->map->partition_count; n++) {
        if (!needs_token(snapshot, n, index))
            continue;
        FTK_TRY(client_channel_receive(channel, KILN_REPLY_ARRAY));
        if (channel->reply->count != 1)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "%s has sent an unexpected reply", channel->address));
        snapshot->parts[n].sequence = (uint64_t)channel->reply->elements[0].integer;
    }
out:
    return rc;
}

static ftk_status
pin_read(struct client_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    ftk_status rc = client_channel_receive(&node->channel, KILN_REPLY_INT);

    node->pin = rc == FTK_OK ? (uint64_t)node->channel.reply->integer : 0;
    return rc;
}

static ftk_status
arrays_read(struct client_snapshot *snapshot, uint32_t index)
{
    struct client_channel *channel = &snapshot->nodes[index].channel;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && channel->in_flight > 0)
        rc = client_channel_receive(channel, KILN_REPLY_ARRAY);
    return rc;
}

/* ---- a freeze ---- */

static bool
has_all(const struct client_snapshot *snapshot)
{
    return client_partitions_count(&snapshot->scope) == snapshot->map->partition_count;
}

/* Readers can share pins if they expect the same schema and partitions, on the same nodes.
 * The key has no addresses, because a node that lacks the pins refuses ADOPT or the read. */
static uint64_t
key_of(const struct client_snapshot *snapshot)
{
    uint64_t key = ftk_checksum(snapshot->guard, sizeof(snapshot->guard), 0);

    for (uint32_t n = 0; n < snapshot->map->partition_count; n++) {
        const struct snapshot_part *part = &snapshot->parts[n];

        if (client_partitions_have(&snapshot->scope, n))
            key = ftk_checksum(part->name, strlen(part->name), key + part->leader);
    }
    return key >> 1 | 1;
}

static void
join_write(struct client_snapshot *snapshot, uint32_t index, uint64_t key)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    const struct resp_out out = command_begin(&node->channel, 4 + (size_t)node->leads);

    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "JOIN");
    number_write(out, key);
    number_write(out, snapshot->hold_ms);
    led_write(snapshot, index, out);
}

/* Readers queue at the first node. */
static void
queue_write(struct client_snapshot *snapshot, uint32_t index)
{
    if (index == 0)
        join_write(snapshot, index, key_of(snapshot));
}

/* The taker also needs the turn on the others.  Nobody shares its key there. */
static void
turn_write(struct client_snapshot *snapshot, uint32_t index)
{
    if (index > 0)
        join_write(snapshot, index, snapshot->id);
}

static void
freeze_write(struct client_snapshot *snapshot, uint32_t index)
{
    const struct resp_out out = command_begin(&snapshot->nodes[index].channel, 4);

    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "FREEZE");
    number_write(out, snapshot->id);
    resp_text(out, has_all(snapshot) ? "ALL" : "SOME");
}

/* batch/batch_decided.h has the format of the list. */
static void
cut_write(struct client_snapshot *snapshot, uint32_t index)
{
    const struct resp_out out = command_begin(&snapshot->nodes[index].channel, 5);
    struct ftk_buffer decided = {0};

    for (uint32_t i = 0; i < snapshot->node_count; i++)
        if (i != index)
            ftk_buffer_add(&decided, snapshot->nodes[i].decided.bytes,
                           snapshot->nodes[i].decided.size);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "CUT");
    number_write(out, snapshot->joiners);
    resp_bulk(out, snapshot->guard, sizeof(snapshot->guard));
    resp_bulk(out, decided.bytes, decided.size);
    out.buffer->failed |= decided.failed;
    ftk_buffer_release(&decided);
}

/* JOIN has given a joiner the pins of the first node. */
static void
adopt_write(struct client_snapshot *snapshot, uint32_t index)
{
    struct resp_out out;

    if (index == 0)
        return;
    out = command_begin(&snapshot->nodes[index].channel, 3);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "ADOPT");
    number_write(out, snapshot->id);
}

static ftk_status
join_read(struct client_snapshot *snapshot, uint32_t index)
{
    const ftk_status rc = pin_read(snapshot, index);

    snapshot->has_old_node |= client__reply_is(snapshot->nodes[index].channel.reply, "ERR");
    return rc;
}

static ftk_status
freeze_read(struct client_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    const kiln_reply *reply;
    ftk_status rc;

    FTK_TRY(client_channel_receive(&node->channel, KILN_REPLY_ARRAY));
    reply = node->channel.reply;
    if (reply->count != 2)
        return FTK_FAIL(FTK_INVALID, "%s has sent an unexpected reply", node->channel.address);
    if (index == 0)
        snapshot->joiners = (uint32_t)reply->elements[0].integer;
    ftk_buffer_add(&node->decided, reply->elements[1].data, reply->elements[1].size);
    rc = ftk_buffer_status(&node->decided);
out:
    return rc;
}

/* ---- running them ---- */

struct round {
    void (*write)(struct client_snapshot *snapshot, uint32_t index);
    ftk_status (*read)(struct client_snapshot *snapshot, uint32_t index);
};

/* All nodes work on a round at the same time. */
static ftk_status
round_run(struct client_snapshot *snapshot, struct round round)
{
    ftk_status rc;

    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        FTK_ASSERT(channel->in_flight == 0);
        round.write(snapshot, i);
        if (channel->in_flight > 0 && (rc = client_channel_flush(channel)) != FTK_OK)
            return outcome_note(snapshot, channel, rc);
    }
    for (uint32_t i = 0; i < snapshot->node_count; i++)
        if (snapshot->nodes[i].channel.in_flight > 0 && (rc = round.read(snapshot, i)) != FTK_OK)
            return outcome_note(snapshot, &snapshot->nodes[i].channel, rc);
    return FTK_OK;
}

/* A sole node keeps the order of the rounds itself, so its writers do not wait for the client. */
static void
sole_write(struct client_snapshot *snapshot, uint32_t index)
{
    freeze_write(snapshot, index);
    cut_write(snapshot, index);
    release_write(snapshot, index);
}

static ftk_status
sole_read(struct client_snapshot *snapshot, uint32_t index)
{
    ftk_status rc = freeze_read(snapshot, index);

    while (rc == FTK_OK && snapshot->nodes[index].channel.in_flight > 0)
        rc = status_read(snapshot, index);
    return rc;
}

static ftk_status
freeze_run(struct client_snapshot *snapshot)
{
    kiln_client *client = snapshot->client;
    ftk_status rc;

    FTK_TRY(round_run(snapshot, (struct round){queue_write, join_read}));
    if ((snapshot->id = snapshot->nodes[0].pin) != 0)
        return round_run(snapshot, (struct round){adopt_write, status_read});
    ftk_mutex_lock(&client->mutex);
    snapshot->id = ftk_random_next(&client->random) >> 1 | 1;
    ftk_mutex_unlock(&client->mutex);
    snapshot->joiners = 0;
    if (snapshot->node_count == 1)
        return round_run(snapshot, (struct round){sole_write, sole_read});
    FTK_TRY(round_run(snapshot, (struct round){turn_write, join_read}));
    FTK_TRY(round_run(snapshot, (struct round){freeze_write, freeze_read}));
    FTK_TRY(round_run(snapshot, (struct round){cut_write, status_read}));
    rc = round_run(snapshot, (struct round){release_write, status_read});
out:
    return rc;
}

/* A sole partition has no hold.  It needs only the commit that its leader has named, which
 * follows the parts that were prepared before (parts_locate). */
static ftk_status
drain_run(struct client_snapshot *snapshot)
{
    const bool holds = client_partitions_count(&snapshot->scope) > 1;
    ftk_status rc;

    if (holds) {
        FTK_TRY(round_run(snapshot, (struct round){help_write, arrays_read}));
        FTK_TRY(round_run(snapshot, (struct round){hold_write, status_read}));
    }
    FTK_TRY(round_run(snapshot, (struct round){tokens_write, tokens_read}));
    FTK_TRY(round_run(snapshot, (struct round){pin_write, pin_read}));
    if (holds)
        FTK_TRY(round_run(snapshot, (struct round){release_write, status_read}));
    if (holds && snapshot->use != CLIENT_SNAPSHOT_BACKUP)
        rc = round_run(snapshot, (struct round){guards_write, arrays_read});
out:
    return rc;
}

ftk_status
client__rounds_run(struct client_snapshot *snapshot, bool freezes)
{
    const ftk_status rc = freezes ? freeze_run(snapshot) : drain_run(snapshot);

    snapshot->may_retry |= freezes && snapshot->has_old_node;
    return rc;
}

ftk_status
client__pins_lend(struct client_snapshot *snapshot, struct snapshot_node *node,
                  const struct client_partitions *partitions, struct snapshot_node *lane)
{
    const struct resp_out out =
        command_begin(&node->channel, 2 + client_partitions_count(partitions));
    char id[24];
    ftk_status rc;

    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "LEND");
    for (uint32_t n = 0; n < snapshot->map->partition_count; n++)
        if (client_partitions_have(partitions, n))
            resp_text(out, snapshot->parts[n].name);
    FTK_TRY(client_channel_receive(&node->channel, KILN_REPLY_INT));
    (void)snprintf(id, sizeof(id), "%" PRId64, node->channel.reply->integer);
    rc = client_channel_call(&lane->channel, CLIENT_WORDS("KILN.SNAPSHOT", "ADOPT", id),
                             KILN_REPLY_STATUS);
out:
    return rc;
}
