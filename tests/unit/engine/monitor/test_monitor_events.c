/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/monitor/test_monitor_events.c -- each event is told when it is due, and not
 * more often.
 */
#include <sys/stat.h>
#include <unistd.h>

#include "tests/unit/engine/monitor/monitor_testing.h"

enum { KINDS = KILN_EVENT_ARCHIVE_FAILED + 1, MS = 1000000 };

/* Of each kind how many came, and the last. */
static struct told {
    _Atomic unsigned count;
    kiln_event event;
    char text[1024], name[256];
    bool logged;
} told[KINDS];
static _Thread_local char last_line[1024];

static void
on_log(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    (void)level;
    snprintf(last_line, sizeof(last_line), "%s", text);
}

static void
on_event(void *context, const kiln_event *event)
{
    struct told *kind = (struct told *)context + event->kind;

    kind->event = *event;
    kind->logged = strcmp(last_line, event->text) == 0 && event->size == sizeof(*event);
    snprintf(kind->text, sizeof(kind->text), "%s", event->text);
    snprintf(kind->name, sizeof(kind->name), "%s", event->name);
    kind->count++;
}

static kiln_options
listening(void)
{
    kiln_options options = monitor_options(0);

    memset(told, 0, sizeof(told));
    options.event = on_event;
    options.event_context = told;
    options.log = on_log;
    options.log_level = KILN_LOG_DEBUG;
    return options;
}

static kiln_db *
open_with(const kiln_options *options)
{
    kiln_db *db;

    OK(kiln_open(test_path("db"), options, &db));
    return db;
}

static void
a_checkpoint_begins_and_ends(void)
{
    const struct told *begin = &told[KILN_EVENT_CHECKPOINT_BEGIN];
    const struct told *end = &told[KILN_EVENT_CHECKPOINT_END];
    kiln_options options = listening();
    kiln_db *db = open_with(&options);
    unsigned before = end->count;

    monitor_put(db, "k", "v", 1);
    OK(kiln_checkpoint(db));
    OK(kiln_checkpoint(db)); /* it has nothing to do */
    CHECK(begin->count == before + 1 && end->count == before + 1 && begin->logged && end->logged);
    CHECK_EQ(end->event.txn_id, engine_stat(db).txn_id);
    CHECK_EQ(end->event.bytes, engine_stat(db).checkpoint_last_bytes);
    CHECK(end->event.status == KILN_OK && end->event.ns > 0 && begin->event.bytes > 0);
    OK(kiln_close(db));
}

static void
a_final_failure_is_told_once_and_published(void)
{
    kiln_report report = {.size = sizeof(report)};
    kiln_options options = listening();
    kiln_db *db = open_with(&options);

    monitor_put(db, "k", "v", 1);
    ftk_fault_arm(FTK_FAULT_SYNC, 1, UINT64_MAX);
    CHECK(kiln_checkpoint(db) != KILN_OK);
    ftk_fault_disarm();
    CHECK(kiln_checkpoint(db) != KILN_OK);
    CHECK(told[KILN_EVENT_FAILED].count == 1 && told[KILN_EVENT_FAILED].logged);
    CHECK(told[KILN_EVENT_CHECKPOINT_END].event.status != KILN_OK);
    AWAIT(kiln_report_read(test_path("db"), &report, NULL) == KILN_OK && report.failure != KILN_OK);
    CHECK_HAS(report.failure_text, "injected fault");
    STATUS(kiln_close(db), KILN_FAILED);
    CHECK_HAS(kiln_error_last()->text, "injected fault");
}

static void
an_old_reader_is_told_once_when_it_keeps_something(void)
{
    const struct told *old = &told[KILN_EVENT_READER_OLD];
    kiln_options options = listening();
    kiln_txn *reader;
    kiln_db *db;

    options.flags |= KILN_NO_MONITOR; /* events come all the same */
    db = open_with(&options);
    monitor_put(db, "k", "v", 1);
    reader = engine_begin(db, KILN_READ);
    OK(kiln_txn_label(reader, "export"));
    monitor_looks_pass(db, 8);
    CHECK_EQ(old->count, 0);
    monitor_put(db, "k", "w", 1);
    AWAIT(old->count == 1);
    monitor_looks_pass(db, 3);
    CHECK(old->count == 1 && old->logged && old->event.ns >= 40 * MS);
    CHECK(old->event.txn_id == kiln_txn_id(reader) && old->event.thread == (uint64_t)gettid());
    CHECK_STR(old->name, "export");
    OK(kiln_txn_renew(reader));
    monitor_put(db, "k", "x", 1);
    AWAIT(old->count == 2);
    kiln_txn_abort(reader);
    OK(kiln_close(db));
}

