/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/check/records_mend.c -- behind a rescue: the dictionary is made whole
 * (dict_mend.c), records that cannot be read in whole are taken out, and the indexes, which are
 * empty, are built.
 */
#include <stdio.h>
#include <string.h>

#include "engine/records/check/records_check.h"
#include "engine/records/expiry/expiry.h"
#include "engine/records/schema/records_schema.h"
#include "engine/records/store/task.h"
#include "ftk/bytes.h"

struct mend {
    struct records_txn *state;
    const struct extension_mend_calls *calls;
    struct kiln_record record;
    uint64_t version_max;     /* of the records of the container at hand */
    uint64_t id_lost;         /* the highest of those of which something is taken out; 0: none */
    uint32_t kept_of;         /* the last container of which a part was kept */
    uint32_t index;           /* that is being built */
};

/* ---- what a loss means ----------------------------------------------------------------------- */

/* The id with which a key begins; a separator may be shorter than that. */
static uint64_t
id_of(kiln_slice key)
{
    uint8_t padded[8] = {0};

    memcpy(padded, key.data, key.size < sizeof(padded) ? key.size : sizeof(padded));
    return ftk_get_be64(padded);
}

void
records_loss_explain(kiln_loss *loss)
{
    char letter;

    if (!dict_coll_parse(loss->name, &letter, &loss->container) || letter == 'i') {
        loss->container = 0;
        return;
    }
    if (loss->kind != KILN_LOSS_KEYS && loss->kind != KILN_LOSS_VALUE)
        return;
    loss->first = loss->low.data != NULL ? id_of(loss->low) : 0;
    loss->last = UINT64_MAX;
    if (loss->kind == KILN_LOSS_VALUE)
        loss->last = loss->first;
    else if (loss->high.data != NULL)
        loss->last = id_of(loss->high) - (loss->high.size <= 8);
    if (loss->first == 0 || letter != 'c') /* not each of these keys is a record */
        loss->count = 0;
    loss->first += loss->first == 0;
    loss->kind = KILN_LOSS_RECORDS;
}

/* ---- records --------------------------------------------------------------------------------- */

/* FTK_CORRUPT, FTK_CONSTRAINT: the record at the cursor would not pass a check.  One that lacks
 * what an index requires stays: the index gives way, or is not ready yet. */
static ftk_status
record_try(struct mend *mend, const struct dict_container *container, kiln_cursor *cursor,
           uint64_t *id_out)
{
    struct records_txn *state = mend->state;
    ftk_status rc;

    *id_out = 0;
    FTK_TRY(records_cursor_read(state, container, cursor, id_out, NULL));
    if (*id_out == 0) {
        rc = records_high_check(state, container);
        goto out;
    }
    FTK_TRY(records_cursor_read(state, container, cursor, id_out, &mend->record));
    if (mend->record.stored.version > mend->version_max)
        mend->version_max = mend->record.stored.version;
    FTK_TRY(record_check_texts(&mend->record));
    FTK_TRY(dict_record_scope_check(state->dict, container->number, &mend->record));
    rc = index_scan_values(&state->scan, state->dict, dict_plan_of(state->dict, container),
                           &mend->record);
out:
    return rc;
}

static ftk_status
item_delete(struct mend *mend, kiln_coll coll, kiln_cursor *cursor)
{
    uint8_t copy[KILN_KEY_MAX];
    kiln_slice key;
    ftk_status rc = kiln_cursor_item(cursor, &key, NULL);

    if (rc != FTK_OK)
        return rc;
    memcpy(copy, key.data, key.size);
    return extension_delete(mend->state->txn, coll, (kiln_slice){copy, key.size});
}

/* The record at the cursor goes.  Its head may still tell its version. */
static ftk_status
record_give_up(struct mend *mend, const struct dict_container *container, kiln_cursor *cursor,
               uint64_t id)
{
    ftk_status rc = id == 0 ? FTK_OK : records_read_head(mend->state, container, id, &mend->record);

    if (id != 0 && rc == FTK_OK && mend->record.stored.version > mend->version_max)
        mend->version_max = mend->record.stored.version;
    if (id > mend->id_lost)
        mend->id_lost = id;
    return rc == FTK_OK || rc == FTK_CORRUPT ? item_delete(mend, container->coll, cursor) : rc;
}

