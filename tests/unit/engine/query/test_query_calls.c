/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of kiln_query.h, case by case: plans, errors, limits, lifetimes and cancellation. */
#include <math.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/query/query_internal.h"
#include "tests/support/test.h"

enum { SERIAL = 1, TENS, SKEWED, NAME, RECORDS = 10000 };

static const kiln_field fields[] = {0, SERIAL, TENS, SKEWED, NAME};
static kiln_db *db;
static kiln_txn *txn;
static kiln_container container;
static kiln_index indexes[NAME];
static kiln_record *record;

static kiln_path
path(kiln_field field)
{
    return (kiln_path){&fields[field], field != 0, 0};
}

static kiln_term
compare(kiln_field field, uint32_t op, uint32_t parameter)
{
    return (kiln_term){.op = op, .parameter = parameter, .path = path(field)};
}

static kiln_datum
integer(int64_t value)
{
    return (kiln_datum){.type = KILN_INT, .integer = value};
}

static void
record_fill(int64_t serial)
{
    kiln_record_clear(record);
    REQUIRE_OK(kiln_record_int(record, SERIAL, serial));
    REQUIRE_OK(kiln_record_int(record, TENS, serial % 10));
    REQUIRE_OK(kiln_record_int(record, SKEWED, serial % 1000 == 0 ? serial : -1));
}

/* Record n has serial n.  `serial` has a unique index, and `tens` and `skewed` plain ones. */
static void
database_open(int64_t count)
{
    static const char *const names[] = {"", "serial", "tens", "skewed", "name"};
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE | KILN_MEMORY};

    REQUIRE_OK(kiln_open(NULL, &options, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_container_define(txn, "things", &container));
    REQUIRE_OK(kiln_record_new(&record));
    for (kiln_field field = SERIAL, number; field <= NAME; field++) {
        kiln_index_options index = {.size = sizeof(index),
                                    .name = names[field],
                                    .container = container,
                                    .parts = &(kiln_index_part){.field = field},
                                    .part_count = 1,
                                    .flags = field == SERIAL ? KILN_UNIQUE : 0};
        REQUIRE_OK(
            kiln_field_define(txn, names[field], field == NAME ? KILN_TEXT : KILN_INT, &number));
        if (field != NAME)
            REQUIRE_OK(kiln_index_define(txn, &index, &indexes[field]));
    }
    for (int64_t serial = 1; serial <= count; serial++) {
        record_fill(serial);
        REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    }
}

static void
database_close(void)
{
    kiln_record_free(record);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_close(db));
}

static kiln_status
compile(kiln_query_options options, kiln_query **query_out)
{
    options.size = sizeof(options);
    options.container = container;
    return kiln_query_new(txn, &options, query_out);
}

static kiln_query_args
args_of(const kiln_datum *values, uint32_t count)
{
    return (kiln_query_args){
        .size = sizeof(kiln_query_args), .values = values, .value_count = count};
}

/* The rest of a run: its status, and the number of rows. */
static kiln_status
drain(kiln_query *query, uint64_t *count_out)
{
    kiln_status status;
    kiln_rows rows;

    for (*count_out = 0; (status = kiln_query_next(query, txn, 0, &rows)) == KILN_OK;)
        *count_out += rows.count;
    return status == KILN_NOTFOUND ? KILN_OK : status;
}

static kiln_query_stat
run(kiln_query *query, kiln_query_args args, const char *plan_text, uint64_t rows)
{
    kiln_query_stat stat = {.size = sizeof(stat)};
    kiln_plan plan = {.size = sizeof(plan)};
    uint64_t count;

    REQUIRE_OK(kiln_query_plan(query, txn, &args, &plan));
    CHECK_STR(plan.text, plan_text);
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(drain(query, &count));
    CHECK_EQ(count, rows);
    REQUIRE_OK(kiln_query_stat_get(query, &stat));
    return stat;
}

/* The rows that the planner expects without indexes. */
static double
rows_expected(const kiln_term *terms, uint32_t term_count, const kiln_datum *values)
{
    const kiln_query_args args = args_of(values, 2);
    kiln_plan plan = {.size = sizeof(plan)};
    kiln_query *query;

    REQUIRE_OK(compile((kiln_query_options){.flags = KILN_QUERY_NO_INDEX,
                                            .where = terms,
                                            .where_count = term_count},
                       &query));
    REQUIRE_OK(kiln_query_plan(query, txn, &args, &plan));
    kiln_query_free(query);
    return plan.rows;
}

