/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_keys.c -- kiln_keys.h: a key is read part by part, and the parts that are not
 * refused make the same bytes again.  Input: 4 bytes that pick types and directions, then a key.
 */
#include <stdlib.h>
#include <string.h>

#include "kiln.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PARTS = 4 };

/* Read a part and append it. */
static kiln_status
part_copy(kiln_slice *rest, unsigned kind, uint32_t flags, kiln_key *key)
{
    char text[KILN_KEY_MAX];
    uint64_t number;
    int64_t integer;
    kiln_status rc;
    double real;
    size_t size;
    bool flag;

    switch (kind) {
    case KILN_TEXT:
        rc = kiln_key_read_text(rest, flags, text, sizeof(text), &size);
        return rc != KILN_OK ? rc : kiln_key_text(key, text, size, flags);
    case KILN_BYTES:
        rc = kiln_key_read_bytes(rest, flags, text, sizeof(text), &size);
        return rc != KILN_OK ? rc : kiln_key_bytes(key, text, size, flags);
    case KILN_INT:
        rc = kiln_key_read_int(rest, flags, &integer);
        return rc != KILN_OK ? rc : kiln_key_int(key, integer, flags);
    case KILN_DATETIME:
        rc = kiln_key_read_datetime(rest, flags, &integer);
        return rc != KILN_OK ? rc : kiln_key_datetime(key, integer, flags);
    case KILN_DOUBLE:
        rc = kiln_key_read_double(rest, flags, &real);
        return rc != KILN_OK ? rc : kiln_key_double(key, real, flags);
    case KILN_BOOL:
        rc = kiln_key_read_bool(rest, flags, &flag);
        return rc != KILN_OK ? rc : kiln_key_bool(key, flag, flags);
    default:
        rc = kiln_key_read_uint(rest, flags, &number);
        return rc != KILN_OK ? rc : kiln_key_uint(key, number, flags);
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    kiln_slice rest;
    kiln_key key;

    if (size < PARTS)
        return 0;
    rest = (kiln_slice){data + PARTS, size - PARTS};
    kiln_key_clear(&key);
    for (unsigned p = 0; p < PARTS; p++) {
        kiln_status rc = part_copy(&rest, data[p] & 7, data[p] & 8 ? KILN_DESCENDING : 0, &key);
        if (rc == KILN_TOOBIG && size - PARTS - rest.size > KILN_KEY_MAX)
            break;
        if ((rc != KILN_OK && rc != KILN_INVALID && rc != KILN_NOTFOUND) ||
            key.size + rest.size != size - PARTS || memcmp(key.data, data + PARTS, key.size) != 0)
            abort();
    }
    return 0;
}
