/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_json_shape.c -- find the records in a file that is one JSON value.
 *
 * An object may be one record, like an order with its lines, or a table in a wrapper, like the
 * answer of a web API.  Only its author knows which, so such a file is refused, and the shape gives
 * the options for the table.  A shape is certain, and is read without an option, only if it is an
 * array or one of two forms that pandas writes.
 *
 * The text may be only the start of the value.
 */
#include <string.h>

#include "load/text/input_internal.h"

enum { DEPTH_MAX = 5 }; /* of wrappers */

static bool
is_container(struct ftk_text value)
{
    return *value.bytes == '{' || *value.bytes == '[';
}

static bool
texts_are_equal(struct ftk_text a, struct ftk_text b)
{
    return a.size == b.size && memcmp(a.bytes, b.bytes, a.size) == 0;
}

/* The first element or member value, or an empty text. */
static struct ftk_text
first_item(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(value, scratch);

    return input__items_next(&items) ? items.value : (struct ftk_text){"", 0};
}

/* The number of elements of an array that start with `open`, or 0 if any other does not. */
static size_t
elements_count(struct ftk_text value, char open, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(value, scratch);
    size_t count = 0;

    for (; input__items_next(&items); count++)
        if (*items.value.bytes != open)
            return 0;
    return count;
}

/* ---- objects of objects ---------------------------------------------------------------------- */

/* Whether a string has a digit.  With `first`, it must start with one. */
static bool
key_has_digit(struct ftk_text key, bool first)
{
    for (size_t i = 1; i < (first ? 2 : key.size); i++)
        if (key.bytes[i] >= '0' && key.bytes[i] <= '9')
            return true;
    return false;
}

/* The first key of an object, or an empty text. */
static struct ftk_text
first_key(struct ftk_text object, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(object, scratch);

    return input__items_next(&items) ? items.key : (struct ftk_text){"", 0};
}

static bool
has_key(struct ftk_text object, struct ftk_text key, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(object, scratch);

    while (input__items_next(&items))
        if (texts_are_equal(items.key, key))
            return true;
    return false;
}

/* Objects with a common key may be records under their ids, or columns.  They are certainly
 * columns if each starts with the row "0", as pandas writes them by default. */
static struct input_shape
grid_shape(struct ftk_text value, struct ftk_buffer *scratch)
{
    const struct input_shape none = {.orient = LOAD_INPUT_ORIENT_DETECT};
    const struct ftk_text zero = {"\"0\"", 3};
    struct input_items items = input__items(value, scratch);
    bool is_related = false;

    if (!input__items_next(&items) || *items.value.bytes != '{')
        return none;
    const struct ftk_text key = first_key(items.value, scratch);
    bool is_counted = texts_are_equal(key, zero) && !texts_are_equal(items.key, zero);

    is_counted &= *first_item(items.value, scratch).bytes != '{'; /* or it wraps records */
    while (input__items_next(&items)) {
        if (*items.value.bytes != '{')
            return none;
        is_related = is_related || has_key(items.value, key, scratch);
        is_counted &= items.partial || texts_are_equal(first_key(items.value, scratch), zero);
    }
    if (is_counted)
        return (struct input_shape){.orient = LOAD_INPUT_ORIENT_COLUMNS, .certain = true};
    return is_related ? (struct input_shape){.orient = LOAD_INPUT_ORIENT_INDEX} : none;
}

/* ---- arrays in an object --------------------------------------------------------------------- */

bool
input__split_find(struct ftk_text value, struct ftk_buffer *scratch, struct ftk_text parts[3])
{
    struct input_items items = input__items(value, scratch);

    memset(parts, 0, 3 * sizeof(*parts));
    while (items.object && input__items_next(&items)) {
        int part = input__key_is(&items, "columns")                                 ? 0
                   : input__key_is(&items, "index")                                 ? 1
                   : input__key_is(&items, "data") || input__key_is(&items, "rows") ? 2
                                                                                    : -1;

        if (part < 0 || *items.value.bytes != '[' || parts[part].size > 0)
            return false;
        parts[part] = items.value;
    }
    if (parts[0].size == 0 || *first_item(parts[0], scratch).bytes == '{')
        return false;
    return parts[2].size > 0 ? strchr("[", *first_item(parts[2], scratch).bytes) != NULL
                             : items.partial;
}

/* Whether all members are arrays of the same length, as in a data frame that R or Python lists. */
static bool
has_parallel_arrays(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(value, scratch);
    size_t count = 0, length = 0;

    for (; input__items_next(&items); count++) {
        struct input_items elements;
        size_t own = 0;

        if (*items.value.bytes != '[')
            return false;
        for (elements = input__items(items.value, scratch); input__items_next(&elements); own++)
            if (is_container(elements.value))
                return false;
        if (count > 0 && own != length && !items.partial)
            return false;
        length = own;
    }
    return count > 1 && length > 1;
}

