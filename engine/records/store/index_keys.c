/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/index_keys.c -- scan of a record, combinations of its values, their keys. */
#include "engine/records/store/index_keys.h"

#include <string.h>

#include "engine/records/codec/keycode.h"
#include "engine/records/dict/index_condition.h"
#include "ftk/bytes.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"

enum { SLOTS_CLEARED = 5 }; /* scan_room allocates more than so many */

/* ---- scan ------------------------------------------------------------------------------------ */

void
index_scan_release(struct index_scan *scan)
{
    ftk_free(scan->slots);
    ftk_free(scan->next);
    ftk_free(scan->view.items);
    ftk_buffer_release(&scan->view_bytes);
    memset(scan, 0, sizeof(*scan));
}

static ftk_status
scan_room(struct index_scan *scan, const struct index_plan *plan)
{
    void *memory = scan->slots;
    uint32_t capacity = plan->slot_count + 16;
    ftk_status rc;

    FTK_ASSERT(plan->slot_count <= INDEX_EDGES_MAX);
    if (plan->slot_count < scan->slot_capacity)
        return FTK_OK;
    rc = ftk_realloc(&memory, capacity * sizeof(*scan->slots));
    if (rc == FTK_OK) {
        scan->slots = memory;
        scan->slot_capacity = capacity;
    }
    return rc;
}

/* Another value of a slot that has one. */
static ftk_status
slot_repeat(struct index_scan *scan, struct index_slot *slot, uint32_t item)
{
    void *memory = scan->next;
    uint32_t capacity = scan->record->item_count + 16;
    ftk_status rc;

    if (item >= scan->next_capacity) {
        rc = ftk_realloc(&memory, capacity * sizeof(*scan->next));
        if (rc != FTK_OK)
            return rc;
        scan->next = memory;
        scan->next_capacity = capacity;
    }
    FTK_ASSERT(slot->count > 0 && slot->last < item && item < scan->record->item_count);
    scan->repeats = true;
    scan->next[slot->last] = item;
    slot->last = item;
    slot->count++;
    return FTK_OK;
}

/* An item that is boxed, or whose type is not that of its field. */
FTK_NOINLINE ftk_status
unusual_check(struct index_scan *scan, const struct dict *dict, uint32_t number)
{
    const struct record_item *item = &scan->record->items[number];
    const kiln_field field = record_item_owner(scan->record, number);
    const char *name = dict_field_name(dict, field);

    scan->unusual = true;
    if (name == NULL && field != 0)
        return FTK_FAIL(FTK_CONSTRAINT, "field %u is not in the dictionary", field);
    if (item->field == 0 || dict->types.types[field] == KILN_ANY ||
        dict->types.types[field] == item->type)
        return FTK_OK;
    return FTK_FAIL(FTK_CONSTRAINT, "field '%.80s' is of type %s, but the record has %s", name,
                    dict_type_name(dict->types.types[item->field]), dict_type_name(item->type));
}

ftk_status
index_required_check(const struct index_scan *scan, const struct dict *dict,
                     const struct index_plan_use *use)
{
    for (uint32_t p = 0; p < use->index->part_count; p++) {
        const struct dict_part *part = &use->index->parts[p];
        if ((part->flags & KILN_REQUIRED) != 0 && scan->slots[use->sources[p]].count == 0)
            return FTK_FAIL(FTK_CONSTRAINT,
                            "index '%.80s' requires field '%.80s', which the record lacks",
                            use->index->name, dict_field_name(dict, part->field));
    }
    return FTK_OK;
}

