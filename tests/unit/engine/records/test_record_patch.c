/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_record_patch.c -- patches, updates and deletes of small and large
 * records against a model: with indexes and savepoints, under shortages and power cuts; what a
 * patch costs; parts that are damaged.
 */
#include "tests/unit/engine/records/edit_testing.h"

#include "tests/unit/engine/engine_testing.h"

enum { IDS = 3, NUMBER = 1, TEXT = 2, BYTES = 3, GROUP = 4 };

struct shelf {
    struct model models[IDS];
    uint64_t versions[IDS]; /* 0: there is no such record */
    uint64_t gone;
};

struct world {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *txn;
    kiln_container container;
    bool versions;
    kiln_record *record;
    struct shelf now, saved;
    struct round round;
    uint64_t in_parts; /* patches that met a record in parts */
};

static void
fields_define(kiln_txn *txn, kiln_field count)
{
    for (kiln_field number = 1, field; number <= count; number++) {
        char name[16];
        snprintf(name, sizeof name, "f%u", number);
        OK(kiln_field_define(txn, name, model_type(number), &field));
        REQUIRE_EQ(field, number);
    }
}

static void
indexes_define(kiln_txn *txn, kiln_container container)
{
    static const kiln_field group = GROUP;
    kiln_index_part parts[] = {{.field = NUMBER, .path = &group, .path_count = 1}, {.field = 18}};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_index index;

    (void)index_on(txn, "numbers", container, (kiln_field[]){5}, 1, 0);
    (void)index_on(txn, "texts", 0, (kiln_field[]){10}, 1, 0);
    options.name = "inner";
    options.container = container;
    options.parts = parts;
    options.part_count = 2;
    OK(kiln_index_define(txn, &options, &index));
}

/* With a write transaction open. */
static struct world *
world_new(uint32_t page_bytes, bool versions, bool indexes)
{
    struct world *world = calloc(1, sizeof *world);
    kiln_options options = engine_options(KILN_CREATE | KILN_NO_WARM);

    REQUIRE(world != NULL);
    world->random = test_random();
    world->disk = simdisk_new(NULL);
    world->versions = versions;
    world->record = record_of(NULL, 0);
    options.page_bytes = page_bytes;
    OK(engine_try_open(world->disk, &options, &world->db));
    world->txn = engine_begin(world->db, KILN_WRITE);
    fields_define(world->txn, MODEL_FIELDS);
    OK(kiln_container_define(world->txn, "things", &world->container));
    if (versions)
        OK(kiln_container_keep_versions(world->txn, world->container, 0));
    if (indexes)
        indexes_define(world->txn, world->container);
    return world;
}

static void
world_commit(struct world *world)
{
    OK(kiln_txn_commit(world->txn));
    world->txn = engine_begin(world->db, KILN_WRITE);
}

/* Nothing is in the cache afterwards. */
static void
world_reopen(struct world *world)
{
    OK(kiln_txn_commit(world->txn));
    OK(kiln_close(world->db));
    world->db = engine_open(world->disk, KILN_NO_WARM);
    world->txn = engine_begin(world->db, KILN_WRITE);
}

static void
world_free(struct world *world)
{
    if (world->txn != NULL) {
        OK(kiln_txn_commit(world->txn));
        records_close(world->db);
    }
    kiln_record_free(world->record);
    simdisk_free(world->disk);
    free(world);
}

static bool
record_is(struct world *world, kiln_txn *txn, const struct shelf *shelf, uint32_t i)
{
    kiln_status rc = kiln_record_get(txn, world->container, i + 1, world->record);

    if (shelf->versions[i] == 0)
        return rc == KILN_NOTFOUND;
    return rc == KILN_OK && model_is(&shelf->models[i], world->record) &&
           kiln_record_version(world->record) == (world->versions ? shelf->versions[i] : 0);
}

static bool
shelf_is(struct world *world, kiln_txn *txn, const struct shelf *shelf)
{
    for (uint32_t i = 0; i < IDS; i++)
        if (!record_is(world, txn, shelf, i))
            return false;
    return true;
}

/* ---- changes by chance ----------------------------------------------------------------------- */

enum { CHANGE_PATCH, CHANGE_UPSERT, CHANGE_DELETE };

