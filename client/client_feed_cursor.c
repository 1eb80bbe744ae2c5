/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_feed_cursor.c -- the requests and pages of one cursor; see client_feed.h. */
#include "client/client_feed.h"
#include "protocol/feed_wire.h"

enum { BUSY_CHANGES = 16 };

/* The buffer keeps a terminating zero, which its size does not count. */
static ftk_status
text_set(struct ftk_buffer *text, struct ftk_span value)
{
    ftk_buffer_clear(text);
    ftk_buffer_add(text, value.bytes, value.size);
    ftk_buffer_u8(text, 0);
    text->size -= !text->failed;
    return ftk_buffer_status(text);
}

ftk_status
client_feed_cursor_set(struct client_feed_cursor *cursor, struct ftk_span position)
{
    ftk_status rc = text_set(&cursor->position, position);

    return rc != FTK_OK ? rc : text_set(&cursor->resume, position);
}

ftk_status
client_feed_cursor_copy(struct client_feed_cursor *cursor, const struct client_feed_cursor *from)
{
    ftk_status rc = text_set(&cursor->position, ftk_buffer_span(&from->position));

    FTK_ASSERT(from->changes.left.size == 0);
    cursor->is_inside = from->is_inside;
    return rc != FTK_OK ? rc : text_set(&cursor->resume, ftk_buffer_span(&from->resume));
}

void
client_feed_cursor_release(struct client_feed_cursor *cursor)
{
    ftk_buffer_release(&cursor->position);
    ftk_buffer_release(&cursor->resume);
    ftk_buffer_release(&cursor->page);
    ftk_buffer_release(&cursor->page_end);
    *cursor = (struct client_feed_cursor){0};
}

void
client_feed_cursor_ask(const struct client_feed_query *query, struct client_feed_cursor *cursor,
                       bool stale, uint32_t bytes, uint32_t wait_ms,
                       struct ftk_span words_out[CLIENT_FEED_WORDS])
{
    struct ftk_buffer request = {.bytes = cursor->request, .capacity = sizeof(cursor->request)};

    FTK_ASSERT(cursor->changes.left.size == 0);
    if (cursor->page_checksum == 0 && cursor->page.capacity > FEED_WIRE_PIECE_BYTES)
        ftk_buffer_release(&cursor->page);
    else if (cursor->page_checksum == 0)
        ftk_buffer_clear(&cursor->page);
    feed_wire_request_add(
        &request, &(struct feed_wire_request){.flags = query->flags | (stale ? FEED_WIRE_STALE : 0),
                                              .bytes = bytes,
                                              .wait_ms = wait_ms,
                                              .share = cursor->share,
                                              .offset = cursor->page.size,
                                              .pin = cursor->page.size > 0 ? cursor->page_pin : 0});
    FTK_ASSERT(request.bytes == cursor->request); /* it never grows */
    words_out[0] = client__text("CHANGES");
    words_out[1] = ftk_buffer_span(&query->sources);
    words_out[2] = ftk_buffer_span(&cursor->resume);
    words_out[3] = ftk_buffer_span(&request);
}

/* The elements of the reply; NULL: it has another shape. */
static const kiln_reply *
elements_find(const kiln_reply *reply)
{
    if (reply->type != KILN_REPLY_ARRAY || reply->count != 1 ||
        reply->elements[0].count != FEED_WIRE_ELEMENTS)
        return NULL;
    for (size_t i = 0; i < FEED_WIRE_ELEMENTS; i++)
        if (reply->elements[0].elements[i].type !=
            (i < FEED_WIRE_POSITION ? KILN_REPLY_INT : KILN_REPLY_BYTES))
            return NULL;
    return reply->elements[0].elements;
}

