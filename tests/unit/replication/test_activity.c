/* SPDX-License-Identifier: Apache-2.0 */
/* The registry of open transactions: ids, the form of statements, and the slow log. */
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/text.h"
#include "replication/server/activity.h"
#include "tests/support/test.h"

static uint64_t now_ms;
static char logged[2 * ACTIVITY_TEXT_BYTES];

static uint64_t
clock_read(void *context)
{
    (void)context;
    return now_ms * 1000000;
}

static void
log_write(void *context, enum ftk_log_level level, const char *text)
{
    (void)context, (void)level;
    snprintf(logged, sizeof(logged), "%s", text);
}

static struct activity *
first_open(uint64_t slow_ms)
{
    static const struct ftk_log log = {log_write, NULL, FTK_LOG_INFO};

    activity_start(&log, slow_ms);
    return activity_open(
        &(struct activity_client){.user = "ann", .address = "127.0.0.1:9", .database = "shop"});
}

/* Returns what it has logged. */
static const char *
statement_run(struct activity *activity, const char *text, uint64_t ms, bool in_transaction)
{
    static const struct ftk_clock_ops clock = {clock_read, clock_read, NULL};

    logged[0] = '\0';
    ftk_clock_use(&clock, NULL);
    activity_begin(activity, ACTIVITY_SQL, (struct ftk_span){(const uint8_t *)text, strlen(text)});
    now_ms += ms;
    activity_finish(activity, ACTIVITY_SQL, in_transaction);
    ftk_clock_use(NULL, NULL);
    return logged;
}

static const char *
shown(const char *statement)
{
    static char text[ACTIVITY_TEXT_BYTES];
    struct activity *activity = first_open(0);

    CHECK_STR(statement_run(activity, statement, 5000, true), "");
    activity_statement(activity, text);
    activity_close(activity);
    return text;
}

static void
each_transaction_has_its_own_id(void)
{
    struct activity *activity = first_open(0);
    struct activity_view first, view;

    CHECK(activity_next(NULL, &view) == NULL);
    statement_run(activity, "BEGIN", 1, true);
    REQUIRE(activity_next(NULL, &first) == activity);
    statement_run(activity, "SELECT 1", 1, true);
    REQUIRE(activity_next(NULL, &view) == activity);
    CHECK(view.id == first.id && view.begun_ns == first.begun_ns && view.state_ns > first.state_ns);
    statement_run(activity, "COMMIT", 1, false);
    CHECK(activity_next(NULL, &view) == NULL);
    statement_run(activity, "BEGIN", 1, true);
    CHECK(activity_next(NULL, &view) == activity && view.id > first.id);
    activity_close(activity);
    CHECK(activity_next(NULL, &view) == NULL);
}

static void
statements_lose_their_literals_and_controls(void)
{
    CHECK_STR(shown(""), "");
    CHECK_STR(shown("/*it's*/ SELECT\n\t'it''s', x'ab', 0xff, 1.5e3, ?2, :a1 -- note\nFROM t1"),
              "SELECT ?, x?, ?, ?.?, ?, :a1 FROM t1");
    CHECK_STR(shown("SELECT \"it's\", 'open"), "SELECT \"it's\", ?");
    CHECK_STR(shown("SELECT \"g\nh\x1b[2J\x7fi\xc2\x9bj\xe2\x80\xa8k\xffl\xc3\xa9\""),
              "SELECT \"g?h?[2J?i?j?k?l\xc3\xa9\"");
}

static void
a_statement_may_be_truncated_anywhere(void)
{
    static const char tail[] = " \xe2\x82\xac='zz''zz' /* zz */ \"\xe2\x82\xac\"";
    char statement[2 * ACTIVITY_TEXT_BYTES];

    for (size_t size = ACTIVITY_TEXT_BYTES - sizeof(tail); size <= ACTIVITY_TEXT_BYTES; size++) {
        memset(statement, 'a', size);
        memcpy(statement + size, tail, sizeof(tail));
        for (const char *at = shown(statement); *at != '\0'; at += ftk_utf8_bytes(at))
            REQUIRE(*at != 'z' && ftk_utf8_bytes(at) > 0);
    }
}

static void
only_slow_statements_are_logged_and_all_are_counted(void)
{
    struct latency_histogram before = {0}, after = {0};
    struct activity *activity = first_open(100);

    activity_latency_add(&before);
    CHECK_STR(statement_run(activity, "SELECT 1", 100, true),
              "slow statement: 100 ms, lock wait 0 ms, user ann at 127.0.0.1:9 on shop: SELECT ?");
    CHECK_STR(statement_run(activity, "SELECT 2", 99, true), "");
    activity_close(activity);
    CHECK_STR(logged, "");
    activity_latency_add(&after);
    CHECK(after.sum_us - before.sum_us == 199000);
}

TEST_MAIN("activity", TEST(each_transaction_has_its_own_id),
          TEST(statements_lose_their_literals_and_controls),
          TEST(a_statement_may_be_truncated_anywhere),
          TEST(only_slow_statements_are_logged_and_all_are_counted))
