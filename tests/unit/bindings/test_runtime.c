/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/bindings/test_runtime.c -- kiln_runtime.h, and the queue of waiting opens. */
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/dir_queue.h"
#include "tests/unit/engine/engine_testing.h"

enum { WAITERS = 4, PATIENCE_MS = 120000 };

static kiln_db *
open_db(const char *path, uint32_t wait_ms)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE, .wait_ms = wait_ms};
    kiln_db *db = NULL;

    (void)kiln_open(path, &options, &db);
    return db;
}

static int
interrupt_at_once(void *context)
{
    (void)context;
    return 1;
}

/* A thread that waits for the database or for its writer lock. */
struct waiter {
    pthread_t thread;
    kiln_db *db; /* NULL: it opens the database */
    atomic_int polls;
    int place;
};
static atomic_int served;

static int
count_poll(void *context)
{
    atomic_fetch_add(&((struct waiter *)context)->polls, 1);
    return 0;
}

static void *
wait_and_note_place(void *context)
{
    struct waiter *waiter = context;
    kiln_txn *txn = NULL;
    kiln_db *db = NULL;

    kiln_interrupt_set(count_poll, waiter);
    if (waiter->db == NULL)
        db = open_db("queue", PATIENCE_MS);
    else
        (void)kiln_txn_begin(waiter->db, KILN_WRITE, &txn);
    waiter->place = db != NULL || txn != NULL ? atomic_fetch_add(&served, 1) : -1;
    kiln_txn_abort(txn);
    (void)kiln_close(db);
    return NULL;
}

static void
waiter_start(struct waiter *waiter, kiln_db *db)
{
    waiter->db = db;
    REQUIRE(pthread_create(&waiter->thread, NULL, wait_and_note_place, waiter) == 0);
    for (int ms = 0; ms < PATIENCE_MS && atomic_load(&waiter->polls) == 0; ms++)
        ftk_clock_sleep_ns(1000000);
}

static void
waiting_opens_are_served_in_order(void)
{
    struct waiter waiters[WAITERS] = {0};
    kiln_db *db = open_db("queue", 0);

    REQUIRE(db != NULL);
    atomic_store(&served, 0);
    for (int i = 0; i < WAITERS; i++)
        waiter_start(&waiters[i], NULL);
    OK(kiln_close(db));
    db = open_db("queue", PATIENCE_MS); /* an immediate second open goes to the end */
    CHECK(db != NULL);
    CHECK_EQ(atomic_load(&served), WAITERS);
    OK(kiln_close(db));
    for (int i = 0; i < WAITERS; i++) {
        pthread_join(waiters[i].thread, NULL);
        CHECK_EQ(waiters[i].place, i);
    }
}

static int
interrupt_when_late(void *deadline_ns)
{
    return ftk_clock_ns() > *(uint64_t *)deadline_ns;
}

/* A ticket that nobody renews is what a process leaves that was stopped while it waited. */
static void
a_stopped_waiter_does_not_block_the_others(void)
{
    uint64_t deadline_ns = ftk_clock_ns() + PATIENCE_MS * UINT64_C(1000000) / 4;
    struct ftk_dir_queue *stopped;
    kiln_db *db;

    OK(kiln_close(open_db("stopped", 0)));
    stopped = ftk_dir_queue_join("stopped");
    REQUIRE(stopped != NULL);
    kiln_interrupt_set(interrupt_when_late, &deadline_ns);
    db = open_db("stopped", UINT32_MAX);
    kiln_interrupt_set(NULL, NULL);
    CHECK(db != NULL);
    OK(kiln_close(db));
    CHECK(ftk_dir_queue_is_first(stopped));
    ftk_dir_queue_leave(stopped);
}

static void
an_interrupt_ends_each_wait(void)
{
    kiln_db *db = open_db("waits", 0);
    kiln_txn *held = engine_begin(db, KILN_WRITE), *txn;

    kiln_interrupt_set(interrupt_at_once, NULL);
    CHECK(open_db("waits", UINT32_MAX) == NULL);
    CHECK_EQ(kiln_error_last()->status, KILN_CANCELED);
    STATUS(kiln_txn_begin(db, KILN_WRITE, &txn), KILN_CANCELED);
    STATUS(kiln_compact(db, NULL, NULL), KILN_CANCELED);
    OK(kiln_put(held, engine_coll(held, "c"), "k", 1, "v", 1, 0));
    OK(kiln_txn_commit(held));
    OK(kiln_close(db));
    kiln_interrupt_set(NULL, NULL);
    db = open_db("waits", PATIENCE_MS);
    CHECK(db != NULL);
    OK(kiln_close(db));
}

