/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records_state.h -- state that a transaction keeps for its records.
 *
 * Invariants:
 *   1. dict is the dictionary of the transaction's snapshot, with its own definitions.  It never
 *      changes but in the definition that makes it (records_define).
 *   2. gathers and batches are indexed by the positions of containers and indexes in dict; they are
 *      empty and unknown whenever dict is replaced.
 *   3. What was gathered is applied (records_flush) before a read of the index, a definition, a
 *      savepoint, the commit; gathered records are read where they are.  Whether unique indexes are
 *      unique is asked at the commit (and by kiln_records_flush), not when changes are applied.
 *   4. What could not be applied stays gathered, and is applied again in whole the next time: a
 *      record leaves its gather when it is in its container; changes of an index may be applied
 *      twice, a key put again or a deleted one not found.
 */
#ifndef ENGINE_RECORDS_STATE_H
#define ENGINE_RECORDS_STATE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/db/extension.h"
#include "engine/db/feed_hooks.h"
#include "engine/records/codec/record.h"
#include "engine/records/codec/record_parts.h"
#include "engine/records/dict/dict.h"
#include "engine/records/store/index_keys.h"
#include "engine/records/store/records_rules.h"
#include "engine/records/store/records_run.h"
#include "ftk/bytes_short.h"
#include "ftk/status.h"
#include "ftk/thread.h"
#include "kiln.h"

/* Gathered bytes that make a flush, all that it takes to apply them included: enough to sort well,
 * little beside the page cache.  index_sort_bytes_max may lower it. */
#define RECORDS_PENDING_BYTES_MAX (32u << 20)
/* Of these, what a record takes beside its body: its key, its end, and two slices for the call. */
enum { RECORDS_GATHERED_BYTES = 12 + 2 * sizeof(kiln_slice) };
/* Memory that an ended transaction leaves to the next one, at most. */
#define RECORDS_SPARE_BYTES_MAX (4u << 20)
/* A body of up to so many bytes is stored whole.  Parts cost a statement when they are written and
 * a lookup each when they are read, which a small record would notice. */
#define RECORDS_WHOLE_BYTES_MAX 32768u
/* A body larger than this is put at once. */
#define RECORDS_GATHER_BODY_MAX 65536u
/* What needs no sort gains nothing from a large buffer.  A small one stays in the processor's
 * cache, and its reuse takes no page faults. */
enum { RECORDS_GATHER_BYTES_MAX = 256 << 10 };

/* New records of one container, ascending by id, all ids above those in the tree. */
struct record_gather {
    bool used; /* by this transaction: its position is in used of records_txn */
    const struct dict_container *container; /* of state->dict, when it is used */
    bool known;                             /* high and kept are */
    bool feed_known;                        /* feed is */
    uint32_t feed;                          /* the container's KILN_FEED_OFF, _ON or _OLD */
    uint64_t high;                          /* the highest id that a record has or had */
    uint64_t given; /* the last id that kiln chose in this transaction; 0: none */
    uint64_t floor; /* ids up to this were chosen by kiln, be it in vain */
    uint64_t kept;  /* what key 0 of the container says; 0: nothing */
    uint64_t *keys; /* ids, BE */
    uint32_t *ends; /* of the bodies */
    uint32_t count, capacity;
    uint8_t *bodies;
    uint32_t bodies_bytes, bodies_capacity;
};

/* Make space for one more record.  errors: FTK_NOMEM. */
ftk_status record_gather_grow(struct record_gather *gather, size_t body_bytes);
void record_gather_release(struct record_gather *gather); /* it is empty */
/* List its records in these arrays. */
struct extension_batch record_gather_puts(const struct record_gather *gather, kiln_slice *keys,
                                          kiln_slice *values);

