/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_model.c -- random operations of many threads against a model.
 *
 * Key 0 counts the commits.  A writer changes the database and a copy of the model together, and
 * stores the copy under the new count.  Every transaction must read the model of its count, and no
 * count below one that has been seen before it began.  Handles close, so the owner changes.  In
 * every second round it also leaves every few milliseconds, while readers stay open.
 */
#include "tests/support/forced_compression.h"
#include "tests/support/forced_encryption.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 200, HANDLES = 3, THREADS = 2 * HANDLES, STEPS = 120 };

struct model {
    uint64_t numbers[KEYS]; /* 0: absent */
};

struct handle {
    pthread_rwlock_t lock; /* held exclusively to close and open it */
    kiln_db *db;
};

struct actor {
    struct handle *handle;
    struct ftk_random random;
    pthread_t thread;
};

static struct model models[THREADS * STEPS + 2];
static pthread_mutex_t models_mutex = PTHREAD_MUTEX_INITIALIZER; /* guards `seen` too */
static uint64_t seen;

static uint64_t
seen_raise(uint64_t count)
{
    (void)pthread_mutex_lock(&models_mutex);
    count = seen = count > seen ? count : seen;
    (void)pthread_mutex_unlock(&models_mutex);
    return count;
}

static void
model_copy(struct model *to, const struct model *from)
{
    (void)pthread_mutex_lock(&models_mutex);
    *to = *from;
    (void)pthread_mutex_unlock(&models_mutex);
}

static void
contents_check(kiln_txn *txn, const struct model *model)
{
    uint64_t present = 0, count;
    kiln_cursor *cursor;

    MUST(kiln_cursor_open(txn, pairs(txn), 0, &cursor));
    for (uint64_t i = 0; i < KEYS; i++) {
        kiln_slice key, value;

        if (model->numbers[i] == 0)
            continue;
        MUST(present++ == 0 ? kiln_cursor_first(cursor) : kiln_cursor_next(cursor));
        MUST(kiln_cursor_item(cursor, &key, &value));
        INSIST(ftk_get_be64(key.data) == i && value_number(value) == model->numbers[i]);
    }
    GIVES(kiln_cursor_next(cursor), KILN_NOTFOUND);
    kiln_cursor_close(cursor);
    MUST(kiln_coll_count(txn, pairs(txn), &count));
    INSIST(count == present);
}

static uint64_t
snapshot_check(kiln_txn *txn, uint64_t lowest, struct model *model_out)
{
    const uint64_t count = get(txn, 0);

    INSIST(count >= lowest && count < sizeof(models) / sizeof(models[0]));
    model_copy(model_out, &models[count]);
    contents_check(txn, model_out);
    return count;
}

static void
change(struct ftk_random *random, kiln_txn *txn, struct model *model)
{
    const uint64_t key = 1 + ftk_random_below(random, KEYS - 10);
    const uint64_t draw = ftk_random_below(random, 500);
    uint8_t names[2][8];
    const kiln_slice low = {names[0], 8}, high = {names[1], 8};

    ftk_put_be64(names[0], key);
    ftk_put_be64(names[1], key + 9);
    if (draw < 350) {
        const size_t size = draw == 0 ? LARGE_BYTES : draw < 10 ? 40000 : 8 + draw;

        model->numbers[key] = ftk_random_next(random) | 1;
        MUST(put_try(txn, key, model->numbers[key], size));
    } else if (draw < 430) {
        GIVES(kiln_delete(txn, pairs(txn), low.data, 8),
              model->numbers[key] != 0 ? KILN_OK : KILN_NOTFOUND);
        model->numbers[key] = 0;
    } else if (draw < 490) {
        MUST(kiln_delete_blind(txn, pairs(txn), &low, 1));
        model->numbers[key] = 0;
    } else if (draw < 499) {
        MUST(kiln_delete_range(txn, pairs(txn), &low, &high, NULL));
        memset(&model->numbers[key], 0, 9 * sizeof(model->numbers[0]));
    } else {
        MUST(kiln_coll_drop(txn, pairs(txn)));
        MUST(put_try(txn, 0, model->numbers[0], 8));
        *model = (struct model){{model->numbers[0]}};
    }
}

