/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/node/node_splits.c -- the cluster's leader begins, seals, ends and cancels splits
 * (batch/README.md).  A cluster runs one split at a time.
 *
 * The functions change a draft of the layout (node_placement.c).  Successors repeat their reports,
 * so a new leader continues where the old one stopped.
 */
#include <inttypes.h>
#include <stdio.h>

#include "ftk/number.h"
#include "protocol/partitions/partition_schema.h"
#include "replication/node/cluster_node_internal.h"

enum {
    SEALED_MS_MAX = 10000,     /* that clients may wait for a split */
    LEADERLESS_MS_MAX = 60000, /* that a split waits for a group without a leader */
    REST_MS = 600000,          /* without automatic splits, after a cancelled one */
    SIBLING_DIVISOR = 8,
};

/* ---- reports ---- */

void
splits_receive(struct node *node, const struct frame *frame)
{
    const struct layout_database *database =
        frame->number <= UINT32_MAX ? layout_find_group(&node->layout, (uint32_t)frame->number)
                                    : NULL;
    struct node_splits *splits = &node->placement.splits;
    uint32_t n = database != NULL ? layout_entry_of(database, (uint32_t)frame->number) : 0;

    if (database == NULL || n < database->partition_count || frame->reason > NODE_SPLIT_FAILED)
        return;
    n -= database->partition_count;
    if (splits->groups[n] == frame->number && splits->stages[n] >= frame->reason)
        return;
    splits->groups[n] = (uint32_t)frame->number;
    splits->stages[n] = (enum node_split_stage)frame->reason;
    splits->commits[n] = frame->commit;
    if (frame->reason == NODE_SPLIT_FAILED)
        snprintf(splits->problem, sizeof(splits->problem), "%.*s",
                 (int)min_u64(frame->bytes.size, LAYOUT_PROBLEM_MAX),
                 frame->bytes.size > 0 ? (const char *)frame->bytes.bytes : "");
    node->placement.due_ms = 0;
    node__due(node, node->now_ms + 1);
}

void
node_split_report(struct node *node, uint32_t group, enum node_split_stage stage,
                  const char *problem)
{
    const struct group *successor = group_find(node, group);
    const struct frame frame = {.kind = FRAME_SPLIT,
                                .reason = stage,
                                .number = group,
                                .commit = successor != NULL ? successor->commit : 0,
                                .bytes = {(const uint8_t *)problem, strlen(problem)}};

    node__clock(node);
    if (node->groups->lead_term != 0)
        splits_receive(node, &frame);
    else
        (void)catalog_leader_ask(node, frame);
}

/* ---- a split in flight ---- */

static const struct overview_partition *
report_of(const struct node *node, const struct layout_database *database, uint32_t n)
{
    static const struct overview_partition none;
    const struct overview_partition *report =
        overview_find(&node->reports.overview, layout_group(database, n));

    return report != NULL ? report : &none;
}

static void
split_log(const struct node *node, const struct layout_database *database, uint32_t n,
          const char *what, const char *problem)
{
    ftk_log(node->options.log, problem[0] != 0 ? FTK_LOG_WARNING : FTK_LOG_INFO,
            "the split of %s.%" PRIu32 " %s%s", database->name, n, what, problem);
}

static void
split_cancel(struct node *node, struct layout_database *database, uint32_t n, const char *problem)
{
    split_log(node, database, n, "is cancelled: ", problem);
    layout_split_cancel(database, problem);
    node->placement.splits.rest_ms = node->now_ms + REST_MS;
}

static enum node_split_stage
stage_of(const struct node *node, const struct layout_database *database, uint32_t half)
{
    const struct node_splits *splits = &node->placement.splits;

    return splits->groups[half] == database->split.successors[half].group ? splits->stages[half]
                                                                          : NODE_SPLIT_COPIES;
}

/* A move cannot begin during the split, and a repair is more urgent. */
static bool
awaits_repair(struct node *node, const struct layout_database *database)
{
    const struct layout_partition *source = &database->partitions[database->split.source];

    for (uint32_t i = 0; i < database->copies; i++) {
        if (!layout_ids_have(source->planned, database->copies, source->nodes[i]) &&
            !node__reaches(node, source->nodes[i]))
            return true;
    }
    return false;
}

