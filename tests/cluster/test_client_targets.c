/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One program on every kind of target.  Each step has one expected outcome, so all targets must
 * give the same replies, statuses and messages.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/buffer.h"
#include "kiln_client.h"
#include "tests/cluster/support/embedded.h"
#include "tests/cluster/support/rig.h"

enum { WORDS_MAX = 32, URL_BYTES = 256, LOADED = 5000, PAGE_ROWS = 700, PARTITIONS = 4 };

#define MUST(call) REQUIRE_MSG((call) == KILN_OK, "%s", kiln_client_error()->text)

static kiln_client *client;
static kiln_client_batch *batch;
static kiln_client_call call;
static kiln_reply *reply;
static struct ftk_buffer shown;

static void
reply_show(const kiln_reply *node) /* NOLINT(misc-no-recursion) */
{
    if (node->type == KILN_REPLY_NULL)
        ftk_buffer_printf(&shown, "null");
    else if (node->type == KILN_REPLY_INT)
        ftk_buffer_printf(&shown, "%" PRId64, node->integer);
    else if (node->type != KILN_REPLY_ARRAY && node->type != KILN_REPLY_MAP)
        ftk_buffer_printf(&shown, node->type == KILN_REPLY_BLOB ? "<%s>" : "%s", node->data);
    else
        ftk_buffer_printf(&shown, "(");
    for (size_t i = 0; i < node->count; i++) {
        ftk_buffer_printf(&shown, "%s", i > 0 ? " " : "");
        reply_show(&node->elements[i]);
    }
    if (node->type == KILN_REPLY_ARRAY || node->type == KILN_REPLY_MAP)
        ftk_buffer_printf(&shown, ")");
}

/* The reply as text, or the status and the message. */
static const char *
outcome(kiln_status status, const kiln_reply *node)
{
    ftk_buffer_clear(&shown);
    if (status == KILN_OK)
        reply_show(node);
    else
        ftk_buffer_printf(&shown, "%s %s", kiln_status_name(status), kiln_client_error()->text);
    return (const char *)shown.bytes;
}

/* Add the words of `text` to the batch, run it and clear it.  "~" is the empty word. */
static const char *
run(const char *text)
{
    const char *words[WORDS_MAX];
    size_t sizes[WORDS_MAX], count = 0;
    kiln_status status;

    for (; *text != 0; count++) {
        size_t size = strcspn(text, " ");

        words[count] = text;
        sizes[count] = *text == '~' ? 0 : size;
        text += size + (text[size] == ' ');
    }
    (void)kiln_client_batch_words(batch, count, words, sizes);
    kiln_client_reply_free(reply);
    status = kiln_client_split(client, batch, &call, &reply);
    kiln_client_batch_clear(batch);
    return outcome(status, reply);
}

static const kiln_reply *
member(const kiln_reply *map, const char *name)
{
    size_t i = 0;

    while (i < map->count && strcmp(map->elements[i].data, name) != 0)
        i += 2;
    REQUIRE_MSG(i < map->count, "the reply lacks %s", name);
    return &map->elements[i + 1];
}

/* One member of the first statement's result. */
static const char *
sql(const char *text, const kiln_item *parameters, size_t count, const char *name)
{
    kiln_status status;

    kiln_client_reply_free(reply);
    status = kiln_client_sql(client, text, parameters, count, &call, &reply);
    return outcome(status, status == KILN_OK ? member(reply->elements, name) : NULL);
}

/* ---- the steps ---- */

