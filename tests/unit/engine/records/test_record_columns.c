/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_columns.c -- the columns of a container. */
#include "engine/records/check/records_check.h"
#include "engine/records/columns/columns_scan.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "kiln_expiry.h"
#include "tests/support/record_testing.h"

struct listing {
    kiln_txn *txn;
    char text[200]; /* the first columns, as NAME:TYPE.  * marks a repeated one, > a nested one. */
    unsigned top, nested;
};

static kiln_status
column_note(void *context, const kiln_column_info *column)
{
    static const char *const types[] = {[KILN_TEXT] = "text",
                                        [KILN_INT] = "int",
                                        [KILN_DOUBLE] = "double",
                                        [KILN_GROUP] = "group",
                                        [KILN_ANY] = "any"};
    struct listing *listing = context;
    const size_t size = strlen(listing->text);
    char name[KILN_NAME_MAX + 1];

    OK(kiln_field_name(listing->txn, column->field, name, sizeof(name)));
    snprintf(listing->text + size, sizeof(listing->text) - size, "%s%s%.20s:%s%s",
             size > 0 ? " " : "", column->parent != 0 ? ">" : "", name, types[column->type],
             (column->flags & KILN_COLUMN_REPEATED) != 0 ? "*" : "");
    ++*(column->parent != 0 ? &listing->nested : &listing->top);
    return KILN_OK;
}

/* It reads no record. */
static struct listing
listing_of(kiln_txn *txn, kiln_container container)
{
    struct listing listing = {.txn = txn};
    kiln_column_visitor visitor = {column_note, .context = &listing};

    OK(kiln_columns_each(txn, container, &visitor));
    CHECK(visitor.is_stored);
    return listing;
}

#define COLUMNS_ARE(txn, container, wanted)                                                        \
    do {                                                                                           \
        const struct listing listing = listing_of(txn, container);                                 \
        CHECK_MSG(strcmp(listing.text, wanted) == 0, "the columns are %s", listing.text);          \
    } while (0)

static kiln_container
container_of(kiln_txn *txn, const char *name)
{
    kiln_container container = 0;

    OK(kiln_container_define(txn, name, &container));
    return container;
}

static kiln_field
field_of(kiln_txn *txn, const char *name, kiln_type type)
{
    kiln_field field = 0;

    OK(kiln_container_field_define(txn, 0, name, type, KILN_FIELD_INFERRED, &field));
    return field;
}

static kiln_status
items_add(kiln_txn *txn, kiln_container container, const kiln_item *items, size_t count)
{
    kiln_record *record;
    kiln_status status;

    OK(kiln_record_new(&record));
    OK(kiln_record_append(record, items, count));
    status = kiln_record_add(txn, container, record, &(uint64_t){0});
    kiln_record_free(record);
    return status;
}

#define ADD(txn, container, ...)                                                                   \
    items_add(txn, container, (kiln_item[]){__VA_ARGS__},                                          \
              sizeof((kiln_item[]){__VA_ARGS__}) / sizeof(kiln_item))
#define INT(number, value)                                                                         \
    {                                                                                              \
        .field = (number), .type = KILN_INT, .integer = (value)                                    \
    }

static void
record_is(kiln_txn *txn, kiln_container container, uint64_t id, const char *wanted)
{
    kiln_record *record;
    char json[200];

    OK(kiln_record_new(&record));
    OK(kiln_record_get(txn, container, id, record));
    OK(kiln_record_to_json(txn, record, 0, json, sizeof(json), &(size_t){0}));
    CHECK_MSG(strcmp(json, wanted) == 0, "the record is %s", json);
    kiln_record_free(record);
}

static kiln_status
type_set(kiln_txn *txn, kiln_container container, kiln_field field, kiln_type type)
{
    return kiln_columns_set(txn, container,
                            &(kiln_column_info){field, .type = type, .flags = KILN_COLUMN_TOP}, 1);
}

