/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_memory.c -- a disk in the memory of this process.
 *
 * 1. The disk's mutex guards names, sizes and marks.  Bytes are copied without it: a file's region
 *    never moves, and stays until the file has neither a name nor an open.
 * 2. Behind a file's size its region is zero.
 * 3. As with a device, bytes may change while they are copied, and then arrive mixed: a dead page
 *    begins its next life under a write, a backup reads the holes between its pages.
 */
#include "ftk/disk_memory.h"

#include <string.h>
#include <unistd.h>

#include "ftk/disk_internal.h"
#include "ftk/mem.h"
#include "ftk/mem_limit.h"
#include "ftk/thread.h"

enum { NAME_BYTES = 64 };

struct memory_node {
    struct memory_node *next;
    char name[NAME_BYTES]; /* "": it was removed */
    uint64_t number, size;
    uint32_t opens;
    uint8_t *bytes;
};

struct memory_file {
    struct ftk_file base;
    struct memory_node *node;
    bool read_only;
};

struct memory_mark {
    struct memory_mark *next;
    const struct memory_file *file;
    uint64_t number;
};

struct memory_disk {
    struct ftk_disk base;
    struct ftk_mutex mutex;
    uint64_t capacity, used, numbers;
    size_t page_bytes; /* of the system */
    struct memory_node *nodes;
    struct memory_mark *marks;
};

static struct memory_disk *
disk_lock(struct ftk_disk *base)
{
    struct memory_disk *disk = (struct memory_disk *)base;

    ftk_mutex_lock(&disk->mutex);
    return disk;
}

static ftk_status
disk_unlock(struct memory_disk *disk, ftk_status rc)
{
    ftk_mutex_unlock(&disk->mutex);
    return rc;
}

static struct memory_node *
node_of(struct ftk_file *file)
{
    return ((struct memory_file *)file)->node;
}

/* ---- names ----------------------------------------------------------------------------------- */

static ftk_status
node_find(const struct memory_disk *disk, const char *name, struct memory_node **node_out)
{
    for (*node_out = disk->nodes; *node_out != NULL; *node_out = (*node_out)->next)
        if (*name != 0 && strcmp((*node_out)->name, name) == 0)
            return FTK_OK;
    return FTK_FAIL(FTK_NOTFOUND, "in-memory file %s does not exist", name);
}

static ftk_status
name_check(const struct memory_disk *disk, const char *name)
{
    struct memory_node *node;

    if (*name == 0 || strlen(name) >= NAME_BYTES || strchr(name, '/') != NULL)
        return FTK_FAIL(FTK_INVALID, "invalid name for an in-memory file: \"%s\"", name);
    if (node_find(disk, name, &node) == FTK_OK)
        return FTK_FAIL(FTK_EXISTS, "in-memory file %s already exists", name);
    return FTK_OK;
}

static ftk_status
node_make(struct memory_disk *disk, const char *name, struct memory_node **node_out)
{
    struct memory_node *node = NULL;
    ftk_status rc;

    FTK_TRY(name_check(disk, name));
    FTK_TRY(FTK_NEW(&node));
    FTK_TRY(ftk_region_reserve(disk->capacity, (void **)&node->bytes));
    memcpy(node->name, name, strlen(name));
    node->number = ++disk->numbers;
    node->next = disk->nodes;
    *node_out = disk->nodes = node;
    node = NULL;
out:
    ftk_free(node);
    return rc;
}

static void
node_collect(struct memory_disk *disk, struct memory_node *node)
{
    struct memory_node **link = &disk->nodes;

    if (node->name[0] != 0 || node->opens > 0)
        return;
    while (*link != node)
        link = &(*link)->next;
    *link = node->next;
    disk->used -= node->size;
    ftk_region_release(node->bytes, disk->capacity);
    ftk_free(node);
}

static struct ftk_identity
node_identity(const struct memory_disk *disk, const struct memory_node *node)
{
    return (struct ftk_identity){.device = (uintptr_t)disk, .inode = node->number, .names = 1};
}

static ftk_status
memory_identify(struct ftk_disk *base, const struct ftk_dir *dir, const char *path,
                struct ftk_identity *identity_out)
{
    struct memory_disk *disk = disk_lock(base);
    struct memory_node *node;
    ftk_status rc = node_find(disk, path, &node);

    (void)dir;
    if (rc == FTK_OK)
        *identity_out = node_identity(disk, node);
    return disk_unlock(disk, rc);
}

