/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/secret_held.c -- see engine/open/secret_held.h. */
#include "engine/open/secret_held.h"

#include <string.h>

#include "engine/open/keys.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/thread.h"

enum {
    SALT_BYTES = ENVELOPE_KEY - ENVELOPE_SALT,
    SALTS_MAX = 320, /* one for each node of the largest cluster, and some for backups */
};

struct derived {
    uint8_t cost, salt[SALT_BYTES];
    struct ftk_cipher *cipher; /* NULL: the place is free */
};

/* One link of the chain. */
struct held {
    kiln_secret secret; /* first */
    struct held *next;
    uint8_t *bytes; /* the key, or the passphrase with its terminating zero */
    size_t size;

    /* Of a passphrase. */
    uint8_t salt[SALT_BYTES];
    struct ftk_mutex derive_mutex; /* held during scrypt, which bounds its memory; taken first */
    struct ftk_mutex mutex;        /* guards what follows */
    size_t derived_count;
    struct derived derived[SALTS_MAX];
};

kiln_status
secret_held__mark(void *context, uint8_t *key_out)
{
    (void)context;
    memset(key_out, 0, KILN_SECRET_KEY_BYTES);
    return FTK_ANSWER(FTK_STATE, "a passphrase has no key without a salt");
}

static kiln_status
key_copy(void *context, uint8_t *key_out)
{
    const struct held *held = context;

    for (size_t i = 0; i < KILN_SECRET_KEY_BYTES; i++) /* not through vector registers */
        ((volatile uint8_t *)key_out)[i] = held->bytes[i];
    return KILN_OK;
}

static ftk_status
link_fill(struct held *held, const kiln_secret *known)
{
    ftk_status rc;

    ftk_mutex_init(&held->derive_mutex);
    ftk_mutex_init(&held->mutex);
    held->secret =
        (kiln_secret){.size = sizeof(kiln_secret), .callback = key_copy, .context = held};
    held->size = known->passphrase != NULL ? strlen(known->passphrase) + 1 : KILN_SECRET_KEY_BYTES;
    FTK_TRY(ftk_secret_alloc(held->size, (void **)&held->bytes));
    if (known->passphrase == NULL) {
        rc = secret_key_get(known, held->bytes);
        goto out;
    }
    memcpy(held->bytes, known->passphrase, held->size);
    held->secret.passphrase = (const char *)held->bytes;
    held->secret.callback = secret_held__mark;
    ftk_random_system(held->salt, sizeof(held->salt));
out:
    return rc;
}

ftk_status
secret_hold(const kiln_secret *given, kiln_secret **held_out)
{
    struct held *first = NULL, *last = NULL;
    ftk_status rc = FTK_OK;
    kiln_secret known;

    *held_out = NULL;
    for (size_t i = 0; given != NULL; i++, given = known.fallback) {
        struct held *held;

        if (i == SECRET_CHAIN_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a secret has over %d fallbacks", SECRET_CHAIN_MAX - 1));
        FTK_TRY(secret_read(given, &known));
        FTK_TRY(FTK_NEW(&held));
        if (last != NULL) {
            last->next = held;
            last->secret.fallback = &held->secret;
        } else {
            first = held;
        }
        last = held;
        FTK_TRY(link_fill(held, &known));
    }
    *held_out = (kiln_secret *)first;
    first = NULL;
out:
    secret_held_release((kiln_secret *)first);
    return rc;
}

void
secret_held_release(kiln_secret *secret)
{
    for (struct held *held = (struct held *)secret, *next; held != NULL; held = next) {
        next = held->next;
        for (size_t i = 0; i < SALTS_MAX; i++)
            ftk_cipher_close(held->derived[i].cipher);
        ftk_secret_free(held->bytes, held->size);
        ftk_mutex_release(&held->mutex);
        ftk_mutex_release(&held->derive_mutex);
        ftk_free(held);
    }
}

/* ---- passphrases ---- */

/* A new reference, or NULL. */
static struct ftk_cipher *
derived_find(struct held *held, const uint8_t *envelope)
{
    struct ftk_cipher *cipher = NULL;

    ftk_mutex_lock(&held->mutex);
    for (const struct derived *at = held->derived; cipher == NULL && at < held->derived + SALTS_MAX;
         at++) {
        if (at->cost == envelope[ENVELOPE_COST] &&
            memcmp(at->salt, envelope + ENVELOPE_SALT, SALT_BYTES) == 0)
            cipher = ftk_cipher_share(at->cipher);
    }
    ftk_mutex_unlock(&held->mutex);
    return cipher;
}

/* When all places are taken, the oldest gives way. */
static void
derived_add(struct held *held, const uint8_t *envelope, struct ftk_cipher *cipher)
{
    struct derived *place;

    ftk_mutex_lock(&held->mutex);
    place = &held->derived[held->derived_count++ % SALTS_MAX];
    ftk_cipher_close(place->cipher);
    *place = (struct derived){.cost = envelope[ENVELOPE_COST], .cipher = ftk_cipher_share(cipher)};
    memcpy(place->salt, envelope + ENVELOPE_SALT, SALT_BYTES);
    ftk_mutex_unlock(&held->mutex);
}

ftk_status
secret_held__derive(const kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES],
                    struct ftk_cipher **cipher_out)
{
    struct held *held = secret->context;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(secret->callback == secret_held__mark && envelope[ENVELOPE_COST] != 0);
    if ((*cipher_out = derived_find(held, envelope)) != NULL)
        return FTK_OK;
    ftk_mutex_lock(&held->derive_mutex);
    if ((*cipher_out = derived_find(held, envelope)) == NULL) {
        rc = ftk_cipher_derive((struct ftk_span){held->bytes, held->size - 1},
                               (struct ftk_span){envelope + ENVELOPE_SALT, SALT_BYTES},
                               envelope[ENVELOPE_COST], cipher_out);
        if (rc == FTK_OK)
            derived_add(held, envelope, *cipher_out);
    }
    ftk_mutex_unlock(&held->derive_mutex);
    return rc;
}

