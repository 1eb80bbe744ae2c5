/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/crash/test_crash_mixture.c -- all features together, under all kinds of failure.
 *
 * A database on the simulated disk is changed, compacted, backed up, copied, closed and crashed,
 * while memory, reads, writes, syncs and room are refused.  A twin in memory gets the changes that
 * succeeded, and tells what must be there: in the database, in a secondary, behind a power cut, in
 * a rescue, a copy, an export and a restore.  Where a crash takes commits that were not promised
 * to be durable, the twin is made anew by an import.  KILN_VERBOSE=1 names each action.
 */
#include <stdlib.h>

#include "engine/backup/backup.h"
#include "engine/rescue/rescue.h"
#include "ftk/clock.h"
#include "tests/support/mixture.h"
#include "tests/support/simdisk.h"
#include "tests/support/transfer_testing.h"

enum { ACTIONS = 150, CHAIN_MAX = 4, STATE_SHARE = 3, PAST_MAX = 32 * ACTIONS };

#define SAY(...) (getenv("KILN_VERBOSE") != NULL ? (void)printf(__VA_ARGS__) : (void)0)
#define LABEL(text) (getenv("KILN_VERBOSE") != NULL ? (text) : NULL)

static struct world {
    struct ftk_random random;
    struct simdisk *sim, *state; /* state: of one moment of the present action */
    struct db_environment environment;
    kiln_options options;
    kiln_db *db, *twin, *secondary;
    kiln_txn *held; /* of the secondary */
    uint64_t held_digest;
    kiln_txn *doubt;         /* of the twin, while it is not known whether the commit holds */
    uint64_t digest, later;  /* without that and with it */
    uint64_t past[PAST_MAX]; /* the digest behind each commit */
    size_t past_count;
    size_t synced, handed; /* the oldest of them that a power cut may leave, and a kill */
    uint64_t steps;
    bool hasty; /* commits have any durability */
    bool archives, broken, armed, full, calm, copying;
    struct point {
        uint64_t id, ns, digest;
    } points[ACTIONS + 1];
    size_t point_count, chain_count, backups;
    char names[CHAIN_MAX][16], log_dir[24];
    const char *chain[CHAIN_MAX];
    kiln_backup_info infos[CHAIN_MAX];
} w;

static uint32_t
below(uint32_t bound)
{
    return (uint32_t)ftk_random_below(&w.random, bound);
}

static kiln_status
archive(void *context, const char *path)
{
    return backup_archive(context, "/archive", path);
}

static void
finding(void *context, const char *text)
{
    (void)context;
    printf("check: %s\n", text);
}

static uint64_t
digest_of(kiln_db *db, bool check)
{
    kiln_check_options options = {.size = sizeof(options), .finding = finding};
    kiln_txn *txn;

    if (check)
        REQUIRE_OK(kiln_check(db, &options));
    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    uint64_t digest = mix_digest(txn, LABEL("found"));
    kiln_txn_abort(txn);
    return digest;
}

static struct db_environment
environment_of(struct simdisk *sim)
{
    return (struct db_environment){.disk = simdisk_disk(sim), .manual = true};
}

/* Of the keys that change most, by gets: these do not wait for a replay behind the open. */
static uint64_t
gets_hash(kiln_db *db, uint32_t first)
{
    char name[16], bytes[256];
    uint64_t hash = 0;
    kiln_slice value;
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (uint32_t n = first; n < first + 36; n++) {
        kiln_slice key = mix_key(bytes, n / 3 % 12 * (n % 5 ? 1 : 9));
        kiln_status rc = kiln_coll_open(txn, mix_name(name, 'k', n % 3), 0, &coll);
        if (rc == KILN_OK)
            rc = kiln_get(txn, coll, key.data, key.size, &value);
        REQUIRE(rc == KILN_OK || rc == KILN_NOTFOUND || rc == KILN_TOOBIG);
        hash = rc == KILN_OK && value.size > 0 ? ftk_checksum(value.data, value.size, hash)
                                               : hash + rc;
    }
    kiln_txn_abort(txn);
    return hash;
}

/* A build fails if, and only if, the records do not allow its index. */
static void
tasks_judge(kiln_db *db)
{
    kiln_index_info before[2], after;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (uint32_t n = 0; n < 2; n++)
        (void)mix_strict_find(txn, n, &before[n]);
    kiln_txn_abort(txn);
    REQUIRE_OK(kiln_tasks_wait(db, UINT32_MAX));
    for (uint32_t n = 0; n < 2; n++) {
        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        if (mix_strict_find(txn, n, &after) &&
            (before[n].state == KILN_INDEX_BUILDING || before[n].state == KILN_INDEX_READY))
            REQUIRE_EQ(mix_index_imitate(txn, &after, "probe", true) == KILN_OK,
                       after.state == KILN_INDEX_READY);
        kiln_txn_abort(txn);
    }
}

