/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/check/records_check.c -- every record against the dictionary, every index against
 * its records.
 *
 * Where the sums of both agree (records_sums.c) all is well.  Else it is looked what is wrong: each
 * record gives its keys, and each key must be in its index (batched gets).  When the number of keys
 * and of entries agree, there is no entry without a record, for entries are distinct; else the
 * index is walked and every entry is looked up in its record.
 *
 * An index that is being built is held to rule 13 in that slower way.  Of one that has failed only
 * the task is looked at.  So it is if this process cannot make the keys of the index.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "engine/records/check/records_check.h"
#include "engine/records/codec/keycode.h"
#include "engine/records/expiry/expiry.h"
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"
#include "ftk/bytes.h"
#include "ftk/mem.h"

/* Keys of all indexes that are gathered together, with what it takes to look them up. */
enum { CHECK_BYTES = 16 << 20 };

struct check {
    struct records_txn *state;
    const struct extension_check_calls *calls;
    bool found; /* a fault */
    bool cut;   /* a container could not be read to its end, so `expected` says too few */
    const struct dict_container *container;
    struct index_batch *batches; /* by index position: keys that must be there */
    size_t gathered;             /* their bytes */
    size_t bytes_max;            /* of those */
    uint64_t *expected;          /* by index position: entries that must be there */
    const struct dict_index *index;
    const struct ftk_sort_item *order;
    struct task task; /* of the index that is being built */
};

static void __attribute__((format(printf, 2, 3)))
report(struct check *check, const char *format, ...)
{
    char text[FTK_ERROR_TEXT_MAX * 2];
    va_list arguments;

    check->found = true;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    check->calls->finding(check->calls->context, text);
}

/* Damaged data is reported as a finding, and the check continues. */
static ftk_status
finding_of(struct check *check, ftk_status rc)
{
    if (rc != FTK_CORRUPT && rc != FTK_CONSTRAINT && rc != FTK_TOOBIG)
        return rc;
    report(check, "%s", ftk_error_last()->text);
    return FTK_OK;
}

/* ---- records: each key is in its index ------------------------------------------------------- */

static int
key_each(void *context, size_t number, kiln_slice value)
{
    struct check *check = context;
    const struct index_batch *batch = &check->batches[check->index->position];
    const struct index_change *change = &batch->changes[check->order[number].index];
    const uint8_t *key = batch->keys + change->offset;
    kiln_container container = 0;
    uint64_t id = 0;

    if (value.data == NULL) {
        if (index_suffix_get(check->index, key + change->values_bytes, key + change->key_bytes,
                             &container, &id) == FTK_OK)
            report(check, "index '%s': no entry for record %llu of container %u",
                   check->index->name, (unsigned long long)id, container);
    } else if (value.size != 0) {
        report(check, "index '%s': an entry has a value of %zu bytes", check->index->name,
               value.size);
    }
    return 0;
}

static ftk_status
batch_check(struct check *check, const struct dict_index *index)
{
    struct records_txn *state = check->state;
    struct index_batch *batch = &check->batches[index->position];
    kiln_slice *keys, *values;
    uint32_t count;
    ftk_status rc = FTK_OK;

    check->index = index;
    if (batch->count == 0)
        goto out;
    FTK_TRY(index_sort(&state->sorter, batch, &check->order, &count));
    FTK_TRY(records_slices(state, count, &keys, &values));
    for (uint32_t i = 0; i < count; i++) {
        const struct index_change *change = &batch->changes[check->order[i].index];
        keys[i] = (kiln_slice){batch->keys + change->offset, change->key_bytes};
    }
    check->expected[index->position] += count;
    FTK_TRY(kiln_get_many(state->txn, index->coll, keys, count, key_each, check));
    FTK_ASSERT(check->gathered >= index_batch_bytes(batch));
    check->gathered -= index_batch_bytes(batch);
    index_batch_release(batch); /* there may be a thousand of them */
out:
    return rc;
}

