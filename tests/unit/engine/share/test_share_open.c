/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_open.c -- which opens may share a database. */
#include <grp.h>
#include <linux/magic.h>
#include <sys/vfs.h>

#include "tests/unit/engine/share/share_namespaces.h"

enum { NOBODY = 65534, WORKERS = 4, INCREMENTS = 25 };

static void
an_open_without_the_flag_names_the_remedy(void)
{
    kiln_db *owner, *db;

    case_begin();
    owner = open_owner();
    GIVES(open_try(0, &db), KILN_INUSE);
    ERROR_HAS("KILN_SHARED");
    GIVES(open_try(KILN_SHARED | KILN_CREATE | KILN_EXCLUSIVE, &db), KILN_EXISTS);
    MUST(kiln_close(owner));
    CHECK(!file_exists(RING_FILE));
}

static void
an_owner_without_the_flag_shares_on_request(void)
{
    kiln_db *owner, *guest;
    kiln_txn *before, *after;

    case_begin();
    owner = open_with(KILN_CREATE);
    MUST(store_try(owner, 1, 1, 8, KILN_LAZY));
    before = begin(owner, KILN_READ);
    CHECK(!file_exists(RING_FILE));
    guest = open_guest(0);
    CHECK_EQ(load(guest, 1), 1);
    both_write(guest, owner);
    after = begin(guest, KILN_READ);
    CHECK(get(before, 0) == 0 && kiln_txn_id(after) > kiln_txn_id(before));
    kiln_txn_abort(after);
    kiln_txn_abort(before);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(0, 2);
}

static void
an_owner_without_a_monitor_keeps_others_out(void)
{
    kiln_db *owner, *db;

    case_begin();
    GIVES(open_try(KILN_CREATE | KILN_NO_MONITOR | KILN_SHARED, &db), KILN_INVALID);
    owner = open_with(KILN_CREATE | KILN_NO_MONITOR);
    GIVES(open_try(KILN_SHARED, &db), KILN_INUSE);
    ERROR_HAS("KILN_NO_MONITOR");
    GIVES(open_try(KILN_SHARED | KILN_OPEN_READONLY, &db), KILN_INUSE);
    MUST(kiln_close(owner));
}

static void
guests_keep_out_an_owner_that_would_not_serve_them(void)
{
    kiln_db *owner, *guest, *db;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    MUST(kiln_close(owner));
    GIVES(open_try(KILN_NO_MONITOR, &db), KILN_INUSE);
    GIVES(open_try(KILN_ACCEPT_LOSS, &db), KILN_INUSE);
    STORE(guest, 1, 1);
    MUST(kiln_close(guest));
    files_check(1, 1);
}

/* It would hold the lock that a guest needs to take over. */
static void
a_plain_read_only_open_does_not_hang_a_commit(void)
{
    kiln_db *owner, *guest, *reader;
    kiln_status status;
    kiln_txn *txn;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    MUST(kiln_close(owner));
    status = open_try(KILN_OPEN_READONLY, &reader);
    if (status == KILN_OK)
        GIVES(write_try(guest, KILN_OS, 50, &txn), KILN_TIMEOUT);
    else
        GIVES(status, KILN_INUSE);
    MUST(kiln_close(reader));
    STORE(guest, 1, 1);
    MUST(kiln_close(guest));
}

static void
another_release_is_refused_while_it_runs(void)
{
    kiln_db *guest, *db;
    pid_t owner;

    case_begin();
    owner = owner_start();
    guest = open_guest(0);
    MUST(ftk_file_write(guest->guest->ring.file, &(uint32_t){77}, sizeof(uint32_t),
                        offsetof(struct ring_label, release)));
    GIVES(open_try(KILN_SHARED, &db), KILN_VERSION);
    ERROR_HAS("kiln 77.");
    GIVES(open_try(KILN_SHARED | KILN_OPEN_READONLY, &db), KILN_VERSION);
    child_kill(owner);
    GIVES(open_try(0, &db), KILN_VERSION);
    MUST(kiln_close(guest));
    files_check(1, 1);
}

static void
a_database_with_guests_cannot_be_removed(void)
{
    kiln_db *owner, *guest;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    STORE(guest, 1, 1);
    CHECK_STATUS(kiln_remove(path, NULL), KILN_INUSE);
    MUST(kiln_close(owner));
    GIVES(kiln_remove(path, NULL), KILN_INUSE);
    STORE(guest, 2, 2);
    MUST(kiln_close(guest));
    files_check(2, 2);
}

static void
a_removal_takes_the_files_of_killed_processes(void)
{
    case_begin();
    child_kill(owner_start());
    CHECK(file_exists(RING_FILE));
    MUST(kiln_remove(path, NULL));
    CHECK(!file_exists(RING_FILE) && !file_exists("data.kdb"));
}