/* Its tasks must end, and change nothing that can be seen. */
static uint64_t
digest_at(struct simdisk *sim, const char *path, bool read_only)
{
    kiln_options options = {.size = sizeof(options), .flags = read_only ? KILN_OPEN_READONLY : 0};
    struct db_environment environment = environment_of(sim);
    kiln_db *db;

    options.flags |= KILN_NO_MONITOR;
    environment.manual = below(2) == 0;
    environment.early_bytes_min = 1;
    REQUIRE_OK(db_open(path, &options, &environment, &db));
    uint32_t first = below(36);
    uint64_t early = gets_hash(db, first), digest = digest_of(db, true);
    REQUIRE_EQ(gets_hash(db, first), early);
    if (!read_only && below(3) == 0) {
        tasks_judge(db);
        REQUIRE_EQ(digest_of(db, true), digest);
    }
    db_abandon(db);
    return digest;
}

/* ---- faults ---------------------------------------------------------------------------------- */

static void
fault_arm(uint32_t one_in, uint32_t reach)
{
    static const unsigned ops[] = {SIMDISK_READ,     SIMDISK_READ,     SIMDISK_WRITE, SIMDISK_SYNC,
                                   SIMDISK_ANY,      SIMDISK_ALLOCATE, SIMDISK_NAMES, SIMDISK_OPEN,
                                   SIMDISK_SYNC_DIR, SIMDISK_TRUNCATE};
    uint32_t kind = below(20), nth = below(1 + below(reach)), times = below(3) ? 1 : 1000000;

    if (w.full || w.calm || below(one_in) != 0)
        return;
    w.armed = true;
    SAY("  fault %u at %u x %u\n", kind, nth, times);
    if (kind < 10)
        simdisk_fail(w.sim, ops[kind], 1 + nth / (kind < 5 ? 1 : 8), times, 5);
    else if (kind < 12)
        simdisk_capacity(w.sim, simdisk_used(w.sim) + 1 + (uint64_t)nth * 50000);
    else
        ftk_fault_arm(FTK_FAULT_ALLOC, nth, times);
}

/* True: the call was refused. */
static bool
fault_end(kiln_status rc)
{
    bool refused = rc == KILN_NOMEM || rc == KILN_IO || rc == KILN_NOSPACE || rc == KILN_FAILED;

    if (refused)
        SAY("  refused: %s\n", kiln_error_last()->text);
    REQUIRE_MSG(!refused || w.armed || (w.full && rc == KILN_NOSPACE), "%s",
                kiln_error_last()->text);
    w.armed = false;
    ftk_fault_disarm();
    simdisk_fail_clear(w.sim);
    if (!w.full)
        simdisk_capacity(w.sim, 0);
    if (w.db != NULL && (atomic_load(&w.db->failed) != FTK_OK || rfl_has_failed(w.db->log)))
        w.broken = true;
    return refused;
}

static bool
done(kiln_status rc)
{
    if (fault_end(rc))
        return false;
    REQUIRE_OK(rc);
    return true;
}

static void
state_keep(void *context, struct simdisk *disk, uint64_t step)
{
    (void)context;
    if (below((uint32_t)++w.steps) != 0)
        return;
    simdisk_free(w.state);
    w.state = simdisk_clone(disk, step);
}

/* ---- what may be found ----------------------------------------------------------------------- */

static void
past_add(uint64_t digest, kiln_durability durability)
{
    REQUIRE(w.past_count < PAST_MAX);
    if (durability == KILN_FULL)
        w.synced = w.past_count;
    if (durability != KILN_LAZY)
        w.handed = w.past_count;
    w.past[w.past_count++] = digest;
}

static bool
past_has(size_t oldest, uint64_t digest)
{
    while (oldest < w.past_count && w.past[oldest] != digest)
        oldest++;
    return oldest < w.past_count || digest == w.later;
}

/* owner: *bytes_out is to be freed with free. */
static size_t
export_take(char **bytes_out)
{
    size_t size;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(w.db, KILN_READ, &txn));
    fault_arm(2, 60);
    if (!done(transfer_export(txn, bytes_out, &size))) {
        free(*bytes_out);
        REQUIRE_OK(transfer_export(txn, bytes_out, &size));
    }
    kiln_txn_abort(txn);
    return size;
}

