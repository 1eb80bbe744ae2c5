/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/usable/usable_backup.c -- a backup of 2 GiB beside a writer.
 *
 *     usable_backup [--small | MIB] [--full]
 *
 * Keys have 8 bytes and values 100, of which half is noise.  The writer replaces ten values by
 * chance in each commit, among a million keys that are in the cache; it commits with KILN_OS, or
 * with --full durably.  In turns: the device reads data.kdb directly, a MiB at a time and eight
 * under way; the writer runs alone; and it runs beside a backup to a function that discards.  The
 * backup's time is from its first bytes on, behind its checkpoint.  Then one backup is urgent, one
 * is taken by a secondary, one is limited in its rate, one is compressed and one goes to a file,
 * all beside the writer; the last is restored.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/iobuf.h"
#include "ftk/random.h"
#include "ftk/thread.h"
#include "kiln.h"

enum { TURNS = 5, VALUE_BYTES = 100, TXN_KEYS = 200000, HOT_KEYS = 1000000, MIB = 1 << 20 };

static kiln_db *db, *secondary;
static kiln_coll coll;
static uint64_t keys;
static _Atomic uint64_t commits;
static _Atomic bool stops;

struct pace {
    double bytes_per_s, commits_per_s, cpu_s;
    uint64_t begin_ns, begin_commits;
};

static void
must(bool held, const char *words)
{
    if (held)
        return;
    fprintf(stderr, "usable_backup: %s\n", words);
    exit(1);
}

static void
kiln(kiln_status status)
{
    must(status == KILN_OK, kiln_error_last()->text);
}

static void
put(kiln_txn *txn, uint64_t number, struct ftk_random *random)
{
    uint64_t key = __builtin_bswap64(number);
    uint8_t value[VALUE_BYTES] = {0};

    for (size_t at = 0; at + 8 <= VALUE_BYTES / 2; at += 8)
        ftk_put_le64(value + at, ftk_random_next(random));
    kiln(kiln_put(txn, coll, &key, sizeof(key), value, sizeof(value), 0));
}

static void
load(uint64_t bytes)
{
    kiln_stat stat = {.size = sizeof(stat)};
    struct ftk_random random;
    kiln_txn *txn;

    ftk_random_seed(&random, 1);
    while (stat.file_bytes - (stat.file_pages_free + stat.pages_pending) * stat.page_bytes <
           bytes) {
        kiln(kiln_txn_begin(db, KILN_WRITE, &txn));
        kiln(kiln_coll_open(txn, "c", KILN_COLL_CREATE, &coll));
        for (unsigned i = 0; i < TXN_KEYS; i++)
            put(txn, keys++, &random);
        kiln(kiln_txn_commit(txn));
        kiln(kiln_stat_get(db, &stat));
    }
    kiln(kiln_checkpoint(db));
}

static void
write_on(void *context)
{
    uint64_t hot = keys / 4 < HOT_KEYS ? keys / 4 : HOT_KEYS;
    struct ftk_random random;
    kiln_txn *txn;

    (void)context;
    ftk_random_seed(&random, commits);
    for (; !stops; commits++) {
        kiln(kiln_txn_begin(db, KILN_WRITE, &txn));
        for (unsigned i = 0; i < 10; i++)
            put(txn, keys - 1 - ftk_random_below(&random, hot), &random);
        kiln(kiln_txn_commit(txn));
    }
}

static double
thread_cpu_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static int
pace_begin(void *context, uint64_t done, uint64_t total)
{
    struct pace *pace = context;

    (void)done;
    (void)total;
    if (pace->begin_ns == 0)
        *pace = (struct pace){
            .begin_ns = ftk_clock_ns(), .begin_commits = commits, .cpu_s = thread_cpu_s()};
    return 0;
}