/* It has space for the record. */
static inline void
record_gather_append(struct record_gather *gather, uint64_t id, const struct kiln_record *record)
{
    const size_t start = gather->bodies_bytes, count = gather->count++;

    gather->high = id;
    gather->ends[count] = gather->bodies_bytes = (uint32_t)(start + record->body_bytes);
    ftk_put_be64(&gather->keys[count], id);
    ftk_short_copy(gather->bodies + start, record->body, record->body_bytes);
}

/* The next generated id follows this one. */
static inline uint64_t
record_gather_last(const struct record_gather *gather)
{
    return gather->high > gather->floor ? gather->high : gather->floor;
}

#define SCOPE_SUSPECT UINT32_MAX

/* What was noted behind a savepoint. */
struct suspects_scope {
    uint32_t depth;     /* so many savepoints were open */
    uint32_t acquitted; /* so many when no conflict was found; SCOPE_SUSPECT: not judged since */
    uint32_t first;     /* of the values; they end where those of the next scope begin */
    bool all;           /* too many to be kept: any values */
};

/* Values that two records of a unique index had at some time of the transaction:
 * index_suspects.c. */
struct index_suspects {
    kiln_index number;
    struct index_batch values;
    struct suspects_scope *scopes; /* ascending by depth */
    uint32_t scope_count, scope_capacity;
};

/* When the savepoint was set with `depth` others open, and for later ones too until the next scope,
 * the dictionary was this. */
struct records_scope {
    uint32_t depth;
    struct dict *dict; /* NULL: not known */
};

struct records_db; /* what the transactions of a database share */

struct records_txn {
    kiln_txn *txn;
    struct records_db *db;
    struct dict *dict;    /* NULL: not known (when the snapshot has changed) */
    uint64_t snapshot_id; /* txn->snapshot.id when dict was found: a renewal changes it */
    uint64_t changes;     /* grows before a record changes */
    const struct dict_container *container_last; /* of dict: the one used last, or NULL */
    struct column_list *columns_next;            /* only with RECORDS_AGAIN (records_columns.h) */
    bool write;
    bool dict_own;     /* a definition is under way: dict is being made */
    bool dict_changed; /* this transaction has written to the dictionary */
    bool coll_known;
    bool reindexes;                 /* kiln_txn_reindexes */
    kiln_container plain_container; /* of dict: one that has no computed field, or 0 */
    bool recalls; /* what the last commit knew of highest ids and of the dictionary holds still */
    kiln_coll dict_coll;
    struct dict *dict_first;      /* what a transaction that writes began with */
    struct records_scope *scopes; /* the dictionary behind open savepoints */
    uint32_t scope_count, scope_capacity;
    struct record_gather *gathers; /* of a transaction that writes */
    uint32_t gather_capacity;
    uint32_t *used; /* gather_capacity: the positions of the used_count that are used */
    uint32_t used_count;
    size_t idle_bytes; /* memory of the gathers and batches that are not */
    struct index_batch *batches;
    uint32_t batch_capacity;
    uint32_t *batches_used; /* batch_capacity: the positions of the indexes of used containers */
    uint32_t batches_used_count;
    size_t pending_bytes_max; /* set by records_use, and by each flush */
    size_t pending_bytes;     /* gathered, all together */
    uint64_t read_id;         /* the record that was read last */
    uint64_t entries_flushed; /* changes of indexes, in this transaction */
    uint64_t duplicate_id;    /* the higher one of the last two that a unique index has refused */
    kiln_container duplicate_container; /* of that index */
    struct index_suspects *suspects;
    uint32_t suspect_count, suspect_capacity;
    struct index_scan scan, scan_old;
    struct kiln_record record_old, record_new;
    struct kiln_record record_boxed;       /* records_storable */
    struct ftk_buffer value;               /* of a record that is written with marks */
    kiln_container parts_of;               /* whose collection of parts is known; 0: nobody's */
    kiln_coll parts_coll;                  /* 0: it has none */
    struct index_batch keys_old, keys_new; /* of one record, for updates */
    struct index_sorter sorter;
    kiln_slice *slices; /* 2 * slice_capacity: keys, values */
    size_t slice_capacity;
    struct records_run run;
    struct records_rules_txn rules;
};

