/* SPDX-License-Identifier: Apache-2.0 */
/* The change feed through the client: in a directory, and on a replicated database. */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "client/client_feed.h"
#include "protocol/feed_wire.h"
#include "replication/server/server_wait.h"
#include "tests/cluster/support/embedded.h"
#include "tests/cluster/support/rig.h"

enum { NODES = 3, TEXT_BYTES = 256, MANY = 3000, LARGE_BYTES = 8 << 20, READERS = 12 };

#define ADDRESS(place) (rig_node(place)->address)
#define MUST(call) RIG_REQUIRE((call) == KILN_OK, "%s: %s", #call, kiln_client_error()->text)

static kiln_client *client;
static kiln_client_call call = KILN_CLIENT_CALL_INIT;
static kiln_reply *reply;
static struct ftk_buffer shown;

static kiln_status
run(const char *text)
{
    const char *words[32];
    size_t sizes[32], count = 0;
    kiln_client_batch *batch;
    kiln_status status;

    for (; *text != 0; text += sizes[count] + (text[sizes[count]] == ' '), count++) {
        words[count] = text;
        sizes[count] = strcspn(text, " ");
    }
    MUST(kiln_client_batch_new(&batch));
    (void)kiln_client_batch_words(batch, count, words, sizes);
    kiln_client_reply_free(reply);
    status = kiln_client_transact(client, batch, NULL, &reply);
    kiln_client_batch_free(batch);
    return status;
}

/* Of the container "p" and the collection "k". */
static kiln_feed_options
options_of(uint32_t flags, const char *position)
{
    static const char *const names[] = {"p", "k"};

    return (kiln_feed_options){.size = sizeof(kiln_feed_options),
                               .flags = flags,
                               .containers = names,
                               .container_count = 1,
                               .collections = names + 1,
                               .collection_count = 1,
                               .position = position};
}

static kiln_client_feed *
feed_of(uint32_t flags, const char *position)
{
    const kiln_feed_options options = options_of(flags, position);
    kiln_client_feed *feed;

    MUST(kiln_client_feed_open(client, &options, &call, &feed));
    return feed;
}

static kiln_status
open_status(uint32_t flags, const char *position)
{
    const kiln_feed_options options = options_of(flags, position);
    kiln_client_feed *feed;
    kiln_status status = kiln_client_feed_open(client, &options, &call, &feed);

    kiln_client_feed_close(feed);
    return status;
}

static void
slice_show(const char *mark, kiln_slice slice)
{
    if (slice.data != NULL)
        ftk_buffer_printf(&shown, "%s%.*s", mark, (int)slice.size, (const char *)slice.data);
}

/* All changes up to the present.  A semicolon ends a commit. */
static const char *
drain(kiln_client_feed *feed)
{
    static const char *const types[] = {"", "insert", "update", "delete", "put", "schema", "ready"};
    const kiln_change *change;
    kiln_status status;

    ftk_buffer_clear(&shown);
    ftk_buffer_printf(&shown, "%s", "");
    while ((status = kiln_client_feed_next(feed, 0, &change)) == KILN_OK) {
        ftk_buffer_printf(&shown, "%s", types[change->type]);
        if (change->container != NULL)
            ftk_buffer_printf(&shown, " %s:%" PRIu64, change->container, change->id);
        if (change->collection != NULL)
            ftk_buffer_printf(&shown, " %s", change->collection);
        slice_show(":", change->key);
        slice_show("=", change->value);
        slice_show("<", change->old_value);
        ftk_buffer_printf(&shown, "%s", change->flags & KILN_CHANGE_LAST ? ";" : ",");
    }
    if (status != KILN_TIMEOUT)
        ftk_buffer_printf(&shown, "%s", kiln_status_name(status));
    return (const char *)shown.bytes;
}

static const kiln_reply *
row_member(const char *list, const char *name)
{
    const kiln_reply *rows;

    MUST(run("SCHEMA"));
    rows = client_reply_find(reply->elements, list);
    return rows != NULL ? client_reply_find(rows->elements, name) : NULL;
}