struct change {
    int kind;
    uint32_t i;
    kiln_record *record;
};

/* world->round has what the record becomes. */
static struct change
change_draw(struct world *world)
{
    struct change change = {.i = (uint32_t)ftk_random_below(&world->random, IDS)};
    uint64_t choice = ftk_random_below(&world->random, 40);
    struct round *round = &world->round;

    round->status = KILN_OK;
    if (world->now.versions[change.i] == 0 || choice < 2) {
        size_t count = ftk_random_below(&world->random, choice % 4 == 0 ? 30 : 500);
        change.kind = CHANGE_UPSERT;
        round->after.count = items_draw(&world->random, 0, round->after.items, count);
        change.record = record_of(round->after.items, count);
    } else if (choice == 2) {
        change.kind = CHANGE_DELETE;
    } else {
        round_draw(&world->random, &world->now.models[change.i], round);
    }
    return change;
}

static kiln_status
change_make(struct world *world, const struct change *change)
{
    uint64_t id = change->i + 1, version = world->versions ? world->now.versions[change->i] : 0;

    if (change->kind == CHANGE_UPSERT)
        return kiln_record_upsert(world->txn, world->container, id, change->record, NULL);
    if (change->kind == CHANGE_DELETE)
        return kiln_record_delete_if(world->txn, world->container, id, version);
    return kiln_record_patch(world->txn, world->container, id, world->round.edits,
                             world->round.count, &version);
}

static void
change_end(struct world *world, struct change *change, kiln_status rc)
{
    struct shelf *shelf = &world->now;
    uint64_t *version = &shelf->versions[change->i];

    REQUIRE_STATUS(rc, world->round.status);
    if (rc == KILN_OK && change->kind == CHANGE_DELETE) {
        shelf->gone = *version > shelf->gone ? *version : shelf->gone;
        *version = 0;
    } else if (rc == KILN_OK) {
        *version = (*version == 0 ? shelf->gone : *version) + 1;
        model_copy(&shelf->models[change->i], &world->round.after);
    }
    REQUIRE_MSG(record_is(world, world->txn, shelf, change->i), "a change of kind %d",
                change->kind);
    world->in_parts += change->kind == CHANGE_PATCH && world->record->stored.in_parts;
    kiln_record_free(change->record);
}

static void
change_one(struct world *world)
{
    struct change change = change_draw(world);

    change_end(world, &change, change_make(world, &change));
}

/* Every id has been used, so each later record begins above the deleted ones. */
static struct world *
world_filled(uint32_t page_bytes, bool versions)
{
    struct world *world = world_new(page_bytes, versions, true);

    OK(kiln_container_id_reserve(world->txn, world->container, IDS));
    world_commit(world);
    return world;
}

static void
stored_records_follow_the_model(void)
{
    static const uint32_t pages[] = {4096, 4096, 8192, 32768};

    for (uint32_t w = 0; w < 4; w++) {
        struct world *world = world_filled(pages[w], w % 2 != 0);
        kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
        options.finding = records_finding;
        for (uint64_t round = 0; round < test_rounds(w < 2 ? 100 : 30); round++) {
            bool undo = round % 5 == 4;
            if (undo) {
                world->saved = world->now;
                OK(kiln_savepoint(world->txn));
            }
            for (int i = 0; i < 12; i++)
                change_one(world);
            if (undo) {
                OK(kiln_savepoint_rollback(world->txn));
                world->now = world->saved;
            }
            (round % 25 == 24 ? world_reopen : world_commit)(world);
            REQUIRE(shelf_is(world, world->txn, &world->now));
            OK(kiln_check(world->db, &options));
        }
        CHECK(w >= 2 || world->in_parts > 100);
        world_free(world);
    }
}

