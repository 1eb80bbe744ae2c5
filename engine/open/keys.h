/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/keys.h -- the data key of an open database.
 *
 * 1. A database has its key before any page is read or written, and keeps it until it is freed.
 * 2. Whether a database is encrypted is the caller's decision, not the file's.  A plain file is
 *    refused when a secret is given, so nobody can replace an encrypted database by a plain one.
 * 3. The user's secret is used during the open alone.  Views of a guest, and the owner that it
 *    becomes, get the data key from the guest's handle.
 * 4. With a default secret (secret.h), a new database is plain only on explicit request.
 */
#ifndef ENGINE_OPEN_KEYS_H
#define ENGINE_OPEN_KEYS_H

#include "engine/txn/db_state.h"

/* For tests: the secret of every open and restore that has none.  Set before the first open. */
extern const kiln_secret *keys_test_secret;
/* As options.secret of a creation: the database is plain, also if there is a default secret. */
extern const kiln_secret keys_no_secret;

/* Share the data key of `keys`, if there is one, and forget options.secret. */
void db_keys_inherit(kiln_db *db, const struct db_keys *keys);
/* Before a creation: a new data key if there is a secret or a default one.  A filling or a sink has
 * chosen for itself, and gets no default.  errors: as secret_envelope_make. */
ftk_status db_keys_make(kiln_db *db);
/*
 * Get the data key for this header of db->data, and authenticate the header.  Then set the page
 * size and identity, and have the database's files encrypt.
 * errors: FTK_BAD_SECRET, FTK_CORRUPT, and those of secret_envelope_open.
 */
ftk_status db_keys_unlock(kiln_db *db, const struct header *header);
/* Only the last step of db_keys_unlock. */
void db_shape_set(kiln_db *db, const uint8_t identity[16], uint32_t page_bytes);
/* Set the flag and the envelope of a header that is to be written. */
void db_keys_put(kiln_db *db, struct header *header);
/* The data key, borrowed, with the envelope that data.kdb has now.  errors: as header_read. */
ftk_status db_keys_current(kiln_db *db, struct db_keys *keys_out);

/* A *change* is a new envelope, encrypted with the data key.  That proves to the owner that a guest
 * which sends one has the key. */
enum { KEYS_CHANGE_BYTES = ENVELOPE_BYTES + FTK_CIPHER_TRAILER_BYTES };
/* errors: FTK_STATE (not encrypted), and those of secret_envelope_make. */
ftk_status db_keys_change_make(kiln_db *db, const kiln_secret *secret,
                               uint8_t change_out[KEYS_CHANGE_BYTES]);
/* By the owner.  errors: FTK_BAD_SECRET, and those of a checkpoint. */
ftk_status db_keys_change_apply(kiln_db *db, const uint8_t change[KEYS_CHANGE_BYTES]);

#endif
