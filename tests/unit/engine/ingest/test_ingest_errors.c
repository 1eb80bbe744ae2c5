/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/ingest/test_ingest_errors.c -- bad input, failing resources and power cuts. */
#include <errno.h>

#include "tests/support/gatedisk.h"
#include "tests/support/process_testing.h"
#include "tests/unit/engine/ingest/ingest_testing.h"

static const struct load small = {.batches = 12,
                                  .batch_rows = 10,
                                  .threads = 1,
                                  .text_bytes = 30,
                                  .indexes = 1 << BY_ROW | 1 << BY_KEY | 1 << BY_TAG};
static struct simdisk *disk;

static void
start(struct load *load, bool manual)
{
    kiln_options options = engine_options(KILN_CREATE);

    options.page_bytes = 4096;
    disk = simdisk_new(NULL);
    load_define(load, load_open(disk, "/db", &options, manual));
}

/* Exactly the reported records are stored, and another load adds the rest. */
static void
resume(struct load *load)
{
    const uint64_t rows = load->batches * load->batch_rows;

    CHECK_EQ(load_count(load->db), load->done.records);
    load->first_row = load->done.records;
    load->batches -= load->done.batches;
    if (load->batches > 0)
        OK(load_ingest(load));
    db_abandon(load->db);
    load->db = engine_open(disk, 0);
    CHECK_EQ(load_count(load->db), rows);
    engine_end(disk, load->db);
}

/* ---- bad input ------------------------------------------------------------------------------- */

static void
fails_as_a_serial_load(const struct load *model, kiln_status status, const char *message)
{
    for (uint32_t round = 0; round < 6; round++) {
        struct load load = *model;

        load.threads = (uint32_t[]){1, 2, 16}[round % 3];
        load.txn_batches = round < 3 ? 1 : 3;
        start(&load, round % 2 == 0);
        STATUS(load_ingest(&load), status);
        CHECK_HAS(kiln_error_last()->text, message);
        CHECK_HAS(kiln_db_error(load.db)->text, message);
        CHECK(load.done.prepared > 0);
        load_close(load.db, load_expected(&load, status));
        simdisk_free(disk);
    }
}

static enum flaw {
    OLD_VALUE,
    LAST_VALUE,
    OLD_ID,
    LAST_ID,
    TYPE,
    FIELD,
    OPEN_GROUP,
    UNREADABLE
} flaw;

static kiln_status
row_spoil(kiln_record *record, uint64_t *id)
{
    kiln_record_clear(record);
    if (flaw <= LAST_VALUE) /* with the last value, the batch's keys still ascend */
        return kiln_record_int(record, F_ROW, flaw == OLD_VALUE ? 3 : 70);
    if (flaw <= LAST_ID) {
        *id = flaw == OLD_ID ? 3 : UINT64_MAX - 14;
        return KILN_OK;
    }
    if (flaw <= FIELD)
        return kiln_record_int(record, flaw == TYPE ? F_TEXT : 99, 1);
    return flaw == OPEN_GROUP ? kiln_record_group_begin(record, F_GROUP) : KILN_IO;
}

static void
a_bad_row_is_named(void)
{
    static const kiln_status statuses[] = {KILN_EXISTS,  KILN_EXISTS,     KILN_EXISTS,
                                           KILN_NOSPACE, KILN_CONSTRAINT, KILN_CONSTRAINT,
                                           KILN_STATE,   KILN_IO};
    struct load load = small;
    char message[32];

    load.spoil = row_spoil;
    for (flaw = OLD_VALUE; flaw <= UNREADABLE; flaw++) {
        for (load.bad_row = 71; load.bad_row <= 80; load.bad_row += 9) {
            snprintf(message, sizeof(message),
                     "row %d: ", (int)load.bad_row + (flaw == LAST_ID ? 15 : 0));
            fails_as_a_serial_load(&load, statuses[flaw], message);
        }
    }
    flaw = OLD_VALUE;
    load.bad_row = 85;
    load.ids = IDS_ASCENDING;
    fails_as_a_serial_load(&load, KILN_EXISTS, " to 90: ");
}

