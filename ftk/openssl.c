/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/openssl.c -- see ftk/openssl.h. */
#include "ftk/openssl.h"

#include <dlfcn.h>
#include <openssl/err.h>
#include <openssl/provider.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define LIBRARY "libcrypto.so." OPENSSL_MSTR(OPENSSL_SHLIB_VERSION)

enum { SCRYPT_R = 8 };

#define FUNCTIONS(F)                                                                               \
    F(OPENSSL_init_crypto)                                                                         \
    F(ERR_set_mark)                                                                                \
    F(ERR_pop_to_mark)                                                                             \
    F(EVP_CIPHER_fetch)                                                                            \
    F(EVP_CIPHER_get0_provider)                                                                    \
    F(OSSL_PROVIDER_get0_provider_ctx)                                                             \
    F(OSSL_PROVIDER_query_operation)
#define MEMBER(name) typeof(name) *(name);
#define FIND(name)                                                                                 \
    lib.name = (typeof(name) *)dlsym(library, #name);                                              \
    complete &= lib.name != NULL;

static struct {
    FUNCTIONS(MEMBER)
    MEMBER(EVP_PBE_scrypt) /* NULL if OpenSSL was built without it */
} lib;
static struct ftk_openssl loaded;
static char failure[FTK_ERROR_TEXT_MAX / 2]; /* empty after a successful load */

/* `names` is a list that is separated by colons. */
static bool
has_name(const char *names, const char *name)
{
    for (const char *at = names; *at != '\0'; at += *at == ':') {
        size_t size = strcspn(at, ":");

        if (size == strlen(name) && memcmp(at, name, size) == 0)
            return true;
        at += size;
    }
    return false;
}

static void
functions_take(const OSSL_DISPATCH *table, struct ftk_openssl_cipher *cipher)
{
    for (const OSSL_DISPATCH *row = table; row->function_id != 0; row++) {
        switch (row->function_id) {
        case OSSL_FUNC_CIPHER_NEWCTX: cipher->state_new = OSSL_FUNC_cipher_newctx(row); break;
        case OSSL_FUNC_CIPHER_FREECTX: cipher->state_free = OSSL_FUNC_cipher_freectx(row); break;
        case OSSL_FUNC_CIPHER_ENCRYPT_INIT:
            cipher->encrypt_init = OSSL_FUNC_cipher_encrypt_init(row);
            break;
        case OSSL_FUNC_CIPHER_DECRYPT_INIT:
            cipher->decrypt_init = OSSL_FUNC_cipher_decrypt_init(row);
            break;
        case OSSL_FUNC_CIPHER_UPDATE: cipher->update = OSSL_FUNC_cipher_update(row); break;
        case OSSL_FUNC_CIPHER_FINAL: cipher->final = OSSL_FUNC_cipher_final(row); break;
        case OSSL_FUNC_CIPHER_GET_CTX_PARAMS:
            cipher->params_get = OSSL_FUNC_cipher_get_ctx_params(row);
            break;
        default: break;
        }
    }
}

static bool
cipher_find(const char *name, struct ftk_openssl_cipher *cipher)
{
    const OSSL_PROVIDER *provider;
    const OSSL_ALGORITHM *algorithm;
    int no_store = 0;

    cipher->fetched = lib.EVP_CIPHER_fetch(NULL, name, NULL);
    if (cipher->fetched == NULL)
        return false;
    provider = lib.EVP_CIPHER_get0_provider(cipher->fetched);
    cipher->provider = lib.OSSL_PROVIDER_get0_provider_ctx(provider);
    algorithm = lib.OSSL_PROVIDER_query_operation(provider, OSSL_OP_CIPHER, &no_store);
    for (; algorithm != NULL && algorithm->algorithm_names != NULL; algorithm++)
        if (has_name(algorithm->algorithm_names, name))
            functions_take(algorithm->implementation, cipher);
    return cipher->state_new != NULL && cipher->state_free != NULL &&
           cipher->encrypt_init != NULL && cipher->decrypt_init != NULL && cipher->update != NULL &&
           cipher->final != NULL && cipher->params_get != NULL;
}

/* The first of these that exists:
 *  - the copy that the program exports, as Node does.  The dynamic linker would bind the internal
 *    calls of any second copy to that one, and two releases do not share their structs;
 *  - a package's own copy: see packaging/bundle_libraries.sh;
 *  - the release whose headers kiln was compiled with;
 *  - another release, which has the same calls. */
static void *
library_open(void)
{
    static const char *const others[] = {"libcrypto.so.4", "libcrypto.so.3"};
    const int flags = RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE;
    void *library = dlopen(NULL, RTLD_NOW);

    if (library != NULL && dlsym(library, "OSSL_PROVIDER_query_operation") != NULL)
        return library;
    library = dlopen("kiln-" LIBRARY, flags);
    if (library == NULL && (library = dlopen(LIBRARY, flags)) == NULL)
        (void)snprintf(failure, sizeof(failure), "%s", dlerror());
    for (size_t i = 0; library == NULL && i < sizeof(others) / sizeof(*others); i++)
        library = dlopen(others[i], flags);
    if (library != NULL)
        failure[0] = '\0';
    return library;
}

/* The first call also keeps OpenSSL from shutting down at exit, unless the program has used it
 * already.  That would happen before the exit handlers that the program has registered so far. */
static bool
is_running(void)
{
    return lib.OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) == 1;
}

