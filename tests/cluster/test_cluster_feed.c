/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/test_cluster_feed.c -- embedded nodes write to a change feed, and read it. */
#include <stdio.h>

#include "kiln_feed.h"
#include "tests/cluster/support/embedded.h"

enum { NODES = 3, COMMITS = 12, TRIES = 50, PATIENCE_MS = 60000 };

/* Commit 0 turns the feed on.  A busy machine may cause an election, so it may run again. */
static void
number_put(kiln_db *db, uint32_t number)
{
    kiln_status rc = KILN_NOT_LEADER;

    for (int tries = 0; tries < TRIES && rc == KILN_NOT_LEADER; tries++) {
        kiln_coll coll;
        kiln_txn *txn;

        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        rc = kiln_coll_open(txn, "k", KILN_COLL_CREATE, &coll);
        if (rc == KILN_OK)
            rc = kiln_put(txn, coll, "n", 1, &number, sizeof(number), 0);
        if (rc == KILN_OK)
            rc = kiln_coll_feed(txn, coll, KILN_FEED_OLD);
        if (rc == KILN_OK)
            rc = kiln_txn_commit(txn);
        else
            kiln_txn_abort(txn);
    }
    REQUIRE_OK(rc);
}

static void
followers_record_and_a_position_is_valid_on_every_node(void)
{
    kiln_feed_options options = KILN_FEED_OPTIONS_INIT;
    const kiln_change *change;
    char position[100];
    kiln_feed *feed;

    embedded_open();
    kiln_options database = *embedded_options.database;

    database.flags |= KILN_SHARED; /* so followers write */
    embedded_options.database = &database;
    embedded_found(NODES);
    embedded_lead(0);
    number_put(embedded[1].db, 0);
    options.flags = KILN_FEED_WITH_OLD;
    options.collections = (const char *[]){"k"};
    options.collection_count = 1;
    REQUIRE_OK(kiln_feed_open(embedded[1].db, &options, &feed));
    options.position = position;
    (void)snprintf(position, sizeof(position), "%s", kiln_feed_position(feed));
    kiln_feed_close(feed);
    for (uint32_t number = 1; number <= COMMITS; number++)
        number_put(embedded[number % NODES].db, number);
    for (uint32_t number = 1; number <= COMMITS; number++) {
        const uint32_t before = number - 1;

        REQUIRE_OK(kiln_feed_open(embedded[(number + 1) % NODES].db, &options, &feed));
        REQUIRE_OK(kiln_feed_next(feed, PATIENCE_MS, &change));
        CHECK_MEM(change->value.data, &number, sizeof(number));
        CHECK_MEM(change->old_value.data, &before, sizeof(before));
        (void)snprintf(position, sizeof(position), "%s", kiln_feed_position(feed));
        kiln_feed_close(feed);
    }
    embedded_close();
}

TEST_MAIN("cluster_feed", TEST(followers_record_and_a_position_is_valid_on_every_node))
