/* SPDX-License-Identifier: Apache-2.0 */
/* Unique indexes without the partition key, on a cluster: compared with a directory, raced for, and
 * written in every way that a client has. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/random.h"
#include "ftk/thread.h"
#include "kiln_client.h"
#include "tests/cluster/support/rig.h"

enum { PARTITIONS = 4, TEXT_BYTES = 32 << 10, WORDS_MAX = 64, IDS = 16 };
enum { RACERS = 4, PRIZES = 25, LOADED = 12000 };

#define ADDRESS(place) (rig_node(place)->address)
#define MUST(call) RIG_REQUIRE((call) == KILN_OK, "%s: %s", #call, kiln_client_error()->text)
#define FAILS(status, words, call)                                                                 \
    RIG_REQUIRE((call) == (status) && strstr(kiln_client_error()->text, words) != NULL, "%s: %s",  \
                #call, kiln_client_error()->text)
#define REDIS(format, ...)                                                                         \
    (rig_shell("redis-cli -p %s " format, strrchr(ADDRESS(0), ':') + 1, __VA_ARGS__),              \
     rig_shell_output())
#define PICK(...)                                                                                  \
    ((const char *const[]){                                                                        \
        __VA_ARGS__}[below(sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))])

static kiln_client *shop;
static thread_local kiln_reply *reply;
static struct ftk_random dice;

static kiln_client *
client_of(const char *database)
{
    const kiln_client_options options = {.size = sizeof(options),
                                         .timeout_ms = RIG_PATIENCE_MS * TEST_SLOWDOWN};
    char url[256];
    kiln_client *opened;

    snprintf(url, sizeof(url), "kiln://%s/%s", ADDRESS(1), database);
    MUST(kiln_client_open(url, &options, &opened));
    return opened;
}

/* A transaction, whose words are separated by spaces. */
static __attribute__((format(printf, 2, 3))) kiln_status
run(kiln_client *client, const char *format, ...)
{
    char line[TEXT_BYTES];
    const char *words[WORDS_MAX];
    size_t sizes[WORDS_MAX], count = 0;
    kiln_client_batch *batch;
    kiln_status status;
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(line, sizeof(line), format, arguments);
    va_end(arguments);
    for (const char *at = line; *at != 0; at += sizes[count] + (at[sizes[count]] == ' '), count++)
        sizes[count] = strcspn(words[count] = at, " ");
    kiln_client_reply_free(reply);
    reply = NULL;
    if ((status = kiln_client_batch_new(&batch)) != KILN_OK)
        return status;
    (void)kiln_client_batch_words(batch, count, words, sizes);
    status = kiln_client_transact(client, batch, NULL, &reply);
    kiln_client_batch_free(batch);
    return status;
}

static int64_t
number_of(kiln_client *client, const char *sql)
{
    kiln_client_reply_free(reply);
    MUST(kiln_client_sql(client, sql, NULL, 0, NULL, &reply));
    return reply->elements[0].elements[3].elements[0].elements[0].integer;
}

/* ---- the model ---- */

static unsigned
below(unsigned bound)
{
    return (unsigned)ftk_random_below(&dice, bound);
}

static __attribute__((format(printf, 2, 3))) void
append(char *text, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text + strlen(text), TEXT_BYTES - strlen(text), format, arguments);
    va_end(arguments);
}

/* The long texts differ only after the part that an index entry holds. */
static void
members_append(char *text)
{
    append(text, "\"free\":%u", below(9));
    if (below(3) == 0)
        append(text, ",\"email\":\"%s%u\"", PICK("ada", "ADA", "{a}"), below(4));
    else if (below(8) == 0)
        append(text, ",\"email\":\"%03000u\"", below(3));
    if (below(3) == 0)
        append(text, ",\"n\":%u", below(12));
    if (below(4) == 0)
        append(text, ",\"tags\":[\"t%u\",\"t%u\"]", below(14), below(14));
    if (below(3) == 0)
        append(text, ",\"home\":{\"city\":%s}", PICK("\"Oslo\"", "\"Rome\"", "\"\"", "null"));
    if (below(2) == 0)
        append(text, ",\"x\":%s", PICK("0.0", "-0.0", "1.5"));
    if (below(5) == 0)
        append(text, ",\"v\":%s", PICK("1", "1.0", "\"1\"", "true", "{\"n\":1}", "null", "[1,2]"));
    append(text, "}");
}

static void
operation_append(char *text, uint64_t id)
{
    const char *name = PICK("PUT", "PUT", "PATCH", "PATCH", "UNSET", "INCREMENT", "DELETE");

    append(text, " %s users %" PRIu64, name, id);
    if (name[0] == 'P') {
        append(text, " {");
        members_append(text);
    } else if (name[0] == 'U') {
        append(text, " %s", PICK("email", "n", "tags", "home", "v"));
    } else if (name[0] == 'I') {
        append(text, " n %s -99", PICK("1", "-1"));
    }
}

