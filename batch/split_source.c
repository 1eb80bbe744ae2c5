/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/split_source.c -- the source of a split.  It notes what each batch changes, and is sealed
 * in the end.  A *note* names a record, a key, a range or a collection, but holds no value.
 */
#include <string.h>

#include "batch/split_internal.h"

#define ORDER_KEY "split"
#define COUNT_KEY "split notes"

/* ---- notes ---- */

const uint8_t *
split__note_key(uint64_t number, uint8_t key_out[SPLIT_NOTE_KEY_BYTES])
{
    memcpy(key_out, "note", SPLIT_NOTE_KEY_BYTES - 8);
    for (int i = 1; i <= 8; i++)
        key_out[SPLIT_NOTE_KEY_BYTES - i] = (uint8_t)(number >> (8 * i - 8));
    return key_out;
}

static void
span_write(struct ftk_span span, struct ftk_buffer *row)
{
    ftk_buffer_varint(row, span.size);
    ftk_buffer_add(row, span.bytes, span.size);
}

void
batch__note(struct batch_step *step, struct batch_note note)
{
    struct ftk_buffer *row = &step->locks.notes;

    if (step->journal != NULL && note.kind == BATCH_NOTE_RECORD)
        ftk_buffer_add(&step->writes, &(struct batch_write){note.id, note.container, 0},
                       sizeof(struct batch_write));
    if (step->locks.split == BATCH_UNSPLIT || step->locks.rehearses)
        return;
    FTK_ASSERT(step->locks.split != BATCH_SEALED);
    ftk_buffer_u8(row, (uint8_t)note.kind);
    if (note.kind == BATCH_NOTE_RECORD) {
        ftk_buffer_varint(row, note.container);
        ftk_buffer_varint(row, note.id);
        return;
    }
    span_write(note.collection, row);
    span_write(note.key, row);
    span_write(note.end, row);
}

bool
split__note_next(struct ftk_reader *row, struct batch_note *note_out)
{
    if (row->left.size == 0)
        return false;
    *note_out = (struct batch_note){.kind = (enum batch_note_kind)ftk_reader_u8(row)};
    if (note_out->kind == BATCH_NOTE_RECORD) {
        note_out->container = (kiln_container)ftk_reader_varint(row);
        note_out->id = ftk_reader_varint(row);
    } else {
        note_out->collection = ftk_reader_span(row, ftk_reader_varint(row));
        note_out->key = ftk_reader_span(row, ftk_reader_varint(row));
        note_out->end = ftk_reader_span(row, ftk_reader_varint(row));
    }
    row->failed |= note_out->kind > BATCH_NOTE_DROP;
    return !row->failed;
}

ftk_status
batch__notes_store(struct batch_step *step)
{
    const struct ftk_buffer *row = &step->notes;
    uint8_t key[SPLIT_NOTE_KEY_BYTES];
    kiln_coll coll;
    int64_t number;
    ftk_status rc = ftk_buffer_status(row);

    if (rc != FTK_OK || row->size == 0)
        return rc;
    FTK_TRY(kiln_coll_open(step->txn, BATCH_RULES, 0, &coll));
    FTK_TRY(kiln_counter_add(step->txn, coll, COUNT_KEY, strlen(COUNT_KEY), 1, &number));
    rc = kiln_put(step->txn, coll, split__note_key((uint64_t)number, key), sizeof(key), row->bytes,
                  row->size, 0);
out:
    return rc;
}

