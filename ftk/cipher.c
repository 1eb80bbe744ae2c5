/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/cipher.c -- see ftk/cipher.h.
 *
 * XAES-256-GCM derives an AES-256-GCM key from the first half of the nonce, its *prefix*, and uses
 * the second half as GCM's nonce.  A *lane* is OpenSSL's state for one thread at a time.
 *
 * 1. A lane keeps one random prefix for PREFIX_BYTES_MAX bytes of messages, so it seldom derives a
 *    key.  The second half is drawn from the system in each call, so two copies of a virtual
 *    machine do not repeat a nonce.
 * 2. Encryption and decryption cannot fail for lack of memory: the first lane always exists.
 * 3. Keys and expanded keys lie only in memory that core dumps leave out.
 */
#include "ftk/cipher.h"

#include <openssl/core_names.h>
#include <string.h>
#include <sys/mman.h>

#include "ftk/mem.h"
#include "ftk/openssl.h"
#include "ftk/random.h"
#include "ftk/thread.h"

enum {
    AES_BLOCK = 16,
    HALF_BYTES = FTK_CIPHER_NONCE_BYTES / 2,
    LANES_MAX = 32,
    PREFIX_BYTES_MAX = 1 << 30,
};

/* GCM with the key of one prefix. */
struct keyed {
    void *state;
    uint8_t prefix[HALF_BYTES];
    bool ready;
};

struct lane {
    struct ftk_mutex mutex;
    void *ecb; /* with the cipher's own key */
    struct keyed encrypting, decrypting;
    uint64_t encrypted_bytes; /* under encrypting.prefix */
    uint8_t derived[FTK_CIPHER_KEY_BYTES];
    uint8_t subkey[AES_BLOCK]; /* K1 of the specification */
};

struct ftk_cipher {
    const struct ftk_openssl *openssl;
    _Atomic uint32_t references;
    _Atomic(struct lane *) lanes[LANES_MAX]; /* filled from the front */
    uint8_t key[FTK_CIPHER_KEY_BYTES];
};

/* It covers whole pages of memory, so neighbouring allocations are left out too. */
static void
dump_exclude(void *memory, size_t size)
{
    size_t before = (uintptr_t)memory % ftk_system_page_bytes();

    (void)madvise((uint8_t *)memory - before, before + size, MADV_DONTDUMP);
}

ftk_status
ftk_secret_alloc(size_t size, void **memory_out)
{
    ftk_status rc = ftk_zalloc(size, memory_out);

    if (rc == FTK_OK)
        dump_exclude(*memory_out, size);
    return rc;
}

void
ftk_secret_free(void *memory, size_t size)
{
    if (memory != NULL)
        explicit_bzero(memory, size);
    ftk_free(memory);
}

/* ---- lanes ----------------------------------------------------------------------------------- */

static void *
state_new(const struct ftk_openssl_cipher *kind)
{
    void *state = kind->state_new(kind->provider);

    if (state != NULL)
        dump_exclude(state, FTK_OPENSSL_STATE_BYTES_MAX);
    return state;
}

static void
lane_free(const struct ftk_openssl *openssl, struct lane *lane)
{
    if (lane == NULL)
        return;
    if (lane->ecb != NULL)
        openssl->ecb.state_free(lane->ecb);
    if (lane->encrypting.state != NULL)
        openssl->gcm.state_free(lane->encrypting.state);
    if (lane->decrypting.state != NULL)
        openssl->gcm.state_free(lane->decrypting.state);
    ftk_mutex_release(&lane->mutex);
    ftk_secret_free(lane, sizeof(*lane));
}

static void
blocks_encrypt(const struct ftk_openssl *openssl, struct lane *lane, uint8_t *blocks, size_t size)
{
    size_t done = 0;
    int ok = openssl->ecb.update(lane->ecb, blocks, &done, size, blocks, size);

    FTK_ASSERT(ok == 1 && done == size);
}

/* CMAC's first subkey: the encrypted zero block, doubled in GF(2^128). */
static void
subkey_derive(const struct ftk_openssl *openssl, struct lane *lane)
{
    uint8_t *block = lane->subkey, carry;

    blocks_encrypt(openssl, lane, block, AES_BLOCK);
    carry = block[0] >> 7;
    for (size_t i = 0; i + 1 < AES_BLOCK; i++)
        block[i] = (uint8_t)(block[i] << 1 | block[i + 1] >> 7);
    block[AES_BLOCK - 1] = (uint8_t)(block[AES_BLOCK - 1] << 1 ^ (-carry & 0x87));
}

/* NULL: out of memory.  The thread's last error stays. */
static struct lane *
lane_new(const struct ftk_cipher *cipher)
{
    const struct ftk_openssl *openssl = cipher->openssl;
    const struct ftk_error before = *ftk_error_last();
    struct lane *lane;

    if (ftk_secret_alloc(sizeof(*lane), (void **)&lane) != FTK_OK) {
        ftk_error_set(&before);
        return NULL;
    }
    ftk_mutex_init(&lane->mutex);
    lane->ecb = state_new(&openssl->ecb);
    lane->encrypting.state = state_new(&openssl->gcm);
    lane->decrypting.state = state_new(&openssl->gcm);
    if (lane->ecb == NULL || lane->encrypting.state == NULL || lane->decrypting.state == NULL ||
        !openssl->ecb.encrypt_init(lane->ecb, cipher->key, sizeof(cipher->key), NULL, 0, NULL)) {
        lane_free(openssl, lane);
        return NULL;
    }
    subkey_derive(openssl, lane);
    return lane;
}

