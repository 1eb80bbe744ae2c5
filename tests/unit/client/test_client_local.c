/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of clients whose database is in the process. */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/client.h"
#include "client/sql/client_sql_page.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/thread.h"
#include "kiln_client.h"
#include "kiln_runtime.h"
#include "tests/support/test.h"

enum { THREADS = 4, ROUNDS = 12 };

#define MUST(call) REQUIRE_MSG((call) == KILN_OK, "%s", kiln_client_error()->text)
#define ENDLESS                                                                                    \
    "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n) SELECT max(x) FROM n"

static const kiln_client_call brief = {.size = sizeof(brief), .timeout_ms = 30};

/* Put the key "k" or, without a value, require it. */
static kiln_status
key_use(kiln_client *client, const char *value, const kiln_client_call *call)
{
    const char *const words[] = {value != NULL ? "KEYPUT" : "KEYEXPECT", "keys", "k",
                                 value != NULL ? value : "PRESENT"};
    kiln_client_batch *batch;
    kiln_status status = kiln_client_batch_new(&batch);

    if (status != KILN_OK)
        return status;
    (void)kiln_client_batch_words(batch, 4, words, NULL);
    status = kiln_client_transact(client, batch, call, NULL);
    kiln_client_batch_free(batch);
    return status;
}

static kiln_client *
client_of(const char *target)
{
    kiln_client *client;

    MUST(kiln_client_open(target, NULL, &client));
    return client;
}

static kiln_client *
created(const char *name)
{
    kiln_client *client = client_of(test_path(name));

    MUST(kiln_client_create(client, 0, 0));
    return client;
}

static kiln_client *
attached(kiln_durability durability, kiln_db **db_out)
{
    const kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .durability = durability, .lazy_ms = 600000};
    kiln_client *client;

    REQUIRE_OK(kiln_open(test_path("db"), &options, db_out));
    MUST(kiln_client_attach(*db_out, NULL, &client));
    return client;
}

static void
a_mistyped_address_is_no_directory(void)
{
    static const char *const targets[] = {"kiln:/x",     "host:7379/shop", "KILN://h:1/x",
                                          "http://h/x",  "kiln//h:1/x",    "h:1,g:2/x",
                                          "/a/kiln://x", "kiln:"};
    kiln_client *client;

    for (size_t i = 0; i < sizeof(targets) / sizeof(targets[0]); i++) {
        CHECK_STATUS(kiln_client_open(targets[i], NULL, &client), KILN_INVALID);
        CHECK_HAS(kiln_client_error()->text, "\"./\"");
    }
    CHECK_STATUS(kiln_client_open("", NULL, &client), KILN_INVALID);
    CHECK_STATUS(kiln_client_open(NULL, NULL, &client), KILN_INVALID);
    CHECK_STATUS(kiln_client_attach(NULL, NULL, &client), KILN_INVALID);
}

static void
only_create_makes_the_directory_of_the_open(void)
{
    char *before = getcwd(NULL, 0);
    kiln_client *client;

    REQUIRE(chdir(test_dir()) == 0);
    client = client_of("./host:1");
    REQUIRE(before != NULL && chdir(before) == 0);
    free(before);
    CHECK_STATUS(key_use(client, "1", NULL), KILN_NOTFOUND);
    CHECK_STATUS(kiln_client_create(client, 2, 0), KILN_INVALID);
    CHECK(access(test_path("host:1"), F_OK) != 0);
    MUST(kiln_client_create(client, 0, 0));
    CHECK(access(test_path("host:1/data.kdb"), F_OK) == 0);
    MUST(kiln_client_drop(client));
    CHECK(access(test_path("host:1"), F_OK) != 0);
    kiln_client_close(client);
}

