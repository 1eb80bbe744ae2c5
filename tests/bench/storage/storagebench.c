/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/storage/storagebench.c -- compression and encryption, compared with RocksDB,
 * SQLCipher and plain kiln.  README.md describes the rows.
 */
#include <dirent.h>
#include <errno.h>
#include <getopt.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <xxhash.h>

#include "kiln.h"
#include "tests/bench/storage/storagebench.h"

#ifndef ROCKSDB_VERSION
#define ROCKSDB_VERSION "?"
#endif

enum {
    ROUNDS_MAX = 25,
    LOAD_TXN_PAIRS = 10000,
    READ_TXN_GETS = 100,
    SLICES = 20, /* of a round, in which two open stores take turns */
    PAGE_BYTES = 4096,
};

static struct {
    const char *dir, *rows, *sets;
    uint64_t cache_bytes, factor, rounds, round_ms, load_seconds, packages_bytes;
} settings = {NULL, NULL, NULL, 16 << 20, 10, 3, 600, 20, UINT64_MAX};

/* An engine with one configuration, and its database of the present set. */
struct side {
    const char *name;
    const struct engine *engine;
    enum variant variant;
    bool loaded, compacted;
    uint64_t loaded_bytes, compacted_bytes;
    void *store;
    size_t request; /* the offset of its next one */
    size_t commits;
};

enum { KILN, KILN_ZSTD, KILN_AES, ROCKS_ZSTD, ROCKS_DICTIONARY, ROCKS_LZ4, SQLCIPHER, SIDES };
static struct side sides[SIDES] = {
    {.name = "kiln", .engine = &engine_kiln, .variant = PLAIN},
    {.name = "kiln-compressed", .engine = &engine_kiln, .variant = ZSTD},
    {.name = "kiln-encrypted", .engine = &engine_kiln, .variant = ENCRYPTED},
    {.name = "RocksDB-zstd", .engine = &engine_rocksdb, .variant = ZSTD},
    {.name = "RocksDB-zstd-dict", .engine = &engine_rocksdb, .variant = ZSTD_DICTIONARY},
    {.name = "RocksDB-LZ4", .engine = &engine_rocksdb, .variant = LZ4},
    {.name = "SQLCipher", .engine = &engine_sqlcipher, .variant = ENCRYPTED},
};

static struct set set;
/* Random gets, prepared so that they miss no processor cache themselves.  Each is the hash of the
 * value (8), the size of the key (1) and the key. */
static char *requests;
static size_t requests_size;

void
die(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    (void)fputs("storagebench: ", stderr);
    (void)vfprintf(stderr, format, arguments);
    (void)fputc('\n', stderr);
    va_end(arguments);
    _exit(1);
}

void *
must_allocate(void *old, size_t size)
{
    void *memory = realloc(old, size);

    if (memory == NULL)
        die("out of memory");
    return memory;
}

uint64_t
value_hash(const void *value, size_t size)
{
    return XXH3_64bits(value, size);
}

static double
seconds_now(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* ---- databases ---- */

static const char *
side_dir(const struct side *side)
{
    static char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), "%s/%s", settings.dir, side->name);
    return path;
}

/* Returns the size of the files with this suffix, or with NULL removes the directory. */
static uint64_t
dir_visit(const char *dir, const char *suffix)
{
    DIR *listing = opendir(dir);
    uint64_t bytes = 0;

    for (struct dirent *entry; listing != NULL && (entry = readdir(listing)) != NULL;) {
        const char *dot = strrchr(entry->d_name, '.');
        char path[PATH_MAX];
        struct stat info;

        (void)snprintf(path, sizeof(path), "%s/%s", dir, entry->d_name);
        if (strspn(entry->d_name, ".") == strlen(entry->d_name) || lstat(path, &info) != 0)
            continue;
        if (suffix == NULL && S_ISDIR(info.st_mode))
            dir_visit(path, NULL);
        else if (suffix == NULL)
            unlink(path);
        else if (dot != NULL && strcmp(dot, suffix) == 0)
            bytes += (uint64_t)info.st_size;
    }
    if (listing != NULL)
        closedir(listing);
    if (suffix == NULL)
        rmdir(dir);
    return bytes;
}

