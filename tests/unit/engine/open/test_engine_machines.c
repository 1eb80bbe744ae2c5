/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Databases in processes with little address space, locked memory or many other databases.  Each
 * case runs in a child, which sets only its own limits.  RLIMIT_DATA stands in for strict
 * overcommit: both count every private writable mapping.
 */
#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "include/kiln.h"
#include "tests/support/test.h"

#define MIB (UINT64_C(1) << 20)
#define MUST(x) must((x), #x, __LINE__)
#define MUST_DO(call) must((call) == KILN_OK, #call, __LINE__)

enum { SMALL = 900, LARGE = 9000, BATCH = 200, SKIPPED = 77 };

static bool file_system_is_huge;

/* Replaces the C library's function for the engine in this program. */
int
fstatvfs(int descriptor, struct statvfs *about) /* NOLINT(readability-inconsistent-*) */
{
    char path[64];

    snprintf(path, sizeof(path), "/proc/self/fd/%d", descriptor);
    if (statvfs(path, about) != 0)
        return -1;
    if (file_system_is_huge) { /* 8 EiB */
        about->f_frsize = about->f_bsize = MIB;
        about->f_blocks = about->f_bfree = about->f_bavail = (UINT64_C(1) << 43) - 1;
    }
    return 0;
}

static void
must(bool held, const char *text, int line)
{
    if (held)
        return;
    fprintf(stderr, "line %d: %s (last error: %s)\n", line, text, kiln_error_last()->text);
    _exit(1);
}

static void
in_child(void (*body)(void))
{
    int status = 0;
    pid_t child;

    REQUIRE(test_dir() != NULL);
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return; /* shadow memory takes terabytes of address space */
#endif
    child = fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        body();
        _exit(0);
    }
    REQUIRE(waitpid(child, &status, 0) == child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == SKIPPED)
        test_skip("this system does not permit it");
    else
        CHECK_EQ(status, 0);
}

/* A number of /proc/self/status. */
static uint64_t
status_of(const char *key)
{
    FILE *file = fopen("/proc/self/status", "r");
    char line[256];
    uint64_t value = 0;

    MUST(file != NULL);
    while (fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, key, strlen(key)) == 0)
            value = strtoull(line + strlen(key), NULL, 10) << (strstr(line, "kB") ? 10 : 0);
    fclose(file);
    MUST(value > 0);
    return value;
}

static void
limit_set(int resource, uint64_t value)
{
    MUST(setrlimit(resource, &(struct rlimit){value, value}) == 0);
}

static kiln_db *
db_open(const char *name, uint64_t cache_bytes)
{
    kiln_options options = {.size = sizeof(options),
                            .flags = KILN_CREATE | KILN_EXTERNAL_LOG,
                            .cache_bytes = cache_bytes};
    kiln_db *db;

    MUST_DO(kiln_open(test_path(name), &options, &db));
    return db;
}

static const uint8_t *
value_of(uint32_t key, size_t size)
{
    static uint8_t value[LARGE];

    memset(value, 1 + (int)(key % 250), size);
    return value;
}

static void
fill(kiln_db *db, const char *name, uint32_t count, size_t size)
{
    for (uint32_t key = 0; key < count;) {
        kiln_txn *txn;
        kiln_coll coll;

        MUST_DO(kiln_txn_begin(db, KILN_WRITE, &txn));
        MUST_DO(kiln_coll_open(txn, name, KILN_COLL_CREATE, &coll));
        do {
            uint32_t ordered = __builtin_bswap32(key);
            MUST_DO(kiln_put(txn, coll, &ordered, 4, value_of(key, size), size, KILN_PUT_REPLACE));
        } while (++key % BATCH != 0 && key < count);
        MUST_DO(kiln_txn_commit(txn));
    }
}

/* Read every key that is a multiple of `step`. */
static void
verify(kiln_db *db, const char *name, uint32_t count, size_t size, uint32_t step)
{
    for (uint32_t key = 0; key < count; key += step) {
        uint32_t ordered = __builtin_bswap32(key);
        kiln_txn *txn;
        kiln_coll coll;
        kiln_slice got;

        MUST_DO(kiln_txn_begin(db, KILN_READ, &txn));
        MUST_DO(kiln_coll_open(txn, name, 0, &coll));
        MUST_DO(kiln_get(txn, coll, &ordered, 4, &got));
        MUST(got.size == size && memcmp(got.data, value_of(key, size), size) == 0);
        kiln_txn_abort(txn);
    }
}