static void
a_reader_follows_owners_that_come_and_go(void)
{
    kiln_db *reader;
    kiln_txn *txn;

    case_begin();
    GIVES(open_try(KILN_SHARED | KILN_OPEN_READONLY, &reader), KILN_NOTFOUND);
    child_kill(owner_start());
    reader = open_guest(KILN_OPEN_READONLY);
    GIVES(kiln_txn_begin(reader, KILN_WRITE, &txn), KILN_READONLY);
    txn = begin(reader, KILN_READ);
    for (uint64_t i = 2; i < 6; i++) {
        const uint64_t id = kiln_txn_id(txn);
        kiln_db *owner = open_with(0);

        STORE(owner, 1, i);
        if (i == 4)
            CHECK_EQ(load(reader, 1), i);
        MUST(kiln_close(owner));
        CHECK_EQ(get(txn, 1), i - 1);
        MUST(kiln_txn_renew(txn));
        CHECK(get(txn, 1) == i && kiln_txn_id(txn) > id);
    }
    kiln_txn_abort(txn);
    MUST(kiln_close(reader));
}

/* ---- network file systems ---- */

static _Atomic bool on_nfs;

/* The library is linked statically, so it calls this one. */
int
fstatfs(int fd,
        struct statfs *about) /* NOLINT(readability-inconsistent-declaration-parameter-name) */
{
    const int result = (int)syscall(SYS_fstatfs, fd, about);

    if (result == 0 && on_nfs)
        about->f_type = NFS_SUPER_MAGIC;
    return result;
}

static void
second_open_is_refused(void)
{
    kiln_db *db;

    GIVES(open_try(KILN_SHARED, &db), KILN_UNSUPPORTED);
    ERROR_HAS("network file system (NFS)");
    GIVES(open_try(KILN_SHARED | KILN_OPEN_READONLY, &db), KILN_UNSUPPORTED);
    ERROR_HAS("network file system (NFS)");
}

/* In the second round the owner runs on the file server, where the directory is local. */
static void
a_network_file_system_is_not_shared(void)
{
    case_begin();
    for (uint64_t round = 1; round <= 2; round++) {
        kiln_db *owner;

        on_nfs = round == 1;
        owner = open_owner();
        CHECK_EQ(file_exists(RING_FILE), round == 2);
        on_nfs = true;
        second_open_is_refused();
        STORE(owner, 1, round);
        MUST(kiln_close(owner));
        on_nfs = false;
        files_check(1, round);
    }
}

/* ---- permissions ---- */

static void
stranger_body(void)
{
    kiln_db *db;

    INSIST(chdir(test_dir()) == 0 && chmod(".", 0755) == 0); /* its parents may be private */
    path = "db";
    INSIST(setgroups(0, NULL) == 0 && setgid(NOBODY) == 0 && setuid(NOBODY) == 0);
    AWAIT(*stage == 1);
    db = open_guest(0);
    GIVES(store_try(db, 1, 9, 8, KILN_OS), KILN_READONLY);
    INSIST(load(db, 1) == 1);
    MUST(kiln_close(db));
    db = open_guest(KILN_OPEN_READONLY);
    for (unsigned i = 1; i <= 3; i++) {
        kiln_txn *txn = begin(db, KILN_READ);

        INSIST(get(txn, 1) == i);
        *stage = 2 * i;
        AWAIT(*stage == 2 * i + 1);
        INSIST(get(txn, 1) == i);
        kiln_txn_abort(txn);
    }
    MUST(kiln_close(db));
}

static void
stranger_check(bool has_owner)
{
    const mode_t mask = umask(022);
    kiln_db *owner = NULL;
    pid_t stranger;

    case_begin();
    if (geteuid() != 0) {
        test_skip("only root can become another user");
        (void)umask(mask);
        return;
    }
    stranger = child_start(stranger_body);
    for (unsigned i = 1; i <= 4; i++) {
        owner = owner != NULL ? owner : open_owner();
        MUST(store_try(owner, 1, i, i == 3 ? LARGE_BYTES : 8, KILN_LAZY));
        if (i == 4 || (i == 1 && !has_owner)) {
            MUST(kiln_close(owner));
            owner = NULL;
        }
        *stage = 2 * i - 1;
        AWAIT(i == 4 || *stage == 2 * i);
    }
    child_join(stranger);
    (void)umask(mask);
}

static void
read_permission_is_enough_to_read(void)
{
    stranger_check(true);
}

static void
read_permission_is_enough_without_an_owner(void)
{
    stranger_check(false);
}

/* ---- forks and containers ---- */

static void
worker_body(void)
{
    kiln_db *db;

    AWAIT(*stage >= 1);
    db = open_with(KILN_SHARED | KILN_CREATE);
    for (unsigned i = 0; i < INCREMENTS; i++) {
        kiln_txn *txn = begin(db, KILN_WRITE);

        MUST(put_try(txn, 1, get(txn, 1) + 1, 8));
        MUST(kiln_txn_commit(txn));
    }
    MUST(kiln_close(db));
}

