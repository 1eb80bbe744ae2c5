/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/guest_wait.h -- a guest waits for an owner, within its timeout.
 *
 * A commit always needs some time of the owner, so a timeout of 0 cannot mean "at once" here.  A
 * wait expires when its timeout has passed and the owner has shown no pulse for a while.
 *
 * All waits of a guest share what they see of the pulse.  So the commits of many receipts, which
 * one thread finishes in turn, expire together.
 */
#ifndef ENGINE_GUEST_WAIT_H
#define ENGINE_GUEST_WAIT_H

#include "engine/share/guest.h"

struct guest_wait {
    struct guest *guest;
    uint32_t timeout_ms;
    uint64_t since_ns;
    uint64_t pulse_ns; /* since when the owner has been silent; not before `since_ns` */
};

struct guest_wait guest_wait_begin(struct guest *guest, uint32_t timeout_ms);
uint32_t guest_wait_left_ms(const struct guest_wait *wait);
bool guest_wait_owner_is_silent(struct guest_wait *wait);
/* FTK_TIMEOUT, with the process that is in the way. */
ftk_status guest_wait_expired(const struct guest_wait *wait);
/* errors: FTK_TIMEOUT, FTK_CANCELED. */
ftk_status guest_wait_check(struct guest_wait *wait);

/* One round of a wait until `sequence` is published.  It takes over if there is no owner.
 * errors: those of guest_wait_check and guest_owner_ensure. */
ftk_status guest_wait_round(struct guest_wait *wait, uint64_t sequence);
/* Return when this process is the owner, or another one is.  The caller holds no lock. */
ftk_status guest_owner_find(struct guest_wait *wait);

/*
 * Wait for the outcome of a commit.  `is_own`: this guest has appended it.  If the wait ends before
 * an owner has taken the commit, it is withdrawn.
 *
 * Returns:
 *   FTK_OK          it is published
 *   FTK_IN_DOUBT    an owner has taken it, and that or its successor is stopped
 *   FTK_FAILED      an owner has taken it and has failed, or no successor can open the files
 *   any other       it will never appear
 */
ftk_status guest_outcome_await(struct guest_wait *wait, uint64_t generation, uint64_t sequence,
                               bool is_own);
/*
 * Before a read: have the commit ring_shared.doubted decided, by a takeover if necessary.  Its
 * program may be looking for it, and would repeat a commit that appears only at the next write.
 * The read goes ahead if the owner is stopped, or the files still cannot be written.
 * errors: FTK_CANCELED.
 */
ftk_status guest_doubt_resolve(struct guest *guest);
/* For a commit without changes: wait until the published commits up to `sequence` have this level.
 * errors: FTK_FOREIGN, and those of guest_wait_round. */
ftk_status guest_level_await(struct guest_wait *wait, uint64_t sequence,
                             kiln_durability durability);
/* spool_relay.c: give the owner a spool that is in memory.  The caller holds the ring's lock.
 * errors: FTK_NOSPACE (the owner cannot hold it), and as for guest_wait_round. */
ftk_status spool_relay(struct guest_wait *wait, const struct spool *spool);
/* The handle has acknowledged this commit, or is about to, before the device has it. */
void guest_unsynced_raise(struct guest *guest, uint64_t sequence);
/* Wait until the device has those commits.  errors: FTK_TIMEOUT, those of guest_owner_ensure. */
ftk_status guest_sync(struct guest *guest);

#endif
