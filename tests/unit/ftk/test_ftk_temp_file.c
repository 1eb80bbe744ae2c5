/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/ftk/test_ftk_temp_file.c -- the place, contents and secrecy of temporary files. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/cipher.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/temp_file.h"
#include "tests/support/test.h"

enum { BLOCK = 4096, STORED = BLOCK + FTK_CIPHER_TRAILER_BYTES, BYTES_MAX = 40000 };
static const char marker[] = "a marker in the file";
static uint8_t model[BYTES_MAX], bytes[2 * BYTES_MAX];

static void
a_temporary_file_never_has_a_name(void)
{
    const char *dir = test_path("temporary");
    const int watch = inotify_init1(IN_NONBLOCK);
    struct ftk_temp *temp, *none;
    struct stat about = {0};
    char events[4096];

    REQUIRE(mkdir(dir, 0700) == 0 && inotify_add_watch(watch, dir, IN_CREATE) >= 0);
    const int probe = open(dir, O_TMPFILE | O_RDWR, 0600);

    REQUIRE_OK(ftk_temp_open(dir, false, &temp));
    REQUIRE(fstat(ftk_temp_descriptor(temp), &about) == 0);
    CHECK_EQ(about.st_nlink, 0);
    CHECK_EQ(about.st_mode & 077, 0);
    CHECK_EQ(read(watch, events, sizeof(events)) < 0, probe >= 0);
    CHECK_EQ(rmdir(dir), 0);
    CHECK_STATUS(ftk_temp_open(dir, false, &none), FTK_IO);
    CHECK(strstr(ftk_error_last()->text, dir) != NULL);
    ftk_temp_close(temp);
    close(watch);
    if (probe >= 0)
        close(probe);
}

/* Not even root can create a file in /proc. */
static void
a_directory_that_takes_no_file_is_passed_over(void)
{
    char before[PATH_MAX];
    struct ftk_temp *temp;

    (void)snprintf(before, sizeof(before), "%s", ftk_temp_dir());
    REQUIRE(setenv("TMPDIR", "/proc", 1) == 0);
    CHECK(strcmp(ftk_temp_dir(), "/var/tmp") == 0 || strcmp(ftk_temp_dir(), "/tmp") == 0);
    CHECK_OK(ftk_temp_open(NULL, false, &temp));
    ftk_temp_close(temp);
    REQUIRE(setenv("TMPDIR", before, 1) == 0);
    CHECK_STR(ftk_temp_dir(), before);
}

static void
a_directory_is_private_and_its_removal_follows_no_link(void)
{
    char dir[PATH_MAX], link[PATH_MAX + 8];
    struct stat about = {0};

    REQUIRE(mkdir(test_path("kept"), 0700) == 0 && mkdir(test_path("kept/inner"), 0700) == 0);
    REQUIRE_OK(ftk_temp_dir_create(test_dir(), "test", dir));
    CHECK(stat(dir, &about) == 0 && (about.st_mode & 077) == 0);
    (void)snprintf(link, sizeof(link), "%s/link", dir);
    REQUIRE(symlink("../kept", link) == 0);
    CHECK_OK(ftk_tree_remove(dir));
    CHECK(access(dir, F_OK) != 0 && access(test_path("kept/inner"), F_OK) == 0);
    CHECK_STATUS(ftk_temp_dir_create(test_path("missing"), "test", dir), FTK_IO);
    CHECK_STR(dir, "");
}

/* Half of the numbers are at the edge of a block. */
static size_t
number_pick(struct ftk_random *random, size_t limit)
{
    const size_t number = (size_t)ftk_random_below(random, limit);

    return ftk_random_below(random, 2) == 0 ? number : number / BLOCK * BLOCK;
}

static void
model_compare(bool encrypts)
{
    struct ftk_random random = test_random();
    struct ftk_temp *temp;
    size_t size = 0;

    memset(model, 0, sizeof(model));
    REQUIRE_OK(ftk_temp_open(test_dir(), encrypts, &temp));
    for (uint64_t round = test_rounds(5000); round > 0; round--) {
        const size_t at = number_pick(&random, 30000), count = 1 + number_pick(&random, 9999);
        const uint64_t kind = ftk_random_below(&random, 8);

        if (kind == 0) {
            REQUIRE_OK(ftk_temp_truncate(temp, at));
            memset(model + at, 0, BYTES_MAX - at);
            size = at;
        } else if (kind < 4) {
            for (size_t i = 0; i < count; i++)
                model[at + i] = (uint8_t)(round + i / 3);
            REQUIRE_OK(ftk_temp_write(temp, model + at, count, at));
            size = at + count > size ? at + count : size;
        } else if (at + count <= size) {
            REQUIRE_OK(ftk_temp_read(temp, bytes, count, at));
            REQUIRE(memcmp(bytes, model + at, count) == 0);
        } else {
            CHECK_STATUS(ftk_temp_read(temp, bytes, count, at), FTK_IO);
        }
        REQUIRE_EQ(ftk_temp_size(temp), size);
    }
    ftk_temp_close(temp);
}

static void
a_file_behaves_as_an_array(void)
{
    model_compare(false);
    model_compare(true);
}

/* The descriptor of the next temporary file: the second free one, after the directory's. */
static int
descriptor_predict(void)
{
    const int first = open("/dev/null", O_RDONLY | O_CLOEXEC);
    const int second = open("/dev/null", O_RDONLY | O_CLOEXEC);

    close(second);
    close(first);
    return second;
}

