/* SPDX-License-Identifier: Apache-2.0 */
/* utils/snapshot/kiln_snapshot.c -- see kiln_snapshot.h and README.md. */
#include "utils/snapshot/kiln_snapshot.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "protocol/partitions/partition_schema.h"
#include "protocol/resp/resp_code.h"
#include "protocol/resp/resp_write.h"
#include "utils/base/kiln_terminal.h"

enum {
    WAIT_MS = 3000,      /* for a connection, and for a reply that needs no work */
    LEADER_MS = 1000,    /* for the cluster's leader, without which the snapshot proceeds */
    HOLD_MS_FIRST = 250, /* each hold that expires doubles the limit of the next */
    HOLD_MS_MAX = 4000,
    PAUSE_MS = 100,             /* the most between two attempts */
    PREFERRED_TIMEOUTS_MAX = 4, /* after so many, only leaders are sources */
    RENEW_MS = 10000,
    NS_PER_MS = 1000 * 1000,
};

struct snapshot_node {
    struct client_channel channel;
    uint32_t leads, serves; /* partitions whose leader it is; whose source */
    uint64_t pin;
};

struct snapshot_part {
    char name[PARTITION_NAME_BYTES];
    uint32_t leader, source; /* among the nodes */
    uint64_t sequence;       /* the source must have this commit */
};

/* ---- requests ---- */

static struct client_channel
channel_new(const struct utils_snapshot *snapshot)
{
    return (struct client_channel){.client = snapshot->client, .wait_ms = WAIT_MS, .reached = true};
}

static bool
is_wanted(void *context)
{
    (void)context;
    return !utils_interrupted();
}

static ftk_status
outcome_note(struct utils_snapshot *snapshot, const struct client_channel *channel,
             ftk_status status)
{
    snapshot->may_retry = status == FTK_TIMEOUT || client_channel_may_retry(channel);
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

struct question {
    struct client_channel channel;
    struct client_words words;
    kiln_reply_type type;
};

static ftk_status
question_put(void *context)
{
    struct question *question = context;

    return client_channel_call(&question->channel, question->words, question->type);
}

/* Ask the copies of a partition, or with PARTITION_NONE the members, until one answers. */
static ftk_status
question_run(const struct utils_snapshot *snapshot, uint32_t partition, struct question *question)
{
    question->channel = channel_new(snapshot);
    question->channel.continues = is_wanted;
    question->channel.context = question;
    return client_channel_run(&question->channel, partition, snapshot->patience_ms, question_put);
}

/* ---- the map and the schema ---- */

static struct ftk_span
reply_span(const kiln_reply *reply)
{
    return (struct ftk_span){(const uint8_t *)reply->data, reply->size};
}

static ftk_status
state_of(const struct ftk_buffer *schema, struct partition_schema_state *state_out)
{
    return partition_schema_state_decode(ftk_buffer_span(schema), state_out);
}

static ftk_status
map_fetch(struct utils_snapshot *snapshot)
{
    struct question question = {.words = CLIENT_WORDS("KILN.DB", "MAP", snapshot->database),
                                .type = KILN_REPLY_BYTES};
    struct partition_schema_state state;
    ftk_status rc;

    FTK_TRY(question_run(snapshot, PARTITION_NONE, &question));
    FTK_TRY(partition_map_decode(reply_span(question.channel.reply), &snapshot->map));
    if (!snapshot->map.partitioned)
        FTK_TRY(FTK_FAIL(FTK_STATE, "%s is no longer partitioned", snapshot->database));
    FTK_TRY(state_of(&snapshot->map.schema, &state));
    snapshot->may_retry = !state.restoring;
    if (state.pending.size > 0 || state.restoring)
        rc = FTK_FAIL(FTK_INUSE, "a %s of %s is in progress; try again when it has ended",
                      state.restoring ? "restore" : "schema change", snapshot->database);
out:
    client_channel_close(&question.channel);
    return rc;
}

/* Keep the schema of this reply to KILN.DB MAP if it is at least *revision_inout. */
static ftk_status
schema_offer(struct utils_snapshot *snapshot, const kiln_reply *reply, uint64_t *revision_inout,
             bool *found_inout)
{
    struct partition_schema_state before, state;
    struct partition_map map = {0};
    ftk_status rc;

    FTK_TRY(partition_map_decode(reply_span(reply), &map));
    if (map.generation != snapshot->map.generation)
        goto out;
    FTK_TRY(state_of(&snapshot->map.schema, &before));
    FTK_TRY(state_of(&map.schema, &state));
    if (state.prepared > before.prepared)
        FTK_TRY(FTK_FAIL(FTK_CONFLICT, "an index was defined, a container was dropped, or a "
                                       "partition key was set meanwhile; try again"));
    if (state.revision < *revision_inout || state.revision < before.revision)
        goto out;
    *revision_inout = state.revision;
    *found_inout = true;
    ftk_buffer_clear(&snapshot->schema);
    ftk_buffer_add(&snapshot->schema, map.schema.bytes, map.schema.size);
    rc = ftk_buffer_status(&snapshot->schema);
out:
    partition_map_release(&map);
    return rc;
}

/* Any node's catalog may lag, so take the newest of the cluster's leader and the other nodes. */
ftk_status
utils_snapshot_schema_read(struct utils_snapshot *snapshot)
{
    const struct client_words words = CLIENT_WORDS("KILN.DB", "MAP", snapshot->database);
    struct client_channel leader = channel_new(snapshot);
    uint64_t revision = 0;
    bool found = false;
    ftk_status rc = FTK_OK;

    if (client_leader_ask(&leader, words, KILN_REPLY_BYTES, true, LEADER_MS) == FTK_OK)
        FTK_TRY(schema_offer(snapshot, leader.reply, &revision, &found));
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        if (channel->connection != NULL &&
            client_channel_call(channel, words, KILN_REPLY_BYTES) == FTK_OK)
            FTK_TRY(schema_offer(snapshot, channel->reply, &revision, &found));
    }
    if (!found)
        rc = FTK_FAIL(FTK_IO, "no node has returned the schema of %s", snapshot->database);
out:
    client_channel_close(&leader);
    return rc;
}