static ftk_status
record_check(struct check *check, uint64_t id, const struct kiln_record *record)
{
    struct records_txn *state = check->state;
    const struct dict_container *container = check->container;
    const struct index_plan *plan = dict_plan_of(state->dict, container);
    struct index_batch *batch;
    ftk_status rc;

    rc = record_check_texts(record);
    if (rc == FTK_OK)
        rc = dict_record_scope_check(state->dict, container->number, record);
    if (rc == FTK_OK)
        rc = dict_columns_check(state->dict, container, record);
    if (rc == FTK_OK)
        rc = index_scan_stored(&state->scan, state->dict, plan, record);
    if (rc == FTK_CORRUPT || rc == FTK_CONSTRAINT) {
        report(check, "container '%s', record %llu: %s", container->name, (unsigned long long)id,
               ftk_error_last()->text);
        rc = FTK_OK;
        goto out;
    }
    for (uint32_t i = 0; i < plan->use_count && rc == FTK_OK; i++) {
        if (plan->uses[i].index->state != DICT_INDEX_READY)
            continue;
        batch = &check->batches[plan->uses[i].index->position];
        check->gathered -= index_batch_bytes(batch);
        rc = index_keys_push(batch, &state->scan, &plan->uses[i], container->number, id, 0);
        check->gathered += index_batch_bytes(batch);
        if (rc == FTK_OK)
            rc = finding_of(check, index_traits_check(state, plan->uses[i].index, id,
                                                      &batch->traits, &batch->traits_stored));
    }
    /* A record's equal keys are one entry: they lie in the same batch and are counted once. */
    for (uint32_t i = 0; i < state->dict->index_count && check->gathered >= check->bytes_max; i++)
        if (rc == FTK_OK && state->dict->indexes[i] != NULL)
            rc = batch_check(check, state->dict->indexes[i]);
out:
    return rc;
}

