/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/maintain/test_erase_model.c -- random changes with marks in keys, values,
 * fields and names.  After kiln_erase no file has a dead mark, and every live one can be read.
 */
#include "tests/support/record_testing.h"

#include "tests/support/forced_encryption.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/maintain/erase_testing.h"

enum { GROUPS = 400, ROWS = 400, COLLS = 3, PHASES = 3, CHANGES = 250, FIELD_BYTES_MAX = 60000 };

struct row {
    uint64_t id; /* 0: there is none */
    uint32_t marks[2];
};

struct model {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db;
    kiln_txn *txn;
    kiln_coll colls[COLLS];
    uint32_t coll_marks[COLLS];
    bool compresses;
    struct group groups[GROUPS]; /* in collection i % COLLS; count 0: there is none */
    kiln_container container;
    kiln_field fields[2]; /* the first is indexed; the second is dropped now and then */
    uint32_t field_mark;
    struct row rows[ROWS];
};

static uint32_t
below(struct model *model, uint32_t bound)
{
    return (uint32_t)ftk_random_below(&model->random, bound);
}

/* Mostly short, and of every magnitude. */
static uint32_t
size_draw(struct model *model, uint32_t most)
{
    const uint32_t bound = below(model, 12) == 0 ? most : below(model, 3) == 0 ? 3000 : 200;

    return below(model, bound < most ? bound : most);
}

static const char *
name_of(uint32_t mark)
{
    static char name[4 * MARK_BYTES + 1];

    mark_fill(mark, name, sizeof(name) - 1);
    return name;
}

static void
coll_create(struct model *model, uint32_t i)
{
    model->coll_marks[i] = mark_new();
    model->colls[i] = engine_coll(model->txn, name_of(model->coll_marks[i]));
    if (model->compresses && i > 0)
        OK(kiln_coll_compress(model->txn, model->colls[i], KILN_COMPRESS_ON));
}

static void
coll_replace(struct model *model, uint32_t i)
{
    OK(kiln_coll_drop(model->txn, model->colls[i]));
    mark_is_dead[model->coll_marks[i]] = true;
    for (struct group *group = &model->groups[i]; group < model->groups + GROUPS; group += COLLS) {
        if (group->count > 0)
            mark_is_dead[group->key_mark] = mark_is_dead[group->value_mark] = true;
        group->count = 0;
    }
    coll_create(model, i);
}

static void
group_change(struct model *model)
{
    const uint32_t i = below(model, GROUPS);
    const kiln_coll coll = model->colls[i % COLLS];
    struct group *group = &model->groups[i];

    if (group->count > 0 && below(model, 3) > 0) {
        group_delete(model->txn, coll, group, below(model, 2) == 0);
        group->count = 0;
        return;
    }
    if (group->count > 0) {
        mark_is_dead[group->value_mark] = true;
    } else {
        group->key_mark = mark_new();
        group->prefix_bytes = 2 * MARK_BYTES + size_draw(model, KILN_KEY_MAX - 3 * MARK_BYTES);
        group->count = 1 + below(model, 30);
    }
    group->value_mark = mark_new();
    group->value_bytes = size_draw(model, GROUP_VALUE_BYTES_MAX / group->count);
    OK(group_put(model->txn, coll, group));
}

static void
row_change(struct model *model)
{
    static char text[2 * MARK_BYTES + FIELD_BYTES_MAX];
    struct row *row = &model->rows[below(model, ROWS)];
    kiln_record *record;

    if (row->id != 0)
        mark_is_dead[row->marks[0]] = mark_is_dead[row->marks[1]] = true;
    if (row->id != 0 && below(model, 2) == 0) {
        OK(kiln_record_delete(model->txn, model->container, row->id));
        row->id = 0;
        return;
    }
    OK(kiln_record_new(&record));
    for (size_t i = 0; i < 2; i++) {
        const size_t size = 2 * MARK_BYTES + size_draw(model, FIELD_BYTES_MAX);

        mark_fill(row->marks[i] = mark_new(), text, size);
        OK(kiln_record_text(record, model->fields[i], text, size));
    }
    OK(row->id != 0 ? kiln_record_update(model->txn, model->container, row->id, record)
                    : kiln_record_add(model->txn, model->container, record, &row->id));
    kiln_record_free(record);
}

static void
field_create(struct model *model)
{
    model->field_mark = mark_new();
    OK(kiln_field_define(model->txn, name_of(model->field_mark), KILN_TEXT, &model->fields[1]));
}

/* A task removes the values. */
static void
field_replace(struct model *model)
{
    OK(kiln_field_drop(model->txn, model->fields[1]));
    mark_is_dead[model->field_mark] = true;
    for (size_t i = 0; i < ROWS; i++)
        if (model->rows[i].id != 0)
            mark_is_dead[model->rows[i].marks[1]] = true;
    field_create(model);
}

