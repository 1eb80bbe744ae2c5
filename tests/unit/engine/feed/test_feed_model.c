/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/feed/test_feed_model.c -- a mirror that is built only from the feed equals the
 * database, after random writes of every kind, some of which fail.
 */
#include "tests/support/forced_encryption.h"
#include "tests/support/forced_layers.h"
#include "tests/unit/engine/feed/feed_testing.h"

enum { KEYS = 300, NOISE_BYTES = 1400000, BATCH = 200 };

static uint8_t noise[NOISE_BYTES]; /* text, so that it serves records too */

struct world {
    struct ftk_random random;
    struct simdisk *disk;
    kiln_db *db, *mirror;
    uint32_t flags;
    kiln_field number, text;
    kiln_container container;
    kiln_coll colls[3]; /* the source, another source, and a plain collection */
    struct feed_page page;
    char position[FEED_POSITION_BYTES_MAX];
    bool ready;
};

static uint64_t
below(struct world *world, uint64_t bound)
{
    return ftk_random_below(&world->random, bound);
}

static kiln_slice
value_draw(struct world *world)
{
    const uint64_t kind = below(world, 200);
    const size_t size = below(world, kind == 0 ? NOISE_BYTES : kind < 20 ? 40000 : 60);

    return (kiln_slice){noise + below(world, NOISE_BYTES - size), size};
}

static kiln_slice
key_draw(struct world *world, uint8_t key[8])
{
    engine_key(below(world, KEYS), key);
    return (kiln_slice){key, 8};
}

static int
noise_read(void *context, void *buffer, size_t size)
{
    memcpy(buffer, noise, size);
    return below(context, 8) == 0;
}

static int
merge_toggle(void *context, kiln_slice *value)
{
    *value = value->data != NULL ? (kiln_slice){NULL, 0} : value_draw(context);
    return 0;
}

static void
bulk_fill(struct world *world, kiln_txn *txn, kiln_coll coll)
{
    kiln_bulk *bulk;
    uint8_t key[8];

    if (kiln_coll_clear(txn, coll) != KILN_OK || kiln_bulk_begin(txn, coll, &bulk) != KILN_OK)
        return;
    for (uint64_t i = 0; i < KEYS; i += 1 + below(world, 9)) {
        const kiln_slice value = value_draw(world);

        engine_key(i, key);
        (void)kiln_bulk_add(bulk, key, 8, value.data, value.size);
    }
    if (below(world, 3) != 0 || kiln_bulk_abort(bulk) != KILN_OK)
        (void)kiln_bulk_end(bulk);
}

/* Statuses are ignored: the feed must have exactly what a call has left, also a failed one. */
static void
key_write(struct world *world, kiln_txn *txn)
{
    const kiln_coll coll = world->colls[below(world, 4) == 0 ? 1 + below(world, 2) : 0];
    const size_t count = below(world, below(world, 4) == 0 ? BATCH : 8);
    kiln_slice keys[BATCH], values[BATCH], value = value_draw(world), lent = {NULL, 0};
    uint8_t bytes[BATCH][8];

    for (size_t i = 0; i < count || i < 2; i++) {
        keys[i] = key_draw(world, bytes[i]);
        values[i] = value_draw(world);
    }
    const void *key = keys[0].data;

    switch (below(world, 20)) {
    case 0: (void)kiln_delete(txn, coll, key, 8); break;
    case 1: (void)kiln_delete_many(txn, coll, keys, count, NULL); break;
    case 2: (void)kiln_delete_blind(txn, coll, keys, count); break;
    case 3: (void)kiln_delete_range(txn, coll, count % 4 ? keys : NULL, keys + 1, NULL); break;
    case 4: (void)kiln_value_append(txn, coll, key, 8, &value, NULL); break;
    case 5: (void)kiln_value_overwrite(txn, coll, key, 8, count, &value); break;
    case 6: (void)kiln_value_write(txn, coll, key, 8, value.size, noise_read, world); break;
    case 7: (void)kiln_merge(txn, coll, key, 8, merge_toggle, world); break;
    case 8: (void)kiln_counter_add(txn, coll, key, 8, 1, NULL); break;
    case 9:
        (void)kiln_get(txn, coll, keys[count % 2].data, 8, &lent);
        (void)kiln_compare_swap(txn, coll, key, 8, &lent, count % 3 ? &value : NULL);
        break;
    case 10:
        if (kiln_get(txn, coll, keys[1].data, 8, &lent) == KILN_OK)
            (void)kiln_put(txn, coll, key, 8, lent.data, lent.size, 0);
        break;
    case 11:
        if (count % 8 == 0)
            bulk_fill(world, txn, coll);
        break;
    case 12:
    case 13:
    case 14:
        (void)kiln_put_many(txn, coll, keys, values, count, (uint32_t)below(world, 3), NULL);
        break;
    default:
        (void)kiln_put(txn, coll, key, 8, value.data, value.size, (uint32_t)count % 5 % 3);
        break;
    }
}

