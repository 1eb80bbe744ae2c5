/* SPDX-License-Identifier: Apache-2.0 */
/* peerbench_suite.c -- what the suites share: options, and a child process for each store. */
#include "peerbench_suite.h"

#include <errno.h>
#include <getopt.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define CACHE_BYTES_MIN (8 << 20)
#define ENGINES_DEFAULT "kiln,lmdb,rocksdb,leveldb,wiredtiger"
#define SERVICE_PARTS "events,documents,blobs,tenfold,untouched"
#define SERVICE_CHECKS "updates,layers,load,drop"

static const char usage_text[] =
    "usage: peerbench ycsb|sizes|footprint|service|calls [options]\n"
    "  --engines LIST       (ycsb: all; otherwise " ENGINES_DEFAULT ")\n"
    "  --sizes LIST         bytes of a value, 16 to 1M (ycsb: see --cells; 22 sizes; 100)\n"
    "  --data BYTES         keys and values in the cache (34800000; 64M; 62000000)\n"
    "  --cache BYTES        the cache for them (2G; 1G; 256M)\n"
    "  --seconds S          of a cell; of the gets; of the updates (5; 0.2; 8)\n"
    "  --rounds R           ycsb reports the median, the others kiln's worst (3; 1; 1)\n"
    "  --dir DIR            where the stores go, in a folder of their own ($TMPDIR, or /tmp)\n"
    "  --touch BYTES        memory touched and freed before each store, as in peerbench (0)\n"
    "  --seed N             (1)\n"
    "ycsb:\n"
    "  --parts LIST         sync,nosync,beyond; also plain,skewed,modify\n"
    "  --cells LIST         WORKLOAD:BYTES:THREADS, such as A:100:1,load:1K:8 (the published)\n"
    "                       workloads: load, A to F, U, and in modify RMW; threads: 1 to 16\n"
    "  --heat S             of the run that picks each cell's peer; 0: all peers stay (0.5)\n"
    "  --small-cache BYTES  the cache of beyond, whose data is ten times as large (32M)\n"
    "  --row-cache PERCENT  of RocksDB's memory, up to 90 (skewed: see README.md; otherwise 0)\n"
    "  --record-ranks       Zipfian ranks among the records, instead of YCSB's 10^10 ranks\n"
    "  --keep DIR           keep the stores in DIR, and reuse those that are there\n"
    "  --statistics         turn on RocksDB's statistics, and print each engine's memory\n"
    "footprint:\n"
    "  --idle S             how long kiln is idle after the updates (60)\n"
    "  --databases N        small databases, which are idle for a quarter of that (200)\n"
    "service (kiln and rocksdb; the median of 3 rounds):\n"
    "  --parts LIST         " SERVICE_PARTS "; also " SERVICE_CHECKS "\n"
    "                       tenfold and untouched add cells to the first three\n"
    "  --data BYTES         keys and values (100M; layers: 160M; load: 1G; drop: 10G)\n"
    "  --cache BYTES        (16M)\n"
    "  --statistics         print where kiln's bytes go, and RocksDB's cache misses\n"
    "  --idle S             the longest pause; 3 shortens a round's pauses to 30 s (60)\n"
    "  --sizes LIST         of the values in load (100,300,1000,2100,4200,8K,64K)\n"
    "  --seconds S          of each kind of read in layers; of the quiet that ends drop (2)\n"
    "calls (kiln; the median of 3 rounds):\n"
    "  --parts LIST         receipts,stream\n"
    "  --data BYTES         of the value in stream (100M)\n"
    "  --cache BYTES        (1G)\n";