ftk_status
index_scan_values(struct index_scan *scan, const struct dict *dict, const struct index_plan *plan,
                  const struct kiln_record *record)
{
    const struct record_types types = dict->types;
    const struct record_item *item = record->items;
    uint16_t
        nodes[KILN_RECORD_DEPTH_MAX + 1]; /* of the groups around, by depth; 0: not looked into */
    const struct index_plan_edge *edge;
    struct index_slot *slot;
    uint32_t found, filled = 0;
    ftk_status rc;

    scan->record = record;
    scan->repeats = scan->unusual = false;
    rc = scan_room(scan, plan);
    if (rc != FTK_OK)
        return rc;
    memset(scan->slots, 0, SLOTS_CLEARED * sizeof(*scan->slots)); /* without a call */
    if (plan->slot_count >= SLOTS_CLEARED)
        memset(scan->slots, 0, (plan->slot_count + 1) * sizeof(*scan->slots));
    for (uint32_t i = 0, count = record->item_count; i < count; i++, item++) {
        if (FTK_UNLIKELY(item->field >= types.count || types.types[item->field] != item->type ||
                         item->boxed) &&
            (rc = unusual_check(scan, dict, i)) != FTK_OK)
            return rc;
        if (item->depth == 0)
            found = index_plan_root_find(plan, item->field);
        else
            found = nodes[item->depth] == 0
                        ? 0
                        : index_plan_edge_find(plan, nodes[item->depth], item->field);
        FTK_DEBUG_ASSERT(found <= plan->edge_count);
        edge = &plan->edges[found];
        if (item->type == KILN_GROUP) {
            FTK_ASSERT(item->depth < KILN_RECORD_DEPTH_MAX);
            nodes[item->depth + 1] = found == 0 ? 0 : edge->child;
        }
        if (found == 0 || edge->slot == 0)
            continue;
        FTK_DEBUG_ASSERT(edge->slot <= plan->slot_count && plan->slot_count < scan->slot_capacity);
        slot = &scan->slots[edge->slot];
        if (slot->count == 0) {
            slot->first = slot->last = i;
            slot->count = 1;
            filled++;
            continue;
        }
        rc = slot_repeat(scan, slot, i);
        if (rc != FTK_OK)
            return rc;
    }
    scan->filled = filled;
    return FTK_UNLIKELY(plan->derived_count > 0) ? index_scan_derive(scan, plan) : FTK_OK;
}

ftk_status
index_scan(struct index_scan *scan, const struct dict *dict, const struct index_plan *plan,
           const struct kiln_record *record)
{
    ftk_status rc = index_scan_values(scan, dict, plan, record);

    if (rc == FTK_OK && scan->filled == plan->slot_count) /* nothing is missing */
        return FTK_OK;
    for (uint32_t u = 0; u < plan->use_count && rc == FTK_OK; u++)
        rc = index_required_check(scan, dict, &plan->uses[u]);
    return rc;
}

ftk_status
index_scan_stored(struct index_scan *scan, const struct dict *dict, const struct index_plan *plan,
                  const struct kiln_record *record)
{
    ftk_status rc = index_scan_values(scan, dict, plan, record);

    for (uint32_t u = 0; u < plan->use_count && rc == FTK_OK; u++)
        if (plan->uses[u].index->state == DICT_INDEX_READY)
            rc = index_required_check(scan, dict, &plan->uses[u]);
    return rc;
}

/* ---- combinations ---------------------------------------------------------------------------- */

static bool
test_passes(const struct index_scan *scan, const kiln_index_test *test, struct index_slot slot)
{
    if (!index_test_compares(test))
        return (slot.count > 0) == (test->op == KILN_OP_EXISTS);
    for (uint32_t at = slot.first; slot.count > 0; at = --slot.count > 0 ? scan->next[at] : at) {
        kiln_item item;
        kiln_datum value;

        record_item_value(scan->record, &scan->record->items[at], &item);
        value = keycode_datum_of(&item);
        if (index_test_accepts(test, &value))
            return true;
    }
    return false;
}

static bool
condition_holds(const struct index_scan *scan, const struct index_plan_use *use)
{
    bool passed = false;

    for (uint32_t t = 0; t < use->index->test_count; t++) {
        const kiln_index_test *test = &use->index->tests[t];

        passed = passed || test_passes(scan, test, scan->slots[use->tested[t]]);
        if (test->or_next == 0 && !passed)
            return false;
        passed = passed && test->or_next != 0;
    }
    return true;
}

bool
index_combination_first(const struct index_scan *scan, const struct index_plan_use *use,
                        struct index_combination *combination)
{
    bool any = false;

