/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random queries over random databases, compared with the evaluator of query_oracle.h.
 *
 * Each world decides which fields may be missing, repeated or too long for a key, so that the plans
 * that depend on their absence occur too.  The test fails unless every kind of plan has run.
 */
#include <stdio.h>

#include "engine/query/query_internal.h"
#include "tests/support/forced_layers.h"
#include "tests/support/test.h"
#include "tests/unit/engine/query/query_oracle.h"

enum { A = 1, B, D, T, Y, F, W, G, H, PAD = 20, FIELDS };
enum { RECORDS_MAX = 1200, TERMS_MAX = 160, LIST_MAX = 12, TEXT_MAX = 1100, INDEXES_MAX = 5 };

static const kiln_type types[FIELDS] = {
    [A] = KILN_INT,  [B] = KILN_INT,      [D] = KILN_DOUBLE, [T] = KILN_TEXT,  [Y] = KILN_BYTES,
    [F] = KILN_BOOL, [W] = KILN_DATETIME, [G] = KILN_GROUP,  [H] = KILN_GROUP, [PAD] = KILN_BYTES};

#define PATH(...)                                                                                  \
    {                                                                                              \
        (const kiln_field[]){__VA_ARGS__},                                                         \
            sizeof((kiln_field[]){__VA_ARGS__}) / sizeof(kiln_field), 0                            \
    }
/* Values first, then groups, then the id and the padding. */
static const kiln_path paths[] = {PATH(A),    PATH(B), PATH(T),      PATH(D),    PATH(Y),
                                  PATH(F),    PATH(W), PATH(G, A),   PATH(G, T), PATH(G, H, B),
                                  PATH(G, H), PATH(G), {NULL, 0, 0}, PATH(PAD)};
enum { VALUE_PATHS = 10, PATH_ID = 12, PATH_PAD = 13 };

static const char *const plan_words[] = {
    "no record can", "scan ",        "($id range)", "count c", "count index", "backward",
    "index only",    "read records", "ids,",        " in)",    "sorted ids",  "intersection",
    "union of",      "sorted union", "first value", ", group", ", sort",      "sort ties"};
enum { PLAN_WORDS = sizeof(plan_words) / sizeof(plan_words[0]) };

struct row {
    const struct stored **members;
    size_t member_count;
    kiln_datum keys[KEYS_MAX];
    bool seen;
};

static struct {
    struct ftk_random random;
    kiln_db *db;
    kiln_txn *txn;
    bool writes;
    kiln_container container, other;
    kiln_index indexes[INDEXES_MAX];
    uint32_t index_count;
    uint32_t popular[4];                        /* paths that indexes and queries prefer */
    uint32_t missing[FIELDS], repeated[FIELDS]; /* percent */
    uint32_t spread, pad_bytes;
    bool extremes, long_texts;
    struct stored records[RECORDS_MAX];
    uint32_t count;
    uint64_t plans[PLAN_WORDS], spills, group_spills, rows_checked, faults;
} w;

static struct {
    kiln_query_options options;
    kiln_term terms[TERMS_MAX];
    kiln_column columns[COLUMNS_MAX], order[KEYS_MAX];
    kiln_path group[2];
    bool grouped, overflow;
    kiln_datum parameters[TERMS_MAX], lists[TERMS_MAX][LIST_MAX];
    char texts[TERMS_MAX][LIST_MAX][TEXT_MAX];
    uint32_t key_count; /* of `order`, with the ties of a paged query */
    const struct stored *matching[RECORDS_MAX];
    struct row rows[RECORDS_MAX];
    size_t row_count;
    char plan[400];
} q;

static uint32_t
below(uint32_t bound)
{
    return (uint32_t)ftk_random_below(&w.random, bound);
}

static bool
chance(uint32_t percent)
{
    return below(100) < percent;
}

/* ---- values and records ---------------------------------------------------------------------- */

static uint32_t
text_make(uint32_t type, char *text)
{
    static const uint32_t around_limits[] = {236, 319, 490, 998};
    uint32_t size = w.long_texts && chance(40) ? around_limits[below(4)] + below(9) : 0;

    memset(text, 'a', size);
    for (uint32_t more = below(w.spread < 10 ? 3 : 5); more > 0; more--)
        text[size++] = (type == KILN_TEXT ? "abA \001a" : "a\000\001\002\377b")[below(6)];
    return size;
}

