/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/concurrent/concurrent_cursor.c -- a cursor that merges the write set with the snapshot.
 *
 * The program's cursor has the bounds and the key of the item, but no place in a tree.  The *base*
 * is a cursor of the reader.  While it is *placed*, it is on the snapshot's first key at or beyond
 * the item, in the direction of the last move.  The snapshot never changes, so writes and rollbacks
 * do not disturb the base.  Each move searches the write set again.
 *
 *     snapshot     a     c     e             k
 *     write set       b  [-- deleted --)  h
 *     items        a  b                   h  k
 *
 * A step from b finds the base on c, which is hidden.  So the base seeks to the end of that range,
 * and finds k.  The put of h comes first.
 *
 * The *span* is the range that the cursor has passed over since its last seek.  It joins the read
 * set at the next seek, or when the cursor is closed.
 */
#include "engine/concurrent/concurrent_internal.h"
#include "engine/tree/cursor_handle.h"
#include "engine/tree/tree_shared.h"
#include "ftk/mem.h"

struct bound {
    bool is_open; /* only an upper bound is */
    size_t size;
    uint8_t bytes[KILN_KEY_MAX];
};

struct merged {
    struct concurrent *self;
    kiln_coll coll;
    kiln_cursor *base;
    bool is_placed, forward;
    kiln_slice base_key;    /* borrowed from the base; data NULL: it has no further key */
    struct bound low, high; /* the span */
};

/* Where a move begins.  key.data NULL: after the last key. */
struct start {
    kiln_slice key;
    bool forward;
    bool is_inclusive;
};

/* ---- the span -------------------------------------------------------------------------------- */

static kiln_slice
bound_key(const struct bound *bound)
{
    return bound->is_open ? (kiln_slice){NULL, 0} : (kiln_slice){bound->bytes, bound->size};
}

static void
bound_set(struct bound *bound, kiln_slice key)
{
    bound->is_open = key.data == NULL;
    bound->size = key.size;
    if (key.size > 0)
        memmove(bound->bytes, key.data, key.size);
}

static void
bound_set_after(struct bound *bound, kiln_slice key)
{
    bound->size = key_successor(key, bound->bytes);
    bound->is_open = bound->size == 0;
}

/* Data NULL is above every key. */
static int
key_compare(kiln_slice a, kiln_slice b)
{
    return position_compare(position_of_end(0, a), position_of_end(0, b));
}

/* The span is empty afterwards. */
static ftk_status
span_record(struct merged *merged)
{
    const kiln_slice low = bound_key(&merged->low), high = bound_key(&merged->high);
    ftk_status rc = FTK_OK;

    if (key_compare(low, high) < 0)
        FTK_TRY(
            reads_add_range(merged->self, (struct position){merged->coll, low}, high, READ_VALUE));
    bound_set(&merged->high, low);
out:
    return rc;
}

static kiln_slice
low_of(const kiln_cursor *cursor)
{
    return (kiln_slice){cursor->low, cursor->has_low ? cursor->low_size : 0};
}

static kiln_slice
high_of(const kiln_cursor *cursor)
{
    return cursor->has_high ? (kiln_slice){cursor->high, cursor->high_size} : (kiln_slice){NULL, 0};
}

/* A move has ended on this item.  item.data NULL: it has reached the cursor's bound instead. */
static void
span_extend(const kiln_cursor *cursor, bool forward, kiln_slice item)
{
    struct merged *merged = cursor->owner;

    if (!forward) {
        const kiln_slice reached = item.data != NULL ? item : low_of(cursor);

        if (key_compare(reached, bound_key(&merged->low)) < 0)
            bound_set(&merged->low, reached);
    } else if (item.data == NULL) {
        bound_set(&merged->high, high_of(cursor));
    } else if (key_compare(item, bound_key(&merged->high)) >= 0) {
        bound_set_after(&merged->high, item);
    }
}

/* ---- the base -------------------------------------------------------------------------------- */

/* `status` is that of a move of the base. */
static ftk_status
base_arrive(struct merged *merged, ftk_status status)
{
    merged->base_key = (kiln_slice){NULL, 0};
    if (status == FTK_OK)
        return kiln_cursor_item(merged->base, &merged->base_key, NULL);
    return status == FTK_NOTFOUND ? FTK_OK : status;
}

