/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_kiln.c -- the commands of kiln's own about members and tokens. */
#include <inttypes.h>
#include <stdio.h>

#include "kiln.h"
#include "replication/server/server_partitions.h"
#include "replication/server/server_status.h"

enum { BEHIND_LIST_BYTES = 2000, IDENTIFY_WAIT_MS = 500 };

void
server__kiln_node(struct command *command)
{
    char uuid[SERVER_ID_CHARACTERS + 1], cluster[SERVER_ID_CHARACTERS + 1];
    struct ftk_buffer text = {0};
    struct node_status status;

    node_status(command->server->options.node, &status);
    server__hex(status.uuid, uuid);
    server__hex(status.cluster, cluster);
    ftk_buffer_printf(&text,
                      "id:%u\nuuid:%s\ncluster:%s\npeer_address:%s\nclient_address:%s\n"
                      "version:%d.%d.%d\n",
                      status.id, uuid, cluster, status.peer_address, status.client_address,
                      KILN_VERSION_MAJOR, KILN_VERSION_MINOR, KILN_VERSION_PATCH);
    if (status.encrypted)
        ftk_buffer_printf(&text, "encrypted:1\n");
    server__text(command, &text, false);
}

/* ---- KILN.CLUSTER ---- */

static bool
is_changing(const struct node_group_status *status, struct ftk_buffer *text)
{
    struct ftk_buffer newest = {0}, committed = {0};
    bool differ;

    members_encode(status->members, &newest);
    members_encode(status->members_committed, &committed);
    text->failed |= newest.failed || committed.failed;
    differ = text->failed || newest.size != committed.size ||
             memcmp(newest.bytes, committed.bytes, newest.size) != 0;
    ftk_buffer_release(&newest);
    ftk_buffer_release(&committed);
    return differ;
}

/* What STATUS says of this node's replicas. */
struct replicas {
    struct session *session;
    uint32_t behind;
    uint64_t lacks_bytes;
    bool fetching;
    char behind_list[BEHIND_LIST_BYTES], unled[PARTITION_NAME_BYTES],
        yielding[PARTITION_NAME_BYTES];
};

/* "*" is a shard, and "?" a database on which the user has no right. */
static const char *
name_shown(struct session *session, const char *name)
{
    struct ftk_span database = {(const uint8_t *)name, strcspn(name, ".")};

    if (database.size == 0)
        return "*";
    return server__right_on(session, database) != USERS_NONE ? name : "?";
}

static void
replica_add(void *context, const struct catalog_database *entry,
            const struct node_group_status *status)
{
    struct replicas *replicas = context;
    const char *name = name_shown(replicas->session, entry->name);
    size_t used = strlen(replicas->behind_list), left = BEHIND_LIST_BYTES - used;

    if (entry->name[0] != 0 && entry->partitions == 0 && !status->writable)
        snprintf(replicas->unled, sizeof(replicas->unled), "%s", name);
    if (status->yielding)
        snprintf(replicas->yielding, sizeof(replicas->yielding), "%s", name);
    if (status->state == NODE_REPLICA_CURRENT)
        return;
    replicas->behind++;
    replicas->fetching |= status->fetching;
    if (status->lacks_bytes > replicas->lacks_bytes)
        replicas->lacks_bytes = status->lacks_bytes;
    if ((size_t)snprintf(replicas->behind_list + used, left, "%s%s:%s", used > 0 ? "," : "", name,
                         server__replica_state_name(status->state)) >= left)
        replicas->behind_list[used] = 0;
}

