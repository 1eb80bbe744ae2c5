/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_partition_claims.c -- the partitions' side of global indexes, between
 * the steps that a client takes.  tests/cluster/test_partition_unique.c has whole transactions.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "batch/split.h"
#include "protocol/partitions/partition_claim.h"
#include "tests/unit/replication/partition_shop.h"

#define SCHEMA "CONTAINER users FIELD n int FIELD other int"
#define INDEX "UNIQUE users by_n n"

enum { INDEX_ID = 2 };

struct part {
    uint32_t partition;
    uint64_t serial;
    struct partition_claim claim; /* the only one that it has reported */
};

static uint64_t
serial_of(const char *reply)
{
    const char *end = reply + shop.reply.size - 1;

    CU_ASSERT_FATAL(reply[0] == '*');
    for (int colons = 0; colons < 2;)
        colons += *--end == ':';
    return strtoull(end + 1, NULL, 10);
}

static struct partition_claim
claim_of(const char *reply)
{
    struct partition_claim claim;

    CU_ASSERT_FATAL(has(reply, "$29\r\n"));
    memcpy(&claim, strstr(reply, "$29\r\n") + 5, sizeof(claim));
    return claim;
}

static struct part
prepare(uint32_t partition, const char *operations)
{
    const char *reply = run(partition, "%s CLAIMS PREPARE 0", operations);

    return (struct part){partition, serial_of(reply), claim_of(reply)};
}

static void
finish(struct part part, const char *outcome)
{
    CU_ASSERT(has(run(part.partition, "FINISH 0 %" PRIu64 " %s", part.serial, outcome), "+OK"));
}

static uint32_t
owner_of(const struct partition_claim *claim)
{
    return partition_of_key(partition_claim_key(claim), COUNT);
}

static const char *
claim_send(uint32_t partition, const struct partition_claim *claim, bool prepares)
{
    struct batch batch = batch_of(prepares ? "CLAIM - PREPARE 0" : "CLAIM -");

    shop.arguments[1] = (struct ftk_span){(const uint8_t *)claim, sizeof(*claim)};
    return batch_reply(partition, batch);
}

static void
claim_commit(const struct partition_claim *claim)
{
    struct part owner = {.partition = owner_of(claim)};

    owner.serial = serial_of(claim_send(owner.partition, claim, true));
    finish(owner, "COMMIT");
}

static void
commit(uint32_t partition, const char *operations)
{
    struct part part = prepare(partition, operations);

    claim_commit(&part.claim);
    finish(part, "COMMIT");
}

static uint64_t
claim_count(void)
{
    uint64_t sum = 0, count = 0;
    kiln_coll coll;
    kiln_txn *txn;

    for (uint32_t p = 0; p < COUNT; p++) {
        CU_ASSERT_FATAL(kiln_txn_begin(shop.partitions[p], KILN_READ, &txn) == KILN_OK);
        if (kiln_coll_open(txn, "kiln.claims", 0, &coll) == KILN_OK &&
            kiln_coll_count(txn, coll, &count) == KILN_OK)
            sum += count;
        kiln_txn_abort(txn);
    }
    return sum;
}

/* ---- writes ---- */

static void
a_partition_alone_writes_only_the_values_that_it_owns(void)
{
    unsigned accepted = 0;

    shop_open(SCHEMA " " INDEX);
    for (uint32_t p = 0; p < COUNT; p++) {
        const char *reply = run(p, "PUT users %u {\"n\":7}", p + COUNT);

        if (reply[0] != '*') {
            CU_ASSERT(has(reply, "-UNCLAIMED unique index 'by_n'"));
            CU_ASSERT(has(run(p, "COUNT users"), ":0\r"));
            continue;
        }
        accepted++;
        CU_ASSERT(has(run(p, "DELETE users %u PREPARE 0", p + COUNT), "-UNCLAIMED"));
    }
    CU_ASSERT(accepted == 1 && claim_count() == 1);
    for (int n = 0; n < 6; n++) {
        char put[64];

        snprintf(put, sizeof(put), "PUT users %d {\"n\":%d}", 10 + COUNT * n, n);
        commit(1, put);
        CU_ASSERT(
            has(run(1, "PATCH users %d {\"other\":1,\"n\":[%d,%d]}", 10 + COUNT * n, n, n), "*1"));
    }
    CU_ASSERT(has(run(1, "ADD users {} CLAIMS ADD users {} PREPARE 0"), "-INVALID"));
    CU_ASSERT(has(run(1, "CLAIM short"), "-INVALID"));
    shop_close();
}

