/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_slow_links.c -- group 1 fills a slow network, which group 2 shares.
 *
 * All connections of a host share one queue, which has no limit.  Times are simulated.
 */
#include <stdio.h>

#include "replication/node/frame_format.h"
#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

enum { BYTES_PER_MS = 2500 }; /* 20 Mbit/s */

static struct {
    bool is_joined; /* the next frame has been counted as pieces */
    uint64_t votes, rejections, pieces, bytes, writes, longest_ms;
} seen;
static int64_t value;

static bool
frame_watch(struct sim *sim, uint32_t from, uint32_t to, uint8_t *bytes, size_t size)
{
    struct frame frame;

    (void)sim, (void)from, (void)to;
    FTK_ASSERT(frame_decode((struct ftk_span){bytes, size}, &frame) == FTK_OK);
    seen.votes += frame.kind == FRAME_VOTE;
    seen.rejections += frame.kind == FRAME_APPENDED && frame.rejected != 0;
    seen.pieces += frame.kind == FRAME_PIECE;
    seen.bytes += seen.is_joined ? 0 : frame.bytes.size;
    seen.is_joined = frame.kind == FRAME_PIECE && frame.flags == FRAME_LAST;
    return true;
}

static struct sim *
begin(uint32_t nodes)
{
    struct sim_plan plan = sim_plan_quiet(1, nodes);
    struct sim *sim;

    plan.node.groups = 2;
    plan.clients = SIM_CLIENTS;
    plan.compare = 0;
    plan.net_bytes_per_ms = BYTES_PER_MS;
    plan.net_is_shared = true;
    plan.socket_bytes = 4u << 20;
    sim = sim_open(&plan);
    sim->calm = true;
    sim->filter = frame_watch;
    sim_operator_form(sim);
    REQUIRE(sim_run_until(sim, sim_operator_idle, 0, 60 * SIM_SECOND));
    sim_run_for(sim, SIM_SECOND);
    REQUIRE(sim_leader(sim, 1) == H(0) && sim_leader(sim, 2) == H(0));
    return sim;
}

static void
end(struct sim *sim)
{
    sim->plan.net_distance = 0;
    sim->plan.net_bytes_per_ms = 100000;
    sim_finish(sim);
    CHECK_MSG(!sim_failed(sim), "%s", failure_of(sim));
    sim_close(sim);
}

/* The next value of 300 to 400 KB, by the sizes of sim_asks.c. */
static struct sim_command
large_write(void)
{
    do
        value += 4;
    while (ftk_random_at(0, (uint64_t)value) % 400000 < 300000);
    return (struct sim_command){SIM_SET, SIM_KEY_LARGE, value, 0};
}

/* Client 0 makes small writes to group 2.  Returns the share of the link in use, in percent. */
static uint64_t
load(struct sim *sim, uint32_t writers, uint64_t duration_ms)
{
    uint64_t since_ms = 0, percent;

    REQUIRE(sim_run_until(sim, sim_clients_idle, 0, 60 * SIM_SECOND));
    seen.votes = seen.rejections = seen.pieces = seen.bytes = seen.writes = seen.longest_ms = 0;
    for (uint64_t ms = 0; ms < duration_ms; ms += 10) {
        if (ms - since_ms > seen.longest_ms)
            seen.longest_ms = ms - since_ms;
        if (ms == 0 || sim_client_result(sim, 0, &(int64_t){0})) {
            sim_client_do(sim, 0, H(0), 2, (struct sim_command){SIM_INCR, 0, 1, 0});
            since_ms = ms;
        }
        for (uint32_t client = 1; client <= writers; client++) {
            if (ms == 0 || sim_client_result(sim, client, &(int64_t){0})) {
                sim_client_do(sim, client, H(0), 1, large_write());
                seen.writes += ms > 0;
            }
        }
        sim_run_for(sim, 10 * SIM_MS);
    }
    percent = 100 * seen.bytes / (duration_ms * sim->plan.net_bytes_per_ms);
    printf("\n    %d large writes, %d%% of the link, %d votes, a small write took up to %d ms",
           (int)seen.writes, (int)percent, (int)seen.votes, (int)seen.longest_ms);
    return percent;
}

static void
large_entries_do_not_disturb_a_neighbour(void)
{
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct sim *sim = begin(nodes);

        CHECK(load(sim, SIM_CLIENTS - 1, 5000) >= 90);
        CHECK_EQ(seen.votes + seen.rejections, 0);
        CHECK(seen.longest_ms < (nodes == 3 ? 200 : 500));
        end(sim);
    }
}

static void
a_link_that_has_become_long_is_filled(void)
{
    struct sim *sim = begin(3);

    (void)load(sim, 1, 500);
    sim->plan.net_distance = 80 * SIM_MS;
    sim_run_for(sim, 30 * SIM_SECOND);
    CHECK(load(sim, SIM_CLIENTS - 1, 5000) >= 75);
    CHECK_EQ(seen.votes, 0);
    end(sim);
}

static void
an_idle_link_forgets_its_speed(void)
{
    struct sim *sim = begin(3);

    sim->plan.net_bytes_per_ms = 100000;
    (void)load(sim, SIM_CLIENTS - 1, 200);
    sim_run_for(sim, SIM_SECOND);
    sim->plan.net_bytes_per_ms = BYTES_PER_MS;
    (void)load(sim, SIM_CLIENTS - 1, 2000);
    CHECK_EQ(seen.votes, 0);
    end(sim);
}

/* One chunk takes longer than an election, and than the wait after which it is requested again. */
static void
a_snapshot_does_not_disturb_a_neighbour(void)
{
    struct sim *sim = begin(3);

    (void)load(sim, 1, 10);
    sim_run_for(sim, 60 * SIM_SECOND);
    sim->plan.net_bytes_per_ms = 250;
    sim_operator_join(sim, H(3), 0);
    (void)load(sim, 0, 5000);
    CHECK(sim_operator_idle(sim));
    CHECK_EQ(seen.votes, 0);
    CHECK(seen.bytes > 300000 && seen.bytes < 450000);
    end(sim);
}

TEST_MAIN("cluster_slow_links", TEST(large_entries_do_not_disturb_a_neighbour),
          TEST(a_link_that_has_become_long_is_filled), TEST(an_idle_link_forgets_its_speed),
          TEST(a_snapshot_does_not_disturb_a_neighbour))
