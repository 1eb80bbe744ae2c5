/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/net/net_certificates.c -- see net_certificates.h. */
#include "protocol/net/net_certificates.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/buffer.h"
#include "ftk/random.h"

enum { HOST_MAX = 127, SERIAL_BITS = 127, COMMON_NAME_MAX = 64 };
#define CLOCK_SLACK_S 3600 /* a certificate is valid on a host whose clock is this far behind */
#define HOST_BYTES "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

/* Write the hosts in the syntax of subjectAltName. */
static ftk_status
hosts_encode(const char *hosts, struct ftk_buffer *names)
{
    for (;; hosts++) {
        size_t size = strcspn(hosts, ",");
        uint8_t number[sizeof(struct in6_addr)];
        char host[HOST_MAX + 1];
        bool is_number;

        snprintf(host, sizeof(host), "%.*s", (int)size, hosts);
        is_number = inet_pton(AF_INET, host, number) == 1 || inet_pton(AF_INET6, host, number) == 1;
        if (size == 0 || size > HOST_MAX || (!is_number && strspn(host, HOST_BYTES) != size))
            return FTK_FAIL(FTK_INVALID,
                            "\"%s\" is not a host name or an IP address; give it without a port",
                            host);
        hosts += size;
        ftk_buffer_printf(names, "%s:%s", is_number ? "IP" : "DNS", host);
        ftk_buffer_u8(names, (uint8_t)*hosts);
        if (*hosts == 0)
            return ftk_buffer_status(names);
    }
}

ftk_status
net_hosts_check(const char *hosts)
{
    struct ftk_buffer names = {0};
    ftk_status rc = hosts_encode(hosts, &names);

    ftk_buffer_release(&names);
    return rc;
}

static bool
extend(X509 *certificate, X509 *issuer, int kind, const char *value)
{
    X509_EXTENSION *extension;
    X509V3_CTX context;
    bool added;

    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    extension = X509V3_EXT_nconf_nid(NULL, &context, kind, value);
    added = extension != NULL && X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return added;
}

/* `names` is NULL for a client. */
static bool
extensions_add(X509 *own, X509 *issuer, const char *names)
{
    if (!extend(own, issuer, NID_subject_key_identifier, "hash"))
        return false;
    if (own == issuer)
        return extend(own, issuer, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
               extend(own, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    return extend(own, issuer, NID_authority_key_identifier, "keyid,issuer") &&
           extend(own, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
           extend(own, issuer, NID_key_usage, "critical,digitalSignature") &&
           extend(own, issuer, NID_ext_key_usage,
                  names != NULL ? "serverAuth,clientAuth" : "clientAuth") &&
           (names == NULL || extend(own, issuer, NID_subject_alt_name, names));
}

/* `other` may be NULL. */
static bool
outlasts(const X509 *own, const X509 *other)
{
    return other == NULL ||
           ASN1_TIME_compare(X509_get0_notAfter(own), X509_get0_notAfter(other)) > 0;
}

static const X509 *
limit_of(const struct net_identity *ca)
{
    return ca->limit != NULL ? ca->limit : ca->certificate;
}

int
net_ca_days(const struct net_identity *ca, char date[NET_TLS_DATE_MAX])
{
    int days = 0, seconds = 0;

    (void)ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(limit_of(ca)));
    net_tls_date_text(X509_get0_notAfter(limit_of(ca)), date);
    return days + (seconds > 0);
}

static bool
end_limit(X509 *own, const struct net_identity *ca)
{
    return !outlasts(own, limit_of(ca)) ||
           X509_set1_notAfter(own, X509_get0_notAfter(limit_of(ca)));
}

static bool
fields_set(X509 *own, const X509 *issuer, const struct net_subject *subject)
{
    BIGNUM *serial = BN_new();
    bool done = serial != NULL && BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, 0) &&
                BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(own)) != NULL &&
                X509_set_version(own, X509_VERSION_3) &&
                X509_gmtime_adj(X509_getm_notBefore(own), -CLOCK_SLACK_S) != NULL &&
                X509_time_adj_ex(X509_getm_notAfter(own), (int)subject->days, 0, NULL) != NULL &&
                X509_NAME_add_entry_by_NID(X509_get_subject_name(own), NID_commonName, MBSTRING_ASC,
                                           (const unsigned char *)subject->name,
                                           (int)strnlen(subject->name, COMMON_NAME_MAX), -1, 0) &&
                X509_set_issuer_name(own, X509_get_subject_name(issuer));

    BN_free(serial);
    return done;
}

