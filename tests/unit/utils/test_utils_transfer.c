/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/utils/test_utils_transfer.c -- random records come back from JSON, CSV and exports. */
#include <math.h>

#include "load/base/kiln_value.h"
#include "tests/support/input_testing.h"
#include "tests/support/record_testing.h"
#include "batch/export/export_format.h"
#include "utils/formats/kiln_output.h"

/* Two of each type, in the order of the types, with names that the formats must take care of. */
static const char *const names[] = {"$id",   "$$items",  "a,\"b\"", "x:int",        "$bytes",
                                    "$ref",  "ü.v",      "$",       "$double",      " ",
                                    "$$$id", "$version", "$items",  "\xef\xbb\xbfg"};
enum { FIELDS = sizeof(names) / sizeof(names[0]) };

struct model {
    struct ftk_random random;
    kiln_db *db;
    kiln_txn *txn;
    kiln_field fields[FIELDS];
    kiln_record *record;
};

static uint64_t
below(struct model *model, uint64_t bound)
{
    return ftk_random_below(&model->random, bound);
}

static kiln_db *
database_make(const char *name)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE | KILN_NO_DIRECT_IO | KILN_MANUAL_TASKS;
    options.durability = KILN_LAZY;
    OK(kiln_open(test_path(name), &options, &db));
    return db;
}

/* The numbers of its fields have a gap. */
static struct model
model_begin(void)
{
    struct model model = {.random = test_random(), .db = database_make("db")};

    model.txn = records_begin(model.db, KILN_WRITE);
    OK(kiln_field_define(model.txn, "aborted", KILN_INT, &model.fields[0]));
    kiln_txn_abort(model.txn);
    model.txn = records_begin(model.db, KILN_WRITE);
    for (size_t i = 0; i < FIELDS; i++)
        OK(kiln_field_define(model.txn, names[i], (kiln_type)(1 + i / 2), &model.fields[i]));
    OK(kiln_record_new(&model.record));
    return model;
}

static void
model_end(struct model *model)
{
    kiln_record_free(model->record);
    kiln_txn_abort(model->txn);
    OK(kiln_close(model->db));
}

static void
value_add(struct model *model, size_t which)
{
    static const char *const pieces[] = {"",   "a", "\"", ",", "\r",  "\n",
                                         "\\", ":", "é",  "😀", "\x7f"};
    static const double reals[] = {0.0,    -0.0,    0.1,      1.0,       1e20,
                                   5e-324, 0x1p-44, INFINITY, -INFINITY, NAN};
    static const int64_t integers[] = {INT64_MIN,
                                       INT64_MAX,
                                       -1,
                                       0,
                                       INT64_C(9007199254740993),
                                       INT64_C(-62167219200000000),
                                       INT64_C(-62167219200000001),
                                       INT64_C(253402300799999999),
                                       INT64_C(253402300800000000)};
    kiln_item item = {.type = (kiln_type)(1 + which / 2)};
    uint64_t bits = ftk_random_next(&model->random);
    char text[32];

    item.data.data = text;
    for (uint64_t n = below(model, 6); n > 0; n--) {
        const char *piece = pieces[below(model, sizeof(pieces) / sizeof(pieces[0]))];
        size_t size = strlen(piece) + (*piece == 0); /* the empty one stands for a zero byte */

        memcpy(text + item.data.size, piece, size);
        item.data.size += size;
    }
    item.integer = (int64_t)bits / ((int64_t)1 << below(model, 62));
    bits |= below(model, 8) == 0 ? UINT64_C(0x7ff8) << 48 : 0;
    memcpy(&item.real, &bits, sizeof(bits));
    if (below(model, 3) == 0) {
        item.integer = integers[below(model, sizeof(integers) / sizeof(integers[0]))];
        item.real = reals[below(model, sizeof(reals) / sizeof(reals[0]))];
    }
    OK(load_value_append(model->record, model->fields[which], &item));
}

