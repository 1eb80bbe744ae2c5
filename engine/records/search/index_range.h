/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/index_range.h -- from a range of values to a range of keys.
 *
 * Invariants:
 *   1. The key of every entry of the range is in [start, end).
 *   2. The converse holds too, unless `cut`: a text of the range is too long for a key.  Keys then
 *      cannot tell it from texts that begin alike, whose entries lie side by side and are all let
 *      in.  Each of these has a truncated text, and index_range_has judges it by its record.
 */
#ifndef ENGINE_INDEX_RANGE_H
#define ENGINE_INDEX_RANGE_H

#include <string.h>

#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"

struct index_span {
    kiln_key start, end;
};

enum { INDEX_RANGE_TEXT_BYTES = 256 }; /* texts up to this together need no allocation */

struct index_range {
    kiln_index_range asked; /* its pointers lead to the copies below */
    uint8_t *text_long;     /* owned; NULL: the texts are in text */
    bool cut;
    struct index_span span;
    uint8_t text[INDEX_RANGE_TEXT_BYTES];
    kiln_item items[3 * KILN_INDEX_PARTS_MAX];
};

static inline bool
index_type_has_text(kiln_type type)
{
    return type == KILN_TEXT || type == KILN_BYTES;
}

static inline int
index_key_compare(const kiln_key *a, const kiln_key *b)
{
    return ftk_bytes_compare(a->data, a->size, b->data, b->size);
}

static inline void
index_key_set(kiln_key *key, const void *data, size_t size)
{
    FTK_ASSERT(size <= sizeof(key->data));
    memcpy(key->data, data, size);
    key->size = size;
}

/* Make it the least key above all that begin with it. */
void index_key_pass(kiln_key *key);

/* Copy what a program asks for; NULL: all.  This comes before anything is asked of the transaction,
 * which may have lent the values.  The range is to be released whatever the status.
 * errors: FTK_INVALID, FTK_NOMEM. */
ftk_status index_range_copy(struct index_range *range, const kiln_index_range *asked);
void index_range_release(struct index_range *range);
/* Check the copy against the index; set span and cut.  errors: FTK_INVALID. */
ftk_status index_range_bind(struct index_range *range, const struct dict_index *index);
/* The part of the span in which every key is one of the range; it may end before it starts. */
void index_range_sure(const struct index_range *range, const struct dict_index *index,
                      struct index_span *span_out);
/* Is an entry of the span with these whole values, one for each part, in the range? */
bool index_range_has(const struct index_range *range, const struct dict_index *index,
                     const kiln_item *values);

/* An index that is going to be read: what is gathered for it is applied.  errors: those of
 * records_enter, records_index and records_flush_index. */
ftk_status index_enter(kiln_txn *txn, kiln_index number, struct records_txn **state_out,
                       const struct dict_index **index_out);

#endif
