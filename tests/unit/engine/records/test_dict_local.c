/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_dict_local.c -- one field name with different types. */
#include "engine/records/check/records_check.h"
#include "tests/unit/engine/records/edit_testing.h"

/* Films have a numeric id, which is the shared field.  Codes have a local text id. */
struct world {
    kiln_db *db;
    kiln_txn *txn;
    kiln_container films, codes;
    kiln_field film_id, code_id;
};

static kiln_status
item_add(kiln_txn *txn, kiln_container container, kiln_item item)
{
    kiln_record *record = record_of(&item, 1);
    uint64_t id = 0;
    kiln_status status = kiln_record_add(txn, container, record, &id);

    kiln_record_free(record);
    return status;
}

static kiln_item
text_of(kiln_field field, const char *text)
{
    kiln_item item = text_item(text);

    item.field = field;
    return item;
}

static struct world
world_open(void)
{
    struct world w = {.db = records_open()};

    w.txn = records_begin(w.db, KILN_WRITE);
    OK(kiln_container_define(w.txn, "films", &w.films));
    OK(kiln_container_define(w.txn, "codes", &w.codes));
    OK(kiln_container_field_define(w.txn, w.films, "id", KILN_INT, 0, &w.film_id));
    OK(item_add(w.txn, w.films, int_item(w.film_id, 7)));
    OK(kiln_container_field_define(w.txn, w.codes, "id", KILN_TEXT, KILN_FIELD_INFERRED,
                                   &w.code_id));
    OK(item_add(w.txn, w.codes, text_of(w.code_id, "007")));
    return w;
}

static void
world_reopen(struct world *w)
{
    OK(kiln_txn_commit(w->txn));
    records_close(w->db);
    w->db = records_open();
    w->txn = records_begin(w->db, KILN_WRITE);
}

static void
world_close(struct world *w)
{
    world_reopen(w);
    kiln_txn_abort(w->txn);
    records_close(w->db);
}

static kiln_field
seen(const struct world *w, kiln_container container, const char *name)
{
    kiln_field field;

    (void)kiln_container_field_find(w->txn, container, name, &field, NULL);
    return field;
}

static void
each_container_sees_its_own_field_after_a_reopen(void)
{
    struct world w = world_open();
    kiln_field_info info = {.size = sizeof(info)};
    kiln_field field;

    world_reopen(&w);
    CHECK(seen(&w, w.films, "id") == w.film_id && seen(&w, w.codes, "id") == w.code_id);
    OK(kiln_field_find(w.txn, "id", &field, NULL));
    CHECK(field == w.film_id);
    STATUS(kiln_field_define(w.txn, "id", KILN_TEXT, &field), KILN_EXISTS);
    OK(kiln_field_describe(w.txn, w.code_id, &info));
    CHECK(info.container == w.codes && info.type == KILN_TEXT && strcmp(info.name, "id") == 0);
    OK(kiln_container_field_define(w.txn, w.codes, "id", KILN_TEXT, 0, &field));
    CHECK(field == w.code_id);
    STATUS(kiln_container_field_define(w.txn, w.codes, "id", KILN_INT, 0, &field), KILN_EXISTS);
    STATUS(kiln_container_field_find(w.txn, 99, "id", NULL, NULL), KILN_NOTFOUND);
    world_close(&w);
}

static void
a_field_in_use_is_never_hidden(void)
{
    struct world w = world_open();
    kiln_container indexed, defaulted;
    kiln_field field, other;
    kiln_record *defaults = record_of((kiln_item[]){int_item(w.film_id, 1)}, 1);

    OK(kiln_container_define(w.txn, "indexed", &indexed));
    OK(kiln_container_define(w.txn, "defaulted", &defaulted));
    (void)index_on(w.txn, "by_id", indexed, &w.film_id, 1, 0);
    OK(kiln_container_set_defaults(w.txn, defaulted, defaults));
    STATUS(kiln_container_field_define(w.txn, w.films, "id", KILN_TEXT, 0, &field), KILN_EXISTS);
    STATUS(kiln_container_field_define(w.txn, indexed, "id", KILN_TEXT, 0, &field), KILN_EXISTS);
    STATUS(kiln_container_field_define(w.txn, defaulted, "id", KILN_TEXT, 0, &field), KILN_EXISTS);

    OK(kiln_container_field_define(w.txn, w.films, "key", KILN_INT, KILN_FIELD_LOCAL, &field));
    CHECK(seen(&w, 0, "key") == 0 && seen(&w, w.codes, "key") == 0);
    STATUS(kiln_field_rename(w.txn, field, "id"), KILN_EXISTS);
    STATUS(kiln_field_rename(w.txn, w.film_id, "key"), KILN_EXISTS);
    OK(kiln_field_define(w.txn, "other", KILN_INT, &other));
    OK(kiln_field_rename(w.txn, other, "key"));
    OK(kiln_field_rename(w.txn, w.code_id, "code"));
    world_reopen(&w);
    CHECK(seen(&w, w.codes, "code") == w.code_id && seen(&w, w.codes, "id") == w.film_id);
    CHECK(seen(&w, w.films, "code") == 0 && seen(&w, w.films, "key") == field);
    kiln_record_free(defaults);
    world_close(&w);
}

