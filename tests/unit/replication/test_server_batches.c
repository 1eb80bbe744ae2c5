/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_server_batches.c -- batches that share a transaction. */
#include <stdio.h>
#include <string.h>

#include "batch/batch.h"
#include "tests/support/test.h"

enum { BATCHES_MAX = 8, ARGUMENTS_MAX = 16 };

struct run {
    struct batch batches[BATCHES_MAX];
    struct ftk_span arguments[BATCHES_MAX][ARGUMENTS_MAX];
    struct ftk_buffer replies[BATCHES_MAX];
    size_t count;
};

/* The arguments are separated by spaces. */
static struct batch *
run_add(struct run *run, const char *text)
{
    size_t n = run->count++;
    struct batch *batch = &run->batches[n];

    *batch = (struct batch){.arguments = run->arguments[n], .out = {&run->replies[n], false}};
    for (size_t size; *text != 0; text += size + (text[size] == ' ')) {
        size = strcspn(text, " ");
        run->arguments[n][batch->count++] = (struct ftk_span){(const uint8_t *)text, size};
    }
    CU_ASSERT_FATAL(batch_check(batch, batch->out));
    if (n > 0)
        run->batches[n - 1].next = batch;
    return batch;
}

static bool
reply_begins(const struct run *run, size_t n, const char *text)
{
    return run->replies[n].size >= strlen(text) &&
           memcmp(run->replies[n].bytes, text, strlen(text)) == 0;
}

static void
run_release(struct run *run)
{
    while (run->count > 0)
        ftk_buffer_release(&run->replies[--run->count]);
}

static bool
alone(kiln_db *db, const char *text, const char *reply)
{
    struct run run = {0};
    const struct batch *batch = run_add(&run, text);
    bool equal;

    batch_run(batch, db, batch->out);
    equal = reply_begins(&run, 0, reply);
    run_release(&run);
    return equal;
}

static kiln_db *
db_open(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = NULL;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    CU_ASSERT_FATAL(kiln_open("batches", &options, &db) == KILN_OK);
    CU_ASSERT_FATAL(alone(db, "CONTAINER c FIELD n int UNIQUE c i n PUT c 1 {\"n\":1}", "*4"));
    return db;
}

