/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_nan.h -- KILN_QUERY_NAN_MISSING: a field that is a NaN counts as missing.
 *
 * A record is easy: the cell of such a field is emptied.  But an index has a NaN above infinity,
 * far from the missing values.  A part is *suspect* if it has the trait `altered`, which every NaN
 * sets.  One seek then shows whether a span has a NaN in the first part that it does not fix.  A
 * later part cannot be searched, so it is assumed to have one.
 *
 * A part with a NaN gives no order, does not find the missing values, and is not exact for a bound.
 */
#ifndef ENGINE_QUERY_NAN_H
#define ENGINE_QUERY_NAN_H

#include "engine/query/query_internal.h"

/* Set `hides_nan` for the slots in which a NaN would change the result, and link them. */
void query_nan_slots_mark(struct kiln_query *query);
/* The suspect parts with such a slot, as bits.  index->traits must be as they are stored. */
uint32_t query_nan_parts(const struct kiln_query *query, const struct query_index *index);
/* May the part be a NaN in an entry that begins with `prefix`, which has all earlier parts? */
ftk_status query_nan_find(struct kiln_query *query, struct query_index *index, uint32_t part,
                          struct ftk_span prefix, bool *found_out);

enum { QUERY_LATER_SEEKS_MAX = 64 };

/* A search of a part after the first free one, with a seek for each value of the earlier parts. */
struct query_later {
    ftk_status (*find)(struct kiln_query *query, struct query_index *index, uint32_t part,
                       struct ftk_span prefix, bool *found_out); /* as query_nan_find */
    struct query_index *index;
    uint32_t part;
    uint32_t seeks_left;
};
/* *found_out is also true if those values are too many.  Then their ties are few enough to sort. */
ftk_status query_later_find(struct kiln_query *query, struct query_later *later,
                            const struct query_span *span, bool *found_out);

/* The missing and unfixed parts of a range that may have a NaN.  Without spans, it assumes that a
 * seek would find none. */
ftk_status query_nan_range_search(struct kiln_query *query, const struct query_range *range,
                                  uint32_t *parts_out);

#endif
