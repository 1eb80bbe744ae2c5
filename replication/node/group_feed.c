/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_feed.c -- what a leader sends each member: flow control, in bytes.
 *
 * Nothing here decides what is committed, and a frame that is lost or sent twice does no harm: each
 * names the entry before its own, and the member rejects it when it lacks that.  Then the feed
 * *probes* with empty frames until the member accepts one, and goes on from there.  A member that
 * rejects the oldest entry that the leader knows of is offered a snapshot.
 */
#include <stdlib.h>

#include "replication/node/cluster_node_internal.h"

enum {
    FRAME_AIM = 256u << 10,  /* bytes of entries in a frame, unless one alone has more */
    LOAD_AIM = 1u << 20,     /* of entries that are read back at a time */
    SPARE_MS = 4,            /* between entries for a member that the quorum does not need */
    PARTITION_SPARE_MS = 20, /* ... of a partition, which gets only a part of the writes */
    TAIL_AIM = 4u << 20,     /* of the entries that follow a snapshot */
    ALIVE_ELECTIONS = 2,
    WALL_SLACK_MS = 1000, /* by which good clocks may differ, besides an election time */
    WALL_DRIFT = 1000,    /* and they drift by one part in so many */
};

struct load_job {
    struct job job;
    struct group *group;
    uint32_t peer;
    uint64_t term, first;
    size_t count;
    struct payload **payloads;
};

static void
payloads_free(struct payload **payloads, size_t count)
{
    for (size_t i = 0; payloads != NULL && i < count; i++)
        payload_drop(payloads[i]);
    ftk_free(payloads);
}

static void
loaded_drop(struct feed *feed)
{
    payloads_free(feed->loaded, feed->loaded_count);
    feed->loaded = NULL;
    feed->loaded_count = 0;
}

