/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_cursor.c -- cursors: ends, bounds, prefixes, changes under
 * them.
 */
#include <time.h>

#include "engine/tree/cursor_handle.h"
#include "tests/unit/engine/engine_testing.h"

static struct simdisk *disk;
static kiln_db *db;
static kiln_txn *txn;
static kiln_coll coll;
static kiln_cursor *cursor;

/* Keys of the letters, each with and without a tail. */
static void
begin(const char *letters)
{
    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    for (; *letters != 0; letters++) {
        char key[3] = {*letters, 't', 0};
        OK(kiln_put(txn, coll, key, 1, "1", 1, 0));
        OK(kiln_put(txn, coll, key, 2, "2", 1, 0));
    }
    OK(kiln_cursor_open(txn, coll, 0, &cursor));
}

static void
end(void)
{
    kiln_cursor_close(cursor);
    OK(kiln_txn_commit(txn));
    engine_end(disk, db);
}

/* The cursor is at this key; NULL: the move found nothing. */
#define AT(call, key)                                                                              \
    test_check(is_at((call), (key)), #call " is at " #key, __FILE__, __LINE__, false)
static bool
is_at(kiln_status rc, const char *key)
{
    kiln_slice got;

    if (key == NULL)
        return rc == KILN_NOTFOUND && kiln_cursor_item(cursor, &got, NULL) == KILN_STATE;
    return rc == KILN_OK && kiln_cursor_item(cursor, &got, NULL) == KILN_OK &&
           got.size == strlen(key) && memcmp(got.data, key, got.size) == 0;
}

static void
moves_past_an_end_unposition_and_come_back_from_the_other(void)
{
    begin("ac");
    AT(kiln_cursor_next(cursor), "a");
    AT(kiln_cursor_prev(cursor), NULL);
    AT(kiln_cursor_prev(cursor), "ct");
    AT(kiln_cursor_next(cursor), NULL);
    AT(kiln_cursor_next(cursor), "a");
    AT(kiln_cursor_last(cursor), "ct");
    AT(kiln_cursor_first(cursor), "a");
    end();
}

static void
seeks_find_the_nearest_key_on_their_side(void)
{
    begin("ace");
    AT(kiln_cursor_seek(cursor, "b", 1), "c");
    AT(kiln_cursor_seek(cursor, "c", 1), "c");
    AT(kiln_cursor_seek(cursor, "ca", 2), "ct");
    AT(kiln_cursor_seek(cursor, "f", 1), NULL);
    AT(kiln_cursor_seek(cursor, "", 0), "a");
    AT(kiln_cursor_seek_before(cursor, "b", 1), "at");
    AT(kiln_cursor_seek_before(cursor, "c", 1), "c");
    AT(kiln_cursor_seek_before(cursor, "A", 1), NULL);
    AT(kiln_cursor_seek_before(cursor, "z", 1), "et");
    STATUS(kiln_cursor_seek(cursor, NULL, 1), KILN_INVALID);
    end();
}

static void
bounds_hold_for_every_move(void)
{
    begin("abcdef");
    OK(kiln_cursor_bounds(cursor, (kiln_slice){"b", 1}, (kiln_slice){"dt", 2}));
    AT(kiln_cursor_first(cursor), "b");
    AT(kiln_cursor_prev(cursor), NULL);
    AT(kiln_cursor_last(cursor), "d");
    AT(kiln_cursor_next(cursor), NULL);
    AT(kiln_cursor_seek(cursor, "a", 1), "b");
    AT(kiln_cursor_seek(cursor, "e", 1), NULL);
    AT(kiln_cursor_seek_before(cursor, "f", 1), "d");
    AT(kiln_cursor_seek_before(cursor, "a", 1), NULL);
    OK(kiln_cursor_bounds(cursor, (kiln_slice){"x", 1}, (kiln_slice){NULL, 0}));
    AT(kiln_cursor_first(cursor), NULL);
    AT(kiln_cursor_last(cursor), NULL);
    OK(kiln_cursor_bounds(cursor, (kiln_slice){"e", 1}, (kiln_slice){"b", 1})); /* nothing */
    AT(kiln_cursor_first(cursor), NULL);
    AT(kiln_cursor_last(cursor), NULL);
    end();
}

static void
a_bound_without_data_is_open_whatever_its_size(void)
{
    begin("abc");
    OK(kiln_cursor_bounds(cursor, (kiln_slice){NULL, 3}, (kiln_slice){"c", 1}));
    AT(kiln_cursor_first(cursor), "a");
    AT(kiln_cursor_last(cursor), "bt");
    OK(kiln_cursor_bounds(cursor, (kiln_slice){"b", 1}, (kiln_slice){NULL, 3}));
    AT(kiln_cursor_first(cursor), "b");
    AT(kiln_cursor_last(cursor), "ct");
    end();
}

static void
prefix_walks_its_keys_alone_up_to_ff(void)
{
    begin("a");
    OK(kiln_put(txn, coll, "\xff", 1, "", 0, 0));
    OK(kiln_put(txn, coll, "\xff\xff", 2, "", 0, 0));
    OK(kiln_put(txn, coll, "b\xff", 2, "", 0, 0));
    OK(kiln_put(txn, coll, "b\xff\x01", 3, "", 0, 0));
    OK(kiln_put(txn, coll, "c", 1, "", 0, 0));
    OK(kiln_cursor_prefix(cursor, "b\xff", 2));
    AT(kiln_cursor_first(cursor), "b\xff");
    AT(kiln_cursor_next(cursor), "b\xff\x01");
    AT(kiln_cursor_next(cursor), NULL);
    AT(kiln_cursor_last(cursor), "b\xff\x01");
    OK(kiln_cursor_prefix(cursor, "\xff", 1));
    AT(kiln_cursor_first(cursor), "\xff");
    AT(kiln_cursor_last(cursor), "\xff\xff");
    OK(kiln_cursor_prefix(cursor, "", 0));
    AT(kiln_cursor_first(cursor), "a");
    AT(kiln_cursor_last(cursor), "\xff\xff");
    end();
}

static void
cursor_finds_its_place_after_changes(void)
{
    begin("ace");
    AT(kiln_cursor_seek(cursor, "c", 1), "c");
    OK(kiln_delete(txn, coll, "c", 1));
    AT(kiln_cursor_next(cursor), "ct");
    OK(engine_series(txn, coll, 0, 3000, 100)); /* splits under it */
    AT(kiln_cursor_next(cursor), "e");
    OK(kiln_cursor_delete(cursor));
    STATUS(kiln_cursor_delete(cursor), KILN_STATE);
    AT(kiln_cursor_next(cursor), "et");
    OK(kiln_cursor_delete(cursor));
    AT(kiln_cursor_prev(cursor), "ct");
    OK(kiln_coll_clear(txn, coll));
    AT(kiln_cursor_next(cursor), NULL);
    end();
}

static void
deleting_all_by_cursor_leaves_an_empty_collection(void)
{
    uint64_t count = 1;

    begin("");
    OK(engine_series(txn, coll, 0, 5000, 150));
    while (kiln_cursor_next(cursor) == KILN_OK)
        OK(kiln_cursor_delete(cursor));
    OK(kiln_coll_count(txn, coll, &count));
    CHECK_EQ(count, 0);
    end();
}

static void
item_and_large_value_stay_while_others_are_read(void)
{
    static uint8_t large[50000];
    kiln_slice key, value, other;

    memset(large, 'L', sizeof large);
    begin("ab");
    OK(kiln_put(txn, coll, "large", 5, large, sizeof large, 0));
    AT(kiln_cursor_seek(cursor, "large", 5), "large");
    OK(kiln_cursor_item(cursor, &key, &value));
    for (unsigned i = 0; i < 3; i++) { /* the transaction's own hold is another one */
        OK(kiln_get(txn, coll, "a", 1, &other));
        OK(kiln_get(txn, coll, "large", 5, &other));
    }
    CHECK_EQ(value.size, sizeof large);
    CHECK_MEM(value.data, large, sizeof large);
    AT(kiln_cursor_prev(cursor), "bt");
    end();
}

/* Each close takes the same time, whatever the order: 30,000 in the order of their opening took
 * seven seconds when a close searched for its cursor. */
enum { MANY = 30000 };

static void
many_cursors_close_in_any_order_each_at_once(void)
{
    static kiln_cursor *many[MANY];
    struct ftk_random random = test_random();
    double allowed = (double)clock() / CLOCKS_PER_SEC + 3 * TEST_SLOWDOWN;

    begin("ace");
    for (unsigned order = 0; order < 4; order++) {
        for (unsigned i = 0; i < MANY; i++)
            OK(kiln_cursor_open(txn, coll, 0, &many[i]));
        for (unsigned i = 0; i < MANY && order == 2; i++) {
            uint64_t j = i + ftk_random_below(&random, MANY - i);
            kiln_cursor *other = many[j];
            many[j] = many[i];
            many[i] = other;
        }
        for (unsigned i = 0; i < MANY && order < 3; i++)
            kiln_cursor_close(many[order == 1 ? MANY - 1 - i : i]);
        AT(kiln_cursor_seek(cursor, "c", 1), "c"); /* the one that is left is whole */
    }
    CHECK((double)clock() / CLOCKS_PER_SEC < allowed);
    end(); /* closes those of the last round */
}

static void
cursors_closed_among_others_leave_the_others_in_place(void)
{
    kiln_cursor *few[5];

    begin("ace");
    for (unsigned i = 0; i < 5; i++) {
        OK(kiln_cursor_open(txn, coll, 0, &few[i]));
        OK(kiln_cursor_seek(few[i], "a", 1));
    }
    kiln_cursor_close(few[2]); /* the middle, the newest, the second oldest */
    kiln_cursor_close(few[4]);
    kiln_cursor_close(few[0]);
    OK(kiln_savepoint(txn));
    OK(kiln_savepoint_rollback(txn)); /* every one that is open lets its page go */
    CHECK(cursor_resolve(few[1])->pinned == 0 && cursor_resolve(few[3])->pinned == 0);
    OK(kiln_cursor_next(few[1]));
    kiln_cursor_close(few[3]);
    kiln_cursor_close(few[1]);
    AT(kiln_cursor_seek(cursor, "e", 1), "e");
    end();
}

/* Else a loop that tries each item behind a savepoint would never end. */
static void
place_outlives_a_rollback(void)
{
    begin("ace");
    AT(kiln_cursor_seek(cursor, "c", 1), "c");
    OK(kiln_savepoint(txn));
    OK(kiln_cursor_delete(cursor));
    AT(kiln_savepoint_rollback(txn), "c");
    AT(kiln_cursor_next(cursor), "ct");
    for (int forward = 0; forward < 2; forward++) {
        OK(kiln_savepoint(txn));
        OK(kiln_put(txn, coll, "d", 1, "3", 1, 0));
        AT(kiln_cursor_seek(cursor, "d", 1), "d");
        OK(kiln_savepoint_rollback(txn));
        STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_STATE);
        AT(forward ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor), forward ? "e" : "ct");
    }
    end();
}

