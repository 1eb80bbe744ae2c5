/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_out_records.c -- records as the rows of an outgoing result. */
#include <math.h>

#include "engine/arrow/arrow_out_internal.h"
#include "engine/records/codec/record.h"

/* Where the items of one group go. */
struct level {
    struct arrow_node *group; /* NULL: they are left out */
    struct arrow_node *array; /* the element of the innermost open array; may be NULL */
    uint32_t array_count;     /* open arrays */
    bool has_key;
    struct ftk_text key; /* of the next value or array, from a mark */
};

struct walk {
    struct arrow_out *result;
    kiln_txn *txn;
    const kiln_slice *names; /* see arrow_out_document */
    const kiln_record *record;
    uint32_t index; /* of the current item */
    bool is_document;
    struct level levels[KILN_RECORD_DEPTH_MAX + 1];
};

static ftk_status
member_of_field(const struct walk *walk, struct arrow_node *group, kiln_field field,
                struct arrow_node **node_out)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    for (uint32_t left = group->member_count, at = group->member_next; left > 0; left--, at++) {
        at = at < group->member_count ? at : 0;
        if (group->members[at]->field == field) {
            group->member_next = at + 1;
            *node_out = group->members[at];
            return FTK_OK;
        }
    }
    if (walk->names == NULL)
        FTK_TRY(kiln_field_name(walk->txn, field, name, sizeof(name)));
    const kiln_slice own =
        walk->names != NULL ? walk->names[walk->index] : (kiln_slice){name, strlen(name)};

    FTK_TRY(
        arrow__member_get(walk->result, group, (struct ftk_text){own.data, own.size}, node_out));
    if (*node_out != NULL)
        (*node_out)->field = field;
out:
    return rc;
}

/* The node of the item with this field.  It is NULL if the item is left out. */
static ftk_status
node_find(const struct walk *walk, struct level *level, kiln_field field,
          struct arrow_node **node_out)
{
    const bool has_key = level->has_key;

    level->has_key = false;
    *node_out = level->array;
    if (level->group == NULL || level->array_count > 0)
        return FTK_OK;
    if (has_key)
        return arrow__member_get(walk->result, level->group, level->key, node_out);
    return field != 0 ? member_of_field(walk, level->group, field, node_out) : FTK_OK;
}

/* How the item at this index was written, as a text; or a null. */
static kiln_datum
literal_after(const kiln_record *record, uint32_t index)
{
    if (!record->marked || index + 1 == record->item_count ||
        record_item_mark(record, index + 1) != KILN_MARK_LITERAL)
        return (kiln_datum){0};
    const struct ftk_span text = record_mark_text(record, index + 1);
    return (kiln_datum){KILN_TEXT, (uint32_t)text.size, .data = text.bytes};
}

/* An empty string among dates is a null with a literal. */
static bool
is_string(const struct walk *walk, uint32_t index)
{
    return walk->is_document && literal_after(walk->record, index).type != 0 &&
           (walk->record->items[index].type == KILN_DATETIME ||
            record_item_mark(walk->record, index) == KILN_MARK_NULL);
}

/* The element whose value is the array of this one.  It is NULL if the array is left out. */
static struct arrow_node *
element_above(const struct arrow_node *element)
{
    struct arrow_node *above = element != NULL ? element->parent : NULL;

    while (above != NULL && above->is_other)
        above = above->parent;
    return above;
}

static ftk_status
mark_add(struct walk *walk, struct level *level, uint32_t index)
{
    const unsigned mark = record_item_mark(walk->record, index);
    struct arrow_node *node;
    ftk_status rc = FTK_OK;

    if (mark == KILN_MARK_KEY && level->array_count == 0) {
        const struct ftk_span key = record_mark_text(walk->record, index);
        level->key = (struct ftk_text){(const char *)key.bytes, key.size};
        level->has_key = true;
    } else if (mark == KILN_MARK_CLOSE && level->array_count > 0) {
        level->array = --level->array_count > 0 ? element_above(level->array) : NULL;
    } else if (mark == KILN_MARK_OPEN || mark == KILN_MARK_NULL) {
        FTK_TRY(node_find(walk, level, record_item_owner(walk->record, index), &node));
        level->array_count += mark == KILN_MARK_OPEN;
        if (node != NULL && mark == KILN_MARK_OPEN)
            rc = arrow__array_begin(walk->result, node, &level->array);
        else if (node != NULL && node->is_element)
            rc = arrow__push(walk->result, node, &(kiln_datum){0});
    }
out:
    return rc;
}

FTK_INLINE kiln_datum
datum_of(const kiln_record *record, const struct record_item *item)
{
    switch (item->type) {
    case KILN_TEXT:
    case KILN_BYTES:
        return (kiln_datum){item->type, item->bytes, .data = record->body + item->offset};
    case KILN_DOUBLE: return (kiln_datum){KILN_DOUBLE, .real = record_item_double(record, item)};
    case KILN_INT:
    case KILN_DATETIME: return (kiln_datum){item->type, .integer = record_item_int(record, item)};
    default: return (kiln_datum){item->type, .integer = item->type == KILN_BOOL && item->bytes > 0};
    }
}

