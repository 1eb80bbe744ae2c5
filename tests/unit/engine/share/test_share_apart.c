/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_apart.c -- the ring where files may be copied on write. */
#include <fcntl.h>
#include <glob.h>
#include <linux/capability.h>
#include <sys/statvfs.h>

#include "ftk/shared_map.h"
#include "tests/unit/engine/share/share_namespaces.h"

#define MEMORIES "/dev/shm/kiln-*/*"

static void (*scenario)(void);
static uint32_t owner_flags;

static bool
shell(const char *commands)
{
    char line[1400];

    (void)snprintf(line, sizeof(line), "cd '%.900s' && PATH=$PATH:/usr/sbin && %s", test_dir(),
                   commands);
    return system(line) == 0; /* NOLINT(cert-env33-c) */
}

static size_t
count_of(const char *pattern)
{
    glob_t found;

    if (glob(pattern, 0, NULL, &found) != 0)
        return 0;
    const size_t count = found.gl_pathc;

    globfree(&found);
    return count;
}

/* From here on this process has an empty /dev/shm, as in a container. */
static void
container_enter(const char *options)
{
    INSIST(unshare(CLONE_NEWNS) == 0);
    INSIST(mount("tmpfs", "/dev/shm", "tmpfs", 0, options) == 0);
}

static void
overlay_body(void)
{
    if (!namespaces_enter(0))
        return;
    INSIST(mount("tmpfs", test_dir(), "tmpfs", 0, "") == 0);
    INSIST(shell("mkdir lower upper work disk") && chdir(test_dir()) == 0);
    if (mount("overlay", "disk", "overlay", 0, "lowerdir=lower,upperdir=upper,workdir=work") != 0) {
        test_skip("this process cannot mount OverlayFS");
        return;
    }
    container_enter("");
    scenario();
}

static void
scenario_run(void (*body)(void), void (*run)(void))
{
    case_begin();
    path = test_path("disk/db");
    scenario = run;
    child_join(child_start(body));
}

/* ---- the memory ---- */

static void
lifetime(void)
{
    kiln_db *owner = open_owner(), *guest = open_guest(0);
    struct ftk_file *file = guest->guest->ring.file;
    struct stat about;
    void *memory;

    both_write(owner, guest);
    for (uint64_t number = 1; number <= 50; number++) /* once around the ring */
        MUST(store_try(guest, 1, number, 100000, KILN_OS));
    GIVES(ftk_shared_map(guest->dir, RING_FILE, file, 8, true, &memory), FTK_UNSUPPORTED);
    INSIST(stat(file_path(RING_FILE), &about) == 0 && about.st_size == sizeof(struct ring_pointer));
    INSIST(count_of(MEMORIES) == 1 && shell("test $(stat -c %a /dev/shm/kiln-*) = 733"));
    MUST(kiln_close(owner));
    STORE(guest, 1, 51);
    INSIST(count_of(MEMORIES) == 1);
    MUST(kiln_close(guest));
    INSIST(count_of("/dev/shm/*") == 0);
    files_check(1, 51);
}

static void
the_memory_lasts_until_the_last_close(void)
{
    scenario_run(overlay_body, lifetime);
}

static void
sweeping(void)
{
    child_kill(owner_start());
    *stage = 0;
    path = test_path("disk/live");
    const pid_t live = owner_start();

    INSIST(count_of(MEMORIES) == 2 && shell("touch -d '1 minute ago' /dev/shm/kiln-*"));
    path = test_path("disk/other");
    MUST(kiln_close(open_owner()));
    INSIST(count_of("/dev/shm/*") == 1 && count_of(MEMORIES) == 1);
    child_kill(live);
    path = test_path("disk/live");
    files_check(1, 1);
    INSIST(count_of("/dev/shm/*") == 0);
    path = test_path("disk/db");
    files_check(1, 1);
}

static void
the_memory_of_killed_processes_is_removed(void)
{
    scenario_run(overlay_body, sweeping);
}

static void
killed_owner_leave(void)
{
    *stage = 0;
    child_kill(owner_start());
    INSIST(count_of(MEMORIES) == 1);
}

static void
discarding(void)
{
    killed_owner_leave();
    kiln_db *db = open_with(KILN_NO_MONITOR); /* this open does not look for a ring */

    MUST(kiln_erase(db, NULL, NULL));
    INSIST(count_of("/dev/shm/*") == 0);
    MUST(kiln_close(db));

    killed_owner_leave();
    INSIST(shell("cp -a disk/db disk/copy && rm -r disk/db && mv disk/copy disk/db"));
    files_check(1, 1);
    INSIST(count_of("/dev/shm/*") == 0);

    killed_owner_leave();
    MUST(kiln_remove(path, NULL));
    INSIST(count_of("/dev/shm/*") == 0);
}

static void
an_erase_a_move_or_a_removal_leaves_no_memory(void)
{
    scenario_run(overlay_body, discarding);
}

