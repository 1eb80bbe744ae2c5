/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/records/test_dict_versions.c -- versions of the dictionary share what does not
 * change: a definition costs the same beside many others, and each transaction sees its own
 * version.
 */
#include <stdio.h>
#include <stdlib.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "tests/support/record_testing.h"

/* ---- the map --------------------------------------------------------------------------------- */

enum { KEYS = 300, VERSIONS = 6 };

struct number {
    struct dict_entry entry;
    uint32_t value;
};

struct version {
    struct dict_map map;
    uint32_t values[KEYS]; /* 0: none */
};

/* Some lie close together, some differ only in their highest bits. */
static uint32_t
key_of(uint32_t number)
{
    return number < KEYS / 2 ? number : (number << 28) | 4096 | (number >> 4);
}

static void
version_check(const struct version *version)
{
    struct dict_walk walk = dict_walk_begin(&version->map);
    const struct number *number;
    uint32_t count = 0;

    for (uint32_t i = 0; i < KEYS; i++) {
        number = dict_map_get(&version->map, key_of(i));
        REQUIRE_EQ(number == NULL ? 0 : number->value, version->values[i]);
        count += number != NULL;
    }
    REQUIRE_EQ(version->map.count, count);
    while (dict_walk_next(&walk) != NULL)
        count--;
    REQUIRE_EQ(count, 0);
}

static void
copies_of_a_map_go_their_own_ways(void)
{
    struct ftk_random random = test_random();
    struct version *versions = calloc(VERSIONS, sizeof *versions);
    uint64_t start = ftk_mem_bytes();
    struct number *number;

    REQUIRE(versions != NULL);
    for (uint32_t step = 1; step <= 20000; step++) {
        struct version *version = &versions[ftk_random_below(&random, VERSIONS)];
        struct version *other = &versions[ftk_random_below(&random, VERSIONS)];
        uint32_t i = (uint32_t)ftk_random_below(&random, KEYS);
        if (ftk_random_below(&random, 100) == 0 && other != version) {
            dict_map_release(&other->map);
            *other = *version;
            dict_map_copy(&other->map, &version->map);
        } else if (version->values[i] != 0 && ftk_random_below(&random, 2) == 0) {
            OK(dict_map_remove(&version->map, key_of(i)));
            version->values[i] = 0;
        } else {
            OK(FTK_NEW(&number));
            atomic_init(&number->entry.references, 1);
            number->value = version->values[i] = step;
            OK(dict_map_put(&version->map, key_of(i), &number->entry));
        }
        if (step % 50 == 0)
            for (uint32_t v = 0; v < VERSIONS; v++)
                version_check(&versions[v]);
    }
    for (uint32_t v = 0; v < VERSIONS; v++)
        dict_map_release(&versions[v].map);
    CHECK_EQ(ftk_mem_bytes(), start);
    free(versions);
}

/* ---- names ----------------------------------------------------------------------------------- */

struct hashed {
    uint32_t hash, number;
};

static int
hashed_order(const void *left, const void *right)
{
    const struct hashed *a = left, *b = right;

    return a->hash < b->hash ? -1 : a->hash > b->hash;
}

/* Two names of containers with the same hash: there are some among so many (birthdays). */
static void
alike_find(char names[2][16])
{
    enum { MANY = 400000 };
    struct hashed *list = calloc(MANY, sizeof *list);
    uint32_t i = 0;

    REQUIRE(list != NULL);
    for (; i < MANY; i++) {
        int size = snprintf(names[0], sizeof names[0], "n%u", i);
        list[i].hash = (uint32_t)ftk_checksum(names[0], (size_t)size, DICT_KIND_CONTAINER);
        list[i].number = i;
    }
    qsort(list, MANY, sizeof *list, hashed_order);
    for (i = 1; i < MANY && list[i - 1].hash != list[i].hash; i++)
        ;
    REQUIRE(i < MANY);
    snprintf(names[0], sizeof names[0], "n%u", list[i - 1].number);
    snprintf(names[1], sizeof names[1], "n%u", list[i].number);
    free(list);
}