    for (uint32_t p = 0; p < use->index->part_count; p++) {
        const struct index_slot *slot = &scan->slots[use->slots[p]];
        combination->items[p] = slot->count == 0 ? INDEX_NO_ITEM : slot->first;
        any |= slot->count != 0;
    }
    return !use->index->total ? any : condition_holds(scan, use);
}

/* The last part turns fastest. */
bool
index_combination_next(const struct index_scan *scan, const struct index_plan_use *use,
                       struct index_combination *combination)
{
    if (FTK_LIKELY(!scan->repeats))
        return false;
    for (uint32_t p = use->index->part_count; p-- > 0;) {
        const struct index_slot *slot = &scan->slots[use->slots[p]];
        if (slot->count < 2)
            continue;
        if (combination->items[p] != slot->last) {
            combination->items[p] = scan->next[combination->items[p]];
            return true;
        }
        combination->items[p] = slot->first;
    }
    return false;
}

static inline uint8_t *
part_put(uint8_t *to, const struct kiln_record *record, const struct record_item *item,
         size_t text_limit, bool *truncated)
{
    switch (item->type) {
    case KILN_TEXT:
    case KILN_BYTES:
        return keycode_text_put(to, record->body + item->offset, item->bytes, text_limit,
                                truncated);
    case KILN_DOUBLE: return keycode_double_put(to, record_item_double(record, item));
    case KILN_BOOL: return keycode_bool_put(to, item->bytes != 0);
    default: return keycode_int_put(to, record_item_int(record, item));
    }
}

FTK_NOINLINE uint8_t *
any_put(uint8_t *to, const struct kiln_record *record, const struct record_item *item,
        size_t text_limit, bool *truncated)
{
    kiln_item value;
    kiln_datum datum;

    record_item_value(record, item, &value);
    datum = keycode_datum_of(&value);
    return keycode_any_put(to, &datum, text_limit, truncated);
}

static inline uint8_t *
value_put(uint8_t *to, const struct kiln_record *record, const struct dict_index *index,
          uint32_t part_number, uint32_t item, unsigned *flags_inout)
{
    const struct dict_part *part = &index->parts[part_number];
    uint8_t *first = to;
    bool truncated = false;

    if (item == INDEX_NO_ITEM) {
        to = keycode_missing_put(to, (kiln_type)part->type);
        *flags_inout |= INDEX_CHANGE_MISSING;
    } else if (FTK_UNLIKELY(part->type == KILN_ANY)) {
        to = any_put(to, record, &record->items[item], index->text_limit, &truncated);
        if (record->items[item].type == KILN_GROUP) /* it conflicts with nothing */
            *flags_inout |= INDEX_CHANGE_MISSING;
    } else {
        to = part_put(to, record, &record->items[item], index->text_limit, &truncated);
    }
    if ((part->flags & KILN_DESCENDING) != 0)
        keycode_invert(first, to);
    if (truncated)
        *flags_inout |= INDEX_CHANGE_TRUNCATED;
    return to;
}

uint8_t *
index_value_put(uint8_t *to, const struct kiln_record *record, const struct dict_index *index,
                uint32_t part_number, uint32_t item)
{
    unsigned flags = 0;

    return value_put(to, record, index, part_number, item, &flags);
}

uint8_t *
index_values_put(uint8_t *to, const struct kiln_record *record, const struct dict_index *index,
                 const struct index_combination *combination, unsigned *flags_inout)
{
    for (uint32_t p = 0; p < index->part_count; p++)
        to = value_put(to, record, index, p, combination->items[p], flags_inout);
    return to;
}

uint8_t *
index_suffix_put(uint8_t *to, const struct dict_index *index, uint32_t container, uint64_t id)
{
    FTK_ASSERT(container != 0 && id != 0);
    FTK_ASSERT(index->container == 0 || index->container == container);
    if (index->container == 0)
        to = keycode_number_put(to, container);
    return keycode_number_put(to, id);
}

