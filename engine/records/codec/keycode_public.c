/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/keycode_public.c -- kiln_keys.h: the encodings of keycode.h for programs.
 *
 * A part is made beside the key and appended when it fits, so a key is never cut and a failure
 * changes nothing.  What only indexes have, missing values and truncated texts, is refused.
 */
#include <string.h>

#include "engine/records/codec/keycode.h"
#include "engine/records/codec/record_utf8.h"
#include "ftk/bytes.h"
#include "ftk/status.h"

static ftk_status
flags_check(uint32_t flags)
{
    if ((flags & ~(uint32_t)KILN_DESCENDING) != 0)
        return FTK_FAIL(FTK_INVALID, "key: unknown flags 0x%x", flags);
    return FTK_OK;
}

static ftk_status
key_check(const kiln_key *key)
{
    if (key->size > KILN_KEY_MAX)
        return FTK_FAIL(FTK_INVALID, "key: invalid size %zu; initialize it with kiln_key_clear",
                        key->size);
    return FTK_OK;
}

/* ---- append ---------------------------------------------------------------------------------- */

void
kiln_key_clear(kiln_key *key)
{
    key->size = 0;
}

/* The ascending part [part, end). */
static ftk_status
append(kiln_key *key, const uint8_t *part, const uint8_t *end, uint32_t flags)
{
    size_t bytes = (size_t)(end - part);
    ftk_status rc;

    FTK_TRY(flags_check(flags));
    FTK_TRY(key_check(key));
    if (bytes > KILN_KEY_MAX - key->size) {
        rc = FTK_FAIL(FTK_TOOBIG, "key of %zu bytes; the limit is %d", key->size + bytes,
                      KILN_KEY_MAX);
        goto out;
    }
    memcpy(key->data + key->size, part, bytes);
    if (flags == KILN_DESCENDING)
        keycode_invert(key->data + key->size, key->data + key->size + bytes);
    key->size += bytes;
out:
    return rc;
}

kiln_status
kiln_key_int(kiln_key *key, int64_t value, uint32_t flags)
{
    uint8_t part[KEYCODE_INT_BYTES_MAX];

    return append(key, part, keycode_int_put(part, value), flags);
}

kiln_status
kiln_key_uint(kiln_key *key, uint64_t value, uint32_t flags)
{
    uint8_t part[KEYCODE_NUMBER_BYTES_MAX];

    return append(key, part, keycode_number_put(part, value), flags);
}

kiln_status
kiln_key_double(kiln_key *key, double value, uint32_t flags)
{
    uint8_t part[KEYCODE_DOUBLE_BYTES];

    return append(key, part, keycode_double_put(part, value), flags);
}

kiln_status
kiln_key_bool(kiln_key *key, bool value, uint32_t flags)
{
    uint8_t part[1];

    return append(key, part, keycode_bool_put(part, value), flags);
}

kiln_status
kiln_key_datetime(kiln_key *key, int64_t microseconds, uint32_t flags)
{
    return kiln_key_int(key, microseconds, flags);
}

/* ended: with the byte that ends a text. */
static ftk_status
append_bytes(kiln_key *key, const void *data, size_t data_size, uint32_t flags, bool ended)
{
    uint8_t part[KILN_KEY_MAX + KEYCODE_CUT_BYTES];
    bool truncated = data_size > KILN_KEY_MAX;
    const uint8_t *end = part;

    if (data == NULL && data_size > 0)
        return FTK_FAIL(FTK_INVALID, "key: a part of %zu bytes is NULL", data_size);
    if (!truncated)
        end =
            keycode_text_put(part, data_size > 0 ? data : "", data_size, sizeof(part), &truncated);
    if (truncated)
        return FTK_FAIL(FTK_TOOBIG, "key: a part of %zu bytes does not fit in %d", data_size,
                        KILN_KEY_MAX);
    FTK_ASSERT(end[-1] == KEYCODE_END);
    return append(key, part, ended ? end : end - 1, flags);
}

kiln_status
kiln_key_text(kiln_key *key, const char *text, size_t text_size, uint32_t flags)
{
    bool readable = text != NULL && text_size <= KILN_KEY_MAX; /* else it is refused below */
    size_t good = readable ? record_utf8_check(text, text_size) : text_size;

    if (good != text_size)
        return FTK_FAIL(FTK_INVALID, "key: the text is invalid UTF-8 at byte %zu", good);
    return append_bytes(key, text, text_size, flags, true);
}

kiln_status
kiln_key_bytes(kiln_key *key, const void *data, size_t data_size, uint32_t flags)
{
    return append_bytes(key, data, data_size, flags, true);
}

kiln_status
kiln_key_prefix(kiln_key *key, const void *data, size_t data_size, uint32_t flags)
{
    return append_bytes(key, data, data_size, flags, false);
}

kiln_status
kiln_key_prefix_end(const kiln_key *key, kiln_key *end_out)
{
    ftk_status rc = key_check(key);
    size_t size;

    if (rc != FTK_OK)
        return rc;
    size = ftk_bytes_prefix_end(key->data, key->size, end_out->data);
    if (size == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "no key sorts after all keys with this prefix");
    end_out->size = size;
    return KILN_OK;
}

/* ---- read ------------------------------------------------------------------------------------ */

