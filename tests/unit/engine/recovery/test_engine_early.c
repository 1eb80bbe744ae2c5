/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/recovery/test_engine_early.c -- gets are served while the replay runs behind
 * the open.
 *
 * The replay is held at one of its messages, so a call that waits for it is seen to do so.
 */
#include <signal.h>
#include <sys/resource.h>

#include "engine/recovery/early.h"
#include "tests/unit/engine/engine_testing.h"

enum { COLLS = 3, KEYS = 150, DEPTH = 3, VALUE_MAX = 700000 };
#define AT_START "in the background"
#define AT_END "recovered"

struct model {
    kiln_coll colls[COLLS];         /* 0: there is none */
    uint32_t versions[COLLS][KEYS]; /* 0: absent */
};

static const char *const names[COLLS] = {"a", "b", "c"};
static struct model model;
static struct ftk_random rng;
static kiln_db *db;
static unsigned ranges_left; /* with more of them in the log a get would wait */
static const char *_Atomic held_at;
static _Atomic bool is_held, was_waited_for;

static bool
turn_passes(unsigned *turns)
{
    ftk_clock_sleep_ns(200000);
    return ++*turns < 100000;
}

static void
on_message(void *context, kiln_log_level level, const char *text)
{
    const char *at = held_at;
    unsigned turns = 0;

    (void)context;
    (void)level;
    if (at == NULL || strstr(strrchr(text, '/') ? strrchr(text, '/') : text, at) == NULL)
        return;
    is_held = true;
    while (held_at != NULL && !was_waited_for)
        was_waited_for = !turn_passes(&turns);
}

static void
open_held(const char *at, uint32_t flags)
{
    kiln_options options = engine_options(KILN_CREATE | flags);
    unsigned turns = 0;

    options.rfl_bytes_max = UINT64_C(1) << 30; /* no checkpoint just to keep the files small */
    options.durability = KILN_OS;
    options.log = on_message;
    options.log_level = KILN_LOG_INFO;
    is_held = was_waited_for = false;
    held_at = at;
    OK(db_open(test_path("db"), &options, &(struct db_environment){.early_bytes_min = 1}, &db));
    while (at != NULL && !is_held)
        REQUIRE(turn_passes(&turns));
}

static void
let_go(void)
{
    CHECK(!was_waited_for);
    held_at = NULL;
}

static kiln_slice
value_of(uint32_t version)
{
    static uint8_t bytes[VALUE_MAX];
    size_t size = version % (version % 97 == 0 ? VALUE_MAX : version % 7 == 0 ? 9000 : 60);

    for (size_t i = 0; i < size; i++)
        bytes[i] = (uint8_t)((version >> i % 4 * 8) + i / 251);
    return (kiln_slice){bytes, size};
}

static void
put(kiln_txn *txn, unsigned c, uint64_t key, uint32_t version)
{
    kiln_slice value = value_of(version);

    model.colls[c] = engine_coll(txn, names[c]);
    model.versions[c][key] = version;
    OK(kiln_put(txn, model.colls[c], &key, sizeof(key), value.data, value.size, 0));
}

static void
change(kiln_txn *txn)
{
    unsigned c = (unsigned)ftk_random_below(&rng, COLLS);
    uint64_t key = ftk_random_below(&rng, KEYS), what = ftk_random_below(&rng, 300);

    if (what < 2 && model.colls[c] != 0) {
        OK((what == 0 ? kiln_coll_drop : kiln_coll_clear)(txn, model.colls[c]));
        memset(model.versions[c], 0, sizeof(model.versions[c]));
        if (what == 0)
            model.colls[c] = 0;
    } else if (what < 6 && model.colls[c] != 0 && ranges_left > 0) {
        uint64_t high = key + ftk_random_below(&rng, KEYS - key + 1);
        static_assert(KEYS < 256, "such keys are in the order of their numbers");
        OK(kiln_delete_range(txn, model.colls[c], &(kiln_slice){&key, sizeof(key)},
                             high < KEYS ? &(kiln_slice){&high, sizeof(high)} : NULL, NULL));
        memset(&model.versions[c][key], 0, (high - key) * sizeof(model.versions[c][0]));
        ranges_left--;
    } else if (what < 100 && model.versions[c][key] != 0) {
        OK(kiln_delete(txn, model.colls[c], &key, sizeof(key)));
        model.versions[c][key] = 0;
    } else if (model.colls[c] != 0 || what < 10) {
        put(txn, c, key, 1 + (uint32_t)ftk_random_below(&rng, INT32_MAX));
    }
}

