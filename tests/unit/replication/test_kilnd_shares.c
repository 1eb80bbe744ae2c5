/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_kilnd_shares.c -- the order in which the jobs of users start. */
#include "tests/support/test.h"
#include "utils/kilnd/kilnd_shares.h"

enum { JOBS_MAX = 4096 };

static struct kilnd_shares shares;
static struct node_job jobs[JOBS_MAX];
static struct kilnd_share *running[JOBS_MAX];
static size_t added, started;

static void
add(size_t count, uint64_t user, uint32_t database)
{
    REQUIRE(added + count <= JOBS_MAX);
    while (count-- > 0)
        kilnd_shares_add(&shares, &jobs[added++], (struct server_owner){user, database, false});
}

/* Start all jobs that may start, and return their number. */
static size_t
start(size_t excused)
{
    size_t before = started;

    for (struct kilnd_share *share; (share = kilnd_shares_next(&shares, excused)) != NULL;) {
        (void)kilnd_shares_begin(&shares, share);
        running[started++] = share;
    }
    return started - before;
}

static void
drain(void)
{
    while (started > 0) {
        kilnd_shares_end(&shares, running[--started]);
        (void)start(0);
    }
    CHECK_EQ(shares.waiting + shares.running + shares.others, 0);
    added = 0;
}

static void
other_users_and_databases_do_not_wait_for_a_flood(void)
{
    add(500, 1, 10);
    CHECK_EQ(start(0), KILND_PLACES);
    add(20, 3, 10);
    CHECK_EQ(start(0), KILND_SHARE_PLACES);
    add(20, 1, 11);
    CHECK_EQ(start(0), KILND_SHARE_PLACES);
    add(1, 0, 0);
    CHECK_EQ(start(0), 1);
    drain();
}

static void
many_databases_do_not_multiply_a_users_places(void)
{
    for (uint32_t database = 1; database <= 100; database++)
        add(10, 1, database);
    CHECK_EQ(start(0), KILND_USER_PLACES);
    add(1, 3, 1);
    CHECK_EQ(start(0), 1);
    drain();
}

static void
a_free_place_goes_to_the_user_with_the_fewest(void)
{
    for (uint64_t user = 1; user <= 20; user++)
        add(50, user, 1);
    CHECK_EQ(start(0), KILND_PLACES_MAX);
    add(1, 99, 1);
    CHECK_EQ(start(0), 0);
    kilnd_shares_end(&shares, running[--started]);
    REQUIRE_EQ(start(0), 1);
    CHECK_EQ(running[started - 1]->owner.user, 99);
    drain();
}

static void
stalled_jobs_make_way_for_others(void)
{
    add(100, 1, 1);
    CHECK_EQ(start(0), KILND_PLACES);
    CHECK_EQ(start(5), 5);
    drain();
}

TEST_MAIN("kilnd_shares", TEST(other_users_and_databases_do_not_wait_for_a_flood),
          TEST(many_databases_do_not_multiply_a_users_places),
          TEST(a_free_place_goes_to_the_user_with_the_fewest),
          TEST(stalled_jobs_make_way_for_others))
