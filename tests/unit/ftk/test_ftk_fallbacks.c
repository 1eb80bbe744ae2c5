/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/ftk/test_ftk_fallbacks.c -- databases on systems unlike the usual one: a full XFS or
 * ZFS, large sectors, file leases, and a filter that refuses asynchronous I/O.
 *
 * This program replaces the system calls concerned with versions that can act as those systems do.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <libaio.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "ftk/disk_internal.h"
#include "rfl/streams.h"
#include "tests/unit/engine/engine_testing.h"

enum { BLOCK = 4096, ZFS_MAGIC = 0x2fc12fc1, DIOALIGN = 0x2000, DIO_OFFSET_ALIGN_AT = 0x9c };

static atomic_bool disk_full, is_zfs, large_sectors, submit_refused;
static atomic_llong allocated_bytes;

/* The C library's own, for which `syscall` below stands in. */
static long
system_call(long number, const long arguments[6])
{
    void *symbol = dlsym(RTLD_NEXT, "syscall");
    long (*call)(long, ...);

    memcpy(&call, &symbol, sizeof(call));
    return call(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4],
                arguments[5]);
}

__attribute__((no_sanitize_address)) long
syscall(long number, ...)
{
    long arguments[6], result;
    va_list list;

    va_start(list, number);
    for (int i = 0; i < 6; i++)
        arguments[i] = va_arg(list, long);
    va_end(list);
    if (number == SYS_io_submit && submit_refused) {
        errno = EPERM;
        return -1;
    }
    result = system_call(number, arguments);
    if (number == SYS_statx && result == 0 && large_sectors) {
        uint32_t *words;

        memcpy(&words, &arguments[4], sizeof(arguments[4]));
        words[0] |= DIOALIGN;
        words[DIO_OFFSET_ALIGN_AT / 4 - 1] = 512;
        words[DIO_OFFSET_ALIGN_AT / 4] = 16384;
    }
    return result;
}

int
io_submit(io_context_t context, long count, struct iocb *list[])
{
    long result = syscall(SYS_io_submit, context, count, list);

    return result < 0 ? -errno : (int)result;
}

/* A full XFS or ZFS refuses every range, even one that the file already owns. */
int
fallocate(int fd, int mode, off_t offset, off_t size)
{
    if (disk_full) {
        errno = ENOSPC;
        return -1;
    }
    allocated_bytes += size;
    return (int)syscall(SYS_fallocate, fd, mode, offset, size);
}

int
fstatfs(int fd, struct statfs *about)
{
    int result = (int)syscall(SYS_fstatfs, fd, about);

    if (is_zfs)
        about->f_type = ZFS_MAGIC;
    return result;
}

static kiln_db *
opened(void)
{
    kiln_options options = engine_options(KILN_CREATE);
    kiln_db *db;

    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
put_and_close(kiln_db *db, const char *value)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, engine_coll(txn, "c"), "key", value));
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
}

static void
check_and_close(kiln_db *db, const char *value)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);

    CHECK_VALUE(txn, engine_coll(txn, "c"), "key", value);
    kiln_txn_abort(txn);
    engine_check(db);
    OK(kiln_close(db));
}

static void
database_on_a_full_disk_opens_and_deletes(void)
{
    kiln_txn *txn;
    kiln_db *db;

    put_and_close(opened(), "value");
    disk_full = true;
    db = opened();
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_delete(txn, engine_coll(txn, "c"), "key", 3));
    OK(kiln_txn_commit(txn));
    check_and_close(db, NULL);
    disk_full = false;
}

static void
raft_log_on_a_full_disk_opens(void)
{
    struct rfl_streams_options options = {.disk = ftk_disk_native(), .dir = test_path("log")};
    struct rfl_streams *streams;

    for (int full = 0; full < 2; full++) {
        disk_full = full;
        REQUIRE_OK(rfl_streams_open(&options, &streams));
        CHECK_OK(rfl_streams_close(streams));
    }
    disk_full = false;
}