static void
estimates_come_from_a_sample(void)
{
    const kiln_term common = compare(SKEWED, KILN_OP_EQ, 0), tenth = compare(TENS, KILN_OP_EQ, 0);
    const kiln_term single = compare(SERIAL, KILN_OP_EQ, 0);
    const kiln_term both[] = {
        tenth, compare(SERIAL, KILN_OP_LT, 1), {.op = KILN_OP_AND, .operands = 2}};
    const kiln_datum unknown = {.type = KILN_ANY};
    uint64_t id;

    database_open(RECORDS);
    CHECK(rows_expected(&common, 1, (kiln_datum[]){integer(-1), {0}}) > 0.9 * RECORDS);
    CHECK(rows_expected(&common, 1, (kiln_datum[]){integer(5000), {0}}) < 0.005 * RECORDS);
    CHECK(fabs(rows_expected(&tenth, 1, NULL) - 0.1 * RECORDS) < 0.04 * RECORDS);
    CHECK(rows_expected(&single, 1, NULL) < 2);
    CHECK(fabs(rows_expected(both, 3, (kiln_datum[]){unknown, integer(RECORDS * 3 / 4)}) -
               0.075 * RECORDS) < 0.04 * RECORDS);
    for (id = 1; id <= RECORDS / 2; id++) { /* what was remembered no longer holds */
        record_fill((int64_t)(RECORDS + id) * 1000);
        REQUIRE_OK(kiln_record_update(txn, container, id, record));
    }
    CHECK(rows_expected(&common, 1, (kiln_datum[]){integer(-1), {0}}) < 0.7 * RECORDS);
    database_close();
}

static uint64_t
rows_found(kiln_query *query, kiln_datum value)
{
    const kiln_query_args args = args_of(&value, 1);
    uint64_t count;

    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(drain(query, &count));
    return count;
}

static void
a_repeated_lookup_follows_its_values_and_the_data(void)
{
    const kiln_column tens = {.path = path(TENS)};
    const kiln_term term = compare(SERIAL, KILN_OP_EQ, 0);
    kiln_query *query;

    database_open(100);
    REQUIRE_OK(compile(
        (kiln_query_options){.where = &term, .where_count = 1, .columns = &tens, .column_count = 1},
        &query));
    CHECK_EQ(rows_found(query, integer(7)), 1);
    CHECK(query->repeat.range.index != NULL);
    CHECK_EQ(rows_found(query, integer(8)), 1);
    CHECK_EQ(query->stat.entries_read, 0);
    CHECK_EQ(rows_found(query, integer(500)), 0);
    CHECK_EQ(rows_found(query, (kiln_datum){.type = KILN_DOUBLE, .real = 8.5}), 0);
    CHECK_EQ(rows_found(query, (kiln_datum){0}), 0);
    CHECK_EQ(rows_found(query, integer(8)), 1);
    for (int64_t serial = 500; serial > 0; serial -= 492) { /* a writer may have a key twice */
        record_fill(serial);
        REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
        CHECK_EQ(rows_found(query, integer(serial)), serial == 8 ? 2 : 1);
    }
    kiln_query_free(query);
    REQUIRE_OK(compile((kiln_query_options){.where = &term, .where_count = 1}, &query));
    CHECK_EQ(rows_found(query, integer(7)), 1); /* from the index alone */
    CHECK_EQ(rows_found(query, (kiln_datum){0}), 0);
    kiln_query_free(query);
    database_close();
}

