/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/sharing/sharebench_loads.c -- see sharebench_loads.h and README.md. */
#include "tests/bench/sharing/sharebench_loads.h"

#include <ftw.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/bench/sharing/sharebench.h"

enum {
    INSERTS = 3,
    INSERT_ROWS = 300000,
    LOAD_KEYS = 1000000,
    BATCH_KEYS = 20000,
    LOAD_CACHE_BYTES = 16 << 20,
    POLLERS = 4,
    POLL_US = 10000,
};

/* Shared by the processes of one measurement. */
static struct board {
    _Atomic uint64_t cpu_us, elapsed_us, longest_us, reads;
} * board;
static const char *path;
static int to_child[2], to_parent[2];

void
loads_path_set(const char *database)
{
    path = database;
}

/* ---- parts ---- */

static uint64_t
clock_us(clockid_t clock)
{
    struct timespec time;

    (void)clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
}

static void
pipe_signal(const int ends[2])
{
    MUST(write(ends[1], "", 1) != 1);
}

static void
pipe_await(const int ends[2])
{
    char byte;

    MUST(read(ends[0], &byte, 1) != 1);
}

static pid_t
child_start(void (*run)(void))
{
    pid_t child;

    (void)fflush(NULL);
    MUST((child = fork()) < 0);
    if (child > 0)
        return child;
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    run();
    _exit(0);
}

static void
child_finish(pid_t child)
{
    int status = 1;

    MUST(waitpid(child, &status, 0) != child || status != 0);
}

static kiln_db *
db_open(uint64_t cache_bytes)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_CREATE | KILN_SHARED;
    options.durability = KILN_OS;
    options.cache_bytes = cache_bytes;
    MUST(kiln_open(path, &options, &db));
    return db;
}

static void
setting_put(kiln_db *db)
{
    kiln_txn *txn;
    kiln_coll coll;

    MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
    MUST(kiln_coll_open(txn, "settings", KILN_COLL_CREATE, &coll));
    MUST(kiln_put(txn, coll, "k", 1, "v", 1, 0));
    MUST(kiln_txn_commit(txn));
}

static void
setting_get(kiln_db *db)
{
    kiln_slice value;
    kiln_txn *txn;
    kiln_coll coll;

    MUST(kiln_txn_begin(db, KILN_READ, &txn));
    MUST(kiln_coll_open(txn, "settings", 0, &coll));
    MUST(kiln_get(txn, coll, "k", 1, &value));
    kiln_txn_abort(txn);
}

static void
creator_run(void)
{
    kiln_db *db = db_open(0);

    setting_put(db);
    MUST(kiln_close(db));
}

static int
entry_remove(const char *name, const struct stat *about, int kind, struct FTW *where)
{
    (void)about, (void)kind, (void)where;
    return remove(name);
}

