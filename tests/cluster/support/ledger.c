/* SPDX-License-Identifier: Apache-2.0 */
/* tests/cluster/support/ledger.c -- a transactional load on a replicated database of the rig. */
#include "tests/cluster/support/ledger.h"

#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/thread.h"
#include "tests/cluster/support/embedded.h"

enum {
    PLACES = 3,
    PARTS = 4, /* records of a transaction; their ids are PARTS * number and the following */
    WRITERS = 3,
    TRANSACTIONS_MAX = 1 << 22,
    LARGE_BYTES = 600 << 10, /* spans several entries */
    LARGE_EVERY = 150,
    PAUSE_NS = 4000000,
};

const char *const LEDGER_OPTIONS[] = {"--log-max", "8m", NULL};

enum outcome { UNKNOWN, ACKNOWLEDGED, REFUSED };

/* Shared with all child processes. */
static struct ledger {
    _Atomic uint64_t last, acknowledged, in_doubt;
    _Atomic uint64_t final_sequence;
    _Atomic uint64_t seen[PLACES], digests[PLACES];
    _Atomic int leader;
    _Atomic bool grows, verifies, wants_lead[PLACES];
    _Atomic uint8_t outcomes[TRANSACTIONS_MAX];
} * ledger;

static pid_t clients[WRITERS];

struct replica {
    int place;
    kiln_db *db;
};

/* In a child process: a failure ends it, which the rig notices. */
static void
must(bool holds, const char *what, uint64_t number)
{
    if (holds)
        return;
    fprintf(stderr, "FAULT: %s (%" PRIu64 "); last error: %s\n", what, number,
            kiln_error_last()->text);
    _exit(1);
}

#define MUST_OK(call) must((call) == KILN_OK, #call, 0)

static pid_t
child_fork(void)
{
    pid_t parent = getpid(), pid;

    fflush(NULL);
    pid = fork();
    RIG_REQUIRE(pid >= 0, "fork has failed");
    if (pid == 0)
        must(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent && setpgid(0, 0) == 0,
             "the test has ended", 0);
    return pid;
}

static uint64_t
number_take(void)
{
    uint64_t number = ++ledger->last;

    must(number < TRANSACTIONS_MAX, "too many transactions", number);
    return number;
}

static void
outcome_set(uint64_t number, enum outcome outcome, int place)
{
    ledger->outcomes[number] = (uint8_t)outcome;
    if (outcome == ACKNOWLEDGED) {
        ledger->leader = place;
        ledger->acknowledged++;
    }
}

/* The id of the transaction's large record; 0: it has none. */
static uint64_t
large_id(uint64_t number)
{
    return ledger->grows ? number + 1 : number % LARGE_EVERY == 0;
}

static const char *
large_text(void)
{
    static char text[LARGE_BYTES + 1];

    if (text[0] == 0)
        memset(text, 'x', LARGE_BYTES);
    return text;
}

/* ---- clients of kilnd ---- */

static enum outcome
batch_send(redisContext *connection, uint64_t number)
{
    unsigned long long id = PARTS * number, n = number, large = large_id(number);
    redisReply *reply = redisCommand(
        connection,
        "KILN.TXN ledger PUT parts %llu {\"number\":%llu} PUT parts %llu {\"number\":%llu} "
        "PUT large %llu {\"text\":\"%b\"} "
        "PUT parts %llu {\"number\":%llu} PUT parts %llu {\"number\":%llu}",
        id, n, id + 1, n, large != 0 ? large : 1, large_text(),
        (size_t)(large != 0 ? LARGE_BYTES : 1), id + 2, n, id + 3, n);
    enum outcome outcome = REFUSED;

    if (reply == NULL || redis_reply_is(reply, "UNKNOWN"))
        outcome = UNKNOWN;
    else if (reply->type == REDIS_REPLY_ARRAY)
        outcome = ACKNOWLEDGED;
    freeReplyObject(reply);
    return outcome;
}

