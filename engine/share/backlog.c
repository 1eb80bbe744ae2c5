/* SPDX-License-Identifier: Apache-2.0 */
/* engine/share/backlog.c -- see engine/share/backlog.h. */
#include "engine/share/backlog.h"

#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    SLOTS_MIN = 256,
    SLOTS_KEPT = 1024,     /* a larger table is freed instead of cleared */
    BYTES_KEPT = 64 << 10, /* likewise for the operations */
    BYTES_MAX = 16 << 20,  /* it is full with this, or with a part of the cache's limit */
    CACHE_PART = 4,
    EXCESS_BYTES = 1 << 20, /* for the commits that arrive until its writer has the lock */
    GROUP = 32,             /* operations whose cache misses overlap */
};

/* ---- the table ---- */

struct entry {
    struct log_operation op;
    struct ftk_span bytes; /* encoded */
    uint32_t hash;
};

static uint32_t
key_hash(const struct backlog *backlog, const struct log_operation *op)
{
    return (uint32_t)ftk_checksum(op->key, op->key_size, backlog->seed + op->coll);
}

static uint64_t
slot_encode(uint32_t hash, size_t offset)
{
    FTK_ASSERT(offset < UINT32_MAX);
    return (uint64_t)hash << 32 | (offset + 1);
}

static size_t
slot_offset(uint64_t slot)
{
    return (uint32_t)slot - 1;
}

static void
table_clear(struct op_table *table)
{
    if (table->capacity > SLOTS_KEPT) {
        ftk_free(table->slots);
        *table = (struct op_table){0};
    } else if (table->count > 0) {
        memset(table->slots, 0, table->capacity * sizeof(*table->slots));
        table->count = 0;
    }
}

/* Afterwards the table is at most half full with `more` further keys. */
static ftk_status
table_reserve(struct op_table *table, uint32_t more)
{
    const uint32_t capacity = table->capacity > 0 ? 2 * table->capacity : SLOTS_MIN;
    uint64_t *slots;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(more <= SLOTS_MIN / 2);
    if (table->count + more <= table->capacity / 2)
        return rc;
    FTK_TRY(FTK_NEW_ARRAY(&slots, capacity));
    for (uint32_t i = 0; i < table->capacity; i++) {
        uint32_t at = (uint32_t)(table->slots[i] >> 32);

        if (table->slots[i] == 0)
            continue;
        while (slots[at & (capacity - 1)] != 0)
            at++;
        slots[at & (capacity - 1)] = table->slots[i];
    }
    ftk_free(table->slots);
    table->slots = slots;
    table->capacity = capacity;
out:
    return rc;
}

/* Returns the slot of the key, or the free one for it.  *found_out is valid in the first case. */
static uint64_t *
table_find(const struct op_table *table, struct ftk_span ops, const struct entry *wanted,
           struct entry *found_out)
{
    FTK_ASSERT(table->count < table->capacity);
    for (uint32_t at = wanted->hash;; at++) {
        uint64_t *slot = &table->slots[at & (table->capacity - 1)];
        const uint8_t *start, *end;

        if (*slot == 0)
            return slot;
        if (*slot >> 32 != wanted->hash)
            continue;
        start = ops.bytes + slot_offset(*slot);
        end = log_op_decode(start, ops.bytes + ops.size, &found_out->op);
        FTK_ASSERT(end != NULL);
        found_out->bytes = (struct ftk_span){start, (size_t)(end - start)};
        if (found_out->op.coll == wanted->op.coll &&
            found_out->op.key_size == wanted->op.key_size &&
            memcmp(found_out->op.key, wanted->op.key, wanted->op.key_size) == 0)
            return slot;
    }
}

/* ---- the commits of the ring ---- */

static void
reset(struct backlog *backlog, uint64_t sequence)
{
    table_clear(&backlog->table);
    if (backlog->ops.capacity > BYTES_KEPT)
        ftk_buffer_release(&backlog->ops);
    ftk_buffer_clear(&backlog->ops);
    backlog->first = backlog->last = sequence;
}

/* An operation overwrites the last one on its key if it fits there. */
static bool
entry_add(struct backlog *backlog, const struct entry *entry)
{
    struct ftk_buffer *ops = &backlog->ops;
    struct entry before;
    uint64_t *slot = table_find(&backlog->table, ftk_buffer_span(ops), entry, &before);

    if (*slot != 0 && entry->bytes.size <= before.bytes.size) {
        memcpy(ops->bytes + slot_offset(*slot), entry->bytes.bytes, entry->bytes.size);
        return true;
    }
    backlog->table.count += *slot == 0;
    *slot = slot_encode(entry->hash, ops->size);
    ftk_buffer_add(ops, entry->bytes.bytes, entry->bytes.size);
    return !ops->failed;
}

static bool
group_add(struct backlog *backlog, const struct entry *group, uint32_t count)
{
    const struct op_table *table = &backlog->table;

    if (table_reserve(&backlog->table, count) != FTK_OK)
        return false;
    for (uint32_t i = 0; i < count; i++)
        __builtin_prefetch(&table->slots[group[i].hash & (table->capacity - 1)]);
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t slot = table->slots[group[i].hash & (table->capacity - 1)];

        if (slot == 0 || slot >> 32 != group[i].hash)
            continue;
        __builtin_prefetch(backlog->ops.bytes + slot_offset(slot));
        __builtin_prefetch(backlog->ops.bytes + slot_offset(slot) + 64);
        __builtin_prefetch(backlog->ops.bytes + slot_offset(slot) + 128);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!entry_add(backlog, &group[i]))
            return false;
    }
    return true;
}

