/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_sort.h -- an external sort of (key, row) pairs by the bytes of the key.
 *
 * Pairs are collected in memory.  Whenever the budget is used up they are sorted and appended to
 * the spill file as one run, and at the end the runs are merged.  No key may be a proper prefix of
 * another.  Equal keys come out in no particular order.
 */
#ifndef ENGINE_QUERY_SORT_H
#define ENGINE_QUERY_SORT_H

#include "ftk/buffer.h"
#include "ftk/key_sort.h"

struct kiln_query;
struct query_spill;

/* All zero is a released sorter. */
struct query_sorter {
    struct kiln_query *query; /* for progress, statistics and the directory */
    size_t budget;
    uint64_t keep;             /* only this many first pairs will be read */
    struct ftk_buffer pairs;   /* each: key size and row size as varints, key, row */
    struct ftk_buffer entries; /* of struct ftk_sort_item */
    size_t count, next;
    struct ftk_buffer cutoff; /* `keep` pairs have keys up to this one */
    bool has_cutoff;
    struct query_spill *spill; /* NULL: everything is in memory */
};

void query_sorter_begin(struct query_sorter *sorter, struct kiln_query *query, size_t budget,
                        uint64_t keep);
/* Drop the pairs and the spill file.  Small buffers are kept for the next run. */
void query_sorter_reset(struct query_sorter *sorter);
void query_sorter_release(struct query_sorter *sorter);

/* False: a pair with this key cannot be among the first `keep`. */
static inline bool
query_sorter_wants(const struct query_sorter *sorter, struct ftk_span key)
{
    return !sorter->has_cutoff ||
           ftk_bytes_compare(key.bytes, key.size, sorter->cutoff.bytes, sorter->cutoff.size) < 0;
}

/* errors, of all three: FTK_NOMEM, FTK_IO, FTK_NOSPACE, FTK_CANCELED. */
ftk_status query_sorter_add(struct query_sorter *sorter, struct ftk_span key, struct ftk_span row);
ftk_status query_sorter_finish(struct query_sorter *sorter);
/* The pair is borrowed until the next call.  FTK_NOTFOUND at the end. */
ftk_status query_sorter_next(struct query_sorter *sorter, struct ftk_span *key_out,
                             struct ftk_span *row_out);

/* Split the pair at `at`.  Returns its end, or NULL if it does not end by `end`. */
static inline const uint8_t *
query_pair_read(const uint8_t *at, const uint8_t *end, struct ftk_span *key_out,
                struct ftk_span *row_out)
{
    uint64_t key_size = 0, row_size = 0;

    *key_out = *row_out = (struct ftk_span){at, 0};
    if ((at = ftk_varint_get(at, end, &key_size)) == NULL ||
        (at = ftk_varint_get(at, end, &row_size)) == NULL || key_size > (size_t)(end - at) ||
        row_size > (size_t)(end - at) - key_size)
        return NULL;
    *key_out = (struct ftk_span){at, key_size};
    *row_out = (struct ftk_span){at + key_size, row_size};
    return at + key_size + row_size;
}

/* query_spill.c: the runs of a sorter, in a file without a name. */
ftk_status query_spill_open(struct kiln_query *query, size_t budget,
                            struct query_spill **spill_out);
void query_spill_close(struct query_spill *spill); /* NULL is fine */
/* Append an encoded pair to the current run, and end that run. */
ftk_status query_spill_add(struct query_spill *spill, struct ftk_span pair);
ftk_status query_spill_run_end(struct query_spill *spill);
/* Merge until one pass over the remaining runs is enough, and begin that pass. */
ftk_status query_spill_finish(struct query_spill *spill);
ftk_status query_spill_next(struct query_spill *spill, struct ftk_span *key_out,
                            struct ftk_span *row_out);

#endif
