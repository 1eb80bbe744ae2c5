/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/net/net_tls.h -- the TLS settings that nodes and clients share, and the reasons for a
 * refusal.
 *
 * Only TLS 1.3 is used, without session resumption, so every connection checks its certificates.
 * Each certificate in the CA file is trusted by itself, whether or not it is a root.
 */
#ifndef NET_TLS_H
#define NET_TLS_H

#include <openssl/types.h>

#include "ftk/status.h"

#define NET_TLS_REASON_MAX 256
#define NET_TLS_DATE_MAX 32

/* Paths of PEM files.  A client may leave `certificate` and `key` NULL. */
struct net_tls_files {
    const char *ca, *certificate, *key;
};

/*
 * Check that OpenSSL has not shut down, after which any call of it may crash, even one that frees.
 * The first check keeps it from shutting down at exit, unless the program has used it already.  So
 * TLS works in exit handlers, and in threads that run during the exit.
 */
bool net_tls_is_running(void);
ftk_status net_tls_stopped(void); /* the error for that: FTK_INVALID */

/* Read the files.  Free the context with SSL_CTX_free.
 * errors: FTK_INVALID, naming the file; FTK_UNSUPPORTED, FTK_NOMEM. */
ftk_status net_tls_context(const struct net_tls_files *files, SSL_CTX **context_out);

/* The end of a certificate chain's validity: the earliest end of any certificate in it. */
struct net_tls_expiry {
    int days;      /* whole days from now */
    int64_t end_s; /* since 1970; 0: not known */
    bool is_ca;
    char date[NET_TLS_DATE_MAX];
};

/* Check that the context's own CA accepts its certificate as a node's, at this time.  expiry_out
 * is set also for one that has expired.  errors: FTK_INVALID. */
ftk_status net_tls_check_node(SSL_CTX *context, struct net_tls_expiry *expiry_out);
bool net_tls_names_host(SSL_CTX *context, const char *host); /* its own certificate does */
void net_tls_date_text(const ASN1_TIME *date, char text_out[NET_TLS_DATE_MAX]);

/* Make `ssl` the connecting end, which accepts only a certificate for `host`, a name or an IP
 * address.  A name is also sent in the handshake (SNI).  Returns false if out of memory. */
bool net_tls_connect_to(SSL *ssl, const char *host);
void net_tls_require_node(SSL *ssl); /* after that call: it must also be a node's certificate */

enum net_tls_accepts {
    NET_TLS_ANYONE,  /* no certificate is requested */
    NET_TLS_CLIENTS, /* a certificate for client authentication is required */
    NET_TLS_NODES,   /* it must also be valid for server authentication, unlike a client's */
};
/* Make `ssl` the accepting end. */
void net_tls_accept_from(SSL *ssl, enum net_tls_accepts accepts);

/* Check the certificate that the other end of `ssl` presented, if any, against a newer context. */
bool net_tls_still_trusts(SSL_CTX *context, const SSL *ssl, char reason_out[NET_TLS_REASON_MAX]);

/*
 * As SSL_write_ex, but it first updates the keys of both directions if they are due.
 *
 * AES-GCM is safe for 2^24.5 records with one key (RFC 8446, section 5.5), and OpenSSL 3.0 never
 * updates by itself.  The records of both directions are counted, and the update is due at 2^23.
 * The margin covers one write, and the replies to it, of up to 200 GiB.
 */
bool net_tls_write(SSL *ssl, const void *bytes, size_t size, size_t *written_out);
/* For tests: the number of records at which an update is due, and the process's updates so far. */
extern _Atomic uint32_t net_tls_key_records_max;
extern _Atomic uint64_t net_tls_key_updates;

/* Describe the failure of the thread's last call on `ssl`, and clear its OpenSSL errors. */
void net_tls_explain(const SSL *ssl, char reason_out[NET_TLS_REASON_MAX]);

#endif
