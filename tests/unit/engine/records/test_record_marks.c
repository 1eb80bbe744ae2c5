/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_marks.c -- the marks of JSON documents, under edits. */
#include <stdio.h>

#include "internal/kiln_frontend.h"
#include "tests/unit/engine/records/edit_testing.h"

static struct {
    kiln_db *db;
    kiln_txn *txn;
    kiln_container things;
    kiln_record *record;
} world;

static void
world_open(void)
{
    world.db = records_open();
    world.txn = records_begin(world.db, KILN_WRITE);
    world.record = record_of(NULL, 0);
    OK(kiln_container_define(world.txn, "things", &world.things));
}

static void
world_close(void)
{
    kiln_record_free(world.record);
    OK(kiln_txn_commit(world.txn));
    records_close(world.db);
}

static kiln_status
parse(const char *json)
{
    kiln_json_reading reading = {
        .size = sizeof(reading), .container = world.things, .flags = KILN_JSON_DEFINE};

    return kiln_record_from_json(world.txn, json, strlen(json), &reading, world.record);
}

static uint64_t
add(const char *json)
{
    uint64_t id = 0;

    OK(parse(json));
    OK(kiln_record_add(world.txn, world.things, world.record, &id));
    return id;
}

static void
reads_as(uint64_t id, const char *json)
{
    static char text[1 << 17];
    size_t size;

    OK(kiln_record_get(world.txn, world.things, id, world.record));
    OK(kiln_record_to_json(world.txn, world.record, 0, text, sizeof(text), &size));
    CHECK_MSG(strcmp(text, json) == 0, "%.200s, not %.200s", text, json);
}

static kiln_field
int_field(const char *name)
{
    kiln_field field;

    if (kiln_container_field_find(world.txn, world.things, name, &field, NULL) != KILN_OK)
        OK(kiln_field_define(world.txn, name, KILN_INT, &field));
    return field;
}

/* An edit of the field "a" with the value 9. */
static void
edit_of_gives(uint64_t id, uint32_t kind, uint32_t nth, const char *after)
{
    const kiln_item nine = int_item(int_field("a"), 9);
    const kiln_edit edit = {kind, .path = &(kiln_step){nine.field, nth},
                            .path_count = kind != KILN_EDIT_APPEND, .items = &nine,
                            .item_count = kind != KILN_EDIT_REMOVE};

    OK(kiln_record_patch(world.txn, world.things, id, &edit, 1, NULL));
    reads_as(id, after);
}

static void
edit_gives(const char *before, uint32_t kind, uint32_t nth, const char *after)
{
    edit_of_gives(add(before), kind, nth, after);
}

static void
a_walk_meets_only_occurrences(void)
{
    kiln_item items[4], item;
    kiln_walk walk;
    size_t count;

    world_open();
    add("{\"c\":[1,2],\"g\":{}}");
    reads_as(add("{\"a\":null,\"b\":[],\"c\":[null,1]}"), "{\"a\":null,\"b\":[],\"c\":[null,1]}");
    kiln_walk_begin(&walk, world.record);
    OK(kiln_walk_next(&walk, &item));
    CHECK(item.type == KILN_INT && item.integer == 1);
    STATUS(kiln_walk_next(&walk, &item), KILN_NOTFOUND);
    OK(kiln_record_items(world.record, items, 1, &count));
    CHECK_EQ(count, 1);
    STATUS(kiln_record_find(world.record, 0, 0, &item), KILN_NOTFOUND);
    STATUS(kiln_field_find(world.txn, "a", NULL, NULL), KILN_NOTFOUND); /* a null has no type */
    world_close();
}

