/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_apply.c -- committed entries into the state machine, its checkpoints, and
 * the entries that the log can then let go.
 *
 * Entries are applied when they are committed and on this node's disk, those of all groups in one
 * job.  They leave the log when a checkpoint has them and every member and continuous backup
 * does; or, when the log is beyond its budget or the disk stays full, whether they do or not.
 */
#include <inttypes.h>

#include "replication/machine/request.h"
#include "replication/node/cluster_node_internal.h"

enum {
    YIELD_SHARE = 5,       /* of the time of a job, for which a leader then applies nothing */
    CHECKPOINT_MS = 30000, /* the longest that applied entries and chunks stay without one */
    CHECKPOINT_SHARE = 4,  /* ... or until they are this part of the log's budget */
    RELEASE_SHARE = 64,    /* less than this part of it is not worth a state record */
    SERVING_BUDGETS = 4,   /* the log may grow so far for a member that fetches a snapshot */
};

/* One group's part of a job. */
struct run {
    struct group *group;
    size_t first, count, missing; /* of the job's entries; the first `missing` are to be read */
    struct queue waiters;
    struct machine_position position;
};

struct apply_job {
    struct job job;
    struct machine_entry *entries;
    struct payload **payloads;
    struct machine_reply **replies;
    size_t count, reply_count, run_count;
    uint64_t begun_ms;
    bool applied;
    struct run runs[];
};

/* ---- apply ---- */

static ftk_status
apply_run(struct job *job)
{
    struct apply_job *apply = (struct apply_job *)job;
    const struct node_machine *machine = &job->node->groups->machine;
    ftk_status rc = FTK_OK;

    for (struct run *run = apply->runs; run < apply->runs + apply->run_count; run++) {
        if (run->missing > 0)
            FTK_TRY(log_load(job->node, run->group->id, apply->entries[run->first].index,
                             run->missing, apply->payloads + run->first));
    }
    for (size_t i = 0; i < apply->count; i++)
        apply->entries[i].bytes = payload_span(apply->payloads[i]);
    FTK_TRY(machine->ops->apply(machine->state, apply->entries, apply->count));
    apply->applied = true;
    for (struct run *run = apply->runs; run < apply->runs + apply->run_count; run++)
        FTK_TRY(machine->ops->position(machine->state, run->group->id, &run->position, NULL));
out:
    return rc;
}

bool
apply_ended(struct job *job, bool changed)
{
    struct node *node = job->node;
    bool passes = !changed && (job->status == FTK_NOSPACE || job->status == FTK_NOMEM);

    node->apply_busy = false;
    if (passes) {
        node->apply_retry_ms = node->now_ms + RETRY_MS;
        node__complain(node, "cannot write to the database, will retry: %s", job->error.text);
    } else if (node__check(node, job->status) && node->apply_full) {
        ftk_log(node->options.log, FTK_LOG_INFO, "the database is writable again");
    }
    node->apply_full = passes;
    return job->status == FTK_OK;
}

/*
 * Where applying is the bottleneck, a member that is as fast as its leader never catches up.  So
 * while one is behind, the leader rests for a fixed share of the time that it applies: that leaves
 * the member room, and however slow the member is, it cannot slow the cluster by more.
 */
static void
apply_yield(struct group *group, uint64_t begun_ms)
{
    struct node *node = group->node;
    uint64_t rest_ms = min_u64((node->now_ms - begun_ms) / YIELD_SHARE, node->options.election_ms);

    if (rest_ms > 0 && feeds_lag(group))
        node->apply_retry_ms = node->now_ms + rest_ms;
}

