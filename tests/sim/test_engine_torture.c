/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/test_engine_torture.c -- everything that may go on beside each other does, in threads
 * and on real files: two writers, readers, tasks, compactions, checkpoints, backups, secondaries
 * and requests on the socket.  The writer's open is closed or abandoned after each *life*;
 * secondaries and the client stay.  It is most telling under the thread sanitizer.
 *
 * Records are those of tests/support/schema_model.h.  Pairs are in groups, and the *seal* of a
 * group, in another collection, says which it has: so every snapshot can be judged by itself.
 *
 * Environment: KILN_TORTURE_LIVES (default 3), KILN_TORTURE_COMMITS in each (default 30),
 * KILN_TORTURE_PAIRS of a group at most (default 3000).
 */
#include <stdlib.h>

#include "engine/open/monitor_door.h"
#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "tests/support/schema_model.h"
#include "tests/unit/engine/engine_testing.h"

enum { GROUPS = 8, SMALL_BYTES = 200, LARGE_BYTES = 9000, LARGE_EVERY = 256 };
enum { RECORD_IDS = 600, RECORD_CHANGES = 20, CHAIN_MAX = 4, PATH_BYTES = 1024 };

/* A group has the multiples of `stride` below `end`; the first `touched` of them have the next
 * version. */
struct seal {
    uint32_t version, end, stride, touched;
};

struct actor {
    void (*act)(struct actor *actor);
    kiln_db **db;
    unsigned pause_ms; /* between two acts, at most */
    struct ftk_random random;
    struct ftk_thread thread;
    atomic_bool ending;
    uint64_t acts;
};

static struct {
    char path[PATH_BYTES], archive[PATH_BYTES], restored[PATH_BYTES];
    char chain[CHAIN_MAX][PATH_BYTES];
    size_t chain_count;
    uint32_t pairs_max;
    kiln_backup_info chain_last;
    kiln_db *db, *following, *stepping;
    kiln_owner *owner;
    struct schema_model written, stepped, saved;
} scene;

/* Any thread may fail, so a failure ends the process. */
static void
must(bool holds, const char *words, int line)
{
    if (holds)
        return;
    fprintf(stderr, "line %d, seed %llu: %s; the last error: %s: %s\n", line,
            (unsigned long long)test_seed(), words, kiln_status_name(kiln_error_last()->status),
            kiln_error_last()->text);
    abort();
}
#define MUST(x) must((x), #x, __LINE__)
#define MUST_OK(call) must((int)(call) == KILN_OK, #call, __LINE__)

static uint32_t
below(struct actor *actor, uint32_t end)
{
    return (uint32_t)ftk_random_below(&actor->random, end);
}

/* ---- pairs ----------------------------------------------------------------------------------- */

static kiln_coll
coll_of(kiln_txn *txn, const char *name)
{
    kiln_coll coll;

    MUST_OK(kiln_coll_open(txn, name, 0, &coll));
    return coll;
}

static kiln_slice
key_of(uint32_t group, uint32_t i, uint8_t key[8])
{
    ftk_put_be32(key, group);
    ftk_put_be32(key + 4, i);
    return (kiln_slice){key, 8};
}

static size_t
value_of(const struct seal *seal, uint32_t i, uint8_t value[LARGE_BYTES])
{
    size_t size = i % LARGE_EVERY == LARGE_EVERY / 2 ? LARGE_BYTES : SMALL_BYTES;

    memset(value, (int)i, size);
    ftk_put_le32(value, seal->version + (i / seal->stride < seal->touched));
    return size;
}

static struct seal
seal_get(kiln_txn *txn, uint32_t group)
{
    struct seal seal;
    kiln_slice value;

    MUST_OK(kiln_get(txn, coll_of(txn, "seals"), &group, sizeof(group), &value));
    memcpy(&seal, value.data, sizeof(seal));
    return seal;
}

/* Put or, unless the seal has it, delete. */
static void
pair_write(kiln_txn *txn, kiln_coll pairs, uint32_t group, const struct seal *seal, uint32_t i)
{
    uint8_t key[8], value[LARGE_BYTES];

    key_of(group, i, key);
    if (i % seal->stride != 0)
        MUST_OK(kiln_delete(txn, pairs, key, 8));
    else
        MUST_OK(kiln_put(txn, pairs, key, 8, value, value_of(seal, i, value), 0));
}

