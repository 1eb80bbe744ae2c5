/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/arrow/arrow_reader_record.c -- one row of a batch as a record.
 *
 * arrow__array_check validates the counts and pointers of a batch once.  Offsets and indexes are
 * validated where they are read.  A list gets the marks that the same JSON array would get.
 */
#include <inttypes.h>
#include <stdckdint.h>

#include "engine/arrow/arrow_reader_internal.h"

/* Far above any real array, and low enough that no product with a width overflows. */
#define POSITION_MAX (INT64_C(1) << 56)

/* ---- checking a batch ------------------------------------------------------------------------ */

static bool
buffers_are_sound(const struct arrow_node *node, const struct ArrowArray *array)
{
    const enum arrow_kind kind = node->kind;
    const bool has_three =
        kind == ARROW_IN_STRING || kind == ARROW_IN_VIEW || kind == ARROW_IN_LIST_VIEW;
    const int64_t count =
        kind == ARROW_IN_STRUCT || kind == ARROW_IN_FIXED_LIST ? 1 : 2 + has_three;

    if (kind == ARROW_IN_NULL || kind == ARROW_IN_RUNS)
        return true;
    if (array->buffers == NULL ||
        (kind == ARROW_IN_VIEW ? array->n_buffers < count : array->n_buffers != count))
        return false;
    return array->length == 0 ||
           ((array->null_count <= 0 || array->buffers[0] != NULL) &&
            (count == 1 || kind == ARROW_IN_FIXED || array->buffers[1] != NULL) &&
            (kind != ARROW_IN_LIST_VIEW || array->buffers[2] != NULL));
}

ftk_status
arrow__array_check(const struct arrow_node *node, const struct ArrowArray *array)
{
    const bool is_dictionary = node->kind == ARROW_IN_DICTIONARY;
    const size_t children = is_dictionary ? 0 : node->child_count;
    int64_t needed = 0; /* values of each child */
    ftk_status rc = FTK_OK;

    if (array == NULL || array->length < 0 || array->offset < 0 || array->offset > POSITION_MAX ||
        array->length > POSITION_MAX / (node->width > 0 ? node->width : 1) - array->offset ||
        array->n_children != (int64_t)children || (children > 0 && array->children == NULL) ||
        !buffers_are_sound(node, array))
        return arrow__refuse(node, FTK_INVALID, "the array does not match its type");
    if (array->length > 0 && (node->kind == ARROW_IN_STRUCT || node->kind == ARROW_IN_FIXED_LIST))
        needed =
            (array->offset + array->length) * (node->kind == ARROW_IN_STRUCT ? 1 : node->width);
    for (size_t i = 0; i < node->child_count; i++) {
        const struct ArrowArray *child = is_dictionary ? array->dictionary : array->children[i];

        FTK_TRY(arrow__array_check(&node->children[i], child));
        if (child->length < needed)
            FTK_TRY(arrow__refuse(&node->children[i], FTK_INVALID, "the array is too short"));
    }
out:
    return rc;
}

/* ---- cells ----------------------------------------------------------------------------------- */

static inline struct arrow_cell
child_cell(const struct arrow_cell *parent, size_t child, int64_t index)
{
    const struct ArrowArray *array = parent->array->children[child];

    return (struct arrow_cell){&parent->node->children[child], array, array->offset + index};
}

static inline bool
is_null(const struct arrow_cell *cell)
{
    const struct ArrowArray *array = cell->array;

    if (cell->node->kind == ARROW_IN_NULL)
        return true;
    return array->null_count != 0 && cell->node->kind != ARROW_IN_RUNS &&
           array->buffers[0] != NULL && !arrow__bit(array->buffers[0], cell->at);
}