static void
apply_done(struct job *job)
{
    struct apply_job *apply = (struct apply_job *)job;
    bool applied = apply_ended(job, apply->applied);

    job->node->counts.applies += applied;
    for (struct run *run = apply->runs; run < apply->runs + apply->run_count; run++) {
        struct group *group = run->group;

        if (!applied) {
            queue_move(&run->waiters, &group->waiters);
            group->waiters = run->waiters;
            continue;
        }
        FTK_ASSERT(run->position.index == group->applied.index + run->count);
        group->applied = run->position;
        apply_yield(group, apply->begun_ms);
        for (size_t i = run->first; i < run->first + run->count; i++)
            job->node->catalog_stale |= apply->entries[i].type == MACHINE_CATALOG;
        for (size_t i = run->first; i < run->first + run->count; i++)
            node__observe(group, (struct node_event){.kind = NODE_APPLIED,
                                                     .index = apply->entries[i].index,
                                                     .term = apply->entries[i].term});
        node__finish_all(job->node, &run->waiters, NODE_DONE);
    }
}

static void
apply_release(struct job *job)
{
    struct apply_job *apply = (struct apply_job *)job;

    for (size_t i = 0; i < apply->count; i++)
        payload_drop(apply->payloads[i]);
}

/* Replies are held, and their clients wait, until the job ends: so it is one request's work. */
static uint64_t
work_last(const struct group *group, uint64_t last)
{
    uint64_t work = 0;

    for (const struct node_request *request = group->waiters.head;
         request != NULL && request->index <= last; request = request->next) {
        work += request->work;
        if (work > REQUEST_WORK_MAX && request->index > group->applied.index + 1)
            return request->index - 1;
    }
    return last;
}

uint64_t
apply_last(const struct group *group)
{
    uint64_t applied = group->applied.index, last = min_u64(group->commit, group->durable);
    uint64_t aim = group->node->options.apply_bytes / group->node->options.groups;

    if (last > applied + 1 && group_log_weight(&group->log, applied, last) > aim) {
        last = applied + 1;
        while (group_log_weight(&group->log, applied, last + 1) <= aim)
            last++;
    }
    return max_u64(work_last(group, last), applied);
}

/* Waiters are in the order of terms and indexes, and so are the entries that they meet here. */
static void
entry_add(struct apply_job *apply, struct run *run, uint64_t index)
{
    struct group *group = run->group;
    const struct group_entry *kept = group_log_entry(&group->log, index);
    struct machine_entry *entry = &apply->entries[apply->count];
    struct queue *waiters = &group->waiters;

    *entry = (struct machine_entry){
        .shard = group->id, .type = kept->type, .index = index, .term = kept->term};
    apply->payloads[apply->count++] = payload_share(kept->payload);
    run->count++;
    run->missing += kept->payload == NULL;
    while (waiters->head != NULL && waiters->head->term < kept->term)
        node__finish(group->node, queue_take(waiters), NODE_NOT_LEADER);
    while (waiters->head != NULL && waiters->head->term == kept->term &&
           waiters->head->index == index) {
        if (entry->reply_count++ == 0)
            entry->replies = &apply->replies[apply->reply_count];
        apply->replies[apply->reply_count++] = &waiters->head->reply;
        queue_add(&run->waiters, queue_take(waiters));
    }
}

static size_t
waiters_up_to(const struct group *group, uint64_t last)
{
    uint64_t term = group_log_term(&group->log, last);
    size_t count = 0;

    for (const struct node_request *request = group->waiters.head;
         request != NULL && (request->term < term || request->index <= last);
         request = request->next)
        count++;
    return count;
}

static bool
apply_begin(struct node *node)
{
    size_t runs = 0, entries = 0, replies = 0;
    struct apply_job *apply;

    EACH_SHARD (node, group) {
        uint64_t last = apply_last(group);

        if (last == group->applied.index)
            continue;
        runs++;
        entries += last - group->applied.index;
        replies += waiters_up_to(group, last);
    }
    if (runs == 0)
        return false;
    apply = node__job_new(node, sizeof(*apply) + runs * sizeof(struct run) +
                                    entries * (sizeof(struct machine_entry) + sizeof(void *)) +
                                    replies * sizeof(void *));
    if (apply == NULL)
        return false;
    apply->begun_ms = node->now_ms;
    apply->job.run = apply_run;
    apply->job.done = apply_done;
    apply->job.release = apply_release;
    apply->entries = (struct machine_entry *)(apply->runs + runs);
    apply->payloads = (struct payload **)(apply->entries + entries);
    apply->replies = (struct machine_reply **)(apply->payloads + entries);
    EACH_SHARD (node, group) {
        uint64_t last = apply_last(group);
        struct run *run = &apply->runs[apply->run_count];

        if (last == group->applied.index)
            continue;
        apply->run_count++;
        *run = (struct run){.group = group, .first = apply->count};
        for (uint64_t index = group->applied.index + 1; index <= last; index++)
            entry_add(apply, run, index);
    }
    FTK_ASSERT(apply->count == entries && apply->reply_count <= replies);
    node__job_submit(&apply->job, NODE_LANE_APPLY);
    return true;
}

