/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/records.c -- add, update, delete, get; records of a container in order of
 * id.
 *
 * New records with ids above all others are gathered and put in one batch; every other change goes
 * to the container at once.  Index changes are gathered always.  A call that fails leaves nothing
 * gathered of its record (marks).
 */
#include <string.h>

#include "engine/records/codec/record_edit.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/records_state.h"
#include "ftk/bytes_short.h"
#include "ftk/mem.h"

/* ---- the highest id -------------------------------------------------------------------------- */

static const uint8_t key_kept[8]; /* id 0: the highest id ever given out, when its record is gone */

static ftk_status
kept_read(struct records_txn *state, const struct dict_container *container, uint64_t *kept_out)
{
    struct extension_peek peek;
    const uint8_t *end;
    bool good = false;
    ftk_status rc;

    *kept_out = 0;
    rc = extension_peek(state->txn, container->coll, (kiln_slice){key_kept, sizeof(key_kept)},
                        &peek);
    if (rc == FTK_NOTFOUND)
        return FTK_OK;
    if (rc != FTK_OK && rc != FTK_TOOBIG)
        return rc;
    if (rc == FTK_OK) {
        end = (const uint8_t *)peek.value.data + peek.value.size;
        good = ftk_varint_get(peek.value.data, end, kept_out) == end && *kept_out != 0;
        extension_peek_end(state->txn, &peek);
    }
    if (!good)
        return FTK_FAIL(FTK_CORRUPT, "container '%s': malformed row 0", container->name);
    return FTK_OK;
}

ftk_status
records_high_check(struct records_txn *state, const struct dict_container *container)
{
    uint64_t kept;

    return kept_read(state, container, &kept);
}

/* As the collection has it, without what is gathered. */
static ftk_status
high_read(struct records_txn *state, const struct dict_container *container, uint64_t *kept_out,
          uint64_t *high_out)
{
    kiln_cursor *cursor = NULL;
    kiln_slice key;
    uint64_t last = 0;
    ftk_status rc;

    FTK_TRY(kept_read(state, container, kept_out));
    FTK_TRY(kiln_cursor_open(state->txn, container->coll, 0, &cursor));
    rc = kiln_cursor_last(cursor);
    if (rc == FTK_OK) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (key.size != 8) {
            rc = FTK_FAIL(FTK_CORRUPT, "container '%s': invalid key of %zu bytes", container->name,
                          key.size);
            goto out;
        }
        last = ftk_get_be64(key.data);
    } else if (rc != FTK_NOTFOUND) {
        goto out;
    }
    rc = FTK_OK;
    *high_out = last > *kept_out ? last : *kept_out;
    if (*high_out < container->filled_id) /* a rescue has lost the last records */
        *high_out = container->filled_id;
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
gather_learn(struct records_txn *state, const struct dict_container *container,
             struct record_gather *gather)
{
    ftk_status rc;

    FTK_TRY(records_given_learn(state, container->number, gather));
    if (records_high_recall(state, container->number, gather))
        goto out;
    FTK_TRY(high_read(state, container, &gather->kept, &gather->high));
    FTK_ASSERT(gather->count == 0);
    gather->known = true;
out:
    return rc;
}

/* ---- gather ---------------------------------------------------------------------------------- */

ftk_status
record_gather_grow(struct record_gather *gather, size_t body_bytes)
{
    size_t bodies_capacity = gather->bodies_capacity == 0 ? 1024 : gather->bodies_capacity;
    uint32_t capacity = gather->capacity == 0 ? 16 : gather->capacity * 2;
    void *memory;
    ftk_status rc = FTK_OK;

    while (bodies_capacity - gather->bodies_bytes < body_bytes)
        bodies_capacity *= 2;
    if (bodies_capacity != gather->bodies_capacity) {
        memory = gather->bodies;
        FTK_TRY(ftk_realloc(&memory, bodies_capacity));
        gather->bodies = memory;
        gather->bodies_capacity = (uint32_t)bodies_capacity;
    }
    if (gather->count == gather->capacity) {
        memory = gather->keys;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*gather->keys)));
        gather->keys = memory;
        memory = gather->ends;
        FTK_TRY(ftk_realloc(&memory, capacity * sizeof(*gather->ends)));
        gather->ends = memory;
        gather->capacity = capacity;
    }
    FTK_ASSERT(gather->count < gather->capacity);
    FTK_ASSERT(gather->bodies_capacity - gather->bodies_bytes >= body_bytes);
