/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_partition_queries.c -- reads over partitions equal those of one
 * database with the same records.
 *
 * client_send is replaced (--wrap), and runs each request on a database in memory.  It can shrink
 * the pages, and make a partition unreachable.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_internal.h"
#include "client/client_query.h"
#include "replication/partitions/partition_page.h"
#include "replication/server/batch.h"
#include "tests/support/test.h"

enum { PARTITIONS = 5, WORDS_MAX = 64, TEXT_BYTES = 2048, SHOPS = 4, NO_PARTITION = -1 };

static struct world {
    kiln_db *one, *parts[PARTITIONS];
    struct partition_map map;
    struct client_call call;
    struct ftk_random random;
    uint64_t id_last;
    const char *page_bytes; /* NULL: as the client asks */
    int down;
    uint64_t rows, requests; /* of pages; of all kinds */
    unsigned asked;          /* a bit for each partition */
} world;

static unsigned
below(unsigned bound)
{
    return (unsigned)ftk_random_below(&world.random, bound);
}

#define PICK(...)                                                                                  \
    ((const char *const[]){                                                                        \
        __VA_ARGS__}[below(sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))])

/* The result lasts for the next 63 calls. */
static __attribute__((format(printf, 1, 2))) const char *
text(const char *format, ...)
{
    static char texts[64][TEXT_BYTES];
    static unsigned next;
    char *result = texts[next++ % 64];
    va_list arguments;

    va_start(arguments, format);
    CU_ASSERT_FATAL(vsnprintf(result, TEXT_BYTES, format, arguments) < TEXT_BYTES);
    va_end(arguments);
    return result;
}

/* ---- requests ---- */

struct words {
    struct ftk_span at[WORDS_MAX];
    size_t count;
};

/* They are separated by tabs. */
static struct words
words_of(const char *line)
{
    struct words words = {0};

    for (size_t size;; line += size + 1) {
        size = strcspn(line, "\t");
        words.at[words.count++] = (struct ftk_span){(const uint8_t *)line, size};
        if (line[size] == 0)
            return words;
    }
}

static kiln_reply *
reply_take(struct ftk_buffer *bytes)
{
    kiln_reply *reply = NULL;

    CU_ASSERT_FATAL(client_reply_parse(ftk_buffer_span(bytes), &reply) == FTK_OK);
    ftk_buffer_release(bytes);
    return reply;
}

static kiln_reply *
db_run(kiln_db *db, const struct ftk_span *words, size_t count, bool is_sql)
{
    struct batch batch = {.arguments = words, .count = count, .is_sql = is_sql};
    struct ftk_buffer bytes = {0};

    if (batch_check(&batch, (struct resp_out){&bytes, true}))
        batch_run(&batch, db, (struct resp_out){&bytes, true});
    return reply_take(&bytes);
}

static kiln_reply *
partition_run(const struct client_request *request)
{
    struct words words = {.count = request->count};
    bool paged = memcmp(request->arguments[0].bytes, "PAGE", 4) == 0;
    struct partition_page page = {0};
    struct ftk_span key, row;
    kiln_reply *reply;

    world.requests++;
    world.asked |= 1U << request->partition;
    if ((int)request->partition == world.down)
        return client__reply_error("TIMEOUT " CLIENT_UNSERVED "partition %d", world.down);
    memcpy(words.at, request->arguments, request->count * sizeof(*words.at));
    if (paged && world.page_bytes != NULL)
        words.at[2] = client__text(world.page_bytes);
    reply = db_run(world.parts[request->partition], words.at, words.count, false);
    if (paged && reply->count >= 2)
        CU_ASSERT(partition_page_decode(client_reply_span(&reply->elements[1]), &page) == FTK_OK);
    while (partition_page_row(&page, &key, &row) == FTK_OK)
        world.rows++;
    return reply;
}

/* NOLINTBEGIN(*-reserved-identifier,cert-dcl*) */
ftk_status __wrap_client_send(struct client_call *call, struct client_request *requests,
                              size_t count);

ftk_status
__wrap_client_send(struct client_call *call, struct client_request *requests, size_t count)
{
    ftk_status rc = FTK_OK;

    (void)call;
    for (size_t i = 0; i < count; i++)
        requests[i].reply = partition_run(&requests[i]);
    for (size_t i = 0; i < count && rc == FTK_OK; i++)
        rc = client_reply_status(requests[i].reply);
    return rc;
}
/* NOLINTEND(*-reserved-identifier,cert-dcl*) */

/* The reply has the form of a batch's. */
static kiln_reply *
merged_run(const struct words *words, bool is_sql)
{
    uint32_t only =
        is_sql ? PARTITION_NONE : client_query_partition(&world.map, words->at, words->count);
    struct ftk_buffer bytes = {0};
    struct resp_out out = {&bytes, true};
    ftk_status rc;

    world.rows = world.requests = world.asked = 0;
    if (only != PARTITION_NONE)
        return partition_run(&(struct client_request){
            .partition = only, .arguments = words->at, .count = words->count});
    if (!is_sql)
        resp_array(out, 1);
    rc = (is_sql ? client_query_sql : client_query_operation)(&world.call, words->at, words->count,
                                                              out);
    if (rc != FTK_OK) {
        ftk_buffer_clear(&bytes);
        client_error_write(rc, out);
    }
    return reply_take(&bytes);
}

/* ---- the data ---- */