static struct lane *
lane_lock(struct ftk_cipher *cipher)
{
    struct lane *lane;

    for (size_t i = 0; i < LANES_MAX; i++) {
        lane = atomic_load_explicit(&cipher->lanes[i], memory_order_acquire);
        if (lane == NULL) {
            struct lane *fresh = lane_new(cipher);

            if (fresh == NULL)
                break;
            if (atomic_compare_exchange_strong(&cipher->lanes[i], &lane, fresh))
                lane = fresh;
            else
                lane_free(cipher->openssl, fresh);
        }
        if (ftk_mutex_try_lock(&lane->mutex))
            return lane;
    }
    lane = atomic_load(&cipher->lanes[0]);
    ftk_mutex_lock(&lane->mutex);
    return lane;
}

/* The key of this prefix, or NULL if `keyed` has it already. */
static const uint8_t *
key_for(const struct ftk_cipher *cipher, struct lane *lane, struct keyed *keyed,
        const uint8_t *prefix)
{
    if (keyed->ready && memcmp(keyed->prefix, prefix, HALF_BYTES) == 0)
        return NULL;
    for (size_t i = 0; i < 2; i++) {
        const uint8_t label[] = {0, (uint8_t)(i + 1), 'X', 0};
        uint8_t *block = lane->derived + i * AES_BLOCK;

        memcpy(block, label, sizeof(label));
        memcpy(block + sizeof(label), prefix, HALF_BYTES);
        for (size_t at = 0; at < AES_BLOCK; at++)
            block[at] ^= lane->subkey[at];
    }
    blocks_encrypt(cipher->openssl, lane, lane->derived, sizeof(lane->derived));
    memcpy(keyed->prefix, prefix, HALF_BYTES);
    keyed->ready = true;
    return lane->derived;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* With a key of zeros, which the caller sets before cipher_complete. */
static ftk_status
cipher_new(struct ftk_cipher **cipher_out)
{
    const struct ftk_openssl *openssl;
    ftk_status rc;

    *cipher_out = NULL;
    FTK_TRY(ftk_openssl_load(&openssl));
    FTK_TRY(ftk_secret_alloc(sizeof(**cipher_out), (void **)cipher_out));
    (*cipher_out)->openssl = openssl;
    atomic_store(&(*cipher_out)->references, 1);
out:
    return rc;
}

/* `status` is that of setting the key.  After an error there is no cipher. */
static ftk_status
cipher_complete(ftk_status status, struct ftk_cipher **cipher_inout)
{
    if (status == FTK_OK) {
        struct lane *first = lane_new(*cipher_inout);

        atomic_store(&(*cipher_inout)->lanes[0], first);
        if (first != NULL)
            return FTK_OK;
        status = FTK_FAIL(FTK_NOMEM, "out of memory for a cipher");
    }
    ftk_cipher_close(*cipher_inout);
    *cipher_inout = NULL;
    return status;
}

/* memcpy would leave the key in vector registers, which core dumps and signal frames include. */
static void
key_copy(volatile uint8_t *to, const uint8_t *from)
{
    for (size_t i = 0; i < FTK_CIPHER_KEY_BYTES; i++)
        to[i] = from[i];
}

ftk_status
ftk_cipher_open(const uint8_t *key, struct ftk_cipher **cipher_out)
{
    ftk_status rc = cipher_new(cipher_out);

    if (rc == FTK_OK && key != NULL)
        key_copy((*cipher_out)->key, key);
    else if (rc == FTK_OK)
        ftk_random_system((*cipher_out)->key, FTK_CIPHER_KEY_BYTES);
    return cipher_complete(rc, cipher_out);
}

ftk_status
ftk_cipher_derive(struct ftk_span passphrase, struct ftk_span salt, uint32_t cost,
                  struct ftk_cipher **cipher_out)
{
    ftk_status rc = cipher_new(cipher_out);

    if (rc == FTK_OK)
        rc = ftk_openssl_scrypt(passphrase, salt, cost, (*cipher_out)->key, FTK_CIPHER_KEY_BYTES);
    return cipher_complete(rc, cipher_out);
}

struct ftk_cipher *
ftk_cipher_share(struct ftk_cipher *cipher)
{
    if (cipher != NULL)
        atomic_fetch_add(&cipher->references, 1);
    return cipher;
}

void
ftk_cipher_close(struct ftk_cipher *cipher)
{
    if (cipher == NULL || atomic_fetch_sub(&cipher->references, 1) > 1)
        return;
    for (size_t i = 0; i < LANES_MAX; i++)
        lane_free(cipher->openssl, atomic_load(&cipher->lanes[i]));
    ftk_secret_free(cipher, sizeof(*cipher));
}

void
ftk_cipher_wrap(struct ftk_cipher *outer, struct ftk_span context, const struct ftk_cipher *inner,
                uint8_t wrapped_out[FTK_CIPHER_WRAPPED_BYTES])
{
    ftk_cipher_encrypt(outer, NULL, context, (struct ftk_span){inner->key, sizeof(inner->key)},
                       wrapped_out);
}

ftk_status
ftk_cipher_unwrap(struct ftk_cipher *outer, struct ftk_span context,
                  const uint8_t wrapped[FTK_CIPHER_WRAPPED_BYTES], struct ftk_cipher **inner_out)
{
    const struct ftk_span message = {wrapped, FTK_CIPHER_WRAPPED_BYTES};
    ftk_status rc = cipher_new(inner_out);

    if (rc == FTK_OK && !ftk_cipher_decrypt(outer, context, message, (*inner_out)->key))
        rc = FTK_FAIL(FTK_BAD_SECRET, "the key is wrong");
    return cipher_complete(rc, inner_out);
}

/* ---- messages -------------------------------------------------------------------------------- */

static void
nonce_take(struct ftk_nonces *nonces, uint8_t half_out[HALF_BYTES])
{
    if (!nonces->drawn)
        ftk_random_system(nonces->next, sizeof(nonces->next));
    nonces->drawn = true;
    memcpy(half_out, nonces->next, HALF_BYTES);
    ftk_put_le64(nonces->next, ftk_get_le64(nonces->next) + 1);
}

/* Returns what the final step does: in a decryption, whether the tag matches. */
static bool
gcm_run(const struct ftk_openssl_cipher *gcm, void *state, struct ftk_span context,
        struct ftk_span from, uint8_t *to)
{
    size_t done = 0;
    int ok = gcm->update(state, NULL, &done, context.size, context.bytes, context.size);

    ok &= gcm->update(state, to, &done, from.size, from.bytes, from.size);
    FTK_ASSERT(ok == 1 && done == from.size);
    return gcm->final(state, to + from.size, &done, 0) == 1;
}

void
ftk_cipher_encrypt(struct ftk_cipher *cipher, struct ftk_nonces *nonces, struct ftk_span context,
                   struct ftk_span plain, uint8_t *to)
{
    const struct ftk_openssl_cipher *gcm = &cipher->openssl->gcm;
    uint8_t *nonce = to + plain.size;
    OSSL_PARAM tag[] = {OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG,
                                                nonce + FTK_CIPHER_NONCE_BYTES,
                                                FTK_CIPHER_TAG_BYTES),
                        OSSL_PARAM_END};
    struct ftk_nonces own = {0};
    struct lane *lane;
    struct keyed *keyed;
    bool ok;

    nonce_take(nonces != NULL ? nonces : &own, nonce + HALF_BYTES);
    lane = lane_lock(cipher);
    keyed = &lane->encrypting;
    if (keyed->ready && lane->encrypted_bytes < PREFIX_BYTES_MAX) {
        memcpy(nonce, keyed->prefix, HALF_BYTES);
    } else {
        ftk_random_system(nonce, HALF_BYTES);
        lane->encrypted_bytes = 0;
    }
    lane->encrypted_bytes += plain.size + FTK_CIPHER_TRAILER_BYTES;
    ok = gcm->encrypt_init(keyed->state, key_for(cipher, lane, keyed, nonce), FTK_CIPHER_KEY_BYTES,
                           nonce + HALF_BYTES, HALF_BYTES, NULL) &&
         gcm_run(gcm, keyed->state, context, plain, to) && gcm->params_get(keyed->state, tag);
    FTK_ASSERT(ok);
    ftk_mutex_unlock(&lane->mutex);
}

