/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_record_edit.c -- edits of a record in memory, against a list of
 * items.
 */
#include "tests/unit/engine/records/edit_testing.h"

enum { NUMBER = 1, TEXT = 2, BYTES = 3, GROUP = 4 };

static struct model model;
static struct round drawn;

static void
edits_do_what_they_do_to_a_list(void)
{
    struct ftk_random random = test_random();
    kiln_record *record = record_of(NULL, 0);
    uint64_t made = 0, rounds = test_rounds(12000);

    for (uint64_t i = 0; i < rounds; i++) {
        kiln_record *values = NULL;
        if (i % 150 == 0) {
            model.count = 0;
            kiln_record_clear(record);
        }
        round_draw(&random, &model, &drawn);
        if (drawn.edits[0].kind == KILN_EDIT_SET && i % 2 == 0) {
            drawn.edits[0].record = values =
                record_of(drawn.edits[0].items, drawn.edits[0].item_count);
            drawn.edits[0].item_count = 0;
        }
        REQUIRE_STATUS(kiln_record_edit(record, drawn.edits, drawn.count), drawn.status);
        if (drawn.status == KILN_OK)
            model_copy(&model, &drawn.after);
        made += drawn.status == KILN_OK;
        REQUIRE_MSG(model_is(&model, record), "round %llu", (unsigned long long)i);
        kiln_record_free(values);
    }
    CHECK(made > rounds / 4);
    kiln_record_free(record);
}

static void
an_edit_without_memory_changes_nothing(void)
{
    struct ftk_random random = test_random();
    uint64_t refused = 0;

    model.count = 0;
    for (uint64_t i = 0; i < test_rounds(300); i++) {
        kiln_status rc = KILN_NOMEM;
        round_draw(&random, &model, &drawn);
        for (uint64_t after = 1; rc == KILN_NOMEM; after++) {
            kiln_record *record = record_of(model.items, model.count);
            ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
            rc = kiln_record_edit(record, drawn.edits, drawn.count);
            ftk_fault_disarm();
            refused += rc == KILN_NOMEM;
            REQUIRE(model_is(rc == KILN_OK ? &drawn.after : &model, record));
            kiln_record_free(record);
        }
        REQUIRE_STATUS(rc, drawn.status);
        if (rc == KILN_OK)
            model_copy(&model, &drawn.after);
    }
    CHECK(refused > 100);
}

static void
items_go_out_and_in_with_one_call(void)
{
    struct ftk_random random = test_random();
    static kiln_item items[MODEL_ITEMS_MAX];
    kiln_record *record, *copy = record_of(NULL, 0);
    size_t count;

    model.count = items_draw(&random, 0, model.items, 200);
    record = record_of(model.items, model.count);
    STATUS(kiln_record_items(record, NULL, 0, &count), KILN_TRUNCATED);
    CHECK_EQ(count, 200);
    OK(kiln_record_items(record, items, count, &count));
    OK(kiln_record_copy(copy, record));
    CHECK(model_is(&model, copy));
    for (int i = 0; i < 3; i++) { /* the items lie in the record, whose body moves */
        OK(kiln_record_items(record, items, MODEL_ITEMS_MAX, &count));
        OK(kiln_record_append(record, items, 200));
        model_splice(&model, model.count, model.count, model.items, 200, 0);
    }
    CHECK(model_is(&model, record));
    model.items[1000] = int_item(NUMBER, 1);
    model.items[1001] = (kiln_item){.field = GROUP, .type = KILN_GROUP};
    model.items[1002] = (kiln_item){.field = NUMBER, .type = KILN_INT, .depth = 2};
    STATUS(kiln_record_append(record, model.items + 1000, 3), KILN_INVALID);
    CHECK(record->depth == 0 && model_is(&model, record));
    kiln_record_free(record);
    kiln_record_free(copy);
}

static void
a_group_is_copied_with_all_in_it(void)
{
    kiln_record *record = record_of(NULL, 0);
    kiln_item item = int_item(0, 7);

    OK(kiln_record_set(record, PATH({GROUP, 0}, {GROUP, 0}, {NUMBER, 0}), &item));
    OK(kiln_record_copy_field(record, record, PATH({GROUP, 0}, {GROUP, KILN_LAST})));
    item = int_item(NUMBER, 6);
    OK(kiln_record_insert(record, PATH({GROUP, 1}, {NUMBER, 0}), &item));
    OK(kiln_record_remove(record, PATH({GROUP, 0})));
    OK(kiln_record_at(record, PATH({GROUP, 0}, {NUMBER, 1}), &item));
    CHECK(item.integer == 7 && item.depth == 1 && record->item_count == 3);
    STATUS(kiln_record_at(record, PATH({GROUP, 0}, {NUMBER, 2}), &item), KILN_NOTFOUND);
    kiln_record_free(record);
}

