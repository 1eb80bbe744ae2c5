/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_faults.c -- malformed commits and a damaged ring. */
#include <fcntl.h>
#include <stddef.h>
#include <sys/stat.h>

#include "engine/txn/log_ops.h"
#include "tests/unit/engine/share/share_testing.h"

/* ---- malformed commits ---- */

/* Returns its sequence. */
static uint64_t
commit_forge(kiln_db *guest, const void *ops, size_t size, uint32_t flags)
{
    struct ring *ring = &guest->guest->ring;
    struct ring_commit commit = {.flags = flags | KILN_OS | RING_GROWS, .ops = {ops, size}};

    MUST(ring_lock(ring, guest, PATIENCE_MS, NULL, NULL));
    commit.sequence = ring->shared->head + 1;
    commit.generation = ring->shared->generation;
    MUST(ring_space_ensure(ring, commit.sequence, commit.ops.size));
    ring_append(ring, &commit);
    ring_unlock(ring);
    ring_call_owner(ring);
    return commit.sequence;
}

/* A put that sets key 1 to 99.  Returns its size. */
static size_t
put_encode(kiln_db *db, uint8_t *to)
{
    static const uint8_t key[8] = {[7] = 1}, value[8] = {99};
    kiln_txn *txn = begin(db, KILN_READ);
    const struct log_operation put = {.op = OP_PUT,
                                      .coll = pairs(txn),
                                      .key = key,
                                      .key_size = 8,
                                      .value = value,
                                      .value_size = 8};

    kiln_txn_abort(txn);
    return (size_t)(log_op_encode(to, &put) - to);
}

/* The owner is killed, so its log is replayed. */
static void
a_malformed_commit_changes_nothing(void)
{
    static const struct {
        uint8_t bytes[8];
        size_t size;
        uint32_t flags;
    } tails[] = {{{0xee}, 1, 0},
                 {{OP_PUT, 1, 200}, 3, 0},
                 {{OP_PUT, 99, 1, 1, 'k', 'v'}, 6, 0},
                 {{OP_COLL_DROP, 99}, 2, 0},
                 {{OP_ROLLBACK}, 1, 0},
                 {{OP_SAVEPOINT}, 1, 0},
                 {{OP_CHUNK, 1, 'v'}, 3, 0},
                 {{0}, 0, RING_LARGE}};
    uint8_t ops[128];
    kiln_db *guest;
    size_t size;
    pid_t owner;

    case_begin();
    owner = owner_start();
    guest = open_guest(0);
    size = put_encode(guest, ops);
    for (size_t i = 0; i < sizeof(tails) / sizeof(tails[0]); i++) {
        uint64_t sequence;

        memcpy(ops + size, tails[i].bytes, tails[i].size);
        sequence = commit_forge(guest, ops, size + tails[i].size, tails[i].flags);
        AWAIT(ring_of(guest)->published == sequence);
        CHECK_EQ(ring_of(guest)->generation, i + 1);
        CHECK_EQ(load(guest, 1), 1);
        STORE(guest, 2, i);
    }
    MUST(kiln_close(guest));
    child_kill(owner);
    files_check(1, 1);
}

