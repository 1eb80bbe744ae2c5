/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/monitor/test_monitor_socket.c -- requests to the owner, from clients good and
 * bad.
 */
#include <stdlib.h>

#include "tests/unit/engine/monitor/monitor_testing.h"

static kiln_db *db;
static kiln_owner *owner;
static struct ftk_dir *dir;
static uint8_t large[KILN_OWNER_VALUE_MAX + 1];

static void
scene_begin(void)
{
    db = monitor_open(test_path("db"), KILN_NO_COMPACT);
    monitor_put(db, "k", "v", 1);
    OK(kiln_owner_open(test_path("db"), PATIENCE_MS, &owner));
    OK(ftk_dir_open(ftk_disk_native(), test_path("db"), &dir));
}

static void
scene_end(void)
{
    OK(kiln_close(db));
    kiln_owner_close(owner);
    ftk_dir_close(dir);
}

static void
owner_serves(void)
{
    kiln_slice value;

    OK(kiln_owner_get(owner, "c", "k", 1, &value));
    CHECK(value.size == 1 && *(const char *)value.data == 'v');
    OK(kiln_owner_report(owner, NULL, NULL));
}

/* ---- clients made by hand -------------------------------------------------------------------- */

/* The owner may have hung up before the bytes are sent. */
static struct ftk_socket *
raw_send(const void *bytes, size_t size)
{
    struct ftk_socket *socket;
    size_t sent;

    AWAIT(ftk_socket_connect(dir, CONTROL_FILE, &socket) == FTK_OK);
    if (size > 0)
        (void)ftk_socket_send(socket, bytes, size, &sent);
    return socket;
}

static struct ftk_socket *
raw_ask(uint32_t code, const char *body, size_t body_size)
{
    uint8_t request[CONTROL_REQUEST_MAX];

    monitor__head_encode(request, code, body_size);
    memcpy(request + CONTROL_BODY, body, body_size);
    return raw_send(request, CONTROL_BODY + body_size);
}

/* The status of its answer; the socket is closed. */
static ftk_status
raw_status(struct ftk_socket *socket)
{
    uint8_t head[CONTROL_BODY];
    size_t count = 0, size;
    uint32_t code;

    AWAIT(ftk_socket_receive(socket, head, sizeof(head), &count) != FTK_OK || count > 0);
    REQUIRE_EQ(count, sizeof(head));
    OK(monitor__head_decode(head, CONTROL_ANSWER_MAX, &code, &size));
    ftk_socket_close(socket);
    return (ftk_status)code;
}

/* ---- cases ----------------------------------------------------------------------------------- */

static void
gets_see_the_newest_commit(void)
{
    enum { KEYS = 8, ABSENT = 1 << 30 };
    struct ftk_random random = test_random();
    size_t sizes[KEYS], starts[KEYS];
    kiln_slice value;

    scene_begin();
    for (size_t i = 0; i < 65536; i++)
        large[i] = (uint8_t)ftk_random_next(&random);
    for (size_t i = 0; i < KEYS; i++)
        sizes[i] = ABSENT;
    for (uint64_t round = 0; round < test_rounds(200); round++) {
        size_t i = ftk_random_below(&random, KEYS);
        char key[] = {(char)('0' + i), 0};

        if (ftk_random_below(&random, 2) == 0) {
            sizes[i] = ftk_random_below(&random, UINT64_C(1) << ftk_random_below(&random, 20));
            starts[i] = ftk_random_below(&random, 1000);
            monitor_put(db, key, large + starts[i], sizes[i]);
        }
        OK(kiln_owner_get(owner, "c", key, 1, &value));
        REQUIRE_EQ(value.data == NULL ? ABSENT : value.size, sizes[i]);
        if (value.data != NULL)
            CHECK_MEM(value.data, large + starts[i], sizes[i]);
    }
    scene_end();
}

static void
a_get_has_its_limits(void)
{
    char name[KILN_COLLECTION_NAME_MAX + 2] = {0};
    kiln_slice value;

    scene_begin();
    monitor_put(db, "most", large, KILN_OWNER_VALUE_MAX);
    monitor_put(db, "more", large, KILN_OWNER_VALUE_MAX + 1);
    OK(kiln_owner_get(owner, "c", "most", 4, &value));
    CHECK_EQ(value.size, KILN_OWNER_VALUE_MAX);
    STATUS(kiln_owner_get(owner, "c", "more", 4, &value), KILN_TOOBIG);
    CHECK_HAS(kiln_error_last()->text, "4194305");
    STATUS(kiln_owner_get(owner, "c", large, KILN_KEY_MAX + 1, &value), KILN_TOOBIG);
    memset(name, 'n', KILN_COLLECTION_NAME_MAX);
    STATUS(kiln_owner_get(owner, name, large, KILN_KEY_MAX, &value), KILN_NOTFOUND);
    name[KILN_COLLECTION_NAME_MAX] = 'n';
    STATUS(kiln_owner_get(owner, name, "k", 1, &value), KILN_INVALID);
    STATUS(kiln_owner_get(owner, NULL, "k", 1, &value), KILN_INVALID);
    CHECK_EQ(kiln_db_error(db)->status, KILN_OK); /* the program's last error stays its own */
    scene_end();
}

