/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/schema/index_build.c -- entries of records that are there already.
 *
 * Memory is bounded: changes are gathered up to a limit, sorted and put, so a large index is
 * built from few long ascending runs.
 */
#include <string.h>

#include "engine/records/schema/records_schema.h"
#include "engine/records/store/records_state.h"
#include "ftk/interrupt.h"

enum { BUILD_BYTES = 64 << 20 };

/* ---- build ----------------------------------------------------------------------------------- */

struct build {
    struct records_txn *state;
    const struct dict_container *container;
    const struct index_plan_use *use;
    struct index_batch batch;
    size_t batch_bytes_max;
    uint32_t flags; /* of the changes */
    uint32_t seen;  /* records, to poll for an interrupt now and then */
};

static ftk_status
build_each(void *context, uint64_t id, const struct kiln_record *record)
{
    struct build *build = context;
    struct records_txn *state = build->state;
    ftk_status rc;

    if (build->flags == 0 && build->seen++ % 1024 == 0)
        FTK_TRY(ftk_interrupt_check());
    FTK_TRY(index_scan_stored(&state->scan, state->dict,
                              dict_plan_of(state->dict, build->container), record));
    FTK_TRY(index_keys_push_stored(&build->batch, &state->scan, build->use,
                                   build->container->number, id, build->flags));
    FTK_TRY(index_traits_add(state, build->use->index->number, &build->batch.traits,
                             &build->batch.traits_stored));
    if (index_batch_bytes(&build->batch) >= build->batch_bytes_max)
        rc = index_flush_tallied(state, build->use->index, &build->batch);
out:
    return rc;
}

/* One container's records into one index, or out of it. */
static ftk_status
build_container(struct build *build, const struct dict_container *container,
                const struct index_plan_use *use)
{
    build->container = container;
    build->use = use;
    build->batch_bytes_max = index_sort_bytes_max(BUILD_BYTES);
    return records_each(build->state, container, build_each, build);
}

ftk_status
index_build(struct records_txn *state, const struct dict_index *index)
{
    struct build build = {.state = state};
    const struct dict *dict = state->dict;
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container =
        index->container == 0 ? dict_walk_next(&walk) : dict_container_of(dict, index->container);
    ftk_status rc = FTK_OK;

    while (container != NULL) {
        FTK_TRY(build_container(&build, container,
                                index_plan_use_of(dict_plan_of(dict, container), index)));
        container = index->container == 0 ? dict_walk_next(&walk) : NULL;
    }
    FTK_TRY(index_flush_tallied(state, index, &build.batch));
    FTK_ASSERT(build.batch.count == 0);
    rc = index_suspects_judge(state, index);
out:
    index_batch_release(&build.batch);
    return rc;
}

ftk_status
index_entries_drop(struct records_txn *state, kiln_container number)
{
    struct build build = {.state = state, .flags = INDEX_CHANGE_DELETE};
    const struct dict_container *container;
    const struct index_plan *plan;
    ftk_status rc;

    FTK_TRY(records_flush(state));
    FTK_TRY(records_container(state, number, &container));
    FTK_ASSERT(state->write && state->pending_bytes == 0);
    plan = dict_plan_of(state->dict, container);
    for (uint32_t u = 0; u < plan->use_count; u++) {
        if (plan->uses[u].index->container != 0)
            continue;
        FTK_TRY(build_container(&build, container, &plan->uses[u]));
        FTK_TRY(index_flush_tallied(state, plan->uses[u].index, &build.batch));
    }
out:
    index_batch_release(&build.batch);
    return rc;
}
