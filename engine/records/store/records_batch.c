/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_batch.c -- prepares a batch: records_batch.h. */
#include "engine/records/codec/record_edit.h"
#include "engine/records/store/records_batch_internal.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"

/* Of bodies.  Further records are deferred, so that offsets fit 32 bits. */
enum { PREPARED_BYTES_MAX = 64 << 20, PREPARED_COUNT_MAX = 1 << 20 };

struct records_scratch {
    struct prepared_scratch *prepared;
    struct ftk_buffer slices;
};

void
records_scratch_free(struct records_scratch *scratch)
{
    if (scratch == NULL)
        return;
    prepared_scratch_free(scratch->prepared);
    ftk_buffer_release(&scratch->slices);
    ftk_free(scratch);
}

void
records_batch_free(struct records_batch *batch)
{
    if (batch == NULL)
        return;
    for (uint32_t u = 0; batch->plan != NULL && u < batch->plan->indexes->use_count; u++) {
        index_batch_release(&batch->keys[u]);
        index_sorter_release(&batch->indexes[u].sorter);
        prepared_puts_free(batch->indexes[u].puts);
    }
    records_plan_release(batch->plan);
    batch->records.count = batch->records.bodies_bytes = 0;
    record_gather_release(&batch->records);
    prepared_puts_free(batch->puts);
    ftk_buffer_release(&batch->deferred);
    index_scan_release(&batch->scan);
    ftk_free(batch->keys);
    ftk_free(batch->indexes);
    ftk_free(batch);
}

ftk_status
records_batch_reset(struct records_batch **batch_inout, struct records_plan *plan,
                    uint64_t first_id, bool alone)
{
    struct records_batch *batch = *batch_inout;
    ftk_status rc = FTK_OK;

    if (batch == NULL || batch->plan != plan) {
        records_batch_free(batch);
        batch = NULL;
        FTK_TRY(FTK_NEW(&batch));
        FTK_TRY(FTK_NEW_ARRAY(&batch->keys, plan->indexes->use_count + 1));
        FTK_TRY(FTK_NEW_ARRAY(&batch->indexes, plan->indexes->use_count + 1));
        batch->plan = plan;
        plan->references++;
    }
    batch->first_id = first_id;
    batch->unsorted = plan->unsorted;
    batch->alone = alone;
    batch->finished = false;
    batch->records.high = batch->records.count = batch->records.bodies_bytes = 0;
    ftk_buffer_clear(&batch->deferred);
    for (uint32_t u = 0; u < plan->indexes->use_count; u++)
        index_batch_clear(&batch->keys[u]);
out:
    *batch_inout = batch;
    return rc;
}

size_t
records_batch_bytes(const struct records_batch *batch)
{
    enum { COPIES = 3, ENTRY_BYTES = 80 }; /* the buffer, the log and the leaves; their arrays */
    size_t bytes = batch->records.bodies_capacity, entries = batch->records.capacity;

    for (uint32_t u = 0; u < batch->plan->indexes->use_count; u++) {
        bytes += batch->keys[u].keys_capacity;
        entries += batch->keys[u].capacity;
    }
    return sizeof(*batch) + COPIES * bytes + ENTRY_BYTES * entries + batch->deferred.capacity;
}

/* ---- adding ---------------------------------------------------------------------------------- */

static ftk_status
defer(struct records_batch *batch, const struct kiln_record *record, uint64_t id)
{
    const struct deferred_record head = {id, record->body_bytes, record->item_count,
                                         record->marked};
    uint8_t *to = ftk_buffer_reserve(&batch->deferred, deferred_bytes(&head));

    if (to == NULL)
        return ftk_buffer_status(&batch->deferred);
    to = ftk_short_copy(to, &head, sizeof(head));
    to = ftk_short_copy(to, record->items, record->item_count * sizeof(*record->items));
    ftk_short_copy(to, record->body, record->body_bytes);
    batch->deferred.size += deferred_bytes(&head);
    return FTK_OK;
}

static bool
is_storable(const struct dict *dict, const struct kiln_record *record)
{
    for (uint32_t i = 0; i < record->item_count; i++)
        if (!record_item_is_storable(&dict->types, &record->items[i]))
            return false;
    return true;
}

