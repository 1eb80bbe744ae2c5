/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/test_share_mounts.c -- mounts that do not see each other's locks.
 *
 * A thread chooses its mount.  The library is linked statically, so it calls the fstatfs, flock and
 * fcntl of this file, which give each mount other than LOCAL the locks of a FUSE mount.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/vfs.h>

#include "engine/api/api_unbound.h"
#include "engine/rescue/recrypt.h"
#include "ftk/lease.h"
#include "ftk/lease_format.h"
#include "tests/unit/engine/share/share_testing.h"

enum mount { LOCAL, FUSE_A, FUSE_B, LOCKLESS, IMAGE };
enum { FUSE_MAGIC = 0x65735546, IMAGE_MAGIC = 0x73717368 /* SquashFS */ };
/* A holder has 4 ticks to answer, also on a busy machine. */
#define TICK_NS UINT64_C(100000000)
#define TICK_NS_REAL UINT64_C(1000000000) /* which the threads of monitors and guests rely on */
#define TICK_NS_ENDLESS UINT64_C(3600000000000)

static thread_local enum mount mount;
static _Atomic unsigned cache_drops;

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int
fstatfs(int fd, struct statfs *about)
{
    const int result = (int)syscall(SYS_fstatfs, fd, about);

    if (result == 0 && mount != LOCAL) {
        about->f_type = mount == IMAGE ? IMAGE_MAGIC : FUSE_MAGIC;
        memset(&about->f_fsid, (int)mount, sizeof(about->f_fsid));
    }
    return result;
}

static bool
is_named(int fd, const char *end)
{
    char link[64], name[1024];
    ssize_t size;

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    size = readlink(link, name, sizeof(name));
    return size >= (ssize_t)strlen(end) && memcmp(name + size - strlen(end), end, strlen(end)) == 0;
}

/* A mount locks its own byte of the file "lock". */
int
flock(int fd, int operation)
{
    struct flock range = {.l_start = mount, .l_len = 1};

    if (mount == LOCAL || operation == (LOCK_UN | LOCK_NB))
        return (int)syscall(SYS_flock, fd, operation);
    if (mount == LOCKLESS || !is_named(fd, "/db/lock"))
        return 0;
    range.l_type = operation & LOCK_UN ? F_UNLCK : operation & LOCK_EX ? F_WRLCK : F_RDLCK;
    return (int)syscall(SYS_fcntl, fd, F_OFD_SETLK, &range);
}

/* A mount sees no marks, and shows none. */
int
fcntl(int fd, int command, ...)
{
    va_list arguments;
    void *argument;

    va_start(arguments, command);
    argument = va_arg(arguments, void *);
    va_end(arguments);
    if (mount == LOCAL || (command != F_OFD_GETLK && command != F_OFD_SETLK))
        return (int)syscall(SYS_fcntl, fd, command, argument);
    if (command == F_OFD_GETLK)
        ((struct flock *)argument)->l_type = F_UNLCK;
    return 0;
}

int
posix_fadvise(int fd, off_t offset, off_t size, int advice)
{
    if (advice == POSIX_FADV_DONTNEED && offset == 0 && size == 0 && is_named(fd, "/data.kdb"))
        cache_drops++;
    return 0;
}

/* Runs once, just before this thread writes that sector of the lease. */
static thread_local void (*interference)(void);
static thread_local enum lease_sector interference_sector;
static thread_local unsigned challenges; /* that this thread has written */

