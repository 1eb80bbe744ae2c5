/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/sql/test_sql_mirror.c -- a query takes the INTEGER PRIMARY KEY from the record id only
 * while every record agrees (engine/query/query_mirror.h).  Older rows may not.
 */
#include "internal/kiln_rules.h"
#include "kiln_query.h"
#include "tests/unit/sql/sql_testing.h"

enum { ROWS = 6000, WARM_RUNS = 8, PAGE_ROWS = 5 };

static kiln_db *db;
static kiln_sql *sql;
static kiln_container table;
static kiln_field key, group;
static kiln_record *record;

/* Commits are not durable, so that they change leaves in place. */
static void
table_open(void)
{
    const kiln_options options = {
        .size = sizeof(options), .flags = KILN_CREATE, .durability = KILN_LAZY};
    static int count;
    char name[16];
    kiln_type type;
    kiln_txn *txn;

    (void)snprintf(name, sizeof(name), "db%d", count++);
    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    REQUIRE_OK(kiln_sql_open(db, NULL, &sql));
    REQUIRE_STR(ask(sql, "CREATE TABLE t(id INTEGER PRIMARY KEY, g INT NOT NULL);"
                         "CREATE INDEX by_g ON t(g);"
                         "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 6000) "
                         "INSERT INTO t SELECT 2 * i, i % 2 FROM n"),
                "");
    REQUIRE_OK(kiln_record_new(&record));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_container_find(txn, "t", &table));
    REQUIRE_OK(kiln_container_field_find(txn, table, "id", &key, &type));
    REQUIRE_OK(kiln_container_field_find(txn, table, "g", &group, &type));
    kiln_txn_abort(txn);
}

static void
table_close(void)
{
    kiln_record_free(record);
    kiln_sql_close(sql);
    CHECK_OK(kiln_close(db));
}

/* A `value` of 0 leaves the key out. */
static void
record_add(kiln_txn *txn, uint64_t id, int64_t value)
{
    kiln_record_clear(record);
    REQUIRE_OK(value != 0 ? kiln_record_int(record, key, value) : KILN_OK);
    REQUIRE_OK(kiln_record_int(record, group, 0));
    (void)kiln_txn_exempt(txn, true);
    REQUIRE_OK(kiln_record_add(txn, table, record, &id));
    (void)kiln_txn_exempt(txn, false);
}

/* SELECT id FROM t WHERE g = 0 ORDER BY id DESC, in pages. */
static kiln_query *
query_new(kiln_txn *txn, uint32_t flags)
{
    const kiln_term term = {.op = KILN_OP_EQ, .path = {&group, 1, 0}};
    const kiln_column column = {.path = {&key, 1, 0}};
    const kiln_column order = {.flags = KILN_DESCENDING, .path = column.path};
    const kiln_query_options options = {.size = sizeof(options),
                                        .container = table,
                                        .flags = flags | KILN_QUERY_FIRST | KILN_QUERY_PAGED,
                                        .where = &term,
                                        .where_count = 1,
                                        .columns = &column,
                                        .column_count = 1,
                                        .order = &order,
                                        .order_count = 1};
    kiln_query *query;

    REQUIRE_OK(kiln_query_new(txn, &options, &query));
    return query;
}

/* Two pages equal those of a query without indexes.  Returns the records that the second read. */
static uint64_t
pages_compare(kiln_query *query, kiln_txn *txn, uint64_t limit)
{
    kiln_query *plain = query_new(txn, KILN_QUERY_NO_INDEX);
    kiln_query_args args = {.size = sizeof(args),
                            .values = &(kiln_datum){.type = KILN_INT},
                            .value_count = 1,
                            .limit = 2 * limit};
    kiln_query_stat stat = {.size = sizeof(stat)};
    kiln_rows got, wanted;

    REQUIRE_OK(kiln_query_start(plain, txn, &args));
    args.limit = limit;
    for (int page = 0; page < 2; page++) {
        REQUIRE_OK(kiln_query_start(query, txn, &args));
        while (kiln_query_next(query, txn, 1, &got) == KILN_OK) {
            REQUIRE_OK(kiln_query_next(plain, txn, 1, &wanted));
            REQUIRE(got.ids[0] == wanted.ids[0] && got.values->type == wanted.values->type &&
                    got.values->integer == wanted.values->integer);
        }
        REQUIRE_OK(kiln_query_position(query, &args.after));
    }
    REQUIRE_EQ(kiln_query_next(plain, txn, 1, &wanted), KILN_NOTFOUND);
    REQUIRE_OK(kiln_query_stat_get(query, &stat));
    kiln_query_free(plain);
    kiln_query_stop(query);
    return stat.records_read;
}

static uint64_t
read_once(kiln_query *query, uint64_t limit)
{
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    const uint64_t reads = pages_compare(query, txn, limit);

    kiln_txn_abort(txn);
    return reads;
}

static kiln_query *
query_warm(void)
{
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    kiln_query *query = query_new(txn, 0);

    kiln_txn_abort(txn);
    for (int i = 0; i < WARM_RUNS; i++)
        (void)read_once(query, ROWS / 4);
    REQUIRE_EQ(read_once(query, PAGE_ROWS), 0);
    return query;
}

/* Odd ids are free.  A record there has its id as its key, another key, or none. */
static void
a_record_that_differs_is_noticed(void)
{
    struct ftk_random random = test_random();
    unsigned mirrored = 0;
    kiln_txn *txn, *old;

    table_open();
    kiln_query *query = query_warm();

    for (uint64_t round = 0; round < 48; round++) {
        const uint64_t id = 2 * ftk_random_below(&random, ROWS) + 1;
        const int64_t values[] = {(int64_t)id, (int64_t)id + INT64_C(2) * ROWS, 0, -7};
        const int64_t value = values[round % 4];
        const bool commits = round % 3 != 0;

        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        record_add(txn, id, value);
        if (round % 5 == 0)
            (void)pages_compare(query, txn, ROWS);
        if (!commits) {
            kiln_txn_abort(txn);
            continue;
        }
        REQUIRE_OK(kiln_txn_commit(txn));
        (void)read_once(query, ROWS);
        REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &old));
        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        REQUIRE_OK(kiln_record_delete(txn, table, id));
        REQUIRE_OK(kiln_txn_commit(txn));
        kiln_query_free(query);
        query = query_warm();
        mirrored++;
        (void)pages_compare(query, old, ROWS); /* the later proof says nothing about it */
        kiln_txn_abort(old);
    }
    CHECK(mirrored > 10);
    kiln_query_free(query);
    table_close();
}

static void
a_write_during_a_run_is_noticed(void)
{
    const kiln_query_args args = {
        .size = sizeof(args), .values = &(kiln_datum){.type = KILN_INT}, .value_count = 1};
    int64_t last = 0;
    kiln_rows rows;
    kiln_txn *txn;

    table_open();
    kiln_query *query = query_warm();

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_query_start(query, txn, &args));
    REQUIRE_OK(kiln_query_next(query, txn, 1, &rows));
    record_add(txn, 1, -7);
    while (kiln_query_next(query, txn, 0, &rows) == KILN_OK)
        last = rows.values[rows.count - 1].integer;
    CHECK_EQ(last, -7);
    kiln_query_free(query);
    kiln_txn_abort(txn);
    table_close();
}

TEST_MAIN("sql_mirror", TEST(a_record_that_differs_is_noticed),
          TEST(a_write_during_a_run_is_noticed))
