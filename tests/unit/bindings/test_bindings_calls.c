/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/bindings/test_bindings_calls.c -- the calls that spare a binding its callbacks. */
#include "tests/unit/engine/engine_testing.h"

static void
values_are_copied_or_measured(void)
{
    struct simdisk *disk = simdisk_new(NULL);
    kiln_db *db = engine_open(disk, KILN_CREATE);
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_coll coll = engine_coll(txn, "c");
    const kiln_slice keys[] = {{"full", 4}, {"absent", 6}, {"empty", 5}, {"full", 4}};
    char bytes[7] = "......";
    size_t at[8];
    kiln_values values = {.bytes = bytes, .bytes_capacity = 5, .offsets = at};

    OK(kiln_put(txn, coll, "full", 4, "abc", 3, 0));
    OK(kiln_put(txn, coll, "empty", 5, "", 0, 0));
    STATUS(kiln_get_many_into(txn, coll, keys, 4, &values), KILN_INVALID);
    values.size = sizeof(values);
    STATUS(kiln_get_many_into(txn, coll, keys, 4, &values), KILN_TRUNCATED);
    CHECK(values.bytes_needed == 6 && bytes[5] == '.');
    values.bytes_capacity = 6;
    OK(kiln_get_many_into(txn, coll, keys, 4, &values));
    CHECK_STR(bytes, "abcabc");
    CHECK(at[1] == at[0] + 3 && at[7] == at[6] + 3 && at[0] + at[6] == 3);
    CHECK(at[2] == KILN_ABSENT && at[3] == KILN_ABSENT && at[4] == at[5] && at[4] <= 6);
    kiln_values_init(&values);
    OK(kiln_get_many_into(txn, coll, NULL, 0, &values));
    STATUS(kiln_get_many_into(txn, coll, keys, 4, &values), KILN_INVALID);
    kiln_txn_abort(txn);
    engine_end(disk, db);
}

static void
a_full_inbox_counts_what_it_loses(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    const kiln_event *event;
    kiln_log_level level;
    kiln_inbox *inbox;

    STATUS(kiln_inbox_new(&(kiln_options){0}, &inbox), KILN_INVALID);
    OK(kiln_inbox_new(&options, &inbox));
    STATUS(kiln_inbox_take(inbox, 0, &event, &level), KILN_TIMEOUT);
    for (int i = 0; i < KILN_INBOX_MAX + 3; i++)
        options.log(options.log_context, KILN_LOG_WARNING, "words");
    for (int i = 0; i < KILN_INBOX_MAX; i++) {
        OK(kiln_inbox_take(inbox, 0, &event, &level));
        CHECK(event->kind == 0 && event->untold == 0 && level == KILN_LOG_WARNING);
        CHECK_STR(event->text, "words");
    }
    options.event(options.event_context,
                  &(kiln_event){.kind = KILN_EVENT_ARCHIVED, .text = "t", .name = "n"});
    kiln_inbox_end(inbox);
    OK(kiln_inbox_take(inbox, UINT32_MAX, &event, &level));
    CHECK(event->kind == KILN_EVENT_ARCHIVED && event->untold == 3);
    CHECK_STR(event->name, "n");
    STATUS(kiln_inbox_take(inbox, UINT32_MAX, &event, &level), KILN_NOTFOUND);
    kiln_inbox_free(inbox);
}

TEST_MAIN("bindings_calls", TEST(values_are_copied_or_measured),
          TEST(a_full_inbox_counts_what_it_loses))