static ftk_status
container_check(struct check *check, const struct dict_container *container)
{
    struct records_txn *state = check->state;
    kiln_cursor *cursor = NULL;
    struct kiln_record record;
    uint64_t id;
    ftk_status rc;

    record_init(&record);
    check->container = container;
    FTK_TRY(kiln_cursor_open(state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(check->calls->step(check->calls->context, 1));
        rc = records_cursor_read(state, container, cursor, &id, NULL);
        if (rc == FTK_OK && id == 0)
            continue;
        if (rc == FTK_OK)
            rc = records_cursor_read(state, container, cursor, &id, &record);
        if (rc == FTK_CORRUPT) {
            report(check, "%s", ftk_error_last()->text);
            continue;
        }
        if (rc == FTK_OK)
            rc = record_check(check, id, &record);
        if (rc != FTK_OK)
            goto out;
    }
    check->cut |= rc == FTK_CORRUPT;
    if (rc == FTK_NOTFOUND)
        rc = records_high_check(state, container);
    if (rc == FTK_CORRUPT) {
        report(check, "%s", ftk_error_last()->text);
        rc = FTK_OK;
    }
out:
    kiln_cursor_close(cursor);
    record_release(&record);
    return rc;
}

/* ---- indexes: each entry has its record ------------------------------------------------------ */

static ftk_status
entry_check(struct check *check, const uint8_t *key, size_t key_bytes, struct index_whole *whole)
{
    struct index_combination combination;
    kiln_container container = 0;
    size_t values_bytes;
    unsigned flags;
    uint64_t id = 0;
    bool met = false;
    ftk_status rc;

    rc = index_values_get(check->index, key, key_bytes, &values_bytes, &flags);
    if (rc == FTK_OK)
        rc = index_suffix_get(check->index, key + values_bytes, key + key_bytes, &container, &id);
    if (rc == FTK_OK)
        rc = index_whole_read(whole, check->state, check->index, container, id);
    if (rc == FTK_OK)
        met = index_whole_first(whole, check->index, (kiln_slice){key, values_bytes}, &combination);
    if (rc == FTK_NOTFOUND || (rc == FTK_OK && !met))
        report(check, "index '%s': an entry for record %llu of container %u, which %s",
               check->index->name, (unsigned long long)id, container,
               rc == FTK_OK ? "has no such values" : "does not exist");
    if (rc == FTK_CORRUPT || rc == FTK_CONSTRAINT)
        report(check, "%s", ftk_error_last()->text);
    return rc == FTK_NOTFOUND || rc == FTK_CORRUPT || rc == FTK_CONSTRAINT ? FTK_OK : rc;
}

static ftk_status
index_walk(struct check *check)
{
    kiln_cursor *cursor = NULL;
    uint8_t copy[KILN_KEY_MAX];
    struct index_whole whole = {.id = 0};
    kiln_slice key;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(check->state->txn, check->index->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(check->calls->step(check->calls->context, 1));
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        if (key.size > sizeof(copy)) {
            report(check, "index '%s': invalid key of %zu bytes", check->index->name, key.size);
            continue;
        }
        memcpy(copy, key.data, key.size);
        FTK_TRY(entry_check(check, copy, key.size, &whole));
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    index_whole_release(&whole);
    return rc;
}

static ftk_status
conflict_report(void *context, const uint64_t ids[2])
{
    struct check *check = context;

    report(check, "index '%s' is unique: records %llu and %llu have the same values",
           check->index->name, (unsigned long long)ids[0], (unsigned long long)ids[1]);
    return FTK_OK;
}

static ftk_status
unique_check(struct check *check, const struct dict_index *index)
{
    ftk_status rc = FTK_OK;

    check->index = index;
    if ((index->flags & KILN_UNIQUE) != 0)
        FTK_TRY(index_unique_walk(check->state, index, conflict_report, check));
out:
    return rc;
}

static ftk_status
index_check(struct check *check, const struct dict_index *index)
{
    uint64_t count;
    ftk_status rc;

    FTK_TRY(batch_check(check, index));
    FTK_TRY(unique_check(check, index));
    FTK_TRY(kiln_coll_count(check->state->txn, index->coll, &count));
    if (count == check->expected[index->position])
        goto out;
    if (check->cut) { /* each entry would only meet the same pages again */
        report(check, "index '%s': not fully checked because some records cannot be read",
               index->name);
        goto out;
    }
    check->calls->more(check->calls->context, count);
    report(check, "index '%s': has %llu entries, but its records need %llu", index->name,
           (unsigned long long)count, (unsigned long long)check->expected[index->position]);
    rc = index_walk(check);
out:
    return rc;
}

/* ---- tasks ----------------------------------------------------------------------------------- */

/* A record that the build has passed has its entries.  The first other one ends the walk. */
static ftk_status
built_each(void *context, uint64_t id, const struct kiln_record *record)
{
    struct check *check = context;
    struct records_txn *state = check->state;
    const struct index_plan *plan = dict_plan_of(state->dict, check->container);
    const struct index_plan_use *use = index_plan_use_of(plan, check->index);
    struct index_batch *batch = &check->batches[check->index->position];
    ftk_status rc;

    if (check->container->number == check->task.container && id > check->task.id)
        return FTK_ANSWER(FTK_NOTFOUND, "the index build has not reached this record");
    FTK_TRY(check->calls->step(check->calls->context, 0));
    FTK_TRY(index_scan_stored(&state->scan, state->dict, plan, record));
    FTK_TRY(index_required_check(&state->scan, state->dict, use));
    check->gathered -= index_batch_bytes(batch);
    rc = index_keys_push(batch, &state->scan, use, check->container->number, id, 0);
    check->gathered += index_batch_bytes(batch);
    if (rc == FTK_OK && check->gathered >= check->bytes_max)
        rc = batch_check(check, check->index);
out:
    return rc;
}

static ftk_status
build_check(struct check *check, const struct dict_index *index)
{
    struct dict_walk walk = dict_walk_begin(&check->state->dict->containers);
    ftk_status rc;

    check->index = index;
    FTK_TRY(task_of_index(check->state, index, &check->task));
    if (index->state == DICT_INDEX_FAILED || index->keys != DICT_KEYS_CURRENT)
        goto out;
    while ((check->container = dict_walk_next(&walk)) != NULL) {
        if (check->container->number > check->task.container ||
            !dict_index_concerns(index, check->container->number))
            continue;
        rc = records_each(check->state, check->container, built_each, check);
        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            goto out;
    }
    FTK_TRY(batch_check(check, index));
    FTK_TRY(index_walk(check));
    rc = unique_check(check, index);
out:
    return rc;
}

static ftk_status
tasks_check(struct check *check)
{
    const struct dict *dict = check->state->dict;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(finding_of(check, kiln_tasks_count(check->state->txn, &count)));
    FTK_TRY(finding_of(check, expiry_check(check->state)));
    for (uint32_t i = 0; i < dict->index_count; i++)
        if (dict->indexes[i] != NULL && dict->indexes[i]->state != DICT_INDEX_READY)
            FTK_TRY(finding_of(check, build_check(check, dict->indexes[i])));
out:
    return rc;
}

/* ---- all ------------------------------------------------------------------------------------- */

/* What is wrong? */
static ftk_status
all_look(struct check *check)
{
    const struct dict *dict = check->state->dict;
    struct dict_walk walk = dict_walk_begin(&dict->containers);
    const struct dict_container *container;
    ftk_status rc = FTK_OK;

    while ((container = dict_walk_next(&walk)) != NULL)
        FTK_TRY(container_check(check, container));
    for (uint32_t i = 0; i < dict->index_count; i++)
        if (dict_index_is_usable(dict->indexes[i]))
            FTK_TRY(index_check(check, dict->indexes[i]));
out:
    return rc;
}

static ftk_status
containers_count(struct records_txn *state, uint64_t *count_out)
{
    struct dict_walk walk = dict_walk_begin(&state->dict->containers);
    const struct dict_container *container;
    uint64_t count;
    ftk_status rc = FTK_OK;

    *count_out = 0;
    while ((container = dict_walk_next(&walk)) != NULL) {
        FTK_TRY(kiln_coll_count(state->txn, container->coll, &count));
        *count_out += count;
    }
out:
    return rc;
}

static void
fault_report(void *context)
{
    report(context, "%s", ftk_error_last()->text);
}

static ftk_status
parts_check(struct check *check)
{
    struct dict_walk walk = dict_walk_begin(&check->state->dict->containers);
    const struct dict_container *container;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && (container = dict_walk_next(&walk)) != NULL)
        rc = records_parts_check(check->state, container, check->calls, fault_report, check);
    return rc;
}

static ftk_status
all_check(struct check *check)
{
    struct records_txn *state = check->state;
    const struct dict *dict = state->dict;
    bool *shared = NULL, agree;
    uint64_t count;
    ftk_status rc;

    FTK_TRY(FTK_NEW_ARRAY(&shared, dict->index_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&check->batches, dict->index_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&check->expected, dict->index_count + 1));
    FTK_TRY(tasks_check(check));
    FTK_TRY(records_sums_agree(state, check->calls, shared, &agree));
    if (!agree) {
        FTK_TRY(containers_count(state, &count));
        check->calls->more(check->calls->context, count);
        rc = all_look(check);
        goto out;
    }
    for (uint32_t i = 0; i < dict->index_count; i++)
        if (shared[i])
            FTK_TRY(unique_check(check, dict->indexes[i]));
out:
    for (uint32_t i = 0; i < dict->index_count && check->batches != NULL; i++)
        index_batch_release(&check->batches[i]);
    ftk_free(check->batches);
    ftk_free(check->expected);
    ftk_free(shared);
    return rc;
}

ftk_status
records_count(kiln_txn *read_txn, uint64_t *count_out)
{
    const struct dict *dict;
    struct records_txn *state;
    uint64_t count;
    ftk_status rc;

    *count_out = 0;
    FTK_TRY(records_enter(read_txn, &state));
    FTK_TRY(containers_count(state, count_out));
    dict = state->dict;
    for (uint32_t i = 0; i < dict->index_count; i++) {
        if (dict->indexes[i] == NULL || dict->indexes[i]->state == DICT_INDEX_FAILED ||
            dict->indexes[i]->keys != DICT_KEYS_CURRENT)
            continue;
        FTK_TRY(kiln_coll_count(state->txn, dict->indexes[i]->coll, &count));
        *count_out += count;
    }
out:
    return rc;
}

ftk_status
records_check(kiln_txn *read_txn, const struct extension_check_calls *calls)
{
    struct check check = {.calls = calls, .bytes_max = kiln_buffer_limit(CHECK_BYTES)};
    ftk_status rc;

    rc = records_enter(read_txn, &check.state);
    if (rc == FTK_CORRUPT) {
        report(&check, "%s", ftk_error_last()->text);
        return rc;
    }
    if (rc == FTK_OK)
        rc = records_flush(check.state);
    if (rc == FTK_OK)
        rc = all_check(&check);
    if (rc == FTK_OK)
        rc = parts_check(&check);
    if (rc == FTK_OK && check.found)
        rc = FTK_FAIL(FTK_CORRUPT, "records and indexes are inconsistent");
    return rc;
}
