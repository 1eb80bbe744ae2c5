/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_progress.c -- a majority that works, if slowly, makes progress.  The
 * faults of random seeds end before progress is asked for; those of these scripts stay.
 *
 * Host n is the member with the id n + 1, and host 0 leads at first.
 */
#include <string.h>

#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

#define SEEDS 10

static struct sim *
begin(struct sim_plan plan)
{
    struct sim *sim = sim_open(&plan);

    sim_operator_form(sim);
    REQUIRE(sim_run_until(sim, sim_operator_idle, 0, 60 * SIM_SECOND));
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(sim_leader(sim, 1) == H(0));
    return sim;
}

static void
end(struct sim *sim)
{
    sim->plan.net_distance = 0;
    for (uint32_t i = 0; i < SIM_HOSTS; i++)
        memset(H(i)->lane_delay, 0, sizeof(H(i)->lane_delay));
    if (!H(0)->wanted)
        sim_host_start(H(0));
    sim_finish(sim);
    CHECK_MSG(!sim_failed(sim), "%s", failure_of(sim));
    sim_close(sim);
}

/* Whether some write is acknowledged within so many seconds.  Each client tries for five. */
static bool
takes_a_write(struct sim *sim, uint32_t seconds)
{
    int64_t result = 0;

    for (uint32_t client = 1; client <= seconds / 5; client++) {
        sim_client_do(sim, client, NULL, 1, (struct sim_command){SIM_INCR, 0, 1, 0});
        sim_run_for(sim, 5 * SIM_SECOND);
        if (sim_client_result(sim, client, &result))
            return true;
    }
    return false;
}

/* ---- elections ---- */

static void
elect_with_syncs_of(uint32_t nodes, uint32_t slow_hosts, uint64_t sync_ms)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim *sim = begin(sim_plan_quiet(seed, nodes));
        bool wrote = false;

        for (uint32_t i = 0; i < nodes; i++)
            H(i)->lane_delay[NODE_LANE_LOG] = (slow_hosts >> i & 1) * sync_ms * SIM_MS;
        CHECK(takes_a_write(sim, 5));
        sim_host_halt(H(0), SIM_KILL);
        wrote = takes_a_write(sim, 30);
        CHECK_MSG(wrote, "seed %d, syncs of %d ms: no leader by term %d", (int)seed, (int)sync_ms,
                  (int)status_of(H(1)).term);
        end(sim);
    }
}

static void
disks_that_are_all_slow_elect_a_leader(void)
{
    elect_with_syncs_of(3, SIM_ALL, 250);
    elect_with_syncs_of(3, SIM_ALL, 1000);
    elect_with_syncs_of(5, SIM_ALL, 500);
}

static void
a_slow_disk_that_is_needed_can_vote(void)
{
    elect_with_syncs_of(3, 1u << 1, 700);
    elect_with_syncs_of(3, 1u << 2, 700);
}

static bool
the_second_is_in_a_later_term(struct sim *sim)
{
    return status_of(H(1)).term > status_of(H(2)).term;
}

static void
a_candidate_that_was_cut_off_deposes_nobody(void)
{
    struct sim *sim = begin(sim_plan_quiet(1, 3));
    uint64_t term = 0;

    sim_operator_transfer(sim, 1, 2);
    REQUIRE(sim_run_until(sim, the_second_is_in_a_later_term, 0, SIM_SECOND));
    sim_net_split(sim, 1u << 1, 10 * SIM_SECOND);
    sim_run_for(sim, 5 * SIM_SECOND);
    sim_operator_transfer(sim, 1, 3);
    sim_run_for(sim, 4 * SIM_SECOND);
    term = status_of(H(2)).term;
    sim_run_for(sim, 5 * SIM_SECOND);
    CHECK_EQ(status_of(H(2)).term, term);
    end(sim);
}

/* ---- a leader that cannot apply ---- */

static void
a_leader_whose_database_hangs_hands_over(void)
{
    struct sim *sim = begin(sim_plan_quiet(1, 3));

    H(0)->lane_delay[NODE_LANE_APPLY] = 40 * SIM_SECOND;
    CHECK(takes_a_write(sim, 30));
    CHECK(sim_leader(sim, 1) != H(0));
    end(sim);
}

/* ---- snapshots ---- */

/* The load fills the log's budget in 20 s, and the joiner needs 40 to make its state durable. */
static void
the_log_waits_for_who_has_just_got_a_snapshot(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim = NULL;

    plan.node.log_bytes_max = 100 << 10;
    sim = begin(plan);
    H(3)->lane_delay[NODE_LANE_CHECKPOINT] = 40 * SIM_SECOND;
    sim_operator_join(sim, H(3), 0);
    for (uint32_t i = 0; i < 2000 && !sim_operator_idle(sim); i++) {
        sim_client_do(sim, 1, NULL, 1, (struct sim_command){SIM_INCR, 0, 1, 0});
        sim_run_for(sim, 100 * SIM_MS);
    }
    CHECK(sim_operator_idle(sim));
    end(sim);
}

