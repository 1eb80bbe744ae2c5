/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_catalog.c -- groups of databases come and go as the catalog says.
 *
 * A node acts on a catalog only when a checkpoint of the first group has it.  So the catalog that a
 * start finds is never older than the streams and directories of the databases.  A node has every
 * unpartitioned database, and the copies of partitions that the layout puts on it.  Each takes a
 * free stream of the node's log, and a start finds that stream again by its state record.
 *
 *     in the catalog --> opening (a job) --> running --> dropped --> its files are removed (a job)
 */
#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

static_assert(CATALOG_STREAM_FIRST > NODE_GROUPS_MAX && CATALOG_STREAM_END <= RFL_STREAMS_MAX,
              "databases have streams of their own");
static_assert(CATALOG_VERSION <= FRAME_VERSION_MIN,
              "a leader raises the cluster version without asking the members");

struct open_job {
    struct job job;
    struct node_machine machine;
};

struct group *
group_find(const struct node *node, uint32_t id)
{
    struct group *hint = node->group_hints[id % GROUP_HINTS];

    if (id >= 1 && id <= node->options.groups)
        return &node->groups[id - 1];
    if (hint != NULL && hint->id == id)
        return hint;
    EACH_DATABASE (node, group) {
        if (group->id == id)
            return group;
    }
    return NULL;
}

/* ---- opening ---- */

static ftk_status
group_add(struct node *node, const struct catalog_database *entry, struct group **group_out)
{
    struct group *last = node->groups, *group = NULL;
    ftk_status rc;

    *group_out = NULL;
    if (node->options.databases.open == NULL)
        return FTK_ANSWER(FTK_UNSUPPORTED, "the cluster has a database, and this node cannot");
    FTK_TRY(FTK_NEW(&group));
    if (entry->partitions == 0)
        FTK_TRY(payload_new(entry->members, &group->database.members));
    group->node = node;
    group->id = entry->id;
    group->database.entry = *entry;
    if (entry->partitions == 0)
        group->database.entry.members = payload_span(group->database.members);
    group->database.checkpoint_ms = node->now_ms;
    group->held_since = group->database.saved_at = node->appended;
    while (last->next != NULL)
        last = last->next;
    *group_out = last->next = node->group_hints[group->id % GROUP_HINTS] = group;
    group_stir(group);
    ftk_log(node->options.log, FTK_LOG_INFO, "opening %s", group_name(group).text);
    group = NULL;
out:
    ftk_free(group);
    return rc;
}

/* A copy's first configuration is not in the catalog, so it is built from its founders. */
static ftk_status
members_prepare(struct group *group)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc = FTK_OK;

    if (group->database.members != NULL)
        return FTK_OK;
    FTK_TRY(partition_founders(group, &bytes));
    FTK_TRY(payload_new(ftk_buffer_span(&bytes), &group->database.members));
    group->database.entry.members = payload_span(group->database.members);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static bool
stream_is_own(const struct group *group, uint32_t stream)
{
    struct ftk_reader record = {.left =
                                    rfl_stream_info(group->node->options.streams, stream).state};

    return catalog_owner_read(&group->database.entry, &record);
}

/* At a start: the stream that the group had; 0: none. */
static uint32_t
stream_find(const struct group *group)
{
    if (group->database.entry.stream != 0 && stream_is_own(group, group->database.entry.stream))
        return group->database.entry.stream;
    for (uint32_t stream = CATALOG_STREAM_END - 1; stream >= CATALOG_STREAM_FIRST; stream--) {
        if (stream_is_own(group, stream))
            return stream;
    }
    return 0;
}

static void
streams_list(const struct node *node, bool used[CATALOG_STREAM_END])
{
    memset(used, 0, CATALOG_STREAM_END * sizeof(bool));
    EACH_DATABASE (node, group)
        used[group->stream] = true;
    used[0] = true;
}

/* Before cluster version 4, the stream that the catalog names is always free. */
static bool
stream_take(struct group *group)
{
    uint32_t stream = group->database.entry.stream;
    bool used[CATALOG_STREAM_END];

    if (group->stream != 0)
        return true;
    streams_list(group->node, used);
    for (uint32_t next = CATALOG_STREAM_END; used[stream] && next > CATALOG_STREAM_FIRST;)
        stream = --next;
    if (used[stream])
        node__complain(group->node,
                       "cannot open %s yet: a node hosts up to %u databases and copies",
                       group->database.entry.name, CATALOG_STREAM_END - CATALOG_STREAM_FIRST);
    else
        group->stream = stream;
    return group->stream != 0;
}

