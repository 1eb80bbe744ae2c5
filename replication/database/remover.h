/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/database/remover.h -- frees the space of large removed files in small steps.
 *
 * A file system frees a file's blocks when its last name and descriptor are gone.  For gigabytes
 * that stalls every sync on the disk for seconds, above all with the mount option `discard`.  So
 * the caller *holds* a file open while it removes the name, and a thread then shrinks the file.
 * Nothing is stored: after a crash, the system frees a nameless file itself.
 */
#ifndef REPLICATION_REMOVER_H
#define REPLICATION_REMOVER_H

#include "ftk/disk.h"
#include "ftk/thread.h"

enum { REMOVER_STEP_BYTES = 8 << 20 };

struct removal; /* a list of held files; NULL is the empty one */

struct remover {
    struct ftk_disk *disk;
    const char *dir;        /* on the files' file system; borrowed */
    struct ftk_mutex mutex; /* guards what follows; no lock is taken under it */
    struct ftk_cond wake;
    struct ftk_thread thread; /* started for the first file */
    struct removal *first;
    bool closes;
};

void remover_init(struct remover *remover, struct ftk_disk *disk, const char *dir);
/* Frees the remaining files at once. */
void remover_release(struct remover *remover);

/* Add the file to *held_inout, unless it is small, a symbolic link, or has another name.  After any
 * error the file is just not held. */
void remover_hold(const struct ftk_dir *dir, const char *name, struct removal **held_inout);
/* The list is moved.  A file is not shrunk if it still has its name in `dir`, or if another open
 * has locked or marked it.  On a nearly full disk, the space is free when this returns. */
void remover_add(struct remover *remover, const struct ftk_dir *dir, struct removal *held);

#endif