ftk_status
index_values_get(const struct dict_index *index, const uint8_t *key, size_t key_bytes,
                 size_t *values_bytes, unsigned *flags)
{
    uint8_t text[KILN_KEY_MAX];
    const uint8_t *from = key;
    struct keycode_part part;

    *flags = 0;
    if (key_bytes > sizeof(text))
        return FTK_FAIL(FTK_CORRUPT, "index '%s': invalid key of %zu bytes", index->name,
                        key_bytes);
    for (uint32_t i = 0; i < index->part_count; i++) {
        from = keycode_part_get(from, key + key_bytes, (kiln_type)index->parts[i].type,
                                (index->parts[i].flags & KILN_DESCENDING) != 0, text, &part);
        if (from == NULL)
            return FTK_FAIL(FTK_CORRUPT, "index '%s': malformed key", index->name);
        if (part.type == 0 || part.type == KILN_GROUP)
            *flags |= INDEX_CHANGE_MISSING;
        if (part.truncated)
            *flags |= INDEX_CHANGE_TRUNCATED;
    }
    *values_bytes = (size_t)(from - key);
    FTK_ASSERT(*values_bytes <= key_bytes);
    return FTK_OK;
}

/* ---- push ------------------------------------------------------------------------------------ */

void
index_batch_release(struct index_batch *batch)
{
    ftk_free(batch->keys);
    ftk_free(batch->changes);
    ftk_free(batch->slots);
    memset(batch, 0, sizeof(*batch));
}

void
index_batch_clear(struct index_batch *batch)
{
    batch->keys_bytes = 0;
    batch->count = 0;
    batch->traits = batch->traits_stored = (struct index_traits){0};
    batch->hashed_count = 0;
    batch->flush_begun = false;
    batch->puts = NULL;
    batch->order = NULL;
}

void
index_batch_cut(struct index_batch *batch)
{
    FTK_ASSERT(batch->mark_bytes <= batch->keys_bytes && batch->mark_count <= batch->count);
    batch->keys_bytes = batch->mark_bytes;
    batch->count = batch->mark_count;
    FTK_ASSERT(batch->hashed_count <= batch->count);
}

/* Room for one more change with a key of key_bytes. */
static ftk_status
batch_grow(struct index_batch *batch, size_t key_bytes)
{
    size_t keys_capacity = batch->keys_capacity == 0 ? 4096 : batch->keys_capacity;
    uint32_t capacity = batch->capacity == 0 ? 64 : batch->capacity * 2;
    void *memory = batch->keys;
    ftk_status rc = FTK_OK;

    while (keys_capacity - batch->keys_bytes < key_bytes)
        keys_capacity *= 2;
    if (keys_capacity > UINT32_MAX) {
        rc = FTK_FAIL(FTK_TOOBIG, "the index changes of one record exceed the limit of 4 GiB");
        goto out;
    }
    if (keys_capacity != batch->keys_capacity) {
        FTK_TRY(ftk_realloc(&memory, keys_capacity));
        batch->keys = memory;
        batch->keys_capacity = keys_capacity;
    }
    if (batch->count == batch->capacity) {
        memory = batch->changes;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*batch->changes)));
        batch->changes = memory;
        batch->capacity = capacity;
    }
    FTK_ASSERT(batch->keys_capacity - batch->keys_bytes >= key_bytes &&
               batch->count < batch->capacity);
out:
    return rc;
}

static inline bool
batch_has_room(const struct index_batch *batch, size_t key_bytes)
{
    return batch->keys_capacity - batch->keys_bytes >= key_bytes && batch->count < batch->capacity;
}

static inline ftk_status
batch_room(struct index_batch *batch, size_t key_bytes)
{
    return FTK_LIKELY(batch_has_room(batch, key_bytes)) ? FTK_OK : batch_grow(batch, key_bytes);
}

/* The key from `first` to `end` is in place; values end at values_end. */
static inline void
batch_add(struct index_batch *batch, const uint8_t *values_end, const uint8_t *end, uint32_t flags)
{
    struct index_change *change = &batch->changes[batch->count++];
    const uint8_t *first = batch->keys + batch->keys_bytes;

    FTK_ASSERT((size_t)(end - first) <= batch->keys_capacity - batch->keys_bytes);
    FTK_ASSERT(values_end > first && values_end <= end);
    change->offset = (uint32_t)batch->keys_bytes;
    change->key_bytes = (uint32_t)(end - first);
    change->values_bytes = (uint32_t)(values_end - first);
    change->flags = flags;
    batch->keys_bytes += change->key_bytes;
}