static ftk_status
memory_rename(struct ftk_disk *base, const struct ftk_dir *dir, const char *from, const char *to)
{
    struct memory_disk *disk = disk_lock(base);
    struct memory_node *node;
    ftk_status rc;

    (void)dir;
    FTK_TRY(node_find(disk, from, &node));
    FTK_TRY(name_check(disk, to));
    memcpy(node->name, to, strlen(to) + 1);
out:
    return disk_unlock(disk, rc);
}

static ftk_status
memory_remove(struct ftk_disk *base, const struct ftk_dir *dir, const char *path)
{
    struct memory_disk *disk = disk_lock(base);
    struct memory_node *node;
    ftk_status rc = node_find(disk, path, &node);

    (void)dir;
    if (rc == FTK_OK) {
        node->name[0] = 0;
        node_collect(disk, node);
    }
    return disk_unlock(disk, rc);
}

/* ---- the directory --------------------------------------------------------------------------- */

static ftk_status
memory_mkdir(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path)
{
    (void)disk;
    (void)dir;
    return FTK_FAIL(FTK_EXISTS, "cannot create %s: an in-memory database has only one directory",
                    path);
}

static ftk_status
memory_dir_open(struct ftk_disk *disk, const struct ftk_dir *parent, const char *path,
                struct ftk_dir **dir_out)
{
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    *dir_out = NULL;
    FTK_TRY(FTK_NEW(&dir));
    FTK_TRY(ftk__path_shown(parent, path, &dir->path));
    dir->disk = disk;
    *dir_out = dir;
    dir = NULL;
out:
    ftk_free(dir);
    return rc;
}

static void
memory_dir_close(struct ftk_dir *dir)
{
    ftk_free(dir->path);
    ftk_free(dir);
}

static ftk_status
memory_dir_sync(struct ftk_dir *dir)
{
    (void)dir;
    return FTK_OK;
}

/* The newest file that has a name and a number below *number_inout; false: there is none. */
static bool
name_before(struct ftk_disk *base, uint64_t *number_inout, char name[NAME_BYTES])
{
    struct memory_disk *disk = disk_lock(base);
    const struct memory_node *node = disk->nodes;

    while (node != NULL && (node->name[0] == 0 || node->number >= *number_inout))
        node = node->next;
    if (node != NULL) {
        *number_inout = node->number;
        memcpy(name, node->name, NAME_BYTES);
    }
    (void)disk_unlock(disk, FTK_OK);
    return node != NULL;
}

static ftk_status
memory_dir_list(struct ftk_dir *dir, ftk_status (*each)(void *context, const char *name),
                void *context)
{
    uint64_t number = UINT64_MAX;
    char name[NAME_BYTES];
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && name_before(dir->disk, &number, name))
        rc = each(context, name);
    return rc;
}

static ftk_status
memory_dir_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out)
{
    struct memory_disk *disk = disk_lock(dir->disk);

    *free_out = disk->capacity - disk->used;
    *total_out = disk->capacity;
    return disk_unlock(disk, FTK_OK);
}

static ftk_status
memory_dir_locate(struct ftk_dir *dir, char **path_out)
{
    *path_out = NULL;
    return FTK_FAIL(FTK_UNSUPPORTED, "%s is in memory and has no path", dir->path);
}

static ftk_status
memory_dir_holds(struct ftk_dir *dir, const char *path, bool *holds_out)
{
    *holds_out = false;
    return FTK_FAIL(FTK_NOTFOUND, "%s is in memory and has no directory %s", dir->path, path);
}

/* ---- files ----------------------------------------------------------------------------------- */

static ftk_status
memory_open(struct ftk_disk *base, const struct ftk_dir *dir, const char *path, unsigned flags,
            struct ftk_file **file_out)
{
    struct memory_disk *disk = disk_lock(base);
    struct memory_file *file = NULL;
    ftk_status rc;

    *file_out = NULL;
    FTK_TRY(FTK_NEW(&file));
    FTK_TRY(ftk__path_shown(dir, path, &file->base.path));
    rc = node_find(disk, path, &file->node);
    if ((flags & FTK_OPEN_CREATE) && (rc == FTK_NOTFOUND || (flags & FTK_OPEN_EXCLUSIVE)))
        rc = node_make(disk, path, &file->node);
    if (rc != FTK_OK)
        goto out;
    file->node->opens++;
    file->read_only = (flags & FTK_OPEN_READ_ONLY) != 0;
    file->base.disk = base;
    file->base.identity = node_identity(disk, file->node);
    file->base.io_align = file->base.mem_align = 1;
    *file_out = &file->base;
    file = NULL;
out:
    if (file != NULL)
        ftk_free(file->base.path);
    ftk_free(file);
    return disk_unlock(disk, rc);
}