/* The checks of an ordinary add, where they change nothing.  It leaves the record's scan. */
static bool
needs_no_writer(struct records_batch *batch, const struct kiln_record *record)
{
    const struct records_plan *plan = batch->plan;
    const struct column_list *columns = plan->container->columns;

    if (plan->rules != NULL && !records_fit_columns(plan->rules, record))
        return false;
    return plan->form != NULL && record->body_bytes <= RECORDS_WHOLE_BYTES_MAX &&
           dict_record_scope_check(plan->dict, plan->container->number, record) == FTK_OK &&
           index_scan(&batch->scan, plan->dict, plan->indexes, record) == FTK_OK &&
           (!batch->scan.unusual || is_storable(plan->dict, record)) &&
           (columns == NULL || column_list_covers(plan->dict, columns, record));
}

/* A small record can have thousands of keys, so a batch takes no more of them than a transaction
 * buffers.  The run adds only to allocated space, and so can at most double each amount. */
static bool
is_full(const struct records_batch *batch)
{
    size_t keys_bytes = 0;

    for (uint32_t u = 0; u < batch->plan->indexes->use_count; u++)
        keys_bytes += index_batch_bytes(&batch->keys[u]);
    return keys_bytes >= RECORDS_PENDING_BYTES_MAX ||
           batch->records.bodies_bytes >= PREPARED_BYTES_MAX ||
           batch->records.count >= PREPARED_COUNT_MAX;
}

/* False: nothing has changed. */
static bool
prepare(struct records_batch *batch, const struct kiln_record *record, uint64_t id)
{
    const struct index_plan *indexes = batch->plan->indexes;
    struct record_gather *records = &batch->records;

    if (is_full(batch) || !needs_no_writer(batch, record) ||
        record_gather_grow(records, record->body_bytes) != FTK_OK)
        return false;
    for (uint32_t u = 0; u < indexes->use_count; u++) {
        index_batch_mark(&batch->keys[u]);
        if (index_keys_push(&batch->keys[u], &batch->scan, &indexes->uses[u],
                            batch->plan->container->number, id, 0) == FTK_OK)
            continue;
        for (uint32_t pushed = 0; pushed <= u; pushed++)
            index_batch_cut(&batch->keys[pushed]);
        return false;
    }
    record_gather_append(records, id, record);
    records_run_teach(&batch->run,
                      &(struct records_lesson){batch->plan->dict, indexes, &batch->scan, records,
                                               batch->keys, .by_use = true});
    return true;
}

bool
records_batch_prepare(struct records_batch *batch, const kiln_record *record, uint64_t id)
{
    const uint64_t guess = id != 0 ? id : batch->first_id + batch->records.count;

    if (batch->records.count == 0)
        batch->generates = id == 0;
    return FTK_LIKELY(batch->deferred.size == 0 && batch->generates == (id == 0) &&
                      guess > batch->records.high) &&
           (records_run_append(&batch->run, record, guess) || prepare(batch, record, guess));
}

ftk_status
records_batch_add(struct records_batch *batch, const kiln_record *record, uint64_t id)
{
    if (FTK_UNLIKELY(record == NULL || record->depth != 0))
        return record_closed_check(record);
    return records_batch_prepare(batch, record, id) ? FTK_OK : defer(batch, record, id);
}

/* ---- finishing ------------------------------------------------------------------------------- */

/* An id's encoding may change its length, so the keys are copied. */
static ftk_status
keys_renumber(struct index_batch *keys, const struct dict_index *index, uint64_t shift)
{
    enum { ID_BYTES_MAX = 9 };
    const size_t capacity = keys->keys_bytes + (size_t)keys->count * ID_BYTES_MAX + KILN_KEY_MAX;
    uint8_t *bytes = NULL, *to;
    const ftk_status rc = capacity <= UINT32_MAX ? ftk_alloc(capacity, (void **)&bytes)
                                                 : FTK_ANSWER(FTK_NOMEM, "too many index keys");

    if (rc != FTK_OK)
        return rc;
    to = bytes;
    for (uint32_t i = 0; i < keys->count; i++) {
        struct index_change *change = &keys->changes[i];
        const uint8_t *key = keys->keys + change->offset;
        kiln_container container = 0;
        uint64_t id = 0;

        (void)index_suffix_get(index, key + change->values_bytes, key + change->key_bytes,
                               &container, &id);
        change->offset = (uint32_t)(to - bytes);
        to = index_suffix_put(ftk_short_copy(to, key, change->values_bytes), index, container,
                              id + shift);
        change->key_bytes = (uint32_t)(to - bytes) - change->offset;
    }
    ftk_free(keys->keys);
    keys->keys = bytes;
    keys->keys_bytes = (size_t)(to - bytes);
    keys->keys_capacity = capacity;
    return FTK_OK;
}

