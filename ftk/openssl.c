/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/openssl.c -- see ftk/openssl.h. */
#include "ftk/openssl.h"

#include <dlfcn.h>
#include <openssl/provider.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define LIBRARY "libcrypto.so.3"
#define FUNCTION(library, name) ((__typeof__(name) *)dlsym((library), #name))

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
cipher_find(void *library, const char *name, struct ftk_openssl_cipher *cipher)
{
    const OSSL_PROVIDER *provider;
    const OSSL_ALGORITHM *algorithm;
    int no_store = 0;

    cipher->fetched = FUNCTION(library, EVP_CIPHER_fetch)(NULL, name, NULL);
    if (cipher->fetched == NULL)
        return false;
    provider = FUNCTION(library, EVP_CIPHER_get0_provider)(cipher->fetched);
    cipher->provider = FUNCTION(library, OSSL_PROVIDER_get0_provider_ctx)(provider);
    algorithm =
        FUNCTION(library, OSSL_PROVIDER_query_operation)(provider, OSSL_OP_CIPHER, &no_store);
    for (; algorithm != NULL && algorithm->algorithm_names != NULL; algorithm++)
        if (has_name(algorithm->algorithm_names, name))
            functions_take(algorithm->implementation, cipher);
    return cipher->state_new != NULL && cipher->state_free != NULL &&
           cipher->encrypt_init != NULL && cipher->decrypt_init != NULL && cipher->update != NULL &&
           cipher->final != NULL && cipher->params_get != NULL;
}

static void
load(void)
{
    /* A package has its own copy under this name: see packaging/bundle_libraries.sh. */
    void *library = dlopen("kiln-" LIBRARY, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);

    if (library == NULL)
        library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
    if (library == NULL) {
        (void)snprintf(failure, sizeof(failure), "%s", dlerror());
        return;
    }
    loaded.scrypt = FUNCTION(library, EVP_PBE_scrypt);
    if (!cipher_find(library, "AES-256-ECB", &loaded.ecb) ||
        !cipher_find(library, "AES-256-GCM", &loaded.gcm))
        (void)snprintf(failure, sizeof(failure), LIBRARY " offers no AES-256 in ECB and GCM mode");
}

ftk_status
ftk_openssl_load(const struct ftk_openssl **openssl_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    *openssl_out = NULL;
    (void)pthread_once(&once, load);
    if (failure[0] != '\0')
        return FTK_FAIL(FTK_UNSUPPORTED, "encryption needs OpenSSL 3: %s", failure);
    *openssl_out = &loaded;
    return FTK_OK;
}