void
secret_held__salt(const kiln_secret *secret, uint8_t envelope_inout[ENVELOPE_BYTES])
{
    const struct held *held = secret->context;

    FTK_ASSERT(secret->callback == secret_held__mark);
    memcpy(envelope_inout + ENVELOPE_SALT, held->salt, SALT_BYTES);
}

void
secret_held_salt_adopt(kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES])
{
    memcpy(((struct held *)secret)->salt, envelope + ENVELOPE_SALT, SALT_BYTES);
}

/* ---- envelopes of others ---- */

/* It is opened with one link at a time, because a later link need not run scrypt. */
static ftk_status
link_check(struct held *held, const uint8_t *envelope, bool may_block)
{
    kiln_secret alone = held->secret;
    struct ftk_cipher *cipher = NULL;
    ftk_status rc;

    if (!may_block && alone.passphrase != NULL && envelope[ENVELOPE_COST] != 0 &&
        (cipher = derived_find(held, envelope)) == NULL)
        return FTK_ANSWER(FTK_WOULDBLOCK, "the key of a passphrase is not derived yet");
    ftk_cipher_close(cipher);
    alone.fallback = NULL;
    rc = secret_envelope_open(&alone, envelope, "the envelope", NULL, &cipher);
    ftk_cipher_close(cipher);
    return rc;
}

ftk_status
secret_held_check(const kiln_secret *secret, const uint8_t envelope[ENVELOPE_BYTES], bool may_block)
{
    ftk_status rc = FTK_BAD_SECRET;

    for (struct held *held = secret->context; held != NULL && rc == FTK_BAD_SECRET;
         held = held->next)
        rc = link_check(held, envelope, may_block);
    return rc;
}

ftk_status
secret_held_renew(kiln_db *db, const kiln_secret *secret)
{
    const uint8_t *envelope = db->keys.envelope;
    uint8_t change[KEYS_CHANGE_BYTES];
    struct held *held;
    ftk_status rc;

    if (secret == NULL)
        return FTK_OK;
    held = secret->context;
    if ((secret->passphrase == NULL ||
         memcmp(held->salt, envelope + ENVELOPE_SALT, SALT_BYTES) == 0) &&
        link_check(held, envelope, true) == FTK_OK)
        return FTK_OK;
    rc = db_keys_change_make(db, secret, change);
    return rc != FTK_OK ? rc : db_keys_change_apply(db, change);
}

/* The tag takes the place of the log's salt.  An empty database gets it with its first checkpoint,
 * because until then it has nothing that could be shown in the wrong place. */
ftk_status
secret_held_name_check(kiln_db *db, const char *name)
{
    const uint32_t tag = (uint32_t)ftk_checksum(name, strlen(name), 0) | 1;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(db->options.flags & KILN_EXTERNAL_LOG);
    if (db->keys.data == NULL || db->history.log_salt == tag)
        return FTK_OK;
    if (db->history.log_salt != 0)
        return FTK_FAIL(FTK_CORRUPT,
                        "%.150s has the data file of another database; put its own back, or "
                        "replace this node",
                        db->path);
    if (db->read_only)
        return FTK_OK;
    db->history.log_salt = tag;
    for (unsigned slot = 0; slot < HEADER_SLOTS && db->durable_id != 0; slot++)
        FTK_TRY(db_checkpoint_interruptible(db, true));
out:
    return rc;
}