static void
change(kiln_db *db, const char *line)
{
    struct words words = words_of(line);
    kiln_reply *reply = db_run(db, words.at, words.count, false);

    if (reply->status != KILN_OK)
        (void)fprintf(stderr, "%s: %s\n", line, reply->data);
    CU_ASSERT_FATAL(reply->status == KILN_OK);
    kiln_client_reply_free(reply);
}

static void
change_both(uint32_t partition, const char *line)
{
    change(world.one, line);
    change(world.parts[partition], line);
}

static uint32_t
partition_of_shop(unsigned shop)
{
    return partition_of_key(client__text(text("s%u", shop)), PARTITIONS);
}

static void
record_add(const char *container, uint32_t partition, const char *members)
{
    world.id_last = partition_id_next(world.id_last + 1, partition, PARTITIONS);
    change_both(partition, text("PUT\t%s\t%" PRIu64 "\t{%s}", container, world.id_last, members));
}

static const char *
name_pick(void)
{
    return PICK("ada", "Ada", "ADA", "bob", "Bob", "\xc3\x89ve", "eve", "", "5", "red fox", "fox");
}

static const char *
day_pick(void)
{
    return text("202%u-0%u-01T00:00:00%sZ", below(3), 1 + below(3), PICK("", "", ".5"));
}

/* Doubles are multiples of 1/4, so their sums do not depend on the order. */
static void
item_add(void)
{
    const char *members[] = {text(",\"n\":%d", (int)below(12) - 3),
                             text(",\"x\":%.2f", (below(40) - 8.0) / 4),
                             text(",\"name\":\"%s\"", name_pick()),
                             text(",\"big\":%s", PICK("9223372036854775807", "-9223372036854775807",
                                                      "4611686018427387904", "-1", "7")),
                             text(",\"home\":{\"city\":\"%s\"}", PICK("Oslo", "Rome", "oslo")),
                             text(",\"day\":{\"$datetime\":\"%s\"}", day_pick()),
                             text(",\"flag\":%s", PICK("true", "false")),
                             text(",\"raw\":{\"$bytes\":\"%s\"}", PICK("", "00", "00ff", "61")),
                             NULL};
    unsigned shop = below(SHOPS), count = sizeof(members) / sizeof(*members), first = below(count);
    const char *all = text("\"shop\":\"s%u\"", shop);

    /* The field repeats in only one partition. */
    members[count - 1] = shop == 0 ? text(",\"tags\":[\"%s\",\"%s\"]", name_pick(), name_pick())
                                   : text(",\"tags\":\"%s\"", name_pick());
    for (unsigned i = 0; i < count; i++)
        all = below(5) == 0 ? all : text("%s%s", all, members[(first + i) % count]);
    record_add("items", partition_of_shop(shop), all);
}

/* What routing needs of the schema that world_open defines. */
static void
map_build(void)
{
    struct partition_container containers[] = {
        {"items", 1, 1, false}, {"shops", 2, 0, false}, {"empty", 3, 0, false}};
    struct partition_field fields[] = {
        {"shop", 1, 0, PARTITION_TEXT}, {"n", 2, 0, PARTITION_INT}, {"late", 13, 0, PARTITION_INT}};
    struct partition_index index = {"by_shop", 4, 1, .part_count = 2,
                                    .parts = {{.transform = "", .field = 1},
                                              {.transform = "", .descending = true, .field = 2}}};
    struct partition_schema schema = {4, 13, 3, 3, 1, containers, fields, &index};
    struct ftk_buffer bytes = {0};

    world.map = (struct partition_map){.partitioned = true, .partition_count = PARTITIONS};
    partition_schema_write(&schema, &bytes);
    partition_schema_state_encode(
        &(struct partition_schema_state){1, 1, .current = ftk_buffer_span(&bytes)},
        &world.map.schema);
    ftk_buffer_release(&bytes);
}

static void
world_open(uint64_t seed, unsigned items)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE | KILN_MEMORY};

    world = (struct world){.down = NO_PARTITION,
                           .call = {.map = &world.map, .deadline_ms = UINT64_MAX}};
    ftk_random_seed(&world.random, seed);
    CU_ASSERT_FATAL(kiln_client_open("kiln://127.0.0.1:1/unused", NULL, &world.call.client) ==
                    KILN_OK);
    map_build();
    for (int i = 0; i <= PARTITIONS; i++) {
        kiln_db **db = i < PARTITIONS ? &world.parts[i] : &world.one;

        CU_ASSERT_FATAL(kiln_open(NULL, &options, db) == KILN_OK);
        change(*db,
               "CONTAINER\titems\tCONTAINER\tshops\tCONTAINER\tempty\tFIELD\tshop\ttext\t"
               "FIELD\tn\tint\tFIELD\tx\tdouble\tFIELD\tname\ttext\tFIELD\tbig\tint\t"
               "FIELD\thome\tgroup\tFIELD\tcity\ttext\tFIELD\tday\tdatetime\tFIELD\tflag\tbool\t"
               "FIELD\traw\tbytes\tFIELD\ttags\ttext\tFIELD\tsize\tint\tFIELD\tlate\tint");
        change(*db, "INDEX\titems\tby_shop\tshop,-n\tINDEX\titems\tby_n\tn,-x\t"
                    "INDEX\titems\tby_name\t-name:fold\tINDEX\titems\tby_tag\ttags\t"
                    "INDEX\titems\tby_word\tname:words\tINDEX\titems\tby_city\thome.city,day");
    }
    for (unsigned i = 0; i < items; i++) {
        const char *key = text("%.*s", (int)below(4), text("%u", 100 + below(900)));

        item_add();
        change_both(partition_of_key(client__text(key), PARTITIONS),
                    text("KEYPUT\t%s\tk%s\t%u", i == 0 ? "single" : "keys", key, i));
        if (i % 8 == 0)
            record_add("shops", below(PARTITIONS),
                       text("\"shop\":\"s%u\",\"size\":%u,\"name\":\"%s\"", below(SHOPS + 1),
                            below(6), name_pick()));
    }
}

