/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/search/records_stamp.c -- has a range of a container's records changed? */
#include "engine/db/extension_stamp.h"
#include "engine/records/store/records_state.h"

kiln_status
kiln_container_stamp(kiln_txn *txn, kiln_container container, uint64_t id_first, uint64_t id_last,
                     uint64_t *stamp_out)
{
    uint8_t low[RECORD_PART_KEY_BYTES], high[RECORD_PART_KEY_BYTES];
    const kiln_slice ids[2] = {{low, sizeof(id_first)}, {high, sizeof(id_last)}};
    const kiln_slice part_keys[2] = {{low, sizeof(low)}, {high, sizeof(high)}};
    const struct dict_container *found;
    struct records_txn *state;
    uint64_t stamp = (uint64_t)container << 1 | 1;
    kiln_coll parts;
    ftk_status rc;

    *stamp_out = 0;
    FTK_TRY(records_enter(txn, &state));
    if (id_first > id_last)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "stamp: the first id is above the last"));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(records_flush_container(state, found));
    FTK_TRY(records_parts_coll(state, found, false, &parts));
    record_part_key(low, id_first, 0);
    record_part_key(high, id_last, UINT64_MAX);
    FTK_TRY(extension_range_stamp(txn, found->coll, ids, false, &stamp));
    if (parts != 0) /* a patch may leave the head as it is */
        FTK_TRY(extension_range_stamp(txn, parts, part_keys, true, &stamp));
    *stamp_out = stamp;
out:
    return extension_answer(txn, rc);
}