/*
 * The state of a transaction, made when missing, with its dictionary.
 * errors: FTK_INVALID, FTK_NOMEM, FTK_CORRUPT, FTK_VERSION ...
 */
ftk_status records_enter(kiln_txn *txn, struct records_txn **state_out);
/* The same for changes.  errors: FTK_READONLY too. */
ftk_status records_enter_write(kiln_txn *txn, struct records_txn **state_out);

/* Apply everything gathered.  What fails stays gathered. */
ftk_status records_flush(struct records_txn *state);
/* Apply the gathered records of one container. */
ftk_status records_flush_container(struct records_txn *state,
                                   const struct dict_container *container);
/* Before the index is read: its changes may be gathered. */
ftk_status records_flush_index(struct records_txn *state, const struct dict_index *index);
/* Expensive: what is gathered and known keeps its rules (records_state_check.c); between calls. */
void records_state_check(const struct records_txn *state);
/* Before records of the container change.  Costs nothing for the containers that do not. */
void records_use(struct records_txn *state, const struct dict_container *container);
/* What the transaction has allocated for gathering, whether used or not. */
size_t records_memory(const struct records_txn *state);
/* Give back the buffers of what is applied. */
void records_memory_release(struct records_txn *state);
/* Forget everything gathered and known. */
void records_forget(struct records_txn *state);

/*
 * Make a definition: all of it or nothing.  After an error state->dict is not known.
 */
ftk_status records_define(struct records_txn *state,
                          ftk_status (*change)(kiln_txn *txn, void *context), void *context);
/*
 * Inside of one, before a change of the dictionary: own it, have its collection.
 * After: write the header, unless rc is an error; returns the first error.
 */
ftk_status records_dict_change(struct records_txn *state);
ftk_status records_dict_changed(struct records_txn *state, ftk_status rc);

/* Keys and values for a batch call.  values are {NULL, 0}.  errors: FTK_NOMEM. */
ftk_status records_slices(struct records_txn *state, size_t count, kiln_slice **keys_out,
                          kiln_slice **values_out);

/* errors: FTK_NOTFOUND. */
ftk_status records_container(struct records_txn *state, kiln_container number,
                             const struct dict_container **container_out);
/* In whatever state of its build. */
ftk_status records_index_any(const struct records_txn *state, kiln_index number,
                             const struct dict_index **index_out);
/* One that is to be read.  errors: FTK_STATE too (it is not ready). */
ftk_status records_index(const struct records_txn *state, kiln_index number,
                         const struct dict_index **index_out);

/* Read a record, be it gathered.  errors: FTK_NOTFOUND (without words), FTK_CORRUPT, ... */
ftk_status records_read(struct records_txn *state, const struct dict_container *container,
                        uint64_t id, struct kiln_record *record);

/* The same, but of a record in parts only the head: it is empty then, and has its directory
 * (record_directory) until records_parts_read puts it together. */
ftk_status records_read_head(struct records_txn *state, const struct dict_container *container,
                             uint64_t id, struct kiln_record *record);
/* Every body that is read becomes a record here; the words of an error name it. */
ftk_status records_body_decode(struct records_txn *state, const struct dict_container *container,
                               uint64_t id, kiln_slice body, struct kiln_record *record);
/* Every value of a container becomes a record here, or a head (record->stored.in_parts).  It reads
 * nothing of the transaction.  The value may lie in the record.  errors: FTK_CORRUPT, FTK_NOMEM. */
ftk_status records_head_decode(struct records_txn *state, const struct dict_container *container,
                               uint64_t id, kiln_slice value, struct kiln_record *record);
/* Copy a value of any size into record->body, from *bytes_inout on, which grows by its size. */
ftk_status records_value_read(struct records_txn *state, kiln_coll coll, kiln_slice key,
                              struct kiln_record *record, size_t *bytes_inout);
ftk_status records_absent_fail(const struct dict_container *container, uint64_t id);