ssize_t
pwrite(int fd, const void *bytes, size_t size, off_t at)
{
    void (*run)(void) = interference;

    if (run != NULL && at == LEASE_AT + (off_t)interference_sector * LEASE_SECTOR_BYTES &&
        size == LEASE_SECTOR_BYTES) {
        interference = NULL;
        run();
    }
    if (at == LEASE_AT + LEASE_REQUEST * LEASE_SECTOR_BYTES && size == LEASE_SECTOR_BYTES)
        challenges += ftk_get_le64((const uint8_t *)bytes + LEASE_KIND) == LEASE_CHALLENGE;
    return syscall(SYS_pwrite64, fd, bytes, size, at);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static void
mounts_begin(uint64_t tick_ns)
{
    case_begin();
    mount = LOCAL;
    ftk_lease_tick_set(tick_ns);
}

static kiln_db *
open_at(enum mount place, uint32_t flags)
{
    mount = place;
    return open_with(flags);
}

static void
refused_at(enum mount place, uint32_t flags)
{
    kiln_db *db;

    mount = place;
    GIVES(open_try(flags, &db), KILN_INUSE);
    ERROR_HAS("another mount");
}

/* ---- a live writer ---- */

static void
a_second_writer_is_refused(void)
{
    static const enum mount pairs[][2] = {
        {FUSE_A, FUSE_B}, {LOCAL, FUSE_A}, {FUSE_A, LOCAL}, {LOCKLESS, LOCKLESS}};

    mounts_begin(TICK_NS);
    for (uint64_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        kiln_db *db = open_at(pairs[i][0], KILN_CREATE | (i % 2 ? KILN_NO_MONITOR : KILN_SHARED));

        STORE(db, 1, 9); /* with KILN_SHARED it is not a writer before */
        refused_at(pairs[i][1], KILN_CREATE);
        refused_at(pairs[i][1], KILN_SHARED);
        refused_at(pairs[i][1], KILN_OPEN_READONLY);
        refused_at(pairs[i][1], KILN_SHARED | KILN_OPEN_READONLY);
        GIVES(kiln_remove(path, NULL), KILN_INUSE);
        GIVES(db_recrypt(path, NULL,
                         &(kiln_copy_options){.size = sizeof(kiln_copy_options),
                                              .flags = KILN_COPY_DECRYPTED}),
              KILN_INUSE);
        mount = pairs[i][0];
        STORE(db, 1, i + 1);
        MUST(kiln_close(db));
        mount = pairs[i][1];
        files_check(1, i + 1);
    }
}

static void
an_idle_owner_and_its_guests_keep_another_mount_out(void)
{
    kiln_db *owner, *guest;

    mounts_begin(TICK_NS_REAL);
    owner = open_owner();
    refused_at(FUSE_A, 0);
    refused_at(FUSE_A, 0);
    mount = LOCAL;
    guest = open_guest(0);
    MUST(kiln_close(owner));
    refused_at(FUSE_A, 0);
    mount = LOCAL;
    STORE(guest, 1, 1);
    MUST(kiln_close(guest));
    ftk_lease_tick_set(TICK_NS_ENDLESS);
    mount = FUSE_A;
    files_check(1, 1);
}

static void
message_ignore(void *context, kiln_log_level level, const char *text)
{
    (void)context, (void)level, (void)text;
}

/* The lease depends neither on the monitor, nor on callbacks that return. */
static void
an_idle_local_writer_answers_other_mounts(void)
{
    mounts_begin(TICK_NS);
    for (unsigned i = 0; i < 2; i++) {
        kiln_options options = options_with(KILN_CREATE | (i % 2 ? KILN_NO_MONITOR : 0));
        kiln_db *db;

        options.log = i % 2 ? NULL : message_ignore;
        mount = LOCAL;
        MUST(kiln_open(path, &options, &db));
        refused_at(FUSE_A, 0);
        refused_at(FUSE_A, 0);
        mount = LOCAL;
        MUST(kiln_close(db));
    }
}

/* File watchers take the close of a writable descriptor for a change. */
static void
an_idle_guest_does_not_open_the_lock_for_writing(void)
{
    kiln_db *owner, *guest;
    int watch;

    mounts_begin(TICK_NS_REAL);
    owner = open_owner();
    guest = open_guest(0);
    watch = inotify_init1(IN_CLOEXEC);
    INSIST(inotify_add_watch(watch, file_path("lock"), IN_CLOSE | IN_ONESHOT) >= 0);
    struct inotify_event event;
    INSIST(read(watch, &event, sizeof(event)) == sizeof(event));
    CHECK_EQ(event.mask, IN_CLOSE_NOWRITE);
    (void)close(watch);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

/* ---- a writer that has gone ---- */

static enum mount child_mount;

static void
mounted_owner_body(void)
{
    STORE(open_at(child_mount, KILN_CREATE), 1, *stage + 1);
    stay(*stage + 1);
}

static void
crash_at(enum mount place)
{
    const unsigned before = *stage;
    pid_t child;

    child_mount = place;
    child = child_start(mounted_owner_body);
    AWAIT(*stage > before);
    child_kill(child);
}

/* With this tick, an open that waits for an answer never returns. */
static void
no_open_waits_after_a_close_or_in_the_same_mount(void)
{
    mounts_begin(TICK_NS_ENDLESS);
    for (enum mount place = LOCAL; place <= FUSE_B; place++) {
        crash_at(place);
        MUST(kiln_close(open_at(place, KILN_OPEN_READONLY)));
        files_check(1, *stage);
    }
    mount = LOCAL;
    files_check(1, *stage);
}

static void
stay_for_ever(void)
{
    stay(*stage + 1);
}

/* The first write of the holder record is the claim. */
static void
stay_after_claim(void)
{
    interference = stay_for_ever;
}

static void
claiming_body(void)
{
    interference = stay_after_claim;
    interference_sector = LEASE_HOLDER;
    (void)open_at(child_mount, 0);
}

/* Opens and closes the database without writing a challenge. */
static void
opens_at_once(enum mount place, uint32_t flags)
{
    challenges = 0;
    MUST(kiln_close(open_at(place, flags)));
    CHECK_EQ(challenges, 0);
}

static void
no_open_waits_after_a_crash_in_an_open_of_the_same_mount(void)
{
    mounts_begin(TICK_NS / 4);
    MUST(kiln_close(open_with(KILN_CREATE)));
    for (child_mount = LOCAL; child_mount <= FUSE_A; child_mount++) {
        const unsigned before = *stage;
        const pid_t child = child_start(claiming_body);

        AWAIT(*stage > before);
        child_kill(child);
        opens_at_once(child_mount, KILN_OPEN_READONLY);
        opens_at_once(child_mount, 0);
    }
}

/* As after the reboot of an NFS client.  No reader takes the lease, so its record stays. */
static void
only_the_first_reader_waits_for_a_crashed_writer(void)
{
    mounts_begin(TICK_NS / 4);
    crash_at(FUSE_A);
    MUST(kiln_close(open_at(FUSE_B, KILN_OPEN_READONLY)));
    opens_at_once(FUSE_B, KILN_OPEN_READONLY);
    opens_at_once(LOCAL, KILN_OPEN_READONLY);
    files_check(1, *stage);
    CHECK(challenges > 0); /* a writer does not rely on it */
}

static void
a_crashed_writer_of_another_mount_is_replaced(void)
{
    static const enum mount pairs[][2] = {{FUSE_A, FUSE_B}, {LOCAL, FUSE_A}, {LOCKLESS, LOCAL}};

    mounts_begin(TICK_NS / 10);
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        crash_at(pairs[i][0]);
        MUST(kiln_close(open_at(pairs[i][1], KILN_OPEN_READONLY)));
        files_check(1, *stage);
    }
}

static void
caches_are_dropped_after_another_mount_has_written(void)
{
    mounts_begin(TICK_NS_ENDLESS);
    MUST(kiln_close(open_at(FUSE_A, KILN_CREATE)));
    cache_drops = 0;
    MUST(kiln_close(open_at(FUSE_A, 0)));
    MUST(kiln_close(open_at(LOCAL, 0)));
    MUST(kiln_close(open_at(IMAGE, KILN_OPEN_READONLY)));
    CHECK_EQ(cache_drops, 0);
    MUST(kiln_close(open_at(FUSE_A, KILN_OPEN_READONLY)));
    CHECK(cache_drops > 0);
    cache_drops = 0;
    MUST(kiln_close(open_at(FUSE_A, 0)));
    CHECK(cache_drops > 0);
}

/* ---- a writer that was stopped ---- */

static const char *log_dir;

static kiln_db *
open_with_log_dir(enum mount place)
{
    kiln_options options = options_with(KILN_CREATE);
    kiln_db *db;

    mount = place;
    options.rfl_dir = log_dir;
    MUST(kiln_open(path, &options, &db));
    return db;
}

static void
displaced_body(void)
{
    kiln_db *db = open_with_log_dir(child_mount);
    struct ftk_file *covered;

    STORE(db, 1, 1);
    MUST(api_lease_cover(db, test_dir()));
    MUST(ftk_file_open(ftk_disk_native(), test_path("covered"), FTK_OPEN_CREATE, &covered));
    *stage = 1;
    AWAIT(*stage == 2);
    INSIST(store_try(db, 1, 3, 8, KILN_OS) != KILN_OK);
    GIVES(ftk_file_write(covered, "x", 1, 0), FTK_IO);
    ERROR_HAS("took over");
    GIVES(ftk_file_sync(covered), FTK_IO);
    GIVES(ftk_file_truncate(covered, 0), FTK_IO);
    GIVES(ftk_dir_remove(db->dir, "data.kdb"), FTK_IO);
    GIVES(ftk_dir_rename(db->dir, "data.kdb", "other"), FTK_IO);
    ftk_file_close(covered);
    INSIST(kiln_close(db) != KILN_OK);
}

/* Its successor has already closed the database when it resumes. */
static void
a_stopped_writer_never_writes_again(void)
{
    static const enum mount pairs[][2] = {{FUSE_A, FUSE_B}, {LOCAL, FUSE_A}, {FUSE_A, LOCAL}};

    mounts_begin(TICK_NS / 4);
    log_dir = test_path("log");
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        kiln_db *db;
        pid_t child;

        *stage = 0;
        child_mount = pairs[i][0];
        child = child_start(displaced_body);
        AWAIT(*stage == 1);
        child_stop(child);
        db = open_with_log_dir(pairs[i][1]);
        INSIST(load(db, 1) == 1);
        STORE(db, 1, 2);
        MUST(kiln_close(db));
        *stage = 2;
        INSIST(kill(child, SIGCONT) == 0);
        child_join(child);
        files_check(1, 2);
    }
}

