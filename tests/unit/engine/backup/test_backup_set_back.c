/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/backup/test_backup_set_back.c -- a database is put back from copies of its
 * files between backups, archiving and restores.  Every restore gives a state that existed and
 * descends from its backup, or is refused before it writes.
 */
#include "engine/open/history.h"
#include "ftk/clock.h"
#include "tests/support/backup_testing.h"

enum { STEPS = 120, STATES_MAX = 2 * STEPS + 2, COPIES = 3, NAMES_MAX = 256, NAME_BYTES = 96 };

#define DAY_NS (UINT64_C(86400) * 1000000000)

static struct shop shop;
static uint64_t wall_ns, steady_ns;

static uint64_t
steady_tick(void *context)
{
    (void)context;
    return steady_ns += 1000;
}

static uint64_t
wall_tick(void *context)
{
    return wall_ns + steady_tick(context);
}

static void
clock_sleep(void *context, uint64_t ns)
{
    (void)context;
    steady_ns += ns;
}

static void
begin(const char *archive)
{
    static struct ftk_clock_ops ticking = {steady_tick, wall_tick, clock_sleep};

    wall_ns = UINT64_C(1700000000000000000);
    ftk_clock_use(&ticking, NULL);
    shop_begin(&shop, simdisk_new(&(struct simdisk_options){.seed = test_seed()}), "/db", archive,
               0);
}

static void
end(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    simdisk_free(shop.sim);
    ftk_clock_use(NULL, NULL);
}

static void
reopen(void)
{
    REQUIRE_OK(kiln_close(shop.db));
    shop_open(&shop);
}

/* ---- copies ---------------------------------------------------------------------------------- */

struct names {
    char all[NAMES_MAX][NAME_BYTES];
    size_t count;
};

static ftk_status
name_add(void *context, const char *name)
{
    struct names *names = context;

    REQUIRE(names->count < NAMES_MAX);
    if (strcmp(name, "rfl") != 0)
        snprintf(names->all[names->count++], NAME_BYTES, "%s", name);
    return FTK_OK;
}

static struct ftk_dir *
dir_list(const char *path, struct names *names_out)
{
    struct ftk_disk *disk = shop.environment.disk;
    struct ftk_dir *dir;

    (void)disk->ops->mkdir(disk, NULL, path);
    names_out->count = 0;
    REQUIRE_OK(ftk_dir_open(disk, path, &dir));
    REQUIRE_OK(ftk_dir_list(dir, name_add, names_out));
    return dir;
}

/* Over the file that is there, which keeps its inode. */
static void
file_copy(struct ftk_dir *from, struct ftk_dir *to, const char *name)
{
    static const uint8_t zeros[64 << 10];
    static uint8_t part[sizeof(zeros)];
    struct ftk_file *in, *out;
    uint64_t size;

    REQUIRE_OK(ftk_file_open_in(from, name, FTK_OPEN_READ_ONLY, &in));
    REQUIRE_OK(ftk_file_open_in(to, name, FTK_OPEN_CREATE, &out));
    REQUIRE_OK(ftk_file_size(in, &size));
    REQUIRE_OK(ftk_file_truncate(out, 0));
    REQUIRE_OK(ftk_file_truncate(out, size));
    for (uint64_t at = 0; at < size; at += sizeof(part)) {
        size_t bytes = size - at < sizeof(part) ? (size_t)(size - at) : sizeof(part);

        REQUIRE_OK(ftk_file_read(in, part, bytes, at));
        if (memcmp(part, zeros, bytes) != 0)
            REQUIRE_OK(ftk_file_write(out, part, bytes, at));
    }
    REQUIRE_OK(ftk_file_sync(out));
    ftk_file_close(out);
    ftk_file_close(in);
}