static ftk_status
notes_clear(kiln_txn *txn, kiln_coll coll)
{
    uint8_t first[SPLIT_NOTE_KEY_BYTES], last[SPLIT_NOTE_KEY_BYTES];
    const kiln_slice low = {split__note_key(0, first), sizeof(first)};
    const kiln_slice high = {split__note_key(UINT64_MAX, last), sizeof(last)};
    ftk_status rc;

    FTK_TRY(kiln_delete_range(txn, coll, &low, &high, NULL));
    rc = kiln_delete(txn, coll, COUNT_KEY, strlen(COUNT_KEY));
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- orders ---- */

/* A missing row reads as `size` zeros. */
static ftk_status
row_read(kiln_txn *txn, kiln_coll coll, const char *key, size_t size, struct ftk_reader *row_out)
{
    static const uint8_t zeros[16];
    kiln_slice row = {zeros, size};
    ftk_status rc = kiln_get(txn, coll, key, strlen(key), &row);

    FTK_REQUIRE(size <= sizeof(zeros));
    *row_out = (struct ftk_reader){.left = {rc == FTK_OK ? row.data : zeros, size}};
    if (rc == FTK_OK && row.size != size)
        return FTK_FAIL(FTK_CORRUPT, "the collection " BATCH_RULES " has an invalid split");
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
split__source_read(kiln_txn *txn, kiln_coll coll, struct split_source *source_out)
{
    struct batch_locks locks = {0};
    struct ftk_reader row;
    ftk_status rc;

    *source_out = (struct split_source){0};
    FTK_TRY(row_read(txn, coll, ORDER_KEY, sizeof(uint64_t) + sizeof(uint32_t), &row));
    source_out->order.epoch = ftk_reader_u64(&row);
    source_out->order.id = ftk_reader_u32(&row);
    FTK_TRY(row_read(txn, coll, COUNT_KEY, sizeof(uint64_t), &row));
    source_out->notes = ftk_reader_u64(&row);
    FTK_TRY(batch__locks_load(txn, coll, &locks));
    source_out->order.seals = locks.split == BATCH_SEALED;
out:
    batch__locks_release(&locks);
    return rc;
}

static ftk_status
order_store(kiln_txn *txn, struct split_order order, bool *waits_out)
{
    uint8_t row[sizeof(uint64_t) + sizeof(uint32_t)];
    struct batch_locks locks = {0};
    struct split_source source;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, BATCH_RULES, KILN_COLL_CREATE, &coll));
    FTK_TRY(split__source_read(txn, coll, &source));
    if (order.epoch < source.order.epoch)
        FTK_TRY(FTK_ANSWER(FTK_STATE, "the partition has followed a newer catalog"));
    /* Only a catalog without the split can unseal its source. */
    FTK_TRY(FTK_CHECK(order.seals || !source.order.seals || order.id != source.order.id));
    if (order.id != source.order.id)
        FTK_TRY(notes_clear(txn, coll));
    FTK_TRY(batch__locks_load(txn, coll, &locks));
    *waits_out = order.seals && locks.parts.size > 0;
    locks.split = order.id == 0  ? BATCH_UNSPLIT
                  : !order.seals ? BATCH_NOTING
                  : *waits_out   ? BATCH_SEALING
                                 : BATCH_SEALED;
    FTK_TRY(batch__locks_store(txn, coll, &locks));
    ftk_put_le64(row, order.epoch);
    ftk_put_le32(row + sizeof(uint64_t), order.id);
    rc = kiln_put(txn, coll, ORDER_KEY, strlen(ORDER_KEY), row, sizeof(row), 0);
out:
    batch__locks_release(&locks);
    return rc;
}

ftk_status
split__source_forget(kiln_txn *txn, kiln_coll coll)
{
    bool waits;
    ftk_status rc;

    FTK_TRY(order_store(txn, (struct split_order){.epoch = UINT64_MAX}, &waits));
    rc = kiln_delete(txn, coll, ORDER_KEY, strlen(ORDER_KEY));
out:
    return rc;
}

ftk_status
split_source_obey(kiln_db *db, struct split_order order)
{
    kiln_txn *txn = NULL;
    bool waits = false;
    ftk_status rc;

    FTK_REQUIRE(order.id != 0 || !order.seals);
    FTK_TRY(batch__writer_begin(db, &txn));
    FTK_TRY(order_store(txn, order, &waits));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc == FTK_OK && waits ? FTK_ANSWER(FTK_INUSE, "transactions are still prepared") : rc;
}