static void
clients_share_a_directory_under_any_name(void)
{
    kiln_client *early = client_of(test_path("db")), *first = created("db"), *linked;
    kiln_options alone = KILN_OPTIONS_INIT;
    kiln_db *db;

    REQUIRE(symlink(test_path("db"), test_path("link")) == 0);
    linked = client_of(test_path("link/"));
    MUST(key_use(first, "1", NULL));
    kiln_client_close(first);
    MUST(key_use(linked, NULL, NULL));
    MUST(key_use(early, NULL, NULL));
    MUST(kiln_client_drop(early));
    CHECK_STATUS(key_use(linked, NULL, NULL), KILN_NOTFOUND);
    MUST(kiln_client_create(early, 0, 0));
    CHECK_STATUS(key_use(linked, NULL, NULL), KILN_CONFLICT);
    kiln_client_close(early);
    CHECK_STATUS(kiln_open(test_path("db"), NULL, &db), KILN_INUSE);
    kiln_client_close(linked);

    REQUIRE_OK(kiln_open(test_path("db"), NULL, &db));
    first = client_of(test_path("db"));
    MUST(key_use(first, "2", NULL));
    kiln_client_close(first);
    CHECK_OK(kiln_close(db));

    alone.flags = KILN_NO_MONITOR;
    REQUIRE_OK(kiln_open(test_path("db"), &alone, &db));
    CHECK_STATUS(kiln_client_open(test_path("db"), NULL, &first), KILN_INUSE);
    CHECK_HAS(kiln_client_error()->text, "kiln_client_attach");
    CHECK_OK(kiln_close(db));
}

static void
a_drop_removes_only_its_own_database(void)
{
    kiln_client *moved = created("db"), *other;

    REQUIRE(rename(test_path("db"), test_path("old")) == 0);
    other = created("db");
    REQUIRE(mkdir(test_path("db/notes"), 0700) == 0);
    CHECK_STATUS(kiln_client_drop(moved), KILN_STATE);
    MUST(key_use(other, "1", NULL));
    MUST(kiln_client_drop(other));
    CHECK(access(test_path("db/notes"), F_OK) == 0 && access(test_path("db/data.kdb"), F_OK) != 0);
    MUST(key_use(moved, "1", NULL));
    kiln_client_close(moved);
    kiln_client_close(other);
}

/* Its result has three pages. */
static kiln_client_cursor *
long_cursor(kiln_client *client)
{
    kiln_client_cursor *cursor;

    MUST(kiln_client_sql_open(client, "SELECT zeroblob(600000) FROM (VALUES (1), (2), (3), (4))",
                              NULL, 0, NULL, &cursor));
    return cursor;
}

static kiln_status
page_skip(kiln_client_cursor *cursor)
{
    kiln_reply *page;
    kiln_status status = kiln_client_sql_next(cursor, &page);

    kiln_client_reply_free(page);
    return status;
}

static void
a_typed_page_has_values_and_outlives_its_client(void)
{
    const kiln_client_call call = {.size = sizeof(call),
                                   .flags = KILN_CLIENT_WRITE | CLIENT_SQL_TYPED};
    const char *const texts[] = {"INSERT INTO t VALUES (0.1, 'ab', '1971-01-01') RETURNING *",
                                 "SELECT * FROM t"};
    kiln_client *client = created("db");
    kiln_reply *replies[2];

    MUST(
        kiln_client_sql(client, "CREATE TABLE t(x REAL, s TEXT, at INSTANT)", NULL, 0, NULL, NULL));
    for (size_t i = 0; i < 2; i++) {
        kiln_client_cursor *cursor;

        MUST(kiln_client_sql_open(client, texts[i], NULL, 0, &call, &cursor));
        MUST(kiln_client_sql_next(cursor, &replies[i]));
        kiln_client_sql_close(cursor);
    }
    kiln_client_close(client);
    for (size_t i = 0; i < 2; i++) {
        const struct client_sql_page *page = (const void *)replies[i];
        const kiln_datum *at = &page->values[2];

        REQUIRE(page->width == 3 && page->row_count == 1);
        CHECK(!page->has_more && page->changes == (i == 0) && page->values[0].real == 0.1);
        CHECK_STR(page->values[1].data, "ab");
        CHECK_STR(page->names[2].data, "at");
        CHECK_STR(page->types[2].data, "DATETIME TEXT");
        if (i == 0)
            CHECK_STR(at->data, "1971-01-01 00:00:00");
        else
            CHECK(at->type == KILN_DATETIME && at->integer == INT64_C(365) * 86400 * 1000000);
        kiln_client_reply_free(replies[i]);
    }
}

