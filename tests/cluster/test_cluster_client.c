/* SPDX-License-Identifier: Apache-2.0 */
/* The client library, the gateway and gigatest, on one cluster with a partitioned database. */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/thread.h"
#include "kiln_client.h"
#include "tests/cluster/support/rig.h"

enum { NODES = 3, PARTITIONS = 4, WRITERS = 4, KEYS = 3000, TEXT_BYTES = 512 };
enum { WAITERS = 100 }; /* so many that the gateway defers some */

#define ADDRESS(place) (rig_node(place)->address)
#define MUST(call) RIG_REQUIRE((call) == KILN_OK, "%s: %s", #call, kiln_client_error()->text)
#define REDIS(place, format, ...)                                                                  \
    (rig_shell("redis-cli -p %s " format, strrchr(ADDRESS(place), ':') + 1, __VA_ARGS__),          \
     rig_shell_output())

static kiln_client *client;
static kiln_client_batch *batch;
static kiln_reply *reply;
static atomic_bool stops;

static kiln_client *
client_of(const char *database)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = RIG_PATIENCE_MS};
    char url[TEXT_BYTES];
    kiln_client *opened;

    snprintf(url, sizeof(url), "kiln://%s,%s/%s", ADDRESS(1), ADDRESS(2), database);
    MUST(kiln_client_open(url, &options, &opened));
    return opened;
}

/* Run the batch, with the words of `text` added, and clear it. */
static kiln_status
run(bool splits, uint32_t flags, const char *text)
{
    const kiln_client_call call = {.size = sizeof(call), .flags = flags};
    const char *words[32];
    size_t sizes[32], count = 0;
    kiln_status status;

    for (; *text != 0; text += sizes[count] + (text[sizes[count]] == ' '), count++) {
        words[count] = text;
        sizes[count] = strcspn(text, " ");
    }
    (void)kiln_client_batch_words(batch, count, words, sizes);
    kiln_client_reply_free(reply);
    status = (splits ? kiln_client_split : kiln_client_transact)(client, batch, &call, &reply);
    kiln_client_batch_clear(batch);
    return status;
}

static int64_t
number_of(const char *text)
{
    MUST(run(true, 0, text));
    return reply->elements[0].integer;
}

/* The same calls give the same results with and without partitions. */
static void
records_check(uint32_t partitions)
{
    kiln_item item = {.type = KILN_INT}, text = {.type = KILN_TEXT, .data = {"c3", 2}};
    uint32_t count;

    CHECK_STATUS(run(false, 0, "GET person 1"), KILN_NOTFOUND);
    MUST(kiln_client_create(client, partitions, 0));
    CHECK_STATUS(kiln_client_create(client, partitions, 0), KILN_EXISTS);
    MUST(kiln_client_partitions(client, &count));
    CHECK_EQ(count, partitions);
    MUST(run(false, 0, "FIELD n int CONTAINER person"));
    item.field = (kiln_field)reply->elements[0].integer;
    for (item.integer = 1; item.integer <= 100; item.integer++)
        (void)kiln_client_batch_load(batch, "person", item.integer <= 50 ? 1000 + item.integer : 0,
                                     &item, 1);
    (void)kiln_client_batch_put(batch, "person", 900, "{\"city\":\"c3\"}"); /* a new field */
    MUST(run(true, 0, ""));
    CHECK(reply->count == 2 && reply->elements[0].integer == 100);
    MUST(run(true, 0, "GET person 1007 COUNT person GET person 900 GET person 999"));
    CHECK_STR(reply->elements[0].data, "{\"$id\":1007,\"n\":7}");
    CHECK(reply->elements[1].integer == 101 && reply->elements[3].type == KILN_REPLY_NULL);
    kiln_client_reply_free(reply);
    MUST(kiln_client_sql(client, "SELECT count(*), 0.5 FROM person WHERE city = ?", &text, 1, NULL,
                         &reply));
    const kiln_reply *row = reply->elements[0].elements[3].elements[0].elements;
    CHECK(row[0].integer == 1 && row[1].type == KILN_REPLY_DOUBLE && row[1].real == 0.5);
}