static void
resuming_body(void)
{
    kiln_db *db = open_at(FUSE_A, KILN_CREATE);

    STORE(db, 1, 1);
    *stage = 1;
    AWAIT(*stage == 2);
    STORE(db, 1, 2);
    stay(3);
}

static void
a_reader_notices_that_a_stopped_writer_resumes(void)
{
    kiln_db *reader;
    kiln_txn *txn;
    kiln_status status;
    pid_t child;

    mounts_begin(TICK_NS);
    child = child_start(resuming_body);
    AWAIT(*stage == 1);
    child_stop(child);
    reader = open_at(LOCAL, KILN_SHARED | KILN_OPEN_READONLY);
    INSIST(load(reader, 1) == 1);
    *stage = 2;
    INSIST(kill(child, SIGCONT) == 0);
    AWAIT(*stage == 3);
    status = kiln_txn_begin(reader, KILN_READ, &txn);
    GIVES(status, KILN_INUSE);
    refused_at(LOCAL, KILN_OPEN_READONLY);
    child_kill(child);
    INSIST(load(reader, 1) == 2);
    MUST(kiln_close(reader));
}

static void
displaced_guest_body(void)
{
    kiln_db *owner = open_owner(), *guest = open_guest(0);
    kiln_txn *txn;

    MUST(kiln_close(owner));
    *stage = 1;
    AWAIT(*stage == 2);
    INSIST(store_try(guest, 1, 3, 8, KILN_OS) != KILN_OK);
    AWAIT(guest->guest->displaced && guest->guest->current == NULL);
    GIVES(kiln_txn_begin(guest, KILN_READ, &txn), KILN_FAILED);
}