static void
side_open(struct side *side, struct opening opening)
{
    opening.dir = side_dir(side);
    opening.variant = side->variant;
    side->store = side->engine->open(&opening);
}

static void
side_close(struct side *side)
{
    side->engine->close(side->store);
    side->store = NULL;
}

static void
side_remove(struct side *side)
{
    dir_visit(side_dir(side), NULL);
    side->loaded = side->compacted = false;
    side->request = side->commits = 0;
}

/* Returns pairs per second, from the creation to the close. */
static double
side_load(struct side *side)
{
    double seconds;

    side_remove(side);
    if (mkdir(side_dir(side), S_IRWXU) != 0)
        die("cannot create %s: %s", side_dir(side), strerror(errno));
    seconds = seconds_now();
    side_open(side, (struct opening){.cache_bytes = settings.cache_bytes});
    for (size_t done = 0; done < set.count; done += LOAD_TXN_PAIRS)
        side->engine->commit(side->store, set.pairs + done,
                             set.count - done < LOAD_TXN_PAIRS ? set.count - done : LOAD_TXN_PAIRS);
    side->engine->finish(side->store);
    side_close(side);
    seconds = seconds_now() - seconds;
    side->loaded = true;
    side->loaded_bytes = dir_visit(side_dir(side), side->engine->data_suffix);
    return (double)set.count / seconds;
}

static uint64_t
large_cache_bytes(void)
{
    return 5 * set.bytes + (64 << 20); /* two databases of kiln share it */
}

/* Every row but the loads starts from a compacted database. */
static void
side_prepare(struct side *side)
{
    if (!side->loaded)
        (void)side_load(side);
    if (side->compacted)
        return;
    side_open(side, (struct opening){.cache_bytes = large_cache_bytes()});
    side->engine->compact(side->store);
    side_close(side);
    side->compacted = true;
    side->compacted_bytes = dir_visit(side_dir(side), side->engine->data_suffix);
}

/* ---- gets and commits ---- */

static void
requests_make(void)
{
    uint64_t random = 4;
    size_t capacity = 0;

    requests_size = 0;
    for (size_t i = 0; i < 4 * set.count; i++) {
        const struct pair *pair = &set.pairs[random_next(&random) % set.count];
        const uint64_t hash = value_hash(pair->value, pair->value_size);

        if (requests_size + sizeof(hash) + 1 + KEY_BYTES_MAX > capacity) {
            capacity = 2 * capacity + PAGE_BYTES;
            requests = must_allocate(requests, capacity);
        }
        memcpy(requests + requests_size, &hash, sizeof(hash));
        requests[requests_size + sizeof(hash)] = (char)pair->key_size;
        memcpy(requests + requests_size + sizeof(hash) + 1, pair->key, pair->key_size);
        requests_size += sizeof(hash) + 1 + pair->key_size;
    }
}

static void
get_check(const struct side *side, const char *key, size_t key_size, uint64_t hash)
{
    if (side->engine->get(side->store, key, key_size) != hash)
        die("%s has returned a wrong value", side->name);
}

/* This and commit_step return the number of their operations. */
static size_t
gets_step(struct side *side)
{
    side->engine->reading(side->store, true);
    for (int i = 0; i < READ_TXN_GETS; i++) {
        const char *request = requests + side->request;
        const size_t key_size = (uint8_t)request[sizeof(uint64_t)];
        uint64_t hash;

        memcpy(&hash, request, sizeof(hash));
        get_check(side, request + sizeof(hash) + 1, key_size, hash);
        side->request += sizeof(hash) + 1 + key_size;
        if (side->request == requests_size)
            side->request = 0;
    }
    side->engine->reading(side->store, false);
    return READ_TXN_GETS;
}

/* It gives a key the value of another one. */
static size_t
commit_step(struct side *side)
{
    uint64_t random = side->commits++;
    struct pair pair = set.pairs[random_next(&random) % set.count];
    const struct pair *other = &set.pairs[random_next(&random) % set.count];

    pair.value = other->value;
    pair.value_size = other->value_size;
    side->engine->commit(side->store, &pair, 1);
    return 1;
}

