/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/lease.c -- see ftk/lease.h, which numbers the rules. */
#include "ftk/lease.h"

#include <errno.h>
#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/clock.h"
#include "ftk/disk_internal.h"
#include "ftk/fork.h"
#include "ftk/interrupt.h"
#include "ftk/job.h"
#include "ftk/lease_internal.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/shared_map.h"

enum {
    SILENT_TICKS = 4,
    POLLS_PER_TICK = 20,
    ATTEMPTS_MAX = 16, /* each is overtaken by another contender */
    READS_MAX = 3,     /* a read that meets a write can return parts of two records */
};

static uint64_t tick_ns = 1000000000;

struct ftk_lease {
    _Atomic uint64_t users;      /* directories and files */
    _Atomic uint64_t renewed_ns; /* by holder_clock_ns; 0 once it is lost */
    unsigned forks;
    struct ftk_job renewal;

    struct ftk_mutex mutex; /* guards the rest; held across the I/O of the records */
    struct lease_file file;
    struct lease_record own;
    bool lost, ended, left_to_domain, suspended;
};

void
ftk_lease_tick_set(uint64_t ns)
{
    tick_ns = ns;
}

/* Other processes rely on these times, so they are never simulated. */
static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now = {0};

    (void)clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* Every write reads it.  It is the cheapest clock that counts a suspend.  If it is set, in either
 * direction, the holder only renews early. */
static uint64_t
holder_clock_ns(void)
{
    return clock_ns(CLOCK_REALTIME_COARSE);
}

static uint64_t
token_new(void)
{
    uint64_t random;

    ftk_random_system(&random, sizeof(random));
    return random ^ clock_ns(CLOCK_MONOTONIC);
}

/* The length is random, so that contenders that have collided drift apart. */
static void
pause_briefly(void)
{
    const uint64_t mean_ns = tick_ns / POLLS_PER_TICK, ns = mean_ns / 2 + token_new() % mean_ns;

    (void)nanosleep(&(struct timespec){(time_t)(ns / 1000000000), (long)(ns % 1000000000)}, NULL);
}

static ftk_status
io_status(const char *path, int err)
{
    if (err == 0)
        return FTK_OK;
    return FTK_FAIL_OS(ftk_status_of_errno(err), err, "access to the lease in %s failed: %s", path,
                       ftk__errno_text(err));
}

/* A local holder erases its record when it leaves. */
static uint64_t
domain_of_holder(const struct lease_record *holder)
{
    return holder->kind == LEASE_NONE ? LEASE_DOMAIN_LOCAL : holder->domain;
}

static bool
is_foreign(const struct lease_file *file, const struct lease_record *holder)
{
    return file->domain == LEASE_DOMAIN_UNKNOWN || domain_of_holder(holder) != file->domain;
}

static bool
is_challenged(const struct lease_records *records)
{
    return records->request.kind == LEASE_CHALLENGE && records->answer.sum != records->request.sum;
}

static int
challenge_answer(const struct lease_file *file, const struct lease_records *records)
{
    return is_challenged(records) ? ftk__lease_write(file, LEASE_ANSWER, &records->request) : 0;
}

/* ---- the holder ---- */

static bool
is_own(const struct ftk_lease *lease, const struct lease_record *holder)
{
    if (holder->kind == LEASE_CLAIMED) /* rule 5 */
        return holder->predecessor == lease->own.predecessor;
    return holder->kind == LEASE_HELD && holder->token == lease->own.token;
}

/* Rule 1.  The mutex is held.  Returns 0 or an errno. */
static int
renew(struct ftk_lease *lease)
{
    const struct lease_file *file = &lease->file;
    const uint64_t start_ns = holder_clock_ns();
    struct lease_records records;
    int err = ftk__lease_read(file, &records);

    FTK_ASSERT(!lease->lost);
    for (unsigned i = 1; i < READS_MAX && err == 0 && records.holder.kind == LEASE_NONE; i++)
        err = ftk__lease_read(file, &records);
    if (err == 0 && !is_own(lease, &records.holder)) {
        /* The lock rules out a successor of this domain, so the file was only overwritten. */
        lease->lost = is_foreign(file, &records.holder);
        if (!lease->lost)
            (void)ftk__lease_write(file, LEASE_HOLDER, &lease->own);
    }
    if (lease->lost) {
        atomic_store(&lease->renewed_ns, 0);
        return 0;
    }
    if (err == 0)
        err = challenge_answer(file, &records);
    if (err == 0)
        atomic_store(&lease->renewed_ns, start_ns);
    return err;
}

