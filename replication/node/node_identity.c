/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_identity.c -- who a node is, what it remembers of its peers, and whom it
 * takes a greeting from.
 *
 * Raft is safe only while no member forgets what it has made durable.  A wiped directory has
 * another uuid.  An old copy has the same, so each run draws a nonce, tells its peers how far its
 * log is durable, and greets them with the nonces and final positions of its last runs.  A peer
 * that remembers a run which is not among them, or a later position in one, refuses it.
 *
 * A cluster that a recovery has replaced must not serve again (protocol/cluster_id.h).  Its nodes
 * learn that when they dial a member, and a node of the successor answers at that address.  The
 * successor dials none of them, so a recovered copy that runs elsewhere harms no cluster.
 *
 * The record is the state of stream 0 (docs/internals/format.md).
 */
#include <inttypes.h>

#include "protocol/cluster_id.h"
#include "replication/node/cluster_node_internal.h"

/* The format of the record is the cluster version, so an older build refuses the directory. */
enum { IS_FOUNDER = 1, BANS = BAN_OLD_COPY | BAN_REPLACED, REMEMBER_MS = 5000 };

_Static_assert(CLUSTER_ID_BYTES == MEMBERS_UUID_BYTES, "a configuration has the cluster's id");

#define OLD_COPY_ADVICE "empty its directory, start it, and add it with kiln cluster replace"
#define REPLACED_ADVICE                                                                            \
    "keep its directory while you may need its last commits, and join an empty one"

static void
uuid_draw(struct node *node, uint8_t uuid[MEMBERS_UUID_BYTES])
{
    ftk_put_le64(uuid, ftk_random_next(&node->random));
    ftk_put_le64(uuid + 8, ftk_random_next(&node->random));
}

static bool
uuid_same(const uint8_t *a, const uint8_t *b)
{
    return memcmp(a, b, MEMBERS_UUID_BYTES) == 0;
}

uint64_t *
identity_position(struct node *node)
{
    return &node->identity.history[node->identity.start_count - 1].position;
}

uint64_t
identity_save(struct node *node)
{
    const struct identity *self = &node->identity;
    struct ftk_buffer *record = &node->scratch;

    ftk_buffer_clear(record);
    ftk_buffer_u8(record, (uint8_t)self->version);
    ftk_buffer_u8(record, (uint8_t)((self->founder ? IS_FOUNDER : 0) | self->ban));
    ftk_buffer_u8(record, (uint8_t)node->options.groups);
    ftk_buffer_add(record, self->uuid, MEMBERS_UUID_BYTES);
    ftk_buffer_add(record, self->cluster, MEMBERS_UUID_BYTES);
    ftk_buffer_u32(record, self->id);
    ftk_buffer_u64(record, self->starts);
    ftk_buffer_u8(record, (uint8_t)self->start_count);
    for (uint32_t i = 0; i < self->start_count; i++) {
        ftk_buffer_u64(record, self->history[i].nonce);
        ftk_buffer_u64(record, self->history[i].position);
    }
    for (const struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (peer->id == 0 || peer->seen.starts == 0)
            continue;
        ftk_buffer_u32(record, peer->id);
        ftk_buffer_add(record, peer->uuid, MEMBERS_UUID_BYTES);
        ftk_buffer_u64(record, peer->seen.starts);
        ftk_buffer_u64(record, peer->seen.start.nonce);
        ftk_buffer_u64(record, peer->seen.start.position);
    }
    node->remember_ms = NEVER;
    return log_queue_state(node, (struct rfl_change){.kind = RFL_STATE, .stream = 0, .first = 1});
}