/* records_write.c */
/*
 * Every record that is not gathered is written here, all of it or nothing; record NULL erases it.
 * Indexes are not touched.  The container's gathered records must all have higher ids.
 * old: how the record that is there is stored (`stored` of the record that it was read into); NULL:
 *   there must be none (FTK_EXISTS).  version: 0 where the container keeps none, and only there.
 */
ftk_status records_write(struct records_txn *state, const struct dict_container *container,
                         uint64_t id, const struct kiln_record *record,
                         const struct record_stored *old, uint64_t version);
bool records_go_in_parts(const struct records_txn *state, const struct dict_container *container,
                         const struct kiln_record *record);
/* For a patch: put the value of a record; put a part, or with no bytes delete it; make several of
 * these all or none. */
ftk_status records_value_write(struct records_txn *state, const struct dict_container *container,
                               uint64_t id, kiln_slice value, uint32_t flags);
/* The items of the container's fills that a record with these stored marks lacks. */
kiln_slice records_lacked(const struct dict_container *container, uint64_t id,
 const struct record_stored *marks);
/* The marks with which this record is stored. */
struct record_stored records_marks_of(const struct dict_container *container, uint64_t id,
 uint64_t version, bool in_parts);
ftk_status records_part_write(struct records_txn *state, const struct dict_container *container,
                              uint64_t id, uint64_t number, kiln_slice bytes);
ftk_status records_statement(struct records_txn *state,
                             ftk_status (*change)(kiln_txn *txn, void *context), void *context);
/* The collection of the container's parts; 0: it has none, and create is false. */
ftk_status records_parts_coll(struct records_txn *state, const struct dict_container *container,
                              bool create, kiln_coll *coll_out);

/* records_parts.c.  errors: FTK_CORRUPT where the parts are not those of the directory. */
ftk_status records_part_next(const struct dict_container *container, uint64_t id,
                             struct ftk_span *directory_inout, struct record_part *part_out);
/* As records_value_read. */
ftk_status records_part_read(struct records_txn *state, const struct dict_container *container,
                             uint64_t id, const struct record_part *part,
                             struct kiln_record *record, size_t *bytes_inout);
/* The record has a head, and becomes the whole; after an error it is empty. */
ftk_status records_parts_read(struct records_txn *state, const struct dict_container *container,
                              uint64_t id, struct kiln_record *record);
/* Read together what is missing of the parts of the records with these keys, as far as
 * extension_fetch_max allows; so many pages were. */
size_t records_parts_fetch(struct records_txn *state, const struct dict_container *container,
                           const kiln_slice *keys, size_t count);
/* Does every stored part belong to a record?  fault finds its words in ftk_error_last. */
ftk_status records_parts_check(struct records_txn *state, const struct dict_container *container,
                               const struct extension_check_calls *calls,
                               void (*fault)(void *context), void *context);

/* records.c: the steps of a change, for records_patch.c and records_upsert.c. */
struct records_edits {
    const kiln_edit *edits;
    size_t count;
};
/* restored NULL: it gets the defaults and the next version.  Else it gets no defaults, and this
 * version unless that is 0. */
ftk_status records_add(struct records_txn *state, kiln_container container,
                       const struct kiln_record *record, uint64_t *restored, uint64_t *id_inout);
/* Before ids are taken: flush full buffers, and make the container's gather known. */
ftk_status records_append_begin(struct records_txn *state, const struct dict_container *container);
/* Before the record with the highest id is deleted: store that id in row 0. */
ftk_status records_high_keep(struct records_txn *state, const struct dict_container *container);
/* Before a record changes: its head into state->record_old.  version: the one that it must have, or
 * 0.  errors: FTK_NOTFOUND, FTK_CONFLICT, FTK_STATE ... */
ftk_status records_old_read(struct records_txn *state, const struct dict_container *container,
                            uint64_t id, uint64_t version);
