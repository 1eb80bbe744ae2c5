/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_plan.c -- KILN.CLUSTER PLAN: show or change where copies should be.
 *
 * Every form replies with the resulting plan, as lines of text (docs/internals/wire.md).  A
 * change replies once it is in the catalog, without waiting for its moves.
 */
#include <inttypes.h>

#include "protocol/partitions/placement.h"
#include "replication/server/server_partitions.h"

enum {
    OVERVIEW_WAIT_MS = 500,
    OVERVIEW_STALE_MS = 3000, /* an older one no longer shows the state of repairs */
};

/* ---- the reply ---- */

static void
node_describe(const struct layout *layout, uint32_t id, const struct overview *overview,
              struct ftk_buffer *text)
{
    static const char *const repairs[REPAIR_STATES] = {
        [REPAIR_NONE] = "",           [REPAIR_OFF] = "off",         [REPAIR_OUTAGE] = "outage",
        [REPAIR_WAITING] = "waiting", [REPAIR_LOST] = "lost",       [REPAIR_NO_SPACE] = "disk",
        [REPAIR_NO_ZONE] = "zones",   [REPAIR_NO_QUORUM] = "quorum"};
    const struct overview_node *entry =
        overview->age_ms <= OVERVIEW_STALE_MS ? overview_node_find(overview, id) : NULL;
    struct layout_node node = layout_node_get(layout, id);
    struct layout_load load = layout_load(layout, id);

    ftk_buffer_printf(text,
                      "node id=%" PRIu32 " zone=%s weight=%" PRIu32
                      " draining=%d embedded=%d copies=%" PRIu32 " planned=%" PRIu32
                      " repair=%s repair_in_ms=%" PRIu64 "\n",
                      id, node.zone, node.weight, node.draining, node.embedded, load.hosted,
                      load.planned, repairs[entry != NULL ? entry->repair : REPAIR_NONE],
                      entry != NULL ? entry->repair_in_ms : 0);
}

static const char *
obstacle_of(const struct overview_partition *report, const struct overview_node *target,
            bool has_begun)
{
    if (report == NULL || report->leader == 0)
        return "quorum";
    if (target == NULL)
        return "";
    if (!target->reachable)
        return "target";
    return target->full || (!has_begun && report->bytes > target->free_bytes) ? "disk" : "";
}

static void
move_describe(const struct layout_database *database, uint32_t n, struct layout_move move,
              const char *state, const struct overview *overview, struct ftk_buffer *text)
{
    const char *stuck = obstacle_of(overview_find(overview, layout_group(database, n)),
                                    move.cancelled ? NULL : overview_node_find(overview, move.to),
                                    move.to == database->partitions[n].move.to);

    ftk_buffer_printf(
        text, "move partition=%s.%" PRIu32 " from=%" PRIu32 " to=%" PRIu32 " state=%s stuck=%s\n",
        database->name, n, move.from, move.to, state, stuck);
}

/* The moves that have not begun are found by playing them on a copy of the partition. */
static void
moves_describe(const struct layout *layout, const struct layout_database *database, uint32_t n,
               const struct overview *overview, struct ftk_buffer *text)
{
    struct layout_partition partition = database->partitions[n];
    struct placement_nodes targets;

    targets.count = database->copies;
    memcpy(targets.ids, partition.planned, sizeof(partition.planned));
    memset(targets.down, 0, PARTITION_COPIES_MAX * sizeof(bool));
    memset(targets.free_bytes, 0, PARTITION_COPIES_MAX * sizeof(uint64_t));
    targets.size_of = NULL;
    (void)placement_move_review(database, &partition);
    if (partition.move.to != 0)
        move_describe(database, n, partition.move,
                      partition.move.cancelled ? "cancelling" : "running", overview, text);
    for (;;) {
        if (partition.move.to != 0)
            placement_move_end(database, &partition, !partition.move.cancelled, 0, 0);
        partition.move = placement_next_move(layout, database, &partition, &targets);
        if (partition.move.to == 0)
            return;
        move_describe(database, n, partition.move, "waiting", overview, text);
    }
}

