/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_partitions.c -- names of partitions, and the commands that create a
 * partitioned database and find its nodes: KILN.DB CREATE ... PARTITIONS, MAP and WHERE.
 */
#include "replication/server/server_partitions.h"

#include <inttypes.h>

#include "ftk/mem.h"
#include "protocol/partitions/partition_map.h"

enum { COPIES_DEFAULT = 3, OVERVIEW_USEFUL_MS = 2000 };

/* ---- names ---- */

struct ftk_span
server__scope(struct ftk_span name)
{
    const uint8_t *dot = name.size > 0 ? memchr(name.bytes, '.', name.size) : NULL;

    return dot != NULL ? (struct ftk_span){name.bytes, (size_t)(dot - name.bytes)} : name;
}

const struct layout_database *
server__partitioned(const struct server *server, struct ftk_span text)
{
    const struct layout *layout = node_layout(server->options.node);

    for (uint32_t i = 0; i < layout->database_count; i++) {
        const char *name = layout->databases[i].name;

        if (strlen(name) == text.size && memcmp(name, text.bytes, text.size) == 0)
            return &layout->databases[i];
    }
    return NULL;
}

void
server__stale_map(const struct server *server, struct resp_out out)
{
    resp_error(out, "STALEMAP %" PRIu64 " This node has no copy of that partition",
               catalog_epoch(node_catalog(server->options.node)));
}

static bool
partition_resolve(struct command *command, bool is_unpartitioned, struct target *target)
{
    const struct layout_database *database = target->layout;
    const struct partition_name *name = &target->name;

    if (name->generation != 0 &&
        (database == NULL || name->partition >= database->partition_count ||
         layout_generation(database, name->partition) != name->generation))
        server__stale_map(command->server, command->out);
    else if (is_unpartitioned)
        resp_error(command->out, "NOTFOUND database %s is not partitioned", name->database);
    else if (database == NULL)
        server__database_missing(command, name->database);
    else if (name->partition >= database->partition_count)
        resp_error(command->out, "NOTFOUND database %s has the partitions 0 to %" PRIu32,
                   name->database, database->partition_count - 1);
    else if (node_has_group(command->server->options.node, layout_group(database, name->partition)))
        target->group = layout_group(database, name->partition);
    else
        server__stale_map(command->server, command->out);
    return target->group != 0;
}

bool
server__resolve(struct command *command, size_t n, struct target *target)
{
    const struct node *node = command->server->options.node;
    const char *name = target->name.database;
    struct catalog_database entry;
    bool is_unpartitioned;

    *target = (struct target){0};
    if (partition_name_parse(command->arguments[n].bytes, &target->name) != FTK_OK) {
        resp_error(command->out, "INVALID %s", ftk_error_last()->text);
        return false;
    }
    if (!server__hosts_databases(command))
        return false;
    target->layout = layout_find(node_layout(node), name);
    is_unpartitioned = target->layout == NULL && catalog_find(node_catalog(node), name, &entry);
    if (target->name.partition != PARTITION_NONE)
        return partition_resolve(command, is_unpartitioned, target);
    if (is_unpartitioned)
        target->group = entry.id;
    else if (target->layout == NULL)
        server__database_missing(command, name);
    else
        resp_error(command->out,
                   "INVALID database %s is partitioned, and this command takes one partition: "
                   "%s.0 to %s.%" PRIu32,
                   name, name, name, target->layout->partition_count - 1);
    return target->group != 0;
}

bool
server__number(struct command *command, size_t n, const char *what, uint32_t min, uint32_t max,
               uint32_t *number_out)
{
    int64_t number;

    if (n < command->count && resp_number(command->arguments[n].bytes, &number) && number >= min &&
        number <= max) {
        *number_out = (uint32_t)number;
        return true;
    }
    resp_error(command->out, "INVALID %s must be a number from %" PRIu32 " to %" PRIu32, what, min,
               max);
    return false;
}

/* ---- KILN.DB CREATE ---- */

static bool
counts_take(struct command *command, struct layout_database *wish)
{
    bool has_copies = command->count == 7 && server__is(command->arguments[5].bytes, "copies");

    wish->copies = COPIES_DEFAULT;
    if (!server__is(command->arguments[3].bytes, "partitions") ||
        (command->count != 5 && !has_copies)) {
        server__syntax_error(command);
        return false;
    }
    return server__number(command, 4, "the number of partitions", 1, PARTITIONS_MAX,
                          &wish->partition_count) &&
           (!has_copies || server__number(command, 6, "the number of copies", 1,
                                          PARTITION_COPIES_MAX, &wish->copies));
}