static void
marks_clear(struct memory_disk *disk, const struct ftk_file *file, uint64_t low, uint64_t high)
{
    for (struct memory_mark **link = &disk->marks, *mark; (mark = *link) != NULL;) {
        if (&mark->file->base != file || mark->number < low || mark->number > high) {
            link = &mark->next;
            continue;
        }
        *link = mark->next;
        ftk_free(mark);
    }
}

static void
memory_close(struct ftk_file *file)
{
    struct memory_disk *disk = disk_lock(file->disk);

    marks_clear(disk, file, 0, UINT64_MAX);
    node_of(file)->opens--;
    node_collect(disk, node_of(file));
    (void)disk_unlock(disk, FTK_OK);
    ftk_free(file->path);
    ftk_free(file);
}

static ftk_status
memory_size(struct ftk_file *file, uint64_t *size_out)
{
    struct memory_disk *disk = disk_lock(file->disk);

    *size_out = node_of(file)->size;
    return disk_unlock(disk, FTK_OK);
}

/* Rule 2. */
static void
node_cut(struct memory_disk *disk, struct memory_node *node, uint64_t size)
{
    uint64_t mask = disk->page_bytes - 1;
    uint64_t whole = (size + mask) & ~mask, end = (node->size + mask) & ~mask;

    memset(node->bytes + size, 0, whole - size);
    if (whole < end)
        ftk_region_discard(node->bytes + whole, end - whole);
    disk->used -= node->size - size;
    node->size = size;
}

static ftk_status
resize(struct ftk_file *file, uint64_t size, bool may_cut)
{
    struct memory_disk *disk = disk_lock(file->disk);
    struct memory_node *node = node_of(file);
    ftk_status rc = FTK_OK;

    if (((struct memory_file *)file)->read_only) {
        rc = FTK_FAIL(FTK_READONLY, "%s is open read-only", file->path);
    } else if (size > node->size && size - node->size > disk->capacity - disk->used) {
        rc = FTK_FAIL(FTK_NOSPACE, "%s would exceed its memory limit of %llu bytes", file->path,
                      (unsigned long long)disk->capacity);
    } else if (size > node->size) {
        disk->used += size - node->size;
        node->size = size;
    } else if (size < node->size && may_cut) {
        node_cut(disk, node, size);
    }
    return disk_unlock(disk, rc);
}

static ftk_status
memory_truncate(struct ftk_file *file, uint64_t size)
{
    return resize(file, size, true);
}

static ftk_status
memory_allocate(struct ftk_file *file, uint64_t offset, uint64_t size)
{
    return resize(file, size > UINT64_MAX - offset ? UINT64_MAX : offset + size, false);
}

#ifdef __SANITIZE_THREAD__
void AnnotateIgnoreReadsBegin(const char *file, int line); /* of writes, too */
void AnnotateIgnoreReadsEnd(const char *file, int line);
#endif

/* Rule 3.  The thread sanitizer does not see what a device does, and is not shown this. */
static void
device_copy(void *to, const void *from, size_t size)
{
#ifdef __SANITIZE_THREAD__
    AnnotateIgnoreReadsBegin(__FILE__, __LINE__);
#endif
    memcpy(to, from, size);
#ifdef __SANITIZE_THREAD__
    AnnotateIgnoreReadsEnd(__FILE__, __LINE__);
#endif
}

static ftk_status
memory_read(struct ftk_file *file, void *memory, size_t size, uint64_t offset)
{
    uint64_t end;

    (void)memory_size(file, &end);
    if (offset > end || size > end - offset)
        return FTK_FAIL(FTK_IO, "read of %s at %llu: short read", file->path,
                        (unsigned long long)offset);
    device_copy(memory, node_of(file)->bytes + offset, size);
    return FTK_OK;
}

static ftk_status
memory_write(struct ftk_file *file, const void *memory, size_t size, uint64_t offset)
{
    ftk_status rc = memory_allocate(file, offset, size);

    if (rc == FTK_OK)
        device_copy(node_of(file)->bytes + offset, memory, size);
    return rc;
}

static ftk_status
memory_sync(struct ftk_file *file)
{
    (void)file;
    return FTK_OK;
}

static ftk_status
memory_lock(struct ftk_file *file, bool exclusive)
{
    (void)file;
    (void)exclusive;
    return FTK_OK;
}

static ftk_status
memory_mark(struct ftk_file *file, uint64_t number, bool set)
{
    struct memory_disk *disk = disk_lock(file->disk);
    struct memory_mark *mark;
    ftk_status rc = FTK_OK;

    if (!set) {
        marks_clear(disk, file, number, number);
        goto out;
    }
    FTK_TRY(FTK_NEW(&mark));
    *mark = (struct memory_mark){disk->marks, (struct memory_file *)file, number};
    disk->marks = mark;
out:
    return disk_unlock(disk, rc);
}

