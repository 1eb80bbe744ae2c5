/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_whole.c -- the whole values behind an entry of an index, in its
 * record.
 *
 * A key holds only the beginning of a long text, so its entry leads to the record, and there to the
 * combinations of values that have this key.  A record may have a hundred thousand entries, and be
 * asked for one after the other: it is read once, and its values are found by a checksum of their
 * part of the key.
 */
#include <stdlib.h>
#include <string.h>

#include "engine/records/codec/keycode.h"
#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

/* A value of one part. */
struct whole_value {
    uint64_t sum; /* of its part of the key; 0 when it is the only one */
    uint32_t item;
};

void
index_whole_release(struct index_whole *whole)
{
    record_release(&whole->record);
    index_scan_release(&whole->scan);
    ftk_free(whole->values);
    memset(whole, 0, sizeof(*whole));
}

static int
value_order(const void *left, const void *right)
{
    const struct whole_value *a = left, *b = right;

    if (a->sum != b->sum)
        return a->sum < b->sum ? -1 : 1;
    return a->item < b->item ? -1 : a->item > b->item;
}

/* The values of each part, ascending by checksum. */
static ftk_status
values_learn(struct index_whole *whole, const struct dict_index *index,
             const struct index_plan_use *use)
{
    uint8_t key[KILN_KEY_MAX];
    void *memory = whole->values;
    size_t count = 0;
    ftk_status rc;

    for (uint32_t p = 0; p < index->part_count; p++)
        count += whole->scan.slots[use->slots[p]].count + 1u;
    FTK_TRY(ftk_realloc(&memory, count * sizeof(*whole->values)));
    whole->values = memory;
    count = 0;
    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct index_slot *slot = &whole->scan.slots[use->slots[p]];
        struct whole_value *first = whole->values + count;
        uint32_t item = slot->first;
        whole->first[p] = (uint32_t)count;
        *first = (struct whole_value){0, slot->count == 0 ? INDEX_NO_ITEM : item};
        for (uint32_t i = 0; i < slot->count && slot->count > 1; i++) {
            uint8_t *end = index_value_put(key, whole->scan.record, index, p, item);
            first[i] = (struct whole_value){ftk_checksum(key, (size_t)(end - key), 0), item};
            item = i + 1 < slot->count ? whole->scan.next[item] : item;
        }
        if (slot->count > 1)
            qsort(first, slot->count, sizeof(*first), value_order);
        count += slot->count == 0 ? 1 : slot->count;
    }
    whole->first[index->part_count] = (uint32_t)count;
out:
    return rc;
}

ftk_status
index_whole_read(struct index_whole *whole, struct records_txn *state,
                 const struct dict_index *index, kiln_container number, uint64_t id)
{
    const struct dict_container *container;
    const struct index_plan_use *use;
    const struct index_plan *plan;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(id != 0 && number != 0);
    if (whole->id == id && whole->container == number && whole->index == index->number &&
        whole->snapshot_id == state->snapshot_id && whole->changes == state->changes)
        goto out;
    whole->id = 0;
    FTK_TRY(records_container(state, number, &container));
    FTK_TRY(records_read(state, container, id, &whole->record));
    plan = dict_plan_of(state->dict, container);
    FTK_TRY(index_scan_stored(&whole->scan, state->dict, plan, &whole->record));
    use = index_plan_use_of(plan, index);
    if (use == NULL) {
        rc = FTK_FAIL(FTK_CORRUPT,
                      "index '%s' has an entry for container '%s', which it does not cover",
                      index->name, container->name);
        goto out;
    }
    FTK_TRY(values_learn(whole, index, use));
    whole->index = index->number;
    whole->container = number;
    whole->snapshot_id = state->snapshot_id;
    whole->changes = state->changes;
    whole->id = id;
out:
    return rc;
}

/* ---- combinations with a key ----------------------------------------------------------------- */

/* The values whose part of the key has this checksum. */
static void
part_find(struct index_whole *whole, uint32_t part, uint64_t sum)
{
    uint32_t low = whole->first[part], high = whole->first[part + 1];

    if (high - low > 1) {
        while (low < high) {
            uint32_t middle = (low + high) / 2;
            if (whole->values[middle].sum < sum)
                low = middle + 1;
            else
                high = middle;
        }
        for (high = low; high < whole->first[part + 1] && whole->values[high].sum == sum;)
            high++;
    }
    whole->from[part] = whole->at[part] = low;
    whole->to[part] = high;
}

/* Is this the combination's key?  What was found by checksums may be another's. */
static bool
has_key(const struct index_whole *whole, const struct dict_index *index, kiln_slice values,
        struct index_combination *combination)
{
    uint8_t key[KILN_KEY_MAX];
    unsigned flags = 0;
    size_t bytes;

    for (uint32_t p = 0; p < index->part_count; p++)
        combination->items[p] = whole->values[whole->at[p]].item;
    bytes = (size_t)(index_values_put(key, whole->scan.record, index, combination, &flags) - key);
    return bytes == values.size && memcmp(key, values.data, bytes) == 0;
}

/* The last part turns fastest. */
static bool
turn(struct index_whole *whole, const struct dict_index *index)
{
    for (uint32_t p = index->part_count; p-- > 0;) {
        if (++whole->at[p] < whole->to[p])
            return true;
        whole->at[p] = whole->from[p];
    }
    return false;
}

bool
index_whole_next(struct index_whole *whole, const struct dict_index *index, kiln_slice values,
                 struct index_combination *combination)
{
    while (turn(whole, index)) {
        if (has_key(whole, index, values, combination))
            return true;
    }
    return false;
}

bool
index_whole_first(struct index_whole *whole, const struct dict_index *index, kiln_slice values,
                  struct index_combination *combination)
{
    const uint8_t *from = values.data, *end = from + values.size, *next;
    uint8_t text[KILN_KEY_MAX];
    struct keycode_part part;
    bool any = false; /* a record without any value has no entry */

    FTK_ASSERT(whole->id != 0 && whole->index == index->number && values.size <= sizeof(text));
    for (uint32_t p = 0; p < index->part_count; p++, from = next) {
        next = keycode_part_get(from, end, (kiln_type)index->parts[p].type,
                                (index->parts[p].flags & KILN_DESCENDING) != 0, text, &part);
        if (next == NULL)
            return false;
        part_find(whole, p, ftk_checksum(from, (size_t)(next - from), 0));
        if (whole->from[p] == whole->to[p])
            return false;
        any |= whole->values[whole->from[p]].item != INDEX_NO_ITEM;
    }
    return any && (has_key(whole, index, values, combination) ||
                   index_whole_next(whole, index, values, combination));
}
