/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_block.h -- consecutive rows of a file as a batch (records_batch.h).
 *
 * A *block* has only prepared records with generated ids.  The writer reads its first record, and
 * then either links the whole block or reads the others too.  So a row that needs the writer, and a
 * commit in the middle of a block, take the path of a serial load.
 *
 *     reset (the writer) -> add ... -> finish (any thread) -> next -> link or next (the writer)
 *
 * All zero is an empty object of either struct.
 */
#ifndef ENGINE_RECORDS_BLOCK_H
#define ENGINE_RECORDS_BLOCK_H

#include "engine/records/store/records_batch.h"

/* What the blocks of one file share. */
struct records_blocks {
    struct records_plan *plan; /* the owner releases it */
    _Atomic uint64_t id_base;  /* a guess: a row's id, less its number */
};

struct records_block {
    struct records_batch *batch;
    struct records_scratch *scratch;
    kiln_record *record;   /* that was read last */
    uint32_t count, taken; /* its records; those that were read or linked */
    bool is_open;          /* it accepts records */
};

/* The writer is about to store the row with this number. */
ftk_status records_blocks_renew(struct records_blocks *blocks, kiln_txn *txn,
                                kiln_container container, uint64_t row);

/* Empty the block.  It stays closed without a plan, or without memory.  `row` is a guess. */
void records_block_reset(struct records_block *block, const struct records_blocks *blocks,
                         uint64_t row);
/* Before the first add: a better guess, which saves rewriting the index keys. */
void records_block_place(struct records_block *block, const struct records_blocks *blocks,
                         uint64_t row);
/* False: the block lacks the record, and is closed. */
bool records_block_add(struct records_block *block, const kiln_record *record, uint64_t id);
/* `row` is the number of its first one. */
void records_block_finish(struct records_block *block, const struct records_blocks *blocks,
                          uint64_t row);
/* The record is borrowed until the next call.  errors: FTK_NOMEM. */
ftk_status records_block_next(struct records_block *block, const kiln_record **record_out);
/* Add all records, or none: then *last_id_out is 0.  After an error the caller must abort. */
ftk_status records_block_link(kiln_txn *txn, struct records_block *block, uint64_t *last_id_out);
/* As records_loader_hash for each record in turn. */
uint64_t records_block_hash(const struct records_block *block, uint64_t seed);
void records_block_release(struct records_block *block);

#endif