/* sorted: the fields of the top level ascend. */
static void
record_draw(struct model *model, bool sorted)
{
    uint32_t depth = 0;
    size_t which = 0, top = 0;

    kiln_record_clear(model->record);
    for (uint64_t n = below(model, 14); n > 0; n--) {
        if (below(model, 3) > 0)
            which = below(model, FIELDS);
        if (sorted && depth == 0)
            which = top = which > top ? which : top;
        if (1 + which / 2 != KILN_GROUP) {
            value_add(model, which);
        } else {
            OK(kiln_record_group_begin(model->record, model->fields[which]));
            depth++;
        }
        for (; depth > 0 && (n == 1 || below(model, 3) == 0); depth--)
            OK(kiln_record_group_end(model->record));
    }
}

/* A reader of another database, which learns all fields. */
static struct utils_reader
learner_begin(kiln_db *db)
{
    struct utils_reader reader = {.txn = records_begin(db, KILN_WRITE), .learn = true};

    OK(kiln_record_new(&reader.record));
    return reader;
}

static void
learner_end(struct utils_reader *reader, kiln_db *db)
{
    kiln_record_free(reader->record);
    utils_reader_release(reader);
    kiln_txn_abort(reader->txn);
    OK(kiln_close(db));
}

static void
json_lines_lose_nothing(void)
{
    struct model model = model_begin();
    kiln_db *other = database_make("other");
    struct utils_reader reader = learner_begin(other);
    const struct load_input_options options = {0};
    struct ftk_buffer line = {0}, lines = {0};
    struct input_result loaded;
    uint64_t sum = 0;

    for (uint64_t round = 0; round < test_rounds(10000); round++) {
        uint64_t id = ftk_random_next(&model.random) >> below(&model, 64);

        record_draw(&model, false);
        ftk_buffer_clear(&line);
        OK(utils_record_line(&line, model.txn, model.record, id));
        REQUIRE(memchr(line.bytes, '\n', line.size) == line.bytes + line.size - 1);
        OK(utils_record_from_json(&reader, (const char *)line.bytes, line.size));
        REQUIRE_MSG(reader.id == id && transfer_record_sum(reader.txn, reader.record) ==
                                           transfer_record_sum(model.txn, model.record),
                    "%.*s", (int)line.size, (const char *)line.bytes);
        ftk_buffer_add(&lines, line.bytes, line.size);
        sum = input_sum_add(sum, model.txn, model.record, id);
    }
    /* The loader has its own parser, which must infer and read the same. */
    learner_end(&reader, other);
    other = database_make("loaded");
    reader = learner_begin(other);
    loaded = input_read_all(reader.txn, lines.bytes, lines.size, &options);
    CHECK_MSG(loaded.status == FTK_OK && loaded.sum == sum, "%s", loaded.error);
    ftk_buffer_release(&lines);
    ftk_buffer_release(&line);
    learner_end(&reader, other);
    model_end(&model);
}

static void
csv_loses_nothing_of_records_in_the_order_of_its_columns(void)
{
    enum { ROWS = 3000 };
    struct model model = model_begin();
    kiln_db *other = database_make("other");
    struct utils_reader reader = learner_begin(other);
    struct utils_output written = {.form = UTILS_FORM_CSV, .separator = ',', .types = true};
    const struct load_input_options options = {0};
    struct ftk_buffer text = {0};
    struct input_result read;
    uint64_t sum = 0;

    for (size_t i = 0; i < FIELDS * 14; i++) { /* as often as a record can have a field */
        if (1 + i / 28 != KILN_GROUP) {
            value_add(&model, i / 14);
            continue;
        }
        OK(kiln_record_group_begin(model.record, model.fields[i / 14]));
        OK(kiln_record_group_end(model.record));
    }
    OK(utils_output_measure(&written, model.txn, model.record));
    OK(utils_output_begin(&written, &text));
    for (size_t i = 0; i < ROWS; i++) {
        record_draw(&model, true);
        sum = input_sum_add(sum, model.txn, model.record, UINT64_MAX - i);
        OK(utils_output_record(&written, model.txn, model.record, UINT64_MAX - i, &text));
    }
    read = input_read_all(reader.txn, text.bytes, text.size, &options);
    CHECK_MSG(read.status == FTK_OK && read.count == ROWS && read.sum == sum, "%s", read.error);
    utils_output_release(&written);
    ftk_buffer_release(&text);
    learner_end(&reader, other);
    model_end(&model);
}