/* Why the split must be cancelled; NULL: it may continue. */
static const char *
obstacle_of(struct node *node, const struct layout_database *database)
{
    const struct layout_split *split = &database->split;
    struct node_splits *splits = &node->placement.splits;
    bool is_led = report_of(node, database, split->source)->leader != 0;

    for (uint32_t half = 0; half < 2; half++) {
        if (stage_of(node, database, half) == NODE_SPLIT_FAILED)
            return splits->problem;
        is_led &= report_of(node, database, database->partition_count + half)->leader != 0;
    }
    if (splits->watched != split->successors[0].group || splits->term != node->groups->lead_term ||
        splits->seals != split->seals || (is_led && !split->seals))
        splits->alive_ms = node->now_ms;
    splits->watched = split->successors[0].group;
    splits->term = node->groups->lead_term;
    splits->seals = split->seals;
    if (split->seals && node->now_ms - splits->alive_ms > SEALED_MS_MAX)
        return "its last step has taken too long";
    if (node->now_ms - splits->alive_ms > LEADERLESS_MS_MAX)
        return "the partition or one of its halves has no leader";
    return awaits_repair(node, database) ? "a copy of the partition must be repaired first" : NULL;
}

static bool
both_reach(const struct node *node, const struct layout_database *database,
           enum node_split_stage stage)
{
    for (uint32_t half = 0; half < 2; half++) {
        if (stage_of(node, database, half) < stage ||
            stage_of(node, database, half) == NODE_SPLIT_FAILED)
            return false;
    }
    return true;
}

/* A copy whose log ends below its successor's floor may lack data, and cannot be revived.  The
 * catalog stores a floor only from revision 1 on. */
static ftk_status
split_end(const struct node *node, struct layout_database *database)
{
    const uint32_t numbers[2] = {database->split.source, database->partition_count};
    ftk_status rc = layout_split_end(database);

    for (uint32_t half = 0; rc == FTK_OK && half < 2; half++) {
        database->partitions[numbers[half]].revision++;
        database->partitions[numbers[half]].floor_index = node->placement.splits.commits[half];
    }
    return rc;
}

bool
splits_advance(struct node *node, struct layout *layout, const struct placement_nodes *members)
{
    for (uint32_t i = 0; i < layout->database_count; i++) {
        struct layout_database *database = &layout->databases[i];
        const char *obstacle;

        if (!database->split.runs)
            continue;
        if (database->split.seals && both_reach(node, database, NODE_SPLIT_COMPLETE)) {
            if (split_end(node, database) != FTK_OK)
                return false;
            split_log(node, database, database->split.source, "is complete", "");
            (void)placement_plan(layout, database, members, PLACEMENT_BALANCE);
        } else if ((obstacle = obstacle_of(node, database)) != NULL) {
            split_cancel(node, database, database->split.source, obstacle);
        } else if (!database->split.seals && both_reach(node, database, NODE_SPLIT_FOLLOWS)) {
            database->split.seals = true;
        } else {
            continue;
        }
        return true;
    }
    return false;
}

/* ---- the next split ---- */

/* Each node of the source holds the successors too, until the split ends. */
static ftk_status
room_check(struct node *node, const struct layout *layout, const struct layout_database *database,
           uint32_t n)
{
    const uint64_t bytes = report_of(node, database, n)->bytes;
    char texts[2][FTK_NUMBER_TEXT_MAX];

    for (uint32_t i = 0; i < database->copies; i++) {
        const uint32_t id = database->partitions[n].nodes[i];
        const struct overview_node *entry = overview_node_find(&node->reports.overview, id);
        const struct layout_load load = layout_load(layout, id);

        if (entry != NULL && entry->free_bytes < bytes)
            return FTK_FAIL(FTK_STATE, "it needs %s on node %" PRIu32 ", which has space for %s",
                            ftk_bytes_text(texts[0], bytes), id,
                            ftk_bytes_text(texts[1], entry->free_bytes));
        if (max_u64(load.hosted, load.planned) + 2 > placement_copies_max(node))
            return FTK_FAIL(FTK_TOOBIG, "node %" PRIu32 " can host no further copies", id);
    }
    return layout_split_check(layout, database, n);
}

