/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_partition_stages.c -- a partition's stages and reservations. */
#include <inttypes.h>
#include <stdlib.h>

#include "batch/batch_reserve.h"
#include "tests/unit/replication/partition_shop.h"

#define SCHEMA "CONTAINER t FIELD n int"
#define NAME "sixteen_letters_"
#define OK "*1\r\n+OK\r\n"

static uint64_t now_ms;
static struct batch_reservations reservations;

/* The word `@` stands for `bytes`. */
static const char *
run_with(const char *text, struct ftk_span bytes)
{
    struct batch batch = batch_of(text);

    for (size_t i = 0; i < batch.count; i++)
        if (shop.arguments[i].size == 1 && shop.arguments[i].bytes[0] == '@')
            shop.arguments[i] = bytes;
    batch.wall_us = now_ms * 1000;
    batch.reservations = &reservations;
    return batch_reply(1, batch);
}

/* Upload the operations in pieces of 16 bytes.  Returns the operation that runs them. */
static const char *
upload(const char *name, const char *operations)
{
    const struct batch batch = batch_of(operations);
    struct ftk_buffer bytes = {0};
    static char text[128];

    for (size_t i = 0; i < batch.count; i++) {
        ftk_buffer_u32(&bytes, (uint32_t)batch.arguments[i].size);
        ftk_buffer_add(&bytes, batch.arguments[i].bytes, batch.arguments[i].size);
    }
    for (size_t at = 0; at < bytes.size; at += 16) {
        const size_t size = bytes.size - at < 16 ? bytes.size - at : 16;

        snprintf(text, sizeof(text), "STAGE %s %zu @", name, at + size);
        CHECK_STR(run_with(text, (struct ftk_span){bytes.bytes + at, size}), OK);
    }
    snprintf(text, sizeof(text), "STAGED %s - %zu", name, bytes.size);
    ftk_buffer_release(&bytes);
    return text;
}

static void
a_stage_has_no_effect_until_it_runs_as_a_whole(void)
{
    const char *staged;

    shop_open(SCHEMA);
    staged = upload(NAME, "PUT t 1 {\"n\":1} EXPECT t 4 PRESENT PUT t 7 {\"n\":7}");
    CHECK_STR(run(1, "COUNT t"), "*1\r\n:0\r\n");
    CHECK(has(run(1, "%s", staged), "-CONFLICT"));
    CHECK_STR(run(1, "PUT t 4 {} COUNT t"), "*2\r\n:1\r\n:1\r\n");
    CHECK_STR(run(1, "%s COUNT t", staged), "*2\r\n+OK\r\n:3\r\n");
    CHECK_STR(run(1, "UNSTAGE " NAME), OK);
    CHECK(has(run(1, "%s", staged), "-CONFLICT"));
    shop_close();
}

static void
a_prepared_part_outlasts_its_stage(void)
{
    const char *reply;
    uint64_t serial;

    shop_open(SCHEMA);
    reply = run(1, "%s PREPARE 0", upload(NAME, "EXPECT t 1 ABSENT PUT t 1 {\"n\":1} ADD t {}"));
    REQUIRE(reply[0] == '*');
    serial = strtoull(strchr(reply, ':') + 1, NULL, 10);
    CHECK(has(run(1, "GET t 1"), "-TRYAGAIN"));
    CHECK_STR(run(1, "UNSTAGE " NAME), OK);
    CHECK_STR(run(1, "FINISH 0 %" PRIu64 " COMMIT", serial), OK);
    CHECK_STR(run(1, "COUNT t"), "*1\r\n:2\r\n");
    shop_close();
}

/* Upload `count` operations of 1 MiB that each add a record, and prepare them. */
static const char *
large_part_prepare(size_t count)
{
    struct ftk_buffer piece = {0};
    char text[128];

    ftk_buffer_add(&piece, "\3\0\0\0ADD\1\0\0\0t", 12);
    ftk_buffer_u32(&piece, (1 << 20) - 16);
    ftk_buffer_printf(&piece, "{%*s}", (1 << 20) - 18, "");
    for (size_t i = 1; i <= count; i++) {
        snprintf(text, sizeof(text), "STAGE " NAME " %zu @", i * piece.size);
        CHECK_STR(run_with(text, ftk_buffer_span(&piece)), OK);
    }
    snprintf(text, sizeof(text), "STAGED " NAME " - %zu PREPARE 0", count * piece.size);
    ftk_buffer_release(&piece);
    return run_with(text, (struct ftk_span){0});
}

static void
a_part_that_is_too_large_to_borrow_is_finished(void)
{
    const char *reply;

    shop_open(SCHEMA);
    reply = large_part_prepare((KILN_LENT_VALUE_MAX >> 20) + 2);
    REQUIRE(reply[0] == '*');
    CHECK_STR(run(1, "FINISH 0 %llu COMMIT", strtoull(strchr(reply, ':') + 1, NULL, 10)), OK);
    CHECK_STR(run(1, "COUNT t"), "*1\r\n:17\r\n");
    shop_close();
}

