/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_reports.c -- reports of partition leaders, and the overview made of them.
 *
 * A node sends the cluster's leader one report for all partitions that it leads, with the epoch of
 * its catalog and its free space.  It sends a changed report at most once per election time, and
 * any other every few election times.  Free space alone does not count as a change.  A new leader,
 * configuration, catalog or schema is reported at once.
 * Reports are not stored: a new leader of the cluster gets them all again.  Bytes:
 * docs/internals/wire.md.
 */
#include "ftk/checksum.h"
#include "replication/node/cluster_node_internal.h"

enum {
    REPEAT_ELECTIONS = 5, /* until an unchanged report is sent again */
    STALE_ELECTIONS = 15, /* until a partition without reports counts as leaderless */
    IS_VOTER = 1,
    IS_ALIVE = 2,
    IS_LAGGING = 4,
    IS_REACHABLE = 1,
    IS_FULL = 2,
};

/* ---- bytes ---- */

static void
partition_write(const struct overview_partition *partition, struct ftk_buffer *bytes)
{
    const uint64_t numbers[] = {
        partition->group, partition->leader,   partition->term,           partition->commit,
        partition->bytes, partition->revision, partition->schema_version, partition->member_count};

    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        ftk_buffer_varint(bytes, numbers[i]);
    for (uint32_t i = 0; i < partition->member_count; i++) {
        const struct overview_member *member = &partition->members[i];

        ftk_buffer_varint(bytes, member->id);
        ftk_buffer_u8(bytes, (member->voter ? IS_VOTER : 0) | (member->alive ? IS_ALIVE : 0) |
                                 (member->lags ? IS_LAGGING : 0));
        ftk_buffer_varint(bytes, member->lag);
    }
}

static uint64_t
number_read(struct ftk_reader *reader, uint64_t max)
{
    uint64_t number = ftk_reader_varint(reader);

    reader->failed |= number > max;
    return reader->failed ? 0 : number;
}

static void
partition_read(struct ftk_reader *reader, struct overview_partition *partition)
{
    *partition = (struct overview_partition){.group = (uint32_t)number_read(reader, UINT32_MAX)};
    partition->leader = (uint32_t)number_read(reader, UINT32_MAX);
    partition->term = number_read(reader, CONSENSUS_NUMBER_MAX);
    partition->commit = number_read(reader, CONSENSUS_NUMBER_MAX);
    partition->bytes = ftk_reader_varint(reader);
    partition->revision = (uint32_t)number_read(reader, UINT32_MAX);
    partition->schema_version = ftk_reader_varint(reader);
    partition->member_count = (uint32_t)number_read(reader, OVERVIEW_MEMBERS_MAX);
    for (uint32_t i = 0; i < partition->member_count; i++) {
        struct overview_member *member = &partition->members[i];
        uint8_t flags;

        member->id = (uint32_t)number_read(reader, UINT32_MAX);
        flags = ftk_reader_u8(reader);
        member->voter = flags & IS_VOTER;
        member->alive = flags & IS_ALIVE;
        member->lags = flags & IS_LAGGING;
        member->lag = ftk_reader_varint(reader);
    }
}

/* ---- the collected reports ---- */

static uint32_t
partition_search(const struct overview *overview, uint32_t group)
{
    uint32_t low = 0, high = overview->partition_count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (overview->partitions[middle].group < group)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct overview_partition *
overview_find(const struct overview *overview, uint32_t group)
{
    uint32_t at = partition_search(overview, group);

    return at < overview->partition_count && overview->partitions[at].group == group
               ? &overview->partitions[at]
               : NULL;
}

struct overview_node *
overview_node_find(const struct overview *overview, uint32_t id)
{
    for (uint32_t i = 0; i < overview->node_count; i++) {
        if (overview->nodes[i].id == id)
            return &overview->nodes[i];
    }
    return NULL;
}

bool
overview_is_full(const struct overview *overview, uint32_t id)
{
    const struct overview_node *entry = overview_node_find(overview, id);

    return entry != NULL && entry->full;
}

static struct overview_node
node_unknown(uint32_t id)
{
    return (struct overview_node){
        .id = id, .free_bytes = UINT64_MAX, .repair_ms = NEVER, .down_ms = NEVER};
}

static bool
nodes_resize(struct overview *overview, uint32_t count)
{
    if (count > overview->node_count &&
        ftk_realloc((void **)&overview->nodes, count * sizeof(*overview->nodes)) != FTK_OK)
        return false;
    overview->node_count = count;
    return true;
}

/* On the cluster's leader: list the current members.  A new term begins without knowledge. */
static bool
nodes_renew(struct node *node)
{
    const struct members *members = group_members(node->groups);
    struct overview *overview = &node->reports.overview;
    struct overview_node nodes[MEMBERS_CLUSTER_MAX];

    FTK_ASSERT(node->groups->lead_term != 0);
    if (node->reports.lead_term != node->groups->lead_term)
        overview->node_count = 0;
    node->reports.lead_term = node->groups->lead_term;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct overview_node *known = overview_node_find(overview, members->at[i].id);

        nodes[i] = known != NULL ? *known : node_unknown(members->at[i].id);
        nodes[i].reachable = node__reaches(node, nodes[i].id);
    }
    if (!nodes_resize(overview, members->count))
        return false;
    memcpy(overview->nodes, nodes, members->count * sizeof(*nodes));
    return true;
}