out:
    return rc;
}

static ftk_status
gather_add(struct records_txn *state, struct record_gather *gather, uint64_t id,
           const struct kiln_record *record, uint64_t version)
{
    size_t bytes_max = RECORD_MARKS_BYTES_MAX + record->body_bytes;
    uint32_t start = gather->bodies_bytes;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(gather->count == gather->capacity ||
                     gather->bodies_capacity - gather->bodies_bytes < bytes_max))
        rc = record_gather_grow(gather, bytes_max);
    if (rc != FTK_OK)
        return rc;
    FTK_ASSERT(gather->known && id > gather->high); /* so keys ascend */
    if (FTK_UNLIKELY(version != 0)) {
        const uint8_t *end =
            record_marks_put(gather->bodies + start, (struct record_stored){.version = version});

        gather->bodies_bytes = (uint32_t)(end - gather->bodies);
    }
    record_gather_append(gather, id, record);
    state->pending_bytes += gather->bodies_bytes - start + RECORDS_GATHERED_BYTES;
    return rc;
}

/* ---- index changes of one record ------------------------------------------------------------- */

static void
batches_mark(struct records_txn *state, const struct index_plan *plan)
{
    for (uint32_t i = 0; i < plan->use_count; i++)
        index_batch_mark(&state->batches[plan->uses[i].index->position]);
}

static void
batches_cut(struct records_txn *state, const struct index_plan *plan)
{
    for (uint32_t i = 0; i < plan->use_count; i++)
        index_batch_cut(&state->batches[plan->uses[i].index->position]);
}

static bool
batch_ascends(const struct index_batch *batch)
{
    for (uint32_t i = 1; i < batch->count; i++) {
        const struct index_change *change = &batch->changes[i], *before = change - 1;
        if (!ftk_short_below(batch->keys + before->offset, before->key_bytes,
                             batch->keys + change->offset, change->key_bytes))
            return false;
    }
    return true;
}

/* Apply the container's new records, and those of its batches whose keys ascend. */
FTK_NOINLINE ftk_status
sorted_flush(struct records_txn *state, const struct dict_container *container)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct record_gather *gather = &state->gathers[container->position];
    const size_t applied = gather->bodies_bytes + (size_t)gather->count * RECORDS_GATHERED_BYTES;
    ftk_status rc = records_flush_container(state, container);

    /* These records stay in the count, but no longer take any of a lowered limit. */
    if (rc == FTK_OK && state->pending_bytes_max + applied <= RECORDS_PENDING_BYTES_MAX)
        state->pending_bytes_max += applied;
    for (uint32_t u = 0; u < plan->use_count && rc == FTK_OK; u++) {
        const struct dict_index *index = plan->uses[u].index;
        struct index_batch *batch = &state->batches[index->position];
        if (index->container != container->number || !batch_ascends(batch))
            continue;
        state->entries_flushed += batch->count;
        rc = index_flush_tallied(state, index, batch);
    }
    return rc;
}

/* Before anything of the container is gathered: flush when much is.  Not after it: the call would
 * fail with its record gathered. */
static ftk_status
gather_begin(struct records_txn *state, const struct dict_container *container)
{
    struct record_gather *gather = &state->gathers[container->position];

    if (!gather->used || !gather->feed_known) {
        const ftk_status rc = feed_hooks.mode_read(state->txn, container->coll, &gather->feed);

        if (rc != FTK_OK)
            return rc;
        records_use(state, container);
        gather->feed_known = true;
    }
    state->changes++;
    if (gather->bodies_bytes >= RECORDS_GATHER_BYTES_MAX &&
        state->pending_bytes < state->pending_bytes_max)
        return sorted_flush(state, container);
    return FTK_UNLIKELY(state->pending_bytes >= state->pending_bytes_max) ? records_flush(state)
                                                                          : FTK_OK;
}

ftk_status
records_append_begin(struct records_txn *state, const struct dict_container *container)
{
    struct record_gather *gather = &state->gathers[container->position];
    const ftk_status rc = gather_begin(state, container);

    return rc != FTK_OK || gather->known ? rc : gather_learn(state, container, gather);
}