/* Read every pair if the database fits the cache, and else enough to fill the cache. */
static void
side_warm(struct side *side, uint64_t cache_bytes)
{
    if (side->compacted_bytes > cache_bytes) {
        for (size_t done = 0; done < 2 * cache_bytes / PAGE_BYTES;)
            done += gets_step(side);
        return;
    }
    side->engine->reading(side->store, true);
    for (const struct pair *pair = set.pairs; pair < set.pairs + set.count; pair++)
        get_check(side, pair->key, pair->key_size, value_hash(pair->value, pair->value_size));
    side->engine->reading(side->store, false);
}

struct tally {
    double operations, seconds;
};

static void
steps_run(struct side *side, size_t (*step)(struct side *), double seconds, struct tally *tally)
{
    const double start = seconds_now();
    double passed;

    do
        tally->operations += (double)step(side);
    while ((passed = seconds_now() - start) < seconds);
    tally->seconds += passed;
}

/* ---- rows ---- */

struct result {
    double figures[2][ROUNDS_MAX]; /* ours and theirs: operations per second, or bytes */
    size_t rounds;
};

static void
loads_measure(struct side *both[2], struct result *result)
{
    const double end = seconds_now() + (double)settings.load_seconds;
    size_t round = 0;

    do
        for (size_t turn = round; turn < round + 2; turn++) /* each goes first in turn */
            result->figures[turn % 2][round] = side_load(both[turn % 2]);
    while (++round < result->rounds && seconds_now() < end);
    result->rounds = round;
}

static void
loaded_sizes_measure(struct side *both[2], struct result *result)
{
    result->rounds = 1;
    for (int i = 0; i < 2; i++) {
        if (!both[i]->loaded)
            (void)side_load(both[i]);
        result->figures[i][0] = (double)both[i]->loaded_bytes;
    }
}

static void
sizes_measure(struct side *both[2], struct result *result)
{
    result->rounds = 1;
    for (int i = 0; i < 2; i++) {
        side_prepare(both[i]);
        result->figures[i][0] = (double)both[i]->compacted_bytes;
    }
}

/* Both are open and take short turns, so that noise meets them alike. */
static void
turns_measure(struct side *both[2], size_t (*step)(struct side *), struct result *result)
{
    const struct opening opening = {.cache_bytes = large_cache_bytes(), .durable = true};

    side_prepare(both[0]);
    side_prepare(both[1]);
    for (int i = 0; i < 2; i++) {
        side_open(both[i], opening);
        side_warm(both[i], opening.cache_bytes);
    }
    for (size_t round = 0; round < result->rounds; round++) {
        struct tally tallies[2] = {{0, 0}, {0, 0}};

        for (int turn = 0; turn < 2 * SLICES; turn++)
            steps_run(both[turn % 2], step, (double)settings.round_ms / 1e3 / SLICES,
                      &tallies[turn % 2]);
        for (int i = 0; i < 2; i++)
            result->figures[i][round] = tallies[i].operations / tallies[i].seconds;
    }
    side_close(both[0]);
    side_close(both[1]);
}

static void
cached_gets_measure(struct side *both[2], struct result *result)
{
    turns_measure(both, gets_step, result);
}

static void
commits_measure(struct side *both[2], struct result *result)
{
    turns_measure(both, commit_step, result);
    side_remove(both[0]); /* they no longer hold the set */
    side_remove(both[1]);
}

/* One is open at a time, because all databases of kiln in a process share one cache. */
static void
alone_measure(struct side *both[2], struct opening opening, struct result *result)
{
    for (size_t turn = 0; turn < 2 * result->rounds; turn++) {
        struct side *side = both[turn % 2];
        struct tally tally = {0, 0};

        side_open(side, opening);
        side_warm(side, opening.cache_bytes);
        steps_run(side, gets_step, (double)settings.round_ms / 1e3, &tally);
        side_close(side);
        result->figures[turn % 2][turn / 2] = tally.operations / tally.seconds;
    }
}

static void
fitting_gets_measure(struct side *both[2], struct result *result)
{
    const uint64_t least = 4 << 20;
    uint64_t bytes;

    side_prepare(both[0]);
    side_prepare(both[1]);
    bytes = both[0]->compacted_bytes + both[0]->compacted_bytes / 8;
    alone_measure(both, (struct opening){.cache_bytes = bytes > least ? bytes : least}, result);
}

