/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_machine_commands.c -- what Redis cannot be asked about: time, watched
 * keys, stages, the reply table, collections, limits and snapshots.  Each case runs on both stores.
 */
#include <float.h>
#include <inttypes.h>

#include "tests/support/test.h"
#include "tests/unit/replication/machine_testing.h"

#define ON_BOTH(name)                                                                              \
    static void name##_on(struct rig *rig);                                                        \
    static void name(void)                                                                         \
    {                                                                                              \
        on_both(name##_on);                                                                        \
    }                                                                                              \
    static void name##_on(struct rig *rig)

#define SAYS(line, reply) CHECK_STR(say(rig, "%s", line), reply)

static void
on_both(void (*body)(struct rig *rig))
{
    for (int on_kiln = 0; on_kiln < 2; on_kiln++) {
        struct rig rig;

        rig_open(&rig, on_kiln ? test_path("db") : NULL);
        body(&rig);
        rig_close(&rig);
    }
}

static bool
replied_bulk(struct rig *rig, struct ftk_span value)
{
    struct ftk_buffer wanted = {0};
    bool same;

    resp_bulk((struct resp_out){&wanted, false}, value.bytes, value.size);
    same = spans_equal(ftk_buffer_span(&wanted), ftk_buffer_span(&rig->reply));
    ftk_buffer_release(&wanted);
    return same;
}

/* A request of one command, `name`, with the same argument many times. */
static struct ftk_buffer
repeated(const char *name, const char *argument, size_t times)
{
    struct request_argument *arguments = calloc(1 + times, sizeof(*arguments));
    struct ftk_buffer request = {0};

    for (size_t n = 0; n <= times; n++)
        arguments[n].bytes = text_span(n == 0 ? name : argument);
    request_begin(&request, &(struct request_head){0});
    request_add(&request, arguments, 1 + times);
    free(arguments);
    return request;
}

static void
fill(struct rig *rig, int count, const char *options)
{
    struct ftk_buffer line = {0}, request = {0};

    for (int n = 0; n < count; n++)
        ftk_buffer_printf(&line, "set k%d v %s;", n, options);
    request_of_line(rig->head, (const char *)line.bytes, &request);
    rig_apply(rig, &request);
    ftk_buffer_release(&line);
}

/* ---- time ---- */

ON_BOTH(only_the_clock_of_the_log_expires_a_key)
{
    SAYS("set a 1 px 1000", "+OK");
    CHECK_EQ(rig_position(rig).due_ms, RIG_START_MS + 1000);
    rig->now_ms += 400;
    SAYS("?pttl a", ":600");
    rig->now_ms += 5000;
    SAYS("?get a", "$1 1");
    SAYS("?pttl a", ":0");
    rig_apply(rig, NULL);
    SAYS("?get a", "$-1");
    rig->now_ms = 5; /* a leader whose clock is behind */
    SAYS("set b 1 px 10", "+OK");
    SAYS("pexpiretime b", ":1005410");
    SAYS("persist b", ":1");
    CHECK_EQ(rig_position(rig).due_ms, 0);
}

ON_BOTH(due_keys_are_hidden_at_once_and_deleted_by_and_by)
{
    fill(rig, 5000, "px 10");
    rig->now_ms += 10;
    SAYS("ttl k1", ":-2");
    CHECK(rig_position(rig).keys > 4900);
    SAYS("?keys *", "*0");
    SAYS("?randomkey", "$-1");
    CHECK_HAS(say(rig, "?kiln.digest"), " :0 $16 0000000000000000");
    rig_apply(rig, NULL);
    CHECK(rig_position(rig).keys > 0 && rig_position(rig).due_ms <= rig->now_ms);
    rig_apply(rig, NULL);
    CHECK_EQ(rig_position(rig).keys + rig_position(rig).keys_expiring, 0);
    CHECK_EQ(rig_position(rig).due_ms, 0);
}

/* ---- watched keys ---- */

ON_BOTH(a_watch_notices_every_change_and_nothing_else)
{
    static const struct {
        const char *before, *between;
        bool voids;
    } cases[] = {
        {"set w 1", "set w 1", true},       {"set w 1", "del w", true},
        {"del w", "set w 1; del w;", true}, {"set w 1 px 50", "get other", true},
        {"set w 1", "flushdb", true},       {"del w", "set w 1; flushdb;", true},
        {"set w 1", "expire w 100", true},  {"set w 1", "rename w other", true},
        {"set w 1", "setnx w 2", false},    {"del w", "set other 1; del other;", false},
        {"set w 1", "persist w", false},    {"del w", "del w", false},
    };

    for (size_t n = 0; n < COUNT_OF(cases); n++) {
        uint64_t index;

        say(rig, "%s", cases[n].before);
        index = rig->index;
        rig->now_ms += 100;
        say(rig, "%s", cases[n].between);
        CHECK_STR(say(rig, "watch w %" PRIu64 "; set done %zu;", index, n),
                  cases[n].voids ? "*-1" : "*1 +OK");
    }
    say(rig, "set w 1 px 1");
    rig->now_ms += 1;
    CHECK_STR(say(rig, "watch w %" PRIu64 "; get w;", rig->index), "*-1");
}

/* ---- large values ---- */

ON_BOTH(a_stage_is_used_once_and_only_whole)
{
    struct ftk_buffer request = {0};

    rig_stage(rig, 200000, noise(200000));
    SAYS("set a @200000", "+OK");
    say(rig, "?get a");
    CHECK(replied_bulk(rig, noise(200000)));
    CHECK_HAS(say(rig, "set b @200000"), "-TRYAGAIN");
    rig_stage(rig, 200000, noise(131072));
    CHECK_HAS(say(rig, "incr n; set b @200000;"), "-TRYAGAIN");
    rig_stage(rig, 70000, noise(70000));
    CHECK_HAS(say(rig, "mset b @70000 c @70000"), "-TRYAGAIN");
    rig_stage(rig, 70000, noise(70000));
    request_drop(&request, 70000);
    rig_apply(rig, &request);
    CHECK_HAS(say(rig, "set b @70000"), "-TRYAGAIN");
    rig_stage(rig, 70000, noise(70000));
    rig->term++;
    CHECK_HAS(say(rig, "set b @70000"), "-TRYAGAIN");
    rig_stage(rig, 100, noise(100));
    SAYS("get @100", "-ERR argument 1 of 'get' is too large");
    SAYS("?dbsize", ":1");
    rig_stage(rig, 70000, noise(70000));
    SAYS("append a @70000", ":270000");
    say(rig, "?getrange a 200000 -1");
    CHECK(replied_bulk(rig, noise(70000)));
}

ON_BOTH(a_request_may_be_staged_whole)
{
    struct ftk_buffer large = {0}, request = {0};

    request_of_line(rig->head, "mset a #300000 b #5", &large);
    rig_stage(rig, 7, ftk_buffer_span(&large));
    request_staged(&request, 7, large.size);
    CHECK_STR(rig_apply(rig, &request), "+OK");
    say(rig, "getdel a");
    CHECK(replied_bulk(rig, noise(300000)));
    ftk_buffer_release(&large);
}

ON_BOTH(the_largest_value_is_replied_in_little_memory_after_it_is_gone)
{
    struct ftk_buffer request = {0};
    struct machine_reply reply;
    uint64_t before, size, x_at = 0;

    SAYS("setrange a 536870911 x", ":536870912");
    CHECK_HAS(say(rig, "append a y"), "-ERR string exceeds maximum allowed size");
    before = ftk_mem_bytes();
    request_of_line(rig->head, "copy a b; getdel b; del a;", &request);
    reply = rig_submit(rig, &request);
    rig_apply(rig, NULL);
    for (size = reply.bytes.size; reply.rest != NULL; size += reply.bytes.size) {
        REQUIRE_OK(machine_reply_next(&reply));
        REQUIRE(ftk_mem_bytes() < before + (2 << 20));
        if (reply.bytes.bytes[reply.bytes.size - 1] == 'x')
            x_at = size + reply.bytes.size;
    }
    CHECK_EQ(size, strlen("*3\r\n:1\r\n$536870912\r\n\r\n:1\r\n") + REQUEST_VALUE_MAX);
    CHECK_EQ(x_at, size - strlen("\r\n:1\r\n"));
    machine_reply_release(&reply);
}

ON_BOTH(one_value_asked_for_many_times_is_not_held_as_often)
{
    SAYS("mset small #16000 large #1000000", "+OK");
    for (int n = 0; n < 4; n++) {
        struct ftk_buffer request = repeated("mget", n % 2 ? "small" : "large", 10000);
        struct machine_reply reply = {0};
        uint64_t before = ftk_mem_bytes(), index;

        if (n < 2)
            reply = rig_submit(rig, &request);
        else
            REQUIRE_OK(machine_read(rig->machine, RIG_SHARD, 0,
                                    &(struct machine_read){ftk_buffer_span(&request), &reply},
                                    &(size_t){1}, &index));
        CHECK_MEM(reply.bytes.bytes, "*10000\r\n", 8);
        CHECK(reply.bytes.size <= 64 << 10 && ftk_mem_bytes() < before + (4 << 20));
        machine_reply_release(&reply);
        ftk_buffer_release(&request);
    }
}

ON_BOTH(reads_stop_early_and_tell_what_their_replies_hold)
{
    struct ftk_buffer request = repeated("mget", "a", 8000);
    struct machine_reply replies[8] = {0};
    struct machine_read reads[8];
    size_t count = 8;
    uint64_t index;

    CHECK_STR(say(rig, "set a %050d", 1), "+OK");
    for (size_t n = 0; n < 8; n++)
        reads[n] = (struct machine_read){ftk_buffer_span(&request), &replies[n]};
    REQUIRE_OK(machine_read(rig->machine, RIG_SHARD, 0, reads, &count, &index));
    CHECK(count >= 1 && count <= 2);
    for (size_t n = 0; n < 8; n++) {
        CHECK_EQ(machine_reply_held_bytes(&replies[n]) > 50 * 8000, n < count);
        machine_reply_release(&replies[n]);
    }
    ftk_buffer_release(&request);
}

ON_BOTH(a_request_larger_than_the_overlay_sees_its_own_changes)
{
    struct ftk_buffer line = {0}, request = {0};
    const char *end = "$1\r\n2\r\n:2500\r\n";

    ftk_buffer_printf(&line, "incr n;");
    for (int n = 0; n < 2500; n++)
        ftk_buffer_printf(&line, "setrange k%d 15999 x; del k%d;", n, n - 1000 * (n % 2));
    ftk_buffer_printf(&line, "incr n; get n; incrby n 2498;");
    request_of_line(rig->head, (const char *)line.bytes, &request);
    rig_apply(rig, &request);
    CHECK_MEM(rig->reply.bytes + rig->reply.size - strlen(end), end, strlen(end));
    SAYS("?dbsize; strlen k1499; strlen k1501; strlen k1502;", "*4 :501 :0 :16000 :0");
    ftk_buffer_release(&line);
}

ON_BOTH(long_keys_are_keys_like_others)
{
    SAYS("mset #512 a #513 b #65536 c", "+OK");
    SAYS("?mget #512 #513 #514 #65536", "*4 $1 a $1 b $-1 $1 c");
    SAYS("set #65537 d", "-ERR key exceeds maximum allowed size (65536 bytes)");
    SAYS("del #512 #513; pexpire #65536 10; rename #65536 #60000;", "*3 :2 :1 +OK");
    say(rig, "?randomkey");
    CHECK(replied_bulk(rig, noise(60000)));
    rig->now_ms += 10;
    rig_apply(rig, NULL);
    SAYS("?dbsize", ":0");
}

/* ---- limits ---- */

ON_BOTH(too_much_work_is_refused)
{
    static char key[60001], pattern[30003];
    struct ftk_buffer request;

    SAYS("mset a #6000 b #6000 c #16000", "+OK");
    SAYS("lcs a b", "-ERR String too long for LCS");
    request = repeated("mget", "c", 30000);
    CHECK_HAS(rig_apply(rig, &request), "-ERR the request is more work");
    memset(key, 'a', sizeof(key) - 1);
    request = repeated("set", key, 2);
    CHECK_STR(rig_apply(rig, &request), "+OK");
    snprintf(pattern, sizeof(pattern), "*%.30000sb", key);
    request = repeated("keys", pattern, 1);
    CHECK_HAS(rig_read(rig, &request), "-ERR the request is more work");
}

ON_BOTH(an_entry_that_is_too_much_work_sends_the_rest_back)
{
    struct machine_reply replies[8] = {{{0}, NULL}}, *pointers[8];
    struct ftk_buffer bytes = {0}, request = repeated("mget", "c", 30000);

    SAYS("set c #16000", "+OK");
    request_entry_begin(&bytes);
    for (size_t n = 0; n < 8; n++) {
        request_entry_add(&bytes, ftk_buffer_span(&request));
        pointers[n] = &replies[n];
    }
    REQUIRE_OK(machine_apply(rig->machine,
                             &(struct machine_entry){RIG_SHARD, MACHINE_REQUESTS, ++rig->index, 1,
                                                     ftk_buffer_span(&bytes), pointers, 8},
                             1));
    for (size_t n = 0; n < 8; n++)
        CHECK_HAS(rig_take(rig, &replies[n]), n < 1 ? "-ERR the request is more" : "-TRYAGAIN");
    SAYS("strlen c", ":16000");
    ftk_buffer_release(&bytes);
    ftk_buffer_release(&request);
}

ON_BOTH(malformed_requests_change_nothing)
{
    struct ftk_buffer request = {0};

    request_of_line(rig->head, "set a 1; set b 2;", &request);
    request.size--;
    CHECK_STR(rig_apply(rig, &request), "-ERR malformed request");
    SAYS("nothing a", "-ERR unknown command");
    SAYS("?set a 1", "-ERR 'set' writes, and has come as a read");
    SAYS("?dbsize", ":0");
    request_of_line(rig->head, ";", &request);
    request_add_reply(&request, text_span("+PONG\r\n"));
    CHECK_STR(rig_apply(rig, &request), "*1 +PONG");
    CHECK_STATUS(machine_apply(rig->machine,
                               &(struct machine_entry){.shard = RIG_SHARD,
                                                       .type = MACHINE_EMPTY,
                                                       .index = rig->index + 2},
                               1),
                 FTK_INVALID);
}

/* ---- the reply table ---- */

static const char *
once(struct rig *rig, const char *client, uint64_t sequence, const char *line)
{
    const char *reply;

    rig->head = (struct request_head){.client = text_span(client), .sequence = sequence};
    reply = say(rig, "%s", line);
    rig->head = (struct request_head){0};
    return reply;
}

ON_BOTH(a_request_with_an_id_is_done_once)
{
    struct rig other;

    CHECK_STR(once(rig, "c", 5, "incr n"), ":1");
    CHECK_STR(once(rig, "c", 3, "incr n"), ":2");
    CHECK_STR(once(rig, "d", 5, "incr n"), ":3");
    CHECK_STR(once(rig, "c", 5, "incr n"), ":1");
    CHECK_STR(once(rig, "c", 3 + ONCE_WINDOW, "incr n"), ":4");
    CHECK_HAS(once(rig, "c", 3, "incr n"), "-TOOOLD");
    CHECK_HAS(once(rig, "c", 6, "set a @70000"), "-TRYAGAIN");
    CHECK_STR(once(rig, "c", 6, "set a #70000"), "+OK");
    CHECK_HAS(once(rig, "c", 7, "getdel a"), "$70000");
    CHECK_HAS(once(rig, "c", 7, "getdel a"), "-TOOLARGE");
    rig_open(&other, NULL);
    rig_copy(rig, &other, 1);
    CHECK_STR(once(&other, "c", 5, "incr n"), ":1");
    CHECK_STR(say(&other, "?get n"), "$1 4");
    rig_close(&other);
}

ON_BOTH(a_silent_client_loses_its_replies_and_is_still_not_served_twice)
{
    struct view view;
    struct head head;

    SAYS("set big #20000", "+OK");
    CHECK_STR(once(rig, "silent", 9, "incr n"), ":1");
    for (uint64_t n = 0; n < 4 * ONCE_WINDOW; n++)
        once(rig, (const char *[]){"t", "u", "v", "w"}[n / ONCE_WINDOW], n, "get big");
    view__begin(&view, rig->store, false);
    view__head_load(&view, RIG_SHARD, &head);
    CHECK(head.reply_bytes <= ONCE_BYTES_MAX && head.clients_retired == 2);
    CHECK_EQ(table__count(&view, TABLE_REPLIES), 3 * ONCE_WINDOW);
    view__abort(&view);
    CHECK_HAS(once(rig, "silent", 9, "incr n"), "-TOOOLD");
    CHECK_STR(once(rig, "silent", 10, "incr n"), ":2");
    CHECK_HAS(once(rig, "silent", 9, "incr n"), "-TOOOLD");
}

static void
retired_count_set(struct rig *rig, uint64_t count)
{
    struct view view;
    struct head head;

    view__begin(&view, rig->store, true);
    view__head_load(&view, RIG_SHARD, &head);
    head.clients_retired = count;
    view__head_save(&view, &head);
    MUST(view__commit(&view));
}

ON_BOTH(only_an_entry_of_the_first_version_forgets_a_retired_client)
{
    SAYS("set big #20000", "+OK");
    CHECK_STR(once(rig, "silent", 9, "incr n"), ":1");
    rig->keeps_clients = true;
    retired_count_set(rig, ONCE_RETIRED_MAX);
    for (uint64_t n = 0; n < 4 * ONCE_WINDOW; n++)
        once(rig, (const char *[]){"t", "u", "v", "w"}[n / ONCE_WINDOW], n, "get big");
    CHECK_HAS(once(rig, "silent", 9, "incr n"), "-TOOOLD");
    rig->keeps_clients = false; /* as a replica of release 0.4.0 applies it */
    once(rig, "w", 4 * ONCE_WINDOW, "get big");
    CHECK_STR(once(rig, "silent", 9, "incr n"), ":2");
}

static void
a_leader_keeps_clients_only_if_every_replica_can(void)
{
    static const struct {
        uint64_t retired;
        bool all_support;
        uint8_t version;
    } rows[] = {{0, true, 1},
                {1, true, 2},
                {ONCE_RETIRED_MAX, false, 1},
                {ONCE_RETIRED_MAX + 1, false, 2}};

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct ftk_buffer entry = {0};

        request_entry_begin(&entry);
        request_entry_keep_clients(&entry, rows[i].retired, rows[i].all_support);
        CHECK_EQ(entry.bytes[0], rows[i].version);
        ftk_buffer_release(&entry);
    }
}

