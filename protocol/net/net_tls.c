/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/net/net_tls.c -- see net_tls.h. */
#include "protocol/net/net_tls.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "ftk/openssl.h"

/* AES-128 is the fastest of these on a processor with AES instructions. */
#define CIPHERS "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
#define CHAIN_BYTES_MAX (32 << 10) /* of the other end's certificates */
#define FAULT_MAX 160
#define OTHER_END "TLS: the other end's certificate "

static const char *
error_text(unsigned long error)
{
    const char *text =
        ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);

    return text != NULL ? text : "unknown error";
}

bool
net_tls_is_running(void)
{
    return OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) == 1;
}

ftk_status
net_tls_stopped(void)
{
    return FTK_FAIL(FTK_INVALID, "cannot use TLS: " FTK_OPENSSL_STOPPED);
}

/* ---- contexts ---- */

/* OpenSSL's configuration may leave it without the algorithms. */
static ftk_status
setup_failure(void)
{
    unsigned long error = ERR_peek_error();

    ERR_clear_error();
    return FTK_FAIL(ERR_GET_REASON(error) == ERR_R_MALLOC_FAILURE ? FTK_NOMEM : FTK_UNSUPPORTED,
                    "cannot set up TLS: %s", error_text(error));
}

/* Without it, OpenSSL would prompt on the terminal. */
static int /* NOLINTNEXTLINE(readability-non-const-parameter) */
passphrase_refuse(char *passphrase, int capacity, int writes, void *asked)
{
    (void)passphrase, (void)capacity, (void)writes;
    *(bool *)asked = true;
    return -1;
}

/* `kind` is what the file should contain. */
static ftk_status
unreadable(const char *what, const char *path, const char *kind)
{
    unsigned long error = ERR_peek_error();
    bool is_weak = ERR_GET_LIB(error) == ERR_LIB_SSL;

    ERR_clear_error();
    if (ERR_SYSTEM_ERROR(error) || is_weak)
        return FTK_FAIL(FTK_INVALID, "cannot %s the TLS %s %s: %s", is_weak ? "use" : "read", what,
                        path, error_text(error));
    return FTK_FAIL(FTK_INVALID, "cannot read the TLS %s %s: it has no intact %s in PEM format",
                    what, path, kind);
}

static ftk_status
key_load(SSL_CTX *context, const struct net_tls_files *files)
{
    BIO *file = BIO_new_file(files->key, "r");
    bool encrypted = false;
    EVP_PKEY *key =
        file != NULL ? PEM_read_bio_PrivateKey(file, NULL, passphrase_refuse, &encrypted) : NULL;
    ftk_status rc = FTK_OK;

    if (encrypted)
        rc = FTK_FAIL(FTK_INVALID,
                      "the TLS key %s is encrypted: remove its passphrase with openssl pkey",
                      files->key);
    else if (key != NULL && !X509_check_private_key(SSL_CTX_get0_certificate(context), key))
        rc = FTK_FAIL(FTK_INVALID, "the TLS key %s does not belong to the certificate %s",
                      files->key, files->certificate);
    else if (key == NULL || !SSL_CTX_use_PrivateKey(context, key))
        rc = unreadable("key", files->key, "private key");
    ERR_clear_error();
    EVP_PKEY_free(key);
    BIO_free(file);
    return rc;
}

/* A connection's application data is the number of its records since it last asked for new keys. */
static uintptr_t
records_counted(const SSL *ssl)
{
    return (uintptr_t)SSL_get_app_data(ssl);
}

