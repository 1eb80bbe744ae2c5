/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/share/share_testing.h -- helpers for the tests of engine/share.
 *
 * Two handles in one process behave like two processes.  A case forks only where a process must
 * die, stop, or differ from the others.  MUST, GIVES and INSIST also work in children and threads.
 * A case forks before it opens a handle, because TSan cannot follow a fork with several threads.
 *
 * case_begin sets OWNERSHIP_STEADY, so that the roles do not depend on the machine's speed.  A case
 * that wants an idle owner to leave, or a guest to become the heir, calls ownership_pace_set.
 */
#ifndef TESTS_SHARE_TESTING_H
#define TESTS_SHARE_TESTING_H

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/share/ownership.h"
#include "ftk/bytes.h"
#include "kiln.h"
#include "tests/support/test.h"

enum {
    PATIENCE_MS = 60000,
    LARGE_BYTES = 1500 << 10, /* more than one log record */
};

/* ---- checks ---- */

static pid_t case_thread;

static inline void
insist(bool held, const char *text, const char *file, int line)
{
    if (held)
        return;
    if (syscall(SYS_gettid) == case_thread)
        test_check_text(false, text, file, line, true, "%s", kiln_error_last()->text);
    (void)fprintf(stderr, "%s:%d: FAILED: %s: %s\n", file, line, text, kiln_error_last()->text);
    _exit(1);
}