/* A savepoint matters only to a rollback, which is not indexed. */
static bool
changes_nothing(enum log_op op)
{
    return op == OP_SAVEPOINT || op == OP_RELEASE || op == OP_TIME || op == OP_NUMBER;
}

static bool
commit_add(struct backlog *backlog, struct ftk_span ops)
{
    struct entry group[GROUP];
    uint32_t count = 0;

    for (size_t offset = 0; offset < ops.size;) {
        struct entry *entry = &group[count];
        const uint8_t *start = ops.bytes + offset;
        const uint8_t *end = log_op_decode(start, ops.bytes + ops.size, &entry->op);

        if (end == NULL)
            return false;
        offset += (size_t)(end - start);
        if (changes_nothing(entry->op.op))
            continue;
        if (entry->op.op != OP_PUT && !log_op_deletes_key(entry->op.op))
            return false;
        entry->bytes = (struct ftk_span){start, (size_t)(end - start)};
        entry->hash = key_hash(backlog, &entry->op);
        count = (count + 1) % GROUP;
        if (count == 0 && !group_add(backlog, group, GROUP))
            return false;
    }
    return group_add(backlog, group, count);
}

static size_t
excess_bytes(const struct backlog *backlog)
{
    const size_t bytes =
        backlog->ops.size + backlog->table.capacity * sizeof(*backlog->table.slots);
    const size_t part = cache_limit() / CACHE_PART, limit = part < BYTES_MAX ? part : BYTES_MAX;

    return bytes > limit ? bytes - limit : 0;
}

bool
backlog_is_full(const struct backlog *backlog)
{
    return excess_bytes(backlog) > 0;
}

static bool
next_add(struct backlog *backlog, const struct ring *ring)
{
    struct ring_commit commit;

    return excess_bytes(backlog) <= EXCESS_BYTES &&
           ring_read(ring, ++backlog->last, &backlog->commit, &commit) == FTK_OK &&
           commit.generation == backlog->generation && !(commit.flags & RING_LARGE) &&
           commit_add(backlog, commit.ops);
}

bool
backlog_extend(struct backlog *backlog, const struct ring *ring, uint64_t sequence, uint64_t end)
{
    const uint64_t generation = atomic_load(&ring->shared->generation);
    const uint64_t head = atomic_load(&ring->shared->head);
    bool extends = sequence <= head && end <= head;

    FTK_ASSERT(backlog->first <= sequence && backlog->first <= backlog->last);
    if (sequence >= backlog->last || backlog->last > head || generation != backlog->generation)
        reset(backlog, sequence);
    backlog->generation = generation;
    backlog->seed = ring->token;
    table_clear(&backlog->own);
    backlog->own_size = 0;
    while (extends && backlog->last < end)
        extends = next_add(backlog, ring);
    if (!extends)
        reset(backlog, sequence);
    return extends;
}

/* ---- the transaction ---- */

static ftk_status
own_add(struct backlog *backlog, struct ftk_span own)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(backlog->own_size <= own.size);
    while (backlog->own_size < own.size && (rc = table_reserve(&backlog->own, 1)) == FTK_OK) {
        struct entry entry, before;
        const uint8_t *end =
            log_op_decode(own.bytes + backlog->own_size, own.bytes + own.size, &entry.op);
        uint64_t *slot;

        FTK_ASSERT(end != NULL && entry.op.op == OP_PUT);
        entry.hash = key_hash(backlog, &entry.op);
        slot = table_find(&backlog->own, own, &entry, &before);
        backlog->own.count += *slot == 0;
        *slot = slot_encode(entry.hash, backlog->own_size);
        backlog->own_size = (size_t)(end - own.bytes);
    }
    return rc;
}

ftk_status
backlog_find(struct backlog *backlog, struct ftk_span own, kiln_coll coll, kiln_slice key,
             struct log_operation *op_out)
{
    struct entry wanted = {.op = {.coll = coll, .key = key.data, .key_size = key.size}}, found;
    const ftk_status rc = own_add(backlog, own);

    if (rc != FTK_OK)
        return rc;
    wanted.hash = key_hash(backlog, &wanted.op);
    if ((backlog->own.count == 0 || *table_find(&backlog->own, own, &wanted, &found) == 0) &&
        (backlog->table.count == 0 ||
         *table_find(&backlog->table, ftk_buffer_span(&backlog->ops), &wanted, &found) == 0))
        return FTK_ANSWER(FTK_NOTFOUND, "the backlog does not have the key");
    *op_out = found.op;
    return FTK_OK;
}

void
backlog_release(struct backlog *backlog)
{
    reset(backlog, 0);
    ftk_free(backlog->table.slots);
    ftk_free(backlog->own.slots);
    backlog->table = backlog->own = (struct op_table){0};
    ftk_buffer_release(&backlog->ops);
    ftk_buffer_release(&backlog->commit);
}