static void
a_failed_batch_leaves_the_others(void)
{
    kiln_db *db = db_open();
    struct run run = {0};

    run_add(&run, "PUT c 2 {\"n\":2}");
    run_add(&run, "EXPECT c 2 ABSENT PUT c 3 {\"n\":3}");
    run_add(&run, "PUT c 4 {\"n\":4,\"new\":1} EXPECT c 9 PRESENT");
    run_add(&run, "ADD c {\"$id\":5,\"n\":1}"); /* the next batch must not hide the duplicate */
    run_add(&run, "DELETE c 1");
    run_add(&run, "EXPECT c 4 ABSENT PUT c 6 {\"n\":4} COUNT c");
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(reply_begins(&run, 0, "*1\r\n:1\r\n"));
    CU_ASSERT(reply_begins(&run, 1, "-CONFLICT operation 1"));
    CU_ASSERT(reply_begins(&run, 2, "-CONFLICT operation 2"));
    CU_ASSERT(reply_begins(&run, 3, "-"));
    CU_ASSERT(reply_begins(&run, 4, "*1\r\n:1\r\n"));
    CU_ASSERT(reply_begins(&run, 5, "*3\r\n+OK\r\n:1\r\n:2\r\n"));
    CU_ASSERT(alone(db, "COUNT c EXPECT c 2 PRESENT EXPECT c 6 PRESENT", "*3\r\n:2\r\n"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
a_request_id_counts_within_the_run(void)
{
    kiln_db *db = db_open();
    struct run run = {0};

    for (int i = 0; i < 2; i++) {
        struct batch *batch = run_add(&run, "ADD c {\"n\":2}");

        batch->client = (struct ftk_span){(const uint8_t *)"me", 2};
        batch->sequence = 7;
    }
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(reply_begins(&run, 0, "*1\r\n:2\r\n") && reply_begins(&run, 1, "*1\r\n:2\r\n"));
    CU_ASSERT(alone(db, "COUNT c", "*1\r\n:2\r\n"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
large_replies_end_the_run(void)
{
    enum { TEXT_BYTES = BATCH_REPLY_MAX / 5 };
    static char put[TEXT_BYTES + 64];
    kiln_db *db = db_open();
    struct run run = {0};

    snprintf(put, sizeof(put), "PUT c 2 {\"n\":2,\"t\":\"%0*d\"}", TEXT_BYTES, 0);
    CU_ASSERT(alone(db, put, "*1"));
    run_add(&run, "DELETE c 8 GET c 2 GET c 2 GET c 2");
    run_add(&run, "DELETE c 9 GET c 2 GET c 2 GET c 2");
    run_add(&run, "DELETE c 1");
    CU_ASSERT(batch_run_together(run.batches, db) == &run.batches[2]);
    CU_ASSERT(reply_begins(&run, 1, "*4") && run.replies[2].size == 0);
    CU_ASSERT(alone(db, "EXPECT c 1 PRESENT", "*1"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
stopped_batches_leave_the_others(void)
{
    static const char endless[] = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) "
                                  "DELETE FROM c WHERE n < (SELECT count(*) FROM n)";
    static atomic_bool set = true;
    kiln_db *db = db_open();
    struct run run = {0};
    struct batch *sql;

    run_add(&run, "PUT c 2 {\"n\":2}")->revoked = &set;
    run_add(&run, "PUT c 3 {\"n\":3}")->canceled = &set;
    sql = run_add(&run, "DELETE c 1");
    run.arguments[2][0] = (struct ftk_span){(const uint8_t *)endless, strlen(endless)};
    sql->count = 1;
    sql->is_sql = true;
    sql->canceled = &set;
    run_add(&run, "EXPECT c 2 ABSENT EXPECT c 3 PRESENT DELETE c 1");
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(reply_begins(&run, 0, "-CANCELED") && reply_begins(&run, 1, "*1\r\n:1\r\n"));
    CU_ASSERT(reply_begins(&run, 2, "-CANCELED"));
    CU_ASSERT(reply_begins(&run, 3, "*3\r\n+OK\r\n+OK\r\n:1\r\n"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
a_reply_that_is_kept_is_also_kept_when_packed(void)
{
    static const char text[] =
        "/*packed_rows*/WITH RECURSIVE n(i) AS (SELECT 2 UNION ALL SELECT "
        "i + 1 FROM n LIMIT 8150) INSERT INTO c(n) SELECT i FROM n RETURNING 1.0";
    const struct ftk_span word = {(const uint8_t *)text, strlen(text)};
    struct batch sql = {.arguments = &word,
                        .count = 1,
                        .is_sql = true,
                        .client = {(const uint8_t *)"a", 1},
                        .sequence = 1};
    struct ftk_buffer reply = {0};
    kiln_db *db = db_open();

    CU_ASSERT_FATAL(batch_check(&sql, (struct resp_out){&reply, true}));
    batch_run(&sql, db, (struct resp_out){&reply, true});
    CU_ASSERT(reply.size > (size_t)2 * BATCH_KEPT_REPLY_MAX);
    ftk_buffer_release(&reply);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
a_full_disk_refuses_only_the_batches_that_add(void)
{
    static atomic_bool set = true;
    kiln_db *db = db_open();
    struct run run = {0};

    run_add(&run, "DELETE c 1 PUT c 2 {\"n\":2}")->full = &set;
    run_add(&run, "KEYPUT k a b");
    run_add(&run, "UNSET c 1 n DELETE c 1 DROPINDEX i DROPCONTAINER c");
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(reply_begins(&run, 0, "-OOM") && reply_begins(&run, 1, "-OOM"));
    CU_ASSERT(reply_begins(&run, 2, "*4"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
a_run_that_yields_returns_its_batches(void)
{
    struct batch_turn turn = {.yields = true};
    kiln_db *db = db_open();
    struct run run = {0};

    run_add(&run, "DELETE c 1")->turn = &turn;
    run_add(&run, "PUT c 2 {\"n\":2}");
    CU_ASSERT(batch_run_together(run.batches, db) == run.batches);
    CU_ASSERT(!turn.executes && run.replies[0].size == 0 && run.replies[1].size == 0);
    CU_ASSERT(alone(db, "EXPECT c 1 PRESENT EXPECT c 2 ABSENT", "*2"));
    turn.yields = false;
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(!turn.executes && alone(db, "EXPECT c 1 ABSENT EXPECT c 2 PRESENT", "*2"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

static void
a_stopped_batch_leaves_no_request_id(void)
{
    static atomic_bool set = true;
    kiln_db *db = db_open();
    struct run run = {0};

    for (int i = 0; i < 3; i++) {
        struct batch *batch = run_add(&run, "ADD c {\"n\":2}");

        batch->client = (struct ftk_span){(const uint8_t *)"me", 2};
        batch->sequence = 7;
        batch->revoked = i == 0 ? &set : NULL;
        batch->canceled = i < 2 ? &set : NULL;
    }
    CU_ASSERT(batch_run_together(run.batches, db) == NULL);
    CU_ASSERT(reply_begins(&run, 0, "-CANCELED"));
    CU_ASSERT(reply_begins(&run, 1, "*1\r\n:2\r\n") && reply_begins(&run, 2, "*1\r\n:2\r\n"));
    CU_ASSERT(alone(db, "COUNT c", "*1\r\n:2\r\n"));
    run_release(&run);
    CU_ASSERT(kiln_close(db) == KILN_OK);
}

TEST_MAIN("server_batches", TEST(a_failed_batch_leaves_the_others),
          TEST(a_request_id_counts_within_the_run), TEST(large_replies_end_the_run),
          TEST(stopped_batches_leave_the_others),
          TEST(a_reply_that_is_kept_is_also_kept_when_packed),
          TEST(a_full_disk_refuses_only_the_batches_that_add),
          TEST(a_run_that_yields_returns_its_batches), TEST(a_stopped_batch_leaves_no_request_id))