static const struct kind {
    const char *name;
    bool (*run)(const struct pb_suite *suite);
    const char *sizes;
    uint64_t data_bytes, cache_bytes;
    double seconds;
    unsigned rounds;
    const char *parts, *more_parts; /* the default ones, and those that run only if named */
    const char *engines;            /* the default ones; NULL: all */
} kinds[] = {
    {"ycsb", pb_ycsb, "100", 300000ull * PB_RECORD_BYTES, 2ull << 30, 5, 3, "sync,nosync,beyond",
     "plain,skewed,modify", NULL},
    /* Most sizes are just above 1/5, 1/4, 1/3, 1/2, 1 and 2 pages of 4, 16 and 32 KiB. */
    {"sizes", pb_sizes,
     "16,100,300,830,1030,1100,1370,2050,2100,3300,4100,4200,5500,6600,8200,11000,16400,20000,"
     "32800,65600,256K,1M",
     64 << 20, 1 << 30, 0.2, 1, "", "", ENGINES_DEFAULT},
    {"footprint", pb_footprint, "100", 62000000, 256 << 20, 8, 1, "", "", ENGINES_DEFAULT},
    {"service", pb_service, "100,300,1000,2100,4200,8K,64K", 0, 16 << 20, 2, 3, SERVICE_PARTS,
     SERVICE_CHECKS, "kiln,rocksdb"},
    {"calls", pb_calls, "100", 100 << 20, 1 << 30, 1, 3, "receipts,stream", "", "kiln"},
};

static const struct option long_options[] = {
    {"engines", 1, NULL, 'e'},     {"sizes", 1, NULL, 's'},      {"data", 1, NULL, 'd'},
    {"cache", 1, NULL, 'c'},       {"seconds", 1, NULL, 'S'},    {"rounds", 1, NULL, 'r'},
    {"dir", 1, NULL, 'D'},         {"seed", 1, NULL, 'x'},       {"cells", 1, NULL, 'w'},
    {"heat", 1, NULL, 't'},        {"parts", 1, NULL, 'p'},      {"keep", 1, NULL, 'k'},
    {"small-cache", 1, NULL, 'C'}, {"statistics", 0, NULL, 'T'}, {"databases", 1, NULL, 'n'},
    {"idle", 1, NULL, 'i'},        {"row-cache", 1, NULL, 'R'},  {"record-ranks", 0, NULL, 'z'},
    {"help", 0, NULL, 'h'},        {"touch", 1, NULL, 'm'},      {NULL, 0, NULL, 0},
};

static volatile sig_atomic_t interrupted;

/* ---- options --------------------------------------------------------------------------------- */

bool
pb_list_has(const char *list, const char *name)
{
    for (const char *at = list;; at++) {
        size_t length = strcspn(at, ",");

        if (length == strlen(name) && strncasecmp(at, name, length) == 0)
            return true;
        at += length;
        if (*at == '\0')
            return false;
    }
}

static bool
parts_are_known(const char *list, const struct kind *kind)
{
    char copy[256], *rest = copy;

    snprintf(copy, sizeof(copy), "%s", list);
    for (const char *name; (name = strsep(&rest, ",")) != NULL;) {
        if (!pb_list_has(kind->parts, name) && !pb_list_has(kind->more_parts, name))
            return false;
    }
    return true;
}

static bool
numbers_parse(const char *text, uint64_t low, uint64_t high, struct pb_list *list)
{
    char copy[512], *rest = copy;

    snprintf(copy, sizeof(copy), "%s", text);
    list->count = 0;
    for (const char *word; (word = strsep(&rest, ",")) != NULL;) {
        uint64_t number;

        if (list->count == PB_LIST_MAX || !pb_parse_bytes(word, &number) || number < low ||
            number > high)
            return false;
        list->items[list->count++] = number;
    }
    return true;
}

static bool
seconds_parse(const char *text, double *seconds_out)
{
    char *end;

    *seconds_out = strtod(text, &end);
    return end != text && *end == '\0' && *seconds_out > 0 && *seconds_out <= 86400;
}

