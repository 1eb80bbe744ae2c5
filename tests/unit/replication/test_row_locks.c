/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_row_locks.c -- the rules of a leader's table of row locks. */
#include "batch/row_locks.h"
#include "tests/support/test.h"

enum { A = 1, B, C };

static struct row_locks *table;
static uint64_t now_ms;

static struct row_asker
asker_of(uint64_t owner)
{
    return (struct row_asker){owner, .now_ms = now_ms, .clock = row_locks_clock(table)};
}

static enum row_outcome
ask_as(struct row_asker asker, uint64_t id, enum row_mode mode)
{
    const struct row_request request = {{id, 1, false}, mode, ROW_LOCKS_WEAK_MS};

    return row_locks_ask(table, &asker, &request).outcome;
}

/* As a client does, it asks again with a new snapshot. */
static enum row_outcome
ask(uint64_t owner, uint64_t id, enum row_mode mode)
{
    const enum row_outcome outcome = ask_as(asker_of(owner), id, mode);

    return outcome == ROW_STALE ? ask_as(asker_of(owner), id, mode) : outcome;
}

static uint64_t
token_of(uint64_t owner)
{
    const struct row_asker asker = asker_of(owner);

    return row_locks_renew(table, &asker);
}

static bool
admits(struct row_writer *writer, uint64_t owner, uint64_t id)
{
    const struct row_asker asker = asker_of(owner);

    return row_locks_admit(table, writer, &asker, (struct row_key){id, 1, false});
}

static void
a_lock_passes_on_in_order(void)
{
    REQUIRE((table = row_locks_new(0, true)) != NULL);
    CHECK_EQ(ask(A, 1, ROW_WAIT), ROW_GRANTED);
    CHECK_EQ(ask(C, 1, ROW_NOWAIT), ROW_BUSY);
    CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_WAITS);
    CHECK_EQ(ask(C, 1, ROW_WAIT), ROW_WAITS);
    const struct row_asker before = asker_of(B);

    row_locks_leave(table, A);
    CHECK_EQ(ask(C, 1, ROW_WAIT), ROW_WAITS);
    CHECK_EQ(ask_as(before, 1, ROW_WAIT), ROW_STALE);
    CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_GRANTED);
    row_locks_leave(table, B);
    now_ms += ROW_LOCKS_PLACE_MS; /* C has stopped asking */
    CHECK_EQ(ask(A, 1, ROW_WAIT), ROW_GRANTED);
    row_locks_release(table);
}

static void
a_silent_owner_loses_all_locks_and_its_token(void)
{
    REQUIRE((table = row_locks_new(0, true)) != NULL);
    CHECK_EQ(ask(A, 1, ROW_WAIT), ROW_GRANTED);
    CHECK_EQ(ask(A, 2, ROW_WAIT), ROW_GRANTED);
    const uint64_t token = token_of(A);

    for (int renewals = 0; renewals < 3; renewals++) {
        now_ms += ROW_LOCKS_LEASE_MS - 1;
        CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_WAITS);
        CHECK_EQ(token_of(A), token);
    }
    now_ms += ROW_LOCKS_LEASE_MS;
    CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_GRANTED);
    CHECK_EQ(token_of(A), 0);
    CHECK_EQ(ask(C, 2, ROW_NOWAIT), ROW_GRANTED);
    CHECK_EQ(ask(A, 3, ROW_WAIT), ROW_GRANTED);
    CHECK(token_of(A) != token);
    row_locks_close(table);
    CHECK_EQ(token_of(B), 0);
    CHECK_EQ(ask(B, 4, ROW_WAIT), ROW_WAITS);
    row_locks_release(table);
}

static void
writers_and_holders_exclude_each_other(void)
{
    struct row_writer writer = {0};

    REQUIRE((table = row_locks_new(0, true)) != NULL);
    CHECK_EQ(ask(A, 1, ROW_WAIT), ROW_GRANTED);
    CHECK(!admits(&writer, 0, 1) && !admits(&writer, B, 1));
    CHECK(!row_locks_admit_all(table, &writer));
    CHECK(admits(&writer, A, 1) && admits(&writer, 0, 2));
    CHECK_EQ(ask(B, 2, ROW_WAIT), ROW_WAITS);
    row_locks_writer_end(table, &writer);
    CHECK_EQ(ask(B, 2, ROW_WAIT), ROW_GRANTED);
    row_locks_release(table);
}

static void
a_weak_lock_only_delays(void)
{
    struct row_writer writer = {0};

    REQUIRE((table = row_locks_new(0, true)) != NULL);
    CHECK_EQ(ask(A, 1, ROW_WEAK), ROW_GRANTED);
    CHECK(admits(&writer, B, 1));
    row_locks_writer_end(table, &writer);
    CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_WAITS);
    now_ms += ROW_LOCKS_WEAK_MS;
    CHECK_EQ(ask(B, 1, ROW_WAIT), ROW_GRANTED);
    CHECK_EQ(ask(C, 1, ROW_WEAK), ROW_WAITS);
    now_ms += ROW_LOCKS_WEAK_MS;
    CHECK_EQ(ask(C, 1, ROW_WEAK), ROW_BUSY);
    row_locks_release(table);
}

static void
an_owner_has_a_limit(void)
{
    REQUIRE((table = row_locks_new(0, true)) != NULL);
    for (uint64_t id = 1; id <= ROW_LOCKS_OWNER_MAX; id++)
        REQUIRE_EQ(ask(A, id, ROW_WAIT), ROW_GRANTED);
    CHECK_EQ(ask(A, ROW_LOCKS_OWNER_MAX + 1, ROW_WAIT), ROW_FULL);
    CHECK_EQ(ask(B, ROW_LOCKS_OWNER_MAX + 1, ROW_WAIT), ROW_GRANTED);
    row_locks_release(table);
}

TEST_MAIN("row_locks", TEST(a_lock_passes_on_in_order),
          TEST(a_silent_owner_loses_all_locks_and_its_token),
          TEST(writers_and_holders_exclude_each_other), TEST(a_weak_lock_only_delays),
          TEST(an_owner_has_a_limit))
