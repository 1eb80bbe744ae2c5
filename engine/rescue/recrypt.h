/* SPDX-License-Identifier: Apache-2.0 */
/* engine/rescue/recrypt.h -- encrypts or decrypts a database in its own directory. */
#ifndef ENGINE_RECRYPT_H
#define ENGINE_RECRYPT_H

#include "engine/open/open.h"

/*
 * Replace a database that nobody else has open by a copy.  `options` opens it.  The copy is
 * encrypted with copy->secret and a new data key, or is plain with KILN_COPY_DECRYPTED.
 *
 * The copy has a new identity, so it needs a new full backup.  Its log stays where it was.  The
 * steps are those of engine/open/upgrade.h, so after a crash there is either the old database or
 * the new one.  `environment` may be NULL.
 *
 * errors: FTK_STATE (it is a node's replica, or is plain already, or it archives its log and
 * `options` has no archive callback), FTK_UNSUPPORTED (data.kdb is a symbolic link), and those of
 * kiln_open and kiln_copy.
 */
ftk_status db_recrypt_in(const char *path, const kiln_options *options,
                         const kiln_copy_options *copy, const struct db_environment *environment);

static inline ftk_status
db_recrypt(const char *path, const kiln_options *options, const kiln_copy_options *copy)
{
    return db_recrypt_in(path, options, copy, NULL);
}

#endif
