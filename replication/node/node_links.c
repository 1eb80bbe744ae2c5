/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_links.c -- connections with other nodes.
 *
 * Two nodes have one link for consensus, which either may dial; a newer one replaces it.  Who
 * fetches a snapshot dials a bulk link besides.  Both sides begin with HELLO, the dialer first, and
 * a refusal is said before the link is closed.  Whatever is to be sent waits in link->out until the
 * end of the turn, so receiving never sends.
 *
 * Up to 16 nodes are all linked.  In a larger cluster a node wants a link only to the members of
 * its small groups, and in a large group to the voters, or to all members if it votes there.
 */
#include <inttypes.h>
#include <stdio.h>

#include "protocol/cluster_id.h"
#include "replication/node/cluster_node_internal.h"

enum {
    STRANGERS_MAX = 64,      /* links that have not greeted; the oldest gives way */
    SILENCE_ELECTIONS = 5,   /* a link that brings nothing for so long is dead */
    UNWANTED_ELECTIONS = 20, /* until a link that this node dialed, and no longer wants, ends */
    REFUSED_ELECTIONS = 4,   /* until one who has refused is dialed again */
    IDENTIFY_ELECTIONS = 4,  /* for which one new node is asked, and no other */
    BACKLOG_AIM = 1u << 20,  /* bytes that the socket has not taken; further data wait */
    BACKLOG_MAX = 16u << 20, /* bytes; frames beyond it are lost */
    BUFFER_KEPT = 1u << 20,  /* capacity that an empty buffer may keep */
};

/* ---- peers ---- */

struct peer *
peer_find(struct node *node, uint32_t id)
{
    uint16_t *hint = &node->peer_hints[id % PEERS_MAX];

    if (*hint < node->peer_end && node->peers[*hint].id == id)
        return &node->peers[*hint];
    for (uint32_t i = 0; i < node->peer_end; i++) {
        if (node->peers[i].id == id) {
            *hint = (uint16_t)i;
            return &node->peers[i];
        }
    }
    return NULL;
}

/* One that has greeted, is in no configuration that this node knows, and has gone again. */
static bool
peer_is_spare(const struct peer *peer)
{
    for (size_t i = 0; i < PEER_LINKS; i++) {
        if (peer->links[i] != NULL)
            return false;
    }
    return !peer->wanted;
}

struct peer *
peer_add(struct node *node, uint32_t id)
{
    struct peer *peer = peer_find(node, id);

    FTK_ASSERT(id != 0 && id != node->identity.id);
    if (peer != NULL)
        return peer;
    peer = peer_find(node, 0);
    if (peer == NULL && node->peer_end < PEERS_MAX)
        peer = &node->peers[node->peer_end++];
    for (size_t i = PEERS_MAX; peer == NULL && i-- > 0;)
        peer = peer_is_spare(&node->peers[i]) ? &node->peers[i] : NULL;
    if (peer != NULL)
        *peer = (struct peer){.id = id};
    return peer;
}

bool
peers_have_version(const struct node *node, uint32_t version)
{
    for (const struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (peer->wanted && peer->version < version)
            return false;
    }
    return true;
}

bool
node_has_older_member(const struct node *node)
{
    for (const struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (link_is_ready(peer->link) && peer->version < FRAME_VERSION_MAX)
            return true;
    }
    return false;
}

uint32_t
node_unreachable_members(struct node *node)
{
    const struct members *members = group_members(node->groups);
    uint32_t count = 0;

    for (uint32_t i = 0; i < members->count; i++)
        count += !node__reaches(node, members->at[i].id);
    return count;
}

/* The lower id dials first, by more than a greeting takes: two links that cross end each other. */
static uint64_t
dial_time(struct node *node, const struct peer *peer)
{
    uint64_t beat = node->options.heartbeat_ms;

    return node->now_ms + (peer->id < node->identity.id ? 2 * beat + peer->greeting_ms : beat / 2) +
           ftk_random_below(&node->random, beat);
}

/* ---- the life of a link ---- */