static bool
memory_is_marked(struct ftk_file *file, uint64_t low, uint64_t high)
{
    struct memory_disk *disk = disk_lock(file->disk);
    bool marked = false;

    for (const struct memory_mark *mark = disk->marks; mark != NULL; mark = mark->next)
        marked |= &mark->file->base != file && mark->file->node == node_of(file) &&
                  mark->number >= low && mark->number <= high;
    (void)disk_unlock(disk, FTK_OK);
    return marked;
}

/* ---- queues ---------------------------------------------------------------------------------- */

static ftk_status
memory_aio_open(struct ftk_disk *disk, enum ftk_aio_kind kind, unsigned depth,
                struct ftk_aio **aio_out)
{
    ftk_status rc = FTK_NEW(aio_out);

    (void)kind;
    (void)depth;
    if (rc == FTK_OK)
        **aio_out = (struct ftk_aio){.disk = disk, .name = "memory"};
    return rc;
}

static void
memory_aio_close(struct ftk_aio *aio)
{
    ftk_free(aio);
}

static void
memory_aio_submit(struct ftk_aio *aio, struct ftk_io **ios, size_t count)
{
    (void)aio;
    for (size_t i = 0; i < count; i++) {
        struct ftk_io *io = ios[i];
        uint64_t offset = io->offset;
        ftk_status rc = FTK_OK;

        for (uint32_t k = 0; k < io->part_count && rc == FTK_OK; k++) {
            const struct iovec *part = &io->parts[k];
            rc = io->op == FTK_IO_READ
                     ? memory_read(io->file, part->iov_base, part->iov_len, offset)
                     : memory_write(io->file, part->iov_base, part->iov_len, offset);
            offset += part->iov_len;
        }
        ftk__io_complete(io, rc);
    }
}

static bool
memory_aio_poll(struct ftk_aio *aio)
{
    (void)aio;
    return false;
}

/* ---- the disk -------------------------------------------------------------------------------- */

static const struct ftk_disk_ops memory_ops = {
    .dir_open = memory_dir_open,
    .dir_close = memory_dir_close,
    .dir_sync = memory_dir_sync,
    .dir_list = memory_dir_list,
    .dir_space = memory_dir_space,
    .dir_locate = memory_dir_locate,
    .dir_holds = memory_dir_holds,
    .rename = memory_rename,
    .remove = memory_remove,
    .mkdir = memory_mkdir,
    .identify = memory_identify,
    .open = memory_open,
    .close = memory_close,
    .read = memory_read,
    .write = memory_write,
    .sync = memory_sync,
    .size = memory_size,
    .truncate = memory_truncate,
    .allocate = memory_allocate,
    .lock = memory_lock,
    .mark = memory_mark,
    .is_marked = memory_is_marked,
    .aio_open = memory_aio_open,
    .aio_close = memory_aio_close,
    .aio_submit = memory_aio_submit,
    .aio_poll = memory_aio_poll,
};

ftk_status
ftk_disk_memory_open(uint64_t capacity, struct ftk_disk **disk_out)
{
    uint64_t machine = ftk_machine_bytes() != 0 ? ftk_machine_bytes() : UINT64_C(1) << 30;
    uint64_t mappable = ftk_machine_mappable_bytes() / 4; /* two files, the cache, the program */
    struct memory_disk *disk;
    ftk_status rc = FTK_NEW(&disk);

    *disk_out = NULL;
    if (rc != FTK_OK)
        return rc;
    disk->base.ops = &memory_ops;
    disk->page_bytes = (size_t)sysconf(_SC_PAGESIZE);
    if (capacity == 0)
        capacity = machine / 2 < mappable ? machine / 2 : mappable;
    if (capacity > 4 * machine) /* each file takes as much address space */
        capacity = 4 * machine;
    disk->capacity = capacity & ~(uint64_t)(disk->page_bytes - 1);
    ftk_mutex_init(&disk->mutex);
    *disk_out = &disk->base;
    return FTK_OK;
}

void
ftk_disk_memory_close(struct ftk_disk *base)
{
    struct memory_disk *disk = (struct memory_disk *)base;

    if (disk == NULL)
        return;
    while (disk->nodes != NULL) {
        FTK_ASSERT(disk->nodes->opens == 0);
        disk->nodes->name[0] = 0;
        node_collect(disk, disk->nodes);
    }
    FTK_ASSERT(disk->used == 0 && disk->marks == NULL);
    ftk_mutex_release(&disk->mutex);
    ftk_free(disk);
}