/* Begin a change of the container, and check a record as a write does.  *record_inout becomes the
 * form that is stored. */
ftk_status records_prepare(struct records_txn *state, const struct dict_container *container,
                           uint64_t id, const struct kiln_record **record_inout);
/* After records_old_read: this record takes its place, in the indexes too. */
ftk_status records_replace(struct records_txn *state, const struct dict_container *container,
                           uint64_t id, const struct kiln_record *record, uint64_t version);
/* Gather what changes from state->scan_old to state->scan, in the indexes that the edits touch, or
 * with NULL in all.  records_indexes_end follows in any case, with the status of this call and of
 * the write: it drops the changes after an error, which it returns. */
ftk_status records_indexes_begin(struct records_txn *state, const struct dict_container *container,
                                 uint64_t id, const struct records_edits *edits);
ftk_status records_indexes_end(struct records_txn *state, const struct dict_container *container,
                               ftk_status rc);
/* records_patch.c: false when they cannot change the index's entries, nor offend it. */
bool records_edits_touch(const struct records_edits *edits, const struct dict_index *index);

/* records_feed.c, for a container whose gather has a feed. */
/* Stage a change, of which the caller sets the type, id and version.  state->record_old has what it
 * replaces.  feed_hooks.keep follows once it is made. */
ftk_status records_feed_stage(struct records_txn *state, const struct dict_container *container,
                              struct feed_record change, const struct kiln_record *record);
/* Inside a statement, with nothing gathered: record a delete of each record. */
ftk_status records_feed_clear(struct records_txn *state, const struct dict_container *container);

/* After a call that begins a change of the container. */
static inline bool
records_feeds(const struct records_txn *state, const struct dict_container *container)
{
    return FTK_UNLIKELY(state->gathers[container->position].feed != KILN_FEED_OFF);
}

/* Invariant 1 of records_rules.h, for the change that has begun. */
static inline bool
records_is_admitted(const struct records_txn *state)
{
    return state->rules.is_exempt || state->rules.admitted == state->changes;
}

/* records_any.c */
/* Before a record of the container is added or changed.  errors: FTK_CONSTRAINT. */
ftk_status records_computed_check(struct records_txn *state, kiln_container container);
/* After state->scan has found the record unusual.  *record_inout becomes state->record_boxed if its
 * boxes are not those that the dictionary requires.  A mark raises the dictionary's format. */
ftk_status records_storable(struct records_txn *state, const struct kiln_record **record_inout);
/* If a stale member (records_any.c) begins at item `first`, the field that its name now has.
 * Otherwise 0. */
kiln_field records_marks_successor(const struct dict *dict, kiln_container container,
                                   const struct kiln_record *record, uint32_t first);
/* Remove each stale array whose name has got another member in the same group. */
void records_marks_prune(const struct dict *dict, kiln_container container,
                         struct kiln_record *record);

/* records_versions.c */
/* errors: FTK_STATE (the version is not 0, and the container keeps none). */
ftk_status records_version_allowed(const struct dict_container *container, uint64_t version);
/* The one behind this; 0 where none are kept.  errors: FTK_NOSPACE. */
ftk_status records_version_next(const struct dict_container *container, uint64_t version,
                                uint64_t *next_out);
/* The highest version of a deleted record; before a record with this version is deleted. */
ftk_status records_version_gone(struct records_txn *state, const struct dict_container *container,
                                uint64_t *version_out);
ftk_status records_version_gone_set(struct records_txn *state,
                                    const struct dict_container *container, uint64_t version);
ftk_status records_version_retire(struct records_txn *state, const struct dict_container *container,
                                  uint64_t version);
/* *record_inout becomes state->record_new when it lacks one of the container's defaults. */
ftk_status records_defaults_add(struct records_txn *state, const struct dict_container *container,
                                const struct kiln_record **record_inout);
/* In the drop of a container: its settings, its columns and its parts go. */
ftk_status records_settings_drop(struct records_txn *state, const struct dict_container *container);

