/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/index_cursor.h -- a cursor of an index.
 *
 * Invariants:
 *   1. `place` alone says where the cursor is.  It changes when an entry has been read in whole, so
 *      a move that fails changes nothing.  It may lie outside the range: a move begins at the
 *      nearer of the two.
 *   2. `below` has no bounds, for then its steps are the short ones; the range is checked here.
 *      While `in_step`, and it has a position, it is at the key of the place.  The same holds for
 *      `few`, while it is of this snapshot.  Otherwise the next move searches.
 *   3. Of the two ranges one is in force.  The other one is where the next is made, and owns no
 *      memory between calls.
 */
#ifndef ENGINE_INDEX_CURSOR_H
#define ENGINE_INDEX_CURSOR_H

#include "engine/db/extension_run.h"
#include "engine/records/search/index_range.h"
#include "engine/records/search/records_place.h"
#include "engine/records/search/records_search.h"

struct index_place {
    enum place_side side;
    kiln_key key; /* of PLACE_NONE: empty */
};

struct index_texts; /* index_many.c */

struct kiln_index_cursor {
    kiln_txn *txn;
    kiln_index index;
    uint32_t any_parts; /* dict_index_any_parts at the open */
    kiln_cursor *below;
    bool in_step;
    bool scans;            /* below has KILN_CURSOR_SCAN */
    uint64_t passed_bytes; /* of keys, since the last search */
    struct index_range *range;
    struct index_texts *texts; /* of the last batch */
    struct index_whole whole;  /* the record of the last entry with a truncated text */
    struct index_ahead ahead;
    struct index_place place;
    struct extension_few few; /* a small range, which was found without placing `below` */
    uint64_t few_snapshot;    /* its kiln_txn_id; 0: there is none */
    uint8_t text[KILN_KEY_MAX]; /* the texts of the entry given last, decoded */
    struct index_range ranges[2];
};

/* A move, and the entry that it comes to. */
struct index_move {
    struct records_txn *state;
    const struct dict_index *index;
    bool backward;
    bool from_end;        /* from the end of the range, wherever the place is */
    uint32_t value_count; /* so many values are wanted, no more than there are parts, */
    kiln_item *values;    /* here, */
    uint8_t *text;        /* and their texts here: room for KILN_KEY_MAX */
    size_t text_bytes;    /* out: so much of it is used */
    bool whole;           /* out: the texts are in cursor->whole instead, until the next move */
    kiln_container container;
    uint64_t id;
};

/* Programs hold the handle of `below`.  Every public call begins by replacing that with the cursor.
 * errors: FTK_INVALID (NULL), FTK_STATE (its transaction has ended). */
ftk_status index_cursor_resolve(kiln_index_cursor **cursor_inout);
/* As kiln_index_cursor_open_range, inside of a call.  It returns the cursor, not a handle. */
ftk_status index_cursor_open(kiln_txn *txn, kiln_index index, const kiln_index_range *range,
                             kiln_index_cursor **cursor_out);
void index_cursor_close(kiln_index_cursor *cursor); /* NULL is fine */
/* errors: FTK_NOTFOUND (the end), and those of reads. */
ftk_status index_cursor_move(kiln_index_cursor *cursor, struct index_move *move);
/* The keys of a total index for the records that lack all parts.  Programs do not see them. */
void index_blank_span(const struct dict_index *index, struct index_span *span_out);
/* Subtract those that lie in a span, or with NULL all, from a count of keys. */
ftk_status index_blanks_subtract(kiln_txn *txn, const struct dict_index *index,
                                 const struct index_span *span, bool exact, uint64_t *count_inout);
/* Put it at a place; it forgets what it was reading ahead. */
void index_cursor_place(kiln_index_cursor *cursor, enum place_side side, const void *key,
                        size_t key_size);

void index_texts_free(struct index_texts *texts); /* NULL is fine */

#endif
