/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/record_cursor.c -- records of a container in order of id, in both
 * directions.
 *
 * The place (records_place.h) changes when a record has been read in whole, so a move that fails
 * changes nothing.  Gathered records have ids above all in the collection, and are read where they
 * are.
 */
#include "engine/records/search/records_place.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

struct kiln_record_cursor {
    kiln_txn *txn;
    kiln_container container;
    kiln_cursor *below;
    enum place_side side;
    uint64_t id;
    bool in_step; /* below is at the record with that id, unless it has left its leaf */
};

/* A move: to the nearest record from the id `from` on, that one included. */
struct record_move {
    struct records_txn *state;
    const struct dict_container *container;
    bool backward;
    uint64_t from;
    kiln_record *record;
    uint64_t id; /* out */
};

static ftk_status
end_answer(void)
{
    return FTK_ANSWER(FTK_NOTFOUND, "no further record");
}

/* Among those in the collection.  steps: below is at the place. */
static ftk_status
stored_read(kiln_record_cursor *cursor, struct record_move *move, bool steps)
{
    uint8_t key[8];
    ftk_status rc;

    ftk_put_be64(key, move->from);
    if (steps)
        FTK_TRY(move->backward ? kiln_cursor_prev(cursor->below) : kiln_cursor_next(cursor->below));
    else if (move->backward)
        FTK_TRY(kiln_cursor_seek_before(cursor->below, key, sizeof(key)));
    else
        FTK_TRY(kiln_cursor_seek(cursor->below, key, sizeof(key)));
    FTK_TRY(records_cursor_read(move->state, move->container, cursor->below, &move->id, NULL));
    if (move->backward && move->id == 0) /* row 0 is no record */
        FTK_TRY(end_answer());
    if (FTK_UNLIKELY(move->backward ? move->id > move->from : move->id < move->from))
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "container '%s': record %llu is out of order",
                         move->container->name, (unsigned long long)move->id));
    if (move->record != NULL)
        FTK_TRY(records_cursor_read(move->state, move->container, cursor->below, &move->id,
                                    move->record));
    cursor->in_step = true;
out:
    return rc;
}

/* Of the gathered ids the highest that is not above `id`; the first one is not. */
static uint64_t
gathered_up_to(const struct record_gather *gather, uint64_t id)
{
    uint32_t low = 0, high = gather->count;

    while (high - low > 1) {
        uint32_t middle = (low + high) / 2;
        if (ftk_get_be64(&gather->keys[middle]) <= id)
            low = middle;
        else
            high = middle;
    }
    FTK_ASSERT(ftk_get_be64(&gather->keys[low]) <= id);
    return ftk_get_be64(&gather->keys[low]);
}

static ftk_status
nearest_read(kiln_record_cursor *cursor, struct record_move *move, bool steps)
{
    const struct record_gather *gather = records_gathered(move->state, move->container);
    ftk_status rc;

    if (gather == NULL || move->from < ftk_get_be64(&gather->keys[0])) {
        rc = stored_read(cursor, move, steps);
        if (rc != FTK_NOTFOUND || gather == NULL || move->backward)
            return rc;
    }
    move->id = move->backward ? gathered_up_to(gather, move->from) : move->from;
    return records_read_gathered(move->state, move->container, &move->id, move->record);
}

/* Set move->from.  False: no id lies beyond the place. */
static bool
from_find(enum place_side side, uint64_t id, struct record_move *move)
{
    if (side == PLACE_NONE)
        move->from = move->backward ? UINT64_MAX : 1;
    else if (place_has_ahead(side, move->backward))
        move->from = id;
    else if (id == (move->backward ? 0 : UINT64_MAX))
        return false;
    else
        move->from = move->backward ? id - 1 : id + 1;
    if (move->from == 0 && !move->backward)
        move->from = 1;
    return true;
}

