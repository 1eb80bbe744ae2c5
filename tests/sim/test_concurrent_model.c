/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_concurrent_model.c -- concurrent transactions are serializable.
 *
 * One thread interleaves the calls of several concurrent transactions with locking writers, merges,
 * compression and checkpoints, through one handle or two.  The model demands three things:
 * 1. Each call gives the result that it has on the transaction's snapshot and own writes.
 * 2. After a commit that wrote, all calls give the same results again when they run on the newest
 *    state.  That run makes the next state.  This excludes write skew and phantoms.
 * 3. A conflict has a cause: the transaction wrote, and something that it read has changed.
 */
#include "engine/share/ownership.h"
#include "tests/sim/concurrent_ops.h"
#include "tests/support/forced_compression.h"
#include "tests/support/forced_encryption.h"
#include "tests/support/forced_layers.h"
#include "tests/support/forced_sharing.h"

enum { ACTORS = 4, OPS_MAX = 24, STEPS = 4000, SIZES = 10, VERSIONS = 3, HOT_KEYS = 24 };

static struct run {
    struct ftk_random random;
    uint64_t round;
    kiln_db *dbs[2]; /* they are the same unless the database is shared */
    struct state committed;
    const struct blob *values[SIZES][VERSIONS];
    int hot; /* the first of the keys that most calls use */
    struct actor {
        struct session session; /* txn NULL: it has none */
        struct state snapshot;
        struct model model;
        struct op ops[OPS_MAX];
        size_t op_count, op_goal;
        bool is_blind;
    } actors[ACTORS], locker;
    struct model replay;
} run;

static struct {
    uint64_t commits, conflicts, overlaps, layered;
} totals;

static int
draw(int bound)
{
    return (int)ftk_random_below(&run.random, (uint64_t)bound);
}

/* The versions of a size differ only in their last byte. */
static void
values_make(void)
{
    static const size_t sizes[SIZES] = {0, 8, 30, 100, 200, 700, 1500, 4096, 20000, (1 << 20) + 5};

    for (int size = 0; size < SIZES; size++)
        for (int version = 0; version < VERSIONS; version++) {
            struct blob *blob = blob_new(sizes[size]);

            for (size_t i = 0; i < blob->size; i++)
                blob->bytes[i] = (uint8_t)(i + 1 == blob->size ? (size_t)version : 'a' + i * i % 7);
            run.values[size][version] = blob_seal(blob);
        }
}

/* A key mostly keeps the size of its value. */
static const struct blob *
value_draw(int key)
{
    if (draw(400) == 0)
        return run.values[SIZES - 1][draw(VERSIONS)];
    return run.values[draw(4) == 0 ? draw(SIZES - 1) : key % (SIZES - 1)][draw(VERSIONS)];
}

static enum op_kind
kind_draw(const struct actor *actor)
{
    static const enum op_kind blind[] = {DO_PUT, DO_PUT_MANY, DO_PUT_MANY,    DO_STREAM,
                                         DO_PUT, DO_PUT_MANY, DO_DELETE_BLIND};
    static const enum op_kind usual[] = {DO_GET, DO_PUT, DO_PUT, DO_STEP, DO_STEP, DO_SEEK};

    if (actor->is_blind)
        return blind[draw(sizeof(blind) / sizeof(*blind))];
    if (draw(3) == 0)
        return usual[draw(sizeof(usual) / sizeof(*usual))];
    return (enum op_kind)draw(DO_CURSOR_DELETE + 1);
}

static struct op
op_draw(const struct actor *actor)
{
    struct op op = {.kind = kind_draw(actor), .coll = draw(4) == 0, .flag = draw(2) == 0};
    const bool is_wide = draw(op.kind == DO_DELETE_RANGE ? 60 : 6) == 0;

    op.key = draw(3) == 0 ? draw(KEYS) : (run.hot + draw(HOT_KEYS)) % KEYS;
    op.end = op.key + 1 + draw(is_wide ? KEYS : 8);
    if (op.end > KEYS)
        op.end = KEYS;
    if (is_wide && draw(3) == 0)
        op.key = 0;
    op.put_flags = actor->is_blind || draw(2) == 0 ? KILN_PUT_REPLACE : (uint32_t)draw(3);
    op.value = value_draw(op.key);
    op.other = value_draw(op.key);
    if (op.kind == DO_APPEND || op.kind == DO_OVERWRITE)
        op.value = run.values[draw(SIZES - 2)][draw(VERSIONS)];
    if (op.kind == DO_SAVEPOINT && actor->model.depth == DEPTH_MAX)
        op.kind = DO_ROLLBACK;
    if (op.kind >= DO_ITEM && actor->model.places[op.coll].has_deleted) /* unspecified */
        op.kind = DO_STEP;
    return op;
}

