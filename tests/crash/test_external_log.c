/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_external_log.c -- a database whose log is its owner's (KILN_EXTERNAL_LOG).
 *
 * The owner's log is a script of numbered entries, with a digest of the model after each.  The
 * owner applies them, some in one transaction, and after a crash goes on behind `applied`, as a
 * replica does.  Copies of the disk are taken at its steps and lose power.  Each must hold exactly
 * the state of its `applied`, which is not above what was being committed, and not below what was
 * committed when the last kiln_checkpoint that has returned was called.
 */
#include <errno.h>
#include <inttypes.h>

#include "ftk/checksum.h"
#include "ftk/thread.h"
#include "tests/unit/engine/engine_testing.h"

enum { COLLS = 3, KEYS = 6000, KEYS_HOT = 80, OPS_MAX = 6, ENTRIES = 250 };
enum { VALUE_MAX = 300000, SHIFTS = 1021, COPIES_MAX = 48, PINNED_MAX = 2 };
#define CACHE_BYTES (4u << 20)
#define VAST_VALUE 1000u /* KEYS of them are half as much again as the cache */

static const char *const coll_names[COLLS] = {"one", "two", "three"};

/* ---- the owner's log ---- */

struct op {
    enum { PUT, PUT_RUN, PUT_MANY, DELETE, MAKE, CLEAR, DROP } kind;
    unsigned coll, key, keys; /* keys: in a row */
    uint32_t size, tag;
};

static struct {
    struct {
        struct op ops[OPS_MAX];
        unsigned count;
        uint64_t digest;    /* of the state after it */
    } entries[ENTRIES + 1]; /* from 1 */
    uint8_t pattern[VALUE_MAX + SHIFTS];
} script;

struct model {
    bool made[COLLS];
    uint64_t items[COLLS][KEYS]; /* the digest of each; 0: absent */
};

static kiln_slice
value_of(const struct op *op, unsigned key)
{
    return (kiln_slice){script.pattern + (op->tag + key) % SHIFTS, op->size};
}

static uint64_t
item_digest(unsigned coll, uint64_t key, kiln_slice value)
{
    return ftk_checksum(value.size > 0 ? value.data : "", value.size, key * COLLS + coll);
}

static uint64_t
coll_digest(unsigned coll)
{
    return ftk_random_at(1, coll);
}

static void
model_apply(struct model *model, const struct op *op)
{
    model->made[op->coll] = op->kind != DROP;
    if (op->kind == CLEAR || op->kind == DROP)
        memset(model->items[op->coll], 0, sizeof(model->items[op->coll]));
    for (unsigned key = op->key; op->kind <= DELETE && key < op->key + op->keys; key++)
        model->items[op->coll][key] =
            op->kind == DELETE ? 0 : item_digest(op->coll, key, value_of(op, key));
}

static uint64_t
model_digest(const struct model *model)
{
    uint64_t digest = 0;

    for (unsigned coll = 0; coll < COLLS; coll++) {
        digest += model->made[coll] ? coll_digest(coll) : 0;
        for (unsigned key = 0; key < KEYS; key++)
            digest += model->items[coll][key];
    }
    return digest;
}

static unsigned
below(struct ftk_random *random, unsigned bound)
{
    return (unsigned)ftk_random_below(random, bound);
}

static struct op
op_draw(struct ftk_random *random)
{
    struct op op = {PUT, below(random, COLLS), below(random, KEYS_HOT), 1, 0, 0};
    unsigned draw = below(random, 100);

    op.size = below(random, 2) == 0 ? 40 : below(random, 500); /* the same size: changed in place */
    op.tag = below(random, SHIFTS);
    if (draw < 4) {
        op.kind = draw < 1 ? MAKE : draw < 3 ? CLEAR : DROP;
    } else if (draw < 9) {
        op.size = 3000 + below(random, draw < 6 ? VALUE_MAX - 3000 : 20000);
    } else if (draw < 19) {
        op.kind = draw < 12 ? PUT_RUN : draw < 16 ? PUT_MANY : DELETE;
        op.keys = 1 + below(random, 300);
        op.key = below(random, draw % 2 ? KEYS - op.keys : KEYS_HOT);
    } else if (draw < 35) {
        op.kind = DELETE;
    }
    return op;
}

