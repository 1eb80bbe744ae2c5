/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_deferred.c -- a guest's writer catches up when it must. */
#include "tests/unit/engine/share/share_testing.h"

static kiln_db *owner, *guest;

/* The guest knows the collection "pairs", but not the newest commit, which sets key 1 to 2. */
static kiln_txn *
deferred_begin(void)
{
    kiln_txn *txn;

    case_begin();
    owner = open_owner();
    STORE(owner, 1, 1);
    guest = open_guest(0);
    CHECK_EQ(load(guest, 1), 1);
    STORE(owner, 1, 2);
    txn = begin(guest, KILN_WRITE);
    MUST(put_try(txn, 2, 7, 8));
    REQUIRE(txn_is_deferred(txn));
    return txn;
}

static void
both_close(uint64_t key, uint64_t number)
{
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(key, number);
}

static void
puts_commit_without_a_change_to_the_view(void)
{
    kiln_txn *txn = deferred_begin();
    const uint64_t applied = view_of(txn->db)->applied;
    const uint8_t key[8] = {[7] = 3}, value[8] = {9};
    size_t done;

    MUST(kiln_put_many(txn, pairs(txn), &(kiln_slice){key, 8}, &(kiln_slice){value, 8}, 1, 0,
                       &done));
    CHECK_EQ(done, 1);
    MUST(kiln_txn_commit(txn));
    CHECK_EQ(guest->guest->current->applied, applied);
    CHECK(load(owner, 2) == 7 && load(guest, 3) == 9 && load(guest, 1) == 2);
    both_close(2, 7);
}

static void
a_read_sees_foreign_commits_and_earlier_puts(void)
{
    kiln_txn *txn = deferred_begin();

    MUST(put_try(txn, 2, 8, 8));
    MUST(txn_catch_up(txn));
    CHECK(get(txn, 2) == 8 && get(txn, 1) == 2);
    MUST(put_try(txn, 3, 9, 8));
    MUST(kiln_txn_commit(txn));
    CHECK(load(owner, 2) == 8 && load(owner, 3) == 9 && load(guest, 2) == 8);
    both_close(2, 8);
}

static void
an_abort_or_a_rollback_takes_the_right_puts_back(void)
{
    kiln_txn *txn = deferred_begin();

    CHECK(load(guest, 1) == 2 && load(guest, 2) == 0); /* a reader of the same thread */
    kiln_txn_abort(txn);
    both_write(owner, guest);
    CHECK_EQ(load(owner, 2), 0);
    txn = begin(guest, KILN_WRITE);
    MUST(put_try(txn, 3, 3, 8));
    MUST(kiln_savepoint(txn));
    MUST(put_try(txn, 3, 4, 8));
    MUST(kiln_savepoint_rollback(txn));
    MUST(kiln_txn_commit(txn));
    both_close(3, 3);
}

static void
a_put_that_can_fail_gets_its_usual_answer(void)
{
    kiln_txn *txn = deferred_begin();
    const uint8_t key[8] = {[7] = 2};
    const kiln_coll coll = pairs(txn);

    CHECK_STATUS(kiln_put(txn, coll, key, 8, key, 8, KILN_PUT_INSERT), KILN_EXISTS);
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    CHECK_STATUS(kiln_put(txn, coll, key, 0, key, 8, 0), KILN_INVALID);
    kiln_txn_abort(txn);
    txn = begin(guest, KILN_WRITE);
    CHECK_STATUS(kiln_put(txn, coll + 100, key, 8, key, 8, 0), KILN_NOTFOUND);
    kiln_txn_abort(txn);
    both_close(2, 7);
}

static void
a_collection_that_another_process_has_dropped_takes_no_put(void)
{
    kiln_txn *txn = deferred_begin();
    const kiln_coll coll = pairs(txn);

    MUST(kiln_txn_commit(txn));
    txn = begin(owner, KILN_WRITE);
    MUST(kiln_coll_drop(txn, coll));
    MUST(kiln_txn_commit(txn));
    txn = begin(guest, KILN_WRITE);
    CHECK_STATUS(kiln_put(txn, coll, "k", 1, "v", 1, 0), KILN_NOTFOUND);
    MUST(put_try(txn, 5, 5, 8));
    MUST(kiln_txn_commit(txn));
    both_close(5, 5);
}

static void
many_puts_and_a_large_value_are_committed_whole(void)
{
    kiln_txn *txn = deferred_begin();

    for (uint64_t key = 10; key < 2000; key++)
        MUST(put_try(txn, key, key, 500));
    CHECK(!txn_is_deferred(txn));
    MUST(kiln_txn_commit(txn));
    for (uint64_t key = 10; key < 2000; key++)
        INSIST(load(owner, key) == key);
    txn = begin(guest, KILN_WRITE);
    MUST(put_try(txn, 3, 3, 8));
    MUST(put_try(txn, 4, 4, LARGE_BYTES));
    MUST(kiln_txn_commit(txn));
    CHECK_EQ(load(owner, 3), 3);
    both_close(4, 4);
}

static void
it_moves_to_a_view_that_has_replaced_its_own(void)
{
    kiln_txn *txn = deferred_begin();
    const kiln_db *before = txn->db;

    MUST(kiln_checkpoint(owner));
    AWAIT(guest->guest->current != view_of(before));
    CHECK(get(txn, 1) == 2 && get(txn, 2) == 7);
    MUST(txn_catch_up(txn));
    CHECK(get(txn, 1) == 2 && get(txn, 2) == 7);
    CHECK(txn->db != before);
    MUST(kiln_txn_commit(txn));
    both_write(guest, owner);
    both_close(2, 7);
}

static void
it_reads_after_the_ring_has_overtaken_its_view(void)
{
    kiln_txn *txn = deferred_begin();

    MUST(kiln_txn_commit(txn));
    for (uint64_t number = 1; number <= RING_ENTRIES + 50; number++)
        STORE(number % 1000 == 0 ? guest : owner, 3, number);
    txn = begin(guest, KILN_WRITE);
    MUST(put_try(txn, 4, 4, 8));
    CHECK(txn_is_deferred(txn));
    CHECK(get(txn, 3) == RING_ENTRIES + 50 && get(txn, 4) == 4);
    MUST(kiln_txn_commit(txn));
    both_close(4, 4);
}

static void
it_outlives_the_owner(void)
{
    kiln_txn *txn = deferred_begin();

    MUST(kiln_close(owner));
    CHECK(get(txn, 1) == 2 && get(txn, 2) == 7);
    MUST(kiln_txn_commit(txn));
    MUST(kiln_close(guest));
    files_check(2, 7);
}

TEST_MAIN("share_deferred", TEST(puts_commit_without_a_change_to_the_view),
          TEST(a_read_sees_foreign_commits_and_earlier_puts),
          TEST(an_abort_or_a_rollback_takes_the_right_puts_back),
          TEST(a_put_that_can_fail_gets_its_usual_answer),
          TEST(a_collection_that_another_process_has_dropped_takes_no_put),
          TEST(many_puts_and_a_large_value_are_committed_whole),
          TEST(it_moves_to_a_view_that_has_replaced_its_own),
          TEST(it_reads_after_the_ring_has_overtaken_its_view), TEST(it_outlives_the_owner))
