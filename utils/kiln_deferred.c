/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_deferred.c -- the command loads OpenSSL and libedit at their first call.
 *
 * Most commands need neither, and loading them takes longer than a small query.  This file defines
 * a *stub* under the name of each function that the command calls, so the linker drops the library.
 * A function that is not listed still works: the linker then keeps its library, which
 * tests/unit/utils/test_utils_start.sh reports.
 *
 * A stub passes on eight machine words and returns one, which the Linux calling conventions of
 * x86-64 and ARM64 allow.  So a listed function may take at most eight arguments, and may take and
 * return only integers and pointers.  This file must not include its declaration.
 */
#include <dlfcn.h>
#include <errno.h>
#include <openssl/opensslv.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#define TEXT(x) #x
#define TEXT_OF(x) TEXT(x)

/* Each list has the names under which a library is tried, and ends with NULL. */
static const char *const crypto_sonames[] = {"libcrypto.so." TEXT_OF(OPENSSL_SHLIB_VERSION), NULL};
static const char *const ssl_sonames[] = {"libssl.so." TEXT_OF(OPENSSL_SHLIB_VERSION), NULL};
static const char *const edit_sonames[] = {"libedit.so.2", "libedit.so.0", NULL};

/* clang-format off */
#define CRYPTO_FUNCTIONS(F)                                                                        \
    F(ASN1_TIME_compare) F(ASN1_TIME_diff) F(ASN1_TIME_to_tm) F(BIO_clear_flags) F(BIO_free)       \
    F(BIO_get_data) F(BIO_meth_new) F(BIO_meth_set_ctrl) F(BIO_meth_set_write) F(BIO_new)          \
    F(BIO_new_file) F(BIO_set_data) F(BIO_set_flags) F(BIO_set_init) F(BN_free) F(BN_new)          \
    F(BN_rand) F(BN_to_ASN1_INTEGER) F(CRYPTO_free) F(ERR_clear_error) F(ERR_get_error)            \
    F(ERR_peek_error) F(ERR_reason_error_string) F(EVP_Digest) F(EVP_EncodeBlock)                  \
    F(EVP_PKEY_Q_keygen) F(EVP_PKEY_free) F(EVP_md5) F(EVP_read_pw_string_min) F(EVP_sha256)       \
    F(HMAC) F(OPENSSL_cleanse) F(OPENSSL_init_crypto) F(OPENSSL_sk_new_null) F(OPENSSL_sk_num)     \
    F(OPENSSL_sk_pop_free) F(OPENSSL_sk_push) F(OPENSSL_sk_value) F(PEM_read_PrivateKey)           \
    F(PEM_read_X509) F(PEM_read_bio_PrivateKey) F(PEM_write_PrivateKey) F(PEM_write_X509)          \
    F(SHA256_Final) F(SHA256_Init) F(SHA256_Update) F(X509V3_EXT_nconf_nid) F(X509V3_set_ctx)      \
    F(X509_EXTENSION_free) F(X509_NAME_add_entry_by_NID) F(X509_STORE_CTX_free)                    \
    F(X509_STORE_CTX_get0_chain) F(X509_STORE_CTX_get0_param) F(X509_STORE_CTX_get_current_cert)   \
    F(X509_STORE_CTX_get_error) F(X509_STORE_CTX_get_error_depth) F(X509_STORE_CTX_init)           \
    F(X509_STORE_CTX_new) F(X509_STORE_CTX_set_error) F(X509_STORE_set_flags)                      \
    F(X509_VERIFY_PARAM_get0_host) F(X509_VERIFY_PARAM_get1_ip_asc)                                \
    F(X509_VERIFY_PARAM_set1_ip_asc) F(X509_add_ext) F(X509_check_ca) F(X509_check_issued)         \
    F(X509_check_host) F(X509_check_ip_asc)                                                        \
    F(X509_check_private_key) F(X509_check_purpose) F(X509_cmp_current_time) F(X509_free)          \
    F(X509_get0_notAfter) F(X509_get0_notBefore) F(X509_get_serialNumber)                          \
    F(X509_get_subject_name) F(X509_getm_notAfter) F(X509_getm_notBefore) F(X509_gmtime_adj)       \
    F(X509_new) F(X509_self_signed) F(X509_set1_notAfter) F(X509_set_issuer_name)                  \
    F(X509_set_pubkey) F(X509_set_version) F(X509_sign) F(X509_time_adj_ex) F(X509_up_ref)         \
    F(X509_verify_cert) F(X509_verify_cert_error_string)