static kiln_datum
value_make(uint32_t type, char *text)
{
    static const int64_t integers[] = {INT64_MIN, INT64_MAX, -33, 192, (1LL << 53) + 1, 1LL << 53};
    static const double reals[] = {-0.0, NAN, -NAN, INFINITY, -INFINITY, 0x1p63, 0x1p53, -0x1p63};
    kiln_datum value = {.type = type, .integer = (int64_t)below(w.spread) - 2};
    bool extreme = w.extremes && chance(15);

    if (has_bytes(type)) {
        value.size = text_make(type, text);
        value.data = text;
    } else if (type == KILN_DOUBLE) {
        value.real = extreme ? reals[below(8)] : (double)value.integer / 2;
    } else if (type == KILN_BOOL) {
        value.integer &= 1;
    } else if (type == KILN_DATUM_ID) {
        value.integer = w.count > 0 ? (int64_t)(w.records[below(w.count)].id + below(3) - 1) : 1;
    } else if (extreme) {
        value.integer = integers[below(6)];
    }
    return value;
}

static void
fields_add(kiln_record *record, const kiln_field *fields, uint32_t count)
{
    uint32_t first = below(count);

    for (uint32_t i = 0; i < 2 * count; i++) { /* a repeat comes after the other fields */
        kiln_field field = fields[(first + i) % count];
        char text[TEXT_MAX];
        kiln_datum value;

        if (i < count ? chance(w.missing[field]) : !chance(w.repeated[field]))
            continue;
        value = value_make(types[field], text);
        switch (types[field]) {
        case KILN_TEXT: REQUIRE_OK(kiln_record_text(record, field, text, value.size)); break;
        case KILN_BYTES: REQUIRE_OK(kiln_record_bytes(record, field, text, value.size)); break;
        case KILN_INT: REQUIRE_OK(kiln_record_int(record, field, value.integer)); break;
        case KILN_DOUBLE: REQUIRE_OK(kiln_record_double(record, field, value.real)); break;
        case KILN_BOOL: REQUIRE_OK(kiln_record_bool(record, field, value.integer != 0)); break;
        case KILN_DATETIME: REQUIRE_OK(kiln_record_datetime(record, field, value.integer)); break;
        default:
            REQUIRE_OK(kiln_record_group_begin(record, field));
            fields_add(record, (const kiln_field[]){B, A, T, H} + (field == G), field == G ? 3 : 1);
            REQUIRE_OK(kiln_record_group_end(record));
        }
    }
}

static void
record_make(struct stored *stored)
{
    static const kiln_field top[] = {A, B, D, T, Y, F, W, G};
    static char pad[70000];
    uint32_t pad_bytes = w.pad_bytes > 0 && chance(1) ? below(sizeof(pad)) : w.pad_bytes;
    kiln_walk walk;

    if (stored->record == NULL)
        REQUIRE_OK(kiln_record_new(&stored->record));
    kiln_record_clear(stored->record);
    pad[0] = (char)below(256);
    pad[1] = (char)below(256);
    if (pad_bytes > 0)
        REQUIRE_OK(kiln_record_bytes(stored->record, PAD, pad, pad_bytes));
    fields_add(stored->record, top, sizeof(top) / sizeof(top[0]));
    kiln_walk_begin(&walk, stored->record);
    for (stored->count = 0; kiln_walk_next(&walk, &stored->items[stored->count]) == KILN_OK;)
        stored->count++;
}

static void
record_add(void)
{
    struct stored *stored = &w.records[w.count++];
    uint64_t other_id = 0;

    record_make(stored);
    stored->id =
        w.extremes && chance(2) ? (UINT64_C(1) << 63) + w.count * UINT64_C(1000) + below(900) : 0;
    if (stored->id == 0 ||
        kiln_record_add(w.txn, w.container, stored->record, &stored->id) != KILN_OK) {
        stored->id = 0;
        REQUIRE_OK(kiln_record_add(w.txn, w.container, stored->record, &stored->id));
    }
    if (chance(10))
        REQUIRE_OK(kiln_record_add(w.txn, w.other, stored->record, &other_id));
}