static void
dir_copy(const char *from_path, const char *to_path)
{
    static struct names old, wanted;
    struct ftk_dir *to = dir_list(to_path, &old), *from = dir_list(from_path, &wanted);

    for (size_t i = 0; i < old.count; i++)
        if (strcmp(old.all[i], "data.kdb") != 0)
            REQUIRE_OK(ftk_dir_remove(to, old.all[i]));
    for (size_t i = 0; i < wanted.count; i++)
        file_copy(from, to, wanted.all[i]);
    REQUIRE_OK(ftk_dir_sync(to));
    ftk_dir_close(from);
    ftk_dir_close(to);
}

static void
database_copy(const char *from, const char *to)
{
    char from_log[32], to_log[32];

    snprintf(from_log, sizeof(from_log), "%s/rfl", from);
    snprintf(to_log, sizeof(to_log), "%s/rfl", to);
    dir_copy(from, to);
    dir_copy(from_log, to_log);
}

struct copy {
    char path[16];
    struct shop_model model;
    int state;
};

/* The copy of an open database is what a file system snapshot has. */
static void
copy_make(struct copy *copy, unsigned number, bool closed)
{
    snprintf(copy->path, sizeof(copy->path), "/copy%u", number);
    copy->model = shop.model;
    if (closed)
        REQUIRE_OK(kiln_close(shop.db));
    database_copy("/db", copy->path);
    if (closed)
        shop_open(&shop);
}

static void
set_back(const struct copy *copy)
{
    db_abandon(shop.db);
    database_copy(copy->path, "/db");
    shop.model = copy->model;
    shop_open(&shop);
}

/* ---- restores -------------------------------------------------------------------------------- */

static kiln_restore_report report;

/* A refusal must come before anything is written, and a dry run must give the same answer. */
static ftk_status
restore(kiln_restore_options options, uint64_t *digest_out)
{
    struct simdisk *sim = simdisk_clone(shop.sim, 1);
    struct db_environment environment = shop_environment(sim);
    struct ftk_error error;
    ftk_status verified, rc;

    options.flags = KILN_RESTORE_DRY_RUN;
    verified = backup_restore("/new", &options, &environment, &report);
    options.flags = 0;
    rc = backup_restore("/new", &options, &environment, &report);
    error = *ftk_error_last();
    CHECK_EQ(rc, verified);
    *digest_out = 0;
    if (rc == FTK_OK)
        *digest_out = shop_digest_at(&environment, "/new");
    else
        CHECK(!shop_has_file(environment.disk, "/new"));
    simdisk_free(sim);
    ftk_error_set(&error);
    return rc;
}

static kiln_restore_options
from(const char *backup, const char *lost_rfl_dir, uint32_t target, uint64_t value)
{
    static const char *path;
    kiln_restore_options options = shop_chain(&path, 1);

    path = backup;
    options.archive_dir = "/archive";
    options.lost_rfl_dir = lost_rfl_dir;
    options.target = target;
    options.target_value = value;
    return options;
}

#define CHECK_RESTORES(options, wanted)                                                            \
    do {                                                                                           \
        uint64_t digest;                                                                           \
        CHECK_OK(restore(options, &digest));                                                       \
        CHECK_EQ(digest, wanted);                                                                  \
    } while (0)

static ftk_status
backup_try(const char *path, const kiln_backup_info *since, kiln_backup_info *info_out)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;

    options.path = path;
    options.since = since;
    kiln_backup_info_init(info_out);
    return kiln_backup(shop.db, &options, info_out);
}

static uint64_t
prune(const kiln_backup_info *backup)
{
    kiln_prune_options options = KILN_PRUNE_OPTIONS_INIT;
    kiln_prune_report pruned = {.size = sizeof(pruned)};

    options.backup = backup;
    REQUIRE_OK(backup_prune(shop.environment.disk, "/archive", &options, &pruned));
    return pruned.removed;
}

/* ---- single cases ---------------------------------------------------------------------------- */

static void
commit_and_archive(void)
{
    shop_commit(&shop, 10);
    REQUIRE_OK(kiln_archive_now(shop.db));
}