static void
pair_touch(kiln_txn *txn, kiln_coll pairs, uint32_t group, struct seal *seal)
{
    uint8_t key[8], version[4];

    ftk_put_le32(version, seal->version + 1);
    key_of(group, seal->touched++ * seal->stride, key);
    MUST_OK(kiln_value_overwrite(txn, pairs, key, 8, 0, &(kiln_slice){version, 4}));
}

/* Fill a group anew, cut off its end, thin it out, or touch some pairs. */
static void
group_change(struct actor *actor, kiln_txn *txn, uint32_t group)
{
    kiln_coll pairs = coll_of(txn, "pairs");
    struct seal seal = seal_get(txn, group);
    uint32_t choice = seal.end < 64 ? 0 : below(actor, 12);
    uint8_t keys[2][8];

    if (choice <= 2) {
        seal.end = choice == 0 ? 0 : below(actor, seal.end);
        kiln_slice low = key_of(group, seal.end, keys[0]), high = key_of(group + 1, 0, keys[1]);
        MUST_OK(kiln_delete_range(txn, pairs, &low, &high, NULL));
    }
    if (choice == 0) {
        seal = (struct seal){seal.version + 2, below(actor, scene.pairs_max), 1, 0};
        for (uint32_t i = 0; i < seal.end; i++)
            pair_write(txn, pairs, group, &seal, i);
    } else if (choice == 3 && seal.stride == 1) {
        seal = (struct seal){seal.version + 2, seal.end, 3, 0};
        for (uint32_t i = 0; i < seal.end; i++)
            pair_write(txn, pairs, group, &seal, i);
    }
    for (uint32_t left = below(actor, 40); left > 0 && seal.touched * seal.stride < seal.end;
         left--)
        pair_touch(txn, pairs, group, &seal);
    MUST_OK(kiln_put(txn, coll_of(txn, "seals"), &group, sizeof(group), &seal, sizeof(seal), 0));
}

static void
group_look(kiln_txn *txn, uint32_t group)
{
    struct seal seal = seal_get(txn, group);
    uint8_t prefix[8], wanted[LARGE_BYTES];
    kiln_cursor *cursor;
    kiln_slice key, value;
    kiln_status rc;
    uint32_t i = 0;

    MUST_OK(kiln_cursor_open(txn, coll_of(txn, "pairs"), 0, &cursor));
    MUST_OK(kiln_cursor_prefix(cursor, key_of(group, 0, prefix).data, 4));
    for (rc = kiln_cursor_first(cursor); rc == KILN_OK; rc = kiln_cursor_next(cursor)) {
        MUST_OK(kiln_cursor_item(cursor, &key, &value));
        MUST(i < seal.end && ftk_get_be32((const uint8_t *)key.data + 4) == i);
        MUST(value.size == value_of(&seal, i, wanted));
        MUST(memcmp(value.data, wanted, value.size) == 0);
        i += seal.stride;
    }
    MUST(rc == KILN_NOTFOUND && i >= seal.end);
    kiln_cursor_close(cursor);
}

/* Counts and points come from the upper pages and the headers of leaves. */
static void
group_count(kiln_txn *txn, uint32_t group)
{
    struct seal seal = seal_get(txn, group);
    uint8_t keys[2][8], bytes[64];
    kiln_slice low = key_of(group, 0, keys[0]), high = key_of(group + 1, 0, keys[1]);
    kiln_entries points = KILN_ENTRIES_INIT;
    size_t offsets[2 * 4 + 1];
    uint64_t count;

    MUST_OK(kiln_range_count(txn, coll_of(txn, "pairs"), &low, &high, &count));
    MUST(count == (seal.end + seal.stride - 1) / seal.stride);
    points.bytes = bytes;
    points.bytes_capacity = sizeof(bytes);
    points.offsets = offsets;
    points.capacity = 4;
    MUST_OK(kiln_range_split(txn, coll_of(txn, "pairs"), &low, &high, &points));
    for (size_t i = 0; i < points.count; i++) {
        uint32_t at = ftk_get_be32(bytes + 8 * i + 4);
        MUST(ftk_get_be32(bytes + 8 * i) == group && at < seal.end && at % seal.stride == 0);
    }
}

