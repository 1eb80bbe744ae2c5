/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/secret_held.h -- a copy of a secret, for an owner that opens many databases with it.
 *
 * A *held* secret is a kiln_secret that any call accepts, on any thread.  Its key files and
 * callbacks were read once.  Its passphrase uses one salt for all new envelopes, and remembers the
 * key of each salt that it has met, so scrypt runs once per salt and not once per database.
 */
#ifndef ENGINE_OPEN_SECRET_HELD_H
#define ENGINE_OPEN_SECRET_HELD_H

#include "engine/open/secret.h"

/* Copy `given` and its fallbacks.  NULL gives NULL.
 * errors: FTK_INVALID, FTK_BAD_SECRET (one of them gave no key), FTK_NOMEM. */
ftk_status secret_hold(const kiln_secret *given, kiln_secret **held_out);
void secret_held_release(kiln_secret *held); /* erases it; NULL is fine */

/* Use the salt of this envelope for new ones.  No other thread may use the secret yet. */
void secret_held_salt_adopt(kiln_secret *held, const uint8_t envelope[ENVELOPE_BYTES]);
/* Give a database that was just opened this secret and its salt, unless it has them or `held` is
 * NULL.  errors: those of kiln_secret_change. */
ftk_status secret_held_renew(kiln_db *db, const kiln_secret *held);
/*
 * Tie an encrypted database without a log, which was just opened, to the name that its owner has
 * for it.  So two databases with one secret cannot be swapped unnoticed.  The first open for
 * writing stores a tag of the name in the header.  Backups, copies and restores have no tag.
 *
 * errors: FTK_CORRUPT (it has the tag of another name), and those of kiln_checkpoint.
 */
ftk_status secret_held_name_check(kiln_db *db, const char *name);
/* As secret_envelope_open, without the key.  Unless `may_block`, it returns FTK_WOULDBLOCK in place
 * of running scrypt. */
ftk_status secret_held_check(const kiln_secret *held, const uint8_t envelope[ENVELOPE_BYTES],
                             bool may_block);

/* ---- for secret.c ---- */

/* A held passphrase has this as its callback, which is never called. */
kiln_status secret_held__mark(void *context, uint8_t *key_out);
void secret_held__salt(const kiln_secret *held, uint8_t envelope_inout[ENVELOPE_BYTES]);
ftk_status secret_held__derive(const kiln_secret *held, const uint8_t envelope[ENVELOPE_BYTES],
                               struct ftk_cipher **cipher_out);

#endif