/* All keys have one tag, and all explicit ids are multiples of PARTITIONS. */
static const char *const steps[][2] = {
    {"KEYPUT k {a}1 one KEYPUT k {a}2 ~ KEYGET k {a}1", "(OK OK one)"},
    {"keyget k {a}2 KEYGET k {a}3 KEYGET none {a}1", "( null null)"},
    {"KEYPUT k {a}3 x KEYEXPECT k {a}1 ABSENT",
     "CONFLICT operation 2 (KEYEXPECT): the key is present"},
    {"KEYRANGE k - + 10 KEYCOUNT k - +", "((({a}1 one) ({a}2 )) 2)"},
    {"KEYDELETE k {a}2 KEYDELETE k {a}2", "(1 0)"},
    {"KEYPUT kiln.requests a b",
     "INVALID operation 1 (KEYPUT): the collection kiln.requests is reserved"},
    {"DROPCOLLECTION k", "(1)"},
    {"FLY", "INVALID ERR unknown operation 'FLY'"},
    {"SQLTABLE a b c", "INVALID ERR unknown operation 'SQLTABLE'"},
    {"GET p", "INVALID ERR GET needs 2 arguments"},
    {"GET p 4", "NOTFOUND operation 1 (GET): there is no container 'p'"},
    {"CONTAINER p VERSIONS p FIELD age int FIELD name text FIELD w double INDEX p by_age age",
     "(OK OK 1 2 3 OK)"},
    {"CONTAINER orders PARTITIONKEY orders name", "(OK OK)"},
    {"PARTITIONKEY orders w", "INVALID operation 1 (PARTITIONKEY): a partition key has type text, "
                              "int or bytes; 'w' has double"},
    {"PARTITIONKEY orders none", "NOTFOUND operation 1 (PARTITIONKEY): there is no field 'none'"},
    {"PUT p 4 {\"age\":36,\"name\":\"Ada\"} PUT p 8 {\"age\":41,\"name\":\"Bob\"}", "(1 1)"},
    {"PUT p 5 {\"age\":29,\"name\":\"Cy\",\"w\":0.5}", "(1)"},
    {"EXPECT p 8 0", "INVALID operation 1 (EXPECT): version 0 means that a record has no version; "
                     "define the container's versions with VERSIONS"},
    {"EXPECT p 8 7", "CONFLICT operation 1 (EXPECT): record 8 has version 1"},
    {"PATCH p 8 {\"age\":42} DELETE p 12", "(2 0)"},
    {"GET p 8 GET p 9 COUNT p", "({\"$id\":8,\"$version\":2,\"age\":42,\"name\":\"Bob\"} null 3)"},
    {"GET p 0", "INVALID operation 1 (GET): an id is a number from 1 to 9223372036854775807"},
    {"ENTRIES by_age {} {\"age\":30} {} 10 ~", "(( ([4,36] [8,42])))"},
    {"SEARCH by_age {\"age\":36} {} {} 10 ~",
     "(( ({\"$id\":4,\"$version\":1,\"age\":36,\"name\":\"Ada\"})))"},
    {"QUERY p {\"select\":[\"name\"],\"order\":[\"-age\"]} 10 ~",
     "(( ([\"Bob\"] [\"Ada\"] [\"Cy\"])))"},
    {"QUERY p {\"select\":[\"count(*)\",\"sum(age)\"]} 10 ~", "(( ([3,107])))"},
};

static void
tokens_check(void)
{
    char text[URL_BYTES];

    CHECK_HAS(run("KEYPUT t a 1 TOKEN"), "(OK ");
    snprintf(text, sizeof(text), "AFTER %" PRId64 " KEYGET t a", reply->elements[1].integer);
    call.flags = KILN_CLIENT_STALE;
    CHECK_STR(run(text), "(OK 1)");
    call.flags = KILN_CLIENT_PARTITION;
    CHECK_STR(run("KEYCOUNT none - +"), "(0)");
    call.partition = PARTITIONS;
    CHECK_STR(run("KEYCOUNT none - +"), "INVALID there is no partition 4");
    kiln_client_call_init(&call);
}

static void
limits_check(void)
{
    static char value[2 << 20];

    (void)kiln_client_batch_key_put(batch, "big", "a", 1, value, sizeof(value));
    CHECK_STR(run(""), "TOOBIG a transaction has 2097226 bytes, with 16 for each word; the limit "
                       "is 2 MiB");
    (void)kiln_client_batch_key_put(batch, "big", "a", 1, value, sizeof(value) / 2);
    CHECK_STR(run(""), "(OK)");
    for (int n = 0; n < 9; n++)
        (void)kiln_client_batch_key_get(batch, "big", "a", 1);
    CHECK_STR(run(""),
              "TOOBIG operation 8 (KEYGET): the reply of a batch is limited to 8388608 bytes");
}