static void
the_plan_follows_the_values(void)
{
    const kiln_column name = {.path = path(NAME)}, serial = {.path = path(SERIAL)};
    kiln_term terms[] = {compare(SKEWED, KILN_OP_EQ, 0),
                         compare(SERIAL, KILN_OP_LE, 1),
                         {.op = KILN_OP_AND, .operands = 2}};
    kiln_query_options options = {
        .where = terms, .where_count = 3, .columns = &name, .column_count = 1};
    kiln_plan plan = {.size = sizeof(plan)};
    kiln_query_args args = args_of(NULL, 0);
    kiln_query *query;

    database_open(RECORDS);
    REQUIRE_OK(compile(options, &query));
    CHECK_EQ(run(query, args_of((kiln_datum[]){integer(3000), integer(9000)}, 2),
                 "index skewed (skewed =), read records, filter", 1)
                 .records_read,
             1);
    CHECK_EQ(run(query, args_of((kiln_datum[]){integer(-1), integer(2)}, 2),
                 "index serial (serial range), read records, filter", 2)
                 .records_read,
             2);
    run(query, args_of((kiln_datum[]){integer(-1), integer(9000)}, 2), "scan things, filter", 8991);
    kiln_query_free(query);

    terms[0] = compare(TENS, KILN_OP_EQ, 0);
    REQUIRE_OK(compile((kiln_query_options){.where = terms, .where_count = 1}, &query));
    REQUIRE_OK(kiln_query_plan(query, txn, NULL, &plan));
    CHECK(plan.rows > RECORDS / 20.0 && plan.rows < RECORDS / 5.0);
    CHECK_EQ(plan.flags, KILN_PLAN_INDEX_ONLY);
    CHECK_EQ(plan.index, indexes[TENS]);
    kiln_query_free(query);

    REQUIRE_OK(compile(
        (kiln_query_options){
            .order = &serial, .order_count = 1, .columns = &name, .column_count = 1},
        &query));
    args.limit = 20;
    CHECK_EQ(run(query, args, "index serial, read records", 20).entries_read, 20);
    kiln_query_free(query);
    database_close();
}

/* A count may use the entries only while each record has one. */
static void
traits_follow_the_records(void)
{
    const char *const counted = "count index tens (tens range)";
    const char *const collected = "scan things, filter, aggregate";
    const kiln_term term = compare(TENS, KILN_OP_GE, 0);
    const kiln_column count = {.select = KILN_SELECT_COUNT};
    const kiln_datum zero = integer(0);
    struct records_txn *state;
    kiln_query *query;

    database_open(1000);
    REQUIRE_OK(compile(
        (kiln_query_options){
            .where = &term, .where_count = 1, .columns = &count, .column_count = 1},
        &query));
    for (int round = 0; round < 2;
         round++) { /* the second shows that no cache outlives a rollback */
        run(query, args_of(&zero, 1), counted, 1);
        REQUIRE_OK(kiln_savepoint(txn));
        record_fill(7);
        REQUIRE_OK(kiln_record_int(record, TENS, 7)); /* no entry changes */
        REQUIRE_OK(kiln_record_update(txn, container, 7, record));
        run(query, args_of(&zero, 1), collected, 1);
        REQUIRE_OK(kiln_savepoint_rollback(txn));
    }
    REQUIRE_OK(records_enter(txn, &state)); /* as an index of an earlier data format */
    REQUIRE_OK(index_traits_drop(state, indexes[TENS]));
    run(query, args_of(&zero, 1), collected, 1);
    REQUIRE_OK(kiln_index_drop(txn, indexes[TENS]));
    kiln_query_free(query);
    database_close();
}

static void
finding_keep(void *text, const char *finding)
{
    (void)snprintf(text, 256, "%s", finding);
}

/* Three names have the same key in the index, so only their records tell them apart. */
static void
a_text_longer_than_a_key_is_compared_whole(void)
{
    static const uint32_t ops[] = {KILN_OP_EQ, KILN_OP_LT, KILN_OP_GT};
    char name[2000];
    const kiln_datum middle = {.type = KILN_TEXT, .size = sizeof(name), .data = name};
    kiln_index_options index = {.size = sizeof(index),
                                .name = "name",
                                .parts = &(kiln_index_part){.field = NAME},
                                .part_count = 1};

    database_open(RECORDS);
    index.container = container;
    REQUIRE_OK(kiln_index_define(txn, &index, &(kiln_index){0}));
    memset(name, 'a', sizeof(name));
    for (int i = 0; i < 3; i++) {
        name[sizeof(name) - 1] = "acb"[i];
        record_fill(RECORDS + 1 + i);
        REQUIRE_OK(kiln_record_text(record, NAME, name, sizeof(name)));
        REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    }
    for (size_t i = 0; i < sizeof(ops) / sizeof(ops[0]); i++) {
        kiln_term term = compare(NAME, ops[i], 0);
        kiln_query *query;

        REQUIRE_OK(compile((kiln_query_options){.where = &term, .where_count = 1}, &query));
        run(query, args_of(&middle, 1),
            ops[i] == KILN_OP_EQ ? "index name (name =), read records, filter"
                                 : "index name (name range), read records, filter",
            1);
        kiln_query_free(query);
    }
    database_close();
}

