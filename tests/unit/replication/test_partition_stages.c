/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_partition_stages.c -- a partition's stages. */
#include <inttypes.h>
#include <stdlib.h>

#include "tests/unit/replication/partition_shop.h"

#define SCHEMA "CONTAINER t FIELD n int"
#define NAME "sixteen_letters_"
#define OK "*1\r\n+OK\r\n"

static uint64_t now_ms;

/* The word `@` stands for `bytes`. */
static const char *
run_with(const char *text, struct ftk_span bytes)
{
    struct batch batch = batch_of(text);

    for (size_t i = 0; i < batch.count; i++)
        if (shop.arguments[i].size == 1 && shop.arguments[i].bytes[0] == '@')
            shop.arguments[i] = bytes;
    batch.wall_us = now_ms * 1000;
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
        "STAGE short 1 x", "STAGE " NAME " 1 xy", "STAGE " NAME " 134217729 x",
        "UNSTAGE short",   "STAGED " NAME " - 0", "LOCK short x",
        "UNLOCK short x"};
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

TEST_MAIN("partition_stages", TEST(a_stage_has_no_effect_until_it_runs_as_a_whole),
          TEST(a_prepared_part_outlasts_its_stage), TEST(an_abandoned_stage_is_removed),
          TEST(a_part_that_is_too_large_to_borrow_is_finished),
          TEST(malformed_requests_are_refused))
