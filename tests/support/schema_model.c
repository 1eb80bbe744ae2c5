/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/schema_model.c -- see schema_model.h. */
#include "tests/support/schema_model.h"

#include <stdio.h>
#include <string.h>

#include "engine/records/codec/record.h"
#include "ftk/random.h"

/* The plan: what the commits of a round do to the dictionary.  The others are left to the tasks. */
enum {
    AT_EXTRA_DEFINE = 1,
    AT_NUMBER_DEFINE = 2, /* an index of the first container, on a field that repeats or lacks */
    AT_NAME_DEFINE = 3,   /* of all containers: unique, required, some of its texts very long */
    AT_EXTRA_DROP = 4,
    AT_SUSPEND = 7,
    AT_RESUME = 9,
    AT_NUMBER_DROP = 22,
    AT_NAME_DROP = 23,
};
enum { NUMBERS = 50, LONG_BYTES = 1100 };

/* What a transaction sees of the dictionary. */
struct known {
    kiln_txn *txn;
    kiln_field number, name, group, extra; /* extra 0: it is dropped */
    kiln_container containers[2];
    kiln_coll count;
    kiln_record *record;
};

void
schema_model_init(struct schema_model *model, uint64_t seed, uint32_t ids, uint32_t changes)
{
    FTK_ASSERT(ids <= SCHEMA_IDS_MAX);
    model->seed = seed;
    model->ids = ids;
    model->changes = changes;
    model->commits = 0;
    for (int c = 0; c < 2; c++)
        memset(model->values[c], 0, (ids + 1) * sizeof(uint32_t));
}

/* Counted from 1; 0: there is no field `extra` behind this commit. */
static uint32_t
extra_round(uint64_t commit)
{
    uint64_t at = commit % SCHEMA_ROUND;

    return at >= AT_EXTRA_DEFINE && at < AT_EXTRA_DROP ? (uint32_t)(commit / SCHEMA_ROUND) + 1 : 0;
}