static void
low_space_is_told_once(void)
{
    const struct told *low = &told[KILN_EVENT_SPACE_LOW];
    kiln_options options = listening();
    kiln_db *db;

    options.space_low_bytes = 1;
    db = open_with(&options);
    monitor_looks_pass(db, 3);
    OK(kiln_close(db));
    CHECK_EQ(low->count, 0);
    options.space_low_bytes = UINT64_MAX;
    db = open_with(&options);
    monitor_looks_pass(db, 4);
    OK(kiln_close(db));
    CHECK(low->count == 1 && low->logged && low->event.bytes > 0);
    CHECK_STR(low->name, test_path("db"));
}

static kiln_status
archive(void *context, const char *path)
{
    (void)path;
    ++*(_Atomic unsigned *)context;
    return KILN_OK;
}

static void
each_archived_segment_is_told(void)
{
    static uint8_t value[1 << 20];
    kiln_options options = listening();
    _Atomic unsigned taken = 0;
    kiln_db *db;

    options.archive = archive;
    options.archive_context = &taken;
    db = open_with(&options);
    for (unsigned i = 0; i < 5; i++)
        monitor_put(db, "k", value, sizeof(value));
    OK(kiln_close(db));
    CHECK(taken >= 2 && told[KILN_EVENT_ARCHIVED].count == taken);
    CHECK(told[KILN_EVENT_ARCHIVED].logged && told[KILN_EVENT_ARCHIVED].event.bytes > 0);
    CHECK_HAS(told[KILN_EVENT_ARCHIVED].name, ".rfl");
}

static void
a_failing_archive_shows_with_its_cause(void)
{
    const struct told *failed = &told[KILN_EVENT_ARCHIVE_FAILED];
    kiln_options options = listening();
    kiln_report report = {.size = sizeof(report)};
    kiln_stat stat = {.size = sizeof(stat)};
    char dir[512];
    kiln_owner *owner;
    kiln_db *db;

    snprintf(dir, sizeof(dir), "%s", test_path("vault/archive"));
    options.archive = kiln_archive_to_dir;
    options.archive_context = dir;
    db = open_with(&options);
    CHECK_STATUS(kiln_archive_now(db), KILN_IO);
    CHECK_HAS(kiln_error_last()->text, "vault/archive");
    OK(kiln_owner_open(test_path("db"), UINT32_MAX, &owner));
    OK(kiln_owner_report(owner, &report, &stat));
    kiln_owner_close(owner);
    CHECK(stat.archive_waiting == 1 && stat.archive_failures > 0);
    CHECK_HAS(report.archive_failure_text, "No such file");
    REQUIRE(mkdir(test_path("vault"), 0755) == 0);
    OK(kiln_archive_now(db));
    OK(kiln_report_get(db, &report, &stat));
    CHECK(stat.archive_waiting == 0 && stat.archive_failures == 0);
    CHECK_STR(report.archive_failure_text, "");
    OK(kiln_close(db));
    CHECK(failed->count > 0 && failed->logged && failed->event.status == KILN_NOTFOUND);
    CHECK_HAS(failed->text, "vault/archive");
    CHECK_HAS(failed->name, ".rfl");
}

/* ---- with a clock of the test's own, and no threads ------------------------------------------ */

static uint64_t now_ns;

static uint64_t
now_get(void *context)
{
    (void)context;
    return now_ns;
}

static void
time_pass(void *context, uint64_t ns)
{
    (void)context;
    now_ns += ns;
}