/* A fifth of the entries are empty, and two are larger than the cache. */
static void
script_draw(struct ftk_random *random)
{
    static struct model model;
    unsigned vast = 1 + below(random, ENTRIES - 20);

    memset(&model, 0, sizeof(model));
    for (size_t i = 0; i < sizeof(script.pattern); i++)
        script.pattern[i] = (uint8_t)ftk_random_next(random);
    for (unsigned n = 1; n <= ENTRIES; n++) {
        struct op *ops = script.entries[n].ops;
        unsigned count = below(random, 5) == 0 ? 0 : 1 + below(random, OPS_MAX);

        for (unsigned i = 0; i < OPS_MAX; i++)
            ops[i] = op_draw(random);
        if (n == vast || n == vast + 5)
            ops[0] = (struct op){n % 2 ? PUT_RUN : PUT_MANY, 0, 0, KEYS, VAST_VALUE, n};
        if (n == vast + 15)
            ops[0] = (struct op){.kind = n % 2 ? CLEAR : DROP};
        if (count == 0 && (n == vast || n == vast + 5 || n == vast + 15))
            count = 1;
        for (unsigned i = 0; i < count; i++)
            model_apply(&model, &ops[i]);
        script.entries[n].count = count;
        script.entries[n].digest = model_digest(&model);
    }
}

/* ---- the database ---- */

static kiln_status
many_put(kiln_txn *txn, kiln_coll coll, const struct op *op)
{
    static uint8_t bytes[KEYS][8];
    static kiln_slice keys[KEYS], values[KEYS];

    for (unsigned i = 0; i < op->keys; i++) {
        engine_key(op->key + i, bytes[i]);
        keys[i] = (kiln_slice){bytes[i], sizeof(bytes[i])};
        values[i] = value_of(op, op->key + i);
    }
    return kiln_put_many(txn, coll, keys, values, op->keys, KILN_PUT_REPLACE, NULL);
}

static kiln_status
op_apply(kiln_txn *txn, const struct op *op)
{
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(txn, coll_names[op->coll], KILN_COLL_CREATE, &coll);

    if (rc != KILN_OK || op->kind == MAKE)
        return rc;
    if (op->kind == CLEAR || op->kind == DROP)
        return op->kind == CLEAR ? kiln_coll_clear(txn, coll) : kiln_coll_drop(txn, coll);
    if (op->kind == PUT_MANY)
        return many_put(txn, coll, op);
    for (unsigned i = op->key; rc == KILN_OK && i < op->key + op->keys; i++) {
        kiln_slice value = value_of(op, i);
        uint8_t key[8];

        engine_key(i, key);
        if (op->kind == DELETE)
            rc = kiln_delete(txn, coll, key, sizeof(key));
        else
            rc = kiln_put(txn, coll, key, sizeof(key), value.data, value.size, KILN_PUT_REPLACE);
        if (rc == KILN_NOTFOUND && op->kind == DELETE)
            rc = KILN_OK;
    }
    return rc;
}

static kiln_status
entry_apply(kiln_txn *txn, uint64_t number)
{
    kiln_status rc = KILN_OK;

    for (unsigned i = 0; rc == KILN_OK && i < script.entries[number].count; i++)
        rc = op_apply(txn, &script.entries[number].ops[i]);
    return rc;
}

static kiln_status
coll_add(kiln_txn *txn, unsigned number, uint64_t *digest)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(txn, coll_names[number], 0, &coll);

    if (rc == KILN_OK) {
        *digest += coll_digest(number);
        rc = kiln_cursor_open(txn, coll, 0, &cursor);
    }
    if (rc == KILN_OK)
        rc = kiln_cursor_first(cursor);
    while (rc == KILN_OK && (rc = kiln_cursor_item(cursor, &key, &value)) == KILN_OK) {
        *digest += item_digest(number, key.size == 8 ? ftk_get_be64(key.data) : KEYS, value);
        rc = kiln_cursor_next(cursor);
    }
    kiln_cursor_close(cursor);
    return rc == KILN_NOTFOUND ? KILN_OK : rc;
}

/* KILN_CORRUPT: what the transaction sees is not the state of its `applied`.  On any thread. */
static kiln_status
state_check(kiln_txn *txn, uint64_t *applied_out)
{
    uint64_t digest = 0;
    kiln_status rc = kiln_txn_applied(txn, applied_out);

    for (unsigned coll = 0; rc == KILN_OK && coll < COLLS; coll++)
        rc = coll_add(txn, coll, &digest);
    if (rc == KILN_OK && (*applied_out > ENTRIES || digest != script.entries[*applied_out].digest))
        rc = (kiln_status)FTK_FAIL(FTK_CORRUPT, "not the state of %" PRIu64, *applied_out);
    return rc;
}