static void
date_times_are_read_as_rfc_3339_says(void)
{
    static const char *const same[] = {"951868799500000", "2000-02-29T23:59:59.5Z",
                                       "2000-03-01t01:29:59.500000000+01:30",
                                       "2000-02-29 18:59:59.50-05:00"};
    static const char *const wrong[] = {"",
                                        "1900-02-29",
                                        "2000-00-01",
                                        "2000-01-00",
                                        "45351",
                                        "2000-01-01T24:00:00Z",
                                        "2000-01-01T00:00:60Z",
                                        "2000-01-01T00:00:00.Z",
                                        "2000-01-01T00:00:00.0000001Z",
                                        "2000-01-01T00:00:00Zx",
                                        "2000-01-01T00:00:00+1",
                                        "9223372036854775808"};
    struct ftk_buffer scratch = {0};
    kiln_item item;

    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        OK(load_value_read(KILN_DATETIME, same[i], strlen(same[i]), &scratch, &item));
        CHECK_EQ(item.integer, 951868799500000);
    }
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        CHECK_MSG(load_value_read(KILN_DATETIME, wrong[i], strlen(wrong[i]), &scratch, &item) ==
                      FTK_INVALID,
                  "%s", wrong[i]);
    ftk_buffer_release(&scratch);
}

/* ---- exports --------------------------------------------------------------------------------- */

/* A database with two collections, two containers and two indexes; its export. */
struct exported {
    struct model model;
    kiln_db *copy;
    char *bytes;
    size_t size;
};

static void
exported_begin(struct exported *exported, uint64_t count, size_t large_size)
{
    struct model *model = &exported->model;
    kiln_index_part part = {.flags = KILN_DESCENDING, .path_count = 1};
    kiln_index_options options = {sizeof(options), "deep", 0, &part, 1, 0};
    void *large = calloc(large_size, 1);
    kiln_container container;
    kiln_index index;
    kiln_coll coll;

    *model = model_begin();
    OK(kiln_container_define(model->txn, "dropped", &container));
    OK(kiln_container_drop(model->txn, container));
    OK(kiln_container_define(model->txn, "empty", &container));
    OK(kiln_container_define(model->txn, "full", &container));
    OK(kiln_container_keep_versions(model->txn, container, 77));
    value_add(model, 3);
    OK(kiln_container_set_defaults(model->txn, container, model->record));
    OK(kiln_coll_open(model->txn, "none", KILN_COLL_CREATE, &coll));
    OK(kiln_coll_open(model->txn, "\xff", KILN_COLL_CREATE, &coll));
    OK(kiln_put(model->txn, coll, "large", 5, large, large_size, 0));
    part.path = &model->fields[12];
    part.field = model->fields[0];
    OK(kiln_index_define(model->txn, &options, &index));
    index_on(model->txn, "own", container, &model->fields[2], 2, 0);
    for (uint64_t i = 0, id; i < count; i++) {
        id = 1 + (ftk_random_next(&model->random) >> 8);
        record_draw(model, false);
        OK(kiln_record_add(model->txn, container, model->record, &id));
        if (i % 3 == 0)
            OK(kiln_record_update(model->txn, container, id, model->record));
        OK(kiln_put(model->txn, coll, &id, sizeof(id), large, below(model, 40), 0));
    }
    OK(kiln_container_id_reserve(model->txn, container, UINT64_C(1) << 60));
    OK(kiln_txn_commit(model->txn));
    model->txn = records_begin(model->db, KILN_READ);
    OK(transfer_export(model->txn, &exported->bytes, &exported->size));
    exported->copy = database_make("copy");
    free(large);
}

static void
exported_end(struct exported *exported)
{
    free(exported->bytes);
    records_close(exported->copy);
    model_end(&exported->model);
}

/* A sum over the ids and records of "full", its settings, and the entries of the indexes. */
static uint64_t
records_sum(kiln_txn *txn, kiln_record *record)
{
    kiln_container_info info = {.size = sizeof(info)};
    kiln_record_cursor *cursor;
    kiln_container container;
    kiln_index index;
    uint64_t sum, id;

    OK(kiln_container_find(txn, "full", &container));
    OK(kiln_container_id_last(txn, container, &sum));
    OK(kiln_container_defaults(txn, container, record));
    OK(kiln_container_describe(txn, container, &info));
    sum += transfer_record_sum(txn, record) + info.version_gone;
    OK(kiln_record_cursor_open(txn, container, 0, &cursor));
    while (kiln_record_cursor_next(cursor, &id, record) == KILN_OK)
        sum = sum * 31 + id + kiln_record_version(record) + transfer_record_sum(txn, record);
    kiln_record_cursor_close(cursor);
    for (int i = 0; i < 2; i++) {
        OK(kiln_index_find(txn, i == 0 ? "deep" : "own", &index));
        OK(kiln_index_count(txn, index, &id));
        sum = sum * 31 + id;
    }
    return sum;
}

