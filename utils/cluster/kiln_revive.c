/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_revive.c -- kiln cluster revive.
 *
 * The command asks each copy of a partition for the end of its log, and chooses the most advanced
 * as Raft's election would.  The cluster's leader checks that there is no quorum, and stores the
 * revival (replication/node/node_revival.c).
 */
#include <inttypes.h>
#include <string.h>

#include "ftk/clock.h"
#include "protocol/partitions/partition_claim.h"
#include "utils/cluster/kiln_cluster_job.h"
#include "utils/cluster/kiln_placement.h"

/* A reply to KILN.CLUSTER COPY. */
struct copy {
    uint64_t revivals, reported, opening, last, last_term, writable, unfilled;
};

struct revival {
    struct utils_job job;
    struct partition_map map;
    bool is_silent[PARTITION_MAP_NODES_MAX]; /* of the map's nodes; each is waited for once */
    bool changes;                            /* otherwise it only reports */
    bool is_named;                           /* the user has named one partition */
    uint32_t count;                          /* of the partitions without a quorum */

    /* Of the current partition. */
    char name[PARTITION_NAME_BYTES];
    const struct partition_map_copies *places;
    struct copy copies[PARTITION_MAP_COPIES_MAX];
    uint32_t best;
};

static void
copy_parse(kiln_reply *reply, struct copy *copy_out)
{
    static const struct utils_field fields[] = {
        UTILS_FIELD_NUMBER(copy, revivals),  UTILS_FIELD_NUMBER(copy, reported),
        UTILS_FIELD_NUMBER(copy, opening),   UTILS_FIELD_NUMBER(copy, last),
        UTILS_FIELD_NUMBER(copy, last_term), UTILS_FIELD_NUMBER(copy, writable),
        UTILS_FIELD_NUMBER(copy, unfilled),  {NULL, 0, 0}};

    *copy_out = (struct copy){0};
    utils_fields_take(utils_reply_text(reply), '=', fields, copy_out);
}

static const struct partition_map_node *
node_of(const struct revival *revival, uint32_t i)
{
    return &revival->map.nodes[revival->places->at[i]];
}

/* Only a node that does not reply is silent.  A refusal is an error, because that node is not lost,
 * and may have the most advanced copy. */
static int
copy_ask(struct revival *revival, uint32_t i)
{
    const struct client_channel *model = &revival->job.remote.channel;
    struct client_channel channel = {.client = model->client, .wait_ms = model->wait_ms};
    ftk_status rc =
        client_node_ask(&channel, node_of(revival, i)->address,
                        CLIENT_WORDS("KILN.CLUSTER", "COPY", revival->name), KILN_REPLY_BYTES);
    bool is_silent = rc == FTK_IO && channel.reply == NULL;
    int result = UTILS_OK;

    revival->is_silent[revival->places->at[i]] = is_silent;
    if (rc == FTK_OK)
        copy_parse(channel.reply, &revival->copies[i]);
    else if (!is_silent)
        result = utils_complain(revival->job.call, "%s", ftk_error_last()->text);
    client_channel_close(&channel);
    return result;
}

static bool
is_ahead(const struct copy *a, const struct copy *b)
{
    if (a->last == 0 || b->last == 0)
        return a->last > b->last;
    if (a->unfilled != b->unfilled)
        return b->unfilled;
    return a->last_term != b->last_term ? a->last_term > b->last_term : a->last > b->last;
}

/* *works_out: the partition has a leader, or the copies to elect one. */
static int
copies_ask(struct revival *revival, bool *works_out)
{
    uint32_t count = revival->places->count, filled = 0;
    int result = UTILS_OK;

    *works_out = false;
    revival->best = 0;
    for (uint32_t i = 0; i < count && result == UTILS_OK; i++) {
        struct copy *copy = &revival->copies[i];

        *copy = (struct copy){0};
        if (!revival->is_silent[revival->places->at[i]])
            result = copy_ask(revival, i);
        if (copy->opening)
            result = utils_complain(revival->job.call,
                                    "node %" PRIu32 " is still opening its copy of %s; try again",
                                    node_of(revival, i)->id, revival->name);
        filled += copy->last != 0;
        *works_out |= copy->writable != 0;
        revival->best = is_ahead(copy, &revival->copies[revival->best]) ? i : revival->best;
    }
    *works_out |= filled > count / 2;
    return result;
}

