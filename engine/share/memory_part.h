/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/share/memory_part.h -- processes that share a database divide the default cache limit.
 *
 * A process is *large* while it has the default limit and uses over 1/64 of it.  A large process
 * sets a random mark on the file "lock", and a second one while it is the owner.  It counts the
 * marks of the others, and takes the part of the limit that its own marks have of all.  So an idle
 * process costs the others nothing, and an owner gets twice as much as a guest.
 *
 * A process with several shared databases takes the smallest of its parts.
 */
#ifndef ENGINE_MEMORY_PART_H
#define ENGINE_MEMORY_PART_H

#include "ftk/disk.h"

/* Of one handle; all zero at first.  One thread at a time uses it. */
struct memory_part {
    struct memory_part *next; /* of the process */
    uint64_t bytes;           /* 0: it is not in that list */
    uint32_t marks;           /* that it has set */
    uint64_t counted_ns, counted_used_bytes;
};

/* Call this regularly.  It makes no system call unless the process is large, or has just been. */
void memory_part_review(struct memory_part *part, struct ftk_file *lock, bool is_owner);
/* Before the handle is freed.  Its marks go with its open of the file. */
void memory_part_end(struct memory_part *part);

#endif