static void
actor_begin(struct actor *actor, uint32_t kind)
{
    actor->session = (struct session){.txn = engine_begin(run.dbs[draw(2)], kind)};
    actor->snapshot = run.committed;
    model_begin(&actor->model, &run.committed);
    actor->op_count = 0;
    actor->op_goal = 1 + (size_t)draw(draw(4) == 0 ? OPS_MAX : 5);
    actor->is_blind = draw(kind == KILN_WRITE ? 2 : 8) == 0;
}

static void
actor_call(struct actor *actor)
{
    struct op *op = &actor->ops[actor->op_count++];

    *op = op_draw(actor);
    op->digest = model_run(&actor->model, op);
    const uint64_t digest = real_run(&actor->session, op);

    REQUIRE_MSG(digest == op->digest, "round %d: call %d on key %d gives %llu, not %llu: %s",
                (int)run.round, (int)op->kind, op->key, (unsigned long long)digest,
                (unsigned long long)op->digest, kiln_error_last()->text);
}

static bool
has_written(const struct actor *actor)
{
    return memchr(actor->model.is_own, true, sizeof(actor->model.is_own)) != NULL;
}

static bool
has_stale_read(const struct actor *actor)
{
    for (int coll = 0; coll < COLLS; coll++)
        for (int key = 0; key < KEYS; key++) {
            const struct blob *then = actor->snapshot.values[coll][key];
            const struct blob *now = run.committed.values[coll][key];
            const enum seen seen = actor->model.seen[coll][key];

            if (seen == SEEN_VALUE && blob_digest(then) != blob_digest(now))
                return true;
            if (seen == SEEN_PRESENCE && (then == NULL) != (now == NULL))
                return true;
        }
    return false;
}

static void
actor_commit(struct actor *actor)
{
    const kiln_status status = kiln_txn_commit(actor->session.txn);

    actor->session.txn = NULL;
    if (status == KILN_CONFLICT) {
        REQUIRE_MSG(has_written(actor) && has_stale_read(actor), "round %d: a needless conflict",
                    (int)run.round);
        totals.conflicts++;
        return;
    }
    OK(status);
    if (!has_written(actor))
        return;
    totals.commits++;
    totals.overlaps += memcmp(&actor->snapshot, &run.committed, sizeof(run.committed)) != 0;
    model_begin(&run.replay, &run.committed);
    for (const struct op *op = actor->ops; op < actor->ops + actor->op_count; op++)
        REQUIRE_MSG(
            model_run(&run.replay, op) == op->digest,
            "round %d: not serializable: call %d on key %d has another result at the commit",
            (int)run.round, (int)op->kind, op->key);
    run.committed = run.replay.state;
}

static void
actor_step(struct actor *actor)
{
    if (actor->session.txn == NULL) {
        actor_begin(actor, KILN_CONCURRENT);
    } else if (actor->op_count < actor->op_goal) {
        actor_call(actor);
    } else if (draw(20) == 0) {
        kiln_txn_abort(actor->session.txn);
        actor->session.txn = NULL;
    } else {
        actor_commit(actor);
    }
}

/* Concurrent transactions begin, read and write while it has the lock. */
static void
locker_run(void)
{
    actor_begin(&run.locker, KILN_WRITE);
    while (run.locker.op_count < run.locker.op_goal) {
        struct actor *other = &run.actors[draw(ACTORS)];

        actor_call(&run.locker);
        if (other->session.txn != NULL && other->op_count < other->op_goal)
            actor_call(other);
    }
    actor_commit(&run.locker);
}

static void
contents_check(void)
{
    struct session session = {.txn = engine_begin(run.dbs[draw(2)], KILN_READ)};

    model_begin(&run.replay, &run.committed);
    for (struct op op = {.kind = DO_STEP}; op.coll < COLLS;) {
        op.digest = model_run(&run.replay, &op);
        REQUIRE_MSG(real_run(&session, &op) == op.digest,
                    "round %d: collection %d differs at key %d", (int)run.round, op.coll,
                    run.replay.places[op.coll].at);
        op.coll += op.digest == KILN_NOTFOUND;
    }
    kiln_txn_abort(session.txn);
}

