/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_block.c -- see records_block.h. */
#include "engine/records/store/records_block.h"

#include "engine/records/store/records_batch_internal.h"
#include "ftk/checksum.h"

/* Linking has a fixed cost, so the writer adds fewer records one by one. */
enum { LINKED_COUNT_MIN = 16, COUNT_MAX = 16384, BYTES_MAX = 1 << 20 };

ftk_status
records_blocks_renew(struct records_blocks *blocks, kiln_txn *txn, kiln_container container,
                     uint64_t row)
{
    uint64_t id = 0;
    const ftk_status rc = records_plan_renew(txn, container, &blocks->plan, &id);

    blocks->id_base = id - row;
    return rc;
}

void
records_block_reset(struct records_block *block, const struct records_blocks *blocks, uint64_t row)
{
    block->count = block->taken = 0;
    block->is_open =
        blocks != NULL && blocks->plan != NULL && blocks->plan->form != NULL &&
        (block->record != NULL || kiln_record_new(&block->record) == KILN_OK) &&
        records_batch_reset(&block->batch, blocks->plan, blocks->id_base + row, false) == FTK_OK;
}

void
records_block_place(struct records_block *block, const struct records_blocks *blocks, uint64_t row)
{
    FTK_ASSERT(block->count == 0);
    if (block->is_open)
        block->batch->first_id = blocks->id_base + row;
}

bool
records_block_add(struct records_block *block, const kiln_record *record, uint64_t id)
{
    block->is_open = block->is_open && id == 0 && block->count < COUNT_MAX &&
                     block->batch->records.bodies_bytes < BYTES_MAX &&
                     records_batch_prepare(block->batch, record, 0);
    block->count += block->is_open;
    return block->is_open;
}

void
records_block_finish(struct records_block *block, const struct records_blocks *blocks, uint64_t row)
{
    block->is_open = false;
    if (block->count >= LINKED_COUNT_MIN)
        records_batch_finish(block->batch, blocks->id_base + row, &block->scratch);
}

ftk_status
records_block_next(struct records_block *block, const kiln_record **record_out)
{
    FTK_ASSERT(!block->is_open && block->taken < block->count);
    *record_out = block->record;
    return records_batch_decode(block->batch, block->taken++, block->record);
}

ftk_status
records_block_link(kiln_txn *txn, struct records_block *block, uint64_t *last_id_out)
{
    struct records_linked linked = {0};
    ftk_status rc = FTK_OK;

    FTK_ASSERT(block->taken == 1 && block->count == block->batch->records.count);
    if (block->batch->finished)
        rc = records_batch_link_prepared(txn, block->batch, &block->scratch, &linked);
    if (linked.count > 0)
        block->taken = block->count;
    *last_id_out = linked.last_id;
    return rc;
}

uint64_t
records_block_hash(const struct records_block *block, uint64_t seed)
{
    const struct record_gather *records = &block->batch->records;

    for (uint32_t i = 0, start = 0; i < records->count; start = records->ends[i++])
        seed = ftk_checksum(records->bodies + start, records->ends[i] - start, seed);
    return seed;
}

void
records_block_release(struct records_block *block)
{
    records_batch_free(block->batch);
    records_scratch_free(block->scratch);
    kiln_record_free(block->record);
}
