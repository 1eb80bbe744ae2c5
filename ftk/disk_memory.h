/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/disk_memory.h -- a disk in the memory of this process: one directory, which every path of a
 * directory names, and a few files in it.
 *
 * A file is a region of address space, so it takes memory only where it was written.  Nothing is
 * durable, a sync does nothing, and an asynchronous I/O is complete when its submit returns.  Locks
 * are always granted, for the disk has one owner; marks work as anywhere.
 */
#ifndef FTK_DISK_MEMORY_H
#define FTK_DISK_MEMORY_H

#include "ftk/disk.h"

/* The sizes of its files come to `capacity` bytes at most (FTK_NOSPACE); 0: half of the machine's
 * memory.  errors: FTK_NOMEM. */
ftk_status ftk_disk_memory_open(uint64_t capacity, struct ftk_disk **disk_out);
/* Its files, directories and queues are closed.  NULL is fine. */
void ftk_disk_memory_close(struct ftk_disk *disk);

#endif