static bool
is_valid(const struct ftk_lease *lease)
{
    return holder_clock_ns() - atomic_load(&lease->renewed_ns) < tick_ns + tick_ns / 2;
}

bool
ftk_file_is_leased(const struct ftk_file *file)
{
    const struct ftk_lease *lease = ((const struct native_file *)file)->lease;

    return lease == NULL || is_valid(lease);
}

ftk_status
ftk__lease_guard(struct ftk_lease *lease, const char *operation, const char *path)
{
    bool lost, suspended;
    int err = 0;

    if (lease == NULL || FTK_LIKELY(is_valid(lease)) || lease->forks != ftk_forks())
        return FTK_OK;
    ftk_mutex_lock(&lease->mutex);
    suspended = lease->suspended;
    /* A renewal that was itself delayed is repeated. */
    for (unsigned i = suspended ? READS_MAX : 0;
         i < READS_MAX && !lease->lost && !lease->ended && !is_valid(lease); i++)
        err = renew(lease);
    lost = lease->lost;
    ftk_mutex_unlock(&lease->mutex);
    if (suspended)
        return FTK_FAIL(FTK_IO, "%s of %.150s refused: this open has given up its lock", operation,
                        path);
    if (lost)
        return FTK_FAIL(FTK_IO,
                        "%s of %.90s refused: a process in another mount or container took over "
                        "while this one did not respond; close the database and open it again",
                        operation, path);
    if (err != 0)
        return FTK_FAIL_OS(FTK_IO, err, "%s of %.150s refused: cannot renew the lease: %s",
                           operation, path, ftk__errno_text(err));
    return FTK_OK;
}

static uint64_t
renewal_run(void *context)
{
    struct ftk_lease *lease = context;
    const uint64_t next_ns = ftk_job_next_tick(tick_ns);
    bool lost;

    ftk_mutex_lock(&lease->mutex);
    FTK_ASSERT(!lease->ended);
    if (!lease->lost)
        (void)renew(lease); /* after an error, the next write tries again and reports it */
    lost = lease->lost;
    ftk_mutex_unlock(&lease->mutex);
    return lost ? 0 : next_ns;
}

/* On a local file system, an open that has failed leaves the same bytes as it found.  Elsewhere the
 * record tells the next holder whose caches are current.  An error only makes that holder wait. */
static void
release(struct ftk_lease *lease)
{
    const struct lease_record none = {0};
    struct lease_record released = lease->own;

    if (lease->lost || lease->suspended || renew(lease) != 0 || lease->lost ||
        lease->left_to_domain)
        return;
    released.kind = LEASE_RELEASED;
    if (lease->file.domain == LEASE_DOMAIN_LOCAL) {
        (void)ftk__lease_write(&lease->file, LEASE_REQUEST, &none);
        released = none;
    }
    (void)ftk__lease_write(&lease->file, LEASE_HOLDER, &released);
}

void
ftk__lease_end(struct ftk_lease *lease)
{
    if (lease->forks == ftk_forks()) {
        ftk__covers_remove(lease);
        ftk_job_close(&lease->renewal);
        ftk_mutex_lock(&lease->mutex);
        FTK_ASSERT(!lease->ended);
        lease->ended = true;
        release(lease);
        ftk_mutex_unlock(&lease->mutex);
    }
    ftk__lease_file_close(&lease->file);
}

struct ftk_lease *
ftk__lease_use(struct ftk_lease *lease)
{
    if (lease != NULL)
        atomic_fetch_add(&lease->users, 1);
    return lease;
}

void
ftk__lease_unuse(struct ftk_lease *lease)
{
    if (lease == NULL || atomic_fetch_sub(&lease->users, 1) > 1)
        return;
    if (lease->forks == ftk_forks()) {
        FTK_ASSERT(lease->ended);
        ftk_mutex_release(&lease->mutex);
    }
    ftk_free(lease);
}

static struct ftk_lease *
held_by(struct ftk_file *lock)
{
    const struct native_file *file = ftk__native_file(lock);

    return lock->disk == ftk_disk_native() && file->holds_lease ? file->lease : NULL;
}