/* ---- collections ---- */

ON_BOTH(conditions_guard_items)
{
    SAYS("kiln.put c k 1 ifpresent", "$-1");
    SAYS("?kiln.collections", "*0");
    SAYS("kiln.put c k 1 ifabsent; kiln.put c k 2;", "*2 :1 :2");
    SAYS("kiln.put c k 3 ifversion 1", "$-1");
    SAYS("kiln.put c k 3 IFVERSION 2", ":3");
    SAYS("?kiln.get c k withversion", "*2 $1 3 :3");
    SAYS("kiln.del c k ifversion 2; kiln.del c k ifversion 3; kiln.del c k;", "*3 $-1 :1 :0");
    SAYS("?kiln.get c k withversion", "*2 $-1 :0");
    SAYS("kiln.put c k 4 ifversion 0", ":5");
    SAYS("kiln.put c k 4 ifversion", "-ERR syntax error");
    SAYS("kiln.put c k 4 put", "-ERR syntax error");
    SAYS("kiln.put c #1001 4", "-ERR a key of a collection has at most 1000 bytes");
    SAYS("kiln.put '' k 4", "-ERR the name of a collection has 1 to 255 bytes");
    SAYS("set c 1; flushall; kiln.get c k;", "*3 +OK +OK $1 4");
}

