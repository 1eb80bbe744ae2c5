/* SPDX-License-Identifier: Apache-2.0 */
/* tests/sim/cluster/sim_bank.c -- plans and runs of the bank. */
#include "tests/sim/cluster/sim_bank.h"

#include "batch/batch.h"
#include "replication/database/databases.h"

/* A leader asks the home after two seconds, and its clock may be 30% slow. */
#define LOCK_TIME (6 * SIM_SECOND)

static void (*release_partitioned)(struct sim *sim);

static bool
tellers_are_idle(struct sim *sim)
{
    for (uint32_t i = 0; i < SIM_PROCESSES_MAX; i++) {
        if (sim->bank->tellers[i].process.main != NULL)
            return false;
    }
    return true;
}

static void
teller_start(struct sim *sim, uint32_t number, uint32_t place,
             void (*main)(struct sim_process *process))
{
    struct sim_process *process = &sim->bank->tellers[number].process;

    process->sim = sim;
    process->number = number;
    process->place = place;
    process->sending = sim_teller_sending;
    sim_process_start(process, main);
}

static void
teller_run(struct sim *sim, void (*main)(struct sim_process *process))
{
    if (sim_failed(sim))
        return;
    teller_start(sim, 0, SIM_OUTSIDE, main);
    sim_partitioned_await(sim, tellers_are_idle, "a client does not end");
}

static bool
copy_has_parts(struct sim_host *host, uint32_t group)
{
    kiln_txn *txn = NULL;
    kiln_db *db = NULL;
    bool any = false;

    if (databases_acquire(host->databases, group, &db) == FTK_OK &&
        kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK)
        FTK_ASSERT(batch_pending_any(txn, &any) == FTK_OK);
    kiln_txn_abort(txn);
    (void)kiln_close(db);
    return any;
}

static bool
nothing_is_locked(struct sim *sim)
{
    SIM_EACH_HOST(sim, host)
    {
        for (uint32_t group = CATALOG_ID_FIRST;
             host->node != NULL && group < sim_layouts_group_end(sim); group++) {
            if (node_has_group(host->node, group) && copy_has_parts(host, group))
                return false;
        }
    }
    return true;
}

static void
heal(struct sim *sim)
{
    sim_faults_heal(sim);
    sim->bank->is_open = false;
    sim_partitioned_await(sim, sim_admin_idle, "a change does not end");
    sim_partitioned_await(sim, tellers_are_idle, "a transaction does not end");
    sim_partitioned_await_rest(sim);
    sim->counters[SIM_BANK_MOVES] += sim_partitioned_moves(sim);
    if (sim_partitioned_database(sim) != NULL)
        sim->counters[SIM_BANK_SPLITS] +=
            sim_partitioned_database(sim)->partition_count - sim->plan.partitioned.partitions;
    if (!sim_run_until(sim, nothing_is_locked, 100 * SIM_MS, LOCK_TIME))
        sim_fail(sim,
                 "all is healed and no client runs, but a partition keeps its locks or its seal");
}

static void
play(struct sim *sim)
{
    const struct sim_plan *plan = &sim->plan;

    SIM_TRACE(sim, NULL, "%u nodes, %u partitions of %u copies, outages %#x, changes %#x",
              plan->nodes, plan->partitioned.partitions, plan->partitioned.copies, plan->faults,
              plan->partitioned.changes);
    sim->bank = sim_new(sizeof(*sim->bank));
    sim_partitioned_begin(sim);
    teller_run(sim, sim_teller_open_accounts);
    sim->bank->is_open = true;
    for (uint32_t i = 0; i < plan->clients && !sim_failed(sim); i++)
        teller_start(sim, i, sim_chance(sim, 2) ? SIM_OUTSIDE : sim_below(sim, plan->nodes),
                     sim_teller_work);
    sim_outages_start(sim);
    sim_splits_start(sim);
    sim_run_for(sim, plan->duration);
    if (!sim_failed(sim))
        heal(sim);
    teller_run(sim, sim_teller_audit);
}

static bool
has_split(struct sim *sim)
{
    const struct layout_database *database = sim_partitioned_database(sim);

    return database != NULL && database->partition_count > sim->plan.partitioned.partitions;
}

static void
play_repeats(struct sim *sim)
{
    sim->bank = sim_new(sizeof(*sim->bank));
    sim_partitioned_begin(sim);
    teller_run(sim, sim_teller_repeat);
    sim_split_ask(sim, 0);
    sim_partitioned_await(sim, has_split, "the split does not end");
    teller_run(sim, sim_teller_repeat);
}

