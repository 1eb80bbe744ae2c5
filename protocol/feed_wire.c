/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/feed_wire.c -- see feed_wire.h. */
#include "protocol/feed_wire.h"

enum {
    CHANGE_HEAD_BYTES = 14,
    CHANGE_OVERHEAD_BYTES = CHANGE_HEAD_BYTES + 5 * 10 + 4, /* with five varints and four zeros */
};

void
feed_wire_request_add(struct ftk_buffer *bytes, const struct feed_wire_request *request)
{
    ftk_buffer_u32(bytes, request->flags);
    ftk_buffer_u32(bytes, request->bytes);
    ftk_buffer_u32(bytes, request->wait_ms);
    ftk_buffer_u32(bytes, request->share.modulus);
    ftk_buffer_u32(bytes, request->share.remainder);
    ftk_buffer_u64(bytes, request->offset);
    ftk_buffer_u64(bytes, request->pin);
}

ftk_status
feed_wire_request_read(struct ftk_span bytes, struct feed_wire_request *request)
{
    struct ftk_reader reader = {.left = bytes};

    request->flags = ftk_reader_u32(&reader);
    request->bytes = ftk_reader_u32(&reader);
    request->wait_ms = ftk_reader_u32(&reader);
    request->share.modulus = ftk_reader_u32(&reader);
    request->share.remainder = ftk_reader_u32(&reader);
    request->offset = ftk_reader_u64(&reader);
    request->pin = ftk_reader_u64(&reader);
    if (!ftk_reader_ended(&reader) || request->bytes > FEED_WIRE_PAGE_BYTES_MAX ||
        request->wait_ms > FEED_WIRE_WAIT_MS_MAX ||
        (request->share.remainder > 0 && request->share.remainder >= request->share.modulus))
        return FTK_FAIL(FTK_INVALID, "the request for a page of the feed is malformed");
    return FTK_OK;
}

/* The length counts the terminating zero, so 0 can mean that there are no bytes at all. */
static uint8_t *
span_put(uint8_t *at, struct ftk_span span)
{
    at = ftk_varint_put(at, span.bytes != NULL ? span.size + 1 : 0);
    if (span.bytes == NULL)
        return at;
    memcpy(at, span.bytes, span.size);
    at[span.size] = 0;
    return at + span.size + 1;
}

/* Returns the byte after the span.  NULL: it is malformed, or `at` is NULL. */
static inline const uint8_t *
span_get(const uint8_t *at, const uint8_t *end, struct ftk_span *span_out)
{
    uint64_t size = 0;

    *span_out = (struct ftk_span){0};
    if (at == NULL || (at = ftk_varint_get(at, end, &size)) == NULL || size == 0)
        return at;
    if (size > (size_t)(end - at) || at[size - 1] != 0)
        return NULL;
    *span_out = (struct ftk_span){at, size - 1};
    return at + size;
}

void
feed_wire_change_add(struct ftk_buffer *page, const struct feed_wire_change *change)
{
    uint8_t *at =
        ftk_buffer_reserve(page, CHANGE_OVERHEAD_BYTES + change->key.size + change->value.size +
                                     change->old_value.size + change->position.size);

    if (at == NULL)
        return;
    at[0] = change->type;
    at[1] = change->flags;
    ftk_put_le32(at + 2, change->source);
    ftk_put_le64(at + 6, change->time_ns);
    at += CHANGE_HEAD_BYTES;
    at = ftk_varint_put(at, change->id);
    at = span_put(at, change->key);
    at = span_put(at, change->value);
    at = span_put(at, change->old_value);
    page->size = (size_t)(span_put(at, change->position) - page->bytes);
}

bool
feed_wire_change_next(struct ftk_reader *page, struct feed_wire_change *change)
{
    const uint8_t *at = page->left.bytes, *end;

    page->failed |= page->left.size > 0 && page->left.size < CHANGE_HEAD_BYTES;
    if (page->left.size == 0 || page->failed)
        return false;
    end = at + page->left.size;
    change->type = at[0];
    change->flags = at[1];
    change->source = ftk_get_le32(at + 2);
    change->time_ns = ftk_get_le64(at + 6);
    at = ftk_varint_get(at + CHANGE_HEAD_BYTES, end, &change->id);
    at = span_get(at, end, &change->key);
    at = span_get(at, end, &change->value);
    at = span_get(at, end, &change->old_value);
    at = span_get(at, end, &change->position);
    page->failed = at == NULL;
    if (at != NULL)
        page->left = (struct ftk_span){at, (size_t)(end - at)};
    return !page->failed;
}