static void
upkeep_step(void)
{
    kiln_db *db = run.dbs[1];
    bool more;

    totals.layered += engine_stat(db).layers > 0;
    if (test_compresses && draw(3) == 0) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);

        OK(kiln_coll_compress(txn, colls[draw(COLLS)], test_compression_mode(&run.random)));
        OK(kiln_txn_commit(txn));
    }
    if (test_compresses)
        OK(kiln_tasks_step(db, 100, &more));
    if (draw(20) == 0)
        OK(kiln_settle(db, NULL, NULL));
    if (draw(20) == 0)
        OK(kiln_checkpoint(db));
    if (draw(4) == 0)
        contents_check();
    run.hot = draw(4) == 0 ? KEYS - HOT_KEYS / 2 : draw(KEYS);
}

static void
database_open(const char *path, enum test_sharing sharing)
{
    kiln_options options = engine_options(KILN_CREATE | KILN_MANUAL_TASKS);

    options.durability = KILN_OS;
    run.dbs[0] = NULL;
    if (sharing != TEST_ALONE) {
        OK(test_sharing_open(sharing, path, options, &run.dbs[0], &run.dbs[1]));
    } else {
        OK(kiln_open(path, &options, &run.dbs[0]));
        run.dbs[1] = run.dbs[0];
    }
}

static void
database_close(void)
{
    if (run.dbs[1] != run.dbs[0])
        OK(kiln_close(run.dbs[1]));
    OK(kiln_close(run.dbs[0]));
}

static void
database_fill(void)
{
    kiln_txn *txn = engine_begin(run.dbs[0], KILN_WRITE);

    for (int coll = 0; coll < COLLS; coll++) {
        colls[coll] = engine_coll(txn, coll == 0 ? "a" : "b");
        for (int key = 0; key < KEYS; key += 1 + draw(3)) {
            const struct blob *value = run.values[key % (SIZES - 1)][0];

            OK(kiln_put(txn, colls[coll], keys[key].data, keys[key].size, value->bytes, value->size,
                        KILN_PUT_REPLACE));
            run.committed.values[coll][key] = value;
        }
    }
    OK(kiln_txn_commit(txn));
}

static void
round_run(uint64_t round)
{
    static const enum test_sharing sharings[] = {TEST_ALONE, TEST_ALONE, TEST_GUEST, TEST_ALONE,
                                                 TEST_HANDOVERS};
    const char *path = test_path("db");

    memset(&run, 0, sizeof(run));
    run.round = round;
    run.random = test_random();
    (void)test_layers_choose(round | 1, test_seed() + round); /* in half of the rounds */
    (void)test_encryption_choose(round);
    test_compression_set(round % 3 == 1);
    values_make();
    database_open(path, test_sharing_choose(sharings[round % 5]));
    database_fill();
    for (int step = 0; step < STEPS; step++) {
        actor_step(&run.actors[draw(ACTORS)]);
        if (draw(30) == 0)
            locker_run();
        if (draw(100) == 0)
            upkeep_step();
    }
    for (int i = 0; i < ACTORS; i++)
        kiln_txn_abort(run.actors[i].session.txn);
    database_close();
    database_open(path, TEST_ALONE);
    contents_check();
    OK(kiln_check(run.dbs[0], NULL));
    database_close();
    OK(kiln_remove(path, NULL));
    blobs_free();
}

static void
interleaved_transactions_are_serializable(void)
{
    const uint64_t rounds = 5 + test_rounds(15);

    keys_make();
    for (uint64_t round = 0; round < rounds; round++)
        round_run(round);
    printf("%llu commits, %llu after another commit, %llu conflicts\n",
           (unsigned long long)totals.commits, (unsigned long long)totals.overlaps,
           (unsigned long long)totals.conflicts);
    CHECK(totals.conflicts > 20 * rounds && totals.overlaps > 100 * rounds);
    CHECK(totals.layered > 0 || getenv("KILN_TEST_LAYERS") != NULL);
    test_layers_reset();
    test_encryption_reset();
    test_compression_set(false);
}

TEST_MAIN("concurrent_model", TEST(interleaved_transactions_are_serializable))