/* The first run that ends after the cell. */
static int64_t
run_find(const struct arrow_cell *cell)
{
    const struct arrow_cell ends = child_cell(cell, 0, 0);
    int64_t low = 0, high = ends.array->length;

    while (low < high) {
        const int64_t middle = low + (high - low) / 2;

        if (arrow__integer(ends.array->buffers[1], ends.at + middle, ends.node->width, false) >
            cell->at)
            high = middle;
        else
            low = middle + 1;
    }
    return low < ends.array->length ? low : -1;
}

/* Follow dictionaries and runs to the cell that has the value. */
static ftk_status
cell_decode(struct arrow_cell *cell)
{
    while (cell->node->kind >= ARROW_IN_DICTIONARY && !is_null(cell)) {
        const struct arrow_node *node = cell->node;
        const bool is_runs = node->kind == ARROW_IN_RUNS;
        const struct ArrowArray *values =
            is_runs ? cell->array->children[1] : cell->array->dictionary;
        const int64_t index = is_runs ? run_find(cell)
                                      : arrow__integer(cell->array->buffers[1], cell->at,
                                                       node->width, node->is_unsigned);

        if (index < 0 || index >= values->length)
            return arrow__refuse(node, FTK_INVALID, "an index lies outside its values");
        *cell = (struct arrow_cell){&node->children[is_runs], values, values->offset + index};
    }
    return FTK_OK;
}

/* ---- values ---------------------------------------------------------------------------------- */

static ftk_status value_append(const struct arrow_cell *cell, struct arrow_target *target);

FTK_NOINLINE ftk_status
misfit_refuse(const struct arrow_node *node, kiln_datum value, struct arrow_target *target)
{
    static const char *const names[] = {"none",  "text",     "int",   "double", "bool",
                                        "bytes", "datetime", "group", "any"};
    const kiln_item item = {.type = value.type, .integer = value.integer, .real = value.real};
    char shown[48] = "such a value";
    size_t size;

    if (!node->field->is_declared)
        target->narrow = node->field;
    if (value.type == KILN_INT || value.type == KILN_DOUBLE)
        (void)kiln_item_to_text(&item, shown, sizeof(shown), &size); /* a number fits */
    return arrow__refuse(
        node, FTK_CONSTRAINT,
        "the field is declared as %s, and cannot hold %s unchanged; cast or rename "
        "the column",
        names[node->field->type], shown);
}

/* After an error of a record, whose own message has only the field's number. */
static inline ftk_status
appended(const struct arrow_node *node, ftk_status status)
{
    if (FTK_LIKELY(status == FTK_OK))
        return FTK_OK;
    return arrow__refuse(node, status, "%s",
                         status == FTK_INVALID  ? "the text is not valid UTF-8"
                         : status == FTK_TOOBIG ? "the row is too large for a record"
                                                : ftk_status_text(status));
}

static bool
keeps_integers(const struct arrow_layout *layout, const kiln_arrow_field *field)
{
    return layout->keeps_integers != NULL && layout->keeps_integers[field - layout->fields] &&
           !field->is_declared;
}

static ftk_status
literal_append(kiln_record *record, kiln_field field, int64_t integer)
{
    const kiln_item item = {.type = KILN_INT, .integer = integer};
    char text[24];
    size_t size;

    (void)kiln_item_to_text(&item, text, sizeof(text), &size); /* a number fits */
    return record_mark_append(record, KILN_MARK_LITERAL, field, (kiln_slice){text, size});
}

