/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_probe.c -- see records_probe.h. */
#include "engine/records/store/records_probe.h"

#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"

uint64_t
records_probe_hash(const kiln_record *record, uint64_t seed)
{
    return ftk_checksum(record->body, record->body_bytes, seed);
}

kiln_type
records_probe_base(kiln_txn *txn, kiln_field field)
{
    struct records_txn *state;
    const ftk_status rc = records_enter(txn, &state);
    const bool known = rc == FTK_OK && field < state->dict->types.count;
    const kiln_type base = known ? (kiln_type)state->dict->types.bases[field] : 0;

    (void)extension_answer(txn, rc);
    return base;
}