ftk_status
net_identity_create(const struct net_identity *ca, const struct net_subject *subject,
                    struct net_identity *own)
{
    const struct net_identity *issuer = ca != NULL ? ca : own;
    struct ftk_buffer names = {0};
    ftk_status rc = FTK_OK;

    *own = (struct net_identity){.certificate = X509_new(), .key = EVP_EC_gen("P-256")};
    if (subject->hosts != NULL)
        FTK_TRY(hosts_encode(subject->hosts, &names));
    if (own->certificate == NULL || own->key == NULL ||
        !X509_set_pubkey(own->certificate, own->key) ||
        !fields_set(own->certificate, issuer->certificate, subject) ||
        !end_limit(own->certificate, issuer) ||
        !extensions_add(own->certificate, issuer->certificate, (const char *)names.bytes) ||
        X509_sign(own->certificate, issuer->key, NULL) <= 0) {
        const char *reason = ERR_reason_error_string(ERR_get_error());

        rc = FTK_FAIL(FTK_INVALID, "cannot create a certificate for %s: %s", subject->name,
                      reason != NULL ? reason : "out of memory");
    }
out:
    if (rc != FTK_OK)
        net_identity_release(own);
    ftk_buffer_release(&names);
    return rc;
}

void
net_identity_release(struct net_identity *identity)
{
    X509_free(identity->certificate);
    X509_free(identity->limit);
    EVP_PKEY_free(identity->key);
    *identity = (struct net_identity){0};
}

/* ---- files ---- */

static FILE *
file_open(const char *stem, const char *suffix, bool *missing_out)
{
    char path[PATH_MAX + 8];
    FILE *file;

    snprintf(path, sizeof(path), "%s%s", stem, suffix);
    file = fopen(path, "re");
    *missing_out = file == NULL && errno == ENOENT;
    return file;
}

static int /* NOLINTNEXTLINE(readability-non-const-parameter) */
passphrase_refuse(char *passphrase, int capacity, int writes, void *asked)
{
    (void)passphrase, (void)capacity, (void)writes;
    *(bool *)asked = true;
    return -1;
}

/* Of `own` and its issuers in `all`, the one that expires first. */
static X509 *
first_to_expire(STACK_OF(X509) * all, X509 *own)
{
    X509 *first = own;

    for (int depth = 0; own != NULL && depth < sk_X509_num(all); depth++) {
        X509 *issuer = NULL;

        for (int i = 0; i < sk_X509_num(all) && X509_self_signed(own, 0) != 1; i++) {
            X509 *next = sk_X509_value(all, i);

            if (X509_check_issued(next, own) == X509_V_OK && outlasts(next, issuer))
                issuer = next;
        }
        if (issuer != NULL && outlasts(first, issuer))
            first = issuer;
        own = issuer;
    }
    return first;
}

/* The file may have several certificates: a CA's issuers, or an old and a new CA. */
static ftk_status
certificate_choose(STACK_OF(X509) * all, const char *stem, struct net_identity *ca)
{
    X509 *own = NULL;

    for (int i = 0; i < sk_X509_num(all); i++) {
        X509 *next = sk_X509_value(all, i);

        if (X509_check_private_key(next, ca->key) && outlasts(next, own))
            own = next;
    }
    if (own == NULL)
        return FTK_FAIL(FTK_INVALID, "%s.key does not belong to the certificate", stem);
    if (X509_check_ca(own) == 0)
        return FTK_FAIL(FTK_INVALID, "%s.pem is not the certificate of a CA", stem);
    if (X509_cmp_current_time(X509_get0_notBefore(own)) > 0)
        return FTK_FAIL(FTK_INVALID, "%s.pem is not valid yet; check the clock", stem);
    X509_up_ref(ca->certificate = own);
    X509_up_ref(ca->limit = first_to_expire(all, own));
    if (X509_cmp_current_time(X509_get0_notAfter(ca->limit)) <= 0)
        return FTK_FAIL(FTK_INVALID, "%s%s.pem has expired",
                        ca->limit != own ? "the issuer in " : "", stem);
    return FTK_OK;
}

