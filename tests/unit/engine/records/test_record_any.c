/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_record_any.c -- KILN_ANY fields, widening and computed fields. */
#include <math.h>

#include "engine/records/check/records_check.h"
#include "internal/kiln_frontend.h"
#include "tests/unit/engine/records/edit_testing.h"

#define INT(n)                                                                                     \
    {                                                                                              \
        .type = KILN_INT, .integer = (n)                                                           \
    }
#define REAL(x)                                                                                    \
    {                                                                                              \
        .type = KILN_DOUBLE, .real = (x)                                                           \
    }
#define TEXT(s)                                                                                    \
    {                                                                                              \
        .type = KILN_TEXT, .data = { s, sizeof(s) - 1 }                                            \
    }
#define BYTES(s)                                                                                   \
    {                                                                                              \
        .type = KILN_BYTES, .data = { s, sizeof(s) - 1 }                                           \
    }
#define X100 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx" X50
#define X50 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
#define X1100 X100 X100 X100 X100 X100 X100 X100 X100 X100 X100 X100

/* Ascending.  Values of one rank are equal. */
static const struct {
    int rank;
    kiln_item item;
} values[] = {
    {1, REAL(-INFINITY)},
    {2, REAL(-1e19)},
    {3, INT(INT64_MIN)},
    {3, REAL(-0x1p63)},
    {4, INT(INT64_MIN + 1)},
    {5, REAL(-0x1p52 + 0.5)},
    {6, INT(-2)},
    {7, REAL(-1.5)},
    {8, INT(-1)},
    {9, REAL(-5e-324)},
    {10, INT(0)},
    {10, REAL(-0.0)},
    {11, REAL(5e-324)},
    {12, REAL(1.0)},
    {12, INT(1)},
    {13, REAL(1.25)},
    {14, REAL(0x1p53)},
    {14, INT(INT64_C(1) << 53)},
    {15, INT((INT64_C(1) << 53) + 1)},
    {16, INT(INT64_MAX)},
    {17, REAL(0x1p63)},
    {18, REAL(INFINITY)},
    {19, REAL(NAN)},
    {20, TEXT("")},
    {21, TEXT("1")},
    {22, TEXT("Ab")},
    {23, TEXT("ab")},
    {24, TEXT(X1100 "a")},
    {25, TEXT(X1100 "b")},
    {26, BYTES("")},
    {27, BYTES("ab")},
    {28, BYTES(X1100 "a")},
    {29, {.type = KILN_BOOL}},
    {30, {.type = KILN_BOOL, .integer = 1}},
    {31, {.type = KILN_DATETIME, .integer = 1}},
    {32, {.type = KILN_GROUP}},
};
enum { VALUES = sizeof(values) / sizeof(values[0]), SCALARS = VALUES - 1, ROWS_MAX = 2 * VALUES };

struct world {
    kiln_db *db;
    kiln_txn *txn;
    kiln_container things;
    kiln_field v;
};

static struct world
world_open(kiln_type type, uint32_t flags)
{
    struct world w = {.db = records_open()};

    w.txn = records_begin(w.db, KILN_WRITE);
    OK(kiln_container_define(w.txn, "things", &w.things));
    OK(kiln_container_field_define(w.txn, w.things, "v", type, flags, &w.v));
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
    OK(kiln_txn_commit(w->txn));
    records_close(w->db);
}

static kiln_status
items_add(const struct world *w, uint64_t id, const kiln_item *items, size_t count)
{
    kiln_record *record = record_of(items, count);
    kiln_status status = kiln_record_add(w->txn, w->things, record, &id);

    kiln_record_free(record);
    return status;
}

static kiln_status
value_add(const struct world *w, uint64_t id, kiln_item item)
{
    item.field = w->v;
    return items_add(w, id, &item, 1);
}

static kiln_index
index_with(const struct world *w, const char *name, uint32_t part_flags, uint32_t flags)
{
    kiln_index_part part = {.field = w->v, .flags = part_flags};
    kiln_index_options options = {sizeof(options), name, w->things, &part, 1, flags};
    kiln_index index;

    OK(kiln_index_define(w->txn, &options, &index));
    return index;
}

