/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_status.c -- see server_status.h. */
#include "replication/server/server_status.h"

#include "ftk/json.h"
#include "replication/node/node_overview.h"
#include "replication/node/node_tail.h"
#include "replication/server/server_internal.h"

enum {
    WAIT_MS = 1000,  /* for recent reports */
    STALE_MS = 3000, /* older reports no longer show who is up */
};

struct tally {
    uint32_t copies, planned, leads;
    uint64_t bytes;
};

struct survey {
    const struct node *node;
    const struct overview *overview;
    const struct members *members;
    uint32_t self;
    uint64_t wall_ns;
    bool known;                                    /* the overview is not stale */
    struct tally tallies[MEMBERS_CLUSTER_MAX + 1]; /* of members->at; the last of former members */
    uint32_t leaderless, degraded, moves_left;     /* of the database at hand */
};

static struct tally *
tally_of(struct survey *survey, uint32_t id)
{
    const struct member *member = members_find(survey->members, id);

    return &survey->tallies[member != NULL ? member - survey->members->at : MEMBERS_CLUSTER_MAX];
}

static json_t *
number_if(bool known, uint64_t number)
{
    return known ? ftk_json_count(number) : json_null();
}

static json_t *
copy_json(const struct overview_member *copy, bool known)
{
    return json_pack("{sI,sb,so,so,so}", "node", (json_int_t)copy->id, "voter", copy->voter,
                     "alive", known ? json_boolean(copy->alive) : json_null(), "lag",
                     number_if(known, copy->lag), "lagging",
                     known ? json_boolean(copy->lags) : json_null());
}

/* `report` is all zero if the partition has not reported. */
static json_t *
partition_json(const struct overview_partition *report, uint32_t number, json_t *copies)
{
    return json_pack("{sI,sI,so,so,so}", "number", (json_int_t)number, "leader",
                     (json_int_t)report->leader, "term", ftk_json_count(report->term), "commit",
                     ftk_json_count(report->commit), "copies", copies);
}

static json_t *
placed_json(struct survey *survey, const struct layout_database *database, uint32_t number)
{
    static const struct overview_partition none;
    const struct layout_partition *place = &database->partitions[number];
    const struct overview_partition *report =
        overview_find(survey->overview, layout_group(database, number));
    json_t *copies = json_array(), *planned = json_array(), *json;
    bool degraded = false;

    report = report != NULL ? report : &none;
    for (uint32_t i = 0; i < report->member_count; i++) {
        ftk_json_append(&copies,
                        copy_json(&report->members[i], survey->known && report->leader != 0));
        degraded |= report->leader != 0 && report->members[i].voter &&
                    (!report->members[i].alive || report->members[i].lags);
    }
    for (uint32_t i = 0; i < database->copies; i++) {
        if (report->member_count == 0)
            ftk_json_append(
                &copies,
                copy_json(&(struct overview_member){.id = place->nodes[i], .voter = true}, 0));
        degraded |= members_has_removed(survey->members, place->nodes[i]); /* a vacant place */
        ftk_json_append(&planned, json_integer(place->planned[i]));
        tally_of(survey, place->nodes[i])->copies++;
        tally_of(survey, place->nodes[i])->bytes += report->bytes;
        tally_of(survey, place->planned[i])->planned++;
    }
    tally_of(survey, report->leader)->leads++;
    survey->leaderless += report->leader == 0;
    survey->degraded += degraded;
    survey->moves_left += layout_moves_left(database, place);
    json = partition_json(report, number, copies);
    ftk_json_set(&json, "bytes", number_if(report != &none, report->bytes));
    ftk_json_set(&json, "schema_version", ftk_json_count(report->schema_version));
    ftk_json_set(&json, "preferred", json_integer(place->leader));
    ftk_json_set(&json, "planned", planned);
    ftk_json_set(&json, "pinned", json_boolean(place->pinned));
    ftk_json_set(&json, "move",
                 place->move.to == 0
                     ? json_null()
                     : json_pack("{sI,sI,sb}", "from", (json_int_t)place->move.from, "to",
                                 (json_int_t)place->move.to, "cancelled", place->move.cancelled));
    return json;
}

/* These members exist only while a continuous backup is known. */
static void
backup_add(const struct survey *survey, uint32_t id, json_t **json)
{
    uint64_t bytes;
    const struct tail_report *report = node_tail_lag(survey->node, id, &bytes);
    uint64_t lag_ns;

    if (report == NULL)
        return;
    lag_ns = survey->wall_ns > report->stored_ns ? survey->wall_ns - report->stored_ns : 0;
    ftk_json_set(json, "backup_lag_ms", number_if(report->stored_ns != 0, lag_ns / 1000000));
    ftk_json_set(json, "backup_lag_bytes", number_if(report->index != 0, bytes));
    ftk_json_set(json, "backup_running", json_boolean(node_tail_is_running(survey->node, report)));
    ftk_json_set(json, "backup_failing", json_boolean(report->problem[0] != 0));
    ftk_json_set(json, "backup_error", ftk_json_text(report->problem));
}