/* Calls each for every record of a container (records_read.c).  The record is borrowed during the
 * call. */
ftk_status records_each(struct records_txn *state, const struct dict_container *container,
                        ftk_status (*each)(void *context, uint64_t id,
                                           const struct kiln_record *record),
                        void *context);

/* The container's gathered records, whose ids are above all in its collection; NULL: none. */
const struct record_gather *records_gathered(const struct records_txn *state,
                                             const struct dict_container *container);
/* Of these, the least that is not below *id_inout; record may be NULL.  errors: FTK_NOTFOUND, and
 * as records_read. */
ftk_status records_read_gathered(struct records_txn *state, const struct dict_container *container,
                                 uint64_t *id_inout, struct kiln_record *record);

/* The cursor's present record; record may be NULL.  errors: as records_read. */
ftk_status records_cursor_read(struct records_txn *state, const struct dict_container *container,
                               kiln_cursor *cursor, uint64_t *id_out, struct kiln_record *record);
/* The container's highest id, when the last commit knew it and this transaction has not changed
 * it. */
bool records_high_recall(const struct records_txn *state, kiln_container container,
                         struct record_gather *gather);
/* What row 0 of the container holds, 0 if it has none, where a writer knows it without a read. */
bool records_kept_recall(const struct records_txn *state, const struct dict_container *container,
                         uint64_t *kept_out);
/* Before ids are given: so that records_forget can note those given, and floor.  errors:
 * FTK_NOMEM. */
ftk_status records_given_learn(struct records_txn *state, kiln_container container,
                               struct record_gather *gather);
/* Of the holder of the writer's turn: the least number of this kind that was never taken. */
uint32_t *records_numbers(struct records_txn *state, int kind);
/* Likewise of the holder of the writer lock. */
struct records_rules_db *records_rules_db_of(const struct records_txn *state);
/* Is the container's row 0 well-formed?  errors: FTK_CORRUPT. */
ftk_status records_high_check(struct records_txn *state, const struct dict_container *container);

/* index_whole.c: a record and its values by their part of the key of an index. */
struct whole_value;
struct index_whole {
    struct kiln_record record;
    kiln_container container;
    uint64_t id; /* 0: none was read */
    kiln_index index;
    uint64_t snapshot_id, changes; /* of the transaction when it was read */
    struct index_scan scan;
    struct whole_value *values;               /* part by part */
    uint32_t first[KILN_INDEX_PARTS_MAX + 1]; /* of each part in values */
    uint32_t from[KILN_INDEX_PARTS_MAX], to[KILN_INDEX_PARTS_MAX], at[KILN_INDEX_PARTS_MAX];
};
void index_whole_release(struct index_whole *whole);
/* Costs nothing when it holds the record as it is.  errors: FTK_NOTFOUND (no such record),
 * FTK_CORRUPT (no index of its container) ... */
ftk_status index_whole_read(struct index_whole *whole, struct records_txn *state,
                            const struct dict_index *index, kiln_container container, uint64_t id);
/* The combinations whose key, without container and id, is `values`; false: none, or no further. */
bool index_whole_first(struct index_whole *whole, const struct dict_index *index, kiln_slice values,
                       struct index_combination *combination);
bool index_whole_next(struct index_whole *whole, const struct dict_index *index, kiln_slice values,
                      struct index_combination *combination);

/* index_flush.c: apply one batch to its index and empty it.  Whether a unique index is still
 * unique is another question: index_suspects_judge. */
ftk_status index_flush(struct records_txn *state, const struct dict_index *index,
                       struct index_batch *batch);

/* index_tally.c: the same for the changes of whole records.  An exact count stays exact. */
ftk_status index_flush_tallied(struct records_txn *state, const struct dict_index *index,
                               struct index_batch *batch);

/* index_renew.c */
/* Inside of a definition, which it ends: change the row of an index. */
ftk_status dict_index_replace(struct records_txn *state, const struct dict_index *model);
/* Inside of a definition: give the model an empty collection and the transforms of this process.
 * If `builds`, a task fills it; otherwise the model is ready, and the caller fills it. */
