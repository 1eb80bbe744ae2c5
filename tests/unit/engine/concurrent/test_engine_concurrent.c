/* SPDX-License-Identifier: Apache-2.0 */
/* KILN_CONCURRENT: what tests/sim/test_concurrent_model.c leaves out. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/concurrent/concurrent_internal.h"
#include "engine/tree/layers/layers_testing.h"
#include "ftk/temp_file.h"
#include "kiln_expiry.h"
#include "kiln_feed.h"
#include "tests/support/forced_encryption.h"
#include "tests/unit/engine/engine_testing.h"

#define MIB ((size_t)1 << 20)

static kiln_db *db;
static kiln_coll coll;

static void
open_with(kiln_options options)
{
    options.durability = KILN_OS;
    OK(kiln_open(test_path("db"), &options, &db));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    coll = engine_coll(txn, "keys");
    OK(engine_put(txn, coll, "a", "1"));
    OK(kiln_txn_commit(txn));
}

static void
open_plain(void)
{
    open_with(engine_options(KILN_CREATE));
}

static void
commit_put(const char *key, const char *value)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(engine_put(txn, coll, key, value));
    OK(kiln_txn_commit(txn));
}

static bool
has_stored(const char *key, const char *value)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    const bool has = engine_value_is(txn, coll, key, value);

    kiln_txn_abort(txn);
    return has;
}

static kiln_txn *
begin_with_put(void)
{
    kiln_txn *txn = engine_begin(db, KILN_CONCURRENT);

    OK(engine_put(txn, coll, "own", "x"));
    return txn;
}

static void
only_a_commit_that_wrote_takes_the_lock(void)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *reads, *writes;

    open_plain();
    kiln_txn *locker = engine_begin(db, KILN_WRITE);

    options.kind = KILN_CONCURRENT;
    options.timeout_ms = 0;
    OK(kiln_txn_begin_with(db, &options, &reads));
    OK(kiln_txn_begin_with(db, &options, &writes));
    CHECK_VALUE(reads, coll, "a", "1");
    OK(kiln_savepoint(reads));
    OK(kiln_coll_clear(reads, coll));
    OK(kiln_savepoint_rollback(reads));
    OK(engine_put(writes, coll, "b", "2"));
    OK(kiln_txn_commit(reads));
    STATUS(kiln_close(db), KILN_STATE);
    STATUS(kiln_txn_commit(writes), KILN_TIMEOUT);
    CHECK_EQ(kiln_db_error(db)->status, KILN_TIMEOUT);
    kiln_txn_abort(locker);
    CHECK(has_stored("b", NULL));
    OK(kiln_close(db));
    options.timeout_ms = UINT32_MAX;
    OK(kiln_open(test_path("db"),
                 &(kiln_options){.size = sizeof(kiln_options), .flags = KILN_OPEN_READONLY}, &db));
    STATUS(kiln_txn_begin_with(db, &options, &writes), KILN_READONLY);
    OK(kiln_close(db));
}

#define REFUSED(txn, call)                                                                         \
    do {                                                                                           \
        STATUS(call, KILN_UNSUPPORTED);                                                            \
        CHECK_HAS(kiln_txn_error(txn)->text, "KILN_CONCURRENT");                                   \
    } while (0)

static void
other_calls_are_refused_by_name(void)
{
    kiln_coll_stat stat = {.size = sizeof(stat)};
    kiln_compression_info compression = {.size = sizeof(compression)};
    kiln_feed_info feed = {.size = sizeof(feed)};
    kiln_container container;
    kiln_record_cursor *records;
    kiln_record *record;
    kiln_bulk *bulk;
    kiln_coll other;
    kiln_slice value;
    uint64_t number;

    open_plain();
    kiln_txn *txn = engine_begin(db, KILN_WRITE), *clone;

    OK(kiln_container_define(txn, "things", &container));
    OK(kiln_txn_commit(txn));
    OK(kiln_record_new(&record));
    txn = begin_with_put();
    REFUSED(txn, kiln_container_find(txn, "things", &container));
    REFUSED(txn, kiln_record_add(txn, 1, record, &number));
    REFUSED(txn, kiln_record_get(txn, 1, 1, record));
    REFUSED(txn, kiln_record_cursor_open(txn, 1, 0, &records));
    REFUSED(txn, kiln_get(txn, coll + 1, "a", 1, &value));
    REFUSED(txn, kiln_coll_open(txn, "new", KILN_COLL_CREATE, &other));
    REFUSED(txn, kiln_coll_rename(txn, coll, "new"));
    REFUSED(txn, kiln_coll_drop(txn, coll));
    REFUSED(txn, kiln_coll_compress(txn, coll, KILN_COMPRESS_ON));
    REFUSED(txn, kiln_coll_feed(txn, coll, KILN_FEED_ON));
    REFUSED(txn, kiln_coll_stat_get(txn, coll, &stat));
    REFUSED(txn, kiln_coll_compression(txn, coll, KILN_MEASURE_NONE, &compression));
    REFUSED(txn, kiln_feed_keep(txn, 1, 1));
    REFUSED(txn, kiln_feed_describe(txn, 0, coll, &feed));
    REFUSED(txn, kiln_expiry_accept_clock(txn));
    REFUSED(txn, kiln_records_flush(txn));
    REFUSED(txn, kiln_bulk_begin(txn, coll, &bulk));
    REFUSED(txn, kiln_tasks_count(txn, &number));
    REFUSED(txn, kiln_txn_set_applied(txn, 1));
    REFUSED(txn, kiln_txn_applied(txn, &number));
    STATUS(kiln_txn_renew(txn), KILN_STATE);
    STATUS(kiln_txn_clone(txn, &clone), KILN_STATE);
    STATUS(kiln_hold(txn, "a", 1), KILN_STATE);
    OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &other));
    OK(kiln_txn_commit(txn));
    CHECK(other == coll && has_stored("own", "x"));
    kiln_record_free(record);
    OK(kiln_close(db));
}

static void
names_of_collections_are_reads(void)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_coll found;
    kiln_slice value;

    open_plain();
    kiln_txn *misses = begin_with_put(), *lists = begin_with_put(), *guesses = begin_with_put();
    kiln_txn *opens = begin_with_put(), *reads = begin_with_put(), *blind = begin_with_put();
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    const kiln_coll created = engine_coll(txn, "new");

    OK(kiln_txn_commit(txn));
    STATUS(kiln_coll_open(misses, "new", 0, &found), KILN_NOTFOUND);
    STATUS(kiln_coll_next(lists, coll, name, sizeof(name), NULL), KILN_NOTFOUND);
    STATUS(kiln_get(guesses, created, "a", 1, &value), KILN_NOTFOUND);
    OK(kiln_coll_open(opens, "keys", 0, &found));
    STATUS(kiln_txn_commit(misses), KILN_CONFLICT);
    STATUS(kiln_txn_commit(lists), KILN_CONFLICT);
    STATUS(kiln_txn_commit(guesses), KILN_CONFLICT);
    OK(kiln_txn_commit(opens));
    lists = begin_with_put();
    OK(kiln_coll_name(lists, 1, name, sizeof(name), NULL));
    commit_put("b", "2");
    OK(kiln_txn_commit(lists));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_coll_drop(txn, coll));
    OK(kiln_txn_commit(txn));
    CHECK_VALUE(reads, coll, "a", "1");
    STATUS(kiln_txn_commit(reads), KILN_CONFLICT);
    STATUS(kiln_txn_commit(blind), KILN_NOTFOUND);
    OK(kiln_close(db));
}

struct upload {
    kiln_txn *txn;
    uint64_t done, fails_at, memory_max;
};

/* Another writer commits while the source is called, on this very thread. */
static int
upload_read(void *context, void *buffer, size_t size)
{
    struct upload *upload = context;

    STATUS(engine_put(upload->txn, coll, "inside", "x"), KILN_STATE);
    STATUS(kiln_txn_commit(upload->txn), KILN_STATE);
    if (upload->done % (8 * MIB) == 0)
        commit_put("meanwhile", "x");
    for (size_t i = 0; i < size; i += 8)
        ftk_put_le64((uint8_t *)buffer + i, upload->done + i);
    if (ftk_mem_bytes() > upload->memory_max)
        upload->memory_max = ftk_mem_bytes();
    upload->done += size;
    return upload->done == upload->fails_at;
}