static void
an_inferred_type_does_not_hide_a_declaration(void)
{
    struct world w = world_open();
    kiln_field age, field;

    OK(kiln_field_define(w.txn, "age", KILN_INT, &age));
    STATUS(
        kiln_container_field_define(w.txn, w.codes, "age", KILN_TEXT, KILN_FIELD_INFERRED, &field),
        KILN_EXISTS);
    OK(kiln_container_field_define(w.txn, w.codes, "age", KILN_TEXT, 0, &field));
    CHECK(field != age);
    world_close(&w);
}

static void
writes_refuse_fields_that_the_container_does_not_see(void)
{
    struct world w = world_open();
    const kiln_item hidden = int_item(w.film_id, 1);
    const kiln_edit edit = {.kind = KILN_EDIT_APPEND, .items = &hidden, .item_count = 1};
    const kiln_index_part part = {.field = w.code_id};
    kiln_index_options options = {
        .size = sizeof(options), .name = "by_id", .parts = &part, .part_count = 1};
    kiln_record *record = record_of(&hidden, 1);
    kiln_item wanted = text_item("007");
    kiln_index index;

    STATUS(item_add(w.txn, w.codes, hidden), KILN_CONSTRAINT);
    STATUS(item_add(w.txn, w.films, text_of(w.code_id, "x")), KILN_CONSTRAINT);
    STATUS(kiln_record_update(w.txn, w.codes, 1, record), KILN_CONSTRAINT);
    STATUS(kiln_record_upsert(w.txn, w.codes, 5, record, NULL), KILN_CONSTRAINT);
    STATUS(kiln_record_patch(w.txn, w.codes, 1, &edit, 1, NULL), KILN_CONSTRAINT);
    STATUS(kiln_container_set_defaults(w.txn, w.codes, record), KILN_CONSTRAINT);
    STATUS(kiln_index_define(w.txn, &options, &index), KILN_CONSTRAINT);
    options.container = w.films;
    STATUS(kiln_index_define(w.txn, &options, &index), KILN_CONSTRAINT);
    options.container = w.codes;
    OK(kiln_index_define(w.txn, &options, &index));
    CHECK(index_ids(w.txn, index, &wanted, 1).count == 1);
    kiln_record_free(record);
    world_close(&w);
}

static void
local_fields_are_dropped_with_their_container(void)
{
    struct world w = world_open();
    char name[8];

    OK(kiln_container_drop(w.txn, w.codes));
    STATUS(kiln_field_name(w.txn, w.code_id, name, sizeof(name)), KILN_NOTFOUND);
    world_reopen(&w);
    OK(kiln_container_define(w.txn, "codes", &w.codes));
    CHECK(seen(&w, w.codes, "id") == w.film_id);
    world_close(&w);
}

static ftk_status
step_ignore(void *context, uint64_t bytes)
{
    (void)context, (void)bytes;
    return FTK_OK;
}

static void
loss_count(void *context, const kiln_loss *loss)
{
    (void)loss;
    ++*(int *)context;
}

static void
a_rescue_recreates_the_lost_container_of_a_local_field(void)
{
    struct world w = world_open();
    int losses = 0;
    const struct extension_mend_calls calls = {
        .step = step_ignore, .loss = loss_count, .context = &losses};
    kiln_coll rows, records;
    struct dict *dict;
    uint8_t key[5];

    world_reopen(&w);
    OK(coll_open_internal(w.txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, 0, &rows));
    OK(dict_coll_open(w.txn, 'c', w.codes, 0, &records));
    dict_key_put(key, DICT_KIND_CONTAINER, w.codes);
    OK(extension_delete(w.txn, rows, (kiln_slice){key, sizeof(key)}));
    OK(extension_coll_drop(w.txn, records));
    STATUS(dict_load(w.txn, rows, &dict), KILN_CORRUPT);
    OK(dict_mend(w.txn, &calls));
    CHECK(losses > 0);
    world_reopen(&w);
    CHECK(seen(&w, w.codes, "id") == w.code_id);
    world_close(&w);
}

TEST_MAIN("dict_local", TEST(each_container_sees_its_own_field_after_a_reopen),
          TEST(a_field_in_use_is_never_hidden), TEST(an_inferred_type_does_not_hide_a_declaration),
          TEST(writes_refuse_fields_that_the_container_does_not_see),
          TEST(local_fields_are_dropped_with_their_container),
          TEST(a_rescue_recreates_the_lost_container_of_a_local_field))
