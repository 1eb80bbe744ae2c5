/* SPDX-License-Identifier: Apache-2.0 */
/* Queries and SQL over partitions on real nodes: pages, the gateway, and a node that is down. */
#include <stdio.h>
#include <string.h>

#include "kiln_client.h"
#include "tests/cluster/support/rig.h"

enum { PARTITIONS = 3, RECORDS = 200, FILLER_BYTES = 45000, TEXT_BYTES = 512 };
enum { COLUMNS = 1, ROWS = 3, MORE = 5, REQUESTS = 7, ROWS_RECEIVED = 9 }; /* in a page's map */

#define MUST(call) RIG_REQUIRE((call) == KILN_OK, "%s: %s", #call, kiln_client_error()->text)
#define REDIS(words)                                                                               \
    (rig_shell("redis-cli -p %s %s", strrchr(rig_node(0)->address, ':') + 1, words),               \
     rig_shell_output())

static kiln_client_batch *batch;

static kiln_reply *
batch_run(kiln_client *client)
{
    kiln_reply *reply;

    MUST(kiln_client_split(client, batch, NULL, &reply));
    kiln_client_batch_clear(batch);
    return reply;
}

/* Record n has the id n, and the kind n % 4. */
static kiln_client *
database_fill(const char *name, uint32_t partitions, uint32_t copies, int filler_bytes)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = RIG_PATIENCE_MS};
    static char json[FILLER_BYTES + TEXT_BYTES];
    kiln_client *client;

    (void)snprintf(json, sizeof(json), "kiln://%s/%s", rig_node(0)->address, name);
    MUST(kiln_client_open(json, &options, &client));
    MUST(kiln_client_create(client, partitions, copies));
    MUST(kiln_client_batch_words(batch, 2, (const char *[]){"CONTAINER", "t"}, NULL));
    kiln_client_reply_free(batch_run(client));
    for (int n = 1; n <= RECORDS; n++) {
        (void)snprintf(json, sizeof(json), "{\"kind\":%d,\"filler\":\"%0*d\"}", n % 4, filler_bytes,
                       0);
        MUST(kiln_client_batch_put(batch, "t", (uint64_t)n, json));
        if (n % 40 == 0)
            kiln_client_reply_free(batch_run(client));
    }
    return client;
}

/* Returns the number of pages. */
static int
cursor_check(kiln_client *client, size_t filler_bytes)
{
    const kiln_item after = {.type = KILN_INT, .integer = 2};
    kiln_client_cursor *cursor;
    int64_t id = after.integer;
    kiln_reply *page;
    int pages = 0;

    CHECK_STATUS(kiln_client_sql_open(client, "DELETE FROM t", NULL, 0, NULL, &cursor),
                 KILN_READONLY);
    MUST(kiln_client_sql_open(client, "SELECT rowid, filler FROM t WHERE rowid > ?", &after, 1,
                              NULL, &cursor));
    for (bool more = true; more; pages++) {
        MUST(kiln_client_sql_next(cursor, &page));
        CHECK_STR(page->elements[COLUMNS].elements[1].data, "filler");
        for (size_t i = 0; i < page->elements[ROWS].count; i++) {
            const kiln_reply *row = page->elements[ROWS].elements[i].elements;

            CHECK(row[0].integer == ++id && row[1].size == filler_bytes);
        }
        more = page->elements[MORE].integer != 0;
        kiln_client_reply_free(page);
    }
    CHECK_EQ(id, RECORDS);
    CHECK_STATUS(kiln_client_sql_next(cursor, &page), KILN_STATE);
    kiln_client_sql_close(cursor);
    return pages;
}

