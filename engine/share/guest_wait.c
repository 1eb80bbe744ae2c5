/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/guest_wait.c -- see engine/share/guest_wait.h. */
#include "engine/share/guest_wait.h"

#include <string.h>

#include "engine/share/ownership.h"
#include "engine/txn/presence.h"
#include "ftk/clock.h"
#include "ftk/lease.h"
#include "ftk/origin.h"
#include "ftk/shared_map.h"

#define SILENCE_NS (1000 * RING_MS) /* beyond the period of the pulse */
#define SLOW_NS (5000 * RING_MS)    /* a wait expires after this, even if the owner runs */
#define BRIEF_NS (50 * RING_MS)     /* an interrupt does not end a shorter wait */

struct guest_wait
guest_wait_begin(struct guest *guest, uint32_t timeout_ms)
{
    const uint64_t now_ns = ftk_clock_ns();

    return (struct guest_wait){
        .guest = guest, .timeout_ms = timeout_ms, .since_ns = now_ns, .pulse_ns = now_ns};
}

uint32_t
guest_wait_left_ms(const struct guest_wait *wait)
{
    const uint64_t spent_ms =
        wait->timeout_ms == UINT32_MAX ? 0 : (ftk_clock_ns() - wait->since_ns) / RING_MS;

    return spent_ms < wait->timeout_ms ? (uint32_t)(wait->timeout_ms - spent_ms) : 0;
}

static void
word_raise(_Atomic uint64_t *word, uint64_t value)
{
    uint64_t before = atomic_load(word);

    while (before < value && !atomic_compare_exchange_weak(word, &before, value))
        continue;
}

/* The time is stored before the value, so no thread pairs a new value with an old time. */
static uint64_t
pulse_unchanged_since_ns(struct guest *guest)
{
    const struct ring_shared *shared = guest->ring.shared;
    const uint64_t pulse = atomic_load(&shared->pulse) + atomic_load(&shared->published);

    if (pulse != atomic_load(&guest->pulse)) {
        word_raise(&guest->pulse_ns, ftk_clock_ns());
        atomic_store(&guest->pulse, pulse);
    }
    return atomic_load(&guest->pulse_ns);
}

bool
guest_wait_owner_is_silent(struct guest_wait *wait)
{
    struct guest *guest = wait->guest;
    const uint64_t now_ns = ftk_clock_ns();
    uint64_t limit_ns = SILENCE_NS;

    if (atomic_load(&guest->attached)) {
        const uint64_t pulse_ns = pulse_unchanged_since_ns(guest);

        if (pulse_ns > wait->pulse_ns)
            wait->pulse_ns = pulse_ns;
        limit_ns += atomic_load(&guest->ring.shared->yields) != 0 ? 0 : RING_PULSE_SLOW_NS;
    }
    return now_ns >= wait->pulse_ns + limit_ns;
}

/* A process without the ring has no pulse, so it gets more time than an owner. */
static bool
is_stuck(struct guest_wait *wait)
{
    return guest_wait_owner_is_silent(wait) &&
           (guest_has_owner(wait->guest) || ftk_clock_ns() - wait->pulse_ns >= SLOW_NS);
}

/* The last error may be the refusal of the lock, whose end names the holder. */
static ftk_status
opener_blame(const struct guest *guest, ftk_status status, const char *what)
{
    enum { REFUSAL_BYTES = 150 };
    const struct ftk_error refusal = *ftk_error_last();
    const size_t size = strlen(refusal.text);

    if (refusal.status != FTK_INUSE)
        return FTK_FAIL(status, "%s while another process was opening or closing %.150s", what,
                        guest->handle->path);
    return FTK_FAIL(status, "%s while another process was opening or closing it: %s", what,
                    refusal.text + (size > REFUSAL_BYTES ? size - REFUSAL_BYTES : 0));
}

ftk_status
guest_wait_expired(const struct guest_wait *wait)
{
    const struct guest *guest = wait->guest;

    if (!guest_has_owner(guest))
        return opener_blame(guest, FTK_TIMEOUT, "timed out");
    return FTK_FAIL(FTK_TIMEOUT,
                    "timed out waiting for process %u, which writes the files of %.120s and is "
                    "stopped or busy",
                    atomic_load(&guest->ring.shared->owner_process), guest->handle->path);
}

ftk_status
guest_wait_check(struct guest_wait *wait)
{
    const uint64_t waited_ns = ftk_clock_ns() - wait->since_ns;
    const bool silent = guest_wait_owner_is_silent(wait);

    if (guest_wait_left_ms(wait) == 0 && (silent || waited_ns >= SLOW_NS))
        return guest_wait_expired(wait);
    return waited_ns < BRIEF_NS ? FTK_OK : db_check_interrupted(wait->guest->handle);
}

