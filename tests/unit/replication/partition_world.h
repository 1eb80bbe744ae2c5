/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/partition_world.h -- the fixture of test_partition_queries.c: the same
 * records in one database and in several partitions, and the comparison of their replies.
 *
 * client_send is replaced (--wrap), and runs each request on a database in memory.  It can shrink
 * the pages, make a partition unreachable, and change the schema between two pages.
 */
#ifndef TESTS_PARTITION_WORLD_H
#define TESTS_PARTITION_WORLD_H

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "batch/batch.h"
#include "client/client_internal.h"
#include "client/client_query.h"
#include "protocol/partitions/partition_page.h"
#include "tests/support/test.h"

enum { PARTITIONS = 5, WORDS_MAX = 64, TEXT_BYTES = 2048, SHOPS = 4, NO_PARTITION = -1 };

static struct world {
    kiln_db *one, *parts[PARTITIONS];
    struct partition_map map;
    struct client_call call;
    struct ftk_random random;
    uint64_t id_last;
    const char *page_bytes;   /* NULL: as the client asks */
    const char *interruption; /* a change of all partitions, before the first continued page */
    const char *zone;         /* of the partitions; NULL: that of the client */
    uint64_t records_max;     /* a SQLPAGE that may read more records times out; 0: none does */
    unsigned records_free;    /* ... except for so many requests */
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
zone_set(const char *zone)
{
    CU_ASSERT(setenv("TZ", zone, 1) == 0);
    tzset();
}

static bool
takes_too_long(const struct client_request *request)
{
    const struct ftk_span *words = request->arguments;

    if (world.records_max == 0 || words[4].size != 7 || memcmp(words[4].bytes, "SQLPAGE", 7) != 0)
        return false;
    if (world.records_free > 0)
        return world.records_free--, false;
    return words[3].size != 17 || words[6].size == 0 ||
           ftk_get_le64(words[3].bytes + 9) > world.records_max;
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
        return client__reply_error("TIMEOUT no node served partition %d", world.down);
    if (paged && takes_too_long(request))
        return client__reply_error("TIMEOUT the request exceeds the time limit");
    memcpy(words.at, request->arguments, request->count * sizeof(*words.at));
    if (paged && world.page_bytes != NULL)
        words.at[2] = client__text(world.page_bytes);
    if (paged && words.at[3].size > 0 && world.interruption != NULL) {
        for (int i = 0; i < PARTITIONS; i++)
            change(world.parts[i], world.interruption);
        world.interruption = NULL;
    }
    if (world.zone != NULL)
        zone_set(world.zone);
    reply = db_run(world.parts[request->partition], words.at, words.count, false);
    if (world.zone != NULL)
        zone_set("UTC0");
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

/* What routing needs of the schema that world_open defines, and of one more container. */
static void
map_build(const char *added)
{
    struct partition_container containers[] = {{"items", 1, 1, false, 0, 0, 0},
                                               {"shops", 2, 0, false, 0, 0, 0},
                                               {"empty", 3, 0, false, 0, 0, 0},
                                               {added, 4, 0, false, 0, 0, 0}};
    struct partition_field fields[] = {{"shop", 1, 0, PARTITION_TEXT, false},
                                       {"n", 2, 0, PARTITION_INT, false},
                                       {"late", 13, 0, PARTITION_INT, false}};
    struct partition_index index = {"by_shop", 4, 1, .part_count = 2,
                                    .parts = {{.transform = "", .field = 1},
                                              {.transform = "", .descending = true, .field = 2}}};
    struct partition_schema schema = {.id_last = 4,
                                      .field_last = 13,
                                      .container_count = 3,
                                      .field_count = 3,
                                      .index_count = 1,
                                      .containers = containers,
                                      .fields = fields,
                                      .indexes = &index};
    struct ftk_buffer bytes = {0};

    schema.container_count += added != NULL;
    ftk_buffer_release(&world.map.schema);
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
    map_build(NULL);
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

#endif
