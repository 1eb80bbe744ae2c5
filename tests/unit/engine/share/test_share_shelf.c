/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/share/test_share_shelf.c -- a handle keeps its view while it is closed. */
#include <fcntl.h>

#include "engine/share/guest_alone.h"
#include "ftk/mem.h"
#include "internal/kiln_shelf.h"
#include "tests/support/process_testing.h"
#include "tests/unit/engine/share/share_testing.h"

enum { KEYS = 1000, VALUE_BYTES = 500 };

static void
all_store(kiln_db *db, uint64_t number, uint64_t key_count)
{
    kiln_txn *txn = begin(db, KILN_WRITE);

    for (uint64_t key = 1; key <= key_count; key++)
        MUST(put_try(txn, key, number, VALUE_BYTES));
    MUST(kiln_txn_commit(txn));
}

static void
visit_write(uint64_t number)
{
    kiln_db *db = open_with(KILN_SHARED | KILN_CREATE);

    all_store(db, number, KEYS);
    MUST(kiln_close(db));
}

static kiln_db *
shelved_begin(uint32_t flags)
{
    kiln_db *db;

    case_begin();
    visit_write(1);
    db = open_guest(flags);
    INSIST(load(db, 1) == 1);
    INSIST(kiln_shelve(db));
    return db;
}

static void
is_refused(kiln_db *db)
{
    const unsigned descriptors = process_descriptors();

    CHECK(!kiln_unshelve(db));
    CHECK(process_descriptors() <= descriptors);
    MUST(kiln_close(db));
}

static void
a_shelved_handle_holds_only_memory(void)
{
    const unsigned descriptors = process_descriptors();
    kiln_db *db = shelved_begin(0), *other;

    CHECK_EQ(process_descriptors(), descriptors);
    other = open_with(KILN_NO_MONITOR);
    MUST(kiln_close(other));
    AWAIT(process_threads() == 0);
    MUST(kiln_close(db));
}

static void
it_keeps_its_pages_and_stays_brief(void)
{
    for (uint32_t flags = 0; flags <= KILN_OPEN_READONLY; flags += KILN_OPEN_READONLY) {
        kiln_db *db = shelved_begin(flags);
        const kiln_db *view = atomic_load(&db->guest->current)->db;

        for (uint64_t key = 1; key <= UINT64_C(2) * BRIEF_READS; key++) {
            INSIST(kiln_unshelve(db));
            CHECK_EQ(load(db, key * 15), 1);
            CHECK(atomic_load(&db->guest->current)->db == view);
            INSIST(kiln_shelve(db));
        }
        MUST(kiln_close(db));
        MUST(kiln_remove(path, NULL));
    }
}

static void
an_unshelved_handle_is_an_open_one(void)
{
    kiln_db *db = shelved_begin(0), *other;

    INSIST(kiln_unshelve(db));
    GIVES(open_try(0, &other), KILN_INUSE);
    other = open_guest(0);
    all_store(other, 2, KEYS);
    CHECK_EQ(load(db, KEYS), 2);
    MUST(kiln_close(other));
    all_store(db, 3, KEYS);
    CHECK(!kiln_shelve(db));
    MUST(kiln_close(db));
    files_check(1, 3);
}

static void
a_lasting_reader_gets_its_keeper(void)
{
    kiln_db *db = shelved_begin(0);

    INSIST(kiln_unshelve(db));
    for (unsigned i = 0; i <= BRIEF_READS + 1; i++)
        CHECK_EQ(load(db, 1), 1);
    AWAIT(process_threads() > 0);
    CHECK(!kiln_shelve(db));
    MUST(kiln_close(db));
}

static void
a_write_meanwhile_refuses_it(void)
{
    kiln_db *db = shelved_begin(0);

    visit_write(2);
    is_refused(db);
}

/* File times are coarse, so the open must be noticed even if they are the same. */
static void
so_does_an_owner_that_has_not_written(void)
{
    kiln_db *db = shelved_begin(0), *owner;
    struct stat before;

    INSIST(stat(file_path("lock"), &before) == 0);
    owner = open_with(KILN_NO_MONITOR);
    INSIST(utimensat(AT_FDCWD, file_path("lock"),
                     (struct timespec[]){before.st_atim, before.st_mtim}, 0) == 0);
    is_refused(db);
    MUST(kiln_close(owner));
}