static void
all_look(kiln_db *db, struct schema_model *model)
{
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(db, KILN_READ, &txn));
    for (uint32_t group = 0; group < GROUPS; group++)
        group_look(txn, group);
    kiln_txn_abort(txn);
    MUST_OK(schema_model_follow(model, db));
    MUST_OK(schema_model_compare(model, db));
}

/* ---- what the threads do --------------------------------------------------------------------- */

static void
pairs_write(struct actor *actor)
{
    kiln_txn_options options = KILN_TXN_OPTIONS_INIT;
    kiln_txn *txn;

    options.kind = KILN_WRITE;
    options.durability = (kiln_durability)(KILN_FULL + below(actor, 3));
    MUST_OK(kiln_txn_begin_with(scene.db, &options, &txn));
    group_change(actor, txn, below(actor, GROUPS));
    if (below(actor, 4) == 0) {
        MUST_OK(kiln_savepoint(txn));
        group_change(actor, txn, below(actor, GROUPS));
        MUST_OK(below(actor, 2) ? kiln_savepoint_rollback(txn) : kiln_savepoint_release(txn));
    }
    if (below(actor, 8) == 0)
        kiln_txn_abort(txn);
    else
        MUST_OK(kiln_txn_commit(txn));
}

static void
pairs_read(struct actor *actor)
{
    kiln_txn *txn;

    MUST_OK(kiln_txn_begin(*actor->db, KILN_READ, &txn));
    MUST_OK(kiln_txn_label(txn, "pairs"));
    for (uint32_t left = 1 + below(actor, 4); left > 0; left--) {
        ftk_clock_sleep_ns(below(actor, 8) == 0 ? below(actor, 100000000) : 0);
        (below(actor, 2) ? group_look : group_count)(txn, below(actor, GROUPS));
        if (below(actor, 3) == 0)
            MUST_OK(kiln_txn_renew(txn));
    }
    kiln_txn_abort(txn);
    MUST_OK(kiln_report_get(*actor->db, NULL, NULL));
    if (below(actor, 32) == 0)
        MUST_OK(kiln_check(*actor->db, NULL));
    if (below(actor, 32) == 0)
        MUST_OK(kiln_warm(*actor->db, 0, NULL, NULL));
    if (below(actor, 32) == 0)
        MUST_OK(kiln_cache_limit((UINT64_C(4) << 20) << below(actor, 5)));
}

static int
until_the_end(void *context, uint64_t done, uint64_t total)
{
    struct actor *actor = context;

    MUST(done <= total);
    return atomic_load(&actor->ending);
}

static void
maintain(struct actor *actor)
{
    uint32_t choice = below(actor, 6);
    kiln_status rc;

    if (choice == 0) {
        MUST_OK(kiln_archive_now(scene.db));
    } else if (choice <= 2) {
        rc = kiln_compact(scene.db, until_the_end, actor);
        MUST(rc == KILN_OK || rc == KILN_STATE || rc == KILN_CANCELED);
    } else if (choice == 3) {
        rc = kiln_tasks_wait(scene.db, 5);
        MUST(rc == KILN_OK || rc == KILN_TIMEOUT);
    } else {
        MUST_OK(kiln_checkpoint(scene.db));
    }
}

static void
step_and_look(struct actor *actor)
{
    (void)actor;
    MUST_OK(kiln_refresh(scene.stepping));
    all_look(scene.stepping, &scene.stepped);
}

/* Of a restore or a copy. */
static void
made_look(void)
{
    kiln_db *db;

    MUST_OK(kiln_open(scene.restored, NULL, &db));
    schema_model_init(&scene.saved, test_seed(), RECORD_IDS, RECORD_CHANGES);
    MUST_OK(kiln_tasks_wait(db, UINT32_MAX));
    all_look(db, &scene.saved);
    MUST_OK(kiln_close(db));
    MUST_OK(kiln_remove(scene.restored, NULL));
}

static void
chain_restore(bool with_log)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    const char *paths[CHAIN_MAX];

    for (size_t i = 0; i < scene.chain_count; i++)
        paths[i] = scene.chain[i];
    options.paths = paths;
    options.count = scene.chain_count;
    options.archive_dir = with_log ? scene.archive : NULL;
    MUST_OK(kiln_restore(scene.restored, &options, NULL));
    made_look();
}