/* If the last split has left nearly everything on one side, one key probably has most of it. */
static bool
is_lopsided(const struct node *node, const struct layout_database *database, uint32_t n)
{
    const struct partition_share share = layout_share(database, n);

    for (uint32_t k = 0; database->partitions[n].group != 0 && k < database->partition_count; k++) {
        const struct partition_share other = layout_share(database, k);

        if (k != n && other.modulus == share.modulus &&
            other.remainder % (share.modulus / 2) == share.remainder % (share.modulus / 2))
            return report_of(node, database, k)->bytes <
                   report_of(node, database, n)->bytes / SIBLING_DIVISOR;
    }
    return false;
}

/* The first that an operator has asked for, or else the largest that is due; or PARTITION_NONE. */
static uint32_t
source_choose(const struct node *node, const struct layout_database *database)
{
    uint64_t largest = database->split.above;
    uint32_t chosen = PARTITION_NONE;

    if (largest == 0 || node->now_ms < node->placement.splits.rest_ms ||
        database->partition_count == PARTITIONS_MAX)
        largest = UINT64_MAX;
    for (uint32_t n = 0; database->split.is_used && n < database->partition_count; n++) {
        const struct overview_partition *report = report_of(node, database, n);

        if (database->partitions[n].move.to != 0 || report->leader == 0)
            continue;
        if (database->partitions[n].wants_split)
            return n;
        if (report->bytes > largest && partition_share_may_split(layout_share(database, n)) &&
            !is_lopsided(node, database, n)) {
            largest = report->bytes;
            chosen = n;
        }
    }
    return chosen;
}

static bool
is_restoring(const struct layout_database *database)
{
    struct partition_schema_state state;

    return partition_schema_state_decode(ftk_buffer_span(&database->schema), &state) != FTK_OK ||
           state.restoring;
}

void
splits_begin(struct node *node, struct layout *layout)
{
    const uint32_t group = catalog_id_next(node_catalog(node));

    for (uint32_t i = 0; i < layout->database_count; i++) {
        if (layout->databases[i].split.runs)
            return;
    }
    for (uint32_t i = 0; i < layout->database_count && group < UINT32_MAX - 2; i++) {
        struct layout_database *database = &layout->databases[i];
        const uint32_t n = source_choose(node, database);

        if (n == PARTITION_NONE || is_restoring(database))
            continue;
        if (room_check(node, layout, database, n) != FTK_OK) {
            split_cancel(node, database, n, ftk_error_last()->text);
            continue;
        }
        layout_split_begin(database, n, group);
        split_log(node, database, n, "begins", "");
        return;
    }
}

/* ---- an operator's changes ---- */

static ftk_status
wishes_add(const struct layout *layout, struct layout_database *database, uint32_t partition)
{
    ftk_status rc = FTK_OK;

    if (partition != PARTITION_NONE && partition >= database->partition_count)
        return FTK_FAIL(FTK_NOTFOUND, "there is no partition %s.%" PRIu32, database->name,
                        partition);
    for (uint32_t n = 0; n < database->partition_count; n++) {
        if (partition != PARTITION_NONE && n != partition)
            continue;
        FTK_TRY(layout_split_check(layout, database, n));
        database->partitions[n].wants_split = true;
    }
    database->split.problem[0] = 0;
out:
    return rc;
}

ftk_status
splits_edit(struct node *node, struct layout *layout, const struct node_plan_change *change)
{
    struct layout_database *database = layout_find(layout, change->name.database);
    ftk_status rc = FTK_OK;

    if (database == NULL)
        return FTK_FAIL(FTK_NOTFOUND, "there is no partitioned database %s", change->name.database);
    database->split.is_used = true;
    if (change->kind == NODE_PLAN_SPLIT) {
        rc = wishes_add(layout, database, change->name.partition);
    } else if (change->kind == NODE_PLAN_SPLIT_CANCEL) {
        layout_split_cancel(database, "an operator has cancelled it");
        node->placement.splits.rest_ms = node->now_ms + REST_MS;
    } else if (change->split_above != 0 && change->split_above < LAYOUT_SPLIT_BYTES_MIN) {
        rc = FTK_FAIL(FTK_INVALID, "the size above which partitions split is at least 1 MiB");
    } else {
        database->split.above = change->split_above;
        node->placement.splits.rest_ms = 0;
    }
    return rc;
}
