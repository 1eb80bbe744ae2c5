/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/search/records_upsert.c -- further ways to add records: upserts, many, restored
 * ones.
 */
#include "engine/records/codec/record_edit.h"
#include "engine/records/search/index_cursor.h"
#include "engine/records/store/records_columns.h"
#include "engine/records/store/records_state.h"

static const size_t PREFETCH_RECORDS = 8;

/* With id 0, or one that no record has, it is added. */
static ftk_status
upsert(struct records_txn *state, const struct dict_container *container,
       const struct records_attempt *attempt)
{
    const struct kiln_record *record = attempt->record;
    uint64_t *id_inout = attempt->id_inout;
    bool *added_out = attempt->context;
    ftk_status rc = *id_inout == 0 ? FTK_OK : records_old_read(state, container, *id_inout, 0);
    bool absent = *id_inout == 0 || rc == FTK_NOTFOUND;
    uint64_t version;

    if (absent) {
        FTK_TRY(records_add(state, container->number, record, NULL, id_inout));
    } else {
        FTK_TRY(rc);
        FTK_TRY(records_version_next(container, state->record_old.stored.version, &version));
        FTK_TRY(records_replace(state, container, *id_inout, record, version));
    }
    if (added_out != NULL)
        *added_out = absent;
out:
    return rc;
}

static ftk_status
id_check(uint64_t id)
{
    return id != 0 ? FTK_OK : FTK_FAIL(FTK_INVALID, "record id 0 is invalid");
}

kiln_status
kiln_record_upsert(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_record *record,
                   bool *added_out)
{
    struct records_txn *state;
    ftk_status rc;

    if (added_out != NULL)
        *added_out = false;
    FTK_TRY(id_check(id));
    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter_write(txn, &state));
    rc = records_attempt(state, container,
                         (struct records_attempt){upsert, record, &id, NULL, added_out});
out:
    return extension_change_answer(txn, rc);
}

/* The record's one value for each part of a unique index of its container. */
static ftk_status
key_values(struct records_txn *state, const struct dict_container *container,
           const struct dict_index *index, const struct kiln_record *record, kiln_item *values_out)
{
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    const struct index_plan_use *use = index_plan_use_of(plan, index);
    ftk_status rc;

    if (use == NULL || (index->flags & KILN_UNIQUE) == 0)
        return FTK_FAIL(FTK_INVALID, "index '%s' is not a unique index of container '%s'",
                        index->name, container->name);
    FTK_TRY(index_scan_values(&state->scan, state->dict, plan, record));
    for (uint32_t p = 0; p < index->part_count; p++) {
        const struct index_slot *slot = &state->scan.slots[use->sources[p]];
        if (slot->count != 1)
            FTK_TRY(FTK_FAIL(FTK_CONSTRAINT,
                             "index '%.80s': the record has %u values of field '%.80s', but "
                             "needs exactly one",
                             index->name, slot->count,
                             dict_field_name(state->dict, index->parts[p].field)));
        record_item_value(state->scan.record, &state->scan.record->items[slot->first],
                          &values_out[p]);
    }
out:
    return rc;
}

/* The record of the container that has these values; 0: none. */
static ftk_status
holder_find(struct records_txn *state, const struct dict_container *container,
            const struct dict_index *index, const kiln_item *values, uint64_t *id_out)
{
    kiln_index_range range = {
        .size = sizeof(range), .equal = values, .equal_count = index->part_count};
    struct index_move move = {.state = state, .index = index};
    kiln_index_cursor *cursor = NULL;
    ftk_status rc;

    *id_out = 0;
    FTK_TRY(index_cursor_open(state->txn, index->number, &range, &cursor));
    move.text = cursor->text;
    while ((rc = index_cursor_move(cursor, &move)) == FTK_OK) {
        if (move.container != container->number)
            FTK_TRY(FTK_FAIL(FTK_EXISTS,
                             "index '%s': record %llu of container %u already has these values",
                             index->name, (unsigned long long)move.id, move.container));
        if (*id_out != 0)
            FTK_TRY(index_conflict_fail(index, (uint64_t[]){*id_out, move.id}));
        *id_out = move.id;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    index_cursor_close(cursor);
    return rc;
}

kiln_status
kiln_record_upsert_by(kiln_txn *txn, kiln_container container, kiln_index index,
                      const kiln_record *record, uint64_t *id_out, bool *added_out)
{
    kiln_item values[KILN_INDEX_PARTS_MAX];
    const struct dict_container *found;
    const struct dict_index *unique;
    struct records_txn *state;
    uint64_t id;
    ftk_status rc;

    if (id_out != NULL)
        *id_out = 0;
    if (added_out != NULL)
        *added_out = false;
    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(records_index(state, index, &unique));
    FTK_TRY(key_values(state, found, unique, record, values));
    FTK_TRY(holder_find(state, found, unique, values, &id));
    rc = records_attempt(state, container,
                         (struct records_attempt){upsert, record, &id, NULL, added_out});
    if (rc == FTK_OK && id_out != NULL)
        *id_out = id;
out:
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_record_add_many(kiln_txn *txn, kiln_container container, const kiln_record *const *records,
                     size_t count, uint64_t *ids_inout, size_t *done_out)
{
    const struct dict_container *found;
    struct records_txn *state;
    size_t done = 0;
    ftk_status rc;

    if (records == NULL && count > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "records is NULL"));
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    for (; done < count; done++) {
        const struct kiln_record *record = records[done];
        uint64_t id = 0;
        if (count - done > 2 * PREFETCH_RECORDS) { /* another processor may have written them */
            FTK_PREFETCH(records[done + 2 * PREFETCH_RECORDS]);
            kiln_walk_begin(NULL, records[done + PREFETCH_RECORDS]); /* prefetches its contents */
        }
        FTK_TRY(record_closed_check(record));
        FTK_TRY(records_add(state, container, record, NULL,
                            ids_inout != NULL ? &ids_inout[done] : &id));
    }
out:
    if (done_out != NULL)
        *done_out = done;
    return extension_change_answer(txn, rc);
}

kiln_status
kiln_record_restore(kiln_txn *txn, kiln_container container, uint64_t id, const kiln_record *record,
                    uint64_t version)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(id_check(id));
    FTK_TRY(record_closed_check(record));
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(records_version_allowed(found, version));
    rc = records_add(state, container, record, &version, &id);
out:
    return extension_change_answer(txn, rc);
}
