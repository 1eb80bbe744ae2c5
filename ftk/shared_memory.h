/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/shared_memory.h -- a file in /dev/shm, for a mapping that its own directory cannot hold.
 *
 * The *memory* is /dev/shm/kiln-DIRECTORY/SECRET, with two random numbers.  They are part of its
 * *address*, which the caller stores in a file of its own directory.
 *
 * 1. Other users cannot list the memory's directory.  So the memory needs both its own permissions
 *    and the address, and is as private as a file in the caller's directory.
 * 2. Each open holds a shared flock, which its mapping keeps while the file is parked.  The last
 *    close removes the memory.  That may be another user's, so all may write the directory.  After
 *    a crash, the caller removes it by its address, or a later creation by the same user does.
 * 3. Another container has another /dev/shm.  Its process gets the memory by a *handover* from one
 *    that has it open.  Whichever of them may write the caller's directory listens at a socket.
 * 4. A handover passes an O_PATH descriptor, which grants no access.  The receiver opens it under
 *    its own permissions, and checks its identity.  So any user may connect to the socket.
 * 5. Other programs need /dev/shm too, and a container's has only 64 MiB.  A memory is created only
 *    while an eighth of that is free, and grows only while half is.  A smaller /dev/shm has the
 *    same proportions.
 */
#ifndef FTK_SHARED_MEMORY_H
#define FTK_SHARED_MEMORY_H

#include "ftk/disk.h"

struct ftk_memory_address {
    uint64_t directory, secret;
    uint64_t device, inode;
};

struct ftk_shared_memory {
    struct ftk_file *file; /* NULL: it is not open */
    struct ftk_memory_address address;
};

/* Create an empty memory with the permissions of `model`.
 * errors: FTK_NOSPACE (rule 5, or /dev/shm is missing or read-only), and those of an open. */
ftk_status ftk_shared_memory_create(struct ftk_shared_memory *memory, struct ftk_file *model);
/* Open the memory at memory->address, by its name or through another open of this process.
 * errors: FTK_NOTFOUND (it is gone, or needs a handover), and those of an open. */
ftk_status ftk_shared_memory_open(struct ftk_shared_memory *memory, bool writable);
void ftk_shared_memory_close(struct ftk_shared_memory *memory); /* also if it is not open */
/* Remove the memory at this address, if it is there and no process has it open. */
void ftk_shared_memory_remove(const struct ftk_memory_address *address);
/* Rule 5, before the caller allocates more of an open memory.  errors: FTK_NOSPACE, FTK_IO. */
ftk_status ftk_shared_memory_growth_check(const struct ftk_shared_memory *memory);

/*
 * The two sides of a handover, at the socket `name` in `dir`.  Each is one attempt, which waits for
 * the other side for some tens of milliseconds.
 *
 * errors of ftk_shared_memory_fetch: FTK_NOTFOUND (try again), and those of an open.
 * ftk_shared_memory_offer returns false if it has met no other process.
 */
ftk_status ftk_shared_memory_fetch(struct ftk_shared_memory *memory, bool writable,
                                   const struct ftk_dir *dir, const char *name);
bool ftk_shared_memory_offer(const struct ftk_shared_memory *memory, const struct ftk_dir *dir,
                             const char *name);

#endif
