/* SPDX-License-Identifier: Apache-2.0 */
/* engine/txn/snapshot.c -- the published snapshot, and what no snapshot needs any longer. */
#include <stdlib.h>
#include <string.h>

#include "engine/txn/commit_watch.h"
#include "engine/txn/db_share.h"
#include "engine/txn/txn_state.h"
#include "ftk/mem.h"
#include "ftk/spin.h"

enum { READERS_PER_PAGE = 8 }; /* looked at */

/* Make the sequence odd, which also excludes other publishers.  Returns it. */
static inline uint64_t
sequence_lock(struct db_published *p)
{
    for (unsigned turns = 0;; ftk_spin_turn(&turns)) {
        uint64_t even = atomic_load_explicit(&p->sequence, memory_order_relaxed) & ~UINT64_C(1);

        if (FTK_LIKELY(atomic_compare_exchange_strong(&p->sequence, &even, even + 1)))
            return even + 1;
    }
}

/*
 * A sequence lock of one writer at a time and any readers: a reader that has seen one of the
 * words change (acquire) sees the odd number that was stored before it (release).  The id is
 * besides a word of the protocol of pins (window.h), and read alone there: hence seq_cst.
 */
void
db_publish(kiln_db *db, const struct db_snapshot *snapshot)
{
    struct db_published *p = &db->published;
    uint64_t both = (uint64_t)snapshot->catalog_height << 32 | snapshot->coll_next;
    const uint64_t sequence = sequence_lock(p);
    const uint64_t id = atomic_load_explicit(&p->words[0], memory_order_relaxed);
    const bool is_newer =
        snapshot->id > id || (snapshot->id == id && snapshot->sequence > db_published_sequence(db));
    const bool shared = is_newer && db_has_host(db);

    if (is_newer) {
        atomic_store(&p->words[0], snapshot->id);
        atomic_store_explicit(&p->words[1], snapshot->catalog_root.bits, memory_order_release);
        atomic_store_explicit(&p->words[2], snapshot->catalog_keys, memory_order_release);
        atomic_store_explicit(&p->words[3], both, memory_order_release);
        atomic_store_explicit(&p->words[4], snapshot->lsn, memory_order_release);
        atomic_store_explicit(&p->words[5], snapshot->applied, memory_order_release);
        atomic_store_explicit(&p->words[6], snapshot->sequence, memory_order_release);
    }
    if (shared)
        db_host.publishing(db, snapshot);
    atomic_store_explicit(&p->sequence, sequence + 1, memory_order_release);
    if (shared) {
        ftk_spin_lock(&db->publish_mutex);
        db_host.published(db, snapshot);
        ftk_mutex_unlock(&db->publish_mutex);
    }
    if (FTK_UNLIKELY(atomic_load(&db->watch.waiters) != 0))
        commit_watch_update(db);
}

void
db_published_get(kiln_db *db, struct db_snapshot *snapshot)
{
    struct db_published *p = &db->published;
    unsigned turns = 0;
    uint64_t before;

    do {
        while (FTK_UNLIKELY((before = atomic_load(&p->sequence)) & 1))
            ftk_spin_turn(&turns);
        uint64_t both = atomic_load(&p->words[3]);
        snapshot->id = atomic_load(&p->words[0]);
        snapshot->catalog_root.bits = atomic_load(&p->words[1]);
        snapshot->catalog_keys = atomic_load(&p->words[2]);
        snapshot->catalog_height = (uint32_t)(both >> 32);
        snapshot->coll_next = (uint32_t)both;
        snapshot->lsn = atomic_load(&p->words[4]);
        snapshot->applied = atomic_load(&p->words[5]);
        snapshot->sequence = atomic_load(&p->words[6]);
    } while (atomic_load(&p->sequence) != before);
}

/* Of a snapshot that is being published it may be the id already; whoever then reads the whole
 * waits for it. */
uint64_t
db_published_id(kiln_db *db)
{
    return atomic_load(&db->published.words[0]);
}

/*
 * Whoever frees pages publishes first, then reads the slots; whoever pins looks at what is
 * published once more after that (db_pin in window.c).
 *
 * It takes a look at each reader.  So the more there are, the more pages die before the next look
 * (512 bytes for each reader, with the smallest pages), unless a transaction is short of some: what
 * readers cost a small one is bounded.
 */
void
snapshots_reclaim(kiln_db *db, size_t most)
{
    uint64_t published = db_published_id(db);
    uint64_t few[128];
    uint64_t *pins = few;
    size_t count = 0, capacity = 128;
    uint64_t since_ns;

    if (!space_reclaim_due(db->space, published))
        return;
    since_ns = ftk_clock_coarse_ns();
    for (struct cache_slot *slot = NULL; (slot = cache_slot_next(db->cache, slot)) != NULL;) {
        uint64_t id = atomic_load(&slot->snapshot);
        if (id == 0)
            continue;
        if (count == capacity) { /* more readers than fit on the stack */
            uint64_t *more = NULL;
            if (ftk_alloc(2 * capacity * sizeof(*more), (void **)&more) != FTK_OK)
                goto out; /* later, then */
            memcpy(more, pins, count * sizeof(*pins));
            if (pins != few)
                ftk_free(pins);
            pins = more;
            capacity *= 2;
        }
        FTK_ASSERT(count < capacity);
        pins[count++] = id;
    }
    db->reclaim_in = (uint32_t)(count / READERS_PER_PAGE);
    if (count > 1)
        qsort(pins, count, sizeof(*pins), ftk_u64_order);
    space_reclaim(db->space, published, pins, count, most);
    ftk_stall_end_coarse(&db->stalls, FTK_STALL_RECLAIM, since_ns);
out:
    if (pins != few)
        ftk_free(pins);
}

void
snapshots_note_deaths(kiln_db *db, const struct space_extents *dead)
{
    uint64_t left = db->reclaim_in;

    if (left > 0)
        left--;
    for (size_t i = 0; i < dead->count && left > 0; i++) {
        uint32_t count = space_extent_count(dead->items[i]);
        left = left > count ? left - count : 0;
    }
    db->reclaim_in = (uint32_t)left;
}