/* ---- leaders and sources ---- */

static ftk_status
node_take(struct utils_snapshot *snapshot, const char *address, uint32_t *index_out)
{
    struct snapshot_node *nodes = snapshot->nodes;

    for (*index_out = 0; *index_out < snapshot->node_count; ++*index_out)
        if (strcmp(nodes[*index_out].channel.address, address) == 0)
            return FTK_OK;
    FTK_ASSERT(snapshot->node_count < 2 * snapshot->map.partition_count);
    nodes[snapshot->node_count++].channel = channel_new(snapshot);
    return client_channel_aim(&nodes[*index_out].channel, address);
}

/* The address of the preferred source, or NULL. */
static const char *
preferred_address(const struct utils_snapshot *snapshot, uint32_t partition)
{
    const struct partition_map *map = &snapshot->map;
    uint32_t id = snapshot->preferred != NULL && snapshot->timeouts < PREFERRED_TIMEOUTS_MAX
                      ? snapshot->preferred(snapshot->context, partition)
                      : 0;

    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id == id)
            return map->nodes[i].address;
    return NULL;
}

/* A copy that is down, has moved or lags is passed over, so that no writer waits for it. */
static bool
copy_has(const struct utils_snapshot *snapshot, const char *address, const char *name,
         int64_t sequence)
{
    struct client_channel channel = channel_new(snapshot);
    char number[24];
    ftk_status rc;

    (void)snprintf(number, sizeof(number), "%" PRId64, sequence);
    channel.stale = true;
    rc = client_node_ask(&channel, address, CLIENT_WORDS("KILN.TXN", name, "AFTER", number),
                         KILN_REPLY_ARRAY);
    client_channel_close(&channel);
    return rc == FTK_OK;
}