/* Count what was added since the mark. */
static void
batches_count(struct records_txn *state, const struct index_plan *plan)
{
    for (uint32_t i = 0; i < plan->use_count; i++) {
        const struct index_batch *batch = &state->batches[plan->uses[i].index->position];
        FTK_ASSERT(batch->keys_bytes >= batch->mark_bytes && batch->count >= batch->mark_count);
        state->pending_bytes += batch->keys_bytes - batch->mark_bytes +
                                (size_t)(batch->count - batch->mark_count) * INDEX_CHANGE_BYTES;
    }
}

/* All keys of the scanned record. */
FTK_INLINE ftk_status
batches_push(struct records_txn *state, const struct index_scan *scan,
             const struct dict_container *container, uint64_t id, uint32_t flags)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct index_plan_use *use = plan->uses;
    ftk_status rc = index_plan_admits(plan, flags == INDEX_CHANGE_DELETE);

    for (; use < plan->uses + plan->use_count && rc == FTK_OK; use++) {
        struct index_batch *batch = &state->batches[use->index->position];
        if (flags == INDEX_CHANGE_DELETE)
            rc = index_keys_push_stored(batch, scan, use, container->number, id, flags);
        else
            rc = index_keys_push(batch, scan, use, container->number, id, flags);
        if (rc == FTK_OK)
            rc = index_traits_add(state, use->index->number, &batch->traits, &batch->traits_stored);
    }
    return rc;
}

static int
change_compare(const struct index_batch *a, const struct ftk_sort_item *a_entry,
               const struct index_batch *b, const struct ftk_sort_item *b_entry)
{
    const struct index_change *left = &a->changes[a_entry->index];
    const struct index_change *right = &b->changes[b_entry->index];

    return ftk_bytes_compare(a->keys + left->offset, left->key_bytes, b->keys + right->offset,
                             right->key_bytes);
}

static bool
truncates(const struct index_batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++)
        if ((batch->changes[i].flags & INDEX_CHANGE_TRUNCATED) != 0)
            return true;
    return false;
}

/* Delete what is only in keys_old, insert what is only in keys_new.  A key with a truncated text is
 * put again: the rest of the text may have changed, and with it whether the values are unique. */
static ftk_status
difference_push(struct records_txn *state, struct index_batch *batch)
{
    const struct index_batch *old = &state->keys_old, *now = &state->keys_new;
    struct index_sorter sorter_old = {NULL, 0};
    const struct ftk_sort_item *olds, *news;
    uint32_t old_count, new_count, o = 0, n = 0;
    int order;
    ftk_status rc;

    if ((now->count == 0 || !truncates(now)) && old->keys_bytes == now->keys_bytes &&
        old->count == now->count &&
        (old->count == 0 || memcmp(old->keys, now->keys, old->keys_bytes) == 0))
        return FTK_OK;
    FTK_TRY(index_sort(&sorter_old, old, &olds, &old_count));
    FTK_TRY(index_sort(&state->sorter, now, &news, &new_count));
    while (o < old_count || n < new_count) {
        if (o == old_count || n == new_count)
            order = o == old_count ? 1 : -1;
        else
            order = change_compare(old, &olds[o], now, &news[n]);
        if (order < 0)
            FTK_TRY(
                index_batch_copy(batch, old, &old->changes[olds[o].index], INDEX_CHANGE_DELETE));
        else if (order > 0 || (now->changes[news[n].index].flags & INDEX_CHANGE_TRUNCATED) != 0)
            FTK_TRY(index_batch_copy(batch, now, &now->changes[news[n].index],
                                     order == 0 ? INDEX_CHANGE_PRESENT : 0));
        o += order <= 0;
        n += order >= 0;
    }
    FTK_ASSERT(o == old_count && n == new_count);
out:
    index_sorter_release(&sorter_old);
    return rc;
}