static void
world_close(void)
{
    for (int i = 0; i < PARTITIONS; i++)
        CU_ASSERT(kiln_close(world.parts[i]) == KILN_OK);
    CU_ASSERT(kiln_close(world.one) == KILN_OK);
    kiln_client_close(world.call.client);
    ftk_buffer_release(&world.map.schema);
}

/* ---- comparing ---- */

static int
replies_compare(const void *left, const void *right) /* NOLINT(misc-no-recursion) */
{
    const kiln_reply *a = left, *b = right;
    int order = ftk_bytes_compare(a->data, a->size, b->data, b->size);

    if (a->type != b->type || a->count != b->count)
        return a->type != b->type ? (int)a->type - (int)b->type : a->count < b->count ? -1 : 1;
    if (a->integer != b->integer)
        return a->integer < b->integer ? -1 : 1;
    for (size_t i = 0; i < a->count && order == 0; i++)
        order = replies_compare(&a->elements[i], &b->elements[i]);
    return order;
}

static void
rows_sort(const kiln_reply *rows)
{
    if (rows != NULL && rows->count > 0)
        qsort((void *)(uintptr_t)rows->elements, rows->count, sizeof(*rows),
              replies_compare); /* NOLINT(*-int-to-ptr) */
}

static void
equal_check(const char *line, const kiln_reply *one, const kiln_reply *merged)
{
    struct ftk_buffer shown[2] = {{0}, {0}};
    bool equal = replies_compare(one, merged) == 0;

    for (int i = 0; i < 2 && !equal; i++) {
        client_reply_write(i == 0 ? one : merged, (struct resp_out){&shown[i], true});
        for (size_t n = 0; n < shown[i].size; n++)
            shown[i].bytes[n] = shown[i].bytes[n] < ' ' ? ' ' : shown[i].bytes[n];
        (void)fprintf(stderr, "%s\n  %.*s\n", i == 0 ? line : "  but the partitions give",
                      shown[i].size < 600 ? (int)shown[i].size : 600, shown[i].bytes);
        ftk_buffer_release(&shown[i]);
    }
    CU_ASSERT(equal);
}

/* With `paged`, the last word is a position, and all pages are compared.  Returns the status. */
static kiln_status
operation_check(const char *line, bool paged)
{
    struct words words[2] = {words_of(line), words_of(line)};
    kiln_reply *old[2] = {NULL, NULL};
    kiln_status status = KILN_OK;

    for (bool more = true; more;) {
        kiln_reply *got[2] = {db_run(world.one, words[0].at, words[0].count, false),
                              merged_run(&words[1], false)};

        status = got[0]->status;
        more = paged && status == KILN_OK && got[1]->status == KILN_OK;
        if (status == KILN_OK || status != got[1]->status)
            equal_check(line, more ? &got[0]->elements->elements[1] : got[0],
                        more ? &got[1]->elements->elements[1] : got[1]);
        for (int i = 0; i < 2; i++) {
            if (more)
                words[i].at[words[i].count - 1] = client_reply_span(got[i]->elements->elements);
            kiln_client_reply_free(old[i]);
            old[i] = got[i];
        }
        CU_ASSERT(!more ||
                  (got[0]->elements->elements->size > 0) == (got[1]->elements->elements->size > 0));
        more = more && got[0]->elements->elements->size > 0 && got[1]->elements->elements->size > 0;
    }
    kiln_client_reply_free(old[0]);
    kiln_client_reply_free(old[1]);
    return status;
}

/* The line is the text and its parameters.  Returns the status. */
static kiln_status
sql_check(const char *line, bool ordered)
{
    struct words words = words_of(line);
    kiln_reply *one = db_run(world.one, words.at, words.count, true),
               *merged = merged_run(&words, true);
    kiln_status status = one->status;

    if (!ordered && one->count > 0 && merged->count > 0) {
        rows_sort(client_reply_find(one->elements, "rows"));
        rows_sort(client_reply_find(merged->elements, "rows"));
    }
    equal_check(line, one, merged);
    kiln_client_reply_free(one);
    kiln_client_reply_free(merged);
    return status;
}

static void
sql_valid(const char *line, bool ordered)
{
    kiln_status status = sql_check(line, ordered);

    if (status != KILN_OK)
        (void)fprintf(stderr, "%s fails with %s\n", line, kiln_status_name(status));
    CU_ASSERT(status == KILN_OK);
}

static void
refusal_check(const char *line, bool is_sql, kiln_status status, const char *reason)
{
    struct words words = words_of(line);
    kiln_reply *reply = merged_run(&words, is_sql);
    bool refused = reply->status == status && strstr(reply->data, reason) != NULL;

    if (!refused)
        (void)fprintf(stderr, "%s: %s\n", line, reply->data);
    CU_ASSERT(refused);
    kiln_client_reply_free(reply);
}

/* Run `check` `rounds` times on each of several data sets, with pages of several sizes. */
static void
worlds_check(void (*check)(void), unsigned rounds)
{
    bool is_long = getenv("KILN_TEST_LONG") != NULL;

    for (uint64_t seed = 1; seed <= (is_long ? 14U : 2U); seed++) {
        world_open(seed, seed % 2 == 0 ? 4 + (unsigned)seed : 90);
        for (unsigned i = 0; i < rounds * (is_long ? 3 : 1); i++) {
            world.page_bytes = PICK(NULL, NULL, NULL, NULL, "300", "300", "1");
            check();
        }
        world_close();
    }
}