enum { NUMBERS = 3000 };
static bool has[NUMBERS];

static void
numbers_change(kiln_txn *writer, struct ftk_random *random, unsigned count, bool noted)
{
    static const uint8_t value[200];
    unsigned from = (unsigned)ftk_random_below(random, NUMBERS);
    bool put = ftk_random_below(random, 2);
    uint8_t key[8];

    for (unsigned n = from; n < from + count && n < NUMBERS; n++) {
        ftk_put_be64(key, n);
        if (put)
            OK(kiln_put(writer, coll, key, sizeof(key), value, sizeof(value), 0));
        else
            (void)kiln_delete(writer, coll, key, sizeof(key));
        has[n] = noted ? put : has[n];
    }
}

/* One call of the cursor, which is at the number `at` (-1: at none); returns where it is then. */
static int
numbers_look(struct ftk_random *random, int at)
{
    uint64_t kind = ftk_random_below(random, 8);
    int way = kind % 2 ? 1 : -1, to = at >= 0 ? at + way : way > 0 ? 0 : NUMBERS - 1;
    size_t offsets[3];
    uint8_t key[8];
    kiln_entries one = {sizeof(one),   .flags = KILN_ENTRIES_KEYS,
                        .capacity = 1, .offsets = offsets,
                        .bytes = key,  .bytes_capacity = kind < 6 ? sizeof(key) : 1};
    kiln_slice got = {key, sizeof(key)};
    kiln_status status;

    if (kind < 2) {
        STATUS(kiln_cursor_item(cursor, &got, NULL), at >= 0 && has[at] ? KILN_OK : KILN_STATE);
        CHECK(got.data == NULL || ftk_get_be64(got.data) == (uint64_t)at);
        return at;
    }
    while (to >= 0 && to < NUMBERS && !has[to])
        to += way;
    if (kind < 4)
        status = way > 0 ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor);
    else
        status = (way > 0 ? kiln_cursor_next_many : kiln_cursor_prev_many)(cursor, &one);
    if (to < 0 || to == NUMBERS) {
        STATUS(status, KILN_NOTFOUND);
        return -1;
    }
    STATUS(status, kind < 6 ? KILN_OK : KILN_TRUNCATED);
    if (kind >= 6)
        return at;
    if (kind < 4 && ftk_random_below(random, 2)) /* a snapshot's cursor has not seen its key yet */
        return to;
    if (kind < 4)
        OK(kiln_cursor_item(cursor, &got, NULL));
    REQUIRE(ftk_get_be64(got.data) == (uint64_t)to);
    return to;
}

