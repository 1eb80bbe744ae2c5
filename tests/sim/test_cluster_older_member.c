/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_older_member.c -- a database keeps dictionary format 1 while a member of
 * the cluster cannot read format 2, and such a member gets no vote once compression is used. */
#include <string.h>

#include "engine/txn/db_state.h"
#include "internal/kiln_frontend.h"
#include "kiln_expiry.h"
#include "replication/node/frame_format.h"
#include "tests/sim/cluster/sim_database.h"
#include "tests/support/test.h"

static bool is_upgraded;
static uint32_t version_offered = FRAME_VERSION_ANY - 1;

/* Greetings to and from host 2, which is node 3, offer an earlier version. */
static bool
greeting_lower(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim;
    REQUIRE_OK(frame_decode((struct ftk_span){bytes, size}, &frame));
    if (frame.kind == FRAME_HELLO && (from == 2 || to == 2) && !is_upgraded) {
        ftk_put_le64(bytes + FRAME_HEADER_BYTES + 8, version_offered);
        frame_end(&(struct ftk_buffer){.bytes = bytes, .size = size}, 0);
    }
    return true;
}

/* What the leader would store for a document, after {"n":1,"d":0.5}; or its error message. */
static const char *
stored(struct sim *sim, const char *json)
{
    static char text[512];
    const char *const documents[] = {"{\"n\":1,\"d\":0.5}", json};
    kiln_json_reading reading = {.size = sizeof(reading), .flags = KILN_JSON_DEFINE};
    kiln_status rc = KILN_OK;
    kiln_record *record;
    kiln_txn *txn;
    uint64_t id = 0;
    size_t size;

    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(
        kiln_txn_begin(sim_database_replica(sim_leader(sim, SIM_DATABASE)), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "c", &reading.container));
    for (size_t i = 0; i < 2 && rc == KILN_OK; i++) {
        id = 0;
        rc = kiln_record_from_json(txn, documents[i], strlen(documents[i]), &reading, record);
        rc = rc == KILN_OK ? kiln_record_add(txn, reading.container, record, &id) : rc;
    }
    if (rc == KILN_OK) {
        REQUIRE_OK(kiln_record_get(txn, reading.container, id, record));
        REQUIRE_OK(kiln_record_to_json(txn, record, 0, text, sizeof(text), &size));
    } else {
        snprintf(text, sizeof(text), "%s", kiln_error_last()->text);
    }
    kiln_txn_abort(txn);
    kiln_record_free(record);
    return text;
}

static kiln_status
compression_try(struct sim *sim)
{
    kiln_status status;
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(
        kiln_txn_begin(sim_database_replica(sim_leader(sim, SIM_DATABASE)), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "k", KILN_COLL_CREATE, &coll));
    status = kiln_coll_compress(txn, coll, KILN_COMPRESS_ON);
    kiln_txn_abort(txn);
    return status;
}

/* Three nodes with the database "shop", which host 0 leads. */
static struct sim *
cluster_form(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim;

    plan.database.programs = 1;
    sim = sim_open(&plan);
    sim->filter = greeting_lower;
    sim_operator_form(sim);
    sim_await(sim, sim_operator_idle, "the cluster is not formed");
    sim_run_for(sim, SIM_SECOND);
    CHECK_OK(node_database_create(sim->hosts[0].node, &(struct catalog_database){.name = "shop"}));
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(sim_leader(sim, SIM_DATABASE) == sim->hosts);
    return sim;
}

static void
documents_keep_the_first_format_until_the_last_upgrade(void)
{
    static const char *const refused[] = {"{\"n\":[[1]]}",       "{\"n\":true}", "{\"\":[null,1]}",
                                          "{\"g\":{\"$id\":1}}", "{\"a\":null}", "{\"b\":[\"x\"]}",
                                          "{\"c\":[]}",          "{\"d\":-0.0}"};
    static const char nulls[] = "{\"a\":null,\"b\":[\"x\"],\"c\":[],\"g\":[{\"n\":[1,null]}]}";
    struct sim *sim = cluster_form();

    CHECK_STR(stored(sim, "{\"b\":[\"x\",\"y\"]}"), "{\"b\":[\"x\",\"y\"]}");
    CHECK_STR(stored(sim, "{\"n\":\"7\",\"d\":9.50}"), "{\"n\":7,\"d\":9.5}");
    for (size_t i = 0; i < sizeof(refused) / sizeof(*refused); i++)
        CHECK_MSG(strstr(stored(sim, refused[i]), "node 3") != NULL, "%s", refused[i]);
    CHECK_EQ(compression_try(sim), KILN_VERSION);

    sim_host_halt(&sim->hosts[2], SIM_KILL);
    sim_run_for(sim, 20 * SIM_SECOND);
    CHECK(strstr(stored(sim, refused[0]), "node 3") != NULL);

    is_upgraded = true;
    sim_host_start(&sim->hosts[2]);
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK_STR(stored(sim, nulls), nulls);
    CHECK_OK(compression_try(sim));
    for (size_t i = 0; i < sizeof(refused) / sizeof(*refused); i++)
        CHECK_STR(stored(sim, refused[i]), refused[i]);
    sim_close(sim);
}