static void
loader_check(void)
{
    kiln_client_loader *loader;
    char key[16], value[700] = {0};

    MUST(kiln_client_loader_open(client, NULL, &loader));
    for (int n = 0; n < 2 * KEYS; n++) { /* the second value of each key must win */
        value[0] = n < KEYS ? 'a' : 'b';
        (void)kiln_client_batch_key_put(batch, "keys", key, (size_t)sprintf(key, "k%d", n % KEYS),
                                        value, sizeof(value));
        MUST(kiln_client_loader_add(loader, batch));
        kiln_client_batch_clear(batch);
    }
    MUST(kiln_client_loader_flush(loader));
    (void)kiln_client_batch_load(batch, "person", 1007, NULL, 0);
    MUST(kiln_client_loader_add(loader, batch));
    CHECK_STATUS(kiln_client_loader_flush(loader), KILN_EXISTS);
    kiln_client_loader_close(loader);
    kiln_client_batch_clear(batch);

    for (int n = 0; n < KEYS; n++)
        (void)kiln_client_batch_key_get(batch, "keys", key, (size_t)sprintf(key, "k%d", n));
    MUST(run(true, 0, "KEYPUT keys other value")); /* a reply above the limit of a request id */
    for (int n = 0; n < KEYS; n++)
        RIG_REQUIRE(reply->elements[n].data[0] == 'b', "key %d has its first value", n);
    CHECK_EQ(number_of("KEYDELETERANGE keys [k (l"), KEYS);
    CHECK_EQ(number_of("DROPCOLLECTION keys"), 1);
}

static const char *
stale_count(void)
{
    RIG_SHELL(0,
              "printf 'READONLY\\nKILN.TXN shop COUNT person\\nKILN.TXN shop KEYPUT k a b\\n' | "
              "redis-cli -p %s",
              strrchr(ADDRESS(1), ':') + 1);
    return rig_shell_output();
}

static void
gateway_check(void)
{
    char first[TEXT_BYTES];

    CHECK_HAS(REDIS(0, "KILN.TXN shop %s", "CONTAINER once"), "OK");
    snprintf(first, sizeof(first), "%s",
             REDIS(0, "KILN.ONCE me 5 KILN.TXN shop %s", "ADD once '{\"new\":1}'"));
    CHECK(strtol(first, NULL, 10) > 0);
    for (int place = 1; place < NODES; place++)
        CHECK_STR(REDIS(place, "KILN.ONCE me 5 KILN.TXN shop %s", "ADD once '{\"new\":1}'"), first);
    CHECK_STR(REDIS(1, "KILN.TXN shop %s", "COUNT once GET person 1001 GET person 1002"),
              "1\n{\"$id\":1001,\"n\":1}\n{\"$id\":1002,\"n\":2}\n");
    CHECK_HAS(REDIS(2, "KILN.TXN shop %s", "DELETE person 1001 COUNT person"),
              "CROSSPARTITION operation 2");
    CHECK_HAS(REDIS(2, "KILN.TXN shop %s", "GET person 1001 EXPECT person 1002 ABSENT"),
              "CONFLICT operation 2 (EXPECT)");
    CHECK_HAS(REDIS(2, "KILN.TXN shop %s", "FROB"), "ERR unknown operation");
    CHECK_HAS(REDIS(2, "-2 --no-raw KILN.SQL shop %s", "'SELECT 0.5'"), "\"0.5\"");
    CHECK_HAS(REDIS(2, "-3 --no-raw KILN.SQL shop %s", "'SELECT 0.5'"), "(double) 0.5");
    RIG_UNTIL(strcmp(stale_count(), "OK\n101\nOK\n") == 0); /* a copy may lag */
}

/* Another client creates the container again, so this one's map has the wrong partition key. */
static void
changed_key_check(void)
{
    const char *const select = "SELECT count(*) FROM moved WHERE a = 1 AND b = 1";
    kiln_client *reader = client, *other = client_of("shop");
    kiln_client_cursor *cursor;
    char text[TEXT_BYTES];

    MUST(run(false, 0, "FIELD a int FIELD b int FIELD c int CONTAINER moved"));
    for (int way = 0; way < 5; way++) {
        for (const char *key = "ac"; *key != 0; key++) {
            client = *key == 'a' ? reader : other;
            snprintf(text, sizeof(text),
                     "DROPCONTAINER moved CONTAINER moved PARTITIONKEY moved %c "
                     "INDEX moved by_ab a,b",
                     *key);
            MUST(run(false, 0, text));
            CHECK_EQ(number_of("COUNT moved"), 0);
        }
        for (int c = 0; c < 20; c++) {
            snprintf(text, sizeof(text), "{\"a\":1,\"b\":1,\"c\":%d}", c);
            (void)kiln_client_batch_add(batch, "moved", text);
        }
        MUST(run(true, 0, ""));
        client = reader;
        if (way < 3) {
            const char *words[] = {"SEARCH", "by_ab", "{\"a\":1}", "{}", "{}", "100", ""};
            const char *query[] = {"QUERY", "moved", "{\"where\":[\"=\",\"a\",1]}", "100", ""};
            size_t sizes[7], count = way == 1 ? 5 : 7;

            for (size_t i = 0; i < count; i++)
                sizes[i] = strlen((way == 1 ? query : words)[i]);
            (void)kiln_client_batch_words(batch, count, way == 1 ? query : words, sizes);
            MUST(run(way != 2, 0, ""));
            CHECK_EQ(reply->elements[0].elements[1].count, 20);
            continue;
        }
        kiln_client_reply_free(reply);
        if (way == 3) {
            MUST(kiln_client_sql(client, select, NULL, 0, NULL, &reply));
            CHECK_EQ(reply->elements[0].elements[3].elements[0].elements[0].integer, 20);
            continue;
        }
        MUST(kiln_client_sql_open(client, select, NULL, 0, NULL, &cursor));
        MUST(kiln_client_sql_next(cursor, &reply));
        CHECK_EQ(reply->elements[3].elements[0].elements[0].integer, 20);
        kiln_client_sql_close(cursor);
    }
    /* With a current map, the check adds nothing to a transaction's reply. */
    MUST(run(false, 0,
             "ADD moved {\"a\":2,\"c\":77} QUERY moved {\"where\":[\"=\",\"c\",77]} 9  "
             "TOKEN"));
    CHECK(reply->count == 3 && reply->elements[1].elements[1].count == 1);
    kiln_client_close(other);
}

