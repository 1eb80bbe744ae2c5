/* SPDX-License-Identifier: Apache-2.0 */
/* replication/api/cluster_api_members.c -- kiln_cluster.h: members and leadership. */
#include <inttypes.h>
#include <string.h>

#include "replication/api/cluster_api_internal.h"

struct change_call {
    struct call call;
    const char *address;
    struct node_change change;
    bool identified;
    uint32_t id;
};

struct group_call {
    struct call call;
    const char *name;
    bool asks;
    kiln_group_info info;
};

struct list_call {
    struct call call;
    const char *name;
    kiln_member *members;
    uint32_t capacity, count;
};

static_assert(KILN_NODES_MAX == MEMBERS_CLUSTER_MAX, "kiln_cluster.h states the limit");

/* ---- adding and removing ---- */

static ftk_status
change_begin(struct change_call *change, struct node *node)
{
    ftk_status rc = node_change(node, &change->change, &change->id);

    if (rc == FTK_READONLY)
        return call_not_leader(node, 1);
    return rc == FTK_INUSE ? call_continue() : rc;
}

static ftk_status
role_await(struct node *node, uint32_t id)
{
    struct node_member_status member = node_member_status(node, id);

    if (member.pending == 0)
        return FTK_OK;
    if (member.outrun)
        return FTK_FAIL(FTK_WOULDBLOCK,
                        "node %" PRIu32 " cannot catch up, because new writes outrun its "
                        "snapshots: raise log_bytes_max or snapshot_bytes_per_second, or write "
                        "less",
                        id);
    return FTK_FAIL(FTK_WOULDBLOCK, "node %" PRIu32 " has not caught up yet in %" PRIu32 " groups",
                    id, member.pending);
}

static ftk_status
add_await(const struct change_call *add, struct node *node, const struct node_group_status *status)
{
    const struct member *wish = &add->change.member;
    ftk_status rc;

    if (wish->replaces != 0 && members_find(status->members, add->id)->leaving)
        return FTK_FAIL(FTK_STATE,
                        "%s cannot replace node %" PRIu32 ": it was removed, or it is embedded and "
                        "the other nodes have too few zones for that node's copies",
                        add->address, wish->replaces);
    if (wish->replaces == 0 &&
        members_find(status->members, add->id)->read_replica != wish->read_replica)
        return FTK_FAIL(FTK_STATE, "%s is already node %" PRIu32 ": %s it instead", add->address,
                        add->id, wish->read_replica ? "demote" : "promote");
    rc = role_await(node, add->id);
    if (rc == FTK_OK && members_find(status->members_committed, wish->replaces) != NULL)
        rc = FTK_ANSWER(FTK_WOULDBLOCK, "the member that is replaced has not left yet");
    return rc;
}

/* The id of the member at this address, if an earlier step or call has added it; else 0. */
static uint32_t
added_find(const struct change_call *add, const struct node_group_status *status)
{
    for (uint32_t i = 0; i < status->members->count; i++) {
        const struct member *member = &status->members->at[i];

        if (add->identified
                ? memcmp(member->uuid, add->change.member.uuid, MEMBERS_UUID_BYTES) == 0
                : status->progress[i].connected && member->id != add->change.member.replaces &&
                      strcmp(member->peer_address, add->address) == 0)
            return member->id;
    }
    return 0;
}

static ftk_status
add_step(struct call *call, struct node *node)
{
    struct change_call *add = (struct change_call *)call;
    struct member wish = add->change.member;
    struct node_group_status status;
    ftk_status rc;

    node_group_status(node, 1, &status);
    add->id = added_find(add, &status);
    if (add->id != 0)
        return add_await(add, node, &status);
    if (status.role != NODE_LEADER)
        return call_not_leader(node, 1);
    if (!add->identified) {
        if (call->owner->identifying != NULL && call->owner->identifying != call)
            return FTK_ANSWER(FTK_WOULDBLOCK, "another node is being added");
        call->owner->identifying = call;
        rc = node_identify(node, add->address, &add->change.member);
        if (rc != FTK_OK)
            return rc;
        call->owner->identifying = NULL;
        add->identified = true;
        add->change.member.replaces = wish.replaces;
        add->change.member.read_replica = wish.read_replica;
    }
    rc = change_begin(add, node);
    return rc == FTK_OK ? FTK_ANSWER(FTK_WOULDBLOCK, "the change is not committed yet") : rc;
}

