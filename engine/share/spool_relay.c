/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/spool_relay.c -- passes a spool that is in memory from a guest to the owner.
 *
 * The guest holds the ring's lock.  It offers one piece at a time in ring_shared.relay, and the
 * owner answers how many bytes of that spool it has.  The guest continues from there, so a new
 * owner gets the spool from its start.  The checksums of the records cover all of this.
 */
#include <string.h>

#include "engine/share/guest_wait.h"
#include "engine/share/hosting.h"
#include "engine/share/ownership.h"
#include "ftk/clock.h"

/* ---- the guest ---- */

static ftk_status
piece_offer(struct guest_wait *wait, const struct spool *spool, uint64_t offset)
{
    struct ring *ring = &wait->guest->ring;
    struct ring_relay *relay = &ring->shared->relay;
    const uint64_t left = spool->label.bytes - offset;
    const size_t size = left < RING_PIECE_BYTES ? (size_t)left : RING_PIECE_BYTES;
    ftk_status rc = FTK_OK;

    memcpy(relay->bytes, spool->memory.bytes + offset, size);
    atomic_store(&relay->offset, offset);
    atomic_store(&relay->size, size);
    atomic_store(&relay->seed, spool->label.seed);
    const uint64_t number = atomic_fetch_add(&relay->offered, 1) + 1;

    while (atomic_load(&relay->answered) != number) {
        if (atomic_load(&ring->shared->published) == RING_RETIRED)
            return ring_broken(ring);
        ring_call_owner(ring);
        FTK_TRY(guest_owner_ensure(wait->guest));
        FTK_TRY(guest_wait_check(wait));
        ftk_clock_sleep_ns(RING_MS / 20);
    }
out:
    return rc;
}

ftk_status
spool_relay(struct guest_wait *wait, const struct spool *spool)
{
    enum { SETBACKS_MAX = 8 }; /* each is a change of owner, or an owner without memory */
    const struct ring_relay *relay = &wait->guest->ring.shared->relay;
    unsigned setbacks = 0;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(spool->in_memory && spool->memory.size == spool->label.bytes);
    for (uint64_t offset = 0; offset < spool->label.bytes;) {
        FTK_TRY(piece_offer(wait, spool, offset));
        const uint64_t received = atomic_load(&relay->received);

        if (received <= offset && ++setbacks == SETBACKS_MAX)
            FTK_TRY(FTK_FAIL(FTK_NOSPACE, "nothing was committed: the disk is full, and the owner "
                                          "cannot hold the transaction; delete less at a time"));
        offset = received;
    }
out:
    return rc;
}

/* ---- the owner ---- */

bool
host_piece_is_offered(const struct host *host)
{
    const struct ring_relay *relay = &host->ring.shared->relay;

    return atomic_load(&relay->offered) != atomic_load(&relay->answered);
}

void
host_piece_receive(struct host *host)
{
    struct ring_relay *relay = &host->ring.shared->relay;
    const uint64_t number = atomic_load(&relay->offered);

    if (number == atomic_load(&relay->answered))
        return;
    const uint64_t seed = atomic_load(&relay->seed), offset = atomic_load(&relay->offset);
    const uint64_t size = atomic_load(&relay->size);
    struct spool *spool = &host->relayed;

    ftk_mutex_lock(&host->mutex);
    if (spool->label.seed != seed || spool->memory.size != offset)
        spool_close(spool);
    spool->label.seed = seed;
    if (offset == spool->memory.size && size <= RING_PIECE_BYTES && offset < SPOOL_MEMORY_MAX)
        ftk_buffer_add(&spool->memory, relay->bytes, (size_t)size);
    if (spool->memory.failed)
        spool_close(spool);
    atomic_store(&relay->received, spool->memory.size);
    ftk_mutex_unlock(&host->mutex);
    atomic_store(&relay->answered, number);
}

bool
host_has_relayed(struct host *host)
{
    ftk_mutex_lock(&host->mutex);
    const bool has = host->relayed.memory.size > 0;

    ftk_mutex_unlock(&host->mutex);
    return has;
}