ON_BOTH(a_batch_is_all_or_nothing)
{
    SAYS("kiln.batch {s}a put x 1 put y 2 ifabsent x in {s}b put x 3", ":1");
    SAYS("kiln.batch {s}a del x in {s}b del x ifversion x 7", "$-1");
    SAYS("kiln.batch {s}a del x put z", "-ERR syntax error");
    CHECK_HAS(say(rig, "kiln.batch {s}a del x in other put x 1"), "-CROSSSLOT");
    SAYS("kiln.count {s}a; kiln.count {s}b;", "*2 :2 :1");
    SAYS("kiln.batch {s}a ifversion x 1 ifpresent y del x in {s}b put x 4", ":2");
    SAYS("kiln.batch {s}a del x", ":0");
    SAYS("?kiln.collections", "*2 $4 {s}a $4 {s}b");
    SAYS("kiln.drop {s}a; kiln.drop {s}a; kiln.put {s}a z 1; kiln.get {s}a y;", "*4 :1 :0 :3 $-1");
    SAYS("?kiln.count {s}a - +", ":1");
}

ON_BOTH(ranges_are_ordered_and_bounded)
{
    SAYS("kiln.batch c put b 2 put a 1 put ab 3 put '' 0; kiln.put d a 9;", "*2 :1 :2");
    SAYS("?kiln.range c - + keysonly", "*4 *1 $0  *1 $1 a *1 $2 ab *1 $1 b");
    SAYS("?kiln.range c (a [b", "*2 *2 $2 ab $1 3 *2 $1 b $1 2");
    SAYS("?kiln.range c [a (b rev limit 1 withversions", "*1 *3 $2 ab $1 3 :1");
    SAYS("?kiln.range c [b [a; kiln.range c - + limit 0; kiln.range e - +;", "*3 *0 *0 *0");
    SAYS("?kiln.count c ( [a; kiln.count c + -; kiln.count e;", "*3 :1 :0 :0");
    SAYS("?kiln.range c a b", "-ERR min or max not valid string range item");
    SAYS("kiln.put d a #200000", ":3");
    CHECK_HAS(say(rig, "?kiln.range d - +"), "*1 *2 $1 a $200000 ");
    CHECK_MEM(rig->reply.bytes + rig->reply.size - 200002, noise(200000).bytes, 200000);
}

