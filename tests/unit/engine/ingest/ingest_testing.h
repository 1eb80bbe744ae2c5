/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/ingest/ingest_testing.h -- one description of a load, which runs through
 * kiln_ingest or through kiln_record_add, and a checksum of what it has stored.
 */
#ifndef TESTS_UNIT_INGEST_TESTING_H
#define TESTS_UNIT_INGEST_TESTING_H

#include "ftk/checksum.h"
#include "kiln_ingest.h"
#include "tests/support/compress_testing.h"
#include "tests/support/record_testing.h"
#include "tests/unit/engine/engine_testing.h"

enum { TABLE = 1, NEIGHBOUR, TEXT_BYTES_MAX = 40000 };
enum { F_ROW = 1, F_KEY, F_TEXT, F_TAG, F_GROUP, F_REAL, F_ANY, F_LATE };
enum { BY_ROW, BY_KEY, BY_PAIR, BY_TAG, BY_WORD, BY_PATH, BY_TEXT, BY_ANY, BY_ALL, INDEXES };
enum ids_kind { IDS_GENERATED, IDS_ASCENDING, IDS_MIXED, IDS_DESCENDING, IDS_KINDS };
enum shape {
    FLAT,
    NESTED, /* also with repeated and missing fields */
    ODD,    /* also empty, large, or with fields that need the writer */
    SHAPES
};

struct load {
    uint64_t seed, batches, batch_rows, txn_batches, first_row;
    uint32_t threads, text_bytes, indexes; /* a bit for each */
    enum ids_kind ids;
    enum shape shape;
    bool uneven; /* batches have 0 to batch_rows rows */
    kiln_durability durability;
    /* These may be NULL.  `spoil` changes the record or the id of bad_row. */
    kiln_status (*change)(struct load *load, kiln_txn *txn, uint64_t batches);
    kiln_status (*spoil)(kiln_record *record, uint64_t *id);
    uint64_t bad_row;

    kiln_db *db;
    kiln_ingest_progress done; /* the last that was reported */
};

/* ---- the database ---------------------------------------------------------------------------- */

static inline kiln_db *
load_open(struct simdisk *disk, const char *path, const kiln_options *options, bool manual)
{
    const struct db_environment environment = {.disk = simdisk_disk(disk), .manual = manual};
    kiln_db *db = NULL;

    OK(db_open(path, options, &environment, &db));
    return db;
}

static inline kiln_status
load_index(kiln_txn *txn, uint32_t which, uint32_t flags)
{
    static const kiln_field group = F_GROUP;
    static const kiln_index_part parts[INDEXES][2] = {
        [BY_ROW] = {{.field = F_ROW}},
        [BY_KEY] = {{.field = F_KEY}},
        [BY_PAIR] = {{.field = F_TAG}, {.field = F_ROW, .flags = KILN_DESCENDING}},
        [BY_TAG] = {{.field = F_TAG}},
        [BY_WORD] = {{.field = F_TAG, .flags = KILN_WORDS}},
        [BY_PATH] = {{.field = F_REAL, .path = &group, .path_count = 1}},
        [BY_TEXT] = {{.field = F_ROW}, {.field = F_TEXT}},
        [BY_ANY] = {{.field = F_ANY}},
        [BY_ALL] = {{.field = F_ROW}},
    };
    const char name[] = {(char)('a' + which), 0};
    const kiln_index_options options = {sizeof(options),
                                        name,
                                        which == BY_ALL ? 0 : TABLE,
                                        parts[which],
                                        parts[which][1].field != 0 ? 2 : 1,
                                        flags | (which <= BY_KEY ? KILN_UNIQUE : 0)};
    kiln_index index;

    return kiln_index_define(txn, &options, &index);
}

static inline void
load_define(struct load *load, kiln_db *db)
{
    static const kiln_type types[] = {KILN_INT,   KILN_INT,    KILN_TEXT, KILN_TEXT,
                                      KILN_GROUP, KILN_DOUBLE, KILN_ANY,  KILN_BOOL};
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    uint32_t number;

    for (uint32_t i = 0; i < F_LATE; i++)
        OK(kiln_field_define(txn, (char[]){(char)('a' + i), 0}, types[i], &number));
    REQUIRE_EQ(number, F_LATE);
    OK(kiln_container_define(txn, "table", &number));
    OK(kiln_container_define(txn, "neighbour", &number));
    REQUIRE_EQ(number, NEIGHBOUR);
    for (uint32_t i = 0; i < INDEXES; i++)
        if (load->indexes >> i & 1)
            OK(load_index(txn, i, 0));
    OK(kiln_txn_commit(txn));
    load->db = db;
}

