/* SPDX-License-Identifier: Apache-2.0 */
/* The reader of Arrow streams, with arrays that are built here. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "internal/kiln_arrow.h"
#include "tests/support/record_testing.h"

/* ---- building arrays ------------------------------------------------------------------------- */

enum { CHILDREN_MAX = 3 };

struct column {
    struct ArrowSchema schema, *schemas[CHILDREN_MAX];
    struct ArrowArray array, *arrays[CHILDREN_MAX];
    struct column *children[CHILDREN_MAX];
    const void *buffers[4];
    int32_t *numbers; /* buffers[1] of a random column */
};

static struct ftk_buffer pool; /* pointers to all memory of the columns */
static atomic_int unreleased;

/* Of exactly this size, so that a sanitizer sees any read past it. */
static void *
pool_take(size_t size)
{
    void *memory = calloc(size > 0 ? size : 1, 1);

    REQUIRE(memory != NULL);
    ftk_buffer_add(&pool, &memory, sizeof(memory));
    return memory;
}

static void
pool_free(void)
{
    for (size_t i = 0; i < pool.size / sizeof(void *); i++)
        free(((void **)(void *)pool.bytes)[i]);
    ftk_buffer_release(&pool);
}

static void
schema_release(struct ArrowSchema *schema)
{
    schema->release = NULL;
    unreleased--;
}

static void
array_release(struct ArrowArray *array)
{
    array->release = NULL;
    unreleased--;
}

static struct column *
column_new(const char *name, const char *format, int64_t length, int64_t buffer_count,
           const void *values)
{
    struct column *column = pool_take(sizeof(*column));

    column->schema = (struct ArrowSchema){format, name, .children = column->schemas};
    column->array = (struct ArrowArray){length, .n_buffers = buffer_count,
                                        .buffers = column->buffers, .children = column->arrays};
    column->buffers[1] = values;
    return column;
}

static struct column *
adopt(struct column *parent, struct column *child)
{
    parent->children[parent->array.n_children] = child;
    parent->schemas[parent->schema.n_children++] = &child->schema;
    parent->arrays[parent->array.n_children++] = &child->array;
    return parent;
}

static struct column *
encode(struct column *indexes, struct column *values)
{
    indexes->children[0] = values;
    indexes->schema.dictionary = &values->schema;
    indexes->array.dictionary = &values->array;
    return indexes;
}

static struct column *
table_of(struct column *column)
{
    return adopt(column_new("", "+s", column->array.length, 1, NULL), column);
}

/* ---- a stream of slices of one table --------------------------------------------------------- */

struct source {
    const struct column *table;
    int64_t next, step;
    bool fails; /* at its end */
};

static int
source_schema(struct ArrowArrayStream *stream, struct ArrowSchema *schema_out)
{
    *schema_out = ((struct source *)stream->private_data)->table->schema;
    schema_out->release = schema_release;
    unreleased++;
    return 0;
}

/* Each batch is followed by an empty one. */
static int
source_next(struct ArrowArrayStream *stream, struct ArrowArray *array_out)
{
    struct source *source = stream->private_data;
    const int64_t left = source->table->array.length - source->next;

    *array_out = source->table->array;
    if (left == 0)
        return source->fails ? EIO : 0;
    array_out->offset += source->next;
    array_out->length = source->step < 0 ? 0 : left < source->step ? left : source->step;
    array_out->release = array_release;
    source->next += array_out->length;
    source->step = -source->step;
    unreleased++;
    return 0;
}

static const char *
source_error(struct ArrowArrayStream *stream)
{
    (void)stream;
    return "the file is truncated";
}

static void
source_release(struct ArrowArrayStream *stream)
{
    stream->release = NULL;
    unreleased--;
}

struct load {
    struct source source;
    uint32_t threads, flags;
    kiln_txn *txn;
    kiln_container container;
    uint64_t count;
};

