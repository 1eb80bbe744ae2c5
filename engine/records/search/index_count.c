/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/index_count.c -- how many entries a range of an index has.
 *
 * The tree counts the keys of the span.  Where the range has a truncated text (index_range.h,
 * invariant 2) it counts those that are sure, and a cursor judges the ones at either end.
 */
#include "engine/records/search/index_cursor.h"

static kiln_slice
slice_of(const kiln_key *key)
{
    return (kiln_slice){key->data, key->size};
}

static ftk_status
keys_count(kiln_txn *txn, const struct dict_index *index, const struct index_span *span, bool exact,
           uint64_t *count_out)
{
    kiln_slice start = slice_of(&span->start), end = slice_of(&span->end);

    return exact ? kiln_range_count(txn, index->coll, &start, &end, count_out)
                 : kiln_range_estimate(txn, index->coll, start, end, count_out);
}

ftk_status
index_blanks_subtract(kiln_txn *txn, const struct dict_index *index, const struct index_span *span,
                      bool exact, uint64_t *count_inout)
{
    struct index_span blank;
    uint64_t blanks = 0;
    ftk_status rc = FTK_OK;

    if (!index->total)
        return rc;
    index_blank_span(index, &blank);
    if (span != NULL && index_key_compare(&span->start, &blank.start) > 0)
        blank.start = span->start;
    if (span != NULL && index_key_compare(&span->end, &blank.end) < 0)
        blank.end = span->end;
    if (index_key_compare(&blank.start, &blank.end) < 0)
        rc = keys_count(txn, index, &blank, exact, &blanks);
    *count_inout -= blanks < *count_inout ? blanks : *count_inout;
    return rc;
}

static ftk_status
span_count(kiln_txn *txn, const struct dict_index *index, const struct index_span *span, bool exact,
           uint64_t *count_out)
{
    ftk_status rc = keys_count(txn, index, span, exact, count_out);

    return rc == FTK_OK ? index_blanks_subtract(txn, index, span, exact, count_out) : rc;
}

/* Add the entries of the cursor's range that have keys in [start, end). */
static ftk_status
walk(kiln_index_cursor *cursor, struct index_move *move, const kiln_key *start, const kiln_key *end,
     uint64_t *count_inout)
{
    ftk_status rc;

    index_key_set(&cursor->range->span.start, start->data, start->size);
    index_key_set(&cursor->range->span.end, end->data, end->size);
    index_cursor_place(cursor, PLACE_NONE, "", 0);
    while ((rc = index_cursor_move(cursor, move)) == FTK_OK)
        ++*count_inout;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

static ftk_status
cut_count(struct records_txn *state, const struct dict_index *index,
          const struct index_range *range, uint64_t *count_out)
{
    struct index_move move = {.state = state, .index = index};
    kiln_index_cursor *cursor = NULL;
    struct index_span sure;
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(index_cursor_open(state->txn, index->number, &range->asked, &cursor));
    move.text = cursor->text;
    index_range_sure(range, index, &sure);
    if (index_key_compare(&sure.start, &sure.end) < 0) {
        FTK_TRY(span_count(state->txn, index, &sure, true, &count));
        FTK_TRY(walk(cursor, &move, &range->span.start, &sure.start, &count));
        FTK_TRY(walk(cursor, &move, &sure.end, &range->span.end, &count));
    } else {
        FTK_TRY(walk(cursor, &move, &range->span.start, &range->span.end, &count));
    }
    *count_out = count;
out:
    index_cursor_close(cursor);
    return rc;
}

static kiln_status
count(kiln_txn *txn, kiln_index number, const kiln_index_range *asked, bool exact,
      uint64_t *count_out)
{
    const struct dict_index *index;
    struct records_txn *state;
    struct index_range range;
    ftk_status rc;

    if (count_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "count_out is NULL"));
    *count_out = 0;
    FTK_TRY(index_range_copy(&range, asked));
    FTK_TRY(index_enter(txn, number, &state, &index));
    FTK_TRY(index_range_bind(&range, index));
    if (exact && range.cut)
        rc = cut_count(state, index, &range, count_out);
    else
        rc = span_count(txn, index, &range.span, exact, count_out);
out:
    index_range_release(&range);
    return extension_answer(txn, rc);
}

kiln_status
kiln_index_range_count(kiln_txn *txn, kiln_index index, const kiln_index_range *range,
                       uint64_t *count_out)
{
    return count(txn, index, range, true, count_out);
}

kiln_status
kiln_index_range_estimate(kiln_txn *txn, kiln_index index, const kiln_index_range *range,
                          uint64_t *count_out)
{
    return count(txn, index, range, false, count_out);
}

kiln_status
kiln_index_count(kiln_txn *txn, kiln_index index, uint64_t *count_out)
{
    const struct dict_index *found;
    struct records_txn *state;
    ftk_status rc;

    if (count_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "count_out is NULL"));
    *count_out = 0;
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_index(state, index, &found));
    FTK_TRY(records_flush_index(state, found));
    FTK_TRY(kiln_coll_count(txn, found->coll, count_out));
    rc = index_blanks_subtract(txn, found, NULL, true, count_out);
out:
    return extension_answer(txn, rc);
}
