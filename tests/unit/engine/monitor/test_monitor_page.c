/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/monitor/test_monitor_page.c -- the status page, the owner's files, and the wait
 * of an open.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/process.h"
#include "tests/unit/engine/monitor/monitor_testing.h"

static kiln_report report;
static kiln_stat numbers;

static kiln_status
page_read(const char *path)
{
    kiln_report_init(&report);
    kiln_stat_init(&numbers);
    return kiln_report_read(path, &report, &numbers);
}

static bool
is_there(const char *name)
{
    return access(test_path(name), F_OK) == 0;
}

static unsigned
mode_of(const char *name)
{
    struct stat about;

    REQUIRE(stat(test_path(name), &about) == 0);
    return about.st_mode & 0777;
}

/* Readers of a database that has never had a commit keep nothing, and are not counted. */
static kiln_db *
open_used(const char *path)
{
    kiln_db *db = monitor_open(path, 0);

    monitor_put(db, "k", "first", 5);
    return db;
}

static void
every_number_survives_the_page(void)
{
    struct ftk_random random = test_random();
    static struct monitor_page page, back;
    uint8_t bytes[STATUS_BYTES];

    page.stat.page_bytes = (uint32_t)ftk_random_next(&random);
    for (size_t at = offsetof(kiln_stat, file_bytes); at < sizeof(kiln_stat); at++)
        if (at < offsetof(kiln_stat, checkpoint_state) + 4 ||
            at >= offsetof(kiln_stat, checkpoint_left_bytes))
            ((uint8_t *)&page.stat)[at] = (uint8_t)(1 + ftk_random_below(&random, 255));
    page.report = (kiln_report){0, 1, 1, 2, "a", "b", 3, 4, 5, 6, KILN_IO, "c", "d", "e", "f", "g"};
    monitor__page_encode(&page, bytes);
    OK(monitor__page_decode(bytes, sizeof(bytes), &back));
    CHECK_MEM(&back.stat, &page.stat, sizeof(page.stat));
    CHECK_MEM(&back.report, &page.report, sizeof(page.report));
    CHECK_EQ(ftk_get_le64(bytes + STATUS_STAT), page.stat.page_bytes); /* as the manual says */
    CHECK_EQ(ftk_get_le64(bytes + STATUS_STAT + 8 * 53), page.stat.commits);
    for (size_t at = 0; at < sizeof(bytes); at++) {
        bytes[at] ^= 0x10;
        CHECK_MSG(monitor__page_decode(bytes, sizeof(bytes), &back) != FTK_OK, "byte %zu", at);
        bytes[at] ^= 0x10;
    }
}

static void
the_page_is_there_from_the_open_to_the_close(void)
{
    const char *path = test_path("db");
    kiln_db *db = monitor_open(path, 0);

    OK(page_read(path));
    CHECK(report.alive && report.pid == (uint32_t)getpid() && report.opened_ns != 0);
    CHECK_STR(report.version, kiln_version());
    CHECK_STR(report.rfl_dir, kiln_rfl_dir(db));
    monitor_put(db, "k", "v", 1);
    OK(kiln_checkpoint(db));
    AWAIT(page_read(path) == KILN_OK && numbers.commits == 1 &&
          report.checkpoint_txn_id == numbers.txn_id);
    OK(kiln_close(db));
    STATUS(page_read(path), KILN_NOTFOUND);
    CHECK(!is_there("db/" STATUS_FILE) && !is_there("db/" CONTROL_FILE));

    db = monitor_open(path, KILN_NO_MONITOR);
    CHECK(!is_there("db/" STATUS_FILE) && !is_there("db/" CONTROL_FILE));
    OK(kiln_close(db));
}

static bool
page_rests(kiln_db *db, const char *path)
{
    uint64_t before_ns;

    OK(page_read(path));
    before_ns = report.time_ns;
    monitor_looks_pass(db, 4);
    OK(page_read(path));
    return report.time_ns == before_ns;
}

/* A page is written with the time of its making.  The heap is among its numbers, so it changes when
 * a look meets this test in a read of it. */
static void
an_idle_database_writes_no_page(void)
{
    const char *path = test_path("db");
    kiln_db *db = open_used(path);
    kiln_txn *reader = engine_begin(db, KILN_READ);

    AWAIT(page_rests(db, path) && numbers.readers == 1);
    kiln_txn_abort(reader);
    OK(kiln_close(db));
}

