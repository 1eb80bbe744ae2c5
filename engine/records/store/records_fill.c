/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_fill.c -- gives a container a fill; see codec/record_fills.h. */
#include "engine/records/codec/record_fills.h"
#include "engine/records/store/records_columns.h"

struct fills_change {
    struct records_txn *state;
    kiln_container container;
    kiln_slice row;
};

static ftk_status
fills_write(kiln_txn *txn, void *context)
{
    const struct fills_change *change = context;
    struct records_txn *state = change->state;
    uint8_t key[5];
    ftk_status rc;

    FTK_TRY(records_dict_change(state));
    dict_key_put(key, DICT_KIND_FILLS, change->container);
    rc = extension_put(txn, state->dict_coll, (kiln_slice){key, sizeof(key)}, change->row,
                       KILN_PUT_REPLACE);
    if (rc == FTK_OK)
        rc = dict_set_fills(state->dict, change->container, change->row);
    rc = records_dict_changed(state, rc);
out:
    return rc;
}

/* Can all records get the field without a visit? */
static ftk_status
fill_is_possible(struct records_txn *state, const struct dict_container *container,
                 kiln_field field, bool *is_possible_out)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    kiln_coll parts;

    *is_possible_out = false;
    if (plan->refusing != NULL || index_plan_root_find(plan, field) != 0)
        return FTK_OK;
    if (records_feeds(state, container))
        return FTK_OK;
    if (state->dict->list_format < DICT_FORMAT_PATHS &&
        extension_may_have_older_replica(state->txn))
        return FTK_OK;
    const ftk_status rc = records_parts_coll(state, container, false, &parts);

    *is_possible_out = parts == 0; /* rule 3; a container with versions has that collection too */
    return rc;
}

/* The context is the result. */
static ftk_status
fill_run(struct records_txn *state, const struct dict_container *container,
         const struct records_attempt *attempt)
{
    const struct kiln_record *value = attempt->record;
    uint8_t row[DICT_FILLS_ROW_BYTES_MAX];
    struct fills_change change = {state, container->number, {row, 0}};
    bool *is_filled_out = attempt->context, is_possible;
    ftk_status rc;

    FTK_REQUIRE(state->rules.is_exempt);
    FTK_TRY(records_append_begin(state, container));
    FTK_TRY(fill_is_possible(state, container, value->items[0].field, &is_possible));
    const uint64_t last_id = state->gathers[container->position].high;

    if (!is_possible || last_id == 0)
        goto out;
    FTK_TRY(records_prepare(state, container, *attempt->id_inout, &value));
    change.row.size = record_fills_add(container->fills, last_id,
                                       (kiln_slice){value->body, value->body_bytes}, row);
    if (change.row.size == 0)
        goto out;
    FTK_TRY(records_define(state, fills_write, &change));
    *is_filled_out = true;
out:
    return rc;
}

kiln_status
kiln_container_fill(kiln_txn *txn, kiln_container container, uint64_t first_id,
                    const kiln_record *value, bool *is_filled_out)
{
    struct records_txn *state;
    ftk_status rc;

    *is_filled_out = false;
    if (value->item_count != 1 || value->items[0].field == 0 || value->items[0].type == KILN_GROUP)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "a fill must be one value"));
    FTK_TRY(records_enter_write(txn, &state));
    rc = records_attempt(state, container,
                         (struct records_attempt){fill_run, value, &first_id, NULL, is_filled_out});
out:
    return extension_change_answer(txn, rc);
}
