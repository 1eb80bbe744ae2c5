/* SPDX-License-Identifier: Apache-2.0 */
/* sql/attach/sql_descriptors.c -- see sql/attach/sql_descriptors.h. */
#include "sql/attach/sql_descriptors.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "sql/sql_assert.h"

struct sql_mapping {
    struct sql_mapping *next;
    off_t offset;   /* that was asked for */
    size_t skipped; /* from the start of its page to that offset */
    size_t size;    /* with those bytes */
    char *start;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct sql_descriptor *descriptors;

/* ---- locks ----------------------------------------------------------------------------------- */

int
sql_descriptor_lock(const struct sql_descriptor *descriptor, int type, off_t offset, off_t size)
{
    struct flock lock = {.l_type = (short)type, .l_start = offset, .l_len = size};

    if (fcntl(descriptor->fd, F_OFD_SETLK, &lock) == 0)
        return 0;
    return errno == EACCES || errno == EINTR ? EAGAIN : errno;
}

int
sql_descriptor_other_lock(const struct sql_descriptor *descriptor, off_t offset, off_t size)
{
    struct flock lock = {.l_type = F_WRLCK, .l_start = offset, .l_len = size};

    return fcntl(descriptor->fd, F_OFD_GETLK, &lock) == 0 ? lock.l_type : -1;
}

/* ---- forks ----------------------------------------------------------------------------------- */

static void
mutex_take(void)
{
    pthread_mutex_lock(&mutex);
}

static void
mutex_release(void)
{
    pthread_mutex_unlock(&mutex);
}

/* Invariant 3.  The child has no POSIX lock yet, and its SQLite may still read the mappings. */
static void
child_detach(void)
{
    for (struct sql_descriptor *at = descriptors; at != NULL; at = at->next) {
        for (const struct sql_mapping *it = at->mappings; it != NULL; it = it->next)
            /* NOLINTNEXTLINE(bugprone-unused-return-value): a fork handler cannot report it */
            (void)mmap(it->start, it->size, PROT_READ | PROT_WRITE,
                       MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (at->fd >= 0)
            close(at->fd);
        at->fd = -1;
    }
    mutex_release();
}

static void
forks_watch(void)
{
    (void)pthread_atfork(mutex_take, mutex_release, child_detach);
}

/* ---- opening --------------------------------------------------------------------------------- */

bool
sql_descriptor_is_at(const struct sql_descriptor *descriptor, const char *path)
{
    struct stat named;

    return stat(path, &named) == 0 && named.st_dev == descriptor->opened.st_dev &&
           named.st_ino == descriptor->opened.st_ino;
}

static struct sql_descriptor *
parked_find(const char *path)
{
    for (struct sql_descriptor *at = descriptors; at != NULL; at = at->next) {
        if (!at->is_parked || at->fd < 0 || !sql_descriptor_is_at(at, path))
            continue;
        if (at->is_writable || faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) != 0)
            return at;
    }
    return NULL;
}

/* A file that got the number of a closed standard stream would receive the program's output. */
static void
standard_streams_fill(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0)
            (void)open("/dev/null", O_RDONLY);
}

static struct sql_descriptor *
descriptor_add(const char *path, mode_t mode)
{
    const int flags = O_CLOEXEC | O_NOFOLLOW;
    struct sql_descriptor *descriptor = calloc(1, sizeof(*descriptor));

    if (descriptor == NULL)
        return NULL;
    standard_streams_fill();
    descriptor->fd = open(path, flags | O_RDWR | (mode != 0 ? O_CREAT : 0), mode);
    descriptor->is_writable = descriptor->fd >= 0;
    if (descriptor->fd < 0 && errno != EISDIR)
        descriptor->fd = open(path, flags | O_RDONLY);
    if (descriptor->fd < 0) {
        free(descriptor);
        return NULL;
    }
    descriptor->next = descriptors;
    descriptors = descriptor;
    descriptor->is_parked = fstat(descriptor->fd, &descriptor->opened) != 0;
    return descriptor->is_parked ? NULL : descriptor;
}

struct sql_descriptor *
sql_descriptor_open(const char *path, mode_t mode)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, forks_watch);
    mutex_take();
    struct sql_descriptor *descriptor = parked_find(path);

    if (descriptor != NULL)
        descriptor->is_parked = false;
    else
        descriptor = descriptor_add(path, mode);
    mutex_release();
    return descriptor;
}

/* ---- mapping --------------------------------------------------------------------------------- */

static struct sql_mapping *
mapping_add(struct sql_descriptor *descriptor, off_t offset, size_t size)
{
    const size_t skipped = (size_t)(offset % sysconf(_SC_PAGESIZE));
    struct sql_mapping *mapping = malloc(sizeof(*mapping));

    if (mapping == NULL)
        return NULL;
    *mapping = (struct sql_mapping){descriptor->mappings, offset, skipped, skipped + size, NULL};
    mapping->start = mmap(NULL, mapping->size, PROT_READ | (descriptor->is_writable * PROT_WRITE),
                          MAP_SHARED, descriptor->fd, offset - (off_t)skipped);
    if (mapping->start == MAP_FAILED) {
        free(mapping);
        return NULL;
    }
    descriptor->mappings = mapping;
    return mapping;
}

void *
sql_descriptor_map(struct sql_descriptor *descriptor, off_t offset, size_t size)
{
    mutex_take();
    struct sql_mapping *mapping = descriptor->mappings;

    while (mapping != NULL && mapping->offset != offset)
        mapping = mapping->next;
    if (mapping == NULL)
        mapping = mapping_add(descriptor, offset, size);
    mutex_release();
    SQL_ASSERT(mapping == NULL || mapping->size == mapping->skipped + size);
    return mapping != NULL ? mapping->start + mapping->skipped : NULL;
}

/* ---- closing --------------------------------------------------------------------------------- */

/* Invariant 2.  A lock on the whole file proves that there is no other, and admits none until the
 * close ends it.  A file that the process cannot write allows only a check. */
static bool
close_try(const struct sql_descriptor *descriptor)
{
    SQL_ASSERT(descriptor->is_parked && descriptor->mappings == NULL);
    if (descriptor->fd < 0)
        return true;
    const bool is_unused = descriptor->is_writable
                               ? sql_descriptor_lock(descriptor, F_WRLCK, 0, 0) == 0
                               : sql_descriptor_other_lock(descriptor, 0, 0) == F_UNLCK;

    if (is_unused)
        close(descriptor->fd);
    return is_unused;
}

void
sql_descriptor_release(struct sql_descriptor *descriptor)
{
    if (descriptor == NULL)
        return;
    mutex_take();
    SQL_ASSERT(!descriptor->is_parked);
    while (descriptor->mappings != NULL) {
        struct sql_mapping *mapping = descriptor->mappings;

        descriptor->mappings = mapping->next;
        munmap(mapping->start, mapping->size);
        free(mapping);
    }
    (void)sql_descriptor_lock(descriptor, F_UNLCK, 0, 0);
    descriptor->is_parked = true;
    for (struct sql_descriptor **link = &descriptors, *at; (at = *link) != NULL;) {
        if (at->is_parked && close_try(at)) {
            *link = at->next;
            free(at);
        } else {
            link = &at->next;
        }
    }
    mutex_release();
}
