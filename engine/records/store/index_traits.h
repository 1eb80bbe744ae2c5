/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_traits.h -- where the entries of an index differ from its records.
 *
 * A query may count entries, take their order, or return their values only if each stands for one
 * record and holds its values unchanged.  The traits say for which parts that may be false.  A
 * writer adds a trait in the transaction that stores such a record, and nothing removes one.
 */
#ifndef ENGINE_INDEX_TRAITS_H
#define ENGINE_INDEX_TRAITS_H

#include <stdint.h>

#include "ftk/status.h"
#include "kiln.h"

struct dict_index;
struct records_txn;

/* Each has one bit for each part. */
struct index_traits {
    uint16_t repeated;  /* a record has had several values */
    uint16_t truncated; /* a text was too long for the key */
    uint16_t altered;   /* a key does not give the value back: -0.0, or a NaN */
};

/* Has `traits` every bit of `other`? */
static inline bool
index_traits_cover(const struct index_traits *traits, const struct index_traits *other)
{
    return ((other->repeated & ~traits->repeated) | (other->truncated & ~traits->truncated) |
            (other->altered & ~traits->altered)) == 0;
}

/* An index from before data format 6 has no row, and counts as having every trait. */
ftk_status index_traits_read(struct records_txn *state, kiln_index index,
                             struct index_traits *traits_out);
/* Write the row of a new index, and delete that of a dropped one. */
ftk_status index_traits_create(struct records_txn *state, kiln_index index);
ftk_status index_traits_drop(struct records_txn *state, kiln_index index);

ftk_status index_traits_store(struct records_txn *state, kiln_index index,
                              const struct index_traits *seen, struct index_traits *stored_out);
/* Add `seen` to the stored traits.  *stored_inout caches those, and may be all zero. */
static inline ftk_status
index_traits_add(struct records_txn *state, kiln_index index, const struct index_traits *seen,
                 struct index_traits *stored_inout)
{
    if (FTK_LIKELY(index_traits_cover(stored_inout, seen)))
        return FTK_OK;
    return index_traits_store(state, index, seen, stored_inout);
}

/* For the integrity check: do the stored traits cover `seen`, which record `id` has added to?
 * *known_inout caches what needs no report, and may be all zero.  errors: FTK_CORRUPT. */
ftk_status index_traits_check(struct records_txn *state, const struct dict_index *index,
                              uint64_t id, const struct index_traits *seen,
                              struct index_traits *known_inout);

/* A row of the same kind marks a field whose type was inferred. */
ftk_status dict_field_inferred_get(struct records_txn *state, uint32_t field, bool *inferred_out);

#endif