static bool
import_begin(struct node *node)
{
    EACH_SHARD (node, group) {
        if (fetch_import(group))
            return true;
    }
    return false;
}

/* Entries and chunks of snapshots take turns. */
void
apply_turn(struct node *node)
{
    if (node->stopped || node->apply_busy || !node__due(node, node->apply_retry_ms))
        return;
    node->import_next = !node->import_next;
    if (node->import_next)
        node->apply_busy = import_begin(node) || apply_begin(node);
    else
        node->apply_busy = apply_begin(node) || import_begin(node);
    node->apply_full &= node->apply_busy;
    node->apply_since_ms = node->now_ms;
}

/* ---- checkpoints ---- */

struct checkpoint_job {
    struct job job;
    bool reads_catalog;
    struct ftk_buffer catalog;
    uint64_t applied[]; /* of each group, when it began */
};

static ftk_status
checkpoint_run(struct job *job)
{
    struct checkpoint_job *checkpoint = (struct checkpoint_job *)job;
    ftk_status rc = FTK_OK;

    if (checkpoint->reads_catalog)
        rc = machine_catalog(job->node->options.machine, &checkpoint->catalog);
    if (rc != FTK_OK)
        return rc;
    return machine_checkpoint(job->node->options.machine);
}

static void
checkpoint_release(struct job *job)
{
    ftk_buffer_release(&((struct checkpoint_job *)job)->catalog);
}

static void
checkpoint_done(struct job *job)
{
    struct checkpoint_job *checkpoint = (struct checkpoint_job *)job;
    struct node *node = job->node;

    node->checkpoint_busy = node->catalog_loading = false;
    node->catalog_stale |= checkpoint->reads_catalog && job->status != FTK_OK;
    node->checkpoint_full = job->status == FTK_NOSPACE || job->status == FTK_NOMEM;
    if (node->checkpoint_full) {
        node->checkpoint_retry_ms = node->now_ms + RETRY_MS;
        node__complain(node, "cannot write a checkpoint, will retry: %s", job->error.text);
    } else if (node__check(node, job->status)) {
        node->counts.checkpoints++;
        EACH_SHARD (node, group)
            group->checkpointed = checkpoint->applied[group->id - 1];
        if (checkpoint->reads_catalog)
            catalog_adopt(node, &checkpoint->catalog);
    }
}

void
checkpoint_turn(struct node *node)
{
    struct checkpoint_job *checkpoint;
    uint64_t weight = 0;
    bool wanted = node->checkpoint_full || node->catalog_stale;

    if (node->stopped || node->checkpoint_busy)
        return;
    EACH_SHARD (node, group) {
        weight += group_log_weight(&group->log, group->checkpointed, group->applied.index);
        weight += group->fetch.unsaved_bytes;
        wanted |= group->fetch.state == FETCH_SETTLING;
    }
    if (weight == 0) {
        node->checkpoint_ms = node->now_ms;
        node->checkpoint_at = node->appended;
    } else if (node__has_databases(node)) { /* a few entries keep all later segments of the log */
        weight = max_u64(weight, node->appended - node->checkpoint_at);
    }
    wanted = wanted || (weight > 0 && node__lacks_room(node)) ||
             weight >= node->log_budget / CHECKPOINT_SHARE + 1 ||
             node__due(node, node->checkpoint_ms + CHECKPOINT_MS);
    if (!wanted || !node__due(node, node->checkpoint_retry_ms))
        return;
    checkpoint = node__job_new(node, sizeof(*checkpoint) + node->options.groups * sizeof(uint64_t));
    if (checkpoint == NULL)
        return;
    checkpoint->job.run = checkpoint_run;
    checkpoint->job.done = checkpoint_done;
    checkpoint->job.release = checkpoint_release;
    checkpoint->reads_catalog = node->catalog_loading = node->catalog_stale;
    node->catalog_stale = false;
    EACH_SHARD (node, group) {
        checkpoint->applied[group->id - 1] = group->applied.index;
        group->fetch.unsaved_bytes = 0;
    }
    node->checkpoint_busy = true;
    node->checkpoint_at = node->appended;
    node->checkpoint_ms = node->now_ms;
    node__job_submit(&checkpoint->job, NODE_LANE_CHECKPOINT);
}