static bool
option_store(struct pb_suite *suite, const struct kind *kind, int option, const char *text)
{
    struct pb_options *o = &suite->options;
    uint64_t rounds = 0, percent = 0;

    switch (option) {
    case 'e': suite->plan.engine_count = 0; return pb_engines_choose(&suite->plan, text);
    case 's': return numbers_parse(text, PB_SIZED_MIN, PB_SIZED_MAX, &suite->sizes);
    case 't': return seconds_parse(text, &suite->heat_seconds) || strcmp(text, "0") == 0;
    case 'd': return pb_parse_bytes(text, &suite->data_bytes) && suite->data_bytes > 0;
    case 'c': return pb_parse_bytes(text, &o->cache_bytes) && o->cache_bytes >= CACHE_BYTES_MIN;
    case 'C':
        return pb_parse_bytes(text, &suite->small_cache_bytes) &&
               suite->small_cache_bytes >= CACHE_BYTES_MIN;
    case 'S': return seconds_parse(text, &o->seconds);
    case 'i': return seconds_parse(text, &suite->idle_seconds);
    case 'm': return pb_parse_bytes(text, &o->touch_bytes);
    case 'x': return pb_parse_count(text, &o->seed);
    case 'n': return pb_parse_count(text, &suite->databases);
    case 'w': return pb_ycsb_cells_parse(text, &suite->cells);
    case 'p': suite->parts = text; return parts_are_known(text, kind);
    case 'T': suite->statistics = true; return true;
    case 'z': suite->record_ranks = true; return true;
    case 'R':
        if (!pb_parse_count(text, &percent) || percent > 90)
            return false;
        suite->row_cache_percent = (int)percent;
        return true;
    case 'k':
    case 'D':
        suite->keep = option == 'k';
        return snprintf(o->dir, sizeof(o->dir), "%s", text) < 350;
    default:
        if (!pb_parse_count(text, &rounds) || rounds < 1 || rounds > PB_ROUNDS_MAX)
            return false;
        o->rounds = (unsigned)rounds;
        return true;
    }
}

static void
defaults_set(struct pb_suite *suite, const struct kind *kind)
{
    const char *temporary = getenv("TMPDIR");
    struct pb_plan all = {0};

    *suite = (struct pb_suite){
        .options = {.seed = 1,
                    .rounds = kind->rounds,
                    .seconds = kind->seconds,
                    .cache_bytes = kind->cache_bytes},
        .parts = kind->parts,
        .heat_seconds = 0.5,
        .data_bytes = kind->data_bytes,
        .small_cache_bytes = 32 << 20,
        .databases = 200,
        .row_cache_percent = -1,
        .idle_seconds = 60,
    };
    (void)option_store(suite, kind, 's', kind->sizes);
    (void)option_store(suite, kind, 'D', temporary != NULL ? temporary : "/tmp");
    (void)pb_engines_choose(&all, NULL);
    for (unsigned e = 0; e < all.engine_count; e++) {
        if (kind->engines == NULL || pb_list_has(kind->engines, all.engines[e]->name))
            suite->plan.engines[suite->plan.engine_count++] = all.engines[e];
    }
}

/* Returns the exit status, or -1 if the suite is to run. */
static int
options_parse(struct pb_suite *suite, const struct kind *kind, int argc, char **argv)
{
    int option, index = 0;

    defaults_set(suite, kind);
    while ((option = getopt_long(argc, argv, "", long_options, &index)) != -1) {
        if (option == 'h' || option == '?') {
            fputs(usage_text, option == 'h' ? stdout : stderr);
            return option == 'h' ? 0 : 2;
        }
        if (!option_store(suite, kind, option, optarg) ||
            option == (kind->run == pb_ycsb ? 's' : 'k')) {
            fprintf(stderr, "peerbench: --%s %s is not valid for %s; see --help\n",
                    long_options[index].name, optarg, kind->name);
            return 2;
        }
    }
    if (optind == argc)
        return -1;
    fprintf(stderr, "peerbench: unexpected argument %s\n", argv[optind]);
    return 2;
}

/* ---- stores and processes -------------------------------------------------------------------- */

void *
pb_shared(size_t size)
{
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    if (memory == MAP_FAILED) {
        perror("peerbench: mmap");
        exit(1);
    }
    return memory;
}

