/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_footprint.c -- the suite `footprint`: what open databases take, busy and idle. */
#include "peerbench_suite.h"

#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define SAMPLE_US 20000
#define SMALL_RECORDS 100
#define SMALL_IDLE_SHARE 0.25 /* of --idle */

static void
sleep_for(double seconds)
{
    for (uint64_t start = pb_now_ns(); pb_seconds_since(start) < seconds;)
        (void)usleep(SAMPLE_US);
}

/* ---- one database under updates -------------------------------------------------------------- */

struct sampler {
    const char *dir;
    atomic_bool stop;
    uint64_t peak_bytes;
};

static void *
sampler_main(void *arg)
{
    struct sampler *sampler = arg;

    do {
        uint64_t bytes = pb_dir_bytes(sampler->dir);

        sampler->peak_bytes = bytes > sampler->peak_bytes ? bytes : sampler->peak_bytes;
        (void)usleep(SAMPLE_US);
    } while (!atomic_load(&sampler->stop));
    return NULL;
}

static int
updates_measure(const struct pb_sized *store, uint64_t records, double seconds)
{
    struct pb_ctx *ctx = store->ctx;
    struct sampler sampler = {.dir = ctx->dir};
    struct pb_rng rng = {ctx->options->seed};
    double data = (double)(records * (PB_KEY_BYTES + store->size));
    uint64_t start = pb_now_ns(), count = 0;
    pthread_t thread;
    int rc = PEER_OK;

    if (pthread_create(&thread, NULL, sampler_main, &sampler) != 0)
        return peer_fail("peerbench", "pthread_create", "failed");
    for (; rc == PEER_OK && pb_seconds_since(start) < seconds; count += 100)
        rc = pb_sized_load(store, 100, &rng, records);
    seconds = pb_seconds_since(start);
    atomic_store(&sampler.stop, true);
    (void)pthread_join(thread, NULL);
    if (rc == PEER_OK)
        printf(
            "updates %zu %s: data %.1f MiB, peak %.1f MiB, %.2f times the data, %.0f updates/s\n",
            store->size, ctx->ops->name, data / PB_MIB, (double)sampler.peak_bytes / PB_MIB,
            (double)sampler.peak_bytes / data, (double)count / seconds);
    return rc;
}

static int
updates_run(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    struct peer_options options = pb_suite_store(suite);
    struct pb_sized store = {.ctx = ctx, .size = *(const uint64_t *)arg};
    uint64_t records = suite->data_bytes / (PB_KEY_BYTES + store.size) + 1;
    struct peer_db *db;
    int rc = ctx->ops->open(ctx->dir, &options, &db);

    if (rc != PEER_OK)
        return rc;
    rc = ctx->ops->session_open(db, &store.session);
    if (rc != PEER_OK)
        return pb_suite_close(ctx, db, rc);
    rc = pb_sized_load(&store, records, NULL, 0);
    if (rc == PEER_OK)
        rc = updates_measure(&store, records, suite->options.seconds);
    if (rc == PEER_OK && strcmp(ctx->ops->name, "kiln") == 0) {
        double bytes;

        sleep_for(suite->idle_seconds);
        bytes = (double)pb_dir_bytes(ctx->dir);
        printf("idle %zu kiln: after %.0f s %.1f MiB, %.2f times the data\n", store.size,
               suite->idle_seconds, bytes / PB_MIB,
               bytes / (double)(records * (PB_KEY_BYTES + store.size)));
    }
    if (rc == PEER_OK)
        rc = pb_sized_verify(&store, records, NULL);
    ctx->ops->session_close(store.session);
    return pb_suite_close(ctx, db, rc);
}

/* ---- many small databases -------------------------------------------------------------------- */

static unsigned
entries_count(const char *path)
{
    DIR *dir = opendir(path);
    unsigned count = 0;

    if (dir == NULL)
        return 0;
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;)
        count += entry->d_name[0] != '.';
    (void)closedir(dir);
    return count;
}

/* Loads a small database, or checks its records. */
static int
small_use(struct pb_ctx *ctx, struct peer_db *db, bool load)
{
    struct pb_sized store = {.ctx = ctx, .size = PB_VALUE_BYTES};
    int rc = ctx->ops->session_open(db, &store.session);

    if (rc != PEER_OK)
        return rc;
    rc = load ? pb_sized_load(&store, SMALL_RECORDS, NULL, 0)
              : pb_sized_verify(&store, SMALL_RECORDS, NULL);
    ctx->ops->session_close(store.session);
    return rc;
}

static int
small_run(struct pb_ctx *ctx, const struct pb_suite *suite, void *arg)
{
    struct peer_options options = pb_suite_store(suite);
    struct peer_db **dbs = (struct peer_db **)calloc(suite->databases, sizeof(struct peer_db *));
    double seconds = suite->idle_seconds * SMALL_IDLE_SHARE;
    struct rlimit limit;
    int rc = PEER_OK;

    (void)arg;
    if (dbs == NULL)
        return peer_fail("peerbench", "calloc", "out of memory");
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit);
    }
    options.cache_bytes = 0; /* kiln's default */
    for (uint64_t i = 0; i < suite->databases && rc == PEER_OK; i++) {
        char dir[480];

        snprintf(dir, sizeof(dir), "%s/%llu", ctx->dir, (unsigned long long)i);
        (void)mkdir(dir, 0755);
        rc = ctx->ops->open(dir, &options, &dbs[i]);
        if (rc == PEER_OK)
            rc = small_use(ctx, dbs[i], true);
    }
    if (rc == PEER_OK) {
        sleep_for(seconds);
        printf("small %llu databases: after %.0f s %.1f MiB on disk, %u threads, %u descriptors, "
               "%.1f MiB of memory\n",
               (unsigned long long)suite->databases, seconds,
               (double)pb_dir_bytes(ctx->dir) / PB_MIB, entries_count("/proc/self/task"),
               entries_count("/proc/self/fd") - 1, (double)pb_rss_anon_bytes(getpid()) / PB_MIB);
    }
    for (uint64_t i = 0; i < suite->databases && dbs[i] != NULL; i++)
        rc = pb_suite_close(ctx, dbs[i], rc == PEER_OK ? small_use(ctx, dbs[i], false) : rc);
    free((void *)dbs);
    return rc;
}

bool
pb_footprint(const struct pb_suite *suite)
{
    int kiln = pb_engine_find(&suite->plan, "kiln");
    bool good = true;

    for (unsigned round = 0; round < suite->options.rounds; round++) {
        for (unsigned s = 0; s < suite->sizes.count; s++) {
            uint64_t size = suite->sizes.items[s];

            for (unsigned e = 0; e < suite->plan.engine_count; e++)
                good &= pb_suite_run(suite, suite->plan.engines[e], "updates", updates_run, &size);
        }
        if (kiln >= 0 && suite->databases > 0)
            good &= pb_suite_run(suite, suite->plan.engines[kiln], "small", small_run, NULL);
    }
    return good;
}