ftk_status
records_indexes_begin(struct records_txn *state, const struct dict_container *container,
                      uint64_t id, const struct records_edits *edits)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct index_plan_use *use;
    ftk_status rc = FTK_OK;

    batches_mark(state, plan);
    FTK_TRY(index_plan_admits(plan, false));
    for (use = plan->uses; use < plan->uses + plan->use_count; use++) {
        if (edits != NULL && !records_edits_touch(edits, use->index))
            continue;
        index_batch_clear(&state->keys_old);
        index_batch_clear(&state->keys_new);
        FTK_TRY(index_keys_push_stored(&state->keys_old, &state->scan_old, use,
                                           container->number, id, 0));
        FTK_TRY(index_keys_push(&state->keys_new, &state->scan, use, container->number, id, 0));
        FTK_TRY(index_traits_add(state, use->index->number, &state->keys_new.traits,
                                 &state->batches[use->index->position].traits_stored));
        FTK_TRY(difference_push(state, &state->batches[use->index->position]));
    }
out:
    return rc;
}

ftk_status
records_indexes_end(struct records_txn *state, const struct dict_container *container,
                    ftk_status rc)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);

    if (rc != FTK_OK) {
        batches_cut(state, plan);
        return rc;
    }
    state->pending_bytes += 16; /* index changes are gathered, be they of no bytes */
    batches_count(state, plan);
    return rc;
}

/* ---- add ------------------------------------------------------------------------------------- */

/* Check a record that is to be written, and find its values for the indexes in state->scan.
 * *record_inout becomes the form that is stored. */
FTK_INLINE ftk_status
record_scan(struct records_txn *state, const struct dict_container *container, uint64_t id,
            const struct kiln_record **record_inout)
{
    const struct dict *dict = state->dict;
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(dict->computed_count > 0))
        FTK_TRY(records_computed_check(state, container->number));
    FTK_TRY(index_scan(&state->scan, dict, dict_plan_of(dict, container), *record_inout));
    if (FTK_UNLIKELY(state->scan.unusual))
        FTK_TRY(records_storable(state, record_inout));
    rc = records_columns_cover(state, container, id, *record_inout);
out:
    return rc;
}

/* The record itself: gathered when it goes to the end. */
static ftk_status
add_body(struct records_txn *state, const struct dict_container *container,
         struct record_gather *gather, uint64_t id, const struct kiln_record *record,
         uint64_t version)
{
    size_t bytes = record->body_bytes;
    bool whole = bytes <= RECORDS_WHOLE_BYTES_MAX || !records_go_in_parts(state, container, record);
    ftk_status rc;

    FTK_ASSERT(records_is_admitted(state));
    if (id > gather->high && whole && bytes <= RECORDS_GATHER_BODY_MAX) {
        rc = gather_add(state, gather, id, record, version);
    } else {
        rc = records_flush_container(state, container);
        if (rc == FTK_OK)
            rc = records_write(state, container, id, record, NULL, version);
        state->pending_bytes += 16; /* index changes are gathered, be they of no bytes */
    }
    if (rc == FTK_OK && id > gather->high)
        gather->high = id;
    FTK_ASSERT(rc != FTK_OK || (id <= gather->high && state->pending_bytes > 0));
    return rc;
}

/* SQL gives a row its next version, so it cannot restore one. */
static ftk_status
add_admit(struct records_txn *state, const struct dict_container *container, uint64_t version,
          const struct kiln_record **record_inout, uint64_t *id_inout)
{
    kiln_row_write write = {KILN_ROW_INSERT, container->number, *id_inout, *record_inout};
    const ftk_status rc = records_admit(state, container, &write);

    *record_inout = write.record;
    *id_inout = write.id;
    if (rc == RECORDS_DIVERT && version != 0)
        return FTK_FAIL(FTK_CONSTRAINT,
                        "cannot restore a version into table %.64s, whose rules need SQL; pass "
                        "version 0, or copy the database with kiln_copy",
                        container->name);
    return rc;
}

