/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_keys.h -- keys of collections that sort as their values do.
 * A part of kiln.h, which is the header to include and has the conventions.
 */
#ifndef KILN_KEYS_H
#define KILN_KEYS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A key is made by appending parts.  Keys with the same types of parts sort as tuples do: by the
 * first part, then by the second, and so on, and a key begins with the key of its leading parts.
 * The bytes are those of index keys (docs/reference/format.md) and never change.  They do not tell
 * their types: a key is read with the types and flags that it was made with.
 *
 *      kiln_key key;
 *      kiln_key_clear(&key);
 *      kiln_key_uint(&key, sensor, 0);
 *      kiln_key_datetime(&key, now, KILN_DESCENDING);      the newest comes first
 *      kiln_put(txn, coll, key.data, key.size, value, value_size, 0);
 */
typedef struct kiln_key {
    size_t size; /* bytes of data in use; set back to an earlier value, it drops the last parts */
    uint8_t data[KILN_KEY_MAX];
} kiln_key;
KILN_API void kiln_key_clear(kiln_key *key);

/*
 * Append a part.  flags: 0 or KILN_DESCENDING.  Integers and date-times take 1 to 9 bytes, small
 * ones fewer; a double 8, a bool 1; texts and bytes their size, one more, and another for each byte
 * below 3.  Texts sort by their bytes.  -0.0 becomes 0.0, and all NaNs one NaN above infinity.
 * errors: KILN_TOOBIG (the key would exceed KILN_KEY_MAX bytes: nothing is ever cut), KILN_INVALID
 * (unknown flags, a text that is not UTF-8); the key is unchanged then.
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

/* Append what all texts, or bytes, that begin with these bytes have in common in a key.  The result
 * is a prefix to search with (kiln_cursor_prefix), and no key to be read.  errors: as above. */
KILN_API kiln_status kiln_key_prefix(kiln_key *key, const void *data, size_t data_size,
                                     uint32_t flags);
/* The least byte string above all that begin with *key: [*key, *end_out) is their range.  end_out
 * may be key.  KILN_NOTFOUND: there is none (the key is empty, or all its bytes are ff), and the
 * range has an open end; *end_out is unchanged then. */
KILN_API kiln_status kiln_key_prefix_end(const kiln_key *key, kiln_key *end_out);

/*
 * Read the part that *rest begins with, and move *rest behind it; the whole key is read when its
 * size is 0.  Texts and bytes are copied into buffer, without a terminating zero; KILN_KEY_MAX
 * bytes are enough for any.
 * errors: KILN_NOTFOUND (*rest is empty), KILN_INVALID (it does not begin with such a part; unknown
 * flags), KILN_TRUNCATED (*size_out is what is needed); *rest is unchanged then.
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