static ftk_status
base_step(struct merged *merged)
{
    return base_arrive(merged,
                       (merged->forward ? kiln_cursor_next : kiln_cursor_prev)(merged->base));
}

static ftk_status
base_seek(struct merged *merged, kiln_slice key)
{
    if (key.data == NULL)
        return base_arrive(merged, kiln_cursor_last(merged->base));
    if (merged->forward)
        return base_arrive(merged, kiln_cursor_seek(merged->base, key.data, key.size));
    return base_arrive(merged, kiln_cursor_seek_before(merged->base, key.data, key.size));
}

static bool
base_is_at(const struct merged *merged, kiln_slice key)
{
    return merged->base_key.data != NULL && key_compare(merged->base_key, key) == 0;
}

/* Bring the base to the snapshot's first key from the start on. */
static ftk_status
base_start(struct merged *merged, struct start start)
{
    ftk_status rc = FTK_OK;

    if (!merged->is_placed || merged->forward != start.forward) {
        merged->forward = start.forward;
        FTK_TRY(base_seek(merged, start.key));
    }
    if (!start.is_inclusive && base_is_at(merged, start.key))
        rc = base_step(merged);
out:
    return rc;
}

/* ---- moves ----------------------------------------------------------------------------------- */

/* A place in the write set: the next node in the direction of the move, and the gap before it. */
struct own_place {
    const struct key_node *node; /* NULL: there is none within the cursor's bounds */
    bool gap_is_deleted;
};

/* `left` is the node that the gap belongs to. */
static struct own_place
own_place_in_gap(const kiln_cursor *cursor, const struct key_node *left, bool forward)
{
    const kiln_coll coll = cursor->tree->id;
    struct own_place place = {forward ? left->next[0] : left, left->marks.gap == WRITE_DELETE};

    if (place.node == NULL || place.node->prev == NULL)
        place.node = NULL;
    else if (position_compare(place.node->position, position_of_end(coll, high_of(cursor))) >= 0 ||
             position_compare(place.node->position, (struct position){coll, low_of(cursor)}) < 0)
        place.node = NULL;
    return place;
}

static struct own_place
own_place_of_start(const kiln_cursor *cursor, struct start start)
{
    const struct merged *merged = cursor->owner;
    bool exact;
    const struct key_node *left =
        key_map_floor(&merged->self->writes, position_of_end(merged->coll, start.key), &exact);

    if (exact && start.forward == start.is_inclusive) /* the move begins before that node */
        left = left->prev;
    return own_place_in_gap(cursor, left, start.forward);
}

/* Negative if the move meets the base's key first, positive if it meets the node first. */
static int
base_order(const struct merged *merged, const struct key_node *node)
{
    if (node == NULL)
        return -1;
    if (merged->base_key.data == NULL)
        return 1;
    const int order = key_compare(merged->base_key, node->position.key);

    return merged->forward ? order : -order;
}

/* Find the first visible key from the start on.  item_out->data NULL: there is none. */
static ftk_status
item_find(const kiln_cursor *cursor, struct start start, kiln_slice *item_out)
{
    struct merged *merged = cursor->owner;
    struct own_place own = own_place_of_start(cursor, start);
    ftk_status rc;

    *item_out = (kiln_slice){NULL, 0};
    FTK_TRY(base_start(merged, start));
    for (;;) {
        const int order = base_order(merged, own.node);

        if (order < 0 && !own.gap_is_deleted) {
            *item_out = merged->base_key;
            break;
        }
        if (own.node == NULL)
            break;
        if (order < 0) {
            FTK_TRY(base_seek(merged, own.node->position.key));
            continue;
        }
        if (own.node->marks.at == WRITE_PUT || (order == 0 && own.node->marks.at == UNWRITTEN)) {
            *item_out = own.node->position.key;
            break;
        }
        if (order == 0)
            FTK_TRY(base_step(merged));
        own = own_place_in_gap(cursor, start.forward ? own.node : own.node->prev, start.forward);
    }
out:
    return rc;
}