static void
each_history_is_archived_and_restored_by_itself(void)
{
    static struct copy copy;
    uint64_t undone, undone_id, undone_ns, at_backup, ignored;

    begin("/archive");
    shop_backup(&shop, "/common", NULL, 0);
    copy_make(&copy, 0, true);
    shop_commit(&shop, 10);
    shop_backup(&shop, "/undone", NULL, 0);
    shop_commit(&shop, 10);
    undone = shop_digest(&shop);
    undone_id = shop_txn_id(&shop);
    undone_ns = ftk_clock_wall_ns();
    REQUIRE_OK(kiln_archive_now(shop.db));
    set_back(&copy);
    shop_commit(&shop, 10);
    at_backup = shop_digest(&shop);
    shop_backup(&shop, "/wanted", NULL, 0);
    shop_commit(&shop, 10);
    CHECK_RESTORES(from("/wanted", NULL, 0, 0), at_backup);
    CHECK_EQ(report.other_histories, 1);
    CHECK_RESTORES(from("/wanted", "/db/rfl", 0, 0), shop_digest(&shop));
    commit_and_archive();
    CHECK_RESTORES(from("/wanted", NULL, 0, 0), shop_digest(&shop));
    CHECK_RESTORES(from("/common", NULL, 0, 0), shop_digest(&shop));
    CHECK_EQ(report.other_histories, 1);
    CHECK_RESTORES(from("/common", NULL, KILN_RESTORE_TXN, undone_id), undone);
    CHECK_RESTORES(from("/common", NULL, KILN_RESTORE_TIME, undone_ns), undone);
    CHECK_RESTORES(from("/undone", NULL, 0, 0), undone);
    CHECK_STATUS(restore(from("/undone", "/db/rfl", 0, 0), &ignored), FTK_FOREIGN);
    end();
}

static void
an_abandoned_backup_is_no_base_and_no_link(void)
{
    static struct copy copy;
    kiln_backup_info common, undone, info;
    uint64_t ignored;

    begin(NULL);
    shop_commit(&shop, 100);
    common = shop_backup(&shop, "/common", NULL, 0);
    copy_make(&copy, 0, false);
    shop_commit(&shop, 100);
    undone = shop_backup(&shop, "/undone", &common, 0);
    set_back(&copy);
    shop.db->birth_next += undone.txn_id; /* the numbers alone do not show the set-back */
    shop_commit(&shop, 100);
    CHECK_STATUS(backup_try("/refused", &undone, &info), FTK_FOREIGN);
    CHECK_HAS(ftk_error_last()->text, "another history");
    shop_backup(&shop, "/wanted", &common, 0);
    CHECK_RESTORES(shop_chain((const char *[]){"/common", "/wanted"}, 2), shop_digest(&shop));
    CHECK_STATUS(
        restore(shop_chain((const char *[]){"/common", "/undone", "/wanted"}, 3), &ignored),
        FTK_FOREIGN);
    end();
}

static void
a_base_outlasts_more_opens_than_the_header_lists(void)
{
    kiln_backup_info first, info;

    begin(NULL);
    first = shop_backup(&shop, "/first", NULL, 0);
    for (unsigned i = 0; i < HEADER_ANCESTORS_MAX * 3 / 2 + 2; i++) {
        shop_commit(&shop, 3);
        reopen();
    }
    shop_backup(&shop, "/more", &first, 0);
    CHECK_RESTORES(shop_chain((const char *[]){"/first", "/more"}, 2), shop_digest(&shop));
    first.file_number++;
    CHECK_STATUS(backup_try("/refused", &first, &info), FTK_FOREIGN);
    CHECK_HAS(ftk_error_last()->text, "another history");
    first.file_number--;
    REQUIRE(simdisk_flip(shop.sim, "/db/" HISTORY_FILE, 5 * HISTORY_ENTRY_BYTES + ANCESTOR_TXN, 1));
    CHECK_STATUS(backup_try("/refused", &first, &info), FTK_FOREIGN);
    CHECK_HAS(ftk_error_last()->text, HISTORY_FILE);
    end();
}

