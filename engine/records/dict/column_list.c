/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/dict/column_list.c -- see column_list.h. */
#include "engine/records/dict/column_list.h"

#include <stdlib.h>
#include <string.h>

#include "engine/records/dict/dict.h"
#include "ftk/mem.h"

enum { PATHS_MAX = KILN_COLUMNS_TOP_MAX + KILN_COLUMNS_NESTED_MAX, SLOTS_MIN = 16 };
enum { PLACE_TABULAR = 8192, PLACE_VACANT = 16384 }; /* in the stored number of a path's parent */
enum { PLACE_LACKS_SHIFT = 14 }; /* no type is 0, so these bits lie above the others */
static_assert(2 * PATHS_MAX < PLACE_TABULAR, "the flag lies above the number");

/* ---- lookups --------------------------------------------------------------------------------- */

static inline uint32_t
slot_of(const struct column_list *list, uint32_t parent, uint32_t field)
{
    uint32_t slot = (field + parent * 2654435761u) & list->slot_mask;

    while (list->slots[slot] != 0 && (list->paths[list->slots[slot]].field != field ||
                                      list->paths[list->slots[slot]].parent != parent))
        slot = (slot + 7) & list->slot_mask;
    return slot;
}

uint32_t
column_list_find(const struct column_list *list, uint32_t parent, uint32_t field)
{
    return list->slots[slot_of(list, parent, field)];
}

static bool
is_full(const struct column_list *list, uint32_t parent)
{
    return parent == 0 ? list->top_count >= KILN_COLUMNS_TOP_MAX
                       : list->path_count - list->top_count >= KILN_COLUMNS_NESTED_MAX;
}

bool
column_list_is_full(const struct column_list *list)
{
    return list != NULL && (is_full(list, 0) || is_full(list, 1));
}

bool
column_list_has(const struct column_list *list, uint32_t field)
{
    for (uint32_t number = 1; list != NULL && number <= list->path_count; number++)
        if (list->paths[number].field == field)
            return true;
    return false;
}

bool
column_list_has_any_members(const struct column_list *list, uint32_t field)
{
    if (list == NULL || list->top_count == list->path_count)
        return false;
    for (uint32_t number = 1; number <= list->path_count; number++)
        if (list->paths[number].field == field &&
            (list->paths[number].flags & COLUMN_PATH_ANY) != 0)
            return true;
    return false;
}

bool
column_list_may_have(const struct column_list *list, uint32_t field)
{
    return list == NULL || !list->complete || column_list_is_full(list) ||
           column_list_has(list, field);
}

bool
column_list_admits(const struct column_list *list, uint32_t field)
{
    return list == NULL || list->trait_count < PATHS_MAX ||
           column_list_traits(list, field) != NULL || column_list_has(list, field);
}

static int
traits_compare(const void *field, const void *traits)
{
    const uint32_t a = *(const uint32_t *)field, b = ((const struct column_traits *)traits)->field;

    return (a > b) - (a < b);
}

const struct column_traits *
column_list_traits(const struct column_list *list, uint32_t field)
{
    if (list == NULL || list->trait_count == 0)
        return NULL;
    return bsearch(&field, list->traits, list->trait_count, sizeof(*list->traits), traits_compare);
}

kiln_type
column_list_type(const struct dict *dict, const struct column_list *list, uint32_t field)
{
    const struct column_traits *traits;

    if (dict->types.types[field] != KILN_ANY)
        return (kiln_type)dict->types.types[field];
    if (!dict_field_is_narrow(dict, field))
        return KILN_ANY;
    traits = column_list_traits(list, field);
    return (kiln_type)(traits != NULL ? traits->type : dict->types.bases[field]);
}

static uint8_t
path_type(const struct dict *dict, const struct column_list *list, const struct column_path *path)
{
    if ((path->flags & COLUMN_PATH_ANY) != 0 && dict->types.types[path->field] == KILN_ANY)
        return KILN_ANY;
    return (uint8_t)column_list_type(dict, list, path->field);
}