static void
the_check_finds_a_missing_trait(void)
{
    char finding[256] = "";
    kiln_check_options check = {.size = sizeof(check), .finding = finding_keep, .context = finding};
    struct records_txn *state;

    database_open(10);
    record_fill(11);
    REQUIRE_OK(kiln_record_int(record, TENS, 1)); /* the same entry again */
    REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STATUS(kiln_check(db, &check), KILN_OK);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(records_enter_write(txn, &state));
    REQUIRE_OK(index_traits_create(state, indexes[TENS]));
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_STATUS(kiln_check(db, &check), KILN_CORRUPT);
    CHECK_HAS(finding, "index 'tens': its traits omit that record 11 has a repeated value");
    txn = NULL;
    database_close();
}

/* The heads of split records are small, so one leaf has them all. */
static void
large_records_come_in_small_batches(void)
{
    static char text[300 << 10];
    const kiln_column name = {.path = path(NAME)};
    uint64_t next = 1;
    kiln_query *query;
    kiln_rows rows;

    database_open(RECORDS);
    memset(text, 'a', sizeof(text));
    for (int64_t serial = RECORDS / 2; serial < RECORDS / 2 + 12; serial++) {
        record_fill(serial);
        REQUIRE_OK(kiln_record_text(record, NAME, text, sizeof(text)));
        REQUIRE_OK(kiln_record_update(txn, container, (uint64_t)serial, record));
    }
    REQUIRE_OK(kiln_txn_commit(txn));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(compile((kiln_query_options){.columns = &name, .column_count = 1}, &query));
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    while (next <= RECORDS + 1 && kiln_query_next(query, txn, 0, &rows) == KILN_OK) {
        size_t bytes = 0;
        for (uint32_t i = 0; i < rows.count; i++) {
            CHECK_EQ(rows.ids[i], next++);
            bytes += rows.values[i].size;
        }
        CHECK(bytes <= sizeof(text));
    }
    CHECK_EQ(next, RECORDS + 1);
    kiln_query_free(query);
    database_close();
}

static void
ids_beyond_the_budget_become_a_scan(void)
{
    const kiln_term term = compare(TENS, KILN_OP_LT, 0);
    const kiln_datum five = integer(5);
    kiln_query *query;

    database_open(RECORDS);
    record_fill(RECORDS + 1);
    REQUIRE_OK(kiln_record_int(record, TENS, 2));
    REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    REQUIRE_OK(compile((kiln_query_options){.where = &term,
                                            .where_count = 1,
                                            .index = indexes[TENS],
                                            .memory_bytes = KILN_QUERY_MEMORY_MIN},
                       &query));
    CHECK_EQ(run(query, args_of(&five, 1), "sorted ids of index tens (tens range), index only",
                 RECORDS / 2 + 1)
                 .records_read,
             RECORDS + 1);
    kiln_query_free(query);
    database_close();
}

static void
refused(kiln_query_options options, kiln_status status, const char *words)
{
    kiln_query *query;

    CHECK_STATUS(compile(options, &query), status);
    CHECK(query == NULL);
    CHECK_HAS(kiln_txn_error(txn)->text, words);
}