static void
settings_check(void)
{
    CHECK_STATUS(open_status(0, NULL), KILN_NOTFOUND);
    MUST(run("CONTAINER p KEYPUT k a 0 KEYFEED none OFF"));
    CHECK(row_member("containers", "feed") == NULL && row_member("feed", "bytes") == NULL);
    CHECK_STATUS(open_status(0, NULL), KILN_STATE);
    CHECK_STATUS(run("FEED p MAYBE"), KILN_INVALID);
    CHECK_STATUS(run("FEEDKEEP -1 0"), KILN_INVALID);
    CHECK_STATUS(run("KEYFEED kiln.requests ON"), KILN_INVALID);
    MUST(run("FEEDKEEP 7200 0"));
    CHECK_EQ(row_member("feed", "keep_seconds")->integer, 7200);
    MUST(run("FEED p OLD KEYFEED k ON KEYFEED other ON"));
    CHECK_STR(row_member("containers", "feed")->data, "old");
    CHECK_STR(row_member("collections", "feed")->data, "on");
    CHECK_STATUS(open_status(KILN_FEED_WITH_OLD, NULL), KILN_STATE);
    CHECK_STATUS(open_status(0, "nonsense"), KILN_INVALID);
    CHECK_STATUS(open_status(1024, NULL), KILN_INVALID);
    MUST(run("KEYFEED k OLD"));
}

static void
changes_check(void)
{
    kiln_client_feed *feed = feed_of(KILN_FEED_WITH_OLD, NULL), *second;
    char start[TEXT_BYTES], end[TEXT_BYTES];
    const kiln_change *change;

    snprintf(start, sizeof(start), "%s", kiln_client_feed_position(feed));
    CHECK_STR(drain(feed), "");
    MUST(run("PUT p 1 {\"n\":1} KEYPUT other x y KEYPUT k a 1"));
    CHECK_STATUS(run("KEYPUT k lost 1 KEYEXPECT k a ABSENT"), KILN_CONFLICT);
    MUST(run("PATCH p 1 {\"n\":2} KEYDELETE k a KEYPUT k b  KEYPUT other x z"));
    CHECK_STR(drain(feed), "insert p:1={\"$id\":1,\"n\":1},put k:a=1<0;"
                           "update p:1={\"$id\":1,\"n\":2}<{\"$id\":1,\"n\":1},delete k:a<1,"
                           "put k:b=;");
    snprintf(end, sizeof(end), "%s", kiln_client_feed_position(feed));
    MUST(run("KEYPUT other x y"));
    CHECK_STR(drain(feed), "");
    CHECK(strcmp(end, kiln_client_feed_position(feed)) != 0);
    kiln_client_feed_close(feed);

    /* The position moves only at the end of a commit, although the page has more. */
    feed = feed_of(0, start);
    MUST(kiln_client_feed_next(feed, 0, &change));
    CHECK(change->time_ns > 0 && client_feed_is_buffered(feed));
    CHECK_STR(kiln_client_feed_position(feed), start);
    MUST(kiln_client_feed_next(feed, 0, &change));
    second = feed_of(0, kiln_client_feed_position(feed));
    CHECK_STR(drain(second), "update p:1={\"$id\":1,\"n\":2},delete k:a,put k:b=;");
    kiln_client_feed_close(second);
    kiln_client_feed_close(feed);

    feed = feed_of(KILN_FEED_SNAPSHOT, NULL);
    CHECK_HAS(drain(feed), "insert p:1={\"$id\":1,\"n\":2}");
    CHECK_HAS((const char *)shown.bytes, "put k:b=");
    CHECK_HAS((const char *)shown.bytes, "ready;");
    MUST(run("DELETE p 1"));
    CHECK_STR(drain(feed), "delete p:1;");
    MUST(run("FEED p OFF"));
    CHECK_STR(drain(feed), "STATE");
    MUST(run("FEED p ON"));
    CHECK_STR(drain(feed), "GAP");
    CHECK_STR(drain(feed), "GAP");
    kiln_client_feed_close(feed);
}