static bool
is_identical(const kiln_datum *got, const kiln_item *item)
{
    kiln_datum wanted = keycode_datum_of(item);

    if (got->type == KILN_TEXT || got->type == KILN_BYTES)
        return got->type == wanted.type && got->size == wanted.size &&
               memcmp(got->data, wanted.data, got->size) == 0;
    return got->type == wanted.type && got->integer == wanted.integer;
}

struct result {
    uint32_t count;
    uint64_t ids[ROWS_MAX];
    kiln_datum first[ROWS_MAX], second[ROWS_MAX]; /* without their texts */
};

/* With `is_stored`, the first column must be values[id - 1].  A paged query is read row by row. */
static struct result
query_run(const struct world *w, kiln_query_options options, const kiln_datum *parameter,
          bool is_stored)
{
    const bool paged = (options.flags & KILN_QUERY_PAGED) != 0;
    kiln_query_args args = {.size = sizeof(args), .values = parameter, .value_count = 1};
    struct result result = {0};
    kiln_query *query;
    kiln_status status;
    kiln_rows rows;

    options.size = sizeof(options);
    options.container = w->things;
    OK(kiln_query_new(w->txn, &options, &query));
    OK(kiln_query_start(query, w->txn, &args));
    while ((status = kiln_query_next(query, w->txn, 1, &rows)) == KILN_OK) {
        REQUIRE(result.count < ROWS_MAX);
        CHECK(!is_stored || is_identical(rows.values, &values[rows.ids[0] - 1].item));
        if (options.column_count > 0) {
            result.first[result.count] = rows.values[0];
            result.second[result.count] = rows.values[options.column_count - 1];
        }
        result.ids[result.count++] = rows.ids[0];
        if (paged) {
            OK(kiln_query_position(query, &args.after));
            OK(kiln_query_start(query, w->txn, &args));
        }
    }
    STATUS(status, KILN_NOTFOUND);
    kiln_query_free(query);
    return result;
}

static bool
holds(uint32_t op, int order)
{
    const bool truths[] = {[KILN_OP_EQ] = order == 0,
                           [KILN_OP_NE] = order != 0,
                           [KILN_OP_LT] =
                               order<0, [KILN_OP_LE] = order <= 0, [KILN_OP_GT] = order> 0,
                           [KILN_OP_GE] = order >= 0,
                           [KILN_OP_IN] = order == 0};

    return truths[op];
}

/* Record n + 1 has values[n], for each n in `present`.  Index 0: a scan. */
static void
comparisons_check(const struct world *w, kiln_index index, uint64_t present)
{
    const kiln_column column = {.path = {&w->v, 1, 0}};
    kiln_term term = {.path = column.path};
    kiln_query_options options = {.where = &term,
                                  .where_count = 1,
                                  .columns = &column,
                                  .column_count = 1,
                                  .order = &column,
                                  .order_count = 1,
                                  .index = index};

    for (uint32_t i = 0; i < SCALARS * KILN_OP_IN; i++) {
        const kiln_datum parameter = keycode_datum_of(&values[i / KILN_OP_IN].item);
        uint64_t wanted = 0, got = 0;
        struct result result;

        term.op = KILN_OP_EQ + i % KILN_OP_IN;
        options.flags = (index == 0 ? KILN_QUERY_NO_INDEX : 0) | (i % 3 == 0) * KILN_QUERY_PAGED;
        result = query_run(w, options, &parameter, true);
        for (uint32_t n = 0; n < VALUES; n++)
            wanted |= (uint64_t)holds(term.op, values[n].rank - values[i / KILN_OP_IN].rank) << n;
        for (uint32_t r = 0; r < result.count; r++) {
            got ^= UINT64_C(1) << (result.ids[r] - 1);
            CHECK(r == 0 || values[result.ids[r - 1] - 1].rank <= values[result.ids[r] - 1].rank);
        }
        CHECK_MSG(got == (wanted & present), "op %u, value %u", term.op, i / KILN_OP_IN);
    }
}

static void
every_plan_compares_in_one_order_and_returns_the_stored_type(void)
{
    struct world w = world_open(KILN_ANY, 0);
    kiln_index up = index_with(&w, "up", 0, 0), down = index_with(&w, "down", KILN_DESCENDING, 0);
    uint64_t present = 0;

    /* The indexes cover the query at first, then have long texts, and at last whole doubles. */
    for (int round = 0; round < 3; round++) {
        for (uint32_t n = 0; n < VALUES; n++) {
            const kiln_item *item = &values[n].item;
            bool whole = item->type == KILN_DOUBLE && !(floor(item->real) < item->real);

            if (round != (whole ? 2 : item->data.size > 1000))
                continue;
            OK(value_add(&w, n + 1, *item));
            present |= UINT64_C(1) << n;
        }
        world_reopen(&w);
        comparisons_check(&w, 0, present);
        comparisons_check(&w, up, present);
        comparisons_check(&w, down, present);
    }
    world_close(&w);
}