static ftk_status
container_sift(struct mend *mend, const struct dict_container *container)
{
    kiln_loss loss = {.kind = KILN_LOSS_RECORDS, .container = container->number, .count = 1};
    kiln_cursor *cursor = NULL;
    struct ftk_error why;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(mend->state->txn, container->coll, KILN_CURSOR_SCAN, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        rc = record_try(mend, container, cursor, &loss.first);
        if (rc == FTK_CORRUPT || rc == FTK_CONSTRAINT) {
            why = *ftk_error_last();
            loss.last = loss.first;
            loss.text = why.text;
            mend->calls->loss(mend->calls->context, &loss);
            rc = record_give_up(mend, container, cursor, loss.first);
        }
        if (rc != FTK_OK)
            goto out;
        FTK_TRY(mend->calls->step(mend->calls->context, mend->record.body_bytes));
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* A part whose record is lost goes to a collection that programs see, as it is. */
static ftk_status
part_keep(struct mend *mend, const struct dict_container *container, kiln_coll coll, kiln_slice key)
{
    kiln_txn *txn = mend->state->txn;
    char name[64];
    kiln_loss loss = {.kind = KILN_LOSS_UNPLACED,
                      .name = name,
                      .container = container->number,
                      .text = "parts of incomplete large records, by id and part number"};
    size_t bytes = 0;
    ftk_status rc;

    snprintf(name, sizeof(name), "lost+found.parts.%u", container->number);
    FTK_TRY(kiln_coll_open(txn, name, KILN_COLL_CREATE, &loss.coll));
    kiln_record_clear(&mend->record);
    FTK_TRY(records_value_read(mend->state, coll, key, &mend->record, &bytes));
    FTK_TRY(kiln_put(txn, loss.coll, key.data, key.size, mend->record.body, bytes, 0));
    FTK_TRY(extension_delete(txn, coll, key));
    if (mend->kept_of != container->number)
        mend->calls->loss(mend->calls->context, &loss);
    mend->kept_of = container->number;
    if (id_of(key) > mend->id_lost)
        mend->id_lost = id_of(key);
out:
    return rc;
}

static ftk_status
parts_sift(struct mend *mend, const struct dict_container *container)
{
    uint8_t copy[KILN_KEY_MAX];
    kiln_cursor *cursor = NULL;
    kiln_slice key;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(records_parts_coll(mend->state, container, false, &coll));
    if (coll == 0)
        goto out;
    FTK_TRY(kiln_cursor_open(mend->state->txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, NULL));
        key.data = memcpy(copy, key.data, key.size);
        if (id_of(key) == 0)
            continue;
        rc = records_read_head(mend->state, container, id_of(key), &mend->record);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && !mend->record.stored.in_parts))
            rc = part_keep(mend, container, coll, key);
        if (rc != FTK_OK)
            goto out;
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    kiln_cursor_close(cursor);
    return rc;
}

/* What is taken out counts as deleted, so that its id is not chosen again, nor its version given.
 * Where the highest version of a deleted record is lost, that of the others stands for it. */
static ftk_status
container_mend(struct mend *mend, const struct dict_container *container)
{
    uint64_t gone;
    ftk_status rc;

    mend->version_max = mend->id_lost = 0;
    FTK_TRY(container_sift(mend, container));
    FTK_TRY(parts_sift(mend, container));
    if (mend->id_lost != 0)
        FTK_TRY(kiln_container_id_reserve(mend->state->txn, container->number, mend->id_lost));
    rc = records_version_gone(mend->state, container, &gone);
    if (rc == FTK_CORRUPT || (rc == FTK_OK && mend->id_lost != 0 && gone < mend->version_max))
        rc = records_version_gone_set(mend->state, container, mend->version_max);
out:
    return rc;
}

/* ---- tasks ----------------------------------------------------------------------------------- */