/* The next link of the chain, by the writer's open or by a secondary. */
static void
back_up(struct actor *actor)
{
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_backup_info since = scene.chain_last;

    if (scene.chain_count == CHAIN_MAX) {
        chain_restore(false);
        while (scene.chain_count > 0)
            MUST(remove(scene.chain[--scene.chain_count]) == 0);
    }
    options.path = scene.chain[scene.chain_count];
    options.since = scene.chain_count > 0 ? &since : NULL;
    options.compression = below(actor, 2);
    options.threads = 2;
    options.bytes_per_second = 20 << 20;
    kiln_backup_info_init(&scene.chain_last);
    MUST_OK(kiln_backup(below(actor, 2) ? scene.db : scene.following, &options, &scene.chain_last));
    scene.chain_count++;
    if (below(actor, 6) > 0)
        return;
    MUST_OK(kiln_copy(below(actor, 2) ? scene.db : scene.following, scene.restored, NULL));
    made_look();
}

/* The owner comes and goes. */
static void
ask_the_owner(struct actor *actor)
{
    uint32_t choice = below(actor, 16), group = below(actor, GROUPS);
    kiln_slice value = {&group, sizeof(struct seal)};
    kiln_status rc;

    if (choice == 0)
        rc = kiln_owner_compact(scene.owner);
    else if (choice <= 2)
        rc = kiln_owner_checkpoint(scene.owner);
    else if (choice <= 5)
        rc = kiln_owner_report(scene.owner, NULL, NULL);
    else if (choice <= 8)
        rc = kiln_report_read(scene.path, NULL, NULL);
    else
        rc = kiln_owner_get(scene.owner, "seals", &group, sizeof(group), &value);
    MUST(rc == KILN_NOTFOUND || (choice == 0 && (rc == KILN_STATE || rc == KILN_CANCELED)) ||
         (rc == KILN_OK && value.size == sizeof(struct seal)));
}

/* ---- lives ----------------------------------------------------------------------------------- */

static void
actor_run(void *context)
{
    struct actor *actor = context;

    do {
        actor->act(actor);
        actor->acts++;
        ftk_clock_sleep_ns(below(actor, actor->pause_ms * 1000000));
    } while (!atomic_load(&actor->ending));
}

static void
actors_start(struct actor *actors, size_t count, struct ftk_random *random)
{
    for (size_t i = 0; i < count; i++) {
        atomic_store(&actors[i].ending, false);
        ftk_random_seed(&actors[i].random, ftk_random_next(random));
        MUST_OK(ftk_thread_start(&actors[i].thread, "actor", actor_run, &actors[i]));
    }
}

static void
actors_end(struct actor *actors, size_t count)
{
    for (size_t i = 0; i < count; i++)
        atomic_store(&actors[i].ending, true);
    for (size_t i = 0; i < count; i++)
        ftk_thread_join(&actors[i].thread);
}

static void
event_take(void *context, const kiln_event *event)
{
    (void)context;
    MUST(event->kind != KILN_EVENT_FAILED && strlen(event->text) > 0);
}

static void
writer_open(void)
{
    kiln_options options = engine_options(KILN_CREATE);

    options.page_bytes = 4096;
    MUST_OK(kiln_cache_limit(8 << 20)); /* also of the secondaries and restores */
    options.durability = KILN_OS;
    options.archive = kiln_archive_to_dir;
    options.archive_context = scene.archive;
    options.event = event_take;
    options.reader_age_ms = 40;
    options.slow_txn_ms = 20;
    MUST_OK(
        db_open(scene.path, &options, &(struct db_environment){.early_bytes_min = 1}, &scene.db));
    db_monitor.begin(scene.db);
}