static ftk_status
load_run(struct load *load)
{
    struct source source = load->source;
    struct ArrowArrayStream stream = {source_schema, source_next, source_error, source_release,
                                      &source};
    const kiln_arrow_input input = {&stream, .threads = load->threads, .flags = load->flags};
    kiln_arrow_reader *reader;
    kiln_arrow_rows rows;
    ftk_status rc;

    unreleased = 1;
    load->count = 0;
    source.step = source.step != 0 ? source.step : INT32_MAX;
    FTK_TRY(kiln_arrow_open(&input, &reader));
    FTK_TRY(kiln_arrow_bind(reader, load->txn, load->container));
    do {
        size_t added = 0;

        FTK_TRY(kiln_arrow_next(reader, load->txn, &rows));
        if (rows.count > 0)
            rc = kiln_record_add_many(load->txn, load->container, rows.records, rows.count,
                                      rows.ids, &added);
        load->count += added;
    } while (rc == FTK_OK && rows.count > 0);
out:
    kiln_arrow_close(reader);
    CHECK(stream.release == NULL);
    CHECK_EQ(unreleased, 0);
    return rc;
}

static struct load
load_begin(kiln_db *db, const struct column *table)
{
    struct load load = {.source.table = table, .txn = records_begin(db, KILN_WRITE)};

    OK(kiln_container_define(load.txn, "t", &load.container));
    return load;
}

/* The record at a position, as JSON.  Ids that an aborted transaction took are not used again. */
static const char *
row_json(const struct load *load, uint64_t row)
{
    static char json[1 << 17];
    kiln_record *record;
    uint64_t last;
    size_t size;

    OK(kiln_record_new(&record));
    OK(kiln_container_id_last(load->txn, load->container, &last));
    OK(kiln_record_get(load->txn, load->container, last - load->count + 1 + row, record));
    OK(kiln_record_to_json(load->txn, record, 0, json, sizeof(json), &size));
    kiln_record_free(record);
    return json;
}

/* ---- threads --------------------------------------------------------------------------------- */

/* The numbers from 0, except that one is beyond a double's precision. */
static struct column *
numbers_new(int64_t count, int64_t wide)
{
    uint64_t *numbers = pool_take(count * sizeof(*numbers));

    for (int64_t i = 0; i < count; i++)
        numbers[i] = i == wide ? INT64_MAX : (uint64_t)i;
    return column_new("n", "L", count, 2, numbers);
}

/* The container uses "n" as a double, which holds all of those numbers but one. */
static kiln_field
doubles_expect(const struct load *load, bool is_declared)
{
    kiln_record *record;
    kiln_field field;
    uint64_t id;

    OK(kiln_container_field_define(load->txn, 0, "n", KILN_DOUBLE,
                                   is_declared ? 0 : KILN_FIELD_INFERRED, &field));
    OK(kiln_record_new(&record));
    OK(kiln_record_double(record, field, 0.5));
    OK(kiln_record_add(load->txn, load->container, record, &id));
    kiln_record_free(record);
    return field;
}

static void
rows_keep_their_order_and_errors_their_place(void)
{
    struct ftk_random random = test_random();
    kiln_db *db = records_open();

    for (uint64_t round = 0; round < test_rounds(48); round++) {
        const int64_t count = 6000, wide = round % 3 == 0 ? 0 : ftk_random_below(&random, count);
        const int32_t width = round % 8 == 7 ? 1500 : 1; /* so that runs end early */
        struct column *table = table_of(numbers_new(count, wide));
        struct load load = load_begin(db, table);
        const bool is_declared = round % 5 == 4;
        char expected[64];
        kiln_field field;

        adopt(table,
              column_new("pad", width > 1 ? "w:1500" : "w:1", count, 2, pool_take(count * width)));
        /* Another container uses the shared field, so widening can give a new number. */
        field = doubles_expect(&load, is_declared);
        if (!is_declared) {
            kiln_container other;

            OK(kiln_container_define(load.txn, "other", &other));
            (void)index_on(load.txn, "by_n", other, &field, 1, 0);
        }
        load.source.step = 1 + ftk_random_below(&random, round % 2 == 0 ? 9000 : 700);
        load.source.fails = round % 7 == 6;
        load.threads = 1 + round % 4;
        load.flags = round / 4 % 2 * KILN_ARROW_PREFETCH;
        STATUS(load_run(&load), is_declared         ? KILN_CONSTRAINT
                                : load.source.fails ? KILN_IO
                                                    : KILN_OK);
        snprintf(expected, sizeof(expected), "row %" PRIu64 ": %s", load.count + 1,
                 is_declared ? "column 'n' (uint64)" : "cannot read the Arrow data: the file is");
        if (is_declared || load.source.fails)
            CHECK_HAS(kiln_error_last()->text, expected);
        REQUIRE_EQ(load.count, is_declared ? wide : count);
        for (int64_t row = 0; row < (int64_t)load.count;
             row += row == wide - 1 || width == 1 ? 1 : 7) {
            snprintf(expected, sizeof(expected), "{\"n\":%" PRId64 "%s", row,
                     row < wide ? ".0," : ",");
            if (!CHECK_HAS(row_json(&load, row), row == wide ? "9223372036854775807" : expected))
                break;
        }
        kiln_txn_abort(load.txn);
        pool_free();
    }
    records_close(db);
}

