/* SPDX-License-Identifier: Apache-2.0 */
/* engine/query/query_atoms.c -- what the planner needs to know about conditions. */
#include "engine/query/query_internal.h"

static bool
is_impossible(const struct query_cond *cond)
{
    return cond->test == TEST_UNKNOWN || cond->test == TEST_FALSE || cond->test == TEST_NEVER;
}

/* What is true within one occurrence is true of some occurrence, so WITHIN passes its atoms on. */
static void
atom_add(struct query_atoms *atoms, const struct query_cond *cond, const struct query_cond *within,
         uint64_t conjunct)
{
    FTK_DEBUG_ASSERT(conjunct != 0 && (conjunct & (conjunct - 1)) == 0);
    if (cond->op == KILN_OP_WITHIN) {
        atom_add(atoms, cond->child, cond, conjunct);
    } else if (cond->op == KILN_OP_AND) {
        for (const struct query_cond *child = cond->child; child != NULL; child = child->next)
            atom_add(atoms, child, within, conjunct);
    } else if (is_impossible(cond)) {
        atoms->impossible = true;
    } else if (cond->needs_missing && atoms->missing_count < QUERY_MISSING_MAX) {
        atoms->missing[atoms->missing_count++] = (struct query_atom){cond, within, conjunct};
    } else if (cond->op != KILN_OP_NOT && atoms->count < QUERY_ATOMS_MAX) {
        atoms->at[atoms->count++] = (struct query_atom){cond, within, conjunct};
    }
}

void
query_atoms_collect(const struct query_cond *first, bool alone, struct query_atoms *atoms_out)
{
    uint64_t conjunct = 1;

    atoms_out->count = atoms_out->missing_count = 0;
    atoms_out->conjuncts = 0;
    atoms_out->complete = true;
    atoms_out->impossible = false;
    for (const struct query_cond *cond = first; cond != NULL; cond = alone ? NULL : cond->next) {
        atoms_out->complete = conjunct != 0;
        if (conjunct != 0)
            atom_add(atoms_out, cond, NULL, conjunct);
        atoms_out->conjuncts |= conjunct;
        conjunct <<= 1;
    }
}

bool
query_atoms_need_entry(const struct query_atoms *atoms, const struct query_index *index)
{
    for (uint32_t p = 0; p < index->index->part_count; p++) {
        if ((index->index->parts[p].flags & KILN_REQUIRED) != 0)
            return true;
        for (uint32_t i = 0; i < atoms->count && index->slots[p] != 0; i++)
            if (atoms->at[i].cond->slot == index->slots[p])
                return true;
    }
    return query_index_is_total(index);
}

const struct query_atom *
query_missing_find(const struct query_atoms *atoms, uint32_t slot)
{
    for (uint32_t i = 0; i < atoms->missing_count; i++)
        if (atoms->missing[i].cond->child->slot == slot)
            return &atoms->missing[i];
    return NULL;
}

bool
query_slot_is_covered(uint32_t slot, uint32_t mirror, const struct query_index *index)
{
    if (slot == QUERY_SLOT_ID || slot == mirror)
        return true;
    for (uint32_t p = 0; index != NULL && p < index->index->part_count; p++) {
        const struct index_traits *traits = &index->traits;
        if (query_part_serves(index, p, slot, 0))
            return ((traits->repeated | traits->truncated | traits->altered) >> p & 1) == 0;
    }
    return false;
}

bool
query_cond_is_covered(const struct query_cond *cond, uint32_t mirror,
                      const struct query_index *index)
{
    if (cond->child == NULL)
        return query_slot_is_covered(cond->slot, mirror, index);
    if (cond->op == KILN_OP_WITHIN)
        return false;
    for (cond = cond->child; cond != NULL; cond = cond->next)
        if (!query_cond_is_covered(cond, mirror, index))
            return false;
    return true;
}

double
query_cond_selectivity(const struct query_cond *cond)
{
    const double equal = cond->type == KILN_BOOL ? 0.5 : 0.05;
    double share = 1;

    switch (cond->op) {
    case KILN_OP_EQ: return equal;
    case KILN_OP_NE: return 1 - equal;
    case KILN_OP_IN: return 1 - 1 / (1 + equal * (cond->test == TEST_TYPICAL ? 10 : cond->count));
    case KILN_OP_PREFIX:
    case KILN_OP_CONTAINS:
    case KILN_OP_MATCH:
    case KILN_OP_WORDS: return 0.05;
    case KILN_OP_EXISTS: return 0.9;
    case KILN_OP_NOT: return 1 - query_cond_selectivity(cond->child);
    case KILN_OP_WITHIN: return query_cond_selectivity(cond->child);
    case KILN_OP_AND:
        for (cond = cond->child; cond != NULL; cond = cond->next)
            share *= query_cond_selectivity(cond);
        return share;
    case KILN_OP_OR:
        for (cond = cond->child; cond != NULL; cond = cond->next)
            share *= 1 - query_cond_selectivity(cond);
        return 1 - share;
    default: return 0.3;
    }
}