static void
pace_end(struct pace *pace, uint64_t bytes)
{
    double seconds = (double)(ftk_clock_ns() - pace->begin_ns) / 1e9;

    pace->bytes_per_s = (double)bytes / seconds;
    pace->commits_per_s = (double)(commits - pace->begin_commits) / seconds;
    pace->cpu_s = thread_cpu_s() - pace->cpu_s;
}

static double
device_read(uint64_t bytes)
{
    struct ftk_iobufs_options options = FTK_IOBUFS_OPTIONS_INIT;
    struct pace pace = {0};
    struct ftk_iogroup group;
    struct ftk_iobufs *bufs;
    struct ftk_file *file;

    options.disk = ftk_disk_native();
    options.count = 8;
    kiln(ftk_iobufs_open(&options, &bufs));
    kiln(ftk_file_open(options.disk, "db/data.kdb", FTK_OPEN_READ_ONLY | FTK_OPEN_DIRECT, &file));
    ftk_iogroup_init(&group, bufs);
    pace_begin(&pace, 0, 0);
    for (uint64_t at = 0; at < bytes; at += MIB) {
        struct ftk_iobuf *buf;
        void *memory;
        ftk_iobuf_acquire(bufs, &buf);
        kiln(ftk_iobuf_memory(buf, &memory));
        ftk_iobuf_submit(buf, file, FTK_IO_READ, memory, MIB, at, &group, NULL, NULL);
    }
    kiln(ftk_iogroup_wait(&group));
    pace_end(&pace, bytes);
    ftk_iobufs_close(bufs);
    ftk_file_close(file);
    return pace.bytes_per_s;
}

static kiln_status
discard(void *context, const void *bytes, size_t size)
{
    (void)context;
    (void)bytes;
    (void)size;
    return KILN_OK;
}

/* options NULL: the writer is alone for so long, behind a checkpoint as a backup would make it. */
static struct pace
beside_writer(kiln_backup_options *options, uint64_t alone_ns, kiln_backup_info *info)
{
    struct ftk_thread writer;
    struct pace pace = {0};

    stops = false;
    kiln(ftk_thread_start(&writer, "writer", write_on, NULL));
    ftk_clock_sleep_ns(200000000);
    if (options != NULL) {
        options->progress = pace_begin;
        options->context = &pace;
        kiln(kiln_backup(secondary != NULL ? secondary : db, options, info));
    } else {
        kiln(kiln_checkpoint(db));
        pace_begin(&pace, 0, 0);
        ftk_clock_sleep_ns(alone_ns);
    }
    pace_end(&pace, info->saved_bytes);
    stops = true;
    ftk_thread_join(&writer);
    kiln(kiln_checkpoint(db));
    return pace;
}

/* As `kiln backup` does it beside another process. */
static struct pace
from_secondary(kiln_backup_options *options, kiln_backup_info *info)
{
    kiln_options open = {sizeof(open), .flags = KILN_SECONDARY | KILN_NO_WARM};
    struct pace pace;

    kiln(kiln_open("db", &open, &secondary));
    pace = beside_writer(options, 0, info);
    kiln(kiln_close(secondary));
    secondary = NULL;
    return pace;
}

