/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/changes/test_changes.c -- two replicas of a commit stream, in one thread and on
 * a simulated disk.  The test plays the consensus group.  Cases about time limits use threads.
 */
#include "engine/changes/changes.h"
#include "engine/changes/changes_format.h"
#include "engine/compress/compress_internal.h"
#include "engine/db/txn.h"
#include "engine/tree/detached_testing.h"
#include "engine/tree/layers/layers_testing.h"
#include "engine/txn/db_sink.h"
#include "ftk/clock.h"
#include "internal/kiln_frontend.h"
#include "tests/support/compress_testing.h"
#include "tests/support/simdisk.h"
#include "tests/support/test.h"

enum { KEYS = 600 };

struct model {
    uint32_t sizes[KEYS]; /* of the values; 0: the key is absent */
};

struct replica {
    const char *path;
    struct changes *changes;
    struct changes_cursor cursor;
};

static struct simdisk *disk;
static struct replica replicas[2];
static uint8_t value[40000];
static void (*while_waiting)(void); /* runs once, when a commit waits for its outcome */

static void
nothing(void *context)
{
    (void)context;
}

static bool
pump(void *context)
{
    void (*event)(void) = while_waiting;

    (void)context;
    while_waiting = NULL;
    if (event != NULL)
        event();
    return event != NULL;
}

static void
replica_open(struct replica *replica)
{
    struct changes_options options = {.place = {simdisk_disk(disk), .manual = true},
                                      .database = {sizeof(kiln_options), KILN_CREATE},
                                      .wake = nothing,
                                      .release = nothing,
                                      .pump = pump};

    REQUIRE_OK(changes_open(replica->path, &options, &replica->changes));
}

static void
replicas_open(void)
{
    disk = simdisk_new(NULL);
    for (int n = 0; n < 2; n++) {
        replicas[n] = (struct replica){.path = n == 0 ? "/a" : "/b"};
        replica_open(&replicas[n]);
    }
}

static void
replicas_close(void)
{
    for (int n = 0; n < 2; n++)
        CHECK_OK(changes_close(replicas[n].changes, true));
    simdisk_free(disk);
}

static void
commit_entry(uint64_t term, struct ftk_span entry)
{
    for (int n = 0; n < 2; n++) {
        REQUIRE_OK(changes_apply(replicas[n].changes, &replicas[n].cursor, term, entry));
        REQUIRE_OK(changes_apply_end(replicas[n].changes));
    }
}

static struct changes *
elect(int n, uint64_t term)
{
    changes_follow(replicas[0].changes, "not the leader");
    changes_follow(replicas[1].changes, "not the leader");
    commit_entry(term, (struct ftk_span){0});
    changes_lead(replicas[n].changes, term);
    return replicas[n].changes;
}

static void
commit_queued(struct changes *leader, uint64_t term)
{
    struct ftk_buffer entry = {0};

    for (; changes_take(leader, &entry); ftk_buffer_clear(&entry))
        commit_entry(term, ftk_buffer_span(&entry));
    ftk_buffer_release(&entry);
}

/* A transaction of random puts and deletes, some of them rolled back.  It stays pending. */
static void
write_some(struct changes *leader, struct model *model, struct ftk_random *random)
{
    struct model before = *model;
    uint64_t savepoint = ftk_random_below(random, 200);
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
    for (uint64_t i = 0; i < 100; i++) {
        uint32_t key = (uint32_t)ftk_random_below(random, KEYS);
        uint64_t size_max = ftk_random_below(random, 8) == 0 ? sizeof(value) : 200;

        if (i == savepoint) {
            REQUIRE_OK(kiln_savepoint(txn));
            before = *model;
        }
        if (model->sizes[key] != 0 && ftk_random_below(random, 3) == 0) {
            REQUIRE_OK(kiln_delete(txn, coll, &key, sizeof(key)));
            model->sizes[key] = 0;
        } else {
            model->sizes[key] = 1 + (uint32_t)ftk_random_below(random, size_max);
            REQUIRE_OK(kiln_put(txn, coll, &key, sizeof(key), value, model->sizes[key], 0));
        }
    }
    if (savepoint < 50) {
        REQUIRE_OK(kiln_savepoint_rollback(txn));
        *model = before;
    }
    REQUIRE_STATUS(kiln_txn_commit(txn), KILN_IN_DOUBT);
}