/* The cluster chooses the id of a new record, and the directory is given the same. */
static kiln_status
add_compare(kiln_client *directory, uint64_t *id_inout)
{
    char members[TEXT_BYTES] = "";
    kiln_status status;
    int64_t id;

    members_append(members);
    status = run(shop, "ACROSS DELETE users %" PRIu64 " ADD users {%s", *id_inout, members);
    id = status == KILN_OK ? reply->elements[2].integer : INT32_MAX;
    CHECK_STATUS(run(directory, "DELETE users %" PRIu64 " ADD users {\"$id\":%" PRId64 ",%s",
                     *id_inout, id, members),
                 status);
    *id_inout = status == KILN_OK ? (uint64_t)id : *id_inout;
    return status;
}

static kiln_status
step_compare(kiln_client *directory, uint64_t ids[IDS])
{
    char text[TEXT_BYTES] = "ACROSS";
    kiln_status wanted, got;

    if (below(6) == 0)
        return add_compare(directory, &ids[below(IDS)]);
    for (unsigned count = below(2) == 0 ? 1 : 2 + below(3); count > 0; count--)
        operation_append(text, ids[below(IDS)]);
    wanted = run(directory, "%s", text);
    got = run(shop, "%s", text);
    /* With two causes, each partition finds its own. */
    RIG_REQUIRE(got == wanted || (got == KILN_EXISTS && wanted == KILN_NOTFOUND),
                "%.900s: %s, but a directory gives %s", text, kiln_client_status_name(got),
                kiln_client_status_name(wanted));
    return got;
}

static void
model_check(const char *name, uint32_t partitions, uint64_t seed, unsigned steps)
{
    kiln_client *directory, *both[2];
    unsigned refused = 0, committed = 0;
    char records[2][TEXT_BYTES];
    uint64_t ids[IDS];

    ftk_random_seed(&dice, seed);
    MUST(kiln_client_open(name, NULL, &directory));
    both[0] = directory;
    both[1] = shop = client_of(name);
    for (int i = 0; i < 2; i++) {
        MUST(kiln_client_create(both[i], i == 0 ? 0 : partitions, 0));
        MUST(run(both[i], "CONTAINER users FIELD free int FIELD email text FIELD n int FIELD tags "
                          "text FIELD home group FIELD city text FIELD x double FIELD v any UNIQUE "
                          "users by_email email:nocase UNIQUE users by_n -n UNIQUE users by_tag "
                          "tags UNIQUE users by_home home.city,x UNIQUE users by_v v"));
    }
    for (unsigned i = 0; i < IDS; i++)
        ids[i] = i + 1;
    for (int i = 0; i < 2; i++) /* new records get ids above those */
        MUST(run(both[i], "ACROSS PUT users 101 {} PUT users 102 {} PUT users 103 {} "
                          "PUT users 104 {}"));
    for (unsigned step = 0; step < steps; step++) {
        kiln_status status = step_compare(directory, ids);

        refused += status == KILN_EXISTS;
        committed += status == KILN_OK;
    }
    for (unsigned n = 0; n < IDS; n++) {
        for (int i = 0; i < 2; i++) {
            MUST(run(both[i], "GET users %" PRIu64, ids[n]));
            snprintf(records[i], TEXT_BYTES, "%s",
                     reply->elements->type == KILN_REPLY_NULL ? "" : reply->elements->data);
        }
        CHECK_STR(records[1], records[0]);
    }
    CHECK(refused > steps / 10 && committed > steps / 5);
    MUST(kiln_client_drop(directory));
    MUST(kiln_client_drop(shop));
    kiln_client_close(directory);
    kiln_client_close(shop);
}

/* ---- races ---- */

static atomic_uint wins[PRIZES], failures;

/* All racers register the same addresses.  Then they move them between their records. */
static void
race(void *context)
{
    unsigned racer = *(const unsigned *)context;

    for (unsigned prize = 0; prize < PRIZES; prize++) {
        kiln_status status = run(shop, "ADD racers {\"email\":\"p%u\"}", prize);

        wins[prize] += status == KILN_OK;
        failures += status != KILN_OK && status != KILN_EXISTS;
    }
    for (unsigned turn = 0; turn < PRIZES; turn++) {
        kiln_status status =
            run(shop, "PUT racers %u {\"email\":\"hot%u\"}", 1 + racer + turn % 2, turn % 3);

        failures += status != KILN_OK && status != KILN_EXISTS;
    }
    kiln_client_reply_free(reply);
}