static void
transact(bool commits)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    struct model before[DEPTH + 1] = {model};
    unsigned depth = 0;

    for (unsigned i = 0; i < 60; i++) {
        uint64_t what = ftk_random_below(&rng, 20);
        if (what == 0 && depth < DEPTH) {
            OK(kiln_savepoint(txn));
            before[++depth] = model;
        } else if (what == 1 && depth > 0) {
            OK(kiln_savepoint_release(txn));
            depth--;
        } else if (what == 2 && depth > 0) {
            OK(kiln_savepoint_rollback(txn));
            model = before[depth--];
        }
        change(txn);
    }
    if (commits) {
        put(txn, 0, 0, 59);
        OK(kiln_txn_commit(txn));
        return;
    }
    for (uint64_t key = 0; key < 5; key++) /* so that the log's files have fragments of it */
        put(txn, 0, key, 97 * 7000);
    kiln_txn_abort(txn);
    model = before[0];
}

static void
work_and_crash(void)
{
    ranges_left = 16;
    OK(kiln_checkpoint(db));
    for (unsigned i = 0; i < 6; i++)
        transact(i == 0 || ftk_random_below(&rng, 4) != 0);
    db_abandon(db);
}

static void
crashed_new(void)
{
    rng = test_random();
    model = (struct model){0};
    open_held(NULL, 0);
    for (unsigned i = 0; i < 10; i++)
        transact(true);
    work_and_crash();
}

static void
value_check(kiln_slice got, uint32_t version)
{
    kiln_slice wanted = value_of(version);

    REQUIRE_EQ(got.data != NULL, version != 0);
    REQUIRE_EQ(got.size, wanted.size);
    if (got.size > 0)
        REQUIRE_MEM(got.data, wanted.data, got.size);
}

static int
each_check(void *context, size_t index, kiln_slice value)
{
    CHECK_EQ(index, 0);
    value_check(value, *(uint32_t *)context);
    return 0;
}

static void
key_check(kiln_txn *txn, kiln_coll coll, uint64_t key, uint32_t version)
{
    kiln_status found = version != 0 ? KILN_OK : KILN_NOTFOUND;
    kiln_slice got;
    uint64_t size;
    uint8_t part[4];
    size_t read;

    STATUS(kiln_value_size(txn, coll, &key, sizeof(key), &size), found);
    STATUS(kiln_value_read(txn, coll, &key, sizeof(key), 3, part, sizeof(part), &read), found);
    OK(kiln_get_many(txn, coll, &(kiln_slice){&key, sizeof(key)}, 1, each_check, &version));
    STATUS(kiln_get(txn, coll, &key, sizeof(key), &got), found);
    value_check(got, version);
    CHECK_EQ(size, got.size);
    REQUIRE_EQ(read, size < 3 ? 0 : size < 7 ? size - 3 : 4);
    if (read > 0)
        CHECK_MEM(part, (const uint8_t *)got.data + 3, read);
}

/* In that reader, or else in a transaction for each key. */
static void
all_check(kiln_txn *reader, const struct model *wanted)
{
    for (unsigned c = 0; c < COLLS; c++)
        for (uint64_t key = 0; key < KEYS; key++) {
            kiln_txn *txn = reader ? reader : engine_begin(db, key % 2 ? KILN_READ : KILN_WRITE);
            kiln_coll coll;
            STATUS(kiln_coll_open(txn, names[c], 0, &coll),
                   wanted->colls[c] != 0 ? KILN_OK : KILN_NOTFOUND);
            REQUIRE_EQ(coll, wanted->colls[c]);
            if (coll != 0)
                key_check(txn, coll, key, wanted->versions[c][key]);
            if (reader == NULL)
                OK(kiln_txn_commit(txn));
        }
}