static void
client_loop(void)
{
    const struct timeval patience = {.tv_sec = 2};

    for (int place = 0;; place = (place + 1) % PLACES) {
        const char *address = rig_node(place)->address, *colon = strrchr(address, ':');
        enum outcome outcome = ACKNOWLEDGED;
        char name[UTILS_ADDRESS_MAX];
        redisContext *connection;

        snprintf(name, sizeof(name), "%.*s", (int)(colon - address), address);
        connection = redisConnectWithTimeout(name, (int)strtol(colon + 1, NULL, 10), patience);
        while (outcome == ACKNOWLEDGED && connection != NULL && connection->err == 0 &&
               redisSetTimeout(connection, patience) == REDIS_OK) {
            uint64_t number = number_take();

            outcome = batch_send(connection, number);
            outcome_set(number, outcome, place);
            ftk_clock_sleep_ns(PAUSE_NS);
        }
        redisFree(connection);
        ftk_clock_sleep_ns(5ull * PAUSE_NS);
    }
}

/* ---- embedded nodes ---- */

struct schema {
    kiln_container parts, large;
    kiln_field number, text;
    kiln_index index;
};

static ftk_status
schema_define(kiln_txn *txn, struct schema *schema)
{
    kiln_index_part part = {0};
    kiln_index_options options = {sizeof(options), "by_number", 0, &part, 1, 0};
    ftk_status rc;

    FTK_TRY(kiln_container_define(txn, "parts", &schema->parts));
    FTK_TRY(kiln_container_define(txn, "large", &schema->large));
    FTK_TRY(kiln_field_define(txn, "number", KILN_INT, &schema->number));
    FTK_TRY(kiln_field_define(txn, "text", KILN_TEXT, &schema->text));
    options.container = schema->parts;
    part.field = schema->number;
    rc = kiln_index_define(txn, &options, &schema->index);
out:
    return rc;
}

static ftk_status
records_add(kiln_txn *txn, uint64_t number, kiln_record *record)
{
    uint64_t large = large_id(number);
    struct schema schema;
    ftk_status rc;

    FTK_TRY(schema_define(txn, &schema));
    for (uint64_t part = 0; part < PARTS; part++) {
        kiln_record_clear(record);
        FTK_TRY(kiln_record_int(record, schema.number, (int64_t)number));
        FTK_TRY(kiln_record_add(txn, schema.parts, record, &(uint64_t){PARTS * number + part}));
        if (part != 1 || large == 0)
            continue;
        kiln_record_clear(record);
        FTK_TRY(kiln_record_text(record, schema.text, large_text(), LARGE_BYTES));
        rc = kiln_record_update(txn, schema.large, large, record);
        FTK_TRY(rc == FTK_NOTFOUND ? (ftk_status)kiln_record_add(txn, schema.large, record, &large)
                                   : rc);
    }
out:
    return rc;
}

static void
transaction_run(const struct replica *replica, kiln_txn *txn, kiln_record *record)
{
    uint64_t number = number_take();
    kiln_status status = (kiln_status)records_add(txn, number, record);
    kiln_token token = {0};

    if (status == KILN_OK)
        status = kiln_txn_commit_token(txn, &token);
    else
        kiln_txn_abort(txn);
    if (status == KILN_IN_DOUBT) {
        ledger->in_doubt++;
        while ((status = kiln_token_wait(replica->db, token, 1000)) == KILN_TIMEOUT)
            continue;
    }
    must(status == KILN_OK || status == KILN_NOT_LEADER || status == KILN_NOTFOUND ||
             status == KILN_NOSPACE,
         "a transaction has failed", number);
    outcome_set(number, status == KILN_OK ? ACKNOWLEDGED : REFUSED, replica->place);
}

static void
writer_run(void *context)
{
    const struct replica *replica = context;
    kiln_record *record;

    MUST_OK(kiln_record_new(&record));
    for (;;) {
        kiln_txn *txn;
        kiln_status status = kiln_txn_begin(replica->db, KILN_WRITE, &txn);

        must(status == KILN_OK || status == KILN_NOT_LEADER, "a writer cannot begin", status);
        if (status == KILN_OK)
            transaction_run(replica, txn, record);
        ftk_clock_sleep_ns(PAUSE_NS);
    }
}