static ftk_status
rest_check(const kiln_slice *rest, uint32_t flags)
{
    if (rest->data == NULL && rest->size > 0)
        return FTK_FAIL(FTK_INVALID, "key: data is NULL, but its size is %zu", rest->size);
    if (rest->size == 0)
        return FTK_ANSWER(FTK_NOTFOUND, "the key has no further part");
    return flags_check(flags);
}

static ftk_status
misread(const char *what)
{
    return FTK_FAIL(FTK_INVALID, "key: the next part is not of type %s", what);
}

static void
advance(kiln_slice *rest, size_t bytes)
{
    FTK_ASSERT(bytes > 0 && bytes <= rest->size);
    *rest = (kiln_slice){(const uint8_t *)rest->data + bytes, rest->size - bytes};
}

/* *part_out is zero after an error.  shapes: text has room for KILN_KEY_MAX, or is not needed. */
static ftk_status
part_read(kiln_slice *rest, uint32_t flags, kiln_type type, uint8_t *text,
          struct keycode_part *part_out)
{
    static const char *const names[] = {
        [KILN_TEXT] = "text", [KILN_INT] = "integer", [KILN_DOUBLE] = "double",
        [KILN_BOOL] = "bool", [KILN_BYTES] = "bytes", [KILN_DATETIME] = "date-time"};
    const uint8_t *from = rest->data, *after;
    struct keycode_part part;
    ftk_status rc = rest_check(rest, flags);

    memset(part_out, 0, sizeof(*part_out));
    if (rc != FTK_OK)
        return rc;
    after = keycode_part_get(from, from + (rest->size < KILN_KEY_MAX ? rest->size : KILN_KEY_MAX),
                             type, flags == KILN_DESCENDING, text, &part);
    if (after == NULL || part.type == 0 || part.truncated ||
        (type == KILN_TEXT && record_utf8_check(text, part.text_bytes) != part.text_bytes))
        return misread(names[type]);
    advance(rest, (size_t)(after - from));
    *part_out = part;
    return FTK_OK;
}

kiln_status
kiln_key_read_int(kiln_slice *rest, uint32_t flags, int64_t *value_out)
{
    struct keycode_part part;
    ftk_status rc = part_read(rest, flags, KILN_INT, NULL, &part);

    *value_out = part.integer;
    return rc;
}

kiln_status
kiln_key_read_uint(kiln_slice *rest, uint32_t flags, uint64_t *value_out)
{
    uint8_t part[KEYCODE_NUMBER_BYTES_MAX];
    size_t bytes = rest->size < sizeof(part) ? rest->size : sizeof(part);
    ftk_status rc = rest_check(rest, flags);
    const uint8_t *after;

    *value_out = 0;
    if (rc != FTK_OK)
        return rc;
    memcpy(part, rest->data, bytes);
    if (flags == KILN_DESCENDING)
        keycode_invert(part, part + bytes);
    after = keycode_number_get(part, part + bytes, value_out);
    if (after == NULL)
        return misread("unsigned integer");
    advance(rest, (size_t)(after - part));
    return KILN_OK;
}

kiln_status
kiln_key_read_double(kiln_slice *rest, uint32_t flags, double *value_out)
{
    struct keycode_part part;
    ftk_status rc = part_read(rest, flags, KILN_DOUBLE, NULL, &part);

    *value_out = part.real;
    return rc;
}

kiln_status
kiln_key_read_bool(kiln_slice *rest, uint32_t flags, bool *value_out)
{
    struct keycode_part part;
    ftk_status rc = part_read(rest, flags, KILN_BOOL, NULL, &part);

    *value_out = part.integer != 0;
    return rc;
}

kiln_status
kiln_key_read_datetime(kiln_slice *rest, uint32_t flags, int64_t *microseconds_out)
{
    struct keycode_part part;
    ftk_status rc = part_read(rest, flags, KILN_DATETIME, NULL, &part);

    *microseconds_out = part.integer;
    return rc;
}

static ftk_status
bytes_read(kiln_slice *rest, uint32_t flags, kiln_type type, void *buffer, size_t buffer_size,
           size_t *size_out)
{
    uint8_t text[KILN_KEY_MAX];
    kiln_slice after = *rest;
    struct keycode_part part;
    ftk_status rc = part_read(&after, flags, type, text, &part);

    *size_out = part.text_bytes;
    if (rc != FTK_OK)
        return rc;
    if (part.text_bytes > (buffer != NULL ? buffer_size : 0))
        return FTK_FAIL(FTK_TRUNCATED, "key: the part has %zu bytes, but the buffer has %zu",
                        part.text_bytes, buffer != NULL ? buffer_size : 0);
    if (part.text_bytes > 0)
        memcpy(buffer, text, part.text_bytes);
    *rest = after;
    return FTK_OK;
}

kiln_status
kiln_key_read_text(kiln_slice *rest, uint32_t flags, char *buffer, size_t buffer_size,
                   size_t *size_out)
{
    return bytes_read(rest, flags, KILN_TEXT, buffer, buffer_size, size_out);
}

kiln_status
kiln_key_read_bytes(kiln_slice *rest, uint32_t flags, void *buffer, size_t buffer_size,
                    size_t *size_out)
{
    return bytes_read(rest, flags, KILN_BYTES, buffer, buffer_size, size_out);
}