static void
link_end(struct node_link *link)
{
    struct peer *peer = link->peer;

    link->node->links_ms = 0;
    link->state = LINK_ENDED;
    link->peer = NULL;
    if (peer == NULL)
        return;
    if (peer->link == link || peer->dialing == link)
        peer->dial_ms = max_u64(peer->dial_ms, dial_time(link->node, peer));
    if (peer->bulk_out == link || peer->bulk_dialing == link)
        peer->bulk_dial_ms = dial_time(link->node, peer);
    for (struct node_link **place = peer->links; place < peer->links + PEER_LINKS; place++) {
        if (*place == link)
            *place = NULL;
    }
}

static void
link_lose(struct node_link *link, const char *reason)
{
    struct peer *peer = link->peer;

    if (peer != NULL && peer->link == link && peer->wanted)
        ftk_log(link->node->options.log, FTK_LOG_WARNING, "lost node %" PRIu32 " at %s: %s",
                peer->id, peer->peer_address, reason);
    else if (peer != NULL && peer->dialing == link && peer->link == NULL)
        node__complain(link->node, "cannot reach node %" PRIu32 " at %s: %s", peer->id,
                       peer->peer_address, reason);
    link_end(link);
}

void
link_add(struct node_link *link, struct frame *frame)
{
    frame->version = link->version;
    frame_end(&link->out, frame_begin(frame, &link->out));
}

/* With the words of the thread's last error, which both sides log. */
static void
link_refuse(struct node_link *link, enum frame_reason reason)
{
    const char *words = ftk_error_last()->text;
    struct frame refuse = {.kind = FRAME_REFUSE, .reason = reason};

    refuse.bytes = (struct ftk_span){(const uint8_t *)words, strlen(words)};
    link_add(link, &refuse);
    node__complain(link->node, "refused a peer connection: %s", words);
    link->node->counts.links_refused++;
    if (link->peer != NULL)
        link->peer->dial_ms =
            link->node->now_ms + REFUSED_ELECTIONS * link->node->options.election_ms;
    link_end(link);
}

/* Tell the other end that its cluster has this successor, and end the link.  An earlier `version`
 * stops for good only as an old copy. */
static void
link_dismiss(struct node_link *link, uint64_t version, const uint8_t *successor)
{
    struct frame refuse = {
        .kind = FRAME_REFUSE, .reason = FRAME_REPLACED, .bytes = {successor, CLUSTER_ID_BYTES}};

    if (version < FRAME_VERSION_REPLACES) {
        FTK_FAIL(FTK_STATE, "a recovery has replaced the cluster of the older node");
        link_refuse(link, FRAME_OLD_COPY);
        return;
    }
    link_add(link, &refuse);
    link_end(link);
}

static struct node_link *
link_new(struct node *node)
{
    struct node_link *link;

    if (FTK_NEW(&link) != FTK_OK)
        return NULL;
    link->node = node;
    link->heard_ms = link->sent_ms = node->now_ms;
    link->next = node->links;
    node->links = link;
    node->links_ms = 0;
    return link;
}

static struct node_link *
link_dial(struct node *node, struct peer *peer, bool bulk)
{
    struct node_link *link = link_new(node);

    if (link == NULL)
        return NULL;
    link->dialed = link->hello_owed = true;
    link->bulk = bulk;
    link->peer = peer;
    link->socket = node->options.host.dial(node->options.host.context, peer->peer_address, link);
    node__due(node, node->now_ms + 1);
    return link;
}

struct node_link *
node_link_accept(struct node *node, void *socket)
{
    struct node_link *link, *oldest = NULL;
    unsigned strangers = 0, ended = 0;

    node__clock(node);
    for (link = node->links; link != NULL; link = link->next) {
        ended += link->state == LINK_ENDED;
        if (link->state == LINK_GREETING && !link->dialed) {
            strangers++;
            oldest = link;
        }
    }
    if (node->stopped || ended >= 4 * STRANGERS_MAX)
        return NULL;
    if (strangers >= STRANGERS_MAX)
        link_end(oldest);
    link = link_new(node);
    if (link != NULL)
        link->socket = socket;
    return link;
}

