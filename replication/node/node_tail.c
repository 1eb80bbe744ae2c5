/* SPDX-License-Identifier: Apache-2.0 */
/* replication/node/node_tail.c -- see node_tail.h. */
#include "replication/node/node_tail.h"

#include <inttypes.h>

#include "replication/node/cluster_node_internal.h"

enum {
    REPORTS_MAX = 8,            /* of one database; a further one replaces the oldest */
    HOLD_MS = 24 * 3600 * 1000, /* for which a silent backup keeps its entries */
    START_HOLD_MS = 30000,      /* for the reports to arrive after a start */
    READ_AIM = 4 << 20,
};

/* ---- reports ---- */

ftk_status
node_tail_report(struct node *node, const struct tail_report *report)
{
    struct tail_report *place = NULL, *oldest = NULL;
    uint64_t stored_ns = report->stored_ns;
    uint32_t count = 0;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < node->tail_report_count; i++) {
        struct tail_report *other = &node->tail_reports[i];

        if (other->database != report->database)
            continue;
        count++;
        place = other->backup == report->backup ? other : place;
        oldest = oldest == NULL || other->heard_ms < oldest->heard_ms ? other : oldest;
    }
    FTK_ASSERT(count <= REPORTS_MAX);
    if (place != NULL && stored_ns == 0) /* it has restarted, and cannot reach its store yet */
        stored_ns = place->stored_ns;
    if (place == NULL && count == REPORTS_MAX)
        place = oldest;
    if (place == NULL) {
        FTK_TRY(ftk_realloc((void **)&node->tail_reports,
                            (node->tail_report_count + 1) * sizeof(*place)));
        place = &node->tail_reports[node->tail_report_count++];
    }
    *place = *report;
    place->stored_ns = stored_ns;
    place->heard_ms = node->now_ms;
out:
    return rc;
}

void
node_tail_forget(struct node *node, uint32_t database)
{
    size_t kept = 0;

    for (size_t i = 0; i < node->tail_report_count; i++) {
        const struct tail_report *report = &node->tail_reports[i];

        if (report->database != database)
            node->tail_reports[kept++] = *report;
    }
    node->tail_report_count = kept;
}

static uint64_t
bytes_after(const struct group *group, uint64_t index)
{
    index = max_u64(index, group->log.base);
    if (index >= group->commit)
        return 0;
    return group_log_weight(&group->log, index, group->commit) -
           (group->commit - index) * GROUP_LOG_ENTRY_WEIGHT;
}

const struct tail_report *
node_tail_lag(const struct node *node, uint32_t database, uint64_t *bytes_out)
{
    const struct tail_report *worst = NULL;
    const struct group *group;

    *bytes_out = 0;
    for (size_t i = 0; i < node->tail_report_count; i++) {
        const struct tail_report *report = &node->tail_reports[i];

        if (report->database == database && (worst == NULL || report->stored_ns < worst->stored_ns))
            worst = report;
    }
    if (worst != NULL && worst->index != 0 && (group = group_find(node, database)) != NULL)
        *bytes_out = bytes_after(group, worst->index);
    return worst;
}

bool
node_tail_is_running(const struct node *node, const struct tail_report *report)
{
    enum { SILENCE_MS = 10000 }; /* a backup reports about once a second */

    return node->now_ms < report->heard_ms + SILENCE_MS;
}

/* ---- what the log keeps ---- */

uint64_t
tail_time_ns(const struct group *group)
{
    const struct node_host *host = &group->node->options.host;

    return host->wall_ns != NULL && group_is_database(group) && !group_is_partition(group)
               ? host->wall_ns(host->context)
               : 0;
}

void
tail_resume(struct group *group)
{
    if (tail_time_ns(group) != 0)
        group->database.hold_ms = group->node->now_ms + START_HOLD_MS;
}

void
tail_note_late(struct group *group, uint64_t first, uint64_t commit)
{
    struct group_log *log = &group->log;

    for (uint64_t index = max_u64(first, log->base + 1); index <= min_u64(commit, log->last);
         index++)
        log->ring[index & (log->ring_capacity - 1)].is_late = true;
}

/* The last stored entry stays too, as evidence that the log continues the backup. */
uint64_t
tail_release_max(const struct group *group)
{
    const struct node *node = group->node;
    uint64_t index = node->now_ms < group->database.hold_ms ? group->log.base : NEVER;

    for (size_t i = 0; i < node->tail_report_count; i++) {
        const struct tail_report *report = &node->tail_reports[i];

        if (report->database == group->id && report->index != 0 &&
            report->index >= group->log.base && node->now_ms < report->heard_ms + HOLD_MS)
            index = min_u64(index, report->index - 1);
    }
    return index;
}

/* ---- reading ---- */

ftk_status
node_tail_choose(struct node *node, uint32_t id, uint64_t after, struct tail *tail_out)
{
    const struct group *group = group_find(node, id);
    const struct group_log *log = &group->log;
    const uint64_t readable = min_u64(group->commit, group->durable);
    uint64_t last = after;
    ftk_status rc;

    *tail_out = (struct tail){.streams = node->options.streams, .stream = group->stream};
    if (after < log->base)
        return FTK_FAIL(FTK_GAP,
                        "the backup has the log up to entry %" PRIu64 ", but the node has "
                        "released it up to %" PRIu64 "; a higher --log-max keeps more",
                        after, log->base);
    if (after > log->last && group_is_current(group))
        return FTK_FAIL(FTK_GAP, "the backup has entries that the cluster has lost");
    if (after > readable)
        return FTK_ANSWER(FTK_WOULDBLOCK, "this node has not reached the backup's last entry");
    while (last < readable && group_log_weight(log, after, last) < READ_AIM)
        last++;
    tail_out->first = after > log->base ? after : after + 1;
    tail_out->count = last + 1 - tail_out->first;
    tail_out->after_term = group_log_term(log, after);
    tail_out->is_cut = last < readable;
    FTK_TRY(FTK_NEW_ARRAY(&tail_out->entries, tail_out->count + 1));
    for (uint64_t i = 0; i < tail_out->count; i++) {
        const struct group_entry *entry = group_log_entry(log, tail_out->first + i);

        tail_out->entries[i] = (struct tail_entry){entry->term, entry->time_ns, entry->size,
                                                   entry->type == MACHINE_CHANGES, entry->is_late};
    }
out:
    return rc;
}

struct visit {
    const struct tail *tail;
    ftk_status (*each)(void *context, uint64_t index, struct ftk_span bytes);
    void *context;
};

/* The stream of a database that is dropped meanwhile may be given to another. */
static ftk_status
entry_visit(void *context, const struct rfl_entry *entry)
{
    const struct visit *visit = context;
    const struct tail_entry *chosen = &visit->tail->entries[entry->index - visit->tail->first];

    if (entry->term != chosen->term || entry->bytes.size != chosen->size)
        return FTK_ANSWER(FTK_NOTFOUND, "the log has changed");
    return visit->each(visit->context, entry->index, entry->bytes);
}

ftk_status
node_tail_read(const struct tail *tail,
               ftk_status (*each)(void *context, uint64_t index, struct ftk_span bytes),
               void *context)
{
    struct visit visit = {tail, each, context};

    if (tail->count == 0)
        return FTK_OK;
    return rfl_stream_read(tail->streams, tail->stream, tail->first, tail->first + tail->count - 1,
                           entry_visit, &visit);
}