static void
twin_open(void)
{
    kiln_options twin = {.size = sizeof(twin), .flags = KILN_MEMORY | KILN_MANUAL_TASKS};

    REQUIRE_OK(db_open(NULL, &twin, &(struct db_environment){.manual = true}, &w.twin));
}

/* The transaction stays open, as w.doubt. */
static void
twin_import(void)
{
    kiln_index_info info;
    char *bytes;
    size_t size = export_take(&bytes);

    SAY("  commits are lost\n");
    kiln_txn_abort(w.doubt);
    REQUIRE_OK(kiln_close(w.twin));
    twin_open();
    REQUIRE_OK(kiln_txn_begin(w.twin, KILN_WRITE, &w.doubt));
    REQUIRE_OK(transfer_import(w.doubt, bytes, size));
    free(bytes);
    for (uint32_t n = 0; n < 2; n++) {
        if (!mix_strict_find(w.doubt, n, &info))
            continue;
        REQUIRE_OK(kiln_index_drop(w.doubt, info.index));
        REQUIRE_OK(mix_index_imitate(w.doubt, &info, info.name, false));
    }
    w.later = mix_digest(w.doubt, LABEL("imported"));
    w.point_count = 1;
}

/* ---- actions --------------------------------------------------------------------------------- */

static void
secondary_end(void)
{
    if (w.secondary == NULL)
        return;
    REQUIRE_EQ(mix_digest(w.held, NULL), w.held_digest);
    kiln_txn_abort(w.held);
    REQUIRE_OK(kiln_close(w.secondary));
    w.secondary = NULL;
}

static void
doubt_end(uint64_t found)
{
    REQUIRE(found == w.digest || found == w.later);
    if (w.doubt != NULL && found == w.later)
        REQUIRE_OK(kiln_txn_commit(w.doubt));
    else
        kiln_txn_abort(w.doubt);
    w.doubt = NULL;
    w.digest = w.later = found;
    past_add(found, KILN_FULL);
}

/* Behind an open, which makes durable what it finds. */
static void
opened(void)
{
    if (w.doubt == NULL && w.synced + 1 == w.past_count && below(3) != 0)
        return; /* the cache stays cold */
    uint64_t found = digest_of(w.db, true);
    REQUIRE(past_has(w.handed, found));
    if (found != w.digest && found != w.later)
        twin_import();
    doubt_end(found);
}

static void
power_cut(void)
{
    secondary_end();
    simdisk_crash(w.sim, below(1000000));
    w.handed = w.synced;
}

static void
database_open(void)
{
    kiln_status rc;

    w.options.archive = w.archives ? archive : NULL;
    w.options.archive_context = w.environment.disk;
    fault_arm(3, 80);
    rc = db_open("/db", &w.options, &w.environment, &w.db);
    if (!done(rc))
        REQUIRE_OK(db_open("/db", &w.options, &w.environment, &w.db));
    w.broken = atomic_load(&w.db->failed) != FTK_OK || rfl_has_failed(w.db->log);
    opened();
}

/* It reads nothing until its end, so that all comes from the file then. */
static void
act_secondary(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_SECONDARY};
    kiln_db *other;

    secondary_end();
    REQUIRE_OK(db_open("/db", &options, &w.environment, &other));
    w.held_digest = digest_of(other, false);
    REQUIRE_OK(kiln_close(other));
    REQUIRE_OK(db_open("/db", &options, &w.environment, &w.secondary));
    REQUIRE_OK(kiln_txn_begin(w.secondary, KILN_READ, &w.held));
}

static void
act_crash(void)
{
    uint32_t kind = below(3);

    SAY("  crash %u\n", kind);
    if (kind > 0)
        secondary_end();
    if (kind == 1)
        simdisk_kill(w.sim, below(1000000));
    if (kind == 2)
        power_cut();
    db_abandon(w.db);
    w.db = NULL;
    database_open();
}

static void
act_close(void)
{
    kiln_db *db = w.db;

    w.db = NULL;
    fault_arm(2, 40);
    if (done(kiln_close(db)))
        past_add(w.digest, KILN_FULL);
    if (below(3) == 0)
        power_cut();
    w.archives |= below(6) == 0;
    database_open();
}

static ftk_status
file_move(void *to_dir, const char *name)
{
    char from[64], to[64];

    snprintf(from, sizeof(from), "%s/%s", w.log_dir, name);
    snprintf(to, sizeof(to), "%s/%s", (const char *)to_dir, name);
    return w.environment.disk->ops->rename(w.environment.disk, NULL, from, to);
}