/* The text of the problem ends the line. */
static void
splits_describe(const struct layout_database *database, const struct overview *overview,
                struct ftk_buffer *text)
{
    const struct layout_split *split = &database->split;
    uint64_t total = 0, copied = 0;
    uint32_t left = 0;

    for (uint32_t n = 0; n < layout_entry_count(database); n++) {
        const struct overview_partition *report =
            overview_find(overview, layout_group(database, n));

        left += layout_entry(database, n)->wants_split || layout_is_source(database, n);
        total += report != NULL && layout_is_source(database, n) ? report->bytes : 0;
        copied += report != NULL && n >= database->partition_count ? report->bytes : 0;
    }
    ftk_buffer_printf(text,
                      "split database=%s above=%" PRIu64 " left=%" PRIu32
                      " state=%s source=%" PRIu32 " copied=%" PRIu64 " bytes=%" PRIu64 " problem=",
                      database->name, split->above, left,
                      !split->runs   ? ""
                      : split->seals ? "sealed"
                                     : "copying",
                      split->runs ? split->source : 0, copied, total);
    for (const char *at = split->problem; *at != 0; at++)
        ftk_buffer_u8(text, (uint8_t)*at < ' ' ? ' ' : (uint8_t)*at);
    ftk_buffer_u8(text, '\n');
}

static void
database_describe(const struct layout *layout, const struct layout_database *database,
                  const struct overview *overview, const struct members *members,
                  struct ftk_buffer *text)
{
    uint32_t led = 0, pinned = 0, vacant = 0;
    uint64_t bytes = 0;

    for (uint32_t n = 0; n < database->partition_count; n++) {
        const struct overview_partition *report =
            overview_find(overview, layout_group(database, n));

        led += report != NULL && report->leader != 0;
        bytes += report != NULL ? report->bytes : 0;
        pinned += database->partitions[n].pinned;
        for (uint32_t i = 0; i < database->copies; i++)
            vacant += members_has_removed(members, database->partitions[n].nodes[i]);
    }
    ftk_buffer_printf(text,
                      "database name=%s partitions=%" PRIu32 " copies=%" PRIu32 " led=%" PRIu32
                      " pinned=%" PRIu32 " bytes=%" PRIu64 " vacant=%" PRIu32 "\n",
                      database->name, database->partition_count, database->copies, led, pinned,
                      bytes, vacant);
    if (database->split.is_used)
        splits_describe(database, overview, text);
    for (uint32_t n = 0; n < database->partition_count; n++) {
        if (layout_moves_left(database, &database->partitions[n]) > 0)
            moves_describe(layout, database, n, overview, text);
    }
}

static void
plan_reply(struct command *command, const struct layout *layout)
{
    struct node *node = command->server->options.node;
    const struct overview *overview = node_overview(node);
    struct node_group_status first;
    struct ftk_buffer text = {0};

    node_group_status(node, 1, &first);
    ftk_buffer_printf(&text, "plan epoch=%" PRIu64 "\n", catalog_epoch(node_catalog(node)));
    for (uint32_t i = 0; i < first.members->count; i++)
        node_describe(layout, first.members->at[i].id, overview, &text);
    for (uint32_t id = first.members->id_next; /* the newcomers of a dry run */
         layout_load(layout, id).planned > 0 ||
         (layout->node_count > 0 && id <= layout->nodes[layout->node_count - 1].id);
         id++)
        node_describe(layout, id, overview, &text);
    for (uint32_t i = 0; i < layout->database_count; i++) {
        const struct layout_database *database = &layout->databases[i];

        if (server__right_on(command->session, users_span(database->name)) != USERS_NONE)
            database_describe(layout, database, overview, first.members, &text);
    }
    server__text(command, &text, false);
}

/* ---- parsing; these write the error when they return false ---- */