/* ---- all keys ---- */

ON_BOTH(a_scan_gives_each_key_once_while_others_come)
{
    unsigned long long cursor = 0;
    int seen[300] = {0}, pages = 0;

    fill(rig, 300, "");
    do {
        const char *reply = say(rig, "?scan %llu match k*", cursor);

        REQUIRE(sscanf(reply, "*2 $%*d %llu", &cursor) == 1);
        cursor = (unsigned long long)(double)cursor; /* as a client in JavaScript has it */
        while ((reply = strchr(reply, 'k')) != NULL)
            seen[atoi(++reply)]++;
        say(rig, "set new%d 1", pages++);
    } while (cursor != 0);
    for (size_t n = 0; n < COUNT_OF(seen); n++)
        CHECK_EQ(seen[n], 1);
    CHECK(pages >= 30);
}

ON_BOTH(randomkey_finds_each_key_of_one_slot)
{
    unsigned seen = 0;

    SAYS("mset {t}0 v {t}1 v {t}2 v", "+OK");
    for (int n = 0; n < 500; n++)
        seen |= 1u << (say(rig, "?randomkey")[6] - '0');
    CHECK_EQ(seen, 7);
}

ON_BOTH(the_digest_follows_the_data_and_not_the_ticks)
{
    static const char *const changes[] = {"set a #70000", "setrange a 66000 x",
                                          "expire a 100", "kiln.put c k #70000",
                                          "kiln.del c k", "kiln.drop c"};
    char before[17] = "";

    for (size_t n = 0; n < COUNT_OF(changes); n++) {
        say(rig, "%s", changes[n]);
        CHECK(strcmp(strrchr(say(rig, "?kiln.digest"), ' ') + 1, before) != 0);
        memcpy(before, rig->shown.bytes + rig->shown.size - 17, 17);
        rig->now_ms++;
        rig->term++;
        rig_apply(rig, NULL);
        CHECK_HAS(say(rig, "?kiln.digest"), before);
    }
}