static void
places_follow_a_model_through_rollbacks_and_renewals(void)
{
    struct ftk_random random = test_random();
    int at = -1;

    begin("");
    for (int round = 0; round < 3000; round++) {
        bool undone = ftk_random_below(&random, 2), writes = round < 1500;
        kiln_txn *writer = writes ? txn : NULL;
        if (round == 1500) {
            kiln_cursor_close(cursor);
            OK(kiln_txn_commit(txn));
            txn = engine_begin(db, KILN_READ);
            OK(kiln_cursor_open(txn, coll, 0, &cursor));
            at = -1;
        }
        writer = writes ? writer : engine_begin(db, KILN_WRITE);
        OK(kiln_savepoint(writer));
        numbers_change(writer, &random, (unsigned)ftk_random_below(&random, 400), !undone);
        OK(undone ? kiln_savepoint_rollback(writer) : kiln_savepoint_release(writer));
        if (!writes) {
            OK(kiln_txn_commit(writer));
            OK(kiln_txn_renew(txn));
        }
        for (uint64_t looks = ftk_random_below(&random, 6); looks > 0; looks--)
            at = numbers_look(&random, at);
    }
    end();
}

/* However often it is asked for: it is neither its neighbour, nor does the next move pass one. */
static void
an_item_that_another_call_deleted_is_gone_until_the_cursor_moves(void)
{
    kiln_slice key, value;

    begin("abc");
    for (unsigned asked = 0; asked < 3; asked++) {
        AT(kiln_cursor_seek(cursor, "b", 1), "b");
        OK(kiln_delete(txn, coll, "b", 1));
        for (unsigned i = 0; i < asked; i++) {
            STATUS(kiln_cursor_item(cursor, &key, &value), KILN_STATE);
            STATUS(kiln_cursor_delete(cursor), KILN_STATE);
        }
        AT(kiln_cursor_next(cursor), "bt");
        OK(kiln_put(txn, coll, "b", 1, "1", 1, 0));
        AT(kiln_cursor_seek(cursor, "b", 1), "b");
        OK(kiln_delete(txn, coll, "b", 1));
        for (unsigned i = 0; i < asked; i++)
            STATUS(kiln_cursor_item(cursor, &key, NULL), KILN_STATE);
        AT(kiln_cursor_prev(cursor), "at");
        OK(kiln_put(txn, coll, "b", 1, "1", 1, 0));
        AT(kiln_cursor_last(cursor), "ct"); /* nothing is behind it */
        OK(kiln_delete(txn, coll, "ct", 2));
        for (unsigned i = 0; i < asked; i++) {
            STATUS(kiln_cursor_item(cursor, &key, &value), KILN_STATE);
            STATUS(kiln_cursor_delete(cursor), KILN_STATE);
        }
        OK(kiln_put(txn, coll, "ct", 2, "2", 1, 0)); /* and back */
        OK(kiln_cursor_item(cursor, &key, &value));
        CHECK_EQ(key.size, 2);
    }
    end();
}

