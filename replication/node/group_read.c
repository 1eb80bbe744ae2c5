/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/group_read.c -- reads.
 *
 * A linearizable read does not go through the log (the thesis, 6.4, "ReadIndex").  The leader, once
 * it has committed an entry of its term, notes its commit index and asks the voters, in a numbered
 * round that begins after the read came, whether they know of a later term.  When a majority does
 * not, no other leader had committed anything by then, and the read is made as soon as that index
 * is applied.  One round serves all reads that wait, and no clock is trusted.
 */
#include "replication/node/cluster_node_internal.h"

enum {
    READ_BYTES_MAX = 32u << 20, /* of requests under way */
    FIRST_ASK_MS = 3,           /* until a round is put to all voters */
    LOCAL_ELECTIONS = 4,        /* how long a local read waits for the index that it names */
    LOOP_READS_MAX = 64,        /* that the loop makes at a time, */
    LOOP_TRIES_MAX = 4,         /* and so often in a turn */
};

struct read_job {
    struct job job;
    uint32_t group;
    uint64_t wall_ms, index;
    struct queue requests;
    size_t count; /* of `reads`; when it has run, of those that are made */
    struct machine_read reads[];
};

bool
reads_submit(struct node *node, struct node_request *request)
{
    struct group *group;

    if (request->kind == NODE_READ_MORE) {
        queue_add(&node->reads_more, request);
        return true;
    }
    if (node->read_bytes >= READ_BYTES_MAX)
        return false;
    node->read_bytes += request->bytes.size + sizeof(*request);
    group = group_find(node, request->group);
    group_stir(group);
    request->index = group->answered; /* a local read too sees all that this node has answered */
    queue_add(request->kind == NODE_READ ? &group->reads : &group->reads_local, request);
    return true;
}

/* ---- jobs ---- */

static ftk_status
read_run(struct job *job)
{
    struct read_job *read = (struct read_job *)job;

    if (read->count == 0)
        return machine_reply_next(&read->requests.head->reply);
    return machine_read(job->node->options.machine, read->group, read->wall_ms, read->reads,
                        &read->count, &read->index);
}

static void read_begin(struct node *node, struct queue *requests, size_t count);

/* The machine has stopped early, after a read of `costly`.  The other clients do not wait for the
 * rest of that one's reads, and the server sees the memory of its replies before more are made. */
static void
reads_resume(struct node *node, struct queue *requests, const void *costly)
{
    struct queue parts[2] = {{0}, {0}};
    size_t counts[2] = {0, 0};

    for (struct node_request *request; (request = queue_take(requests)) != NULL;) {
        queue_add(&parts[request->client == costly], request);
        counts[request->client == costly]++;
    }
    for (int n = 0; n < 2; n++)
        if (counts[n] > 0)
            read_begin(node, &parts[n], counts[n]);
}

/* The first `count` of them are made, at `index`.  Returns the client of the last. */
static const void *
reads_finish(struct node *node, struct queue *requests, size_t count, uint64_t index)
{
    const void *client = NULL;

    node->counts.reads += count;
    for (size_t n = 0; n < count; n++) {
        struct node_request *request = queue_take(requests);

        FTK_ASSERT(index >= request->index);
        request->index = index;
        client = request->client;
        node__finish(node, request, NODE_DONE);
    }
    return client;
}

static void
read_done(struct job *job)
{
    struct read_job *read = (struct read_job *)job;
    const void *client;

    if (job->status != FTK_OK)
        node__complain(job->node, "a read failed: %s", job->error.text);
    if (job->status != FTK_OK || read->count == 0) {
        node__finish_all(job->node, &read->requests,
                         job->status == FTK_OK ? NODE_DONE : NODE_FAILED);
        return;
    }
    client = reads_finish(job->node, &read->requests, read->count, read->index);
    reads_resume(job->node, &read->requests, client);
}

/* `count` requests of a group; or, with 0, one for more of a reply. */
static void
read_begin(struct node *node, struct queue *requests, size_t count)
{
    struct read_job *read = node__job_new(node, sizeof(*read) + count * sizeof(read->reads[0]));

    if (read == NULL) {
        node__finish_all(node, requests, NODE_FAILED);
        return;
    }
    read->job.run = read_run;
    read->job.done = read_done;
    read->group = requests->head->group;
    read->wall_ms = count > 0 ? feeds_wall_ms(&node->groups[read->group - 1]) : 0;
    for (struct node_request *request = requests->head; read->count < count;
         request = request->next)
        read->reads[read->count++] = (struct machine_read){request->bytes, &request->reply};
    queue_move(&read->requests, requests);
    node__job_submit(&read->job, NODE_LANE_READ);
}