/* ---- how far behind a member is ---- */

static uint32_t suspects; /* hosts */

static bool
a_suspect_seems_fresh(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_HOSTS; i++) {
        if ((suspects >> i & 1) && status_of(H(i)).stale_ms < 5000)
            return true;
    }
    return false;
}

/* The others elect a leader, and the paused one wakes in the belief that it leads. */
static void
pause_in_a_minority(uint32_t nodes, uint32_t minority)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim *sim = begin(sim_plan_quiet(seed, nodes));

        sim_run_for(sim, seed * 70 * SIM_MS);
        H(0)->paused_until = sim->now + 12 * SIM_SECOND;
        suspects = minority;
        sim_net_split(sim, minority, 20 * SIM_SECOND);
        sim_run_for(sim, 10 * SIM_SECOND);
        CHECK(sim_leader(sim, 1) != H(0));
        CHECK_MSG(!sim_run_until(sim, a_suspect_seems_fresh, 0, 6 * SIM_SECOND), "seed %d",
                  (int)seed);
        end(sim);
    }
}

static void
a_leader_that_was_paused_makes_nobody_seem_fresh(void)
{
    pause_in_a_minority(3, 1u << 0);
    pause_in_a_minority(5, 1u << 0 | 1u << 1);
}

/* Its leader's frames have waited for it, and are as old as the pause. */
static void
a_follower_that_was_paused_is_not_fresh_at_once(void)
{
    struct sim *sim = begin(sim_plan_quiet(1, 3));

    H(1)->paused_until = sim->now + 10 * SIM_SECOND;
    suspects = 1u << 1;
    sim_run_for(sim, 9 * SIM_SECOND);
    CHECK(!sim_run_until(sim, a_suspect_seems_fresh, 0, SIM_SECOND + 100 * SIM_MS));
    CHECK(sim_run_until(sim, a_suspect_seems_fresh, 0, 2 * SIM_SECOND));
    end(sim);
}

/* ---- links ---- */

static void
two_that_are_far_apart_get_a_link(void)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim_plan plan = sim_plan_quiet(seed, 2);
        struct sim *sim = NULL;

        plan.node.election_ms = 3000;
        sim = begin(plan);
        sim->plan.net_distance = 150 * SIM_MS;
        sim_net_break(sim, false);
        CHECK_MSG(takes_a_write(sim, 30), "seed %d", (int)seed);
        end(sim);
    }
}

/* The cluster's time never goes back, so one that had gone years ahead would stand still. */
static void
one_wrong_clock_does_not_move_the_time(void)
{
    const int64_t year_ms = INT64_C(365) * 24 * 3600 * 1000;

    for (uint32_t wrong = 0; wrong < 4; wrong++) {
        struct sim *sim = begin(sim_plan_quiet(1 + wrong, 3));
        uint64_t before;

        REQUIRE(takes_a_write(sim, 5));
        before = status_of(H(0)).applied.clock_ms;
        H(wrong % 3)->wall_offset_ms += wrong < 3 ? year_ms : 0;
        H(1)->wall_offset_ms -= wrong < 3 ? 0 : year_ms;
        sim_run_for(sim, SIM_SECOND);
        REQUIRE(takes_a_write(sim, 5));
        CHECK_MSG(status_of(H(0)).applied.clock_ms - before - 5000 < 5000, "case %u", wrong);
        end(sim);
    }
}

static void
the_wrong_clock_of_a_dead_member_bears_nothing_out(void)
{
    const int64_t year_ms = INT64_C(365) * 24 * 3600 * 1000;
    struct sim *sim = begin(sim_plan_quiet(1, 3));
    uint64_t before;

    REQUIRE(takes_a_write(sim, 5));
    before = status_of(H(0)).applied.clock_ms;
    H(1)->wall_offset_ms += year_ms;
    sim_run_for(sim, SIM_SECOND);
    sim_host_halt(H(1), SIM_KILL);
    sim_run_for(sim, SIM_SECOND);
    H(0)->wall_offset_ms += year_ms;
    REQUIRE(takes_a_write(sim, 5));
    CHECK(status_of(H(0)).applied.clock_ms - before < 20000);
    sim_host_start(H(1));
    end(sim);
}

TEST_MAIN("cluster_progress", TEST(one_wrong_clock_does_not_move_the_time),
          TEST(the_wrong_clock_of_a_dead_member_bears_nothing_out),
          TEST(disks_that_are_all_slow_elect_a_leader), TEST(a_slow_disk_that_is_needed_can_vote),
          TEST(a_candidate_that_was_cut_off_deposes_nobody),
          TEST(a_leader_whose_database_hangs_hands_over),
          TEST(the_log_waits_for_who_has_just_got_a_snapshot),
          TEST(a_leader_that_was_paused_makes_nobody_seem_fresh),
          TEST(a_follower_that_was_paused_is_not_fresh_at_once),
          TEST(two_that_are_far_apart_get_a_link))