/* More extents than one request for the extent map returns. */
static void
holes_are_allocated_once(void)
{
    enum { STRIDE = 16 * BLOCK, BYTES = 150 * STRIDE };
    struct ftk_file *file;
    struct stat about;
    char byte;

    REQUIRE_OK(ftk_file_open(ftk_disk_native(), test_path("f"), FTK_OPEN_CREATE, &file));
    REQUIRE_OK(ftk_file_truncate(file, BYTES));
    for (uint64_t at = STRIDE; at < BYTES; at += STRIDE)
        REQUIRE_OK(ftk_file_write(file, "x", 1, at));
    disk_full = true;
    CHECK_STATUS(ftk_file_allocate(file, 0, BYTES), FTK_NOSPACE);
    disk_full = false;
    REQUIRE_OK(ftk_file_allocate(file, 0, BYTES));
    REQUIRE_EQ(stat(test_path("f"), &about), 0);
    CHECK(about.st_blocks * 512 >= BYTES);
    allocated_bytes = 0;
    REQUIRE_OK(ftk_file_allocate(file, 0, BYTES + STRIDE));
    CHECK_EQ(allocated_bytes, STRIDE);
    REQUIRE_OK(ftk_file_read(file, &byte, 1, STRIDE));
    CHECK_EQ(byte, 'x');
    ftk_file_close(file);
}

/* A file in memory has no extent map, like one on ZFS. */
static void
holes_on_zfs_need_no_space(void)
{
    int fd = (int)syscall(SYS_memfd_create, "zfs", 0);

    REQUIRE(fd >= 0 && ftruncate(fd, BLOCK) == 0);
    disk_full = true;
    CHECK_EQ(ftk__holes_allocate(fd, 0, BLOCK), ENOSPC);
    is_zfs = true;
    CHECK_EQ(ftk__holes_allocate(fd, 0, BLOCK), 0);
    disk_full = is_zfs = false;
    close(fd);
}

static void
large_sectors_use_the_page_cache(void)
{
    kiln_db *db;

    large_sectors = true;
    db = opened();
    CHECK(!db->data->direct);
    put_and_close(db, "value");
    check_and_close(opened(), "value");
    large_sectors = false;
}

static void
refused_io_submit_uses_threads(void)
{
    struct ftk_disk *disk = ftk_disk_native();
    struct ftk_aio *aio;

    submit_refused = true;
    REQUIRE_OK(disk->ops->aio_open(disk, FTK_AIO_AUTO, 4, &aio));
    CHECK_STR(aio->name, "threads");
    disk->ops->aio_close(aio);
    put_and_close(opened(), "value");
    check_and_close(opened(), "value");
    submit_refused = false;
}

static void
io_submit_refused_after_the_open_loses_nothing(void)
{
    kiln_db *db = opened();

    submit_refused = true;
    put_and_close(db, "value");
    submit_refused = false;
    check_and_close(opened(), "value");
}

static int leased_fd;
static volatile sig_atomic_t lease_breaks;

static void
lease_release(int number)
{
    (void)number;
    lease_breaks++;
    (void)fcntl(leased_fd, F_SETLEASE, F_UNLCK);
}

static void
open_waits_for_a_lease(void)
{
    put_and_close(opened(), "value");
    (void)signal(SIGIO, lease_release);
    leased_fd = open(test_path("db/data.kdb"), O_RDONLY | O_CLOEXEC);
    REQUIRE(leased_fd >= 0);
    if (fcntl(leased_fd, F_SETLEASE, F_RDLCK) == 0) { /* not on every file system */
        check_and_close(opened(), "value");
        CHECK(lease_breaks > 0);
    }
    close(leased_fd);
}

TEST_MAIN("ftk_fallbacks", TEST(database_on_a_full_disk_opens_and_deletes),
          TEST(raft_log_on_a_full_disk_opens), TEST(holes_are_allocated_once),
          TEST(holes_on_zfs_need_no_space), TEST(large_sectors_use_the_page_cache),
          TEST(refused_io_submit_uses_threads),
          TEST(io_submit_refused_after_the_open_loses_nothing), TEST(open_waits_for_a_lease))