static void
query_check(kiln_client *client)
{
    const char *query =
        "{\"group\":[\"kind\"],\"select\":[\"kind\",\"count(*)\"],\"order\":[\"-max($id)\"]}";
    kiln_reply *first, *second;

    MUST(kiln_client_batch_query(batch, "t", query, 3, NULL, 0));
    first = batch_run(client);
    CHECK_STR(first->elements->elements[1].elements[0].data, "[0,50]");
    MUST(kiln_client_batch_query(batch, "t", query, 3, first->elements->elements->data,
                                 first->elements->elements->size));
    second = batch_run(client);
    CHECK(second->elements->elements[0].size == 0 && second->elements->elements[1].count == 1);
    CHECK_STR(second->elements->elements[1].elements[0].data, "[1,50]");
    kiln_client_reply_free(first);
    kiln_client_reply_free(second);
}

/* Only the partial counts travel. */
static kiln_status
count_take(kiln_client *client, uint32_t flags, uint32_t timeout_ms, int64_t *count_out)
{
    const kiln_client_call call = {.size = sizeof(call), .flags = flags, .timeout_ms = timeout_ms};
    kiln_client_cursor *cursor;
    kiln_reply *page = NULL;
    kiln_status status =
        kiln_client_sql_open(client, "SELECT count(*) FROM t", NULL, 0, &call, &cursor);

    if (status == KILN_OK && (status = kiln_client_sql_next(cursor, &page)) == KILN_OK) {
        *count_out = page->elements[ROWS].elements->elements->integer;
        CHECK_EQ(page->elements[ROWS_RECEIVED].integer, PARTITIONS);
        CHECK(page->elements[REQUESTS].integer >= PARTITIONS);
    }
    kiln_client_reply_free(page);
    kiln_client_sql_close(cursor);
    return status;
}

/* A stale read is repeated while its copies lag, but not after an error. */
static kiln_status
count_check(kiln_client *client, uint32_t flags, uint32_t timeout_ms)
{
    kiln_status status;
    int64_t count = 0;

    RIG_UNTIL((status = count_take(client, flags, timeout_ms, &count)) != KILN_OK ||
              count >= RECORDS || !(flags & KILN_CLIENT_STALE));
    CHECK(status != KILN_OK || count == RECORDS);
    return status;
}

/* The election timeout is long, so that a busy machine deposes no leader. */
static void
reads_cover_all_partitions_or_fail(void)
{
    kiln_client *plain, *single, *triple;

    rig_open((const char *const[]){"--forward", "yes", "--election", "2s", NULL});
    rig_form();
    MUST(kiln_client_batch_new(&batch));
    plain = database_fill("plain", 0, 0, 1);
    single = database_fill("single", PARTITIONS, 1, FILLER_BYTES);
    triple = database_fill("triple", PARTITIONS, 3, 1);
    CHECK_EQ(cursor_check(plain, 1), 1);
    CHECK(cursor_check(single, FILLER_BYTES) > 8);
    query_check(plain);
    query_check(single);
    CHECK_HAS(REDIS("KILN.SQL single 'SELECT * FROM t'"), "TOOBIG");
    CHECK_HAS(REDIS("KILN.SQL single 'SELECT sum(kind) FROM t'"), "rows\n300\n");
    CHECK_HAS(REDIS("KILN.SQL single 'DELETE FROM t WHERE rowid = 999'"), "changes\n0\n");
    CHECK_HAS(REDIS("KILN.TXN single QUERY t '{\"select\":[\"max($id)\"]}' 9 ''"), "[200]");
    CHECK_OK(count_check(single, 0, 0));

    rig_lose(2);
    CHECK_OK(count_check(triple, KILN_CLIENT_STALE, 0));
    CHECK_OK(count_check(triple, 0, 0));
    CHECK_STATUS(count_check(single, KILN_CLIENT_STALE, 300), KILN_TIMEOUT);
    kiln_client_close(plain);
    kiln_client_close(single);
    kiln_client_close(triple);
    kiln_client_batch_free(batch);
    rig_close();
}

TEST_MAIN("cluster_queries", TEST(reads_cover_all_partitions_or_fail))