static void
records_change(uint32_t count)
{
    while (count-- > 0 && w.count > 0) {
        struct stored *stored = &w.records[below(w.count)];

        if (chance(30) && w.count < RECORDS_MAX) {
            record_add();
        } else if (chance(60)) {
            record_make(stored);
            REQUIRE_OK(kiln_record_update(w.txn, w.container, stored->id, stored->record));
        } else {
            REQUIRE_OK(kiln_record_delete(w.txn, w.container, stored->id));
            kiln_record_free(stored->record);
            *stored = w.records[--w.count];
            w.records[w.count].record = NULL;
        }
    }
}

/* ---- worlds ---------------------------------------------------------------------------------- */

static const kiln_path *
path_pick(void)
{
    return &paths[chance(80) ? w.popular[below(4)] : below(VALUE_PATHS)];
}

static void
index_add(uint32_t flags)
{
    kiln_index_part parts[3] = {0};
    char name[16];
    kiln_index_options options = {.size = sizeof(options),
                                  .name = name,
                                  .container = chance(15) ? 0 : w.container,
                                  .parts = parts,
                                  .part_count = chance(55) ? 1 : 2 + below(2),
                                  .flags = flags};

    (void)snprintf(name, sizeof(name), "i%u", w.index_count);
    for (uint32_t p = 0; p < options.part_count; p++) {
        const kiln_path *path = path_pick();
        parts[p] = (kiln_index_part){.field = path->fields[path->count - 1],
                                     .path = path->fields,
                                     .path_count = path->count - 1,
                                     .flags = chance(30) ? KILN_DESCENDING : 0};
    }
    REQUIRE_OK(kiln_index_define(w.txn, &options, &w.indexes[w.index_count++]));
}

static void
txn_next(bool writes)
{
    REQUIRE_OK(kiln_txn_commit(w.txn));
    REQUIRE_OK(kiln_txn_begin(w.db, writes ? KILN_WRITE : KILN_READ, &w.txn));
    w.writes = writes;
}

static void
world_open(bool large)
{
    kiln_options options = {.size = sizeof(options),
                            .flags =
                                KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS | KILN_NO_MONITOR};
    uint32_t count = large ? 900 : chance(10) ? below(4) : 60 + below(240);
    bool tidy = chance(40), more;

    REQUIRE_OK(kiln_open(NULL, &options, &w.db));
    REQUIRE_OK(kiln_txn_begin(w.db, KILN_WRITE, &w.txn));
    REQUIRE_OK(kiln_container_define(w.txn, "other", &w.other));
    REQUIRE_OK(kiln_container_define(w.txn, "c", &w.container));
    if (chance(20))
        REQUIRE_OK(kiln_container_keep_versions(w.txn, w.container, 0));
    for (kiln_field field = 1, number; field < FIELDS; field++) {
        char name[8];
        (void)snprintf(name, sizeof(name), "f%u", field);
        REQUIRE_OK(
            kiln_field_define(w.txn, name, types[field] != 0 ? types[field] : KILN_INT, &number));
        w.missing[field] = !tidy && chance(50) ? 20 : 0;
        w.repeated[field] = !tidy && chance(35) ? 25 : 0;
    }
    for (uint32_t i = 0; i < 4; i++)
        w.popular[i] = below(VALUE_PATHS);
    w.spread = chance(50) ? 6 : 40;
    w.extremes = chance(35);
    w.long_texts = chance(30);
    w.pad_bytes = large ? 700 : chance(10) ? 20 : 0;
    w.index_count = w.count = 0;
    index_add(0);
    index_add(0);
    while (w.count < count)
        record_add();
    index_add(0);
    index_add(KILN_BACKGROUND);
    if (count % 4 == 0)
        REQUIRE_OK(kiln_container_compress(w.txn, w.container, KILN_COMPRESS_ON));
    txn_next(false);
    for (more = true; more;)
        REQUIRE_OK(kiln_tasks_step(w.db, 1000, &more));
    txn_next(true);
    index_add(KILN_BACKGROUND); /* it stays unfinished */
    w.writes = true;
}

