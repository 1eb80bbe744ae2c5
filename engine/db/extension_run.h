/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension_run.h -- for an extension: the next items of a cursor, without a copy. */
#ifndef ENGINE_EXTENSION_RUN_H
#define ENGINE_EXTENSION_RUN_H

#include "ftk/buffer.h"
#include "ftk/status.h"
#include "kiln.h"

/*
 * After a move, advance the cursor over up to `most` items of its leaf, and return their number.
 * Their keys have 8 bytes, and are read as big-endian numbers.
 *
 * It is a shortcut that may return 0 at any time; kiln_cursor_next then continues.  The values are
 * borrowed like those of kiln_cursor_item.  *ahead_out, added to an address in this leaf, gives one
 * in the next leaf, which may be prefetched and never read.
 */
uint32_t extension_cursor_run(kiln_cursor *cursor, uint32_t most, uint64_t *keys_out,
                              struct ftk_span *values_out, uintptr_t *ahead_out);

/* The same in a collection without values, for keys of `key_size` bytes, at least 4, that are below
 * `end`.  It gives the last 4 bytes of each key as a big-endian number. */
uint32_t extension_cursor_tails(kiln_cursor *cursor, uint32_t most, uint32_t key_size,
                                struct ftk_span end, uint32_t *tails_out);

/* The stored bytes of the current value if that is large, else 0.  It reads none of them.  The call
 * follows a successful move. */
uint64_t extension_cursor_large_bytes(kiln_cursor *cursor);

/* As kiln_get_many, but a large value of more than `bytes_max` stored bytes is not read.  `each`
 * gets it with size SIZE_MAX. */
struct extension_gets {
    const kiln_slice *keys;
    size_t count;
    uint64_t bytes_max;
    int (*each)(void *context, size_t index, kiln_slice value);
    void *context;
};
ftk_status extension_get_many(kiln_txn *txn, kiln_coll coll, const struct extension_gets *gets);

/* The keys of a small range.  They share a prefix, which the cursor holds. */
struct extension_few {
    uint32_t prefix_size;
    uint32_t first, end; /* offsets in `tails` */
    uint32_t at;         /* that of the current key; `end` before the first step */
    uint8_t tails[128];  /* the rest of each key, after a byte with its size */
};

/*
 * A shortcut in place of a seek, for a range [low, high) that may have only a few keys.  Beyond the
 * cache it often spares the read of their leaf.  `coll` is the cursor's collection.
 * True: *few_out has all keys of the range, and the cursor has no position.  False: seek as usual.
 */
bool extension_cursor_few(kiln_cursor *cursor, kiln_coll coll, kiln_slice low, kiln_slice high,
                          struct extension_few *few_out);
/* As extension_cursor_step among those keys, while the cursor itself does not move.  The first step
 * goes to the first or the last key.  errors: FTK_NOTFOUND. */
ftk_status extension_few_step(kiln_cursor *cursor, struct extension_few *few, bool backward,
                              kiln_slice *key_out);

/* After a seek: only a few items will be read, so the next step prefetches nothing. */
void extension_cursor_expect_few(kiln_cursor *cursor);

#endif
