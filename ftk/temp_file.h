/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/temp_file.h -- all temporary files and directories of a process.
 *
 * A temporary file has no name, so it disappears when it is closed or the process is killed.  Only
 * this user can open it.  Its space counts for the writing thread's quota (ftk/temp_space.h).
 *
 * Wherever a function takes `dir`, NULL and "" stand for ftk_temp_dir().
 */
#ifndef FTK_TEMP_FILE_H
#define FTK_TEMP_FILE_H

#include <limits.h>
#include <stdio.h>

#include "ftk/disk.h"

/* The first of $TMPDIR, /var/tmp and /tmp in which a file can be created now.  If there is none,
 * the first of them. */
const char *ftk_temp_dir(void);

/* Once a process has used an encrypted database, any temporary file of it may hold that data.  So
 * from this call on, ftk_temp_open encrypts every file. */
void ftk_temp_encrypt_from_now(void);
bool ftk_temp_must_encrypt(void);

/* ---- files ---- */

enum { FTK_TEMP_BLOCK_BYTES = 4096 }; /* the unit of encryption */

struct ftk_temp; /* an array of bytes; threads may read it concurrently while none changes it */

/*
 * Create an empty file.  With `encrypts`, or if ftk_temp_must_encrypt, it is encrypted with a
 * random key that exists only in memory.
 *
 * errors: FTK_IO, FTK_NOSPACE, FTK_NOMEM, FTK_UNSUPPORTED (no OpenSSL).
 */
ftk_status ftk_temp_open(const char *dir, bool encrypts, struct ftk_temp **temp_out);
void ftk_temp_close(struct ftk_temp *temp); /* NULL is fine */
uint64_t ftk_temp_size(const struct ftk_temp *temp);

/* A write past the end fills the gap with zeros.  A failed write may have stored a part.
 * errors: FTK_NOSPACE, FTK_IO, FTK_NOMEM. */
ftk_status ftk_temp_write(struct ftk_temp *temp, const void *bytes, size_t size, uint64_t offset);
/* errors: FTK_IO (also past the end, and for an encrypted file that was altered), FTK_NOSPACE (of
 * an earlier write that was buffered), FTK_NOMEM. */
ftk_status ftk_temp_read(struct ftk_temp *temp, void *bytes, size_t size, uint64_t offset);
/* Remove the bytes from `size` on, or append zeros up to it.  errors: as a write. */
ftk_status ftk_temp_truncate(struct ftk_temp *temp, uint64_t size);
/* Borrowed, for reading.  Returns -1 for an encrypted file. */
int ftk_temp_descriptor(struct ftk_temp *temp);

/* ftk_temp_open, as a seekable stream without a descriptor.  fclose removes the file. */
ftk_status ftk_temp_stream_open(const char *dir, bool encrypts, FILE **stream_out);

/* A file for the pages of a database, without a quota.  The caller sets its `pages` to encrypt it.
 * `path` is relative to `parent`, which may be NULL. */
ftk_status ftk_temp_file_open(const struct ftk_dir *parent, const char *path,
                              struct ftk_file **file_out);

/* ---- directories ---- */

/* Create "kiln-PURPOSE-XXXXXX" in `dir`, for this user only.  After an error the path is empty.
 * errors: FTK_IO. */
ftk_status ftk_temp_dir_create(const char *dir, const char *purpose, char path_out[PATH_MAX]);
/* Remove a file, or a directory with its contents.  It follows no link.  errors: FTK_IO. */
ftk_status ftk_tree_remove(const char *path);

#endif