static json_t *
database_json(const struct survey *survey, const char *name, uint32_t id, json_t *partitions)
{
    json_t *json = json_pack("{ss,sI,so,so,sI,so}", "name", name, "generation", (json_int_t)id,
                             "leaderless", number_if(survey->known, survey->leaderless), "degraded",
                             number_if(survey->known, survey->degraded), "moves_left",
                             (json_int_t)survey->moves_left, "partitions", partitions);

    backup_add(survey, id, &json);
    return json;
}

static json_t *
partitioned_json(struct survey *survey, const struct layout_database *database)
{
    json_t *partitions = json_array(), *json;

    survey->leaderless = survey->degraded = survey->moves_left = 0;
    for (uint32_t number = 0; number < database->partition_count; number++)
        ftk_json_append(&partitions, placed_json(survey, database, number));
    json = database_json(survey, database->name, database->id, partitions);
    ftk_json_set(&json, "partitioned", json_true());
    ftk_json_set(&json, "copies", json_integer(database->copies));
    ftk_json_set(&json, "schema_version", ftk_json_count(database->schema_version));
    return json;
}

static bool
is_reachable(const struct overview *overview, uint32_t id)
{
    const struct overview_node *entry = overview_node_find(overview, id);

    return entry != NULL && entry->reachable;
}

/* Every node has a replica of such a database, but only its leader knows the lag of the others. */
static json_t *
unpartitioned_json(struct survey *survey, const struct catalog_database *entry)
{
    json_t *copies = json_array(), *partition, *json;
    struct node_group_status status;

    node_group_status(survey->node, entry->id, &status);
    survey->leaderless = status.leader == 0;
    survey->degraded = survey->moves_left = 0;
    for (uint32_t i = 0; i < status.members->count; i++) {
        const struct member *member = &status.members->at[i];
        uint64_t match = member->id == status.leader ? status.commit : status.progress[i].match;
        struct overview_member copy = {
            member->id, member->voter, is_reachable(survey->overview, member->id),
            match < status.commit ? status.commit - match : 0,
            member->id == survey->self ? status.state != NODE_REPLICA_CURRENT
                                       : status.progress[i].lags};
        json_t *copy_item = copy_json(&copy, survey->known);

        if (status.role != NODE_LEADER)
            ftk_json_set(&copy_item, "lag", json_null());
        if (status.role != NODE_LEADER && member->id != survey->self)
            ftk_json_set(&copy_item, "lagging", json_null());
        ftk_json_append(&copies, copy_item);
        survey->degraded |= copy.voter && (!copy.alive || copy.lags);
    }
    partition = partition_json(&(struct overview_partition){.leader = status.leader,
                                                            .term = status.term,
                                                            .commit = status.commit},
                               0, copies);
    ftk_json_set(&partition, "bytes", json_null());
    ftk_json_set(&partition, "move", json_null());
    json = database_json(survey, entry->name, entry->id, json_pack("[o]", partition));
    ftk_json_set(&json, "partitioned", json_false());
    ftk_json_set(&json, "copies", json_integer(status.members->count));
    return json;
}

static json_t *
member_json(const struct survey *survey, uint32_t n)
{
    const struct member *member = &survey->members->at[n];
    const struct tally *tally = &survey->tallies[n];
    struct layout_node placed = layout_node_get(node_layout(survey->node), member->id);
    const char *role = member->voter          ? "voter"
                       : member->read_replica ? "read_replica"
                       : member->standby      ? "standby"
                                              : "learner";

    return json_pack("{sI,so,so,sI,ss,sb,sb,so,sI,sI,sI,so}", "id", (json_int_t)member->id,
                     "address", ftk_json_text(member->client_address), "zone",
                     ftk_json_text(placed.zone), "weight", (json_int_t)placed.weight, "role", role,
                     "leaving", member->leaving, "draining", placed.draining, "reachable",
                     survey->known ? json_boolean(is_reachable(survey->overview, member->id))
                                   : json_null(),
                     "copies", (json_int_t)tally->copies, "planned", (json_int_t)tally->planned,
                     "leads", (json_int_t)tally->leads, "bytes", ftk_json_count(tally->bytes));
}

const char *
server__replica_state_name(enum node_replica_state state)
{
    static const char *const names[] = {"current",  "opening",    "space",
                                        "fetching", "leaderless", "lagging"};

    static_assert(sizeof(names) / sizeof(*names) == NODE_REPLICA_LAGGING + 1, "one for each");
    return names[state];
}

void
server__replicas_each(struct server *server, server_replica_visit *visit, void *context)
{
    struct node *node = server->options.node;
    struct ftk_reader reader = catalog_begin(node_catalog(node));
    const struct layout *layout = node_layout(node);
    struct node_group_status status;
    struct catalog_database entry;

    for (uint32_t group = 1; server->id != 0 && group <= server->groups; group++) {
        node_group_status(node, group, &status);
        visit(context, &(struct catalog_database){.id = group}, &status);
    }
    while (catalog_next(&reader, &entry)) {
        node_group_status(node, entry.id, &status);
        visit(context, &entry, &status);
    }
    for (uint32_t i = 0; i < layout->database_count; i++) {
        for (uint32_t n = 0; n < layout->databases[i].partition_count; n++) {
            if (!catalog_copy(&layout->databases[i], n, server->id, &entry))
                continue;
            node_group_status(node, entry.id, &status);
            visit(context, &entry, &status);
        }
    }
}

