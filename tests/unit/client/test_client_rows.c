/* SPDX-License-Identifier: Apache-2.0 */
/* Cursors on a database in the process.  bindings/python/tests/test_cursors.py has the clusters. */
#include <string.h>

#include "client/client_internal.h"
#include "ftk/clock.h"
#include "kiln_monitor.h"
#include "tests/support/test.h"

enum { ROWS = 50, PATIENCE_MS = 60000 };

#define MUST(call) REQUIRE_MSG((call) == KILN_OK, "%s", kiln_client_error()->text)
#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define MANY_PAGES "SELECT n, zeroblob(100000) FROM t"

static kiln_client_batch *
batch_of(const char *const *words)
{
    kiln_client_batch *batch;
    size_t count = 0;

    while (words[count] != NULL)
        count++;
    MUST(kiln_client_batch_new(&batch));
    MUST(kiln_client_batch_words(batch, count, words, NULL));
    return batch;
}

static kiln_status
rows_open(kiln_client *client, const char *const *words, kiln_client_rows **rows_out)
{
    kiln_client_batch *batch = batch_of(words);
    const kiln_status status = kiln_client_rows_open(client, batch, NULL, rows_out);

    kiln_client_batch_free(batch);
    return status;
}

static kiln_reply *
transact(kiln_client *client, const char *const *words)
{
    kiln_client_batch *batch = batch_of(words);
    kiln_reply *reply;

    MUST(kiln_client_transact(client, batch, NULL, &reply));
    kiln_client_batch_free(batch);
    return reply;
}

static void
fill(kiln_client *client)
{
    MUST(kiln_client_sql(client,
                         "CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER);"
                         "CREATE INDEX by_n ON t(n);"
                         "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 50)"
                         "INSERT INTO t SELECT i, i * 7 % 23 FROM s",
                         NULL, 0, NULL, NULL));
    for (char key[2] = "A"; key[0] < 'A' + ROWS; key[0]++)
        kiln_client_reply_free(transact(client, WORDS("KEYPUT", "keys", key, key)));
}

static kiln_client *
filled(void)
{
    kiln_client *client;

    MUST(kiln_client_open(test_path("db"), NULL, &client));
    MUST(kiln_client_create(client, 0, 0));
    fill(client);
    return client;
}

static void
rows_append(const kiln_reply *rows, struct ftk_buffer *bytes)
{
    for (size_t i = 0; i < rows->count; i++)
        client_reply_write(&rows->elements[i], (struct resp_out){bytes, true});
}

/* `whole` is the same operation with a limit that takes all rows. */
static void
pages_check(const char *const *paged, const char *const *whole, bool has_position)
{
    kiln_client *client = filled();
    kiln_reply *expected = transact(client, whole), *page = NULL;
    struct ftk_buffer wanted = {0}, found = {0};
    kiln_client_rows *rows;
    size_t pages = 0;

    rows_append(has_position ? &expected->elements->elements[1] : expected->elements, &wanted);
    MUST(rows_open(client, paged, &rows));
    MUST(kiln_client_sql(client, "DROP TABLE t", NULL, 0, NULL, NULL));
    kiln_client_reply_free(transact(client, WORDS("DROPCOLLECTION", "keys")));
    do {
        kiln_client_reply_free(page);
        MUST(kiln_client_rows_next(rows, &page));
        rows_append(client_reply_find(page, "rows"), &found);
    } while (client_reply_find(page, "more")->integer != 0 && ++pages <= ROWS);
    kiln_client_reply_free(page);
    CHECK(pages > 2);
    REQUIRE_EQ(found.size, wanted.size);
    CHECK_MEM(found.bytes, wanted.bytes, found.size);
    CHECK_STATUS(kiln_client_rows_next(rows, &page), KILN_STATE);
    kiln_client_rows_close(rows);
    kiln_client_reply_free(expected);
    ftk_buffer_release(&wanted);
    ftk_buffer_release(&found);
    MUST(kiln_client_drop(client));
    kiln_client_close(client);
}