/* The general path of records_add. */
static ftk_status
checked_add(struct records_txn *state, const struct dict_container *container,
            const struct records_attempt *attempt)
{
    const struct kiln_record *record = attempt->record;
    const uint64_t *restored = attempt->version_inout;
    struct record_gather *gather = &state->gathers[container->position];
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    uint64_t id = *attempt->id_inout, version = restored != NULL ? *restored : 0;
    ftk_status rc;

    FTK_TRY(gather_begin(state, container)); /* first: it may release state->record_new */
    if (FTK_UNLIKELY(container->defaults.size > 0) && restored == NULL)
        FTK_TRY(records_defaults_add(state, container, &record));
    if (FTK_UNLIKELY(state->dict->local_count > 0))
        FTK_TRY(dict_record_scope_check(state->dict, container->number, record));
    if (!gather->known)
        FTK_TRY(gather_learn(state, container, gather));
    FTK_TRY(add_admit(state, container, version, &record, &id));
    const uint64_t last = record_gather_last(gather);
    FTK_TRY(record_scan(state, container, id != 0 ? id : last + 1, &record));
    if (id == 0) {
        id = last;
        if (id == UINT64_MAX) {
            rc = FTK_FAIL(FTK_NOSPACE, "container '%s': all record ids are used", container->name);
            goto out;
        }
        id++;
        FTK_ASSERT(id > gather->high && id > gather->floor);
        gather->given = gather->floor = id; /* for good, whatever becomes of this call */
    }
    if (FTK_UNLIKELY(container->versions) && version == 0) {
        if (id <= gather->high) /* a record with this id may have been deleted */
            FTK_TRY(records_version_gone(state, container, &version));
        FTK_TRY(records_version_next(container, version, &version));
    }
    if (records_feeds(state, container))
        FTK_TRY(records_feed_stage(
            state, container,
            (struct feed_record){.type = KILN_CHANGE_INSERT, .id = id, .version = version},
            record));
    batches_mark(state, plan);
    rc = batches_push(state, &state->scan, container, id, 0);
    if (rc == FTK_OK)
        rc = add_body(state, container, gather, id, record, version);
    if (rc != FTK_OK) {
        batches_cut(state, plan);
        goto out;
    }
    if (records_feeds(state, container))
        feed_hooks.keep(state->txn);
    *attempt->id_inout = id;
    batches_count(state, plan);
    records_run_learn(state, container, record);
out:
    return rc;
}

ftk_status
records_add(struct records_txn *state, kiln_container container, const struct kiln_record *record,
            uint64_t *restored, uint64_t *id_inout)
{
    if ((restored == NULL || *restored == 0) && records_run_add(state, container, record, id_inout))
        return FTK_OK;
    return records_attempt(state, container,
                           (struct records_attempt){checked_add, record, id_inout, restored, NULL});
}

FTK_NOINLINE kiln_status
entered_add(kiln_txn *txn, kiln_container container, const kiln_record *record, uint64_t *id_inout)
{
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter_write(txn, &state));
    rc = records_attempt(state, container,
                         (struct records_attempt){checked_add, record, .id_inout = id_inout});
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_record_add(kiln_txn *txn, kiln_container container, const kiln_record *record,
                uint64_t *id_inout)
{
    const struct extension_txn seen = txn != NULL ? extension_txn(txn) : (struct extension_txn){0};
    struct records_txn *state = txn != NULL ? *seen.state : NULL;
    uint64_t id = 0;

    if (id_inout == NULL)
        id_inout = &id;
    /* A record with an open group has an item that no run knows. */
    if (state != NULL && record != NULL && state->snapshot_id == seen.snapshot_id &&
        extension_check_write(txn) == FTK_OK && records_run_add(state, container, record, id_inout))
        return KILN_OK;
    return entered_add(txn, container, record, id_inout);
}

/* ---- update, delete -------------------------------------------------------------------------- */

/* `known` is from kiln_record_get, or NULL. */
static ftk_status
old_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
         uint64_t version, const struct kiln_record *known)
{
    bool is_current =
        known != NULL && known->stored.changes == state->changes + 1 && !known->stored.in_parts;
    const struct record_gather *gather;
    ftk_status rc;

    FTK_TRY(records_version_allowed(container, version));
    FTK_TRY(gather_begin(state, container));
    gather = records_gathered(state, container);
    if (id == 0 || (gather != NULL && id > gather->high))
        FTK_TRY(records_absent_fail(container, id));
    if (gather != NULL && id >= ftk_get_be64(&gather->keys[0])) /* it changes in the collection */
        FTK_TRY(records_flush_container(state, container));
    rc = is_current ? (ftk_status)kiln_record_copy(&state->record_old, known)
                    : records_read_head(state, container, id, &state->record_old);
    if (rc == FTK_NOTFOUND)
        rc = records_absent_fail(container, id);
    if (rc == FTK_OK && version != 0 && version != state->record_old.stored.version)
        rc = FTK_FAIL(FTK_CONFLICT, "container '%s': record %llu has version %llu, not %llu",
                      container->name, (unsigned long long)id,
                      (unsigned long long)state->record_old.stored.version,
                      (unsigned long long)version);
out:
    return rc;
}