void
server__kiln_status(struct command *command)
{
    struct replicas replicas = {.session = command->session};
    struct node_group_status group;
    struct node_status node;
    struct ftk_buffer text = {0};
    bool changing;

    node_status(command->server->options.node, &node);
    node_group_status(command->server->options.node, 1, &group);
    server__replicas_each(command->server, replica_add, &replicas);
    changing = group.members->count > 0 && is_changing(&group, &text);
    ftk_buffer_printf(
        &text,
        "node id=%u role=%s leader=%u term=%" PRIu64 " first=%" PRIu64 " last=%" PRIu64
        " durable=%" PRIu64 " commit=%" PRIu64 " applied=%" PRIu64 " keys=%" PRIu64
        " stale_ms=%" PRIu64 " fetching=%d lacks_bytes=%" PRIu64 " stalled=%d changing=%d"
        " behind=%u behind_list=%s unled=%s yielding=%s\n",
        node.id, server__role_name(group.role), group.leader, group.term, group.first, group.last,
        group.durable, group.commit, group.applied.index, group.applied.keys, group.stale_ms,
        replicas.fetching, replicas.lacks_bytes, node.stalled, changing, replicas.behind,
        replicas.behind_list, replicas.unled, replicas.yielding);
    for (uint32_t n = 0; n < group.members->count; n++) {
        const struct member *member = &group.members->at[n];
        struct node_member_status progress =
            node_member_status(command->server->options.node, member->id);
        bool self = member->id == node.id;
        char uuid[SERVER_ID_CHARACTERS + 1];

        server__hex(member->uuid, uuid);
        ftk_buffer_printf(
            &text,
            "member id=%u uuid=%s voter=%d leaving=%d replaces=%u peer=%s client=%s"
            " connected=%d match=%" PRIu64 " read_replica=%d pending=%u outrun=%d"
            " standby=%d copies=%u embedded=%d lagging=%s\n",
            member->id, uuid, member->voter, member->leaving, member->replaces,
            member->peer_address, member->client_address, self || group.progress[n].connected,
            self ? group.durable : group.progress[n].match, member->read_replica, progress.pending,
            progress.outrun, member->standby && !member->read_replica,
            layout_load(node_layout(command->server->options.node), member->id).hosted,
            progress.embedded,
            progress.lagging != NULL ? name_shown(command->session, progress.lagging) : "");
    }
    server__text(command, &text, false);
}

/* These three write the error when they return false. */
static bool
take_id(struct command *command, size_t n, uint32_t *id_out)
{
    int64_t id;

    if (resp_number(command->arguments[n].bytes, &id) && id > 0 && id <= UINT32_MAX) {
        *id_out = (uint32_t)id;
        return true;
    }
    resp_error(command->out, "ERR the id of a member is a number from 1 on");
    return false;
}

static bool
take_uuid(struct command *command, size_t n, uint8_t uuid[MEMBERS_UUID_BYTES])
{
    static const char digits[] = "0123456789abcdefABCDEF";
    struct ftk_span text = command->arguments[n].bytes;
    bool sound = text.size == (size_t)2 * MEMBERS_UUID_BYTES;

    for (size_t i = 0; sound && i < text.size; i++) {
        const char *digit = memchr(digits, text.bytes[i], sizeof(digits) - 1);
        int value = digit != NULL ? (int)(digit - digits) : 0;

        sound = digit != NULL;
        uuid[i / 2] = (uint8_t)(uuid[i / 2] << 4 | (value < 16 ? value : value - 6));
    }
    if (!sound)
        resp_error(command->out, "ERR a uuid is %d hex digits", 2 * MEMBERS_UUID_BYTES);
    return sound;
}

static bool
take_address(struct command *command, size_t n, char address[MEMBERS_ADDRESS_MAX])
{
    struct ftk_span text = command->arguments[n].bytes;

    if (text.size < MEMBERS_ADDRESS_MAX) {
        memcpy(address, text.bytes, text.size);
        address[text.size] = 0;
        if (strlen(address) == text.size && members_address_is_sound(address))
            return true;
    }
    resp_error(command->out, "ERR '%.*s' is not an address such as host:7379", SERVER_QUOTE(text));
    return false;
}

static void
begin_change(struct command *command, const struct node_change *change)
{
    struct server *server = command->server;
    uint32_t id = 0;
    ftk_status rc = FTK_ANSWER(FTK_READONLY, "this node is not the leader");

    if (server->id != 0 && node_failure(server->options.node) == NULL)
        rc = node_change(server->options.node, change, &id);
    server->submitted = true;
    if (rc == FTK_OK)
        resp_integer(command->out, id);
    else if (rc == FTK_READONLY)
        server__redirect(server, command->out, (struct route){.group = change->group});
    else
        resp_error(command->out, "%s %s", rc == FTK_INUSE ? "TRYAGAIN" : "ERR",
                   ftk_error_last()->text);
}

/* A plain leader waits only briefly, because it also adds a node that is unreachable. */
static bool
plain_leader_admits(struct command *command, ftk_status identified)
{
    struct session *session = command->session;
    uint64_t now_ms = command->server->now_ms;

    if (identified == FTK_OK)
        return true;
    if (identified != FTK_WOULDBLOCK) {
        resp_error(command->out, "ERR %s", ftk_error_last()->text);
        return false;
    }
    if (!session->waiting)
        session->wait_ms = now_ms;
    command->again = now_ms - session->wait_ms < IDENTIFY_WAIT_MS;
    return !command->again;
}

/* The leader checks the secret and the release of a new node before that gets an id.
 * Returns false after writing the error, or if the command waits. */