/* What came and went around the cursor's item, not what was there when it was found. */
static void
steps_back_see_what_has_changed_before_the_item(void)
{
    begin("abc");
    AT(kiln_cursor_seek(cursor, "b", 1), "b");
    OK(kiln_put(txn, coll, "az", 2, "3", 1, 0));
    AT(kiln_cursor_prev(cursor), "az");
    AT(kiln_cursor_seek(cursor, "b", 1), "b");
    OK(kiln_delete(txn, coll, "az", 2));
    AT(kiln_cursor_prev(cursor), "at");
    AT(kiln_cursor_seek(cursor, "c", 1), "c");
    OK(kiln_delete(txn, coll, "a", 1));
    OK(kiln_delete(txn, coll, "at", 2));
    OK(kiln_delete(txn, coll, "b", 1));
    AT(kiln_cursor_prev(cursor), "bt");
    AT(kiln_cursor_prev(cursor), NULL);
    AT(kiln_cursor_seek(cursor, "c", 1), "c");
    OK(engine_series(txn, coll, 0, 3000, 100)); /* splits before it */
    AT(kiln_cursor_prev(cursor), "bt");
    OK(kiln_delete(txn, coll, "c", 1));
    AT(kiln_cursor_last(cursor), "ct");
    AT(kiln_cursor_prev(cursor), "bt");
    end();
}

