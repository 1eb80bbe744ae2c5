/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_sections.c -- any changes of a section of log, with its checksum put right.
 *
 * Each pair of input bytes is an offset and a new byte.  The section is verified, and if that
 * passes it is sometimes restored.  Each call must end with a status.
 */
#include <stdlib.h>

#include "ftk/checksum.h"
#include "tests/support/section_testing.h"
#include "tests/support/simdisk.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct ftk_buffer base, section;

static ftk_status
section_try(const char *path, struct ftk_span bytes)
{
    struct simdisk *disk = simdisk_new(&(struct simdisk_options){.capacity = 64 << 20});
    struct section_log log = {.until_ns = UINT64_MAX, .disk = simdisk_disk(disk)};
    kiln_restore_report report;
    ftk_status rc = memory_restore(path, ftk_buffer_span(&base), bytes, NULL, &log, &report);

    simdisk_free(disk);
    return rc;
}

static void
seed_make(void)
{
    static const uint8_t flags[] = {PIECE_RECORD | PIECE_COMMIT, PIECE_WHOLE,
                                    PIECE_FIRST | PIECE_RECORD, PIECE_RECORD | PIECE_COMMIT};
    struct simdisk *disk = simdisk_new(NULL);
    struct ftk_buffer entry = {0}, body = {0};

    for (uint64_t n = 0; n < sizeof(flags); n++) {
        piece_put(&entry, flags[n], BASE_SEQUENCE + (n < 2 ? n : 2), (char)('a' + n));
        section_entry_add(&body, &(struct section_entry){2, n, false, ftk_buffer_span(&entry)});
        ftk_buffer_release(&entry);
    }
    if (base_make("/db", simdisk_disk(disk), NULL, &base) != FTK_OK ||
        section_write(&(struct section_head){.after = 1, .last = 1 + sizeof(flags)},
                      ftk_buffer_span(&body), NULL, &section) != FTK_OK ||
        section_try("/new", ftk_buffer_span(&section)) != FTK_OK)
        abort();
    ftk_buffer_release(&body);
    simdisk_free(disk);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t bytes[256];
    uint64_t first, next;

    if (section.size == 0)
        seed_make();
    FTK_ASSERT(section.size <= sizeof(bytes));
    (void)section_entry_sequences((struct ftk_span){data, size}, &first, &next);
    memcpy(bytes, section.bytes, section.size);
    for (size_t i = 0; i + 2 <= size && i < 8; i += 2)
        bytes[data[i] % section.size] = data[i + 1];
    ftk_put_le64(bytes, ftk_checksum(bytes + 8, section.size - 8, 0));
    if (section_try(NULL, (struct ftk_span){bytes, section.size}) == FTK_OK && size % 4 == 2)
        (void)section_try("/new", (struct ftk_span){bytes, section.size});
    return 0;
}