ftk_status
records_old_read(struct records_txn *state, const struct dict_container *container, uint64_t id,
                 uint64_t version)
{
    return old_read(state, container, id, version, NULL);
}

/* The next item at the top level that an index looks at; NULL: there is none. */
static const struct record_item *
indexed_next(const struct index_plan *plan, const struct kiln_record *record, uint32_t *at_inout)
{
    while (*at_inout < record->item_count) {
        const struct record_item *item = &record->items[(*at_inout)++];
        if (item->depth == 0 && index_plan_root_find(plan, item->field) != 0)
            return item;
    }
    return NULL;
}

/* Do unchanged values need no work for the indexes? */
static bool
keys_may_be_kept(const struct index_plan *plan, const struct kiln_record *old)
{
    if (old->stored.in_parts || plan->refusing != NULL)
        return false;
    for (uint32_t u = 0; u < plan->use_count; u++) /* such an index may refuse the old values */
        if (plan->uses[u].index->state != DICT_INDEX_READY)
            return false;
    return true;
}

/* Do the records have the same bytes in all fields that an index looks at? */
static bool
keys_are_kept(const struct index_plan *plan, const struct kiln_record *old,
              const struct kiln_record *record)
{
    if (!keys_may_be_kept(plan, old))
        return false;
    for (uint32_t old_at = 0, at = 0;;) {
        const struct record_item *a = indexed_next(plan, old, &old_at);
        const struct record_item *b = indexed_next(plan, record, &at);
        if (a == NULL || b == NULL)
            return a == b;
        if (a->field != b->field || a->type != b->type || a->bytes != b->bytes ||
            memcmp(old->body + a->offset, record->body + b->offset, a->bytes) != 0)
            return false;
    }
}

/* Do the records differ only in values that no index looks at?  Then what is true of the stored
 * one's fields, types and boxes needs no new check. */
static bool
are_alike(const struct index_plan *plan, const struct kiln_record *old,
          const struct kiln_record *record)
{
    if (old->item_count != record->item_count || record->marked || !keys_may_be_kept(plan, old))
        return false;
    for (uint32_t i = 0; i < record->item_count; i++) {
        const struct record_item *a = &old->items[i], *b = &record->items[i];

        if (memcmp(a, b, offsetof(struct record_item, offset)) != 0 ||
            (a->depth == 0 && index_plan_root_find(plan, a->field) != 0 &&
             (a->bytes != b->bytes || ftk_bytes_compare(old->body + a->offset, a->bytes,
                                                        record->body + b->offset, a->bytes) != 0)))
            return false;
    }
    return true;
}

/* The values of record_old into scan_old.  Its parts are read only if there is an index. */
static ftk_status
old_scan(struct records_txn *state, const struct dict_container *container, uint64_t id)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    ftk_status rc = FTK_OK;

    if (FTK_UNLIKELY(state->record_old.stored.directory_bytes > 0) && plan->use_count > 0)
        FTK_TRY(records_parts_read(state, container, id, &state->record_old));
    rc = index_scan_stored(&state->scan_old, state->dict, plan, &state->record_old);
out:
    return rc;
}

ftk_status
records_prepare(struct records_txn *state, const struct dict_container *container, uint64_t id,
                const struct kiln_record **record_inout)
{
    ftk_status rc;

    FTK_TRY(gather_begin(state, container));
    FTK_TRY(dict_record_scope_check(state->dict, container->number, *record_inout));
    rc = record_scan(state, container, id, record_inout);
out:
    return rc;
}