static void
world_close(void)
{
    kiln_txn_abort(w.txn);
    REQUIRE_OK(kiln_close(w.db));
    for (uint32_t i = 0; i < w.count; i++) {
        kiln_record_free(w.records[i].record);
        w.records[i].record = NULL;
    }
}

/* ---- queries --------------------------------------------------------------------------------- */

static uint32_t
type_of(const kiln_path *path)
{
    return path->count == 0 ? KILN_DATUM_ID : types[path->fields[path->count - 1]];
}

static bool
begins_with(const kiln_path *path, const kiln_path *scope)
{
    return scope == NULL ||
           (path->count >= scope->count &&
            memcmp(path->fields, scope->fields, scope->count * sizeof(kiln_field)) == 0);
}

static void
comparison_add(const kiln_path *path, uint32_t op)
{
    uint32_t type = type_of(path);

    if (op == 0)
        op = chance(40) ? KILN_OP_EQ : 1 + below(KILN_OP_EXISTS);
    if ((op == KILN_OP_WORDS && type != KILN_TEXT) ||
        (op >= KILN_OP_PREFIX && op <= KILN_OP_CONTAINS && !has_bytes(type)))
        op = KILN_OP_LT + below(5);
    q.terms[q.options.where_count] = (kiln_term){.op = type == KILN_GROUP ? KILN_OP_EXISTS : op,
                                                 .parameter = q.options.where_count,
                                                 .path = *path};
    q.options.where_count++;
}

static void
condition_add(uint32_t depth, const kiln_path *scope)
{
    const kiln_path *path = chance(10) ? &paths[below(PATH_PAD)] : path_pick();
    uint32_t kind = depth == 0 || q.options.where_count > 60 ? 0 : below(12);
    kiln_term term = {.op = kind < 8 ? KILN_OP_AND : KILN_OP_OR, .operands = 1 + below(3)};

    while (!begins_with(path, scope))
        path = &paths[below(PATH_ID)];
    if (kind < 3 || (kind == 4 && path->count == 0)) {
        comparison_add(path, 0);
        return;
    }
    if (kind == 6 && chance(40)) { /* a field is missing */
        comparison_add(path, path->count > 0 ? KILN_OP_EXISTS : 0);
        term = (kiln_term){.op = KILN_OP_NOT};
    } else if (kind == 3 || kind == 4) {
        term = (kiln_term){.op = kind == 3 ? KILN_OP_NOT : KILN_OP_WITHIN, .path = *path};
        while (kind == 4 && term.path.count > (scope != NULL ? scope->count : 1) && chance(60))
            term.path.count--;
        condition_add(depth - 1, kind == 4 ? &term.path : scope);
    } else if (kind == 5) { /* a range */
        comparison_add(path, KILN_OP_GT + below(2));
        comparison_add(path, KILN_OP_LT + below(2));
        term.operands = 2;
    } else if (kind == 8 && chance(25)) {
        for (term.operands = 0; term.operands < 18; term.operands++)
            comparison_add(path, KILN_OP_EQ);
    } else {
        for (uint32_t i = 0; i < term.operands; i++)
            condition_add(depth - 1, scope);
    }
    q.terms[q.options.where_count++] = term;
}

static kiln_datum
parameter_make(uint32_t type, char *text)
{
    kiln_datum value;

    if (chance(2))
        return (kiln_datum){0};
    if ((type == KILN_INT || type == KILN_DOUBLE || type == KILN_DATUM_ID) && chance(15))
        type = type == KILN_INT || chance(30) ? KILN_DOUBLE : KILN_INT;
    value = value_make(type, text);
    if (type == KILN_DATUM_ID && value.integer >= 0)
        value.type = KILN_INT;
    return value;
}

