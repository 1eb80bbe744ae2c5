/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_calls.c -- the suite `calls`: kiln's awaited commits, and a large value in pieces. */
#include "peerbench_suite.h"

#ifdef HAVE_PEER_KILN
#include <fcntl.h>
#include <kiln.h>
#include <kiln_encryption.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define COMMITS 10000
#define PIECE_BYTES 8192

/* A child process runs each part, so a failure just ends it. */
static void
require(bool good, const char *what)
{
    if (good)
        return;
    fprintf(stderr, "peerbench: %s failed; kiln's last error: %s\n", what, kiln_error_last()->text);
    _exit(1);
}
#define MUST(call) require((call) == KILN_OK, #call)

static int
figure_order(const void *a, const void *b)
{
    const double left = *(const double *)a, right = *(const double *)b;

    return (left > right) - (left < right);
}

/* With an even number of rounds, the median is the larger figure, which is worse for kiln. */
static void
figures_print(const char *part, const char *name, double *figures, unsigned rounds)
{
    require(rounds > 0, "counting the rounds");
    qsort(figures, rounds, sizeof(*figures), figure_order);
    printf("%s %s: %.2f (%.2f to %.2f)\n", part, name, figures[rounds / 2], figures[0],
           figures[rounds - 1]);
}

static kiln_status
secret_give(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 7, KILN_SECRET_KEY_BYTES);
    return KILN_OK;
}

static kiln_db *
db_open(const struct pb_ctx *ctx, const char *name, uint32_t flags)
{
    static const kiln_secret secret = {.size = sizeof(secret), .callback = secret_give};
    kiln_options options = KILN_OPTIONS_INIT;
    char path[512];
    kiln_db *db;

    options.flags = flags | KILN_NO_WARM;
    options.cache_bytes = ctx->options->cache_bytes;
    if (strcmp(name, "encrypted") == 0)
        options.secret = &secret;
    peer_path(path, sizeof(path), ctx->dir, name);
    MUST(kiln_open(path, &options, &db));
    return db;
}

static kiln_txn *
txn_begin(kiln_db *db, uint32_t kind, kiln_coll *coll_out)
{
    kiln_txn *txn;

    MUST(kiln_txn_begin(db, kind, &txn));
    MUST(kiln_coll_open(txn, "bench", kind == KILN_WRITE ? KILN_COLL_CREATE : 0, coll_out));
    return txn;
}

/* ---- receipts -------------------------------------------------------------------------------- */

static uint64_t
syncs_of(kiln_db *db)
{
    kiln_stat stat = {.size = sizeof(stat)};

    MUST(kiln_stat_get(db, &stat));
    return stat.rfl_syncs;
}

/* One thread starts all commits, and then waits for each. */
static void
commits_await(kiln_db *db, uint64_t first, uint64_t seed)
{
    static kiln_receipt *receipts[COMMITS];
    uint8_t key[PB_KEY_BYTES], value[100];
    kiln_coll coll;

    for (uint64_t i = 0; i < COMMITS; i++) {
        kiln_txn *txn = txn_begin(db, KILN_WRITE, &coll);

        pb_key_make(key, first + i, PB_RANDOM, seed);
        pb_sized_make(value, sizeof(value), first + i, 0);
        MUST(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), KILN_PUT_REPLACE));
        MUST(kiln_txn_commit_async(txn, &receipts[i]));
    }
    for (uint64_t i = 0; i < COMMITS; i++) {
        MUST(kiln_receipt_wait(receipts[i], UINT32_MAX));
        kiln_receipt_free(receipts[i]);
    }
}

static int
receipts_job(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    const unsigned rounds = suite->options.rounds;
    double syncs[PB_ROUNDS_MAX], ms[PB_ROUNDS_MAX];
    kiln_db *db = db_open(ctx, "db", KILN_CREATE);

    (void)arg;
    for (uint64_t round = 0; round < rounds; round++) {
        const uint64_t before = syncs_of(db), start = pb_now_ns();
        uint64_t count;
        kiln_coll coll;

        commits_await(db, round * COMMITS, suite->options.seed);
        ms[round] = pb_seconds_since(start) * 1e3;
        syncs[round] = (double)(syncs_of(db) - before);
        kiln_txn *txn = txn_begin(db, KILN_READ, &coll);
        MUST(kiln_coll_count(txn, coll, &count));
        require(count == (round + 1) * COMMITS, "the count of the commits");
        kiln_txn_abort(txn);
    }
    MUST(kiln_close(db));
    figures_print("receipts", "syncs", syncs, rounds);
    figures_print("receipts", "ms", ms, rounds);
    return PEER_OK;
}

/* ---- stream ---------------------------------------------------------------------------------- */

static const struct way {
    const char *name, *store;
    uint32_t flags;
} ways[] = {
    {"plain", "plain", 0},
    {"guest", "plain", KILN_SHARED | KILN_OPEN_READONLY},
    {"encrypted", "encrypted", 0},
};
#define WAYS (sizeof(ways) / sizeof(ways[0]))

