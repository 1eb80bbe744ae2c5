/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_clear.c -- deletes all records of a container by ranges. */
#include "engine/records/store/records_state.h"

struct clearing {
    struct records_txn *state;
    const struct dict_container *container;
};

/* An index needs each deleted record if it has other entries too, or if a task works on it. */
static ftk_status
clearable_check(struct records_txn *state, const struct dict_container *container)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    bool clearable = !container->versions && plan->refusing == NULL;
    const struct table_rules *rules;
    const ftk_status rc = records_rules_find(state, container, &rules);

    if (rc != FTK_OK)
        return rc;
    if (rules != NULL && rules->needs[KILN_ROW_DELETE] != NULL)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "cannot clear table %.64s: it has %s; delete its records one by one",
                        container->name, rules->needs[KILN_ROW_DELETE]);
    for (uint32_t u = 0; u < plan->use_count; u++) {
        const struct dict_index *index = plan->uses[u].index;
        clearable &= index->container == container->number && index->state == DICT_INDEX_READY;
    }
    if (clearable)
        return FTK_OK;
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "cannot clear container '%s': it keeps versions, or has an index that is "
                    "shared or not ready; delete its records one by one",
                    container->name);
}

static ftk_status
index_clear(kiln_txn *txn, const struct dict_index *index)
{
    uint64_t count;
    bool exact;
    ftk_status rc;

    FTK_TRY(extension_delete_range(txn, index->coll, NULL, NULL, NULL));
    FTK_TRY(extension_count_estimate(txn, index->coll, &count, &exact));
    FTK_ASSERT(!exact || count == 0);
    if (!exact)
        rc = extension_count_set(txn, index->coll, 0);
out:
    return rc;
}

static ftk_status
collections_clear(kiln_txn *txn, void *context)
{
    static const uint8_t first_key[8] = {[7] = 1}; /* key 0 has the highest id */
    const struct clearing *clearing = context;
    const struct index_plan *plan = dict_plan_of(clearing->state->dict, clearing->container);
    kiln_coll parts;
    ftk_status rc;

    if (records_feeds(clearing->state, clearing->container))
        FTK_TRY(records_feed_clear(clearing->state, clearing->container));
    FTK_TRY(extension_delete_range(txn, clearing->container->coll,
                                   &(kiln_slice){first_key, sizeof(first_key)}, NULL, NULL));
    FTK_TRY(records_parts_coll(clearing->state, clearing->container, false, &parts));
    if (parts != 0)
        FTK_TRY(extension_delete_range(txn, parts, NULL, NULL, NULL));
    for (uint32_t u = 0; u < plan->use_count; u++)
        FTK_TRY(index_clear(txn, plan->uses[u].index));
out:
    return rc;
}

kiln_status
kiln_container_clear(kiln_txn *txn, kiln_container container, uint64_t *count_out)
{
    struct clearing clearing;
    uint64_t count = 0;
    ftk_status rc;

    if (count_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "count_out is NULL"));
    *count_out = 0;
    FTK_TRY(kiln_container_count(txn, container, &count));
    FTK_TRY(records_enter_write(txn, &clearing.state));
    FTK_TRY(records_container(clearing.state, container, &clearing.container));
    FTK_TRY(clearable_check(clearing.state, clearing.container));
    if (count == 0)
        goto out;
    FTK_TRY(records_flush(clearing.state));
    FTK_TRY(records_high_keep(clearing.state, clearing.container));
    FTK_TRY(records_statement(clearing.state, collections_clear, &clearing));
    *count_out = count;
out:
    return extension_change_answer(txn, rc);
}