static void
the_oldest_reader_is_named(void)
{
    const char *path = test_path("db");
    uint64_t begun_ns = ftk_clock_wall_ns(), first_ns;
    kiln_db *db = open_used(path);
    kiln_txn *old = engine_begin(db, KILN_READ), *young;

    REQUIRE(prctl(PR_SET_NAME, "exporter") == 0);
    OK(kiln_txn_label(old, "a label of thirty-one bytes: 31"));
    STATUS(kiln_txn_label(old, "a label of thirty-two bytes: 3 2"), KILN_INVALID);
    STATUS(kiln_txn_label(old, NULL), KILN_INVALID);
    monitor_put(db, "k", "v", 1);
    monitor_looks_pass(db, 2);
    young = engine_begin(db, KILN_READ);
    AWAIT(page_read(path) == KILN_OK && numbers.readers == 2);
    CHECK_EQ(numbers.oldest_reader_txn_id, kiln_txn_id(old));
    CHECK_EQ(report.reader_thread, gettid());
    CHECK_STR(report.reader_thread_name, "exporter");
    CHECK_STR(report.reader_label, "a label of thirty-one bytes: 31");
    first_ns = report.reader_since_ns;
    CHECK(first_ns + 1000000000 >= begun_ns && first_ns <= ftk_clock_wall_ns());

    kiln_txn_abort(young);
    OK(kiln_txn_renew(old));
    OK(kiln_report_get(db, &report, NULL));
    CHECK(report.reader_since_ns > first_ns && report.reader_label[0] == 'a');
    OK(kiln_txn_label(old, "short"));
    kiln_txn_abort(old);
    old = engine_begin(db, KILN_READ); /* no label is inherited with an object */
    young = engine_begin(db, KILN_READ);
    kiln_txn_abort(old);
    OK(kiln_report_get(db, &report, NULL));
    CHECK_STR(report.reader_label, "");
    kiln_txn_abort(young);
    OK(kiln_report_get(db, &report, NULL));
    CHECK(report.reader_thread == 0 && report.reader_since_ns == 0);
    report.size = 0;
    STATUS(kiln_report_get(db, &report, NULL), KILN_INVALID);
    OK(kiln_close(db));
}

/* The owner forks a child that lives until `hold` is closed, and dies. */
static void
owner_die(const char *path, const int hold[2])
{
    kiln_options options = monitor_options(0);
    pid_t owner = fork();
    kiln_db *db;
    int status;
    char byte;

    REQUIRE(owner >= 0);
    if (owner > 0) {
        REQUIRE(waitpid(owner, &status, 0) == owner && WIFSIGNALED(status));
        return;
    }
    close(hold[1]);
    if (kiln_open(path, &options, &db) != KILN_OK || ftk_thread_id() != (uint32_t)gettid())
        _exit(1);
    if (fork() == 0)
        _exit((int)read(hold[0], &byte, 1));
    raise(SIGKILL);
}

static void
a_dead_owner_is_known_and_what_it_left_does_no_harm(void)
{
    const char *path = test_path("db");
    kiln_owner *owner;
    kiln_db *db;
    int hold[2];

    REQUIRE(pipe(hold) == 0);
    owner_die(path, hold);
    AWAIT(page_read(path) == KILN_OK && !report.alive);
    OK(kiln_owner_open(path, PATIENCE_MS, &owner));
    STATUS(kiln_owner_checkpoint(owner), KILN_NOTFOUND);
    db = monitor_open(path, 0);
    OK(kiln_owner_checkpoint(owner));
    CHECK(page_read(path) == KILN_OK && report.alive && report.pid == (uint32_t)getpid());
    OK(kiln_close(db));
    kiln_owner_close(owner);

    owner_die(path, hold);
    CHECK(is_there("db/" STATUS_FILE) && is_there("db/" CONTROL_FILE));
    AWAIT(kiln_remove(path, NULL) == KILN_OK);
    CHECK(!is_there("db/" STATUS_FILE) && !is_there("db/" CONTROL_FILE));
    close(hold[0]);
    close(hold[1]);
}

static kiln_status
read_of(const uint8_t *bytes, size_t size)
{
    int fd = open(test_path(STATUS_FILE), O_WRONLY | O_CREAT | O_TRUNC, 0600);

    REQUIRE(fd >= 0 && write(fd, bytes, size) == (ssize_t)size && close(fd) == 0);
    return page_read(test_dir());
}

static void
a_page_that_is_not_one_is_refused(void)
{
    static struct monitor_page page;
    uint8_t bytes[2 * STATUS_BYTES] = {0};

    STATUS(read_of(bytes, 0), KILN_NOTFOUND);
    STATUS(read_of(bytes, STATUS_BYTES), KILN_FOREIGN);
    monitor__page_encode(&page, bytes);
    OK(read_of(bytes, STATUS_BYTES));
    STATUS(read_of(bytes, 100), KILN_CORRUPT);
    STATUS(read_of(bytes, sizeof(bytes)), KILN_CORRUPT);
    bytes[STATUS_VERSION] = 2;
    STATUS(read_of(bytes, sizeof(bytes)), KILN_VERSION);
    CHECK_HAS(kiln_error_last()->text, "version 2");
    STATUS(kiln_report_read(NULL, NULL, NULL), KILN_INVALID);
}