static void
record_count(int sent, int version, int type, const void *bytes, size_t size, SSL *ssl,
             void *context)
{
    (void)sent, (void)version, (void)bytes, (void)size, (void)context;
    if (type == SSL3_RT_HEADER) /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
        SSL_set_app_data(ssl, (void *)(records_counted(ssl) + 1));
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
    if (!net_tls_is_running())
        return net_tls_stopped();
    ERR_clear_error();
    context = SSL_CTX_new(TLS_method());
    if (context == NULL || !SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) ||
        !SSL_CTX_set_ciphersuites(context, CIPHERS))
        FTK_TRY(setup_failure());
    /* Frames and commands carry their length, so a missing close_notify truncates nothing. */
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_max_cert_list(context, CHAIN_BYTES_MAX);
    SSL_CTX_set_default_passwd_cb_userdata(context, no_passphrase);
    SSL_CTX_set_msg_callback(context, record_count);
    /* Each certificate in the CA file is a trust anchor, so an intermediate CA needs no root. */
    X509_STORE_set_flags(SSL_CTX_get_cert_store(context), X509_V_FLAG_PARTIAL_CHAIN);
    if (!SSL_CTX_load_verify_file(context, files->ca))
        FTK_TRY(unreadable("CA certificate", files->ca, "certificate"));
    if (files->key != NULL && !SSL_CTX_use_certificate_chain_file(context, files->certificate))
        FTK_TRY(unreadable("certificate", files->certificate, "certificate"));
    if (files->key != NULL)
        FTK_TRY(key_load(context, files));
    *context_out = context;
    context = NULL;
out:
    SSL_CTX_free(context);
    return rc;
}

/* ---- certificates ---- */

enum { HOST_FLAGS = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS };

static bool
is_for_node(X509 *certificate)
{
    return X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1 &&
           X509_check_purpose(certificate, X509_PURPOSE_SSL_CLIENT, 0) == 1;
}

void
net_tls_date_text(const ASN1_TIME *date, char text[NET_TLS_DATE_MAX])
{
    struct tm parts;

    if (!ASN1_TIME_to_tm(date, &parts) ||
        strftime(text, NET_TLS_DATE_MAX, "%Y-%m-%d %H:%M UTC", &parts) == 0)
        snprintf(text, NET_TLS_DATE_MAX, "an invalid date");
}

/* Describe the error of a verification, as the end of a sentence about the certificate. */
static void
fault_describe(X509_STORE_CTX *check, char fault[FAULT_MAX])
{
    const char *whose = X509_STORE_CTX_get_error_depth(check) > 0 ? "is from a CA that " : "";
    X509_VERIFY_PARAM *wanted = X509_STORE_CTX_get0_param(check);
    X509 *faulty = X509_STORE_CTX_get_current_cert(check);
    int result = X509_STORE_CTX_get_error(check);
    char date[NET_TLS_DATE_MAX], *number = NULL;

    switch (result) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        net_tls_date_text(X509_get0_notAfter(faulty), date);
        snprintf(fault, FAULT_MAX, "%shas expired (%s)", whose, date);
        break;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        net_tls_date_text(X509_get0_notBefore(faulty), date);
        snprintf(fault, FAULT_MAX, "%sis not valid yet (%s); check the clocks", whose, date);
        break;
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
    case X509_V_ERR_HOSTNAME_MISMATCH:
        if (result == X509_V_ERR_IP_ADDRESS_MISMATCH)
            number = X509_VERIFY_PARAM_get1_ip_asc(wanted);
        snprintf(fault, FAULT_MAX, "does not name the host that was dialed (%s)",
                 number != NULL                           ? number
                 : result == X509_V_ERR_HOSTNAME_MISMATCH ? X509_VERIFY_PARAM_get0_host(wanted, 0)
                                                          : "an IP address");
        OPENSSL_free(number);
        break;
    case X509_V_ERR_INVALID_PURPOSE:
        snprintf(fault, FAULT_MAX, "%sis not for this role: a client's is not a node's", whose);
        break;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        snprintf(fault, FAULT_MAX, "is not signed by this cluster's CA");
        break;
    default:
        snprintf(fault, FAULT_MAX, "%sis not valid: %s", whose,
                 X509_verify_cert_error_string(result));
    }
}

struct verdict {
    int result;                   /* X509_V_OK, or why the CA does not accept the certificate */
    char fault[FAULT_MAX];        /* that reason in words */
    struct net_tls_expiry expiry; /* of as much of the chain as was found */
};