/* One commit takes several pages. */
static void
large_commit_check(void)
{
    kiln_client_feed *feed = feed_of(0, NULL);
    char key[16], value[500] = {0}, start[TEXT_BYTES];
    const kiln_change *change;
    kiln_client_batch *batch;

    snprintf(start, sizeof(start), "%s", kiln_client_feed_position(feed));
    MUST(kiln_client_batch_new(&batch));
    for (int n = 0; n < MANY; n++)
        (void)kiln_client_batch_key_put(batch, "k", key, (size_t)sprintf(key, "%d", n), value,
                                        sizeof(value));
    MUST(kiln_client_transact(client, batch, NULL, NULL));
    kiln_client_batch_free(batch);
    for (int n = 0; n < MANY; n++) {
        RIG_REQUIRE(strcmp(kiln_client_feed_position(feed), start) == 0, "moved at %d", n);
        MUST(kiln_client_feed_next(feed, 0, &change));
        RIG_REQUIRE(strtol(change->key.data, NULL, 10) == n, "change %d is missing", n);
        RIG_REQUIRE((change->flags == KILN_CHANGE_LAST) == (n == MANY - 1), "flags of %d", n);
    }
    CHECK_STR(drain(feed), "");
    kiln_client_feed_close(feed);
}

/* A record that no reply can hold arrives in pieces. */
static void
large_record_check(void)
{
    const char *const name = "t";
    const kiln_feed_options options = {
        .size = sizeof(options), .containers = &name, .container_count = 1};
    const kiln_change *change;
    kiln_client_feed *feed;
    kiln_reply *result;

    MUST(kiln_client_sql(client, "CREATE TABLE t (v TEXT)", NULL, 0, NULL, &result));
    kiln_client_reply_free(result);
    MUST(run("FEED t ON"));
    MUST(kiln_client_feed_open(client, &options, &call, &feed));
    /* JSON needs six bytes for each of these characters. */
    MUST(kiln_client_sql(client,
                         "INSERT INTO t(rowid, v) VALUES (2, replace(hex(zeroblob(710000)), '0', "
                         "char(1)))",
                         NULL, 0, NULL, &result));
    kiln_client_reply_free(result);
    MUST(kiln_client_feed_next(feed, 0, &change));
    CHECK(change->value.size > LARGE_BYTES && strlen(change->value.data) == change->value.size);
    CHECK_HAS((const char *)change->value.data + change->value.size - 8, "\\u0001\"}");
    CHECK_STR(drain(feed), "");
    kiln_client_feed_close(feed);
}

/* A snapshot gets that record too, although its neighbour changes between any two requests. */
static void
large_item_check(void)
{
    const struct client_feed_query query = {.flags = KILN_FEED_SNAPSHOT,
                                            .sources = {.bytes = (uint8_t[]){"ct"}, .size = 3},
                                            .names = (const char *[]){"t"},
                                            .container_count = 1,
                                            .count = 1};
    struct client_feed_cursor cursor = {0};
    kiln_change change = {0};
    int large = 0;

    for (int n = 0; change.type != KILN_CHANGE_READY; n++) {
        struct ftk_span words[CLIENT_FEED_WORDS];
        struct client_request request = {
            .command = CLIENT_TXN, .arguments = words, .count = CLIENT_FEED_WORDS};
        struct client_call sending;
        uint32_t pinned;
        kiln_reply *result;

        RIG_REQUIRE(n < 6, "the snapshot does not advance");
        MUST(kiln_client_sql(client, "REPLACE INTO t(rowid, v) VALUES (1, random())", NULL, 0, NULL,
                             &result));
        kiln_client_reply_free(result);
        client_feed_cursor_ask(&query, &cursor, false, 1 << 18, 0, words);
        MUST(client__call_begin(client, &call, &sending, &pinned));
        MUST(client__map_take(&sending, UINT64_MAX));
        (void)client_send(&sending, &request, 1);
        client__map_release(&sending);
        MUST(client_feed_cursor_take(&query, &cursor, request.reply));
        kiln_client_reply_free(request.reply);
        while (client_feed_cursor_next(&query, &cursor, &change))
            large += change.value.size > LARGE_BYTES;
    }
    CHECK(large == 1 && cursor.has_more); /* the commits since the first piece */
    client_feed_cursor_release(&cursor);
}