bool
column_lists_equal(const struct column_list *a, const struct column_list *b)
{
    return a == b || (a != NULL && b != NULL && a->complete == b->complete &&
                      a->path_count == b->path_count && a->trait_count == b->trait_count &&
                      memcmp(a->paths, b->paths, (a->path_count + 1) * sizeof(*a->paths)) == 0 &&
                      (a->trait_count == 0 ||
                       memcmp(a->traits, b->traits, a->trait_count * sizeof(*a->traits)) == 0));
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Rebuild the hash table, and leave space for one more path. */
static ftk_status
list_index(struct column_list *list)
{
    uint32_t count = SLOTS_MIN;
    ftk_status rc;

    while (count < 4 * list->path_count)
        count *= 2;
    FTK_TRY(ftk_realloc((void **)&list->paths, (count / 4 + 2) * sizeof(*list->paths)));
    FTK_TRY(ftk_realloc((void **)&list->slots, count * sizeof(*list->slots)));
    memset(list->slots, 0, count * sizeof(*list->slots));
    list->slot_mask = count - 1;
    list->top_count = 0;
    for (uint32_t number = 1; number <= list->path_count; number++) {
        const struct column_path *path = &list->paths[number];

        FTK_ASSERT(path->parent < number); /* invariant 1 */
        list->slots[slot_of(list, path->parent, path->field)] = (uint16_t)number;
        list->top_count += path->parent == 0;
    }
out:
    return rc;
}

/* Remove the paths whose field is 0, and those below them. */
static ftk_status
list_compact(struct column_list *list)
{
    const bool was_full[] = {is_full(list, 0), is_full(list, 1)};
    uint16_t numbers[PATHS_MAX + 1];
    uint16_t kept = 0;
    ftk_status rc;

    numbers[0] = 0;
    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path path = list->paths[number];

        numbers[number] = 0;
        if (path.field == 0 || (path.parent != 0 && numbers[path.parent] == 0))
            continue;
        path.parent = numbers[path.parent];
        numbers[number] = ++kept;
        list->paths[kept] = path;
    }
    list->path_count = kept;
    rc = list_index(list);

    /* Records may have paths that the full level has turned away (invariant 2). */
    list->reopened |= was_full[0] != is_full(list, 0) || was_full[1] != is_full(list, 1);
    list->complete &= !list->reopened;
    return rc;
}

static void
list_end(struct dict_entry *entry)
{
    struct column_list *list = (struct column_list *)entry;

    ftk_free(list->paths);
    ftk_free(list->traits);
    ftk_free(list->slots);
}

void
column_list_release(struct column_list *list)
{
    dict_entry_release((struct dict_entry *)list);
}

static ftk_status
list_new(uint32_t container, uint32_t path_count, struct column_list **list_out)
{
    ftk_status rc = FTK_NEW(list_out);

    if (rc != FTK_OK)
        return rc;
    atomic_init(&(*list_out)->entry.references, 1);
    (*list_out)->entry.end = list_end;
    (*list_out)->container = container;
    (*list_out)->path_count = path_count;
    return FTK_NEW_ARRAY(&(*list_out)->paths, path_count + 1);
}

/* Hand over a new list, or release it. */
static ftk_status
list_finish(ftk_status rc, struct column_list *list, struct column_list **list_out)
{
    *list_out = rc == FTK_OK ? list : NULL;
    if (rc != FTK_OK)
        column_list_release(list);
    return rc;
}

ftk_status
column_list_copy(const struct dict *dict, uint32_t container, const struct column_list *list,
                 struct column_list **copy_out)
{
    static const struct column_list none;
    struct column_list *copy = NULL;
    ftk_status rc;

    list = list != NULL ? list : &none;
    FTK_TRY(list_new(container, list->path_count, &copy));
    FTK_TRY(FTK_NEW_ARRAY(&copy->traits, list->trait_count + 1));
    copy->complete = list->complete;
    copy->top_count = list->top_count;
    for (uint32_t i = 0; i < list->trait_count; i++)
        if (dict_field_seen(dict, container, list->traits[i].field) == list->traits[i].field)
            copy->traits[copy->trait_count++] = list->traits[i];
    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path path = list->paths[number];
        const uint32_t seen = dict_field_seen(dict, container, path.field);

        if (seen == 0 || copy->paths[path.parent].field != list->paths[path.parent].field ||
            (seen != path.field && column_list_find(list, path.parent, seen) != 0))
            continue;
        if (seen != path.field)
            path.lacks = 0;
        path.field = seen;
        path.type = path_type(dict, copy, &path);
        if (path.type != KILN_ANY)
            path.lacks = 0;
        copy->paths[number] = path;
    }
    rc = list_compact(copy);