static void
parameters_make(void)
{
    for (uint32_t i = 0; i < q.options.where_count; i++) {
        uint32_t type = type_of(&q.terms[i].path), size = chance(85) ? below(4) : below(LIST_MAX);

        if (q.terms[i].op >= KILN_OP_EXISTS)
            continue;
        q.parameters[i] = parameter_make(type, q.texts[i][0]);
        if (q.terms[i].op != KILN_OP_IN || chance(10))
            continue;
        q.parameters[i] = (kiln_datum){.type = KILN_DATUM_LIST, .size = size, .list = q.lists[i]};
        for (uint32_t v = 0; v < size; v++)
            q.lists[i][v] = parameter_make(type, q.texts[i][v]);
    }
}

static kiln_column
column_make(bool orders)
{
    kiln_column column = {.path = chance(20) ? paths[PATH_ID] : *path_pick()};
    uint32_t type = type_of(&column.path);

    if (q.grouped && q.options.group_count > 0 && orders && chance(60)) {
        column.path = q.group[below(q.options.group_count)];
    } else if (q.grouped) {
        column.select = KILN_SELECT_COUNT + (type == KILN_DATUM_ID && chance(80) ? 0 : below(4));
        if (column.select == KILN_SELECT_SUM && type != KILN_INT &&
            (type != KILN_DOUBLE || w.extremes))
            column.select = KILN_SELECT_MAX;
    } else if (!orders) {
        column.select = below(2);
        if (chance(w.pad_bytes > 100 ? 60 : 15))
            column.path = paths[w.pad_bytes > 100 ? PATH_PAD : below(PATH_PAD + 1)];
    }
    column.flags = orders && chance(40) ? KILN_DESCENDING : 0;
    return column;
}

static void
query_make(void)
{
    kiln_query_options *options = &q.options;

    *options = (kiln_query_options){.size = sizeof(*options),
                                    .container = w.container,
                                    .where = q.terms,
                                    .columns = q.columns,
                                    .order = q.order,
                                    .group = q.group,
                                    .temp_dir = test_dir()};
    options->flags = (chance(35) ? KILN_QUERY_PAGED : 0) | (chance(10) ? KILN_QUERY_STABLE : 0) |
                     (chance(3) ? KILN_QUERY_NO_INDEX : 0) | (chance(25) ? KILN_QUERY_FIRST : 0);
    options->index = chance(35) ? w.indexes[below(w.index_count)] : 0;
    options->memory_bytes = chance(60) ? KILN_QUERY_MEMORY_MIN : 0;
    if (chance(8)) { /* a plain count, which an index can often give; it is rare otherwise */
        condition_add(0, NULL);
        q.grouped = true;
        q.key_count = 0;
        q.columns[options->column_count++] =
            (kiln_column){.select = KILN_SELECT_COUNT, .path = paths[PATH_ID]};
        return;
    }
    if (chance(w.pad_bytes > 100 ? 50 : 88))
        condition_add(below(4), NULL);
    q.grouped = chance(35);
    options->group_count = q.grouped && chance(50) ? 1 + below(2) : 0;
    for (uint32_t i = 0; i < options->group_count; i++) {
        q.group[i] = chance(w.pad_bytes > 100 ? 60 : 5) ? paths[PATH_ID + below(2)] : *path_pick();
        q.columns[options->column_count++] = (kiln_column){.path = q.group[i]};
    }
    for (uint32_t more = chance(60) ? q.grouped : 1 + below(3); more > 0; more--)
        q.columns[options->column_count++] = column_make(false);
    for (uint32_t more = chance(q.grouped ? 60 : 35) ? 0
                         : chance(60)                ? 1
                                                     : 2 + below(2);
         more > 0; more--)
        q.order[options->order_count++] = column_make(true);
    q.key_count = options->order_count;
    for (uint32_t i = 0;
         (options->flags & KILN_QUERY_PAGED) != 0 && i < (q.grouped ? options->group_count : 1);
         i++)
        q.order[q.key_count++] = (kiln_column){
            .flags = options->order_count > 0 ? q.order[options->order_count - 1].flags : 0,
            .path = q.grouped ? q.group[i] : paths[PATH_ID]};
}

/* ---- the expected rows ----------------------------------------------------------------------- */

