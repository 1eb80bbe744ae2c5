/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/park.c -- see ftk/park.h.
 *
 * Locks and marks belong to an open file description, which a mapping keeps alive as a descriptor
 * does.  So a parked file has an *anchor*: one inaccessible page that is mapped from it.  The
 * anchor also keeps the inode in memory, with its number and with any error of a write-back that
 * the next sync must report.  A forked child does not inherit it.
 *
 * 1. `users` counts the operations in flight.  Only a file without users is parked.
 * 2. A file is opened again only if the name leads to the same inode.
 * 3. A lock cannot move to the new descriptor, so a locked file keeps its anchor until the close.
 * 4. Marks do move, because a file must not see its own mark as that of another open.  A file that
 *    has had more than MARKS_MAX marks at once, or a mark and a lock, is not parked.
 * 5. Beyond the kept descriptors, a job parks each file that has been unused for a period.  A burst
 *    of opens does not wait for that, and parks the oldest files at once.  It spares
 *    *hot* files, which were needed again within a period of being parked.
 * 6. Locks: a file's mutex, then its directory's, then the list's, then that of the lockable files.
 *    Under the list's mutex, a file's is only tried.
 * 7. When closes leave fewer than the kept descriptors, parked files get theirs back, one after the
 *    other.  So in a shortage a parked file finds another one to trade with.
 * 8. Rule 5 applies only while descriptors are *scarce*: from when the process nears its limit
 *    until only the kept files are left.  Each open checks the limit.  So does the newest file's
 *    job, once a second, because the program opens descriptors too.
 * 9. After a change of the process's user, only that user's own files are parked.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "ftk/fork.h"
#include "ftk/job.h"
#include "ftk/mem.h"
#include "ftk/park_internal.h"

#define IDLE_NS 250000000u /* a file is parked after one to two such periods without a use */
#define WATCH_NS 1000000000u
#define SHORTAGE_PAUSE_NS 10000000u
#define PARKED 0x80000000u /* in `users` */
enum {
    BURST = 32, /* descriptors beyond the kept ones, before rule 5 parks files at once */
    SHORTAGE_TRIES = 100,
    MARKS_MAX = 4,
    PROBES = 8, /* a single number may have been closed again */
};

struct ftk__park {
    struct native_file *file; /* NULL for a directory */
    int *fd;
    const struct ftk_dir *parent;
    const char *path; /* its last part was the name, */
    bool is_absolute; /* or all of it */
    struct ftk_identity identity;
    unsigned forks;
    uid_t opener;
    struct ftk_job job;
    _Atomic uint32_t users;
    _Atomic bool used; /* since the job's last run */

    struct ftk_mutex mutex; /* guards what follows, and changes of PARKED */
    void *anchor;           /* NULL: none */
    bool lockable, locked, stays;
    uint32_t mark_count;
    uint64_t marks[MARKS_MAX];
    uint64_t parked_ns;

    struct ftk__park *previous, *next; /* guarded by the list's mutex, as what follows */
    bool hot;
    bool refused; /* rule 7 has failed to open it */
};

struct chain {
    struct ftk__park *first, *last; /* the oldest first */
};

static struct {
    struct ftk_mutex mutex;
    struct chain open, parked;
    _Atomic unsigned count; /* of `open` */
    _Atomic bool scarce;
} list = {.mutex = FTK_MUTEX_INIT};
static unsigned kept = FTK_PARK_KEPT;
static bool ignores_limit;

static void
list_forget(void)
{
    ftk_mutex_init(&list.mutex);
    list.open = list.parked = (struct chain){0};
    atomic_store(&list.count, 0);
}

FTK_AT_LOAD
fork_watch(void)
{
    ftk_fork_in_child(list_forget);
}

void
ftk_park_kept_set(unsigned count)
{
    FTK_ASSERT(atomic_load(&list.count) == 0);
    kept = count;
    ignores_limit = true;
}

/* For this and the next two, the list's mutex is held. */
static void
chain_append(struct chain *chain, struct ftk__park *park)
{
    park->previous = chain->last;
    park->next = NULL;
    *(chain->last != NULL ? &chain->last->next : &chain->first) = park;
    chain->last = park;
    if (chain == &list.open)
        atomic_fetch_add(&list.count, 1);
}

