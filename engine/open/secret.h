/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/secret.h -- the user's secret and the data key.
 *
 * An *envelope* is the data key, encrypted with a secret (engine/page/page_format.h).  `name` says
 * in messages what the envelope belongs to.
 */
#ifndef ENGINE_OPEN_SECRET_H
#define ENGINE_OPEN_SECRET_H

#include "engine/open/secret_kind.h"
#include "engine/page/page_format.h"
#include "ftk/cipher.h"
#include "kiln.h"

enum {
    SECRET_CHAIN_MAX = 8,                     /* a secret and its fallbacks */
    SECRET_PASSPHRASE_MAX = 1024,             /* of one from a file or a terminal */
    SECRET_BYTES = SECRET_PASSPHRASE_MAX + 1, /* hold a key, or a passphrase and its zero byte */
};

/* Encrypt `data_key` with `secret`, whose fallback is not used.
 * errors: FTK_INVALID, FTK_BAD_SECRET (it gave no key), FTK_NOMEM, FTK_UNSUPPORTED. */
ftk_status secret_envelope_make(const kiln_secret *secret, const struct ftk_cipher *data_key,
                                uint8_t envelope_out[ENVELOPE_BYTES]);
/* Try `secret` and then its fallbacks, or if it is NULL the default secret.  *fell_back_out, unless
 * that is NULL, says that a fallback was needed.  errors: the same, and FTK_CORRUPT. */
ftk_status secret_envelope_open(const kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES],
                                const char *name, bool *fell_back_out,
                                struct ftk_cipher **data_key_out);
/* Validate and copy the caller's struct.  errors: FTK_INVALID. */
ftk_status secret_read(const kiln_secret *theirs, kiln_secret *secret_out);
/* The key of such a copy that is not a passphrase.  errors: FTK_BAD_SECRET, FTK_NOMEM. */
ftk_status secret_key_get(const kiln_secret *known, uint8_t key_out[KILN_SECRET_KEY_BYTES]);
/* The key in a key file.  errors: FTK_BAD_SECRET, FTK_NOMEM. */
ftk_status secret_key_file_read(const char *path, uint8_t key_out[KILN_SECRET_KEY_BYTES]);
/* Read one line as a passphrase, and nothing past it.  errors: FTK_BAD_SECRET. */
ftk_status secret_line_read(int descriptor, const char *name, char line_out[SECRET_BYTES]);
/* Read a key file, or a file whose first line is a passphrase, into SECRET_BYTES bytes.
 * errors: FTK_BAD_SECRET, FTK_NOMEM. */
ftk_status secret_file_read(enum secret_kind kind, const char *path, void *bytes_out);
/* The secret that borrows such bytes. */
kiln_secret secret_of_bytes(enum secret_kind kind, void *bytes);

/*
 * secret_default.c.  The *default secret* is in the file that KILN_KEY_FILE or KILN_PASSPHRASE_FILE
 * names.  It serves callers that give no secret: secret_envelope_open tries it, and db_keys_make
 * encrypts a new database with it.  A file is read at each use, and a pipe once.
 *
 * errors: FTK_BAD_SECRET (the file gives no secret, or the kind is ambiguous), FTK_NOMEM.
 */
/* The name of this kind's variable, or with SECRET_UNKNOWN of either; NULL if it is not set. */
const char *secret_default_variable(enum secret_kind kind);
/* The kind for a new database.  It is SECRET_NONE if no variable is set. */
ftk_status secret_default_kind(enum secret_kind *kind_out);
/* The value of this kind's variable, which is checked to name a file.  It is borrowed. */
ftk_status secret_default_path(enum secret_kind kind, const char **path_out);
ftk_status secret_default_read(enum secret_kind kind, void *bytes_out); /* SECRET_BYTES bytes */
/* As secret_hold.  SECRET_UNKNOWN: for a new database.  *held_out is NULL without the variable. */
ftk_status secret_default_hold(enum secret_kind kind, kiln_secret **held_out);

#endif
