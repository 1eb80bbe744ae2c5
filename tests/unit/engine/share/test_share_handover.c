/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_handover.c -- handovers that are slow, stopped or forced. */
#include <sys/resource.h>

#include "engine/share/hosting.h"
#include "ftk/clock.h"
#include "tests/unit/engine/share/share_testing.h"

static bool
is_in_state(kiln_db *db, enum tenure_state state)
{
    const struct tenure *tenure = atomic_load(&db->guest->tenure);

    return tenure != NULL && atomic_load(&tenure->state) == state;
}

/* A call that runs in a thread. */
struct call {
    kiln_db *db;
    uint32_t timeout_ms;
    pthread_t thread;
    _Atomic bool done;
    kiln_status status;
    char text[FTK_ERROR_TEXT_MAX];
};

static void *
call_end(struct call *call, kiln_status status)
{
    call->status = status;
    (void)snprintf(call->text, sizeof(call->text), "%s", kiln_error_last()->text);
    atomic_store(&call->done, true);
    return NULL;
}

static void *
commit_run(void *context)
{
    struct call *call = context;
    kiln_txn *txn;
    const kiln_status status = write_try(call->db, KILN_FULL, call->timeout_ms, &txn);

    if (status != KILN_OK)
        return call_end(call, status);
    MUST(put_try(txn, 2, 2, 8));
    return call_end(call, kiln_txn_commit(txn));
}

static void *
close_run(void *context)
{
    struct call *call = context;

    return call_end(call, kiln_close(call->db));
}

static void
call_start(struct call *call, void *(*run)(void *), kiln_db *db, uint32_t timeout_ms)
{
    *call = (struct call){.db = db, .timeout_ms = timeout_ms};
    INSIST(pthread_create(&call->thread, NULL, run, call) == 0);
}

static kiln_status
call_join(struct call *call)
{
    AWAIT(atomic_load(&call->done));
    INSIST(pthread_join(call->thread, NULL) == 0);
    return call->status;
}

/* In the place of an owner that cannot get that far. */
static void
next_commit_take(kiln_db *guest)
{
    struct ring_shared *shared = ring_of(guest);

    AWAIT(atomic_load(&shared->head) > atomic_load(&shared->published));
    INSIST(ring_take(&guest->guest->ring, atomic_load(&shared->head)));
}

/* ---- slow and stopped processes ---- */

/* The host's mutex stands for a large commit, which takes long to apply. */
static void
slow_commit_check(bool closes)
{
    struct call commit, closing;
    kiln_db *owner, *guest;
    struct host *host;
    uint64_t pulse;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(owner, 1, 1);
    host = owner_db(owner)->host;
    ftk_mutex_lock(&host->mutex);
    call_start(&commit, commit_run, guest, 500);
    next_commit_take(guest);
    if (closes)
        call_start(&closing, close_run, owner, 0);
    else
        ownership_ask(guest->guest);
    AWAIT(atomic_load(&host->ending));
    pulse = atomic_load(&ring_of(guest)->pulse);
    AWAIT(atomic_load(&commit.done) || atomic_load(&ring_of(guest)->pulse) >= pulse + 3);
    ftk_mutex_unlock(&host->mutex);
    MUST(call_join(&commit));
    MUST(closes ? call_join(&closing) : kiln_close(owner));
    MUST(kiln_close(guest));
    files_check(2, 2);
}

static void
an_owner_that_leaves_does_not_count_as_stopped(void)
{
    slow_commit_check(false);
}

static void
nor_does_one_that_closes(void)
{
    slow_commit_check(true);
}

static void
lock_holder_body(void)
{
    struct ftk_file *lock;
    struct ftk_dir *dir;

    AWAIT(*stage == 2);
    MUST(ftk_dir_open(ftk_disk_native(), path, &dir));
    MUST(ftk_file_open_in(dir, "lock", FTK_OPEN_LOCKABLE, &lock));
    AWAIT(ftk_file_lock(lock, true) == FTK_OK);
    stay(3);
}

/* The kernel's list of locks may skip the holder while other locks change. */
static bool
names_holder(const struct call *call, pid_t holder)
{
    char named[32];

    (void)snprintf(named, sizeof(named), "by process %d", (int)holder);
    return strstr(call->text, named) != NULL || strstr(call->text, "already in use") != NULL;
}

