/* SPDX-License-Identifier: Apache-2.0 */
/* engine/open/keys.c -- see engine/open/keys.h. */
#include "engine/open/keys.h"

#include <string.h>

#include "engine/open/durable_pin.h"
#include "engine/open/secret_held.h"
#include "engine/page/page_checksum.h"
#include "engine/recovery/early.h"
#include "ftk/temp_file.h"

const kiln_secret *keys_test_secret;
const kiln_secret keys_no_secret;

void
db_keys_inherit(kiln_db *db, const struct db_keys *keys)
{
    FTK_ASSERT(db->keys.data == NULL);
    db->keys.data = ftk_cipher_share(keys->data);
    memcpy(db->keys.envelope, keys->envelope, sizeof(keys->envelope));
    db->options.secret = NULL;
}

ftk_status
db_keys_make(kiln_db *db)
{
    const kiln_secret *secret = db->options.secret;
    const bool has_chosen = db->keys.data != NULL || db->filling != NULL || db->sink != NULL;
    kiln_secret *held = NULL;
    ftk_status rc = FTK_OK;

    db->options.secret = NULL;
    if (secret == NULL && !has_chosen) {
        FTK_TRY(secret_default_hold(SECRET_UNKNOWN, &held));
        secret = held;
    }
    if (secret == NULL || secret == &keys_no_secret)
        goto out;
    FTK_ASSERT(db->keys.data == NULL);
    FTK_TRY(ftk_cipher_open(NULL, &db->keys.data));
    rc = secret_envelope_make(secret, db->keys.data, db->keys.envelope);
out:
    secret_held_release(held);
    return rc;
}

void
db_shape_set(kiln_db *db, const uint8_t identity[16], uint32_t page_bytes)
{
    struct ftk_page_cipher *pages = &db->keys.pages;

    memmove(db->identity, identity, sizeof(db->identity));
    db->salt = ftk_checksum(db->identity, sizeof(db->identity), 0);
    db->page_bytes = page_bytes;
    db->node_bytes = page_node_bytes(page_bytes, db->keys.data != NULL);
    if (db->keys.data == NULL)
        return;
    *pages = (struct ftk_page_cipher){
        .cipher = db->keys.data, .page_bytes = page_bytes, .first_byte = HEADER_REGION_BYTES};
    memcpy(pages->identity, db->identity, sizeof(pages->identity));
    ftk_temp_encrypt_from_now();
    db->data->pages = pages;
    if (db->data_cached != NULL)
        db->data_cached->pages = pages;
}

ftk_status
db_keys_unlock(kiln_db *db, const struct header *header)
{
    const kiln_secret *secret = db->options.secret;
    ftk_status rc = FTK_OK;

    db->options.secret = NULL;
    if (header->flags & HEADER_ENCRYPTED) {
        if (db->keys.data == NULL)
            FTK_TRY(secret_envelope_open(secret, header->envelope, db->path, NULL, &db->keys.data));
        FTK_TRY(header_authenticate(header, db->keys.data));
        memcpy(db->keys.envelope, header->envelope, sizeof(header->envelope));
    } else if (secret != NULL || db->keys.data != NULL) {
        FTK_TRY(FTK_FAIL(FTK_BAD_SECRET, "%s is not encrypted, but a key or passphrase was given",
                         db->path));
    }
    db_shape_set(db, header->identity, header->page_bytes);
out:
    return rc;
}

void
db_keys_put(kiln_db *db, struct header *header)
{
    if (db->keys.data == NULL)
        return;
    header->flags |= HEADER_ENCRYPTED;
    ftk_mutex_lock(&db->error_mutex);
    memcpy(header->envelope, db->keys.envelope, sizeof(header->envelope));
    ftk_mutex_unlock(&db->error_mutex);
}

ftk_status
db_keys_current(kiln_db *db, struct db_keys *keys_out)
{
    struct header header;
    ftk_status rc = FTK_OK;

    *keys_out = (struct db_keys){.data = db->keys.data};
    if (db->keys.data != NULL && (rc = durable_header_read(db->data, &header)) == FTK_OK)
        memcpy(keys_out->envelope, header.envelope, sizeof(header.envelope));
    return rc;
}

/* ---- a new secret ---------------------------------------------------------------------------- */

static const uint8_t change_context[] = {FTK_CIPHER_FOR_KEY};

ftk_status
db_keys_change_make(kiln_db *db, const kiln_secret *secret, uint8_t change_out[KEYS_CHANGE_BYTES])
{
    ftk_status rc;

    if (db->keys.data == NULL)
        return FTK_FAIL(FTK_STATE, "%s is not encrypted, so it has no key to change", db->path);
    FTK_TRY(secret_envelope_make(secret, db->keys.data, change_out));
    ftk_cipher_encrypt(db->keys.data, NULL, (struct ftk_span){change_context, 1},
                       (struct ftk_span){change_out, ENVELOPE_BYTES}, change_out);
out:
    return rc;
}

/* The header has two slots, and each checkpoint replaces the envelope in one.  If this ends after
 * the first, the next open for writing replaces the other (header_settle). */
ftk_status
db_keys_change_apply(kiln_db *db, const uint8_t change[KEYS_CHANGE_BYTES])
{
    uint8_t envelope[ENVELOPE_BYTES];
    ftk_status rc;

    FTK_ASSERT(db->guest == NULL && !db->read_only);
    if (db->keys.data == NULL ||
        !ftk_cipher_decrypt(db->keys.data, (struct ftk_span){change_context, 1},
                            (struct ftk_span){change, KEYS_CHANGE_BYTES}, envelope))
        return FTK_FAIL(FTK_BAD_SECRET, "the request to change the key of %s is not authentic",
                        db->path);
    FTK_TRY(early_wait(db));
    FTK_TRY(db_check_failed(db));
    ftk_mutex_lock(&db->error_mutex);
    memcpy(db->keys.envelope, envelope, sizeof(envelope));
    ftk_mutex_unlock(&db->error_mutex);
    for (unsigned slot = 0; slot < HEADER_SLOTS; slot++)
        FTK_TRY(db_checkpoint_interruptible(db, true));
out:
    return rc;
}