static inline ftk_status
scalar_append(const struct arrow_cell *cell, struct arrow_target *target)
{
    const kiln_arrow_field *field = cell->node->field;
    kiln_record *record = target->record;
    char text[ARROW_TEXT_BYTES];
    kiln_datum value;
    ftk_status rc = arrow__scalar(cell, text, &value);

    if (rc != FTK_OK)
        return rc;
    if (FTK_UNLIKELY(value.type != field->type) && field->type != KILN_ANY)
        return misfit_refuse(cell->node, value, target);
    switch (value.type) {
    case KILN_INT: rc = kiln_record_int(record, field->field, value.integer); break;
    case KILN_DOUBLE:
        rc = kiln_record_double(record, field->field, value.real);
        if (rc == FTK_OK && cell->node->type == KILN_INT && keeps_integers(target->layout, field))
            rc = literal_append(record, field->field, (int64_t)value.real);
        break;
    case KILN_BOOL: rc = kiln_record_bool(record, field->field, value.integer != 0); break;
    case KILN_DATETIME: rc = kiln_record_datetime(record, field->field, value.integer); break;
    case KILN_TEXT: rc = kiln_record_text(record, field->field, value.data, value.size); break;
    default: rc = kiln_record_bytes(record, field->field, value.data, value.size);
    }
    return appended(cell->node, rc);
}

static ftk_status
mark_append(const struct arrow_node *node, int kind, struct arrow_target *target)
{
    const char *key = kind == KILN_MARK_KEY ? node->field->name : "";

    return appended(node, record_mark_append(target->record, kind, node->field->field,
                                             (kiln_slice){key, strlen(key)}));
}

static ftk_status
id_take(const struct arrow_cell *cell, struct arrow_target *target)
{
    const struct arrow_node *node = cell->node;
    const int64_t id =
        arrow__integer(cell->array->buffers[1], cell->at, node->width, node->is_unsigned);

    if (id == 0 || (id < 0 && !node->is_unsigned))
        return arrow__refuse(node, FTK_INVALID, "a record id is at least 1, and not %" PRId64, id);
    target->id = (uint64_t)id;
    return FTK_OK;
}

/* Append a value that kiln stores as Arrow has it.  False: nothing has changed, and scalar_append
 * converts the value or reports its error. */
FTK_INLINE bool
plain_append(const struct arrow_node *node, const struct ArrowArray *array, int64_t at,
             kiln_record *record)
{
    const kiln_field field = node->field->field;
    const void *values = array->buffers[1];
    int64_t start, end;
    double real;

    if (node->type != node->field->type)
        return false;
    if (node->kind == ARROW_IN_SIGNED)
        return kiln_record_int(record, field, arrow__integer(values, at, node->width, false)) ==
               KILN_OK;
    if (node->kind == ARROW_IN_STRING && node->type == KILN_TEXT)
        return arrow__string_range(array, at, node->width, &start, &end) &&
               array->buffers[2] != NULL && end - start <= RECORD_BYTES_MAX &&
               kiln_record_text(record, field, (const char *)array->buffers[2] + start,
                                (size_t)(end - start)) == KILN_OK;
    if (node->kind == ARROW_IN_FLOAT && node->width == sizeof(real)) {
        memcpy(&real, (const char *)values + at * node->width, sizeof(real));
        return kiln_record_double(record, field, real) == KILN_OK;
    }
    if (node->kind == ARROW_IN_TIMESTAMP && node->unit_ns == 1000)
        return kiln_record_datetime(record, field, arrow__integer(values, at, 8, false)) == KILN_OK;
    return node->kind == ARROW_IN_BOOL &&
           kiln_record_bool(record, field, arrow__bit(values, at)) == KILN_OK;
}

static ftk_status
members_append(const struct arrow_cell *parent, struct arrow_target *target)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < parent->node->child_count; i++) {
        struct arrow_cell cell = child_cell(parent, i, parent->at);

        if (cell.node->kind >= ARROW_IN_DICTIONARY)
            FTK_TRY(cell_decode(&cell));
        if (is_null(&cell))
            continue;
        if (FTK_UNLIKELY(cell.node->field == NULL)) {
            FTK_TRY(id_take(&cell, target));
        } else if (cell.node->kind < ARROW_IN_STRUCT) {
            if (!plain_append(cell.node, cell.array, cell.at, target->record))
                FTK_TRY(scalar_append(&cell, target));
        } else {
            if (cell.node->field->field == 0) /* a list of nulls needs no field */
                FTK_TRY(mark_append(cell.node, KILN_MARK_KEY, target));
            FTK_TRY(value_append(&cell, target));
        }
    }