static uint64_t
applied_check(kiln_db *db, uint64_t lowest, uint64_t highest)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint64_t applied;

    OK(state_check(txn, &applied));
    kiln_txn_abort(txn);
    REQUIRE_MSG(applied >= lowest && applied <= highest,
                "applied is %" PRIu64 ", not within %" PRIu64 " to %" PRIu64, applied, lowest,
                highest);
    return applied;
}

/* ---- the owner ---- */

struct copy {
    struct simdisk *disk;
    uint64_t lowest, highest; /* that its `applied` may be */
};

struct plan {
    bool fills, fails, threads;
    bool reads; /* of a third thread; without them more is changed in place */
};

static struct owner {
    struct plan plan;
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *pinned[PINNED_MAX];
    _Atomic uint64_t offered;   /* the highest `applied` that a commit was asked for */
    _Atomic uint64_t committed; /* that of the last commit that has returned */
    _Atomic uint64_t promised;  /* by checkpoints */
    atomic_bool stop;
    _Atomic int failure; /* of another thread */
    uint64_t copy_seed;
    struct copy copies[COPIES_MAX]; /* under copies_mutex; not opened in a call of the writer */
    unsigned copy_count;
} owner;

static struct ftk_mutex copies_mutex = FTK_MUTEX_INIT;

static struct {
    uint64_t copies, behind, ahead, full, failed, restarts;
} seen;

/* When there are too many, the new one takes the place of another. */
static void
copy_take(uint64_t seed)
{
    struct copy copy = {.lowest = owner.promised}, old = {0};

    copy.disk = simdisk_clone(owner.disk, seed);
    copy.highest = owner.offered;
    ftk_mutex_lock(&copies_mutex);
    if (owner.copy_count < COPIES_MAX) {
        owner.copies[owner.copy_count++] = copy;
    } else {
        old = owner.copies[seed % COPIES_MAX];
        owner.copies[seed % COPIES_MAX] = copy;
    }
    ftk_mutex_unlock(&copies_mutex);
    simdisk_free(old.disk);
}

static void
step_seen(void *context, struct simdisk *disk, uint64_t step)
{
    uint64_t seed = ftk_random_at(owner.copy_seed, step);

    (void)context;
    (void)disk;
    if ((seed >> 32) % 5 == 0)
        copy_take(seed);
}

static ftk_status
database_open(struct simdisk *disk, bool threads, kiln_db **db_out)
{
    struct db_environment environment = {.disk = simdisk_disk(disk), .manual = !threads};
    kiln_options options = engine_options(KILN_CREATE | KILN_EXTERNAL_LOG);

    options.cache_bytes = CACHE_BYTES;
    return db_open("/db", &options, &environment, db_out);
}

static void
copies_check(void)
{
    struct copy copies[COPIES_MAX];
    unsigned count;

    ftk_mutex_lock(&copies_mutex);
    count = owner.copy_count;
    memcpy(copies, owner.copies, count * sizeof(copies[0]));
    owner.copy_count = 0;
    ftk_mutex_unlock(&copies_mutex);
    for (unsigned i = 0; i < count; i++) {
        uint64_t seed = ftk_random_next(&owner.random), applied;
        kiln_db *db;

        simdisk_crash_as(copies[i].disk, seed % SIMDISK_POLICIES, seed);
        REQUIRE_OK(database_open(copies[i].disk, false, &db));
        applied = applied_check(db, copies[i].lowest, copies[i].highest);
        engine_check(db);
        db_abandon(db);
        simdisk_free(copies[i].disk);
        seen.copies++;
        seen.behind += applied < copies[i].highest;
        seen.ahead += applied > copies[i].lowest;
    }
}

/* By one thread at a time. */
static kiln_status
checkpoint_make(void)
{
    uint64_t committed = owner.committed;
    kiln_status rc = kiln_checkpoint(owner.db);

    if (rc == KILN_OK && committed > owner.promised) {
        owner.promised = committed;
        copy_take(ftk_random_at(owner.copy_seed, ~committed));
    }
    return rc;
}

static void
pinned_end(unsigned number)
{
    uint64_t applied;

    if (owner.pinned[number] != NULL)
        OK(state_check(owner.pinned[number], &applied));
    kiln_txn_abort(owner.pinned[number]);
    owner.pinned[number] = NULL;
}

