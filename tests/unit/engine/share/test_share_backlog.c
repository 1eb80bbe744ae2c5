/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_backlog.c -- a deferred writer gets keys. */
#include "kiln_compression.h"
#include "kiln_encryption.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 600, GUESTS = 3 };

static kiln_db *owner, *guest;

/* The guest's view has key 1 with the number 1. */
static void
both_open(void)
{
    case_begin();
    owner = open_owner();
    STORE(owner, 1, 1);
    guest = open_guest(0);
    CHECK_EQ(load(guest, 1), 1);
}

static void
both_close(uint64_t key, uint64_t number)
{
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(key, number);
}

static kiln_status
delete_try(kiln_txn *txn, uint64_t key)
{
    uint8_t name[8];

    ftk_put_be64(name, key);
    return kiln_delete(txn, pairs(txn), name, sizeof(name));
}

/* Returns whether the writer has stayed deferred. */
static bool
writer_expect(uint64_t key, uint64_t number)
{
    kiln_txn *txn = begin(guest, KILN_WRITE);
    bool deferred;

    INSIST(get(txn, key) == number);
    deferred = txn_is_deferred(txn);
    MUST(kiln_txn_commit(txn));
    return deferred;
}

static void
a_get_finds_the_last_change_and_leaves_the_view_alone(void)
{
    kiln_txn *txn;
    uint64_t applied;

    both_open();
    STORE(owner, 2, 2);
    STORE(owner, 3, 3);
    CHECK_EQ(load(guest, 3), 3);
    applied = guest->guest->current->applied;
    txn = begin(owner, KILN_WRITE);
    MUST(delete_try(txn, 2));
    MUST(put_try(txn, 3, 4, 100));
    MUST(put_try(txn, 3, 5, 20));
    MUST(put_try(txn, 4, 6, 20));
    MUST(put_try(txn, 4, 7, 100));
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    CHECK(get(txn, 1) == 1 && get(txn, 2) == 0 && get(txn, 3) == 5 && get(txn, 4) == 7);
    CHECK_EQ(get(txn, 5), 0);
    MUST(put_try(txn, 3, 8, 8));
    CHECK_EQ(get(txn, 3), 8);
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    MUST(put_try(txn, 3, 9, 8));
    CHECK_EQ(get(txn, 3), 9);
    kiln_txn_abort(txn);
    CHECK(writer_expect(3, 8));
    CHECK_EQ(guest->guest->current->applied, applied);
    both_close(3, 8);
}

static void
collections_are_kept_apart_and_a_value_may_be_empty(void)
{
    kiln_coll one, other;
    kiln_slice value;
    kiln_txn *txn;

    both_open();
    txn = begin(guest, KILN_WRITE);
    MUST(kiln_coll_open(txn, "one", KILN_COLL_CREATE, &one));
    MUST(kiln_coll_open(txn, "other", KILN_COLL_CREATE, &other));
    MUST(kiln_txn_commit(txn));
    txn = begin(owner, KILN_WRITE);
    MUST(kiln_put(txn, one, "k", 1, NULL, 0, 0));
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    CHECK(kiln_get(txn, one, "k", 1, &value) == KILN_OK && value.size == 0);
    CHECK_STATUS(kiln_get(txn, other, "k", 1, &value), KILN_NOTFOUND);
    CHECK(txn_is_deferred(txn));
    CHECK_STATUS(kiln_get(txn, one, "k", 0, &value), KILN_INVALID);
    kiln_txn_abort(txn);
    both_close(1, 1);
}

static void
a_value_serves_as_the_argument_of_a_call_that_catches_up(void)
{
    kiln_slice value;
    kiln_coll coll;
    kiln_txn *txn;

    both_open();
    txn = begin(owner, KILN_WRITE);
    coll = pairs(txn);
    MUST(kiln_put(txn, coll, "link", 4, "target", 6, 0));
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    MUST(kiln_get(txn, coll, "link", 4, &value));
    REQUIRE(txn_is_deferred(txn));
    MUST(kiln_put_many(txn, coll, &value, &value, 1, KILN_PUT_INSERT, NULL));
    MUST(kiln_get(txn, coll, "target", 6, &value));
    CHECK(value.size == 6 && memcmp(value.data, "target", 6) == 0);
    MUST(kiln_txn_commit(txn));
    both_close(1, 1);
}

