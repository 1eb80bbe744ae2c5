/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/replication/test_remover.c -- a node frees large files in steps, and only its own. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/database/databases.h"
#include "replication/database/remover.h"
#include "tests/support/test.h"

enum { STEPS = 6, FILE_BYTES = (STEPS + 1) * REMOVER_STEP_BYTES };

static struct ftk_disk_ops ops;
static struct ftk_disk disk = {&ops};
static uint64_t free_bytes;

static ftk_status
dir_open(struct ftk_disk *own, const struct ftk_dir *dir, const char *path,
         struct ftk_dir **dir_out)
{
    ftk_status rc = ftk_disk_native()->ops->dir_open(ftk_disk_native(), dir, path, dir_out);

    if (rc == FTK_OK)
        (*dir_out)->disk = own;
    return rc;
}

static ftk_status
dir_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    (void)dir;
    *free_out = *total_out = free_bytes;
    return FTK_OK;
}

/* Returns a descriptor, which shows the size of the file after its removal. */
static int
file_create(const char *name)
{
    const int file = open(test_path(name), O_CREAT | O_RDWR | O_CLOEXEC, 0600);

    REQUIRE(file >= 0 && ftruncate(file, FILE_BYTES) == 0);
    return file;
}

static off_t
size_of(int file)
{
    struct stat about;

    REQUIRE(fstat(file, &about) == 0);
    return about.st_size;
}

static void
shrinking_await(int file)
{
    for (int i = 0; i < 60000 && size_of(file) > REMOVER_STEP_BYTES; i++)
        usleep(1000);
    CHECK_EQ(size_of(file), REMOVER_STEP_BYTES);
    close(file);
}

/* A seed stands for any directory, because all are removed by one function. */
static struct databases *
seed_create(int *file_out)
{
    struct databases_options options = {.dir = test_dir(), .place = {.disk = &disk}};
    struct databases *databases;

    ops = *ftk_disk_native()->ops;
    ops.dir_open = dir_open;
    ops.dir_space = dir_space;
    free_bytes = UINT64_C(1) << 40;
    REQUIRE_OK(databases_open(&options, &databases));
    REQUIRE(mkdir(test_path("shop"), 0700) == 0);
    *file_out = file_create("shop/data.kdb");
    return databases;
}

static void
seed_remove(struct databases *databases)
{
    databases_unseed(databases, &(struct catalog_database){.name = "shop"});
    CHECK(access(test_path("shop"), F_OK) != 0);
}

/* Files are shrunk in order, so a wrong step on `file` comes before those on a later one. */
static void
untouched_check(struct databases *databases, int file)
{
    int later;

    seed_remove(databases);
    free_bytes = UINT64_C(1) << 40;
    REQUIRE(mkdir(test_path("shop"), 0700) == 0);
    later = file_create("shop/data.kdb");
    seed_remove(databases);
    shrinking_await(later);
    CHECK_OK(databases_close(databases, false));
    CHECK_EQ(size_of(file), FILE_BYTES);
    close(file);
}

static void
name_goes_first_and_the_file_shrinks(void)
{
    int file;
    struct databases *databases = seed_create(&file);

    seed_remove(databases);
    shrinking_await(file);
    CHECK_OK(databases_close(databases, false));
}

static void
full_disk_gets_its_space_at_once(void)
{
    int file;
    struct databases *databases = seed_create(&file);

    free_bytes = FILE_BYTES;
    untouched_check(databases, file);
}

static void
file_with_a_second_name_is_kept(void)
{
    int file;
    struct databases *databases = seed_create(&file);

    REQUIRE(link(test_path("shop/data.kdb"), test_path("saved")) == 0);
    untouched_check(databases, file);
}

static void
target_of_a_link_is_kept(void)
{
    int file;
    struct databases *databases = seed_create(&file);

    REQUIRE(rename(test_path("shop/data.kdb"), test_path("saved")) == 0);
    REQUIRE(symlink("../saved", test_path("shop/data.kdb")) == 0);
    untouched_check(databases, file);
}

static void
reader_check(bool marks)
{
    int file;
    struct databases *databases = seed_create(&file);
    struct ftk_file *reader;

    REQUIRE_OK(ftk_file_open(ftk_disk_native(), test_path("shop/data.kdb"),
                             FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &reader));
    REQUIRE_OK(marks ? ftk_file_mark(reader, 7, true) : ftk_file_lock(reader, false));
    untouched_check(databases, file);
    ftk_file_close(reader);
}

static void
reader_with_a_lock_keeps_its_file(void)
{
    reader_check(false);
}

static void
reader_with_a_mark_keeps_its_file(void)
{
    reader_check(true);
}

TEST_MAIN("remover", TEST(name_goes_first_and_the_file_shrinks),
          TEST(full_disk_gets_its_space_at_once), TEST(file_with_a_second_name_is_kept),
          TEST(target_of_a_link_is_kept), TEST(reader_with_a_lock_keeps_its_file),
          TEST(reader_with_a_mark_keeps_its_file))