static void
a_drop_ends_the_open_cursors(void)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = 2000};
    kiln_client *client = created("db"), *dropper;
    kiln_client_cursor *cursor = long_cursor(client), *unread = long_cursor(client);

    MUST(kiln_client_open(test_path("db"), &options, &dropper));
    MUST(kiln_client_sql(client, "CREATE TABLE t(a INT); DROP TABLE t", NULL, 0, NULL, NULL));
    MUST(page_skip(cursor));
    MUST(page_skip(cursor));
    MUST(kiln_client_drop(dropper));
    MUST(kiln_client_create(dropper, 0, 0));
    CHECK_STATUS(page_skip(cursor), KILN_NOTFOUND);
    CHECK_HAS(kiln_client_error()->text, "dropped");
    CHECK_STATUS(page_skip(cursor), KILN_STATE);
    kiln_client_sql_close(cursor);
    kiln_client_sql_close(unread);
    kiln_client_close(dropper);
    kiln_client_close(client);
}

static void
a_closed_client_lives_until_its_last_cursor_closes(void)
{
    kiln_client *client = created("db");
    kiln_client_cursor *cursor = long_cursor(client);
    kiln_db *db;

    kiln_client_close(client);
    for (int n = 0; n < 2; n++)
        MUST(page_skip(cursor));
    kiln_client_sql_close(cursor);
    REQUIRE_OK(kiln_open(test_path("db"), NULL, &db));
    CHECK_OK(kiln_close(db));
}

struct racer {
    struct ftk_thread thread;
    kiln_client *shared;
    const char *path;
    kiln_status wrong;
};

static void
racer_expect(struct racer *racer, kiln_status status, kiln_status also)
{
    if (status != KILN_OK && status != also)
        racer->wrong = status;
}

static void
racer_run(void *context)
{
    struct racer *racer = context;

    for (int round = 0; round < ROUNDS; round++) {
        kiln_client_cursor *cursor;
        kiln_client *own;

        racer_expect(racer, kiln_client_open(racer->path, NULL, &own), KILN_OK);
        if (own == NULL)
            return;
        racer_expect(racer, kiln_client_create(own, 0, 0), KILN_EXISTS);
        racer_expect(racer, key_use(own, "1", NULL), KILN_NOTFOUND);
        if (racer->shared != NULL)
            racer_expect(racer, key_use(racer->shared, "2", NULL), KILN_NOTFOUND);
        (void)kiln_client_sql_open(own, "SELECT zeroblob(1100000) FROM (VALUES (1), (2))", NULL, 0,
                                   NULL, &cursor);
        for (int page = 0; cursor != NULL && page < 2; page++)
            racer_expect(racer, page_skip(cursor), page == 0 ? KILN_OK : KILN_NOTFOUND);
        if (round % 4 == 3)
            racer_expect(racer, kiln_client_drop(racer->shared != NULL ? racer->shared : own),
                         KILN_NOTFOUND);
        kiln_client_sql_close(cursor);
        kiln_client_close(own);
    }
}

static void
threads_open_create_drop_and_close_together(void)
{
    kiln_client *shared = client_of(test_path("db"));
    struct racer racers[THREADS];

    for (int n = 0; n < THREADS; n++) {
        racers[n] = (struct racer){.shared = n % 2 ? shared : NULL, .path = test_path("db")};
        REQUIRE_OK(ftk_thread_start(&racers[n].thread, "racer", racer_run, &racers[n]));
    }
    for (int n = 0; n < THREADS; n++) {
        ftk_thread_join(&racers[n].thread);
        CHECK_OK(racers[n].wrong);
    }
    kiln_client_close(shared);
}

/* The callback runs during a call, which the drop must wait for. */
static int
drop_and_interrupt(void *client)
{
    CHECK_STATUS(kiln_client_drop(client), KILN_TIMEOUT);
    return 1;
}