static void
measurement_begin(void)
{
    if (board == NULL) {
        board =
            mmap(NULL, sizeof(*board), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        MUST(board == MAP_FAILED || pipe(to_child) != 0 || pipe(to_parent) != 0);
    }
    memset(board, 0, sizeof(*board));
    (void)nftw(path, entry_remove, 8, FTW_DEPTH | FTW_PHYS);
    child_finish(child_start(creator_run));
}

static void
longest_note(uint64_t us)
{
    uint64_t before = board->longest_us;

    while (before < us && !atomic_compare_exchange_weak(&board->longest_us, &before, us))
        continue;
}

/* ---- a query after an insert ---- */

static void
inserter_run(void)
{
    kiln_db *db = db_open(0);
    kiln_record *record;

    MUST(kiln_record_new(&record));
    for (unsigned insert = 0; insert < INSERTS; insert++) {
        kiln_container container;
        kiln_field number, text;
        kiln_txn *txn;

        pipe_await(to_parent);
        MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
        MUST(kiln_container_define(txn, "rows", &container));
        MUST(kiln_field_define(txn, "number", KILN_INT, &number));
        MUST(kiln_field_define(txn, "text", KILN_TEXT, &text));
        for (unsigned i = 0; i < INSERT_ROWS; i++) {
            char name[48];
            uint64_t id = 0;

            kiln_record_clear(record);
            MUST(kiln_record_int(record, number, i));
            MUST(kiln_record_text(record, text, name,
                                  (size_t)snprintf(name, sizeof(name), "the row number %u", i)));
            MUST(kiln_record_add(txn, container, record, &id));
        }
        MUST(kiln_txn_commit(txn));
        pipe_signal(to_child);
    }
    pipe_await(to_parent);
    kiln_record_free(record);
    MUST(kiln_close(db));
}

static void
querier_run(void)
{
    kiln_db *db = db_open(0);
    kiln_record *record;

    MUST(kiln_record_new(&record));
    setting_get(db);
    for (uint64_t insert = 0; insert < INSERTS; insert++) {
        kiln_container container;
        uint64_t since_us;
        kiln_txn *txn;

        pipe_signal(to_parent);
        pipe_await(to_child);
        since_us = clock_us(CLOCK_MONOTONIC);
        MUST(kiln_txn_begin(db, KILN_READ, &txn));
        MUST(kiln_container_find(txn, "rows", &container));
        MUST(kiln_record_get(txn, container, insert * INSERT_ROWS + INSERT_ROWS / 2, record));
        kiln_txn_abort(txn);
        longest_note(clock_us(CLOCK_MONOTONIC) - since_us);
    }
    pipe_signal(to_parent);
    kiln_record_free(record);
    MUST(kiln_close(db));
}

double
query_after_insert(void)
{
    pid_t inserter;

    measurement_begin();
    inserter = child_start(inserter_run);
    child_finish(child_start(querier_run));
    child_finish(inserter);
    return (double)board->longest_us / 1e3;
}

/* ---- a random load ---- */

/* It includes the merges that the load has made necessary, and the last checkpoint. */
static void
loader_run(void)
{
    const uint64_t since_us = clock_us(CLOCK_MONOTONIC);
    kiln_db *db = db_open(LOAD_CACHE_BYTES);
    const uint8_t value[VALUE_BYTES] = {0};

    for (uint64_t number = 0; number < LOAD_KEYS;) {
        kiln_txn *txn;
        kiln_coll coll;

        MUST(kiln_txn_begin(db, KILN_WRITE, &txn));
        MUST(kiln_coll_open(txn, "load", KILN_COLL_CREATE, &coll));
        for (unsigned i = 0; i < BATCH_KEYS; i++, number++) {
            const uint64_t key[2] = {__builtin_bswap64(number * 0x9e3779b97f4a7c15u), number};

            MUST(kiln_put(txn, coll, key, sizeof(key), value, sizeof(value), 0));
        }
        MUST(kiln_txn_commit(txn));
    }
    MUST(kiln_checkpoint(db));
    board->cpu_us += clock_us(CLOCK_PROCESS_CPUTIME_ID);
    board->elapsed_us = clock_us(CLOCK_MONOTONIC) - since_us;
    /* It does not close, because only a last process would settle and pack the file. */
}

static void
idle_run(void (*use)(kiln_db *))
{
    kiln_db *db = db_open(LOAD_CACHE_BYTES);
    uint64_t since_us;

    use(db);
    since_us = clock_us(CLOCK_PROCESS_CPUTIME_ID);
    pipe_signal(to_parent);
    pipe_await(to_child);
    board->cpu_us += clock_us(CLOCK_PROCESS_CPUTIME_ID) - since_us;
}

static void
idle_reader_run(void)
{
    idle_run(setting_get);
}

static void
idle_writer_run(void)
{
    idle_run(setting_put);
}

static void
load_alone(void)
{
    measurement_begin();
    child_finish(child_start(loader_run));
}

static double
load_beside(void (*run)(void))
{
    double alone_us;
    pid_t idle;

    load_alone();
    alone_us = (double)board->cpu_us;
    measurement_begin();
    idle = child_start(run);
    pipe_await(to_parent);
    child_finish(child_start(loader_run));
    pipe_signal(to_child);
    child_finish(idle);
    printf("    s of CPU: both processes %.2f, the load alone %.2f\n", (double)board->cpu_us / 1e6,
           alone_us / 1e6);
    return (double)board->cpu_us / alone_us;
}

double
load_beside_reader(void)
{
    return load_beside(idle_reader_run);
}

double
load_beside_writer(void)
{
    return load_beside(idle_writer_run);
}

static void
poller_run(void)
{
    kiln_db *db = db_open(LOAD_CACHE_BYTES);

    pipe_signal(to_parent);
    while (board->elapsed_us == 0) {
        const uint64_t since_us = clock_us(CLOCK_MONOTONIC);

        setting_get(db);
        longest_note(clock_us(CLOCK_MONOTONIC) - since_us);
        board->reads++;
        usleep(POLL_US);
    }
}

double
load_polled(void)
{
    pid_t pollers[POLLERS];
    double alone_us, alone_cpu_us;

    load_alone();
    alone_us = (double)board->elapsed_us;
    alone_cpu_us = (double)board->cpu_us;
    measurement_begin();
    for (unsigned i = 0; i < POLLERS; i++) {
        pollers[i] = child_start(poller_run);
        pipe_await(to_parent);
    }
    child_finish(child_start(loader_run));
    for (unsigned i = 0; i < POLLERS; i++)
        child_finish(pollers[i]);
    printf("    the loader: %.2f s and %.2f s of CPU, alone %.2f and %.2f; %llu reads, the longest "
           "%.0f ms\n",
           (double)board->elapsed_us / 1e6, (double)board->cpu_us / 1e6, alone_us / 1e6,
           alone_cpu_us / 1e6, (unsigned long long)board->reads, (double)board->longest_us / 1e3);
    return (double)board->elapsed_us / alone_us;
}