static void
log_move(char *to_dir)
{
    struct ftk_disk *disk = w.environment.disk;
    struct ftk_dir *from, *to;

    REQUIRE_OK(disk->ops->mkdir(disk, NULL, to_dir));
    REQUIRE_OK(ftk_dir_open(disk, w.log_dir, &from));
    REQUIRE_OK(ftk_dir_open(disk, to_dir, &to));
    REQUIRE_OK(ftk_dir_sync(from));
    REQUIRE_OK(ftk_dir_sync_name(to));
    REQUIRE_OK(ftk_dir_list(from, file_move, to_dir));
    REQUIRE_OK(ftk_dir_sync(to));
    ftk_dir_close(from);
    ftk_dir_close(to);
}

/* The log is moved; or it is lost behind a close. */
static void
act_log(void)
{
    bool lost = below(2), closes = lost || below(2);
    kiln_options options = w.options;
    char dir[sizeof(w.log_dir)];
    kiln_status rc;
    kiln_db *db;

    SAY("  log lost %d, closes %d\n", lost, closes);
    simdisk_hook(w.sim, NULL, NULL);
    secondary_end();
    if (closes) {
        REQUIRE_OK(kiln_close(w.db));
        past_add(w.digest, KILN_FULL);
    } else {
        simdisk_kill(w.sim, below(1000000));
        db_abandon(w.db);
    }
    w.db = NULL;
    snprintf(dir, sizeof(dir), "/db/log%zu", w.backups++);
    log_move(dir);
    if (lost)
        w.points[0].id = 0;
    else
        options.rfl_dir = strcpy(w.log_dir, dir);
    options.flags |= lost ? KILN_WITHOUT_LOG : KILN_LOG_MOVED;
    fault_arm(1, 60);
    if (!done(rc = db_open("/db", &options, &w.environment, &db))) {
        if (below(2))
            power_cut();
        rc = db_open("/db", &options, &w.environment, &db);
    }
    REQUIRE_MSG(rc == KILN_OK || (lost && rc == KILN_EXISTS), "%s", kiln_error_last()->text);
    if (below(2))
        power_cut();
    db_abandon(db);
    database_open();
}

/* A delete that fails may have raised this bound. */
static int
version_gone_follow(void *context, const kiln_container_info *info)
{
    kiln_container container;

    (void)context;
    REQUIRE_OK(kiln_container_find(w.doubt, info->name, &container));
    if (info->flags & KILN_CONTAINER_VERSIONS)
        REQUIRE_OK(kiln_container_keep_versions(w.doubt, container, info->version_gone));
    return 0;
}

static void
change_make(kiln_txn *txn, uint32_t *depth)
{
    struct mix_turn turn = {.seed = ftk_random_next(&w.random)};
    uint32_t kind = below(40);
    kiln_status rc;

    if (kind < 2 && *depth > 0) {
        kiln_status (*end)(kiln_txn *) = kind ? kiln_savepoint_release : kiln_savepoint_rollback;
        SAY("  savepoint end %u\n", kind);
        REQUIRE_OK(end(txn));
        REQUIRE_OK(end(w.doubt));
        --*depth;
        return;
    }
    SAY("  change %u %llu\n", kind, (unsigned long long)turn.seed);
    fault_arm(4, 14);
    rc = kind == 2 ? kiln_savepoint(txn) : mix_change(txn, &turn);
    turn.twin = true;
    if (fault_end(rc) || rc == KILN_EXISTS || rc == KILN_CONSTRAINT) {
        if (!w.broken)
            REQUIRE_OK(kiln_container_each(txn, version_gone_follow, NULL));
        return;
    }
    REQUIRE_STATUS(rc, kind == 2 ? kiln_savepoint(w.doubt) : mix_change(w.doubt, &turn));
    *depth += kind == 2;
}

/* Has the twin two records with the same value, where the database has a unique index? */
static bool
twin_conflicts(void)
{
    kiln_index_info info;
    char name[16];

    for (uint32_t n = 0; n < 2; n++)
        if (mix_strict_find(w.doubt, n, &info) &&
            mix_index_imitate(w.doubt, &info, mix_name(name, 'p', n), true) == KILN_EXISTS)
            return true;
    return false;
}

