/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/page/value_page.h -- the pages of a large value in an encrypted database.
 *
 *     | checksum, birth, PAGE_VALUE | content                 | nonce and tag |
 *     0                             VALUE_PAGE_HEADER_BYTES   node_bytes      page_bytes
 *
 * Encryption authenticates a page with its id, but any earlier page with that id is authentic too.
 * The header lets the reader tell those apart: it can never pass for a tree page, whatever the
 * content, and the birth ties it to one value.
 */
#ifndef ENGINE_VALUE_PAGE_H
#define ENGINE_VALUE_PAGE_H

#include <string.h>

#include "engine/page/page_checksum.h"

enum { PAGE_VALUE = 4 }; /* a PAGE_TYPE */

/* Bytes of content in each page. */
static inline uint32_t
value_page_bytes(uint32_t page_bytes)
{
    return page_node_bytes(page_bytes, true) - VALUE_PAGE_HEADER_BYTES;
}

static inline uint32_t
value_page_count(uint32_t page_bytes, uint64_t content_bytes)
{
    return (uint32_t)((content_bytes - 1) / value_page_bytes(page_bytes) + 1);
}

/* Write everything but the content, which is in its place and has `size` bytes. */
static inline void
value_page_frame(uint8_t *page, uint32_t page_bytes, size_t size, uint64_t birth)
{
    FTK_ASSERT(size > 0 && size <= value_page_bytes(page_bytes));
    memset(page, 0, VALUE_PAGE_HEADER_BYTES);
    ftk_put_le64(page + PAGE_BIRTH, birth);
    page[PAGE_TYPE] = PAGE_VALUE;
    memset(page + VALUE_PAGE_HEADER_BYTES + size, 0, page_bytes - VALUE_PAGE_HEADER_BYTES - size);
}

/* Its checksum is that of a tree page, and is checked separately. */
static inline bool
value_page_belongs(const uint8_t *page, uint64_t birth)
{
    return page[PAGE_TYPE] == PAGE_VALUE && ftk_get_le64(page + PAGE_BIRTH) == birth;
}

#endif