static bool
joiner_votes(struct sim *sim)
{
    struct node_group_status status;

    node_group_status(sim->hosts[0].node, 1, &status);
    REQUIRE(members_find(status.members, 2) != NULL);
    return members_is_voter(status.members, 2);
}

/* Only its greeting is lowered, so the join itself is accepted. */
static void
an_older_member_stays_a_learner_after_compression(void)
{
    struct node_change join = {.kind = NODE_JOIN, .group = 1};
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim;
    uint32_t id;

    is_upgraded = false;
    plan.database.programs = 1;
    sim = sim_open(&plan);
    sim->filter = greeting_lower;
    sim->hosts[0].founder = true;
    sim_host_start(&sim->hosts[0]);
    sim_host_start(&sim->hosts[2]);
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK_OK(node_database_create(sim->hosts[0].node, &(struct catalog_database){.name = "shop"}));
    sim_run_for(sim, SIM_SECOND);
    CHECK_OK(compression_try(sim));
    for (int i = 0;
         node_identify(sim->hosts[0].node, sim->hosts[2].address, &join.member) != FTK_OK; i++) {
        REQUIRE(i < 20);
        sim_host_wake(&sim->hosts[0]);
        sim_run_for(sim, SIM_SECOND);
    }
    REQUIRE_OK(node_change(sim->hosts[0].node, &join, &id));
    sim_run_for(sim, 10 * SIM_SECOND);
    CHECK(!joiner_votes(sim));

    sim_host_halt(&sim->hosts[2], SIM_KILL);
    is_upgraded = true;
    sim_host_start(&sim->hosts[2]);
    sim_run_for(sim, 10 * SIM_SECOND);
    CHECK(joiner_votes(sim));
    sim_close(sim);
}

/* Returns the highest format that the leader may store. */
static uint32_t
total_index_try(struct sim *sim, kiln_status expected)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "i", 0, &part, 1, KILN_INDEX_TOTAL};
    uint32_t format_max;
    kiln_index index;
    char name[16];
    kiln_txn *txn;

    REQUIRE_OK(
        kiln_txn_begin(sim_database_replica(sim_leader(sim, SIM_DATABASE)), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "c", &options.container));
    REQUIRE_OK(kiln_field_define(txn, "f", KILN_ANY, &part.field));
    REQUIRE_OK(kiln_dictionary_format(txn, NULL, &format_max));
    CHECK_EQ(kiln_index_define(txn, &options, &(kiln_index){0}), expected);
    options.name = name;
    options.flags = 0;
    for (int i = 0; i <= 1024; i++) {
        snprintf(name, sizeof(name), "i%d", i);
        REQUIRE_OK(kiln_container_define(txn, name, &options.container));
        CHECK_EQ(kiln_index_define(txn, &options, &index), i < 1024 ? KILN_OK : expected);
        if (i == 0)
            CHECK_EQ(kiln_container_expire(txn, options.container, part.field, 0), expected);
        if (i == 1)
            CHECK_EQ(kiln_index_restrict(txn, index, NULL, 0), expected);
    }
    kiln_txn_abort(txn);
    return format_max;
}

static void
the_third_format_waits_for_the_last_upgrade(void)
{
    is_upgraded = false;
    version_offered = FRAME_VERSION_CONDITIONS - 1;
    struct sim *sim = cluster_form();

    CHECK_EQ(total_index_try(sim, KILN_VERSION), 2);
    sim_host_halt(&sim->hosts[2], SIM_KILL);
    is_upgraded = true;
    sim_host_start(&sim->hosts[2]);
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK_EQ(total_index_try(sim, KILN_OK), 4);
    sim_close(sim);
}

/* The leader puts a value that slabs would take.  Returns whether they did. */
static bool
leader_uses_slabs(struct sim *sim)
{
    static const uint8_t value[1500];
    kiln_db *db = sim_database_replica(sim_leader(sim, SIM_DATABASE));
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "k", KILN_COLL_CREATE, &coll));
    REQUIRE_OK(kiln_put(txn, coll, "k", 1, value, sizeof(value), 0));
    kiln_txn_abort(txn);
    return atomic_load(&db->slabs.used);
}

static void
slabs_wait_for_the_last_upgrade(void)
{
    is_upgraded = false;
    version_offered = FRAME_VERSION_CONDITIONS - 1;
    struct sim *sim = cluster_form();

    CHECK(!leader_uses_slabs(sim));
    sim_host_halt(&sim->hosts[2], SIM_KILL);
    is_upgraded = true;
    sim_host_start(&sim->hosts[2]);
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK(leader_uses_slabs(sim));
    sim_close(sim);
}

static void
a_new_database_of_a_current_cluster_gets_slabs(void)
{
    is_upgraded = true;
    struct sim *sim = cluster_form();

    CHECK(leader_uses_slabs(sim));
    sim_close(sim);
}

TEST_MAIN("cluster_older_member", TEST(documents_keep_the_first_format_until_the_last_upgrade),
          TEST(an_older_member_stays_a_learner_after_compression),
          TEST(the_third_format_waits_for_the_last_upgrade), TEST(slabs_wait_for_the_last_upgrade),
          TEST(a_new_database_of_a_current_cluster_gets_slabs))