/* The holder of the lock stands for a successor that is stopped during its open. */
static void
no_call_waits_for_ever_for_a_stopped_successor(void)
{
    struct call commit, closing;
    kiln_db *guest, *lazy;
    pid_t owner, holder;
    kiln_txn *txn;

    case_begin();
    owner = owner_start();
    holder = child_start(lock_holder_body);
    guest = open_guest(0);
    lazy = open_guest(0);
    ftk_job_stop(&guest->guest->keeper);
    ftk_job_stop(&lazy->guest->keeper);
    MUST(store_try(lazy, 3, 3, 8, KILN_LAZY));
    child_kill(owner);
    *stage = 2;
    AWAIT(*stage == 3);
    call_start(&closing, close_run, lazy, 0);
    call_start(&commit, commit_run, guest, 50);
    next_commit_take(guest);
    GIVES(call_join(&commit), KILN_IN_DOUBT);
    GIVES(call_join(&closing), KILN_TIMEOUT);
    INSIST(names_holder(&commit, holder) && names_holder(&closing, holder));
    child_kill(holder);
    txn = begin(guest, KILN_READ);
    INSIST(get(txn, 2) == 2 && get(txn, 3) == 3);
    kiln_txn_abort(txn);
    MUST(kiln_close(guest));
    files_check(2, 2);
}

static _Atomic bool archive_entered, archive_released;

static kiln_status
slow_archive(void *context, const char *segment)
{
    (void)context;
    (void)segment;
    atomic_store(&archive_entered, true);
    AWAIT(atomic_load(&archive_released));
    return KILN_OK;
}