void
node_link_closed(struct node_link *link, const char *reason)
{
    struct node *node = link->node;
    uint32_t lost = link->peer != NULL && link->peer->link == link ? link->peer->id : 0;

    node__clock(node);
    link_lose(link, reason);
    ftk_buffer_clear(&link->out);
    EACH_GROUP (node, group) {
        if (lost != 0 && !node->stopped)
            group_link_changed(group, lost, false);
    }
}

bool
link_is_ready(const struct node_link *link)
{
    return link != NULL && link->state == LINK_UP && !link->hello_owed;
}

bool
link_takes_data(const struct node_link *link, uint32_t group)
{
    return link->queued + link->out.size < BACKLOG_AIM &&
           link->pacing.held_bytes < BACKLOG_MAX / 2 && pacing_last_held(link, group) == NULL;
}

void
link_send(struct node_link *link, struct frame frame)
{
    const bool is_data = frame.bytes.size > 0 || frame.kind == FRAME_LOAN;
    size_t place;

    if (!link_is_ready(link) ||
        link->queued + link->out.size + (is_data ? link->pacing.held_bytes : 0) >= BACKLOG_MAX)
        return;
    place = link->out.size;
    link_add(link, &frame);
    if (is_data)
        pacing_admit(link, frame.group, place);
}

/* ---- receiving ---- */

static void
link_establish(struct node_link *link, struct peer *peer)
{
    struct node *node = link->node;
    struct node_link **place = !link->bulk    ? &peer->link
                               : link->dialed ? &peer->bulk_out
                                              : &peer->bulk_in;

    if (link->dialed)
        peer->greeting_ms = node->now_ms - link->heard_ms;
    if (*place != NULL)
        link_end(*place);
    else if (!link->bulk && peer->wanted)
        ftk_log(node->options.log, FTK_LOG_INFO, "connected to node %" PRIu32 " at %s", peer->id,
                peer->peer_address);
    if (link->dialed)
        *(link->bulk ? &peer->bulk_dialing : &peer->dialing) = NULL;
    *place = link;
    link->peer = peer;
    link->state = LINK_UP;
    link->hello_owed = !link->dialed;
    node->links_ms = 0;
    EACH_GROUP (node, group) {
        if (!link->bulk && !node->stopped)
            group_link_changed(group, peer->id, true);
    }
}

/* What an earlier run of the peer has sent is not to be taken for the word of this one. */
static void
links_end_of_earlier_run(struct peer *peer)
{
    struct node_link *links[] = {peer->link, peer->bulk_in, peer->bulk_out};

    for (size_t i = 0; i < sizeof(links) / sizeof(links[0]); i++) {
        if (links[i] != NULL && links[i]->starts != peer->seen.starts)
            link_end(links[i]);
    }
}

/* The only check of a peer's release.  `version` is the highest that `who` supports. */
static ftk_status
version_check(const char *who, uint64_t version)
{
    if (version >= FRAME_VERSION_MIN)
        return FTK_OK;
    return FTK_FAIL(FTK_VERSION,
                    "%.80s runs a release before 0.4.0; upgrade every node to 0.4.0 first, or stop "
                    "all nodes and upgrade them together",
                    who);
}

