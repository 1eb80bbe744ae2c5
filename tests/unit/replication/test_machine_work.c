/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_machine_work.c -- the work that is counted is true, for every
 * command, and a request that is too much has no effect (rule 6 of the machine).  Nothing here is
 * timed.
 */
#include <inttypes.h>

#include "tests/support/test.h"
#include "tests/unit/replication/machine_testing.h"

#define SAYS(line, reply) CHECK_STR(say(rig, "%s", line), reply)
#define TOO_MUCH "-ERR the request is more work than one may be; nothing was done"

/* ---- a store that counts: each key that it is asked for or gives, and each byte ---- */

enum { COST_ALONE = 256, COST_BATCHED = 128 };

static const struct store_ops *plain_ops;
static uint64_t cost;

struct callback {
    store_each each;
    store_found found;
    void *context;
};

static ftk_status
counting_get(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span *value_out)
{
    ftk_status rc = plain_ops->get(txn, coll, key, value_out);

    cost += COST_ALONE + value_out->size;
    return rc;
}

static ftk_status
counting_put(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span value)
{
    cost += COST_ALONE + key.size + WORK_WRITTEN * value.size;
    return plain_ops->put(txn, coll, key, value);
}

static ftk_status
counting_remove(struct store_txn *txn, uint32_t coll, struct ftk_span key)
{
    cost += COST_ALONE;
    return plain_ops->remove(txn, coll, key);
}

static bool
counting_each(void *context, struct ftk_span key, struct ftk_span value)
{
    struct callback *callback = context;

    cost += COST_BATCHED + key.size + value.size;
    return callback->each(callback->context, key, value);
}

static ftk_status
counting_scan(struct store_txn *txn, uint32_t coll, const struct store_range *range,
              store_each each, void *context)
{
    cost += COST_ALONE;
    return plain_ops->scan(txn, coll, range, counting_each,
                           &(struct callback){.each = each, .context = context});
}

static bool
counting_found(void *context, size_t index, struct ftk_span value)
{
    struct callback *callback = context;

    cost += COST_BATCHED + value.size;
    return callback->found(callback->context, index, value);
}

static ftk_status
counting_get_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys, size_t count,
                  store_found each, void *context)
{
    return plain_ops->get_many(txn, coll, keys, count, counting_found,
                               &(struct callback){.found = each, .context = context});
}

static ftk_status
counting_put_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
                  const struct ftk_span *values, size_t count)
{
    for (size_t n = 0; n < count; n++)
        cost += COST_BATCHED + keys[n].size + WORK_WRITTEN * values[n].size;
    return plain_ops->put_many(txn, coll, keys, values, count);
}

static ftk_status
counting_remove_many(struct store_txn *txn, uint32_t coll, const struct ftk_span *keys,
                     size_t count)
{
    cost += COST_BATCHED * count;
    return plain_ops->remove_many(txn, coll, keys, count);
}

static void
make_counting(struct store *store)
{
    static struct store_ops ops;

    plain_ops = store->ops;
    ops = *plain_ops;
    ops.get = counting_get;
    ops.put = counting_put;
    ops.remove = counting_remove;
    ops.scan = counting_scan;
    ops.get_many = counting_get_many;
    ops.put_many = counting_put_many;
    ops.remove_many = counting_remove_many;
    store->ops = &ops;
}

/* Runs the request as an entry would, with nothing fetched before, and leaves no trace. */
static void
check_work(struct rig *rig, struct ftk_buffer *request, const char *what)
{
    uint64_t bound = request_work_bound(ftk_buffer_span(request));
    struct run run = {.store = rig->store, .applying = true, .tracks = true};
    struct machine_reply reply = {0};

    run.overlay.view = run.written.view = &run.view;
    view__begin(&run.view, rig->store, true);
    view__head_load(&run.view, RIG_SHARD, &run.head);
    run.head.clock_ms = run.now_ms = rig->now_ms;
    cost = 0;
    run__request(&run, ftk_buffer_span(request), &reply);
    overlay__flush(&run.overlay);
    REQUIRE_MSG(cost <= run.work, "%s: the store did %" PRIu64 ", and %" PRIu64 " is counted", what,
                cost, run.work);
    REQUIRE_MSG(run.work <= bound || bound > REQUEST_WORK_MAX,
                "%s: %" PRIu64 " is counted, and its bound is %" PRIu64, what, run.work, bound);
    machine_reply_release(&reply);
    run__release(&run);
    REQUIRE_OK(view__abort(&run.view));
    ftk_buffer_release(request);
}

/* `name`, then `count` times: `word` unless NULL, the key of a number below `keys`, and with
 * `values` the count so far. */