static ftk_status
part_locate(struct utils_snapshot *snapshot, uint32_t partition)
{
    struct snapshot_part *part = &snapshot->parts[partition];
    struct partition_name name = {.partition = partition, .generation = snapshot->map.generation};
    struct question question = {.words = CLIENT_WORDS("KILN.TXN", part->name, "TOKEN"),
                                .type = KILN_REPLY_ARRAY};
    const char *preferred = preferred_address(snapshot, partition);
    struct ftk_error cause;
    ftk_status rc;

    (void)snprintf(name.database, sizeof(name.database), "%s", snapshot->database);
    partition_name_format(&name, part->name);
    FTK_TRY(question_run(snapshot, partition, &question));
    FTK_TRY(node_take(snapshot, question.channel.address, &part->leader));
    part->source = part->leader;
    if (preferred != NULL && strcmp(preferred, question.channel.address) != 0 &&
        question.channel.reply->count == 1 &&
        copy_has(snapshot, preferred, part->name, question.channel.reply->elements[0].integer))
        FTK_TRY(node_take(snapshot, preferred, &part->source));
    snapshot->nodes[part->leader].leads++;
    snapshot->nodes[part->source].serves++;
out:
    client_channel_close(&question.channel);
    if (rc == FTK_OK)
        return rc;
    ftk_error_copy(&cause, rc);
    return FTK_FAIL(rc, "partition %" PRIu32 ": %.230s", partition, cause.text);
}

/* Connect before any writer waits, and learn whether a node is too old. */
static ftk_status
nodes_connect(struct utils_snapshot *snapshot)
{
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;
        ftk_status rc =
            client_channel_call(channel, CLIENT_WORDS("KILN.SNAPSHOT", "HELP"), KILN_REPLY_ARRAY);

        if (rc != FTK_OK && channel->reply != NULL &&
            resp_code_is(reply_span(channel->reply), "ERR") &&
            strstr(channel->reply->data, "unknown command") != NULL)
            memcpy(snapshot->older, channel->address, sizeof(snapshot->older));
        else if (rc != FTK_OK)
            return outcome_note(snapshot, channel, rc);
        client_channel_wait(channel, WAIT_MS + snapshot->hold_ms);
    }
    return FTK_OK;
}

/* ---- the rounds: each of these queues one node's commands ---- */

static void
hold_write(struct utils_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    struct resp_out out;

    if (node->leads == 0)
        return;
    out = command_begin(&node->channel, 3 + (size_t)node->leads);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "HOLD");
    number_write(out, snapshot->hold_ms);
    for (uint32_t n = 0; n < snapshot->map.partition_count; n++)
        if (snapshot->parts[n].leader == index)
            resp_text(out, snapshot->parts[n].name);
}

static bool
needs_token(const struct snapshot_part *part, uint32_t leader)
{
    return part->leader == leader && part->source != leader;
}

static void
tokens_write(struct utils_snapshot *snapshot, uint32_t index)
{
    for (uint32_t n = 0; n < snapshot->map.partition_count; n++)
        if (needs_token(&snapshot->parts[n], index))
            client_channel_add(&snapshot->nodes[index].channel,
                               CLIENT_WORDS("KILN.TXN", snapshot->parts[n].name, "TOKEN"));
}

static void
pin_write(struct utils_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    struct resp_out out;

    if (node->serves == 0)
        return;
    out = command_begin(&node->channel, 4 + 2 * (size_t)node->serves);
    resp_text(out, "KILN.SNAPSHOT");
    resp_text(out, "PIN");
    resp_text(out, snapshot->for_backup ? "BACKUP" : "READ");
    number_write(out, snapshot->hold_ms);
    for (uint32_t n = 0; n < snapshot->map.partition_count; n++) {
        if (snapshot->parts[n].source != index)
            continue;
        resp_text(out, snapshot->parts[n].name);
        number_write(out, snapshot->parts[n].sequence);
    }
}