/* After an error other than FTK_NOTFOUND, the cursor is where it was. */
static ftk_status
move_from(kiln_cursor *cursor, struct start start)
{
    struct merged *merged = cursor->owner;
    kiln_slice item;
    const ftk_status rc = item_find(cursor, start, &item);

    merged->is_placed = rc == FTK_OK && item.data != NULL;
    if (rc != FTK_OK)
        return rc;
    span_extend(cursor, start.forward, item);
    cursor->positioned = item.data != NULL;
    if (item.data == NULL)
        return FTK_ANSWER(FTK_NOTFOUND, "no further item");
    memcpy(cursor->key, item.data, item.size);
    cursor->key_size = (uint32_t)item.size;
    return FTK_OK;
}

/* Begin a new span at the start, which is brought within the bounds. */
static ftk_status
seek(kiln_cursor *cursor, struct start start)
{
    struct merged *merged = cursor->owner;
    struct bound from;
    ftk_status rc;

    if (start.forward && key_compare(start.key, low_of(cursor)) < 0)
        start.key = low_of(cursor);
    if (!start.forward && key_compare(start.key, high_of(cursor)) >= 0)
        start = (struct start){high_of(cursor), false, false};
    bound_set(&from, start.key); /* it may be borrowed from the base */
    start.key = bound_key(&from);
    cursor->positioned = merged->is_placed = false;
    FTK_TRY(span_record(merged));
    FTK_TRY(kiln_cursor_bounds(merged->base, cursor->has_low ? low_of(cursor) : (kiln_slice){0},
                               high_of(cursor)));
    if (!start.forward && start.is_inclusive)
        bound_set_after(&merged->high, start.key);
    else
        bound_set(&merged->high, start.key);
    bound_set(&merged->low, bound_key(&merged->high));
    rc = move_from(cursor, start);
out:
    return rc;
}

ftk_status
concurrent_cursor_move(kiln_cursor *cursor, enum cursor_move move, kiln_slice key)
{
    const bool forward = move == MOVE_FIRST || move == MOVE_NEXT || move == MOVE_SEEK;
    const ftk_status rc = concurrent_check_failure(cursor->txn->concurrent);

    if (rc != FTK_OK)
        return rc;
    if (move == MOVE_SEEK || move == MOVE_SEEK_BEFORE)
        return seek(cursor,
                    (struct start){key.size > 0 ? key : (kiln_slice){"", 0}, forward, true});
    if (move == MOVE_FIRST || move == MOVE_LAST || !cursor->positioned)
        return seek(cursor, (struct start){{forward ? "" : NULL, 0}, forward, true});
    return move_from(cursor, (struct start){{cursor->key, cursor->key_size}, forward, false});
}

/* ---- items ----------------------------------------------------------------------------------- */

static ftk_status
item_value(kiln_cursor *cursor, kiln_slice key, kiln_slice *value_out)
{
    struct merged *merged = cursor->owner;
    const struct key_marks own =
        key_map_get(&merged->self->writes, (struct position){merged->coll, key});
    ftk_status rc = FTK_OK;

    if (own.at == WRITE_PUT && value_out != NULL)
        return own_value_borrow(merged->self, &own.value, &cursor->unpacked, value_out);
    if (own.at == WRITE_PUT)
        return FTK_OK;
    FTK_TRY(base_start(merged, (struct start){key, merged->forward, true}));
    merged->is_placed = true;
    if (own.at == WRITE_DELETE || !base_is_at(merged, key))
        FTK_TRY(FTK_FAIL(FTK_STATE, "the cursor's item was deleted"));
    if (value_out != NULL)
        rc = kiln_cursor_item(merged->base, &merged->base_key, value_out);
    if (rc != FTK_OK)
        merged->is_placed = false;
out:
    return rc;
}

ftk_status
concurrent_cursor_item(kiln_cursor *cursor, kiln_slice *key_out, kiln_slice *value_out)
{
    const kiln_slice key = {cursor->key, cursor->key_size};
    ftk_status rc;

    if (key_out != NULL)
        *key_out = (kiln_slice){NULL, 0};
    if (value_out != NULL)
        *value_out = (kiln_slice){NULL, 0};
    if (!cursor->positioned)
        return FTK_FAIL(FTK_STATE, "the cursor is not on an item");
    rc = item_value(cursor, key, value_out);
    if (key_out != NULL && (rc == FTK_OK || rc == FTK_TOOBIG))
        *key_out = key;
    return rc;
}

