/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_secret.h -- the keys and passphrases of the kiln command.
 *
 * An option is an assertion: the database is encrypted with that secret, or is to be.  A variable
 * (KILN_KEY_FILE, KILN_PASSPHRASE_FILE) is the library's default (engine/open/secret.h):
 *
 *   the database is   with an option       with only a variable
 *   encrypted         opened               opened
 *   plain             refused              opened; a command that writes prints a note
 *   new               created encrypted    created encrypted, with a note
 *
 * With neither, a database that needs a passphrase gets it from the terminal, if there is one.
 *
 * Each source is read at most once, so it may be a pipe.  The secrets are kept for the process in
 * memory that core dumps leave out.  kilnd never calls these functions, because it opens nothing
 * for a command.
 *
 * errors, not reported: FTK_BAD_SECRET, FTK_NOMEM.  No message repeats the name of a file that does
 * not exist, because the user may have put the secret itself there.
 */
#ifndef UTILS_KILN_SECRET_H
#define UTILS_KILN_SECRET_H

#include "utils/base/kiln_command.h"

enum utils_secret_use {
    UTILS_SECRET_OPENS,    /* the database exists */
    UTILS_SECRET_CREATES,  /* it is created if it is missing */
    UTILS_SECRET_ENCRYPTS, /* it is plain, and is about to be encrypted */
};

/* *secret_out is NULL if none is needed or known, and else borrowed until utils_secrets_forget. */
ftk_status utils_secret_of_dir(const struct utils_call *call, const char *dir,
                               enum utils_secret_use use, const kiln_secret **secret_out);
/* The same for a backup.  The terminal is asked only with --ask-passphrase. */
ftk_status utils_secret_of_backup(const struct utils_call *call, const kiln_backup_info *info,
                                  const kiln_secret **secret_out);
/* For completion, which must neither ask nor wait: only a key, of the shell or of KILN_KEY_FILE.
 * `shell` may be NULL. */
ftk_status utils_secret_at_hand(const struct utils_shell *shell, const char *dir,
                                const kiln_secret **secret_out);
/* That of --new-key-file, --new-passphrase-file or --ask-new-passphrase; NULL without them. */
ftk_status utils_secret_new(const struct utils_call *call, const kiln_secret **secret_out);
/* For a command that replaces the secret of `dir`: let a new secret from a file open it too, as the
 * old one's fallback.  So the command can be repeated if it was killed after the replacement. */
ftk_status utils_secret_accept_new(const struct utils_call *call, const char *dir);
/* A random key for temporary databases, which no other process knows. */
ftk_status utils_secret_random(const kiln_secret **secret_out);

bool utils_secret_given(const struct utils_call *call); /* by an option, not a variable */
bool utils_new_secret_given(const struct utils_call *call);
bool utils_secrets_equal(const kiln_secret *a, const kiln_secret *b); /* both from this module */
/* The variable that this secret came from, or NULL. */
const char *utils_secret_variable(const kiln_secret *secret);
bool utils_dir_is_encrypted(const char *dir);
/* What the user can do about the last FTK_BAD_SECRET: empty, or a text that begins with "; ". */
const char *utils_secret_advice(void);

void utils_secrets_forget(void);

#endif
