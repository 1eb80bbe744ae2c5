/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_feed.c -- a reader of the change feed.
 *
 * The reader has all the state, and each request names its position.  So any node may serve the
 * next request, and a failover needs nothing but the usual retries.  A request waits for at most
 * CLIENT_FEED_WAIT_MS, which bounds how long a node that is cut off can delay the reader.
 */
#include "client/client_feed.h"

#include "client/client_feed_shares.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/mem.h"
#include "protocol/feed_wire.h"

enum {
    PAGE_BYTES = 256 << 10,
    POLL_MS = 20, /* between requests that were not allowed to wait */
    SKIP_MS = 2,  /* between requests that find only the commits of other sources */
    GATHER_MS = 10,
    WAITS_SHARE = 8,
    FEED_FLAGS = KILN_FEED_SNAPSHOT | KILN_FEED_WITH_OLD,
};

struct kiln_client_feed {
    kiln_client *client;
    kiln_client_call options;
    char *node; /* options.node */
    struct client_feed_query query;
    struct client_feed_cursor cursor;
    struct client_shares *shares; /* in place of the cursor, for a partitioned database */
    uint64_t page_ms;             /* when its last page arrived */
    kiln_change change;
};

bool
client_feed_wait_begin(kiln_client *client)
{
    const uint32_t share = client->connections_max / WAITS_SHARE;
    const uint32_t half = CLIENT_NODE_CONNECTIONS_MAX / 2;

    if (++client->waits <= (share < half ? share : half) || client__is_local(client))
        return true;
    client->waits--;
    return false;
}

void
client_feed_wait_end(kiln_client *client)
{
    FTK_ASSERT(client->waits > 0);
    client->waits--;
}

static ftk_status
names_add(struct client_feed_query *query, uint8_t kind, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (names == NULL || names[i] == NULL)
            return FTK_FAIL(FTK_INVALID, "the name of a source is NULL");
        ftk_buffer_u8(&query->sources, kind);
        ftk_buffer_add(&query->sources, names[i], strlen(names[i]) + 1);
        query->count++;
    }
    return ftk_buffer_status(&query->sources);
}

static ftk_status
query_init(struct client_feed_query *query, const kiln_feed_options *options)
{
    const char *source;
    ftk_status rc;

    if ((options->flags & ~(uint32_t)(FEED_FLAGS | KILN_FEED_JSON)) != 0)
        return FTK_FAIL(FTK_INVALID, "the options of the feed have unknown flags");
    if (options->container_count == 0 && options->collection_count == 0)
        return FTK_FAIL(FTK_INVALID, "a reader of the feed needs a container or a collection");
    query->flags = options->flags & FEED_FLAGS;
    query->container_count = options->container_count;
    FTK_TRY(names_add(query, FEED_WIRE_CONTAINER, options->containers, options->container_count));
    FTK_TRY(
        names_add(query, FEED_WIRE_COLLECTION, options->collections, options->collection_count));
    FTK_TRY(FTK_NEW_ARRAY(&query->names, query->count));
    source = (const char *)query->sources.bytes;
    for (size_t i = 0; i < query->count; i++, source += strlen(source) + 1)
        query->names[i] = source + 1;
out:
    return rc;
}

/* Release the call's map also after an error. */
static ftk_status
call_begin(kiln_client_feed *feed, uint32_t wait_ms, struct client_call *call)
{
    uint32_t pinned;
    ftk_status rc = client__call_begin(feed->client, &feed->options, call, &pinned);

    call->deadline_ms += wait_ms;
    return rc != FTK_OK ? rc : client__map_take(call, UINT64_MAX);
}

/* Only the leader can tell a copy that lags from a position that does not belong to it. */
static ftk_status
page_fetch(kiln_client_feed *feed, struct client_call *call, uint32_t bytes, uint32_t wait_ms)
{
    const bool waits = wait_ms > 0 && client_feed_wait_begin(feed->client);
    struct ftk_span words[CLIENT_FEED_WORDS];
    struct client_request request = {.command = CLIENT_TXN,
                                     .arguments = words,
                                     .count = CLIENT_FEED_WORDS,
                                     .patience_ms = waits ? wait_ms : 0};
    ftk_status rc;

    if (feed->cursor.needs_leader) {
        call->stale = false;
        call->node = NULL;
    }
    client_feed_cursor_ask(&feed->query, &feed->cursor, call->stale, bytes, request.patience_ms,
                           words);
    feed->cursor.needs_leader = false; /* if there is no leader, the copy may catch up instead */
    (void)client_send(call, &request, 1);
    if (waits)
        client_feed_wait_end(feed->client);
    rc = client_feed_cursor_take(&feed->query, &feed->cursor, request.reply);
    feed->page_ms = client__now_ms();
    kiln_client_reply_free(request.reply);
    return rc;
}

/* One request, or two if the database has been replaced since the map was fetched. */
static ftk_status
feed_fetch(kiln_client_feed *feed, uint32_t bytes, uint32_t wait_ms)
{
    for (bool is_first = true;; is_first = false) {
        struct client_call call;
        ftk_status rc = call_begin(feed, wait_ms, &call);

        if (rc == FTK_OK && call.map->partitioned)
            rc = bytes > 0
                     ? FTK_FAIL(FTK_GAP, "the database was replaced with a partitioned one")
                     : client_shares_open(&feed->query, &call,
                                          (const char *)feed->cursor.position.bytes, &feed->shares);
        else if (rc == FTK_OK)
            rc = page_fetch(feed, &call, bytes, wait_ms);
        client__map_release(&call);
        if (call.outdated)
            client__map_expire(feed->client);
        if (rc == FTK_OK || !call.outdated || !is_first)
            return rc;
    }
}

