/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/ftk/test_ftk_temp_file.c -- a kill at any moment leaves no temporary file. */
#include <errno.h>
#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/temp_file.h"
#include "tests/support/test.h"

static void
a_temporary_file_never_has_a_name(void)
{
    const char *dir = test_path("temporary");
    const int watch = inotify_init1(IN_NONBLOCK);
    struct ftk_file *file;
    struct stat about = {0};
    char events[4096];

    REQUIRE(mkdir(dir, 0700) == 0 && inotify_add_watch(watch, dir, IN_CREATE) >= 0);
    const int probe = open(dir, O_TMPFILE | O_RDWR, 0600);
    const int descriptor = ftk_temp_descriptor_open(dir);

    REQUIRE(descriptor >= 0 && fstat(descriptor, &about) == 0);
    CHECK_EQ(about.st_nlink, 0);
    CHECK_EQ(about.st_mode & 077, 0);
    CHECK_EQ(write(descriptor, "a", 1), 1);
    REQUIRE_EQ(ftk_temp_file_open(NULL, dir, &file), FTK_OK);
    CHECK_EQ(read(watch, events, sizeof(events)) < 0, probe >= 0);
    CHECK_EQ(rmdir(dir), 0);
    CHECK(ftk_temp_descriptor_open(dir) < 0 && errno == ENOENT);
    ftk_file_close(file);
    close(descriptor);
    close(watch);
    if (probe >= 0)
        close(probe);
}

TEST_MAIN("ftk_temp_file", TEST(a_temporary_file_never_has_a_name))