/*
 * 108 MiB of large values pass through a cache of 8 MiB, intact and without staying resident.
 * With locked memory, all stacks and all that the allocator has mapped are resident too.  That is
 * 12 to 16 MiB, depending on how the threads overlap.
 */
static void
churn(void)
{
    kiln_db *db = db_open("db", 8 * MIB);
    uint64_t before = status_of("RssAnon:");

    fill(db, "large", 9000, LARGE);
    fill(db, "small", 8000, SMALL);
    verify(db, "large", 9000, LARGE, 9);
    verify(db, "small", 8000, SMALL, 7);
    MUST(status_of("RssAnon:") < before + 48 * MIB);
    MUST_DO(kiln_close(db));
}

static void
evicted_values_return_their_memory(void)
{
    in_child(churn);
}

static void
churn_locked(void)
{
    struct rlimit limit;

    /* Without CAP_IPC_LOCK the limit is too small, and the mapping fails. */
    MUST(getrlimit(RLIMIT_MEMLOCK, &limit) == 0);
    limit_set(RLIMIT_MEMLOCK, limit.rlim_max);
    if (mlockall(MCL_CURRENT | MCL_FUTURE) != 0 ||
        mmap(NULL, 1024 * MIB, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == MAP_FAILED)
        _exit(SKIPPED);
    churn();
}

static void
locked_memory_is_evicted_too(void)
{
    in_child(churn_locked);
}

/* The bytes of writable mappings that a core dump includes. */
static uint64_t
dumped_bytes(void)
{
    FILE *file = fopen("/proc/self/smaps", "r");
    uint64_t size = 0, sum = 0;
    char line[1024];

    MUST(file != NULL);
    while (fgets(line, sizeof(line), file) != NULL)
        if (strncmp(line, "Size:", 5) == 0)
            size = strtoull(line + 5, NULL, 10) << 10;
        else if (strncmp(line, "VmFlags:", 8) == 0 && strstr(line, " wr") && !strstr(line, " dd"))
            sum += size;
    fclose(file);
    return sum;
}

static void
open_on_huge_file_system(void)
{
    uint64_t mapped = status_of("VmSize:"), dumped = dumped_bytes();
    kiln_db *db;

    file_system_is_huge = true;
    db = db_open("db", 1024 * MIB);
    fill(db, "small", 10, SMALL);
    MUST(status_of("VmSize:") < mapped + 128 * MIB);
    fill(db, "small", 40000, SMALL);
    MUST(dumped_bytes() < dumped + 64 * MIB);
    MUST_DO(kiln_close(db));
}

static void
mappings_and_core_dumps_follow_the_database_not_the_disk(void)
{
    in_child(open_on_huge_file_system);
}

/* The cache's limit and the file are both larger than what the process may map. */
static void
outgrow(int resource, const char *key)
{
    uint32_t scale = getenv("KILN_TEST_LONG") != NULL ? 4 : 1;
    kiln_db *db = db_open("db", 4096 * MIB);

    limit_set(resource, status_of(key) + 112 * MIB);
    fill(db, "small", 130000 * scale, SMALL);
    verify(db, "small", 130000 * scale, SMALL, 101);
    MUST_DO(kiln_close(db));
    db = db_open("large", 16 * MIB);
    fill(db, "large", 12000 * scale, LARGE);
    verify(db, "large", 12000 * scale, LARGE, 41);
    MUST_DO(kiln_close(db));
}

static void
outgrow_address_space(void)
{
    outgrow(RLIMIT_AS, "VmSize:");
}

static void
outgrow_commit_limit(void)
{
    outgrow(RLIMIT_DATA, "VmData:");
}

static void
a_database_may_exceed_the_address_space(void)
{
    in_child(outgrow_address_space);
}

static void
a_database_may_exceed_the_commit_limit(void)
{
    in_child(outgrow_commit_limit);
}

/* Without a hint, new mappings would land too far from the first frames for a frame number. */
static void
grow_past_a_foreign_mapping(void)
{
    kiln_db *db = db_open("db", 1024 * MIB);
    uint64_t before = status_of("RssAnon:");

    if (mmap(NULL, UINT64_C(20) << 40, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == MAP_FAILED)
        _exit(SKIPPED);
    fill(db, "small", 40000, SMALL);
    verify(db, "small", 40000, SMALL, 13);
    MUST(status_of("RssAnon:") > before + 32 * MIB); /* the cache did grow */
    MUST_DO(kiln_close(db));
}

static void
the_cache_grows_when_the_process_maps_terabytes(void)
{
    in_child(grow_past_a_foreign_mapping);
}

static uint64_t
descriptors(void)
{
    DIR *directory = opendir("/proc/self/fd");
    uint64_t count = 0;

    MUST(directory != NULL);
    while (readdir(directory) != NULL)
        count++;
    closedir(directory);
    return count;
}

/* Output shows the test runner that a slow run has not stalled. */
static void
progress(uint64_t done)
{
    if (done % 50 == 49)
        fputc('.', stderr);
}

/* Each database gets a thousandth of a 39-bit address space. */
static void
open_many_with(void (*log)(void *, kiln_log_level, const char *))
{
    static kiln_db *dbs[1000];
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE, .durability = KILN_OS};
    uint64_t count = getenv("KILN_TEST_LONG") != NULL ? 1000 : 20;
    uint64_t mapped = status_of("VmSize:"), resident = status_of("RssAnon:");
    struct rlimit files;
    char path[4096];

    MUST(getrlimit(RLIMIT_NOFILE, &files) == 0);
    if (files.rlim_max < 16 * count)
        _exit(SKIPPED);
    limit_set(RLIMIT_NOFILE, 16 * count);
    limit_set(RLIMIT_AS, mapped + (UINT64_C(1) << 39) / 1000 * count);
    options.rfl_segment_bytes = 2 * MIB;
    options.log = log;
    for (uint64_t i = 0; i < count; i++) {
        snprintf(path, sizeof(path), "%s/db%u", test_dir(), (unsigned)i);
        MUST_DO(kiln_open(path, &options, &dbs[i]));
        fill(dbs[i], "small", 20, SMALL);
        fill(dbs[i], "large", 2, LARGE);
        progress(i);
    }
    fprintf(stderr, "each: %.1f MiB mapped, %.2f resident, %.1f threads, %.1f descriptors ",
            (double)(status_of("VmSize:") - mapped) / MIB / (double)count,
            (double)(status_of("RssAnon:") - resident) / MIB / (double)count,
            (double)status_of("Threads:") / (double)count, (double)descriptors() / (double)count);
    MUST(status_of("Threads:") < 10 * count);
    for (uint64_t i = 0; i < count; i++) {
        verify(dbs[i], "small", 20, SMALL, 1);
        verify(dbs[i], "large", 2, LARGE, 1);
        MUST_DO(kiln_close(dbs[i]));
        progress(i);
    }
}

static void
open_many(void)
{
    open_many_with(NULL);
}

static void
many_small_databases_stay_open(void)
{
    in_child(open_many);
}

static void
open_in_memory(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE | KILN_MEMORY};
    kiln_db *db;

    limit_set(RLIMIT_AS, status_of("VmSize:") + 512 * MIB);
    MUST_DO(kiln_open(NULL, &options, &db));
    MUST_DO(kiln_checkpoint(db));
    MUST_DO(kiln_close(db));
}