/* SQLCipher cannot bypass the operating system's cache, so kiln uses it too.  A first pass fills
 * it, so the row compares the work for a missed page, not the device. */
static void
missing_gets_measure(struct side *both[2], struct result *result)
{
    for (int i = 0; i < 2; i++) {
        side_prepare(both[i]);
        side_open(both[i], (struct opening){.cache_bytes = large_cache_bytes(), .buffered = true});
        side_warm(both[i], large_cache_bytes());
        side_close(both[i]);
    }
    alone_measure(both, (struct opening){.cache_bytes = settings.cache_bytes, .buffered = true},
                  result);
}

static const struct row {
    const char *name;
    int ours, theirs;
    void (*measure)(struct side *both[2], struct result *result);
    double target; /* the least ratio, or of sizes the greatest; 0: there is none */
    bool is_size;
} rows[] = {
    {"load", KILN_ZSTD, ROCKS_ZSTD, loads_measure, 1, false},
    {"size-loaded", KILN_ZSTD, ROCKS_ZSTD, loaded_sizes_measure, 1.1, true},
    {"size", KILN_ZSTD, ROCKS_ZSTD, sizes_measure, 1, true},
    {"size-dictionary", KILN_ZSTD, ROCKS_DICTIONARY, sizes_measure, 0, true},
    {"size-plain", KILN_ZSTD, KILN, sizes_measure, 0, true},
    {"gets-cached", KILN_ZSTD, ROCKS_LZ4, cached_gets_measure, 3, false},
    {"gets-fitting", KILN_ZSTD, KILN, fitting_gets_measure, 5, false},
    {"cipher-load", KILN_AES, SQLCIPHER, loads_measure, 3, false},
    {"cipher-gets-cached", KILN_AES, SQLCIPHER, cached_gets_measure, 3, false},
    {"cipher-gets-beyond", KILN_AES, SQLCIPHER, missing_gets_measure, 3, false},
    {"encrypted-gets", KILN_AES, KILN, cached_gets_measure, 0.98, false},
    {"encrypted-commits", KILN_AES, KILN, commits_measure, 0.95, false},
};
enum { ROWS = sizeof(rows) / sizeof(rows[0]) };

static int
double_order(const void *left, const void *right)
{
    return (*(const double *)left > *(const double *)right) -
           (*(const double *)left < *(const double *)right);
}

/* It sorts the figures. */
static double
median(double *figures, size_t count)
{
    qsort(figures, count, sizeof(*figures), double_order);
    return (figures[(count - 1) / 2] + figures[count / 2]) / 2;
}

static void
row_run(const struct row *row)
{
    struct side *both[2] = {&sides[row->ours], &sides[row->theirs]};
    struct result result = {.rounds = settings.rounds};
    double ratios[ROUNDS_MAX] = {0}, ratio;

    row->measure(both, &result);
    for (size_t i = 0; i < result.rounds; i++)
        ratios[i] = result.figures[0][i] / result.figures[1][i];
    ratio = median(ratios, result.rounds);
    printf("%-19s", row->name);
    for (int i = 0; i < 2; i++)
        printf(" %-17s %9.*f %s", both[i]->name, row->is_size ? 2 : 0,
               median(result.figures[i], result.rounds) / (row->is_size ? 1e6 : 1),
               row->is_size ? "MB" : "/s");
    printf(" %7.3f %7.3f %6zu", ratio, ratios[0], result.rounds);
    if (row->target > 0)
        printf("  %s %.2f %s", row->is_size ? "<=" : ">=", row->target,
               (row->is_size ? ratio <= row->target : ratio >= row->target) ? "met" : "MISSED");
    printf("\n");
    (void)fflush(stdout);
}

/* ---- the command line ---- */

/* `list` has names with commas between them.  NULL lists everything. */
static bool
is_listed(const char *list, const char *name)
{
    for (const char *at = list; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        if (strcspn(at, ",") == strlen(name) && strncmp(at, name, strlen(name)) == 0)
            return true;
    }
    return list == NULL;
}

