/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/backup/test_backup_streams.c -- on the real disk: pipes, functions, threads,
 * writers.
 */
#include <fcntl.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/clock.h"
#include "tests/support/backup_testing.h"

static struct shop shop;

struct tape {
    struct ftk_buffer bytes;
    size_t at;
    uint64_t done, total, calls, cancel_at;
    bool busy; /* the database is changed meanwhile */
    int descriptor;
};

static kiln_status
tape_write(void *context, const void *bytes, size_t size)
{
    struct tape *tape = context;

    ftk_buffer_add(&tape->bytes, bytes, size);
    return KILN_OK;
}

static kiln_status
tape_read(void *context, size_t index, void *buffer, size_t buffer_size, size_t *read_out)
{
    struct tape *tape = context;
    size_t left = tape->bytes.size - tape->at, most = 1 + (size_t)shop_below(&shop, 100000);

    (void)index;
    *read_out = left < buffer_size ? left : buffer_size;
    *read_out = *read_out < most ? *read_out : most;
    memcpy(buffer, tape->bytes.bytes + tape->at, *read_out);
    tape->at += *read_out;
    return KILN_OK;
}

static int
tape_progress(void *context, uint64_t done, uint64_t total)
{
    struct tape *tape = context;

    CHECK(tape->done <= done && done <= total);
    tape->done = done;
    tape->total = total;
    for (int i = 0; tape->busy && tape->calls < 3 && i < 3; i++) {
        shop_commit(&shop, 1500);
        REQUIRE_OK(kiln_compact(shop.db, NULL, NULL));
        CHECK_STATUS(kiln_close(shop.db), KILN_STATE);
    }
    return ++tape->calls == tape->cancel_at;
}

static kiln_backup_options
to_tape(struct tape *tape)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.write = tape_write;
    options.progress = tape_progress;
    options.context = tape;
    return options;
}

static uint64_t
tape_restore(struct tape *tape, const char *name)
{
    kiln_restore_options options = shop_chain((const char *[]){NULL}, 1);

    options.read = tape_read;
    options.progress = tape_progress;
    options.context = tape;
    tape->done = tape->busy = 0;
    REQUIRE_OK(kiln_restore(test_path(name), &options, NULL));
    CHECK(tape->done == tape->bytes.size && tape->total == tape->done);
    ftk_buffer_release(&tape->bytes);
    return shop_digest_at(NULL, test_path(name));
}

static void
writes_and_compactions_meanwhile_do_not_show(void)
{
    struct tape tape = {.busy = true};
    kiln_backup_options options = to_tape(&tape);
    kiln_backup_info info = {.size = sizeof(info)};
    uint64_t digest, id;

    shop_begin(&shop, NULL, test_path("db"), NULL, 0);
    shop_commit(&shop, 5000);
    digest = shop_digest(&shop);
    id = shop_txn_id(&shop);
    options.compression = 1;
    options.threads = 3;
    REQUIRE_OK(kiln_backup(shop.db, &options, &info));
    CHECK(info.txn_id == id && info.stream_bytes == tape.bytes.size);
    CHECK(info.stream_bytes < info.saved_bytes / 2 && info.saved_bytes == info.used_bytes);
    CHECK(tape.done == info.used_bytes && tape.total == tape.done);
    CHECK_EQ(tape_restore(&tape, "new"), digest);
    REQUIRE_OK(kiln_close(shop.db));
}

static void
values_of_several_runs_come_back(void)
{
    const char *paths[] = {test_path("full"), test_path("more")};
    kiln_restore_options chain = shop_chain(paths, 2);
    kiln_backup_info full, more, read = {.size = sizeof(read)};
    kiln_txn *txn;

    shop_begin(&shop, NULL, test_path("db"), NULL, 4096u << test_seed() % 5);
    for (unsigned round = 0; round < 2; round++) {
        REQUIRE_OK(kiln_txn_begin(shop.db, KILN_WRITE, &txn));
        shop_set(&shop, txn, 0, round, 17 << 20);
        shop_set(&shop, txn, 1, round, 3 << 20);
        REQUIRE_OK(kiln_txn_commit(txn));
        if (round == 0)
            full = shop_backup(&shop, paths[0], NULL, 0);
    }
    REQUIRE_OK(kiln_backup_info_read(paths[0], &read));
    more = shop_backup(&shop, paths[1], &read, 1);
    CHECK(more.since_txn_id == full.txn_id && more.saved_bytes < 21 << 20);
    REQUIRE_OK(kiln_restore(test_path("new"), &chain, NULL));
    CHECK_EQ(shop_digest_at(NULL, test_path("new")), shop_digest(&shop));
    REQUIRE_OK(kiln_close(shop.db));
}

static void
pipe_fill(void *context)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    struct tape *tape = context;

    options.descriptor = tape->descriptor;
    tape->calls = kiln_backup(shop.db, &options, NULL);
    close(tape->descriptor);
}