out:
    return rc;
}

static ftk_status
struct_append(const struct arrow_cell *cell, struct arrow_target *target)
{
    const kiln_arrow_field *field = cell->node->field;
    ftk_status rc;

    if (field->type != KILN_GROUP && field->type != KILN_ANY)
        return misfit_refuse(cell->node, (kiln_datum){.type = KILN_GROUP}, target);
    FTK_TRY(appended(cell->node, kiln_record_group_begin(target->record, field->field)));
    FTK_TRY(members_append(cell, target));
    rc = appended(cell->node, kiln_record_group_end(target->record));
out:
    return rc;
}

static ftk_status
list_range(const struct arrow_cell *cell, int64_t *start_out, int64_t *end_out)
{
    const void **buffers = cell->array->buffers;
    const int32_t width = cell->node->width;
    const bool is_fixed = cell->node->kind == ARROW_IN_FIXED_LIST;
    const int64_t start =
        is_fixed ? cell->at * width : arrow__integer(buffers[1], cell->at, width, false);
    int64_t end = -1;

    if (is_fixed)
        end = start + width;
    else if (cell->node->kind == ARROW_IN_LIST)
        end = arrow__integer(buffers[1], cell->at + 1, width, false);
    else if (ckd_add(&end, start, arrow__integer(buffers[2], cell->at, width, false)))
        end = -1;
    *start_out = start;
    *end_out = end;
    if (start < 0 || end < start || end > cell->array->children[0]->length)
        return arrow__refuse(cell->node, FTK_INVALID, "the offsets lie outside the elements");
    if (end - start > RECORD_ITEMS_MAX)
        return arrow__refuse(cell->node, FTK_TOOBIG, "a list exceeds the limit of %u elements",
                             RECORD_ITEMS_MAX);
    return FTK_OK;
}

/* Two or more elements, none of them a null or a list, need no marks. */
static ftk_status
list_append(const struct arrow_cell *list, bool is_element, struct arrow_target *target)
{
    int64_t start, end;
    bool is_plain;
    ftk_status rc;

    FTK_TRY(list_range(list, &start, &end));
    is_plain = !is_element && end - start > 1;
    for (int64_t i = start; is_plain && i < end; i++) {
        struct arrow_cell cell = child_cell(list, 0, i);

        FTK_TRY(cell_decode(&cell));
        is_plain = !is_null(&cell) && cell.node->kind <= ARROW_IN_STRUCT;
    }
    if (!is_plain)
        FTK_TRY(mark_append(list->node, KILN_MARK_OPEN, target));
    for (int64_t i = start; i < end; i++) {
        struct arrow_cell cell = child_cell(list, 0, i);

        FTK_TRY(cell_decode(&cell));
        if (is_null(&cell))
            FTK_TRY(mark_append(list->node, KILN_MARK_NULL, target));
        else if (cell.node->kind > ARROW_IN_STRUCT)
            FTK_TRY(list_append(&cell, true, target));
        else
            FTK_TRY(value_append(&cell, target));
    }
    if (!is_plain)
        rc = mark_append(list->node, KILN_MARK_CLOSE, target);
out:
    return rc;
}

static ftk_status
item_write(kiln_item item, struct ftk_buffer *json)
{
    size_t size = 0;
    ftk_status rc;

    do {
        char *text = (char *)ftk_buffer_reserve(json, size + 1);

        FTK_TRY(ftk_buffer_status(json));
        rc = kiln_item_to_json(&item, text, json->capacity - json->size, &size);
    } while (rc == FTK_TRUNCATED);
    json->size += rc == FTK_OK ? size : 0;
out:
    return rc;
}