/* The digest is stored, and selects the partition. */
static void
a_claim_has_fixed_bytes(void)
{
    struct part part;

    shop_open(SCHEMA " FIELD s text UNIQUE users by_n n,s");
    part = prepare(1, "PUT users 4 {\"n\":7,\"s\":\"ada\"}");
    CHECK_EQ(ftk_get_be32(part.claim.index), INDEX_ID);
    CHECK_EQ(ftk_get_le64(part.claim.digest), UINT64_C(0x46ba06f16df49696));
    CHECK_EQ(ftk_get_le64(part.claim.digest + 8), UINT64_C(0x81b20c4b61ad7d84));
    CHECK(ftk_get_be64(part.claim.id) == 4 && part.claim.takes == 1);
    shop_close();
}

static void
a_prepared_value_is_locked_at_its_record_and_at_its_owner(void)
{
    struct part record, owner;
    struct partition_claim rival;

    shop_open(SCHEMA " " INDEX);
    commit(1, "PUT users 1 {\"n\":7}");
    record = prepare(1, "DELETE users 1");
    CU_ASSERT(has(run(1, "PUT users 4 {\"n\":7}"), "-TRYAGAIN"));
    owner.partition = owner_of(&record.claim);
    owner.serial = serial_of(claim_send(owner.partition, &record.claim, true));
    rival = record.claim;
    rival.takes = 1;
    ftk_put_be64(rival.id, 2);
    CU_ASSERT(has(claim_send(owner.partition, &rival, true), "-LOCKED"));
    CU_ASSERT(has(claim_send((owner.partition + 1) % COUNT, &rival, true), "-WRONGPARTITION"));
    finish(owner, "ABORT");
    CU_ASSERT(has(claim_send(owner.partition, &rival, true),
                  "-EXISTS index 'by_n' is unique: records 1 and 2 have"));
    claim_commit(&record.claim);
    finish(record, "COMMIT");
    CU_ASSERT(claim_count() == 0);
    shop_close();
}

static void
an_owner_may_be_behind_or_ahead_in_its_schema(void)
{
    struct part part;
    uint32_t owner;

    shop_open(SCHEMA " " INDEX);
    part = prepare(1, "PUT users 1 {\"n\":7}");
    finish(part, "ABORT");
    ftk_put_be32(part.claim.index, INDEX_ID + 1);
    owner = owner_of(&part.claim);
    CU_ASSERT(has(claim_send(owner, &part.claim, false), "-TRYAGAIN"));
    CU_ASSERT(has(claim_send(owner, &part.claim, true), "-LOCKED"));
    CU_ASSERT(alter("UNIQUE users again n") == FTK_OK);
    claim_commit(&part.claim);
    CU_ASSERT(claim_count() == 1);
    CU_ASSERT(alter("DROPINDEX again") == FTK_OK && claim_count() == 0);
    claim_commit(&part.claim);
    CU_ASSERT(claim_count() == 0);
    commit(1, "PUT users 1 {\"n\":7}");
    CU_ASSERT(alter("DROPCONTAINER users") == FTK_OK && claim_count() == 0);
    shop_close();
}

/* ---- a container with records ---- */

static void
backfill_begin(int index)
{
    struct partition_claim claim;

    CU_ASSERT(begin(INDEX) == FTK_OK && apply(1) == FTK_OK && apply(ALL) == FTK_INUSE);
    CU_ASSERT(has(run(0, "ADD users {}"), "-TRYAGAIN"));
    claim = claim_of(run(1, "BACKFILL %d 1  ", index));
    CU_ASSERT(has(claim_send(owner_of(&claim), &claim, false), "+CLAIMED") && claim_count() == 1);
}

