/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_cipher.h -- the bodies of the owner's records in an encrypted log.
 *
 * The stored body is a message (ftk/cipher.h) of the owner's body and a *link*.  Its context is the
 * log's seed and the record's header, so a record cannot be moved or altered.
 *
 * The log's own records, such as fillers, are not encrypted, and anybody can forge one in place of
 * the owner's.  The link reveals that: it is the end of the owner's previous record.  A reader
 * that arrives without having passed that record refuses.  Across a clean close, the owner
 * remembers the link (rfl_options.link_start).
 */
#ifndef RFL_RFL_CIPHER_H
#define RFL_RFL_CIPHER_H

#include "ftk/cipher.h"
#include "rfl/rfl_format.h"

/* `header` is that of the stored record, and the owner's bytes are at the start of `body`. */
void rfl__body_encrypt(struct ftk_cipher *cipher, uint64_t seed,
                       const struct rfl__record_header *header, uint64_t link, uint8_t *body);
/* In place; header->body_size becomes the owner's.  False: the record is not authentic. */
bool rfl__body_decrypt(struct ftk_cipher *cipher, uint64_t seed, struct rfl__record_header *header,
                       uint8_t *body, uint64_t *link_out);

#endif