static void
bad_queries_are_refused(void)
{
    static kiln_term terms[KILN_QUERY_TERMS_MAX + 1];
    kiln_query_options options = {.where = terms, .where_count = 1};
    kiln_column columns[] = {{KILN_SELECT_SUM, 0, path(NAME)}, {.path = path(TENS)}};
    kiln_container other;
    kiln_field field = 99;

    database_open(0);
    terms[0] = compare(TENS, KILN_OP_PREFIX, 0);
    refused(options, KILN_INVALID, "PREFIX needs a text or bytes, but 'tens' is of type int");
    terms[0] = (kiln_term){.op = KILN_OP_EXISTS, .path = {&field, 1, 0}};
    refused(options, KILN_NOTFOUND, "no field 99");
    REQUIRE_OK(kiln_container_define(txn, "other", &other));
    REQUIRE_OK(kiln_container_field_define(txn, other, "tens", KILN_TEXT, 0, &field));
    refused(options, KILN_CONSTRAINT, "local to container 'other'");
    terms[0] = (kiln_term){.op = KILN_OP_EXISTS, .path = {&fields[TENS], 2, 0}};
    refused(options, KILN_INVALID, "below field 'tens'");
    terms[0] = (kiln_term){.op = KILN_OP_AND, .operands = UINT32_MAX};
    refused(options, KILN_INVALID, "but has 0");
    terms[0].op = 20;
    refused(options, KILN_INVALID, "unknown operation 20");
    terms[0] = terms[1] = compare(TENS, KILN_OP_EQ, 0);
    options.where_count = 2;
    refused(options, KILN_INVALID, "uncombined");
    terms[1] = compare(NAME, KILN_OP_WITHIN, 0);
    refused(options, KILN_INVALID, "outside");
    for (uint32_t i = 1; i <= KILN_QUERY_TERMS_MAX; i++)
        terms[i].op = KILN_OP_NOT;
    options.where_count = KILN_QUERY_DEPTH_MAX + 2;
    refused(options, KILN_TOOBIG, "the limit is 64 levels");
    options.where_count = KILN_QUERY_TERMS_MAX + 1;
    refused(options, KILN_TOOBIG, "4097 terms");
    options = (kiln_query_options){.columns = columns, .column_count = 2};
    refused(options, KILN_INVALID, "SUM needs an int or a double, but 'name' is of type text");
    columns[0].select = KILN_SELECT_COUNT;
    refused(options, KILN_INVALID, "'tens' must be a group key or an aggregate");
    database_close();
}

static void
start_refused(kiln_query *query, kiln_query_args args, kiln_status status, const char *words)
{
    CHECK_STATUS(kiln_query_start(query, txn, &args), status);
    CHECK_HAS(kiln_error_last()->text, words);
    CHECK_STATUS(kiln_query_next(query, txn, 0, &(kiln_rows){0}), KILN_STATE);
}

static void
bad_arguments_are_refused(void)
{
    const kiln_term term = compare(TENS, KILN_OP_IN, 0);
    const kiln_column order = {.path = path(TENS)};
    kiln_query_options options = {.where = &term, .where_count = 1, .flags = KILN_QUERY_PAGED};
    kiln_datum value = {.type = KILN_TEXT, .size = 1, .data = "1"};
    kiln_query_args args = args_of(&value, 1);
    kiln_query *query, *ordered;
    uint8_t bytes[32];

    database_open(100);
    REQUIRE_OK(compile(options, &query));
    start_refused(query, args, KILN_INVALID,
                  "'tens' is of type int, but parameter 0 is of type text");
    start_refused(query, args_of(NULL, 0), KILN_INVALID, "1 parameters, but 0");
    value = (kiln_datum){.type = KILN_DATUM_LIST, .size = KILN_QUERY_LIST_MAX + 1, .list = &value};
    start_refused(query, args, KILN_TOOBIG, "1048576 values");
    value = integer(1);
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(kiln_query_next(query, txn, 3, &(kiln_rows){0}));
    REQUIRE_OK(kiln_query_position(query, &args.after));
    args.after.data = memcpy(bytes, args.after.data, args.after.size);
    run(query, args, "index tens (tens =), index only", 7);
    options.order = &order;
    options.order_count = 1;
    REQUIRE_OK(compile(options, &ordered));
    start_refused(ordered, args, KILN_INVALID, "another container or order");
    bytes[args.after.size - 1] ^= 1;
    start_refused(query, args, KILN_INVALID, "damaged");
    kiln_query_free(ordered);
    kiln_query_free(query);
    database_close();
}

static int
progress_count(void *context, const kiln_query_stat *stat)
{
    int *calls_left = context;

    CHECK(stat->records_read > 0 && stat->records_read <= stat->reads_expected);
    return --*calls_left == 0;
}