static ftk_status
hello_receive(struct node_link *link, const struct frame *frame)
{
    struct frame_hello hello;
    enum frame_reason reason;
    struct peer *peer;
    ftk_status rc;

    if (frame->version_min > FRAME_VERSION_MAX)
        return FTK_FAIL(FTK_VERSION,
                        "%s supports protocol versions %d to %d, the other node %" PRIu64
                        " to %" PRIu64,
                        link->node->peer_address, FRAME_VERSION_MIN, FRAME_VERSION_MAX,
                        frame->version_min, frame->version_max);
    rc = frame_hello_decode(frame->bytes, &hello);
    if (rc == FTK_OK)
        rc = version_check(hello.peer_address, frame->version_max);
    if (rc != FTK_OK)
        return rc;
    if (link->dialed && (link->identifies || link->hello_owed || hello.id != link->peer->id ||
                         hello.bulk != link->bulk))
        return FTK_ANSWER(FTK_CORRUPT, "the peer's greeting does not match this node's");
    if (identity_is_late(link->node, &hello)) {
        link_end(link);
        return FTK_OK;
    }
    peer = identity_judge(link->node, &hello, &reason);
    if (peer == NULL && reason == FRAME_REPLACED) {
        node__complain(link->node, "%s", ftk_error_last()->text);
        link_dismiss(link, frame->version_max, link->node->identity.cluster);
        return FTK_OK;
    }
    if (peer == NULL) {
        if (reason == FRAME_LATER)
            link_end(link);
        else
            link_refuse(link, reason);
        return FTK_OK;
    }
    link->version = (uint32_t)min_u64(frame->version_max, FRAME_VERSION_MAX);
    peer->version = link->version;
    link->node->version_greeted = max_u64(link->node->version_greeted, frame->version_min);
    link->bulk = hello.bulk;
    link->starts = hello.starts;
    links_end_of_earlier_run(peer);
    link_establish(link, peer);
    return FTK_OK;
}

/* ---- asking a stranger who it is ---- */

ftk_status
node_identify(struct node *node, const char *peer_address, struct member *member_out)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(members_address_is_sound(peer_address));
    if (strcmp(node->identify.address, peer_address) != 0) {
        node__clock(node);
        if (node->now_ms < node->identify.kept_ms)
            return FTK_ANSWER(FTK_WOULDBLOCK, "another node is being added");
        memset(&node->identify, 0, sizeof(node->identify));
        node->identify.kept_ms = node->now_ms + IDENTIFY_ELECTIONS * node->options.election_ms;
        snprintf(node->identify.address, sizeof(node->identify.address), "%s", peer_address);
        for (struct node_link *link = node->links; link != NULL; link = link->next) {
            if (link->identifies)
                link_end(link);
        }
    }
    node->identify.wanted = !node->identify.answered;
    if (node->identify.wanted)
        return FTK_FAIL(FTK_WOULDBLOCK, "no node that is waiting to join responds at %s",
                        peer_address);
    if (node->identify.refusal[0] != '\0')
        rc = FTK_FAIL(FTK_BAD_SECRET, "%s", node->identify.refusal);
    else
        rc = version_check(peer_address, node->identify.version);
    *member_out = node->identify.member;
    memset(&node->identify, 0, sizeof(node->identify));
    return rc;
}

/* A request and its reply end with an optional sample, and then one byte with the sender's highest
 * version.  Removes that byte and returns it; 0: there is none. */
static uint8_t
version_take(struct ftk_span *tail)
{
    return tail->size % FRAME_SAMPLE_BYTES == 1 ? tail->bytes[--tail->size] : 0;
}

static void
identify_turn(struct node *node)
{
    struct node_link *link;
    size_t place;

    if (!node->identify.wanted || !node__due(node, node->identify.dial_ms) ||
        (link = link_new(node)) == NULL)
        return;
    node->identify.wanted = false;
    node->identify.dial_ms = node->now_ms + node->options.election_ms;
    link->dialed = link->identifies = true;
    link->socket =
        node->options.host.dial(node->options.host.context, node->identify.address, link);
    place = frame_begin(&(struct frame){.kind = FRAME_REFUSE,
                                        .reason = FRAME_IDENTIFY,
                                        .bytes = secret_sample(node)},
                        &link->out);
    ftk_buffer_u8(&link->out, FRAME_VERSION_MAX);
    frame_end(&link->out, place);
}

static void
identify_answer(struct node_link *link, struct ftk_span sample)
{
    struct node *node = link->node;
    ftk_status rc = version_check("the leader", version_take(&sample));
    size_t place;

    if (rc == FTK_OK)
        rc = secret_sample_check(node, sample, "the leader");
    if (rc == FTK_VERSION || rc == FTK_BAD_SECRET)
        link_refuse(link, FRAME_UNFIT);
    if (rc != FTK_OK)
        return;
    sample = secret_sample(node);
    place =
        frame_begin(&(struct frame){.kind = FRAME_REFUSE, .reason = FRAME_IDENTITY}, &link->out);
    ftk_buffer_add(&link->out, node->identity.uuid, MEMBERS_UUID_BYTES);
    members_address_encode(node->peer_address, &link->out);
    members_address_encode(node->client_address, &link->out);
    ftk_buffer_add(&link->out, sample.bytes, sample.size);
    ftk_buffer_u8(&link->out, FRAME_VERSION_MAX);
    frame_end(&link->out, place);
}