void
ftk_lease_leave_to_domain(struct ftk_file *lock)
{
    struct ftk_lease *lease = held_by(lock);

    if (lease == NULL)
        return;
    ftk_mutex_lock(&lease->mutex);
    lease->left_to_domain = true;
    ftk_mutex_unlock(&lease->mutex);
}

void
ftk_lease_suspend(struct ftk_file *lock)
{
    struct ftk_lease *lease = held_by(lock);

    if (lease == NULL)
        return;
    ftk_job_stop(&lease->renewal);
    ftk_mutex_lock(&lease->mutex);
    lease->suspended = true;
    atomic_store(&lease->renewed_ns, 0);
    ftk_mutex_unlock(&lease->mutex);
}

bool
ftk_lease_resume(struct ftk_file *lock)
{
    struct ftk_lease *lease = held_by(lock);
    bool held;

    if (lease == NULL)
        return true;
    ftk_mutex_lock(&lease->mutex);
    FTK_ASSERT(lease->suspended && !lease->ended);
    held = !lease->lost && renew(lease) == 0 && !lease->lost;
    lease->suspended = !held;
    ftk_mutex_unlock(&lease->mutex);
    if (held) {
        ftk_job_resume(&lease->renewal);
        ftk_job_wake_at(&lease->renewal, ftk_job_next_tick(tick_ns));
    }
    return held;
}

/* ---- contenders ---- */

static ftk_status
refusal(const struct ftk_dir *dir)
{
    return FTK_FAIL_OS(FTK_INUSE, EREMOTE,
                       "%.100s is in use through another mount, container or host, which does not "
                       "share file locks with this one; use one mount, or a kilnd server",
                       dir->path);
}

static ftk_status
overtaken_if(bool overtaken)
{
    return overtaken ? FTK_ANSWER(FTK_CONFLICT, "another process has changed the lease") : FTK_OK;
}

bool
ftk_lease_refused(void)
{
    return ftk_error_last()->status == FTK_INUSE && ftk_error_last()->os_errno == EREMOTE;
}

/* Rule 3. */
static bool
may_be_alive(const struct lease_file *file, const struct lease_record *holder)
{
    return holder->kind != LEASE_NONE && holder->kind != LEASE_RELEASED && is_foreign(file, holder);
}

/* Rules 3 and 4.  Returns FTK_CONFLICT if the holder record changes meanwhile. */
static ftk_status
challenge(const struct ftk_dir *dir, const struct lease_file *file,
          const struct lease_records *found)
{
    const struct lease_record request = {.kind = LEASE_CHALLENGE, .token = token_new()};
    struct lease_records now = {0};
    uint64_t deadline_ns = 0, start_ns;
    ftk_status rc = FTK_OK;

    do {
        if (now.request.kind != LEASE_CHALLENGE) /* a slow contender may have overwritten it */
            FTK_TRY(io_status(dir->path, ftk__lease_write(file, LEASE_REQUEST, &request)));
        if (deadline_ns == 0)
            deadline_ns = clock_ns(CLOCK_MONOTONIC) + SILENT_TICKS * tick_ns;
        pause_briefly();
        FTK_TRY(ftk_interrupt_check());
        start_ns = clock_ns(CLOCK_MONOTONIC);
        FTK_TRY(io_status(dir->path, ftk__lease_read(file, &now)));
        FTK_TRY(overtaken_if(now.holder.sum != found->holder.sum));
        if (now.answer.sum != found->answer.sum)
            rc = refusal(dir);
    } while (rc == FTK_OK && start_ns < deadline_ns);
out:
    return rc;
}

/*
 * Rule 5.  Returns FTK_CONFLICT if another process has interfered.
 *
 * A silent holder may resume at the last moment.  It answers before it writes, so the answer shows
 * here.  The next attempt then waits again, until that holder has seen the claim.
 */