static void
all_pages_are_the_state_of_the_open(void)
{
    static const char *const queries[] = {
        "{}", "{\"order\":[\"-id\"],\"offset\":7}", "{\"order\":[\"-n\"],\"offset\":2}",
        "{\"select\":[\"n\",\"count(*)\"],\"group\":[\"n\"],\"order\":[\"-count(*)\"]}"};

    pages_check(WORDS("SCAN", "t", "3", "5"), WORDS("SCAN", "t", "3", "99"), false);
    pages_check(WORDS("KEYRANGE", "keys", "(B", "+", "5"),
                WORDS("KEYRANGE", "keys", "(B", "+", "99"), false);
    pages_check(WORDS("KEYREVRANGE", "keys", "(B", "+", "4"),
                WORDS("KEYREVRANGE", "keys", "(B", "+", "99"), false);
    pages_check(WORDS("SEARCH", "by_n", "{}", "{\"n\":2}", "{}", "5", ""),
                WORDS("SEARCH", "by_n", "{}", "{\"n\":2}", "{}", "99", ""), true);
    pages_check(WORDS("ENTRIES", "by_n", "{}", "{}", "{}", "1", ""),
                WORDS("ENTRIES", "by_n", "{}", "{}", "{}", "99", ""), true);
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++)
        pages_check(WORDS("QUERY", "t", queries[i], "5", ""),
                    WORDS("QUERY", "t", queries[i], "99", ""), true);
}

static void
only_one_listing_operation_is_accepted(void)
{
    kiln_client *client = filled();
    kiln_client_rows *rows;

    CHECK_STATUS(rows_open(client, WORDS("COUNT", "t"), &rows), KILN_INVALID);
    CHECK_STATUS(rows_open(client, WORDS("SCAN", "t", "1", "5", "COUNT", "t"), &rows),
                 KILN_INVALID);
    CHECK_STATUS(rows_open(client, WORDS("SCAN", "t", "1", "0"), &rows), KILN_INVALID);
    CHECK_STATUS(rows_open(client, WORDS("SCAN", "none", "1", "5"), &rows), KILN_NOTFOUND);
    CHECK(rows == NULL);
    kiln_client_close(client);
}

static void
a_drop_ends_a_cursor(void)
{
    kiln_client *client = filled();
    kiln_client_rows *rows;
    kiln_reply *page;

    MUST(rows_open(client, WORDS("QUERY", "t", "{}", "5", ""), &rows));
    MUST(kiln_client_rows_next(rows, &page));
    kiln_client_reply_free(page);
    MUST(kiln_client_drop(client));
    MUST(kiln_client_create(client, 0, 0));
    fill(client);
    kiln_client_close(client);
    CHECK_STATUS(kiln_client_rows_next(rows, &page), KILN_NOTFOUND);
    kiln_client_rows_close(rows);
}

static uint64_t
readers_of(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof(stat)};

    REQUIRE_OK(kiln_stat_get(db, &stat));
    return stat.readers;
}

static void
an_unused_cursor_loses_its_snapshot(void)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_client_rows *rows, *kept;
    kiln_client_cursor *cursor;
    kiln_client *client;
    kiln_reply *page;
    kiln_db *db;

    REQUIRE_OK(kiln_open(test_path("db"), &options, &db));
    MUST(kiln_client_attach(db, NULL, &client));
    fill(client);
    MUST(rows_open(client, WORDS("SCAN", "t", "1", "5"), &kept));
    MUST(rows_open(client, WORDS("QUERY", "t", "{}", "5", ""), &rows));
    MUST(kiln_client_sql_open(client, MANY_PAGES, NULL, 0, NULL, &cursor));
    MUST(kiln_client_rows_next(rows, &page));
    kiln_client_reply_free(page);
    MUST(kiln_client_sql_next(cursor, &page));
    kiln_client_reply_free(page);
    CHECK_EQ(readers_of(db), 3);
    client__hold_idle_ms = 1;
    kiln_client_rows_keep(rows);
    kiln_client_sql_keep(cursor);
    client__hold_idle_ms = CURSOR_IDLE_MS;
    for (unsigned ms = 0; ms < PATIENCE_MS && readers_of(db) > 1; ms++)
        ftk_clock_sleep_ns(1000000);
    CHECK_EQ(readers_of(db), 1);
    CHECK_STATUS(kiln_client_rows_next(rows, &page), KILN_CONFLICT);
    CHECK_HAS(kiln_client_error()->text, CURSOR_IDLE_TEXT);
    CHECK_STATUS(kiln_client_sql_next(cursor, &page), KILN_CONFLICT);
    kiln_client_rows_close(kept);
    CHECK_EQ(readers_of(db), 0);
    kiln_client_rows_close(rows);
    kiln_client_sql_close(cursor);
    kiln_client_close(client);
    CHECK_STATUS(kiln_close(db), KILN_OK);
}

TEST_MAIN("client_rows", TEST(all_pages_are_the_state_of_the_open),
          TEST(only_one_listing_operation_is_accepted), TEST(a_drop_ends_a_cursor),
          TEST(an_unused_cursor_loses_its_snapshot))
