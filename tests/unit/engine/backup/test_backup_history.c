/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/backup/test_backup_history.c -- a database lives through commits, aborts,
 * crashes, compactions and backups; then it is restored to times and transactions drawn by chance,
 * and is what the model was then.
 */
#include <stdatomic.h>

#include "ftk/clock.h"
#include "tests/support/backup_testing.h"

enum { STEPS = 400, POINTS = 200, BACKUPS_MAX = STEPS + 1 };

struct moment {
    uint64_t txn_id, ns, digest;
    unsigned backups; /* so many were made before it */
};

struct history {
    struct shop shop;
    struct moment moments[STEPS];
    char names[BACKUPS_MAX][24];
    kiln_backup_info infos[BACKUPS_MAX];
    int bases[BACKUPS_MAX]; /* -1: a full one */
    unsigned backups;
};

static _Atomic uint64_t clock_now = UINT64_C(1700000000000000000);

static uint64_t
clock_tick(void *context)
{
    (void)context;
    return atomic_fetch_add(&clock_now, 1000);
}

static void
clock_sleep(void *context, uint64_t ns)
{
    (void)context;
    atomic_fetch_add(&clock_now, ns);
}

static const struct ftk_clock_ops ticking = {clock_tick, clock_tick, clock_sleep};

static void
backup_next(struct history *history)
{
    struct shop *shop = &history->shop;
    unsigned n = history->backups++;
    int base = n == 0 || shop_below(shop, 5) == 0 ? -1 : (int)n - 1;

    if (base > 0 && shop_below(shop, 3) == 0)
        base--;
    history->bases[n] = base;
    snprintf(history->names[n], sizeof(history->names[n]), "/backup%u", n);
    history->infos[n] = shop_backup(
        shop, history->names[n], base < 0 ? NULL : &history->infos[base], shop_below(shop, 6) == 0);
}

/* With savepoints, and at times so large that its log leaves before its end. */
static void
transaction_run(struct shop *shop)
{
    static struct shop_model at_begin, at_savepoint;
    kiln_txn *txn;
    kiln_coll coll;

    at_begin = shop->model;
    REQUIRE_OK(kiln_txn_begin(shop->db, KILN_WRITE, &txn));
    shop_change(shop, txn, 1 + shop_below(shop, 20));
    if (shop_below(shop, 4) == 0) {
        at_savepoint = shop->model;
        REQUIRE_OK(kiln_savepoint(txn));
        shop_change(shop, txn, 5);
        if (shop_below(shop, 2) == 0) {
            REQUIRE_OK(kiln_savepoint_rollback(txn));
            shop->model = at_savepoint;
        }
    }
    if (shop_below(shop, 40) == 0)
        shop_set(shop, txn, 0, 0, 700000);
    if (shop_below(shop, 100) == 0 && kiln_coll_open(txn, shop_names[0], 0, &coll) == KILN_OK) {
        REQUIRE_OK(kiln_coll_drop(txn, coll));
        memset(shop->model.hashes[0], 0, sizeof(shop->model.hashes[0]));
    }
    if (shop_below(shop, 8) == 0) {
        kiln_txn_abort(txn);
        shop->model = at_begin;
    } else {
        REQUIRE_OK(kiln_txn_commit(txn));
    }
}

static void
step_run(struct history *history)
{
    struct shop *shop = &history->shop;
    uint64_t kind = shop_below(shop, 100);

    if (kind < 4) {
        backup_next(history);
    } else if (kind < 8) {
        REQUIRE_OK(kiln_checkpoint(shop->db));
    } else if (kind < 10) {
        REQUIRE_OK(kiln_compact(shop->db, NULL, NULL));
    } else if (kind < 11) {
        REQUIRE_OK(kiln_archive_now(shop->db));
    } else if (kind < 13) {
        REQUIRE_OK(kiln_close(shop->db));
        shop_open(shop);
    } else if (kind < 15) {
        simdisk_kill(shop->sim, ftk_random_next(&shop->random));
        db_abandon(shop->db);
        shop_open(shop);
        if (shop_below(shop, 2) == 0) /* either makes the number of the recovery last */
            REQUIRE_OK(kiln_checkpoint(shop->db));
        else
            shop_commit(shop, 20);
    }
    if (kind >= 10 || shop_below(shop, 2) == 0)
        transaction_run(shop);
}

static void
history_make(struct history *history, struct simdisk *sim)
{
    struct shop *shop = &history->shop;

    shop_begin(shop, sim, "/db", "/archive", 4096u << test_seed() % 3);
    backup_next(history);
    for (unsigned i = 0; i < STEPS; i++) {
        step_run(history);
        history->moments[i] = (struct moment){shop_txn_id(shop), ftk_clock_wall_ns(),
                                              shop_digest(shop), history->backups};
    }
}