/* ---- snapshots ---- */

ON_BOTH(an_import_takes_only_the_next_chunk_and_shows_only_at_its_end)
{
    struct ftk_buffer chunks[2] = {{0}}, note = {0};
    struct machine_position position;
    struct machine_export *export;
    struct machine *machine = rig->machine;
    struct rig from;
    bool last;

    rig_open(&from, NULL);
    REQUIRE_OK(machine_apply(
        from.machine,
        &(struct machine_entry){RIG_SHARD, MACHINE_NOTE, ++from.index, 1, text_span("n"), NULL, 0},
        1));
    say(&from, "set a theirs");
    REQUIRE_OK(machine_export_open(from.machine, RIG_SHARD, &position, &export));
    say(&from, "set a later");
    REQUIRE_OK(machine_export_next(export, 1, &chunks[0], &last));
    REQUIRE_OK(machine_export_next(export, 1, &chunks[1], &last));
    CHECK(last);
    machine_export_close(export);
    rig_close(&from);

    CHECK_STATUS(machine_import_chunk(machine, 1, ftk_buffer_span(&chunks[0])), FTK_INVALID);
    REQUIRE_OK(machine_import_begin(machine, 1));
    CHECK_STATUS(machine_import_chunk(machine, 1, ftk_buffer_span(&chunks[1])), FTK_INVALID);
    for (size_t n = 0; n < chunks[0].size; n++) {
        chunks[0].bytes[n] ^= 4;
        CHECK_STATUS(machine_import_chunk(machine, 1, ftk_buffer_span(&chunks[0])), FTK_INVALID);
        chunks[0].bytes[n] ^= 4;
    }
    REQUIRE_OK(machine_import_chunk(machine, 1, ftk_buffer_span(&chunks[0])));
    CHECK_STATUS(machine_import_end(machine, 1), FTK_INVALID);
    SAYS("set b ours", "+OK");
    REQUIRE_OK(machine_import_chunk(machine, 1, ftk_buffer_span(&chunks[1])));
    SAYS("?mget a b", "*2 $-1 $4 ours");
    REQUIRE_OK(machine_import_end(machine, 1));
    CHECK_STATUS(machine_import_end(machine, 1), FTK_INVALID);
    rig->index = 2;
    SAYS("?mget a b", "*2 $6 theirs $-1");
    REQUIRE_OK(machine_position(machine, 1, &position, &note));
    CHECK(spans_equal(ftk_buffer_span(&note), text_span("n")));
    ftk_buffer_release(&note);
    ftk_buffer_release(&chunks[0]);
    ftk_buffer_release(&chunks[1]);
}