static ftk_status
claim(const struct ftk_dir *dir, struct ftk_lease *lease, const struct lease_records *found)
{
    const struct lease_file *file = &lease->file;
    const bool was_silent = may_be_alive(file, &found->holder);
    const uint64_t start_ns = holder_clock_ns();
    struct lease_record own = {
        .kind = LEASE_CLAIMED, .token = token_new(), .predecessor = found->holder.sum};
    struct lease_record request = own;
    struct lease_records now;
    ftk_status rc;

    request.domain = was_silent ? LEASE_DOMAIN_UNKNOWN : file->domain; /* rule 6 */
    FTK_TRY(io_status(dir->path, ftk__lease_write(file, LEASE_REQUEST, &request)));
    FTK_TRY(io_status(dir->path, ftk__lease_read(file, &now)));
    FTK_TRY(overtaken_if(now.holder.sum != found->holder.sum));
    FTK_TRY(io_status(dir->path, ftk__lease_write(file, LEASE_HOLDER, &own)));
    FTK_TRY(io_status(dir->path, ftk__lease_read(file, &now)));
    FTK_TRY(overtaken_if(now.request.token != own.token));
    FTK_TRY(overtaken_if(was_silent && now.answer.sum != found->answer.sum));
    own.kind = LEASE_HELD;
    own.domain = file->domain;
    FTK_TRY(io_status(dir->path, ftk__lease_write(file, LEASE_HOLDER, &own)));
    lease->own = own;
    atomic_store(&lease->renewed_ns, start_ns);
out:
    return rc;
}

/* Wait until no other domain has a writer, and then take `lease` unless it is NULL.  `*found_out`
 * has the records of the previous holder. */
static ftk_status
contend(struct ftk_dir *dir, const struct lease_file *file, struct ftk_lease *lease,
        struct lease_records *found_out)
{
    ftk_status rc = FTK_OK;

    for (unsigned i = 0; i == 0 || (i < ATTEMPTS_MAX && rc == FTK_CONFLICT); i++) {
        if (i > 0)
            pause_briefly();
        rc = io_status(dir->path, ftk__lease_read(file, found_out));
        if (rc == FTK_OK && file->domain != LEASE_DOMAIN_LOCAL &&
            is_foreign(file, &found_out->holder))
            ftk__native_dir(dir)->scope.drops_caches = true;
        if (rc == FTK_OK && may_be_alive(file, &found_out->holder))
            rc = challenge(dir, file, found_out);
        if (rc == FTK_OK && lease != NULL)
            rc = claim(dir, lease, found_out);
    }
    return rc == FTK_CONFLICT ? refusal(dir) : rc;
}

ftk_status
ftk_lease_take(struct ftk_dir *dir, const char *name, struct ftk_file *lock)
{
    struct native_file *file = ftk__native_file(lock);
    struct lease_records found = {0};
    struct ftk_lease *lease = NULL;
    struct ftk__scope *scope;
    ftk_status rc;

    if (dir->disk != ftk_disk_native() || ftk__native_dir(dir)->scope.lease != NULL)
        return FTK_OK;
    scope = &ftk__native_dir(dir)->scope;
    FTK_ASSERT(file->lease == NULL && !file->read_only);
    FTK_TRY(FTK_NEW(&lease));
    lease->forks = ftk_forks();
    ftk_mutex_init(&lease->mutex);
    ftk__lease_use(lease);
    ftk__lease_file_open(dir, name, file->fd, true, &lease->file);
    rc = contend(dir, &lease->file, lease, &found);
    if (rc != FTK_OK) {
        if (rc != FTK_INUSE && rc != FTK_CANCELED && lease->file.domain == LEASE_DOMAIN_LOCAL &&
            !may_be_alive(&lease->file, &found.holder))
            rc = FTK_OK;
        lease->ended = true;
        ftk__lease_file_close(&lease->file);
        goto out;
    }
    file->lease = ftk__lease_use(lease);
    file->holds_lease = true;
    scope->lease = ftk__lease_use(lease);
    if (scope->drops_caches)
        ftk__caches_drop(file->fd);
    FTK_TRY(ftk_job_open(&lease->renewal, "kiln-lease", FTK_JOB_PERIODIC, renewal_run, lease));
    ftk_job_wake_at(&lease->renewal, ftk_clock_ns() + tick_ns);
out:
    ftk__lease_unuse(lease);
    return rc;
}

/* ---- processes that do not hold it ---- */

/* Use O_RDWR only in order to write, because file watchers take its close for a change. */
static bool
visit_begin(const struct ftk_dir *dir, const char *name, int access, struct lease_file *file_out)
{
    const int fd = ftk__open_at(dir, name, access | O_NONBLOCK);

    if (fd >= 0)
        ftk__lease_file_open(dir, name, fd, false, file_out);
    return fd >= 0;
}

