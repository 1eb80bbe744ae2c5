/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_spill.c -- sorted runs in a temporary file, and their merge.
 *
 * The file only grows: a merge of some runs appends a longer one.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engine/query/query_internal.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"

enum {
    BLOCK_BYTES_MIN = 4 << 10, /* of one read or write */
    BLOCK_BYTES_MAX = 256 << 10,
    FAN_IN_MAX = 128,
};

struct run {
    uint64_t start, end;
};

struct run_reader {
    struct run left;         /* not read yet */
    struct ftk_buffer block; /* read, from `at` on not consumed */
    size_t at;
    struct ftk_span pair, key, row; /* the current pair, in the block */
};

struct query_spill {
    struct kiln_query *query;
    struct ftk_temp *file;
    uint64_t run_start;
    size_t block_bytes;
    struct ftk_buffer output;
    struct ftk_buffer runs; /* of struct run */
    size_t run_first;       /* the runs before it have been merged */
    uint32_t fan_in, heap_count;
    bool taken; /* the pair at the top of the heap has been returned */
    struct run_reader *heap[FAN_IN_MAX];
    struct run_reader readers[FAN_IN_MAX];
};

/* ---- writing --------------------------------------------------------------------------------- */

ftk_status
query_spill_open(struct kiln_query *query, size_t budget, struct query_spill **spill_out)
{
    /* Half the budget is for the blocks, because a buffer may hold two. */
    size_t block_bytes = budget / 2 / FAN_IN_MAX, fan_in;
    struct query_spill *spill;
    ftk_status rc;

    block_bytes = block_bytes < BLOCK_BYTES_MIN ? BLOCK_BYTES_MIN : block_bytes;
    block_bytes = block_bytes > BLOCK_BYTES_MAX ? BLOCK_BYTES_MAX : block_bytes;
    fan_in = budget / 2 / block_bytes;
    FTK_TRY(FTK_NEW(&spill));
    *spill_out = spill;
    spill->query = query;
    spill->block_bytes = block_bytes;
    spill->fan_in = fan_in < 2 ? 2 : fan_in > FAN_IN_MAX ? FAN_IN_MAX : (uint32_t)fan_in;
    rc = ftk_temp_open(query->options.temp_dir, false, &spill->file);
out:
    return rc;
}

void
query_spill_close(struct query_spill *spill)
{
    if (spill == NULL)
        return;
    for (uint32_t i = 0; i < spill->fan_in; i++)
        ftk_buffer_release(&spill->readers[i].block);
    ftk_buffer_release(&spill->output);
    ftk_buffer_release(&spill->runs);
    ftk_temp_close(spill->file);
    ftk_free(spill);
}

static ftk_status
output_write(struct query_spill *spill)
{
    struct ftk_buffer *output = &spill->output;
    ftk_status rc;

    FTK_TRY(ftk_buffer_status(output));
    FTK_TRY(ftk_temp_write(spill->file, output->bytes, output->size, ftk_temp_size(spill->file)));
    spill->query->stat.bytes_spilled += output->size;
    output->size = 0;
out:
    return rc;
}

ftk_status
query_spill_add(struct query_spill *spill, struct ftk_span pair)
{
    ftk_status rc = FTK_OK;

    if (spill->output.size + pair.size > spill->block_bytes)
        FTK_TRY(output_write(spill));
    ftk_buffer_add(&spill->output, pair.bytes, pair.size);
    rc = query_tick(spill->query, 1);
out:
    return rc;
}

ftk_status
query_spill_run_end(struct query_spill *spill)
{
    struct run run = {.start = spill->run_start};
    ftk_status rc;

    FTK_TRY(output_write(spill));
    run.end = spill->run_start = ftk_temp_size(spill->file);
    ftk_buffer_add(&spill->runs, &run, sizeof(run));
    rc = ftk_buffer_status(&spill->runs);
out:
    return rc;
}

/* ---- merging --------------------------------------------------------------------------------- */