static void
check_and_close(void)
{
    engine_check(db);
    all_check(NULL, &model);
    CHECK_EQ(engine_stat(db).readers, 0);
    OK(kiln_close(db));
}

static void
gets_see_what_was_committed_before_during_and_behind_the_replay(void)
{
    static const char *const places[] = {AT_START, NULL, AT_END};

    crashed_new();
    for (uint64_t round = 0; round < test_rounds(24); round++) {
        open_held(places[round % 3], 0);
        if (round % 6 == 2) /* the log and the old pages would be given up */
            OK(checkpointer_run(db->checkpointer, true));
        CHECK(engine_stat(db).recovered_txns > 0);
        all_check(NULL, &model);
        let_go();
        work_and_crash();
    }
    open_held(NULL, KILN_NO_WARM);
    check_and_close();
}

static void
an_early_reader_keeps_its_state_and_its_values(void)
{
    struct model recovered;
    kiln_txn *reader, *renewed;
    kiln_slice value;

    crashed_new();
    recovered = model;
    open_held(AT_START, KILN_NO_WARM);
    reader = engine_begin(db, KILN_READ);
    renewed = engine_begin(db, KILN_READ);
    OK(kiln_txn_renew(renewed));
    OK(kiln_get(reader, model.colls[0], &(uint64_t){0}, 8, &value));
    STATUS(kiln_release(reader, value.data, value.size), KILN_INVALID);
    OK(kiln_hold(reader, value.data, value.size));
    let_go();
    for (unsigned i = 0; i < 12; i++) {
        transact(true);
        OK(kiln_checkpoint(db));
    }
    STATUS(kiln_close(db), KILN_STATE);
    OK(kiln_txn_renew(renewed));
    all_check(renewed, &model);
    all_check(reader, &recovered);
    CHECK(kiln_txn_id(reader) < kiln_txn_id(renewed));
    value_check(value, 59);
    OK(kiln_release(reader, value.data, value.size));
    kiln_txn_abort(reader);
    kiln_txn_abort(renewed);
    check_and_close();
}

static void
sizes_and_pieces_of_large_values_do_not_wait(void)
{
    enum { VERSION = 97 * 7000, PIECE = 50001 };
    static uint8_t piece[PIECE];
    kiln_slice wanted;
    kiln_txn *txn;

    model = (struct model){0};
    open_held(NULL, 0);
    for (uint64_t key = 0; key < 2; key++) { /* one in the checkpoint, one in the log */
        OK(kiln_checkpoint(db));
        txn = engine_begin(db, KILN_WRITE);
        put(txn, 0, key, VERSION);
        OK(kiln_txn_commit(txn));
    }
    db_abandon(db);
    open_held(AT_START, KILN_NO_WARM);
    txn = engine_begin(db, KILN_READ);
    wanted = value_of(VERSION);
    for (uint64_t key = 0, size; key < 2; key++)
        for (size_t at = 0, read; at < wanted.size; at += PIECE) {
            OK(kiln_value_size(txn, model.colls[0], &key, sizeof(key), &size));
            OK(kiln_value_read(txn, model.colls[0], &key, sizeof(key), at, piece, PIECE, &read));
            REQUIRE(size == wanted.size && read == (size - at < PIECE ? size - at : PIECE));
            CHECK_MEM(piece, (const uint8_t *)wanted.data + at, read);
        }
    STATUS(kiln_close(db), KILN_STATE);
    let_go();
    kiln_txn_abort(txn);
    check_and_close();
}

enum { WAITING_CALLS = 8 };

static kiln_status
waiting_call(kiln_txn *txn, unsigned which)
{
    char name[8];
    uint64_t count;
    uint32_t number;

    switch (which) {
    case 0: return kiln_coll_count(txn, model.colls[0], &count);
    case 1: return kiln_coll_next(txn, 0, name, sizeof(name), &number);
    case 2: return kiln_coll_open(txn, "new", KILN_COLL_CREATE, &number);
    case 3: return kiln_container_define(txn, "people", &number);
    case 4: return kiln_savepoint(txn);
    case 5: return kiln_check(db, NULL);
    case 6: return kiln_checkpoint(db);
    default: return kiln_warm(db, 0, NULL, NULL);
    }
}