static kiln_status
field_drop(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)load;
    return batches == 6 ? kiln_field_drop(txn, F_TEXT) : KILN_OK;
}

static kiln_status
container_drop(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)load;
    return batches == 6 ? kiln_container_drop(txn, TABLE) : KILN_OK;
}

static void
the_schema_changes_between_preparing_and_linking(void)
{
    struct load load = small;

    load.change = field_drop;
    fails_as_a_serial_load(&load, KILN_CONSTRAINT, "row 61: ");
    load.change = container_drop;
    load.threads = 16;
    start(&load, true);
    STATUS(load_ingest(&load), KILN_NOTFOUND);
    CHECK_HAS(kiln_error_last()->text, "row 61: ");
    CHECK_EQ(load.done.records, 60);
    engine_end(disk, load.db);
}

static kiln_status
cancel(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)txn;
    STATUS(kiln_close(load->db), KILN_STATE);
    return batches == 6 ? KILN_CANCELED : KILN_OK;
}

static void
the_ids_of_a_canceled_transaction_are_not_given_again(void)
{
    struct load load = small;

    load.change = cancel;
    start(&load, true);
    STATUS(load_ingest(&load), KILN_CANCELED);
    CHECK_HAS(kiln_error_last()->text, "rows 51 to 60: ");
    load.change = NULL;
    resume(&load);
    CHECK_EQ(load.done.last_id, 130);
}

static void
wrong_calls_are_refused(void)
{
    const kiln_ingest_options wrong[] = {
        {.fill = load_fill},
        KILN_INGEST_OPTIONS_INIT,
        {sizeof(wrong[0]), load_fill, .threads = KILN_INGEST_THREADS_MAX + 1},
        {sizeof(wrong[0]), load_fill, .durability = KILN_LAZY + 1}};
    struct load load = small;

    STATUS(load_ingest(&load), KILN_INVALID);
    STATUS(kiln_ingest_add(NULL, NULL, 0), KILN_INVALID);
    start(&load, true);
    STATUS(kiln_ingest(load.db, TABLE, NULL), KILN_INVALID);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        STATUS(kiln_ingest(load.db, TABLE, &wrong[i]), KILN_INVALID);
    OK(kiln_close(load.db));
    load.db = engine_open(disk, KILN_OPEN_READONLY);
    STATUS(load_ingest(&load), KILN_READONLY);
    engine_end(disk, load.db);
}

/* ---- memory, threads and space --------------------------------------------------------------- */

static kiln_status
compress_and_skip_ids(struct load *load, kiln_txn *txn, uint64_t batches)
{
    return load->first_row + batches == 1 ? kiln_container_compress(txn, TABLE, KILN_COMPRESS_ON)
                                          : kiln_container_id_reserve(txn, TABLE, 1000 * batches);
}

static void
allocations_fail(const struct load *model, uint64_t in_a_row)
{
    for (uint64_t nth = 1, hits = 1; hits > 0; nth++) {
        const uint64_t heap = ftk_mem_bytes();
        struct load load = *model;

        start(&load, true);
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, in_a_row);
        const kiln_status rc = load_ingest(&load);

        hits = ftk_fault_hits(FTK_FAULT_ALLOC);
        ftk_fault_disarm();
        CHECK(hits > 0 || (rc == KILN_OK && load.done.prepared > 0));
        STATUS(rc, load.done.batches == load.batches ? KILN_OK : KILN_NOMEM);
        if (rc != KILN_OK && load.done.batches > 0)
            CHECK_HAS(kiln_error_last()->text, "row");
        resume(&load);
        CHECK(nth == 1 || ftk_mem_bytes() == heap);
    }
}

static void
each_allocation_fails(void)
{
    struct load load = small;

    load.batches = 4;
    load.change = compress_and_skip_ids;
    allocations_fail(&load, 1);
    load.threads = 2;
    load.txn_batches = 2;
    allocations_fail(&load, UINT64_MAX);
    allocations_fail(&(struct load){.batches = 2, .batch_rows = 200, .text_bytes = 700}, 1);
}

