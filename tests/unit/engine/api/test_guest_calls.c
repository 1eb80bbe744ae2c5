/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/api/test_guest_calls.c -- every call that takes a kiln_db, on a shared handle.
 *
 * The calls of the client, SQL and cluster libraries are built on these.
 */
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/changes/changes.h"
#include "kiln_backup.h"
#include "kiln_monitor.h"
#include "kiln_rescue.h"
#include "kiln_schema.h"
#include "tests/unit/engine/api/guest_testing.h"

enum { PEOPLE = 200 };

struct scene {
    kiln_db *db;
    struct people people;
    uint64_t count;   /* of the counter */
    kiln_index index; /* it was defined last, in the background */
    unsigned names;
    uint64_t told, done, total; /* by the progress callback */
    bool cancels;
};

static char archive_dir[1024];

static const char *
path_new(struct scene *scene)
{
    char name[32];

    (void)snprintf(name, sizeof(name), "file%u", scene->names++);
    return test_path(name);
}

static int
progress(void *context, uint64_t done, uint64_t total)
{
    struct scene *scene = context;

    CHECK(done <= total);
    scene->told++;
    scene->done = done;
    scene->total = total;
    return scene->cancels;
}

static uint64_t
counter_in(const char *path)
{
    kiln_db *db = db_open_with(path, 0);
    const uint64_t count = counter_of(db);

    records_close(db);
    return count;
}

static kiln_db *
archiving_open(uint32_t flags)
{
    kiln_options options = shared_options(KILN_SHARED | flags);
    kiln_db *db = NULL;

    (void)snprintf(archive_dir, sizeof(archive_dir), "%s", test_path("archive"));
    if (!(flags & KILN_OPEN_READONLY)) {
        options.archive = kiln_archive_to_dir;
        options.archive_context = archive_dir;
    }
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static kiln_db *
owner_create(struct scene *scene, uint32_t flags)
{
    kiln_db *db = archiving_open(KILN_CREATE | flags);
    kiln_txn *txn = records_begin(db, KILN_WRITE);

    scene->people = people_define(txn);
    for (int i = 0; i < PEOPLE; i++)
        (void)person_add(txn, &scene->people, "a", "b", i);
    OK(kiln_txn_commit(txn));
    return db;
}

/* Leave a commit that no checkpoint has, and a task. */
static void
work_leave(struct scene *scene, kiln_db *writer)
{
    kiln_txn *txn = records_begin(writer, KILN_WRITE);
    char name[32];

    if (scene->index != 0)
        OK(kiln_index_drop(txn, scene->index));
    (void)snprintf(name, sizeof(name), "index%u", scene->names++);
    scene->index =
        index_on(txn, name, scene->people.container, &scene->people.age, 1, KILN_BACKGROUND);
    OK(kiln_txn_commit(txn));
    scene->count = counter_increment(writer);
}

static void
index_check(const struct scene *scene)
{
    kiln_txn *txn = records_begin(scene->db, KILN_READ);
    kiln_index_info info = {.size = sizeof(info)};

    OK(kiln_index_describe(txn, scene->index, &info));
    CHECK_EQ(info.state, KILN_INDEX_READY);
    kiln_txn_abort(txn);
}

/* ---- the calls: each returns its status, and checks its result if it has succeeded ---- */

static kiln_status
call_begin(struct scene *scene)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *txn;
    kiln_status status;

    options.kind = KILN_READ;
    status = kiln_txn_begin_with(scene->db, &options, &txn);
    if (status == KILN_OK)
        CHECK_EQ(counter_get(txn), scene->count);
    kiln_txn_abort(txn);
    return status;
}

static kiln_status
call_checkpoint(struct scene *scene)
{
    const kiln_status status = kiln_checkpoint(scene->db);

    if (status == KILN_OK) {
        kiln_db *secondary = db_open_with(test_path("db"), KILN_SECONDARY);

        CHECK_EQ(counter_of(secondary), scene->count);
        OK(kiln_close(secondary));
    }
    return status;
}