struct peer_options
pb_suite_store(const struct pb_suite *suite)
{
    return (struct peer_options){.cache_bytes = suite->options.cache_bytes,
                                 .data_bytes_max = ((uint64_t)16 << 30) + 16 * suite->data_bytes,
                                 .durability = PEER_OS,
                                 .sessions_max = PB_THREADS_MAX,
                                 .checkpoint_auto = true,
                                 .statistics = suite->statistics};
}

int
pb_suite_close(struct pb_ctx *ctx, struct peer_db *db, int rc)
{
    /* After a failure a transaction may still be open, and the process ends anyway. */
    return rc == PEER_OK ? ctx->ops->close(db) : rc;
}

static struct pb_ctx
context_of(const struct pb_suite *suite, const struct peer_ops *ops, const char *store)
{
    struct pb_ctx ctx = {.options = &suite->options, .ops = ops};

    snprintf(ctx.dir, sizeof(ctx.dir), "%.380s/%s-%s", suite->options.dir, ops->name, store);
    return ctx;
}

int
pb_suite_start(const struct pb_suite *suite, const struct peer_ops *ops, const char *store,
               pb_suite_job *job, void *arg)
{
    struct pb_ctx ctx = context_of(suite, ops, store);
    pid_t pid;

    if (interrupted)
        return -1;
    (void)mkdir(ctx.dir, 0755);
    pb_memory_touch(suite->options.touch_bytes);
    pid = fork();
    if (pid == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (job(&ctx, suite, arg) == PEER_OK)
            _exit(0);
        fprintf(stderr, "peerbench: %s\n", peer_error());
        _exit(1);
    }
    return pid;
}

bool
pb_suite_wait(const struct pb_suite *suite, const struct peer_ops *ops, const char *store, int pid)
{
    struct pb_ctx ctx = context_of(suite, ops, store);
    int status = -1;

    if (pid > 0 && interrupted)
        (void)kill(pid, SIGKILL);
    while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
        (void)kill(pid, SIGKILL);
    if (!suite->keep)
        pb_dir_remove(ctx.dir);
    if (status != 0 && !interrupted)
        fprintf(stderr, "peerbench: %s failed on the store %s: %s\n", ops->name, store,
                pid > 0 && WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "an error");
    return status == 0;
}

bool
pb_suite_run(const struct pb_suite *suite, const struct peer_ops *ops, const char *store,
             pb_suite_job *job, void *arg)
{
    return pb_suite_wait(suite, ops, store, pb_suite_start(suite, ops, store, job, arg));
}

static void
interrupt(int signal_number)
{
    interrupted = signal_number;
}

static int
suite_run(struct pb_suite *suite, const struct kind *kind)
{
    struct sigaction action = {.sa_handler = interrupt};
    char *dir = suite->options.dir;
    bool good;

    if (!suite->keep)
        snprintf(dir + strlen(dir), sizeof(suite->options.dir) - strlen(dir), "/peerbench.XXXXXX");
    if (suite->keep ? mkdir(dir, 0755) != 0 && errno != EEXIST : mkdtemp(dir) == NULL) {
        fprintf(stderr, "peerbench: cannot create %s: %s\n", dir, strerror(errno));
        return 1;
    }
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* the children print too */
    for (unsigned e = 0; e < suite->plan.engine_count; e++) {
        char version[64];

        suite->plan.engines[e]->version(version, sizeof(version));
        printf("engine %s %s\n", suite->plan.engines[e]->name, version);
    }
    pb_sized_init();
    good = kind->run(suite);
    if (!suite->keep)
        pb_dir_remove(dir);
    return good ? 0 : 1;
}

int
pb_suite_main(int argc, char **argv)
{
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        struct pb_suite suite;
        int status;

        if (strcmp(argv[0], kinds[i].name) != 0)
            continue;
        status = options_parse(&suite, &kinds[i], argc, argv);
        return status >= 0 ? status : suite_run(&suite, &kinds[i]);
    }
    fprintf(stderr, "peerbench: there is no suite %s\n%s", argv[0], usage_text);
    return 2;
}
