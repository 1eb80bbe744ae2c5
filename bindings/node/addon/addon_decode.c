/* SPDX-License-Identifier: Apache-2.0 */
/*
 * bindings/node/addon/addon_decode.c -- turns the items of a record into a packed object.
 *
 * An object has each name once, but the occurrences of a field may lie apart.  So the items of one
 * group first become a tree of *nodes*, whose leaves are items, and the tree is then packed:
 *
 *     a=1  b=2  a=3        group -+- a: array -+- 1
 *                                 |            +- 3
 *                                 +- b: 2
 *
 * The nodes are a stack.  An inner group gets its nodes only while it is being packed.
 */
#include <assert.h>

#include "bindings/node/addon/addon_packed.h"

enum { ITEMS_MIN = 128, ITEMS_MAX = 1 << 30 };
enum node_kind { NODE_NULL, NODE_ITEM, NODE_LIST };

/* Nodes refer to each other by their index.  Node 0 is a group, so 0 also means none. */
struct node {
    enum node_kind kind;
    uint32_t name;               /* of a member; 0 for an element of an array */
    uint32_t item;               /* of NODE_ITEM: its index */
    uint32_t parent;             /* the list that has it */
    uint32_t next;               /* in that list */
    uint32_t first, last, count; /* of NODE_LIST: the members of a group, or an array's elements */
};

struct decoder {
    struct addon *addon;
    kiln_txn *txn; /* NULL: the items have names instead of fields */
    uint64_t stamp;
    const kiln_item *items;
    size_t item_count;
    struct node *nodes;
    uint32_t node_count, node_capacity;
};

/* Where the next item of a group goes. */
struct place {
    uint32_t group;
    uint32_t list;    /* the innermost open array, or else the group */
    uint32_t key;     /* the name from a mark, or 0 */
    kiln_field field; /* of the previous item */
};

static bool
is_mark(const kiln_item *item, int kind)
{
    return item->type == KILN_MARK && item->integer == kind;
}

/* ---- from items to nodes ---- */

static uint32_t
node_append(struct decoder *decoder, uint32_t parent, struct node node)
{
    const uint32_t index = decoder->node_count++;
    struct node *list = &decoder->nodes[parent];

    assert(index < decoder->node_capacity && list->kind == NODE_LIST);
    node.parent = parent;
    decoder->nodes[index] = node;
    if (list->count++ == 0)
        list->first = index;
    else
        decoder->nodes[list->last].next = index;
    list->last = index;
    return index;
}

/* The group's member with this name, or 0.  The name's `owner` may be left from any other group. */
static uint32_t
member_find(const struct decoder *decoder, uint32_t group, uint32_t name)
{
    const uint32_t owner = addon_name(decoder->addon, name)->owner;

    if (owner <= group || owner >= decoder->node_count)
        return 0;
    return decoder->nodes[owner].name == name ? owner : 0;
}

/* A name that recurs makes an array of its values, in which a null counts for nothing.  Returns
 * the node that has the value; for an array, the one that gets its elements. */
static uint32_t
member_take(struct decoder *decoder, uint32_t group, uint32_t name, struct node value)
{
    uint32_t index = member_find(decoder, group, name);

    if (index == 0) {
        value.name = name;
        index = node_append(decoder, group, value);
        addon_name(decoder->addon, name)->owner = index;
        return index;
    }
    struct node *member = &decoder->nodes[index];
    if (member->kind == NODE_NULL) {
        member->kind = value.kind;
        member->item = value.item;
        return index;
    }
    if (value.kind == NODE_NULL)
        return index;
    if (member->kind == NODE_ITEM) {
        member->kind = NODE_LIST;
        node_append(decoder, index, (struct node){NODE_ITEM, .item = member->item});
    }
    return value.kind == NODE_LIST ? index : node_append(decoder, index, value);
}

static bool
item_take(struct decoder *decoder, struct place *place, uint32_t index)
{
    const kiln_item *item = &decoder->items[index];
    struct node value = {NODE_ITEM, .item = index};
    uint32_t name = place->key, taken;

    /* An edit may have inserted other members between the elements of an array. */
    if (item->field != place->field || is_mark(item, KILN_MARK_KEY))
        place->list = place->group;
    place->field = item->field;
    if (item->type == KILN_MARK) {
        decoder->addon->has_met_mark |= item->integer != KILN_MARK_NULL;
        switch (item->integer) {
        case KILN_MARK_OPEN: value.kind = NODE_LIST; break;
        case KILN_MARK_NULL: value.kind = NODE_NULL; break;
        case KILN_MARK_KEY:
            place->key = addon_name_number(decoder->addon, item->data);
            return place->key != 0;
        case KILN_MARK_CLOSE:
            if (place->list != place->group)
                place->list = decoder->nodes[place->list].parent;
            return true;
        default: return true;
        }
    }
    place->key = 0;
    if (place->list != place->group) {
        taken = node_append(decoder, place->list, value);
    } else {
        if (decoder->txn == NULL)
            name = item->field;
        else if (name == 0)
            name = addon_name_of_field(decoder->addon, decoder->txn, decoder->stamp, item->field);
        if (name == 0)
            return false;
        taken = member_take(decoder, place->group, name, value);
    }
    if (value.kind == NODE_LIST)
        place->list = taken;
    return true;
}

/* ---- from nodes to the output ---- */

