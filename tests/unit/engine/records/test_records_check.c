/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_records_check.c -- the check of records and indexes where there
 * are enough for a second thread.
 */
#include "engine/records/check/records_check.h"
#include "tests/support/record_testing.h"

enum { PEOPLE = 70000 }; /* with their entries twice as many steps */

struct crowd {
    kiln_db *db;
    struct people people;
    kiln_coll index; /* the index's own collection */
    uint64_t calls, done, total;
    uint64_t cancel_at;
    bool changes; /* progress makes some */
    int findings;
    char finding[256];
};

static void
finding_note(void *context, const char *text)
{
    struct crowd *crowd = context;

    if (crowd->findings++ == 0)
        snprintf(crowd->finding, sizeof crowd->finding, "%s", text);
}

static int
progress_note(void *context, uint64_t done, uint64_t total)
{
    struct crowd *crowd = context;

    CHECK(done >= crowd->done && done <= total);
    crowd->done = done;
    crowd->total = total;
    if (crowd->calls++ % 16 == 0 && crowd->changes) {
        kiln_txn *txn = records_begin(crowd->db, KILN_WRITE);
        OK(kiln_record_delete(txn, crowd->people.container, crowd->calls));
        OK(kiln_txn_commit(txn));
    }
    return crowd->cancel_at != 0 && done >= crowd->cancel_at;
}

static void
crowd_open(struct crowd *crowd)
{
    kiln_txn *txn;
    char name[16];

    *crowd = (struct crowd){.db = records_open()};
    txn = records_begin(crowd->db, KILN_WRITE);
    crowd->people = people_define(txn);
    for (uint64_t i = 0; i < PEOPLE; i++) {
        snprintf(name, sizeof name, "%05u", (unsigned)(i * 7919 % PEOPLE));
        (void)person_add(txn, &crowd->people, "a", name, 1);
    }
    OK(kiln_records_flush(txn));
    OK(kiln_txn_commit(txn));
    txn = records_begin(crowd->db, KILN_WRITE);
    OK(coll_open_internal(txn, "\x01i1", 3, 0, &crowd->index));
    OK(kiln_txn_commit(txn));
}

static kiln_status
crowd_check(struct crowd *crowd)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;

    options.finding = finding_note;
    options.progress = progress_note;
    options.context = options.progress_context = crowd;
    crowd->findings = 0;
    crowd->calls = crowd->done = 0;
    return kiln_check(crowd->db, &options);
}

static void
many_records_are_sound_while_others_change_them(void)
{
    struct crowd crowd;

    crowd_open(&crowd);
    OK(crowd_check(&crowd));
    CHECK(crowd.findings == 0 && crowd.done == crowd.total && crowd.total > 2 * PEOPLE);
    crowd.changes = true;
    OK(crowd_check(&crowd));
    CHECK(crowd.findings == 0 && crowd.calls > 16);
    OK(kiln_close(crowd.db));
}

/* The entry of one record is given to another: their numbers are the same. */
static void
one_wrong_entry_among_many_is_named(void)
{
    struct crowd crowd;
    kiln_txn *txn;
    kiln_cursor *cursor;
    uint8_t key[32];
    kiln_slice entry;
    size_t size;

    crowd_open(&crowd);
    txn = records_begin(crowd.db, KILN_WRITE);
    OK(kiln_cursor_open(txn, crowd.index, 0, &cursor));
    OK(kiln_cursor_seek(cursor, "35000", 5));
    OK(kiln_cursor_item(cursor, &entry, NULL));
    size = entry.size;
    REQUIRE(size < sizeof key);
    memcpy(key, entry.data, size);
    kiln_cursor_close(cursor);
    OK(extension_delete(txn, crowd.index, (kiln_slice){key, size}));
    key[4]++; /* of the name: its own record has another */
    OK(extension_put(txn, crowd.index, (kiln_slice){key, size}, (kiln_slice){NULL, 0}, 0));
    OK(kiln_txn_commit(txn));
    STATUS(crowd_check(&crowd), KILN_CORRUPT);
    CHECK_MSG(strstr(crowd.finding, "no entry for record") != NULL, "%s", crowd.finding);
    CHECK(crowd.done == crowd.total);
    OK(kiln_close(crowd.db));
}

static void
a_long_check_can_be_canceled(void)
{
    struct crowd crowd;

    crowd_open(&crowd);
    crowd.cancel_at = PEOPLE;
    STATUS(crowd_check(&crowd), KILN_CANCELED);
    CHECK(crowd.done < 2 * PEOPLE);
    OK(kiln_close(crowd.db));
}

TEST_MAIN("records_check", TEST(many_records_are_sound_while_others_change_them),
          TEST(one_wrong_entry_among_many_is_named), TEST(a_long_check_can_be_canceled))