static bool
zone_take(struct command *command, size_t n, struct node_plan_change *change)
{
    struct ftk_span text = command->arguments[n].bytes;

    change->sets_zone = true;
    memset(change->zone, 0, sizeof(change->zone));
    if (text.size > 0 && text.size <= LAYOUT_ZONE_MAX)
        memcpy(change->zone, text.bytes, text.size);
    if (strlen(change->zone) == text.size)
        return true;
    resp_error(command->out, "INVALID a zone has up to %d letters, digits, '_', '-' or '.'",
               LAYOUT_ZONE_MAX);
    return false;
}

static bool
node_take(struct command *command, size_t end, struct node_plan_change *change)
{
    bool valid = server__number(command, 3, "a node's id", change->dry_run ? 0 : 1, UINT32_MAX,
                                &change->node);

    change->newcomers = 1;
    for (size_t n = 4; valid && n < end; n++) {
        struct ftk_span word = command->arguments[n].bytes;

        if (server__is(word, "zone") && n + 1 < end) {
            valid = zone_take(command, ++n, change);
        } else if (server__is(word, "weight")) {
            valid = server__number(command, ++n, "a weight", 1, LAYOUT_WEIGHT_MAX, &change->weight);
        } else if (server__is(word, "count") && change->node == 0) {
            valid = server__number(command, ++n, "the number of new nodes", 1, MEMBERS_CLUSTER_MAX,
                                   &change->newcomers);
        } else if (server__is(word, "drain") || server__is(word, "undrain")) {
            change->sets_draining = true;
            change->draining = server__is(word, "drain");
        } else if (server__is(word, "rebalance")) {
            change->balances = true;
        } else {
            server__syntax_error(command);
            valid = false;
        }
    }
    return valid;
}

static bool
pin_take(struct command *command, size_t end, struct node_plan_change *change)
{
    bool valid = true;

    if (partition_name_parse(command->arguments[3].bytes, &change->name) != FTK_OK ||
        change->name.partition == PARTITION_NONE || end - 4 > PARTITION_COPIES_MAX) {
        resp_error(command->out, "INVALID name one partition, such as shop.3, and up to %d nodes",
                   PARTITION_COPIES_MAX);
        return false;
    }
    for (size_t n = 4; valid && n < end; n++)
        valid = server__number(command, n, "a node's id", 1, UINT32_MAX,
                               &change->nodes[change->node_count++]);
    return valid;
}

/* SPLIT PARTITION, SPLIT DATABASE, SPLIT DATABASE CANCEL or SPLIT DATABASE ABOVE BYTES. */
static bool
split_take(struct command *command, struct node_plan_change *change)
{
    const struct request_argument *arguments = command->arguments;
    int64_t bytes = 0;

    if (partition_name_parse(arguments[3].bytes, &change->name) != FTK_OK) {
        resp_error(command->out, "INVALID %s", ftk_error_last()->text);
        return false;
    }
    change->kind = command->count == 4   ? NODE_PLAN_SPLIT
                   : command->count == 5 ? NODE_PLAN_SPLIT_CANCEL
                                         : NODE_PLAN_SPLIT_ABOVE;
    if (command->count > 4 && change->name.partition != PARTITION_NONE) {
        resp_error(command->out, "INVALID this change concerns a whole database, not a partition");
        return false;
    }
    if (command->count == 4 || (command->count == 5 && server__is(arguments[4].bytes, "cancel")) ||
        (command->count == 6 && server__is(arguments[4].bytes, "above") &&
         resp_number(arguments[5].bytes, &bytes) && bytes >= 0)) {
        change->split_above = (uint64_t)bytes;
        return true;
    }
    server__syntax_error(command);
    return false;
}

