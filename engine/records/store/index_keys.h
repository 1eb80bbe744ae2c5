/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/index_keys.h -- from a record to its index keys, and batches of index
 * changes.
 *
 * A record is scanned once for all indexes of its container (index_scan); then each index gives its
 * keys, one for each combination of the values of its parts (index_keys_push).
 */
#ifndef ENGINE_INDEX_KEYS_H
#define ENGINE_INDEX_KEYS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/records/dict/dict.h"
#include "engine/records/store/index_traits.h"
#include "ftk/key_sort.h"

/* The values of one slot of a plan: items of the record. */
struct index_slot {
    uint32_t first, last; /* items */
    uint32_t count;
};

struct index_scan {
    const struct kiln_record *record; /* the one scanned, which is borrowed; or `view` */
    struct index_slot *slots;         /* slots[0] is not used */
    uint32_t slot_capacity;
    uint32_t filled; /* slots that have a value of the record itself */
    bool repeats;    /* some slot may have more than one value */
    bool unusual;    /* the record has a mark, a box or a KILN_ANY field */
    uint32_t *next;  /* by item: the next value of its slot; valid where count > 1 */
    uint32_t next_capacity;
    struct kiln_record view;      /* if the plan has transforms (index_derive.c) */
    struct ftk_buffer view_bytes; /* its body */
};
void index_scan_release(struct index_scan *scan);

/*
 * Compare the record's types with the dictionary and find the values that the plan asks for.
 * errors: FTK_CONSTRAINT (unknown field, another type, a required field is missing), FTK_NOMEM.
 */
ftk_status index_scan(struct index_scan *scan, const struct dict *dict,
                      const struct index_plan *plan, const struct kiln_record *record);
/* The same of a record that is stored: it may lack what an index requires that is not ready. */
ftk_status index_scan_stored(struct index_scan *scan, const struct dict *dict,
                             const struct index_plan *plan, const struct kiln_record *record);

/* Its two halves, for a record that is not all there: without required fields, and these for one
 * index. */
ftk_status index_scan_values(struct index_scan *scan, const struct dict *dict,
                             const struct index_plan *plan, const struct kiln_record *record);
ftk_status index_required_check(const struct index_scan *scan, const struct dict *dict,
                                const struct index_plan_use *use);

/* index_derive.c: the end of a scan whose plan has transforms.  errors: FTK_NOMEM, FTK_TOOBIG. */
ftk_status index_scan_derive(struct index_scan *scan, const struct index_plan *plan);

/* ---- combinations ---------------------------------------------------------------------------- */

#define INDEX_NO_ITEM UINT32_MAX
/* Entries of one record in one index, at most. */
#define INDEX_COMBINATIONS_MAX 100000

/* One value for each part. */
struct index_combination {
    uint32_t items[KILN_INDEX_PARTS_MAX]; /* INDEX_NO_ITEM: missing */
};
/* false: there is none, or no further one.  A record has none if no part has a value.  In a total
 * index, it has none only if it does not satisfy the condition. */
bool index_combination_first(const struct index_scan *scan, const struct index_plan_use *use,
                             struct index_combination *combination);
bool index_combination_next(const struct index_scan *scan, const struct index_plan_use *use,
                            struct index_combination *combination);

enum {
    INDEX_CHANGE_DELETE = 1,
    INDEX_CHANGE_MISSING = 2,
    INDEX_CHANGE_TRUNCATED = 4,
    INDEX_CHANGE_PRESENT = 8, /* a put of a key that the index already has */
    INDEX_CHANGE_FRESH = 16   /* during a flush: a put whose values no other key has */
};

/*
 * The key of a combination without container and id.  *flags_inout: INDEX_CHANGE_MISSING and
 * INDEX_CHANGE_TRUNCATED are added.  shapes: `to` has room for KILN_KEY_MAX.
 */
uint8_t *index_values_put(uint8_t *to, const struct kiln_record *record,
                          const struct dict_index *index,
                          const struct index_combination *combination, unsigned *flags_inout);
/* One part of it; item may be INDEX_NO_ITEM. */
uint8_t *index_value_put(uint8_t *to, const struct kiln_record *record,
                         const struct dict_index *index, uint32_t part_number, uint32_t item);
/* Container (when the index is over all) and id after the values. */
uint8_t *index_suffix_put(uint8_t *to, const struct dict_index *index, uint32_t container,
                          uint64_t id);

/* The values of a key: how many bytes, and INDEX_CHANGE_MISSING, INDEX_CHANGE_TRUNCATED.
 * errors: FTK_CORRUPT. */
