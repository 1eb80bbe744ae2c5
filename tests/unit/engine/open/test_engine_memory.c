/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/open/test_engine_memory.c -- KILN_MEMORY. */
#include <string.h>

#include "engine/open/durable_pin.h"
#include "tests/support/world.h"

enum { VALUE_MAX = 9000 };

static kiln_status
open_with(const char *path, uint64_t bytes_max, kiln_db **db_out)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = KILN_MEMORY;
    options.cache_bytes = 8 << 20;
    options.memory_bytes_max = bytes_max;
    return kiln_open(path, &options, db_out);
}

static size_t
value_of(uint32_t key, uint8_t *value)
{
    size_t size = key % 50 == 0 ? VALUE_MAX : 200;

    memset(value, (int)key, size);
    return size;
}

enum action { PUT, VERIFY, DELETE };

/* A hundred keys from this one on, scattered over the tree, in a transaction. */
static kiln_status
hundred(kiln_db *db, uint32_t first, enum action action)
{
    uint8_t value[VALUE_MAX];
    kiln_txn *txn = NULL;
    kiln_slice got;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, action == VERIFY ? KILN_READ : KILN_WRITE, &txn));
    FTK_TRY(kiln_coll_open(txn, "c", action == PUT ? KILN_COLL_CREATE : 0, &coll));
    for (uint32_t key = first; key < first + 100; key++) {
        size_t size = value_of(key, value);
        FTK_TRY(action == PUT      ? kiln_put(txn, coll, &key, sizeof(key), value, size, 0)
                : action == DELETE ? kiln_delete(txn, coll, &key, sizeof(key))
                                   : kiln_get(txn, coll, &key, sizeof(key), &got));
        REQUIRE(action != VERIFY || (got.size == size && memcmp(got.data, value, size) == 0));
    }
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc;
}

static ftk_status
no_file(void *context, const char *name)
{
    (void)context;
    return FTK_FAIL(FTK_EXISTS, "%s", name);
}

static void
each_open_is_a_new_database_and_touches_no_file(void)
{
    uint64_t heap = ftk_mem_bytes();
    kiln_db *one, *other;

    OK(open_with(test_path("db"), 0, &one));
    OK(open_with(test_path("db"), 0, &other));
    OK(hundred(one, 0, PUT));
    OK(kiln_checkpoint(one));
    STATUS(hundred(other, 0, VERIFY), KILN_NOTFOUND);
    CHECK(kiln_rfl_dir(one) == NULL);
    CHECK_OK(test_dir_list(ftk_disk_native(), test_dir(), no_file, NULL));
    OK(kiln_close(one));
    OK(kiln_close(other));
    CHECK_EQ(ftk_mem_bytes(), heap);
}

static void
it_may_be_larger_than_the_cache(void)
{
    kiln_stat stat = {.size = sizeof(stat)};
    struct durable_pin pin;
    kiln_db *db;

    OK(open_with(NULL, 0, &db));
    for (uint32_t key = 0; key < 60000; key += 100)
        OK(hundred(db, key, PUT));
    OK(durable_pin_take(db, &pin));
    for (uint32_t key = 1000; key < 60000; key += 100) {
        OK(hundred(db, key, VERIFY));
        OK(hundred(db, key, DELETE));
    }
    OK(kiln_compact(db, NULL, NULL));
    OK(kiln_stat_get(db, &stat));
    CHECK(stat.cache_evictions > 0 && stat.checkpoints_held == 1);
    durable_pin_release(&pin);
    OK(kiln_compact(db, NULL, NULL));
    OK(kiln_stat_get(db, &stat));
    CHECK(stat.file_bytes < 8 << 20);
    OK(hundred(db, 0, VERIFY));
    OK(kiln_check(db, NULL));
    OK(kiln_close(db));
}

static void
at_its_limit_deletes_make_room(void)
{
    uint32_t end = 0;
    kiln_status status;
    kiln_db *db;

    STATUS(open_with(NULL, 1 << 20, &db), KILN_INVALID);
    OK(open_with(NULL, 4 << 20, &db));
    while ((status = hundred(db, end, PUT)) == KILN_OK)
        end += 100;
    STATUS(status, KILN_NOSPACE);
    CHECK(end >= 1000);
    for (uint32_t key = 0; key < end; key += 100)
        OK(hundred(db, key, DELETE));
    for (uint32_t key = 0; key < end / 2; key += 100)
        OK(hundred(db, key, PUT));
    OK(kiln_check(db, NULL));
    OK(kiln_close(db));
}

static ftk_status
open_and_put(void *context)
{
    kiln_db *db;
    ftk_status rc = open_with(NULL, 0, &db);

    (void)context;
    if (rc == FTK_OK)
        rc = hundred(db, 0, PUT);
    OK(kiln_close(db));
    return rc;
}

static void
each_allocation_may_be_refused(void)
{
    uint64_t heap = ftk_mem_bytes();

    test_each_fault(FTK_FAULT_ALLOC, open_and_put, NULL);
    CHECK_EQ(ftk_mem_bytes(), heap);
}

TEST_MAIN("engine_memory", TEST(each_open_is_a_new_database_and_touches_no_file),
          TEST(it_may_be_larger_than_the_cache), TEST(at_its_limit_deletes_make_room),
          TEST(each_allocation_may_be_refused))