static void
loader_check(void)
{
    kiln_client_loader *loader;

    CHECK_STR(run("CONTAINER many"), "(OK)");
    MUST(kiln_client_loader_open(client, NULL, &loader));
    for (int n = 1; n <= LOADED; n++) {
        const kiln_item age = {.field = 1, .type = KILN_INT, .integer = n};

        (void)kiln_client_batch_load(batch, "many", (uint64_t)n, &age, 1);
        (void)kiln_client_batch_key_put(batch, "last", "n", 1, n < LOADED ? "no" : "ok", 2);
        MUST(kiln_client_loader_add(loader, batch));
        kiln_client_batch_clear(batch);
    }
    MUST(kiln_client_loader_flush(loader));
    CHECK_STR(run("COUNT many KEYGET last n"), "(5000 ok)");
    (void)kiln_client_batch_load(batch, "many", 7, NULL, 0);
    MUST(kiln_client_loader_add(loader, batch));
    CHECK_STATUS(kiln_client_loader_flush(loader), KILN_EXISTS);
    CHECK_STATUS(kiln_client_loader_add(loader, batch), KILN_EXISTS);
    kiln_client_loader_close(loader);
    kiln_client_batch_clear(batch);

    (void)kiln_client_batch_key_put(batch, "last", "n", 1, "end", 3);
    MUST(kiln_client_loader_open(client, NULL, &loader));
    MUST(kiln_client_loader_add(loader, batch));
    kiln_client_loader_abort(loader);
    kiln_client_batch_clear(batch);
    CHECK_STR(run("KEYGET last n"), "(ok)");

    (void)kiln_client_batch_key_put(batch, "last", "n", 1, "end", 3);
    MUST(kiln_client_loader_open(client, NULL, &loader));
    MUST(kiln_client_loader_add(loader, batch));
    kiln_client_loader_close(loader);
    kiln_client_batch_clear(batch);
    CHECK_STR(run("KEYGET last n"), "(end)");
}

static void
query_pages_check(void)
{
    const kiln_reply *position = &(kiln_reply){.data = ""};
    long next = 1;

    do {
        (void)kiln_client_batch_query(batch, "many", "{\"select\":[\"age\"],\"order\":[\"age\"]}",
                                      PAGE_ROWS, position->data, position->size);
        REQUIRE(run("")[0] == '(');
        position = reply->elements[0].elements;
        for (size_t i = 0; i < position[1].count; i++)
            REQUIRE_EQ(strtol(position[1].elements[i].data + 1, NULL, 10), next++);
    } while (position->size > 0);
    CHECK_EQ(next, LOADED + 1);
}

/* The rows exceed the limit of one reply. */
static void
sql_pages_check(void)
{
    kiln_client_cursor *cursor;
    int64_t next = 1;

    MUST(kiln_client_sql_open(client, "SELECT age, zeroblob(2000) FROM many ORDER BY age", NULL, 0,
                              NULL, &cursor));
    do {
        kiln_client_reply_free(reply);
        MUST(kiln_client_sql_next(cursor, &reply));
        for (size_t i = 0; i < member(reply, "rows")->count; i++)
            REQUIRE_EQ(member(reply, "rows")->elements[i].elements[0].integer, next++);
    } while (member(reply, "more")->integer != 0);
    CHECK_EQ(next, LOADED + 1);
    kiln_client_sql_close(cursor);
}

static void
sql_check(bool partitioned)
{
    static const char *const names[] = {"unused", "least"};
    const kiln_item values[] = {{.type = KILN_BYTES, .data = {"b", 1}},
                                {.type = KILN_INT, .integer = 30}};

    CHECK_STR(sql("SELECT name, w, ? FROM p WHERE age < ?", values, 2, "rows"), "((Cy 0.5 <b>))");
    CHECK_STR(sql("SELECT name AS who, age FROM p WHERE 0", NULL, 0, "columns"), "(who age)");
    CHECK_STR(sql("SELECT * FROM order5", NULL, 0, "rows"),
              "INVALID statement 1: no such table: order5; the nearest name is \"orders\"");
    call.names = names;
    CHECK_STR(sql("SELECT name FROM p WHERE age > :least ORDER BY age", values, 2, "rows"),
              "((Ada) (Bob))");
    if (!partitioned)
        CHECK_STR(sql("UPDATE p SET age = age + 1 WHERE age > :least", values, 2, "changes"), "2");
    call.names = NULL;
    CHECK_STR(sql("SELECT sum(age) FROM p", NULL, 0, "rows"), partitioned ? "((107))" : "((109))");
}

