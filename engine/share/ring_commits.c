/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/ring_commits.c -- the commits in the ring, their outcomes, and waiting for them.
 *
 * A reader takes no lock, and may be overtaken.  It copies a commit and then verifies the copy's
 * checksum, which also covers the sequence.  In an encrypted database the ring has each commit as a
 * message (ftk/cipher.h), and its tag takes the place of the checksum.
 */
#include <string.h>

#include "engine/share/ring.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/shared_map.h"

#define LOAD(word) atomic_load_explicit(word, memory_order_relaxed)
#define STORE(word, value) atomic_store_explicit(word, value, memory_order_relaxed)

/* ---- commits ---- */

static struct ring_entry *
entry_at(const struct ring *ring, uint64_t sequence)
{
    return &ring->shared->entries[sequence % RING_ENTRIES];
}

static uint64_t
entry_end(const struct ring *ring, uint64_t sequence)
{
    struct ring_entry *entry = entry_at(ring, sequence);

    return LOAD(&entry->offset) + LOAD(&entry->size);
}

/* The steps that `size` bytes from this offset on touch, if they do not pass the ring's end. */
static uint64_t
steps_of(uint64_t offset, size_t size)
{
    const uint64_t first = offset % RING_BYTES / RING_STEP_BYTES;
    const uint64_t last = (offset % RING_BYTES + size - 1) / RING_STEP_BYTES;

    return size == 0 ? 0 : (UINT64_MAX << first) & (UINT64_MAX >> (63 - last));
}

static bool
is_allocated(const struct ring *ring, uint64_t offset, size_t size)
{
    return (steps_of(offset, size) & ~ring->allocated) == 0;
}

/* A reader that is overtaken may combine the offset of one commit with the size of another. */
static bool
has_been_used(const struct ring *ring, uint64_t offset, size_t size)
{
    return (steps_of(offset, size) & ~LOAD(&ring->shared->allocated)) == 0;
}

static uint64_t
offset_choose(const struct ring *ring, uint64_t sequence, size_t size)
{
    const uint64_t offset = entry_end(ring, sequence - 1), left = RING_BYTES - offset % RING_BYTES;

    return size <= left && is_allocated(ring, offset, size) ? offset : offset + left;
}

/* Another process may have used a step already, so its bytes are written back as they are.  That
 * needs no fallocate, and only the caller changes them. */
static ftk_status
steps_allocate(struct ring *ring, uint64_t steps)
{
    void *bytes = NULL;
    ftk_status rc;

    if (ring->apart.file != NULL && (steps & ~LOAD(&ring->shared->allocated)) != 0)
        FTK_TRY(ftk_shared_memory_growth_check(&ring->apart));
    FTK_TRY(ftk_alloc(RING_STEP_BYTES, &bytes));
    for (steps &= ~ring->allocated; steps != 0; steps &= steps - 1) {
        const uint64_t step = (uint64_t)__builtin_ctzll(steps);
        const uint64_t at = offsetof(struct ring_shared, bytes) + step * RING_STEP_BYTES;

        FTK_TRY(ftk_file_read(ring_memory(ring), bytes, RING_STEP_BYTES, at));
        FTK_TRY(ftk_file_write(ring_memory(ring), bytes, RING_STEP_BYTES, at));
        ring->allocated |= UINT64_C(1) << step;
    }
out:
    ftk_free(bytes);
    return rc;
}

/* A change of either word alone changes the result. */
static uint64_t
words_mix(uint64_t one, uint64_t other)
{
    const uint64_t mixed =
        (one * UINT64_C(0x9e3779b97f4a7c15) ^ other) * UINT64_C(0xd6e8feb86659fd93);

    return mixed ^ mixed >> 32;
}

static uint64_t
commit_checksum(const struct ring_commit *commit)
{
    return words_mix(words_mix(words_mix(commit->sequence, commit->generation), commit->flags),
                     ftk_checksum(commit->ops.bytes, commit->ops.size, 0));
}

