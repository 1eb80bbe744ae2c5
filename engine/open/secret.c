/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/secret.c -- see engine/open/secret.h. */
#include "engine/open/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "engine/open/secret_held.h"
#include "engine/txn/db_state.h"
#include "ftk/random.h"

enum {
    KEY_DIGITS = 2 * KILN_SECRET_KEY_BYTES,
    KEY_FILE_BYTES_MAX = KEY_DIGITS + 2, /* with CR and LF */
};
static_assert(KILN_SECRET_KEY_BYTES == FTK_CIPHER_KEY_BYTES, "a secret's key is a cipher's");
static_assert(SECRET_BYTES >= KILN_SECRET_KEY_BYTES, "the same memory holds either secret");
static_assert(ENVELOPE_KEY + FTK_CIPHER_WRAPPED_BYTES == ENVELOPE_BYTES, "the key is last");

/* ---- files ----------------------------------------------------------------------------------- */

static int
hex_value(uint8_t digit)
{
    if (digit >= '0' && digit <= '9')
        return digit - '0';
    digit |= 0x20;
    return digit >= 'a' && digit <= 'f' ? digit - 'a' + 10 : -1;
}

static bool
is_text(const uint8_t *bytes, size_t size)
{
    for (size_t i = 0; i < size; i++)
        if ((bytes[i] < ' ' || bytes[i] > '~') && bytes[i] != '\n' && bytes[i] != '\r')
            return false;
    return true;
}

/* 32 bytes of text are a password or half of a key, and are refused.  Of random keys, one in 10^13
 * looks like that. */
static bool
key_parse(const uint8_t *bytes, size_t size, volatile uint8_t *key_out)
{
    if (size == KILN_SECRET_KEY_BYTES && !is_text(bytes, size)) {
        for (size_t i = 0; i < size; i++)
            key_out[i] = bytes[i];
        return true;
    }
    if (size > KEY_FILE_BYTES_MAX)
        return false;
    while (size > KEY_DIGITS && (bytes[size - 1] == '\n' || bytes[size - 1] == '\r'))
        size--;
    if (size != KEY_DIGITS)
        return false;
    for (size_t i = 0; i < KILN_SECRET_KEY_BYTES; i++) {
        const int high = hex_value(bytes[2 * i]), low = hex_value(bytes[2 * i + 1]);

        if (high < 0 || low < 0)
            return false;
        key_out[i] = (uint8_t)(high * 16 + low);
    }
    return true;
}

static bool
key_is_zero(const volatile uint8_t *key)
{
    uint8_t any = 0;

    for (size_t i = 0; i < KILN_SECRET_KEY_BYTES; i++)
        any |= key[i];
    return any == 0;
}

/* It may be a pipe.  Returns the bytes read, or -1 with errno. */
static ssize_t
file_read(const char *path, uint8_t *bytes, size_t capacity)
{
    const int descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    ssize_t size = 0, got = 1;
    int error;

    if (descriptor < 0)
        return -1;
    while (got != 0 && size >= 0 && (size_t)size < capacity) {
        got = read(descriptor, bytes + size, capacity - (size_t)size);
        if (got >= 0)
            size += got;
        else if (errno != EINTR)
            size = -1;
    }
    error = errno;
    close(descriptor);
    errno = error;
    return size;
}

ftk_status
secret_key_file_read(const char *path, uint8_t key_out[KILN_SECRET_KEY_BYTES])
{
    enum { CAPACITY = KEY_FILE_BYTES_MAX + 1 };
    uint8_t *bytes = NULL;
    ssize_t size;
    ftk_status rc;

    FTK_TRY(ftk_secret_alloc(CAPACITY, (void **)&bytes));
    size = file_read(path, bytes, CAPACITY);
    if (size < 0) {
        const int error = errno;
        const bool passes = error == EMFILE || error == ENFILE || error == ENOMEM;

        rc = FTK_FAIL_OS(passes ? FTK_NOMEM : FTK_BAD_SECRET, error, "cannot read the key file %s",
                         path);
    } else if (!key_parse(bytes, (size_t)size, key_out)) {
        rc = FTK_FAIL(FTK_BAD_SECRET,
                      "%s is not a key file: it must hold 64 hexadecimal digits or 32 random bytes",
                      path);
    } else if (key_is_zero(key_out)) {
        rc = FTK_FAIL(FTK_BAD_SECRET, "%s holds only zeros, but a key must be random", path);
    }
out:
    ftk_secret_free(bytes, CAPACITY);
    return rc;
}

