/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/net/net_credentials.h -- a client's user, password and TLS context, and node addresses.
 */
#ifndef NET_CREDENTIALS_H
#define NET_CREDENTIALS_H

#include <limits.h>

#include "ftk/url.h"
#include "protocol/net/net_tls.h"

#define NET_ADDRESS_MAX 128   /* bytes of "host:port", with the terminating zero */
#define NET_PASSWORD_MAX 4096 /* with the terminating zero */

/*
 * A member that is NULL is taken from `login`, or else from the environment: KILN_TLS_CA,
 * KILN_TLS_CERT, KILN_TLS_KEY, KILN_USER, and KILN_PASSWORD_FILE or else KILN_PASSWORD.  TLS is
 * used if there is a CA.
 */
struct net_client_options {
    struct net_tls_files tls;
    const char *user, *password_file;
    const char *password;          /* it takes precedence over any file */
    const struct ftk_login *login; /* of the address; may be NULL */
};

/* What a client presents to every node.  All zero: no TLS or password.  Threads may share it. */
struct net_credentials {
    SSL_CTX *tls;
    const char *user; /* borrowed from the options or the environment; NULL: the default user */
    bool has_password;
    char password[NET_PASSWORD_MAX];

    /* For net_credentials_refresh: absolute paths, or empty for what cannot be read again. */
    char password_path[PATH_MAX], tls_paths[3][PATH_MAX];
    uint64_t tls_checksum; /* of the TLS files, from before `tls` was made of them */
};

/* errors: FTK_INVALID, and those of reading the password file. */
ftk_status net_credentials_load(const struct net_client_options *options,
                                struct net_credentials *credentials_out);
/* Read the files again, and return true if the credentials have changed.  A file that is missing or
 * unusable changes nothing.  It replaces `tls`, so no other thread may use the struct. */
bool net_credentials_refresh(struct net_credentials *credentials);
/* Release `to`, and give it the same contents as `from`, with a reference to `tls`. */
void net_credentials_copy(struct net_credentials *to, const struct net_credentials *from);
void net_credentials_release(struct net_credentials *credentials);

/* "host:port" or "[host]:port".  errors: FTK_INVALID. */
ftk_status net_address_split(const char *address, char host_out[NET_ADDRESS_MAX], int *port_out);

#endif