static void
pipe_carries_it_and_may_break(void)
{
    kiln_restore_options options = shop_chain((const char *[]){NULL}, 1);
    struct tape tape = {0};
    struct ftk_thread thread;
    int ends[2];

    shop_begin(&shop, NULL, test_path("db"), NULL, 0);
    shop_commit(&shop, 3000);
    REQUIRE(pipe2(ends, O_NONBLOCK) == 0);
    options.descriptor = ends[0];
    tape.descriptor = ends[1];
    REQUIRE_OK(ftk_thread_start(&thread, "backup", pipe_fill, &tape));
    CHECK_OK(kiln_restore(test_path("new"), &options, NULL));
    close(ends[0]);
    ftk_thread_join(&thread);
    CHECK_EQ(tape.calls, KILN_OK);
    CHECK_EQ(shop_digest_at(NULL, test_path("new")), shop_digest(&shop));
    REQUIRE(pipe(ends) == 0);
    close(ends[0]);
    tape.descriptor = ends[1];
    pipe_fill(&tape); /* SIGPIPE would end the test */
    CHECK_EQ(tape.calls, KILN_IO);
    REQUIRE_OK(kiln_close(shop.db));
}

static void
cancel_leaves_no_file_and_a_limit_slows(void)
{
    struct tape tape = {.cancel_at = 3};
    kiln_backup_options options = to_tape(&tape);
    kiln_backup_info info = {.size = sizeof(info)};
    uint64_t begin_ns;

    shop_begin(&shop, NULL, test_path("db"), NULL, 0);
    shop_commit(&shop, 3000);
    options.path = test_path("backup");
    CHECK_STATUS(kiln_backup(shop.db, &options, NULL), KILN_INVALID);
    options.write = NULL;
    options.compression = 1;
    CHECK_STATUS(kiln_backup(shop.db, &options, NULL), KILN_CANCELED);
    CHECK(access(options.path, F_OK) != 0 && access(test_path("backup.partial"), F_OK) != 0);
    options.progress = NULL;
    options.bytes_per_second = 10 << 20;
    begin_ns = ftk_clock_ns();
    REQUIRE_OK(kiln_backup(shop.db, &options, &info));
    CHECK(ftk_clock_ns() - begin_ns >= info.saved_bytes * 95); /* 95.4 ns a byte */
    CHECK_STATUS(kiln_backup(shop.db, &options, NULL), KILN_EXISTS);
    REQUIRE_OK(kiln_close(shop.db));
}

static void
readers_give_a_checkpoint_and_hide_no_log(void)
{
    struct tape tape = {0};
    kiln_backup_options options = to_tape(&tape);
    uint64_t digest;
    kiln_db *db;

    shop_begin(&shop, NULL, test_path("db"), NULL, 0);
    shop_commit(&shop, 500);
    REQUIRE_OK(kiln_checkpoint(shop.db));
    digest = shop_digest(&shop);
    shop_commit(&shop, 500);
    REQUIRE_OK(
        kiln_open(shop.path, &(kiln_options){sizeof(kiln_options), .flags = KILN_SECONDARY}, &db));
    REQUIRE_OK(kiln_backup(db, &options, NULL));
    CHECK_EQ(tape_restore(&tape, "beside"), digest);
    REQUIRE_OK(kiln_close(db));
    db_abandon(shop.db);
    shop.options.flags = KILN_OPEN_READONLY;
    shop_open(&shop);
    tape = (struct tape){0};
    CHECK_STATUS(kiln_backup(shop.db, &options, NULL), KILN_STATE);
    options.flags = KILN_BACKUP_NO_CHECKPOINT;
    REQUIRE_OK(kiln_backup(shop.db, &options, NULL));
    CHECK_EQ(tape_restore(&tape, "crashed"), digest);
    REQUIRE_OK(kiln_close(shop.db));
}

