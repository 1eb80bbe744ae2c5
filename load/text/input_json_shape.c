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

enum {
    DEPTH_MAX = 5,      /* of wrappers */
    OTHERS_BYTES = 100, /* of the list of further tables in a message */
};

static bool
is_container(struct ftk_text value)
{
    return *value.bytes == '{' || *value.bytes == '[';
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
        if (input__texts_are_equal(items.key, key))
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
    bool is_counted = input__texts_are_equal(key, zero) && !input__texts_are_equal(items.key, zero);

    is_counted &= *first_item(items.value, scratch).bytes != '{'; /* or it wraps records */
    while (input__items_next(&items)) {
        if (*items.value.bytes != '{')
            return none;
        is_related = is_related || has_key(items.value, key, scratch);
        is_counted &=
            items.partial || input__texts_are_equal(first_key(items.value, scratch), zero);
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
        if (input__is_marker((struct ftk_text){names.value.bytes + 1, names.value.size - 2}))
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

/* A search for the tables in a value. */
struct finder {
    struct ftk_buffer *scratch;
    char path[KILN_NAME_MAX + 1]; /* of the value in hand */
    struct input_shape largest;
    size_t largest_size;
    const char *known;         /* the path of a table that `others` omits, or NULL */
    char others[OTHERS_BYTES]; /* options for --member, each after a comma */
};

static void
other_add(struct finder *finder)
{
    const size_t used = strlen(finder->others);
    char quoted[INPUT_QUOTED_MAX];

    if (finder->known == NULL || strcmp(finder->known, finder->path) == 0)
        return;
    if (used > 0 && finder->others[used - 1] == '.') /* it is full */
        return;
    input__quote(quoted, finder->path, "");
    const bool fits = used + strlen(quoted) + sizeof(", , ...") <= sizeof(finder->others);

    strcpy(stpcpy(finder->others + used, ", "), fits ? quoted : "..."); /* NOLINT(*strcpy) */
}

/* Visit the value's own table, or else those of its members. */
static void
tables_find(struct finder *finder, struct ftk_text value, int depth)
{
    const struct input_shape own = input__own_shape(value, finder->scratch);
    struct input_items items = input__items(value, finder->scratch);
    const size_t used = strlen(finder->path);

    if (own.orient != LOAD_INPUT_ORIENT_DETECT) {
        other_add(finder);
        if (value.size <= finder->largest_size)
            return;
        finder->largest = own;
        finder->largest_size = value.size;
        memcpy(finder->largest.path, finder->path, used + 1);
        return;
    }
    while (items.object && depth < DEPTH_MAX && input__items_next(&items)) {
        const struct ftk_text key = {items.key.bytes + 1, items.key.size - 2};
        const bool is_nameable = key.size > 0 && memchr(key.bytes, '\\', key.size) == NULL &&
                                 used + key.size + 2 <= sizeof(finder->path);

        if (!is_nameable || !is_container(items.value))
            continue;
        if (input__key_is(&items, "schema")) /* in pandas' orient "table", it lists the columns */
            continue;
        snprintf(finder->path + used, sizeof(finder->path) - used, "%s%.*s", used > 0 ? "." : "",
                 (int)key.size, key.bytes);
        tables_find(finder, items.value, depth + 1);
        finder->path[used] = 0;
    }
}

struct input_shape
input__shape_find(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct finder finder = {.scratch = scratch};

    tables_find(&finder, value, 0);
    return finder.largest;
}

ftk_status
input__shape_refuse(const struct input_shape *shape, struct ftk_text value,
                    struct ftk_buffer *scratch)
{
    char member[INPUT_QUOTED_MAX + 16] = "", quoted[INPUT_QUOTED_MAX],
                                   others[OTHERS_BYTES + 32] = "";
    const char *const problem =
        "the object may hold a table; --orient records loads it as one record";
    struct finder finder = {.scratch = scratch, .known = shape->path};

    FTK_ASSERT(shape->orient != LOAD_INPUT_ORIENT_DETECT);
    if (shape->path[0] != 0)
        snprintf(member, sizeof(member), " --member %s", input__quote(quoted, shape->path, ""));
    tables_find(&finder, value, 0);
    if (finder.others[0] != 0)
        snprintf(others, sizeof(others), "; other tables:%s", finder.others + 1);
    if (shape->certain)
        return FTK_FAIL(FTK_INVALID, "%s, and%s loads only the table%s", problem, member, others);
    if (shape->orient == LOAD_INPUT_ORIENT_COLUMNS)
        return FTK_FAIL(FTK_INVALID, "%s, and%s --orient columns loads each array as a column%s",
                        problem, member, others);
    return FTK_FAIL(FTK_INVALID,
                    "%s,%s --orient columns its objects as columns, and%s --orient index "
                    "as records%s",
                    problem, member, member, others);
}