static void
a_covering_index_does_not_turn_a_whole_double_into_an_int(void)
{
    struct world w = world_open(KILN_ANY, 0);
    kiln_index index = index_with(&w, "up", 0, 0);

    OK(value_add(&w, 14, values[13].item));
    OK(value_add(&w, 15, values[14].item));
    comparisons_check(&w, index, UINT64_C(3) << 13);
    world_close(&w);
}

static void
a_unique_index_takes_equal_numbers_for_one(void)
{
    struct world w = world_open(KILN_ANY, 0);

    index_with(&w, "once", 0, KILN_UNIQUE);
    for (uint32_t n = 0; n < VALUES; n++) {
        bool repeats = n > 0 && values[n].rank == values[n - 1].rank;
        kiln_item item = values[n].item;
        kiln_record *record;
        uint64_t other;

        item.field = w.v;
        record = record_of(&item, 1);
        STATUS(kiln_record_check_unique(w.txn, w.things, 0, record, &other),
               repeats ? KILN_EXISTS : KILN_OK);
        kiln_record_free(record);
        OK(value_add(&w, n + 1, item));
        STATUS(kiln_records_flush(w.txn), repeats ? KILN_EXISTS : KILN_OK);
        if (repeats)
            OK(kiln_record_delete(w.txn, w.things, n + 1));
    }
    OK(value_add(&w, 0, (kiln_item){.type = KILN_GROUP})); /* groups never conflict */
    world_close(&w);
}

static void
groups_and_aggregates_keep_types(void)
{
    struct world w = world_open(KILN_ANY, 0);
    const kiln_path path = {&w.v, 1, 0};
    const kiln_column counted[] = {{.path = path}, {.select = KILN_SELECT_COUNT}};
    const kiln_column extremes[] = {{KILN_SELECT_MIN, 0, path}, {KILN_SELECT_MAX, 0, path}};
    const kiln_column sum = {KILN_SELECT_SUM, 0, path};
    const kiln_query_options summing = {.columns = &sum, .column_count = 1};
    struct result result;

    OK(value_add(&w, 101, (kiln_item)INT(-3)));
    OK(value_add(&w, 102, (kiln_item)INT(1)));
    CHECK(is_identical(query_run(&w, summing, NULL, false).first, &(kiln_item)INT(-2)));
    OK(value_add(&w, 103, (kiln_item)REAL(0.5)));
    CHECK(is_identical(query_run(&w, summing, NULL, false).first, &(kiln_item)REAL(-1.5)));
    for (uint64_t id = 101; id <= 103; id++)
        OK(kiln_record_delete(w.txn, w.things, id));
    for (uint32_t n = 0; n < SCALARS; n++)
        OK(value_add(&w, n + 1, values[n].item));
    result = query_run(&w,
                       (kiln_query_options){.columns = counted,
                                            .column_count = 2,
                                            .group = &path,
                                            .group_count = 1,
                                            .order = counted,
                                            .order_count = 1},
                       NULL, false);
    REQUIRE_EQ(result.count, (uint32_t)values[SCALARS - 1].rank);
    for (uint32_t r = 0, n = 0; r < result.count; n += (uint32_t)result.second[r++].integer)
        CHECK(values[n].rank == (int)r + 1 && result.first[r].type == values[n].item.type);
    result =
        query_run(&w, (kiln_query_options){.columns = extremes, .column_count = 2}, NULL, false);
    CHECK(is_identical(result.first, &values[0].item));
    CHECK(is_identical(result.second, &values[SCALARS - 1].item));
    world_close(&w);
}

static uint32_t
matches(const struct world *w, kiln_term term, kiln_item value, kiln_index index)
{
    const kiln_datum parameter = keycode_datum_of(&value);
    const kiln_query_options options = {.where = &term,
                                        .where_count = 1,
                                        .index = index,
                                        .flags = index == 0 ? KILN_QUERY_NO_INDEX : 0};

    return query_run(w, options, &parameter, false).count;
}