static void
txn_next(struct model *model)
{
    const struct group aborted = {mark_new(), mark_new(), 40, 30, below(model, 8) ? 50 : 20000};

    OK(kiln_txn_commit(model->txn));
    if (below(model, 4) == 0) {
        model->txn = engine_begin(model->db, KILN_WRITE);
        OK(group_put(model->txn, model->colls[0], &aborted));
        kiln_txn_abort(model->txn);
        mark_is_dead[aborted.key_mark] = mark_is_dead[aborted.value_mark] = true;
    }
    if (below(model, 4) == 0)
        OK(kiln_checkpoint(model->db));
    if (below(model, 8) == 0)
        OK(kiln_tasks_wait(model->db, UINT32_MAX));
    model->txn = engine_begin(model->db, KILN_WRITE);
}

static void
changes_make(struct model *model)
{
    model->txn = engine_begin(model->db, KILN_WRITE);
    for (uint32_t i = 0; i < CHANGES; i++) {
        group_change(model);
        row_change(model);
        if (below(model, 15) == 0)
            txn_next(model);
    }
    if (below(model, 3) == 0)
        coll_replace(model, below(model, COLLS));
    if (below(model, 3) == 0)
        field_replace(model);
    OK(kiln_txn_commit(model->txn));
}

static void
contents_expect(const struct model *model, kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_record *record;

    OK(kiln_record_new(&record));
    for (size_t i = 0; i < GROUPS; i++)
        group_expect(txn, model->colls[i % COLLS], &model->groups[i]);
    for (size_t i = 0; i < ROWS; i++)
        if (model->rows[i].id != 0)
            OK(kiln_record_get(txn, model->container, model->rows[i].id, record));
    kiln_record_free(record);
    kiln_txn_abort(txn);
    engine_check(db);
}

/* The power fails as soon as the call has returned. */
static void
erase_and_search(struct model *model)
{
    OK(kiln_erase(model->db, NULL, NULL));
    CHECK_STR(db_search(model->db), "");
    contents_expect(model, model->db);

    struct simdisk *after = simdisk_clone(model->disk, 1);
    simdisk_crash(after, ftk_random_next(&model->random));
    CHECK_STR(files_search(simdisk_disk(after), "/db", model->db->data->pages), "");
    kiln_db *db = engine_open(after, 0);
    contents_expect(model, db);
    OK(kiln_close(db));
    simdisk_free(after);
}

/* New pages get the cache frames of old ones, which the erasure has not changed. */
static void
later_writes_search(struct model *model)
{
    kiln_txn *txn = engine_begin(model->db, KILN_WRITE);

    for (uint64_t i = 0; i < 30; i++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "later %u", (unsigned)i);
        OK(engine_series(txn, engine_coll(txn, name), 0, 3, 10));
    }
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(model->db));
    CHECK_STR(db_search(model->db), "");
}

static void
model_begin(struct model *model, uint64_t round)
{
    kiln_options options = engine_options(KILN_CREATE);

    marks_reset();
    ftk_random_seed(&model->random, test_seed() + round);
    (void)test_layers_choose(round, test_seed());
    (void)test_encryption_choose(round);
    model->compresses = round % 5 == 3 || round % 7 == 1;
    options.page_bytes = round % 6 == 4 ? 16384 : 4096;
    model->disk = simdisk_new(&(struct simdisk_options){.seed = test_seed() + round});
    OK(engine_try_open(model->disk, &options, &model->db));
    model->txn = engine_begin(model->db, KILN_WRITE);
    for (uint32_t i = 0; i < COLLS; i++)
        coll_create(model, i);
    OK(kiln_container_define(model->txn, "rows", &model->container));
    OK(kiln_field_define(model->txn, "indexed", KILN_TEXT, &model->fields[0]));
    field_create(model);
    (void)index_on(model->txn, "by_text", model->container, model->fields, 1, 0);
    if (model->compresses)
        OK(kiln_container_compress(model->txn, model->container, KILN_COMPRESS_ON));
    OK(kiln_txn_commit(model->txn));
}

static void
no_file_has_a_dead_mark(void)
{
    static struct model model;

    for (uint64_t round = 0; round < test_rounds(12); round++) {
        model = (struct model){0};
        model_begin(&model, round);
        for (int phase = 0; phase < PHASES; phase++) {
            changes_make(&model);
            if (below(&model, 3) == 0)
                model.db = engine_reopen(model.disk, model.db);
            else if (model.db->data->pages == NULL)
                CHECK(db_search(model.db)[0] != '\0');
            erase_and_search(&model);
            later_writes_search(&model);
        }
        engine_end(model.disk, model.db);
    }
    test_layers_reset();
    test_encryption_reset();
}

TEST_MAIN("erase_model", TEST(no_file_has_a_dead_mark))
