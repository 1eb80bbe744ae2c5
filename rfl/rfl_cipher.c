/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_cipher.c -- see rfl/rfl_cipher.h. */
#include "rfl/rfl_cipher.h"

enum { LINK_BYTES = 8, CONTEXT_BYTES = 26 };
static_assert(RFL_CIPHER_BYTES == LINK_BYTES + FTK_CIPHER_TRAILER_BYTES, "link, nonce and tag");

static struct ftk_span
record_context(uint64_t seed, const struct rfl__record_header *header,
               uint8_t memory[CONTEXT_BYTES])
{
    memory[0] = FTK_CIPHER_FOR_LOG;
    memory[1] = header->kind;
    ftk_put_le64(memory + 2, seed);
    ftk_put_le64(memory + 10, header->lsn);
    ftk_put_le32(memory + 18, header->salt);
    ftk_put_le32(memory + 22, header->stream);
    return (struct ftk_span){memory, CONTEXT_BYTES};
}

void
rfl__body_encrypt(struct ftk_cipher *cipher, uint64_t seed, const struct rfl__record_header *header,
                  uint64_t link, uint8_t *body)
{
    const size_t size = header->body_size - RFL_CIPHER_BYTES;
    uint8_t context[CONTEXT_BYTES];

    FTK_ASSERT(header->flags == RFL_FLAG_ENCRYPTED && link <= header->lsn);
    ftk_put_le64(body + size, link);
    ftk_cipher_encrypt(cipher, NULL, record_context(seed, header, context),
                       (struct ftk_span){body, size + LINK_BYTES}, body);
}

bool
rfl__body_decrypt(struct ftk_cipher *cipher, uint64_t seed, struct rfl__record_header *header,
                  uint8_t *body, uint64_t *link_out)
{
    uint8_t context[CONTEXT_BYTES];

    *link_out = 0;
    if (header->flags != RFL_FLAG_ENCRYPTED ||
        !ftk_cipher_decrypt(cipher, record_context(seed, header, context),
                            (struct ftk_span){body, header->body_size}, body))
        return false;
    header->body_size -= RFL_CIPHER_BYTES;
    *link_out = ftk_get_le64(body + header->body_size);
    return true;
}