static void
record_write(struct world *world, kiln_txn *txn, kiln_record *record)
{
    const kiln_item one = {.field = world->number, .type = KILN_INT, .integer = 1};
    const kiln_edit edit = {
        KILN_EDIT_INCREMENT, 1, &(kiln_step){.field = world->number}, &one, 1, NULL, {0}};
    uint64_t id = 1 + below(world, KEYS), count;

    kiln_record_clear(record);
    (void)kiln_record_int(record, world->number, (int64_t)below(world, 1000));
    for (uint64_t texts = below(world, 3); texts > 0; texts--) {
        const kiln_slice text = value_draw(world);

        (void)kiln_record_text(record, world->text, text.data, text.size);
    }
    switch (below(world, 9)) {
    case 0: (void)kiln_record_delete(txn, world->container, id); break;
    case 1: (void)kiln_record_update(txn, world->container, id, record); break;
    case 2: (void)kiln_record_patch(txn, world->container, id, &edit, 1, NULL); break;
    case 3:
        for (count = below(world, 8); count > 0; count--)
            (void)kiln_record_add(txn, world->container, record, NULL);
        break;
    case 4:
        if (below(world, 20) == 0)
            (void)kiln_container_clear(txn, world->container, &count);
        break;
    default: (void)kiln_record_add(txn, world->container, record, &id); break;
    }
}

static void
transaction_run(struct world *world, kiln_record *record)
{
    kiln_txn *txn = engine_begin(world->db, KILN_WRITE);

    if (below(world, 4) == 0)
        ftk_fault_arm(FTK_FAULT_ALLOC, below(world, 60), 1);
    for (uint64_t steps = below(world, below(world, 5) == 0 ? 150 : 6); steps > 0; steps--) {
        const uint64_t kind = below(world, 20);

        if (kind < 2)
            (void)kiln_savepoint(txn);
        else if (kind == 2)
            (void)kiln_savepoint_rollback(txn);
        else if (kind == 3)
            (void)kiln_savepoint_release(txn);
        else if (kind < 12)
            key_write(world, txn);
        else
            record_write(world, txn, record);
    }
    if (below(world, 10) == 0)
        kiln_txn_abort(txn);
    else
        (void)kiln_txn_commit(txn);
    (void)ftk_fault_disarm();
}

/* ---- the mirror, which has the records as JSON under their ids ---- */

static bool
slices_equal(kiln_slice a, kiln_slice b)
{
    return (a.data == NULL) == (b.data == NULL) && a.size == b.size &&
           (a.data == NULL || b.data == NULL || memcmp(a.data, b.data, a.size) == 0);
}

static void
change_apply(struct world *world, kiln_txn *txn, const kiln_change *change)
{
    const kiln_coll coll = engine_coll(txn, change->container != NULL ? "r" : "k");
    uint8_t id[8];
    const kiln_slice key = change->container != NULL ? (kiln_slice){id, 8} : change->key;
    const bool is_item = (change->flags & KILN_CHANGE_SNAPSHOT) != 0;
    kiln_slice old;

    engine_key(change->id, id);
    (void)kiln_get(txn, coll, key.data, key.size, &old);
    REQUIRE(!is_item || (old.data == NULL && !world->ready));
    REQUIRE(change->type == KILN_CHANGE_PUT ||
            (old.data == NULL) == (change->type == KILN_CHANGE_INSERT));
    REQUIRE(!(world->flags & KILN_FEED_WITH_OLD) || slices_equal(old, change->old_value));
    OK(change->type == KILN_CHANGE_DELETE
           ? kiln_delete(txn, coll, key.data, key.size)
           : kiln_put(txn, coll, key.data, key.size, change->value.data, change->value.size, 0));
}

/* Apply one page.  Returns whether more follows. */
static bool
page_apply(struct world *world)
{
    const kiln_feed_options options = sources_options(world->flags, world->position);
    const struct feed_request request = {.options = &options, .bytes_max = 1 + below(world, 30000)};
    kiln_txn *txn = engine_begin(world->db, KILN_READ);
    kiln_change change = {.flags = KILN_CHANGE_LAST};

    OK(feed_page_read(txn, &request, &world->page));
    kiln_txn_abort(txn);
    txn = engine_begin(world->mirror, KILN_WRITE);
    for (size_t i = 0; i < world->page.count; i++) {
        OK(feed_page_change(&world->page, i, &change, NULL));
        if (change.type == KILN_CHANGE_READY)
            world->ready = true;
        else
            change_apply(world, txn, &change);
    }
    OK(kiln_txn_commit(txn));
    REQUIRE(world->page.inside == !(change.flags & KILN_CHANGE_LAST) && !world->page.ahead);
    (void)feed_page_position(&world->page, world->page.count, world->position);
    return world->page.more;
}

