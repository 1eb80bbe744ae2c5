/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_locks.c -- the locks of a partition's prepared parts (batch_prepare.c).
 *
 * All locks are in one row, so a batch pays one lookup if there are none.  A lock covers a record,
 * a key, a value of a partition key, or a range.  Items are hashed, and a collision only delays.
 * The lock on a value of a partition key also covers the entries of the unique indexes that include
 * that key.  The values of global indexes have locks of their own (batch_claims.c).
 */
#include <string.h>

#include "batch/batch_internal.h"
#include "ftk/checksum.h"

#define LOCKS_KEY "locks"

enum {
    HEAD_BYTES = 9,  /* the last serial, and the flags below */
    PART_BYTES = 16, /* its serial, its home, and the number of its locks */
    LOCK_BYTES = 9,
    PART_ITEMS_MAX = 4096, /* locks of a part, until each further one covers its whole space */
    PART_LOCKS_MAX = 4 * PART_ITEMS_MAX, /* the others are for 6,144 containers and collections */
    ROW_BYTES_MAX = 256 << 10,
};

enum { DRAINS = 1, IS_FILLED = 2, SPLIT_SHIFT = 2 }; /* the rest is an enum batch_split */

/* ---- the row ---- */

bool
batch__pending_next(struct ftk_reader *parts, struct batch_pending *part_out,
                    struct ftk_span *locks_out)
{
    if (parts->left.size == 0)
        return false;
    part_out->serial = ftk_reader_u64(parts);
    part_out->home = ftk_reader_u32(parts);
    *locks_out = ftk_reader_span(parts, (uint64_t)ftk_reader_u32(parts) * LOCK_BYTES);
    return !parts->failed;
}

ftk_status
batch__locks_load(kiln_txn *txn, kiln_coll coll, struct batch_locks *locks)
{
    struct batch_pending part;
    struct ftk_reader reader;
    struct ftk_span held;
    kiln_slice row;
    uint8_t flags;
    ftk_status rc = kiln_get(txn, coll, LOCKS_KEY, strlen(LOCKS_KEY), &row);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    reader = (struct ftk_reader){.left = {row.data, row.size}};
    locks->serial = ftk_reader_u64(&reader);
    flags = ftk_reader_u8(&reader);
    locks->drains = flags & DRAINS;
    locks->is_filled = flags & IS_FILLED;
    locks->split = (enum batch_split)(flags >> SPLIT_SHIFT);
    reader.failed |= locks->split > BATCH_SEALED;
    ftk_buffer_add(&locks->parts, reader.left.bytes, reader.left.size);
    while (!reader.failed && batch__pending_next(&reader, &part, &held))
        reader.failed |= part.serial > locks->serial;
    if (reader.failed)
        return FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has invalid locks");
    return ftk_buffer_status(&locks->parts);
}

/* No serial is given twice, so they ascend up to the last one. */
static inline bool
parts_are_ordered(const struct batch_locks *locks)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&locks->parts)};
    struct batch_pending part;
    struct ftk_span held;
    uint64_t previous = 0;

    for (; batch__pending_next(&reader, &part, &held); previous = part.serial)
        if (part.serial <= previous)
            return false;
    return !reader.failed && previous <= locks->serial;
}

ftk_status
batch__locks_store(kiln_txn *txn, kiln_coll coll, const struct batch_locks *locks)
{
    struct ftk_buffer row = {0};
    ftk_status rc;

    ftk_buffer_u64(&row, locks->serial);
    ftk_buffer_u8(&row,
                  (uint8_t)((locks->drains ? DRAINS : 0) | (locks->is_filled ? IS_FILLED : 0) |
                            locks->split << SPLIT_SHIFT));
    ftk_buffer_add(&row, locks->parts.bytes, locks->parts.size);
    FTK_TRY(ftk_buffer_status(&locks->parts));
    FTK_TRY(ftk_buffer_status(&row));
    FTK_TRY(FTK_CHECK(row.size == HEAD_BYTES || row.size >= HEAD_BYTES + PART_BYTES));
    FTK_TRY(FTK_CHECK(locks->split != BATCH_SEALED || locks->parts.size == 0));
    FTK_DEBUG_ASSERT(parts_are_ordered(locks));
    rc = kiln_put(txn, coll, LOCKS_KEY, strlen(LOCKS_KEY), row.bytes, row.size, 0);
out:
    ftk_buffer_release(&row);
    return rc;
}

void
batch__locks_release(struct batch_locks *locks)
{
    ftk_buffer_release(&locks->parts);
    ftk_buffer_release(&locks->wanted);
    ftk_buffer_release(&locks->chosen);
    ftk_buffer_release(&locks->operations);
    ftk_buffer_release(&locks->rewritten);
    ftk_buffer_release(&locks->notes);
    *locks = (struct batch_locks){0};
}