/* A pragma that is sent alone lasts, for both calls.  Replies and errors do not show it. */
static void
pragmas_check(void)
{
    kiln_client_cursor *cursor;

    CHECK_STR(sql("CREATE TABLE up(id INTEGER PRIMARY KEY); CREATE TABLE down(up REFERENCES up)",
                  NULL, 0, "changes"),
              "0");
    CHECK_STR(sql("PRAGMA foreign_keys = OFF", NULL, 0, "rows"), "()");
    CHECK_STR(sql("INSERT INTO down VALUES (1)", NULL, 0, "changes"), "1");
    CHECK_HAS(sql("DELETE FROM up; DELETE FROM none", NULL, 0, "rows"), "INVALID statement 2: ");
    CHECK_OK(kiln_client_sql_open(client, "INSERT INTO down VALUES (2)", NULL, 0,
                                  &(kiln_client_call){sizeof(call), .flags = KILN_CLIENT_WRITE},
                                  &cursor));
    kiln_client_sql_close(cursor);
    CHECK_STR(sql("PRAGMA foreign_keys = ON; PRAGMA sqlite_defaults = ON", NULL, 0, "rows"), "()");
    CHECK_EQ(reply->count, 2);
    CHECK_HAS(sql("INSERT INTO down VALUES (3)", NULL, 0, "changes"), "CONSTRAINT ");
    CHECK_STR(sql("SELECT \"text\" FROM down WHERE up = 1", NULL, 0, "rows"), "((text))");
    CHECK_OK(kiln_client_sql_open(client, "SELECT \"text\" FROM down", NULL, 0, NULL, &cursor));
    kiln_client_sql_close(cursor);
    CHECK_STR(sql("PRAGMA sqlite_defaults = OFF", NULL, 0, "rows"), "()");
    CHECK_HAS(sql("PRAGMA defer_foreign_keys = ON", NULL, 0, "rows"), "lasts for one call");
    CHECK_HAS(sql("SELECT last_insert_rowid()", NULL, 0, "rows"), "cannot see an earlier call");
}

static void
program_run(uint32_t partitions)
{
    uint32_t count;

    kiln_client_call_init(&call);
    MUST(kiln_client_batch_new(&batch));
    CHECK_STATUS(kiln_client_create(client, 0, 0), KILN_EXISTS);
    MUST(kiln_client_partitions(client, &count));
    CHECK_EQ(count, partitions);
    MUST(kiln_client_where(client, NULL, 0, PARTITIONS, &reply));
    CHECK(reply->count == 2 && reply->elements[0].integer == 0);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++)
        CHECK_STR(run(steps[i][0]), steps[i][1]);
    tokens_check();
    limits_check();
    loader_check();
    query_pages_check();
    sql_pages_check();
    sql_check(partitions > 0);
    pragmas_check();
    kiln_client_reply_free(reply);
    reply = NULL;
    kiln_client_batch_free(batch);
    ftk_buffer_release(&shown);
}

/* ---- the targets ---- */

static void
missing_check(void)
{
    kiln_client_loader *loader;
    uint32_t count;

    CHECK_STATUS(kiln_client_partitions(client, &count), KILN_NOTFOUND);
    CHECK_STATUS(kiln_client_where(client, "k", 1, 0, &reply), KILN_NOTFOUND);
    CHECK_STATUS(kiln_client_loader_open(client, NULL, &loader), KILN_NOTFOUND);
    CHECK_STATUS(kiln_client_sql(client, "SELECT 1", NULL, 0, NULL, NULL), KILN_NOTFOUND);
    CHECK_HAS(kiln_client_error()->text, "there is no database ");
    CHECK_STATUS(kiln_client_drop(client), KILN_NOTFOUND);
}