static void
random_operations_leave_all_processes_equal(void)
{
    struct ftk_random random = test_random();
    kiln_db *owner, *guest;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    for (uint64_t round = 1; round <= test_rounds(200); round++) {
        uint8_t ops[12];
        uint64_t sequence;

        for (size_t i = 0; i < sizeof(ops); i++)
            ops[i] = (uint8_t)ftk_random_below(&random, i % 3 == 0 ? 18 : 4);
        sequence = commit_forge(guest, ops, 1 + ftk_random_below(&random, sizeof(ops)), 0);
        AWAIT(ring_of(guest)->published == sequence);
        CHECK_EQ(load(guest, 0), load(owner, 0));
        both_write(guest, owner);
    }
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* The second writer has read the first one's commit, which is damaged before the owner reads it. */
static void
rejection_check(bool kills)
{
    kiln_db *guests[2];
    struct ring_shared *shared;
    struct job jobs[2];
    uint64_t head;
    pid_t owner;

    case_begin();
    owner = owner_start();
    guests[0] = open_guest(0);
    guests[1] = open_guest(0);
    shared = ring_of(guests[0]);
    child_stop(owner);
    head = shared->head;
    for (unsigned i = 0; i < 2; i++) {
        job_start(&jobs[i], guests[i], 1 + i, 99, 8);
        AWAIT(shared->head == head + i + 1);
    }
    shared->bytes[(shared->entries[head + 1].offset + shared->entries[head + 1].size - 1)] ^= 1;
    INSIST(kill(owner, kills ? SIGKILL : SIGCONT) == 0);
    CHECK_STATUS(job_join(&jobs[0]), KILN_CORRUPT);
    CHECK_STATUS(job_join(&jobs[1]), KILN_CONFLICT);
    AWAIT(shared->published == head + 2);
    for (unsigned i = 0; i < 2; i++)
        CHECK(load(guests[i], 1) == 1 && load(guests[i], 2) == 0);
    both_write(guests[0], guests[1]);
    child_kill(owner);
    both_write(guests[1], guests[0]);
    MUST(kiln_close(guests[0]));
    MUST(kiln_close(guests[1]));
    files_check(2, 0);
}

static void
a_rejection_fails_the_commits_built_on_it(void)
{
    rejection_check(false);
}

static void
a_new_owner_rejects_a_damaged_commit(void)
{
    rejection_check(true);
}

static void
a_damaged_spool_fails_its_commit(void)
{
    kiln_db *owner, *guest;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    for (unsigned i = 0; i < 3; i++) {
        kiln_txn *txn = begin(guest, KILN_WRITE);
        int fd;

        MUST(put_try(txn, 1, 99, LARGE_BYTES));
        fd = open(file_path(SPOOL_FILE), O_WRONLY | O_CLOEXEC);
        INSIST(i == 2 ? unlink(file_path(SPOOL_FILE)) == 0
                      : pwrite(fd, "garbage", 7, i == 0 ? 0 : 100000) == 7);
        INSIST(close(fd) == 0);
        CHECK_STATUS(kiln_txn_commit(txn), i == 2 ? KILN_CONFLICT : KILN_CORRUPT);
        CHECK(load(owner, 1) == 0 && load(guest, 1) == 0 && !file_exists(SPOOL_FILE));
        both_write(guest, owner);
    }
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(1, 0);
}

/* ---- a damaged ring ---- */

#define PART(name)                                                                                 \
    {                                                                                              \
#name, offsetof(struct ring_shared, name), sizeof(((struct ring_shared *)0)->name)         \
    }

static const struct part {
    const char *name;
    size_t offset, size;
} parts[] = {PART(label),     PART(admits),  PART(failed),   PART(owner),      PART(checkpoint),
             PART(published), PART(written), PART(durable),  PART(generation), PART(wake_at),
             PART(holder),    PART(head),    PART(tickets),  PART(waiters),    PART(waiters_used),
             PART(reason),    PART(entries), PART(verdicts), PART(bytes)};

/* Calls may fail, but they return, and what they report is true. */
static void
garbage_check(const struct part *part, struct ftk_random *random)
{
    kiln_db *dbs[2] = {open_owner(), open_guest(0)}, *db;
    uint8_t *bytes = (uint8_t *)ring_of(dbs[1]) + part->offset;
    kiln_status results[4];

    printf("%s ", part->name);
    (void)fflush(stdout);
    STORE(dbs[1], 10, 1);
    STORE(dbs[0], 10, 2);
    for (size_t i = 0; i < part->size; i++)
        __atomic_store_n(&bytes[i], (uint8_t)ftk_random_next(random), __ATOMIC_RELAXED);
    for (unsigned i = 0; i < 4; i++) {
        kiln_txn *txn;

        results[i] = store_try(dbs[(i + 1) % 2], i, 1, 8, KILN_OS);
        if (kiln_txn_begin(dbs[i % 2], KILN_READ, &txn) != KILN_OK)
            continue;
        CHECK(get(txn, 10) == 2 && (results[i] != KILN_OK || get(txn, i) == 1));
        kiln_txn_abort(txn);
    }
    CHECK(kiln_close(dbs[1]) != KILN_STATE);
    CHECK(kiln_close(dbs[0]) != KILN_STATE);
    files_check(10, 2);
    db = open_with(0);
    for (unsigned i = 0; i < 4; i++) {
        if (results[i] != KILN_FAILED && results[i] != KILN_IN_DOUBT)
            CHECK_EQ(load(db, i), results[i] == KILN_OK);
    }
    MUST(kiln_close(db));
    MUST(kiln_remove(path, NULL));
}

static void
garbage_in_the_ring_harms_no_data(void)
{
    struct ftk_random random = test_random();

    case_begin();
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        garbage_check(&parts[i], &random);
}

static void
a_deleted_ring_causes_no_stale_read(void)
{
    kiln_db *owner, *guest;
    kiln_txn *txn;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(guest, 1, 1);
    INSIST(unlink(file_path(RING_FILE)) == 0);
    MUST(kiln_close(owner));
    GIVES(open_try(0, &owner), KILN_FAILED); /* an open with KILN_SHARED need not become owner */
    ERROR_HAS(RING_FILE);
    if (open_try(KILN_SHARED, &owner) == KILN_OK) {
        STORE(owner, 1, 2);
        if (kiln_txn_begin(guest, KILN_READ, &txn) == KILN_OK) {
            CHECK_EQ(get(txn, 1), 2);
            kiln_txn_abort(txn);
        }
        STORE(owner, 1, 1);
        MUST(kiln_close(owner));
    }
    CHECK(kiln_close(guest) != KILN_STATE);
    files_check(1, 1);
}

/* ---- the ring's disk space ---- */

static uint64_t
ring_disk_bytes(kiln_db *guest)
{
    struct stat about;

    REQUIRE(stat(ring_memory(&guest->guest->ring)->path, &about) == 0);
    return (uint64_t)about.st_blocks * 512;
}

static void
the_ring_takes_disk_space_as_commits_fill_it(void)
{
    case_begin();
    kiln_db *owner = open_owner(), *guest = open_guest(0);

    both_write(owner, guest);
    MUST(kiln_erase(owner, NULL, NULL));
    CHECK(ring_disk_bytes(guest) < 5 << 18);
    for (uint64_t i = 0; i < 100; i++) {
        MUST(store_try(i % 3 == 0 ? guest : owner, 1, i, 50000, KILN_OS));
        CHECK_EQ(load(i % 3 == 0 ? owner : guest, 1), i);
    }
    CHECK(ring_disk_bytes(guest) > RING_BYTES);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(1, 99);
}

static ftk_status (*write_before)(struct ftk_file *, const void *, size_t, uint64_t);
static _Atomic bool ring_is_full;
static struct ftk_identity full_ring;

static ftk_status
write_unless_ring(struct ftk_file *file, const void *memory, size_t size, uint64_t offset)
{
    if (ring_is_full && ftk_identity_same(&file->identity, &full_ring))
        return FTK_FAIL(FTK_NOSPACE, "no space for %s", file->path);
    return write_before(file, memory, size, offset);
}

static void
commits_continue_in_a_ring_that_cannot_grow(void)
{
    static struct ftk_disk_ops ops;

    case_begin();
    struct ftk_disk *disk = ftk_disk_native();
    const struct ftk_disk_ops *before = disk->ops;

    ops = *before;
    write_before = ops.write;
    ops.write = write_unless_ring;
    disk->ops = &ops; /* before any thread of kiln reads it */
    kiln_db *owner = open_owner(), *guest = open_guest(0);

    full_ring = ring_memory(&guest->guest->ring)->identity;
    ring_is_full = true;
    for (uint64_t i = 0; i < 40; i++) {
        MUST(store_try(guest, 1, i, 50000, KILN_OS));
        CHECK_EQ(load(owner, 1), i);
    }
    MUST(store_try(guest, 1, 77, 300000, KILN_OS)); /* through the spool */
    CHECK_EQ(load(owner, 1), 77);
    CHECK(ring_disk_bytes(guest) < 5 << 18);
    both_write(owner, guest);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    disk->ops = before;
    files_check(1, 77);
}

TEST_MAIN("share_faults", TEST(the_ring_takes_disk_space_as_commits_fill_it),
          TEST(commits_continue_in_a_ring_that_cannot_grow),
          TEST(a_malformed_commit_changes_nothing),
          TEST(random_operations_leave_all_processes_equal),
          TEST(a_rejection_fails_the_commits_built_on_it),
          TEST(a_new_owner_rejects_a_damaged_commit), TEST(a_damaged_spool_fails_its_commit),
          TEST(garbage_in_the_ring_harms_no_data), TEST(a_deleted_ring_causes_no_stale_read))