/* Does the key of this double stand for other bits too?  The stored ones are big-endian. */
static inline bool
double_is_altered(const struct kiln_record *record, const struct record_item *item)
{
    const uint8_t *bytes = record->body + item->offset;

    if (item->bytes < 2)
        return item->bytes == 1 && bytes[0] == 0x80;
    return (ftk_get_be16(bytes) & 0x7ff0) == 0x7ff0 && (item->bytes > 2 || (bytes[1] & 15) != 0);
}

/* Does the key of this value stand for another one too?  A whole double has the key of an int. */
static inline bool
value_is_altered(const struct kiln_record *record, const struct record_item *item, uint8_t type)
{
    int64_t whole;

    return item->type == KILN_DOUBLE &&
           (double_is_altered(record, item) ||
            (type == KILN_ANY && keycode_double_is_int(record_item_double(record, item), &whole)));
}

static inline bool
has_double(const struct dict_index *index)
{
    for (uint32_t p = 0; p < index->part_count; p++)
        if (index->parts[p].type == KILN_DOUBLE || index->parts[p].type == KILN_ANY)
            return true;
    return false;
}

/* Add what one combination shows to the traits. */
static inline void
traits_see(struct index_traits *traits, const struct index_scan *scan,
           const struct index_plan_use *use, const struct index_combination *combination,
           unsigned key_flags)
{
    const struct dict_index *index = use->index;

    for (uint32_t p = 0; p < index->part_count; p++) {
        uint32_t item = combination->items[p];
        uint16_t bit = (uint16_t)(1u << p);

        if (FTK_UNLIKELY(scan->repeats) && scan->slots[use->sources[p]].count > 1)
            traits->repeated |= bit;
        if (item != INDEX_NO_ITEM &&
            value_is_altered(scan->record, &scan->record->items[item], index->parts[p].type))
            traits->altered |= bit;
        if (FTK_UNLIKELY((key_flags & INDEX_CHANGE_TRUNCATED) != 0) &&
            (traits->truncated & bit) == 0) {
            uint8_t part[KILN_KEY_MAX];
            unsigned flags = 0;

            value_put(part, scan->record, index, p, item, &flags);
            traits->truncated |= (flags & INDEX_CHANGE_TRUNCATED) != 0 ? bit : 0;
        }
    }
}

FTK_NOINLINE ftk_status
combinations_push(struct index_batch *batch, const struct index_scan *scan,
                  const struct index_plan_use *use, uint32_t container, uint64_t id, uint32_t flags)
{
    const struct dict_index *index = use->index;
    struct index_combination combination;
    uint8_t *first, *values_end;
    uint32_t count = 0;
    unsigned key_flags;
    ftk_status rc;

    if (!index_combination_first(scan, use, &combination))
        return FTK_OK;
    do {
        if (count++ == INDEX_COMBINATIONS_MAX)
            return FTK_FAIL(FTK_TOOBIG,
                            "index '%s': more than %d combinations of values in a record",
                            index->name, INDEX_COMBINATIONS_MAX);
        rc = batch_room(batch, KILN_KEY_MAX);
        if (rc != FTK_OK)
            return rc;
        first = batch->keys + batch->keys_bytes;
        key_flags = flags;
        values_end = index_values_put(first, scan->record, index, &combination, &key_flags);
        batch_add(batch, values_end, index_suffix_put(values_end, index, container, id), key_flags);
        FTK_ASSERT(batch->changes[batch->count - 1].key_bytes <= KILN_KEY_MAX); /* text_limit */
        if (flags == 0 && (scan->repeats || key_flags != 0 || has_double(index)))
            traits_see(&batch->traits, scan, use, &combination, key_flags);
    } while (index_combination_next(scan, use, &combination));
    return FTK_OK;
}

