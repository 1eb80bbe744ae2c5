/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_record_text.c -- the JSON of kiln record put: any text is refused with its place,
 * or becomes a record that is written and read back unchanged.
 */
#include "internal/kiln_frontend.h"
#include "tests/support/transfer_testing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A date-time that keeps its spelling is read as a text once its field is widened. */
static bool
has_marks(const kiln_record *record)
{
    size_t plain, all;

    (void)kiln_record_items(record, NULL, 0, &plain);
    (void)kiln_record_items_marked(record, NULL, 0, &all);
    return all > plain;
}

static void
record_again(struct utils_reader *reader)
{
    uint64_t sum = transfer_record_sum(reader->txn, reader->record), id = reader->id;
    struct ftk_buffer line = {0}, again = {0};
    bool marked = has_marks(reader->record);

    FTK_ASSERT(utils_record_line(&line, reader->txn, reader->record, id) == FTK_OK);
    FTK_ASSERT(utils_record_from_json(reader, (const char *)line.bytes, line.size) == FTK_OK);
    FTK_ASSERT(reader->id == id);
    FTK_ASSERT(marked || transfer_record_sum(reader->txn, reader->record) == sum);
    FTK_ASSERT(utils_record_line(&again, reader->txn, reader->record, id) == FTK_OK);
    FTK_ASSERT(again.size == line.size && memcmp(again.bytes, line.bytes, line.size) == 0);
    ftk_buffer_release(&line);
    ftk_buffer_release(&again);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct utils_reader reader = {.learn = true};
    ftk_status rc;

    if (size == 0)
        return 0;
    reader.txn = transfer_fuzz_begin();
    FTK_ASSERT(kiln_record_new(&reader.record) == KILN_OK);
    if ((rc = utils_record_from_json(&reader, (const char *)data, size)) == FTK_OK)
        record_again(&reader);
    FTK_ASSERT(rc == FTK_OK || rc == FTK_INVALID || rc == FTK_TOOBIG);
    FTK_ASSERT(reader.line >= 1 && reader.line <= size + 1);
    FTK_ASSERT(reader.column >= 1 && reader.column <= size + 1);
    FTK_ASSERT(rc == FTK_OK || strchr(ftk_error_last()->text, '\n') == NULL);
    kiln_record_free(reader.record);
    utils_reader_release(&reader);
    kiln_txn_abort(reader.txn);
    return 0;
}
