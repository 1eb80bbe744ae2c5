/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/backup/backup_cipher.c -- the frames of an encrypted backup.
 *
 * A frame's context is the manifest up to its header, the frame's two sizes, and the trailer of the
 * previous frame.  For the first frame, the header's MAC stands in for that trailer.  So frames
 * cannot be dropped, reordered or taken from another backup.
 */
#include <string.h>

#include "engine/backup/backup_internal.h"

enum {
    CONTEXT_MANIFEST = 1,
    CONTEXT_SIZES = CONTEXT_MANIFEST + MANIFEST_HEADER,
    CONTEXT_PREVIOUS = CONTEXT_SIZES + FRAME_CHECKSUM,
};

void
backup__cipher_init(struct backup_cipher *cipher, struct ftk_cipher *key,
                    const uint8_t manifest[MANIFEST_BYTES])
{
    *cipher = (struct backup_cipher){.key = key, .context = {FTK_CIPHER_FOR_BACKUP}};
    memcpy(cipher->context + CONTEXT_MANIFEST, manifest, MANIFEST_HEADER);
    memcpy(cipher->context + CONTEXT_PREVIOUS, manifest + MANIFEST_HEADER + HEADER_MAC,
           FTK_CIPHER_TRAILER_BYTES);
}

static struct ftk_span
frame_context(struct backup_cipher *cipher, const uint8_t head[FRAME_HEAD_BYTES])
{
    memcpy(cipher->context + CONTEXT_SIZES, head, FRAME_CHECKSUM);
    return (struct ftk_span){cipher->context, sizeof(cipher->context)};
}

void
backup__frame_encrypt(struct backup_cipher *cipher, const uint8_t head[FRAME_HEAD_BYTES],
                      const void *stored, uint8_t *message_out)
{
    const size_t size = ftk_get_le32(head + FRAME_STORED_BYTES);

    ftk_cipher_encrypt(cipher->key, NULL, frame_context(cipher, head),
                       (struct ftk_span){stored, size}, message_out);
    memcpy(cipher->context + CONTEXT_PREVIOUS, message_out + size, FTK_CIPHER_TRAILER_BYTES);
}

bool
backup__frame_decrypt(struct backup_cipher *cipher, const uint8_t head[FRAME_HEAD_BYTES],
                      uint8_t *message_inout)
{
    const size_t size = ftk_get_le32(head + FRAME_STORED_BYTES);
    const struct ftk_span message = {message_inout, size + FTK_CIPHER_TRAILER_BYTES};

    if (!ftk_cipher_decrypt(cipher->key, frame_context(cipher, head), message, message_inout))
        return false;
    memcpy(cipher->context + CONTEXT_PREVIOUS, message_inout + size, FTK_CIPHER_TRAILER_BYTES);
    return true;
}