static size_t
stored_bytes(const struct ring *ring, size_t ops_bytes)
{
    return ring->keys->data != NULL ? ops_bytes + FTK_CIPHER_TRAILER_BYTES : ops_bytes;
}

struct commit_context {
    uint8_t use[8];
    uint64_t sequence, generation, flags;
};

static struct ftk_span
commit_context(const struct ring_commit *commit, struct commit_context *memory)
{
    *memory = (struct commit_context){
        {FTK_CIPHER_FOR_RING}, commit->sequence, commit->generation, commit->flags};
    return (struct ftk_span){(const uint8_t *)memory, sizeof(*memory)};
}

/* `buffer` has the stored bytes of `commit`, and keeps its operations. */
static bool
commit_verify(const struct ring *ring, struct ring_commit *commit, struct ftk_buffer *buffer)
{
    struct commit_context context;

    if (ring->keys->data == NULL)
        return commit_checksum(commit) == LOAD(&entry_at(ring, commit->sequence)->checksum);
    if (!ftk_cipher_decrypt(ring->keys->data, commit_context(commit, &context), commit->ops,
                            buffer->bytes))
        return false;
    buffer->size -= FTK_CIPHER_TRAILER_BYTES;
    commit->ops = ftk_buffer_span(buffer);
    return true;
}

/* A step of zeros may have no disk space, so it is not touched through the mapping. */
ftk_status
ring_erase(struct ring *ring)
{
    uint8_t *bytes = NULL;
    ftk_status rc;

    FTK_TRY(ftk_alloc(RING_STEP_BYTES, (void **)&bytes));
    for (size_t at = 0; at < RING_BYTES; at += RING_STEP_BYTES) {
        FTK_TRY(ftk_file_read(ring_memory(ring), bytes, RING_STEP_BYTES,
                              offsetof(struct ring_shared, bytes) + at));
        if (bytes[0] != 0 || memcmp(bytes, bytes + 1, RING_STEP_BYTES - 1) != 0)
            memset(ring->shared->bytes + at, 0, RING_STEP_BYTES);
    }
    memset(ring->shared->relay.bytes, 0, RING_PIECE_BYTES);
    rc = ftk_file_sync(ring_memory(ring));
out:
    ftk_free(bytes);
    return rc;
}

ftk_status
ring_space_ensure(struct ring *ring, uint64_t sequence, size_t ops_bytes)
{
    const size_t size = stored_bytes(ring, ops_bytes);
    const uint64_t end = entry_end(ring, sequence - 1) % RING_BYTES;
    const uint64_t offset = end + size <= RING_BYTES ? end : 0;

    if (FTK_LIKELY(is_allocated(ring, offset, size)))
        return FTK_OK;
    const ftk_status rc = steps_allocate(ring, steps_of(offset, size));

    /* At the start it must end before the last commit does, or ring_has_room would never hold. */
    return size <= end && is_allocated(ring, 0, size) ? FTK_OK : rc;
}

bool
ring_has_room(const struct ring *ring, uint64_t sequence, size_t ops_bytes)
{
    const uint64_t written = atomic_load(&ring->shared->written);
    const size_t size = stored_bytes(ring, ops_bytes);

    return sequence - written < RING_ENTRIES &&
           offset_choose(ring, sequence, size) + size - entry_end(ring, written) <= RING_BYTES;
}

bool
ring_is_much(const struct ring *ring, uint64_t after, uint64_t last)
{
    enum { MUCH_BYTES = 8 << 10 };

    return after < last && (last - after >= RING_ENTRIES ||
                            entry_end(ring, last) - entry_end(ring, after) >= MUCH_BYTES);
}

bool
ring_is_large(const struct ring *ring, uint64_t sequence)
{
    return (LOAD(&entry_at(ring, sequence)->flags) & RING_LARGE) != 0;
}

static bool
is_background(uint32_t flags)
{
    return (flags & (RING_UPKEEP | RING_EXPIRES)) != 0;
}