/* ---- what the log lets go ---- */

static void
cache_trim(struct group *group)
{
    const struct node_options *options = &group->node->options;
    struct group_log *log = &group->log;
    uint64_t budget = options->log_cache_bytes / options->groups;
    uint64_t index = min_u64(group->applied.index, group->keep);

    if (group_log_weight(log, log->evicted, log->last) > budget)
        index = max_u64(index, group_log_tail(log, budget));
    group_log_evict(log, min_u64(index, group->durable));
}

/* A few old entries of a quiet group would keep all segments that busy groups fill after them. */
static bool
holds_log_back(struct group *group, uint64_t keep, uint64_t safe)
{
    struct node *node = group->node;
    uint64_t budgets = servings_oldest(group) != NEVER ? SERVING_BUDGETS : 1;

    if (group->log.base == group->log.last || (safe > group->log.base && keep >= safe))
        group->held_since = node->appended;
    return node->catalog.size > 0 &&
           (node->appended - group->held_since) / budgets > node->log_budget;
}

/* The log is about to lose the entries up to `index`, which a snapshot in flight needs. */
static void
outrun_report(struct group *group, uint64_t index)
{
    for (struct feed *feed = group->feeds; feed < group->feeds + group->feed_count; feed++)
        feed->outrun |= feed->match < index && feed_is_alive(group, feed);
    node__complain(group->node,
                   "a member of %s needs another snapshot: more than %d times the "
                   "log's limit was written before it caught up; raise --log-max or "
                   "--snapshot-rate, or write less",
                   group_name(group).text, SERVING_BUDGETS);
}

void
release_turn(struct group *group)
{
    struct node *node = group->node;
    struct group_log *log = &group->log;
    uint64_t budget = node->log_budget / node->options.groups;
    uint64_t safe = min_u64(group->checkpointed, min_u64(group->commit, group->durable));
    uint64_t weight, index = min_u64(group->keep, tail_release_max(group));
    bool holds_back = holds_log_back(group, index, safe);

    cache_trim(group);
    if (!node__lacks_room(node))
        group->roomy_ms = node->now_ms;
    if (safe <= log->base)
        return;
    /* Members that are well have caught up by then.  To wait for others may be to wait for ever. */
    if (node__lacks_room(node) && node__due(node, group->roomy_ms + node->options.election_ms))
        index = safe;
    if (holds_back) {
        index = safe;
        group->held_since = node->appended;
    }
    weight = group_log_weight(log, log->base, log->last);
    if (weight > budget) {
        uint64_t forced = group_log_tail(log, budget - budget / 8);

        if (weight / SERVING_BUDGETS <= budget)
            forced = min_u64(forced, servings_oldest(group));
        if (min_u64(forced, safe) > servings_oldest(group))
            outrun_report(group, min_u64(forced, safe));
        index = max_u64(index, forced);
    }
    if (index < safe && group_log_weight(log, log->base, index) <= budget / RELEASE_SHARE)
        return;
    index = min_u64(index, safe);
    consensus_release(group->consensus, node->now_ms, index);
    group_log_forget(log, index);
    group_save(group);
    if (node->log_full)
        node->log_retry_ms = node->now_ms;
}