static void
runs_are_canceled_and_spills_fail_cleanly(void)
{
    const kiln_column order = {.path = path(NAME)};
    int calls_left = 2;
    kiln_query_options options = {.order = &order,
                                  .order_count = 1,
                                  .progress = progress_count,
                                  .progress_context = &calls_left};
    kiln_query *query;
    uint64_t count;

    database_open(RECORDS);
    REQUIRE_OK(compile(options, &query));
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    CHECK_STATUS(drain(query, &count), KILN_CANCELED);
    CHECK_EQ(count + calls_left, 0);
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    REQUIRE_OK(kiln_query_next(query, txn, 1, &(kiln_rows){0}));
    kiln_query_cancel(query);
    CHECK_STATUS(drain(query, &count), KILN_CANCELED);
    CHECK_EQ(run(query, args_of(NULL, 0), "scan things, sort", RECORDS).bytes_spilled, 0);
    kiln_query_free(query);

    options.memory_bytes = KILN_QUERY_MEMORY_MIN;
    options.temp_dir = test_path("spill");
    REQUIRE_OK(compile(options, &query));
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    CHECK_STATUS(drain(query, &count), KILN_IO);
    CHECK_HAS(kiln_error_last()->text, "cannot create a temporary file in");
    REQUIRE_EQ(mkdir(options.temp_dir, 0700), 0);
    CHECK(run(query, args_of(NULL, 0), "scan things, sort", RECORDS).bytes_spilled > 0);
    CHECK_EQ(rmdir(options.temp_dir), 0); /* it is empty */
    kiln_query_free(query);
    database_close();
}

/* Each returned record gets a serial beyond all others, and the one after it is deleted. */
static uint64_t
rows_while_writing(kiln_query_options options)
{
    uint64_t count = 0, serial = 1000;
    kiln_query *query;
    kiln_rows rows;

    REQUIRE_OK(compile(options, &query));
    REQUIRE_OK(kiln_savepoint(txn));
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    while (count < 2000 && kiln_query_next(query, txn, 1, &rows) == KILN_OK) {
        count++;
        record_fill((int64_t)++serial);
        REQUIRE_OK(kiln_record_update(txn, container, rows.ids[0], record));
        REQUIRE_OK(kiln_savepoint(txn));
        (void)kiln_record_delete(txn, container, rows.ids[0] + 1);
        REQUIRE_OK(kiln_savepoint_rollback(txn));
    }
    REQUIRE_OK(kiln_savepoint_rollback(txn));
    kiln_query_free(query);
    return count;
}

static void
runs_survive_writes(void)
{
    const kiln_column order = {.path = path(SERIAL)};
    kiln_query_options options = {.order = &order, .order_count = 1, .flags = KILN_QUERY_STABLE};

    database_open(300);
    options.index = indexes[SERIAL];
    CHECK_EQ(rows_while_writing(options), 300);
    options.flags = 0;
    CHECK(rows_while_writing(options) > 300); /* which is why the flag exists */
    CHECK_EQ(rows_while_writing((kiln_query_options){.flags = KILN_QUERY_NO_INDEX}), 300);
    database_close();
}

/* The index yields the second value of a record, but a column is its first one. */
static void
a_run_reads_records_once_a_field_repeats(void)
{
    const kiln_term term = compare(SERIAL, KILN_OP_GE, 0);
    const kiln_column serial = {.path = path(SERIAL)};
    const kiln_datum least = integer(500);
    const kiln_query_args args = args_of(&least, 1);
    kiln_query *query;
    kiln_rows rows;
    int64_t value = 0;

    database_open(1000);
    REQUIRE_OK(compile((kiln_query_options){.where = &term,
                                            .where_count = 1,
                                            .columns = &serial,
                                            .column_count = 1,
                                            .index = indexes[SERIAL]},
                       &query));
    run(query, args, "index serial (serial range), index only", 501);
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(kiln_query_next(query, txn, 1, &rows));
    record_fill(7);
    REQUIRE_OK(kiln_record_int(record, SERIAL, 5000));
    REQUIRE_OK(kiln_record_update(txn, container, 7, record));
    while (kiln_query_next(query, txn, 1, &rows) == KILN_OK)
        if (rows.ids[0] == 7)
            value = rows.values[0].integer;
    CHECK_EQ(value, 7);
    kiln_query_free(query);
    database_close();
}

/* The key of -0.0 is that of 0.0. */
static void
an_altered_value_comes_from_its_record(void)
{
    kiln_index_part part = {0};
    kiln_index_options index = {
        .size = sizeof(index), .name = "real", .parts = &part, .part_count = 1};
    const kiln_column real = {.path = {&part.field, 1, 0}};
    kiln_query_options options = {.columns = &real, .column_count = 1};
    kiln_query *query;
    kiln_rows rows;

    database_open(0);
    index.container = container;
    REQUIRE_OK(kiln_field_define(txn, "real", KILN_DOUBLE, &part.field));
    REQUIRE_OK(kiln_index_define(txn, &index, &options.index));
    REQUIRE_OK(kiln_record_double(record, part.field, -0.0));
    REQUIRE_OK(kiln_record_add(txn, container, record, &(uint64_t){0}));
    REQUIRE_OK(compile(options, &query));
    run(query, args_of(NULL, 0), "index real, read records", 1);
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    REQUIRE_OK(kiln_query_next(query, txn, 0, &rows));
    CHECK(signbit(rows.values[0].real));
    kiln_query_free(query);
    database_close();
}

