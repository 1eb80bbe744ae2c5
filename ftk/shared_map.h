/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/shared_map.h -- a file of the native disk that processes map, and wait on with futexes.
 *
 * An access to a mapping cannot fail with an error.  If its page needs space that is not there, the
 * kernel ends the process with SIGBUS.  So one rule holds for every file that kiln maps: **no
 * access needs space**.
 *
 * 1. A mapping is writable only if its file system overwrites in place, as ext4 and tmpfs do.
 *    Btrfs, ZFS and bcachefs copy on write.  So does XFS once `cp` has shared a file's blocks, and
 *    OverlayFS and FUSE hide what they do.  There the caller writes with system calls, or maps
 *    ftk/shared_memory.h instead.
 * 2. The caller touches only bytes that have been allocated or written.  That includes loads,
 *    because tmpfs allocates a page to show a hole.
 */
#ifndef FTK_SHARED_MAP_H
#define FTK_SHARED_MAP_H

#include <stdatomic.h>

#include "ftk/disk.h"

/*
 * Map the first `bytes` of `file`, which has this name in `dir`.  The mapping uses its own open of
 * the file.  Otherwise a forked child's copy would keep the marks of `file` after its parent died.
 * If `dir` is NULL it uses `file` itself, which must then have no marks.
 * errors: FTK_UNSUPPORTED (rule 1), FTK_NOTFOUND (the name now stands for another file), FTK_NOMEM,
 * and those of an open.
 */
ftk_status ftk_shared_map(const struct ftk_dir *dir, const char *name, struct ftk_file *file,
                          size_t bytes, bool writable, void **memory_out);
void ftk_shared_unmap(void *memory, size_t bytes); /* NULL is fine */

/* Rule 1.  The file may be on any disk. */
bool ftk_file_overwrites_in_place(struct ftk_file *file);
/* The file needs no lease, or has one that is not due for renewal (ftk/lease.h).  Unlike a write, a
 * store does not check that. */
bool ftk_file_is_leased(const struct ftk_file *file);

/* Sleep while *word is `seen`, until a wake whose mask overlaps this one.  It may return early. */
void ftk_shared_wait(_Atomic uint32_t *word, uint32_t seen, uint32_t mask, uint64_t wait_ns);
/* Change the word, and wake those waiters in all processes. */
void ftk_shared_wake(_Atomic uint32_t *word, uint32_t mask);
/* Wake the present waiters without changing the word, so a read-only mapping is enough. */
void ftk_shared_nudge(_Atomic uint32_t *word);

/* The name of the directory's network file system, or NULL if it is local.  Other hosts do not see
 * this host's mappings. */
const char *ftk_dir_network_kind(const struct ftk_dir *dir);
/* The directory is on that file system, and no mount option keeps locks from its server. */
bool ftk_dir_is_on(const struct ftk_dir *dir, const char *kind);

#endif