static void
upload_holds_neither_the_lock_nor_its_size(void)
{
    enum { BYTES = 20 << 20 };
    static uint8_t whole[BYTES + 16];
    size_t offsets[3], size;
    kiln_entries entries = {sizeof(entries), KILN_ENTRIES_HERE, whole, 100, offsets, 1, 0, 0};
    kiln_cursor *cursor;
    kiln_slice value;

    (void)test_encryption_set(true);
    open_plain();
    kiln_txn *txn = engine_begin(db, KILN_CONCURRENT);
    struct upload upload = {.txn = txn, .fails_at = 2 * MIB};
    const uint64_t memory = ftk_mem_bytes();

    STATUS(kiln_value_write(txn, coll, "a", 1, BYTES, upload_read, &upload), KILN_CANCELED);
    CHECK_VALUE(txn, coll, "a", "1");
    upload = (struct upload){.txn = txn};
    OK(kiln_value_write(txn, coll, "big", 3, BYTES, upload_read, &upload));
    CHECK(upload.memory_max < memory + 4 * MIB);
    CHECK(ftk_temp_descriptor(txn->concurrent->spool) == -1); /* it is encrypted */
    CHECK_EQ(ftk_temp_size(txn->concurrent->spool), BYTES);
    STATUS(kiln_get(txn, coll, "big", 3, &value), KILN_TOOBIG);
    OK(kiln_cursor_open(txn, coll, 0, &cursor));
    OK(kiln_cursor_seek(cursor, "big", 3));
    STATUS(kiln_cursor_next_many(cursor, &entries), KILN_TRUNCATED);
    CHECK_EQ(entries.bytes_needed, BYTES + 3);
    entries.bytes_capacity = sizeof(whole);
    OK(kiln_cursor_next_many(cursor, &entries));
    CHECK_EQ(ftk_get_le64(whole + 3 + BYTES - 8), BYTES - 8);
    OK(kiln_txn_commit(txn));
    STATUS(kiln_cursor_next(cursor), KILN_STATE);
    txn = engine_begin(db, KILN_READ);
    OK(kiln_value_read(txn, coll, "big", 3, 0, whole, sizeof(whole), &size));
    REQUIRE_EQ(size, BYTES);
    for (size_t i = 0; i < BYTES; i += 4096)
        REQUIRE_EQ(ftk_get_le64(whole + i), i);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
    test_encryption_reset();
}