static ftk_status
cursor_move(kiln_record_cursor *cursor, struct record_move *move, bool from_end)
{
    bool steps = cursor->in_step && !from_end && extension_cursor_placed(cursor->below);
    enum place_side side = from_end ? PLACE_NONE : cursor->side;
    ftk_status rc;

    FTK_TRY(records_enter(cursor->txn, &move->state));
    FTK_TRY(records_container(move->state, cursor->container, &move->container));
    cursor->in_step = false;
    rc = from_find(side, cursor->id, move) ? nearest_read(cursor, move, steps) : end_answer();
    if (rc == FTK_OK) {
        cursor->side = PLACE_AT;
        cursor->id = move->id;
    } else if (rc == FTK_NOTFOUND) {
        cursor->side = place_at_end(side, move->backward);
    }
out:
    return rc;
}

/* Programs hold the handle of `below`; replace it with the cursor. */
static ftk_status
resolve(kiln_record_cursor **cursor_inout)
{
    if (*cursor_inout == NULL)
        return FTK_FAIL(FTK_INVALID, "cursor is NULL");
    *cursor_inout = extension_cursor_owner((kiln_cursor *)*cursor_inout);
    if (*cursor_inout == NULL)
        return FTK_ANSWER(FTK_STATE, "the cursor's transaction has ended");
    return FTK_OK;
}

static kiln_status
give(kiln_record_cursor *cursor, enum place_move way, uint64_t *id_out, kiln_record *record)
{
    struct record_move move = {.backward = way == PLACE_PREV || way == PLACE_LAST,
                               .record = record};
    ftk_status rc = resolve(&cursor);

    kiln_record_clear(record);
    if (rc == FTK_OK)
        rc = extension_answer(cursor->txn,
                              cursor_move(cursor, &move, way == PLACE_FIRST || way == PLACE_LAST));
    if (id_out != NULL)
        *id_out = rc == FTK_OK ? move.id : 0;
    return rc;
}

kiln_status
kiln_record_cursor_open(kiln_txn *txn, kiln_container container, uint64_t id_first,
                        kiln_record_cursor **cursor_out)
{
    const struct dict_container *found;
    struct records_txn *state;
    kiln_record_cursor *cursor = NULL;
    ftk_status rc;

    if (cursor_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "cursor_out is NULL"));
    *cursor_out = NULL;
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(FTK_NEW(&cursor));
    cursor->txn = txn;
    cursor->container = container;
    cursor->side = id_first == 0 ? PLACE_NONE : PLACE_BEFORE;
    cursor->id = id_first;
    FTK_TRY(kiln_cursor_open(txn, found->coll, KILN_CURSOR_SCAN, &cursor->below));
    extension_cursor_own(cursor->below, cursor, ftk_free);
    *cursor_out = (kiln_record_cursor *)cursor->below;
    cursor = NULL;
out:
    ftk_free(cursor);
    return extension_answer(txn, rc);
}

kiln_status
kiln_record_cursor_next(kiln_record_cursor *cursor, uint64_t *id_out, kiln_record *record)
{
    return give(cursor, PLACE_NEXT, id_out, record);
}

kiln_status
kiln_record_cursor_prev(kiln_record_cursor *cursor, uint64_t *id_out, kiln_record *record)
{
    return give(cursor, PLACE_PREV, id_out, record);
}

kiln_status
kiln_record_cursor_first(kiln_record_cursor *cursor, uint64_t *id_out, kiln_record *record)
{
    return give(cursor, PLACE_FIRST, id_out, record);
}

kiln_status
kiln_record_cursor_last(kiln_record_cursor *cursor, uint64_t *id_out, kiln_record *record)
{
    return give(cursor, PLACE_LAST, id_out, record);
}

kiln_status
kiln_record_cursor_seek(kiln_record_cursor *cursor, uint64_t id, uint32_t flags)
{
    ftk_status rc = resolve(&cursor);

    if (rc != FTK_OK)
        return rc;
    rc = place_flags_check(flags);
    if (rc == FTK_OK) {
        cursor->side = flags == KILN_SEEK_BEHIND ? PLACE_BEHIND : PLACE_BEFORE;
        cursor->id = id;
        cursor->in_step = false;
    }
    return extension_answer(cursor->txn, rc);
}

void
kiln_record_cursor_close(kiln_record_cursor *cursor)
{
    kiln_cursor_close((kiln_cursor *)cursor);
}