static void
chain_remove(struct chain *chain, struct ftk__park *park)
{
    FTK_ASSERT((park->previous == NULL) == (chain->first == park));
    *(park->previous != NULL ? &park->previous->next : &chain->first) = park->next;
    *(park->next != NULL ? &park->next->previous : &chain->last) = park->previous;
    if (chain == &list.open)
        atomic_fetch_sub(&list.count, 1);
}

/* A process with few files needs no timer thread.  Without one a file stays as it is. */
static void
job_wake_at(struct ftk__park *park, uint64_t deadline_ns)
{
    const struct ftk_error before = *ftk_error_last();

    if (ftk_job_timer_ensure(&park->job) == FTK_OK)
        ftk_job_wake_at(&park->job, deadline_ns);
    else
        ftk_error_set(&before);
}

/* Rule 7. */
static void
refill_at(uint64_t deadline_ns)
{
    struct ftk__park *park = atomic_load(&list.count) < kept ? list.parked.first : NULL;

    while (park != NULL && park->refused)
        park = park->next;
    if (park != NULL)
        job_wake_at(park, deadline_ns);
}

/* The kernel assigns the lowest free number, so a high one shows that all below it were in use. */
static bool
limit_is_near(void)
{
    struct rlimit limit;
    bool near = ignores_limit || getrlimit(RLIMIT_NOFILE, &limit) != 0;

    for (int i = 0; i < PROBES && !near; i++)
        near = fcntl((int)(limit.rlim_cur / 4 * 3) + i, F_GETFD) >= 0;
    return near;
}

/* Rule 8.  The list's mutex is held. */
static void
scarcity_review(void)
{
    if (atomic_load(&list.count) <= kept) {
        atomic_store(&list.scarce, list.parked.first != NULL);
    } else if (!atomic_load(&list.scarce) && limit_is_near()) {
        atomic_store(&list.scarce, true);
        for (struct ftk__park *park = list.open.first; park != NULL; park = park->next)
            job_wake_at(park, ftk_job_next_tick(IDLE_NS));
    } else if (!atomic_load(&list.scarce)) {
        job_wake_at(list.open.last, ftk_job_next_tick(WATCH_NS));
    }
}

/* The file has got a descriptor. */
static void
list_add(struct ftk__park *park, bool hot)
{
    bool too_many;

    ftk_mutex_lock(&list.mutex);
    if (atomic_fetch_and(&park->users, ~PARKED) & PARKED)
        chain_remove(&list.parked, park);
    park->hot = hot;
    park->refused = false;
    chain_append(&list.open, park);
    scarcity_review();
    too_many = atomic_load(&list.scarce) && atomic_load(&list.count) > kept;
    ftk_mutex_unlock(&list.mutex);
    if (too_many)
        job_wake_at(park, ftk_job_next_tick(IDLE_NS));
}

/* ---- parking ---- */

static void
anchor_drop(struct ftk__park *park)
{
    if (park->anchor != NULL)
        (void)munmap(park->anchor, 1);
    park->anchor = NULL;
}

/* The number goes first: a child that is forked meanwhile must not close it again. */
static void
number_close(struct ftk__park *park)
{
    const int fd = *park->fd;

    *park->fd = -1;
    (void)close(fd);
}

static bool
descriptor_close(struct ftk__park *park)
{
    struct stat about;

    if (park->stays || fstat(*park->fd, &about) != 0 || about.st_nlink == 0)
        return false;
    if (geteuid() != park->opener && geteuid() != about.st_uid) /* rule 9 */
        return false;
    if (park->file != NULL)
        return ftk__lockable_park(park->file, &park->anchor);
    number_close(park);
    return true;
}

/* Rule 1.  The list's mutex is held, and the file has a descriptor. */
static bool
park_try(struct ftk__park *park)
{
    uint32_t none = 0;
    bool parked = false;

    if (!ftk_mutex_try_lock(&park->mutex))
        return false;
    if (atomic_compare_exchange_strong(&park->users, &none, PARKED)) {
        parked = descriptor_close(park);
        park->parked_ns = ftk_clock_coarse_ns();
        if (parked) {
            chain_remove(&list.open, park);
            chain_append(&list.parked, park);
        } else {
            atomic_fetch_and(&park->users, ~PARKED);
        }
    }
    ftk_mutex_unlock(&park->mutex);
    return parked;
}