struct feed *
feed_find(struct group *group, uint32_t id)
{
    uint32_t low = 0, high = group->feed_count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (group->feeds[middle].id == id)
            return &group->feeds[middle];
        if (group->feeds[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

bool
feed_is_alive(const struct group *group, const struct feed *feed)
{
    const struct peer *peer = peer_find(group->node, feed->id);

    return peer != NULL && link_is_ready(peer->link) && feed->heard_ms != NEVER &&
           (feed->quiet || group->node->now_ms - feed->heard_ms <
                               ALIVE_ELECTIONS * group->node->options.election_ms);
}

void
feeds_renew(struct group *group, uint64_t guess)
{
    const struct members *members = group_members(group);
    struct feed *feeds;
    uint32_t count = 0;

    if (!node__check(group->node, FTK_NEW_ARRAY(&feeds, members->count)))
        return;
    for (uint32_t i = 0; i < members->count; i++) {
        uint32_t id = members->at[i].id;
        struct feed *old = feed_find(group, id);

        if (id == group->node->identity.id)
            continue;
        feeds[count] = (struct feed){
            .id = id, .sent = guess, .probing = true, .beat = true, .heard_ms = NEVER};
        if (old != NULL) {
            feeds[count] = *old;
            *old = (struct feed){.id = id};
        }
        feeds[count++].voter = members->at[i].voter;
    }
    feeds_close(group);
    group->feeds = feeds;
    group->feed_count = count;
}

void
feeds_close(struct group *group)
{
    while (group->feed_count > 0)
        loaded_drop(&group->feeds[--group->feed_count]);
    ftk_free(group->feeds);
    group->feeds = NULL;
}

void
feed_answered(struct group *group, uint32_t id, const struct frame *appended)
{
    const struct node_host *host = &group->node->options.host;
    struct feed *feed = feed_find(group, id);

    if (feed == NULL)
        return;
    feed->heard_ms = group->node->now_ms;
    /* Else a member that died with its clock ahead would bear out any later jump of this one. */
    feed->wall_ms = min_u64(appended->wall_ms, host->wall_ms(host->context));
    feed->full = appended->flags & FRAME_FULL;
    feed->stalled = appended->flags & FRAME_STALLED;
    feed->behind = appended->flags & FRAME_BEHIND;
    feed->cramped = appended->flags & FRAME_CRAMPED;
    feed->is_empty = appended->index == 0;
    if (appended->rejected == 0) {
        feed->match = max_u64(feed->match, appended->index);
        feed->outrun &= feed->match < group->beat_commit;
        if (feed->match >= feed->sent) {
            feed->sent = feed->match;
            feed->probing = feed->lacks_base = false;
        }
        return;
    }
    /* The answers to frames that were under way when the probing began say nothing new. */
    if (appended->rejected <= feed->match || appended->rejected > feed->sent ||
        (feed->probing && appended->rejected != feed->sent))
        return;
    feed->probing = true;
    if (appended->rejected <= group->log.base) {
        feed->beat = !feed->lacks_base;
        feed->lacks_ms = feed->lacks_base ? feed->lacks_ms : group->node->now_ms;
        feed->lacks_base = true;
        return;
    }
    feed->sent = max_u64(feed->match, min_u64(appended->index, appended->rejected - 1));
    feed->beat = true;
}

/* An empty copy ignores a snapshot below the floor, which moves and splits raise.  Any other copy
 * must not wait: the leader may need it for a commit, and cannot have a checkpoint before that. */
static bool
offer_needs_floor(const struct group *group, const struct feed *feed)
{
    const uint64_t floor = group_is_partition(group) ? group->partition.layout->floor_index : 0;

    return group->checkpointed < floor && feed->is_empty;
}

/* A snapshot is the last checkpoint.  A new one costs less than sending and applying a long log. */
static bool
offer_waits(const struct group *group, const struct feed *feed)
{
    if (feed->lacks_base && (revival_needs_checkpoint(group) || offer_needs_floor(group, feed)))
        return true;
    return group_is_partition(group) && feed->lacks_base &&
           group->database.checkpoint_ms < feed->lacks_ms &&
           group->node->now_ms < feed->lacks_ms + REQUEST_WAIT_MS &&
           group->checkpointed < group->applied.index &&
           group_log_weight(&group->log, group->checkpointed, group->applied.index) > TAIL_AIM;
}

bool
feeds_await_checkpoint(const struct group *group)
{
    for (uint32_t i = 0; i < group->feed_count; i++) {
        if (offer_waits(group, &group->feeds[i]))
            return true;
    }
    return false;
}

bool
feeds_lag(const struct group *group)
{
    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        if (feed_is_alive(group, feed) && !feed->stalled && !feed->lacks_base &&
            (feed->behind ||
             group_log_weight(&group->log, feed->match, group->commit) > BEHIND_BYTES))
            return true;
    }
    return false;
}

/* The shard's clock never goes back, so a single clock that jumps ahead must not move it. */
uint64_t
feeds_quorum_wall_ms(const struct group *group)
{
    const struct node *node = group->node;
    const struct members *members = group_members(group);
    uint64_t own = node->options.host.wall_ms(node->options.host.context);
    uint64_t clocks[MEMBERS_MAX] = {own};
    uint32_t count = 1, majority = members_voters(members) / 2 + 1;

    for (const struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        uint64_t age_ms = node->now_ms - feed->heard_ms;

        if (feed->heard_ms != NEVER && feed->voter)
            clocks[count++] = feed->wall_ms + age_ms + age_ms / WALL_DRIFT + WALL_SLACK_MS +
                              node->options.election_ms;
    }
    qsort(clocks, count, sizeof(clocks[0]), ftk_u64_order);
    return min_u64(own, clocks[count > majority ? count - majority : 0]);
}

uint64_t
feeds_wall_ms(const struct group *group)
{
    return max_u64(feeds_quorum_wall_ms(group), clock_floor_ms(group));
}

/* A partition's entries are often further apart than half a heartbeat.  They still replace its
 * heartbeats, as long as the gaps stay far below the election timeout. */
static bool
feed_needs_beat(const struct group *group, const struct feed *feed)
{
    const struct node *node = group->node;
    uint64_t sent_gap_ms = node->options.heartbeat_ms / 2, heard_gap_ms = sent_gap_ms;

    if (group_is_partition(group) && node->options.election_ms >= 6 * node->options.heartbeat_ms &&
        node->now_ms < group->database.entry_ms + 2 * node->options.heartbeat_ms) {
        sent_gap_ms = node->options.heartbeat_ms;
        heard_gap_ms = 2 * node->options.heartbeat_ms;
    }
    /* Entries are answered only after a sync, and an empty frame at once. */
    return feed->probing || feed->heard_ms + heard_gap_ms <= node->now_ms ||
           feed->sent_ms + sent_gap_ms <= node->now_ms;
}

void
feeds_beat(struct group *group)
{
    uint64_t half_ms = group->node->options.heartbeat_ms / 2;

    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        lag_note(&feed->lag, feed->match, group->commit, group->node->now_ms);
        feed->distant = voters_is_distant(group, feed);
        if (feed->distant && !feed->probing) {
            /* Just often enough to replace the link's pings. */
            feed->beat |= (feed->told < group->commit && feed->sent == group->log.last) ||
                          feed->heard_ms + group->node->options.election_ms <=
                              group->node->now_ms + 3 * half_ms;
            continue;
        }
        feed->beat |= feed_needs_beat(group, feed);
    }
    if (group_is_current(group))
        reads_note_commit(group, group->commit);
}

/* ---- entries that are on the disk only ---- */

static ftk_status
load_run(struct job *job)
{
    struct load_job *load = (struct load_job *)job;
    ftk_status rc =
        ftk_zalloc_array(sizeof(struct payload *), load->count, (void **)&load->payloads);

    if (rc == FTK_OK)
        rc = log_load(job->node, load->group->stream, load->first, load->count, load->payloads);
    return rc;
}

static void
load_done(struct job *job)
{
    struct load_job *load = (struct load_job *)job;
    struct feed *feed = feed_find(load->group, load->peer);

    if (job->status != FTK_NOTFOUND && job->status != FTK_NOMEM)
        node__check(job->node, job->status);
    /* While it leads, its log changes at the ends only. */
    if (feed == NULL || load->group->lead_term != load->term)
        return;
    feed->loading = false;
    if (job->status != FTK_OK) {
        feed->load_ms = job->node->now_ms + job->node->options.heartbeat_ms;
        return;
    }
    feed->loaded = load->payloads;
    feed->loaded_first = load->first;
    feed->loaded_count = load->count;
    load->payloads = NULL;
}

static void
load_release(struct job *job)
{
    struct load_job *load = (struct load_job *)job;

    payloads_free(load->payloads, load->count);
}

static void
load_begin(struct group *group, struct feed *feed)
{
    const struct group_log *log = &group->log;
    struct load_job *load;

    if (feed->loading || !node__due(group->node, feed->load_ms) ||
        (load = node__job_new(group->node, sizeof(*load))) == NULL)
        return;
    loaded_drop(feed);
    load->job.run = load_run;
    load->job.done = load_done;
    load->job.release = load_release;
    load->group = group;
    load->peer = feed->id;
    load->term = group->lead_term;
    load->first = feed->sent + 1;
    while (feed->sent + load->count < log->evicted &&
           group_log_weight(log, feed->sent, feed->sent + load->count) < LOAD_AIM)
        load->count++;
    feed->loading = true;
    group__job_submit(group, &load->job, NODE_LANE_READ);
}

static const struct payload *
payload_for(const struct group *group, const struct feed *feed, uint64_t index)
{
    if (index > group->log.evicted)
        return group_log_entry(&group->log, index)->payload;
    if (index >= feed->loaded_first && index - feed->loaded_first < feed->loaded_count)
        return feed->loaded[index - feed->loaded_first];
    return NULL;
}

/* ---- sending ---- */

/* How many entries the next frame takes: they are of one term, and a configuration goes alone. */
static uint32_t
frame_count(const struct group *group, const struct feed *feed)
{
    const struct group_log *log = &group->log;
    const struct group_entry *first = group_log_entry(log, feed->sent + 1);
    size_t size = first->size;
    uint32_t count = 1;

    for (; feed->sent + count < log->last && count < CONSENSUS_ENTRIES_MAX; count++) {
        const struct group_entry *entry = group_log_entry(log, feed->sent + 1 + count);

        size += entry->size;
        if (first->type == MACHINE_NOTE || entry->type == MACHINE_NOTE)
            break;
        if (entry->term != first->term || size > FRAME_AIM ||
            payload_for(group, feed, feed->sent + 1 + count) == NULL)
            break;
    }
    return count;
}

static void
append_send(struct group *group, struct feed *feed, struct node_link *link, uint32_t count)
{
    const struct group_log *log = &group->log;
    bool current = group_is_current(group) && reads_may_vouch(group);
    struct frame frame = {.kind = FRAME_APPEND,
                          .version = link->version,
                          .group = group->id,
                          .flags = (current ? FRAME_CURRENT : 0) | (feed->quiet ? FRAME_QUIET : 0),
                          .term = group->lead_term,
                          .index = feed->sent,
                          .index_term = group_log_term(log, feed->sent),
                          .commit = group->commit,
                          .keep = group->keep,
                          .entries_term = count > 0 ? group_log_term(log, feed->sent + 1) : 0};
    size_t place;

    FTK_ASSERT(frame.index_term != 0);
    feed->sent_ms = group->node->now_ms;
    feed->told = group->commit;
    if (count == 0) {
        /* It overtakes held entries, so the member would reject it if it named them. */
        if (!feed->probing && pacing_last_held(link, group->id) != NULL) {
            frame.index = max_u64(max_u64(feed->match, log->base),
                                  min_u64(feed->sent_before, feed->sent));
            frame.index_term = group_log_term(log, frame.index);
        }
        link_send(link, frame);
        return;
    }
    feed->entries_ms = group->node->now_ms;
    feed->sent_before = feed->sent;
    place = frame_begin(&frame, &link->out);
    while (count-- > 0) {
        const struct payload *payload = payload_for(group, feed, ++feed->sent);

        FTK_ASSERT(payload->size == group_log_entry(log, feed->sent)->size);
        ftk_buffer_u8(&link->out, (uint8_t)group_log_entry(log, feed->sent)->type);
        ftk_buffer_u32(&link->out, payload->size);
        ftk_buffer_add(&link->out, payload->bytes, payload->size);
    }
    frame_end(&link->out, place);
    pacing_admit(link, group->id, place);
}

/* Partitions order their members in both ways, so that no node is in the quorum of all.  A borrower
 * syncs every entry at once anyway. */
static bool
feed_precedes(const struct group *group, const struct feed *a, const struct feed *b)
{
    if (feed_borrows(group, a) != feed_borrows(group, b))
        return feed_borrows(group, a);
    return group_is_partition(group) && group->id % 2 == 1 ? a > b : a < b;
}

/* Other voters that are at least as far make a quorum with the leader. */
static bool
feed_is_spare(const struct group *group, const struct feed *feed)
{
    const struct members *members = group_members(group);
    bool votes = feed->voter;
    uint32_t count = members_is_voter(members, group->node->identity.id);

    for (const struct feed *other = group->feeds; other < group->feeds + group->feed_count; other++)
        count += other->voter && feed_is_alive(group, other) && !other->probing && !other->full &&
                 (!votes || other->match > feed->match ||
                  (other->match == feed->match && feed_precedes(group, other, feed)));
    return count > members_voters(members) / 2;
}

/*
 * A member that the quorum does not need gets its entries in batches, and so syncs less often.  If
 * one of the others stalls, this member overtakes it after that wait, and takes its place.
 *
 * A partition's batch often has one entry.  So it also waits for the commit, which lets the member
 * sync it together with the entries of other groups (log_defer).
 */
static bool
feed_waits(struct group *group, const struct feed *feed)
{
    uint64_t wait_ms = group_is_partition(group) ? PARTITION_SPARE_MS : SPARE_MS;
    struct node *node = group->node;

    if (group_log_weight(&group->log, feed->sent, group->log.last) >= FRAME_AIM ||
        group->transfer.to == feed->id || feed_borrows(group, feed))
        return false;
    if (feed->distant)
        return !node__due(node, feed->entries_ms + node->options.heartbeat_ms);
    if (!feed_is_spare(group, feed))
        return false;
    return !node__due(node, feed->entries_ms + wait_ms) ||
           (group_is_partition(group) && feed->sent >= group->commit &&
            !node__due(node, group->database.entry_ms + node->options.heartbeat_ms));
}

static void
feed_turn(struct group *group, struct feed *feed, struct node_link *link)
{
    const struct group_log *log = &group->log;
    bool waits;

    if (feed->sent < log->base) {
        feed->sent = log->base;
        feed->beat |= !feed->probing;
        feed->probing = true;
    }
    if (feed->beat)
        append_send(group, feed, link, 0);
    if (feed->beat && feed->lacks_base && !offer_waits(group, feed))
        group_send(group, feed->id,
                   (struct frame){.kind = FRAME_OFFER,
                                  .term = group->lead_term,
                                  .index = log->base,
                                  .index_term = log->base_term,
                                  .data_bytes = serving_bytes(group)});
    feed->beat = false;
    waits = feed->sent < log->last && feed_waits(group, feed);
    while (!waits && feed->sent < log->last && !feed->probing && !feed->full && !link->out.failed &&
           link_takes_data(link, group->id) &&
           group_log_weight(log, feed->match, feed->sent) < WINDOW_BYTES) {
        if (payload_for(group, feed, feed->sent + 1) == NULL) {
            load_begin(group, feed);
            break;
        }
        append_send(group, feed, link, frame_count(group, feed));
    }
    if (feed->loaded != NULL && feed->sent + 1 >= feed->loaded_first + feed->loaded_count)
        loaded_drop(feed);
}

void
feeds_turn(struct group *group)
{
    struct feed *end = group->feeds + group->feed_count;

    group->keep = group->durable;
    for (struct feed *feed = group->feeds; feed < end; feed++)
        group->keep = min_u64(group->keep, feed->match);
    for (struct feed *feed = group->feeds; feed < end && group_may_send(group); feed++) {
        struct peer *peer;

        feed->beat |= feed->told < group->commit && feed_borrows(group, feed);
        if (!feed->beat && feed->sent == group->log.last)
            continue;
        peer = peer_find(group->node, feed->id);
        if (peer != NULL && link_is_ready(peer->link))
            feed_turn(group, feed, peer->link);
    }
}