static void
reader_check(kiln_txn *txn, const struct model *model)
{
    kiln_coll coll = 0;

    (void)kiln_coll_open(txn, "keys", 0, &coll);
    for (uint32_t key = 0; key < KEYS; key++) {
        kiln_slice got = {0};

        if (coll != 0)
            (void)kiln_get(txn, coll, &key, sizeof(key), &got);
        REQUIRE_EQ(got.size, model->sizes[key]);
        REQUIRE(got.size == 0 || memcmp(got.data, value, got.size) == 0);
    }
}

static void
replica_check(const struct replica *replica, const struct model *model)
{
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(changes_db(replica->changes), KILN_READ, &txn));
    reader_check(txn, model);
    kiln_txn_abort(txn);
}

static void
lost_commits_leave_no_trace(void)
{
    struct ftk_random random = test_random();
    struct model committed = {0}, pending, seen;

    for (size_t i = 0; i < sizeof(value); i++)
        value[i] = (uint8_t)ftk_random_next(&random);
    replicas_open();
    for (uint64_t term = 1; term <= test_rounds(25); term++) {
        int n = (int)ftk_random_below(&random, 2);
        struct changes *leader = elect(n, term);
        kiln_txn *reader;

        for (int i = 0; i < 2; i++)
            REQUIRE_OK(kiln_check(changes_db(replicas[i].changes), NULL));
        REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_READ, &reader));
        seen = committed;
        for (uint64_t i = ftk_random_below(&random, 3); i > 0; i--)
            write_some(leader, &committed, &random);
        commit_queued(leader, term);
        if (term % 3 == 0)
            REQUIRE_OK(kiln_checkpoint(changes_db(leader)));
        pending = committed;
        for (uint64_t i = ftk_random_below(&random, 4); i > 0; i--)
            write_some(leader, &pending, &random);
        if (term % 4 == 0)
            (void)kiln_checkpoint(changes_db(leader));
        replica_check(&replicas[0], &committed);
        replica_check(&replicas[1], &committed);
        reader_check(reader, &seen);
        kiln_txn_abort(reader);
    }
    replicas_close();
}

static void
documents_update(struct changes *leader, struct model *model, struct ftk_random *random)
{
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
    for (unsigned i = 0; i < 20; i++) {
        const uint32_t key = (uint32_t)ftk_random_below(random, KEYS);

        model->sizes[key] = 1400 + (uint32_t)ftk_random_below(random, 200);
        REQUIRE_OK(kiln_put(txn, coll, &key, sizeof(key), value, model->sizes[key], 0));
    }
    REQUIRE_STATUS(kiln_txn_commit(txn), KILN_IN_DOUBT);
}

/* The last commit of each term is lost, with the values that it has moved. */
static void
each_replica_cleans_its_slabs(void)
{
    struct ftk_random random = test_random();
    struct model committed = {0}, lost = {0};
    struct space_stats space;

    replicas_open();
    for (uint64_t term = 1; term <= 20; term++) {
        struct changes *leader = elect(0, term);

        for (unsigned i = 0; i < 10; i++) {
            documents_update(leader, &committed, &random);
            commit_queued(leader, term);
        }
        documents_update(leader, &lost, &random);
    }
    (void)elect(0, 21);
    for (int n = 0; n < 2; n++) {
        replica_check(&replicas[n], &committed);
        CHECK_OK(kiln_check(changes_db(replicas[n].changes), NULL));
        space_stats(changes_db(replicas[n].changes)->space, &space);
        CHECK(layers_test_seed != 0 || /* older layers keep their values until they are merged */
              space.pages_live * PAGE_BYTES_DEFAULT < KEYS * 1500 * 8 / 5 + HEADER_REGION_BYTES);
    }
    replicas_close();
}

