/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_encryption.h -- encryption at rest.
 * A part of kiln.h, which is the header to include and has the conventions.
 * The guide is docs/operating/encrypting.md.  docs/reference/security.md has the threats.
 *
 * A database that is created with a *secret* is encrypted with a random *data key*.  Its header
 * holds the data key, encrypted with the secret.  Every later open needs that secret.
 * If the caller gives no secret, the library uses the file that the environment variable
 * KILN_KEY_FILE or KILN_PASSPHRASE_FILE names.  While one is set, every new database is encrypted.
 */
#ifndef KILN_ENCRYPTION_H
#define KILN_ENCRYPTION_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

#define KILN_SECRET_KEY_BYTES 32

/* Set exactly one of key_file, passphrase and callback.  A secret is borrowed during the call that
 * gets it.  That call may read the file, or call the callback, more than once. */
typedef struct kiln_secret {
    size_t size;
    const char *key_file;   /* a file of 32 random bytes, or of 64 hexadecimal digits */
    const char *passphrase; /* not empty.  Deriving its key takes 128 MiB and about half a second */
    /* Writes KILN_SECRET_KEY_BYTES bytes, the same as a key file would hold.  Any status but
     * KILN_OK counts as a wrong secret.  It runs on the caller's thread. */
    kiln_status (*callback)(void *context, uint8_t *key_out);
    void *context;
    /* Tried if this one is wrong, but never used to encrypt; may be NULL.  A chain has up to 8. */
    const struct kiln_secret *fallback;
} kiln_secret;
#define KILN_SECRET_INIT {.size = sizeof(kiln_secret)}
static inline void kiln_secret_init(kiln_secret *secret) { KILN_SIZED(secret); }

/*
 * Replace the secret of an encrypted database, while others read and write.
 *
 * Only the header is rewritten, with two checkpoints.  After a crash or an error, the database
 * opens with one of the two secrets; repeat the call then.  Earlier backups keep the old secret.
 * Other processes that have the database open continue.  The data key stays the same: kiln_copy
 * with a secret gives a database with a new one.
 *
 * Returns:
 *   KILN_OK          the old secret no longer opens the database
 *   KILN_STATE       the database is not encrypted
 *   KILN_BAD_SECRET  the key file or the callback gave no key; nothing has changed
 *   KILN_INVALID, KILN_READONLY, KILN_NOMEM, and the errors of kiln_checkpoint
 */
KILN_API kiln_status kiln_secret_change(kiln_db *db, const kiln_secret *secret);

#ifdef __cplusplus
}
#endif

#endif