ftk_status
secret_line_read(int descriptor, const char *name, char line_out[SECRET_BYTES])
{
    size_t size = 0;

    for (; size < SECRET_BYTES; size++) { /* single bytes leave no copy in another buffer */
        const ssize_t got = read(descriptor, line_out + size, 1);

        if (got < 0)
            return FTK_FAIL(FTK_BAD_SECRET, "cannot read the passphrase from %s: %s", name,
                            errno == EINTR ? "interrupted" : strerror(errno));
        if (got == 0 || line_out[size] == '\n' || line_out[size] == '\r')
            break;
        if (line_out[size] == 0)
            return FTK_FAIL(FTK_BAD_SECRET, "the passphrase from %s contains a zero byte", name);
    }
    if (size > SECRET_PASSPHRASE_MAX)
        return FTK_FAIL(FTK_BAD_SECRET, "the passphrase from %s is longer than %d bytes", name,
                        SECRET_PASSPHRASE_MAX);
    line_out[size] = 0;
    return size > 0 ? FTK_OK : FTK_FAIL(FTK_BAD_SECRET, "the passphrase from %s is empty", name);
}

ftk_status
secret_file_read(enum secret_kind kind, const char *path, void *bytes_out)
{
    int descriptor;
    ftk_status rc;

    if (kind == SECRET_KEY)
        return secret_key_file_read(path, bytes_out);
    descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    if (descriptor < 0)
        return FTK_FAIL(FTK_BAD_SECRET, "cannot read the passphrase from %s: %s", path,
                        strerror(errno));
    rc = secret_line_read(descriptor, path, bytes_out);
    close(descriptor);
    return rc;
}

static kiln_status
key_copy(void *key, uint8_t *key_out)
{
    for (size_t i = 0; i < KILN_SECRET_KEY_BYTES; i++)
        key_out[i] = ((const volatile uint8_t *)key)[i];
    return KILN_OK;
}

kiln_secret
secret_of_bytes(enum secret_kind kind, void *bytes)
{
    kiln_secret secret = {.size = sizeof(secret), .context = bytes};

    if (kind == SECRET_KEY)
        secret.callback = key_copy;
    else
        secret.passphrase = bytes;
    return secret;
}

/* ---- envelopes ------------------------------------------------------------------------------- */

ftk_status
secret_read(const kiln_secret *theirs, kiln_secret *secret_out)
{
    ftk_status rc;

    *secret_out = (kiln_secret)KILN_SECRET_INIT;
    rc = struct_options_read(theirs, "kiln_secret", secret_out, sizeof(*secret_out));
    if (rc != FTK_OK || secret_out->callback == secret_held__mark)
        return rc;
    if ((secret_out->key_file != NULL) + (secret_out->passphrase != NULL) +
            (secret_out->callback != NULL) !=
        1)
        return FTK_FAIL(FTK_INVALID, "a secret needs exactly one of key_file, passphrase and "
                                     "callback");
    if (secret_out->passphrase != NULL && secret_out->passphrase[0] == '\0')
        return FTK_FAIL(FTK_INVALID, "the passphrase is empty");
    return FTK_OK;
}

static ftk_status
callback_run(const kiln_secret *secret, uint8_t *key_out)
{
    const kiln_status status = secret->callback(secret->context, key_out);

    if (status != KILN_OK)
        return FTK_FAIL(FTK_BAD_SECRET, "the key callback failed: %s", ftk_status_text(status));
    return key_is_zero(key_out) ? FTK_FAIL(FTK_BAD_SECRET, "the key callback wrote no key")
                                : FTK_OK;
}

ftk_status
secret_key_get(const kiln_secret *known, uint8_t key_out[KILN_SECRET_KEY_BYTES])
{
    return known->key_file != NULL ? secret_key_file_read(known->key_file, key_out)
                                   : callback_run(known, key_out);
}

/* The cipher that protects this envelope, whose cost and salt are set. */
static ftk_status
secret_cipher(const kiln_secret *secret, const uint8_t *envelope, struct ftk_cipher **cipher_out)
{
    uint8_t *key = NULL;
    ftk_status rc;

    *cipher_out = NULL;
    if (secret->callback == secret_held__mark)
        return secret_held__derive(secret, envelope, cipher_out);
    if (secret->passphrase != NULL)
        return ftk_cipher_derive(
            (struct ftk_span){(const uint8_t *)secret->passphrase, strlen(secret->passphrase)},
            (struct ftk_span){envelope + ENVELOPE_SALT, ENVELOPE_KEY - ENVELOPE_SALT},
            envelope[ENVELOPE_COST], cipher_out);
    FTK_TRY(ftk_secret_alloc(KILN_SECRET_KEY_BYTES, (void **)&key));
    FTK_TRY(secret_key_get(secret, key));
    rc = ftk_cipher_open(key, cipher_out);
out:
    ftk_secret_free(key, KILN_SECRET_KEY_BYTES);
    return rc;
}

