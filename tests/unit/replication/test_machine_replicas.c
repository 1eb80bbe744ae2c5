/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/replication/test_machine_replicas.c -- the same random entries go to three replicas.
 * The first applies them one by one.  The others take them in batches, on either store, with errors
 * of the store and of memory, listen to some of the replies and read them late, and are now and
 * then replaced by a snapshot.  All must give the same replies and have the same bytes in every
 * table.
 */
#include "ftk/checksum.h"
#include "tests/support/test.h"
#include "tests/unit/replication/machine_testing.h"

enum { BATCH_MAX = 24, REQUESTS_MAX = 8, REPLICAS = 2 };

static const char *const pools[][2] = {
    {"REQUEST", "COMMAND|COMMAND|COMMAND|COMMAND ; COMMAND ; COMMAND ;|watch K W ; COMMAND ;|"
                "mget K K K K ; COMMAND ; COMMAND ; mget K K K K ;"},
    {"COMMAND", "FORM|FORM|FORM|OWN"},
    {"FORM", REDIS_FORMS},
    {"OWN", "kiln.put C I V|kiln.put C I V IF|kiln.put C I V|kiln.del C I|kiln.del C I IF|"
            "kiln.get C I withversion|kiln.range C B B|kiln.range C - + rev limit 3 withversions|"
            "kiln.count C|kiln.count C B B|kiln.batch C STEP STEP STEP|RARE"},
    {"RARE", "kiln.drop C|kiln.collections|kiln.digest|flushdb|dbsize|randomkey|scan 0 count 3"},
    {"STEP", "put I V|put I V|del I|in C|ifabsent I|ifversion I N"},
    {"IF", "ifabsent|ifpresent|ifversion N"},
    {"C", "{c}1|{c}2"},
    {"I", "''|a|b|c|#1000"},
    {"B", "-|+|[a|(a|[c|("},
    {"W", "0|100|400|999999"},
    {"K", "a|b|c|d|e|f|''|#513|#600"},
    {"V", "''|x|12|hello|#300|#16000|#16384|#16385|#70000|#140000|@100|@70000"},
    {"T", "1|1|5|50|500|1001|1000500|0|x"},
    REDIS_POOLS,
    {NULL, NULL},
};

/* ---- a store that fails by chance ---- */

static const struct store_ops *sound_ops;
static struct ftk_random *faults; /* NULL: none */

static ftk_status
fault(void)
{
    if (faults != NULL && ftk_random_below(faults, 40) == 0)
        return FTK_FAIL(FTK_IO, "a fault of the test");
    return FTK_OK;
}

static ftk_status
failing_get(struct store_txn *txn, uint32_t coll, struct ftk_span key, struct ftk_span *value_out)
{
    return fault() != FTK_OK ? FTK_IO : sound_ops->get(txn, coll, key, value_out);
}

static ftk_status
failing_remove(struct store_txn *txn, uint32_t coll, struct ftk_span key)
{
    return fault() != FTK_OK ? FTK_IO : sound_ops->remove(txn, coll, key);
}

static ftk_status
failing_scan(struct store_txn *txn, uint32_t coll, const struct store_range *range, store_each each,
             void *context)
{
    ftk_status rc = sound_ops->scan(txn, coll, range, each, context);

    return rc != FTK_OK ? rc : fault();
}

static ftk_status
failing_commit(struct store_txn *txn, uint64_t applied)
{
    if (fault() == FTK_OK)
        return sound_ops->commit(txn, applied);
    sound_ops->abort(txn);
    return FTK_IO;
}

static void
make_failing(struct store *store)
{
    static struct store_ops ops;

    sound_ops = store->ops;
    ops = *sound_ops;
    ops.get = failing_get;
    ops.remove = failing_remove;
    ops.scan = failing_scan;
    ops.commit = failing_commit;
    store->ops = &ops;
}

/* ---- entries ---- */

struct made {
    struct ftk_buffer bytes;
    struct machine_entry entry;
    size_t requests;
    uint64_t hashes[REQUESTS_MAX]; /* of the first replica's replies */
    struct machine_reply replies[REQUESTS_MAX], *pointers[REQUESTS_MAX];
};

