/* SPDX-License-Identifier: Apache-2.0 */
/* A spool gives its bytes back any number of times, and an encrypted one stores none of them. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "load/base/kiln_spool.h"
#include "tests/support/test.h"

enum { PIECE = 64 << 10, BYTES_MAX = 3 * PIECE + 1 };
static const char marker[] = "a marker in the input";
static char written[BYTES_MAX], found[2 * BYTES_MAX];

/* `descriptor_out` is that of the file behind it: the lowest one that was free. */
static FILE *
spool_fill(bool encrypts, size_t size, int *descriptor_out)
{
    FILE *spool;

    *descriptor_out = open("/dev/null", O_RDONLY | O_CLOEXEC);
    close(*descriptor_out);
    REQUIRE(utils_spool_open(".", encrypts, &spool) == FTK_OK);
    for (size_t i = 0; i < size; i++)
        written[i] = marker[i % sizeof(marker)];
    CHECK(fwrite(written, 1, size / 3, spool) == size / 3);
    CHECK(fwrite(written + size / 3, 1, size - size / 3, spool) == size - size / 3);
    CHECK(fseek(spool, 0, SEEK_SET) == 0);
    return spool;
}

static void
every_pass_reads_what_was_written(void)
{
    static const size_t sizes[] = {0, 1, PIECE - 1, PIECE, PIECE + 1, BYTES_MAX - 1, BYTES_MAX};
    int descriptor;

    for (size_t i = 0; i < 2 * sizeof(sizes) / sizeof(sizes[0]); i++) {
        const size_t size = sizes[i / 2];
        FILE *spool = spool_fill(i % 2 != 0, size, &descriptor);

        CHECK(fread(found, 1, size / 2, spool) == size / 2);
        for (int pass = 0; pass < 2; pass++) {
            CHECK(fseek(spool, 0, SEEK_SET) == 0);
            CHECK(fread(found, 1, sizeof(found), spool) == size && !ferror(spool));
            CHECK(memcmp(found, written, size) == 0);
        }
        CHECK(fclose(spool) == 0);
    }
}

static void
only_a_plain_spool_stores_plain_bytes(void)
{
    for (int encrypts = 0; encrypts < 2; encrypts++) {
        int descriptor;
        FILE *spool = spool_fill(encrypts != 0, BYTES_MAX, &descriptor);
        const ssize_t size = pread(descriptor, found, sizeof(found), 0);

        REQUIRE(size >= BYTES_MAX);
        CHECK((memmem(found, (size_t)size, marker, strlen(marker)) == NULL) == (encrypts != 0));
        CHECK(fclose(spool) == 0);
    }
}

static void
a_changed_byte_is_an_error(void)
{
    int descriptor;
    FILE *spool = spool_fill(true, BYTES_MAX, &descriptor);
    const off_t offset = (off_t)PIECE + PIECE / 2;
    char byte = 0;

    CHECK(pread(descriptor, &byte, 1, offset) == 1);
    byte ^= 1;
    CHECK(pwrite(descriptor, &byte, 1, offset) == 1);
    CHECK(fread(found, 1, sizeof(found), spool) == PIECE && ferror(spool));
    CHECK(fclose(spool) == 0);
}

TEST_MAIN("utils_spool", TEST(every_pass_reads_what_was_written),
          TEST(only_a_plain_spool_stores_plain_bytes), TEST(a_changed_byte_is_an_error))