/* Returns false if no file can be parked now. */
static bool
oldest_park(bool spares_hot)
{
    struct ftk__park *park;

    ftk_mutex_lock(&list.mutex);
    park = list.open.first;
    while (park != NULL && ((spares_hot && park->hot) || !park_try(park)))
        park = park->next;
    ftk_mutex_unlock(&list.mutex);
    return park != NULL;
}

/* Rule 5, before another file gets a descriptor. */
static void
burst_limit(void)
{
    while (atomic_load(&list.scarce) && atomic_load(&list.count) >= kept + BURST &&
           oldest_park(true))
        continue;
}

/* Rule 7.  If the count has not grown, this file was refused or has traded with another. */
static void
refill(struct ftk__park *park)
{
    const unsigned before = atomic_load(&list.count);
    const ftk_status rc = ftk__park_enter(park);

    if (rc == FTK_OK)
        ftk__park_leave(park);
    ftk_mutex_lock(&list.mutex);
    park->refused = rc == FTK_IO;
    refill_at(atomic_load(&list.count) > before ? ftk_clock_ns() : ftk_job_next_tick(IDLE_NS));
    ftk_mutex_unlock(&list.mutex);
}

static uint64_t
job_run(void *context)
{
    struct ftk__park *park = context;
    bool again;

    if (atomic_load(&list.count) < kept)
        refill(park);
    ftk_mutex_lock(&list.mutex);
    scarcity_review();
    again = atomic_load(&list.scarce) && atomic_load(&list.count) > kept &&
            !(atomic_load(&park->users) & PARKED) &&
            (atomic_exchange(&park->used, false) || !park_try(park));
    ftk_mutex_unlock(&list.mutex);
    return again ? ftk_job_next_tick(IDLE_NS) : 0;
}

/* ---- opening again ---- */

static int
parent_fd(const struct ftk__park *park)
{
    return ((const struct native_dir *)park->parent)->fd;
}

static bool
is_same(const struct ftk__park *park, const struct stat *about)
{
    return about->st_dev == park->identity.device && about->st_ino == park->identity.inode;
}

static bool
has_name(const struct ftk__park *park, const char *name, int flags)
{
    struct stat about;

    return fstatat(parent_fd(park), name, &about, flags) == 0 && is_same(park, &about);
}

static const char *
first_name(const struct ftk__park *park)
{
    const char *slash = strrchr(park->path, '/');

    return slash != NULL && !park->is_absolute ? slash + 1 : park->path;
}

static void
reopen_undo(struct ftk__park *park)
{
    if (park->file != NULL)
        ftk__lockable_end(park->file);
    number_close(park);
}

/* Rule 2.  This and the next two return 0 or an errno. */
static int
name_open(struct ftk__park *park, const char *name)
{
    const int flags = park->file == NULL      ? O_RDONLY | O_DIRECTORY
                      : park->file->read_only ? O_RDONLY | O_NONBLOCK
                                              : O_RDWR | O_NONBLOCK;
    struct stat about;

    if (park->lockable)
        ftk__lockable_open(park->file, park->parent, name, flags);
    else
        *park->fd = ftk__open_at(park->parent, name, flags);
    if (*park->fd < 0)
        return errno;
    if (fstat(*park->fd, &about) == 0 && is_same(park, &about))
        return 0;
    reopen_undo(park);
    return ENOENT;
}

static int
renamed_open(struct ftk__park *park)
{
    const int fd = ftk__open_at(park->parent, ".", O_RDONLY | O_DIRECTORY);
    DIR *stream = fd >= 0 ? fdopendir(fd) : NULL;
    const struct dirent *entry;
    int err = stream != NULL ? ENOENT : errno;

    if (stream == NULL) {
        if (fd >= 0)
            (void)close(fd);
        return err;
    }
    while (err == ENOENT && (entry = readdir(stream)) != NULL)
        if (has_name(park, entry->d_name, 0))
            err = name_open(park, entry->d_name);
    closedir(stream);
    return err;
}