static void
prune_by_an_abandoned_backup(uint64_t clock_back_ns)
{
    static struct copy copy;
    kiln_backup_info undone;
    uint64_t last_id;

    begin("/archive");
    shop_commit(&shop, 10);
    copy_make(&copy, 0, true);
    for (int i = 0; i < 4; i++)
        commit_and_archive();
    undone = shop_backup(&shop, "/undone", NULL, 0);
    commit_and_archive();
    wall_ns -= clock_back_ns;
    set_back(&copy);
    shop_commit(&shop, 10);
    shop_backup(&shop, "/wanted", NULL, 0);
    for (int i = 0; i < 3; i++)
        commit_and_archive();
    last_id = shop_txn_id(&shop);
    CHECK_EQ(prune(&undone), 4);
    CHECK_EQ(prune(&undone), 0);
    CHECK_RESTORES(from("/wanted", NULL, KILN_RESTORE_TXN, last_id), shop_digest(&shop));
    if (clock_back_ns == 0) { /* else the abandoned segments may be later log, past a gap */
        CHECK_RESTORES(from("/wanted", "/db/rfl", 0, 0), shop_digest(&shop));
        CHECK_RESTORES(from("/wanted", NULL, 0, 0), shop_digest(&shop));
    }
    end();
}

static void
pruning_by_an_abandoned_backup_keeps_the_live_history(void)
{
    prune_by_an_abandoned_backup(0);
    prune_by_an_abandoned_backup(DAY_NS); /* a virtual machine is put back with its clock */
}

/* As the live log grows, it ends at some point exactly where the abandoned segment begins. */
static void
an_abandoned_segment_that_abuts_the_live_log_does_not_continue_it(void)
{
    static struct copy copy;
    kiln_backup_info undone;

    begin("/archive");
    copy_make(&copy, 0, true);
    for (int i = 0; i < 4; i++)
        commit_and_archive();
    undone = shop_backup(&shop, "/undone", NULL, 0);
    commit_and_archive();
    CHECK_EQ(prune(&undone), 4);
    set_back(&copy);
    shop_backup(&shop, "/wanted", NULL, 0);
    commit_and_archive(); /* the copy's segment is older than the abandoned one: that is a gap */
    for (int i = 0; i < 5; i++) {
        shop_commit(&shop, 10);
        reopen();
        CHECK_RESTORES(from("/wanted", "/db/rfl", 0, 0), shop_digest(&shop));
        commit_and_archive();
        CHECK_RESTORES(from("/wanted", NULL, 0, 0), shop_digest(&shop));
    }
    end();
}

static void
pruning_by_the_live_history_removes_the_abandoned_one(void)
{
    static struct copy copy;
    kiln_backup_info wanted;

    begin("/archive");
    copy_make(&copy, 0, true);
    commit_and_archive();
    commit_and_archive();
    set_back(&copy);
    for (int i = 0; i < 3; i++)
        commit_and_archive();
    wanted = shop_backup(&shop, "/wanted", NULL, 0);
    commit_and_archive();
    CHECK_EQ(prune(&wanted), 2 + 3);
    CHECK_RESTORES(from("/wanted", NULL, 0, 0), shop_digest(&shop));
    end();
}