static int
members_order(const void *a, const void *b)
{
    const struct stored *x = *(const struct stored *const *)a,
                        *y = *(const struct stored *const *)b;
    int order = 0;

    for (uint32_t i = 0; i < q.options.group_count && order == 0; i++) {
        kiln_datum x_key = first_of(x, &q.group[i]), y_key = first_of(y, &q.group[i]);
        order = datum_order(&x_key, &y_key);
    }
    return order;
}

static int
rows_order(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    for (uint32_t i = 0; i < q.key_count; i++) {
        int order = datum_order(&x->keys[i], &y->keys[i]);
        if (order != 0)
            return q.order[i].flags != 0 ? -order : order;
    }
    return 0;
}

static void
rows_expect(void)
{
    const struct oracle oracle = {&q.options, q.parameters};
    size_t count = 0;

    for (uint32_t i = 0; i < w.count; i++)
        if (matches(&oracle, &w.records[i]))
            q.matching[count++] = &w.records[i];
    if (q.options.group_count > 0)
        qsort(q.matching, count, sizeof(void *), members_order);
    q.row_count = q.grouped && q.options.group_count == 0;
    q.rows[0] = (struct row){.members = q.matching};
    for (size_t i = 0; i < count; i++) {
        if (!q.grouped || q.row_count == 0 ||
            (i > 0 && members_order(&q.matching[i - 1], &q.matching[i])))
            q.rows[q.row_count++] = (struct row){.members = &q.matching[i]};
        q.rows[q.row_count - 1].member_count++;
    }
    q.overflow = false;
    for (struct row *row = q.rows; row < q.rows + q.row_count; row++) {
        for (uint32_t i = 0; i < q.key_count; i++)
            row->keys[i] = column_of(row->members, row->member_count, &q.order[i], &q.overflow);
        for (uint32_t i = 0; i < q.options.column_count && q.grouped; i++)
            column_of(row->members, row->member_count, &q.columns[i], &q.overflow);
    }
    qsort(q.rows, q.row_count, sizeof(q.rows[0]), rows_order);
}

/* A record's double comes back bit for bit; a group's may be any equal one. */
static bool
same_value(const kiln_datum *got, kiln_datum wanted)
{
    if (wanted.type == KILN_DATUM_ID)
        wanted.type = KILN_INT;
    if (got->type != wanted.type)
        return false;
    return got->type == KILN_DOUBLE && !q.grouped ? got->integer == wanted.integer
                                                  : datum_order(got, &wanted) == 0;
}

static bool
same_columns(const struct row *row, const kiln_datum *got, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++, got++) {
        kiln_datum values[ITEMS_MAX];
        uint32_t size = q.columns[i].select != KILN_SELECT_ALL
                            ? 0
                            : values_of(whole(row->members[0]), &q.columns[i].path, values);

        if (size < 2 && !same_value(got, column_of(row->members, row->member_count, &q.columns[i],
                                                   &q.overflow)))
            return false;
        if (size >= 2 && (got->type != KILN_DATUM_LIST || got->size != size))
            return false;
        for (uint32_t v = 0; size >= 2 && v < size; v++)
            if (!same_value(&got->list[v], values[v]))
                return false;
    }
    return true;
}

/* The row must be one of those that tie with the expected one at its place. */
static void
row_check(size_t place, uint64_t id, const kiln_datum *values)
{
    struct row *row = NULL;

    REQUIRE_MSG(place < q.row_count, "too many rows: %s", q.plan);
    for (size_t i = 0; i < q.row_count && row == NULL; i++) {
        struct row *other = &q.rows[(place + i) % q.row_count];
        if (q.grouped ? id == 0 && same_columns(other, values, q.options.group_count)
                      : other->members[0]->id == id)
            row = other;
    }
    REQUIRE_MSG(row != NULL && !row->seen, "row %zu is wrong or repeated: %s", place, q.plan);
    FTK_ASSERT(row != NULL); /* for the analyzer */
    REQUIRE_MSG(rows_order(row, &q.rows[place]) == 0, "row %zu is out of order: %s", place, q.plan);
    REQUIRE_MSG(same_columns(row, values, q.options.column_count), "values of row %zu: %s", place,
                q.plan);
    row->seen = true;
    w.rows_checked++;
}

/* ---- runs ------------------------------------------------------------------------------------ */