static void
expiry_find(STACK_OF(X509) * chain, struct net_tls_expiry *expiry)
{
    const ASN1_TIME *first = NULL;
    struct tm date;
    int seconds;

    for (int i = 0; i < sk_X509_num(chain); i++) {
        const ASN1_TIME *end = X509_get0_notAfter(sk_X509_value(chain, i));

        if (first == NULL || ASN1_TIME_compare(end, first) <= 0) {
            first = end;
            expiry->is_ca = i > 0;
        }
    }
    if (first == NULL || ASN1_TIME_to_tm(first, &date) != 1)
        return;
    expiry->end_s = timegm(&date);
    net_tls_date_text(first, expiry->date);
    (void)ASN1_TIME_diff(&expiry->days, &seconds, NULL, first);
}

static struct verdict
chain_verify(SSL_CTX *context, X509 *certificate, STACK_OF(X509) * chain)
{
    struct verdict verdict = {X509_V_ERR_OUT_OF_MEM, "cannot be checked: out of memory", {0}};
    X509_STORE_CTX *check = X509_STORE_CTX_new();

    if (check != NULL &&
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context), certificate, chain)) {
        if (X509_verify_cert(check) == 1) {
            verdict = (struct verdict){.result = X509_V_OK};
        } else if (X509_STORE_CTX_get_error(check) != X509_V_OK) {
            verdict.result = X509_STORE_CTX_get_error(check);
            fault_describe(check, verdict.fault);
        }
        expiry_find(X509_STORE_CTX_get0_chain(check), &verdict.expiry);
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return verdict;
}

static struct verdict
own_verify(SSL_CTX *context)
{
    X509 *own = SSL_CTX_get0_certificate(context);
    STACK_OF(X509) *chain = NULL;

    if (own == NULL)
        return (struct verdict){X509_V_ERR_UNSPECIFIED, "is missing", {0}};
    SSL_CTX_get0_chain_certs(context, &chain);
    return chain_verify(context, own, chain);
}

ftk_status
net_tls_check_node(SSL_CTX *context, struct net_tls_expiry *expiry_out)
{
    struct verdict own = own_verify(context);

    *expiry_out = own.expiry;
    if (own.result == X509_V_OK && is_for_node(SSL_CTX_get0_certificate(context)))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "this node's TLS certificate is not valid: it %s",
                    own.result != X509_V_OK ? own.fault
                                            : "must allow server and client authentication");
}

bool
net_tls_names_host(SSL_CTX *context, const char *host)
{
    X509 *own = SSL_CTX_get0_certificate(context);

    return X509_check_ip_asc(own, host, 0) == 1 ||
           X509_check_host(own, host, 0, HOST_FLAGS, NULL) == 1;
}

/* ---- handshakes ---- */

/* OpenSSL discards a refused chain, so the callback describes it for net_tls_explain. */
static thread_local char handshake_fault[FAULT_MAX];

static int
other_verify(int valid, X509_STORE_CTX *check)
{
    if (!valid)
        fault_describe(check, handshake_fault);
    return valid;
}

static int
node_verify(int valid, X509_STORE_CTX *check)
{
    if (valid && X509_STORE_CTX_get_error_depth(check) == 0 &&
        !is_for_node(X509_STORE_CTX_get_current_cert(check))) {
        X509_STORE_CTX_set_error(check, X509_V_ERR_INVALID_PURPOSE);
        valid = 0;
    }
    return other_verify(valid, check);
}

bool
net_tls_connect_to(SSL *ssl, const char *host)
{
    char name[TLSEXT_MAXLEN_host_name + 1];
    size_t size = strlen(host);

    SSL_set_connect_state(ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, other_verify);
    SSL_set_hostflags(ssl, HOST_FLAGS);
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1)
        return true;
    /* The server name has no final dot, and is no IP address (RFC 6066, section 3). */
    snprintf(name, sizeof(name), "%.*s", (int)(size - (size > 1 && host[size - 1] == '.')), host);
    return SSL_set1_host(ssl, host) == 1 &&
           (strchr(name, ':') != NULL || SSL_set_tlsext_host_name(ssl, name) == 1);
}

