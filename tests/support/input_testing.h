/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/input_testing.h -- run the reader of load/text over text in memory. */
#ifndef TESTS_SUPPORT_INPUT_TESTING_H
#define TESTS_SUPPORT_INPUT_TESTING_H

#include <sys/mman.h>
#include <unistd.h>

#include "load/text/kiln_input.h"
#include "tests/support/transfer_testing.h"

struct input_result {
    ftk_status status;
    char error[FTK_ERROR_TEXT_MAX];
    uint64_t count;
    uint64_t sum; /* over the ids and the contents of the records, in their order */
    uint64_t notes_sum;
};

static inline uint64_t
input_sum_add(uint64_t sum, kiln_txn *txn, const kiln_record *record, uint64_t id)
{
    const uint64_t pair[] = {id, transfer_record_sum(txn, record)};

    return ftk_checksum(pair, sizeof(pair), sum);
}

/* Read all records of the text, as from a regular file, for the container "c". */
static inline struct input_result
input_read_all(kiln_txn *txn, const void *text, size_t size,
               const struct load_input_options *options)
{
    struct input_result result = {.status = FTK_OK};
    int fd = memfd_create("input", 0);
    struct load_input *input = NULL;
    const kiln_record *record;
    struct load_target target = {.creates = true};
    char *written = NULL;
    size_t written_size;
    FILE *out = open_memstream(&written, &written_size);
    uint64_t id;
    ftk_status rc;

    FTK_ASSERT(fd >= 0 && out != NULL && pwrite(fd, text, size, 0) == (ssize_t)size);
    FTK_TRY(kiln_container_define(txn, "c", &target.container));
    FTK_TRY(load_input_open(fd, options, &input));
    FTK_TRY(load_input_bind(input, txn, &target));
    while ((rc = load_input_next(input, txn, &record, &id)) == FTK_OK && record != NULL) {
        FTK_ASSERT(load_input_line(input) >= 1);
        result.sum = input_sum_add(result.sum, txn, record, id);
        result.count++;
    }
    load_input_report(input, out);
    load_input_notes(input, out);
out:
    result.status = rc;
    if (rc != FTK_OK)
        memcpy(result.error, ftk_error_last()->text, sizeof(result.error));
    load_input_close(input);
    load_target_release(&target);
    fclose(out);
    if (strstr(written, "note: ") != NULL)
        result.notes_sum =
            ftk_checksum(strstr(written, "note: "), strlen(strstr(written, "note: ")), 0);
    free(written);
    close(fd);
    return result;
}

#endif