static void
hold_checkpoint(void *released, const kiln_event *event)
{
    for (int ms = 0; ms < PATIENCE_MS && event->kind == KILN_EVENT_CHECKPOINT_BEGIN &&
                     !atomic_load((atomic_bool *)released);
         ms++)
        ftk_clock_sleep_ns(1000000);
}

static void
an_interrupt_ends_an_index_build_and_the_wait_for_a_checkpoint(void)
{
    atomic_bool released = true;
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_index_options index = KILN_INDEX_OPTIONS_INIT;
    kiln_index_part part = {0};
    kiln_record *record;
    kiln_index number;
    uint64_t id = 0;
    kiln_txn *txn;
    kiln_db *db;

    options.event = hold_checkpoint;
    options.event_context = &released;
    OK(kiln_open("work", &options, &db));
    atomic_store(&released, false);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "name", KILN_TEXT, &part.field));
    OK(kiln_container_define(txn, "people", &index.container));
    OK(kiln_record_new(&record));
    OK(kiln_record_add(txn, index.container, record, &id));
    kiln_record_free(record);
    index.name = "by_name";
    index.parts = &part;
    index.part_count = 1;

    kiln_interrupt_set(interrupt_at_once, NULL);
    STATUS(kiln_index_define(txn, &index, &number), KILN_CANCELED);
    STATUS(kiln_index_find(txn, index.name, &number), KILN_NOTFOUND);
    OK(kiln_txn_commit(txn));
    STATUS(kiln_checkpoint(db), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    atomic_store(&released, true);
    OK(kiln_checkpoint(db));
    OK(kiln_check(db, NULL));
    OK(kiln_close(db));
}

struct handover {
    kiln_db *db;
    kiln_txn *held;
    struct waiter later;
};

/* The writer lock becomes free while the callback runs, and the callback takes it itself. */
static int
write_inside_callback(void *context)
{
    struct handover *handover = context;

    if (handover->held != NULL) {
        kiln_txn_abort(handover->held);
        handover->held = NULL;
        kiln_txn_abort(engine_begin(handover->db, KILN_WRITE));
    }
    return 0;
}

static int
close_inside_callback(void *context)
{
    struct handover *handover = context;

    kiln_txn_abort(handover->held);
    REQUIRE(kiln_close(handover->db) == KILN_STATE);
    return 1;
}

static void
a_callback_cannot_close_the_database_of_the_waiting_call(void)
{
    struct handover handover = {.db = open_db("closing", 0)};
    kiln_txn *txn;

    handover.held = engine_begin(handover.db, KILN_WRITE);
    kiln_interrupt_set(close_inside_callback, &handover);
    STATUS(kiln_txn_begin(handover.db, KILN_WRITE, &txn), KILN_CANCELED);
    kiln_interrupt_set(NULL, NULL);
    OK(kiln_close(handover.db));
}

/* Another writer joins the queue during the first poll; a later poll releases the lock. */
static int
let_another_writer_queue(void *context)
{
    struct handover *handover = context;

    if (handover->later.db == NULL)
        waiter_start(&handover->later, handover->db);
    else
        atomic_store(&served, 1);
    return 0;
}

static void *
release_after_second_poll(void *context)
{
    struct handover *handover = context;
    bool queued = false;

    for (int ms = 0; ms < PATIENCE_MS && !queued; ms++) {
        kiln_db *db = handover->db;

        ftk_clock_sleep_ns(1000000);
        ftk_mutex_lock(&db->queue_mutex);
        queued = atomic_load(&served) == 1 && db->queue_first != db->queue_last;
        ftk_mutex_unlock(&db->queue_mutex);
    }
    kiln_txn_abort(handover->held);
    return NULL;
}

static void
a_polling_writer_keeps_its_place_and_may_write(void)
{
    struct handover handover = {.db = open_db("place", 0)};
    pthread_t releaser;
    kiln_txn *txn;

    handover.held = engine_begin(handover.db, KILN_WRITE);
    kiln_interrupt_set(write_inside_callback, &handover);
    txn = engine_begin(handover.db, KILN_WRITE);

    handover.held = txn;
    atomic_store(&served, 0);
    kiln_interrupt_set(let_another_writer_queue, &handover);
    REQUIRE(pthread_create(&releaser, NULL, release_after_second_poll, &handover) == 0);
    txn = engine_begin(handover.db, KILN_WRITE);
    kiln_interrupt_set(NULL, NULL);
    CHECK_EQ(atomic_load(&served), 1); /* the later writer has not been served */
    kiln_txn_abort(txn);
    pthread_join(releaser, NULL);
    pthread_join(handover.later.thread, NULL);
    OK(kiln_close(handover.db));
}