/* Each chunk comes from another export, which has only the bookmark to go by. */
ON_BOTH(an_export_of_the_same_state_goes_on_from_a_bookmark)
{
    struct ftk_buffer chunk = {0}, bookmark = {0};
    struct machine_import left = {0};
    struct machine_position position;
    struct machine_export *export;
    struct rig from;
    bool last = false;

    rig_open(&from, NULL);
    say(&from, "mset a 1 b 2 c 3");
    say(&from, "set d 4 px 100000");
    REQUIRE_OK(machine_import_begin(rig->machine, RIG_SHARD));
    while (!last) {
        struct ftk_span mark = ftk_buffer_span(&bookmark);

        REQUIRE_OK(machine_export_open(from.machine, RIG_SHARD, &position, &export));
        CHECK_STATUS(machine_export_seek(export, left.chunks + 1, mark), FTK_INVALID);
        if (left.chunks > 0) {
            CHECK_STATUS(
                machine_export_seek(export, left.chunks, (struct ftk_span){mark.bytes, 100}),
                FTK_INVALID);
            REQUIRE_OK(machine_export_seek(export, left.chunks, mark));
        }
        ftk_buffer_clear(&chunk);
        REQUIRE_OK(machine_export_next(export, 1, &chunk, &last));
        machine_export_close(export);
        REQUIRE_OK(machine_import_chunk(rig->machine, RIG_SHARD, ftk_buffer_span(&chunk)));
        if (!last)
            ftk_buffer_clear(&bookmark);
        REQUIRE_OK(machine_import_left(rig->machine, RIG_SHARD, &left, last ? NULL : &bookmark));
        CHECK(left.ended == last && left.index == position.index);
    }
    CHECK_EQ(left.chunks, 5);
    REQUIRE_OK(machine_import_end(rig->machine, RIG_SHARD));
    rig->index = from.index;
    SAYS("?mget a b c d", "*4 $1 1 $1 2 $1 3 $1 4");

    say(&from, "set a later");
    REQUIRE_OK(machine_export_open(from.machine, RIG_SHARD, &position, &export));
    CHECK_STATUS(machine_export_seek(export, 4, ftk_buffer_span(&bookmark)), FTK_INVALID);
    machine_export_close(export);
    rig_close(&from);
    ftk_buffer_release(&chunk);
    ftk_buffer_release(&bookmark);
}

