/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_out_spill.c -- the batches of an outgoing result in a temporary file.
 *
 * A batch is one block.  For each part it has three counts of 8 bytes (values, nulls, bytes of
 * data), and then the kinds, the words and the data.  Only this process reads the file.
 */
#include "engine/arrow/arrow_out_internal.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"

static void
part_write(const struct arrow_part *part, struct ftk_buffer *block)
{
    ftk_buffer_u64(block, part->count);
    ftk_buffer_u64(block, part->null_count);
    ftk_buffer_u64(block, part->data.size);
    if (part->count == 0)
        return;
    ftk_buffer_add(block, part->kinds, part->count);
    ftk_buffer_add(block, part->words + 1, part->count * sizeof(int64_t));
    ftk_buffer_add(block, part->data.bytes, part->data.size);
}

ftk_status
arrow__batch_spill(struct arrow_out *result, struct arrow_batch *batch)
{
    struct ftk_buffer block = {0};
    ftk_status rc;

    if (result->file == NULL)
        FTK_TRY(ftk_temp_open(NULL, false, &result->file));
    for (uint32_t i = 0; i < batch->part_count; i++) {
        part_write(&batch->parts[i], &block);
        arrow__part_release(&batch->parts[i]);
    }
    FTK_TRY(ftk_buffer_status(&block));
    batch->offset = ftk_temp_size(result->file);
    FTK_TRY(ftk_temp_write(result->file, block.bytes, block.size, batch->offset));
    batch->size = block.size;
    ftk_free(batch->parts);
    batch->parts = NULL;
out:
    ftk_buffer_release(&block);
    if (rc == FTK_NOSPACE) {
        const struct ftk_error cause = *ftk_error_last();
        rc = FTK_FAIL_OS(rc, cause.os_errno,
                         "cannot keep the Arrow result in a temporary file: %.150s; TMPDIR selects "
                         "another directory",
                         cause.text);
    }
    return rc;
}

static ftk_status
block_damaged(void)
{
    return FTK_FAIL(FTK_IO, "the temporary file of the Arrow result is damaged");
}

static ftk_status
part_read(struct ftk_reader *reader, struct arrow_part *part)
{
    const uint64_t count = ftk_reader_u64(reader), null_count = ftk_reader_u64(reader);
    const uint64_t data_size = ftk_reader_u64(reader);
    ftk_status rc;

    if (count > reader->left.size)
        return block_damaged();
    if (count == 0)
        return FTK_OK;
    FTK_TRY(arrow__part_reserve(part, count));
    part->count = count;
    part->null_count = null_count;
    ftk_reader_copy(reader, part->kinds, count);
    ftk_reader_copy(reader, part->words + 1, count * sizeof(int64_t));
    const struct ftk_span data = ftk_reader_span(reader, data_size);
    ftk_buffer_add(&part->data, data.bytes, data.size);
    rc = ftk_buffer_status(&part->data);
out:
    return rc;
}

ftk_status
arrow__batch_load(const struct arrow_out *result, const struct arrow_batch *spilled,
                  struct arrow_batch **batch_out)
{
    struct ftk_reader reader = {.left.size = spilled->size};
    uint8_t *block = NULL;
    struct arrow_batch *batch = NULL;
    ftk_status rc;

    *batch_out = NULL;
    FTK_TRY(ftk_alloc(spilled->size, (void **)&block));
    FTK_TRY(ftk_temp_read(result->file, block, spilled->size, spilled->offset));
    reader.left.bytes = block;
    FTK_TRY(FTK_NEW(&batch));
    atomic_init(&batch->references, 1);
    batch->index = spilled->index;
    batch->row_count = spilled->row_count;
    batch->part_count = spilled->part_count;
    FTK_TRY(FTK_NEW_ARRAY(&batch->parts, batch->part_count));
    for (uint32_t i = 0; i < batch->part_count; i++)
        FTK_TRY(part_read(&reader, &batch->parts[i]));
    FTK_TRY(ftk_reader_ended(&reader) ? arrow__batch_prepare(result, batch) : block_damaged());
    *batch_out = batch;
    batch = NULL;
out:
    arrow__batch_release(batch);
    ftk_free(block);
    return rc;
}