/* Without memory the report is lost, as any frame may be. */
static void
partition_store(struct node *node, struct overview_partition report)
{
    struct overview *overview = &node->reports.overview;
    uint32_t at = partition_search(overview, report.group);

    if (layout_find_group(&node->layout, report.group) == NULL)
        return;
    if (overview_find(overview, report.group) == NULL) {
        if (overview->partition_count == node->reports.capacity) {
            uint32_t capacity = 2 * node->reports.capacity + 16;

            if (ftk_realloc((void **)&overview->partitions, capacity * sizeof(report)) != FTK_OK)
                return;
            node->reports.capacity = capacity;
        }
        memmove(overview->partitions + at + 1, overview->partitions + at,
                (overview->partition_count++ - at) * sizeof(report));
        overview->partitions[at] = (struct overview_partition){.group = report.group};
    }
    if (report.term < overview->partitions[at].term)
        return;
    report.heard_ms = node->now_ms;
    overview->partitions[at] = report;
}

static bool
partitions_store(struct node *node, struct ftk_reader reader)
{
    while (!reader.failed && reader.left.size > 0) {
        struct overview_partition report;

        partition_read(&reader, &report);
        if (!reader.failed)
            partition_store(node, report);
    }
    return !reader.failed;
}

/* Read what a report says about its sender. */
static void
sender_store(struct node *node, uint32_t from, const struct frame *frame, struct ftk_reader *reader)
{
    struct overview *overview = &node->reports.overview;
    const uint64_t free_bytes = ftk_reader_varint(reader);
    const uint64_t repair_ms = number_read(reader, INT64_MAX);
    struct overview_node *entry;

    if (node->reports.lead_term != frame->term || overview_node_find(overview, from) == NULL)
        (void)nodes_renew(node);
    entry = overview_node_find(overview, from);
    if (entry == NULL || reader->failed)
        return;
    entry->reported = true;
    entry->full = frame->flags & FRAME_NO_SPACE;
    entry->free_bytes = free_bytes;
    entry->repair_ms = frame->flags & FRAME_EMBEDDED ? NEVER : repair_ms;
    entry->down_ms = NEVER;
}

static bool
report_take(struct node *node, uint32_t from, const struct frame *frame)
{
    struct overview *overview = &node->reports.overview;
    struct ftk_reader reader = {.left = frame->bytes};

    if (from != node->identity.id) {
        struct peer *peer = peer_find(node, from);

        peer->epoch = max_u64(peer->epoch, frame->number);
        peer->embedded = frame->flags & FRAME_EMBEDDED;
    }
    if (node->groups->lead_term == 0 || node->groups->lead_term != frame->term)
        return true;
    for (uint32_t i = 0; i < overview->partition_count; i++) {
        if (overview->partitions[i].leader == from)
            overview->partitions[i].leader = 0;
    }
    sender_store(node, from, frame, &reader);
    placement_hasten(node);
    return partitions_store(node, reader);
}

/* Forget dropped databases, and on the cluster's leader also leaders that have fallen silent. */
static void
overview_renew(struct node *node)
{
    struct overview *overview = &node->reports.overview;
    bool leads = node->groups->lead_term != 0;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < overview->partition_count; i++) {
        struct overview_partition *partition = &overview->partitions[i];

        if (leads && partition->leader != 0 &&
            (!node__reaches(node, partition->leader) ||
             node->now_ms > partition->heard_ms + STALE_ELECTIONS * node->options.election_ms))
            partition->leader = 0;
        if (layout_find_group(&node->layout, partition->group) != NULL)
            overview->partitions[kept++] = *partition;
    }
    overview->partition_count = kept;
    if (!leads || !nodes_renew(node))
        return;
    node->reports.arrived = true;
    node->reports.arrived_ms = node->now_ms;
}

