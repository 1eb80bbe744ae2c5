/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_keys.h -- order-preserving keys for kiln collections.
 * A part of kiln.h, which is the header to include.  kiln(3) has the conventions and common errors.
 *
 * These functions encode a tuple of typed values as a key whose byte order matches the order of the
 * tuple.  Keys with the same part types sort by the first part, then by the second, and so on.  The
 * encoding of a tuple's leading parts is a prefix of its key.
 *
 * The encoding is the one that indexes use (docs/internals/format.md), and it will not change.  It
 * does not record types, so a key must be decoded with the types and flags that built it.
 *
 * Store a sensor's readings so that the newest sorts first:
 *
 *     kiln_key key;
 *     kiln_key_clear(&key);
 *     kiln_key_uint(&key, sensor, 0);
 *     kiln_key_datetime(&key, now, KILN_DESCENDING);
 *     rc = kiln_put(txn, coll, key.data, key.size, value, value_size, 0);
 */
#ifndef KILN_KEYS_H
#define KILN_KEYS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/* The caller owns a key.  Resetting `size` to an earlier value removes the parts appended since. */
typedef struct kiln_key {
    size_t size; /* bytes of `data` in use */
    uint8_t data[KILN_KEY_MAX];
} kiln_key;

/* Initialize a key as empty. */
KILN_API void kiln_key_clear(kiln_key *key);

/*
 * Append one part to a key.  After an error the key is unchanged.
 *
 * An integer or date-time takes 1 to 9 bytes, depending on its magnitude.  A double takes 8 bytes
 * and a bool takes 1.  Text and bytes take their length plus one, plus one for each byte whose
 * value is less than 3.
 *
 * Text sorts bytewise.  Negative zero is stored as zero.  All NaNs are stored as one NaN, which
 * sorts above infinity.
 *
 *  - `flags`: 0, or KILN_DESCENDING to reverse the order of this part.
 *
 * Returns:
 *   KILN_TOOBIG   The key would exceed KILN_KEY_MAX bytes.  Parts are never truncated.
 *   KILN_INVALID  The flags are unknown, or the text is not UTF-8.
 */
KILN_API kiln_status kiln_key_int(kiln_key *key, int64_t value, uint32_t flags);
KILN_API kiln_status kiln_key_uint(kiln_key *key, uint64_t value, uint32_t flags);
KILN_API kiln_status kiln_key_double(kiln_key *key, double value, uint32_t flags);
KILN_API kiln_status kiln_key_bool(kiln_key *key, bool value, uint32_t flags);
KILN_API kiln_status kiln_key_datetime(kiln_key *key, int64_t microseconds, uint32_t flags);
KILN_API kiln_status kiln_key_text(kiln_key *key, const char *text, size_t text_size,
                                   uint32_t flags);
KILN_API kiln_status kiln_key_bytes(kiln_key *key, const void *data, size_t data_size,
                                    uint32_t flags);

/*
 * Append the start of a text or bytes part.  The result is a search prefix for kiln_cursor_prefix
 * that matches every key whose part starts with data.  It cannot be decoded.  The flags and errors
 * are those of kiln_key_bytes.
 */
KILN_API kiln_status kiln_key_prefix(kiln_key *key, const void *data, size_t data_size,
                                     uint32_t flags);

/*
 * Compute the smallest byte string that is greater than every string starting with key.  This is
 * the exclusive upper bound of that prefix's range.
 *
 *  - `end_out`: receives the bound.  May be the same as key.
 *
 * Returns:
 *   KILN_NOTFOUND  The key is empty or all its bytes are 0xff, so the range has no upper bound.
 *                  end_out is unchanged.
 */
KILN_API kiln_status kiln_key_prefix_end(const kiln_key *key, kiln_key *end_out);

/*
 * Decode the next part of a key.
 *
 *  - `rest`: the bytes not yet decoded.  The call advances it past the part, and leaves it
 *    unchanged after an error.  Its size is 0 at the end of the key.
 *  - `flags`: the flags that the part was encoded with.
 *  - `buffer`: receives text or bytes, without a terminating NUL.  KILN_KEY_MAX bytes are always
 *    enough.
 *
 * Returns:
 *   KILN_NOTFOUND   rest is empty.
 *   KILN_INVALID    rest does not start with a part of this type, or the flags are unknown.
 *   KILN_TRUNCATED  The buffer is too small.  size_out receives the size needed.
 */
KILN_API kiln_status kiln_key_read_int(kiln_slice *rest, uint32_t flags, int64_t *value_out);
KILN_API kiln_status kiln_key_read_uint(kiln_slice *rest, uint32_t flags, uint64_t *value_out);
KILN_API kiln_status kiln_key_read_double(kiln_slice *rest, uint32_t flags, double *value_out);
KILN_API kiln_status kiln_key_read_bool(kiln_slice *rest, uint32_t flags, bool *value_out);
KILN_API kiln_status kiln_key_read_datetime(kiln_slice *rest, uint32_t flags,
                                            int64_t *microseconds_out);
KILN_API kiln_status kiln_key_read_text(kiln_slice *rest, uint32_t flags, char *buffer,
                                        size_t buffer_size, size_t *size_out);
KILN_API kiln_status kiln_key_read_bytes(kiln_slice *rest, uint32_t flags, void *buffer,
                                         size_t buffer_size, size_t *size_out);

#ifdef __cplusplus
}
#endif

#endif