/* ---- operations ---- */

static const char *
bound_pick(const char *open)
{
    return below(3) == 0
               ? open
               : text("%sk%.*s", PICK("[", "("), (int)below(3), text("%u", 100 + below(900)));
}

static void
search_check(void)
{
    const char *arguments[] = {
        text("by_shop\t{\"shop\":\"s%u\"}\t{}\t{}", below(SHOPS + 1)),
        text("by_shop\t{}\t{\"shop\":\"s%u\"}\t{}", below(SHOPS)),
        text("by_n\t{}\t{\"n\":%u}\t{\"n\":%u}", below(4), below(9)),
        text("by_n\t{\"n\":%u}\t{}\t{}", below(8)),
        text("by_name\t{\"name\":\"%s\"}\t{}\t{}", name_pick()),
        text("%s\t{}\t{}\t{}", PICK("by_n", "by_name", "by_tag", "by_word", "by_city"))};
    const char *limit = PICK("3", "10", "25", "1000");
    const char *range = text("%s\t%s\t%s", PICK("keys", "keys", "single", "none"), bound_pick("-"),
                             bound_pick("+"));

    CU_ASSERT(
        operation_check(text("%s\t%s\t%s\t", PICK("SEARCH", "entries"), arguments[below(6)], limit),
                        true) == KILN_OK);
    CU_ASSERT(operation_check(
                  text("SCAN\t%s\t%u\t%s", PICK("items", "shops", "empty"), 1 + below(200), limit),
                  false) == KILN_OK);
    CU_ASSERT(operation_check(text("%s\t%s\t%s", PICK("KEYRANGE", "KEYREVRANGE"), range, limit),
                              false) == KILN_OK);
    CU_ASSERT(operation_check(text("KEYCOUNT\t%s", range), false) == KILN_OK);
    CU_ASSERT(operation_check(text("COUNT\t%s", PICK("items", "shops", "empty")), false) ==
              KILN_OK);
}

static void
searches_equal_one_database(void)
{
    worlds_check(search_check, 60);
}

static void
the_schema_has_the_sums_of_all_partitions(void)
{
    struct words words = words_of("SCHEMA");
    kiln_reply *one, *merged;

    world_open(1, 40);
    one = db_run(world.one, words.at, 1, false);
    merged = merged_run(&words, false);
    rows_sort(client_reply_find(one->elements, "collections"));
    rows_sort(client_reply_find(merged->elements, "collections"));
    equal_check("SCHEMA", one, merged);
    kiln_client_reply_free(one);
    kiln_client_reply_free(merged);
    world_close();
}

static const char *
filter_pick(unsigned depth) /* NOLINT(misc-no-recursion) */
{
    const char *op = PICK("=", "!=", "<", "<=", ">", ">=");

    switch (below(depth > 0 ? 14 : 11)) {
    case 0: return text("[\"%s\",\"n\",%s]", op, PICK("2", "2.5", "0", "null"));
    case 1: return text("[\"%s\",\"x\",%s]", op, PICK("2", "2.25", "\"NaN\""));
    case 2:
        return text("[\"%s\",\"%s\",\"%s\"]", op, PICK("name", "name:fold", "tags"), name_pick());
    case 3: return text("[\"=\",\"shop\",\"s%u\"]", below(SHOPS));
    case 4: return text("[\"%s\",\"$id\",%u]", op, below(100));
    case 5: return text("[\"%s\",\"day\",\"%s\"]", op, day_pick());
    case 6: return text("[\"%s\",\"raw\",{\"$bytes\":\"00\"}]", op);
    case 7: return text("[\"%s\",\"name\",\"fox\"]", PICK("prefix", "contains", "words", "match"));
    case 8: return "[\"in\",\"n\",[1,2,3.0,7]]";
    case 9: return text("[\"exists\",\"%s\"]", PICK("home", "x", "flag"));
    case 10: return "[\"within\",\"home\",[\"=\",\"home.city\",\"Oslo\"]]";
    case 11: return text("[\"not\",%s]", filter_pick(depth - 1));
    default:
        return text("[\"%s\",%s,%s]", PICK("and", "or"), filter_pick(depth - 1),
                    filter_pick(depth - 1));
    }
}

static const char *
path_pick(void)
{
    return PICK("n", "x", "name", "shop", "tags", "home.city", "day", "flag", "raw", "$id");
}

static const char *
aggregate_pick(void)
{
    return below(3) == 0   ? text("sum(%s)", PICK("n", "x", "n", "x", "big"))
           : below(5) == 0 ? "count(*)"
                           : text("%s(%s)", PICK("count", "min", "max"), path_pick());
}

