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
value_add(uint64_t sums[2], kiln_datum value)
{
    const uint32_t size = value.size;
    uint8_t key[KILN_KEY_MAX];
    bool truncated = false;

    value.size = 0;
    sums_add(sums, key,
             (size_t)(keycode_any_put(key, &value, KEYCODE_TEXT_LIMIT_MIN, &truncated) - key));
    FTK_ASSERT(!truncated);
    if (value.type == KILN_TEXT || value.type == KILN_BYTES)
        sums_add(sums, value.data, size);
}

static void
digest_add(const struct kiln_record *record, const struct index_combination *combination,
           uint32_t part_count, struct ftk_buffer *digests)
{
    uint64_t sums[2] = {1, 2};

    for (uint32_t p = 0; p < part_count; p++) {
        kiln_item value;

        if (combination->items[p] == INDEX_NO_ITEM ||
            record->items[combination->items[p]].type == KILN_GROUP)
            return;
        record_item_value(record, &record->items[combination->items[p]], &value);
        value_add(sums, keycode_datum_of(&value));
    }
    ftk_buffer_u64(digests, sums[0]);
    ftk_buffer_u64(digests, sums[1]);
}

ftk_status
index_digest_of(const kiln_datum *values, const uint32_t *collations, uint32_t count,
                uint8_t digest_out[INDEX_DIGEST_BYTES])
{
    uint64_t sums[2] = {1, 2};
    struct ftk_buffer key = {0};
    ftk_status rc = FTK_OK;

    for (uint32_t p = 0; p < count; p++) {
        const struct text_transform *collation;
        kiln_datum value = values[p];

        FTK_TRY(text_collation_of(collations[p], &collation));
        if (collation != NULL && value.type == KILN_TEXT) {
            ftk_buffer_clear(&key);
            text_key_append(collation, (struct ftk_span){value.data, value.size}, &key);
            FTK_TRY(ftk_buffer_status(&key));
            value = (kiln_datum){KILN_TEXT, (uint32_t)key.size, .data = key.bytes};
        }
        value_add(sums, value);
    }
    ftk_put_le64(digest_out, sums[0]);
    ftk_put_le64(digest_out + sizeof(sums[0]), sums[1]);
out:
    ftk_buffer_release(&key);
    return rc;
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
