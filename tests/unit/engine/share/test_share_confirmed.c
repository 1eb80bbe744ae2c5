/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_confirmed.c -- a guest's writer reads a commit that the owner
 * has not taken yet (engine/db/confirm.h).
 */
#include <sys/resource.h>

#include "kiln_client.h"
#include "tests/unit/engine/share/share_testing.h"

enum fate { ACCEPTED, WITHDRAWN, REJECTED };
enum { VALUE_BYTES = 200 << 10, FILE_BYTES_MAX = 20 << 20 };

static const char seven[8] = {[7] = 7};
static kiln_db *first, *second;
static struct job job;
static pid_t owner;

/* Without KILN_SHARED it never gives up the ownership. */
static void
limited_owner_body(void)
{
    INSIST(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    INSIST(setrlimit(RLIMIT_FSIZE, &(struct rlimit){FILE_BYTES_MAX, FILE_BYTES_MAX}) == 0);
    STORE(open_with(KILN_CREATE), 1, 1);
    stay(1);
}

static void
handles_open(void)
{
    case_begin();
    owner = child_start(limited_owner_body);
    AWAIT(*stage >= 1);
    first = open_guest(0);
    second = open_guest(0);
}

static void
handles_close(void)
{
    MUST(kiln_close(first));
    MUST(kiln_close(second));
    child_kill(owner);
}

/* Returns the sequence of a commit of key 7, which waits for the stopped owner. */
static uint64_t
pending_start(size_t size)
{
    const uint64_t head = ring_of(first)->head;

    INSIST(load(first, 7) == 0 && load(second, 7) == 0);
    child_stop(owner);
    job_start(&job, first, 7, 7, size);
    AWAIT(ring_of(first)->head > head);
    return head + 1;
}

static void
fate_check(enum fate fate, bool inserts, kiln_status expected)
{
    kiln_txn *txn = begin(second, KILN_READ);
    const kiln_coll coll = pairs(txn);
    kiln_slice value;

    kiln_txn_abort(txn);
    const uint64_t sequence = pending_start(fate == REJECTED ? 2 * VALUE_BYTES : 8);
    txn = begin(second, KILN_WRITE);
    MUST(kiln_get(txn, inserts ? pairs(txn) : coll, seven, 8, &value));
    if (inserts) /* it catches up, while the other stays deferred */
        INSIST(kiln_txn_id(txn) > sequence);
    if (fate == WITHDRAWN)
        INSIST(ring_withdraw(&first->guest->ring, sequence));
    INSIST(kill(owner, SIGCONT) == 0);
    if (inserts)
        GIVES(kiln_put(txn, coll, seven, 8, "", 0, KILN_PUT_INSERT), expected);
    GIVES(kiln_txn_rollback(txn), inserts ? KILN_OK : expected);
    INSIST((job_join(&job) == KILN_OK) == (fate == ACCEPTED));
}

static void
withdrawn_commit_gives_no_answer(void)
{
    handles_open();
    fate_check(WITHDRAWN, true, KILN_TIMEOUT);
    STORE(second, 1, 2);
    fate_check(WITHDRAWN, false, KILN_TIMEOUT);
    STORE(second, 1, 3);
    fate_check(ACCEPTED, true, KILN_EXISTS);
    handles_close();
}

static void
commit_that_does_not_fit_gives_no_answer(void)
{
    kiln_status status = KILN_OK;

    handles_open();
    for (uint64_t key = 100; key < 1000 && status == KILN_OK; key++)
        status = store_try(first, key, key, VALUE_BYTES, KILN_OS);
    GIVES(status, KILN_NOSPACE);
    AWAIT(ring_of(first)->published == ring_of(first)->head);
    fate_check(REJECTED, true, KILN_NOSPACE);
    handles_close();
}

static kiln_receipt *
store_async(kiln_db *db, uint64_t key, size_t size)
{
    kiln_txn *txn = begin(db, KILN_WRITE);
    kiln_receipt *receipt;

    MUST(put_try(txn, key, key, size));
    MUST(kiln_txn_commit_async(txn, &receipt));
    return receipt;
}

static void
receipt_reports_that_the_owner_has_no_space(void)
{
    kiln_status status = KILN_OK;

    handles_open();
    for (uint64_t key = 100; key < 1000 && status == KILN_OK; key++)
        status = store_try(first, key, key, VALUE_BYTES, KILN_OS);
    GIVES(status, KILN_NOSPACE);
    AWAIT(ring_of(first)->published == ring_of(first)->head);
    INSIST(load(first, 7) == 0);
    child_stop(owner);
    kiln_receipt *large = store_async(first, 7, 2 * (size_t)VALUE_BYTES);
    kiln_receipt *later = store_async(first, 8, 8);

    GIVES(kiln_receipt_wait(large, 1), KILN_WOULDBLOCK);
    INSIST(kill(owner, SIGCONT) == 0);
    GIVES(kiln_receipt_wait(later, PATIENCE_MS), KILN_NOSPACE);
    GIVES(kiln_receipt_wait(large, 0), KILN_NOSPACE);
    INSIST(load(first, 7) == 0 && load(first, 8) == 0);
    kiln_receipt_free(large);
    kiln_receipt_free(later);
    handles_close();
}

/* The test takes each commit in the name of the stopped owner, so none can be withdrawn.  A wait of
 * a second for each receipt would exceed the patience. */
static void
receipts_share_one_wait_for_a_stopped_owner(void)
{
    enum { COMMITS = 200 };
    kiln_receipt *receipts[COMMITS];
    uint64_t count = 0;
    kiln_txn *txn;

    handles_open();
    const uint64_t head = ring_of(first)->head;
    bool is_taken = true;

    INSIST(load(first, 7) == 0);
    child_stop(owner);
    for (; count < COMMITS && is_taken; count++) { /* on a stalled machine, one may expire first */
        MUST(write_try(first, KILN_FULL, 0, &txn));
        MUST(put_try(txn, 7, count + 1, 8));
        MUST(kiln_txn_commit_async(txn, &receipts[count]));
        is_taken = ring_take(&first->guest->ring, head + 1 + count);
    }
    GIVES(kiln_receipt_wait(receipts[count - 1], PATIENCE_MS),
          is_taken ? KILN_IN_DOUBT : KILN_TIMEOUT);
    INSIST(kill(owner, SIGCONT) == 0);
    AWAIT(load(second, 7) == (is_taken ? count : count - 1));
    for (uint64_t i = 0; i < count; i++)
        kiln_receipt_free(receipts[i]);
    handles_close();
}

/* The author of the commit is dead too, so the waiting writer has to take over. */
static void
author_body(void)
{
    AWAIT(*stage == 1);
    kiln_db *db = open_guest(0);

    *stage = 2;
    AWAIT(*stage == 3);
    STORE(db, 7, 7);
}

static void
duplicate_takes_over_from_a_dead_owner(void)
{
    case_begin();
    const pid_t author = child_start(author_body);
    owner = child_start(limited_owner_body);
    AWAIT(*stage == 2);
    first = open_guest(0);
    const uint64_t head = ring_of(first)->head;

    child_stop(owner);
    *stage = 3;
    AWAIT(ring_of(first)->head > head);
    kiln_txn *txn = begin(first, KILN_WRITE);
    INSIST(kiln_txn_id(txn) > head);
    child_kill(author);
    child_kill(owner);
    GIVES(kiln_put(txn, pairs(txn), seven, 8, "", 0, KILN_PUT_INSERT), KILN_EXISTS);
    MUST(kiln_put(txn, pairs(txn), "k", 1, "", 0, KILN_PUT_INSERT));
    MUST(kiln_txn_commit(txn));
    MUST(kiln_close(first));
    files_check(7, 7);
}

static void
condition_of_a_batch_times_out(void)
{
    const kiln_client_call brief = {.size = sizeof(brief), .timeout_ms = 1000};
    const char *const words[] = {"KEYEXPECT", "pairs", seven, "ABSENT",
                                 "KEYPUT",    "pairs", "k",   "v"};
    const size_t sizes[] = {9, 5, 8, 6, 6, 5, 1, 1};
    kiln_client_batch *batch;
    kiln_client *client;

    handles_open();
    MUST(kiln_client_open(path, NULL, &client));
    MUST(kiln_client_batch_new(&batch));
    MUST(kiln_client_batch_words(batch, 4, words, sizes));
    MUST(kiln_client_batch_words(batch, 4, words + 4, sizes + 4));
    MUST(kiln_client_transact(client, batch, NULL, NULL));
    (void)pending_start(8);
    GIVES(kiln_client_transact(client, batch, &brief, NULL), KILN_TIMEOUT);
    INSIST(kill(owner, SIGCONT) == 0);
    MUST(job_join(&job));
    GIVES(kiln_client_transact(client, batch, NULL, NULL), KILN_CONFLICT);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    handles_close();
}

TEST_MAIN("share_confirmed", TEST(withdrawn_commit_gives_no_answer),
          TEST(duplicate_takes_over_from_a_dead_owner),
          TEST(commit_that_does_not_fit_gives_no_answer), TEST(condition_of_a_batch_times_out),
          TEST(receipt_reports_that_the_owner_has_no_space),
          TEST(receipts_share_one_wait_for_a_stopped_owner))
