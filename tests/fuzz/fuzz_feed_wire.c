/* SPDX-License-Identifier: Apache-2.0 */
/* tests/fuzz/fuzz_feed_wire.c -- a request or a page of the feed is refused, or survives being
 * written and read again. */
#include <string.h>

#include "protocol/feed_wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool
spans_equal(struct ftk_span a, struct ftk_span b)
{
    if (a.bytes == NULL || b.bytes == NULL)
        return a.bytes == b.bytes;
    return a.size == b.size && memcmp(a.bytes, b.bytes, a.size) == 0 && a.bytes[a.size] == 0;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ftk_reader page = {.left = {data, size}};
    struct feed_wire_change change, again;
    struct feed_wire_request request;
    struct ftk_buffer bytes = {0};

    if (feed_wire_request_read(page.left, &request) == FTK_OK) {
        feed_wire_request_add(&bytes, &request);
        FTK_ASSERT(bytes.size == size && memcmp(bytes.bytes, data, size) == 0);
    }
    while (feed_wire_change_next(&page, &change)) {
        struct ftk_reader copy;

        ftk_buffer_clear(&bytes);
        feed_wire_change_add(&bytes, &change);
        copy = (struct ftk_reader){.left = ftk_buffer_span(&bytes)};
        FTK_ASSERT(feed_wire_change_next(&copy, &again) && ftk_reader_ended(&copy));
        FTK_ASSERT(again.type == change.type && again.flags == change.flags &&
                   again.source == change.source && again.id == change.id &&
                   again.time_ns == change.time_ns);
        FTK_ASSERT(spans_equal(again.key, change.key) && spans_equal(again.value, change.value) &&
                   spans_equal(again.old_value, change.old_value) &&
                   spans_equal(again.position, change.position));
    }
    FTK_ASSERT(page.failed || page.left.size == 0);
    ftk_buffer_release(&bytes);
    return 0;
}