static void
other_operations_make_it_catch_up(void)
{
    kiln_txn *txn;

    both_open();
    txn = begin(owner, KILN_WRITE);
    MUST(put_try(txn, 1, 2, 8));
    MUST(kiln_savepoint(txn));
    MUST(put_try(txn, 1, 3, 8));
    MUST(kiln_savepoint_rollback(txn));
    MUST(kiln_txn_commit(txn));
    (void)writer_expect(1, 2);
    MUST(store_try(owner, 1, 4, 20000, KILN_OS));
    CHECK(!writer_expect(1, 4));
    CHECK(!writer_expect(1, 4)); /* the view has the large value */
    STORE(owner, 1, 5);
    CHECK(writer_expect(1, 5));
    txn = begin(owner, KILN_WRITE);
    MUST(kiln_coll_clear(txn, pairs(txn)));
    MUST(kiln_txn_commit(txn));
    (void)writer_expect(1, 0);
    txn = begin(owner, KILN_WRITE);
    MUST(kiln_coll_compress(txn, pairs(txn), KILN_COMPRESS_ON));
    MUST(kiln_txn_commit(txn));
    (void)writer_expect(1, 0);
    MUST(store_try(owner, 1, 6, 500, KILN_OS));
    CHECK(!writer_expect(1, 6));
    both_close(1, 6);
}

static void
its_memory_is_bounded(void)
{
    enum { CACHE = 8 << 20, PUTS = 10, VALUE = 900 };
    size_t most = 0;

    both_open();
    MUST(kiln_cache_limit(CACHE));
    for (uint64_t key = 10; key < 3 * CACHE / 4 / VALUE; key += PUTS) {
        kiln_txn *txn = begin(guest, KILN_WRITE);
        const size_t size = view_of(txn->db)->backlog.ops.size;

        most = size > most ? size : most;
        INSIST(get(txn, key - 1) == (key > 10 ? key - 1 : 0));
        INSIST(txn_is_deferred(txn)); /* it catches up before it has the lock */
        for (uint64_t i = 0; i < PUTS; i++)
            MUST(put_try(txn, key + i, key + i, VALUE));
        MUST(kiln_txn_commit(txn));
    }
    CHECK(most > CACHE / 8 && most < CACHE / 4 + 2 * PUTS * VALUE);
    both_close(10, 10);
}

/* ---- commits that fail after they have been read ---- */

enum ending { PUTS_AND_COMMITS, ONLY_COMMITS, CATCHES_UP, ENDINGS };

static void
failure_check(kiln_db *first, pid_t child, bool withdraws, enum ending ending)
{
    struct ring_shared *shared = ring_of(first);
    const uint64_t sequence = shared->head + 1;
    const struct ring_entry *entry = &shared->entries[sequence];
    struct job job;
    kiln_txn *txn;

    CHECK_EQ(load(guest, 1), 1);
    child_stop(child);
    job_start(&job, first, 1, 99, 8);
    AWAIT(shared->head == sequence);
    txn = begin(guest, KILN_WRITE);
    REQUIRE(get(txn, 1) == 99 && txn_is_deferred(txn));
    if (withdraws)
        REQUIRE(ring_withdraw(&first->guest->ring, sequence));
    else
        shared->bytes[entry->offset] ^= 1;
    INSIST(kill(child, SIGCONT) == 0);
    CHECK(job_join(&job) != KILN_OK);
    AWAIT(shared->published == sequence);
    if (ending != ONLY_COMMITS)
        MUST(put_try(txn, 2, 99, 8));
    if (ending == CATCHES_UP)
        CHECK_STATUS(delete_try(txn, 1), KILN_CONFLICT);
    CHECK_STATUS(kiln_txn_commit(txn),
                 ending == ONLY_COMMITS && !withdraws ? KILN_CORRUPT : KILN_CONFLICT);
    (void)writer_expect(1, 1);
    (void)writer_expect(2, 0);
}

