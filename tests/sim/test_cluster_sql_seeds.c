/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_sql_seeds.c -- the bank with SQL sessions and staged transactions. */
#include <stdlib.h>

#include "tests/sim/cluster/sim_bank.h"
#include "tests/sim/cluster/sim_database.h"
#include "tests/support/test.h"

static void
replayed_and_staged_transactions_are_strictly_serializable(void)
{
    CHECK(sim_clerks_campaign(sim_plan_clerks, 1,
                              getenv("KILN_TEST_LONG") != NULL ? 1000 : test_rounds(20)));
}

static void
two_holders_of_a_row_never_both_commit(void)
{
    const uint64_t seeds = getenv("KILN_TEST_LONG") != NULL ? 300 : test_rounds(10);
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= seeds; seed++) {
        struct sim_plan plan = sim_plan_holders(seed);

        REQUIRE(sim_run(&plan, &totals));
    }
    CHECK(totals.counters[SIM_HOLDS] > 5 * seeds);
}

/* Half of their statements return the balance, which a replay alone cannot repeat. */
static void
transactions_on_the_same_rows_all_commit(void)
{
    struct sim_plan plan = sim_plan_hot_rows();
    struct sim_totals totals = {0};

    REQUIRE(sim_run(&plan, &totals));
    CHECK_EQ(totals.counters[SIM_BANK_SQL_COMMITS], SIM_PROCESSES_MAX * SIM_HOT_TRANSFERS);
}

static void
concurrent_transactions_on_replicas_are_serializable(void)
{
    const uint64_t seeds = getenv("KILN_TEST_LONG") != NULL ? 100 : test_rounds(16);
    struct sim_totals totals = {0};

    sim_program_write = sim_session_act;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        struct sim_plan plan = sim_plan_draw_database(seed);

        plan.database.programs = SIM_PROGRAMS;
        plan.database.large = 0;
        CHECK(sim_run(&plan, &totals));
    }
    CHECK(totals.counters[SIM_BANK_SQL_COMMITS] > seeds);
    CHECK(totals.counters[SIM_HOLDS] > seeds);
}

TEST_MAIN("cluster_sql_seeds", TEST(replayed_and_staged_transactions_are_strictly_serializable),
          TEST(two_holders_of_a_row_never_both_commit),
          TEST(transactions_on_the_same_rows_all_commit),
          TEST(concurrent_transactions_on_replicas_are_serializable))