/* The index of the log has no answer to these, and must not give the old one. */
static void
what_the_log_has_in_parts_is_left_to_the_replay(void)
{
    static uint8_t large[9000];
    kiln_coll coll, found;
    uint64_t size = sizeof(large);
    kiln_txn *txn;
    bool waits;

    open_held(NULL, 0);
    txn = engine_begin(db, KILN_WRITE);
    coll = engine_coll(txn, "old");
    OK(kiln_put(txn, coll, "spliced", 7, large, sizeof(large), 0));
    OK(engine_put(txn, coll, "gone", "1"));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(db));
    txn = engine_begin(db, KILN_WRITE);
    OK(kiln_value_append(txn, coll, "spliced", 7, &(kiln_slice){"x", 1}, NULL));
    OK(kiln_delete_range(txn, coll, NULL, &(kiln_slice){"h", 1}, NULL));
    for (unsigned i = 0; i < 16; i++) {
        OK(engine_put(txn, coll, "z", "1"));
        OK(kiln_delete_range(txn, coll, &(kiln_slice){"z", 1}, NULL, NULL));
    }
    OK(kiln_value_append(txn, coll, "spliced", 7, &(kiln_slice){"x", 1}, &size));
    OK(engine_put(txn, coll, "plain", "1"));
    OK(kiln_coll_rename(txn, coll, "new"));
    OK(kiln_txn_commit(txn));
    db_abandon(db);
    open_held(AT_START, 0);
    txn = engine_begin(db, KILN_READ);
    CHECK_VALUE(txn, coll, "plain", "1");
    waits = !early_get(txn, coll, (kiln_slice){"spliced", 7}, &(kiln_slice){0}) &&
            !early_get(txn, coll, (kiln_slice){"gone", 4}, &(kiln_slice){0}) &&
            !early_coll(txn, (kiln_slice){"old", 3}, &found);
    CHECK(waits);
    let_go();
    OK(kiln_value_size(txn, coll, "spliced", 7, &size));
    CHECK_EQ(size, sizeof(large) + 2);
    CHECK_VALUE(txn, coll, "gone", NULL);
    STATUS(kiln_coll_open(txn, "old", 0, &found), KILN_NOTFOUND);
    CHECK_EQ(engine_coll(txn, "new"), coll);
    kiln_txn_abort(txn);
    OK(kiln_close(db));
}

static void
other_calls_wait_for_the_replay(void)
{
    crashed_new();
    for (unsigned which = 0; which < WAITING_CALLS; which++) {
        open_held(AT_START, 0);
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        CHECK_EQ(engine_coll(txn, "a"), model.colls[0]);
        CHECK_EQ(engine_stat(db).recovery_ns, 0);
        let_go();
        OK(waiting_call(txn, which));
        CHECK(early_is_done(db));
        kiln_txn_abort(txn);
        work_and_crash();
    }
    open_held(NULL, KILN_REPLAY_FIRST | KILN_NO_WARM);
    CHECK(early_is_done(db));
    check_and_close();
}

/* The log's files are away when the replay wants them. */
static void
segments_move(const char *from, const char *to)
{
    for (unsigned i = 1; i < 64; i++) {
        char a[600], b[600];
        snprintf(a, sizeof(a), "%s/db/rfl/%016x.%s", test_dir(), i, from);
        snprintf(b, sizeof(b), "%s/db/rfl/%016x.%s", test_dir(), i, to);
        (void)rename(a, b);
    }
}