static void
release_write(struct utils_snapshot *snapshot, uint32_t index)
{
    if (snapshot->nodes[index].leads > 0)
        client_channel_add(&snapshot->nodes[index].channel,
                           CLIENT_WORDS("KILN.SNAPSHOT", "RELEASE"));
}

/* ---- and each of these receives the replies of a node that has any ---- */

static ftk_status
status_read(struct utils_snapshot *snapshot, uint32_t index)
{
    return client_channel_receive(&snapshot->nodes[index].channel, KILN_REPLY_STATUS);
}

static ftk_status
tokens_read(struct utils_snapshot *snapshot, uint32_t index)
{
    struct client_channel *channel = &snapshot->nodes[index].channel;
    ftk_status rc = FTK_OK;

    for (uint32_t n = 0; n < snapshot->map.partition_count; n++) {
        if (!needs_token(&snapshot->parts[n], index))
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
pin_read(struct utils_snapshot *snapshot, uint32_t index)
{
    struct snapshot_node *node = &snapshot->nodes[index];
    ftk_status rc = client_channel_receive(&node->channel, KILN_REPLY_INT);

    node->pin = rc == FTK_OK ? (uint64_t)node->channel.reply->integer : 0;
    return rc;
}

static const struct round {
    void (*write)(struct utils_snapshot *snapshot, uint32_t index);
    ftk_status (*read)(struct utils_snapshot *snapshot, uint32_t index);
} rounds[] = {{hold_write, status_read},
              {tokens_write, tokens_read}, /* only for sources that are followers */
              {pin_write, pin_read},
              {release_write, status_read}};

/* All nodes work on a round at the same time. */
static ftk_status
round_run(struct utils_snapshot *snapshot, const struct round *round)
{
    ftk_status rc;

    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        FTK_ASSERT(channel->connection != NULL && channel->in_flight == 0);
        round->write(snapshot, i);
        if (channel->in_flight > 0 && (rc = client_channel_flush(channel)) != FTK_OK)
            return outcome_note(snapshot, channel, rc);
    }
    for (uint32_t i = 0; i < snapshot->node_count; i++)
        if (snapshot->nodes[i].channel.in_flight > 0 && (rc = round->read(snapshot, i)) != FTK_OK)
            return outcome_note(snapshot, &snapshot->nodes[i].channel, rc);
    return FTK_OK;
}

/* ---- taking a snapshot ---- */

static ftk_status
attempt(struct utils_snapshot *snapshot)
{
    ftk_status rc;

    snapshot->may_retry = false;
    FTK_TRY(map_fetch(snapshot));
    snapshot->may_retry = false;
    FTK_TRY(FTK_NEW_ARRAY(&snapshot->parts, snapshot->map.partition_count));
    FTK_TRY(FTK_NEW_ARRAY(&snapshot->nodes, 2 * (size_t)snapshot->map.partition_count));
    for (uint32_t n = 0; n < snapshot->map.partition_count; n++)
        FTK_TRY(part_locate(snapshot, n));
    FTK_TRY(nodes_connect(snapshot));
    if (snapshot->older[0] != 0)
        goto out;
    for (size_t i = 0; i < sizeof(rounds) / sizeof(rounds[0]); i++)
        FTK_TRY(round_run(snapshot, &rounds[i]));
    snapshot->renew_ns = ftk_clock_ns() + (uint64_t)RENEW_MS * NS_PER_MS;
    snapshot->may_retry = true;
    rc = utils_snapshot_schema_read(snapshot);
out:
    return rc;
}

ftk_status
utils_snapshot_take(struct utils_snapshot *snapshot)
{
    uint64_t begun_ns = ftk_clock_ns(), random;
    struct ftk_error cause;
    ftk_status rc;

    snapshot->hold_ms = HOLD_MS_FIRST;
    snapshot->timeouts = 0;
    utils_snapshot_release(snapshot);
    while ((rc = attempt(snapshot)) != FTK_OK) {
        ftk_error_copy(&cause, rc);
        utils_snapshot_release(snapshot);
        ftk_error_set(&cause);
        if (!snapshot->may_retry || utils_interrupted())
            return rc;
        if ((ftk_clock_ns() - begun_ns) / NS_PER_MS >= snapshot->patience_ms)
            return FTK_FAIL(rc, "cannot take a snapshot in time: %.220s", cause.text);
        snapshot->timeouts += rc == FTK_TIMEOUT;
        if (rc == FTK_TIMEOUT && snapshot->hold_ms < HOLD_MS_MAX)
            snapshot->hold_ms *= 2;
        ftk_random_system(&random, sizeof(random));
        ftk_clock_sleep_ns(random % ((uint64_t)PAUSE_MS * NS_PER_MS));
    }
    if (snapshot->older[0] != 0)
        fprintf(stderr,
                "warning: the node %s runs an earlier release, so the partitions are not read at "
                "one instant; stop the writers, or upgrade every node\n",
                snapshot->older);
    return FTK_OK;
}

void
utils_snapshot_release(struct utils_snapshot *snapshot)
{
    while (snapshot->node_count > 0)
        client_channel_close(&snapshot->nodes[--snapshot->node_count].channel);
    ftk_free(snapshot->nodes);
    ftk_free(snapshot->parts);
    snapshot->nodes = NULL;
    snapshot->parts = NULL;
    snapshot->older[0] = 0;
    partition_map_release(&snapshot->map);
    snapshot->map = (struct partition_map){0};
    ftk_buffer_release(&snapshot->schema);
}

/* ---- using it ---- */

/* A node that fails has lost its pins, which matters only if one of them is still needed. */
void
utils_snapshot_renew(struct utils_snapshot *snapshot)
{
    if (ftk_clock_ns() < snapshot->renew_ns)
        return;
    snapshot->renew_ns = ftk_clock_ns() + (uint64_t)RENEW_MS * NS_PER_MS;
    for (uint32_t i = 0; i < snapshot->node_count; i++) {
        struct client_channel *channel = &snapshot->nodes[i].channel;

        if (channel->connection != NULL)
            (void)client_channel_call(channel, CLIENT_WORDS("PING"), KILN_REPLY_NULL);
    }
}

const char *
utils_snapshot_source(const struct utils_snapshot *snapshot, uint32_t partition, uint64_t *pin_out)
{
    const struct snapshot_node *node;

    FTK_ASSERT(utils_snapshot_is_pinned(snapshot) && partition < snapshot->map.partition_count);
    node = &snapshot->nodes[snapshot->parts[partition].source];
    *pin_out = node->pin;
    return node->channel.address;
}

ftk_status
utils_snapshot_read(struct utils_snapshot *snapshot, uint32_t partition, struct ftk_span words,
                    size_t count, kiln_reply **reply_out)
{
    const struct snapshot_part *part = &snapshot->parts[partition];
    struct client_channel *channel = &snapshot->nodes[part->source].channel;
    struct ftk_error cause;
    struct resp_out out;
    ftk_status rc;

    FTK_ASSERT(utils_snapshot_is_pinned(snapshot) && !snapshot->for_backup);
    utils_snapshot_renew(snapshot);
    if (channel->connection == NULL)
        return FTK_FAIL(FTK_CONFLICT, "the connection to %s was lost", channel->address);
    client_channel_wait(channel, WAIT_MS + snapshot->patience_ms);
    out = command_begin(channel, 2 + count);
    resp_text(out, "KILN.TXN");
    resp_text(out, part->name);
    ftk_buffer_add(out.buffer, words.bytes, words.size);
    rc = client_channel_receive(channel, KILN_REPLY_ARRAY);
    if (rc == FTK_OK) {
        *reply_out = channel->reply;
        channel->reply = NULL;
    } else if (client_channel_may_retry(channel)) {
        ftk_error_copy(&cause, rc);
        rc = FTK_FAIL(FTK_CONFLICT, "partition %" PRIu32 ": %.230s", partition, cause.text);
    }
    return rc;
}