static int
writes_once(void *context)
{
    if (++*(int *)context == 3)
        MUST(run("KEYPUT k late 1"));
    return 0;
}

static int
interrupts(void *context)
{
    return ++*(int *)context >= 3;
}

/* The interrupt callback runs while the reader waits. */
static void
wait_check(void)
{
    kiln_client_feed *feed = feed_of(0, NULL);
    const kiln_change *change;
    int calls = 0;

    CHECK_STATUS(kiln_client_feed_next(feed, 30, &change), KILN_TIMEOUT);
    kiln_interrupt_set(interrupts, &calls);
    CHECK_STATUS(kiln_client_feed_next(feed, UINT32_MAX, &change), KILN_CANCELED);
    calls = 0;
    kiln_interrupt_set(writes_once, &calls);
    MUST(kiln_client_feed_next(feed, UINT32_MAX, &change));
    kiln_interrupt_set(NULL, NULL);
    CHECK_STR((const char *)change->key.data, "late");
    kiln_client_feed_close(feed);
}

static void
client_begin(const char *target)
{
    const kiln_client_options options = {
        .size = sizeof(options), .timeout_ms = RIG_PATIENCE_MS, .connections_max = 32};

    MUST(kiln_client_open(target, &options, &client));
    MUST(kiln_client_create(client, 0, 0));
}

static void
client_end(void)
{
    kiln_client_reply_free(reply);
    reply = NULL;
    ftk_buffer_release(&shown);
    kiln_client_close(client);
    kiln_client_call_init(&call);
}

static void
program_run(const char *target)
{
    char old[TEXT_BYTES];
    kiln_client_feed *feed;

    client_begin(target);
    settings_check();
    changes_check();
    large_commit_check();
    large_record_check();
    large_item_check();
    wait_check();

    /* A position of the database's earlier life is past the end of the new feed. */
    feed = feed_of(0, NULL);
    snprintf(old, sizeof(old), "%s", kiln_client_feed_position(feed));
    MUST(kiln_client_drop(client));
    CHECK_STR(drain(feed), "NOTFOUND");
    MUST(kiln_client_create(client, 0, 0));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    CHECK_STR(drain(feed), "GAP");
    call.flags = KILN_CLIENT_STALE;
    CHECK_STATUS(open_status(0, old), KILN_GAP);
    client_end();
    CHECK_STR(kiln_client_feed_position(feed), old); /* it has kept its client */
    kiln_client_feed_close(feed);
}

static void
a_directory(void)
{
    program_run(test_path("shop.db"));
}

static const char *
url_of(int nodes)
{
    static char url[2 * TEXT_BYTES];

    snprintf(url, sizeof(url), "kiln://%s,%s,%s/shop", ADDRESS(0), ADDRESS(1 % nodes),
             ADDRESS(2 % nodes));
    return url;
}

/* The election timeout is long, so that a busy machine deposes no leader. */
static void
node_begin(void)
{
    static const char *const options[] = {"--election", "2s", NULL};

    rig_open(options);
    rig_found(0);
}

static void
a_replicated_database(void)
{
    node_begin();
    program_run(url_of(1));
    rig_close();
}

static void
both_kinds_of_reader_share_positions(void)
{
    kiln_feed_options options = options_of(0, NULL);
    const kiln_change *change;
    kiln_client_feed *remote;
    kiln_feed *feed;
    kiln_db *db;

    REQUIRE_OK(kiln_open(test_path("shop.db"),
                         &(kiln_options){.size = sizeof(kiln_options), .flags = KILN_CREATE}, &db));
    MUST(kiln_client_attach(db, NULL, &client));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    remote = feed_of(0, NULL);
    MUST(run("KEYPUT k a 1"));
    MUST(run("KEYPUT k b 2"));
    options.position = kiln_client_feed_position(remote);
    REQUIRE_OK(kiln_feed_open(db, &options, &feed));
    kiln_client_feed_close(remote);
    REQUIRE_OK(kiln_feed_next(feed, 0, &change));
    remote = feed_of(0, kiln_feed_position(feed));
    CHECK_STR(drain(remote), "put k:b=2;");
    kiln_client_feed_close(remote);
    kiln_feed_close(feed);
    client_end();
    CHECK_OK(kiln_close(db));
}