struct world {
    struct ftk_random random;
    struct rig first, others[REPLICAS];
    struct made made[BATCH_MAX];
    uint64_t failures, rests;
};

static uint64_t
below(struct world *world, uint64_t bound)
{
    return ftk_random_below(&world->random, bound);
}

static void
request_make(struct world *world, struct ftk_buffer *request)
{
    struct request_head head = {.flags = (unsigned)below(world, 2)};
    struct ftk_buffer line = {0};
    uint64_t kind = below(world, 40);

    if (kind < 3) {
        request_piece(request, kind == 0 ? 100 : 70000, kind == 2 ? REQUEST_PIECE_BYTES : 0,
                      noise(kind == 0   ? 100
                            : kind == 1 ? REQUEST_PIECE_BYTES
                                        : 70000 - 65536));
        return;
    }
    if (kind < 12) {
        head.client = text_span(kind % 2 ? "one" : "two");
        head.sequence =
            below(world, 20) + ONCE_WINDOW * (world->first.index / 100 + below(world, 2));
    }
    form_expand(&world->random, pools, "REQUEST", 7, &line);
    request_of_line(head, (const char *)line.bytes, request);
    ftk_buffer_release(&line);
    if (kind == 39)
        request->size = below(world, request->size);
}

static void
entry_make(struct world *world, struct made *made)
{
    struct rig *first = &world->first;
    uint64_t kind = below(world, 30);

    made->bytes.size = 0;
    made->requests = kind < 2 ? 0 : below(world, REQUESTS_MAX + 1);
    request_entry_begin(&made->bytes);
    for (size_t n = 0; n < made->requests; n++) {
        struct ftk_buffer request = {0};

        request_make(world, &request);
        request_entry_add(&made->bytes, ftk_buffer_span(&request));
        ftk_buffer_release(&request);
    }
    first->now_ms += below(world, 10);
    request_entry_seal(&made->bytes, first->now_ms - below(world, 20), below(world, UINT64_MAX));
    first->term += kind == 0;
    made->entry = (struct machine_entry){.shard = RIG_SHARD,
                                         .type = kind == 0   ? MACHINE_EMPTY
                                                 : kind == 1 ? MACHINE_NOTE
                                                             : MACHINE_REQUESTS,
                                         .index = ++first->index,
                                         .term = first->term,
                                         .bytes = ftk_buffer_span(&made->bytes),
                                         .replies = made->pointers,
                                         .reply_count = made->requests};
    for (size_t n = 0; n < REQUESTS_MAX; n++)
        made->pointers[n] = &made->replies[n];
}

/* A part that fails is asked for again. */
static uint64_t
reply_hash(struct world *world, struct machine_reply *reply)
{
    struct ftk_buffer *whole = &world->first.reply;

    whole->size = 0;
    world->rests += reply->rest != NULL;
    ftk_buffer_add(whole, reply->bytes.bytes, reply->bytes.size);
    faults = &world->random;
    while (reply->rest != NULL) {
        ftk_status rc = machine_reply_next(reply);

        REQUIRE(rc == FTK_OK || rc == FTK_IO);
        ftk_buffer_add(whole, reply->bytes.bytes, reply->bytes.size);
    }
    faults = NULL;
    machine_reply_release(reply);
    return ftk_checksum(whole->bytes, whole->size, 0);
}

/* The first tries meet faults: of memory in the one replica, of the store in the other. */
static void
apply_with_faults(struct world *world, struct rig *rig, const struct machine_entry *entries,
                  size_t count)
{
    for (int tries = 0;; tries++) {
        ftk_status rc;

        if (tries < 2 && rig->db == NULL)
            ftk_fault_arm(FTK_FAULT_ALLOC, 1 + below(world, 60 * count), 1);
        faults = tries < 2 ? &world->random : NULL;
        rc = machine_apply(rig->machine, entries, count);
        ftk_fault_disarm();
        faults = NULL;
        if (rc == FTK_OK)
            return;
        REQUIRE(tries < 2 && (rc == FTK_IO || rc == FTK_NOMEM));
        world->failures++;
        for (size_t n = 0; n < count; n++)
            for (size_t k = 0; entries[n].replies != NULL && k < entries[n].reply_count; k++)
                REQUIRE(entries[n].replies[k]->bytes.size == 0 && !entries[n].replies[k]->rest);
    }
}