static ftk_status
machine_load(const struct group *group, struct node_machine *machine_out)
{
    const struct node_databases *databases = &group->node->options.databases;
    const struct catalog_database *entry = &group->database.entry;
    uint32_t self = group->node->identity.id;
    struct members members;
    ftk_status rc = members_decode(entry->members, &members);
    bool founds = entry->seeded ? entry->founder == self : members_find(&members, self) != NULL;

    founds &= entry->since == 0;
    if (entry->members.size > MEMBERS_BYTES_MAX)
        rc = FTK_FAIL(FTK_CORRUPT, "the configuration of database %s is too large", entry->name);
    return rc != FTK_OK ? rc : databases->open(databases->context, entry, founds, machine_out);
}

static ftk_status
open_run(struct job *job)
{
    return machine_load(job->group, &((struct open_job *)job)->machine);
}

static void
open_done(struct job *job)
{
    struct group *group = job->group;
    struct node *node = job->node;

    group->machine = ((struct open_job *)job)->machine;
    if (!database_job_ended(job, false) || !node__check(node, group_open_database(group, true)))
        return;
    /* The founder asks for votes first.  After a heartbeat, most replicas are open. */
    if (group->database.entry.founder == node->identity.id &&
        consensus_role(group->consensus) == CONSENSUS_FOLLOWER)
        consensus_suspect(group->consensus, node->now_ms, (uint32_t)node->options.heartbeat_ms);
}

/* An import that timed out has removed its seed, and no other node has the contents.  The group has
 * never run: otherwise it would have a term. */
static void
seedless_turn(struct group *group)
{
    struct group_database *database = &group->database;
    struct node *node = group->node;

    if (group->consensus == NULL || !database->entry.seeded ||
        database->entry.founder != node->identity.id || group->applied.index != 0 ||
        consensus_term(group->consensus) != 0 || !node__due(node, database->retry_ms))
        return;
    node__complain(node, "dropping database %s, because its import was abandoned",
                   database->entry.name);
    database->retry_ms = node->now_ms + RETRY_MS;
    (void)node_database_drop(node, group->id);
}

/* An earlier copy of the same partition is removed first, because both have the same id.  So is the
 * stream's previous group, whose queued jobs would otherwise read the new group's entries. */
static bool
may_open(struct group *group)
{
    if (members_prepare(group) != FTK_OK || !stream_take(group))
        return false;
    for (const struct group *old = group->node->dropped; old != NULL; old = old->next) {
        if (old->id == group->id || old->stream == group->stream)
            return false;
    }
    return true;
}

static void
open_turn(struct group *group)
{
    struct open_job *open;

    if (group->machine.ops != NULL || group->database.busy ||
        !node__due(group->node, group->database.retry_ms))
        return;
    if (!may_open(group)) {
        group->database.retry_ms = group->node->now_ms + group->node->options.heartbeat_ms;
        node__due(group->node, group->database.retry_ms);
        return;
    }
    if ((open = node__job_new(group->node, sizeof(*open))) == NULL)
        return;
    open->job.run = open_run;
    open->job.done = open_done;
    group->database.busy = true;
    group__job_submit(group, &open->job, NODE_LANE_READ);
}

/* ---- dropping ---- */

static void
stream_clear(struct node *node, uint32_t stream)
{
    ftk_buffer_clear(&node->scratch);
    log_queue_state(node, (struct rfl_change){.kind = RFL_RESET, .stream = stream, .first = 1});
}

static void
group_drop(struct group **place)
{
    struct group *group = *place;
    struct node *node = group->node;

    ftk_log(node->options.log, FTK_LOG_INFO, "%s%s is dropped",
            group_is_partition(group) ? "the copy of " : "", group_name(group).text);
    revival_discard_log(group);
    *place = group->next;
    group->next = node->dropped;
    node->dropped = group;
    if (node->group_hints[group->id % GROUP_HINTS] == group)
        node->group_hints[group->id % GROUP_HINTS] = NULL;
    group->database.dropped = true;
    group->lead_term = 0;
    group_abandon(group);
    servings_drop(group);
    node->members_changed = true;
    if (group->stream != 0)
        stream_clear(node, group->stream);
    group->partition.database = NULL;
    group->partition.layout = NULL;
}

static ftk_status
remove_run(struct job *job)
{
    const struct node_databases *databases = &job->node->options.databases;

    databases->drop(databases->context, job->group->machine);
    return FTK_OK;
}

static void
remove_done(struct job *job)
{
    job->group->machine.ops = NULL;
}