static void
an_abandoned_stage_is_removed(void)
{
    char first[128];

    shop_open(SCHEMA);
    snprintf(first, sizeof(first), "%s", upload(NAME, "PUT t 1 {}"));
    now_ms += 590000;
    upload("another_16_bytes", "PUT t 4 {}");
    CHECK_STR(run(1, "%s", first), OK);
    now_ms += 20000;
    CHECK_STR(run(1, "%s", upload("another_16_bytes", "PUT t 4 {}")), OK);
    CHECK(has(run(1, "%s", first), "-CONFLICT"));
    shop_close();
}

static void
malformed_requests_are_refused(void)
{
    static const char *const batches[] = {
        "STAGE short 1 x", "STAGE " NAME " 1 xy",   "STAGE " NAME " 134217729 x",
        "UNSTAGE short",   "STAGED " NAME " - 0",   "RESERVE t 1 short 12345678",
        "RESERVE t 0 x x", "RESERVE t 1 " NAME " 1"};
    static const char *const stages[] = {"PUT t 1",     "NOTHING", "PREPARE 0",
                                         "CONTAINER u", "COUNT t", "STAGED x - 9"};

    shop_open(SCHEMA);
    for (size_t i = 0; i < sizeof(batches) / sizeof(batches[0]); i++)
        CHECK(has(run(1, "%s", batches[i]), "-INVALID"));
    for (size_t i = 0; i < sizeof(stages) / sizeof(stages[0]); i++)
        CHECK(has(run(1, "%s", upload(NAME, stages[i])), "-INVALID"));
    CHECK(has(run(1, "%s", upload(NAME, "PUT t 2 {}")), "-WRONGPARTITION"));
    CHECK(has(run(1, "STAGED " NAME " - 3"), "-INVALID"));
    shop_close();
}

/* ---- reservations ---- */

/* Returns the number of transactions ahead. */
static int
reserve(int id, char session, char transaction)
{
    char text[64];

    snprintf(text, sizeof(text), "RESERVE t %d session%c%c....... anything", id, session,
             transaction);
    return (int)strtol(strchr(run_with(text, span_of("")), ':') + 1, NULL, 10);
}

static void
reservations_open(void)
{
    shop_open(SCHEMA);
    batch_reservations_init(&reservations);
    run(1, "PUT t 1 {\"n\":1} PUT t 4 {\"n\":1}");
}

static void
reservations_close(void)
{
    batch_reservations_release(&reservations);
    shop_close();
}

static void
a_reservation_passes_on_in_order(void)
{
    reservations_open();
    CHECK_EQ(reserve(1, 'a', '1'), 0);
    CHECK_EQ(reserve(1, 'b', '1'), 1);
    CHECK_EQ(reserve(1, 'c', '1'), 2);
    CHECK_EQ(reserve(4, 'd', '1'), 0);
    CHECK_EQ(reserve(1, 'a', '1'), 0);
    CHECK(has(run(1, "INCREMENT t 1 n 1 0"), ":2")); /* no batch waits for it */
    CHECK_EQ(reserve(1, 'c', '1'), 1);
    CHECK_EQ(reserve(1, 'a', '2'), 2);
    CHECK_EQ(reserve(1, 'b', '1'), 0);
    run_with("RESERVE t 1 sessionb1....... @", span_of(""));
    CHECK_EQ(reserve(1, 'c', '1'), 0);
    CHECK_EQ(reserve(4, 'c', '2'), 1); /* its first transaction has ended */
    CHECK_EQ(reserve(1, 'a', '2'), 0);
    reservations_close();
}

static void
silent_transactions_delay_others_only_briefly(void)
{
    reservations_open();
    for (int i = 0; i < 4; i++)
        CHECK_EQ(reserve(1, (char)('a' + i), '1'), i);
    for (int ms = 100; ms <= 2300; ms += 100) { /* a and c have died, and b is slow */
        now_ms += 100;
        CHECK_EQ(reserve(1, 'b', '1'), ms <= 1000);
        CHECK_EQ(reserve(1, 'd', '1'), ms <= 200 ? 3 : ms <= 1000 ? 2 : ms <= 2100);
    }
    CHECK_EQ(reserve(1, 'e', '1'), 0);
    now_ms += 300;
    run(1, "DELETE t 1");
    CHECK_EQ(reserve(1, 'f', '1'), 0);
    CHECK_EQ(reserve(1, 'g', '1'), 1);
    reservations_close();
}

TEST_MAIN("partition_stages", TEST(a_stage_has_no_effect_until_it_runs_as_a_whole),
          TEST(a_prepared_part_outlasts_its_stage), TEST(an_abandoned_stage_is_removed),
          TEST(a_part_that_is_too_large_to_borrow_is_finished),
          TEST(malformed_requests_are_refused), TEST(a_reservation_passes_on_in_order),
          TEST(silent_transactions_delay_others_only_briefly))