static void
query_check(void)
{
    const char *where = below(3) == 0 ? "" : text("\"where\":%s,", filter_pick(2));
    const char *key = path_pick(), *sign = PICK("", "-"), *other = PICK("", "-");
    const char *shapes[] = {
        "",
        text("\"order\":[\"%s%s\"],", sign, PICK("name:nocase", "name:fold", "n", "$id")),
        text("\"select\":[\"%s\",\"all(tags)\"],\"order\":[\"%s%s\",\"%s%s\"],", path_pick(), sign,
             key, other, path_pick()),
        text("\"select\":[\"%s\",\"%s\"],", aggregate_pick(), aggregate_pick()),
        text("\"select\":[\"%s\",\"%s\"],\"group\":[\"%s\",\"n\"],", key, aggregate_pick(), key),
        text("\"select\":[\"%s\"],\"group\":[\"%s\"],\"order\":[\"%s%s\"],", aggregate_pick(), key,
             sign, aggregate_pick()),
        text("\"select\":[\"name\",\"%s\"],\"group\":[\"flag\",\"name\"],"
             "\"order\":[\"%sname\",\"%scount(x)\"],",
             aggregate_pick(), sign, other)};
    const char *shape = shapes[below(7)];
    bool overflows = strstr(shape, "sum(big)") != NULL; /* in any group, even past the limit */
    const char *line = text("QUERY\titems\t{%s%s\"offset\":%s}\t%s\t", where, shape,
                            PICK("0", "0", "3"), overflows ? "1000" : PICK("2", "7", "30", "1000"));
    kiln_status status = operation_check(line, true);

    if (status != KILN_OK && !overflows)
        (void)fprintf(stderr, "%s fails\n", line);
    CU_ASSERT(status == KILN_OK || (overflows && status == KILN_TOOBIG));
}

static void
queries_equal_one_database(void)
{
    worlds_check(query_check, 150);
}

static void
a_query_has_the_documented_reply(void)
{
    struct words words =
        words_of("QUERY\titems\t{\"where\":[\">\",\"n\",1],\"group\":[\"shop\"],"
                 "\"select\":[\"shop\",\"sum(n)\",\"count(*)\"],\"order\":[\"-sum(n)\"]}\t5\t");
    kiln_reply *reply;

    world_open(1, 0);
    for (unsigned n = 1; n <= 5; n++)
        record_add("items", partition_of_shop(n % 2), text("\"shop\":\"s%u\",\"n\":%u", n % 2, n));
    reply = merged_run(&words, false);
    CU_ASSERT_FATAL(reply->count == 1 && reply->elements->elements[1].count == 2);
    CU_ASSERT_STRING_EQUAL(reply->elements->elements[1].elements[0].data, "[\"s1\",8,2]");
    CU_ASSERT_STRING_EQUAL(reply->elements->elements[1].elements[1].data, "[\"s0\",6,2]");
    kiln_client_reply_free(reply);
    world_close();
}

/* ---- SQL ---- */

static const char *
condition_pick(unsigned depth) /* NOLINT(misc-no-recursion) */
{
    const char *op = PICK("=", "<>", "<", "<=", ">", ">=", "IS", "IS NOT");

    switch (below(depth > 0 ? 13 : 9)) {
    case 0: return text("i.n %s %s", op, PICK("2", "2.5", "'3'", "NULL", "x", "'a'"));
    case 1: return text("x * 2 %s n", op);
    case 2:
        return text("i.name %s '%s'%s", op, name_pick(),
                    PICK("", " COLLATE nocase", " COLLATE fold"));
    case 3:
        return text("i.shop %s", PICK("= 's1'", "IN ('s0', 's3')", "= 'S2' COLLATE nocase", "= 1",
                                      "= NULL", "> 's1'"));
    case 4: return text("i.rowid %s %s", op, PICK("20", "'21'", "22.0", "50"));
    case 5: return text("day %s '%s'", op, PICK("2021", "2021-02-01 00:00:00", "2021-02-31"));
    case 6:
        return text("i.name %s", PICK("LIKE 'a%'", "GLOB '*o*'", "MATCH 'fox'", "= 5", "IS NULL"));
    case 7:
        return PICK("flag", "raw > x'00'", "\"home.city\" = 'Oslo'", "tags LIKE '[\"a%'",
                    "json_valid(tags)");
    case 8: return "n BETWEEN 1 AND 5";
    case 9: return text("NOT (%s)", condition_pick(depth - 1));
    default:
        return text("(%s %s %s)", condition_pick(depth - 1), PICK("AND", "OR"),
                    condition_pick(depth - 1));
    }
}

static const char *
value_pick(void)
{
    return PICK("n", "x", "name", "shop", "tags", "\"home.city\"", "day", "flag", "raw", "home",
                "n % 3", "n + x", "lower(name)", "coalesce(n, name)", "max(n, 2)");
}

static const char *
call_pick(void)
{
    switch (below(7)) {
    case 0:
        return text("%s(%s)", PICK("sum", "total", "avg"),
                    PICK("n", "x", "coalesce(n, x)", "flag", "name", "DISTINCT n"));
    case 1: return text("%s(%s)", PICK("min", "MAX", "count", "count"), value_pick());
    case 2: return text("count(DISTINCT %s)", PICK("n", "name COLLATE nocase", "day", "1"));
    case 3: return text("sum(n) FILTER (WHERE %s)", PICK("x > n", "shop = 's1'", "0"));
    case 4: return text("lower(%s(name COLLATE nocase))", PICK("min", "max"));
    case 5:
        return PICK("max(x) - min(n)", "length(group_concat(name))", "round(avg(n) * 2, 1)",
                    "max(day) > '2021'");
    default: return "count(*)";
    }
}

static const char *
limit_pick(void)
{
    return PICK("", " LIMIT 5", " LIMIT 3 OFFSET 4", " LIMIT 2, 6", " LIMIT 0",
                " LIMIT -1 OFFSET 2", " LIMIT 1 + 1");
}