static int
plan_ask(struct revival *revival, bool dry_run)
{
    const struct copy *best = &revival->copies[revival->best];
    const char *id = UTILS_WORD(node_of(revival, revival->best)->id);
    const char *revivals = UTILS_WORD(best->revivals);

    return utils_job_ask(
        &revival->job, dry_run,
        dry_run
            ? CLIENT_TEXTS("KILN.CLUSTER", "PLAN", "DRYRUN", "REVIVE", revival->name, id, revivals)
            : CLIENT_TEXTS("KILN.CLUSTER", "PLAN", "REVIVE", revival->name, id, revivals));
}

/* Only the cluster's leader has the last report of the partition's leader. */
static int
loss_print(struct revival *revival)
{
    uint64_t last = revival->copies[revival->best].last;
    struct copy known;
    int result =
        utils_job_ask(&revival->job, true, CLIENT_TEXTS("KILN.CLUSTER", "COPY", revival->name));

    if (result != UTILS_OK)
        return result;
    copy_parse(revival->job.remote.channel.reply, &known);
    printf("partition %s has no quorum\n", revival->name);
    for (uint32_t i = 0; i < revival->places->count; i++) {
        printf("  node %" PRIu32 ": ", node_of(revival, i)->id);
        if (revival->is_silent[revival->places->at[i]])
            printf("does not respond; its copy is deleted if it returns\n");
        else
            printf("has the log up to entry %" PRIu64 "; %s\n", revival->copies[i].last,
                   i == revival->best ? "it is the survivor" : "it gets the survivor's copy");
    }
    if (known.reported > last)
        printf("  lost: the commits of the entries %" PRIu64 " to %" PRIu64
               ", and any later ones\n",
               last + 1, known.reported);
    else
        printf("  may be lost: any commits after entry %" PRIu64 "; the cluster knows of none\n",
               last);
    return UTILS_OK;
}

static int
survivor_await(struct revival *revival)
{
    const struct copy *copy = &revival->copies[revival->best];
    uint64_t before = copy->revivals;
    int result;

    while ((result = copy_ask(revival, revival->best)) == UTILS_OK &&
           (copy->revivals == before || !copy->writable)) {
        FTK_FAIL(FTK_TIMEOUT, "the revival of %s is stored, but node %" PRIu32 " does not lead yet",
                 revival->name, node_of(revival, revival->best)->id);
        if (ftk_clock_ns() >= revival->job.deadline_ns)
            return utils_job_unfinished(&revival->job);
        ftk_clock_sleep_ns(UTILS_LOOK_EVERY_NS);
    }
    if (result == UTILS_OK)
        printf("  revived on node %" PRIu32 "\n", node_of(revival, revival->best)->id);
    return result;
}

/* *is_lost_inout is set if the partition has no survivor. */
static int
partition_revive(struct revival *revival, struct partition_name name, bool *is_lost_inout)
{
    const struct copy *best;
    bool works;
    int result;

    partition_name_format(&name, revival->name);
    revival->places = &revival->map.partitions[name.partition];
    if ((result = copies_ask(revival, &works)) != UTILS_OK || (works && !revival->is_named))
        return result;
    best = &revival->copies[revival->best];
    if (best->last == 0 || (best->unfilled && !works)) {
        utils_complain(revival->job.call,
                       "no copy of %s is reachable%s; start one of its nodes, or restore a backup",
                       revival->name,
                       best->last == 0 ? "" : ", except one that its split never filled");
        *is_lost_inout = true;
        return UTILS_OK;
    }
    if ((result = plan_ask(revival, true)) != UTILS_OK ||
        (result = loss_print(revival)) != UTILS_OK)
        return result;
    revival->count++;
    if (!revival->changes)
        return UTILS_OK;
    fflush(stdout);
    result = plan_ask(revival, false);
    return result == UTILS_OK ? survivor_await(revival) : result;
}