static bool
layout_pack(const struct decoder *decoder, const struct node *group)
{
    struct addon *addon = decoder->addon;
    uint32_t *names = addon_buffer_renew(addon, &addon->scratch, group->count * sizeof(*names));

    if (names == NULL)
        return false;
    for (uint32_t i = 0, at = group->first; i < group->count; i++, at = decoder->nodes[at].next)
        names[i] = decoder->nodes[at].name;
    return addon_output_group(addon, names, group->count);
}

/* Is this mark the literal of an integer?  It takes the place of the double before it. */
static bool
is_integer_literal(const kiln_item *item)
{
    if (!is_mark(item, KILN_MARK_LITERAL) || item->data.size == 0)
        return false;
    const char *text = item->data.data;
    for (size_t i = item->data.size > 1 && text[0] == '-'; i < item->data.size; i++)
        if (text[i] < '0' || text[i] > '9')
            return false;
    return true;
}

static bool group_pack(struct decoder *decoder, uint32_t first, uint32_t depth);

/* NOLINTBEGIN(misc-no-recursion): the source of the items limits groups, and `nesting` arrays */
static bool
item_pack(struct decoder *decoder, uint32_t index)
{
    const kiln_item *item = &decoder->items[index];

    if (item->type == KILN_GROUP)
        return group_pack(decoder, index + 1, item->depth + 1);
    if (item->type == KILN_DOUBLE && index + 1 < decoder->item_count &&
        is_integer_literal(item + 1))
        return addon_output_bytes(decoder->addon, CELL_HUGE, item[1].data);
    return addon_output_item(decoder->addon, item);
}

/* `nesting` counts the arrays around the list, within its group. */
static bool
children_pack(struct decoder *decoder, const struct node *list, uint32_t nesting)
{
    struct addon *addon = decoder->addon;
    bool ok = true;

    if (nesting > KILN_JSON_DEPTH_MAX)
        return addon_fail(addon, KILN_TOOBIG, "arrays and objects are nested more than %d deep",
                          KILN_JSON_DEPTH_MAX);
    for (uint32_t at = list->first; ok && at != 0; at = decoder->nodes[at].next) {
        const struct node *node = &decoder->nodes[at];

        if (node->kind == NODE_ITEM)
            ok = item_pack(decoder, node->item);
        else if (node->kind == NODE_NULL)
            ok = addon_output_cell(addon, (struct cell){.type = CELL_NULL});
        else
            ok = addon_output_cell(addon, (struct cell){.type = CELL_ARRAY, .size = node->count}) &&
                 children_pack(decoder, node, nesting + 1);
    }
    return ok;
}

/* The group whose members have this depth, and begin with the item `first`. */
static bool
group_pack(struct decoder *decoder, uint32_t first, uint32_t depth)
{
    const uint32_t group = decoder->node_count++;
    struct place place = {.group = group, .list = group};
    bool ok = true;

    assert(group < decoder->node_capacity);
    decoder->nodes[group] = (struct node){.kind = NODE_LIST};
    for (uint32_t i = first; ok && i < decoder->item_count && decoder->items[i].depth >= depth; i++)
        if (decoder->items[i].depth == depth)
            ok = item_take(decoder, &place, i);
    ok = ok && layout_pack(decoder, &decoder->nodes[group]) &&
         children_pack(decoder, &decoder->nodes[group], 0);
    decoder->node_count = group;
    return ok;
}
/* NOLINTEND(misc-no-recursion) */

static bool
items_read(struct decoder *decoder)
{
    struct addon *addon = decoder->addon;
    size_t capacity = addon->items.capacity / sizeof(kiln_item);
    kiln_status status = KILN_TRUNCATED;

    decoder->item_count = capacity > ITEMS_MIN ? capacity : ITEMS_MIN;
    while (status == KILN_TRUNCATED) {
        capacity = decoder->item_count;
        kiln_item *items = addon_buffer_renew(addon, &addon->items, capacity * sizeof(*items));

        if (items == NULL)
            return false;
        status = addon->lib.kiln_record_items_marked(addon->record, items, capacity,
                                                     &decoder->item_count);
        decoder->items = items;
    }
    return addon_check(addon, status);
}

static bool
items_pack(struct decoder *decoder)
{
    struct addon *addon = decoder->addon;

    if (decoder->item_count > ITEMS_MAX)
        return addon_fail(addon, KILN_TOOBIG, "a record is too large for JavaScript");

    /* An item has one node, and may turn one member into an array.  Each open group has another. */
    decoder->node_capacity = 2 * (uint32_t)decoder->item_count + KILN_JSON_DEPTH_MAX + 2;
    decoder->nodes =
        addon_buffer_renew(addon, &addon->nodes, decoder->node_capacity * sizeof(struct node));
    return decoder->nodes != NULL && group_pack(decoder, 0, 0);
}

bool
addon_decode_record(struct addon *addon, kiln_txn *txn)
{
    struct decoder decoder = {.addon = addon, .txn = txn};

    return addon_check(addon, addon->lib.kiln_dictionary_stamp(txn, &decoder.stamp)) &&
           items_read(&decoder) && items_pack(&decoder);
}

bool
addon_decode_named(struct addon *addon)
{
    struct decoder decoder = {.addon = addon,
                              .items = addon->items.data,
                              .item_count = addon->items.size / sizeof(kiln_item)};

    return items_pack(&decoder);
}
