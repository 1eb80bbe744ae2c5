/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_decode.c -- decodes the changes of a block, and the text of a position. */
#include "engine/feed/feed_internal.h"
#include "ftk/checksum.h"

/* ---- blocks ---------------------------------------------------------------------------------- */

ftk_status
feed_block_has_more(struct feed_rows *rows, bool *more_out)
{
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && rows->left.size == 0 && rows->row.flags == FEED_ROW_CONTINUED)
        rc = feed_rows_next(rows);
    *more_out = rows->left.size > 0;
    return rc;
}

/* Take up to `size` of the block's next bytes, and at least one. */
static inline ftk_status
span_take(struct feed_rows *rows, uint64_t size, struct ftk_span *span_out)
{
    if (FTK_UNLIKELY(rows->left.size == 0)) {
        bool more;
        ftk_status rc = feed_block_has_more(rows, &more);

        if (rc != FTK_OK || !more)
            return rc != FTK_OK ? rc : feed_damaged(rows->row.end);
    }
    *span_out =
        (struct ftk_span){rows->left.bytes, size < rows->left.size ? size : rows->left.size};
    rows->left.bytes += span_out->size;
    rows->left.size -= span_out->size;
    return FTK_OK;
}

static inline ftk_status
number_take(struct feed_rows *rows, uint64_t most, uint64_t *number_out)
{
    struct ftk_span byte = {0};
    uint64_t number = 0;

    for (unsigned shift = 0; shift < 64; shift += 7) {
        const ftk_status rc = span_take(rows, 1, &byte);

        if (rc != FTK_OK)
            return rc;
        number |= (uint64_t)(*byte.bytes & 127) << shift;
        *number_out = number;
        if (*byte.bytes < 128 && number <= most)
            return FTK_OK;
        if (*byte.bytes < 128)
            break;
    }
    return feed_damaged(rows->row.end);
}

/* A size from 1 to `most`, and so many bytes. */
static ftk_status
bytes_take(struct feed_rows *rows, size_t most, void *bytes_out, size_t *size_out)
{
    struct ftk_span span = {0};
    uint64_t size = 0;
    ftk_status rc;

    FTK_TRY(number_take(rows, most, &size));
    if (size == 0)
        FTK_TRY(feed_damaged(rows->row.end));
    for (*size_out = 0; *size_out < size; *size_out += span.size) {
        FTK_TRY(span_take(rows, size - *size_out, &span));
        memcpy((uint8_t *)bytes_out + *size_out, span.bytes, span.size);
    }
out:
    return rc;
}

ftk_status
feed_head_read(struct feed_rows *rows, struct feed_head *head)
{
    uint64_t byte = 0, container = 0;
    ftk_status rc;

    FTK_TRY(number_take(rows, 2 * FEED_WITH_OLD - 1, &byte));
    const bool in_container = (byte & FEED_CONTAINER) != 0;
    const unsigned kind = byte & FEED_KIND_MASK;

    if (kind < FEED_WRITE || kind > FEED_RESET ||
        (!in_container && kind != FEED_WRITE && kind != FEED_RESET) ||
        ((byte & FEED_NAMED) == 0 && (!head->named || in_container != (head->name_size == 0))))
        FTK_TRY(feed_damaged(rows->row.end));
    head->kind = (uint8_t)byte;
    head->id = head->key_size = 0;
    if (byte & FEED_NAMED) {
        head->name_size = 0;
        FTK_TRY(in_container ? number_take(rows, UINT32_MAX, &container)
                             : bytes_take(rows, sizeof(head->name), head->name, &head->name_size));
        head->container = (kiln_container)container;
        head->named = true;
    }
    if (feed_head_has_values(head))
        rc = in_container ? number_take(rows, UINT64_MAX, &head->id)
                          : bytes_take(rows, sizeof(head->key), head->key, &head->key_size);
out:
    return rc;
}

ftk_status
feed_value_read(struct feed_rows *rows, const struct feed_head *head, struct ftk_buffer *to,
                struct feed_value *value_out)
{
    struct ftk_span span = {0};
    uint64_t measure = 0;
    ftk_status rc;