static void
a_clock_that_was_once_ahead_affects_neither_pruning_nor_the_choice_of_a_history(void)
{
    static struct copy copy;
    kiln_backup_info last;

    begin("/archive");
    shop_backup(&shop, "/first", NULL, 0);
    wall_ns += DAY_NS;
    reopen();
    commit_and_archive();
    wall_ns -= DAY_NS;
    for (int i = 0; i < 3; i++)
        commit_and_archive();
    last = shop_backup(&shop, "/last", NULL, 0);
    copy_make(&copy, 0, true);
    for (int i = 0; i < 3; i++)
        commit_and_archive();
    set_back(&copy);
    commit_and_archive();
    CHECK_RESTORES(from("/first", NULL, 0, 0), shop_digest(&shop));
    CHECK_EQ(prune(&last), 4);
    CHECK_RESTORES(from("/last", NULL, 0, 0), shop_digest(&shop));
    end();
}

static int
name_compare(const void *left, const void *right)
{
    return strcmp(left, right);
}

static void
a_gap_is_refused_although_the_clock_went_back_in_it(void)
{
    static struct names names;
    struct ftk_dir *archive;
    uint64_t ignored;

    begin("/archive");
    shop_backup(&shop, "/backup", NULL, 0);
    for (int i = 0; i < 4; i++) {
        wall_ns -= DAY_NS;
        commit_and_archive();
    }
    archive = dir_list("/archive", &names);
    REQUIRE(names.count == 4);
    qsort(names.all, names.count, NAME_BYTES, name_compare);
    REQUIRE_OK(ftk_dir_remove(archive, names.all[1]));
    ftk_dir_close(archive);
    CHECK_STATUS(restore(from("/backup", NULL, 0, 0), &ignored), FTK_CORRUPT);
    CHECK_HAS(ftk_error_last()->text, "gap");
    end();
}

/* Such a log cannot be told from a stale copy of the log, so the error names both choices. */
static void
a_lost_log_that_ends_before_the_archive_is_refused_with_the_reason(void)
{
    static struct copy copy;
    kiln_restore_options options = from("/backup", "/copy0/rfl", 0, 0);
    uint64_t at_copy, ignored;

    begin("/archive");
    shop_backup(&shop, "/backup", NULL, 0);
    shop_commit(&shop, 10);
    at_copy = shop_digest(&shop);
    copy_make(&copy, 0, true);
    commit_and_archive();
    commit_and_archive();
    CHECK_STATUS(restore(options, &ignored), FTK_CORRUPT);
    CHECK_HAS(ftk_error_last()->text, "older copy");
    options.archive_dir = NULL;
    CHECK_RESTORES(options, at_copy);
    end();
}

static void
a_data_file_does_not_open_with_the_log_of_another_history(void)
{
    static struct copy early, undone;
    kiln_db *db;

    begin("/archive");
    shop_commit(&shop, 10);
    copy_make(&early, 0, true);
    for (unsigned history = 0; history < 2; history++) { /* records of equal sizes */
        kiln_txn *txn;

        shop.db->birth_next = UINT64_C(1) << 40;
        for (unsigned i = 0; i <= history; i++) {
            REQUIRE_OK(kiln_txn_begin(shop.db, KILN_WRITE, &txn));
            shop_set(&shop, txn, 0, i, 100);
            REQUIRE_OK(kiln_txn_commit(txn));
        }
        if (history == 0) {
            copy_make(&undone, 1, true);
            set_back(&early);
        }
    }
    dir_copy("/db/rfl", "/copy1/rfl");
    shop.options.flags = KILN_LOG_MOVED;
    shop.options.rfl_dir = "/copy1/rfl";
    CHECK_STATUS(db_open("/copy1", &shop.options, &shop.environment, &db), FTK_FOREIGN);
    CHECK_HAS(ftk_error_last()->text, "another history");
    end();
}

static void
the_report_shows_a_database_that_was_restored_from_this_one(void)
{
    kiln_restore_options options = from("/backup", NULL, 0, 0);
    uint64_t old, ignored;

    begin("/archive");
    shop_backup(&shop, "/backup", NULL, 0);
    commit_and_archive();
    old = shop_digest(&shop);
    REQUIRE_OK(backup_restore("/restored", &options, &shop.environment, &report));
    CHECK_EQ(report.restored_segments + report.other_histories, 0);
    shop.path = "/restored";
    reopen();
    commit_and_archive();
    CHECK_STATUS(restore(options, &ignored), FTK_NOTFOUND);
    CHECK_EQ(report.restored_segments, 1);
    CHECK_RESTORES(from("/backup", NULL, KILN_RESTORE_TXN, report.txn_id), old);
    end();
}