static void
follow(struct world *world, struct rig *rig, size_t count)
{
    struct machine_entry entries[BATCH_MAX];

    for (size_t n = 0; n < count; n++) {
        entries[n] = world->made[n].entry;
        if (below(world, 4) == 0)
            entries[n].replies = NULL;
    }
    for (size_t n = 0, batch; n < count; n += batch) {
        batch = 1 + below(world, count - n);
        apply_with_faults(world, rig, entries + n, batch);
    }
    rig->index += count;
    if (below(world, 8) == 0)
        rig_copy(below(world, 2) ? rig : &world->first, rig, 1 + below(world, 100000));
    for (size_t n = 0; n < count; n++)
        for (size_t k = 0; entries[n].replies != NULL && k < entries[n].reply_count; k++)
            REQUIRE_MSG(reply_hash(world, entries[n].replies[k]) == world->made[n].hashes[k],
                        "request %zu of entry %llu", k, (unsigned long long)entries[n].index);
    REQUIRE(rigs_equal(&world->first, rig));
}

/* Rule 4: once all is deleted and swept, nothing is left in the tables of values. */
static void
check_nothing_leaks(struct rig *rig)
{
    static const enum table tables[] = {TABLE_KEYS,   TABLE_DUE,   TABLE_ITEMS, TABLE_ROWS,
                                        TABLE_CHUNKS, TABLE_TRASH, TABLE_STAGES};
    struct ftk_buffer names = {0};
    struct view view;
    struct head head;

    rig->term++;
    say(rig, "del a b c d e f '' #513 #600");
    CHECK_STR(say(rig, "?dbsize"), ":0");
    say(rig, "kiln.drop {c}1");
    say(rig, "kiln.drop {c}2");
    for (int ticks = 0; ticks < 10 && rig_position(rig).due_ms != 0; ticks++)
        rig_apply(rig, NULL);
    view__begin(&view, rig->store, false);
    view__head_load(&view, RIG_SHARD, &head);
    for (size_t n = 0; n < COUNT_OF(tables); n++)
        CHECK_MSG(table__first(&view, tables[n], SPAN_EMPTY, 1, &names) == 0, "table %d",
                  tables[n]);
    CHECK_EQ(head.stage_bytes + head.keys_expiring + head.trash, 0);
    CHECK_OK(view__abort(&view));
    ftk_buffer_release(&names);
}

static void
replicas_agree_however_they_get_the_entries(void)
{
    static struct world world;

    world.random = test_random();
    rig_open(&world.first, NULL);
    rig_open(&world.others[0], NULL);
    rig_open(&world.others[1], test_path("db"));
    make_failing(world.others[1].store);
    for (uint64_t round = test_rounds(300); round > 0; round--) {
        size_t count = 1 + below(&world, BATCH_MAX);

        for (struct made *made = world.made; made < world.made + count; made++) {
            entry_make(&world, made);
            REQUIRE_OK(machine_apply(world.first.machine, &made->entry, 1));
            for (size_t k = 0; k < made->requests; k++)
                made->hashes[k] = reply_hash(&world, &made->replies[k]);
        }
        for (size_t n = 0; n < REPLICAS; n++)
            follow(&world, &world.others[n], count);
    }
    CHECK(world.failures > 50 && world.rests > 50);
    CHECK_STR(say(&world.others[1], "?kiln.digest"), say(&world.first, "?kiln.digest"));
    check_nothing_leaks(&world.first);
    for (size_t n = 0; n < BATCH_MAX; n++)
        ftk_buffer_release(&world.made[n].bytes);
    for (size_t n = 0; n < REPLICAS; n++)
        rig_close(&world.others[n]);
    rig_close(&world.first);
}

TEST_MAIN("machine_replicas", TEST(replicas_agree_however_they_get_the_entries))