/* Read a run to its end.  Without faults it changes the transaction now and then. */
static kiln_status
run_check(kiln_query *query, const kiln_query_args *args, bool moves, size_t *place_inout)
{
    size_t end = args->limit != 0 && *place_inout + args->limit < q.row_count
                     ? *place_inout + args->limit
                     : q.row_count;
    uint32_t row_max = chance(50) ? 0 : 1 + below(9);
    kiln_status status = kiln_query_start(query, w.txn, args);
    kiln_rows rows = {0};

    if (status == KILN_OK)
        query_invariants_check(query);
    while (status == KILN_OK) {
        bool was_last = rows.last != 0;
        status = kiln_query_next(query, w.txn, row_max, &rows);
        REQUIRE(status != KILN_OK ||
                (!was_last && rows.count > 0 && rows.count - 1 <= row_max - 1));
        if (moves && chance(5))
            txn_next(chance(50));
        for (uint32_t i = 0; i < rows.count; i++)
            row_check((*place_inout)++, rows.ids[i],
                      rows.values + (size_t)i * q.options.column_count);
    }
    if (status != KILN_NOTFOUND)
        return status;
    REQUIRE_MSG(*place_inout >= end && (*place_inout == end || args->offset > end),
                "%zu rows instead of %zu: %s", *place_inout, end, q.plan);
    return KILN_OK;
}

/* Each page is read by a query of its own, whose plan may be another one. */
static void
pages_check(kiln_query *query, kiln_query_args args)
{
    kiln_query *previous = query, *next;
    size_t place = 0, before;

    args.offset = 0;
    args.limit = 1 + below(5) + q.row_count / 6;
    do {
        before = place;
        q.options.index = chance(50) ? w.indexes[below(w.index_count)] : 0;
        REQUIRE_OK(kiln_query_new(w.txn, &q.options, &next));
        REQUIRE_OK(run_check(next, &args, true, &place));
        if (previous != query)
            kiln_query_free(previous);
        REQUIRE_OK(kiln_query_position(next, &args.after));
        previous = next;
    } while (place > before);
    kiln_query_free(previous);
}

static void
seen_clear(void)
{
    for (size_t i = 0; i < q.row_count; i++)
        q.rows[i].seen = false;
}

/* A fault ends the run with its own status, and the query works afterwards. */
static void
fault_check(kiln_query *query, const kiln_query_args *args, bool spills)
{
    enum ftk_fault kind = !spills || chance(50) ? FTK_FAULT_ALLOC
                          : chance(50)          ? FTK_FAULT_WRITE
                                                : FTK_FAULT_READ;
    kiln_query *fresh = NULL;
    size_t place = args->offset;
    kiln_status status;

    seen_clear();
    ftk_fault_arm(kind, 1 + below(spills ? 30 : 12), 1);
    status = chance(50) ? kiln_query_new(w.txn, &q.options, &fresh) : KILN_OK;
    if (status == KILN_OK)
        status = run_check(fresh != NULL ? fresh : query, args, false, &place);
    ftk_fault_disarm();
    REQUIRE_MSG(status == KILN_OK || status == (kind == FTK_FAULT_ALLOC ? KILN_NOMEM : KILN_IO) ||
                    (kind == FTK_FAULT_WRITE && status == KILN_NOSPACE),
                "%s: %s", kiln_error_last()->text, q.plan);
    w.faults += status != KILN_OK;
    seen_clear();
    place = args->offset;
    REQUIRE_OK(run_check(fresh != NULL ? fresh : query, args, false, &place));
    kiln_query_free(fresh);
}