static void
it_fails_with_a_commit_that_it_has_read(void)
{
    kiln_db *first;
    pid_t child;

    case_begin();
    child = owner_start();
    first = open_guest(0);
    guest = open_guest(0);
    for (unsigned i = 0; i < 2 * ENDINGS; i++)
        failure_check(first, child, i % 2 == 1, (enum ending)(i / 2));
    child_kill(child);
    MUST(kiln_close(first));
    MUST(kiln_close(guest));
    files_check(2, 0);
}

/* ---- against a model ---- */

static void
transaction_run(kiln_db *db, struct ftk_random *random, uint64_t model[KEYS])
{
    const uint64_t steps = 1 + ftk_random_below(random, ftk_random_below(random, 8) ? 6 : 300);
    const bool deletes = ftk_random_below(random, 20) == 0;
    kiln_txn *txn = begin(db, KILN_WRITE);
    uint64_t own[KEYS];

    memcpy(own, model, sizeof(own));
    for (uint64_t step = 0; step < steps; step++) {
        const uint64_t key = ftk_random_below(random, KEYS), choice = ftk_random_below(random, 8);

        if (choice > 1)
            INSIST(get(txn, key) == own[key]);
        if (choice == 2 && deletes) {
            GIVES(delete_try(txn, key), own[key] != 0 ? KILN_OK : KILN_NOTFOUND);
            own[key] = 0;
        } else if (choice < 6) {
            MUST(put_try(txn, key, ++own[key], 8 + ftk_random_below(random, 300)));
        }
    }
    if (ftk_random_below(random, 10) == 0) {
        kiln_txn_abort(txn);
        return;
    }
    MUST(kiln_txn_commit(txn));
    memcpy(model, own, sizeof(own));
}

static void
model_check(const kiln_secret *secret)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    struct ftk_random random = test_random();
    uint64_t model[KEYS] = {1};
    kiln_db *dbs[1 + GUESTS];

    case_begin();
    options.secret = secret;
    for (unsigned i = 0; i <= GUESTS; i++) {
        MUST(kiln_open(path, &options, &dbs[i]));
        STORE(dbs[i], 0, 1);
    }
    for (uint64_t round = 0; round < test_rounds(3000); round++) {
        kiln_db *db = dbs[ftk_random_below(&random, 1 + GUESTS)];
        const uint64_t key = ftk_random_below(&random, KEYS);

        transaction_run(db, &random, model);
        if (ftk_random_below(&random, 50) == 0)
            INSIST(load(db, key) == model[key]);
        if (ftk_random_below(&random, 500) == 0)
            MUST(kiln_checkpoint(db));
    }
    for (unsigned i = 0; i <= GUESTS; i++) {
        for (uint64_t key = 0; key < KEYS; key++)
            INSIST(load(dbs[i], key) == model[key]);
        MUST(kiln_close(dbs[i]));
    }
}

static void
writers_agree_with_a_model(void)
{
    model_check(NULL);
}

static kiln_status
key_give(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 7, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static void
encrypted_writers_agree_with_a_model(void)
{
    model_check(&(kiln_secret){.size = sizeof(kiln_secret), .callback = key_give});
}

TEST_MAIN("share_backlog", TEST(a_get_finds_the_last_change_and_leaves_the_view_alone),
          TEST(collections_are_kept_apart_and_a_value_may_be_empty),
          TEST(a_value_serves_as_the_argument_of_a_call_that_catches_up),
          TEST(other_operations_make_it_catch_up), TEST(its_memory_is_bounded),
          TEST(it_fails_with_a_commit_that_it_has_read), TEST(writers_agree_with_a_model),
          TEST(encrypted_writers_agree_with_a_model))