static ftk_status
identity_decode(struct node *node, struct ftk_span record)
{
    struct identity *self = &node->identity;
    struct ftk_reader reader = {.left = record};
    uint8_t format = ftk_reader_u8(&reader), flags = ftk_reader_u8(&reader);
    uint32_t groups = ftk_reader_u8(&reader);

    if (format == 0 || format > CATALOG_VERSION)
        return FTK_FAIL(FTK_VERSION, "the node's record has the unsupported format %u", format);
    self->version = format;
    self->founder = flags & IS_FOUNDER;
    self->ban = (enum identity_ban)(flags & BANS);
    ftk_reader_copy(&reader, self->uuid, MEMBERS_UUID_BYTES);
    ftk_reader_copy(&reader, self->cluster, MEMBERS_UUID_BYTES);
    self->id = ftk_reader_u32(&reader);
    self->starts = ftk_reader_u64(&reader);
    self->start_count = ftk_reader_u8(&reader);
    reader.failed |= self->start_count == 0 || self->start_count > FRAME_STARTS_MAX ||
                     self->starts < self->start_count || (flags & ~(IS_FOUNDER | BANS)) != 0;
    for (uint32_t i = 0; !reader.failed && i < self->start_count; i++) {
        self->history[i].nonce = ftk_reader_u64(&reader);
        self->history[i].position = ftk_reader_u64(&reader);
    }
    for (uint32_t i = 0; !reader.failed && reader.left.size > 0 && i < PEERS_MAX; i++) {
        struct peer *peer = &node->peers[node->peer_end++];

        peer->id = ftk_reader_u32(&reader);
        ftk_reader_copy(&reader, peer->uuid, MEMBERS_UUID_BYTES);
        peer->seen.starts = ftk_reader_u64(&reader);
        peer->seen.start.nonce = ftk_reader_u64(&reader);
        peer->seen.start.position = ftk_reader_u64(&reader);
    }
    if (!ftk_reader_ended(&reader))
        return FTK_FAIL(FTK_CORRUPT, "the node's record in the log is malformed");
    if (self->id != 0 && groups != node->options.groups)
        return FTK_FAIL(FTK_INVALID, "the node has %" PRIu32 " groups, not %" PRIu32, groups,
                        node->options.groups);
    return FTK_OK;
}

static ftk_status
identity_found(struct node *node)
{
    struct identity *self = &node->identity;
    uint8_t predecessor[MEMBERS_UUID_BYTES];
    bool succeeds;
    ftk_status rc = found_check(node, predecessor, &succeeds);

    if (rc != FTK_OK)
        return rc;
    uuid_draw(node, self->cluster);
    if (succeeds)
        cluster_id_succeed(self->cluster, predecessor);
    self->id = 1;
    self->founder = true;
    return FTK_OK;
}

/* What cannot be opened is left as it is. */
static ftk_status
identity_admit(struct node *node)
{
    const struct identity *self = &node->identity;
    struct machine_position position;
    ftk_status rc;

    FTK_TRY(machine_position(node->options.machine, 1, &position, NULL));
    if (self->id == 0 && node->options.found)
        rc = identity_found(node);
    else if (self->id == 0 && position.index > 0)
        rc = FTK_FAIL(FTK_CORRUPT,
                      "the node has a database but not its log. If the data was recovered or "
                      "restored, start it with --new; otherwise " OLD_COPY_ADVICE);
    else if (self->ban == BAN_REPLACED)
        rc = FTK_FAIL(FTK_STATE,
                      "node %" PRIu32 " belongs to a cluster that a recovery has replaced, and "
                      "cannot start again: " REPLACED_ADVICE,
                      self->id);
    else if (self->ban != BAN_NONE)
        rc = FTK_FAIL(FTK_STATE, "node %" PRIu32 " was found to be an old copy: " OLD_COPY_ADVICE,
                      self->id);
    else if (self->id != 0 && node->options.found)
        rc = FTK_FAIL(FTK_EXISTS,
                      "this is already node %" PRIu32 " of a cluster, and cannot create another",
                      self->id);
out:
    return rc;
}

ftk_status
identity_open(struct node *node)
{
    struct identity *self = &node->identity;
    struct ftk_span record = rfl_stream_info(node->options.streams, 0).state;
    uint64_t position = rfl_streams_stats(node->options.streams).position;
    ftk_status rc;

    if (record.size > 0) {
        FTK_TRY(identity_decode(node, record));
        *identity_position(node) = position;
    } else {
        uuid_draw(node, self->uuid);
        self->version = 1;
    }
    FTK_TRY(identity_admit(node));
    if (self->start_count == FRAME_STARTS_MAX)
        memmove(self->history, self->history + 1, --self->start_count * sizeof(self->history[0]));
    self->history[self->start_count++] =
        (struct frame_start){ftk_random_next(&node->random), position};
    self->starts++;
    identity_save(node);
    FTK_TRY(log_write_now(node));
out:
    return rc;
}

void
identity_turn(struct node *node)
{
    if (!node->log_full && node__due(node, node->remember_ms))
        identity_save(node);
}