static ftk_status
known_find(struct known *known)
{
    kiln_txn *txn = known->txn;
    ftk_status rc;

    FTK_TRY(kiln_field_find(txn, "number", &known->number, NULL));
    FTK_TRY(kiln_field_find(txn, "name", &known->name, NULL));
    FTK_TRY(kiln_field_find(txn, "group", &known->group, NULL));
    FTK_TRY(kiln_container_find(txn, "first", &known->containers[0]));
    FTK_TRY(kiln_container_find(txn, "second", &known->containers[1]));
    FTK_TRY(kiln_coll_open(txn, "count", 0, &known->count));
    FTK_TRY(kiln_record_new(&known->record));
    rc = kiln_field_find(txn, "extra", &known->extra, NULL);
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

static uint32_t
numbers_of(uint32_t value)
{
    return value == 0 || value % 11 == 0 ? 0 : value % 7 == 0 ? 2 : 1;
}

static ftk_status
record_make(const struct known *known, int c, uint32_t id, uint32_t value, bool extra)
{
    static const char large[17000];
    kiln_record *record = known->record;
    char name[LONG_BYTES + 32];
    int bytes = snprintf(name, sizeof(name), "%*s%d-%u-%u", value % 61 == 0 ? LONG_BYTES : 1, "", c,
                         id * 7919 % 65537, value % 3);
    ftk_status rc;

    kiln_record_clear(record);
    for (uint32_t i = 0; i < numbers_of(value); i++)
        FTK_TRY(kiln_record_int(record, known->number, (value + i) % NUMBERS));
    if (extra && value % 2 == 0)
        FTK_TRY(kiln_record_text(record, known->extra, "extra", 5));
    FTK_TRY(kiln_record_group_begin(record, known->group));
    if (extra && value % 3 == 0)
        FTK_TRY(kiln_record_text(record, known->extra, name, (size_t)bytes));
    FTK_TRY(kiln_record_int(record, known->number, value));
    for (int i = 0; i < 2 && value % 307 == 0; i++) /* so large that it is stored in parts */
        FTK_TRY(kiln_record_text(record, known->name, large, sizeof(large)));
    FTK_TRY(kiln_record_group_end(record));
    FTK_TRY(kiln_record_text(record, known->name, name, (size_t)bytes));
out:
    return rc;
}

/* ---- write ----------------------------------------------------------------------------------- */

static ftk_status
first_define(kiln_txn *txn)
{
    uint32_t number;
    ftk_status rc;

    FTK_TRY(kiln_field_define(txn, "number", KILN_INT, &number));
    FTK_TRY(kiln_field_define(txn, "name", KILN_TEXT, &number));
    FTK_TRY(kiln_field_define(txn, "group", KILN_GROUP, &number));
    FTK_TRY(kiln_container_define(txn, "first", &number));
    FTK_TRY(kiln_container_define(txn, "second", &number));
    FTK_TRY(kiln_container_keep_versions(txn, number, 0));
    FTK_TRY(kiln_coll_open(txn, "count", KILN_COLL_CREATE, &number));
out:
    return rc;
}

static ftk_status
index_change(kiln_txn *txn, const char *name, kiln_status (*change)(kiln_txn *, kiln_index))
{
    kiln_index index;
    ftk_status rc = kiln_index_find(txn, name, &index);

    return rc != FTK_OK ? rc : (ftk_status)change(txn, index);
}

static ftk_status
dictionary_change(struct known *known, uint64_t at)
{
    kiln_index_part part = {.field = known->number};
    kiln_index_options options = KILN_INDEX_OPTIONS_INIT;
    kiln_field extra = known->extra;
    kiln_index index;
    ftk_status rc;

    options.parts = &part;
    options.part_count = 1;
    options.flags = KILN_BACKGROUND;
    switch (at) {
    case AT_EXTRA_DEFINE: return kiln_field_define(known->txn, "extra", KILN_TEXT, &known->extra);
    case AT_EXTRA_DROP: known->extra = 0; return kiln_field_drop(known->txn, extra);
    case AT_NUMBER_DEFINE:
        options.name = "by_number";
        options.container = known->containers[0];
        return kiln_index_define(known->txn, &options, &index);
    case AT_NAME_DEFINE:
        options.name = "by_name";
        options.flags |= KILN_UNIQUE;
        part = (kiln_index_part){.field = known->name, .flags = KILN_REQUIRED};
        return kiln_index_define(known->txn, &options, &index);
    case AT_SUSPEND:
        rc = index_change(known->txn, "by_name", kiln_index_suspend);
        return rc == FTK_STATE ? FTK_OK : rc; /* it is ready */
    case AT_RESUME: return index_change(known->txn, "by_name", kiln_index_resume);
    case AT_NUMBER_DROP: return index_change(known->txn, "by_number", kiln_index_drop);
    case AT_NAME_DROP: return index_change(known->txn, "by_name", kiln_index_drop);
    default: return FTK_OK;
    }
}

static ftk_status
record_change(const struct known *known, int c, uint32_t id, uint32_t value)
{
    uint64_t wanted = id;
    ftk_status rc;

    if (value == 0) {
        rc = kiln_record_delete(known->txn, known->containers[c], id);
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    }
    FTK_TRY(record_make(known, c, id, value, known->extra != 0));
    rc = kiln_record_update(known->txn, known->containers[c], id, known->record);
    if (rc == FTK_NOTFOUND)
        rc = kiln_record_add(known->txn, known->containers[c], known->record, &wanted);
out:
    return rc;
}

/* The records of the next commit: in the database, or with known NULL in the model. */
static ftk_status
records_change(struct schema_model *model, const struct known *known, uint64_t salt)
{
    bool first = model->commits == 0;
    struct ftk_random random;
    uint32_t count;
    ftk_status rc = FTK_OK;

    ftk_random_seed(&random, model->seed + 2 * model->commits + salt);
    count = first ? 2 * (model->ids - model->ids / 8) /* ids above are added later */
                  : 1 + (uint32_t)ftk_random_below(&random, model->changes);
    for (uint32_t i = 0; i < count && rc == FTK_OK; i++) {
        int c = first ? i % 2 : ftk_random_below(&random, 3) == 0;
        uint32_t id = 1 + (first ? i / 2 : (uint32_t)ftk_random_below(&random, model->ids));
        uint32_t value = (uint32_t)ftk_random_below(&random, 10000);

        value = value < 1500 ? 0 : value;
        if (known != NULL) {
            rc = record_change(known, c, id, value);
        } else {
            model->values[c][id] = value;
            model->extras[c][id] = extra_round(model->commits + 1);
        }
    }
    model->commits += known == NULL;
    return rc;
}

ftk_status
schema_model_write(struct schema_model *model, kiln_db *db, bool commit)
{
    uint64_t next = model->commits + 1;
    struct known known = {0};
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_WRITE, &known.txn));
    if (next == 1)
        FTK_TRY(first_define(known.txn));
    FTK_TRY(known_find(&known));
    FTK_TRY(dictionary_change(&known, next % SCHEMA_ROUND));
    FTK_TRY(records_change(model, &known, !commit));
    FTK_TRY(kiln_put(known.txn, known.count, "n", 1, &next, sizeof(next), 0));
    FTK_TRY(kiln_records_flush(known.txn));
    if (commit) {
        rc = kiln_txn_commit(known.txn);
        known.txn = NULL;
    }
    if (commit && rc == FTK_OK)
        rc = records_change(model, NULL, 0);
out:
    kiln_record_free(known.record);
    kiln_txn_abort(known.txn);
    return rc;
}