/* Each record has 2,500 keys in BY_PAIR.  Batch 0 adds the columns. */
static kiln_status
pairs_fill(void *context, kiln_ingest_batch *batch)
{
    (void)context;
    for (int i = 0; i < 50; i++) {
        OK(kiln_record_int(batch->record, F_ROW, i));
        OK(kiln_record_text(batch->record, F_TAG, &(char){(char)('A' + i)}, 1));
    }
    for (int i = 0; i < (batch->number == 0 ? 1 : 250); i++)
        OK(kiln_ingest_add(batch, batch->record, 0));
    batch->is_last = batch->number == 1;
    return KILN_OK;
}

static void
a_batch_prepares_a_limited_number_of_keys(void)
{
    struct load load = {.batches = 2, .indexes = 1 << BY_PAIR};
    const kiln_ingest_options options = {sizeof(options), pairs_fill, .committed = load_committed,
                                         .context = &load, .threads = 1};

    start(&load, true);
    OK(kiln_ingest(load.db, TABLE, &options));
    CHECK(load.done.records == 251 && load.done.prepared > 100 && load.done.prepared < 200);
    engine_end(disk, load.db);
}

static void
no_thread_starts(void)
{
    struct load load = {.batches = 2500, .batch_rows = 1, .threads = 16};

    start(&load, false);
    ftk_fault_arm(FTK_FAULT_THREAD, 1, UINT64_MAX);
    CHECK_OK(load_ingest(&load));
    CHECK(ftk_fault_hits(FTK_FAULT_THREAD) >= 2 && load.done.prepared > 0);
    ftk_fault_disarm();
    resume(&load);
}

/* Each commit copies most leaves of the index.  Without threads, all commits stay pending. */
static void
pending_commits_do_not_fill_the_disk(void)
{
    uint64_t stored[2];

    for (int ingests = 0; ingests < 2; ingests++) {
        struct load load = {.batches = 200, .batch_rows = 200, .text_bytes = 300, .indexes = 3};

        start(&load, true);
        simdisk_capacity(disk, 16 << 20);
        STATUS(ingests ? load_ingest(&load) : load_serially(&load), KILN_NOSPACE);
        CHECK(!ingests || strncmp(kiln_error_last()->text, "row", 3) == 0);
        stored[ingests] = load.done.records;
        simdisk_capacity(disk, 0);
        resume(&load);
    }
    CHECK_MSG(stored[1] >= stored[0] * 9 / 10, "%d records, but %d serially", (int)stored[1],
              (int)stored[0]);
}

static kiln_status
pending_check(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)txn;
    CHECK(batches - load->done.batches <= 260); /* 64 MiB, at four pages for each commit */
    return KILN_OK;
}

static void
pending_commits_keep_a_limited_number_of_pages(void)
{
    struct load load = small;
    kiln_options options = engine_options(KILN_CREATE);

    load.batches = 270;
    load.change = pending_check;
    options.page_bytes = 65536;
    disk = simdisk_new(NULL);
    load_define(&load, load_open(disk, "/db", &options, true));
    OK(load_ingest(&load));
    resume(&load);
}

static void
the_disk_fills_among_prebuilt_leaves(void)
{
    for (uint64_t capacity = 5 << 20; capacity < 10 << 20; capacity += 1700 << 10) {
        struct load load = {.batches = 12, .batch_rows = 1000, .threads = 2, .text_bytes = 800};

        start(&load, true);
        simdisk_capacity(disk, capacity);
        STATUS(load_ingest(&load), KILN_NOSPACE);
        simdisk_capacity(disk, 0);
        resume(&load);
    }
}

/* ---- syncs and power cuts -------------------------------------------------------------------- */