/*
 * What is in memory and little work is read by the loop itself: to hand it to a thread and back
 * costs more.  false: they are to become a job, which also meets any error again and reports it.
 */
static bool
read_on_loop(struct group *group, struct queue *requests, size_t count)
{
    struct node *node = group->node;
    struct machine_read reads[LOOP_READS_MAX];
    uint64_t index;
    size_t n = 0;

    if (count > LOOP_READS_MAX || node->loop_read_tries >= LOOP_TRIES_MAX)
        return false;
    node->loop_read_tries++;
    for (struct node_request *request = requests->head; n < count; request = request->next)
        reads[n++] = (struct machine_read){request->bytes, &request->reply};
    if (machine_read_nowait(node->options.machine, group->id, feeds_wall_ms(group), reads, count,
                            &index) != FTK_OK)
        return false;
    node->counts.reads_on_loop += count;
    reads_finish(node, requests, count, index);
    return true;
}

void
reads_more_turn(struct node *node)
{
    while (node->reads_more.head != NULL) {
        struct queue one = {0};

        queue_add(&one, queue_take(&node->reads_more));
        read_begin(node, &one, 0);
    }
}

/* ---- rounds ---- */

static bool
round_is_confirmed(struct group *group)
{
    const struct members *members = group_members(group);
    uint32_t confirmed = 1;

    for (uint32_t i = 0; i < group->feed_count; i++)
        confirmed += group->feeds[i].round == group->round && group->feeds[i].voter;
    return confirmed > members_voters(members) / 2;
}

/* Ask up to `count` voters that have not confirmed this round, but have one from `since` on. */
static uint32_t
round_ask(struct group *group, uint32_t count, uint64_t since)
{
    struct frame round = {.kind = FRAME_ROUND, .term = group->lead_term, .number = group->round};
    uint32_t asked = 0;

    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++) {
        if (asked < count && feed->round >= since && feed->round != group->round && feed->voter) {
            group_send(group, feed->id, round);
            asked++;
        }
    }
    return asked;
}

static void
round_begin(struct group *group)
{
    uint64_t index = max_u64(writes_tick_for_reads(group), group->commit);
    uint32_t needed = members_voters(group_members(group)) / 2;

    for (struct node_request *request = group->reads.head; request; request = request->next) {
        request->index = index;
        request->deadline_ms = group->node->now_ms + REQUEST_WAIT_MS;
    }
    queue_move(&group->reads_asking, &group->reads);
    group->round++;
    group->node->counts.read_rounds++;
    /* Those who made the last round's majority are asked first, and the others only if need be. */
    group->round_ms = group->node->now_ms;
    if (round_ask(group, needed, group->round - 1) == needed)
        group->round_ms += FIRST_ASK_MS;
}

void
reads_receive(struct group *group, uint32_t peer, const struct frame *frame)
{
    struct feed *feed = feed_find(group, peer);

    if (frame->kind == FRAME_ROUND && consensus_term(group->consensus) <= frame->term)
        group_send(
            group, peer,
            (struct frame){.kind = FRAME_CONFIRM, .term = frame->term, .number = frame->number});
    if (frame->kind == FRAME_CONFIRM && feed != NULL && frame->term == group->lead_term &&
        frame->number == group->round)
        feed->round = frame->number;
}

void
reads_lead_ended(struct group *group)
{
    /* Those behind the commit index wait for a tick, which may never be committed now. */
    struct queue unsure = {0};
    struct queue confirmed = group->reads_confirmed;

    group->reads_confirmed.head = NULL;
    for (struct node_request *request; (request = queue_take(&confirmed)) != NULL;)
        queue_add(request->index <= group->commit ? &group->reads_confirmed : &unsure, request);
    queue_move(&unsure, &group->reads_asking);
    queue_move(&unsure, &group->reads);
    group->reads = unsure;
}