static void
copy_check(struct exported *exported, kiln_txn *txn)
{
    kiln_record *record = exported->model.record;
    char *again;
    size_t size;

    CHECK(records_sum(txn, record) == records_sum(exported->model.txn, record));
    OK(transfer_export(txn, &again, &size));
    CHECK(size == exported->size && memcmp(again, exported->bytes, size) == 0);
    free(again);
}

static void
import_gives_the_database_again(void)
{
    struct exported exported;
    kiln_txn *txn;

    exported_begin(&exported, test_rounds(10000), 700000);
    txn = records_begin(exported.copy, KILN_WRITE);
    OK(transfer_import(txn, exported.bytes, exported.size));
    copy_check(&exported, txn);
    OK(kiln_txn_commit(txn));
    exported_end(&exported);
}

/* The records do not allow these indexes, and that does not keep them from being imported. */
static void
indexes_that_are_not_ready_are_built_in_the_background_again(void)
{
    static const char *const states[] = {"failed", "suspended", "building"};
    kiln_index_part part = {.flags = KILN_REQUIRED};
    kiln_index_options options = {sizeof(options), NULL, 0, &part, 1, KILN_BACKGROUND};
    kiln_index_info info = {.size = sizeof(info)};
    struct exported exported;
    struct model *model = &exported.model;
    kiln_index index;
    kiln_txn *txn;

    exported_begin(&exported, 200, 40);
    part.field = model->fields[8];
    for (int i = 0; i < 3; i++) {
        txn = records_begin(model->db, KILN_WRITE);
        options.name = states[i];
        OK(kiln_index_define(txn, &options, &index));
        if (i == 1)
            OK(kiln_index_suspend(txn, index));
        OK(kiln_txn_commit(txn));
        if (i == 0)
            STATUS(kiln_index_wait(model->db, index, UINT32_MAX, NULL, NULL), KILN_CONSTRAINT);
    }
    free(exported.bytes);
    OK(kiln_txn_renew(model->txn));
    OK(transfer_export(model->txn, &exported.bytes, &exported.size));
    txn = records_begin(exported.copy, KILN_WRITE);
    OK(transfer_import(txn, exported.bytes, exported.size));
    for (int i = 0; i < 3; i++) {
        OK(kiln_index_find(txn, states[i], &index));
        OK(kiln_index_describe(txn, index, &info));
        CHECK_EQ(info.state, i == 1 ? KILN_INDEX_SUSPENDED : KILN_INDEX_BUILDING);
    }
    OK(kiln_txn_commit(txn));
    exported_end(&exported);
}

static ftk_status
import_try(struct exported *exported, const void *bytes, size_t size)
{
    kiln_txn *txn = records_begin(exported->copy, KILN_WRITE);
    ftk_status rc = transfer_import(txn, bytes, size);

    kiln_txn_abort(txn);
    return rc;
}

static void
every_cut_and_every_changed_byte_is_refused(void)
{
    struct exported exported;

    exported_begin(&exported, 4, 40);
    for (size_t at = 0; at < exported.size; at++) {
        char bit = (char)(1 << below(&exported.model, 8));
        ftk_status wanted = at < 8 ? FTK_FOREIGN : at < 16 ? FTK_VERSION : FTK_CORRUPT;

        STATUS(import_try(&exported, exported.bytes, at), FTK_CORRUPT);
        exported.bytes[at] ^= bit;
        STATUS(import_try(&exported, exported.bytes, exported.size), wanted);
        exported.bytes[at] ^= bit;
    }
    STATUS(import_try(&exported, exported.bytes, exported.size + 1),
           FTK_CORRUPT); /* its zero byte */
    OK(import_try(&exported, exported.bytes, exported.size));
    exported_end(&exported);
}