static void
edits_respect_arrays_and_nulls(void)
{
    world_open();
    edit_gives("{\"a\":[],\"z\":0}", KILN_EDIT_APPEND, 0, "{\"a\":[9],\"z\":0}");
    edit_gives("{\"a\":[1],\"z\":0}", KILN_EDIT_APPEND, 0, "{\"a\":[1,9],\"z\":0}");
    edit_gives("{\"a\":null,\"z\":0}", KILN_EDIT_INCREMENT, 0, "{\"a\":9,\"z\":0}");
    edit_gives("{\"a\":[1,null,[2]]}", KILN_EDIT_SET, 1, "{\"a\":[1,null,[9]]}");
    edit_gives("{\"a\":[1,null,2]}", KILN_EDIT_REMOVE, 0, "{\"a\":[null,2]}");
    edit_gives("{\"a\":[1]}", KILN_EDIT_INSERT, 0, "{\"a\":[9,1]}");
    edit_gives("{\"a\":[[1],null],\"z\":[]}", KILN_EDIT_SET, KILN_EVERY, "{\"a\":9,\"z\":[]}");
    edit_gives("{\"z\":null,\"a\":null}", KILN_EDIT_REMOVE, KILN_EVERY, "{\"z\":null}");
    edit_gives("{\"a\":9007199254740993}", KILN_EDIT_SET, 0, "{\"a\":9}");
    world_close();
}

static void
a_number_beyond_a_double_keeps_its_digits(void)
{
    static const char document[] = "{\"big\":1e400,\"both\":[-1.5E+309,1.7976931348623157e308]}";

    world_open();
    reads_as(add(document), document);
    world_close();
}

static void
a_value_takes_the_place_of_a_null(void)
{
    uint64_t id;

    world_open();
    id = add("{\"a\":null,\"z\":0}");
    OK(kiln_record_int(world.record, int_field("a"), 1));
    OK(kiln_record_update(world.txn, world.things, id, world.record));
    reads_as(id, "{\"z\":0,\"a\":1}");
    OK(parse("{\"a\":5,\"y\":[6],\"z\":null}"));
    OK(kiln_container_set_defaults(world.txn, world.things, world.record));
    reads_as(add("{\"a\":null}"), "{\"a\":5,\"y\":[6]}");
    world_close();
}

/* The document gets marks of the shared field "a", which a local field then hides. */
static uint64_t
add_and_hide(const char *json)
{
    kiln_field field;

    OK(kiln_field_define(world.txn, "a", KILN_TEXT, &field));
    const uint64_t id = add(json);

    OK(kiln_container_field_define(world.txn, world.things, "a", KILN_INT, KILN_FIELD_LOCAL,
                                   &field));
    return id;
}

static void
edits_reach_the_marks_of_a_hidden_field(void)
{
    static const struct {
        uint32_t kind;
        const char *after;
    } cases[] = {{KILN_EDIT_REMOVE, "{\"z\":0}"},
                 {KILN_EDIT_SET, "{\"a\":9,\"z\":0}"},
                 {KILN_EDIT_APPEND, "{\"a\":[null,9],\"z\":0}"}};

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        world_open();
        const uint64_t id = add_and_hide("{\"a\":[null],\"z\":0}");

        edit_of_gives(id, cases[i].kind, KILN_EVERY, cases[i].after);
        OK(kiln_field_drop(world.txn, int_field("a")));
        world_close();
    }
}

/* A program reads a record, adds a value and stores it.  The bindings decode the items. */
static void
a_value_replaces_an_array_that_is_older_than_its_field(void)
{
    static const char before[] = "{\"a\":[null],\"g\":{\"a\":[[]],\"b\":[]},\"h\":{\"a\":[]}}";

    for (int hides = 0; hides <= 1; hides++) {
        kiln_item items[16];
        size_t count;

        world_open();
        const uint64_t id = hides ? add_and_hide(before) : add(before);
        const kiln_item one = int_item(int_field("a"), 1);
        const kiln_step path[] = {{int_field("g"), 0}, {one.field, 0}};

        reads_as(id, before);
        OK(kiln_record_set(world.record, path, 2, &one));
        OK(kiln_record_set(world.record, path + 1, 1, &one));
        OK(kiln_record_update(world.txn, world.things, id, world.record));
        reads_as(id, "{\"g\":{\"b\":[],\"a\":1},\"h\":{\"a\":[]},\"a\":1}");
        OK(kiln_record_items_marked(world.record, items, 16, &count));
        CHECK_EQ(count, hides ? 9 : 10); /* a member without a field has a KEY mark */
        OK(kiln_record_remove(world.record, path, 2));
        OK(kiln_record_remove(world.record, path + 1, 1));
        OK(kiln_record_update(world.txn, world.things, id, world.record));
        reads_as(id, "{\"g\":{\"b\":[]},\"h\":{\"a\":[]}}");
        OK(kiln_field_drop(world.txn, one.field));
        world_close();
    }
}

