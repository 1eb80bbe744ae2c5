/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/traffic.c -- clients that record and judge. */
#include "tests/cluster/support/traffic.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/thread.h"
#include "tests/sim/cluster/linearizable.h"

enum {
    ROAMING = 4,
    CLIENTS = ROAMING + 3,
    REGISTERS = 4,          /* in use at a time */
    REGISTER_WRITES = 4000, /* then others are taken, so that no history is long */
    READ_BACK_KEYS = 256,
    KEY_MAX = 40,
};

enum fate { REFUSED, ACKNOWLEDGED, UNKNOWN, UNANSWERED };

struct record {
    struct linearizable_op op;
    uint64_t key;
};

struct client {
    unsigned number;
    int place; /* of the node that it talks to */
    redisContext *connection;
    struct ftk_thread thread;
    struct ftk_random random;
    struct ftk_buffer ledger;  /* enum fate, a byte for each key */
    struct ftk_buffer records; /* struct record */
    uint64_t unknown, unanswered, strange;
};

static struct {
    struct client clients[CLIENTS];
    uint64_t wait_ms;
    _Atomic bool stopping;
    _Atomic uint64_t register_writes;
    struct ftk_mutex mutex; /* of the three below */
    uint64_t mark_ns, since_mark, first_ns;
} load = {.mutex = FTK_MUTEX_INIT};

static const uint64_t patient_ms = RIG_PATIENCE_MS;

/* ---- the clients ---------------------------------------------------------------------------- */

static int
place_of(const char *address)
{
    for (int i = 0; address != NULL && i < RIG_NODES; i++) {
        if (strcmp(rig_node(i)->address, address) == 0)
            return i;
    }
    return -1;
}

static void
client_leave(struct client *client, const char *moved_to)
{
    int place = place_of(moved_to);

    redisFree(client->connection);
    client->connection = NULL;
    if (client->number < ROAMING)
        client->place = place >= 0 ? place : (client->place + 1) % RIG_NODES;
    ftk_clock_sleep_ns(2000000);
}

static void
strange(struct client *client, const redisReply *reply)
{
    if (client->strange++ < 3)
        printf("\nclient %u: a strange answer of type %d: %s\n", client->number, reply->type,
               reply->str != NULL ? reply->str : "");
}

/* Of the command that was appended.  *reply_out is set when it is ACKNOWLEDGED. */
static enum fate
answer_await(struct client *client, bool writes, redisReply **reply_out)
{
    redisReply *reply = NULL;
    enum fate fate;

    *reply_out = NULL;
    if (redisGetReply(client->connection, (void **)&reply) != REDIS_OK) {
        client->unanswered += writes;
        client_leave(client, NULL);
        return UNANSWERED;
    }
    if (reply->type != REDIS_REPLY_ERROR) {
        *reply_out = reply;
        return ACKNOWLEDGED;
    }
    fate = redis_reply_defers(reply) ? REFUSED : UNKNOWN;
    if (writes && redis_reply_is(reply, "UNKNOWN"))
        client->unknown++;
    else if (fate == UNKNOWN)
        strange(client, reply);
    if (fate == REFUSED && client->number >= ROAMING)
        ftk_clock_sleep_ns(2000000);
    else
        client_leave(client, redis_reply_moved(reply));
    freeReplyObject(reply);
    return fate;
}

static void
ledger_key(char key[KEY_MAX], const struct client *client, size_t n)
{
    snprintf(key, KEY_MAX, "{ledger%u}:%zu", client->number, n);
}

static void
ledger_write(struct client *client)
{
    uint64_t begin_ns = ftk_clock_ns();
    char key[KEY_MAX];
    redisReply *reply;
    enum fate fate;

    ledger_key(key, client, client->ledger.size);
    redisAppendCommand(client->connection, "SET %s %s", key, key);
    fate = answer_await(client, true, &reply);
    ftk_buffer_u8(&client->ledger, (uint8_t)fate);
    if (fate == ACKNOWLEDGED && reply->type != REDIS_REPLY_STATUS)
        strange(client, reply);
    freeReplyObject(reply);
    ftk_mutex_lock(&load.mutex);
    if (fate == ACKNOWLEDGED && begin_ns > load.mark_ns && load.since_mark++ == 0)
        load.first_ns = ftk_clock_ns();
    ftk_mutex_unlock(&load.mutex);
}