static void
the_end_of_the_log_is_reached_by_its_time_or_with_the_lost_log(void)
{
    uint64_t ignored;

    begin("/archive");
    shop_backup(&shop, "/backup", NULL, 0);
    commit_and_archive();
    CHECK_RESTORES(from("/backup", NULL, 0, 0), shop_digest(&shop));
    CHECK_RESTORES(from("/backup", NULL, KILN_RESTORE_TIME, report.last_ns), shop_digest(&shop));
    CHECK_RESTORES(from("/backup", NULL, KILN_RESTORE_TIME, report.first_ns), 0);
    shop_commit(&shop, 10);
    CHECK_STATUS(restore(from("/backup", NULL, KILN_RESTORE_TIME, ftk_clock_wall_ns()), &ignored),
                 FTK_NOTFOUND);
    CHECK_RESTORES(from("/backup", "/db/rfl", KILN_RESTORE_TIME, ftk_clock_wall_ns()),
                   shop_digest(&shop));
    end();
}

static void
steps_of_the_clock_are_reported_and_pauses_are_not(void)
{
    const uint64_t second = 1000000000, hour = 3600 * second;
    uint64_t jumped, early, early_ns, ignored;

    begin("/archive");
    shop_backup(&shop, "/backup", NULL, 0);
    shop_commit(&shop, 10);
    early = shop_digest(&shop);
    early_ns = ftk_clock_wall_ns();
    steady_ns += hour;
    commit_and_archive();
    CHECK_RESTORES(from("/backup", NULL, 0, 0), shop_digest(&shop));
    CHECK_EQ(report.clock_back_ns + report.clock_jump_ns, 0);
    wall_ns += hour + second / 2;
    shop_commit(&shop, 10);
    jumped = shop_txn_id(&shop);
    wall_ns -= 3 * hour + second / 2;
    commit_and_archive();
    CHECK_STATUS(restore(from("/backup", NULL, KILN_RESTORE_TIME, early_ns), &ignored),
                 FTK_NOTFOUND);
    CHECK_HAS(ftk_error_last()->text, "went back");
    CHECK_EQ(report.clock_jump_ns / second, 3600);
    CHECK_EQ(report.clock_jump_txn_id, jumped);
    CHECK_EQ(report.clock_back_ns / second, 3 * 3600);
    CHECK(report.clock_back_txn_id > jumped);
    CHECK_RESTORES(from("/backup", NULL, KILN_RESTORE_TXN, report.txn_id), early);
    end();
}

/* ---- the model ------------------------------------------------------------------------------- */

/* Each step adds a state as a child of the current one, so the states form a tree. */
struct state {
    int parent;
    int commit; /* the nearest ancestor, or itself, that changed the contents */
    unsigned set_backs;
    bool archived; /* by kiln_archive_now, before the next set-back */
    uint64_t digest, txn_id, ns;
};

struct backup {
    char path[16];
    kiln_backup_info info;
    int state, base; /* base -1: a full one */
};

static struct model {
    struct state states[STATES_MAX];
    struct backup backups[STEPS + 1];
    struct copy copies[COPIES];
    int state_count, backup_count, copy_count, current;
    int oldest_kept; /* the backup that the archive was last pruned by */
    unsigned set_backs;
} model;
static unsigned exact_count, restored_count, refused_count;

static bool
descends(int state, int ancestor)
{
    while (state > ancestor)
        state = model.states[state].parent;
    return state == ancestor;
}

