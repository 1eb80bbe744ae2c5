/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_partition_commit.c -- the partitions' side of two-phase commit.  The
 * test takes the place of the clients and of the leaders that finish what clients leave behind.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "ftk/random.h"
#include "protocol/partitions/partition.h"
#include "tests/unit/replication/partition_shop.h"

enum { ACCOUNTS = 6, CLIENTS = 5, BALANCE = 50 };

#define SCHEMA                                                                                     \
    "CONTAINER accounts CONTAINER log CONTAINER users FIELD n int FIELD k int "                    \
    "PARTITIONKEY users k UNIQUE users by_k k"

/* ---- the steps ---- */

/* The nth integer of the reply from its end, which is number 0. */
static uint64_t
integer_back(const char *reply, int nth)
{
    const char *at = reply + strlen(reply);

    for (nth++; nth > 0 && at > reply;)
        nth -= *--at == ':';
    return strtoull(at + 1, NULL, 10);
}

/* Its serial is 0 if it has failed. */
static struct partition_vote
prepare(uint32_t partition, const char *operations, uint32_t home)
{
    const char *reply = run(partition, "%s PREPARE %u", operations, home);

    if (reply[0] == '-')
        return (struct partition_vote){0};
    return (struct partition_vote){partition, integer_back(reply, 1), integer_back(reply, 0)};
}

static const char *
decide(uint32_t home, const char *operations, const struct partition_vote *votes, size_t count)
{
    struct batch batch = batch_of(operations);
    struct ftk_buffer bytes = {0};
    const char *reply;

    for (size_t i = 0; i < count; i++)
        partition_vote_write(votes[i], &bytes);
    shop.arguments[batch.count++] = span_of("DECIDE");
    shop.arguments[batch.count++] = ftk_buffer_span(&bytes);
    shop.arguments[batch.count++] = span_of("");
    reply = batch_reply(home, batch);
    ftk_buffer_release(&bytes);
    return reply;
}

static void
finish(struct partition_vote vote, uint32_t home, bool commits)
{
    CHECK_STR(run(vote.partition, "FINISH %u %" PRIu64 " %s", home, vote.serial,
                  commits ? "COMMIT" : "ABORT"),
              "*1\r\n+OK\r\n");
}

static void
resolve(struct partition_vote vote, uint32_t home)
{
    const char *reply = run(home, "RESOLVE %u %" PRIu64, vote.partition, vote.serial);

    CU_ASSERT_FATAL(reply[0] == '*');
    finish(vote, home, integer_back(reply, 0) == 1);
}

/* Resolve one of the partition's parts.  Returns false if it has none. */
static bool
any_resolve(uint32_t partition, uint64_t random)
{
    struct ftk_buffer list = {0};
    struct batch_pending part = {0};
    kiln_txn *txn;

    CU_ASSERT_FATAL(kiln_txn_begin(shop.partitions[partition], KILN_READ, &txn) == KILN_OK);
    CU_ASSERT_FATAL(batch_pending_list(txn, &list) == FTK_OK);
    kiln_txn_abort(txn);
    if (list.size > 0)
        memcpy(&part, list.bytes + random % (list.size / sizeof(part)) * sizeof(part),
               sizeof(part));
    ftk_buffer_release(&list);
    if (part.serial != 0)
        resolve((struct partition_vote){partition, part.serial, 0}, part.home);
    return part.serial != 0;
}

/* ---- single rules ---- */

static void
a_part_locks_what_it_has_read_or_written(void)
{
    struct partition_vote vote;

    shop_open(SCHEMA);
    run(1, "PUT accounts 1 {\"n\":1} PUT accounts 4 {\"n\":4} PUT accounts 7 {\"n\":7}");
    vote = prepare(1, "EXPECT accounts 4 PRESENT INCREMENT accounts 1 n 10 0", 0);
    CU_ASSERT(has(run(1, "GET accounts 1"), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "GET accounts 4 GET accounts 7 COUNT log"), "\"n\":4"));
    CU_ASSERT(has(run(1, "DELETE accounts 4"), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "COUNT accounts"), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "GET accounts 1 PREPARE 2"), "-LOCKED"));
    CU_ASSERT(has(run(1, "PATCH accounts 7 {\"n\":8}"), "*1"));
    finish(vote, 2, true); /* that is not its home */
    CU_ASSERT(has(run(1, "GET accounts 1"), "-TRYAGAIN"));
    finish(vote, 0, true);
    finish(vote, 0, true);
    CU_ASSERT(has(run(1, "GET accounts 1"), "\"n\":11"));
    CU_ASSERT(prepare(1, "SEARCH by_k {} {} {} 9  TOKEN", 0).serial != 0);
    CU_ASSERT(has(run(1, "ADD users {\"k\":%d}", key_in(1, 0)), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "PUT accounts 1 {\"n\":[1,2]}"), "*1"));
    CU_ASSERT(has(run(1, "INCREMENT accounts 1 n 1 0"), "does not hold one integer"));
    CU_ASSERT(has(run(1, "INCREMENT accounts 1 new 1 0"), "-NOFIELD int@"));
    shop_close();
}