/* Whole transactions survive, and at least so many records. */
static void
cut_check(const struct load *load, struct simdisk *cut, uint64_t seed, uint64_t records)
{
    simdisk_crash(cut, seed);
    kiln_db *db = engine_open(cut, 0);

    CHECK(load_count(db) >= records && load_count(db) % load->batch_rows == 0);
    engine_end(cut, db);
}

static kiln_status
power_cut(struct load *load, kiln_txn *txn, uint64_t batches)
{
    const uint64_t visible = load_count(load->db);

    (void)txn;
    CHECK(visible >= load->done.records);
    cut_check(load, simdisk_clone(disk, 1), load->seed + batches, visible);
    return KILN_OK;
}

static void
reported_and_visible_commits_survive_a_power_cut(void)
{
    struct ftk_random random = test_random();

    for (uint64_t round = 0; round < test_rounds(8); round++) {
        struct load load = small;

        load.seed = ftk_random_next(&random);
        load.threads = 2;
        load.text_bytes = 700;
        load.batch_rows = round % 4 < 2 ? 10 : 200;
        load.change = power_cut;
        start(&load, round % 2 == 0);
        OK(load_ingest(&load));
        db_abandon(load.db);
        cut_check(&load, disk, load.seed, load.done.records);
    }
}

static kiln_status
sync_hold(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)txn;
    if (batches == 1)
        gate_hold(GATE_SYNC);
    else if (batches <= 10)
        CHECK(gate_wait(GATE_SYNC) && load->done.records == 0 && load_count(load->db) == 0);
    if (batches == 10)
        gate_let(GATE_SYNC);
    if (batches >= 10) /* the thread syncs them without the writer's help */
        EVENTUALLY(load_count(load->db) == (batches - 1) * load->batch_rows);
    return KILN_OK;
}

static void
commits_continue_unseen_while_a_sync_is_in_flight(void)
{
    const kiln_options options = engine_options(KILN_CREATE);
    struct load load = small;

    disk = simdisk_new(NULL);
    gate_install(disk, SIZE_MAX);
    load_define(&load, load_open(disk, "/db", &options, false));
    load.change = sync_hold;
    OK(load_ingest(&load));
    resume(&load);
}

static kiln_status
sync_break(struct load *load, kiln_txn *txn, uint64_t batches)
{
    (void)txn;
    if (batches == load->seed)
        simdisk_fail(disk, SIMDISK_SYNC, 1, UINT64_MAX, EIO);
    if (batches == load->seed + 1 && !load->db->manual)
        EVENTUALLY(simdisk_failed(disk) > 0);
    return KILN_OK;
}

static void
a_failed_sync_names_the_rows_in_doubt(void)
{
    for (uint64_t round = 0; round < 8; round++) {
        struct load load = small;
        char message[32];

        load.seed = 3 + 3 * (round / 2);
        load.change = sync_break;
        start(&load, round % 2 == 0);
        STATUS(load_ingest(&load), KILN_FAILED);
        snprintf(message, sizeof(message), "rows %d to ", (int)load.done.records + 1);
        CHECK_HAS(kiln_error_last()->text, message);
        CHECK(load.done.batches < load.seed);
        db_abandon(load.db);
        simdisk_fail_clear(disk);
        cut_check(&load, disk, round, load.done.records);
    }
}

TEST_MAIN("ingest_errors", TEST(a_bad_row_is_named),
          TEST(the_schema_changes_between_preparing_and_linking),
          TEST(the_ids_of_a_canceled_transaction_are_not_given_again),
          TEST(wrong_calls_are_refused), TEST(each_allocation_fails), TEST(no_thread_starts),
          TEST(a_batch_prepares_a_limited_number_of_keys),
          TEST(pending_commits_do_not_fill_the_disk),
          TEST(pending_commits_keep_a_limited_number_of_pages),
          TEST(the_disk_fills_among_prebuilt_leaves),
          TEST(reported_and_visible_commits_survive_a_power_cut),
          TEST(commits_continue_unseen_while_a_sync_is_in_flight),
          TEST(a_failed_sync_names_the_rows_in_doubt))