/* The spool has no name, so this searches the open files without one. */
static bool
open_file_has(const char *text)
{
    static char bytes[64 << 10];

    for (int descriptor = 3; descriptor < 256; descriptor++) {
        char path[32];
        struct stat about;

        snprintf(path, sizeof(path), "/proc/self/fd/%d", descriptor);
        if (stat(path, &about) != 0 || !S_ISREG(about.st_mode) || about.st_nlink > 0)
            continue;
        const ssize_t size = pread(descriptor, bytes, sizeof(bytes), 0);

        if (size > 0 && memmem(bytes, (size_t)size, text, strlen(text)) != NULL)
            return true;
    }
    return false;
}

/* Changes of a spooled value, at offsets that are not those of the cipher's blocks. */
static void
spool_check(bool is_encrypted)
{
    static const char secret[] = "a spooled secret";
    static char value[2 * MIB + 77];
    const kiln_slice patch = {secret, sizeof(secret)};
    kiln_txn *txn = engine_begin(db, KILN_CONCURRENT);
    kiln_slice found;

    memset(value, '.', sizeof(value));
    memcpy(value + 100, secret, sizeof(secret));
    OK(kiln_put(txn, coll, "big", 3, value, sizeof(value) - sizeof(secret), KILN_PUT_REPLACE));
    OK(kiln_value_overwrite(txn, coll, "big", 3, 4090, &patch));
    OK(kiln_value_append(txn, coll, "big", 3, &patch, NULL));
    OK(kiln_savepoint(txn));
    OK(kiln_value_overwrite(txn, coll, "big", 3, MIB, &patch));
    OK(kiln_savepoint_rollback(txn));
    CHECK_EQ(open_file_has(secret), !is_encrypted);
    OK(kiln_txn_commit(txn));
    memcpy(value + 4090, secret, sizeof(secret));
    memcpy(value + sizeof(value) - sizeof(secret), secret, sizeof(secret));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_get(txn, coll, "big", 3, &found));
    CHECK(found.size == sizeof(value) && memcmp(found.data, value, sizeof(value)) == 0);
    kiln_txn_abort(txn);
}

