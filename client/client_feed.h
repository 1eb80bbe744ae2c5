/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_feed.h -- the parts of a reader of the change feed.
 *
 * A *cursor* reads the feed of one database or partition, with one CHANGES request for each page.
 * It does no I/O: its owner sends the request, and gives it the reply.
 */
#ifndef CLIENT_FEED_H
#define CLIENT_FEED_H

#include "client/client_internal.h"
#include "kiln_feed.h"

enum {
    CLIENT_FEED_WORDS = 4,      /* of a request */
    CLIENT_FEED_WAIT_MS = 1000, /* the longest that one request waits on a node */
};

/* What a reader asks for.  Its cursors share it. */
struct client_feed_query {
    uint32_t flags;            /* KILN_FEED_SNAPSHOT and KILN_FEED_WITH_OLD */
    struct ftk_buffer sources; /* the first argument of CHANGES */
    const char **names;        /* in `sources`: the containers, and then the collections */
    size_t container_count, count;
};

/* All zero: it begins, as the query's flags say. */
struct client_feed_cursor {
    struct partition_share share; /* it reads only these records and keys; all zero: all */
    /* After the last returned change with KILN_CHANGE_LAST.  It is text with a terminating zero, or
     * empty until the first page has arrived. */
    struct ftk_buffer position;
    bool is_inside;    /* the last returned change lacks KILN_CHANGE_LAST */
    bool has_more;     /* the next request need not wait, and must be sent before a timeout */
    bool is_idle;      /* the last reply had nothing new, not even a position */
    bool needs_leader; /* the copy lags, or the position is wrong; do not send a stale request */
    bool is_busy;      /* the last page had many changes, of several commits */

    /* Private. */
    struct ftk_buffer resume; /* where the next page begins */
    struct ftk_buffer page, page_end;
    struct ftk_reader changes; /* of `page`, that have not been returned */
    uint64_t page_checksum;    /* not 0: the page is arriving in pieces */
    uint64_t page_pin;         /* of that page */
    bool has_lagged;           /* the last page was of a copy that lags */
    uint8_t request[40];
};

/* Will kiln_client_feed_next return without a request? */
bool client_feed_is_buffered(const kiln_client_feed *feed);

/* Make an empty cursor continue after `position`.  errors: FTK_NOMEM. */
ftk_status client_feed_cursor_set(struct client_feed_cursor *cursor, struct ftk_span position);
/* Make an empty cursor continue where `from` does, which has no change left.  errors: FTK_NOMEM. */
ftk_status client_feed_cursor_copy(struct client_feed_cursor *cursor,
                                   const struct client_feed_cursor *from);
void client_feed_cursor_release(struct client_feed_cursor *cursor);

/* The request for the next page, of about `bytes`.  The cursor must have no change left.  `stale`
 * is that of the call that sends it.  The words borrow from the query and the cursor. */
void client_feed_cursor_ask(const struct client_feed_query *query,
                            struct client_feed_cursor *cursor, bool stale, uint32_t bytes,
                            uint32_t wait_ms, struct ftk_span words_out[CLIENT_FEED_WORDS]);
/* Take the reply of that batch, which may be an error or NULL.  After an error the cursor can ask
 * again.  errors: those of the reply, FTK_VERSION, FTK_CORRUPT, FTK_NOMEM. */
ftk_status client_feed_cursor_take(const struct client_feed_query *query,
                                   struct client_feed_cursor *cursor, const kiln_reply *reply);
/* The next change of the page, which borrows from the cursor.  false: there is none left. */
bool client_feed_cursor_next(const struct client_feed_query *query,
                             struct client_feed_cursor *cursor, kiln_change *change_out);

/* A waiting request holds a connection, so only a part of a client's connections may wait.  If the
 * first function returns false, ask without a wait and pause between requests. */
bool client_feed_wait_begin(kiln_client *client);
void client_feed_wait_end(kiln_client *client);

#endif