static bool
all_are_led(struct node *node, const struct layout_database *database)
{
    const struct overview *overview = node_overview(node);

    for (uint32_t n = 0; n < database->partition_count; n++) {
        const struct overview_partition *report =
            overview_find(overview, layout_group(database, n));

        if (report == NULL || report->leader == 0)
            return false;
    }
    return true;
}

void
server__partitions_create(struct command *command, const char *name)
{
    struct progress *progress = &command->session->progress;
    struct server *server = command->server;
    struct node *node = server->options.node;
    const struct layout_database *database = layout_find(node_layout(node), name);
    struct layout_database wish = {0};

    if (!counts_take(command, &wish))
        return;
    if (progress->database == 0 && node_leader(node, 1) != server->id) {
        server__not_leader(server, command->out, 1);
        return;
    }
    if (progress->database == 0)
        progress->database = ftk_random_next(&server->random) | 1;
    wish.nonce = progress->database;
    memcpy(wish.name, name, strlen(name) + 1);
    if (database == NULL)
        server__change_wait(command, server__change_may_ask(command)
                                         ? node_partitions_create(node, &wish)
                                         : FTK_OK);
    else if (database->nonce != wish.nonce)
        resp_error(command->out, "EXISTS database %s already exists", name);
    else if (all_are_led(node, database))
        resp_status(command->out, "OK");
    else
        server__change_wait(command, FTK_OK);
}

/* ---- KILN.DB MAP and WHERE ---- */

uint32_t
server__partition_leader(struct server *server, const struct layout_database *database, uint32_t n)
{
    const struct layout_partition *partition = &database->partitions[n];
    struct node *node = server->options.node;
    uint32_t group = layout_group(database, n);
    uint32_t leader = node_has_group(node, group) ? node_leader(node, group) : 0;

    if (leader == 0) {
        const struct overview *overview = node_overview(node);
        const struct overview_partition *report = overview_find(overview, group);

        leader = report != NULL && overview->age_ms < OVERVIEW_USEFUL_MS ? report->leader : 0;
    }
    if (layout_hosts(database, partition, leader, NULL))
        return leader;
    return layout_ids_have(partition->nodes, database->copies, partition->leader)
               ? partition->leader
               : partition->nodes[0];
}

/* The map's nodes are the members of the cluster. */
static void
copy_add(struct partition_map_copies *copies, const struct members *cluster, uint32_t id)
{
    const struct member *member = members_find(cluster, id);

    if (member == NULL || copies->count == PARTITION_MAP_COPIES_MAX)
        return;
    for (uint32_t i = 0; i < copies->count; i++) {
        if (copies->at[i] == member - cluster->at)
            return;
    }
    copies->at[copies->count++] = (uint16_t)(member - cluster->at);
}

static void
slots_map(const struct layout_database *database, struct partition_map *map)
{
    struct partition_map_slots *slots;

    if (FTK_NEW(&slots) != FTK_OK) {
        map->schema.failed = true;
        return;
    }
    for (uint32_t n = 0; n < database->partition_count; n++) {
        slots->shares[n] = layout_share(database, n);
        slots->generations[n] = layout_generation(database, n);
    }
    slots->count = partition_owners(slots->shares, database->partition_count, slots->owners);
    FTK_ASSERT(slots->count > 0);
    map->slots = slots;
}

static void
partitions_map(struct server *server, const struct layout_database *database,
               const struct members *cluster, struct partition_map *map)
{
    map->partitioned = true;
    map->generation = database->id;
    ftk_buffer_add(&map->schema, database->schema.bytes, database->schema.size);
    if (database->partitions[0].share.modulus != 0)
        slots_map(database, map);
    for (uint32_t n = 0; n < database->partition_count; n++) {
        copy_add(&map->partitions[n], cluster, server__partition_leader(server, database, n));
        for (uint32_t i = 0; i < database->copies; i++)
            copy_add(&map->partitions[n], cluster, database->partitions[n].nodes[i]);
        copy_add(&map->partitions[n], cluster, database->partitions[n].move.to);
    }
}

