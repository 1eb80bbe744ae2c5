/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/dict/index_plan.c -- makes plans from the indexes in the dictionary. */
#include "engine/records/dict/index_plan.h"

#include <string.h>

#include "engine/records/dict/dict.h"
#include "ftk/mem.h"

enum { ROOTS_MIN = 64 }; /* so that the fields of most containers have a chain each */

uint32_t
index_plan_edge_find(const struct index_plan *plan, uint32_t node, uint32_t field)
{
    for (uint32_t i = 1; i <= plan->edge_count; i++) {
        if (plan->edges[i].field == field && plan->edges[i].node == node)
            return i;
    }
    return 0;
}

const struct index_plan_use *
index_plan_use_of(const struct index_plan *plan, const struct dict_index *index)
{
    for (uint32_t i = 0; i < plan->use_count; i++) {
        if (plan->uses[i].index == index)
            return &plan->uses[i];
    }
    return NULL;
}

/* The edge, made when it is missing. */
static ftk_status
edge_of(struct index_plan *plan, uint32_t node, uint32_t field, struct index_plan_edge **edge_out)
{
    uint32_t edge = index_plan_edge_find(plan, node, field);

    if (edge == 0) {
        if (plan->edge_count == INDEX_EDGES_MAX)
            return FTK_FAIL(FTK_TOOBIG,
                            "the indexes of one container exceed the limit of %d field paths",
                            INDEX_EDGES_MAX);
        edge = ++plan->edge_count;
        memset(&plan->edges[edge], 0, sizeof(plan->edges[edge]));
        plan->edges[edge].field = field;
        plan->edges[edge].node = (uint16_t)node;
    }
    FTK_ASSERT(edge >= 1 && edge <= plan->edge_count);
    *edge_out = &plan->edges[edge];
    return FTK_OK;
}

static ftk_status
part_slot(struct index_plan *plan, const struct dict_part *part, uint16_t *slot_out)
{
    struct index_plan_edge *edge;
    uint32_t node = 0;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < part->path_count; i++) {
        FTK_TRY(edge_of(plan, node, part->path[i], &edge));
        if (edge->child == 0)
            edge->child = (uint16_t)plan->node_count++;
        node = edge->child;
    }
    FTK_TRY(edge_of(plan, node, part->field, &edge));
    if (edge->slot == 0)
        edge->slot = (uint16_t)++plan->slot_count;
    FTK_ASSERT(plan->slot_count <= plan->edge_count + plan->derived_count &&
               plan->node_count <= plan->edge_count + 1);
    *slot_out = edge->slot;
out:
    return rc;
}

/* Parts with the same source and transform share a slot. */
static uint16_t
derived_slot(struct index_plan *plan, uint16_t source, const struct text_transform *transform)
{
    uint32_t i = 0;

    if (transform == NULL)
        return source;
    while (i < plan->derived_count &&
           (plan->derived[i].source != source || plan->derived[i].transform != transform))
        i++;
    if (i == plan->derived_count)
        plan->derived[plan->derived_count++] =
            (struct index_plan_derived){transform, source, (uint16_t)++plan->slot_count};
    return plan->derived[i].slot;
}

static void
refusal_note(struct index_plan *plan, const struct dict_index *index)
{
    if (index->state == DICT_INDEX_FAILED)
        return;
    if (index->keys == DICT_KEYS_UNAVAILABLE ||
        (plan->refusing == NULL && index->rebuilding && (index->flags & KILN_UNIQUE) != 0))
        plan->refusing = index;
}

/* The indexes that apply to a container, in whatever state. */
struct applying {
    uint32_t container, count;
    uint32_t positions[INDEX_PLAN_USES_MAX];
};