/* The number of transactions that the reader sees.  None may be there in part. */
static uint64_t
transactions_count(kiln_txn *txn)
{
    uint64_t records, entries;
    kiln_container parts;
    kiln_index index;

    if (kiln_container_find(txn, "parts", &parts) == KILN_NOTFOUND)
        return 0;
    MUST_OK(kiln_container_count(txn, parts, &records));
    MUST_OK(kiln_index_find(txn, "by_number", &index));
    MUST_OK(kiln_index_count(txn, index, &entries));
    must(records % PARTS == 0 && records == entries, "a transaction is half applied", records);
    return records / PARTS;
}

static void
node_serve(kiln_node *node, struct replica *replica)
{
    struct ftk_thread writers[WRITERS];
    uint64_t seen = 0;

    for (int i = 0; i < WRITERS; i++)
        must(ftk_thread_start(&writers[i], "writer", writer_run, replica) == FTK_OK, "thread", 0);
    for (;;) {
        kiln_txn *txn;

        MUST_OK(kiln_txn_begin(replica->db, KILN_READ_STALE, &txn));
        must(transactions_count(txn) >= seen, "the replica has gone back", seen);
        ledger->seen[replica->place] = seen = transactions_count(txn);
        kiln_txn_abort(txn);
        if (atomic_exchange(&ledger->wants_lead[replica->place], false))
            (void)kiln_node_lead(node, "ledger", KILN_LEAD_ASK, RIG_PATIENCE_MS);
        ftk_clock_sleep_ns(PAUSE_NS);
    }
}

static void
transactions_verify(kiln_txn *txn)
{
    uint64_t id, found = 0;
    kiln_index_cursor *cursor;
    kiln_container container;
    kiln_index index;
    kiln_item item;
    kiln_status status;

    MUST_OK(kiln_index_find(txn, "by_number", &index));
    MUST_OK(kiln_index_cursor_open(txn, index, NULL, 0, &cursor));
    status = kiln_index_cursor_next(cursor, &id, &container, &item, 1);
    for (uint64_t number = 1; number <= ledger->last; number++) {
        uint64_t parts = 0;

        for (; status == KILN_OK && (uint64_t)item.integer == number; parts++) {
            must(id == PARTS * number + parts, "an index entry has the wrong record", number);
            status = kiln_index_cursor_next(cursor, &id, &container, &item, 1);
        }
        must(parts == 0 || parts == PARTS, "a transaction is half applied", number);
        must(parts > 0 || ledger->outcomes[number] != ACKNOWLEDGED,
             "an acknowledged transaction is lost", number);
        must(parts == 0 || ledger->outcomes[number] != REFUSED,
             "a refused transaction has taken effect", number);
        found += parts > 0;
    }
    must(status == KILN_NOTFOUND && found == transactions_count(txn), "there are other records", 0);
    kiln_index_cursor_close(cursor);
}

/* A commit of the leader fixes the final state, and every replica waits for it. */
static void
node_verify(const struct replica *replica)
{
    kiln_token token;
    uint64_t digest;
    kiln_txn *txn;

    while (ledger->final_sequence == 0) {
        if (kiln_txn_begin(replica->db, KILN_WRITE, &txn) == KILN_OK &&
            kiln_txn_commit_token(txn, &token) == KILN_OK)
            ledger->final_sequence = token.sequence;
        ftk_clock_sleep_ns(PAUSE_NS);
    }
    token = (kiln_token){0, ledger->final_sequence};
    MUST_OK(kiln_txn_begin_after(replica->db, token, RIG_PATIENCE_MS, &txn));
    transactions_verify(txn);
    digest = embedded_digest(txn);
    kiln_txn_abort(txn);
    MUST_OK(kiln_check(replica->db, NULL));
    ledger->digests[replica->place] = digest | 1;
    for (;;)
        pause();
}