    *value_out = (struct feed_value){.at = to != NULL ? to->size : 0};
    FTK_TRY(number_take(rows, KILN_VALUE_MAX + UINT64_C(1), &measure));
    if (measure == 0)
        goto out;
    value_out->present = true;
    if (head->kind & FEED_CONTAINER)
        FTK_TRY(number_take(rows, UINT64_MAX, &value_out->version));
    for (; value_out->size < measure - 1; value_out->size += span.size) {
        FTK_TRY(span_take(rows, measure - 1 - value_out->size, &span));
        if (to != NULL)
            ftk_buffer_add(to, span.bytes, span.size);
    }
    if (to != NULL)
        rc = ftk_buffer_status(to);
out:
    return rc;
}

ftk_status
feed_values_skip(struct feed_rows *rows, const struct feed_head *head)
{
    struct feed_value value;
    ftk_status rc = FTK_OK;

    if (!feed_head_has_values(head))
        return rc;
    if (head->kind & FEED_WITH_OLD)
        rc = feed_value_read(rows, head, NULL, &value);
    return rc != FTK_OK ? rc : feed_value_read(rows, head, NULL, &value);
}

/* ---- positions ------------------------------------------------------------------------------- */

/* "f1", then hexadecimal digits: the identity, offset and stamp; in a snapshot the hash of the
 * names, the source and the key; and last a checksum of all characters before it. */
enum { PLAIN_CHARS = 2 + 8 + 16 + 16, SCAN_CHARS = 8 + 8, CHECKSUM_CHARS = 6 };
static_assert(PLAIN_CHARS + SCAN_CHARS + CHECKSUM_CHARS + 2 * KILN_KEY_MAX <
                  FEED_POSITION_BYTES_MAX,
              "the longest position");

static char *
digits_put(char *to, uint64_t number, unsigned count)
{
    for (unsigned i = count; i-- > 0; number >>= 4)
        to[i] = "0123456789abcdef"[number & 15];
    return to + count;
}

static uint64_t
digits_take(const char **text_inout, unsigned count)
{
    uint64_t number = 0;

    for (; count > 0; count--) {
        const char digit = *(*text_inout)++;

        number = number << 4 | (uint64_t)(digit <= '9' ? digit - '0' : digit - 'a' + 10);
    }
    return number;
}

size_t
feed_position_print(const struct feed_position *position, char *text_out)
{
    char *to = digits_put(text_out, 0xf0 + FEED_VERSION, 2);

    to = digits_put(to, position->identity, 8);
    to = digits_put(to, position->offset, 16);
    to = digits_put(to, position->stamp, 16);
    if (position->scans) {
        to = digits_put(digits_put(to, position->names, 8), position->source, 8);
        for (size_t i = 0; i < position->key_size; i++)
            to = digits_put(to, position->key[i], 2);
    }
    to = digits_put(to, ftk_checksum(text_out, (size_t)(to - text_out), 0), CHECKSUM_CHARS);
    *to = '\0';
    return (size_t)(to - text_out);
}

ftk_status
feed_position_parse(const char *text, struct feed_position *position_out)
{
    const size_t size = strspn(text, "0123456789abcdef");
    const size_t plain = PLAIN_CHARS + CHECKSUM_CHARS, scanning = plain + SCAN_CHARS;
    const char *at = text;
    bool valid =
        text[size] == '\0' && size % 2 == 0 &&
        (size == plain || (size >= scanning && size <= scanning + (size_t)2 * KILN_KEY_MAX));

    if (valid) {
        const char *checksum = text + size - CHECKSUM_CHARS;

        valid = digits_take(&at, 2) == 0xf0 + FEED_VERSION &&
                digits_take(&checksum, CHECKSUM_CHARS) ==
                    (ftk_checksum(text, size - CHECKSUM_CHARS, 0) & 0xffffff);
    }
    if (!valid)
        return FTK_FAIL(FTK_INVALID, "the position is not one that a change feed has returned");
    position_out->identity = (uint32_t)digits_take(&at, 8);
    position_out->offset = digits_take(&at, 16);
    position_out->stamp = digits_take(&at, 16);
    position_out->scans = size > plain;
    position_out->names = position_out->scans ? (uint32_t)digits_take(&at, 8) : 0;
    position_out->source = position_out->scans ? (uint32_t)digits_take(&at, 8) : 0;
    position_out->key_size = position_out->scans ? (size - scanning) / 2 : 0;
    for (size_t i = 0; i < position_out->key_size; i++)
        position_out->key[i] = (uint8_t)digits_take(&at, 2);
    return FTK_OK;
}