static int
double_order(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double
median(double values[TURNS])
{
    qsort(values, TURNS, sizeof(*values), double_order);
    return values[TURNS / 2];
}

static void
measure(uint64_t bytes)
{
    double device[TURNS], backup[TURNS], alone[TURNS], beside[TURNS], cpu[TURNS];
    kiln_backup_options options = KILN_BACKUP_OPTIONS_INIT;
    kiln_restore_options restore = KILN_RESTORE_OPTIONS_INIT;
    kiln_backup_info info = {.size = sizeof(info)};
    struct pace pace;

    options.write = discard;
    for (unsigned turn = 0; turn < TURNS; turn++) {
        device[turn] = device_read(bytes);
        pace = beside_writer(&options, 0, &info);
        backup[turn] = pace.bytes_per_s;
        beside[turn] = pace.commits_per_s;
        cpu[turn] = pace.cpu_s;
        alone[turn] = beside_writer(NULL, (uint64_t)(1e9 * (double)bytes / backup[turn]), &info)
                          .commits_per_s;
    }
    printf("backup of %llu MiB beside a writer: %.0f MB/s, the device alone %.0f: %.0f %% (asked: "
           "80 %%); %.2f s of CPU\n",
           (unsigned long long)info.saved_bytes / MIB, median(backup) / 1e6, median(device) / 1e6,
           100 * median(backup) / median(device), median(cpu));
    printf("the writer beside it: %.0f commits/s, alone %.0f: %.0f %% (asked: 70 %%)\n",
           median(beside), median(alone), 100 * median(beside) / median(alone));
    options.flags = KILN_BACKUP_URGENT;
    pace = beside_writer(&options, 0, &info);
    printf("urgent: %.0f %% of the device, the writer keeps %.0f %%\n",
           100 * pace.bytes_per_s / median(device), 100 * pace.commits_per_s / median(alone));
    options.flags = 0;
    pace = from_secondary(&options, &info);
    printf("from a secondary: %.0f %% of the device, the writer keeps %.0f %%\n",
           100 * pace.bytes_per_s / median(device), 100 * pace.commits_per_s / median(alone));
    options.bytes_per_second = (uint64_t)(median(device) / 10);
    pace = beside_writer(&options, 0, &info);
    printf("limited to a tenth of the device: %.0f MB/s, the writer keeps %.0f %%\n",
           pace.bytes_per_s / 1e6, 100 * pace.commits_per_s / median(alone));
    options.bytes_per_second = 0;
    options.compression = 1;
    options.threads = sysconf(_SC_NPROCESSORS_ONLN) > 4 ? 4 : 2;
    pace = beside_writer(&options, 0, &info);
    printf("compressed on %u threads to %.0f %%: %.0f MB/s, the writer keeps %.0f %%\n",
           options.threads, 100 * (double)info.stream_bytes / (double)info.saved_bytes,
           pace.bytes_per_s / 1e6, 100 * pace.commits_per_s / median(alone));
    options = (kiln_backup_options){sizeof(options), .descriptor = -1, .path = "backup"};
    pace = beside_writer(&options, 0, &info);
    printf("to a file on the same device: %.0f MB/s, the writer keeps %.0f %%\n",
           pace.bytes_per_s / 1e6, 100 * pace.commits_per_s / median(alone));
    kiln(kiln_close(db));
    kiln(kiln_remove("db", NULL));
    restore.paths = &options.path;
    restore.count = 1;
    pace.begin_ns = ftk_clock_ns();
    kiln(kiln_restore("db", &restore, NULL));
    pace_end(&pace, info.saved_bytes);
    printf("restore from it: %.0f MB/s\n", pace.bytes_per_s / 1e6);
}

int
main(int argc, char **argv)
{
    kiln_options options = {sizeof(options), .flags = KILN_CREATE | KILN_NO_WARM,
                            .durability = KILN_OS};
    uint64_t mib = 2048;
    char dir[4096];

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--full") == 0)
            options.durability = KILN_FULL;
        else
            mib = strcmp(argv[i], "--small") == 0 ? 64 : strtoull(argv[i], NULL, 10);
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    must(mib > 0, "usage: usable_backup [--small | MIB] [--full]");
    snprintf(dir, sizeof(dir), "%s/usable_backup.XXXXXX",
             getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    must(mkdtemp(dir) != NULL && chdir(dir) == 0, "no temporary directory");
    kiln(kiln_cache_limit(1 << 30)); /* also for the restore */
    kiln(kiln_open("db", &options, &db));
    load(mib * MIB);
    measure(mib * MIB);
    kiln(kiln_remove("db", NULL));
    must(unlink("backup") == 0 && rmdir("db/rfl") == 0 && rmdir("db") == 0 && chdir("..") == 0 &&
             rmdir(strrchr(dir, '/') + 1) == 0,
         "its data was not removed");
    return 0;
}
