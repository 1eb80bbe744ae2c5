/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/zstd_block.h -- short byte strings compressed with libzstd, which is loaded on demand.
 *
 * A *block* is the content of one compressed block of a zstd frame (RFC 8878, section 3.1.1.3).
 * The caller stores the plain size and knows the dictionary, so the frame and block headers are
 * left out.  That saves about 13 bytes for each string.
 */
#ifndef FTK_ZSTD_BLOCK_H
#define FTK_ZSTD_BLOCK_H

#include "ftk/buffer.h"

enum { FTK_ZSTD_PLAIN_BYTES_MAX = 64 << 10 };

/* errors: FTK_UNSUPPORTED.  The other functions that can fail call it themselves. */
ftk_status ftk_zstd_load(void);

/* Any number of threads may use a dictionary. */
struct ftk_zstd_dictionary;
/* The bytes are copied.  errors: FTK_NOMEM, also for bytes that zstd rejects; FTK_UNSUPPORTED. */
ftk_status ftk_zstd_dictionary_new(struct ftk_span bytes, struct ftk_zstd_dictionary **out);
/* Call it before packing, on one thread at a time.  It may be repeated.  errors: FTK_NOMEM. */
ftk_status ftk_zstd_dictionary_prepare(struct ftk_zstd_dictionary *dictionary);
void ftk_zstd_dictionary_free(struct ftk_zstd_dictionary *dictionary); /* NULL is fine */

/* Samples lie one after the other in `bytes`; `sizes` is an array of size_t. */
struct ftk_zstd_samples {
    struct ftk_buffer bytes, sizes;
};
/* Replace the contents of `out` by a dictionary of up to `capacity` bytes.  It is empty if the
 * samples give none.  errors: FTK_NOMEM, FTK_UNSUPPORTED. */
ftk_status ftk_zstd_train(const struct ftk_zstd_samples *samples, size_t capacity,
                          struct ftk_buffer *out);

/* Working memory for one thread at a time.  All zero is a valid state. */
struct ftk_zstd {
    void *packer, *unpacker;
    struct ftk_buffer frame;
};
void ftk_zstd_release(struct ftk_zstd *zstd);

/* `dictionary` may be NULL.  The block is borrowed until the next call with `zstd`.  It is shorter
 * than `plain`, or empty if there is no gain.  errors: FTK_NOMEM, FTK_UNSUPPORTED. */
ftk_status ftk_zstd_pack(struct ftk_zstd *zstd, const struct ftk_zstd_dictionary *dictionary,
                         struct ftk_span plain, struct ftk_span *block_out);
/* Write exactly `size` bytes.  errors: FTK_CORRUPT (it is no block of that size), and as above. */
ftk_status ftk_zstd_unpack(struct ftk_zstd *zstd, const struct ftk_zstd_dictionary *dictionary,
                           struct ftk_span block, void *plain, size_t size);

#endif
