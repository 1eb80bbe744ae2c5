/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_json_shape.c -- find the records in a file that is one JSON value.
 *
 * Such a file may be one record, like an order with its lines, or a table in a wrapper, like the
 * answer of a web API.  A shape is certain if the first reading is implausible.  Otherwise the file
 * is loaded as one record, and a note gives the options for the other reading.  A table in a
 * wrapper is loaded only with --member, so if that shape is certain, the file is refused.
 *
 * The text may be only the start of the value.
 */
#include <string.h>

#include "load/text/input_internal.h"

enum {
    DEPTH_MAX = 5, /* of wrappers */
    MANY = 50,     /* so many records outweigh whatever is stored next to them */
    KEYS_MAX = 64, /* of the first inner object, that the others are compared with */
};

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

enum { TYPE_STRING = 1, TYPE_OBJECT = 2, TYPE_ARRAY = 4, TYPE_BOOL = 8, TYPE_NUMBER = 16 };

/* A bit for the type of a value; none for null. */
static unsigned
type_bit(struct ftk_text value)
{
    switch (*value.bytes) {
    case 'n': return 0;
    case '"': return TYPE_STRING;
    case '{': return TYPE_OBJECT;
    case '[': return TYPE_ARRAY;
    case 't':
    case 'f': return TYPE_BOOL;
    default: return TYPE_NUMBER;
    }
}

/* Whether a key has a digit, as ids and dates do.  With `first`, it must start with one. */
static bool
key_has_digit(struct ftk_text key, bool first)
{
    for (size_t i = 1; i < (first ? 2 : key.size); i++)
        if (key.bytes[i] >= '0' && key.bytes[i] <= '9')
            return true;
    return false;
}

/* An object whose members are all objects, the inner ones. */
struct grid {
    struct ftk_text keys[KEYS_MAX]; /* of the first inner object */
    size_t count, inner_count;      /* inner objects, and members of the first */
    size_t related;                 /* inner objects that share a key with the first */
    bool outer_ids, outer_numbers, inner_numbers;
    bool same_keys;
    bool mixed; /* some inner object has values of several types, as a row may */
    unsigned types;
};

static void
grid_add(struct grid *grid, const struct input_items *outer)
{
    struct input_items inner = input__items(outer->value, outer->scratch);
    size_t count = 0, known = grid->inner_count < KEYS_MAX ? grid->inner_count : KEYS_MAX;
    bool related = grid->count == 0;
    unsigned types = 0;

    for (; input__items_next(&inner); count++) {
        types |= type_bit(inner.value);
        grid->inner_numbers &= key_has_digit(inner.key, true);
        if (grid->count == 0 && count < KEYS_MAX)
            grid->keys[count] = inner.key;
        grid->same_keys &= count >= known || texts_are_equal(inner.key, grid->keys[count]);
        for (size_t i = 0; i < known && !related; i++)
            related = texts_are_equal(inner.key, grid->keys[i]);
    }
    grid->inner_count = grid->count == 0 ? count : grid->inner_count;
    grid->same_keys &= count == grid->inner_count || outer->partial;
    grid->mixed |= (types & (types - 1)) != 0;
    grid->types |= types;
    grid->related += related;
    grid->outer_ids &= key_has_digit(outer->key, false);
    grid->outer_numbers &= key_has_digit(outer->key, true);
    grid->count++;
}

/* A column has one type.  Columns are numbered by row, differ in type, or are longer than rows. */
static struct input_shape
columns_shape(const struct grid *grid)
{
    bool from_zero = texts_are_equal(grid->keys[0], (struct ftk_text){"\"0\"", 3});
    bool several = grid->count > 1 && grid->inner_count > 1;
    bool typed = several && !grid->mixed && (grid->types & (grid->types - 1)) != 0;
    bool tall = several && !grid->mixed && !grid->outer_ids && grid->inner_count > grid->count;
    bool numbered = grid->inner_numbers && (from_zero || !grid->outer_numbers);
    bool wrapper = grid->count == 1 && (grid->types & TYPE_OBJECT) != 0;
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};

    if (grid->same_keys && !wrapper && (numbered || ((typed || tall) && !grid->outer_numbers))) {
        shape.orient = LOAD_INPUT_ORIENT_COLUMNS;
        shape.certain = from_zero || typed || (numbered && several) || grid->inner_count >= MANY;
    }
    return shape;
}

/* A few objects under words, such as "home" and "work", may be parts of one record. */
static struct input_shape
index_shape(const struct grid *grid)
{
    bool alike = grid->mixed ? grid->same_keys || grid->count > 4
                             : grid->same_keys && grid->count > 2 * grid->inner_count;
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};

    if (grid->count > 1 || grid->outer_numbers)
        shape.orient = LOAD_INPUT_ORIENT_INDEX;
    alike &= grid->count > 2 && grid->related == grid->count;
    shape.certain = grid->count > 1 && (grid->outer_ids || grid->count >= MANY || alike);
    return shape;
}

/* Records under their ids, or pandas' columns, which are the same with rows and columns swapped. */
static struct input_shape
grid_shape(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct grid grid = {
        .outer_ids = true, .outer_numbers = true, .inner_numbers = true, .same_keys = true};
    struct input_items items = input__items(value, scratch);
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};

    while (input__items_next(&items)) {
        if (*items.value.bytes != '{')
            return shape;
        grid_add(&grid, &items);
    }
    if (grid.inner_count == 0 || 5 * grid.related < 4 * grid.count)
        return shape;
    shape = columns_shape(&grid);
    return shape.orient != LOAD_INPUT_ORIENT_DETECT ? shape : index_shape(&grid);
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