/* The two share an archive, and the old one goes on undisturbed. */
static void
restored_database_goes_its_own_way(void)
{
    const char *paths[] = {test_path("old.backup"), test_path("new.backup")};
    kiln_restore_options chain = shop_chain(paths, 1);
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    static struct shop other;
    kiln_backup_info info;

    shop_begin(&shop, NULL, test_path("db"), test_path("archive"), 0);
    info = shop_backup(&shop, paths[0], NULL, 0);
    shop_commit(&shop, 300);
    REQUIRE_OK(kiln_archive_now(shop.db));
    chain.archive_dir = shop.archive;
    chain.rfl_dir = test_path("db/rfl");
    CHECK_STATUS(kiln_restore(test_path("new"), &chain, NULL), KILN_FOREIGN);
    chain.rfl_dir = test_path("new-log");
    REQUIRE_OK(kiln_restore(test_path("new"), &chain, NULL));
    chain.rfl_dir = NULL;
    other = shop;
    other.path = test_path("new");
    other.random = test_random();
    other.options.archive = kiln_archive_to_dir;
    other.options.archive_context = (void *)(uintptr_t)shop.archive;
    shop_open(&other);
    options.path = paths[1];
    options.since = &info;
    CHECK_STATUS(kiln_backup(other.db, &options, NULL), KILN_FOREIGN);
    shop_backup(&other, paths[1], NULL, 0);
    for (size_t i = 0; i < 2; i++) {
        struct shop *one = i == 0 ? &shop : &other;
        shop_commit(one, 300);
        REQUIRE_OK(kiln_archive_now(one->db));
        REQUIRE_OK(kiln_close(one->db));
        chain.paths = paths + i;
        REQUIRE_OK(kiln_restore(test_path(i == 0 ? "a" : "b"), &chain, NULL));
        CHECK_EQ(shop_digest_at(NULL, test_path(i == 0 ? "a" : "b")), shop_digest(one));
    }
}

static void
external_log_keeps_its_position(void)
{
    kiln_restore_options chain = shop_chain((const char *[]){test_path("backup")}, 1);
    kiln_options options = {sizeof(options), .flags = KILN_CREATE | KILN_EXTERNAL_LOG};
    uint64_t applied;
    kiln_txn *txn;

    REQUIRE_OK(kiln_open(test_path("db"), &options, &shop.db));
    REQUIRE_OK(kiln_txn_begin(shop.db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_txn_set_applied(txn, 77));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK(shop_backup(&shop, chain.paths[0], NULL, 0).flags == KILN_BACKUP_EXTERNAL_LOG);
    CHECK_STATUS(kiln_archive_now(shop.db), KILN_STATE);
    REQUIRE_OK(kiln_close(shop.db));
    REQUIRE_OK(kiln_restore(test_path("new"), &chain, NULL));
    REQUIRE_OK(kiln_open(test_path("new"), &options, &shop.db));
    REQUIRE_OK(kiln_txn_begin(shop.db, KILN_READ, &txn));
    REQUIRE_OK(kiln_txn_applied(txn, &applied));
    CHECK_EQ(applied, 77);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(shop.db));
}

static void
database_in_memory_becomes_one_on_disk(void)
{
    kiln_restore_options chain = shop_chain((const char *[]){test_path("backup")}, 1);

    shop = (struct shop){.random = test_random()};
    REQUIRE_OK(
        kiln_open(NULL, &(kiln_options){sizeof(kiln_options), .flags = KILN_MEMORY}, &shop.db));
    shop_commit(&shop, 500);
    shop_backup(&shop, chain.paths[0], NULL, 0);
    REQUIRE_OK(kiln_close(shop.db));
    REQUIRE_OK(kiln_restore(test_path("new"), &chain, NULL));
    CHECK_EQ(shop_digest_at(NULL, test_path("new")), shop_digest(&shop));
}

static void
archive_often(void *context)
{
    struct tape *tape = context;

    for (int i = 0; i < 4 && tape->calls == KILN_OK; i++)
        tape->calls = kiln_archive_now(shop.db);
}

static void
threads_archive_now_beside_a_writer(void)
{
    kiln_restore_options chain = shop_chain((const char *[]){test_path("backup")}, 1);
    struct ftk_thread threads[2];
    struct tape tapes[2] = {0};

    shop_begin(&shop, NULL, test_path("db"), test_path("archive"), 0);
    shop_backup(&shop, chain.paths[0], NULL, 0);
    for (int i = 0; i < 2; i++)
        REQUIRE_OK(ftk_thread_start(&threads[i], "archive", archive_often, &tapes[i]));
    for (int i = 0; i < 300; i++)
        shop_commit(&shop, 30);
    for (int i = 0; i < 2; i++) {
        ftk_thread_join(&threads[i]);
        CHECK_EQ(tapes[i].calls, KILN_OK);
    }
    REQUIRE_OK(kiln_archive_now(shop.db));
    chain.archive_dir = shop.archive;
    REQUIRE_OK(kiln_restore(test_path("new"), &chain, NULL));
    CHECK_EQ(shop_digest_at(NULL, test_path("new")), shop_digest(&shop));
    REQUIRE_OK(kiln_close(shop.db));
}

TEST_MAIN("backup_streams", TEST(threads_archive_now_beside_a_writer),
          TEST(database_in_memory_becomes_one_on_disk),
          TEST(writes_and_compactions_meanwhile_do_not_show),
          TEST(values_of_several_runs_come_back), TEST(pipe_carries_it_and_may_break),
          TEST(cancel_leaves_no_file_and_a_limit_slows),
          TEST(readers_give_a_checkpoint_and_hide_no_log), TEST(restored_database_goes_its_own_way),
          TEST(external_log_keeps_its_position))