/* The plan, empty, with room for what its indexes may need.  The slots of tests follow `root`. */
static ftk_status
plan_new(const struct dict *dict, const struct applying *applying, struct index_plan **plan_out)
{
    size_t edges = 1, uses = 0, derived = 0, tests = 0, roots = ROOTS_MIN;
    struct index_plan *plan;
    ftk_status rc;

    for (uint32_t i = 0; i < applying->count; i++) {
        const struct dict_index *index = dict->indexes[applying->positions[i]];
        if (!dict_index_concerns(index, applying->container))
            continue;
        uses++;
        tests += index->test_count;
        for (uint32_t p = 0; p < index->part_count; p++) {
            edges += index->parts[p].path_count + 1u;
            derived += index->parts[p].transform != NULL;
        }
    }
    edges = edges + tests > INDEX_EDGES_MAX ? INDEX_EDGES_MAX + 1 : edges + tests;
    while (roots < 2 * edges)
        roots *= 2;
    FTK_TRY(ftk_zalloc(sizeof(*plan) + uses * sizeof(*plan->uses) +
                           derived * sizeof(*plan->derived) + edges * sizeof(*plan->edges) +
                           (roots + tests) * sizeof(*plan->root),
                       (void **)&plan));
    atomic_init(&plan->entry.references, 1);
    plan->uses = (struct index_plan_use *)(void *)(plan + 1);
    plan->derived = (struct index_plan_derived *)(void *)(plan->uses + uses);
    plan->edges = (struct index_plan_edge *)(void *)(plan->derived + derived);
    plan->root = (uint16_t *)(void *)(plan->edges + edges);
    plan->root_mask = (uint32_t)roots - 1;
    plan->node_count = 1;
    *plan_out = plan;
out:
    return rc;
}

/* `tested` has an element for each test of the index. */
static ftk_status
use_add(struct index_plan *plan, const struct dict_index *index, uint16_t *tested)
{
    struct index_plan_use *use = &plan->uses[plan->use_count++];
    ftk_status rc = FTK_OK;

    use->index = index;
    use->tested = index->test_count > 0 ? tested : NULL;
    for (uint32_t p = 0; p < index->part_count; p++) {
        FTK_TRY(part_slot(plan, &index->parts[p], &use->sources[p]));
        use->slots[p] = derived_slot(plan, use->sources[p], index->parts[p].transform);
    }
    for (uint32_t t = 0; t < index->test_count; t++)
        FTK_TRY(part_slot(plan, &(struct dict_part){.field = index->tests[t].field}, &tested[t]));
out:
    return rc;
}

static void
roots_link(struct index_plan *plan)
{
    for (uint32_t i = 1; i <= plan->edge_count; i++) {
        uint16_t *first = &plan->root[plan->edges[i].field & plan->root_mask];

        if (plan->edges[i].node != 0)
            continue;
        plan->edges[i].next = *first;
        *first = (uint16_t)i;
    }
}

ftk_status
index_plan_make(const struct dict *dict, uint32_t container, struct index_plan **plan_out)
{
    struct index_plan *plan = NULL;
    struct applying applying;
    bool needed = container == 0;
    uint16_t *tested;
    ftk_status rc = FTK_OK;

    *plan_out = NULL;
    applying.container = container;
    applying.count = dict_indexes_over(dict, container, applying.positions);
    if (applying.count > INDEX_PLAN_USES_MAX)
        return FTK_FAIL(FTK_NOSPACE, "too many indexes: the limit is %d for one container",
                        INDEX_PLAN_USES_MAX);
    for (uint32_t i = 0; i < applying.count; i++)
        needed |= dict->indexes[applying.positions[i]]->container == container;
    if (!needed)
        return rc;
    FTK_TRY(plan_new(dict, &applying, &plan));
    tested = plan->root + plan->root_mask + 1;
    for (uint32_t i = 0; i < applying.count; i++) {
        const struct dict_index *index = dict->indexes[applying.positions[i]];
        refusal_note(plan, index);
        if (!dict_index_concerns(index, container))
            continue;
        FTK_TRY(use_add(plan, index, tested));
        tested += index->test_count;
    }
    roots_link(plan);
    plan->round = dict->plan == NULL ? 1 : dict->plan->round + (container == 0);
    *plan_out = plan;
    plan = NULL;
out:
    if (plan != NULL)
        dict_entry_release(&plan->entry);
    return rc;
}