static void
state_add(bool committed)
{
    const int n = model.state_count++;

    REQUIRE(n < STATES_MAX);
    model.states[n] = (struct state){.parent = model.current,
                                     .commit = committed ? n : model.states[model.current].commit,
                                     .set_backs = model.set_backs,
                                     .digest = shop_digest(&shop),
                                     .txn_id = shop_txn_id(&shop),
                                     .ns = ftk_clock_wall_ns()};
    model.current = n;
}

static void
model_backup(void)
{
    struct backup *backup = &model.backups[model.backup_count];
    const struct backup *base = NULL;
    ftk_status rc;

    backup->base = -1;
    if (model.backup_count > 0 && shop_below(&shop, 3) > 0) {
        backup->base = (int)shop_below(&shop, (uint64_t)model.backup_count);
        base = &model.backups[backup->base];
    }
    snprintf(backup->path, sizeof(backup->path), "/backup%d", model.backup_count);
    rc = backup_try(backup->path, base != NULL ? &base->info : NULL, &backup->info);
    if (base == NULL || descends(model.current, base->state))
        REQUIRE_OK(rc);
    else if (!descends(model.current, model.states[base->state].commit))
        REQUIRE_STATUS(rc, FTK_FOREIGN);
    state_add(false);
    backup->state = model.current;
    model.backup_count += rc == FTK_OK;
}

static bool
has_existed(uint64_t digest, const struct backup *backup)
{
    for (int i = 0; i < model.state_count; i++)
        if (model.states[i].digest == digest && descends(i, model.states[backup->state].commit))
            return true;
    return false;
}

/* A chain that ends with backup `last`.  If `wrong`, one of its links is drawn at random. */
static size_t
chain_draw(int last, bool wrong, const char **paths_out)
{
    size_t count = 0;

    for (int n = last; n >= 0; n = model.backups[n].base)
        count++;
    for (size_t at = count; last >= 0; last = model.backups[last].base)
        paths_out[--at] = model.backups[last].path;
    if (wrong && count > 1)
        paths_out[shop_below(&shop, count - 1)] =
            model.backups[shop_below(&shop, (uint64_t)model.backup_count)].path;
    return count;
}

static void
model_restore(void)
{
    const int last = (int)shop_below(&shop, (uint64_t)model.backup_count);
    const struct backup *backup = &model.backups[last];
    const bool wrong = shop_below(&shop, 6) == 0;
    const char *paths[STEPS + 1];
    kiln_restore_options options = shop_chain(paths, chain_draw(last, wrong, paths));
    int goal =
        backup->state + (int)shop_below(&shop, (uint64_t)(model.state_count - backup->state));
    bool promised;
    uint64_t digest;
    ftk_status rc;

    options.archive_dir = "/archive";
    options.lost_rfl_dir = shop_below(&shop, 2) == 0 ? "/db/rfl" : NULL;
    options.target = (uint32_t)shop_below(&shop, 3);
    if (options.target == KILN_RESTORE_LATEST) {
        goal = model.current;
        /* Until its first record, a log that was put back may not show its history. */
        promised = options.lost_rfl_dir != NULL && model.states[goal].commit == goal &&
                   model.states[goal].set_backs == model.set_backs;
    } else {
        goal = model.states[goal].commit;
        promised = model.states[goal].archived;
        options.target_value =
            options.target == KILN_RESTORE_TIME ? model.states[goal].ns : model.states[goal].txn_id;
    }
    promised &= !wrong && last >= model.oldest_kept && descends(goal, backup->state);
    rc = restore(options, &digest);
    REQUIRE_MSG(!promised || (rc == FTK_OK && digest == model.states[goal].digest),
                "from state %d to state %d of %d, target %u: %s", backup->state, goal,
                model.current, options.target, rc == FTK_OK ? "" : ftk_error_last()->text);
    REQUIRE(rc != FTK_OK || has_existed(digest, backup));
    exact_count += promised;
    restored_count += rc == FTK_OK;
    refused_count += rc != FTK_OK;
}