/* Each allocation of a change, or each of its reads, is refused in turn. */
static void
shortages_try(enum ftk_fault kind, uint64_t rounds)
{
    struct world *world = world_filled(4096, kind == FTK_FAULT_ALLOC);
    uint64_t refused = 0;

    for (uint64_t round = 0; round < rounds; round++) {
        struct change change = change_draw(world);
        for (uint64_t after = 1;; after += test_step(&world->random, after < 30 ? 1 : 8)) {
            kiln_status rc;
            if (kind == FTK_FAULT_READ || round % 8 == 0)
                (kind == FTK_FAULT_READ ? world_reopen : world_commit)(world);
            ftk_fault_arm(kind, after, UINT64_MAX);
            rc = change_make(world, &change);
            ftk_fault_disarm();
            if (rc != KILN_NOMEM && rc != KILN_IO) {
                change_end(world, &change, rc);
                break;
            }
            refused++;
            REQUIRE(record_is(world, world->txn, &world->now, change.i));
        }
    }
    CHECK(refused > rounds);
    world_free(world);
}

static void
a_change_without_memory_changes_nothing(void)
{
    shortages_try(FTK_FAULT_ALLOC, test_rounds(150));
}

static void
a_change_that_cannot_read_changes_nothing(void)
{
    shortages_try(FTK_FAULT_READ, test_rounds(20));
}

static void
a_power_cut_leaves_records_of_one_commit(void)
{
    struct world *world = world_filled(4096, true);
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    uint64_t cuts = 0;

    options.finding = records_finding;
    for (uint64_t round = 0; round < test_rounds(80); round++) {
        struct engine_cut cut = {.steps_left = 1 + ftk_random_below(&world->random, 4)};
        kiln_db *db;
        kiln_txn *txn;
        world->saved = world->now;
        simdisk_hook(world->disk, engine_cut_hook, &cut);
        for (int i = 0; i < 6; i++)
            change_one(world);
        world_commit(world);
        if (round % 4 == 0)
            OK(kiln_checkpoint(world->db));
        simdisk_hook(world->disk, NULL, NULL);
        if (cut.disk == NULL)
            continue;
        cuts++;
        simdisk_crash(cut.disk, ftk_random_next(&world->random));
        db = engine_open(cut.disk, 0);
        txn = engine_begin(db, KILN_READ);
        REQUIRE(shelf_is(world, txn, &world->now) || shelf_is(world, txn, &world->saved));
        kiln_txn_abort(txn);
        OK(kiln_check(db, &options));
        db_abandon(db);
        simdisk_free(cut.disk);
    }
    CHECK(cuts > 10);
    world_free(world);
}

/* ---- records of a megabyte ------------------------------------------------------------------- */

/* A number, then so many texts that have a megabyte together. */
static uint64_t
large_add(struct world *world, uint32_t count)
{
    char *text = calloc(1, 1 << 20);
    uint64_t id = 0;

    REQUIRE(text != NULL);
    kiln_record_clear(world->record);
    OK(kiln_record_int(world->record, 5, 1000));
    for (uint32_t i = 0; i < count; i++)
        OK(kiln_record_text(world->record, TEXT, text, (1 << 20) / count));
    OK(kiln_record_add(world->txn, world->container, world->record, &id));
    free(text);
    return id;
}

static kiln_status
patch_one(struct world *world, uint64_t id, uint32_t kind, kiln_step step, const kiln_item *value)
{
    kiln_edit edit = {kind, kind != KILN_EDIT_APPEND, &step, value, value != NULL, NULL, {0, 0}};

    return kiln_record_patch(world->txn, world->container, id, &edit, 1, NULL);
}

static void
cost_check(struct world *world, uint64_t id, uint32_t kind, kiln_step step, kiln_item value)
{
    kiln_stat before, after;
    uint64_t count;

    world_reopen(world);
    OK(kiln_container_count(world->txn, world->container, &count)); /* reads the dictionary */
    before = engine_stat(world->db);
    OK(patch_one(world, id, kind, step, kind == KILN_EDIT_REMOVE ? NULL : &value));
    world_commit(world);
    after = engine_stat(world->db);
    CHECK_MSG(after.rfl_bytes - before.rfl_bytes <= 3 * 4096 &&
                  after.cache_used_bytes - before.cache_used_bytes <= 32 * 4096 &&
                  after.cache_dirty_bytes - before.cache_dirty_bytes <= 12 * 4096,
              "edit %u: %llu bytes of log, %llu read or made, %llu dirty", kind,
              (unsigned long long)(after.rfl_bytes - before.rfl_bytes),
              (unsigned long long)(after.cache_used_bytes - before.cache_used_bytes),
              (unsigned long long)(after.cache_dirty_bytes - before.cache_dirty_bytes));
}