/* A secondary has only the writer's last checkpoint. */
static void
a_secondary_waits_for_its_refresh(void)
{
    kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .checkpoint_ms = UINT32_MAX};
    kiln_client_feed *feed, *lagging;
    kiln_client *writer;
    kiln_db *db, *secondary;

    REQUIRE_OK(kiln_open(test_path("shop.db"), &options, &db));
    MUST(kiln_client_attach(db, NULL, &client));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    REQUIRE_OK(kiln_checkpoint(db));
    options.flags = KILN_SECONDARY;
    REQUIRE_OK(kiln_open(test_path("shop.db"), &options, &secondary));
    MUST(run("KEYPUT k a 1"));
    feed = feed_of(0, NULL);
    MUST(run("KEYPUT k b 2"));
    writer = client;
    MUST(kiln_client_attach(secondary, NULL, &client));
    lagging = feed_of(0, kiln_client_feed_position(feed));
    CHECK_STR(drain(lagging), "");
    REQUIRE_OK(kiln_checkpoint(db));
    REQUIRE_OK(kiln_refresh(secondary));
    CHECK_STR(drain(lagging), "put k:b=2;");
    kiln_client_feed_close(lagging);
    kiln_client_feed_close(feed);
    kiln_client_close(writer);
    client_end();
    CHECK_OK(kiln_close(secondary));
    CHECK_OK(kiln_close(db));
}

/* ---- waiting on a node ---- */

static redisContext *
waiter_connect(const char *greeting)
{
    redisContext *connection;

    RIG_REQUIRE_OK(redis_connect(RIG_PATIENCE_MS, ADDRESS(0), &connection));
    freeReplyObject(redisCommand(connection, greeting, NULL));
    return connection;
}

static redisContext *
waiter_start(redisContext *connection, const char *position)
{
    struct ftk_buffer request = {0};
    int done = 0;

    feed_wire_request_add(
        &request, &(struct feed_wire_request){.bytes = 4096, .wait_ms = FEED_WIRE_WAIT_MS_MAX});
    redisAppendCommand(connection, "KILN.TXN shop CHANGES %b %s %b", "kk", (size_t)3, position,
                       request.bytes, request.size);
    while (!done)
        RIG_REQUIRE(redisBufferWrite(connection, &done) == REDIS_OK, "cannot send");
    ftk_buffer_release(&request);
    return connection;
}

/* The size of its page; -1: it has got none. */
static int64_t
waiter_end(redisContext *connection)
{
    redisReply *page = NULL;
    int64_t size = -1;

    if (redisGetReply(connection, (void **)&page) == REDIS_OK && page->type == REDIS_REPLY_ARRAY)
        size = page->element[0]->element[FEED_WIRE_SIZE]->integer;
    freeReplyObject(page);
    redisFree(connection);
    return size;
}

/* Far more readers wait than the node has threads.  The one above the limit gets its reply first,
 * and a commit reaches the others. */