static void
select_check(void)
{
    const char *where = below(4) == 0 ? "" : text(" WHERE %s", condition_pick(2));
    const char *a = value_pick(), *b = value_pick();
    const char *direction = PICK("", " DESC", " ASC NULLS LAST", " COLLATE nocase DESC");

    switch (below(7)) {
    case 0:
        sql_valid(text("SELECT %s FROM items i%s", PICK("*", "rowid, i.*", "1", "n, home"), where),
                  false);
        break;
    case 1:
        sql_valid(text("SELECT %s AS n, %s v, * FROM items AS i%s ORDER BY %s%s, rowid%s", a, b,
                       where, PICK("n", "v", "2", "(1)", "4", "-n", "x"), direction, limit_pick()),
                  true);
        break;
    case 2: /* the order has ties, but the result shows only its keys */
        sql_valid(text("SELECT %s FROM items i%s ORDER BY 1%s%s", a, where, PICK("", " DESC"),
                       limit_pick()),
                  true);
        break;
    case 3:
        sql_valid(text("SELECT %s, %s FROM items i%s", call_pick(), call_pick(), where), true);
        break;
    case 4: sql_valid(text("SELECT DISTINCT %s, %s FROM items i%s", a, b, where), false); break;
    case 5:
        sql_valid(text("SELECT %s AS k, %s c, %s FROM items i%s GROUP BY %s%s ORDER BY %s%s, 1%s",
                       a, call_pick(), call_pick(), where, PICK("1", "k", a),
                       PICK("", " HAVING count(*) > 2", " HAVING c > 1 OR k IS NULL"),
                       PICK("c", "3", "sum(x)"), PICK("", " DESC"), limit_pick()),
                  true);
        break;
    default:
        sql_valid(text("SELECT lower(name), %s FROM items i%s GROUP BY name COLLATE nocase, %s",
                       call_pick(), where, a),
                  false);
    }
}

static void
selects_equal_one_database(void)
{
    worlds_check(select_check, 120);
}

static void
join_check(void)
{
    const char *on = PICK("s.shop = i.shop", "s.size = i.n", "s.size < i.n",
                          "s.name = i.name COLLATE nocase", "s.rowid = i.n + 10", "s.name = i.n",
                          "s.size = i.x", "(s.size = i.n OR s.shop = i.shop)");
    const char *where = condition_pick(1);

    switch (below(6)) {
    case 0:
        sql_valid(text("SELECT i.rowid, s.* FROM items i %s JOIN shops s ON %s WHERE %s",
                       PICK("", "LEFT", "CROSS"), on, where),
                  false);
        break;
    case 1:
        sql_valid(text("SELECT s.rowid, count(i.rowid), sum(n) FROM shops s "
                       "LEFT JOIN items i ON %s AND %s GROUP BY 1",
                       on, where),
                  false);
        break;
    case 2:
        sql_valid(text("SELECT rowid, (SELECT max(x) FROM items i WHERE %s AND %s) FROM shops s",
                       on, where),
                  false);
        break;
    case 3:
        sql_valid(text("SELECT rowid FROM items i WHERE %s AND %s IN (SELECT %s FROM shops)", where,
                       PICK("n", "shop", "name", "rowid"), PICK("size", "shop", "name")),
                  false);
        break;
    case 4:
        sql_valid(text("WITH t AS (SELECT n, name FROM items i WHERE %s) "
                       "SELECT * FROM t UNION SELECT size, name FROM shops ORDER BY 1, 2%s",
                       where, limit_pick()),
                  true);
        break;
    default:
        sql_valid(text("SELECT record, position, value, n FROM kiln_each('items', '%s') "
                       "JOIN items i ON i.rowid = record WHERE %s AND %s",
                       PICK("tags", "n", "home"),
                       PICK("value = 'ada'", "value > 2", "position = 0", "value = i.name"), where),
                  false);
    }
}

static void
joins_and_subqueries_equal_one_database(void)
{
    worlds_check(join_check, 40);
}

static void
unusual_statements_equal_one_database(void)
{
    static const char *const lines[] = {
        "SELECT * FROM empty",
        "SELECT count(*), max(rowid), sum(1) FROM EMPTY",
        "SELECT * FROM kiln_schema",
        "PRAGMA table_xinfo(items)",
        "SELECT 1; ; SELECT count(*) FROM main.shops",
        "SELECT name, max(rowid) FROM items",
        "SELECT shop, n, min(rowid * 2) FROM items GROUP BY shop",
        "SELECT name, count(*) FROM items GROUP BY name COLLATE nocase",
        "SELECT n + 1 AS m FROM items WHERE m > 5 ORDER BY rowid",
        "SELECT n AS m, count(*) FROM items GROUP BY m + 0 HAVING sum(m) > 3",
        "SELECT 5, n FROM items ORDER BY 1, n DESC LIMIT 3",
        "SELECT n FROM items ORDER BY +1 DESC LIMIT 3",
        "SELECT x AS rowid, n FROM items ORDER BY n, 1 LIMIT 9",
        "SELECT n IS DISTINCT FROM x FROM items ORDER BY rowid DESC LIMIT 4",
        "SELECT n, sum(n) OVER (ORDER BY rowid) FROM items ORDER BY rowid LIMIT 4",
        "SELECT \"SUM\"(n) /* , */, count(), count(ALL x) FROM items -- GROUP BY n",
        "SELECT count(*) FROM items WHERE shop = ?; SELECT ?\tTEXT\ts1\tINT\t7",
        "SELECT count(*) FROM items WHERE n BETWEEN 0 AND shop = 's1'",
        "SELECT count(*) FROM items WHERE random() <> 0.5",
        "SELECT count(*) FROM items WHERE 0",
        "SELECT count(*) FROM items, json_each(tags) WHERE value = 'ada'",
        "SELECT count(*) FROM items a, items b WHERE a.day = b.day AND b.name MATCH 'fox'",
        "WITH r(k) AS (SELECT 0 UNION SELECT n + 1 FROM r JOIN items ON n = k) SELECT * FROM r"};
    static const char *const errors[] = {"SELECT nme FROM items",
                                         "SELECT * FROM item",
                                         "SELECT FROM items",
                                         "SELECT sum(abs(big)) FROM items",
                                         "SELECT json(name) FROM items WHERE json(name)",
                                         "SELECT * FROM kiln_each('items')",
                                         "SELECT * FROM kiln_each('items', 'tagz')",
                                         "ATTACH 'other' AS other",
                                         "SELECT load_extension('x') FROM items",
                                         "PRAGMA temp_store"};

    world_open(1, 60);
    sql_valid("SELECT ?, :a, count(*) FROM items WHERE n > ? AND name <> :a AND x < ?5 LIMIT ?\t"
              "BYTES\tb\tTEXT\tada\tINT\t1\tNULL\t\tDOUBLE\t6.5\tINT\t3",
              true);
    for (size_t i = 0; i < sizeof(lines) / sizeof(*lines); i++)
        sql_valid(lines[i], true);
    for (size_t i = 0; i < sizeof(errors) / sizeof(*errors); i++)
        CU_ASSERT(sql_check(errors[i], true) == KILN_INVALID);
    world_close();
}

