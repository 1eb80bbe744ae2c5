/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/dict/dict_check.c -- the invariants of the dictionary, for debug builds. */
#include <string.h>

#include "engine/records/dict/index_condition.h"
#include "ftk/invariant.h"

static uint32_t
fields_check(const struct dict *dict)
{
    uint32_t named = 0, local = 0, computed = 0;

    FTK_ASSERT(dict->types.count <= dict->field_capacity && dict->types.count <= dict->field_next);
    for (uint32_t n = 0; n < dict->types.count; n++) {
        const struct dict_name *name = dict_map_get(&dict->fields, n);
        FTK_ASSERT((name == NULL) == (dict->types.types[n] == 0));
        FTK_ASSERT(n > 0 || name == NULL); /* there is no field 0 */
        if (name == NULL)
            continue;
        FTK_ASSERT(dict->types.bases[n] >= KILN_TEXT && dict->types.bases[n] <= KILN_GROUP);
        FTK_ASSERT(dict->types.types[n] == dict->types.bases[n] ||
                   dict->types.types[n] == KILN_ANY);
        computed += name->computed;
        FTK_ASSERT(dict_field_resolve(dict, name->container, name->name, name->name_bytes) == n);
        FTK_ASSERT(name->container == 0 || dict_container_of(dict, name->container) != NULL);
        local += name->container != 0;
        named++;
    }
    FTK_ASSERT(local == dict->local_count && computed == dict->computed_count);
    for (uint32_t i = 0; i < dict->types.dropped_count; i++) {
        FTK_ASSERT(i == 0 || dict->types.dropped[i - 1] < dict->types.dropped[i]);
        FTK_ASSERT(dict->types.types[dict->types.dropped[i]] == 0);
    }
    return named;
}

/* It names each index of the container (0: of those without one of their own) once, by the
 * dictionary's own object.  Returns how many are the container's own. */
static uint32_t
plan_check(const struct dict *dict, const struct index_plan *plan, uint32_t container)
{
    uint32_t positions[INDEX_PLAN_USES_MAX], count = dict_indexes_over(dict, container, positions);
    uint32_t wanted = 0, own = 0;

    FTK_ASSERT(count <= INDEX_PLAN_USES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct dict_index *index = dict->indexes[positions[i]];
        FTK_ASSERT(index != NULL && (index->container == 0 || index->container == container));
        FTK_ASSERT(i == 0 || positions[i - 1] < positions[i]);
        bool used = dict_index_concerns(index, container);
        FTK_ASSERT((index_plan_use_of(plan, index) != NULL) == used);
        wanted += used;
        own += container != 0 && index->container == container;
    }
    FTK_ASSERT(plan->use_count == wanted && plan->edge_count <= INDEX_EDGES_MAX);
    for (uint32_t u = 0; u < plan->use_count; u++)
        for (uint32_t p = 0; p < plan->uses[u].index->part_count; p++)
            FTK_ASSERT(plan->uses[u].slots[p] >= 1 && plan->uses[u].slots[p] <= plan->slot_count);
    return own;
}

static void
containers_check(const struct dict *dict)
{
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container;
    uint32_t positions[INDEX_PLAN_USES_MAX], listed = dict_indexes_over(dict, 0, positions);
    uint32_t count = 0;

    (void)plan_check(dict, dict->plan, 0);
    for (; (container = dict_walk_next(&walk)) != NULL; count++) {
        uint32_t own = plan_check(dict, dict_plan_of(dict, container), container->number);
        listed += own;
        FTK_ASSERT((own > 0) == (container->plan != NULL));
        FTK_ASSERT(container->position < dict->container_positions);
        FTK_ASSERT(container->number < dict->container_next && container->coll != 0);
        FTK_ASSERT(dict_container_of(dict, container->number) == container);
        FTK_ASSERT(dict_find(dict, DICT_KIND_CONTAINER, container->name, strlen(container->name)) ==
                   container->number);
    }
    FTK_ASSERT(count == dict->containers.count && listed == dict->index_map.count);
}

static void
indexes_check(const struct dict *dict)
{
    uint32_t count = 0, outdated = 0;

    FTK_ASSERT(dict->index_count <= dict->index_capacity && dict->index_count <= INDEX_COUNT_MAX);
    for (uint32_t i = 0; i < dict->index_count; i++) {
        const struct dict_index *index = dict->indexes[i];
        if (index == NULL)
            continue;
        outdated += dict_index_is_outdated(index);
        FTK_ASSERT(index->total ? index_condition_check(dict, index) == FTK_OK
                                : index->test_count == 0);
        FTK_ASSERT(index->position == i && dict_index_of(dict, index->number) == index);
        FTK_ASSERT(index->number < dict->index_next && index->coll != 0);
        FTK_ASSERT(dict_find(dict, DICT_KIND_INDEX, index->name, strlen(index->name)) ==
                   index->number);
        FTK_ASSERT(index->container == 0 || dict_container_of(dict, index->container) != NULL);
        FTK_ASSERT(index->part_count >= 1 && index->part_count <= KILN_INDEX_PARTS_MAX);
        FTK_ASSERT(index->text_limit >= KEYCODE_TEXT_LIMIT_MIN &&
                   index->text_limit <= dict_text_limit(index));
        for (uint32_t p = 0; p < index->part_count; p++)
            FTK_ASSERT(dict->types.types[index->parts[p].field] == index->parts[p].type);
        count++;
    }
    FTK_ASSERT(count == dict->index_map.count && outdated == dict->outdated_count);
}

void
dict_check(const struct dict *dict)
{
    FTK_INVARIANT_COUNT("dictionary");
    FTK_ASSERT(atomic_load(&dict->references) > 0);
    FTK_ASSERT(fields_check(dict) == dict->fields.count);
    containers_check(dict);
    indexes_check(dict);
}

/* ---- gathered -------------------------------------------------------------------------------- */