static void
race_check(void)
{
    struct ftk_thread threads[RACERS];
    unsigned numbers[RACERS];

    MUST(run(shop, "CONTAINER racers FIELD email text UNIQUE racers racer_email email"));
    MUST(run(shop, "ACROSS PUT racers 101 {} PUT racers 102 {} PUT racers 103 {} "
                   "PUT racers 104 {}"));
    for (unsigned i = 0; i < RACERS; i++) {
        numbers[i] = i;
        RIG_REQUIRE_OK(ftk_thread_start(&threads[i], "racer", race, &numbers[i]));
    }
    for (unsigned i = 0; i < RACERS; i++)
        ftk_thread_join(&threads[i]);
    CHECK_EQ(failures, 0);
    for (unsigned prize = 0; prize < PRIZES; prize++)
        CHECK_EQ(wins[prize], 1);
    CHECK_EQ(number_of(shop, "SELECT count(email) - count(DISTINCT email) FROM racers"), 0);
    for (unsigned id = 1; id <= RACERS + 1; id++)
        MUST(run(shop, "DELETE racers %u", id));
    MUST(run(shop, "ADD racers {\"email\":[\"hot0\",\"hot1\",\"hot2\"]}")); /* none has leaked */
    MUST(run(shop, "DROPCONTAINER racers"));
}

/* ---- the ways of writing ---- */

static void
single_writes_check(void)
{
    MUST(run(shop, "CONTAINER people FIELD town int FIELD nick text PARTITIONKEY people town "
                   "UNIQUE people by_nick nick CONTAINER pairs UNIQUE pairs pair_nick nick"));
    MUST(run(shop, "ADD people {\"town\":0,\"nick\":\"ada\",\"a_new_field\":1}"));
    for (int town = 0; town < 8; town++)
        FAILS(KILN_EXISTS, "'by_nick' is unique",
              run(shop, "ADD people {\"town\":%d,\"nick\":\"ada\"}", town));
    MUST(run(shop, "ACROSS PUT pairs 1 {\"nick\":\"a\"} PUT pairs 2 {\"nick\":\"b\"}"));
    CHECK_STATUS(run(shop, "PUT pairs 3 {\"nick\":\"b\"}"), KILN_EXISTS);
    CHECK_STR(kiln_client_error()->text,
              "index 'pair_nick' is unique: records 2 and 3 have the same values");
    MUST(run(shop, "ACROSS PATCH pairs 1 {\"nick\":\"b\"} PATCH pairs 2 {\"nick\":\"a\"}"));
    FAILS(KILN_EXISTS, "records 1 and 3", run(shop, "PUT pairs 3 {\"nick\":\"b\"}"));
    FAILS(KILN_INVALID, "cannot have TOKEN",
          run(shop, "PUT pairs 3 {\"nick\":[\"c\",\"d\",\"e\",\"f\"]} TOKEN"));
    FAILS(KILN_INVALID, "is reserved", run(shop, "KEYGET kiln.claims k"));
    FAILS(KILN_INVALID, "background", run(shop, "BUILDUNIQUE pairs later town"));
}

/* A repeated request gets its first reply, whether or not running it again would succeed. */
static void
gateway_check(void)
{
    static const char *const batches[] = {
        "ADD people '{\"town\":1,\"nick\":[\"g1\",\"g2\",\"g3\"]}'", "INCREMENT counts 1 n 1 0",
        "INCREMENT counts 1 n 1 0", "ACROSS INCREMENT counts 1 n 1 0 INCREMENT counts 2 n 1 0",
        "ACROSS DELETE pairs 1 ADD people '{\"town\":2,\"nick\":\"g4\"}' GET pairs 2"};
    char first[256];

    MUST(run(shop, "CONTAINER counts FIELD n int UNIQUE counts by_count n"));
    MUST(run(shop, "ACROSS PUT counts 1 {\"n\":0} PUT counts 2 {\"n\":50}"));
    for (int i = 0; i < 5; i++) {
        snprintf(first, sizeof(first), "%s",
                 REDIS("KILN.ONCE me %d KILN.TXN shop %s", i + 1, batches[i]));
        RIG_REQUIRE(strpbrk(first, "0123456789") != NULL && strchr(first, ' ') == NULL, "%s",
                    first);
        CHECK_STR(REDIS("KILN.ONCE me %d KILN.TXN shop %s", i + 1, batches[i]), first);
    }
    CHECK_EQ(number_of(shop, "SELECT sum(n) FROM counts"), 54);
    CHECK_HAS(REDIS("KILN.TXN shop %s", "PUT counts 3 '{\"n\":51}'"), "EXISTS index 'by_count'");
}