static void
a_large_part_locks_its_container_and_keeps_its_other_locks(void)
{
    static const uint8_t records[2 * 5000]; /* each has no id and no items */
    struct partition_vote vote = {.partition = 1};
    struct batch batch;
    const char *reply;

    shop_open(SCHEMA);
    batch = batch_of("PUT accounts 1 {\"n\":1} LOAD log");
    shop.arguments[batch.count++] = (struct ftk_span){records, sizeof(records)};
    shop.arguments[batch.count++] = span_of("PREPARE");
    shop.arguments[batch.count++] = span_of("0");
    reply = batch_reply(1, batch);
    CU_ASSERT_FATAL(reply[0] == '*');
    vote.serial = integer_back(reply, 1);
    CU_ASSERT(has(run(1, "GET log 1"), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "GET accounts 1"), "-TRYAGAIN"));
    CU_ASSERT(has(run(1, "PUT accounts 4 {\"n\":4}"), "*1"));
    finish(vote, 0, true);
    CU_ASSERT(has(run(1, "COUNT log"), ":5000"));
    shop_close();
}

static void
a_part_keeps_its_new_ids_and_unique_values(void)
{
    struct partition_vote vote;
    char add[64];
    uint64_t id;

    shop_open(SCHEMA);
    snprintf(add, sizeof(add), "ADD users {\"k\":%d} ADD log {\"n\":1}", key_in(2, 0));
    vote = prepare(2, add, 0);
    id = integer_back((const char *)shop.reply.bytes, 2);
    CU_ASSERT(has(run(2, "%s", add), "-TRYAGAIN"));
    CU_ASSERT(has(run(2, "PUT log %" PRIu64 " {}", id), "-TRYAGAIN"));
    CU_ASSERT(integer_back(run(2, "ADD log {\"n\":2}"), 0) > id);
    finish(vote, 0, true);
    CU_ASSERT(has(run(2, "GET log %" PRIu64, id), "\"n\":1"));
    CU_ASSERT(prepare(2, add, 0).serial == 0 && has((const char *)shop.reply.bytes, "-EXISTS"));
    CU_ASSERT(has(run(2, "ADD log {\"new\":1} PREPARE 0"), "-NOFIELD int@"));
    CU_ASSERT(!any_resolve(2, 0));
    CHECK_STR(run(2, "COUNT log"), "*1\r\n:2\r\n");
    shop_close();
}

static void
a_new_index_waits_for_the_parts(void)
{
    struct partition_vote vote;

    shop_open(SCHEMA);
    vote = prepare(1, "PUT accounts 1 {\"n\":1}", 0);
    CU_ASSERT(alter("FIELD harmless int") == FTK_OK);
    CU_ASSERT(begin("INDEX accounts by_n n") == FTK_OK && apply(ALL) == FTK_INUSE);
    CU_ASSERT(has(run(1, "GET accounts 4 PREPARE 0"), "-LOCKED"));
    finish(vote, 0, true);
    CU_ASSERT(apply(ALL) == FTK_OK);
    CU_ASSERT(prepare(1, "GET accounts 4", 0).serial > vote.serial);
    shop_close();
}

/* Partition 1 is a revived copy, which has lost the end of its part and the pending change. */
static void
a_change_that_was_prepared_elsewhere_waits_for_the_parts(void)
{
    struct partition_vote vote;

    shop_open(SCHEMA);
    vote = prepare(1, "PUT accounts 1 {\"n\":1}", 0);
    CU_ASSERT(begin("DROPCONTAINER accounts") == FTK_OK && apply(ALL & ~2) == FTK_OK);
    end(FTK_OK);
    CHECK_EQ(apply(ALL), FTK_INUSE);
    finish(vote, 0, true);
    CHECK_OK(apply(ALL));
    CHECK(!any_resolve(1, 0));
    shop_close();
}

static void
malformed_steps_are_refused(void)
{
    static const char *const batches[] = {
        "PREPARE -1",         "PREPARE 1024", "PREPARE 0 TOKEN", "TOKEN FINISH 0 1 COMMIT",
        "FINISH 0 1 PERHAPS", "RESOLVE 0 0",  "DECIDE short x",  "INCREMENT accounts 1 n 1.5 0"};

    shop_open(SCHEMA);
    for (size_t i = 0; i < sizeof(batches) / sizeof(batches[0]); i++)
        CU_ASSERT(has(run(1, "%s", batches[i]), "-INVALID"));
    CU_ASSERT(!any_resolve(1, 0));
    shop_close();
}

/* ---- random schedules ---- */

/* It moves `amount` from an account in the home to another, and logs it in the third partition. */
struct transfer {
    enum { IDLE, PREPARING, DECIDING, FINISHING } phase;
    uint32_t from, to, done;
    int amount;
    bool committed;
    struct partition_vote votes[2];
};

static struct {
    struct ftk_random random;
    int balances[ACCOUNTS + 1];
    unsigned commits, aborts;
} model;