/* It runs first, because a process that has used a secret encrypts all temporary files. */
static void
spool_is_encrypted_with_the_database(void)
{
    for (int encrypts = 0; encrypts < 2; encrypts++) {
        const bool is_encrypted = test_encryption_set(encrypts != 0) || ftk_temp_must_encrypt();

        open_plain();
        spool_check(is_encrypted);
        OK(kiln_close(db));
        OK(ftk_tree_remove(test_path("db")));
    }
    test_encryption_reset();
}

static void
values_spill_and_too_many_keys_store_nothing(void)
{
    static uint8_t key[KILN_KEY_MAX], value[4000];
    kiln_status status = KILN_OK;
    uint64_t count = 0;

    open_plain();
    const uint64_t memory = ftk_mem_bytes();
    kiln_txn *txn = begin_with_put();

    for (int i = 0; i < 2000; i++)
        OK(kiln_value_append(txn, coll, "grows", 5, &(kiln_slice){value, sizeof(value)}, NULL));
    CHECK(txn->concurrent->spool_end < sizeof(value) * 2000 * 4);
    for (uint64_t i = 0; i < 6000; i++) {
        engine_key(i, key);
        OK(kiln_put(txn, coll, key, 8, value, sizeof(value), KILN_PUT_REPLACE));
    }
    CHECK(ftk_mem_bytes() < memory + 18 * MIB);
    OK(kiln_txn_commit(txn));
    txn = engine_begin(db, KILN_CONCURRENT);
    OK(kiln_coll_count(txn, coll, &count));
    CHECK_EQ(count, 6003);
    OK(engine_put(txn, coll, "lost", "x"));
    for (count = 0; status == KILN_OK && count < 70000; count++) {
        engine_key(count, key);
        status = kiln_put(txn, coll, key, sizeof(key), "", 0, KILN_PUT_REPLACE);
    }
    CHECK(status == KILN_TOOBIG && count > 64 * MIB / (KILN_KEY_MAX + 120));
    CHECK_HAS(kiln_txn_error(txn)->text, "64 MiB");
    STATUS(kiln_txn_commit(txn), KILN_TOOBIG);
    CHECK(has_stored("lost", NULL));
    OK(kiln_close(db));
}