ftk_status
secret_envelope_make(const kiln_secret *secret, const struct ftk_cipher *data_key,
                     uint8_t envelope_out[ENVELOPE_BYTES])
{
    struct ftk_cipher *outer = NULL;
    kiln_secret known;
    ftk_status rc;

    memset(envelope_out, 0, ENVELOPE_BYTES);
    FTK_TRY(secret_read(secret, &known));
    envelope_out[ENVELOPE_USE] = FTK_CIPHER_FOR_KEY;
    envelope_out[ENVELOPE_COST] = known.passphrase != NULL ? ENVELOPE_COST_DEFAULT : 0;
    ftk_random_system(envelope_out + ENVELOPE_SALT, ENVELOPE_KEY - ENVELOPE_SALT);
    if (known.callback == secret_held__mark)
        secret_held__salt(&known, envelope_out);
    FTK_TRY(secret_cipher(&known, envelope_out, &outer));
    ftk_cipher_wrap(outer, (struct ftk_span){envelope_out, ENVELOPE_KEY}, data_key,
                    envelope_out + ENVELOPE_KEY);
out:
    ftk_cipher_close(outer);
    return rc;
}

static ftk_status
envelope_try(const kiln_secret *secret, const uint8_t *envelope, const char *name,
             struct ftk_cipher **data_key_out)
{
    const bool has_passphrase = envelope[ENVELOPE_COST] != 0;
    const char *needed = has_passphrase ? "passphrase" : "key";
    struct ftk_cipher *outer = NULL;
    ftk_status rc;

    if (has_passphrase != (secret->passphrase != NULL))
        return FTK_FAIL(FTK_BAD_SECRET, "%s is encrypted with a %s, but a %s was given", name,
                        needed, has_passphrase ? "key" : "passphrase");
    FTK_TRY(secret_cipher(secret, envelope, &outer));
    rc = ftk_cipher_unwrap(outer, (struct ftk_span){envelope, ENVELOPE_KEY},
                           envelope + ENVELOPE_KEY, data_key_out);
    if (rc == FTK_BAD_SECRET)
        rc = FTK_FAIL(FTK_BAD_SECRET, "%s: the %s is wrong", name, needed);
out:
    ftk_cipher_close(outer);
    return rc;
}

static ftk_status
default_try(const uint8_t *envelope, const char *name, struct ftk_cipher **data_key_out)
{
    const enum secret_kind kind = envelope[ENVELOPE_COST] != 0 ? SECRET_PASSPHRASE : SECRET_KEY;
    const char *variable = secret_default_variable(kind);
    kiln_secret *held = NULL;
    ftk_status rc;

    FTK_TRY(secret_default_hold(kind, &held));
    if (held == NULL)
        FTK_TRY(FTK_FAIL(FTK_BAD_SECRET, "%s is encrypted: its %s is needed", name,
                         kind == SECRET_KEY ? "key" : "passphrase"));
    rc = envelope_try(held, envelope, name, data_key_out);
    if (rc == FTK_BAD_SECRET)
        rc = FTK_FAIL(rc, "%s: the secret that %s names is wrong", name, variable);
out:
    secret_held_release(held);
    return rc;
}

ftk_status
secret_envelope_open(const kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES],
                     const char *name, bool *fell_back_out, struct ftk_cipher **data_key_out)
{
    struct ftk_error first;
    kiln_secret known;

    *data_key_out = NULL;
    if (envelope[ENVELOPE_USE] != FTK_CIPHER_FOR_KEY || envelope[ENVELOPE_COST] > ENVELOPE_COST_MAX)
        return FTK_FAIL(FTK_CORRUPT, "%s: its encrypted data key is invalid", name);
    if (fell_back_out != NULL)
        *fell_back_out = false;
    if (secret == NULL)
        return default_try(envelope, name, data_key_out);
    for (size_t i = 0; secret != NULL; i++, secret = known.fallback) {
        ftk_status rc =
            i < SECRET_CHAIN_MAX
                ? secret_read(secret, &known)
                : FTK_FAIL(FTK_INVALID, "a secret has over %d fallbacks", SECRET_CHAIN_MAX - 1);

        if (rc == FTK_OK)
            rc = envelope_try(&known, envelope, name, data_key_out);
        if (fell_back_out != NULL)
            *fell_back_out = i > 0;
        if (rc != FTK_BAD_SECRET)
            return rc;
        if (i == 0)
            ftk_error_copy(&first, rc);
    }
    ftk_error_set(&first);
    return FTK_BAD_SECRET;
}