static int
interrupt(void *count)
{
    return ++*(int *)count;
}

static void
a_change_of_the_schema_keeps_the_interrupt_callback(void)
{
    kiln_client *client = created("db");
    kiln_client_cursor *cursor;
    int count = 0;

    kiln_interrupt_set(interrupt, &count);
    CHECK(kiln_client_sql_open(client, "CREATE TEMP TABLE t(a)", NULL, 0, NULL, &cursor) !=
          KILN_OK);
    CHECK(ftk_interrupt_is_set());
    MUST(kiln_client_sql(client, "CREATE TABLE t(a)", NULL, 0, NULL, NULL));
    CHECK(ftk_interrupt_is_set());
    kiln_interrupt_set(NULL, NULL);
    kiln_client_close(client);
}

static void
a_call_can_be_interrupted_and_delays_a_drop(void)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = 300};
    kiln_client *client = created("db"), *dropper;
    int count = 0;

    MUST(kiln_client_open(test_path("db"), &options, &dropper));
    kiln_interrupt_set(drop_and_interrupt, dropper);
    CHECK_STATUS(kiln_client_sql(client, ENDLESS, NULL, 0, NULL, NULL), KILN_CANCELED);
    kiln_interrupt_set(interrupt, &count);
    for (int n = 1; n <= 2; n++) { /* the first call must have restored the callback */
        CHECK_STATUS(kiln_client_sql(client, ENDLESS, NULL, 0, NULL, NULL), KILN_CANCELED);
        CHECK_EQ(count, n);
    }
    kiln_interrupt_set(NULL, NULL);
    MUST(key_use(dropper, "1", &(kiln_client_call){.size = sizeof(brief), .timeout_ms = 60000}));
    kiln_client_close(dropper);
    kiln_client_close(client);
}

struct nesting {
    kiln_client *client; /* its timeout is longer than the time between two polls */
    int count;
};

static int
query_and_interrupt(void *context)
{
    struct nesting *nesting = context;

    if (++nesting->count == 1)
        CHECK_STATUS(kiln_client_sql(nesting->client, ENDLESS, NULL, 0, NULL, NULL), KILN_TIMEOUT);
    return 1;
}

static void
a_call_in_the_interrupt_callback_does_not_poll_it(void)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = 300};
    kiln_client *client = created("db");
    struct nesting nesting = {0};

    MUST(kiln_client_open(test_path("db"), &options, &nesting.client));
    kiln_interrupt_set(query_and_interrupt, &nesting);
    CHECK_STATUS(kiln_client_sql(client, ENDLESS, NULL, 0, NULL, NULL), KILN_CANCELED);
    CHECK_EQ(nesting.count, 1);
    nesting.count = 0;
    CHECK_STATUS(ftk_interrupt_check(), FTK_CANCELED); /* as a wait in the engine polls it */
    CHECK_EQ(nesting.count, 1);
    kiln_interrupt_set(NULL, NULL);
    kiln_client_close(nesting.client);
    kiln_client_close(client);
}

/* The limit of a row does not depend on the rows before it. */
static void
a_large_row_may_follow_others_in_a_page(void)
{
    const char *text = "SELECT zeroblob(column1), zeroblob(column1), zeroblob(column1) "
                       "FROM (VALUES (300000), (2700000), (2900000))";
    kiln_client *client = created("db");
    kiln_client_cursor *cursor;

    MUST(kiln_client_sql_open(client, text, NULL, 0, NULL, &cursor));
    MUST(page_skip(cursor));
    CHECK_STATUS(page_skip(cursor), KILN_TOOBIG);
    kiln_client_sql_close(cursor);
    CHECK_STATUS(kiln_client_sql(client, text, NULL, 0, NULL, NULL), KILN_TOOBIG);
    CHECK_HAS(kiln_client_error()->text, "kiln_client_sql_open");
    kiln_client_close(client);
}

/* It outlasts a node's limit for a request, and stops the call when it is polled again. */
static int
dawdle(void *calls)
{
    if (++*(int *)calls == 1)
        ftk_clock_sleep_ns(UINT64_C(5050000000));
    return *(int *)calls > 1;
}