static void
act_write(void)
{
    kiln_txn_options options = {
        .size = sizeof(options), .kind = KILN_WRITE, .timeout_ms = UINT32_MAX};
    uint32_t depth = 0;
    kiln_status rc;
    kiln_txn *txn;

    options.durability = !w.hasty || below(8) == 0 ? KILN_FULL : below(2) ? KILN_OS : KILN_LAZY;
    SAY("  durability %d\n", (int)options.durability);
    REQUIRE_OK(kiln_txn_begin_with(w.db, &options, &txn));
    REQUIRE_OK(kiln_txn_begin(w.twin, KILN_WRITE, &w.doubt));
    for (uint32_t n = 1 + below(below(3) ? 10 : 120); n > 0 && !w.broken; n--)
        change_make(txn, &depth);
    if (w.broken || below(10) == 0) {
        kiln_txn_abort(txn);
        kiln_txn_abort(w.doubt);
        w.doubt = NULL;
        return;
    }
    w.later = mix_digest(w.doubt, LABEL("wanted"));
    fault_arm(6, 8);
    rc = kiln_txn_commit(txn);
    if (rc == KILN_EXISTS) {
        (void)fault_end(rc);
        REQUIRE(twin_conflicts());
    }
    if (rc != KILN_EXISTS && done(rc)) {
        REQUIRE_OK(kiln_txn_commit(w.doubt));
        w.doubt = NULL;
        if (w.later != w.digest) /* else it may have had nothing to make durable */
            past_add(w.later, options.durability);
    } else if (rc != KILN_FAILED) {
        kiln_txn_abort(w.doubt);
        w.doubt = NULL;
        w.later = w.digest;
    }
}

/* Records, in parts or not; a range of keys; seldom an index or a container. */
static kiln_status
some_delete(kiln_txn *txn, uint32_t n)
{
    char name[16];
    kiln_container container;
    kiln_index index;
    kiln_coll coll;
    kiln_status rc;

    if (n % 16 == 1) {
        rc = kiln_index_find(txn, mix_name(name, n % 3 ? 'i' : 'u', n / 16 % 2), &index);
        return rc != KILN_OK ? rc : kiln_index_drop(txn, index);
    }
    if (n % 4 == 0) {
        rc = kiln_coll_open(txn, mix_name(name, 'k', n % 3), 0, &coll);
        return rc != KILN_OK ? rc
                             : kiln_delete_range(txn, coll, &(kiln_slice){"0005", 4}, NULL, NULL);
    }
    rc = kiln_container_find(txn, mix_name(name, 'c', n % 3), &container);
    if (rc == KILN_OK && n % 32 == 2)
        return kiln_container_drop(txn, container);
    return rc != KILN_OK ? rc : kiln_record_delete(txn, container, 1 + n % 7);
}

/* The disk is filled until nothing more goes in; deletes go on.  Of a log that has no second
 * segment only the keeper's thread would have held a half back for them. */
static void
act_full(void)
{
    struct rfl_stats log;
    kiln_status rc;
    kiln_txn *txn;

    simdisk_hook(w.sim, NULL, NULL);
    secondary_end();
    if (below(2)) {
        REQUIRE_OK(kiln_close(w.db));
        REQUIRE_OK(db_open("/db", &w.options, &w.environment, &w.db));
    }
    rfl_stats(w.db->log, &log);
    w.full = true;
    simdisk_capacity(w.sim, simdisk_used(w.sim) + below(2) * below(3000000));
    for (uint32_t n = below(20); n > 0; n--) {
        act_write();
        w.digest = w.later;
        REQUIRE(!w.broken);
    }
    if (below(2)) {
        SAY("  reopen full\n");
        kiln_db *db = w.db;
        w.db = NULL;
        below(2) ? (void)done(kiln_close(db)) : db_abandon(db);
        REQUIRE_OK(db_open("/db", &w.options, &w.environment, &w.db));
        opened();
    }
    for (uint32_t n = below(100), end = n + 8; n < end; n++) {
        REQUIRE_OK(kiln_txn_begin(w.db, KILN_WRITE, &txn));
        REQUIRE_OK(kiln_txn_begin(w.twin, KILN_WRITE, &w.doubt));
        rc = some_delete(w.doubt, n);
        SAY("  delete %u\n", n);
        REQUIRE_STATUS(some_delete(txn, n), rc);
        rc = kiln_txn_commit(txn);
        if (rc == KILN_NOSPACE && log.segments + log.segments_spare == 1 &&
            strstr(kiln_error_last()->text, ".new") != NULL)
            kiln_txn_abort(w.doubt);
        else
            REQUIRE_OK(rc != KILN_OK ? rc : kiln_txn_commit(w.doubt));
        w.doubt = NULL;
        w.later = digest_of(w.twin, false);
        if (w.later != w.digest)
            past_add(w.digest = w.later, KILN_FULL);
    }
    w.full = false;
    simdisk_capacity(w.sim, 0);
}

static void
act_tasks(void)
{
    bool more = true;

    for (uint32_t n = below(12); n > 0 && more && !w.broken; n--) {
        fault_arm(2, 40);
        more = !done(kiln_tasks_step(w.db, 1 + below(30), &more)) || more;
    }
}

