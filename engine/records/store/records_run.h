/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_run.h -- adds a run of flat records without the dictionary.
 *
 * A *run* is consecutive adds to one container, with no other change of a record or a definition
 * between them.  The general path checks its first records, and the run remembers which fields and
 * types were accepted, and which of them make the index keys.  A later record with only such items
 * needs no further check.  Any other record takes the general path, and may teach the run more.
 *
 * Invariants
 * 1. The run is current only while its `changes` are the transaction's.
 * 2. It buffers exactly what the general path would, or nothing.  It never flushes.
 */
#ifndef ENGINE_RECORDS_RUN_H
#define ENGINE_RECORDS_RUN_H

#include "engine/records/dict/dict.h"

struct index_batch;
struct index_scan;
struct record_gather;
struct records_txn;

enum { RECORDS_RUN_PLACES = 64, RECORDS_RUN_PARTS_MAX = 16 };

/* A part of an index.  Those of one index are adjacent. */
struct records_run_part {
    struct index_batch *batch;
    uint16_t text_limit;
    uint8_t place; /* of its field */
    bool is_last;  /* of its index */
};

/* The *place* of a field is its number modulo RECORDS_RUN_PLACES. */
struct records_run {
    uint64_t changes;
    kiln_container container;
    struct record_gather *gather; /* NULL: the rest is not valid */
    bool is_exempt;               /* as its adds were */
    bool has_rules;               /* each record must be admitted, whatever its items */
    uint64_t indexed;             /* a bit for the place of each part */
    uint64_t repeatable;          /* likewise, of the other fields that a record has repeated */
    uint32_t part_count;
    struct records_run_part parts[RECORDS_RUN_PARTS_MAX];
    uint64_t kinds[RECORDS_RUN_PLACES]; /* an accepted item's field, type and depth, or all ones */
};

/* A record that has passed all checks, and the buffers that it went to. */
struct records_lesson {
    const struct dict *dict;
    const struct index_plan *plan;
    const struct index_scan *scan; /* of the record */
    struct record_gather *gather;
    struct index_batch *batches;
    bool by_use; /* they are in the order of the plan, not of the dictionary */
};
/* For a batch (records_batch.h), whose run lasts as long as its plan. */
void records_run_teach(struct records_run *run, const struct records_lesson *lesson);
/* The id is above the buffered ones.  False: nothing has changed. */
bool records_run_append(const struct records_run *run, const struct kiln_record *record,
                        uint64_t id);

/* The general path has just added this record, and state->scan still describes it. */
void records_run_learn(struct records_txn *state, const struct dict_container *container,
                       const struct kiln_record *record);
/* As records_add.  False: nothing has changed, and the record needs the general path. */
bool records_run_add(struct records_txn *state, kiln_container container,
                     const struct kiln_record *record, uint64_t *id_inout);

#endif