static void
a_stopped_guest_fails_after_a_takeover(void)
{
    kiln_db *db;
    pid_t child;

    mounts_begin(TICK_NS / 4);
    child = child_start(displaced_guest_body);
    AWAIT(*stage == 1);
    child_stop(child);
    db = open_at(FUSE_A, KILN_NO_MONITOR);
    STORE(db, 1, 2);
    MUST(kiln_close(db));
    *stage = 2;
    INSIST(kill(child, SIGCONT) == 0);
    child_join(child);
    files_check(1, 2);
}

/* ---- simultaneous opens ---- */

static kiln_db *winner;

static void
winner_open(void)
{
    winner = open_at(FUSE_B, 0);
    mount = FUSE_A;
}

/* Both have found the lease free.  The loser is overtaken before one of its writes. */
static void
one_of_two_contenders_wins(void)
{
    static const enum lease_sector sectors[] = {LEASE_REQUEST, LEASE_HOLDER};

    mounts_begin(TICK_NS);
    MUST(kiln_close(open_with(KILN_CREATE)));
    for (uint64_t i = 0; i < 2; i++) {
        interference = winner_open;
        interference_sector = sectors[i];
        refused_at(FUSE_A, 0);
        refused_at(FUSE_A, 0);
        STORE(winner, 1, i + 1);
        MUST(kiln_close(winner));
        files_check(1, i + 1);
    }
}