/* Every member has an unpartitioned database.  Voters come first, because they may lead. */
static void
unpartitioned_map(struct server *server, uint32_t group, const struct members *cluster,
                  struct partition_map *map)
{
    map->generation = group;
    copy_add(map->partitions, cluster, node_leader(server->options.node, group));
    for (uint32_t i = 0; i < 2 * cluster->count; i++) {
        if (i >= cluster->count || cluster->at[i].voter)
            copy_add(map->partitions, cluster, cluster->at[i % cluster->count].id);
    }
}

/* Returns false after writing the error.  The caller releases the map in both cases. */
static bool
map_build(struct command *command, struct partition_map *map)
{
    struct server *server = command->server;
    const struct layout_database *database;
    char name[CATALOG_NAME_MAX + 1];
    struct node_group_status first;
    uint32_t group = 0, count;

    *map = (struct partition_map){0};
    if (!server__database_name(command, 2, name))
        return false;
    database = layout_find(node_layout(server->options.node), name);
    if (database == NULL && (group = server__database_group(command, 2)) == 0)
        return false;
    node_group_status(server->options.node, 1, &first);
    count = database != NULL ? database->partition_count : 1;
    if (partition_map_init(map, first.members->count, count) != FTK_OK) {
        resp_error(command->out, "NOMEM out of memory for the map");
        return false;
    }
    map->cluster = ftk_get_le64(first.members->cluster);
    map->epoch = catalog_epoch(node_catalog(server->options.node));
    for (uint32_t i = 0; i < first.members->count; i++) {
        map->nodes[i].id = first.members->at[i].id;
        memcpy(map->nodes[i].address, first.members->at[i].client_address, MEMBERS_ADDRESS_MAX);
    }
    if (database != NULL)
        partitions_map(server, database, first.members, map);
    else
        unpartitioned_map(server, group, first.members, map);
    if (map->schema.failed) {
        resp_error(command->out, "NOMEM out of memory for the map");
        return false;
    }
    server->submitted = true; /* the node may have to ask for an overview */
    for (uint32_t n = 0; n < map->partition_count; n++) {
        if (map->partitions[n].count == 0) {
            resp_error(command->out, "TRYAGAIN This node does not know all members yet");
            return false;
        }
    }
    return true;
}

void
server__db_map(struct command *command)
{
    struct ftk_buffer bytes = {0};
    struct partition_map map;

    if (map_build(command, &map)) {
        partition_map_encode(&map, &bytes);
        server__text(command, &bytes, false);
    }
    partition_map_release(&map);
}

/* Returns false after writing the error. */
static bool
place_take(struct command *command, const struct partition_map *map, uint32_t *partition_out)
{
    struct ftk_span text = command->arguments[4].bytes;
    uint64_t id = 0;
    size_t at = 0;

    if (server__is(command->arguments[3].bytes, "key")) {
        *partition_out = partition_map_of_key(map, text);
        return true;
    }
    if (!server__is(command->arguments[3].bytes, "id")) {
        server__syntax_error(command);
        return false;
    }
    while (at < text.size && text.bytes[at] >= '0' && text.bytes[at] <= '9' &&
           id <= (UINT64_MAX - (uint64_t)(text.bytes[at] - '0')) / 10)
        id = 10 * id + (uint64_t)(text.bytes[at++] - '0');
    if (at < text.size || id == 0) {
        resp_error(command->out, "INVALID '%.*s' is not a record id", SERVER_QUOTE(text));
        return false;
    }
    FTK_ASSERT(partition_map_modulus(map) > 0);
    *partition_out = partition_map_of_id(map, id);
    return true;
}

void
server__db_where(struct command *command)
{
    const struct layout *layout = node_layout(command->server->options.node);
    struct partition_map map;
    uint32_t n;

    if (map_build(command, &map) && place_take(command, &map, &n)) {
        resp_array(command->out, 2);
        if (map.partitioned)
            resp_integer(command->out, n);
        else
            resp_null(command->out);
        resp_array(command->out, map.partitions[n].count);
        for (uint32_t i = 0; i < map.partitions[n].count; i++) {
            const struct partition_map_node *node = &map.nodes[map.partitions[n].at[i]];

            resp_array(command->out, 3);
            resp_integer(command->out, node->id);
            resp_text(command->out, node->address);
            resp_text(command->out, layout_node_get(layout, node->id).zone);
        }
    }
    partition_map_release(&map);
}