ON_BOTH(shards_in_one_call_stay_apart)
{
    static const uint32_t shards[] = {1, 12, 1, 12, 12};
    struct machine_reply replies[5] = {{{0}, NULL}}, *pointers[5];
    struct ftk_buffer bytes = {0}, request = {0};
    struct machine_entry entries[5];
    uint64_t indexes[13] = {0};

    request_of_line(rig->head, "incr n", &request);
    request_entry_begin(&bytes);
    request_entry_add(&bytes, ftk_buffer_span(&request));
    for (size_t n = 0; n < 5; n++) {
        pointers[n] = &replies[n];
        entries[n] =
            (struct machine_entry){shards[n], MACHINE_REQUESTS,        ++indexes[shards[n]],
                                   1,         ftk_buffer_span(&bytes), &pointers[n],
                                   1};
    }
    REQUIRE_OK(machine_apply(rig->machine, entries, 5));
    for (size_t n = 0; n < 5; n++)
        CHECK_EQ(atoi(rig_take(rig, &replies[n]) + 1), entries[n].index);
    ftk_buffer_release(&bytes);
    ftk_buffer_release(&request);
}

/* ---- arithmetic and bytes that are frozen ---- */

static void
random_float(struct ftk_random *random, char text[80])
{
    int size = 0, digits = 1 + (int)ftk_random_below(random, 30);
    int point = (int)ftk_random_below(random, (uint64_t)digits + 1);
    int range = PICK(random, ((int[]){1, 1, 30, 30, 4900})), hex = ftk_random_below(random, 8) == 0;

    size = sprintf(text, "%s%s", ftk_random_below(random, 2) ? "-" : "", hex ? "0x" : "");
    for (int n = 0; n < digits; n++)
        size += sprintf(text + size, "%s%c", n == point ? "." : "",
                        "0123456789008f"[ftk_random_below(random, hex ? 14 : 10)]);
    sprintf(text + size, "%c%d", hex ? 'p' : 'e',
            (int)ftk_random_below(random, 2 * (uint64_t)range) - range);
}

