/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/url.h -- the *login* of an address: the USER:PASSWORD of [SCHEME://]USER:PASSWORD@HOST:PORT.
 *
 * A password stays out of messages in three ways:
 *   1. Code that accepts an address removes the login first, and keeps only the rest.
 *   2. Code that expects a path refuses a malformed address without quoting it.
 *   3. Every error text passes ftk_url_conceal, for an address in any other place.
 */
#ifndef FTK_URL_H
#define FTK_URL_H

#include "ftk/status.h"

#define FTK_LOGIN_BYTES 1025 /* of a user or a password, with the terminating zero */

/* An empty text was not given. */
struct ftk_login {
    char user[FTK_LOGIN_BYTES], password[FTK_LOGIN_BYTES];
};

/*
 * Remove the login from `address`, and overwrite the bytes that become free with zeros.
 *
 * The login ends at the last '@', so a password may contain any character.  %XX is decoded, and any
 * other '%' stands for itself.  The scheme may only be "kiln://", or absent.
 *
 * errors: FTK_INVALID, whose text quotes nothing; the address is unchanged.
 */
ftk_status ftk_url_login_take(char *address, struct ftk_login *login_out);

/* Refuse a path that looks like an address with a password, unless it exists, or begins with "/" or
 * "./".  errors: FTK_INVALID, whose text quotes nothing. */
ftk_status ftk_url_path_check(const char *path);

/* Remove ":PASSWORD" from each address in a message.  Returns true if there was one. */
bool ftk_url_conceal(char *text);

#endif