static void
feed_and_receipt_get_an_ordinary_commit(void)
{
    kiln_feed_options options = KILN_FEED_OPTIONS_INIT;
    const kiln_change *change;
    kiln_receipt *receipt;
    kiln_feed *feed;

    open_plain();
    kiln_txn *txn = engine_begin(db, KILN_WRITE), *loses;

    OK(kiln_coll_feed(txn, coll, KILN_FEED_ON));
    OK(kiln_txn_commit(txn));
    options.collections = (const char *[]){"keys"};
    options.collection_count = 1;
    OK(kiln_feed_open(db, &options, &feed));
    loses = begin_with_put();
    CHECK_VALUE(loses, coll, "a", "1");
    OK(kiln_txn_begin_with(
        db, &(kiln_txn_options){sizeof(kiln_txn_options), KILN_CONCURRENT, KILN_FULL, UINT32_MAX},
        &txn));
    OK(engine_put(txn, coll, "b", "2"));
    OK(kiln_delete(txn, coll, "a", 1));
    OK(kiln_txn_commit_async(txn, &receipt));
    STATUS(kiln_txn_commit(loses), KILN_CONFLICT);
    CHECK(has_stored("a", NULL)); /* the next attempt sees the commit that this one lost to */
    OK(kiln_receipt_wait(receipt, UINT32_MAX));
    kiln_receipt_free(receipt);
    OK(kiln_feed_next(feed, 0, &change));
    CHECK(change->type == KILN_CHANGE_DELETE && change->flags == 0);
    OK(kiln_feed_next(feed, 0, &change));
    CHECK(change->type == KILN_CHANGE_PUT && change->flags == KILN_CHANGE_LAST);
    OK(kiln_txn_commit_async(engine_begin(db, KILN_CONCURRENT), &receipt));
    OK(kiln_receipt_wait(receipt, UINT32_MAX));
    kiln_receipt_free(receipt);
    kiln_feed_close(feed);
    OK(kiln_close(db));
}

static uint64_t
records_left(kiln_container container)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    uint64_t count;

    OK(kiln_container_count(txn, container, &count));
    kiln_txn_abort(txn);
    return count;
}

static void
expiry_neither_waits_nor_causes_a_conflict(void)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_index_part part = {0};
    kiln_index_options by_time = {sizeof(by_time), "by_time", 0, &part, 1, 0};
    kiln_record *record;
    kiln_index index;
    uint64_t count;
    bool more = true;

    open_with(engine_options(KILN_CREATE | KILN_MANUAL_TASKS));
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_container_define(txn, "sessions", &by_time.container));
    OK(kiln_field_define(txn, "at", KILN_INT, &part.field));
    OK(kiln_index_define(txn, &by_time, &index));
    OK(kiln_container_expire(txn, by_time.container, part.field, 0));
    OK(kiln_record_new(&record));
    OK(kiln_record_int(record, part.field, 1000000000)); /* in 2001 */
    for (int i = 0; i < 3000; i++)
        OK(kiln_record_add(txn, by_time.container, record, &(uint64_t){0}));
    kiln_record_free(record);
    OK(kiln_txn_commit(txn));
    txn = begin_with_put();
    OK(kiln_coll_count(txn, coll, &count));
    STATUS(kiln_coll_next(txn, coll, name, sizeof(name), NULL), KILN_NOTFOUND);
    CHECK_EQ(records_left(by_time.container), 3000);
    for (int i = 0; more && i < 10000; i++)
        OK(kiln_tasks_step(db, 0, &more));
    CHECK_EQ(records_left(by_time.container), 0);
    OK(kiln_txn_commit(txn));
    CHECK(has_stored("own", "x") && records_left(by_time.container) == 0);
    OK(kiln_close(db));
}

/* The commit times out on the lock, so whatever it has read, it has read before. */
static void
leaves_are_read_before_the_lock(void)
{
    kiln_txn_options impatient = {sizeof(impatient), KILN_CONCURRENT, KILN_OS, 0};
    const kiln_options options = engine_options(KILN_CREATE | KILN_NO_WARM);
    static uint8_t value[200];
    uint8_t key[8];

    if (layers_test_seed != 0)
        return test_skip("layers are forced");
    open_with(options);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint64_t i = 0; i < 20000; i++) {
        engine_key(i, key);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE));
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    open_with(options);
    for (uint64_t count = 1; count <= 10; count += 9) {
        kiln_txn *locker = engine_begin(db, KILN_WRITE);
        uint64_t misses = 0;

        for (int attempt = 0; attempt < 2; attempt++) {
            OK(kiln_txn_begin_with(db, &impatient, &txn));
            for (uint64_t i = 0; i < count; i++) {
                engine_key(1000 * (count + i), key);
                OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE));
            }
            misses = engine_stat(db).cache_misses;
            STATUS(kiln_txn_commit(txn), attempt == 0 ? KILN_TIMEOUT : KILN_OK);
            kiln_txn_abort(locker);
            locker = NULL;
        }
        CHECK_EQ(engine_stat(db).cache_misses, misses);
    }
    OK(kiln_close(db));
}