static void
group_free(struct group **place)
{
    struct group *group = *place;

    *place = group->next;
    group_release(group);
    payload_drop(group->database.members);
    ftk_free(group);
}

/* A dropped group stays in memory until no job and no snapshot refers to it. */
static void
dropped_turn(struct node *node)
{
    for (struct group **place = &node->dropped, *group; (group = *place) != NULL;) {
        bool idle = group->jobs == 0 && !servings_drop(group);
        struct job *job;

        if (idle && group->machine.ops == NULL) {
            group_free(place);
            continue;
        }
        if (idle && (job = node__job_new(node, sizeof(*job))) != NULL) {
            job->run = remove_run;
            job->done = remove_done;
            group__job_submit(group, job, NODE_LANE_READ);
        }
        place = &group->next;
    }
}

/* ---- following the catalog ---- */

static bool
catalog_has(const struct node *node, const struct group *group)
{
    const struct layout_database *database = layout_find_group(&node->layout, group->id);
    struct catalog_database entry;

    if (database != NULL)
        return catalog_copy(database, layout_entry_of(database, group->id), node->identity.id,
                            &entry) &&
               entry.since == group->database.entry.since;
    return catalog_find(node_catalog(node), group->database.entry.name, &entry) &&
           entry.id == group->id;
}

/* Add the groups that the catalog has and the node lacks, and point all copies to the layout. */
static ftk_status
groups_add(struct node *node)
{
    struct ftk_reader reader = catalog_begin(node_catalog(node));
    const struct layout *layout = &node->layout;
    struct catalog_database entry;
    struct group *group;
    ftk_status rc = FTK_OK;

    while (catalog_next(&reader, &entry)) {
        if (group_find(node, entry.id) == NULL)
            FTK_TRY(group_add(node, &entry, &group));
    }
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        for (uint32_t n = 0; n < layout_entry_count(database); n++) {
            if (!catalog_copy(database, n, node->identity.id, &entry))
                continue;
            if ((group = group_find(node, entry.id)) == NULL)
                FTK_TRY(group_add(node, &entry, &group));
            group->partition.database = database;
            group->partition.layout = layout_entry(database, n);
        }
    }
out:
    return rc;
}

static void
version_raise(struct node *node)
{
    uint32_t version = catalog_version(ftk_buffer_span(&node->catalog));

    if (version <= node->identity.version)
        return;
    ftk_log(node->options.log, FTK_LOG_INFO, "the cluster is at version %" PRIu32, version);
    node->identity.version = version;
    identity_save(node);
}

void
catalog_adopt(struct node *node, struct ftk_buffer *newer)
{
    struct layout layout, old = node->layout;
    ftk_status rc = catalog_check(ftk_buffer_span(newer));

    if (rc == FTK_OK)
        rc = catalog_layout(ftk_buffer_span(newer), &layout);
    node->catalog_stale |= rc == FTK_NOMEM;
    if (rc != FTK_OK) {
        node__check(node, rc == FTK_NOMEM ? FTK_OK : rc);
        return;
    }
    ftk_buffer_release(&node->catalog);
    node->catalog = *newer;
    node->layout = layout;
    *newer = (struct ftk_buffer){0};
    version_raise(node);
    for (struct group **place = &node->groups[node->options.groups - 1].next; *place != NULL;) {
        if (catalog_has(node, *place))
            place = &(*place)->next;
        else
            group_drop(place);
    }
    if (node__check(node, groups_add(node))) {
        EACH_DATABASE (node, group) {
            if (group->consensus != NULL && partition_has_work(group))
                group_wake(group);
        }
    }
    layout_release(&old);
    node->placement.due_ms = node->yield.return_ms = 0;
    reports_hasten(node);
}

/* A group that finds no free stream has never run here, and is opened later like a new one. */
static ftk_status
groups_resume(struct node *node)
{
    ftk_status rc = FTK_OK;

    EACH_DATABASE (node, group)
        group->stream = stream_find(group);
    EACH_DATABASE (node, group) {
        bool fresh = group->stream == 0;

        if (!stream_take(group))
            continue;
        FTK_TRY(members_prepare(group));
        FTK_TRY(machine_load(group, &group->machine));
        FTK_TRY(group_open_database(group, fresh));
    }
out:
    return rc;
}