static void
checkpoint_has_only_committed_transactions(void)
{
    struct ftk_random random = test_random();
    struct model committed = {0}, pending;
    struct changes *leader;

    replicas_open();
    leader = elect(0, 1);
    write_some(leader, &committed, &random);
    commit_queued(leader, 1);
    CHECK_OK(kiln_checkpoint(changes_db(leader)));
    pending = committed;
    write_some(leader, &pending, &random);
    CHECK_STATUS(kiln_checkpoint(changes_db(leader)), KILN_IN_DOUBT);
    CHECK_OK(changes_close(leader, false));
    replica_open(&replicas[0]);
    CHECK_EQ(changes_published(replicas[0].changes), 1);
    replica_check(&replicas[0], &committed);
    CHECK_OK(kiln_check(changes_db(replicas[0].changes), NULL));
    replicas_close();
}

static void
snapshot_replaces_the_contents_without_threads(void)
{
    struct ftk_random random = test_random();
    struct ftk_buffer chunk = {0};
    struct changes_export *export;
    struct changes_import *import;
    struct model model = {0};
    struct changes *leader;

    replicas_open();
    leader = elect(0, 1);
    write_some(leader, &model, &random);
    commit_queued(leader, 1);
    write_some(leader, &model, &random);
    for (; changes_take(leader, &chunk); ftk_buffer_clear(&chunk))
        REQUIRE_OK(changes_apply(leader, &replicas[0].cursor, 1, ftk_buffer_span(&chunk)));
    REQUIRE_OK(kiln_checkpoint(changes_db(leader)));
    REQUIRE_OK(changes_export_open(leader, &export));
    REQUIRE_OK(changes_import_open(
        "/c", &(struct changes_place){simdisk_disk(disk), .manual = true}, &import));
    for (bool last = false; !last;) {
        ftk_buffer_clear(&chunk);
        REQUIRE_OK(changes_export_next(export, 5000, &chunk, &last));
        REQUIRE_OK(changes_import_add(import, ftk_buffer_span(&chunk)));
    }
    CHECK_OK(changes_import_end(import));
    CHECK_OK(changes_replace(replicas[1].changes, "/c"));
    CHECK_EQ(changes_published(replicas[1].changes), 2);
    replica_check(&replicas[1], &model);
    changes_export_close(export);
    changes_import_close(import);
    ftk_buffer_release(&chunk);
    replicas_close();
}

enum { TEXTS = 1500, TEXT_BYTES = 240 };

/* The first text has several pieces, and the seed selects the texts. */
static kiln_slice
text_of(uint32_t key, uint64_t seed)
{
    static uint8_t text[150000];
    const size_t size = key == 0 ? sizeof(text) : TEXT_BYTES;

    compress_text(seed * TEXTS + key, text, size);
    return (kiln_slice){text, size};
}

static void
commit_for_term_1(void)
{
    commit_queued(replicas[0].changes, 1);
}

/* Only the leader applies the entries, so the follower falls behind. */
static void
commit_on_the_leader(void)
{
    struct ftk_buffer entry = {0};

    for (; changes_take(replicas[0].changes, &entry); ftk_buffer_clear(&entry))
        REQUIRE_OK(
            changes_apply(replicas[0].changes, &replicas[0].cursor, 1, ftk_buffer_span(&entry)));
    REQUIRE_OK(changes_apply_end(replicas[0].changes));
    ftk_buffer_release(&entry);
}