/* An entry that has been reused has another sequence, and the commit counts as a program's. */
uint64_t
ring_last_foreground(const struct ring *ring, uint64_t sequence)
{
    const uint64_t streak = LOAD(&entry_at(ring, sequence)->streak);
    const bool is_known = streak >> 32 == (uint32_t)sequence && (uint32_t)streak <= sequence &&
                          is_background(LOAD(&entry_at(ring, sequence)->flags));

    return is_known ? sequence - (uint32_t)streak : sequence;
}

static uint64_t
streak_of(const struct ring *ring, const struct ring_commit *commit)
{
    const uint64_t sequence = commit->sequence;

    if (FTK_LIKELY(!is_background(commit->flags)))
        return 0;
    return sequence << 32 | (uint32_t)(sequence - ring_last_foreground(ring, sequence - 1));
}

/* The ring is larger than the processor's caches, and the store to `head` waits for every miss. */
static void
next_prefetch(const struct ring *ring, uint64_t sequence, uint64_t offset)
{
    enum { LINE_BYTES = 64, AHEAD_BYTES = 4 * LINE_BYTES };

    __builtin_prefetch(entry_at(ring, sequence), 1);
    for (uint64_t ahead = LINE_BYTES; ahead <= AHEAD_BYTES; ahead += LINE_BYTES)
        __builtin_prefetch(ring->shared->bytes + (offset + ahead - 1) % RING_BYTES, 1);
}

void
ring_append(struct ring *ring, const struct ring_commit *commit)
{
    const size_t size = stored_bytes(ring, commit->ops.size);
    const uint64_t offset = offset_choose(ring, commit->sequence, size);
    struct ring_entry *entry = entry_at(ring, commit->sequence);
    uint8_t *to = ring->shared->bytes + offset % RING_BYTES;
    struct ftk_cipher *cipher = ring->keys->data;
    struct commit_context context;

    FTK_ASSERT(ring->writable && commit->ops.size <= RING_COMMIT_BYTES_MAX);
    FTK_ASSERT(is_allocated(ring, offset, size));
    if (!has_been_used(ring, offset, size))
        atomic_fetch_or(&ring->shared->allocated, steps_of(offset, size));
    ring_lsn_clear(ring, commit->sequence);
    if (cipher != NULL)
        ftk_cipher_encrypt(cipher, NULL, commit_context(commit, &context), commit->ops, to);
    else if (commit->ops.size > 0)
        memcpy(to, commit->ops.bytes, commit->ops.size);
    STORE(&entry->generation, commit->generation);
    STORE(&entry->offset, offset);
    STORE(&entry->size, (uint32_t)size);
    STORE(&entry->flags, commit->flags);
    STORE(&entry->streak, streak_of(ring, commit));
    STORE(&entry->checksum, cipher != NULL ? 0 : commit_checksum(commit));
    STORE(&entry->claim, commit->sequence * RING_CLAIMS + RING_OFFERED);
    STORE(&ring->shared->volume,
          LOAD(&ring->shared->volume) + commit->ops.size + commit->other_bytes);
    if (commit->flags & (RING_LARGE | RING_ALTERS))
        atomic_store(&ring->shared->barrier, commit->sequence);
    atomic_store(&ring->shared->head, commit->sequence);
    next_prefetch(ring, commit->sequence + 1, offset + size);
}

ftk_status
ring_read(const struct ring *ring, uint64_t sequence, struct ftk_buffer *buffer,
          struct ring_commit *commit_out)
{
    struct ring_entry *entry = entry_at(ring, sequence);
    const uint64_t offset = LOAD(&entry->offset) % RING_BYTES, size = LOAD(&entry->size);
    const bool fits =
        size <= stored_bytes(ring, RING_COMMIT_BYTES_MAX) && offset + size <= RING_BYTES;