bool
input__values_have_header(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct input_items rows = input__items(value, scratch), names, cells;
    bool numbers = false;

    if (!input__items_next(&rows) || *rows.value.bytes != '[')
        return false;
    names = input__items(rows.value, scratch);
    if (!input__items_next(&rows) || *rows.value.bytes != '[')
        return false;
    cells = input__items(rows.value, scratch);
    while (input__items_next(&names)) {
        if (*names.value.bytes != '"' || key_has_digit(names.value, true) || names.value.size == 2)
            return false;
        if (input__items_next(&cells))
            numbers |=
                *cells.value.bytes == '"'
                    ? strspn(cells.value.bytes + 1, "0123456789.-") + 2 == cells.value.size &&
                          key_has_digit(cells.value, false)
                    : *cells.value.bytes != 'n';
    }
    return numbers;
}

struct input_shape
input__own_shape(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};
    struct ftk_text parts[3], first;

    if (*value.bytes == '[') {
        first = first_item(value, scratch);
        if (*first.bytes == '[' && *first_item(first, scratch).bytes != '{' &&
            elements_count(value, '[', scratch) > 0)
            shape.orient = LOAD_INPUT_ORIENT_VALUES;
        else if (is_container(first) && elements_count(value, *first.bytes, scratch) > 0)
            shape.orient = LOAD_INPUT_ORIENT_RECORDS;
        shape.certain = shape.orient != LOAD_INPUT_ORIENT_DETECT;
    } else if (input__split_find(value, scratch, parts)) {
        shape = (struct input_shape){.orient = LOAD_INPUT_ORIENT_SPLIT, .certain = true};
    } else if (has_parallel_arrays(value, scratch)) {
        shape.orient = LOAD_INPUT_ORIENT_COLUMNS;
    } else {
        shape = grid_shape(value, scratch);
    }
    return shape;
}

/* ---- wrappers -------------------------------------------------------------------------------- */

/* The value's own table, or else that of its largest member that has one. */
static struct input_shape
shape_find(struct ftk_text value, struct ftk_buffer *scratch, int depth)
{
    struct input_shape best = input__own_shape(value, scratch);
    struct input_items items = input__items(value, scratch);
    size_t best_size = 0;

    if (best.orient != LOAD_INPUT_ORIENT_DETECT || !items.object || depth == DEPTH_MAX)
        return best;
    while (input__items_next(&items)) {
        const struct ftk_text key = {items.key.bytes + 1, items.key.size - 2};
        const bool is_nameable = key.size > 0 && memchr(key.bytes, '\\', key.size) == NULL;

        if (!is_nameable || !is_container(items.value) || items.value.size <= best_size)
            continue;
        if (input__key_is(&items, "schema")) /* in pandas' orient "table", it lists the columns */
            continue;
        const struct input_shape inner = shape_find(items.value, scratch, depth + 1);
        const size_t rest = strlen(inner.path);

        if (inner.orient == LOAD_INPUT_ORIENT_DETECT || key.size + rest + 2 > sizeof(best.path))
            continue;
        best = inner;
        best_size = items.value.size;
        memcpy(best.path, key.bytes, key.size);
        best.path[key.size] = rest > 0 ? '.' : 0;
        memcpy(best.path + key.size + 1, inner.path, rest + 1);
    }
    return best;
}

struct input_shape
input__shape_find(struct ftk_text value, struct ftk_buffer *scratch)
{
    return shape_find(value, scratch, 0);
}

ftk_status
input__shape_refuse(const struct input_shape *shape)
{
    char member[INPUT_QUOTED_MAX + 16] = "", quoted[INPUT_QUOTED_MAX];
    const char *const problem =
        "the object may hold a table; --orient records loads it as one record";

    FTK_ASSERT(shape->orient != LOAD_INPUT_ORIENT_DETECT);
    if (shape->path[0] != 0)
        snprintf(member, sizeof(member), " --member %s", input__quote(quoted, shape->path, ""));
    if (shape->certain)
        return FTK_FAIL(FTK_INVALID, "%s, and%s loads only the table", problem, member);
    if (shape->orient == LOAD_INPUT_ORIENT_COLUMNS)
        return FTK_FAIL(FTK_INVALID, "%s, and%s --orient columns loads each array as a column",
                        problem, member);
    return FTK_FAIL(FTK_INVALID,
                    "%s,%s --orient columns its objects as columns, and%s --orient index "
                    "as records",
                    problem, member, member);
}