/* Put the texts, train on them, and convert only some. */
static void
texts_write(kiln_db *db, uint64_t seed, void (*commit)(void))
{
    kiln_coll coll;
    kiln_txn *txn;
    bool more;

    REQUIRE_OK(kiln_txn_begin(db, KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "texts", KILN_COLL_CREATE, &coll));
    REQUIRE_OK(kiln_coll_compress(txn, coll, KILN_COMPRESS_RETRAIN));
    for (uint32_t key = 0; key < TEXTS; key++) {
        const kiln_slice text = text_of(key, seed);

        REQUIRE_OK(kiln_put(txn, coll, &key, sizeof(key), text.data, text.size, 0));
    }
    while_waiting = commit;
    REQUIRE_OK(kiln_txn_commit(txn));
    for (int step = 0; step < 3; step++) {
        while_waiting = commit;
        REQUIRE_OK(kiln_tasks_step(db, 300, &more));
        commit();
    }
    while_waiting = NULL;
}

/* Each replica keeps the two copies of its dictionaries apart by itself. */
static void
stores_check(kiln_txn *txn)
{
    for (uint32_t store = 0; store < COMPRESS_STORES; store++) {
        struct tree *tree;

        REQUIRE_OK(store_open(txn, store, false, &tree));
        CHECK(space_is_on_side(txn->db->space, store, page_ref_id(tree->root), 1));
    }
}

static kiln_compression_info
texts_check(kiln_db *db, uint64_t seed)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_slice got;
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(db, KILN_READ, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "texts", 0, &coll));
    for (uint32_t key = 0; key < TEXTS; key++) {
        const kiln_slice text = text_of(key, seed);

        REQUIRE_OK(kiln_get(txn, coll, &key, sizeof(key), &got));
        REQUIRE(got.size == text.size && memcmp(got.data, text.data, text.size) == 0);
    }
    REQUIRE_OK(kiln_coll_compression(txn, coll, KILN_MEASURE_ALL, &info));
    stores_check(txn);
    kiln_txn_abort(txn);
    CHECK_OK(kiln_check(db, NULL));
    return info;
}

/* In the first round the follower has never seen compression.  In the second it has read the same
 * collection with another state. */
static void
snapshot_carries_a_half_converted_collection(void)
{
    for (unsigned round = 0; round < 2; round++) {
        kiln_compression_info sent, received;
        kiln_db *leader;

        replicas_open();
        leader = changes_db(elect(0, 1));
        if (round == 1) {
            texts_write(leader, 1, commit_for_term_1);
            (void)texts_check(changes_db(replicas[1].changes), 1);
        }
        texts_write(leader, 2, commit_on_the_leader);
        sent = texts_check(leader, 2);
        CHECK(sent.pending && sent.dictionary_bytes > 0 && sent.stored_bytes < sent.plain_bytes);
        REQUIRE_OK(changes_copy("/c", &(struct changes_place){simdisk_disk(disk), .manual = true},
                                leader));
        REQUIRE_OK(changes_replace(replicas[1].changes, "/c"));
        CHECK(changes_db(replicas[1].changes)->compression.used); /* for its next header */
        received = texts_check(changes_db(replicas[1].changes), 2);
        CHECK_MEM(&received, &sent, sizeof(sent));
        replicas_close();
    }
}

/* Only the follower learns that the entries are committed.  The leader gets them as a snapshot. */
static void
leader_receives_a_snapshot(void)
{
    struct changes *old = replicas[0].changes, *next = replicas[1].changes;
    struct ftk_buffer entry = {0};

    for (; changes_take(old, &entry); ftk_buffer_clear(&entry))
        REQUIRE_OK(changes_apply(next, &replicas[1].cursor, 1, ftk_buffer_span(&entry)));
    ftk_buffer_release(&entry);
    REQUIRE_OK(changes_apply_end(next));
    changes_follow(old, "not the leader");
    REQUIRE_OK(changes_copy("/c", &(struct changes_place){simdisk_disk(disk), .manual = true},
                            changes_db(next)));
    REQUIRE_OK(changes_replace(old, "/c"));
}