static void
one_field_costs_pages_not_the_record(void)
{
    for (int versions = 0; versions < 2; versions++) {
        struct world *world = world_new(4096, versions, true);
        uint64_t blob = large_add(world, 1), many = large_add(world, 10000);
        kiln_item text = {.field = TEXT, .type = KILN_TEXT, .data = {"new", 3}};
        cost_check(world, blob, KILN_EDIT_INCREMENT, (kiln_step){5, 0}, int_item(0, 1));
        cost_check(world, blob, KILN_EDIT_INSERT, (kiln_step){TEXT, 0}, int_item(NUMBER, 1));
        cost_check(world, blob, KILN_EDIT_APPEND, (kiln_step){0, 0}, text);
        cost_check(world, many, KILN_EDIT_SET, (kiln_step){5, 0}, int_item(0, 7));
        cost_check(world, many, KILN_EDIT_SET, (kiln_step){TEXT, 5000}, text);
        cost_check(world, many, KILN_EDIT_REMOVE, (kiln_step){TEXT, 7000}, text);
        cost_check(world, many, KILN_EDIT_APPEND, (kiln_step){0, 0}, text);
        world_free(world);
    }
}

static kiln_coll
parts_coll(struct world *world)
{
    kiln_container_info info = {.size = sizeof info};

    OK(kiln_container_describe(world->txn, world->container, &info));
    return info.parts_coll;
}

static uint64_t
parts_count(struct world *world)
{
    uint64_t count;

    OK(kiln_coll_count(world->txn, parts_coll(world), &count));
    return count;
}

static void
parts_stay_full_and_go_with_their_record(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_item text = {.field = TEXT, .type = KILN_TEXT, .data = {model_pool(), 100}};
    uint64_t id = large_add(world, 10000), first = parts_count(world);
    kiln_coll coll = parts_coll(world);

    CHECK(first < 290);
    for (int i = 0; i < 400; i++) /* ten pages each */
        OK(patch_one(world, id, KILN_EDIT_APPEND, (kiln_step){0, 0}, &text));
    CHECK(parts_count(world) <= first + 12);
    for (int i = 0; i < 400; i++)
        OK(patch_one(world, id, KILN_EDIT_INSERT, (kiln_step){TEXT, 3000}, &text));
    CHECK(parts_count(world) <= first + 12 + 35);
    OK(patch_one(world, id, KILN_EDIT_REMOVE, (kiln_step){TEXT, KILN_EVERY}, NULL));
    CHECK_EQ(parts_count(world), 1);
    OK(patch_one(world, id, KILN_EDIT_REMOVE, (kiln_step){5, 0}, NULL));
    OK(kiln_record_get(world->txn, world->container, id, world->record));
    CHECK(parts_count(world) == 0 && world->record->item_count == 0);
    OK(kiln_record_delete(world->txn, world->container, large_add(world, 100)));
    CHECK_EQ(parts_count(world), 0);
    (void)large_add(world, 100);
    OK(kiln_container_drop(world->txn, world->container));
    STATUS(kiln_coll_count(world->txn, coll, &first), KILN_NOTFOUND);
    world_free(world);
}

static void
a_large_record_that_is_stored_whole_is_read_and_patched(void)
{
    struct world *world = world_new(4096, false, false);
    uint64_t id = large_add(world, 1000);
    kiln_container_info info = {.size = sizeof info};
    kiln_item item = int_item(0, 1);

    OK(kiln_record_delete(world->txn, world->container, id));
    OK(kiln_container_describe(world->txn, world->container, &info));
    OK(extension_put(world->txn, info.coll, (kiln_slice){"\0\0\0\0\0\0\0\1", 8},
                     (kiln_slice){world->record->body, world->record->body_bytes}, 0));
    OK(kiln_record_get(world->txn, world->container, id, world->record));
    CHECK(world->record->item_count == 1001 && parts_count(world) == 0);
    OK(patch_one(world, id, KILN_EDIT_INCREMENT, (kiln_step){5, 0}, &item));
    OK(kiln_record_get(world->txn, world->container, id, world->record));
    OK(kiln_record_find(world->record, 5, 0, &item));
    CHECK(item.integer == 1001 && world->record->item_count == 1001 && parts_count(world) > 200);
    world_free(world);
}