ftk_status
catalog_open(struct node *node)
{
    const struct node_databases *databases = &node->options.databases;
    bool used[CATALOG_STREAM_END];
    ftk_status rc = FTK_OK;

    if (node->identity.id == 0)
        return FTK_OK;
    FTK_TRY(machine_catalog(node->options.machine, &node->catalog));
    FTK_TRY(catalog_check(node_catalog(node)));
    FTK_TRY(catalog_layout(node_catalog(node), &node->layout));
    version_raise(node);
    FTK_TRY(groups_add(node));
    FTK_TRY(groups_resume(node));
    streams_list(node, used);
    for (uint32_t stream = CATALOG_STREAM_FIRST; stream < CATALOG_STREAM_END; stream++) {
        if (!used[stream] && rfl_stream_info(node->options.streams, stream).state.size > 0)
            stream_clear(node, stream);
    }
    if (databases->sweep != NULL)
        databases->sweep(databases->context, ftk_buffer_span(&node->catalog));
out:
    return rc;
}

void
catalog_turn(struct node *node)
{
    node->catalog_is_recent |= node->groups->fresh.index != 0 && node_catalog_is_current(node);
    node->databases_full = false;
    EACH_ACTIVE (node, group) {
        if (!group_is_database(group))
            continue;
        open_turn(group);
        seedless_turn(group);
        node->databases_full |= group->database.full || node->now_ms < group->database.full_ms;
    }
    dropped_turn(node);
    if (!node->stopped)
        reports_turn(node);
    if (!node->stopped)
        placement_turn(node);
}

void
catalog_close(struct node *node)
{
    while (node->groups != NULL && node->groups[node->options.groups - 1].next != NULL)
        group_free(&node->groups[node->options.groups - 1].next);
    while (node->dropped != NULL)
        group_free(&node->dropped);
    ftk_buffer_release(&node->catalog);
    layout_release(&node->layout);
    reports_close(node);
}

/* ---- changing the catalog ---- */

struct ftk_span
node_catalog(const struct node *node)
{
    return ftk_buffer_span(&node->catalog);
}

bool
node_catalog_is_current(const struct node *node)
{
    const struct group *first = node->groups;

    if (node->catalog_stale || node->catalog_loading || first->applied.index == 0)
        return false;
    if (first->lead_term == 0)
        return true;
    return first->applied.index >= first->lead_index &&
           (node->catalog_term != first->lead_term || first->applied.index >= node->catalog_index);
}

ftk_status
catalog_change_check(struct node *node)
{
    struct group *first = node->groups;

    if (node->stopped || first->lead_term == 0)
        return FTK_ANSWER(FTK_INUSE, "this node is not the leader");
    if (node_catalog_is_current(node) && writes_may_propose(first) && !node->log_full)
        return FTK_OK;
    node->placement.yield_ms = node->now_ms + RETRY_MS; /* moves must not starve the caller */
    return FTK_ANSWER(FTK_INUSE, "another catalog change or leadership transfer is in progress");
}

ftk_status
catalog_absence_check(const struct node *node, const char *name)
{
    struct catalog_database entry;

    if (catalog_find(node_catalog(node), name, &entry) || layout_find(&node->layout, name) != NULL)
        return FTK_FAIL(FTK_EXISTS, "database %s already exists", name);
    return FTK_OK;
}

void
catalog_propose(struct node *node, const struct ftk_buffer *next)
{
    struct group *first = node->groups;

    group_propose(first, MACHINE_CATALOG, ftk_buffer_span(next), NULL);
    node->catalog_term = first->lead_term;
    node->catalog_index = first->log.last;
}

bool
node_knows_users(const struct node *node)
{
    return node->version_greeted < CATALOG_VERSION_USERS ||
           catalog_version(node_catalog(node)) >= CATALOG_VERSION_USERS ||
           (node->groups->fresh.index != 0 && node_catalog_is_current(node));
}

ftk_status
node_users_set(struct node *node, struct ftk_span users)
{
    struct ftk_buffer next = {0};
    ftk_status rc;

    FTK_ASSERT(users_are_valid(users));
    node__clock(node);
    FTK_TRY(catalog_change_check(node));
    FTK_TRY(catalog_set_users(node_catalog(node), users, &next));
    catalog_propose(node, &next);
out:
    ftk_buffer_release(&next);
    return rc;
}

ftk_status
catalog_version_require(struct node *node)
{
    struct ftk_buffer next = {0};
    ftk_status rc = FTK_OK;

    if (node->catalog.size > 0)
        return FTK_OK;
    FTK_TRY(catalog_change_check(node));
    FTK_TRY(catalog_empty(node_catalog(node), &next));
    catalog_propose(node, &next);
    rc = FTK_ANSWER(FTK_INUSE, "the cluster version is being raised");
out:
    ftk_buffer_release(&next);
    return rc;
}