static void
mirror_compare(struct world *world, kiln_record *record)
{
    static char json[(size_t)3 * NOISE_BYTES];
    kiln_txn *txn = engine_begin(world->db, KILN_READ);
    kiln_txn *copy = engine_begin(world->mirror, KILN_WRITE);
    kiln_record_cursor *cursor;
    uint64_t id, count = 0, copies;
    kiln_slice value, mirrored;
    uint8_t key[8];

    for (uint64_t i = 0; i < KEYS; i++) {
        engine_key(i, key);
        (void)kiln_get(txn, world->colls[0], key, 8, &value);
        (void)kiln_get(copy, engine_coll(copy, "k"), key, 8, &mirrored);
        REQUIRE_MSG(slices_equal(value, mirrored), "key %d", (int)i);
    }
    OK(kiln_record_cursor_open(txn, world->container, 0, &cursor));
    for (; kiln_record_cursor_next(cursor, &id, record) == KILN_OK; count++) {
        value.data = json;
        engine_key(id, key);
        OK(kiln_record_to_json(txn, record, id, json, sizeof(json), &value.size));
        OK(kiln_get(copy, engine_coll(copy, "r"), key, 8, &mirrored));
        REQUIRE_MSG(slices_equal(value, mirrored), "record %d", (int)id);
    }
    kiln_record_cursor_close(cursor);
    OK(kiln_coll_count(copy, engine_coll(copy, "r"), &copies));
    REQUIRE_EQ(copies, count);
    kiln_txn_abort(copy);
    kiln_txn_abort(txn);
}

static void
world_define(struct world *world, uint64_t round)
{
    const kiln_options memory = engine_options(KILN_CREATE | KILN_MEMORY);
    kiln_options options = engine_options(KILN_CREATE);
    kiln_index_options index = KILN_INDEX_OPTIONS_INIT;
    kiln_index number;
    kiln_txn *txn;

    OK(kiln_open(NULL, &memory, &world->mirror));
    world->disk = simdisk_new(&(struct simdisk_options){.seed = round});
    options.page_bytes = round % 5 == 4 ? 4096 : 0;
    OK(engine_try_open(world->disk, &options, &world->db));
    world->flags = KILN_FEED_SNAPSHOT | KILN_FEED_JSON | (round % 3 == 0 ? KILN_FEED_WITH_OLD : 0);
    sources_set(world->db, round % 3 == 0 ? KILN_FEED_OLD : KILN_FEED_ON);
    txn = engine_begin(world->db, KILN_WRITE);
    OK(kiln_field_find(txn, "n", &world->number, NULL));
    OK(kiln_field_define(txn, "t", KILN_TEXT, &world->text));
    world->container = index.container = container_of(txn, "r");
    index.name = "n";
    index.parts = &(kiln_index_part){.field = world->number};
    index.part_count = 1;
    OK(kiln_index_define(txn, &index, &number));
    for (int i = 0; i < 3; i++)
        world->colls[i] = engine_coll(txn, i == 0 ? "k" : i == 1 ? "other" : "plain");
    OK(kiln_coll_feed(txn, world->colls[1], KILN_FEED_OLD));
    if (round % 4 == 2) {
        OK(kiln_coll_compress(txn, world->colls[0], KILN_COMPRESS_ON));
        OK(kiln_container_compress(txn, world->container, KILN_COMPRESS_ON));
    }
    if (round % 4 == 3)
        OK(kiln_container_keep_versions(txn, world->container, 0));
    OK(kiln_txn_commit(txn));
}

static void
mirror_equals_the_database(void)
{
    struct ftk_random random = test_random();
    kiln_record *record;

    for (size_t i = 0; i < NOISE_BYTES; i++)
        noise[i] = (uint8_t)('a' + ftk_random_below(&random, 16));
    OK(kiln_record_new(&record));
    for (uint64_t round = 0; round < test_rounds(12); round++) {
        struct world world = {.random = test_random()};

        (void)test_layers_choose(round, test_seed());
        (void)test_encryption_choose(round);
        world_define(&world, round);
        for (int step = 0; step < 60; step++) {
            transaction_run(&world, record);
            if (step >= 15) /* the snapshot begins with contents, and is mixed with writes */
                (void)page_apply(&world);
            if (step % 20 != 19)
                continue;
            while (page_apply(&world))
                continue;
            REQUIRE(world.ready);
            mirror_compare(&world, record);
            feed_page_release(&world.page);
            struct simdisk *killed = simdisk_clone(world.disk, (uint64_t)step);

            engine_end(world.disk, world.db);
            world.db = engine_open(world.disk = killed, 0);
        }
        OK(kiln_close(world.mirror));
        engine_end(world.disk, world.db);
    }
    test_layers_reset();
    test_encryption_reset();
    kiln_record_free(record);
}

TEST_MAIN("feed_model", TEST(mirror_equals_the_database))
