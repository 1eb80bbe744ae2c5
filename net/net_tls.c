/* SPDX-License-Identifier: Apache-2.0 */
/* net/net_tls.c -- see net_tls.h. */
#include "net/net_tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

/* AES-128 is the fastest of these on a processor with AES instructions. */
#define CIPHERS "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
#define CHAIN_BYTES_MAX (32 << 10) /* of the other end's certificates */

static const char *
error_text(unsigned long error)
{
    const char *text =
        ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);

    return text != NULL ? text : "unknown error";
}

static ftk_status
unusable(const char *what, const char *path)
{
    unsigned long error = ERR_peek_error();
    bool mismatch =
        ERR_GET_LIB(error) == ERR_LIB_X509 && ERR_GET_REASON(error) == X509_R_KEY_VALUES_MISMATCH;

    ERR_clear_error();
    if (mismatch)
        return FTK_FAIL(FTK_INVALID, "the TLS key %s does not belong to the certificate", path);
    return FTK_FAIL(FTK_INVALID, "cannot read the TLS %s %s: %s%s", what, path, error_text(error),
                    ERR_SYSTEM_ERROR(error) ? "" : " (an unencrypted PEM file is required)");
}

ftk_status
net_tls_context(const struct net_tls_files *files, SSL_CTX **context_out)
{
    static char no_passphrase[] = ""; /* without one, OpenSSL would prompt on the terminal */
    SSL_CTX *context = NULL;
    ftk_status rc = FTK_OK;

    *context_out = NULL;
    if (files->ca == NULL)
        return FTK_FAIL(FTK_INVALID, "TLS needs the certificate of the cluster's CA");
    if ((files->certificate == NULL) != (files->key == NULL))
        return FTK_FAIL(FTK_INVALID, "a TLS certificate and its key must be given together");
    ERR_clear_error();
    context = SSL_CTX_new(TLS_method());
    if (context == NULL || !SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
        !SSL_CTX_set_ciphersuites(context, CIPHERS))
        FTK_TRY(FTK_FAIL(FTK_NOMEM, "cannot set up TLS: %s", error_text(ERR_get_error())));
    /* Frames and commands carry their length, so a missing close_notify truncates nothing. */
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_max_cert_list(context, CHAIN_BYTES_MAX);
    SSL_CTX_set_default_passwd_cb_userdata(context, no_passphrase);
    if (!SSL_CTX_load_verify_file(context, files->ca))
        FTK_TRY(unusable("CA certificate", files->ca));
    if (files->key != NULL && !SSL_CTX_use_certificate_chain_file(context, files->certificate))
        FTK_TRY(unusable("certificate", files->certificate));
    if (files->key != NULL &&
        (!SSL_CTX_use_PrivateKey_file(context, files->key, SSL_FILETYPE_PEM) ||
         !SSL_CTX_check_private_key(context)))
        FTK_TRY(unusable("key", files->key));
    *context_out = context;
    context = NULL;
out:
    SSL_CTX_free(context);
    return rc;
}

static bool
is_for_node(X509 *certificate)
{
    return X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1 &&
           X509_check_purpose(certificate, X509_PURPOSE_SSL_CLIENT, 0) == 1;
}

/* Returns X509_V_OK, or why the context's CA does not accept the certificate. */
static long
verification(SSL_CTX *context, X509 *certificate, STACK_OF(X509) * chain)
{
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    long result = X509_V_ERR_OUT_OF_MEM;

    if (check != NULL &&
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context), certificate, chain))
        result = X509_verify_cert(check) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(check);
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return result;
}

ftk_status
net_tls_check_node(SSL_CTX *context)
{
    X509 *own = SSL_CTX_get0_certificate(context);
    STACK_OF(X509) *chain = NULL;
    long result;

    SSL_CTX_get0_chain_certs(context, &chain);
    result = verification(context, own, chain);
    if (result == X509_V_OK && is_for_node(own))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "this node's TLS certificate is not valid: %s",
                    result != X509_V_OK ? X509_verify_cert_error_string(result)
                                        : "it must allow server and client authentication");
}

bool
net_tls_connect_to(SSL *ssl, const char *host)
{
    SSL_set_connect_state(ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, NULL);
    SSL_set_hostflags(ssl,
                      X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1 ||
           SSL_set1_host(ssl, host) == 1;
}

static int
node_verify(int valid, X509_STORE_CTX *check)
{
    if (!valid || X509_STORE_CTX_get_error_depth(check) > 0 ||
        is_for_node(X509_STORE_CTX_get_current_cert(check)))
        return valid;
    X509_STORE_CTX_set_error(check, X509_V_ERR_INVALID_PURPOSE);
    return 0;
}

void
net_tls_accept_from(SSL *ssl, enum net_tls_accepts accepts)
{
    SSL_set_accept_state(ssl);
    if (accepts != NET_TLS_ANYONE)
        SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                       accepts == NET_TLS_NODES ? node_verify : NULL);
}

static const char *
verification_text(long result)
{
    switch (result) {
    case X509_V_ERR_CERT_HAS_EXPIRED: return "has expired";
    case X509_V_ERR_CERT_NOT_YET_VALID: return "is not valid yet; check the clocks";
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH: return "does not name the host that was dialed";
    case X509_V_ERR_INVALID_PURPOSE: return "is not for this role: a client's is not a node's";
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN: return "is not signed by this cluster's CA";
    default: return NULL;
    }
}

static const char *
protocol_text(int reason)
{
    switch (reason) {
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
        return "the other end refused our certificate: it has expired";
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
        return "the other end refused our certificate: it is not signed by that cluster's CA";
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
        return "the other end refused our certificate: it is not for this role";
    case SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
        return "the other end refused our certificate: its signature does not match";
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
        return "the other end refused our certificate: check its host names and dates";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED: return "the other end requires a certificate";
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: return "the other end sent no certificate";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION: return "the other end does not support TLS 1.3";
    case SSL_R_WRONG_VERSION_NUMBER: return "the other end does not use TLS";
    default: return NULL;
    }
}

static void
verification_explain(long result, char reason[NET_TLS_REASON_MAX])
{
    const char *text = verification_text(result);

    snprintf(reason, NET_TLS_REASON_MAX, "TLS: the other end's certificate %s%s",
             text != NULL ? "" : "is not valid: ",
             text != NULL ? text : X509_verify_cert_error_string(result));
}

bool
net_tls_still_trusts(SSL_CTX *context, const SSL *ssl, char reason[NET_TLS_REASON_MAX])
{
    X509 *other = SSL_get0_peer_certificate(ssl);
    long result =
        other != NULL ? verification(context, other, SSL_get_peer_cert_chain(ssl)) : X509_V_OK;

    if (result != X509_V_OK)
        verification_explain(result, reason);
    return result == X509_V_OK;
}

void
net_tls_explain(const SSL *ssl, char reason[NET_TLS_REASON_MAX])
{
    unsigned long error = ERR_peek_error();
    const char *text;

    if (SSL_get_verify_result(ssl) != X509_V_OK) {
        verification_explain(SSL_get_verify_result(ssl), reason);
    } else {
        text = ERR_GET_LIB(error) == ERR_LIB_SSL ? protocol_text(ERR_GET_REASON(error)) : NULL;
        snprintf(reason, NET_TLS_REASON_MAX, "TLS: %s", text != NULL ? text : error_text(error));
    }
    ERR_clear_error();
}