static struct batch_lock
lock_read(const uint8_t *at)
{
    return (struct batch_lock){ftk_get_le32(at), ftk_get_le32(at + 4), at[8]};
}

/* Is this lock on a whole space among those that follow the first PART_ITEMS_MAX? */
static bool
is_wanted(const struct ftk_buffer *wanted, struct batch_lock lock)
{
    for (size_t at = (size_t)PART_ITEMS_MAX * LOCK_BYTES; at < wanted->size; at += LOCK_BYTES)
        if (ftk_get_le32(wanted->bytes + at) == lock.space && wanted->bytes[at + 8] == lock.flags)
            return true;
    return false;
}

/* Every later lock is compared with each of a part's.  So drop those whose whole space it locks. */
static void
covered_drop(struct ftk_buffer *wanted)
{
    const size_t items_end = (size_t)PART_ITEMS_MAX * LOCK_BYTES;
    size_t kept = 0;

    if (wanted->size <= items_end)
        return;
    for (size_t at = 0; at < items_end; at += LOCK_BYTES) {
        struct batch_lock whole = lock_read(wanted->bytes + at);

        whole.flags |= BATCH_LOCK_RANGE;
        if (is_wanted(wanted, whole))
            continue;
        memmove(wanted->bytes + kept, wanted->bytes + at, LOCK_BYTES);
        kept += LOCK_BYTES;
    }
    memmove(wanted->bytes + kept, wanted->bytes + items_end, wanted->size - items_end);
    wanted->size -= items_end - kept;
}

ftk_status
batch__locks_grant(struct batch_locks *locks, struct batch_pending part)
{
    FTK_REQUIRE(locks->mode == BATCH_PREPARES && part.serial > locks->serial);
    covered_drop(&locks->wanted);
    if (locks->parts.size + locks->wanted.size > ROW_BYTES_MAX)
        return FTK_ANSWER(FTK_NOT_LEADER, "the partition has too many locks");
    FTK_REQUIRE(!locks->drains && locks->split < BATCH_SEALING && !locks->blocked);
    FTK_REQUIRE(locks->wanted.failed || locks->wanted.size % LOCK_BYTES == 0);
    locks->serial = part.serial;
    ftk_buffer_u64(&locks->parts, part.serial);
    ftk_buffer_u32(&locks->parts, part.home);
    ftk_buffer_u32(&locks->parts, (uint32_t)(locks->wanted.size / LOCK_BYTES));
    ftk_buffer_add(&locks->parts, locks->wanted.bytes, locks->wanted.size);
    return ftk_buffer_status(&locks->wanted);
}

bool
batch__locks_remove(struct batch_locks *locks, struct batch_pending wanted)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&locks->parts)};
    struct batch_pending part;
    struct ftk_span held;

    while (batch__pending_next(&reader, &part, &held)) {
        if (part.serial != wanted.serial || part.home != wanted.home)
            continue;
        locks->parts.size -= PART_BYTES + held.size;
        memmove(locks->parts.bytes + locks->parts.size - reader.left.size, reader.left.bytes,
                reader.left.size);
        return true;
    }
    return false;
}

/* ---- for others ---- */

static ftk_status
locks_read(kiln_txn *txn, struct batch_locks *locks)
{
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, BATCH_RULES, 0, &coll);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    return batch__locks_load(txn, coll, locks);
}

ftk_status
batch_pending_list(kiln_txn *txn, struct ftk_buffer *parts_out)
{
    struct batch_locks locks = {0};
    ftk_status rc = locks_read(txn, &locks);
    struct ftk_reader reader = {.left = ftk_buffer_span(&locks.parts)};
    struct batch_pending part = {0};
    struct ftk_span held;

    ftk_buffer_clear(parts_out);
    while (rc == FTK_OK && batch__pending_next(&reader, &part, &held))
        ftk_buffer_add(parts_out, &part, sizeof(part));
    batch__locks_release(&locks);
    return rc != FTK_OK ? rc : ftk_buffer_status(parts_out);
}

ftk_status
batch_pending_any(kiln_txn *txn, bool *any_out)
{
    struct batch_locks locks = {0};
    ftk_status rc = locks_read(txn, &locks);

    *any_out = locks.parts.size > 0 || locks.split == BATCH_SEALED;
    batch__locks_release(&locks);
    return rc;
}

ftk_status
batch_is_filled(kiln_txn *txn, bool *is_filled_out)
{
    struct batch_locks locks = {0};
    ftk_status rc = locks_read(txn, &locks);

    *is_filled_out = locks.is_filled;
    batch__locks_release(&locks);
    return rc;
}