static ftk_status
member_add(kiln_node *node, const char *address, struct member wish, uint32_t *id_out)
{
    struct change_call add = {
        .call.step = add_step, .address = address, .change = {NODE_JOIN, 1, wish}};
    ftk_status rc;

    if (address == NULL || !members_address_is_sound(address))
        rc = FTK_ANSWER(FTK_INVALID, "the address of the new node is not HOST:PORT");
    else
        rc = call_run(node, &add.call, node->options.timeout_ms);
    if (id_out != NULL)
        *id_out = rc == FTK_OK ? add.id : 0;
    return call_answer(node, rc);
}

kiln_status
kiln_node_add(kiln_node *node, const char *address, uint32_t replaces, uint32_t *id_out)
{
    return member_add(node, address, (struct member){.replaces = replaces}, id_out);
}

kiln_status
kiln_node_add_read_replica(kiln_node *node, const char *address, uint32_t *id_out)
{
    return member_add(node, address, (struct member){.read_replica = true}, id_out);
}

static ftk_status
role_step(struct call *call, struct node *node)
{
    struct change_call *change = (struct change_call *)call;
    const struct member *wish = &change->change.member, *member;
    struct node_group_status status;
    ftk_status rc;

    node_group_status(node, 1, &status);
    member = members_find(status.members, wish->id);
    if (member == NULL || member->read_replica != wish->read_replica) {
        rc = change_begin(change, node);
        if (rc != FTK_OK)
            return rc;
    }
    if (node_member_status(node, wish->id).read_replica != wish->read_replica)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the change is not committed yet");
    return role_await(node, wish->id);
}

static ftk_status
role_change(kiln_node *node, uint32_t id, bool read_replica)
{
    struct change_call change = {
        .call.step = role_step, .change = {NODE_ROLE, 1, {.id = id, .read_replica = read_replica}}};

    return call_run(node, &change.call, node->options.timeout_ms);
}

kiln_status
kiln_node_promote(kiln_node *node, uint32_t id)
{
    return role_change(node, id, false);
}

kiln_status
kiln_node_demote(kiln_node *node, uint32_t id)
{
    return role_change(node, id, true);
}

static ftk_status
remove_step(struct call *call, struct node *node)
{
    struct change_call *remove = (struct change_call *)call;
    uint32_t id = remove->change.member.id;
    struct node_group_status status;
    const struct member *member;
    ftk_status rc = FTK_OK;

    node_group_status(node, 1, &status);
    if (members_has_removed(status.members_committed, id))
        return FTK_OK;
    if (status.role == NODE_LEADER && status.leader == id)
        return FTK_ANSWER(FTK_STATE, "a node cannot remove itself: call this on another leader");
    member = members_find(status.members, id);
    if (member == NULL ? !members_has_removed(status.members, id) : !member->leaving)
        rc = change_begin(remove, node);
    return rc == FTK_OK ? FTK_FAIL(FTK_WOULDBLOCK, "node %" PRIu32 " has not left yet", id) : rc;
}

kiln_status
kiln_node_remove(kiln_node *node, uint32_t id)
{
    struct change_call remove = {.call.step = remove_step, .change = {NODE_REMOVE, 1, {.id = id}}};

    return call_run(node, &remove.call, node->options.timeout_ms);
}

/* ---- leadership ---- */

static bool
is_leader(const struct node_group_status *status, uint32_t group)
{
    return group == 1 ? status->role == NODE_LEADER : status->writable;
}

static kiln_member
member_export(struct node *node, const struct node_group_status *status, uint32_t n)
{
    const struct member *member = &status->members->at[n];
    kiln_member result = {.id = member->id,
                          .voter = member->voter,
                          .connected = status->progress[n].connected,
                          .read_replica = node_member_status(node, member->id).read_replica};
    struct node_group_status first;

    if (member_is_brief(member)) {
        node_group_status(node, 1, &first);
        member = members_find(first.members, member->id);
    }
    if (member != NULL) {
        memcpy(result.address, member->peer_address, KILN_ADDRESS_BYTES);
        memcpy(result.client_address, member->client_address, KILN_ADDRESS_BYTES);
    }
    return result;
}

/* `name` NULL: the first group. */
static ftk_status
status_get(struct node *node, const char *name, uint32_t *group_out,
           struct node_group_status *status_out)
{
    struct catalog_database entry = {.id = 1};
    bool found = name == NULL || catalog_find(node_catalog(node), name, &entry);