static void
an_id_without_a_record_gives_no_row(void)
{
    const kiln_term term = compare(0, KILN_OP_IN, 0);
    const kiln_datum ids[] = {integer(5), integer(6), integer(5000)};
    const kiln_datum list = {.type = KILN_DATUM_LIST, .size = 3, .list = ids};
    kiln_query *query;

    database_open(1000);
    REQUIRE_OK(kiln_record_delete(txn, container, 6));
    REQUIRE_OK(compile((kiln_query_options){.where = &term, .where_count = 1}, &query));
    run(query, args_of(&list, 1), "ids, read records", 1);
    kiln_query_free(query);
    database_close();
}

static void
an_unfinished_index_is_not_used(void)
{
    const kiln_term term = compare(TENS, KILN_OP_EQ, 0);
    const kiln_datum three = integer(3);
    kiln_index_options index = {.size = sizeof(index),
                                .name = "later",
                                .parts = &(kiln_index_part){.field = TENS},
                                .part_count = 1,
                                .flags = KILN_BACKGROUND};
    kiln_query *query;

    database_open(1000);
    index.container = container;
    REQUIRE_OK(kiln_index_drop(txn, indexes[TENS]));
    REQUIRE_OK(kiln_index_define(txn, &index, &indexes[TENS]));
    REQUIRE_OK(compile((kiln_query_options){.where = &term, .where_count = 1}, &query));
    run(query, args_of(&three, 1), "scan things, filter", 100);
    kiln_query_free(query);
    database_close();
}

static void
groups_beyond_the_budget_are_spilled(void)
{
    const kiln_path serial = path(SERIAL);
    const kiln_column count = {.select = KILN_SELECT_COUNT};
    kiln_query *query;

    database_open(RECORDS);
    REQUIRE_OK(compile((kiln_query_options){.group = &serial,
                                            .group_count = 1,
                                            .columns = &count,
                                            .column_count = 1,
                                            .flags = KILN_QUERY_NO_INDEX,
                                            .memory_bytes = KILN_QUERY_MEMORY_MIN},
                       &query));
    CHECK(run(query, args_of(NULL, 0), "scan things, group", RECORDS).bytes_spilled > 0);
    kiln_query_free(query);
    database_close();
}

static void
plan_skips_the_records(void *query)
{
    ((kiln_query *)query)->plan.reads_records = false;
    query_invariants_check(query);
}

static void
plan_orders_by_a_truncated_part(void *query)
{
    ((kiln_query *)query)->plan.walk.range->index->traits.truncated = 1;
    query_invariants_check(query);
}

static void
plan_misses_buffered_changes(void *query)
{
    ((kiln_query *)query)->epoch++;
    query_invariants_check(query);
}

static void
a_broken_plan_fails_an_assertion(void)
{
    const kiln_column name = {.path = path(NAME)}, serial = {.path = path(SERIAL)};
    const kiln_query_args args = {.size = sizeof(args), .limit = 1};
    kiln_query *query;

    database_open(1000);
    REQUIRE_OK(compile(
        (kiln_query_options){
            .order = &serial, .order_count = 1, .columns = &name, .column_count = 1},
        &query));
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    query_invariants_check(query);
    CHECK_DIES(plan_skips_the_records, query, "query_slot_is_covered");
    CHECK_DIES(plan_orders_by_a_truncated_part, query, "key_is_ordered");
    CHECK_DIES(plan_misses_buffered_changes, query, "flush_epoch");
    kiln_query_free(query);
    database_close();
}

