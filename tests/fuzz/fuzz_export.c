/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_export.c -- the stream of kiln import: any bytes are refused, or become a
 * database whose export comes back as it was.  The input is tried as it is, and as the payload of
 * frames with right checksums.
 */
#include "tests/support/transfer_testing.h"
#include "batch/export/export_format.h"
#include "batch/export/export_frames.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* owner: *bytes_out, the export of what was imported, is the caller's; NULL: it was refused. */
static void
import_and_export(const void *stream, size_t size, char **bytes_out, size_t *size_out)
{
    kiln_txn *txn = transfer_fuzz_begin();

    *bytes_out = NULL;
    if (transfer_import(txn, stream, size) == FTK_OK)
        FTK_ASSERT(transfer_export(txn, bytes_out, size_out) == FTK_OK);
    kiln_txn_abort(txn);
}

static void
stream_try(const void *stream, size_t size)
{
    size_t first_size, second_size;
    char *first, *second;

    import_and_export(stream, size, &first, &first_size);
    if (first == NULL)
        return;
    import_and_export(first, first_size, &second, &second_size);
    FTK_ASSERT(second != NULL && ftk_bytes_compare(first, first_size, second, second_size) == 0);
    free(first);
    free(second);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct export_frames frames;
    size_t stream_size;
    char *stream;
    FILE *out;

    if (size == 0)
        return 0;
    stream_try(data, size);
    out = open_memstream(&stream, &stream_size);
    FTK_ASSERT(out != NULL);
    export_frames_write_begin(&frames, out, size % 4 == 0 ? EXPORT_VERSION : EXPORT_VERSION_FIRST);
    export_frames_write(&frames, data, size);
    FTK_ASSERT(export_frames_write_end(&frames) == FTK_OK && fclose(out) == 0);
    export_frames_release(&frames);
    stream_try(stream, stream_size);
    free(stream);
    return 0;
}
