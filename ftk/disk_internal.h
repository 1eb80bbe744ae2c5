/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/disk_internal.h -- what the parts of the native disk share. */
#ifndef FTK_DISK_INTERNAL_H
#define FTK_DISK_INTERNAL_H

#include <stdatomic.h>

#include "ftk/disk.h"

struct ftk_lease;
struct ftk__park;

/* Those of a model file: ftk/rights.h. */
struct ftk__rights {
    bool known;
    uint32_t uid, gid, mode;
    uint32_t acl_size;       /* 0: it has no ACL, or a longer one */
    uint8_t acl[4 + 64 * 8]; /* a version and 64 entries */
};

/* What a directory passes on to the directories and files that are opened in it. */
struct ftk__scope {
    struct ftk_lease *lease;   /* guards their changes; may be NULL */
    bool drops_caches;         /* another lock domain has written them */
    struct ftk__rights rights; /* for those that are created */
    uint32_t withheld;         /* likewise: ftk_dir_withhold */
};

struct native_file {
    struct ftk_file base;
    int fd;
    bool read_only;
    unsigned forks;                    /* ftk_forks() when it was opened */
    bool lockable;                     /* in the list of disk_lock.c, guarded by its mutex */
    struct native_file *lockable_next; /* likewise */
    struct ftk_lease *lease;           /* a counted use; may be NULL */
    bool among_marks;                  /* rule 7 of disk_lock.c applies to its lock */
    bool holds_lease;                  /* its close ends the lease */
    bool is_local;                     /* ftk_file_refresh has found that it needs none */
    _Atomic bool cached;               /* although base.direct is set: ftk/kernel_cache.h */
    struct ftk__park *park;            /* NULL: `fd` is always valid (ftk/park.h) */
};

struct native_dir {
    struct ftk_dir base;
    int fd;
    unsigned forks;          /* ftk_forks() when it was opened */
    struct ftk__scope scope; /* with a counted use of its lease */
    /* The writer of another lock domain that ftk_lease_check has found, and its last answer. */
    enum { FTK__HOLDER_NONE, FTK__HOLDER_UNASKED, FTK__HOLDER_SILENT } holder;
    uint64_t holder_answer;
    struct ftk__park *park; /* as in a file */
    bool parks_files;
    bool borrows_fd; /* ftk/dir_alias.h */
};

static inline struct native_dir *
ftk__native_dir(struct ftk_dir *dir)
{
    return (struct native_dir *)dir;
}

static inline struct native_file *
ftk__native_file(struct ftk_file *file)
{
    return (struct native_file *)file;
}

/* Its reads are tried in the kernel's cache first, which ftk__cached_read does without waiting. */
static inline bool
ftk__reads_cached(struct ftk_file *file)
{
    return file->direct ? atomic_load(&ftk__native_file(file)->cached)
                        : ftk__native_file(file)->read_only;
}

ssize_t ftk__cached_read(struct ftk_file *file, const struct iovec *parts, int count,
                         uint64_t offset);
bool ftk__fd_is_local(int fd); /* lease_file.c */

/* Text of an errno, in one of a few buffers of the thread. */
const char *ftk__errno_text(int err);

/* The parts of a ftk_io's `backend` words behind the iocb. */
#define FTK__IO_LINK 9 /* next I/O of a queue */

/*
 * May this transfer go to the file as it is?  errors: FTK_INVALID (misaligned on a direct file),
 * FTK_READONLY, FTK_TOOBIG, and FTK_IO from an armed fault point.
 */
ftk_status ftk__transfer_check(struct ftk_file *file, enum ftk_io_op op, const void *memory,
                               size_t size, uint64_t offset);

/* The rest of a transfer of which `done` bytes are through; blocks. */
ftk_status ftk__transfer_finish(struct ftk_file *file, enum ftk_io_op op, void *memory, size_t size,
                                uint64_t offset, size_t done);

ftk_status ftk__transfer_failed(struct ftk_file *file, enum ftk_io_op op, size_t size,
                                uint64_t offset, int err);