/* Whether the owner lives is asked only after a wait, because that is a system call.  A wait that
 * has expired does not sleep, or each receipt would delay the later ones. */
static ftk_status
published_await(struct guest_wait *wait, uint64_t sequence)
{
    struct guest *guest = wait->guest;
    struct ring_shared *shared = guest->ring.shared;

    ring_call_owner(&guest->ring);
    if (atomic_load(&shared->owner) == 0) {
        const ftk_status rc = guest_owner_ensure(guest);

        if (rc != FTK_OK)
            return rc;
    }
    if (guest_wait_left_ms(wait) > 0 || !is_stuck(wait))
        ring_await(&guest->ring, sequence, RING_POLL_NS);
    return atomic_load(&shared->published) >= sequence ? FTK_OK : guest_owner_ensure(guest);
}

ftk_status
guest_wait_round(struct guest_wait *wait, uint64_t sequence)
{
    const ftk_status rc = published_await(wait, sequence);

    if (rc != FTK_OK || atomic_load(&wait->guest->ring.shared->published) >= sequence)
        return rc;
    return guest_wait_check(wait);
}

/* ---- the begin ---- */

/* The holder of the lock has no ring yet.  Its own message says what it is doing. */
static ftk_status
ring_await_ringless(struct guest_wait *wait, struct share_patience *patience)
{
    struct guest *guest = wait->guest;
    ftk_status rc = share_owner_await(guest->handle->dir, &guest->handle->options, patience);

    if (rc == FTK_OK)
        rc = guest_attach(guest);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
guest_owner_find(struct guest_wait *wait)
{
    struct guest *guest = wait->guest;
    struct share_patience patience = {0};
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(!atomic_load(&guest->attached)) && (rc = guest_attach(guest)) == FTK_NOTFOUND)
        rc = FTK_OK;
    while (rc == FTK_OK && (rc = ownership_acquire(guest)) == FTK_INUSE && !ftk_lease_refused()) {
        const struct ftk_error in_use = *ftk_error_last();

        if (atomic_load(&guest->attached)) {
            ftk_clock_sleep_ns(RING_POLL_NS / 4);
            rc = FTK_OK;
        } else {
            rc = ring_await_ringless(wait, &patience);
        }
        if (rc == FTK_OK) {
            ftk_error_set(&in_use);
            rc = guest_wait_check(wait);
        }
    }
    share_patience_end(&patience);
    return rc;
}

/* ---- the commit ---- */

static ftk_status
not_committed(const struct ftk_error *cause)
{
    return FTK_FAIL_OS(cause->status, cause->os_errno, "nothing was committed: %.220s",
                       cause->text);
}

static ftk_status
in_doubt(const struct guest *guest)
{
    if (!guest_has_owner(guest))
        return opener_blame(guest, FTK_IN_DOUBT, "the commit's outcome is unknown: timed out");
    return FTK_FAIL(FTK_IN_DOUBT,
                    "the commit's outcome is unknown: process %u has taken it, and is stopped",
                    atomic_load(&guest->ring.shared->owner_process));
}

/* The wait has ended with `cause`, but an owner has taken the commit. */
static ftk_status
taken_await(struct guest_wait *wait, uint64_t generation, uint64_t sequence,
            struct ftk_error *cause)
{
    struct guest *guest = wait->guest;
    ftk_status rc;

    while ((rc = ring_outcome(&guest->ring, generation, sequence)) == FTK_WOULDBLOCK) {
        if (cause->status != FTK_TIMEOUT && cause->status != FTK_CANCELED) {
            ring_doubt(&guest->ring, sequence);
            return FTK_FAIL_OS(
                FTK_FAILED, cause->os_errno,
                "the commit's outcome is unknown until the database is reopened: %.180s",
                cause->text);
        }
        rc = published_await(wait, sequence);
        if (rc != FTK_OK) {
            ftk_error_copy(cause, rc);
        } else if (is_stuck(wait) && atomic_load(&guest->ring.shared->published) < sequence) {
            ring_doubt(&guest->ring, sequence);
            return in_doubt(guest);
        }
    }
    return rc;
}

ftk_status
guest_outcome_await(struct guest_wait *wait, uint64_t generation, uint64_t sequence, bool is_own)
{
    struct guest *guest = wait->guest;
    struct ftk_error cause;
    ftk_status rc;

    while ((rc = ring_outcome(&guest->ring, generation, sequence)) == FTK_WOULDBLOCK) {
        rc = guest_wait_round(wait, sequence);
        if (rc == FTK_OK)
            continue;
        ftk_error_copy(&cause, rc);
        if (is_own && !ring_withdraw(&guest->ring, sequence))
            return taken_await(wait, generation, sequence, &cause);
        guest_view_drop(guest); /* it has applied the commit */
        return not_committed(&cause);
    }
    return rc;
}

