/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_requests.c -- commands meet processes that come and go. */
#include "engine/open/passing.h"
#include "kiln_monitor.h"
#include "tests/unit/engine/share/share_testing.h"

static kiln_status
request_try(kiln_status (*request)(kiln_owner *owner), uint32_t timeout_ms)
{
    kiln_owner *client;
    kiln_status status;

    MUST(kiln_owner_open(path, timeout_ms, &client));
    status = request(client);
    kiln_owner_close(client);
    return status;
}

static void *
compaction_request(void *context)
{
    struct job *job = context;

    job->status = request_try(kiln_owner_compact, PATIENCE_MS);
    return NULL;
}

/* The open transaction delays the compaction, and makes the close fail after it has stopped it. */
static void
a_compaction_outlasts_the_close_of_a_shared_owner(void)
{
    struct job job = {0};
    const struct tenure *tenure;
    uint64_t begun;
    kiln_txn *txn;
    kiln_db *db;

    case_begin();
    db = open_owner();
    STORE(db, 1, 1);
    txn = begin(db, KILN_WRITE);
    tenure = atomic_load(&db->guest->tenure);
    begun = atomic_load(&tenure->begun);
    INSIST(pthread_create(&job.thread, NULL, compaction_request, &job) == 0);
    AWAIT(atomic_load(&tenure->begun) > begun);
    GIVES(kiln_close(db), KILN_STATE);
    kiln_txn_abort(txn);
    CHECK_EQ(job_join(&job), KILN_OK);
    MUST(kiln_close(db));
    files_check(1, 1);
}

static void
a_timeout_names_the_stopped_owner(void)
{
    char name[32];
    pid_t child;

    case_begin();
    child = owner_start();
    MUST(request_try(kiln_owner_checkpoint, PATIENCE_MS));
    child_stop(child);
    GIVES(request_try(kiln_owner_checkpoint, 20), KILN_TIMEOUT);
    (void)snprintf(name, sizeof(name), "process %d ", (int)child);
    CHECK(strstr(kiln_error_last()->text, name) != NULL);
    child_kill(child);
}

/* The open of kiln stat.  An open that is refused gives up within 20 ms. */
static void
a_writer_waits_for_a_passing_reader(void)
{
    struct ftk_file *notice;
    kiln_db *db, *reader;
    struct job job;

    case_begin();
    MUST(kiln_close(open_owner()));
    notice = passing_announce(path);
    reader = open_with(KILN_OPEN_READONLY);
    db = open_guest(0);
    job_start(&job, db, 1, 1, 8);
    usleep(200000);
    MUST(kiln_close(reader));
    passing_end(notice);
    CHECK_EQ(job_join(&job), KILN_OK);
    MUST(kiln_close(db));
    files_check(1, 1);
}

TEST_MAIN("share_requests", TEST(a_compaction_outlasts_the_close_of_a_shared_owner),
          TEST(a_timeout_names_the_stopped_owner), TEST(a_writer_waits_for_a_passing_reader))
