/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/utils/test_utils_spans.c -- several threads give the bytes and the errors of one. */
#include "tests/support/record_testing.h"
#include "utils/formats/kiln_spans.h"

enum { RECORDS = 3000, LARGE_FROM = 1500, LARGE_COUNT = 12 };

/* A record gives its ids and as many further bytes as its one field says. */
struct run {
    kiln_db *db;
    kiln_container container;
    uint64_t ids[RECORDS];
    uint64_t fail_id;    /* no thread can write it */
    bool others_fail;    /* now and then */
    uint64_t taken;      /* records */
    size_t bytes_max;    /* that were given out at once */
    uint64_t by_others;  /* records that were written in other threads */
    uint64_t take_limit; /* of records; 0: none */
};

struct head {
    uint64_t id, id_before, thread, padding;
};

static ftk_status
padded_write(void *context, const struct utils_met *met, struct ftk_buffer *out)
{
    const struct run *run = context;
    struct head head = {met->id, met->id_before, met->thread, 0};
    kiln_item item;

    FTK_ASSERT(kiln_record_find(met->record, 1, 0, &item) == KILN_OK);
    head.padding = (uint64_t)item.integer;
    ftk_buffer_add(out, &head, sizeof(head));
    if (met->id == run->fail_id || (run->others_fail && met->thread != 0 && met->id % 97 == 0))
        return FTK_FAIL(FTK_NOTFOUND, "refused in thread %zu", met->thread);
    if (ftk_buffer_reserve(out, head.padding) != NULL)
        out->size += head.padding;
    return ftk_buffer_status(out);
}

static ftk_status
padded_take(void *context, struct ftk_span bytes, uint64_t count)
{
    struct run *run = context;
    struct head head;
    size_t at = 0;

    for (; count > 0; count--, run->taken++, at += sizeof(head) + head.padding) {
        REQUIRE(run->taken < RECORDS && at < bytes.size);
        memcpy(&head, bytes.bytes + at, sizeof(head));
        REQUIRE(head.id == run->ids[run->taken]);
        REQUIRE(head.id_before == (run->taken > 0 ? run->ids[run->taken - 1] : 0));
        run->by_others += head.thread != 0;
    }
    REQUIRE_EQ(at, bytes.size);
    if (bytes.size > run->bytes_max)
        run->bytes_max = bytes.size;
    return run->take_limit != 0 && run->taken >= run->take_limit ? FTK_FAIL(FTK_CANCELED, "enough")
                                                                 : FTK_OK;
}

/* Ids are dense, far apart and dense again, up to the highest; some records give a megabyte. */
static void
run_begin(struct run *run)
{
    struct ftk_random random = test_random();
    kiln_record *record;
    kiln_field field;
    kiln_txn *txn;
    uint64_t id = 0;

    *run = (struct run){.db = records_open()};
    txn = records_begin(run->db, KILN_WRITE);
    OK(kiln_field_define(txn, "padding", KILN_INT, &field));
    OK(kiln_container_define(txn, "all", &run->container));
    OK(kiln_record_new(&record));
    for (size_t i = 0; i < RECORDS; i++) {
        id += i / 200 == 10 ? 1 + ftk_random_below(&random, UINT64_C(1) << 50) : 1;
        run->ids[i] = i < RECORDS - 1 ? id : UINT64_MAX;
        kiln_record_clear(record);
        OK(kiln_record_int(record, field, i - LARGE_FROM < LARGE_COUNT ? 1 << 20 : 8000));
        OK(kiln_record_add(txn, run->container, record, &run->ids[i]));
    }
    OK(kiln_txn_commit(txn));
    kiln_record_free(record);
}

static ftk_status
run_in(struct run *run, kiln_txn *txn, size_t threads)
{
    const struct utils_spans spans = {run->db, threads, padded_write, padded_take, run};

    run->taken = run->by_others = 0;
    return utils_spans_run(&spans, txn, run->container);
}

static void
records_come_in_order_and_in_bounded_pieces(void)
{
    struct run run;
    kiln_txn *txn;

    run_begin(&run);
    txn = records_begin(run.db, KILN_READ);
    for (size_t threads = 1; threads <= UTILS_SPAN_THREADS_MAX + 1; threads++) {
        OK(run_in(&run, txn, threads));
        CHECK(run.taken == RECORDS && (run.by_others > RECORDS / 4) == (threads > 1));
    }
    CHECK(run.bytes_max < 6 << 20);
    kiln_txn_abort(txn);
    records_close(run.db);
}

static void
what_a_thread_leaves_undone_is_done(void)
{
    struct run run;
    kiln_txn *txn;

    run_begin(&run);
    txn = records_begin(run.db, KILN_READ);
    run.others_fail = true;
    ftk_fault_arm_chance(FTK_FAULT_THREAD, 3, test_seed());
    OK(run_in(&run, txn, 3));
    ftk_fault_disarm();
    CHECK_EQ(run.taken, RECORDS);
    kiln_txn_abort(txn);
    records_close(run.db);
}

static void
an_error_comes_behind_all_records_before_it(void)
{
    struct run run;
    kiln_txn *txn;

    run_begin(&run);
    txn = records_begin(run.db, KILN_READ);
    for (size_t at = 0; at < RECORDS; at += (RECORDS - 1) / 7) {
        run.fail_id = run.ids[at];
        STATUS(run_in(&run, txn, 3), KILN_NOTFOUND);
        CHECK_STR(kiln_error_last()->text, "refused in thread 0");
        CHECK_EQ(run.taken, at);
    }
    run.fail_id = 0;
    run.take_limit = 500;
    STATUS(run_in(&run, txn, 3), KILN_CANCELED);
    kiln_txn_abort(txn);
    records_close(run.db);
}

static void
no_thread_reads_another_state(void)
{
    kiln_txn *old, *writer;
    struct run run;

    run_begin(&run);
    old = records_begin(run.db, KILN_READ);
    writer = records_begin(run.db, KILN_WRITE);
    OK(kiln_record_delete(writer, run.container, UINT64_MAX));
    OK(run_in(&run, writer, 3));
    CHECK(run.taken == RECORDS - 1 && run.by_others == 0);
    OK(kiln_txn_commit(writer));
    OK(run_in(&run, old, 3));
    CHECK(run.taken == RECORDS && run.by_others == 0);
    kiln_txn_abort(old);
    records_close(run.db);
}

TEST_MAIN("utils_spans", TEST(records_come_in_order_and_in_bounded_pieces),
          TEST(what_a_thread_leaves_undone_is_done),
          TEST(an_error_comes_behind_all_records_before_it), TEST(no_thread_reads_another_state))
