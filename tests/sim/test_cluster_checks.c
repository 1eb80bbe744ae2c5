/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_cluster_checks.c -- the checks of the simulator can fail.  A fault in a node trips
 * whichever comes first, and hides the others; here each gets a lie that only it is to notice.
 */
#include <stdio.h>

#include "replication/machine/machine_format.h"
#include "tests/sim/cluster/sim_script.h"
#include "tests/support/test.h"

static void
ask(struct sim *sim, enum sim_verb verb, int64_t value)
{
    sim_client_do(sim, 0, H(0), 1, (struct sim_command){verb, 1, value, 0});
    sim_run_for(sim, SIM_SECOND);
}

/* Host 0 leads.  Host 2 is cut off, and lacks the last entry, which is a committed write. */
static struct sim *
begin(void)
{
    struct sim_plan plan = sim_plan_quiet(1, 3);
    struct sim *sim = sim_open(&plan);

    sim_operator_form(sim);
    REQUIRE(sim_run_until(sim, sim_operator_idle, 0, 60 * SIM_SECOND));
    ask(sim, SIM_SET, 1);
    sim_net_split(sim, 1u << 2, 60 * SIM_SECOND);
    ask(sim, SIM_SET, 2);
    REQUIRE(!sim_failed(sim) && status_of(H(2)).last + 1 == sim_committed(sim, 1));
    return sim;
}

static void
end(struct sim *sim, const char *words)
{
    CHECK_HAS(failure_of(sim), words);
    sim_close(sim);
}

/* Index and term count from the last committed entry. */
static void
forge(struct sim *sim, uint32_t host, enum node_event_kind kind, int index, int term)
{
    struct node_event event = {.kind = kind,
                               .group = 1,
                               .index = sim_committed(sim, 1) + index,
                               .term = status_of(H(0)).term + term,
                               .type = MACHINE_EMPTY};

    sim_oracle_observe(H(host), &event);
}

static void
a_forged_event_is_noticed(void)
{
    static const struct {
        uint32_t host;
        enum node_event_kind kind;
        int index, term;
        const char *words;
    } lies[] = {
        {1, NODE_ELECTED, 0, 0, "and so has h0"},
        {2, NODE_ELECTED, 0, 1, "without the committed entry"},
        {2, NODE_APPENDED, 0, 0, "its log differs from another"},
        {2, NODE_APPENDED, 0, 1, "replaces the committed entry"},
        {1, NODE_APPENDED, 0, 1, "replaces a committed one"},
        {1, NODE_APPENDED, 2, 0, "leaves a gap"},
        {2, NODE_COMMITTED, 0, 0, "against what is committed"},
        {1, NODE_APPLIED, 1, 0, "which is not committed"},
        {2, NODE_APPLIED, 0, 1, "which is not committed"},
        {1, NODE_APPLIED, 0, 0, "its state goes from"},
        {1, NODE_RESTORED, -1, 0, "its state goes from"},
    };

    for (size_t i = 0; i < sizeof(lies) / sizeof(lies[0]); i++) {
        struct sim *sim = begin();

        forge(sim, lies[i].host, lies[i].kind, lies[i].index, lies[i].term);
        end(sim, lies[i].words);
    }
}

static void
a_commit_of_what_no_disk_has_is_noticed(void)
{
    struct sim *sim = begin();

    forge(sim, 0, NODE_APPENDED, 1, 0);
    forge(sim, 0, NODE_COMMITTED, 1, 0);
    end(sim, "which 0 of 3 voters have on disk");
}

static void
a_log_that_is_not_what_its_node_has_told_is_noticed(void)
{
    struct sim *sim = begin();

    forge(sim, 1, NODE_APPENDED, 1, 0);
    sim_run_for(sim, SIM_SECOND);
    end(sim, "are not what it has told of");
}

static void
a_disk_that_loses_a_synced_entry_is_noticed(void)
{
    struct sim *sim = begin();
    struct simdisk *copy = simdisk_clone(H(1)->disk, 1);

    ask(sim, SIM_SET, 3);
    sim_host_halt(H(1), SIM_KILL);
    simdisk_free(H(1)->disk);
    H(1)->disk = copy;
    sim_host_start(H(1));
    end(sim, "which was synced");
}

/* ---- states ---- */

static void
table_clear(struct sim_host *host, enum table table)
{
    struct store_txn *txn;
    uint32_t coll;
    char name[32];

    REQUIRE_OK(host->store.ops.begin(&host->store.base, true, &txn));
    for (int generation = 0; generation < 2; generation++) {
        snprintf(name, sizeof(name), "shard.1.%d.%c", generation, 'a' + (int)table);
        if (txn->ops->open(txn, name, false, &coll) == FTK_OK)
            REQUIRE_OK(txn->ops->clear(txn, coll));
    }
    REQUIRE_OK(txn->ops->commit(txn, txn->ops->applied(txn) + 1));
}

static void
a_follower_that_has_lost_a_key_is_noticed_at_its_next_apply(void)
{
    struct sim *sim = begin();

    table_clear(H(1), TABLE_KEYS);
    ask(sim, SIM_SET_NX, 3);
    end(sim, "gives 3; the model has 2");
}

static void
a_wrong_reply_is_noticed(void)
{
    struct sim *sim = begin();

    sim->plan.compare = 0;
    table_clear(H(0), TABLE_KEYS);
    ask(sim, SIM_INCR, 1);
    end(sim, "is answered with 1; the model has 3");
}

static void
a_lost_write_is_noticed_by_the_model_and_by_the_history(void)
{
    struct sim *sim = begin();

    table_clear(H(0), TABLE_KEYS);
    ask(sim, SIM_GET, 0);
    CHECK_HAS(failure_of(sim), "the model has 2");
    ftk_buffer_clear(&sim->failure);
    sim_clients_check(sim);
    end(sim, "The history is not linearizable");
}

static void
replicas_that_differ_where_no_client_looks_are_noticed(void)
{
    struct sim *sim = begin();

    table_clear(H(1), TABLE_REPLIES);
    sim_finish(sim);
    end(sim, "the digest of group 1 on h1 differs");
}

static void
a_member_that_never_catches_up_is_noticed(void)
{
    struct sim *sim = begin();

    H(2)->stuck = true;
    sim_finish(sim);
    end(sim, "a member does not catch up");
}

TEST_MAIN("cluster_checks", TEST(a_forged_event_is_noticed),
          TEST(a_commit_of_what_no_disk_has_is_noticed),
          TEST(a_log_that_is_not_what_its_node_has_told_is_noticed),
          TEST(a_disk_that_loses_a_synced_entry_is_noticed),
          TEST(a_follower_that_has_lost_a_key_is_noticed_at_its_next_apply),
          TEST(a_wrong_reply_is_noticed),
          TEST(a_lost_write_is_noticed_by_the_model_and_by_the_history),
          TEST(replicas_that_differ_where_no_client_looks_are_noticed),
          TEST(a_member_that_never_catches_up_is_noticed))