struct behind_list {
    struct session *session;
    const char *only;
    json_t *json;
};

static void
behind_add(void *context, const struct catalog_database *entry,
           const struct node_group_status *status)
{
    struct behind_list *list = context;
    struct ftk_span database = {(const uint8_t *)entry->name, strcspn(entry->name, ".")};

    if (status->state == NODE_REPLICA_CURRENT ||
        (list->only != NULL && (strlen(list->only) != database.size ||
                                memcmp(list->only, database.bytes, database.size) != 0)) ||
        (list->session != NULL && database.size > 0 &&
         server__right_on(list->session, database) == USERS_NONE))
        return;
    ftk_json_append(&list->json, json_pack("{ss,ss}", "name", database.size > 0 ? entry->name : "*",
                                           "state", server__replica_state_name(status->state)));
}

/* All databases count towards the nodes' totals, also those that are not listed. */
static void
database_list(json_t **databases, json_t *database, struct session *session, const char *only)
{
    const char *name = json_string_value(json_object_get(database, "name"));

    if (name != NULL &&
        ((only != NULL && strcmp(name, only) != 0) ||
         (session != NULL && server__right_on(session, users_span(name)) == USERS_NONE)))
        json_decref(database);
    else
        ftk_json_append(databases, database);
}

/* With a session, only the databases on which it has a right; with `only`, that one. */
static json_t *
status_json(struct server *server, struct session *session, const char *only)
{
    struct node *node = server->options.node;
    struct survey survey = {.node = node, .overview = node_overview(node)};
    const struct layout *layout = node_layout(node);
    json_t *databases = json_array(), *nodes = json_array();
    struct ftk_reader reader = catalog_begin(node_catalog(node));
    struct node_group_status first;
    struct catalog_database entry;
    struct behind_list behind = {session, only, json_array()};
    struct node_status own;

    node_status(node, &own);
    node_group_status(node, 1, &first);
    survey.members = first.members;
    survey.self = own.id;
    survey.wall_ns = server->options.host.wall_us(server->options.host.context) * 1000;
    survey.known = survey.overview->age_ms <= STALE_MS;
    for (uint32_t i = 0; i < layout->database_count; i++)
        database_list(&databases, partitioned_json(&survey, &layout->databases[i]), session, only);
    while (catalog_next(&reader, &entry))
        database_list(&databases, unpartitioned_json(&survey, &entry), session, only);
    for (uint32_t n = 0; n < first.members->count; n++)
        ftk_json_append(&nodes, member_json(&survey, n));
    server__replicas_each(server, behind_add, &behind);
    return json_pack("{sI,sI,sI,so,so,so,so,so,so}", "node", (json_int_t)own.id, "leader",
                     (json_int_t)first.leader, "version", (json_int_t)own.version, "age_ms",
                     number_if(survey.overview->age_ms != UINT64_MAX, survey.overview->age_ms),
                     "disk_free_bytes", number_if(own.disk.total_bytes != 0, own.disk.free_bytes),
                     "disk_total_bytes", number_if(own.disk.total_bytes != 0, own.disk.total_bytes),
                     "behind", behind.json, "nodes", nodes, "databases", databases);
}

bool
server_status_is_recent(struct server *server)
{
    return node_overview(server->options.node)->age_ms <= OVERVIEW_FRESH_MS;
}

json_t *
server_status(struct server *server)
{
    return status_json(server, NULL, NULL);
}

const struct latency *
server_latency(const struct server *server)
{
    return &server->latency;
}

static int
text_add(const char *bytes, size_t size, void *text)
{
    ftk_buffer_add(text, bytes, size);
    return 0;
}

void
server__json(struct command *command, json_t *json)
{
    struct ftk_buffer text = {0};

    if (json == NULL || json_dump_callback(json, text_add, &text, JSON_COMPACT) != 0)
        text.failed = true;
    server__text(command, &text, false);
    json_decref(json);
}

void
server__db_status(struct command *command)
{
    struct session *session = command->session;
    struct server *server = command->server;
    char name[CATALOG_NAME_MAX + 1];
    json_t *status;

    if (command->count > 3) {
        resp_error(command->out, "ERR KILN.DB STATUS takes at most one database");
        return;
    }
    if (command->count == 3 && (!server__database_name(command, 2, name) ||
                                !server__may(command, users_span(name), USERS_READ)))
        return;
    if (!session->waiting)
        session->wait_ms = server->now_ms;
    command->again = session->waiting =
        !server_status_is_recent(server) && server->now_ms - session->wait_ms < WAIT_MS;
    if (command->again)
        return;
    status = status_json(server, session, command->count == 3 ? name : NULL);
    if (status != NULL && command->count == 3 &&
        json_array_size(json_object_get(status, "databases")) == 0)
        resp_error(command->out, "NOTFOUND there is no database %s", name);
    else
        server__json(command, json_incref(status));
    json_decref(status);
}
