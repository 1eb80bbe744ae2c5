/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/feed_wire.c -- see feed_wire.h. */
#include "protocol/feed_wire.h"

void
feed_wire_request_add(struct ftk_buffer *bytes, const struct feed_wire_request *request)
{
    ftk_buffer_u32(bytes, request->flags);
    ftk_buffer_u32(bytes, request->bytes);
    ftk_buffer_u32(bytes, request->wait_ms);
    ftk_buffer_u32(bytes, request->share.modulus);
    ftk_buffer_u32(bytes, request->share.remainder);
    ftk_buffer_u64(bytes, request->offset);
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
    if (!ftk_reader_ended(&reader) || request->bytes > FEED_WIRE_PAGE_BYTES_MAX ||
        request->wait_ms > FEED_WIRE_WAIT_MS_MAX ||
        (request->share.remainder > 0 && request->share.remainder >= request->share.modulus))
        return FTK_FAIL(FTK_INVALID, "the request for a page of the feed is malformed");
    return FTK_OK;
}

/* The length counts the terminating zero, so 0 can mean that there are no bytes at all. */
static void
span_add(struct ftk_buffer *page, struct ftk_span span)
{
    ftk_buffer_varint(page, span.bytes != NULL ? span.size + 1 : 0);
    if (span.bytes == NULL)
        return;
    ftk_buffer_add(page, span.bytes, span.size);
    ftk_buffer_u8(page, 0);
}

static struct ftk_span
span_take(struct ftk_reader *page)
{
    struct ftk_span span = ftk_reader_span(page, ftk_reader_varint(page));

    if (span.size == 0)
        return (struct ftk_span){0};
    page->failed |= span.bytes[--span.size] != 0;
    return span;
}

void
feed_wire_change_add(struct ftk_buffer *page, const struct feed_wire_change *change)
{
    ftk_buffer_u8(page, change->type);
    ftk_buffer_u8(page, change->flags);
    ftk_buffer_u32(page, change->source);
    ftk_buffer_u64(page, change->time_ns);
    ftk_buffer_varint(page, change->id);
    span_add(page, change->key);
    span_add(page, change->value);
    span_add(page, change->old_value);
    span_add(page, change->position);
}

bool
feed_wire_change_next(struct ftk_reader *page, struct feed_wire_change *change)
{
    if (page->left.size == 0)
        return false;
    change->type = ftk_reader_u8(page);
    change->flags = ftk_reader_u8(page);
    change->source = ftk_reader_u32(page);
    change->time_ns = ftk_reader_u64(page);
    change->id = ftk_reader_varint(page);
    change->key = span_take(page);
    change->value = span_take(page);
    change->old_value = span_take(page);
    change->position = span_take(page);
    return !page->failed;
}