/* Each word is derived from its offset.  `size` is a multiple of 8. */
static int
words_make(void *context, void *buffer, size_t size)
{
    uint64_t *offset = context;

    for (size_t at = 0; at < size; at += 8, *offset += 8)
        memcpy((uint8_t *)buffer + at, &(uint64_t){pb_mix(*offset)}, 8);
    return 0;
}

/* A check of every byte would add the same time to both sides, and so flatter the slower one. */
static void
piece_check(const uint64_t *piece, uint64_t offset)
{
    const bool good = piece[0] == pb_mix(offset) &&
                      piece[PIECE_BYTES / 8 - 1] == pb_mix(offset + PIECE_BYTES - 8);

    require(good, "the check of a piece");
}

static void
value_store(const struct pb_ctx *ctx, const char *store, uint64_t size)
{
    kiln_db *db = db_open(ctx, store, KILN_CREATE);
    uint64_t offset = 0;
    kiln_coll coll;
    kiln_txn *txn = txn_begin(db, KILN_WRITE, &coll);

    MUST(kiln_value_write(txn, coll, "film", 4, size, words_make, &offset));
    MUST(kiln_txn_commit(txn));
    MUST(kiln_close(db));
}

static void
file_store(const char *path, uint64_t size)
{
    FILE *file = fopen(path, "w");
    uint64_t piece[PIECE_BYTES / 8];

    require(file != NULL, "creating the file");
    for (uint64_t offset = 0; offset < size;) {
        (void)words_make(&offset, piece, sizeof(piece));
        require(fwrite(piece, sizeof(piece), 1, file) == 1, "writing the file");
    }
    require(fclose(file) == 0, "closing the file");
}

static double
value_read_ms(const struct pb_ctx *ctx, const struct way *way, uint64_t size)
{
    kiln_db *db = db_open(ctx, way->store, way->flags);
    uint64_t piece[PIECE_BYTES / 8];
    kiln_coll coll;
    size_t count;
    const uint64_t start = pb_now_ns();
    kiln_txn *txn = txn_begin(db, KILN_READ, &coll);

    for (uint64_t at = 0; at < size; at += PIECE_BYTES) {
        MUST(kiln_value_read(txn, coll, "film", 4, at, piece, sizeof(piece), &count));
        piece_check(piece, at);
    }
    kiln_txn_abort(txn);
    const double ms = pb_seconds_since(start) * 1e3;
    MUST(kiln_close(db));
    return ms;
}

static double
file_read_ms(const char *path, uint64_t size)
{
    const int file = open(path, O_RDONLY);
    uint64_t piece[PIECE_BYTES / 8];
    const uint64_t start = pb_now_ns();

    for (uint64_t at = 0; at < size; at += PIECE_BYTES) {
        require(read(file, piece, sizeof(piece)) == PIECE_BYTES, "reading the file");
        piece_check(piece, at);
    }
    const double ms = pb_seconds_since(start) * 1e3;
    (void)close(file);
    return ms;
}

static void
cache_drop(const struct pb_ctx *ctx)
{
    require(pb_cache_drop(ctx->dir) < 0.01, "dropping the kernel's cache");
    pb_memory_touch(ctx->options->touch_bytes);
}

/* The file is read again before each way, so that a ratio compares adjacent moments. */
static int
stream_job(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    const unsigned rounds = suite->options.rounds;
    const uint64_t size = (suite->data_bytes + PIECE_BYTES - 1) / PIECE_BYTES * PIECE_BYTES;
    double own[PB_ROUNDS_MAX], file[PB_ROUNDS_MAX], ratios[PB_ROUNDS_MAX];
    char path[512], part[32];

    (void)arg;
    peer_path(path, sizeof(path), ctx->dir, "file");
    file_store(path, size);
    value_store(ctx, "plain", size);
    value_store(ctx, "encrypted", size);
    printf("stream of %.0f MiB\n", (double)size / PB_MIB);
    for (const struct way *way = ways; way < ways + WAYS; way++) {
        for (unsigned round = 0; round < rounds; round++) {
            cache_drop(ctx);
            file[round] = file_read_ms(path, size);
            cache_drop(ctx);
            own[round] = value_read_ms(ctx, way, size);
            ratios[round] = own[round] / file[round];
        }
        snprintf(part, sizeof(part), "stream %s", way->name);
        figures_print(part, "kiln ms", own, rounds);
        figures_print(part, "file ms", file, rounds);
        figures_print(part, "ratio", ratios, rounds);
    }
    return PEER_OK;
}

bool
pb_calls(const struct pb_suite *suite)
{
    bool good = true;

    if (pb_list_has(suite->parts, "receipts"))
        good &= pb_suite_run(suite, &peer_kiln, "receipts", receipts_job, NULL);
    if (pb_list_has(suite->parts, "stream"))
        good &= pb_suite_run(suite, &peer_kiln, "stream", stream_job, NULL);
    return good;
}
#else
bool
pb_calls(const struct pb_suite *suite)
{
    (void)suite;
    fprintf(stderr, "peerbench: the suite calls needs kiln\n");
    return false;
}
#endif