/* Any thread.  UINT64_MAX after an error. */
static inline uint64_t
load_count(kiln_db *db)
{
    uint64_t count = 0;
    kiln_txn *txn;

    if (kiln_txn_begin(db, KILN_READ, &txn) != KILN_OK ||
        kiln_container_count(txn, TABLE, &count) != KILN_OK)
        count = UINT64_MAX;
    kiln_txn_abort(txn);
    return count;
}

static inline uint64_t
item_sum(const kiln_item *item, uint64_t sum)
{
    if (item->type == KILN_TEXT)
        return ftk_checksum(item->data.data, item->data.size, sum);
    if (item->type == KILN_DOUBLE)
        return ftk_checksum(&item->real, sizeof(item->real), sum);
    return ftk_random_at(sum, item->type == KILN_INT ? (uint64_t)item->integer : item->type);
}

static inline uint64_t
index_sum(kiln_txn *txn, kiln_index index, uint64_t sum)
{
    kiln_index_cursor *cursor;
    uint64_t id, count;
    kiln_item item;

    OK(kiln_index_count(txn, index, &count));
    OK(kiln_index_cursor_open(txn, index, NULL, 0, &cursor));
    for (; kiln_index_cursor_next(cursor, &id, NULL, &item, 1) == KILN_OK; count--)
        sum = item_sum(&item, sum + id);
    kiln_index_cursor_close(cursor);
    CHECK_EQ(count, 0);
    return sum;
}

/* Of the records, their ids and their index entries.  It also checks the counts. */
static inline uint64_t
load_sum(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_record_cursor *cursor;
    kiln_record *record;
    uint64_t sum = 0, id, count;
    kiln_index index;
    kiln_walk walk;
    kiln_item item;

    OK(kiln_record_new(&record));
    OK(kiln_container_count(txn, TABLE, &count));
    OK(kiln_record_cursor_open(txn, TABLE, 0, &cursor));
    for (; kiln_record_cursor_next(cursor, &id, record) == KILN_OK; count--) {
        sum = ftk_random_at(sum, id);
        for (kiln_walk_begin(&walk, record); kiln_walk_next(&walk, &item) == KILN_OK;)
            sum = item_sum(&item, sum + (item.field << 8 | item.depth));
    }
    CHECK_EQ(count, 0);
    kiln_record_cursor_close(cursor);
    kiln_record_free(record);
    for (uint32_t i = 0; i < INDEXES; i++)
        if (kiln_index_find(txn, (char[]){(char)('a' + i), 0}, &index) == KILN_OK)
            sum = index_sum(txn, index, sum);
    kiln_txn_abort(txn);
    return sum;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static inline kiln_status
row_make(const struct load *load, uint64_t row, kiln_record *record)
{
    static const char *const tags[] = {"red", "Dark red", "", "a\001b", "more than sixteen bytes"};
    const uint64_t key = ftk_random_at(load->seed, row), odd = load->shape == ODD ? key % 307 : 9;
    const size_t size = odd == 0 ? TEXT_BYTES_MAX : odd == 1 ? 20000 : load->text_bytes;
    uint8_t text[TEXT_BYTES_MAX];
    ftk_status rc = KILN_OK;

    kiln_record_clear(record);
    if (odd == 2)
        return rc;
    compress_text(key, text, size);
    FTK_TRY(kiln_record_int(record, F_ROW, (int64_t)row));
    FTK_TRY(kiln_record_int(record, F_KEY, (int64_t)key));
    FTK_TRY(kiln_record_text(record, F_TEXT, (const char *)text, size));
    for (uint64_t i = load->shape == FLAT ? 1 : key % 4; i > 0; i--) {
        const char *tag = tags[(key >> 8 * i) % 5];

        FTK_TRY(kiln_record_text(record, F_TAG, tag, strlen(tag)));
    }
    if (load->shape != FLAT && key % 3 == 0) {
        FTK_TRY(kiln_record_group_begin(record, F_GROUP));
        FTK_TRY(kiln_record_double(record, F_REAL, (double)row / 4));
        FTK_TRY(kiln_record_group_end(record));
    }
    if (odd == 3 || odd == 4)
        rc = kiln_record_bool(record, odd == 3 ? F_ANY : F_LATE, true);
out:
    return rc;
}

static inline uint64_t
row_id(const struct load *load, uint64_t row)
{
    if (load->ids == IDS_GENERATED || (load->ids == IDS_MIXED && row / 150 % 2 == 0))
        return 0;
    return 100 * (load->ids == IDS_DESCENDING ? 1000000 - row : row);
}

/* Into the batch, or without one into the transaction. */
static inline kiln_status
rows_add(struct load *load, kiln_ingest_batch *batch, kiln_txn *txn)
{
    const uint64_t first = load->first_row + batch->number * load->batch_rows + 1;
    const uint64_t quarters = load->uneven ? ftk_random_at(~load->seed, batch->number) % 5 : 4;
    ftk_status rc = KILN_OK;

    for (uint64_t row = first; row < first + (load->batch_rows * quarters + 3) / 4; row++) {
        uint64_t id = row_id(load, row);

        FTK_TRY(row_make(load, row, batch->record));
        if (row == load->bad_row)
            FTK_TRY(load->spoil(batch->record, &id));
        if (txn == NULL) {
            (void)kiln_ingest_add(batch, batch->record, id); /* its error must end the load */
            continue;
        }
        FTK_TRY(kiln_record_add(txn, TABLE, batch->record, &id));
        load->done.records++;
        load->done.last_id = id;
    }
out:
    return rc;
}

/* ---- the two ways ---------------------------------------------------------------------------- */

static inline kiln_status
load_serially(struct load *load)
{
    const uint64_t txn_batches = load->txn_batches != 0 ? load->txn_batches : 1;
    kiln_ingest_progress committed = load->done = (kiln_ingest_progress){0};
    kiln_ingest_batch batch = {0};
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&batch.record));
    while (batch.number < load->batches) {
        if (txn == NULL)
            FTK_TRY(kiln_txn_begin(load->db, KILN_WRITE, &txn));
        FTK_TRY(rows_add(load, &batch, txn));
        load->done.batches = ++batch.number;
        if (batch.number % txn_batches != 0 && batch.number < load->batches)
            continue;
        if (load->change != NULL)
            FTK_TRY(load->change(load, txn, batch.number));
        rc = kiln_txn_commit(txn);
        txn = NULL;
        FTK_TRY(rc);
        committed = load->done;
    }