static void
identify_refuse(struct node *node, const char *words)
{
    snprintf(node->identify.refusal, sizeof(node->identify.refusal), "%s",
             words[0] != '\0' ? words : "the nodes have different keys");
    node->identify.answered = true;
}

static void
identity_receive(struct node *node, struct ftk_span bytes)
{
    struct ftk_reader reader = {.left = bytes};
    struct member member = {0};
    ftk_status rc;

    ftk_reader_copy(&reader, member.uuid, MEMBERS_UUID_BYTES);
    members_address_decode(&reader, member.peer_address);
    members_address_decode(&reader, member.client_address);
    node->identify.version = reader.failed ? 0 : version_take(&reader.left);
    if (reader.failed || (reader.left.size != 0 && reader.left.size != FRAME_SAMPLE_BYTES))
        return;
    rc = secret_sample_check(node, reader.left, member.peer_address);
    node->identify.member = member;
    node->identify.answered = rc == FTK_OK;
    if (rc == FTK_BAD_SECRET)
        identify_refuse(node, ftk_error_last()->text);
}

/* Only a node that waits to be joined says who it is.  `words` are the frame's bytes as text. */
static void
identify_receive(struct node_link *link, const struct frame *frame, const char *words)
{
    if (frame->reason == FRAME_IDENTIFY && !link->dialed && link->node->identity.id == 0)
        identify_answer(link, frame->bytes);
    else if (frame->reason == FRAME_IDENTITY && link->identifies)
        identity_receive(link->node, frame->bytes);
    else if (frame->reason == FRAME_UNFIT && link->identifies)
        identify_refuse(link->node, words);
}

/* ---- frames ---- */

/* It counts only from a member's link or address, and with the id of a true successor.  The node
 * passes it on, because a standby may never dial that address. */
static void
replacement_receive(struct node_link *link, struct ftk_span successor)
{
    struct node *node = link->node;
    const struct peer *from = link->peer;

    link_end(link);
    if (from == NULL || successor.size != CLUSTER_ID_BYTES)
        return;
    if (!cluster_id_succeeds(successor.bytes, node->identity.cluster))
        return;
    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (link_is_ready(peer->link))
            link_dismiss(peer->link, peer->version, successor.bytes);
    }
    identity_replaced(node, from->peer_address, successor.bytes);
}

static void
refuse_receive(struct node_link *link, const struct frame *frame)
{
    struct node *node = link->node;
    struct peer *peer = link->peer;
    char words[FTK_ERROR_TEXT_MAX];
    size_t size = min_u64(frame->bytes.size, sizeof(words) - 1);

    for (size_t i = 0; i < size; i++) {
        uint8_t byte = frame->bytes.bytes[i];

        words[i] = byte >= ' ' && byte <= '~' ? (char)byte : '?';
    }
    words[size] = '\0';
    identify_receive(link, frame, words);
    /* A stranger's word counts for nothing. */
    if (peer != NULL) {
        node__complain(node, "refused at %s: %s", peer->peer_address, words);
        peer->dial_ms = node->now_ms + REFUSED_ELECTIONS * node->options.election_ms;
        if (frame->reason == FRAME_REMOVED || frame->reason == FRAME_OLD_COPY)
            identity_refused(node, peer->id, (enum frame_reason)frame->reason);
    }
    link_end(link);
}