static void
point_restore(struct history *history, const struct moment *moment, uint32_t target,
              const char *lost_rfl_dir)
{
    struct shop *shop = &history->shop;
    struct simdisk *sim = simdisk_clone(shop->sim, ftk_random_next(&shop->random));
    struct db_environment environment = shop_environment(sim);
    const char *paths[BACKUPS_MAX];
    kiln_restore_options options;
    kiln_restore_report report;
    size_t first = BACKUPS_MAX;
    int n = (int)moment->backups - 1;

    if (n > 0 && shop_below(shop, 4) == 0)
        n = (int)shop_below(shop, (uint64_t)n);
    for (; n >= 0; n = history->bases[n])
        paths[--first] = history->names[n];
    options = shop_chain(paths + first, BACKUPS_MAX - first);
    options.archive_dir = "/archive";
    options.lost_rfl_dir = lost_rfl_dir;
    options.target = target;
    if (target != KILN_RESTORE_LATEST)
        options.target_value = target == KILN_RESTORE_TIME ? moment->ns : moment->txn_id;
    REQUIRE_OK(backup_restore("/new", &options, &environment, &report));
    REQUIRE_MSG(shop_digest_at(&environment, "/new") == moment->digest, "step %d, target %u",
                (int)(moment - history->moments), target);
    CHECK(report.first_txn_id <= report.txn_id && report.txn_id <= report.last_txn_id);
    simdisk_free(sim);
}

static void
random_points_in_time_are_what_the_model_was(void)
{
    static struct history history;
    struct simdisk *sim = simdisk_new(&(struct simdisk_options){.seed = test_seed()});
    struct shop *shop = &history.shop;

    ftk_clock_use(&ticking, NULL);
    history_make(&history, sim);
    REQUIRE_OK(kiln_archive_now(shop->db));
    for (uint64_t i = 0; i < test_rounds(POINTS); i++)
        point_restore(&history, &history.moments[shop_below(shop, STEPS)],
                      i % 2 == 0 ? KILN_RESTORE_TIME : KILN_RESTORE_TXN,
                      i % 5 == 0 ? "/db/rfl" : NULL);
    point_restore(&history, &history.moments[STEPS - 1], KILN_RESTORE_LATEST, NULL);
    shop_commit(shop, 10); /* which the log of the lost database has alone */
    point_restore(&history, &history.moments[STEPS - 1], KILN_RESTORE_LATEST, NULL);
    history.moments[STEPS - 1].digest = shop_digest(shop);
    point_restore(&history, &history.moments[STEPS - 1], KILN_RESTORE_LATEST, "/db/rfl");
    REQUIRE_OK(kiln_close(shop->db));
    simdisk_free(sim);
    ftk_clock_use(NULL, NULL);
}

/* The open behind the crash finds a blank segment, and the one before in the archive alone. */
static void
a_crash_at_the_end_of_the_archive_is_no_break(void)
{
    static struct shop shop;
    kiln_restore_options options = shop_chain((const char *[]){"/backup"}, 1);
    kiln_restore_report report;

    shop_begin(&shop, simdisk_new(NULL), "/db", "/archive", 0);
    shop_backup(&shop, "/backup", NULL, 0);
    shop_commit(&shop, 10);
    REQUIRE_OK(kiln_archive_now(shop.db));
    db_abandon(shop.db);
    shop_open(&shop);
    shop_commit(&shop, 10);
    REQUIRE_OK(kiln_archive_now(shop.db));
    options.archive_dir = "/archive";
    REQUIRE_OK(backup_restore("/new", &options, &shop.environment, &report));
    CHECK_EQ(shop_digest_at(&shop.environment, "/new"), shop_digest(&shop));
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
}

/* A checkpoint has its time from its end, and its state from its beginning. */
static void
the_time_of_a_backup_has_the_commits_beside_its_checkpoint(void)
{
    static struct shop shop;
    kiln_restore_options options = shop_chain((const char *[]){"/backup"}, 1);
    kiln_restore_report report;
    uint64_t begun_ns;

    ftk_clock_use(&ticking, NULL);
    shop_begin(&shop, simdisk_new(NULL), "/db", "/archive", 0);
    shop_commit(&shop, 10);
    begun_ns = atomic_fetch_add(&clock_now, 1000000000);
    options.target_value = shop_backup(&shop, "/backup", NULL, 0).checkpoint_ns;
    clock_now = begun_ns; /* as another thread would have committed meanwhile */
    shop_commit(&shop, 10);
    clock_now = options.target_value + 1;
    REQUIRE_OK(kiln_archive_now(shop.db));
    options.target = KILN_RESTORE_TIME;
    options.archive_dir = "/archive";
    REQUIRE_OK(backup_restore("/new", &options, &shop.environment, &report));
    CHECK_EQ(shop_digest_at(&shop.environment, "/new"), shop_digest(&shop));
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
    ftk_clock_use(NULL, NULL);
}

TEST_MAIN("backup_history", TEST(random_points_in_time_are_what_the_model_was),
          TEST(a_crash_at_the_end_of_the_archive_is_no_break),
          TEST(the_time_of_a_backup_has_the_commits_beside_its_checkpoint))