static ftk_status
value_add(struct walk *walk, struct level *level, uint32_t index)
{
    const struct record_item *item = &walk->record->items[index];
    const kiln_datum literal = literal_after(walk->record, index);
    const kiln_datum value = is_string(walk, index) ? literal : datum_of(walk->record, item);
    struct arrow_node *node;
    ftk_status rc;

    FTK_TRY(node_find(walk, level, record_item_owner(walk->record, index), &node));
    if (node != NULL)
        FTK_TRY(arrow__occurrence(walk->result, node, &node));
    /* Such a double may have rounded an integer. */
    if (node != NULL && literal.size > 0 && value.type == KILN_DOUBLE && fabs(value.real) >= 0x1p53)
        rc = arrow__push_number(walk->result, node, (struct ftk_text){literal.data, literal.size});
    else if (node != NULL)
        rc = arrow__push(walk->result, node, &value);
    if (rc == FTK_OK && item->type == KILN_GROUP)
        level[1] = (struct level){.group = node != NULL ? arrow__holder(node) : NULL};
out:
    return rc;
}

/* Add the leading items that are single scalars in the order of the columns, and count them. */
static uint32_t
scalars_append(struct arrow_out *result, const kiln_record *record)
{
    struct arrow_node *const *column = result->root->members;
    const size_t row = result->root->part.count - 1;
    uint32_t count = 0;

    if (record->marked)
        return 0;
    for (uint32_t left = result->root->member_count; left > 0 && count < record->item_count;
         left--, column++) {
        const struct record_item *item = &record->items[count];

        if ((*column)->field != item->field)
            continue;
        const kiln_datum value = datum_of(record, item);
        FTK_DEBUG_ASSERT((*column)->part.count <= row);
        if (item->type == KILN_GROUP ||
            ((*column)->part.count < row && arrow__part_pad(&(*column)->part, row) != FTK_OK) ||
            !arrow__append(result, *column, &value))
            break;
        count++;
    }
    return count;
}

static ftk_status
record_add(struct arrow_out *result, kiln_txn *txn, const kiln_slice *names,
           const kiln_record *record, uint64_t id, bool is_document)
{
    struct walk walk; /* a level is set by its group */
    ftk_status rc;

    FTK_ASSERT(!result->is_sql && record->depth == 0);
    walk.result = result;
    walk.txn = txn;
    walk.names = names;
    walk.is_document = is_document;
    walk.record = record;
    walk.levels[0] = (struct level){.group = result->root};
    FTK_TRY(arrow__row_begin(result, id));
    for (uint32_t i = scalars_append(result, record); i < record->item_count; i++) {
        struct level *level = &walk.levels[record->items[i].depth];

        walk.index = i;
        FTK_TRY(record->items[i].field == 0 && !is_string(&walk, i) ? mark_add(&walk, level, i)
                                                                    : value_add(&walk, level, i));
    }
    rc = arrow__row_end(result);
out:
    return rc;
}

ftk_status
arrow_out_record(struct arrow_out *result, kiln_txn *txn, const kiln_record *record, uint64_t id)
{
    return record_add(result, txn, NULL, record, id, false);
}

ftk_status
arrow_out_document(struct arrow_out *result, kiln_txn *txn, const kiln_slice *names,
                   const kiln_record *record, uint64_t id)
{
    return record_add(result, txn, names, record, id, true);
}

static kiln_status
column_add(void *context, const kiln_column_info *column)
{
    const struct walk *walk = context;
    struct arrow_node *node;

    /* The records bring the columns that were not set. */
    return column->parent == 0 && column->first_id == 0
               ? member_of_field(walk, walk->result->root, column->field, &node)
               : FTK_OK;
}

ftk_status
arrow__columns_add(struct arrow_out *result, kiln_txn *txn, const char *name)
{
    kiln_column_visitor visitor = {column_add, .context = &(struct walk){result, .txn = txn}};
    kiln_container container;
    const kiln_status rc = kiln_container_find(txn, name, &container);

    return rc == KILN_OK ? kiln_columns_each(txn, container, &visitor) : rc;
}

ftk_status
arrow_out_container(struct arrow_out *result, kiln_txn *txn, kiln_container container,
                    uint64_t count_max, uint64_t *id_inout)
{
    kiln_record_cursor *cursor = NULL;
    kiln_record *record = NULL;
    uint64_t id = 0;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&record));
    FTK_TRY(kiln_record_cursor_open(txn, container, *id_inout, &cursor));
    for (; count_max > 0; count_max--) {
        rc = kiln_record_cursor_next(cursor, &id, record);
        if (rc == KILN_NOTFOUND) {
            *id_inout = 0;
            rc = FTK_OK;
            break;
        }
        FTK_TRY(rc);
        FTK_TRY(arrow_out_record(result, txn, record, id));
        *id_inout = id + 1;
    }
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    return rc;
}