static void
a_bounded_number_of_readers_wait_without_threads(void)
{
    static redisContext *waiters[SERVER_WAITS_MAX + 1];
    static struct pollfd polls[SERVER_WAITS_MAX + 1];
    kiln_client_feed *feed;
    struct rlimit files;
    int served = 0, empty = 0;

    REQUIRE(getrlimit(RLIMIT_NOFILE, &files) == 0);
    files.rlim_cur = files.rlim_max;
    REQUIRE(setrlimit(RLIMIT_NOFILE, &files) == 0);
    node_begin();
    client_begin(url_of(1));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    feed = feed_of(0, NULL);
    for (size_t i = 0; i <= SERVER_WAITS_MAX; i++) {
        waiters[i] = waiter_connect("PING");
        polls[i] = (struct pollfd){waiters[i]->fd, POLLIN, 0};
    }
    for (size_t i = 0; i <= SERVER_WAITS_MAX; i++)
        (void)waiter_start(waiters[i], kiln_client_feed_position(feed));
    CHECK(poll(polls, SERVER_WAITS_MAX + 1, RIG_PATIENCE_MS) > 0);
    CHECK_EQ(polls[0].revents, 0);
    MUST(run("KEYPUT unwatched a 1"));
    MUST(run("KEYPUT k a 1"));
    for (size_t i = 0; i <= SERVER_WAITS_MAX; i++) {
        const int64_t size = waiter_end(waiters[i]);

        served += size > 0;
        empty += size == 0;
    }
    CHECK(served > SERVER_WAITS_MAX / 2 && empty > 0 && served + empty == SERVER_WAITS_MAX + 1);

    /* A node stops in good order although a reader waits. */
    CHECK_STR(drain(feed), "put k:a=1;");
    waiters[0] = waiter_start(waiter_connect("PING"), kiln_client_feed_position(feed));
    CHECK_STR(drain(feed), "");
    CHECK_EQ(rig_stop(0), 0);
    CHECK(waiter_end(waiters[0]) <= 0);
    kiln_client_feed_close(feed);
    client_end();
    rig_close();
}

static void *
reader_run(void *feed)
{
    const kiln_change *change;

    return kiln_client_feed_next(feed, RIG_PATIENCE_MS, &change) == KILN_OK ? feed : NULL;
}

/* The client may have 8 connections to a node. */
static void
waiting_readers_leave_connections_to_other_calls(void)
{
    pthread_t threads[READERS];

    node_begin();
    client_begin(url_of(1));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    for (size_t i = 0; i < READERS; i++)
        REQUIRE(pthread_create(&threads[i], NULL, reader_run, feed_of(0, NULL)) == 0);
    RIG_UNTIL(client->waits >= 4);
    for (int n = 0; n < 20; n++)
        MUST(run("KEYGET k a"));
    RIG_UNTIL(client->waits == 4);
    MUST(run("KEYPUT k a 1"));
    for (size_t i = 0; i < READERS; i++) {
        void *feed;

        CHECK(pthread_join(threads[i], &feed) == 0 && feed != NULL);
        kiln_client_feed_close(feed);
    }
    client_end();
    rig_close();
}

static void
reading_needs_the_right_also_during_a_wait(void)
{
    kiln_client_options options = {
        .size = sizeof(options), .user = "reader", .password = "secret2"};
    const char *const root = "export KILN_USER=root KILN_PASSWORD=secret1;";
    kiln_client_feed *feed;
    redisContext *waiter;

    node_begin();
    client_begin(url_of(1));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    client_end();
    RIG_SHELL(0, "echo secret1 | $KILN cluster user add %s root @all=admin", ADDRESS(0));
    RIG_SHELL(0, "%s echo secret2 | $KILN cluster user add %s reader shop=read", root, ADDRESS(0));
    MUST(kiln_client_open(url_of(1), &options, &client));
    CHECK_STATUS(run("FEED p OFF"), KILN_INVALID);
    CHECK_STATUS(run("FEEDKEEP 1 1"), KILN_INVALID);
    feed = feed_of(0, NULL);
    waiter = waiter_start(waiter_connect("AUTH reader secret2"), kiln_client_feed_position(feed));
    CHECK_STR(drain(feed), "");
    RIG_SHELL(0, "%s $KILN cluster user grant %s reader shop=none", root, ADDRESS(0));
    RIG_SHELL(0, "redis-cli -p %s --user root --pass secret1 KILN.TXN shop KEYPUT k a 1",
              strrchr(ADDRESS(0), ':') + 1);
    CHECK(waiter_end(waiter) <= 0);
    CHECK_STR(drain(feed), "INVALID");
    CHECK_HAS(kiln_client_error()->text, "NOPERM");
    kiln_client_feed_close(feed);
    client_end();
    rig_close();
}

/* ---- failover ---- */

static bool
leads(int place)
{
    redisReply *token;
    bool serves = redis_ask(1000, ADDRESS(place), &token, "KILN.TXN shop TOKEN") == FTK_OK &&
                  token->type == REDIS_REPLY_ARRAY;

    freeReplyObject(token);
    return serves;
}