static ftk_status
renumber(struct records_batch *batch, uint64_t first_id)
{
    const struct index_plan *indexes = batch->plan->indexes;
    struct record_gather *records = &batch->records;
    ftk_status rc = FTK_OK;

    if (first_id == 0 || first_id > UINT64_MAX - records->count)
        return FTK_ANSWER(FTK_NOSPACE, "the ids are nearly used up");
    for (uint32_t u = 0; u < indexes->use_count; u++)
        FTK_TRY(keys_renumber(&batch->keys[u], indexes->uses[u].index, first_id - batch->first_id));
    for (uint32_t i = 0; i < records->count; i++)
        ftk_put_be64(&records->keys[i], first_id + i);
    records->high = first_id + records->count - 1;
    batch->first_id = first_id;
out:
    return rc;
}

static ftk_status
slices_reserve(struct records_scratch *scratch, size_t count, kiln_slice **slices_out)
{
    ftk_buffer_clear(&scratch->slices);
    *slices_out = (void *)ftk_buffer_reserve(&scratch->slices, (count + 1) * sizeof(kiln_slice));
    return ftk_buffer_status(&scratch->slices);
}

static ftk_status
index_finish(struct records_batch *batch, uint32_t u, struct records_scratch *scratch)
{
    struct index_batch *keys = &batch->keys[u];
    struct batch_index *index = &batch->indexes[u];
    const bool is_unique = (batch->plan->indexes->uses[u].index->flags & KILN_UNIQUE) != 0;
    const bool takes_unsorted = !is_unique && (batch->unsorted >> u % 64 & 1) != 0;
    kiln_slice *slices, last = {"", 0};
    uint32_t ascending = 0;
    ftk_status rc;

    keys->puts = NULL;
    keys->order = NULL;
    FTK_TRY(slices_reserve(scratch, keys->count, &slices));
    for (; ascending < keys->count; ascending++) {
        const struct index_change *change = &keys->changes[ascending];
        const kiln_slice key = {keys->keys + change->offset, change->key_bytes};

        if (!ftk_short_below(last.data, last.size, key.data, key.size))
            break;
        slices[ascending] = last = key;
    }
    if (ascending == keys->count && ascending > 0) {
        FTK_TRY(prepared_puts_make(batch->plan->index_forms[u],
                                   &(struct extension_batch){slices, .count = ascending},
                                   &scratch->prepared, &index->puts));
        keys->puts = index->puts;
    }
    if (keys->puts != NULL ? is_unique : batch->alone && !takes_unsorted)
        rc = index_sort(&index->sorter, keys, &keys->order, &keys->order_count);
out:
    return rc;
}

static ftk_status
finish(struct records_batch *batch, uint64_t first_id, struct records_scratch **scratch_inout)
{
    struct extension_batch puts;
    kiln_slice *slices;
    ftk_status rc;

    if (*scratch_inout == NULL)
        FTK_TRY(FTK_NEW(scratch_inout));
    if (batch->generates && first_id != batch->first_id)
        FTK_TRY(renumber(batch, first_id));
    FTK_TRY(slices_reserve(*scratch_inout, (size_t)2 * batch->records.count, &slices));
    puts = record_gather_puts(&batch->records, slices, slices + batch->records.count);
    FTK_TRY(
        prepared_puts_make(batch->plan->form, &puts, &(*scratch_inout)->prepared, &batch->puts));
    for (uint32_t u = 0; u < batch->plan->indexes->use_count; u++)
        FTK_TRY(index_finish(batch, u, *scratch_inout));
out:
    return rc;
}

void
records_batch_finish(struct records_batch *batch, uint64_t first_id,
                     struct records_scratch **scratch_inout)
{
    batch->finished = batch->records.count > 0 && finish(batch, first_id, scratch_inout) == FTK_OK;
}