    if (fits && has_been_used(ring, offset, size)) {
        ftk_buffer_clear(buffer);
        ftk_buffer_add(buffer, ring->shared->bytes + offset, size);
        if (buffer->failed)
            return ftk_buffer_status(buffer);
        *commit_out = (struct ring_commit){.sequence = sequence,
                                           .generation = LOAD(&entry->generation),
                                           .flags = LOAD(&entry->flags),
                                           .ops = ftk_buffer_span(buffer)};
        if (commit_verify(ring, commit_out, buffer))
            return FTK_OK;
    }
    return FTK_ANSWER(FTK_NOTFOUND, "a commit in " RING_FILE " fails its checksum");
}

/* Returns what the claim is afterwards. */
static uint64_t
claim_decide(struct ring *ring, uint64_t sequence, enum ring_claim claim)
{
    uint64_t found = sequence * RING_CLAIMS + RING_OFFERED;

    if (atomic_compare_exchange_strong(&entry_at(ring, sequence)->claim, &found,
                                       sequence * RING_CLAIMS + claim))
        return claim;
    return found - sequence * RING_CLAIMS;
}

bool
ring_take(struct ring *ring, uint64_t sequence)
{
    return claim_decide(ring, sequence, RING_TAKEN) != RING_WITHDRAWN;
}

static void
word_raise(_Atomic uint64_t *word, uint64_t value)
{
    uint64_t before = atomic_load(word);

    while (before < value && !atomic_compare_exchange_weak(word, &before, value))
        continue;
}

bool
ring_withdraw(struct ring *ring, uint64_t sequence)
{
    if (claim_decide(ring, sequence, RING_WITHDRAWN) != RING_WITHDRAWN)
        return false;
    word_raise(&ring->shared->withdrawn, sequence);
    return true;
}

void
ring_doubt(struct ring *ring, uint64_t sequence)
{
    word_raise(&ring->shared->doubted, sequence);
}

/* ---- log positions ---- */

static uint64_t
lsn_check(uint64_t sequence, uint64_t lsn)
{
    return words_mix(sequence, lsn) | 1;
}

void
ring_lsn_set(struct ring *ring, uint64_t sequence, uint64_t lsn)
{
    struct ring_entry *entry = entry_at(ring, sequence);

    STORE(&entry->lsn, lsn);
    atomic_store_explicit(&entry->lsn_check, lsn_check(sequence, lsn), memory_order_release);
}

void
ring_lsn_clear(struct ring *ring, uint64_t sequence)
{
    atomic_store_explicit(&entry_at(ring, sequence)->lsn_check, 0, memory_order_release);
}

bool
ring_lsn(const struct ring *ring, uint64_t sequence, uint64_t *lsn_out)
{
    struct ring_entry *entry = entry_at(ring, sequence);
    const uint64_t check = atomic_load(&entry->lsn_check), lsn = LOAD(&entry->lsn);

    if (check != lsn_check(sequence, lsn))
        return false;
    *lsn_out = lsn;
    return true;
}

/* ---- outcomes ---- */

static void
reason_set(struct ring *ring, const char text[FTK_ERROR_TEXT_MAX])
{
    const size_t size = strnlen(text, FTK_ERROR_TEXT_MAX);

    for (size_t i = 0; i < FTK_ERROR_TEXT_MAX; i++)
        STORE(&ring->shared->reason[i], i < size ? text[i] : '\0');
}

void
ring_reason(const struct ring *ring, char text_out[FTK_ERROR_TEXT_MAX])
{
    for (size_t i = 0; i < FTK_ERROR_TEXT_MAX; i++)
        text_out[i] = LOAD(&ring->shared->reason[i]);
    text_out[FTK_ERROR_TEXT_MAX - 1] = '\0';
}

void
ring_reject(struct ring *ring, uint64_t generation, uint64_t first, ftk_status status)
{
    struct ring_verdict *verdict = &ring->shared->verdicts[generation % RING_ENTRIES];

    reason_set(ring, ftk_error_last()->text);
    atomic_store(&verdict->successor, 0);
    atomic_store(&verdict->first, first);
    atomic_store(&verdict->status, (uint64_t)status);
    atomic_store(&verdict->successor, generation + 1);
    atomic_store(&ring->shared->generation, generation + 1);
    ring_wake_all(ring);
}