static bool
joiner_fits(struct command *command, const struct member *joiner)
{
    struct node *node = command->server->options.node;
    struct node_group_status group;
    struct node_status self;
    struct member found;
    ftk_status rc;

    node_status(node, &self);
    if (self.id == 0 || node_failure(node) != NULL)
        return true;
    node_group_status(node, 1, &group);
    for (uint32_t n = 0; n < group.members->count; n++) {
        if (memcmp(group.members->at[n].uuid, joiner->uuid, MEMBERS_UUID_BYTES) == 0)
            return true;
    }
    if (group.role != NODE_LEADER)
        return true;
    command->server->submitted = true;
    rc = node_identify(node, joiner->peer_address, &found);
    if (!self.encrypted)
        return plain_leader_admits(command, rc);
    if (rc != FTK_OK)
        resp_error(command->out, "%s %s", rc == FTK_WOULDBLOCK ? "TRYAGAIN" : kiln_status_name(rc),
                   ftk_error_last()->text);
    return rc == FTK_OK;
}

void
server__kiln_join(struct command *command)
{
    struct node_change change = {.kind = NODE_JOIN, .group = 1};
    bool replaces = command->count == 7 && server__is(command->arguments[5].bytes, "replaces");

    change.member.read_replica =
        command->count == 6 && server__is(command->arguments[5].bytes, "readreplica");
    if (command->count != 5 && !replaces && !change.member.read_replica)
        server__syntax_error(command);
    else if (take_uuid(command, 2, change.member.uuid) &&
             take_address(command, 3, change.member.peer_address) &&
             take_address(command, 4, change.member.client_address) &&
             (!replaces || take_id(command, 6, &change.member.replaces)) &&
             joiner_fits(command, &change.member))
        begin_change(command, &change);
    command->session->waiting = command->again;
}

void
server__kiln_remove(struct command *command)
{
    struct node_change change = {.kind = NODE_REMOVE, .group = 1};

    if (take_id(command, 2, &change.member.id))
        begin_change(command, &change);
}

void
server__kiln_role(struct command *command)
{
    struct node_change change = {.kind = NODE_ROLE, .group = 1};

    change.member.read_replica = server__is(command->arguments[1].bytes, "demote");
    if (take_id(command, 2, &change.member.id))
        begin_change(command, &change);
}

void
server__kiln_transfer(struct command *command)
{
    struct node_change change = {.kind = NODE_TRANSFER_ALL, .group = 1};

    if (command->count > 3)
        server__syntax_error(command);
    else if (command->count == 2 || server__is(command->arguments[2].bytes, "0") ||
             take_id(command, 2, &change.member.id))
        begin_change(command, &change);
}

void
server__kiln_locate(struct command *command)
{
    char address[MEMBERS_ADDRESS_MAX];
    uint32_t id;

    if (!take_id(command, 2, &id) || !take_address(command, 3, address))
        return;
    command->server->submitted = true;
    if (node_locate(command->server->options.node, id, address) == FTK_OK)
        resp_status(command->out, "OK");
    else
        resp_error(command->out, "ERR %s", ftk_error_last()->text);
}

/* ---- tokens: an index for each group, in their order, with dots between them ---- */

void
server__kiln_token(struct command *command)
{
    struct ftk_buffer text = {0};

    if (!server__knows_writes(command))
        return;
    for (uint32_t n = 0; n < command->server->groups; n++)
        ftk_buffer_printf(&text, "%s%" PRIu64, n > 0 ? "." : "", command->session->groups[n].after);
    server__text(command, &text, false);
}

void
server__kiln_after(struct command *command)
{
    struct ftk_span left = command->arguments[1].bytes;
    uint32_t groups = command->server->groups;
    int64_t indexes[NODE_GROUPS_MAX];

    for (uint32_t n = 0; n < groups; n++) {
        const uint8_t *dot = memchr(left.bytes, '.', left.size);
        struct ftk_span part = {left.bytes, dot != NULL ? (size_t)(dot - left.bytes) : left.size};

        if ((dot == NULL) != (n + 1 == groups) || !resp_number(part, &indexes[n]) ||
            indexes[n] < 0) {
            resp_error(command->out, "ERR invalid token");
            return;
        }
        if (dot != NULL)
            left = (struct ftk_span){dot + 1, left.size - part.size - 1};
    }
    for (uint32_t n = 0; n < groups; n++)
        if (command->session->groups[n].after < (uint64_t)indexes[n])
            command->session->groups[n].after = (uint64_t)indexes[n];
    resp_status(command->out, "OK");
}
