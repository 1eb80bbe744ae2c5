/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/index_digest.c -- see index_digest.h. */
#include "engine/records/store/index_digest.h"

#include "engine/records/codec/keycode.h"
#include "engine/records/codec/record_edit.h"
#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"

static void
sums_add(uint64_t sums[2], const void *bytes, size_t size)
{
    sums[0] = ftk_checksum(bytes, size, sums[0]);
    sums[1] = ftk_checksum(bytes, size, sums[1]);
}

/* A value counts as its key in a field of type any.  A text counts as the key of an empty one, and
 * then all its bytes. */
static void
digest_add(const struct kiln_record *record, const struct index_combination *combination,
           uint32_t part_count, struct ftk_buffer *digests)
{
    uint64_t sums[2] = {1, 2};

    for (uint32_t p = 0; p < part_count; p++) {
        uint8_t key[KILN_KEY_MAX];
        bool truncated = false, is_sized;
        kiln_datum datum;
        kiln_item value;

        if (combination->items[p] == INDEX_NO_ITEM ||
            record->items[combination->items[p]].type == KILN_GROUP)
            return;
        record_item_value(record, &record->items[combination->items[p]], &value);
        is_sized = value.type == KILN_TEXT || value.type == KILN_BYTES;
        datum = keycode_datum_of(&value);
        datum.size = 0;
        sums_add(sums, key,
                 (size_t)(keycode_any_put(key, &datum, KEYCODE_TEXT_LIMIT_MIN, &truncated) - key));
        FTK_ASSERT(!truncated);
        if (is_sized)
            sums_add(sums, value.data.data, value.data.size);
    }
    ftk_buffer_u64(digests, sums[0]);
    ftk_buffer_u64(digests, sums[1]);
}

static ftk_status
combinations_digest(const struct index_scan *scan, const struct index_plan_use *use,
                    struct ftk_buffer *digests)
{
    struct index_combination combination;
    bool more = index_combination_first(scan, use, &combination);

    for (uint32_t count = 0; more; count++) {
        if (count == INDEX_COMBINATIONS_MAX)
            return FTK_FAIL(FTK_TOOBIG,
                            "index '%s': more than %d combinations of values in a record",
                            use->index->name, INDEX_COMBINATIONS_MAX);
        digest_add(scan->record, &combination, use->index->part_count, digests);
        more = index_combination_next(scan, use, &combination);
    }
    return ftk_buffer_status(digests);
}

ftk_status
index_digests_add(kiln_txn *txn, kiln_index number, uint64_t id, struct ftk_buffer *digests)
{
    const struct dict_container *container;
    const struct index_plan_use *use;
    const struct index_plan *plan;
    const struct dict_index *index;
    struct kiln_record record = {0};
    struct index_scan scan = {0};
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_index_any(state, number, &index));
    FTK_TRY(records_container(state, index->container, &container));
    FTK_TRY(records_read(state, container, id, &record));
    plan = dict_plan_of(state->dict, container);
    FTK_TRY(index_scan_values(&scan, state->dict, plan, &record));
    if ((use = index_plan_use_of(plan, index)) == NULL)
        FTK_TRY(FTK_FAIL(FTK_STATE, "index '%.150s' is not maintained", index->name));
    rc = combinations_digest(&scan, use, digests);
out:
    index_scan_release(&scan);
    record_release(&record);
    return rc;
}
