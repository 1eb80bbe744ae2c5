/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/openssl.h -- the parts of OpenSSL 3 or 4 that encryption at rest uses, loaded on demand.
 *
 * Ciphers are called through their provider's functions and not through EVP.  That gives the
 * address of the expanded key, which must be kept out of core dumps.
 */
#ifndef FTK_OPENSSL_H
#define FTK_OPENSSL_H

#include <openssl/core_dispatch.h>
#include <openssl/evp.h>

#include "ftk/buffer.h"

/* OpenSSL 3 shuts down at exit if the program, and not kiln, was the first to use it. */
#define FTK_OPENSSL_STOPPED                                                                        \
    "OpenSSL has shut down; to use it at exit, initialise it with OPENSSL_INIT_NO_ATEXIT"

/* More than the state of any of OpenSSL's AES ciphers, which is about 1,000 bytes. */
enum { FTK_OPENSSL_STATE_BYTES_MAX = 2048 };

struct ftk_openssl_cipher {
    EVP_CIPHER *fetched; /* keeps the provider loaded */
    void *provider;
    OSSL_FUNC_cipher_newctx_fn *state_new;
    OSSL_FUNC_cipher_freectx_fn *state_free;
    OSSL_FUNC_cipher_encrypt_init_fn *encrypt_init;
    OSSL_FUNC_cipher_decrypt_init_fn *decrypt_init;
    OSSL_FUNC_cipher_update_fn *update;
    OSSL_FUNC_cipher_final_fn *final;
    OSSL_FUNC_cipher_get_ctx_params_fn *params_get;
};

struct ftk_openssl {
    struct ftk_openssl_cipher ecb, gcm; /* both AES-256 */
};

/* The result has static storage.  errors: FTK_UNSUPPORTED. */
ftk_status ftk_openssl_load(const struct ftk_openssl **openssl_out);
/* scrypt with N = 2^cost, r = 8 and p = 1, which needs 2^cost KiB.
 * errors: FTK_NOMEM, FTK_UNSUPPORTED (no OpenSSL, it has shut down, or it has no scrypt). */
ftk_status ftk_openssl_scrypt(struct ftk_span secret, struct ftk_span salt, uint32_t cost,
                              uint8_t *key_out, size_t key_size);

#endif