/* The process ends: with a close, killed, or with the power.  The next one goes on. */
static void
owner_restart(bool failed)
{
    uint64_t seed = ftk_random_next(&owner.random), how = below(&owner.random, 3);

    for (unsigned i = 0; i < PINNED_MAX; i++) {
        kiln_txn_abort(owner.pinned[i]);
        owner.pinned[i] = NULL;
    }
    simdisk_fail_clear(owner.disk);
    if (how == 0) {
        kiln_status rc = kiln_close(owner.db);

        REQUIRE(rc == KILN_OK || failed);
        if (rc == KILN_OK)
            owner.promised = owner.committed;
    } else {
        (how == 1 ? simdisk_kill : simdisk_crash)(owner.disk, seed);
        db_abandon(owner.db);
    }
    REQUIRE_OK(database_open(owner.disk, false, &owner.db));
    owner.committed = applied_check(owner.db, owner.promised, owner.offered);
    if (below(&owner.random, 2) == 0) /* what the open has found may not be on the device */
        OK(checkpoint_make());
    seen.restarts++;
}

/* Some entries in one transaction; now and then with others that are rolled back or aborted. */
static kiln_status
transaction_make(void)
{
    uint64_t last = owner.committed + 1 + (below(&owner.random, 4) == 0 ? 2 : 0);
    unsigned draw = below(&owner.random, 20), wrong = 1 + below(&owner.random, ENTRIES);
    kiln_txn *txn = NULL;
    kiln_status rc = kiln_txn_begin(owner.db, KILN_WRITE, &txn);

    last = last < ENTRIES ? last : ENTRIES;
    for (uint64_t n = owner.committed + 1; rc == KILN_OK && n <= last; n++)
        rc = entry_apply(txn, n);
    if (rc == KILN_OK)
        rc = kiln_txn_set_applied(txn, last);
    if (rc == KILN_OK && draw < 2 && (rc = kiln_savepoint(txn)) == KILN_OK &&
        (rc = entry_apply(txn, wrong)) == KILN_OK &&
        (rc = kiln_txn_set_applied(txn, last + 1)) == KILN_OK)
        rc = kiln_savepoint_rollback(txn);
    if (rc == KILN_OK && draw >= 18)
        rc = entry_apply(txn, wrong);
    if (rc != KILN_OK || draw >= 18) {
        kiln_txn_abort(txn);
        return rc;
    }
    if (last > owner.offered)
        owner.offered = last;
    rc = kiln_txn_commit(txn);
    if (rc == KILN_OK)
        owner.committed = last;
    return rc;
}

static void
troubles_arrange(void)
{
    unsigned draw = below(&owner.random, 100), pin = draw % PINNED_MAX;

    if (draw < 4 && owner.pinned[pin] == NULL)
        owner.pinned[pin] = engine_begin(owner.db, KILN_READ);
    else if (draw < 16)
        pinned_end(pin);
    else if (draw < 19 && !owner.plan.threads)
        owner_restart(false);
    else if (draw < 50 && owner.plan.fills)
        simdisk_capacity(owner.disk, simdisk_used(owner.disk) + below(&owner.random, 100000));
}

static void
owner_step(void)
{
    uint64_t faults = simdisk_failed(owner.disk);
    kiln_status rc;

    troubles_arrange();
    if (owner.plan.fails && below(&owner.random, 3) == 0)
        simdisk_fail(owner.disk, below(&owner.random, 3) == 0 ? SIMDISK_WRITE : SIMDISK_SYNC,
                     1 + below(&owner.random, 3), 1, EIO);
    rc = transaction_make();
    if (rc == KILN_NOSPACE && owner.plan.fills) { /* what is committed can still be made durable */
        seen.full++;
        rc = checkpoint_make();
        if (below(&owner.random, 2) == 0)
            simdisk_capacity(owner.disk, 0);
    }
    if (rc == KILN_OK && !owner.plan.threads && below(&owner.random, 4) == 0)
        rc = checkpoint_make();
    simdisk_fail_clear(owner.disk);
    if (simdisk_failed(owner.disk) > faults) {
        seen.failed++;
        owner_restart(true);
    } else {
        OK(rc);
    }
}

/* ---- other threads ---- */

#ifdef __SANITIZE_THREAD__
/*
 * A page that nobody needs may begin its next life while the device still takes it from memory
 * (cache/README.md, rule 14).  The sanitizer does not see a real device, but the simulated one.
 */
__attribute__((visibility("default"))) const char *__tsan_default_suppressions(void);
const char *
__tsan_default_suppressions(void)
{
    return "race:io_parts_gather\n";
}
#endif

static void
checkpoints_run(void *context)
{
    (void)context;
    while (!owner.stop && owner.failure == KILN_OK) {
        kiln_status rc = checkpoint_make();

        if (rc != KILN_OK)
            owner.failure = rc;
        ftk_thread_yield();
    }
}

