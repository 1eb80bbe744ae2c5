/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_concurrent_kills.c -- concurrent transactions in threads and in processes that
 * are killed, among locking writers, merges and compression.
 *
 * The rules of tests/support/serial_rules.h must always hold, and no acknowledged commit is lost.
 */
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/thread.h"
#include "tests/support/forced_layers.h"
#include "tests/support/process_testing.h"
#include "tests/support/serial_rules.h"
#include "tests/unit/engine/engine_testing.h"

enum { PROCESSES = 2, THREADS = 3, WORKERS = PROCESSES * THREADS, LIFE_COMMITS = 60, KILLS = 6 };

/* In memory that all processes share. */
struct tally {
    _Atomic int64_t acknowledged[WORKERS];
    _Atomic int64_t conflicts;
};

struct worker {
    kiln_db *db;
    struct tally *tally;
    uint64_t index;
    struct ftk_random random;
    struct ftk_thread thread;
};

static void
child_require(ftk_status rc)
{
    if (rc == FTK_OK)
        return;
    fprintf(stderr, "a worker fails: %s: %s\n", ftk_status_name(rc), ftk_error_last()->text);
    _exit(1);
}

static ftk_status
compression_change(kiln_db *db, bool compresses)
{
    kiln_txn *txn = NULL;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, "ledger", 0, &coll));
    FTK_TRY(kiln_coll_compress(txn, coll, compresses ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF));
    return kiln_txn_commit(txn);
out:
    kiln_txn_abort(txn);
    return rc;
}

/* Its last life may have ended between a commit and its acknowledgement. */
static void
work(void *context)
{
    struct worker *worker = context;
    _Atomic int64_t *acknowledged = &worker->tally->acknowledged[worker->index];
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    int64_t counter;

    for (uint64_t turn = 0; turn < 1000000; turn++) {
        options.kind = turn % 8 == 0 ? KILN_WRITE : KILN_CONCURRENT;
        options.durability = ftk_random_below(&worker->random, 4) == 0 ? KILN_FULL : KILN_OS;
        const ftk_status rc = ledger_work(worker->db, &options, worker->index, &worker->random);

        if (rc != FTK_CONFLICT)
            child_require(rc);
        child_require(ledger_audit(worker->db, worker->index, &counter));
        const int64_t unexplained = counter - *acknowledged - (rc == FTK_OK);

        if (unexplained < 0 || unexplained > (turn == 0))
            child_require(FTK_FAIL(FTK_CONSTRAINT, "the counter is off by %d", (int)unexplained));
        *acknowledged = counter;
        worker->tally->conflicts += rc == FTK_CONFLICT;
        if (ftk_random_below(&worker->random, 100) == 0)
            child_require(compression_change(worker->db, turn % 2 == 0));
    }
}

static pid_t
child_start(const char *path, uint32_t flags, struct tally *tally, uint64_t process, uint64_t seed)
{
    const kiln_options options = engine_options(flags);
    struct worker workers[THREADS];
    kiln_db *db;

    fflush(NULL);
    const pid_t pid = fork();

    REQUIRE(pid >= 0);
    if (pid > 0)
        return pid;
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    child_require(kiln_open(path, &options, &db));
    for (uint64_t i = 0; i < THREADS; i++) {
        workers[i] = (struct worker){.db = db, .tally = tally, .index = process * THREADS + i};
        ftk_random_seed(&workers[i].random, seed + i);
        child_require(ftk_thread_start(&workers[i].thread, "worker", work, &workers[i]));
    }
    for (uint64_t i = 0; i < THREADS; i++)
        ftk_thread_join(&workers[i].thread);
    _exit(1);
}

static bool
has_exited(pid_t pid)
{
    siginfo_t info = {0};

    return waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0;
}

/* Kill it once each of its workers has made so many more commits. */
static void
child_kill(pid_t pid, struct tally *tally, uint64_t process, int64_t commits)
{
    int status;

    for (uint64_t i = process * THREADS; i < (process + 1) * THREADS; i++) {
        const int64_t goal = tally->acknowledged[i] + commits;

        EVENTUALLY(tally->acknowledged[i] >= goal || has_exited(pid));
    }
    kill(pid, SIGKILL);
    REQUIRE(waitpid(pid, &status, 0) == pid);
    CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}

static void
round_run(uint64_t processes, struct tally *tally)
{
    const uint32_t flags = processes > 1 ? KILN_SHARED : 0;
    const kiln_options options = engine_options(KILN_CREATE);
    const char *path = test_path("db");
    struct ftk_random random = test_random();
    pid_t pids[PROCESSES];
    int64_t counter;
    kiln_db *db;

    OK(kiln_open(path, &options, &db));
    OK(ledger_create(db));
    OK(kiln_close(db));
    for (uint64_t i = 0; i < processes; i++)
        pids[i] = child_start(path, flags, tally, i, ftk_random_next(&random));
    for (int life = 0; life < KILLS; life++) {
        const uint64_t i = ftk_random_below(&random, processes);

        child_kill(pids[i], tally, i, 2 + (int64_t)ftk_random_below(&random, LIFE_COMMITS));
        pids[i] = child_start(path, flags, tally, i, ftk_random_next(&random));
    }
    for (uint64_t i = 0; i < processes; i++)
        child_kill(pids[i], tally, i, 2);
    OK(kiln_open(path, &options, &db));
    for (uint64_t i = 0; i < processes * THREADS; i++) {
        CHECK_OK(ledger_audit(db, i, &counter));
        CHECK(counter == tally->acknowledged[i] || counter == tally->acknowledged[i] + 1);
        tally->acknowledged[i] = 0;
    }
    OK(kiln_check(db, NULL));
    OK(kiln_close(db));
    OK(kiln_remove(path, NULL));
}

static void
rules_hold_through_kills(void)
{
    struct tally *tally =
        mmap(NULL, sizeof(*tally), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    REQUIRE(tally != MAP_FAILED);
    for (uint64_t round = 0; round < 4 * test_rounds(1); round++) {
        (void)test_layers_choose(round | 1, test_seed() + round); /* in half of the rounds */
        round_run(1 + round % PROCESSES, tally);
    }
    printf("%lld conflicts\n", (long long)tally->conflicts);
    CHECK(tally->conflicts > 0);
    test_layers_reset();
    munmap(tally, sizeof(*tally));
}

TEST_MAIN("concurrent_kills", TEST(rules_hold_through_kills))