static void
set_run(const char *name)
{
    printf("\n%s: %zu pairs, %.1f MB\n%-19s %-30s %-30s %7s %7s rounds  target\n", name, set.count,
           (double)set.bytes / 1e6, "row", "ours", "theirs", "ratio", "worst");
    requests_make();
    for (size_t i = 0; i < ROWS; i++)
        if (is_listed(settings.rows, rows[i].name))
            row_run(&rows[i]);
    for (size_t i = 0; i < SIDES; i++)
        side_remove(&sides[i]);
    set_release(&set);
}

[[noreturn]] static void
usage(void)
{
    printf("usage: storagebench DIR [--rows LIST] [--sets packages,logs,orders] [--rounds N (3)]\n"
           "    [--round-ms N (600)] [--cache-mib N (16)] [--factor N (10)] [--packages-mib N]\n"
           "    [--load-seconds N (20)]\n"
           "The generated sets have --factor times the cache.  A row of loads begins no further\n"
           "round after --load-seconds.  The rows are:\n");
    for (size_t i = 0; i < ROWS; i++)
        printf("    %-19s %s against %s\n", rows[i].name, sides[rows[i].ours].name,
               sides[rows[i].theirs].name);
    (void)fflush(stdout);
    _exit(2);
}

static uint64_t
number_take(uint64_t least, uint64_t most)
{
    char *end;
    const uint64_t number = strtoull(optarg, &end, 10);

    if (*end != 0 || number < least || number > most)
        usage();
    return number;
}

/* `known` of the list's names were recognized. */
static void
list_check(const char *list, size_t known)
{
    size_t names = 1;

    for (const char *at = list; at != NULL && *at != 0; at++)
        names += *at == ',';
    if (list != NULL && names != known)
        usage();
}

static void
settings_take(int argc, char **argv)
{
    static const struct option options[] = {
        {"rows", 1, NULL, 'r'},         {"sets", 1, NULL, 's'},
        {"rounds", 1, NULL, 'n'},       {"round-ms", 1, NULL, 'm'},
        {"cache-mib", 1, NULL, 'c'},    {"factor", 1, NULL, 'f'},
        {"packages-mib", 1, NULL, 'p'}, {"load-seconds", 1, NULL, 'l'},
        {"help", 0, NULL, 'h'},         {NULL, 0, NULL, 0}};
    size_t known = 0;

    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        switch (option) {
        case 'r': settings.rows = optarg; break;
        case 's': settings.sets = optarg; break;
        case 'n': settings.rounds = number_take(1, ROUNDS_MAX); break;
        case 'm': settings.round_ms = number_take(1, 600000); break;
        case 'c': settings.cache_bytes = number_take(4, 1 << 16) << 20; break;
        case 'f': settings.factor = number_take(1, 1000); break;
        case 'l': settings.load_seconds = number_take(1, 1000000); break;
        case 'p': settings.packages_bytes = number_take(1, 1 << 16) << 20; break;
        default: usage();
        }
    }
    if (optind != argc - 1)
        usage();
    settings.dir = argv[optind];
    for (size_t i = 0; i < ROWS; i++)
        known += is_listed(settings.rows, rows[i].name);
    list_check(settings.rows, known);
    list_check(settings.sets, (size_t)is_listed(settings.sets, "packages") +
                                  is_listed(settings.sets, "logs") +
                                  is_listed(settings.sets, "orders"));
}

int
main(int argc, char **argv)
{
    const double start = seconds_now();

    settings_take(argc, argv);
    printf("kiln %s, RocksDB %s, SQLCipher %s; cache %llu MiB\n", kiln_version(), ROCKSDB_VERSION,
           sqlcipher_version(), (unsigned long long)settings.cache_bytes >> 20);
    if (is_listed(settings.sets, "packages")) {
        if (!set_packages(&set, settings.packages_bytes))
            die("apt has no package index: run apt-get update, or give --sets logs,orders");
        set_run("packages");
    }
    if (is_listed(settings.sets, "logs")) {
        set_logs(&set, settings.factor * settings.cache_bytes);
        set_run("logs");
    }
    if (is_listed(settings.sets, "orders")) {
        set_orders(&set, settings.factor * settings.cache_bytes);
        set_run("orders");
    }
    free(requests);
    printf("\nEvery get returned the right value.  The run took %.0f s.\n", seconds_now() - start);
    return 0;
}
