/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/attach/sql_descriptors.h -- descriptors that never disturb the process's POSIX locks.
 *
 * sql/attach/README.md has the rules.  A function that fails sets errno.
 */
#ifndef SQL_DESCRIPTORS_H
#define SQL_DESCRIPTORS_H

#include <stddef.h>
#include <sys/stat.h>

struct sql_descriptor {
    int fd; /* -1 in a forked child */
    bool is_writable;
    struct stat opened; /* the file's state at the open */

    /* Private to sql_descriptors.c. */
    struct sql_descriptor *next;
    struct sql_mapping *mappings;
    bool is_parked;
};

/* Open a file for writing if that is permitted, and else for reading.  With a `mode` other than 0,
 * a missing file is created.  NULL: it failed. */
struct sql_descriptor *sql_descriptor_open(const char *path, mode_t mode);
/* Remove its mappings and locks, and close or park it.  It may be NULL. */
void sql_descriptor_release(struct sql_descriptor *descriptor);
/* Does the path still name its file? */
bool sql_descriptor_is_at(const struct sql_descriptor *descriptor, const char *path);

/* Set F_RDLCK, F_WRLCK or F_UNLCK without waiting.  A `size` of 0 has no end.
 * Returns 0, EAGAIN if another lock is in the way, or another errno. */
int sql_descriptor_lock(const struct sql_descriptor *descriptor, int type, off_t offset,
                        off_t size);
/* The type of another descriptor's lock on these bytes: F_UNLCK if none; -1 on an error. */
int sql_descriptor_other_lock(const struct sql_descriptor *descriptor, off_t offset, off_t size);

/* A shared mapping, valid until the release.  Each offset is mapped once.  NULL: it failed. */
void *sql_descriptor_map(struct sql_descriptor *descriptor, off_t offset, size_t size);

#endif