static void
so_does_a_lost_log(void)
{
    kiln_db *db = shelved_begin(0);

    INSIST(rename(file_path("rfl"), test_path("elsewhere")) == 0);
    is_refused(db);
}

static void
so_does_another_database_at_its_path(void)
{
    kiln_db *db = shelved_begin(0);

    MUST(kiln_remove(path, NULL));
    visit_write(2);
    is_refused(db);
}

static void
a_log_that_was_lost_while_it_was_open_is_noticed(void)
{
    kiln_db *db;

    case_begin();
    visit_write(1);
    db = open_guest(0);
    INSIST(rename(file_path("rfl"), test_path("elsewhere")) == 0);
    CHECK(!kiln_shelve(db));
    MUST(kiln_close(db));
}

static void
a_reader_or_a_large_cache_prevents_it(void)
{
    enum { MANY = 10 * KEYS };
    kiln_db *db;
    kiln_txn *txn;

    case_begin();
    db = open_with(KILN_CREATE);
    all_store(db, 1, MANY);
    CHECK(!kiln_shelve(db));
    MUST(kiln_close(db));
    db = open_guest(0);
    txn = begin(db, KILN_READ);
    CHECK(!kiln_shelve(db));
    for (uint64_t key = 1; key <= MANY; key++)
        CHECK_EQ(get(txn, key), 1);
    kiln_txn_abort(txn);
    CHECK(!kiln_shelve(db));
    MUST(kiln_close(db));
}

static void
another_database_takes_its_pages(void)
{
    enum { LIMIT_BYTES = 4 << 20, MANY = 20 * KEYS };
    kiln_db *db = shelved_begin(0), *other;
    struct cache *cache = atomic_load(&db->guest->current)->db->cache;
    struct cache_stats stats;

    INSIST(kiln_unshelve(db));
    for (uint64_t key = 1; key <= KEYS; key += 50)
        CHECK_EQ(load(db, key), 1);
    INSIST(kiln_shelve(db));
    MUST(kiln_cache_limit(LIMIT_BYTES)); /* it lasts, so this case comes last */
    path = test_path("other");
    other = open_with(KILN_CREATE);
    for (uint64_t number = 1; number <= 3; number++)
        all_store(other, number, MANY);
    MUST(kiln_close(other));
    cache_stats(cache, &stats);
    CHECK(stats.evictions > 0);
    INSIST(kiln_unshelve(db));
    for (uint64_t key = 1; key <= KEYS; key += 50)
        CHECK_EQ(load(db, key), 1);
    MUST(kiln_close(db));
}

static void
a_shortage_leaves_it_ready_for_its_close(void)
{
    static const enum ftk_fault kinds[] = {FTK_FAULT_DESCRIPTOR, FTK_FAULT_ALLOC};

    MUST(kiln_close(shelved_begin(0)));
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        bool has_failed = true;

        for (uint64_t call = 1; has_failed; call++) {
            kiln_db *db = open_guest(0);
            bool is_open;

            INSIST(kiln_shelve(db));
            ftk_fault_arm(kinds[i], call, 1);
            is_open = kiln_unshelve(db);
            has_failed = ftk_fault_calls(kinds[i]) >= call;
            ftk_fault_disarm();
            CHECK(is_open || has_failed);
            if (is_open)
                CHECK_EQ(load(db, KEYS), 1);
            MUST(kiln_close(db));
        }
    }
}

TEST_MAIN("share_shelf", TEST(a_shelved_handle_holds_only_memory),
          TEST(it_keeps_its_pages_and_stays_brief), TEST(an_unshelved_handle_is_an_open_one),
          TEST(a_lasting_reader_gets_its_keeper), TEST(a_write_meanwhile_refuses_it),
          TEST(so_does_an_owner_that_has_not_written), TEST(so_does_a_lost_log),
          TEST(so_does_another_database_at_its_path),
          TEST(a_log_that_was_lost_while_it_was_open_is_noticed),
          TEST(a_reader_or_a_large_cache_prevents_it),
          TEST(a_shortage_leaves_it_ready_for_its_close), TEST(another_database_takes_its_pages))