out:
    load->done = committed;
    kiln_txn_abort(txn);
    kiln_record_free(batch.record);
    return rc;
}

static inline kiln_status
load_fill(void *context, kiln_ingest_batch *batch)
{
    struct load *load = context;

    batch->is_last = batch->number + 1 == load->batches;
    return batch->number > load->batches ? KILN_CORRUPT : rows_add(load, batch, NULL);
}

static inline kiln_status
load_committing(void *context, kiln_txn *txn, const kiln_ingest_progress *progress)
{
    struct load *load = context;

    return load->change != NULL ? load->change(load, txn, progress->batches) : KILN_OK;
}

static inline void
load_committed(void *context, const kiln_ingest_progress *progress)
{
    struct load *load = context;
    const uint64_t step = load->txn_batches != 0 ? load->txn_batches : 1;
    const uint64_t left = load->batches - load->done.batches;

    CHECK_EQ(progress->batches - load->done.batches, step < left ? step : left);
    load->done = *progress;
}

static inline kiln_status
load_ingest(struct load *load)
{
    const kiln_ingest_options options = {
        sizeof(options),   load_fill,     load_committing, load_committed, load,
        load->txn_batches, load->threads, load->durability};

    load->done = (kiln_ingest_progress){0};
    return kiln_ingest(load->db, TABLE, &options);
}

/* Repeat a finished load serially, in a new database.  Returns that one's sum. */
static inline uint64_t
load_expected(const struct load *load, kiln_status status)
{
    const kiln_options options = engine_options(KILN_MEMORY | KILN_MANUAL_TASKS);
    struct load serial = *load;

    OK(kiln_open("serial", &options, &serial.db));
    load_define(&serial, serial.db);
    STATUS(load_serially(&serial), status);
    CHECK_EQ(load->done.batches, serial.done.batches);
    CHECK_EQ(load->done.records, serial.done.records);
    CHECK_EQ(load->done.last_id, serial.done.last_id);
    OK(kiln_tasks_wait(serial.db, UINT32_MAX));
    const uint64_t sum = load_sum(serial.db);

    OK(kiln_close(serial.db));
    return sum;
}

/* Compare, check and close. */
static inline void
load_close(kiln_db *db, uint64_t sum)
{
    OK(kiln_tasks_wait(db, UINT32_MAX));
    CHECK_EQ(load_sum(db), sum);
    records_close(db);
}

#endif