static kiln_status
call_refresh(struct scene *scene)
{
    CHECK_HAS(kiln_rfl_dir(scene->db), "rfl");
    return kiln_refresh(scene->db);
}

static kiln_status
call_warm(struct scene *scene)
{
    return kiln_warm(scene->db, 0, progress, scene);
}

static kiln_status
call_settle(struct scene *scene)
{
    return kiln_settle(scene->db, progress, scene);
}

static kiln_status
call_compact(struct scene *scene)
{
    const kiln_status status = kiln_compact(scene->db, progress, scene);

    CHECK(status != KILN_OK || (scene->told > 0 && scene->done == scene->total));
    return status;
}

static kiln_status
call_erase(struct scene *scene)
{
    const kiln_status status = kiln_erase(scene->db, progress, scene);

    CHECK(status != KILN_OK || (scene->told > 0 && scene->done == scene->total));
    return status;
}

static kiln_status
call_commit_wait(struct scene *scene)
{
    return kiln_commit_wait(scene->db, 1, 0, NULL);
}

static kiln_status
backup_take(kiln_db *db, const char *path, const kiln_backup_info *since, kiln_backup_info *info)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.path = path;
    options.since = since;
    kiln_backup_info_init(info);
    return kiln_backup(db, &options, info);
}

static kiln_status
call_backup(struct scene *scene)
{
    const char *paths[] = {path_new(scene), path_new(scene)}, *restored = path_new(scene);
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_info full, later;
    const kiln_status status = backup_take(scene->db, paths[0], NULL, &full);

    if (status != KILN_OK)
        return status;
    OK(backup_take(scene->db, paths[1], &full, &later));
    options.paths = paths;
    options.count = 2;
    OK(kiln_restore(restored, &options, NULL));
    CHECK_EQ(counter_in(restored), scene->count);
    return status;
}

static kiln_status
call_archive_now(struct scene *scene)
{
    const kiln_status status = kiln_archive_now(scene->db);

    CHECK(status != KILN_OK || access(archive_dir, F_OK) == 0);
    return status;
}

static kiln_status
call_check(struct scene *scene)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;

    options.finding = records_finding;
    return kiln_check(scene->db, &options);
}

static kiln_status
call_stat(struct scene *scene)
{
    kiln_stat stat = {.size = sizeof(stat)};
    const kiln_status status = kiln_stat_get(scene->db, &stat);

    CHECK(status != KILN_OK || (stat.page_bytes == 4096 && stat.file_bytes > 0 && stat.txn_id > 0));
    return status;
}

static kiln_status
call_report(struct scene *scene)
{
    kiln_report report = {.size = sizeof(report)};
    const kiln_status status = kiln_report_get(scene->db, &report, NULL);

    if (status == KILN_OK)
        CHECK_STR(report.rfl_dir, kiln_rfl_dir(scene->db));
    return status;
}

static kiln_status
call_copy(struct scene *scene)
{
    const char *path = path_new(scene);
    const kiln_status status = kiln_copy(scene->db, path, NULL);

    if (status == KILN_OK)
        CHECK_EQ(counter_in(path), scene->count);
    return status;
}

static kiln_status
call_tasks_step(struct scene *scene)
{
    kiln_status status = KILN_OK;
    bool more = true;

    for (int i = 0; i < 10000 && more && status == KILN_OK; i++)
        status = kiln_tasks_step(scene->db, 64, &more);
    if (status == KILN_OK) {
        CHECK(!more);
        index_check(scene);
    }
    return status;
}

static kiln_status
call_tasks_wait(struct scene *scene)
{
    const kiln_status status = kiln_tasks_wait(scene->db, PATIENCE_MS);

    if (status == KILN_OK)
        index_check(scene);
    return status;
}

static kiln_status
call_index_wait(struct scene *scene)
{
    const kiln_status status =
        kiln_index_wait(scene->db, scene->index, PATIENCE_MS, progress, scene);

    if (status == KILN_OK)
        index_check(scene);
    return status;
}