const struct overview *
node_overview(struct node *node)
{
    struct node_reports *reports = &node->reports;

    node__clock(node);
    if (reports->renewed_ms != node->now_ms || reports->lead_term < node->groups->lead_term)
        overview_renew(node);
    reports->renewed_ms = node->now_ms;
    reports->overview.age_ms = reports->arrived ? node->now_ms - reports->arrived_ms : UINT64_MAX;
    reports->wanted |= reports->overview.age_ms > OVERVIEW_FRESH_MS / 2;
    return &reports->overview;
}

static void
overview_send(struct node *node, uint32_t to)
{
    const struct overview *overview = node_overview(node);
    const struct node_link *link = peer_find(node, to)->link;
    struct ftk_buffer bytes = {0};

    if (!link_is_ready(link))
        return;
    for (uint32_t i = 0; i < overview->node_count; i++) {
        const struct overview_node *entry = &overview->nodes[i];

        ftk_buffer_varint(&bytes, entry->id);
        ftk_buffer_u8(&bytes, (entry->reachable ? IS_REACHABLE : 0) | (entry->full ? IS_FULL : 0));
        ftk_buffer_varint(&bytes, entry->free_bytes);
        ftk_buffer_varint(&bytes, entry->repair);
        ftk_buffer_varint(&bytes, entry->repair_in_ms);
    }
    for (uint32_t i = 0; i < overview->partition_count && bytes.size < (1u << 20); i++)
        partition_write(&overview->partitions[i], &bytes);
    if (!bytes.failed)
        group_send(node->groups, to,
                   (struct frame){.kind = FRAME_OVERVIEW,
                                  .number = overview->node_count,
                                  .bytes = ftk_buffer_span(&bytes)});
    ftk_buffer_release(&bytes);
}

static bool
overview_take(struct node *node, const struct frame *frame)
{
    struct overview *overview = &node->reports.overview;
    struct ftk_reader reader = {.left = frame->bytes};

    if (frame->number > MEMBERS_CLUSTER_MAX)
        return false;
    if (node->groups->lead_term != 0 || !nodes_resize(overview, (uint32_t)frame->number))
        return true;
    for (uint32_t i = 0; i < overview->node_count; i++) {
        struct overview_node *entry = &overview->nodes[i];
        uint8_t flags;

        *entry = node_unknown((uint32_t)number_read(&reader, UINT32_MAX));
        flags = ftk_reader_u8(&reader);
        entry->reachable = flags & IS_REACHABLE;
        entry->full = flags & IS_FULL;
        entry->free_bytes = ftk_reader_varint(&reader);
        entry->repair = (enum overview_repair)number_read(&reader, REPAIR_STATES - 1);
        entry->repair_in_ms = number_read(&reader, INT64_MAX);
    }
    node->reports.arrived = true;
    node->reports.arrived_ms = node->now_ms;
    return partitions_store(node, reader);
}

ftk_status
reports_receive(struct node *node, uint32_t from, const struct frame *frame)
{
    bool valid = frame->group == 1;

    if (valid && frame->kind == FRAME_ASK_SCHEMA)
        placement_schema_asked(node, frame);
    else if (valid && frame->kind == FRAME_REPORT)
        valid = report_take(node, from, frame);
    else if (valid && frame->kind == FRAME_OVERVIEW)
        valid = overview_take(node, frame);
    else if (valid && node->groups->lead_term != 0)
        overview_send(node, from);
    return valid ? FTK_OK : FTK_ANSWER(FTK_CORRUPT, "a report about partitions is malformed");
}

/* ---- this node's report ---- */

static void
group_describe(struct group *group, struct ftk_buffer *bytes)
{
    const struct members *members = group_members_committed(group);
    struct overview_partition report = {
        .group = group->id,
        .leader = group->node->identity.id,
        .term = group->lead_term,
        .commit = group->commit,
        .bytes = group->machine.ops->data_bytes(group->machine.state),
        .revision = members->revision,
        .member_count = (uint32_t)min_u64(members->count, OVERVIEW_MEMBERS_MAX),
        .schema_version = group->partition.schema_version};

    for (uint32_t i = 0; i < report.member_count; i++) {
        const struct feed *feed = feed_find(group, members->at[i].id);
        bool self = members->at[i].id == report.leader;
        uint64_t match = self ? group->commit : feed != NULL ? feed->match : 0;

        report.members[i] =
            (struct overview_member){.id = members->at[i].id,
                                     .voter = members->at[i].voter,
                                     .alive = self || (feed != NULL && feed_is_alive(group, feed)),
                                     .lag = group->commit - min_u64(match, group->commit),
                                     .lags = feed != NULL && feed_lags(group, feed)};
    }
    partition_write(&report, bytes);
}