/* Read more of the run.  A pair that is larger than a block doubles the amount each time. */
static ftk_status
reader_fill(struct query_spill *spill, struct run_reader *reader)
{
    uint64_t size = reader->left.end - reader->left.start;
    size_t rest = reader->block.size - reader->at;
    size_t most = 2 * rest <= spill->block_bytes ? spill->block_bytes - rest : rest;
    uint8_t *to;
    ftk_status rc;

    if (size == 0 && rest > 0)
        return FTK_FAIL(FTK_IO, "query: a run of the spill file is truncated");
    if (size == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "no further row");
    /* An encrypted block that two reads share would be read and decrypted twice. */
    most += (size_t)(-(reader->left.start + most) % FTK_TEMP_BLOCK_BYTES);
    size = size < most ? size : most;
    if (reader->at > 0)
        ftk_buffer_consume(&reader->block, reader->at);
    reader->at = 0;
    to = ftk_buffer_reserve(&reader->block, (size_t)size);
    FTK_TRY(ftk_buffer_status(&reader->block));
    FTK_TRY(ftk_temp_read(spill->file, to, (size_t)size, reader->left.start));
    reader->block.size += (size_t)size;
    reader->left.start += size;
out:
    return rc;
}

/* errors: FTK_NOTFOUND at the end of the run. */
static ftk_status
reader_advance(struct query_spill *spill, struct run_reader *reader)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK) {
        const uint8_t *bytes = reader->block.bytes, *end = NULL;
        if (reader->at < reader->block.size)
            end = query_pair_read(bytes + reader->at, bytes + reader->block.size, &reader->key,
                                  &reader->row);
        if (end != NULL) {
            reader->pair =
                (struct ftk_span){bytes + reader->at, (size_t)(end - bytes) - reader->at};
            reader->at += reader->pair.size;
            break;
        }
        rc = reader_fill(spill, reader);
    }
    return rc;
}

static bool
precedes(const struct run_reader *a, const struct run_reader *b)
{
    return ftk_bytes_compare(a->key.bytes, a->key.size, b->key.bytes, b->key.size) < 0;
}

static void
heap_sink(struct query_spill *spill, uint32_t at)
{
    struct run_reader **heap = spill->heap, *reader = heap[at];

    for (uint32_t child; (child = 2 * at + 1) < spill->heap_count; at = child) {
        child += child + 1 < spill->heap_count && precedes(heap[child + 1], heap[child]);
        if (!precedes(heap[child], reader))
            break;
        heap[at] = heap[child];
    }
    heap[at] = reader;
}

static size_t
runs_left(const struct query_spill *spill)
{
    return spill->runs.size / sizeof(struct run) - spill->run_first;
}

/* Begin to merge the `count` oldest runs.  No run is empty. */
static ftk_status
merge_begin(struct query_spill *spill, uint32_t count)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < count; i++) {
        struct run_reader *reader = &spill->readers[i];
        memcpy(&reader->left, spill->runs.bytes + spill->run_first++ * sizeof(struct run),
               sizeof(struct run));
        reader->block.size = reader->at = 0;
        FTK_TRY(reader_advance(spill, reader));
        spill->heap[i] = reader;
    }
    spill->heap_count = count;
    spill->taken = false;
    for (uint32_t i = count / 2; i-- > 0;)
        heap_sink(spill, i);
out:
    return rc;
}

ftk_status
query_spill_next(struct query_spill *spill, struct ftk_span *key_out, struct ftk_span *row_out)
{
    if (spill->taken && spill->heap_count > 0) {
        ftk_status rc = reader_advance(spill, spill->heap[0]);
        if (rc == FTK_NOTFOUND)
            spill->heap[0] = spill->heap[--spill->heap_count];
        else if (rc != FTK_OK)
            return rc;
        heap_sink(spill, 0);
    }
    if (spill->heap_count == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "no further row");
    spill->taken = true;
    *key_out = spill->heap[0]->key;
    *row_out = spill->heap[0]->row;
    return query_tick(spill->query, 1);
}

ftk_status
query_spill_finish(struct query_spill *spill)
{
    struct ftk_span key, row;
    ftk_status rc;

    while (runs_left(spill) > spill->fan_in) {
        size_t count = runs_left(spill) - spill->fan_in + 1; /* no more than necessary */
        FTK_TRY(merge_begin(spill, count < spill->fan_in ? (uint32_t)count : spill->fan_in));
        while ((rc = query_spill_next(spill, &key, &row)) == FTK_OK)
            FTK_TRY(query_spill_add(spill, spill->heap[0]->pair));
        FTK_TRY(rc == FTK_NOTFOUND ? query_spill_run_end(spill) : rc);
    }
    rc = merge_begin(spill, (uint32_t)runs_left(spill));
out:
    return rc;
}
