/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_batch_internal.h -- what preparing and linking a batch share. */
#ifndef ENGINE_RECORDS_BATCH_INTERNAL_H
#define ENGINE_RECORDS_BATCH_INTERNAL_H

#include "engine/db/extension_prepared.h"
#include "engine/records/store/records_batch.h"
#include "engine/records/store/records_state.h"

struct records_plan {
    struct dict *dict;
    const struct dict_container *container;
    const struct index_plan *indexes;
    struct table_rules *rules;  /* a copy of its simple ones; NULL: it has none */
    struct prepared_form *form; /* of the container; NULL: all records are deferred */
    struct prepared_form **index_forms;

    /* Only the writer's thread uses these, so they are kept off the others' cache line. */
    uint8_t gap[64];
    uint32_t references;
    bool outdated;
    uint64_t unsorted; /* a bit for each of the first indexes that last took unsorted keys */
};

/* What finishing makes of the keys of one index. */
struct batch_index {
    struct index_sorter sorter;
    struct prepared_puts *puts;
};

/* In records_batch.deferred it is followed by the items, and by the body with padding. */
struct deferred_record {
    uint64_t id, body_bytes;
    uint32_t item_count, marked;
};

struct records_batch {
    struct records_plan *plan;
    uint64_t first_id; /* of the generated ones */
    uint64_t unsorted; /* the plan's, at the reset */
    bool alone, generates;
    bool finished; /* `puts` has the prepared records, and the keys are theirs */
    struct record_gather records;
    struct prepared_puts *puts;
    struct index_batch *keys; /* for each of the plan's indexes */
    struct batch_index *indexes;
    struct ftk_buffer deferred;
    struct index_scan scan;
    struct records_run run;
};

static inline size_t
deferred_bytes(const struct deferred_record *head)
{
    return sizeof(*head) + head->item_count * sizeof(struct record_item) +
           (head->body_bytes + 7) / 8 * 8;
}

/* Add a record unless it would be deferred.  False: nothing has changed. */
bool records_batch_prepare(struct records_batch *batch, const kiln_record *record, uint64_t id);
/* The plan's dictionary gives a prepared record the types that it was added with. */
ftk_status records_batch_decode(const struct records_batch *batch, uint32_t i, kiln_record *record);
/* Link all prepared records of a finished batch, or none if invariant 2 forbids that. */
ftk_status records_batch_link_prepared(kiln_txn *txn, struct records_batch *batch,
                                       struct records_scratch **scratch_inout,
                                       struct records_linked *linked_out);

#endif