static void
new_bounds_leave_the_cursor_on_no_item(void)
{
    kiln_slice key, none = {NULL, 0};

    begin("abc");
    AT(kiln_cursor_seek(cursor, "a", 1), "a");
    OK(kiln_cursor_bounds(cursor, (kiln_slice){"b", 1}, none));
    STATUS(kiln_cursor_item(cursor, &key, NULL), KILN_STATE);
    AT(kiln_cursor_next(cursor), "b"); /* the first of the new range */
    OK(kiln_cursor_bounds(cursor, none, (kiln_slice){"b", 1}));
    STATUS(kiln_cursor_item(cursor, &key, NULL), KILN_STATE);
    AT(kiln_cursor_prev(cursor), "at"); /* the last one */
    end();
}

/* Whatever has emptied it; and the place is found again when keys come back. */
static void
an_item_of_a_collection_that_was_emptied_is_gone_and_its_place_is_kept(void)
{
    static const char *const keys[] = {"a", "at", "b", "bt", "c", "ct"};

    begin("abc");
    for (unsigned round = 0; round < 8; round++) {
        AT(kiln_cursor_seek(cursor, "b", 1), "b");
        if (round % 2 == 0)
            OK(kiln_coll_clear(txn, coll));
        for (unsigned i = 0; i < 6 && round % 2 == 1; i++)
            OK(kiln_delete(txn, coll, keys[i], strlen(keys[i])));
        STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_STATE);
        STATUS(kiln_cursor_delete(cursor), KILN_STATE);
        for (unsigned i = 0; i < 6; i++)
            OK(engine_put(txn, coll, keys[i], "again"));
        if (round < 4)
            AT(KILN_OK, "b");
        if (round % 4 < 2)
            AT(kiln_cursor_next(cursor), "bt");
        else
            AT(kiln_cursor_prev(cursor), "at");
    }
    end();
}

