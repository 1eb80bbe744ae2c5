/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_any.c -- the extra steps of a write with computed fields, values of
 * KILN_ANY fields, or marks.
 *
 * A member without a value, such as "a": [null], consists of marks only.  It is *stale* if they do
 * not belong to the field that its name now has in the container.  Either that field was defined
 * later, or it is a local field that has hidden the marks' own.  No definition rewrites a record,
 * so patches and reads resolve stale members.
 */
#include "engine/records/codec/record_edit.h"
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

/* ---- stale members --------------------------------------------------------------------------- */

kiln_field
records_marks_successor(const struct dict *dict, kiln_container container,
                        const struct kiln_record *record, uint32_t first)
{
    const kiln_field owner = record_item_owner(record, first);

    if (owner == 0 && record_item_mark(record, first) == KILN_MARK_KEY) {
        const struct ftk_span key = record_mark_text(record, first);

        return dict_field_resolve(dict, container, (const char *)key.bytes, key.size);
    }
    if (owner == 0 || record->items[first].field != 0 || dict->local_count == 0)
        return 0;
    const kiln_field seen = dict_field_seen(dict, container, owner);

    return seen != owner ? seen : 0;
}

/* Does the group that contains item `at` have a value or a mark of the field? */
static bool
group_has(const struct kiln_record *record, uint32_t at, kiln_field field)
{
    const uint32_t depth = record->items[at].depth;

    while (at > 0 && record->items[at - 1].depth >= depth)
        at--;
    for (; at < record->item_count && record->items[at].depth >= depth; at++)
        if (record->items[at].depth == depth && record_item_owner(record, at) == field)
            return true;
    return false;
}

/* Every reader already ignores a null next to a value, so a null is not worth a lookup. */
void
records_marks_prune(const struct dict *dict, kiln_container container, struct kiln_record *record)
{
    for (uint32_t first = 0, end; first < record->item_count; first = end) {
        end = record_marks_end(record, first);
        if (end - first < 2 || record_item_mark(record, end - 1) != KILN_MARK_CLOSE)
            continue;
        const kiln_field successor = records_marks_successor(dict, container, record, first);

        if (successor != 0 && group_has(record, first, successor)) {
            record_range_remove(record, first, end);
            end = first;
        }
    }
}