/* Root of a user namespace ignores the permissions of its own files only by its capabilities. */
static void
capabilities_drop(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {0};

    INSIST(syscall(SYS_capset, &header, none) == 0);
}

/* So it is after the directory has been given to another user. */
static void
denial(void)
{
    killed_owner_leave();
    INSIST(shell("chmod 0 " MEMORIES));
    capabilities_drop();
    files_check(1, 1);
}

static void
an_open_needs_no_access_to_the_memory_of_killed_processes(void)
{
    scenario_run(overlay_body, denial);
}

static void
inheriting(void)
{
    kiln_db *owner = open_owner(), *guest = open_guest(0);
    struct ring ring;

    MUST(ftk_file_mark(guest->guest->ring.file, RING_MARK_INHERITS, true));
    GIVES(ring_attach(&ring, owner), FTK_NOTFOUND);
    MUST(ftk_file_mark(guest->guest->ring.file, RING_MARK_INHERITS, false));
    MUST(ring_attach(&ring, owner));
    ring_detach(&ring);
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
no_guest_attaches_while_a_new_owner_looks_for_guests(void)
{
    scenario_run(overlay_body, inheriting);
}

/* As systemd does at a logout. */
static void
removed_memory(void)
{
    const pid_t owner = owner_start();
    kiln_db *guest = open_guest(0);

    MUST(store_try(guest, 1, 2, 8, KILN_LAZY));
    INSIST(shell("rm -r /dev/shm/kiln-*"));
    child_kill(owner);
    kiln_db *later = open_with(KILN_SHARED);

    INSIST(load(later, 1) == 2);
    both_write(later, guest);
    INSIST(count_of("/dev/shm/*") == 0);
    MUST(kiln_close(later));
    MUST(kiln_close(guest));
    files_check(1, 2);
}

static void
a_removed_memory_stays_the_only_ring(void)
{
    scenario_run(overlay_body, removed_memory);
}

static void
many_databases(void)
{
    kiln_db *dbs[10];
    struct statvfs about;

    container_enter("size=8m");
    for (size_t i = 0; i < sizeof(dbs) / sizeof(dbs[0]); i++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "disk/%zu", i);
        path = test_path(name);
        dbs[i] = open_owner();
        for (uint64_t number = 1; number <= 50; number++)
            MUST(store_try(dbs[i], 1, number, 100000, KILN_OS));
    }
    INSIST(count_of(MEMORIES) >= 3);
    INSIST(statvfs("/dev/shm", &about) == 0 && about.f_bavail >= about.f_blocks / 16);
    for (size_t i = 0; i < sizeof(dbs) / sizeof(dbs[0]); i++)
        MUST(kiln_close(dbs[i]));
}

static void
rings_leave_space_in_dev_shm_to_other_programs(void)
{
    scenario_run(overlay_body, many_databases);
}

static void
full_memory(void)
{
    container_enter("size=2m");
    kiln_db *owner = open_owner(), *guest = open_guest(0);

    for (uint64_t number = 1; number <= 40; number++) {
        MUST(store_try(number % 2 ? owner : guest, 1, number, 1000 * number * number / 4, KILN_OS));
        INSIST(load(owner, 1) == number && load(guest, 1) == number);
    }
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    INSIST(mount("tmpfs", "/dev/shm", "tmpfs", MS_RDONLY, "") == 0);
    ownership_pace_set(OWNERSHIP_NORMAL);
    owner = open_with(KILN_SHARED);
    guest = open_with(KILN_SHARED);
    both_write(owner, guest); /* in turn */
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
    files_check(1, 40);
}

static void
a_full_or_missing_dev_shm_fails_no_commit(void)
{
    scenario_run(overlay_body, full_memory);
}

/* ---- other containers ---- */

static void
contained_owner_body(void)
{
    container_enter("");
    kiln_db *db = open_with(KILN_CREATE | owner_flags);

    STORE(db, 1, 1);
    *stage = 1;
    AWAIT(load(db, 1) == 2);
    stay(2);
}

static void
handover(void)
{
    const pid_t owner = child_start(contained_owner_body);

    AWAIT(*stage >= 1);
    kiln_db *guest = open_guest(0);

    INSIST(load(guest, 1) == 1);
    MUST(store_try(guest, 1, 2, 8, KILN_LAZY));
    AWAIT(*stage >= 2);
    child_kill(owner);
    kiln_db *second = open_with(KILN_SHARED);

    INSIST(load(second, 1) == 2);
    both_write(guest, second);
    MUST(kiln_close(second));
    MUST(kiln_close(guest));
    INSIST(count_of("/dev/shm/*") == 0 && !file_exists(HANDOVER_FILE));
    files_check(1, 2);
}

static void
another_container_gets_the_memory_from_any_owner(void)
{
    owner_flags = KILN_SHARED;
    scenario_run(overlay_body, handover);
    owner_flags = 0;
    scenario_run(overlay_body, handover);
}

