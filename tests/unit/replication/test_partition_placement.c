/* SPDX-License-Identifier: Apache-2.0 */
/* Properties of placement, and the bytes of a catalog with a layout. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/random.h"
#include "protocol/partitions/placement.h"
#include "replication/catalog.h"
#include "tests/support/test.h"

static struct layout layout;
static struct placement_nodes members;

/* zone 0: none. */
static void
node_add(uint32_t zone, uint32_t weight)
{
    struct layout_node node = {.id = members.count + 1, .weight = weight};

    if (zone != 0)
        snprintf(node.zone, sizeof(node.zone), "z%u", zone);
    members.ids[members.count++] = node.id;
    REQUIRE_OK(layout_node_set(&layout, &node));
}

static void
cluster_begin(uint32_t nodes, uint32_t zones)
{
    layout_release(&layout);
    memset(&members, 0, sizeof(members));
    for (uint32_t i = 0; i < nodes; i++)
        node_add(zones > 0 ? 1 + i % zones : 0, LAYOUT_WEIGHT_DEFAULT);
}

static struct layout_database *
database_add(uint32_t partitions, uint32_t copies)
{
    struct layout_database *database, wish = {.id = CATALOG_ID_FIRST + layout.database_count * 1024,
                                              .partition_count = partitions,
                                              .copies = copies};

    snprintf(wish.name, sizeof(wish.name), "d%u", layout.database_count);
    REQUIRE_OK(layout_database_add(&layout, &wish, &database));
    REQUIRE_OK(placement_found(&layout, database, &members));
    return database;
}

static void
zones_check(const struct layout_database *database, const uint32_t *ids)
{
    for (uint32_t i = 0; i < database->copies; i++) {
        for (uint32_t k = 0; k < i; k++)
            REQUIRE(!placement_same_zone(&layout, ids[i], ids[k]));
    }
}

/* Plan, and make the moves.  No zone has two copies after any of them.  Returns their number. */
static uint32_t
moves_make(struct layout_database *database, enum placement_goal goal)
{
    uint32_t count = 0;

    REQUIRE_OK(placement_plan(&layout, database, &members, goal));
    for (uint32_t n = 0; n < database->partition_count; n++) {
        struct layout_partition *partition = &database->partitions[n];

        zones_check(database, partition->planned);
        REQUIRE(layout_ids_have(partition->planned, database->copies, partition->leader));
        for (; layout_moves_left(database, partition) > 0; count++) {
            placement_move_begin(partition,
                                 placement_next_move(&layout, database, partition, &members));
            placement_move_end(database, partition, true, 3, 1000000 + count);
            zones_check(database, partition->nodes);
        }
    }
    return count;
}

/* Each node has its share of copies and of leaders, rounded up or down. */
static void
evenness_check(const struct layout_database *database)
{
    uint32_t slots = database->partition_count * database->copies;

    for (uint32_t id = 1; id <= members.count; id++) {
        uint32_t load = layout_load(&layout, id).hosted, leads = 0;

        for (uint32_t n = 0; n < database->partition_count; n++)
            leads += database->partitions[n].leader == id;
        CHECK(load >= slots / members.count && load <= (slots + members.count - 1) / members.count);
        CHECK(leads >= load / database->copies &&
              leads <= (load + database->copies - 1) / database->copies);
    }
}

static void
copies_and_leaders_are_even_and_a_new_node_takes_only_its_share(void)
{
    static const struct {
        uint32_t nodes, zones, partitions;
    } shapes[] = {{3, 0, 32},  {6, 0, 32},  {12, 0, 32}, {3, 3, 32},    {6, 3, 32},
                  {12, 3, 32}, {12, 4, 32}, {7, 0, 100}, {200, 5, 1000}};

    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        struct layout_database *database;
        uint32_t moves;

        cluster_begin(shapes[i].nodes, shapes[i].zones);
        database = database_add(shapes[i].partitions, 3);
        CHECK_EQ(moves_make(database, PLACEMENT_BALANCE), 0);
        evenness_check(database);
        node_add(shapes[i].zones > 0, LAYOUT_WEIGHT_DEFAULT);
        CHECK_EQ(moves_make(database, PLACEMENT_REPAIR), 0);
        moves = moves_make(database, PLACEMENT_BALANCE);
        CHECK(moves > 0);
        CHECK_EQ(moves, layout_load(&layout, members.count).hosted);
        if (shapes[i].zones != 3)
            evenness_check(database);
    }
    layout_release(&layout);
}