static const struct call {
    const char *name;
    kiln_status (*run)(struct scene *scene);
    bool writes;
} calls[] = {
    {"kiln_txn_begin_with", call_begin, false}, {"kiln_checkpoint", call_checkpoint, true},
    {"kiln_refresh", call_refresh, false},      {"kiln_warm", call_warm, false},
    {"kiln_settle", call_settle, true},         {"kiln_compact", call_compact, true},
    {"kiln_erase", call_erase, true},           {"kiln_commit_wait", call_commit_wait, false},
    {"kiln_backup", call_backup, false},        {"kiln_archive_now", call_archive_now, true},
    {"kiln_check", call_check, false},          {"kiln_stat_get", call_stat, false},
    {"kiln_report_get", call_report, false},    {"kiln_copy", call_copy, false},
    {"kiln_tasks_step", call_tasks_step, true}, {"kiln_tasks_wait", call_tasks_wait, true},
    {"kiln_index_wait", call_index_wait, true},
};
#define CALLS_END (calls + sizeof(calls) / sizeof(calls[0]))

static void
call_expect(const struct call *call, struct scene *scene)
{
    const kiln_status wanted = call->writes && scene->db->read_only ? KILN_READONLY : KILN_OK;
    kiln_status status;

    scene->told = 0;
    status = call->run(scene);
    CHECK_MSG(status == wanted, "%s: %d: %s", call->name, status, kiln_error_last()->text);
    if (status != KILN_OK)
        CHECK_EQ(kiln_db_error(scene->db)->status, status);
}

/* ---- cases ---- */

static void
calls_with_an_owner(uint32_t owner_flags, uint32_t guest_flags)
{
    struct scene scene = {0};
    kiln_db *owner = owner_create(&scene, owner_flags);

    scene.db = guest_open_with(KILN_MANUAL_TASKS | guest_flags); /* so the owner archives */
    for (const struct call *call = calls; call < CALLS_END; call++) {
        work_leave(&scene, scene.db->read_only ? owner : scene.db);
        call_expect(call, &scene);
    }
    CHECK(!ownership_is_held(scene.db->guest));
    CHECK_EQ(kiln_db_error(owner)->status, KILN_OK);
    OK(kiln_close(scene.db));
    records_close(owner);
}

static void
calls_work_in_a_guest(void)
{
    calls_with_an_owner(0, 0);
}

static void
calls_work_if_the_owner_has_no_thread_for_tasks(void)
{
    calls_with_an_owner(KILN_MANUAL_TASKS, 0);
}

static void
calls_read_in_a_read_only_guest(void)
{
    calls_with_an_owner(KILN_MANUAL_TASKS, KILN_OPEN_READONLY);
}

/* Each call is made by a guest whose owner has just left, and again after a takeover. */
static void
calls_work_without_an_owner_and_after_a_takeover(void)
{
    struct scene scene = {0};
    kiln_db *owner = owner_create(&scene, KILN_MANUAL_TASKS);

    for (const struct call *call = calls; call < CALLS_END; call++) {
        scene.db = archiving_open(KILN_MANUAL_TASKS);
        work_leave(&scene, owner);
        OK(kiln_close(owner));
        call_expect(call, &scene);
        work_leave(&scene, scene.db);
        CHECK(ownership_is_held(scene.db->guest));
        call_expect(call, &scene);
        owner = scene.db;
    }
    records_close(owner);
}

static void
calls_read_in_a_read_only_guest_that_is_alone(void)
{
    for (int has_ring = 0; has_ring < 2; has_ring++) {
        static struct scene scene;
        kiln_db *owner =
            has_ring ? archiving_open(KILN_MANUAL_TASKS) : owner_create(&scene, KILN_MANUAL_TASKS);

        work_leave(&scene, owner);
        scene.db = has_ring ? archiving_open(KILN_OPEN_READONLY | KILN_MANUAL_TASKS) : NULL;
        OK(kiln_close(owner));
        if (!has_ring)
            scene.db = archiving_open(KILN_OPEN_READONLY | KILN_MANUAL_TASKS);
        for (const struct call *call = calls; call < CALLS_END; call++) {
            call_expect(call, &scene);
        }
        OK(kiln_close(scene.db));
    }
}