static int
leader_place(void)
{
    int place = 0;

    RIG_UNTIL(leads(place = (place + 1) % NODES));
    return place;
}

static void
next_expect(kiln_client_feed *feed, const char *key)
{
    const kiln_change *change;

    MUST(kiln_client_feed_next(feed, RIG_PATIENCE_MS, &change));
    CHECK_STR((const char *)change->key.data, key);
}

static void
readers_continue_through_failovers(void)
{
    kiln_client_feed *feed, *stale, *pinned;
    const kiln_change *change;
    pthread_t thread;
    void *result;
    int place;

    rig_open(NULL);
    rig_form();
    client_begin(url_of(NODES));
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    feed = feed_of(0, NULL);
    call.flags = KILN_CLIENT_STALE;
    stale = feed_of(0, kiln_client_feed_position(feed));

    /* The leader falls silent while the reader waits on it. */
    REQUIRE(pthread_create(&thread, NULL, reader_run, feed) == 0);
    RIG_UNTIL(client->waits == 1);
    rig_freeze(place = leader_place());
    MUST(run("KEYPUT k a 1"));
    CHECK(pthread_join(thread, &result) == 0 && result != NULL);
    next_expect(stale, "a");
    MUST(run("KEYPUT k b 1"));
    next_expect(feed, "b");

    /* That copy now lags behind the position, which is no gap. */
    call.node = ADDRESS(place);
    rig_thaw(place);
    pinned = feed_of(0, kiln_client_feed_position(feed));
    MUST(run("KEYPUT k c 1"));
    next_expect(pinned, "c");
    kiln_client_feed_close(pinned);

    rig_lose(leader_place());
    MUST(run("KEYPUT k d 1"));
    CHECK_STR(drain(feed), "put k:c=1;put k:d=1;");
    for (char key[] = "b"; key[0] <= 'd'; key[0]++)
        next_expect(stale, key);

    /* Without a quorum, the reader cannot know that it is current. */
    call = (kiln_client_call){.size = sizeof(call), .timeout_ms = 2000};
    kiln_client_feed_close(stale);
    RIG_UNTIL(kiln_client_feed_open(client, (kiln_feed_options[]){options_of(0, NULL)}, &call,
                                    &stale) == KILN_OK);
    rig_kill(leader_place());
    CHECK_STATUS(kiln_client_feed_next(stale, 0, &change), KILN_IO);
    kiln_client_feed_close(stale);
    kiln_client_feed_close(feed);
    client_end();
    rig_close();
}

/* The follower is isolated, so it lacks the position of the leader. */
static void
an_embedded_follower_waits_for_its_copy(void)
{
    kiln_client *leader, *follower;
    kiln_client_feed *feed, *lagging;

    embedded_open();
    embedded_options.election_ms = 1000;
    embedded_found(NODES);
    MUST(kiln_client_attach(embedded[0].db, NULL, &leader));
    MUST(kiln_client_attach(embedded[1].db, NULL, &follower));
    client = leader;
    MUST(run("CONTAINER p FEED p ON KEYFEED k ON"));
    embedded_check_equal(0);
    embedded_isolate(1, true);
    MUST(run("KEYPUT k a 1"));
    feed = feed_of(0, NULL);
    MUST(run("KEYPUT k b 1"));
    client = follower;
    CHECK_STATUS(open_status(0, NULL), KILN_NOT_LEADER);
    call.flags = KILN_CLIENT_STALE;
    lagging = feed_of(0, kiln_client_feed_position(feed));
    CHECK_STR(drain(lagging), "");
    embedded_isolate(1, false);
    next_expect(lagging, "b");
    kiln_client_feed_close(lagging);
    kiln_client_feed_close(feed);
    kiln_client_close(leader);
    client_end();
    embedded_close();
}

/* ---- bad replies ---- */

static kiln_status
take(const char *bytes, size_t size)
{
    const struct client_feed_query query = {.count = 1};
    struct client_feed_cursor cursor = {0};
    kiln_reply *parsed;
    kiln_status status;

    REQUIRE_OK(client_reply_parse((struct ftk_span){(const uint8_t *)bytes, size}, &parsed));
    status = client_feed_cursor_take(&query, &cursor, parsed);
    kiln_client_reply_free(parsed);
    client_feed_cursor_release(&cursor);
    return status;
}