static kiln_db *
open_simulated(const kiln_options *options, struct simdisk **disk_out)
{
    static const struct ftk_clock_ops clock = {now_get, now_get, time_pass};
    kiln_db *db;

    now_ns = UINT64_C(1000000) * MS;
    ftk_clock_use(&clock, NULL);
    *disk_out = simdisk_new(NULL);
    OK(engine_try_open(*disk_out, options, &db));
    return db;
}

static void
throttling_begins_and_ends_once_for_a_stretch(void)
{
    const struct told *begin = &told[KILN_EVENT_THROTTLE_BEGIN];
    const struct told *end = &told[KILN_EVENT_THROTTLE_END];
    static struct monitor_page page;
    kiln_options options = listening();
    struct monitor_watch watch;
    struct simdisk *disk;
    kiln_db *db = open_simulated(&options, &disk);

    monitor__watch_init(&watch, db);
    for (unsigned look = 0; look < 30; look++, now_ns += 100 * MS) {
        if (look == 3 || look == 4 || look == 10)
            page.stat.throttle_ns += 7;
        monitor__watch_look(&watch, db, &page, 0);
        CHECK_MSG(begin->count == (look >= 3) && end->count == (look >= 20), "look %u", look);
    }
    CHECK(end->event.ns == 21 && begin->logged && end->logged);
    page.stat.throttle_ns += 5;
    monitor__watch_look(&watch, db, &page, 0);
    monitor__watch_end(&watch, db);
    CHECK(begin->count == 2 && end->count == 2 && end->event.ns == 5);
    engine_end(disk, db);
    ftk_clock_use(NULL, NULL);
}

static kiln_txn *
taking(kiln_db *db, uint32_t kind, uint64_t ms)
{
    kiln_txn *txn = engine_begin(db, kind);

    now_ns += ms * MS;
    return txn;
}

static void
a_slow_transaction_is_told_with_its_waits(void)
{
    const struct told *slow = &told[KILN_EVENT_SLOW_TXN];
    kiln_options options = listening();
    struct simdisk *disk;
    kiln_txn *txn;
    kiln_db *db;

    options.slow_txn_ms = 20;
    db = open_simulated(&options, &disk);
    ftk_stall_add(&db->stalls, FTK_STALL_READ, 1 * MS); /* before it began */
    OK(kiln_txn_commit(taking(db, KILN_WRITE, 19)));
    OK(kiln_txn_commit(taking(db, KILN_READ, 50)));
    CHECK_EQ(slow->count, 0);
    txn = taking(db, KILN_WRITE, 20);
    OK(kiln_txn_label(txn, "import"));
    engine_put(txn, engine_coll(txn, "c"), "k", "v");
    ftk_stall_add(&db->stalls, FTK_STALL_READ, 15 * MS);
    OK(kiln_txn_commit(txn));
    CHECK(slow->count == 1 && slow->logged && slow->event.status == KILN_OK);
    CHECK(slow->event.ns == 20 * MS && slow->event.txn_id == engine_stat(db).txn_id);
    CHECK_EQ(slow->event.wait_ns[KILN_STALL_READ], 15 * MS);
    CHECK_STR(slow->name, "import");
    CHECK_HAS(slow->text, kiln_stall_text(KILN_STALL_READ));

    for (unsigned i = 0; i < 25; i++) /* all within one second */
        kiln_txn_abort(taking(db, KILN_WRITE, 20));
    CHECK(slow->count == 10 && slow->event.status == KILN_CANCELED && slow->name[0] == 0);
    kiln_txn_abort(taking(db, KILN_WRITE, 1000));
    CHECK(slow->count == 11 && slow->event.untold == 16);
    engine_end(disk, db);
    ftk_clock_use(NULL, NULL);
}

TEST_MAIN("monitor_events", TEST(a_checkpoint_begins_and_ends),
          TEST(a_final_failure_is_told_once_and_published),
          TEST(an_old_reader_is_told_once_when_it_keeps_something), TEST(low_space_is_told_once),
          TEST(each_archived_segment_is_told), TEST(a_failing_archive_shows_with_its_cause),
          TEST(throttling_begins_and_ends_once_for_a_stretch),
          TEST(a_slow_transaction_is_told_with_its_waits))