static void
act_upkeep(void)
{
    uint32_t kind = below(3);

    SAY("  upkeep %u\n", kind);
    fault_arm(2, 60);
    if (kind == 0)
        (void)done(kiln_compact(w.db, NULL, NULL));
    else if (done(kind == 1 && w.archives ? kiln_archive_now(w.db) : kiln_checkpoint(w.db)))
        past_add(w.digest, KILN_FULL);
}

/* In the middle of a backup or a copy the database goes on. */
static int
meanwhile(void *context, uint64_t done, uint64_t total)
{
    uint32_t *left = context;

    (void)done, (void)total;
    for (w.calm = true; *left > 0; --*left) {
        (below(3) ? act_write : act_upkeep)();
        w.digest = w.later;
    }
    w.calm = false;
    return 0;
}

/* So many actions are to be made in the middle of the next call; or it is to meet a fault. */
static uint32_t
meanwhile_or_fault(uint32_t reach)
{
    if (below(2)) {
        fault_arm(2, reach);
        return 0;
    }
    simdisk_hook(w.sim, NULL, NULL);
    return below(12);
}

static void
act_backup(void)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};
    size_t place = w.chain_count < CHAIN_MAX && below(4) ? w.chain_count : below(CHAIN_MAX);
    char name[16];

    place = place < w.chain_count ? place : w.chain_count;
    options.path = mix_name(name, 'b', (uint32_t)w.backups++);
    options.since = place > 0 ? &w.infos[place - 1] : NULL;
    uint64_t digest = w.digest;
    uint32_t left = meanwhile_or_fault(60);
    options.progress = meanwhile;
    options.context = &left;
    if (!done(kiln_backup(w.db, &options, &info)))
        return;
    w.chain[place] = strcpy(w.names[place], name);
    w.infos[place] = info;
    w.chain_count = place + 1;
    struct simdisk *sim = simdisk_clone(w.sim, 1);
    struct db_environment environment = environment_of(sim);
    kiln_restore_options chain = {.size = sizeof(chain), .paths = w.chain, .count = w.chain_count};
    kiln_restore_report report;
    REQUIRE_OK(backup_restore("/new", &chain, &environment, &report));
    REQUIRE_EQ(digest_at(sim, "/new", false), digest);
    simdisk_free(sim);
    if (!w.archives)
        w.chain_count *= below(4) != 0;
    w.points[0].id = w.archives ? 1 : 0; /* the log is whole behind the chain */
}

/* An import that fails leaves nothing. */
static void
heir_import(const char *bytes, size_t size)
{
    kiln_status rc;
    kiln_txn *txn;
    kiln_db *db;

    REQUIRE_OK(db_open("/db", &w.options, &w.environment, &db));
    uint64_t empty = digest_of(db, false);
    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    ftk_fault_arm(FTK_FAULT_ALLOC, below(400), 1);
    rc = transfer_import(txn, bytes, size);
    ftk_fault_disarm();
    if (rc != KILN_OK) {
        REQUIRE_STATUS(rc, KILN_NOMEM);
        kiln_txn_abort(txn);
        REQUIRE_EQ(digest_of(db, true), empty);
        REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
        REQUIRE_OK(transfer_import(txn, bytes, size));
    }
    REQUIRE_OK(kiln_txn_commit(txn));
    db_abandon(db);
}

/* Life goes on in a restored, rescued, imported or copied database. */
static void
act_heir(void)
{
    kiln_options none = KILN_OPTIONS_INIT;
    kiln_restore_options chain = {.size = sizeof(chain), .paths = w.chain, .count = 1};
    kiln_backup_options backup = KILN_BACKUP_OPTIONS_INIT;
    kiln_rescue_options rescue = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result;
    kiln_restore_report report;
    uint32_t kind = below(4);
    char *bytes;
    size_t size = export_take(&bytes);

    SAY("  heir %u\n", kind);
    simdisk_hook(w.sim, NULL, NULL);
    secondary_end();
    backup.path = w.chain[0] = mix_name(w.names[0], 'b', (uint32_t)w.backups++);
    REQUIRE_OK(kiln_backup(w.db, &backup, NULL));
    REQUIRE_OK(kiln_copy(w.db, "/copy", NULL));
    db_abandon(w.db);
    w.db = NULL;
    REQUIRE_OK(db_remove("/db", &none, &w.environment));
    if (kind == 0) {
        REQUIRE_OK(backup_restore("/db", &chain, &w.environment, &report));
    } else if (kind == 1) {
        REQUIRE_OK(rescue_run("/copy", "/db", &rescue, &w.environment, &result));
    } else if (kind == 2) {
        heir_import(bytes, size);
    } else {
        kiln_db *copy;
        REQUIRE_OK(db_open("/copy", &none, &w.environment, &copy));
        REQUIRE_OK(kiln_copy(copy, "/db", NULL));
        REQUIRE_OK(kiln_close(copy));
    }
    REQUIRE_OK(db_remove("/copy", &none, &w.environment));
    free(bytes);
    strcpy(w.log_dir, "/db/rfl");
    past_add(w.digest, KILN_FULL);
    power_cut();
    w.chain_count = 0;
    w.point_count = 1;
    database_open();
}

