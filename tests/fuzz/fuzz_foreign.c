/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_foreign.c -- the dumps of mdb_dump and ldb.  Any lines are read or refused with a
 * message of one line, and a pair is never longer than its text.
 */
#include <stdlib.h>
#include <string.h>

#include "utils/formats/kiln_foreign.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The line gets memory of its exact size, so that a sanitizer sees a read past its end. */
static ftk_status
line_feed(struct utils_foreign *dump, const uint8_t *bytes, size_t size, bool whole)
{
    const struct ftk_line line = {calloc(1, size + 1), size, whole};
    struct utils_foreign_item item;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(line.text != NULL);
    memcpy(line.text, bytes, size);
    if (dump->state == UTILS_FOREIGN_NONE)
        dump->state = utils_foreign_detect(line);
    if (dump->state != UTILS_FOREIGN_NONE &&
        (rc = utils_foreign_line(dump, line, &item)) == FTK_OK && item.key.data != NULL)
        FTK_ASSERT(whole && (const char *)item.value.data + item.value.size <= line.text + size);
    free(line.text);
    return rc;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct utils_foreign dump = {.state = UTILS_FOREIGN_NONE};
    ftk_status rc = FTK_OK;

    for (size_t at = 0, length; at < size && rc == FTK_OK; at += length + 1) {
        const uint8_t *end = memchr(data + at, '\n', size - at);

        length = end != NULL ? (size_t)(end - data) - at : size - at;
        rc = line_feed(&dump, data + at, length, end != NULL);
    }
    if (rc == FTK_OK)
        rc = utils_foreign_end(&dump);
    FTK_ASSERT(rc == FTK_OK || (rc == FTK_INVALID && strchr(ftk_error_last()->text, '\n') == NULL));
    utils_foreign_release(&dump);
    return 0;
}