static kiln_status
single_check(void *context, const kiln_column_info *column)
{
    (void)context;
    CHECK_EQ(column->flags & KILN_COLUMN_REPEATED, 0);
    return KILN_OK;
}

static void
a_patch_of_another_field_makes_no_column_an_array(void)
{
    world_open();
    const uint64_t id = add("{\"z\":[]}");

    add("{\"z\":1}");
    edit_of_gives(id, KILN_EDIT_SET, KILN_EVERY, "{\"z\":[],\"a\":9}");
    OK(kiln_columns_each(world.txn, world.things, &(kiln_column_visitor){.each = single_check}));
    world_close();
}

static void
marks_follow_their_field(void)
{
    uint64_t id;

    world_open();
    id = add("{\"a\":[1],\"b\":[2],\"g\":{\"a\":null,\"b\":[]}}");
    OK(kiln_field_rename(world.txn, int_field("a"), "c"));
    OK(kiln_field_drop(world.txn, int_field("b")));
    reads_as(id, "{\"c\":[1],\"g\":{\"c\":null}}");
    world_close();
}

static void
a_large_record_takes_marks(void)
{
    static char large[80100];
    kiln_edit edit = {KILN_EDIT_APPEND, .path_count = 0};
    uint64_t id;
    int size;

    world_open();
    size = snprintf(large, sizeof(large), "{\"s\":\"%040000d\",\"t\":\"%040000d\"}", 1, 2);
    reads_as(id = add(large), large);
    CHECK(world.record->stored.in_parts);
    OK(parse("{\"a\":[1]}"));
    edit.record = world.record;
    OK(kiln_record_patch(world.txn, world.things, id, &edit, 1, NULL));
    snprintf(large + size - 1, sizeof(large) - (size_t)size, ",\"a\":[1]}");
    reads_as(id, large);
    world_close();
}

static void
nesting_has_a_limit(void)
{
    char json[2 * KILN_JSON_DEPTH_MAX + 16] = "{\"a\":";

    world_open();
    for (size_t depth = KILN_JSON_DEPTH_MAX - 1; depth <= KILN_JSON_DEPTH_MAX; depth++) {
        memset(json + 5, '[', depth);
        memset(json + 5 + depth, ']', depth);
        json[5 + 2 * depth] = '}';
        if (depth < KILN_JSON_DEPTH_MAX)
            reads_as(add(json), json);
        else
            STATUS(parse(json), KILN_TOOBIG);
    }
    world_close();
}

/* Every sequence of five marks and values is written as JSON that can be read. */
static void
any_arrangement_of_marks_is_json(void)
{
    enum { LENGTH = 5, CHOICES = 6, SEQUENCES = 7776 };
    char json[256];
    size_t size;

    world_open();
    OK(kiln_field_define(world.txn, "a", KILN_ANY, &(kiln_field){0}));
    for (uint32_t sequence = 0; sequence < SEQUENCES; sequence++) {
        kiln_item items[LENGTH];
        char keys[LENGTH];

        for (uint32_t i = 0, rest = sequence; i < LENGTH; i++, rest /= CHOICES) {
            keys[i] = (char)('k' + i);
            items[i] = (kiln_item){int_field("a"), rest % CHOICES == 0 ? KILN_INT : KILN_MARK,
                                   .integer = rest % CHOICES, .data = {&keys[i], 1}};
        }
        kiln_record_clear(world.record);
        OK(kiln_record_append(world.record, items, LENGTH));
        OK(kiln_record_to_json(world.txn, world.record, 1, json, sizeof(json), &size));
        CHECK_MSG(parse(json) == KILN_OK, "%s", json);
    }
    world_close();
}

TEST_MAIN("record_marks", TEST(a_walk_meets_only_occurrences), TEST(edits_respect_arrays_and_nulls),
          TEST(a_number_beyond_a_double_keeps_its_digits), TEST(a_value_takes_the_place_of_a_null),
          TEST(edits_reach_the_marks_of_a_hidden_field),
          TEST(a_value_replaces_an_array_that_is_older_than_its_field),
          TEST(a_patch_of_another_field_makes_no_column_an_array), TEST(marks_follow_their_field),
          TEST(a_large_record_takes_marks), TEST(nesting_has_a_limit),
          TEST(any_arrangement_of_marks_is_json))