static void
load(void)
{
    void *library = library_open();
    bool complete = true;

    if (library == NULL)
        return;
    FUNCTIONS(FIND)
    lib.EVP_PBE_scrypt = (typeof(EVP_PBE_scrypt) *)dlsym(library, "EVP_PBE_scrypt");
    if (!complete)
        (void)snprintf(failure, sizeof(failure), "libcrypto lacks a function that kiln calls");
    else if (!is_running())
        (void)snprintf(failure, sizeof(failure), FTK_OPENSSL_STOPPED);
    else if (!cipher_find("AES-256-ECB", &loaded.ecb) || !cipher_find("AES-256-GCM", &loaded.gcm))
        (void)snprintf(failure, sizeof(failure), "its providers offer no AES-256 in ECB and GCM");
}

ftk_status
ftk_openssl_load(const struct ftk_openssl **openssl_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    *openssl_out = NULL;
    (void)pthread_once(&once, load);
    if (failure[0] != '\0')
        return FTK_FAIL(FTK_UNSUPPORTED, "encryption needs OpenSSL 3 or 4: %s", failure);
    *openssl_out = &loaded;
    return FTK_OK;
}

/* The program's own OpenSSL errors stay as they were. */
static bool
scrypt_run(struct ftk_span secret, struct ftk_span salt, uint32_t cost, uint8_t *key_out,
           size_t key_size)
{
    const uint64_t rounds = UINT64_C(1) << cost, bytes_max = (rounds + 1024) * 128 * SCRYPT_R;
    bool done;

    (void)lib.ERR_set_mark();
    done = lib.EVP_PBE_scrypt != NULL &&
           lib.EVP_PBE_scrypt((const char *)secret.bytes, secret.size, salt.bytes, salt.size,
                              rounds, SCRYPT_R, 1, bytes_max, key_out, key_size) == 1;
    (void)lib.ERR_pop_to_mark();
    return done;
}

ftk_status
ftk_openssl_scrypt(struct ftk_span secret, struct ftk_span salt, uint32_t cost, uint8_t *key_out,
                   size_t key_size)
{
    const struct ftk_openssl *openssl;
    uint8_t unused[1];
    ftk_status rc = ftk_openssl_load(&openssl);

    if (rc != FTK_OK)
        return rc;
    if (!is_running())
        return FTK_FAIL(FTK_UNSUPPORTED, "cannot run scrypt: " FTK_OPENSSL_STOPPED);
    if (scrypt_run(secret, salt, cost, key_out, key_size))
        return FTK_OK;
    /* The least cost needs only a few KiB, so its failure has another cause. */
    if (scrypt_run(salt, salt, 1, unused, sizeof(unused)))
        return FTK_FAIL(FTK_NOMEM, "out of memory: scrypt needs %llu MiB",
                        (unsigned long long)(UINT64_C(1) << cost >> 10));
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "passphrases and passwords need scrypt, which this OpenSSL does not offer, as "
                    "in FIPS mode; enable its default provider, or use a key file in place of a "
                    "passphrase");
}