/* All members of the cluster.  Those without the first contents start as learners. */
static ftk_status
members_choose(const struct node *node, const struct catalog_database *entry,
               struct ftk_buffer *bytes)
{
    struct members members;
    uint32_t count = 0;

    members_copy(&members, group_members_committed(node->groups));
    for (uint32_t i = 0; i < members.count; i++) {
        struct member member = members.at[i];

        member.voter &= !entry->seeded || member.id == entry->founder;
        member.replaces = 0;
        member.read_replica = member.standby = member.caught_up = false;
        if (!member.leaving)
            members.at[count++] = member;
    }
    members.count = count;
    if (members_voters(&members) == 0)
        return FTK_ANSWER(FTK_INUSE, "the node that creates the database is not a voter");
    members_abridge(&members, group_members_committed(node->groups));
    members_encode(&members, bytes);
    return ftk_buffer_status(bytes);
}

static ftk_status
create_propose(struct node *node, const struct catalog_database *wish, uint32_t founder)
{
    struct ftk_buffer members = {0}, next = {0};
    struct catalog_database entry;
    ftk_status rc;

    FTK_TRY(catalog_name_check(wish->name));
    FTK_TRY(catalog_change_check(node));
    FTK_TRY(catalog_absence_check(node, wish->name));
    FTK_TRY(placement_stream_check(node));
    entry = *wish;
    entry.founder = founder;
    FTK_TRY(members_choose(node, &entry, &members));
    entry.members = ftk_buffer_span(&members);
    FTK_TRY(catalog_add(node_catalog(node), &entry, &next));
    catalog_propose(node, &next);
out:
    ftk_buffer_release(&members);
    ftk_buffer_release(&next);
    return rc;
}

static ftk_status
drop_propose(struct node *node, uint32_t id)
{
    struct ftk_buffer next = {0};
    ftk_status rc;

    if (layout_find_id(&node->layout, id) != NULL)
        return placement_drop(node, id);
    FTK_TRY(catalog_change_check(node));
    if (id < CATALOG_ID_FIRST || group_find(node, id) == NULL ||
        layout_find_group(&node->layout, id) != NULL)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "there is no database %" PRIu32, id));
    FTK_TRY(catalog_remove(node_catalog(node), id, &next));
    catalog_propose(node, &next);
out:
    ftk_buffer_release(&next);
    return rc;
}

void
catalog_asked(struct node *node, uint32_t peer, const struct frame *frame)
{
    struct catalog_database wish = {.nonce = frame->number, .seeded = frame->flags & FRAME_SEEDED};
    ftk_status rc = FTK_OK;

    if (frame->kind == FRAME_ASK_DROP && frame->number <= UINT32_MAX) {
        rc = drop_propose(node, (uint32_t)frame->number);
    } else if (frame->index == catalog_id_next(node_catalog(node)) && frame->bytes.size > 0 &&
               frame->bytes.size <= CATALOG_NAME_MAX) {
        memcpy(wish.name, frame->bytes.bytes, frame->bytes.size);
        rc = create_propose(node, &wish, peer);
    }
    if (rc == FTK_TOOBIG)
        node__complain(node, "node %" PRIu32 " cannot create a database: %s", peer,
                       ftk_error_last()->text);
}

ftk_status
catalog_leader_ask(struct node *node, struct frame frame)
{
    uint32_t leader = group_leader(node->groups);
    const struct peer *peer = leader != 0 ? peer_find(node, leader) : NULL;

    if (node->identity.id == 0)
        return FTK_ANSWER(FTK_INUSE, "this node has not been added to a cluster");
    if (peer == NULL || !link_is_ready(peer->link))
        return FTK_ANSWER(FTK_INUSE, "the cluster has no leader");
    group_send(node->groups, leader, frame);
    return FTK_OK;
}

ftk_status
node_database_create(struct node *node, const struct catalog_database *wish)
{
    node__clock(node);
    if (node->groups->lead_term != 0)
        return create_propose(node, wish, node->identity.id);
    return catalog_leader_ask(
        node, (struct frame){.kind = FRAME_ASK_CREATE,
                             .flags = wish->seeded ? FRAME_SEEDED : 0,
                             .index = catalog_id_next(node_catalog(node)),
                             .number = wish->nonce,
                             .bytes = {(const uint8_t *)wish->name, strlen(wish->name)}});
}

ftk_status
node_database_drop(struct node *node, uint32_t id)
{
    node__clock(node);
    if (node->groups->lead_term != 0)
        return drop_propose(node, id);
    return catalog_leader_ask(node, (struct frame){.kind = FRAME_ASK_DROP, .number = id});
}