void
net_tls_require_node(SSL *ssl)
{
    SSL_set_verify(ssl, SSL_VERIFY_PEER, node_verify);
}

void
net_tls_accept_from(SSL *ssl, enum net_tls_accepts accepts)
{
    SSL_set_accept_state(ssl);
    if (accepts != NET_TLS_ANYONE)
        SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                       accepts == NET_TLS_NODES ? node_verify : other_verify);
}

bool
net_tls_still_trusts(SSL_CTX *context, const SSL *ssl, char reason[NET_TLS_REASON_MAX])
{
    X509 *other = SSL_get0_peer_certificate(ssl);
    struct verdict verdict;

    if (other == NULL)
        return true;
    verdict = chain_verify(context, other, SSL_get_peer_cert_chain(ssl));
    snprintf(reason, NET_TLS_REASON_MAX, OTHER_END "%s", verdict.fault);
    return verdict.result == X509_V_OK;
}

/* ---- key updates ---- */

_Atomic uint32_t net_tls_key_records_max = 1 << 23;
_Atomic uint64_t net_tls_key_updates;

bool
net_tls_write(SSL *ssl, const void *bytes, size_t size, size_t *written_out)
{
    /* OpenSSL refuses an update while a record is only partly written. */
    if (records_counted(ssl) >= net_tls_key_records_max && !SSL_want_write(ssl) &&
        SSL_is_init_finished(ssl) && SSL_key_update(ssl, SSL_KEY_UPDATE_REQUESTED)) {
        SSL_set_app_data(ssl, NULL);
        net_tls_key_updates++;
    }
    return SSL_write_ex(ssl, bytes, size, written_out) == 1;
}

/* ---- failures ---- */

static const char *
protocol_text(int reason)
{
    switch (reason) {
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
        return "the other end refused our certificate: it has expired, or its CA has";
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
        return "the other end refused our certificate: it is not signed by that cluster's CA";
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
        return "the other end refused our certificate: it is not for this role";
    case SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
        return "the other end refused our certificate: its signature does not match";
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
        return "the other end refused our certificate: check its host names, and the clocks";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
        return "the other end requires a certificate: see --tls-cert or KILN_TLS_CERT, or check "
               "that this is not the peer port";
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: return "the other end sent no certificate";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION: return "the other end does not support TLS 1.3";
    case SSL_R_WRONG_VERSION_NUMBER: return "the other end does not use TLS";
    default: return NULL;
    }
}

/* An alert does not say which date is wrong, or whose, but our own chain may show it. */
static bool
own_dates_explain(const SSL *ssl, int alert, char reason[NET_TLS_REASON_MAX])
{
    struct verdict own;

    if (alert != SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED &&
        alert != SSL_R_SSLV3_ALERT_BAD_CERTIFICATE)
        return false;
    own = own_verify(SSL_get_SSL_CTX(ssl));
    if (own.result != X509_V_ERR_CERT_HAS_EXPIRED && own.result != X509_V_ERR_CERT_NOT_YET_VALID)
        return false;
    snprintf(reason, NET_TLS_REASON_MAX, "TLS: the other end refused our certificate: it %s",
             own.fault);
    return true;
}

void
net_tls_explain(const SSL *ssl, char reason[NET_TLS_REASON_MAX])
{
    unsigned long error = ERR_peek_error();
    int code = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
    const char *text = protocol_text(code);

    if (SSL_get_verify_result(ssl) != X509_V_OK)
        snprintf(reason, NET_TLS_REASON_MAX, OTHER_END "%s", handshake_fault);
    else if (!own_dates_explain(ssl, code, reason))
        snprintf(reason, NET_TLS_REASON_MAX, "TLS: %s", text != NULL ? text : error_text(error));
    ERR_clear_error();
}