/* *joined_out: it was the last piece of another frame.  NULL: it is that other frame. */
static ftk_status
frame_receive(struct node_link *link, struct ftk_span bytes, bool *joined_out)
{
    struct node *node = link->node;
    struct group *group;
    struct frame frame;
    ftk_status rc = frame_decode(bytes, &frame);

    if (rc != FTK_OK)
        return rc;
    if (frame.kind == FRAME_REFUSE) {
        if (frame.reason == FRAME_REPLACED)
            replacement_receive(link, frame.bytes);
        else
            refuse_receive(link, &frame);
        return FTK_OK;
    }
    if (link->state == LINK_GREETING && frame.kind == FRAME_HELLO)
        return hello_receive(link, &frame);
    if (!link_is_ready(link) || frame.version != link->version ||
        (frame.group > node->options.groups && frame.group < CATALOG_ID_FIRST) ||
        (frame.kind == FRAME_PIECE && joined_out == NULL) ||
        (frame.kind != FRAME_PING && frame.kind != FRAME_PIECE && frame.kind != FRAME_RECEIPT &&
         link->bulk != (frame.kind >= FRAME_FETCH && frame.kind <= FRAME_GONE)))
        return FTK_FAIL(FTK_CORRUPT, "unexpected frame of kind %d", frame.kind);
    if (frame.kind == FRAME_PIECE) {
        *joined_out = pacing_piece_receive(link, &frame);
        return FTK_OK;
    }
    if (frame.kind == FRAME_RECEIPT) {
        pacing_receipt_receive(link, &frame);
        return FTK_OK;
    }
    identity_note_position(node, link->peer, frame.position);
    group = group_find(node, frame.group);
    if (group == NULL || group->consensus == NULL) /* a ping, or a database that is not open */
        return FTK_OK;
    return revival_ignores(group, &frame) ? FTK_OK : group_receive(group, link->peer, &frame);
}

/* Returns how many of the bytes are dealt with; the rest is the beginning of a frame. */
static size_t
frames_receive(struct node_link *link, struct ftk_span bytes)
{
    size_t done = 0;

    while (bytes.size - done >= 4 && link->state != LINK_ENDED && !link->node->stopped) {
        uint32_t size = ftk_get_le32(bytes.bytes + done);
        bool joined = false;
        ftk_status rc;

        if (size < FRAME_HEADER_BYTES ||
            size > (link->state == LINK_UP ? FRAME_BYTES_MAX : FRAME_GREETING_MAX))
            rc = FTK_ANSWER(FTK_CORRUPT, "the data received is not a kiln peer frame");
        else if (size > bytes.size - done)
            return done;
        else
            rc = frame_receive(link, (struct ftk_span){bytes.bytes + done, size}, &joined);
        if (joined) {
            rc = frame_receive(link, ftk_buffer_span(&link->pacing.pieces), NULL);
            ftk_buffer_release(&link->pacing.pieces);
        }
        if (rc != FTK_OK) {
            link->node->counts.frames_refused++;
            link_refuse(link, FRAME_REFUSED);
            break;
        }
        done += size;
    }
    return link->state == LINK_ENDED || link->node->stopped ? bytes.size : done;
}

void
node_link_receive(struct node_link *link, struct ftk_span bytes)
{
    node__clock(link->node);
    link->node->counts.received_bytes += bytes.size;
    if (link->state == LINK_UP)
        link->heard_ms = link->node->now_ms;
    if (link->in.size == 0) {
        size_t done = frames_receive(link, bytes);

        if (done < bytes.size)
            ftk_buffer_add(&link->in, bytes.bytes + done, bytes.size - done);
    } else {
        ftk_buffer_add(&link->in, bytes.bytes, bytes.size);
        if (!link->in.failed)
            ftk_buffer_consume(&link->in, frames_receive(link, ftk_buffer_span(&link->in)));
    }
    if (link->in.failed)
        link_lose(link, "out of memory for a frame");
}

/* ---- the turn ---- */

static void
peer_want(struct node *node, const struct member *member)
{
    struct peer *peer;

    if (member->id == node->identity.id || member_is_brief(member) ||
        (peer = peer_add(node, member->id)) == NULL || peer->wanted)
        return;
    peer->wanted = true;
    memcpy(peer->uuid, member->uuid, MEMBERS_UUID_BYTES);
    if (!peer->announced)
        memcpy(peer->peer_address, member->peer_address, MEMBERS_ADDRESS_MAX);
}

