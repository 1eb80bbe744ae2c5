/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_socket.c -- a shared owner has a socket on demand. */
#include "engine/monitor/monitor_internal.h"
#include "engine/share/ownership.h"
#include "tests/unit/engine/share/share_testing.h"

static void
socket_case_begin(enum ownership_pace pace)
{
    case_begin();
    ownership_pace_set(pace);
}

static kiln_owner *
client_open(uint32_t timeout_ms)
{
    kiln_owner *client;

    MUST(kiln_owner_open(path, timeout_ms, &client));
    return client;
}

static uint64_t
client_load(kiln_owner *client, uint64_t key)
{
    uint8_t name[8];
    kiln_slice value;

    ftk_put_be64(name, key);
    MUST(kiln_owner_get(client, "pairs", name, sizeof(name), &value));
    return value.data != NULL ? value_number(value) : 0;
}

static bool
is_dormant(kiln_db *db)
{
    return has_left(db) && atomic_load(&db->guest->tenure) != NULL;
}

static void
dormant_body(void)
{
    kiln_db *db = open_with(KILN_SHARED | KILN_CREATE);

    STORE(db, 1, 1);
    AWAIT(is_dormant(db));
    stay(1);
}

static void
a_killed_owner_leaves_no_socket(void)
{
    kiln_owner *client;
    pid_t child;

    socket_case_begin(OWNERSHIP_STEADY);
    child = owner_start();
    client = client_open(PATIENCE_MS);
    CHECK(file_exists(STATUS_FILE) && !file_exists(CONTROL_FILE));
    for (unsigned i = 0; i < 50; i++) {
        CHECK_EQ(client_load(client, 1), 1);
        MUST(kiln_owner_checkpoint(client));
        CHECK(!file_exists(CONTROL_FILE));
    }
    child_kill(child);
    CHECK(!file_exists(CONTROL_FILE));
    GIVES(kiln_owner_checkpoint(client), KILN_NOTFOUND);
    kiln_owner_close(client);
    MUST(kiln_close(open_with(KILN_NO_MONITOR)));
    CHECK(!file_exists(STATUS_FILE));
}

static void
a_dormant_owner_answers_reads_without_its_locks(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_owner *client;
    kiln_db *db;

    socket_case_begin(OWNERSHIP_NORMAL);
    db = open_with(KILN_SHARED | KILN_CREATE);
    STORE(db, 1, 7);
    AWAIT(is_dormant(db));
    ownership_pace_set(OWNERSHIP_STEADY); /* if it resumes, it stays active */
    client = client_open(PATIENCE_MS);
    MUST(kiln_owner_report(client, &report, NULL));
    CHECK(report.alive && report.pid == (uint32_t)getpid());
    CHECK_EQ(client_load(client, 1), 7);
    CHECK(is_dormant(db));
    MUST(kiln_owner_compact(client));
    CHECK(ownership_is_held(db->guest));
    kiln_owner_close(client);
    MUST(kiln_close(db));
    CHECK(!file_exists(STATUS_FILE) && !file_exists(CONTROL_FILE));
}

/* As a client in another network namespace does. */
static void
the_mark_alone_brings_the_socket(void)
{
    struct ftk_file *page;
    kiln_db *db;

    socket_case_begin(OWNERSHIP_NORMAL);
    db = open_with(KILN_SHARED | KILN_CREATE);
    STORE(db, 1, 1);
    AWAIT(is_dormant(db));
    MUST(ftk_file_open_in(db->dir, STATUS_FILE, FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &page));
    MUST(ftk_file_mark(page, STATUS_MARK_WAITING, true));
    AWAIT(file_exists(CONTROL_FILE));
    INSIST(unlink(file_path(CONTROL_FILE)) == 0); /* a lost name comes back */
    AWAIT(file_exists(CONTROL_FILE));
    ftk_file_close(page);
    AWAIT(!file_exists(CONTROL_FILE));
    MUST(kiln_close(db));
}

static void
a_stopped_owner_that_is_dormant_counts_as_none(void)
{
    kiln_owner *client;
    pid_t child;

    socket_case_begin(OWNERSHIP_NORMAL);
    child = child_start(dormant_body);
    AWAIT(*stage >= 1);
    child_stop(child);
    client = client_open(UINT32_MAX);
    GIVES(kiln_owner_checkpoint(client), KILN_NOTFOUND);
    ERROR_HAS("stopped");
    kiln_owner_close(client);
    child_kill(child);
}

static void
a_stopped_owner_that_is_active_times_out(void)
{
    kiln_owner *client;
    pid_t child;

    socket_case_begin(OWNERSHIP_STEADY);
    child = owner_start();
    child_stop(child);
    client = client_open(50);
    GIVES(kiln_owner_checkpoint(client), KILN_TIMEOUT);
    kiln_owner_close(client);
    child_kill(child);
}

static void
a_displaced_owner_leaves_its_successor_alone(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_owner *client;
    kiln_db *first, *second;

    socket_case_begin(OWNERSHIP_NORMAL);
    first = open_with(KILN_SHARED | KILN_CREATE);
    second = open_with(KILN_SHARED);
    STORE(first, 1, 1);
    AWAIT(is_dormant(first));
    displace(second);
    STORE(second, 1, 2);
    client = client_open(PATIENCE_MS);
    CHECK_EQ(client_load(client, 1), 2);
    AWAIT(atomic_load(&first->guest->tenure) == NULL);
    MUST(kiln_close(first));
    MUST(kiln_report_read(path, &report, NULL));
    CHECK(report.alive);
    CHECK_EQ(client_load(client, 1), 2);
    kiln_owner_close(client);
    MUST(kiln_close(second));
    CHECK(!file_exists(STATUS_FILE));
}

/* The successor has the locks, but has not published its page yet. */
static void
a_displaced_owner_does_not_answer(void)
{
    kiln_owner *client;
    kiln_status status;
    kiln_db *db;

    socket_case_begin(OWNERSHIP_NORMAL);
    db = open_with(KILN_SHARED | KILN_CREATE);
    STORE(db, 1, 1);
    AWAIT(is_dormant(db));
    atomic_fetch_add(&ring_of(db)->opens, 1);
    client = client_open(100);
    status = kiln_owner_report(client, NULL, NULL);
    CHECK(status == KILN_TIMEOUT || status == KILN_NOTFOUND);
    kiln_owner_close(client);
    AWAIT(kiln_report_read(path, NULL, NULL) == KILN_NOTFOUND);
    CHECK(file_exists(STATUS_FILE)); /* without the locks it cannot know whose the name is */
    MUST(kiln_close(db));
    CHECK(!file_exists(STATUS_FILE));
}

TEST_MAIN("share_socket", TEST(a_killed_owner_leaves_no_socket),
          TEST(a_dormant_owner_answers_reads_without_its_locks),
          TEST(the_mark_alone_brings_the_socket),
          TEST(a_stopped_owner_that_is_dormant_counts_as_none),
          TEST(a_stopped_owner_that_is_active_times_out),
          TEST(a_displaced_owner_leaves_its_successor_alone),
          TEST(a_displaced_owner_does_not_answer))