static void
weights_count_until_a_zone_is_full(void)
{
    cluster_begin(0, 0);
    node_add(1, 1000);
    node_add(1, 3000);
    node_add(2, 100);
    node_add(3, 100);
    node_add(4, 200);
    database_add(100, 3);
    for (uint32_t id = 1; id <= 5; id++)
        CHECK_EQ(layout_load(&layout, id).hosted, ((uint32_t[]){25, 75, 50, 50, 100})[id - 1]);
    layout_release(&layout);
}

static void
small_databases_spread_together(void)
{
    uint32_t moves = 0;

    cluster_begin(6, 0);
    for (int i = 0; i < 28; i++)
        database_add(1, 3);
    for (uint32_t id = 1; id <= 6; id++)
        CHECK_EQ(layout_load(&layout, id).hosted, 14);
    node_add(0, LAYOUT_WEIGHT_DEFAULT);
    for (uint32_t i = 0; i < layout.database_count; i++)
        moves += moves_make(&layout.databases[i], PLACEMENT_BALANCE);
    CHECK(moves <= 14 && layout_load(&layout, 7).hosted >= 11);
    layout_release(&layout);
}

static void
pins_down_nodes_and_too_few_zones_are_respected(void)
{
    struct layout_database *database;
    struct layout_partition before;

    cluster_begin(4, 0);
    members.down[3] = true;
    database = database_add(8, 3);
    CHECK_EQ(layout_load(&layout, 4).hosted, 0);
    members.down[3] = false;
    for (uint32_t n = 0; n < database->partition_count; n++)
        database->partitions[n].pinned = true;
    CHECK_EQ(moves_make(database, PLACEMENT_BALANCE), 0);
    layout.nodes[0].draining = true;
    CHECK_EQ(moves_make(database, PLACEMENT_REPAIR), 8);
    layout.nodes[1].embedded = true;
    before = database->partitions[0];
    CHECK_STATUS(placement_plan(&layout, database, &members, PLACEMENT_REPAIR), FTK_STATE);
    CHECK(memcmp(before.planned, database->partitions[0].planned, sizeof(before.planned)) == 0);
    layout_release(&layout);
}

static uint64_t
size_of_ten(const void *context, uint32_t group)
{
    (void)context;
    (void)group;
    return 10;
}

/* Node 4 is new, and has space for three copies.  Its share would be twelve. */
static void
small_disk_gets_what_fits(void)
{
    struct layout_partition *partition;
    uint64_t incoming[4];

    cluster_begin(3, 0);
    database_add(8, 3);
    database_add(8, 3);
    node_add(0, LAYOUT_WEIGHT_DEFAULT);
    members.size_of = size_of_ten;
    members.free_bytes[3] = 39;
    for (int i = 0; i < 2; i++)
        REQUIRE_OK(placement_plan(&layout, &layout.databases[i], &members, PLACEMENT_BALANCE));
    placement_incoming(&layout, &members, incoming);
    CHECK(incoming[0] + incoming[1] + incoming[2] == 0 && incoming[3] == 30);

    members.free_bytes[3] = 9;
    for (partition = layout.databases[0].partitions; !layout_ids_have(partition->planned, 3, 4);)
        partition++;
    CHECK_EQ(placement_next_move(&layout, layout.databases, partition, &members).to, 0);
    members.free_bytes[3] = 10;
    CHECK_EQ(moves_make(layout.databases, PLACEMENT_REPAIR), 1);
    layout_release(&layout);
}

/* A drain moves exactly the node's copies, and balancing leaves nothing to balance. */
static void
history_play(struct ftk_random *random, uint32_t nodes_max, uint32_t partitions_max)
{
    uint32_t copies = 1 + (uint32_t)ftk_random_below(random, 5);
    uint32_t zones = copies + 1 + (uint32_t)ftk_random_below(random, 3);
    struct layout_database *database;

    cluster_begin(zones, zones);
    for (uint64_t more = ftk_random_below(random, nodes_max); more > 0; more--)
        node_add((uint32_t)ftk_random_below(random, zones + 1),
                 1 + (uint32_t)ftk_random_below(random, 400));
    database = database_add(1 + (uint32_t)ftk_random_below(random, partitions_max), copies);
    for (int step = 0; step < 3; step++) {
        struct layout_node *node = &layout.nodes[ftk_random_below(random, members.count)];
        uint32_t hosted = layout_load(&layout, node->id).hosted;

        node->draining = true;
        CHECK_EQ(moves_make(database, PLACEMENT_REPAIR), hosted);
        CHECK_EQ(layout_load(&layout, node->id).hosted, 0);
        node->draining = false;
        node->weight = 1 + (uint32_t)ftk_random_below(random, LAYOUT_WEIGHT_MAX);
        moves_make(database, PLACEMENT_BALANCE);
        CHECK_EQ(moves_make(database, PLACEMENT_BALANCE), 0);
    }
}

