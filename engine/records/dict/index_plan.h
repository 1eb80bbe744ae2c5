/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/dict/index_plan.h -- what to pick out of a container's records for its indexes.
 *
 * A plan is a tree of field numbers: an edge leads from a group (node; 0 is the record itself) over
 * a field to another group, to a slot, or nowhere.  A slot gathers the values of one field at one
 * place of the tree; several indexes may use the same slot.  So one pass over a record's items
 * finds the values of all its indexes.
 *
 * A *derived* slot gets the keys that a transform makes of the values of another slot.
 */
#ifndef ENGINE_INDEX_PLAN_H
#define ENGINE_INDEX_PLAN_H

#include <stdint.h>

#include "engine/records/codec/records_format.h"
#include "engine/records/dict/dict_map.h"
#include "ftk/status.h"

struct dict;
struct dict_index;
struct text_transform;

struct index_plan_edge {
    uint32_t field;
    uint16_t node;  /* from */
    uint16_t child; /* the group's node; 0: no index looks into it */
    uint16_t slot;  /* 0: none */
    uint16_t next;  /* from node 0: the next edge of its chain in `root`; 0: none */
};

struct index_plan_use {
    const struct dict_index *index;
    uint16_t slots[KILN_INDEX_PARTS_MAX];   /* by part */
    uint16_t sources[KILN_INDEX_PARTS_MAX]; /* likewise, before the part's transform */
    const uint16_t *tested;                 /* by test of its condition; NULL: it has none */
};

struct index_plan_derived {
    const struct text_transform *transform;
    uint16_t source, slot;
};

/* In one piece of memory. */
struct index_plan {
    struct dict_entry entry;
    uint32_t round; /* grows with every plan for all containers */
    uint16_t *root; /* by field number & root_mask: a chain of edges from node 0; 0: none */
    uint32_t root_mask;
    struct index_plan_edge *edges; /* 1..edge_count */
    uint32_t edge_count;
    uint32_t node_count; /* with node 0 */
    uint32_t slot_count; /* slots are 1..slot_count */
    struct index_plan_use *uses;
    uint32_t use_count;
    struct index_plan_derived *derived;
    uint32_t derived_count;
    const struct dict_index *refusing; /* an index that forbids writes (invariant 19), or NULL */
};

/* Indexes of a database, at most.  A definition copies 8 bytes for each. */
#define INDEX_COUNT_MAX 65536
/* Indexes that apply to one container, at most. */
#define INDEX_PLAN_USES_MAX 1024
#define INDEX_EDGES_MAX 65535

/* Make the plan of a container; 0: of all that have no index of their own.  For such a container
 * it is NULL.  errors: FTK_NOMEM; FTK_TOOBIG: more than INDEX_EDGES_MAX; FTK_NOSPACE: more than
 * INDEX_PLAN_USES_MAX. */
ftk_status index_plan_make(const struct dict *dict, uint32_t container,
                           struct index_plan **plan_out);

/* The edge from the record itself; 0: none. */
static inline uint32_t
index_plan_root_find(const struct index_plan *plan, uint32_t field)
{
    uint32_t edge = plan->root[field & plan->root_mask];

    while (edge != 0 && plan->edges[edge].field != field)
        edge = plan->edges[edge].next;
    return edge;
}

/* The edge from a node that is not 0; 0: none. */
uint32_t index_plan_edge_find(const struct index_plan *plan, uint32_t node, uint32_t field);

/* How the plan's container uses an index; NULL: not. */
const struct index_plan_use *index_plan_use_of(const struct index_plan *plan,
                                               const struct dict_index *index);

#endif