#define INSIST(x) insist((x), #x, __FILE__, __LINE__)
#define GIVES(call, status) INSIST((int)(call) == (int)(status))
#define MUST(call) GIVES(call, KILN_OK)
#define ERROR_HAS(part) INSIST(strstr(kiln_error_last()->text, part) != NULL)
#define AWAIT(x)                                                                                   \
    for (unsigned ms_ = 0; !(x); ms_++) {                                                          \
        insist(ms_ < PATIENCE_MS, #x, __FILE__, __LINE__);                                         \
        usleep(1000);                                                                              \
    }

/* ---- databases ---- */

static const char *path;
static _Atomic unsigned *stage; /* shared with children; it only grows */

/* Every case begins with this. */
static inline void
case_begin(void)
{
    case_thread = (pid_t)syscall(SYS_gettid);
    path = test_path("db");
    if (stage == NULL)
        stage = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    INSIST(stage != MAP_FAILED);
    *stage = 0;
    ownership_pace_set(OWNERSHIP_STEADY);
}

static inline kiln_options
options_with(uint32_t flags)
{
    kiln_options options = KILN_OPTIONS_INIT;

    options.flags = flags | KILN_NO_WARM;
    options.durability = KILN_OS;
    options.checkpoint_ms = UINT32_MAX;
    options.rfl_segment_bytes = 2 << 20;
    return options;
}

static inline kiln_status
open_try(uint32_t flags, kiln_db **db_out)
{
    const kiln_options options = options_with(flags);

    return kiln_open(path, &options, db_out);
}

static inline kiln_db *
open_with(uint32_t flags)
{
    kiln_db *db;

    MUST(open_try(flags, &db));
    return db;
}

static inline bool
is_owner(kiln_db *db)
{
    return db->guest == NULL || ownership_is_held(db->guest);
}

/* is_owner is false as soon as a handle begins to leave, while the ring still names it. */
static inline bool
has_left(kiln_db *db)
{
    ftk_mutex_lock(&db->guest->takeover);

    const bool owns = is_owner(db);

    ftk_mutex_unlock(&db->guest->takeover);
    return !owns;
}

/* The database that works for a handle which is the owner, or a dormant owner. */
static inline kiln_db *
owner_db(kiln_db *db)
{
    const struct tenure *tenure = db->guest != NULL ? atomic_load(&db->guest->tenure) : NULL;

    INSIST(db->guest == NULL || tenure != NULL);
    return tenure != NULL ? tenure->db : db;
}

static inline kiln_db *
open_guest(uint32_t flags)
{
    kiln_db *db = open_with(KILN_SHARED | flags);

    INSIST(!is_owner(db));
    return db;
}

/* Make a handle with KILN_SHARED the owner, without a commit.  No other may be the owner. */
static inline kiln_db *
owner_become(kiln_db *db)
{
    MUST(ownership_acquire(db->guest));
    INSIST(is_owner(db));
    return db;
}

/* The guest takes over, although a dormant owner would serve it. */
static inline void
displace(kiln_db *guest)
{
    MUST(guest_attach(guest->guest));
    AWAIT((ownership_ask(guest->guest), ownership_acquire(guest->guest), is_owner(guest)));
}

static inline kiln_db *
open_owner(void)
{
    return owner_become(open_with(KILN_SHARED | KILN_CREATE));
}

static inline struct ring_shared *
ring_of(kiln_db *guest)
{
    return guest->guest->ring.shared;
}

static inline const char *
file_path(const char *name)
{
    static thread_local char text[1024];

    (void)snprintf(text, sizeof(text), "%.900s/%.100s", path, name);
    return text;
}

static inline bool
file_exists(const char *name)
{
    return access(file_path(name), F_OK) == 0;
}

/* ---- transactions ---- */

static inline kiln_status
write_try(kiln_db *db, kiln_durability durability, uint32_t timeout_ms, kiln_txn **txn_out)
{
    const kiln_txn_options options = {sizeof(options), KILN_WRITE, durability, timeout_ms};

    return kiln_txn_begin_with(db, &options, txn_out);
}

static inline kiln_txn *
begin(kiln_db *db, uint32_t kind)
{
    kiln_txn *txn;

    MUST(kiln_txn_begin(db, kind, &txn));
    return txn;
}

/* A value is a number, followed by bytes that depend on it. */
static inline kiln_status
put_try(kiln_txn *txn, uint64_t key, uint64_t number, size_t size)
{
    uint8_t name[8], *value = malloc(size);
    kiln_coll coll;
    kiln_status status = kiln_coll_open(txn, "pairs", KILN_COLL_CREATE, &coll);

    INSIST(value != NULL && size >= 8);
    memset(value, (int)(number % 251), size);
    ftk_put_le64(value, number);
    ftk_put_be64(name, key);
    if (status == KILN_OK)
        status = kiln_put(txn, coll, name, sizeof(name), value, size, 0);
    free(value);
    return status;
}

static inline uint64_t
value_number(kiln_slice value)
{
    const uint8_t *bytes = value.data;

    INSIST(value.size >= 8);
    INSIST(value.size == 8 || (bytes[8] == ftk_get_le64(bytes) % 251 &&
                               memcmp(bytes + 8, bytes + 9, value.size - 9) == 0));
    return ftk_get_le64(bytes);
}

static inline kiln_coll
pairs(kiln_txn *txn)
{
    kiln_coll coll;

    MUST(kiln_coll_open(txn, "pairs", 0, &coll));
    return coll;
}

/* An absent key gives 0. */
static inline kiln_status
get_try(kiln_txn *txn, uint64_t key, uint64_t *number_out)
{
    uint8_t name[8];
    kiln_slice value;
    kiln_coll coll;
    kiln_status status = kiln_coll_open(txn, "pairs", 0, &coll);

    ftk_put_be64(name, key);
    if (status == KILN_OK)
        status = kiln_get(txn, coll, name, sizeof(name), &value);
    *number_out = status == KILN_OK ? value_number(value) : 0;
    return status == KILN_NOTFOUND ? KILN_OK : status;
}

static inline uint64_t
get(kiln_txn *txn, uint64_t key)
{
    uint64_t number;

    MUST(get_try(txn, key, &number));
    return number;
}

static inline kiln_status
store_try(kiln_db *db, uint64_t key, uint64_t number, size_t size, kiln_durability durability)
{
    kiln_txn *txn;
    kiln_status status = write_try(db, durability, PATIENCE_MS, &txn);

    if (status != KILN_OK)
        return status;
    status = put_try(txn, key, number, size);
    if (status == KILN_OK)
        return kiln_txn_commit(txn);
    kiln_txn_abort(txn);
    return status;
}

#define STORE(db, key, number) MUST(store_try(db, key, number, 8, KILN_OS))

static inline uint64_t
load(kiln_db *db, uint64_t key)
{
    kiln_txn *txn = begin(db, KILN_READ);
    const uint64_t number = get(txn, key);

    kiln_txn_abort(txn);
    return number;
}

/* Each sees the other's commits.  It uses key 0. */
static inline void
both_write(kiln_db *one, kiln_db *other)
{
    const uint64_t number = load(one, 0);

    STORE(one, 0, number + 1);
    INSIST(load(other, 0) == number + 1);
    STORE(other, 0, number + 2);
    INSIST(load(one, 0) == number + 2);
}

/* After all handles are closed: the files are intact, and have this pair. */
static inline void
files_check(uint64_t key, uint64_t number)
{
    kiln_db *db = open_with(0);

    INSIST(load(db, key) == number);
    MUST(kiln_check(db, NULL));
    MUST(kiln_close(db));
    INSIST(!file_exists(RING_FILE) && !file_exists(SPOOL_FILE));
}

/* ---- children and threads ---- */

static inline pid_t
child_start(void (*body)(void))
{
    pid_t child;

    (void)fflush(NULL);
    child = fork();
    INSIST(child >= 0);
    if (child == 0) {
        case_thread = 0;
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        body();
        (void)fflush(NULL);
        _exit(0);
    }
    return child;
}

static inline void
child_join(pid_t child)
{
    int status;

    INSIST(waitpid(child, &status, 0) == child && status == 0);
}

static inline void
child_stop(pid_t child)
{
    int status;

    INSIST(kill(child, SIGSTOP) == 0);
    INSIST(waitpid(child, &status, WUNTRACED) == child && WIFSTOPPED(status));
}

static inline void
child_kill(pid_t child)
{
    int status;

    INSIST(kill(child, SIGKILL) == 0);
    INSIST(waitpid(child, &status, 0) == child && WIFSIGNALED(status));
    INSIST(WTERMSIG(status) == SIGKILL);
}

/* In a child: announce a stage, and wait to be killed. */
static inline void
stay(unsigned reached)
{
    *stage = reached;
    sleep(10 * PATIENCE_MS / 1000);
    _exit(1);
}

static inline void
owner_body(void)
{
    STORE(open_owner(), 1, 1);
    stay(1);
}

/* An idle owner in another process.  Key 1 has the number 1. */
static inline pid_t
owner_start(void)
{
    const pid_t child = child_start(owner_body);

    AWAIT(*stage >= 1);
    return child;
}

/* A commit that runs in a thread. */
struct job {
    kiln_db *db;
    uint64_t key, number;
    size_t size;
    kiln_status status;
    pthread_t thread;
};

static inline void *
job_run(void *context)
{
    struct job *job = context;

    job->status = store_try(job->db, job->key, job->number, job->size, KILN_FULL);
    return NULL;
}

static inline void
job_start(struct job *job, kiln_db *db, uint64_t key, uint64_t number, size_t size)
{
    *job = (struct job){.db = db, .key = key, .number = number, .size = size};
    INSIST(pthread_create(&job->thread, NULL, job_run, job) == 0);
}

static inline kiln_status
job_join(struct job *job)
{
    INSIST(pthread_join(job->thread, NULL) == 0);
    return job->status;
}

#endif