static void
a_replay_that_fails_shows_no_old_state_and_loses_nothing(void)
{
    kiln_txn *txn, *later;
    kiln_slice value;

    crashed_new();
    open_held(AT_START, 0);
    txn = engine_begin(db, KILN_WRITE);
    segments_move("rfl", "away");
    let_go();
    STATUS(kiln_get(txn, model.colls[0], &(uint64_t){0}, 8, &value), KILN_CORRUPT);
    CHECK_HAS(kiln_txn_error(txn)->text, "the replay of the log failed");
    for (unsigned which = 0; which < WAITING_CALLS; which++)
        STATUS(waiting_call(txn, which), KILN_CORRUPT);
    CHECK_EQ(kiln_txn_id(txn), 0);
    CHECK(engine_stat(db).recovery_ns > 0);
    kiln_txn_abort(txn);
    STATUS(kiln_txn_begin(db, KILN_READ, &later), KILN_CORRUPT);
    STATUS(kiln_txn_begin(db, KILN_WRITE, &later), KILN_CORRUPT);
    STATUS(kiln_close(db), KILN_CORRUPT);
    segments_move("away", "rfl");
    open_held(NULL, KILN_NO_WARM);
    check_and_close();
}

static void
a_shortage_that_passes_does_not_fail_the_replay(void)
{
    crashed_new();
    for (uint64_t round = 0; round < 12; round++) {
        open_held(AT_START, KILN_NO_WARM);
        ftk_fault_arm(round % 2 ? FTK_FAULT_ALLOC : FTK_FAULT_DESCRIPTOR,
                      ftk_random_below(&rng, round % 2 ? 40 : 2), 2);
        let_go();
        CHECK_OK(early_wait(db));
        ftk_fault_disarm();
        all_check(NULL, &model);
        work_and_crash();
    }
}

/* Transactions of random puts, one of them in fragments, until the file is full; their number. */
static unsigned
load_and_crash(unsigned most)
{
    unsigned count = 0;
    uint64_t checkpoints;

    open_held(NULL, KILN_NO_WARM);
    checkpoints = engine_stat(db).checkpoints;
    for (; count < most; count++) {
        kiln_txn *txn = engine_begin(db, KILN_WRITE);
        kiln_coll coll = engine_coll(txn, "a");
        kiln_status rc = KILN_OK;
        for (unsigned i = 0; i < (count == 1600 ? 6000 : 100) && rc == KILN_OK; i++) {
            uint64_t key = ftk_random_at(1, count * 100 + i % 100);
            rc = engine_series(txn, coll, key, key + 1, 100);
        }
        if (kiln_txn_commit(txn) != KILN_OK || rc != KILN_OK ||
            engine_stat(db).checkpoints != checkpoints)
            break;
    }
    db_abandon(db);
    return count;
}

/* The file system says that there is room, so the replay goes behind the open. */
static void
a_database_that_was_killed_at_its_quota_opens(void)
{
    struct rlimit before;
    uint64_t count, keys = 0;
    kiln_txn *txn;

    REQUIRE(signal(SIGXFSZ, SIG_IGN) != SIG_ERR && getrlimit(RLIMIT_FSIZE, &before) == 0);
    REQUIRE(setrlimit(RLIMIT_FSIZE, &(struct rlimit){32 << 20, before.rlim_max}) == 0);
    count = load_and_crash(10000);
    OK(kiln_remove(test_path("db"), NULL));
    count = load_and_crash((unsigned)count);
    open_held(NULL, KILN_NO_WARM);
    txn = engine_begin(db, KILN_READ);
    STATUS(kiln_coll_count(txn, 1, &keys), KILN_OK);
    CHECK(keys >= count * 100);
    kiln_txn_abort(txn);
    STATUS(kiln_close(db), KILN_OK);
    REQUIRE(setrlimit(RLIMIT_FSIZE, &before) == 0);
}

TEST_MAIN("engine_early", TEST(a_database_that_was_killed_at_its_quota_opens),
          TEST(a_shortage_that_passes_does_not_fail_the_replay),
          TEST(gets_see_what_was_committed_before_during_and_behind_the_replay),
          TEST(an_early_reader_keeps_its_state_and_its_values),
          TEST(sizes_and_pieces_of_large_values_do_not_wait),
          TEST(what_the_log_has_in_parts_is_left_to_the_replay),
          TEST(other_calls_wait_for_the_replay),
          TEST(a_replay_that_fails_shows_no_old_state_and_loses_nothing))