static ftk_status
faulty_load(void *context)
{
    struct load *load = context;
    ftk_status rc = kiln_savepoint(load->txn);

    if (rc != FTK_OK)
        return rc;
    rc = load_run(load);
    ftk_fault_disarm();
    CHECK(rc == FTK_NOMEM ||
          (rc == FTK_OK && (int64_t)load->count == load->source.table->array.length));
    OK(kiln_savepoint_rollback(load->txn));
    return rc;
}

static void
shortages_release_everything(void)
{
    kiln_db *db = records_open();
    struct load load = load_begin(db, table_of(numbers_new(9, 5)));

    (void)doubles_expect(&load, false);
    load.source.step = 4;
    (void)test_each_fault(FTK_FAULT_ALLOC, faulty_load, &load);
    load.source = (struct source){table_of(numbers_new(5000, -1)), .step = 3000};
    load.threads = 4;
    (void)test_each_fault(FTK_FAULT_THREAD, faulty_load, &load);
    kiln_txn_abort(load.txn);
    pool_free();
    records_close(db);
}

/* ---- single columns -------------------------------------------------------------------------- */

/* `expected` is a part of the last row's JSON, or of the error's message. */
static void
column_check(kiln_db *db, struct column *column, ftk_status status, const char *expected)
{
    struct load load = load_begin(db, table_of(column));

    if (STATUS(load_run(&load), status))
        CHECK_HAS(status == FTK_OK ? row_json(&load, load.count - 1) : kiln_error_last()->text,
                  expected);
    kiln_txn_abort(load.txn);
}

static void
scalars_are_exact_or_refused(void)
{
    static const struct {
        const char *format;
        int64_t words[4];
        ftk_status status;
        const char *expected;
    } cases[] = {
        {"c", {0x80}, FTK_OK, ":-128}"},
        {"I", {0xffffffff}, FTK_OK, ":4294967295}"},
        {"e", {0xc100}, FTK_OK, ":-2.5}"},
        {"d:9,2,32", {-1999}, FTK_OK, ":-19.99}"},
        {"d:38,2", {999999999999999}, FTK_OK, ":9999999999999.99}"},
        {"d:38,2", {9999999999999999}, FTK_CONSTRAINT, " 99999999999999.99 has more digits"},
        {"d:38,30", {-15, -1}, FTK_OK, ":-1.5e-29}"},
        {"d:38,0", {5, 1}, FTK_CONSTRAINT, " 18446744073709551621 has more digits than an int"},
        {"L", {-1}, FTK_CONSTRAINT, "'c' (uint64): 18446744073709551615 has more digits"},
        {"d:76,21,256", {-1, -2, -1, -1}, FTK_CONSTRAINT, " -0.018446744073709551617 has more"},
        {"d:3,-2", {12}, FTK_OK, ":1200}"},
        {"tdD", {-1}, FTK_OK, "1969-12-31T00:00:00Z"},
        {"tsn:Asia/Tokyo", {-1000}, FTK_OK, "1969-12-31T23:59:59.999999Z"},
        {"tsn:", {-1}, FTK_CONSTRAINT, "row 1: column 'c' (timestamp[ns]): -1 would lose"},
        {"tss:", {INT64_MAX}, FTK_CONSTRAINT, "limit"},
        {"tDm", {-3}, FTK_OK, ":-3000}"},
        {"ttu", {3723000004}, FTK_OK, "\"01:02:03.000004\""},
        {"tts", {-1}, FTK_INVALID, "not a time of day"},
        {"tin", {0}, FTK_UNSUPPORTED, "column 'c' (interval)"},
        {"d:5,77", {0}, FTK_UNSUPPORTED, "d:5,77"},
        {"w:-1", {0}, FTK_UNSUPPORTED, "w:-1"},
        {"ll", {0}, FTK_UNSUPPORTED, "ll"},
        {"+l", {0}, FTK_INVALID, "children"},
        {"u", {0}, FTK_INVALID, "does not match its type"},
    };
    kiln_db *db = records_open();

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        column_check(db, column_new("c", cases[i].format, 1, 2, cases[i].words), cases[i].status,
                     cases[i].expected);
    pool_free();
    records_close(db);
}