/* The item becomes the next entry.  A value that cannot be borrowed is read in place. */
static ftk_status
entry_add(kiln_cursor *cursor, kiln_entries *entries)
{
    struct merged *merged = cursor->owner;
    size_t *offsets = entries->offsets + 2 * entries->count;
    const struct position position = {merged->coll, {cursor->key, cursor->key_size}};
    struct tree_look look = {0};
    const kiln_slice key = position.key;
    kiln_slice value = {NULL, 0};
    ftk_status rc =
        concurrent_cursor_item(cursor, NULL, entries->flags & KILN_ENTRIES_KEYS ? NULL : &value);

    look.size = value.size;
    if (rc == FTK_TOOBIG)
        rc = concurrent_look(merged->self, position, READ_VALUE, &look);
    FTK_TRY(rc);
    if (key.size + look.size > entries->bytes_capacity - offsets[0]) {
        entries->bytes_needed = entries->count == 0 ? key.size + look.size : 0;
        FTK_TRY(FTK_ANSWER(FTK_TRUNCATED, "the next entry needs a larger buffer"));
    }
    offsets[1] = offsets[0] + key.size;
    offsets[2] = offsets[1] + look.size;
    memcpy((uint8_t *)entries->bytes + offsets[0], key.data, key.size);
    look.buffer = (uint8_t *)entries->bytes + offsets[1];
    look.buffer_size = look.size;
    if (value.data != NULL)
        memcpy(look.buffer, value.data, value.size);
    else if (look.size > 0)
        FTK_TRY(concurrent_look(merged->self, position, READ_VALUE, &look));
    entries->count++;
out:
    return rc;
}

ftk_status
concurrent_cursor_many(kiln_cursor *cursor, bool forward, kiln_entries *entries)
{
    struct merged *merged = cursor->owner;
    const bool was_positioned = cursor->positioned;
    bool moves = (entries->flags & KILN_ENTRIES_HERE) == 0;
    struct bound first;
    ftk_status rc = FTK_OK;

    bound_set(&first, (kiln_slice){cursor->key, cursor->key_size});
    entries->offsets[0] = 0;
    for (; rc == FTK_OK && entries->count < entries->capacity; moves = true) {
        if (moves)
            rc = concurrent_cursor_move(cursor, forward ? MOVE_NEXT : MOVE_PREV, (kiln_slice){0});
        if (rc == FTK_OK)
            rc = entry_add(cursor, entries);
    }
    if (rc == FTK_OK)
        return FTK_OK;
    kiln_slice stays = bound_key(&first);

    if (entries->count > 0) {
        const size_t *last = entries->offsets + 2 * (entries->count - 1);

        stays = (kiln_slice){(const uint8_t *)entries->bytes + last[0], last[1] - last[0]};
        rc = FTK_OK;
    }
    merged->is_placed = false;
    cursor->positioned = rc == FTK_OK || (was_positioned && rc != FTK_NOTFOUND);
    memcpy(cursor->key, stays.data, stays.size);
    cursor->key_size = (uint32_t)stays.size;
    return rc;
}

/* ---- open, close ----------------------------------------------------------------------------- */

static void
merged_free(void *owner)
{
    struct merged *merged = owner;
    const ftk_status rc = span_record(merged);

    if (rc != FTK_OK)
        merged->self->failure = rc;
    kiln_cursor_close(merged->base);
    ftk_free(merged);
}

ftk_status
concurrent_cursor_open(kiln_txn *txn, kiln_coll coll, uint32_t flags, kiln_cursor **handle_out)
{
    struct concurrent *self = txn->concurrent;
    struct merged *merged = NULL;
    kiln_cursor *cursor = NULL;
    ftk_status rc;

    FTK_TRY(concurrent_read_begin(self, coll));
    FTK_TRY(FTK_NEW(&merged));
    merged->self = self;
    merged->coll = coll;
    FTK_TRY(kiln_cursor_open(self->reader, coll, flags, &merged->base));
    FTK_TRY(cursor_open_tree(txn, cursor_resolve(merged->base)->tree, 0, &cursor));
    FTK_TRY(cursor_handle_open(cursor, handle_out));
    cursor->renewed = true;
    cursor->owner = merged;
    cursor->owner_free = merged_free;
    cursor = NULL;
    merged = NULL;
out:
    cursor_close(cursor);
    if (merged != NULL)
        merged_free(merged);
    return rc;
}