out:
    return list_finish(rc, copy, copy_out);
}

ftk_status
column_list_insert(const struct dict *dict, struct column_list *list, uint32_t parent,
                   uint32_t previous, uint32_t field, uint32_t *number_out)
{
    const uint32_t number = (previous != 0 ? previous : parent) + 1;

    FTK_ASSERT(column_list_find(list, parent, field) == 0); /* invariant 1 */
    *number_out = 0;
    if (is_full(list, parent))
        return FTK_OK;
    for (uint32_t at = list->path_count++; at >= number; at--) {
        list->paths[at + 1] = list->paths[at];
        if (list->paths[at].parent >= number)
            list->paths[at + 1].parent++;
    }
    list->paths[number] =
        (struct column_path){.field = field,
                             .parent = (uint16_t)parent,
                             .type = (uint8_t)column_list_type(dict, list, field)};
    *number_out = number;
    return list_index(list);
}

ftk_status
column_list_remove(struct column_list *list, uint32_t number)
{
    FTK_ASSERT(number > 0 && number <= list->path_count);
    list->paths[number].field = 0;
    return list_compact(list);
}

void
column_list_forget(struct column_list *list, bool vacates)
{
    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path *path = &list->paths[number];

        path->flags &= (uint8_t)~KILN_COLUMN_REPEATED;
        if (vacates && (path->first_id != 0 || path->parent != 0))
            path->flags |= COLUMN_PATH_VACANT;
    }
}

ftk_status
column_list_prune(struct column_list *list)
{
    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path *path = &list->paths[number];

        if ((path->flags & COLUMN_PATH_VACANT) != 0 && is_full(list, path->parent))
            path->field = 0;
    }
    return list_compact(list);
}

/* A path that is widened has had only its former type, if the list is complete. */
static void
path_retype(const struct column_list *list, struct column_path *path, uint8_t type)
{
    if (type != KILN_ANY)
        path->lacks = 0;
    else if (path->type != KILN_ANY && list->complete)
        path->lacks = column_types_other_than(1u << path->type);
    path->type = type;
}

ftk_status
column_list_traits_set(struct column_list *list, struct column_traits traits)
{
    uint32_t at = list->trait_count;

    while (at > 0 && list->traits[at - 1].field >= traits.field)
        at--;
    if (at == list->trait_count || list->traits[at].field != traits.field) {
        ftk_status rc =
            ftk_realloc((void **)&list->traits, (list->trait_count + 1) * sizeof(traits));

        if (rc != FTK_OK)
            return rc;
        memmove(list->traits + at + 1, list->traits + at,
                (list->trait_count++ - at) * sizeof(traits));
    }
    list->traits[at] = traits;
    const bool is_top = column_list_find(list, 0, traits.field) != 0;

    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path *path = &list->paths[number];

        if (path->field != traits.field)
            continue;
        if (is_top && path->parent != 0 && path->type != traits.type)
            path->flags |= COLUMN_PATH_ANY;
        path_retype(list, path, (path->flags & COLUMN_PATH_ANY) != 0 ? KILN_ANY : traits.type);
    }
    return FTK_OK;
}

ftk_status
column_list_narrow(struct column_list *list, struct column_traits traits, bool has_members)
{
    const ftk_status rc = column_list_traits_set(list, traits);

    for (uint32_t number = 1; number <= list->path_count && has_members; number++) {
        struct column_path *path = &list->paths[number];

        if (path->field == traits.field) {
            path->flags &= (uint8_t)~COLUMN_PATH_ANY;
            path_retype(list, path, traits.type);
        }
    }
    return rc;
}

/* ---- records --------------------------------------------------------------------------------- */

/* The first item of a record that a list does not cover. */
struct gap {
    uint32_t field, parent, previous;
    uint32_t number; /* of its path; 0: the list lacks that */
    uint8_t type;    /* of the item */
    bool repeats;    /* otherwise its path is vacant, or its type differs */
};

static inline bool
path_admits(const struct column_path *path, unsigned type)
{
    return type == path->type ||
           (path->type == KILN_ANY && (path->lacks & column_type_bit(type)) == 0);
}

