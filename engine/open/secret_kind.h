/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/secret_kind.h -- what a database needs to be opened, for programs that ask a user. */
#ifndef ENGINE_OPEN_SECRET_KIND_H
#define ENGINE_OPEN_SECRET_KIND_H

enum secret_kind {
    SECRET_UNKNOWN, /* there is no database, or its header cannot be read */
    SECRET_NONE,    /* it is not encrypted */
    SECRET_KEY,
    SECRET_PASSPHRASE,
};

/* Reads the header without a lock or a key, so the result is a hint.  The open decides. */
enum secret_kind secret_kind_of(const char *path);

#endif