static void
values_check(kiln_query *query)
{
    kiln_query_args args = {.size = sizeof(args),
                            .values = q.parameters,
                            .value_count = q.options.where_count,
                            .limit = chance(40) ? 1 + below(20) : 0,
                            .offset = chance(15) ? below(10) : 0};
    kiln_query_stat stat = {.size = sizeof(stat)};
    kiln_plan plan = {.size = sizeof(plan)};
    size_t place = args.offset;
    kiln_status status;

    parameters_make();
    rows_expect();
    REQUIRE_OK(kiln_query_plan(query, w.txn, &args, &plan));
    query_invariants_check(query);
    REQUIRE(plan.rows >= 0 && plan.cost >= 0);
    REQUIRE((plan.flags & KILN_PLAN_ONE_ROW) == 0 || q.row_count <= 1);
    (void)snprintf(q.plan, sizeof(q.plan), "%s", plan.text);
    for (uint32_t i = 0; i < PLAN_WORDS; i++)
        w.plans[i] += strstr(q.plan, plan_words[i]) != NULL;
    if (q.overflow) { /* a limit may end the run before that group */
        args.limit = args.offset = 0;
        REQUIRE_OK(kiln_query_start(query, w.txn, &args));
        while ((status = kiln_query_next(query, w.txn, 0, &(kiln_rows){0})) == KILN_OK)
            continue;
        REQUIRE_STATUS(status, KILN_TOOBIG);
        return;
    }
    REQUIRE_OK(run_check(query, &args, true, &place));
    REQUIRE_OK(kiln_query_stat_get(query, &stat));
    w.spills += stat.bytes_spilled > 0 && !q.grouped;
    w.group_spills += stat.bytes_spilled > 0 && q.grouped;
    seen_clear();
    if ((q.options.flags & KILN_QUERY_PAGED) != 0)
        pages_check(query, args);
    if (chance(stat.bytes_spilled > 0 ? 70 : 15))
        fault_check(query, &args, stat.bytes_spilled > 0);
}

/* Runs that follow each other may repeat a plan, which kiln_query_plan prevents. */
static void
repeats_check(kiln_query *query)
{
    kiln_query_args args = {
        .size = sizeof(args), .values = q.parameters, .value_count = q.options.where_count};

    (void)snprintf(q.plan, sizeof(q.plan), "not planned");
    for (uint32_t i = 0; i < 4; i++) {
        size_t place = 0;

        if (w.writes && chance(30))
            records_change(1 + below(5));
        parameters_make();
        rows_expect();
        if (q.overflow)
            return;
        REQUIRE_OK(run_check(query, &args, true, &place));
        seen_clear();
    }
}

static void
query_check(void)
{
    kiln_plan plan = {.size = sizeof(plan)};
    kiln_query *query;

    query_make();
    REQUIRE_OK(kiln_query_new(w.txn, &q.options, &query));
    if (chance(20))
        REQUIRE_OK(kiln_query_plan(query, w.txn, NULL, &plan));
    do {
        if (w.writes && chance(20))
            records_change(1 + below(5));
        values_check(query);
    } while (q.options.where_count > 0 && chance(45));
    if (query->repeat.range.index != NULL || query->favourite != NULL)
        repeats_check(query);
    kiln_query_free(query);
}

static bool
lacks_a_plan(void)
{
    for (uint32_t i = 0; i < PLAN_WORDS; i++)
        if (w.plans[i] == 0)
            return true;
    return false;
}

/* Some plans are rare, so a full run continues for a while until it has seen them all. */
static void
queries_agree_with_brute_force(void)
{
    uint64_t worlds = test_rounds(getenv("KILN_TEST_LONG") != NULL ? 2000 : 40);

    w.random = test_random();
    for (uint64_t world = 0; world < worlds || (worlds >= 40 && world < 400 && lacks_a_plan());
         world++) {
        bool large = world % 20 == 3;

        (void)test_layers_choose(world + world / 20, test_seed());
        world_open(large);
        for (uint32_t i = 0; i < (large ? 40 : 80); i++) {
            if (chance(10))
                txn_next(chance(50));
            if (i == 60 && w.writes) /* a field begins to repeat */
                w.repeated[paths[w.popular[0]].fields[0]] = 50;
            query_check();
        }
        world_close();
    }
    for (uint32_t i = 0; i < PLAN_WORDS && worlds >= 40; i++)
        CHECK_MSG(w.plans[i] > 0, "no plan had '%s'", plan_words[i]);
    CHECK(worlds < 40 || (w.spills > 0 && w.group_spills > 0 && w.faults > 0));
    CHECK(w.rows_checked > 0);
}

TEST_MAIN("query_model", TEST(queries_agree_with_brute_force))
