/* SPDX-License-Identifier: Apache-2.0 */
/* engine/backup/set_cipher.c -- see engine/backup/set_cipher.h. */
#include "engine/backup/set_cipher.h"

#include <string.h>

#include "engine/backup/backup_internal.h"
#include "engine/open/secret.h"

struct sealing {
    struct ftk_cipher *key;
    struct ftk_buffer context;
    struct ftk_span input;
};

bool
set_part_is_marked(const uint8_t head[KILN_BACKUP_MANIFEST_BYTES])
{
    return ftk_get_le64(head + MANIFEST_FILE_NUMBER) == SET_PART_MARK;
}

/* The context has the database's name, because a node checks its caller's right on that name. */
static ftk_status
sealing_begin(const kiln_secret *secret, const char *database, struct ftk_span request,
              struct sealing *sealing)
{
    struct ftk_reader reader = {.left = request};
    const struct ftk_span head = ftk_reader_span(&reader, MANIFEST_BYTES);
    const struct ftk_span digest = ftk_reader_span(&reader, SET_DIGEST_BYTES);
    struct backup_manifest part;
    ftk_status rc;

    if (reader.failed)
        return FTK_FAIL(FTK_INVALID, "the request for a backup's manifest is truncated");
    sealing->input = reader.left;
    ftk_buffer_u8(&sealing->context, FTK_CIPHER_FOR_SET);
    ftk_buffer_add(&sealing->context, digest.bytes, digest.size);
    ftk_buffer_add(&sealing->context, database, strlen(database));
    FTK_TRY(ftk_buffer_status(&sealing->context));
    FTK_TRY(backup__manifest_decode(head.bytes, head.size, "the first partition's file", &part));
    rc = secret_envelope_open(secret, part.header.envelope, "the backup", NULL, &sealing->key);
out:
    return rc;
}

static void
sealing_end(struct sealing *sealing)
{
    ftk_cipher_close(sealing->key);
    ftk_buffer_release(&sealing->context);
}

ftk_status
set_seal(const kiln_secret *secret, const char *database, struct ftk_span request,
         struct ftk_buffer *result)
{
    struct sealing sealing = {0};
    uint8_t *message;
    ftk_status rc;

    FTK_TRY(sealing_begin(secret, database, request, &sealing));
    message = ftk_buffer_reserve(result, sealing.input.size + FTK_CIPHER_TRAILER_BYTES);
    FTK_TRY(ftk_buffer_status(result));
    ftk_cipher_encrypt(sealing.key, NULL, ftk_buffer_span(&sealing.context), sealing.input,
                       message);
    result->size += sealing.input.size + FTK_CIPHER_TRAILER_BYTES;
out:
    sealing_end(&sealing);
    return rc;
}

ftk_status
set_unseal(const kiln_secret *secret, const char *database, struct ftk_span request,
           struct ftk_buffer *result)
{
    struct sealing sealing = {0};
    uint8_t *schema;
    ftk_status rc;

    FTK_TRY(sealing_begin(secret, database, request, &sealing));
    schema = ftk_buffer_reserve(result, sealing.input.size + 1);
    FTK_TRY(ftk_buffer_status(result));
    if (!ftk_cipher_decrypt(sealing.key, ftk_buffer_span(&sealing.context), sealing.input, schema))
        FTK_TRY(
            FTK_FAIL(FTK_CORRUPT, "the backup's manifest fails authentication, so it was altered"));
    FTK_ASSERT(sealing.input.size >= FTK_CIPHER_TRAILER_BYTES);
    result->size += sealing.input.size - FTK_CIPHER_TRAILER_BYTES;
out:
    sealing_end(&sealing);
    return rc;
}