void
identity_note_position(struct node *node, struct peer *peer, uint64_t position)
{
    if (position <= peer->seen.start.position)
        return;
    peer->seen.start.position = position;
    node->remember_ms = min_u64(node->remember_ms, node->now_ms + REMEMBER_MS);
}

void
identity_hello(const struct node *node, const struct peer *to, struct frame_hello *hello)
{
    const struct identity *self = &node->identity;

    *hello = (struct frame_hello){.groups = node->options.groups,
                                  .id = self->id,
                                  .to_id = to->id,
                                  .starts = self->starts,
                                  .start_count = self->start_count,
                                  .sample = secret_sample(node)};
    memcpy(hello->cluster, self->cluster, MEMBERS_UUID_BYTES);
    memcpy(hello->uuid, self->uuid, MEMBERS_UUID_BYTES);
    memcpy(hello->to_uuid, to->uuid, MEMBERS_UUID_BYTES);
    memcpy(hello->peer_address, node->peer_address, MEMBERS_ADDRESS_MAX);
    memcpy(hello->client_address, node->client_address, MEMBERS_ADDRESS_MAX);
    memcpy(hello->history, self->history, sizeof(hello->history));
}

/* Is the greeting for this node?  One that waits to be joined becomes what it is greeted as. */
static ftk_status
addressee_judge(struct node *node, const struct frame_hello *hello)
{
    struct identity *self = &node->identity;
    ftk_status rc;

    if (self->id != 0 && !uuid_same(hello->cluster, self->cluster))
        return FTK_FAIL(FTK_FOREIGN,
                        "%s belongs to cluster %08" PRIx32 " and %s to cluster %08" PRIx32,
                        hello->peer_address, ftk_get_be32(hello->cluster), node->peer_address,
                        ftk_get_be32(self->cluster));
    if (self->id != 0 && hello->to_id != self->id)
        return FTK_FAIL(FTK_FOREIGN,
                        "%s is node %" PRIu32 ", not node %" PRIu32 "; if that node has moved "
                        "and cannot find the others, use kiln cluster locate; if it is lost, "
                        "replace it",
                        node->peer_address, self->id, hello->to_id);
    if (!uuid_same(hello->to_uuid, self->uuid))
        return FTK_FAIL(FTK_FOREIGN,
                        "%s is not node %" PRIu32 ": it has another directory; ids are never "
                        "reused, so if the directory of node %" PRIu32 " is lost, replace it",
                        node->peer_address, hello->to_id, hello->to_id);
    if (hello->groups != node->options.groups)
        return FTK_FAIL(FTK_INVALID, "%s has %" PRIu32 " groups and %s has %" PRIu32,
                        hello->peer_address, hello->groups, node->peer_address,
                        node->options.groups);
    if ((rc = secret_sample_check(node, hello->sample, hello->peer_address)) != FTK_OK)
        return rc;
    if (self->id == 0) {
        self->id = hello->to_id;
        memcpy(self->cluster, hello->cluster, MEMBERS_UUID_BYTES);
        node->identity_write = identity_save(node);
        ftk_log(node->options.log, FTK_LOG_INFO, "joining cluster %08" PRIx32 " as node %" PRIu32,
                ftk_get_be32(self->cluster), self->id);
        EACH_GROUP (node, group)
            group_join(group);
    }
    return FTK_OK;
}

/* An old copy draws a new nonce, so a known one tells the late greeting from it. */
bool
identity_is_late(struct node *node, const struct frame_hello *hello)
{
    const struct peer *peer = peer_find(node, hello->id);

    for (size_t i = 0; peer != NULL && i < FRAME_STARTS_MAX - 1; i++) {
        if (peer->earlier[i] == hello->history[hello->start_count - 1].nonce)
            return hello->starts < peer->seen.starts;
    }
    return false;
}

static bool
has_forgotten(const struct sighting *seen, const struct frame_hello *hello)
{
    uint64_t runs_since = hello->starts - seen->starts;
    const struct frame_start *start;

    if (seen->starts > hello->starts)
        return true;
    if (seen->starts == 0 || runs_since >= hello->start_count)
        return false; /* nothing is remembered, or it is too long ago to tell */
    start = &hello->history[hello->start_count - 1 - runs_since];
    /* Within one run a greeting may be overtaken by later frames, and proves nothing. */
    return start->nonce != seen->start.nonce ||
           (runs_since > 0 && start->position < seen->start.position);
}