/* ---- a secondary ---- */

/* The writer does not see its marks, and so reuses the pages that it reads. */
static void
a_secondary_of_another_mount_returns_no_wrong_value(void)
{
    enum { KEYS = 200, ROUNDS = 8 };
    unsigned right = 0, failed = 0;
    kiln_db *db, *secondary = NULL;

    mounts_begin(TICK_NS);
    db = open_with(KILN_CREATE);
    for (uint64_t round = 1, seen = 0; round <= ROUNDS; round++) {
        kiln_txn *txn = begin(db, KILN_WRITE);

        for (uint64_t key = 0; key < KEYS; key++)
            MUST(put_try(txn, key, round * KEYS + key, key % 10 == 0 ? 40000 : 1000));
        MUST(kiln_txn_commit(txn));
        MUST(kiln_checkpoint(db));
        mount = FUSE_A;
        if (secondary == NULL)
            secondary = open_with(KILN_SECONDARY);
        if (round % 4 == 1 && kiln_refresh(secondary) == KILN_OK)
            seen = round;
        txn = begin(secondary, KILN_READ);
        for (uint64_t key = 0, number; key < KEYS * (round % 4 == 0 ? 4 : round % 4) / 4; key++) {
            const kiln_status status = get_try(txn, key, &number);

            INSIST(status != KILN_OK || number == seen * KEYS + key);
            ++*(status == KILN_OK ? &right : &failed);
        }
        kiln_txn_abort(txn);
        mount = LOCAL;
    }
    CHECK(right > 0 && failed > 0);
    MUST(kiln_close(secondary));
    MUST(kiln_close(db));
}

TEST_MAIN("share_mounts", TEST(a_second_writer_is_refused),
          TEST(an_idle_owner_and_its_guests_keep_another_mount_out),
          TEST(an_idle_local_writer_answers_other_mounts),
          TEST(an_idle_guest_does_not_open_the_lock_for_writing),
          TEST(no_open_waits_after_a_close_or_in_the_same_mount),
          TEST(no_open_waits_after_a_crash_in_an_open_of_the_same_mount),
          TEST(only_the_first_reader_waits_for_a_crashed_writer),
          TEST(a_crashed_writer_of_another_mount_is_replaced),
          TEST(caches_are_dropped_after_another_mount_has_written),
          TEST(a_stopped_writer_never_writes_again),
          TEST(a_reader_notices_that_a_stopped_writer_resumes),
          TEST(a_stopped_guest_fails_after_a_takeover), TEST(one_of_two_contenders_wins),
          TEST(a_secondary_of_another_mount_returns_no_wrong_value))