static void
cursors_builds_and_prefetch_know_the_parts(void)
{
    struct world *world = world_new(4096, false, false);
    uint64_t ids[] = {large_add(world, 1), large_add(world, 10000)}, id, reads;
    kiln_item value = int_item(5, 1000);
    kiln_record *both[] = {record_of(NULL, 0), world->record};
    kiln_record_cursor *cursor;

    CHECK_EQ(
        index_ids(world->txn, index_on(world->txn, "n", 0, &value.field, 1, 0), &value, 1).count,
        2);
    world_reopen(world);
    OK(kiln_record_prefetch(world->txn, world->container, ids, 2));
    reads = simdisk_count(world->disk, SIMDISK_READ);
    OK(kiln_record_get(world->txn, world->container, ids[1], world->record));
    CHECK_EQ(simdisk_count(world->disk, SIMDISK_READ), reads);
    OK(kiln_record_get_many(world->txn, world->container, ids, 2, both, NULL));
    CHECK(both[0]->item_count == 2 && both[1]->item_count == 10001);
    kiln_record_free(both[0]);
    OK(kiln_record_cursor_open(world->txn, world->container, 0, &cursor));
    OK(kiln_record_cursor_next(cursor, &id, world->record));
    CHECK_EQ(world->record->item_count, 2);
    OK(kiln_record_cursor_next(cursor, &id, world->record));
    CHECK_EQ(world->record->item_count, 10001);
    kiln_record_cursor_close(cursor);
    world_free(world);
}

static void
a_patch_keeps_the_rules_of_the_dictionary(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_index_part part = {.field = 5, .flags = KILN_REQUIRED};
    kiln_index_options options = {sizeof options, "required", world->container, &part, 1, 0};
    kiln_item wrong = int_item(TEXT, 1), unknown = int_item(99, 1), right = int_item(NUMBER, 1);
    uint64_t id = large_add(world, 1000);
    kiln_index index;

    OK(kiln_index_define(world->txn, &options, &index));
    STATUS(patch_one(world, id, KILN_EDIT_REMOVE, (kiln_step){5, 0}, NULL), KILN_CONSTRAINT);
    CHECK_HAS(kiln_error_last()->text, "requires field 'f5'");
    STATUS(patch_one(world, id, KILN_EDIT_SET, (kiln_step){TEXT, 500}, &wrong), KILN_CONSTRAINT);
    CHECK_HAS(kiln_error_last()->text, "field 'f2' is of type text");
    STATUS(patch_one(world, id, KILN_EDIT_APPEND, (kiln_step){0, 0}, &unknown), KILN_CONSTRAINT);
    STATUS(patch_one(world, id + 1, KILN_EDIT_APPEND, (kiln_step){0, 0}, &right), KILN_NOTFOUND);
    OK(patch_one(world, id, KILN_EDIT_APPEND, (kiln_step){0, 0}, &right));
    world_free(world);
}

static void
a_patch_finds_no_dropped_field_in_the_directory(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_item item = int_item(NUMBER, 1);
    uint64_t id = large_add(world, 2);

    OK(kiln_field_drop(world->txn, TEXT));
    STATUS(patch_one(world, id, KILN_EDIT_INSERT, (kiln_step){TEXT, 0}, &item), KILN_NOTFOUND);
    STATUS(patch_one(world, id, KILN_EDIT_REMOVE, (kiln_step){TEXT, 1}, NULL), KILN_NOTFOUND);
    OK(patch_one(world, id, KILN_EDIT_REMOVE, (kiln_step){TEXT, KILN_EVERY}, NULL));
    OK(kiln_record_get(world->txn, world->container, id, world->record));
    CHECK_EQ(world->record->item_count, 1);
    world_free(world);
}