static bool
is_refused_as_forked(const char *name, kiln_db *db, kiln_status status)
{
    if (status == KILN_STATE && strstr(kiln_error_last()->text, "forked") != NULL &&
        strstr(kiln_db_error(db)->text, "forked") != NULL)
        return true;
    (void)fprintf(stderr, "%s: %d: %s\n", name, status, kiln_error_last()->text);
    return false;
}

static void
child_is_refused(struct scene *scene)
{
    pid_t child;
    int status;

    (void)fflush(NULL);
    child = fork();
    if (child == 0) {
        bool refused = is_refused_as_forked("kiln_close", scene->db, kiln_close(scene->db));

        for (const struct call *call = calls; call < CALLS_END; call++) {
            refused &= is_refused_as_forked(call->name, scene->db, call->run(scene));
        }
        _exit(!refused);
    }
    REQUIRE(waitpid(child, &status, 0) == child);
    CHECK_EQ(status, 0);
}

static void
calls_are_refused_in_a_forked_child(void)
{
    struct scene scene = {0};
    kiln_db *owner = owner_create(&scene, 0), *guest = archiving_open(0);

    scene.db = guest_open_with(KILN_OPEN_READONLY);
    child_is_refused(&scene);
    OK(kiln_close(scene.db));
    scene.db = owner;
    child_is_refused(&scene);
    scene.db = guest;
    child_is_refused(&scene);
    OK(kiln_close(owner));
    (void)counter_increment(guest);
    child_is_refused(&scene);
    records_close(guest);
}

static off_t
file_bytes(void)
{
    struct stat about;

    REQUIRE(stat(test_path("db/data.kdb"), &about) == 0);
    return about.st_size;
}

static void
compaction_of_a_guest_can_be_canceled_and_shrinks_the_file(void)
{
    kiln_db *owner = db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE);
    struct scene scene = {.db = guest_open_with(0), .cancels = true};
    off_t before;

    garbage_make(scene.db);
    before = file_bytes();
    STATUS(kiln_compact(scene.db, progress, &scene), KILN_CANCELED);
    STATUS(kiln_archive_now(scene.db), KILN_STATE);
    CHECK_HAS(kiln_db_error(scene.db)->text, "archive");
    CHECK_EQ(counter_of(scene.db), 0); /* so the guest has a checkpoint of its own in use */
    OK(kiln_compact(scene.db, NULL, NULL));
    CHECK_MSG(file_bytes() < before / 2, "%lld of %lld", (long long)file_bytes(),
              (long long)before);
    records_close(scene.db);
    records_close(owner);
}

static void
stopped_owner_delays_no_report_and_its_death_ends_no_job(void)
{
    struct scene scene = {0};
    int ready[2], status;
    pid_t child;
    char byte;

    OK(kiln_close(owner_create(&scene, 0)));
    REQUIRE(pipe(ready) == 0);
    (void)fflush(NULL);
    child = fork();
    if (child == 0) {
        if (ownership_acquire(archiving_open(KILN_MANUAL_TASKS)->guest) == FTK_OK &&
            write(ready[1], "", 1) == 1)
            (void)sleep(PATIENCE_MS / 1000);
        _exit(1);
    }
    REQUIRE(close(ready[1]) == 0 && read(ready[0], &byte, 1) == 1 && close(ready[0]) == 0);
    scene.db = archiving_open(0);
    work_leave(&scene, scene.db);
    REQUIRE(kill(child, SIGSTOP) == 0 && waitpid(child, &status, WUNTRACED) == child);
    CHECK_OK(call_stat(&scene));
    CHECK_OK(call_check(&scene));
    STATUS(kiln_tasks_wait(scene.db, 30), KILN_TIMEOUT);
    REQUIRE(kill(child, SIGKILL) == 0);
    CHECK_OK(call_checkpoint(&scene));
    CHECK_OK(call_index_wait(&scene));
    REQUIRE(waitpid(child, &status, 0) == child);
    records_close(scene.db);
}