static void
rights_are_those_of_the_data_file(void)
{
    static const unsigned modes[][3] = {
        {0600, 0600, 0600}, {0640, 0640, 0600}, {0664, 0644, 0660}, {0666, 0644, 0666}};
    const char *path = test_path("db");
    mode_t before = umask(077);

    OK(kiln_close(monitor_open(path, 0)));
    for (size_t i = 0; i < sizeof(modes) / sizeof(modes[0]); i++) {
        REQUIRE(chmod(test_path("db/data.kdb"), modes[i][0]) == 0);
        kiln_db *db = monitor_open(path, 0);
        CHECK_EQ(mode_of("db/" STATUS_FILE), modes[i][1]);
        CHECK_EQ(mode_of("db/" CONTROL_FILE), modes[i][2]);
        OK(kiln_close(db));
    }
    umask(before);
}

static void
a_long_path_and_a_move_change_nothing(void)
{
    char name[250] = {0};
    const char *first, *second;
    kiln_owner *owner;
    kiln_db *db, *other;

    first = test_path(memset(name, 'a', sizeof(name) - 1));
    second = test_path(memset(name, 'b', sizeof(name) - 1));
    db = monitor_open(first, 0);
    monitor_put(db, "k", "v", 1);
    REQUIRE(rename(first, second) == 0);
    other = monitor_open(first, 0);
    OK(kiln_owner_open(second, PATIENCE_MS, &owner));
    kiln_stat_init(&numbers);
    OK(kiln_owner_report(owner, NULL, &numbers));
    CHECK_EQ(numbers.commits, 1);
    OK(kiln_close(db));
    kiln_owner_close(owner);
    STATUS(page_read(second), KILN_NOTFOUND);
    OK(page_read(first));
    OK(kiln_close(other));
}

static void
a_page_that_cannot_be_written_is_written_later(void)
{
    const char *path = test_path("db");
    kiln_db *db = open_used(path);
    kiln_txn *reader;

    ftk_fault_arm(FTK_FAULT_WRITE, 1, UINT64_MAX);
    reader = engine_begin(db, KILN_READ);
    monitor_looks_pass(db, 3);
    CHECK(ftk_fault_hits(FTK_FAULT_WRITE) > 0);
    ftk_fault_disarm();
    AWAIT(page_read(path) == KILN_OK && numbers.readers == 1);
    kiln_txn_abort(reader);
    OK(kiln_close(db));
}

/* Whatever the monitor is refused at its begin, the database works and nothing is left over. */
static void
a_monitor_that_is_refused_something_does_without(void)
{
    kiln_options options = monitor_options(0);
    const char *path = test_path("db");
    unsigned refused = 0;
    kiln_db *db;

    options.reader_age_ms = 0;
    OK(db_open(path, &options, NULL, &db));
    for (enum ftk_fault fault = 0; fault < FTK_FAULT_COUNT; fault++) {
        for (uint64_t n = 1, hits = 1; hits > 0; n++, refused += hits > 0) {
            int next_before = dup(0), next;

            close(next_before);
            ftk_fault_arm(fault, n, 1);
            db_monitor.begin(db);
            hits = ftk_fault_hits(fault);
            ftk_fault_disarm();
            db_monitor.end(db);
            CHECK(!is_there("db/" STATUS_FILE) && !is_there("db/" CONTROL_FILE));
            close(next = dup(0));
            CHECK(next <= next_before + 1); /* the log may be making a segment */
        }
    }
    CHECK(refused >= 10);
    monitor_put(db, "k", "v", 1);
    OK(kiln_close(db));
}

static void
close_soon(void *db)
{
    ftk_clock_sleep_ns(20000000);
    (void)kiln_close(db);
}

static void
an_open_waits_as_long_as_it_is_told(void)
{
    const char *path = test_path("db");
    kiln_db *db = monitor_open(path, 0), *second;
    kiln_options options = monitor_options(0);
    uint64_t begun_ns = ftk_clock_ns();
    struct ftk_thread closer;

    options.wait_ms = 30;
    STATUS(kiln_open(path, &options, &second), KILN_INUSE);
    CHECK(ftk_clock_ns() - begun_ns >= 30000000);
    CHECK_HAS(kiln_error_last()->text, "lock");
    options.wait_ms = PATIENCE_MS;
    OK(ftk_thread_start(&closer, "closer", close_soon, db));
    OK(kiln_open(path, &options, &second));
    ftk_thread_join(&closer);
    OK(page_read(path));
    OK(kiln_close(second));
}

TEST_MAIN("monitor_page", TEST(every_number_survives_the_page),
          TEST(the_page_is_there_from_the_open_to_the_close), TEST(an_idle_database_writes_no_page),
          TEST(the_oldest_reader_is_named),
          TEST(a_dead_owner_is_known_and_what_it_left_does_no_harm),
          TEST(a_page_that_is_not_one_is_refused), TEST(rights_are_those_of_the_data_file),
          TEST(a_long_path_and_a_move_change_nothing),
          TEST(a_page_that_cannot_be_written_is_written_later),
          TEST(a_monitor_that_is_refused_something_does_without),
          TEST(an_open_waits_as_long_as_it_is_told))