static void
random_histories_keep_the_rules(void)
{
    bool is_long = getenv("KILN_TEST_LONG") != NULL;
    struct ftk_random random;

    ftk_random_seed(&random, 1);
    for (int i = 0; i < (is_long ? 5000 : 200); i++)
        history_play(&random, 12, 48);
    for (int i = 0; i < (is_long ? 50 : 1); i++)
        history_play(&random, 195, 1000);
    layout_release(&layout);
}

static void
catalog_keeps_its_layout_and_refuses_damage(void)
{
    struct ftk_buffer catalog = {0}, again = {0};
    struct layout_database *database;
    struct layout decoded;

    cluster_begin(5, 4);
    database = database_add(4, 3);
    ftk_buffer_add(&database->schema, "schema", 6);
    layout.nodes[0].draining = true;
    moves_make(database, PLACEMENT_REPAIR);
    layout.nodes[1].draining = true;
    REQUIRE_OK(placement_plan(&layout, database, &members, PLACEMENT_REPAIR));
    for (uint32_t n = 0; n < database->partition_count; n++) {
        struct layout_partition *partition = &database->partitions[n];

        if (layout_moves_left(database, partition) > 0)
            placement_move_begin(partition,
                                 placement_next_move(&layout, database, partition, &members));
    }
    REQUIRE_OK(catalog_set_layout((struct ftk_span){0}, &layout, &catalog));
    REQUIRE_OK(catalog_check(ftk_buffer_span(&catalog)));
    CHECK_EQ(catalog_id_next(ftk_buffer_span(&catalog)), CATALOG_ID_FIRST + 4);
    REQUIRE_OK(catalog_layout(ftk_buffer_span(&catalog), &decoded));
    for (uint32_t n = 0; n < 4; n++) {
        const struct layout_partition *got = &decoded.databases->partitions[n];

        CHECK(memcmp(got, &database->partitions[n], offsetof(struct layout_partition, pinned)) ==
              0);
        CHECK_EQ(got->move.to, database->partitions[n].move.to);
        CHECK_EQ(got->floor_index, database->partitions[n].floor_index);
    }
    REQUIRE_OK(catalog_set_layout(ftk_buffer_span(&catalog), &decoded, &again));
    CHECK_EQ(catalog_epoch(ftk_buffer_span(&again)), 2);
    CHECK_EQ(again.size, catalog.size);
    for (size_t size = 1; size < catalog.size; size++)
        CHECK(catalog_check((struct ftk_span){catalog.bytes, size}) != FTK_OK);
    layout_release(&decoded);
    layout_release(&layout);
    ftk_buffer_release(&catalog);
    ftk_buffer_release(&again);
}

static void
catalog_holds_5000_partitions_on_200_nodes(void)
{
    struct ftk_buffer catalog = {0};

    cluster_begin(200, 5);
    for (int i = 0; i < 5; i++)
        database_add(1000, 3);
    CHECK_OK(catalog_set_layout((struct ftk_span){0}, &layout, &catalog));
    ftk_buffer_clear(&catalog);
    database_add(1000, 3);
    CHECK_STATUS(catalog_set_layout((struct ftk_span){0}, &layout, &catalog), FTK_TOOBIG);
    layout_release(&layout);
    ftk_buffer_release(&catalog);
}

TEST_MAIN("partition_placement",
          TEST(copies_and_leaders_are_even_and_a_new_node_takes_only_its_share),
          TEST(weights_count_until_a_zone_is_full), TEST(small_databases_spread_together),
          TEST(pins_down_nodes_and_too_few_zones_are_respected), TEST(small_disk_gets_what_fits),
          TEST(random_histories_keep_the_rules), TEST(catalog_keeps_its_layout_and_refuses_damage),
          TEST(catalog_holds_5000_partitions_on_200_nodes))