static struct column *
texts_new(const int32_t offsets[3], const char *data)
{
    struct column *column = column_new("c", "u", 2, 3, offsets);

    column->buffers[2] = data;
    return column;
}

static struct column *
view_new(const int32_t view[4])
{
    static const int64_t size = 16;
    struct column *column = column_new("c", "vu", 1, 4, view);

    column->buffers[2] = "0123456789abcdef";
    column->buffers[3] = &size;
    return column;
}

static void
malformed_arrays_are_refused(void)
{
    kiln_db *db = records_open();
    struct column *deep = numbers_new(1, -1);

    column_check(db, texts_new((int32_t[]){0, 1, 2}, "a\xff"), FTK_INVALID, "row 2: column 'c'");
    column_check(db, texts_new((int32_t[]){0, 3, 2}, "abc"), FTK_INVALID, "row 1: ");
    column_check(db, texts_new((int32_t[]){-1, 1, 2}, "ab"), FTK_INVALID, "offsets");
    column_check(db, texts_new((int32_t[]){0, 1, 2}, NULL), FTK_INVALID, "lacks");
    column_check(db, view_new((int32_t[]){13, 0, 0, 3}), FTK_OK, "3456789abcdef");
    column_check(db, view_new((int32_t[]){13, 0, 0, 4}), FTK_INVALID, "view");
    column_check(db, view_new((int32_t[]){13, 0, 1, 0}), FTK_INVALID, "view");
    column_check(db, adopt(column_new("c", "+l", 1, 2, (int32_t[]){0, 3}), numbers_new(2, -1)),
                 FTK_INVALID, "offsets");
    column_check(db, encode(column_new("c", "c", 1, 2, "\2"), numbers_new(2, -1)), FTK_INVALID,
                 "index");
    column_check(db, adopt(column_new("c", "+s", 3, 1, NULL), numbers_new(2, -1)), FTK_INVALID,
                 "member 'n' (uint64): the array is too short");
    column_check(db, adopt(adopt(column_new("c", "+s", 1, 1, NULL), deep), deep), FTK_INVALID,
                 "twice");
    column_check(db, column_new("$id", "c", 1, 2, ""), FTK_INVALID, "at least 1");
    column_check(db, column_new("$id", "b", 1, 2, ""), FTK_INVALID, "reserved");
    for (int depth = 1; depth <= KILN_RECORD_DEPTH_MAX + 1; depth++) {
        const bool fits = depth <= KILN_RECORD_DEPTH_MAX;

        deep = adopt(column_new("g", "+s", 1, 1, NULL), deep);
        column_check(db, deep, fits ? FTK_OK : FTK_TOOBIG, fits ? "{\"n\":0}" : "nesting");
    }
    pool_free();
    records_close(db);
}

/* ---- random nested columns, against a model -------------------------------------------------- */

static bool
is_format(const struct column *column, const char *format)
{
    return strcmp(column->schema.format, format) == 0;
}

/* Every level has its own offset and nulls.  All names are from a set of three. */
static struct column *
column_draw(struct ftk_random *random, const char *name, int64_t length, int depth)
{
    static const char *const formats[] = {"i", "u", "n", "+s", "+l", "+w:2", "I"};
    static const char *const names[CHILDREN_MAX] = {"a", "b", "c"};
    const int64_t offset = ftk_random_below(random, 10), end = offset + length;
    const size_t kind = ftk_random_below(random, depth < 4 ? 7 : 3);
    int32_t *numbers = pool_take((end + 1) * sizeof(*numbers));
    struct column *column =
        column_new(name, formats[kind], length, "\2\3\0\1\2\1\2"[kind], numbers);
    uint8_t *validity = pool_take((end + 7) / 8);

    column->numbers = numbers;
    column->array.offset = offset;
    column->array.null_count = -1;
    for (int64_t i = 0; i < end; i++) {
        const bool has_offsets = is_format(column, "u") || is_format(column, "+l");

        validity[i / 8] |= (uint8_t)((ftk_random_below(random, 4) != 0) << i % 8);
        numbers[i + 1] = (has_offsets ? numbers[i] : 0) + (int32_t)ftk_random_below(random, 4);
    }
    column->buffers[0] = ftk_random_below(random, 3) != 0 ? validity : NULL;
    if (is_format(column, "u"))
        column->buffers[2] = memset(pool_take(numbers[end]), 'x', numbers[end]);
    if (is_format(column, "I"))
        encode(column, column_draw(random, "", 4, depth + 1));
    if (is_format(column, "+l") || is_format(column, "+w:2"))
        adopt(column,
              column_draw(random, "", is_format(column, "+l") ? numbers[end] : 2 * end, depth + 1));
    for (size_t i = 0; is_format(column, "+s") && i < CHILDREN_MAX; i++)
        adopt(column, column_draw(random, names[i], end, depth + 1));
    return column;
}

