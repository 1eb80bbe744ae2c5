/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/tree/test_engine_streams.c -- large values in pieces: how often a reader waits
 * for the device, how much it reads, and what remains of the working set.
 */
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "engine/compress/compress_internal.h"
#include "engine/db/trees.h"
#include "engine/tree/values/value.h"
#include "ftk/random.h"
#include "kiln_encryption.h"
#include "tests/unit/engine/api/guest_testing.h"

#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)
#define PIECE (8 * KIB)
#define CACHE (8 * MIB)
#define VALUE (24 * MIB + 1000)     /* two runs */
#define COMPRESSED_VALUE (15 * MIB) /* a longer one is stored as it is */

enum { PAGE = 4096, HOT_KEYS = 5000 /* of 900 bytes, in 5 MiB of leaves */ };
enum kind { PLAIN, ENCRYPTED, COMPRESSED, GUEST, KINDS };

static struct {
    enum kind kind;
    char path[300];
    kiln_db *db, *owner;
    kiln_coll hot, films;
    uint64_t size; /* of a film */
} world;

struct cost {
    uint64_t waits, bytes, ahead_bytes;
};

static struct cost
cost_since(struct cost before)
{
    kiln_stat stat = {.size = sizeof(stat)};

    OK(kiln_stat_get(world.db, &stat));
    return (struct cost){stat.stalls[KILN_STALL_READ].waits - before.waits,
                         (stat.cache_misses + stat.cache_ahead) * PAGE - before.bytes,
                         stat.cache_ahead * PAGE - before.ahead_bytes};
}

static struct cost
cost_now(void)
{
    return cost_since((struct cost){0});
}

/* Seven of eight bytes look random, so that a compressed film still exceeds the cache. */
static void
film_bytes(uint64_t offset, uint8_t *to, size_t size)
{
    for (uint64_t at = offset; at < offset + size; at++) {
        const uint64_t mixed = (at + 1) * UINT64_C(0x9e3779b97f4a7c15);

        *to++ = at % 512 < 64 ? 0 : (uint8_t)(((mixed ^ mixed >> 29) * mixed) >> 56);
    }
}

static int
film_source(void *context, void *buffer, size_t size)
{
    uint64_t *offset = context;

    film_bytes(*offset, buffer, size);
    *offset += size;
    return 0;
}

static kiln_txn *
upload(const char *key)
{
    kiln_txn *txn = records_begin(world.db, KILN_WRITE);
    uint64_t offset = 0;

    OK(kiln_value_write(txn, world.films, key, 1, world.size, film_source, &offset));
    REQUIRE(world.owner == NULL || !ownership_is_held(world.db->guest));
    return txn;
}

/* Each piece has a transaction of its own, as with a client of a server. */
static kiln_status
piece_read(const char *key, uint64_t offset, size_t size)
{
    static uint8_t got[MIB], wanted[MIB];
    kiln_txn *txn = records_begin(world.db, KILN_READ);
    size_t count;
    const kiln_status rc = kiln_value_read(txn, world.films, key, 1, offset, got, size, &count);

    kiln_txn_abort(txn);
    if (rc != KILN_OK)
        return rc;
    REQUIRE_EQ(count, size < world.size - offset ? size : world.size - offset);
    film_bytes(offset, wanted, count);
    REQUIRE_MEM(got, wanted, count);
    return rc;
}

static struct cost
download(size_t piece)
{
    const struct cost before = cost_now();

    for (uint64_t at = 0; at < world.size; at += piece)
        OK(piece_read("a", at, piece));
    return cost_since(before);
}

static uint64_t
hot_bytes_read(void)
{
    const struct cost before = cost_now();
    kiln_txn *txn = records_begin(world.db, KILN_READ);
    kiln_slice value;

    for (uint32_t i = 0; i < HOT_KEYS; i++)
        OK(kiln_get(txn, world.hot, &(uint32_t){__builtin_bswap32(i * 1237 % HOT_KEYS)}, 4,
                    &value));
    kiln_txn_abort(txn);
    return cost_since(before).bytes;
}