/* ---- moves that fail ------------------------------------------------------------------------- */

enum { KEYS = 4000 };

/* A collection of many leaves, of which none is in memory. */
static void
begin_cold(uint32_t kind, uint32_t flags)
{
    disk = simdisk_new(NULL);
    db = engine_open(disk, KILN_CREATE);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "c");
    OK(engine_series(txn, coll, 0, KEYS, 300));
    OK(kiln_txn_commit(txn));
    db = engine_reopen(disk, db);
    txn = engine_begin(db, kind);
    OK(kiln_cursor_open(txn, coll, flags, &cursor));
}

static uint64_t
number(void)
{
    kiln_slice key = {NULL, 0};

    OK(kiln_cursor_item(cursor, &key, NULL));
    CHECK_EQ(key.size, 8);
    return ftk_get_be64(key.data);
}

/* From item to item through reads of which every second fails: each item comes once. */
static void
walk(bool forward, uint64_t least)
{
    uint64_t at, failed = 0;
    kiln_status rc = KILN_OK;

    simdisk_fail_clear(disk);
    OK(forward ? kiln_cursor_first(cursor) : kiln_cursor_last(cursor));
    for (at = number(); rc != KILN_NOTFOUND;) {
        simdisk_fail(disk, SIMDISK_READ, 1, 1, EIO);
        rc = forward ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor);
        simdisk_fail_clear(disk);
        if (rc == KILN_OK)
            at += forward ? 1 : UINT64_MAX;
        else if (rc == KILN_IO)
            failed++;
        else
            STATUS(rc, KILN_NOTFOUND);
        if (rc == KILN_IO && failed % 3 == 0) /* or without a look */
            OK(forward ? kiln_cursor_next(cursor) : kiln_cursor_prev(cursor)),
                at += forward ? 1 : UINT64_MAX;
        if (rc != KILN_NOTFOUND)
            CHECK_EQ(number(), at);
    }
    CHECK_EQ(at, forward ? KEYS - 1 : 0);
    CHECK_MSG(failed > least, "%llu moves failed", (unsigned long long)failed);
}

static void
a_step_that_fails_leaves_the_cursor_where_it_was(void)
{
    uint8_t low[8];

    for (unsigned form = 0; form < 16; form++) {
        begin_cold(form & 1 ? KILN_WRITE : KILN_READ, form & 2 ? KILN_CURSOR_SCAN : 0);
        engine_key(0, low);
        if (form & 4)
            OK(kiln_cursor_bounds(cursor, (kiln_slice){low, 8}, (kiln_slice){"\xff", 1}));
        /* Scans and readers read most leaves ahead, many at once. */
        walk((form & 8) == 0, (form & 3) == 1 ? 100 : 5);
        end();
    }
}

/* The item was deleted and its leaf is to be read again: the place is still known. */
static void
a_look_for_the_place_that_fails_keeps_it(void)
{
    uint8_t key[8];

    begin_cold(KILN_WRITE, 0);
    engine_key(2000, key);
    OK(kiln_cursor_seek(cursor, key, 8));
    OK(kiln_cursor_delete(cursor));
    OK(engine_series(txn, coll, KEYS, KEYS + 20000, 300)); /* it leaves the cache of 4 MiB */
    simdisk_fail(disk, SIMDISK_READ, 1, 1, EIO);
    STATUS(kiln_cursor_next(cursor), KILN_IO);
    simdisk_fail_clear(disk);
    STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_STATE);
    OK(kiln_cursor_next(cursor));
    CHECK_EQ(number(), 2001);
    end();
}