ftk_status
schema_model_follow(struct schema_model *model, kiln_db *db)
{
    kiln_txn *txn = NULL;
    kiln_slice value;
    kiln_coll coll;
    uint64_t commits;
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_READ, &txn));
    FTK_TRY(kiln_coll_open(txn, "count", 0, &coll));
    FTK_TRY(kiln_get(txn, coll, "n", 1, &value));
    memcpy(&commits, value.data, sizeof(commits));
    if (commits < model->commits)
        rc = FTK_FAIL(FTK_CORRUPT, "commit %llu is lost", (unsigned long long)model->commits);
    while (model->commits < commits)
        FTK_TRY(records_change(model, NULL, 0));
out:
    kiln_txn_abort(txn);
    return rc;
}

/* ---- compare --------------------------------------------------------------------------------- */

static ftk_status
records_compare(const struct schema_model *model, const struct known *known, int c, bool swept)
{
    uint32_t round = extra_round(model->commits);
    kiln_record *got = NULL;
    ftk_status rc;

    FTK_TRY(kiln_record_new(&got));
    for (uint32_t id = 1; id <= model->ids; id++) {
        uint32_t value = model->values[c][id];
        rc = kiln_record_get(known->txn, known->containers[c], id, got);
        if (rc == FTK_NOTFOUND && value == 0)
            continue;
        FTK_TRY(rc);
        FTK_TRY(record_make(known, c, id, value, round != 0 && model->extras[c][id] == round));
        if (got->body_bytes != known->record->body_bytes || (swept && got->stored.pruned) ||
            memcmp(got->body, known->record->body, got->body_bytes) != 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "record %u of container %d is another", id, c));
    }
    rc = FTK_OK;
out:
    kiln_record_free(got);
    return rc;
}

/* Each entry is one of the model's, and they are as many. */
static ftk_status
index_compare(const struct schema_model *model, const struct known *known, bool names, bool done)
{
    kiln_index_cursor *cursor = NULL;
    uint64_t wanted = 0, id, at = model->commits % SCHEMA_ROUND;
    kiln_container container;
    kiln_index index;
    kiln_item item;
    ftk_status rc;

    if (names ? at < AT_NAME_DEFINE || at >= AT_NAME_DROP
              : at < AT_NUMBER_DEFINE || at >= AT_NUMBER_DROP)
        return FTK_OK;
    for (uint32_t i = 1; i <= model->ids; i++)
        wanted += names ? (uint32_t)((model->values[0][i] != 0) + (model->values[1][i] != 0))
                        : numbers_of(model->values[0][i]);
    FTK_TRY(kiln_index_find(known->txn, names ? "by_name" : "by_number", &index));
    rc = kiln_index_cursor_open(known->txn, index, NULL, 0, &cursor);
    if (rc == FTK_STATE && (!done || (names && at >= AT_SUSPEND && at < AT_RESUME))) {
        rc = FTK_OK;
        goto out;
    }
    while (rc == FTK_OK && (rc = kiln_index_cursor_next(cursor, &id, &container, &item, 1)) == 0) {
        uint32_t value = model->values[container == known->containers[1]][id];
        if (wanted-- == 0 || value == 0 ||
            (names ? ((const char *)item.data.data)[item.data.size - 1] != '0' + (int)(value % 3)
                   : (item.integer + NUMBERS - value % NUMBERS) % NUMBERS >= numbers_of(value)))
            rc = FTK_FAIL(FTK_CORRUPT, "a wrong entry of record %llu", (unsigned long long)id);
    }
    if (rc == FTK_NOTFOUND)
        rc = wanted == 0 ? FTK_OK : FTK_FAIL(FTK_CORRUPT, "entries are missing");
out:
    kiln_index_cursor_close(cursor);
    return rc;
}

static void
finding_print(void *context, const char *text)
{
    (void)context;
    fprintf(stderr, "kiln_check: %s\n", text);
}

static ftk_status
compare(const struct schema_model *model, kiln_db *db, bool done)
{
    kiln_check_options options = KILN_CHECK_OPTIONS_INIT;
    struct known known = {0};
    ftk_status rc;

    FTK_TRY(kiln_txn_begin(db, KILN_READ, &known.txn));
    FTK_TRY(known_find(&known));
    for (int i = 0; i < 2; i++) {
        FTK_TRY(records_compare(model, &known, i, done));
        FTK_TRY(index_compare(model, &known, i == 1, done));
    }
    options.finding = finding_print;
    rc = kiln_check(db, &options);
out:
    kiln_record_free(known.record);
    kiln_txn_abort(known.txn);
    return rc;
}

ftk_status
schema_model_compare(const struct schema_model *model, kiln_db *db)
{
    return compare(model, db, false);
}

ftk_status
schema_model_finish(const struct schema_model *model, kiln_db *db)
{
    ftk_status rc = kiln_tasks_wait(db, 120000);

    return rc != FTK_OK ? rc : compare(model, db, true);
}