static ftk_status
scalar_write(const struct arrow_cell *cell, struct ftk_buffer *json)
{
    const kiln_type type = cell->node->type;
    char text[ARROW_TEXT_BYTES];
    kiln_datum value;
    ftk_status rc;

    FTK_TRY(arrow__scalar(cell, text, &value));
    FTK_ASSERT(value.type == KILN_DOUBLE || value.type == KILN_TEXT || value.type == KILN_BYTES);
    if (value.type == KILN_DOUBLE)
        rc = item_write((kiln_item){.type = KILN_DOUBLE, .real = value.real}, json);
    else if (type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL)
        ftk_buffer_add(json, value.data, value.size);
    else
        rc = item_write((kiln_item){.type = value.type, .data = {value.data, value.size}}, json);
out:
    return rc;
}

static ftk_status
cell_write(struct arrow_cell cell, struct ftk_buffer *json)
{
    ftk_status rc;

    if (json->size > RECORD_BYTES_MAX)
        return arrow__refuse(cell.node, FTK_TOOBIG, "the JSON text is too large for a record");
    FTK_TRY(ftk_buffer_status(json));
    FTK_TRY(cell_decode(&cell));
    if (is_null(&cell) || cell.node->kind < ARROW_IN_STRUCT) {
        rc = is_null(&cell) ? item_write((kiln_item){0}, json) : scalar_write(&cell, json);
        goto out;
    }
    const bool is_struct = cell.node->kind == ARROW_IN_STRUCT;
    int64_t start = 0, end = (int64_t)cell.node->child_count;

    if (!is_struct)
        FTK_TRY(list_range(&cell, &start, &end));
    ftk_buffer_u8(json, is_struct ? '{' : '[');
    for (int64_t i = start; i < end; i++) {
        const struct arrow_cell child =
            is_struct ? child_cell(&cell, (size_t)i, cell.at) : child_cell(&cell, 0, i);
        const char *key = child.node->name;

        ftk_buffer_add(json, ",", i > start);
        if (is_struct)
            FTK_TRY(item_write((kiln_item){.type = KILN_TEXT, .data = {key, strlen(key)}}, json));
        ftk_buffer_add(json, ":", is_struct);
        FTK_TRY(cell_write(child, json));
    }
    ftk_buffer_u8(json, is_struct ? '}' : ']');
    rc = ftk_buffer_status(json);
out:
    return rc;
}

FTK_NOINLINE ftk_status
json_text_append(const struct arrow_cell *cell, struct arrow_target *target)
{
    struct ftk_buffer json = {0};
    ftk_status rc = cell_write(*cell, &json);

    if (rc == FTK_OK)
        rc = appended(cell->node, kiln_record_text(target->record, cell->node->field->field,
                                                   (const char *)json.bytes, json.size));
    ftk_buffer_release(&json);
    return rc;
}

/* The cell is decoded, and not null. */
static ftk_status
value_append(const struct arrow_cell *cell, struct arrow_target *target)
{
    FTK_ASSERT(cell->node->kind != ARROW_IN_NULL && cell->node->kind < ARROW_IN_DICTIONARY);
    if (cell->node->kind < ARROW_IN_STRUCT)
        return scalar_append(cell, target);
    if (cell->node->is_json)
        return json_text_append(cell, target);
    if (cell->node->kind == ARROW_IN_STRUCT)
        return struct_append(cell, target);
    return list_append(cell, false, target);
}

ftk_status
arrow__row(const struct arrow_layout *layout, const struct ArrowArray *batch, int64_t row,
           struct arrow_target *target)
{
    const struct arrow_cell cell = {&layout->root, batch, batch->offset + row};

    FTK_ASSERT(row >= 0 && row < batch->length);
    kiln_record_clear(target->record);
    target->id = 0;
    target->narrow = NULL;
    target->layout = layout;
    if (is_null(&cell))
        return FTK_FAIL(FTK_INVALID, "the row itself is null, which no record can be");
    return members_append(&cell, target);
}