static void
add_many(struct ftk_buffer *request, const char *name, const char *word, size_t count, size_t keys,
         bool values)
{
    struct ftk_buffer arguments = {0};
    struct words first;

    words_parse(name, &first);
    for (size_t n = 0; n < first.count; n++) {
        ftk_buffer_varint(&arguments, 2 * first.at[n].bytes.size);
        ftk_buffer_add(&arguments, first.at[n].bytes.bytes, first.at[n].bytes.size);
    }
    for (size_t n = 0; n < count; n++) {
        if (word != NULL)
            ftk_buffer_printf(&arguments, "%c%s", 2 * (int)strlen(word), word);
        ftk_buffer_printf(&arguments, "%ck%06zu", 14, n % keys);
        if (values)
            ftk_buffer_printf(&arguments, "%c%06zu", 12, n);
    }
    request_command_begin(request, first.count + count * (1 + (word != NULL) + values));
    ftk_buffer_add(request, arguments.bytes, arguments.size);
    ftk_buffer_release(&arguments);
}

static struct ftk_buffer
many(const char *name, const char *word, size_t count, size_t keys, bool values)
{
    struct ftk_buffer request = {0};

    request_begin(&request, &(struct request_head){0});
    add_many(&request, name, word, count, keys, values);
    return request;
}

#define WORK_FORMS                                                                                 \
    REDIS_FORMS                                                                                    \
    "|scan 0 count 1|scan 0 count 3|"                                                              \
    "scan 0 match P count 100|randomkey|dbsize|flushdb|flushall|kiln.get C I|"                     \
    "kiln.put C I V|kiln.put C I V ifpresent|kiln.del C I|kiln.batch C put I V del I ifpresent I|" \
    "kiln.batch C del I del I|kiln.range C - +|kiln.range C - + limit 1|kiln.count C - +|"         \
    "kiln.drop C|kiln.collections|kiln.digest|cluster countkeysinslot 15495|cluster "              \
    "getkeysinslot 15495 9"

static const char *const pools[][2] = {
    {"REQUEST", "FORM|FORM|FORM|watch K 99999 ; FORM ; FORM ;"},
    {"FORM", WORK_FORMS},
    {"K", "a|absent|inline|row|huge|number|due|#512|#65536"},
    {"C", "c|absent"},
    {"I", "a|absent|inline|row|#1000"},
    {"V", "''|1|#16384|#16385|#140000|@70000"},
    {"T", "1|5000|9000000"},
    REDIS_POOLS,
    {NULL, NULL},
};

/* Keys and values that are as costly as any can be. */
static void
fill(struct rig *rig)
{
    static char number[FLOAT_TEXT_MAX];
    struct request_argument set[] = {
        {text_span("set"), 0}, {text_span("number"), 0}, {{(void *)number, sizeof(number)}, 0}};
    struct ftk_buffer request = {0};

    memset(number, '9', sizeof(number));
    memcpy(number + sizeof(number) - 7, "e-10060", 7);
    request_begin(&request, &rig->head);
    request_add(&request, set, 3);
    rig_apply(rig, &request);
    say(rig, "set a 1; setex inline 99 #16384; setex row 99 #200000; setex #65536 99 #16384;"
             "setex #512 99 #20000; psetex due 1 #20000; setrange huge 536870000 x;");
    say(rig, "kiln.batch c put a 1 put inline #16384 put row #200000 put #1000 #16384");
    rig_stage(rig, 70000, noise(70000));
    rig->now_ms += 10;
}

static void
every_command_counts_what_the_store_does_and_keeps_its_bound(void)
{
    struct ftk_random random = test_random();
    const struct request_command *command;
    struct rig rig;

    for (size_t n = 0; (command = request_command_at(n)) != NULL; n++) {
        char inner[40], last[40];

        snprintf(inner, sizeof(inner), "|%s ", command->name);
        snprintf(last, sizeof(last), "|%s|", command->name);
        REQUIRE_MSG(strstr("|" WORK_FORMS, inner) != NULL || strstr(WORK_FORMS, last) != NULL,
                    "%s has no form", command->name);
    }
    rig_open(&rig, NULL);
    make_counting(rig.store);
    fill(&rig);
    for (uint64_t round = test_rounds(6000); round > 0; round--) {
        struct request_head head = {.client = text_span(round % 5 == 0 ? "client" : "")};
        struct ftk_buffer line = {0}, request = {0};

        form_expand(&random, pools, "REQUEST", 7, &line);
        ftk_buffer_u8(&line, 0);
        request_of_line(head, (const char *)line.bytes, &request);
        check_work(&rig, &request, (const char *)line.bytes);
        ftk_buffer_release(&line);
    }
    rig_close(&rig);
}

