/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/records/test_index_limits.c -- many indexes; conditions that are refused. */
#include <stdio.h>

#include "internal/kiln_frontend.h"
#include "tests/support/test.h"

static kiln_db *db;
static kiln_txn *txn;

static void
start(const char *name)
{
    const kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};

    REQUIRE_OK(kiln_open(test_path(name), &options, &db));
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
}

static void
finish(void)
{
    REQUIRE_OK(kiln_txn_commit(txn));
    CHECK_OK(kiln_check(db, NULL));
    CHECK_OK(kiln_close(db));
}

static kiln_status
index_define(kiln_container container, kiln_field field, int number, kiln_index *index_out)
{
    char name[32];
    const kiln_index_options options = {
        sizeof(options), name, container, &(kiln_index_part){.field = field}, 1, 0};

    (void)snprintf(name, sizeof(name), "Index%d", number);
    return kiln_index_define(txn, &options, index_out);
}

/* Each container has two indexes on fields of its own. */
static void
a_database_takes_thousands_of_indexes(void)
{
    enum { CONTAINERS = 600 };
    kiln_index index, numbers[KILN_CONTAINER_INDEXES_MAX];
    kiln_container container = 0;
    kiln_record *record;
    uint32_t count;
    uint64_t entries;

    REQUIRE_OK(kiln_record_new(&record));
    start("many");
    for (int i = 0; i < 2 * CONTAINERS; i++) {
        kiln_field field;
        char name[32];

        (void)snprintf(name, sizeof(name), "name%d", i);
        if (i % 2 == 0)
            REQUIRE_OK(kiln_container_define(txn, name, &container));
        REQUIRE_OK(kiln_field_define(txn, name, KILN_INT, &field));
        REQUIRE_OK(index_define(container, field, i, &index));
    }
    finish();
    start("many");
    for (kiln_field field = 1; field <= 2 * CONTAINERS; field++) {
        kiln_record_clear(record);
        REQUIRE_OK(kiln_record_int(record, field, 1));
        REQUIRE_OK(kiln_record_int(record, (field + 63) % (2 * CONTAINERS) + 1, 1));
        REQUIRE_OK(kiln_record_add(txn, (field + 1) / 2, record, &(uint64_t){0}));
    }
    CHECK(kiln_index_count(txn, index, &entries) == KILN_OK && entries == 1);
    REQUIRE_OK(kiln_index_numbers(txn, container, NULL, numbers, &count));
    CHECK(count == 2 && numbers[0] == index - 1 && numbers[1] == index);
    REQUIRE_OK(kiln_index_numbers(txn, 0, "iNDEX1199", numbers, &count));
    CHECK(count == 1 && numbers[0] == index);
    CHECK_STATUS(kiln_index_find(txn, "index1199", &index), KILN_NOTFOUND);
    kiln_record_free(record);
    finish();
}

static void
malformed_conditions_change_nothing(void)
{
    static const char text[KILN_INDEX_TEST_TEXTS_MAX + 1];
    const struct {
        kiln_index_test test;
        kiln_status status;
    } cases[] = {{{2, KILN_OP_EXISTS, 0, {0}}, KILN_NOTFOUND},
                 {{1, KILN_OP_EXISTS, 1, {0}}, KILN_INVALID},
                 {{1, KILN_OP_IN, 0, {.type = KILN_INT}}, KILN_INVALID},
                 {{1, KILN_OP_EQ, 0, {0}}, KILN_INVALID},
                 {{1, KILN_OP_EQ, 0, {.type = KILN_TEXT, .size = 1}}, KILN_INVALID},
                 {{1, KILN_OP_EQ, 0, {KILN_TEXT, sizeof(text), .data = text}}, KILN_TOOBIG}};
    const kiln_index_test longest = {
        1, KILN_OP_NE, 0, {KILN_BYTES, sizeof(text) - 1, .data = text}};
    kiln_container container;
    kiln_index own, shared;
    kiln_field field;

    start("conditions");
    REQUIRE_OK(kiln_container_define(txn, "c", &container));
    REQUIRE_OK(kiln_field_define(txn, "f", KILN_INT, &field));
    REQUIRE_OK(index_define(container, field, 1, &own));
    REQUIRE_OK(index_define(0, field, 2, &shared));
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++)
        CHECK_STATUS(kiln_index_restrict(txn, own, &cases[i].test, 1), cases[i].status);
    CHECK_STATUS(kiln_index_restrict(txn, own, NULL, 1), KILN_INVALID);
    CHECK_STATUS(kiln_index_restrict(txn, shared, &longest, 1), KILN_INVALID);
    CHECK_OK(kiln_index_restrict(txn, own, &longest, 1));
    finish();
    start("conditions");
    finish();
}

TEST_MAIN("index_limits", TEST(a_database_takes_thousands_of_indexes),
          TEST(malformed_conditions_change_nothing))