/* Otherwise each of these puts would read and write a page for good. */
static void
scattered_writes_beyond_the_cache_start_layers(void)
{
    enum { KEYS = 80000 };
    kiln_options options = engine_options(KILN_CREATE);
    struct ftk_random random = test_random();
    static uint8_t value[100];
    uint8_t key[8];

    options.cache_bytes = 4 * MIB;
    open_with(options);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    for (uint64_t i = 0; i < KEYS; i++) {
        engine_key(i, key);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE));
    }
    OK(kiln_txn_commit(txn));
    for (int i = 0; i < 6000 && engine_stat(db).layers == 0; i++) {
        txn = engine_begin(db, KILN_CONCURRENT);
        engine_key(ftk_random_below(&random, KEYS), key);
        OK(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE));
        OK(kiln_txn_commit(txn));
    }
    CHECK(engine_stat(db).layers > 0);
    OK(kiln_close(db));
}

/* Whatever allocation fails, a read is not forgotten, and a commit stores all or nothing. */
static ftk_status
transaction_try(void *context)
{
    const bool *conflicts = context;
    static uint8_t large[2 * MIB];
    kiln_cursor *cursor;
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_CONCURRENT, &txn));
    FTK_TRY(kiln_put(txn, coll, "large", 5, large, sizeof(large), KILN_PUT_REPLACE));
    FTK_TRY(kiln_savepoint(txn));
    FTK_TRY(kiln_delete_range(txn, coll, &(kiln_slice){"x", 1}, NULL, NULL));
    FTK_TRY(kiln_cursor_open(txn, coll, 0, &cursor));
    FTK_TRY(kiln_cursor_seek_before(cursor, large, KILN_KEY_MAX) == KILN_NOMEM ? FTK_NOMEM
                                                                               : FTK_OK);
    FTK_TRY(kiln_cursor_next(cursor));
    kiln_cursor_close(cursor);
    FTK_TRY(engine_put(txn, coll, "own", "x"));
    if (*conflicts) {
        kiln_txn *other = NULL;

        FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &other));
        rc = kiln_value_append(other, coll, "a", 1, &(kiln_slice){"+", 1}, NULL);
        FTK_KEEP_FIRST(kiln_txn_commit(other));
        FTK_TRY(rc);
    }
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    ftk_fault_disarm();
    CHECK(rc == FTK_NOMEM || rc == (*conflicts ? FTK_CONFLICT : FTK_OK));
    CHECK(has_stored("own", rc == FTK_OK ? "x" : NULL));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_delete_range(txn, coll, &(kiln_slice){"b", 1}, NULL, NULL));
    OK(kiln_txn_commit(txn));
    return rc == FTK_CONFLICT ? FTK_OK : rc;
}

static void
any_allocation_may_fail(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_txn *txn;

    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "keys");
    OK(engine_put(txn, coll, "a", "1"));
    OK(kiln_txn_commit(txn));
    CHECK(test_each_fault(FTK_FAULT_ALLOC, transaction_try, &(bool){true}) > 10);
    CHECK(test_each_fault(FTK_FAULT_ALLOC, transaction_try, &(bool){false}) > 10);
    OK(kiln_close(db));
    simdisk_free(disk);
}

TEST_MAIN("engine_concurrent", TEST(spool_is_encrypted_with_the_database),
          TEST(only_a_commit_that_wrote_takes_the_lock), TEST(other_calls_are_refused_by_name),
          TEST(names_of_collections_are_reads), TEST(upload_holds_neither_the_lock_nor_its_size),
          TEST(values_spill_and_too_many_keys_store_nothing),
          TEST(feed_and_receipt_get_an_ordinary_commit), TEST(leaves_are_read_before_the_lock),
          TEST(scattered_writes_beyond_the_cache_start_layers), TEST(any_allocation_may_fail),
          TEST(expiry_neither_waits_nor_causes_a_conflict))
