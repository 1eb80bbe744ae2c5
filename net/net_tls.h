/* SPDX-License-Identifier: Apache-2.0 */
/*
 * net/net_tls.h -- the TLS settings that nodes and clients share, and the reasons for a refusal.
 *
 * Only TLS 1.3 is used, without session resumption, so every connection checks its certificates.
 */
#ifndef NET_TLS_H
#define NET_TLS_H

#include <openssl/types.h>

#include "ftk/status.h"

#define NET_TLS_REASON_MAX 256

/* Paths of PEM files.  A client may leave `certificate` and `key` NULL. */
struct net_tls_files {
    const char *ca, *certificate, *key;
};

/* Read the files.  Free the context with SSL_CTX_free.  errors: FTK_INVALID, naming the file. */
ftk_status net_tls_context(const struct net_tls_files *files, SSL_CTX **context_out);

/* Check that the context's own CA accepts its certificate as a node's, at this time.
 * errors: FTK_INVALID. */
ftk_status net_tls_check_node(SSL_CTX *context);

/* Make `ssl` the connecting end, which accepts only a certificate for `host`, a name or an IP
 * address.  Returns false if out of memory. */
bool net_tls_connect_to(SSL *ssl, const char *host);

enum net_tls_accepts {
    NET_TLS_ANYONE,  /* no certificate is requested */
    NET_TLS_CLIENTS, /* a certificate for client authentication is required */
    NET_TLS_NODES,   /* it must also be valid for server authentication, unlike a client's */
};
/* Make `ssl` the accepting end. */
void net_tls_accept_from(SSL *ssl, enum net_tls_accepts accepts);

/* Check the certificate that the other end of `ssl` presented, if any, against a newer context. */
bool net_tls_still_trusts(SSL_CTX *context, const SSL *ssl, char reason_out[NET_TLS_REASON_MAX]);

/* Describe the failure of the last call on `ssl`, and clear the thread's OpenSSL errors. */
void net_tls_explain(const SSL *ssl, char reason_out[NET_TLS_REASON_MAX]);

#endif
