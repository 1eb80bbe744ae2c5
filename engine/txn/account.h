/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/txn/account.h -- decides when upkeep may run (ARCHITECTURE.md, "Upkeep").
 *
 * The workload *earns* credit for a job of upkeep, and the job *spends* it.  A job starts by itself
 * only when its account covers the cost.  The size of the data and the passing of time earn
 * nothing, so upkeep stays in proportion to the workload.
 *
 *     job                 earned by                                     its header
 *     settling            what the collection's reads lose to layers    layers_usage.h
 *     cleaning of slabs   the values that commits append and release    slab_clean.h
 *     idle compaction     the log that commits write                    idle.h
 *
 * All amounts are estimates of processor time, in nanoseconds.  An account is in memory, and is
 * empty after an open.  Only speed and space depend on it, so all accesses are relaxed.
 */
#ifndef ENGINE_ACCOUNT_H
#define ENGINE_ACCOUNT_H

#include <stdatomic.h>
#include <stdint.h>

enum {
    COST_STEP_NS = 20,    /* pass one entry of a scan */
    COST_SEARCH_NS = 120, /* search one cached tree */
    COST_RUN_NS = 150,    /* open the cursor of one tree */
    COST_WRITE_NS = 4000, /* copy a page and write it */
    COST_READ_NS = 6000,  /* fetch a page */
};

/* All zero is an empty account.  Any thread may earn, and one at a time spends. */
struct account {
    _Atomic uint64_t earned_ns, spent_ns;
};

static inline uint64_t
account_cost(uint64_t pages_read, uint64_t pages_written)
{
    return pages_read * COST_READ_NS + pages_written * COST_WRITE_NS;
}

static inline uint64_t
account_earned(const struct account *account)
{
    return atomic_load_explicit(&account->earned_ns, memory_order_relaxed);
}

static inline uint64_t
account_spent(const struct account *account)
{
    return atomic_load_explicit(&account->spent_ns, memory_order_relaxed);
}

static inline void
account_earn(struct account *account, uint64_t ns)
{
    atomic_fetch_add_explicit(&account->earned_ns, ns, memory_order_relaxed);
}

/* It may spend more than was earned.  The account then covers nothing until the debt is repaid. */
static inline void
account_spend(struct account *account, uint64_t ns)
{
    atomic_store_explicit(&account->spent_ns, account_spent(account) + ns, memory_order_relaxed);
}

static inline bool
account_covers(const struct account *account, uint64_t cost_ns)
{
    return account_earned(account) >= account_spent(account) + cost_ns;
}

/* Replace the credit or the debt by this debt. */
static inline void
account_reset(struct account *account, uint64_t debt_ns)
{
    atomic_store_explicit(&account->spent_ns, account_earned(account) + debt_ns,
                          memory_order_relaxed);
}

#endif