static FILE *
stream_fill(bool encrypts, size_t size, int *descriptor_out)
{
    FILE *stream;

    *descriptor_out = descriptor_predict();
    REQUIRE_OK(ftk_temp_stream_open(test_dir(), encrypts, &stream));
    for (size_t i = 0; i < size; i++)
        model[i] = (uint8_t)marker[i % sizeof(marker)];
    CHECK(fwrite(model, 1, size / 3, stream) == size / 3);
    CHECK(fwrite(model + size / 3, 1, size - size / 3, stream) == size - size / 3);
    CHECK(fseek(stream, 0, SEEK_SET) == 0);
    return stream;
}

static void
every_pass_of_a_stream_reads_what_was_written(void)
{
    static const size_t sizes[] = {0, 1, BLOCK - 1, BLOCK, BLOCK + 1, BYTES_MAX};
    int descriptor;

    for (size_t i = 0; i < 2 * sizeof(sizes) / sizeof(sizes[0]); i++) {
        const size_t size = sizes[i / 2];
        FILE *stream = stream_fill(i % 2 != 0, size, &descriptor);

        CHECK(fread(bytes, 1, size / 2, stream) == size / 2);
        CHECK_EQ(ftell(stream), (long)(size / 2));
        for (int pass = 0; pass < 2; pass++) {
            CHECK(fseek(stream, 0, SEEK_SET) == 0);
            CHECK(fread(bytes, 1, sizeof(bytes), stream) == size && !ferror(stream));
            CHECK(memcmp(bytes, model, size) == 0);
        }
        CHECK(fclose(stream) == 0);
    }
}

static void
a_stream_that_has_lost_a_write_cannot_be_read(void)
{
    int descriptor;
    FILE *stream = stream_fill(false, 0, &descriptor);

    ftk_fault_arm(FTK_FAULT_WRITE, 1, 1);
    (void)fwrite(model, 1, BYTES_MAX, stream);
    ftk_fault_disarm();
    clearerr(stream);
    CHECK(fseek(stream, 0, SEEK_SET) != 0 && errno == EIO);
    (void)fclose(stream);
}

/* The sizes are on both sides of the longest batch, which has 64 blocks. */
static void
long_transfers_keep_their_bytes_and_detect_a_change(void)
{
    enum { TOTAL = 400 * BLOCK };
    static const unsigned sizes[] = {2 * BLOCK, 64 * BLOCK + 1, 130 * BLOCK - 5};
    static uint8_t written[TOTAL], found[TOTAL];
    struct ftk_random random = test_random();

    for (size_t i = 0; i < TOTAL; i++)
        written[i] = (uint8_t)ftk_random_below(&random, 256);
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        const int descriptor = descriptor_predict();
        struct ftk_temp *temp;
        size_t end = 0;

        REQUIRE_OK(ftk_temp_open(test_dir(), true, &temp));
        for (; end + sizes[i] <= TOTAL; end += sizes[i])
            REQUIRE_OK(ftk_temp_write(temp, written + end, sizes[i], end));
        REQUIRE_OK(ftk_temp_read(temp, found + i, end - i, i));
        CHECK(memcmp(found + i, written + i, end - i) == 0);
        REQUIRE(pwrite(descriptor, written, 16, (off_t)70 * STORED) == 16);
        CHECK_STATUS(ftk_temp_read(temp, found, end, 0), FTK_IO);
        ftk_temp_close(temp);
    }
}

static void
a_changed_moved_or_erased_block_is_an_error(void)
{
    for (int damage = 0; damage < 3; damage++) {
        int descriptor;
        FILE *stream = stream_fill(true, BYTES_MAX, &descriptor);

        REQUIRE(pread(descriptor, bytes, STORED, damage == 1 ? STORED : 0) == STORED);
        bytes[7] ^= damage == 0;
        if (damage == 2)
            memset(bytes, 0, STORED);
        REQUIRE(pwrite(descriptor, bytes, STORED, 0) == STORED);
        CHECK(fread(bytes, 1, 1, stream) == 0 && ferror(stream));
        (void)fclose(stream);
    }
}

static bool
stores_the_marker(bool encrypts)
{
    int descriptor;
    FILE *stream = stream_fill(encrypts, BYTES_MAX, &descriptor);
    const ssize_t size = pread(descriptor, bytes, sizeof(bytes), 0);

    REQUIRE(size >= BYTES_MAX - BLOCK);
    CHECK(fclose(stream) == 0);
    return memmem(bytes, (size_t)size, marker, strlen(marker)) != NULL;
}

/* It changes the process, so it is the last case. */
static void
only_a_plain_file_stores_plain_bytes(void)
{
    CHECK(stores_the_marker(false));
    CHECK(!stores_the_marker(true));
    ftk_temp_encrypt_from_now();
    CHECK(!stores_the_marker(false));
}

TEST_MAIN("ftk_temp_file", TEST(a_temporary_file_never_has_a_name),
          TEST(a_directory_that_takes_no_file_is_passed_over),
          TEST(a_directory_is_private_and_its_removal_follows_no_link),
          TEST(a_file_behaves_as_an_array), TEST(every_pass_of_a_stream_reads_what_was_written),
          TEST(a_stream_that_has_lost_a_write_cannot_be_read),
          TEST(long_transfers_keep_their_bytes_and_detect_a_change),
          TEST(a_changed_moved_or_erased_block_is_an_error),
          TEST(only_a_plain_file_stores_plain_bytes))