static void
commit_that_arrives_in_a_snapshot_is_not_reported_as_lost(void)
{
    struct ftk_random random = test_random();
    struct model model = {0};

    replicas_open();
    while_waiting = leader_receives_a_snapshot;
    write_some(elect(0, 1), &model, &random); /* requires KILN_IN_DOUBT */
    CHECK_EQ(changes_published(replicas[0].changes), 1);
    replica_check(&replicas[0], &model);
    CHECK_OK(kiln_check(changes_db(replicas[0].changes), NULL));
    replicas_close();
}

static ftk_status
entry_try(const uint8_t *bytes, size_t size)
{
    struct changes_cursor cursor = {0};
    ftk_status rc = changes_apply(replicas[0].changes, &cursor, 1, (struct ftk_span){bytes, size});

    changes_rewind(replicas[0].changes);
    return rc;
}

static void
unknown_entry_is_refused_and_not_skipped(void)
{
    enum { WHOLE = PIECE_FIRST | PIECE_RECORD | PIECE_COMMIT };

    replicas_open();
    CHECK_OK(entry_try((uint8_t[]){CHANGES_VERSION, WHOLE, 1, 0}, 4));
    CHECK_STATUS(entry_try((uint8_t[]){CHANGES_VERSION + 1, WHOLE, 1, 0}, 4), FTK_VERSION);
    CHECK_STATUS(entry_try((uint8_t[]){CHANGES_VERSION, WHOLE | 16, 1, 0}, 4), FTK_VERSION);
    CHECK_STATUS(entry_try((uint8_t[]){CHANGES_VERSION, WHOLE, 1, 1, 250}, 5), FTK_CORRUPT);
    CHECK_STATUS(entry_try((uint8_t[]){CHANGES_VERSION, WHOLE, 2, 0}, 4), FTK_CORRUPT);
    CHECK_EQ(changes_published(replicas[0].changes), 0);
    replicas_close();
}

/* ---- a leader whose commit never reaches a quorum ---- */

struct stalled {
    struct changes *changes;
    struct ftk_thread writer;
    kiln_txn *txn;
    kiln_status status; /* of the writer's commit */
};

static void
stalled_write(void *context)
{
    struct stalled *stalled = context;
    kiln_coll coll;

    stalled->status = kiln_txn_begin(changes_db(stalled->changes), KILN_WRITE, &stalled->txn);
    if (stalled->status != KILN_OK)
        return;
    (void)kiln_coll_open(stalled->txn, "keys", KILN_COLL_CREATE, &coll);
    stalled->status = kiln_txn_commit(stalled->txn);
}

static void
stalled_open(struct stalled *stalled)
{
    struct changes_options options = {
        .place = {.disk = ftk_disk_native()},
        .database = {sizeof(kiln_options), KILN_CREATE | KILN_NO_MONITOR},
        .doubt_ms = 10,
        .wake = nothing,
        .release = nothing};

    REQUIRE_OK(changes_open(test_path("db"), &options, &stalled->changes));
    changes_lead(stalled->changes, 1);
    REQUIRE_OK(ftk_thread_start(&stalled->writer, "writer", stalled_write, stalled));
    for (int ms = 0; ms < 120000 && changes_queued(stalled->changes) == 0; ms++)
        ftk_clock_sleep_ns(1000000);
}

static void
stalled_depose(struct stalled *stalled)
{
    struct ftk_buffer entry = {0};

    CHECK(changes_take(stalled->changes, &entry));
    ftk_buffer_release(&entry);
    changes_follow(stalled->changes, "not the leader");
    ftk_thread_join(&stalled->writer);
    CHECK_STATUS(stalled->status, KILN_IN_DOUBT);
}