static void
workers_run(void (*body)(void))
{
    pid_t workers[WORKERS];

    *stage = 0;
    for (unsigned i = 0; i < WORKERS; i++)
        workers[i] = child_start(body);
    *stage = 1;
    for (unsigned i = 0; i < WORKERS; i++)
        child_join(workers[i]);
}

static void
forked_workers_create_one_database(void)
{
    case_begin();
    for (uint64_t round = 0; round < test_rounds(5); round++) {
        workers_run(worker_body);
        files_check(1, (uint64_t)WORKERS * INCREMENTS);
        MUST(kiln_remove(path, NULL));
    }
}

/* Each worker has process id 1, and finds the directory under a name that the others cannot use. */
static void
container_body(void)
{
    const char *inside = test_path("volume");

    if (namespaces_enter(CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC)) {
        INSIST(mount(path, inside, NULL, MS_BIND, NULL) == 0);
        path = inside;
    }
    child_join(child_start(worker_body));
}

static void
containers_share_a_directory(void)
{
    pid_t owner;

    case_begin();
    INSIST(mkdir(test_path("volume"), 0700) == 0);
    owner = owner_start();
    workers_run(container_body);
    child_kill(owner);
    workers_run(container_body);
    files_check(1, 1 + 2 * WORKERS * INCREMENTS);
}

/* Under TSan the child of a process with several threads cannot start a thread. */
#ifdef __SANITIZE_THREAD__
enum { THREADS_AFTER_FORK = 0 };
#else
enum { THREADS_AFTER_FORK = 1 };
#endif

static kiln_db *inherited[2];
static kiln_txn *inherited_txn;

static void
heir_body(void)
{
    kiln_txn *txn;

    GIVES(kiln_txn_commit(inherited_txn), KILN_STATE);
    kiln_txn_abort(inherited_txn);
    for (unsigned i = 0; i < 2; i++) {
        GIVES(kiln_txn_begin(inherited[i], KILN_READ, &txn), KILN_STATE);
        ERROR_HAS("fork");
        GIVES(kiln_txn_begin(inherited[i], KILN_WRITE, &txn), KILN_STATE);
        GIVES(kiln_close(inherited[i]), KILN_STATE);
    }
    *stage = 1;
    AWAIT(*stage == 2);
    if (THREADS_AFTER_FORK)
        STORE(open_with(KILN_SHARED), 2, 2);
}

static void
a_child_cannot_use_the_handles_of_its_parent(void)
{
    kiln_txn *txn;
    pid_t heir;

    case_begin();
    inherited[0] = open_owner();
    inherited[1] = open_guest(0);
    inherited_txn = begin(inherited[1], KILN_WRITE);
    MUST(put_try(inherited_txn, 1, 1, LARGE_BYTES));
    heir = child_start(heir_body);
    AWAIT(*stage == 1);
    GIVES(write_try(inherited[0], KILN_OS, 0, &txn), KILN_TIMEOUT);
    MUST(kiln_txn_commit(inherited_txn));
    MUST(kiln_close(inherited[0]));
    STORE(inherited[1], 3, 3); /* the child holds neither the owner's lock nor its mark */
    *stage = 2;
    child_join(heir);
    CHECK_EQ(load(inherited[1], 1), 1);
    CHECK_EQ(load(inherited[1], 2), THREADS_AFTER_FORK ? 2 : 0);
    MUST(kiln_close(inherited[1]));
}

static void
a_refused_close_after_a_takeover_changes_nothing(void)
{
    kiln_db *owner, *guest, *other;
    kiln_txn *txn;

    case_begin();
    owner = open_owner();
    guest = open_guest(0);
    MUST(kiln_close(owner));
    STORE(guest, 1, 1);
    txn = begin(guest, KILN_READ);
    GIVES(kiln_close(guest), KILN_STATE);
    kiln_txn_abort(txn);
    MUST(kiln_checkpoint(guest));
    other = open_guest(0);
    both_write(guest, other);
    MUST(kiln_close(other));
    MUST(kiln_close(guest));
    files_check(1, 1);
}

TEST_MAIN("share_open", TEST(a_refused_close_after_a_takeover_changes_nothing),
          TEST(an_open_without_the_flag_names_the_remedy),
          TEST(an_owner_without_the_flag_shares_on_request),
          TEST(an_owner_without_a_monitor_keeps_others_out),
          TEST(guests_keep_out_an_owner_that_would_not_serve_them),
          TEST(a_plain_read_only_open_does_not_hang_a_commit),
          TEST(another_release_is_refused_while_it_runs),
          TEST(a_database_with_guests_cannot_be_removed),
          TEST(a_removal_takes_the_files_of_killed_processes),
          TEST(a_reader_follows_owners_that_come_and_go), TEST(read_permission_is_enough_to_read),
          TEST(a_network_file_system_is_not_shared),
          TEST(read_permission_is_enough_without_an_owner),
          TEST(forked_workers_create_one_database), TEST(containers_share_a_directory),
          TEST(a_child_cannot_use_the_handles_of_its_parent))