static void
play_hot_rows(struct sim *sim)
{
    sim->bank = sim_new(sizeof(*sim->bank));
    sim_partitioned_begin(sim);
    sim->calm = true;
    teller_run(sim, sim_teller_open_accounts);
    for (uint32_t i = 0; i < SIM_PROCESSES_MAX; i++)
        teller_start(sim, i, SIM_OUTSIDE, sim_teller_hot);
    sim_partitioned_await(sim, tellers_are_idle, "a transaction does not end");
    teller_run(sim, sim_teller_audit);
}

static void
release(struct sim *sim)
{
    sim_processes_release();
    for (uint32_t i = 0; i < SIM_PROCESSES_MAX; i++) {
        for (uint32_t list = 0; list < SIM_LISTS_MAX; list++)
            ftk_buffer_release(&sim->bank->tellers[i].lists[list]);
    }
    ftk_buffer_release(&sim->bank->book);
    ftk_buffer_release(&sim->bank->holds);
    ftk_free(sim->bank);
    release_partitioned(sim);
}

static uint32_t
between(struct ftk_random *random, uint32_t low, uint32_t high)
{
    return low + (uint32_t)ftk_random_below(random, high - low + 1);
}

/* The faults and changes are those of sim_plan_partitioned.  Clusters are small and their networks
 * fast, so that a seed is cheap and has many transactions. */
struct sim_plan
sim_plan_bank(uint64_t seed)
{
    static struct sim_owner owner;
    struct sim_plan plan = sim_plan_partitioned(seed);
    struct ftk_random generator, *random = &generator;
    uint64_t election = plan.node.election_ms * SIM_MS;

    ftk_random_seed(random, seed ^ 0xba2c);
    release_partitioned = plan.owner->release;
    owner = *plan.owner;
    owner.play = play;
    owner.release = release;
    plan.owner = &owner;
    plan.early_faults = false;
    plan.nodes = between(random, 3, 5);
    plan.hosts = plan.nodes + 2;
    plan.net_delay = sim_spread(random, 200, election / 30);
    plan.disk_delay = sim_spread(random, 200, election / 30);
    plan.clients = between(random, 3, 6);
    plan.duration = between(random, 3500, 6000) * SIM_MS;
    plan.think = plan.duration * plan.clients / sim_spread(random, 80, 200);
    plan.fault_gap = sim_spread(random, 2 * election, 12 * election);
    plan.partitioned.partitions = between(random, 2, 4);
    plan.partitioned.plain_after = 0;
    plan.partitioned.changes &= ~(1u << SIM_CHANGE_RECREATE);
    plan.partitioned.changes |= 1u << SIM_CHANGE_PIN;
    plan.partitioned.change_gap = sim_spread(random, SIM_SECOND, 4 * SIM_SECOND);
    plan.bank.accounts = between(random, 3, SIM_ACCOUNTS_MAX);
    plan.bank.lists = between(random, 2, SIM_LISTS_MAX);
    plan.bank.aim = (uint32_t)sim_spread(random, 10, 100);
    if (between(random, 0, 3) > 0) {
        plan.bank.split_gap = sim_spread(random, SIM_SECOND / 2, 2 * SIM_SECOND);
        plan.partitioned.partitions = between(random, 1, 3);
    }
    plan.bank.unique = between(random, 0, 3) == 0;
    return plan;
}

struct sim_plan
sim_plan_repeats(void)
{
    static struct sim_owner owner;
    struct sim_plan plan = sim_plan_bank(1);

    owner = *plan.owner;
    owner.play = play_repeats;
    plan.owner = &owner;
    plan.partitioned.is_drawn = plan.bank.unique = false;
    plan.partitioned.partitions = 3;
    return plan;
}

struct sim_plan
sim_plan_clerks(uint64_t seed)
{
    struct sim_plan plan = sim_plan_bank(seed);

    plan.bank.clerks = true;
    return plan;
}

/* A run outlasts the lease of a frozen holder. */
struct sim_plan
sim_plan_holders(uint64_t seed)
{
    struct sim_plan plan = sim_plan_clerks(seed);

    plan.bank.holders = true;
    plan.duration *= 3;
    plan.fault_gap *= 2;
    plan.bank.split_gap *= 3;
    return plan;
}

struct sim_plan
sim_plan_hot_rows(void)
{
    static struct sim_owner owner;
    struct sim_plan plan = sim_plan_repeats();

    owner = *plan.owner;
    owner.play = play_hot_rows;
    plan.owner = &owner;
    plan.net_delay = plan.disk_delay = SIM_MS;
    return plan;
}