/* When a partition moves, the old leader's copy may stop before it hears from the new leader. */
static void
commit_that_never_reached_the_log_is_not_in_doubt(void)
{
    struct stalled stalled = {0};

    stalled_open(&stalled);
    changes_stop(stalled.changes, "the copy has moved");
    ftk_thread_join(&stalled.writer);
    CHECK_STATUS(stalled.status, KILN_NOT_LEADER);
    CHECK_EQ(changes_published(stalled.changes), 0);
    CHECK_OK(changes_close(stalled.changes, true));
}

/* The node runs checkpoints on the threads that also serve the members that the quorum needs. */
static void
checkpoint_gives_up_while_nothing_is_confirmed(void)
{
    struct stalled stalled = {0};

    stalled_open(&stalled);
    CHECK_STATUS(kiln_checkpoint(changes_db(stalled.changes)), KILN_IN_DOUBT);
    stalled_depose(&stalled);
    CHECK_OK(changes_close(stalled.changes, true));
}

/* The first transaction stands for a writer that was waiting for the writer lock when leadership
 * was lost.  The second is local, as a step of compaction is. */
static void
local_commit_gives_up_after_a_writer_was_refused(void)
{
    struct stalled stalled = {0};
    kiln_txn *txn;
    kiln_db *db;

    stalled_open(&stalled);
    stalled_depose(&stalled);
    db = changes_db(stalled.changes);
    REQUIRE_OK(txn_begin_unlogged(db, UINT32_MAX, &txn));
    CHECK_STATUS(db->sink->ops->admit(db, txn), KILN_NOT_LEADER);
    txn_abort(txn);
    REQUIRE_OK(txn_begin_unlogged(db, UINT32_MAX, &txn));
    CHECK_STATUS(txn_commit(txn), KILN_IN_DOUBT);
    CHECK_OK(changes_close(stalled.changes, true));
}

/* The checkpoint that would free pages is refused, but this transaction is not in doubt. */
static void
full_disk_is_no_doubt_while_a_commit_is_pending(void)
{
    struct ftk_random random = test_random();
    kiln_status status = KILN_OK;
    struct model model = {0};
    struct changes *leader;
    kiln_coll coll;
    kiln_txn *txn;

    replicas_open();
    leader = elect(0, 1);
    write_some(leader, &model, &random);
    simdisk_capacity(disk, simdisk_used(disk) + 1);
    REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "keys", 0, &coll));
    for (uint32_t key = KEYS; key < KEYS + 2000 && status == KILN_OK; key++)
        status = kiln_put(txn, coll, &key, sizeof(key), value, sizeof(value), 0);
    CHECK_STATUS(status, KILN_NOSPACE);
    kiln_txn_abort(txn);
    CHECK_STATUS(changes_health(leader), FTK_NOSPACE);
    CHECK_OK(changes_health(leader));
    simdisk_capacity(disk, 0);
    replicas_close();
}

static uint64_t
backed_bytes(const struct replica *replica)
{
    struct cache_stats stats;

    cache_stats(changes_db(replica->changes)->cache, &stats);
    return stats.backed_bytes;
}

static void
trim_frees_memory_and_loses_nothing(void)
{
    struct ftk_random random = test_random();
    struct model model = {0};
    struct changes *leader;

    replicas_open();
    leader = elect(0, 1);
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < 10; i++) {
            write_some(leader, &model, &random);
            commit_queued(leader, 1);
        }
        for (int n = 0; n < 2; n++) {
            uint64_t before = backed_bytes(&replicas[n]);

            changes_trim(replicas[n].changes);
            CHECK(backed_bytes(&replicas[n]) < before);
            replica_check(&replicas[n], &model);
        }
    }
    replicas_close();
}

static void
replica_stop(void)
{
    struct ftk_buffer entry = {0};
    static int calls;

    CHECK(++calls == 1);
    while (changes_take(replicas[0].changes, &entry))
        ftk_buffer_clear(&entry);
    ftk_buffer_release(&entry);
    changes_stop(replicas[0].changes, "dropped");
    while_waiting = calls == 1 ? replica_stop : NULL;
}

