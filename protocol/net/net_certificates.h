/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/net/net_certificates.h -- a small certificate authority (CA) in a directory.  Keys are
 * P-256.
 */
#ifndef NET_CERTIFICATES_H
#define NET_CERTIFICATES_H

#include "protocol/net/net_tls.h"

#define NET_CA_DAYS 3650

/* A certificate and its private key. */
struct net_identity {
    X509 *certificate;
    EVP_PKEY *key;
    X509 *limit; /* of a CA that was read: it or its issuer, whichever expires first; or NULL */
};

struct net_subject {
    const char *name;  /* the common name, which kiln does not check */
    const char *hosts; /* a node's host names and IP addresses, between commas; NULL: a client */
    long days;         /* from now until it expires, unless its CA expires earlier */
};

/* errors: FTK_INVALID. */
ftk_status net_hosts_check(const char *hosts);
/* Create a key and its certificate.  Without a `ca` it is a new CA.  errors: FTK_INVALID. */
ftk_status net_identity_create(const struct net_identity *ca, const struct net_subject *subject,
                               struct net_identity *identity_out);
/* Read `stem`.pem and `stem`.key.  errors: FTK_NOTFOUND if neither exists, FTK_INVALID. */
ftk_status net_ca_read(const char *stem, struct net_identity *ca_out);
/* When the CA or one of its issuers expires.  Returns the days until then, rounded up. */
int net_ca_days(const struct net_identity *ca, char date_out[NET_TLS_DATE_MAX]);
/* Write those files, each atomically; only its owner may read the key.  errors: FTK_IO. */
ftk_status net_identity_write(const struct net_identity *identity, const char *stem);
/* Write a random password to a new file that only its owner may read.
 * errors: FTK_EXISTS, FTK_IO. */
ftk_status net_password_create(const char *path);
void net_identity_release(struct net_identity *identity);

#endif
