/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_any.c -- the extra steps of a write with computed fields, values of
 * KILN_ANY fields, or marks.
 */
#include "engine/records/store/records_state.h"
#include "internal/kiln_frontend.h"

ftk_status
records_computed_check(struct records_txn *state, kiln_container container)
{
    ftk_status rc;

    if (state->dict->computed_count == 0 || state->rules.is_exempt)
        return FTK_OK;
    if (state->plain_container == container)
        return FTK_OK;
    rc = dict_computed_refuse(state->dict, container);
    if (rc == FTK_OK)
        state->plain_container = container;
    return rc;
}

ftk_status
records_storable(struct records_txn *state, const struct kiln_record **record_inout)
{
    const struct record_types *types = &state->dict->types;
    const struct kiln_record *record = *record_inout;
    bool storable = true;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < record->item_count; i++)
        storable &= record_item_is_storable(types, &record->items[i]);
    if (!storable) {
        FTK_TRY(record_storable_copy(&state->record_boxed, record, types));
        *record_inout = &state->record_boxed;
    }
out:
    return rc;
}

void
records_marks_bind(const struct dict *dict, kiln_container container, struct kiln_record *record)
{
    kiln_field field = 0;

    for (uint32_t i = 0; record->marked && i < record->item_count; i++) {
        if (record_item_owner(record, i) != 0)
            continue;
        if (record_item_mark(record, i) == KILN_MARK_KEY) {
            struct ftk_span key = record_mark_text(record, i);

            field = dict_field_resolve(dict, container, (const char *)key.bytes, key.size);
        }
        ftk_put_le32(record->body + record->items[i].offset + 1, field);
    }
}