static void
a_backfill_ends_with_its_last_page_a_duplicate_or_its_client(void)
{
    unsigned checks = 0;
    ftk_status rc;

    shop_open(SCHEMA);
    CU_ASSERT(has(run(1, "PUT users 1 {\"n\":7}"), "*1"));
    backfill_begin(INDEX_ID);
    for (; (rc = apply(ALL)) == FTK_INUSE && checks < 1000; checks++)
        if (checks == 100)
            CU_ASSERT(has(run(1, "BACKFILL %d 1  ", INDEX_ID), "*1"));
    CU_ASSERT(rc == FTK_STATE && checks == 301);
    end(rc);
    CU_ASSERT(apply(ALL) == FTK_OK && claim_count() == 0);

    backfill_begin(INDEX_ID + 1);
    CU_ASSERT(has(run(1, "BACKFILL %d 1 twins", INDEX_ID + 1), "*1"));
    CU_ASSERT(has(run(1, "BACKFILL %d 0  ", INDEX_ID + 1), "*1"));
    CU_ASSERT(apply(2) == FTK_EXISTS && has(ftk_error_last()->text, "twins"));
    end(FTK_EXISTS);
    CU_ASSERT(apply(ALL) == FTK_OK && claim_count() == 0);

    backfill_begin(INDEX_ID + 2);
    CU_ASSERT(has(run(1, "BACKFILL %d 0  ", INDEX_ID + 2), "*1") && apply(ALL) == FTK_OK);
    end(FTK_OK);
    CU_ASSERT(apply(ALL) == FTK_OK && claim_count() == 1);
    commit(1, "DELETE users 1");
    CU_ASSERT(claim_count() == 0);
    shop_close();
}

/* Two clients run the backfill.  One stalls with a claim, until its record has been deleted. */
static void
a_late_claim_of_a_backfill_has_no_effect(void)
{
    struct partition_claim late, release;
    uint32_t owner;

    shop_open(SCHEMA);
    CU_ASSERT(has(run(1, "PUT users 1 {\"n\":7}"), "*1"));
    backfill_begin(INDEX_ID);
    release = late = claim_of(run(1, "BACKFILL %d 1  ", INDEX_ID));
    release.takes = 0;
    owner = owner_of(&late);
    CU_ASSERT(has(run(1, "BACKFILL %d 0  ", INDEX_ID), "*1") && apply(ALL) == FTK_OK);
    end(FTK_OK);

    /* An owner that lags would still apply the late claim, so the release must wait. */
    CU_ASSERT(has(claim_send(owner, &release, true), "-LOCKED"));
    CU_ASSERT_FATAL(apply(ALL) == FTK_OK);
    commit(1, "DELETE users 1");
    CU_ASSERT(has(claim_send(owner, &late, false), "+CLAIMED"));
    CHECK_EQ(claim_count(), 0);
    commit(2, "PUT users 2 {\"n\":7}");
    shop_close();
}

/* ---- splits ---- */

/* A successor of the partition, which takes all its data.  That lets it take its place here. */
static struct split_fill
successor_open(uint32_t partition)
{
    struct split_fill fill = {
        .from = shop.partitions[partition], .id = 9, .share = {COUNT, partition}};
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    CU_ASSERT_FATAL(kiln_open("successor", &options, &fill.to) == KILN_OK);
    CU_ASSERT(split_source_obey(fill.from, (struct split_order){1, fill.id, false}) == FTK_OK);
    return fill;
}

static void
successor_fill(struct split_fill *fill, enum split_progress wanted)
{
    for (int steps = 0; steps == 0 || fill->progress != wanted; steps++) {
        ftk_status rc = split_fill_step(fill);

        CU_ASSERT_FATAL(steps < 10 && (rc == FTK_OK || rc == FTK_INUSE));
    }
}

static void
successor_serve(struct split_fill *fill)
{
    CU_ASSERT(split_source_obey(fill->from, (struct split_order){2, fill->id, true}) == FTK_OK);
    successor_fill(fill, SPLIT_COMPLETE);
    CU_ASSERT(kiln_close(fill->from) == KILN_OK);
    shop.partitions[fill->share.remainder] = fill->to;
}

static void
a_successor_gets_the_claims_that_change_while_it_is_filled(void)
{
    for (uint32_t p = 0; p < COUNT; p++) {
        struct split_fill fill;
        char text[64];

        shop_open(SCHEMA " " INDEX);
        fill = successor_open(p);
        for (int n = 0; n < 24; n++) {
            if (n == 12)
                successor_fill(&fill, SPLIT_FOLLOWS);
            snprintf(text, sizeof(text), "PUT users %d {\"n\":%d}", 1 + COUNT * n, n);
            commit(1, text);
        }
        for (int n = 0; n < 5; n++) {
            snprintf(text, sizeof(text), "DELETE users %d", 1 + COUNT * n);
            commit(1, text);
        }
        successor_serve(&fill);
        CHECK_EQ(claim_count(), 19);
        shop_close();
    }
}

