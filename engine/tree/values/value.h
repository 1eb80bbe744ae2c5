/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/values/value.h -- large values, and operations that change a part of a value. */
#ifndef ENGINE_VALUE_H
#define ENGINE_VALUE_H

#include "engine/tree/tree.h"

/* ---- value.c ---- */

/* Largest key + value kept in a leaf is db->inline_max, which no key exceeds; a size of a value may
 * be anything, also one with which the sum would overflow.  What is no longer than the reference
 * that would stand for it stays in the leaf. */
static inline bool
value_is_large(const kiln_db *db, size_t key_size, size_t value_size)
{
    return value_size > db->inline_max - key_size && value_size > LARGE_REF_BYTES;
}
/* One run of a value: pages [first, first + pages). */
struct value_run {
    uint64_t first;
    uint64_t bytes; /* of content */
    uint64_t birth; /* of the value */
    uint64_t seed;  /* of the checksums, without the page id */
    uint32_t data_pages, tail_at, pages;
};
/* The value lies in the cache in one piece, so it can be borrowed there.  In an encrypted database
 * each page has a header and a trailer, and value_read must copy a value of several pages.  The
 * same holds for slabs. */
static inline bool
value_is_contiguous(const kiln_db *db, const uint8_t *ref)
{
    if (slab_ref_is(ref))
        return page_ref_id(page_ref_get(ref + SLAB_REF_REST)) == 0;
    return db->keys.data == NULL ||
           ftk_get_le64(ref + LARGE_REF_SIZE) <= db->node_bytes - VALUE_PAGE_HEADER_BYTES;
}
/* For who reads a run past the cache, all of it into `memory`: its shape, of 1 to LARGE_PIECE_BYTES
 * bytes; and whether a page of its data has its checksum. */
struct value_run value_run_make(const kiln_db *db, uint64_t first, uint64_t bytes, uint64_t birth);
bool value_page_is_sealed(const kiln_db *db, const struct value_run *run, const uint8_t *memory,
                          uint32_t page);
/* Move the content of such a run to the start of `memory`, in one piece. */
void value_run_unframe(const kiln_db *db, const struct value_run *run, uint8_t *memory);

/*
 * Write a value into runs, in parts: begin, then next and filled until done == size, then end (*ref
 * gets LARGE_REF_BYTES).  What is given up, at any time before the reference is in a tree, is taken
 * back by value_runs_drop.
 */
enum {
    VALUE_PART_BYTES = 256 << 10, /* a multiple of every page size */
    VALUE_LIST_MAX = 258,
};
struct value_writer {
    uint64_t size, done;
    uint64_t birth;
    size_t born;          /* pages that the transaction had made before */
    struct value_run run; /* the last one begun, and how much of it is filled */
    uint64_t run_done;
    uint32_t part;                     /* bytes handed out to be filled, 0: none */
    bool open;                         /* the run is not complete */
    uint32_t lane;                     /* of its tree */
    struct tree *slab_tree;            /* not NULL: the value goes to slabs, at its end */
    uint8_t slab_ref[LARGE_REF_BYTES]; /* from then on */
    uint32_t listed, list_count;
    uint8_t list[VALUE_LIST_MAX * LARGE_ID_BYTES];
};
/* tree: the one that it is for. */
ftk_status value_writer_begin(kiln_txn *txn, struct tree *tree, uint64_t size,
                              struct value_writer *writer);
/* Memory for the next part; *size_out bytes of it are to be filled. */
ftk_status value_writer_next(kiln_txn *txn, struct value_writer *writer, uint8_t **memory_out,
                             size_t *size_out);
void value_writer_filled(kiln_txn *txn, struct value_writer *writer);
ftk_status value_writer_end(kiln_txn *txn, struct value_writer *writer, kiln_slice key,
                            uint8_t *ref);
void value_runs_drop(kiln_txn *txn, const struct value_writer *writer);

/* Calls each for every run of a value that is not in slabs. */
ftk_status value_each_run(kiln_txn *txn, const uint8_t *ref,
                          ftk_status (*each)(void *context, const struct value_run *run),
                          void *context);
/* Verify all of it, whether it must be read or is there. */
ftk_status value_check_run(kiln_txn *txn, const struct value_run *run);
/*
 * The pages of a value that is to go are known, with room to retire them, and `pages` more are
 * prepared.  Outside an epoch.  value_retire: its reference has been taken out of the tree.
 */