ftk_status index_values_get(const struct dict_index *index, const uint8_t *key, size_t key_bytes,
                            size_t *values_bytes_out, unsigned *flags_out);
/* Read container and id back.  errors: FTK_CORRUPT. */
ftk_status index_suffix_get(const struct dict_index *index, const uint8_t *suffix,
                            const uint8_t *end, kiln_container *container_out, uint64_t *id_out);

/* ---- batches --------------------------------------------------------------------------------- */

struct index_change {
    uint32_t offset; /* of the key in keys */
    uint32_t key_bytes;
    uint32_t values_bytes; /* of the key: without container and id */
    uint32_t flags;        /* INDEX_CHANGE_* */
};

/* Changes of one index, in the order they were made: of two changes to a key, the later counts. */
struct index_batch {
    uint8_t *keys;
    size_t keys_bytes, keys_capacity;
    struct index_change *changes;
    uint32_t count, capacity;
    uint32_t mark_count; /* see index_batch_mark */
    size_t mark_bytes;
    struct index_traits traits;        /* of the records whose keys were pushed to be put */
    struct index_traits traits_stored; /* the cache of index_traits_add */
    uint64_t *slots; /* a hash table of the first hashed_count changes: search/records_probe.c */
    uint32_t slot_count, hashed_count;
    bool used;          /* its position is in batches_used of records_txn */
    bool flush_begun;   /* index_tally.c has set the next two */
    bool entries_exact; /* entries_before is no estimate */
    uint64_t entries_before;
    /* What another thread has prepared for the flush (records_batch.h), or NULL.  With `puts`, a
     * flush that has failed cannot be repeated. */
    const struct prepared_puts *puts;  /* all changes, which are ascending puts */
    const struct ftk_sort_item *order; /* of index_sort */
    uint32_t order_count;
};
void index_batch_release(struct index_batch *batch);
void index_batch_clear(struct index_batch *batch);
/* Remember the end; index_batch_cut drops what was added after. */
static inline void
index_batch_mark(struct index_batch *batch)
{
    batch->mark_bytes = batch->keys_bytes;
    batch->mark_count = batch->count;
}
void index_batch_cut(struct index_batch *batch);

/* Add the keys of the scanned record.  flags: 0 or INDEX_CHANGE_DELETE.
 * errors: FTK_NOMEM, FTK_TOOBIG (combinations). */
ftk_status index_keys_push(struct index_batch *batch, const struct index_scan *scan,
                           const struct index_plan_use *use, uint32_t container, uint64_t id,
                           uint32_t flags);
/* The same for the entries that a stored record may have.  One with too many combinations has none
 * in an index that is not ready: it is older than the index, and fails the build that meets it. */
ftk_status index_keys_push_stored(struct index_batch *batch, const struct index_scan *scan,
                                  const struct index_plan_use *use, uint32_t container, uint64_t id,
                                  uint32_t flags);
/* Add one change, as it stands in another batch. */
ftk_status index_batch_copy(struct index_batch *batch, const struct index_batch *from,
                            const struct index_change *change, uint32_t flags);

/* Likewise all changes, or after an error none. */
ftk_status index_batch_append(struct index_batch *batch, const struct index_batch *from);
/* Likewise its values alone. */
ftk_status index_batch_values(struct index_batch *batch, const struct index_batch *from,
                              const struct index_change *change);

/*
 * Sort: *order_out = the changes, ascending by key, of equal keys only the last made; *count_out of
 * them.  owner: *order_out is borrowed from sorter until its next use.
 */
struct index_sorter {
    struct ftk_sort_item *entries; /* 2 * room */
    uint32_t capacity;
};
/* What a change takes beside its key until it is applied: its order, and a key and a value for the
 * call.  Arrays grow by doubling, so what is allocated is up to twice what is used. */
enum {
    INDEX_CHANGE_BYTES =
        sizeof(struct index_change) + 2 * sizeof(struct ftk_sort_item) + 2 * sizeof(kiln_slice)
};
static inline size_t
index_batch_bytes(const struct index_batch *batch)
{
    return batch->keys_bytes + (size_t)batch->count * INDEX_CHANGE_BYTES;
}
/* The bytes of changes to sort at a time: as kiln_buffer_limit, but a small cache alone does not
 * lower it below 16 MiB.  Smaller batches would give even a small index layers. */
size_t index_sort_bytes_max(size_t wanted);
void index_sorter_release(struct index_sorter *sorter);
ftk_status index_sort(struct index_sorter *sorter, const struct index_batch *batch,
                      const struct ftk_sort_item **order_out, uint32_t *count_out);

#endif
