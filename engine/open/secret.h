/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/secret.h -- the user's secret and the data key.
 *
 * An *envelope* is the data key, encrypted with a secret (engine/page/page_format.h).  `name` says
 * in messages what the envelope belongs to.
 */
#ifndef ENGINE_OPEN_SECRET_H
#define ENGINE_OPEN_SECRET_H

#include "engine/page/page_format.h"
#include "ftk/cipher.h"
#include "kiln.h"

enum { SECRET_CHAIN_MAX = 8 }; /* a secret and its fallbacks */

/* Encrypt `data_key` with `secret`, whose fallback is not used.
 * errors: FTK_INVALID, FTK_BAD_SECRET (it gave no key), FTK_NOMEM, FTK_UNSUPPORTED. */
ftk_status secret_envelope_make(const kiln_secret *secret, const struct ftk_cipher *data_key,
                                uint8_t envelope_out[ENVELOPE_BYTES]);
/* Try `secret`, which may be NULL, and then its fallbacks.  *fell_back_out, unless that is NULL,
 * says that a fallback was needed.  errors: the same, and FTK_CORRUPT. */
ftk_status secret_envelope_open(const kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES],
                                const char *name, bool *fell_back_out,
                                struct ftk_cipher **data_key_out);
/* Validate and copy the caller's struct.  errors: FTK_INVALID. */
ftk_status secret_read(const kiln_secret *theirs, kiln_secret *secret_out);
/* The key of such a copy that is not a passphrase.  errors: FTK_BAD_SECRET, FTK_NOMEM. */
ftk_status secret_key_get(const kiln_secret *known, uint8_t key_out[KILN_SECRET_KEY_BYTES]);
/* The key in a key file.  errors: FTK_BAD_SECRET, FTK_NOMEM. */
ftk_status secret_key_file_read(const char *path, uint8_t key_out[KILN_SECRET_KEY_BYTES]);

#endif