ftk_status index_entries_discard(struct records_txn *state, struct dict_index *model, bool builds);
/* Discard the entries and build it again, with the transforms of this process.  A definition. */
ftk_status index_restart(struct records_txn *state, const struct dict_index *index);
/* Restart all outdated indexes. */
ftk_status indexes_renew(struct records_txn *state);
bool indexes_may_need_work(kiln_txn *read_txn);
/* The error for an index whose keys are not current, or that is index_plan.refusing. */
ftk_status index_stale_fail(const struct dict_index *index);

/* Before a record of the plan changes.  A delete cannot offend a unique index. */
static inline ftk_status
index_plan_admits(const struct index_plan *plan, bool deletes)
{
    if (FTK_LIKELY(plan->refusing == NULL) ||
        (deletes && plan->refusing->keys == DICT_KEYS_CURRENT))
        return FTK_OK;
    return index_stale_fail(plan->refusing);
}

/* index_unique.c */
/* Have two entries these values, as far as the key holds them? */
ftk_status index_unique_shared(struct records_txn *state, const struct dict_index *index,
                               kiln_cursor *cursor, kiln_slice values, bool *shared_out);
/* Have two records these values, in whole?  ids_out: theirs.  truncated: the values are. */
ftk_status index_unique_judge(struct records_txn *state, const struct dict_index *index,
                              kiln_cursor *cursor, kiln_slice values, bool truncated,
                              uint64_t ids_out[2], bool *conflict_out);
/* Calls `each` for every duplicate.  With NULL it fails at the first, and polls for interrupts. */
ftk_status index_unique_walk(struct records_txn *state, const struct dict_index *index,
                             ftk_status (*each)(void *context, const uint64_t ids[2]),
                             void *context);
ftk_status index_conflict_fail(const struct dict_index *index, const uint64_t ids[2]);

/* index_suspects.c */
/* The puts of a batch have been applied: remember the values that another entry has too. */
ftk_status index_unique_note(struct records_txn *state, const struct dict_index *index,
                             const struct index_batch *batch, const struct ftk_sort_item *order,
                             uint32_t count);
/* What was put since the last judgement is unique now, in this index or in all.  errors: FTK_EXISTS
 * (and the transaction may go on and mend it). */
ftk_status index_suspects_judge(struct records_txn *state, const struct dict_index *index);
ftk_status records_unique_judge(struct records_txn *state);
void index_suspects_release(struct records_txn *state);
/* Before a savepoint is set, a definition's too. */
void index_suspects_settle(struct records_txn *state);
/* After a rollback that leaves so many savepoints; needs no memory. */
void index_suspects_rollback(struct records_txn *state, uint32_t depth);

void records_remember(struct records_txn *state);
ftk_status records_state_new(kiln_txn *txn, void **slot);
ftk_status records_dict_find(struct records_txn *state);
/* Before every commit that may have changed the dictionary: who sees it need not load it. */
void records_dict_keep(struct records_txn *state);
/* After a rollback it is this again; NULL: not known.  owner: moved. */
void records_dict_restore(struct records_txn *state, struct dict *dict);
/* Before a savepoint is set: remember the dictionary.  errors: FTK_NOMEM. */
ftk_status records_scope_begin(struct records_txn *state);
/* After a rollback that leaves so many savepoints: it is there again. */
void records_scope_rollback(struct records_txn *state, uint32_t depth);
void records_scopes_end(struct records_txn *state);
ftk_status records_positions_room(struct records_txn *state);

/* The calls of db_extension_records: see engine/db/extension.h. */
ftk_status records_before_commit(kiln_txn *txn);
ftk_status records_savepoint(kiln_txn *txn);
void records_rollback(kiln_txn *txn);
void records_txn_end(kiln_txn *txn);
void records_db_end(void *state);
void records_db_forget(void *state);

#endif
