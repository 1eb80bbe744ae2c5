/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_address.h -- the address of a replicated database, which a command takes in
 * place of a directory: kiln://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...]/DATABASE.
 */
#ifndef UTILS_KILN_ADDRESS_H
#define UTILS_KILN_ADDRESS_H

#include <string.h>

#define UTILS_SCHEME "kiln://"

/* A directory whose name begins like that is written "./kiln:/...". */
static inline bool
utils_is_url(const char *text)
{
    return strncmp(text, UTILS_SCHEME, strlen(UTILS_SCHEME)) == 0;
}

static inline bool
utils_url_has_database(const char *url)
{
    const char *slash = strchr(url + strlen(UTILS_SCHEME), '/');

    return slash != NULL && slash[1] != 0;
}

struct ftk_login;
struct utils_call;

/*
 * Remove the users and passwords from the call's addresses, and keep them for utils_login_of.  The
 * arguments change in place, so the process list loses them too.  Returns an exit status.
 */
int utils_logins_take(const struct utils_call *call);
/* The login that was given with this address, or else with its list of nodes; NULL: none. */
const struct ftk_login *utils_login_of(const char *address);

#endif