static void
act_copy(void)
{
    kiln_copy_options options = {.size = sizeof(options), .page_bytes = 4096u << below(5)};

    uint64_t digest = w.digest;
    uint32_t left = meanwhile_or_fault(200);
    options.progress = meanwhile;
    options.context = &left;
    if (!done(kiln_copy(w.db, "/copy", &options)))
        REQUIRE_OK(kiln_copy(w.db, "/copy", &options));
    simdisk_hook(w.sim, NULL, NULL);
    REQUIRE_EQ(digest_at(w.sim, "/copy", false), digest);
    REQUIRE_OK(db_remove("/copy", &(kiln_options)KILN_OPTIONS_INIT, &w.environment));
}

/* ---- judgements ------------------------------------------------------------------------------ */

static void
loss_tell(void *context, const kiln_loss *loss)
{
    *(bool *)context |= loss->kind != KILN_LOSS_NONE && loss->kind != KILN_LOSS_COMMITS;
    SAY("  loss %d: %s\n", (int)loss->kind, loss->text);
}

static void
restores_judge(struct simdisk *sim, size_t oldest)
{
    struct db_environment environment = environment_of(sim);
    kiln_restore_options options = {.size = sizeof(options), .paths = w.chain};
    const struct point *point = &w.points[below((uint32_t)w.point_count)];
    struct ftk_identity identity;
    kiln_restore_report report;

    options.count = w.chain_count;
    options.lost_rfl_dir = w.log_dir;
    if (environment.disk->ops->identify(environment.disk, NULL, "/archive", &identity) == FTK_OK)
        options.archive_dir = "/archive";
    SAY("  restore latest\n");
    REQUIRE_OK(backup_restore("/new", &options, &environment, &report));
    REQUIRE(past_has(oldest, digest_at(sim, "/new", false)));
    if (point->id < w.infos[w.chain_count - 1].txn_id || point->id > report.last_txn_id)
        return;
    options.target = KILN_RESTORE_TXN;
    options.target_value = point->id;
    if (point->ns >= report.first_ns && point->id < report.last_txn_id && below(2)) {
        options.target = KILN_RESTORE_TIME;
        options.target_value = point->ns;
    }
    SAY("  restore to %llu\n", (unsigned long long)point->id);
    REQUIRE_OK(backup_restore("/then", &options, &environment, &report));
    REQUIRE_EQ(digest_at(sim, "/then", false), point->digest);
}

/* Whatever is wiped, a rescue makes a sound database, and tells if that is not the whole. */
static void
damage_judge(size_t oldest)
{
    static const uint8_t zeros[HEADER_REGION_BYTES];
    struct simdisk *sim = simdisk_clone(w.state, 1);
    struct db_environment environment = environment_of(sim);
    kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result;
    struct space_stats space;
    bool headless = below(3) == 0;

    space_stats(w.db->space, &space);
    if (headless)
        REQUIRE(simdisk_poke(sim, "/db/data.kdb", 0, zeros, sizeof(zeros)));
    for (uint32_t n = headless ? 0 : 1 + below((uint32_t)space.pages_end / 16 + 1); n > 0; n--) {
        uint64_t at = (uint64_t)below((uint32_t)space.pages_end) * w.db->page_bytes;
        (void)simdisk_poke(sim, "/db/data.kdb", HEADER_REGION_BYTES + at, zeros, 512);
    }
    SAY("  damage, headless %d\n", headless);
    options.rfl_dir = w.log_dir;
    REQUIRE_OK(rescue_run("/db", "/mended", &options, &environment, &result));
    uint64_t found = digest_at(sim, "/mended", false);
    REQUIRE(result.losses > 0 || past_has(oldest, found));
    simdisk_free(sim);
}