/* A record and its claim are in different partitions, and only one of them may be lost. */
static void
global_indexes_print(const struct partition_map *map)
{
    struct partition_schema schema;

    if (map->partition_count == 1 ||
        partition_schema_decode(ftk_buffer_span(&map->schema), &schema) != FTK_OK)
        return;
    for (uint32_t i = 0; i < schema.index_count; i++)
        if (partition_index_is_global(&schema, &schema.indexes[i]))
            printf(
                "After the revival, drop the unique index '%s' and define it again: it spans\n"
                "partitions, so lost commits can make it admit duplicates or refuse free values.\n",
                schema.indexes[i].name);
    partition_schema_release(&schema);
}

static int
outcome_print(const struct revival *revival)
{
    const struct utils_call *call = revival->job.call;

    puts("If commits are lost, new records may get their ids, and a transaction across\n"
         "partitions may be half applied: its other partitions keep their parts.  Prepared\n"
         "parts are committed if their decision survives, and otherwise aborted.");
    global_indexes_print(&revival->map);
    if (revival->changes)
        puts("A revived partition has one copy until you remove or replace the lost nodes.\n"
             "Keep them stopped: cut off from the cluster, they would still accept writes.");
    else if (utils_given(call, UTILS_DRY_RUN))
        puts("dry run: nothing was changed");
    else
        return utils_complain(call, "nothing was changed; make sure that the lost nodes are "
                                    "stopped, and add --accept-loss");
    return UTILS_OK;
}

static int
partitions_revive(struct revival *revival, struct partition_name name)
{
    const struct utils_call *call = revival->job.call;
    uint32_t first = revival->is_named ? name.partition : 0;
    uint32_t end = revival->is_named ? first + 1 : revival->map.partition_count;
    bool is_lost = false;
    int result = UTILS_OK;

    if (!revival->map.partitioned)
        return utils_complain(call, "database %s is not partitioned; see kiln cluster recover",
                              name.database);
    if (end > revival->map.partition_count)
        return utils_complain(call, "there is no partition %s", call->arguments[1]);
    for (name.partition = first; name.partition < end && result == UTILS_OK; name.partition++)
        result = partition_revive(revival, name, &is_lost);
    if (result == UTILS_OK && revival->count > 0)
        result = outcome_print(revival);
    else if (result == UTILS_OK && !is_lost)
        result = utils_complain(call, "every partition of %s has a quorum, and needs no revival",
                                name.database);
    return result == UTILS_OK && is_lost ? UTILS_FAILED : result;
}

int
utils_cluster_revive(const struct utils_call *call)
{
    struct revival revival = {.changes = utils_given(call, UTILS_ACCEPT_LOSS) &&
                                         !utils_given(call, UTILS_DRY_RUN)};
    struct partition_name name;
    int result;

    if (partition_name_parse(client__text(call->arguments[1]), &name) != FTK_OK ||
        name.generation != 0)
        return utils_usage_fault(call, "name a database or a partition, such as shop or shop.3");
    revival.is_named = name.partition != PARTITION_NONE;
    result = utils_job_begin(call, call->arguments[0], &revival.job);
    if (result == UTILS_OK)
        result = utils_job_ask(&revival.job, true, CLIENT_TEXTS("KILN.DB", "MAP", name.database));
    if (result == UTILS_OK &&
        partition_map_decode(client_reply_span(revival.job.remote.channel.reply), &revival.map) !=
            FTK_OK)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    if (result == UTILS_OK)
        result = partitions_revive(&revival, name);
    partition_map_release(&revival.map);
    return utils_job_end(&revival.job, result);
}