    *group_out = found ? entry.id : 1;
    node_group_status(node, *group_out, status_out);
    return found ? FTK_OK : FTK_FAIL(FTK_NOTFOUND, "this node has no database %s", name);
}

static ftk_status
info_step(struct call *call, struct node *node)
{
    struct group_call *ask = (struct group_call *)call;
    kiln_group_info *info = &ask->info;
    struct node_group_status status;
    struct node_status self;
    uint32_t group;
    ftk_status rc = status_get(node, ask->name, &group, &status);

    if (rc != FTK_OK)
        return rc;
    node_status(node, &self);
    info->id = self.id;
    info->leader = status.leader;
    info->role = is_leader(&status, group) ? KILN_LEADER : KILN_FOLLOWER;
    info->cluster_version = self.version;
    info->term = status.term;
    info->lag_ms = status.stale_ms;
    info->snapshots = self.snapshots_installed;
    for (uint32_t i = 0; i < status.members->count; i++) {
        if (status.members->at[i].voter || !members_are_large(status.members))
            info->members[info->member_count++] = member_export(node, &status, i);
    }
    return FTK_OK;
}

kiln_status
kiln_node_info(kiln_node *node, const char *database, kiln_group_info *info_inout)
{
    struct group_call ask = {.call.step = info_step, .name = database};
    size_t size = info_inout->size;
    ftk_status rc;

    if (size < sizeof(size))
        return FTK_ANSWER(FTK_INVALID, "the size of kiln_group_info is not set");
    if (database != NULL)
        FTK_TRY(catalog_name_check(database));
    FTK_TRY(call_run(node, &ask.call, 0));
    ask.info.size = size;
    memcpy(info_inout, &ask.info, size < sizeof(ask.info) ? size : sizeof(ask.info));
out:
    return rc;
}

static ftk_status
list_step(struct call *call, struct node *node)
{
    struct list_call *list = (struct list_call *)call;
    struct node_group_status status;
    uint32_t group;
    ftk_status rc = status_get(node, list->name, &group, &status);

    if (rc != FTK_OK)
        return rc;
    list->count = status.members->count;
    for (uint32_t i = 0; i < list->count && i < list->capacity; i++)
        list->members[i] = member_export(node, &status, i);
    if (list->count > list->capacity)
        rc = FTK_FAIL(FTK_TRUNCATED, "there are %" PRIu32 " members, but the array holds %" PRIu32,
                      list->count, list->capacity);
    return rc;
}

kiln_status
kiln_node_members(kiln_node *node, const char *database, kiln_member *members, uint32_t capacity,
                  uint32_t *count_out)
{
    struct list_call list = {
        .call.step = list_step, .name = database, .members = members, .capacity = capacity};
    ftk_status rc = database != NULL ? catalog_name_check(database) : FTK_OK;

    if (rc == FTK_OK)
        rc = call_run(node, &list.call, 0);
    *count_out = list.count;
    return rc;
}

static ftk_status
lead_step(struct call *call, struct node *node)
{
    struct group_call *ask = (struct group_call *)call;
    struct node_group_status status;
    struct catalog_database entry;
    struct node_status self;
    ftk_status rc = call_find(call, ask->name, &entry);

    if (rc != FTK_OK)
        return rc;
    node_group_status(node, entry.id, &status);
    if (is_leader(&status, entry.id))
        return FTK_OK;
    node_status(node, &self);
    if (ask->asks && node_member_status(node, self.id).read_replica)
        return FTK_ANSWER(FTK_STATE, "a read replica cannot lead: promote it first");
    if (ask->asks && node_member_status(node, self.id).standby)
        return FTK_ANSWER(FTK_STATE, "this node is a standby; only a voter can lead");
    if (ask->asks && call_may_ask(call))
        node_ask_lead(node, entry.id);
    (void)call_not_leader(node, entry.id);
    return call_continue();
}

kiln_status
kiln_node_lead(kiln_node *node, const char *database, uint32_t flags, uint32_t timeout_ms)
{
    struct group_call ask = {.call.step = lead_step, .name = database, .asks = flags != 0};
    ftk_status rc = database != NULL ? catalog_name_check(database) : FTK_OK;

    if (rc == FTK_OK && (flags & ~(uint32_t)KILN_LEAD_ASK) != 0)
        rc = FTK_FAIL(FTK_INVALID, "unknown flags %#x", flags);
    return rc != FTK_OK ? rc : call_run(node, &ask.call, timeout_ms);
}
