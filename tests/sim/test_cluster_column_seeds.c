/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/test_cluster_column_seeds.c -- ALTER TABLE on partitions, with faults and splits. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/cluster/sim_columns.h"
#include "tests/support/test.h"

/* A thread's statements nest their clocks, but here those of two clients overlap on one thread.
 * They do not use the time. */
struct sql_clock;
void __wrap_sql_clock_enter(struct sql_clock *clock); /* NOLINT */
void __wrap_sql_clock_leave(struct sql_clock *clock); /* NOLINT */

void
__wrap_sql_clock_enter(struct sql_clock *clock) /* NOLINT */
{
    (void)clock;
}

void
__wrap_sql_clock_leave(struct sql_clock *clock) /* NOLINT */
{
    (void)clock;
}

static void
seeds_give_every_row_the_default_of_every_column(void)
{
    const struct sim_columns_totals *columns = &sim_columns_totals;
    const uint64_t seeds = getenv("KILN_TEST_LONG") != NULL ? 2000 : test_rounds(30);
    const char *only = getenv("KILN_SIM_SEEDS");
    struct sim_totals totals = {0};

    for (uint64_t seed = 1; seed <= seeds; seed++) {
        struct sim_plan plan = sim_plan_columns(only != NULL ? strtoull(only, NULL, 10) : seed);

        REQUIRE(sim_run(&plan, &totals));
        if (only != NULL)
            return;
    }
    printf("%" PRIu64 " columns added, %" PRIu64 " renamed, %" PRIu64 " dropped; %" PRIu64
           " writes, %" PRIu64 " splits\n",
           columns->added, columns->renamed, columns->dropped, columns->writes,
           totals.counters[SIM_BANK_SPLITS]);
    CHECK(columns->added >= seeds && columns->renamed > 0 && columns->dropped > 0);
    CHECK(columns->writes >= seeds && columns->values > 0 && totals.counters[SIM_BANK_SPLITS] > 0);
}

TEST_MAIN("cluster_column_seeds", TEST(seeds_give_every_row_the_default_of_every_column))