static void
floats_are_added_as_on_x86(void)
{
    struct ftk_random random = test_random();
    static char a[FLOAT_TEXT_MAX + 1], wanted[FLOAT_TEXT_MAX + 1];
    uint8_t room[FLOAT_TEXT_MAX];
    struct ftk_span sum;
    uint64_t work = 0;
    char b[80];

    REQUIRE(float__add(text_span("1000.1"), text_span("0.1"), room, &sum, &work) == NULL);
    CHECK(spans_equal(sum, text_span("1000.19999999999999996")));
    memset(a, '9', FLOAT_TEXT_MAX);
    memcpy(a + FLOAT_TEXT_MAX - 7, "e-10060", 7);
    REQUIRE(float__add(text_span(a), text_span("1e4932"), room, &sum, &work) == NULL);
    CHECK_EQ(sum.size, 4933);
    for (uint64_t round = LDBL_MANT_DIG == 64 ? test_rounds(4000) : 0; round > 0; round--) {
        int size;

        random_float(&random, a);
        random_float(&random, b);
        size = snprintf(wanted, sizeof(wanted), "%.17Lf", strtold(a, NULL) + strtold(b, NULL));
        while (wanted[size - 1] == '0')
            size--;
        wanted[size - (wanted[size - 1] == '.')] = '\0';
        REQUIRE(float__add(text_span(a), text_span(b), room, &sum, &work) == NULL);
        REQUIRE_MSG(spans_equal(sum, text_span(wanted + (strcmp(wanted, "-0") == 0))), "%s + %s", a,
                    b);
    }
}

static void
sha256_gives_the_digests_of_its_standard(void)
{
    uint8_t digest[KEY_DIGEST_BYTES];

    text__sha256(text_span("abc"), digest);
    CHECK(ftk_get_be64(digest) == 0xba7816bf8f01cfea);
    text__sha256(text_span("abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq"), digest);
    CHECK(ftk_get_be64(digest + 24) == 0xf6ecedd419db06c1);
}

/* Whoever changes this number has changed the format, or what a command does. */
ON_BOTH(the_bytes_of_a_shard_are_frozen)
{
    struct ftk_buffer image = {0};

    say(rig, "set a 1 px 500; set #600 #70000; set gone 1; del gone; kiln.put c k v;");
    once(rig, "client", 1, "append a 2");
    rig_stage(rig, 9, noise(100));
    rig_image(rig, &image);
    CHECK_EQ(ftk_get_le64(image.bytes + image.size - 8), 2941694563025662821);
    ftk_buffer_release(&image);
}

TEST_MAIN("machine_commands", TEST(only_the_clock_of_the_log_expires_a_key),
          TEST(due_keys_are_hidden_at_once_and_deleted_by_and_by),
          TEST(a_watch_notices_every_change_and_nothing_else),
          TEST(a_stage_is_used_once_and_only_whole), TEST(a_request_may_be_staged_whole),
          TEST(the_largest_value_is_replied_in_little_memory_after_it_is_gone),
          TEST(one_value_asked_for_many_times_is_not_held_as_often),
          TEST(a_request_larger_than_the_overlay_sees_its_own_changes),
          TEST(long_keys_are_keys_like_others), TEST(too_much_work_is_refused),
          TEST(an_entry_that_is_too_much_work_sends_the_rest_back),
          TEST(malformed_requests_change_nothing), TEST(a_request_with_an_id_is_done_once),
          TEST(a_silent_client_loses_its_replies_and_is_still_not_served_twice),
          TEST(only_an_entry_of_the_first_version_forgets_a_retired_client),
          TEST(a_leader_keeps_clients_only_if_every_replica_can),
          TEST(conditions_guard_items), TEST(a_batch_is_all_or_nothing),
          TEST(ranges_are_ordered_and_bounded),
          TEST(reads_stop_early_and_tell_what_their_replies_hold),
          TEST(a_scan_gives_each_key_once_while_others_come),
          TEST(randomkey_finds_each_key_of_one_slot),
          TEST(the_digest_follows_the_data_and_not_the_ticks),
          TEST(an_import_takes_only_the_next_chunk_and_shows_only_at_its_end),
          TEST(an_export_of_the_same_state_goes_on_from_a_bookmark),
          TEST(shards_in_one_call_stay_apart), TEST(the_bytes_of_a_shard_are_frozen),
          TEST(floats_are_added_as_on_x86), TEST(sha256_gives_the_digests_of_its_standard))
