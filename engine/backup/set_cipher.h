/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/set_cipher.h -- protects the manifest of an encrypted backup set.
 *
 * A *set* is the backup of a partitioned database: a manifest, and one backup, or *part*, for each
 * partition.  A part's *head* is its first KILN_BACKUP_MANIFEST_BYTES.  The manifest of a *sealed*
 * set has its schema as a message under the data key of the first part.  The message's context
 * covers the rest of the manifest, and so the heads of all parts.
 *
 * The parts of a sealed set have a mark, which their frames authenticate.  So a reader notices if a
 * manifest of an unsealed format has replaced theirs.
 */
#ifndef ENGINE_BACKUP_SET_CIPHER_H
#define ENGINE_BACKUP_SET_CIPHER_H

#include "ftk/buffer.h"
#include "kiln.h"

#define SET_PART_MARK UINT64_C(0x747261706e6c696b) /* "kilnpart", as MANIFEST_FILE_NUMBER */

/* An internal flag of kiln_backup_options, for a replica: mark the backup if it is encrypted. */
enum { SET_BACKUP_MARKED = 1 << 30 };
enum { SET_DIGEST_BYTES = 32 };

bool set_part_is_marked(const uint8_t head[KILN_BACKUP_MANIFEST_BYTES]);

/*
 * Append the encrypted or the decrypted schema to `result`.  `database` is the manifest's name.
 * A *request* is the head of the first part, the digest of the manifest up to its schema, and the
 * plain or the encrypted schema.  Both may run scrypt.
 *
 * Returns:
 *   FTK_BAD_SECRET  `secret` is NULL, or does not open the part
 *   FTK_CORRUPT     the manifest is not authentic, or the head is damaged
 *   FTK_INVALID     the request is truncated
 *   FTK_FOREIGN, FTK_VERSION, FTK_NOMEM, FTK_UNSUPPORTED
 */
ftk_status set_seal(const kiln_secret *secret, const char *database, struct ftk_span request,
                    struct ftk_buffer *result);
ftk_status set_unseal(const kiln_secret *secret, const char *database, struct ftk_span request,
                      struct ftk_buffer *result);

#endif