/* The second and the third frame are of the same large value and have equal payloads. */
static void
frames_out_of_their_place_are_refused(void)
{
    enum { FRAME = 12 + EXPORT_FRAME_BYTES_MAX };
    struct exported exported;

    exported_begin(&exported, 0, 4 * FRAME);
    memcpy(exported.bytes + 16 + 2 * FRAME, exported.bytes + 16 + FRAME, FRAME);
    STATUS(import_try(&exported, exported.bytes, exported.size), FTK_CORRUPT);
    exported_end(&exported);
}

static ftk_status
transfer_with_faults(void *context)
{
    struct exported *exported = context;
    kiln_txn *txn = NULL;
    char *bytes;
    size_t size;
    ftk_status rc = transfer_export(exported->model.txn, &bytes, &size);

    if (rc == FTK_OK)
        rc = kiln_txn_begin(exported->copy, KILN_WRITE, &txn);
    if (rc == FTK_OK)
        rc = transfer_import(txn, bytes, size);
    ftk_fault_disarm();
    CHECK_MSG(rc == FTK_OK || rc == FTK_NOMEM, "%s", ftk_error_last()->text);
    if (rc == FTK_OK)
        copy_check(exported, txn);
    kiln_txn_abort(txn);
    free(bytes);
    return rc;
}

static void
refused_memory_is_an_error_of_export_and_import(void)
{
    struct exported exported;

    exported_begin(&exported, 10, 300000);
    test_each_fault(FTK_FAULT_ALLOC, transfer_with_faults, &exported);
    exported_end(&exported);
}

/* ---- JSON without memory --------------------------------------------------------------------- */

/* Decimals with few digits take a short cut, and so must not their neighbours. */
static void
doubles_have_15_digits_where_those_suffice(void)
{
    struct ftk_random random = test_random();
    size_t size;
    char written[32];
    char text[32];

    for (uint64_t round = 0; round < test_rounds(30000); round++) {
        double number = (double)((int64_t)ftk_random_next(&random) / (INT64_C(1) << round % 61)) /
                        pow(10, (double)ftk_random_below(&random, 9));

        if (round % 3 == 0)
            number = nextafter(number, 0);
        snprintf(text, sizeof(text), "%.15g", number);
        OK(kiln_item_to_text(&(kiln_item){.type = KILN_DOUBLE, .real = number}, written,
                             sizeof(written), &size));
        REQUIRE_MSG(!isfinite(number) ||
                        (strtod(written, NULL) == number &&
                         (strtod(text, NULL) != number || strcmp(written, text) == 0)),
                    "%a", number);
    }
}

struct lined {
    struct model model;
    struct ftk_buffer line;
};

static ftk_status
line_with_faults(void *context)
{
    const struct lined *lined = context;
    struct ftk_buffer line = {0};
    ftk_status rc = utils_record_line(&line, lined->model.txn, lined->model.record, UINT64_MAX);

    CHECK(rc == FTK_NOMEM ||
          (rc == FTK_OK &&
           ftk_bytes_compare(line.bytes, line.size, lined->line.bytes, lined->line.size) == 0));
    ftk_buffer_release(&line);
    return rc;
}

static void
line_is_whole_or_an_error_when_memory_is_refused(void)
{
    struct lined lined = {.model = model_begin()};

    for (int round = 0; round < 50; round++) {
        record_draw(&lined.model, false);
        ftk_buffer_clear(&lined.line);
        OK(utils_record_line(&lined.line, lined.model.txn, lined.model.record, UINT64_MAX));
        test_each_fault(FTK_FAULT_ALLOC, line_with_faults, &lined);
    }
    ftk_buffer_release(&lined.line);
    model_end(&lined.model);
}

TEST_MAIN("utils_transfer", TEST(json_lines_lose_nothing),
          TEST(doubles_have_15_digits_where_those_suffice),
          TEST(csv_loses_nothing_of_records_in_the_order_of_its_columns),
          TEST(date_times_are_read_as_rfc_3339_says), TEST(import_gives_the_database_again),
          TEST(indexes_that_are_not_ready_are_built_in_the_background_again),
          TEST(every_cut_and_every_changed_byte_is_refused),
          TEST(frames_out_of_their_place_are_refused),
          TEST(refused_memory_is_an_error_of_export_and_import),
          TEST(line_is_whole_or_an_error_when_memory_is_refused))