/* Check every change before any is returned, and allocate for the longest position. */
static ftk_status
page_accept(const struct client_feed_query *query, struct client_feed_cursor *cursor,
            const kiln_reply *elements)
{
    struct ftk_reader page = {.left = ftk_buffer_span(&cursor->page)};
    size_t longest = elements[FEED_WIRE_POSITION].size, commits = 0, changes = 0;
    struct ftk_buffer resume = {0};
    struct feed_wire_change change;
    ftk_status rc;

    while (feed_wire_change_next(&page, &change)) {
        page.failed |= change.source > query->count ||
                       (change.source == 0) != (change.type == KILN_CHANGE_READY) ||
                       (change.position.size > 0) != ((change.flags & KILN_CHANGE_LAST) != 0);
        commits += change.position.size > 0;
        changes++;
        longest = change.position.size > longest ? change.position.size : longest;
    }
    if (page.failed)
        return FTK_FAIL(FTK_CORRUPT, "a page of the feed is malformed");
    (void)ftk_buffer_reserve(&cursor->position, longest + 1);
    rc = ftk_buffer_status(&cursor->position);
    cursor->position.failed = false;
    FTK_TRY(rc);
    cursor->position.bytes[cursor->position.size] = 0;
    FTK_TRY(text_set(&cursor->page_end, client_reply_span(&elements[FEED_WIRE_POSITION])));
    FTK_TRY(text_set(&resume, client_reply_span(&elements[FEED_WIRE_RESUME])));
    cursor->is_idle =
        cursor->page.size == 0 && resume.size == cursor->resume.size &&
        (resume.size == 0 || !memcmp(resume.bytes, cursor->resume.bytes, resume.size));
    ftk_buffer_release(&cursor->resume);
    cursor->resume = resume;
    resume = (struct ftk_buffer){0};
    cursor->is_busy = commits > 1 && changes >= BUSY_CHANGES;
    cursor->changes = (struct ftk_reader){.left = ftk_buffer_span(&cursor->page)};
out:
    ftk_buffer_release(&resume);
    return rc;
}

/* Once all changes are returned, the position also passes the commits of other sources. */
static void
page_leave(struct client_feed_cursor *cursor)
{
    if (cursor->changes.left.size == 0 && cursor->page_end.size > 0)
        (void)text_set(&cursor->position, ftk_buffer_span(&cursor->page_end));
}

/* The node builds the page again for each piece.  If the checksum shows that it has built another
 * page, the cursor begins again with the first piece. */
ftk_status
client_feed_cursor_take(const struct client_feed_query *query, struct client_feed_cursor *cursor,
                        const kiln_reply *reply)
{
    const uint64_t expected = cursor->page_checksum;
    const kiln_reply *elements, *piece;
    ftk_status rc;

    cursor->page_checksum = 0;
    cursor->is_busy = false;
    /* An embedded follower cannot ask the leader, so it waits for its own copy. */
    if (cursor->has_lagged && client__reply_is(reply, "NOT_LEADER")) {
        cursor->needs_leader = cursor->has_more = cursor->has_lagged = false;
        cursor->is_idle = true;
        return FTK_OK;
    }
    FTK_TRY(client_reply_status(reply));
    if ((elements = elements_find(reply)) == NULL)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "the reply is not a page of the feed"));
    cursor->needs_leader = elements[FEED_WIRE_STATE].integer == FEED_WIRE_LAGS;
    cursor->has_lagged = cursor->needs_leader;
    cursor->has_more = true;
    cursor->is_idle = false;
    if (cursor->needs_leader ||
        (expected != 0 && expected != (uint64_t)elements[FEED_WIRE_CHECKSUM].integer))
        goto out;
    piece = &elements[FEED_WIRE_PIECE];
    ftk_buffer_add(&cursor->page, piece->data, piece->size);
    FTK_TRY(ftk_buffer_status(&cursor->page));
    if (cursor->page.size != (uint64_t)elements[FEED_WIRE_SIZE].integer) {
        if (piece->size != FEED_WIRE_PIECE_BYTES || elements[FEED_WIRE_CHECKSUM].integer == 0)
            FTK_TRY(FTK_FAIL(FTK_CORRUPT, "a page of the feed is truncated"));
        cursor->page_checksum = (uint64_t)elements[FEED_WIRE_CHECKSUM].integer;
        cursor->page_pin = (uint64_t)elements[FEED_WIRE_PIN].integer;
        goto out;
    }
    FTK_TRY(page_accept(query, cursor, elements));
    cursor->has_more = elements[FEED_WIRE_STATE].integer == FEED_WIRE_MORE;
    page_leave(cursor);
out:
    return rc;
}

static kiln_slice
slice_of(struct ftk_span span)
{
    return (kiln_slice){span.bytes, span.size};
}

bool
client_feed_cursor_next(const struct client_feed_query *query, struct client_feed_cursor *cursor,
                        kiln_change *change_out)
{
    struct feed_wire_change change;

    if (!feed_wire_change_next(&cursor->changes, &change))
        return false;
    *change_out = (kiln_change){.type = (kiln_change_type)change.type,
                                .flags = change.flags,
                                .id = change.id,
                                .key = slice_of(change.key),
                                .value = slice_of(change.value),
                                .old_value = slice_of(change.old_value),
                                .time_ns = change.time_ns};
    if (change.source > query->container_count)
        change_out->collection = query->names[change.source - 1];
    else if (change.source > 0)
        change_out->container = query->names[change.source - 1];
    cursor->is_inside = (change.flags & KILN_CHANGE_LAST) == 0;
    if (!cursor->is_inside)
        (void)text_set(&cursor->position, change.position); /* page_accept has allocated */
    page_leave(cursor);
    return true;
}