FTK_INLINE bool
gap_find(const struct dict *dict, const struct column_list *list, const struct kiln_record *record,
         struct gap *gap_out)
{
    uint32_t parents[KILN_RECORD_DEPTH_MAX + 2], previous[KILN_RECORD_DEPTH_MAX + 2];
    uint32_t groups[KILN_RECORD_DEPTH_MAX + 2]; /* numbers of the open groups' occurrences */
    uint32_t seen[PATHS_MAX + 1];               /* the last such that had the path */

    memset(seen, 0, (list->path_count + 1) * sizeof(*seen));
    parents[0] = previous[0] = 0;
    groups[0] = 1;
    for (uint32_t i = 0; i < record->item_count; i++) {
        const struct record_item *item = &record->items[i];
        const uint32_t depth = item->depth, field = record_item_owner(record, i);
        const bool is_mark = item->field == 0;
        uint32_t number = 0;

        if (is_mark && (field == 0 || record_item_mark(record, i) != KILN_MARK_OPEN ||
                        dict_field_seen(dict, list->container, field) != field))
            continue; /* an empty array does not keep its field from being hidden */
        if (depth == 0 || parents[depth] != 0) /* otherwise its group is not listed */
            number = list->slots[slot_of(list, parents[depth], field)];
        if (number != 0) {
            const struct column_path *path = &list->paths[number];
            const bool repeats = (is_mark || seen[number] == groups[depth]) &&
                                 (path->flags & KILN_COLUMN_REPEATED) == 0;
            const bool misfits = !is_mark && !path_admits(path, item->type);

            if (repeats || misfits || (path->flags & COLUMN_PATH_VACANT) != 0) {
                *gap_out = (struct gap){
                    .field = field, .number = number, .type = item->type, .repeats = repeats};
                return true;
            }
            seen[number] = groups[depth];
            previous[depth] = number;
        } else if ((depth == 0 || parents[depth] != 0) && !is_full(list, parents[depth])) {
            *gap_out = (struct gap){field, parents[depth], previous[depth], .type = item->type};
            return true;
        }
        parents[depth + 1] = number;
        previous[depth + 1] = 0;
        groups[depth + 1] = i + 2;
    }
    return false;
}

bool
column_list_covers(const struct dict *dict, const struct column_list *list,
                   const struct kiln_record *record)
{
    enum { SPARSE_TIMES = 4 }; /* with more columns for each value, hashing is cheaper */
    const uint32_t count = record->item_count;
    const struct column_path *path = list->paths + 1;
    const struct column_path *const end =
        path + (list->path_count / SPARSE_TIMES < count ? list->path_count : SPARSE_TIMES * count);
    struct gap gap;
    uint32_t i;

    /* Most records are flat, and have some of the first columns in their order. */
    for (i = 0; i < count; i++) {
        const struct record_item *item = &record->items[i];

        if (item->field == 0 && record_item_mark(record, i) != KILN_MARK_OPEN)
            continue;
        while (path != end && path->field != item->field)
            path++;
        if (path == end || item->type != path->type ||
            (item->depth | path->parent | (path->flags & COLUMN_PATH_VACANT)) != 0)
            break;
        path++;
    }
    return i == count || !gap_find(dict, list, record, &gap);
}

/* A field that was only nested gives its new top-level column the type of the first value. */
static ftk_status
path_learn(const struct dict *dict, struct column_list *list, uint64_t id, const struct gap *gap)
{
    const struct column_traits *traits = column_list_traits(list, gap->field);
    const bool is_declared = traits != NULL && traits->flags != 0;
    const bool is_widened = traits != NULL && !is_declared;
    const bool was_nested = gap->parent == 0 && column_list_has(list, gap->field);
    const uint64_t least = list->paths[gap->parent].first_id;
    uint32_t number;
    ftk_status rc;

    FTK_TRY(column_list_insert(dict, list, gap->parent, gap->previous, gap->field, &number));
    list->paths[number].first_id = id > least ? id : least;
    if (list->paths[number].type == KILN_ANY && is_widened && list->complete)
        list->paths[number].lacks = column_types_other_than(0);
    if (!was_nested || is_declared || !dict_field_is_narrow(dict, gap->field))
        goto out;
    if (gap->type != KILN_MARK && gap->type != list->paths[number].type)
        rc = column_list_traits_set(list, (struct column_traits){gap->field, .type = gap->type});
out:
    return rc;
}