/* Those of `members` that this node needs, and whose entry in the first group is committed. */
static void
peers_want(struct node *node, const struct members *members)
{
    bool all = !members_are_large(members) || members_is_voter(members, node->identity.id);

    for (const struct member *at = members->at; at < members->at + members->count; at++) {
        const struct member *known, *newest;

        if ((!all && !at->voter) ||
            (known = members_find(group_members_committed(node->groups), at->id)) == NULL)
            continue;
        /* For its addresses: a node that starts does not know yet how much is committed. */
        newest = members_find(group_members(node->groups), at->id);
        peer_want(node, newest != NULL ? newest : known);
    }
}

/*
 * A greeting makes a waiting node a member for good, so only those are dialed whose entry is
 * committed; that of a voter is, for it was a learner first.
 */
static void
peers_renew(struct node *node)
{
    const struct members *committed = group_members_committed(node->groups);

    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        peer->announced &= !members_are_large(committed) || !peer_is_spare(peer);
        peer->wanted = false;
        if (!members_has_removed(committed, peer->id))
            continue;
        FTK_FAIL(FTK_STATE, "node %" PRIu32 " was removed from the cluster", peer->id);
        for (size_t i = 0; i < PEER_LINKS; i++) {
            if (link_is_ready(peer->links[i]))
                link_refuse(peer->links[i], FRAME_REMOVED);
            else if (peer->links[i] != NULL)
                link_end(peer->links[i]);
        }
        *peer = (struct peer){0};
    }
    peers_want(node, committed);
    EACH_GROUP (node, group) {
        const struct members *members = group_members(group);

        peers_want(node, members);
        for (uint32_t i = 0; i < members->count; i++) {
            if (members->at[i].voter && !members_has_removed(committed, members->at[i].id))
                peer_want(node, &members->at[i]);
        }
    }
    node->members_changed = false;
    node->links_ms = 0;
}

ftk_status
node_locate(struct node *node, uint32_t id, const char *peer_address)
{
    struct peer *peer = peer_find(node, id);

    FTK_ASSERT(members_address_is_sound(peer_address));
    if (peer == NULL || !peer->wanted)
        return FTK_FAIL(FTK_NOTFOUND, "this node knows no other member %" PRIu32, id);
    if (peer->link != NULL || strcmp(peer->peer_address, peer_address) == 0)
        return FTK_OK;
    node__clock(node);
    ftk_log(node->options.log, FTK_LOG_INFO, "learned that node %" PRIu32 " is at %s", id,
            peer_address);
    snprintf(peer->peer_address, sizeof(peer->peer_address), "%s", peer_address);
    peer->announced = true;
    if (peer->dialing != NULL)
        link_end(peer->dialing);
    peer->dial_ms = dial_time(node, peer);
    node->links_ms = 0;
    return FTK_OK;
}

void
links_want_bulk(struct node *node, struct peer *peer)
{
    if (peer->bulk_out != NULL)
        peer->bulk_out->wanted_ms = node->now_ms;
    else if (peer->bulk_dialing == NULL && node__due(node, peer->bulk_dial_ms))
        peer->bulk_dialing = link_dial(node, peer, true);
}

static void
hello_send(struct node_link *link)
{
    struct frame frame = {.kind = FRAME_HELLO,
                          .version_min = link->node->identity.version,
                          .version_max = FRAME_VERSION_MAX};
    size_t place = frame_begin(&frame, &link->out);
    struct frame_hello hello;

    identity_hello(link->node, link->peer, &hello);
    hello.bulk = link->bulk;
    frame_hello_encode(&hello, &link->out);
    frame_end(&link->out, place);
    link->hello_owed = false;
    link->wanted_ms = link->node->now_ms;
}