static bool
change_take(struct command *command, struct node_plan_change *change)
{
    size_t n = server__is(command->arguments[2].bytes, "dryrun") ? 3 : 2;
    struct command rest = *command;
    struct ftk_span word;

    change->dry_run = n == 3;
    rest.arguments += change->dry_run;
    rest.count -= change->dry_run;
    word = rest.count > 2 ? rest.arguments[2].bytes : (struct ftk_span){0};
    if (rest.count == 3 && (server__is(word, "rebalance") || server__is(word, "cancel"))) {
        change->kind = server__is(word, "cancel") ? NODE_PLAN_CANCEL : NODE_PLAN_REBALANCE;
        return true;
    }
    if (rest.count > 3 && server__is(word, "node")) {
        change->kind = NODE_PLAN_NODE;
        return node_take(&rest, rest.count, change);
    }
    if (rest.count == 4 && change->dry_run && server__is(word, "replace")) {
        change->kind = NODE_PLAN_REPLACE;
        return server__number(&rest, 3, "a node's id", 1, UINT32_MAX, &change->node);
    }
    if (rest.count > 3 && !change->dry_run && server__is(word, "split"))
        return split_take(&rest, change);
    if (rest.count == 6 && server__is(word, "revive")) {
        change->kind = NODE_PLAN_REVIVE;
        return pin_take(&rest, 4, change) &&
               server__number(&rest, 4, "a node's id", 1, UINT32_MAX, &change->node) &&
               server__number(&rest, 5, "the number of revivals", 0, UINT32_MAX, &change->revivals);
    }
    if (rest.count > 3 && server__is(word, "pin")) {
        change->kind = NODE_PLAN_PIN;
        return pin_take(&rest, rest.count, change);
    }
    server__syntax_error(command);
    return false;
}

/* ---- the command ---- */

/* A node that does not lead first asks for the reports, but does not wait long for them. */
static void
show_step(struct command *command)
{
    struct server *server = command->server;
    struct node *node = server->options.node;

    if (!command->session->waiting)
        command->session->wait_ms = server->now_ms;
    command->again = node_layout(node)->database_count > 0 &&
                     node_overview(node)->age_ms > OVERVIEW_FRESH_MS &&
                     server->now_ms - command->session->wait_ms < OVERVIEW_WAIT_MS;
    if (!command->again)
        plan_reply(command, node_layout(node));
}

/* A proposal is committed if the catalog advances while the term lasts.  progress.database is the
 * epoch that it will have, and progress.ask_ms is its term. */
static void
change_step(struct command *command, const struct node_plan_change *change)
{
    struct progress *progress = &command->session->progress;
    struct node *node = command->server->options.node;
    uint64_t epoch = catalog_epoch(node_catalog(node));
    struct node_group_status first;
    struct layout result;
    ftk_status rc;

    node_group_status(node, 1, &first);
    if (progress->database != 0) {
        if (first.term != progress->ask_ms)
            resp_error(command->out, "UNKNOWN The leader has changed; repeat the command");
        else if (epoch >= progress->database)
            plan_reply(command, node_layout(node));
        else
            server__change_wait(command, FTK_OK);
        return;
    }
    if (first.role != NODE_LEADER) {
        server__not_leader(command->server, command->out, 1);
        return;
    }
    if (node_layout(node)->database_count == 0 && node_catalog_is_current(node) &&
        (change->kind == NODE_PLAN_REBALANCE || change->kind == NODE_PLAN_CANCEL)) {
        plan_reply(command, node_layout(node)); /* it must not raise the cluster version */
        return;
    }
    rc = node_plan_change(node, change, &result);
    if (rc == FTK_OK && change->dry_run)
        plan_reply(command, &result);
    else if (rc == FTK_INUSE)
        resp_error(command->out, "TRYAGAIN %s", ftk_error_last()->text);
    else
        server__change_wait(command, rc);
    progress->database = epoch + 1;
    progress->ask_ms = first.term;
    layout_release(&result);
}

void
server__kiln_plan(struct command *command)
{
    struct node_plan_change change = {0};

    command->server->submitted |= !command->session->waiting;
    if (command->count == 2)
        show_step(command);
    else if (server__may(command, users_span(USERS_ALL), USERS_ADMIN) &&
             change_take(command, &change) && server__hosts_databases(command))
        change_step(command, &change);
    command->session->waiting = command->again;
}