static void
reader_body(void)
{
    container_enter("");
    AWAIT(*stage >= 1);
    INSIST(mount(path, path, NULL, MS_BIND, NULL) == 0);
    INSIST(mount(NULL, path, NULL, MS_BIND | MS_REMOUNT | MS_RDONLY, NULL) == 0);
    kiln_db *db = open_guest(0);

    INSIST(db->read_only && load(db, 1) == 1);
    *stage = 2;
    AWAIT(load(db, 1) == 2);
    MUST(kiln_close(db));
}

/* The reader can create no socket, whether it asks or answers. */
static void
read_only_mount(void)
{
    const pid_t reader = child_start(reader_body), owner = owner_start();

    AWAIT(*stage >= 2);
    child_kill(owner);
    container_enter("");
    kiln_db *db = open_with(KILN_SHARED);

    STORE(db, 1, 2);
    child_join(reader);
    MUST(kiln_close(db));
    files_check(1, 2);
}

static void
a_reader_on_a_read_only_mount_gets_and_gives_the_memory(void)
{
    scenario_run(overlay_body, read_only_mount);
}

static void
silence(void)
{
    const pid_t owner = owner_start();
    kiln_db *db;

    child_stop(owner);
    container_enter("");
    GIVES(open_try(KILN_SHARED, &db), KILN_TIMEOUT);
    ERROR_HAS("the same /dev/shm");
    child_kill(owner);
    files_check(1, 1);
}

static void
an_open_fails_if_no_process_answers(void)
{
    scenario_run(overlay_body, silence);
}

/* ---- Btrfs ---- */

static void
btrfs_body(void)
{
    const char *commands =
        "mkdir disk && truncate -s 150M image && mkfs.btrfs image >log && mount -o loop image disk";
    const bool is_private =
        unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;

    if (!is_private || !shell(commands)) {
        test_skip("this process cannot mount Btrfs");
        return;
    }
    scenario();
}

static void
ballast_fill(void)
{
    const int fd = open(test_path("disk/ballast"), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    off_t size = 0;

    INSIST(fd >= 0);
    for (off_t step = 1 << 24; step >= 4096; step /= 4) {
        while (posix_fallocate(fd, size, step) == 0)
            size += step;
        (void)syncfs(fd);
    }
    INSIST(close(fd) == 0);
}

/* After the snapshot every block needs a copy, even in a file that has copy-on-write turned off. */
static void
full_btrfs(void)
{
    kiln_db *owner = open_owner(), *guest = open_guest(0);

    both_write(owner, guest);
    STORE(guest, 1, 1);
    INSIST(shell("btrfs -q subvolume snapshot disk disk/snapshot"));
    ballast_fill();
    (void)store_try(guest, 2, 2, 8, KILN_FULL);
    (void)store_try(owner, 2, 2, 8, KILN_FULL);
    kiln_db *later = open_with(KILN_SHARED);

    INSIST(load(owner, 1) == 1 && load(guest, 1) == 1 && load(later, 1) == 1);
    (void)kiln_close(later);
    (void)kiln_close(guest);
    (void)kiln_close(owner);
    INSIST(shell("rm disk/ballast && btrfs -q filesystem sync disk"));
    files_check(1, 1);
}

static void
a_full_btrfs_ends_no_process(void)
{
    scenario_run(btrfs_body, full_btrfs);
}

/* A snapshot keeps the inode numbers, so its data.kdb.ring has the label of the original. */
static void
snapshot(void)
{
    kiln_db *owner = open_owner(), *guest = open_guest(0);
    const char *original = path;

    STORE(guest, 1, 1);
    INSIST(shell("btrfs -q subvolume snapshot disk disk/snapshot"));
    path = test_path("disk/snapshot/db");
    files_check(1, 1);
    path = original;
    both_write(guest, owner);
    MUST(kiln_close(open_guest(0)));
    MUST(kiln_close(guest));
    MUST(kiln_close(owner));
}

static void
an_open_of_a_snapshot_leaves_the_ring_of_the_original_alone(void)
{
    scenario_run(btrfs_body, snapshot);
}

TEST_MAIN("share_apart", TEST(the_memory_lasts_until_the_last_close),
          TEST(an_erase_a_move_or_a_removal_leaves_no_memory),
          TEST(an_open_needs_no_access_to_the_memory_of_killed_processes),
          TEST(no_guest_attaches_while_a_new_owner_looks_for_guests),
          TEST(a_removed_memory_stays_the_only_ring),
          TEST(rings_leave_space_in_dev_shm_to_other_programs),
          TEST(an_open_of_a_snapshot_leaves_the_ring_of_the_original_alone),
          TEST(the_memory_of_killed_processes_is_removed),
          TEST(a_full_or_missing_dev_shm_fails_no_commit),
          TEST(another_container_gets_the_memory_from_any_owner),
          TEST(a_reader_on_a_read_only_mount_gets_and_gives_the_memory),
          TEST(an_open_fails_if_no_process_answers), TEST(a_full_btrfs_ends_no_process))