/* The second batch fails after its drop, so the run starts again with savepoints. */
static void
batches_that_share_a_commit_leave_notes_only_if_they_succeed(void)
{
    static const char *const texts[] = {"KEYPUT k {t}b 2", "DROPCOLLECTION k PUT nowhere 1 {}",
                                        "KEYPUT k {t}c 3"};
    const uint32_t p = partition_of_key((struct ftk_span){(const uint8_t *)"t", 1}, COUNT);
    struct ftk_buffer replies[3] = {0};
    struct ftk_span words[3][6];
    struct batch batches[3];
    struct split_fill fill;

    shop_open(SCHEMA);
    CU_ASSERT(has(run(p, "KEYPUT k {t}a 1"), "*1"));
    fill = successor_open(p);
    successor_fill(&fill, SPLIT_FOLLOWS);
    for (int i = 0; i < 3; i++) {
        batches[i] = batch_of(texts[i]);
        batches[i].arguments = memcpy(words[i], shop.arguments, sizeof(words[i]));
        batches[i].partition = p;
        batches[i].partition_count = COUNT;
        batches[i].out = (struct resp_out){&replies[i], false};
        batches[i].next = i < 2 ? &batches[i + 1] : NULL;
        REQUIRE(batch_check(&batches[i], batches[i].out));
    }
    CHECK(batch_run_together(batches, shop.partitions[p]) == NULL);
    for (int i = 0; i < 3; i++) {
        CHECK_EQ(batches[i].failed, i == 1);
        ftk_buffer_release(&replies[i]);
    }
    successor_serve(&fill);
    CHECK_STR(run(p, "KEYGET k {t}a KEYGET k {t}b KEYGET k {t}c"),
              "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
    shop_close();
}

/* The successor meets the pending change while it is empty, or after it has got the record. */
static void
a_successor_waits_for_a_backfill_exactly_if_its_source_does(void)
{
    for (int is_done = 0; is_done <= 1; is_done++) {
        struct split_fill fill;

        shop_open(SCHEMA);
        CU_ASSERT(has(run(1, "PUT users 1 {\"n\":7}"), "*1"));
        fill = successor_open(1);
        if (is_done)
            successor_fill(&fill, SPLIT_FOLLOWS);
        backfill_begin(INDEX_ID);
        successor_fill(&fill, SPLIT_FOLLOWS);
        if (is_done)
            CU_ASSERT(has(run(1, "BACKFILL %d 0  ", INDEX_ID), "*1"));
        successor_serve(&fill);
        CHECK_EQ(apply(ALL), is_done ? FTK_OK : FTK_INUSE);
        CHECK_EQ(claim_count(), 1);
        shop_close();
    }
}

/* A leader whose catalog lags may skip the whole split, and then gives the same order again. */
static void
an_order_of_an_older_catalog_does_not_count_as_obeyed(void)
{
    shop_open(SCHEMA);
    CHECK_EQ(split_source_obey(shop.partitions[1], (struct split_order){6, 9, true}), FTK_OK);
    CHECK_EQ(split_source_obey(shop.partitions[1], (struct split_order){.epoch = 5}), FTK_STATE);
    CU_ASSERT(has(run(1, "PUT users 1 {\"n\":7}"), "being split"));
    CHECK_EQ(split_source_obey(shop.partitions[1], (struct split_order){.epoch = 7}), FTK_OK);
    CU_ASSERT(has(run(1, "PUT users 1 {\"n\":7}"), "*1"));
    shop_close();
}

TEST_MAIN("partition_claims", TEST(a_partition_alone_writes_only_the_values_that_it_owns),
          TEST(a_claim_has_fixed_bytes),
          TEST(a_prepared_value_is_locked_at_its_record_and_at_its_owner),
          TEST(an_owner_may_be_behind_or_ahead_in_its_schema),
          TEST(a_backfill_ends_with_its_last_page_a_duplicate_or_its_client),
          TEST(a_late_claim_of_a_backfill_has_no_effect),
          TEST(a_successor_gets_the_claims_that_change_while_it_is_filled),
          TEST(batches_that_share_a_commit_leave_notes_only_if_they_succeed),
          TEST(a_successor_waits_for_a_backfill_exactly_if_its_source_does),
          TEST(an_order_of_an_older_catalog_does_not_count_as_obeyed))