/* ---- a read after a commit in doubt ---- */

static bool
is_undecided(const struct ring_shared *shared, uint64_t sequence)
{
    return atomic_load(&shared->published) < sequence && sequence <= atomic_load(&shared->head);
}

ftk_status
guest_doubt_resolve(struct guest *guest)
{
    enum { TIME_PART = 10 }; /* attempts that fail take at most this part of the time */
    struct ring_shared *shared = guest->ring.shared;
    struct guest_wait wait = guest_wait_begin(guest, 0);
    uint64_t doubted = atomic_load(&shared->doubted);
    ftk_status rc = FTK_OK;

    if (!guest->ring.writable || wait.since_ns < atomic_load(&guest->doubt_ns))
        return rc;
    while (rc == FTK_OK && is_undecided(shared, doubted) &&
           (atomic_load(&shared->failed) != 0 || !guest_has_owner(guest)))
        rc = guest_wait_round(&wait, doubted);
    if (!is_undecided(shared, doubted))
        (void)atomic_compare_exchange_strong(&shared->doubted, &doubted, 0);
    else if (rc != FTK_OK && rc != FTK_CANCELED)
        atomic_store(&guest->doubt_ns,
                     wait.since_ns + TIME_PART * (ftk_clock_ns() - wait.since_ns));
    return rc == FTK_CANCELED ? rc : FTK_OK;
}

/* ---- the durability of earlier commits ---- */

static bool
has_level(const struct ring_shared *shared, uint64_t sequence, kiln_durability durability)
{
    switch (durability) {
    case KILN_FULL: return atomic_load(&shared->durable) >= sequence;
    case KILN_OS: return atomic_load(&shared->written) >= sequence;
    default: return true;
    }
}

/* Each round of kiln-host writes the published commits, and syncs them if a guest has asked. */
static ftk_status
level_round(struct guest *guest, uint64_t sequence, kiln_durability durability)
{
    struct ring_shared *shared = guest->ring.shared;
    const uint32_t bell = atomic_load(&shared->published_bell);

    if (atomic_load(&shared->published) == RING_RETIRED)
        return ring_broken(&guest->ring);
    if (durability == KILN_FULL && atomic_load(&shared->durable_wanted) < sequence)
        atomic_store(&shared->durable_wanted, sequence);
    ring_call_owner(&guest->ring);
    ftk_shared_wait(&shared->published_bell, bell, UINT32_MAX, RING_MS / 4);
    return has_level(shared, sequence, durability) ? FTK_OK : guest_owner_ensure(guest);
}

/* The owner checks this only for commits that reach it. */
static bool
data_is_lost(const kiln_db *handle)
{
    return ftk_file_is_lost(handle->dir, handle->presence.origin, DATA_FILE,
                            &handle->data->identity);
}

ftk_status
guest_level_await(struct guest_wait *wait, uint64_t sequence, kiln_durability durability)
{
    const struct ring_shared *shared = wait->guest->ring.shared;
    const uint64_t published = atomic_load(&shared->published);
    ftk_status rc = FTK_OK;

    if (sequence > published)
        sequence = published;
    while (!has_level(shared, sequence, durability)) {
        FTK_TRY(guest_wait_check(wait));
        FTK_TRY(level_round(wait->guest, sequence, durability));
    }
    if (durability == KILN_FULL && data_is_lost(wait->guest->handle))
        rc = db_replaced(wait->guest->handle);
out:
    return rc;
}

void
guest_unsynced_raise(struct guest *guest, uint64_t sequence)
{
    word_raise(&guest->unsynced, sequence);
}

/* A commit that has failed may have a sequence that is not published yet. */
ftk_status
guest_sync(struct guest *guest)
{
    struct ring_shared *shared = guest->ring.shared;
    struct guest_wait wait = guest_wait_begin(guest, 0);
    uint64_t sequence = atomic_load(&guest->unsynced);
    ftk_status rc = FTK_OK;

    if (sequence == 0)
        return FTK_OK;
    if (sequence > atomic_load(&shared->published))
        sequence = atomic_load(&shared->published);
    while (rc == FTK_OK && atomic_load(&shared->durable) < sequence && !ownership_is_held(guest)) {
        rc = level_round(guest, sequence, KILN_FULL);
        if (rc == FTK_OK && is_stuck(&wait) && ftk_clock_ns() - wait.since_ns >= SLOW_NS)
            rc = guest_wait_expired(&wait);
    }
    return rc;
}