/* The same two for all parts of an I/O. */
ftk_status ftk__io_check(const struct ftk_io *io);
ftk_status ftk__io_finish(const struct ftk_io *io, size_t done);

/* Set io's result from a status just born in this thread, and run its callback. */
void ftk__io_complete(struct ftk_io *io, ftk_status status);

/* A file that was opened before the process forked is not the child's to change: FTK_STATE. */
ftk_status ftk__change_check(const struct ftk_file *file, const char *operation);

/*
 * What a program prints after it has closed its standard descriptors must not land in a file of
 * ours.  So before a descriptor is made, each standard one that is closed becomes /dev/null, open
 * for reading: a write to it still fails with EBADF, and no file gets its number, not even for the
 * moment in which another thread prints.
 */
void ftk__fill_standard(void);
/*
 * A descriptor just made, moved above the standard ones all the same: they may have been closed a
 * moment ago, or there is no /dev/null.  Every descriptor of kiln comes through here.  -1 with
 * errno, also when it is -1 already.
 */
int ftk__fd_above(int fd);
/* openat(2), again after EINTR, close-on-exec, above the standard ones.  -1 with errno. */
int ftk__open_at(const struct ftk_dir *dir, const char *path, int os_flags);
int ftk__open_with_mode(const struct ftk_dir *dir, const char *path, int os_flags, unsigned mode);
/* A new, private file without a name, in the directory `path`.  -1 with errno. */
int ftk__open_nameless(const struct ftk_dir *dir, const char *path);
/* What an open that failed says. */
ftk_status ftk__open_failed(const struct ftk_dir *dir, const char *path, int err);

/* disk_dirs.c */
ftk_status ftk__native_dir_open(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path,
                                struct ftk_dir **dir_out);
void ftk__native_dir_close(struct ftk_dir *dir);
ftk_status ftk__native_dir_sync(struct ftk_dir *dir);
ftk_status ftk__native_dir_sync_all(struct ftk_dir *dir);
ftk_status ftk__native_dir_list(struct ftk_dir *dir,
                                ftk_status (*each)(void *context, const char *name), void *context);
ftk_status ftk__native_dir_space(struct ftk_dir *dir, uint64_t *free_out, uint64_t *total_out);
ftk_status ftk__native_dir_locate(struct ftk_dir *dir, char **path_out);
ftk_status ftk__native_dir_holds(struct ftk_dir *dir, const char *path, bool *holds_out);
ftk_status ftk__native_dir_writable(struct ftk_disk *disk, const char *path);
ftk_status ftk__native_rename(struct ftk_disk *disk, const struct ftk_dir *dir, const char *from,
                              const char *to);
ftk_status ftk__native_remove(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path);
ftk_status ftk__mkdir(const struct ftk_dir *dir, const char *path, uint32_t withheld);
ftk_status ftk__native_mkdir(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path);
ftk_status ftk__native_is_link(const struct ftk_dir *dir, const char *path, bool *link_out);
ftk_status ftk__native_identify(struct ftk_disk *disk, const struct ftk_dir *dir, const char *path,
                                struct ftk_identity *identity_out);
/* "dir/path", or path where there is no directory or the path is absolute: for messages.  Owned. */
ftk_status ftk__path_shown(const struct ftk_dir *dir, const char *path, char **shown_out);

/* disk_lock.c: locks, and what a fork does to open files. */
ftk_status ftk__native_lock(struct ftk_file *file, bool exclusive);
int ftk__lock_shared(int fd);               /* 0, or an errno */
bool ftk__fd_is_on(int fd, uint32_t magic); /* the type of its file system */
ftk_status ftk__native_mark(struct ftk_file *file, uint64_t number, bool set);
bool ftk__native_is_marked(struct ftk_file *file, uint64_t low, uint64_t high);
/* Open it with FTK_OPEN_LOCKABLE: file->fd, or -1 and errno. */
void ftk__lockable_open(struct native_file *file, const struct ftk_dir *dir, const char *path,
                        int flags);
/* The same for any descriptor that a forked child must not keep; `make` returns it, or -1. */
void ftk__lockable_make(struct native_file *file, int (*make)(void *context), void *context);
/* Before its descriptor is closed, of any file: a lock is given back. */
void ftk__lockable_end(struct native_file *file);