static void
so_do_commands_with_many_keys(void)
{
    static const char *const names[] = {"mset", "msetnx", "mget", "del", "exists", "kiln.batch c"};
    struct ftk_buffer request;
    struct rig rig;

    rig_open(&rig, NULL);
    make_counting(rig.store);
    for (int filled = 0; filled < 2; filled++) {
        for (size_t count = KEYS_FEW / 2; count < 20000; count *= 20)
            for (size_t n = 0; n < COUNT_OF(names); n++) {
                request = many(names[n], n == 5 ? "put" : NULL, count, count, n < 2 || n == 5);
                check_work(&rig, &request, names[n]);
            }
        request = many("mset", NULL, 20000, 20000, true);
        rig_apply(&rig, &request);
    }
    rig_close(&rig);
}

/* ---- many keys ---- */

static void
of_equal_keys_among_many_the_last_wins(void)
{
    struct ftk_buffer request = many("mset", NULL, 15000, 5000, true), wanted = {0};
    struct rig own, *rig = &own;

    rig_open(rig, test_path("db"));
    CHECK_STR(rig_apply(rig, &request), "+OK");
    ftk_buffer_printf(&wanted, "*5000\r\n");
    for (int n = 0; n < 5000; n++)
        ftk_buffer_printf(&wanted, "$6\r\n%06d\r\n", 10000 + n);
    request = many("mget", NULL, 5000, 5000, false);
    rig_read(rig, &request);
    CHECK(spans_equal(ftk_buffer_span(&wanted), ftk_buffer_span(&rig->reply)));
    request = many("msetnx new 1", NULL, 6000, 6000, true);
    CHECK_STR(rig_apply(rig, &request), ":0");
    request = many("exists", NULL, 12000, 6000, false);
    CHECK_STR(rig_read(rig, &request), ":10000");
    request = many("del", NULL, 9000, 4500, false);
    CHECK_STR(rig_apply(rig, &request), ":4500");
    SAYS("dbsize; exists k004499 k004500;", "*2 :500 :1");
    SAYS("watch k000001 1; dbsize;", "*-1");
    ftk_buffer_release(&wanted);
    rig_close(rig);
}

/* The reply through the log is made at once, and is the model. */
static void
a_long_mget_holds_its_keys_and_not_their_values(void)
{
    struct rig own, *rig = &own;

    rig_open(rig, test_path("db"));
    for (unsigned resp3 = 0; resp3 < 2; resp3++) {
        struct ftk_buffer request = many("mset", NULL, 990, 990, true), wanted = {0};
        struct machine_reply reply = {0};
        uint64_t index;

        rig_apply(rig, &request);
        say(rig, "mset k000001 '' k000002 #3000 k000003 #20000; psetex k000004 1 due;");
        say(rig, "set last #600000; set #600 long;");
        rig->now_ms += 10;
        request_begin(&request, &(struct request_head){.flags = REQUEST_TRANSACTION | resp3});
        add_many(&request, "mget", NULL, 200000, 1000, false);
        add_many(&request, "mget a last #600 last", NULL, 0, 1, false);
        ftk_buffer_add(&wanted, request.bytes, request.size);
        rig_apply(rig, &wanted);
        REQUIRE_OK(machine_read(rig->machine, RIG_SHARD, rig->now_ms,
                                &(struct machine_read){ftk_buffer_span(&request), &reply},
                                &(size_t){1}, &index));
        CHECK(machine_reply_held_bytes(&reply) < request.size + (1u << 20));
        ftk_buffer_add(&wanted, rig->reply.bytes, rig->reply.size);
        SAYS("flushall", "+OK");
        CHECK_HAS(rig_take(rig, &reply), "*2 *200000 $6 000000 $0  $3000");
        CHECK(spans_equal(ftk_buffer_span(&wanted), ftk_buffer_span(&rig->reply)));
        ftk_buffer_release(&wanted);
        ftk_buffer_release(&request);
    }
    rig_close(rig);
}

/* ---- too much ---- */

/* Reads of one byte of a chunk, which count much and take little time. */
static void
add_too_much(struct ftk_buffer *request)
{
    struct words words;

    words_parse("getrange row 5 5", &words);
    for (size_t n = 0; n < REQUEST_WORK_MAX / CHUNK_BYTES; n++)
        request_add(request, words.at, words.count);
}

