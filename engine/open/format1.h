/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/open/format1.h -- reads a data file of format 1 (docs/internals/format.md).
 *
 * This is all the code that knows that format.  It reads the file directly, without the cache, and
 * verifies checksums, bounds, key order and key counts.  Every function returns FTK_CORRUPT for
 * damage, FTK_IO, FTK_NOMEM, or the error of a callback.
 */
#ifndef ENGINE_FORMAT1_H
#define ENGINE_FORMAT1_H

#include "engine/page/header.h"
#include "kiln.h"

struct format1; /* format1_open to format1_close */

struct format1_coll {
    uint32_t number;
    uint8_t flags; /* CATALOG_KEYS_ONLY, CATALOG_U64_KEYS */
    kiln_slice name;
    uint64_t root, keys;
    uint32_t height;
};

/* Borrowed during a callback.  value.data is NULL for a value that is stored outside its leaf: the
 * callback reads its value.size bytes with format1_value_read. */
struct format1_item {
    kiln_slice key, value;
};

typedef ftk_status format1_coll_callback(void *context, const struct format1_coll *coll);
typedef ftk_status format1_item_callback(void *context, const struct format1_item *item);

/* The newest intact header of a file that is open without direct I/O.  errors: also FTK_VERSION
 * (it is of another format). */
ftk_status format1_header_read(struct ftk_file *file, struct header *header_out);

/* `file` is open without direct I/O.  It and `header` outlive the reader. */
ftk_status format1_open(struct ftk_file *file, const struct header *header,
                        struct format1 **reader_out);
void format1_close(struct format1 *reader); /* NULL is fine */

ftk_status format1_each_coll(struct format1 *reader, format1_coll_callback *each, void *context);
/* In key order. */
ftk_status format1_each_item(struct format1 *reader, const struct format1_coll *coll,
                             format1_item_callback *each, void *context);
/* The next bytes of the current item's value. */
ftk_status format1_value_read(struct format1 *reader, void *buffer, size_t size);
uint64_t format1_pages_read(const struct format1 *reader);

#endif
