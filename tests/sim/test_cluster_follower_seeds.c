/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_follower_seeds.c -- simulated clusters in which every replica writes. */
#include <stdlib.h>
#include <string.h>

#include "replication/node/frame_format.h"
#include "tests/sim/cluster/sim_database.h"
#include "tests/support/test.h"

static void
seeds_have_strictly_serializable_transfers_and_lose_no_commit(void)
{
    CHECK(sim_shared_campaign(1, getenv("KILN_TEST_LONG") != NULL ? 5000 : test_rounds(120)));
}

static bool
seed_passes(uint64_t seed)
{
    struct sim_plan plan = sim_plan_draw_database(seed);

    plan.nodes = 3;
    plan.database.shared = true;
    return sim_run(&plan, &(struct sim_totals){0});
}

/* With this seed, the writer lock is taken while a compaction has yielded. */
static void
compaction_that_loses_the_writer_lock_does_not_block_the_simulator(void)
{
    CHECK(seed_passes(3031));
}

/* With this seed, a creation runs out of memory, and a power cut undoes a part of its removal. */
static void
node_starts_with_the_remains_of_a_failed_creation(void)
{
    CHECK(seed_passes(2318));
}

/* Every greeting to or from host 0 offers only the version before loans. */
static bool
greeting_lower(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim;
    REQUIRE_OK(frame_decode((struct ftk_span){bytes, size}, &frame));
    if (frame.kind == FRAME_HELLO && (from == 0 || to == 0)) {
        ftk_put_le64(bytes + FRAME_HEADER_BYTES + 8, FRAME_VERSION_LOANS - 1);
        frame_end(&(struct ftk_buffer){.bytes = bytes, .size = size}, 0);
    }
    return true;
}

static void
follower_of_an_old_leader_refuses_with_the_reason(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim;
    kiln_txn *txn;

    plan.database.programs = 2;
    plan.database.think = 50 * SIM_MS;
    plan.database.shared = true;
    sim = sim_open(&plan);
    sim->filter = greeting_lower;
    sim_operator_form(sim);
    sim_await(sim, sim_operator_idle, "the cluster is not formed");
    sim_run_for(sim, SIM_SECOND);
    CHECK_OK(node_database_create(sim->hosts[0].node, &(struct catalog_database){.name = "shop"}));
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(sim_leader(sim, SIM_DATABASE) == sim->hosts);
    CHECK_STATUS(kiln_txn_begin(sim_database_replica(&sim->hosts[1]), KILN_WRITE, &txn),
                 KILN_NOT_LEADER);
    CHECK(strstr(kiln_error_last()->text, "upgrade") != NULL);
    sim_database_start(sim);
    sim_run_for(sim, SIM_SECOND);
    sim_finish(sim);
    CHECK_MSG(!sim_failed(sim), "%s", (const char *)sim->failure.bytes);
    sim_close(sim);
}

TEST_MAIN("cluster_follower_seeds",
          TEST(seeds_have_strictly_serializable_transfers_and_lose_no_commit),
          TEST(compaction_that_loses_the_writer_lock_does_not_block_the_simulator),
          TEST(node_starts_with_the_remains_of_a_failed_creation),
          TEST(follower_of_an_old_leader_refuses_with_the_reason))