static void
model_step(void)
{
    const uint64_t kind = shop_below(&shop, 100);

    if (kind < 14) {
        model_backup();
    } else if (kind < 30) {
        REQUIRE_OK(kiln_archive_now(shop.db));
        for (int n = model.current; n >= 0; n = model.states[n].parent)
            model.states[n].archived |= model.states[n].set_backs == model.set_backs;
    } else if (kind < 40) {
        unsigned n = (unsigned)model.copy_count++ % COPIES;

        copy_make(&model.copies[n], n, shop_below(&shop, 2) == 0);
        model.copies[n].state = model.current;
    } else if (kind < 49 && model.copy_count > 0) {
        const struct copy *copy =
            &model.copies[shop_below(&shop, model.copy_count < COPIES ? 1 : COPIES)];

        set_back(copy);
        model.current = copy->state;
        model.set_backs++;
    } else if (kind < 54) {
        reopen();
    } else if (kind < 59) {
        db_abandon(shop.db);
        shop_open(&shop);
    } else if (kind < 61) {
        model.oldest_kept +=
            (int)shop_below(&shop, (uint64_t)(model.backup_count - model.oldest_kept));
        (void)prune(&model.backups[model.oldest_kept].info);
    }
    if (shop_below(&shop, 4) > 0) {
        kiln_txn *txn;

        REQUIRE_OK(kiln_txn_begin(shop.db, KILN_WRITE, &txn));
        shop_set(&shop, txn, 0, 0, shop_below(&shop, 30) == 0 ? 700000 : 50);
        shop_change(&shop, txn, shop_below(&shop, 8));
        REQUIRE_OK(kiln_txn_commit(txn));
        state_add(true);
    }
}

static void
every_restore_is_a_state_that_existed_or_is_refused(void)
{
    const uint64_t rounds = test_rounds(getenv("KILN_TEST_LONG") != NULL ? 60 : 3);

    for (uint64_t round = 0; round < rounds; round++) {
        begin("/archive");
        for (uint64_t i = 0; i < round; i++) /* each round has its own sequence */
            ftk_random_seed(&shop.random, ftk_random_next(&shop.random));
        model = (struct model){.current = -1};
        state_add(true);
        model_backup();
        REQUIRE_OK(kiln_archive_now(shop.db));
        for (unsigned step = 0; step < STEPS; step++) {
            model_step();
            if (shop_below(&shop, 2) == 0)
                model_restore();
        }
        end();
    }
    printf("%u restored, %u of them to a promised state; %u refused\n", restored_count, exact_count,
           refused_count);
    CHECK(exact_count > 0 && restored_count > exact_count && refused_count > 0);
}

TEST_MAIN("backup_set_back", TEST(each_history_is_archived_and_restored_by_itself),
          TEST(an_abandoned_backup_is_no_base_and_no_link),
          TEST(a_base_outlasts_more_opens_than_the_header_lists),
          TEST(pruning_by_an_abandoned_backup_keeps_the_live_history),
          TEST(an_abandoned_segment_that_abuts_the_live_log_does_not_continue_it),
          TEST(pruning_by_the_live_history_removes_the_abandoned_one),
          TEST(a_clock_that_was_once_ahead_affects_neither_pruning_nor_the_choice_of_a_history),
          TEST(a_gap_is_refused_although_the_clock_went_back_in_it),
          TEST(a_lost_log_that_ends_before_the_archive_is_refused_with_the_reason),
          TEST(a_data_file_does_not_open_with_the_log_of_another_history),
          TEST(the_report_shows_a_database_that_was_restored_from_this_one),
          TEST(the_end_of_the_log_is_reached_by_its_time_or_with_the_lost_log),
          TEST(steps_of_the_clock_are_reported_and_pauses_are_not),
          TEST(every_restore_is_a_state_that_existed_or_is_refused))
