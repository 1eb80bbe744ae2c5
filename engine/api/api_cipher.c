/* SPDX-License-Identifier: Apache-2.0 */
/* engine/api/api_cipher.c -- encryption and temporary files for kiln's own layers. */
#include "engine/txn/db_state.h"
#include "ftk/temp_file.h"
#include "internal/kiln_frontend.h"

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
kiln_temp_open(bool encrypts, kiln_temp **temp_out)
{
    struct ftk_temp *temp;
    ftk_status rc = ftk_temp_open(NULL, encrypts, &temp);

    *temp_out = (kiln_temp *)temp;
    return rc;
}

void
kiln_temp_close(kiln_temp *temp)
{
    ftk_temp_close((struct ftk_temp *)temp);
}

uint64_t
kiln_temp_size(const kiln_temp *temp)
{
    return ftk_temp_size((const struct ftk_temp *)temp);
}

kiln_status
kiln_temp_read(kiln_temp *temp, void *bytes, size_t size, uint64_t offset)
{
    return ftk_temp_read((struct ftk_temp *)temp, bytes, size, offset);
}

kiln_status
kiln_temp_write(kiln_temp *temp, const void *bytes, size_t size, uint64_t offset)
{
    return ftk_temp_write((struct ftk_temp *)temp, bytes, size, offset);
}

kiln_status
kiln_temp_truncate(kiln_temp *temp, uint64_t size)
{
    return ftk_temp_truncate((struct ftk_temp *)temp, size);
}