/* Aborts in the owner use up numbers of snapshots, which so run ahead of kiln_txn_id. */
static void
restore_reaches_the_id_that_a_reader_saw(void)
{
    enum { COMMITS = 6, ABORTS = 3 };

    for (int archives = 0; archives < 2; archives++) {
        static struct scene scene;
        kiln_db *owner =
            archives ? archiving_open(0) : db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE);
        kiln_db *guest = guest_open_with(0);
        const char *backup = path_new(&scene);
        kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
        uint64_t ids[COMMITS], counts[COMMITS];
        kiln_backup_info info;

        for (int i = 0; i < COMMITS; i++) {
            for (int j = 0; j < ABORTS; j++)
                kiln_txn_abort(records_begin(owner, KILN_WRITE));
            counts[i] = counter_increment(i % 2 ? owner : guest);
            ids[i] = newest_id(guest);
            if (i == 1)
                OK(backup_take(guest, backup, NULL, &info));
        }
        if (archives)
            OK(kiln_archive_now(guest));
        options.paths = &backup;
        options.count = 1;
        options.target = KILN_RESTORE_TXN;
        options.archive_dir = archives ? archive_dir : NULL;
        options.lost_rfl_dir = archives ? NULL : kiln_rfl_dir(owner);
        for (int i = 0; i < COMMITS; i++) {
            const char *path = path_new(&scene);

            options.target_value = ids[i];
            REQUIRE_STATUS(kiln_restore(path, &options, NULL), i == 0 ? KILN_NOTFOUND : KILN_OK);
            if (i > 0)
                CHECK_EQ(counter_in(path), counts[i]);
        }
        OK(kiln_close(guest));
        OK(kiln_close(owner));
    }
}

static void
idle_guest_runs_the_tasks_that_an_owner_has_left(void)
{
    struct scene scene = {0};
    kiln_db *owner = owner_create(&scene, KILN_MANUAL_TASKS);

    scene.db = archiving_open(0);
    work_leave(&scene, owner);
    OK(kiln_close(owner));
    for (unsigned ms = 0; ms < PATIENCE_MS && !ownership_is_held(scene.db->guest); ms++)
        (void)usleep(1000);
    REQUIRE(ownership_is_held(scene.db->guest));
    CHECK_OK(call_index_wait(&scene));
    records_close(scene.db);
}

static void
commit_of_a_guest_has_no_token(void)
{
    kiln_db *owner = db_open_with(test_path("db"), KILN_SHARED | KILN_CREATE);
    kiln_db *guest = guest_open_with(0);
    kiln_txn *txn = records_begin(guest, KILN_WRITE);
    uint64_t term, sequence;
    kiln_coll coll;

    OK(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
    OK(changes_commit(txn, &term, &sequence));
    CHECK_EQ(term, 0);
    CHECK_EQ(sequence, 0);
    OK(kiln_close(guest));
    OK(kiln_close(owner));
}

TEST_MAIN("guest_calls", TEST(idle_guest_runs_the_tasks_that_an_owner_has_left),
          TEST(commit_of_a_guest_has_no_token), TEST(calls_work_in_a_guest),
          TEST(calls_work_if_the_owner_has_no_thread_for_tasks),
          TEST(calls_read_in_a_read_only_guest),
          TEST(calls_work_without_an_owner_and_after_a_takeover),
          TEST(calls_read_in_a_read_only_guest_that_is_alone),
          TEST(calls_are_refused_in_a_forked_child),
          TEST(compaction_of_a_guest_can_be_canceled_and_shrinks_the_file),
          TEST(stopped_owner_delays_no_report_and_its_death_ends_no_job),
          TEST(restore_reaches_the_id_that_a_reader_saw))