static void
a_run_whose_rows_come_late_takes_another_plan(void)
{
    const kiln_column order[] = {{.path = path(SKEWED), .flags = KILN_DESCENDING},
                                 {.path = path(0), .flags = KILN_DESCENDING}};
    const kiln_term term = compare(SERIAL, KILN_OP_LE, 0);
    const kiln_datum last = integer(1000); /* the only row that comes early */
    kiln_query_args args = args_of(&last, 1);
    kiln_query *query;
    kiln_rows rows;
    uint64_t count;

    args.limit = 5;
    args.offset = 2;
    database_open(RECORDS);
    REQUIRE_OK(compile(
        (kiln_query_options){.where = &term, .where_count = 1, .order = order, .order_count = 2},
        &query));
    CHECK(run(query, args, "index skewed backward, read records, filter", 5).records_read <
          RECORDS / 3);
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(kiln_query_next(query, txn, 0, &rows));
    CHECK_EQ(rows.ids[0], 998);
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(kiln_index_drop(txn, indexes[SERIAL])); /* which the other plan needs */
    REQUIRE_OK(drain(query, &count));
    CHECK_EQ(count, 5);
    kiln_query_free(query);
    database_close();
}

static void
drops_end_a_run(void)
{
    const kiln_column order = {.path = path(SERIAL)};
    kiln_query *query;
    uint64_t count;

    database_open(1000);
    REQUIRE_OK(compile((kiln_query_options){.order = &order, .order_count = 1}, &query));
    REQUIRE_OK(kiln_query_start(query, txn, NULL));
    REQUIRE_OK(kiln_query_next(query, txn, 1, &(kiln_rows){0}));
    REQUIRE_OK(kiln_index_drop(txn, indexes[SERIAL]));
    CHECK_STATUS(drain(query, &count), KILN_STATE);
    CHECK_HAS(kiln_error_last()->text, "index 'serial' has been dropped");
    run(query, args_of(NULL, 0), "scan things, sort", 1000);
    REQUIRE_OK(kiln_field_drop(txn, SERIAL));
    start_refused(query, args_of(NULL, 0), KILN_STATE, "field 'serial' has been dropped");
    REQUIRE_OK(kiln_container_drop(txn, container));
    start_refused(query, args_of(NULL, 0), KILN_STATE, "has been dropped");
    database_close();
    kiln_query_free(query);
}

static void
a_malformed_record_is_reported(void)
{
    static const uint8_t key[8] = {0, 0, 0, 0, 0, 0, 0, 5};
    static const uint8_t bodies[][12] = {
        {0x1c, 1}, {0x1e, 0xff, 0xff}, {0x29, 1, 2, 3, 4, 5, 6, 7, 8, 9}, {0x2f, 0}};
    const kiln_term term = compare(TENS, KILN_OP_EQ, 0);
    kiln_container_info info = {.size = sizeof(info)};
    const kiln_datum three = integer(3);
    const kiln_query_args args = args_of(&three, 1);
    kiln_query *query;
    uint64_t count;

    database_open(10);
    REQUIRE_OK(kiln_records_flush(txn));
    REQUIRE_OK(kiln_container_describe(txn, container, &info));
    REQUIRE_OK(compile(
        (kiln_query_options){.where = &term, .where_count = 1, .flags = KILN_QUERY_NO_INDEX},
        &query));
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        REQUIRE_OK(extension_put(txn, info.coll, (kiln_slice){key, sizeof(key)},
                                 (kiln_slice){bodies[i], sizeof(bodies[i])}, 0));
        REQUIRE_OK(kiln_query_start(query, txn, &args));
        CHECK_STATUS(drain(query, &count), KILN_CORRUPT);
        CHECK_HAS(kiln_error_last()->text, "container 'things', record 5");
    }
    kiln_query_free(query);
    database_close();
}

TEST_MAIN("query_calls", TEST(the_plan_follows_the_values), TEST(estimates_come_from_a_sample),
          TEST(a_repeated_lookup_follows_its_values_and_the_data), TEST(traits_follow_the_records),
          TEST(a_text_longer_than_a_key_is_compared_whole), TEST(the_check_finds_a_missing_trait),
          TEST(large_records_come_in_small_batches), TEST(ids_beyond_the_budget_become_a_scan),
          TEST(bad_queries_are_refused), TEST(bad_arguments_are_refused),
          TEST(runs_are_canceled_and_spills_fail_cleanly), TEST(runs_survive_writes),
          TEST(a_run_reads_records_once_a_field_repeats),
          TEST(an_altered_value_comes_from_its_record), TEST(an_id_without_a_record_gives_no_row),
          TEST(an_unfinished_index_is_not_used), TEST(groups_beyond_the_budget_are_spilled),
          TEST(a_broken_plan_fails_an_assertion), TEST(drops_end_a_run),
          TEST(a_run_whose_rows_come_late_takes_another_plan), TEST(a_malformed_record_is_reported))
