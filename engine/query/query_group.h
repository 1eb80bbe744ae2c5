/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_group.h -- groups and their aggregates.
 *
 * Groups are kept in a hash table.  When that exceeds its budget, its groups go to a sorter with
 * their partial aggregates, and the table starts again.  At the end the parts of each group come
 * out of the sorter side by side, and are combined.
 */
#ifndef ENGINE_QUERY_GROUP_H
#define ENGINE_QUERY_GROUP_H

#include "engine/query/query_arena.h"
#include "engine/query/query_sort.h"
#include "kiln.h"

struct query_group;

/* All zero is a released set of groups. */
struct query_groups {
    struct query_arena arena;                /* the groups, and the texts of MIN and MAX */
    struct query_group *first, *last, *next; /* in order of creation; `next` is to be returned */
    struct query_group **table;              /* open addressing; at most half full */
    size_t count, capacity;
    size_t budget;
    struct ftk_buffer key, row;
    bool spilled;
    struct query_sorter sorter;
    bool has_pending; /* the sorter has returned a part of the next group */
    struct ftk_span pending_key, pending_row;
    kiln_datum *values; /* of the current group: its keys, then its aggregates */
};

ftk_status query_groups_begin(struct kiln_query *query);
/* Add the current record to its group. */
ftk_status query_groups_add(struct kiln_query *query);
/* Add records to a query that only counts them. */
void query_groups_count(struct kiln_query *query, uint64_t count);
ftk_status query_groups_finish(struct kiln_query *query);
/* Set `values`, which are borrowed until the next call.  errors: FTK_NOTFOUND at the end,
 * FTK_TOOBIG (a sum), and those of the sorter. */
ftk_status query_groups_next(struct kiln_query *query);
/* Drop the groups.  A little memory is kept for the next run. */
void query_groups_reset(struct query_groups *groups);
void query_groups_release(struct query_groups *groups);

#endif