static void
a_seek_that_fails_leaves_the_cursor_on_no_item(void)
{
    uint8_t key[8];

    for (unsigned move = 0; move < 4; move++) {
        begin_cold(KILN_READ, 0);
        engine_key(1000, key);
        OK(kiln_cursor_seek(cursor, key, 8));
        engine_key(3000, key);
        simdisk_fail(disk, SIMDISK_READ, 1, 1, EIO);
        STATUS(move == 0   ? kiln_cursor_first(cursor)
               : move == 1 ? kiln_cursor_last(cursor)
               : move == 2 ? kiln_cursor_seek(cursor, key, 8)
                           : kiln_cursor_seek_before(cursor, key, 8),
               KILN_IO);
        simdisk_fail_clear(disk);
        STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_STATE);
        OK(kiln_cursor_next(cursor));
        CHECK_EQ(number(), 0);
        end();
    }
}

/* The cursor is at 1000 and renewed, and the catalog's new entry has left the cache. */
static void
begin_renewed_and_cold(void)
{
    kiln_txn *other;
    uint64_t catalog;
    uint8_t key[8];

    begin_cold(KILN_READ, 0);
    engine_key(1000, key);
    OK(kiln_cursor_seek(cursor, key, 8));
    other = engine_begin(db, KILN_WRITE);
    OK(engine_series(other, coll, KEYS, KEYS + 1, 300));
    OK(kiln_txn_commit(other));
    OK(kiln_checkpoint(db));
    OK(kiln_txn_renew(txn));
    catalog = page_ref_id(txn->catalog.root);
    OK(cache_forget(txn->cache, &catalog, 1));
}

static void
behind_a_renewal_a_failed_step_keeps_the_place_and_a_failed_seek_does_not(void)
{
    for (unsigned move = 0; move < 4; move++) {
        begin_renewed_and_cold();
        simdisk_fail(disk, SIMDISK_READ, 1, UINT64_MAX, EIO);
        STATUS(kiln_cursor_next(cursor), KILN_IO);
        STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_IO);
        /* It is the catalog that cannot be read. */
        CHECK(cursor_resolve(cursor)->renewed && cursor_resolve(cursor)->positioned);
        STATUS(move == 0   ? kiln_cursor_first(cursor)
               : move == 1 ? kiln_cursor_last(cursor)
               : move == 2 ? kiln_cursor_seek(cursor, "", 0)
                           : kiln_cursor_seek_before(cursor, "\xff", 1),
               KILN_IO);
        simdisk_fail_clear(disk);
        STATUS(kiln_cursor_item(cursor, NULL, NULL), KILN_STATE);
        OK(kiln_cursor_next(cursor));
        CHECK_EQ(number(), 0);
        end();
    }
}

/* ---- ranges of a reader, which checks its upper bound once for each leaf --------------------- */

enum { RANGE_KEYS = 400, RANGE_VALUE_BYTES_MAX = 3000 };

static size_t
range_value_size(uint32_t index)
{
    if (index % 97 == 50)
        return RANGE_VALUE_BYTES_MAX; /* it is large */
    return index % 3 == 0 ? 0 : 100;
}

static void
begin_range_reader(void)
{
    uint8_t key[4], value[RANGE_VALUE_BYTES_MAX];

    begin("");
    for (uint32_t index = 0; index < RANGE_KEYS; index++) {
        ftk_put_be32(key, index);
        memset(value, (uint8_t)index, sizeof(value));
        OK(kiln_put(txn, coll, key, sizeof(key), value, range_value_size(index), 0));
    }
    kiln_cursor_close(cursor);
    OK(kiln_txn_commit(txn));
    txn = engine_begin(db, KILN_READ);
    OK(kiln_cursor_open(txn, coll, KILN_CURSOR_SCAN, &cursor));
}

static void
range_set(uint32_t low, uint32_t high)
{
    uint8_t keys[2][4];

    ftk_put_be32(keys[0], low);
    ftk_put_be32(keys[1], high);
    OK(kiln_cursor_bounds(cursor, (kiln_slice){keys[0], 4},
                          (kiln_slice){high < RANGE_KEYS ? keys[1] : NULL, 4}));
}