ftk_status
column_list_learn(const struct dict *dict, struct column_list *list, uint64_t id,
                  const struct kiln_record *record)
{
    struct gap gap;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && gap_find(dict, list, record, &gap)) {
        if (gap.number == 0) {
            rc = path_learn(dict, list, id, &gap);
        } else if ((list->paths[gap.number].flags & COLUMN_PATH_VACANT) != 0) {
            list->paths[gap.number].flags &= (uint8_t)~COLUMN_PATH_VACANT;
        } else if (gap.repeats) {
            list->paths[gap.number].flags |= KILN_COLUMN_REPEATED;
        } else if (list->paths[gap.number].type == KILN_ANY) {
            list->paths[gap.number].lacks &= column_types_other_than(1u << gap.type);
        } else if (list->paths[gap.number].parent != 0 &&
                   column_list_find(list, 0, gap.field) != 0) {
            list->paths[gap.number].flags |= COLUMN_PATH_ANY;
            path_retype(list, &list->paths[gap.number], KILN_ANY);
        } else {
            FTK_ASSERT(dict->types.types[gap.field] == KILN_ANY);
            rc = column_list_traits_set(list, (struct column_traits){gap.field, .type = KILN_ANY});
        }
    }
    return rc;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static const struct {
    uint8_t flag;
    uint16_t place;
} place_flags[] = {{KILN_COLUMN_REPEATED, 1},
                   {KILN_COLUMN_TABULAR, PLACE_TABULAR},
                   {COLUMN_PATH_ANY, PLACE_TABULAR}, /* only a top-level path is tabular */
                   {COLUMN_PATH_VACANT, PLACE_VACANT}};

static uint8_t
form_of(const struct column_list *list)
{
    for (uint32_t number = 1; number <= list->path_count; number++)
        if ((list->paths[number].flags & COLUMN_PATH_VACANT) != 0)
            return DICT_COLUMNS_FORM_VACANT;
    return DICT_ROW_FORM;
}

uint32_t
column_list_format(const struct dict *dict, const struct column_list *list)
{
    for (uint32_t number = 1; number <= list->path_count; number++) {
        const struct column_path *path = &list->paths[number];

        if ((path->flags & COLUMN_PATH_VACANT) != 0 || path->lacks != 0)
            return DICT_FORMAT_PATHS;
        if ((path->flags & COLUMN_PATH_ANY) != 0 &&
            column_list_type(dict, list, path->field) != KILN_ANY)
            return DICT_FORMAT_PATHS;
    }
    return DICT_FORMAT_COLUMNS;
}

ftk_status
column_list_lower(const struct dict *dict, struct column_list *list, bool widens)
{
    ftk_status rc = FTK_OK;

    for (uint32_t number = 1; number <= list->path_count && rc == FTK_OK; number++) {
        struct column_path *path = &list->paths[number];
        const struct column_traits *traits = column_list_traits(list, path->field);

        path->flags &= (uint8_t)~COLUMN_PATH_VACANT;
        if ((path->flags & COLUMN_PATH_ANY) == 0 || (traits != NULL && traits->flags != 0))
            continue;
        if (widens && path->type != column_list_type(dict, list, path->field))
            rc =
                column_list_traits_set(list, (struct column_traits){path->field, .type = KILN_ANY});
    }
    for (uint32_t number = 1; number <= list->path_count; number++)
        list->paths[number].lacks = 0;
    return rc;
}

