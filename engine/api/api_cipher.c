/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_cipher.c -- encryption for kiln's own layers (kiln_frontend.h). */
#include "engine/txn/db_state.h"
#include "ftk/cipher.h"
#include "ftk/temp_file.h"
#include "kiln_frontend.h"

enum { CONTEXT_BYTES = 1 + sizeof(uint64_t) };
static_assert(KILN_TEMP_TRAILER_BYTES == FTK_CIPHER_TRAILER_BYTES, "a block is one message");

bool
kiln_db_is_encrypted(const kiln_db *db)
{
    return db->keys.data != NULL;
}

bool
kiln_temp_must_encrypt(void)
{
    return ftk_temp_must_encrypt();
}

/* memcpy would leave the key in vector registers, which core dumps include. */
kiln_status
kiln_secret_key_copy(void *key, uint8_t *key_out)
{
    for (size_t i = 0; i < KILN_SECRET_KEY_BYTES; i++)
        key_out[i] = ((const volatile uint8_t *)key)[i];
    return KILN_OK;
}

kiln_status
kiln_temp_key_new(kiln_temp_key **key_out)
{
    struct ftk_cipher *cipher;
    ftk_status rc = ftk_cipher_open(NULL, &cipher);

    *key_out = (kiln_temp_key *)cipher;
    return rc;
}

void
kiln_temp_key_free(kiln_temp_key *key)
{
    ftk_cipher_close((struct ftk_cipher *)key);
}

static struct ftk_span
context_write(uint64_t number, uint8_t context_out[CONTEXT_BYTES])
{
    context_out[0] = FTK_CIPHER_FOR_TEMP;
    ftk_put_le64(context_out + 1, number);
    return (struct ftk_span){context_out, CONTEXT_BYTES};
}

void
kiln_temp_encrypt(kiln_temp_key *key, uint64_t number, kiln_slice plain, void *stored_out)
{
    uint8_t context[CONTEXT_BYTES];

    ftk_cipher_encrypt((struct ftk_cipher *)key, NULL, context_write(number, context),
                       (struct ftk_span){plain.data, plain.size}, stored_out);
}

bool
kiln_temp_decrypt(kiln_temp_key *key, uint64_t number, kiln_slice stored, void *plain_out)
{
    uint8_t context[CONTEXT_BYTES];

    return ftk_cipher_decrypt((struct ftk_cipher *)key, context_write(number, context),
                              (struct ftk_span){stored.data, stored.size}, plain_out);
}