static void
transforms_and_text_searches_concern_only_texts(void)
{
    struct world w = world_open(KILN_ANY, 0);
    const kiln_index indexes[] = {
        0, index_with(&w, "plain", 0, 0), index_with(&w, "folded", KILN_FOLD, 0),
        index_with(&w, "words", KILN_WORDS, 0), index_with(&w, "trigrams", KILN_TRIGRAMS, 0)};
    const kiln_path plain = {&w.v, 1, 0}, folded = {&w.v, 1, KILN_FOLD};
    const kiln_item ab = TEXT("AB");
    kiln_index_range prefix = {.size = sizeof(prefix), .prefix = {"", 0}};
    uint64_t count;

    for (uint32_t n = 0; n < VALUES; n++)
        OK(value_add(&w, n + 1, values[n].item));
    for (size_t i = 0; i < sizeof(indexes) / sizeof(indexes[0]); i++) {
        const kiln_term equal = {.op = KILN_OP_EQ, .path = folded};
        const kiln_term begins = {.op = KILN_OP_PREFIX, .path = plain};
        const kiln_term contains = {.op = KILN_OP_CONTAINS, .path = folded};
        const kiln_term words = {.op = KILN_OP_WORDS, .path = plain};

        CHECK_EQ(matches(&w, equal, ab, indexes[i]), 2);
        CHECK_EQ(matches(&w, equal, (kiln_item)INT(1), indexes[i]), 2);
        CHECK_EQ(matches(&w, equal, (kiln_item)BYTES("AB"), indexes[i]), 0);
        CHECK_EQ(matches(&w, begins, (kiln_item)TEXT(""), indexes[i]), 6);
        CHECK_EQ(matches(&w, begins, (kiln_item)BYTES("a"), indexes[i]), 1);
        CHECK_EQ(matches(&w, begins, (kiln_item)INT(1), indexes[i]), 0);
        CHECK_EQ(matches(&w, contains, (kiln_item)TEXT("XXA"), indexes[i]), 1);
        CHECK_EQ(matches(&w, contains, (kiln_item)BYTES("xxa"), indexes[i]), 1);
        CHECK_EQ(matches(&w, words, (kiln_item)TEXT("1"), indexes[i]), 1);
    }
    CHECK_EQ(index_ids(w.txn, indexes[2], &ab, 1).count, 2);
    CHECK_EQ(index_ids(w.txn, indexes[1], &values[27].item, 1).count, 1);
    CHECK_EQ(index_ids(w.txn, indexes[1], &values[13].item, 1).count, 2);
    OK(kiln_index_range_count(w.txn, indexes[1], &prefix, &count));
    CHECK_EQ(count, 6);
    world_close(&w);
}

static void
a_path_leads_only_through_the_groups(void)
{
    struct world w = world_open(KILN_ANY, 0);
    const kiln_field path[] = {w.v, w.v};
    kiln_index_part part = {.field = w.v, .path = path, .path_count = 1};
    kiln_index_options options = {sizeof(options), "inner", w.things, &part, 1, 0};
    const kiln_term equal = {.op = KILN_OP_EQ, .path = {path, 2, 0}};
    const kiln_term within[] = {equal, {.op = KILN_OP_WITHIN, .path = {path, 1, 0}}};
    const kiln_item lookalike = TEXT("\x11x"); /* the bytes of an item v = "x" */
    kiln_item items[] = {lookalike, INT(5), {.type = KILN_GROUP}, TEXT("y")};
    kiln_index index;

    items[3].depth = 1;
    for (size_t i = 0; i < 4; i++)
        items[i].field = w.v;
    OK(kiln_index_define(w.txn, &options, &index));
    OK(items_add(&w, 0, items, 4));
    OK(items_add(&w, 0, items, 1));
    for (int i = 0; i < 2; i++) {
        const kiln_item value = i == 0 ? (kiln_item)TEXT("x") : (kiln_item)TEXT("y");
        const kiln_datum datum = keycode_datum_of(&value);
        const kiln_query_options scoped = {
            .where = within, .where_count = 2, .flags = KILN_QUERY_NO_INDEX};

        CHECK_EQ(matches(&w, equal, value, 0), i);
        CHECK_EQ(matches(&w, equal, value, index), i);
        CHECK_EQ(query_run(&w, scoped, &datum, false).count, i);
    }
    world_close(&w);
}