void
column_list_write(const struct column_list *list, struct ftk_buffer *row)
{
    ftk_buffer_u8(row, form_of(list));
    ftk_buffer_u8(row, list->complete ? DICT_COLUMNS_COMPLETE : 0);
    ftk_buffer_varint(row, list->path_count);
    for (uint32_t number = 1; number <= list->path_count; number++) {
        const struct column_path *path = &list->paths[number];
        uint32_t place = 2u * path->parent | (uint32_t)path->lacks << PLACE_LACKS_SHIFT;

        FTK_ASSERT(path->first_id >= list->paths[path->parent].first_id);
        for (size_t i = 0; i < sizeof(place_flags) / sizeof(*place_flags); i++)
            if ((path->flags & place_flags[i].flag) != 0)
                place |= place_flags[i].place;
        ftk_buffer_varint(row, path->field);
        ftk_buffer_varint(row, place);
        ftk_buffer_varint(row, path->first_id);
    }
    for (uint32_t i = 0; i < list->trait_count; i++) {
        const struct column_traits *traits = &list->traits[i];

        FTK_ASSERT(i == 0 || traits[-1].field < traits->field); /* invariant 3 */
        ftk_buffer_varint(row, traits->field);
        ftk_buffer_add(row, (uint8_t[]){traits->type, traits->flags, (uint8_t)traits->origin}, 3);
    }
}

static uint32_t
field_read(const struct dict *dict, struct ftk_reader *row)
{
    const uint64_t field = ftk_reader_varint(row);

    row->failed |= field == 0 || field >= dict->types.count;
    return row->failed ? 0 : (uint32_t)field;
}

ftk_status
column_list_read(const struct dict *dict, uint32_t container, struct ftk_span bytes,
                 struct column_list **list_out)
{
    struct ftk_reader row = {.left = bytes};
    const uint8_t form = ftk_reader_u8(&row), flags = ftk_reader_u8(&row);
    const uint64_t count = ftk_reader_varint(&row);
    struct column_list *list = NULL;
    ftk_status rc;

    row.failed |= flags > DICT_COLUMNS_COMPLETE || count > PATHS_MAX;
    FTK_TRY(list_new(container, row.failed ? 0 : (uint32_t)count, &list));
    list->complete = flags != 0;
    for (uint32_t number = 1; number <= list->path_count && !row.failed; number++) {
        const uint32_t field = field_read(dict, &row);
        const uint64_t place = ftk_reader_varint(&row), id = ftk_reader_varint(&row);
        const uint64_t parent = place % PLACE_TABULAR / 2;
        const uint8_t lacks = (uint8_t)(place >> PLACE_LACKS_SHIFT) & column_types_other_than(0);
        uint8_t own = 0;

        for (size_t i = 0; i < sizeof(place_flags) / sizeof(*place_flags); i++)
            if ((place & place_flags[i].place) != 0)
                own |= place_flags[i].flag;
        own &= (uint8_t) ~(parent == 0 ? COLUMN_PATH_ANY : KILN_COLUMN_TABULAR);
        row.failed |= parent >= number || id < list->paths[parent].first_id;
        row.failed |= place >> PLACE_LACKS_SHIFT > UINT8_MAX;
        list->paths[number] =
            (struct column_path){id, field, (uint16_t)parent, .flags = own, .lacks = lacks};
    }
    row.failed |= form != form_of(list);
    FTK_TRY(FTK_NEW_ARRAY(&list->traits, row.left.size / 4 + 1)); /* each has 4 bytes or more */
    for (uint32_t last = 0; row.left.size > 0 && !row.failed;) {
        struct column_traits traits = {.field = field_read(dict, &row)};

        traits.type = ftk_reader_u8(&row);
        traits.flags = ftk_reader_u8(&row);
        traits.origin = ftk_reader_u8(&row);
        row.failed |= traits.field <= last || traits.type < KILN_TEXT || traits.type > KILN_ANY ||
                      traits.flags > KILN_COLUMN_DECLARED || traits.origin >= KILN_ORIGIN_COUNT;
        last = traits.field;
        list->traits[list->trait_count++] = traits;
    }
    FTK_TRY(row.failed ? FTK_FAIL(FTK_CORRUPT, "a list of columns is malformed")
                       : list_index(list));
    for (uint32_t number = 1; number <= list->path_count; number++) {
        struct column_path *path = &list->paths[number];

        path->type = path_type(dict, list, path);
        if (path->type != KILN_ANY)
            path->lacks = 0;
        row.failed |= column_list_find(list, path->parent, path->field) != number;
    }
    if (row.failed || list->top_count > KILN_COLUMNS_TOP_MAX ||
        list->path_count - list->top_count > KILN_COLUMNS_NESTED_MAX)
        rc = FTK_FAIL(FTK_CORRUPT, "a list of columns repeats a path, or is too long");
out:
    return list_finish(rc, list, list_out);
}