static uint32_t
draw(uint32_t count)
{
    return (uint32_t)ftk_random_below(&model.random, count);
}

static struct partition_vote
transfer_prepare(const struct transfer *transfer, uint32_t part)
{
    uint32_t home = transfer->from % COUNT, to = transfer->to % COUNT;
    char text[64] = "ADD log {}";

    if (part == 0)
        snprintf(text, sizeof(text), "INCREMENT accounts %u n %d 0", transfer->to,
                 transfer->amount);
    return prepare(part == 0 ? to : COUNT - home - to, text, home);
}

static bool
transfer_decide(const struct transfer *transfer)
{
    char text[64];

    snprintf(text, sizeof(text), "INCREMENT accounts %u n %d 0", transfer->from, -transfer->amount);
    return decide(transfer->from % COUNT, text, transfer->votes, 2)[0] == '*';
}

static void
transfer_advance(struct transfer *transfer)
{
    if (transfer->phase == IDLE) {
        *transfer = (struct transfer){PREPARING, 1 + draw(ACCOUNTS), .amount = 1 + (int)draw(30)};
        transfer->to = 1 + (transfer->from + draw(2) + COUNT * draw(2)) % ACCOUNTS;
    } else if (transfer->phase == PREPARING) {
        transfer->votes[transfer->done] = transfer_prepare(transfer, transfer->done);
        if (transfer->votes[transfer->done].serial == 0)
            transfer->phase = FINISHING;
        else if (++transfer->done == 2)
            transfer->phase = DECIDING;
    } else if (transfer->phase == DECIDING) {
        transfer->committed = transfer_decide(transfer);
        transfer->phase = FINISHING;
        model.balances[transfer->from] -= transfer->committed ? transfer->amount : 0;
        model.balances[transfer->to] += transfer->committed ? transfer->amount : 0;
        model.commits += transfer->committed;
        model.aborts += !transfer->committed;
    } else if (transfer->done > 0) {
        finish(transfer->votes[--transfer->done], transfer->from % COUNT, transfer->committed);
    } else {
        transfer->phase = IDLE;
    }
}

/* A read that succeeds shows exactly the transactions that have been decided. */
static void
balance_check(uint32_t account, bool may_wait)
{
    const char *reply = run(account % COUNT, "GET accounts %u", account);
    char expected[32];

    snprintf(expected, sizeof(expected), "\"n\":%d}", model.balances[account]);
    CU_ASSERT(may_wait && reply[0] == '-' ? has(reply, "-TRYAGAIN") : has(reply, expected));
}

static void
schedule_run(uint64_t seed)
{
    struct transfer transfers[CLIENTS] = {0}, committed = {0};
    uint64_t logged = 0;
    bool repeated = false;

    shop_open(SCHEMA);
    memset(&model, 0, sizeof(model));
    ftk_random_seed(&model.random, seed);
    for (uint32_t id = 1; id <= ACCOUNTS; id++)
        run(id % COUNT, "PUT accounts %u {\"n\":%d}", id, model.balances[id] = BALANCE);
    for (int step = 0; step < 600; step++) {
        struct transfer *transfer = &transfers[draw(CLIENTS)];
        uint32_t choice = draw(40);

        if (choice == 0) /* its client dies */
            transfer->phase = IDLE;
        else if (choice == 1 && committed.committed) /* old messages arrive again */
            (void)transfer_prepare(&committed, draw(2));
        else if (choice == 2 && committed.committed)
            repeated |= transfer_decide(&committed);
        else if (choice < 7)
            (void)any_resolve(draw(COUNT), draw(100));
        else
            transfer_advance(transfer);
        if (transfer->committed && draw(4) == 0)
            committed = *transfer;
        balance_check(1 + draw(ACCOUNTS), true);
    }
    for (uint32_t p = 0; p < COUNT; p++) {
        for (int n = 0; n < 1000 && any_resolve(p, 0); n++)
            continue;
        logged += integer_back(run(p, "COUNT log"), 0);
    }
    for (uint32_t id = 1; id <= ACCOUNTS; id++)
        balance_check(id, false);
    CHECK_MSG(!repeated && logged == model.commits && model.commits > 0 && model.aborts > 0,
              "seed %" PRIu64, seed);
    shop_close();
}

static void
transfers_are_atomic_whatever_is_lost_or_repeated(void)
{
    for (uint64_t seed = 1; seed <= test_rounds(30); seed++)
        schedule_run(seed);
}

TEST_MAIN("partition_commit", TEST(a_part_locks_what_it_has_read_or_written),
          TEST(a_large_part_locks_its_container_and_keeps_its_other_locks),
          TEST(a_part_keeps_its_new_ids_and_unique_values), TEST(a_new_index_waits_for_the_parts),
          TEST(a_change_that_was_prepared_elsewhere_waits_for_the_parts),
          TEST(malformed_steps_are_refused),
          TEST(transfers_are_atomic_whatever_is_lost_or_repeated))
