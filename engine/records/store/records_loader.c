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

bool
records_loader_body(const kiln_record *record, kiln_slice types, kiln_slice *body_out)
{
    const struct record_item *item = record->items;
    bool is_plain = true;

    for (uint32_t left = record->item_count; left > 0; left--, item++)
        is_plain &= item->field < types.size && !item->boxed &&
                    ((const uint8_t *)types.data)[item->field] == item->type;
    *body_out = (kiln_slice){record->body, record->body_bytes};
    return is_plain;
}

kiln_status
records_loader_decode(kiln_record *record, kiln_slice types, kiln_slice body)
{
    const struct record_types table = {
        .types = types.data, .count = (uint32_t)types.size, .bases = types.data};
    const ftk_status rc = record_decode(record, &table, body.data, body.size);

    if (rc == FTK_OK && record->marked)
        return FTK_FAIL(FTK_CORRUPT, "the record's body has a mark");
    return rc == FTK_OK ? record_check_texts(record) : rc;
}