static void *
leave_everything_open(void *context)
{
    kiln_backup_options backup;
    uint32_t reply[2];
    kiln_txn *txn;
    kiln_db *db;
    int cancel;

    OK(kiln_thread_bind(&cancel));
    OK(kiln_close(open_db("closed", 0)));
    db = open_db("bound", 0);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_put(txn, engine_coll(txn, "c"), "kept", 4, "v", 1, 0));
    OK(kiln_txn_commit(txn));
    for (int i = 0; i < 20; i++)
        (void)engine_begin(db, KILN_READ);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_put(txn, engine_coll(txn, "c"), "aborted", 7, "v", 1, 0));

    STATUS(kiln_thread_call(cancel, 0, 1, db, NULL, NULL), KILN_INVALID);
    STATUS(kiln_thread_call(-1, KILN_CALL_CHECKPOINT, 1, db, NULL, NULL), KILN_INVALID);
    OK(kiln_thread_call(cancel, KILN_CALL_COMPACT, 1, db, NULL, NULL)); /* waits for `txn` */
    OK(kiln_thread_call(cancel, KILN_CALL_CHECKPOINT, 2, db, NULL, NULL));
    CHECK(read(cancel, reply, sizeof(reply)) == sizeof(reply));
    CHECK(reply[0] == 2 && reply[1] == KILN_OK);
    close(cancel);
    kiln_backup_options_init(&backup);
    backup.path = "backup";
    STATUS(kiln_backup(db, &backup, NULL), KILN_CANCELED);
    kiln_thread_cancel(NULL);
    STATUS(kiln_compact(db, NULL, NULL), KILN_CANCELED);
    return context;
}

static void
a_bound_database_ends_with_its_thread(void)
{
    pthread_t thread;
    kiln_slice value;
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE(pthread_create(&thread, NULL, leave_everything_open, NULL) == 0);
    pthread_join(thread, NULL);
    db = open_db("bound", 0);
    REQUIRE(db != NULL);
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_get(txn, engine_coll(txn, "c"), "kept", 4, &value));
    STATUS(kiln_get(txn, engine_coll(txn, "c"), "aborted", 7, &value), KILN_NOTFOUND);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

/* With KILN_MANUAL_TASKS nothing builds the index until a call waits for it. */
static void *
wait_for_an_index(void *context)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE | KILN_MANUAL_TASKS};
    kiln_index_options index = KILN_INDEX_OPTIONS_INIT;
    kiln_index_part part = {0};
    kiln_record *record;
    kiln_index number;
    uint64_t id = 0;
    kiln_txn *txn;
    kiln_db *db;
    int cancel;

    OK(kiln_thread_bind(&cancel));
    OK(kiln_open("building", &options, &db));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_field_define(txn, "name", KILN_TEXT, &part.field));
    OK(kiln_container_define(txn, "people", &index.container));
    OK(kiln_record_new(&record));
    OK(kiln_record_add(txn, index.container, record, &id));
    kiln_record_free(record);
    index.name = "by_name";
    index.parts = &part;
    index.part_count = 1;
    index.flags = KILN_BACKGROUND;
    OK(kiln_index_define(txn, &index, &number));
    OK(kiln_txn_commit(txn));
    close(cancel);
    STATUS(kiln_index_wait(db, number, PATIENCE_MS, NULL, NULL), KILN_CANCELED);
    return context;
}

/* Otherwise the thread's exit waits for the build, which may wait for the thread's transaction. */
static void
a_wait_for_an_index_is_canceled_too(void)
{
    pthread_t thread;

    REQUIRE(pthread_create(&thread, NULL, wait_for_an_index, NULL) == 0);
    pthread_join(thread, NULL);
}

TEST_MAIN("runtime", TEST(a_stopped_waiter_does_not_block_the_others),
          TEST(a_callback_cannot_close_the_database_of_the_waiting_call),
          TEST(a_wait_for_an_index_is_canceled_too), TEST(waiting_opens_are_served_in_order),
          TEST(an_interrupt_ends_each_wait),
          TEST(an_interrupt_ends_an_index_build_and_the_wait_for_a_checkpoint),
          TEST(a_polling_writer_keeps_its_place_and_may_write),
          TEST(a_bound_database_ends_with_its_thread))
