/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_unpack.c -- compressed files and archives.  Any input is unpacked or refused with
 * a message of one line, and the bytes do not depend on the size of the reads.
 */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <zlib.h>

#include "load/source/kiln_archive.h"

enum { OUTPUT_BYTES_MAX = 1 << 20 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns whether all of the input was read. */
static bool
unpack_all(int fd, size_t read_bytes, uLong *sum_out)
{
    const struct ftk_unpack_options options = {
        .fd = fd, .formats = load_archive_formats, .several = true};
    struct ftk_unpacker *unpacker;
    struct ftk_buffer bytes = {0};
    ftk_status rc = ftk_unpack_open(&options, &unpacker);

    *sum_out = 0;
    while (rc == FTK_OK && (rc = ftk_unpack_next(unpacker)) == FTK_OK) {
        for (size_t before = SIZE_MAX; rc == FTK_OK && before != bytes.size;) {
            before = bytes.size;
            rc = before < OUTPUT_BYTES_MAX ? ftk_unpack_read(unpacker, &bytes, read_bytes)
                                           : FTK_FAIL(FTK_INVALID, "enough");
        }
        FTK_ASSERT(strpbrk(unpacker->member.name, "\n\033") == NULL);
        ftk_buffer_printf(&bytes, "%s%s", unpacker->member.name, unpacker->member.formats);
    }
    FTK_ASSERT(rc == FTK_NOTFOUND || rc == FTK_INVALID || rc == FTK_NOMEM);
    FTK_ASSERT(strchr(ftk_error_last()->text, '\n') == NULL);
    *sum_out = crc32(0, bytes.bytes, (uInt)bytes.size);
    ftk_buffer_release(&bytes);
    ftk_unpack_close(unpacker);
    return rc == FTK_NOTFOUND;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int fd = memfd_create("packed", 0);
    uLong whole, pieces;

    FTK_ASSERT(fd >= 0 && (size == 0 || write(fd, data, size) == (ssize_t)size));
    if (unpack_all(fd, 1 << 16, &whole))
        FTK_ASSERT(unpack_all(fd, 1 + size % 61, &pieces) && pieces == whole);
    close(fd);
    return 0;
}