static void
the_owner_checkpoints_and_compacts(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_stat before = {.size = sizeof(before)};
    kiln_txn *txn;

    scene_begin();
    monitor_put(db, "large", large, sizeof(large));
    OK(kiln_owner_checkpoint(owner));
    OK(kiln_owner_report(owner, &report, &before));
    CHECK_EQ(report.checkpoint_txn_id, before.txn_id);
    CHECK_EQ(before.rfl_since_checkpoint_bytes, 0);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_delete(txn, engine_coll(txn, "c"), "large", 5));
    OK(kiln_txn_commit(txn));
    OK(kiln_owner_compact(owner));
    CHECK(engine_stat(db).file_bytes < before.file_bytes / 2);
    engine_check(db);
    scene_end();
}

static void
garbage_is_answered_with_an_error(void)
{
    struct ftk_random random = test_random();
    uint8_t bytes[3000];

    scene_begin();
    STATUS(raw_status(raw_send("GET / HTTP/1.1\r\n", 16)), FTK_FOREIGN);
    STATUS(raw_status(raw_send("kiln\2\0\1\0\0\0\0\0", 12)), FTK_VERSION);
    STATUS(raw_status(raw_send("kiln\1\0\4\0\xff\xff\xff\xff", 12)), FTK_TOOBIG);
    STATUS(raw_status(raw_ask(99, "", 0)), FTK_UNSUPPORTED);
    STATUS(raw_status(raw_ask(0, "", 0)), FTK_UNSUPPORTED);
    STATUS(raw_status(raw_ask(CONTROL_COMPACT, "x", 1)), FTK_INVALID);
    STATUS(raw_status(raw_ask(CONTROL_GET, "c", 1)), FTK_INVALID);
    STATUS(raw_status(raw_ask(CONTROL_GET, "", 1)), FTK_INVALID);
    for (uint64_t round = 0; round < test_rounds(500); round++) { /* and nobody takes the answer */
        size_t size = ftk_random_below(&random, round % 2 ? sizeof(bytes) : 20);

        for (size_t i = 0; i < sizeof(bytes); i++)
            bytes[i] = (uint8_t)ftk_random_below(&random, 4);
        if (round % 4 != 0)
            monitor__head_encode(bytes, (uint32_t)ftk_random_below(&random, 6),
                                 size > CONTROL_BODY ? size - CONTROL_BODY : 0);
        ftk_socket_close(raw_send(bytes, size));
    }
    owner_serves();
    scene_end();
}

/* Some say nothing, some half a request, and some never take a long answer. */
static void
clients_that_hang_hold_up_nobody(void)
{
    struct ftk_socket *hanging[3 * MONITOR_CLIENTS];
    kiln_owner *hasty;

    scene_begin();
    monitor_put(db, "large", large, 1 << 20);
    for (size_t i = 0; i < sizeof(hanging) / sizeof(hanging[0]); i++)
        hanging[i] =
            i % 3 == 0 ? raw_ask(CONTROL_GET, "c\0large", 7) : raw_send("kiln", i % 3 * 4 - 4);
    OK(kiln_owner_open(test_path("db"), 9000, &hasty)); /* before their own time is over */
    OK(kiln_owner_checkpoint(hasty));
    kiln_owner_close(hasty);
    owner_serves();
    AWAIT(engine_stat(db).readers == 0);
    scene_end();
    for (size_t i = 0; i < sizeof(hanging) / sizeof(hanging[0]); i++)
        ftk_socket_close(hanging[i]);
}

static void
a_compaction_that_waits_holds_up_neither_clients_nor_a_close(void)
{
    struct ftk_socket *asking;
    kiln_txn *writer;

    scene_begin();
    writer = engine_begin(db, KILN_WRITE);
    asking = raw_ask(CONTROL_COMPACT, "", 0);
    AWAIT(db_writer_is_awaited(db));
    owner_serves();
    STATUS(kiln_owner_compact(owner), KILN_STATE);
    STATUS(kiln_close(db), KILN_STATE);
    STATUS(raw_status(asking), FTK_CANCELED);
    kiln_txn_abort(writer);
    OK(kiln_owner_compact(owner));
    scene_end();
}

/* The program has one writer, so it has no reason to expect KILN_TIMEOUT; and its timeout is not
 * that of who asks. */