/* Close its descriptor, but keep its lock and marks in a mapping.  If `*anchor_inout` is NULL, that
 * is created.  Returns false, and changes nothing, if it cannot be. */
bool ftk__lockable_park(struct native_file *file, void **anchor_inout);

/* disk_scope.c.  The caller ends the use of the scope's lease. */
void ftk__scope_find(const struct ftk_dir *dir, const char *path, struct ftk__scope *scope_out);
/* ftk__lease_guard for a change of this name. */
ftk_status ftk__name_guard(const struct ftk_dir *dir, const char *path, const char *operation);
void ftk__covers_remove(const struct ftk_lease *lease);

/* lease.c.  The first three accept NULL.  The last use frees a lease, which must have ended. */
struct ftk_lease *ftk__lease_use(struct ftk_lease *lease);
void ftk__lease_unuse(struct ftk_lease *lease);
/* May this process still write?  errors: FTK_IO. */
ftk_status ftk__lease_guard(struct ftk_lease *lease, const char *operation, const char *path);
void ftk__lease_end(struct ftk_lease *lease);
/* lease_file.c: make the kernel fetch the file's size and contents again. */
void ftk__caches_drop(int fd);

/* disk_rights.c.  The first two are only for what this process has just created. */
void ftk__rights_give(int fd, const struct ftk__rights *model);
void ftk__rights_give_dir(const struct ftk_dir *dir, const char *path,
                          const struct ftk__rights *model);
/* The group's bits of a mode that gives a new name in this directory no more than `model` has. */
uint32_t ftk__rights_group_mode(int dir_fd, struct ftk_file *model);
/* The group's bits of this mode of the path.  With an ACL, they are those of the group's entry. */
uint32_t ftk__rights_own_group_mode(const char *path, uint32_t mode);
void ftk__native_rights_take(struct ftk_file *file, struct ftk_file *model);

/* disk_withhold.c: clear these bits of the file's mode, if this process may. */
void ftk__withhold(int descriptor, uint32_t withheld);

/* disk_align.c: switch the file to direct I/O if it can, and find its alignment. */
void ftk__direct_begin(struct native_file *file);
/* Where the kernel does not tell: the smallest power of two whose multiples are accepted as offset,
 * size and memory of a direct read; 0 when none is. */
uint32_t ftk__align_try(int fd);

/* disk_holes.c: reserve space for the bytes [from, to), or for the holes among them if they lie
 * inside the file.  Both return 0 or an errno. */
int ftk__fallocate(int fd, uint64_t from, uint64_t to);
int ftk__holes_allocate(int fd, uint64_t from, uint64_t to);

/* disk_native.c.  Where fallocate is missing: zeros from the present end to the new one.  Holes
 * inside the file stay holes. */
ftk_status ftk__allocate_by_writing(struct ftk_file *file, uint64_t size_old, uint64_t size_new);

/* disk_native.c: the operations that need a valid descriptor.  park_ops.c has the whole table. */
extern const struct ftk_disk_ops ftk__native_ops;
ftk_status ftk__native_aio_open(struct ftk_disk *disk, enum ftk_aio_kind kind, unsigned depth,
                                struct ftk_aio **aio_out);
void ftk__native_aio_close(struct ftk_aio *aio);
void ftk__native_aio_submit(struct ftk_aio *aio, struct ftk_io **ios, size_t count);
bool ftk__native_aio_poll(struct ftk_aio *aio);

/* An asynchronous backend of the native disk. */
struct native_aio_ops {
    void (*close)(struct ftk_aio *aio);
    void (*submit)(struct ftk_aio *aio, struct ftk_io **ios, size_t count);
};
struct native_aio {
    struct ftk_aio base;
    const struct native_aio_ops *ops;
};
ftk_status ftk__libaio_open(struct ftk_disk *disk, unsigned depth, bool at_once,
                            struct ftk_aio **aio_out); /* at_once: create the context now */
ftk_status ftk__aio_threads_open(struct ftk_disk *disk, unsigned depth, struct ftk_aio **aio_out);

#endif