static void
a_value_may_lie_in_the_record(void)
{
    kiln_item item = {.field = TEXT, .type = KILN_TEXT, .data = {model_pool(), 200}};
    kiln_record *record = record_of(&item, 1);

    for (int i = 0; i < 50; i++) {
        OK(kiln_record_at(record, PATH({TEXT, KILN_LAST}), &item));
        OK(kiln_record_insert(record, PATH({TEXT, 0}), &item));
    }
    OK(kiln_record_edit(record, &(kiln_edit){.kind = KILN_EDIT_APPEND, .record = record}, 1));
    CHECK_EQ(record->item_count, 102);
    for (uint32_t i = 0; i < 102; i++) {
        OK(kiln_record_find(record, TEXT, i, &item));
        CHECK_MEM(item.data.data, model_pool(), 200);
    }
    kiln_record_free(record);
}

static void
groups_nest_no_deeper_by_an_edit(void)
{
    kiln_step path[KILN_RECORD_DEPTH_MAX + 2];
    kiln_item group = {.type = KILN_GROUP}, number = int_item(0, 1);
    kiln_record *record = record_of(NULL, 0);

    for (size_t i = 0; i < KILN_RECORD_DEPTH_MAX + 2; i++)
        path[i] = (kiln_step){GROUP, 0};
    STATUS(kiln_record_set(record, path, KILN_RECORD_DEPTH_MAX + 2, &number), KILN_INVALID);
    STATUS(kiln_record_set(record, path, KILN_RECORD_DEPTH_MAX + 1, &group), KILN_TOOBIG);
    OK(kiln_record_set(record, path, KILN_RECORD_DEPTH_MAX, &group));
    STATUS(kiln_record_set(record, path, KILN_RECORD_DEPTH_MAX + 1, &group), KILN_TOOBIG);
    path[KILN_RECORD_DEPTH_MAX].field = NUMBER;
    OK(kiln_record_set(record, path, KILN_RECORD_DEPTH_MAX + 1, &number));
    CHECK_EQ(record->item_count, KILN_RECORD_DEPTH_MAX + 1);
    kiln_record_free(record);
}

static void
wrong_edits_are_refused(void)
{
    kiln_item most = int_item(NUMBER, INT64_MAX), bad = {.type = KILN_TEXT, .data = {"\xff", 1}};
    kiln_record *record = record_of(&most, 1);
    const kiln_step number[] = {{NUMBER, 0}};
    const kiln_edit wrong[] = {
        {.kind = 0},
        {.kind = KILN_EDIT_SET},
        {.kind = KILN_EDIT_APPEND, .reserved = {1}},
        {.kind = KILN_EDIT_APPEND, .item_count = 1},
        {.kind = KILN_EDIT_APPEND, .items = &most, .item_count = 1, .record = record},
        {.kind = KILN_EDIT_APPEND, .path = number, .path_count = 1},
        {.kind = KILN_EDIT_REMOVE, .path = number, .path_count = 1, .record = record},
        {.kind = KILN_EDIT_INCREMENT, .path = number, .path_count = 1}};
    const kiln_edit more = {KILN_EDIT_INCREMENT, 1, number, &most, 1, NULL, {0, 0}};

    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        CHECK_MSG(kiln_record_edit(record, &wrong[i], 1) == KILN_INVALID, "edit %zu", i);
    STATUS(kiln_record_edit(record, &more, 1), KILN_TOOBIG);
    STATUS(kiln_record_edit(record, NULL, 1), KILN_INVALID);
    STATUS(kiln_record_set(NULL, number, 1, &most), KILN_INVALID);
    STATUS(kiln_record_set(record, number, 1, NULL), KILN_INVALID);
    STATUS(kiln_record_set(record, PATH({0, 0}), &most), KILN_INVALID);
    STATUS(kiln_record_set(record, PATH({TEXT, 0}), &most), KILN_INVALID);
    STATUS(kiln_record_set(record, PATH({TEXT, 0}), &bad), KILN_INVALID);
    STATUS(kiln_record_set(record, PATH({NUMBER, 0}, {NUMBER, 0}), &most), KILN_INVALID);
    STATUS(kiln_record_insert(record, PATH({NUMBER, KILN_EVERY}), &most), KILN_INVALID);
    CHECK(record->item_count == 1 && record_item_int(record, record->items) == INT64_MAX);
    OK(kiln_record_group_begin(record, GROUP));
    STATUS(kiln_record_remove(record, number, 1), KILN_STATE);
    kiln_record_free(record);
}

TEST_MAIN("record_edit", TEST(edits_do_what_they_do_to_a_list),
          TEST(an_edit_without_memory_changes_nothing), TEST(items_go_out_and_in_with_one_call),
          TEST(a_group_is_copied_with_all_in_it), TEST(a_value_may_lie_in_the_record),
          TEST(groups_nest_no_deeper_by_an_edit), TEST(wrong_edits_are_refused))