ftk_status
records_replace(struct records_txn *state, const struct dict_container *container, uint64_t id,
                const struct kiln_record *record, uint64_t version)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct kiln_record *old = &state->record_old;
    kiln_row_write write = {KILN_ROW_UPDATE, container->number, id, record};
    ftk_status rc = records_admit(state, container, &write);

    if (rc != FTK_OK)
        return rc;
    record = write.record;
    const bool is_alike = are_alike(plan, old, record);

    if (!is_alike) {
        FTK_TRY(dict_record_scope_check(state->dict, container->number, record));
        FTK_TRY(record_scan(state, container, id, &record));
    } else if (state->dict->computed_count > 0) {
        FTK_TRY(records_computed_check(state, container->number));
    }
    if (records_feeds(state, container) && !state->reindexes)
        FTK_TRY(records_feed_stage(
            state, container,
            (struct feed_record){.type = KILN_CHANGE_UPDATE, .id = id, .version = version},
            record));
    if (is_alike || keys_are_kept(plan, old, record)) {
        rc = records_write(state, container, id, record, &state->record_old.stored, version);
        goto out;
    }
    FTK_TRY(old_scan(state, container, id));
    rc = records_indexes_begin(state, container, id, NULL);
    if (rc == FTK_OK)
        rc = records_write(state, container, id, record, &state->record_old.stored, version);
    rc = records_indexes_end(state, container, rc);
out:
    if (rc == FTK_OK && records_feeds(state, container) && !state->reindexes)
        feed_hooks.keep(state->txn);
    return rc;
}

/* The context points to the record that the caller has read, or NULL. */
static ftk_status
update_run(struct records_txn *state, const struct dict_container *container,
           const struct records_attempt *attempt)
{
    const uint64_t id = *attempt->id_inout;
    uint64_t version = attempt->version_inout != NULL ? *attempt->version_inout : 0;
    ftk_status rc;

    FTK_TRY(old_read(state, container, id, version, *(const kiln_record **)attempt->context));
    FTK_TRY(records_version_next(container, state->record_old.stored.version, &version));
    FTK_TRY(records_replace(state, container, id, attempt->record, version));
    if (attempt->version_inout != NULL)
        *attempt->version_inout = version;
out:
    return rc;
}

static kiln_status
update(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_record *known,
       const kiln_record *record, uint64_t *version_inout)
{
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter_write(txn, &state));
    rc = records_attempt(
        state, container,
        (struct records_attempt){update_run, record, &id, version_inout, (void *)&known});
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_record_update_if(kiln_txn *txn, kiln_container container, uint64_t id,
                      const kiln_record *record, uint64_t *version_inout)
{
    return update(txn, container, id, NULL, record, version_inout);
}

kiln_status
kiln_record_update(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_record *record)
{
    return kiln_record_update_if(txn, container, id, record, NULL);
}

/* The record with the highest id goes: remember the id. */
static ftk_status
keep_high(struct records_txn *state, const struct dict_container *container,
          struct record_gather *gather)
{
    uint8_t value[FTK_VARINT_MAX];
    size_t value_bytes = (size_t)(ftk_varint_put(value, gather->high) - value);
    ftk_status rc;

    FTK_ASSERT(gather->known && gather->high != 0 && gather->kept < gather->high);
    extension_removes(state->txn, true);
    rc = extension_put(state->txn, container->coll, (kiln_slice){key_kept, sizeof(key_kept)},
                       (kiln_slice){value, value_bytes}, KILN_PUT_REPLACE);
    extension_removes(state->txn, false);
    if (rc == FTK_OK)
        gather->kept = gather->high;
    return rc;
}

ftk_status
records_high_keep(struct records_txn *state, const struct dict_container *container)
{
    struct record_gather *gather = &state->gathers[container->position];
    ftk_status rc;

    FTK_TRY(records_append_begin(state, container));
    if (gather->kept < gather->high)
        rc = keep_high(state, container, gather);
out:
    return rc;
}