static void
only_the_timeout_limits_a_call(void)
{
    kiln_client *client = created("db");
    int calls = 0;

    kiln_interrupt_set(dawdle, &calls);
    CHECK_STATUS(kiln_client_sql(client, ENDLESS, NULL, 0, NULL, NULL), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    kiln_client_close(client);
}

/* Also: each statement takes its own values, and a replaced row reports its id. */
static void
a_late_write_has_no_effect(void)
{
    const kiln_item values[] = {{.type = KILN_INT, .integer = 7}, {.type = KILN_INT, .integer = 3}};
    kiln_client *client = created("db");
    kiln_reply *reply;

    MUST(kiln_client_sql(client, "CREATE TABLE t(id INTEGER PRIMARY KEY)", NULL, 0, NULL, NULL));
    MUST(kiln_client_sql(client, "INSERT INTO t VALUES (?); INSERT INTO t VALUES (?)", values, 2,
                         NULL, NULL));
    CHECK_STATUS(kiln_client_sql(client, "DELETE FROM t; " ENDLESS, NULL, 0, &brief, NULL),
                 KILN_TIMEOUT);
    MUST(kiln_client_sql(client, "REPLACE INTO t VALUES (?); SELECT sum(id) * ? FROM t", values, 2,
                         NULL, &reply));
    CHECK_EQ(client_reply_find(&reply->elements[0], "last_id")->integer, 7);
    CHECK_EQ(client_reply_find(&reply->elements[1], "rows")->elements[0].elements[0].integer, 30);
    kiln_client_reply_free(reply);
    kiln_client_close(client);
}

/* Each batch reads the table's definition, to find its INTEGER PRIMARY KEY. */
static void
batches_on_a_sql_table_keep_no_memory(void)
{
    const char *const words[] = {"ADD", "t", "{}"};
    kiln_client *client = created("db");
    kiln_client_batch *batch;
    sqlite3_int64 before = 0;

    MUST(kiln_client_sql(client, "CREATE TABLE t(id INTEGER PRIMARY KEY)", NULL, 0, NULL, NULL));
    MUST(kiln_client_batch_new(&batch));
    MUST(kiln_client_batch_words(batch, 3, words, NULL));
    for (unsigned round = 0; round < ROUNDS; round++) {
        MUST(kiln_client_transact(client, batch, NULL, NULL));
        before = round == 0 ? sqlite3_memory_used() : before;
    }
    CHECK_EQ(sqlite3_memory_used(), before);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
}

static void
the_timeout_ends_waits_and_work(void)
{
    const kiln_client_call at_node = {
        .size = sizeof(at_node), .flags = KILN_CLIENT_STALE, .node = "a:1"};
    kiln_db *db;
    kiln_client *client = attached(KILN_FULL, &db);
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    CHECK_STATUS(key_use(client, "1", &brief), KILN_TIMEOUT);
    CHECK_STATUS(key_use(client, NULL, NULL), KILN_CONFLICT);
    kiln_txn_abort(txn);
    CHECK_STATUS(kiln_client_sql(client, ENDLESS, NULL, 0, &brief, NULL), KILN_TIMEOUT);
    CHECK_HAS(kiln_client_error()->text, "the call's timeout");
    CHECK_STATUS(key_use(client, NULL, &at_node), KILN_INVALID);
    kiln_client_close(client);
    CHECK_OK(kiln_close(db));
}

/* The database's own commits would not wait for the sync that fails here. */
static void
a_write_is_synced_or_in_doubt(void)
{
    kiln_db *db;
    kiln_client *client = attached(KILN_LAZY, &db);

    MUST(key_use(client, "1", NULL));
    ftk_fault_arm(FTK_FAULT_SYNC, 1, UINT32_MAX);
    CHECK_STATUS(key_use(client, "2", NULL), KILN_IN_DOUBT);
    ftk_fault_disarm();
    CHECK_STATUS(key_use(client, "3", NULL), KILN_FAILED);
    kiln_client_close(client);
    (void)kiln_close(db);
}

static void
the_two_last_errors_stay_apart(void)
{
    kiln_client *client = created("db");
    kiln_client_cursor *cursor;
    kiln_db *db;

    CHECK_STATUS(kiln_open(test_path("none"), NULL, &db), KILN_NOTFOUND);
    CHECK_STATUS(kiln_client_sql(client, "SELEKT", NULL, 0, NULL, NULL), KILN_INVALID);
    CHECK_STATUS(kiln_client_sql_open(client, "SELEKT", NULL, 0, NULL, &cursor), KILN_INVALID);
    CHECK_STATUS(kiln_client_create(client, 0, 0), KILN_EXISTS);
    CHECK_STATUS(key_use(client, NULL, NULL), KILN_CONFLICT);
    kiln_client_close(client);
    CHECK_EQ(kiln_error_last()->status, KILN_NOTFOUND);
    CHECK_HAS(kiln_error_last()->text, "none");
    CHECK_STATUS(kiln_cache_limit(1), KILN_INVALID);
    CHECK_EQ(kiln_client_error()->status, KILN_CONFLICT);
    CHECK_HAS(kiln_client_error()->text, "KEYEXPECT");
}

static bool
child_opens_its_own_client(const char *path)
{
#ifdef __SANITIZE_THREAD__
    /* The open starts threads, and TSan ends a child that reuses the stack of a parent's thread. */
    (void)path;
    return true;
#else
    kiln_client *own;
    bool works =
        kiln_client_open(path, NULL, &own) == KILN_OK && key_use(own, "2", NULL) == KILN_OK;

    kiln_client_close(own);
    return works;
#endif
}

static void
a_forked_child_cannot_use_the_parents_database(void)
{
    kiln_client *client = created("db");
    kiln_client_cursor *cursor = long_cursor(client);
    const char *path = test_path("db");
    int status = -1;
    pid_t child = fork();

    if (child == 0) {
        bool refused = key_use(client, "1", NULL) == KILN_STATE &&
                       kiln_client_drop(client) == KILN_STATE && page_skip(cursor) == KILN_STATE;
        bool joined = child_opens_its_own_client(path);

        kiln_client_sql_close(cursor);
        kiln_client_close(client);
        _exit(!refused || !joined);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    MUST(page_skip(cursor));
    MUST(page_skip(cursor));
    kiln_client_sql_close(cursor);
    MUST(key_use(client, "1", NULL));
    kiln_client_close(client);
}

/* A read never fails with a doubt, and leaks nothing. */
static ftk_status
read_try(void *path)
{
    kiln_client_cursor *cursor = NULL;
    kiln_client *client;
    kiln_status status = kiln_client_open(path, NULL, &client);

    if (status == KILN_OK)
        status = key_use(client, NULL, NULL);
    if (status == KILN_OK)
        status = kiln_client_sql_open(client, "SELECT 'a', 0.5", NULL, 0, NULL, &cursor);
    CHECK(status == KILN_OK || status == KILN_NOMEM);
    kiln_client_sql_close(cursor);
    kiln_client_close(client);
    return status;
}

static void
a_read_survives_each_failed_allocation(void)
{
    kiln_client *client = created("db");
    char *path = strdup(test_path("db"));

    MUST(key_use(client, "1", NULL));
    test_each_fault(FTK_FAULT_ALLOC, read_try, path);
    kiln_client_close(client);
    free(path);
}

static void
a_packed_row_is_an_array_of_values(void)
{
    static const char printed[] = "*5\r\n$1\r\na\r\n:-7\r\n,0.1\r\n_\r\n=5\r\nbin:\n\r\n";
    static const char late[] = "/*within 9*//*packed_rows*/SELECT 1";
    static const uint8_t truncated[] = {'=', '5', '\r',        '\n', 'r', 'o',
                                        'w', ':', KILN_DOUBLE, '\r', '\n'};
    kiln_client *client = created("db");
    struct ftk_buffer bytes = {0};
    kiln_reply *reply;

    MUST(kiln_client_sql(client, "/*packed_rows*/SELECT 'a', -7, 0.1, NULL, x'0a'", NULL, 0, NULL,
                         &reply));
    const kiln_reply *row = client_reply_find(reply->elements, "rows")->elements;

    CHECK_STR(row->elements[0].data, "a");
    CHECK(row->elements[2].real == 0.1 && row->elements[2].size == 0);
    client_reply_write(row, (struct resp_out){&bytes, true});
    CHECK(bytes.size == strlen(printed) && memcmp(bytes.bytes, printed, bytes.size) == 0);
    ftk_buffer_release(&bytes);
    kiln_client_reply_free(reply);
    MUST(kiln_client_sql(client, late, NULL, 0, NULL, &reply));
    CHECK(client_reply_find(reply->elements, "types") != NULL);
    kiln_client_reply_free(reply);
    CHECK(client_reply_parse((struct ftk_span){truncated, sizeof(truncated)}, &reply) ==
          FTK_CORRUPT);
    kiln_client_close(client);
}

static ftk_status
text_parse(const char *text, size_t size, kiln_reply **reply_out)
{
    return client_reply_parse((struct ftk_span){(const uint8_t *)text, size}, reply_out);
}

static void
a_reply_is_parsed_only_if_it_is_complete_and_valid(void)
{
    static const char whole[] = "*9\r\n:0\r\n:999999999999999999\r\n:9223372036854775807\r\n"
                                ":-9223372036854775808\r\n$0\r\n\r\n$10\r\n0123456789\r\n"
                                "=5\r\nbin:x\r\n%1\r\n+a\r\n_\r\n*0\r\n";
    static const char *const malformed[] = {":01\r\n",
                                            ":\r\n",
                                            ":1x\r\n",
                                            "=3\r\nbin\r\n",
                                            "?1\r\n",
                                            ":9223372036854775808\r\n",
                                            "$9223372036854775807\r\n",
                                            "%9223372036854775807\r\n"};
    struct ftk_buffer bytes = {0};
    kiln_reply *reply;

    MUST(text_parse(whole, strlen(whole), &reply));
    client_reply_write(reply, (struct resp_out){&bytes, true});
    CHECK(bytes.size == strlen(whole) && memcmp(bytes.bytes, whole, bytes.size) == 0);
    ftk_buffer_release(&bytes);
    kiln_client_reply_free(reply);
    for (size_t size = 0; size < strlen(whole); size++)
        CHECK(text_parse(whole, size, &reply) == FTK_CORRUPT);
    for (size_t i = 0; i < sizeof(malformed) / sizeof(malformed[0]); i++)
        CHECK(text_parse(malformed[i], strlen(malformed[i]), &reply) == FTK_CORRUPT);
}

TEST_MAIN("client_local", TEST(a_reply_is_parsed_only_if_it_is_complete_and_valid),
          TEST(a_packed_row_is_an_array_of_values), TEST(a_mistyped_address_is_no_directory),
          TEST(only_create_makes_the_directory_of_the_open),
          TEST(clients_share_a_directory_under_any_name),
          TEST(a_drop_removes_only_its_own_database), TEST(a_drop_ends_the_open_cursors),
          TEST(a_closed_client_lives_until_its_last_cursor_closes),
          TEST(a_large_row_may_follow_others_in_a_page), TEST(only_the_timeout_limits_a_call),
          TEST(a_typed_page_has_values_and_outlives_its_client), TEST(a_late_write_has_no_effect),
          TEST(batches_on_a_sql_table_keep_no_memory),
          TEST(threads_open_create_drop_and_close_together),
          TEST(a_change_of_the_schema_keeps_the_interrupt_callback),
          TEST(a_call_can_be_interrupted_and_delays_a_drop),
          TEST(a_call_in_the_interrupt_callback_does_not_poll_it),
          TEST(the_timeout_ends_waits_and_work), TEST(a_write_is_synced_or_in_doubt),
          TEST(the_two_last_errors_stay_apart),
          TEST(a_forked_child_cannot_use_the_parents_database),
          TEST(a_read_survives_each_failed_allocation))
