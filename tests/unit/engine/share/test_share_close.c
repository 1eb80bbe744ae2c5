/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_close.c -- a close that packs the file yields to arrivals. */
#include "engine/maintain/compact.h"
#include "engine/maintain/idle.h"
#include "engine/maintain/packing_format.h"
#include "engine/txn/db_share.h"
#include "ftk/dir_queue.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 40000, VALUE_BYTES = 100 };

static uint64_t
key_of(uint64_t index)
{
    return index * UINT64_C(0x9e3779b97f4a7c15);
}

/* Random keys leave the leaves two thirds full. */
static kiln_db *
loaded(const kiln_options *options)
{
    kiln_txn *txn = NULL;
    kiln_db *db;

    MUST(kiln_open(path, options, &db));
    for (uint64_t i = 1; i <= KEYS; i++) {
        txn = txn != NULL ? txn : begin(db, KILN_WRITE);
        MUST(put_try(txn, key_of(i), i, VALUE_BYTES));
        if (i % 200 == 0) {
            MUST(kiln_txn_commit(txn));
            txn = NULL;
        }
    }
    return db;
}

static bool
is_packed(void)
{
    struct stat about;

    INSIST(stat(file_path("data.kdb"), &about) == 0);
    return (uint64_t)about.st_size < (uint64_t)KEYS * (8 + VALUE_BYTES) * 135 / 100;
}

static unsigned
note_get(void)
{
    FILE *lock = fopen(file_path("lock"), "r");
    int note;

    INSIST(lock != NULL && fseek(lock, PACKING_NOTE_AT, SEEK_SET) == 0);
    note = fgetc(lock);
    INSIST(fclose(lock) == 0);
    return note == EOF ? PACKING_DONE : (unsigned)note;
}

static void
a_later_close_packs(void)
{
    kiln_db *db = open_with(KILN_SHARED);

    CHECK(!is_packed());
    CHECK_EQ(note_get(), PACKING_BY_CLOSE);
    STORE(db, key_of(1), 1);
    MUST(kiln_close(db));
    CHECK(is_packed());
    CHECK_EQ(note_get(), PACKING_DONE);
    files_check(key_of(KEYS), KEYS);
}

static void
a_close_that_is_alone_packs(void)
{
    const kiln_options options = options_with(KILN_SHARED | KILN_CREATE);

    case_begin();
    MUST(kiln_close(loaded(&options)));
    CHECK(is_packed());
    CHECK_EQ(note_get(), PACKING_DONE);
}

static _Atomic bool closing;
static kiln_db *_Atomic arrival;

/* The close cannot continue until this reader has its value. */
static void
reader_arrive(void *context, const kiln_event *event)
{
    kiln_options options = options_with(KILN_SHARED | KILN_OPEN_READONLY);
    kiln_db *db;

    (void)context;
    if (event->kind != KILN_EVENT_CHECKPOINT_BEGIN || !atomic_exchange(&closing, false))
        return;
    options.wait_ms = 2000;
    MUST(kiln_open(path, &options, &db));
    INSIST(load(db, key_of(KEYS)) == KEYS);
    arrival = db;
}

static void
a_reader_does_not_wait_for_the_close(void)
{
    kiln_options options = options_with(KILN_SHARED | KILN_CREATE);
    kiln_db *db;

    case_begin();
    options.event = reader_arrive;
    db = loaded(&options);
    MUST(kiln_checkpoint(db)); /* so the fill extends the file */
    closing = true;
    MUST(kiln_close(db));
    INSIST(arrival != NULL);
    CHECK_EQ(load(arrival, key_of(1)), 1);
    MUST(kiln_check(arrival, NULL));
    MUST(kiln_close(arrival));
    a_later_close_packs();
}

static void
an_open_that_waits_is_an_arrival(void)
{
    const kiln_options options = options_with(KILN_CREATE);
    struct ftk_dir_queue *queue;
    kiln_db *db;

    case_begin();
    db = loaded(&options);
    queue = ftk_dir_queue_join(path); /* as an open with wait_ms does */
    INSIST(queue != NULL);
    MUST(kiln_close(db));
    ftk_dir_queue_leave(queue);
    a_later_close_packs();
}

static void *
packing_run(void *db)
{
    MUST(compact_at_close(db));
    return NULL;
}

static bool
writer_is_awaited(kiln_db *db)
{
    bool awaited;

    ftk_mutex_lock(&db->queue_mutex);
    awaited = db->queue_first != NULL;
    ftk_mutex_unlock(&db->queue_mutex);
    return awaited;
}

/* The mark is set while the packing waits for its first step.  Returns the number of its steps. */
static uint64_t
packing_interrupt(kiln_db *db)
{
    const uint64_t commits = atomic_load(&db->commits);
    struct ftk_file *lock;
    pthread_t thread;

    MUST(ftk_file_open_in(db->dir, "lock", FTK_OPEN_READ_ONLY | FTK_OPEN_LOCKABLE, &lock));
    MUST(db_writer_lock(db, PATIENCE_MS));
    INSIST(pthread_create(&thread, NULL, packing_run, db) == 0);
    AWAIT(writer_is_awaited(db));
    MUST(ftk_file_mark(lock, ARRIVAL_MARK, true));
    db_writer_unlock(db);
    INSIST(pthread_join(thread, NULL) == 0);
    ftk_file_close(lock);
    return atomic_load(&db->commits) - commits;
}

static void
packing_stops_after_a_step_and_is_left_to_an_idle_owner(void)
{
    kiln_options options = options_with(KILN_CREATE);
    kiln_db *db;

    case_begin();
    db = loaded(&options);
    CHECK(packing_interrupt(db) <= 1);
    CHECK_EQ(note_get(), PACKING_BY_CLOSE);
    CHECK(packing_interrupt(db) <= 1);
    CHECK_EQ(note_get(), PACKING_BY_IDLE);
    db->options.flags |= KILN_NO_COMPACT;
    MUST(kiln_close(db));

    MUST(kiln_close(open_with(0)));
    CHECK(!is_packed());
    options.checkpoint_ms = 0;
    MUST(kiln_open(path, &options, &db));
    for (unsigned i = 0; i < 3; i++)
        (void)idle_look(db);
    CHECK_EQ(note_get(), PACKING_DONE);
    MUST(kiln_close(db));
    CHECK(is_packed());
    files_check(key_of(KEYS), KEYS);
}

TEST_MAIN("share_close", TEST(a_close_that_is_alone_packs),
          TEST(a_reader_does_not_wait_for_the_close), TEST(an_open_that_waits_is_an_arrival),
          TEST(packing_stops_after_a_step_and_is_left_to_an_idle_owner))