/* The shape of a value that holds the records itself. */
static struct input_shape
own_shape(struct ftk_text value, struct ftk_buffer *scratch)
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

enum load_input_orient
input__orient_find(struct ftk_text value, struct ftk_buffer *scratch)
{
    enum load_input_orient orient =
        is_container(value) ? own_shape(value, scratch).orient : LOAD_INPUT_ORIENT_DETECT;

    return orient != LOAD_INPUT_ORIENT_DETECT ? orient : LOAD_INPUT_ORIENT_RECORDS;
}

/* ---- wrappers -------------------------------------------------------------------------------- */

/* Whether a key is in a list, apart from case and punctuation.  "total*" stands for any ending. */
static bool
key_is_among(struct ftk_text key, const char *list)
{
    char word[32];
    size_t size = 0;

    for (size_t i = 0; i < key.size && size < sizeof(word); i++)
        if ((key.bytes[i] | 0x20) >= 'a' && (key.bytes[i] | 0x20) <= 'z')
            word[size++] = (char)(key.bytes[i] | 0x20);
    for (const char *end; *list != 0; list = end + (*end != 0)) {
        size_t length;

        end = strchrnul(list, ' ');
        length = (size_t)(end - list) - (end[-1] == '*');
        if ((end[-1] == '*' ? size >= length : size == length) && memcmp(word, list, length) == 0)
            return true;
    }
    return false;
}

static bool
is_metadata(struct ftk_text key)
{
    return key_is_among(
        key,
        "meta* total* page* paging pagination next* prev* has* num* odata* count limit offset "
        "skip start size perpage cursor links info status* success ok code message msg error* "
        "warnings version apiversion schema kind type object etag took timedout shards maxscore "
        "timestamp generated* updated lastupdated responseheader crs bbox incompleteresults "
        "resultcount copyright license help range majordimension");
}

static struct input_shape shape_find(struct ftk_text value, struct ftk_buffer *scratch, int depth);

/* The members of an object that may wrap the records. */
struct wrapper {
    struct input_shape best;
    struct ftk_text key, value; /* of the member with the best shape */
    size_t others, holders;     /* members that are no metadata, and those of them with records */
    bool identified, named, partial;
};

static void
wrapper_add(struct wrapper *wrapper, const struct input_items *member, int depth)
{
    bool metadata = is_metadata(member->key), holds;
    struct input_shape shape = {.orient = LOAD_INPUT_ORIENT_DETECT};

    if (is_container(member->value) && member->key.size > 2 &&
        memchr(member->key.bytes, '\\', member->key.size) == NULL)
        shape = shape_find(member->value, member->scratch, depth + 1);
    holds = shape.orient != LOAD_INPUT_ORIENT_DETECT &&
            member->key.size + strlen(shape.path) < sizeof(shape.path);
    if (shape.orient == LOAD_INPUT_ORIENT_VALUES && shape.path[0] == 0) /* or coordinates */
        shape.certain = key_is_among(member->key, "data rows values records results");
    wrapper->identified |= key_is_among(member->key, "id uuid") && !is_container(member->value);
    wrapper->named |= key_is_among(member->key, "name title");
    wrapper->others += !metadata;
    wrapper->holders += holds && !metadata && shape.certain;
    if (!holds || (wrapper->key.size > 0 && (metadata != is_metadata(wrapper->key)
                                                 ? metadata
                                                 : member->value.size <= wrapper->value.size)))
        return;
    wrapper->best = shape;
    wrapper->key = member->key;
    wrapper->value = member->value;
    wrapper->partial = member->partial;
}

static size_t
items_count(struct ftk_text value, struct ftk_buffer *scratch)
{
    struct input_items items = input__items(value, scratch);
    size_t count = 0;

    while (count < MANY && input__items_next(&items))
        count++;
    return count;
}

static struct input_shape
wrapper_shape(struct ftk_text value, struct ftk_buffer *scratch, int depth)
{
    struct input_items items = input__items(value, scratch);
    struct wrapper wrapper = {.best.orient = LOAD_INPUT_ORIENT_DETECT};
    struct input_shape shape;
    size_t count, size;
    bool usual;

    while (input__items_next(&items))
        wrapper_add(&wrapper, &items, depth);
    shape = wrapper.best;
    if (wrapper.key.size == 0)
        return shape;
    count = items_count(wrapper.value, scratch);
    usual = key_is_among(wrapper.key, "features") ||
            (!wrapper.named &&
             key_is_among(wrapper.key, "data result results records rows hits docs value"));
    shape.certain &=
        !wrapper.identified && (*wrapper.value.bytes == '{' || count > 1) &&
        wrapper.holders == !is_metadata(wrapper.key) &&
        (wrapper.others == wrapper.holders || usual || count == MANY || wrapper.partial);
    size = wrapper.key.size - 2;
    memcpy(shape.path, wrapper.key.bytes + 1, size);
    shape.path[size] = wrapper.best.path[0] != 0 ? '.' : 0;
    memcpy(shape.path + size + 1, wrapper.best.path, strlen(wrapper.best.path) + 1);
    return shape;
}

static struct input_shape
shape_find(struct ftk_text value, struct ftk_buffer *scratch, int depth)
{
    struct input_shape own = own_shape(value, scratch), nested;

    if (own.certain || *value.bytes != '{' || depth == DEPTH_MAX)
        return own;
    nested = wrapper_shape(value, scratch, depth);
    return nested.certain || own.orient == LOAD_INPUT_ORIENT_DETECT ? nested : own;
}

struct input_shape
input__shape_find(struct ftk_text value, struct ftk_buffer *scratch)
{
    return shape_find(value, scratch, 0);
}