static struct record
register_ask(struct client *client)
{
    static const enum linearizable_kind kinds[] = {
        LINEARIZABLE_READ,      LINEARIZABLE_READ,      LINEARIZABLE_WRITE, LINEARIZABLE_WRITE,
        LINEARIZABLE_INCREMENT, LINEARIZABLE_INCREMENT, LINEARIZABLE_SWAP,  LINEARIZABLE_DELETE,
    };
    static const char *const formats[] = {
        [LINEARIZABLE_READ] = "GET register%llu",
        [LINEARIZABLE_WRITE] = "SET register%llu %lld",
        [LINEARIZABLE_DELETE] = "DEL register%llu",
        [LINEARIZABLE_INCREMENT] = "INCRBY register%llu %lld",
        [LINEARIZABLE_SWAP] = "SETNX register%llu %lld",
    };
    uint64_t choices = client->number < ROAMING ? sizeof(kinds) / sizeof(kinds[0]) : 1;
    struct record record = {.op = {.client = client->number, .expected = LINEARIZABLE_ABSENT}};

    record.op.kind = kinds[ftk_random_below(&client->random, choices)];
    record.op.value = 1 + (int64_t)ftk_random_below(&client->random, 1ull << 40);
    record.key = load.register_writes / REGISTER_WRITES * REGISTERS +
                 ftk_random_below(&client->random, REGISTERS);
    record.op.begin = ftk_clock_ns();
    redisAppendCommand(client->connection, formats[record.op.kind], (unsigned long long)record.key,
                       (long long)record.op.value);
    return record;
}

static void
register_use(struct client *client)
{
    struct record record = register_ask(client);
    bool writes = record.op.kind != LINEARIZABLE_READ;
    redisReply *reply;
    enum fate fate = answer_await(client, writes, &reply);

    record.op.end = fate == ACKNOWLEDGED ? ftk_clock_ns() : LINEARIZABLE_UNKNOWN;
    if (fate == ACKNOWLEDGED) {
        load.register_writes += writes;
        record.op.result = reply->type == REDIS_REPLY_NIL      ? LINEARIZABLE_ABSENT
                           : reply->type == REDIS_REPLY_STRING ? strtoll(reply->str, NULL, 10)
                                                               : reply->integer;
        freeReplyObject(reply);
    }
    if (fate == ACKNOWLEDGED || (writes && fate != REFUSED))
        ftk_buffer_add(&client->records, &record, sizeof(record));
}

static void
client_loop(void *context)
{
    struct client *client = context;

    while (!load.stopping) {
        const char *address = rig_node(client->place)->address;

        if (client->connection == NULL &&
            redis_connect(load.wait_ms, address, &client->connection) != FTK_OK)
            client_leave(client, NULL);
        else if (client->number < ROAMING && ftk_random_below(&client->random, 2) == 0)
            ledger_write(client);
        else
            register_use(client);
        if (client->number >= ROAMING)
            ftk_clock_sleep_ns(500000);
    }
    redisFree(client->connection);
}

static void
clients_stop(void)
{
    load.stopping = true;
    for (int i = 0; i < CLIENTS; i++)
        ftk_thread_join(&load.clients[i].thread);
}

static void
traffic_release(void)
{
    clients_stop();
    for (int i = 0; i < CLIENTS; i++) {
        ftk_buffer_release(&load.clients[i].ledger);
        ftk_buffer_release(&load.clients[i].records);
    }
}

void
traffic_start(uint64_t wait_ms)
{
    memset(load.clients, 0, sizeof(load.clients));
    load.wait_ms = wait_ms;
    load.stopping = false;
    load.register_writes = 0;
    rig_at_close(true, traffic_release);
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *client = &load.clients[i];

        client->number = i;
        client->place = (int)i % 3; /* the pinned ones are three in a row */
        client->random = test_random();
        RIG_REQUIRE_OK(ftk_thread_start(&client->thread, "client", client_loop, client));
    }
    traffic_advance(100);
}

static bool
has_advanced(uint64_t writes, uint64_t *first_ns_out)
{
    bool enough;

    ftk_mutex_lock(&load.mutex);
    enough = load.since_mark >= writes;
    *first_ns_out = load.first_ns;
    ftk_mutex_unlock(&load.mutex);
    return enough;
}

uint64_t
traffic_advance(uint64_t writes)
{
    uint64_t first_ns;

    ftk_mutex_lock(&load.mutex);
    load.mark_ns = ftk_clock_ns();
    load.since_mark = 0;
    ftk_mutex_unlock(&load.mutex);
    RIG_UNTIL(has_advanced(writes, &first_ns));
    return first_ns;
}

/* ---- the judgement -------------------------------------------------------------------------- */

static void
histories_judge(struct traffic_findings *findings)
{
    uint64_t keys = (load.register_writes / REGISTER_WRITES + 1) * REGISTERS;
    struct ftk_buffer *histories, report = {0};

    RIG_REQUIRE_OK(FTK_NEW_ARRAY(&histories, keys));
    for (const struct client *client = load.clients; client < load.clients + CLIENTS; client++) {
        const struct record *records = (const void *)client->records.bytes;

        for (size_t i = 0; i < client->records.size / sizeof(*records); i++)
            ftk_buffer_add(&histories[records[i].key], &records[i].op, sizeof(records[i].op));
    }
    for (uint64_t key = 0; key < keys; key++) {
        size_t count = histories[key].size / sizeof(struct linearizable_op);

        findings->operations += count;
        RIG_REQUIRE_OK(ftk_buffer_status(&histories[key]));
        if (linearizable_check((void *)histories[key].bytes, count, 0, &report) !=
                LINEARIZABLE_YES &&
            findings->histories++ == 0)
            printf("\nregister%" PRIu64 ":\n%.*s", key, (int)report.size, (char *)report.bytes);
        ftk_buffer_release(&histories[key]);
    }
    ftk_buffer_release(&report);
    ftk_free(histories);
}

