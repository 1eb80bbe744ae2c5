/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/cipher.h -- authenticated encryption with XAES-256-GCM (c2sp.org/XAES-256-GCM).
 *
 * An encrypted message is its ciphertext, then a trailer with the nonce (24) and the tag (16).  Its
 * *context* is authenticated but not stored.  A context begins with a `enum ftk_cipher_use`, so
 * that a message of one kind never passes for another.
 *
 * OpenSSL's libcrypto is loaded by the first call that needs it.  Any thread may use a cipher.  A
 * forked child must not use its parent's.
 */
#ifndef FTK_CIPHER_H
#define FTK_CIPHER_H

#include "ftk/buffer.h"

enum {
    FTK_CIPHER_KEY_BYTES = 32,
    FTK_CIPHER_NONCE_BYTES = 24,
    FTK_CIPHER_TAG_BYTES = 16,
    FTK_CIPHER_TRAILER_BYTES = FTK_CIPHER_NONCE_BYTES + FTK_CIPHER_TAG_BYTES,
    FTK_CIPHER_WRAPPED_BYTES = FTK_CIPHER_KEY_BYTES + FTK_CIPHER_TRAILER_BYTES,
};

/* These numbers are part of the stored formats. */
enum ftk_cipher_use {
    FTK_CIPHER_FOR_KEY = 1,
    FTK_CIPHER_FOR_HEADER = 2,
    FTK_CIPHER_FOR_PAGE = 3,
    FTK_CIPHER_FOR_LOG = 4,
    FTK_CIPHER_FOR_BACKUP = 5,
    FTK_CIPHER_FOR_RING = 6,
    FTK_CIPHER_FOR_TEMP = 7,
    FTK_CIPHER_FOR_SET = 8,
};

struct ftk_cipher; /* a key, and the state that uses it */

/* Nonces for a series of messages of one thread, from one draw of the system's entropy.  Begin with
 * all zeros, and discard it within the same call. */
struct ftk_nonces {
    uint8_t next[FTK_CIPHER_NONCE_BYTES / 2];
    bool drawn;
};

/* `key` is copied; NULL: a random one.  errors: FTK_NOMEM, FTK_UNSUPPORTED (no OpenSSL). */
ftk_status ftk_cipher_open(const uint8_t *key, struct ftk_cipher **cipher_out);
/* The key is scrypt(passphrase, salt) with N = 2^cost, r = 8 and p = 1, which needs 2^cost KiB.
 * errors: FTK_NOMEM, FTK_UNSUPPORTED (no OpenSSL, or no scrypt in it). */
ftk_status ftk_cipher_derive(struct ftk_span passphrase, struct ftk_span salt, uint32_t cost,
                             struct ftk_cipher **cipher_out);
/* Add a reference.  The last ftk_cipher_close erases the key.  Both accept NULL. */
struct ftk_cipher *ftk_cipher_share(struct ftk_cipher *cipher);
void ftk_cipher_close(struct ftk_cipher *cipher);

/* Write plain.size + FTK_CIPHER_TRAILER_BYTES bytes to `to`, which is plain.bytes or does not
 * overlap it.  `nonces` may be NULL. */
void ftk_cipher_encrypt(struct ftk_cipher *cipher, struct ftk_nonces *nonces,
                        struct ftk_span context, struct ftk_span plain, uint8_t *to);
/* Write message.size - FTK_CIPHER_TRAILER_BYTES bytes to `to`, with the same rule for overlap.
 * Returns false, and writes zeros, if the message is not authentic in this context. */
bool ftk_cipher_decrypt(struct ftk_cipher *cipher, struct ftk_span context, struct ftk_span message,
                        uint8_t *to);

/* Encrypt the key of `inner`, and the reverse.  errors: FTK_BAD_SECRET, FTK_NOMEM. */
void ftk_cipher_wrap(struct ftk_cipher *outer, struct ftk_span context,
                     const struct ftk_cipher *inner, uint8_t wrapped_out[FTK_CIPHER_WRAPPED_BYTES]);
ftk_status ftk_cipher_unwrap(struct ftk_cipher *outer, struct ftk_span context,
                             const uint8_t wrapped[FTK_CIPHER_WRAPPED_BYTES],
                             struct ftk_cipher **inner_out);

/* Zeroed memory for a key or passphrase, which core dumps leave out.  errors: FTK_NOMEM. */
ftk_status ftk_secret_alloc(size_t size, void **memory_out);
void ftk_secret_free(void *memory, size_t size); /* erases it first; NULL is fine */

#endif