static ftk_status
remove_record(struct records_txn *state, const struct dict_container *container, uint64_t id,
              uint64_t version, const struct kiln_record *known)
{
    struct record_gather *gather = &state->gathers[container->position];
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct record_stored *old = &state->record_old.stored;
    ftk_status rc;

    FTK_TRY(old_read(state, container, id, version, known));
    rc = records_admit(state, container,
                       &(kiln_row_write){KILN_ROW_DELETE, container->number, id, NULL});
    if (rc == RECORDS_DIVERT) {
        rc = records_enforce(state, NULL, NULL);
        goto out;
    }
    FTK_TRY(rc);
    FTK_TRY(old_scan(state, container, id));
    if (!gather->known)
        FTK_TRY(gather_learn(state, container, gather));
    if (id > gather->high) { /* the record was read */
        rc = FTK_FAIL(FTK_CORRUPT, "container '%s': record %llu is past the highest recorded id",
                      container->name, (unsigned long long)id);
        goto out;
    }
    if (id == gather->high && gather->kept != id)
        FTK_TRY(keep_high(state, container, gather));
    if (container->versions)
        FTK_TRY(records_version_retire(state, container, old->version));
    if (records_feeds(state, container))
        FTK_TRY(records_feed_stage(
            state, container, (struct feed_record){.type = KILN_CHANGE_DELETE, .id = id}, NULL));
    batches_mark(state, plan);
    rc = batches_push(state, &state->scan_old, container, id, INDEX_CHANGE_DELETE);
    if (rc == FTK_OK)
        rc = records_write(state, container, id, NULL, old, 0);
    rc = records_indexes_end(state, container, rc);
    if (rc == FTK_OK && records_feeds(state, container))
        feed_hooks.keep(state->txn);
out:
    return rc;
}

kiln_status
kiln_record_delete_if(kiln_txn *txn, kiln_container container, uint64_t id, uint64_t version)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(remove_record(state, found, id, version, NULL));
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_record_delete(kiln_txn *txn, kiln_container container, uint64_t id)
{
    return kiln_record_delete_if(txn, container, id, 0);
}

kiln_status
kiln_record_replace(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_record *old,
                    const kiln_record *record)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    if (record != NULL)
        return update(txn, container, id, old, record, NULL);
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(remove_record(state, found, id, 0, old));
out:
    return extension_change_answer(txn, rc);
}

/* ---- get, count ------------------------------------------------------------------------------ */

kiln_status
kiln_record_get(kiln_txn *txn, kiln_container container, uint64_t id, kiln_record *record)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    if (record == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "record is NULL"));
    kiln_record_clear(record);
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    rc = id == 0 ? FTK_ANSWER(FTK_NOTFOUND, "record id 0 is invalid")
                 : records_read(state, found, id, record);
    if (rc == FTK_NOTFOUND)
        rc = records_absent_fail(found, id);
    if (rc == FTK_OK)
        record->stored.changes = state->changes + 1;
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_container_count(kiln_txn *txn, kiln_container container, uint64_t *count_out)
{
    const struct dict_container *found;
    const struct record_gather *gather;
    struct records_txn *state;
    uint64_t kept;
    ftk_status rc;

    if (count_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "count_out is NULL"));
    *count_out = 0;
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    if (!records_kept_recall(state, found, &kept))
        FTK_TRY(kept_read(state, found, &kept));
    FTK_TRY(kiln_coll_count(txn, found->coll, count_out));
    if (kept != 0 && *count_out == 0)
        rc = FTK_FAIL(FTK_CORRUPT, "container '%s': row 0 is not counted", found->name);
    else if (kept != 0)
        *count_out -= 1;
    gather = records_gathered(state, found);
    if (rc == FTK_OK && gather != NULL)
        *count_out += gather->count;
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_container_id_last(kiln_txn *txn, kiln_container container, uint64_t *id_out)
{
    const struct dict_container *found;
    struct record_gather *gather;
    struct records_txn *state;
    uint64_t kept;
    ftk_status rc;

    if (id_out == NULL)
        return extension_answer(txn, FTK_FAIL(FTK_INVALID, "id_out is NULL"));
    *id_out = 0;
    FTK_TRY(records_enter(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    if (!state->write) {
        rc = high_read(state, found, &kept, id_out);
        goto out;
    }
    gather = &state->gathers[found->position];
    if (!gather->known) { /* the writer is about to add a record, which needs this too */
        records_use(state, found);
        FTK_TRY(gather_learn(state, found, gather));
    }
    *id_out = gather->high;
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_container_id_reserve(kiln_txn *txn, kiln_container container, uint64_t id)
{
    const struct dict_container *found;
    struct record_gather *gather;
    struct records_txn *state;
    uint64_t before;
    ftk_status rc;

    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    gather = &state->gathers[found->position];
    FTK_TRY(records_append_begin(state, found));
    if (id <= gather->high)
        goto out;
    FTK_TRY(records_flush_container(state, found));
    before = gather->high;
    gather->high = id;
    rc = keep_high(state, found, gather);
    if (rc != FTK_OK)
        gather->high = before;
out:
    return extension_change_answer(txn, rc);
}