static void
on_log(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    (void)level;
    fprintf(stderr, "embedded: %s\n", text);
}

static void
node_run(int place)
{
    const struct utils_local *local = rig_node(place);
    kiln_options database = {.size = sizeof(database), .cache_bytes = 32 << 20};
    kiln_node_options options = {.size = sizeof(options),
                                 .flags = KILN_NODE_INSECURE,
                                 .timeout_ms = 10 * RIG_PATIENCE_MS,
                                 .listen = local->peer_address,
                                 .client_address = local->address,
                                 .log_bytes_max = 8 << 20,
                                 .database = &database,
                                 .log = on_log,
                                 .log_level = KILN_LOG_INFO};
    int output = open(local->output, O_WRONLY | O_APPEND | O_CLOEXEC);
    struct replica replica = {.place = place};
    kiln_node *node;

    must(dup2(output, STDERR_FILENO) >= 0, "no output file", 0);
    must(local->network < 0 || setns(local->network, CLONE_NEWNET) == 0, "no namespace", 0);
    MUST_OK(kiln_node_open(local->dir, &options, &node));
    MUST_OK(kiln_node_db(node, "ledger", KILN_CREATE, &replica.db));
    if (ledger->verifies)
        node_verify(&replica);
    else
        node_serve(node, &replica);
}

/* ---- the test process ---- */

void
ledger_embed(int place)
{
    pid_t pid;

    ledger->seen[place] = 0;
    pid = child_fork();
    if (pid == 0)
        node_run(place);
    rig_adopt(place, pid);
}

static void
clients_stop(void)
{
    for (int i = 0; i < WRITERS; i++) {
        if (clients[i] > 0 && kill(clients[i], SIGKILL) == 0)
            waitpid(clients[i], NULL, 0);
        clients[i] = 0;
    }
}

void
ledger_start(void)
{
    if (ledger != NULL)
        munmap(ledger, sizeof(*ledger));
    ledger = mmap(NULL, sizeof(*ledger), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    RIG_REQUIRE(ledger != MAP_FAILED, "no shared memory");
    (void)large_text();
    rig_at_close(true, clients_stop);
    rig_kill(0);
    ledger_embed(0);
    ledger_lead(0);
    for (int i = 0; i < WRITERS; i++) {
        clients[i] = child_fork();
        if (clients[i] == 0)
            client_loop();
    }
    ledger_advance(10);
}

void
ledger_advance(uint64_t count)
{
    uint64_t wanted = ledger->acknowledged + count;

    RIG_UNTIL(ledger->acknowledged >= wanted);
}

int
ledger_leader(void)
{
    return ledger->leader;
}

void
ledger_lead(int place)
{
    ledger->wants_lead[place] = true;
}

void
ledger_grow(bool grows)
{
    ledger->grows = grows;
}

uint64_t
ledger_seen(int place)
{
    return ledger->seen[place];
}

uint64_t
ledger_acknowledged(void)
{
    return ledger->acknowledged;
}

void
ledger_verify(void)
{
    uint64_t counts[3] = {0};

    clients_stop();
    for (int place = 0; place < PLACES; place++)
        rig_kill(place);
    ledger->verifies = true;
    for (int place = 0; place < PLACES; place++)
        ledger_embed(place);
    for (int place = 0; place < PLACES; place++) {
        RIG_UNTIL(ledger->digests[place] != 0);
        CHECK_EQ(ledger->digests[place], ledger->digests[0]);
    }
    for (uint64_t number = 1; number <= ledger->last; number++)
        counts[ledger->outcomes[number]]++;
    printf("\n    transactions: %" PRIu64 " acknowledged, %" PRIu64 " refused, %" PRIu64
           " without a reply, %" PRIu64 " in doubt at first\n",
           counts[ACKNOWLEDGED], counts[REFUSED], counts[UNKNOWN], (uint64_t)ledger->in_doubt);
}