/* A failed write of the log stops a database, so shortages and other processes' leases get time. */
static int
descriptor_open(struct ftk__park *park)
{
    int err = 0;

    for (unsigned i = 0; i < SHORTAGE_TRIES; i++) {
        err = name_open(park, first_name(park));
        if (err == ENOENT || err == ENOTDIR || err == EISDIR)
            err = renamed_open(park);
        if (err != EMFILE && err != ENFILE && err != ENOMEM && err != EWOULDBLOCK)
            break;
        if (err == EWOULDBLOCK || !oldest_park(false))
            ftk_clock_sleep_ns(SHORTAGE_PAUSE_NS);
    }
    return err;
}

/* The file's mutex is held. */
static ftk_status
unpark(struct ftk__park *park)
{
    struct ftk__park *parent = ((const struct native_dir *)park->parent)->park;
    ftk_status rc = ftk__park_enter(parent);
    int err;

    if (rc != FTK_OK)
        return rc;
    err = descriptor_open(park);
    ftk__park_leave(parent);
    if (err == EMFILE || err == ENFILE)
        return ftk__open_failed(NULL, park->path, err);
    if (err != 0)
        return FTK_FAIL_OS(FTK_IO, err, "%s was closed while idle, and cannot be opened again: %s",
                           park->path,
                           err == ENOENT ? "it was removed or moved" : ftk__errno_text(err));
    for (uint32_t i = 0; i < park->mark_count && rc == FTK_OK; i++)
        rc = ftk__native_mark(&park->file->base, park->marks[i], true);
    if (rc != FTK_OK) {
        reopen_undo(park);
        return rc;
    }
    if (!park->locked) /* rules 3 and 4 */
        anchor_drop(park);
    burst_limit();
    list_add(park, ftk_clock_coarse_ns() - park->parked_ns < IDLE_NS);
    return FTK_OK;
}

/* ---- uses ---- */

ftk_status
ftk__park_enter(struct ftk__park *park)
{
    ftk_status rc = FTK_OK;

    if (park == NULL)
        return rc;
    atomic_store_explicit(&park->used, true, memory_order_relaxed);
    if (FTK_LIKELY(!(atomic_fetch_add(&park->users, 1) & PARKED)) || park->forks != ftk_forks())
        return rc;
    ftk_mutex_lock(&park->mutex);
    if (atomic_load(&park->users) & PARKED)
        rc = unpark(park);
    ftk_mutex_unlock(&park->mutex);
    if (rc != FTK_OK)
        ftk__park_leave(park);
    return rc;
}

bool
ftk__park_touch(struct ftk__park *park)
{
    if (park != NULL)
        atomic_store_explicit(&park->used, true, memory_order_relaxed);
    return park == NULL || (atomic_load(&park->users) & PARKED) == 0;
}

void
ftk__park_leave(struct ftk__park *park)
{
    if (park != NULL) {
        const uint32_t before = atomic_fetch_sub(&park->users, 1);

        FTK_ASSERT((before & ~PARKED) > 0);
    }
}

void
ftk__park_locked(struct ftk__park *park)
{
    if (park == NULL)
        return;
    ftk_mutex_lock(&park->mutex);
    park->locked = true;
    park->stays |= park->mark_count > 0;
    ftk_mutex_unlock(&park->mutex);
}

void
ftk__park_unlock_begin(struct ftk__park *park)
{
    if (park != NULL)
        ftk_mutex_lock(&park->mutex);
}

/* A parked file is left without an anchor, so it must have no mark and no unsynced write. */
void
ftk__park_unlock_end(struct ftk__park *park)
{
    if (park == NULL)
        return;
    FTK_ASSERT(park->mark_count == 0 || park->stays);
    park->locked = false;
    anchor_drop(park);
    ftk_mutex_unlock(&park->mutex);
}

void
ftk__park_marked(struct ftk__park *park, uint64_t number, bool set)
{
    uint32_t i = 0;

    if (park == NULL)
        return;
    ftk_mutex_lock(&park->mutex);
    while (i < park->mark_count && park->marks[i] != number)
        i++;
    park->stays |= park->locked || (set && i == MARKS_MAX);
    if (!set && i < park->mark_count)
        park->marks[i] = park->marks[--park->mark_count];
    else if (set && i == park->mark_count && i < MARKS_MAX)
        park->marks[park->mark_count++] = number;
    ftk_mutex_unlock(&park->mutex);
}

/* ---- begin and end ---- */

