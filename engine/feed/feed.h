/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/feed/feed.h -- the change feed for other parts of kiln: pages, and copying a feed.
 *
 * A *page* is a run of changes that one read transaction has found after a position.  Reading one
 * keeps no state in the database, so the next page may come from another process or replica.
 */
#ifndef ENGINE_FEED_H
#define ENGINE_FEED_H

#include "kiln_feed.h"

/* Of a position's text with its NUL: 80 for the numbers, and a key in hexadecimal. */
enum { FEED_POSITION_BYTES_MAX = 80 + 2 * KILN_KEY_MAX };

struct feed_request {
    const kiln_feed_options *options; /* of this release: its size is not checked */
    /* The page ends after about so many bytes.  It may have a block of the feed (128 KiB) and a
     * change more.  0: only resolve the sources and the position. */
    size_t bytes_max;
    /* Not 0: read an earlier page again, which had this `scanned_at`.  Later commits are left out,
     * but the scan sees them.  So the new page is valid only if it equals the earlier one. */
    uint64_t scanned_at;
    /* NULL, or the filter.  A record has an id and no key; a key has id 0. */
    bool (*keeps)(void *context, uint32_t source, uint64_t id, kiln_slice key);
    void *context;
    /* Not NULL: SQL's CREATE TABLE statements are in this collection, with a prefix. */
    const char *declarations, *prefix;
};

struct feed_page_state;

/* All zero is an empty page.  It keeps its memory from one read to the next. */
struct feed_page {
    size_t count;        /* of changes */
    bool more;           /* the transaction has more to read; `count` may be 0 all the same */
    bool inside;         /* it ends inside a commit, of which at least one more change is to come */
    bool ahead;          /* the position is past the end of this copy's feed; the page is empty */
    bool of_secondary;   /* so `ahead` may only mean that the copy lags */
    uint64_t scanned_at; /* if it has items of a snapshot: the feed's offset at their scan */
    struct feed_page_state *state;
};

/*
 * Read the page after request->options->position.  KILN_CHANGE_LAST is on the last change of a
 * commit that the filter keeps.  A page that begins inside a commit ends with that commit at the
 * latest.  The page needs neither the transaction nor the options afterwards, except for the names
 * of the sources.  Release it before the database closes.
 *
 * errors: those of kiln_feed_open.  The page is empty then.
 */
kiln_status feed_page_read(kiln_txn *txn, const struct feed_request *request,
                           struct feed_page *page);
/* Change `index`.  Its records belong to the page until the next call, and the caller may modify
 * them.  *source_out counts the containers of the options, then their collections; it may be NULL.
 * errors: KILN_CORRUPT, KILN_NOMEM. */
kiln_status feed_page_change(struct feed_page *page, size_t index, kiln_change *change_out,
                             uint32_t *source_out);
/* The position after change `index`, which has KILN_CHANGE_LAST.  With page->count: where the next
 * page begins, which is not for programs if page->inside.  Returns the text's length. */
size_t feed_page_position(const struct feed_page *page, size_t index,
                          char text_out[FEED_POSITION_BYTES_MAX]);
void feed_page_release(struct feed_page *page);

/*
 * Append to the feed of `to` about `bytes_max` of the blocks of `from` that it lacks.  `to` has no
 * source and no feed of its own.  If `from` has trimmed its feed past them, the copy starts again.
 * It writes nothing if there is nothing new.
 */
kiln_status feed_copy(kiln_txn *from, kiln_txn *to, size_t bytes_max, bool *done_out);
/* After feed_copy is done in these transactions: copy the limits and the modes of the sources.
 * Containers must exist with the same numbers.  Collections are found or created by name.  Then
 * each position of `from` is valid in `to`.  After an error the caller aborts `to`. */
kiln_status feed_adopt(kiln_txn *from, kiln_txn *to);

#endif