static void
target_run(const char *target, uint32_t partitions)
{
    const kiln_client_options options = {.size = sizeof(options), .timeout_ms = RIG_PATIENCE_MS};

    MUST(kiln_client_open(target, &options, &client));
    missing_check();
    MUST(kiln_client_create(client, partitions, partitions > 0));
    program_run(partitions);
    MUST(kiln_client_drop(client));
    missing_check();
    kiln_client_close(client);
}

static void
a_directory(void)
{
    target_run(test_path("shop.db"), 0);
}

static void
an_attached_database(void)
{
    kiln_db *db;

    REQUIRE_OK(kiln_open(test_path("shop.db"),
                         &(kiln_options){.size = sizeof(kiln_options), .flags = KILN_CREATE}, &db));
    MUST(kiln_client_attach(db, NULL, &client));
    program_run(0);
    CHECK_STATUS(kiln_client_drop(client), KILN_STATE);
    kiln_client_close(client);
    CHECK_OK(kiln_close(db));
}

/* The election timeout is long, so that a busy machine deposes no leader. */
static void
an_embedded_node(void)
{
    embedded_open();
    embedded_options.election_ms = 1000;
    embedded_found(1);
    MUST(kiln_client_attach(embedded[0].db, NULL, &client));
    program_run(0);
    kiln_client_close(client);
    embedded_close();
}

static void
cluster_run(uint32_t partitions)
{
    static const char *const options[] = {"--election", "2s", NULL};
    char url[URL_BYTES];

    rig_open(options);
    rig_found(0);
    snprintf(url, sizeof(url), "kiln://%s/shop", rig_node(0)->address);
    target_run(url, partitions);
    rig_close();
}

static void
a_replicated_database(void)
{
    cluster_run(0);
}

static void
a_partitioned_database(void)
{
    cluster_run(PARTITIONS);
}

/* Node 0 is cut off while it leads.  Its write is then in doubt, unless it has noticed already. */
static void
only_the_leader_of_embedded_nodes_writes(void)
{
    kiln_client *clients[2];
    char text[URL_BYTES];

    embedded_open();
    embedded_options.election_ms = 1000;
    embedded_found(2);
    kiln_client_call_init(&call);
    MUST(kiln_client_batch_new(&batch));
    for (int n = 0; n < 2; n++)
        MUST(kiln_client_attach(embedded[n].db, NULL, &clients[n]));
    client = clients[0];
    CHECK_HAS(run("KEYPUT k a 1 TOKEN"), "(OK ");
    snprintf(text, sizeof(text), "AFTER %" PRId64 " KEYGET k a", reply->elements[1].integer);
    client = clients[1];
    CHECK_HAS(run("KEYPUT k a 2"), "NOT_LEADER ");
    CHECK_STR(run("KEYGET k a"), "(1)");
    CHECK_STR(sql("SELECT 1", NULL, 0, "rows"), "((1))");
    call.flags = KILN_CLIENT_STALE;
    CHECK_STR(run(text), "(OK 1)");
    call.timeout_ms = 50;
    CHECK_HAS(run("AFTER 1000000"), "TIMEOUT ");
    kiln_client_call_init(&call);
    client = clients[0];
    embedded_isolate(0, true);
    (void)run("KEYPUT k a 3");
    CHECK(reply->elements[0].status == KILN_IN_DOUBT ||
          (reply->elements[0].status == KILN_NOT_LEADER && embedded[0].role == KILN_FOLLOWER));
    CHECK_HAS(run("KEYGET k a"), "NOT_LEADER ");
    embedded_isolate(0, false);
    for (int n = 0; n < 2; n++)
        kiln_client_close(clients[n]);
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    ftk_buffer_release(&shown);
    embedded_close();
}

TEST_MAIN("client_targets", TEST(a_directory), TEST(an_attached_database), TEST(an_embedded_node),
          TEST(a_replicated_database), TEST(a_partitioned_database),
          TEST(only_the_leader_of_embedded_nodes_writes))