static void
reads_run(void *context)
{
    (void)context;
    while (!owner.stop && owner.failure == KILN_OK) {
        uint64_t committed = owner.committed, applied = 0;
        kiln_txn *txn = NULL;
        kiln_status rc = kiln_txn_begin(owner.db, KILN_READ, &txn);

        if (rc == KILN_OK)
            rc = state_check(txn, &applied);
        kiln_txn_abort(txn);
        if (rc != KILN_OK || applied < committed)
            owner.failure = rc != KILN_OK ? rc : KILN_STATE;
        ftk_thread_yield();
    }
}

/* ---- lives ---- */

static void
life_run(struct plan plan, uint64_t seed)
{
    struct ftk_thread checkpoints = {0}, reads = {0};

    owner = (struct owner){.plan = plan, .copy_seed = seed};
    ftk_random_seed(&owner.random, seed);
    script_draw(&owner.random);
    owner.disk = simdisk_new(&(struct simdisk_options){.seed = seed, .device = plan.threads});
    simdisk_hook(owner.disk, step_seen, NULL);
    REQUIRE_OK(database_open(owner.disk, plan.threads, &owner.db));
    if (plan.threads)
        REQUIRE_OK(ftk_thread_start(&checkpoints, "checkpoints", checkpoints_run, NULL));
    if (plan.reads)
        REQUIRE_OK(ftk_thread_start(&reads, "reads", reads_run, NULL));
    while (owner.committed < ENTRIES) {
        owner_step();
        if (!plan.threads || below(&owner.random, 20) == 0)
            copies_check();
    }
    owner.stop = true;
    ftk_thread_join(&checkpoints);
    ftk_thread_join(&reads);
    STATUS(owner.failure, KILN_OK);
    for (unsigned i = 0; i < PINNED_MAX; i++)
        pinned_end(i);
    OK(kiln_close(owner.db));
    owner.promised = ENTRIES;
    copy_take(seed);
    copies_check();
    simdisk_free(owner.disk);
}

static void
lives_run(struct plan plan, uint64_t rounds)
{
    struct ftk_random random = test_random();

    memset(&seen, 0, sizeof(seen));
    /* A run goes on until it has met what it is for. */
    for (uint64_t round = 0; round < test_rounds(rounds) || (round < 50 && seen.ahead == 0) ||
                             (round < 50 && plan.fills && seen.full == 0);
         round++)
        life_run(plan, ftk_random_next(&random));
    printf("%" PRIu64 " cuts, %" PRIu64 " restarts, %" PRIu64 " times full, %" PRIu64 " failed ",
           seen.copies, seen.restarts, seen.full, seen.failed);
    CHECK(seen.behind > 0 && seen.ahead > 0);
    CHECK((seen.full > 0) == plan.fills && (seen.failed > 0) == plan.fails);
}

static void
every_cut_leaves_the_state_of_applied(void)
{
    lives_run((struct plan){0}, 2);
}

static void
so_it_does_on_a_disk_that_fills_up(void)
{
    lives_run((struct plan){.fills = true}, 2);
}

static void
so_it_does_after_writes_and_syncs_that_fail(void)
{
    lives_run((struct plan){.fails = true}, 2);
}

static void
so_it_does_with_checkpoints_of_another_thread(void)
{
    lives_run((struct plan){.threads = true}, 2);
}

static void
so_it_does_with_a_reader_beside_them(void)
{
    lives_run((struct plan){.threads = true, .reads = true}, 1);
}

static void
checkpoint_saves_applied_alone(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db;

    memset(&script, 0, sizeof(script));
    REQUIRE_OK(database_open(disk, false, &db));
    for (uint64_t applied = 1; applied <= 6; applied++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(kiln_txn_set_applied(txn, applied));
        OK(kiln_txn_commit(txn));
        OK(kiln_checkpoint(db));
        if (applied % 3 == 1)
            continue;
        simdisk_crash_as(disk, SIMDISK_NONE, applied);
        db_abandon(db);
        REQUIRE_OK(database_open(disk, false, &db));
        applied_check(db, applied, applied);
    }
    engine_end(disk, db);
}

TEST_MAIN("external_log", TEST(checkpoint_saves_applied_alone),
          TEST(every_cut_leaves_the_state_of_applied), TEST(so_it_does_on_a_disk_that_fills_up),
          TEST(so_it_does_after_writes_and_syncs_that_fail),
          TEST(so_it_does_with_checkpoints_of_another_thread),
          TEST(so_it_does_with_a_reader_beside_them))