ftk_status
batch__locks_drain(kiln_txn *txn, kiln_coll coll, bool wanted, bool *waits_out)
{
    struct batch_locks locks = {0};
    ftk_status rc = batch__locks_load(txn, coll, &locks);

    *waits_out = (wanted && locks.parts.size > 0) || locks.split == BATCH_SEALED;
    if (rc == FTK_OK && locks.drains != *waits_out) {
        locks.drains = *waits_out;
        rc = batch__locks_store(txn, coll, &locks);
    }
    batch__locks_release(&locks);
    return rc;
}

/* ---- conflicts ---- */

static bool
conflicts(struct batch_lock a, struct batch_lock b)
{
    if (((a.flags | b.flags) & BATCH_LOCK_WRITES) == 0)
        return false;
    if (a.space != b.space)
        return a.space == 0 || b.space == 0;
    return ((a.flags | b.flags) & BATCH_LOCK_RANGE) != 0 || a.item == b.item;
}

static bool
is_held(const struct batch_locks *locks, struct batch_lock lock)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&locks->parts)};
    struct batch_pending part;
    struct ftk_span held;

    while (batch__pending_next(&reader, &part, &held)) {
        if (locks->horizon != 0 && part.serial > locks->horizon)
            break;
        for (const uint8_t *at = held.bytes; at < held.bytes + held.size; at += LOCK_BYTES)
            if (conflicts(lock, lock_read(at)))
                return true;
    }
    return false;
}

ftk_status
batch__lock(struct batch_step *step, struct batch_lock lock)
{
    struct batch_locks *locks = &step->locks;

    FTK_REQUIRE(lock.space != 0 || (lock.flags & BATCH_LOCK_RANGE));
    if (!batch__locks_matter(step))
        return FTK_OK;
    if (locks->wanted.size >= (size_t)PART_ITEMS_MAX * LOCK_BYTES) {
        lock.flags |= BATCH_LOCK_RANGE;
        if (is_wanted(&locks->wanted, lock))
            return FTK_OK;
    }
    if (is_held(locks, lock)) {
        locks->blocked = true;
        return FTK_ANSWER(FTK_NOT_LEADER, "a transaction across partitions holds a lock on it");
    }
    if (locks->mode != BATCH_PREPARES)
        return FTK_OK;
    if (locks->wanted.size == (size_t)PART_LOCKS_MAX * LOCK_BYTES)
        return FTK_FAIL(FTK_TOOBIG, "a prepared part takes at most %d locks", PART_LOCKS_MAX);
    ftk_buffer_u32(&locks->wanted, lock.space);
    ftk_buffer_u32(&locks->wanted, lock.item);
    ftk_buffer_u8(&locks->wanted, lock.flags);
    return ftk_buffer_status(&locks->wanted);
}

ftk_status
batch__record_lock(struct batch_step *step, uint64_t id, bool writes)
{
    return batch__lock(step, (struct batch_lock){step->container, (uint32_t)(id ^ id >> 32),
                                                 writes ? BATCH_LOCK_WRITES : 0});
}

/* Containers have small numbers, so they share no space with a collection. */
static uint32_t
collection_space(struct ftk_span name)
{
    return (uint32_t)ftk_checksum(name.bytes, name.size, 0) | UINT32_C(1) << 31;
}

/* An index that is missing makes its operation fail. */
static uint32_t
index_space(struct batch_step *step)
{
    kiln_index_info info = {.size = sizeof(info)};
    kiln_index index;

    return batch__index(step, &index) == FTK_OK &&
                   kiln_index_describe(step->txn, index, &info) == KILN_OK
               ? info.container
               : 0;
}

ftk_status
batch__operation_lock(const struct batch_operation *operation, struct batch_step *step)
{
    const struct ftk_span *arguments = step->arguments;
    struct batch_lock lock = {.flags = operation->writes ? BATCH_LOCK_WRITES : 0};

    if (operation->id == BATCH_OP_HOLDER) /* it takes the lock of its claim */
        return FTK_OK;
    if (operation->scope == BATCH_BY_ID)
        return batch__record_lock(step, step->id, operation->writes);
    if (operation->scope != BATCH_BY_KEY && operation->scope != BATCH_BY_RANGE &&
        operation->id != BATCH_OP_SQLTABLE && operation->id != BATCH_OP_SQLPAGE)
        return FTK_OK;
    if (operation->flags & BATCH_CONTAINER)
        lock.space = step->container;
    else if (batch__key_runners[operation->id] != NULL)
        lock.space = collection_space(arguments[0]);
    else if (operation->scope == BATCH_BY_RANGE && operation->id != BATCH_OP_SCHEMA)
        lock.space = index_space(step);
    if (operation->scope == BATCH_BY_KEY)
        lock.item = (uint32_t)ftk_checksum(arguments[1].bytes, arguments[1].size, 0);
    else
        lock.flags |= BATCH_LOCK_RANGE;
    return batch__lock(step, lock);
}