/* Send a command to node 0 on a new connection. */
static struct pollfd
command_send(const char *command)
{
    uint16_t port = (uint16_t)strtoul(strrchr(ADDRESS(0), ':') + 1, NULL, 10);
    struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {0}};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    RIG_REQUIRE(connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0 &&
                    send(fd, command, strlen(command), MSG_NOSIGNAL) == (ssize_t)strlen(command),
                "cannot send %s", command);
    return (struct pollfd){fd, POLLIN, 0};
}

/* Close the connection, and return the first byte of its reply; 0: it has ended without one. */
static char
reply_type(struct pollfd connection)
{
    char type = 0;

    RIG_UNTIL(poll(&connection, 1, 10) == 1);
    (void)recv(connection.fd, &type, 1, 0);
    close(connection.fd);
    return type;
}

/* Each partition has one copy, so node 2 takes one with it.  SQL waits for it for a minute. */
static void
unavailable_partition_check(void)
{
    static struct pollfd waiters[WAITERS];
    const char *const query = "KILN.SQL solo \"SELECT count(*) FROM c\"\r\n";
    kiln_client *shop = client;
    uint64_t healthy = 0;
    char command[TEXT_BYTES];

    /* A node that is down gets no copy. */
    RIG_UNTIL(strstr(REDIS(rig_leader(), "KILN.DB %s", "STATUS"), "\"reachable\":false") == NULL);
    client = client_of("solo");
    MUST(kiln_client_create(client, NODES, 1));
    MUST(run(false, 0, "CONTAINER c"));
    do {
        kiln_client_reply_free(reply);
        MUST(kiln_client_where(client, NULL, 0, ++healthy, &reply));
    } while (strcmp(reply->elements[1].elements[0].data, ADDRESS(2)) == 0 && healthy < NODES);
    snprintf(command, sizeof(command), "KILN.TXN solo PUT c %d {}\r\n", (int)healthy);
    rig_kill(2);
    for (int i = 0; i < WAITERS; i++)
        waiters[i] = command_send(query);
    for (int i = 0; i < 3; i++)
        CHECK_EQ(reply_type(command_send(command)), '*');
    CHECK_EQ(poll(waiters, WAITERS, 0), 0);
    rig_start(2);
    for (int i = 0; i < WAITERS; i++)
        CHECK_EQ(reply_type(waiters[i]), '*');

    rig_kill(2); /* a node stops although requests wait in its gateway */
    for (int i = 0; i < WAITERS; i++)
        waiters[i] = command_send(query);
    CHECK_EQ(reply_type(command_send(command)), '*');
    CHECK_EQ(rig_stop(0), 0);
    for (int i = 0; i < WAITERS; i++)
        CHECK(reply_type(waiters[i]) != '*');
    rig_start(0);
    rig_start(2);
    CHECK_EQ(number_of("COUNT c"), 1);
    kiln_client_close(client);
    client = shop;
}

struct writer {
    struct ftk_thread thread;
    _Atomic uint64_t added;
    _Atomic kiln_status status;
};

static void
writer_run(void *context)
{
    struct writer *writer = context;
    kiln_client_batch *own = NULL;

    writer->status = kiln_client_batch_new(&own);
    if (own != NULL)
        (void)kiln_client_batch_add(own, "once", "{}");
    while (!stops && writer->status == KILN_OK) {
        writer->status = kiln_client_transact(client, own, NULL, NULL);
        writer->added += writer->status == KILN_OK;
        ftk_clock_sleep_ns(2000000);
    }
    kiln_client_batch_free(own);
}

static void
writers_await(struct writer writers[WRITERS])
{
    for (int i = 0; i < WRITERS; i++) {
        uint64_t goal = writers[i].added + 3 * (uint64_t)PARTITIONS;

        RIG_UNTIL(writers[i].added >= goal || writers[i].status != KILN_OK);
    }
}