/* Returns false, and writes nothing, for a null. */
static bool
model_write(struct ftk_buffer *json, const struct column *column, int64_t row)
{
    const int64_t at = column->array.offset + row;
    const uint8_t *validity = column->buffers[0];
    const bool is_struct = is_format(column, "+s"), is_list = is_format(column, "+l");
    const int64_t first = is_list ? column->numbers[at] : is_struct ? 0 : 2 * at;
    const int64_t end = is_list     ? column->numbers[at + 1]
                        : is_struct ? column->array.n_children
                                    : first + 2;
    size_t written = 0;

    if (is_format(column, "n") || (validity != NULL && (validity[at / 8] >> at % 8 & 1) == 0))
        return false;
    if (is_format(column, "I"))
        return model_write(json, column->children[0], column->numbers[at]);
    if (is_format(column, "i"))
        ftk_buffer_printf(json, "%d", column->numbers[at]);
    if (is_format(column, "u"))
        ftk_buffer_printf(json, "\"%.*s\"", column->numbers[at + 1] - column->numbers[at], "xxx");
    if (column->schema.format[0] != '+')
        return true;
    ftk_buffer_printf(json, is_struct ? "{" : "[");
    for (int64_t i = first; i < end; i++) {
        const size_t before = json->size;

        ftk_buffer_printf(json, "%s", written++ > 0 ? "," : "");
        if (!is_struct && !model_write(json, column->children[0], i))
            ftk_buffer_printf(json, "null");
        if (!is_struct)
            continue;
        ftk_buffer_printf(json, "\"%s\":", column->children[i]->schema.name);
        if (!model_write(json, column->children[i], at)) {
            json->size = before;
            written--;
        }
    }
    ftk_buffer_printf(json, is_struct ? "}" : "]");
    return true;
}

/* Any offset or index but the last, which is all that tells the size of a text's data. */
static void
column_damage(struct ftk_random *random, struct column *column)
{
    static const int32_t values[] = {-1, 0, 4, 50, INT32_MAX, INT32_MIN};
    struct column *child = column->children[ftk_random_below(random, 2)];

    if (child != NULL)
        column_damage(random, child);
    if (column->array.length > 0)
        column->numbers[column->array.offset + ftk_random_below(random, column->array.length)] =
            values[ftk_random_below(random, 6)];
}

static void
random_columns_match_a_model(void)
{
    struct ftk_random random = test_random();
    struct ftk_buffer json = {0};
    kiln_db *db = records_open();
    uint64_t refusals = 0;

    for (uint64_t round = 0; round < test_rounds(1500); round++) {
        struct column *column = column_draw(&random, "a", 12, 0), *table = table_of(column);
        struct load load = load_begin(db, table);
        ftk_status status;

        load.source.step = 1 + ftk_random_below(&random, 12);
        OK(load_run(&load));
        REQUIRE_EQ(load.count, 12);
        for (int64_t row = 0; row < 12; row++) {
            ftk_buffer_clear(&json);
            CHECK(model_write(&json, table, row));
            REQUIRE_STR(row_json(&load, row), (char *)json.bytes);
        }
        column_damage(&random, column);
        status = load_run(&load);
        CHECK(status == FTK_OK || status == FTK_INVALID);
        refusals += status == FTK_INVALID;
        kiln_txn_abort(load.txn);
        pool_free();
    }
    CHECK(refusals > 0);
    ftk_buffer_release(&json);
    records_close(db);
}

TEST_MAIN("arrow_reader", TEST(rows_keep_their_order_and_errors_their_place),
          TEST(shortages_release_everything), TEST(scalars_are_exact_or_refused),
          TEST(malformed_arrays_are_refused), TEST(random_columns_match_a_model))