void
ring_fail(struct ring *ring, const struct ftk_error *error)
{
    reason_set(ring, error->text);
    atomic_store(&ring->shared->failed, 1);
    ring_wake_all(ring);
}

uint64_t
ring_first_rejected(const struct ring *ring, uint64_t generation)
{
    struct ring_verdict *verdict = &ring->shared->verdicts[generation % RING_ENTRIES];
    const uint64_t first = atomic_load(&verdict->first);

    return atomic_load(&verdict->successor) == generation + 1 ? first : 0;
}

/* Later commits were built on the rejected one.  Some causes would have stopped them too. */
static ftk_status
rejection(const struct ring *ring, uint64_t generation, bool is_first)
{
    const uint64_t status = atomic_load(&ring->shared->verdicts[generation % RING_ENTRIES].status);
    const bool is_shortage = status == FTK_NOSPACE || status == FTK_NOMEM;
    const bool passes_on = is_shortage || status == FTK_IO || status == FTK_FOREIGN;
    char reason[FTK_ERROR_TEXT_MAX];

    ring_reason(ring, reason);
    if (is_first)
        return FTK_FAIL(passes_on || status == FTK_CORRUPT ? (ftk_status)status : FTK_CONFLICT,
                        "nothing was committed: %.220s", reason);
    return FTK_FAIL(passes_on ? (ftk_status)status : FTK_CONFLICT,
                    "nothing was committed, because an earlier commit failed: %.180s", reason);
}

/* Rejected sequences are published too, but only after their generation has ended. */
ftk_status
ring_outcome(const struct ring *ring, uint64_t generation, uint64_t sequence)
{
    const uint64_t published = atomic_load(&ring->shared->published);
    uint64_t first;

    if (published > atomic_load(&ring->shared->head)) /* also if it is retired */
        return ring_broken(ring);
    if (atomic_load(&ring->shared->generation) == generation)
        return published >= sequence ? FTK_OK : ring_pending();
    first = ring_first_rejected(ring, generation);
    if (first == 0)
        return FTK_FAIL(FTK_IN_DOUBT,
                        "the commit's outcome is unknown: %d others have failed since",
                        RING_ENTRIES);
    return sequence < first ? FTK_OK : rejection(ring, generation, sequence == first);
}

/* ---- waiting ---- */

static uint32_t
sequence_bit(uint64_t sequence)
{
    return UINT32_C(1) << sequence % 32;
}

/* A process without write permission cannot ask to be woken, so it sleeps for the whole time. */
void
ring_await(struct ring *ring, uint64_t sequence, uint64_t wait_ns)
{
    struct ring_shared *shared = ring->shared;
    const uint32_t bell = atomic_load(&shared->published_bell);

    if (ring->writable)
        atomic_fetch_or(&shared->sleepers, sequence_bit(sequence));
    if (atomic_load(&shared->published) < sequence)
        ftk_shared_wait(&shared->published_bell, bell, sequence_bit(sequence), wait_ns);
}

void
ring_wake(struct ring *ring, uint64_t after, uint64_t last)
{
    struct ring_shared *shared = ring->shared;
    uint32_t mask = 0;

    for (uint64_t i = 0; i < 32 && i < last - after; i++)
        mask |= sequence_bit(last - i);
    if ((atomic_load(&shared->sleepers) & mask) == 0)
        return;
    atomic_fetch_and(&shared->sleepers, ~mask);
    ftk_shared_wake(&shared->published_bell, mask);
}

void
ring_wake_all(struct ring *ring)
{
    ftk_shared_wake(&ring->shared->published_bell, UINT32_MAX);
}

void
ring_call_owner(struct ring *ring)
{
    struct ring_shared *shared = ring->shared;
    const uint64_t wake_at = atomic_load(&shared->wake_at);

    if (wake_at != 0 && atomic_load(&shared->head) >= wake_at &&
        atomic_exchange(&shared->wake_at, 0) != 0)
        ftk_shared_wake(&shared->work_bell, UINT32_MAX);
}