/* One replica gets the request, the other one that does nothing, between the same two. */
static void
undone_on(const char *path)
{
    static const char *const lines[] = {"set a 1; append row x; get row; kiln.put c k v;",
                                        "copy row b; setrange row 9 y; get row; setex t 9 v;"
                                        "kiln.drop c; flushall; set row #70000;",
                                        "get row; get a; setrange new 70000 x; get new; dbsize;"};
    struct ftk_buffer replies[2] = {{0}};
    struct rig rigs[2];

    for (int n = 0; n < 2; n++) {
        struct machine_reply made[3] = {{{0}, NULL}}, *pointers[] = {made, made + 1, made + 2};
        struct ftk_buffer entries[2] = {{0}}, request = {0};
        struct machine_entry both[] = {{RIG_SHARD, MACHINE_REQUESTS, 2, 1, {0}, pointers, 2},
                                       {RIG_SHARD, MACHINE_REQUESTS, 3, 1, {0}, pointers + 2, 1}};
        struct rig *rig = &rigs[n];

        rig_open(rig, n == 0 ? path : NULL);
        SAYS("set row #200000", "+OK");
        request_entry_begin(&entries[0]);
        request_entry_begin(&entries[1]);
        for (int k = 0; k < 3; k++, ftk_buffer_release(&request)) {
            if (k != 1 || n == 0)
                request_of_line(rig->head, lines[k], &request);
            if (k == 1 && n == 0)
                add_too_much(&request);
            request_entry_add(&entries[k / 2], ftk_buffer_span(&request));
            both[k / 2].bytes = ftk_buffer_span(&entries[k / 2]);
        }
        REQUIRE_OK(machine_apply(rig->machine, both, 2));
        CHECK_STR(rig_take(rig, &made[1]), n == 0 ? TOO_MUCH : "-ERR malformed request");
        reply_drain(&made[0], &replies[n]);
        reply_drain(&made[2], &replies[n]);
        ftk_buffer_release(&entries[0]);
        ftk_buffer_release(&entries[1]);
    }
    CHECK(spans_equal(ftk_buffer_span(&replies[0]), ftk_buffer_span(&replies[1])));
    CHECK(rigs_equal(&rigs[0], &rigs[1]));
    for (int n = 0; n < 2; n++) {
        ftk_buffer_release(&replies[n]);
        rig_close(&rigs[n]);
    }
}

static void
a_request_that_is_too_much_has_no_effect(void)
{
    undone_on(NULL);
    undone_on(test_path("db"));
}

/* Each round writes one byte, and the reply needs a copy of its whole chunk. */
static void
copies_that_a_reply_needs_count_as_its_memory(void)
{
    struct ftk_buffer request = {0};
    struct rig own, *rig = &own;
    struct words write, read;

    rig_open(rig, NULL);
    SAYS("setrange a 200000 x", ":200001");
    words_parse("setrange a 0 y", &write);
    words_parse("get a", &read);
    request_begin(&request, &(struct request_head){.flags = REQUEST_TRANSACTION});
    for (size_t n = 0; n < REPLY_HELD_MAX / CHUNK_BYTES + 10; n++) {
        request_add(&request, write.at, write.count);
        request_add(&request, read.at, read.count);
    }
    CHECK_HAS(rig_apply(rig, &request), "-ERR the reply would hold more than 64 MiB");
    SAYS("getrange a 0 0", "$1 .");
    rig_close(rig);
}

/* Long keys make large records, which removing has to read. */
static void
a_tick_stops_at_its_work_and_the_next_goes_on(void)
{
    enum { COUNT = SWEEP_WORK_MAX / 60000 + 100 };
    struct rig own, *rig = &own;

    rig_open(rig, NULL);
    for (int n = 0; n < COUNT; n++)
        say(rig, "psetex #%d 5 v", 60000 + n);
    rig->now_ms += 10;
    rig_apply(rig, NULL);
    CHECK(rig_position(rig).keys > 0 && rig_position(rig).keys < COUNT / 2);
    CHECK(rig_position(rig).due_ms != 0 && rig_position(rig).due_ms <= rig->now_ms);
    rig_apply(rig, NULL);
    SAYS("?dbsize", ":0");
    rig_close(rig);
}

TEST_MAIN("machine_work", TEST(every_command_counts_what_the_store_does_and_keeps_its_bound),
          TEST(so_do_commands_with_many_keys), TEST(of_equal_keys_among_many_the_last_wins),
          TEST(a_long_mget_holds_its_keys_and_not_their_values),
          TEST(a_request_that_is_too_much_has_no_effect),
          TEST(copies_that_a_reply_needs_count_as_its_memory),
          TEST(a_tick_stops_at_its_work_and_the_next_goes_on))