/* ---- widening -------------------------------------------------------------------------------- */

static kiln_status
widen(const struct world *w, uint32_t flags)
{
    kiln_field field = 0;
    kiln_status status = kiln_container_field_define(w->txn, w->things, "v", KILN_TEXT,
                                                     flags | KILN_FIELD_WIDEN, &field);

    CHECK_EQ(field, status == KILN_OK ? w->v : 0);
    return status;
}

static void
widening_keeps_records_and_rebuilds_indexes(void)
{
    struct world w = world_open(KILN_INT, KILN_FIELD_INFERRED);
    kiln_index index = index_with(&w, "up", 0, 0), later;
    uint8_t position[KILN_INDEX_POSITION_MAX];
    kiln_index_cursor *cursor;
    uint64_t id;
    size_t size;

    for (uint32_t n = 0; n < VALUES; n++)
        STATUS(value_add(&w, n + 1, values[n].item),
               values[n].item.type == KILN_INT ? KILN_OK : KILN_CONSTRAINT);
    later = index_with(&w, "later", KILN_DESCENDING, KILN_BACKGROUND);
    OK(kiln_savepoint(w.txn));
    OK(widen(&w, KILN_FIELD_INFERRED));
    OK(kiln_savepoint_rollback(w.txn));
    STATUS(value_add(&w, 0, (kiln_item)TEXT("a")), KILN_CONSTRAINT);

    OK(kiln_index_cursor_open(w.txn, index, NULL, 0, &cursor));
    OK(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0));
    OK(kiln_index_cursor_position(cursor, position, sizeof(position), &size));
    OK(widen(&w, KILN_FIELD_INFERRED));
    STATUS(kiln_index_cursor_next(cursor, &id, NULL, NULL, 0), KILN_STATE);
    kiln_index_cursor_close(cursor);
    OK(kiln_index_cursor_open(w.txn, index, NULL, 0, &cursor));
    STATUS(kiln_index_cursor_resume(cursor, position, size), KILN_INVALID);
    kiln_index_cursor_close(cursor);

    for (uint32_t n = 0; n < VALUES; n++)
        if (values[n].item.type != KILN_INT)
            OK(value_add(&w, n + 1, values[n].item));
    OK(kiln_txn_commit(w.txn));
    OK(kiln_tasks_wait(w.db, UINT32_MAX));
    w.txn = records_begin(w.db, KILN_WRITE);
    world_reopen(&w);
    comparisons_check(&w, index, (UINT64_C(1) << VALUES) - 1);
    comparisons_check(&w, later, (UINT64_C(1) << VALUES) - 1);
    world_close(&w);
}

static void
a_declared_type_is_widened_only_on_request(void)
{
    struct world w = world_open(KILN_INT, KILN_FIELD_INFERRED);

    OK(value_add(&w, 0, (kiln_item)INT(1)));
    OK(kiln_field_define(w.txn, "v", KILN_INT, &w.v));
    world_reopen(&w);
    STATUS(widen(&w, KILN_FIELD_INFERRED), KILN_EXISTS);
    OK(widen(&w, 0));
    OK(value_add(&w, 0, (kiln_item)TEXT("a")));
    world_close(&w);
}

static void
patches_and_defaults_box_their_values_also_in_a_large_record(void)
{
    static char large[40000];
    struct world w = world_open(KILN_ANY, 0);
    kiln_item items[] = {int_item(w.v, 1), {w.v, KILN_BYTES, .data = {large, sizeof(large)}}};
    const kiln_edit increment = {KILN_EDIT_INCREMENT, .path = &(kiln_step){w.v, 0}, .path_count = 1,
                                 .items = items, .item_count = 1};
    kiln_record *record = record_of(items, 1);
    kiln_field other;
    kiln_item item;

    index_with(&w, "up", 0, 0);
    OK(kiln_container_set_defaults(w.txn, w.things, record));
    OK(kiln_field_define(w.txn, "other", KILN_INT, &other));
    OK(items_add(&w, 1, items, 2));
    OK(items_add(&w, 2, &(kiln_item){.field = other, .type = KILN_INT}, 1));
    OK(kiln_field_drop(w.txn, other));
    world_reopen(&w);
    for (uint64_t id = 1; id <= 2; id++) {
        OK(kiln_record_patch(w.txn, w.things, id, &increment, 1, NULL));
        OK(kiln_record_get(w.txn, w.things, id, record));
        OK(kiln_record_find(record, w.v, 0, &item));
        CHECK(item.type == KILN_INT && item.integer == 2);
        CHECK_EQ(record->stored.in_parts, id == 1);
    }
    kiln_record_free(record);
    world_close(&w);
}

