/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_seed_check.c -- a cluster takes no database that a member cannot
 * read. */
#include <string.h>

#include "replication/database/databases.h"
#include "tests/support/test.h"

static const struct catalog_database entry = {.name = "shop"};

static ftk_status
seed_check(struct databases *databases, kiln_db *source, size_t size, uint32_t without_slabs)
{
    static const uint8_t value[1500];
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(source, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "k", KILN_COLL_CREATE, &coll));
    REQUIRE_OK(kiln_put(txn, coll, "k", 1, value, size, 0));
    REQUIRE_OK(kiln_txn_commit(txn));
    REQUIRE_OK(databases_seed(databases, &entry, source, NULL));
    const ftk_status rc = databases_seed_check(databases, &entry, 0, without_slabs);

    databases_unseed(databases, &entry);
    return rc;
}

static void
a_seed_with_slabs_needs_current_members(void)
{
    const struct databases_options set = {.dir = test_dir(), .place = {.disk = ftk_disk_native()}};
    kiln_options options = KILN_OPTIONS_INIT;
    struct databases *databases;
    kiln_db *source;

    options.flags = KILN_CREATE;
    REQUIRE_OK(kiln_open(test_path("source"), &options, &source));
    REQUIRE_OK(databases_open(&set, &databases));
    CHECK_OK(seed_check(databases, source, 100, 3));
    CHECK_EQ(seed_check(databases, source, 1500, 3), FTK_VERSION);
    CHECK(strstr(ftk_error_last()->text, "node 3") != NULL);
    CHECK_OK(seed_check(databases, source, 1500, 0));
    CHECK_OK(databases_close(databases, false));
    CHECK_OK(kiln_close(source));
}

TEST_MAIN("seed_check", TEST(a_seed_with_slabs_needs_current_members))