/* What waits to be freed goes now, so that nobody takes it for something that has lost its row. */
static ftk_status
drops_finish(kiln_txn *txn)
{
    struct task task = {0};
    kiln_coll coll;
    ftk_status rc;

    while ((rc = task_next(txn, &task)) == FTK_OK) {
        if (task_freed_letter(task.kind) == 0)
            continue;
        rc = dict_coll_open(txn, task_freed_letter(task.kind), task.number, 0, &coll);
        if (rc == FTK_OK)
            rc = extension_coll_drop(txn, coll);
        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            goto out;
        FTK_TRY(task_remove(txn, task.kind, task.number));
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Remove the builds of indexes that are gone or ready.  A hole in a layer can revive their rows. */
static ftk_status
tasks_sift(struct records_txn *state)
{
    struct task task = {0};
    ftk_status rc;

    while ((rc = task_next(state->txn, &task)) == FTK_OK) {
        const struct dict_index *index = dict_index_of(state->dict, task.number);

        if (task.kind == TASK_KIND_BUILD && (index == NULL || index->state == DICT_INDEX_READY))
            FTK_TRY(task_remove(state->txn, task.kind, task.number));
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Older records may have come back where the sweep has been, also after it has ended. */
static ftk_status
sweep_restart(struct records_txn *state, bool lost)
{
    struct task task;
    ftk_status rc = task_get(state->txn, TASK_KIND_SWEEP, 0, &task);

    if (rc == FTK_NOTFOUND && !(lost && state->dict->types.dropped_count > 0))
        return FTK_OK;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    FTK_TRY(task_plan(state, TASK_KIND_SWEEP, 0, 0, &task));
    rc = task.total > 0 ? task_put(state->txn, &task) : task_remove(state->txn, TASK_KIND_SWEEP, 0);
out:
    return rc;
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* Without its transform the index stays empty.  No transform has the digest 0, so a process that
 * has it rebuilds the index. */
static ftk_status
index_defer(struct records_txn *state, kiln_index number)
{
    struct dict_index model;
    ftk_status rc = records_dict_change(state);

    if (rc != FTK_OK)
        return rc;
    dict_index_model(dict_index_of(state->dict, number), &model);
    for (uint32_t p = 0; p < model.part_count; p++)
        model.parts[p].digest = 0;
    return dict_index_replace(state, &model);
}

/* A build that was under way begins anew, in the background as before; one that has failed stays
 * so. */
static ftk_status
index_fill(kiln_txn *txn, void *context)
{
    struct mend *mend = context;
    const struct dict_index *index;
    struct task task;
    ftk_status rc;

    FTK_ASSERT(mend->state->txn == txn);
    FTK_TRY(records_index_any(mend->state, mend->index, &index));
    if (index->state == DICT_INDEX_READY) {
        rc = dict_index_is_usable(index) ? index_build(mend->state, index)
                                         : index_defer(mend->state, mend->index);
    } else if (index->state == DICT_INDEX_FAILED) {
        rc = task_of_index(mend->state, index, &task);
    } else {
        FTK_TRY(task_plan(mend->state, TASK_KIND_BUILD, index->number, index->container, &task));
        FTK_TRY(task_put(txn, &task));
    }
out:
    return rc;
}

/* Records of one commit cannot offend an index; without a header they may be of two. */
static ftk_status
index_mend(struct mend *mend, const struct dict_index *index)
{
    char name[KILN_NAME_MAX + 1], text[FTK_ERROR_TEXT_MAX + KILN_NAME_MAX + 64];
    kiln_loss loss = {.kind = KILN_LOSS_DEFINITION, .container = index->container, .text = text};
    kiln_txn *txn = mend->state->txn;
    ftk_status rc;

    snprintf(name, sizeof(name), "%s", index->name);
    mend->index = index->number;
    rc = records_define(mend->state, index_fill, mend);
    if (rc != FTK_EXISTS && rc != FTK_CONSTRAINT && rc != FTK_TOOBIG && rc != FTK_CORRUPT)
        return rc;
    snprintf(text, sizeof(text), "index '%s' is dropped: %s", name, ftk_error_last()->text);
    mend->calls->loss(mend->calls->context, &loss);
    FTK_TRY(records_enter_write(txn, &mend->state));
    rc = dict_index_drop(mend->state, mend->index);
out:
    return rc;
}

/* The one with the lowest number above this; NULL: none.  A drop gives others other positions. */
static const struct dict_index *
index_after(const struct dict *dict, uint32_t number)
{
    const struct dict_index *next = NULL;

    for (uint32_t i = 0; i < dict->index_count; i++) {
        const struct dict_index *index = dict->indexes[i];
        if (index != NULL && index->number > number &&
            (next == NULL || index->number < next->number))
            next = index;
    }
    return next;
}

ftk_status
records_mend(kiln_txn *txn, const struct extension_mend_calls *calls)
{
    struct mend mend = {.calls = calls};
    const struct dict_container *container;
    const struct dict_index *index;
    struct dict *walked = NULL;
    struct dict_walk walk;
    ftk_status rc = FTK_OK;

    record_init(&mend.record);
    FTK_TRY(drops_finish(txn));
    if (calls->lost)
        FTK_TRY(dict_mend(txn, calls));
    FTK_TRY(records_enter_write(txn, &mend.state));
    FTK_TRY(tasks_sift(mend.state));
    dict_retain(walked = mend.state->dict);
    walk = dict_walk_begin(&walked->containers);
    while (calls->lost && (container = dict_walk_next(&walk)) != NULL)
        FTK_TRY(container_mend(&mend, dict_container_of(mend.state->dict, container->number)));
    while ((index = index_after(mend.state->dict, mend.index)) != NULL) {
        FTK_TRY(index_mend(&mend, index));
        FTK_TRY(records_enter_write(txn, &mend.state));
    }
    FTK_TRY(expiry_repair(mend.state, calls));
    rc = sweep_restart(mend.state, calls->lost);
out:
    dict_release(walked);
    record_release(&mend.record);
    return extension_answer(txn, rc);
}