/* Kiln chooses the ids, so a write that applied twice would add a second record. */
static void
failover_check(void)
{
    static struct writer writers[WRITERS];
    int64_t added = number_of("COUNT once");

    for (int i = 0; i < WRITERS; i++)
        RIG_REQUIRE_OK(ftk_thread_start(&writers[i].thread, "writer", writer_run, &writers[i]));
    writers_await(writers);
    rig_freeze(1);
    for (int n = 0; n < 4; n++)
        MUST(run(true, KILN_CLIENT_STALE,
                 "GET person 1001 GET person 1002 GET person 1003 GET person 1004"));
    writers_await(writers);
    rig_thaw(1);
    writers_await(writers);
    rig_kill(2);
    writers_await(writers);
    stops = true;
    for (int i = 0; i < WRITERS; i++) {
        ftk_thread_join(&writers[i].thread);
        CHECK_OK(writers[i].status);
        added += (int64_t)writers[i].added;
    }
    CHECK_EQ(number_of("COUNT once"), added);
    rig_start(2);
}

static void
programs_check(void)
{
    const char *build = getenv("KILN_BUILD");

    RIG_SHELL(0, "%s/examples/orders example.db", build);
    CHECK_HAS(rig_shell_output(), "\"cents\":250} is one of 1002 orders");
    RIG_SHELL(0, "%s/examples/orders kiln://%s/example 8", build, ADDRESS(0));
    CHECK_HAS(rig_shell_output(), "\"cents\":250} is one of 1002 orders");
    RIG_SHELL(0, "%s/bin/gigatest 3001 --cluster %s --partitions 3 --copies 2 --ids scattered",
              build, ADDRESS(0));
    CHECK_HAS(REDIS(0, "KILN.TXN gigatest %s", "DELETE person 7"), "1");
    RIG_SHELL(1, "%s/bin/gigatest --cluster %s --verify", build, ADDRESS(0));
    CHECK_HAS(rig_shell_output(), "has 1000 of 1001 records of partition 1");
    RIG_SHELL(0, "%s/bin/gigatest 3001 --cluster %s --partitions 2 --overwrite", build, ADDRESS(0));
    RIG_SHELL(0, "%s/bin/gigatest --cluster %s --resume --verify --json -", build, ADDRESS(0));
    CHECK_HAS(rig_shell_output(), "\"objects_added\": 0");
    CHECK_HAS(rig_shell_output(), "\"members_verified\": 3");
}

static void
users_check(void)
{
    kiln_client_options options = {.size = sizeof(options), .user = "reader", .password = "wrong"};
    const char *const reader = "--user reader --pass secret2 --no-auth-warning";
    char url[TEXT_BYTES];

    RIG_SHELL(0, "echo secret1 | $KILN cluster user add %s root @all=admin", ADDRESS(0));
    RIG_UNTIL(rig_shell("export KILN_USER=root KILN_PASSWORD=secret1; "
                        "echo secret2 | $KILN cluster user add %s reader shop=read",
                        ADDRESS(0)) == 0);
    for (int place = 0; place < NODES; place++)
        RIG_UNTIL(strstr(REDIS(place, "%s PING", reader), "WRONGPASS") == NULL);
    CHECK_HAS(REDIS(0, "%s KILN.TXN shop GET person 1001", reader), "\"n\":1");
    CHECK_HAS(REDIS(0, "%s KILN.TXN shop DELETE person 1001", reader), "NOPERM");
    CHECK_HAS(REDIS(0, "%s KILN.TXN shop CONTAINER more", reader), "NOPERM");
    CHECK_HAS(REDIS(0, "%s KILN.TXN example COUNT orders", reader), "NOPERM");
    CHECK_HAS(REDIS(0, "KILN.TXN shop %s", "GET person 1001"), "NOAUTH");
    snprintf(url, sizeof(url), "kiln://%s/shop", ADDRESS(0));
    for (int right = 0; right < 2; right++, options.password = "secret2") {
        kiln_client_close(client);
        MUST(kiln_client_open(url, &options, &client));
        CHECK_STATUS(run(false, 0, "GET person 1001"), right ? KILN_OK : KILN_INVALID);
    }
}

/* The election timeout is long, so that a busy machine deposes no leader. */
static void
one_cluster_serves_all_clients(void)
{
    static const char *const options[] = {"--forward", "yes", "--election", "2s", NULL};

    rig_open(options);
    rig_form();
    MUST(kiln_client_batch_new(&batch));
    client = client_of("shop");
    records_check(0);
    MUST(kiln_client_drop(client));
    records_check(PARTITIONS);
    loader_check();
    gateway_check();
    changed_key_check();
    failover_check();
    unavailable_partition_check();
    programs_check();
    users_check();
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    rig_close();
}

TEST_MAIN("cluster_client", TEST(one_cluster_serves_all_clients))