static void
scene_begin(void)
{
    kiln_options options = engine_options(KILN_SECONDARY);
    const struct seal empty = {.stride = 1};
    kiln_txn *txn;

    snprintf(scene.path, PATH_BYTES, "%s", test_path("db"));
    snprintf(scene.archive, PATH_BYTES, "%s", test_path("archive"));
    snprintf(scene.restored, PATH_BYTES, "%s", test_path("restored"));
    for (int i = 0; i < CHAIN_MAX; i++)
        snprintf(scene.chain[i], PATH_BYTES, "%s/backup%d", test_dir(), i);
    schema_model_init(&scene.written, test_seed(), RECORD_IDS, RECORD_CHANGES);
    scene.stepped = scene.written;
    writer_open();
    MUST_OK(schema_model_write(&scene.written, scene.db, true));
    txn = engine_begin(scene.db, KILN_WRITE);
    (void)engine_coll(txn, "pairs");
    for (uint32_t group = 0; group < GROUPS; group++)
        OK(kiln_put(txn, engine_coll(txn, "seals"), &group, 4, &empty, sizeof(empty), 0));
    OK(kiln_txn_commit(txn));
    OK(kiln_checkpoint(scene.db));
    options.checkpoint_ms = 2;
    OK(kiln_open(scene.path, &options, &scene.following));
    options.checkpoint_ms = UINT32_MAX;
    OK(kiln_open(scene.path, &options, &scene.stepping));
    OK(kiln_owner_open(scene.path, UINT32_MAX, &scene.owner));
}

/* A close is refused now and then, for a transaction of the caller. */
static void
records_write(uint64_t commits, struct ftk_random *random)
{
    kiln_txn *txn;

    for (; commits > 0; commits--) {
        MUST_OK(schema_model_write(&scene.written, scene.db, ftk_random_below(random, 8) > 0));
        ftk_clock_sleep_ns(ftk_random_below(random, 20000000));
        if (ftk_random_below(random, 16) > 0)
            continue;
        MUST_OK(kiln_txn_begin(scene.db, commits % 2 ? KILN_WRITE : KILN_READ, &txn));
        MUST(kiln_close(scene.db) == KILN_STATE);
        kiln_txn_abort(txn);
    }
    MUST_OK(schema_model_write(&scene.written, scene.db, true));
}

static uint64_t
setting(const char *name, uint64_t usual)
{
    return getenv(name) != NULL ? strtoull(getenv(name), NULL, 10) : usual;
}

static void
everything_at_once(void)
{
    static struct actor outside[] = {
        {.act = pairs_read, .db = &scene.following, .pause_ms = 10},
        {.act = pairs_read, .db = &scene.following, .pause_ms = 30},
        {.act = step_and_look, .pause_ms = 300},
        {.act = ask_the_owner, .pause_ms = 10},
    };
    static struct actor inside[] = {
        {.act = pairs_write, .pause_ms = 5},
        {.act = pairs_read, .db = &scene.db, .pause_ms = 10},
        {.act = pairs_read, .db = &scene.db, .pause_ms = 30},
        {.act = maintain, .pause_ms = 100},
        {.act = back_up, .pause_ms = 100},
    };
    enum {
        OUTSIDE = sizeof(outside) / sizeof(*outside),
        INSIDE = sizeof(inside) / sizeof(*inside)
    };
    struct ftk_random random = test_random();

    scene.pairs_max = (uint32_t)setting("KILN_TORTURE_PAIRS", 3000);
    scene_begin();
    actors_start(outside, OUTSIDE, &random);
    for (uint64_t lives = setting("KILN_TORTURE_LIVES", 3); lives > 0; lives--) {
        actors_start(inside, INSIDE, &random);
        records_write(setting("KILN_TORTURE_COMMITS", 30), &random);
        actors_end(inside, INSIDE);
        if (lives % 2 == 0) {
            records_write(3, &random); /* for the replay */
            db_abandon(scene.db);
        } else {
            MUST_OK(kiln_close(scene.db));
        }
        writer_open();
    }
    actors_end(outside, OUTSIDE);
    MUST_OK(schema_model_finish(&scene.written, scene.db));
    MUST_OK(kiln_archive_now(scene.db));
    chain_restore(true);
    CHECK_EQ(scene.saved.commits, scene.written.commits);
    printf("%llu changes of pairs, %llu backups, %llu requests\n",
           (unsigned long long)inside[0].acts, (unsigned long long)inside[INSIDE - 1].acts,
           (unsigned long long)outside[OUTSIDE - 1].acts);
    kiln_owner_close(scene.owner);
    OK(kiln_close(scene.following));
    OK(kiln_close(scene.stepping));
    OK(kiln_close(scene.db));
}

TEST_MAIN("engine_torture", TEST(everything_at_once))