static void
a_compaction_and_a_hasty_program_do_not_time_each_other_out(void)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    struct ftk_socket *asking;
    kiln_txn *writer, *second;

    scene_begin();
    db->options.txn_timeout_ms = 1;
    options.kind = KILN_WRITE;
    options.timeout_ms = 0;
    writer = engine_begin(db, KILN_WRITE);
    asking = raw_ask(CONTROL_COMPACT, "", 0);
    AWAIT(db_writer_is_awaited(db));
    monitor_looks_pass(db, 2);
    for (unsigned i = 0; i < 20; i++) {
        STATUS(kiln_txn_begin_with(db, &options, &second), KILN_TIMEOUT);
        kiln_txn_abort(writer);
        OK(kiln_txn_begin_with(db, &options, &writer));
    }
    kiln_txn_abort(writer);
    STATUS(raw_status(asking), FTK_OK);
    scene_end();
}

static void
an_owner_that_does_not_answer_is_a_timeout(void)
{
    kiln_owner *hasty;
    kiln_txn *writer;

    scene_begin();
    writer = engine_begin(db, KILN_WRITE);
    OK(kiln_owner_open(test_path("db"), 20, &hasty));
    STATUS(kiln_owner_compact(hasty), KILN_TIMEOUT);
    kiln_owner_close(hasty);
    kiln_txn_abort(writer);
    scene_end();
}

struct flood {
    const char *path;
    struct ftk_thread thread;
    unsigned kind;
    _Atomic uint64_t served;
    _Atomic bool ending;
    kiln_status wrong;
};

static void
flood_run(void *context)
{
    struct flood *flood = context;
    kiln_owner *own;
    kiln_slice value;

    flood->wrong = kiln_owner_open(flood->path, PATIENCE_MS, &own);
    while (flood->wrong == KILN_OK && !flood->ending) {
        kiln_status status = flood->kind == 0   ? kiln_owner_get(own, "c", "k", 1, &value)
                             : flood->kind == 1 ? kiln_owner_checkpoint(own)
                                                : kiln_owner_compact(own);

        flood->served += status == KILN_OK;
        if (status == KILN_NOTFOUND)
            ftk_clock_sleep_ns(1000000);
        else if (status != KILN_CANCELED)
            flood->wrong = status;
    }
    kiln_owner_close(own);
}

/* Their transactions are not the program's: no close is refused for them. */
static void
closes_succeed_beside_busy_clients(void)
{
    static struct flood floods[3];

    scene_begin();
    for (unsigned i = 0; i < 3; i++) {
        floods[i] = (struct flood){.path = test_path("db"), .kind = i};
        OK(ftk_thread_start(&floods[i].thread, "flood", flood_run, &floods[i]));
    }
    for (uint64_t round = 0; round < test_rounds(10); round++) {
        uint64_t served = floods[round % 2].served;

        AWAIT(floods[round % 2].served > served + 2);
        monitor_put(db, "other", &round, sizeof(round));
        OK(kiln_close(db));
        db = monitor_open(test_path("db"), 0);
    }
    for (unsigned i = 0; i < 3; i++) {
        floods[i].ending = true;
        ftk_thread_join(&floods[i].thread);
        CHECK_EQ(floods[i].wrong, KILN_OK);
    }
    engine_check(db);
    scene_end();
}

/* Client and owner are one process here, so the refusal meets either. */
static void
a_request_that_is_refused_something_may_be_made_again(void)
{
    static const enum ftk_fault faults[] = {FTK_FAULT_ALLOC, FTK_FAULT_DESCRIPTOR,
                                            FTK_FAULT_THREAD};
    kiln_slice value;

    scene_begin();
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        uint64_t n = 1;

        for (uint64_t hits = 1; hits > 0; n++) {
            ftk_fault_arm(faults[i], n, 1);
            kiln_status status = kiln_owner_get(owner, "c", "k", 1, &value);
            hits = ftk_fault_hits(faults[i]);
            ftk_fault_disarm();
            CHECK(status == KILN_OK ? value.size == 1 : status == KILN_NOMEM && hits > 0);
            owner_serves();
        }
        CHECK(n > 2);
    }
    scene_end();
}

TEST_MAIN("monitor_socket", TEST(gets_see_the_newest_commit), TEST(a_get_has_its_limits),
          TEST(the_owner_checkpoints_and_compacts), TEST(garbage_is_answered_with_an_error),
          TEST(clients_that_hang_hold_up_nobody),
          TEST(a_compaction_that_waits_holds_up_neither_clients_nor_a_close),
          TEST(a_compaction_and_a_hasty_program_do_not_time_each_other_out),
          TEST(an_owner_that_does_not_answer_is_a_timeout),
          TEST(closes_succeed_beside_busy_clients),
          TEST(a_request_that_is_refused_something_may_be_made_again))