/* The owner's last commit fills a segment, so only the checkpoint of the handover releases it. */
static void
a_slow_archive_holds_up_no_writer_at_a_handover(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_db *owner, *guest;
    struct call commit;
    kiln_txn *txn;

    case_begin();
    options.archive = slow_archive;
    MUST(kiln_open(path, &options, &owner));
    guest = open_guest(0);
    MUST(store_try(owner, 1, 1, LARGE_BYTES, KILN_OS));
    txn = begin(owner, KILN_WRITE);
    MUST(put_try(txn, 1, 2, LARGE_BYTES));
    ownership_ask(guest->guest);
    AWAIT(!is_in_state(owner, TENURE_DORMANT));
    AWAIT(is_in_state(owner, TENURE_DORMANT)); /* it is waiting for the writer */
    MUST(kiln_txn_commit(txn));
    AWAIT(atomic_load(&archive_entered));
    call_start(&commit, commit_run, guest, 5000);
    const kiln_status status = call_join(&commit);

    atomic_store(&archive_released, true);
    MUST(status);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* ---- the close of a dormant owner ---- */

static void *
gets_run(void *context)
{
    _Atomic bool *ending = context;
    kiln_owner *client;
    kiln_slice value;
    uint8_t name[8];

    ftk_put_be64(name, 1);
    MUST(kiln_owner_open(path, 1000, &client));
    while (!atomic_load(ending))
        (void)kiln_owner_get(client, "pairs", name, sizeof(name), &value);
    kiln_owner_close(client);
    return NULL;
}

static void
the_get_of_a_client_does_not_fail_a_close(void)
{
    case_begin();
    ownership_pace_set(OWNERSHIP_RESTLESS);
    for (unsigned round = 0; round < 8; round++) {
        kiln_db *db = open_with(KILN_SHARED | KILN_CREATE), *dormant;
        const uint64_t until_ns = ftk_clock_ns() + 2000 * RING_MS;
        _Atomic bool ending = false;
        pthread_t thread;

        MUST(store_try(db, 1, 1, KILN_OWNER_VALUE_MAX, KILN_OS));
        AWAIT(is_in_state(db, TENURE_DORMANT));
        dormant = owner_db(db);
        INSIST(pthread_create(&thread, NULL, gets_run, &ending) == 0);
        while (atomic_load(&dormant->open_txns) == 0 && ftk_clock_ns() < until_ns)
            usleep(50);
        const kiln_status status = kiln_close(db);

        atomic_store(&ending, true);
        INSIST(pthread_join(thread, NULL) == 0);
        MUST(status);
    }
}

/* ---- failed writes ---- */

static void
writes_fail(bool fail)
{
    struct rlimit limit;

    INSIST(signal(SIGXFSZ, SIG_IGN) != SIG_ERR && getrlimit(RLIMIT_FSIZE, &limit) == 0);
    limit.rlim_cur = fail ? 4096 : limit.rlim_max;
    INSIST(setrlimit(RLIMIT_FSIZE, &limit) == 0);
}

/* Its lazy commits stay in memory.  Key 1 has the number 1. */
static kiln_db *
lazy_owner_open(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_db *db;

    options.lazy_ms = 10 * PATIENCE_MS;
    MUST(kiln_open(path, &options, &db));
    MUST(store_try(db, 1, 1, 20000, KILN_FULL));
    return db;
}

static void
doubt_body(void)
{
    kiln_db *dbs[2] = {lazy_owner_open(), open_guest(0)};
    unsigned doubts = 0;

    for (uint64_t key = 2; key < 6; key++) {
        kiln_db *owner = dbs[is_owner(dbs[1])], *looker = dbs[is_owner(dbs[1]) ^ (key % 2)];

        writes_fail(true);
        const kiln_status status = store_try(owner, key, key, 8, KILN_FULL);

        writes_fail(false);
        const uint64_t seen = load(looker, key);

        /* An owner that has become idle fails earlier, as it resumes, and commits nothing. */
        INSIST(status == KILN_FAILED || (status != KILN_OK && seen == 0));
        doubts += status == KILN_FAILED;
        STORE(looker, 0, key);
        INSIST(load(owner, key) == seen);
    }
    INSIST(doubts > 0);
    MUST(kiln_close(dbs[0]));
    MUST(kiln_close(dbs[1]));
}

/* A program looks for its commit before it repeats it. */
static void
a_read_shows_the_outcome_of_a_commit_in_doubt(void)
{
    case_begin();
    child_join(child_start(doubt_body));
}

static void
refusal_body(void)
{
    kiln_db *db = lazy_owner_open();
    struct rfl_log *log = owner_db(db)->log;
    kiln_txn *txn;

    host_jobs_stop(owner_db(db)->host); /* it would write the lazy commit within a second */
    MUST(store_try(db, 2, 2, 8, KILN_LAZY));
    txn = begin(db, KILN_WRITE);
    MUST(put_try(txn, 3, 3, 8));
    writes_fail(true);
    INSIST(rfl_commit(log, rfl_lsn_end(log), RFL_FULL) != FTK_OK); /* as the flusher would */
    writes_fail(false);
    GIVES(kiln_txn_commit(txn), KILN_FAILED);
    STORE(db, 4, 4);
    INSIST(load(db, 2) == 2 && load(db, 3) == 0);
    MUST(kiln_close(db));
}

static void
a_commit_that_a_failed_log_refuses_never_appears(void)
{
    case_begin();
    child_join(child_start(refusal_body));
    files_check(3, 0);
}

/* Key 2 is in a lazy commit that only the ring has. */
static void
lazy_commit_strand(kiln_db *db)
{
    ftk_job_stop(&db->guest->keeper);
    host_jobs_stop(owner_db(db)->host); /* it would write the commit within a second */
    MUST(store_try(db, 2, 2, 8, KILN_LAZY));
    writes_fail(true);
    INSIST(kiln_checkpoint(db) != KILN_OK);
    (void)ownership_review(db->guest);
    INSIST(!is_owner(db));
}

static void
lasting_failure_body(void)
{
    kiln_db *db = lazy_owner_open();

    lazy_commit_strand(db);
    INSIST(kiln_close(db) != KILN_OK);
}

static void
a_close_reports_lazy_commits_that_it_cannot_save(void)
{
    case_begin();
    child_join(child_start(lasting_failure_body));
}

static void
passing_failure_body(void)
{
    kiln_db *db = lazy_owner_open(), *reader = open_guest(KILN_OPEN_READONLY);

    lazy_commit_strand(db);
    writes_fail(false);
    MUST(kiln_close(db));
    MUST(kiln_close(reader));
}

static void
a_close_saves_the_lazy_commits_of_its_failed_tenure(void)
{
    case_begin();
    child_join(child_start(passing_failure_body));
    files_check(2, 2);
}

static void
lazy_victim_body(void)
{
    kiln_db *db = lazy_owner_open();

    *stage = 1;
    AWAIT(*stage == 2);
    host_jobs_stop(owner_db(db)->host); /* it would write the commit within a second */
    MUST(store_try(db, 2, 2, 8, KILN_LAZY));
    stay(3);
}

/* The process that stays cannot write. */
static void
a_close_saves_the_lazy_commits_of_a_dead_owner(void)
{
    kiln_db *db, *reader;
    pid_t child;

    case_begin();
    child = child_start(lazy_victim_body);
    AWAIT(*stage == 1);
    db = open_guest(0);
    reader = open_guest(KILN_OPEN_READONLY);
    ftk_job_stop(&db->guest->keeper);
    *stage = 2;
    AWAIT(*stage == 3);
    child_kill(child);
    INSIST(load(db, 2) == 2);
    MUST(kiln_close(db));
    MUST(kiln_close(reader));
    files_check(2, 2);
}

TEST_MAIN("share_handover", TEST(an_owner_that_leaves_does_not_count_as_stopped),
          TEST(nor_does_one_that_closes), TEST(no_call_waits_for_ever_for_a_stopped_successor),
          TEST(a_slow_archive_holds_up_no_writer_at_a_handover),
          TEST(the_get_of_a_client_does_not_fail_a_close),
          TEST(a_read_shows_the_outcome_of_a_commit_in_doubt),
          TEST(a_commit_that_a_failed_log_refuses_never_appears),
          TEST(a_close_reports_lazy_commits_that_it_cannot_save),
          TEST(a_close_saves_the_lazy_commits_of_its_failed_tenure),
          TEST(a_close_saves_the_lazy_commits_of_a_dead_owner))