ftk_status
net_ca_read(const char *stem, struct net_identity *ca)
{
    bool no_certificate, no_key, encrypted = false;
    FILE *certificates = file_open(stem, ".pem", &no_certificate);
    FILE *key = file_open(stem, ".key", &no_key);
    STACK_OF(X509) *all = sk_X509_new_null();
    ftk_status rc;

    *ca = (struct net_identity){0};
    if (certificates != NULL) {
        X509 *next;

        while ((next = PEM_read_X509(certificates, NULL, passphrase_refuse, &encrypted)) != NULL)
            if (all == NULL || sk_X509_push(all, next) <= 0)
                X509_free(next);
        (void)fclose(certificates);
    }
    if (key != NULL) {
        ca->key = PEM_read_PrivateKey(key, NULL, passphrase_refuse, &encrypted);
        (void)fclose(key);
    }
    if (no_certificate && no_key)
        rc = FTK_FAIL(FTK_NOTFOUND, "%s.pem does not exist", stem);
    else if (encrypted)
        rc = FTK_FAIL(FTK_INVALID, "%s.key is encrypted: remove its passphrase with openssl pkey",
                      stem);
    else if (sk_X509_num(all) <= 0 || ca->key == NULL)
        rc = FTK_FAIL(FTK_INVALID, "%s.%s is missing, unreadable or not a PEM file", stem,
                      sk_X509_num(all) <= 0 ? "pem" : "key");
    else
        rc = certificate_choose(all, stem, ca);
    if (rc != FTK_OK)
        net_identity_release(ca);
    sk_X509_pop_free(all, X509_free);
    ERR_clear_error();
    return rc;
}

static ftk_status
file_write(const struct net_identity *identity, const char *stem, bool is_key)
{
    char path[PATH_MAX + 8], temporary[PATH_MAX + 16];
    FILE *file = NULL;
    int descriptor, error;
    bool written;

    snprintf(path, sizeof(path), "%s.%s", stem, is_key ? "key" : "pem");
    snprintf(temporary, sizeof(temporary), "%s.XXXXXX", path);
    descriptor = mkstemp(temporary);
    written = descriptor >= 0 && (file = fdopen(descriptor, "w")) != NULL &&
              (is_key ? PEM_write_PrivateKey(file, identity->key, NULL, NULL, 0, NULL, NULL)
                      : PEM_write_X509(file, identity->certificate)) &&
              fflush(file) == 0 && fchmod(descriptor, is_key ? 0600 : 0644) == 0 &&
              fsync(descriptor) == 0 && rename(temporary, path) == 0;
    error = errno;
    if (file != NULL)
        (void)fclose(file);
    else if (descriptor >= 0)
        close(descriptor);
    if (written)
        return FTK_OK;
    if (descriptor >= 0)
        unlink(temporary);
    return FTK_FAIL_OS(FTK_IO, error, "cannot write %.150s: %s", path, strerror(error));
}

/* The link publishes a complete file, and never replaces one. */
ftk_status
net_password_create(const char *path)
{
    char temporary[PATH_MAX + 8];
    uint64_t bits[2];
    int descriptor, error;
    bool written;

    ftk_random_system(bits, sizeof(bits));
    snprintf(temporary, sizeof(temporary), "%s.XXXXXX", path);
    descriptor = mkstemp(temporary);
    written = descriptor >= 0 &&
              dprintf(descriptor, "%016" PRIx64 "%016" PRIx64 "\n", bits[0], bits[1]) > 0 &&
              fsync(descriptor) == 0 && link(temporary, path) == 0;
    error = errno;
    if (descriptor >= 0) {
        close(descriptor);
        unlink(temporary);
    }
    if (written)
        return FTK_OK;
    return FTK_FAIL_OS(error == EEXIST ? FTK_EXISTS : FTK_IO, error, "cannot write %.150s: %s",
                       path, strerror(error));
}

ftk_status
net_identity_write(const struct net_identity *identity, const char *stem)
{
    ftk_status rc = file_write(identity, stem, true);

    return rc != FTK_OK ? rc : file_write(identity, stem, false);
}