static void
state_judge(bool restorable, bool rescuable, size_t oldest)
{
    struct db_environment environment = environment_of(w.state);
    bool lost = false;
    kiln_rescue_options options = {.size = sizeof(options), .loss = loss_tell, .context = &lost};
    kiln_rescue_result result = KILN_RESCUE_RESULT_INIT;
    uint64_t found;

    simdisk_crash(w.state, below(1000000));
    if (restorable)
        restores_judge(w.state, oldest);
    if (rescuable && below(2) == 0) {
        SAY("  rescue\n");
        REQUIRE_OK(rescue_run("/db", "/rescued", &options, &environment, &result));
        found = digest_at(w.state, "/rescued", false);
        REQUIRE(!lost && past_has(oldest, found));
    }
    if (rescuable)
        damage_judge(oldest);
    if (w.copying &&
        !simdisk_size(w.state, "/copy/data.kdb", &found)) { /* its place is taken over */
        kiln_restore_options chain = {
            .size = sizeof(chain), .paths = w.chain, .count = w.chain_count};
        kiln_restore_report report;
        if (w.chain_count > 0 && below(2))
            REQUIRE_OK(backup_restore("/copy", &chain, &environment, &report));
        else
            REQUIRE_OK(rescue_run("/db", "/copy", &options, &environment, &result));
        (void)digest_at(w.state, "/copy", false);
    } else if (w.copying) {
        REQUIRE_EQ(digest_at(w.state, "/copy", false), w.digest);
    }
    SAY("  recover\n");
    found = digest_at(w.state, "/db", below(4) == 0);
    REQUIRE(past_has(oldest, found));
}

static void
point_note(void)
{
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(w.db, KILN_READ, &txn));
    w.points[w.point_count++] = (struct point){kiln_txn_id(txn), ftk_clock_wall_ns(), w.digest};
    kiln_txn_abort(txn);
}

static void
action_make(void)
{
    static void (*const actions[])(void) = {
        act_write, act_write,  act_write,  act_write, act_write,     act_write,  act_write,
        act_write, act_write,  act_tasks,  act_tasks, act_upkeep,    act_upkeep, act_close,
        act_close, act_crash,  act_backup, act_copy,  act_secondary, act_full,   act_write,
        act_write, act_backup, act_log,    act_heir};
    uint32_t n = below(sizeof(actions) / sizeof(actions[0]) - (below(3) != 0));
    bool restorable = w.chain_count > 0 && w.points[0].id != 0 && actions[n] != act_backup;
    bool rescuable = w.db->checkpoint > 1; /* half a second one looks like a lost header */
    size_t oldest = w.synced;

    SAY("action %u\n", n);
    w.steps = 0;
    w.copying = actions[n] == act_copy;
    simdisk_hook(w.sim, below(STATE_SHARE) == 0 ? state_keep : NULL, NULL);
    actions[n]();
    simdisk_hook(w.sim, NULL, NULL);
    if (w.state != NULL)
        state_judge(restorable, rescuable, oldest);
    simdisk_free(w.state);
    w.state = NULL;
    bool changed = w.doubt == NULL && w.digest != w.later;
    if (w.doubt == NULL)
        w.digest = w.later;
    if (changed && !w.broken)
        point_note();
    while (w.broken)
        act_crash();
    if (below(8) == 0)
        REQUIRE_EQ(digest_of(w.db, true), w.digest);
}

static void
world_run(uint64_t seed)
{
    SAY("world %llu\n", (unsigned long long)seed);
    w = (struct world){.options = KILN_OPTIONS_INIT, .point_count = 1, .log_dir = "/db/rfl"};
    ftk_random_seed(&w.random, seed);
    w.sim = simdisk_new(&(struct simdisk_options){.seed = seed});
    w.environment = environment_of(w.sim);
    w.options.flags = KILN_CREATE | KILN_NO_WARM;
    w.options.page_bytes = below(2) ? 4096 : 4096u << below(4);
    w.options.rfl_segment_bytes = below(2) ? 2 << 20 : 8 << 20;
    w.options.checkpoint_ms = UINT32_MAX;
    w.options.recovery_ms = UINT64_MAX;
    REQUIRE_OK(kiln_cache_limit(below(2) ? 256 << 20 : 8 << 20)); /* also of restores and rescues */
    w.archives = below(3) == 0;
    w.hasty = below(3) != 0;
    twin_open();
    past_add(0, KILN_FULL);
    database_open();
    for (unsigned i = 0; i < ACTIONS; i++)
        action_make();
    secondary_end();
    REQUIRE_EQ(digest_of(w.db, true), w.digest);
    REQUIRE_OK(kiln_close(w.db));
    REQUIRE_OK(kiln_close(w.twin));
    simdisk_free(w.sim);
}

static void
all_features_survive_all_failures(void)
{
    for (uint64_t round = 0; round < test_rounds(1); round++)
        world_run(test_seed() + round);
}

TEST_MAIN("crash_mixture", TEST(all_features_survive_all_failures))