static void
a_patched_record_must_have_what_an_unfinished_index_requires(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_index_part part = {.field = 9, .flags = KILN_REQUIRED};
    kiln_index_options options = {sizeof options, "later", 0, &part, 1, KILN_BACKGROUND};
    kiln_item other = int_item(NUMBER, 1), required = int_item(9, 1);
    uint64_t ids[] = {large_add(world, 1000), 0};
    kiln_index index;

    kiln_record_clear(world->record);
    OK(kiln_record_add(world->txn, world->container, world->record, &ids[1]));
    OK(kiln_index_define(world->txn, &options, &index));
    for (size_t i = 0; i < 2; i++) {
        STATUS(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){NUMBER, 0}, &other),
               KILN_CONSTRAINT);
        OK(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){9, 0}, &required));
        OK(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){NUMBER, 0}, &other));
    }
    world_free(world);
}

static void
errors_name_their_fields(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_item most = int_item(17, INT64_MAX), other = int_item(13, 1);
    kiln_item text = {.type = KILN_TEXT, .data = {"\xff", 1}};
    uint64_t ids[] = {large_add(world, 1000), 0};
    char name[KILN_NAME_MAX + 1] = "";

    kiln_record_clear(world->record);
    OK(kiln_record_add(world->txn, world->container, world->record, &ids[1]));
    for (size_t i = 0; i < 2; i++) {
        STATUS(patch_one(world, ids[i], KILN_EDIT_REMOVE, (kiln_step){17, 0}, NULL), KILN_NOTFOUND);
        CHECK_STR(kiln_txn_error(world->txn)->text,
                  "the record has no such occurrence of field 'f17'");
        STATUS(patch_one(world, ids[i], KILN_EDIT_REMOVE, (kiln_step){99, 0}, NULL), KILN_NOTFOUND);
        CHECK_HAS(kiln_error_last()->text, "of field 99");
        STATUS(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){17, 0}, &other), KILN_INVALID);
        CHECK_HAS(kiln_error_last()->text,
                  "ends in field 'f17', but a value belongs to field 'f13'");
        STATUS(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){TEXT, 0}, &text), KILN_INVALID);
        CHECK_HAS(kiln_error_last()->text, "field 'f2': invalid UTF-8");
        OK(patch_one(world, ids[i], KILN_EDIT_SET, (kiln_step){17, 0}, &most));
    }
    OK(kiln_field_rename(world->txn, 17, memset(name, 'n', KILN_NAME_MAX)));
    STATUS(patch_one(world, ids[0], KILN_EDIT_INCREMENT, (kiln_step){17, 0}, &most), KILN_TOOBIG);
    CHECK_HAS(kiln_error_last()->text, "nnn': the sum would overflow 64 bits");
    world_free(world);
}

static void
a_value_that_was_lent_is_patched_in(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_coll coll = engine_coll(world->txn, "lent");
    kiln_item item = {.type = KILN_BYTES};
    uint64_t id = large_add(world, 1000);

    OK(kiln_put(world->txn, coll, "key", 3, model_pool(), 20000, 0));
    OK(kiln_get(world->txn, coll, "key", 3, &item.data));
    OK(patch_one(world, id, KILN_EDIT_SET, (kiln_step){BYTES, 0}, &item));
    OK(kiln_record_get(world->txn, world->container, id, world->record));
    OK(kiln_record_find(world->record, BYTES, 0, &item));
    REQUIRE_EQ(item.data.size, 20000);
    CHECK_MEM(item.data.data, model_pool(), 20000);
    world_free(world);
}

static void
a_reader_that_does_not_wait_reads_no_part(void)
{
    struct world *world = world_new(4096, false, false);
    uint64_t id = large_add(world, 1000), reads;
    kiln_txn *txn;

    world_reopen(world);
    OK(patch_one(world, id, KILN_EDIT_SET, (kiln_step){5, 0}, &(kiln_item){.type = KILN_INT}));
    world_commit(world);
    txn = engine_begin(world->db, KILN_READ_NOWAIT);
    reads = simdisk_count(world->disk, SIMDISK_READ);
    STATUS(kiln_record_get(txn, world->container, id, world->record), KILN_WOULDBLOCK);
    CHECK(simdisk_count(world->disk, SIMDISK_READ) == reads && world->record->item_count == 0);
    kiln_txn_abort(txn);
    world_free(world);
}