static void
visit_end(struct lease_file *file)
{
    ftk__lease_file_close(file);
    (void)close(file->fd);
}

/* Rule 7: the predecessor of a challenge that records the silence of this holder. */
static uint64_t
silence_of(const struct lease_records *records)
{
    return ftk_checksum(&records->holder.sum, sizeof(uint64_t), records->answer.sum) | 1;
}

/* Wait for the holder's silence, and record it.  `*found_out` is as in contend. */
static ftk_status
silence_await(struct ftk_dir *dir, const char *name, struct lease_records *found_out)
{
    struct lease_file file;
    ftk_status rc;

    if (!visit_begin(dir, name, O_RDWR, &file))
        return FTK_ANSWER(FTK_READONLY, "cannot write a challenge");
    rc = contend(dir, &file, NULL, found_out);
    if (rc == FTK_OK && may_be_alive(&file, &found_out->holder)) {
        const struct lease_record request = {
            .kind = LEASE_CHALLENGE, .token = token_new(), .predecessor = silence_of(found_out)};

        (void)ftk__lease_write(&file, LEASE_REQUEST, &request);
    }
    visit_end(&file);
    return rc;
}

ftk_status
ftk_lease_check(struct ftk_dir *dir, const char *name, struct ftk_file *lock)
{
    struct native_dir *native = ftk__native_dir(dir);
    struct lease_records found;
    struct lease_file file;
    bool may_run;
    ftk_status rc;

    if (dir->disk != ftk_disk_native() || native->scope.lease != NULL)
        return FTK_OK;
    ftk__lease_file_open(dir, name, ftk__native_file(lock)->fd, false, &file);
    rc = io_status(dir->path, ftk__lease_read(&file, &found));
    ftk__lease_file_close(&file);
    native->scope.drops_caches =
        file.domain != LEASE_DOMAIN_LOCAL && is_foreign(&file, &found.holder);
    may_run = may_be_alive(&file, &found.holder);
    native->holder = may_run ? FTK__HOLDER_UNASKED : FTK__HOLDER_NONE;
    if (may_run &&
        (found.request.kind != LEASE_CHALLENGE || found.request.predecessor != silence_of(&found)))
        rc = silence_await(dir, name, &found);
    if (may_run && rc == FTK_OK) {
        native->holder = FTK__HOLDER_SILENT;
        native->holder_answer = found.answer.sum;
    }
    if (native->scope.drops_caches)
        ftk__caches_drop(ftk__native_file(lock)->fd);
    return rc == FTK_INUSE || rc == FTK_CANCELED ? rc : FTK_OK;
}

/* A silent holder finds the challenge before its next write, and answers it. */
bool
ftk_lease_holder_may_run(const struct ftk_dir *dir, const char *name)
{
    const struct native_dir *native = (const struct native_dir *)dir;
    struct lease_records now;
    struct lease_file file;
    bool may_run;

    if (dir->disk != ftk_disk_native() || native->holder == FTK__HOLDER_NONE)
        return false;
    if (native->holder == FTK__HOLDER_UNASKED || !visit_begin(dir, name, O_RDONLY, &file))
        return true;
    may_run = ftk__lease_read(&file, &now) != 0 || now.answer.sum != native->holder_answer;
    visit_end(&file);
    return may_run;
}

/* A claim may be that of the next holder of this domain, which must not be refused. */
bool
ftk_lease_defend(const struct ftk_dir *dir, const char *name, uint64_t *domain_inout)
{
    struct lease_records now;
    struct lease_file file;
    bool kept = true, answers = false;

    if (dir->disk != ftk_disk_native() || !visit_begin(dir, name, O_RDONLY, &file))
        return true;
    for (unsigned i = 0; i < READS_MAX && file.domain != LEASE_DOMAIN_UNKNOWN; i++) {
        kept = true;
        if (ftk__lease_read(&file, &now) != 0 || now.holder.kind == LEASE_CLAIMED)
            break;
        if (!is_foreign(&file, &now.holder)) {
            *domain_inout = file.domain;
            answers = now.holder.kind == LEASE_HELD && is_challenged(&now);
            break;
        }
        kept = *domain_inout != file.domain;
    }
    visit_end(&file);
    if (answers && visit_begin(dir, name, O_RDWR, &file)) {
        (void)challenge_answer(&file, &now);
        visit_end(&file);
    }
    return kept;
}