static void
peer_meet(struct node *node, struct peer *peer, const struct frame_hello *hello)
{
    const struct frame_start *start = &hello->history[hello->start_count - 1];

    memcpy(peer->uuid, hello->uuid, MEMBERS_UUID_BYTES);
    memcpy(peer->peer_address, hello->peer_address, MEMBERS_ADDRESS_MAX);
    memcpy(peer->client_address, hello->client_address, MEMBERS_ADDRESS_MAX);
    peer->announced = true;
    for (uint32_t i = 0; i + 1 < hello->start_count; i++)
        peer->earlier[i] = hello->history[i].nonce;
    if (peer->seen.starts != hello->starts) {
        peer->seen = (struct sighting){hello->starts, *start};
        node->remember_ms = node->now_ms;
    }
    identity_note_position(node, peer, start->position);
}

struct peer *
identity_judge(struct node *node, const struct frame_hello *hello, enum frame_reason *reason_out)
{
    const struct member *member;
    struct peer *peer;
    ftk_status rc;

    if (node->identity.id != 0 && cluster_id_succeeds(node->identity.cluster, hello->cluster)) {
        *reason_out = FRAME_REPLACED;
        FTK_FAIL(FTK_FOREIGN, "%s belongs to the cluster that this one has replaced, and must stop",
                 hello->peer_address);
        return NULL;
    }
    rc = addressee_judge(node, hello);
    *reason_out = rc == FTK_WOULDBLOCK ? FRAME_LATER : FRAME_REFUSED;
    if (rc != FTK_OK)
        return NULL;
    member = members_find(group_members_committed(node->groups), hello->id);
    peer = peer_find(node, hello->id);
    if (members_has_removed(group_members_committed(node->groups), hello->id)) {
        *reason_out = FRAME_REMOVED;
        FTK_FAIL(FTK_STATE, "node %" PRIu32 " was removed from the cluster", hello->id);
    } else if ((member != NULL && !uuid_same(member->uuid, hello->uuid)) ||
               (peer != NULL && !uuid_same(peer->uuid, hello->uuid))) {
        FTK_FAIL(FTK_FOREIGN, "%s claims to be node %" PRIu32 ", which has another directory",
                 hello->peer_address, hello->id);
    } else if (peer != NULL && has_forgotten(&peer->seen, hello)) {
        *reason_out = FRAME_OLD_COPY;
        FTK_FAIL(FTK_STATE,
                 "node %" PRIu32 " at %s runs on an old copy of its directory: it has lost data "
                 "that it had in its run number %" PRIu64,
                 hello->id, hello->peer_address, peer->seen.starts);
    } else if ((peer = peer_add(node, hello->id)) == NULL) {
        FTK_FAIL(FTK_TOOBIG, "%s knows too many nodes", node->peer_address);
    } else {
        peer_meet(node, peer, hello);
        return peer;
    }
    return NULL;
}

/* The caller stops the node next.  It has stopped already if the record could not be queued. */
static void
identity_ban(struct node *node, enum identity_ban ban)
{
    node->identity.ban = ban;
    node->identity_write = identity_save(node);
    if (node->stopped)
        node->identity.ban = BAN_NONE;
}

void
identity_replaced(struct node *node, const char *address, const uint8_t *successor)
{
    FTK_ASSERT(cluster_id_succeeds(successor, node->identity.cluster));
    identity_ban(node, BAN_REPLACED);
    node__check(node,
                FTK_FAIL(FTK_STATE,
                         "node %" PRIu32 " stops for good, because the recovered cluster "
                         "%08" PRIx32 " has replaced its own, according to %.60s: " REPLACED_ADVICE,
                         node->identity.id, ftk_get_be32(successor), address));
}

void
identity_refused(struct node *node, uint32_t by, enum frame_reason reason)
{
    struct identity *self = &node->identity;

    if (reason == FRAME_REMOVED) {
        node__check(node, FTK_FAIL(FTK_STATE,
                                   "node %" PRIu32
                                   " was removed from the cluster, according to node %" PRIu32,
                                   self->id, by));
    } else if (reason == FRAME_OLD_COPY) {
        identity_ban(node, BAN_OLD_COPY);
        node__check(node,
                    FTK_FAIL(FTK_STATE,
                             "node %" PRIu32 " runs on an old copy of its directory, according "
                             "to node %" PRIu32 ": " OLD_COPY_ADVICE,
                             self->id, by));
    }
}
