/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/query/test_query_proof.c -- a proof in small steps, between commits that change
 * leaves in place (engine/db/extension_proof.h). */
#include "engine/db/extension_proof.h"
#include "ftk/bytes.h"
#include "tests/support/test.h"

enum { KEYS = 20000, ROUNDS = 60, STEP_CREDIT = 500, STEPS_MAX = 1000 };

static kiln_db *db;
static struct extension_proof proof;

static bool
is_even(kiln_slice key)
{
    return ftk_get_be64(key.data) % 2 == 0;
}

static void
key_write(kiln_coll coll, uint64_t number, bool puts)
{
    uint8_t key[8];
    kiln_txn *txn;

    ftk_put_be64(key, number);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(puts ? kiln_put(txn, coll, key, sizeof(key), "", 0, 0)
                    : kiln_delete(txn, coll, key, sizeof(key)));
    REQUIRE_OK(kiln_txn_commit(txn));
}

static bool
step_proves(kiln_coll coll, int64_t credit)
{
    kiln_txn *txn;
    bool holds;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(
        extension_prove(txn, &(struct extension_claim){coll, &proof, is_even}, &credit, &holds));
    kiln_txn_abort(txn);
    return holds;
}

static void
an_odd_key_is_always_found(void)
{
    const kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .durability = KILN_LAZY};
    struct ftk_random random = test_random();
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_open(test_path("db"), &options, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
    REQUIRE_OK(kiln_txn_commit(txn));
    for (uint64_t i = 0; i < KEYS; i++)
        key_write(coll, 2 * i, true);
    CHECK(!step_proves(coll, STEP_CREDIT)); /* the odd key may fall on either side of this pass */
    for (int round = 0; round < ROUNDS; round++) {
        const uint64_t odd = 2 * ftk_random_below(&random, KEYS) + 1;
        int steps = 0;

        key_write(coll, odd, true);
        REQUIRE(!step_proves(coll, STEP_CREDIT) && !step_proves(coll, INT32_MAX));
        key_write(coll, odd, false);
        while (!step_proves(coll, STEP_CREDIT))
            REQUIRE(++steps < STEPS_MAX);
        CHECK(step_proves(coll, -1));
    }
    CHECK_OK(kiln_close(db));
}

TEST_MAIN("query_proof", TEST(an_odd_key_is_always_found))