ftk_status value_retire_prepare(kiln_txn *txn, const uint8_t *ref, uint32_t pages, bool reserve);
void value_retire(kiln_txn *txn);
/* Read a piece. */
ftk_status value_read(kiln_txn *txn, const uint8_t *ref, uint64_t offset, void *buffer,
                      size_t size);
/* Pin the whole value, which lies in *run_out.  It is contiguous, and has at most
 * LARGE_PIECE_BYTES. */
ftk_status value_pin(kiln_txn *txn, const uint8_t *ref, struct lent_run *run_out,
                     kiln_slice *value_out);
static inline uint64_t
value_ref_size(const uint8_t *ref)
{
    return slab_ref_is(ref) ? slab_ref_size(ref) : ftk_get_le64(ref + LARGE_REF_SIZE);
}
static inline uint64_t
value_ref_page(const uint8_t *ref)
{
    return slab_ref_is(ref) ? page_ref_id(page_ref_get(ref + SLAB_REF_FIRST))
                            : page_get_le48(ref + LARGE_REF_PAGE);
}
/* Its first page, or that of its second piece, would have to be read; as of now. */
static inline bool
value_is_absent(const kiln_txn *txn, const uint8_t *ref)
{
    const uint64_t page = value_ref_page(ref);
    const uint64_t rest = slab_ref_is(ref) ? page_ref_id(page_ref_get(ref + SLAB_REF_REST)) : 0;

    return (page < txn->fast->pages_max && cache_is_absent(txn->fast, page)) ||
           (rest != 0 && rest < txn->fast->pages_max && cache_is_absent(txn->fast, rest));
}

/* Values that are going to be wanted, to be read together (engine/tree/README.md, rule 4). */
struct value_batch {
    uint32_t count;
    uint64_t pages, pages_max;
    uint8_t refs[CACHE_RUNS_MAX][LARGE_REF_BYTES];
};
/* It takes no more than pages_max, nor than one value is read at a time. */
void value_batch_init(const kiln_txn *txn, struct value_batch *batch, uint64_t pages_max);
/* False: there is no room for it.  A value that is there, or long, is passed over. */
bool value_batch_add(const kiln_txn *txn, struct value_batch *batch, const uint8_t *ref);
/* As cache_read_runs.  Outside an epoch. */
void value_batch_read(kiln_txn *txn, const struct value_batch *batch);
/* One batch: of up to `most` large values of a pinned leaf, from entry `from`, whose value is
 * fetched next, up or down to entry `last`.  Returns how many of them it has dealt with. */
uint32_t value_batch_leaf(kiln_txn *txn, struct node leaf, uint32_t from, uint32_t last,
                          uint32_t most);

/* ---- value_change.c: these do log; no argument lies in a page ---- */

/* A key's value with some bytes put over it or behind it. */
struct value_splice {
    kiln_slice key, bytes;
    uint64_t offset;
    bool appends; /* the offset is the value's size, and an absent key has an empty value */
    /* Set by value_splice: */
    const struct tree *tree;
    bool logs_change; /* a large result is logged as OP_SPLICE */
};
/* Set the offset of an append, and find the size of the result.  An absent key has the size 0.
 * errors: FTK_NOTFOUND, FTK_INVALID (offset), FTK_TOOBIG. */
ftk_status value_splice_check(struct value_splice *splice, bool found, uint64_t old_size,
                              uint64_t *size_out);
/* *size_out: of the result.  errors: FTK_NOTFOUND, FTK_INVALID (offset), FTK_TOOBIG, a put's. */
ftk_status value_splice(kiln_txn *txn, struct tree *tree, struct value_splice splice,
                        uint64_t *size_out);
/* A part of the result, while the key has its old value. */
ftk_status value_splice_read(kiln_txn *txn, const struct value_splice *splice, uint64_t offset,
                             uint8_t *buffer, size_t size);
/* Data NULL: the key is absent, or is to be.  errors: FTK_CONFLICT, a put's. */
ftk_status value_swap(kiln_txn *txn, struct tree *tree, kiln_slice key, kiln_slice expected,
                      kiln_slice desired);
struct value_merger {
    /* As that of kiln_merge; its error is the call's. */
    ftk_status (*merge)(void *context, kiln_slice *value_inout);
    void *context;
    size_t size_max;     /* of the old value, */
    ftk_status too_long; /* or else this is the error */
};
/* errors: merger->too_long. */
ftk_status value_merger_check(const struct value_merger *merger, uint64_t old_size);
ftk_status value_merge(kiln_txn *txn, struct tree *tree, kiln_slice key,
                       const struct value_merger *merger);

#endif