static void
rounds_turn(struct group *group)
{
    struct node *node = group->node;

    for (int pass = 0; pass < 2 && group_is_current(group) && !node->stopped; pass++) {
        if (group->reads_asking.head != NULL && round_is_confirmed(group))
            queue_move(&group->reads_confirmed, &group->reads_asking);
        if (group->reads_asking.head == NULL && group->reads.head != NULL)
            round_begin(group);
    }
    node__finish_late(node, &group->reads_asking, NODE_NOT_LEADER);
    if (group->reads_asking.head != NULL && node__due(node, group->round_ms)) {
        round_ask(group, MEMBERS_MAX, 0);
        group->round_ms = node->now_ms + node->options.heartbeat_ms;
        node__due(node, group->round_ms);
    }
    if (group->reads.head == NULL)
        return;
    if (group->reads.head->deadline_ms == 0)
        group->reads.head->deadline_ms = node->now_ms + REQUEST_WAIT_MS;
    if (!group_takes_requests(group) || node__due(node, group->reads.head->deadline_ms))
        node__finish_all(node, &group->reads, NODE_NOT_LEADER);
}

/* ---- how far behind a member is ---- */

/* Two marks are kept besides the one reached: under load the newest is never reached. */
static void
freshness_advance(struct group *group)
{
    if (group->applied.index >= group->fresh_newest.index) {
        group->fresh = group->fresh_next = group->fresh_newest;
    } else if (group->applied.index >= group->fresh_next.index) {
        group->fresh = group->fresh_next;
        group->fresh_next = group->fresh_newest;
    }
}

/* Whether the commit index that it knows is of the present.  After a pause, frames that have waited
 * look new, and a leader has not yet noticed that there is another. */
bool
reads_may_vouch(const struct group *group)
{
    return group->node->now_ms >= group->node->dazed_ms ||
           (group->lead_term != 0 && members_voters(group_members(group)) == 1);
}

void
reads_note_commit(struct group *group, uint64_t commit)
{
    if (!reads_may_vouch(group))
        return;
    group->fresh_newest = (struct freshness){commit, group->node->now_ms};
    lag_note(&group->lag, min_u64(group->commit, group->durable), commit, group->node->now_ms);
    freshness_advance(group);
}

uint64_t
reads_stale_ms(const struct group *group, uint64_t now_ms)
{
    return group->fresh.index == 0 ? UINT64_MAX : now_ms - quiet_fresh_ms(group, group->fresh);
}

/* Those that can be made now are added to `ready`; returns how many. */
static size_t
locals_sort(struct group *group, struct queue *ready)
{
    struct node *node = group->node;
    struct queue all = {0};
    struct node_request *request;
    size_t count = 0;

    queue_move(&all, &group->reads_local);
    while ((request = queue_take(&all)) != NULL) {
        bool stale = request->stale_ms_max != 0 &&
                     reads_stale_ms(group, node->now_ms) > request->stale_ms_max;

        if (request->deadline_ms == 0)
            request->deadline_ms = node->now_ms + LOCAL_ELECTIONS * node->options.election_ms;
        if (!stale &&
            group->applied.index >= max_u64(max_u64(request->index_min, request->index), 1)) {
            queue_add(ready, request);
            count++;
        } else if (stale || node__due(node, request->deadline_ms)) {
            node__finish(node, request, NODE_STALE);
        } else {
            queue_add(&group->reads_local, request);
        }
    }
    return count;
}

void
reads_turn(struct group *group)
{
    struct queue ready = {0};
    size_t count;

    freshness_advance(group);
    rounds_turn(group);
    count = locals_sort(group, &ready);
    while (group->reads_confirmed.head != NULL &&
           group->reads_confirmed.head->index <= group->applied.index) {
        struct node_request *request = queue_take(&group->reads_confirmed);

        if (request->bytes.size == 0) { /* a barrier */
            request->index = group->applied.index;
            group->node->counts.reads++;
            node__finish(group->node, request, NODE_DONE);
        } else {
            queue_add(&ready, request);
            count++;
        }
    }
    node__finish_late(group->node, &group->reads_confirmed, NODE_NOT_LEADER);
    if (group_is_database(group)) /* a barrier: the program reads its replica itself */
        reads_finish(group->node, &ready, count, group->applied.index);
    else if (count > 0 && !read_on_loop(group, &ready, count))
        read_begin(group->node, &ready, count);
}