static bool
lacks_space(const struct node *node)
{
    EACH_DATABASE (node, group) {
        if (group->shortage.lacks_bytes > 0 || node->now_ms < group->shortage.again_ms)
            return true;
    }
    return node__lacks_room(node);
}

static void
report_turn(struct node *node, uint32_t leader)
{
    struct node_reports *reports = &node->reports;
    bool leads = leader == node->identity.id;
    struct frame frame = {.kind = FRAME_REPORT,
                          .flags = (node->options.embedded ? FRAME_EMBEDDED : 0) |
                                   (lacks_space(node) ? FRAME_NO_SPACE : 0),
                          .term = reports->term,
                          .number = catalog_epoch(node_catalog(node))};
    struct ftk_buffer bytes = {0};
    size_t head;
    uint64_t hash;

    ftk_buffer_varint(&bytes, node__free_bytes(node));
    ftk_buffer_varint(&bytes, node->options.repair_ms);
    head = bytes.size;
    EACH_DATABASE (node, group) {
        if (!group_is_partition(group) || group->database.writer_term == 0)
            continue;
        quiet_credit(group);
        group_describe(group, &bytes);
    }
    frame.bytes = ftk_buffer_span(&bytes);
    hash = frame.flags + ftk_checksum(bytes.size > head ? bytes.bytes + head : NULL,
                                      bytes.size > head ? bytes.size - head : 0, reports->term);
    if (!bytes.failed && (hash != reports->hash || node->now_ms >= reports->repeat_ms)) {
        if (leads)
            (void)report_take(node, leader, &frame);
        else
            group_send(node->groups, leader, frame);
        reports->hash = hash;
        reports->repeat_ms = node->now_ms + REPEAT_ELECTIONS * node->options.election_ms;
    }
    ftk_buffer_release(&bytes);
}

/* An embedded node cannot be asked for its status, so every peer must know that it is one.  A
 * report of the term 0 says nothing else. */
static void
introduce_turn(struct node *node)
{
    if (!node->options.embedded || node->now_ms < node->reports.introduce_ms)
        return;
    node->reports.introduce_ms = node->now_ms + node->options.heartbeat_ms;
    for (struct peer *peer = node->peers; peer < node->peers + node->peer_end; peer++) {
        if (!link_is_ready(peer->link) || peer->link->introduced)
            continue;
        peer->link->introduced = true;
        link_send(peer->link,
                  (struct frame){.kind = FRAME_REPORT, .group = 1, .flags = FRAME_EMBEDDED});
    }
}

void
reports_hasten(struct node *node)
{
    node->reports.due_ms = min_u64(node->reports.due_ms, node->now_ms + 1);
    node->reports.repeat_ms = 0;
    node__due(node, node->reports.due_ms);
}

void
reports_turn(struct node *node)
{
    struct node_reports *reports = &node->reports;
    bool needed = node->layout.database_count > 0 || node->options.embedded;
    uint32_t leader = needed || reports->wanted ? group_leader(node->groups) : 0;
    bool leads = leader == node->identity.id;

    introduce_turn(node);
    if (leader == 0 || !node__reaches(node, leader) || !group_may_send(node->groups))
        return;
    if (reports->wanted && node__due(node, reports->ask_ms)) {
        reports->wanted = false;
        reports->ask_ms = node->now_ms + OVERVIEW_FRESH_MS / 2;
        if (!leads)
            group_send(node->groups, leader, (struct frame){.kind = FRAME_ASK_OVERVIEW});
    }
    if (!needed || (reports->term == consensus_term(node->groups->consensus) &&
                    !node__due(node, reports->due_ms)))
        return;
    reports->term = consensus_term(node->groups->consensus);
    reports->due_ms = node->now_ms + node->options.election_ms;
    report_turn(node, leader);
}

ftk_status
node_schema_report(struct node *node, uint32_t id, uint64_t version)
{
    struct group *group = group_find(node, id);

    if (group == NULL || !group_is_partition(group))
        return FTK_ANSWER(FTK_NOTFOUND, "this node has no copy of the partition");
    if (group->partition.schema_version != version) {
        group->partition.schema_version = version;
        node__clock(node);
        reports_hasten(node);
    }
    return FTK_OK;
}

void
reports_close(struct node *node)
{
    ftk_free(node->reports.overview.partitions);
    ftk_free(node->reports.overview.nodes);
}