static void
a_patch_makes_no_record_that_cannot_be_read(void)
{
    struct world *world = world_new(4096, false, false);
    kiln_container_info info = {.size = sizeof info};
    struct ftk_buffer head = {0};
    kiln_item item = int_item(NUMBER, 1);
    uint64_t id = large_add(world, 1);

    OK(kiln_container_describe(world->txn, world->container, &info));
    for (int many = 0; many < 2; many++) { /* a part that is not read claims all that is allowed */
        record_marks_begin(&head, (struct record_stored){.in_parts = true});
        ftk_buffer_varint(&head, 2);
        ftk_buffer_varint(&head, many ? 300 : RECORD_BYTES_MAX / RECORD_PART_UNIT);
        ftk_buffer_varint(&head, many ? RECORD_ITEMS_MAX : 1);
        ftk_buffer_add(&head, "\1\4", 2);
        OK(extension_put(world->txn, info.coll, (kiln_slice){"\0\0\0\0\0\0\0\1", 8},
                         (kiln_slice){head.bytes, head.size}, 0));
        STATUS(patch_one(world, id, KILN_EDIT_APPEND, (kiln_step){0, 0}, &item), KILN_TOOBIG);
    }
    ftk_buffer_release(&head);
    OK(kiln_container_drop(world->txn, world->container));
    world_free(world);
}

static void
words_keep(void *context, const char *text)
{
    size_t used = strlen(context);

    snprintf((char *)context + used, 2000 - used, "%s\n", text);
}

static void
damaged_parts_are_named(void)
{
    static const struct {
        uint64_t id, number;
        const char *value, *words;
    } damages[] = {{1, 2, NULL, "part 2 is missing"},
                   {1, 1, "\x11\x02", "part 1 does not match the directory"},
                   {1, 3, "\x11\x02", "3 parts are stored, but 2 are expected"},
                   {7, 1, "\x11\x02", "record 7: 1 parts are stored, but 0 are expected"},
                   {0, 0, "\x11\x02", "malformed key of a part"}};

    for (size_t i = 0; i < sizeof damages / sizeof damages[0]; i++) {
        struct world *world = world_new(4096, false, false);
        kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
        uint8_t key[RECORD_PART_KEY_BYTES];
        char words[2000] = "";
        (void)large_add(world, 1);
        record_part_key(key, damages[i].id, damages[i].number);
        if (damages[i].value == NULL)
            OK(extension_delete(world->txn, parts_coll(world), (kiln_slice){key, sizeof key}));
        else
            OK(extension_put(world->txn, parts_coll(world), (kiln_slice){key, sizeof key},
                             (kiln_slice){damages[i].value, 2}, 0));
        STATUS(kiln_record_get(world->txn, world->container, 1, world->record),
               i < 2 ? KILN_CORRUPT : KILN_OK);
        world_commit(world);
        options.finding = words_keep;
        options.context = words;
        STATUS(kiln_check(world->db, &options), KILN_CORRUPT);
        CHECK_HAS(words, damages[i].words);
        OK(i < 2 ? kiln_record_delete(world->txn, world->container, 1)
                 : kiln_container_drop(world->txn, world->container));
        world_free(world);
    }
}

TEST_MAIN("record_patch", TEST(stored_records_follow_the_model),
          TEST(a_change_without_memory_changes_nothing),
          TEST(a_change_that_cannot_read_changes_nothing),
          TEST(a_power_cut_leaves_records_of_one_commit),
          TEST(one_field_costs_pages_not_the_record),
          TEST(parts_stay_full_and_go_with_their_record),
          TEST(a_large_record_that_is_stored_whole_is_read_and_patched),
          TEST(cursors_builds_and_prefetch_know_the_parts),
          TEST(a_patch_keeps_the_rules_of_the_dictionary), TEST(errors_name_their_fields),
          TEST(a_patch_finds_no_dropped_field_in_the_directory),
          TEST(a_patched_record_must_have_what_an_unfinished_index_requires),
          TEST(a_value_that_was_lent_is_patched_in),
          TEST(a_reader_that_does_not_wait_reads_no_part),
          TEST(a_patch_makes_no_record_that_cannot_be_read), TEST(damaged_parts_are_named))
