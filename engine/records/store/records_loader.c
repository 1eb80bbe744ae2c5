/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_loader.c -- see records_loader.h. */
#include "engine/records/store/records_loader.h"

#include <string.h>

#include "engine/records/store/records_state.h"
#include "ftk/checksum.h"

uint64_t
records_loader_hash(const kiln_record *record, uint64_t seed)
{
    return ftk_checksum(record->body, record->body_bytes, seed);
}

kiln_status
records_loader_hash_named(kiln_txn *txn, const kiln_record *record, uint64_t *hash_inout)
{
    struct records_txn *state;
    uint64_t hash = *hash_inout + record->item_count;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    for (uint32_t i = 0; i < record->item_count; i++) {
        const struct record_item *item = &record->items[i];
        const char *name = dict_field_name(state->dict, item->field);

        hash += (uint64_t)item->depth << 8 | item->type;
        if (name != NULL)
            hash = ftk_checksum(name, strlen(name), hash);
        if (item->type != KILN_GROUP)
            hash = ftk_checksum(record->body + item->offset, item->bytes, hash);
    }
    *hash_inout = hash;
out:
    return extension_answer(txn, rc);
}

kiln_type
records_loader_base(kiln_txn *txn, kiln_field field)
{
    struct records_txn *state;
    const ftk_status rc = records_enter(txn, &state);
    const bool known = rc == FTK_OK && field < state->dict->types.count;
    const kiln_type base = known ? (kiln_type)state->dict->types.bases[field] : 0;

    (void)extension_answer(txn, rc);
    return base;
}