#define TAKE(text) take(text, sizeof(text) - 1)
#define PAGE(size, bytes)                                                                          \
    "*1\r\n*7\r\n:0\r\n:" size "\r\n:0\r\n:0\r\n$1\r\nx\r\n$1\r\nx\r\n$19\r\n" bytes "\r\n"
#define CHANGE(source) "\3\0" source "\0\0\0\0\0\0\0\0\0\0\0\1\0\0\0\0"

static void
a_reply_that_is_no_page_is_an_error(void)
{
    CHECK_STATUS(TAKE("*1\r\n:1\r\n"), KILN_CORRUPT);
    CHECK_STATUS(TAKE(PAGE("19", CHANGE("\1"))), KILN_OK);
    CHECK_STATUS(TAKE(PAGE("19", CHANGE("\2"))), KILN_CORRUPT);
    CHECK_STATUS(TAKE(PAGE("38", CHANGE("\1"))), KILN_CORRUPT);
}

/* Give the cursor one of the two pieces of a page whose only value is filled with `byte`. */
static void
piece_take(const struct client_feed_query *query, struct client_feed_cursor *cursor, char byte)
{
    static uint8_t value[FEED_WIRE_PIECE_BYTES];
    struct ftk_buffer page = {0}, bytes = {0};
    const struct resp_out out = {&bytes, true};
    struct ftk_span words[CLIENT_FEED_WORDS];
    struct feed_wire_request request;
    kiln_reply *parsed;

    client_feed_cursor_ask(query, cursor, false, 1, 0, words);
    REQUIRE_OK(feed_wire_request_read(words[CLIENT_FEED_WORDS - 1], &request));
    memset(value, byte, sizeof(value));
    feed_wire_change_add(&page, &(struct feed_wire_change){.type = KILN_CHANGE_PUT,
                                                           .source = 1,
                                                           .value = {value, sizeof(value)}});
    ftk_buffer_printf(&bytes, "*1\r\n*7\r\n:0\r\n:%zu\r\n:%d\r\n:0\r\n$0\r\n\r\n$1\r\nx\r\n",
                      page.size, byte);
    resp_bulk(out, page.bytes + request.offset,
              request.offset == 0 ? sizeof(value) : page.size - request.offset);
    REQUIRE_OK(client_reply_parse(ftk_buffer_span(&bytes), &parsed));
    CHECK_OK(client_feed_cursor_take(query, cursor, parsed));
    kiln_client_reply_free(parsed);
    ftk_buffer_release(&bytes);
    ftk_buffer_release(&page);
}

static void
pieces_of_different_pages_are_not_joined(void)
{
    const struct client_feed_query query = {.count = 1, .names = (const char *[]){"k"}};
    struct client_feed_cursor cursor = {0};
    kiln_change change;

    for (const char *byte = "abb"; *byte != 0; byte++) {
        piece_take(&query, &cursor, *byte);
        REQUIRE(cursor.has_more && !client_feed_cursor_next(&query, &cursor, &change));
    }
    piece_take(&query, &cursor, 'b');
    REQUIRE(client_feed_cursor_next(&query, &cursor, &change));
    CHECK_EQ(strspn(change.value.data, "b"), FEED_WIRE_PIECE_BYTES);
    client_feed_cursor_release(&cursor);
}

TEST_MAIN("client_feed", TEST(a_directory), TEST(a_replicated_database),
          TEST(both_kinds_of_reader_share_positions), TEST(a_secondary_waits_for_its_refresh),
          TEST(a_bounded_number_of_readers_wait_without_threads),
          TEST(waiting_readers_leave_connections_to_other_calls),
          TEST(reading_needs_the_right_also_during_a_wait),
          TEST(readers_continue_through_failovers), TEST(an_embedded_follower_waits_for_its_copy),
          TEST(a_reply_that_is_no_page_is_an_error), TEST(pieces_of_different_pages_are_not_joined))