static void
names_with_the_same_hash_are_two_names(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_container containers[2], found;
    char names[2][16];

    alike_find(names);
    for (unsigned gone = 0; gone < 2; gone++) {
        for (unsigned i = 0; i < 2; i++)
            OK(kiln_container_define(txn, names[i], &containers[i]));
        for (unsigned i = 0; i < 2; i++) {
            OK(kiln_container_find(txn, names[i], &found));
            CHECK_EQ(found, containers[i]);
        }
        OK(kiln_container_drop(txn, containers[gone]));
        STATUS(kiln_container_find(txn, names[gone], &found), FTK_NOTFOUND);
        OK(kiln_container_find(txn, names[1 - gone], &found));
        CHECK_EQ(found, containers[1 - gone]);
    }
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static kiln_container
container_define(kiln_txn *txn, const char *what, unsigned number)
{
    kiln_container container;
    char name[32];

    snprintf(name, sizeof name, "%s %u", what, number);
    OK(kiln_container_define(txn, name, &container));
    return container;
}

/* ---- who sees what --------------------------------------------------------------------------- */

enum { NAMES = 12, DEPTH = 5 };

/* Numbers by name; 0: there is none.  The last half are indexes over all containers. */
struct seen {
    uint32_t numbers[NAMES];
};

static void
seen_check(kiln_txn *txn, const struct seen *seen)
{
    char name[] = "a";
    uint32_t found;

    for (unsigned i = 0; i < NAMES; i++, name[0]++) {
        kiln_status rc = i < NAMES / 2 ? kiln_container_find(txn, name, &found)
                                       : kiln_index_find(txn, name, &found);
        REQUIRE_EQ(rc, seen->numbers[i] == 0 ? KILN_NOTFOUND : KILN_OK);
        REQUIRE_EQ(found, seen->numbers[i]);
    }
}

static void
seen_change(kiln_txn *txn, struct seen *seen, unsigned i, kiln_field field)
{
    char name[] = {(char)('a' + i), '\0'};
    uint32_t *number = &seen->numbers[i];

    if (i < NAMES / 2 && *number == 0) {
        OK(kiln_container_define(txn, name, number));
    } else if (i < NAMES / 2) {
        OK(kiln_container_drop(txn, *number));
        *number = 0;
    } else if (*number == 0) {
        *number = index_on(txn, name, 0, &field, 1, 0);
    } else {
        OK(kiln_index_drop(txn, *number));
        *number = 0;
    }
}

static void
random_definitions_are_seen_by_whom_they_concern(void)
{
    struct ftk_random random = test_random();
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE), *reader = NULL;
    struct seen seen[DEPTH + 1] = {{{0}}}, committed = {{0}}, read = {{0}};
    unsigned depth = 0;
    kiln_field field;

    OK(kiln_field_define(txn, "field", KILN_INT, &field));
    OK(kiln_txn_commit(txn));
    txn = records_begin(db, KILN_WRITE);
    for (unsigned step = 0; step < 20000; step++) {
        switch (ftk_random_below(&random, 10)) {
        case 0:
            if (depth < DEPTH) {
                OK(kiln_savepoint(txn));
                seen[depth + 1] = seen[depth];
                depth++;
            }
            break;
        case 1:
        case 2:
            if (depth > 0)
                OK(kiln_savepoint_rollback(txn));
            depth -= depth > 0;
            break;
        case 3:
            if (depth > 0) {
                OK(kiln_savepoint_release(txn));
                seen[depth - 1] = seen[depth];
                depth--;
            }
            break;
        case 4:
            if (ftk_random_below(&random, 2) == 0) {
                kiln_txn_abort(txn);
            } else {
                OK(kiln_txn_commit(txn));
                committed = seen[depth];
            }
            txn = records_begin(db, KILN_WRITE);
            depth = 0;
            seen[0] = committed;
            break;
        case 5:
            kiln_txn_abort(reader);
            reader = records_begin(db, KILN_READ);
            read = committed;
            break;
        case 6:
            if (reader != NULL)
                seen_check(reader, &read);
            break;
        case 7: seen_check(txn, &seen[depth]); break;
        default:
            seen_change(txn, &seen[depth], (unsigned)ftk_random_below(&random, NAMES), field);
            break;
        }
    }
    kiln_txn_abort(reader);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

static void
a_released_savepoint_says_nothing_of_the_next_one(void)
{
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_container before, between, found;

    before = container_define(txn, "before", 0);
    OK(kiln_savepoint(txn));
    between = container_define(txn, "between", 0);
    OK(kiln_savepoint(txn));
    OK(kiln_savepoint_release(txn));
    OK(kiln_savepoint_release(txn));
    OK(kiln_savepoint(txn));
    OK(kiln_savepoint_rollback(txn));
    OK(kiln_container_find(txn, "before 0", &found));
    CHECK_EQ(found, before);
    OK(kiln_container_find(txn, "between 0", &found));
    CHECK_EQ(found, between);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

/* A commit that fails has shown its dictionary already; the next one has the same version. */
static void
what_a_failed_commit_defined_is_seen_by_nobody(void)
{
    kiln_db *db = records_open();
    kiln_container container;
    unsigned failed = 0;
    kiln_status rc = KILN_NOMEM;
    kiln_txn *txn;

    for (uint64_t after = 1; rc != KILN_OK; after++) {
        txn = records_begin(db, KILN_WRITE);
        (void)container_define(txn, "lost", 0);
        ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
        rc = kiln_txn_commit(txn);
        failed += rc != KILN_OK;
        ftk_fault_disarm();
        if (rc == KILN_OK)
            break;
        txn = records_begin(db, KILN_WRITE);
        (void)container_define(txn, "kept", (unsigned)after);
        OK(kiln_txn_commit(txn));
        txn = records_begin(db, KILN_READ);
        STATUS(kiln_container_find(txn, "lost 0", &container), FTK_NOTFOUND);
        for (unsigned i = 1; i <= after; i++) {
            char name[16];
            snprintf(name, sizeof name, "kept %u", i);
            OK(kiln_container_find(txn, name, &container));
        }
        kiln_txn_abort(txn);
    }
    CHECK(failed > 0);
    records_close(db);
}

/* The first call of a transaction finds the dictionary, and then memory is short: what a rollback
 * brings back must be as good as one that was found. */
static void
a_rollback_behind_a_shortage_brings_back_what_can_be_used(void)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    struct people people = people_define(txn);
    kiln_container found;
    unsigned failed = 0;
    bool injected = true;

    options.flags = KILN_NO_DIRECT_IO;
    OK(kiln_txn_commit(txn));
    /* A success does not end the loop, because a background thread may have taken the fault. */
    for (uint64_t after = 1; injected; after++) {
        OK(kiln_close(db)); /* no state with room is left over */
        OK(kiln_open(test_path("db"), &options, &db));
        txn = records_begin(db, KILN_WRITE);
        OK(kiln_savepoint(txn));
        ftk_fault_arm(FTK_FAULT_ALLOC, after, 1);
        failed += kiln_container_find(txn, "people", &found) != KILN_OK;
        injected = ftk_fault_hits(FTK_FAULT_ALLOC) > 0;
        ftk_fault_disarm();
        OK(kiln_savepoint_rollback(txn));
        (void)person_add(txn, &people, "Ada", "Lovelace", 36);
        OK(kiln_txn_commit(txn));
    }
    CHECK(failed > 3);
    records_close(db);
}

/* ---- what it costs --------------------------------------------------------------------------- */

/* Allocations tell of work that grows with what is there: the dictionary was read anew by each
 * transaction that defined something, by the next one, after a drop and after a rollback. */
static void
a_definition_costs_the_same_beside_many_others(void)
{
#ifdef KILN_DEBUG /* which looks at all of it after each definition */
    enum { MANY = 300, ROUNDS = 50, ALLOCS_MAX = 100 };
#else
    enum { MANY = 20000, ROUNDS = 50, ALLOCS_MAX = 100 };
#endif
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_container container = 0;
    uint64_t start;

    for (unsigned i = 0; i < MANY; i++)
        (void)container_define(txn, "container", i);
    OK(kiln_txn_commit(txn));
    start = ftk_mem_allocs();
    for (unsigned i = 0; i < ROUNDS; i++) {
        txn = records_begin(db, KILN_WRITE);
        container = container_define(txn, "more", i);
        OK(kiln_txn_commit(txn));
        txn = records_begin(db, KILN_READ);
        OK(kiln_container_find(txn, "more 0", &container));
        kiln_txn_abort(txn);
    }
    CHECK((ftk_mem_allocs() - start) / ROUNDS < ALLOCS_MAX);
    txn = records_begin(db, KILN_WRITE);
    start = ftk_mem_allocs();
    for (unsigned i = 0; i < ROUNDS; i++) {
        container = container_define(txn, "dropped", i);
        OK(kiln_container_drop(txn, container));
        OK(kiln_savepoint(txn));
        (void)container_define(txn, "rolled back", i);
        OK(kiln_savepoint_rollback(txn));
    }
    CHECK((ftk_mem_allocs() - start) / ROUNDS < 3 * ALLOCS_MAX);
    OK(kiln_txn_commit(txn));
    records_close(db);
}

/* Each index made the plans of all containers anew, and kept the old ones: gigabytes. */
/* Readers of many ages: each version is read once. */
static void
old_versions_are_not_read_again_by_each_reader(void)
{
    enum { MANY = 300, VERSIONS_SEEN = 10, ALLOCS_MAX = 40 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE), *readers[VERSIONS_SEEN][2];
    kiln_container found;

    for (unsigned i = 0; i < MANY; i++)
        (void)container_define(txn, "container", i);
    OK(kiln_txn_commit(txn));
    for (unsigned v = 0; v < VERSIONS_SEEN; v++) {
        readers[v][0] = records_begin(db, KILN_READ);
        readers[v][1] = records_begin(db, KILN_READ);
        txn = records_begin(db, KILN_WRITE);
        (void)container_define(txn, "new", v);
        OK(kiln_txn_commit(txn));
    }
    for (unsigned v = 0; v < VERSIONS_SEEN; v++) {
        for (unsigned i = 0; i < 2; i++) {
            ftk_fault_arm(FTK_FAULT_ALLOC, UINT64_MAX, 1); /* counts */
            OK(kiln_container_find(readers[v][i], "container 7", &found));
            uint64_t allocs = ftk_fault_calls(FTK_FAULT_ALLOC);
            ftk_fault_disarm();
            CHECK_MSG(allocs < ALLOCS_MAX, "%llu allocations for version %u",
                      (unsigned long long)allocs, v);
            STATUS(kiln_container_find(readers[v][i], v == 0 ? "new 0" : "new 9", &found),
                   FTK_NOTFOUND);
            kiln_txn_abort(readers[v][i]);
        }
    }
    records_close(db);
}

static void
indexes_over_all_containers_share_one_plan(void)
{
    enum { CONTAINERS = 300, INDEXES = 100 };
    kiln_db *db = records_open();
    kiln_txn *txn = records_begin(db, KILN_WRITE);
    kiln_field field;
    char name[16];
    uint64_t start;

    OK(kiln_field_define(txn, "field", KILN_INT, &field));
    for (unsigned i = 0; i < CONTAINERS; i++)
        (void)container_define(txn, "container", i);
    start = ftk_mem_bytes();
    for (unsigned i = 0; i < INDEXES; i++) {
        snprintf(name, sizeof name, "index %u", i);
        (void)index_on(txn, name, 0, &field, 1, 0);
    }
    CHECK(ftk_mem_bytes() < start + (4 << 20));
    OK(kiln_txn_commit(txn));
    records_close(db);
}

TEST_MAIN("dict_versions", TEST(copies_of_a_map_go_their_own_ways),
          TEST(names_with_the_same_hash_are_two_names),
          TEST(random_definitions_are_seen_by_whom_they_concern),
          TEST(a_released_savepoint_says_nothing_of_the_next_one),
          TEST(what_a_failed_commit_defined_is_seen_by_nobody),
          TEST(a_rollback_behind_a_shortage_brings_back_what_can_be_used),
          TEST(a_definition_costs_the_same_beside_many_others),
          TEST(old_versions_are_not_read_again_by_each_reader),
          TEST(indexes_over_all_containers_share_one_plan))
