/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/ring_checkpoint.c -- see engine/share/ring_checkpoint.h. */
#include "engine/share/ring_checkpoint.h"

#include "ftk/checksum.h"
#include "ftk/shared_map.h"

/* The marks of requests lie above all tokens. */
#define ASK_MARK_MIN (UINT64_C(3) << 61)
#define ASK_MARKS (UINT64_C(1) << 61)

static uint64_t
ask_mark(uint64_t sequence)
{
    return ASK_MARK_MIN + sequence % ASK_MARKS;
}

static uint64_t
position_check(uint64_t sequence, uint64_t lsn)
{
    const uint64_t fields[] = {lsn, sequence};

    return ftk_checksum(fields, sizeof(fields), 0) | 1;
}

void
ring_checkpoint_announce(struct ring *ring, uint64_t id, uint64_t lsn, uint64_t sequence)
{
    struct ring_shared *shared = ring->shared;

    FTK_ASSERT(ring->writable);
    if (sequence != 0) {
        atomic_store(&shared->checkpoint_sequence, sequence);
        atomic_store(&shared->checkpoint_check, position_check(sequence, lsn));
    }
    atomic_store(&shared->checkpoint_lsn, lsn);
    atomic_store(&shared->checkpoint, id);
    ftk_shared_wake(&shared->checkpoint_bell, UINT32_MAX);
}

bool
ring_checkpoint_sequence(const struct ring *ring, uint64_t lsn, uint64_t *sequence_out)
{
    const uint64_t check = atomic_load(&ring->shared->checkpoint_check);

    *sequence_out = atomic_load(&ring->shared->checkpoint_sequence);
    return check == position_check(*sequence_out, lsn);
}

/* Each call sets the mark again, because another thread of the handle may have cleared it. */
ftk_status
ring_checkpoint_ask(struct ring *ring, uint64_t sequence, bool urgent, uint64_t id,
                    uint64_t wait_ns)
{
    struct ring_shared *shared = ring->shared;
    const uint32_t bell = atomic_load(&shared->checkpoint_bell);
    const ftk_status rc = ftk_file_mark(ring->file, ask_mark(sequence), true);

    if (rc != FTK_OK)
        return rc;
    if (urgent && ring->writable)
        atomic_store(&shared->checkpoint_urgent, 1);
    ftk_shared_nudge(&shared->work_bell);
    if (atomic_load(&shared->checkpoint) <= id)
        ftk_shared_wait(&shared->checkpoint_bell, bell, UINT32_MAX, wait_ns);
    return FTK_OK;
}

void
ring_checkpoint_ask_end(struct ring *ring, uint64_t sequence)
{
    const struct ftk_error before = *ftk_error_last();

    (void)ftk_file_mark(ring->file, ask_mark(sequence), false);
    ftk_error_set(&before);
}

bool
ring_checkpoint_is_awaited(const struct ring *ring)
{
    const uint64_t covered = atomic_load(&ring->shared->checkpoint_sequence);
    const uint64_t head = atomic_load(&ring->shared->head);

    return covered < head && head < ASK_MARKS &&
           ftk_file_is_marked(ring->file, ask_mark(covered + 1), ask_mark(head));
}