/* In the order of the ids the sum stays small, but that of each partition overflows. */
static void
a_sum_may_overflow_within_a_partition(void)
{
    world_open(1, 0);
    for (unsigned i = 0; i < 6; i++)
        record_add("shops", i % 2, text("\"big\":%s9223372036854775807", i % 2 == 0 ? "" : "-"));
    sql_valid("SELECT sum(big) FROM shops", true);
    record_add("shops", 0, "\"x\":{\"$double\":\"Infinity\"}");
    record_add("shops", 0, "\"x\":{\"$double\":\"-Infinity\"}");
    record_add("shops", 1, "\"x\":1.5");
    sql_valid("SELECT sum(x), total(x), avg(x), max(x) FROM shops", true);
    CU_ASSERT(operation_check("QUERY\tshops\t{\"select\":[\"sum(big)\"]}\t1\t", true) == KILN_OK);
    world_close();
}

static void
a_new_column_reaches_a_client_with_cached_columns(void)
{
    world_open(1, 30);
    sql_valid("SELECT * FROM items", false);
    record_add("items", partition_of_shop(1), "\"shop\":\"s1\",\"size\":1,\"n\":[1,2]");
    sql_valid("SELECT * FROM items WHERE shop = 's1'", false);
    record_add("items", partition_of_shop(2), "\"shop\":\"s2\",\"late\":1");
    sql_valid("SELECT late FROM items WHERE shop = 's1'", false);
    world_close();
}

/* The partitions only sample a table of this size. */
static void
a_rare_column_of_a_large_table_is_found(void)
{
    world_open(1, 0);
    for (unsigned i = 0; i < 17000; i++)
        record_add("shops", 0, "\"n\":1");
    sql_valid("SELECT * FROM shops WHERE rowid < 9", true);
    change_both(0, "PATCH\tshops\t40005\t{\"late\":7}");
    sql_valid("SELECT sum(late) FROM shops", true);
    record_add("shops", 1, "\"late\":1,\"size\":1");
    sql_valid("SELECT * FROM shops WHERE rowid < 9", true);
    world_close();
}

/* ---- what travels ---- */

static void
transfer_check(const char *line, bool is_sql, uint64_t rows_max, int partitions)
{
    if (is_sql)
        sql_valid(line, true);
    else
        CU_ASSERT(operation_check(line, false) == KILN_OK);
    if (world.rows > rows_max || __builtin_popcount(world.asked) != partitions)
        (void)fprintf(stderr, "%s: %" PRIu64 " rows from %x\n", line, world.rows, world.asked);
    CU_ASSERT(world.rows <= rows_max && __builtin_popcount(world.asked) == partitions);
}

static void
only_partial_results_travel(void)
{
    struct words plan = words_of("EXPLAIN QUERY PLAN SELECT avg(n) FROM items WHERE shop = 's1'");
    kiln_reply *reply;

    world_open(3, 300);
    transfer_check("SELECT count(*), avg(x), min(name) FROM items WHERE n * 2 > x", true,
                   PARTITIONS, PARTITIONS);
    transfer_check("SELECT flag, sum(n) + 1 FROM items GROUP BY 1 HAVING max(x) > 1", true,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT count(DISTINCT flag) FROM items", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT DISTINCT flag FROM items ORDER BY 1", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT n + x AS v FROM items ORDER BY v DESC LIMIT 2 OFFSET 1", true,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT name FROM items LIMIT 3", true, 3UL * SHOPS, PARTITIONS);
    transfer_check("SELECT rowid FROM items WHERE rowid % 100 = 0", true, 12, PARTITIONS);
    transfer_check("SELECT count(*) FROM items WHERE n > 0 AND shop = ?\tTEXT\ts1", true, 1, 1);
    transfer_check("SELECT * FROM items WHERE rowid = 17", true, 1, 1);
    transfer_check(
        "SELECT b.n FROM items a JOIN items b ON b.rowid = a.rowid + 5 WHERE a.rowid < 9", true, 16,
        PARTITIONS);
    transfer_check("QUERY\titems\t{\"select\":[\"sum(n)\"],\"group\":[\"flag\"]}\t9\t", false,
                   3UL * SHOPS, PARTITIONS);
    transfer_check("QUERY\titems\t{\"where\":[\"and\",[\"=\",\"shop\",\"s1\"]]}\t900\t", false, 0,
                   1);
    transfer_check("SEARCH\tby_shop\t{\"shop\":\"s1\"}\t{}\t{}\t900\t", false, 0, 1);
    transfer_check("SCAN\titems\t1\t4", false, 4UL * SHOPS, PARTITIONS);
    sql_valid("SELECT count(*) FROM items a CROSS JOIN items b ON a.n = b.x", true);
    CU_ASSERT(world.requests < 8UL * PARTITIONS); /* not one for each outer row */
    reply = merged_run(&plan, true);
    CU_ASSERT(
        strstr(
            client_reply_find(reply->elements, "rows")->elements->elements[3].data,
            "in 1 of 5 partitions: SELECT 0, total(n), count(n) FROM items WHERE (shop = 's1')") !=
        NULL);
    kiln_client_reply_free(reply);
    world_close();
}