static void
records_bring_their_columns_for_good(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t"), other = container_of(txn, "other");
    const kiln_field c = field_of(txn, "c", KILN_INT), b = field_of(txn, "b", KILN_INT);
    const kiln_field a = field_of(txn, "a", KILN_INT), g = field_of(txn, "g", KILN_GROUP);

    OK(ADD(txn, t, INT(a, 1), INT(c, 1)));
    OK(ADD(txn, t, INT(a, 2), INT(b, 2), INT(c, 2)));
    COLUMNS_ARE(txn, t, "a:int b:int c:int");
    OK(ADD(txn, t, INT(c, 3), INT(c, 4), {.field = g, .type = KILN_GROUP},
           {.field = a, .type = KILN_INT, .depth = 1}));
    OK(kiln_record_delete(txn, t, 3));
    OK(kiln_txn_commit(txn));
    records_close(db);

    db = records_open();
    txn = records_begin(db, KILN_READ);
    COLUMNS_ARE(txn, t, "a:int b:int c:int* g:group >a:int");
    COLUMNS_ARE(txn, other, "");
    kiln_txn_abort(txn);
    records_close(db);
}

static void
an_abort_takes_its_columns_back(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE), *reader;
    const kiln_container t = container_of(txn, "t");
    const kiln_field a = field_of(txn, "a", KILN_INT), b = field_of(txn, "b", KILN_INT);

    OK(ADD(txn, t, INT(a, 1)));
    OK(kiln_txn_commit(txn));
    txn = records_begin(db, KILN_WRITE);
    OK(ADD(txn, t, INT(b, 1)));
    kiln_txn_abort(txn);

    reader = records_begin(db, KILN_READ);
    txn = records_begin(db, KILN_WRITE);
    COLUMNS_ARE(txn, t, "a:int");
    OK(ADD(txn, t, INT(a, 1), INT(b, 1)));
    OK(kiln_txn_commit(txn));
    COLUMNS_ARE(reader, t, "a:int");
    kiln_txn_abort(reader);
    reader = records_begin(db, KILN_READ);
    COLUMNS_ARE(reader, t, "a:int b:int");
    kiln_txn_abort(reader);
    records_close(db);
}