/* It loads the numbers from `first` to `last`. */
static kiln_status
load(const char *container, kiln_item item, int64_t last, bool splits)
{
    kiln_client_loader *loader = NULL;
    kiln_client_batch *batch;
    kiln_status status;

    MUST(kiln_client_batch_new(&batch));
    for (; item.integer <= last; item.integer++)
        (void)kiln_client_batch_load(batch, container, 0, &item, 1);
    if (splits) {
        status = kiln_client_split(shop, batch, NULL, NULL);
    } else {
        MUST(kiln_client_loader_open(shop, NULL, &loader));
        if ((status = kiln_client_loader_add(loader, batch)) == KILN_OK)
            status = kiln_client_loader_flush(loader);
    }
    kiln_client_loader_close(loader);
    kiln_client_batch_free(batch);
    return status;
}

static void
bulk_check(void)
{
    kiln_item item = {.type = KILN_INT, .integer = 1};

    MUST(run(shop, "FIELD n int CONTAINER bulk"));
    item.field = (kiln_field)reply->elements[0].integer;
    MUST(load("bulk", item, LOADED, false));
    MUST(run(shop, "PUT bulk 999999 {\"n\":%d}", LOADED));
    FAILS(KILN_EXISTS, "and 999999 have the same values",
          run(shop, "CONTAINER undone UNIQUE bulk bulk_n n"));
    CHECK_STATUS(run(shop, "GET undone 1"), KILN_NOTFOUND);
    MUST(run(shop, "PUT bulk 999998 {\"n\":1}")); /* nothing remains of the index */
    MUST(run(shop, "ACROSS DELETE bulk 999998 DELETE bulk 999999"));
    MUST(run(shop, "UNIQUE bulk bulk_n n"));
    for (int n = LOADED; n > 0; n -= 997)
        CHECK_STATUS(run(shop, "ADD bulk {\"n\":%d}", n), KILN_EXISTS);
    for (int splits = 0; splits < 2; splits++) {
        item.integer = (1 + splits) * LOADED + 1;
        MUST(load("bulk", item, item.integer + LOADED - 1, splits));
        CHECK_STATUS(load("bulk", item, item.integer + 40, splits), KILN_EXISTS);
    }
    CHECK_EQ(number_of(shop, "SELECT count(*) FROM bulk"), 3 * LOADED);
    MUST(run(shop, "DROPINDEX bulk_n"));
    MUST(run(shop, "PUT bulk 999999 {\"n\":1}"));
    MUST(run(shop, "DROPCONTAINER bulk"));
}

static void
copy_check(const char *name)
{
    kiln_client *copy = client_of(name);

    for (int id = 3; id < 7; id++)
        FAILS(KILN_EXISTS, "records 2 and", run(copy, "PUT pairs %d {\"nick\":\"a\"}", id));
    MUST(run(copy, "DELETE pairs 2"));
    MUST(run(copy, "PUT pairs 3 {\"nick\":\"a\"}"));
    kiln_client_close(copy);
}

static void
commands_check(void)
{
    const char *at = ADDRESS(0);

    RIG_SHELL(0, "$KILN record put kiln://%s/shop pairs '{\"nick\":\"k\"}'", at);
    CHECK(rig_shell("$KILN record put kiln://%s/shop pairs '{\"nick\":\"k\"}'", at) != 0);
    CHECK_HAS(rig_shell_output(), "'pair_nick' is unique");
    RIG_SHELL(0, "$KILN index define kiln://%s/shop again pairs nick --unique", at);
    CHECK(strstr(REDIS("KILN.TXN shop %s", "SCHEMA"), "claims") == NULL);
    RIG_SHELL(0, "$KILN backup kiln://%s/shop saved && $KILN restore kiln://%s/restored saved", at,
              at);
    copy_check("restored");
    RIG_SHELL(0, "$KILN export kiln://%s/shop >exported && ! grep -a kiln.claims exported", at);
    RIG_SHELL(0,
              "$KILN cluster create %s two --partitions 2 && $KILN import kiln://%s/two <exported",
              at, at);
    copy_check("two");
}

/* The election timeout is long, so that a busy machine deposes no leader. */
static void
unique_indexes_span_partitions(void)
{
    static const char *const options[] = {"--forward", "yes", "--election", "2s", NULL};
    bool is_long = getenv("KILN_TEST_LONG") != NULL;

    rig_open(options);
    rig_form();
    for (unsigned seed = 1; seed <= (is_long ? 8U : 2U); seed++) {
        char name[16];

        snprintf(name, sizeof(name), "model%u", seed);
        model_check(name, (uint32_t[]){2, 4, 1, 3}[seed % 4], seed, is_long ? 1000 : 150);
    }
    shop = client_of("shop");
    MUST(kiln_client_create(shop, PARTITIONS, 0));
    race_check();
    single_writes_check();
    gateway_check();
    bulk_check();
    commands_check();
    kiln_client_reply_free(reply);
    kiln_client_close(shop);
    rig_close();
}

TEST_MAIN("partition_unique", TEST(unique_indexes_span_partitions))