bool
ftk_cipher_decrypt(struct ftk_cipher *cipher, struct ftk_span context, struct ftk_span message,
                   uint8_t *to)
{
    const struct ftk_openssl_cipher *gcm = &cipher->openssl->gcm;
    uint8_t trailer[FTK_CIPHER_TRAILER_BYTES];
    const OSSL_PARAM tag[] = {OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG,
                                                      trailer + FTK_CIPHER_NONCE_BYTES,
                                                      FTK_CIPHER_TAG_BYTES),
                              OSSL_PARAM_END};
    struct lane *lane;
    struct keyed *keyed;
    bool ok;

    if (message.size < sizeof(trailer))
        return false;
    message.size -= sizeof(trailer);
    memcpy(trailer, message.bytes + message.size, sizeof(trailer));
    lane = lane_lock(cipher);
    keyed = &lane->decrypting;
    ok = gcm->decrypt_init(keyed->state, key_for(cipher, lane, keyed, trailer),
                           FTK_CIPHER_KEY_BYTES, trailer + HALF_BYTES, HALF_BYTES, tag);
    FTK_ASSERT(ok);
    ok = gcm_run(gcm, keyed->state, context, message, to);
    ftk_mutex_unlock(&lane->mutex);
    if (!ok)
        memset(to, 0, message.size);
    return ok;
}