static void
a_database_in_memory_fits_the_address_space(void)
{
    in_child(open_in_memory);
}

/* Make the default independent of the C library and of `ulimit -s`. */
static void
default_stack_set(size_t bytes)
{
    pthread_attr_t attributes;

    MUST(pthread_attr_init(&attributes) == 0);
    MUST(pthread_attr_setstacksize(&attributes, bytes) == 0);
    MUST(pthread_setattr_default_np(&attributes) == 0);
    MUST(pthread_attr_destroy(&attributes) == 0);
}

/* A copy loop with its buffer on the stack. */
static kiln_status
archive_with_large_buffer(void *calls, const char *path)
{
    volatile char buffer[2 * MIB];

    for (size_t at = sizeof(buffer); at > 0; at -= 1024)
        buffer[at - 1] = *path;
    ++*(_Atomic int *)calls;
    return KILN_OK;
}

static void
archive_a_segment(void)
{
    static _Atomic int calls;
    static char value[MIB];
    kiln_options options = {.size = sizeof(options),
                            .flags = KILN_CREATE,
                            .rfl_segment_bytes = 2 * MIB,
                            .archive = archive_with_large_buffer,
                            .archive_context = &calls};
    kiln_coll coll;
    kiln_txn *txn;
    kiln_db *db;

    default_stack_set(8 * MIB);
    MUST_DO(kiln_open(test_path("archived"), &options, &db));
    MUST_DO(kiln_txn_begin(db, KILN_WRITE, &txn));
    MUST_DO(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
    for (int i = 0; i < 5; i++)
        MUST_DO(kiln_put(txn, coll, &i, sizeof(i), value, sizeof(value), 0));
    MUST_DO(kiln_txn_commit(txn));
    MUST_DO(kiln_checkpoint(db)); /* kiln_archive_now could call it on this thread */
    for (int ms = 0; ms < 120000 && calls == 0; ms++)
        usleep(1000);
    MUST(calls > 0);
    MUST_DO(kiln_close(db));
}

static void
an_archive_callback_has_a_large_stack(void)
{
    in_child(archive_a_segment);
}

static pthread_t program_thread;
static _Atomic int calls_on_other_threads;

static void
log_with_large_buffer(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    (void)level;
    if (!pthread_equal(pthread_self(), program_thread))
        (void)archive_with_large_buffer(&calls_on_other_threads, text);
}

static void
event_with_large_buffer(void *context, const kiln_event *event)
{
    (void)event;
    log_with_large_buffer(context, KILN_LOG_INFO, "event");
}

/* The checkpoint thread reports each checkpoint. */
static void
await_a_callback(kiln_options options)
{
    kiln_db *db;

    default_stack_set(8 * MIB);
    program_thread = pthread_self();
    options.size = sizeof(options);
    options.flags = KILN_CREATE;
    options.checkpoint_ms = 10;
    MUST_DO(kiln_open(test_path(options.log != NULL ? "logged" : "events"), &options, &db));
    fill(db, "small", 20, SMALL);
    for (int ms = 0; ms < 120000 && calls_on_other_threads == 0; ms++)
        usleep(1000);
    MUST(calls_on_other_threads > 0);
    MUST_DO(kiln_close(db));
}

static void
await_a_message(void)
{
    await_a_callback((kiln_options){.log = log_with_large_buffer, .log_level = KILN_LOG_DEBUG});
}

static void
await_an_event(void)
{
    await_a_callback((kiln_options){.event = event_with_large_buffer});
}

static void
log_and_event_callbacks_have_a_large_stack(void)
{
    in_child(await_a_message);
    in_child(await_an_event);
}

static void
log_nothing(void *context, kiln_log_level level, const char *text)
{
    (void)context;
    (void)level;
    (void)text;
}

static void
open_many_with_callbacks(void)
{
    default_stack_set(8 * MIB);
    open_many_with(log_nothing);
}

static void
many_databases_with_callbacks_stay_open(void)
{
    in_child(open_many_with_callbacks);
}

/* The whole database must take less than one stack of the default size. */
static void
open_with_an_inbox(void)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE};
    kiln_inbox *inbox;
    uint64_t before;
    kiln_db *db;

    default_stack_set(512 * MIB);
    MUST_DO(kiln_inbox_new(&options, &inbox));
    before = status_of("VmData:");
    MUST_DO(kiln_open(test_path("inbox"), &options, &db));
    MUST(status_of("VmData:") - before < 512 * MIB);
    MUST_DO(kiln_close(db));
    kiln_inbox_free(inbox);
}

static void
an_inbox_keeps_the_stacks_small(void)
{
    in_child(open_with_an_inbox);
}

TEST_MAIN("engine_machines", TEST(a_database_in_memory_fits_the_address_space),
          TEST(an_archive_callback_has_a_large_stack), TEST(evicted_values_return_their_memory),
          TEST(locked_memory_is_evicted_too),
          TEST(mappings_and_core_dumps_follow_the_database_not_the_disk),
          TEST(a_database_may_exceed_the_address_space),
          TEST(a_database_may_exceed_the_commit_limit),
          TEST(the_cache_grows_when_the_process_maps_terabytes),
          TEST(many_small_databases_stay_open), TEST(many_databases_with_callbacks_stay_open),
          TEST(log_and_event_callbacks_have_a_large_stack), TEST(an_inbox_keeps_the_stacks_small))