static void
write_step(struct actor *actor)
{
    struct ftk_random *random = &actor->random;
    const uint64_t lowest = seen_raise(0);
    struct model model, saved;
    uint64_t count;
    kiln_txn *txn;

    MUST(write_try(actor->handle->db, (kiln_durability)(1 + ftk_random_below(random, 3)),
                   PATIENCE_MS, &txn));
    count = snapshot_check(txn, lowest, &model) + 1;
    if (test_compresses && ftk_random_below(random, 8) == 0)
        MUST(kiln_coll_compress(txn, pairs(txn), test_compression_mode(random)));
    for (uint64_t i = ftk_random_below(random, 4); i > 0; i--) {
        saved = model;
        MUST(kiln_savepoint(txn));
        for (uint64_t k = ftk_random_below(random, 8); k > 0; k--)
            change(random, txn, &model);
        if (ftk_random_below(random, 4) == 0) {
            MUST(kiln_savepoint_rollback(txn));
            model = saved;
        } else {
            MUST(kiln_savepoint_release(txn));
        }
    }
    if (ftk_random_below(random, 10) == 0) {
        kiln_txn_abort(txn);
        return;
    }
    model.numbers[0] = count;
    MUST(put_try(txn, 0, count, 8));
    model_copy(&saved, &models[count]);
    INSIST(saved.numbers[0] == 0); /* no other writer has had this count */
    model_copy(&models[count], &model);
    MUST(kiln_txn_commit(txn));
    (void)seen_raise(count);
}

static void
read_step(struct actor *actor)
{
    uint64_t lowest = seen_raise(0);
    kiln_txn *txn = begin(actor->handle->db, KILN_READ);
    struct model model;

    (void)seen_raise(snapshot_check(txn, lowest, &model));
    write_step(actor);
    if (ftk_random_below(&actor->random, 8) == 0) /* the owner may become dormant */
        usleep((useconds_t)ftk_random_below(&actor->random, 30000));
    contents_check(txn, &model);
    lowest = seen_raise(0);
    MUST(kiln_txn_renew(txn));
    (void)seen_raise(snapshot_check(txn, lowest, &model));
    kiln_txn_abort(txn);
}

static void
handle_open(struct handle *handle)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);

    options.checkpoint_ms = 50;
    MUST(kiln_open(path, &options, &handle->db));
}

static void *
actor_run(void *context)
{
    struct actor *actor = context;
    struct handle *handle = actor->handle;

    for (unsigned i = 0; i < STEPS; i++) {
        const uint64_t draw = ftk_random_below(&actor->random, 60);

        if (draw == 0) {
            (void)pthread_rwlock_wrlock(&handle->lock);
            MUST(kiln_close(handle->db));
            handle_open(handle);
        } else {
            (void)pthread_rwlock_rdlock(&handle->lock);
            (draw < 30 ? read_step : write_step)(actor);
        }
        (void)pthread_rwlock_unlock(&handle->lock);
    }
    return NULL;
}

static void
round_run(struct ftk_random *random)
{
    struct handle handles[HANDLES];
    struct actor actors[THREADS];

    memset(models, 0, sizeof(models));
    models[1].numbers[0] = seen = 1;
    for (unsigned i = 0; i < HANDLES; i++) {
        INSIST(pthread_rwlock_init(&handles[i].lock, NULL) == 0);
        handle_open(&handles[i]);
    }
    STORE(handles[0].db, 0, 1);
    for (unsigned i = 0; i < THREADS; i++) {
        actors[i].handle = &handles[i % HANDLES];
        ftk_random_seed(&actors[i].random, ftk_random_next(random));
        INSIST(pthread_create(&actors[i].thread, NULL, actor_run, &actors[i]) == 0);
    }
    for (unsigned i = 0; i < THREADS; i++)
        INSIST(pthread_join(actors[i].thread, NULL) == 0);
    for (unsigned i = 0; i < HANDLES; i++) {
        MUST(kiln_close(handles[i].db));
        INSIST(pthread_rwlock_destroy(&handles[i].lock) == 0);
    }
    CHECK(seen > THREADS * STEPS / 2);
    files_check(0, seen);
    MUST(kiln_remove(path, NULL));
}

/* Each mix of layers, compression and encryption runs at two paces. */
static void
random_transactions_match_the_model(void)
{
    struct ftk_random random = test_random();

    case_begin();
    for (uint64_t round = 0; round < 2 + 2 * test_rounds(1); round++) {
        const uint64_t mix = round / 2;

        ownership_pace_set(round % 2 == 0 ? OWNERSHIP_NORMAL : OWNERSHIP_RESTLESS);
        (void)test_encryption_choose(mix + 1);
        test_compression_set(mix % 2 == 0);
        (void)test_layers_choose(mix, test_seed());
        round_run(&random);
    }
    test_encryption_reset();
    test_layers_reset();
}

TEST_MAIN("share_model", TEST(random_transactions_match_the_model))