static void
loss_ignore(void *context, const kiln_loss *loss)
{
    (void)context, (void)loss;
}

static ftk_status
step_ignore(void *context, uint64_t bytes)
{
    (void)context, (void)bytes;
    return FTK_OK;
}

static void
a_rescue_without_the_dictionary_keeps_boxed_values(void)
{
    const struct extension_mend_calls calls = {.loss = loss_ignore, .step = step_ignore};
    struct world w = world_open(KILN_ANY, 0);
    kiln_record *record = record_of(NULL, 0);
    kiln_coll rows;
    kiln_item item;

    OK(value_add(&w, 1, (kiln_item)TEXT("a")));
    OK(value_add(&w, 2, (kiln_item)INT(7)));
    world_reopen(&w);
    OK(coll_open_internal(w.txn, DICT_COLLECTION, DICT_COLLECTION_BYTES, 0, &rows));
    OK(extension_coll_drop(w.txn, rows));
    OK(dict_mend(w.txn, &calls));
    world_reopen(&w);
    OK(kiln_record_get(w.txn, w.things, 2, record));
    OK(kiln_record_find(record, w.v, 0, &item));
    CHECK(item.type == KILN_INT && item.integer == 7);
    kiln_record_free(record);
    world_close(&w);
}

/* ---- computed fields ------------------------------------------------------------------------- */

static void
a_computed_field_admits_only_writers_that_compute(void)
{
    struct world w = world_open(KILN_INT, KILN_FIELD_COMPUTED);
    const kiln_edit removal = {KILN_EDIT_REMOVE, .path = &(kiln_step){w.v, 0}, .path_count = 1};
    kiln_record *empty = record_of(NULL, 0);
    kiln_field_info info = {.size = sizeof(info)};
    kiln_container plain;

    OK(kiln_container_define(w.txn, "plain", &plain));
    kiln_txn_exempt(w.txn, true);
    OK(value_add(&w, 1, (kiln_item)INT(1)));
    OK(value_add(&w, 2, (kiln_item)INT(2)));
    OK(kiln_field_rename(w.txn, w.v, "$x1"));
    world_reopen(&w);
    OK(kiln_field_describe(w.txn, w.v, &info));
    CHECK(info.flags == KILN_FIELD_COMPUTED && info.container == w.things);
    OK(kiln_record_add(w.txn, plain, empty, NULL));
    STATUS(kiln_record_add(w.txn, w.things, empty, NULL), KILN_CONSTRAINT);
    CHECK(strstr(kiln_error_last()->text, "'$x1'") && strstr(kiln_error_last()->text, "SQL"));
    STATUS(kiln_record_update(w.txn, w.things, 1, empty), KILN_CONSTRAINT);
    STATUS(kiln_record_upsert(w.txn, w.things, 3, empty, NULL), KILN_CONSTRAINT);
    STATUS(kiln_record_patch(w.txn, w.things, 1, &removal, 1, NULL), KILN_CONSTRAINT);
    OK(kiln_record_delete(w.txn, w.things, 2));
    OK(kiln_field_drop(w.txn, w.v));
    OK(kiln_record_update(w.txn, w.things, 1, empty));
    kiln_record_free(empty);
    world_close(&w);
}

TEST_MAIN("record_any", TEST(every_plan_compares_in_one_order_and_returns_the_stored_type),
          TEST(a_covering_index_does_not_turn_a_whole_double_into_an_int),
          TEST(a_unique_index_takes_equal_numbers_for_one), TEST(groups_and_aggregates_keep_types),
          TEST(transforms_and_text_searches_concern_only_texts),
          TEST(a_path_leads_only_through_the_groups),
          TEST(widening_keeps_records_and_rebuilds_indexes),
          TEST(a_declared_type_is_widened_only_on_request),
          TEST(patches_and_defaults_box_their_values_also_in_a_large_record),
          TEST(a_rescue_without_the_dictionary_keeps_boxed_values),
          TEST(a_computed_field_admits_only_writers_that_compute))