/* ---- failures ---- */

static void
an_unreachable_partition_fails_the_read(void)
{
    static const char *const operations[] = {
        "COUNT\titems",         "SCAN\titems\t1\t1",       "SCHEMA",
        "KEYCOUNT\tkeys\t-\t+", "KEYRANGE\tkeys\t-\t+\t1", "SEARCH\tby_n\t{}\t{}\t{}\t1\t",
        "QUERY\titems\t{}\t1\t"};

    world_open(1, 30);
    sql_valid("SELECT count(*) FROM items, shops", true);
    for (world.down = 0; world.down < PARTITIONS; world.down++) {
        for (size_t i = 0; i < sizeof(operations) / sizeof(*operations); i++)
            refusal_check(operations[i], false, KILN_TIMEOUT, "no node served");
        refusal_check("SELECT count(*) FROM items", true, KILN_TIMEOUT, "no node served");
        refusal_check("SELECT * FROM kiln_each('items', 'n') LIMIT 1", true, KILN_TIMEOUT,
                      "no node served");
        if (world.down != (int)partition_of_shop(1))
            sql_valid("SELECT * FROM items WHERE shop = 's1'", false);
    }
    world_close();
}

static void
bad_input_is_refused_with_its_reason(void)
{
    world_open(1, 30);
    refusal_check("SEARCH\tby_n\t{}\t{}\t{}\t1\tposition", false, KILN_INVALID,
                  "position is damaged");
    refusal_check("SEARCH\tnone\t{}\t{}\t{}\t1\t", false, KILN_NOTFOUND, "none");
    refusal_check("SCAN\titems\t1\t0", false, KILN_INVALID, "a limit is a number");
    refusal_check("QUERY\titems\t{\t1\t", false, KILN_INVALID, "not valid JSON");
    refusal_check("QUERY\titems\t{\"limit\":1}\t1\t", false, KILN_INVALID, "no \"limit\"");
    refusal_check("QUERY\titems\t{\"where\":[\"~\"]}\t1\t", false, KILN_INVALID, "a condition is");
    refusal_check("QUERY\titems\t{\"where\":[\"=\",\"n\"]}\t1\t", false, KILN_INVALID, "operands");
    refusal_check("QUERY\titems\t{\"where\":[\"=\",\"n\",\"a\"]}\t1\t", false, KILN_INVALID,
                  "text");
    refusal_check("QUERY\titems\t{\"select\":[\"nme\"]}\t1\t", false, KILN_NOTFOUND, "nme");
    refusal_check("QUERY\titems\t{\"select\":[\"home\"]}\t1\t", false, KILN_INVALID, "is a group");
    refusal_check("QUERY\titems\t{\"select\":[\"n\",\"sum(x)\"]}\t1\t", false, KILN_INVALID,
                  "group");
    refusal_check("DELETE FROM items", true, KILN_READONLY, "use the operations of KILN.TXN");
    refusal_check("CREATE TABLE t(a INT)", true, KILN_READONLY, "CONTAINER");
    refusal_check("BEGIN", true, KILN_STATE, "no transaction spans");
    refusal_check("SELECT ?", true, KILN_INVALID, "has no value");
    refusal_check("SELECT 1\tINT\t1", true, KILN_INVALID, "more values");
    refusal_check("SELECT zeroblob(1000000) FROM items", true, KILN_TOOBIG, "kiln_client_sql_open");
    refusal_check("SELECT zeroblob(5000000)", true, KILN_TOOBIG, "too big");
    world.call.deadline_ms = client__now_ms() + 20;
    refusal_check(
        "WITH RECURSIVE r(k) AS (SELECT 1 UNION ALL SELECT k FROM r) SELECT count(*) FROM r", true,
        KILN_TIMEOUT, "time limit");
    world_close();
}

TEST_MAIN("partition_queries", TEST(searches_equal_one_database),
          TEST(the_schema_has_the_sums_of_all_partitions), TEST(queries_equal_one_database),
          TEST(a_query_has_the_documented_reply), TEST(selects_equal_one_database),
          TEST(joins_and_subqueries_equal_one_database),
          TEST(unusual_statements_equal_one_database), TEST(a_sum_may_overflow_within_a_partition),
          TEST(a_rare_column_of_a_large_table_is_found),
          TEST(a_new_column_reaches_a_client_with_cached_columns),
          TEST(only_partial_results_travel), TEST(an_unreachable_partition_fails_the_read),
          TEST(bad_input_is_refused_with_its_reason))