/* The values of the usual key: each part ascends and has one value, which adds no trait.
 * NULL: the key is unusual. */
static inline uint8_t *
usual_values_put(uint8_t *to, const struct index_scan *scan, const struct index_plan_use *use)
{
    const struct dict_index *index = use->index;
    bool truncated = false;

    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct index_slot *slot = &scan->slots[use->slots[p]];
        const struct record_item *item;
        size_t bytes;

        if (slot->count == 0 || (index->parts[p].flags & KILN_DESCENDING) != 0 ||
            index->parts[p].type == KILN_ANY)
            return NULL;
        item = &scan->record->items[slot->first];
        bytes = item->bytes;
        if (item->type == KILN_TEXT &&
            keycode_plain_put(to, scan->record->body + item->offset, bytes, index->text_limit))
            to += bytes + 1;
        else if (item->type != KILN_DOUBLE)
            to = part_put(to, scan->record, item, index->text_limit, &truncated);
        else
            return NULL;
    }
    return truncated ? NULL : to;
}

ftk_status
index_keys_push(struct index_batch *batch, const struct index_scan *scan,
                const struct index_plan_use *use, uint32_t container, uint64_t id, uint32_t flags)
{
    uint8_t *values_end = NULL;

    if (!scan->repeats && use->tested == NULL && batch_has_room(batch, KILN_KEY_MAX))
        values_end = usual_values_put(batch->keys + batch->keys_bytes, scan, use);
    if (values_end == NULL)
        return combinations_push(batch, scan, use, container, id, flags);
    batch_add(batch, values_end, index_suffix_put(values_end, use->index, container, id), flags);
    return FTK_OK;
}

ftk_status
index_keys_push_stored(struct index_batch *batch, const struct index_scan *scan,
                       const struct index_plan_use *use, uint32_t container, uint64_t id,
                       uint32_t flags)
{
    uint64_t combinations = 1;

    for (uint32_t p = 0; use->index->state != DICT_INDEX_READY && p < use->index->part_count; p++) {
        uint32_t count = scan->slots[use->slots[p]].count;
        combinations *= count > 0 ? count : 1;
        if (combinations > INDEX_COMBINATIONS_MAX)
            return FTK_OK;
    }
    return index_keys_push(batch, scan, use, container, id, flags);
}

ftk_status
index_batch_copy(struct index_batch *batch, const struct index_batch *from,
                 const struct index_change *change, uint32_t flags)
{
    uint8_t *first;
    ftk_status rc = batch_room(batch, KILN_KEY_MAX);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(batch != from && change->key_bytes <= KILN_KEY_MAX);
    first = batch->keys + batch->keys_bytes;
    memcpy(first, from->keys + change->offset, change->key_bytes);
    batch_add(batch, first + change->values_bytes, first + change->key_bytes,
              change->flags | flags);
    return FTK_OK;
}

ftk_status
index_batch_append(struct index_batch *batch, const struct index_batch *from)
{
    ftk_status rc;

    index_batch_mark(batch);
    FTK_TRY(batch_room(batch, from->keys_bytes));
    for (uint32_t i = 0; i < from->count; i++) {
        FTK_TRY(batch_room(batch, 0));
        batch->changes[batch->count] = from->changes[i];
        batch->changes[batch->count++].offset += (uint32_t)batch->keys_bytes;
    }
    ftk_short_copy(batch->keys + batch->keys_bytes, from->keys, from->keys_bytes);
    batch->keys_bytes += from->keys_bytes;
out:
    if (rc != FTK_OK)
        index_batch_cut(batch);
    return rc;
}

ftk_status
index_batch_values(struct index_batch *batch, const struct index_batch *from,
                   const struct index_change *change)
{
    uint8_t *first;
    ftk_status rc = batch_room(batch, KILN_KEY_MAX);

    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(batch != from && change->values_bytes <= change->key_bytes);
    first = batch->keys + batch->keys_bytes;
    memcpy(first, from->keys + change->offset, change->values_bytes);
    batch_add(batch, first + change->values_bytes, first + change->values_bytes, change->flags);
    return FTK_OK;
}