static void
a_new_type_concerns_one_container(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container orders = container_of(txn, "orders");
    const kiln_container returns = container_of(txn, "returns");
    const kiln_field day = field_of(txn, "day", KILN_INT);
    kiln_field found;
    kiln_type type;

    OK(ADD(txn, orders, INT(day, 7)));
    OK(ADD(txn, returns, INT(day, 8)));
    OK(type_set(txn, returns, day, KILN_TEXT));
    COLUMNS_ARE(txn, orders, "day:int");
    COLUMNS_ARE(txn, returns, "day:text");
    record_is(txn, orders, 1, "{\"day\":7}");
    record_is(txn, returns, 1, "{\"day\":\"8\"}");

    OK(kiln_field_find(txn, "day", &found, NULL));
    CHECK_EQ(found, day);
    OK(kiln_container_field_find(txn, container_of(txn, "later"), "day", &found, &type));
    CHECK(found == day && type == KILN_INT);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
a_conversion_is_exact_or_has_no_effect(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    const kiln_field n = field_of(txn, "n", KILN_INT);

    OK(ADD(txn, t, INT(n, 1)));
    OK(ADD(txn, t, INT(n, (INT64_C(1) << 53) + 1)));
    CHECK_EQ(type_set(txn, t, n, KILN_DOUBLE), KILN_CONSTRAINT);
    COLUMNS_ARE(txn, t, "n:int");
    record_is(txn, t, 1, "{\"n\":1}");
    OK(kiln_record_delete(txn, t, 2));
    OK(type_set(txn, t, n, KILN_DOUBLE));
    COLUMNS_ARE(txn, t, "n:double");
    record_is(txn, t, 1, "{\"n\":1}");
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
the_keys_of_a_map_leave_room_for_columns(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    const kiln_field map = field_of(txn, "map", KILN_GROUP);
    struct listing listing;
    char name[16];

    for (unsigned i = 0; i < KILN_COLUMNS_NESTED_MAX + 100; i++) {
        snprintf(name, sizeof(name), "key%u", i);
        OK(ADD(txn, t, {.field = map, .type = KILN_GROUP},
               {.field = field_of(txn, name, KILN_INT), .type = KILN_INT, .depth = 1}));
    }
    OK(ADD(txn, t, INT(field_of(txn, "late", KILN_INT), 1)));
    listing = listing_of(txn, t);
    CHECK_EQ(listing.top, 2);
    CHECK_EQ(listing.nested, KILN_COLUMNS_NESTED_MAX);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static kiln_status
json_add(kiln_txn *txn, kiln_container container, uint64_t id, const char *json)
{
    kiln_json_reading reading = {
        .size = sizeof(reading), .flags = KILN_JSON_DEFINE, .container = container};
    kiln_record *record = NULL;
    kiln_status status = kiln_record_new(&record);

    if (status == KILN_OK)
        status = kiln_record_from_json(txn, json, strlen(json), &reading, record);
    if (status == KILN_OK)
        status = kiln_record_add(txn, container, record, &id);
    kiln_record_free(record);
    return status;
}

static void
a_failed_call_changes_no_column(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    const kiln_field a = field_of(txn, "a", KILN_INT);
    const char *const wider = "{\"a\":[2,3],\"b\":4}";

    index_on(txn, "all", 0, &a, 1, KILN_UNIQUE);
    OK(json_add(txn, t, 1, "{\"a\":1}"));
    STATUS(json_add(txn, t, 1, wider), KILN_EXISTS);
    for (int converts = 0; converts < 2; converts++) {
        kiln_status status = KILN_NOMEM;

        for (uint64_t n = 1; n < 1000 && status == KILN_NOMEM; n++) {
            COLUMNS_ARE(txn, t, converts ? "a:int* b:int" : "a:int");
            record_is(txn, t, 1, "{\"a\":1}");
            ftk_fault_arm(FTK_FAULT_ALLOC, n, 1000);
            status = converts ? type_set(txn, t, a, KILN_TEXT) : json_add(txn, t, 2, wider);
            ftk_fault_disarm();
        }
        OK(status);
    }
    record_is(txn, t, 2, "{\"a\":[\"2\",\"3\"],\"b\":4}");
    OK(kiln_txn_commit(txn));
    records_close(db);
}

/* Once through a local field, and once through a narrow one. */
static void
a_column_without_values_takes_a_new_type_in_its_place(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container other = container_of(txn, "other"), fixed = container_of(txn, "fixed");
    const kiln_column_info declared = {field_of(txn, "b", KILN_INT), .type = KILN_INT,
                                       .flags = KILN_COLUMN_TOP | KILN_COLUMN_DECLARED};
    kiln_bulk *bulk;
    kiln_coll coll;

    OK(kiln_columns_set(txn, fixed, &declared, 1));
    OK(kiln_coll_open(txn, "built", KILN_COLL_CREATE, &coll));
    OK(kiln_bulk_begin(txn, coll, &bulk)); /* it forbids savepoints */
    for (int narrow = 0; narrow < 2; narrow++) {
        const kiln_container t = container_of(txn, narrow ? "narrow" : "local");

        OK(json_add(txn, other, 0, narrow ? "{\"b\":true}" : "{\"b\":1}"));
        OK(json_add(txn, t, 0, "{\"a\":1,\"b\":[],\"c\":1}"));
        OK(json_add(txn, t, 0, "{\"b\":\"x\"}"));
        COLUMNS_ARE(txn, t, "a:int b:text* c:int");
        STATUS(json_add(txn, fixed, 0, "{\"b\":\"x\"}"), KILN_INVALID);
    }
    OK(kiln_bulk_end(bulk));
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
a_drop_from_a_full_list_uncovers_further_columns(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    kiln_item items[KILN_COLUMNS_TOP_MAX + 1];
    char name[16];

    OK(ADD(txn, t, INT(field_of(txn, "gone", KILN_INT), 1)));
    OK(kiln_record_delete(txn, t, 1));
    for (unsigned i = 0; i <= KILN_COLUMNS_TOP_MAX; i++) {
        snprintf(name, sizeof(name), "key%u", i);
        items[i] = (kiln_item)INT(field_of(txn, name, KILN_INT), 1);
    }
    OK(items_add(txn, t, items, KILN_COLUMNS_TOP_MAX + 1));
    for (int drops = 0; drops < 2; drops++) {
        OK(drops
               ? kiln_field_drop(txn, items[0].field)
               : kiln_columns_set(txn, t, &(kiln_column_info){1, .flags = KILN_COLUMN_REMOVE}, 1));
        OK(kiln_txn_commit(txn));
        OK(kiln_tasks_wait(db, UINT32_MAX));
        txn = records_begin(db, KILN_WRITE);
        CHECK_EQ(listing_of(txn, t).top, KILN_COLUMNS_TOP_MAX);
    }
    kiln_txn_abort(txn);
    records_close(db);
}

static void
the_types_of_a_map_are_bounded_too(void)
{
    enum { MAX = KILN_COLUMNS_TOP_MAX + KILN_COLUMNS_NESTED_MAX, KEYS = MAX + 9 };
    static kiln_column_info keys[KEYS];
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    struct records_txn *state;
    char name[16];
    kiln_type type;

    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(name, sizeof(name), "key%u", i);
        keys[i] = (kiln_column_info){field_of(txn, name, KILN_INT), .type = KILN_DOUBLE};
    }
    OK(kiln_columns_set(txn, t, keys, KEYS));
    OK(records_enter(txn, &state));
    CHECK_EQ(dict_container_of(state->dict, t)->columns->trait_count, MAX);
    OK(kiln_container_field_find(txn, t, name, NULL, &type));
    CHECK_EQ(type, KILN_ANY);
    OK(type_set(txn, t, keys[KEYS - 1].field, KILN_TEXT));
    COLUMNS_ARE(txn, t, "key4009:text");
    kiln_txn_abort(txn);
    records_close(db);
}

static void
columns_are_converted_together_and_keep_expiring(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");
    const kiln_field a = field_of(txn, "a", KILN_INT), b = field_of(txn, "b", KILN_INT);
    const kiln_column_info columns[] = {
        {a, .type = KILN_DOUBLE},
        {b, .type = KILN_TEXT},
        {field_of(txn, "g", KILN_GROUP), .flags = KILN_COLUMN_TOP, .first_id = 9}};

    index_on(txn, "by_a", t, &a, 1, 0);
    OK(json_add(txn, t, 0, "{\"a\":99999999999,\"g\":{\"b\":2}}"));
    OK(kiln_container_expire(txn, t, a, 0));
    STATUS(type_set(txn, t, a, KILN_TEXT), KILN_CONSTRAINT);
    OK(kiln_columns_set(txn, t, columns, 3));
    record_is(txn, t, 1, "{\"a\":99999999999,\"g\":{\"b\":\"2\"}}");
    OK(kiln_txn_commit(txn));
    records_close(db);
    records_close(records_open());
}

static void
loss_refuse(void *context, const kiln_loss *loss)
{
    records_finding(context, loss->text);
}

static ftk_status
step_ignore(void *context, uint64_t bytes)
{
    (void)context;
    (void)bytes;
    return FTK_OK;
}

static kiln_status
poll_ignore(void *context, uint64_t done, uint64_t total)
{
    (void)context, (void)done, (void)total;
    return KILN_OK;
}

/* The bytes are golden: a stored row of each form must stay readable. */
static void
row_is(kiln_txn *txn, kiln_slice wanted)
{
    struct ftk_buffer row = {0};
    struct records_txn *state;
    struct column_list *read;

    OK(records_enter(txn, &state));
    const struct column_list *list = dict_container_of(state->dict, 1)->columns;
    column_list_write(list, &row);
    CHECK(row.size == wanted.size && memcmp(row.bytes, wanted.data, row.size) == 0);
    OK(column_list_read(state->dict, 1, (struct ftk_span){wanted.data, wanted.size}, &read));
    CHECK(column_lists_equal(read, list));
    column_list_release(read);
    ftk_buffer_release(&row);
}

static void
a_vacant_path_has_its_own_form(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");

    OK(json_add(txn, t, 1, "{\"a\":1}"));
    OK(json_add(txn, t, 2, "{\"a\":[1,2],\"b\":1}"));
    OK(kiln_record_delete(txn, t, 2));
    row_is(txn, (kiln_slice){"\1\1\2\1\1\1\2\0\2", 9});
    OK(columns_relist(txn, NULL, poll_ignore, NULL));
    row_is(txn, (kiln_slice){"\2\1\2\1\0\1\2\200\200\1\2", 11});
    OK(json_add(txn, t, 3, "{\"b\":1}"));
    row_is(txn, (kiln_slice){"\1\1\2\1\0\1\2\0\2", 9});
    OK(kiln_txn_commit(txn));
    records_close(db);
}

/* Deletes the list of container 1, and reopens the database without its tasks. */
static kiln_db *
list_lose(kiln_db *db, kiln_txn *txn)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_MANUAL_TASKS};
    struct records_txn *state;

    OK(records_enter(txn, &state));
    OK(extension_delete(txn, state->dict_coll, (kiln_slice){"L\0\0\0\1", 5}));
    OK(kiln_txn_commit(txn));
    OK(kiln_close(db));
    OK(kiln_open(test_path("db"), &options, &db));
    return db;
}

static void
a_rescue_lists_the_columns_again(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");

    OK(json_add(txn, t, 0, "{\"a\":1,\"b\":1}"));
    OK(json_add(txn, t, 0, "{\"a\":\"x\"}"));
    db = list_lose(db, txn);
    txn = records_begin(db, KILN_WRITE);
    OK(records_mend(txn, &(struct extension_mend_calls){
                             .loss = loss_refuse, .step = step_ignore, .lost = true}));
    OK(columns_relist(txn, NULL, poll_ignore, NULL));
    COLUMNS_ARE(txn, t, "a:any b:int");
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
a_writer_before_the_task_keeps_the_order(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");

    for (int i = 0; i < 1000; i++)
        OK(json_add(txn, t, 0, i < 999 ? "{\"a\":1,\"b\":1}" : "{\"b\":1,\"c\":1}"));
    db = list_lose(db, txn);
    txn = records_begin(db, KILN_WRITE);
    OK(json_add(txn, t, 0, "{\"b\":\"x\",\"a\":1}"));
    OK(kiln_txn_commit(txn));
    records_close(db);
    db = records_open();
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = records_begin(db, KILN_READ);
    COLUMNS_ARE(txn, t, "a:int b:any c:int");
    kiln_txn_abort(txn);
    records_close(db);
}

static uint32_t
format_of(kiln_txn *txn)
{
    struct records_txn *state;
    uint32_t format = 0;

    OK(records_enter(txn, &state));
    OK(dict_format_read(txn, state->dict_coll, &format));
    return format;
}

/* An open reads only the header to learn whether lists are missing. */
static void
the_format_shows_whether_all_containers_have_lists(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    const kiln_container t = container_of(txn, "t");

    CHECK_EQ(format_of(txn), DICT_FORMAT_COLUMNS);
    OK(json_add(txn, t, 0, "{\"a\":1}"));
    db = list_lose(db, txn);
    txn = records_begin(db, KILN_WRITE);
    const kiln_container u = container_of(txn, "u");

    CHECK(format_of(txn) < DICT_FORMAT_COLUMNS);
    OK(kiln_txn_commit(txn));
    records_close(db);
    db = records_open();
    OK(kiln_tasks_wait(db, UINT32_MAX));
    txn = records_begin(db, KILN_READ);
    CHECK_EQ(format_of(txn), DICT_FORMAT_COLUMNS);
    COLUMNS_ARE(txn, t, "a:int");
    COLUMNS_ARE(txn, u, "");
    kiln_txn_abort(txn);
    records_close(db);
}

/* A reader of the earlier format takes a vacant path for damage, and misses such a member. */
static void
a_new_kind_of_path_raises_the_format(void)
{
    static const char *const strays[] = {"{\"b\":1}", "{\"g\":{\"a\":\"x\"}}"};

    for (int is_member = 0; is_member <= 1; is_member++) {
        kiln_db *db = records_open();
        kiln_txn *txn = records_begin(db, KILN_WRITE);
        const kiln_container t = container_of(txn, "t");

        OK(json_add(txn, t, 1, "{\"a\":1,\"g\":{\"a\":1}}"));
        OK(columns_relist(txn, NULL, poll_ignore, NULL));
        CHECK_EQ(format_of(txn), DICT_FORMAT_COLUMNS);
        OK(json_add(txn, t, 2, strays[is_member]));
        CHECK_EQ(format_of(txn), is_member ? DICT_FORMAT_PATHS : DICT_FORMAT_COLUMNS);
        OK(kiln_record_delete(txn, t, 2));
        OK(columns_relist(txn, NULL, poll_ignore, NULL));
        CHECK_EQ(format_of(txn), DICT_FORMAT_PATHS);
        kiln_txn_abort(txn);
        records_close(db);
    }
}

TEST_MAIN("record_columns", TEST(a_new_kind_of_path_raises_the_format),
          TEST(the_format_shows_whether_all_containers_have_lists),
          TEST(a_writer_before_the_task_keeps_the_order), TEST(a_vacant_path_has_its_own_form),
          TEST(records_bring_their_columns_for_good), TEST(an_abort_takes_its_columns_back),
          TEST(a_new_type_concerns_one_container), TEST(a_conversion_is_exact_or_has_no_effect),
          TEST(the_keys_of_a_map_leave_room_for_columns), TEST(a_failed_call_changes_no_column),
          TEST(a_drop_from_a_full_list_uncovers_further_columns),
          TEST(the_types_of_a_map_are_bounded_too),
          TEST(columns_are_converted_together_and_keep_expiring),
          TEST(a_rescue_lists_the_columns_again),
          TEST(a_column_without_values_takes_a_new_type_in_its_place))
