/* SPDX-License-Identifier: Apache-2.0 */
/* replication/database/log_key.h -- the data key of an encrypted node's Raft log. */
#ifndef REPLICATION_LOG_KEY_H
#define REPLICATION_LOG_KEY_H

#include "ftk/cipher.h"
#include "ftk/disk.h"
#include "kiln.h"

#define LOG_KEY_FILE "log.key" /* in the node's directory */

/*
 * Read the key of the node in `dir`, and change nothing.  `secret` is held
 * (engine/open/secret_held.h) and not yet shared with other threads, or NULL.  It adopts the file's
 * salt.  *key_out is NULL if the node is not encrypted, or has no log yet.
 *
 * Returns:
 *   FTK_BAD_SECRET  the secret is wrong or missing, or the node is not encrypted
 *   FTK_CORRUPT, FTK_VERSION, FTK_IO, FTK_NOMEM
 */
ftk_status log_key_read(struct ftk_disk *disk, const char *dir, kiln_secret *secret,
                        struct ftk_cipher **key_out);
/* The same under the directory's lock, before the log is opened for writing.  It creates a missing
 * key, and encrypts the key again if a fallback was needed.  After a crash, the file opens with the
 * secret or with that fallback. */
ftk_status log_key_open(struct ftk_disk *disk, const char *dir, kiln_secret *secret,
                        struct ftk_cipher **key_out);

#endif