kiln_status
kiln_client_feed_open(kiln_client *client, const kiln_feed_options *given,
                      const kiln_client_call *call, kiln_client_feed **feed_out)
{
    kiln_client_feed *feed = NULL;
    kiln_feed_options options;
    ftk_status rc;

    *feed_out = NULL;
    client__enter();
    FTK_TRY(client__process_check(client));
    FTK_TRY(client__options_copy(given, &options, sizeof(options)));
    FTK_TRY(FTK_NEW(&feed));
    feed->client = client;
    client->references++;
    FTK_TRY(client__options_copy(call, &feed->options, sizeof(feed->options)));
    if ((feed->options.flags & ~(uint32_t)KILN_CLIENT_STALE) != 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the only flag of a feed's call is KILN_CLIENT_STALE"));
    if (feed->options.node != NULL)
        FTK_TRY(ftk_strdup(feed->options.node, &feed->node));
    feed->options.size = sizeof(feed->options);
    feed->options.node = feed->node;
    FTK_TRY(query_init(&feed->query, &options));
    FTK_TRY(client_feed_cursor_set(&feed->cursor,
                                   client__text(options.position != NULL ? options.position : "")));
    do
        FTK_TRY(feed_fetch(feed, 0, 0));
    while (feed->cursor.needs_leader);
    *feed_out = feed;
    feed = NULL;
out:
    kiln_client_feed_close(feed);
    return client__leave(rc);
}

bool
client_feed_is_buffered(const kiln_client_feed *feed)
{
    return feed->shares != NULL ? client_shares_is_buffered(feed->shares)
                                : feed->cursor.changes.left.size > 0;
}

/* *found_out: feed->change is the next change. */
static ftk_status
change_fetch(kiln_client_feed *feed, uint32_t wait_ms, bool *found_out)
{
    struct client_call call;
    uint32_t pinned;
    ftk_status rc;

    *found_out = false;
    if (feed->shares == NULL) {
        FTK_TRY(feed_fetch(feed, PAGE_BYTES, wait_ms));
        *found_out = client_feed_cursor_next(&feed->query, &feed->cursor, &feed->change);
        goto out;
    }
    FTK_TRY(client__call_begin(feed->client, &feed->options, &call, &pinned));
    call.deadline_ms += wait_ms;
    rc = client_shares_next(feed->shares, &call, wait_ms, &feed->change, found_out);
out:
    return rc;
}

/* A request costs a node more than a small commit does.  So a reader that keeps up with a high rate
 * of commits lets some accumulate.  Returns the time. */
static uint64_t
commits_gather(kiln_client_feed *feed, uint64_t until_ms)
{
    const uint64_t now_ms = client__now_ms(), due_ms = feed->page_ms + GATHER_MS;

    if (!feed->cursor.is_busy || feed->cursor.has_more || now_ms >= due_ms || until_ms < due_ms ||
        client__is_local(feed->client))
        return now_ms;
    ftk_clock_sleep_ns((due_ms - now_ms) * 1000000);
    return due_ms;
}

/* Fetch pages until one has a change, or a node confirms after `until_ms` that there is none. */
static ftk_status
change_await(kiln_client_feed *feed, uint64_t until_ms)
{
    uint64_t now_ms = commits_gather(feed, until_ms);

    for (;;) {
        const uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 0, start_ms = now_ms;
        bool found;
        ftk_status rc = change_fetch(
            feed, left_ms < CLIENT_FEED_WAIT_MS ? (uint32_t)left_ms : CLIENT_FEED_WAIT_MS, &found);
        uint64_t next_ms;

        if (rc == FTK_TIMEOUT) {
            const struct ftk_error cause = *ftk_error_last();

            return FTK_FAIL(FTK_IO, "cannot read the feed: %.230s", cause.text);
        }
        if (rc != FTK_OK || found)
            return rc;
        now_ms = client__now_ms();
        if (now_ms >= until_ms && !feed->cursor.has_more)
            return FTK_ANSWER(FTK_TIMEOUT, "the feed has no further change yet");
        if ((rc = ftk_interrupt_check()) != FTK_OK)
            return rc;
        next_ms = start_ms + (feed->cursor.is_idle ? POLL_MS : SKIP_MS);
        next_ms = next_ms < until_ms ? next_ms : until_ms;
        if (!feed->cursor.has_more && now_ms < next_ms) {
            ftk_clock_sleep_ns((next_ms - now_ms) * 1000000);
            now_ms = next_ms;
        }
    }
}

kiln_status
kiln_client_feed_next(kiln_client_feed *feed, uint32_t timeout_ms, const kiln_change **change_out)
{
    ftk_status rc;

    *change_out = &feed->change;
    if (feed->shares != NULL ? client_shares_ready(feed->shares, &feed->change)
                             : client_feed_cursor_next(&feed->query, &feed->cursor, &feed->change))
        return KILN_OK;
    client__enter();
    rc = change_await(feed, timeout_ms == UINT32_MAX ? UINT64_MAX : client__now_ms() + timeout_ms);
    if (rc != FTK_OK)
        *change_out = NULL;
    return client__leave(rc);
}

const char *
kiln_client_feed_position(kiln_client_feed *feed)
{
    return feed->shares != NULL ? client_shares_position(feed->shares)
                                : (const char *)feed->cursor.position.bytes;
}

void
kiln_client_feed_close(kiln_client_feed *feed)
{
    if (feed == NULL)
        return;
    client_shares_close(feed->shares);
    client_feed_cursor_release(&feed->cursor);
    ftk_buffer_release(&feed->query.sources);
    ftk_free((void *)feed->query.names);
    ftk_free(feed->node);
    kiln_client_close(feed->client);
    ftk_free(feed);
}