static uint32_t
steps_count(kiln_status (*step)(kiln_cursor *))
{
    uint32_t count = 0;

    while (step(cursor) == KILN_OK)
        count++;
    return count;
}

static void
steps_of_a_reader_stop_at_a_bound_anywhere_in_a_leaf(void)
{
    begin_range_reader();
    for (uint32_t bound = 2; bound < RANGE_KEYS; bound++) {
        range_set(0, bound);
        CHECK_EQ(steps_count(kiln_cursor_next), bound);
        range_set(bound, RANGE_KEYS);
        CHECK_EQ(steps_count(kiln_cursor_next), RANGE_KEYS - bound);
        CHECK_EQ(steps_count(kiln_cursor_prev), RANGE_KEYS - bound);
    }
    end();
}

/* Check the batches from `index` on, and return the index after them. */
static uint32_t
batches_check(uint32_t index, size_t bytes_capacity, uint32_t flags)
{
    uint8_t bytes[2 * RANGE_VALUE_BYTES_MAX];
    size_t offsets[2 * 50 + 1];
    kiln_entries entries = {sizeof(entries), flags, bytes, bytes_capacity, offsets, 50, 0, 0};

    memset(bytes, 0xee, sizeof(bytes));
    while (kiln_cursor_next_many(cursor, &entries) == KILN_OK) {
        CHECK_EQ(bytes[bytes_capacity], 0xee);
        for (const size_t *at = offsets; at < offsets + 2 * entries.count; at += 2, index++) {
            CHECK(at[1] - at[0] == 4 && ftk_get_be32(bytes + at[0]) == index);
            CHECK_EQ(at[2] - at[1], flags == KILN_ENTRIES_KEYS ? 0 : range_value_size(index));
            CHECK(at[2] == at[1] || bytes[at[2] - 1] == (uint8_t)index);
        }
    }
    return index;
}

static void
batches_of_a_reader_stay_within_their_bounds_and_their_buffer(void)
{
    begin_range_reader();
    for (uint32_t high = 2; high <= RANGE_KEYS; high++) {
        range_set(high / 7, high);
        CHECK_EQ(batches_check(high / 7, 4 + RANGE_VALUE_BYTES_MAX + high, 0), high);
        CHECK_EQ(batches_check(high / 7, 4 + high % 64, KILN_ENTRIES_KEYS), high);
    }
    end();
}

TEST_MAIN("engine_cursor", TEST(moves_past_an_end_unposition_and_come_back_from_the_other),
          TEST(seeks_find_the_nearest_key_on_their_side), TEST(bounds_hold_for_every_move),
          TEST(steps_of_a_reader_stop_at_a_bound_anywhere_in_a_leaf),
          TEST(batches_of_a_reader_stay_within_their_bounds_and_their_buffer),
          TEST(a_bound_without_data_is_open_whatever_its_size),
          TEST(prefix_walks_its_keys_alone_up_to_ff), TEST(cursor_finds_its_place_after_changes),
          TEST(an_item_that_another_call_deleted_is_gone_until_the_cursor_moves),
          TEST(deleting_all_by_cursor_leaves_an_empty_collection),
          TEST(item_and_large_value_stay_while_others_are_read),
          TEST(many_cursors_close_in_any_order_each_at_once),
          TEST(cursors_closed_among_others_leave_the_others_in_place),
          TEST(place_outlives_a_rollback),
          TEST(places_follow_a_model_through_rollbacks_and_renewals),
          TEST(steps_back_see_what_has_changed_before_the_item),
          TEST(new_bounds_leave_the_cursor_on_no_item),
          TEST(an_item_of_a_collection_that_was_emptied_is_gone_and_its_place_is_kept),
          TEST(a_step_that_fails_leaves_the_cursor_where_it_was),
          TEST(a_look_for_the_place_that_fails_keeps_it),
          TEST(a_seek_that_fails_leaves_the_cursor_on_no_item),
          TEST(behind_a_renewal_a_failed_step_keeps_the_place_and_a_failed_seek_does_not))
