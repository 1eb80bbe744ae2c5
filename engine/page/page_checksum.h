/* SPDX-License-Identifier: Apache-2.0 */
/* engine/page/page_checksum.h -- the checksum of a tree page. */
#ifndef ENGINE_PAGE_CHECKSUM_H
#define ENGINE_PAGE_CHECKSUM_H

#include "engine/page/page_format.h"
#include "ftk/checksum.h"
#include "ftk/cipher.h"

/* The part of a page that a node may use.  The rest is zero when the checksum is computed. */
static inline uint32_t
page_node_bytes(uint32_t page_bytes, bool encrypted)
{
    return encrypted ? page_bytes - FTK_CIPHER_TRAILER_BYTES : page_bytes;
}

/* Covers every byte after the checksum field.  `salt` ties the page to its database. */
static inline uint64_t
page_checksum(const void *page, uint32_t page_bytes, uint64_t page_id, uint64_t salt)
{
    return ftk_checksum((const uint8_t *)page + PAGE_BIRTH, page_bytes - PAGE_BIRTH,
                        page_id ^ salt);
}

#endif