/* On others, such as OverlayFS, a mapping does not keep the description that has the locks. */
static bool
mapping_keeps_locks(int fd)
{
    static const uint32_t magics[] = {
        0xef53,     /* ext2, ext3, ext4 */
        0x58465342, /* XFS */
        0x9123683e, /* Btrfs */
        0x01021994, /* tmpfs */
        0x2fc12fc1, /* ZFS */
        0xf2f52010, /* F2FS */
    };
    struct statfs about;

    if (fstatfs(fd, &about) != 0)
        return false;
    for (size_t i = 0; i < sizeof(magics) / sizeof(magics[0]); i++)
        if ((uint32_t)about.f_type == magics[i])
            return true;
    return false;
}

/* After a shortage it returns NULL, and the file simply keeps its descriptor. */
static struct ftk__park *
park_new(const struct ftk__park *model)
{
    const struct ftk_error before = *ftk_error_last();
    struct ftk__park *park = NULL;

    if (FTK_NEW(&park) != FTK_OK) {
        ftk_error_set(&before);
        return NULL;
    }
    *park = *model;
    ftk_job_open_stopped(&park->job, "kiln-park", FTK_JOB_PERIODIC, job_run, park);
    ftk_job_resume(&park->job);
    park->forks = ftk_forks();
    park->opener = geteuid();
    atomic_init(&park->used, true);
    ftk_mutex_init(&park->mutex);
    burst_limit();
    list_add(park, false);
    return park;
}

static void
file_parking_allow(struct ftk_file *base, const struct ftk_dir *dir, bool is_absolute)
{
    struct native_file *file = ftk__native_file(base);

    if (base->disk != ftk_disk_native() || file->park != NULL || base->direct ||
        !mapping_keeps_locks(file->fd))
        return;
    FTK_ASSERT(dir->disk == base->disk && !file->holds_lease);
    file->is_local = true; /* so ftk_file_refresh needs no descriptor */
    file->park = park_new(&(struct ftk__park){.file = file,
                                              .fd = &file->fd,
                                              .parent = dir,
                                              .path = base->path,
                                              .is_absolute = is_absolute,
                                              .identity = base->identity,
                                              .lockable = file->lockable});
}

void
ftk_file_allow_parking(struct ftk_file *file, const struct ftk_dir *dir)
{
    file_parking_allow(file, dir, false);
}

void
ftk_file_allow_parking_by_path(struct ftk_file *file, const struct ftk_dir *dir)
{
    const struct ftk__park model = {.parent = dir, .identity = file->identity};

    FTK_ASSERT(file->path[0] == '/');
    if (has_name(&model, file->path, AT_SYMLINK_NOFOLLOW))
        file_parking_allow(file, dir, true);
}

void
ftk_dir_allow_parking(struct ftk_dir *base, const struct ftk_dir *parent)
{
    struct native_dir *dir = ftk__native_dir(base);
    struct ftk__park model = {.parent = parent, .path = base->path};
    struct stat about;

    if (base->disk != ftk_disk_native() || !mapping_keeps_locks(dir->fd))
        return;
    FTK_ASSERT(!dir->parks_files);
    dir->parks_files = true;
    if (parent == NULL || fstat(dir->fd, &about) != 0)
        return;
    model.fd = &dir->fd;
    model.identity = (struct ftk_identity){.device = about.st_dev, .inode = about.st_ino};
    if (has_name(&model, first_name(&model), AT_SYMLINK_NOFOLLOW)) /* a link's target may move */
        dir->park = park_new(&model);
}

void
ftk__park_end(struct ftk__park *park)
{
    if (park != NULL && park->forks == ftk_forks()) {
        ftk_job_stop(&park->job);
        ftk_mutex_lock(&list.mutex);
        FTK_ASSERT((atomic_load(&park->users) & ~PARKED) == 0);
        chain_remove(atomic_load(&park->users) & PARKED ? &list.parked : &list.open, park);
        scarcity_review();
        refill_at(ftk_job_next_tick(IDLE_NS));
        ftk_mutex_unlock(&list.mutex);
        ftk_job_close(&park->job); /* not before: refill_at wakes any job in the list */
        anchor_drop(park);
        ftk_mutex_release(&park->mutex);
    }
    ftk_free(park);
}