/* A split drops its source, whose last commits can then never learn their outcome. */
static void
commit_stops_waiting_when_its_replica_stops(void)
{
    struct ftk_random random = test_random();
    struct model model = {0};

    replicas_open();
    while_waiting = replica_stop;
    write_some(elect(0, 1), &model, &random);
    CHECK(while_waiting != NULL);
    while_waiting = NULL;
    replicas_close();
}

/* Delete the keys below `end` without a count.  The commit stays pending. */
static void
front_delete(struct changes *leader, uint32_t end)
{
    uint8_t high[4];
    kiln_coll coll;
    kiln_txn *txn;

    ftk_put_be32(high, end);
    REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "keys", 0, &coll));
    REQUIRE_OK(kiln_delete_range(txn, coll, NULL, &(kiln_slice){high, sizeof(high)}, NULL));
    REQUIRE_STATUS(kiln_txn_commit(txn), KILN_IN_DOUBT);
}

static uint64_t
keys_count(struct changes *changes, uint32_t kind)
{
    uint64_t count;
    kiln_coll coll;
    kiln_txn *txn;

    REQUIRE_OK(kiln_txn_begin(changes_db(changes), kind, &txn));
    (void)kiln_txn_confirm_defer(txn, true);
    REQUIRE_OK(kiln_coll_open(txn, "keys", 0, &coll));
    REQUIRE_OK(kiln_coll_count(txn, coll, &count));
    kiln_txn_abort(txn);
    return count;
}

static void
a_count_after_a_lost_range_delete_is_not_stored(void)
{
    uint8_t key[4];
    kiln_coll coll;
    kiln_txn *txn;

    layers_test_seed = 0;
    detached_test_budget = 0;
    replicas_open();
    struct changes *leader = elect(0, 1);

    changes_upgraded(leader, true); /* otherwise it detaches no range */
    REQUIRE_OK(kiln_txn_begin(changes_db(leader), KILN_WRITE, &txn));
    REQUIRE_OK(kiln_coll_open(txn, "keys", KILN_COLL_CREATE, &coll));
    for (uint32_t i = 0; i < 20000; i++) {
        ftk_put_be32(key, i);
        REQUIRE_OK(kiln_put(txn, coll, key, sizeof(key), value, 100 + i / 40, 0));
    }
    REQUIRE_STATUS(kiln_txn_commit(txn), KILN_IN_DOUBT);
    front_delete(leader, 9000);
    commit_queued(leader, 1);
    front_delete(leader, 16000);
    CHECK_EQ(keys_count(leader, KILN_WRITE), 4000);
    elect(1, 2);
    CHECK_EQ(keys_count(leader, KILN_READ), 11000);
    elect(0, 3);
    CHECK_OK(kiln_settle(changes_db(leader), NULL, NULL));
    CHECK_EQ(keys_count(leader, KILN_READ), 11000);
    replicas_close();
}

TEST_MAIN("changes", TEST(a_count_after_a_lost_range_delete_is_not_stored),
          TEST(lost_commits_leave_no_trace), TEST(trim_frees_memory_and_loses_nothing),
          TEST(each_replica_cleans_its_slabs), TEST(checkpoint_has_only_committed_transactions),
          TEST(snapshot_replaces_the_contents_without_threads),
          TEST(snapshot_carries_a_half_converted_collection),
          TEST(commit_that_arrives_in_a_snapshot_is_not_reported_as_lost),
          TEST(unknown_entry_is_refused_and_not_skipped),
          TEST(commit_that_never_reached_the_log_is_not_in_doubt),
          TEST(checkpoint_gives_up_while_nothing_is_confirmed),
          TEST(local_commit_gives_up_after_a_writer_was_refused),
          TEST(commit_stops_waiting_when_its_replica_stops),
          TEST(full_disk_is_no_doubt_while_a_commit_is_pending))