static kiln_status
secret_give(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 7, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static kiln_db *
handle_open(void)
{
    static const kiln_secret secret = {.size = sizeof(secret), .callback = secret_give};
    kiln_options options = shared_options(KILN_CREATE | (world.kind == GUEST ? KILN_SHARED : 0));
    kiln_db *db;

    options.cache_bytes = CACHE;
    if (world.kind == ENCRYPTED)
        options.secret = &secret;
    OK(kiln_open(world.path, &options, &db));
    return db;
}

static void
world_close(void)
{
    OK(kiln_close(world.db));
    if (world.owner != NULL)
        OK(kiln_close(world.owner));
    world.db = world.owner = NULL;
}

/* With an empty cache. */
static void
world_reopen(void)
{
    world_close();
    if (world.kind == GUEST) {
        world.owner = handle_open();
        (void)counter_increment(world.owner);
    }
    world.db = handle_open();
    REQUIRE(world.kind != GUEST || !ownership_is_held(world.db->guest));
}

/* A database with the hot keys and the film "a". */
static void
world_begin(enum kind kind)
{
    static const char value[900];
    static unsigned number;
    kiln_txn *txn;

    world.kind = kind;
    world.size = kind == COMPRESSED ? COMPRESSED_VALUE : VALUE;
    snprintf(world.path, sizeof(world.path), "%s%u", test_path("db"), number++);
    OK(kiln_cache_limit(CACHE));
    world.db = handle_open();
    txn = records_begin(world.db, KILN_WRITE);
    OK(kiln_coll_open(txn, "hot", KILN_COLL_CREATE, &world.hot));
    OK(kiln_coll_open(txn, "films", KILN_COLL_CREATE, &world.films));
    if (kind == COMPRESSED)
        OK(kiln_coll_compress(txn, world.films, KILN_COMPRESS_ON));
    for (uint32_t i = 0; i < HOT_KEYS; i++)
        OK(kiln_put(txn, world.hot, &(uint32_t){__builtin_bswap32(i)}, 4, value, sizeof(value), 0));
    OK(kiln_txn_commit(txn));
    OK(kiln_txn_commit(upload("a")));
    world_reopen();
}

static void
world_end(void)
{
    world_close();
    OK(kiln_remove(world.path, NULL));
}

/* This cache allows reads of 512 KiB, which is one for 64 pieces. */
static void
check_read_ahead(struct cost cost, uint64_t bytes)
{
    CHECK_MSG(cost.waits < bytes / (192 * KIB), "kind %d: %llu waits", world.kind,
              (unsigned long long)cost.waits);
    CHECK_MSG(cost.bytes < bytes + bytes / 20, "kind %d: %llu bytes", world.kind,
              (unsigned long long)cost.bytes);
}

static void
pieces_in_order_are_read_ahead(void)
{
    for (enum kind kind = PLAIN; kind < KINDS; kind++) {
        world_begin(kind);
        check_read_ahead(download(kind == PLAIN ? 3000 : PIECE), world.size);
        world_end();
    }
}

static ftk_status
first_page_note(void *context, const struct value_run *run)
{
    uint64_t *first = context;

    if (*first == 0)
        *first = run->first;
    return FTK_OK;
}

/* These reads fill whole blocks, which may get huge pages.  No other page may get memory. */
static void
a_large_cache_reads_megabytes_at_once(void)
{
    static uint8_t resident[12 * MIB / PAGE];
    struct tree_look look = {0};
    struct tree *tree;

    world_begin(PLAIN);
    OK(kiln_cache_limit(128 * MIB));
    const struct cost before = cost_now();
    for (uint64_t at = 0; at < 6 * MIB; at += PIECE)
        OK(piece_read("a", at, PIECE));
    CHECK(cost_since(before).waits < 25);

    kiln_txn *txn = records_begin(world.db, KILN_READ);
    uint64_t first = 0;
    OK(txn_tree(txn, world.films, &tree));
    OK(tree_look(txn, tree, (kiln_slice){"a", 1}, &look));
    OK(value_each_run(txn, look.ref, first_page_note, &first));
    if (sysconf(_SC_PAGESIZE) == PAGE) {
        REQUIRE_EQ(mincore(cache_run_address(txn->fast, first), 12 * MIB, resident), 0);
        for (size_t i = 0; i < sizeof(resident); i++)
            REQUIRE((resident[i] & 1) == 0 || !cache_is_absent(txn->fast, first + i));
    }
    kiln_txn_abort(txn);

    for (uint64_t at = 6 * MIB; at < LARGE_PIECE_BYTES; at += PIECE)
        OK(piece_read("a", at, PIECE));
    const struct cost first_run = cost_now();
    OK(piece_read("a", LARGE_PIECE_BYTES, PIECE)); /* the second run continues at full size */
    CHECK(cost_since(first_run).ahead_bytes >= 2 * MIB);
    world_end();
}

static void
two_readers_in_turns_are_both_read_ahead(void)
{
    world_begin(PLAIN);
    const struct cost before = cost_now();
    for (uint64_t at = 0; at < world.size / 2; at += PIECE) {
        OK(piece_read("a", at, PIECE));
        OK(piece_read("a", world.size / 2 + at, PIECE));
    }
    check_read_ahead(cost_since(before), world.size);
    world_end();
}

/* A piece lies in one page more than it fills.  The cache ends up with a third of the film. */
static void
random_pieces_are_not_read_ahead(void)
{
    enum { BYTES = 16 * MIB };
    struct ftk_random random;

    ftk_random_seed(&random, test_seed());
    world_begin(PLAIN);
    for (size_t piece = PIECE; piece <= 64 * KIB; piece *= 8) {
        const struct cost before = cost_now();

        for (size_t i = 0; i < BYTES / piece; i++)
            OK(piece_read("a", ftk_random_below(&random, world.size - piece), piece));
        const struct cost cost = cost_since(before);
        CHECK(cost.bytes < BYTES / piece * (piece + PAGE));
        CHECK_MSG(cost.ahead_bytes < cost.bytes / 8, "pieces of %zu: %llu bytes read ahead", piece,
                  (unsigned long long)cost.ahead_bytes);
    }
    world_end();
}

static void
check_working_set(const char *after)
{
    const uint64_t bytes = hot_bytes_read();

    CHECK_MSG(bytes < 256 * KIB, "kind %d: %llu bytes are missing after %s", world.kind,
              (unsigned long long)bytes, after);
}

static void
transfers_leave_the_working_set(void)
{
    for (enum kind kind = PLAIN; kind < KINDS; kind++) {
        world_begin(kind);
        CHECK(hot_bytes_read() > 4 * MIB);
        (void)download(PIECE);
        check_working_set("a download in small pieces");
        (void)download(MIB);
        check_working_set("a download in large pieces");
        kiln_txn *txn = upload("b");
        check_working_set("an upload");
        OK(kiln_txn_commit(txn));
        if (kind != GUEST) /* its owner makes a checkpoint, and a new view starts empty */
            check_working_set("its commit");
        OK(piece_read("b", world.size - MIB, MIB));
        world_end();
    }
}

static void
a_damaged_page_fails_only_its_piece(void)
{
    enum { DAMAGED = 3 * MIB + 5 * PIECE };
    uint8_t page[PAGE], wanted[PAGE];
    char path[320];
    off_t at = 0;

    world_begin(PLAIN);
    snprintf(path, sizeof(path), "%s/data.kdb", world.path);
    const int file = open(path, O_RDWR);
    film_bytes(DAMAGED, wanted, PAGE);
    for (;; at += PAGE) {
        REQUIRE_EQ(pread(file, page, PAGE, at), PAGE);
        if (memcmp(page, wanted, PAGE) == 0)
            break;
    }
    REQUIRE_EQ(pwrite(file, "damage", 6, at), 6);
    for (uint64_t offset = 0; offset < 5 * MIB; offset += PIECE)
        REQUIRE_EQ(piece_read("a", offset, PIECE), offset == DAMAGED ? KILN_CORRUPT : KILN_OK);
    world_end();
    close(file);
}

/* A mark in the unpacked piece shows whether the next read unpacks it again. */
static void
a_compressed_piece_is_unpacked_once(void)
{
    static uint8_t value[2 * PIECE_BYTES];
    uint8_t byte;
    size_t count;

    world_begin(COMPRESSED);
    kiln_txn *txn = records_begin(world.db, KILN_WRITE);
    for (int filler = 'a'; filler <= 'b'; filler++) { /* both have the same stored size */
        memset(value, filler, sizeof(value));
        OK(kiln_put(txn, world.films, "c", 1, value, sizeof(value), 0));
        OK(kiln_value_read(txn, world.films, "c", 1, 0, &byte, 1, &count));
        CHECK_EQ(byte, filler);
        txn->compress->kept.plain.bytes[1] = '!';
        OK(kiln_value_read(txn, world.films, "c", 1, 1, &byte, 1, &count));
        CHECK_EQ(byte, '!');
    }
    kiln_txn_abort(txn);
    world_end();
}

TEST_MAIN("engine_streams", TEST(pieces_in_order_are_read_ahead),
          TEST(a_large_cache_reads_megabytes_at_once),
          TEST(two_readers_in_turns_are_both_read_ahead), TEST(random_pieces_are_not_read_ahead),
          TEST(transfers_leave_the_working_set), TEST(a_damaged_page_fails_only_its_piece),
          TEST(a_compressed_piece_is_unpacked_once))