/* Only the node that dialed a link closes it.  If the other one wants it, that one dials next. */
static bool
link_is_unneeded(struct node_link *link)
{
    struct node *node = link->node;
    uint64_t elections = link->bulk ? SILENCE_ELECTIONS : UNWANTED_ELECTIONS;

    if (!link->dialed || link->peer == NULL)
        return false;
    if (!link->bulk && (link->peer->wanted || link->state != LINK_UP)) {
        link->wanted_ms = node->now_ms;
        return false;
    }
    return node__due(node, link->wanted_ms + elections * node->options.election_ms);
}

/* Pings that are nearly due go too, so that a node with many links wakes rarely. */
static void
ping_turn(struct node_link *link)
{
    struct node *node = link->node;
    uint64_t due_ms = link->sent_ms + node->options.election_ms;

    if (due_ms < node->now_ms + node->options.heartbeat_ms / 2) {
        link_send(link, (struct frame){.kind = FRAME_PING, .position = *identity_position(node)});
        due_ms = node->now_ms + node->options.election_ms;
    }
    (void)node__due(node, due_ms);
}

/* Returns whether some link waits for the log or the socket, and not for a time. */
static bool
links_scan(struct node *node)
{
    const struct node_host *host = &node->options.host;
    uint64_t silence_ms = SILENCE_ELECTIONS * node->options.election_ms;
    bool waits = false;

    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (peer->wanted && peer->link == NULL && peer->dialing == NULL &&
            node__due(node, peer->dial_ms))
            peer->dialing = link_dial(node, peer, false);
    }
    for (struct node_link *link = node->links; link != NULL; link = link->next) {
        if (link->state == LINK_ENDED)
            continue;
        if (link->queued > 0)
            link->queued = host->queued(host->context, link->socket);
        if (link->hello_owed && node->writes_done >= node->identity_write)
            hello_send(link);
        waits |= link->queued > 0 || link->hello_owed;
        if (node__due(node, link->heard_ms + silence_ms))
            link_lose(link, "it stopped responding");
        else if (link_is_unneeded(link))
            link_end(link);
        else if (link_is_ready(link))
            ping_turn(link);
    }
    return waits;
}

/* A voter of a large cluster has hundreds of links, so most turns skip the scan.  Traffic only
 * postpones a link's deadlines; all other changes reset links_ms. */
void
links_turn(struct node *node)
{
    uint64_t wake_ms;

    if (node->members_changed)
        peers_renew(node);
    identify_turn(node);
    if (!node__due(node, node->links_ms))
        return;
    wake_ms = node->wake_ms;
    node->links_ms = node->wake_ms = node->now_ms + node->options.election_ms;
    if (links_scan(node))
        node->links_ms = 0;
    node->links_ms = min_u64(node->links_ms, node->wake_ms);
    node->wake_ms = min_u64(node->wake_ms, wake_ms);
}

void
links_flush(struct node *node)
{
    const struct node_host *host = &node->options.host;

    for (struct node_link **place = &node->links, *link; (link = *place) != NULL;) {
        if (link->state == LINK_UP && (link->pacing.held != NULL || link->out.size > 0))
            pacing_send(link);
        if (link->out.failed) {
            link_lose(link, "out of memory for a frame");
        } else if (link->out.size > 0) {
            host->send(host->context, link->socket, ftk_buffer_span(&link->out));
            link->queued = host->queued(host->context, link->socket);
            node->links_ms = link->queued > 0 ? 0 : node->links_ms;
            link->sent_ms = node->now_ms;
            ftk_buffer_clear(&link->out);
        }
        if (link->state == LINK_ENDED || link->out.capacity > BUFFER_KEPT)
            ftk_buffer_release(&link->out);
        if (link->state != LINK_ENDED) {
            place = &link->next;
            continue;
        }
        host->close(host->context, link->socket);
        *place = link->next;
        ftk_buffer_release(&link->in);
        pacing_release(link);
        ftk_free(link);
        node__due(node, node->now_ms + node->options.heartbeat_ms); /* to dial again */
    }
}

void
links_end(struct node *node)
{
    for (struct node_link *link = node->links; link != NULL; link = link->next) {
        if (link->state != LINK_ENDED || node->identity.ban != BAN_REPLACED)
            ftk_buffer_clear(&link->out);
        link_end(link);
    }
}