#define SSL_FUNCTIONS(F)                                                                           \
    F(SSL_CTX_ctrl) F(SSL_CTX_free) F(SSL_CTX_get0_certificate) F(SSL_CTX_get_cert_store)          \
    F(SSL_CTX_load_verify_file) F(SSL_CTX_new) F(SSL_CTX_set_ciphersuites)                         \
    F(SSL_CTX_set_default_passwd_cb_userdata) F(SSL_CTX_set_msg_callback)                          \
    F(SSL_CTX_set_num_tickets) F(SSL_CTX_set_options) F(SSL_CTX_up_ref)                            \
    F(SSL_CTX_use_PrivateKey) F(SSL_CTX_use_certificate_chain_file) F(SSL_ctrl) F(SSL_free)        \
    F(SSL_get0_param) F(SSL_get0_peer_certificate) F(SSL_get_SSL_CTX) F(SSL_get_error)             \
    F(SSL_get_ex_data) F(SSL_get_peer_cert_chain) F(SSL_get_verify_result)                         \
    F(SSL_is_init_finished) F(SSL_key_update) F(SSL_new) F(SSL_read_ex) F(SSL_set0_wbio)           \
    F(SSL_set1_host) F(SSL_set_accept_state) F(SSL_set_connect_state) F(SSL_set_ex_data)           \
    F(SSL_set_hostflags) F(SSL_set_rfd) F(SSL_set_verify) F(SSL_want) F(SSL_write_ex)              \
    F(TLS_method)
#define EDIT_FUNCTIONS(F)                                                                          \
    F(el_end) F(el_get) F(el_gets) F(el_init) F(el_insertstr) F(el_line) F(el_set) F(el_source)    \
    F(el_wset) F(history) F(history_end) F(history_init)
/* clang-format on */

enum { EXIT_NO_LIBRARY = 127 }; /* as the dynamic loader exits */

/* It is variadic because some of the functions are. */
typedef intptr_t any_function(intptr_t first, ...);

/* A package's own copy comes first: see packaging/bundle_libraries.sh. */
static void *
library_open(const char *soname)
{
    const int flags = RTLD_NOW | RTLD_LOCAL;
    char bundled[64];
    void *library;

    (void)snprintf(bundled, sizeof(bundled), "kiln-%s", soname);
    library = dlopen(bundled, flags);
    return library != NULL ? library : dlopen(soname, flags);
}

static any_function *
function_load(const char *const *sonames, const char *name)
{
    const int errno_before = errno;
    void *library = NULL, *function;

    for (size_t i = 0; sonames[i] != NULL && library == NULL; i++)
        library = library_open(sonames[i]);
    function = library != NULL ? dlsym(library, name) : NULL;
    if (function == NULL) {
        (void)dprintf(STDERR_FILENO, "kiln: this command needs %s, and cannot load it: %s\n",
                      sonames[0], dlerror());
        _exit(EXIT_NO_LIBRARY);
    }
    errno = errno_before;
    return (any_function *)function;
}

static any_function *
function_find(any_function *_Atomic *known, const char *const *sonames, const char *name)
{
    any_function *function = atomic_load_explicit(known, memory_order_acquire);

    if (function == NULL) {
        function = function_load(sonames, name);
        atomic_store_explicit(known, function, memory_order_release);
    }
    return function;
}

#define PARAMETERS                                                                                 \
    intptr_t a, intptr_t b, intptr_t c, intptr_t d, intptr_t e, intptr_t f, intptr_t g, intptr_t h
#define STUB(sonames, name)                                                                        \
    intptr_t name(PARAMETERS);                                                                     \
    intptr_t name(PARAMETERS)                                                                      \
    {                                                                                              \
        static any_function *_Atomic known;                                                        \
        return function_find(&known, sonames, #name)(a, b, c, d, e, f, g, h);                      \
    }
#define CRYPTO_STUB(name) STUB(crypto_sonames, name)
#define SSL_STUB(name) STUB(ssl_sonames, name)
#define EDIT_STUB(name) STUB(edit_sonames, name)

CRYPTO_FUNCTIONS(CRYPTO_STUB)
SSL_FUNCTIONS(SSL_STUB)
EDIT_FUNCTIONS(EDIT_STUB)