/* As many keys of a ledger as one MGET takes.  false: the node does not answer that now. */
static bool
ledger_read(redisContext *connection, const struct client *client, size_t first,
            struct traffic_findings *findings)
{
    size_t left = client->ledger.size - first;
    size_t count = left < READ_BACK_KEYS ? left : READ_BACK_KEYS;
    const char *arguments[1 + READ_BACK_KEYS] = {"MGET"};
    char keys[READ_BACK_KEYS][KEY_MAX];
    redisReply *reply;
    bool answered;

    for (size_t i = 0; i < count; i++) {
        ledger_key(keys[i], client, first + i);
        arguments[1 + i] = keys[i];
    }
    reply = redisCommandArgv(connection, (int)count + 1, arguments, NULL);
    answered = reply != NULL && reply->type == REDIS_REPLY_ARRAY && reply->elements == count;
    for (size_t i = 0; answered && i < count; i++) {
        const redisReply *value = reply->element[i];
        bool there = value->type == REDIS_REPLY_STRING && strcmp(value->str, keys[i]) == 0;
        enum fate fate = client->ledger.bytes[first + i];

        findings->lost += fate == ACKNOWLEDGED && !there;
        findings->ghosts += fate == REFUSED && value->type != REDIS_REPLY_NIL;
        findings->unanswered_done += fate == UNANSWERED && there;
    }
    freeReplyObject(reply);
    return answered;
}

static void
member_judge(int place, struct traffic_findings *findings)
{
    redisContext *connection;

    RIG_REQUIRE_OK(redis_connect(patient_ms, rig_node(place)->address, &connection));
    freeReplyObject(redisCommand(connection, "READONLY"));
    findings->unanswered_done = 0;
    for (const struct client *client = load.clients; client < load.clients + ROAMING; client++) {
        for (size_t first = 0; first < client->ledger.size; first += READ_BACK_KEYS)
            RIG_UNTIL(ledger_read(connection, client, first, findings));
    }
    redisFree(connection);
}

/* false: the members are not at one index, as when a write that was given up on arrives late. */
static bool
digests_compare(const int *places, size_t count, uint64_t *unequal_out)
{
    struct utils_digest digests[UTILS_MEMBERS_MAX];

    *unequal_out = 0;
    for (size_t i = 0; i < count; i++) {
        if (!rig_digest(places[i], &digests[i]))
            return false;
        if (strcmp(digests[i].hash, digests[0].hash) == 0 && digests[i].keys == digests[0].keys)
            continue;
        if (digests[i].applied != digests[0].applied)
            return false;
        ++*unequal_out;
    }
    return true;
}

struct traffic_findings
traffic_judge(void)
{
    struct traffic_findings findings = {0};
    int places[UTILS_MEMBERS_MAX];
    struct utils_view view;

    clients_stop();
    for (const struct client *client = load.clients; client < load.clients + CLIENTS; client++) {
        RIG_REQUIRE(!client->ledger.failed && !client->records.failed, "no memory for a history");
        for (size_t i = 0; i < client->ledger.size; i++)
            findings.acknowledged += client->ledger.bytes[i] == ACKNOWLEDGED;
        findings.unknown += client->unknown;
        findings.unanswered += client->unanswered;
        findings.strange += client->strange;
    }
    histories_judge(&findings);
    view = rig_view_of(rig_leader());
    for (size_t i = 0; i < view.count; i++) {
        places[i] = place_of(view.members[i].client);
        RIG_REQUIRE(places[i] >= 0, "%s is no node of ours", view.members[i].client);
        rig_level(places[i]);
        member_judge(places[i], &findings);
    }
    RIG_UNTIL(digests_compare(places, view.count, &findings.unequal));
    return findings;
}

struct traffic_findings
traffic_verify(void)
{
    struct traffic_findings found = traffic_judge();

    printf("\n    %" PRIu64 " acknowledged writes, %" PRIu64 " lost; %" PRIu64
           " operations on registers; %" PRIu64 " unknown, %" PRIu64 " unanswered ",
           found.acknowledged, found.lost, found.operations, found.unknown, found.unanswered);
    RIG_REQUIRE(found.lost == 0, "%" PRIu64 " acknowledged writes are lost", found.lost);
    RIG_REQUIRE(found.ghosts == 0, "%" PRIu64 " refused writes are there", found.ghosts);
    RIG_REQUIRE(found.histories == 0, "%" PRIu64 " histories do not hold", found.histories);
    RIG_REQUIRE(found.strange == 0, "%" PRIu64 " answers were strange", found.strange);
    RIG_REQUIRE(found.unequal == 0, "%" PRIu64 " members differ", found.unequal);
    return found;
}
